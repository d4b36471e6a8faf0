/* tools/cmd/work/until_empty.c: see until_empty.h.
 * Time is counted in ticks, so that a suspended process does not pass for a quiet broker. */
#include "until_empty.h"

#include "clientlib/client/admin/ask.h"
#include "clientlib/client/worker/activity.h"
#include "tools/cmd/progress.h"

enum {
	TICK_MS = 250,
	QUIET_MS = 1000,
	QUIET_MAX_MS = 30000, /* far longer than the broker holds tasks back after a failover */
};

struct demand {
	uint64_t startable;
	char leftovers[768]; /* the broker's account of ready tasks that cannot start, or empty */
};

static void take_demand(struct hlk *client, const struct msg_reply *reply, void *arg)
{
	struct demand *demand = arg;
	(void)client;
	demand->startable = reply->count - MIN_OF(reply->asked, reply->count);
	if (reply->text.len > 0)
		(void)snprintf(demand->leftovers, sizeof demand->leftovers, "%.*s", (int)reply->text.len, (const char *)reply->text.data);
}

static int ask_demand(struct cli *cli, struct demand *demand)
{
	struct buf params = { 0 };
	cli_params(&cli->args, &params);
	const char *queue = args_text(&cli->args, "queue");
	const struct msg_request request = { .verb = VERB_QUEUE_DEMAND, .name = span_str(queue ? queue : cli->args.plain[0]),
					     .payload = span_str((const char *)params.data), .has_payload = true };

	const int code = admin_ask(cli->client, &request, true, "queue demand", take_demand, demand);
	buf_free(&params);
	return code;
}

/* Counts a tick. True: the quiet time has reached a full second, so the broker is to be asked. */
static bool count_quiet(struct until_empty *watch, struct worker_activity now)
{
	const bool idle = now.serving && !now.holds;
	const bool lasts = idle && watch->was_idle && now.events == watch->events;
	watch->quiet_ms = lasts ? watch->quiet_ms + TICK_MS : 0;
	watch->was_idle = idle;
	watch->events = now.events;
	return lasts && watch->quiet_ms % QUIET_MS == 0;
}

bool until_empty_ends(struct until_empty *watch, struct crew *crew, struct cli *cli, bool running, int *exit_code)
{
	if (clock_ns() < crew->due_ns)
		return false;
	crew->due_ns = clock_ns() + TICK_MS * 1000000ull;

	const struct worker_activity before = worker_activity(cli->client);
	watch->unreachable_ms = before.serving || running ? 0 : watch->unreachable_ms + TICK_MS;
	if (watch->unreachable_ms > (uint64_t)cli->timeout_ms) {
		crew_say(crew, "cannot tell whether the queue is empty: %s has not accepted the worker within --timeout", cli->url);
		*exit_code = CLI_UNAVAILABLE;
		return true;
	}
	if (!count_quiet(watch, before))
		return false;

	struct demand demand = { 0 };
	const int code = ask_demand(cli, &demand);

	/* A delivery or a new connection has made the answer obsolete. */
	const struct worker_activity after = worker_activity(cli->client);
	if (!after.serving || after.events != before.events)
		return false;

	if (code != HLK_OK) {
		*exit_code = cli_failed_at(cli, code, "cannot tell whether the queue is empty");
		return true;
	}
	if (demand.startable == 0) {
		if (demand.leftovers[0])
			crew_say(crew, "%s", demand.leftovers);
		return true;
	}
	if (watch->quiet_ms < QUIET_MAX_MS)
		return false;

	char context[80];
	(void)snprintf(context, sizeof context, "tasks remain, but the worker has got none for %d s", QUIET_MAX_MS / 1000);
	cli_report(context, "a rate limit or a pause holds them, or they are of types that this worker does not serve", HLK_WRONG_STATE);
	*exit_code = CLI_PARTIAL;
	return true;
}
