/* broker/history/history_impl.h: the state of the history, shared by the files of this folder. */
#pragma once

#include "delivered.h"
#include "history.h"
#include "summary.h"
#include "wire/msg/step_fold.h"

#define HISTORY_DIR "history"
enum { FILE_NAME_BYTES = 32, FILE_BYTES_MAX = 64 << 20 };

/* Rows with different lifetimes go to different files, so that a flood of successes neither holds nor pushes out the others.
 * Spare rows go first when space is short, and no search promises to find them. They are those of replaced and purged tasks, and those
 * of scratch queues. The latter have files of their own, so that a plain list can leave them out without reading them. */
enum stream_kind {
	STREAM_SUCCESSES, STREAM_FAILURES, STREAM_LASTING, STREAM_SPARE, STREAM_SCRATCH, STREAMS, STREAMS_PROMISED = STREAM_SPARE
};
enum spare_file { SPARE_NOT, SPARE_DISCARDED, SPARE_SCRATCH }; /* of file_entry.spare */

struct file_entry { /* in the manifest as it is, except that a spare file is one of successes there, which version 0.3.0 can read */
	uint32_t number;
	uint8_t stream, closed, spare;
	uint8_t spread;                      /* of a closed file: no row expires more than 2^spread ms before until_ms; 0 = unknown */
	uint32_t bytes;                      /* of the rows that are written */
	uint32_t summary_bytes, summary_crc; /* the summaries follow the rows of a closed file; 0 = they do not */
	uint32_t rows;
	uint64_t created_ms, until_ms;       /* log times; until_ms: when its last row expires */
	uint64_t settled_high, task_high;    /* of its rows */
};

static inline uint8_t entry_stream(const struct file_entry *e)
{
	if (e->spare == SPARE_NOT)
		return e->stream;
	return e->spare == SPARE_SCRATCH ? STREAM_SCRATCH : STREAM_SPARE;
}

static inline uint8_t stream_spare(uint8_t stream)
{
	if (stream < STREAMS_PROMISED)
		return SPARE_NOT;
	return stream == STREAM_SCRATCH ? SPARE_SCRATCH : SPARE_DISCARDED;
}

struct manifest { /* on disk, followed by the files and by spans_put */
	uint32_t magic, crc; /* crc: of all bytes after this field */
	uint32_t version, file_count;
	uint64_t store, sequence;
	uint64_t through;    /* the last log entry whose tasks are all here */
	uint64_t erasures;   /* how many are done, counted as in finished.h */
	uint64_t complete_ms[STREAMS_PROMISED], complete_task;
};

struct history_file {
	struct file_entry e;
	struct buf summaries; /* of its closed chunks */
	uint64_t until_low;   /* no row that has data expires before this */
	bool bare;            /* its summaries have lost their filters */
	bool has_failed;      /* a search could not read all rows of a chunk in it */
};

struct stream {
	struct history_file *file; /* that is being appended to; NULL = none */
	int fd;
	struct open_chunk chunk;
	struct buf out;            /* rows that are not written yet */
	uint32_t synced;
	bool closing;              /* `out` ends with the summaries */
};

/* An entry of the backlog. The outcome and the processes of its row, or the filter of an erasure, follows it, padded to 8 bytes.
 * Then come the steps_places of its journal. */
struct waiting {
	uint64_t index;            /* of the log entry */
	uint64_t task;
	union {
		struct { uint64_t addr, result_addr; };
		struct { uint64_t vnet, erasures; }; /* of an erasure: its namespace, and how many it stands for; 0: expired rows */
	};
	uint64_t settled_ms, until_ms;
	uint32_t item;
	uint16_t extra_bytes;      /* that follow it */
	uint16_t outcome_bytes;    /* the part of those that is the outcome */
	uint8_t stream;            /* STREAMS: it is an erasure */
	uint8_t texts_at;          /* where the texts of the outcome begin */
	uint8_t state, attempt_count;
	bool keeps_payload;
	bool has_steps;
	uint8_t compensation;
	uint32_t journal_bytes;
	uint32_t followers;        /* it also stands for so many tasks with the next ids and items */
};

static inline bool is_erasure(const struct waiting *w) { return w->stream == STREAMS; }

/* One read, write, sync or unlink. Short transfers are continued. */
struct transfer {
	struct io_op op;
	struct history *h;
	void (*done)(struct transfer *t, int res); /* 0 or -errno; -ENODATA: the file ends too early */
	bool busy;
};

/* A chunk that is to be read. */
struct chunk_place {
	uint64_t rank;       /* of a search: none of its wanted rows comes before this */
	uint64_t settled_high;
	uint32_t file, offset, bytes, rows;
};

struct erasure {
	enum { ERASURE_NONE, ERASURE_TASKS, ERASURE_EXPIRED } stage;
	uint64_t count;                /* of the erasures that are under way: several by id, or one by a filter */
	uint64_t vnet;                 /* archive_vnet_hash, unless they are by id */
	struct selector selector;
	struct row_filter filter;      /* without a namespace if they are by id, or if the node has missed the filter */
	struct buf names;              /* what those two borrow */
	struct buf chunks, bytes;      /* struct chunk_place; the chunk at hand */
	struct chunk_place at;
	uint32_t next_file;            /* whose chunks are not listed yet */
	int fd;
	uint32_t failures;             /* of the chunk at hand */
	uint64_t retry_ms;             /* the writer waits until then */
};

struct copy { /* copy.c */
	uint64_t giver_gap_ms;
	uint64_t missed_ms;            /* the gap of the holes that were noted during this copy */
	struct buf list;               /* the giver's manifest */
	uint32_t left;                 /* its files that are still to come */
	uint32_t own_below;            /* the copy replaces this node's files below this number */
	uint64_t complete_ms[STREAMS_PROMISED], complete_task; /* what will hold at the end */
	bool fetching, stale;          /* a file is on its way; an erasure has overtaken it */
};

enum commit_stage { COMMIT_NONE, COMMIT_ROWS, COMMIT_NAMES, COMMIT_DIRECTORY, COMMIT_MANIFEST };

struct history {
	struct history_config config;
	struct log *log;
	struct manifest m;         /* as of now, but for `through` */
	struct history_file **files; /* ascending by number */
	uint32_t file_count, next_number;
	struct stream streams[STREAMS];
	struct buf doomed;         /* u32: numbers of files that are to be deleted */
	struct history_stats stats;
	uint64_t summary_memory;
	uint64_t now_ms, time_ms;
	uint64_t default_ms[2];    /* spans.c: the broker's settings for failures and successes, */
	struct buf raises;         /* and when settings were raised */
	struct copy copy;
	/* Tasks of only some streams that another node may still have, such as those that a full disk has taken. */
	struct hole {
		uint64_t gap_ms;   /* the date behind the last of them; 0: there are none */
		uint64_t until_ms; /* when all have expired, by the log's time */
		uint64_t bytes;    /* the size of the history when it still had them, if that is known */
		bool lacks_space;  /* for copying them back */
	} hole;
	/* The last copy, if it ran out of disk space. The next one waits for that space, or until the giver's files begin to expire. */
	struct {
		uint64_t bytes;    /* of all of its files; 0: no copy waits */
		uint64_t until_ms; /* when the first of them expires, by the log's time */
	} oversized;
	bool is_at_limit;          /* history_max has taken files, and is still over half used */
	uint64_t unsaved_gap_ms;   /* the gap that a copy has closed, until a manifest says so; else 0 */
	/* Finished copies, how many in a row have missed a file, and m.complete_task before the last one ended. */
	struct { uint64_t count, with_holes, ended_ms, complete_task; } copied;
	struct { uint64_t index; uint32_t below; } sealed; /* files below this number take no more rows */

	/* The backlog. The three counts only grow: entries that were added, that have left it, and whose effect a search can see. */
	struct buf backlog;
	size_t backlog_at;
	uint64_t follower_bytes;   /* what followers would take as entries of their own. The limits count it, since they bound the delay too */
	struct { size_t at; const struct task_type *type; bool known; } last; /* the entry of the last finished task */
	struct history_row built;  /* of the last row, its submission and what its summary needs. It borrows the backlog and the log's records */
	struct { const uint32_t *sizes; uint32_t count; } copyable;   /* payload sizes of the followers whose rows are copies of it */
	uint64_t added, taken, visible;
	uint64_t awaited;          /* a search waits until `visible` has reached this */
	uint64_t taken_index;      /* log entry of the last one that has left */
	uint64_t erasures_added, erasure_index, chunks_erased;
	uint32_t scrubs;           /* erasures of expired rows that are not done */
	uint64_t stuck_ms;         /* since when the log cannot read the records of the first; 0 = it can */
	uint64_t overdue;          /* until `taken` has reached this, no entry waits for a repair of the log */
	struct { uint64_t addr, offset; uint32_t item; } payload_place;
	struct result_place result_place;
	struct delivered delivered;
	size_t record_bytes;       /* of the last submission that was fetched from the log */
	struct { struct step_fold fold; uint32_t read; bool done; } steps; /* of the first entry; `read` counts its journal_bytes */

	/* The writer. It has one transfer under way at a time. */
	struct transfer transfer;
	struct stream *busy_stream;
	char name[FILE_NAME_BYTES]; /* that the transfer uses */
	bool started, flushing;
	bool resting;              /* the last run has left nothing to do */
	bool exists;               /* the directory does, or the next manifest creates it */
	bool changed, names_changed; /* since the last manifest */
	bool unlinked;             /* and the directory is not synced yet */
	bool erased_whole;         /* a file is doomed for an erasure */
	bool released;             /* a checkpoint that waited may go on */
	bool failing;              /* the last attempt to write has failed */
	uint64_t pause_ms;         /* until then rows are dropped, after a failure or on a full disk */
	uint64_t commit_ms, tidy_ms, unlink_ms; /* when those are due */
	uint64_t covered, wanted;  /* log entries: up to which checkpoints may be written, and that one waits for */
	struct { enum commit_stage stage; uint64_t through; struct buf bytes; int fd; } commit;
	struct erasure erasure;
	uint64_t rewrites;         /* odd while an erasure overwrites rows */
	uint32_t transfers;        /* under way, those of searches included */
};

/* history.c */
void rows_name(char name[FILE_NAME_BYTES], uint32_t number);
void manifest_name(char name[FILE_NAME_BYTES], uint64_t sequence);
struct history_file *file_add(struct history *h, const struct file_entry *e);
struct history_file *file_from(const struct history *h, uint32_t number); /* the first with at least this number, or NULL */
void file_set_summaries(struct history *h, struct history_file *f);       /* they are final: frees the spare memory */
void file_doom(struct history *h, struct history_file *f);                /* frees it, and has the file deleted */
/* Appends the struct chunk_place of each chunk of the file that the selector wants. Returns how many chunks there are. */
uint32_t file_select(const struct history *h, const struct history_file *f, const struct selector *x, bool descending, struct buf *out);
void history_note_hole(struct history *h, uint64_t gap_ms, uint64_t until_ms); /* copy.c */
/* Rows up to this date and id are missing from the stream. */
void history_lose(struct history *h, uint8_t stream, uint64_t settled_ms, uint64_t task);
void history_note(const struct history *h, const char *event, const char *format, ...) PRINTF_LIKE(3, 4);
void transfer_start(struct transfer *t, enum io_op_kind kind, int fd, void *data, size_t len, uint64_t offset,
		    void (*done)(struct transfer *t, int res));

/* backlog.c */
void backlog_attach(struct history *h);
struct erased;
void backlog_add_erasure(struct history *h, struct erased e, struct span filter); /* as archive_hooks.erased */
void backlog_add_scrub(void *history);                                          /* as archive_hooks.compacted */
const struct waiting *backlog_first(const struct history *h); /* NULL = it is empty */
void backlog_pop(struct history *h, uint32_t tasks); /* of the first entry: at most all of them */
/* Appends the whole row of the first task, and sets h->built and h->copyable for this turn. False: its records are being read. */
bool backlog_build_row(struct history *h, struct buf *out);

/* writer.c */
void stream_reset(struct history *h, struct stream *s); /* lets go of its file, and of what is not written */

/* erase.c */
void erasure_begin(struct history *h); /* takes the erasures at the front of the backlog */
void erasure_step(struct history *h);  /* until its stage is ERASURE_NONE */
void erasure_free(struct history *h);

/* load.c */
void manifest_encode(const struct history *h, uint64_t through, uint32_t files_below, struct buf *out);
const struct manifest *manifest_open(const struct buf *bytes); /* NULL if it is damaged */
static inline const struct file_entry *manifest_entries(const struct manifest *m) { return (const void *)(m + 1); }
bool read_summaries(struct io *io, const struct file_entry *e, struct buf *out); /* blocks */

/* spans.c */
void spans_raised(void *history, struct span queue, bool success, uint64_t old_span_ms); /* as archive_hooks.raised */
void spans_put(const struct history *h, uint64_t sequence, struct buf *out);
bool spans_read(struct history *h, struct span manifest, bool own); /* of a valid manifest. False: an older version has written it */
