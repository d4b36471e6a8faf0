/* storage/raft/raft_impl.h: what the files of a Raft node share.
 *
 * 1. terms[0].index <= commit <= last.index, and no committed entry is ever void.
 * 2. Only the latest change of members can be void, so one earlier list is enough.
 * 3. No message leaves before the promise that it rests on is durable. */
#pragma once

#include "raft_node.h"

enum raft_role { ROLE_FOLLOWER, ROLE_POLLING, ROLE_CANDIDATE, ROLE_LEADER };

/* What a leader or a candidate knows of a member. */
struct raft_peer {
	uint64_t next, match;
	uint64_t round;    /* counts how often `next` was set back: a refusal of an earlier round says nothing new */
	uint64_t heard_ms; /* when the latest message that it has answered was sent */
	bool probing;      /* it has refused: no entries until it says yes */
	bool disconnected; /* since its last answer. Release 0.2.0 may then vote at once, so the lease does not count it */
	bool granted;
};

struct raft_node {
	struct raft_node_config config;
	struct raft_promise promise;
	enum raft_role role;
	uint64_t now_ms, random;
	uint64_t election_ms; /* when it stands */
	uint64_t beat_ms;     /* when a leader or a candidate says it again */
	uint64_t quiet_ms;    /* a leader may count on it to elect nobody before */
	uint64_t leader;

	struct buf terms;     /* struct raft_place: the base, then the first entry of each later term */
	struct raft_place last;
	uint64_t commit, stored, writes; /* writes: not answered yet */
	struct raft_members members, members_before;
	uint64_t members_index;
	struct raft_peer peers[RAFT_MEMBERS_MAX]; /* by place in `members` */

	struct { uint64_t equal, round, sent_ms; } follow; /* equal: so far its log is known to be the leader's */
	struct { uint64_t barrier, since_ms, heir, heir_ms; } lead; /* heir_ms: it hands over until then; 0 = it does not */
	bool invited;         /* to stand, by the last leader */
};

/* raft_state.c */
struct raft_place raft_base(const struct raft_node *n);
struct raft_place raft_run_of(const struct raft_node *n, uint64_t index); /* its term and where that begins; zeros: not in the log */
bool raft_entry_fits(const struct raft_entry *entry, uint64_t term_before);
void raft_note(struct raft_node *n, uint64_t index, const struct raft_entry *entry);
void raft_write(struct raft_node *n, uint64_t index, const struct raft_entry *entry);
void raft_promise(struct raft_node *n, uint64_t term, uint64_t voted_for);
void raft_send(struct raft_node *n, uint64_t to, struct raft_message m); /* in this term, unless it names one */
uint64_t raft_random(struct raft_node *n, uint32_t below);
void raft_wait(struct raft_node *n); /* for one to two election timeouts; a standby for three to four */
void raft_become(struct raft_node *n, enum raft_role role);

/* raft_lead.c */
void lead_begin(struct raft_node *n);
void lead_commit(struct raft_node *n);
void lead_beat(struct raft_node *n);
void lead_answered(struct raft_node *n, const struct raft_message *m);

/* raft_elect.c */
void elect_stand(struct raft_node *n, bool invited);
void elect_ask(struct raft_node *n);
void elect_asked(struct raft_node *n, const struct raft_message *m);
void elect_answered(struct raft_node *n, const struct raft_message *m);
