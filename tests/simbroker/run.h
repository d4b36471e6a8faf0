/* tests/simbroker/run.h: one seed: a broker on a simulated machine, producers and workers, chaos, then healing. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "scene.h"

struct sim_options {
	uint64_t seed;
	uint32_t chaos_ms; /* simulated time before the healing begins */
	int nodes;         /* 1, 3 or 5 */
	bool slow_links;   /* only the run of slow_links.h */
	bool slow_disks;   /* only the run of slow_disks.h */
	bool absences;     /* only the run of absences.h */
	bool fairness;     /* only the run of fairness.h */
	bool trace, says;  /* every call; the lines of the brokers of a cluster */
};

struct sim_result {
	uint64_t trace_hash, confirmed, settled, crashes, stops, cuts, simulated_ms;
	uint64_t seen;        /* things that clients in vnets of their own got, each their own */
	uint64_t marks[MARK_COUNT];
	char options[640];    /* what the seed meant */
	char violation[512];  /* "" = every promise held */
};

void sim_run_seed(const struct sim_options *options, struct sim_result *result);
