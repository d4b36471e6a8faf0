/* hillock_sized.h: the end of hillock.h, which includes it: how programs say how long their structs are. Made by make_sized.py.
 *
 * Behind each struct of the program stands its size, as the program knows it (sizeof). What it does not have is taken as zero, and what
 * only the program has is filled with zeros. This is what bindings of other languages call. */
#ifndef HILLOCK_SIZED_H
#define HILLOCK_SIZED_H

#ifdef __cplusplus
extern "C" {
#endif

/* Each is as the function without _sized. */
HLK_API int hlk_connect_sized(const char *url, int timeout_ms, struct hlk **out, struct hlk_error *error,
		size_t error_size);
HLK_API int hlk_submit_wait_sized(struct hlk *c, const struct hlk_submit_options *options, size_t options_size,
		const void *payload, size_t size, int timeout_ms, uint64_t *task_out, bool *duplicate_out);
HLK_API int hlk_await_wait_sized(struct hlk *c, uint64_t task, int timeout_ms, struct hlk_result *result,
		size_t result_size);
HLK_API int hlk_serve_sized(struct hlk *c, const struct hlk_serve_options *options, size_t options_size,
		uint32_t *entry_out);
HLK_API int hlk_worker_run_sized(struct hlk *c, const struct hlk_serve_options *options, size_t options_size,
		uint64_t count);
HLK_API int hlk_open_sized(const struct hlk_options *options, size_t options_size, struct hlk **out,
		struct hlk_error *error, size_t error_size);
HLK_API struct hlk_head *hlk_head_new_sized(const struct hlk_submit_options *options, size_t options_size,
		struct hlk_error *error, size_t error_size);
HLK_API int hlk_await_updates_wait_sized(struct hlk *c, uint64_t task, uint32_t from_yield, int timeout_ms,
		struct hlk_result *result, size_t result_size);
HLK_API int hlk_serve_describe_sized(struct hlk *c, uint32_t entry, const struct hlk_serve_options *options,
		size_t options_size);
HLK_API void hlk_task_inherit_sized(const struct hlk_task *task, struct hlk_submit_options *options,
		size_t options_size, bool priority);
HLK_API int hlk_worker_run_pool_sized(struct hlk *c, const struct hlk_serve_options *options, size_t options_size,
		uint32_t threads, uint64_t count);
HLK_API struct hlk_topic *hlk_topic_new_sized(struct hlk *c, const struct hlk_topic_options *options,
		size_t options_size, struct hlk_error *error, size_t error_size);
HLK_API int hlk_publish_wait_sized(struct hlk *c, struct hlk_topic *topic, const void *payload, size_t size,
		int timeout_ms, struct hlk_published *published, size_t published_size);
HLK_API int hlk_relay_sized(struct hlk *c, const struct hlk_event *event, size_t event_size, hlk_publish_fn *fn,
		void *ctx);
HLK_API int hlk_subscribe_sized(struct hlk *c, const struct hlk_subscribe_options *options, size_t options_size,
		uint32_t *id_out);
HLK_API int hlk_subscribe_wait_sized(struct hlk *c, const struct hlk_subscribe_options *options, size_t options_size,
		int timeout_ms, uint32_t *id_out);
HLK_API int hlk_subscription_counts_sized(const struct hlk *c, uint32_t subscription,
		struct hlk_subscription_counts *out, size_t out_size);
HLK_API int hlk_call_sized(struct hlk *c, const struct hlk_call_options *options, size_t options_size,
		const void *payload, size_t size, hlk_answer_fn *fn, void *ctx, uint64_t *number_out);
HLK_API int hlk_call_wait_sized(struct hlk *c, const struct hlk_call_options *options, size_t options_size,
		const void *payload, size_t size, struct hlk_answer *out, size_t out_size);
HLK_API int hlk_bind_sized(struct hlk *c, const struct hlk_bind_options *options, size_t options_size,
		uint32_t *binding_out);
HLK_API int hlk_worker_block_sized(struct hlk *c, const struct hlk_block_options *options, size_t options_size);
HLK_API int hlk_schedule_add_sized(struct hlk *c, const char *name, const struct hlk_schedule_spec *spec,
		size_t spec_size, size_t task_size);
HLK_API int hlk_schedule_set_sized(struct hlk *c, const char *name, const struct hlk_schedule_spec *spec,
		size_t spec_size, size_t task_size);
HLK_API int hlk_task_find_sized(struct hlk *c, const struct hlk_task_filter *filter, size_t filter_size, uint32_t limit,
		uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
HLK_API int hlk_dlq_count_sized(struct hlk *c, const struct hlk_task_filter *filter, size_t filter_size, uint32_t pages,
		uint64_t *cursor, hlk_dead_fn *each, void *ctx);
HLK_API int hlk_task_rerun_sized(struct hlk *c, uint64_t task, const struct hlk_payload *payload, size_t payload_size,
		uint64_t *task_out);
HLK_API int hlk_task_force_rerun_sized(struct hlk *c, uint64_t task, const struct hlk_payload *payload,
		size_t payload_size, uint64_t *task_out);
HLK_API int hlk_redrive_start_sized(struct hlk *c, const char *queue, const struct hlk_redrive_options *options,
		size_t options_size, uint64_t *number_out);
HLK_API int hlk_principal_add_sized(struct hlk *c, const char *name, const struct hlk_principal_spec *spec,
		size_t spec_size, hlk_access_fn *each, void *ctx);
HLK_API int hlk_principal_set_sized(struct hlk *c, const char *name, const struct hlk_principal_spec *spec,
		size_t spec_size);
HLK_API int hlk_rule_add_sized(struct hlk *c, const struct hlk_rule *rule, size_t rule_size);
HLK_API int hlk_rule_remove_sized(struct hlk *c, const struct hlk_rule *rule, size_t rule_size);
HLK_API int hlk_rule_test_sized(struct hlk *c, const struct hlk_rule *question, size_t question_size,
		hlk_access_fn *each, void *ctx);
HLK_API int hlk_payload_of_sized(struct hlk *c, enum hlk_payload_kind kind, const void *payload, size_t size,
		struct hlk_payload *out, size_t out_size);
HLK_API int hlk_payload_expect_sized(struct hlk *c, const struct hlk_payload *payload, size_t payload_size,
		const char *type);
HLK_API int hlk_submit_payload_sized(struct hlk *c, struct hlk_head *head, const struct hlk_payload *payload,
		size_t payload_size, hlk_submit_fn *fn, void *ctx);
HLK_API int hlk_submit_payload_wait_sized(struct hlk *c, const struct hlk_submit_options *options, size_t options_size,
		const struct hlk_payload *payload, size_t payload_size, int timeout_ms, uint64_t *task_out, bool *duplicate_out);
HLK_API int hlk_complete_payload_sized(struct hlk_task *task, const struct hlk_payload *payload, size_t payload_size);
HLK_API int hlk_yield_payload_sized(struct hlk_task *task, const struct hlk_payload *payload, size_t payload_size);
HLK_API int hlk_publish_payload_sized(struct hlk *c, struct hlk_topic *topic, const struct hlk_payload *payload,
		size_t payload_size, hlk_publish_fn *fn, void *ctx);
HLK_API int hlk_call_payload_sized(struct hlk *c, const struct hlk_call_options *options, size_t options_size,
		const struct hlk_payload *payload, size_t payload_size, hlk_answer_fn *fn, void *ctx, uint64_t *number_out);
HLK_API int hlk_answer_payload_sized(struct hlk_call *call, const struct hlk_payload *payload, size_t payload_size);
HLK_API int hlk_blob_put_sized(struct hlk *c, const struct hlk_blob_source *source, size_t source_size, hlk_blob_fn *fn,
		void *ctx, uint32_t *transfer_out);
HLK_API int hlk_blob_put_wait_sized(struct hlk *c, const struct hlk_blob_source *source, size_t source_size,
		int timeout_ms, struct hlk_blob *out, bool *known_out);
HLK_API int hlk_blob_get_sized(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], const struct hlk_blob_sink *sink,
		size_t sink_size, hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out);
HLK_API int hlk_blob_get_wait_sized(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES],
		const struct hlk_blob_sink *sink, size_t sink_size, int timeout_ms, struct hlk_blob_done *out, size_t out_size);
HLK_API int hlk_payload_get_sized(struct hlk *c, const struct hlk_payload *payload, size_t payload_size,
		const struct hlk_blob_sink *sink, size_t sink_size, hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out);
HLK_API int hlk_payload_read_wait_sized(struct hlk *c, const struct hlk_payload *payload, size_t payload_size,
		size_t max, int timeout_ms, const void **data_out, size_t *size_out);
HLK_API int hlk_payload_file_wait_sized(struct hlk *c, const struct hlk_payload *payload, size_t payload_size,
		const char *path, int timeout_ms);
HLK_API int hlk_blob_name_sized(const struct hlk_blob_source *source, size_t source_size, struct hlk_blob *out,
		struct hlk_error *error, size_t error_size);
HLK_API int hlk_shape_sized(struct hlk *c, const struct hlk_shape *shape, size_t shape_size);
HLK_API int hlk_type_register_sized(struct hlk *c, const char *name, const struct hlk_type_spec *spec, size_t spec_size);
HLK_API int hlk_fingerprint_sized(const char *name, const void *schema, size_t size, const char *root, uint64_t *out,
		struct hlk_error *error, size_t error_size);
HLK_API int hlk_bridge_open_sized(const struct hlk_bridge_options *options, size_t options_size,
		struct hlk_bridge **out, struct hlk_error *error, size_t error_size);
HLK_API void hlk_bridge_count_sized(const struct hlk_bridge *b, struct hlk_bridge_counts *out, size_t out_size);
HLK_API int hlk_queue_limit_sized(struct hlk *c, const char *queue, const struct hlk_key_limit *limit,
		size_t limit_size);
HLK_API int hlk_queue_demand_sized(struct hlk *c, const struct hlk_demand_query *query, size_t query_size,
		struct hlk_demand *total, size_t total_size, hlk_demand_fn *each, void *ctx);
HLK_API int hlk_step_get_sized(struct hlk_task *task, const char *name, struct hlk_step *step, size_t step_size);
HLK_API int hlk_step_put_sized(struct hlk_task *task, struct hlk_step *step, size_t step_size, const void *data,
		size_t size);
HLK_API int hlk_step_fail_sized(struct hlk_task *task, struct hlk_step *step, size_t step_size,
		const struct hlk_step_failure *failure, size_t failure_size);
HLK_API int hlk_step_replay_sized(const void *journal, size_t size, hlk_task_fn *handler, void *ctx,
		struct hlk_error *error, size_t error_size);
HLK_API int hlk_step_receive_sized(struct hlk_task *task, const char *name, const char *topic, int64_t timeout_ms,
		struct hlk_step *message, size_t message_size);
HLK_API int hlk_step_submit_sized(struct hlk_task *task, const char *name, const struct hlk_submit_options *options,
		size_t options_size, const void *payload, size_t size, uint64_t *child_out);
HLK_API int hlk_step_wait_sized(struct hlk_task *task, const char *name, const uint64_t *children, size_t count,
		struct hlk_step *failed, size_t failed_size);
HLK_API int hlk_step_result_sized(struct hlk_task *task, uint64_t child, struct hlk_step *result, size_t result_size);
HLK_API int hlk_step_race_sized(struct hlk_task *task, const char *name, const struct hlk_race *race, size_t race_size,
		int64_t timeout_ms, struct hlk_step *winner, size_t winner_size);
HLK_API int hlk_step_carried_sized(struct hlk_task *task, struct hlk_step *value, size_t value_size);
HLK_API int hlk_task_send_sized(struct hlk *c, const struct hlk_message *message, size_t message_size,
		uint64_t *task_out);

#ifndef HLK_PLAIN
static __inline__ int hlk_connect(const char *url, int timeout_ms, struct hlk **out, struct hlk_error *error)
{
	return hlk_connect_sized(url, timeout_ms, out, error, sizeof *error);
}
static __inline__ int hlk_submit_wait(struct hlk *c, const struct hlk_submit_options *options, const void *payload,
		size_t size, int timeout_ms, uint64_t *task_out, bool *duplicate_out)
{
	return hlk_submit_wait_sized(c, options, sizeof *options, payload, size, timeout_ms, task_out, duplicate_out);
}
static __inline__ int hlk_await_wait(struct hlk *c, uint64_t task, int timeout_ms, struct hlk_result *result)
{
	return hlk_await_wait_sized(c, task, timeout_ms, result, sizeof *result);
}
static __inline__ int hlk_serve(struct hlk *c, const struct hlk_serve_options *options, uint32_t *entry_out)
{
	return hlk_serve_sized(c, options, sizeof *options, entry_out);
}
static __inline__ int hlk_worker_run(struct hlk *c, const struct hlk_serve_options *options, uint64_t count)
{
	return hlk_worker_run_sized(c, options, sizeof *options, count);
}
static __inline__ int hlk_open(const struct hlk_options *options, struct hlk **out, struct hlk_error *error)
{
	return hlk_open_sized(options, sizeof *options, out, error, sizeof *error);
}
static __inline__ struct hlk_head *hlk_head_new(const struct hlk_submit_options *options, struct hlk_error *error)
{
	return hlk_head_new_sized(options, sizeof *options, error, sizeof *error);
}
static __inline__ int hlk_await_updates_wait(struct hlk *c, uint64_t task, uint32_t from_yield, int timeout_ms,
		struct hlk_result *result)
{
	return hlk_await_updates_wait_sized(c, task, from_yield, timeout_ms, result, sizeof *result);
}
static __inline__ int hlk_serve_describe(struct hlk *c, uint32_t entry, const struct hlk_serve_options *options)
{
	return hlk_serve_describe_sized(c, entry, options, sizeof *options);
}
static __inline__ void hlk_task_inherit(const struct hlk_task *task, struct hlk_submit_options *options, bool priority)
{
	hlk_task_inherit_sized(task, options, sizeof *options, priority);
}
static __inline__ int hlk_worker_run_pool(struct hlk *c, const struct hlk_serve_options *options, uint32_t threads,
		uint64_t count)
{
	return hlk_worker_run_pool_sized(c, options, sizeof *options, threads, count);
}
static __inline__ struct hlk_topic *hlk_topic_new(struct hlk *c, const struct hlk_topic_options *options,
		struct hlk_error *error)
{
	return hlk_topic_new_sized(c, options, sizeof *options, error, sizeof *error);
}
static __inline__ int hlk_publish_wait(struct hlk *c, struct hlk_topic *topic, const void *payload, size_t size,
		int timeout_ms, struct hlk_published *published)
{
	return hlk_publish_wait_sized(c, topic, payload, size, timeout_ms, published, sizeof *published);
}
static __inline__ int hlk_relay(struct hlk *c, const struct hlk_event *event, hlk_publish_fn *fn, void *ctx)
{
	return hlk_relay_sized(c, event, sizeof *event, fn, ctx);
}
static __inline__ int hlk_subscribe(struct hlk *c, const struct hlk_subscribe_options *options, uint32_t *id_out)
{
	return hlk_subscribe_sized(c, options, sizeof *options, id_out);
}
static __inline__ int hlk_subscribe_wait(struct hlk *c, const struct hlk_subscribe_options *options, int timeout_ms,
		uint32_t *id_out)
{
	return hlk_subscribe_wait_sized(c, options, sizeof *options, timeout_ms, id_out);
}
static __inline__ int hlk_subscription_counts(const struct hlk *c, uint32_t subscription,
		struct hlk_subscription_counts *out)
{
	return hlk_subscription_counts_sized(c, subscription, out, sizeof *out);
}
static __inline__ int hlk_call(struct hlk *c, const struct hlk_call_options *options, const void *payload, size_t size,
		hlk_answer_fn *fn, void *ctx, uint64_t *number_out)
{
	return hlk_call_sized(c, options, sizeof *options, payload, size, fn, ctx, number_out);
}
static __inline__ int hlk_call_wait(struct hlk *c, const struct hlk_call_options *options, const void *payload,
		size_t size, struct hlk_answer *out)
{
	return hlk_call_wait_sized(c, options, sizeof *options, payload, size, out, sizeof *out);
}
static __inline__ int hlk_bind(struct hlk *c, const struct hlk_bind_options *options, uint32_t *binding_out)
{
	return hlk_bind_sized(c, options, sizeof *options, binding_out);
}
static __inline__ int hlk_worker_block(struct hlk *c, const struct hlk_block_options *options)
{
	return hlk_worker_block_sized(c, options, sizeof *options);
}
static __inline__ int hlk_schedule_add(struct hlk *c, const char *name, const struct hlk_schedule_spec *spec)
{
	return hlk_schedule_add_sized(c, name, spec, sizeof *spec, sizeof *spec->task);
}
static __inline__ int hlk_schedule_set(struct hlk *c, const char *name, const struct hlk_schedule_spec *spec)
{
	return hlk_schedule_set_sized(c, name, spec, sizeof *spec, sizeof *spec->task);
}
static __inline__ int hlk_task_find(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit,
		uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	return hlk_task_find_sized(c, filter, sizeof *filter, limit, cursor, each, ctx);
}
static __inline__ int hlk_dlq_count(struct hlk *c, const struct hlk_task_filter *filter, uint32_t pages,
		uint64_t *cursor, hlk_dead_fn *each, void *ctx)
{
	return hlk_dlq_count_sized(c, filter, sizeof *filter, pages, cursor, each, ctx);
}
static __inline__ int hlk_task_rerun(struct hlk *c, uint64_t task, const struct hlk_payload *payload,
		uint64_t *task_out)
{
	return hlk_task_rerun_sized(c, task, payload, sizeof *payload, task_out);
}
static __inline__ int hlk_task_force_rerun(struct hlk *c, uint64_t task, const struct hlk_payload *payload,
		uint64_t *task_out)
{
	return hlk_task_force_rerun_sized(c, task, payload, sizeof *payload, task_out);
}
static __inline__ int hlk_redrive_start(struct hlk *c, const char *queue, const struct hlk_redrive_options *options,
		uint64_t *number_out)
{
	return hlk_redrive_start_sized(c, queue, options, sizeof *options, number_out);
}
static __inline__ int hlk_principal_add(struct hlk *c, const char *name, const struct hlk_principal_spec *spec,
		hlk_access_fn *each, void *ctx)
{
	return hlk_principal_add_sized(c, name, spec, sizeof *spec, each, ctx);
}
static __inline__ int hlk_principal_set(struct hlk *c, const char *name, const struct hlk_principal_spec *spec)
{
	return hlk_principal_set_sized(c, name, spec, sizeof *spec);
}
static __inline__ int hlk_rule_add(struct hlk *c, const struct hlk_rule *rule)
{
	return hlk_rule_add_sized(c, rule, sizeof *rule);
}
static __inline__ int hlk_rule_remove(struct hlk *c, const struct hlk_rule *rule)
{
	return hlk_rule_remove_sized(c, rule, sizeof *rule);
}
static __inline__ int hlk_rule_test(struct hlk *c, const struct hlk_rule *question, hlk_access_fn *each, void *ctx)
{
	return hlk_rule_test_sized(c, question, sizeof *question, each, ctx);
}
static __inline__ int hlk_payload_of(struct hlk *c, enum hlk_payload_kind kind, const void *payload, size_t size,
		struct hlk_payload *out)
{
	return hlk_payload_of_sized(c, kind, payload, size, out, sizeof *out);
}
static __inline__ int hlk_payload_expect(struct hlk *c, const struct hlk_payload *payload, const char *type)
{
	return hlk_payload_expect_sized(c, payload, sizeof *payload, type);
}
static __inline__ int hlk_submit_payload(struct hlk *c, struct hlk_head *head, const struct hlk_payload *payload,
		hlk_submit_fn *fn, void *ctx)
{
	return hlk_submit_payload_sized(c, head, payload, sizeof *payload, fn, ctx);
}
static __inline__ int hlk_submit_payload_wait(struct hlk *c, const struct hlk_submit_options *options,
		const struct hlk_payload *payload, int timeout_ms, uint64_t *task_out, bool *duplicate_out)
{
	return hlk_submit_payload_wait_sized(c, options, sizeof *options, payload, sizeof *payload, timeout_ms, task_out,
		duplicate_out);
}
static __inline__ int hlk_complete_payload(struct hlk_task *task, const struct hlk_payload *payload)
{
	return hlk_complete_payload_sized(task, payload, sizeof *payload);
}
static __inline__ int hlk_yield_payload(struct hlk_task *task, const struct hlk_payload *payload)
{
	return hlk_yield_payload_sized(task, payload, sizeof *payload);
}
static __inline__ int hlk_publish_payload(struct hlk *c, struct hlk_topic *topic, const struct hlk_payload *payload,
		hlk_publish_fn *fn, void *ctx)
{
	return hlk_publish_payload_sized(c, topic, payload, sizeof *payload, fn, ctx);
}
static __inline__ int hlk_call_payload(struct hlk *c, const struct hlk_call_options *options,
		const struct hlk_payload *payload, hlk_answer_fn *fn, void *ctx, uint64_t *number_out)
{
	return hlk_call_payload_sized(c, options, sizeof *options, payload, sizeof *payload, fn, ctx, number_out);
}
static __inline__ int hlk_answer_payload(struct hlk_call *call, const struct hlk_payload *payload)
{
	return hlk_answer_payload_sized(call, payload, sizeof *payload);
}
static __inline__ int hlk_blob_put(struct hlk *c, const struct hlk_blob_source *source, hlk_blob_fn *fn, void *ctx,
		uint32_t *transfer_out)
{
	return hlk_blob_put_sized(c, source, sizeof *source, fn, ctx, transfer_out);
}
static __inline__ int hlk_blob_put_wait(struct hlk *c, const struct hlk_blob_source *source, int timeout_ms,
		struct hlk_blob *out, bool *known_out)
{
	return hlk_blob_put_wait_sized(c, source, sizeof *source, timeout_ms, out, known_out);
}
static __inline__ int hlk_blob_get(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES],
		const struct hlk_blob_sink *sink, hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out)
{
	return hlk_blob_get_sized(c, digest, sink, sizeof *sink, fn, ctx, transfer_out);
}
static __inline__ int hlk_blob_get_wait(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES],
		const struct hlk_blob_sink *sink, int timeout_ms, struct hlk_blob_done *out)
{
	return hlk_blob_get_wait_sized(c, digest, sink, sizeof *sink, timeout_ms, out, sizeof *out);
}
static __inline__ int hlk_payload_get(struct hlk *c, const struct hlk_payload *payload,
		const struct hlk_blob_sink *sink, hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out)
{
	return hlk_payload_get_sized(c, payload, sizeof *payload, sink, sizeof *sink, fn, ctx, transfer_out);
}
static __inline__ int hlk_payload_read_wait(struct hlk *c, const struct hlk_payload *payload, size_t max,
		int timeout_ms, const void **data_out, size_t *size_out)
{
	return hlk_payload_read_wait_sized(c, payload, sizeof *payload, max, timeout_ms, data_out, size_out);
}
static __inline__ int hlk_payload_file_wait(struct hlk *c, const struct hlk_payload *payload, const char *path,
		int timeout_ms)
{
	return hlk_payload_file_wait_sized(c, payload, sizeof *payload, path, timeout_ms);
}
static __inline__ int hlk_blob_name(const struct hlk_blob_source *source, struct hlk_blob *out, struct hlk_error *error)
{
	return hlk_blob_name_sized(source, sizeof *source, out, error, sizeof *error);
}
static __inline__ int hlk_shape(struct hlk *c, const struct hlk_shape *shape)
{
	return hlk_shape_sized(c, shape, sizeof *shape);
}
static __inline__ int hlk_type_register(struct hlk *c, const char *name, const struct hlk_type_spec *spec)
{
	return hlk_type_register_sized(c, name, spec, sizeof *spec);
}
static __inline__ int hlk_fingerprint(const char *name, const void *schema, size_t size, const char *root,
		uint64_t *out, struct hlk_error *error)
{
	return hlk_fingerprint_sized(name, schema, size, root, out, error, sizeof *error);
}
static __inline__ int hlk_bridge_open(const struct hlk_bridge_options *options, struct hlk_bridge **out,
		struct hlk_error *error)
{
	return hlk_bridge_open_sized(options, sizeof *options, out, error, sizeof *error);
}
static __inline__ void hlk_bridge_count(const struct hlk_bridge *b, struct hlk_bridge_counts *out)
{
	hlk_bridge_count_sized(b, out, sizeof *out);
}
static __inline__ int hlk_queue_limit(struct hlk *c, const char *queue, const struct hlk_key_limit *limit)
{
	return hlk_queue_limit_sized(c, queue, limit, sizeof *limit);
}
static __inline__ int hlk_queue_demand(struct hlk *c, const struct hlk_demand_query *query, struct hlk_demand *total,
		hlk_demand_fn *each, void *ctx)
{
	return hlk_queue_demand_sized(c, query, sizeof *query, total, sizeof *total, each, ctx);
}
static __inline__ int hlk_step_get(struct hlk_task *task, const char *name, struct hlk_step *step)
{
	return hlk_step_get_sized(task, name, step, sizeof *step);
}
static __inline__ int hlk_step_put(struct hlk_task *task, struct hlk_step *step, const void *data, size_t size)
{
	return hlk_step_put_sized(task, step, sizeof *step, data, size);
}
static __inline__ int hlk_step_fail(struct hlk_task *task, struct hlk_step *step,
		const struct hlk_step_failure *failure)
{
	return hlk_step_fail_sized(task, step, sizeof *step, failure, sizeof *failure);
}
static __inline__ int hlk_step_replay(const void *journal, size_t size, hlk_task_fn *handler, void *ctx,
		struct hlk_error *error)
{
	return hlk_step_replay_sized(journal, size, handler, ctx, error, sizeof *error);
}
static __inline__ int hlk_step_receive(struct hlk_task *task, const char *name, const char *topic, int64_t timeout_ms,
		struct hlk_step *message)
{
	return hlk_step_receive_sized(task, name, topic, timeout_ms, message, sizeof *message);
}
static __inline__ int hlk_step_submit(struct hlk_task *task, const char *name, const struct hlk_submit_options *options,
		const void *payload, size_t size, uint64_t *child_out)
{
	return hlk_step_submit_sized(task, name, options, sizeof *options, payload, size, child_out);
}
static __inline__ int hlk_step_wait(struct hlk_task *task, const char *name, const uint64_t *children, size_t count,
		struct hlk_step *failed)
{
	return hlk_step_wait_sized(task, name, children, count, failed, sizeof *failed);
}
static __inline__ int hlk_step_result(struct hlk_task *task, uint64_t child, struct hlk_step *result)
{
	return hlk_step_result_sized(task, child, result, sizeof *result);
}
static __inline__ int hlk_step_race(struct hlk_task *task, const char *name, const struct hlk_race *race,
		int64_t timeout_ms, struct hlk_step *winner)
{
	return hlk_step_race_sized(task, name, race, sizeof *race, timeout_ms, winner, sizeof *winner);
}
static __inline__ int hlk_step_carried(struct hlk_task *task, struct hlk_step *value)
{
	return hlk_step_carried_sized(task, value, sizeof *value);
}
static __inline__ int hlk_task_send(struct hlk *c, const struct hlk_message *message, uint64_t *task_out)
{
	return hlk_task_send_sized(c, message, sizeof *message, task_out);
}
#endif

#ifdef __cplusplus
}
#endif

#endif
