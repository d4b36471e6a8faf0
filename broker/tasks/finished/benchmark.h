/* broker/tasks/finished/benchmark.h: how the broker recognizes the tasks of `hillock bench`, by the names that tools/bench gives them.
 *
 * Lists leave them out once they have finished, and the history deletes them first. Nothing in apply depends on this. */
#pragma once

#include "broker/state/vnet.h"

/* bench.v1.Task, or that name followed by the number of a run. */
static inline bool is_benchmark_type(struct span type)
{
	const struct span prefix = span_str("bench.v1.Task");
	if (type.len < prefix.len || memcmp(type.data, prefix.data, prefix.len) != 0)
		return false;

	for (size_t i = prefix.len; i < type.len; i++)
		if (type.data[i] < '0' || type.data[i] > '9')
			return false;
	return true;
}

/* A temporary queue: bench-PID-TIME, or bench-PID-TIME.N. `queue` is a full name. */
static inline bool is_benchmark_queue(struct span queue)
{
	const struct span name = vnet_short(queue), prefix = span_str("bench-");
	size_t digits = 0, dashes = 0;
	if (name.len < prefix.len || memcmp(name.data, prefix.data, prefix.len) != 0)
		return false;

	for (size_t i = prefix.len; i < name.len && name.data[i] != '.'; i++) {
		digits += name.data[i] >= '0' && name.data[i] <= '9';
		dashes += name.data[i] == '-';
	}
	return dashes == 1 && digits > 10;
}

/* Does a search with these filters ask for the tasks of a benchmark? Either may be empty. */
static inline bool asks_for_benchmark(struct span queue, struct span type)
{
	const struct span prefix = span_str("bench.");
	return is_benchmark_queue(queue) || (type.len >= prefix.len && memcmp(type.data, prefix.data, prefix.len) == 0);
}
