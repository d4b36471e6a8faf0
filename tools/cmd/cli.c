/* tools/cmd/cli.c: connection, refusals and questions, the same for every command.
 *
 * Invariants:
 * 1. Messages for people go to stderr; stdout is left to output.c.
 * 2. A failure is printed as the broker's or library's text and the error's name. No layer repeats the object.
 * 3. Nothing that cannot be undone runs without --yes or a typed yes. */
#include "cli.h"

#include <signal.h>
#include <stdarg.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "file_options.h"
#include "progress.h"
#include "refused.h"
#include "tools/cmd/login/saved.h"
#include "tools/cmd/output/say.h"
#include "served.h"
#include "clientlib/client/refusal.h"
#include "clientlib/client/transit.h"

_Thread_local struct served *served;

void cli_say(const char *format, ...)
{
	va_list list;
	va_start(list, format);
	say_list(SAY_INFO, format, list);
	va_end(list);
}

int cli_usage(const struct cli *cli, const char *format, ...)
{
	const struct command *command = cli->command;
	va_list list;
	va_start(list, format);
	served_fails(HLK_INVALID_INPUT);
	say_list(SAY_ERROR, format, list);
	va_end(list);
	if (served || say_is_json())
		return CLI_USAGE;
	if (command)
		(void)fprintf(stderr, "usage and examples: hillock %s%s%s --help\n", command->noun,
			      command->verb ? " " : "", command->verb ? command->verb : "");
	else
		(void)fprintf(stderr, "usage and examples: hillock --help\n");
	return CLI_USAGE;
}

int cli_exit_of(int code)
{
	switch (code) {
	case HLK_OK:
		return CLI_OK;
	case HLK_NOT_FOUND:
	case HLK_NOT_DELIVERED:
		return CLI_NOT_FOUND;
	case HLK_TIMEOUT:
	case HLK_UNAVAILABLE:
	case HLK_NETWORK:
	case HLK_CLOSED:
		return CLI_UNAVAILABLE;
	default:
		return CLI_REFUSED;
	}
}

static int exit_of_error(const struct hlk_error *error)
{
	if (error->outcome_unknown) /* the other exit codes promise that nothing was done */
		return CLI_UNAVAILABLE;
	if (error->kind == HLK_KIND_USAGE)
		return CLI_USAGE;
	if (error->kind == HLK_KIND_NETWORK || error->kind == HLK_KIND_TIMEOUT)
		return CLI_UNAVAILABLE;
	return cli_exit_of(error->code);
}

void cli_report(const char *context, const char *text, int code)
{
	cli_report_because(context, text, code, no_cause());
}

void cli_report_because(const char *context, const char *text, int code, struct cause cause)
{
	failure_note(code, cause, text);

	bool named = strstr(text, context) != NULL;
	size_t len = strlen(text);
	len -= len > 0 && text[len - 1] == '\n'; /* a list of findings ends with a line end */
	say_at(SAY_ERROR, "%s%s%.*s (%s)", named ? "" : context, named ? "" : ": ", (int)len, text, hlk_error_name(code));
}

PRINTF_LIKE(4, 0) static int report_failure(struct cli *cli, int code, bool always, const char *format, va_list list)
{
	const struct hlk_error *error = hlk_last_error(cli->client);
	bool described = error && error->code == code && error->text[0];
	char what[256] = "";
	if (always || !described || strcmp(error->text, hlk_error_text(code)) == 0)
		(void)vsnprintf(what, sizeof what, format, list);
	served_fails(code);
	if (served)
		served->in_doubt = described && error->outcome_unknown;
	if (served && described)
		cli_say("%s", error->text);
	const struct cause cause = described ? cause_named(error->reason, error->subject) : no_cause();
	cli_report_because(what, described ? error->text : hlk_error_text(code), code, cause);
	if (described && error->outcome_unknown)
		failure_note_doubt();
	bool limit = code == HLK_RESOURCE_EXHAUSTED || code == HLK_QUEUE_FULL || code == HLK_DISK_FULL;
	if (limit && hlk_retry_after_ms(cli->client) > 0)
		cli_say("retry after %u ms", hlk_retry_after_ms(cli->client));
	return described ? exit_of_error(error) : cli_exit_of(code);
}

int cli_failed(struct cli *cli, int code, const char *subject, ...)
{
	va_list list;
	va_start(list, subject);
	int status = report_failure(cli, code, false, subject, list);
	va_end(list);
	return status;
}

int cli_failed_at(struct cli *cli, int code, const char *context, ...)
{
	va_list list;
	va_start(list, context);
	int status = report_failure(cli, code, true, context, list);
	va_end(list);
	return status;
}

/* As it would be without a handler; but that is nothing for the first process of a container. */
static void end_by(int number)
{
	(void)raise(number);
	_exit(128 + number);
}

static void end_by_signals(void)
{
	static const int numbers[] = { SIGHUP, SIGINT, SIGTERM };
	const struct sigaction ending = { .sa_handler = end_by, .sa_flags = (int)(SA_RESETHAND | SA_NODEFER) };
	struct sigaction before;
	for (size_t i = 0; i < COUNT_OF(numbers); i++)
		if (sigaction(numbers[i], NULL, &before) == 0 && before.sa_handler == SIG_DFL) /* not under nohup */
			(void)sigaction(numbers[i], &ending, NULL);
}

int cli_left_ms(const struct cli *cli, int otherwise)
{
	if (!args_given(&cli->args, "timeout"))
		return otherwise;
	uint64_t gone_ms = (clock_ns() - cli->dialed_ns) / 1000000;
	return gone_ms < (uint64_t)cli->timeout_ms ? cli->timeout_ms - (int)gone_ms : 1;
}

/* The library's message from behind "URL: ", for a line that names the URL itself. */
static const char *cause_only(const char *text, const char *url)
{
	const char *at = strstr(text, url);
	return at && strncmp(at + strlen(url), ": ", 2) == 0 ? at + strlen(url) + 2 : text;
}

static int wait_for_login(struct cli *cli)
{
	struct refused refused = { 0 };
	int code = HLK_OK;
	while (code == HLK_OK && !hlk_connected(cli->client))
		code = refused_run(&refused, cli, SAY_AFTER_MS);
	return code;
}

/* A --timeout that was given is a deadline. The default does not end a transfer that makes progress. */
static void set_transit_scope(const struct cli *cli)
{
	transit_set_scope(cli->client, args_given(&cli->args, "timeout") ? TRANSIT_NO_TIMEOUT : TRANSIT_ALL_TIMEOUTS);
}

int cli_ready(struct cli *cli)
{
	int all = cli->patient ? HLK_FOREVER : cli->timeout_ms;
	int first = cli->patient ? SAY_AFTER_MS : MIN_OF(all, SAY_AFTER_MS);
	uint64_t begun = cli->dialed_ns = clock_ns();
	set_transit_scope(cli);
	if (served)
		return hlk_ready_wait(cli->client, all);
	end_by_signals();
	int code = hlk_ready_wait(cli->client, first);
	bool refused = (clock_ns() - begun) / 1000000 < SAY_AFTER_MS / 2; /* for good: nothing else ends the wait early */
	if (code != HLK_OK && first != all && !refused) {
		cli_say("not connected to %s yet (%s); retrying", cli->url, cause_only(hlk_last_error(cli->client)->text, cli->url));
		code = hlk_ready_wait(cli->client, cli->patient ? HLK_FOREVER : all - first);
	}
	if (code == HLK_PERMISSION && cli->patient && saved_awaits_provider())
		code = wait_for_login(cli);
	if (code == HLK_OK)
		file_options_warn_of_token(cli);
	return code;
}

int cli_stop_fd(void)
{
	struct sigaction hangup;
	sigset_t set;
	(void)sigemptyset(&set);
	(void)sigaddset(&set, SIGINT);
	(void)sigaddset(&set, SIGTERM);
	if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler != SIG_IGN)
		(void)sigaddset(&set, SIGHUP);
	(void)sigprocmask(SIG_BLOCK, &set, NULL);
	int fd = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
	ENSURE(fd >= 0);
	return fd;
}

int cli_open(struct cli *cli, const struct hlk_options *options, struct hlk_error *error)
{
	int code = hlk_open(options, &cli->client, error);
	if (code != HLK_OK)
		return code;
	code = cli_ready(cli);
	if (code == HLK_OK && served && served->far && (hlk_broker_open(cli->client) || !hlk_principal(cli->client)[0])) {
		served->too_far = true;
		code = HLK_PERMISSION;
	}
	if (code == HLK_OK)
		return HLK_OK;
	*error = *hlk_last_error(cli->client);
	if (served)
		(void)snprintf(served->login_refusal, sizeof served->login_refusal, "%s", refusal_plain_text(cli->client));
	hlk_close(cli->client, 0);
	return code;
}

void cli_params(const struct args *args, struct buf *out)
{
	for (uint32_t i = 0; i < args->list_count; i++) {
		buf_append(out, args->list[i], strlen(args->list[i]));
		buf_append(out, " ", 1);
	}
	buf_append(out, "", 1);
}

int cli_connect_vnet(struct cli *cli, const char *name, const char *vnet)
{
	struct hlk_error error = { 0 };
	struct hlk_options options = cli->connect;
	bool usual = served && !options.this_node && (!vnet || vnet == options.vnet);
	if (usual && (cli->client = served->kept)) {
		set_transit_scope(cli);
		return CLI_OK;
	}
	options.name = served ? options.name : name;
	if (vnet)
		options.vnet = vnet;
	int code = cli_open(cli, &options, &error);
	if (code == HLK_OK) {
		if (usual)
			served->kept = cli->client;
		hlk_set_timeout(cli->client, cli->patient ? cli->timeout_ms : cli_left_ms(cli, cli->timeout_ms));
		return CLI_OK;
	}
	cli->client = NULL;
	if (served) {
		served->shut_out = code == HLK_PERMISSION && !served->too_far;
		served_fails(code == HLK_TIMEOUT ? HLK_UNAVAILABLE : code);
		cli_say("cannot connect to the broker: %s", error.text);
	}
	error.code = code;
	return cli_open_failed(cli, &error);
}

int cli_open_failed(const struct cli *cli, const struct hlk_error *error)
{
	char context[320] = "";
	if (!strstr(error->text, "://")) /* the library names the node that it tried */
		(void)snprintf(context, sizeof context, "cannot connect to %s", cli->url);
	cli_report_because(context, error->text[0] ? error->text : hlk_error_text(error->code), error->code,
			   cause_named(error->reason, error->subject));
	if (error->kind == HLK_KIND_NETWORK && strncmp(cli->url, "tls://", 6) != 0)
		cli_say("check that hillockd is running there, or name another broker with --server URL or HILLOCK_URL");
	return exit_of_error(error);
}

int cli_connect(struct cli *cli)
{
	return cli_connect_vnet(cli, NULL, NULL);
}

int cli_sure(const struct cli *cli, const char *format, ...)
{
	char answer[16], what[256];
	va_list list;
	va_start(list, format);
	(void)vsnprintf(what, sizeof what, format, list);
	va_end(list);
	if (served || args_number(&cli->args, "yes"))
		return CLI_OK;
	if (!isatty(STDIN_FILENO))
		return cli_usage(cli, "%s cannot be undone; add --yes to confirm", what);
	(void)fprintf(stderr, "%s cannot be undone. Continue? [y/N] ", what);
	if (fgets(answer, sizeof answer, stdin) && (answer[0] == 'y' || answer[0] == 'Y'))
		return CLI_OK;
	cli_say("nothing was changed");
	return CLI_USAGE;
}

bool task_id_read(const char *text, uint64_t *out)
{
	char why[UNITS_WHY];
	bool digits = text[strspn(text, "0123456789")] == '\0';
	return digits && units_parse(UNIT_COUNT, text, out, why) && *out > 0;
}

int cli_task_id(const struct cli *cli, uint32_t index, uint64_t *out)
{
	const char *text = cli->args.plain[index];
	ENSURE(index < cli->args.plain_count);
	if (task_id_read(text, out))
		return CLI_OK;
	return cli_usage(cli, "invalid task ID \"%.60s\": expected the number that hillock submit printed", text);
}

json_t *cli_integer(uint64_t value)
{
	return json_integer((json_int_t)value);
}

const char *cli_text(const json_t *object, const char *key)
{
	const char *text = json_string_value(json_object_get(object, key));
	return text ? text : "";
}

void cli_set(json_t *object, const char *key, json_t *value)
{
	ENSURE(json_object_set_new(object, key, value ? value : json_string("?")) == 0); /* jansson makes no string of what is no UTF-8 */
}
