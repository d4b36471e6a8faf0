/* Durable steps in each kind of worker, and when a worker, its connection or the broker fails. Pool
 * threads use ENSURE. */
#include "steps_world.h"

static struct live real;

/* ---- failures ---- */

HANDLER(two_steps)
{
	struct hlk_step step;
	OK(run(task, "a"));
	if (hlk_step_get(task, "b", &step) == HLK_STEP_RUN) {
		note(&w.log, "b");
		if (w.variant == 1)
			(void)raise(SIGKILL);
		if (w.variant == 2)
			live_restart(&real);
		noted(hlk_step_put(task, &step, "", 0));
	}
	OK(hlk_complete(task, "", 0));
}

static void after_kill_9_only_the_open_step_runs_again(void **state)
{
	int status = 0;
	(void)state;
	submit(NULL);
	const pid_t worker = fork();
	if (worker == 0) {
		w.c = live_client(w.url);
		w.variant = 1;
		(void)work(two_steps);
		_exit(0);
	}
	assert_int_equal(waitpid(worker, &status, 0), worker);
	assert_int_equal(status, SIGKILL);
	assert_string_equal(work(two_steps), "b OK ");
	task_is("done 0");
}

/* The broker may have forgotten a lease that young. Then the step runs once more. */
static void a_stored_step_survives_a_restart_of_the_broker(void **state)
{
	(void)state;
	submit(NULL);
	w.variant = 2;
	if (strcmp(work(two_steps), "a b OK ") != 0) {
		assert_string_equal(w.log.text, "a b STALE_LEASE ");
		w.variant = 0;
		assert_string_equal(work(two_steps), "b OK ");
	}
	task_is("done 0");
}

/* Nothing more can be read, so the request that follows gets no answer in this connection. */
static void cut(void)
{
	const struct hlk *locked = shared_enter(w.c);
	(void)shutdown(w.c->link.fd, SHUT_RD);
	shared_leave(locked, HLK_OK);
}

HANDLER(is_cut_off)
{
	cut();
	OK(run(task, "a"));
	cut();
	OK(run(task, "b"));
	cut();
	OK(send_text("go", "", NULL));
	noted(hlk_step_receive(task, "one", "go", 0, NULL));
	noted(hlk_step_receive(task, "two", "go", 0, NULL));
	OK(hlk_complete(task, "", 0));
}

static void requests_are_repeated_after_a_reconnect_and_a_message_arrives_once(void **state)
{
	struct live patient;
	(void)state;
	live_start(&patient, "");
	hlk_close(w.c, 0);
	w.c = live_client(patient.url);
	submit(NULL);
	assert_string_equal(work(is_cut_off), "a b OK TIMEOUT ");
	task_is("done 0");
	live_kill(&patient);
}

/* ---- interrupts ---- */

static void *interrupt_a_wait(void *arg)
{
	for (bool waits = false; !waits; (void)sched_yield()) {
		const struct hlk *locked = shared_enter(w.c);
		waits = w.c->worker.step_requests.first || w.c->producer.unresolved > 0 ||
			w.c->blobs.first;
		shared_leave(locked, HLK_OK);
	}
	hlk_interrupt(w.c);
	return arg;
}

static int one_wait(struct hlk_task *task, struct hlk_step *open, uint64_t child)
{
	switch (w.variant) {
	case 0:
		return hlk_step_get(task, "x", open);
	case 1:
		return hlk_step_put(task, open, "", 0);
	case 2:
		return hlk_step_put(task, open, large, LARGE);
	case 3:
		return hlk_step_fail(task, open,
				     &(struct hlk_step_failure){ .code = HLK_TRANSIENT });
	case 4:
		return hlk_step_sleep(task, "x", 1);
	case 5:
		return hlk_step_receive(task, "x", NULL, HLK_FOREVER, NULL);
	case 6:
		return hlk_step_submit(
		    task, "x", &(struct hlk_submit_options){ .type = w.child_type }, "", 0, NULL);
	case 7:
		return hlk_step_wait(task, "x", &child, 1, NULL);
	default:
		return hlk_step_wait_any(task, "x", &child, 1, NULL);
	}
}

HANDLER(waits_for_a_frozen_broker)
{
	struct hlk_step open;
	uint64_t child = 0;
	pthread_t thread;
	ENSURE(w.variant == 0 || hlk_step_get(task, "open", &open) == HLK_STEP_RUN);
	ENSURE(w.variant < 7 ||
	       hlk_step_submit(task, "child", &(struct hlk_submit_options){ .type = w.child_type },
			       "", 0, &child) == HLK_OK);
	ENSURE(kill(real.pid, SIGSTOP) == 0 && waitpid(real.pid, NULL, WUNTRACED) == real.pid);
	ENSURE(pthread_create(&thread, NULL, interrupt_a_wait, NULL) == 0);
	noted(one_wait(task, &open, child));
	ENSURE(pthread_join(thread, NULL) == 0 && kill(real.pid, SIGCONT) == 0);
	ENSURE(hlk_fail(task, HLK_PERMANENT, 0, "overruled", -1) == HLK_OK);
}

static void submit_with(bool at_most_once)
{
	const struct hlk_submit_options options = { .type = w.type, .never_again = at_most_once };
	OK(hlk_submit_wait(w.c, &options, "", 0, PATIENCE_MS, &w.id, NULL));
}

static void interrupt_every_step(bool at_most_once, const char *expected)
{
	for (int i = 0; i < 18; i++) {
		const struct hlk_serve_options options = { .type = w.type,
							   .task = waits_for_a_frozen_broker };
		(void)snprintf(w.type, sizeof w.type, "frozen%d_%d", at_most_once, i);
		w.variant = i / 2;
		w.log.text[0] = 0;
		submit_with(at_most_once);
		assert_int_equal(i % 2 ? hlk_worker_run_pool(w.c, &options, 1, 1)
				       : hlk_worker_run(w.c, &options, 1),
				 HLK_INTERRUPTED);
		assert_string_equal(w.log.text, "INTERRUPTED ");
		UNTIL(w.c, w.c->worker.undone == 0 && w.c->producer.unresolved == 0);
		task_is(expected);
	}
}

static void an_interrupt_ends_every_step_and_returns_the_task(void **state)
{
	(void)state;
	interrupt_every_step(false, "ready 0");
}

static void an_interrupted_step_fails_an_at_most_once_task(void **state)
{
	(void)state;
	interrupt_every_step(true, "dead 1 its worker stopped");
}

HANDLER(is_stopped_twice)
{
	struct hlk_step step;
	while (!hlk_task_cancelled(task)) {
		hlk_stop(w.c);
		(void)poll(NULL, 0, 1);
	}

	noted(w.variant ? hlk_step_get(task, "a", &step) : hlk_confirm_cancel(task));
}

static void a_second_stop_fails_an_at_most_once_task_with_or_without_steps(void **state)
{
	(void)state;
	for (w.variant = 0; w.variant < 2; w.variant++) {
		const struct hlk_serve_options options = { .type = w.type,
							   .task = is_stopped_twice };
		submit_with(true);
		OK(hlk_worker_run_pool(w.c, &options, 1, 0));
		hlk_close(w.c, PATIENCE_MS);

		w.c = live_client(w.url);
		task_is("dead 1 its worker stopped");
	}
	assert_string_equal(w.log.text, "OK INTERRUPTED ");
}

/* ---- kinds of workers ---- */

enum { PARENTS = 20 };

/* A task with a payload is a child, which returns it. */
HANDLER(family)
{
	static _Atomic int finished;
	const struct hlk_task_info *info = hlk_task_info(task);
	char key[HLK_STEP_KEY_BYTES];
	struct hlk_step step;
	uint64_t child;
	if (info->size > 0) {
		ENSURE(strcmp(info->key, info->payload) == 0 &&
		       hlk_complete(task, info->payload, info->size) == HLK_OK);
		return;
	}
	ENSURE(hlk_step_key(task, "child", key) == HLK_OK);
	ENSURE(hlk_step_submit(task, "child", &(struct hlk_submit_options){ .type = w.type }, key,
			       strlen(key) + 1, &child) == HLK_OK);
	if (hlk_step_wait(task, "wait", &child, 1, NULL) == HLK_SUSPENDED)
		return;
	ENSURE(hlk_step_result(task, child, &step) == HLK_OK && strcmp(step.data, key) == 0 &&
	       hlk_complete(task, "", 0) == HLK_OK);
	if (++finished % PARENTS == 0)
		hlk_stop(w.c);
}

static void a_pool_runs_many_parents_and_their_children(void **state)
{
	uint64_t ids[PARENTS];
	(void)state;
	for (int i = 0; i < PARENTS; i++) {
		submit(NULL);
		ids[i] = w.id;
	}
	OK(hlk_worker_run_pool(w.c, &((struct hlk_serve_options){ .type = w.type, .task = family }),
			       4, 0));
	for (int i = 0; i < PARENTS; i++) {
		w.id = ids[i];
		task_is("done 0");
	}
}

HANDLER(one_step)
{
	(void)run(task, "a");
}

static void batch_with_a_step(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	(void)count, (void)ctx;
	assert_int_equal(run(tasks[0], "a"), HLK_WRONG_STATE);
	OK(hlk_reject(tasks[0], hlk_last_error(c)->text));
}

HANDLER(meets_an_old_broker)
{
	const struct hlk *locked = shared_enter(w.c);
	w.c->session.features &= ~(uint64_t)FEATURE_STEPS;
	shared_leave(locked, HLK_OK);
	assert_int_equal(run(task, "a"), HLK_UNSUPPORTED);
}

static void steps_are_refused_where_they_cannot_work(void **state)
{
	uint32_t entry;
	(void)state;
	submit(NULL);
	OK(hlk_serve(w.c, &((struct hlk_serve_options){ .type = w.type, .task = one_step }),
		     &entry));
	UNTIL(w.c, w.log.text[0] && w.c->worker.undone == 0);
	task_is(
	    "dead 1 step \"a\": this callback must not block; run the handler with hlk_worker_run");
	OK(hlk_unserve(w.c, entry));
	submit(NULL);
	OK(hlk_worker_run(w.c,
			  &((struct hlk_serve_options){
			      .type = w.type, .batch = batch_with_a_step, .batch_size = 1 }),
			  1));
	task_is("dead 0 steps work only inside the task's own handler");
	submit(NULL);
	(void)work(meets_an_old_broker);
	task_is("dead 1 step \"a\": this broker does not support steps");
	assert_int_equal(send_text("go", "", NULL), HLK_UNSUPPORTED);
}

static void copy_secret(const struct hlk_access_row *row, void *ctx)
{
	(void)snprintf(ctx, 256, "%s", row->secret);
}

static struct hlk *tenant(const char *url, const char *token)
{
	struct hlk *c;
	OK(hlk_open(&((struct hlk_options){ .url = url, .token = token, .vnet = "shop" }), &c,
		    NULL));
	return c;
}

HANDLER(stores_a_blob)
{
	struct hlk_step step;
	if (noted(hlk_step_get(task, "a", &step)) == HLK_STEP_RUN)
		OK(hlk_step_put(task, &step, large, LARGE));
	assert_int_equal(step.size, LARGE);
	if (noted(hlk_step_receive(task, "go", NULL, DAY_MS, NULL)) == HLK_OK)
		OK(hlk_complete(task, "", 0));
}

static void a_worker_in_a_namespace_needs_only_the_permission_to_serve(void **state)
{
	struct hlk_principal_spec spec = { .vnets = (const char *[]){ "shop" },
					   .vnet_count = 1,
					   .with_token = true };
	char tokens[2][256];
	struct live closed;
	(void)state;
	live_start(&closed, "");
	struct hlk *admin = live_client(closed.url);
	OK(hlk_principal_add(admin, "worker", &spec, copy_secret, tokens[0]));
	OK(hlk_rule_add(admin, &((struct hlk_rule){ "worker", "serve", "*", "shop", false })));
	spec.admin = true;
	OK(hlk_principal_add(admin, "owner", &spec, copy_secret, tokens[1]));
	hlk_close(admin, 0);
	hlk_close(w.c, 0);
	struct hlk *owner = w.c = tenant(closed.url, tokens[1]);
	submit(NULL);
	for (int i = 0; i < 2; i++) {
		w.c = tenant(closed.url, tokens[0]);
		assert_string_equal(work(stores_a_blob), i == 0 ? "STEP_RUN SUSPENDED " : "OK OK ");
		hlk_close(w.c, 0);
		w.c = owner;
		assert_int_equal(send_text("go", "", NULL), i == 0 ? HLK_OK : HLK_WRONG_STATE);
	}
	live_kill(&closed);
}

int main(void)
{
	static char mock[] = "mock://";
	const struct CMUnitTest tests[] = {
		STEPS_TEST(after_kill_9_only_the_open_step_runs_again, real.url),
		STEPS_TEST(requests_are_repeated_after_a_reconnect_and_a_message_arrives_once,
			   real.url),
		STEPS_TEST(an_interrupt_ends_every_step_and_returns_the_task, real.url),
		STEPS_TEST(an_interrupted_step_fails_an_at_most_once_task, real.url),
		STEPS_TEST(a_second_stop_fails_an_at_most_once_task_with_or_without_steps,
			   real.url),
		STEPS_TEST(a_pool_runs_many_parents_and_their_children, real.url),
		STEPS_TEST(a_pool_runs_many_parents_and_their_children, mock),
		STEPS_TEST(steps_are_refused_where_they_cannot_work, real.url),
		STEPS_TEST(a_worker_in_a_namespace_needs_only_the_permission_to_serve, real.url),
		STEPS_TEST(a_stored_step_survives_a_restart_of_the_broker, real.url),
	};
	live_start(&real, "session_grace = 100ms\n");
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&real);
	return failed;
}
