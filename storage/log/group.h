/* storage/log/group.h: a log as a member of a cluster. All members have the same bytes at the same places. docs/adr/0017 says why.
 *
 *   leader: batch -> own write, group.send ... log_receive: follower's write -> group.send ... log_receive -> commit -> apply
 *
 * log_open ends as a follower, which takes no appends. A log never goes back: where it has led and does so no more, has to drop entries,
 * or is replaced by a snapshot, it is `over`, and its owner closes it and opens it again. Calls that may write `vote` reap. */
#pragma once

#include "log.h"
#include "storage/raft/raft_node.h"

enum { LOG_FOUNDER = 1, LOG_BEATS = 10 /* heartbeats in an election timeout */ };

/* The owner of a member holds the lock of the directory. */
struct log_group {
	uint32_t election_ms;
	uint64_t keep_bytes;          /* of entries that only other members still need */
	struct raft_members founders; /* a store that was alone begins with these; it is LOG_FOUNDER, and the only voter */
	struct log_damage *damage;    /* damage.h; set by a log_open that fails with ERR_DAMAGED. May be NULL */
	void *ctx;
	/* Does it take an entry now, beside `in_flight` bytes? If not, the log asks again after its next answer or after log_resume. */
	bool (*takes)(void *ctx, uint64_t to, uint64_t in_flight);
	void (*send)(void *ctx, const struct raft_message *m); /* entry.bytes: a batch as on disk, without its padding */
	void (*snapshot_needed)(void *ctx, uint64_t from);     /* only a snapshot helps: install.h */
	uint64_t no_vote_until_ms;                             /* see struct raft_node_config */
};

struct log_standing {
	uint64_t id, incarnation, term, leader;
	uint64_t index;     /* applied */
	uint64_t index_term, lag, checkpoint;
	uint32_t sum;       /* of the state at that entry; 0: not known */
	uint32_t hurt;      /* a segment that is to be repaired (damage.h); 0 = none */
	bool leads;         /* and has applied all that earlier leaders have committed */
	bool over, lost_tail;
	bool stuck;         /* the disk has no room for the next entry */
	bool changing;      /* the latest members are not committed yet */

	/* Of a leader. */
	bool outrun;          /* the others have committed an entry that its own disk is still writing */
	bool held_up;         /* it could not go on without its disk, and has begun a leadership transfer by itself */
	uint64_t disk_lag_ms; /* how long after the commit its last write has ended, or the one in flight is by now if that is later */
};
struct log_standing log_standing(const struct log *log);
const struct raft_members *log_members(const struct log *log);
bool log_sure(const struct log *log); /* it leads, and no other can */
bool log_keeps_up(const struct log *log, uint64_t id); /* of a leader: this member answers, and lacks little */
enum log_room log_own_room(const struct log *log);
struct log_backlog { uint64_t pending, uncommitted; }; /* bytes of the next batch, and of the entries that a majority lacks */
struct log_backlog log_backlog(const struct log *log);

/* What the owner knows of the others. */
struct log_advice {
	uint64_t applied[RAFT_MEMBERS_MAX]; /* by each, as last heard; 0: not known */
	bool pulled;                        /* somebody takes a snapshot from here */
	bool short_of_room;                 /* the disks of a majority are filling up */
	bool one_is_short;                  /* the disk of at least one is */
	bool shy;                           /* it stands for election only where nobody else wins */
	uint32_t election_ms;               /* the shortest election timeout of all nodes; 0: its own */
};
void log_advise(struct log *log, const struct log_advice *advice);

/* Of m->entry only the bytes count. False: they are no intact batch of this store. */
bool log_receive(struct log *log, const struct raft_message *m) MUST_CHECK;
void log_resume(struct log *log, uint64_t id);
void log_disconnected(struct log *log, uint64_t id);
/* As raft_node_change and raft_node_transfer. What is pending goes first, stamped with now_ms. */
enum err log_change(struct log *log, uint64_t now_ms, enum raft_change what, uint64_t id, const char *label);
enum err log_transfer(struct log *log, uint64_t id);

/* What the file "identity" says; zeros: nothing. Incarnation 0: the store never had members. Member 0: it is alone. */
struct log_origin { uint64_t store, incarnation, member; };
enum err log_origin(struct io *io, struct log_origin *out, char text[256]) MUST_CHECK; /* ERR_IO: it cannot be read */
/* The store in this directory is no member any more: all of its log counts as committed. Takes no lock. */
enum err log_make_alone(struct io *io, char text[256]) MUST_CHECK;
