/* broker/work/archived.c: see archived.h. */
#include "archived.h"

#include "broker/history/history.h"
#include "broker/permit/history_row.h"
#include "broker/state/blob_index.h"
#include "broker/tasks/dedup/dedup.h"
#include "broker/tasks/finished/finished.h"
#include "wire/msg/failure_text.h"

enum { LOOKUP_TASKS_MAX = 256 };

struct archived_lookup {
	struct session *session;
	struct history_search *rows; /* NULL if there are no tasks */
	bool done;
	uint32_t count;
	uint64_t tasks[LOOKUP_TASKS_MAX]; /* ascending */
};

/* Could the history know more about this task than memory does? */
static bool history_may_know(struct shard *s, uint64_t task)
{
	struct task_view view;
	if (!s->history || history_is_empty(s->history) || task == 0 || task > tasks_newest(s->tasks))
		return false;
	return !tasks_show(s->tasks, task, &view) || (view.gone && !view.erased && !view.moved && !tasks_has_payload(s->tasks, task));
}

/* A search that is too large keeps the lowest ids. So the lookup ends before a task that is out of order, and always has the first. */
static struct archived_lookup *lookup_new(struct session *session)
{
	struct shard *s = session->shard;
	const struct errands *er = session->errands;
	struct archived_lookup *x = zalloc(sizeof *x);
	for (uint32_t i = 0; i < MIN_OF(er->results_count, (uint32_t)LOOKUP_TASKS_MAX); i++) {
		uint64_t task = tasks_result_source(s->tasks, er->results[(er->results_head + i) & (er->results_cap - 1)]);
		if (!history_may_know(s, task))
			continue;
		if (x->count > 0 && task <= x->tasks[x->count - 1])
			break;
		x->tasks[x->count++] = task;
	}
	x->session = session;
	x->done = x->count == 0;
	if (!x->done)
		x->rows = history_search_new(s->history, &(struct history_query){
			.ids = x->tasks, .id_count = x->count, .low = x->tasks[0], .high = x->tasks[x->count - 1], .limit = x->count,
			.bodies = BODIES_WHOLE, .time_ms = s->clock.wall_ms });
	return x;
}

static bool accepts(void *ctx, struct history_row *row)
{
	row->info.payload.len = 0;
	return rules_allow_row(ctx, ACCESS_SEE, row);
}

static bool lookup_covers(const struct archived_lookup *x, uint64_t task)
{
	for (uint32_t i = 0; i < x->count; i++)
		if (x->tasks[i] == task)
			return history_search_found(x->rows).next == 0 || task < history_search_found(x->rows).next;
	return false;
}

/* The history has neither a task's yields, nor the bytes of a blob. A result that lacks them counts as not kept. */
static bool has_result(struct shard *s, const struct history_row *row)
{
	const struct task_info *info = &row->info;
	struct blob *blob;
	char text[256];
	if (row->result_until_ms <= s->clock.wall_ms || (info->result.len == 0 && info->result_size > 0) || info->yields > 0)
		return false;
	return info->result_kind != PAYLOAD_BLOB || blobs_named(tasks_blobs(s->tasks), vnet_of(row->queue), info->result, &blob, text) == ERR_OK;
}

static struct archived_outcome outcome_of(const struct session *session, const struct history_row *row)
{
	const struct task_info *info = &row->info;
	struct archived_outcome out = { .kind = PAYLOAD_INLINE };
	out.gone = info->erased || (info->state == TASK_DONE && !has_result(session->shard, row));
	if (!out.gone && info->state == TASK_DONE) {
		out.bytes = info->result;
		out.kind = info->result_kind;
	} else if (!out.gone) {
		out.bytes = info->result.len == 0 ? info->reason : failure_shown(info->result, session->features & FEATURE_DETAILS);
	}
	out.item = (struct result_item){ .size = (uint32_t)out.bytes.len, .app_code = info->app_code, .code = info->code,
					 .state = state_told(session->features, info->state, info->code),
					 .failed = (uint8_t)MIN_OF(info->failed, 255u) };
	return out;
}

enum err archived_outcome(struct session *session, uint64_t task, struct archived_outcome *out, char why[256])
{
	const struct archived_lookup *x = session->shard->work->archived;
	struct history_row row;
	if (!history_may_know(session->shard, task))
		return ERR_NOT_FOUND;
	if (!x || x->session != session || !x->done || !lookup_covers(x, task))
		return ERR_AGAIN;
	if (!history_search_row(x->rows, task, &row) || !rules_allow_row(session, ACCESS_SEE, &row))
		return history_search_found(x->rows).unread_ms ? ERR_DAMAGED : ERR_NOT_FOUND;
	if (permit_is_unserved(session, row.queue, why))
		return ERR_UNAVAILABLE;
	*out = outcome_of(session, &row);
	return ERR_OK;
}

void archived_begin_turn(struct shard *s)
{
	struct work *w = s->work;
	if (!w->archived)
		w->archived = lookup_new(CONTAINER_OF(w->archived_queue.first, struct errands, fetching)->session);
	struct archived_lookup *x = w->archived;
	uint64_t looks = 0;
	enum history_step step = x->done ? SEARCH_DONE : history_search_step(x->rows, accepts, x->session, &looks);
	shard_looks(s, looks);
	s->more = s->more || step == SEARCH_MORE;
	x->done = step == SEARCH_DONE;
	if (!x->done)
		return;
	chain_leave(&errands_of(x->session)->fetching);
	results_list(s, x->session);
	streams_list(s, x->session); /* they may have waited in the same chain */
}

void archived_end_turn(struct shard *s)
{
	if (!s->work->archived || s->work->archived->done)
		archived_abandon(s, NULL);
}

void archived_abandon(struct shard *s, const struct session *session)
{
	struct archived_lookup *x = s->work->archived;
	if (x && (!session || x->session == session)) {
		history_search_free(x->rows);
		free(x);
		s->work->archived = NULL;
	}
	s->more = s->more || (!s->work->archived && s->work->archived_queue.first);
}
