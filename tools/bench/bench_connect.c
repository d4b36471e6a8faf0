/* tools/bench/bench_connect.c: see bench_connect.h.
 *
 * A connection that the broker turns away is retried by the library, so a rate limit only slows the start. The start fails when no
 * connection has become ready for the plan's timeout. */
#include "bench_connect.h"

#include <poll.h>
#include <sys/resource.h>

#include "clientlib/client/link.h"
#include "tools/cmd/progress.h"

enum {
	HANDSHAKES_MAX = 64, /* well below the broker's handshakes_max and its listen backlog */
	LOOP_DESCRIPTORS = 3,
	OTHER_DESCRIPTORS = 16,
	POLL_MS = 50,
	CLOSE_MS = 2000, /* for all clients together */
};

struct opening {
	struct bench_clients *clients;
	struct hlk *pending[HANDSHAKES_MAX];
	uint32_t opened, pending_count;
	const char *next_url; /* with plan.spread: the rest of the list */
	char *error;
};

/* Raises the soft limit if that is needed. A lookup of a host name takes a second descriptor for a moment. */
static int reserve_descriptors(const struct bench_clients *clients, char error[BENCH_ERROR])
{
	struct rlimit limit;
	rlim_t needed = (rlim_t)clients->count + (rlim_t)clients->loops * LOOP_DESCRIPTORS + OTHER_DESCRIPTORS +
			MIN_OF(clients->count, (uint32_t)HANDSHAKES_MAX);
	ENSURE(getrlimit(RLIMIT_NOFILE, &limit) == 0);
	if (needed <= limit.rlim_cur)
		return HLK_OK;
	limit.rlim_cur = limit.rlim_max;
	if (needed <= limit.rlim_max && setrlimit(RLIMIT_NOFILE, &limit) == 0)
		return HLK_OK;
	(void)snprintf(error, BENCH_ERROR,
		       "%u connections need %llu file descriptors, but the limit is %llu; use fewer producers and workers, or raise ulimit -Hn",
		       clients->count, (unsigned long long)needed, (unsigned long long)limit.rlim_max);
	return HLK_RESOURCE_EXHAUSTED;
}

static int failed(const struct opening *o, int code, const char *cause)
{
	uint32_t ready = o->opened - o->pending_count;
	if (ready == 0 && code != HLK_NETWORK)
		(void)snprintf(o->error, BENCH_ERROR, "%.300s (%s)", cause, hlk_error_name(code));
	else
		(void)snprintf(o->error, BENCH_ERROR, "only %u of %u connections are ready: %.300s (%s)%s", ready, o->clients->count, cause,
			       hlk_error_name(code),
			       code == HLK_NETWORK ? "; check the broker's conns_max, address_conns_max, address_rate, tls_memory_max and ulimit -n" : "");
	return code;
}

/* The URLs of the list in rotation. The caller frees the result. */
static char *take_url(struct opening *o)
{
	size_t len = strcspn(o->next_url, ",");
	char *url = strndup(o->next_url, len);
	ENSURE(url != NULL);
	o->next_url = o->next_url[len] ? o->next_url + len + 1 : o->clients->plan->connect.url;
	return url;
}

static int open_next(struct opening *o)
{
	struct bench_clients *clients = o->clients;
	const struct bench_plan *plan = clients->plan;
	struct hlk_options options = bench_client_options(plan->watch);
	struct hlk_error error = { 0 };
	uint32_t index = o->opened;
	char *url = plan->spread ? take_url(o) : NULL;
	options.url = url ? url : options.url;
	options.window = plan->window;
	options.beside = clients->at[index % clients->loops];
	int code = hlk_open(&options, &clients->at[index], &error);
	free(url);
	if (code != HLK_OK)
		return failed(o, code, error.text);
	struct hlk *client = clients->at[index];
	o->pending[o->pending_count++] = client;
	o->opened++;
	link_share_tls(client);
	if (plan->spread)
		link_stay(client);
	code = clients->prepare(index, client, clients->ctx);
	return code == HLK_OK ? code : failed(o, code, hlk_last_error(client)->text);
}

/* Also serves the clients that are ready, which must keep up their heartbeats. */
static void run_loops(const struct opening *o)
{
	struct pollfd fds[BENCH_THREADS];
	uint32_t count = MIN_OF(o->opened, o->clients->loops);
	for (uint32_t i = 0; i < count; i++)
		fds[i] = (struct pollfd){ .fd = link_before_poll(o->clients->at[i]), .events = POLLIN };
	(void)poll(fds, count, POLL_MS);
	for (uint32_t i = 0; i < count; i++)
		if (fds[i].revents)
			(void)hlk_process(o->clients->at[i]);
}

static int remove_ready(struct opening *o)
{
	for (uint32_t i = o->pending_count; i-- > 0;) {
		struct hlk *client = o->pending[i];
		int code = link_registered(client);
		if (code == HLK_AGAIN)
			continue;
		if (code != HLK_OK)
			return failed(o, code, hlk_last_error(client)->text);
		if (o->clients->plan->spread && link_redirected(client))
			return failed(o, HLK_UNSUPPORTED, "a node redirected its connection; --spread needs a cluster with cluster_relay = true");
		o->pending[i] = o->pending[--o->pending_count];
	}
	return HLK_OK;
}

static int timed_out(const struct opening *o)
{
	int code = hlk_ready_wait(o->pending[0], 0);
	if (code == HLK_OK)
		return failed(o, HLK_TIMEOUT, "the broker did not answer a worker's registration");
	return failed(o, code, hlk_last_error(o->pending[0])->text);
}

int bench_connect(struct bench_clients *clients, char error[BENCH_ERROR])
{
	struct opening o = { .clients = clients, .next_url = clients->plan->connect.url, .error = error };
	const int timeout_ms = clients->plan->timeout_ms;
	uint64_t progress_ns = clock_ns();
	clients->at = calloc(clients->count, sizeof(struct hlk *));
	ENSURE(clients->at != NULL);
	int code = reserve_descriptors(clients, error);
	while (code == HLK_OK && o.opened - o.pending_count < clients->count) {
		if (o.opened < clients->count && o.pending_count < HANDSHAKES_MAX) {
			code = open_next(&o);
			continue;
		}
		uint32_t pending_before = o.pending_count;
		if (bench_stop_asked(clients->plan->watch->scope)) {
			(void)snprintf(error, BENCH_ERROR, "it was interrupted");
			return HLK_CANCELLED;
		}
		run_loops(&o);
		code = remove_ready(&o);
		if (o.pending_count < pending_before)
			progress_ns = clock_ns();
		else if (code == HLK_OK && timeout_ms >= 0 && clock_ns() - progress_ns > (uint64_t)timeout_ms * 1000000)
			code = timed_out(&o);
	}
	return code;
}

void bench_disconnect(struct bench_clients *clients)
{
	uint64_t begun_ns = clock_ns();
	for (uint32_t i = clients->at ? clients->count : 0; i-- > 0;) {
		uint64_t spent_ms = (clock_ns() - begun_ns) / 1000000;
		hlk_close(clients->at[i], spent_ms < CLOSE_MS ? CLOSE_MS - (int)spent_ms : 0);
	}
	free(clients->at);
}
