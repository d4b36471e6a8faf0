/* broker/typeindex/type_class.c: sorts types into the classes that permission rules can tell apart. See type_index.h.
 *
 * A rule's target is a name or a prefix, so the most specific target that matches a name determines all others that do. There may be any
 * number of types, but the number of classes depends only on the rules. */
#include "type_index_impl.h"

#include "broker/state/access.h"
#include "broker/state/hash.h"
#include "broker/state/types.h"

enum { CLASS_UNKNOWN = 1, RULE_BITS = 11 };
_Static_assert(RULES_MAX < 1 << RULE_BITS, "a class has the numbers of four rules");

/* The revision also grows with tokens and principals. Those leave the classes as they are, hence the digest. */
__attribute__((noinline)) static void read_rules(struct type_index *x)
{
	const struct access_counts counts = access_counts(x->access);
	uint64_t generation = types_generation(x->types), digest = x->seed;
	x->rules.exist = false;
	for (uint32_t i = 0; i < counts.rules; i++) {
		struct access_info rule;
		access_rule(x->access, i, &rule);
		digest = bytes_hash(rule.name, bytes_hash(rule.vnet, bytes_hash(rule.target, digest + 2 * (uint64_t)rule.verbs + rule.deny)));
		x->rules.exist = x->rules.exist || (rule.deny && (rule.verbs & ACCESS_TASK_VERBS) != 0 && !span_eq(rule.target, span_str("*")));
	}
	x->rules.version += x->rules.version == 0 || x->rules.digest != digest || x->rules.generation != generation;
	x->rules.revision = counts.revision;
	x->rules.generation = generation;
	x->rules.digest = digest;
}

static void look_at_rules(struct type_index *x)
{
	if (x->rules.version == 0 || x->rules.revision != access_counts(x->access).revision || x->rules.generation != types_generation(x->types))
		read_rules(x);
}

uint64_t type_classes_version(struct type_index *x)
{
	look_at_rules(x);
	return x->rules.version;
}

bool type_rules_exist(struct type_index *x)
{
	look_at_rules(x);
	return x->rules.exist;
}

/* 1 + the index of the first rule with the most specific target that matches, or 0. */
static uint64_t closest_rule(const struct access *access, struct span name)
{
	uint32_t count = access_counts(access).rules, best = 0;
	size_t best_length = 0;
	for (uint32_t i = 0; i < count; i++) {
		struct access_info rule;
		access_rule(access, i, &rule);
		if (!access_pattern_matches(rule.target, name))
			continue;
		size_t length = rule.target.data[rule.target.len - 1] == '*' ? rule.target.len : SIZE_MAX;
		if (length > best_length) {
			best = i + 1;
			best_length = length;
		}
	}
	return best;
}

uint64_t type_class(struct type_index *x, const struct task_type *type)
{
	if (!type)
		return CLASS_UNKNOWN;
	struct type_entry *entry = (void *)(uintptr_t)type; /* its first member */
	if (entry->class_version == type_classes_version(x))
		return entry->class;
	const struct span names[] = { type->name, type->resolved, types_resolve(x->types, type->name), types_resolve(x->types, type->resolved) };
	uint64_t submitted = closest_rule(x->access, type->name);
	entry->class = 1;
	for (size_t i = 0; i < COUNT_OF(names); i++)
		entry->class = entry->class << RULE_BITS | (span_eq(names[i], type->name) ? submitted : closest_rule(x->access, names[i]));
	entry->class_version = x->rules.version;
	return entry->class;
}
