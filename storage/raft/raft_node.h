/* storage/raft/raft_node.h: one member of a Raft group, as a state machine without disk, network or clock. docs/adr/0002 has its rules.
 *
 *   submit, message, tick, stored -> RAFT NODE -> hooks: keep a promise, write an entry, send;   raft_node_commit -> apply
 *
 * It knows the term of each entry and none of its bytes. Messages may be lost, doubled, late and out of order. Hooks may look at the node
 * and must not change it. Times are milliseconds above 0, of a monotonic clock that also runs while the machine is suspended. */
#pragma once

#include "members.h"
#include "wire/base/err.h"

struct raft_node;

struct raft_place { uint64_t index, term; };
static inline bool place_before(struct raft_place a, struct raft_place b) { return a.term != b.term ? a.term < b.term : a.index < b.index; }

enum raft_type { RAFT_NO_ENTRY, RAFT_COMMAND, RAFT_BARRIER, RAFT_CHANGE }; /* as on disk */
struct raft_entry {
	enum raft_type type;
	uint64_t term;
	struct span bytes; /* lent, and only passed on; of a change: the members */
};

/* What a node must know after any crash. */
struct raft_promise {
	uint64_t term, voted_for;
	/* Its log may have reached this far, and the end is lost; zeros: it is whole. Until it is there again the node does not stand for
	 * election, and votes as if it had it. Its owner sets this, durably, before it cuts the damage off. */
	struct raft_place doubt;
};

enum raft_kind {
	RAFT_APPEND,    /* `entry` follows `place`; a heartbeat has none */
	RAFT_APPENDED,  /* yes: the logs are equal and durable up to place.index. No: they are not equal beyond it */
	RAFT_OFFER,     /* the leader has no entry up to `place` any more */
	RAFT_POLL,      /* would you vote in `term` for a log that ends at `place`? Changes nothing */
	RAFT_POLLED,
	RAFT_VOTE,      /* yes: the leader has handed over, so nobody waits for it */
	RAFT_VOTED,
	RAFT_TAKE_OVER,
};
struct raft_message {
	enum raft_kind kind;
	bool yes;
	uint64_t from, to, term;
	struct raft_place place;
	uint64_t commit;         /* APPEND */
	uint64_t round, sent_ms; /* APPEND; APPENDED gives them back */
	struct raft_entry entry;
};

struct raft_node_hooks {
	void *ctx;
	void (*promise)(void *ctx, const struct raft_promise *promise); /* durable before it returns */
	/* What the log had at this index and behind is void. Each call is answered by one raft_node_stored, in order; a void one too. */
	void (*write)(void *ctx, uint64_t index, const struct raft_entry *entry);
	/* A node alone needs none of the others. */
	/* Type and bytes of an entry for this member. False: it is being read, or the link is full; raft_node_resume asks again. */
	bool (*read)(void *ctx, uint64_t to, uint64_t index, struct raft_entry *out);
	void (*send)(void *ctx, const struct raft_message *message);
	/* Only a snapshot helps: pull one, and start a new node from it if raft_node_lacks it then. Said at each heartbeat. */
	void (*offer)(void *ctx, uint64_t from);
};

struct raft_node_config {
	uint64_t id;                        /* never that of an earlier member */
	uint32_t election_ms, heartbeat_ms; /* the same on all members */
	uint32_t window;                    /* entries on their way to one member */
	uint32_t seed;
	struct raft_place base;             /* the log goes on behind this entry, which is committed; zeros: from its beginning */
	struct raft_members members;        /* as of then */
	struct raft_node_hooks hooks;
};

/* A start: new, recall for each durable entry behind the base, start. The only voter leads at once, in a new term. */
struct raft_node *raft_node_new(const struct raft_node_config *config);
bool raft_node_recall(struct raft_node *n, const struct raft_entry *entry) MUST_CHECK; /* false: no log goes on like this */
void raft_node_recall_commit(struct raft_node *n, uint64_t index);                     /* so many of them are committed */
void raft_node_start(struct raft_node *n, uint64_t now_ms, const struct raft_promise *promise);
void raft_node_free(struct raft_node *n);

void raft_node_stored(struct raft_node *n);
/* False: the sender's log differs in what is committed here. Stop. */
bool raft_node_receive(struct raft_node *n, uint64_t now_ms, const struct raft_message *m) MUST_CHECK;
void raft_node_tick(struct raft_node *n, uint64_t now_ms); /* at any time; at raft_node_next_ms at the latest */
/* A connection to this member has ended. That does not prove that the member is dead, so it never shortens a lease. If the member leads,
 * this node stands as soon as the lease has run out. If this node leads, its lease does not rest on the member until it answers again. */
void raft_node_gone(struct raft_node *n, uint64_t now_ms, uint64_t id);
void raft_node_forget(struct raft_node *n, uint64_t index); /* entries up to this committed one cannot be read any more */

/* Of a leader. ERR_UNAVAILABLE: this node is none, or is handing over. */
enum err raft_node_submit(struct raft_node *n, uint64_t now_ms, enum raft_type type, struct span bytes) MUST_CHECK;
/* A member comes as a standby. ERR_AGAIN: the barrier or the last change is not committed, or too few would be there and up to date.
 * ERR_EXISTS, ERR_NOT_FOUND, ERR_TOO_BIG; ERR_INVALID_INPUT: the leader itself. */
enum raft_change { RAFT_ADD, RAFT_PROMOTE, RAFT_REMOVE };
enum err raft_node_change(struct raft_node *n, uint64_t now_ms, enum raft_change what, uint64_t id, const char *label) MUST_CHECK;
enum err raft_node_may_change(const struct raft_node *n, enum raft_change what, uint64_t id); /* what that would say */
/* To this voter once it has everything (0: the first that has); given up after an election timeout. ERR_NOT_FOUND. */
enum err raft_node_transfer(struct raft_node *n, uint64_t now_ms, uint64_t id) MUST_CHECK;
void raft_node_resume(struct raft_node *n, uint64_t now_ms, uint64_t id); /* its link is new or has room, or `read` will do now */

uint64_t raft_node_next_ms(const struct raft_node *n);
uint64_t raft_node_commit(const struct raft_node *n); /* may be ahead of what is stored here */
uint64_t raft_node_leader(const struct raft_node *n); /* 0: not known */
/* It leads, knows all that is committed, and no other has been elected, if no clock runs a quarter faster than its own. */
bool raft_node_sure(const struct raft_node *n, uint64_t now_ms);
bool raft_node_takes_work(const struct raft_node *n);             /* it leads, and is not handing over */
uint64_t raft_node_match(const struct raft_node *n, uint64_t id); /* of a leader: what is durable on this member */
bool raft_node_keeps_up(const struct raft_node *n, uint64_t id);  /* of a leader: it answers, and lacks a window at most */
bool raft_node_lacks(const struct raft_node *n, struct raft_place committed);
const struct raft_members *raft_node_members(const struct raft_node *n); /* the latest in its log */
