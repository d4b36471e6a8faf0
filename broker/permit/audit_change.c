/* broker/permit/audit_change.c: the name and the arguments of each changing verb, for the audit log. See audit_change.h. */
#include "audit_change.h"

#include "broker/session/audit.h"
#include "broker/state/blob_index.h"
#include "verbs.h"
#include "wire/msg/msg_flow.h"

static void number_if_set(struct shard *s, const char *key, uint64_t number)
{
	if (number != 0)
		audit_number(s, key, number);
}

static void flag_if_set(struct shard *s, const char *key, bool value)
{
	if (value)
		audit_flag(s, key, true);
}

static void code_if_set(struct shard *s, uint16_t code)
{
	if (code != ERR_OK)
		audit_text(s, "class", span_str(err_name(code)));
}

static void task_args(struct shard *s, const struct msg_request *m)
{
	if (m->tasks.count > 0)
		audit_numbers(s, "tasks", m->tasks.at, m->tasks.count);
	flag_if_set(s, "tree", m->tree);
	flag_if_set(s, "run_now", m->verb == VERB_TASK_RETRY && m->state == TASK_SCHEDULED);
	flag_if_set(s, "force", m->force && m->state != TASK_SCHEDULED);
	if (m->pass_step.len > 0)
		audit_text(s, "pass", m->pass_step);
	flag_if_set(s, "corrected", m->has_payload);
	audit_text(s, "target", m->target);
	flag_if_set(s, "by_filter", m->verb == VERB_TASK_ERASE && m->tasks.count == 0);
	if (m->verb != VERB_TASK_ERASE) /* its text is a filter, and may be among the data that is to be erased */
		audit_text(s, "reason", m->text);
	code_if_set(s, m->code);
	number_if_set(s, "limit", m->limit);
}

static void queue_args(struct shard *s, const struct msg_request *m)
{
#define SETTING(name, ...) { #name, m->settings.name },
	const struct { const char *name; int64_t value; } settings[] = { QUEUE_SETTINGS(SETTING) };
#undef SETTING
	for (size_t i = 0; i < COUNT_OF(settings); i++)
		if (settings[i].value >= 0)
			audit_number(s, settings[i].name, (uint64_t)settings[i].value);
}

static void pattern_args(struct shard *s, const struct msg_request *m)
{
	audit_text(s, "pattern", m->text);
	if (m->verb == VERB_QUEUE_WEIGH)
		audit_number(s, "weight", m->limit);
}

static void flow_key_args(struct shard *s, const struct msg_request *m)
{
	audit_text(s, "flow_key", m->flow_key);
}

static void limit_args(struct shard *s, const struct msg_request *m)
{
	struct flow_limit l;
	char why[128];
	if (flow_limit_decode(m->spec, &l, why) != ERR_OK)
		return;
	const struct { const char *name; int32_t value; } values[] = {
		{ "concurrency", l.concurrency }, { "rate", l.rate }, { "rate_period_ms", l.rate_period_ms }, { "rate_burst", l.rate_burst },
		{ "weight", l.weight },
	};
	audit_text(s, "pattern", l.pattern);
	for (size_t i = 0; i < COUNT_OF(values); i++)
		if (values[i].value >= 0)
			audit_number(s, values[i].name, (uint64_t)values[i].value);
}

static void text_args(struct shard *s, const struct msg_request *m)
{
	audit_text(s, m->verb == VERB_CLUSTER_ADD ? "url" : m->verb == VERB_ENTRY_REMOVE ? "where" : "reason", m->text);
}

static void block_args(struct shard *s, const struct msg_request *m)
{
	struct block_info info = { .now = false };
	char why[128];
	if (block_info_decode(m->spec, &info, why) != ERR_OK)
		return;
	audit_text(s, "pattern", info.pattern);
	audit_text(s, "reason", info.reason);
	number_if_set(s, "for_ms", info.for_ms);
	flag_if_set(s, "now", info.now);
}

static void type_args(struct shard *s, const struct msg_request *m)
{
	struct type_info info;
	char why[128];
	if (type_info_decode(m->spec, &info, why) != ERR_OK)
		return;
	if (info.policy != TYPE_POLICY_UNSET)
		audit_text(s, "policy", span_str(type_policy_name(info.policy)));
	if (info.alias_count > 0)
		audit_texts(s, "aliases", info.aliases, info.alias_count);
	audit_text(s, "parent", info.parent);
	audit_text(s, "root", info.root);
	audit_text(s, "answers", span_str(type_answers_name(info.answers)));
	number_if_set(s, "schema_bytes", info.schema.len);
}

static void schedule_args(struct shard *s, const struct msg_request *m)
{
	struct schedule_info info;
	struct task_head head;
	char why[128];
	if (schedule_info_decode(m->spec, &info, why) != ERR_OK)
		return;
	if (info.head.len > 0 && task_head_decode(info.head, &head, why) == ERR_OK) {
		audit_text(s, "type", head.type);
		audit_text(s, "queue", head.queue);
	}
	audit_text(s, "cron", info.cron);
	audit_text(s, "zone", info.zone_name);
	number_if_set(s, "every_ms", info.every_ms);
	number_if_set(s, "at_ms", info.at_ms);
	number_if_set(s, "payload_bytes", info.payload.len);
}

static void redrive_args(struct shard *s, const struct msg_request *m)
{
	struct redrive_info info;
	char why[128];
	if (redrive_info_decode(m->spec, &info, why) != ERR_OK)
		return;
	number_if_set(s, "redrive", info.number);
	audit_text(s, "queue", info.queue);
	audit_text(s, "type", info.type);
	code_if_set(s, info.code);
	number_if_set(s, "rate", info.rate);
	number_if_set(s, "limit", info.limit);
}

static void blob_args(struct shard *s, const struct msg_request *m)
{
	struct blob_info info;
	char why[128], name[BLOB_NAME_BYTES];
	if (blob_info_decode(m->spec, &info, why) != ERR_OK || info.digest.len != BLOB_DIGEST)
		return;
	audit_text(s, "blob", span_str(blob_name(info.digest.data, name)));
	audit_text(s, "pin", info.pin);
}

static void principal_args(struct shard *s, const struct access_info *info)
{
	uint64_t uids[ACCESS_UIDS];
	for (uint32_t i = 0; i < info->uid_count; i++)
		uids[i] = info->uids[i];
	if (info->vnet_count > 0 || (info->set & ACCESS_SET_VNETS))
		audit_texts(s, "vnets", info->vnets, info->vnet_count);
	if (info->certificate_count > 0 || (info->set & ACCESS_SET_CERTIFICATES))
		audit_texts(s, "certificates", info->certificates, info->certificate_count);
	if (info->uid_count > 0 || (info->set & ACCESS_SET_UIDS))
		audit_numbers(s, "uids", uids, info->uid_count);
	if (info->disabled || (info->set & ACCESS_SET_DISABLED))
		audit_flag(s, "disabled", info->disabled);
	flag_if_set(s, "admin", info->admin);
	for (uint32_t i = 0; i < ACCESS_LIMITS; i++) {
		if ((info->limit_mask >> i & 1) && info->limits[i] == ACCESS_LIMIT_INHERIT)
			audit_text(s, access_limit_name(i), span_str("default"));
		else if (info->limit_mask >> i & 1)
			audit_number(s, access_limit_name(i), info->limits[i]);
	}
}

static void rule_args(struct shard *s, const struct msg_request *m, const struct access_info *info)
{
	struct span verbs[ACCESS_VERBS];
	uint32_t count = 0;
	for (uint32_t verb = 0; verb < ACCESS_VERBS; verb++)
		if (info->verbs >> verb & 1)
			verbs[count++] = span_str(access_verb_name(verb));
	if (m->verb == VERB_RULE_ADD)
		audit_text(s, "effect", span_str(info->deny ? "deny" : "allow"));
	audit_texts(s, "verbs", verbs, count);
	audit_text(s, "target", info->target);
}

static void access_args(struct shard *s, const struct msg_request *m)
{
	struct access_info info, token;
	char why[128];
	if (access_info_decode(m->spec, &info, why) != ERR_OK)
		return;
	if (m->verb == VERB_RULE_ADD || m->verb == VERB_RULE_REMOVE)
		rule_args(s, m, &info);
	if (m->verb == VERB_PRINCIPAL_ADD || m->verb == VERB_PRINCIPAL_SET)
		principal_args(s, &info);
	if (m->verb == VERB_TOKEN_REMOVE && access_token_find(s->state.access, info.token, &token))
		audit_text(s, "principal", token.name);
	audit_text(s, "vnet", info.vnet);
	audit_token(s, "token", info.token);
	number_if_set(s, "overlap_ms", info.overlap_ms);
}

/* The names are those of the commands. */
static const struct description {
	const char *what;
	void (*args)(struct shard *s, const struct msg_request *m);
} descriptions[VERB_LAST + 1] = {
#define CHANGES(name, number, permission, object, handler, audit_name, audit_args) [VERB_##name] = { (audit_name), (audit_args) },
#include "wire/msg/verbs.def"
};

bool audit_is_change(uint32_t verb)
{
	struct verb_rule rule;
	return verb <= VERB_LAST && verb_rule(verb, &rule) && rule.changes;
}

/* RedriveStart has its queue in the spec. */
static struct span object_of(const struct msg_request *m)
{
	struct redrive_info info;
	char why[128];
	return m->verb == VERB_REDRIVE_START && redrive_info_decode(m->spec, &info, why) == ERR_OK && info.queue.len > 0 ? info.queue : m->name;
}

static bool changes_one_object(uint32_t verb)
{
	return verb == VERB_SUBSCRIPTION_ADD || verb == VERB_QUEUE_BIND || verb == VERB_SCHEDULE_ADD || verb == VERB_SCHEDULE_SET ||
	       verb == VERB_REDRIVE_START || verb == VERB_PRINCIPAL_ADD || verb == VERB_PRINCIPAL_REMOVE || verb == VERB_TOKEN_ROTATE;
}

bool audit_change(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	const struct description *d = &descriptions[m->verb];
	const struct audit_request request = {
		.what = d->what,
		.object = object_of(m),
		.correlation = correlation,
		.of_tasks = (d->args == task_args && m->tasks.count > 0) || m->verb == VERB_ENTRY_REMOVE,
		.long_running = m->verb == VERB_QUEUE_PURGE || m->verb == VERB_DLQ_PURGE || m->verb == VERB_TASK_INTERRUPT ||
				m->verb == VERB_COMPACT || (m->verb == VERB_TASK_CANCEL && m->tree),
		.one_object = changes_one_object(m->verb),
		.hides_text = d->args == schedule_args || d->args == type_args,
	};
	if (!audit_begin(c, &request))
		return false;
	if (d->args)
		d->args(c->s, m);
	return true;
}
