/* A program for the durable steps of the C library of release 0.4.0, with a broker and with the mock. durable URL PREFIX
 *
 * One thread is both producer and worker. It serves the queue until a handler stops the worker, and then looks at the outcome. */
#include "../446c58b/old.h"

enum { WAIT_MS = 280000, DAY_MS = 86400000 };

static char queue[96], ship_type[96], runs[256];
static int64_t rest_ms;
static bool stops_at_suspension, is_mock;

/* Notes that the function of a step has run. */
static void count(const char *step)
{
	const size_t used = strlen(runs);
	(void)snprintf(runs + used, sizeof runs - used, "%s ", step);
}

static int counted(struct hlk_task *task, const char *step_name, struct hlk_step *step)
{
	const int code = hlk_step_get(task, step_name, step);
	if (code != HLK_STEP_RUN)
		return code;

	count(step_name);
	return hlk_step_put(task, step, step_name, strlen(step_name));
}

static void ship(struct hlk_task *task)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	if (is(info->payload, info->size, "lost"))
		OK(hlk_fail(task, HLK_PERMANENT, 0, "no such parcel", -1));
	else
		OK(hlk_complete(task, "shipped", 7));
}

static int submit_child(struct hlk_task *task, const char *step_name, const char *payload, uint64_t delay_ms, uint64_t *child)
{
	return hlk_step_submit(task, step_name, IN(hlk_submit_options, .type = ship_type, .queue = queue, .delay_ms = delay_ms), payload,
			       strlen(payload), child);
}

/* The handler of the guide. The message is the payload of the child. */
static int fulfil(struct hlk_task *task)
{
	struct hlk_step *receipt = OUT(hlk_step), *message = OUT(hlk_step), *parcel = OUT(hlk_step);
	uint64_t child = 0;
	int code = counted(task, "charge", receipt);
	if (code != HLK_OK)
		return code;
	CHECK(same(receipt->data, "charge") && same(receipt->name, "charge") && receipt->kind == HLK_INLINE);

	code = hlk_step_sleep(task, "rest", rest_ms);
	if (code == HLK_OK)
		code = hlk_step_receive(task, "approval", NULL, 3LL * DAY_MS, message);
	if (code == HLK_OK)
		code = submit_child(task, "ship", message->data, 0, &child);
	if (code == HLK_OK)
		code = hlk_step_wait(task, "shipped", &child, 1, parcel);
	if (code == HLK_STEP_FAILED)
		CHECK(parcel->child == child && parcel->code == HLK_PERMANENT);
	if (code == HLK_STEP_FAILED || code == HLK_CANCELLED || code == HLK_TIMEOUT)
		return counted(task, "refund", OUT(hlk_step));
	if (code != HLK_OK)
		return code;

	OK(hlk_step_result(task, child, parcel));
	return hlk_complete(task, parcel->data, parcel->size);
}

/* The first step succeeds at its third attempt, and the second gives up after two. */
static int retries(struct hlk_task *task)
{
	const struct hlk_step_failure *again = IN(hlk_step_failure, .code = HLK_TRANSIENT, .text = "try again", .backoff_min_ms = 1);
	const struct hlk_step_failure *twice = IN(hlk_step_failure, .code = HLK_TRANSIENT, .text = "for good", .max_attempts = 2,
						  .retry_after_ms = 1);
	struct hlk_step *step = OUT(hlk_step);
	int code = hlk_step_get(task, "flaky", step);
	while (code == HLK_STEP_RUN) {
		count("flaky");
		code = step->attempt < 3 ? hlk_step_fail(task, step, again) : hlk_step_put(task, step, "ok", 2);
	}
	if (code != HLK_OK)
		return code;

	for (code = hlk_step_get(task, "broken", step); code == HLK_STEP_RUN; code = hlk_step_fail(task, step, twice))
		count("broken");
	if (code != HLK_STEP_FAILED)
		return code;
	CHECK(step->attempt == 2 && step->code == HLK_TRANSIENT && same(step->data, "for good"));

	char keys[2][HLK_STEP_KEY_BYTES];
	OK(hlk_step_key(task, "flaky", keys[0]));
	OK(hlk_step_key(task, "broken", keys[1]));
	CHECK(!same(keys[0], keys[1]));
	code = hlk_step_receive(task, "never", "nothing", 10, NULL);
	return code == HLK_TIMEOUT ? hlk_complete(task, "retried", 7) : code;
}

static int first_child(struct hlk_task *task)
{
	uint64_t children[2] = { 0 }, first = 0;
	int code = submit_child(task, "slow", "a", DAY_MS, &children[0]);
	if (code == HLK_OK)
		code = submit_child(task, "quick", "b", 0, &children[1]);
	if (code == HLK_OK)
		code = hlk_step_wait_any(task, "first", children, 2, &first);
	if (code != HLK_OK)
		return code;

	CHECK(first == children[1]);
	return hlk_complete(task, "quick", 5);
}

static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	UNUSED(ctx);
	if (same(info->type, ship_type)) {
		ship(task);
		return;
	}

	const bool is_order = is(info->payload, info->size, "fulfil"), is_retries = is(info->payload, info->size, "retries");
	const int code = is_order ? fulfil(task) : is_retries ? retries(task) : first_child(task);
	const bool has_ended = code == HLK_OK;
	if (!is_mock && (has_ended || (code == HLK_SUSPENDED && stops_at_suspension)))
		hlk_stop(c);
}

static uint64_t submit(const char *handler, const char *key)
{
	uint64_t task = 0;
	runs[0] = 0;
	OK(hlk_submit_wait(client, IN(hlk_submit_options, .type = queue, .key = key, .retention_ms = DAY_MS), handler, strlen(handler),
			   WAIT_MS, &task, NULL));
	return task;
}

static void work(bool until_suspension)
{
	stops_at_suspension = until_suspension;
	OK(hlk_worker_run(client, IN(hlk_serve_options, .queue = queue, .task = on_task), 0));
}

static int approve(uint64_t task, const char *parcel)
{
	return hlk_task_send(client, IN(hlk_message, .task = task, .topic = "approval", .data = parcel, .size = strlen(parcel)), NULL);
}

/* `result` is NULL for a task that has not succeeded. */
static bool ends_as(uint64_t task, const char *state, const char *result, const char *steps)
{
	struct hlk_result *outcome = OUT(hlk_result);
	OK(hlk_await_wait(client, task, WAIT_MS, outcome));
	return same(outcome->state, state) && (!result || is(outcome->data, outcome->size, result)) && same(runs, steps);
}

static void with_a_broker(void)
{
	uint64_t receiver = 0, task = submit("fulfil", "approved");
	rest_ms = 1100;
	work(true);
	OK(hlk_task_send(client, IN(hlk_message, .type = queue, .task_key = "approved", .topic = "approval", .data = "a", .size = 1,
				    .key = "once"), &receiver));
	work(false);
	CHECK(receiver == task && ends_as(task, "done", "shipped", "charge "));
	CHECK(approve(task, "late") == HLK_WRONG_STATE);

	rest_ms = 0;
	task = submit("fulfil", NULL);
	OK(approve(task, "lost"));
	work(false);
	CHECK(ends_as(task, "dead", NULL, "charge refund "));

	task = submit("fulfil", NULL);
	work(true);
	OK(hlk_task_cancel(client, task, "not needed"));
	work(false);
	CHECK(ends_as(task, "cancelled", NULL, "charge refund "));

	task = submit("retries", NULL);
	work(false);
	CHECK(ends_as(task, "done", "retried", "flaky flaky flaky broken broken "));

	task = submit("first", NULL);
	work(false);
	CHECK(ends_as(task, "done", "quick", ""));
}

/* The mock skips the sleep of a day. The wait for a message lasts until its clock passes the timeout. */
static void with_the_mock(void)
{
	hlk_close(client, WAIT_MS);
	OK(hlk_connect("mock://", WAIT_MS, &client, NULL));
	OK(hlk_serve(client, IN(hlk_serve_options, .queue = queue, .task = on_task), NULL));
	is_mock = true;

	rest_ms = DAY_MS;
	uint64_t task = submit("fulfil", NULL);
	OK(approve(task, "a"));
	CHECK(ends_as(task, "done", "shipped", "charge "));

	rest_ms = 0;
	task = submit("fulfil", NULL);
	UNTIL(same(runs, "charge "));
	OK(hlk_mock_advance(client, 3ULL * DAY_MS + 1000));
	CHECK(ends_as(task, "dead", NULL, "charge refund "));
}

int main(int argc, char **argv)
{
	CHECK(argc == 3);
	prefix = argv[2];
	OK(hlk_connect(argv[1], WAIT_MS, &client, OUT(hlk_error)));
	hlk_set_timeout(client, WAIT_MS);
	(void)snprintf(queue, sizeof queue, "%s", name("orders"));
	(void)snprintf(ship_type, sizeof ship_type, "%s", name("ship"));

	with_a_broker();
	with_the_mock();
	return end();
}
