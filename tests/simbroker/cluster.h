/* tests/simbroker/cluster.h: three or five brokers in the place of one. The clients and their checkers are the same.
 *
 * cluster.c runs the processes, cluster_chaos.c adds what only a cluster can suffer, cluster_check.c looks inside: K1 to K7, K10 to K14.
 * cluster_members.c lets the cluster grow and shrink, and checks K8 and K9. */
#pragma once

#include "broker/cluster/node_impl.h"
#include "cluster_time.h"
#include "link.h"

enum { MACHINES_MAX = 5, ELECTION_MS = 200, LEADER_NONE = -1 };

struct machine {
	struct cluster *cluster;
	int number;
	char name[2];
	uint16_t port;
	int listed;             /* its setting `cluster` has so many of the machines, from the first on */
	struct io *io;          /* NULL: no process */
	struct node *node;
	struct shard *shard;
	struct io_vtable relay_calls; /* the relay's, with a `send` that is watched */
	void (*relay_send)(struct io *io, struct io_conn conn, struct span bytes);
	bool stops, serves;
	uint64_t serves_ns;     /* since when */
	uint64_t freeze_ms;     /* between two sends of one turn */
	bool wipes, loses_file; /* before its next start */
	uint64_t rotted_ms;     /* when its disk was last damaged; 0: never */

	/* cluster_check.c */
	uint32_t turns_without_lease; /* in a row, at whose end it still served */
	uint64_t id, term, voted_for, checked;
	uint64_t kept;          /* the last entry that was both applied and durable */
	struct { uint64_t ms, index; } owed; /* at that time, a leader had applied this entry; ms 0: none is watched */
	uint32_t unsealed;
	bool is_cordoned;       /* as of its last turn */
};

struct cluster {
	struct scene *scene;
	int count;
	struct machine machines[MACHINES_MAX];
	struct shard_config (*settings)(void *ctx, struct io *io);
	void *ctx;
	bool says;              /* the lines of the brokers are printed */
	uint64_t seed;
	bool grows, shrinks;    /* it begins as one node; the operator removes any node */
	uint64_t resize_ns;     /* from then on */
	bool formed, healed;
	uint64_t keep_bytes;
	struct cluster_time time;

	/* cluster_chaos.c */
	int frail;              /* it, and with five the next, may lose what is on their disks */
	uint32_t harms;         /* bits: which are in play */
	uint32_t harm_every_ms;
	struct link operator;
	uint64_t failing_reads[3]; /* the numbers of the reads that were last chosen to fail */

	/* cluster_check.c */
	struct map64 hashes, states, leaders, synced;
	struct map64 disks;     /* member id -> its struct sim_disk, also after that was replaced */
	uint64_t applied;       /* the highest index on any node */
	uint64_t confirmed;     /* the same of the nodes that served */
};

void cluster_open(struct cluster *x); /* scene, count, settings and ctx are set */
void cluster_crash(struct cluster *x, int node, enum sim_crash_pattern pattern);
uint64_t cluster_unsynced(const struct machine *m); /* entries that it has applied, and that are not durable on it */
int cluster_any(struct cluster *x);   /* half the time the leader */
const char *cluster_label(int node);

void chaos_begin(struct cluster *x);
void chaos_before_start(struct machine *m);
void chaos_on_send(void *machine, void *conn);
void chaos_heal(struct cluster *x);
static inline bool is_frail(const struct cluster *x, int node) { return (node - x->frail + x->count) % x->count < x->count / 2; }

void members_plan(struct cluster *x);
int members_listed(struct cluster *x, int node);
void members_found(struct cluster *x); /* runs until the store is due, or with `grows` or `shrinks` until it is served */
void members_slow_copies(struct cluster *x);
void members_turn(struct machine *m);
int members_missing(struct cluster *x); /* a machine that the leader does not list; -1: none */
void members_drill(struct cluster *x);

void check_start(struct machine *m);
void check_cordon(struct machine *m);
void check_turn(struct machine *m);
void check_send(const struct machine *m, const struct conn *c);
bool check_whole(const struct cluster *x); /* all run, vote and have everything */
void check_disks(struct cluster *x);
