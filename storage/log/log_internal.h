/* storage/log/log_internal.h: struct log, shared by the files of this folder. */
#pragma once

#include "damage.h"
#include "group.h"
#include "record.h"
#include "replace.h"
#include "segment.h"
#include "wire/base/chain.h"
#include "wire/base/map64.h"

enum {
	LOG_READS_MAX = 16,          /* fetches under way */
	LOG_WAITERS_MAX = 1024,      /* addresses waiting for one read */
	LOG_MARK_MS = 100,           /* an idle log says that its last batch is safe after this long */
	LOG_SLOW_MS = 3000,          /* a log that has not filled a segment for so long is not waited for */
	LOG_FILLING_S = 64,          /* unless it fills one in this many seconds, at the rate of the last second, */
	LOG_DEAD_SEGMENTS = 2,       /* and less than this many segments' worth of bytes is dead */
	LOG_NODE_ID = 1,             /* of the group of one */
};

/* ---- the tail cache: batches stay in the very memory they were appended to (log_cache.c) ---- */

struct slab {
	struct slab *next;
	uint8_t *data;
	size_t used, size;
	uint64_t pinned;             /* the turn it was last looked at by log_fetch */
	uint32_t batches;
	bool has_huge_pages;
};

struct cached {
	struct batch_head head;
	uint8_t *data;               /* the batch, header included */
	struct slab *slab;
};

enum chunk_state { CHUNK_FREE, CHUNK_READING, CHUNK_READY, CHUNK_FAILED };
struct chunk {
	enum chunk_state state;
	struct log *log;
	uint32_t segment;
	uint64_t offset;
	size_t len, filled, size;    /* wanted, read, allocated */
	uint8_t *data;
	uint64_t used;               /* turn */
	struct io_op op;
	int64_t result;
	bool completed;
	uint64_t only;               /* the record that needs every block of it; 0: more was read */
	bool followed;               /* the one behind it was read ahead */
	bool continues;              /* its reader has come from the stretch before, and will probably go on to the next */
	bool is_leap;                /* it was read ahead across records of others */
	uint64_t next_stretch;       /* where its reader goes on, if a stretch ends in it; else 0 */
	uint64_t *waiters;
	uint32_t waiting, waiters_cap;
	uint64_t hits; /* fetches that it has served */
	uint64_t checked[];          /* for each block: the address of a large record that begins in it and is intact, or 0 */
};

struct cache {
	struct cached *at;           /* a ring; numbers count all batches since start */
	uint64_t first, next;        /* at[first % cap] .. at[(next - 1) % cap] */
	uint64_t found;              /* the batch of the last fetch, which usually has the next record too; it may be gone */
	uint32_t cap;
	struct slab *oldest, *newest, *spare;
	size_t slab_bytes;
	uint64_t bytes;              /* used in slabs */
	struct chunk **chunks;
	uint32_t chunk_count, reading, completed;
	size_t chunk_bytes, chunk_most; /* the first chunk of somebody; the largest that is read ahead */
	uint32_t scattered; /* rises with each dropped chunk that served at most one fetch, and falls with the others */
	uint32_t leaps_paused; /* so many stretches are not read ahead, because one was dropped before its use */
	uint64_t chunk_total;        /* allocated */
	uint8_t *chunk_spare;        /* of the largest size that is read ahead; NULL: none */
};

/* ---- log_heads.c ---- */

struct heads {
	struct map64 by_addr;        /* -> struct head */
	struct chain by_use;         /* the least recently used first */
	struct buf wanted;           /* struct head *: those that wait for a read, oldest first */
	struct chain reads;
	uint32_t reading, completed; /* of those reads */
	uint64_t memory;
	uint64_t turn, used_memory;  /* of the heads that were used in that turn */
};

/* ---- identity.c ---- */

struct identity {
	uint64_t store;
	uint32_t format;         /* who does not know it may not open the store */
	uint64_t member;         /* 0: it is alone */
	uint64_t incarnation;    /* 0: it always was */
	char name[128];
	bool ready;              /* false while the store is being created */
};

/* ---- checkpoint_file.c ---- */

struct checkpoint_segment { uint32_t number, lost_words; uint64_t bytes; };
struct checkpoint {
	uint64_t index, term, hash, time_ms, members_index;
	uint32_t next_segment, segment_count;
	const struct checkpoint_segment *segments; /* live ones; may be unaligned in the file: copied out */
	struct span members, state;
};

/* ---- discard.c ---- */

struct discard {
	struct io_op op;
	char name[SEGMENT_NAME_MAX];
	uint32_t number;         /* whose file it is; 0 = the directory */
	uint32_t left;           /* segments that are to be deleted */
	int64_t result;
	bool busy, done;
	bool unsynced;           /* files are gone, not yet durably */
	bool held;               /* somebody copies the directory: they wait */
};

/* ---- reach.c ---- */

struct reach_note { uint64_t store, index, term, numbered, crc; }; /* as on disk */
struct reach {
	struct reach_note note;
	struct io_op op;
	uint64_t next_ms;
	int file;                /* < 0: not open */
	bool busy, failing;
};

/* ---- scrub.c ---- */

struct log_scrubber {
	uint64_t rate;               /* bytes per second; 0: off */
	uint64_t next_ms, began_ms;  /* of the next step; of this pass */
	uint32_t segment, last;      /* the one it is at (0: between passes), and the last of this pass */
	bool scanning;
	struct log_scan scan;
	uint64_t bytes, passes, read_errors;
};

/* ---- watch.c ---- */

enum watched { WATCHED_IDENTITY, WATCHED_VOTE, WATCHED_CHECKPOINT, WATCHED_FILES };

/* ---- the log ---- */

struct open_batch {
	uint8_t *data;               /* NULL: nothing pending */
	uint64_t offset;
	uint32_t segment, body_len, records, body_max;
};

struct log {
	struct log_config config;
	struct segments segments;
	struct cache cache;
	struct heads heads;
	struct replace replace;
	struct raft_node *raft;
	struct member *member;       /* member.h; NULL: it is alone */
	uint64_t store;              /* number of this store, from the identity file */
	struct identity identity;
	bool format_rises;           /* the identity file is on its way */
	uint64_t turn;

	struct open_batch pending;
	uint32_t body_max;           /* record bytes of a batch, headers included */
	size_t batch_max;            /* on disk */

	/* The write in flight. Only a member has batches that wait behind it. */
	uint64_t write_next, write_end; /* numbers in the cache: the first that is not durable, and that is not being written */
	struct io_op op;
	uint64_t flying_ns, write_ns; /* when it began; what one takes lately */
	size_t flying_bytes, flown;
	int64_t result;
	uint32_t stuck;              /* writes in a row that moved less than a block */
	bool flying, landed, hurried;

	/* The newest batch written, or to be written. */
	uint64_t index, term, time_ms, hash;
	uint64_t flushed_ms;
	bool unmarked;               /* nothing on disk says yet that the newest batch was synced */

	/* Applied so far. */
	uint64_t apply_next;         /* number in the cache */
	uint64_t applying_index;
	uint64_t applied_index, applied_term, applied_hash;
	uint32_t applied_segment;    /* the first segment that is not sealed */
	struct buf members;          /* Raft configuration, encoded */
	uint64_t members_index;

	/* Checkpoints. */
	uint64_t since_checkpoint, checkpoint_bytes;
	bool checkpoint_wanted, checkpoint_forced, checkpoint_busy, checkpoint_busy_forced;
	struct checkpoint taken;     /* the one under way: its head */
	uint64_t taken_index, taken_since; /* its last entry; since_checkpoint when it was taken */
	struct io_image image;       /* its bytes, while they are made */
	struct gap *gap;             /* what those bytes leave out, or NULL */
	uint32_t taken_sum;          /* of a member: its checkpoint_sum */
	struct buf held;             /* its bytes, until config.checkpoint_ready lets it be written */
	bool imaging, closing;

	struct reach reach;
	struct { int file; bool open; } watched[WATCHED_FILES];
	struct discard discard;
	struct log_scrubber scrub;
	struct log_damage damage;    /* of a member: why its start fails */
	struct buf lost;             /* damage.c: ranges of which there is no intact copy */
	uint64_t refetch_ms;         /* when fetches that wait for a repair or a retry go on; UINT64_MAX: there are none */
	uint64_t reserve_bytes;      /* of the file "reserve" */
	uint64_t reclaimable_bytes;  /* see log_set_reclaimable */
	uint64_t growth_bytes;       /* see log_set_checkpoint_growth */
	uint64_t index_bytes;        /* of the newest index */
	uint64_t sealed_ms;          /* when the last segment was */
	uint64_t written_at_look;    /* stats.bytes_written at the last look for dead segments, which is once a second */

	bool segments_due;           /* a second has passed: look after the files */
	bool opening;                /* failures are returned by log_open instead of being fatal */
	int failed;                  /* the first of them, -errno */
	const char *failed_what;
	struct log_stats stats;
};

/* log.c */
void log_fail(struct log *log, const char *what, int64_t res);
void log_note(struct log *log, const char *format, ...) PRINTF_LIKE(2, 3);
/* Applies one intact batch and advances applied_*. */
void log_apply_batch(struct log *log, const struct batch_head *head, struct span body, bool live);
/* This batch, in memory from cache_reserve, is the next of the log. */
void log_enqueue(struct log *log, const struct batch_head *head, uint8_t *data);
struct raft_position log_kept(const struct log *log); /* the last entry that is both applied and durable here */
void log_submit_pending(struct log *log, uint64_t now_ms);
/* Does the format in the identity file cover the pending batch? If not, the file is rewritten in the background: ask again. */
bool log_format_said(struct log *log);
void log_submit_barrier(struct log *log);
struct raft_node_hooks log_raft_hooks(struct log *log);
static inline uint64_t log_now_ms(const struct log *log) { return io_now_ns(log->config.io) / 1000000; }

/* log_cache.c */
void cache_init(struct log *log);
void cache_free(struct log *log);
void cache_spare_free(struct log *log); /* the slab that is kept to be used again */
/* Memory for a batch of at most so many bytes; stays reserved until cache_push. */
uint8_t *cache_reserve(struct log *log, size_t bytes);
struct cached *cache_push(struct log *log, const struct batch_head *head, uint8_t *data);
static inline struct cached *cache_at(struct log *log, uint64_t number)
{
	return &log->cache.at[number & (log->cache.cap - 1)];
}
/* Drops the oldest batches and chunks over the limit. */
void cache_trim(struct log *log);
void cache_forget(struct log *log, uint32_t segment); /* its chunks; none is being read */
/* Completed reads: tells who waits. */
void cache_drive(struct log *log);
bool cache_is_recent(struct log *log, uint64_t addr); /* not older than the batches in memory */
bool cache_lend(struct log *log, uint64_t addr, struct log_record *out); /* if a chunk has all of it, and intact. Reads nothing */

/* log_heads.c: as those of the cache */
void heads_free(struct log *log);
void heads_trim(struct log *log);
void heads_forget(struct log *log, uint32_t segment);
void heads_drive(struct log *log);

/* checkpoint_file.c: the bytes of checkpoints and indexes */
enum { JOB_INDEX = 1, JOB_CHECKPOINT = 2, JOB_IDENTITY = 3 }; /* of struct replace */
/* "checkpoint" file bytes. The state is what was appended to *out between begin and end. */
void checkpoint_begin(struct buf *out);
void checkpoint_end(struct buf *out, uint64_t store, const struct checkpoint *head, const struct gap *gap);
uint32_t checkpoint_crc(struct span made, size_t *from); /* as checkpoint_end computed it, over the bytes from *from on */
/* Borrows bytes; *segments_out is allocated (free). ERR_DAMAGED, ERR_FOREIGN with text. */
enum err checkpoint_decode(struct span bytes, uint64_t store, struct checkpoint *out, char text[256]) MUST_CHECK;
void checkpoint_free(struct checkpoint *c);

void index_begin(struct buf *out);
void index_end(struct buf *out, uint64_t store, uint32_t segment, uint64_t segment_bytes);
/* Of an intact index. */
uint64_t index_segment_bytes(struct span bytes);
enum err index_decode(struct span bytes, uint64_t store, uint32_t segment, struct span *state, char text[256]) MUST_CHECK;

/* checkpoint.c */
/* Live: seals what is fully applied, takes checkpoints when they are due. */
void checkpoint_drive(struct log *log);
void checkpoint_finished(void *ctx, struct replace_job *job, bool done);
void checkpoint_close_gap(struct log *log);
bool checkpoint_room(void *ctx, uint64_t bytes);
/* At a start: one of this moment, durable on return. 0 or -errno. */
int checkpoint_write(struct log *log) MUST_CHECK;

/* damage.c */
uint64_t damage_applied_bytes(struct log *log, const struct segment *segment);
bool damage_is_lost(const struct log *log, uint64_t from_addr, uint64_t to_addr);
bool damage_suspect(struct log *log, struct segment *segment); /* it is to be checked and repaired. False: no copy can come */
void damage_tidy(struct log *log);                             /* of a member: chooses the next hurt segment */
/* What log_fetch returns after ERR_IO or ERR_DAMAGED, or for ERR_AGAIN while a repaired segment is still being read. */
enum err damage_of_fetch(struct log *log, struct segment *segment, uint64_t addr, enum err e);
void damage_refetch(struct log *log);

/* scrub.c */
uint64_t scrub_next_ms(const struct log *log);
void scrub_drive(struct log *log);
void scrub_close(struct log *log);

/* reach.c */
struct reach_note reach_read(struct io *io, uint64_t store); /* zeros: it says nothing */
void reach_drive(struct log *log);
void reach_remove(struct log *log); /* the next applied entry creates the file again */

/* watch.c */
void watch_forget(struct log *log, enum watched which); /* the log replaces this file itself */

/* discard.c */
void discard_begin(struct log *log); /* those that were dead when the checkpoint was taken */
void discard_release(struct log *log, uint32_t below); /* those that were kept for other members */
void discard_drive(struct log *log);
bool discard_look(struct log *log); /* whether they may go now: nobody copies the directory */
static inline bool discard_due(const struct log *log)
{
	const struct discard *d = &log->discard;

	return d->done || (!d->busy && !d->held && (d->left > 0 || d->unsynced));
}

/* reserve.c */
uint64_t reserve_wanted(const struct log *log);
void reserve_find(struct log *log);                 /* at the start */
void reserve_fill(struct log *log);                 /* as far as there is room */
bool reserve_give(struct log *log, uint64_t bytes); /* so much is free now; false: there is less in all */
void reserve_give_all(struct log *log);
bool reserve_give_some(struct log *log, uint64_t bytes); /* as reserve_give, or else all that is left. False: there was nothing */
int reserve_replace_file(struct log *log, const char *name, struct span bytes) MUST_CHECK; /* io_replace_file, on a full disk too */

/* identity.c */
struct vote {
	uint64_t term, voted_for;
	uint64_t index, addr;    /* the log was durable up to here when this was written; of a member: 0 */
	uint64_t cut;            /* entries from this one on are void, and the next start removes them; 0: none */
	struct raft_position doubt;
};
/* ERR_NOT_FOUND where there is no file; ERR_DAMAGED, ERR_FOREIGN, ERR_IO with text. format: the newest that is read here. */
enum err identity_read(struct io *io, uint32_t format, struct identity *out, char text[256]) MUST_CHECK;
enum err identity_write(struct io *io, const struct identity *identity, char text[256]) MUST_CHECK;
enum err identity_read_as(struct io *io, const char *name, uint32_t format, struct identity *out, char text[256]) MUST_CHECK;
void identity_risen(struct log *log); /* tells the operator */
/* The bytes of the file. */
void identity_print(const struct identity *identity, struct buf *out);
enum err vote_read(struct io *io, uint64_t store, struct vote *out, char text[256]) MUST_CHECK;
int vote_write(struct io *io, uint64_t store, const struct vote *vote) MUST_CHECK;
int vote_keep(struct log *log, const struct vote *vote) MUST_CHECK; /* the same, on a full disk too */
