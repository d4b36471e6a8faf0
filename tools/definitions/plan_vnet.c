/* tools/definitions/plan_vnet.c: plans the changes of what belongs to a vnet: queues, bindings, subscriptions and schedules. */
#include "plan_impl.h"

#include "key_limits.h"
#include "wire/schema/schema_json.h"

/* ---- checks ---- */

/* A queue that a remaining definition uses is not pruned. Removing it would remove its bindings and subscriptions, and a schedule would
 * create it again. */
static void keep_queue(struct plan *plan, enum def_kind kind, const json_t *user, const char *name)
{
	struct def_key key = def_queue_key(def_vnet(kind, user), name);
	json_t *queue = json_object_get(plan->snapshot->defs.of[DEF_QUEUE], key.text);
	if (!queue || json_object_get(plan->final.of[DEF_QUEUE], key.text))
		return;
	cli_set(plan->final.of[DEF_QUEUE], key.text, json_incref(queue));
	plan_note(plan, "%s is not in the file, but is kept because %s uses it", def_label(DEF_QUEUE, queue).text, def_label(kind, user).text);
}

static void keep_used_queues(struct plan *plan)
{
	const char *key;
	json_t *user;
	for (enum def_kind kind = DEF_BINDING; kind <= DEF_SCHEDULE; kind++)
		json_object_foreach(plan->final.of[kind], key, user) {
			const char *type = cli_text(user, "type");
			if (json_object_get(user, "queue")) {
				keep_queue(plan, kind, user, cli_text(user, "queue"));
				continue;
			}
			keep_queue(plan, kind, user, type);
			keep_queue(plan, kind, user, cli_text(json_object_get(plan->type_names, type), "name"));
		}
}

/* `schedules` is a list of those of this type, so that its schema is compiled once. */
static void check_payloads(struct plan *plan, const json_t *type_object, const json_t *schedules)
{
	struct def type, schedule;
	struct compiled schema = { NULL, NULL };
	char why[256];
	def_load(&type, DEF_TYPE, type_object);
	bool verify = type.type.policy == TYPE_VERIFY && compiled_init(&schema, &type.type, why);
	for (size_t i = 0; i < json_array_size(schedules); i++) {
		def_load(&schedule, DEF_SCHEDULE, json_array_get(schedules, i));
		struct problems *problems = plan_about(plan, DEF_SCHEDULE, json_array_get(schedules, i));
		struct span payload = schedule.schedule.payload;
		if (type.type.policy == TYPE_FINGERPRINT && schedule.task.fingerprint == 0)
			(void)problem(problems, "type \"%s\" has the policy fingerprint, so the field \"fingerprint\" is required",
				      cli_text(type_object, "name"));
		if (verify && schedule.task.payload == PAYLOAD_INLINE &&
		    (schema.json ? json_schema_verify(schema.json, payload, why) : schema_verify(schema.flat, payload, why)) != ERR_OK)
			(void)problem(problems, "payload: does not match the schema of type \"%s\": %s", cli_text(type_object, "name"), why);
		def_free(&schedule);
	}
	compiled_free(&schema);
	def_free(&type);
}

static void check_schedules(struct plan *plan)
{
	const char *key;
	json_t *schedule, *list, *by_type = json_object();
	json_object_foreach(plan->wanted->of[DEF_SCHEDULE], key, schedule) {
		json_t *existing = json_object_get(plan->snapshot->defs.of[DEF_SCHEDULE], key);
		const char *type = cli_text(json_object_get(plan->type_names, cli_text(schedule, "type")), "name");
		if (json_equal(existing, schedule))
			continue;
		if (schedule_is_over(schedule) && !existing) {
			plan_note(plan, "%s is not created: its time has passed", def_label(DEF_SCHEDULE, schedule).text);
			(void)json_object_del(plan->final.of[DEF_SCHEDULE], key);
		} else if (schedule_is_over(schedule) && plan_field_differs(existing, schedule, "at")) {
			(void)problem(plan_about(plan, DEF_SCHEDULE, schedule), "at: %s has passed", cli_text(schedule, "at"));
		} else if (type[0]) {
			if (!json_object_get(by_type, type))
				cli_set(by_type, type, json_array());
			(void)json_array_append(json_object_get(by_type, type), schedule);
		}
	}
	json_object_foreach(by_type, key, list)
		check_payloads(plan, json_object_get(plan->type_names, key), list);
	json_decref(by_type);
}

void vnets_check_final(struct plan *plan)
{
	const char *key;
	json_t *binding;
	json_object_foreach(plan->wanted->of[DEF_BINDING], key, binding) {
		const char *queue = cli_text(binding, "queue");
		if (!json_object_get(plan->final.of[DEF_QUEUE], def_queue_key(def_vnet(DEF_BINDING, binding), queue).text))
			(void)problem(plan_about(plan, DEF_BINDING, binding), "queue: \"%s\" is not in the file%s", queue,
				      plan->prune && plan->wanted->of[DEF_QUEUE] ? "" : " or on the broker");
	}
	check_schedules(plan);
	keep_used_queues(plan);
}

/* ---- steps ---- */

static uint32_t weight_of(const struct def *queue, struct span pattern)
{
	for (uint32_t i = 0; queue && i < queue->weight_count; i++)
		if (span_eq(queue->weights[i].pattern, pattern))
			return queue->weights[i].weight;
	return 0;
}

static void add_weight(struct plan *plan, uint32_t phase, struct span queue, struct span pattern, uint32_t weight)
{
	struct msg_request *request = &plan_add(plan, phase, VERB_QUEUE_WEIGH, queue)->request;
	request->text = text_keep(plan->memory, pattern);
	request->limit = weight;
}

/* `value` NULL removes the exception. */
static void add_key_limit(struct plan *plan, uint32_t phase, struct span queue, const char *pattern, const json_t *value)
{
	struct flow_limit limit = FLOW_LIMIT_UNSET;
	struct buf spec = { NULL, 0, 0 };
	limit.pattern = span_str(pattern);
	if (value && !key_limit_read(pattern, value, &limit, plan->problems))
		return;
	flow_limit_encode(&spec, &limit);
	plan_add(plan, phase, VERB_QUEUE_LIMIT, queue)->request.spec = plan_keep(plan, &spec);
}

/* Removals go first, because the number of exceptions is limited. */
static void key_limit_steps(struct plan *plan, struct span queue, json_t *before, json_t *after)
{
	const char *pattern;
	json_t *value;
	json_object_foreach(before, pattern, value)
		if (!json_object_get(after, pattern))
			add_key_limit(plan, STEP_QUEUE, queue, pattern, NULL);
	json_object_foreach(after, pattern, value)
		if (!json_equal(json_object_get(before, pattern), value))
			add_key_limit(plan, STEP_QUEUE_DETAILS, queue, pattern, value);
}

static void remove_queue(struct plan *plan, struct span name)
{
	const json_t *tasks = plan_change(plan, plan_change_count(plan) - 1)->tasks;
	long long waiting = json_integer_value(json_object_get(tasks, "waiting")), dead = json_integer_value(json_object_get(tasks, "dead"));
	long long running = json_integer_value(json_object_get(tasks, "running"));
	if (tasks && !plan->delete_tasks)
		(void)problem(plan->problems, "--prune would remove it, but it holds tasks (%lld waiting, %lld running, %lld dead). Add the queue to "
			      "the file, or delete its tasks with --delete-tasks", waiting, running, dead);
	else if (running > 0)
		(void)problem(plan->problems, "workers hold %lld of its tasks. Pause the queue and wait until they have finished", running);
	if (waiting > 0)
		(void)plan_add(plan, STEP_QUEUE_PURGE, VERB_QUEUE_PURGE, name);
	if (dead > 0)
		(void)plan_add(plan, STEP_QUEUE_PURGE, VERB_DLQ_PURGE, name);
	(void)plan_add(plan, STEP_QUEUE_REMOVE, VERB_QUEUE_REMOVE, name);
}

void queue_steps(struct plan *plan, const struct def *before, const struct def *after)
{
	if (!after) {
		remove_queue(plan, before->name);
		return;
	}
	struct queue_settings settings = queue_settings_over(plan->snapshot->defaults, after->settings);
	if (settings.backoff_min_ms > settings.backoff_max_ms)
		(void)problem(plan->problems, "backoff_min (%lld ms) is above backoff_max (%lld ms); one of them is the broker's default",
			      (long long)settings.backoff_min_ms, (long long)settings.backoff_max_ms);
	if (!before || memcmp(&before->settings, &after->settings, sizeof settings) != 0)
		plan_add(plan, STEP_QUEUE, before ? VERB_QUEUE_SET : VERB_QUEUE_CREATE, after->name)->request.settings = settings;
	for (uint32_t i = 0; before && i < before->weight_count; i++)
		if (weight_of(after, before->weights[i].pattern) == 0)
			add_weight(plan, STEP_QUEUE, after->name, before->weights[i].pattern, 0);
	for (uint32_t i = 0; i < after->weight_count; i++)
		if (weight_of(before, after->weights[i].pattern) != after->weights[i].weight)
			add_weight(plan, STEP_QUEUE_DETAILS, after->name, after->weights[i].pattern, after->weights[i].weight);
	key_limit_steps(plan, after->name, before ? before->key_limits : NULL, after->key_limits);
	if (after->paused != (before && before->paused))
		(void)plan_add(plan, STEP_QUEUE_DETAILS, after->paused ? VERB_QUEUE_PAUSE : VERB_QUEUE_RESUME, after->name);
}

/* The broker creates such a queue with its defaults, so a misspelled name would go unnoticed. */
static void note_undefined_queue(struct plan *plan, struct span queue)
{
	const struct change *change = plan_change(plan, plan_change_count(plan) - 1);
	const char *vnet = def_vnet(change->kind, change->after);
	if (queue.len > 0 && !json_object_get(plan->final.of[DEF_QUEUE], def_queue_key(vnet, (const char *)queue.data).text))
		plan_note(plan, "%s uses queue %s, which is not in the file or on the broker. It gets the default options",
			  def_label(change->kind, change->after).text, text_quote_bytes(queue).text);
}

void route_steps(struct plan *plan, const struct def *before, const struct def *after)
{
	const struct def *route = after ? after : before;
	bool binding = route->kind == DEF_BINDING;
	struct span pattern = text_keep(plan->memory, route->pattern);
	if (before)
		plan_add(plan, after ? STEP_BINDING_MOVE : STEP_ROUTE_REMOVE, binding ? VERB_QUEUE_UNBIND : VERB_SUBSCRIPTION_REMOVE,
			 before->queue)->request.text = pattern;
	if (!after)
		return;
	plan_add(plan, STEP_ROUTE_ADD, binding ? VERB_QUEUE_BIND : VERB_SUBSCRIPTION_ADD, after->queue)->request.text = pattern;
	note_undefined_queue(plan, after->queue);
}

/* The broker keeps the next time of a schedule whose times stay the same, and ignores a spec that changes nothing. */
void schedule_steps(struct plan *plan, const struct def *before, const struct def *after)
{
	struct buf head = { NULL, 0, 0 }, spec = { NULL, 0, 0 };
	if (!after) {
		(void)plan_add(plan, STEP_SCHEDULE_STOP, VERB_SCHEDULE_REMOVE, before->name);
		return;
	}
	if (before && before->paused != after->paused)
		(void)plan_add(plan, after->paused ? STEP_SCHEDULE_STOP : STEP_SCHEDULE_RESUME,
			       after->paused ? VERB_SCHEDULE_PAUSE : VERB_SCHEDULE_RESUME, after->name);
	note_undefined_queue(plan, after->task.queue);
	struct schedule_info info = after->schedule;
	const struct task_head task = def_task(after);
	task_head_encode(&head, &task);
	info.head = buf_span(&head);
	info.paused = !before && after->paused; /* a new one starts paused, so it cannot fire before a second request pauses it */
	if (info.misfire == DEF_UNSET)
		info.misfire = info.at_ms ? MISFIRE_RUN_ONCE : MISFIRE_SKIP;
	schedule_info_encode(&spec, &info);
	buf_free(&head);
	plan_add(plan, STEP_SCHEDULE, before ? VERB_SCHEDULE_SET : VERB_SCHEDULE_ADD, after->name)->request.spec = plan_keep(plan, &spec);
}
