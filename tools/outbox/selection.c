/* tools/outbox/selection.c: see selection.h. */
#include "selection.h"

#include <ctype.h>

static bool is_uuid(const char *text)
{
	static const char form[] = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
	for (size_t i = 0; i < sizeof form; i++)
		if (form[i] == 'x' ? !isxdigit((unsigned char)text[i]) : text[i] != form[i])
			return false;
	return true;
}

/* NULL also if the command does not have this option. */
static const char *option_text(const struct cli *cli, const char *name)
{
	for (const struct option *o = cli->command->options; o->name; o++)
		if (option_is(o, name))
			return args_text(&cli->args, name);
	return NULL;
}

int selection_read(struct selection *s, const struct cli *cli)
{
	static const char *const names[SELECT_COUNT] = { NULL, "type", "key", "header", "order-key", "state", "task" };
	uint64_t task;
	*s = (struct selection){ .any = cli->args.plain_count > 0 };
	for (uint32_t i = 0; i < cli->args.plain_count; i++) {
		if (!is_uuid(cli->args.plain[i]))
			return cli_usage(cli, "argument %u is not the id of a row: expected the UUID that submit returned", i + 1);
		buf_append(&s->ids, i ? "," : "{", 1);
		buf_append(&s->ids, cli->args.plain[i], strlen(cli->args.plain[i]));
	}
	buf_append(&s->ids, "}", sizeof "}");
	s->values[SELECT_IDS] = s->any ? (const char *)s->ids.data : NULL;
	for (size_t i = SELECT_TYPE; i < SELECT_COUNT; i++) {
		s->values[i] = option_text(cli, names[i]);
		s->any = s->any || s->values[i];
	}
	const char *header = s->values[SELECT_HEADER];
	if (header && (header[0] == '=' || !strchr(header, '=')))
		return cli_usage(cli, "--header %.60s: expected NAME=VALUE", header);
	if (s->values[SELECT_TASK] && !task_id_read(s->values[SELECT_TASK], &task))
		return cli_usage(cli, "--task %.60s: expected the number of a task", s->values[SELECT_TASK]);
	return CLI_OK;
}
