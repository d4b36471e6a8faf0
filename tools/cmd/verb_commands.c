/* tools/cmd/verb_commands.c: the commands that are made from the COMMAND rows of wire/msg/verbs.def. */
#include "clientlib/client/admin/admin_private.h"
#include "commands.h"

static int send_verb(struct cli *cli, enum verb verb, const char *noun, const char *what)
{
	const char *name = cli->args.plain[0];
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = admin_change(cli->client, verb, name, NULL, what);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "%s %s", noun, name);
}

#define COMMAND(name, noun_, word, argument, path, summary_, example)                                             \
	static int noun_##_##word(struct cli *cli)                                                                \
	{                                                                                                         \
		return send_verb(cli, VERB_##name, #noun_, #noun_ " " #word);                                     \
	}                                                                                                         \
	const struct command noun_##_##word##_command = {                                                         \
		.noun = #noun_, .verb = #word, .arguments = (argument), .plain_min = 1, .plain_max = 1,           \
		.summary = (summary_), .examples = (example), .run = noun_##_##word,                              \
	};
#include "wire/msg/verbs.def"
