/* The C worker for the suspended tasks in this release's stores: orders GENERATION. See orders.py. */
#include <hillock.h>

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { NAME_BYTES = 64, LINE_BYTES = 512 };

struct order { char name[NAME_BYTES]; int64_t rest_ms, retry_ms; bool rounds, races; };

static const char *generation;

/* The input is JSON whose texts have no escapes. This returns what follows the label, such as "order": with its quotes. */
static const char *field(const struct hlk_task *task, const char *label, char input[LINE_BYTES])
{
	const struct hlk_task_info *info = hlk_task_info(task);
	(void)snprintf(input, LINE_BYTES, "%.*s", (int)info->size, (const char *)info->payload);
	const char *found = strstr(input, label);
	if (!found)
		abort();
	return found + strlen(label);
}

/* Copies the first word of a JSON string. */
static void word_of(const char *json, char word[NAME_BYTES])
{
	json += strspn(json, "\" ");
	(void)snprintf(word, NAME_BYTES, "%.*s", (int)strcspn(json, "\" "), json);
}

static bool is_true(const char *json)
{
	return json[strspn(json, " ")] == 't';
}

static void record(const struct hlk_task *task, const char *order, const char *name, char line[LINE_BYTES])
{
	char key[HLK_STEP_KEY_BYTES];
	if (hlk_step_key(task, name, key) != HLK_OK)
		abort();
	(void)snprintf(line, LINE_BYTES, "%s %s %s %s", generation, order, name, key);
	(void)puts(line);
}

static int run(struct hlk_task *task, const char *order, const char *name, struct hlk_step *step)
{
	char line[LINE_BYTES];
	const int code = hlk_step_get(task, name, step);
	if (code != HLK_STEP_RUN)
		return code;

	record(task, order, name, line);
	return hlk_step_put(task, step, line, strlen(line));
}

static void ship_order(struct hlk *client, struct hlk_task *task, void *ctx)
{
	char input[LINE_BYTES], order[NAME_BYTES], verdict[NAME_BYTES];
	struct hlk_step label, pickup = { .data = "" };
	(void)client, (void)ctx;
	word_of(field(task, "\"order\":", input), order);
	word_of(field(task, "\"verdict\":", input), verdict);

	int code = run(task, order, strcmp(verdict, "sorry") == 0 ? "apologize" : "label", &label);
	if (code == HLK_OK && strcmp(verdict, "slow") == 0)
		code = hlk_step_receive(task, "pickup", NULL, HLK_FOREVER, &pickup);
	if (code != HLK_OK)
		return;

	if (strcmp(pickup.data, "\"lost\"") == 0)
		(void)hlk_fail(task, HLK_PERMANENT, 0, "the parcel is lost", -1);
	else
		(void)hlk_complete(task, label.data, label.size);
}

static int pack(struct hlk_task *task, const struct order *order, const char *verdict, struct hlk_step *box)
{
	const struct hlk_step_failure busy = { .code = HLK_TRANSIENT, .text = "the warehouse is busy",
					       .retry_after_ms = (uint64_t)order->retry_ms };
	const struct hlk_step_failure damaged = { .code = HLK_PERMANENT, .text = "the goods are damaged" };
	const struct hlk_step_failure closed = { .code = HLK_PERMANENT, .text = "the warehouse is closed" };
	char line[LINE_BYTES];
	const int code = hlk_step_get(task, "pack", box);
	if (code != HLK_STEP_RUN)
		return code;
	if (strcmp(verdict, "busy") == 0 && strcmp(generation, "released") == 0)
		return hlk_step_fail(task, box, &busy);
	if (strcmp(verdict, "halt") == 0)
		return hlk_step_fail(task, box, &closed);

	record(task, order->name, "pack", line);
	return strcmp(verdict, "damaged") == 0 ? hlk_step_fail(task, box, &damaged) : hlk_step_put(task, box, line, strlen(line));
}

static int submit(struct hlk_task *task, const char *name, const char *order, const char *verdict, uint64_t *child)
{
	char input[LINE_BYTES];
	(void)snprintf(input, sizeof input, "{\"order\":\"%s\",\"verdict\":\"%s\"}", order, verdict);
	return hlk_step_submit(task, name, &(struct hlk_submit_options){ .type = "c.ship" }, input, strlen(input), child);
}

/* Returns HLK_PERMANENT if the order is not approved. */
static int approve(struct hlk_task *task, const struct order *order, char verdict[NAME_BYTES])
{
	const struct hlk_race race = { .topics = (const char *const[]){ "veto", "approval" }, .topic_count = 2 };
	struct hlk_step approval;
	int code = order->races ? hlk_step_race(task, "approval", &race, HLK_FOREVER, &approval)
				: hlk_step_receive(task, "approval", NULL, HLK_FOREVER, &approval);
	if (code != HLK_OK)
		return code;

	word_of(approval.data, verdict);
	if (strcmp(verdict, "no") == 0)
		return HLK_PERMANENT;

	bool closed = true;
	if (order->races)
		code = hlk_step_close_inbox(task, "close", &closed);
	return code == HLK_OK && !closed ? HLK_PERMANENT : code;
}

/* The steps whose failure or cancellation is compensated. */
static int deliver(struct hlk_task *task, const struct order *order, char verdict[NAME_BYTES], struct hlk_step *box, struct hlk_step *label)
{
	uint64_t child = 0;
	const struct hlk_race race = { .topics = (const char *const[]){ "veto" }, .topic_count = 1, .children = &child, .child_count = 1 };
	int code = hlk_step_sleep(task, "rest", order->rest_ms);
	if (code == HLK_OK)
		code = approve(task, order, verdict);
	if (code == HLK_OK)
		code = pack(task, order, verdict, box);
	if (code == HLK_OK)
		code = submit(task, "ship", order->name, verdict, &child);
	if (code == HLK_OK)
		code = order->races ? hlk_step_race(task, "shipped", &race, HLK_FOREVER, NULL)
				    : hlk_step_wait(task, "shipped", &child, 1, NULL);
	return code == HLK_OK ? hlk_step_result(task, child, label) : code;
}

/* After a failed step or a cancellation, the library settles the task when the handler returns. */
static void compensate(struct hlk_task *task, const char *order, int cause)
{
	struct hlk_step step;
	uint64_t letter = 0;
	int code = hlk_step_compensate(task, true);
	if (code == HLK_OK)
		code = run(task, order, "refund", &step);
	if (code == HLK_OK)
		code = submit(task, "letter", order, "sorry", &letter);
	if (code == HLK_OK)
		code = hlk_step_receive(task, "refunded", NULL, HLK_FOREVER, NULL);
	if (code == HLK_OK)
		code = hlk_step_wait(task, "apologized", &letter, 1, NULL);
	if (code == HLK_OK && cause == HLK_PERMANENT)
		(void)hlk_fail(task, HLK_PERMANENT, 0, "not approved", -1);
}

static void first_round(struct hlk_task *task, const char *order)
{
	char opening[LINE_BYTES];
	struct hlk_step step;
	if (run(task, order, "open", &step) != HLK_OK)
		return;

	(void)snprintf(opening, sizeof opening, "%s;", (const char *)step.data);
	(void)hlk_step_continue_as_new(task, opening, strlen(opening));
}

static bool passes_marker(struct hlk_task *task)
{
	struct hlk_step marker;
	bool is_patched = false;
	if (hlk_step_patched(task, "card", &is_patched) != HLK_OK)
		return false;

	const char *answer = is_patched ? "true" : "false";
	int code = hlk_step_get(task, "marker", &marker);
	if (code == HLK_STEP_RUN)
		code = hlk_step_put(task, &marker, answer, strlen(answer));
	if (code != HLK_OK || is_true(marker.data) == is_patched)
		return code == HLK_OK;

	(void)hlk_fail(task, HLK_PERMANENT, 0, "the marker has changed", -1);
	return false;
}

static void fulfil_order(struct hlk *client, struct hlk_task *task, void *ctx)
{
	char input[LINE_BYTES], key[HLK_STEP_KEY_BYTES], verdict[NAME_BYTES] = "", result[6 * LINE_BYTES];
	struct hlk_step opening, receipt, box = { .data = "" }, label = { .data = "" }, notice;
	struct order order;
	(void)client, (void)ctx;
	word_of(field(task, "\"order\":", input), order.name);
	order.rest_ms = strtoll(field(task, "\"rest_ms\":", input), NULL, 10);
	order.retry_ms = strtoll(field(task, "\"retry_ms\":", input), NULL, 10);
	order.rounds = is_true(field(task, "\"rounds\":", input));
	order.races = is_true(field(task, "\"races\":", input));

	if (hlk_step_compensate(task, false) != HLK_OK || hlk_step_carried(task, &opening) != HLK_OK)
		return;
	if (order.rounds && opening.size == 0) {
		first_round(task, order.name);
		return;
	}
	if (!passes_marker(task) || run(task, order.name, "charge", &receipt) != HLK_OK)
		return;

	const int code = deliver(task, &order, verdict, &box, &label);
	if (strcmp(verdict, "halt") == 0)
		return;
	if (code == HLK_PERMANENT || code == HLK_STEP_FAILED || code == HLK_CANCELLED)
		compensate(task, order.name, code);
	if (code != HLK_OK || run(task, order.name, "notify", &notice) != HLK_OK || hlk_step_key(task, "charge", key) != HLK_OK)
		return;

	(void)snprintf(result, sizeof result, "\"%.*s%s;%s;%s;%s;%s\"", (int)opening.size, (const char *)opening.data,
		       (const char *)receipt.data, (const char *)box.data, (const char *)label.data, (const char *)notice.data, key);
	(void)hlk_complete(task, result, strlen(result));
}

static void *serve(void *options)
{
	struct hlk *client;
	struct hlk_error error;
	if (hlk_connect(NULL, HLK_FOREVER, &client, &error) == HLK_OK && hlk_worker_run(client, options, 0) != HLK_OK)
		error = *hlk_last_error(client);
	(void)fprintf(stderr, "orders: the worker has stopped: %s\n", error.text);
	_Exit(1);
}

int main(int argc, char **argv)
{
	static struct hlk_serve_options ship = { .type = "c.ship", .task = ship_order };
	static struct hlk_serve_options fulfil = { .type = "c.fulfil", .task = fulfil_order };
	pthread_t shipper;
	if (argc != 2 || setvbuf(stdout, NULL, _IOLBF, 0) != 0)
		return 2;

	generation = argv[1];
	if (pthread_create(&shipper, NULL, serve, &ship) != 0)
		return 1;
	serve(&fulfil);
}
