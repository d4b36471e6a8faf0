/* tools/cmd/task/filter.c: see filter.h. */
#include "filter.h"

#include <time.h>

#include "clientlib/client/admin/cause.h"
#include "clientlib/client/admin/find.h"
#include "tools/cmd/when.h"

int filter_moment(const struct cli *cli, const char *name, uint64_t *ms)
{
	const char *text = args_text(&cli->args, name);
	char why[256];
	struct timespec now;
	if (!text)
		return CLI_OK;
	(void)clock_gettime(CLOCK_REALTIME, &now);
	uint64_t now_ms = (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
	if (text[strspn(text, "0123456789")] && units_parse(UNIT_MS, text, ms, why))
		*ms = now_ms - MIN_OF(*ms, now_ms);
	else if (!when_parse(text, NULL, ms, why))
		return cli_usage(cli, "--%s %.60s: %s", name, text, why);
	*ms = MAX_OF(*ms, 1u); /* 0 would let all pass */
	return CLI_OK;
}

int filter_read_texts(const struct cli *cli, struct hlk_task_filter *filter)
{
	filter->type = args_text(&cli->args, "type");
	filter->text = args_text(&cli->args, "text");
	filter->key = args_text(&cli->args, "key");
	filter->group = args_text(&cli->args, "group");
	filter->header = args_text(&cli->args, "header");
	filter->worker = args_text(&cli->args, "worker");
	filter->flow_key = args_text(&cli->args, "flow-key");
	if (filter->header && (filter->header[0] == '=' || !strchr(filter->header, '=')))
		return cli_usage(cli, "--header %.60s: expected NAME=VALUE", filter->header);
	int code = filter_moment(cli, "from", &filter->from_ms);
	return code == CLI_OK ? filter_moment(cli, "to", &filter->to_ms) : code;
}

int filter_read(const struct cli *cli, struct hlk_task_filter *filter)
{
	enum { CODES = 1000 };
	const char *name = args_text(&cli->args, "code");
	for (filter->code = name != NULL; name && strcmp(hlk_error_name(filter->code), name) != 0; filter->code++)
		if (filter->code == CODES)
			return cli_usage(cli, "--code %.60s: unknown error code; expected a name such as DEPENDENCY", name);
	return filter_read_texts(cli, filter);
}

int filter_read_cause(const struct cli *cli, const char **cause)
{
	*cause = args_text(&cli->args, "cause");
	if (*cause && !cause_id_is_valid(*cause))
		return cli_usage(cli, "--cause %.60s: expected the id of a cause, as hillock dlq ls --causes prints it", *cause);
	return CLI_OK;
}

int filter_find_for_change(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
			   void *ctx)
{
	const uint64_t page = *cursor;
	const int code = find_for_change(c, filter, limit, cursor, each, ctx);
	if (code != HLK_DAMAGED)
		return code;

	cli_say("%s; it may be left out, so check it with hillock task show", hlk_last_error(c)->text);
	*cursor = page;
	return hlk_task_find(c, filter, limit, cursor, each, ctx);
}
