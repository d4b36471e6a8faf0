/* tools/definitions/plan_types.c: plans the changes of types. The registry can only add to a type, so a type that loses its schema,
 * parent or `answers` is removed and registered again. */
#include "plan_impl.h"

#include "wire/schema/schema_json.h"

static json_t *type_named(json_t *types, const char *name)
{
	return json_object_get(types, def_name_key(name).text);
}

/* The number of ancestors, at most TYPE_DEPTHS. */
static uint32_t depth_of(json_t *types, const json_t *type)
{
	uint32_t depth = 0;
	while (depth < TYPE_DEPTHS && (type = type_named(types, cli_text(type, "parent"))) != NULL)
		depth++;
	return depth;
}

static void claim_name(struct plan *plan, json_t *type, const char *name)
{
	const json_t *other = json_object_get(plan->type_names, name);
	if (other)
		(void)problem(plan_about(plan, DEF_TYPE, type), "\"%s\" is already a name or an alias of type \"%s\"", name, cli_text(other, "name"));
	else
		cli_set(plan->type_names, name, json_incref(type));
}

static void check_parent(struct plan *plan, const json_t *type)
{
	const char *parent = cli_text(type, "parent");
	const json_t *found = json_object_get(plan->type_names, parent);
	if (!parent[0])
		return;
	struct problems *problems = plan_about(plan, DEF_TYPE, type);
	if (!found)
		(void)problem(problems, "parent: type \"%s\" is not in the file%s", parent, plan->prune ? "" : " or on the broker");
	else if (strcmp(cli_text(found, "name"), parent) != 0)
		(void)problem(problems, "parent: \"%s\" is an alias; write \"%s\"", parent, cli_text(found, "name"));
	else if (depth_of(plan->final.of[DEF_TYPE], type) == TYPE_DEPTHS)
		(void)problem(problems, "parent: its ancestors form a cycle, or there are more than %d", TYPE_DEPTHS - 1);
}

void types_check_final(struct plan *plan)
{
	const char *key;
	json_t *type;
	json_object_foreach(plan->final.of[DEF_TYPE], key, type) {
		const json_t *aliases = json_object_get(type, "aliases");
		claim_name(plan, type, cli_text(type, "name"));
		for (size_t i = 0; i < json_array_size(aliases); i++)
			claim_name(plan, type, json_string_value(json_array_get(aliases, i)));
	}
	json_object_foreach(plan->wanted->of[DEF_TYPE], key, type)
		check_parent(plan, type);
}

static bool has_alias(const struct def *def, struct span alias)
{
	for (uint32_t i = 0; def && i < def->type.alias_count; i++)
		if (span_eq(def->type.aliases[i], alias))
			return true;
	return false;
}

static void check_compatible(struct plan *plan, const struct type_info *before, const struct type_info *after)
{
	struct compiled from = { NULL, NULL }, to = { NULL, NULL };
	char why[256] = "one schema is for FlatBuffers, the other for JSON";
	bool good = compiled_init(&from, before, why) && compiled_init(&to, after, why) &&
		    (from.json && to.json ? json_schema_diff_new(from.json, to.json, NULL, why) == ERR_OK
					  : from.flat && to.flat && schema_diff(from.flat, to.flat, NULL, why) == ERR_OK);
	if (!good)
		(void)problem(plan->problems, "schema: not compatible with the registered one: %s. Use a new type name, or remove the type first "
			      "with hillock type rm", why);
	compiled_free(&from);
	compiled_free(&to);
}

/* Reports it if that would lose more than the file asks for. */
static bool needs_replacing(struct plan *plan, const struct def *before, const struct def *after)
{
	const struct type_info *from = &before->type, *to = &after->type;
	const char *name = (const char *)after->name.data, *key;
	const char *lost = from->schema.len && !to->schema.len ? "schema" : from->parent.len && !to->parent.len ? "parent" :
			   from->answers && !to->answers ? "answers" : NULL;
	json_t *other;
	bool is_parent = false;
	if (!lost)
		return false;
	json_object_foreach(plan->snapshot->defs.of[DEF_TYPE], key, other)
		is_parent = is_parent || strcmp(cli_text(other, "parent"), name) == 0;
	if (is_parent || (to->policy != TYPE_OPEN && json_object_get(plan->snapshot->old_fingerprints, def_name_key(name).text)))
		(void)problem(plan->problems, "%s: removing it means registering the type again, but %s. Use hillock type rm first", lost,
			      is_parent ? "other types have it as their parent" : "that drops the fingerprints of its earlier schemas");
	return true;
}

static void add_register(struct plan *plan, uint32_t phase, struct span name, const struct type_info *spec)
{
	struct buf bytes = { NULL, 0, 0 };
	type_info_encode(&bytes, spec);
	plan_add(plan, phase, VERB_TYPE_REGISTER, name)->request.spec = plan_keep(plan, &bytes);
}

static void add_type(struct plan *plan, const struct def *before, const struct def *after)
{
	const struct change *change = plan_change(plan, plan_change_count(plan) - 1);
	uint32_t phase = STEP_TYPE + depth_of(plan->final.of[DEF_TYPE], change->after);
	struct type_info spec = after->type;
	bool new_schema = plan_field_differs(change->before, change->after, "schema") || plan_field_differs(change->before, change->after, "root");
	bool replace = before && needs_replacing(plan, before, after);
	if (before && before->type.answers && spec.answers && before->type.answers != spec.answers)
		(void)problem(plan->problems, "answers: it is \"%s\" on the broker and cannot change", type_answers_name(before->type.answers));
	if (before && new_schema && before->type.schema.len > 0 && spec.schema.len > 0)
		check_compatible(plan, &before->type, &spec);
	if (replace)
		plan_add(plan, phase, VERB_TYPE_REMOVE, after->name)->no_retry = true;
	if (!new_schema && !replace)
		spec.schema = spec.root = span_of(NULL, 0);
	else if (spec.root.len == 0 && schema_is_json(spec.schema))
		spec.root = span_str("#"); /* an empty root would keep the old one */
	spec.alias_count = 0;
	add_register(plan, phase, after->name, &spec);
	for (uint32_t i = 0; i < after->type.alias_count; i++) {
		const struct type_info alias = { .policy = TYPE_POLICY_UNSET, .aliases = { after->type.aliases[i] }, .alias_count = 1 };
		bool had = has_alias(before, alias.aliases[0]);
		if (!had || replace)
			add_register(plan, had ? phase : STEP_ALIAS_ADD, after->name, &alias);
	}
}

void type_steps(struct plan *plan, const struct def *before, const struct def *after)
{
	json_t *registered = plan->snapshot->defs.of[DEF_TYPE];
	for (uint32_t i = 0; before && i < before->type.alias_count; i++) {
		struct span alias = before->type.aliases[i];
		if (after ? !has_alias(after, alias) : json_object_get(plan->type_names, (const char *)alias.data) != NULL)
			(void)plan_add(plan, STEP_ALIAS_REMOVE, VERB_TYPE_REMOVE, alias);
	}
	if (after) {
		add_type(plan, before, after);
		return;
	}
	uint32_t depth = depth_of(registered, type_named(registered, (const char *)before->name.data));
	(void)plan_add(plan, STEP_ALIAS_ADD - 1 - MIN_OF(depth, TYPE_DEPTHS - 1u), VERB_TYPE_REMOVE, before->name);
}
