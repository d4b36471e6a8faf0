/* broker/lookup/task_rows.c: see task_rows.h. */
#include "task_rows.h"

#include "broker/state/blob_index.h"
#include "broker/tasks/finished/finished.h"

/* ---- one row ---- */

enum reach row_judge(const struct asker *asker, enum access_verb verb, const struct history_row *row, struct task_facts *facts)
{
	*facts = (struct task_facts){
		.queue = row->queue,
		.type = { row->info.type, row->resolved.len > 0 ? row->resolved : row->info.type },
		.is_askers = span_eq(row->info.principal, span_str(asker->who->name)),
	};
	return task_judge(asker, verb, facts);
}

bool row_has_result(const struct shard *s, const struct history_row *row)
{
	const struct task_info *info = &row->info;
	const bool was_left_out = info->result.len == 0 && info->result_size > 0;
	if (row->result_until_ms <= s->clock.wall_ms || was_left_out)
		return false;
	if (info->result_kind != PAYLOAD_BLOB)
		return true;

	struct blob *blob;
	char text[256];
	return blobs_named(tasks_blobs(s->tasks), vnet_of(row->queue), info->result, &blob, text) == ERR_OK;
}

/* ---- a search ---- */

bool history_may_have(const struct shard *s, uint64_t task)
{
	return s->history && !history_is_empty(s->history) && task != 0 && !tasks_has_payload(s->tasks, task);
}

struct task_rows task_rows_begin(struct shard *s, const uint64_t *tasks, uint32_t count, enum access_verb verb, enum history_bodies bodies,
				 bool only_shows)
{
	struct history_query query = {
		.ids = tasks, .id_count = count, .low = UINT64_MAX, .limit = count, .bodies = bodies, .time_ms = s->clock.wall_ms,
		.only_shows = only_shows,
	};
	for (uint32_t i = 0; i < count; i++) {
		if (!history_may_have(s, tasks[i]))
			continue;
		query.low = MIN_OF(query.low, tasks[i]);
		query.high = MAX_OF(query.high, tasks[i]);
	}

	struct history_search *search = query.high > 0 ? history_search_new(s->history, &query) : NULL;
	return (struct task_rows){ .search = search, .bodies = bodies, .verb = verb };
}

struct sieve {
	const struct task_rows *rows;
	struct asker asker;
};

/* Hidden rows are dropped at once, or their size could show in where the search is cut. */
static bool keeps(void *ctx, struct history_row *row)
{
	const struct sieve *sieve = ctx;
	struct task_facts facts;
	if (sieve->rows->drops_payloads)
		row->info.payload.len = 0;

	return history_may_have(sieve->asker.shard, row->info.task) && row_judge(&sieve->asker, sieve->rows->verb, row, &facts) != REACH_HIDDEN;
}

enum history_step task_rows_step(struct task_rows *rows, const struct session *session, uint64_t *looks)
{
	struct sieve sieve = { rows, asker_of(session) };
	return rows->search ? history_search_step(rows->search, keeps, &sieve, looks) : SEARCH_DONE;
}

uint64_t task_rows_cut_at(const struct task_rows *rows)
{
	return rows->search ? history_search_found(rows->search).next : 0;
}

bool task_rows_are_damaged(const struct task_rows *rows)
{
	return rows && rows->search && history_search_found(rows->search).unread_ms != 0;
}

void task_rows_end(struct task_rows *rows)
{
	history_search_free(rows->search);
	rows->search = NULL;
}
