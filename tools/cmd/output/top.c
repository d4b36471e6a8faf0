/* tools/cmd/output/top.c: `hillock top`: queues and workers, again and again. Rates are what has changed between two looks. */
#include "tools/cmd/commands.h"

#include <poll.h>
#include <unistd.h>

#include "tools/cmd/moment.h"
#include "tools/cmd/progress.h"
#include "top_screen.h"

enum { READY, LEASED, DEAD, IN, DONE, FAILED, OLDEST, WORKERS, FIGURES };
enum { ANSWER_MS = 2000 /* keys wait as long for a broker that hangs */, HEAD_LINES = 5 };

/* Of each figure, and of the name: its word for --sort, and its key. */
static const struct { const char *word, *key; } figures[] = {
	{ "ready", "ready" }, { "leased", "leased" }, { "dead", "dead" }, { "in", "submitted_per_s" }, { "done", "done_per_s" },
	{ "failed", "failed_per_s" }, { "oldest", "oldest_ready_ms" }, { "workers", "workers" }, { "name", "name" },
};
static const struct column queue_columns[] = {
	{ "name", "QUEUE", COLUMN_TEXT }, { "ready", "READY", COLUMN_NUMBER }, { "leased", "LEASED", COLUMN_NUMBER },
	{ "dead", "DEAD", COLUMN_NUMBER }, { "submitted_per_s", "IN/s", COLUMN_NUMBER }, { "done_per_s", "DONE/s", COLUMN_NUMBER },
	{ "failed_per_s", "FAIL/s", COLUMN_NUMBER }, { "oldest_ready_ms", "OLDEST", COLUMN_NUMBER }, { "workers", "WORKERS", COLUMN_NUMBER },
};
static const size_t needs_width[] = { 0, 0, 64, 80, 64, 0, 80, 0, 0 }; /* of each: a narrower terminal goes without it */
static const struct column worker_columns[] = {
	{ "name", "WORKER", COLUMN_TEXT }, { "leased", "LEASED", COLUMN_NUMBER }, { "entries", "SERVES", COLUMN_TEXT },
};

struct line { char *name; double of[FIGURES]; uint64_t totals[FAILED - IN + 1]; bool paused; json_t *entries; };
struct lines { struct line *at; size_t count, room; };

struct top {
	struct cli *cli;
	const char *prefix;
	struct lines queues, before, workers;
	uint64_t looked_ns;
	double seconds; /* between the two looks; 0: there are no rates yet */
	int sort, code, stop;
	bool in_place;
	struct screen screen;
};

static void lines_add(struct lines *l, const char *name, struct line line)
{
	if (l->count == l->room)
		l->at = reallocarray(l->at, l->room = 2 * l->room + 64, sizeof line);
	line.name = strdup(name);
	ENSURE(l->at != NULL && line.name != NULL);
	l->at[l->count++] = line;
}

static void lines_free(struct lines *l)
{
	for (size_t i = 0; i < l->count; i++) {
		free(l->at[i].name);
		json_decref(l->at[i].entries);
	}
	free(l->at);
	*l = (struct lines){ 0 };
}

/* The largest first; of equal ones those where something happens. */
static int by_figure(const void *first, const void *second, void *figure)
{
	const struct line *a = first, *b = second;
	const int order[] = { *(int *)figure, LEASED, IN, DEAD };
	for (size_t i = 0; order[0] < FIGURES && i < COUNT_OF(order); i++)
		if (a->of[order[i]] != b->of[order[i]])
			return a->of[order[i]] < b->of[order[i]] ? 1 : -1;
	return strcmp(a->name, b->name);
}

static void lines_sort(struct lines *l, int figure)
{
	if (l->count > 0)
		qsort_r(l->at, l->count, sizeof *l->at, by_figure, &figure);
}

static int has_name(const void *name, const void *line) { return strcmp(name, ((const struct line *)line)->name); }

static void take_queue(const struct hlk_queue_row *row, void *ctx)
{
	struct top *t = ctx;
	if (strncmp(row->name, t->prefix, strlen(t->prefix)) != 0)
		return;
	struct line line = {
		.of = { (double)row->ready, (double)row->leased, (double)row->dead, [OLDEST] = (double)row->oldest_ready_ms, row->workers },
		.totals = { row->submitted_total, row->done_total, row->failed_total + row->dead_total + row->expired_total }, .paused = row->paused,
	};
	const struct line *old = t->before.count ? bsearch(row->name, t->before.at, t->before.count, sizeof line, has_name) : NULL;
	for (size_t i = 0; t->seconds > 0 && i < COUNT_OF(line.totals); i++) /* less than before: the queue was made anew */
		line.of[IN + i] = (double)(line.totals[i] - (old && old->totals[i] <= line.totals[i] ? old->totals[i] : 0)) / t->seconds;
	lines_add(&t->queues, row->name, line);
}

static void take_worker(const struct hlk_worker_row *row, void *ctx)
{
	struct line line = { .of[LEASED] = (double)row->leased, .entries = json_array() };
	for (size_t i = 0; i < row->entry_count; i++)
		(void)json_array_append_new(line.entries, json_string(row->entries[i]));
	lines_add(&((struct top *)ctx)->workers, row->name, line);
}

static void look(struct top *t)
{
	struct hlk *c = t->cli->client;
	uint64_t now = clock_ns();
	t->seconds = t->looked_ns && t->code == HLK_OK ? (double)(now - t->looked_ns) / 1e9 : 0;
	t->looked_ns = now;
	t->before = t->queues;
	t->queues = (struct lines){ 0 };
	lines_sort(&t->before, FIGURES);
	lines_free(&t->workers);
	t->code = t->in_place ? hlk_ready_wait(c, 0) : HLK_OK;
	t->code = t->code == HLK_OK ? hlk_queue_list(c, take_queue, t) : t->code;
	int code = t->code == HLK_OK ? hlk_worker_list(c, take_worker, t) : HLK_OK;
	if (code != HLK_OK && code != HLK_PERMISSION) /* some may see queues alone */
		t->code = code;
	lines_free(&t->before);
	lines_sort(&t->workers, LEASED);
}

static json_t *age_json(double ms)
{
	char text[MOMENT_TEXT];
	moment_age(text, (uint64_t)ms);
	return json_string(text);
}

static json_t *figure_json(const struct top *t, const struct line *l, int figure)
{
	double value = l->of[figure];
	bool rate = figure >= IN && figure <= FAILED;
	if (t->cli->out.format != OUTPUT_TABLE)
		return rate ? json_real(value) : cli_integer((uint64_t)value);
	if (rate)
		return t->seconds > 0 ? json_sprintf("%.*f", value > 0 && value < 10, value) : json_null();
	if (figure == OLDEST)
		return l->of[READY] > 0 ? age_json(value) : json_null();
	if (figure == WORKERS && (l->paused || (value == 0 && l->of[READY] > 0)))
		return json_string(l->paused ? "paused" : "none!");
	return cli_integer((uint64_t)value);
}

static json_t *line_json(const struct top *t, const struct line *l)
{
	json_t *row = json_object();
	output_set_bytes(row, "name", l->name, strlen(l->name));
	for (int i = 0; i < FIGURES; i++)
		if (!l->entries || i == LEASED)
			cli_set(row, figures[i].key, figure_json(t, l, i));
	cli_set(row, l->entries ? "entries" : "paused", l->entries ? json_incref(l->entries) : json_boolean(l->paused));
	return row;
}

static json_t *lines_json(const struct top *t, const struct lines *l)
{
	json_t *list = json_array();
	for (size_t i = 0; i < l->count; i++)
		ENSURE(json_array_append_new(list, line_json(t, &l->at[i])) == 0);
	return list;
}

static void print_lines(const struct top *t, const struct lines *l, size_t room, const struct column *columns, uint32_t count)
{
	size_t shown = l->count <= room ? l->count : room - 1;
	(void)putchar('\n');
	output_begin(&t->cli->out, columns, count);
	for (size_t i = 0; i < shown; i++)
		output_row(&t->cli->out, line_json(t, &l->at[i]));
	output_end(&t->cli->out);
	if (shown < l->count)
		(void)printf("and %zu more\n", l->count - shown);
}

static void print_tables(const struct top *t, size_t height, size_t width)
{
	size_t room = MAX_OF(height, (size_t)HEAD_LINES + 1) - HEAD_LINES, spare = room - MIN_OF(room, t->queues.count + 1);
	size_t below = MIN_OF(t->workers.count + 2, MAX_OF(spare, room / 3)); /* for the workers, with a gap and titles */
	if (below < 3u + (t->workers.count > 1))
		below = 0;
	struct column columns[COUNT_OF(queue_columns)];
	uint32_t count = 0;
	for (size_t i = 0; i < COUNT_OF(columns); i++)
		if (width >= needs_width[i])
			columns[count++] = queue_columns[i];
	double sum[FIGURES] = { 0 };
	for (size_t i = 0; i < t->queues.count * FIGURES; i++)
		sum[i % FIGURES] += t->queues.at[i / FIGURES].of[i % FIGURES];
	(void)printf("queues %zu, workers %zu at %s\nready %.0f, leased %.0f, dead %.0f", t->queues.count, t->workers.count, t->cli->url,
		     sum[READY], sum[LEASED], sum[DEAD]);
	if (t->seconds > 0 && count == COUNT_OF(columns))
		(void)printf("; in %.1f/s, done %.1f/s, failed %.1f/s", sum[IN], sum[DONE], sum[FAILED]);
	(void)putchar('\n');
	print_lines(t, &t->queues, room - below, columns, count);
	if (below > 0)
		print_lines(t, &t->workers, below - 2, worker_columns, COUNT_OF(worker_columns));
}

static void show(struct top *t)
{
	struct output *out = &t->cli->out;
	lines_sort(&t->queues, t->sort);
	if (out->format != OUTPUT_TABLE) {
		output_line(out, json_pack("{sf so so}", "seconds", t->seconds, "queues", lines_json(t, &t->queues),
					   "workers", lines_json(t, &t->workers)));
	} else if (!t->in_place) {
		print_tables(t, SIZE_MAX, SIZE_MAX);
		(void)putchar('\n');
	} else {
		struct winsize size = screen_clear();
		out->table.room = size.ws_col;
		if (t->code == HLK_OK)
			print_tables(t, size.ws_row, size.ws_col);
		else
			(void)printf("no answer from %s; retrying\n", t->cli->url);
		(void)printf("\033[%u;1Hq: quit  s: sort (by %s)", size.ws_row, figures[t->sort].word);
	}
	output_flush(out);
}

/* Until the next look. False: it is over. */
static bool rest(struct top *t)
{
	uint64_t until = clock_ns() / 1000000 + args_number(&t->cli->args, "every");
	for (uint64_t now; (now = clock_ns() / 1000000) < until;) {
		struct pollfd fds[] = { { t->stop, POLLIN, 0 }, { STDOUT_FILENO, 0, 0 }, { hlk_fd(t->cli->client), POLLIN, 0 },
					{ t->screen.keys, POLLIN, 0 }, { t->screen.signals, POLLIN, 0 } };
		(void)poll(fds, COUNT_OF(fds), (int)(until - now));
		if (fds[0].revents || fds[1].revents || output_broken(&t->cli->out))
			return false;
		(void)hlk_process(t->cli->client);
		if (!fds[3].revents && !fds[4].revents)
			continue;
		char key = screen_event(&t->screen);
		if (key == 'q')
			return false;
		t->sort = (t->sort + (key == 's')) % (int)COUNT_OF(figures);
		show(t);
	}
	return true;
}

/* False: it has ended for t->code. */
static bool run(struct top *t, uint64_t count)
{
	do {
		look(t);
		if (t->code != HLK_OK && (!t->in_place || cli_exit_of(t->code) != CLI_UNAVAILABLE))
			return false;
		if (t->in_place || t->seconds > 0) {
			show(t);
			count--;
		}
	} while (count > 0 && rest(t));
	return true;
}

static int top_run(struct cli *cli)
{
	const struct args *args = &cli->args;
	const char *term = getenv("TERM");
	struct top t = { .cli = cli, .prefix = args->plain_count ? args->plain[0] : "", .screen = { .keys = -1, .signals = -1 } };
	t.in_place = cli->out.format == OUTPUT_TABLE && isatty(STDOUT_FILENO) && !args_given(args, "count") &&
		     !(term && strcmp(term, "dumb") == 0);
	while (strcmp(figures[t.sort].word, args_text(args, "sort")) != 0)
		t.sort++;
	cli->connect.backoff_max_ms = 1000;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	hlk_set_timeout(cli->client, t.in_place && !args_given(args, "timeout") ? ANSWER_MS : cli->timeout_ms);
	t.stop = cli_stop_fd();
	if (t.in_place)
		screen_open(&t.screen);
	bool good = run(&t, t.in_place || args_number(args, "count") == 0 ? UINT64_MAX : args_number(args, "count"));
	if (t.in_place)
		screen_close(&t.screen);
	lines_free(&t.queues);
	lines_free(&t.workers);
	cli->timeout_ms = t.code == HLK_OK ? ANSWER_MS : 0; /* for the goodbye */
	return good ? CLI_OK : cli_failed(cli, t.code, "top");
}

static const struct option options[] = {
	{ "every", OPTION_DURATION, 0, "D", "1s", 50, 3600000, "Refresh interval" },
	{ "sort", OPTION_CHOICE, 0, "ready|leased|dead|in|done|failed|oldest|workers|name", "ready", 0, 0, "Column to sort the queues by" },
	{ "count", OPTION_COUNT, 'n', "N", "1", 0, 0, "Print this many reports, one after another. 0 means no limit" },
	{ 0 },
};

const struct command top_command = {
	"top", NULL, "[PREFIX]", 0, 1, "Show a live view of queues, rates and workers",
	"On a terminal, the view is redrawn in place, and the command waits for a broker that becomes unreachable. Press q to quit, and "
	"s to sort by the next column. With a pipe, -o json or --count, it prints whole reports, the first one after --every. PREFIX "
	"selects queues by name.\n"
	"OLDEST is how long the oldest ready task has waited, for a worker or behind a limit. "
	"FAIL/s counts tasks that ended as failed, dead or expired.",
	"hillock top --sort oldest\tFind the queues whose tasks wait longest\n"
	"hillock top media. --every 10s --count 0 -o jsonl\tPrint a line of JSON every ten seconds",
	options, top_run,
};
