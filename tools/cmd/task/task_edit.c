/* tools/cmd/task/task_edit.c: `hillock task move`, `task rerun`, `task erase`, `dlq rm`, and `dlq purge` with filters.
 *
 * Data flow: arguments or filters -> ids -> confirmation -> the broker, a page at a time -> counts.
 *
 * The broker gets only ids. So a command changes exactly the tasks that it has counted, whichever release the broker is.
 * Only an erasure in a cluster also sends its filters, for the tasks that the leader's history lacks. */
#include "task_edit.h"

#include "clientlib/client/admin/erase_rest.h"
#include "clientlib/client/admin/find.h"
#include "tools/cmd/commands.h"
#include "filter.h"
#include "task_payload.h"
#include "task_retry.h"
#include "tools/cmd/input.h"
#include "tools/cmd/served.h"
#include "tools/cmd/removal.h"

enum { REFUSALS_SHOWN = 10 };

#define CONFIRM_OPTIONS                                                                                  \
	{ "yes", OPTION_FLAG, 'y', NULL, NULL, 0, 0, "Do not ask for confirmation" },                    \
	{ "dry-run", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print what would be done, and change nothing" }

struct edit {
	struct cli *cli;
	const char *verb, *key; /* "move", "moved" */
	const char *target;     /* of a move */
	enum hlk_deed deed;     /* of the others */
	const char *cause;      /* of the dead letters to drop; NULL: any */
	struct buf ids;         /* uint64_t */
	struct buf confirmed;   /* the ids of all namespaces, while `ids` has those of one */
	struct buf not_dead;    /* the ids that dlq rm --if-exists has to look up */
	struct hlk_task_filter filter;
	const char *const *states, *one_state[2]; /* that are searched */
	bool everywhere;        /* --all-namespaces */
	bool visitor;           /* with that, the cell does not serve the client's own namespace */
	bool shut_out;          /* of one of `vnets` */
	bool sends_filter;      /* so that other nodes erase what only they have */
	bool clustered;         /* and there are known to be other nodes */
	struct buf vnets;       /* of the matches outside the client's namespace: names, each with its zero byte */
	bool matches_own;       /* a match is in the client's namespace */
	uint64_t unmatchable;   /* results that an erasure leaves, because its filters cannot be applied to them */
	char unreached[256];    /* the namespaces that the search had to leave out */
	uint64_t done, refused, new_task;
	int code;               /* of the first refusal */
	char text[400];
	struct kept_cause refusal;
};

static uint64_t *ids_of(const struct edit *x) { return (uint64_t *)(void *)x->ids.data; }
static size_t count_of(const struct edit *x) { return x->ids.len / sizeof(uint64_t); }

/* ---- which tasks ---- */

bool task_filter_given(const struct cli *cli)
{
	static const struct option filters[] = { FILTER_OPTIONS };
	for (size_t i = 0; i < COUNT_OF(filters); i++)
		if (args_given(&cli->args, filters[i].name))
			return true;
	return false;
}

static int by_number(const void *a, const void *b)
{
	const uint64_t *x = a;
	const uint64_t *y = b;
	return *x < *y ? -1 : *x > *y;
}

/* Ascending and without repeats, so that moved tasks keep their order. */
static void ids_sort(struct edit *x)
{
	uint64_t *ids = ids_of(x);
	if (!ids)
		return;
	qsort(ids, count_of(x), sizeof *ids, by_number);

	size_t kept = 0;
	for (size_t i = 0; i < count_of(x); i++)
		if (kept == 0 || ids[kept - 1] != ids[i])
			ids[kept++] = ids[i];
	x->ids.len = kept * sizeof *ids;
}

static int select_named(struct edit *x)
{
	struct args *args = &x->cli->args;
	int code = cli_spread(x->cli, "id", &args->plain, &args->plain_count);
	for (uint32_t i = 0; i < args->plain_count && code == CLI_OK; i++) {
		uint64_t task = 0;
		code = cli_task_id(x->cli, i, &task);
		buf_append(&x->ids, &task, sizeof task);
	}
	ids_sort(x);
	return code == CLI_OK ? cli_connect(x->cli) : code;
}

static const char *next_vnet(const struct edit *x, const char *name)
{
	const char *next = name ? name + strlen(name) + 1 : (const char *)x->vnets.data;
	return next && next < (const char *)x->vnets.data + x->vnets.len ? next : NULL;
}

static void add_vnet(const char *name, void *ctx)
{
	struct edit *x = ctx;
	const char *known = next_vnet(x, NULL);
	while (known && strcmp(known, name) != 0)
		known = next_vnet(x, known);
	if (!known && name[0])
		buf_append(&x->vnets, name, strlen(name) + 1);
}

static void select_task(struct edit *x, const struct hlk_task_row *row)
{
	add_vnet(row->vnet, x);
	x->matches_own = x->matches_own || !row->vnet[0];
	buf_append(&x->ids, &row->task, sizeof row->task);
}

static bool is_wanted(const struct edit *x, const struct hlk_task_row *row)
{
	if (x->deed == HLK_DEED_ERASE) {
		const bool moved = row->replaced_by && !row->type[0];
		return !row->erased && !moved;
	}

	if (row->archived)
		return false;
	const bool is_in_target = x->target && strcmp(row->queue, x->target) == 0;
	return !is_in_target;
}

static void select_row(const struct hlk_task_row *row, void *ctx)
{
	struct edit *x = ctx;
	if (is_wanted(x, row))
		select_task(x, row);
}

static void select_unmatchable(const struct hlk_task_row *row, void *ctx)
{
	struct edit *x = ctx;
	const bool had_data = row->result_total > 0 || row->yields > 0 || row->reason[0];
	const bool has_data = had_data && !row->gone;
	if (row->erased || row->replaced_by || !has_data)
		return;

	if (row->type[0] || args_number(&x->cli->args, "unmatched"))
		select_task(x, row);
	else
		x->unmatchable++;
}

static bool needs_submission(const struct hlk_task_filter *f)
{
	const bool by_name = f->type || f->group || f->worker;
	const bool by_key = f->key || f->flow_key || f->header;
	const bool by_time = f->from_ms || f->to_ms;
	return by_name || by_key || by_time;
}

static int check_namespaces(const struct edit *x)
{
	const char *first = next_vnet(x, NULL);
	if (!first || x->everywhere)
		return CLI_OK;

	const bool has_several = x->matches_own || next_vnet(x, first);
	if (!has_several)
		return CLI_OK;
	return cli_usage(x->cli, "tasks of several namespaces match, among them %s; choose one with --namespace%s", first,
			 x->deed == HLK_DEED_ERASE ? ", or add --all-namespaces" : "");
}

/* Adds the matches that the client finds. A task that changes its state meanwhile is found if it moves to a later one. */
static int search(struct edit *x)
{
	enum { PAGE_TASKS = 1000 };
	struct hlk_task_filter filter = x->filter;
	int code = HLK_OK;
	bool knows_queue = false;
	for (const char *const *state = x->states; *state && code == HLK_OK; state++) {
		uint64_t cursor = 0;
		filter.state = *state;
		do
			code = filter_find_for_change(x->cli->client, &filter, PAGE_TASKS, &cursor, select_row, x);
		while (code == HLK_OK && cursor != 0);

		/* A removed queue is found only in the states in which the history still has its tasks. */
		knows_queue = knows_queue || code == HLK_OK;
		const bool may_come_later = state[1] != NULL;
		if (code == HLK_NOT_FOUND && (knows_queue || may_come_later))
			code = HLK_OK;
	}

	if (x->deed == HLK_DEED_ERASE && needs_submission(&filter)) {
		uint64_t cursor = UINT64_MAX; /* this list begins with the newest task */
		while (code == HLK_OK && cursor != 0)
			code = erase_find_unmatchable(x->cli->client, &x->filter, &cursor, select_unmatchable, x);
	}

	ids_sort(x);
	return code;
}

/* Takes the step with a client of each namespace in x->vnets that lets the caller in. */
static int in_other_namespaces(struct edit *x, int (*step)(struct edit *x))
{
	struct hlk *own = x->cli->client;
	int code = HLK_OK;
	x->shut_out = false;

	for (size_t at = 0; at < x->vnets.len && code == HLK_OK; at += strlen((const char *)x->vnets.data + at) + 1) {
		struct hlk_options options = x->cli->connect;
		struct hlk_error error = { 0 };
		options.vnet = (const char *)x->vnets.data + at;

		code = cli_open(x->cli, &options, &error);
		if (code == HLK_PERMISSION) {
			x->shut_out = true;
			code = HLK_OK;
			continue;
		}

		if (code == HLK_OK) {
			hlk_set_timeout(x->cli->client, x->cli->timeout_ms);
			code = step(x);
			error = *hlk_last_error(x->cli->client);
			hlk_close(x->cli->client, 1000);
		}
		if (code != HLK_OK)
			cli_say("in namespace %s: %s", (const char *)x->vnets.data + at, error.text);
	}

	x->cli->client = own;
	return code;
}

static void count_other_namespace(const char *name, void *count)
{
	*(uint32_t *)count += strcmp(name, "default") != 0;
}

static bool has_chosen_namespace(const struct cli *cli)
{
	return cli->connect.vnet && cli->connect.vnet[0];
}

/* Only a principal's search reaches other namespaces by itself. */
static void warn_of_other_namespaces(const struct edit *x)
{
	if (has_chosen_namespace(x->cli))
		return;

	const char *caller = hlk_principal(x->cli->client);
	const bool is_principal = caller[0] && strcmp(caller, "local") != 0;
	if (is_principal)
		return;

	uint32_t others = 0;
	if (erase_each_namespace(x->cli->client, "", count_other_namespace, &others, NULL) == HLK_OK && others > 0)
		cli_say("only the namespace default was searched; use --namespace or --all-namespaces for the others");
}

/* `states` ends with NULL, and "" is any state. */
static int select_matching(struct edit *x, const char *queue, const char *const *states)
{
	x->filter = (struct hlk_task_filter){ .queue = queue, .state = x->one_state[0], .unreached = x->unreached, .cause = x->cause };
	int code = filter_read(x->cli, &x->filter); /* it keeps the times that an age such as 2h meant for the search */
	if (code == CLI_OK)
		code = cli_connect(x->cli);
	if (code != CLI_OK)
		return code;

	if (!queue && has_chosen_namespace(x->cli) && !erase_knows_namespaces(x->cli->client))
		return cli_usage(x->cli, "%s searches all namespaces, so it needs --queue beside --namespace",
				 hlk_broker(x->cli->client));

	if (x->everywhere) {
		code = erase_each_namespace(x->cli->client, "", add_vnet, x, x->unreached);
		if (code == HLK_OK)
			code = erase_each_namespace(x->cli->client, "history", add_vnet, x, x->unreached);
		if (code != HLK_OK)
			return cli_failed_at(x->cli, code, "--all-namespaces cannot list the namespaces");
	}

	x->states = states;
	code = search(x);
	x->visitor = x->everywhere && code == HLK_UNAVAILABLE && erase_was_turned_away(x->cli->client);
	if (x->everywhere && (code == HLK_OK || x->visitor))
		code = in_other_namespaces(x, search);
	else if (code == HLK_OK && x->deed == HLK_DEED_ERASE && !queue)
		warn_of_other_namespaces(x);

	if (code != HLK_OK)
		return cli_failed(x->cli, code, "tasks%s%s", queue ? " of queue " : "", queue ? queue : "");
	return check_namespaces(x);
}

/* For a command that takes either ids, or --queue, --state and the filters. */
static int select_tasks(struct edit *x, const char *const *states)
{
	const struct args *args = &x->cli->args;
	const char *queue = args_text(args, "queue");
	const char *state = args_text(args, "state");
	x->one_state[0] = state;

	const bool by_ids = args->plain_count > 0;
	const bool by_filters = queue || state || task_filter_given(x->cli);
	if (by_ids == by_filters)
		return cli_usage(x->cli, "select the tasks either by their ids, or with --queue, --state and the filters");

	if (by_ids)
		return select_named(x);
	return select_matching(x, queue, state ? x->one_state : states);
}

/* ---- the change ---- */

static void edit_row(const struct hlk_deed_row *row, void *ctx)
{
	struct edit *x = ctx;
	char task[32];
	x->done += row->code == HLK_OK;
	x->new_task = row->new_task;
	if (row->code == HLK_OK)
		return;

	char room[REPAIR_TEXT_BYTES];
	const char *text = repair_text(row->text, row->reason, true, room);
	if (x->refused++ == 0) {
		x->code = row->code;
		cause_keep(&x->refusal, cause_named(row->reason, row->subject));
		(void)snprintf(x->text, sizeof x->text, "%.*s", (int)sizeof x->text - 1, text);
	}

	(void)snprintf(task, sizeof task, "task %llu", (unsigned long long)row->task);
	if (x->refused <= REFUSALS_SHOWN && !served)
		cli_report_because(row->task ? task : "", text, row->code, cause_named(row->reason, row->subject));
}

static int print_counts(const struct edit *x)
{
	const struct column fields[] = { { x->key, x->key, COLUMN_NUMBER }, { "refused", "refused", COLUMN_NUMBER },
					 { "id", "new id", COLUMN_NUMBER } };

	if (served && x->refused > 0 && x->done == 0) {
		served_fails(x->code);
		cli_report_because("", x->text, x->code, cause_kept(&x->refusal));
	}
	if (x->refused > REFUSALS_SHOWN && !served)
		cli_say("%llu more tasks were refused", (unsigned long long)x->refused - REFUSALS_SHOWN);

	json_t *object = json_object();
	cli_set(object, x->key, cli_integer(x->done));
	cli_set(object, "refused", cli_integer(x->refused));
	if (count_of(x) == 1 && x->new_task)
		cli_set(object, "id", cli_integer(x->new_task));
	output_one(&x->cli->out, fields, COUNT_OF(fields), object);

	if (x->refused == 0)
		return CLI_OK;
	return x->done > 0 ? CLI_PARTIAL : cli_exit_of(x->code);
}

/* A lack of permission counts as one refusal, so that the counts are still printed. */
static int send_filter(struct edit *x)
{
	int code = erase_rest(x->cli->client, &x->filter);
	if (code != HLK_PERMISSION)
		return code;
	edit_row(&(struct hlk_deed_row){ .code = code, .text = hlk_last_error(x->cli->client)->text }, x);
	return HLK_OK;
}

static void refuse_if_shut_out(struct edit *x)
{
	const char *text = x->visitor ? "a namespace of which you are not a member was not searched"
				      : "other nodes may have older tasks in a namespace of which you are not a member";
	if (x->shut_out && (x->clustered || x->visitor))
		edit_row(&(struct hlk_deed_row){ .code = HLK_PERMISSION, .text = text }, x);
}

/* The search tells which of the confirmed tasks this client can reach. Tasks that have come since then stay. */
static int erase_matches(struct edit *x)
{
	const size_t confirmed = x->confirmed.len / sizeof(uint64_t);
	x->ids.len = 0;
	int code = search(x);

	size_t kept = 0;
	for (size_t i = 0; i < count_of(x) && confirmed > 0; i++)
		if (bsearch(&ids_of(x)[i], x->confirmed.data, confirmed, sizeof(uint64_t), by_number))
			ids_of(x)[kept++] = ids_of(x)[i];
	x->ids.len = kept * sizeof(uint64_t);

	if (code == HLK_OK)
		code = hlk_tasks_do(x->cli->client, x->deed, ids_of(x), count_of(x), NULL, edit_row, x);
	return code == HLK_OK && x->sends_filter ? send_filter(x) : code;
}

/* Ids and filters apply to the namespace of the client that sends them. Only an administrator's own client reaches further. */
static int erase_everywhere(struct edit *x)
{
	x->unmatchable = 0;
	buf_append(&x->confirmed, x->ids.data, x->ids.len);
	int code = in_other_namespaces(x, erase_matches);
	refuse_if_shut_out(x);
	return code == HLK_OK && !x->visitor ? erase_matches(x) : code;
}

static void refuse_unmatchable(struct edit *x)
{
	char text[256];
	(void)snprintf(text, sizeof text,
		       "%llu finished tasks still have a result but no submission, so the filters cannot tell whether they "
		       "match; add --unmatched to erase them too, or wait until their retention ends",
		       (unsigned long long)x->unmatchable);
	edit_row(&(struct hlk_deed_row){ .code = HLK_WRONG_STATE, .text = text }, x);
}

static void refuse_unreached(struct edit *x)
{
	char text[400];
	(void)snprintf(text, sizeof text, FILTER_UNREACHED, x->unreached);
	edit_row(&(struct hlk_deed_row){ .code = HLK_UNAVAILABLE, .text = text }, x);
}

static void drop_row(const struct hlk_deed_row *row, void *ctx)
{
	struct edit *x = ctx;
	if (row->code == HLK_WRONG_STATE)
		buf_append(&x->not_dead, &row->task, sizeof row->task);
	else if (row->code != HLK_NOT_FOUND)
		edit_row(row, x);
}

static void note_if_gone(const struct hlk_task_row *row, void *is_gone)
{
	const bool is_deleted_letter = strcmp(row->state, "dead") == 0 && (row->gone || row->archived || row->erased);
	*(bool *)is_gone = is_deleted_letter || choice_has("done|failed|cancelled|expired|lost|unknown", row->state);
}

/* The broker refuses a dead letter that was deleted just as one that was redriven and may still run. Only the first is excused. */
static int drop_if_exists(struct edit *x)
{
	struct hlk *c = x->cli->client;
	const int code = hlk_tasks_do(c, x->deed, ids_of(x), count_of(x), NULL, drop_row, x);
	if (code != HLK_OK)
		return code;

	const uint64_t *tasks = (const void *)x->not_dead.data;
	for (size_t i = 0; i < x->not_dead.len / sizeof *tasks; i++) {
		bool is_gone = false;
		const int found = find_by_id(c, tasks[i], note_if_gone, &is_gone);
		if (found == HLK_NOT_FOUND || is_gone)
			continue;
		if (found != HLK_OK && found != HLK_PERMISSION)
			return found;

		const char *text = found == HLK_OK ? "it is not a dead letter, and may still run; to stop it, use hillock task cancel"
						   : "it is not a dead letter, and you may not see whether it has ended";
		edit_row(&(struct hlk_deed_row){ .task = tasks[i], .code = HLK_WRONG_STATE, .text = text }, x);
	}
	return HLK_OK;
}

/* The change without --all-namespaces: the ids, and then the filters if the erasure sends them. */
static int send_selection(struct edit *x)
{
	if (x->cli->command == &dlq_rm_command && args_number(&x->cli->args, "if-exists"))
		return drop_if_exists(x);

	struct hlk *c = x->cli->client;
	int code = x->target ? hlk_tasks_move(c, ids_of(x), count_of(x), x->target, edit_row, x)
			     : hlk_tasks_do(c, x->deed, ids_of(x), count_of(x), NULL, edit_row, x);
	if (code != HLK_OK || !x->sends_filter)
		return code;

	code = send_filter(x);
	if (code != HLK_OK || !x->clustered)
		return code;

	code = in_other_namespaces(x, send_filter);
	if (code == HLK_OK)
		refuse_if_shut_out(x);
	return code;
}

static int edit_send(struct edit *x)
{
	const int code = x->everywhere ? erase_everywhere(x) : send_selection(x);
	if (code == HLK_OK) {
		if (x->unreached[0])
			refuse_unreached(x);
		if (x->unmatchable > 0)
			refuse_unmatchable(x);
		return print_counts(x);
	}

	if (x->done > 0)
		cli_say("%llu of %zu tasks were %s before this error", (unsigned long long)x->done, count_of(x), x->key);
	return cli_failed(x->cli, code, "%s", x->verb);
}

/* Goes on after the selection, whose exit code is `code`. `doing` begins the question, or is NULL if there is none. */
static int edit_run(struct edit *x, int code, const char *doing, const char *noun)
{
	bool dry = args_number(&x->cli->args, "dry-run");
	const char *plural = count_of(x) == 1 ? "" : "s";
	const char *rest = x->clustered ? ", and any older matches that only other nodes have" : "";
	if (served)
		memcpy(served->unreached, x->unreached, sizeof served->unreached);

	if (code == CLI_OK && dry) {
		if (!served && x->unreached[0])
			cli_say(FILTER_UNREACHED, x->unreached);
		cli_say("would %s %zu %s%s%s", x->verb, count_of(x), noun, plural, rest);
		served_would(count_of(x));
	} else if (code == CLI_OK) {
		/* Even if nothing has matched here, other nodes may have older matches. */
		const bool may_change_tasks = count_of(x) > 0 || x->clustered;
		if (doing && may_change_tasks)
			code = cli_sure(x->cli, "%s %zu %s%s%s%s", doing, count_of(x), noun, plural, rest,
					x->clustered ? "," : "");
		if (code == CLI_OK)
			code = edit_send(x);
	}

	buf_free(&x->ids);
	buf_free(&x->confirmed);
	buf_free(&x->not_dead);
	buf_free(&x->vnets);
	return code;
}

/* ---- move ---- */

static const struct option move_options[] = {
	{ "target", OPTION_TEXT, 0, "QUEUE", NULL, 0, 0, "Queue to move the tasks to" },
	{ "queue", OPTION_TEXT, 'q', "QUEUE", NULL, 0, 0, "Select the tasks of this queue" },
	{ "state", OPTION_CHOICE, 0, "scheduled|ready|dead", NULL, 0, 0, "Select only tasks in this state. Default: all three" },
	FILTER_OPTIONS,
	CONFIRM_OPTIONS,
	{ 0 },
};

static int task_move(struct cli *cli)
{
	struct edit x = { .cli = cli, .verb = "move", .key = "moved", .target = args_text(&cli->args, "target") };
	const char *queue = args_text(&cli->args, "queue");
	if (!x.target)
		return cli_usage(cli, "--target is missing; name the queue to move the tasks to");
	if (queue && strcmp(queue, x.target) == 0)
		return cli_usage(cli, "--queue and --target name the same queue");

	bool named = cli->args.plain_count > 0;
	int code = select_tasks(&x, (const char *const[]){ "scheduled", "ready", "dead", NULL });
	return edit_run(&x, code, named ? NULL : "Giving a new queue and a new id to", "task");
}

const struct command task_move_command = {
	"task", "move", "[ID...|-]", 0, ARGS_PLAIN, "Move waiting, delayed and dead tasks to another queue",
	"Select the tasks by their ids, or with --queue, --state and the filters. A moved task gets a new id, and keeps its payload, "
	"options, submitter and remaining delay. Clients that wait for the old id get the result of the new one. A dead letter stays a "
	"dead letter. After a crash, each task is in exactly one of the two queues.\n"
	"A task is refused while it is running, is part of a group, waits for other tasks, or has other tasks waiting for it. The target "
	"queue is created as a submission would create it.",
	"hillock task move 4711 --target images\tMove one task, and print its new id\n"
	"hillock task move -q imgaes --target images --yes\tMove a whole queue\n"
	"hillock task move -q mail --state dead --code DEPENDENCY --target mail.parked --dry-run\tCount what would be moved",
	move_options, task_move,
};

/* ---- rerun ---- */

static const struct option rerun_options[] = { RERUN_OPTIONS, { 0 } };

static int rerun_failed(struct cli *cli, int code, uint64_t task)
{
	const struct hlk_error *error = hlk_last_error(cli->client);
	char room[REPAIR_TEXT_BYTES];
	if (repair_text(error->text, error->reason, true, room) != room)
		return cli_failed(cli, code, "task %llu", (unsigned long long)task);

	served_fails(code);
	cli_report_because("", room, code, cause_named(error->reason, error->subject));
	return cli_exit_of(code);
}

static int rerun_corrected(struct edit *x, const char *text, const char *file)
{
	struct cli *cli = x->cli;
	struct input in = {
		.payload = {
			.kind = HLK_INLINE,
			.data = served ? served->body.data : NULL,
			.size = served ? served->body.len : 0,
		},
	};
	const bool body = in.payload.size > 0;
	if (body + (text != NULL) + (file != NULL) > 1)
		return cli_usage(cli, "give the corrected payload only once");
	if (cli->args.plain_count > 1 || strcmp(cli->args.plain[0], "-") == 0)
		return cli_usage(cli, "a corrected payload is for one task; give one id");

	int code = body ? CLI_OK : input_read(cli, text, file, &in);
	if (code == CLI_OK)
		code = select_named(x);

	const bool checks_truncation = code == CLI_OK && !args_number(&cli->args, "allow-truncated");
	const struct span payload = body ? served->body : buf_span(&in.small);
	if (checks_truncation && task_payload_is_cut_copy(cli->client, ids_of(x)[0], payload))
		code = cli_usage(cli,
				 "the new payload ends where the shown part of the old one ends, so it looks like a truncated copy; "
				 "get the whole payload with hillock task payload %llu, or add --allow-truncated",
				 (unsigned long long)ids_of(x)[0]);

	if (code == CLI_OK && !body)
		code = input_send(cli, &in);
	if (code == CLI_OK) {
		code = x->deed == HLK_DEED_FORCE_RERUN ? hlk_task_force_rerun(cli->client, ids_of(x)[0], &in.payload, &x->new_task)
						       : hlk_task_rerun(cli->client, ids_of(x)[0], &in.payload, &x->new_task);
		x->done = 1;
		code = code == HLK_OK ? print_counts(x) : rerun_failed(cli, code, ids_of(x)[0]);
	}

	input_free(&in);
	return code;
}

int task_rerun(struct cli *cli)
{
	const enum hlk_deed deed = args_number(&cli->args, "force") ? HLK_DEED_FORCE_RERUN : HLK_DEED_RERUN;
	struct edit x = { .cli = cli, .verb = "rerun", .key = "rerun", .deed = deed };
	const char *text = args_text(&cli->args, "payload");
	const char *file = args_text(&cli->args, "file");
	const bool has_body = served && served->body.len > 0;
	const bool corrected = text || file || has_body;

	int code = corrected ? rerun_corrected(&x, text, file) : select_named(&x);
	if (code == CLI_OK && !corrected)
		code = edit_send(&x);
	buf_free(&x.ids);
	return code;
}

const struct command task_rerun_command = {
	"task", "rerun", "ID...|-", 1, ARGS_PLAIN, "Run a finished task again as a new task, with the same or a corrected payload",
	"It works for every task whose submission is still stored, including tasks that are done or only in the history. The new task has "
	"the same type, queue, options and headers. It starts without a delay and without waiting for other tasks. Its idempotency key "
	"does not make it a duplicate. The payload is validated against the current schema of its type.\n"
	"The new task replaces a dead letter in one step, so a later redrive cannot run the old payload. With a corrected payload it also "
	"replaces a waiting task, and keeps its remaining delay.\n"
	"The steps of the new task get new keys. So the command needs --force if a step or a child may have had its effect, or if the task is "
	"the child of a parent that has compensated.\n"
	"To correct a payload, save it with hillock task payload. Other commands show only its first 64 KiB, and a copy of that part is "
	"refused.",
	"hillock task rerun 4711\tRun it again, and print the new id\n"
	"hillock task rerun 4711 --payload '{\"to\":\"ann@example.org\"}'\tReplace a dead letter with a corrected task",
	rerun_options, task_rerun,
};

/* ---- erase ---- */

static const struct option erase_options[] = {
	{ "queue", OPTION_TEXT, 'q', "QUEUE", NULL, 0, 0, "Select only tasks of this queue" },
	{ "state", OPTION_CHOICE, 0, "scheduled|ready|leased|started|done|failed|cancelled|expired|lost|dead", NULL, 0, 0,
	  "Select only tasks in this state" },
	FILTER_OPTIONS,
	{ "all-namespaces", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Allow the matches to be in several namespaces" },
	{ "unmatched", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Also erase the stored results to which the filters can no longer be applied" },
	CONFIRM_OPTIONS,
	{ 0 },
};

static int task_erase(struct cli *cli)
{
	/* A search for any state omits the finished tasks whose results are not kept. */
	static const char *const states[] = { "", "done", "failed", "cancelled", "expired", "lost", NULL };
	struct edit x = { .cli = cli, .verb = "erase", .key = "erased", .deed = HLK_DEED_ERASE };

	const bool all_namespaces = args_number(&cli->args, "all-namespaces");
	if (all_namespaces && has_chosen_namespace(cli))
		return cli_usage(cli, "--all-namespaces cannot be combined with a namespace, which is %s here",
				 cli->connect.vnet);
	x.everywhere = all_namespaces && cli->args.plain_count == 0;

	int code = select_tasks(&x, states);
	if (code == CLI_OK && cli->args.plain_count == 0) {
		x.clustered = erase_has_rest(cli->client);

		/* The filters are sent only if the erasure is confirmed: by the question of edit_run, or in advance. */
		const bool will_ask = x.clustered || count_of(&x) > 0;
		x.sends_filter = will_ask || served || args_number(&cli->args, "yes");
	}
	return edit_run(&x, code, "Erasing the data of", "task");
}

const struct command task_erase_command = {
	"task", "erase", "[ID...|-]", 0, ARGS_PLAIN, "Erase the data of tasks, so that no API returns it",
	"Select the tasks by their ids, or with --queue, --state and the filters. The command erases the payload, result, yields, error "
	"texts, headers and keys, and removes the blobs that only these tasks use. A task that has not finished is cancelled. If it is "
	"running, its worker loses the lease. Unlike task ls, every selection includes the tasks of scratch queues.\n"
	"The bytes stay in the broker's files for a while. To delete them now, run hillock compact and hillock blob gc. Backups are not changed.",
	"hillock task erase 4711 --yes\tErase one task\n"
	"hillock task erase --header customer=17 --dry-run\tCount the tasks of one customer\n"
	"hillock task erase --key order-17 --yes && hillock compact\tErase a task, and remove its bytes from the disk",
	erase_options, task_erase,
};

/* ---- dead letters ---- */

static const struct option rm_options[] = { CONFIRM_OPTIONS, OPTION_IF_EXISTS, { 0 } };

static int dlq_rm(struct cli *cli)
{
	struct edit x = { .cli = cli, .verb = "drop", .key = "removed", .deed = HLK_DEED_DLQ_REMOVE };
	return edit_run(&x, select_named(&x), "Deleting", "dead letter");
}

int dlq_purge_matching(struct cli *cli, const char *queue, const char *cause)
{
	struct edit x = { .cli = cli, .verb = "drop", .key = "purged", .deed = HLK_DEED_DLQ_REMOVE, .cause = cause };
	const int code = select_matching(&x, queue, (const char *const[]){ "dead", NULL });
	return edit_run(&x, code, "Deleting", "dead letter");
}

const struct command dlq_rm_command = {
	"dlq", "rm", "ID...|-", 1, ARGS_PLAIN, "Delete single dead letters permanently",
	"To select dead letters with filters, use hillock dlq purge. With --if-exists, a task that has ended or is unknown is no error, but "
	"one that may still run is.",
	"hillock dlq rm 4711 4712 --yes\tDelete two dead letters without a prompt", rm_options, dlq_rm,
};

/* ---- the disk ---- */

static int compact_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	if (!served)
		hlk_set_timeout(cli->client, cli_left_ms(cli, HLK_FOREVER));

	char nodes[256] = "";
	code = erase_compact(cli->client, nodes);
	if (code != HLK_OK)
		return cli_failed(cli, code, "compact");
	if (!nodes[0])
		return CLI_OK;

	const struct column fields[] = { { "pending_nodes", "pending nodes", COLUMN_TEXT } };
	json_t *object = json_object();
	cli_set(object, "pending_nodes", json_string(nodes));
	output_one(&cli->out, fields, COUNT_OF(fields), object);
	if (!served)
		cli_say("these nodes may still have erased data, until they have caught up: %s", nodes);
	return CLI_OK;
}

const struct command compact_command = {
	"compact", NULL, "", 0, 0, "Rewrite the log, so that the bytes of erased tasks leave the disk",
	"The broker copies what it still needs into new log files, writes a checkpoint, and deletes the old files. It keeps working "
	"meanwhile. It needs free disk space for a second copy of all waiting tasks, dead letters and stored results. There is no time "
	"limit unless you give --timeout. In a cluster, it waits for the nodes that are up, and names those that may still have the "
	"old files.",
	"hillock compact\tRun it after hillock task erase", NULL, compact_run,
};
