/* tests/simbroker/rewind.h: seeds in which history is rewound by `restore` and `recover`, on one node or in a cluster.
 *
 * rewind.c runs the brokers and their operator. rewind_clients.c has the clients, which outlive every rewind, and checks:
 *   R1 no task id, lease, session address or redrive number is issued twice   R2 task ids lie above those of the backup, below 2^48
 *   R3 a waiter gets its own result, or NOT_FOUND after a rewind              R4 in the end no client waits
 * The ledger of the other seeds allows no loss, so these have a world of their own. */
#pragma once

#include "run.h"

enum { REWIND_EVERY = 4 }; /* one seed in so many has such a run after its usual one */

struct rewind_clients;

/* What the operator tells the checks. */
struct rewind_facts {
	uint64_t rewinds; /* so far */
	uint64_t floor;   /* a task id that the store has in its present history */
};

struct rewind_clients *rewind_clients_new(struct scene *scene, const struct rewind_facts *facts);
uint64_t rewind_clients_confirmed(const struct rewind_clients *c); /* how many tasks */
uint64_t rewind_clients_newest(const struct rewind_clients *c);    /* the id that was confirmed last */
bool rewind_clients_idle(const struct rewind_clients *c);

/* Adds its marks, its trace and its violation to *result. */
void sim_rewind_seed(const struct sim_options *options, struct sim_result *result);
