/* clientlib/client/flow_options.c: see flow_options.h. */
#include "flow_options.h"

#include "client.h"
#include "login.h"

static bool given(const char *text)
{
	return text && *text;
}

bool flow_options_good(const struct hlk_submit_options *o, struct hlk_error *error)
{
	const struct { const char *name, *value; } keys[] = {
		{ "flow_key", o->flow_key }, { "unique key", o->unique }, { "debounce key", o->debounce }, { "latest key", o->latest },
	};
	for (size_t i = 0; i < COUNT_OF(keys); i++)
		if (keys[i].value && strlen(keys[i].value) > LIMIT_KEY_BYTES) {
			error_fill(error, HLK_TOO_BIG, "the task's %s is longer than %d bytes", keys[i].name, LIMIT_KEY_BYTES);
			return false;
		}
	if (given(o->unique) + given(o->debounce) + given(o->latest) > 1)
		error_fill(error, HLK_INVALID_INPUT, "a task can have only one of unique, debounce and latest");
	else if (o->debounce_max_ms > 0 && !given(o->debounce))
		error_fill(error, HLK_INVALID_INPUT, "debounce_max requires debounce");
	else if (o->cancel_running && !given(o->latest))
		error_fill(error, HLK_INVALID_INPUT, "cancel_running requires latest");
	else
		return true;
	return false;
}

void flow_options_dedup(const struct hlk_submit_options *o, struct task_head *head)
{
	head->dedup = DEDUP_NONE;
	head->dedup_key = span_of(NULL, 0);
	head->debounce_max_ms = o->debounce_max_ms;
	if (given(o->unique)) {
		head->dedup = DEDUP_UNIQUE;
		head->dedup_key = span_str(o->unique);
	} else if (given(o->debounce)) {
		head->dedup = DEDUP_DEBOUNCE;
		head->dedup_key = span_str(o->debounce);
	} else if (given(o->latest)) {
		head->dedup = o->cancel_running ? DEDUP_LATEST_CANCEL : DEDUP_LATEST;
		head->dedup_key = span_str(o->latest);
	}
}

/* The name of a setting that needs FEATURE_FLOW, or NULL. An older broker already behaves as the defaults say. */
static const char *newer_setting(const struct queue_settings *settings)
{
#define ROW(name, initial, ...) { #name, settings->name, initial },
	const struct { const char *name; int64_t value, initial; } rows[] = { QUEUE_SETTINGS(ROW) };
#undef ROW
	for (size_t i = QUEUE_SETTINGS_FORMAT_2; i < COUNT_OF(rows); i++)
		if (rows[i].value >= 0 && rows[i].value != rows[i].initial)
			return rows[i].name;
	return settings->fair == FAIR_KEY ? "fair = key" : NULL;
}

static bool schedule_needs_feature(struct span spec)
{
	struct schedule_info schedule;
	struct task_head head;
	char text[128];
	return schedule_info_decode(spec, &schedule, text) == ERR_OK && task_head_decode(schedule.head, &head, text) == ERR_OK &&
	       flow_head_needs_feature(&head);
}

bool flow_supported(const struct hlk *c)
{
	return !c->session.lacks_flow;
}

int request_supported(struct hlk *c, const struct msg_request *r)
{
	const int code = access_request_check(c, r);
	if (code == HLK_OK && r->from_step.len > 0 && !(c->session.features & FEATURE_STEPS_2))
		return error_set(c, HLK_UNSUPPORTED, "a retry from a step needs a broker of version 0.5.0 or later");
	if (code == HLK_OK && r->pass_step.len > 0 && !(c->session.features & FEATURE_STEPS_4))
		return error_set(c, HLK_UNSUPPORTED, "a retry that passes a step needs a broker of version 0.7.0 or later");
	const bool is_verb_of_0_7 = r->verb == VERB_QUEUE_CLOSE || r->verb == VERB_QUEUE_OPEN || r->verb == VERB_TASK_RETRY_DEPENDENTS;
	if (code == HLK_OK && is_verb_of_0_7 && !(c->session.features & FEATURE_STEPS_4))
		return error_set(c, HLK_UNSUPPORTED, "%s needs a broker of version 0.7.0 or later; in a cluster, upgrade every node",
				 r->verb == VERB_TASK_RETRY_DEPENDENTS ? "a retry with dependents" : "closing or opening a queue");
	const bool has_settings = r->verb == VERB_QUEUE_CREATE || r->verb == VERB_QUEUE_SET;
	if (code == HLK_OK && has_settings && r->settings.scratch > 0 && !(c->session.features & FEATURE_SCRATCH))
		return error_set(c, HLK_UNSUPPORTED, "the queue setting scratch needs a broker of version 0.6.0 or later");
	if (code != HLK_OK || !c->session.lacks_flow)
		return code;
	const char *setting = has_settings ? newer_setting(&r->settings) : NULL;
	if (setting)
		return error_set(c, HLK_UNSUPPORTED, "the queue setting %s needs a broker of version 0.3.0 or later", setting);
	if (r->verb == VERB_QUEUE_LIMIT || r->verb == VERB_QUEUE_LIMITS || r->verb == VERB_QUEUE_DEMAND)
		return error_set(c, HLK_UNSUPPORTED, "limits of flow keys and the demand of a queue need a broker of version 0.3.0 or later");
	if ((r->verb == VERB_TASK_LIST || r->verb == VERB_TASK_FIND) && (r->newest_first || r->header.len + r->worker.len + r->flow_key.len > 0))
		return error_set(c, HLK_UNSUPPORTED, "a search by header, worker or flow key, or newest first, needs a broker of version 0.3.0 or later");
	if ((r->verb == VERB_SCHEDULE_ADD || r->verb == VERB_SCHEDULE_SET) && schedule_needs_feature(r->spec))
		return error_set(c, HLK_UNSUPPORTED, FLOW_TASK_REFUSAL);
	return HLK_OK;
}
