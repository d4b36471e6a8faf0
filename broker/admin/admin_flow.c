/* broker/admin/admin_flow.c: the verbs for flow keys: their pauses, and the exceptions to a queue's per-key limits. */
#include "admin_flow.h"

#include "broker/permit/task_sieve.h"
#include "wire/base/rate.h"

enum { KEY_ROWS_MAX = 1000 };

enum err admin_queue_limit(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct flow_limit limit;
	char text[256] = "";
	uint32_t records = 0;
	enum err e = flow_limit_decode(m->spec, &limit, text) == ERR_OK ? ERR_OK : ERR_INVALID_INPUT;
	if (e == ERR_OK)
		e = flow_propose_exception(c->s->tasks, c->s->log, m->name, &limit, &records, text);
	if (e == ERR_OK)
		admin_wait(c, correlation, records);
	else
		admin_reply(c, correlation, e, text, 0);
	return ERR_OK;
}

enum err admin_queue_pause_key(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	char text[256] = "";
	uint32_t records = 0;
	enum err e = flow_propose_pause(c->s->tasks, c->s->log, m->name, m->flow_key, m->verb == VERB_QUEUE_PAUSE_KEY, &records, text);
	if (e == ERR_OK)
		admin_wait(c, correlation, records);
	else
		admin_reply(c, correlation, e, text, 0);
	return ERR_OK;
}

/* The tasks of a key can be of any type, so keys are shown only to a caller who may see them all. */
static bool sees_keys(const struct session *session, uint32_t queue)
{
	struct task_sieve *sieve = task_sieve_new(session, ACCESS_SEE, queue);
	bool all = !sieve || task_sieve_queue(sieve) == SIEVE_ALL_PASS;
	task_sieve_free(sieve);
	return all;
}

static void reply_rows(struct conn *c, uint32_t correlation, const struct flow_limit *rows, uint32_t count, uint64_t keys)
{
	struct buf bytes = { NULL, 0, 0 };
	struct span *specs = zalloc((count + 1) * sizeof *specs);
	for (uint32_t i = 0; i < count; i++) {
		struct flow_limit row = rows[i];
		size_t start = bytes.len;
		if (row.paused_until_ms < FLOW_UNTIL_RESUMED_MS)
			row.paused_until_ms = shard_date(c->s, row.paused_until_ms);
		flow_limit_encode(&bytes, &row);
		specs[i].len = bytes.len - start;
	}
	for (size_t i = 0, at = 0; i < count; at += specs[i++].len)
		specs[i].data = bytes.data + at;
	c->s->answer.kind = FRAME_REPLY;
	c->s->answer.reply = (struct msg_reply){ .count = keys, .specs = specs, .spec_count = count };
	msg_encode(conn_out(c), &c->s->answer, correlation, NULL, 0);
	conn_touch(c);
	free(specs);
	buf_free(&bytes);
}

enum err admin_queue_limits(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct shard *s = c->s;
	uint32_t queue = m->name.len ? tasks_queue_find(s->tasks, m->name) : 0, count = 0;
	if (queue == 0) {
		admin_not_found(c, correlation, "queue", vnet_short(m->name));
		return ERR_OK;
	}
	bool keys = sees_keys(c->session, queue);
	struct flow_limit *rows = zalloc((FLOW_EXCEPTIONS_MAX + KEY_ROWS_MAX) * sizeof *rows);
	while (m->flow_key.len == 0 && flow_exception_at(s->tasks, queue, count, &rows[count]))
		count++;
	if (keys && m->flow_key.len > 0)
		flow_show_key(s->tasks, queue, m->flow_key, s->clock.wall_ms, &rows[count++]);
	else if (keys)
		count += flow_busiest_keys(s->tasks, queue, s->clock.wall_ms, rows + count, MIN_OF(m->limit, (uint32_t)KEY_ROWS_MAX));
	uint64_t in_use = keys ? flow_key_count(s->tasks, queue) : 0;
	shard_looks(s, count + (m->limit > 0 ? (uint32_t)MIN_OF(in_use, (uint64_t)FLOW_KEYS_LISTED) : 0));
	reply_rows(c, correlation, rows, count, in_use);
	free(rows);
	return ERR_OK;
}

void flow_hold_text(const struct flow_hold *h, uint64_t now_ms, char out[FLOW_HOLD_TEXT])
{
	char whose[FLOW_KEY_BYTES + 16] = "the queue", rate[RATE_TEXT];
	char left[32];
	double seconds = (double)(h->until_ms - MIN_OF(h->until_ms, now_ms)) / 1000;
	if (seconds < 120)
		(void)snprintf(left, sizeof left, "%u.%u s", (unsigned)seconds, (unsigned)(seconds * 10) % 10);
	else
		(void)snprintf(left, sizeof left, "%llu min", (unsigned long long)(seconds / 60));
	if (h->key.len > 0)
		(void)snprintf(whose, sizeof whose, "flow key \"%.*s\"", (int)h->key.len, (const char *)h->key.data);
	if (h->kind == WHY_CONCURRENCY || h->kind == WHY_KEY_CONCURRENCY) {
		char parent[128] = "";
		if (h->parent)
			(void)snprintf(parent, sizeof parent, "; its parent, task %llu, holds a place, and lends it only while it waits for a result",
				       (unsigned long long)h->parent);
		(void)snprintf(out, FLOW_HOLD_TEXT, "%s is at its concurrency limit: %llu of %u running%s", whose, (unsigned long long)h->running,
			       h->concurrency, parent);
	} else if (h->kind == WHY_RATE || h->kind == WHY_KEY_RATE) {
		rate_format(h->rate, h->period_ms, rate);
		(void)snprintf(out, FLOW_HOLD_TEXT, "%s is at its rate limit of %s (burst %u, task cost %u): the next start is in %s", whose,
			       rate, h->burst, h->cost, left);
	} else if (h->kind == WHY_KEY_TURN) {
		(void)snprintf(out, FLOW_HOLD_TEXT, "%s%s turns with other flow keys: weight %u, %llu running",
			       h->key.len > 0 ? whose : "tasks without a flow key", h->key.len > 0 ? " takes" : " take", h->weight,
			       (unsigned long long)h->running);
	} else if (h->until_ms >= FLOW_UNTIL_RESUMED_MS) {
		(void)snprintf(out, FLOW_HOLD_TEXT, "an operator has paused %s; queue resume-key ends the pause", whose);
	} else {
		(void)snprintf(out, FLOW_HOLD_TEXT, "a worker has paused %s for another %s; queue resume ends the pause", whose, left);
	}
}
