/* storage/log/log.h: the log is the store. Append-only segments, one batch (= one Raft entry) per turn, one sync.
 *
 *   propose -> LOG APPEND + SYNC -> COMMIT -> apply
 *
 * The broker appends records during a turn; log_flush makes them one batch: aligned, checksummed, chained to the
 * batch before, written and synced by one write. When it is durable and Raft calls it committed, log_drive hands it
 * to config.apply in order. Recovery is the same apply over the same bytes. For the leader of a cluster it is enough that
 * the batch is durable on a majority, which need not include the leader.
 *
 * Addresses. A record is named by log_addr = segment << 32 | offset / 8. It stays valid until the segment is deleted.
 *
 * Sealing and checkpoints. A full segment is sealed: truncated to its size, and config.seal gives the bytes of its
 * index file (what the state machine wants to know about the records in it without reading them). With a seal, when the
 * log since the last checkpoint has grown to at least twice that checkpoint, config.checkpoint gives the rest of
 * the state and it is written beside. So a restart is: checkpoint -> restore, the index file of each live segment ->
 * load_segment, then apply for every entry after the checkpoint. Once a checkpoint is durable, sealed segments for which
 * config.segment_live was false when it was taken are deleted.
 *
 * Failure. A failed or short-for-ever write or sync stops the node (config.fatal, which must not return): no retry, no
 * reply. ENOSPC cannot hit a write, because segments are allocated ahead; log_room says what may still be taken. */
#pragma once

#include "wire/base/err.h"
#include "wire/base/histogram.h"
#include "storage/io/io.h"

struct log;

/* Formats of a store (docs/diskformat.md). A new store has LOG_FORMAT_FIRST. A member of a cluster, and a store in which loss was accepted,
 * have at least LOG_FORMAT. This version reads formats up to LOG_FORMAT_NEWEST. */
enum { LOG_RECORD_HEADER = 16, LOG_FORMAT_FIRST = 1, LOG_FORMAT = 2, LOG_FORMAT_NEWEST = 7 };
enum { LOG_SKIP_BYTES = 32 << 10 };  /* fewer unwanted bytes between two records cost less to read than a second read does */
enum { LOG_IMAGE_ABOVE = 1 << 20 }; /* bytes of state; making less takes no longer than a second process does */

static inline uint64_t log_addr(uint32_t segment, uint64_t offset)
{
	return (uint64_t)segment << 32 | offset / 8;
}
static inline uint32_t log_addr_segment(uint64_t addr) { return (uint32_t)(addr >> 32); }
static inline uint64_t log_addr_offset(uint64_t addr) { return (addr & 0xffffffffu) * 8; }

struct log_record {
	uint64_t addr;
	uint16_t kind;      /* the state machine's */
	struct span body;   /* borrowed; starts 8-aligned */
	uint32_t crc;       /* for log_tail_crc */
};

struct log_entry {
	uint64_t index, term;
	uint64_t time_ms;   /* wall clock of the proposer, never below that of the entry before */
};

/* A place where confirmed bytes cannot be read. */
struct log_loss {
	uint32_t segment;
	uint64_t offset, bytes;
	uint64_t entries;                /* that are missing there, whole or in part */
	const struct log_record *record; /* where it is one record: its kind and size are right, its body is not. Else NULL */
	bool applied;                    /* the checkpoint has what these records did */
	bool unindexed;                  /* ... and `reindex` is at this place now */
	bool end;                        /* the replay is over, and nobody knows how much followed */
	uint64_t numbered;               /* with `end`: what config.numbered has said last; 0 = not known */
};
typedef bool log_readable(void *ctx, uint64_t addr);

/* Neighbouring records that one reader will fetch, as addresses. All 0: they go on, or nothing is known. */
struct log_stretch {
	uint64_t last; /* the last of them */
	uint64_t end;  /* the first record behind it that is better not read */
	uint64_t next; /* the first record of the reader's next stretch in this segment; 0 = none is known */
};

struct gap;

struct log_config {
	struct io *io;
	uint64_t segment_bytes;    /* >= LIMIT_SEGMENT_BYTES_MIN, a multiple of DISK_BLOCK, >= 2 * batch_bytes */
	uint32_t batch_bytes;      /* most record bytes in one batch, <= LIMIT_BATCH_BYTES */
	uint64_t cache_bytes;      /* recent batches and read chunks kept in memory */
	uint32_t reserve_segments; /* kept free for settling when the disk fills; >= 1 */
	const char *node_name;     /* for the identity file on first start */
	bool create;               /* a directory without an identity file becomes a new store; else it is a refusal */
	bool accept_loss;          /* start although confirmed bytes are damaged, dropping what cannot be read (said in text) */
	const struct log_group *group; /* group.h; borrowed. NULL: the log is alone */

	uint32_t format;           /* the newest that `record_format` may ask for; 0 = LOG_FORMAT */

	void *ctx;                 /* of all callbacks below; none may call back into the log except where said */
	/* The first format of a store that may have such a record. Where that is later than the store's, the identity file says it before
	 * the record is written. Not asked where the store has the newest; may be NULL. */
	uint32_t (*record_format)(void *ctx, const struct log_record *record);
	/* Of each record that is about to be replayed: ERR_OK, or ERR_FOREIGN and a text: a later version has written it. May be NULL. */
	enum err (*known)(void *ctx, const struct log_record *record, char text[256]);
	enum err (*restore)(void *ctx, struct span checkpoint, char text[256]); /* may destroy the bytes that it has read */
	enum err (*load_segment)(void *ctx, uint32_t segment, struct span index, char text[256]);
	/* All of them are loaded: do they fit the checkpoint? `segment` is where the log goes on. May be NULL. */
	enum err (*loaded)(void *ctx, uint32_t segment, char text[256]);
	/* The index of a sealed segment was lost: every record of it in order, then a last call with record NULL, which adds what
	 * `seal` gave to *out. It is handed to load_segment next. The last call comes in any case; after damage *out is dropped. */
	void (*reindex)(void *ctx, uint32_t segment, const struct log_record *record, struct buf *out);
	/* The checkpoint, if there is one, is restored, and the replay is next. It may call log_store, log_applied and log_time_ms. */
	void (*replaying)(void *ctx, struct log *log); /* may be NULL */
	/* May the checkpoint of this entry be written? If not, each log_drive asks again. No segment is deleted meanwhile. May be NULL. */
	bool (*checkpoint_ready)(void *ctx, uint64_t index);
	/* One committed record. May call log_append and log_fetch. `live` = appended by this process since it opened. */
	void (*apply)(void *ctx, const struct log_entry *entry, const struct log_record *record, bool live);
	void (*seal)(void *ctx, uint32_t segment, struct buf *out);
	void (*checkpoint)(void *ctx, struct buf *out);
	/* A checksum of what `checkpoint` has just made, over the bytes that all members must have alike. NULL: over all of them. */
	uint32_t (*state_sum)(void *ctx, struct span state);
	/* A range of the checkpoint of this moment that need not be in memory (gap.h), or NULL. May be NULL. */
	struct gap *(*gap_open)(void *ctx);
	/* As `checkpoint`, but leaves out the measured gap and sets gap->at. Returns what state_sum would give for the whole state. */
	uint32_t (*checkpoint_around)(void *ctx, struct buf *out, struct gap *gap);
	/* About how many bytes that is now, rather more than less. Above `image_above` (0 = LOG_IMAGE_ABOVE) they are made of a picture of
	 * memory, by another process perhaps, so that the loop goes on: `checkpoint` only looks. NULL: it is always small. */
	uint64_t (*checkpoint_size)(void *ctx);
	uint64_t image_above;
	bool (*segment_live)(void *ctx, uint32_t segment);
	/* With accept_loss: each gap, in order with the records; then, where there was damage, a last word before the checkpoint that leaves
	 * it behind. `numbered`: how many things the records have made so far, to tell what a lost end has cost. All may be NULL. */
	void (*lost)(void *ctx, const struct log_loss *loss);
	void (*salvaged)(void *ctx, log_readable *readable, void *readable_ctx);
	uint64_t (*numbered)(void *ctx);
	/* History may have gone further than this log: every counter of ids skips ahead by rewind_skip (rewind.h). May be NULL. */
	void (*rewound)(void *ctx, uint64_t position);
	/* The stretch that begins with the record at `addr`, if it ends before the address `limit`. Asked before reads. May be NULL. */
	struct log_stretch (*stretch)(void *ctx, uint64_t addr, uint64_t limit);
	/* A fetch that answered ERR_AGAIN may be tried again now. Called from log_drive. */
	void (*fetched)(void *ctx, uint64_t addr);
	/* Storage is lost or lies. Must not return. */
	void (*fatal)(void *ctx, const char *what, int errno_value);
	/* One line for the operator: recovery steps, cut tails, checkpoints. */
	void (*note)(void *ctx, const char *line);
};

/* Opens or creates the store in io's directory: lock, identity, checkpoint, segments, Raft, replay. On
 * return a node alone leads, everything confirmed has been applied, and the log takes appends. Blocks (uses io_do).
 * ERR_LOCKED, ERR_FOREIGN, ERR_NOT_FOUND (no identity and !create), ERR_DAMAGED, ERR_IO: text says what, where and what
 * the operator can do. A tail that was never confirmed is cut and noted; confirmed bytes never are. */
enum err log_open(const struct log_config *config, struct log **out, char text[256]) MUST_CHECK;

/* Space for one record in the batch of this turn; the caller fills all `size` bytes before log_flush. The address is where
 * it will be if it commits. NULL when the record is above batch_bytes, or the pending batch has no room until a flush. */
void *log_append(struct log *log, uint16_t kind, size_t size, uint64_t *addr_out) MUST_CHECK;
enum { LOG_SUMMED_MIN = 16 << 10 }; /* from so many bytes on it is cheaper to join checksums than to look at the bytes */
/* The same for a record that ends with `tail` bytes whose checksum is known: they are not summed up a second time. */
void *log_append_summed(struct log *log, uint16_t kind, size_t size, uint32_t tail, uint32_t tail_crc, uint64_t *addr_out) MUST_CHECK;
/* The checksum of the last `tail` bytes of a record that was fetched or is being applied, without a look at them. */
uint32_t log_tail_crc(const struct log_record *record, uint32_t tail);
/* Bytes that log_append is sure to take in this batch. */
size_t log_append_room(struct log *log);

/* Starts the write of the pending batch if there is one and no write is in flight, or if other members have committed what is. `now_ms`
 * stamps the entry. `hurried`: see struct io_op; a member has others to wait for, and takes no notice. */
void log_flush(struct log *log, uint64_t now_ms, bool hurried);
/* Runs what completed: Raft steps, apply of what is committed, `fetched`, segment preparation, deletion, checkpoints.
 * Cheap when there is nothing to do. Call once a turn after io_reap. */
void log_drive(struct log *log);
/* When log_drive has something to do by itself (monotonic ms); UINT64_MAX: never. */
uint64_t log_next_ms(const struct log *log);
/* A batch is pending, and a log_flush would take it. */
bool log_waiting(const struct log *log);
uint32_t log_pending_records(const struct log *log); /* in the batch that is being filled */
/* How long a write has taken lately, until its completion was seen. */
uint64_t log_write_ns(const struct log *log);
/* True while a batch is pending or not applied yet: nothing confirmed may be assumed durable beyond what was applied. */
bool log_has_unapplied(const struct log *log);
bool log_busy(const struct log *log); /* the same, or a requested checkpoint is not durable yet */

/* The record at `addr`, checksum verified. ERR_OK: *out borrows memory that stays until the next log_drive.
 * ERR_AGAIN: being read from disk; `fetched` will be called. ERR_RESOURCE_EXHAUSTED: too many reads under way, or it is being fetched from
 * another member; try after the next `fetched`. ERR_IO: a call has failed, and the next may not. ERR_DAMAGED,
 * ERR_NOT_FOUND (deleted segment). */
enum err log_fetch(struct log *log, uint64_t addr, struct log_record *out) MUST_CHECK;

/* The start of a record. If `missing` is 0 it is the whole record, and verified. Otherwise its bytes may be damaged. */
struct log_head {
	struct log_record record;
	size_t missing; /* bytes of the body that follow record.body */
};
/* As log_fetch, but it need not read more than the first `body_bytes` bytes of the body, and gives nearly a block if that is more. */
enum err log_fetch_head(struct log *log, uint64_t addr, size_t body_bytes, struct log_head *out) MUST_CHECK;
/* Starts to read the head of a record that log_fetch_head will be asked for. Heads that are wanted together share their reads. */
void log_want_head(struct log *log, uint64_t addr);
/* The heads that were asked for in this turn fill their part of the cache. With many more, whole records would be read in their place. */
bool log_heads_are_crowded(const struct log *log);

enum log_room {
	LOG_ROOM_OK,       /* take everything */
	LOG_ROOM_SETTLE,   /* the disk is filling up: only records that finish things */
};
enum log_room log_room(const struct log *log);
/* Other files of the store take so many bytes, which their owner deletes when log_shortage says so. They count as room. */
void log_set_reclaimable(struct log *log, uint64_t bytes);
/* Looks at the disk. Returns how many bytes must be freed for LOG_ROOM_OK without reclaimable bytes, and with `margin` to spare. */
uint64_t log_shortage(struct log *log, uint64_t margin);
/* By how much the checkpoint can grow through records that free disk space. The reserve has room for that. */
void log_set_checkpoint_growth(struct log *log, uint64_t bytes);
/* How many bytes the owner may append now to empty partly used segments. 0: the disk has room enough without that, or none for it, or
 * is about to get room back. Unless it is urgent, the log has only over half of the space that it could have. */
struct log_copy_budget { uint64_t bytes; bool urgent; };
struct log_copy_budget log_copy_budget(const struct log *log);

/* The index of the last entry that was applied whole; and, from inside `apply`, of the entry that is being applied. */
uint64_t log_applied(const struct log *log);
uint64_t log_applying(const struct log *log);
/* The last applied entry that is durable on this disk. Only on the leader of a cluster can it be below log_applied. */
uint64_t log_durable(const struct log *log);
uint64_t log_time_ms(const struct log *log); /* of the newest entry */

/* The number of the store, as in its identity file: drawn once, never 0. */
uint64_t log_store(const struct log *log);
/* Raises the format in the identity file to at least this one, and blocks until that is durable. 0 or -errno. */
int log_raise_format(struct log *log, uint32_t format) MUST_CHECK;

struct log_stats {
	uint64_t index, term, batches, records, bytes_appended, bytes_written; /* written = with padding */
	uint64_t syncs, sync_ns_total, sync_ns_max;
	struct histogram sync_times; /* by histogram_short_ns */
	uint64_t segments, segments_reused, segment_bytes_on_disk, disk_free_bytes;
	uint64_t checkpoints, checkpoint_bytes, cache_bytes, cache_hits, cache_misses;
	uint64_t bytes_read;    /* from the disk, for fetches */
	uint64_t bytes_checked; /* of records that were fetched from the disk */
	uint64_t recovered_entries, recovered_ms;
	uint64_t time_ms; /* of the newest entry: no later one is below it */
	uint64_t previous_term; /* of the last applied entry before those of the latest applied term; 0: not known */
};
/* Bytes that would come back if this sealed segment went; 0: it is in use, or gone. */
uint64_t log_sealed_bytes(struct log *log, uint32_t segment);
/* The oldest segment that still has a file, the first that is not sealed, and the one that is being written. */
struct log_segments { uint32_t oldest, unsealed, active; };
struct log_segments log_segments(const struct log *log);
/* The files of all present segments will be deleted when they are no longer needed, and not reused with their old bytes in them. */
void log_stop_reuse(struct log *log);
/* After a few seconds, the segments before this record's are no longer kept for members that are behind. Those then need a snapshot. */
void log_keep_nothing_before(struct log *log, uint64_t addr);
/* Bytes of memory that its cache and its batches take. */
uint64_t log_memory(const struct log *log);
/* From now on the cache may have so many bytes; what is above is let go in the next turns. */
void log_set_cache(struct log *log, uint64_t bytes);
void log_get_stats(const struct log *log, struct log_stats *out);

/* Seals the active segment and writes a checkpoint at the next opportunity; log_busy stays true until it is durable. */
void log_checkpoint_now(struct log *log);
/* log_has_unapplied must be false, unless this is a member or the process is about to die anyway. Abandons an unfinished checkpoint. */
void log_close(struct log *log);

/* ---- offline (storage/log/fsck.c): reads everything, changes nothing ---- */
struct log_check {
	uint64_t segments, batches, records, bytes;
	struct log_entry last;
	uint64_t damaged_batches, torn_bytes, missing_files;
	uint32_t members; /* of its cluster; at most 1 for a store that is alone */
	bool would_lose_confirmed;
	bool replayed; /* to the end: the state machine is as a start would have it */
};
/* Checks every file in io's directory; `line` gets findings in plain words, one at a time. ERR_OK when clean or only a
 * torn, never confirmed tail; ERR_DAMAGED when confirmed bytes are lost; ERR_FOREIGN, ERR_NOT_FOUND, ERR_LOCKED. */
enum err log_check_dir(struct io *io, struct log_check *out, void (*line)(void *ctx, const char *text), void *ctx) MUST_CHECK;
/* The same with a state machine, which gets what a start with accept_loss would give it. Findings go to its `note`. */
enum err log_check_with(const struct log_config *machine, struct log_check *out) MUST_CHECK;
/* Walks all readable records in order (for dump). */
enum err log_walk_dir(struct io *io, void (*each)(void *ctx, const struct log_entry *entry, const struct log_record *record),
		      void *ctx) MUST_CHECK;
