/* broker/work/archived.c: see archived.h. */
#include "archived.h"

#include "broker/tasks/dedup/dedup.h"
#include "wire/msg/failure_text.h"

enum { LOOKUP_TASKS_MAX = 256 };

struct archived_lookup {
	struct session *session;
	struct task_rows rows;
	bool done;
	uint32_t count;
	uint64_t tasks[LOOKUP_TASKS_MAX]; /* ascending */
};

/* Could the history know more about this task's outcome than memory does? */
static bool history_may_add(struct shard *s, uint64_t task)
{
	struct task_view view;
	if (!history_may_have(s, task) || task > tasks_newest(s->tasks))
		return false;
	if (!tasks_show(s->tasks, task, &view))
		return true;
	return view.gone && !view.erased && !view.moved;
}

/* A search that is too large keeps the lowest ids. So the lookup ends before a task that is out of order, and always has the first. */
static struct archived_lookup *lookup_new(struct session *session)
{
	struct shard *s = session->shard;
	const struct errands *errands = session->errands;
	struct archived_lookup *x = zalloc(sizeof *x);

	for (uint32_t i = 0; i < MIN_OF(errands->results_count, (uint32_t)LOOKUP_TASKS_MAX); i++) {
		const uint64_t awaited = errands->results[(errands->results_head + i) & (errands->results_cap - 1)];
		const uint64_t task = tasks_result_source(s->tasks, awaited);
		if (!history_may_add(s, task))
			continue;
		if (x->count > 0 && task <= x->tasks[x->count - 1])
			break;
		x->tasks[x->count++] = task;
	}

	x->session = session;
	x->rows = task_rows_begin(s, x->tasks, x->count, ACCESS_SEE, BODIES_WHOLE, false);
	x->rows.drops_payloads = true;
	return x;
}

static bool lookup_covers(const struct archived_lookup *x, uint64_t task)
{
	const uint64_t cut_at = task_rows_cut_at(&x->rows);
	for (uint32_t i = 0; i < x->count; i++)
		if (x->tasks[i] == task)
			return cut_at == 0 || task < cut_at;
	return false;
}

bool archived_rows(struct session *session, uint64_t task, const struct task_rows **out)
{
	const struct archived_lookup *x = session->shard->work->archived;
	*out = NULL;
	if (!history_may_add(session->shard, task))
		return true;

	const bool is_ready = x && x->session == session && x->done && lookup_covers(x, task);
	if (is_ready)
		*out = &x->rows;
	return is_ready;
}

struct archived_outcome archived_outcome(const struct session *session, const struct history_row *row)
{
	const struct task_info *info = &row->info;
	const bool succeeded = info->state == TASK_DONE;

	/* The history has no yields. Without them, the client would take a part of the outcome for all of it. */
	const bool is_whole = !succeeded || (row_has_result(session->shard, row) && info->yields == 0);
	struct archived_outcome out = { .kind = PAYLOAD_INLINE, .gone = info->erased || !is_whole };

	if (!out.gone && succeeded) {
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

void archived_begin_turn(struct shard *s)
{
	struct work *w = s->work;
	if (!w->archived)
		w->archived = lookup_new(CONTAINER_OF(w->archived_queue.first, struct errands, fetching)->session);
	struct archived_lookup *x = w->archived;
	uint64_t looks = 0;
	enum history_step step = x->done ? SEARCH_DONE : task_rows_step(&x->rows, x->session, &looks);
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
		task_rows_end(&x->rows);
		free(x);
		s->work->archived = NULL;
	}
	s->more = s->more || (!s->work->archived && s->work->archived_queue.first);
}
