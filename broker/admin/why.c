/* broker/admin/why.c: why a task is not being worked on: for each entry of its queue the first thing that is in the way, and what else is.
 * In the flow: frame -> ROUTE -> admin -> WHY -> REPLY. A question: it walks the entries of one queue and changes nothing.
 *
 * 1. A REPLY stays under its limits: beyond WHY_MAX reasons, or WHY_BYTES of them, the rest is only counted, and next says where to go
 *    on. */
#include "admin_flow.h"
#include "broker/permit/objects.h"
#include "broker/records/heads.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/dedup/dedup.h"
#include "broker/tasks/lease/detached.h"
#include "broker/tasks/steps/repairs.h"
#include "broker/tasks/steps/steps.h"
#include "broker/work/outlet.h"
#include "task_search.h"

#include "wire/base/params.h"
#include "wire/base/predicate.h"
#include "wire/msg/failure_text.h"
#include "wire/msg/later.h"

/* A reason quotes a requirement and a parameter, some kilobytes of text: the last one is far below the other half. */
enum { WHY_MAX = 512, WHY_BYTES = LIMIT_META_BYTES / 2, WHY_TEXT_BYTES = 1024, WHY_READS = 128 };

struct why {
	struct shard *s;
	const struct session *caller;
	uint64_t task;
	struct buf bytes;
	size_t ends[WHY_MAX];
	uint32_t count, all;
	uint64_t from; /* so many are passed over */
	bool limited;  /* a limit holds the task, so a free worker will not get it soon */
	bool archived; /* the reason comes from the history, whose times are dates already */
};

static void say(struct why *w, const struct why_reason *reason)
{
	if (w->all++ < w->from)
		return;
	if (w->count == WHY_MAX || w->bytes.len > WHY_BYTES)
		return;
	struct why_reason shown = *reason;
	shown.at_ms = w->archived ? shown.at_ms : shard_date(w->s, shown.at_ms);
	if (permit_denied_by_name(w->caller, ACCESS_SEE, shown.worker))
		shown.worker = span_str("(hidden)");
	if (shown.kind == WHY_GROUP && permit_denied_by_name(w->caller, ACCESS_SEE, shown.text))
		shown.text = span_str("(hidden)");
	why_reason_encode(&w->bytes, &shown);
	w->ends[w->count++] = w->bytes.len;
}

/* What the entry has declared under the name that the predicate begins with, as text; empty where it has not. */
static void declared(struct span predicate_text, struct span params, struct buf *out)
{
	static const char word[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-";
	size_t from = 0, len = 0;
	struct param_value value;
	while (from < predicate_text.len && (predicate_text.data[from] == '!' || predicate_text.data[from] == '('))
		from++;
	if (predicate_text.len - from > 4 && memcmp(predicate_text.data + from, "has(", 4) == 0)
		from += 4;
	while (from + len < predicate_text.len && memchr(word, predicate_text.data[from + len], sizeof word - 1))
		len++;
	if (len > 0 && params_find(params, span_sub(predicate_text, from, len), &value))
		value_print(&value, out);
}

static void say_requirement(struct why *w, const struct consumer *x, struct span failing)
{
	struct buf predicate = { NULL, 0, 0 }, value = { NULL, 0, 0 };
	predicate_print(failing, &predicate);
	declared(buf_span(&predicate), x->line->params, &value);
	say(w, &(struct why_reason){ .kind = WHY_REQUIREMENT, .entry = x->entry, .worker = span_str(x->session->client),
				     .predicate = buf_span(&predicate), .value = buf_span(&value) });
	buf_free(&predicate);
	buf_free(&value);
}

/* The first thing that keeps this entry from taking the task. */
static void say_entry(struct why *w, const struct consumer *x, struct span requires)
{
	struct span failing = predicate_failing(requires, x->line->params);
	struct why_reason reason = { .entry = x->entry, .worker = span_str(x->session->client) };
	if (!session_may(x->session, ACCESS_SERVE, w->task)) {
		reason.kind = WHY_DENIED;
		say(w, &reason);
		return;
	}
	if (failing.len > 0) {
		say_requirement(w, x, failing);
		return;
	}
	char text[LIMIT_NAME_BYTES + 96];
	const bool hidden = permit_denied_by_name(w->caller, ACCESS_SEE, reason.worker);
	if (steps_offered(x->session->features) < steps_needed(w->s->tasks, w->task)) {
		(void)snprintf(text, sizeof text, "it has steps, and the library of worker %s is too old for them",
			       hidden ? "(hidden)" : x->session->client);
		reason.kind = WHY_STEP;
		reason.text = span_str(text);
	} else if (x->code_version < steps_code_version(w->s->tasks, w->task)) {
		(void)snprintf(text, sizeof text, "it has started with version %u of its code, and worker %s has version %u",
			       steps_code_version(w->s->tasks, w->task), hidden ? "(hidden)" : x->session->client, x->code_version);
		reason.kind = WHY_STEP;
		reason.text = span_str(text);
	} else if (!x->session->conn || x->session->conn->starved)
		reason.kind = WHY_AWAY;
	else if (x->credit == 0 || x->needs_slot)
		reason.kind = WHY_NO_CREDIT;
	else
		reason.kind = WHY_IN_LINE;
	if (reason.kind != WHY_IN_LINE || !w->limited)
		say(w, &reason);
}

static void say_entries(struct why *w, uint32_t queue, struct span requires)
{
	uint32_t seen = 0;
	for (uint32_t i = 0; i < w->s->sessions.slot_count; i++)
		for (const struct consumer *x = w->s->sessions.slots[i] ? w->s->sessions.slots[i]->consumers : NULL; x; x = x->session_next) {
			if (x->queue != queue || !type_set_takes(&x->group->types, w->s, queue, w->task))
				continue;
			seen++;
			say_entry(w, x, requires);
		}
	if (seen > 0)
		return;

	/* A busy HTTP worker may have no registration. So it is not known which types of a queue with several it serves. */
	const struct holder *busy = tasks_detached_first(w->s->tasks, queue);
	if (busy)
		say(w, &(struct why_reason){ .kind = WHY_NO_CREDIT, .worker = tasks_holder_name(busy) });
	if (!busy || tasks_mixed_from(w->s->tasks, queue) != UINT64_MAX)
		say(w, &(struct why_reason){ .kind = WHY_NO_ENTRY });
}

static void say_blocked(struct why *w, const struct blocked_info *b)
{
	char text[96];
	(void)snprintf(text, sizeof text, "%u", b->open);
	if (b->first)
		say(w, &(struct why_reason){ .kind = WHY_AFTER, .task = b->first, .text = span_str(text) });
	(void)snprintf(text, sizeof text, "%llu of %llu have finished", (unsigned long long)(b->members - b->members_open),
		       (unsigned long long)b->size);
	if (b->group.len)
		say(w, &(struct why_reason){ .kind = WHY_GROUP, .text = vnet_short(b->group), .value = span_str(text) });
}

/* ERR_AGAIN: its last words are being read. */
static enum err say_settled(struct why *w, uint64_t task, const struct task_view *v, bool patient)
{
	struct why_reason reason = { .kind = WHY_SETTLED, .text = span_str(task_state_name(v->state)), .code = v->code };
	struct attempt_info attempts[LIMIT_HISTORY];
	struct log_record record;
	uint8_t kind;
	char replaced[48], error[WHY_TEXT_BYTES];
	reason.task = tasks_replaced_by(w->s->tasks, task);
	(void)snprintf(replaced, sizeof replaced, "replaced by task %llu", (unsigned long long)reason.task);
	if (reason.task)
		reason.value = span_str(replaced);
	if (v->state == TASK_DEAD || v->state == TASK_FAILED || v->state == TASK_LOST) {
		uint32_t count = tasks_history(w->s->tasks, task, attempts);
		enum err e = v->result_addr ? lone_record_fetch(w->s->log, v->result_addr, &record) : ERR_NOT_FOUND;
		if (e == ERR_AGAIN && patient)
			return e;
		reason.at_ms = v->settled_ms;
		if (e == ERR_OK)
			reason.value = settle_record_result(&record, task, &kind);
		if (count > 0 && attempts[count - 1].code == v->code) {
			reason.worker = attempts[count - 1].worker;
			reason.value = reason.value.len ? reason.value : attempts[count - 1].text;
		}
		reason.value = span_of(error, text_shorten(error, sizeof error, failure_message(reason.value)));
	}
	say(w, &reason);
	return ERR_OK;
}

static void say_archived(struct why *w, const struct task_info *info)
{
	struct why_reason reason = { .kind = WHY_SETTLED, .text = span_str(task_state_name(info->state)), .code = info->code,
				     .task = info->replaced_by };
	char replaced[48], error[WHY_TEXT_BYTES];
	(void)snprintf(replaced, sizeof replaced, "replaced by task %llu", (unsigned long long)reason.task);
	if (reason.task)
		reason.value = span_str(replaced);
	if (info->state == TASK_DEAD || info->state == TASK_FAILED || info->state == TASK_LOST) {
		reason.at_ms = info->settled_ms;
		reason.worker = info->worker;
		reason.value = info->reason.len > 0 || info->attempt_count == 0 ? info->reason : info->attempts[info->attempt_count - 1].text;
		reason.value = span_of(error, text_shorten(error, sizeof error, reason.value));
	}
	w->archived = true;
	say(w, &reason);
}

static void say_limits(struct why *w)
{
	struct flow_hold holds[FLOW_HOLDS_MAX];
	char text[FLOW_HOLD_TEXT];
	for (uint32_t i = 0, count = flow_holds(w->s->tasks, w->task, w->s->clock.wall_ms, holds); i < count; i++) {
		flow_hold_text(&holds[i], w->s->clock.wall_ms, text);
		say(w, &(struct why_reason){ .kind = holds[i].kind, .text = span_str(text), .value = holds[i].key, .at_ms = holds[i].until_ms });
		w->limited = w->limited || holds[i].kind != WHY_KEY_TURN;
	}
}

static void say_steps(struct why *w, const struct steps_view *steps)
{
	static const char *const forms[][2] = {
		[STEP_RUN] = { "step \"", "\" waits for its next attempt" },
		[STEP_SLEEP] = { "it sleeps in step \"", "\"" },
		[STEP_RECEIVE] = { "it waits for a message with the topic \"", "\"" },
		[STEP_WAIT] = { "step \"", "\" waits for child tasks" },
		[STEP_RACE] = { "step \"", "\" is a race, and waits for the first of its messages or child tasks" },
	};
	char text[LIMIT_STEP_WAITS_BYTES + 64];
	for (const uint8_t *at = steps->waits.data, *end; at && at < steps->waits.data + steps->waits.len; at = end + 1) {
		end = memchr(at, '\n', (size_t)(steps->waits.data + steps->waits.len - at));
		const size_t kind = (size_t)(*at - '0');
		if (kind >= COUNT_OF(forms) || !forms[kind][0])
			continue;
		const struct span name = span_of(at + 1, (size_t)(end - at - 1));
		(void)snprintf(text, sizeof text, "%s%.*s%s", forms[kind][0], (int)name.len, (const char *)name.data, forms[kind][1]);
		say(w, &(struct why_reason){ .kind = WHY_STEP, .text = span_str(name.len ? text : "it waits for further steps"), .value = name });
	}
}

/* Also while a worker is trying it again, because that is likely to end in the same way. */
static void say_hand_back(struct why *w)
{
	const struct hand_back names = steps_hand_back(w->s->tasks, w->task);
	char text[LIMIT_STEP_WAITS_BYTES + 160];
	if (names.step.len == 0)
		return;

	(void)snprintf(text, sizeof text, "it waits for newer code: its last worker did not ask for the version marker \"%.*s\", and did not "
		       "reach step \"%.*s\" behind it", (int)names.marker.len, (const char *)names.marker.data, (int)names.step.len,
		       (const char *)names.step.data);
	say(w, &(struct why_reason){ .kind = WHY_STEP, .text = span_str(text), .value = names.step });
}

/* Why run-now would be refused for a delayed task, or NULL. */
static const char *why_delay_stays(const struct why *w, bool is_blocked)
{
	if (is_blocked)
		return "it waits for other tasks";
	return session_may_see_steps(w->caller) ? repair_hold_of_waiting(w->s->tasks, w->task).text : NULL;
}

static void say_state(struct why *w, uint64_t task, const struct task_view *v)
{
	const struct session *holder = v->holder ? tasks_holder_ctx(v->holder) : NULL;
	const struct span worker = holder ? span_str(holder->client) : v->holder ? tasks_holder_name(v->holder) : span_str("");
	struct queue_info queue;
	say_hand_back(w);
	if (v->state == TASK_LEASED || v->state == TASK_STARTED) {
		say(w, &(struct why_reason){ .kind = WHY_LEASED, .worker = worker, .text = span_str(task_state_name(v->state)) });
		return;
	}
	tasks_queue_info(w->s->tasks, v->queue, &queue);
	if (queue.paused)
		say(w, &(struct why_reason){ .kind = WHY_PAUSED, .text = queue.name });
	if (tasks_waits_for_claims(w->s->tasks, task)) {
		say(w, &(struct why_reason){ .kind = WHY_WITHHELD, .text = span_str("the broker has restarted or failed over, and waits for workers "
										    "that may be running tasks of this queue, for at most claim_wait") });
		w->limited = true;
	}
	struct blocked_info blocked;
	const bool is_blocked = tasks_blocked(w->s->tasks, task, &blocked);
	if (is_blocked)
		say_blocked(w, &blocked);
	const struct steps_view steps = steps_show(w->s->tasks, task);
	if (steps.suspended)
		say_steps(w, &steps);
	if (v->state == TASK_SCHEDULED && v->ready_ms > w->s->clock.wall_ms)
		say(w, &(struct why_reason){ .kind = steps.suspended ? WHY_STEP : WHY_DELAYED, .at_ms = v->ready_ms,
					     .text = span_str(steps.suspended ? "it goes on by itself" : why_delay_stays(w, is_blocked)) });
	uint64_t before = tasks_waits_for(w->s->tasks, task);
	if (before)
		say(w, &(struct why_reason){ .kind = WHY_ORDER, .task = before });
	if (v->state == TASK_READY)
		say_limits(w);
	struct span principal;
	uint32_t weight;
	if (v->state == TASK_READY && tasks_waits_for_share(w->s->tasks, task, &principal, &weight)) {
		char value[16];
		(void)snprintf(value, sizeof value, "%u", weight);
		say(w, &(struct why_reason){ .kind = WHY_SHARE, .text = principal, .value = span_str(value) });
	}
	const struct outlet *o = v->queue < w->s->work->outlet_cap ? w->s->work->outlets[v->queue] : NULL;
	if (o && o->broken_task)
		say(w, &(struct why_reason){ .kind = WHY_UNREADABLE, .task = o->broken_task });
	w->limited = w->limited || steps.suspended;
	say_entries(w, v->queue, tasks_requires(w->s->tasks, task));
	if (v->expires_ms)
		say(w, &(struct why_reason){ .kind = WHY_EXPIRES, .at_ms = v->expires_ms });
}

enum err admin_why(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct shard *s = c->s;
	struct why w = { .s = s, .caller = c->session, .from = m->cursor };
	struct found_task task;
	struct span specs[WHY_MAX];
	struct task_search *search = NULL;
	char text[256];
	if (m->tasks.count != 1) {
		admin_reply(c, correlation, ERR_INVALID_INPUT, "exactly one task id is required", 0);
		return ERR_OK;
	}
	w.task = m->tasks.at[0];
	const bool memory_is_enough = task_lookup(c->session, NULL, w.task, ACCESS_SEE, &task, NULL) == ERR_OK && !task.view.gone;
	if (!memory_is_enough && task_search_ids(c, &w.task, 1, ACCESS_SEE, BODIES_NONE, &search) == ERR_AGAIN)
		return ERR_AGAIN;

	const enum err e = task_lookup(c->session, task_search_rows(search), w.task, ACCESS_SEE, &task, text);
	if (e == ERR_AGAIN)
		return e;
	if (e != ERR_OK) {
		admin_reply(c, correlation, e, text, 0);
		return ERR_OK;
	}

	if (task.in_history) {
		struct task_info stored = { .task = w.task };
		task_info_add_row(c->session, &task, BODIES_NONE, &stored);
		say_archived(&w, &stored);
	} else if (task.view.state < TASK_DONE) {
		say_state(&w, w.task, &task.view);
	} else if (say_settled(&w, w.task, &task.view, c->traffic->retries < WHY_READS) == ERR_AGAIN) {
		return ERR_AGAIN;
	}
	for (uint32_t i = 0; i < w.count; i++)
		specs[i] = span_sub(buf_span(&w.bytes), i ? w.ends[i - 1] : 0, w.ends[i] - (i ? w.ends[i - 1] : 0));
	s->answer.kind = FRAME_REPLY;
	s->answer.reply = (struct msg_reply){ .count = w.all, .next = w.from + w.count < w.all ? w.from + w.count : 0, .specs = specs,
					 .spec_count = w.count };
	msg_encode(conn_out(c), &s->answer, correlation, NULL, 0);
	conn_touch(c);
	buf_free(&w.bytes);
	return ERR_OK;
}
