/* tools/cmd/task/task_send.c: `hillock task send`; see task_send.h. */
#include "task_send.h"

#include "clientlib/client/admin/ask.h"
#include "clientlib/hillock_steps.h"
#include "tools/cmd/commands.h"
#include "tools/cmd/input.h"
#include "wire/msg/steps.h"
#include "tools/cmd/unread_input.h"

int task_send(struct hlk *c, struct task_message *m)
{
	const struct hlk_message message = { .task = m->task,
					     .type = m->type,
					     .task_key = m->key,
					     .unique = m->unique,
					     .queue = m->queue,
					     .submitter = m->principal,
					     .topic = m->topic,
					     .data = m->payload.data,
					     .size = (size_t)m->payload.size,
					     .key = m->message_key };
	if (m->message_key && (!m->message_key[0] || strlen(m->message_key) > LIMIT_KEY_BYTES))
		return error_set(c, HLK_INVALID_INPUT,
				 "the idempotency key of a message must have 1 to %d bytes",
				 LIMIT_KEY_BYTES);
	return message_send(c, &message, m->payload.kind == HLK_BLOB ? &m->payload.blob : NULL,
			    &m->task, m->warning);
}

json_t *task_sent_json(const struct task_message *m)
{
	return json_pack("{soss*}", "id", cli_integer(m->task), "warning",
			 m->warning[0] ? m->warning : NULL);
}

/* ---- the command ---- */

static int read_arguments(struct cli *cli, struct task_message *m, const char **file)
{
	const struct args *args = &cli->args;
	*m = (struct task_message){ .type = args_text(args, "type"),
				    .key = args_text(args, "key"),
				    .unique = args_text(args, "unique"),
				    .queue = args_text(args, "queue"),
				    .principal = args_text(args, "principal"),
				    .message_key = args_text(args, "message-key") };
	const bool by_key = m->type || m->key || m->unique || m->queue || m->principal;
	const uint32_t count = by_key ? 1 : 2;
	const bool has_dash =
	    args->plain_count > count && strcmp(args->plain[args->plain_count - 1], "-") == 0;
	if (by_key && (!m->type || !m->key == !m->unique || args->plain_count - has_dash > count))
		return cli_usage(cli, "name the task either by its ID, or with both --type and "
				      "--key, or with both --type and --unique; the key of the "
				      "message is --message-key");
	if (m->queue && !m->unique)
		return cli_usage(cli, "--queue needs --unique");
	if (args->plain_count < count)
		return cli_usage(cli, "give the ID of the task and the topic of the message");
	if (args->plain_count - has_dash > count)
		return cli_usage(
		    cli,
		    "unexpected argument \"%.60s\"; pass the payload with --payload, --file or -",
		    args->plain[count]);
	if (has_dash + args_given(args, "file") + args_given(args, "payload") > 1)
		return cli_usage(cli, "--payload, --file and - each give a payload; choose one");
	*file = has_dash ? "-" : args_text(args, "file");
	m->topic = args->plain[count - 1];
	return by_key ? CLI_OK : cli_task_id(cli, 0, &m->task);
}

static int send_input(struct cli *cli, struct task_message *m, struct input *in)
{
	static const struct column fields[] = { { "id", "sent to task", COLUMN_NUMBER } };
	in->inline_max = LIMIT_STEP_VALUE;
	int code = cli_connect(cli);
	if (code == CLI_OK)
		code = input_send(cli, in);
	if (code != CLI_OK)
		return code;
	m->payload = in->payload;
	code = task_send(cli->client, m);
	if (code != HLK_OK)
		return cli_failed(cli, code, "task send");
	output_one(&cli->out, fields, COUNT_OF(fields), task_sent_json(m));
	if (m->warning[0])
		cli_say("warning: %s", m->warning);
	return CLI_OK;
}

static int send_run(struct cli *cli)
{
	struct task_message m;
	struct input in = { .file = NULL };
	const char *file = NULL;
	int code = read_arguments(cli, &m, &file);
	if (code == CLI_OK)
		code = input_read(cli, args_text(&cli->args, "payload"), file, &in);
	if (code == CLI_OK)
		code = send_input(cli, &m, &in);
	if (code == CLI_OK && in.is_omitted)
		unread_input_warn();
	input_free(&in);
	return code;
}

static const struct option options[] = {
	{ "payload", OPTION_ANY, 'p', "TEXT", NULL, 0, 0,
	  "Use this text as the payload of the message" },
	{ "file", OPTION_TEXT, 'f', "FILE", NULL, 0, 0,
	  "Read the payload from this file. Use - for standard input" },
	{ "message-key", OPTION_TEXT, 0, "KEY", NULL, 0, 0,
	  "Idempotency key of the message. The task gets only the first message with this key. "
	  "Default: a random key" },
	SEND_BY_KEY_OPTIONS,
	{ 0 },
};

const struct command task_send_command = {
	"task",
	"send",
	"[ID] TOPIC [-]",
	1,
	3,
	"Send a message to a task with steps",
	"The task reads the message in a receive step with the same topic. A message that arrives "
	"before that step is kept. The command "
	"returns when the message is safe on disk, and it repeats the request if the connection is "
	"lost. A task that has finished is refused.\n"
	"Name the task by its ID, or with --type and either --key or --unique. Unlike hillock "
	"submit --unique --topic, this never starts a task. With -, the payload is read from "
	"standard input. A payload of more than 512 KiB "
	"is stored as a blob. You need the submit or the control permission on the task.\n"
	"Only handlers that use a library can read messages. For a task of hillock work, of an "
	"RXON worker or of a bridge, the message stays "
	"unread, and hillock task show lists it.",
	"hillock task send 4711 approval --payload '\"yes\"'\tSend a JSON string\n"
	"hillock task send --type shop.Order --key order-17 paid --file receipt.json\tFind the "
	"task by its idempotency key\n"
	"hillock task send --type bank.Account --unique ann deposit -p 100\tFind the open task "
	"with a unique key\n"
	"hillock task send 4711 paid --message-key payment-9\tMake the command safe to run twice",
	options,
	send_run,
};
