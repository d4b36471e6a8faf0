/* wire/schema/schema_json_diff.c: may one JSON Schema take the place of another? In the flow: registration -> DIFF -> record.
 *
 * 1. Both are walked side by side, through references: names of definitions do not count. A pair that is being compared is taken to
 *    be compatible, which ends recursion; a trial that fails forgets what it took so.
 * 2. Where allowing more inside would allow less outside (not, if, a oneOf whose branches overlap), nothing may change: `exact`.
 * 3. The answer depends on the two texts alone: the log is applied by it. */
#include "schema_json_impl.h"

#include <stdarg.h>

enum { WORK = 4 << 20, PAIR_WORK = 32, LINES_MAX = 8192 };

struct pair { uint32_t before, after, exact; };

struct diff {
	json_t *seen;
	struct buf pairs; /* the keys of `seen`, in order */
	struct buf *lines;
	char *text;
	int64_t work;
	size_t depth, refusals;
	bool trial, tracks, keeps_null;
};

static void compare(struct diff *d, const struct js_node *a, const struct js_node *b, bool exact);

static bool spend(struct diff *d, size_t steps)
{
	d->work -= (int64_t)steps;
	return d->work >= 0;
}

PRINTF_LIKE(4, 5)
static void report(struct diff *d, bool refused, const struct js_node *n, const char *format, ...)
{
	const bool first = refused && d->refusals == 0;
	const bool listed = d->lines && d->lines->len < LINES_MAX;
	if (refused)
		d->refusals++;

	if (!spend(d, PAIR_WORK) || d->trial)
		return;
	if (!first && !listed)
		return;

	char line[258]; /* the mark and its space, and then the 256 bytes of d->text */
	va_list args;
	size_t at = (size_t)snprintf(line, sizeof line, "%c %s: ", refused ? '!' : '+', js_place(n).at);
	va_start(args, format);
	(void)vsnprintf(line + at, sizeof line - at, format, args);
	va_end(args);

	if (first)
		(void)snprintf(d->text, 256, "%s", line + 2);
	if (listed) {
		buf_append(d->lines, line, strlen(line));
		buf_append(d->lines, "\n", 1);
	}
}

static void changed(struct diff *d, bool refused, const struct js_node *n, const char *name, const json_t *from, const json_t *to)
{
	if (d->trial)
		d->refusals += refused;
	else if (spend(d, 256 + (json_string_length(from) + json_string_length(to)) / 8))
		report(d, refused, n, "%s changes from %s to %s", name, js_shown(from).at, js_shown(to).at);
}

static bool same(struct diff *d, json_t *a, json_t *b)
{
	if (!a || !b)
		return a == b;

	struct buf x = { NULL, 0, 0 };
	struct buf y = { NULL, 0, 0 };
	bool equal = spend(d, js_canonical(a, &x) + js_canonical(b, &y)) && span_eq(buf_span(&x), buf_span(&y));
	buf_free(&x);
	buf_free(&y);
	return equal;
}

static bool is_wrapper(const struct js_node *n)
{
	if (n->rule_count != 1)
		return false;
	return (n->at[KW_REF] || n->at[KW_ALL_OF]) && n->rules[0].count == 1;
}

/* Behind references, and the allOf of one that older generators wrap them in. */
static const struct js_node *target(struct diff *d, const struct js_node *n)
{
	while (is_wrapper(n) && spend(d, 1))
		n = n->rules[0].children[0];
	return n;
}

/* The node's anyOf, else its oneOf, else its allOf, or NULL. */
static const struct js_rule *branches_of(const struct js_node *n)
{
	if (n->at[KW_ANY_OF])
		return js_rule_of(n, KW_ANY_OF);
	return js_rule_of(n, n->at[KW_ONE_OF] ? KW_ONE_OF : KW_ALL_OF);
}

/* Does `nullable` stand anywhere on the way to the target, or does the target take null without it? */
static bool takes_null(struct diff *d, const struct js_node *n, bool without_nullable)
{
	const struct js_node *end = target(d, n);
	while (n != end && !n->nullable)
		n = n->rules[0].children[0];
	if (n->nullable || !without_nullable)
		return n->nullable;

	const struct js_rule *r = branches_of(n);
	bool branch_allows = !r;
	for (size_t i = 0; r && i < r->count && spend(d, 1); i++)
		branch_allows = branch_allows || (target(d, r->children[i])->types & JS_NULL);

	const bool type_allows = n->types & JS_NULL;
	const bool values_allow = !n->values || (n->value_types & JS_NULL);
	return branch_allows && type_allows && values_allow;
}

/* The first member of a set that is in the other one, or that is not. */
static const json_t *first_member(struct diff *d, json_t *set, const json_t *other, bool inside)
{
	for (void *it = json_object_iter(set); it; it = json_object_iter_next(set, it)) {
		const size_t key_len = json_object_iter_key_len(it);
		if (!spend(d, 1 + key_len / 16))
			break;

		const bool is_in_other = json_object_getn(other, json_object_iter_key(it), key_len) != NULL;
		if (is_in_other == inside)
			return json_object_iter_value(it);
	}
	return NULL;
}

static void compare_sets(struct diff *d, const struct js_node *n, const char *name, json_t *a, json_t *b, bool exact)
{
	const json_t *gone = first_member(d, a, b, false);
	const json_t *added = first_member(d, b, a, false);

	if (gone)
		report(d, true, n, "%s loses %s", name, d->trial ? "" : js_shown(gone).at);
	if (added)
		report(d, exact, n, "%s gains %s", name, d->trial ? "" : js_shown(added).at);
}

/* ---- unions ---- */

static bool values_apart(struct diff *d, const struct js_node *a, const struct js_node *b)
{
	if (!(a->types & b->types))
		return true;
	return a->values && b->values && !first_member(d, a->values, b->values, true);
}

/* By type, by value, or by a tag. The tag need not be required: one that has a default is written all the same. */
static bool apart(struct diff *d, const struct js_node *a, const struct js_node *b)
{
	const struct js_rule *properties = js_rule_of(a, KW_PROPERTIES);
	const struct js_rule *required = js_rule_of(a, KW_REQUIRED);

	for (size_t i = 0; properties && i < properties->count; i++) {
		const struct js_node *x = properties->children[i];
		if (!spend(d, 1 + strlen(x->key) / 16))
			break;

		const struct js_node *y = js_child(js_rule_of(b, KW_PROPERTIES), x->key);
		if (!y || !values_apart(d, target(d, x), target(d, y)))
			continue;

		const bool is_always_written =
			json_object_get(x->source, "default") || (required && json_object_get(required->index, x->key));
		if (is_always_written)
			return true;
	}
	return values_apart(d, a, b);
}

static bool all_apart(struct diff *d, const struct js_rule *r)
{
	for (size_t i = 0; i < r->count && !r->constants; i++)
		for (size_t k = 0; k < i; k++)
			if (!spend(d, 1) || !apart(d, target(d, r->children[i]), target(d, r->children[k])))
				return false;
	return true;
}

static bool try_pair(struct diff *d, const struct js_node *a, const struct js_node *b)
{
	const struct diff saved = *d;
	d->trial = true;
	d->refusals = 0;
	compare(d, a, b, false);

	/* A pair in `seen` counts as compatible, so a failed trial takes out those that it has added. */
	const bool good = d->refusals == 0;
	while (!good && d->pairs.len > saved.pairs.len) {
		d->pairs.len -= sizeof(struct pair);
		(void)json_object_deln(d->seen, (const char *)d->pairs.data + d->pairs.len, sizeof(struct pair));
	}

	d->trial = saved.trial;
	d->refusals = saved.refusals;
	return good;
}

/* Each branch must live on, at any position. */
static void compare_branches(struct diff *d, const struct js_node *n, const struct js_rule *a, const struct js_rule *b)
{
	size_t next = 0; /* the search begins after the previous match, so branches in the same order take one trial each */
	for (size_t i = 0; i < a->count && !(d->trial && d->refusals); i++) {
		size_t k = 0;
		while (k < b->count && !try_pair(d, a->children[i], b->children[(next + k) % b->count]))
			k++;

		const bool has_match = k < b->count;
		if (!has_match && (d->trial || b->count < a->count))
			report(d, true, a->children[i], "is removed");
		else if (!has_match) /* once more outside a trial, which reports the differences */
			compare(d, a->children[i], b->children[next % b->count], false);
		next += k + 1;
	}

	if (b->count > a->count)
		report(d, false, n, "%s has more branches", b->name);
}

/* ---- rules ---- */

static bool allows_all(const struct js_node *n)
{
	return n->types && !n->rule_count;
}

/* Either may be NULL. */
static void compare_maps(struct diff *d, const struct js_node *old, const struct js_rule *a, const struct js_rule *b, bool exact)
{
	const struct js_rule *rest = js_rule_of(old, old->at[KW_ADDITIONAL] ? KW_ADDITIONAL : KW_OTHER_PROPERTIES);

	for (size_t i = 0; a && i < a->count && spend(d, 1 + strlen(a->children[i]->key) / 16); i++) {
		const struct js_node *now = js_child(b, a->children[i]->key);
		if (now)
			compare(d, a->children[i], now, exact);
		else
			report(d, true, a->children[i], "is removed");
	}

	for (size_t i = 0; b && i < b->count && spend(d, 1 + strlen(b->children[i]->key) / 16); i++) {
		if (js_child(a, b->children[i]->key))
			continue;
		report(d, exact || b->keyword != KW_PROPERTIES, b->children[i], "is new");
		if (rest && rest->children[0]->rule_count) /* the old schema said what a member of this name is */
			compare(d, rest->children[0], b->children[i], exact);
	}
}

/* A rule without schemas in it allows more than it did, or a rule is gone that only restricted. */
static bool looser(const struct diff *d, enum js_keyword k, const struct js_rule *a, const struct js_rule *b)
{
	const bool covers_the_rest = k == KW_ADDITIONAL || k == KW_ITEMS;

	/* A new rule must restrict nothing. */
	if (!a) {
		if (k == KW_UNIQUE)
			return json_is_false(b->value);
		return covers_the_rest && allows_all(b->children[0]);
	}

	/* The ranges below follow JS_KEYWORDS: lower bounds, upper bounds, and then multipleOf, pattern and uniqueItems. */
	if (!b) {
		if (covers_the_rest)
			return !a->children[0]->rule_count && !d->tracks;
		const bool is_plain_limit = k <= KW_UNIQUE || k == KW_MAX_CONTAINS;
		return is_plain_limit || k == KW_NAMES || k == KW_NOT;
	}

	if (k <= KW_MIN_PROPERTIES || k == KW_MIN_CONTAINS)
		return js_number(b->value) < js_number(a->value);
	if (k <= KW_MAX_PROPERTIES || k == KW_MAX_CONTAINS)
		return js_number(b->value) > js_number(a->value);
	if (k == KW_MULTIPLE)
		return js_multiple(a->value, b->value);
	return k == KW_UNIQUE && json_is_false(b->value);
}

/* May the branches be matched in any order, and may there be more of them? */
static bool is_open_union(struct diff *d, enum js_keyword k, const struct js_rule *r)
{
	return k == KW_ANY_OF || (k == KW_ONE_OF && all_apart(d, r));
}

/* Could allowing more inside this rule of `n` allow less outside? See point 2 at the top. */
static bool needs_exact(const struct js_node *n, enum js_keyword k)
{
	if (k == KW_CONTAINS)
		return n->at[KW_MAX_CONTAINS] != 0;
	return k == KW_NOT || k == KW_IF || k == KW_ONE_OF;
}

static void compare_rule(struct diff *d, const struct js_node *old, const struct js_node *n, enum js_keyword k, bool exact)
{
	const struct js_rule *a = js_rule_of(old, k);
	const struct js_rule *b = js_rule_of(n, k);
	const struct js_rule *either = b ? b : a;
	if (!either)
		return;

	json_t *from = a ? a->value : NULL;
	json_t *to = b ? b->value : NULL;
	if (k == KW_REQUIRED) {
		compare_sets(d, n, either->name, a ? a->index : NULL, b ? b->index : NULL, true);
	} else if (either->index) {
		compare_maps(d, old, a, b, exact);
	} else if (!a || !b || !a->children) {
		if (!same(d, from, to))
			changed(d, exact || !looser(d, k, a, b), n, either->name, from, to);
	} else if (!exact && is_open_union(d, k, b)) {
		compare_branches(d, n, a, b);
	} else if (a->count != b->count) {
		report(d, true, n, "%s changes from %zu to %zu schemas%s", b->name, a->count, b->count,
		       k == KW_ONE_OF ? ", and a payload may match two" : "");
	} else {
		exact |= needs_exact(n, k);
		for (size_t i = 0; i < a->count; i++)
			compare(d, a->children[i], b->children[i], exact);
	}
}

static void compare(struct diff *d, const struct js_node *a, const struct js_node *b, bool exact)
{
	/* Reaching the deepest level uses up all the work, so the schemas are refused as too complex. */
	const size_t steps = d->depth == JS_DEPTH_MAX ? WORK : PAIR_WORK;
	if (!spend(d, steps) || (d->trial && d->refusals))
		return;

	json_t *from = json_object_get(a->source, "default");
	json_t *to = json_object_get(b->source, "default");
	if (from && to && !same(d, from, to))
		changed(d, true, b, "default", from, to);
	if (d->keeps_null && takes_null(d, a, false) && !takes_null(d, b, true))
		report(d, true, b, "nullable is removed");

	a = target(d, a);
	b = target(d, b);
	const bool allowed_nothing = !a->types;
	if (allowed_nothing && !exact)
		return;

	const struct pair pair = { a->number, b->number, exact };
	if (js_get(d->seen, span_of(&pair, sizeof pair)))
		return;
	js_put(d->seen, span_of(&pair, sizeof pair), json_null());
	buf_append(&d->pairs, &pair, sizeof pair);

	if (a->types != b->types) {
		bool plain = a->at[KW_TYPE] && b->at[KW_TYPE];
		changed(d, true, b, "type", plain ? a->rules[0].value : a->source, plain ? b->rules[0].value : b->source);
		return;
	}

	if (a->values && b->values)
		compare_sets(d, b, "enum", a->values, b->values, exact);
	else if (a->values || b->values)
		report(d, exact || b->values, b, "enum or const is %s", b->values ? "new" : "gone");

	d->depth++;
	for (enum js_keyword k = KW_MINIMUM; k < KW_COUNT; k++)
		compare_rule(d, a, b, k, exact);
	d->depth--;
}

static enum err diff_all(const struct json_schema *before, const struct json_schema *after, bool keeps_null, struct buf *lines,
			 char text[256])
{
	const bool same_text = span_eq(json_schema_bytes(before), json_schema_bytes(after));
	if (same_text && strcmp(before->root_name, after->root_name) == 0)
		return ERR_OK;

	struct diff d = {
		.seen = json_object(),
		.lines = lines,
		.text = text,
		.work = WORK,
		.tracks = after->tracks,
		.keeps_null = keeps_null,
	};
	compare(&d, before->root, after->root, false);

	if (d.work < 0) {
		/* `report` needs work to spend, and only the first refusal sets the text. */
		d.work = WORK;
		d.refusals = 0;
		report(&d, true, after->root, "the schemas are too complex to compare");
	}

	json_decref(d.seen);
	buf_free(&d.pairs);
	return d.refusals ? ERR_INCOMPATIBLE : ERR_OK;
}

enum err json_schema_diff(const struct json_schema *before, const struct json_schema *after, struct buf *lines, char text[256])
{
	return diff_all(before, after, false, lines, text);
}

enum err json_schema_diff_new(const struct json_schema *before, const struct json_schema *after, struct buf *lines, char text[256])
{
	enum err e = diff_all(before, after, false, lines, text);
	if (e != ERR_OK)
		return e;

	/* The second pass also checks `nullable`. It lists nothing, because the first pass has listed the other changes. */
	e = diff_all(before, after, true, NULL, text);
	if (e != ERR_OK && lines) {
		buf_append(lines, "! ", 2);
		buf_append(lines, text, strlen(text));
		buf_append(lines, "\n", 1);
	}
	return e;
}
