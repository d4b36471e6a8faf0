/* storage/log/recover.h: what the files of a start and fsck.c share: the directory as found, and a reader of segments. */
#pragma once

#include <stdarg.h>

#include "member.h"

enum { RECOVER_WINDOW = 1 << 20 };

struct found {
	uint32_t number;
	bool log, idx;   /* which files there are */
	bool kept;       /* named by the checkpoint */
	bool sized;
	uint64_t file_bytes;
};

/* A sliding window over one segment file. */
struct window {
	struct io *io;
	int file;            /* -1: none open */
	uint32_t segment;
	uint64_t file_bytes; /* whole blocks */
	uint8_t *data;
	size_t cap, len;
	uint64_t offset;     /* of data[0] */
	bool tolerant;       /* unreadable blocks read as bytes that are no batch, instead of as an error */
	uint32_t unreadable;
	uint32_t patient_blocks; /* until so many are unreadable, a read that fails is retried after pauses */
};
/* Opens a segment file. 0 or -errno. */
int window_open(struct window *w, struct io *io, uint32_t number) MUST_CHECK;
void window_close(struct window *w);
void window_free(struct window *w);
/* `len` bytes at offset, valid until the next call. 0; -ERANGE where the file ends before; another -errno. */
int window_get(struct window *w, uint64_t offset, size_t len, struct span *out) MUST_CHECK;

struct batch_place { uint32_t segment; uint64_t offset; size_t len; }; /* len 0: none was replayed */

struct recovery {
	struct log *log;
	struct io *io;
	char *text;                  /* 256 bytes */
	struct found *found;
	uint32_t found_count, found_cap;
	char temporaries[16][48];
	uint32_t temporary_count;
	bool other_files;            /* a checkpoint or vote file is there */
	struct vote vote;
	struct reach_note reach;
	uint32_t first_replayed;     /* segments from this number on were replayed */
	bool lost;                   /* accept_loss had to be used */
	bool end_lost;               /* ... and it is not known how far the log went */
	bool readonly;               /* fsck: nothing is written */
	bool shows_sealed;           /* dump: records before the checkpoint are applied, too */
	uint64_t batches, records, bytes, damages, missing;
	uint64_t torn_later;         /* bytes of a torn write in the segment behind the last one */

	struct window window;
	struct batch_expect expect;  /* what comes next */
	struct batch_place last;     /* the batch before it, and what a member may have written in one with that */
	uint64_t tail_end;           /* bytes behind the end of the log, up to here, are not blank */

	uint64_t start_index;        /* of the checkpoint */
	uint64_t last_ns;
	uint32_t stuck;
};

/* The last entry of which another file says that it was durable. */
static inline uint64_t recovery_confirmed(const struct recovery *r) { return MAX_OF(r->vote.index, r->reach.index); }

/* log_recover.c */
/* All that is read, judged and applied once the store is known. */
enum err recovery_read(struct recovery *r) MUST_CHECK;
void recovery_group_of_one(struct buf *out);
enum err recovery_list(struct recovery *r) MUST_CHECK;
struct found *recovery_find(struct recovery *r, uint32_t number);

/* member_start.c */
enum err recovery_belongs(struct recovery *r) MUST_CHECK; /* is it started as what its identity says? */
enum err recovery_join(struct recovery *r) MUST_CHECK;    /* behind the checkpoint */
enum err recovery_recall(struct recovery *r, const struct batch_head *head, const uint8_t *batch) MUST_CHECK;
enum err recovery_cut_done(struct recovery *r) MUST_CHECK;
/* Of a store that is alone: it founds a cluster where it has a group, and else forgets the members that it had. */
enum err recovery_regroup(struct recovery *r) MUST_CHECK;
enum err recovery_follow(struct recovery *r) MUST_CHECK;

/* log_tail.c */
/* Puts back the copy of a last batch that an earlier start has left. Before anything is read of the log. */
enum err tail_restore(struct recovery *r) MUST_CHECK;
/* Makes the last batch durable, whatever was said of it before. Once everything was read and judged. */
enum err tail_keep(struct recovery *r) MUST_CHECK;

/* log_walk.c */
struct walk {
	uint32_t segment;
	bool sealed;                 /* it is read by itself, and all of sealed_bytes were confirmed */
	bool follows;                /* nothing is missing in front of `at` */
	uint64_t sealed_bytes;
	void (*record)(struct recovery *r, const struct log_entry *entry, const struct log_record *record); /* both may be NULL */
	void (*gap)(struct recovery *r, const struct log_loss *loss);
	uint64_t at;                 /* where it begins; then behind what was read or passed over */
	struct batch_head last;      /* the batch before that */
	uint64_t batches, records, unreadable, first_gap;
};
enum err recovery_walk(struct recovery *r, struct walk *w) MUST_CHECK;
/* The record at this address of the open segment. 1, 0 where it is damaged, or -errno. */
int window_record(struct window *w, uint64_t addr, struct log_record *out) MUST_CHECK;

/* log_loss.c */
/* r->text names damage. ERR_DAMAGED, and the text says what to do; or ERR_OK: it is accepted, and noted. */
enum err recovery_damaged(struct recovery *r) MUST_CHECK;
void recovery_tell(struct recovery *r, const struct log_loss *loss);
/* A segment that the checkpoint names; there: it has a file. */
enum err recovery_check_sealed(struct recovery *r, struct segment *segment, bool there) MUST_CHECK;
/* Applies all that can be read from r->expect on, and seals it. */
enum err recovery_salvage(struct recovery *r) MUST_CHECK;
/* Where something was lost, behind the replay: leaves it behind for good. Then a new segment is active, and open. */
enum err recovery_accept(struct recovery *r) MUST_CHECK;

/* log_reindex.c */
/* The index of a sealed segment made anew, and written. r->text says what was wrong with the old one. */
enum err recovery_reindex(struct recovery *r, const struct checkpoint_segment *named, struct buf *index) MUST_CHECK;

/* log_replay.c */
void recovery_begin(struct recovery *r);
void recovery_end(struct recovery *r);
/* Size of the segment file, or -errno. */
int64_t recovery_file_bytes(struct recovery *r, struct found *f);
/* Applies everything behind the checkpoint, judges the end. On ERR_OK log->segments has the active segment and its end. */
enum err recovery_replay(struct recovery *r) MUST_CHECK;
/* All of the segment is applied, and nothing is added to it: its index, as at run time. */
enum err recovery_seal(struct recovery *r, struct found *f) MUST_CHECK;
enum err recovery_cannot_read(struct recovery *r, uint32_t segment, uint64_t offset, int res) MUST_CHECK;
