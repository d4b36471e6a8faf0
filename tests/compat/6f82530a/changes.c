/* A program for what release 0.6.0 added to the C library: strict mode, version markers, replays of a saved journal, the reasons of errors,
 * repairs that need force, messages by unique key, waits in a handler, and downloads by default. changes URL PREFIX
 *
 * One thread is both producer and worker. It serves a queue until a handler stops the worker, and then looks at the outcome. */
#include "../446c58b/old.h"

enum { WAIT_MS = 280000, DAY_MS = 86400000, TEXT_BYTES = 256, JOURNAL_BYTES = 4096 };
enum { LARGE_BYTES = 300000 }; /* inline as the payload of a task, and a blob as its result */

typedef void handler_fn(struct hlk *c, struct hlk_task *task);

static enum { OLD, GUARDED, UNGUARDED } deployed; /* the last two have a renamed step */
static handler_fn *handler;
static char queue[96], runs[TEXT_BYTES], large[LARGE_BYTES];
static bool is_in_stock;

static int counted(struct hlk_task *task, const char *step_name)
{
	struct hlk_step *step = OUT(hlk_step);
	const int code = hlk_step_get(task, step_name, step);
	if (code != HLK_STEP_RUN)
		return code;

	const size_t used = strlen(runs);
	(void)snprintf(runs + used, sizeof runs - used, "%s ", step_name);
	return hlk_step_put(task, step, "1", 1);
}

static void fulfil(struct hlk *c, struct hlk_task *task)
{
	UNUSED(c);
	bool is_renamed = deployed == UNGUARDED;
	OK(hlk_step_strict(task));
	if (deployed == GUARDED && hlk_step_patched(task, "card", &is_renamed) != HLK_OK)
		return;

	const char *charge = is_renamed ? "charge-card" : "charge";
	if (counted(task, charge) == HLK_OK && hlk_step_receive(task, "approval", NULL, HLK_FOREVER, NULL) == HLK_OK)
		(void)hlk_complete(task, charge, strlen(charge));
}

/* After a failed step, the library settles the task when the handler returns. */
static void refund(struct hlk *c, struct hlk_task *task)
{
	UNUSED(c);
	struct hlk_step *ship = OUT(hlk_step);
	OK(hlk_step_compensate(task, false));
	OK(counted(task, "charge"));
	CHECK(hlk_step_get(task, "ship", ship) == HLK_STEP_RUN);
	if (is_in_stock) {
		OK(hlk_step_put(task, ship, "1", 1));
		OK(hlk_complete(task, "shipped", 7));
		return;
	}

	CHECK(hlk_step_fail(task, ship, IN(hlk_step_failure, .code = HLK_PERMANENT, .text = "out of stock")) == HLK_STEP_FAILED);
	OK(hlk_step_compensate(task, true));
	OK(counted(task, "refund"));
}

static void note_ready(const struct hlk_queue_row *row, void *ready)
{
	*(uint64_t *)ready = row->ready;
}

/* Submits its payload to another queue, looks at that queue, and returns the payload. */
static void forward(struct hlk *c, struct hlk_task *task)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	CHECK(info->kind == HLK_INLINE && info->size == LARGE_BYTES && strlen(info->payload) == LARGE_BYTES);

	uint64_t next = 0, ready = 0;
	OK(hlk_submit_wait(c, IN(hlk_submit_options, .type = name("next")), "next", 4, WAIT_MS, &next, NULL));
	OK(hlk_queue_show(c, name("next"), note_ready, &ready));
	CHECK(next != 0 && ready == 1);
	OK(hlk_complete(task, info->payload, info->size));
}

static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	UNUSED(ctx);
	handler(c, task);
	hlk_stop(c);
}

static void use(handler_fn *function, const char *queue_name)
{
	handler = function;
	runs[0] = 0;
	(void)snprintf(queue, sizeof queue, "%s", name(queue_name));
}

static uint64_t submit(const char *unique, const void *payload, size_t size)
{
	const struct hlk_submit_options *options = IN(hlk_submit_options, .type = queue, .retention_ms = DAY_MS, .unique = unique);
	uint64_t task = 0;
	OK(hlk_submit_wait(client, options, payload, size, WAIT_MS, &task, NULL));
	return task;
}

static void work_once(void)
{
	OK(hlk_worker_run(client, IN(hlk_serve_options, .queue = queue, .task = on_task), 0));
}

static const struct hlk_result *outcome_of(struct hlk *c, uint64_t task)
{
	struct hlk_result *outcome = OUT(hlk_result);
	OK(hlk_await_wait(c, task, WAIT_MS, outcome));
	return outcome;
}

/* Its text is "HAS_STEPS UNREAD COMPENSATION REASON SUBJECT". */
static void note_facts(const struct hlk_task_row *row, void *text)
{
	(void)snprintf(text, TEXT_BYTES, "%d %d %s %s %s", (int)row->has_steps, (int)row->unread, row->compensation, row->error_reason,
		       row->error_subject);
}

static bool shows(uint64_t task, const char *facts)
{
	char text[TEXT_BYTES] = "";
	OK(hlk_task_show(client, task, note_facts, text));
	return same(text, facts);
}

static uint64_t suspended(const char *unique)
{
	const uint64_t task = submit(unique, "{}", 2);
	work_once();
	return task;
}

static uint64_t send_to(const char *unique, const char *topic)
{
	uint64_t task = 0;
	OK(hlk_task_send(client, IN(hlk_message, .type = queue, .unique = unique, .topic = topic, .data = "true", .size = 4), &task));
	return task;
}

static const struct hlk_result *approved(const char *unique)
{
	const uint64_t task = send_to(unique, "approval");
	work_once();
	return outcome_of(client, task);
}

static void changed_code(void)
{
	use(fulfil, "fulfil");
	const uint64_t ann = suspended("ann");
	(void)suspended("bob");

	deployed = GUARDED;
	CHECK(same(approved("ann")->data, "charge") && shows(ann, "1 0   "));
	(void)suspended("cat");
	CHECK(same(approved("cat")->data, "charge-card"));

	deployed = UNGUARDED;
	const struct hlk_result *outcome = approved("bob");
	CHECK(same(outcome->state, "dead") && same(outcome->reason, "step_unreached") && same(outcome->subject, "charge"));
	CHECK(same(runs, "charge charge charge-card "));

	const uint64_t unstarted = submit("dan", "{}", 2);
	CHECK(shows(unstarted, "0 0   ") && send_to("dan", "other") == unstarted && shows(unstarted, "1 1   "));
}

static void on_replay(struct hlk *c, struct hlk_task *task, void *ctx)
{
	UNUSED(ctx);
	fulfil(c, task);
}

/* The journal lies beside this file. See changes.py. */
static void saved_journal(void)
{
	char path[4096], journal[JOURNAL_BYTES];
	(void)snprintf(path, sizeof path, "%.*sorder.journal", (int)(strlen(__FILE__) - strlen("changes.c")), __FILE__);
	FILE *file = fopen(path, "rb");
	CHECK(file != NULL);
	const size_t size = fread(journal, 1, sizeof journal, file);
	CHECK(feof(file) && fclose(file) == 0);

	runs[0] = 0;
	for (deployed = OLD; deployed <= UNGUARDED; deployed++)
		CHECK((hlk_step_replay(journal, size, on_replay, NULL, OUT(hlk_error)) == HLK_OK) == (deployed != UNGUARDED));
	CHECK(same(runs, ""));
}

static void count_held(const struct hlk_task_row *row, void *count)
{
	CHECK(row->hold_reason[0] != 0 && row->hold_text[0] != 0);
	++*(int *)count;
}

static void refunded_order(void)
{
	use(refund, "refund");
	const uint64_t task = submit(NULL, "", 0);
	work_once();
	CHECK(same(outcome_of(client, task)->reason, "step_failed") && shows(task, "1 0 done step_failed ship"));

	uint64_t cursor = 0, copy = 0;
	int held = 0;
	do
		OK(hlk_dlq_held(client, queue, 100, &cursor, count_held, &held));
	while (cursor != 0);
	CHECK(held == 1);

	CHECK(hlk_task_rerun(client, task, NULL, &copy) == HLK_WRONG_STATE);
	CHECK(hlk_task_retry_from(client, task, "ship", NULL, NULL) == HLK_WRONG_STATE && same(hlk_last_error(client)->reason, "compensated"));

	OK(hlk_task_force_retry_from(client, task, "charge", NULL, NULL));
	work_once();
	CHECK(same(outcome_of(client, task)->state, "dead"));

	is_in_stock = true;
	OK(hlk_task_force_rerun(client, task, NULL, &copy));
	work_once();
	CHECK(same(outcome_of(client, copy)->data, "shipped") && same(runs, "charge refund charge refund charge "));
}

static void ignore_warning(const char *text, void *ctx)
{
	UNUSED(text), UNUSED(ctx);
}

static void large_payloads(const char *url)
{
	use(forward, "forward");
	memset(large, 'x', sizeof large);
	const uint64_t task = submit(NULL, large, sizeof large);
	work_once();
	const struct hlk_result *outcome = outcome_of(client, task);
	CHECK(outcome->kind == HLK_INLINE && outcome->size == LARGE_BYTES && strspn(outcome->data, "x") == LARGE_BYTES);

	struct hlk *other;
	OK(hlk_open(IN(hlk_options, .url = url, .download_max = HLK_NO_DOWNLOADS, .warn = ignore_warning), &other, OUT(hlk_error)));
	OK(hlk_ready_wait(other, WAIT_MS));
	CHECK(outcome_of(other, task)->kind == HLK_BLOB);
	hlk_close(other, 0);
}

int main(int argc, char **argv)
{
	CHECK(argc == 3);
	prefix = argv[2];
	OK(hlk_connect(argv[1], WAIT_MS, &client, OUT(hlk_error)));
	hlk_set_timeout(client, WAIT_MS);

	changed_code();
	saved_journal();
	refunded_order();
	large_payloads(argv[1]);
	return end();
}
