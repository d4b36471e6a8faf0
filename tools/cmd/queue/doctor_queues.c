/* tools/cmd/queue/doctor_queues.c: see doctor_queues.h. The broker supplies facts (broker/admin/admin_health.c); the thresholds are
 * here. */
#include "doctor_queues.h"

#include <inttypes.h>
#include <stdarg.h>

#include "clientlib/client/admin/many.h"

enum {
	WORST_MAX = 10, NEAR_PERCENT = 90,
	NO_TAKER_MS = 2000, /* a worker has no credit for a moment between two tasks */
	LATE_MS = 5 * 60 * 1000,
	FAILURES_MIN = 3, FAILING_PERCENT = 25, FAILURE_MS = 3600 * 1000,
	CHANGED_CODE_MS = 24 * 3600 * 1000,
	HELD_SOME = 1, HELD_ALL = 2,
};

struct queue_facts {
	struct queue_info q;
	uint64_t outcomes, failures, done_since, failure_age_ms, no_taker, unfit, fit_unknown, unreadable, failing_steps;
	uint64_t unreached_steps, unreached_age_ms, needs_version;
	uint64_t held; /* HELD_SOME or HELD_ALL if a limit holds ready tasks */
};

struct reading { struct queue_findings *f; uint64_t next; };

static uint64_t tasks_of(const json_t *finding) { return (uint64_t)json_integer_value(json_object_get(finding, "tasks")); }

/* The name is "VNET/QUEUE", or "QUEUE" in the default vnet. An old broker names no vnet: it lists the client's own. */
static void set_names(json_t *finding, struct span name, bool old_broker)
{
	const uint8_t *slash = old_broker ? NULL : memchr(name.data, '/', name.len);
	const struct span vnet = slash ? span_sub(name, 0, (size_t)(slash - name.data)) : span_str("default");
	const size_t skip = slash ? vnet.len + 1 : 0;
	output_set_bytes(finding, "queue", name.data + skip, name.len - skip);
	if (!old_broker)
		output_set_bytes(finding, "vnet", vnet.data, vnet.len);
}

PRINTF_LIKE(5, 6)
static void found(struct queue_findings *f, enum queue_problem problem, const struct queue_info *q, uint64_t tasks, const char *format, ...)
{
	static const char *const names[PROBLEMS] = { "no_worker", "no_taker", "unfit", "unreadable", "failing", "failing_steps",
						     "changed_code", "dead", "paused", "late", "full", "closed" };
	json_t *worst = f->worst[problem];
	size_t place = json_array_size(worst);
	f->counts[problem]++;
	while (place > 0 && tasks_of(json_array_get(worst, place - 1)) < tasks)
		place--;
	if (place == WORST_MAX)
		return;
	va_list list;
	va_start(list, format);
	json_t *finding = json_pack("{sssoso}", "problem", names[problem], "tasks", cli_integer(tasks), "text", json_vsprintf(format, list));
	va_end(list);
	set_names(finding, q->name, f->old_broker);
	ENSURE(json_array_insert_new(worst, place, finding) == 0);
	(void)json_array_remove(worst, WORST_MAX);
}

/* A queue has recovered once it has had as many successes in a row as failures. While retries wait, failures do not grow old. */
static bool is_failing(const struct queue_facts *x)
{
	const uint8_t *slash = x->q.name.len > 0 ? memchr(x->q.name.data, '/', x->q.name.len) : NULL;
	const size_t skip = slash ? (size_t)(slash - x->q.name.data) + 1 : 0;
	if (span_eq(span_sub(x->q.name, skip, x->q.name.len - skip), span_str("celery.results"))) /* a stored result ends by expiring */
		return false;
	if (x->done_since >= x->failures || (x->failure_age_ms > FAILURE_MS && x->q.scheduled == x->q.blocked))
		return false;
	return x->failures == x->outcomes || (x->failures >= FAILURES_MIN && x->failures * 100 >= x->outcomes * FAILING_PERCENT);
}

static void judge_backlog(struct queue_findings *f, const struct queue_facts *x)
{
	const struct queue_info *q = &x->q;
	char ready[96];
	(void)snprintf(ready, sizeof ready, "%" PRIu64 " ready, the oldest for %" PRIu64 " s", q->ready, q->oldest_ready_ms / 1000);
	if (q->paused)
		found(f, PROBLEM_PAUSED, q, q->ready, "paused with %s", ready);
	else if (q->workers == 0)
		found(f, PROBLEM_NO_WORKER, q, q->ready, "no worker serves it; %s", ready);
	else if (x->no_taker && q->oldest_ready_ms >= NO_TAKER_MS)
		found(f, PROBLEM_NO_TAKER, q, q->ready, "its workers are draining, disconnected or without credit; %s", ready);
	else if (x->needs_version)
		found(f, PROBLEM_UNFIT, q, q->ready, "some tasks have started with version %" PRIu64 " of their code, and wait for a worker of that "
		      "version or a later one (see task why); %s", x->needs_version, ready);
	else if (x->unfit)
		found(f, PROBLEM_UNFIT, q, q->ready, "no worker meets the requirements of some tasks or may serve their type (see task why); %s", ready);
	else if (x->unreadable)
		found(f, PROBLEM_UNREADABLE, q, q->ready, "a task cannot be read from the disk and holds up the queue; %s", ready);
	else if (q->oldest_ready_ms > LATE_MS && x->held != HELD_SOME)
		found(f, PROBLEM_LATE, q, q->ready, "its workers do not keep up; %s", ready);
}

static void judge(struct queue_findings *f, const struct queue_facts *x)
{
	const struct queue_info *q = &x->q;
	const uint64_t length = q->ready + q->leased + q->scheduled;
	f->fit_unknown += x->fit_unknown;
	f->dead += q->dead;
	if (q->ready > 0 && x->held != HELD_ALL) /* more workers would start nothing, and an autoscaler may have stopped them */
		judge_backlog(f, x);
	if (is_failing(x))
		found(f, PROBLEM_FAILING, q, x->failures, "%" PRIu64 " of the last %" PRIu64 " attempts failed, timed out or expired", x->failures,
		      x->outcomes);
	if (x->failing_steps > 0)
		found(f, PROBLEM_FAILING_STEPS, q, x->failing_steps, "a step is failing in %" PRIu64 " %s (see task ls --failing)", x->failing_steps,
		      x->failing_steps == 1 ? "task" : "tasks");
	if (x->unreached_steps > 0 && x->unreached_age_ms < CHANGED_CODE_MS)
		found(f, PROBLEM_CHANGED_CODE, q, x->unreached_steps, "changed code has left out %" PRIu64 " finished %s and started new ones, "
		      "so effects may have happened twice (see the workers' logs)", x->unreached_steps, x->unreached_steps == 1 ? "step" : "steps");
	if (q->dead > 0)
		found(f, PROBLEM_DEAD, q, q->dead, "%" PRIu64 " failed permanently", q->dead);
	if (q->settings.length_max > 0 && length > 0 && length * 100 / NEAR_PERCENT >= (uint64_t)q->settings.length_max)
		found(f, PROBLEM_FULL, q, length, "%" PRIu64 " tasks of a length_max of %" PRId64, length, q->settings.length_max);
	if (q->closed)
		found(f, PROBLEM_CLOSED, q, length, "it refuses new tasks until you run hillock queue open; %" PRIu64 " left to drain", length);
}

static void take_fact(struct queue_facts *x, const struct stat_item *item)
{
	const struct { const char *name; uint64_t *to; } known[] = {
		{ "outcomes", &x->outcomes }, { "failures", &x->failures }, { "done_since", &x->done_since },
		{ "failure_age_ms", &x->failure_age_ms }, { "no_taker", &x->no_taker }, { "unfit", &x->unfit },
		{ "fit_unknown", &x->fit_unknown }, { "unreadable", &x->unreadable }, { "held", &x->held },
		{ "failing_steps", &x->failing_steps }, { "unreached_steps", &x->unreached_steps }, { "unreached_age_ms", &x->unreached_age_ms },
		{ "needs_version", &x->needs_version },
	};
	for (size_t i = 0; i < COUNT_OF(known); i++)
		if (span_eq(item->name, span_str(known[i].name)))
			*known[i].to = (uint64_t)item->value;
}

static void take_page(uint32_t index, int code, const char *text, const struct msg_reply *reply, void *ctx)
{
	struct reading *r = ctx;
	struct queue_findings *f = r->f;
	(void)index;
	f->code = code;
	(void)snprintf(f->reason, sizeof f->reason, "%s", text);
	cause_keep(&f->cause, many_cause(reply));
	if (code != HLK_OK)
		return;
	struct queue_facts *rows = calloc((size_t)reply->queue_count + 1, sizeof *rows);
	ENSURE(rows != NULL);
	r->next = reply->next;
	f->old_broker = f->old_broker || reply->stat_count == 0;
	f->checked += reply->stat_count == 0 ? reply->queue_count : 0;
	for (uint32_t i = 0, row = reply->queue_count; i < reply->stat_count; i++) {
		struct stat_item item;
		msg_reply_stat(reply, i, &item);
		if (!(item.value >= 0 && item.value < 0x1p63))
			continue;
		if (span_eq(item.name, span_str("row"))) {
			row = (uint32_t)MIN_OF((uint64_t)item.value, (uint64_t)reply->queue_count);
		} else if (span_eq(item.name, span_str("checked"))) {
			f->checked += (uint64_t)item.value;
		} else if (span_eq(item.name, span_str("hidden"))) {
			f->hidden += (uint64_t)item.value;
			f->all_vnets = true;
		} else {
			take_fact(&rows[row], &item);
		}
	}
	for (uint32_t i = 0; i < reply->queue_count; i++) {
		msg_reply_queue(reply, i, &rows[i].q);
		judge(f, &rows[i]);
	}
	free(rows);
}

void queue_findings_get(struct queue_findings *f, struct hlk *client)
{
	struct msg_request request = { .verb = VERB_QUEUE_LIST, .text = span_str("health"), .settings = QUEUE_SETTINGS_UNSET };
	*f = (struct queue_findings){ .code = HLK_OK };
	for (size_t i = 0; i < PROBLEMS; i++)
		f->worst[i] = json_array();
	do {
		struct reading r = { .f = f };
		int code = many_ask(client, &request, 1, take_page, &r);
		f->code = code != HLK_OK ? code : f->code;
		request.cursor = r.next;
	} while (f->code == HLK_OK && request.cursor != 0);
}

void queue_findings_free(struct queue_findings *f)
{
	for (size_t i = 0; i < PROBLEMS; i++)
		json_decref(f->worst[i]);
}
