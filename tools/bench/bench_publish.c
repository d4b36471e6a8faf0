/* tools/bench/bench_publish.c: `hillock bench publish`: one publisher, many subscribers, how many deliveries a second.
 *
 * Subscribers run in threads of their own, several to a thread, each with a connection of its own. Every event carries its number;
 * each subscriber checks that they come in order without a gap.
 *
 * Invariants:
 * 1. The clock runs from the first publish to the last event received by the last subscriber.
 * 2. A subscriber is touched by its thread alone; `received` and `ended` are read by others.
 * 3. Events may be lost in a failover. A subscriber that gets an end marker, which follows the last event, waits for no more. */
#include "tools/cmd/commands.h"

#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>

#include "bench_measure.h"
#include "tools/cmd/progress.h"
#include "tools/cmd/rights.h"

enum { SUBSCRIBERS_MAX = 1000, THREADS_MAX = 64, IDLE_MS = 50, MARKER_EVERY_MS = 200, SAMPLES_MIN = 1000, SAMPLE_MASK_MAX = 127 };

static const struct option options[] = {
	{ "subscribers", OPTION_COUNT, 'S', "N", "1", 1, SUBSCRIBERS_MAX, "Number of subscriber connections" },
	{ "count", OPTION_COUNT, 'n', "N", "1M", 1, 1ull << 34, "Total number of events" },
	{ "size", OPTION_SIZE, 0, "BYTES", "128", 0, BENCH_SIZE_MAX, "Size of each payload" },
	{ "threads", OPTION_COUNT, 0, "N", "1", 1, THREADS_MAX, "Number of threads for the subscribers" },
	{ "flight", OPTION_COUNT, 0, "N", "8k", 1, 1 << 20, "Number of unacknowledged events in flight" },
	OPTIONS_OWN_LOAD,
	OPTIONS_WATCH,
	{ "yes", OPTION_FLAG, 'y', NULL, NULL, 0, 0, "Stay in this namespace even if other subscribers get the events" },
	{ 0 },
};

struct listener {
	struct run *run;
	struct hlk *client;
	uint64_t next, repeated, corrupt, last_ns;
	struct buf blobs; /* of events that wait for their download, in order; the first one's is under way */
	bool marked;      /* an end marker has come */
	struct bench_pause pause;
	_Atomic uint64_t received;
	_Atomic bool ended;
};
struct crew { struct run *run; pthread_t thread; uint32_t first, step; };
struct run {
	struct cli *cli;
	struct bench_watch watch;
	char type[64];
	struct hlk *publisher;
	struct listener *listeners;
	uint32_t count, threads;
	_Atomic uint64_t events; /* it is lowered to `sent` when the duration has passed */
	uint64_t sent, answered, refused;
	uint64_t sample_mask; /* a subscriber reads the clock for an event if its count has none of these bits */
	uint32_t flight;
	const struct bench_content *content;
	const json_t *saved;
	int code;             /* of the last refusal */
	char text[160];
	_Atomic bool stop;
	struct bench_payloads payloads, expected;
	struct hist *latency;
};

static void take_event(struct listener *x, const void *payload, size_t size)
{
	struct run *run = x->run;
	const struct bench_stamp stamp = bench_payload_stamp(payload, size);
	x->corrupt += !bench_payload_intact(&run->expected, payload, size);
	if (size >= BENCH_NUMBERED && stamp.index < x->next) {
		x->repeated++;
		return;
	}
	x->next = stamp.index + 1;
	uint64_t received = atomic_load_explicit(&x->received, memory_order_relaxed) + 1;
	if ((received & run->sample_mask) == 0 || received == run->events) {
		x->last_ns = clock_ns();
		bench_pause_note(&x->pause, run->watch.start_ns, x->last_ns);
		if (stamp.due_ns && x == &run->listeners[0])
			hist_record(run->latency, x->last_ns - stamp.due_ns);
	}
	atomic_store_explicit(&x->received, received, memory_order_relaxed);
	if (received == run->events || x->next == run->events)
		x->ended = true;
}

static void download_next(struct listener *x);

/* An event whose blob cannot be downloaded is lost. */
static void on_download(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct listener *x = ctx;
	(void)c;
	if (done->code == HLK_OK)
		take_event(x, done->data, done->size);
	buf_consume(&x->blobs, sizeof(struct hlk_blob));
	download_next(x);
}

static void download_next(struct listener *x)
{
	const struct hlk_blob_sink sink = { .max = BENCH_SIZE_MAX };
	while (x->blobs.len > 0 && hlk_blob_get(x->client, x->blobs.data, &sink, on_download, x, NULL) != HLK_OK)
		buf_consume(&x->blobs, sizeof(struct hlk_blob));
	if (x->marked && x->blobs.len == 0)
		x->ended = true;
}

static void on_event(struct hlk *c, const struct hlk_event *e, void *ctx)
{
	struct listener *x = ctx;
	struct hlk_payload payload;
	bool idle = x->blobs.len == 0;
	if (e->kind == HLK_INLINE && !e->key[0]) {
		take_event(x, e->payload, e->size);
		return;
	}
	if (e->key[0])
		x->marked = true;
	else if (hlk_payload_of(c, e->kind, e->payload, e->size, &payload) == HLK_OK)
		buf_append(&x->blobs, &payload.blob, sizeof payload.blob);
	if (idle)
		download_next(x);
}

static void *crew_main(void *arg)
{
	struct crew *crew = arg;
	struct run *run = crew->run;
	struct pollfd fds[SUBSCRIBERS_MAX];
	nfds_t count = 0;
	for (uint32_t i = crew->first; i < run->count; i += crew->step)
		fds[count++] = (struct pollfd){ .fd = hlk_fd(run->listeners[i].client), .events = POLLIN };
	while (!atomic_load_explicit(&run->stop, memory_order_relaxed)) {
		(void)poll(fds, count, IDLE_MS);
		for (nfds_t i = 0; i < count; i++)
			if (fds[i].revents)
				(void)hlk_process(run->listeners[crew->first + i * crew->step].client);
	}
	return NULL;
}

static int listeners_open(struct run *run)
{
	for (uint32_t i = 0; i < run->count; i++) {
		struct listener *x = &run->listeners[i];
		const struct hlk_subscribe_options o = {
			.pattern = run->type, .overflow = HLK_BLOCK, .credit = 65536, .event = on_event, .ctx = x
		};
		x->run = run;
		int code = bench_client_open(&run->watch, &x->client);
		if (code != CLI_OK)
			return code;
		code = hlk_subscribe_wait(x->client, &o, run->cli->timeout_ms, NULL);
		if (code != HLK_OK) {
			cli_say("subscriber %u: %s", i, hlk_last_error(x->client)->text);
			return cli_exit_of(code);
		}
	}
	return CLI_OK;
}

/* A failure after a lost connection only loses the event. */
static void publish_failed(struct run *run, int code, const char *text)
{
	if (run->stop || (run->watch.drops > 0 && code != HLK_PERMISSION))
		return;
	run->refused++;
	run->code = code;
	(void)snprintf(run->text, sizeof run->text, "%.150s", text && text[0] ? text : hlk_error_text(code));
}

static void was_published(struct hlk *c, const struct hlk_published *p, void *ctx)
{
	struct run *run = ctx;
	(void)c;
	run->answered++;
	if (p->code != HLK_OK)
		publish_failed(run, p->code, p->text);
}

/* Returns false once it has to wait for answers. */
static bool publish_some(struct run *run, struct hlk_topic *topic)
{
	uint64_t now = clock_ns();
	for (uint32_t i = 0; i < 512; i++) {
		if (run->sent == run->events || run->sent - run->answered >= run->flight)
			return false;
		const struct span payload = bench_payload_make(&run->payloads, (struct bench_stamp){ run->sent, now, run->watch.scope->id });
		int code = hlk_publish(run->publisher, topic, payload.data, payload.len, was_published, run);
		if (code != HLK_OK && code != HLK_AGAIN)
			publish_failed(run, code, hlk_last_error(run->publisher)->text);
		if (code != HLK_OK)
			return false;
		run->sent++;
	}
	return true;
}

static uint64_t count_received(const struct run *run, bool *all_ended)
{
	uint64_t received = 0;
	*all_ended = true;
	for (uint32_t i = 0; i < run->count; i++) {
		*all_ended &= run->listeners[i].ended;
		received += atomic_load_explicit(&run->listeners[i].received, memory_order_relaxed);
	}
	return received;
}

static bool publishes_on(struct run *run)
{
	if (run->sent > 0 && bench_time_is_up(&run->watch))
		run->events = run->sent;

	const struct bench_progress shown = { "events", run->answered, run->events };
	return run->answered < run->events && run->refused == 0 && bench_goes_on(&run->watch, run->answered, shown);
}

static void publish_all(struct run *run, struct hlk_topic *topic, struct hlk_topic *marker)
{
	while (publishes_on(run))
		(void)hlk_run(run->publisher, publish_some(run, topic) ? 0 : 100);
	uint64_t marked_ns = clock_ns();
	bool all_ended = false;
	const struct bench_progress shown = { "events", run->answered, run->events };
	while (run->refused == 0 && bench_goes_on(&run->watch, run->answered + count_received(run, &all_ended), shown) && !all_ended) {
		if (clock_ns() - marked_ns > MARKER_EVERY_MS * 1000000ull) {
			marked_ns = clock_ns();
			(void)hlk_publish(run->publisher, marker, "", 0, NULL, NULL);
		}
		(void)hlk_run(run->publisher, 5);
	}
}

static int print(struct run *run)
{
	static const struct column columns[] = {
		{ "subscribers", "subscribers", COLUMN_NUMBER }, { "events", "events", COLUMN_NUMBER },
		{ "size", "bytes each", COLUMN_NUMBER }, { "seconds", "seconds", COLUMN_DECIMAL },
		{ "events_per_s", "events/s", COLUMN_NUMBER }, { "deliveries_per_s", "deliveries/s", COLUMN_NUMBER },
		{ "latency_us.p50", "latency p50 us", COLUMN_DECIMAL }, { "latency_us.p99", "        p99 us", COLUMN_DECIMAL },
		{ "broker_cpu_us_per_event", "broker CPU us per event", COLUMN_DECIMAL }, BENCH_FAILOVER_COLUMNS,
		{ "lost", "lost deliveries", COLUMN_NUMBER }, { "repeated", "repeated deliveries", COLUMN_NUMBER },
		{ "checked", "checked", COLUMN_TEXT },
	};
	bool all_ended;
	uint64_t received = count_received(run, &all_ended), expected = run->events * run->count, published = run->answered - run->refused;
	uint64_t repeated = 0, corrupt = 0, last_ns = 0, pause_ns = 0;
	for (uint32_t i = 0; i < run->count; i++) {
		const struct listener *x = &run->listeners[i];
		repeated += x->repeated;
		corrupt += x->corrupt;
		last_ns = MAX_OF(last_ns, x->last_ns);
		pause_ns = MAX_OF(pause_ns, x->pause.longest_ns);
	}
	uint64_t lost = expected - MIN_OF(expected, received);
	bool good = all_ended && corrupt + run->refused == 0 && (lost + repeated == 0 || run->watch.reconnects > 0);
	double seconds = last_ns ? (double)(last_ns - run->watch.start_ns) / 1e9 : 0;
	json_t *object = json_object();
	cli_set(object, "subscribers", json_integer(run->count));
	cli_set(object, "events", cli_integer(published));
	cli_set(object, "size", json_integer(run->content->size));
	bench_set_load(object, run->content, run->watch.duration_ms);
	if (seconds > 0)
		cli_set(object, "seconds", json_real(seconds));
	bench_set_rate(object, "events_per_s", received / run->count, seconds);
	bench_set_rate(object, "deliveries_per_s", received, seconds);
	bench_set_quantiles(object, "latency_us", run->latency);
	bench_set_cpu(object, "broker_cpu_us_per_event", run->watch.cpu.all_s, published);
	bench_set_failover(object, &run->watch, pause_ns);
	if (all_ended)
		cli_set(object, "lost", cli_integer(lost));
	if (run->content->size >= BENCH_NUMBERED)
		cli_set(object, "repeated", cli_integer(repeated));
	char checked[192];
	(void)snprintf(checked, sizeof checked, "%s: received %llu of %llu, corrupt %llu, refused %llu", good ? "good" : "BAD",
		       (unsigned long long)received, (unsigned long long)expected, (unsigned long long)corrupt,
		       (unsigned long long)run->refused);
	cli_set(object, "checked", json_string(checked));
	bench_report(run->cli, columns, COUNT_OF(columns), object, run->saved);
	if (run->refused > 0)
		cli_report("", run->text, run->code);
	return !bench_report_cut(&run->watch) && good ? CLI_OK : CLI_PARTIAL;
}

static int measure(struct run *run)
{
	struct crew crews[THREADS_MAX];
	struct hlk_topic *topic = hlk_topic_new(run->publisher, &(struct hlk_topic_options){ .type = run->type }, NULL);
	struct hlk_topic *marker = hlk_topic_new(run->publisher, &(struct hlk_topic_options){ .type = run->type, .key = "end" }, NULL);
	ENSURE(topic != NULL && marker != NULL);
	bench_watch_start(&run->watch);
	for (uint32_t i = 0; i < run->threads; i++) {
		crews[i] = (struct crew){ .run = run, .first = i, .step = run->threads };
		ENSURE(pthread_create(&crews[i].thread, NULL, crew_main, &crews[i]) == 0);
	}
	publish_all(run, topic, marker);
	atomic_store(&run->stop, true);
	for (uint32_t i = 0; i < run->threads; i++)
		(void)pthread_join(crews[i].thread, NULL);
	hlk_topic_free(topic);
	hlk_topic_free(marker);
	bench_watch_stop(&run->watch);
	return print(run);
}

enum audience { AUDIENCE_NONE, AUDIENCE_OTHERS, AUDIENCE_DENIED };

/* Would a subscription with a pattern such as * get the events? A yes arrives before the reply to any later request, but a no may never
 * come. The question has its own session, because a client that has heard a no delays new subscriptions while it is not processed. */
static enum audience audience_in(const struct cli *cli, const char *vnet, const char *type)
{
	struct hlk_options session = cli->connect;
	struct hlk *client = NULL;
	enum audience audience = AUDIENCE_DENIED;
	session.vnet = vnet;
	if (hlk_open(&session, &client, NULL) == HLK_OK && hlk_ready_wait(client, cli->timeout_ms) == HLK_OK &&
	    !rights_lack(client, "publish", type) && !rights_lack(client, "subscribe", type)) {
		struct hlk_queue_row row;
		struct hlk_topic *topic = hlk_topic_new(client, &(struct hlk_topic_options){ .type = type }, NULL);
		ENSURE(topic != NULL);
		bool answered = hlk_topic_ask(topic) == HLK_OK && cli_exit_of(bench_queue_show(client, type, &row)) != CLI_UNAVAILABLE;
		audience = answered && hlk_topic_wanted(topic) != 1 ? AUDIENCE_NONE : AUDIENCE_OTHERS;
		hlk_topic_free(topic);
	}
	hlk_close(client, cli->timeout_ms);
	return audience;
}

/* Namespaces do not see each other's events, so the run moves to a spare one if it has to. A run without permission fails by itself. */
static int avoid_subscribers(struct cli *cli, const char *type)
{
	static const char spare[] = "hillock-bench";
	if (audience_in(cli, cli->connect.vnet, type) != AUDIENCE_OTHERS)
		return CLI_OK;
	if (audience_in(cli, spare, type) != AUDIENCE_NONE)
		return cli_sure(cli, "Sending the benchmark's events to the other subscribers of this namespace");
	cli_say("other subscribers would get the events, so the benchmark uses the namespace %s", spare);
	hlk_close(cli->client, 0);
	cli->client = NULL;
	cli->connect.vnet = spare;
	return cli_connect(cli);
}

static int publish_run(struct cli *cli, const struct bench_content *content, const json_t *saved)
{
	const struct args *args = &cli->args;
	struct run run = { .cli = cli, .count = (uint32_t)args_number(args, "subscribers"), .content = content, .saved = saved };
	run.events = bench_load_count(args, content, 1ull << 34);
	run.flight = (uint32_t)bench_scaled(args, "flight", content->size, BENCH_FLIGHT_BYTES);
	run.threads = MIN_OF((uint32_t)args_number(args, "threads"), run.count);
	while (run.sample_mask < SAMPLE_MASK_MAX && run.events / (run.sample_mask + 1) >= 2 * SAMPLES_MIN && content->size <= 1024 &&
	       run.flight > 1)
		run.sample_mask = 2 * run.sample_mask + 1;
	(void)snprintf(run.type, sizeof run.type, "hillock_bench.v1.Event%llu", (unsigned long long)clock_ns());
	int code = cli_connect(cli);
	if (code == CLI_OK && !args_number(args, "yes"))
		code = avoid_subscribers(cli, run.type);
	if (code != CLI_OK)
		return code;
	struct bench_scope *scope = bench_begin(cli);
	bench_watch_init(&run.watch, scope);
	run.watch.duration_ms = args_number(args, "duration");
	bench_content_mark(content, scope);
	bench_payloads_init(&run.payloads, content);
	bench_payloads_init(&run.expected, content);
	run.listeners = calloc(run.count, sizeof *run.listeners);
	run.latency = calloc(1, sizeof *run.latency);
	ENSURE(run.listeners && run.latency);
	code = listeners_open(&run);
	if (code == CLI_OK)
		code = bench_client_open(&run.watch, &run.publisher);
	if (code == CLI_OK)
		code = measure(&run);
	hlk_close(run.publisher, 0);
	for (uint32_t i = 0; i < run.count; i++) {
		hlk_close(run.listeners[i].client, 0);
		buf_free(&run.listeners[i].blobs);
	}
	bench_watch_free(&run.watch);
	free(run.payloads.bytes);
	free(run.expected.bytes);
	free(run.listeners);
	free(run.latency);
	return bench_end(scope, code);
}

static int bench_publish(struct cli *cli)
{
	return bench_with_inputs(cli, false, "events", publish_run);
}

const struct command bench_publish_command = {
	"bench", "publish", "", 0, 0, "Measure event throughput and latency, with one publisher and many subscribers",
	"The subscribers use the policy block, so no event is dropped. Each one verifies order and completeness. Latency is measured "
	"from the publish call to the handler, for payloads of at least 16 bytes. In a failover, events can be lost: the command counts "
	"them, and reports the longest pause.\n"
	"If another subscription, such as one to *, would get the events, the command uses the namespace hillock-bench. If it may not, it "
	"asks first.\n" BENCH_LARGE_HELP,
	"hillock bench publish --subscribers 10 --count 1M\tSend a million events to ten subscribers\n"
	"hillock bench publish --subscribers 1 --flight 1 --count 20000\tMeasure the latency of a single event",
	options, bench_publish,
};
