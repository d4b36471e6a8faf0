/* tools/definitions/report.c: see report.h. Values are printed as ASCII JSON, so no name can control the terminal. */
#include "report.h"

#include "tools/cmd/output/outlet.h"

enum action { ACTION_CREATE, ACTION_UPDATE, ACTION_REMOVE, ACTIONS };
enum status { STATUS_PLANNED, STATUS_APPLIED, STATUS_PARTLY, STATUS_FAILED, STATUS_UNKNOWN, STATUS_NOT_APPLIED, STATUSES };
static const char *const actions[ACTIONS] = { "create", "update", "remove" };
static const char *const statuses[STATUSES] = { "planned", "applied", "partly applied", "failed", "unknown", "not applied" };

static enum action action_of(const struct change *change)
{
	return !change->before ? ACTION_CREATE : change->after ? ACTION_UPDATE : ACTION_REMOVE;
}

static enum status status_of(const struct change *change, bool dry_run)
{
	if (dry_run)
		return STATUS_PLANNED;
	if (change->done == change->steps)
		return STATUS_APPLIED;
	return change->unknown ? STATUS_UNKNOWN : change->done > 0 ? STATUS_PARTLY : change->error ? STATUS_FAILED : STATUS_NOT_APPLIED;
}

static void print_value(const json_t *value)
{
	struct buf text = { NULL, 0, 0 };
	if (value)
		text_dump(&text, value, JSON_ENSURE_ASCII);
	(void)fprintf(outlet_stream(), "%.*s", value ? (int)text.len : INT32_MAX, value ? (const char *)text.data : "(default)");
	buf_free(&text);
}

static void print_fields(const struct change *change)
{
	const char *field;
	json_t *value, *both = json_object();
	(void)json_object_update(both, change->before);
	(void)json_object_update(both, change->after);
	json_object_foreach(both, field, value) {
		const json_t *before = json_object_get(change->before, field), *after = json_object_get(change->after, field);
		if (def_identifies(change->kind, field) || json_equal(before, after))
			continue;
		(void)fprintf(outlet_stream(), "    %s: ", field);
		print_value(change->before ? before : after);
		if (change->before && change->after) {
			(void)fputs(" -> ", outlet_stream());
			print_value(after);
		}
		(void)fputc('\n', outlet_stream());
	}
	json_decref(both);
}

/* `mixed`: not all changes have the same status, so each shows its own. */
static void print_change(const struct change *change, enum status status, bool mixed)
{
	FILE *out = outlet_stream();
	(void)fprintf(out, "%c %s", "+~-"[action_of(change)], def_label(change->kind, change->after ? change->after : change->before).text);
	if (mixed)
		(void)fprintf(out, "  [%s]", statuses[status]);
	(void)fputc('\n', out);
	if (change->error)
		(void)fprintf(out, "    error: %s\n", change->error);
	print_fields(change);
	if (change->tasks) {
		(void)fputs("    with its tasks: ", out);
		print_value(change->tasks);
		(void)fputc('\n', out);
	}
}

struct totals { uint32_t actions[ACTIONS], statuses[STATUSES]; bool incomplete; };

static void print_diff(struct cli *cli, const struct plan *plan, const struct totals *t, bool dry_run, const char *token)
{
	for (uint32_t i = 0; i < plan_change_count(plan); i++)
		print_change(plan_change(plan, i), status_of(plan_change(plan, i), dry_run), t->incomplete);
	if (plan_change_count(plan) == 0)
		output_note(&cli->out, "no changes");
	else if (t->incomplete)
		output_note(&cli->out, "stopped: %u applied, %u partly applied, %u failed, %u unknown, %u not applied", t->statuses[STATUS_APPLIED],
			    t->statuses[STATUS_PARTLY], t->statuses[STATUS_FAILED], t->statuses[STATUS_UNKNOWN], t->statuses[STATUS_NOT_APPLIED]);
	else
		output_note(&cli->out, dry_run ? "dry run: %u to create, %u to update, %u to remove" : "%u created, %u updated, %u removed",
			    t->actions[ACTION_CREATE], t->actions[ACTION_UPDATE], t->actions[ACTION_REMOVE]);
	if (token)
		output_note(&cli->out, "token of %s: %s", plan->first_admin, token);
}

static json_t *change_json(const struct change *change, enum status status)
{
	return json_pack("{sssssssO?sO?sO*ss*}", "action", actions[action_of(change)], "kind", def_noun(change->kind), "status", statuses[status],
			 "before", change->before, "after", change->after, "tasks", change->tasks, "error", change->error);
}

static void print_json(struct cli *cli, const struct plan *plan, const struct totals *t, bool dry_run, const char *token)
{
	json_t *changes = json_array();
	for (uint32_t i = 0; i < plan_change_count(plan); i++)
		ENSURE(json_array_append_new(changes, change_json(plan_change(plan, i), status_of(plan_change(plan, i), dry_run))) == 0);
	json_t *result = json_pack("{sbsbsosO}", "dry_run", dry_run, "complete", !t->incomplete, "changes", changes, "notes", plan->notes);
	if (token)
		cli_set(result, "token", json_pack("{ssss}", "principal", plan->first_admin, "secret", token));
	output_one(&cli->out, NULL, 0, result);
}

bool plan_report(struct cli *cli, const struct plan *plan, bool dry_run, const char *token)
{
	struct totals t = { .incomplete = false };
	for (uint32_t i = 0; i < plan_change_count(plan); i++) {
		t.actions[action_of(plan_change(plan, i))]++;
		t.statuses[status_of(plan_change(plan, i), dry_run)]++;
	}
	t.incomplete = !dry_run && t.statuses[STATUS_APPLIED] < plan_change_count(plan);
	(cli->out.format == OUTPUT_TABLE ? print_diff : print_json)(cli, plan, &t, dry_run, token);
	return t.statuses[STATUS_APPLIED] + t.statuses[STATUS_PARTLY] + t.statuses[STATUS_UNKNOWN] > 0;
}
