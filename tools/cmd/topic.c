/* tools/cmd/topic.c: `hillock queue bind | unbind` and `hillock subscription add | ls | rm`: which types go to which queue. */
#include "commands.h"
#include "served.h"
#include "tools/cmd/work/suspended.h"
#include "wire/base/pattern.h"
#include "removal.h"

static void topic_row(const struct hlk_topic_row *row, void *ctx)
{
	struct cli *cli = ctx;
	if (strcmp(row->kind, "events") != 0)
		return;
	json_t *object = json_object();
	output_set_bytes(object, "name", row->queue, strlen(row->queue));
	output_set_bytes(object, "pattern", row->pattern, strlen(row->pattern));
	output_set_bytes(object, "vnet", row->vnet, strlen(row->vnet));
	suspended_set(object, row->owner, row->suspended);
	output_row(&cli->out, object);
}

static int change(struct cli *cli, int (*call)(struct hlk *c, const char *queue, const char *pattern), const char *what)
{
	const char *queue = cli->args.plain[0], *pattern = cli->args.plain_count > 1 ? cli->args.plain[1] : NULL;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = call(cli->client, queue, pattern);

	const bool removes = cli->command->options == removal_options;
	const bool succeeded = removes ? removal_succeeded(cli, code) : code == HLK_OK;
	return succeeded ? CLI_OK : cli_failed(cli, code, "%s %s", what, queue);
}

struct added { struct cli *cli; const char *kind, *what; };

static void check_owner(const struct hlk_topic_row *row, void *ctx)
{
	const struct added *added = ctx;
	if (strcmp(row->kind, added->kind) == 0 && strcmp(row->pattern, added->cli->args.plain[1]) == 0)
		suspended_warn_if_unowned(added->cli, added->what, row->owner);
}

/* `status`: of the change. That the list may be refused does not undo it. */
static int after_adding(int status, struct added added)
{
	if (status == CLI_OK && !served && !hlk_broker_open(added.cli->client))
		(void)hlk_topic_list(added.cli->client, added.cli->args.plain[0], check_owner, &added);
	return status;
}

/* The registered types that a binding matches, and cannot route. */
struct unrouted {
	struct pattern pattern;
	const char *queue;
	uint32_t count;
	char first[256];
};

static void count_unrouted(const struct hlk_type_row *row, void *ctx)
{
	struct unrouted *unrouted = ctx;
	const bool goes_there_anyway = strcmp(row->name, unrouted->queue) == 0;
	if (goes_there_anyway)
		return;

	for (size_t i = 0; i <= row->alias_count; i++) {
		const char *name = i == 0 ? row->name : row->aliases[i - 1];
		if (!pattern_matches(&unrouted->pattern, span_str(name)))
			continue;

		if (unrouted->count++ == 0)
			(void)snprintf(unrouted->first, sizeof unrouted->first, "%s", name);
		return;
	}
}

/* The binding is made already, so a list that is refused only costs the warning. */
static void warn_of_registered_types(struct cli *cli)
{
	struct unrouted unrouted = { .pattern = pattern_parse(span_str(cli->args.plain[1])), .queue = cli->args.plain[0] };
	if (hlk_type_list(cli->client, count_unrouted, &unrouted) != HLK_OK)
		return;

	if (unrouted.count == 1)
		cli_say("the binding does not apply to \"%s\", which is a registered type; submit its tasks with --queue %s", unrouted.first,
			unrouted.queue);
	else if (unrouted.count > 1)
		cli_say("the binding does not apply to %u registered types, such as \"%s\"; submit their tasks with --queue %s",
			unrouted.count, unrouted.first, unrouted.queue);
}

static int bind_run(struct cli *cli)
{
	const int status = after_adding(change(cli, hlk_queue_bind, "queue bind"), (struct added){ cli, "tasks", "binding" });
	if (status == CLI_OK && !served)
		warn_of_registered_types(cli);
	return status;
}

static int add_run(struct cli *cli)
{
	return after_adding(change(cli, hlk_subscription_add, "subscription add"), (struct added){ cli, "events", "subscription" });
}

static int unbind_run(struct cli *cli) { return change(cli, hlk_queue_unbind, "queue unbind"); }
static int rm_run(struct cli *cli) { return change(cli, hlk_subscription_remove, "subscription rm"); }

static int ls_run(struct cli *cli)
{
	static const struct column columns[] = {
		{ "name", "NAME", COLUMN_TEXT }, { "pattern", "PATTERN", COLUMN_TEXT }, { "vnet", "NAMESPACE", COLUMN_TEXT },
		{ "owner", "OWNER", COLUMN_TEXT | COLUMN_MINOR }, { "suspended", "SUSPENDED", COLUMN_LONG },
	};
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	output_begin(&cli->out, columns, COUNT_OF(columns));
	code = hlk_topic_list(cli->client, cli->args.plain_count ? cli->args.plain[0] : NULL, topic_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "subscription ls");
	output_end(&cli->out);
	return CLI_OK;
}

const struct command queue_bind_command = {
	"queue", "bind", "QUEUE PATTERN", 2, 2, "Route tasks of some types to a queue",
	"PATTERN is a type, PREFIX.* or *. A task that names no queue goes to the queue that its type is bound to. Without a binding, it "
	"goes to the queue named after its type. An exact type wins over a prefix, and a longer prefix over a shorter one. Two queues "
	"cannot have the same pattern.",
	"hillock queue bind media 'media.*'\tSend all media tasks to one queue\n"
	"hillock queue bind urgent media.v1.Live\tSend one of those types to another queue",
	NULL, bind_run,
};
const struct command queue_unbind_command = {
	"queue", "unbind", "QUEUE PATTERN", 2, 2, "Remove a binding, and leave the waiting tasks in the queue", NULL,
	"hillock queue unbind media 'media.*'\tSend new tasks to their own queues again", removal_options, unbind_run,
};
const struct command subscription_add_command = {
	"subscription", "add", "NAME PATTERN", 2, 2, "Create a durable subscription, which stores matching events in queue NAME",
	"The queue is created if it does not exist, and keeps each event until a worker has processed it. Workers of the same queue "
	"share its events. Every subscribed queue receives all matching events. An event is stored only once, however many queues it is "
	"in.",
	"hillock subscription add billing 'order.*'\tStore every order event from now on\n"
	"hillock work --queue billing --exec ./bill.sh\tProcess the stored events",
	NULL, add_run,
};
const struct command subscription_ls_command = {
	"subscription", "ls", "[NAME]", 0, 1, "List durable subscriptions", NULL, "hillock subscription ls\tList all durable subscriptions",
	NULL, ls_run,
};
const struct command subscription_rm_command = {
	"subscription", "rm", "NAME [PATTERN]", 1, 2, "Remove a durable subscription, and keep its queue and stored events", NULL,
	"hillock subscription rm billing 'order.*'\tRemove one pattern\n"
	"hillock subscription rm billing\tRemove all of its patterns", removal_options, rm_run,
};
