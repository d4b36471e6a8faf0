/* tests/simbroker/cluster.h: three or five brokers in the place of one. The clients and their checkers are the same.
 *
 * cluster.c runs the processes, cluster_chaos.c adds what only a cluster can suffer, cluster_check.c looks inside: K1 to K7. */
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
	struct io *io;          /* NULL: no process */
	struct node *node;
	struct shard *shard;
	bool stops, serves;
	uint64_t serves_ns;     /* since when */
	uint64_t freeze_ms;     /* between two sends of one turn */
	bool wipes, loses_file; /* before its next start */
	uint64_t rotted_ms;     /* when its disk was last damaged; 0: never */

	/* cluster_check.c */
	uint64_t id, term, voted_for, checked, durable;
	uint32_t unsealed;
};

struct cluster {
	struct scene *scene;
	int count;
	struct machine machines[MACHINES_MAX];
	struct shard_config (*settings)(void *ctx, struct io *io);
	void *ctx;
	bool says;              /* the lines of the brokers are printed */
	bool formed, healed;
	uint64_t keep_bytes;
	struct cluster_time time;

	/* cluster_chaos.c */
	int frail;              /* it, and with five the next, may lose what is on their disks */
	uint32_t harms;         /* bits: which are in play */
	uint32_t harm_every_ms;
	struct link operator;

	/* cluster_check.c */
	struct map64 hashes, states, leaders, blobs;
};

void cluster_open(struct cluster *x); /* scene, count, settings and ctx are set */
void cluster_crash(struct cluster *x, int node, enum sim_crash_pattern pattern);
int cluster_any(struct cluster *x);   /* half the time the leader */
const char *cluster_label(int node);

void chaos_begin(struct cluster *x);
void chaos_before_start(struct machine *m);
void chaos_on_send(void *machine, void *conn);
void chaos_heal(struct cluster *x);
static inline bool is_frail(const struct cluster *x, int node) { return (node - x->frail + x->count) % x->count < x->count / 2; }

void check_start(struct machine *m);
void check_turn(struct machine *m);
void check_send(const struct machine *m, const struct conn *c);
bool check_whole(const struct cluster *x); /* all run, vote and have everything */
void check_disks(struct cluster *x);
