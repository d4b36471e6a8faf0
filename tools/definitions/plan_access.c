/* tools/definitions/plan_access.c: plans the changes of principals, rules and blocks.
 *
 * 1. The caller is an administrator after every step. The rule that allows it before, and the one that allows it afterwards, both exist
 *    while any rule that denies is added or removed.
 * 2. A broker that has an enabled administrator keeps one, and --prune keeps one that has credentials.
 * 3. The first principal ends all anonymous sessions. An anonymous caller therefore creates an administrator with a token, in one
 *    request, and continues as that principal. */
#include "plan_impl.h"

#include <unistd.h>

/* ---- who is an administrator ---- */

struct admin_rule { const char *key; struct span principal, vnet; uint64_t weight; bool deny; };

/* Those that decide about `admin` on everything, as an array of struct admin_rule. */
static struct buf admin_rules(json_t *rules)
{
	struct buf found = { NULL, 0, 0 };
	const char *key;
	json_t *object;
	struct def def;
	json_object_foreach(rules, key, object) {
		def_load(&def, DEF_RULE, object);
		def.access.vnet = def.vnet;
		const struct admin_rule rule = {
			.key = key,
			.principal = span_str(cli_text(object, "principal")),
			.vnet = span_str(cli_text(object, "vnet")),
			.weight = access_rule_weight(&def.access),
			.deny = def.access.deny,
		};

		const bool covers_admin = def.access.verbs >> ACCESS_ADMIN & 1;
		if (covers_admin && span_eq(def.access.target, span_str("*")))
			buf_append(&found, &rule, sizeof rule);
		def_free(&def);
	}
	return found;
}

/* Of two rules with the same weight, one that denies wins. */
static bool overrules(const struct admin_rule *rule, const struct admin_rule *other)
{
	return rule->weight > other->weight || (rule->weight == other->weight && rule->deny);
}

/* The key of the rule that makes it an administrator in that vnet, or NULL. */
static const char *allowed_by(const struct buf *rules, const char *name, const char *vnet)
{
	const struct admin_rule *all = (const struct admin_rule *)(const void *)rules->data;
	const struct admin_rule *best = NULL;
	for (size_t i = 0; i < rules->len / sizeof *all; i++) {
		const struct admin_rule *rule = &all[i];
		const bool applies = access_pattern_matches(rule->principal, span_str(name)) &&
				     access_pattern_matches(rule->vnet, span_str(vnet));
		if (applies && (!best || overrules(rule, best)))
			best = rule;
	}
	return best && !best->deny ? best->key : NULL;
}

static const char *default_vnet(const json_t *principal)
{
	const char *first = json_string_value(json_array_get(json_object_get(principal, "vnets"), 0));
	return first && strcmp(first, "*") != 0 ? first : "default";
}

static bool is_admin(const struct buf *rules, const json_t *principal)
{
	if (json_object_get(principal, "disabled"))
		return false;
	return allowed_by(rules, cli_text(principal, "name"), default_vnet(principal)) != NULL;
}

static bool has_credentials(const json_t *principal, const json_t *token_holders)
{
	static const char *const fields[] = { "certificates", "uids", "claims", "token_file" };
	for (size_t i = 0; i < COUNT_OF(fields); i++)
		if (json_object_get(principal, fields[i]))
			return true;
	return json_object_get(token_holders, def_name_key(cli_text(principal, "name")).text) != NULL;
}

/* The name of the first one with a token file, else of the first one, or NULL. With `token_holders`, it must have credentials. */
static const char *find_admin(const struct defs *defs, const json_t *token_holders)
{
	struct buf rules = admin_rules(defs->of[DEF_RULE]);
	const char **keys = defs_sorted(defs->of[DEF_PRINCIPAL]);
	const char *name = NULL;

	for (const char **key = keys; *key; key++) {
		const json_t *principal = json_object_get(defs->of[DEF_PRINCIPAL], *key);
		const bool has_file = json_object_get(principal, "token_file") != NULL;
		const bool is_better = !name || has_file;
		if (!is_better || !is_admin(&rules, principal))
			continue;
		if (token_holders && !has_credentials(principal, token_holders))
			continue;

		name = cli_text(principal, "name");
		if (has_file)
			break;
	}

	free(keys);
	buf_free(&rules);
	return name;
}

/* ---- checks ---- */

static bool has_uid(const struct def *principal, uid_t uid)
{
	for (uint32_t i = 0; i < principal->access.uid_count; i++)
		if (principal->access.uids[i] == uid)
			return true;
	return false;
}

static bool accepts_certificate(const struct def *principal, struct span name)
{
	for (uint32_t i = 0; i < principal->access.certificate_count; i++)
		if (access_pattern_matches(principal->access.certificates[i], name))
			return true;
	return false;
}

/* The broker does not tell which certificate name matched, so a caller with a certificate must keep all of them. */
static bool keeps_login(const struct hlk_options *login, const json_t *before_object, const json_t *after_object)
{
	if ((login->token && login->token[0]) || login->token_file)
		return true;

	struct def before, after;
	def_load(&before, DEF_PRINCIPAL, before_object);
	def_load(&after, DEF_PRINCIPAL, after_object);

	bool keeps = login->tls_cert || !has_uid(&before, geteuid()) || has_uid(&after, geteuid());
	for (uint32_t i = 0; login->tls_cert && i < before.access.certificate_count; i++)
		keeps = keeps && accepts_certificate(&after, before.access.certificates[i]);

	def_free(&before);
	def_free(&after);
	return keeps;
}

static bool array_has(const json_t *array, const json_t *value)
{
	for (size_t i = 0; i < json_array_size(array); i++)
		if (json_equal(value, json_array_get(array, i)))
			return true;
	return false;
}

/* A caller that has no token may have logged in with a JWT. The broker does not tell which claim matched, so all must stay. */
static bool keeps_claims(const json_t *before, const json_t *after)
{
	const json_t *old = json_object_get(before, "claims");
	const json_t *new = json_object_get(after, "claims");
	for (size_t i = 0; i < json_array_size(old); i++)
		if (!array_has(new, json_array_get(old, i)))
			return false;
	return true;
}

static void keep_unlisted(struct plan *plan, enum def_kind kind, const char *key)
{
	json_t *object = key ? json_object_get(plan->snapshot->defs.of[kind], key) : NULL;
	if (!object || json_object_get(plan->final.of[kind], key))
		return;

	cli_set(plan->final.of[kind], key, json_incref(object));
	const char *reason = remote_is_principal(plan->remote) ? "you would be locked out"
							       : "no administrator could log in over the network";
	plan_note(plan, "%s is not in the file, but is kept because %s without it", def_label(kind, object).text, reason);
}

/* Exempts an existing administrator, and the rule that makes it one, from --prune. */
static void keep_admin(struct plan *plan, const char *name)
{
	const char *vnet = default_vnet(principal_named(plan->snapshot->defs.of[DEF_PRINCIPAL], name));
	struct buf old_rules = admin_rules(plan->snapshot->defs.of[DEF_RULE]);
	struct buf rules = admin_rules(plan->final.of[DEF_RULE]);

	keep_unlisted(plan, DEF_PRINCIPAL, def_name_key(name).text);
	if (!allowed_by(&rules, name, vnet))
		keep_unlisted(plan, DEF_RULE, allowed_by(&old_rules, name, vnet));

	buf_free(&old_rules);
	buf_free(&rules);
}

/* The local administrator cannot be locked out, but the console and every remote operator can. */
static void protect_remote_admin(struct plan *plan)
{
	const char *name = find_admin(&plan->snapshot->defs, plan->snapshot->token_holders);
	if (name && !find_admin(&plan->final, plan->snapshot->token_holders))
		keep_admin(plan, name);
}

/* Why the file would lock out the caller, whose principal changes from `before` to `after`. NULL: it would not. */
static const char *lockout_reason(const struct plan *plan, const struct buf *rules, const json_t *before, const json_t *after)
{
	const char *name = plan->remote->caller;
	if (json_object_get(after, "disabled"))
		return "it disables this principal";
	if (!is_admin(rules, after) || !allowed_by(rules, name, default_vnet(before)))
		return "its rules do not allow it admin";
	if (!keeps_login(&plan->remote->cli->connect, before, after))
		return "it removes a certificate name or uid that you log in with";

	const bool has_token = json_object_get(plan->snapshot->token_holders, def_name_key(name).text) != NULL;
	if (!has_token && !keeps_claims(before, after))
		return "it removes a claim that you may log in with";
	return NULL;
}

static void protect_caller(struct plan *plan)
{
	const char *name = plan->remote->caller;
	keep_admin(plan, name);

	const json_t *before = principal_named(plan->snapshot->defs.of[DEF_PRINCIPAL], name);
	const json_t *after = principal_named(plan->final.of[DEF_PRINCIPAL], name);
	struct buf rules = admin_rules(plan->final.of[DEF_RULE]);
	const char *reason = lockout_reason(plan, &rules, before, after);
	if (reason)
		(void)problem(plan_about(plan, DEF_PRINCIPAL, after),
			      "the file would lock you out: %s. Apply it as another administrator", reason);
	buf_free(&rules);
}

/* The next run has to read these vnets, which only a member can. */
static void note_foreign_vnet(struct plan *plan, const char *name)
{
	const json_t *principal = principal_named(plan->final.of[DEF_PRINCIPAL], name);
	const char *key;
	json_t *object;
	for (enum def_kind kind = DEF_QUEUE; principal && def_in_vnet(kind); kind++)
		json_object_foreach(plan->wanted->of[kind], key, object)
			if (!principal_has_vnet(principal, def_vnet(kind, object))) {
				plan_note(plan,
					"principal \"%s\" will not be a member of namespace %s, "
					"so it cannot apply this file again. Give it \"vnets\": [\"*\"]",
					name, text_quote_bytes(span_str(def_vnet(kind, object))).text);
				return;
			}
}

static void note_unusable(struct plan *plan)
{
	const char *key;
	json_t *object;
	json_object_foreach(plan->wanted->of[DEF_RULE], key, object) {
		const char *name = cli_text(object, "principal");
		if (!strchr(name, '*') && !principal_named(plan->final.of[DEF_PRINCIPAL], name))
			plan_note(plan, "%s has no effect: there is no such principal", def_label(DEF_RULE, object).text);
	}

	size_t without_login = 0;
	json_object_foreach(plan->wanted->of[DEF_PRINCIPAL], key, object) {
		const bool is_new = !json_object_get(plan->snapshot->defs.of[DEF_PRINCIPAL], key);
		if (!is_new || has_credentials(object, NULL))
			continue;

		/* The first administrator is created with a token. */
		if (!span_eq(span_str(cli_text(object, "name")), span_str(plan->first_admin)))
			without_login++;
	}
	if (without_login > 0)
		plan_note(plan, "new principals without a certificate or uid (%zu) "
				"cannot log in until you run hillock token add NAME", without_login);
}

void access_check_final(struct plan *plan)
{
	const struct remote *remote = plan->remote;
	if (!plan->wanted->of[DEF_PRINCIPAL] && !plan->wanted->of[DEF_RULE])
		return;

	if (remote_is_principal(remote))
		protect_caller(plan);
	else
		protect_remote_admin(plan);

	struct problems *problems = plan_about(plan, DEF_PRINCIPAL, NULL);
	bool has_principals = json_object_size(plan->final.of[DEF_PRINCIPAL]) > 0;
	const char *admin = find_admin(&plan->final, NULL);
	if (!remote->open && !has_principals)
		(void)problem(problems,
			      "--prune would remove every principal, and a broker without principals is open to everyone");
	else if (!admin && !remote_is_principal(remote) && find_admin(&plan->snapshot->defs, NULL))
		(void)problem(problems, "the file would remove the last administrator");
	else if (!admin && has_principals && !remote->caller[0])
		(void)problem(problems,
			      "the first principal turns authentication on, but the file has no administrator. Add a rule such as "
			      "{\"effect\": \"allow\", \"principal\": \"NAME\", \"verbs\": [\"*\"], "
			      "\"target\": \"*\", \"vnet\": \"*\"}");

	if (remote->open && has_principals) {
		plan->first_admin = remote->caller[0] ? NULL : admin;
		plan_note(plan, "this broker is open. "
				"The file's principals turn authentication on, and anonymous clients are disconnected");
	}

	if (remote->open && !has_principals && json_object_size(plan->final.of[DEF_RULE]) > 0)
		plan_note(plan, "authentication is off, so rules have no effect until there is a principal");

	note_foreign_vnet(plan, plan->first_admin ? plan->first_admin : remote->caller);
	note_unusable(plan);
}

/* ---- steps ---- */

void add_access(struct plan *plan, uint32_t phase, enum verb verb, const struct access_info *spec)
{
	struct buf bytes = { NULL, 0, 0 };
	access_info_encode(&bytes, spec);
	plan_add(plan, phase, verb, spec->name)->request.spec = plan_keep(plan, &bytes);
}

static struct span caller_of(const struct plan *plan)
{
	if (plan->first_admin)
		return span_str(plan->first_admin);
	return span_str(remote_is_principal(plan->remote) ? plan->remote->caller : NULL);
}

/* Initializes the rule that allows `name` everything, in all namespaces. */
static void admin_rule_init(struct def *rule, struct span name)
{
	def_init(rule, DEF_RULE);
	rule->vnet = span_str("*");
	rule->access = (struct access_info){ .name = name, .verbs = ACCESS_ALL, .target = span_str("*"), .vnet = rule->vnet };
}

/* The request also adds a rule that allows it everything. At the end that rule is set to what the file wants. */
static void close_broker(struct plan *plan, struct access_info spec)
{
	spec.admin = spec.with_token = true;
	add_access(plan, STEP_CLOSE, VERB_PRINCIPAL_ADD, &spec);

	struct def rule;
	admin_rule_init(&rule, spec.name);
	rule.access.deny = true;

	/* If the file lacks the rule, it is removed. If the file has it as a deny, it is replaced. */
	json_t *object = def_write(&rule);
	const json_t *final = json_object_get(plan->final.of[DEF_RULE], def_key(DEF_RULE, object).text);
	if (!final || json_equal(final, object))
		add_access(plan, STEP_REVOKE_CALLER, final ? VERB_RULE_ADD : VERB_RULE_REMOVE, &rule.access);

	json_decref(object);
	def_free(&rule);
}

/* The caller joins its new vnets before their objects are created, and leaves the old ones last. */
static void join_vnets(struct plan *plan, const struct def *before, const struct def *after)
{
	const json_t *old = plan_change(plan, plan_change_count(plan) - 1)->before;

	/* An empty list stands for the namespace "default", both before and after. */
	struct access_info spec = {
		.name = after->access.name,
		.set = ACCESS_SET_VNETS,
		.vnets = { span_str("default") },
		.vnet_count = MAX_OF(before->access.vnet_count, 1u),
	};
	const uint32_t had = spec.vnet_count;
	memcpy(spec.vnets, before->access.vnets, before->access.vnet_count * sizeof spec.vnets[0]);

	for (uint32_t i = 0; i < MAX_OF(after->access.vnet_count, 1u); i++) {
		struct span vnet = after->access.vnet_count ? after->access.vnets[i] : span_str("default");
		if (principal_has_vnet(old, (const char *)vnet.data))
			continue;
		if (spec.vnet_count == ACCESS_VNETS) {
			(void)problem(plan->problems, "vnets: your old and new namespaces are more than %d together. "
						      "Change them in two steps", ACCESS_VNETS);
			return;
		}
		spec.vnets[spec.vnet_count++] = vnet;
	}

	if (spec.vnet_count > had)
		add_access(plan, STEP_GRANT_CALLER, VERB_PRINCIPAL_SET, &spec);
}

/* The request also removes the rule that `principal add --admin` added. If the file lists that rule, it is added again. */
static void remove_principal(struct plan *plan, struct span name)
{
	(void)plan_add(plan, STEP_PRINCIPAL_REMOVE, VERB_PRINCIPAL_REMOVE, name);

	struct def rule;
	admin_rule_init(&rule, name);
	json_t *object = def_write(&rule);
	if (json_equal(json_object_get(plan->wanted->of[DEF_RULE], def_key(DEF_RULE, object).text), object))
		add_access(plan, STEP_ALLOW_REMOVE, VERB_RULE_ADD, &rule.access);

	json_decref(object);
	def_free(&rule);
}

void principal_steps(struct plan *plan, const struct def *before, const struct def *after)
{
	if (!after) {
		remove_principal(plan, before->access.name);
		return;
	}

	struct access_info spec = after->access;
	bool is_caller = span_eq(spec.name, caller_of(plan));
	if (!before && is_caller) {
		spec.secret = token_declared(plan, after);
		close_broker(plan, spec);
		return;
	}

	token_steps(plan, after);
	if (is_caller)
		join_vnets(plan, before, after);

	/* A limit that the file no longer sets is reset explicitly. */
	for (uint32_t i = 0; before && i < ACCESS_LIMITS; i++)
		if ((before->access.limit_mask & ~spec.limit_mask) >> i & 1) {
			spec.limits[i] = ACCESS_LIMIT_INHERIT;
			spec.limit_mask |= 1u << i;
		}

	const uint32_t all_fields =
		ACCESS_SET_CERTIFICATES | ACCESS_SET_UIDS | ACCESS_SET_VNETS | ACCESS_SET_DISABLED | ACCESS_SET_CLAIMS;
	spec.set = before ? all_fields : 0;

	const uint32_t phase = is_caller ? STEP_UPDATE_CALLER : STEP_PRINCIPAL;
	add_access(plan, phase, before ? VERB_PRINCIPAL_SET : VERB_PRINCIPAL_ADD, &spec);
}

void rule_steps(struct plan *plan, const struct def *before, const struct def *after)
{
	const struct def *rule = after ? after : before;
	struct access_info spec = rule->access;
	spec.vnet = rule->vnet;

	const bool of_caller = caller_of(plan).len > 0 && access_pattern_matches(spec.name, caller_of(plan));
	const bool allowed = before && !before->access.deny;
	const bool allows = after && !after->access.deny;

	/* close_broker adds this rule as an allow */
	const bool covers_everything =
		spec.verbs == ACCESS_ALL && span_eq(spec.target, span_str("*")) && span_eq(spec.vnet, span_str("*"));
	const bool first_rule = plan->first_admin && span_eq(spec.name, caller_of(plan)) && covers_everything;

	uint32_t phase;
	if (of_caller && allows)
		phase = plan->first_admin ? STEP_GRANT_FIRST : STEP_GRANT_CALLER;
	else if (of_caller && (allowed || first_rule))
		phase = STEP_REVOKE_CALLER;
	else if (after)
		phase = allows ? STEP_ALLOW : STEP_DENY;
	else
		phase = allowed ? STEP_ALLOW_REMOVE : STEP_DENY_REMOVE;
	add_access(plan, phase, after ? VERB_RULE_ADD : VERB_RULE_REMOVE, &spec);
}

void block_steps(struct plan *plan, const struct def *before, const struct def *after)
{
	struct buf bytes = { NULL, 0, 0 };
	const struct def *def = after ? after : before;
	const struct block_info block = { .pattern = def->pattern, .reason = def->reason, .vnet = span_str("*") };
	block_info_encode(&bytes, &block);

	const enum verb verb = after ? VERB_WORKER_BLOCK : VERB_WORKER_UNBLOCK;
	plan_add(plan, STEP_BLOCK, verb, def->pattern)->request.spec = plan_keep(plan, &bytes);
}
