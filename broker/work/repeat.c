/* broker/work/repeat.c: the requests with which a submitter finds out whether it can safely repeat a task with an idempotency key. */
#include "broker/session/permit.h"
#include "broker/state/blob_index.h"
#include "wire/base/crc32c.h"
#include "work.h"

enum err repeat_key_window(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	char text[256];
	struct task_head head = { .type = m->name, .queue = m->target, .key = m->key, .headers = { { .name = m->header } }, .header_count = 1 };
	(void)submit_resolve(c->session, &head);
	if (permit_submit(c->session, &head, text))
		admin_reply(c, correlation, ERR_OK, "", tasks_key_window_ms(c->s->tasks, &head));
	else
		admin_reply(c, correlation, ERR_PERMISSION, text, 0);
	return ERR_OK;
}

static void close_others(const struct session *session, uint64_t fence)
{
	struct shard *s = session->shard;
	shard_looks(s, s->sessions.slot_count);
	for (uint32_t slot = 0; slot < s->sessions.slot_count; slot++) {
		struct session *other = s->sessions.slots[slot];
		if (!other || other->errands->fence != fence || other->scope != session->scope)
			continue;
		errands_of(other)->fence = 0;
		if (other->conn)
			conn_abort(other->conn, "another connection submits under its name");
	}
}

static void fence_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	(void)applied;
	admin_reply(p->conn, p->correlation, ERR_OK, "", tasks_time_ms(s->tasks));
}

enum err repeat_fence(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct shard *s = c->s;
	const uint64_t fence = crc32c(0, m->name) | 1ull << 32;
	if (m->name.len == 0)
		admin_reply(c, correlation, ERR_INVALID_INPUT, "the name is empty", 0);
	else if (log_room(s->log) != LOG_ROOM_OK)
		admin_reply(c, correlation, ERR_DISK_FULL, "the broker's disk is nearly full: it accepts only results", 0);
	else if (!log_has_room(s, 4096) || !blobs_propose_awaited_time(s->log))
		return ERR_AGAIN;
	else {
		confirm_push(s, &(struct pending){ .applied = fence_applied, .origin = APPLIED_ADMIN, .records = 1, .conn = c,
						   .correlation = correlation });
		if (c->session->errands->fence != fence)
			close_others(c->session, fence);
		errands_of(c->session)->fence = fence;
		errands_of(c->session)->submit_until_ms = m->to_ms;
	}
	return ERR_OK;
}
