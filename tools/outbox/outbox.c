/* tools/outbox/outbox.c: finds the command, and prints the schema. */
#include "outbox.h"

#include "operator.h"
#include "relay.h"
#include "tools/cmd/outbox.h"

/* Migration tools read some characters as parameters or separators even inside a string, so a name has those as escapes. */
static void print_literal(const char *name)
{
	static const char misread[] = "%?:;'>{}";

	(void)printf("%s'", strpbrk(name, misread) ? "E" : "");
	for (const char *c = name; *c; c++) {
		if (strchr(misread, *c))
			(void)printf("\\x%02x", (unsigned)*c);
		else
			(void)putchar(*c);
	}
	(void)putchar('\'');
}

/* Inside the function, the static analyzer would take minutes to assign them byte by byte. */
static const unsigned char create_script[] = {
#include <outbox_schema.inc>
	0
};
static const unsigned char drop_script[] = {
#include <outbox_drop.inc>
	0
};

static int print_script(const char *schema, bool drop)
{
	static const char standard[] = "'hillock'";
	const char *text = (const char *)(drop ? drop_script : create_script), *at = strstr(text, standard);
	ENSURE(at != NULL);

	(void)printf("%.*s", (int)(at - text), text);
	print_literal(schema);
	(void)printf("%s", at + strlen(standard));
	return CLI_OK;
}

static bool is_schema_name(const char *name)
{
	for (const char *c = name; *c; c++)
		if ((unsigned char)*c < ' ' || *c == '$' || *c == '\\')
			return false;
	return strlen(name) <= 63;
}

int outbox_run(struct cli *cli)
{
	static const struct { const struct command *command; int (*run)(struct cli *cli, struct database *db); } operations[] = {
		{ &outbox_status_command, operator_status }, { &outbox_ls_command, operator_list },
		{ &outbox_retry_command, operator_retry },   { &outbox_erase_command, operator_erase },
		{ &outbox_replay_command, operator_replay }, { &outbox_rebind_command, operator_rebind },
		{ &outbox_run_command, relay_run },
	};
	struct database db;
	const char *schema = args_text(&cli->args, "schema");
	if (!is_schema_name(schema))
		return cli_usage(cli, "--schema: a name has at most 63 bytes, and no '$', backslash or control character");
	if (cli->command == &outbox_schema_command)
		return print_script(schema, args_number(&cli->args, "drop"));
	int code = database_configure(&db, cli);
	if (code != CLI_OK)
		return code;
	for (size_t i = 0; i < COUNT_OF(operations); i++)
		if (operations[i].command == cli->command)
			code = operations[i].run(cli, &db);
	database_close(&db);
	free(db.url);
	return code;
}
