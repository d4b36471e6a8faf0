/* tools/cmd/task/task_graph.c: `hillock task graph`: the tasks that a task comes after, and those that come after it.
 *
 * A task names only its predecessors. Its successors are found among the ids that follow it, because a chain is submitted at once. */
#include "clientlib/client/admin/many.h"
#include "tools/cmd/commands.h"
#include "tools/cmd/served.h"
#include "wire/base/crc32c.h"

enum { IDS_BEFORE = 32, IDS_AFTER = 224, IDS_PER_ROUND = 512, ROUNDS = 6, NODES_MAX = IDS_PER_ROUND * ROUNDS };
enum { IDS_PER_REQUEST = 16 }; /* the broker omits the options of tasks if it is asked for more */

/* An id that the broker was asked for. */
struct node {
	uint64_t id;
	json_t *row;        /* NULL if the broker has no such task for this caller */
	json_t *after;      /* ids; part of the row */
	uint64_t burst;     /* equal for tasks of one type that one principal submitted in the same millisecond */
	uint32_t back;      /* it comes after the task so many places earlier in its producer's sequence */
	bool linked;        /* to the task that was asked for */
	bool expanded;      /* the broker was asked for all of its neighbours */
};

struct graph {
	struct node nodes[NODES_MAX];
	uint32_t count; /* in the order of their ids */
	uint64_t asking[IDS_PER_ROUND];
	uint32_t asking_count;
	int code;
	char text[256];
};

static int by_id(const void *a, const void *b)
{
	const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b; /* also the first member of a node */
	return x < y ? -1 : x > y;
}

static struct node *find(struct graph *g, uint64_t id) { return bsearch(&id, g->nodes, g->count, sizeof *g->nodes, by_id); }
static uint64_t id_at(const json_t *ids, size_t i) { return (uint64_t)json_integer_value(json_array_get(ids, i)); }

/* False if this round is full. */
static bool want(struct graph *g, uint64_t id)
{
	if (id == 0 || find(g, id))
		return true;
	for (uint32_t i = g->asking_count; i > 0; i--)
		if (g->asking[i - 1] == id)
			return true;
	if (g->asking_count == IDS_PER_ROUND)
		return false;
	g->asking[g->asking_count++] = id;
	return true;
}

static bool want_neighbours(struct graph *g, const struct node *n)
{
	bool all = true;
	for (size_t i = 0; all && i < json_array_size(n->after); i++)
		all = want(g, id_at(n->after, i));
	for (uint64_t id = n->id - MIN_OF(n->id, (uint64_t)IDS_BEFORE); all && id <= n->id + IDS_AFTER; id++)
		all = want(g, id);
	return all;
}

static void set_text(json_t *row, const char *key, struct span text)
{
	if (text.len > 0)
		output_set_bytes(row, key, text.data, text.len);
}

static void add_predecessor(struct node *n, uint64_t id)
{
	for (size_t i = 0; i < json_array_size(n->after); i++)
		if (id_at(n->after, i) == id)
			return;
	(void)json_array_append_new(n->after, cli_integer(id));
}

static void take_task(struct node *n, const struct task_info *info)
{
	struct task_head head;
	char why[128];
	n->after = json_array();
	n->row = json_pack("{sossso}", "id", cli_integer(n->id), "state", task_state_name(info->state), "after", n->after);
	set_text(n->row, "type", info->type);
	set_text(n->row, "group", info->group);
	set_text(n->row, "after_group", info->after_group);
	if (info->head.len > 0 && task_head_decode(info->head, &head, why) == ERR_OK) {
		for (struct reader r = { .rest = head.after }; r.rest.len >= sizeof(uint64_t);)
			(void)json_array_append_new(n->after, cli_integer(read_u64(&r)));
		n->back = read_u32(&(struct reader){ .rest = head.after_back });
		n->burst = info->submitted_ms ^ (uint64_t)crc32c(crc32c(0, info->type), info->principal) << 32;
		set_text(n->row, "after_group", head.after_group);
	}
	if (info->waits_for != 0)
		add_predecessor(n, info->waits_for);
}

static void take_reply(uint32_t index, int code, const char *text, const struct msg_reply *reply, void *ctx)
{
	struct graph *g = ctx;
	(void)index;
	const bool absent_neighbour = g->count > 1 && (code == HLK_NOT_FOUND || code == HLK_PERMISSION);
	if (code != HLK_OK && !absent_neighbour) {
		g->code = code;
		(void)snprintf(g->text, sizeof g->text, "%s", text);
	}
	for (uint32_t i = 0; code == HLK_OK && i < reply->task_count; i++) {
		struct task_info info;
		msg_reply_task(reply, i, &info);
		struct node *n = find(g, info.task);
		if (n && !n->row)
			take_task(n, &info);
	}
}

static int ask_round(struct graph *g, struct hlk *client)
{
	struct msg_request requests[IDS_PER_ROUND / IDS_PER_REQUEST];
	uint32_t count = 0;
	qsort(g->asking, g->asking_count, sizeof *g->asking, by_id);
	for (uint32_t i = 0; i < g->asking_count; i++)
		g->nodes[g->count++] = (struct node){ .id = g->asking[i] };
	qsort(g->nodes, g->count, sizeof *g->nodes, by_id);
	for (uint32_t at = 0; at < g->asking_count; at += IDS_PER_REQUEST) {
		const struct u64s ids = { g->asking + at, MIN_OF(g->asking_count - at, (uint32_t)IDS_PER_REQUEST) };
		requests[count++] = (struct msg_request){ .verb = VERB_TASK_SHOW, .tasks = ids, .settings = QUEUE_SETTINGS_UNSET };
	}
	g->asking_count = 0;
	return many_ask(client, requests, count, take_reply, g);
}

/* Links a task and its predecessors if any of them is linked. Returns true if that has changed anything. */
static bool link_node(struct graph *g, struct node *n)
{
	const struct node *previous = n->back > 0 && n->back < n->id ? find(g, n->id - n->back) : NULL;
	bool any = n->linked, all = n->linked;
	if (previous && previous->burst == n->burst) /* within a burst, ids follow the sequence */
		add_predecessor(n, previous->id);
	for (size_t i = 0; i < json_array_size(n->after); i++) {
		const struct node *before = find(g, id_at(n->after, i));
		any = any || (before && before->linked);
		all = all && (!before || before->linked);
	}
	for (size_t i = 0; any && i < json_array_size(n->after); i++) {
		struct node *before = find(g, id_at(n->after, i));
		if (before)
			before->linked = true;
	}
	n->linked = any;
	return any && !all;
}

static void link_all(struct graph *g)
{
	for (bool changed = true; changed;) {
		changed = false;
		for (uint32_t i = 0; i < g->count; i++)
			changed = link_node(g, &g->nodes[i]) || changed;
		for (uint32_t i = g->count; i > 0; i--)
			changed = link_node(g, &g->nodes[i - 1]) || changed;
	}
}

static int explore(struct graph *g, struct hlk *client, uint64_t task)
{
	(void)want(g, task);
	for (uint32_t round = 1; g->asking_count > 0; round++) {
		int code = ask_round(g, client);
		if (code != HLK_OK || g->code != HLK_OK)
			return code;
		find(g, task)->linked = true;
		link_all(g);
		for (uint32_t i = 0; i < g->count && round < ROUNDS; i++) {
			struct node *n = &g->nodes[i];
			n->expanded = n->expanded || (n->linked && (!n->row || want_neighbours(g, n)));
		}
	}
	return HLK_OK;
}

static void print_graph(struct cli *cli, const struct graph *g)
{
	static const struct column columns[] = {
		{ "id", "ID", COLUMN_NUMBER }, { "state", "STATE", COLUMN_STATE }, { "type", "TYPE", COLUMN_TEXT },
		{ "after", "AFTER", COLUMN_LONG }, { "group", "GROUP", COLUMN_TEXT | COLUMN_SECONDARY },
		{ "after_group", "AFTER GROUP", COLUMN_TEXT | COLUMN_SECONDARY },
	};
	output_begin(&cli->out, columns, COUNT_OF(columns));
	for (const struct node *n = g->nodes; n < g->nodes + g->count; n++) {
		if (!n->linked)
			continue;
		json_t *row = n->row ? json_incref(n->row) : json_pack("{sosss[]}", "id", cli_integer(n->id), "state", "unknown", "after");
		if (n->row && !n->expanded)
			cli_set(row, "more", json_true());
		output_row(&cli->out, row);
	}
	output_end(&cli->out);
}

static int task_graph(struct cli *cli)
{
	uint64_t task;
	int status = cli_task_id(cli, 0, &task);
	status = status == CLI_OK ? cli_connect(cli) : status;
	if (status != CLI_OK)
		return status;
	struct graph *g = calloc(1, sizeof *g);
	ENSURE(g != NULL);
	const int code = explore(g, cli->client, task);
	if (code != HLK_OK) {
		status = cli_failed(cli, code, "task %llu", (unsigned long long)task);
	} else if (g->code != HLK_OK) {
		served_fails(g->code);
		cli_report("", g->text, g->code);
		status = cli_exit_of(g->code);
	} else {
		print_graph(cli, g);
	}
	for (uint32_t i = 0; i < g->count; i++)
		json_decref(g->nodes[i].row);
	free(g);
	return status;
}

const struct command task_graph_command = {
	"task", "graph", "ID", 1, 1, "List the tasks that are linked to a task by --after",
	"Follows the links in both directions. A later task is found if its id is at most 224 above that of a listed task. About 2,500 "
	"tasks are examined at most; in JSON, \"more\" marks the tasks at which the search stopped.",
	"hillock task graph 17\tList the chain that task 17 is part of", NULL, task_graph,
};
