/* storage/raft/raft_impl.h: the state of a Raft node, and the functions that its files share.
 *
 * Invariants. Messages and log contents that would break one are rejected first, so a failed assertion is always a bug in this code.
 * 1. base.index <= commit_index <= last.index, and a committed entry is never discarded (raft_check, raft_track_entry).
 * 2. A leader changes the configuration only once the previous change is committed (propose). So only the latest change can be
 *    discarded, and one earlier configuration is enough.
 * 3. No message is sent before the hard state that it depends on is durable (raft_send).
 * 4. The term never decreases, and a node votes for at most one candidate in a term (raft_save_hard_state).
 * 5. A leader only appends to its log (raft_track_entry). */
#pragma once

#include "raft_node.h"

enum raft_role { ROLE_FOLLOWER, ROLE_PRE_CANDIDATE, ROLE_CANDIDATE, ROLE_LEADER };

/* What a leader or a candidate knows about one member. Each change of role resets it. */
struct raft_peer {
	uint64_t next_index;    /* The next entry to send. On a leader, match_index < next_index <= last.index + 1. */
	uint64_t match_index;   /* The member's log matches and is durable up to here. It decreases only if the member has lost entries. */
	uint64_t round;         /* Counts how often next_index was set back. A rejection from an earlier round is stale, and is ignored. */
	uint64_t acked_sent_ms; /* When the leader sent the latest message that the member has answered. It never decreases. */
	uint32_t election_ms;   /* The member's election timeout as of that answer. 0: the leader's. */
	bool probing;           /* The match index is unknown. The member gets only heartbeats until it accepts one of this round. */
	/* A connection has ended since its last reply. A member of version 0.2.0 may then vote at once, so the lease does not count it. */
	bool disconnected;
	bool vote_granted;      /* It has granted the current pre-vote or vote. */
};

struct raft_node {
	struct raft_node_config config;    /* Constant after raft_node_new, except for heartbeat_ms. */
	struct raft_hard_state hard_state; /* After raft_node_start, its term is at least last.term. */
	enum raft_role role;               /* Only raft_set_role changes it. */
	uint64_t now_ms;                   /* The time of the event that is being handled. */
	uint64_t random;                   /* The state of the generator for election timeouts. */
	uint64_t election_due_ms;          /* When this node campaigns, unless it hears from a leader first. A leader does not use it. */
	uint64_t heartbeat_due_ms;         /* When a leader sends its next heartbeat, or a candidate repeats its requests. */
	uint64_t no_vote_until_ms;         /* Until then a leader's lease may count on this node, so it votes only in a transfer. */
	uint64_t leader;                   /* The leader of the current term, or 0. It is config.id exactly in ROLE_LEADER. */

	struct buf terms;          /* An array of struct raft_position, never empty: the base, then the first entry of each later term. */
	struct raft_position last; /* The last entry of the log, durable or not. Equal to the base if the log is empty. */
	uint64_t commit_index;     /* The highest entry known to be committed. It never decreases. */
	uint64_t durable_index;    /* The log is durable on this node up to here. At most last.index. */
	uint64_t pending_writes;   /* Calls of the `write` hook that raft_node_stored has not answered yet. */

	struct raft_members members;              /* The latest configuration in the log. It applies before it is committed. */
	struct raft_members members_before;       /* The previous configuration. Valid only if members_index is not 0. */
	uint64_t members_index;                   /* The entry that set `members`, or 0 if that can no longer be discarded. */
	struct raft_peer peers[RAFT_MEMBERS_MAX]; /* Indexed by the slot in `members`. */

	/* A follower's state for its current leader. All zeros in other roles. */
	struct {
		uint64_t match_index; /* This log is known to match the leader's up to here. At most last.index. */
		uint64_t round;       /* From the last accepted APPEND, to be echoed in replies. */
		uint64_t sent_ms;     /* The latest leader's time of any accepted APPEND, to be echoed in replies. */
	} follow;
	/* A leader's state. All zeros in other roles. */
	struct {
		uint64_t barrier_index;     /* The first entry of its term. It commits by counting replicas only from here on. */
		uint64_t since_ms;          /* When it was elected. */
		uint64_t transfer_target;   /* During a leadership transfer, the voter that is to lead next. 0: any voter. */
		uint64_t transfer_until_ms; /* When the transfer is abandoned. 0 if there is none. No entry is accepted meanwhile. */
	} lead;
	bool by_transfer; /* This campaign was started by RAFT_TIMEOUT_NOW. It skips the pre-vote, and voters ignore the lease. */
};

/* raft_state.c */
void raft_check(const struct raft_node *n); /* Asserts the invariants of a started node, in constant time. */
struct raft_position raft_base(const struct raft_node *n);
/* Returns the term of entry `index`, and the first index of that term in the log. Zeros if the entry is not in the log. */
struct raft_position raft_term_start(const struct raft_node *n, uint64_t index);
bool raft_entry_is_valid(const struct raft_entry *entry, uint64_t term_before);
/* Makes a valid entry the last of the log, and discards the entries from `index` on. raft_write also has it written to disk. */
void raft_track_entry(struct raft_node *n, uint64_t index, const struct raft_entry *entry);
void raft_write(struct raft_node *n, uint64_t index, const struct raft_entry *entry);
void raft_save_hard_state(struct raft_node *n, uint64_t term, uint64_t voted_for);
void raft_send(struct raft_node *n, uint64_t to, struct raft_message m); /* If m.term is 0, it is set to the current term. */
uint64_t raft_random(struct raft_node *n, uint32_t below);
void raft_reset_election_timer(struct raft_node *n); /* To between one and two election timeouts; on a standby, three and four. */
void raft_set_role(struct raft_node *n, enum raft_role role);

/* raft_lead.c */
void lead_begin(struct raft_node *n);
void lead_commit(struct raft_node *n);
void lead_heartbeat(struct raft_node *n);
void lead_on_append_reply(struct raft_node *n, const struct raft_message *m);

/* raft_elect.c */
void elect_campaign(struct raft_node *n, bool by_transfer);
void elect_request_votes(struct raft_node *n);
void elect_on_vote_request(struct raft_node *n, const struct raft_message *m);
void elect_on_vote_reply(struct raft_node *n, const struct raft_message *m);
