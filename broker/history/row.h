/* broker/history/row.h: one finished task, as the history stores it. docs/diskformat.md has the bytes.
 *
 * A row is a frame and four parts. The outcome and the processes are what memory knew when the task ended. The submission and the log
 * lines are read from the log later, and so are the steps. Versions before 0.4.0 neither write nor read processes, log lines and steps.
 * FlatBuffers reads a head in place, so rows and their heads begin at multiples of ROW_ALIGN, in files and in memory. */
#pragma once

#include "wire/msg/msg.h"

/* A frame with task 0 and zeros after it is a row, too. It is padding. */
enum { ROW_ALIGN = 8, ROW_BYTES_MIN = 48, ROW_BYTES_MAX = 2 * LIMIT_PAYLOAD_BYTES + (64 << 10) };

struct row_frame {
	uint32_t size; /* of the whole row */
	uint32_t crc;  /* of all bytes after this field */
	uint64_t task;
};

struct history_row {
	struct task_info info;    /* times are dates, and `queue` is unset. `result` has the error text of a task that did not succeed */
	struct span queue;        /* with its namespace */
	struct span resolved;     /* the type that its type was an alias of, or empty */
	uint64_t until_ms;        /* log time at which the row expires */
	uint64_t result_until_ms; /* the same for the result of a success; 0 = it was not stored */
	struct span steps;        /* from step_fold_put, or empty */
	bool has_payload;
};

struct finished;

/* The times of `f` must be dates. Returns how many of the appended bytes come before the outcome's texts. */
uint8_t row_put_outcome(struct buf *out, const struct finished *f);
/* The row must begin at an aligned offset of `out`. */
void row_put_submission(struct buf *out, const struct history_row *row);
/* Appends nothing if no process is known and neither log lines nor steps can follow. */
void row_put_processes(struct buf *out, const struct finished *f, bool log_may_follow);
/* In place of those, if row_put_processes has appended nothing and the row goes on after all. */
void row_put_no_processes(struct buf *out, uint32_t attempt_count);
/* Appends the log lines, the steps and the size of a blob, which ends the row. */
void row_put_log(struct buf *out, const struct history_row *row);
/* Appends a whole row. */
void row_put(struct buf *out, const struct history_row *row);
/* `out` ends with the row of `task`, which has `size` bytes and neither payload nor result. Appends the same row for the next ids, with
 * these payload sizes. Returns how many it has appended: it stops at a size that needs another number of bytes. */
uint32_t row_put_copies(struct buf *out, size_t size, size_t outcome_bytes, uint64_t task, const uint32_t *payload_sizes, uint32_t count);
/* Fills in the frame at the start of `row`. */
void row_seal(uint8_t *row, size_t size, uint64_t task);

/* Takes the next row off `rest`, without checking its content. False if no frame is there, and then nothing after it can be found. */
bool row_next(struct span *rest, struct span *row, uint64_t *task);
/* False if the row is damaged. *out borrows `row`. It lacks what only the head has: see row_read_head. */
bool row_read(struct span row, struct history_row *out);
bool row_read_unverified(struct span row, struct history_row *out); /* the same without a look at its checksum */
/* Bulk is what a list does not show: a payload, the result of a success, or the zeros behind an erased row. `start` is the beginning of a
 * row of `size` bytes. If it breaks off in bulk, *end is where that ends. If no bulk follows, *end is 0. False: it is too short to tell. */
bool row_find_bulk(struct span start, size_t size, size_t *end);
/* Reads the texts that row_put_outcome has written, and out->info.attempt_count attempts. The other fields stay as they are. */
bool row_read_outcome_texts(struct span texts, struct history_row *out);
/* Empties the fields that row_put_submission and row_put_log write. */
void row_clear_submission(struct history_row *row);
/* Decodes the head, and sets the type, key and groups from it. False if the row has no head. */
bool row_read_head(struct history_row *row, struct task_head *head);
/* Overwrites all that a submitter or worker has written. The size stays. A damaged row becomes an expired one. */
void row_erase(uint8_t *row, size_t size, uint64_t task);

/* The rows that each node is to erase, where the leader's history may lack them. */
struct row_filter {
	uint64_t low, high;       /* ids, inclusive */
	struct span vnet;
	struct msg_request match; /* the filters of TaskFind; `name` is the full name of a queue */
};
void row_filter_put(struct buf *out, const struct row_filter *filter);
/* *out borrows `bytes`. False if they are no filter. */
bool row_filter_read(struct span bytes, struct row_filter *out);
