/* tests/simbroker/cluster_time.h: wrong clocks in a cluster, and what must hold in spite of them.
 *
 *  W1  a new leader continues the log's time. It may be late by the delay of a message, and is never early. Only if no node has kept the
 *      time may it be off by as much as the majority's clocks were
 *  W2  the leader's date is that of the majority */
#pragma once

#include "tests/sim/io_sim.h"

struct cluster;
struct machine;

struct cluster_time {
	uint64_t jumps_ms;            /* of all wall clocks together, either way */
	bool skewed, wrong;           /* any clock is off by seconds; those of a minority are off by hours or days */
	bool served;                  /* the next three are set */
	int64_t last, lowest, highest; /* the log's time minus the world's, at takeovers */
	uint64_t told_ns[SIM_NODES_MAX]; /* since when this process has led or heard a leader; 0: it has not */
	uint64_t started_ns[SIM_NODES_MAX];
	int64_t skew_ms[SIM_NODES_MAX];
};

void time_skew(struct cluster *x);   /* a harm */
int time_wrong(struct cluster *x);   /* another; returns the node */
void time_started(struct machine *m);
void time_taken_over(struct machine *m);
void time_turned(struct machine *m);
