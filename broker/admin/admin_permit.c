/* broker/admin/admin_permit.c: authorizes a REQUEST: finds the object that the verb's row names (permit/verbs.h) and checks it.
 *
 * 1. A verb without a row is refused: forgetting one locks a door, it does not open one. */
#include "admin.h"
#include "admin_permit.h"
#include "broker/work/work.h"

#include "broker/directory/directory.h"
#include "broker/events/event.h"
#include "broker/events/event_route.h"
#include "broker/lookup/task_lookup.h"
#include "broker/permit/blob.h"
#include "broker/permit/task_sieve.h"
#include "broker/tasks/flow/flow.h"
#include "broker/permit/verbs.h"
#include "broker/state/blob_index.h"
#include "broker/tasks/topics.h"

bool admin_permit_knows(uint32_t verb)
{
	struct verb_rule rule;
	return verb_rule(verb, &rule);
}

static bool for_guests(uint32_t verb)
{
	const bool is_about_tasks = verb == VERB_TASK_SHOW || verb == VERB_TASK_PEEK || verb == VERB_TASK_CANCEL;
	const bool is_about_credentials = verb == VERB_ACCESS_TOKEN || verb == VERB_SESSION_RENEW;
	return is_about_tasks || is_about_credentials || verb == VERB_TYPE_SHOW;
}

static enum err full_name(const struct session *session, struct msg_request *m, struct vnet_name *room, char text[256])
{
	struct span full = m->name.len ? vnet_full(session, m->name, room) : m->name;
	if (m->name.len > 0 && full.len == 0) {
		(void)snprintf(text, 256, "invalid name: it cannot contain '/', and with its namespace the limit is %d bytes", LIMIT_NAME_BYTES);
		return ERR_INVALID_INPUT;
	}
	m->name = full;
	return ERR_OK;
}

/* Whoever leads tasks into a queue must be allowed on all of them what it is allowed on the queue. */
static bool may_bind(const struct session *session, const struct msg_request *m, char text[256])
{
	static const enum access_verb verbs[] = { ACCESS_CONTROL, ACCESS_SERVE, ACCESS_SEE };
	struct tasks *tasks = session->shard->tasks;
	struct span vnet = strcmp(session->vnet, "default") == 0 ? span_of(NULL, 0) : span_str(session->vnet);
	struct span bound_now = vnet_short(tasks_queue_name(tasks, topics_queue(tasks_topics(tasks), vnet, m->text)));
	for (size_t i = 0; i < COUNT_OF(verbs); i++)
		if (permit_quiet(session, verbs[i], m->name) && !permit_pattern(session, verbs[i], m->text, false, text))
			return false;
	/* The new binding would take these tasks away from the queue that gets them now. */
	const struct question q = { session->shard, &session->who, ACCESS_CONTROL, span_str(session->vnet), true };
	struct verdict verdict;
	return bound_now.len == 0 || !judge_named(&q, bound_now, &verdict) || permit_refuse(session, ACCESS_CONTROL, "the types", m->text, text);
}

/* ---- changes that affect every task of a queue ---- */

static bool has_weight(const struct tasks *tasks, uint32_t queue, struct span pattern, uint32_t weight)
{
	struct buf lines = { NULL, 0, 0 };
	unsigned long found = 0;
	tasks_queue_weights(tasks, queue, &lines);
	buf_append(&lines, "", 1);
	for (char *line = (char *)lines.data, *end; (end = strchr(line, '\n')) != NULL; line = end + 1) {
		*end = '\0';
		const char *equals = strrchr(line, '=');
		if (equals && span_eq(span_of(line, (size_t)(equals - line)), pattern))
			found = strtoul(equals + 1, NULL, 10);
	}
	buf_free(&lines);
	return found == weight;
}

static bool leaves_queue_as_it_is(const struct tasks *tasks, uint32_t queue, const struct msg_request *m)
{
	struct queue_info info;
	tasks_queue_info(tasks, queue, &info);
	struct flow_limit limit;
	char why[128];
	const struct queue_settings asked = queue_settings_over(info.settings, m->settings);
	switch (m->verb) {
	case VERB_QUEUE_SET: return memcmp(&asked, &info.settings, sizeof asked) == 0;
	case VERB_QUEUE_WEIGH: return m->text.len > 0 && has_weight(tasks, queue, m->text, m->limit);
	case VERB_QUEUE_LIMIT: return flow_limit_decode(m->spec, &limit, why) == ERR_OK && flow_has_exception(tasks, queue, &limit);
	case VERB_QUEUE_PAUSE: return info.paused;
	case VERB_QUEUE_RESUME: return !info.paused;
	case VERB_QUEUE_CLOSE: return info.closed;
	case VERB_QUEUE_OPEN: return !info.closed;
	default: return false;
	}
}

/* `m` has the full name of the queue. */
static enum err may_change_all_tasks(const struct session *session, const struct msg_request *m, char text[256])
{
	const struct tasks *tasks = session->shard->tasks;
	uint32_t queue = tasks_queue_find(tasks, m->name);
	struct task_sieve *sieve = queue ? task_sieve_new(session, ACCESS_CONTROL, queue) : NULL;
	enum sieve_answer answer = sieve ? task_sieve_queue(sieve) : SIEVE_ALL_PASS;
	struct span name = vnet_short(m->name);
	task_sieve_free(sieve);
	if (answer == SIEVE_ALL_PASS)
		return ERR_OK;
	if (leaves_queue_as_it_is(tasks, queue, m))
		return ERR_EXISTS;
	(void)permit_refuse(session, ACCESS_CONTROL, "queue", name, text);
	(void)snprintf(text, 256, "principal %s may not change queue %.*s: %s tasks of a type that it may not control", session->who.name,
		       (int)MIN_OF(name.len, 80u), (const char *)name.data,
		       answer == SIEVE_UNKNOWN ? "the backlog is too large to check for" : "the queue holds");
	return ERR_PERMISSION;
}

/* ---- workers ---- */

static bool is_number(struct span name, uint64_t number)
{
	char digits[24];
	(void)snprintf(digits, sizeof digits, "%llx", (unsigned long long)number);
	return span_eq(name, span_str(digits));
}

bool worker_is_selected(const struct session *caller, const struct session *worker, struct span name)
{
	if (strcmp(worker->vnet, caller->vnet) != 0 || http_worker_of(worker))
		return false;
	return span_eq(name, span_str(worker->client)) || is_number(name, worker->number);
}

bool http_worker_is_selected(const struct session *caller, const struct http_worker *worker, struct span name)
{
	if (strcmp(worker->vnet, caller->vnet) != 0)
		return false;

	bool is_named = span_eq(name, span_str(worker->name)) || is_number(name, worker->number);
	EACH_HTTP_POLLER(p, worker)
		is_named = is_named || (p->session && is_number(name, p->session->number));
	return is_named && http_worker_exists(caller->shard, worker);
}

/* True if the session may control each of these tasks, or no rule names what it may not. */
static bool may_control_tasks(const struct session *session, const uint64_t *tasks, uint32_t count)
{
	struct shard *s = session->shard;
	struct task_view view;
	bool allowed = true;
	shard_looks(s, 4 * (uint64_t)count);
	for (uint32_t i = 0; i < count && allowed; i++) {
		if (!tasks_show(s->tasks, tasks[i], &view) || session_may(session, ACCESS_CONTROL, tasks[i]))
			continue;
		struct span queue = vnet_short(tasks_queue_name(s->tasks, view.queue));
		allowed = !permit_quiet(session, ACCESS_CONTROL, queue) && !permit_denied_by_name(session, ACCESS_CONTROL, queue);
	}
	return allowed;
}

static bool may_control_leases(const struct session *session, const struct session *worker)
{
	uint32_t count = worker->holder ? tasks_holder_leases(worker->holder) : 0;
	uint64_t *tasks = zalloc(size_mul(MAX_OF(count, 1u), sizeof *tasks));
	count = count ? tasks_holder_list(worker->holder, tasks, count) : 0;
	const bool allowed = may_control_tasks(session, tasks, count);
	free(tasks);
	return allowed;
}

bool permit_worker(const struct session *session, enum access_verb verb, const struct session *worker)
{
	if (permit_unrestricted(session, verb))
		return true;
	if (!permit_quiet(session, verb, span_str(worker->client)) || permit_denied_by_name(session, verb, span_str(worker->identity)))
		return false;
	shard_looks(session->shard, 4 * (uint64_t)worker->entry_count);
	for (const struct dir_entry *e = worker->entries; e; e = e->session_next)
		if (permit_denied_by_name(session, verb, e->line->service))
			return false;
	return verb == ACCESS_MONITOR || may_control_leases(session, worker);
}

bool permit_http_worker(const struct session *session, enum access_verb verb, const struct http_worker *worker)
{
	if (permit_unrestricted(session, verb))
		return true;
	if (!permit_quiet(session, verb, span_str(worker->name)))
		return false;

	EACH_HTTP_POLLER(p, worker) {
		shard_looks(session->shard, 4 * (uint64_t)p->line_count);
		for (uint32_t i = 0; i < p->line_count; i++)
			if (permit_denied_by_name(session, verb, p->lines[i]->service))
				return false;
	}
	if (verb == ACCESS_MONITOR)
		return true;

	struct buf tasks = { 0 };
	const uint32_t count = http_worker_tasks(session->shard, worker, &tasks);
	const bool allowed = may_control_tasks(session, (const void *)tasks.data, count);
	buf_free(&tasks);
	return allowed;
}

/* A change needs every session that the name selects. `show` needs one, and leaves out the others. */
static bool may_use_workers(const struct session *session, enum access_verb verb, struct span name, char text[256])
{
	struct shard *s = session->shard;
	uint32_t allowed = 0, denied = 0;
	shard_looks(s, 4 * (uint64_t)s->sessions.slot_count);
	for (uint32_t i = 0; i < s->sessions.slot_count && name.len > 0; i++) {
		const struct session *worker = s->sessions.slots[i];
		if (worker && worker_is_selected(session, worker, name))
			++*(permit_worker(session, verb, worker) ? &allowed : &denied);
	}
	EACH_HTTP_WORKER(worker, s) {
		shard_looks(s, 4);
		if (name.len > 0 && http_worker_is_selected(session, worker, name))
			++*(permit_http_worker(session, verb, worker) ? &allowed : &denied);
	}
	if (name.len == 0 || (allowed > 0 && (denied == 0 || verb == ACCESS_MONITOR)))
		return true;
	return permit(session, verb, name, text) && (denied == 0 || permit_refuse(session, verb, "worker", name, text));
}

/* ---- objects that are named in REQUEST.spec; the handler reports a spec that it cannot decode ---- */

static enum err may_use_blob(const struct session *session, enum access_verb verb, const struct msg_request *m, char text[256])
{
	struct blob_info info;
	char why[128], name[BLOB_NAME_BYTES];
	if (verb == ACCESS_SEE ? !permit_anything(session, verb, text) : !permit(session, verb, span_str("*"), text))
		return ERR_PERMISSION;
	if (blob_info_decode(m->spec, &info, why) != ERR_OK || info.digest.len != BLOB_DIGEST)
		return ERR_OK;
	const struct blob *b = blobs_find(tasks_blobs(session->shard->tasks), span_str(session->vnet), info.digest.data);
	if (b && !permit_blob_see(session, b)) {
		(void)snprintf(text, 256, "blob %s not found", blob_name(b->digest, name));
		return ERR_NOT_FOUND;
	}
	return !b || verb == ACCESS_SEE || permit_blob_control(session, b, info.pin, text) ? ERR_OK : ERR_PERMISSION;
}

static enum err may_use_redrive(const struct session *session, enum access_verb verb, const struct msg_request *m, char text[256])
{
	struct shard *s = session->shard;
	struct redrive_info asked, there;
	char why[128];
	if (redrive_info_decode(m->spec, &asked, why) != ERR_OK)
		return ERR_OK;
	if (m->verb == VERB_REDRIVE_START)
		return permit_redrive(session, verb, asked.queue, asked.type, text) ? ERR_OK : ERR_PERMISSION;
	for (uint32_t i = 0; i < redrives_count(s->state.redrives); i++) {
		redrives_info(s->state.redrives, s->tasks, i, &there);
		if (there.number == asked.number && permit_sees_redrive(session, &there))
			return permit_redrive(session, verb, vnet_short(there.queue), there.type, text) ? ERR_OK : ERR_PERMISSION;
	}
	(void)snprintf(text, 256, "redrive %llu not found", (unsigned long long)asked.number);
	return ERR_NOT_FOUND;
}

/* The schedule as it is, and the task of a new spec as if the session submitted it. */
static enum err may_use_schedule(const struct session *session, enum access_verb verb, const struct msg_request *m, char text[256])
{
	struct schedule_info info;
	struct task_head head;
	char why[128];
	bool has_spec = m->verb == VERB_SCHEDULE_ADD || m->verb == VERB_SCHEDULE_SET;
	if (m->name.len > 0 && !permit_schedule(session, verb, m->verb == VERB_SCHEDULE_RUN ? ACCESS_SUBMIT : verb, m->name, text))
		return ERR_PERMISSION;
	if (!has_spec || schedule_info_decode(m->spec, &info, why) != ERR_OK || info.head.len == 0 ||
	    task_head_decode(info.head, &head, why) != ERR_OK)
		return ERR_OK;
	if (!permit_submit(session, &head, text) || !permit_groups_of(session, &head, text))
		return ERR_PERMISSION;
	return head.payload != PAYLOAD_BLOB || permit_blob_refs(session, info.payload, text) ? ERR_OK : ERR_NOT_FOUND;
}

/* ---- the decision ---- */

enum err admin_permit(const struct session *session, struct msg_request *m, struct vnet_name *room, char text[256])
{
	struct span all = span_str("*");
	struct verb_rule rule;
	if (!verb_rule(m->verb, &rule)) {
		(void)snprintf(text, 256, "this request has no permission rule, so it is denied");
		return ERR_PERMISSION;
	}
	if (session->who.guest && !for_guests(m->verb)) {
		(void)snprintf(text, 256, "principal %s is a guest in namespace %s: it can only show and cancel its own tasks",
			       session->who.name, session->vnet);
		return ERR_PERMISSION;
	}
	enum access_verb verb = rule.permission;
	bool allowed = true;
	switch (rule.object) {
	case OBJECT_CALLER:
	case OBJECT_ROWS:
	case OBJECT_TASKS: return ERR_OK;
	case OBJECT_ANYTHING:
	case OBJECT_SOME_ROWS: return permit_anything(session, verb, text) ? ERR_OK : ERR_PERMISSION;
	case OBJECT_BLOB: return may_use_blob(session, verb, m, text);
	case OBJECT_REDRIVE: return may_use_redrive(session, verb, m, text);
	case OBJECT_WORKERS: return may_use_workers(session, verb, m->name, text) ? ERR_OK : ERR_PERMISSION;
	case OBJECT_PRINCIPAL: return span_eq(m->name, span_str(session->who.name)) || permit(session, verb, all, text) ? ERR_OK : ERR_PERMISSION;
	case OBJECT_BROKER: return permit(session, verb, all, text) ? ERR_OK : ERR_PERMISSION;
	case OBJECT_VNET:
	case OBJECT_TYPE: return permit(session, verb, m->name, text) ? ERR_OK : ERR_PERMISSION;

	/* The names of these are stored with their vnet. A missing name is a list, or an error that the handler reports. */
	case OBJECT_BINDING: allowed = permit(session, verb, m->name, text) && may_bind(session, m, text); break;
	case OBJECT_SUBSCRIPTION:
		allowed = permit_pattern(session, ACCESS_SUBSCRIBE, m->text, false, text) &&
			  (!event_is_system(m->text) || permit(session, ACCESS_ADMIN, m->text, text));
		__attribute__((fallthrough));
	case OBJECT_QUEUE_OR_ROWS:
	case OBJECT_QUEUE: allowed = allowed && (m->name.len == 0 || permit(session, verb, m->name, text)); break;
	case OBJECT_WHOLE_QUEUE: {
		enum err e = m->name.len == 0 || permit(session, verb, m->name, text) ? full_name(session, m, room, text) : ERR_PERMISSION;
		return e == ERR_OK && m->name.len > 0 ? may_change_all_tasks(session, m, text) : e;
	}
	case OBJECT_GROUP: allowed = m->name.len == 0 || permit_group(session, verb, m->name, text); break;
	case OBJECT_SCHEDULE: {
		enum err e = may_use_schedule(session, verb, m, text);
		return e == ERR_OK ? full_name(session, m, room, text) : e;
	}
	}
	return allowed ? full_name(session, m, room, text) : ERR_PERMISSION;
}
