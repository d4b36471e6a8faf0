/* tools/cmd/dlq_skipped.c: see dlq_skipped.h. */
#include "dlq_skipped.h"

#include "served.h"

enum { LISTED_MAX = 100, SAID_MAX = 20, PAGE_TASKS = 1000 };

bool skipped_take(struct skipped *skipped, const struct hlk_task_row *row)
{
	if (!row->hold_reason[0])
		return false;

	skipped->count++;
	if (!skipped->first)
		skipped->first = json_array();
	if (json_array_size(skipped->first) < LISTED_MAX)
		(void)json_array_append_new(skipped->first, json_pack("{sossss}", "id", cli_integer(row->task), "hold_reason",
								      row->hold_reason, "hold_text", row->hold_text));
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

	json_decref(skipped->first);
	*skipped = (struct skipped){ .count = 0 };
}
