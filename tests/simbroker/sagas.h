/* tests/simbroker/sagas.h: orders that submit a child and become dead letters, every second one after a marked refund. Every third one
 * ends with an uncancellable step, which must change nothing. Their children fail too. An operator keeps redriving both queues, and
 * now and then forces the retry of a refunded order.
 *
 *  G1  A confirmed mark is in every later read of the journal.
 *  G2  A refunded order runs again only after a forced retry, and its journal says so.
 *  G3  A child that has failed after its parent's refund never runs again.
 *  G4  Every other order and child is redriven, and succeeds. */
#pragma once

#include "link.h"
#include "wire/msg/later.h"
#include "wire/msg/steps.h"

enum { SAGAS = 24, SAGA_FEATURES = FEATURE_STEPS | FEATURE_STEPS_2 | FEATURE_STEPS_3 | FEATURE_STEPS_4 | FEATURE_REPAIRS };
#define SAGA_ORDER "sim.sagas.Order"
#define SAGA_CHILD "sim.sagas.Ship"
#define SAGA_RETENTION_MS 2000000000 /* longer than any jump of the clock */

struct saga {
	uint64_t order, child;
	bool is_refunded;     /* the broker has confirmed the refund */
	bool is_noted;        /* it has confirmed a start note, and the order stores no entry that would remove it */
	bool was_forced;      /* the operator has asked for that */
	bool child_has_tried; /* the worker has sent a failure for it */
	uint32_t held_after;  /* the attempt of the child whose failure was sent after the refund, and confirmed; 0 = none */
	bool order_rests, child_rests; /* the operator has seen it done, or held with a reason */
};

struct sagas {
	struct scene *scene;
	struct saga all[SAGAS];
	uint32_t count; /* whose submission is confirmed */
};

static inline bool saga_refunds(uint32_t number) { return number % 2 == 1; }
static inline bool saga_unlocks(uint32_t number) { return number % 3 == 0; }

void sagas_worker_start(struct sagas *sagas);
