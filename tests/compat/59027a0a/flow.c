/* A program for what release 0.3.0 added to the C library: flow control, deduplication, batches, pools and the history. flow URL PREFIX */
#include "../446c58b/old.h"

static uint64_t submit(const struct hlk_submit_options *options, const char *payload)
{
	uint64_t task = 0;
	OK(hlk_submit_wait(client, options, payload, strlen(payload), 20000, &task, NULL));
	return task;
}

static void on_limit(const struct hlk_key_limit *limit, void *ctx)
{
	CHECK(same(limit->pattern, "big-*") && limit->concurrency == 5 && limit->weight == 3);
	++*(int *)ctx;
}

static void on_key(const struct hlk_key_row *row, void *ctx)
{
	CHECK(same(row->key, "big-1") && row->waiting == 1 && row->concurrency == 5 && row->rate == 10 && row->rate_period_ms == 60000);
	++*(int *)ctx;
}

static void limits(void)
{
	const char *queue = name("limited");
	const struct hlk_setting settings[] = { { "key_concurrency", 2 }, { "key_rate", 10 }, { "key_rate_period_ms", 60000 } };
	struct hlk_setting read = { "key_rate", 0 };
	OK(hlk_queue_create(client, queue, NULL));
	OK(hlk_queue_configure(client, queue, settings, 3));
	OK(hlk_queue_get(client, queue, &read, 1));
	CHECK(read.value == 10);

	int rows = 0;
	OK(hlk_queue_limit(client, queue, IN(hlk_key_limit, .pattern = "big-*", .concurrency = 5, .weight = 3)));
	submit(IN(hlk_submit_options, .type = queue, .flow_key = "big-1", .cost = 2), "a");
	OK(hlk_queue_limits(client, queue, on_limit, &rows));
	OK(hlk_queue_keys(client, queue, NULL, 0, on_key, &rows));
	CHECK(rows == 2);

	struct hlk_demand *demand = OUT(hlk_demand);
	OK(hlk_queue_demand(client, IN(hlk_demand_query, .queue = queue), demand, NULL, NULL));
	CHECK(demand->demand == 1 && demand->startable == 1 && demand->running == 0);
	OK(hlk_queue_unlimit(client, queue, "big-*"));
	CHECK(hlk_queue_unlimit(client, queue, "big-*") == HLK_NOT_FOUND);
}

struct seen { uint64_t task, replaced_by; bool erased, done; };

static void on_row(const struct hlk_task_row *row, void *ctx)
{
	*(struct seen *)ctx = (struct seen){ row->task, row->replaced_by, row->erased, same(row->state, "done") };
}

static struct seen show(uint64_t task)
{
	struct seen seen = { 0 };
	OK(hlk_task_show(client, task, on_row, &seen));
	return seen;
}

static void on_deed(const struct hlk_deed_row *row, void *ctx)
{
	OK(row->code);
	*(uint64_t *)ctx = row->new_task;
}

static void replaced_and_moved(void)
{
	const char *type = name("keyed");
	const struct hlk_submit_options *unique = IN(hlk_submit_options, .type = type, .unique = "u");
	uint64_t first = submit(unique, "a");
	CHECK(submit(unique, "b") == first);

	const struct hlk_submit_options *modes[] = {
		IN(hlk_submit_options, .type = type, .latest = "l", .cancel_running = true),
		IN(hlk_submit_options, .type = type, .debounce = "d", .delay_ms = 3600000, .debounce_max_ms = 7200000),
	};
	for (int i = 0; i < 2; i++) {
		uint64_t older = submit(modes[i], "a");
		uint64_t newer = submit(modes[i], "b");
		CHECK(show(older).replaced_by == newer);
	}

	uint64_t moved = 0, none = 0;
	OK(hlk_tasks_move(client, &first, 1, name("target"), on_deed, &moved));
	CHECK(moved > first && show(first).replaced_by == moved);
	OK(hlk_tasks_do(client, HLK_DEED_ERASE, &moved, 1, NULL, on_deed, &none));
	CHECK(show(moved).erased);
}

static void on_batch(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	UNUSED(c);
	*(size_t *)ctx = count;
	for (size_t i = 0; i < count; i++) {
		struct hlk_submit_options *child = OUT(hlk_submit_options);
		hlk_task_inherit(tasks[i], child, false);
		CHECK(same(child->flow_key, "acme") && child->inherited_parent == hlk_task_info(tasks[i])->id);
		CHECK(hlk_task_info(tasks[i])->cost == 2 && !hlk_task_cancelled(tasks[i]));
		OK(hlk_complete(tasks[i], "ok", 2));
	}
}

/* It runs on the threads of a pool, so it does not use CHECK. */
static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	UNUSED(c), UNUSED(ctx);
	if (hlk_complete(task, "ok", 2) != HLK_OK)
		abort();
}

static void workers_and_history(void)
{
	const char *type = name("batched");
	const struct hlk_setting history[] = { { "history_ms", 3600000 } };
	OK(hlk_queue_create(client, type, NULL));
	OK(hlk_queue_configure(client, type, history, 1));

	uint64_t last = 0;
	size_t size = 0;
	for (int i = 0; i < 3; i++)
		last = submit(IN(hlk_submit_options, .type = type, .flow_key = "acme", .cost = 2), "a");
	hlk_allow_late_acks(client, true);
	OK(hlk_worker_run(client, IN(hlk_serve_options, .type = type, .batch = on_batch, .ctx = &size, .batch_size = 3,
				     .batch_wait_ms = 60000), 3));
	CHECK(size == 3);

	struct seen found = { 0 };
	uint64_t cursor = 0, again = 0;
	OK(hlk_task_find(client, IN(hlk_task_filter, .queue = type, .flow_key = "acme", .newest_first = true), 1, &cursor, on_row, &found));
	CHECK(found.task == last && found.done);

	OK(hlk_task_rerun(client, last, IN(hlk_payload, .data = "b", .size = 1), &again));
	OK(hlk_worker_run_pool(client, IN(hlk_serve_options, .type = type, .task = on_task), 2, 1));
	CHECK(again > last && show(again).done);
}

int main(int argc, char **argv)
{
	begin(argc, argv);
	limits();
	replaced_and_moved();
	workers_and_history();

	CHECK(hlk_submit_repeat_wait(client, 1000, NULL, NULL) == HLK_WRONG_STATE);
	OK(hlk_refused(client));
	return end();
}
