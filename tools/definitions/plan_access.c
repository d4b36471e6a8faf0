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
		const struct admin_rule rule = { key, span_str(cli_text(object, "principal")), span_str(cli_text(object, "vnet")),
						 access_rule_weight(&def.access), def.access.deny };
		if ((def.access.verbs >> ACCESS_ADMIN & 1) && span_eq(def.access.target, span_str("*")))
			buf_append(&found, &rule, sizeof rule);
		def_free(&def);
	}
	return found;
}

/* The key of the rule that makes it an administrator in that vnet, or NULL. */
static const char *allowed_by(const struct buf *rules, const char *name, const char *vnet)
{
	const struct admin_rule *all = (const struct admin_rule *)(const void *)rules->data, *best = NULL;
	for (size_t i = 0; i < rules->len / sizeof *all; i++) {
		const struct admin_rule *rule = &all[i];
		if (access_pattern_matches(rule->principal, span_str(name)) && access_pattern_matches(rule->vnet, span_str(vnet)) &&
		    (!best || rule->weight > best->weight || (rule->weight == best->weight && rule->deny)))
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
	return !json_object_get(principal, "disabled") && allowed_by(rules, cli_text(principal, "name"), default_vnet(principal));
}

static bool has_credentials(const json_t *principal, const json_t *token_holders)
{
	return json_object_get(principal, "certificates") || json_object_get(principal, "uids") || json_object_get(principal, "claims") ||
	       json_object_get(principal, "token_file") || json_object_get(token_holders, def_name_key(cli_text(principal, "name")).text);
}

/* The name of the first one with a token file, else of the first one, or NULL. With `token_holders`, it must have credentials. */
static const char *find_admin(const struct defs *defs, const json_t *token_holders)
{
	struct buf rules = admin_rules(defs->of[DEF_RULE]);
	const char **keys = defs_sorted(defs->of[DEF_PRINCIPAL]), *name = NULL;
	bool declared = false;
	for (const char **key = keys; *key && !declared; key++) {
		const json_t *principal = json_object_get(defs->of[DEF_PRINCIPAL], *key);
		bool has_file = json_object_get(principal, "token_file") != NULL;
		if ((!name || has_file) && is_admin(&rules, principal) && (!token_holders || has_credentials(principal, token_holders))) {
			name = cli_text(principal, "name");
			declared = has_file;
		}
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
	struct def before, after;
	if ((login->token && login->token[0]) || login->token_file)
		return true;
	def_load(&before, DEF_PRINCIPAL, before_object);
	def_load(&after, DEF_PRINCIPAL, after_object);
	bool keeps = login->tls_cert || !has_uid(&before, geteuid()) || has_uid(&after, geteuid());
	for (uint32_t i = 0; login->tls_cert && i < before.access.certificate_count; i++)
		keeps = keeps && accepts_certificate(&after, before.access.certificates[i]);
	def_free(&before);
	def_free(&after);
	return keeps;
}

/* A caller that has no token may have logged in with a JWT. The broker does not tell which claim matched, so all must stay. */
static bool keeps_claims(const json_t *before, const json_t *after)
{
	const json_t *old = json_object_get(before, "claims"), *new = json_object_get(after, "claims");
	size_t kept = 0;
	for (size_t i = 0; i < json_array_size(old); i++)
		for (size_t k = 0; k < json_array_size(new) && kept == i; k++)
			kept += json_equal(json_array_get(old, i), json_array_get(new, k)) != 0;
	return kept == json_array_size(old);
}

static void keep_unlisted(struct plan *plan, enum def_kind kind, const char *key)
{
	json_t *object = key ? json_object_get(plan->snapshot->defs.of[kind], key) : NULL;
	if (!object || json_object_get(plan->final.of[kind], key))
		return;
	cli_set(plan->final.of[kind], key, json_incref(object));
	plan_note(plan, "%s is not in the file, but is kept because %s without it", def_label(kind, object).text,
		  remote_is_principal(plan->remote) ? "you would be locked out" : "no administrator could log in over the network");
}

/* Exempts an existing administrator, and the rule that makes it one, from --prune. */
static void keep_admin(struct plan *plan, const char *name)
{
	const char *vnet = default_vnet(principal_named(plan->snapshot->defs.of[DEF_PRINCIPAL], name));
	struct buf old_rules = admin_rules(plan->snapshot->defs.of[DEF_RULE]), rules = admin_rules(plan->final.of[DEF_RULE]);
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

static void protect_caller(struct plan *plan)
{
	const char *name = plan->remote->caller;
	keep_admin(plan, name);
	const json_t *before = principal_named(plan->snapshot->defs.of[DEF_PRINCIPAL], name);
	const json_t *after = principal_named(plan->final.of[DEF_PRINCIPAL], name);
	struct buf rules = admin_rules(plan->final.of[DEF_RULE]);
	const char *reason = json_object_get(after, "disabled") ? "it disables this principal" :
			     !is_admin(&rules, after) || !allowed_by(&rules, name, default_vnet(before)) ? "its rules do not allow it admin" :
			     !keeps_login(&plan->remote->cli->connect, before, after) ? "it removes a certificate name or uid that you log in with" :
			     !json_object_get(plan->snapshot->token_holders, def_name_key(name).text) && !keeps_claims(before, after) ?
				     "it removes a claim that you may log in with" : NULL;
	if (reason)
		(void)problem(plan_about(plan, DEF_PRINCIPAL, after), "the file would lock you out: %s. Apply it as another administrator", reason);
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
					"principal \"%s\" will not be a member of namespace %s, so it cannot apply this file again. Give it \"vnets\": [\"*\"]",
					name, text_quote_bytes(span_str(def_vnet(kind, object))).text);
				return;
			}
}

static void note_unusable(struct plan *plan)
{
	const char *key;
	json_t *object;
	size_t without_login = 0;
	json_object_foreach(plan->wanted->of[DEF_RULE], key, object) {
		const char *name = cli_text(object, "principal");
		if (!strchr(name, '*') && !principal_named(plan->final.of[DEF_PRINCIPAL], name))
			plan_note(plan, "%s has no effect: there is no such principal", def_label(DEF_RULE, object).text);
	}
	json_object_foreach(plan->wanted->of[DEF_PRINCIPAL], key, object)
		without_login += !json_object_get(plan->snapshot->defs.of[DEF_PRINCIPAL], key) && !has_credentials(object, NULL) &&
				 !span_eq(span_str(cli_text(object, "name")), span_str(plan->first_admin));
	if (without_login > 0)
		plan_note(plan, "new principals without a certificate or uid (%zu) cannot log in until you run hillock token add NAME", without_login);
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
		(void)problem(problems, "--prune would remove every principal, and a broker without principals is open to everyone");
	else if (!admin && !remote_is_principal(remote) && find_admin(&plan->snapshot->defs, NULL))
		(void)problem(problems, "the file would remove the last administrator");
	else if (!admin && has_principals && !remote->caller[0])
		(void)problem(problems, "the first principal turns authentication on, but the file has no administrator. Add a rule such as "
			      "{\"effect\": \"allow\", \"principal\": \"NAME\", \"verbs\": [\"*\"], \"target\": \"*\", \"vnet\": \"*\"}");
	if (remote->open && has_principals) {
		plan->first_admin = remote->caller[0] ? NULL : admin;
		plan_note(plan, "this broker is open. The file's principals turn authentication on, and anonymous clients are disconnected");
	}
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
	return span_str(plan->first_admin ? plan->first_admin : remote_is_principal(plan->remote) ? plan->remote->caller : NULL);
}

/* The request also adds a rule that allows it everything. At the end that rule is set to what the file wants. */
static void close_broker(struct plan *plan, struct access_info spec)
{
	struct def rule;
	spec.admin = spec.with_token = true;
	add_access(plan, STEP_CLOSE, VERB_PRINCIPAL_ADD, &spec);
	def_init(&rule, DEF_RULE);
	rule.vnet = span_str("*");
	rule.access = (struct access_info){ .name = spec.name, .verbs = ACCESS_ALL, .target = span_str("*"), .vnet = rule.vnet, .deny = true };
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
	struct access_info spec = { .name = after->access.name, .set = ACCESS_SET_VNETS, .vnets = { span_str("default") },
				    .vnet_count = MAX_OF(before->access.vnet_count, 1u) };
	uint32_t had = spec.vnet_count;
	memcpy(spec.vnets, before->access.vnets, before->access.vnet_count * sizeof spec.vnets[0]);
	for (uint32_t i = 0; i < MAX_OF(after->access.vnet_count, 1u); i++) {
		struct span vnet = after->access.vnet_count ? after->access.vnets[i] : span_str("default");
		if (principal_has_vnet(old, (const char *)vnet.data))
			continue;
		if (spec.vnet_count == ACCESS_VNETS) {
			(void)problem(plan->problems, "vnets: your old and new namespaces are more than %d together. Change them in two steps", ACCESS_VNETS);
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
	struct def rule;
	(void)plan_add(plan, STEP_PRINCIPAL_REMOVE, VERB_PRINCIPAL_REMOVE, name);
	def_init(&rule, DEF_RULE);
	rule.vnet = span_str("*");
	rule.access = (struct access_info){ .name = name, .verbs = ACCESS_ALL, .target = span_str("*"), .vnet = rule.vnet };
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
	for (uint32_t i = 0; before && i < ACCESS_LIMITS; i++)
		if ((before->access.limit_mask & ~spec.limit_mask) >> i & 1) {
			spec.limits[i] = ACCESS_LIMIT_INHERIT;
			spec.limit_mask |= 1u << i;
		}
	spec.set = before ? ACCESS_SET_CERTIFICATES | ACCESS_SET_UIDS | ACCESS_SET_VNETS | ACCESS_SET_DISABLED | ACCESS_SET_CLAIMS : 0;
	add_access(plan, is_caller ? STEP_UPDATE_CALLER : STEP_PRINCIPAL, before ? VERB_PRINCIPAL_SET : VERB_PRINCIPAL_ADD, &spec);
}

void rule_steps(struct plan *plan, const struct def *before, const struct def *after)
{
	const struct def *rule = after ? after : before;
	struct access_info spec = rule->access;
	bool of_caller = caller_of(plan).len > 0 && access_pattern_matches(spec.name, caller_of(plan));
	bool allowed = before && !before->access.deny, allows = after && !after->access.deny;
	uint32_t phase = after ? (allows ? STEP_ALLOW : STEP_DENY) : (allowed ? STEP_ALLOW_REMOVE : STEP_DENY_REMOVE);
	spec.vnet = rule->vnet;
	/* close_broker adds this rule as an allow */
	bool first_rule = plan->first_admin && span_eq(spec.name, caller_of(plan)) && spec.verbs == ACCESS_ALL &&
			  span_eq(spec.target, span_str("*")) && span_eq(spec.vnet, span_str("*"));
	if (of_caller && allows)
		phase = plan->first_admin ? STEP_GRANT_FIRST : STEP_GRANT_CALLER;
	else if (of_caller && (allowed || first_rule))
		phase = STEP_REVOKE_CALLER;
	add_access(plan, phase, after ? VERB_RULE_ADD : VERB_RULE_REMOVE, &spec);
}

void block_steps(struct plan *plan, const struct def *before, const struct def *after)
{
	struct buf bytes = { NULL, 0, 0 };
	const struct def *def = after ? after : before;
	block_info_encode(&bytes, &(struct block_info){ .pattern = def->pattern, .reason = def->reason, .vnet = span_str("*") });
	plan_add(plan, STEP_BLOCK, after ? VERB_WORKER_BLOCK : VERB_WORKER_UNBLOCK, def->pattern)->request.spec = plan_keep(plan, &bytes);
}
