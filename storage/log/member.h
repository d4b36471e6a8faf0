/* storage/log/member.h: what a log has beside struct log where it is a member. group.h is the contract. */
#pragma once

#include "log_internal.h"

enum {
	MEMBER_FLIGHT_BYTES = 8 << 20, /* on their way to one member, and one entry more */
	MEMBER_JOIN_BYTES = 4 << 20,   /* in one write, and one entry more */
	MEMBER_FLIGHT_ENTRIES = MEMBER_FLIGHT_BYTES / DISK_BLOCK,
	MEMBER_UNCOMMITTED = 2,        /* entries: meanwhile the next batch grows */
};

struct entry_place { uint64_t addr, total; }; /* total: bytes of all entries up to and with it */

/* Entries for a member that is behind, from disk. */
struct cursor {
	uint64_t id;         /* 0: free */
	uint64_t first, end; /* entries */
	uint64_t addr, used_ms;
	uint8_t *data;
	size_t len, filled;
	struct io_op op;
	int64_t result;
	bool busy, done;
};

struct member {
	struct vote vote;          /* as on disk */
	struct log_advice advice;
	uint64_t led;              /* the term in which it has; 0: it has not */
	uint64_t heard_commit, members_index;
	struct raft_position synced; /* the last entry that is durable here */
	uint64_t outrun_ms;        /* of a leader: since when its write in flight is of entries that others have committed; 0: it is not */
	uint64_t lag_ms;           /* for how long that was so of its last write */
	bool over, mute;
	bool held_up;              /* it has begun a leadership transfer because everything waits for its disk */
	uint64_t stuck_ms;         /* no entries until then */
	struct batch_head head;    /* of the entry that is being received */
	const uint8_t *batch;

	struct buf places;         /* struct entry_place, of the entries from `base` on */
	uint64_t base;             /* those behind this one can be sent */
	uint64_t checkpoint;       /* the last entry of the one on disk */
	uint32_t replayed_from;    /* the first segment behind that */
	uint32_t sum;
	uint32_t hurt, repaired;   /* the segment to repair next, and that of the last attempt */
	uint32_t unsent;           /* reads for other members that have failed in a row */
	uint64_t tidy_ms;
	struct { uint32_t segment; uint64_t from_ms; } unkept; /* see log_keep_nothing_before */
	struct cursor cursors[RAFT_MEMBERS_MAX];
};

/* member.c */
bool member_new(struct log *log, const struct vote *vote) MUST_CHECK; /* behind the checkpoint. False: that names no members */
bool member_recall(struct log *log, const struct batch_head *head, const uint8_t *batch) MUST_CHECK; /* into the cache */
void member_free(struct log *log);
bool member_follows(struct log *log, uint64_t index); /* Raft writes: true where the entry is another's, and taken care of */
void member_stored(struct log *log, uint64_t entries);
bool member_may_submit(const struct log *log);
bool member_may_flush(const struct log *log); /* it may submit, and need not wait for its own disk */
void member_end(struct log *log, int res); /* it is over because of this -errno, and sends nothing more */
bool member_drive(struct log *log);                   /* false: it is over */
uint64_t member_next_ms(const struct log *log);

/* member_past.c */
void member_place(struct log *log, const struct batch_head *head);
uint64_t member_unsynced_bytes(const struct log *log);
bool member_read(void *ctx, uint64_t to, uint64_t index, struct raft_entry *out);
void member_checkpointed(struct log *log, uint64_t index, uint32_t sum);
void member_past_drive(struct log *log, uint64_t now_ms);
