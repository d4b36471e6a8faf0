/* broker/history/history.h: finished tasks, on disk (ADR 57).
 *
 *   apply -> backlog in memory -> the writer reads heads and payloads from the log -> files in history/ -> search
 *
 * Each node writes its own history from the log that it applies. The history adds nothing to the log.
 *
 * 1. The manifest names the last log entry that is durable in the history. A start drops the bytes beyond the manifest, and the replay of
 *    the log makes them again.
 * 2. A checkpoint waits for history_covers. So the log keeps every record that the history still needs, also over a crash.
 * 3. No failure here stops the broker. Whatever loses rows moves history_complete_from forward, which searches report. */
#pragma once

#include "broker/tasks/tasks.h"
#include "row.h"

struct dates;
struct history;
struct limit_uses;
struct submit_record;
struct type_index;

struct history_config {
	struct io *io;
	struct tasks *tasks;
	struct type_index *types;
	const struct dates *dates;
	uint64_t size_max;     /* of all files */
	uint64_t success_ms, failure_ms; /* the broker's settings `history` and `failure_history` */
	uint64_t memory_cap;   /* of the broker; 0 = none */
	bool is_alone;         /* no member of a cluster */
	uint64_t disk_margin;  /* files are deleted while the log has less spare room than this */
	void *ctx;
	void (*note)(void *ctx, const char *event, const char *text); /* a warning for the operator */
};

/* Reads the directory, and changes nothing. Blocks. Call it after the checkpoint was restored and before the log is replayed. */
struct history *history_load(const struct history_config *config, struct log *log);
/* The replay is over. Blocks. A second call does nothing. */
void history_start(struct history *h);
/* Waits for the I/O that is under way. All searches must have been freed. `h` may be NULL. */
void history_free(struct history *h);
/* A task of the record at `addr` is being delivered, so its row will soon be needed. `h` may be NULL. */
void history_note_delivery(struct history *h, uint64_t addr, const struct submit_record *record);
void history_set_size_max(struct history *h, uint64_t bytes);
void history_set_spans(struct history *h, uint64_t success_ms, uint64_t failure_ms);
/* Frees about so many bytes, by dropping the filters of the oldest files. Searches then read more of those files, and find the same. */
void history_free_memory(struct history *h, uint64_t bytes);

/* Does a bounded amount of work. `now_ms` is monotonic, and `time_ms` is log time. Returns true if there is more to do at once. */
bool history_run(struct history *h, uint64_t now_ms, uint64_t time_ms);
/* When history_run next has work by itself (monotonic), or UINT64_MAX. */
uint64_t history_next_ms(const struct history *h);
/* May the checkpoint of this log entry be written? If not, the history hurries, and history_run returns true once it may. */
bool history_covers(struct history *h, uint64_t index);
/* For a checkpoint that the log takes while it opens: works toward history_covers until that has to wait for I/O. */
void history_catch_up(struct history *h, uint64_t index);
/* Is the backlog so long that whatever adds to the log should wait? `h` may be NULL. */
bool history_is_behind(const struct history *h);
/* Are erased tasks still to be overwritten on disk? `h` may be NULL. */
bool history_erasing(const struct history *h);
uint64_t history_chunks_erased(const struct history *h); /* grows while that makes progress. `h` may be NULL */
/* Tasks that finished up to now may be missing, because the log itself has lost records. */
void history_lost_all(struct history *h);

bool history_is_empty(const struct history *h);
/* No task in this state (TASK_UNKNOWN: any) was lost that finished at or after this date. */
uint64_t history_complete_from(const struct history *h, enum task_state state);
/* Tasks of the queue (empty: of any) that finished before this date were kept for less time than the settings now say. */
uint64_t history_kept_from(const struct history *h, struct span queue, enum task_state state, uint64_t now_ms);
/* As history_complete_from, but an id: no task from this one on was lost. */
uint64_t history_complete_from_task(const struct history *h);
/* The highest value of that in the last hour, for a caller whose search may have come before the end of a copy. */
uint64_t history_lately_complete_from_task(const struct history *h);

struct history_stats {
	uint64_t tasks, bytes, files, memory_bytes, backlog, size_max;
	uint64_t written_total, dropped_total, trimmed_files_total, damaged_total, io_errors_total, reads_total, copied_bytes_total;
};
/* The totals count from the start of the process. */
void history_get_stats(const struct history *h, struct history_stats *out);
/* Adds the size of the files, and the bytes of the backlog. */
void history_limit_uses(const struct history *h, struct limit_uses *out);
/* Bytes of the summaries and buffers. Constant time. */
uint64_t history_memory(const struct history *h);

/* ---- search.c ---- */

enum history_bodies { BODIES_NONE, BODIES_CUT, BODIES_WHOLE }; /* how much of payloads and results a search keeps */
enum { HISTORY_CUT_BYTES = 64 << 10 };

struct history_query {
	const struct msg_request *filter; /* only narrows down what is read; `name` is the full name of a queue. May be NULL */
	const uint64_t *ids;              /* only these tasks, in any order; NULL = all */
	uint32_t id_count;
	uint64_t low, high;               /* ids, inclusive */
	bool descending;
	bool skips_scratch;               /* leave out the tasks of scratch queues */
	uint32_t limit;
	enum history_bodies bodies;
	bool only_shows;                  /* nothing is changed by what it finds. With BODIES_NONE, large rows are then not verified */
	uint64_t time_ms;                 /* log time: rows that have expired by then are left out */
};

struct history_found {
	uint32_t count;
	uint64_t next;       /* the id to go on from; 0 = the whole range was searched */
	uint64_t unread_ms;  /* rows that finished before this date could not be read; 0 = all could */
};

struct history_search;
typedef bool history_accept(void *ctx, struct history_row *row);

/* The search sees every task that was handed over before this call. It borrows nothing of `q`. */
struct history_search *history_search_new(struct history *h, const struct history_query *q);
enum history_step { SEARCH_DONE, SEARCH_MORE, SEARCH_WAITS }; /* WAITS: for I/O, whose completion starts another turn */
/* Does about a millisecond of work, and adds it to *looks. `wants` decides about each row. */
enum history_step history_search_step(struct history_search *x, history_accept *wants, void *ctx, uint64_t *looks);
struct history_found history_search_found(const struct history_search *x);
/* Of a search that is done: the id of the i-th row, and the row of a task. Rows are borrowed until history_search_free. */
uint64_t history_search_id(const struct history_search *x, uint32_t i);
bool history_search_row(const struct history_search *x, uint64_t task, struct history_row *out);
void history_search_free(struct history_search *x); /* may be NULL */

/* ---- load.c ---- */

struct history_check { uint64_t files, tasks, bytes, damaged; };
/* For fsck: reads every row. `line` gets the findings. False if the directory has no history. */
bool history_check(struct io *io, struct history_check *out, void (*line)(void *ctx, const char *text), void *ctx);
