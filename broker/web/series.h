/* broker/web/series.h: the one table of figures: what each is called in `hillock stats` and in /metrics, and what it means. */
#pragma once

#include "broker/tasks/flow/flow.h"
#include "wire/base/base.h"

enum series_source {
	SERIES_STAT, SERIES_QUEUE, SERIES_REQUIREMENT, SERIES_READY, SERIES_STARTED, SERIES_BUILD, SERIES_UNLISTED, SERIES_REFUSED,
	SERIES_CONFIRMS, SERIES_SYNCS, SERIES_WAITS, SERIES_RUNS, /* histograms */
};
/* What all nodes of a cluster have in common is told by the leader alone: sums over nodes count it once. */
enum series_needs { NEEDS_NOTHING, NEEDS_STORE, NEEDS_LEAD };
enum queue_value {
	VALUE_DEMAND, VALUE_UNLISTED_DEMAND,
	VALUE_READY, VALUE_LEASED, VALUE_SCHEDULED, VALUE_DEAD, VALUE_WORKERS, VALUE_PAUSED, VALUE_CLOSED, VALUE_AGE, VALUE_SUBMITTED,
	VALUE_DONE, VALUE_FAILED, VALUE_EXPIRED, VALUE_CANCELLED, VALUE_DIED, VALUE_STARTED, VALUE_WAITED,
	VALUE_RUNS_DONE, VALUE_RUNS_FAILED, VALUE_RUNS_CANCELLED, VALUE_RAN,
	VALUE_STEPS_DONE, VALUE_STEPS_FAILED, VALUE_FAILING_STEPS, VALUE_UNREACHED_STEPS, VALUE_PAYLOAD_BYTES,
	VALUE_HELD, VALUE_HELD_LAST = VALUE_HELD + GATES - 1, QUEUE_VALUES,
};

struct series {
	const char *name;  /* in /metrics; that of a counter ends in _total */
	const char *stat;  /* in shard_stats, or NULL; of a family that has more than that one number: its sum */
	enum series_needs needs;
	enum series_source source;
	const char *help;  /* NULL: it is of the family of the row before */
	const char *label; /* NAME="VALUE", or NULL */
	uint8_t index;     /* enum queue_value, enum run_outcome */
	bool thousandths;  /* the source has milliseconds */
};

/* Those of queues come last, and then a row without a name. */
extern const struct series series_table[];

const char *series_type(const struct series *r);
void series_print(FILE *out); /* docs/monitoring/metrics.md */
