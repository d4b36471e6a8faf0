/* clientlib/client/client.c: the client as a whole: opening, closing, and one step. In the flow: loop.c -> CLIENT.
 *
 *   client_step: net_step (connect, read, callbacks) -> timers -> flush
 *
 * 1. Every blocking call is a loop over client_wait with its own condition and deadline.
 * 2. A step calls only the parts that have work. With single tasks, the calls of idle parts would be a tenth of the library's cost. */
#include <errno.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "environment.h"
#include "move.h"
#include "steps/hooks.h"
#include "wire/base/token.h"
#include "worker/give_back.h"

int64_t client_clock_ms(void)
{
	struct timespec t;
	(void)clock_gettime(CLOCK_MONOTONIC, &t);
	return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

int64_t client_now(struct hlk *c)
{
	c->now_ms = client_clock_ms();
	return c->now_ms;
}

uint64_t client_random(struct hlk *c)
{
	c->random ^= c->random << 13;
	c->random ^= c->random >> 7;
	c->random ^= c->random << 17;
	return c->random;
}

uint64_t client_hash(struct span bytes)
{
	struct sha256 sha;
	uint8_t digest[SHA256_BYTES];
	uint64_t hash;
	sha256_begin(&sha);
	sha256_add(&sha, bytes);
	sha256_end(&sha, digest);
	explicit_bzero(&sha, sizeof sha);
	memcpy(&hash, digest, sizeof hash);
	return hash | 1;
}

uint32_t client_correlation(struct hlk *c)
{
	if (++c->correlation == 0)
		c->correlation = 1;
	return c->correlation;
}

int64_t client_deadline(struct hlk *c, int timeout_ms)
{
	return timeout_ms < 0 ? INT64_MAX : client_now(c) + timeout_ms;
}

bool random_fill(void *out, size_t size)
{
	return getrandom(out, size, 0) == (ssize_t)size;
}

static char *name_or_process(const char *name)
{
	return strndup(name && *name ? name : program_invocation_short_name, LIMIT_NAME_BYTES);
}

static void set_options(struct hlk *c, const struct hlk_options *o)
{
	c->backoff_min_ms = o->backoff_min_ms ? o->backoff_min_ms : 50;
	c->backoff_max_ms = o->backoff_max_ms ? o->backoff_max_ms : 5000;
	c->backoff_max_ms = MAX_OF(c->backoff_max_ms, c->backoff_min_ms);
	c->state = o->state;
	c->warn = o->warn;
	c->state_ctx = o->ctx;
	c->timeout_ms = 10000;
	c->always_upload = o->always_upload;
	c->fetches.total_is_default = o->download_max == 0;
	c->download_max = o->download_max == 0 ? DOWNLOAD_BYTES : (uint64_t)MAX_OF(o->download_max, 0);
	c->producer.window = o->window ? MIN_OF(o->window, (uint32_t)LIMIT_PRODUCER_WINDOW) : 8192;
	c->producer.window_now = c->producer.window;
	c->producer.next_seq = c->producer.resolved_below = 1;
	c->session.payload_max = LIMIT_PAYLOAD_BYTES;
	c->session.frame_payload_max = LIMIT_FRAME_PAYLOAD;
	c->blobs.due_ms = INT64_MAX;
	c->events.last = &c->events.first;
	c->caller.next = c->caller.sent_below = 1;
	if (o->session) {
		memcpy(c->session.id, o->session, sizeof c->session.id);
		c->session.known = c->worker.forgot = true; /* an earlier client may have begun tasks */
	}
}

static void free_client(struct hlk *c)
{
	health_unwatch(&c->health);
	fork_unwatch(c);
	net_free(c);
	loop_leave(c);
	explicit_bzero(c->session.id, sizeof c->session.id);
	free(c->name);
	token_set(c, NULL, 0);
	free(c->token_file);
	free(c->refusal.text);
	free(c->refusal.plain_text);
	free(c->session.last_cause);
	free(c->admin.text);
	free(c->admin.cause);
	lent_free(c->lent);
	free(c->caller.refused_cause);
	free(c->worker.serve_cause);
	free(c->vnet);
	free(c->session.node);
	free(c->session.broker);
	free(c->identity);
	free(c->peer);
	free(c->principal);
	free(c->session.principal);
	free(c->session.person);
	free(c->session.principals);
	for (uint32_t i = 0; i < c->session.retired_count; i++)
		free(c->session.retired[i]);
	free(c->session.retired);
	mock_free(c->mock);
	free(c);
}

static int start(struct hlk *c, const struct hlk_options *o, struct hlk_error *error)
{
	int code = loop_join(c, o->beside, error);
	fork_watch(c);
	if (code == HLK_OK)
		code = net_parse_urls(c, o->url, error);
	if (code != HLK_OK)
		return code;
	c->name = name_or_process(o->name);
	if (o->token)
		token_take(c, o->token);
	c->token_file = o->token_file ? strdup(o->token_file) : NULL;
	c->vnet = o->vnet ? strdup(o->vnet) : NULL;
	code = net_tls_options(c, o, error);
	if (code != HLK_OK)
		return code;
	c->identity = o->identity ? strdup(o->identity) : NULL;
	if (o->peer && (!o->peer[0] || !peer_is_plain(span_str(o->peer)))) {
		error_fill(error, HLK_INVALID_INPUT, "options.peer is not a valid address");
		return HLK_INVALID_INPUT;
	}
	c->peer = o->peer ? strdup(o->peer) : NULL;
	c->force = o->force;
	c->this_node = o->this_node;
	if (!c->name || (o->token && !c->token) || (o->token_file && !c->token_file) || (o->vnet && !c->vnet) || (o->peer && !c->peer)) {
		error_fill(error, HLK_MEMORY, "out of memory");
		return HLK_MEMORY;
	}
	if (c->vnet && strlen(c->vnet) > LIMIT_NAME_BYTES) {
		error_fill(error, HLK_INVALID_INPUT, "the namespace (options.vnet) is longer than %d bytes", LIMIT_NAME_BYTES);
		return HLK_INVALID_INPUT;
	}
	if (o->principal && strlen(o->principal) > PRINCIPAL_BYTES) {
		error_fill(error, HLK_INVALID_INPUT, "the principal (--as, options.principal) is longer than %d bytes", PRINCIPAL_BYTES);
		return HLK_INVALID_INPUT;
	}
	if (o->principal && o->principal[0] && !(c->principal = strdup(o->principal))) {
		error_fill(error, HLK_MEMORY, "out of memory");
		return HLK_MEMORY;
	}
	if (c->token && strlen(c->token) > TOKEN_MAX) {
		error_fill(error, HLK_INVALID_INPUT, "the token (options.token) is longer than %d bytes", TOKEN_MAX);
		return HLK_INVALID_INPUT;
	}
	if (!random_fill(&c->random, sizeof c->random) || !random_fill(&c->producer.id, sizeof c->producer.id) ||
	    (!o->session && !random_fill(c->session.id, sizeof c->session.id))) {
		error_fill(error, HLK_RESOURCE_EXHAUSTED, "cannot get random bytes: %s", strerror(errno));
		return HLK_RESOURCE_EXHAUSTED;
	}
	c->random |= 1; /* neither may be 0 */
	c->producer.id |= 1;
	c->dial.series = (uint32_t)client_random(c);
	return HLK_OK;
}

static int open_client(const struct hlk_options *options, struct hlk **out, struct hlk_error *error)
{
	*out = NULL;
	if (error)
		*error = (struct hlk_error){ 0 };
	if (options->beside && client_inherited(options->beside)) {
		error_fill(error, HLK_INVALID_INPUT, "options.beside: that client belongs to the parent process");
		return HLK_INVALID_INPUT;
	}
	struct hlk *c = calloc(1, sizeof *c);
	if (!c) {
		error_fill(error, HLK_MEMORY, "out of memory");
		return HLK_MEMORY;
	}
	c->link.fd = -1;
	set_options(c, options);
	int code = start(c, options, error);
	if (code != HLK_OK) {
		free_client(c);
		return code;
	}
	c->dial.due_ms = client_now(c); /* the first hlk_process dials */
	loop_plan(c);
	*out = c;
	return HLK_OK;
}

int hlk_open(const struct hlk_options *options, struct hlk **out, struct hlk_error *error)
{
	struct hlk_options filled = *options;
	if (!options->url)
		environment_fill(&filled);
	struct hlk_options used = filled;
	used.url = filled.url ? filled.url : DEFAULT_URL;
	if (!environment_download_max(&used, error)) {
		*out = NULL;
		return HLK_INVALID_INPUT;
	}

	struct hlk *locked = shared_enter(options->beside);
	int code = open_client(&used, out, error);
	shared_leave(locked, HLK_OK);
	if (code == HLK_INVALID_INPUT || code == HLK_UNSUPPORTED)
		environment_explain(options, &filled, error);
	return code;
}

int hlk_connect(const char *url, int timeout_ms, struct hlk **out, struct hlk_error *error)
{
	const struct hlk_options options = { .url = url };
	int code = hlk_open(&options, out, error);
	if (code != HLK_OK)
		return code;
	code = hlk_ready_wait(*out, timeout_ms);
	if (code == HLK_OK)
		return HLK_OK;
	struct hlk *c = *out;
	*out = NULL; /* first, because a signal handler may read it */
	if (error)
		*error = c->error;
	hlk_close(c, 0);
	return code;
}

int hlk_ready_wait(struct hlk *c, int timeout_ms)
{
	int code = client_may_block(c);
	int64_t deadline = client_deadline(c, timeout_ms);
	while (code == HLK_OK && !net_ready(c))
		code = client_wait(c, deadline);
	return code;
}

static bool closing_waits(const struct hlk *c)
{
	return c->producer.unresolved > 0 || c->events.unanswered > 0 || (c->session.move != MOVE_NONE && c->events.first) ||
	       ((c->worker.undone > 0 || c->worker.item_count > 0) && !c->worker.gave_up) ||
	       c->worker.spills || c->holder.queued > 0 || c->holder.items.len > 0 || (net_ready(c) && net_full(c));
}

/* Runs every outstanding callback, and frees nothing that one of them could use. They can start nothing new (c->closing), but they can
 * settle tasks and answer calls, and that is still sent. */
static void close_callbacks(struct hlk *c)
{
	report_flush(c);              /* while the submissions that have to go first are still there */
	report_spill_close(c, false); /* a task must not end as done when its child tasks are dropped below */
	blob_close(c, true);
	producer_close(c, true);
	results_close(c, true);
	caller_close(c, true);
	publish_close(c, true);
	token_asks_end(c, HLK_CLOSED);
	report_flush(c);
	holder_flush(c);
}

/* Calls no callback. */
static void close_parts(struct hlk *c)
{
	holder_close(c);
	worker_close(c);
	directory_close(c);
	binding_close(c);
	caller_close(c, false);
	producer_close(c, false);
	results_close(c, false);
	subscribe_close(c);
	publish_close(c, false);
	blob_close(c, false);
	free(c->arrivals.last);
	shape_close(c);
}

/* A socket that is closed while tasks still arrive is reset, and the GOODBYE may be lost. So a worker lets the broker close first, unless
 * that would hold up other clients of its loop. */
static void say_goodbye(struct hlk *c, int timeout_ms)
{
	enum { LINGER_MS = 1000 };
	struct msg bye = { .kind = FRAME_GOODBYE, .goodbye = { .text = span_str("closed") } };
	bool works = c->worker.last_entry > 0 && !c->mock;
	uint32_t count = 0;
	struct task_ref *held = works && !c->worker.forgot ? worker_held(&c->worker, true, &count) : NULL;
	if (held && count <= LIMIT_SERVE_HELD)
		bye.goodbye = (struct msg_goodbye){ .text = bye.goodbye.text, .held = held, .held_count = count, .has_held = true };
	session_send(c, &bye, 0);
	free(held);
	net_write(c);
	if (works)
		net_linger(c, c->loop->clients > 1 ? 0 : timeout_ms < 0 ? LINGER_MS : MIN_OF(timeout_ms, LINGER_MS));
}

void hlk_close(struct hlk *c, int timeout_ms)
{
	if (!c || client_inherited(c) || c->forked.unused) /* another thread of the parent may have been changing it: it is left alone */
		return;
	ENSURE(!loop_in_callback(c->loop));
	c->closing = true;
	/* An interrupt that came too late for another call must not cost the unconfirmed submissions. */
	const bool interrupted_before = interrupt_take(c) != HLK_OK;
	struct transit_timer timer = transit_timer_of_call(c, timeout_ms);
	give_back_asked(c);
	entries_retire(c);
	refusal_review(c);
	while (closing_waits(c) && !interrupt_pending(c) && transit_turn(c, &timer) == HLK_OK)
		transit_follow_blob(c, &timer, 0);
	c->in_step = c->loop->in_step = true;
	handlers_close(c);
	close_callbacks(c);
	arrivals_warn_unread(c);
	if (net_ready(c))
		say_goodbye(c, timeout_ms);
	net_close(c);
	close_parts(c);
	c->loop->in_step = false;
	(void)interrupt_take(c);
	if (interrupted_before)
		hlk_interrupt(c); /* for the clients beside it */
	if (c->loop->clients > 1)
		hlk_wake(c); /* its last callbacks may have given others something to send */
	free_client(c);
}

bool hlk_connected(const struct hlk *c)
{
	return net_ready(c);
}

static int64_t callbacks_due_ms(const struct hlk *c)
{
	const bool has_deadlines = c->results.deadlines.count > 0 || c->caller.deadlines.count > 0;
	return has_deadlines ? arrivals_due_ms(c) : INT64_MAX;
}

int64_t client_next_due(struct hlk *c)
{
	int64_t due = net_next_due(c);
	if (!c->handlers.postponed.in) /* else these wait for the running callback to return */
		due = handlers_waiting(c) ? 0 : MIN_OF(due, callbacks_due_ms(c));
	if (c->worker.batchers.first && !c->handlers.postponed.in)
		due = MIN_OF(due, batches_due_ms(c));
	if (net_ready(c))
		due = MIN_OF(due, c->blobs.due_ms);
	if (c->worker.serve_again_ms && net_ready(c))
		due = MIN_OF(due, c->worker.serve_again_ms);
	if (c->worker.again_ms)
		due = MIN_OF(due, c->worker.again_ms);
	if (c->worker.limits_due_ms)
		due = MIN_OF(due, c->worker.limits_due_ms);
	if (c->worker.stuck_due_ms)
		due = MIN_OF(due, c->worker.stuck_due_ms);
	if (c->worker.running_due_ms)
		due = MIN_OF(due, c->worker.running_due_ms);
	if (c->worker.unsettled_due_ms && !c->handlers.postponed.in)
		due = MIN_OF(due, c->worker.unsettled_due_ms);
	if (c->handlers.postponed.in && c->loop->shared.on)
		due = MIN_OF(due, offers_due_ms(c));
	if (c->fetches.due_ms)
		due = MIN_OF(due, c->fetches.due_ms);
	if (c->worker.timing.held_until_ms || c->worker.item_count > 0)
		due = MIN_OF(due, c->worker.timing.held_until_ms);
	if (c->guest.due_ms)
		due = MIN_OF(due, c->guest.due_ms);
	if (c->health.watched)
		due = MIN_OF(due, atomic_load(&c->health.stepped_ms) + HEALTH_STEP_MS);
	bool written = c->producer.none_frames > 0 && c->producer.held_count == 0 && net_ready(c) && c->link.out.len == 0 && !net_full(c);
	bool collected = c->touched || c->producer.head || c->events.topic;
	return c->due || written || collected || c->worker.dropped_count > 0 ? 0 : due;
}

/* Only the first of them expects a quick answer. On a slow link, a PING would be stuck behind the bytes of earlier ones. */
static void probe_first_transmission(struct hlk *c)
{
	const bool sending = c->producer.unresolved > 0 || c->events.unanswered > 0 || c->blobs.first;
	if (sending && !c->link.probe.was_sending)
		probe_expect(c);
	c->link.probe.was_sending = sending;
}

void client_flush(struct hlk *c)
{
	if (c->flushing) { /* by a callback of it: the next step sends what that has said */
		c->due = true;
		return;
	}
	c->flushing = true;
	c->touched = false;
	probe_first_transmission(c);
	if (c->producer.head)
		producer_flush(c);
	if (c->producer.large_held > 0)
		producer_release_large(c);
	if (c->worker.spills)
		report_spill_drain(c); /* a parent's outcome may have waited for the answer to a large child */
	report_flush_due(c);
	entries_flush(c);
	if (c->results.ask.count > 0 || c->results.forget.count > 0)
		results_flush(c);
	if (c->events.subscribe_dirty || c->events.credit_dirty)
		subscribe_flush(c);
	if (c->events.topic || c->events.first)
		publish_flush(c);
	if (c->directory.watches)
		directory_flush(c);
	if (c->bindings.first)
		binding_flush(c);
	if (caller_has_output(&c->caller))
		caller_flush(c);
	if (c->holder.items.len > 0)
		holder_flush(c);
	if (c->blobs.first)
		blob_flush(c); /* behind all else, and only as much as the socket takes */
	net_write(c);
	if (c->health.watched)
		health_publish(c);
	c->flushing = false;
}

/* A deadline has passed only if everything that had arrived by then was given to its callback. */
static void run_callbacks(struct hlk *c)
{
	int64_t looked_ms = c->looked_ms;
	if (arrivals_held(&c->arrivals))
		arrivals_timers(c);
	handlers_run(c);
	if (c->worker.batchers.first)
		batches_run(c);
	c->loop->safe = true;
	if (c->results.deadlines.count > 0 && !arrivals_hold_deadlines(&c->arrivals))
		results_timers(c, looked_ms);
	if (c->caller.deadlines.count > 0 && !arrivals_hold_deadlines(&c->arrivals))
		caller_timers(c, looked_ms);
	c->loop->safe = false;
	if (c->worker.any_gone)
		entries_sweep(c);
}

/* Could the program still be about to look at what its last blocking call has returned? */
static bool handlers_are_running(const struct hlk *c)
{
	return c->loop->under || (c->worker.running && pool_busy(c->worker.running->threads));
}

void client_step(struct hlk *c)
{
	if (c->arrivals.unread_size && !handlers_are_running(c))
		arrivals_warn_unread(c);
	handlers_run(c);
	c->due = false;
	c->looked_ms = client_now(c);
	net_step(c);
	client_now(c);
	if (c->health.watched)
		atomic_store(&c->health.stepped_ms, c->now_ms);
	net_timers(c);
	if (c->worker.limits_due_ms)
		time_limit_timers(c);
	if (c->worker.stuck_due_ms)
		stuck_timers(c);
	if (c->worker.running_due_ms)
		steps_timers(c);
	if (c->worker.unsettled_due_ms && !c->loop->under) /* the running callback may be about to settle the task */
		unsettled_timers(c);
	if (callback_postponed(c))
		offers_run(c);
	if (c->worker.dropped_count > 0 || c->worker.again_ms)
		report_timers(c);
	if (c->blobs.first || c->blobs.due_ms != INT64_MAX)
		blob_step(c);
	if (c->fetches.due_ms && c->fetches.due_ms <= c->now_ms)
		fetch_advance(c);
	if (!c->loop->under)
		run_callbacks(c);
	client_flush(c);
	if (c->producer.none_frames > 0)
		producer_written(c);
}

int client_may_block(struct hlk *c)
{
	if (client_inherited(c))
		return fork_error(c);
	if (loop_in_callback(c->loop))
		return wait_refused(c);
	refusal_review(c);
	return interrupt_take(c);
}

int client_wait(struct hlk *c, int64_t deadline_ms)
{
	if (loop_in_callback(c->loop))
		return wait_in_handler(c, deadline_ms);

	int code = interrupt_take(c);
	return code == HLK_OK ? client_turn(c, deadline_ms) : code;
}

int client_may_go_on(struct hlk *c, int64_t deadline_ms)
{
	int refused = hlk_refused(c);
	if (refused != HLK_OK)
		return refused;
	if (deadline_ms != INT64_MAX && deadline_ms <= client_now(c)) {
		if (net_ready(c))
			return error_set(c, HLK_TIMEOUT, "timed out");
		(void)error_set(c, c->session.last_code ? c->session.last_code : HLK_TIMEOUT, "%s",
				c->session.last_text[0] ? c->session.last_text : "timed out while connecting");
		return error_because(c, c->session.last_code ? cause_kept(cause_held(c->session.last_cause)) : no_cause());
	}
	return HLK_OK;
}

int client_turn(struct hlk *c, int64_t deadline_ms)
{
	const int code = client_may_go_on(c, deadline_ms);
	if (code != HLK_OK)
		return code;

	hlk_pause_reading(c, false);
	return loop_run(c, deadline_ms == INT64_MAX ? -1 : (int)MIN_OF(deadline_ms - c->now_ms, 60000));
}

void hlk_set_timeout(struct hlk *c, int timeout_ms)
{
	c->timeout_ms = timeout_ms;
}
