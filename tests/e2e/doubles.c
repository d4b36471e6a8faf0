/* tests/e2e/doubles.c: what a program sees of a broker, as lines. scenarios_doubles.py runs it against a real one and against mock://,
 * and wants the same lines: a unit test that passes on the double must mean something.
 *
 *   doubles URL
 *
 * Each scenario has a client of its own and names of its own. Only what a program may rely on is printed: no ids of
 * the broker, no times. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "clientlib/hillock.h"

enum { WAIT_MS = 10000 };

static const char *url;
static bool mock;

static struct hlk *client(const char *scenario)
{
	struct hlk *c = NULL;
	struct hlk_error error;
	printf("\n%s\n", scenario);
	if (hlk_connect(url, WAIT_MS, &c, &error) != HLK_OK) {
		fprintf(stderr, "%s: %s\n", url, error.text);
		exit(1);
	}
	return c;
}

/* Time goes by: at once where it stands still. */
static void pass(struct hlk *c, int ms)
{
	const struct timespec real = { ms / 1000, ms % 1000 * 1000000L };
	if (mock)
		(void)hlk_mock_advance(c, (uint64_t)ms);
	else
		(void)nanosleep(&real, NULL);
	(void)hlk_run(c, 0);
}

static uint64_t submit(struct hlk *c, const struct hlk_submit_options *o, const char *payload)
{
	uint64_t task = 0;
	bool again = false;
	int code = hlk_submit_wait(c, o, payload, strlen(payload), WAIT_MS, &task, &again);
	printf("submit %s: %s%s\n", payload, hlk_error_name(code), again ? ", a duplicate" : "");
	return task;
}

/* A handler may run before or after its submit is confirmed, so its lines wait here for the next result. */
static char worked[4096];

static void print_work(void)
{
	(void)fputs(worked, stdout);
	worked[0] = '\0';
}

static void await_one(struct hlk *c, uint64_t task)
{
	struct hlk_result r;
	int code = hlk_await_wait(c, task, WAIT_MS, &r);
	print_work();
	if (code != HLK_OK)
		printf("await: %s\n", hlk_error_name(code));
	else
		printf("await: %s, %s, %u, %.*s\n", r.state, hlk_error_name(r.code), r.app_code, (int)r.size, r.size ? (const char *)r.data : "");
}

static void print_task(const struct hlk_task_row *row, void *ctx)
{
	(void)ctx;
	printf("task %.*s: %s, acquired %u, failed %u, %s\n", (int)row->payload_size, row->payload_size ? (const char *)row->payload : "",
	       row->state, row->acquired, row->failed, hlk_error_name(row->code));
}

static void show(struct hlk *c, uint64_t task)
{
	int code = hlk_task_show(c, task, print_task, NULL);
	if (code != HLK_OK)
		printf("show: %s\n", hlk_error_name(code));
}

/* A worker that does what the payload says. */
static void obey(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *i = hlk_task_info(task);
	char word[32];
	(void)c;
	(void)ctx;
	(void)snprintf(word, sizeof word, "%.*s", (int)i->size, i->size ? (const char *)i->payload : "");
	size_t used = strlen(worked);
	(void)snprintf(worked + used, sizeof worked - used, "work %s, attempt %u, last %d, priority %d\n", word, i->attempt, i->last_attempt,
		       i->priority);
	if (strcmp(word, "fail") == 0) {
		(void)hlk_fail(task, HLK_TRANSIENT, 7, "not now", 0);
	} else if (strcmp(word, "invalid") == 0) {
		(void)hlk_fail(task, HLK_INVALID_INPUT, 8, "no such thing", 0);
	} else if (strncmp(word, "class ", 6) == 0) {
		(void)hlk_fail(task, (int)strtol(word + 6, NULL, 10), 0, "as asked", 0);
	} else if (strcmp(word, "reject") == 0) {
		(void)hlk_reject(task, "never");
	} else if (strcmp(word, "release") == 0 && i->attempt == 1) {
		(void)hlk_release(task, 0);
	} else {
		if (strcmp(word, "yield") == 0)
			for (int n = 0; n < 3; n++)
				(void)hlk_yield(task, &"abc"[n], 1);
		(void)hlk_complete(task, word, strlen(word));
	}
}

static void serve(struct hlk *c, const char *type, const char *params)
{
	const struct hlk_serve_options o = { .type = type, .credit = 1, .task = obey, .params = params };
	int code = hlk_serve(c, &o, NULL);
	printf("serve: %s\n", hlk_error_name(code == HLK_OK ? hlk_serve_wait(c, WAIT_MS) : code));
}

static void how_tasks_end(void)
{
	static const char *const words[] = { "ok", "fail", "invalid", "reject", "release" };
	struct hlk *c = client("how tasks end");
	struct hlk_queue_settings s = HLK_QUEUE_UNCHANGED;
	s.max_attempts = 2;
	s.backoff_min_ms = s.backoff_max_ms = 1;
	printf("create: %s\n", hlk_error_name(hlk_queue_create(c, "d.v1.End", &s)));
	printf("the same again: %s\n", hlk_error_name(hlk_queue_create(c, "d.v1.End", &s)));
	s.max_attempts = 3;
	printf("others: %s\n", hlk_error_name(hlk_queue_create(c, "d.v1.End", &s)));
	serve(c, "d.v1.End", NULL);
	for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
		uint64_t task = submit(c, &(struct hlk_submit_options){ .type = "d.v1.End", .retention_ms = 60000 }, words[i]);
		if (strcmp(words[i], "fail") == 0)
			for (int n = 0; n < 20; n++)
				pass(c, 5);
		await_one(c, task);
		show(c, task);
	}
	hlk_close(c, 1000);
}

static void print_settings(const struct hlk_queue_row *row, void *ctx)
{
	const struct hlk_queue_settings *s = &row->settings;
	(void)ctx;
	printf("length %lld, attempts %lld, lease %lld, backoff %lld to %lld, expires %lld\n", (long long)s->length_max,
	       (long long)s->max_attempts, (long long)s->lease_ms, (long long)s->backoff_min_ms, (long long)s->backoff_max_ms,
	       (long long)s->expires_ms);
	if (s->retention_ms != (mock ? 3600000 : 0)) { /* the one difference, which hillock.h documents */
		fprintf(stderr, "%s: the default retention is %lld ms\n", url, (long long)s->retention_ms);
		exit(1);
	}
}

static void defaults_and_failure_classes(void)
{
	static const int classes[] = { HLK_TRANSIENT, HLK_TIMEOUT, HLK_RESOURCE_EXHAUSTED, HLK_INTERNAL, HLK_INVALID_INPUT,
				       HLK_INTEGRITY_MISMATCH, HLK_PERMANENT, HLK_DEPENDENCY, HLK_SECURITY };
	struct hlk *c = client("defaults and failure classes");
	serve(c, "d.v1.Class", NULL);
	for (size_t i = 0; i < sizeof classes / sizeof *classes; i++) {
		char word[32];
		(void)snprintf(word, sizeof word, "class %d", classes[i]);
		uint64_t task = submit(c, &(struct hlk_submit_options){ .type = "d.v1.Class", .retention_ms = 60000 }, word);
		await_one(c, task);
		show(c, task);
	}
	printf("queue: %s\n", hlk_error_name(hlk_queue_show(c, "d.v1.Class", print_settings, NULL)));
	hlk_close(c, 1000);
}

static void what_waits(void)
{
	struct hlk *c = client("what waits");
	uint64_t low = submit(c, &(struct hlk_submit_options){ .type = "d.v1.Wait", .priority = 1 }, "low");
	(void)submit(c, &(struct hlk_submit_options){ .type = "d.v1.Wait", .priority = 32 }, "high");
	uint64_t gone = submit(c, &(struct hlk_submit_options){ .type = "d.v1.Wait", .retention_ms = 60000 }, "cancelled");
	printf("cancel: %s\n", hlk_error_name(hlk_task_cancel(c, gone, "enough")));
	printf("cancel again: %s\n", hlk_error_name(hlk_task_cancel(c, gone, "enough")));
	printf("cancel nothing: %s\n", hlk_error_name(hlk_task_cancel(c, 999999999, "enough")));
	await_one(c, gone);
	show(c, low);
	printf("remove: %s\n", hlk_error_name(hlk_queue_remove(c, "d.v1.Wait")));
	serve(c, "d.v1.Wait", NULL);
	for (int i = 0; i < 10; i++)
		(void)hlk_run(c, 20);
	(void)submit(c, &(struct hlk_submit_options){ .type = "d.v1.Wait", .delay_ms = 2000 }, "later");
	(void)hlk_run(c, 20);
	printf("time goes by\n");
	pass(c, 2100);
	for (int i = 0; i < 10; i++)
		(void)hlk_run(c, 20);
	hlk_close(c, 1000);
}

static void the_same_key(void)
{
	struct hlk *c = client("the same key");
	const struct hlk_submit_options o = { .type = "d.v1.Key", .key = "order-17" };
	uint64_t first = submit(c, &o, "one"), second = submit(c, &o, "two");
	uint64_t count = 0;
	printf("%s\n", first == second ? "one task" : "two tasks");
	printf("its payload is %s\n", hlk_payload_differs(c) ? "another one" : "the same");
	const struct hlk_submit_options other = { .type = "d.v1.Other", .key = "order-17" };
	printf("%s\n", submit(c, &other, "one") == first ? "one task" : "another type, another task");
	printf("purge: %s", hlk_error_name(hlk_queue_purge(c, "d.v1.Key", &count)));
	printf(", %d\n", (int)count);
	hlk_close(c, 1000);
}

static void who_fits(void)
{
	struct hlk *c = client("who fits");
	serve(c, "d.v1.Fit", "vram_gb=8");
	(void)submit(c, &(struct hlk_submit_options){ .type = "d.v1.Fit", .requirements = "vram_gb >= 40" }, "large");
	(void)submit(c, &(struct hlk_submit_options){ .type = "d.v1.Fit", .requirements = "vram_gb >= 4" }, "small");
	(void)submit(c, &(struct hlk_submit_options){ .type = "d.v1.Fit", .requirements = "vram_gb >= 40", .fail_fast = true }, "at once");
	(void)submit(c, &(struct hlk_submit_options){ .type = "d.v1.Fit", .requirements = "vram_gb >" }, "nonsense");
	(void)submit(c, &(struct hlk_submit_options){ .type = "d.v1.Nobody", .fail_fast = true }, "nobody");
	for (int i = 0; i < 10; i++)
		(void)hlk_run(c, 20);
	hlk_close(c, 1000);
}

static void on_update(struct hlk *c, const struct hlk_update *u, void *ctx)
{
	(void)c;
	(void)ctx;
	if (u->kind == HLK_YIELD)
		printf("yield %u: %.*s\n", u->number, (int)u->size, (const char *)u->data);
}

static void a_stream_of_results(void)
{
	struct hlk *c = client("a stream of results");
	struct hlk_result r;
	hlk_on_update(c, on_update, NULL);
	serve(c, "d.v1.Stream", NULL);
	uint64_t task = submit(c, &(struct hlk_submit_options){ .type = "d.v1.Stream", .retention_ms = 60000 }, "yield");
	int code = hlk_await_updates_wait(c, task, 0, WAIT_MS, &r);
	print_work();
	printf("await: %s, %s\n", hlk_error_name(code), code == HLK_OK ? r.state : "");
	hlk_close(c, 1000);
}

static void on_event(struct hlk *c, const struct hlk_event *e, void *ctx)
{
	(void)c;
	(void)ctx;
	printf("event %s %s: %.*s%s\n", e->type, e->key, (int)e->size, (const char *)e->payload, e->retained ? ", retained" : "");
}

static void publish(struct hlk *c, const char *type, const char *payload, bool retain)
{
	struct hlk_published p = { .status = "" };
	struct hlk_topic *topic = hlk_topic_new(c, &(struct hlk_topic_options){ .type = type, .key = "k", .retain = retain, .always = true },
						NULL);
	int code = hlk_publish_wait(c, topic, payload, strlen(payload), WAIT_MS, &p);
	printf("publish %s: %s, %s\n", payload, hlk_error_name(code), code == HLK_OK ? p.status : "");
	hlk_topic_free(topic);
}

static void events(void)
{
	struct hlk *c = client("events");
	uint32_t id;
	publish(c, "d.room.Temperature", "20", true);
	publish(c, "d.other.Thing", "x", false);
	const struct hlk_subscribe_options o = { .pattern = "d.room.*", .retained = true, .event = on_event };
	printf("subscribe: %s\n", hlk_error_name(hlk_subscribe_wait(c, &o, WAIT_MS, &id)));
	for (int i = 0; i < 5; i++)
		(void)hlk_run(c, 20);
	publish(c, "d.room.Temperature", "21", false);
	publish(c, "d.other.Thing", "y", false);
	for (int i = 0; i < 5; i++)
		(void)hlk_run(c, 20);
	hlk_close(c, 1000);
}

static void on_call(struct hlk *c, struct hlk_call *call, void *ctx)
{
	const struct hlk_call_info *i = hlk_call_info(call);
	(void)c;
	(void)ctx;
	if (i->size == 0)
		(void)hlk_answer_error(call, HLK_INVALID_INPUT, 3, "nothing was asked");
	else
		(void)hlk_answer(call, i->payload, i->size);
}

static void call(struct hlk *c, const struct hlk_call_options *o, const char *payload)
{
	struct hlk_answer a = { .size = 0 };
	int code = hlk_call_wait(c, o, payload, strlen(payload), &a);
	printf("call %s: %s, %.*s\n", payload, hlk_error_name(code), code == HLK_OK ? (int)a.size : 0, a.size ? (const char *)a.data : "");
}

static void calls(void)
{
	struct hlk *c = client("calls");
	const struct hlk_serve_options o = { .type = "d.v1.Echo", .credit = 0, .call = on_call, .params = "size=3" };
	printf("serve: %s\n", hlk_error_name(hlk_serve(c, &o, NULL)));
	printf("served: %s\n", hlk_error_name(hlk_serve_wait(c, WAIT_MS)));
	call(c, &(struct hlk_call_options){ .service = "d.v1.Echo" }, "hello");
	call(c, &(struct hlk_call_options){ .service = "d.v1.Echo" }, "");
	call(c, &(struct hlk_call_options){ .service = "d.v1.Echo", .where = "size > 3" }, "too large");
	call(c, &(struct hlk_call_options){ .service = "d.v1.Nobody" }, "nobody");
	hlk_close(c, 1000);
}

static void print_letter(const struct hlk_task_row *row, void *ctx)
{
	(void)ctx;
	printf("letter: %s, %s, %s\n", row->type, row->state, hlk_error_name(row->code));
}

static void dead_letters(void)
{
	struct hlk *c = client("dead letters");
	uint64_t cursor = 0, count = 0;
	serve(c, "d.v1.Dead", NULL);
	uint64_t task = submit(c, &(struct hlk_submit_options){ .type = "d.v1.Dead" }, "reject");
	await_one(c, task);
	printf("list: %s\n", hlk_error_name(hlk_dlq_list(c, "d.v1.Dead", 10, &cursor, print_letter, NULL)));
	printf("redrive: %s", hlk_error_name(hlk_dlq_redrive(c, "d.v1.Dead", 10, &count)));
	printf(", %d\n", (int)count);
	await_one(c, task);
	printf("purge: %s", hlk_error_name(hlk_dlq_purge(c, "d.v1.Dead", &count)));
	printf(", %d\n", (int)count);
	hlk_close(c, 1000);
}

int main(int argc, char **argv)
{
	if (argc != 2)
		return 1;
	url = argv[1];
	mock = strncmp(url, "mock://", 7) == 0;
	how_tasks_end();
	defaults_and_failure_classes();
	what_waits();
	the_same_key();
	who_fits();
	a_stream_of_results();
	events();
	calls();
	dead_letters();
	return 0;
}
