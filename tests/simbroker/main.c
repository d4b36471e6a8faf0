/* tests/simbroker/main.c: runs seeds, each in a process of its own (a crashed broker's memory is thrown away with it), and prints how
 * to repeat what failed.
 *
 *	sim_broker [--seeds FIRST..LAST] [--seed N] [--trace] [--twice N] [--ms N] [--jobs N] [--stop] [--nodes 1|3|5] [--say] [--slow-links]
 *		   [--slow-disks] [--absences] [--fairness] [--hashes]
 *
 * --slow-links runs only the part of slow_links.h, for every seed. It needs 3 or 5 nodes.
 * --slow-disks does the same for slow_disks.h, and --absences for absences.h.
 * --fairness runs only the part of fairness.h, for every seed.
 * --hashes prints each seed's hash, which covers every event and every byte written or sent. A redesign must not change it.
 * --stop ends at the first seed that fails.
 * --twice N runs the first N seeds two times and compares their trace hashes: the simulation must be deterministic. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "absences.h"
#include "fairness.h"
#include "rewind.h"
#include "slow_disks.h"
#include "slow_links.h"

enum { JOBS_MAX = 64, MARKED_SEEDS = 100 /* from so many on each situation must have been met */ };

struct outcome {
	struct sim_result result;
	int status; /* of the process; 0 = it ended by itself */
};

struct child {
	uint64_t seed;
	pid_t pid;
	int out;
};

/* The child writes its result into a pipe, so that a crash of the broker is an outcome like any other. */
static struct child start(const struct sim_options *options, uint64_t seed)
{
	int ends[2];
	ENSURE(pipe(ends) == 0);
	(void)fflush(NULL);
	pid_t pid = fork();
	ENSURE(pid >= 0);
	if (pid == 0) {
		(void)close(ends[0]);
		struct sim_options mine = *options;
		struct sim_result result;
		mine.seed = seed;
		(void)setrlimit(RLIMIT_CPU, &(struct rlimit){ 120, 120 }); /* a broker that spins lets no simulated time pass */
		memset(&result, 0, sizeof result);
		bool all = !mine.slow_links && !mine.slow_disks && !mine.absences && !mine.fairness;
		if (all)
			sim_run_seed(&mine, &result);
		if (all && seed % REWIND_EVERY == 0 && !result.violation[0])
			sim_rewind_seed(&mine, &result);
		if (mine.nodes > 1 && (mine.slow_links || (all && seed % SLOW_LINKS_EVERY == 0)) && !result.violation[0])
			slow_links_run(&mine, &result);
		if (mine.nodes > 1 && (mine.slow_disks || (all && seed % SLOW_DISKS_EVERY == 0)) && !result.violation[0])
			slow_disks_run(&mine, &result);
		if (mine.nodes > 1 && (mine.absences || (all && seed % ABSENCES_EVERY == 0)) && !result.violation[0])
			absences_run(&mine, &result);
		if ((mine.fairness || (all && seed % FAIRNESS_EVERY == 0)) && !result.violation[0])
			fairness_run(&mine, &result);
		ENSURE(write(ends[1], &result, sizeof result) == (ssize_t)sizeof result);
		_exit(0);
	}
	(void)close(ends[1]);
	return (struct child){ seed, pid, ends[0] };
}

static struct outcome finish(const struct child *child)
{
	struct outcome out = { .status = 0 };
	size_t got = 0;
	while (got < sizeof out.result) {
		ssize_t n = read(child->out, (char *)&out.result + got, sizeof out.result - got);
		if (n <= 0)
			break;
		got += (size_t)n;
	}
	(void)close(child->out);
	ENSURE(waitpid(child->pid, &out.status, 0) == child->pid);
	if (got < sizeof out.result && out.status == 0)
		out.status = -1;
	return out;
}

static bool report(uint64_t seed, int nodes, const struct outcome *o)
{
	if (o->status == 0 && o->result.violation[0] == 0)
		return true;
	if (o->status != 0)
		(void)printf("seed %llu: the broker's process died (status %d)\n", (unsigned long long)seed, o->status);
	else
		(void)printf("seed %llu: %s\n", (unsigned long long)seed, o->result.violation);
	(void)printf("  repeat: sim_broker --nodes %d --seed %llu --trace   (%s)\n", nodes, (unsigned long long)seed, o->result.options);
	return false;
}

struct options {
	unsigned long long first, last, twice, jobs;
	bool stop, prints_hashes;
	struct sim_options sim;
};

static bool parse(int argc, char **argv, struct options *o)
{
	for (int i = 1; i < argc; i++) {
		if (strcmp(argv[i], "--trace") == 0) {
			o->sim.trace = true;
			continue;
		}
		if (strcmp(argv[i], "--say") == 0) {
			o->sim.says = true;
			(void)setvbuf(stdout, NULL, _IOLBF, 0);
			continue;
		}
		if (strcmp(argv[i], "--slow-links") == 0) {
			o->sim.slow_links = true;
			continue;
		}
		if (strcmp(argv[i], "--slow-disks") == 0) {
			o->sim.slow_disks = true;
			continue;
		}
		if (strcmp(argv[i], "--absences") == 0) {
			o->sim.absences = true;
			continue;
		}
		if (strcmp(argv[i], "--fairness") == 0) {
			o->sim.fairness = true;
			continue;
		}
		if (strcmp(argv[i], "--hashes") == 0) {
			o->prints_hashes = true;
			continue;
		}
		if (strcmp(argv[i], "--stop") == 0) {
			o->stop = true;
			continue;
		}
		if (i + 1 == argc)
			return false;
		const char *value = argv[i + 1];
		if (strcmp(argv[i], "--seed") == 0)
			o->first = o->last = strtoull(value, NULL, 10);
		else if (strcmp(argv[i], "--seeds") == 0 && sscanf(value, "%llu..%llu", &o->first, &o->last) != 2)
			return false;
		else if (strcmp(argv[i], "--twice") == 0)
			o->twice = strtoull(value, NULL, 10);
		else if (strcmp(argv[i], "--ms") == 0)
			o->sim.chaos_ms = (uint32_t)strtoul(value, NULL, 10);
		else if (strcmp(argv[i], "--nodes") == 0)
			o->sim.nodes = (int)strtol(value, NULL, 10);
		else if (strcmp(argv[i], "--jobs") == 0)
			o->jobs = strtoull(value, NULL, 10);
		else if (strcmp(argv[i], "--seeds") != 0)
			return false;
		i++;
	}
	if ((o->sim.slow_links || o->sim.slow_disks || o->sim.absences) && o->sim.nodes == 1)
		return false;
	if (o->sim.chaos_ms == 0)
		o->sim.chaos_ms = o->sim.nodes > 1 ? 3000 : 1000;
	return (o->sim.nodes == 1 || o->sim.nodes == 3 || o->sim.nodes == 5) && o->jobs >= 1 && o->jobs <= JOBS_MAX && o->first <= o->last;
}

/* One outcome is judged; `twice` asks for a second run that must leave the same trace. */
static bool judge(const struct options *o, const struct child *child, struct sim_result *total)
{
	struct outcome out = finish(child);
	bool good = report(child->seed, o->sim.nodes, &out);
	if (good && o->prints_hashes)
		(void)printf("hash of seed %llu: %016llx\n", (unsigned long long)child->seed, (unsigned long long)out.result.trace_hash);

	if (good && child->seed < o->first + o->twice) {
		struct child second = start(&o->sim, child->seed);
		struct outcome again = finish(&second);
		if (again.status != 0 || again.result.trace_hash != out.result.trace_hash) {
			(void)printf("seed %llu: two runs differ (%016llx, %016llx)\n", (unsigned long long)child->seed,
				     (unsigned long long)out.result.trace_hash,
				     (unsigned long long)again.result.trace_hash);
			good = false;
		}
	}
	total->confirmed += out.result.confirmed;
	total->settled += out.result.settled;
	total->crashes += out.result.crashes;
	total->cuts += out.result.cuts;
	total->stops += out.result.stops;
	for (int i = 0; i < MARK_COUNT; i++)
		total->marks[i] += out.result.marks[i];
	total->seen += out.result.seen;
	total->simulated_ms += out.result.simulated_ms;
	return good;
}

int main(int argc, char **argv)
{
	struct options o = { .first = 1, .last = 100, .jobs = 1, .sim = { .nodes = 1 } };
	if (!parse(argc, argv, &o)) {
		(void)fprintf(stderr, "usage: sim_broker [--seeds A..B | --seed N] [--trace] [--twice N] [--ms N] [--jobs N] [--stop] "
			      "[--nodes 1|3|5] [--say] [--slow-links] [--slow-disks] [--absences] [--fairness] [--hashes]\n");
		return 1;
	}
	struct child children[JOBS_MAX];
	struct sim_result total = { 0 };
	unsigned long long next = o.first, seeds = o.last - o.first + 1, failed = 0;
	for (unsigned long long seed = o.first; seed <= o.last && !(o.stop && failed); seed++) {
		for (; next <= o.last && next < seed + o.jobs; next++)
			children[next % o.jobs] = start(&o.sim, next);
		failed += !judge(&o, &children[seed % o.jobs], &total);
	}
	(void)printf("%llu seeds, %llu simulated s, %llu tasks confirmed, %llu settled, %llu crashes, %llu storage stops, "
		     "%llu connections cut\n", seeds, (unsigned long long)total.simulated_ms / 1000,
		     (unsigned long long)total.confirmed, (unsigned long long)total.settled,
		     (unsigned long long)total.crashes, (unsigned long long)total.stops, (unsigned long long)total.cuts);
	if (o.sim.slow_links || o.sim.slow_disks || o.sim.absences || o.sim.fairness) {
		(void)printf("%llu passed, %llu failed\n", seeds - failed, failed);
		return failed ? 1 : 0;
	}
	/* A run without load proves nothing. Most of the simulated time is the quiet at the end, in which nobody submits. */
	if (seeds >= 100 && total.confirmed < 500 * seeds) {
		(void)printf("too little load: fewer than 500 confirmed tasks per seed\n");
		failed++;
	}
	for (int i = 0; i < (o.sim.nodes > 1 ? MARK_COUNT : MARK_TAKEOVER); i++) {
		if (total.marks[i] > 0 || (o.sim.nodes > 1 && i < MARK_TAKEOVER) || seeds < MARKED_SEEDS) {
			(void)printf("  %8llu %s\n", (unsigned long long)total.marks[i], mark_text((enum mark)i));
			continue;
		}
		(void)printf("never met: %s\n", mark_text((enum mark)i));
		failed++;
	}
	if (seeds >= 10 && total.seen < 10 * seeds) {
		(void)printf("the clients in vnets of their own saw %llu things: too few to prove anything\n", (unsigned long long)total.seen);
		failed++;
	}
	(void)printf("%llu passed, %llu failed\n", seeds - MIN_OF(failed, seeds), failed);
	return failed ? 1 : 0;
}
