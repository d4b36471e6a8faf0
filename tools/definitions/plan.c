/* tools/definitions/plan.c: computes the final set, finds the differences and sorts the steps. See plan.h. */
#include "plan_impl.h"

#include "clientlib/client/flow_options.h"
#include "clientlib/client/login.h"

#include <stdarg.h>

static struct change *newest_change(const struct plan *plan)
{
	return plan_change(plan, plan_change_count(plan) - 1);
}

struct step *plan_add(struct plan *plan, uint32_t phase, enum verb verb, struct span name)
{
	struct change *change = newest_change(plan);
	const struct step step = {
		.phase = phase, .order = plan_step_count(plan), .change = plan_change_count(plan) - 1,
		.vnet = def_vnet(change->kind, change->after ? change->after : change->before),
		.request = { .verb = (uint16_t)verb, .name = text_keep(plan->memory, name), .settings = QUEUE_SETTINGS_UNSET },
	};
	change->steps++;
	buf_append(&plan->steps, &step, sizeof step);
	return plan_step(plan, step.order);
}

struct span plan_keep(struct plan *plan, struct buf *bytes)
{
	struct span kept = text_keep(plan->memory, buf_span(bytes));
	buf_free(bytes);
	return kept;
}

void plan_note(struct plan *plan, const char *format, ...)
{
	va_list list;
	va_start(list, format);
	(void)json_array_append_new(plan->notes, json_vsprintf(format, list));
	va_end(list);
}

struct problems *plan_about(struct plan *plan, enum def_kind kind, const json_t *object)
{
	(void)snprintf(plan->problems->place, sizeof plan->problems->place, "%s", object ? def_label(kind, object).text : "");
	return plan->problems;
}

bool plan_field_differs(const json_t *a, const json_t *b, const char *field)
{
	const json_t *x = json_object_get(a, field), *y = json_object_get(b, field);
	return (x || y) && !json_equal(x, y);
}

/* A new reference to the form in which both sides are compared: a queue's setting at the broker's default counts as not set. */
static json_t *comparable(const struct plan *plan, enum def_kind kind, json_t *object)
{
	struct def def;
	if (kind != DEF_QUEUE || !object)
		return json_incref(object);
	def_load(&def, kind, object);
	def_omit_settings(&def, &plan->snapshot->defaults, &plan->snapshot->defaults);
	json_t *result = def_write(&def);
	def_free(&def);
	return result;
}

/* An older broker would ignore the options of flow control, and the newer ways to log in. */
static void check_support(struct plan *plan, uint32_t first_step)
{
	struct hlk *client = plan->remote->cli->client;
	for (uint32_t i = first_step; client && i < plan_step_count(plan); i++)
		if (request_supported(client, &plan_step(plan, i)->request) != HLK_OK) {
			(void)problem(plan->problems, "%s", hlk_last_error(client)->text);
			return;
		}
}

static void add_change(struct plan *plan, enum def_kind kind, const char *key)
{
	static void (*const steps_of[DEF_KINDS])(struct plan *, const struct def *, const struct def *) = {
		[DEF_TYPE] = type_steps, [DEF_QUEUE] = queue_steps, [DEF_BINDING] = route_steps, [DEF_SUBSCRIPTION] = route_steps,
		[DEF_SCHEDULE] = schedule_steps, [DEF_PRINCIPAL] = principal_steps, [DEF_RULE] = rule_steps, [DEF_BLOCK] = block_steps,
	};
	struct change change = { .kind = kind, .before = comparable(plan, kind, json_object_get(plan->snapshot->defs.of[kind], key)),
				 .after = comparable(plan, kind, json_object_get(plan->final.of[kind], key)) };
	struct def before, after;
	if (kind == DEF_PRINCIPAL && change.after)
		tokens_compare(plan, &change);
	if (json_equal(change.before, change.after)) {
		json_decref(change.before);
		json_decref(change.after);
		return;
	}
	if (kind == DEF_QUEUE && !change.after)
		change.tasks = json_object_get(plan->snapshot->tasks, key);
	buf_append(&plan->changes, &change, sizeof change);
	def_load(&before, kind, change.before);
	def_load(&after, kind, change.after);
	(void)plan_about(plan, kind, change.after ? change.after : change.before);
	uint32_t first_step = plan_step_count(plan);
	if (!change.after || def_check(&after, plan->problems)) /* which loads the zone of a schedule */
		steps_of[kind](plan, change.before ? &before : NULL, change.after ? &after : NULL);
	check_support(plan, first_step);
	def_free(&before);
	def_free(&after);
}

static void add_changes(struct plan *plan, enum def_kind kind)
{
	json_t *both = json_copy(plan->final.of[kind]);
	(void)json_object_update(both, plan->snapshot->defs.of[kind]);
	const char **keys = defs_sorted(both);
	for (const char **key = keys; *key; key++)
		add_change(plan, kind, *key);
	free(keys);
	json_decref(both);
}

static int compare_steps(const void *x, const void *y)
{
	const struct step *a = x, *b = y;
	int vnets = a->vnet && b->vnet ? strcmp(a->vnet, b->vnet) : 0;
	if (vnets != 0)
		return vnets;
	return a->phase != b->phase ? (a->phase > b->phase) - (a->phase < b->phase) : (a->order > b->order) - (a->order < b->order);
}

bool plan_make(struct plan *plan)
{
	plan->notes = json_array();
	plan->memory = json_array();
	plan->type_names = json_object();
	plan->new_tokens = json_object();
	for (enum def_kind kind = 0; kind < DEF_KINDS; kind++) {
		plan->final.of[kind] = json_object();
		if (!plan->prune || !plan->wanted->of[kind])
			(void)json_object_update(plan->final.of[kind], plan->snapshot->defs.of[kind]);
		(void)json_object_update(plan->final.of[kind], plan->wanted->of[kind]);
	}
	types_check_final(plan);
	vnets_check_final(plan);
	access_check_final(plan);
	if (plan->problems->count > 0)
		return false;
	for (enum def_kind kind = 0; kind < DEF_KINDS; kind++)
		if (plan->wanted->of[kind])
			add_changes(plan, kind);
	if (plan->steps.len > 0)
		qsort(plan->steps.data, plan_step_count(plan), sizeof(struct step), compare_steps);
	return plan->problems->count == 0;
}

void plan_free(struct plan *plan)
{
	for (uint32_t i = 0; i < plan_change_count(plan); i++) {
		json_decref(plan_change(plan, i)->before);
		json_decref(plan_change(plan, i)->after);
	}
	defs_free(&plan->final);
	buf_free(&plan->changes);
	buf_free(&plan->steps);
	json_decref(plan->notes);
	json_decref(plan->memory);
	json_decref(plan->type_names);
	json_decref(plan->new_tokens);
}
