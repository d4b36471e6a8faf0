/* tools/gateway/gateway.c: the loop, from the first listener to the signal that ends it. */
#include "gateway.h"

#include <signal.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

#include "meter_access.h"
#include "peer.h"
#include "tools/cmd/progress.h"
#include "wire/base/container.h"

enum { ROUNDS = 4 /* of timers that set each other, before descriptors are looked at again */, LONG_MS = 2000, GRID_MS = 60 };

static const struct part *const parts[] = {
	&console_part, &meters_part, &scrapers_part, &guard_part, &clients_part, &logins_part, &desks_part, &rxon_part, &openapi_part,
	&takers_part, &token_relay_part, &peers_part, &listeners_part,
};

bool watch_set(struct gateway *g, struct watch *w, uint32_t events)
{
	struct epoll_event event = { .events = events, .data.ptr = w };
	if (events == w->events)
		return true;
	if (epoll_ctl(g->epoll, !events ? EPOLL_CTL_DEL : w->events ? EPOLL_CTL_MOD : EPOLL_CTL_ADD, w->fd, &event) != 0 && events)
		return false;
	w->events = events;
	for (int i = 0; !events && i < g->events.count; i++)
		if (g->events.at[i].data.ptr == w)
			g->events.at[i].data.ptr = NULL;
	return true;
}

void timer_stop(struct gateway *g, struct timer *t)
{
	chain_leave(&t->node);
	alarm_set(&g->timers, &t->alarm, INT64_MAX);
}

void timer_set(struct gateway *g, struct timer *t, int64_t in_ms)
{
	if (in_ms >= LONG_MS) /* many share a turn */
		in_ms += GRID_MS - 1 - (g->now_ms + in_ms) % GRID_MS;
	chain_leave(&t->node);
	alarm_set(&g->timers, &t->alarm, in_ms > 0 ? g->now_ms + in_ms : INT64_MAX);
	if (in_ms <= 0)
		chain_append(&g->soon, &t->node);
}

static void run_timers(struct gateway *g)
{
	struct chain now = { NULL, NULL };
	for (struct alarm *a; (a = alarms_take(&g->timers, g->now_ms));)
		chain_append(&g->soon, &CONTAINER_OF(a, struct timer, alarm)->node);
	for (int round = 0; round < ROUNDS && g->soon.first; round++) {
		while (g->soon.first)
			chain_append(&now, g->soon.first);
		while (now.first) {
			struct timer *t = CONTAINER_OF(now.first, struct timer, node);
			chain_leave(&t->node);
			t->due(g, t);
		}
	}
}

static void turn(struct gateway *g)
{
	struct epoll_event events[128] __attribute__((uninitialized));
	int64_t wait_ms = g->soon.first ? 0 : MIN_OF(alarms_next(&g->timers) - g->now_ms, 60000);
	g->events.at = events;
	g->events.count = epoll_wait(g->epoll, events, COUNT_OF(events), (int)wait_ms);
	g->now_ms = (int64_t)(clock_ns() / 1000000);
	for (int i = 0; i < g->events.count; i++) {
		struct watch *w = events[i].data.ptr;
		if (w)
			w->ready(g, w, events[i].events);
	}
	g->events.at = NULL;
	g->events.count = 0;
	run_timers(g);
}

uint64_t gateway_option(const struct gateway *g, const char *name, uint64_t limit_each)
{
	uint64_t value = args_number(&g->cli->args, name);
	return args_given(&g->cli->args, name) ? value : gateway_bound(g, value, limit_each);
}

int gateway_run(struct cli *cli)
{
	struct gateway g = { .cli = cli, .epoll = epoll_create1(EPOLL_CLOEXEC), .now_ms = (int64_t)(clock_ns() / 1000000) };
	if (args_text(&cli->args, "https-cert"))
		(void)signal(SIGHUP, SIG_DFL); /* it ends nothing then, and is heard under nohup, too */
	struct watch stop = { .ready = listeners_signalled, .fd = cli_stop_fd() };
	struct rlimit files;
	struct container container;
	container_read("", &container);
	g.memory_limit = container.memory_bytes;
	g.patience_ms = (int64_t)args_number(&cli->args, "patience");
	g.body_max = gateway_option(&g, "body-max", 16);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		(void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){ files.rlim_max, files.rlim_max });
	ENSURE(watch_set(&g, &stop, EPOLLIN));
	int code = CLI_OK;
	size_t opened = 0;
	for (; opened < COUNT_OF(parts) && code == CLI_OK; opened++)
		code = parts[opened]->open ? parts[opened]->open(&g) : CLI_OK;
	while (code == CLI_OK && !g.stopping)
		turn(&g);
	g.stopping = true;
	while (opened-- > 0)
		if (parts[opened]->close)
			parts[opened]->close(&g);
	free(g.timers.at);
	(void)close(stop.fd);
	(void)close(g.epoll);
	return code;
}
