/* tools/main.c: the `hillock` command: finds the command in the table, reads its options, runs it.
 *
 * Data flow: argv -> command table -> args -> run -> output. Commands are declared in the file of their noun and
 * listed here; help, completion and this dispatch all read the same list.
 *
 * Invariants:
 * 1. Every exit is one of enum cli_exit.
 * 2. The client is closed, and unsent work waited for, before the process ends. */
#include "cmd/cli.h"

#include <signal.h>

#include "clientlib/client/worker/health.h"
#include "cmd/commands.h"
#include "cmd/contexts.h"
#include "cmd/file_options.h"
#include "cmd/find.h"
#include "cmd/outbox.h"
#include "cmd/rights.h"
#include "tools/cmd/login/provider.h"
#include "tools/cmd/login/saved.h"
#include "wire/tls/tls.h"
#include "tools/cmd/output/outlet.h"
#include "tools/cmd/output/say.h"
#include "gateway/gateway.h"
#include "outbox/outbox.h"

const struct option cli_global_options[] = {
	{ "server", OPTION_TEXT, 's', "URL", NULL, 0, 0,
	  "Broker to connect to: tcp://HOST:PORT, tls://HOST:PORT, unix:///PATH or find://[NAME]. Default: HILLOCK_URL, else "
	  "tcp://127.0.0.1:4333" },
	{ "output", OPTION_CHOICE, 'o', "table|json|jsonl|raw|id", "table", 0, 0,
	  "Output format. raw prints only the bytes of a result or payload (submit --wait, task wait, task payload, call, blob get). "
	  "id prints only the task ID (submit)" },
	{ "timeout", OPTION_DURATION, 0, "D", "10s", 1, 86400000ull * 24,
	  "How long to wait for the broker. If you give it, it limits the whole command" },
	{ "tls-ca", OPTION_TEXT, 0, "FILE", NULL, 0, 0,
	  "PEM file with the CAs to trust. Default: HILLOCK_TLS_CA, else the system's CAs" },
	{ "tls-cert", OPTION_TEXT, 0, "FILE", NULL, 0, 0, "PEM file with your client certificate. Default: HILLOCK_TLS_CERT" },
	{ "tls-key", OPTION_TEXT, 0, "FILE", NULL, 0, 0, "PEM file with the private key of that certificate. Default: HILLOCK_TLS_KEY" },
	{ "tls-crl", OPTION_TEXT, 0, "FILE", NULL, 0, 0, "PEM file with certificate revocation lists. Default: HILLOCK_TLS_CRL" },
	{ "tls-server-name", OPTION_TEXT, 0, "NAME", NULL, 0, 0,
	  "Name that the broker's certificate must have. Default: HILLOCK_TLS_SERVER_NAME, else the host of the URL" },
	{ "tls-ocsp-required", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Refuse a broker that staples no OCSP response. Default: on if HILLOCK_TLS_OCSP_REQUIRED is not empty" },
	{ "token-file", OPTION_TEXT, 0, "FILE", NULL, 0, 0, "File with your token. Default: HILLOCK_TOKEN_FILE, else the token in HILLOCK_TOKEN" },
	{ "as", OPTION_TEXT, 0, "PRINCIPAL", NULL, 0, 0,
	  "Principal to act as, if your login matches several. Default: HILLOCK_PRINCIPAL, else the best match" },
	{ "namespace", OPTION_TEXT, 0, "NAME", NULL, 0, 0,
	  "Namespace to work in. Default: HILLOCK_VNET, else your principal's default namespace" },
	{ "context", OPTION_TEXT, 0, "NAME", NULL, 0, 0,
	  "Saved connection to use (see hillock context add). Default: HILLOCK_CONTEXT, else the context in use" },
	{ "help", OPTION_FLAG, 'h', NULL, NULL, 0, 0, "Show the command's help, with examples" },
	{ 0 },
};

const struct command *cli_commands[] = {
	&up_command, &submit_command, &work_command, &task_ls_command, &task_show_command, &task_payload_command, &task_wait_command,
	&task_journal_command,
	&task_send_command, &task_cancel_command, &task_retry_command, &task_run_now_command, &task_why_command, &task_watch_command,
	&task_rerun_command, &task_move_command, &task_erase_command,
	&task_interrupt_command, &task_pause_command, &task_resume_command, &task_step_command,
	&task_tree_command, &task_graph_command, &queue_ls_command, &queue_show_command, &queue_create_command,
	&queue_set_command, &queue_peek_command, &queue_activity_command, &queue_purge_command,
	&queue_limit_command, &queue_unlimit_command, &queue_pause_key_command, &queue_resume_key_command,
	&queue_keys_command, &queue_demand_command,
	&queue_rm_command, &queue_bind_command, &queue_unbind_command,
	&dlq_ls_command, &dlq_show_command, &dlq_redrive_command, &dlq_purge_command, &dlq_rm_command,
	&dlq_jobs_command, &dlq_stop_command,
	&call_command, &serve_command, &bind_command, &bridge_command, &gateway_command, &directory_ls_command,
	&directory_resolve_command, &directory_watch_command, &worker_ls_command, &worker_show_command,
	&worker_drain_command, &worker_stop_command, &worker_kick_command, &worker_block_command,
	&worker_unblock_command, &stats_command, &top_command,
	&checkpoint_command, &compact_command, &node_reload_command,
	&cluster_try_command, &cluster_show_command, &cluster_add_command, &cluster_rm_command, &cluster_transfer_command,
	&cluster_cordon_command, &cluster_uncordon_command,
	&namespace_ls_command, &namespace_pause_command, &namespace_resume_command, &namespace_move_command,
	&bench_task_command, &bench_fleet_command, &bench_submit_command, &bench_drain_command,
	&bench_disk_command, &bench_publish_command, &bench_call_command, &bench_schema_command, &bench_blob_command,
	&outbox_schema_command, &outbox_run_command, &outbox_status_command, &outbox_ls_command, &outbox_retry_command,
	&outbox_erase_command, &outbox_replay_command, &outbox_rebind_command,
	&export_command, &apply_command,
	&fsck_command, &backup_command, &restore_command, &publish_command, &subscribe_command, &events_command,
	&subscription_add_command, &subscription_ls_command, &subscription_rm_command,
	&type_register_command, &type_ls_command, &type_show_command, &type_check_command,
	&type_diff_command, &type_rm_command, &schedule_add_command, &schedule_set_command, &schedule_ls_command,
	&schedule_show_command, &schedule_rm_command, &schedule_pause_command,
	&schedule_resume_command, &schedule_run_command, &group_ls_command, &group_show_command, &group_cancel_command,
	&principal_ls_command, &principal_show_command, &principal_add_command,
	&principal_set_command, &principal_rm_command, &token_ls_command, &token_add_command,
	&token_rotate_command, &token_rm_command, &token_access_command, &acl_ls_command,
	&acl_add_command, &acl_rm_command, &acl_test_command, &acl_mine_command, &identity_ls_command, &identity_free_command,
	&blob_put_command, &blob_get_command, &blob_ls_command,
	&blob_show_command, &blob_pin_command, &blob_unpin_command, &blob_rm_command, &blob_gc_command,
	&blob_scrub_command,
	&context_ls_command, &context_show_command, &context_use_command,
	&context_add_command, &context_rm_command, &login_command, &logout_command, &doctor_command,
#define COMMAND(name, noun, word, ...) &noun##_##word##_command,
#include "wire/msg/verbs.def"
	NULL,
};

/* Help and completion expect the commands of one noun to be adjacent. Moves each COMMAND row behind the others of its noun. */
static void group_commands_by_noun(void)
{
	for (size_t i = 1; cli_commands[i]; i++) {
		const struct command *command = cli_commands[i];
		size_t place = i;
		while (place > 0 && strcmp(cli_commands[place - 1]->noun, command->noun) != 0)
			place--;
		if (place == 0)
			continue;
		for (size_t k = i; k > place; k--)
			cli_commands[k] = cli_commands[k - 1];
		cli_commands[place] = command;
	}
}

/* --help or -h among the options, and not as the value of one. */
static bool asks_help(const struct command *command, int argc, char **argv)
{
	for (int i = 0; i < argc && strcmp(argv[i], "--") != 0; i++) {
		if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0)
			return true;
		i += argv[i][0] == '-' && (option_takes_value(cli_global_options, argv[i]) || (command && option_takes_value(command->options, argv[i])));
	}
	return false;
}

/* This file is in three programs: hillock, and hillock-gateway and hillock-outbox, which it becomes with the same words. */
static int run_elsewhere(struct cli *cli, char **all)
{
	const bool gateway = cli->command == &gateway_command;
#if defined(HILLOCK_GATEWAY)
	if (gateway)
		return gateway_run(cli);
#elif defined(HILLOCK_OUTBOX)
	if (!gateway)
		return outbox_run(cli);
#endif
	cli_become(gateway ? "hillock-gateway" : "hillock-outbox", all);
	if (!gateway)
		cli_say("a build from source includes hillock-outbox only if it finds libpq and libmicrohttpd");
	return CLI_UNAVAILABLE;
}

/* These commands receive a payload, which -o raw prints. */
static bool has_raw_output(const struct command *command)
{
	return command == &submit_command || command == &task_wait_command || command == &call_command || command == &blob_get_command ||
	       command == &task_payload_command;
}

/* With --progress, a benchmark's standard error is a log. */
static bool logs_progress(const struct cli *cli)
{
	if (strcmp(cli->command->noun, "bench") != 0)
		return false;

	for (const struct option *option = cli->command->options; option && option->name; option++)
		if (option_is(option, "progress"))
			return args_number(&cli->args, "progress");
	return false;
}

static int run(struct cli *cli, int argc, char **argv, char **all)
{
	const struct command *command = cli->command;
	struct args *args = &cli->args;
	args->tables[0] = cli_global_options;
	args->tables[1] = command->options;
	const bool server = command == &gateway_command || command == &up_command || command == &outbox_run_command;
	if (server && !say_choose_format(command->noun, argc, argv))
		return CLI_USAGE;
	if (!args_parse(args, argc, argv))
		return cli_usage(cli, "%s", args->error);
	if (logs_progress(cli) && !say_choose_format(command->noun, 0, NULL))
		return CLI_USAGE;
	if (args->plain_count < command->plain_min)
		return cli_usage(cli, "%s%s%s: %s is missing", command->noun, command->verb ? " " : "",
				 command->verb ? command->verb : "", command->arguments);
	for (uint32_t i = 0; i < args->plain_count; i++)
		if (args->plain[i][0] == '\0')
			return cli_usage(cli, "argument %u is empty; check for an unset shell variable", i + 1);
	if (args->plain_count > command->plain_max)
		return cli_usage(cli, "unexpected argument \"%.60s\"", args->plain[command->plain_max]);
	const char *format = args_text(args, "output");
	output_init(&cli->out, strcmp(format, "json") == 0  ? OUTPUT_JSON :
			       strcmp(format, "jsonl") == 0 ? OUTPUT_JSONL :
			       strcmp(format, "raw") == 0   ? OUTPUT_RAW :
			       strcmp(format, "id") == 0    ? OUTPUT_ID : OUTPUT_TABLE);
	if (cli->out.format == OUTPUT_ID && command != &submit_command)
		return cli_usage(cli, "-o id works only with submit; use -o json here");
	if (cli->out.format == OUTPUT_RAW && !has_raw_output(command))
		return cli_usage(cli, "-o raw works only with submit --wait, task wait, task payload, call and blob get; use -o json here");
	cli->timeout_ms = (int)args_number(args, "timeout");
	struct contexts contexts;
	int code = contexts_read(&contexts) ? context_apply(cli, &contexts) : CLI_USAGE;
	if (code == CLI_OK)
		code = file_options_check(cli);
	if (code == CLI_OK)
		code = saved_apply(cli, contexts.path);
	if (code == CLI_OK)
		code = command->run ? command->run(cli) : run_elsewhere(cli, all);

	const bool is_logged_out = code == CLI_REFUSED && (!cli->client || hlk_refused(cli->client) == HLK_PERMISSION);
	if (is_logged_out && saved_awaits_provider()) {
		cli_say("your login has expired, and the identity provider is unavailable");
		code = CLI_UNAVAILABLE;
	}

	if (cli->client)
		hlk_close(cli->client, code == CLI_UNAVAILABLE ? 0 : cli->timeout_ms); /* it is not waited for twice */
	contexts_free(&contexts);
	if (!output_finish(&cli->out) && code == CLI_OK)
		code = CLI_PARTIAL;

	/* Standard output stays as it was, because scripts may parse it whatever the exit code is. */
	if (code != CLI_OK && (cli->out.format == OUTPUT_JSON || cli->out.format == OUTPUT_JSONL))
		failure_print();
	return code;
}

int main(int argc, char **argv)
{
	group_commands_by_noun();
	health_listen_only_on_request(); /* of work and serve */
	static struct cli cli; /* large, and the only one */
	const char *words[2] = { NULL, NULL };
	static struct buf all; /* argv as it came */
	buf_append(&all, argv, (size_t)(argc + 1) * sizeof *argv);
	outlet_guard();
	(void)signal(SIGPIPE, SIG_IGN); /* a closed pipe is a write error that output_finish reports */
	argc--;
	argv++;
	if (argc > 0 && (strcmp(argv[0], "--version") == 0 || strcmp(argv[0], "version") == 0)) {
		(void)printf("hillock %s (libhillock %s%s%s)\n", HILLOCK_VERSION, hlk_version(), tls_built() ? "" : ", without TLS",
			     provider_built() ? "" : ", without single sign-on");
		return CLI_OK;
	}
	if (argc == 1 && strcmp(argv[0], "manual") == 0) {
		manual_page();
		return CLI_OK;
	}
	if (argc == 2 && strcmp(argv[0], "manual") == 0 && strcmp(argv[1], "markdown") == 0) {
		reference_page();
		return CLI_OK;
	}
	if (argc == 2 && strcmp(argv[0], "help") == 0 && help_topic(argv[1]))
		return CLI_OK;
	if (argc > 0 && strcmp(argv[0], "completion") == 0)
		return completion(argc - 1, argv + 1);
	bool help = argc > 0 && strcmp(argv[0], "help") == 0;
	argc -= help;
	argv += help;
	int count = words_take(&argc, argv, words);
	const char *noun = count > 0 ? noun_find(words[0]) : NULL;
	cli.command = noun ? command_find(noun, words[1]) : NULL;
	help = help || asks_help(cli.command, argc, argv);
	if (cli.command && help)
		help_command(cli.command);
	else if (cli.command)
		return run(&cli, argc, argv, (char **)(void *)all.data);
	else if (count == 0 && help)
		help_main();
	else if (count == 0) {
		cli.args.tables[0] = cli_global_options;
		return cli_usage(&cli, "%s", args_parse(&cli.args, argc, argv) ? "a command is missing" : cli.args.error);
	} else if (noun && (help || !words[1]))
		help_noun(noun);
	else
		return command_unknown(words[0], words[1], argc > 0 ? argv[0] : NULL);
	return help ? CLI_OK : CLI_USAGE;
}
