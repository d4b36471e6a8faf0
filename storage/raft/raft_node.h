/* storage/raft/raft_node.h: one member of a Raft group, as a state machine without disk, network or clock. docs/adr/0002 has its rules.
 *
 *   submit, receive, tick, stored -> RAFT NODE -> hooks: save the hard state, write an entry, send;   raft_node_commit -> apply
 *
 * Names follow Ongaro's dissertation. The node knows the term of each entry, but not its bytes. Messages may be lost, duplicated, delayed
 * and reordered. Hooks may read the node and must not change it. Times are milliseconds above 0, on a monotonic clock that also runs
 * while the machine is suspended. */
#pragma once

#include "members.h"
#include "wire/base/err.h"

struct raft_node;

/* Identifies a log entry. */
struct raft_position { uint64_t index, term; };

/* True if a log that ends at `a` is less up to date than one that ends at `b`. */
static inline bool position_before(struct raft_position a, struct raft_position b)
{
	return a.term != b.term ? a.term < b.term : a.index < b.index;
}

/* The values are stored on disk. A barrier is the no-op entry that starts a leader's term. A change is a configuration entry. */
enum raft_type { RAFT_NO_ENTRY, RAFT_COMMAND, RAFT_BARRIER, RAFT_CHANGE };
struct raft_entry {
	enum raft_type type; /* RAFT_NO_ENTRY only in a message that carries no entry. */
	uint64_t term;       /* The term in which a leader created it. Not 0, and not below the term of the previous entry. */
	struct span bytes;   /* Borrowed. Raft reads them only for RAFT_CHANGE, where they are the encoded members. */
};

/* The state that must survive any crash. */
struct raft_hard_state {
	uint64_t term;      /* The current term. It never decreases. */
	uint64_t voted_for; /* The candidate that has this node's vote in `term`, or 0. Once set, it changes only with the term. */
	/* The last entry this node may have had before damage cut its log; zeros if none. Until it has that entry again it must not
	 * campaign, and votes as if it still had it. The owner saves this durably before it cuts off the damaged tail. */
	struct raft_position lost_up_to;
};

/* The values are sent between nodes. */
enum raft_kind {
	RAFT_APPEND,          /* AppendEntries: `entry` follows `position`. A heartbeat has no entry. */
	RAFT_APPEND_REPLY,    /* Yes: the logs match and are durable up to position.index. No: they do not match beyond it. */
	RAFT_SNAPSHOT_NEEDED, /* The leader has compacted its log up to `position`. Replaces InstallSnapshot: the follower pulls. */
	RAFT_PRE_VOTE,        /* Would you vote in `term` for a log that ends at `position`? Changes no state. */
	RAFT_PRE_VOTE_REPLY,  /* Yes carries the requested term, no carries the sender's current term. */
	RAFT_VOTE,            /* RequestVote. Yes: this is a leadership transfer, so voters need not wait for the old leader's lease. */
	RAFT_VOTE_REPLY,      /* Yes: the vote is granted and durable. */
	RAFT_TIMEOUT_NOW,     /* The leader has stepped down, and asks the transfer target to campaign at once. */
};
struct raft_message {
	enum raft_kind kind;
	bool yes;                      /* Its meaning depends on `kind`. */
	uint64_t from, to;             /* Member ids. */
	uint64_t term;                 /* The sender's current term, except in a pre-vote and its grant, which name the next term. */
	struct raft_position position; /* Its meaning depends on `kind`. */
	uint64_t commit;               /* APPEND: the leader's commit index. */
	uint64_t round, sent_ms;       /* APPEND: the leader's probe round and clock. APPEND_REPLY echoes them. */
	struct raft_entry entry;       /* APPEND: at most one entry. */
	uint32_t election_ms;          /* The sender's election timeout, which the receiver's owner fills in. 0: the receiver's. */
};

struct raft_node_hooks {
	void *ctx;
	/* The hard state must be durable when this returns. */
	void (*save_hard_state)(void *ctx, const struct raft_hard_state *hard_state);
	/* Writes an entry, and discards what the log had at this index and after it. The owner answers each call with one
	 * raft_node_stored, in order, even if the entry has been discarded since. */
	void (*write)(void *ctx, uint64_t index, const struct raft_entry *entry);

	/* A group of one member does not need the remaining hooks. */

	/* Reads the type and bytes of an entry for member `to`. Returns false if the entry is still being read or the link is full. The
	 * owner then calls raft_node_resume later. */
	bool (*read)(void *ctx, uint64_t to, uint64_t index, struct raft_entry *out);
	void (*send)(void *ctx, const struct raft_message *message);
	/* The leader no longer has the entries that this node needs. The owner pulls a snapshot, and starts a new node from it if
	 * raft_node_lacks is still true then. Called again at each heartbeat. */
	void (*snapshot_needed)(void *ctx, uint64_t from);
};

struct raft_node_config {
	uint64_t id;                 /* Not 0, and never the id of an earlier member. */
	uint32_t election_ms;        /* The minimum election timeout. Members may differ. */
	uint32_t heartbeat_ms;       /* The heartbeat interval. Above 0, and below the election_ms of every member. */
	uint32_t window;             /* The most unacknowledged entries in flight to one member. Above 0. */
	uint32_t seed;               /* Seeds the randomized election timeout. */
	struct raft_position base;   /* The snapshot's last included entry, which is committed. Zeros without a snapshot. */
	struct raft_members members; /* The configuration as of `base`. */
	struct raft_node_hooks hooks;
	uint64_t no_vote_until_ms;   /* If election_ms was longer before this start: when a lease that counts on that has ended. */
};

/* To start a node, call raft_node_new, raft_node_restore for each durable entry after the base, and raft_node_start. The only voter of
 * a group becomes leader at once, in a new term. */
struct raft_node *raft_node_new(const struct raft_node_config *config);
bool raft_node_restore(struct raft_node *n, const struct raft_entry *entry) MUST_CHECK; /* False: the entry cannot follow the last one. */
void raft_node_restore_commit(struct raft_node *n, uint64_t index); /* The restored entries up to `index` are known to be committed. */
void raft_node_start(struct raft_node *n, uint64_t now_ms, const struct raft_hard_state *hard_state);
void raft_node_free(struct raft_node *n);

void raft_node_stored(struct raft_node *n); /* The oldest unanswered write is durable. */
/* Returns false if the sender's log contradicts an entry that is committed here, or if it also leads in this term. The owner must stop. */
bool raft_node_receive(struct raft_node *n, uint64_t now_ms, const struct raft_message *m) MUST_CHECK;
void raft_node_tick(struct raft_node *n, uint64_t now_ms); /* Call it at any time, and no later than raft_node_next_ms. */
/* A connection to this member has ended. That does not prove that the member is dead, so it never shortens a lease. If the member leads,
 * this node campaigns as soon as the lease has expired. If this node leads, its lease does not count the member until it replies again. */
void raft_node_disconnected(struct raft_node *n, uint64_t now_ms, uint64_t id);
void raft_node_set_heartbeat(struct raft_node *n, uint32_t heartbeat_ms); /* For a member with a shorter election timeout. */
void raft_node_forget(struct raft_node *n, uint64_t index); /* Log compaction: entries up to this committed one can no longer be read. */

/* These are for the leader. They return ERR_UNAVAILABLE if this node is not the leader, or is transferring the leadership. */
enum err raft_node_submit(struct raft_node *n, uint64_t now_ms, enum raft_type type, struct span bytes) MUST_CHECK;
/* Changes the configuration by one member. A new member starts as a standby. Errors:
 *   ERR_AGAIN          the barrier or the previous change is not committed, or the new voters would have no up-to-date quorum
 *   ERR_EXISTS         it is a member (RAFT_ADD) or a voter (RAFT_PROMOTE) already
 *   ERR_NOT_FOUND      it is not a member
 *   ERR_TOO_BIG        the group has RAFT_MEMBERS_MAX members
 *   ERR_INVALID_INPUT  `id` is 0 or the leader itself */
enum raft_change { RAFT_ADD, RAFT_PROMOTE, RAFT_REMOVE };
enum err raft_node_change(struct raft_node *n, uint64_t now_ms, enum raft_change what, uint64_t id, const char *label) MUST_CHECK;
enum err raft_node_may_change(const struct raft_node *n, enum raft_change what, uint64_t id); /* What raft_node_change would return. */
/* Transfers the leadership to voter `id` once its log is complete, or with 0 to the first such voter. The transfer is abandoned after an
 * election timeout. Returns ERR_NOT_FOUND if there is no such other voter. */
enum err raft_node_transfer(struct raft_node *n, uint64_t now_ms, uint64_t id) MUST_CHECK;
/* Resumes replication to a member: its link is new or has capacity again, or the `read` hook can now succeed. */
void raft_node_resume(struct raft_node *n, uint64_t now_ms, uint64_t id);

uint64_t raft_node_next_ms(const struct raft_node *n); /* When the next timer is due. */
uint64_t raft_node_commit(const struct raft_node *n);  /* The commit index. It may be ahead of what is durable on this node. */
uint64_t raft_node_leader(const struct raft_node *n);  /* The leader's id, or 0 if it is not known. */
/* True if this node leads, has committed an entry of its term, and no other leader can have been elected. That assumes that no other
 * clock runs more than a quarter faster than its own. */
bool raft_node_has_lease(const struct raft_node *n, uint64_t now_ms);
bool raft_node_accepts_entries(const struct raft_node *n);        /* It leads, and is not transferring the leadership. */
uint64_t raft_node_match(const struct raft_node *n, uint64_t id); /* On the leader: the member's match index. */
bool raft_node_keeps_up(const struct raft_node *n, uint64_t id);  /* On the leader: the member replies, and lags by at most a window. */
bool raft_node_lacks(const struct raft_node *n, struct raft_position committed); /* True if this entry is not in the log or snapshot. */
const struct raft_members *raft_node_members(const struct raft_node *n);         /* The latest configuration, committed or not. */
