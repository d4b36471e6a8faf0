/* A program for the smaller additions of release 0.4.0 to the C library: keyed batches, key windows, paused flow keys, one type of a shared
 * queue, the process of a worker, and hlk_interrupt. keyed URL PREFIX, with the same broker in HILLOCK_URL. */
#include "../446c58b/old.h"

#include <unistd.h>

enum { WAIT_MS = 280000, HOUR_MS = 3600000 };

struct confirm { uint64_t task; bool duplicate; };

static uint64_t submit(const struct hlk_submit_options *options)
{
	uint64_t task = 0;
	OK(hlk_submit_wait(client, options, "a", 1, WAIT_MS, &task, NULL));
	return task;
}

static void on_confirm(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	UNUSED(c);
	OK(confirmed->code);
	*(struct confirm *)ctx = (struct confirm){ confirmed->task, confirmed->duplicate };
}

static void keyed_batch(void)
{
	const char *type = name("keyed"), *keys[] = { "first", "second", "first" };
	struct confirm confirms[3] = { 0 };
	struct hlk_head *head = hlk_head_new(IN(hlk_submit_options, .type = type, .key_window_ms = HOUR_MS), OUT(hlk_error));
	CHECK(head != NULL);
	for (int i = 0; i < 3; i++)
		OK(hlk_submit_keyed(client, head, keys[i], "a", 1, on_confirm, &confirms[i]));
	hlk_head_free(head);

	while (!confirms[0].task || !confirms[1].task || !confirms[2].task)
		(void)hlk_run(client, 100);
	CHECK(confirms[0].task != confirms[1].task && !confirms[1].duplicate);
	CHECK(confirms[2].task == confirms[0].task && confirms[2].duplicate);
	CHECK(submit(IN(hlk_submit_options, .type = type, .key = "second")) == confirms[1].task);
}

static void a_key_is_forgotten_after_its_window(void)
{
	const struct hlk_submit_options *brief = IN(hlk_submit_options, .type = name("brief"), .key = "brief", .key_window_ms = 1);
	const uint64_t first = submit(brief);
	const time_t until = time(NULL) + WAIT_MS / 1000;
	while (submit(brief) == first) {
		CHECK(time(NULL) < until);
		(void)hlk_run(client, 50);
	}
}

static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	UNUSED(c);
	*(uint64_t *)ctx = hlk_task_info(task)->id;
	OK(hlk_fail(task, HLK_PERMANENT, 0, "it becomes a dead letter", -1));
}

/* Returns the task that a worker gets next. */
static uint64_t next_task(const char *queue, const char *type)
{
	uint64_t task = 0;
	OK(hlk_worker_run(client, IN(hlk_serve_options, .queue = queue, .type = type, .task = on_task, .ctx = &task,
				     .stuck_abort_ms = HOUR_MS), 1));
	return task;
}

static void on_row(const struct hlk_task_row *row, void *ctx)
{
	*(bool *)ctx = row->attempt_count == 1 && row->attempt_processes[0].pid == (uint64_t)getpid() && row->attempt_processes[0].host[0];
}

static void shared_queue(void)
{
	const char *queue = name("shared"), *mail = name("Mail"), *fax = name("Fax");
	OK(hlk_queue_create(client, queue, NULL));
	OK(hlk_queue_pause_key(client, queue, "acme", true));
	const uint64_t paused = submit(IN(hlk_submit_options, .type = mail, .queue = queue, .flow_key = "acme"));
	const uint64_t other_type = submit(IN(hlk_submit_options, .type = fax, .queue = queue));
	const uint64_t other_key = submit(IN(hlk_submit_options, .type = mail, .queue = queue, .flow_key = "other"));

	CHECK(next_task(queue, mail) == other_key);
	OK(hlk_queue_pause_key(client, queue, "acme", false));
	CHECK(next_task(queue, mail) == paused);
	CHECK(next_task(queue, NULL) == other_type);

	bool names_this_process = false;
	OK(hlk_task_show(client, paused, on_row, &names_this_process));
	CHECK(names_this_process);
}

static void an_interrupt_ends_the_next_wait(void)
{
	const uint64_t unserved = submit(IN(hlk_submit_options, .type = name("unserved")));
	hlk_interrupt(client);
	CHECK(hlk_await_wait(client, unserved, WAIT_MS, OUT(hlk_result)) == HLK_INTERRUPTED);
	OK(hlk_task_cancel(client, unserved, "the client is still usable"));
}

int main(int argc, char **argv)
{
	CHECK(argc == 3);
	prefix = argv[2];
	OK(hlk_connect(NULL, WAIT_MS, &client, OUT(hlk_error)));
	hlk_set_timeout(client, WAIT_MS);

	keyed_batch();
	a_key_is_forgotten_after_its_window();
	shared_queue();
	an_interrupt_ends_the_next_wait();
	return end();
}
