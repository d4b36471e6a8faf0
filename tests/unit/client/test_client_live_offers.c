/* A worker with two types, whose handler of `export` is busy while it holds a task of the other type. That handler plays the scene. */
#include "live_world.h"

struct scene {
	struct live *broker;
	const char *type; /* the other one */
	struct hlk *busy, *other;
	uint32_t runs_of_busy, runs_of_other, attempt;
};

static void mail(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	++*(c == s->busy ? &s->runs_of_busy : &s->runs_of_other);
	s->attempt = hlk_task_info(task)->attempt;
	OK(hlk_complete(task, "", 0));
}

static void serve_mail(struct scene *s, struct hlk *c)
{
	OK(hlk_serve(c, &(struct hlk_serve_options){ .type = s->type, .task = mail, .ctx = s }, NULL));
	OK(hlk_serve_wait(c, PATIENCE_MS));
}

static void play(struct scene *s, hlk_task_fn *export)
{
	s->busy = live_client(s->broker->url);
	s->other = live_client(s->broker->url);
	serve_mail(s, s->busy);
	(void)live_submit(s->other, "export");
	OK(hlk_worker_run(s->busy, &(struct hlk_serve_options){ .type = "export", .task = export, .ctx = s }, 1));
}

static void finish(struct scene *s, uint32_t runs_of_busy, uint32_t runs_of_other)
{
	UNTIL(s->busy, s->runs_of_busy >= runs_of_busy);
	live_sync(s->busy);
	assert_int_equal(s->runs_of_busy, runs_of_busy);
	assert_int_equal(s->runs_of_other, runs_of_other);
	hlk_close(s->busy, PATIENCE_MS);
	hlk_close(s->other, PATIENCE_MS);
}

enum standing { NOT_HELD, HELD, ASKED, DECLINED };

static enum standing standing_of(struct scene *s, uint64_t id)
{
	struct hlk *locked = shared_enter(s->busy);
	const struct hlk_task *task = ids_get(&s->busy->worker.tasks, id);
	const enum standing standing = !task ? NOT_HELD : task->question ? ASKED : task->offer_declined ? DECLINED : HELD;
	shared_leave(locked, HLK_OK);
	return standing;
}

/* Returns once the busy worker has asked in vain for an idle worker. */
static uint64_t submit_declined(struct scene *s)
{
	/* It has several attempts, because a worker without a connection does not start a task that has only one. */
	uint64_t task;
	OK(hlk_submit_wait(s->other, &(struct hlk_submit_options){ .type = s->type, .retention_ms = 60000 }, "x", 1, PATIENCE_MS, &task, NULL));
	UNTIL(s->other, standing_of(s, task) == DECLINED);
	return task;
}

static void export_until_another_has_run(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	(void)c;
	const uint64_t held = submit_declined(s);
	serve_mail(s, s->other);
	UNTIL(s->other, s->runs_of_other == 1 && standing_of(s, held) == NOT_HELD);

	for (uint32_t i = 0; i < 4; i++)
		(void)live_submit(s->other, s->type);
	UNTIL(s->other, s->runs_of_other == 5);
	OK(hlk_complete(task, "", 0));
}

static void an_idle_worker_gets_the_tasks_that_a_busy_one_cannot_start(void **state)
{
	struct scene s = { .broker = *state, .type = "moved" };
	play(&s, export_until_another_has_run);
	finish(&s, 0, 5);
}

static void export_alone(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct hlk_result result;
	assert_int_equal(hlk_await_wait(c, submit_declined(ctx), HLK_FOREVER, &result), HLK_WRONG_STATE);
	OK(hlk_complete(task, "", 0));
}

static void a_lone_worker_keeps_its_task_and_the_first_attempt(void **state)
{
	struct scene s = { .broker = *state, .type = "kept" };
	play(&s, export_alone);
	finish(&s, 1, 0);
	assert_int_equal(s.attempt, 1);
}

static void export_until_the_broker_freezes_and_dies(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	const uint64_t held = submit_declined(s);
	int status;
	(void)c;
	assert_int_equal(kill(s->broker->pid, SIGSTOP), 0);
	assert_int_equal(waitpid(s->broker->pid, &status, WUNTRACED), s->broker->pid);

	UNTIL(s->other, standing_of(s, held) == ASKED);
	live_restart(s->broker);
	UNTIL(s->other, standing_of(s, held) == DECLINED);
	OK(hlk_complete(task, "", 0));
}

static void a_lone_worker_keeps_its_task_when_a_question_has_no_answer(void **state)
{
	struct scene s = { .broker = *state, .type = "cut" };
	play(&s, export_until_the_broker_freezes_and_dies);
	finish(&s, 1, 0);
	assert_int_equal(s.attempt, 1);
}

int main(void)
{
	struct live b;
	live_start(&b, "");
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_prestate(an_idle_worker_gets_the_tasks_that_a_busy_one_cannot_start, &b),
		cmocka_unit_test_prestate(a_lone_worker_keeps_its_task_and_the_first_attempt, &b),
		cmocka_unit_test_prestate(a_lone_worker_keeps_its_task_when_a_question_has_no_answer, &b),
	};
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&b);
	return failed;
}
