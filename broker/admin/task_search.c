/* broker/admin/task_search.c: see task_search.h. It is also the feature that reports the history's metrics. */
#include "task_search.h"

#include "broker/cells/cell.h"
#include "broker/permit/objects.h"
#include "broker/session/feature.h"
#include "broker/state/portion.h"
#include "broker/tasks/finished/finished.h"
#include "wire/msg/failure_text.h"
#include "wire/msg/later.h"
#include "broker/records/stored_cause.h"
#include "wire/msg/step_fold.h"

enum { SEARCHES_MAX = 16, LOOKS_PER_TURN = 8192, RESTARTS_MAX = 2 };
enum { PAGE_ROWS_MAX = 400 }; /* from the history. Their reply is made in one turn, and a row takes about 3 microseconds */

struct task_search {
	struct conn *conn; /* NULL: this slot is free */
	struct task_rows rows;
	bool done, merged;
	uint32_t restarts;
	struct buf tasks;      /* u64: of a list, first those from memory and at the end all */
	struct buf unfinished; /* u64: those of them that still had their payload */
	uint64_t next;
	struct map64 vnets;    /* of task_search_vnets: those that a row was kept for */
	char unreached[VNET_BYTES + 1]; /* a namespace that is not served, and has a row that the search would have found */
};

struct task_searches {
	struct task_search at[SEARCHES_MAX];
	uint32_t count;
	uint64_t turn, looks; /* what all of them have cost in this turn */
};

/* ---- rows ---- */

void task_hide_denied_names(const struct session *session, struct task_info *info)
{
	struct span *const names[] = { &info->group, &info->after_group, &info->worker };

	/* This needs the worker's name, which the loop below may blank. */
	if (permit_denied_by_name(session, ACCESS_SEE, info->worker))
		info->process = (struct process_info){ .pid = 0 };
	for (size_t i = 0; i < COUNT_OF(names); i++)
		if (permit_denied_by_name(session, ACCESS_SEE, *names[i]))
			*names[i] = span_of(NULL, 0);

	for (uint32_t i = 0; i < info->attempt_count; i++)
		if (permit_denied_by_name(session, ACCESS_SEE, info->attempts[i].worker)) {
			info->attempts[i].worker = span_of(NULL, 0);
			info->attempts[i].process = (struct process_info){ .pid = 0 };
		}
}

void task_set_queue(const struct session *session, struct span queue, struct task_info *info)
{
	info->queue = vnet_short(queue);

	const bool needs_no_vnet = queue.len == 0 || span_eq(vnet_of(queue), span_str(session->vnet));
	info->vnet = needs_no_vnet ? span_of(NULL, 0) : vnet_of(queue);
}

bool task_is_left_out(const struct session *session, const struct msg_request *m, const struct task_info *info)
{
	const bool has_finished = info->state >= TASK_DONE && info->state != TASK_DEAD;
	if (!has_finished || !m->skips_scratch || m->name.len > 0)
		return false;

	const struct shard *s = session->shard;
	struct task_view view;
	return tasks_show(s->tasks, info->task, &view) && tasks_queue_is_scratch(s->tasks, view.queue);
}

/* The row as a reply shows it. */
static struct task_info shown(const struct session *session, const struct history_row *row, enum history_bodies bodies)
{
	struct task_info info = row->info;
	const bool has_result = row_has_result(session->shard, row);
	task_set_queue(session, row->queue, &info);
	info.archived = true;

	info.cause = failure_cause_for(session, row->info.log);
	info.log = stored_log_lines(row->info.log);
	if (session_may_see_steps(session)) {
		info.has_steps = row->steps.len > 0;
		info.unread = step_fold_unread_in(row->steps);
		info.compensation = info.state == TASK_DONE ? COMPENSATION_NONE : (uint8_t)step_fold_compensation_in(row->steps);
	}

	info.gone = info.state == TASK_DONE && !has_result && !info.erased;
	if (info.state != TASK_DONE && info.result.len > 0)
		info.reason = failure_shown(info.result, bodies != BODIES_NONE);
	if (info.state != TASK_DONE || !has_result || bodies == BODIES_NONE)
		info.result = span_of(NULL, 0);
	if (info.gone)
		info.result_size = 0;

	for (uint32_t i = 0; i < info.attempt_count; i++)
		info.attempts[i].text = failure_message(info.attempts[i].text);
	task_hide_denied_names(session, &info);
	return info;
}

static void fill_text(struct span *text, struct span stored)
{
	if (text->len == 0)
		*text = stored;
}

/* Memory has the result and the progress of a retained task, and the history has the rest. */
void task_info_add_row(const struct session *session, const struct found_task *task, enum history_bodies bodies, struct task_info *info)
{
	struct task_info stored = shown(session, &task->row, bodies);
	const bool uses_memory = task->in_memory && !stored.erased;

	if (uses_memory) {
		fill_text(&stored.payload, info->payload);
		stored.blob_size = MAX_OF(stored.blob_size, info->blob_size);
		fill_text(&stored.reason, info->reason);
		fill_text(&stored.log, info->log);
		if (stored.cause.reason.len == 0)
			stored.cause = info->cause;
		if (info->has_steps) {
			stored.has_steps = true;
			stored.unread = info->unread;
			stored.compensation = info->compensation;
			stored.unreached_step = info->unreached_step;
		}
		stored.hold_reason = info->hold_reason;
		stored.hold_text = info->hold_text;
		if (info->attempt_count > stored.attempt_count) {
			stored.attempt_count = info->attempt_count;
			memcpy(stored.attempts, info->attempts, sizeof stored.attempts);
		}
	}

	const bool memory_has_result = uses_memory && !info->gone && info->state != TASK_EXPIRED;
	if (memory_has_result) {
		stored.result = info->result;
		stored.result_kind = info->result_kind;
		stored.result_size = info->result_size;
		stored.progress = info->progress;
		stored.progress_text = info->progress_text;
		stored.gone = stored.archived = false;
	}
	*info = stored;
}

static void note_unreached(struct task_search *x, const struct history_row *row)
{
	const struct span vnet = vnet_of(row->queue);
	if (!row->info.erased)
		(void)snprintf(x->unreached, sizeof x->unreached, "%.*s", (int)vnet.len, (const char *)vnet.data);
}

struct span task_search_unreached(const struct session *session, const struct task_search *x, char text[256])
{
	if (cell_unreached(session, text).len == 0 && x)
		(void)snprintf(text, 256, "%s", x->unreached);
	return span_str(text);
}

struct sieve {
	const struct session *session;
	const struct msg_request *filter;
	struct task_search *search;
};

static bool fits_filter(const struct session *session, const struct msg_request *m, const struct history_row *row)
{
	/* These three need no decoding, so they come first. */
	if (m->state != TASK_UNKNOWN && m->state != row->info.state)
		return false;
	if (m->name.len > 0 && !span_eq(m->name, row->queue))
		return false;
	if (m->key.len > 0 && !span_eq(m->key, row->info.key))
		return false;

	const struct task_info info = shown(session, row, BODIES_NONE);
	const bool is_outside = session->confined && info.vnet.len > 0;
	return task_info_fits(&info, m) && !is_outside;
}

static bool is_listed(void *ctx, struct history_row *row)
{
	const struct sieve *sieve = ctx;
	if (!fits_filter(sieve->session, sieve->filter, row) || !history_may_have(sieve->session->shard, row->info.task))
		return false;

	const struct asker asker = asker_of(sieve->session);
	struct task_facts facts;
	const enum reach reach = row_judge(&asker, ACCESS_SEE, row, &facts);
	if (reach == REACH_UNSERVED)
		note_unreached(sieve->search, row);
	return reach == REACH_ALLOWED;
}

/* ---- searches ---- */

static struct task_search *search_of(struct shard *s, const struct conn *c)
{
	for (uint32_t i = 0; s->searches && i < SEARCHES_MAX; i++)
		if (s->searches->at[i].conn == c)
			return &s->searches->at[i];
	return NULL;
}

static void search_clear(struct task_search *x)
{
	task_rows_end(&x->rows);
	buf_free(&x->tasks);
	buf_free(&x->unfinished);
	map64_free(&x->vnets, NULL);
	*x = (struct task_search){ .conn = x->conn, .restarts = x->restarts };
}

void task_search_end(struct conn *c)
{
	struct shard *s = c->s;
	const bool has_searches = s->searches && s->searches->count > 0;
	struct task_search *x = has_searches ? search_of(s, c) : NULL;
	if (!x)
		return;

	search_clear(x);
	*x = (struct task_search){ .conn = NULL };

	/* Another request may be waiting for a free slot. */
	if (s->searches->count == SEARCHES_MAX)
		s->more = true;
	s->searches->count--;
	conn_unref(c);
}

/* Waiting for the history must not use up the tries that the request has for reading the log. */
static enum err wait_for_history(struct conn *c)
{
	traffic_of(c)->retries = 0;
	return ERR_AGAIN;
}

/* The connection's search, or a new one. NULL: too many are under way. */
static struct task_search *search_claim(struct conn *c)
{
	struct shard *s = c->s;
	if (!s->searches)
		s->searches = zalloc(sizeof *s->searches);

	struct task_search *x = search_of(s, c);
	if (x)
		return x;

	x = search_of(s, NULL);
	if (x) {
		x->conn = c;
		c->refs++;
		s->searches->count++;
	}
	return x;
}

/* Returns true once the search is done. `wants` chooses the rows of a list, and is NULL for a search by ids. */
static bool search_step(struct task_search *x, history_accept *wants, void *ctx)
{
	struct shard *s = x->conn->s;
	struct task_searches *all = s->searches;
	if (x->done)
		return true;

	/* All searches share one budget for each turn. */
	if (all->turn != s->counters.turns_total) {
		all->turn = s->counters.turns_total;
		all->looks = 0;
	}
	if (all->looks >= LOOKS_PER_TURN) {
		s->more = true;
		return false;
	}

	uint64_t looks = 0;
	const enum history_step step = wants ? history_search_step(x->rows.search, wants, ctx, &looks)
					     : task_rows_step(&x->rows, x->conn->session, &looks);
	all->looks += looks;
	shard_looks(s, looks);

	s->more = s->more || step == SEARCH_MORE;
	x->done = step == SEARCH_DONE;
	return x->done;
}

/* ---- lists ---- */

bool task_list_has_history(const struct shard *s, const struct msg_request *m, enum task_state state)
{
	const bool is_list = m->verb == VERB_TASK_LIST || m->verb == VERB_TASK_FIND;
	if (!s->history || !is_list || m->limit == 0)
		return false;

	if (state == TASK_UNKNOWN)
		return m->verb == VERB_TASK_FIND || m->newest_first;
	return state >= TASK_DONE && state != TASK_DEAD;
}

static bool filters_by_head(const struct msg_request *m)
{
	return m->type.len + m->key.len + m->header.len + m->flow_key.len + m->worker.len > 0 || m->from_ms || m->to_ms;
}

/* Memory is listed first. A task that finishes before that is in the history, and one that finishes later is in this list. */
static void page_begin(struct task_search *x, const struct msg_request *m, uint32_t queue)
{
	struct shard *s = x->conn->s;
	uint64_t *tasks = (void *)buf_extend(&x->tasks, TASK_PAGE_MAX * sizeof *tasks);
	const uint32_t limit = MIN_OF(m->limit, (uint32_t)TASK_PAGE_MAX);
	const struct task_listing listing = {
		.queue = queue,
		.state = (enum task_state)m->state,
		.descending = m->newest_first,
		.by_head = filters_by_head(m),
		.skips_scratch = m->skips_scratch && m->name.len == 0,
		.archived_from = history_complete_from_task(s->history),
		.cursor = m->cursor,
		.limit = m->verb == VERB_TASK_FIND ? TASK_PAGE_MAX : limit,
	};

	const bool queue_is_gone = queue == 0 && m->name.len > 0;
	const uint32_t count = queue_is_gone ? 0 : tasks_listing(s->tasks, &listing, tasks, &x->next);
	x->tasks.len = count * sizeof *tasks;
	shard_looks(s, count);

	for (uint32_t i = 0; listing.by_head && i < count; i++)
		if (tasks_has_payload(s->tasks, tasks[i]))
			buf_append(&x->unfinished, &tasks[i], sizeof *tasks);

	/* The history is searched from the cursor to where the list from memory has stopped. If that list is complete,
	 * x->next is 0, which gives the bound 1, or wraps around to UINT64_MAX. */
	struct history_query q = {
		.filter = m,
		.descending = m->newest_first,
		.skips_scratch = listing.skips_scratch,
		.limit = MIN_OF(limit, (uint32_t)PAGE_ROWS_MAX),
		.only_shows = !m->force,
		.time_ms = s->clock.wall_ms,
	};
	if (m->newest_first) {
		q.low = x->next + 1;
		q.high = m->cursor ? m->cursor : UINT64_MAX;
	} else {
		q.low = MAX_OF(m->cursor, 1u);
		q.high = x->next - 1;
	}
	x->rows.search = history_search_new(s->history, &q);
}

/* The first listed task that has finished during the search and lost its record, or 0. Only a new search of the history can judge it. */
static uint64_t first_lost_head(const struct task_search *x)
{
	const uint64_t *tasks = (const void *)x->unfinished.data;
	struct task_view v;
	for (size_t i = 0; i < x->unfinished.len / sizeof *tasks; i++)
		if (!tasks_show(x->conn->s->tasks, tasks[i], &v) || v.addr == 0)
			return tasks[i];
	return 0;
}

/* Does task `a` stand before task `b` in the order of this list? */
static bool comes_before(const struct msg_request *m, uint64_t a, uint64_t b)
{
	return m->newest_first ? a > b : a < b;
}

/* Unless `end` is 0, the page ends before that task. */
static void page_merge(struct task_search *x, const struct msg_request *m, uint64_t end)
{
	const struct history_found found = history_search_found(x->rows.search);
	const uint64_t *live = (const void *)x->tasks.data;
	const size_t count = x->tasks.len / sizeof *live;
	const size_t most = m->verb == VERB_TASK_FIND ? SIZE_MAX : MIN_OF(m->limit, (uint32_t)TASK_PAGE_MAX);

	if (found.next)
		x->next = found.next;
	if (end && (!x->next || comes_before(m, end, x->next)))
		x->next = end;

	struct buf all = { NULL, 0, 0 };
	for (uint32_t i = 0, k = 0; i < count || k < found.count;) {
		const uint64_t stored = k < found.count ? history_search_id(x->rows.search, k) : 0;
		const bool live_is_first = stored == 0 || (i < count && comes_before(m, live[i], stored));
		const uint64_t task = live_is_first ? live[i] : stored;
		if (x->next && !comes_before(m, task, x->next))
			break;
		if (all.len / sizeof task == most) {
			x->next = task;
			break;
		}

		/* A task that is in both lists advances both, so that it is listed once. */
		buf_append(&all, &task, sizeof task);
		if (i < count && live[i] == task)
			i++;
		if (stored == task)
			k++;
	}

	buf_free(&x->tasks);
	x->tasks = all;
	x->merged = true;
}

static uint64_t reach_ms(const struct task_search *x, uint32_t queue, enum task_state state)
{
	const struct shard *s = x->conn->s;
	const uint64_t span_ms = archive_span_ms(s->tasks, queue, state);
	const uint64_t now_ms = shard_date(s, s->clock.wall_ms);
	const uint64_t span_from_ms = now_ms - MIN_OF(now_ms, span_ms);

	const uint64_t complete_from_ms = history_complete_from(s->history, state);
	const uint64_t unread_ms = history_search_found(x->rows.search).unread_ms;
	const struct span queue_name = queue ? tasks_queue_name(s->tasks, queue) : span_of(NULL, 0);
	const uint64_t kept_from_ms = history_kept_from(s->history, queue_name, state, now_ms);

	const uint64_t lost_ms = MAX_OF(MAX_OF(complete_from_ms, unread_ms), kept_from_ms);
	return MAX_OF(MAX_OF(lost_ms, span_from_ms), 1u);
}

enum err task_search_page(struct conn *c, const struct msg_request *m, uint32_t queue, struct task_search **out, struct task_page *page)
{
	struct task_search *x = search_claim(c);
	struct msg_request filter = *m;
	if (m->verb != VERB_TASK_FIND) /* TaskList has no filters but these */
		filter = (struct msg_request){ .verb = m->verb, .name = m->name, .state = m->state, .cursor = m->cursor,
					       .limit = m->limit, .newest_first = m->newest_first, .skips_scratch = m->skips_scratch,
					       .force = m->force };

	if (x && !x->rows.search)
		page_begin(x, &filter, queue);
	if (!x || !search_step(x, is_listed, &(struct sieve){ c->session, &filter, x }))
		return wait_for_history(c);

	/* While workers drain the queue, every attempt loses some. Then the next page begins with the first of those. */
	const uint64_t lost = first_lost_head(x);
	if (lost && x->restarts < RESTARTS_MAX) {
		x->restarts++;
		search_clear(x);
		c->s->more = true;
		return wait_for_history(c);
	}

	if (!x->merged || lost)
		page_merge(x, m, lost);
	*out = x;
	*page = (struct task_page){
		.tasks = (const void *)x->tasks.data,
		.count = (uint32_t)(x->tasks.len / sizeof(uint64_t)),
		.next = x->next,
		.history_from_ms = reach_ms(x, queue, (enum task_state)m->state),
	};
	return ERR_OK;
}

static bool has_new_vnet(void *ctx, struct history_row *row)
{
	struct task_search *x = ctx;
	const struct span vnet = vnet_of(row->queue);
	if (row->info.erased || map64_find(&x->vnets, portion_vnet(vnet)))
		return false;

	map64_add(&x->vnets, portion_vnet(vnet), 1, NULL);
	if (!cells_refuse(x->conn->s->state.cells, vnet, NULL))
		return true;
	note_unreached(x, row);
	return false;
}

enum err task_search_vnets(struct conn *c, struct span vnets[TASK_PAGE_MAX], uint32_t *count, uint64_t *cursor, struct task_search **out)
{
	struct task_search *x = search_claim(c);
	*out = x;

	const struct history_query q = {
		.low = MAX_OF(*cursor, 1u),
		.high = UINT64_MAX,
		.limit = PAGE_ROWS_MAX,
		.only_shows = true,
		.time_ms = c->s->clock.wall_ms,
	};
	if (x && !x->rows.search)
		x->rows.search = history_search_new(c->s->history, &q);
	if (!x || !search_step(x, has_new_vnet, x))
		return wait_for_history(c);

	const struct history_found found = history_search_found(x->rows.search);
	struct history_row row;
	*count = 0;
	for (uint32_t i = 0; i < found.count; i++)
		if (history_search_row(x->rows.search, history_search_id(x->rows.search, i), &row))
			vnets[(*count)++] = vnet_of(row.queue);
	*cursor = found.next;
	return ERR_OK;
}

/* ---- lookups ---- */

static enum err search_ids(struct conn *c, const uint64_t *tasks, uint32_t count, enum access_verb verb, enum history_bodies bodies,
			   bool only_shows, struct task_search **out)
{
	struct task_search *x = search_of(c->s, c);
	*out = NULL;

	if (!x) {
		uint32_t first = 0;
		while (first < count && !history_may_have(c->s, tasks[first]))
			first++;
		if (first == count)
			return ERR_OK;

		x = search_claim(c);
		if (!x)
			return wait_for_history(c);
		x->rows = task_rows_begin(c->s, tasks, count, verb, bodies, only_shows);
	}

	if (!search_step(x, NULL, NULL))
		return wait_for_history(c);
	*out = x;
	return task_rows_cut_at(&x->rows) ? ERR_TOO_BIG : ERR_OK;
}

enum err task_search_ids(struct conn *c, const uint64_t *tasks, uint32_t count, enum access_verb verb, enum history_bodies bodies,
			 struct task_search **out)
{
	return search_ids(c, tasks, count, verb, bodies, verb == ACCESS_SEE, out);
}

const struct task_rows *task_search_rows(const struct task_search *x)
{
	return x ? &x->rows : NULL;
}

enum err task_search_unmatchable(struct conn *c, const struct msg_request *m, uint64_t tasks[TASK_PAGE_MAX], struct task_search **out,
				 struct task_page *page)
{
	struct shard *s = c->s;
	const struct task_listing listing = {
		.queue = m->name.len ? tasks_queue_find(s->tasks, m->name) : 0,
		.state = (enum task_state)m->state,
		.descending = true,
		.unmatchable = true,
		.archived_from = s->history ? history_complete_from_task(s->history) : UINT64_MAX,
		.cursor = m->cursor,
		.limit = PAGE_ROWS_MAX,
	};

	*page = (struct task_page){ .tasks = tasks };
	if (listing.queue != 0 || m->name.len == 0)
		page->count = tasks_listing(s->tasks, &listing, tasks, &page->next);
	shard_looks(s, page->count);
	if (page->count == 0)
		return ERR_OK;

	const enum err e = search_ids(c, tasks, page->count, ACCESS_SEE, BODIES_NONE, false, out);
	return e == ERR_AGAIN ? ERR_AGAIN : ERR_OK;
}

/* ---- the feature ---- */

/* Ends the searches of connections that have gone, or whose frame was refused before it reached its handler again. */
static bool searches_run(struct shard *s)
{
	for (uint32_t i = 0; s->searches && s->searches->count > 0 && i < SEARCHES_MAX; i++) {
		struct conn *c = s->searches->at[i].conn;
		if (!c)
			continue;

		const bool has_gone = c->gone || c->closing || !c->session;
		if (has_gone || c->traffic->retries == 0)
			task_search_end(c);
	}
	return false;
}

static void searches_close(struct shard *s)
{
	for (uint32_t i = 0; s->searches && i < SEARCHES_MAX; i++)
		search_clear(&s->searches->at[i]);
	free(s->searches);
	s->searches = NULL;
}

static uint64_t history_memory_of(const struct shard *s)
{
	return s->history ? history_memory(s->history) : 0;
}

/* For how long the history may lack tasks in this state that some queue would still keep. */
static uint64_t gap_ms(const struct shard *s, enum task_state state)
{
	const uint64_t complete_from_ms = history_complete_from(s->history, state);
	const bool had_tasks = history_complete_from_task(s->history) > 1;
	if (complete_from_ms == 0 || !had_tasks)
		return 0;

	uint64_t span_ms = 0;
	for (uint32_t queue = 0; queue <= tasks_queue_count(s->tasks); queue++) /* 0 stands for the broker's settings */
		span_ms = MAX_OF(span_ms, archive_span_ms(s->tasks, queue, state));

	const uint64_t now_ms = shard_date(s, s->clock.wall_ms);
	const uint64_t complete_ms = now_ms - MIN_OF(now_ms, complete_from_ms);
	return span_ms - MIN_OF(span_ms, complete_ms);
}

static void history_figures(struct shard *s, struct figures *out)
{
	struct history_stats h = { 0 };
	uint64_t complete_from_ms = 0;
	uint64_t longest_gap_ms = 0;
	if (s->history) {
		history_get_stats(s->history, &h);
		complete_from_ms = history_complete_from(s->history, TASK_UNKNOWN);
		longest_gap_ms = MAX_OF(gap_ms(s, TASK_DONE), gap_ms(s, TASK_FAILED));
	}

	figure(out, "history_tasks", (double)h.tasks);
	figure(out, "history_bytes", (double)h.bytes);
	figure(out, "history_max_bytes", (double)h.size_max);
	figure(out, "history_memory_bytes", (double)h.memory_bytes);
	figure(out, "history_backlog_tasks", (double)h.backlog);
	figure(out, "history_complete_from_seconds", (double)complete_from_ms / 1000);
	figure(out, "history_gap_seconds", (double)longest_gap_ms / 1000);
	figure(out, "history_written_total", (double)h.written_total);
	figure(out, "history_dropped_total", (double)h.dropped_total);
	figure(out, "history_trimmed_files_total", (double)h.trimmed_files_total);
	figure(out, "history_damaged_total", (double)h.damaged_total);
	figure(out, "history_io_errors_total", (double)h.io_errors_total);
	figure(out, "history_reads_total", (double)h.reads_total);
	figure(out, "history_copied_bytes_total", (double)h.copied_bytes_total);
}

const struct feature history_feature = {
	.name = "history", .close = searches_close, .run = searches_run, .memory = history_memory_of, .figures = history_figures,
};
