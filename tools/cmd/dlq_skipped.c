/* tools/cmd/dlq_skipped.c: see dlq_skipped.h. */
#include "dlq_skipped.h"

#include "served.h"
#include "wire/base/cause.h"
#include "wire/base/limits.h"

enum { LISTED_MAX = 100, SAID_MAX = 20, PAGE_TASKS = 1000 };

static void add(struct skipped *skipped, uint64_t task, const char *reason, const char *text)
{
	skipped->count++;
	if (!skipped->first)
		skipped->first = json_array();
	if (json_array_size(skipped->first) < LISTED_MAX)
		(void)json_array_append_new(skipped->first,
					    json_pack("{sossss}", "id", cli_integer(task), "hold_reason", reason, "hold_text", text));
}

/* Notes the unique key of the row. Returns true if an earlier row had it. */
static bool repeats_unique_key(struct skipped *skipped, const struct hlk_task_row *row)
{
	if (!row->options || !row->options->unique)
		return false;

	/* A key belongs to a submitter and a type, whose names have no spaces. */
	char name[3 * (LIMIT_NAME_BYTES + 1)];
	(void)snprintf(name, sizeof name, "%s %s %s", row->principal, row->type, row->options->unique);
	if (json_object_get(skipped->unique_keys, name))
		return true;

	if (!skipped->unique_keys)
		skipped->unique_keys = json_object();
	(void)json_object_set_new_nocheck(skipped->unique_keys, name, json_true());
	return false;
}

bool skipped_take(struct skipped *skipped, const struct hlk_task_row *row)
{
	if (row->hold_reason[0])
		add(skipped, row->task, row->hold_reason, row->hold_text);
	else if (repeats_unique_key(skipped, row))
		add(skipped, row->task, reason_name(REASON_UNIQUE_KEY_TAKEN), "another dead letter with its unique key goes first");
	else
		return false;
	return true;
}

struct search {
	struct skipped *skipped;
	const char *type;
	int code;
};

static void take_if_selected(const struct hlk_task_row *row, void *ctx)
{
	const struct search *search = ctx;
	const bool has_type = !search->type || strcmp(search->type, row->type) == 0;
	const bool has_code = search->code == 0 || search->code == row->code;
	if (has_type && has_code)
		(void)skipped_take(search->skipped, row);
}

void skipped_find(struct cli *cli, struct skipped *skipped, const char *queue, const char *type, int code)
{
	struct search search = { skipped, type, code };
	uint64_t cursor = 0;
	int outcome;
	do
		outcome = hlk_dlq_held(cli->client, queue, PAGE_TASKS, &cursor, take_if_selected, &search);
	while (outcome == HLK_OK && cursor != 0);

	if (outcome != HLK_OK)
		cli_say("warning: cannot list the dead letters that the redrive leaves alone: %s", hlk_last_error(cli->client)->text);
}

static void say_skipped(const struct skipped *skipped, const char *queue)
{
	const size_t said = MIN_OF(json_array_size(skipped->first), (size_t)SAID_MAX);
	for (size_t i = 0; i < said; i++) {
		const json_t *row = json_array_get(skipped->first, i);
		cli_say("task %lld stays a dead letter: %s", (long long)json_integer_value(json_object_get(row, "id")),
			cli_text(row, "hold_text"));
	}

	if (skipped->count > said)
		cli_say("so do %llu more; list them with hillock dlq ls %s --held", (unsigned long long)(skipped->count - said), queue);
	cli_say("check each of them with hillock task show, and then use hillock task retry or hillock dlq rm");
}

void skipped_report(struct skipped *skipped, const char *queue, json_t *answer)
{
	if (skipped->count > 0 && !served)
		say_skipped(skipped, queue);
	if (skipped->count > 0 && answer) {
		cli_set(answer, "skipped", cli_integer(skipped->count));
		cli_set(answer, "skipped_tasks", skipped->first ? json_incref(skipped->first) : json_array());
	}

	skipped_free(skipped);
}

void skipped_free(struct skipped *skipped)
{
	json_decref(skipped->first);
	json_decref(skipped->unique_keys);
	*skipped = (struct skipped){ .count = 0 };
}
