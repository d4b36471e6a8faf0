/* tests/unit/client/steps_world.h: one task with steps, whose deliveries a test runs one at a time.
 * Handlers note what they see in a log. */
#pragma once

#include "live_world.h"

enum { DAY_MS = 86400000, LARGE = 600 << 10 };

static struct {
	const char *url;
	struct hlk *c;
	char type[32], child_type[32];
	uint64_t id, fragile_id;
	int variant; /* what the handler does differently */
	struct log log;
} w;

static char large[LARGE];

static inline int world_begin(void **state)
{
	static int tests;
	w = (__typeof__(w)){ .url = *state, .c = live_client(*state) };
	(void)snprintf(w.type, sizeof w.type, "flow%d", ++tests);
	(void)snprintf(w.child_type, sizeof w.child_type, "child%d", tests);
	memset(large, 'v', sizeof large);
	(void)alarm(120); /* a delivery that never comes */
	return 0;
}

static inline int world_end(void **state)
{
	(void)state;
	hlk_close(w.c, 0);
	return 0;
}

static inline void submit(const char *key)
{
	OK(hlk_submit_wait(
	    w.c,
	    &((struct hlk_submit_options){ .type = w.type, .key = key, .retention_ms = DAY_MS }),
	    "", 0, PATIENCE_MS, &w.id, NULL));
}

static inline void work_on(const char *type, hlk_task_fn *handler)
{
	OK(hlk_worker_run(w.c, &((struct hlk_serve_options){ .type = type, .task = handler }), 1));
}

/* Runs one delivery, and returns its log. */
static inline const char *work(hlk_task_fn *handler)
{
	w.log.text[0] = 0;
	work_on(w.type, handler);
	return w.log.text;
}

static inline int noted(int code)
{
	note(&w.log, hlk_error_name(code));
	return code;
}

/* A step whose work is to note its name, which is also its value. */
static inline int run(struct hlk_task *task, const char *name)
{
	struct hlk_step step;
	int code = hlk_step_get(task, name, &step);
	if (code == HLK_STEP_RUN) {
		note(&w.log, name);
		code = hlk_step_put(task, &step, name, strlen(name));
	}
	if (code != HLK_OK)
		return noted(code);
	assert_string_equal(step.data, name);
	return code;
}

static inline int send_text(const char *topic, const char *text, const char *key)
{
	return hlk_task_send(
	    w.c,
	    &(struct hlk_message){
		.task = w.id, .topic = topic, .data = text, .size = strlen(text), .key = key },
	    NULL);
}

static inline void describe(const struct hlk_task_row *row, void *ctx)
{
	(void)snprintf(ctx, 600, "%s %u %s", row->state, row->failed,
		       strcmp(row->state, "dead") == 0 ? row->reason : "");
}

/* `expected` is the state, the failed attempts, and the beginning of a dead letter's reason. */
static inline void task_is(const char *expected)
{
	char text[600];
	OK(hlk_task_show(w.c, w.id, describe, text));
	text[MIN_OF(strlen(text), strlen(expected))] = 0;
	assert_string_equal(text, expected);
}

/* A child that fails for good at first, and succeeds when it is retried. */
static inline void fragile(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c, (void)ctx;
	w.fragile_id = hlk_task_info(task)->id;
	OK(hlk_task_info(task)->attempt == 1 ? hlk_fail(task, HLK_PERMANENT, 0, "broken", -1)
					     : hlk_complete(task, "whole", 5));
}

#define HANDLER(name)                                                                              \
	static void name##_body(struct hlk_task *task);                                            \
	static void name(struct hlk *c, struct hlk_task *task, void *ctx)                          \
	{                                                                                          \
		(void)c, (void)ctx;                                                                \
		name##_body(task);                                                                 \
	}                                                                                          \
	static void name##_body(struct hlk_task *task)

#define STEPS_TEST(name, url)                                                                      \
	cmocka_unit_test_prestate_setup_teardown(name, world_begin, world_end, url)
#define ON_BOTH(name) STEPS_TEST(name, mock), STEPS_TEST(name, real.url)

static inline void deed_succeeded(const struct hlk_deed_row *row, void *ctx)
{
	(void)ctx;
	assert_int_equal(row->code, HLK_OK);
}

/* A child needs force once its parent has acted on its failure. */
static inline void retry_fragile(bool is_forced)
{
	OK(hlk_tasks_do(w.c, is_forced ? HLK_DEED_FORCE_RETRY : HLK_DEED_RETRY, &w.fragile_id, 1, NULL, deed_succeeded, NULL));
}
