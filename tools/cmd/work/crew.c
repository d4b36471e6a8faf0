/* tools/cmd/work/crew.c: see crew.h. In the flow: signals, news of programs -> crew_wait -> work.c, serve.c -> job.c.
 *
 * Invariants:
 * 1. Signals are read before any program is settled: a stop of the whole service ends programs, too, and is not their fault.
 * 2. Where the guard is killed the programs are ended with it, and another one begins. */
#include "crew.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "clientlib/client/link.h"
#include "clientlib/client/transit.h"
#include "clientlib/client/worker/stopping.h"
#include "tools/cmd/progress.h"

enum { CREW_FDS = 4, ANSWER_MS = 1000, ERRORS_BYTES = 1 << 20 };

static const uint64_t MS = 1000000;

/* Descriptors 0 to 3 belong to the programs: none of ours may be there. */
static void keep_places(void)
{
	int fd;
	while ((fd = open("/dev/null", O_RDWR | O_CLOEXEC)) >= 0 && fd < JOB_PIPES)
		;
	(void)close(fd);
}

bool crew_errors_full(const struct crew *crew)
{
	return outlet_waiting(&crew->errors) >= ERRORS_BYTES;
}

void crew_forward(struct crew *crew, const void *data, size_t size)
{
	if (crew->errors.error || size == 0)
		return;
	buf_append(&crew->errors.waiting, data, size);
	outlet_write(&crew->errors);
}

void crew_say(struct crew *crew, const char *format, ...)
{
	char text[JOB_TAIL + 256] = "hillock: ";
	size_t len = strlen(text);
	va_list list;
	if (outlet_waiting(&crew->errors) >= 2 * (size_t)ERRORS_BYTES) {
		crew->unsaid++;
		return;
	}
	va_start(list, format);
	(void)vsnprintf(text + len, sizeof text - len, format, list);
	va_end(list);
	len = strlen(text);
	text[len++] = '\n';
	crew_forward(crew, text, len);
}

static void errors_write(struct crew *crew)
{
	outlet_write(&crew->errors);
	if (crew->unsaid == 0 || crew_errors_full(crew))
		return;
	crew_say(crew, "dropped %llu messages because standard error was not read", (unsigned long long)crew->unsaid);
	crew->unsaid = 0;
}

int crew_open(struct crew *crew, const struct args *args)
{
	crew->command = args_text(args, "exec");
	crew->count = (uint32_t)args_number(args, "concurrency");
	crew->limit_ms = args_number(args, "limit");
	crew->grace_ms = args_number(args, "grace");
	crew->jobs = calloc(crew->count, sizeof *crew->jobs);
	crew->fds = calloc(CREW_FDS + (size_t)crew->count * JOB_PIPES, sizeof *crew->fds);
	ENSURE(crew->jobs && crew->fds);
	for (uint32_t i = 0; i < crew->count; i++) {
		struct job_batch *batch = &crew->jobs[i].slot.batch;
		crew->jobs[i].crew = crew;
		batch->tasks = crew->batch ? calloc(crew->batch, sizeof(struct hlk_task *)) : NULL;
		ENSURE(batch->tasks || !crew->batch);
	}
	crew->errors.fd = STDERR_FILENO;
	keep_places();
	if (!guard_begin(&crew->guard)) {
		cli_say("cannot start a process: %s", strerror(errno));
		return CLI_UNAVAILABLE;
	}
	guard_raise_file_limit(); /* each program takes up to five; programs keep the former limit, since some fail above 1,024 */
	crew->stops = -1;

	struct hlk_error error;
	if (health_watch(&crew->connecting, &error) != HLK_OK) {
		cli_say("%s", error.text);
		return CLI_USAGE;
	}
	return CLI_OK;
}

int crew_serve(struct crew *crew, struct cli *cli, const struct hlk_serve_options *options, uint32_t *entry)
{
	int code = hlk_serve(cli->client, options, entry);
	health_unwatch(&crew->connecting);
	while (code == HLK_OK) {
		code = hlk_serve_wait(cli->client, cli->timeout_ms); /* what is wrong with the entry is told here */
		if (code == HLK_OK || hlk_connected(cli->client))
			break;
		code = cli_ready(cli);
	}
	if (code != HLK_OK)
		return cli_failed(cli, code, "serving %s", options->queue ? options->queue : options->type);
	crew->client = cli->client;
	crew->stops = cli_stop_fd();
	return CLI_OK;
}

/* Somebody has killed the guard, and nobody can tell how the programs end: their tasks go back. */
static void guard_again(struct crew *crew)
{
	guard_end(&crew->guard);
	for (uint32_t i = 0; i < crew->count; i++) {
		struct job *job = &crew->jobs[i];
		job_keep_end(job);
		if (!job->pid || job->gone)
			continue;
		guard_terminate(job->pid, SIGKILL);
		job->stop = job->exited ? job->stop : JOB_ABANDONED;
		job->exited = job->gone = true;
	}
	if (!guard_begin(&crew->guard))
		crew_say(crew, "cannot start a process: %s", strerror(errno));
}

static void read_news(struct crew *crew)
{
	struct guard_news news;
	int more;
	while ((more = guard_read(&crew->guard, &news)) > 0) {
		crew->frozen = crew->frozen || news.pid == 0;
		for (uint32_t i = 0; news.pid && i < crew->count; i++)
			if (crew->jobs[i].kept.pid == news.pid)
				job_keep_end(&crew->jobs[i]);
			else if (crew->jobs[i].pid == news.pid && !crew->jobs[i].gone)
				job_news(&crew->jobs[i], &news);
	}
	if (more < 0)
		guard_again(crew);
}

static uint64_t grace_of(const struct crew *crew)
{
	return crew->worked_late ? crew->grace_ms : MIN_OF(crew->grace_ms, (uint64_t)IDLE_STOP_MS);
}

/* Two say that it is urgent. SIGHUP is none of them: a terminal that closes, a shell in it and systemd send it beside another
 * signal. */
static int64_t read_signals(struct crew *crew)
{
	struct signalfd_siginfo info;
	uint64_t now = clock_ns();
	bool again = false;
	while (read(crew->stops, &info, sizeof info) == (ssize_t)sizeof info) {
		bool term = info.ssi_signo != SIGHUP;
		again = again || (term && crew->asked);
		crew->asked = crew->asked || term;
		crew->stop_ns = crew->stop_ns ? crew->stop_ns : now;
		health_stopping(crew->client);
	}
	for (uint32_t i = 0; i < crew->count && crew->stop_ns; i++)
		crew->worked_late = crew->worked_late || crew->jobs[i].task || crew->jobs[i].call;
	bool late = crew->stop_ns && !crew->over && (now - crew->stop_ns) / MS >= grace_of(crew);
	crew->over = crew->over || again || late;
	return again ? 0 : late ? CREW_KILL_AFTER_MS : -1;
}

/* What ran may be at work elsewhere by now. An answer of the broker comes after its word of the leases that are lost: those
 * programs have been killed then. */
static void thaw(struct crew *crew, struct hlk *client)
{
	int code = hlk_connected(client) ? hlk_serve_wait(client, ANSWER_MS) : HLK_NETWORK;
	if (code == HLK_NETWORK || code == HLK_TIMEOUT)
		return;
	for (uint32_t i = 0; i < crew->count; i++)
		if (crew->jobs[i].kept.pid)
			guard_signal(crew->jobs[i].kept.pid, SIGCONT);
		else if (crew->jobs[i].pid && !crew->jobs[i].gone && !crew->jobs[i].paused)
			guard_signal(crew->jobs[i].pid, SIGCONT);
	crew->frozen = false;
}

int64_t crew_wait(struct crew *crew, struct hlk *client)
{
	uint64_t now = clock_ns(), wait_ms = 60000;
	if (crew->frozen)
		thaw(crew, client);
	if (crew->stop_ns && !crew->over)
		wait_ms = MIN_OF(wait_ms, grace_of(crew) - MIN_OF(grace_of(crew), (now - crew->stop_ns) / MS));
	if (crew->due_ns)
		wait_ms = MIN_OF(wait_ms, (MAX_OF(crew->due_ns, now) - now + MS - 1) / MS);
	crew->fds[0] = (struct pollfd){ link_before_poll(client), POLLIN, 0 };
	crew->fds[1] = (struct pollfd){ crew->stops, POLLIN, 0 };
	crew->fds[2] = (struct pollfd){ crew->guard.news, POLLIN, 0 };
	crew->fds[3] = (struct pollfd){ outlet_waiting(&crew->errors) > 0 ? STDERR_FILENO : -1, POLLOUT, 0 };
	for (uint32_t i = 0; i < crew->count; i++) {
		uint64_t due = job_due_ns(&crew->jobs[i]);
		job_fds(&crew->jobs[i], &crew->fds[CREW_FDS + i * JOB_PIPES]);
		if (due)
			wait_ms = MIN_OF(wait_ms, (MAX_OF(due, now) - now + MS - 1) / MS);
	}
	(void)poll(crew->fds, CREW_FDS + crew->count * JOB_PIPES, (int)wait_ms);
	int64_t kill_after_ms = read_signals(crew);
	read_news(crew);
	if (crew->fds[3].revents)
		errors_write(crew);
	return kill_after_ms;
}

bool crew_step(struct crew *crew, struct job *job)
{
	return job_step(job, &crew->fds[CREW_FDS + (job - crew->jobs) * JOB_PIPES], clock_ns());
}

/* Closing removes the registration, and that would fail a call whose answer is still being uploaded. False: the timeout is over. */
static bool deliver_results(struct crew *crew, struct hlk *client, int timeout_ms)
{
	if (!link_has_large_reports(client))
		return true;

	crew->worked_late = crew->worked_late || !crew->stop_ns; /* a signal during this wait starts the whole grace period */
	struct transit_timer timer = transit_timer_of_call(client, timeout_ms);
	if (hlk_connected(client))
		link_ping(client); /* the broker then does not delay its acknowledgements */

	while (!crew->over && link_has_large_reports(client) && hlk_refused(client) == HLK_OK) {
		const int64_t left_ms = transit_left_ms(client, &timer);
		if (left_ms == 0)
			return false;

		crew->due_ns = clock_ns() + (uint64_t)left_ms * MS;
		if (crew_wait(crew, client) >= 0) /* the grace period is over */
			break;

		(void)hlk_process(client);
		transit_follow_blob(client, &timer, 0);
	}
	return true;
}

static int goodbye_ms(const struct crew *crew, int timeout_ms)
{
	uint64_t now = clock_ns() / MS;
	uint64_t end = crew->stop_ns / MS + (crew->worked_late ? crew->grace_ms + CREW_KILL_AFTER_MS + CREW_GOODBYE_MS : IDLE_STOP_MS);
	return crew->stop_ns == 0 ? timeout_ms : (int)MIN_OF((uint64_t)timeout_ms, end > now ? end - now : 0);
}

void crew_goodbye(struct crew *crew, struct hlk *client, int timeout_ms)
{
	const bool has_time = timeout_ms != 0 && deliver_results(crew, client, timeout_ms);
	if (crew->stop_ns)
		transit_set_scope(client, TRANSIT_NO_TIMEOUT);
	hlk_close(client, has_time ? goodbye_ms(crew, timeout_ms) : 0);
}

void crew_close(struct crew *crew)
{
	health_unwatch(&crew->connecting);
	for (uint32_t i = 0; i < crew->count; i++) {
		job_keep_end(&crew->jobs[i]);
		free(crew->jobs[i].slot.batch.tasks);
		buf_free(&crew->jobs[i].slot.batch.input);
		if (crew->jobs[i].slot.trace_file > 0)
			(void)close(crew->jobs[i].slot.trace_file);
	}
	guard_end(&crew->guard);
	outlet_drain(&crew->errors);
	if (crew->stops >= 0)
		(void)close(crew->stops);
	free(crew->fds);
	free(crew->jobs);
}
