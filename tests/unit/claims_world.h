/* tests/unit/claims_world.h: a task machine that crashes, with workers that come back and list their leases. */
#pragma once

#include "tests/unit/tasks_world.h"

#include "broker/tasks/check/hot_check.h"
#include "broker/tasks/lease/claims.h"

enum { WAIT_MS = 600, FROZEN_LEADER_MS = 200, LIMBO_MS = 3000, SESSIONS = 4 };

struct fixture {
	struct world *w;
	struct holder *holders[SESSIONS]; /* by key */
	uint64_t seq;
	struct lease_terms terms;
};

static inline int set_up(void **state)
{
	struct fixture *f = calloc(1, sizeof *f);
	struct tasks_config config = world_config(NULL);
	config.claim_wait_ms = WAIT_MS;
	config.limbo_ms = LIMBO_MS;
	config.frozen_leader_ms = FROZEN_LEADER_MS;
	f->w = world_new_with(&config);
	f->seq = 1;
	*state = f;
	return 0;
}

static inline void check(struct fixture *f)
{
	char text[256];
	uint64_t cursor = 0;
	if (!tasks_check_objects(f->w->t, &cursor, UINT32_MAX, text) || tasks_verify(f->w->t, 0, text) != ERR_OK)
		fail_msg("%s", text);
}

static inline void commit(struct fixture *f)
{
	tasks_propose_roster(f->w->t, LOG(f->w));
	world_flush(f->w);
	check(f);
}

static inline void lose(struct fixture *f, uint64_t key)
{
	if (f->holders[key])
		tasks_holder_lost(f->w->t, LOG(f->w), f->holders[key], f->w->now_ms);
	f->holders[key] = NULL;
}

static inline int tear_down(void **state)
{
	struct fixture *f = *state;
	check(f);
	for (uint64_t key = 1; key < SESSIONS; key++)
		lose(f, key);
	world_free(f->w);
	free(f);
	return 0;
}

/* What the machine proposes for its lost holders never reaches the log. */
static inline void crash(struct fixture *f)
{
	check(f);
	for (uint64_t key = 1; key < SESSIONS; key++)
		lose(f, key);
	f->w->config.previous_epoch = f->w->config.epoch;
	world_restart(f->w);
	f->w->signal_count = 0;
}

static inline void pass(struct fixture *f, uint64_t ms)
{
	for (const uint64_t end = f->w->now_ms + ms; f->w->now_ms < end; commit(f))
		world_tick(f->w, MIN_OF(f->w->now_ms + 50, end));
}

static inline struct holder *session(struct fixture *f, uint64_t key)
{
	if (!f->holders[key]) {
		f->holders[key] = tasks_holder_new(f->w->t, f);
		tasks_holder_known(f->holders[key], key, key + 1000, span_str("worker"));
		tasks_holder_keeps(f->holders[key]);
	}
	return f->holders[key];
}

static inline void enrol(struct fixture *f, uint64_t key, const char *queue)
{
	tasks_enrol(f->w->t, key, world_queue(f->w, queue));
	commit(f);
	assert_true(tasks_is_enrolled(f->w->t, key, world_queue(f->w, queue)));
}

static inline uint64_t submit_to(struct fixture *f, const char *queue, struct task_head head)
{
	const struct order order = { .queue = queue, .seq = f->seq, .resolved_below = f->seq, .count = 1, .head = head };
	f->seq++;
	return world_submit(f->w, &order);
}

static inline uint64_t submit(struct fixture *f) { return submit_to(f, "q", (struct task_head){ 0 }); }

static inline struct task_ref deliver(struct fixture *f, uint64_t key)
{
	uint64_t task = 0;
	enrol(f, key, "q");
	assert_int_equal(world_lease(f->w, "q", session(f, key), 1, &task), 1);
	return world_item(f->w, task, REPORT_START).ref;
}

static inline struct task_ref deliver_at_most_once(struct fixture *f, uint64_t key)
{
	f->w->at_most_once = true;
	const struct task_ref ref = deliver(f, key);
	f->w->at_most_once = false;
	commit(f);
	assert_true(tasks_commit_leave(f->w->t, ref.task, ref.attempt, session(f, key)));
	return ref;
}

/* The session lists one lease or none, as broker/work/claim.c has it. Returns whether it has that lease now. */
static inline bool come_back_with(struct fixture *f, uint64_t key, const struct task_ref *ref, bool complete)
{
	struct holder *holder = session(f, key);
	if (ref && tasks_may_claim(holder, ref))
		tasks_claim(holder, ref, &f->terms, f->w->now_ms);
	tasks_holder_adopt(f->w->t, holder, ref, ref != NULL, complete, f->w->now_ms);
	tasks_holder_compare(f->w->t, LOG(f->w), holder, ref, ref != NULL, f->w->now_ms);
	(void)tasks_worker_is_back(f->w->t, key);
	check(f);
	return tasks_holder_leases(holder) == 1;
}

static inline bool come_back(struct fixture *f, uint64_t key, const struct task_ref *ref) { return come_back_with(f, key, ref, true); }

static inline enum err report(struct fixture *f, uint64_t key, struct task_ref ref, uint8_t verb)
{
	const enum err e = world_say(f->w, session(f, key), (struct report_item){ .ref = ref, .verb = verb }, NULL);
	commit(f);
	return e;
}

static inline uint64_t next_in(struct fixture *f, const char *queue)
{
	struct ready_run run;
	return tasks_peek(f->w->t, world_queue(f->w, queue), NULL, 0, UINT32_MAX, NULL, &run) ? run.first_task : 0;
}

static inline uint64_t next(struct fixture *f) { return next_in(f, "q"); }

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
