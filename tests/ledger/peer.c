/* tests/ledger/peer.c: the C worker and client of the ledger tests, and the program for `hillock work --keep`. peers.py has the contract.
 *
 * Usage: ledger_peer work|pool|traffic SERVICE, or ledger_peer keep PID_OF_HILLOCK_WORK */
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "clientlib/hillock.h"

enum { THREADS = 2, CREDIT = 202, TIMEOUT_MS = 30000, TEXT_BYTES = 1024 };

/* One kind of request. The next one starts when this one has its answer. */
struct lane {
	const char *kind;
	unsigned number;
	bool busy;
};

static struct hlk *_Atomic client; /* for the signal handler */
static int journal;

static void require(bool holds, const char *what)
{
	if (holds)
		return;
	(void)fprintf(stderr, "ledger_peer: %s failed\n", what);
	_exit(1);
}

static void note(const char *event, const void *detail, size_t size)
{
	struct timespec now;
	(void)clock_gettime(CLOCK_MONOTONIC, &now);
	(void)dprintf(journal, "%lld%09ld %s %.*s\n", (long long)now.tv_sec, now.tv_nsec, event, (int)size, (const char *)detail);
}

static void run(const void *payload, size_t size, long attempt, pid_t worker)
{
	char text[TEXT_BYTES];
	(void)snprintf(text, sizeof text, "%.*s", (int)size, (const char *)payload);
	long ms = strtol(text + strcspn(text, " "), NULL, 10);
	note("begun", payload, size);
	if (attempt <= -ms) {
		(void)kill(worker, SIGKILL);
		_exit(1);
	}
	if (ms > 0)
		(void)poll(NULL, 0, (int)ms);
	note("ended", payload, size);
}

static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	(void)c, (void)ctx;
	run(info->payload, info->size, info->attempt, getpid());
	require(hlk_complete(task, info->payload, info->size) == HLK_OK, "hlk_complete");
}

static void on_call(struct hlk *c, struct hlk_call *call, void *ctx)
{
	const struct hlk_call_info *info = hlk_call_info(call);
	(void)c, (void)ctx;
	run(info->payload, info->size, 1, getpid());
	(void)hlk_answer(call, info->payload, info->size); /* the caller notes a failure */
}

static void on_sigterm(int number)
{
	(void)number;
	hlk_stop(client); /* NOLINT(bugprone-signal-handler,cert-sig30-c): hillock.h allows it */
}

static void serve(const char *service, bool pool)
{
	const struct hlk_serve_options options = { .type = service, .credit = CREDIT, .task = on_task, .call = on_call };
	(void)sigaction(SIGTERM, &(struct sigaction){ .sa_handler = on_sigterm }, NULL);
	int code = pool ? hlk_worker_run_pool(client, &options, THREADS, 0) : hlk_worker_run(client, &options, 0);
	require(code == HLK_OK, hlk_last_error(client)->text);
	(void)signal(SIGTERM, SIG_IGN);
	hlk_close(client, TIMEOUT_MS);
}

static void keep(pid_t worker)
{
	char line[TEXT_BYTES], payload[TEXT_BYTES];
	while (fgets(line, sizeof line, stdin)) {
		const char *attempt = strstr(line, "\"attempt\":");
		size_t size = strtoul(line, NULL, 10);
		require(attempt && size < sizeof payload && fread(payload, 1, size, stdin) == size, "reading a task");
		run(payload, size, strtol(attempt + strlen("\"attempt\":"), NULL, 10), worker);
		(void)dprintf(STDOUT_FILENO, "0 %zu\n%.*s", size, (int)size, payload);
	}
}

static bool begin(struct lane *lane)
{
	bool was_idle = !lane->busy;
	lane->busy = true;
	return was_idle;
}

static void finish(struct lane *lane, int code, uint64_t task)
{
	char text[TEXT_BYTES];
	int size = code == HLK_OK ? snprintf(text, sizeof text, "%u %" PRIu64, lane->number, task)
				  : snprintf(text, sizeof text, "%s %u: %s", lane->kind, lane->number, hlk_error_name(code));
	note(code == HLK_OK ? lane->kind : "failed", text, (size_t)size);
	lane->number++;
	lane->busy = false;
}

static void on_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *lane)
{
	(void)c;
	finish(lane, confirmed->code, confirmed->task);
}

static void on_answer(struct hlk *c, const struct hlk_answer *answer, void *lane)
{
	(void)c;
	finish(lane, answer->code, 0);
}

static void on_published(struct hlk *c, const struct hlk_published *published, void *lane)
{
	(void)c;
	finish(lane, published->code, 0);
}

static void on_event(struct hlk *c, const struct hlk_event *event, void *ctx)
{
	(void)c, (void)ctx;
	note("event", event->payload, event->size);
}

static void on_queue(const struct hlk_queue_row *row, void *ctx)
{
	(void)row, (void)ctx;
}

/* The question blocks, and the callbacks of the other requests run inside it. */
static void traffic(const char *service)
{
	struct lane submit = { .kind = "submit" }, call = { .kind = "call" }, publish = { .kind = "publish" }, ask = { .kind = "question" };
	struct hlk_head *heads[] = { hlk_head_new(&(struct hlk_submit_options){ .type = service }, NULL),
				     hlk_head_new(&(struct hlk_submit_options){ .type = service, .never_again = true }, NULL) };
	struct hlk_topic *topic = hlk_topic_new(client, &(struct hlk_topic_options){ .type = "ledger.Event" }, NULL);
	const struct hlk_subscribe_options events = { .pattern = "ledger.Event", .overflow = HLK_BLOCK, .event = on_event };
	const struct hlk_call_options callee = { .service = service, .deadline_ms = TIMEOUT_MS };
	require(heads[0] && heads[1] && topic && hlk_subscribe_wait(client, &events, TIMEOUT_MS, NULL) == HLK_OK, "subscribing");
	for (char text[TEXT_BYTES];; finish(&ask, hlk_queue_list(client, on_queue, NULL), 0)) {
		size_t size = (size_t)snprintf(text, sizeof text, "%u 5", submit.number);
		require(!begin(&submit) || hlk_submit(client, heads[submit.number % 2], text, size, on_confirmed, &submit) == HLK_OK, "submit");
		require(!begin(&call) || hlk_call(client, &callee, "call 30", strlen("call 30"), on_answer, &call, NULL) == HLK_OK, "call");
		size = (size_t)snprintf(text, sizeof text, "%s %u", service, publish.number);
		require(!begin(&publish) || hlk_publish(client, topic, text, size, on_published, &publish) == HLK_OK, "publish");
	}
}

int main(int argc, char **argv)
{
	struct hlk *c;
	const char *path = getenv("LEDGER_JOURNAL");
	require(argc == 3 && path, "reading the arguments");
	journal = open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
	require(journal >= 0, "opening the journal");
	if (strcmp(argv[1], "keep") == 0) {
		keep((pid_t)strtol(argv[2], NULL, 10));
		return 0;
	}
	/* The library reads credentials from the environment only without a URL, and version 0.3.0 needs one. */
	const char *url = getenv("HILLOCK_TOKEN_FILE") || getenv("HILLOCK_TLS_CA") ? NULL : getenv("HILLOCK_URL");
	const char *identity = getenv("LEDGER_IDENTITY");
	const struct hlk_options forced = { .url = url, .identity = identity, .force = true };
	require((identity ? hlk_open(&forced, &c, NULL) : hlk_connect(url, TIMEOUT_MS, &c, NULL)) == HLK_OK, "connecting");
	client = c;
	if (strcmp(argv[1], "traffic") == 0)
		traffic(argv[2]);
	else
		serve(argv[2], strcmp(argv[1], "pool") == 0);
	return 0;
}
