/* tools/cmd/call.c: `hillock call`: one question to a holder, to all holders, or to an address. */
#include "commands.h"

#include "clientlib/client/outcome.h"
#include "input.h"
#include "message.h"
#include "unread_input.h"

static const struct option options[] = {
	{ "payload", OPTION_ANY, 'p', "TEXT", "", 0, 0, "Use this text as the payload" },
	{ "file", OPTION_TEXT, 'f', "FILE", NULL, 0, 0, "Read the payload, of any size, from this file. Use - for standard input" },
	{ "params", OPTION_TEXT, 'w', "PRED", NULL, 0, 0, "Call only workers whose parameters match, such as 'gpu == A100 && vram_gb >= 40'" },
	{ "all", OPTION_FLAG, 'a', NULL, NULL, 0, 0, "Call every worker of the service, and print each answer" },
	{ "address", OPTION_TEXT, 0, "ADDRESS", NULL, 0, 0, "Call the registration at this address, as hillock directory ls shows it" },
	{ "type", OPTION_TEXT, 0, "TYPE", NULL, 0, 0,
	  "Type of the request. The type hillock.Ping checks that the worker responds. Default: the service's name" },
	{ "deadline", OPTION_DURATION, 'd', "D", "10s", 1, 86400000, "How long to wait for the answer" },
	{ "wait", OPTION_FLAG, 0, NULL, NULL, 0, 0, "If no worker matches, wait for one until the deadline" },
	{ "stream", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print the parts of a streamed answer as they arrive" },
	{ 0 },
};

struct asking { struct cli *cli; bool done, names_workers; int code; uint64_t answers, failed; struct buf raw_parts; };

/* For -o raw. A part waits until its callback has returned, because a blob cannot be downloaded inside one. */
struct raw_part { enum hlk_payload_kind kind; struct buf data; };

static bool prints_json(const struct cli *cli)
{
	return cli->out.format == OUTPUT_JSON || cli->out.format == OUTPUT_JSONL;
}

/* Writes the parts that have arrived, unless `code` is already an error. Returns an exit code. */
static int raw_parts_print(struct asking *asking, int code)
{
	for (size_t at = 0; at < asking->raw_parts.len; at += sizeof(struct raw_part)) { /* more may arrive during a download */
		struct raw_part part;
		memcpy(&part, asking->raw_parts.data + at, sizeof part);
		if (code == CLI_OK)
			code = input_save(asking->cli, part.kind, part.data.data, part.data.len, "-");
		buf_free(&part.data);
	}
	buf_free(&asking->raw_parts);
	return code;
}

static void answered(struct hlk *c, const struct hlk_answer *answer, void *ctx)
{
	struct asking *asking = ctx;
	asking->done = !answer->more;
	asking->answers++;
	asking->failed += answer->code != HLK_OK;
	if (answer->code != HLK_OK)
		asking->code = answer->code;
	if (prints_json(asking->cli)) {
		json_t *row = message_answer_json(c, answer);
		if (answer->outcome_unknown)
			cli_set(row, "in_doubt", json_true());
		output_row(&asking->cli->out, row);
		return;
	}
	if (answer->code != HLK_OK) {
		cli_say("%s%s%.*s (%s)", answer->address, answer->address[0] ? ": " : "", (int)MIN_OF(answer->size, (size_t)4096),
			(const char *)answer->data, hlk_error_name(answer->code));
		if (answer->outcome_unknown)
			cli_say(OUTCOME_UNKNOWN_CALL);
		return;
	}
	if (asking->cli->out.format == OUTPUT_RAW) {
		struct raw_part part = { .kind = answer->kind };
		buf_append(&part.data, answer->data, answer->size);
		if (answer->size > 0)
			buf_append(&asking->raw_parts, &part, sizeof part);
		return;
	}
	if (answer->kind != HLK_INLINE) {
		json_t *object = json_object();
		input_describe(c, object, "answer", answer->kind, answer->data, answer->size);
		(void)json_dumpf(json_object_get(object, "answer"), stdout, 0);
		(void)fputc('\n', stdout);
		json_decref(object);
		return;
	}
	if (answer->size == 0 && asking->names_workers)
		(void)printf("%s responded\n", answer->address);
	(void)fwrite(answer->data, 1, answer->size, stdout);
	const char *bytes = answer->data;
	if (answer->size > 0 && bytes[answer->size - 1] != '\n')
		(void)fputc('\n', stdout);
	(void)fflush(stdout);
}

static int call_run(struct cli *cli)
{
	static const struct column columns[] = { { "answer", "ANSWER", COLUMN_TEXT } };
	const struct args *args = &cli->args;
	const char *address = args_text(args, "address"), *payload = args_text(args, "payload");
	if ((args->plain_count == 1) == (address != NULL))
		return cli_usage(cli, "name either a SERVICE or an --address ADDRESS to call");
	if (cli->out.format == OUTPUT_RAW && args_given(args, "all"))
		return cli_usage(cli, "-o raw prints a single answer; with --all, use -o jsonl");
	char trace[TRACE_BYTES];
	struct hlk_call_options options_of_call = {
		.service = address ? NULL : args->plain[0], .address = address, .where = args_text(args, "params"),
		.all = args_number(args, "all"), .type = args_text(args, "type"), .stream = args_number(args, "stream"),
		.deadline_ms = (uint32_t)args_number(args, "deadline"), .wait = args_number(args, "wait"), .trace = trace_inherited(trace),
	};
	/* The empty answer to a ping would print nothing. */
	const bool is_ping = options_of_call.type && strcmp(options_of_call.type, "hillock.Ping") == 0;
	struct asking asking = { .cli = cli, .names_workers = is_ping };
	struct input in;
	int code = input_read(cli, args_given(args, "payload") ? payload : NULL, args_text(args, "file"), &in);
	if (code == CLI_OK)
		code = cli_connect_vnet(cli, "hillock call", args_text(args, "vnet"));
	if (code == CLI_OK)
		code = input_send(cli, &in);
	if (code != CLI_OK) {
		input_free(&in);
		return code;
	}
	if (prints_json(cli))
		output_begin(&cli->out, columns, COUNT_OF(columns));
	options_of_call.deadline_ms = MIN_OF(options_of_call.deadline_ms, (uint32_t)cli_left_ms(cli, INT32_MAX));
	if (!args_given(args, "deadline") && !args_given(args, "timeout"))
		options_of_call.deadline_ms = 0; /* the library's default is the same, and allows for a slow transfer */
	code = hlk_call_payload(cli->client, &options_of_call, &in.payload, answered, &asking, NULL);
	if (in.is_omitted)
		unread_input_warn();
	input_free(&in);
	if (code != HLK_OK)
		return cli_failed(cli, code, "call");
	int printed = CLI_OK;
	while (!asking.done) {
		(void)hlk_run(cli->client, 60000);
		printed = raw_parts_print(&asking, printed);
	}
	if (prints_json(cli))
		output_end(&cli->out);
	if (asking.failed == 0)
		return printed;
	return asking.failed < asking.answers ? CLI_PARTIAL : cli_exit_of(asking.code);
}

const struct command call_command = {
	"call", NULL, "[SERVICE]", 0, 1, "Call a service and print its answer (RPC)",
	"A call is not stored. If no worker serves the service, the call fails immediately with NOT_DELIVERED (exit code 2), unless you "
	"pass --wait. For work that must not be lost, use hillock submit.",
	"hillock call math.v1.AddOne -p 41\tCall a service\n"
	"hillock call media.v1.Resize --params 'vram_gb >= 40' -f in.png -o raw > out.png\t"
	"Call a worker with enough memory, and save the exact bytes of its answer\n"
	"hillock call math.v1.AddOne --all --type hillock.Ping\tSee which workers respond", options, call_run,
};
