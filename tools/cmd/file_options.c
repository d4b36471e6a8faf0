/* tools/cmd/file_options.c: see file_options.h. */
#include "file_options.h"

#include "commands.h"
#include "tools/cmd/output/say.h"
#include "wire/base/file_fault.h"

static bool writes_its_file(const struct command *command)
{
	return command == &task_wait_command || command == &task_payload_command || command == &task_journal_command ||
	       command == &blob_get_command;
}

/* With the words and the exit code of a login that the broker has refused for the same cause. */
static int refuse_token_file(const char *option, const char *path, const char *fault)
{
	const char *hint = strcmp(fault, strerror(ENOENT)) == 0   ? " (is the path right?)"
			   : strcmp(fault, strerror(EACCES)) == 0 ? " (make it readable for the user that runs this program)"
								  : "";
	if (strcmp(fault, FILE_IS_EMPTY) == 0)
		say_at(SAY_ERROR, "--%s: the token file %s is empty: put the token into it", option, path);
	else
		say_at(SAY_ERROR, "--%s: the token file %s cannot be read: %s%s", option, path, fault, hint);
	return CLI_REFUSED;
}

static int check_option(const struct cli *cli, const struct option *option, const char *path)
{
	/* --file is a payload, or content that its command checks. Only there and in --schema does - stand for standard input. */
	const bool is_data = strcmp(option->name, "file") == 0;
	const bool is_stdin = strcmp(path, "-") == 0 && (is_data || strcmp(option->name, "schema") == 0);
	if (is_stdin || (is_data && writes_its_file(cli->command)))
		return CLI_OK;

	/* A gateway may start before its token exists. It reads the file when it needs it. */
	if (cli->command == &gateway_command && strcmp(option->name, "token-file") == 0)
		return CLI_OK;

	const char *fault = file_fault(path, is_data ? FILE_MAY_BE_EMPTY : FILE_NEEDS_CONTENT);
	if (!fault)
		return CLI_OK;
	if (strstr(option->name, "token-file"))
		return refuse_token_file(option->name, path, fault);
	return cli_usage(cli, "--%s %s: %s", option->name, path, fault);
}

static int check_arguments(const struct cli *cli)
{
	const char *word = cli->command->arguments;
	for (uint32_t i = 0; i < cli->args.plain_count && *word; i++) {
		const char *path = cli->args.plain[i];
		const bool names_a_file = strncmp(word, "FILE", 4) == 0 && strcmp(path, "-") != 0;
		const char *fault = names_a_file ? file_fault(path, FILE_MAY_BE_EMPTY) : NULL;
		if (fault)
			return cli_usage(cli, "%s: %s", path, fault);

		word += strcspn(word, " ");
		word += strspn(word, " ");
	}
	return CLI_OK;
}

int file_options_check(const struct cli *cli)
{
	const struct args *args = &cli->args;
	for (uint32_t table = 0; table < ARGS_TABLES; table++) {
		const struct arg_value *value = args->values[table];
		for (const struct option *option = args->tables[table]; option && option->name; option++, value++) {
			const bool names_a_file = value->given && option->value && strcmp(option->value, "FILE") == 0;
			const int code = names_a_file ? check_option(cli, option, value->text) : CLI_OK;
			if (code != CLI_OK)
				return code;
		}
	}
	return check_arguments(cli);
}

void file_options_warn_of_token(const struct cli *cli)
{
	const char *path = cli->connect.token_file;
	const char *fault = path ? file_fault(path, FILE_NEEDS_CONTENT) : NULL;
	if (fault)
		say_at(SAY_WARN, "warning: connected without the token file %s of HILLOCK_TOKEN_FILE or the context: %s", path, fault);
}
