/* storage/log/segment.h: the segment files: their names, the active one, the one prepared next, readers, deletion.
 *
 * Segments are numbered from 1; no number comes twice. The highest two exist ahead of their use: `active` takes writes, and `next` is
 * allocated at rotation. The file of a dead segment takes the place of a `next` that is only allocated (docs/adr/0020).
 *
 * A durable write into written blocks costs half as much as one into reserved blocks, where the file system must also write the inode.
 * So an active segment that has no such file is filled with zeros, a little ahead of the batches. That happens only while batches are
 * small. For large ones the inode costs little, and zeros would take half of the disk's bandwidth. */
#pragma once

#include "log.h"

enum { SEGMENT_NAME_MAX = 24, SEGMENT_READERS_MAX = 64, SEGMENT_ZERO_BYTES = 1 << 20,
       SEGMENT_TAIL_PARTS = 8, /* a segment is full when less than one part in so many is left, and less than the largest batch */
       SEGMENT_ZERO_GAP = 64 << 10,
       SEGMENT_ZERO_PIECE = 32, /* one write of zeros is as large as this many average batches, up to SEGMENT_ZERO_BYTES */
       SEGMENT_ZERO_BATCHES = 64, /* no zeros where, on average, fewer batches fill a segment */
       SEGMENT_ZERO_MEAN = 128 << 10, /* nor where they are larger: the bytes cost more then than the journal does */
       SEGMENT_ZERO_WEIGHT = 8 }; /* a batch counts one part in so many in that average */

/* How far its deletion is (discard.c). KEPT: for other members. GONE: the files are; the entry goes when the last read is back. */
enum segment_end { END_NOT, END_KEPT, END_DOOMED, END_UNINDEXED /* not yet durably */, END_BARE, END_GONE };

struct segment {
	uint32_t number;
	uint32_t reads;      /* in flight on `reader` */
	int reader;          /* read-only file, or -1 */
	int writer;          /* direct, each write durable; open until the segment is sealed */
	enum segment_end ending;
	bool hurt;           /* of a member: it waits to be checked and repaired (damage.h) */
	bool rewritten;      /* a repair has ended: what was read before that must be dropped */
	bool has_lost;       /* there is no intact copy of a part of it */
	bool dead;           /* nothing lived in it when the checkpoint under way was taken */
	bool reusable;       /* this log has written all of it, nothing but its heads looks like one, and nobody else has read it */
	bool wary;           /* a read of it has failed: no more is read than is asked for, so that a bad block costs no neighbour */
	uint32_t lost_words; /* so many times 8 bytes of it cannot be read, and the operator has accepted that */
	uint64_t bytes;      /* of durable batches in it */
	uint64_t file_bytes; /* on disk */
	uint64_t used;       /* turn of the last read, for closing readers */
	uint64_t failing_since_ms, failed_ms; /* the first and the last of the recent reads that have failed */
};

enum next_state { NEXT_NONE, NEXT_ALLOCATED, NEXT_REUSED };

struct segments {
	const struct log_config *config;
	struct segment *at;  /* sealed ones and the active one, ascending */
	uint32_t count, cap, readers;

	uint32_t active;     /* number; 0 before log_open has found it */
	uint64_t end;        /* where the next batch goes */

	enum next_state next;
	int next_file;
	uint32_t reuse_above; /* only the file of a later segment may become the next one */

	/* Zeroing: one operation at a time, on a handle of its own without IO_DSYNC. */
	struct io_op zero_op;
	int zero_file;
	uint32_t zero_segment;
	uint64_t zero_end;   /* the active segment has its zeros up to here, or they are on their way */
	uint8_t *zeros;
	size_t zeros_len;
	int64_t zero_result;
	bool zero_busy, zero_done;
	uint64_t zero_at;    /* the next piece is due when `end` gets here; UINT64_MAX: the active segment needs no more */
	uint64_t batch_mean; /* bytes of a batch */
	bool batch_waits;    /* for zeros that are on their way: no more of them before it is written */

	bool full;           /* the last try to allocate found the disk full; cleared with each sample */
	uint64_t free_bytes; /* of the file system, as last sampled */
	uint64_t sampled_ms;
};

/* seg-0000002a.log; ext is "log" or "idx". */
void segment_name(char out[SEGMENT_NAME_MAX], uint32_t number, const char *ext);
/* The number in such a name, 0 where it is none with this extension. */
uint32_t segment_number(const char *name, const char *ext);

void segments_init(struct segments *s, const struct log_config *config);
/* Closes all files. Nothing may be in flight. */
void segments_free(struct segments *s);

/* Numbers only grow. */
struct segment *segments_add(struct segments *s, uint32_t number, uint64_t bytes, uint64_t file_bytes);
struct segment *segments_active(struct segments *s);
struct segment *segments_find(struct segments *s, uint32_t number);
/* A file to read from, opened on demand; < 0 is -errno. */
int segments_reader(struct segments *s, struct segment *segment, uint64_t turn);
void segments_close_reader(struct segments *s, struct segment *segment); /* no read is in flight */
void segments_read_done(struct segments *s, uint32_t number);
/* Its files are deleted: the entry goes when nobody reads it any more. */
void segments_gone(struct segments *s, struct segment *segment);

/* Creates and reserves the segment after the active one if there is none. 0, -ENOSPC (no harm done), or another -errno. */
int segments_prepare(struct segments *s) MUST_CHECK;
/* The file of this dead segment, which has no index, becomes that of the next one. 1, 0 where it is to be deleted, or -errno. */
int segments_reuse(struct segments *s, const struct segment *dead) MUST_CHECK;
/* Makes the next segment the active one. 0, -ENOSPC (nothing changed), or another -errno. */
int segments_rotate(struct segments *s) MUST_CHECK;
/* Gives back what the segment, not the active one, has not used, and closes its writer. 0 or -errno. */
int segments_seal(struct segments *s, uint32_t number) MUST_CHECK;
/* A batch of so many bytes is on its way to `end`. */
void segments_wrote(struct segments *s, uint64_t len);
/* What is left of the active segment may not have been written yet: fill it with zeros when it takes writes. */
void segments_zero_later(struct segments *s);
/* Runs the zeroing. 0 or -errno. Nothing to do unless segments_due. */
int segments_drive(struct segments *s) MUST_CHECK;
bool segments_due(const struct segments *s);
/* Zeros are on their way to this segment: it must not be sealed. */
bool segments_zeroing(const struct segments *s, uint32_t number);
/* False while zeros are on their way to these bytes of a segment; segments_batch_waits: once they are back, the
 * batch is next. */
bool segments_may_write(const struct segments *s, uint32_t number, uint64_t offset, uint64_t len);
void segments_batch_waits(struct segments *s);
/* Asks how much is free, at most once a second unless forced. */
void segments_sample(struct segments *s, uint64_t now_ms, bool force);

/* ENOSPC and the like: the disk is full, as opposed to broken. `res` is negative. */
bool errno_is_full(int64_t res);
/* ERR_DISK_FULL for those, which pass when somebody makes room; else ERR_IO. */
enum err err_of_res(int64_t res);
