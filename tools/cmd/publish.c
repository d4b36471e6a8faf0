/* tools/cmd/publish.c: `hillock publish`, `hillock subscribe` and `hillock events`.
 *
 * Data flow: payload -> publish -> status; subscription -> one line per event, as it comes.
 *
 * Invariants:
 * 1. A subscriber says on stderr when its subscription stands: what is published after that line is not missed.
 * 2. At its end it says what it received and what was dropped for it. */
#include "commands.h"

#include <poll.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <time.h>
#include <unistd.h>

#include "clientlib/client/outcome.h"
#include "clientlib/client/transit.h"
#include "wire/base/limits.h"
#include "feed.h"
#include "input.h"
#include "message.h"
#include "progress.h"
#include "refused.h"
#include "unread_input.h"

enum { PRINTED_MAX = 64 << 20 }; /* bytes of events that wait for who reads them; beyond it nothing more is received */

/* ---- publish ---- */

static const struct option publish_options[] = {
	{ "payload", OPTION_ANY, 'p', "TEXT", NULL, 0, 0, "Use this text as the payload" },
	{ "file", OPTION_TEXT, 'f', "FILE", NULL, 0, 0, "Read the payload from this file. Use - for standard input" },
	{ "lines", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Publish one event for each line of the input, without its line ending" },
	{ "key", OPTION_TEXT, 'k', "KEY", NULL, 0, 0, "Key of the event's subject. The broker retains one value for each type and key" },
	{ "retain", OPTION_FLAG, 'r', NULL, NULL, 0, 0, "Retain the event for later subscribers. An empty payload clears the retained value" },
	{ "header", OPTION_LIST, 'H', "NAME=VALUE", NULL, 0, 0, "Header to send to the subscribers. Repeatable" },
	{ "fingerprint", OPTION_COUNT, 0, "N", "0", 0, 0, "Fingerprint of the payload's schema. 0 means none" },
	{ 0 },
};

struct publishing {
	struct cli *cli;
	struct hlk_topic *topic;
	uint64_t published, answered, taken, nobody, refused, in_doubt;
	uint32_t receivers;
	const char *status;
	bool late; /* the event is being withdrawn */
	bool unavailable; /* the last refusal */
	char error[600];
};

static void was_published(struct hlk *c, const struct hlk_published *p, void *ctx)
{
	struct publishing *run = ctx;
	(void)c;
	run->answered++;
	run->in_doubt += p->outcome_unknown;
	if (p->code != HLK_OK)
		failure_note(p->code, cause_named(p->reason, p->subject), p->text);
	if (p->outcome_unknown)
		failure_note_doubt();
	if (run->late || p->outcome_unknown) {
		(void)snprintf(run->error, sizeof run->error, "%s (%s)", p->text, hlk_error_name(p->code));
		return;
	}
	run->status = p->status;
	run->receivers = p->receivers;
	run->taken += p->code == HLK_OK && p->receivers > 0;
	run->nobody += p->code == HLK_OK && p->receivers == 0;
	if (p->code == HLK_OK)
		return;
	run->refused++;
	run->unavailable = p->code == HLK_UNAVAILABLE;
	(void)snprintf(run->error, sizeof run->error, "%s (%s)", p->text[0] ? p->text : hlk_error_text(p->code),
		       hlk_error_name(p->code));
}

static void line_published(struct hlk *c, const struct hlk_published *p, void *ctx)
{
	struct feed_line *line = ctx;
	struct publishing *run = line->feed->ctx;
	line->in_doubt = p->outcome_unknown;
	if (line->feed->given_up)
		run->in_doubt += p->outcome_unknown;
	else
		was_published(c, p, run);
	feed_answered(line, p->code, p->text[0] ? p->text : hlk_error_text(p->code));
	feed_over(line);
}

static int line_publish(struct feed *f, struct feed_line *line, struct span payload)
{
	struct publishing *run = f->ctx;
	int code = hlk_publish(f->cli->client, run->topic, payload.data, payload.len, line_published, line);
	if (code == HLK_AGAIN)
		return code;
	run->published++;
	if (code == HLK_OK)
		return HLK_OK;

	const struct hlk_error *error = hlk_last_error(f->cli->client);
	const struct hlk_published refused = { .code = code, .status = "refused", .text = error->text, .reason = error->reason,
					       .subject = error->subject };
	line_published(f->cli->client, &refused, line);
	return HLK_OK;
}

static int publish_print(struct publishing *run)
{
	static const struct column columns[] = {
		{ "status", "status", COLUMN_TEXT }, { "receivers", "receivers", COLUMN_NUMBER },
		{ "events", "events", COLUMN_NUMBER }, { "nobody", "without a subscriber", COLUMN_NUMBER },
		{ "refused", "refused", COLUMN_NUMBER }, { "in_doubt", "in doubt", COLUMN_NUMBER },
	};
	json_t *object = json_object();
	cli_set(object, "status", json_string(run->status ? run->status : "none"));
	cli_set(object, "receivers", cli_integer(run->receivers));
	cli_set(object, "events", cli_integer(run->published));
	cli_set(object, "nobody", cli_integer(run->nobody));
	cli_set(object, "refused", cli_integer(run->refused));
	if (run->in_doubt > 0)
		cli_set(object, "in_doubt", cli_integer(run->in_doubt));
	output_one(&run->cli->out, columns, COUNT_OF(columns), object);
	if (run->refused == 0)
		return CLI_OK;
	cli_say("%llu of %llu events were refused; the last: %s", (unsigned long long)run->refused,
		(unsigned long long)run->published, run->error);
	return run->refused != run->published ? CLI_PARTIAL : run->unavailable ? CLI_UNAVAILABLE : CLI_REFUSED;
}

/* All of a text or a file, of any size; a zero byte in it is a byte like any other. */
static int publish_whole(struct publishing *run, struct input *in)
{
	struct cli *cli = run->cli;
	int code = input_send(cli, in);
	if (code != CLI_OK)
		return code;
	struct transit_timer timer = transit_timer_of_call(cli->client, cli_left_ms(cli, cli->timeout_ms));
	while ((code = hlk_publish_payload(cli->client, run->topic, &in->payload, was_published, run)) == HLK_AGAIN)
		(void)hlk_run(cli->client, 100);
	if (code != HLK_OK)
		return cli_failed(cli, code, "event");
	run->published = 1;
	while (run->answered == 0 && transit_left_ms(cli->client, &timer) > 0 && (code = hlk_refused(cli->client)) == HLK_OK)
		(void)hlk_run(cli->client, 100);
	run->late = run->answered == 0;
	if (run->late && code == HLK_OK && !hlk_connected(cli->client) && hlk_ready_wait(cli->client, 0) != HLK_OK)
		cli_say("%s", hlk_last_error(cli->client)->text);
	if (run->late)
		publish_withdraw(cli->client, run, code ? code : HLK_TIMEOUT, code ? hlk_last_error(cli->client)->text : "no answer in time");
	else if (run->in_doubt == 0)
		return CLI_OK;
	cli_say("%s", run->error);
	return CLI_UNAVAILABLE;
}

/* Connects, and publishes the lines, or else the one payload. */
static int publish_go(struct publishing *run, struct feed *lines, struct input *in)
{
	struct cli *cli = run->cli;
	const struct args *args = &cli->args;
	struct message_headers headers;
	struct hlk_error error = { 0 };
	int code = message_headers_read(&cli->args, &headers) ? cli_connect(cli) : cli_usage(cli, "%s", args->error);
	if (code == CLI_UNAVAILABLE)
		cli_say("not submitted: no event was sent");
	if (code != CLI_OK)
		return code;
	char trace[TRACE_BYTES];
	const struct hlk_topic_options options = {
		.type = args->plain[0], .key = args_text(args, "key"), .retain = args_number(args, "retain"), .always = true,
		.headers = headers.at, .header_count = args->list_count, .fingerprint = args_number(args, "fingerprint"),
		.trace = trace_inherited(trace),
	};
	run->topic = hlk_topic_new(cli->client, &options, &error);
	if (!run->topic)
		return cli_usage(cli, "%s", error.text);
	code = lines ? feed_run(lines) : publish_whole(run, in);
	if (cli->client)
		hlk_topic_free(run->topic);
	int printed = publish_print(run);
	return code == CLI_OK ? printed : code;
}

static int publish_run(struct cli *cli)
{
	const struct args *args = &cli->args;
	struct publishing run = { .cli = cli };
	struct feed lines = { .cli = cli, .what = "events", .send = line_publish, .ctx = &run, .impatient = true };
	struct input in = { .file = NULL };
	bool dash = args->plain_count == 2 && strcmp(args->plain[1], "-") == 0, by_line = args_number(args, "lines");
	const char *text = args_text(args, "payload"), *file = dash ? "-" : args_text(args, "file");
	if ((args->plain_count == 2 && !dash) || (text && file))
		return cli_usage(cli, "give only one payload: --payload, --file or -");
	if (by_line && !file)
		return cli_usage(cli, "--lines needs --file or -");
	/* What is slow to come is waited for without a connection, or beside it. */
	int code = by_line ? feed_open(&lines, file) : input_read(cli, text, file, &in);
	if (code == CLI_OK)
		code = publish_go(&run, by_line ? &lines : NULL, &in);
	if (code == CLI_OK && in.is_omitted)
		unread_input_warn();
	if (by_line)
		feed_close(&lines);
	input_free(&in);
	return code;
}

const struct command publish_command = {
	"publish", NULL, "TYPE [-]", 1, 2, "Publish events, and print how many subscriptions received them",
	"An event without subscribers is not an error, and has the status no-subscriber. If a subscriber with the policy block has a "
	"full buffer, the command waits until there is space, or until --timeout passes (exit code 4). --lines works as in hillock submit.",
	"hillock publish room.v1.Temperature --key kitchen --payload 21.5 --retain\tPublish a value, and retain it for later subscribers\n"
	"hillock publish media.v1.Done --file report.json\tPublish to the current subscribers\n"
	"tail -f log | hillock publish log.v1.Line - --lines\tPublish one event per line",
	publish_options, publish_run,
};

/* ---- subscribe ---- */

#define OPTIONS_SUBSCRIBE                                                                                              \
	{ "count", OPTION_COUNT, 'n', "N", "0", 0, 0, "Exit after this many events. 0 means no limit" }, \
	{ "policy", OPTION_CHOICE, 0, "drop-oldest|drop-newest|block|reject", "drop-oldest", 0, 0,                     \
	  "What the broker does when this subscriber's buffer is full" }, \
	{ "queue", OPTION_COUNT, 0, "N", "0", 0, 1 << 20, \
	  "Number of events that the broker buffers for this subscriber. 0 uses the broker's default" }, \
	{ "credit", OPTION_COUNT, 0, "N", "0", 0, 1 << 20, "Number of events that may be in flight to this subscriber. 0 means 4096" }, \
	{ "slow", OPTION_DURATION, 0, "D", "0", 0, 3600000, "Pause this long after each event, to simulate a slow subscriber" }, \
	{ "quiet", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print only the counts at the end, and no events" }

static const struct option subscribe_options[] = {
	{ "retained", OPTION_FLAG, 'r', NULL, NULL, 0, 0, "Print the matching retained values first" },
	{ "descendants", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Treat PATTERN as a type, and include the types that descend from it" },
	{ "fingerprint", OPTION_COUNT, 0, "N", "0", 0, 0, "Receive only events with this schema fingerprint. 0 means any" },
	OPTIONS_SUBSCRIBE,
	{ 0 },
};
static const struct option events_options[] = { OPTIONS_SUBSCRIBE, { 0 } };

struct subscribing {
	struct cli *cli;
	const char *pattern;
	uint64_t count, received, slow_ms;
	uint32_t subscription;
	bool quiet, done;
	int code;
};

static void print_event(const struct subscribing *run, const struct hlk_event *e)
{
	if (run->cli->out.format == OUTPUT_TABLE) {
		(void)fprintf(outlet_stream(), "%s%s%s%s  ", e->type, e->key[0] ? " " : "", e->key, e->retained ? " (retained)" : "");
		if (e->kind == HLK_INLINE) {
			(void)fwrite(e->payload, 1, e->size, outlet_stream());
		} else {
			json_t *object = json_object();
			input_describe(run->cli->client, object, "payload", e->kind, e->payload, e->size);
			(void)json_dumpf(json_object_get(object, "payload"), outlet_stream(), 0);
			json_decref(object);
		}
		(void)fputc('\n', outlet_stream());
	} else {
		json_t *object = message_event_json(run->cli->client, e);
		(void)json_dumpf(object, outlet_stream(), JSON_COMPACT | JSON_ENSURE_ASCII);
		(void)fputc('\n', outlet_stream());
		json_decref(object);
	}
	(void)fflush(outlet_stream()); /* somebody may be waiting for this very line */
}

static void on_event(struct hlk *c, const struct hlk_event *e, void *ctx)
{
	struct subscribing *run = ctx;
	(void)c;
	if (run->done)
		return;
	run->received++;
	if (!run->quiet)
		print_event(run, e);
	if (run->slow_ms > 0) {
		const struct timespec t = { (time_t)(run->slow_ms / 1000), (long)(run->slow_ms % 1000) * 1000000 };
		(void)nanosleep(&t, NULL);
	}
	run->done = run->count > 0 && run->received >= run->count;
}

static void on_state(struct hlk *c, uint32_t id, int code, const struct hlk_subscription_counts *counts, void *ctx)
{
	struct subscribing *run = ctx;
	(void)c;
	(void)id;
	if (code != HLK_OK) {
		run->code = code;
		run->done = true;
	} else if (counts->dropped > 0) {
		cli_say("dropped so far: %llu of %llu", (unsigned long long)counts->dropped,
			(unsigned long long)counts->matched);
	} else {
		cli_say("subscribed to %s", run->pattern);
	}
}

static int stop_signals(void)
{
	sigset_t set;
	(void)sigemptyset(&set);
	(void)sigaddset(&set, SIGINT);
	(void)sigaddset(&set, SIGTERM);
	(void)sigprocmask(SIG_BLOCK, &set, NULL);
	return signalfd(-1, &set, SFD_CLOEXEC);
}

/* A reader that pauses does not cost the connection, and with it events. One that leaves ends it. */
static int subscribe_loop(struct subscribing *run)
{
	struct hlk *c = run->cli->client;
	struct outlet outlet;
	struct pollfd fds[3] = { { .fd = hlk_fd(c), .events = POLLIN }, { .fd = stop_signals(), .events = POLLIN } };
	(void)hlk_flush(c);
	struct refused refused = { 0 };
	int code = CLI_OK;
	outlet_begin(&outlet);
	while (!run->done && !outlet.error && (code = refused_exit(&refused, run->cli)) == CLI_OK) {
		fds[0].fd = outlet_waiting(&outlet) < PRINTED_MAX ? hlk_fd(c) : -1;
		fds[2] = outlet_poll(&outlet);
		(void)poll(fds, COUNT_OF(fds), -1);
		if (fds[1].revents)
			break;
		if (fds[0].revents)
			(void)hlk_process(c);
		if (fds[2].revents || outlet_waiting(&outlet) > 0)
			outlet_write(&outlet);
	}
	(void)close(fds[1].fd);
	outlet_end(&outlet);
	run->cli->out.error = outlet.error;
	struct hlk_subscription_counts counts = { 0 };
	(void)hlk_subscription_counts(c, run->subscription, &counts);
	if (run->code != HLK_OK)
		return cli_failed(run->cli, run->code, "subscribe %s", run->pattern);
	cli_say("received %llu, dropped %llu", (unsigned long long)run->received, (unsigned long long)counts.dropped);
	return code;
}

static int subscribe_go(struct cli *cli, struct hlk_subscribe_options options)
{
	const struct args *args = &cli->args;
	struct subscribing run = { .cli = cli, .pattern = options.pattern, .count = args_number(args, "count"),
				   .slow_ms = args_number(args, "slow"), .quiet = args_number(args, "quiet") };
	options.overflow = message_overflow(args);
	options.credit = (uint32_t)args_number(args, "credit");
	options.queue_max = (uint32_t)args_number(args, "queue");
	options.event = on_event;
	options.state = on_state;
	options.ctx = &run;
	cli->patient = true;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_subscribe(cli->client, &options, &run.subscription);
	return code == HLK_OK ? subscribe_loop(&run) : cli_failed(cli, code, "subscribe %s", options.pattern);
}

static int subscribe_run(struct cli *cli)
{
	const struct args *args = &cli->args;
	return subscribe_go(cli, (struct hlk_subscribe_options){
		.pattern = args->plain[0], .retained = args_number(args, "retained"),
		.descendants = args_number(args, "descendants"), .fingerprint = args_number(args, "fingerprint") });
}

const struct command subscribe_command = {
	"subscribe", NULL, "PATTERN", 1, 1, "Print events as they are published",
	"PATTERN is a type, PREFIX.* for all types with that prefix, or *. Each event is printed on one line, as a JSON object with -o "
	"json or -o jsonl. Once \"subscribed\" appears on standard error, the subscription is active and receives every later event. "
	"Press Ctrl-C to stop.",
	"hillock subscribe 'media.*'\tPrint all media events\n"
	"hillock subscribe room.v1.Temperature --retained --count 1\tPrint the retained value of the first key that has one\n"
	"hillock subscribe '*' -o jsonl | jq .type\tPrint the type of every event",
	subscribe_options, subscribe_run,
};

static int events_run(struct cli *cli)
{
	char pattern[LIMIT_NAME_BYTES + 1] = "hillock.sys.*";
	if (cli->args.plain_count > 0)
		(void)snprintf(pattern, sizeof pattern, "hillock.sys.%s", cli->args.plain[0]);
	return subscribe_go(cli, (struct hlk_subscribe_options){ .pattern = pattern });
}

const struct command events_command = {
	"events", NULL, "[PATTERN]", 0, 1, "Print the broker's system events as they happen",
	"System events have the types hillock.sys.*. They report workers that join and leave, lost leases, dead letters, queues and "
	"limits. PATTERN is the part after hillock.sys. and may end in .* to match a prefix.",
	"hillock events\tPrint all system events\n"
	"hillock events 'worker.*' -o jsonl\tPrint worker events as JSON",
	events_options, events_run,
};
