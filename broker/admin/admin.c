/* broker/admin/admin.c: one table from a verb to what answers it: questions at once, changes when their record was applied.
 *
 * In the flow: frame -> ROUTE -> (propose ->) REPLY.
 *
 * 1. A REPLY stays under LIMIT_META_BYTES: lists are cut and say where to go on (next), payloads are cut at PEEK_BYTES.
 *    A TaskPeek with a cursor gets a later part of the payload. In lists, long reasons end with an ellipsis at REASON_BYTES.
 * 2. A payload that has to be read from disk makes the request wait as a whole (ERR_AGAIN), a bounded number of times.
 * 3. A reply without payloads and results reads only the heads of records (records/heads.h), unless it selects tasks for a change. */
#include "admin.h"
#include "broker/cells/cell.h"
#include "broker/activity/activity.h"
#include "broker/tasks/limits/closed.h"
#include "broker/tasks/dedup/dedup.h"
#include "broker/tasks/lease/detached.h"
#include "broker/work/detached.h"
#include "broker/permit/own_task.h"
#include "broker/session/door/admission.h"
#include "broker/session/feature.h"
#include "broker/tasks/steps/steps.h"
#include "broker/work/block.h"
#include "broker/blobs/blob_service.h"
#include "broker/permit/task_sieve.h"
#include "broker/permit/objects.h"
#include "broker/calls/call.h"
#include "wire/msg/failure_text.h"
#include "admin_demand.h"
#include "admin_flow.h"
#include "admin_health.h"
#include "admin_edit.h"
#include "admin_permit.h"
#include "repair/repair.h"
#include "admin_steps.h"
#include "broker/tasks/steps/repairs.h"
#include "broker/tasks/finished/finished.h"
#include "task_search.h"
#include "broker/records/heads.h"
#include "broker/records/stored_cause.h"
#include "broker/permit/verbs.h"

enum { PEEK_BYTES = 64 << 10, REASON_BYTES = 1024, REPLY_BYTES = 768 << 10, LIST_MAX = 1000, READ_RETRIES = 64, SELECT_RETRIES = 30000 };
enum { HEADS_MAX = 16 }; /* a request for more ids than this gets no heads, so that its rows still fit into one reply */
enum { PAGE_ROWS_MIN = 16 }; /* that a page looks at, even if other lists have filled the log's cache of heads */
#define NO_PLACE UINT64_MAX

struct ask {
	struct conn *c;
	struct shard *s;
	const struct msg_request *m;
	uint32_t correlation;
	uint32_t found; /* tasks so far, those that a filter has left out included */
	bool missing;   /* of the last one something could not be read in time */
	enum err unread; /* why the submission of the last one could not be read; ERR_OK if it could, or is gone */
	uint32_t more_retries; /* for a reply that cannot leave rows to a next page, each of which may need a read of its own */
	size_t loaded_bytes; /* payloads of the tasks so far whose records are in memory as a whole */
	struct task_search *search; /* what the history knows of the tasks; may be NULL */
	uint64_t history_from_ms;
	uint32_t offset; /* of a TaskPeek: where in the payload to begin */
	struct kept_cause cause; /* of the refusal in `text`, if that is about a repair */
	char text[256];
};

static void reply(struct ask *a, const struct msg_reply *r)
{
	a->s->answer.kind = FRAME_REPLY;
	a->s->answer.reply = *r;
	msg_encode(conn_out(a->c), &a->s->answer, a->correlation, NULL, 0);
	conn_touch(a->c);
}

static enum err fail_because(struct ask *a, enum err code, struct cause cause, const char *text)
{
	admin_refuse(a->c, a->correlation, code, cause, text[0] ? text : err_text(code));
	return ERR_OK;
}

static enum err fail(struct ask *a, enum err code, const char *text)
{
	return fail_because(a, code, no_cause(), text);
}

void admin_not_found(struct conn *c, uint32_t correlation, const char *noun, struct span name)
{
	char text[256];
	if (name.len == 0)
		(void)snprintf(text, sizeof text, "the %s name is empty", noun);
	else
		(void)snprintf(text, sizeof text, "%s \"%.*s\" not found", noun, (int)MIN_OF(name.len, 200u), (const char *)name.data);
	admin_reply(c, correlation, name.len ? ERR_NOT_FOUND : ERR_INVALID_INPUT, text, 0);
}

static enum err wait_for(struct ask *a, enum err e, uint32_t records)
{
	if (e != ERR_OK)
		return fail_because(a, e, tasks_queue_refusal(a->s->tasks, a->m->name, e), a->text);
	admin_wait(a->c, a->correlation, records);
	return ERR_OK;
}

/* ---- tasks ---- */

static enum err fetch_again(struct ask *a, enum err e)
{
	if (e != ERR_AGAIN && e != ERR_RESOURCE_EXHAUSTED)
		return ERR_OK;
	a->missing = true;

	/* ERR_RESOURCE_EXHAUSTED may be a repair, which can take any time. */
	const uint32_t retries = (a->found ? READ_RETRIES : 2 * READ_RETRIES) + (e == ERR_AGAIN ? a->more_retries : 0);
	return a->c->traffic->retries < retries ? ERR_AGAIN : ERR_OK;
}

static void cut_bodies(const struct ask *a, struct task_info *info)
{
	const size_t left = info->payload.len - MIN_OF(info->payload.len, (size_t)a->offset);
	info->payload = left > 0 ? span_sub(info->payload, a->offset, MIN_OF(left, (size_t)PEEK_BYTES)) : span_of(NULL, 0);
	info->result.len = a->offset > 0 ? 0 : MIN_OF(info->result.len, (size_t)PEEK_BYTES);
}

/* Lists have no heads, except where the preview of a redrive needs the unique key of a dead letter. A head cannot be shown in part, so it
 * is left out if it names a queue or group that the caller may not see. */
static bool shows_head(const struct ask *a, const struct task_info *info)
{
	const struct session *session = a->c->session;
	const bool is_named = (a->m->verb == VERB_TASK_SHOW || a->m->verb == VERB_TASK_PEEK) && a->m->tasks.count <= HEADS_MAX;
	const bool is_found_dead = (a->m->verb == VERB_TASK_LIST || a->m->verb == VERB_TASK_FIND) && a->m->state == TASK_DEAD;
	struct task_head head;
	char text[128];
	if (!(is_named || is_found_dead) || info->head.len == 0 || task_head_decode(info->head, &head, text) != ERR_OK)
		return false;

	return (is_named || head.dedup == DEDUP_UNIQUE) &&
	       !permit_denied_by_name(session, ACCESS_SEE, head.queue) && !permit_denied_by_name(session, ACCESS_SEE, head.group) &&
	       !permit_denied_by_name(session, ACCESS_SEE, head.after_group);
}

static bool filters_by_submission(const struct msg_request *m)
{
	const bool has_filter = m->type.len + m->key.len + m->header.len + m->flow_key.len > 0 || m->from_ms || m->to_ms;
	return m->verb == VERB_TASK_FIND && has_filter;
}

/* Does a head decide which tasks the client goes on to change? It says so with `force`. Clients select dead letters by
 * their types and causes themselves. */
static bool selects_by_head(const struct msg_request *m)
{
	const bool lists_dead = (m->verb == VERB_TASK_LIST || m->verb == VERB_TASK_FIND) && m->state == TASK_DEAD;
	return m->force && (lists_dead || filters_by_submission(m));
}

/* A payload is shown only from a record that is verified. */
static enum err fetch_with_payload(struct log *log, const struct task_view *v, struct submission *out, struct span *payload)
{
	struct log_record record;
	struct submit_record r;
	enum err e = log_fetch(log, v->addr, &record);
	if (e == ERR_OK)
		e = submit_record_open(&record, &r);
	if (e != ERR_OK)
		return e;
	if (!submit_record_payload(&r, v->item, payload))
		return ERR_DAMAGED;

	*out = (struct submission){ .head = r.head, .submitter = r.submitter, .submitted_ms = r.submitted_ms, .size = (uint32_t)payload->len,
				    .blob_size = payload_blob_size(r.head, *payload), .is_whole = true };
	return ERR_OK;
}

static enum err fill_payload(struct ask *a, const struct task_view *v, bool bodies, struct task_info *out)
{
	struct submission r;
	struct span payload = span_of(NULL, 0);
	if (v->addr == 0)
		return ERR_OK;

	const enum err e = bodies || selects_by_head(a->m) ? fetch_with_payload(a->s->log, v, &r, &payload)
							   : submission_fetch(a->s->log, out->task, v->addr, v->item, &r);
	a->unread = e == ERR_NOT_FOUND ? ERR_OK : e;
	if (e != ERR_OK)
		return fetch_again(a, e);

	struct task_head head;
	char text[128];
	if (task_head_decode(r.head, &head, text) == ERR_OK) {
		out->type = head.type;
		out->key = head.key;
		out->after_group = head.after_group;
		out->payload_kind = head.payload;
		out->head = r.head;
		bodies = bodies && (head.subject_type.len == 0 || v->state < TASK_DONE || v->state == TASK_DEAD); /* no erase would find it */
	}
	out->size = r.size;
	out->blob_size = r.blob_size;
	out->principal = r.submitter;
	if (out->submitted_ms == 0)
		out->submitted_ms = r.submitted_ms;
	if (bodies)
		out->payload = payload;
	a->loaded_bytes += r.is_whole ? r.size : 0;
	return ERR_OK;
}

static enum err fill_result(struct ask *a, const struct task_view *v, bool bodies, struct task_info *out)
{
	struct log_record record;
	out->reason = v->state == TASK_DEAD && v->code == ERR_DAMAGED ? span_str("the task's payload cannot be read from disk") : v->asked;
	out->gone = v->gone;
	out->result_size = v->state == TASK_DONE ? v->result_size : 0;
	if (v->result_addr == 0)
		return ERR_OK;
	if (v->state == TASK_DONE && !bodies)
		return fetch_again(a, result_kind_fetch(a->s->log, out->task, v->result_addr, &out->result_kind));

	const enum err e = bodies ? log_fetch(a->s->log, v->result_addr, &record) : lone_record_fetch(a->s->log, v->result_addr, &record);
	if (e != ERR_OK)
		return fetch_again(a, e);
	struct span bytes = settle_record_result(&record, out->task, &out->result_kind);
	if (v->state != TASK_DONE) {
		const bool shows_details = a->m->verb == VERB_TASK_PEEK;
		const struct span log = settle_record_detail(&record, out->task).log;
		out->reason = failure_shown(bytes, shows_details);
		out->cause = failure_cause_for(a->c->session, log);
		out->log = shows_details ? stored_log_lines(log) : span_of(NULL, 0);
	} else {
		out->result = bytes;
	}
	return ERR_OK;
}

/* Starts the reads for these rows, which would otherwise wait one after the other. */
static void want_heads(struct ask *a, const uint64_t *tasks, uint32_t count)
{
	struct log *log = a->s->log;
	for (uint32_t i = 0; i < count && !log_heads_are_crowded(log); i++) {
		struct task_view v;
		if (!tasks_show(a->s->tasks, tasks[i], &v) || !session_may(a->c->session, ACCESS_SEE, tasks[i]))
			continue;

		if (v.addr != 0)
			log_want_head(log, v.addr);
		if (v.result_addr != 0)
			log_want_head(log, v.result_addr);
	}
}

/* A REPLY has a limited number of tables. */
static bool shows_attempts(const struct ask *a)
{
	return a->m->tasks.count > 0 && a->m->tasks.count <= 64;
}

static enum err fill_steps(struct ask *a, struct task_info *out)
{
	struct tasks *t = a->s->tasks;
	if (!session_may_see_steps(a->c->session))
		return ERR_OK;

	const struct steps_view steps = steps_show(t, out->task);
	const bool has_ended_badly = out->state > TASK_DONE;
	out->has_steps = steps.entries > 0 || steps_begun(t, out->task);
	out->unread = steps.unread;
	out->compensation = has_ended_badly ? (uint8_t)steps_compensation(t, out->task) : COMPENSATION_NONE;
	out->unreached_step = steps_unreached(t, out->task);

	struct repair_hold hold;
	const enum err e = repair_hold_read(t, a->s->log, out->task, &hold);
	if (hold.strength != HOLD_NONE) {
		out->hold_reason = span_str(reason_name(hold.reason));
		out->hold_text = span_str(hold.text);
	}
	return fetch_again(a, e);
}

static enum err fill_from_memory(struct ask *a, const struct found_task *found, bool bodies, struct task_info *out)
{
	const uint64_t task = found->id;
	const struct task_view v = found->view;
	out->state = (uint8_t)v.state;
	out->priority = v.priority;
	task_set_queue(a->c->session, found->queue, out);
	out->submitted_ms = v.submitted_ms;
	out->ready_ms = v.ready_ms;
	out->expires_ms = v.expires_ms;
	out->settled_ms = v.settled_ms;
	out->leased_ms = shard_date(a->s, v.leased_ms);
	out->started_ms = shard_date(a->s, v.started_ms);
	out->acquired = v.acquired;
	out->failed = v.failed;
	out->max_attempts = v.max_attempts;
	out->code = v.code;
	out->app_code = v.app_code;
	out->phase = v.phase;
	out->progress = v.progress;
	out->progress_text = v.progress_text;
	out->running_steps = steps_running(a->s->tasks, task);
	out->failing_step = steps_failing(a->s->tasks, task);
	out->yields = v.yields;
	out->parent = v.parent;
	out->root = v.root;
	out->replaced_by = tasks_replaced_by(a->s->tasks, task);
	out->erased = v.erased;
	out->group = v.erased ? span_of(NULL, 0) : vnet_short(tasks_group_of(a->s->tasks, task));
	struct blocked_info blocked;
	if (tasks_blocked(a->s->tasks, task, &blocked)) {
		out->waits = blocked.open;
		out->waits_for = blocked.first;
		out->after_group = vnet_short(blocked.group);
	}
	if (shows_attempts(a) || a->m->worker.len > 0)
		out->attempt_count = tasks_history(a->s->tasks, task, out->attempts);
	const struct session *worker = v.holder ? tasks_holder_ctx(v.holder) : NULL;
	if (worker) {
		out->worker = span_str(worker->client);
		out->process = session_process(worker);
	} else if (v.holder) {
		out->worker = tasks_holder_name(v.holder);
		out->process = tasks_holder_process(v.holder);
	}
	enum err e = fill_payload(a, &v, bodies, out);
	task_hide_denied_names(a->c->session, out);
	out->submitted_ms = shard_date(a->s, out->submitted_ms);
	out->ready_ms = shard_date(a->s, out->ready_ms);
	out->expires_ms = shard_date(a->s, out->expires_ms);
	out->settled_ms = shard_date(a->s, out->settled_ms);
	for (uint32_t i = 0; i < out->attempt_count; i++) {
		out->attempts[i].time_ms = shard_date(a->s, out->attempts[i].time_ms);
		out->attempts[i].text = failure_message(out->attempts[i].text);
	}
	if (e == ERR_OK)
		e = fill_steps(a, out);
	return e == ERR_OK ? fill_result(a, &v, bodies, out) : e;
}

/* ERR_AGAIN: it is being read. After another error, `out` has only the id, and a->text has the reason. */
static enum err fill_task(struct ask *a, uint64_t task, bool bodies, struct task_info *out)
{
	const struct task_rows *rows = task_search_rows(a->search);
	struct found_task found;
	*out = (struct task_info){ .task = task };

	enum err e = task_lookup(a->c->session, rows, task, ACCESS_SEE, &found, a->text);
	if (e == ERR_OK && found.in_memory)
		e = fill_from_memory(a, &found, bodies, out);
	if (e == ERR_OK && found.in_history)
		task_info_add_row(a->c->session, &found, rows->bodies, out);
	return e;
}

/* ERR_OK if the session may see the task. Otherwise a->text has the reason. */
static enum err refusal_of(struct ask *a, uint64_t task)
{
	struct found_task found;
	return task_lookup(a->c->session, task_search_rows(a->search), task, ACCESS_SEE, &found, a->text);
}

static size_t info_bytes(const struct task_info *i)
{
	return 384 + i->head.len + i->type.len + i->queue.len + i->reason.len + i->worker.len + i->result.len + i->payload.len + i->key.len +
	       i->principal.len + i->vnet.len + i->progress_text.len + i->group.len + i->after_group.len +
	       i->process.host.len + i->log.len + i->running_steps.len + i->failing_step.len + i->cause.reason.len + i->cause.subject.len +
	       i->hold_reason.len + i->hold_text.len + i->unreached_step.len + i->attempt_count * sizeof(struct attempt_info) * 4;
}

/* Only a principal's search without a queue or a namespace reaches into other namespaces. */
static bool spans_namespaces(const struct ask *a)
{
	const struct session *session = a->c->session;
	return (a->m->verb == VERB_TASK_LIST || a->m->verb == VERB_TASK_FIND || a->m->verb == VERB_DLQ_LIST) && a->m->name.len == 0 &&
	       !session->confined && session->who.kind == WHO_PRINCIPAL && !session->who.guest;
}

static enum err refuse_incomplete(struct ask *a, const char *unreached)
{
	char text[400];
	(void)snprintf(text, sizeof text, "cannot search the namespaces that are paused or belong to another cell: %s; name a namespace, or "
		       "ask for a partial search", unreached);
	return fail(a, ERR_UNAVAILABLE, text);
}

/* True if a filter would leave out this task only because its record cannot be read, and the client is about to change the others. */
static bool cannot_judge(const struct ask *a, const struct task_info *info)
{
	const bool comes_on_next_page = a->missing && a->found > 0;
	const bool is_unknown = a->unread != ERR_OK && !comes_on_next_page && info->type.len == 0 && !info->erased;
	return is_unknown && filters_by_submission(a->m) && a->m->force && !a->m->unmatchable;
}

static enum err refuse_unread(struct ask *a, uint64_t task)
{
	const bool is_damaged = a->unread == ERR_DAMAGED;
	(void)snprintf(a->text, sizeof a->text, "cannot tell whether task %llu matches the filter, because its record %s",
		       (unsigned long long)task,
		       is_damaged ? "is damaged" : "cannot be read now; try again");
	return fail(a, is_damaged ? ERR_DAMAGED : ERR_UNAVAILABLE, a->text);
}

/* Those of `tasks` that exist; `next` is what the caller goes on from where all fit. `some`: none of them may be left. `place`: of the
 * first, where one goes on from a place and not from a number. */
static enum err reply_placed(struct ask *a, const uint64_t *tasks, uint32_t count, bool some, bool bodies, uint64_t next, uint64_t place)
{
	char unreached[256] = "";
	if (spans_namespaces(a) && task_search_unreached(a->c->session, a->search, unreached).len > 0 && !a->m->partial)
		return refuse_incomplete(a, unreached);
	for (uint32_t i = 0; !some && cells_may_refuse(a->c->s->state.cells) && i < count; i++)
		if (refusal_of(a, tasks[i]) == ERR_UNAVAILABLE)
			return fail(a, ERR_UNAVAILABLE, a->text);
	struct task_info *infos = zalloc(size_mul(MAX_OF(count, 1u), sizeof *infos));
	char (*reasons)[REASON_BYTES] = NULL; /* the shortened ones, by row */
	uint32_t found = 0;
	bool filters = a->m->verb == VERB_TASK_FIND, confined = a->c->session->confined && a->m->tasks.count == 0;
	size_t bytes = 0;
	enum err e = ERR_OK;
	const bool reads_heads = !bodies && !selects_by_head(a->m);
	bool is_undecided = false;
	a->more_retries = some || bodies ? 0 : count;
	for (uint32_t i = 0; i < count; i++) {
		a->missing = false;
		a->unread = ERR_OK;
		if (selects_by_head(a->m)) /* the first row cannot be left to the next page, and must not be missed */
			a->more_retries = a->found == 0 ? SELECT_RETRIES : 0;

		const bool lacks_room = some && reads_heads && i >= PAGE_ROWS_MIN && log_heads_are_crowded(a->s->log);
		e = lacks_room ? ERR_OK : fill_task(a, tasks[i], bodies, &infos[found]);
		if (e == ERR_AGAIN && reads_heads)
			want_heads(a, tasks + i, count - i);

		/* A page needs all its records in the log's cache at once, and large ones would push each other out. */
		if (lacks_room || (e == ERR_AGAIN && some && a->loaded_bytes >= a->s->config.cache_bytes / 16)) {
			e = ERR_OK;
			next = place == NO_PLACE ? tasks[i] : place + i;
			break;
		}
		if (e == ERR_AGAIN)
			break;
		if (e != ERR_OK)
			continue;
		bool unknown = a->m->unmatchable && infos[found].type.len == 0;
		const bool matches = !filters || unknown || task_info_fits(&infos[found], a->m);
		const bool is_of_other_namespace = confined && infos[found].vnet.len > 0;
		is_undecided = !is_of_other_namespace && cannot_judge(a, &infos[found]);
		if (is_undecided)
			break;
		bool fits = matches && !is_of_other_namespace && !task_is_left_out(a->c->session, a->m, &infos[found]);
		if (!shows_head(a, &infos[found]))
			infos[found].head = span_of(NULL, 0);
		if (!shows_attempts(a))
			infos[found].attempt_count = 0;
		cut_bodies(a, &infos[found]);
		if (fits && a->m->verb != VERB_TASK_PEEK && infos[found].reason.len > REASON_BYTES) {
			reasons = reasons ? reasons : zalloc(size_mul(count, sizeof *reasons));
			infos[found].reason = span_of(reasons[found], text_shorten(reasons[found], REASON_BYTES, infos[found].reason));
		}
		bytes += fits ? info_bytes(&infos[found]) : 0;
		if (bytes > REPLY_BYTES || (filters && found == a->m->limit) || (a->missing && some && a->found > 0)) { /* on the next page */
			next = place == NO_PLACE ? tasks[i] : place + i;
			break;
		}
		found += fits;
		a->found++;
	}
	if (is_undecided) {
		(void)refuse_unread(a, infos[found].task);
	} else if (e != ERR_AGAIN) {
		bool none = found == 0 && count > 0 && !some;
		enum err code = none ? refusal_of(a, tasks[0]) : ERR_OK;
		const struct span text = span_str(none ? a->text : unreached);
		reply(a, &(struct msg_reply){ .code = (uint16_t)code, .text = text, .history_from_ms = a->history_from_ms,
					      .count = found, .next = next, .tasks = infos, .task_count = found });
	}
	free(reasons);
	free(infos);
	return e == ERR_AGAIN ? e : ERR_OK;
}

static enum err reply_known(struct ask *a, const uint64_t *tasks, uint32_t count, bool some, bool bodies, uint64_t next)
{
	return reply_placed(a, tasks, count, some, bodies, next, NO_PLACE);
}

static enum err reply_tasks(struct ask *a, const uint64_t *tasks, uint32_t count, bool bodies, uint64_t next)
{
	return reply_known(a, tasks, count, false, bodies, next);
}

static enum err ask_task_show(struct ask *a)
{
	if (a->m->tasks.count == 0)
		return fail(a, ERR_INVALID_INPUT, "a task id is required");
	const bool is_hidden = a->m->tasks.count == 1 && !session_may(a->c->session, ACCESS_SEE, a->m->tasks.at[0]);
	enum err e = is_hidden ? own_task_refusal(a->c->session, a->m->tasks.at[0]) : ERR_OK;
	if (e == ERR_PERMISSION)
		return fail(a, e, "the task exists, but you need the permission \"see\" for its state and result");
	if (fetch_again(a, e) == ERR_AGAIN)
		return ERR_AGAIN;
	uint32_t count = MIN_OF(a->m->tasks.count, (uint32_t)LIST_MAX);
	bool bodies = a->m->verb == VERB_TASK_PEEK;
	a->offset = bodies && count == 1 ? (uint32_t)MIN_OF(a->m->cursor, (uint64_t)LIMIT_PAYLOAD_BYTES) : 0;
	e = task_search_ids(a->c, a->m->tasks.at, count, ACCESS_SEE, a->offset > 0 ? BODIES_WHOLE : bodies ? BODIES_CUT : BODIES_NONE,
			    &a->search);
	if (e == ERR_TOO_BIG)
		return fail(a, e, "these tasks are too large for one reply; ask for fewer");
	return e == ERR_OK ? reply_tasks(a, a->m->tasks.at, count, bodies, a->offset > 0 ? a->offset + PEEK_BYTES : 0) : e;
}

static uint32_t queue_named(struct ask *a)
{
	uint32_t queue = a->m->name.len ? tasks_queue_find(a->s->tasks, a->m->name) : 0;
	if (queue == 0)
		admin_not_found(a->c, a->correlation, "queue", vnet_short(a->m->name));
	return queue;
}

/* One row for each line of the text. A task that the caller may not see has only its id, which a duplicate submission would get too. */
static enum err ask_task_unique(struct ask *a)
{
	enum { KEYS_MAX = 8 };
	const struct session *session = a->c->session;
	struct span keys = a->m->text;
	struct task_head head = { .type = types_resolve(a->s->state.types, a->m->type), .dedup = DEDUP_UNIQUE, .scope = session->scope,
				  .principal = span_str(session->scope ? session->who.name : NULL) };
	struct task_info rows[KEYS_MAX];
	uint32_t count = 0;
	if (queue_named(a) == 0)
		return ERR_OK;
	for (size_t from = 0, to = 0; from < keys.len; from = ++to, count++) {
		if (count == KEYS_MAX)
			return fail(a, ERR_TOO_BIG, "a request can have at most 8 unique keys");
		while (to < keys.len && keys.data[to] != '\n')
			to++;
		head.dedup_key = span_sub(keys, from, to - from);
		if (fill_task(a, tasks_unique_holder(a->s->tasks, &head, a->m->name), true, &rows[count]) == ERR_AGAIN)
			return ERR_AGAIN;
		if (a->missing)
			return fail(a, ERR_UNAVAILABLE, "the task cannot be read from the disk now; try again");
		rows[count].head = span_of(NULL, 0);
		cut_bodies(a, &rows[count]);
	}
	reply(a, &(struct msg_reply){ .count = count, .tasks = rows, .task_count = count });
	return ERR_OK;
}

/* The history can have tasks of a queue that has been removed. */
static enum err list_with_history(struct ask *a)
{
	struct task_page page;
	uint32_t queue = a->m->name.len ? tasks_queue_find(a->s->tasks, a->m->name) : 0;
	enum err e = task_search_page(a->c, a->m, queue, &a->search, &page);
	if (e != ERR_OK)
		return e;
	if (a->m->name.len > 0 && page.count == 0 && page.next == 0 && a->m->cursor == 0 && queue_named(a) == 0)
		return ERR_OK;
	a->history_from_ms = page.history_from_ms;
	return reply_known(a, page.tasks, page.count, true, false, page.next);
}

/* `all`: without a name, tasks of every queue. */
static enum err list_state(struct ask *a, enum task_state state, bool bodies, bool all)
{
	uint64_t tasks[LIST_MAX], next = 0;
	if (task_list_has_history(a->s, a->m, state))
		return list_with_history(a);
	bool every = all && a->m->name.len == 0;
	uint32_t queue = every ? 0 : queue_named(a);
	if (queue == 0 && !every)
		return ERR_OK;
	uint32_t limit = a->m->verb == VERB_TASK_FIND && a->m->limit > 0 ? LIST_MAX : MIN_OF(a->m->limit, (uint32_t)LIST_MAX);
	const struct task_listing listing = { .queue = queue, .state = state, .descending = a->m->newest_first, .cursor = a->m->cursor,
					      .limit = limit, .skips_scratch = a->m->skips_scratch };
	uint32_t count = tasks_listing(a->s->tasks, &listing, tasks, &next);
	shard_looks(a->s, count);
	return reply_known(a, tasks, count, true, bodies, next);
}

static enum err ask_task_list(struct ask *a)
{
	if (a->m->unmatchable) {
		uint64_t tasks[TASK_PAGE_MAX];
		struct task_page page;
		enum err e = task_search_unmatchable(a->c, a->m, tasks, &a->search, &page);
		return e == ERR_OK ? reply_known(a, page.tasks, page.count, true, false, page.next) : e;
	}
	return list_state(a, (enum task_state)a->m->state, false, true);
}

static enum err ask_queue_peek(struct ask *a)
{
	return list_state(a, a->m->state == TASK_UNKNOWN ? TASK_READY : (enum task_state)a->m->state, true, false);
}

/* ERR_AGAIN holds the connection, so a disk that does not answer becomes an error. */
static enum err wait_for_holds(struct ask *a)
{
	enum { RETRIES = 4096 }; /* each reads at least one error, and that answer is kept */
	if (a->c->traffic->retries < RETRIES)
		return ERR_AGAIN;
	return fail(a, ERR_UNAVAILABLE, "the errors of the dead letters cannot be read from the disk now; try again");
}

/* Most dead letters have no hold, and nothing is read of those that have no steps. So one page can examine many. */
static enum err list_held(struct ask *a)
{
	enum { EXAMINED_MAX = 16 * LIST_MAX };
	const uint32_t queue = a->m->name.len > 0 ? queue_named(a) : 0;
	if (a->m->name.len > 0 && queue == 0)
		return ERR_OK;

	const uint32_t limit = a->m->limit ? MIN_OF(a->m->limit, (uint32_t)LIST_MAX) : LIST_MAX;
	struct task_listing listing = { .queue = queue, .state = TASK_DEAD, .cursor = a->m->cursor, .limit = LIST_MAX };
	uint64_t page[LIST_MAX], held[LIST_MAX], next = 0;
	uint32_t count = 0;
	bool is_reading = false;
	for (uint32_t examined = 0; examined < EXAMINED_MAX && count < limit && !is_reading; examined += LIST_MAX) {
		const uint32_t listed = tasks_listing(a->s->tasks, &listing, page, &next);
		shard_looks(a->s, listed);
		for (uint32_t i = 0; i < listed; i++) {
			if (count == limit) {
				next = page[i];
				break;
			}
			struct repair_hold hold;
			is_reading |= repair_hold_read(a->s->tasks, a->s->log, page[i], &hold) == ERR_AGAIN;
			if (hold.strength != HOLD_NONE)
				held[count++] = page[i];
		}

		listing.cursor = next;
		if (next == 0)
			break;
	}
	return is_reading ? wait_for_holds(a) : reply_known(a, held, count, true, false, next);
}

static enum err ask_dlq_list(struct ask *a)
{
	return a->m->held ? list_held(a) : list_state(a, TASK_DEAD, false, true);
}

/* One verb of one task: at once, or by a record (*records = 1). */
static enum err task_verb(struct ask *a, uint64_t task, uint32_t *records)
{
	struct shard *s = a->s;
	struct found_task found;
	*records = 0;
	enum err e = task_lookup(a->c->session, NULL, task, ACCESS_CONTROL, &found, a->text);
	if (e != ERR_OK)
		return e;

	const struct repair repair = { a->c, a->m, task, &a->cause, a->text };
	switch (a->m->verb) {
	case VERB_TASK_RETRY: return a->m->state == TASK_SCHEDULED ? repair_run_now(&repair, records) : repair_retry(&repair, records);
	case VERB_DLQ_REDRIVE: return tasks_propose_retry(s->tasks, s->log, task, records, a->text);
	case VERB_TASK_PAUSE: return tasks_control(s->tasks, task, SIGNAL_PAUSE, a->text);
	case VERB_TASK_RESUME: return tasks_control(s->tasks, task, SIGNAL_RESUME, a->text);
	case VERB_TASK_STEP: return tasks_control(s->tasks, task, SIGNAL_STEP, a->text);
	default: return tasks_propose_cancel(s->tasks, s->log, task, a->m->text, s->clock.wall_ms, records, a->text);
	}
}

/* Many tasks, one answer. The count is of those that were affected; the code is the first refusal's. */
static enum err all_tasks(struct ask *a, const uint64_t *tasks, uint32_t count)
{
	struct shard *s = a->s;
	enum err first = ERR_OK;
	char first_text[256] = "";
	uint32_t records = 0, done = 0, asked = 0;
	for (uint32_t i = 0; i < count; i++) {
		uint32_t more = 0;
		enum err e = task_verb(a, tasks[i], &more);
		if (e == ERR_AGAIN && count == 1)
			return e;
		if (e != ERR_OK && count == 1 && a->cause.reason[0])
			return fail_because(a, e, cause_kept(&a->cause), a->text);

		asked += e == ERR_OK && tasks_is_asked(s->tasks, tasks[i]);
		if (e != ERR_OK && first == ERR_OK) {
			first = e;
			memcpy(first_text, a->text, sizeof first_text);
		}
		records += more;
		done += e == ERR_OK && more == 0;
	}
	if (records == 0) {
		admin_unchanged(a->c, a->correlation, first, first_text, done, asked);
		return ERR_OK;
	}
	confirm_push(s, &(struct pending){ .applied = admin_applied, .origin = APPLIED_ADMIN, .code = (uint16_t)first, .records = records,
					   .conn = a->c, .correlation = a->correlation, .affected = done, .asked = asked });
	return ERR_OK;
}

/* all_tasks cannot wait in the middle of a list. */
static bool is_reading_holds(const struct ask *a)
{
	bool is_reading = false;
	for (uint32_t i = 0; i < a->m->tasks.count; i++)
		is_reading |= repair_prepare(a->s->tasks, a->s->log, a->m->tasks.at[i]) == ERR_AGAIN;
	return is_reading;
}

static enum err each_task(struct ask *a)
{
	bool family = a->m->verb == VERB_TASK_INTERRUPT || (a->m->verb == VERB_TASK_CANCEL && a->m->tree);
	if (a->m->tasks.count == 0)
		return fail(a, ERR_INVALID_INPUT, "a task id is required");
	if (a->m->verb == VERB_TASK_RETRY && is_reading_holds(a))
		return wait_for_holds(a);
	if (!family)
		return all_tasks(a, a->m->tasks.at, a->m->tasks.count);
	if (a->m->tasks.count > 1)
		return fail(a, ERR_INVALID_INPUT, "only one task tree can be changed per request");
	return admin_tree(a->c, a->m, a->correlation);
}

static enum err ask_retry_dependents(struct ask *a)
{
	if (a->m->tasks.count != 1 || a->m->state != TASK_UNKNOWN)
		return fail(a, ERR_INVALID_INPUT, "a retry with dependents takes exactly one task id, and no state");
	if (is_reading_holds(a))
		return wait_for_holds(a);

	const struct repair repair = { a->c, a->m, a->m->tasks.at[0], &a->cause, a->text };
	const enum err e = repair_retry_dependents(&repair, a->correlation);
	return e == ERR_OK || e == ERR_AGAIN ? e : fail_because(a, e, cause_kept(&a->cause), a->text);
}

/* cursor: how many to pass over. The second page collects the whole tree, and later pages take it from there. */
static enum err ask_task_tree(struct ask *a)
{
	enum { FAMILY_KEPT_MS = 10000 /* between two pages */ };
	struct upkeep *u = a->s->upkeep;
	if (a->m->tasks.count != 1)
		return fail(a, ERR_INVALID_INPUT, "exactly one task id is required");
	uint64_t limit = a->m->limit ? MIN_OF(a->m->limit, (uint32_t)LIST_MAX) : LIST_MAX, from = MIN_OF(a->m->cursor, UINT64_MAX / 2);
	if (from == 0 || a->s->clock.now_ms >= u->family_until_ms || u->family.len == 0 ||
	    memcmp(u->family.data, &a->m->tasks.at[0], sizeof(uint64_t)) != 0) {
		u->family.len = 0;
		tasks_family(a->s->tasks, a->m->tasks.at[0], from == 0 ? limit + 1 : UINT64_MAX, &u->family);
		shard_looks(a->s, u->family.len / sizeof(uint64_t));
	}
	u->family_until_ms = from == 0 ? 0 : a->s->clock.now_ms + FAMILY_KEPT_MS;
	uint64_t all = u->family.len / sizeof(uint64_t), count = MIN_OF(all - MIN_OF(from, all), limit);
	const uint64_t *tasks = (const uint64_t *)(const void *)u->family.data + MIN_OF(from, all);
	enum err e = reply_placed(a, tasks, (uint32_t)count, from > 0, false, from + count < all ? from + count : 0, from);
	if (e == ERR_OK && from + count >= all)
		buf_free(&u->family);
	return e;
}

/* ---- queues ---- */

/* Lists have what is in the session's own vnet, as far as it may be seen. */
static bool own_queue(struct ask *a, struct span full)
{
	return span_eq(vnet_of(full), span_str(a->c->session->vnet)) && permit_monitors(a->c->session, vnet_short(full));
}

static enum err ask_queue_list(struct ask *a)
{
	if (span_eq(a->m->text, span_str("health")))
		return admin_health(a->c, a->m->cursor, a->correlation);
	uint32_t total = tasks_queue_count(a->s->tasks), count = 0, id = (uint32_t)MIN_OF(a->m->cursor, (uint64_t)total);
	uint32_t limit = a->m->limit ? MIN_OF(a->m->limit, (uint32_t)LIST_MAX) : LIST_MAX;
	struct queue_info *infos = zalloc(sizeof *infos * limit);
	while (id < total && count < limit) {
		tasks_queue_info(a->s->tasks, ++id, &infos[count]);
		if (infos[count].name.len == 0 || !own_queue(a, infos[count].name))
			continue; /* removed, or another's */
		infos[count].name = vnet_short(infos[count].name);
		infos[count].oldest_ready_ms = tasks_oldest_ready_ms(a->s->tasks, id, a->s->clock.wall_ms);
		infos[count++].workers = workers_serving(a->s, id);
	}
	reply(a, &(struct msg_reply){ .count = count, .next = id < total ? id : 0, .queues = infos, .queue_count = count });
	free(infos);
	return ERR_OK;
}

static enum err ask_queue_show(struct ask *a)
{
	struct queue_info info;
	uint32_t queue = queue_named(a);
	if (queue == 0)
		return ERR_OK;
	struct buf weights = { NULL, 0, 0 };
	tasks_queue_info(a->s->tasks, queue, &info);
	info.name = vnet_short(info.name);
	tasks_queue_weights(a->s->tasks, queue, &weights);
	info.weights = buf_span(&weights);
	info.oldest_ready_ms = tasks_oldest_ready_ms(a->s->tasks, queue, a->s->clock.wall_ms);
	info.workers = workers_serving(a->s, queue);
	reply(a, &(struct msg_reply){ .count = 1, .queues = &info, .queue_count = 1 });
	buf_free(&weights);
	return ERR_OK;
}

#define PROPOSE(name, ...)                                                                             \
	static enum err ask_##name(struct ask *a)                                                      \
	{                                                                                              \
		uint32_t records = 0;                                                                  \
		enum err e = __VA_ARGS__;                                                              \
		return wait_for(a, e, records);                                                        \
	}
PROPOSE(queue_create, tasks_propose_queue(a->s->tasks, a->s->log, a->m->name, &a->m->settings, true, &records, a->text))
PROPOSE(queue_set, tasks_propose_queue(a->s->tasks, a->s->log, a->m->name, &a->m->settings, false, &records, a->text))
/* The pattern is in REQUEST.text, the weight in .limit. */
PROPOSE(queue_weigh, tasks_propose_weight(a->s->tasks, a->s->log, a->m->name, a->m->text, a->m->limit, &records, a->text))
PROPOSE(queue_pause, tasks_propose_pause(a->s->tasks, a->s->log, a->m->name, true, &records, a->text))
PROPOSE(queue_resume, tasks_propose_pause(a->s->tasks, a->s->log, a->m->name, false, &records, a->text))
PROPOSE(queue_close, tasks_propose_close(a->s->tasks, a->s->log, a->m->name, true, &records, a->text))
PROPOSE(queue_open, tasks_propose_close(a->s->tasks, a->s->log, a->m->name, false, &records, a->text))
PROPOSE(queue_remove, tasks_propose_remove(a->s->tasks, a->s->log, a->m->name, &records, a->text))

static enum err ask_queue_activity(struct ask *a)
{
	return activity_reply(a->c, a->m, a->correlation);
}

static enum err ask_dlq_redrive_queue(struct ask *a)
{
	uint32_t records = 0;
	struct task_sieve *sieve = task_sieve_new(a->c->session, ACCESS_CONTROL, tasks_queue_find(a->s->tasks, a->m->name));
	const struct spared denied = task_sieve_spared(sieve);
	enum err e;
	if (a->m->type.len > 0)
		e = repair_redrive_type(&(struct repair){ .c = a->c, .m = a->m, .text = a->text }, denied, &records);
	else
		e = tasks_propose_redrive_except(a->s->tasks, a->s->log, a->m->name, a->m->code, a->m->limit, denied, &records, a->text);
	task_sieve_free(sieve);
	return e == ERR_AGAIN ? wait_for_holds(a) : wait_for(a, e, records);
}

/* A task with a hold is left out without an error, as in the redrive of a queue. One that the caller may not control gets its refusal. */
static enum err ask_dlq_redrive_tasks(struct ask *a)
{
	struct repair_batch batch = { .needs_format_6 = false };
	uint64_t *tasks = zalloc(size_mul(a->m->tasks.count, sizeof *tasks));
	uint32_t count = 0;
	bool is_reading = false;
	for (uint32_t i = 0; i < a->m->tasks.count; i++) {
		const uint64_t task = a->m->tasks.at[i];
		const bool may_control = session_may(a->c->session, ACCESS_CONTROL, task);
		const enum err e = may_control ? repair_batch_add(a->s->tasks, a->s->log, &batch, task) : ERR_OK;
		is_reading |= e == ERR_AGAIN;
		if (e == ERR_OK)
			tasks[count++] = task;
	}
	map64_free(&batch.keys, NULL);

	const enum err e = is_reading ? wait_for_holds(a) : all_tasks(a, tasks, count);
	free(tasks);
	return e;
}

static enum err ask_dlq_redrive(struct ask *a)
{
	return a->m->tasks.count > 0 ? ask_dlq_redrive_tasks(a) : ask_dlq_redrive_queue(a);
}

/* ---- the broker ---- */

static enum err ask_stats(struct ask *a)
{
	struct shard_stat stats[SHARD_STATS_MAX];
	struct stat_item items[SHARD_STATS_MAX];
	uint32_t count = shard_stats(a->s, stats, SHARD_STATS_MAX);
	for (uint32_t i = 0; i < count; i++)
		items[i] = (struct stat_item){ span_str(stats[i].name), stats[i].value };
	char cause[BLOB_JOB_TEXT];
	const struct span text = span_str(blob_health_cause(a->s->blobs, cause));
	reply(a, &(struct msg_reply){ .text = text, .count = count, .stats = items, .stat_count = count });
	return ERR_OK;
}

/* Of the session's own: whoever is somebody else has no word in it. */
static enum err ask_entry_remove(struct ask *a)
{
	struct session *session = a->c->session;
	struct span where;
	char why[128];
	if (a->m->session != 0 && a->m->session != session->number)
		return fail(a, ERR_PERMISSION, "a registration can be removed only by the session that created it");
	if (a->m->name.len == 0)
		return fail(a, ERR_INVALID_INPUT, "a name is required");
	enum err e = directory_where(a->s, a->m->text, &where, why);
	if (e != ERR_OK)
		return fail(a, e, why);
	admin_reply(a->c, a->correlation, ERR_OK, "",
		    directory_withdraw(session, a->m->name, where, "the worker has removed its registration"));
	return ERR_OK;
}

static enum err ask_checkpoint(struct ask *a)
{
	log_checkpoint_now(a->s->log);
	admin_reply(a->c, a->correlation, ERR_OK, "", 0);
	return ERR_OK;
}

static enum err ask_compact(struct ask *a)
{
	return admin_compact(a->c, a->correlation);
}

static enum err ask_node_reload(struct ask *a)
{
	const struct shard_config *k = &a->s->config;
	char text[SHARD_RELOAD_TEXT] = "";
	enum err e = k->reload ? k->reload(k->ctx, text) : ERR_UNSUPPORTED;
	admin_reply(a->c, a->correlation, e, text[0] || e == ERR_OK ? text : err_text(e), 0);
	return ERR_OK;
}

/* ---- groups ---- */

static void reply_groups(struct ask *a, const struct group_info *infos, uint32_t count, uint64_t next)
{
	struct buf bytes = { NULL, 0, 0 };
	struct span *specs = zalloc(size_mul(MAX_OF(count, 1u), sizeof *specs));
	for (uint32_t i = 0; i < count; i++) {
		size_t from = bytes.len;
		struct group_info info = infos[i];
		info.ended_ms = shard_date(a->s, info.ended_ms);
		group_info_encode(&bytes, &info);
		specs[i].len = bytes.len - from;
	}
	for (size_t i = 0, at = 0; i < count; at += specs[i++].len)
		specs[i].data = bytes.data + at;
	reply(a, &(struct msg_reply){ .count = count, .next = next, .specs = specs, .spec_count = count });
	free(specs);
	buf_free(&bytes);
}

static enum err ask_group_list(struct ask *a)
{
	uint32_t limit = a->m->limit ? MIN_OF(a->m->limit, (uint32_t)LIST_MAX) : LIST_MAX;
	struct group_info *infos = zalloc(sizeof *infos * limit);
	uint64_t next;
	uint32_t all = tasks_groups(a->s->tasks, a->m->cursor, limit, infos, &next), count = 0;
	for (uint32_t i = 0; i < all; i++) {
		if (!span_eq(vnet_of(infos[i].name), span_str(a->c->session->vnet)) ||
		    !permit_group(a->c->session, ACCESS_SEE, vnet_short(infos[i].name), NULL))
			continue;
		infos[count] = infos[i];
		infos[count].name = vnet_short(infos[i].name);
		count++;
	}
	reply_groups(a, infos, count, next);
	free(infos);
	return ERR_OK;
}

static bool group_named(struct ask *a, struct group_info *info)
{
	if (tasks_group(a->s->tasks, a->m->name, info))
		return true;
	admin_not_found(a->c, a->correlation, "group", vnet_short(a->m->name));
	return false;
}

static enum err ask_group_show(struct ask *a)
{
	struct group_info info;
	if (group_named(a, &info)) {
		info.name = vnet_short(info.name);
		reply_groups(a, &info, 1, 0);
	}
	return ERR_OK;
}

/* Those that are still known, and where to go on. */
static enum err ask_group_members(struct ask *a)
{
	uint64_t tasks[LIST_MAX], next;
	struct group_info info;
	if (!group_named(a, &info))
		return ERR_OK;
	uint32_t limit = a->m->limit ? MIN_OF(a->m->limit, (uint32_t)LIST_MAX) : LIST_MAX;
	uint32_t count = tasks_group_members(a->s->tasks, a->m->name, a->m->cursor, limit, tasks, &next);
	return reply_known(a, tasks, count, true, false, next);
}

static enum err ask_group_cancel(struct ask *a)
{
	uint32_t records = 0;
	enum err e = tasks_propose_group_cancel(a->s->tasks, a->s->log, a->m->name, &records, a->text);
	if (e != ERR_OK || records == 0)
		return wait_for(a, e, records);
	confirm_push(a->s, &(struct pending){ .applied = admin_applied, .origin = APPLIED_ADMIN, .records = records, .conn = a->c,
					      .correlation = a->correlation,
					      .asked = tasks_group_held(a->s->tasks, a->m->name) });
	return ERR_OK;
}

/* ---- verbs that other files answer ---- */

#define FORWARD(handler, function) \
	static enum err handler(struct ask *a) { return function(a->c, a->m, a->correlation); }

FORWARD(ask_edit, admin_edit)
FORWARD(ask_queue_limit, admin_queue_limit)
FORWARD(ask_queue_pause_key, admin_queue_pause_key)
FORWARD(ask_queue_limits, admin_queue_limits)
FORWARD(ask_topic, admin_topic)
FORWARD(ask_worker, admin_worker)
FORWARD(ask_block, admin_block)
FORWARD(ask_type, admin_type)
FORWARD(ask_steps, admin_steps)
FORWARD(ask_task_why, admin_why)
FORWARD(ask_schedule, admin_schedule)
FORWARD(ask_purge, admin_purge)
FORWARD(ask_redrive, admin_redrive)
FORWARD(ask_access, admin_access)
FORWARD(ask_queue_demand, admin_demand)
FORWARD(ask_key_window, repeat_key_window)
FORWARD(ask_fence, repeat_fence)
FORWARD(ask_vnet, admin_vnet)
FORWARD(ask_vnet_moves, admin_vnet_moves)
FORWARD(ask_vnet_move, admin_vnet_move)
FORWARD(ask_blob, admin_blob)

static enum err ask_cluster(struct ask *a)
{
	if (!a->s->config.cluster)
		return fail(a, ERR_WRONG_STATE, "this broker is not part of a cluster: the setting \"cluster\" is empty");
	return a->s->config.cluster->request(a->c, a->m, a->correlation);
}

static struct cause denial_cause(const struct session *session, uint16_t verb, enum err code)
{
	struct verb_rule rule;
	const bool needs_admin = code == ERR_PERMISSION && verb_rule(verb, &rule) && rule.permission == ACCESS_ADMIN;
	return needs_admin ? cause_of(REASON_ADMIN_REQUIRED, session->who.name) : no_cause();
}

static enum err (*const verbs[])(struct ask *a) = {
#define VERB(name, number, permission, object, handler) [VERB_##name] = (handler),
#include "wire/msg/verbs.def"
};

enum err admin_request(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	/* The reply is encoded from the same struct msg that the request was decoded into. */
	struct msg_request request = *m;
	struct ask a = { .c = c, .s = c->s, .m = &request, .correlation = correlation };
	if (m->verb >= COUNT_OF(verbs) || !verbs[m->verb])
		return fail_because(&a, ERR_UNSUPPORTED, cause_of(REASON_UNKNOWN_VERB, NULL),
				    "this broker does not support the request; it may be older than the client");
	if (cell_refuses_request(c, &request, correlation))
		return ERR_OK;
	struct vnet_name room;
	enum err e = admin_permit(c->session, &request, &room, a.text);
	if (e == ERR_EXISTS) { /* allowed only because it changes nothing; a record could undo a change that is not applied yet */
		admin_reply(c, correlation, ERR_OK, "", 1);
		return ERR_OK;
	}
	if (e != ERR_OK)
		return fail_because(&a, e, denial_cause(c->session, m->verb, e), a.text);
	if ((m->verb == VERB_QUEUE_CREATE || m->verb == VERB_SUBSCRIPTION_ADD) && idle_make_room(c->s, request.name))
		return ERR_AGAIN;
	return verbs[m->verb](&a);
}
