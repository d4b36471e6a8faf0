/* tools/cmd/work/suspended.c: see suspended.h. */
#include "suspended.h"
#include "tools/cmd/rights.h"

#include <inttypes.h>

#include "clientlib/client/admin/many.h"
#include "tools/cmd/commands.h"
#include "tools/cmd/served.h"

void suspended_set(json_t *object, const char *owner, const char *reason)
{
	cli_set(object, "owner", owner[0] ? json_string(owner) : json_null());
	if (reason[0])
		output_set_bytes(object, "suspended", reason, strlen(reason));
	else
		cli_set(object, "suspended", json_null());
}

struct listing { void (*each)(const char *line, void *ctx); void *ctx; char line[1024]; int code; };

static void take_topic(const struct hlk_topic_row *row, void *ctx)
{
	struct listing *l = ctx;
	if (!row->suspended[0])
		return;
	(void)snprintf(l->line, sizeof l->line, "%s %s %s: %s", strcmp(row->kind, "events") == 0 ? "subscription" : "binding", row->queue,
		       row->pattern, row->suspended);
	l->each(l->line, l->ctx);
}

static void take_schedule(const struct hlk_schedule_row *row, void *ctx)
{
	struct listing *l = ctx;
	if (!row->suspended[0])
		return;
	(void)snprintf(l->line, sizeof l->line, "schedule %s: %s", row->name, row->suspended);
	l->each(l->line, l->ctx);
}

static void take_redrive(const struct hlk_redrive_row *row, void *ctx)
{
	struct listing *l = ctx;
	if (!row->suspended[0])
		return;
	(void)snprintf(l->line, sizeof l->line, "redrive %" PRIu64 " of queue %s: %s", row->number, row->queue, row->suspended);
	l->each(l->line, l->ctx);
}

static void take_all_vnets(uint32_t index, int code, const char *text, const struct msg_reply *reply, void *ctx)
{
	struct listing *l = ctx;
	struct stat_item item;
	(void)index;
	(void)text;
	l->code = code;
	if (code != HLK_OK)
		return;
	for (uint32_t i = 0; i < reply->stat_count; i++) {
		msg_reply_stat(reply, i, &item);
		(void)snprintf(l->line, sizeof l->line, "%.*s", (int)item.name.len, (const char *)item.name.data);
		l->each(l->line, l->ctx);
	}
	if (reply->count <= reply->stat_count)
		return;
	(void)snprintf(l->line, sizeof l->line, "%" PRIu64 " more; see subscription ls, queue show, schedule ls and dlq jobs in each namespace",
		       reply->count - reply->stat_count);
	l->each(l->line, l->ctx);
}

int suspended_list(struct hlk *client, void (*each)(const char *line, void *ctx), void *ctx)
{
	struct listing l = { .each = each, .ctx = ctx };
	const struct msg_request request = { .verb = VERB_VNET_LIST, .text = span_str("suspended"), .settings = QUEUE_SETTINGS_UNSET };
	if (rights_lack(client, "see", NULL))
		return HLK_PERMISSION;
	l.code = rights_lack(client, "admin", "*") ? HLK_PERMISSION : HLK_OK;
	int code = l.code == HLK_OK ? many_ask(client, &request, 1, take_all_vnets, &l) : HLK_OK;
	if (code != HLK_OK || (l.code != HLK_PERMISSION && l.code != HLK_UNSUPPORTED))
		return code != HLK_OK ? code : l.code;
	code = hlk_topic_list(client, NULL, take_topic, &l);
	if (code == HLK_OK)
		code = hlk_schedule_list(client, take_schedule, &l);
	return code == HLK_OK ? hlk_redrive_list(client, take_redrive, &l) : code;
}

void suspended_warn_if_unowned(struct cli *cli, const char *what, const char *owner)
{
	const char *principal = hlk_principal(cli->client);
	if (!served && !owner[0] && principal[0] && strcmp(principal, "local") != 0)
		cli_say("the %s has no owner, so it keeps running if %s loses the permission: owners need version 0.3.0 on every node", what,
			principal);
}
