/* clientlib/client/steps/running.c: tells the broker which steps are running, for display.
 *
 * 1. All deliveries of a client share one timer, so a quick step sends nothing and arms no timer of
 *    its own. While a handler blocks, the keeper or the owner of the pool sends the request.
 * 2. The broker forgets the names at each entry, and may at a reconnect. They are then sent again.
 * 3. Nobody waits for the reply. */
#include "clientlib/client/move.h"
#include "hooks.h"
#include "replay.h"

enum { REPORT_AFTER_MS = 500, SCAN_MS = 100, NAMES_BYTES = 1024 };

static void scan_by(struct hlk *c, int64_t at_ms)
{
	struct worker *w = &c->worker;
	if (w->running_due_ms != 0 && w->running_due_ms <= at_ms)
		return;
	w->running_due_ms = at_ms;
	loop_plan(c);
}

static int64_t report_ms(struct chain_node *open)
{
	return CONTAINER_OF(open, struct journal_step, open)->opened_ms + REPORT_AFTER_MS;
}

/* When the first step that the broker does not know of is due to be reported. INT64_MAX: never. */
static int64_t next_report_ms(const struct replay *r)
{
	for (struct chain_node *n = r->open.first; n; n = n->next)
		if (report_ms(n) > r->reported_ms)
			return report_ms(n);
	return INT64_MAX;
}

void running_schedule(struct replay *r)
{
	if (r->open.last)
		scan_by(r->task->client,
			report_ms(r->reported_ms == 0 ? r->open.first : r->open.last));
}

void running_forgotten(struct replay *r)
{
	r->reported_ms = 0;
	running_schedule(r);
}

static void report(struct hlk *c, struct replay *r)
{
	struct buf names = { NULL, 0, 0 };
	for (struct chain_node *n = r->open.first; n && report_ms(n) <= c->now_ms; n = n->next) {
		const char *name = CONTAINER_OF(n, struct journal_step, open)->name;
		if (names.len + strlen(name) + 1 > NAMES_BYTES)
			break;
		buf_append(&names, name, strlen(name));
		buf_append(&names, "\n", 1);
	}

	struct msg msg __attribute__((uninitialized));
	msg.kind = FRAME_REQUEST;
	msg.request = replay_request(r, VERB_TASK_RECORD);
	msg.request.settings = QUEUE_SETTINGS_UNSET;
	msg.request.running = buf_span(&names);
	session_send(c, &msg, client_correlation(c));
	buf_free(&names);
	r->reported_ms = c->now_ms;
}

/* The broker handles the frames of a connection in order, so the report of the task need not wait for the reply. */
void running_report_orderly(struct replay *r)
{
	struct hlk *c = r->task->client;
	const bool is_orderly = r->loaded && !r->is_dry_run && r->unstored_attempts == 0;
	if (!is_orderly || r->task->lost || !(c->session.features & FEATURE_STEPS_4) ||
	    !move_allows_requests(c))
		return;

	struct msg msg __attribute__((uninitialized));
	msg.kind = FRAME_REQUEST;
	msg.request = replay_request(r, VERB_TASK_RECORD);
	msg.request.settings = QUEUE_SETTINGS_UNSET;
	msg.request.orderly = true;
	session_send(c, &msg, client_correlation(c));
}

void steps_timers(struct hlk *c)
{
	struct worker *w = &c->worker;
	if (w->running_due_ms > c->now_ms)
		return;

	const bool may_send = move_allows_requests(c);
	int64_t next_ms = INT64_MAX;
	for (struct hlk_task *task = w->live; task; task = task->next) {
		struct replay *r = task->steps;
		if (!r || task->lost || !(c->session.features & FEATURE_STEPS_2))
			continue;

		if (may_send && next_report_ms(r) <= c->now_ms)
			report(c, r);
		next_ms = MIN_OF(next_ms, next_report_ms(r));
	}

	const int64_t earliest_ms = c->now_ms + (may_send ? SCAN_MS : REPORT_AFTER_MS);
	w->running_due_ms = next_ms == INT64_MAX ? 0 : MAX_OF(next_ms, earliest_ms);
}

void running_down(struct hlk *c)
{
	for (struct hlk_task *task = c->worker.live; task; task = task->next) {
		if (task->steps && task->steps->open.first) {
			task->steps->reported_ms = 0;
			c->worker.running_due_ms = client_clock_ms();
		}
	}
}
