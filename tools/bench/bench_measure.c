/* tools/bench/bench_measure.c: see bench_measure.h. */
#include "bench_measure.h"

#include <stdatomic.h>

#include "tools/cmd/progress.h"

enum { LARGE_BYTES = 256 << 10, CHECK_EVERY_NS = 20000000 };

static const struct broker_cpu cpu_unknown = { -1, -1, -1 };

uint64_t bench_scaled(const struct args *args, const char *option, uint64_t size, uint64_t bytes)
{
	uint64_t number = args_number(args, option);
	return args_given(args, option) || size <= LARGE_BYTES ? number : MIN_OF(number, MAX_OF(bytes / size, (uint64_t)1));
}

void bench_watch_init(struct bench_watch *watch, struct bench_scope *scope)
{
	*watch = (struct bench_watch){ .scope = scope, .stall_ms = (int)args_number(&scope->cli->args, "stall") };
}

struct bench_link {
	struct bench_watch *watch;
	struct bench_link *next;
	bool is_down; /* it belongs to the client's thread */
};

void bench_watch_free(struct bench_watch *watch)
{
	while (watch->links) {
		struct bench_link *link = watch->links;
		watch->links = link->next;
		free(link);
	}
}

static void count_session(struct hlk *c, bool connected, const char *detail, void *ctx)
{
	struct bench_link *link = ctx;
	struct bench_watch *watch = link->watch;
	(void)c;
	(void)detail;
	atomic_fetch_add(connected ? &watch->connects : &watch->drops, 1);

	if (connected && link->is_down)
		watch->down--;
	else if (!connected && !link->is_down)
		watch->down++;
	link->is_down = !connected;
}

struct hlk_options bench_client_options(struct bench_watch *watch)
{
	struct bench_link *link = malloc(sizeof *link);
	ENSURE(link != NULL);
	*link = (struct bench_link){ .watch = watch, .next = watch->links };
	watch->links = link;

	struct hlk_options options = watch->scope->cli->connect;
	options.name = watch->scope->client;
	options.state = count_session;
	options.ctx = link;
	watch->clients++;
	return options;
}

int bench_client_open(struct bench_watch *watch, struct hlk **client)
{
	const struct hlk_options options = bench_client_options(watch);
	struct hlk_error error = { 0 };
	if (watch->scope->mock)
		return cli_usage(watch->scope->cli, "this benchmark needs a real broker, because each client of mock:// has its own");
	watch->interrupted = bench_stop_asked(watch->scope);
	if (bench_report_cut(watch))
		return CLI_PARTIAL;
	int code = hlk_open(&options, client, &error);
	if (code == HLK_OK)
		code = hlk_ready_wait(*client, watch->scope->cli->timeout_ms);
	if (code != HLK_OK)
		cli_report("the benchmark could not start", *client ? hlk_last_error(*client)->text : error.text, code);
	return cli_exit_of(code);
}

static void take_stat(const char *name, double value, void *ctx)
{
	struct broker_cpu *cpu = ctx;
	if (strcmp(name, "process_cpu_seconds_total") == 0)
		cpu->all_s = value;
	else if (strcmp(name, "main_thread_cpu_seconds_total") == 0)
		cpu->main_thread_s = value;
	else if (strcmp(name, "log_term") == 0)
		cpu->term = value;
}

/* Since the broker started. It needs the permission `admin`. */
static struct broker_cpu broker_cpu(const struct bench_watch *watch)
{
	struct broker_cpu cpu = cpu_unknown;
	return hlk_stats(watch->scope->cli->client, take_stat, &cpu) == HLK_OK ? cpu : cpu_unknown;
}

void bench_watch_start(struct bench_watch *watch)
{
	watch->scope->unfinished = true;
	watch->cpu = broker_cpu(watch);
	if (watch->start_ns == 0) { /* a reconnect during the set-up is not part of the run */
		watch->connects = watch->clients;
		watch->drops = 0;
	}
	watch->start_ns = watch->moved_ns = clock_ns();
	bench_status_begin(&watch->status, watch->scope->cli, watch->duration_ms);
}

bool bench_time_is_up(const struct bench_watch *watch)
{
	return watch->duration_ms > 0 && clock_ns() - watch->start_ns >= watch->duration_ms * 1000000;
}

bool bench_goes_on(struct bench_watch *watch, uint64_t progress, struct bench_progress shown)
{
	uint64_t now = clock_ns();
	if (progress != watch->progress)
		watch->moved_ns = now;
	watch->progress = progress;
	if (now - watch->checked_ns > CHECK_EVERY_NS) {
		watch->checked_ns = now;
		watch->interrupted |= bench_stop_asked(watch->scope);
		watch->stalled |= now - watch->moved_ns > (uint64_t)watch->stall_ms * 1000000;
		(void)hlk_process(watch->scope->cli->client); /* it must keep its session, and follow the leader */
		bench_status_update(&watch->status, shown, watch->down, watch->clients);
	}
	return !watch->interrupted && !watch->stalled;
}

void bench_watch_stop(struct bench_watch *watch)
{
	const struct broker_cpu before = watch->cpu;
	bench_status_end(&watch->status);
	watch->reconnects = watch->connects - watch->clients;
	watch->scope->unfinished = watch->interrupted || watch->stalled || watch->drops > 0;
	watch->cpu = cpu_unknown;
	if (before.all_s < 0 || watch->reconnects + watch->drops > 0) /* the counters of two processes cannot be compared */
		return;
	const struct broker_cpu after = broker_cpu(watch);
	if ((int64_t)after.term != (int64_t)before.term)
		return;
	watch->cpu.all_s = after.all_s - before.all_s;
	watch->cpu.main_thread_s = before.main_thread_s < 0 ? -1 : after.main_thread_s - before.main_thread_s;
}

void bench_set_failover(json_t *object, const struct bench_watch *watch, uint64_t pause_ns)
{
	cli_set(object, "reconnects", json_integer(watch->reconnects));
	if (watch->reconnects > 0 && pause_ns > 0 && !watch->interrupted && !watch->stalled)
		cli_set(object, "pause_ms", json_real((double)pause_ns / 1e6));
}

void bench_set_quantiles(json_t *object, const char *key, const struct hist *hist)
{
	if (hist->count == 0)
		return;
	json_t *quantiles = json_object();
	cli_set(quantiles, "p50", json_real((double)hist_quantile(hist, 0.5) / 1e3));
	cli_set(quantiles, "p90", json_real((double)hist_quantile(hist, 0.9) / 1e3));
	cli_set(quantiles, "p99", json_real((double)hist_quantile(hist, 0.99) / 1e3));
	cli_set(quantiles, "p999", json_real((double)hist_quantile(hist, 0.999) / 1e3));
	cli_set(quantiles, "max", json_real((double)hist->max / 1e3));
	cli_set(object, key, quantiles);
}

void bench_set_histogram(json_t *object, const char *key, const struct hist *hist)
{
	if (hist->count == 0)
		return;

	json_t *pairs = json_array();
	for (uint32_t i = 0; i < HIST_BUCKETS; i++) {
		if (hist->buckets[i] == 0)
			continue;
		const double us = (double)MIN_OF(hist_bucket_middle(i), hist->max) / 1e3;
		ENSURE(json_array_append_new(pairs, json_pack("[fI]", us, (json_int_t)hist->buckets[i])) == 0);
	}
	cli_set(json_object_get(object, key), "histogram", pairs);
}

void bench_set_rate(json_t *object, const char *key, uint64_t count, double seconds)
{
	if (count == 0 || seconds <= 0)
		return;
	double rate = (double)count / seconds;
	cli_set(object, key, rate < 1 ? json_real(rate) : json_integer((json_int_t)rate));
}

void bench_set_cpu(json_t *object, const char *key, double cpu_s, uint64_t count)
{
	cli_set(object, key, cpu_s > 0 && count > 0 ? json_real(cpu_s * 1e6 / (double)count) : json_null());
}

bool bench_report_cut(const struct bench_watch *watch)
{
	if (watch->interrupted)
		cli_say("interrupted: the results cover only the work done so far");
	else if (watch->stalled)
		cli_say("gave up after %g s without progress", watch->stall_ms / 1000.0);
	return watch->interrupted || watch->stalled;
}
