/* tools/cmd/feed.c: lines on their way to a broker. In the flow: lines.c -> FEED -> hlk_submit, hlk_publish; their answers -> counts,
 * messages.
 *
 * One poll over the connection, the input, standard output and signals: none of them makes another wait.
 *
 * 1. Lines leave when a frame is full or when the input pauses. Before the window is full again nothing more is read.
 * 2. Every line that was read is sent once, and counted as confirmed or refused. Each refused one is named by its number.
 * 3. After a signal nothing more is read; what was read is sent and confirmed. A second signal gives up. */
#include "feed.h"

#include <poll.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "clientlib/client/blob_patient.h"
#include "clientlib/client/transit.h"

enum {
	OPEN_MAX = 4096,
	BYTES_MAX = 64 << 20,     /* of lines without an answer */
	ROWS_MAX = 16 << 20,      /* printed, and not taken */
	LINGER_MS = 5,            /* a frame waits so long for more lines */
	PAUSE_MS = 1000,          /* whoever writes so slowly may go on for ever */
	AWAY_MS = 2000,           /* so long without a broker is worth a word */
};

int feed_open(struct feed *f, const char *file)
{
	f->signals = -1;
	if (!lines_open(&f->lines, file, cli_say)) {
		cli_say("%s", f->lines.error);
		return CLI_USAGE;
	}
	if (isatty(f->lines.fd))
		cli_say("each line that you type becomes one of the %s; press Ctrl-D to finish", f->what);
	return CLI_OK;
}

void feed_close(struct feed *f)
{
	lines_close(&f->lines);
}

/* ---- answers ---- */

static void refusal_tell(struct feed *f)
{
	unsigned long long first = f->refusal.first, last = f->refusal.last;
	if (first == 0)
		return;
	progress_end(&f->progress);
	if (first == last)
		cli_say("line %llu: %s (%s)", first, f->refusal.text, hlk_error_name(f->refusal.code));
	else
		cli_say("lines %llu to %llu: %s (%s)", first, last, f->refusal.text, hlk_error_name(f->refusal.code));
	f->refusal.first = 0;
}

void feed_answered(struct feed_line *line, int code, const char *text)
{
	struct feed *f = line->feed;
	ENSURE(!line->answered);
	line->answered = true;
	f->unanswered--;
	f->bytes -= line->size;
	if (f->given_up)
		text = line->in_doubt ? "there was no answer; outcome unknown: it may or may not have arrived" :
			"not submitted: the command gave up waiting for the broker";
	if (code == HLK_OK) {
		f->confirmed++;
		return;
	}
	f->refused++;
	f->in_doubt += line->in_doubt;
	if (f->refusal.first && line->number == f->refusal.last + 1 && code == f->refusal.code &&
	    strncmp(text, f->refusal.text, sizeof f->refusal.text - 1) == 0) {
		f->refusal.last++;
		return;
	}
	refusal_tell(f);
	f->refusal.first = f->refusal.last = line->number;
	f->refusal.code = code;
	(void)snprintf(f->refusal.text, sizeof f->refusal.text, "%s", text);
}

void feed_over(struct feed_line *line)
{
	ENSURE(line->answered);
	line->feed->open--;
	free(line);
}

/* ---- one turn ---- */

static void give_up(struct feed *f)
{
	f->given_up = true;
	hlk_close(f->cli->client, 0); /* ends what is open, each with its outcome */
	f->cli->client = NULL;
}

static void signal_taken(struct feed *f)
{
	struct signalfd_siginfo info;
	if (read(f->signals, &info, sizeof info) != sizeof info)
		return;
	if (f->stopped && f->cli->client)
		give_up(f);
	else if (!f->stopped && f->unanswered > 0)
		cli_say("stopping; press Ctrl-C again to exit without waiting for the last %s", f->what);
	f->stopped = true;
}

/* Counts the time without a broker, but not what passed while this process could do nothing. */
static void broker_watch(struct feed *f)
{
	uint64_t now = clock_ns(), since = now - f->turn_ns;
	f->turn_ns = now;
	if (hlk_connected(f->cli->client)) {
		if (f->away_told)
			cli_say("connected again");
		f->away_told = false;
		f->away_ns = 0;
		f->client_refused = (struct refused){ 0 };
		return;
	}
	if (hlk_refused(f->cli->client) != HLK_OK)
		progress_end(&f->progress);
	f->refused_exit = refused_exit(&f->client_refused, f->cli);
	if (f->refused_exit != CLI_OK) {
		give_up(f);
		return;
	}
	f->away_ns += MIN_OF(since, 1000000000ull);
	if (f->away_ns > AWAY_MS * 1000000ull && !f->away_told) {
		f->away_told = true;
		progress_end(&f->progress);
		cli_say("not connected to %s; retrying", f->cli->url);
	}
	bool waits = f->patient || (f->live && !f->lines.ended && !args_given(&f->cli->args, "timeout"));
	if ((waits && !f->stopped) || f->away_ns <= (uint64_t)f->cli->timeout_ms * 1000000)
		return;
	cli_say("gave up after %d ms without a broker", f->cli->timeout_ms);
	give_up(f);
}

/* Waits at most `ms` for one of all that may happen, and does it. True: something was read. */
static bool turn(struct feed *f, bool input, int ms)
{
	struct hlk *c = f->cli->client;
	struct pollfd fds[] = { { .fd = c ? hlk_fd(c) : -1, .events = POLLIN }, { .fd = f->signals, .events = POLLIN },
				outlet_poll(&f->outlet), { .fd = input ? f->lines.fd : -1, .events = POLLIN } };
	(void)poll(fds, COUNT_OF(fds), ms);
	if (fds[0].revents)
		(void)hlk_process(c);
	if (fds[1].revents)
		signal_taken(f);
	if (fds[2].revents)
		outlet_write(&f->outlet);
	if (f->outlet.error && f->waits && !f->stopped) {
		cli_say("stopped, because the results cannot be written: %s", strerror(f->outlet.error));
		f->stopped = f->deaf = true;
	}
	if (f->cli->client) {
		broker_watch(f);
		progress_step(&f->progress, f->read - f->open);
	}
	if (f->idle && f->cli->client)
		f->idle(f);
	if (!fds[3].revents || f->stopped)
		return false;
	lines_fill(&f->lines);
	f->input_ns = clock_ns();
	return true;
}

/* ---- lines ---- */

static void input_wait(struct feed *f)
{
	struct hlk *c = f->cli->client;
	if (c && clock_ns() - f->flushed_ns < LINGER_MS * 1000000ull && turn(f, true, LINGER_MS))
		return;
	if (c)
		(void)hlk_flush(c);
	f->flushed_ns = clock_ns();
	if (turn(f, true, PAUSE_MS))
		return;
	refusal_tell(f);
	if (clock_ns() - f->input_ns < PAUSE_MS * 1000000ull)
		return;
	f->live = true;
	lines_pause(&f->lines);
}

static bool line_try(struct feed *f, struct feed_line *line, struct span payload)
{
	if ((f->stopped ? f->unanswered : f->open) >= OPEN_MAX || outlet_waiting(&f->outlet) >= ROWS_MAX ||
	    (f->bytes > 0 && f->bytes + payload.len > BYTES_MAX))
		return false;
	f->open++;
	f->unanswered++;
	f->bytes += payload.len;
	if (f->send(f, line, payload) == HLK_OK)
		return true;
	f->open--;
	f->unanswered--;
	f->bytes -= payload.len;
	return false;
}

/* Sends one line, as soon as there is room. */
static void line_send(struct feed *f, struct span payload)
{
	struct feed_line *line = malloc(sizeof *line);
	ENSURE(line != NULL);
	*line = (struct feed_line){ .feed = f, .number = f->lines.number, .size = payload.len };
	while (!line_try(f, line, payload)) {
		(void)hlk_flush(f->cli->client);
		(void)turn(f, false, 100);
		if (f->given_up || f->deaf) {
			cli_say("line %llu and the lines after it were not sent", (unsigned long long)line->number);
			free(line);
			return;
		}
	}
	f->read++;
	f->last = f->lines.number;
}

int feed_count(struct feed *f)
{
	struct span payload;
	enum lines_got got;
	while ((got = lines_next(&f->lines, &payload)) != LINES_END && got != LINES_BAD)
		if (got == LINES_ONE)
			f->read++;
		else
			lines_fill(&f->lines);
	if (got == LINES_BAD)
		cli_say("%s", f->lines.error);
	return got == LINES_BAD ? CLI_USAGE : CLI_OK;
}

static int lines_send(struct feed *f)
{
	struct span payload;
	while (!f->given_up && !f->deaf) {
		enum lines_got got = lines_next(&f->lines, &payload);
		if (got == LINES_ONE) {
			line_send(f, payload);
		} else if (got == LINES_MORE && !f->stopped) {
			input_wait(f);
		} else if (got == LINES_BAD) {
			cli_say("%s", f->lines.error);
			return CLI_USAGE;
		} else {
			break;
		}
	}
	return CLI_OK;
}

/* Only of a file it is known that more would have come. */
static int stopped_say(const struct feed *f)
{
	struct stat st;
	bool begun = f->lines.from < f->lines.text.len && !f->lines.ended && !f->deaf;
	cli_say("stopped after line %llu: %llu %s are confirmed%s", (unsigned long long)f->last, (unsigned long long)f->confirmed,
		f->what, begun ? "; the next line was incomplete and was not sent" : "");
	return !f->lines.ended && fstat(f->lines.fd, &st) == 0 && S_ISREG(st.st_mode) ? CLI_PARTIAL : CLI_OK;
}

static bool has_open_lines(const struct feed *f)
{
	return !f->given_up && (f->stopped ? f->unanswered : f->open) > 0;
}

/* After the input has ended. The timeout starts again with each answer, and with each sign that a blob is on its way. */
static void wait_for_answers(struct feed *f)
{
	if (!has_open_lines(f))
		return;

	struct hlk *c = f->cli->client;
	struct transit_timer timer = transit_timer_of_call(c, f->cli->timeout_ms);
	while (has_open_lines(f)) {
		const uint64_t notices = blob_spill_notices(c), unanswered = f->unanswered;
		(void)turn(f, false, 100);
		if (f->given_up || !f->impatient)
			continue;

		if (f->unanswered != unanswered || blob_spill_notices(c) != notices)
			timer = transit_timer_of_call(c, f->cli->timeout_ms);
		transit_follow_blob(c, &timer, 0);
		if (transit_left_ms(c, &timer) == 0)
			give_up(f);
	}
}

int feed_run(struct feed *f)
{
	sigset_t before;
	(void)sigprocmask(SIG_BLOCK, NULL, &before);
	f->signals = cli_stop_fd();
	outlet_begin(&f->outlet);
	f->turn_ns = f->input_ns = clock_ns();
	progress_begin(&f->progress, "sending", 0);
	f->progress.terminal = f->progress.terminal && !(f->rows && isatty(STDOUT_FILENO)); /* where the rows are */
	int code = lines_send(f);
	if (f->cli->client)
		(void)hlk_flush(f->cli->client);
	wait_for_answers(f);
	if (f->stopped && f->open > 0) { /* they go on without us */
		hlk_close(f->cli->client, f->cli->timeout_ms);
		f->cli->client = NULL;
	}
	progress_end(&f->progress);
	refusal_tell(f);
	(void)close(f->signals);
	(void)sigprocmask(SIG_SETMASK, &before, NULL); /* from here on one signal ends it, also where nobody takes what is printed */
	outlet_end(&f->outlet);
	if (f->outlet.error)
		f->cli->out.error = f->outlet.error;
	if (f->stopped)
		code = stopped_say(f);
	if (f->refused_exit != CLI_OK && f->in_doubt == 0)
		return f->refused_exit;
	return f->given_up || f->in_doubt > 0 ? CLI_UNAVAILABLE : code;
}
