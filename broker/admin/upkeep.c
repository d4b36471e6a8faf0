/* broker/admin/upkeep.c: administration as a feature: requests, and what goes on by itself: schedules, redrives, purges, and the end of
 * retentions where nothing else happens. */
#include "admin.h"
#include "repair/repair.h"
#include "broker/capacity/limit_figures.h"
#include "broker/capacity/rates.h"
#include "broker/history/history.h"
#include "broker/tasks/dedup/dedup.h"
#include "admin_edit.h"
#include "broker/tasks/loss.h"
#include "broker/events/event_route.h"
#include "broker/tasks/topics.h"
#include "broker/permit/audit_change.h"
#include "broker/session/audit.h"
#include "broker/session/feature.h"
#include "broker/session/memory.h"
#include "broker/state/blob_index.h"
#include "task_search.h"

enum { OVERDUE_MS = 1000, TIME_BYTES = 4096 };

/* How much a verb may have to go through, whatever it finds. */
static uint64_t search_of(const struct conn *c, const struct msg_request *m)
{
	const struct shard *s = c->s;
	enum { TASKS_OF_A_PAGE = 1 << 15 };

	switch (m->verb) {
	case VERB_TASK_LIST: case VERB_TASK_TREE: case VERB_QUEUE_PEEK: case VERB_BLOB_LIST:
	case VERB_DLQ_LIST: case VERB_DLQ_REDRIVE: case VERB_GROUP_LIST: case VERB_GROUP_MEMBERS:
		return MIN_OF(tasks_newest(s->tasks), (uint64_t)TASKS_OF_A_PAGE);
	case VERB_QUEUE_BIND: case VERB_QUEUE_UNBIND: case VERB_QUEUE_REMOVE:
	case VERB_SUBSCRIPTION_ADD: case VERB_SUBSCRIPTION_REMOVE:
		return topics_search_cost(tasks_topics(s->tasks), session_events_vnet(c->session, m->text), m->text) +
		       32 * s->counters.sessions; /* they are judged anew */
	case VERB_TASK_WHY: case VERB_WORKER_LIST:
		return s->sessions.slot_count + s->counters.consumers;
	case VERB_QUEUE_LIST:
		return tasks_queue_count(s->tasks);
	case VERB_SCHEDULE_LIST:
		return 8 * (uint64_t)schedules_count(s->state.schedules);
	default:
		return 0;
	}
}

/* Principals, tokens and rules are not among these: they are few, and an operator may need one to make room. */
static bool adds_state(enum verb verb)
{
	switch ((unsigned)verb) {
	case VERB_QUEUE_CREATE: case VERB_QUEUE_BIND: case VERB_SUBSCRIPTION_ADD: case VERB_TYPE_REGISTER:
	case VERB_SCHEDULE_ADD: case VERB_SCHEDULE_SET: case VERB_SCHEDULE_RUN: case VERB_BLOB_PIN:
	case VERB_TASK_MOVE: case VERB_TASK_RERUN: case VERB_TASK_SEND:
		return true;
	default:
		return false;
	}
}

static enum err handle(const struct request *r, bool changes)
{
	struct shard *s = r->c->s;
	const size_t out_before = r->c->traffic->out.len;

	const bool first_try = r->c->traffic->retries == 0;
	if (first_try) {
		s->counters.requests_total++;
		task_search_end(r->c); /* the previous request may have been refused in the middle of its search */
	}

	const char *refusal = adds_state((enum verb)r->msg->request.verb) ? memory_refusal(s) : NULL;
	if (refusal) {
		admin_refuse(r->c, r->frame->correlation, ERR_RESOURCE_EXHAUSTED, cause_of_limit(REFUSED_memory_cap), refusal);
		return ERR_OK;
	}

	if (changes && history_is_behind(s->history))
		return ERR_AGAIN;
	if (!log_has_room(s, 64 << 10) || tasks_queue_leaving(s->tasks, 0))
		return ERR_AGAIN;
	hold_urgent(s);

	/* The work is counted by the size of the request, its search (only once), and the size of the reply. */
	const uint64_t search = first_try ? search_of(r->c, &r->msg->request) : 0;
	shard_looks(s, 32 + r->frame->meta.len / 8 + search);

	enum err e = admin_request(r->c, &r->msg->request, r->frame->correlation);
	if (e != ERR_AGAIN)
		task_search_end(r->c);

	const size_t reply_bytes = r->c->traffic->out.len - MIN_OF(r->c->traffic->out.len, out_before);
	shard_looks(s, reply_bytes / 16);
	return e;
}

/* Every verb passes here, so every change gets its line in the audit log. */
static enum err on_request(const struct request *r)
{
	if (!audit_is_change(r->msg->request.verb))
		return handle(r, false);

	if (!audit_change(r->c, &r->msg->request, r->frame->correlation))
		return ERR_AGAIN;
	enum err e = handle(r, true);
	audit_end(r->c, e == ERR_AGAIN);
	return e;
}

static void upkeep_open(struct shard *s)
{
	s->upkeep = zalloc(sizeof *s->upkeep);
}

static void stranded_timer(struct shard *s, struct timer *t)
{
	bool may_propose = !s->idle && s->stop.stage == STOP_NOT;
	uint64_t wait_ms = may_propose ? tasks_cancel_stranded(s->tasks, s->log, s->clock.wall_ms) : OVERDUE_MS;
	if (wait_ms > 0)
		timer_set(s, t, s->clock.now_ms + wait_ms);
}

static enum err upkeep_begin(struct shard *s, char text[256])
{
	text[0] = 0;

	s->upkeep->stranded.fire = stranded_timer;
	timer_set(s, &s->upkeep->stranded, s->clock.now_ms + STRANDED_MS);

	s->upkeep->sweep.timer.fire = group_sweep_timer;
	timer_set(s, &s->upkeep->sweep.timer, s->clock.now_ms);

	s->upkeep->rates = rates_begin(s);
	return ERR_OK;
}

static void upkeep_close(struct shard *s)
{
	timer_clear(s, &s->upkeep->stranded);
	timer_clear(s, &s->upkeep->sweep.timer);
	purges_free(s);
	admin_compact_free(s);
	trees_free(s);
	repair_free(s);
	repair_free_dependencies(s);
	map64_free(&s->upkeep->letter_types, NULL);
	buf_free(&s->upkeep->family);
	free(s->upkeep->rates);
	free(s->upkeep);
	s->upkeep = NULL;
}

/* When a result that is kept no longer has waited long enough for a record that would say so (wall ms). Whatever applies one takes the
 * results with it that are due by then: on a busy broker none waits. */
static uint64_t overdue_ms(const struct shard *s)
{
	uint64_t due = tasks_forget_ms(s->tasks);
	if (due == UINT64_MAX || s->stop.stage != STOP_NOT || log_busy(s->log))
		return UINT64_MAX;
	return due + OVERDUE_MS;
}

static void let_time_pass(struct shard *s)
{
	if (overdue_ms(s) > s->clock.wall_ms || log_append_room(s->log) < TIME_BYTES)
		return;
	if (blobs_propose_time(s->log))
		hold_urgent(s);
}

static void upkeep_due(struct shard *s)
{
	(void)tasks_propose_pace(s->tasks, s->log);
	let_time_pass(s);
	schedule_fire(s);
	redrive_run(s);
}

static uint64_t upkeep_next_ms(const struct shard *s)
{
	const uint64_t schedule = schedule_due_ms(s);
	const uint64_t redrive = redrive_due_ms(s);
	const uint64_t next_ms = MIN_OF(schedule, redrive);

	const uint64_t overdue = overdue_ms(s);
	if (overdue == UINT64_MAX)
		return next_ms;

	/* `overdue` is a wall time, and the result is a monotonic one. */
	const uint64_t now_ms = s->clock.now_ms;
	const uint64_t wall_ms = s->clock.wall_ms;
	uint64_t wait_ms = 0;
	if (overdue > wall_ms)
		wait_ms = overdue - wall_ms;
	else if (log_append_room(s->log) < TIME_BYTES)
		wait_ms = 100; /* let_time_pass cannot append now, so waking at once would spin */
	return MIN_OF(next_ms, now_ms + wait_ms);
}

static bool upkeep_run(struct shard *s)
{
	trees_run(s);
	rates_run(s, s->upkeep->rates);
	bool more = tasks_tend_keys(s->tasks, s->stop.stage == STOP_NOT ? s->log : NULL);
	return purge_run(s) || more;
}

static void upkeep_figures(struct shard *s, struct figures *out)
{
	limit_figures(s, out);
	rates_figures(s, s->upkeep->rates, out);
}

static const struct frame_row frames[] = { { FRAME_REQUEST, on_request }, { 0, NULL } };

const struct feature admin_feature = {
	.name = "admin", .frames = frames, .open = upkeep_open, .close = upkeep_close, .due = upkeep_due,
	.next_ms = upkeep_next_ms, .begin = upkeep_begin, .run = upkeep_run, .figures = upkeep_figures,
};
