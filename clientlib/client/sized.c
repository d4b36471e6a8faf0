/* clientlib/client/sized.c: where programs enter with structs as long as they know them. Made by make_sized.py. In the flow: program ->
 * SIZED -> the function itself, with structs as they are in this version. */
#include "holder_impl.h"

#define WHOLE(name) whole(&name##_whole, sizeof name##_whole, name, name##_size)
#define BACK(name) back(name, name##_size, &name##_whole, sizeof name##_whole)

/* The struct as it is in this version; fields that the program does not know are zero. NULL stays NULL. */
static void *whole(void *out, size_t size, const void *given, size_t given_size)
{
	const size_t common = MIN_OF(size, given_size);
	if (!given)
		return NULL;
	memcpy(out, given, common);
	memset((uint8_t *)out + common, 0, size - common);
	return out;
}

/* Into the program's struct; fields that only the program knows are zero. */
static void back(void *given, size_t given_size, const void *from, size_t size)
{
	const size_t common = MIN_OF(size, given_size);
	if (!given)
		return;
	memcpy(given, from, common);
	memset((uint8_t *)given + common, 0, given_size - common);
}

int hlk_connect_sized(const char *url, int timeout_ms, struct hlk **out, struct hlk_error *error, size_t error_size)
{
	struct hlk_error error_whole;
	int returned = hlk_connect(url, timeout_ms, out, WHOLE(error));
	BACK(error);
	return returned;
}

int hlk_submit_wait_sized(struct hlk *c, const struct hlk_submit_options *options, size_t options_size,
		const void *payload, size_t size, int timeout_ms, uint64_t *task_out, bool *duplicate_out)
{
	struct hlk_submit_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_submit_wait(c, WHOLE(options), payload, size, timeout_ms, task_out, duplicate_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_await_wait_sized(struct hlk *c, uint64_t task, int timeout_ms, struct hlk_result *result, size_t result_size)
{
	struct hlk_result result_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_await_wait(c, task, timeout_ms, WHOLE(result));
	shared_leave(locked, returned);
	BACK(result);
	return returned;
}

int hlk_serve_sized(struct hlk *c, const struct hlk_serve_options *options, size_t options_size, uint32_t *entry_out)
{
	struct hlk_serve_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_serve(c, WHOLE(options), entry_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_worker_run_sized(struct hlk *c, const struct hlk_serve_options *options, size_t options_size, uint64_t count)
{
	struct hlk_serve_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_worker_run(c, WHOLE(options), count);
	shared_leave(locked, returned);
	return returned;
}

int hlk_open_sized(const struct hlk_options *options, size_t options_size, struct hlk **out, struct hlk_error *error,
		size_t error_size)
{
	struct hlk_options options_whole;
	struct hlk_error error_whole;
	int returned = hlk_open(WHOLE(options), out, WHOLE(error));
	BACK(error);
	return returned;
}

struct hlk_head *hlk_head_new_sized(const struct hlk_submit_options *options, size_t options_size,
		struct hlk_error *error, size_t error_size)
{
	struct hlk_submit_options options_whole;
	struct hlk_error error_whole;
	struct hlk_head *returned = hlk_head_new(WHOLE(options), WHOLE(error));
	BACK(error);
	return returned;
}

int hlk_await_updates_wait_sized(struct hlk *c, uint64_t task, uint32_t from_yield, int timeout_ms,
		struct hlk_result *result, size_t result_size)
{
	struct hlk_result result_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_await_updates_wait(c, task, from_yield, timeout_ms, WHOLE(result));
	shared_leave(locked, returned);
	BACK(result);
	return returned;
}

int hlk_serve_describe_sized(struct hlk *c, uint32_t entry, const struct hlk_serve_options *options,
		size_t options_size)
{
	struct hlk_serve_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_serve_describe(c, entry, WHOLE(options));
	shared_leave(locked, returned);
	return returned;
}

void hlk_task_inherit_sized(const struct hlk_task *task, struct hlk_submit_options *options, size_t options_size,
		bool priority)
{
	struct hlk_submit_options options_whole;
	struct hlk *locked = shared_enter(task->client);
	hlk_task_inherit(task, WHOLE(options), priority);
	shared_leave(locked, HLK_OK);
	BACK(options);
}

int hlk_worker_run_pool_sized(struct hlk *c, const struct hlk_serve_options *options, size_t options_size,
		uint32_t threads, uint64_t count)
{
	struct hlk_serve_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_worker_run_pool(c, WHOLE(options), threads, count);
	shared_leave(locked, returned);
	return returned;
}

struct hlk_topic *hlk_topic_new_sized(struct hlk *c, const struct hlk_topic_options *options, size_t options_size,
		struct hlk_error *error, size_t error_size)
{
	struct hlk_topic_options options_whole;
	struct hlk_error error_whole;
	struct hlk *locked = shared_enter(c);
	struct hlk_topic *returned = hlk_topic_new(c, WHOLE(options), WHOLE(error));
	shared_leave(locked, HLK_OK);
	BACK(error);
	return returned;
}

int hlk_publish_wait_sized(struct hlk *c, struct hlk_topic *topic, const void *payload, size_t size, int timeout_ms,
		struct hlk_published *published, size_t published_size)
{
	struct hlk_published published_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_publish_wait(c, topic, payload, size, timeout_ms, WHOLE(published));
	shared_leave(locked, returned);
	BACK(published);
	return returned;
}

int hlk_relay_sized(struct hlk *c, const struct hlk_event *event, size_t event_size, hlk_publish_fn *fn, void *ctx)
{
	struct hlk_event event_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_relay(c, WHOLE(event), fn, ctx);
	shared_leave(locked, returned);
	return returned;
}

int hlk_subscribe_sized(struct hlk *c, const struct hlk_subscribe_options *options, size_t options_size,
		uint32_t *id_out)
{
	struct hlk_subscribe_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_subscribe(c, WHOLE(options), id_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_subscribe_wait_sized(struct hlk *c, const struct hlk_subscribe_options *options, size_t options_size,
		int timeout_ms, uint32_t *id_out)
{
	struct hlk_subscribe_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_subscribe_wait(c, WHOLE(options), timeout_ms, id_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_subscription_counts_sized(const struct hlk *c, uint32_t subscription, struct hlk_subscription_counts *out,
		size_t out_size)
{
	struct hlk_subscription_counts out_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_subscription_counts(c, subscription, WHOLE(out));
	shared_leave(locked, returned);
	BACK(out);
	return returned;
}

int hlk_call_sized(struct hlk *c, const struct hlk_call_options *options, size_t options_size, const void *payload,
		size_t size, hlk_answer_fn *fn, void *ctx, uint64_t *number_out)
{
	struct hlk_call_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_call(c, WHOLE(options), payload, size, fn, ctx, number_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_call_wait_sized(struct hlk *c, const struct hlk_call_options *options, size_t options_size, const void *payload,
		size_t size, struct hlk_answer *out, size_t out_size)
{
	struct hlk_call_options options_whole;
	struct hlk_answer out_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_call_wait(c, WHOLE(options), payload, size, WHOLE(out));
	shared_leave(locked, returned);
	BACK(out);
	return returned;
}

int hlk_bind_sized(struct hlk *c, const struct hlk_bind_options *options, size_t options_size, uint32_t *binding_out)
{
	struct hlk_bind_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_bind(c, WHOLE(options), binding_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_worker_block_sized(struct hlk *c, const struct hlk_block_options *options, size_t options_size)
{
	struct hlk_block_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_worker_block(c, WHOLE(options));
	shared_leave(locked, returned);
	return returned;
}

int hlk_schedule_add_sized(struct hlk *c, const char *name, const struct hlk_schedule_spec *spec, size_t spec_size,
		size_t task_size)
{
	struct hlk_schedule_spec spec_whole;
	struct hlk_submit_options task_whole;
	const struct hlk_submit_options *task;
	(void)WHOLE(spec);
	task = spec_whole.task;
	spec_whole.task = WHOLE(task);
	struct hlk *locked = shared_enter(c);
	int returned = hlk_schedule_add(c, name, &spec_whole);
	shared_leave(locked, returned);
	return returned;
}

int hlk_schedule_set_sized(struct hlk *c, const char *name, const struct hlk_schedule_spec *spec, size_t spec_size,
		size_t task_size)
{
	struct hlk_schedule_spec spec_whole;
	struct hlk_submit_options task_whole;
	const struct hlk_submit_options *task;
	(void)WHOLE(spec);
	task = spec_whole.task;
	spec_whole.task = WHOLE(task);
	struct hlk *locked = shared_enter(c);
	int returned = hlk_schedule_set(c, name, &spec_whole);
	shared_leave(locked, returned);
	return returned;
}

int hlk_task_find_sized(struct hlk *c, const struct hlk_task_filter *filter, size_t filter_size, uint32_t limit,
		uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	struct hlk_task_filter filter_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_task_find(c, WHOLE(filter), limit, cursor, each, ctx);
	shared_leave(locked, returned);
	return returned;
}

int hlk_dlq_count_sized(struct hlk *c, const struct hlk_task_filter *filter, size_t filter_size, uint32_t pages,
		uint64_t *cursor, hlk_dead_fn *each, void *ctx)
{
	struct hlk_task_filter filter_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_dlq_count(c, WHOLE(filter), pages, cursor, each, ctx);
	shared_leave(locked, returned);
	return returned;
}

int hlk_task_rerun_sized(struct hlk *c, uint64_t task, const struct hlk_payload *payload, size_t payload_size,
		uint64_t *task_out)
{
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_task_rerun(c, task, WHOLE(payload), task_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_task_force_rerun_sized(struct hlk *c, uint64_t task, const struct hlk_payload *payload, size_t payload_size,
		uint64_t *task_out)
{
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_task_force_rerun(c, task, WHOLE(payload), task_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_redrive_start_sized(struct hlk *c, const char *queue, const struct hlk_redrive_options *options,
		size_t options_size, uint64_t *number_out)
{
	struct hlk_redrive_options options_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_redrive_start(c, queue, WHOLE(options), number_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_principal_add_sized(struct hlk *c, const char *name, const struct hlk_principal_spec *spec, size_t spec_size,
		hlk_access_fn *each, void *ctx)
{
	struct hlk_principal_spec spec_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_principal_add(c, name, WHOLE(spec), each, ctx);
	shared_leave(locked, returned);
	return returned;
}

int hlk_principal_set_sized(struct hlk *c, const char *name, const struct hlk_principal_spec *spec, size_t spec_size)
{
	struct hlk_principal_spec spec_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_principal_set(c, name, WHOLE(spec));
	shared_leave(locked, returned);
	return returned;
}

int hlk_rule_add_sized(struct hlk *c, const struct hlk_rule *rule, size_t rule_size)
{
	struct hlk_rule rule_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_rule_add(c, WHOLE(rule));
	shared_leave(locked, returned);
	return returned;
}

int hlk_rule_remove_sized(struct hlk *c, const struct hlk_rule *rule, size_t rule_size)
{
	struct hlk_rule rule_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_rule_remove(c, WHOLE(rule));
	shared_leave(locked, returned);
	return returned;
}

int hlk_rule_test_sized(struct hlk *c, const struct hlk_rule *question, size_t question_size, hlk_access_fn *each,
		void *ctx)
{
	struct hlk_rule question_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_rule_test(c, WHOLE(question), each, ctx);
	shared_leave(locked, returned);
	return returned;
}

int hlk_payload_of_sized(struct hlk *c, enum hlk_payload_kind kind, const void *payload, size_t size,
		struct hlk_payload *out, size_t out_size)
{
	struct hlk_payload out_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_payload_of(c, kind, payload, size, WHOLE(out));
	shared_leave(locked, returned);
	BACK(out);
	return returned;
}

int hlk_payload_expect_sized(struct hlk *c, const struct hlk_payload *payload, size_t payload_size, const char *type)
{
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_payload_expect(c, WHOLE(payload), type);
	shared_leave(locked, returned);
	return returned;
}

int hlk_submit_payload_sized(struct hlk *c, struct hlk_head *head, const struct hlk_payload *payload,
		size_t payload_size, hlk_submit_fn *fn, void *ctx)
{
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_submit_payload(c, head, WHOLE(payload), fn, ctx);
	shared_leave(locked, returned);
	return returned;
}

int hlk_submit_payload_wait_sized(struct hlk *c, const struct hlk_submit_options *options, size_t options_size,
		const struct hlk_payload *payload, size_t payload_size, int timeout_ms, uint64_t *task_out, bool *duplicate_out)
{
	struct hlk_submit_options options_whole;
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_submit_payload_wait(c, WHOLE(options), WHOLE(payload), timeout_ms, task_out, duplicate_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_complete_payload_sized(struct hlk_task *task, const struct hlk_payload *payload, size_t payload_size)
{
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_complete_payload(task, WHOLE(payload));
	shared_leave(locked, returned);
	return returned;
}

int hlk_yield_payload_sized(struct hlk_task *task, const struct hlk_payload *payload, size_t payload_size)
{
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_yield_payload(task, WHOLE(payload));
	shared_leave(locked, returned);
	return returned;
}

int hlk_publish_payload_sized(struct hlk *c, struct hlk_topic *topic, const struct hlk_payload *payload,
		size_t payload_size, hlk_publish_fn *fn, void *ctx)
{
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_publish_payload(c, topic, WHOLE(payload), fn, ctx);
	shared_leave(locked, returned);
	return returned;
}

int hlk_call_payload_sized(struct hlk *c, const struct hlk_call_options *options, size_t options_size,
		const struct hlk_payload *payload, size_t payload_size, hlk_answer_fn *fn, void *ctx, uint64_t *number_out)
{
	struct hlk_call_options options_whole;
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_call_payload(c, WHOLE(options), WHOLE(payload), fn, ctx, number_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_answer_payload_sized(struct hlk_call *call, const struct hlk_payload *payload, size_t payload_size)
{
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(call->client);
	int returned = hlk_answer_payload(call, WHOLE(payload));
	shared_leave(locked, returned);
	return returned;
}

int hlk_blob_put_sized(struct hlk *c, const struct hlk_blob_source *source, size_t source_size, hlk_blob_fn *fn,
		void *ctx, uint32_t *transfer_out)
{
	struct hlk_blob_source source_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_blob_put(c, WHOLE(source), fn, ctx, transfer_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_blob_put_wait_sized(struct hlk *c, const struct hlk_blob_source *source, size_t source_size, int timeout_ms,
		struct hlk_blob *out, bool *known_out)
{
	struct hlk_blob_source source_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_blob_put_wait(c, WHOLE(source), timeout_ms, out, known_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_blob_get_sized(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], const struct hlk_blob_sink *sink,
		size_t sink_size, hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out)
{
	struct hlk_blob_sink sink_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_blob_get(c, digest, WHOLE(sink), fn, ctx, transfer_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_blob_get_wait_sized(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], const struct hlk_blob_sink *sink,
		size_t sink_size, int timeout_ms, struct hlk_blob_done *out, size_t out_size)
{
	struct hlk_blob_sink sink_whole;
	struct hlk_blob_done out_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_blob_get_wait(c, digest, WHOLE(sink), timeout_ms, WHOLE(out));
	shared_leave(locked, returned);
	BACK(out);
	return returned;
}

int hlk_payload_get_sized(struct hlk *c, const struct hlk_payload *payload, size_t payload_size,
		const struct hlk_blob_sink *sink, size_t sink_size, hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out)
{
	struct hlk_payload payload_whole;
	struct hlk_blob_sink sink_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_payload_get(c, WHOLE(payload), WHOLE(sink), fn, ctx, transfer_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_payload_read_wait_sized(struct hlk *c, const struct hlk_payload *payload, size_t payload_size, size_t max,
		int timeout_ms, const void **data_out, size_t *size_out)
{
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_payload_read_wait(c, WHOLE(payload), max, timeout_ms, data_out, size_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_payload_file_wait_sized(struct hlk *c, const struct hlk_payload *payload, size_t payload_size, const char *path,
		int timeout_ms)
{
	struct hlk_payload payload_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_payload_file_wait(c, WHOLE(payload), path, timeout_ms);
	shared_leave(locked, returned);
	return returned;
}

int hlk_blob_name_sized(const struct hlk_blob_source *source, size_t source_size, struct hlk_blob *out,
		struct hlk_error *error, size_t error_size)
{
	struct hlk_blob_source source_whole;
	struct hlk_error error_whole;
	int returned = hlk_blob_name(WHOLE(source), out, WHOLE(error));
	BACK(error);
	return returned;
}

int hlk_shape_sized(struct hlk *c, const struct hlk_shape *shape, size_t shape_size)
{
	struct hlk_shape shape_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_shape(c, WHOLE(shape));
	shared_leave(locked, returned);
	return returned;
}

int hlk_type_register_sized(struct hlk *c, const char *name, const struct hlk_type_spec *spec, size_t spec_size)
{
	struct hlk_type_spec spec_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_type_register(c, name, WHOLE(spec));
	shared_leave(locked, returned);
	return returned;
}

int hlk_fingerprint_sized(const char *name, const void *schema, size_t size, const char *root, uint64_t *out,
		struct hlk_error *error, size_t error_size)
{
	struct hlk_error error_whole;
	int returned = hlk_fingerprint(name, schema, size, root, out, WHOLE(error));
	BACK(error);
	return returned;
}

int hlk_bridge_open_sized(const struct hlk_bridge_options *options, size_t options_size, struct hlk_bridge **out,
		struct hlk_error *error, size_t error_size)
{
	struct hlk_bridge_options options_whole;
	struct hlk_error error_whole;
	int returned = hlk_bridge_open(WHOLE(options), out, WHOLE(error));
	BACK(error);
	return returned;
}

void hlk_bridge_count_sized(const struct hlk_bridge *b, struct hlk_bridge_counts *out, size_t out_size)
{
	struct hlk_bridge_counts out_whole;
	hlk_bridge_count(b, WHOLE(out));
	BACK(out);
}

int hlk_queue_limit_sized(struct hlk *c, const char *queue, const struct hlk_key_limit *limit, size_t limit_size)
{
	struct hlk_key_limit limit_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_queue_limit(c, queue, WHOLE(limit));
	shared_leave(locked, returned);
	return returned;
}

int hlk_queue_demand_sized(struct hlk *c, const struct hlk_demand_query *query, size_t query_size,
		struct hlk_demand *total, size_t total_size, hlk_demand_fn *each, void *ctx)
{
	struct hlk_demand_query query_whole;
	struct hlk_demand total_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_queue_demand(c, WHOLE(query), WHOLE(total), each, ctx);
	shared_leave(locked, returned);
	BACK(total);
	return returned;
}

int hlk_step_get_sized(struct hlk_task *task, const char *name, struct hlk_step *step, size_t step_size)
{
	struct hlk_step step_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_step_get(task, name, WHOLE(step));
	shared_leave(locked, returned);
	BACK(step);
	return returned;
}

int hlk_step_put_sized(struct hlk_task *task, struct hlk_step *step, size_t step_size, const void *data, size_t size)
{
	struct hlk_step step_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_step_put(task, WHOLE(step), data, size);
	shared_leave(locked, returned);
	BACK(step);
	return returned;
}

int hlk_step_fail_sized(struct hlk_task *task, struct hlk_step *step, size_t step_size,
		const struct hlk_step_failure *failure, size_t failure_size)
{
	struct hlk_step step_whole;
	struct hlk_step_failure failure_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_step_fail(task, WHOLE(step), WHOLE(failure));
	shared_leave(locked, returned);
	BACK(step);
	return returned;
}

int hlk_step_replay_sized(const void *journal, size_t size, hlk_task_fn *handler, void *ctx, struct hlk_error *error,
		size_t error_size)
{
	struct hlk_error error_whole;
	int returned = hlk_step_replay(journal, size, handler, ctx, WHOLE(error));
	BACK(error);
	return returned;
}

int hlk_step_receive_sized(struct hlk_task *task, const char *name, const char *topic, int64_t timeout_ms,
		struct hlk_step *message, size_t message_size)
{
	struct hlk_step message_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_step_receive(task, name, topic, timeout_ms, WHOLE(message));
	shared_leave(locked, returned);
	BACK(message);
	return returned;
}

int hlk_step_submit_sized(struct hlk_task *task, const char *name, const struct hlk_submit_options *options,
		size_t options_size, const void *payload, size_t size, uint64_t *child_out)
{
	struct hlk_submit_options options_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_step_submit(task, name, WHOLE(options), payload, size, child_out);
	shared_leave(locked, returned);
	return returned;
}

int hlk_step_wait_sized(struct hlk_task *task, const char *name, const uint64_t *children, size_t count,
		struct hlk_step *failed, size_t failed_size)
{
	struct hlk_step failed_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_step_wait(task, name, children, count, WHOLE(failed));
	shared_leave(locked, returned);
	BACK(failed);
	return returned;
}

int hlk_step_result_sized(struct hlk_task *task, uint64_t child, struct hlk_step *result, size_t result_size)
{
	struct hlk_step result_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_step_result(task, child, WHOLE(result));
	shared_leave(locked, returned);
	BACK(result);
	return returned;
}

int hlk_step_race_sized(struct hlk_task *task, const char *name, const struct hlk_race *race, size_t race_size,
		int64_t timeout_ms, struct hlk_step *winner, size_t winner_size)
{
	struct hlk_race race_whole;
	struct hlk_step winner_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_step_race(task, name, WHOLE(race), timeout_ms, WHOLE(winner));
	shared_leave(locked, returned);
	BACK(winner);
	return returned;
}

int hlk_step_carried_sized(struct hlk_task *task, struct hlk_step *value, size_t value_size)
{
	struct hlk_step value_whole;
	struct hlk *locked = shared_enter(task->client);
	int returned = hlk_step_carried(task, WHOLE(value));
	shared_leave(locked, returned);
	BACK(value);
	return returned;
}

int hlk_task_send_sized(struct hlk *c, const struct hlk_message *message, size_t message_size, uint64_t *task_out)
{
	struct hlk_message message_whole;
	struct hlk *locked = shared_enter(c);
	int returned = hlk_task_send(c, WHOLE(message), task_out);
	shared_leave(locked, returned);
	return returned;
}
