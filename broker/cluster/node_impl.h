/* broker/cluster/node_impl.h: the state of a cluster node, and the functions that its files share.
 *
 * Invariants, asserted at the end of each turn (node.c)
 * 1. `shard` and `log` are both set or both NULL.
 * 2. A leadership transfer is in progress only while the node has a shard. */
#pragma once

#include "broker/session/feature.h"
#include "certificate.h"
#include "conflict.h"
#include "status/currency.h"
#include "dispatch.h"
#include "leadership/elections.h"
#include "broker/links/probe.h"
#include "broker/relay/relay.h"
#include "members.h"
#include "node.h"
#include "repair.h"
#include "progress.h"
#include "storage/log/install.h"
#include "takeover.h"
#include "broker/clock/timekeeper.h"
#include "upkeep.h"

enum { PEERS_MAX = RAFT_MEMBERS_MAX + NODES_MAX };

/* Another node that the `cluster` setting or the Raft configuration names. There is one peer for each name. */
struct peer {
	struct node_address address; /* From the setting if that lists the node, otherwise from the log. */
	struct node_state last;      /* The last state that it sent. Zeros if this process has received none. */
	uint64_t dial_ms;            /* The earliest time for the next connection attempt. */
	uint64_t pause_ms;           /* The backoff after the next failure. At most half an election timeout. */
	uint64_t trouble;            /* The hash of the last problem that was logged for it, so that it is logged once. */
	char role[12], state[16];    /* The role and state that were last logged for it. */
};

/* ---- pull.c: copies one file from another node ---- */

enum { FILE_BLOB = INSTALL_KINDS, FILE_RANGE /* of a segment: repair.h */, FILE_HISTORY, FILE_HISTORY_LIST };
enum { PULL_BYTES = 1 << 20, PULL_HISTORY = 5, PULLS }; /* Pull 0 is for the log, and those in between are for blobs. */
enum pull_stage { PULL_IDLE, PULL_CHOOSE, PULL_ASKED, PULL_WRITE, PULL_SYNC, PULL_SYNC_DIR };

struct pull_order {
	struct node_file file;      /* The kind and number, and for a blob the digest and size. `offset` is the bytes written so far. */
	struct install_check check; /* Verifies a file that is not a blob. */
	uint64_t from;              /* The only member to ask, or 0 for any. */
	bool there;                 /* The blob's file exists already, and only its directory entry must be synced. */
	bool in_memory;             /* No file is written. This is for a checkpoint, which `done` finds in `check.rest`. */
	bool lacked_space;          /* Set with ERR_IO if the cause was a full disk. */
	void *ctx;
};
struct pull {
	struct pull_order order;
	/* ERR_NOT_FOUND: every other voter lacks the file, or has a damaged copy. ERR_UNAVAILABLE: some were not asked, or did not know. */
	void (*done)(struct node *n, const struct pull_order *order, enum err e);
	struct node *node;
	enum pull_stage stage;
	struct node_link *source;   /* The link to the node that is being asked. NULL if there is none, or it has ended. */
	uint64_t tried[PEERS_MAX];  /* The members that were asked. None is asked twice. */
	uint64_t asked_ms;          /* When the last request was sent. */
	uint32_t tried_count;
	uint32_t refusals;          /* How many voters among them (or `from`) certainly have no intact copy. */
	struct content_hash hash;   /* Of the blob's bytes received so far. */
	struct io_work hash_work;   /* Adds `bytes` to the hash, while they are written. */
	bool is_hashing;            /* `hash_work` is in flight, so the pull must not be changed. */
	struct buf bytes;           /* Received, and not written yet. */
	struct io_op op;
	int64_t result;             /* Of the last `op`. */
	bool busy;                  /* `op` is in flight, so the pull must not be changed. */
	int file;                   /* The temporary file `part`, or -1. It is renamed to `name` at the end. */
	char part[16], name[BLOB_LOCAL_NAME];
};

void file_name(const struct node_file *file, bool copy, char out[BLOB_LOCAL_NAME]);
void pull_begin(struct pull *p, const struct pull_order *order, void (*done)(struct node *n, const struct pull_order *order, enum err e));
void pulls_open(struct node *n);
void pulls_data(struct node *n, struct node_link *l, const struct node_msg *m);
void pulls_link_ended(struct node *n, const struct node_link *l);
void pulls_run(struct node *n);
void pulls_cancel(struct node *n); /* Waits for I/O in flight. Calls no `done`. */

/* give.c: serves the pulls of other nodes. For gives_link_ended, NULL stands for all links. */
void give_asked(struct node *n, struct node_link *l, const struct node_file *m);
void gives_link_ended(struct node *n, const struct node_link *l);
void gives_run(struct node *n);
void gives_close(struct node *n);

/* ---- snapshot.c ---- */

struct snapshot {
	bool active;              /* An attempt is running. It uses pull 0. */
	bool cleared;             /* Copies left by an earlier process have been deleted. No attempt starts before that. */
	uint64_t from;            /* The member that gives the checkpoint for this attempt. */
	struct install_plan plan; /* The files that this attempt still needs. */
	struct buf refused;       /* An array of uint32_t: a segment's number, once for each time that no node had it intact. */
	uint64_t retry_ms;        /* The earliest time for the next attempt. */
	uint64_t pause_ms;        /* The current backoff between attempts. */
};
/* Starts to pull a snapshot. Raft calls this, and so does snapshot_tick if the node has no log. */
void snapshot_needed(void *ctx, uint64_t from);
void snapshot_tick(struct node *n);
void snapshot_forget(struct node *n);

/* ---- history_copy.c ---- */

struct history_copy {
	enum { COPY_IDLE, COPY_LISTING, COPY_FILES } stage;
	uint64_t from, index;      /* The member that gives its history, as of this log entry. */
	bool sealed;               /* This node's own files up to that entry are closed. */
	uint64_t ticket;           /* Of the request for its list of files. */
	uint64_t asked_ms, due_ms; /* When the last file was asked for, and the earliest time for the next step. */
	bool tidied;               /* Leftovers of an earlier process are deleted. */
};
void history_fill_state(struct node *n);
uint32_t history_flags(const struct node *n); /* NODE_LACKS_HISTORY, NODE_HISTORY_AT_LIMIT, or 0 */
/* Has this member a part of the history that no other connected member has? */
bool history_is_only_on(const struct node *n, const char *name);
void history_list_asked(struct node *n, struct node_link *l, const struct node_file *m);
void history_list_arrived(struct node *n, const struct node_link *l, const struct node_msg *m);
void history_copy_run(struct node *n);
void history_copy_forget(struct node *n);
uint32_t nodes_unpurged(const struct shard *s, uint32_t below, char names[256]); /* shard_cluster.unpurged */

/* ---- copies.c, spread.c: blobs ---- */

struct copies {
	struct map64 by_number;      /* All jobs, by blob number. Each is in exactly one of the next four chains. */
	struct chain urgent, later;  /* Jobs that wait for a pull. A client or the leader is waiting for the urgent ones. */
	struct chain resting;        /* Jobs that wait to be retried, earliest first. */
	struct chain running;        /* Jobs that have a pull. */
	struct chain missing;        /* Jobs for blobs in the index that were found absent or damaged. */
	struct chain arriving;       /* Jobs for blobs whose records were applied before their bytes arrived, oldest first. */
	uint64_t cursor;             /* How far the scan of the blob index has come. */
	uint64_t required;           /* The number of jobs that must finish before this node reports NODE_WHOLE. */
	uint64_t goal;               /* The leader's applied index when this node first heard from it, or 0 until then. */
	bool index_scanned;          /* Every blob in the index has been checked since the store was opened. */
	uint32_t synced;             /* How many blob directories have been synced. The scan starts after all of them. */
	struct { uint64_t term, index, decided, next_ms; uint32_t dir; } sweep; /* The search for orphaned files. Idle if `decided` is 0. */
	struct io_op op;             /* Removes or syncs `name`. */
	char name[BLOB_LOCAL_NAME];
	bool busy;                   /* `op` is in flight. */
};
void copies_followed(struct shard *s, const struct log_record *record);
enum err copies_here(struct shard *s, const struct blob *b);
void copies_damaged(struct shard *s, const struct blob *b);
void copies_take(struct node *n, const struct node_link *l, const struct node_file *m);
uint64_t copies_index(const struct node *n); /* every blob that was added up to this entry is durable here */
bool copies_complete(const struct node *n);
void copies_run(struct node *n);
void copies_forget(struct node *n);

/* On the leader: returns true once a majority has stored this new blob. Until then it asks the other members to pull it. */
bool spread_done(struct shard *s, const struct blob_key *key, uint64_t size);
void spread_taken(struct node *n, const struct node_link *l, uint64_t number);
void spreads_forget(struct node *n, uint64_t below);

/* ---- the node ---- */

/* A leader prepares its clients in two stages (move.c), drains its shard, and then starts Raft's leadership transfer. */
enum transfer_stage { TRANSFER_NONE, TRANSFER_WANTED, TRANSFER_CALLS, TRANSFER_QUIET, TRANSFER_MOVED, TRANSFER_DRAINING, TRANSFER_STARTED };

struct node {
	struct node_config config;
	struct node_address self;      /* This node's entry in the `cluster` setting. */
	struct io *io;
	struct shard_cluster cluster;  /* The callbacks through which the shard reaches this node. */
	struct log_group group;        /* The settings and callbacks through which the log reaches this node. */
	struct shard *shard;           /* NULL if the node has no store, or one that does not open. */
	struct log *log;               /* The shard's log. NULL exactly if `shard` is. */
	struct log_standing standing;  /* The Raft status as of this turn. Without a log, only `index` may be set. */
	struct node_state state;       /* What this node sends to the others about itself. */
	uint64_t now_ms;               /* The monotonic time of this turn. */
	uint64_t tick_ms;              /* When the periodic work runs next. 0: at once. */
	uint64_t state_ms;             /* When `state` is sent next, even if it has not changed. 0: at once. */
	uint64_t pulled_ms;            /* Until then another node may be pulling a snapshot, so the log keeps its segments. */
	bool more;                     /* There is work left, so the next turn must not wait for I/O. */
	bool reopen;                   /* The store is closed and opened again at the end of this turn. */
	bool stopping, stopped;        /* node_stop was called, and has finished. `stopped` implies `stopping`. */
	uint64_t drain_until_ms;       /* A follower that is stopping waits until then for its relayed clients; 0 if it had none. */
	bool clock_off;                /* This wall clock disagrees with most others, so the node campaigns only as a last resort. */
	bool removed;                  /* The last leader that it heard from does not list it as a member. */
	/* The leadership transfer: its stage, the transfer target (0: any voter), and the deadline of that stage. `cause` is an
	 * enum election_cause if the node has decided on the transfer itself, and otherwise 0. */
	struct { enum transfer_stage stage; uint64_t target, until_ms; uint8_t cause; } transfer;
	uint32_t shortest_ms;          /* The shortest election timeout of the connected nodes. It sets the pace of ticks and states. */
	struct { uint32_t stored_ms; uint64_t save_ms; } timeout; /* What the file "election" has, and the earliest time to rewrite it. */
	struct {
		uint64_t look_ms;          /* when the moving clients are looked at next; 0 if there are none */
		uint64_t subscriptions, subscriptions_until_ms; /* that the last leader has sent away; for how long that is news */
	} moves;
	/* The one connection whose request to change a member is in progress, and its deadline. 0: there is none. */
	struct { struct io_conn conn; uint64_t until_ms; } change;
	/* On a leader: for how long its disk has been behind since its last quick write, and when that was last updated. */
	struct { uint64_t behind_ms, looked_ms; } slow_disk;
	/* Whether this node is cordoned, and its last failure to store that. On a leader: the earliest time to repeat an order. */
	struct { bool is_set, must_change; int failure; uint64_t order_ms; } cordon;
	uint64_t serves_since_ms;      /* When this node last started to serve as the leader. */
	uint64_t logged_term;          /* The latest term whose leader was logged. It never decreases. */
	uint64_t snapshots_total, pulled_bytes_total; /* Metrics. */

	struct links links;
	struct relay relay;
	struct probe probe;
	struct dispatch dispatch;
	struct progress progress;
	struct peer peers[PEERS_MAX];  /* Never includes this node. */
	uint32_t peer_count;           /* At most PEERS_MAX, because each peer is in the setting or in the configuration. */
	struct pull pulls[PULLS];
	uint64_t tickets;              /* The last number given to a file request. Replies carry it, so late ones can be ignored. */
	struct chain gives;            /* The files that other nodes are pulling (give.c). */
	struct chain spreads;          /* On the leader: the new blobs that no majority has stored yet (spread.c). */
	struct snapshot snapshot;
	struct history_copy history;
	struct repair repair;
	struct copies copies;
	struct timekeeper time;
	bool logged_clock;             /* It has logged that this node's wall clock is ignored. */
	uint64_t certificate_note_ms;  /* The certificate's expiry is not logged again before this time. */
	struct vote_plan plan;
	struct founding founding;
	struct lineage lineage;
	struct known_names names;
	struct health health;
	struct elections elections;
	struct currency currency;
	struct upkeep upkeep;
	struct announced announced;
	struct buf urls;               /* Holds the result of front_nodes until its next call. */
	struct { char name[NODE_NAME]; uint64_t seen_ms; } last_leader; /* For error messages. "": none since this node started. */
};

/* node.c */
static inline struct node *node_of(const struct shard *s) { return CONTAINER_OF((uintptr_t)s->config.cluster, struct node, cluster); }
void node_note(const struct node *n, enum shard_level level, const char *event, const char *format, ...) PRINTF_LIKE(4, 5);

/* peers.c. The links that these return are open, and lead to a node of this cluster. */
void peers_open(struct node *n);
bool link_counts(const struct node *n, const struct node_link *l);
struct node_link *link_to(const struct node *n, uint64_t id);
struct node_link *link_named(const struct node *n, const char *name);
struct node_link *link_with(const struct node *n, uint32_t flags); /* Of several, that of the latest term. */
bool peer_is_foreign(const struct node *n, const struct peer *p);
uint32_t peers_format(const struct shard *s); /* for shard_cluster.format */
void peers_list(struct node *n);
void peers_tick(struct node *n);
void peers_send_state(struct node *n);
void peers_send_order(struct node_link *l, uint32_t flag); /* One state with this additional flag. */

/* roster.c */
const struct raft_member *roster_named(const struct node *n, const char *name); /* Of two members with that name, the voter. */
bool roster_may_serve(const struct node *n);
bool roster_may_vote(const struct node *n, const char *name); /* Also true while this node has no log. */
void move_alone(struct conn *c);                                   /* shard_cluster.move */
void moves_run(struct node *n);                                    /* Takes a transfer from TRANSFER_WANTED to TRANSFER_MOVED. */
void moves_end(struct node *n);                                    /* Right before shard_stop. */
void moves_expect(struct node *n, uint32_t subscriptions);         /* A leader has said that it sends so many away. */
void moves_await(struct node *n);                                  /* This node has begun to lead. */
enum err roster_begin_transfer(struct node *n, const char *name);  /* Starts a leadership transfer. "": to any voter. */
uint64_t roster_transfer_target(const struct node *n, const char *name); /* Its id, or 0 if it should not lead now. "": any voter. */
uint64_t roster_successor(const struct node *n); /* For a leader that cannot go on: any voter, and as the last resort a cordoned one. */
enum err roster_transfer_to(struct node *n, uint64_t id);          /* roster_begin_transfer with a result of these two. */
void roster_tick(struct node *n);
enum err roster_request(struct conn *c, const struct msg_request *m, uint32_t correlation);

/* full_disk.c. On the leader: starts a leadership transfer if its disk is filling up and a majority of the voters have clearly more space.
 * Returns true while that holds, and the caller then makes new work wait. `sample_now` asks the file system instead of using the log's
 * sample, which can be a second old. */
bool full_disk_transfers(struct node *n, bool sample_now);

void slow_disk_tick(struct node *n); /* slow_disk.c */

/* cordon.c */
void cordon_load(struct node *n);
void cordon_store(struct node *n); /* Carries out the latest order. Never within a callback. */
void cordon_hear(struct node *n, const struct node_state *state); /* Of a node of this cluster. */
/* On the leader: cordons or uncordons a member. ERR_AGAIN until that node has stored it. Sets *text for a refusal. */
enum err cordon_order(struct node *n, const char *name, bool cordoned, const char **text);
void cordon_hand_over(struct node *n); /* On the leader: starts a transfer if it is cordoned, and a node that is not can lead. */

/* timeout.c */
void timeout_load(struct node *n); /* Before the store is opened. */
void timeout_save(struct node *n); /* Before the log answers a leader, and at each tick. */

/* front.c */
enum err front_admit(const struct request *r);
void front_probed(struct node *n, const struct node_link *l); /* the link of a probe has ended */
void front_turn(struct node *n); /* after links_read */
struct span front_nodes(const struct conn *c);
struct span front_url(const char *urls, const struct conn *c);

/* view.c */
void view_reply(struct conn *c, uint32_t correlation);
void view_metrics(struct shard *s, struct figures *out);
const struct node_row *view_row(const struct node_report *report, const char *name);
void view_share(struct node *n); /* puts the leader's report into this node's state */
void view_tick(struct node *n);
