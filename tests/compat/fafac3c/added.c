/* The functions that release 0.2.0 has added, at a broker that is alone. The programs of 446c58b call the others. */
#include "../446c58b/old.h"

struct seen { int rows; uint64_t count; struct hlk_task *task; };

static void on_task_row(const struct hlk_task_row *row, void *ctx)
{
	CHECK(row->task > 0 && same(row->queue, name("Job")) && strlen(row->state) > 0);
	((struct seen *)ctx)->rows++;
}

static void on_deed(const struct hlk_deed_row *row, void *ctx)
{
	CHECK(row->task > 0 && row->code == HLK_OK && row->count == 1 && row->asked == 0);
	((struct seen *)ctx)->rows++;
}

static void on_dead(const struct hlk_dead_row *row, void *ctx)
{
	CHECK(same(row->queue, name("Job")) && same(row->type, name("Job")) && same(row->text, "no disk") && row->code == HLK_DEPENDENCY);
	CHECK(row->task > 0 && row->first_ms > 0 && row->last_ms >= row->first_ms);
	((struct seen *)ctx)->count += row->count;
}

static void on_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	UNUSED(c);
	CHECK(confirmed->code == HLK_OK && confirmed->duplicate && confirmed->payload_differs);
	((struct seen *)ctx)->rows++;
}

static void on_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	UNUSED(c), UNUSED(result), UNUSED(ctx);
	CHECK(!"an await that was cancelled is not answered");
}

static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	UNUSED(c);
	OK(hlk_fail(task, HLK_DEPENDENCY, 0, "no disk", 0));
	((struct seen *)ctx)->rows++;
}

static void on_schedule(const struct hlk_schedule_row *row, void *ctx)
{
	if (same(row->name, name("nightly")) && same(row->overlap, "skip") && row->every_ms == 86400000)
		((struct seen *)ctx)->rows++;
}

static void on_identity(const struct hlk_access_row *row, void *ctx)
{
	UNUSED(row);
	((struct seen *)ctx)->rows++;
}

static uint64_t dead_letters(void)
{
	struct seen seen = { 0 };
	uint64_t cursor = 0;
	const struct hlk_task_filter filter = { .queue = name("Job"), .text = "disk", .code = HLK_DEPENDENCY };
	OK(hlk_dlq_count(client, &filter, 0, &cursor, on_dead, &seen));
	return seen.count;
}

static void many_tasks(void)
{
	struct seen found = { 0 }, peeked = { 0 }, tree = { 0 }, done = { 0 }, repeated = { 0 }, worked = { 0 };
	uint64_t tasks[5], cursor = 0, count = 0, asked = 1;
	uint32_t entry;
	bool duplicate = false;
	const struct hlk_submit_options *keyed = IN(hlk_submit_options, .type = name("Job"), .key = prefix, .retention_ms = 600000);
	OK(hlk_submit_wait(client, keyed, "first", 5, 20000, &tasks[0], NULL));
	OK(hlk_submit_wait(client, keyed, "other", 5, 20000, NULL, &duplicate));
	CHECK(duplicate && hlk_payload_differs(client));
	struct hlk_head *head = hlk_head_new(keyed, NULL);
	OK(hlk_submit(client, head, "third", 5, on_confirmed, &repeated));
	UNTIL(repeated.rows == 1);
	hlk_head_free(head);
	for (int i = 1; i < 5; i++)
		OK(hlk_submit_wait(client, IN(hlk_submit_options, .type = name("Job"), .group = i == 4 ? prefix : NULL),
				   "p", 1, 20000, &tasks[i], NULL));
	OK(hlk_task_find(client, IN(hlk_task_filter, .state = "ready", .type = name("J*"), .key = prefix), 100, &cursor, on_task_row, &found));
	CHECK(found.rows == 1);
	cursor = 0;
	do
		OK(hlk_queue_peek_from(client, name("Job"), 2, &cursor, on_task_row, &peeked));
	while (cursor != 0);
	OK(hlk_task_tree_from(client, tasks[0], 10, &cursor, on_task_row, &tree));
	CHECK(peeked.rows == 5 && tree.rows == 1 && cursor == 0);
	OK(hlk_await(client, tasks[0], 20000, on_result, &done));
	OK(hlk_await_cancel(client, tasks[0], &done));
	CHECK(hlk_await_cancel(client, tasks[0], &done) == HLK_NOT_FOUND);
	OK(hlk_tasks_do(client, HLK_DEED_CANCEL, tasks, 2, "not needed", on_deed, &done));
	OK(hlk_group_cancel_asked(client, prefix, &count, &asked));
	CHECK(done.rows == 2 && count == 1 && asked == 0);

	OK(hlk_serve(client, IN(hlk_serve_options, .type = name("Job"), .credit = 1, .manual_credit = true, .task = on_task, .ctx = &worked),
		     &entry));
	UNTIL(dead_letters() == 1);
	CHECK(worked.rows == 1);
	hlk_pause_reading(client, true);
	hlk_pause_reading(client, false);
	OK(hlk_serve_more(client, entry, 1));
	UNTIL(dead_letters() == 2);
}

static void administration(void)
{
	struct seen schedules = { 0 }, identities = { 0 };
	char text[256];
	const struct hlk_submit_options *task = IN(hlk_submit_options, .type = name("Nightly"));
	OK(hlk_schedule_add(client, name("nightly"), IN(hlk_schedule_spec, .cron = "30 2 * * *", .task = task)));
	OK(hlk_schedule_set(client, name("nightly"), IN(hlk_schedule_spec, .every_ms = 86400000, .overlap = "skip")));
	OK(hlk_schedule_list(client, on_schedule, &schedules));
	OK(hlk_identity_list(client, name("absent"), on_identity, &identities));
	CHECK(schedules.rows == 1 && identities.rows == 0);
	CHECK(hlk_identity_free(client, name("absent"), NULL) == HLK_NOT_FOUND);
	CHECK(hlk_principal(client) != NULL);
	CHECK(hlk_cluster_transfer(client, NULL, text, sizeof text) == HLK_WRONG_STATE);
	CHECK(hlk_cluster_add(client, "d", "tcp://127.0.0.1:1") == HLK_WRONG_STATE && hlk_cluster_remove(client, "d") == HLK_WRONG_STATE);
}

int main(int argc, char **argv)
{
	begin(argc, argv);
	many_tasks();
	administration();
	return end();
}
