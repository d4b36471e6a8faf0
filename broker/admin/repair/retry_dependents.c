/* broker/admin/repair/retry_dependents.c: TaskRetryDependents retries a task, and resumes the tasks that were cancelled because of it.
 *
 *   find the dependents -> read their heads -> the retry and REC_DEPENDENTS, in one batch ... applied -> REPLY with those that are left
 *
 * Nothing is proposed until all heads are read, so the request can wait for the disk as a whole. See broker/tasks/edit/dependents.h. */
#include "repair.h"

#include "broker/admin/admin.h"
#include "broker/records/payloads.h"
#include "broker/records/tasks_record.h"
#include "broker/refusals/refuse.h"
#include "broker/session/audit.h"
#include "broker/tasks/edit/dependents.h"
#include "broker/tasks/finished/finished.h"
#include "broker/tasks/steps/repairs.h"

enum { READS_MAX = 64, RETRIES_MAX = 4096, ROWS_MAX = 1000, RETRY_RECORD_BYTES = 4096 };
enum { CASCADE_RETRIES_MAX = 256 }; /* a chain is cancelled with one write for each task, which can outlast the client's timeout */
/* The search is repeated for every READS_MAX reads. Both limits leave room for all tasks that can wait for one task, and a callback. */
enum { RESUMED_MAX = 20000, VISITS_MAX = 1 << 16 };

/* ---- heads ---- */

/* It outlasts a request that has to wait, so a workflow that is larger than the log's cache is still read to its end. Heads never change,
 * so requests share it. It is kept until the reply, whose reasons need it. */
struct dependency_cache {
	struct map64 offsets; /* by task, into `heads` */
	struct buf heads;     /* each a struct dependent_head, and the ids of its `after` */
};

void repair_free_dependencies(struct shard *s)
{
	struct dependency_cache *cache = s->upkeep->dependencies;
	if (!cache)
		return;

	map64_free(&cache->offsets, NULL);
	buf_free(&cache->heads);
	free(cache);
	s->upkeep->dependencies = NULL;
}

static enum err cache_head(struct shard *s, struct dependency_cache *cache, uint64_t task)
{
	struct task_view view;
	struct log_record record;
	struct submit_record submitted;
	struct task_head head;
	char why[128];
	enum err e = tasks_show(s->tasks, task, &view) && view.addr != 0 ? log_fetch(s->log, view.addr, &record) : ERR_NOT_FOUND;
	if (e == ERR_OK)
		e = submit_record_open(&record, &submitted);
	if (e == ERR_OK)
		e = task_head_decode(submitted.head, &head, why);
	if (e != ERR_OK)
		return e == ERR_RESOURCE_EXHAUSTED ? ERR_AGAIN : e;

	const struct dependent_head facts = {
		.submitted_ms = submitted.submitted_ms,
		.delay_ms = head.delay_ms,
		.after.count = (uint32_t)(head.after.len / sizeof(uint64_t)),
		.back_count = (uint32_t)(head.after_back.len / sizeof(uint32_t)),
		.is_callback = head.after_group.len > 0,
		.is_member = head.group.len > 0,
	};
	map64_add(&cache->offsets, task, cache->heads.len, NULL);
	buf_append(&cache->heads, &facts, sizeof facts);
	buf_append(&cache->heads, head.after.data, head.after.len);
	return ERR_OK;
}

/* `out` is borrowed until the next call. */
static enum err read_head(struct shard *s, uint64_t task, struct dependent_head *out)
{
	if (!s->upkeep->dependencies)
		s->upkeep->dependencies = zalloc(sizeof *s->upkeep->dependencies);

	struct dependency_cache *cache = s->upkeep->dependencies;
	const enum err e = map64_find(&cache->offsets, task) ? ERR_OK : cache_head(s, cache, task);
	if (e != ERR_OK)
		return e;

	const uint8_t *stored = cache->heads.data + map64_find(&cache->offsets, task)->value;
	memcpy(out, stored, sizeof *out);
	out->after.at = (const void *)(stored + sizeof *out);
	return ERR_OK;
}

/* ---- the record ---- */

static const struct dependent_link *links_begin(const struct dependents *found)
{
	return (const void *)found->links.data;
}

/* The number of links, from the one at `first` on, that lead to the same dependent. 0 at the end. */
static size_t links_of_one(const struct dependents *found, size_t first)
{
	const struct dependent_link *links = links_begin(found);
	size_t end = first;
	while (end < found->links.len / sizeof *links && links[end].task == links[first].task)
		end++;
	return end - first;
}

/* Why its head forbids resuming a dependent, or NULL. */
static const char *obstacle(const struct tasks *t, const struct dependent_link *links, size_t count, const struct dependent_head *head)
{
	if (dependent_has_lost_group(t, links->task, head))
		return "its group no longer exists, and may have been cancelled";
	if (!dependent_is_traced(links, count, head))
		return "not all of its after_back tasks could be identified; retry it by its own id once they have succeeded";
	return NULL;
}

/* Leaves out what a redrive would leave alone, and what the caller may not control. ERR_AGAIN: something is being read. */
static enum err write_body(const struct repair *r, const struct dependents *found, struct buf *body)
{
	struct shard *s = r->c->s;
	struct repair_batch batch = { .needs_format_6 = false };
	uint32_t reading = 0;
	for (size_t at = 0, count; reading < READS_MAX && (count = links_of_one(found, at)) > 0; at += count) {
		const struct dependent_link *links = links_begin(found) + at;
		struct found_task unused;
		struct dependent_head head;
		enum err e = task_lookup(r->c->session, NULL, links->task, ACCESS_CONTROL, &unused, NULL);
		if (e == ERR_OK)
			e = read_head(s, links->task, &head);
		if (e == ERR_OK && obstacle(s->tasks, links, count, &head))
			continue;
		if (e == ERR_OK)
			e = repair_batch_add(s->tasks, s->log, &batch, links->task);
		if (e == ERR_OK)
			dependents_add(s->tasks, body, links, count, &head);
		reading += e == ERR_AGAIN;
	}
	map64_free(&batch.keys, NULL);
	return reading > 0 ? ERR_AGAIN : ERR_OK;
}

/* ---- the reply ---- */

static struct task_info row_of_left(const struct session *session, const struct dependent_link *links, size_t count)
{
	struct tasks *t = session->shard->tasks;
	const uint64_t task = links->task;
	struct dependent_head head;
	const struct repair_hold hold = repair_hold_of(t, task);
	struct task_info row = { .task = task, .state = TASK_CANCELLED, .code = ERR_WRONG_STATE };
	if (!tasks_has_payload(t, task)) {
		row.code = ERR_NOT_FOUND;
		row.reason = span_str("the broker no longer keeps its payload");
	} else if (!session_may(session, ACCESS_CONTROL, task)) {
		row.code = ERR_PERMISSION;
		row.reason = span_str("you may not control it");
	} else if (hold.strength != HOLD_NONE) {
		row.reason = span_str(hold.text);
		row.cause = cause_of(hold.reason, NULL);
	} else if (read_head(session->shard, task, &head) != ERR_OK) {
		row.code = ERR_UNAVAILABLE;
		row.reason = span_str("its submission cannot be read now");
	} else {
		const char *why = obstacle(t, links, count, &head);
		row.code = ERR_DEPENDENCY;
		row.reason = span_str(why ? why : "it also comes after a task that has not succeeded, or whose outcome is no longer known");
	}
	return row;
}

static void reply(struct conn *c, uint32_t correlation, uint64_t root, uint64_t changed)
{
	audit_finished(c, correlation, &(struct audit_reply){ ERR_OK, "", changed, 0 });
	if (c->gone || c->closing || !c->session)
		return;

	struct dependents left = dependents_find(c->s->tasks, root, VISITS_MAX);
	struct task_info *rows = zalloc(size_mul(MIN_OF(left.visited, (uint64_t)ROWS_MAX) + 1, sizeof *rows));
	uint32_t row_count = 0;
	shard_looks(c->s, left.visited);
	for (size_t at = 0, count; row_count < ROWS_MAX && (count = links_of_one(&left, at)) > 0; at += count)
		if (session_may(c->session, ACCESS_SEE, links_begin(&left)[at].task))
			rows[row_count++] = row_of_left(c->session, links_begin(&left) + at, count);

	c->s->answer.kind = FRAME_REPLY;
	c->s->answer.reply = (struct msg_reply){ .count = changed, .tasks = rows, .task_count = row_count };
	msg_encode(conn_out(c), &c->s->answer, correlation, NULL, 0);
	conn_touch(c);
	free(rows);
	buf_free(&left.links);
}

static void on_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	p->affected += applied->affected;
	p->code = p->code ? p->code : applied->code;
	if (p->records > 1)
		return;

	if (p->code == ERR_OK) {
		reply(p->conn, p->correlation, p->root, p->affected);
	} else {
		audit_finished(p->conn, p->correlation, &(struct audit_reply){ (enum err)p->code, "", p->affected, 0 });
		admin_reply(p->conn, p->correlation, (enum err)p->code, err_text(p->code), p->affected);
	}
	repair_free_dependencies(s);
}

/* ---- the request ---- */

/* Needs no read. check_room has the last word, once the earlier tasks of each dependent are known. */
static enum err check_count(const struct repair *r, const struct dependents *found)
{
	const uint64_t fitting = (r->c->s->config.batch_bytes - RETRY_RECORD_BYTES) / sizeof(struct rec_dependent);
	const uint64_t most = MIN_OF(fitting, (uint64_t)RESUMED_MAX);
	uint64_t dependents = 0;
	for (size_t at = 0, count; (count = links_of_one(found, at)) > 0; at += count)
		dependents++;

	if (dependents > most)
		return refuse_with(r->text, ERR_TOO_BIG, "task %llu was not retried: it has more than %llu dependents",
				   (unsigned long long)r->task, (unsigned long long)most);
	if (found->is_cut_short)
		return refuse_with(r->text, ERR_TOO_BIG, "task %llu was not retried: the tasks after it have more than %d dependencies",
				   (unsigned long long)r->task, VISITS_MAX);
	return ERR_OK;
}

static enum err check_room(const struct repair *r, struct span body)
{
	struct shard *s = r->c->s;
	const size_t needed = RETRY_RECORD_BYTES + body.len;
	if (!tasks_may_write(s->tasks, FORMAT_DEPENDENTS))
		return refuse_with(r->text, ERR_UNSUPPORTED,
				   "a retry with dependents needs version 0.7.0 on every node of the cluster; finish the upgrade first");
	if (!log_has_room(s, needed))
		return ERR_AGAIN;
	if (log_append_room(s->log) < needed)
		return refuse_with(r->text, ERR_TOO_BIG, "task %llu was not retried: its dependents do not fit into one batch of the log",
				   (unsigned long long)r->task);
	return ERR_OK;
}

/* A task that was retried on its own is open or done by now, and only its dependents are resumed. */
static enum err propose(const struct repair *r, uint32_t correlation, bool needs_retry, struct span body)
{
	struct shard *s = r->c->s;
	uint32_t records = 0;
	enum err e = body.len > 0 ? check_room(r, body) : ERR_OK;
	if (e == ERR_OK && needs_retry)
		e = repair_retry(r, &records);
	if (e != ERR_OK)
		return e;

	records += body.len > 0 && dependents_propose(s->tasks, s->log, r->task, body);
	if (records == 0) {
		reply(r->c, correlation, r->task, 0);
		repair_free_dependencies(s);
	} else {
		confirm_push(s, &(struct pending){ .applied = on_applied, .origin = APPLIED_ADMIN, .records = records, .conn = r->c,
						   .correlation = correlation, .root = r->task });
	}
	return ERR_OK;
}

enum err repair_retry_dependents(const struct repair *r, uint32_t correlation)
{
	struct shard *s = r->c->s;
	struct found_task root;
	enum err e = task_lookup(r->c->session, NULL, r->task, ACCESS_CONTROL, &root, r->text);
	if (e != ERR_OK)
		return e;

	struct dependents found = dependents_find(s->tasks, r->task, VISITS_MAX);
	struct buf body = { NULL, 0, 0 };
	const bool needs_retry = root.view.state > TASK_DONE || found.links.len == 0;
	shard_looks(s, found.visited);
	e = check_count(r, &found);
	if (e == ERR_OK)
		e = found.is_cascading ? ERR_AGAIN : write_body(r, &found, &body);
	if (e == ERR_OK)
		e = propose(r, correlation, needs_retry, buf_span(&body));
	buf_free(&body);
	buf_free(&found.links);

	if (e == ERR_AGAIN && r->c->traffic->retries >= (found.is_cascading ? CASCADE_RETRIES_MAX : RETRIES_MAX))
		e = refuse_with(r->text, ERR_UNAVAILABLE, "task %llu was not retried: its dependents are still being cancelled or read; try again",
				(unsigned long long)r->task);
	if (e != ERR_AGAIN && e != ERR_OK)
		repair_free_dependencies(s);
	return e;
}
