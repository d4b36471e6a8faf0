/* clientlib/client/locked.c: where programs enter a client, which other threads may be using: see shared.h. Made by make_sized.py. */
#define HLK_PUBLIC_NAMES
#include "holder_impl.h"

#define LOCKED(type, name, parameters, arguments, client, code) \
	type whole_##name parameters; \
	type name parameters \
	{ \
		const struct hlk *used = client; \
		if (!used || !used->loop->shared.on) \
			return whole_##name arguments; \
		shared_lock(&used->loop->shared); \
		type returned = whole_##name arguments; \
		shared_leave(used, code); \
		return returned; \
	}

#define LOCKED_VOID(name, parameters, arguments, client) \
	void whole_##name parameters; \
	void name parameters \
	{ \
		struct hlk *locked = shared_enter(client); \
		whole_##name arguments; \
		shared_leave(locked, HLK_OK); \
	}

LOCKED(const struct hlk_error *, hlk_last_error, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(int, hlk_complete, (struct hlk_task *task, const void *result, size_t size), (task, result, size), task->client,
		returned)
LOCKED(int, hlk_fail, (struct hlk_task *task, int class_code, uint32_t app_code, const char *text,
		int64_t retry_after_ms), (task, class_code, app_code, text, retry_after_ms), task->client, returned)
LOCKED(bool, hlk_task_cancelled, (struct hlk_task *task), (task), task->client, HLK_OK)
LOCKED(int, hlk_ready_wait, (struct hlk *c, int timeout_ms), (c, timeout_ms), c, returned)
LOCKED(int, hlk_fd, (struct hlk *c), (c), c, returned)
LOCKED(int, hlk_process, (struct hlk *c), (c), c, returned)
LOCKED(int, hlk_run, (struct hlk *c, int timeout_ms), (c, timeout_ms), c, returned)
LOCKED(int, hlk_flush, (struct hlk *c), (c), c, returned)
LOCKED(bool, hlk_connected, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(int, hlk_refused, (struct hlk *c), (c), c, returned)
LOCKED_VOID(hlk_pause_reading, (struct hlk *c, bool paused), (c, paused), c)
LOCKED(int, hlk_submit, (struct hlk *c, struct hlk_head *head, const void *payload, size_t size, hlk_submit_fn *fn,
		void *ctx), (c, head, payload, size, fn, ctx), c, returned)
LOCKED(int, hlk_submit_keyed, (struct hlk *c, struct hlk_head *head, const char *key, const void *payload, size_t size,
		hlk_submit_fn *fn, void *ctx), (c, head, key, payload, size, fn, ctx), c, returned)
LOCKED(int, hlk_submit_repeat_wait, (struct hlk *c, int timeout_ms, uint64_t *task_out, bool *duplicate_out), (c,
		timeout_ms, task_out, duplicate_out), c, returned)
LOCKED(bool, hlk_payload_differs, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(uint32_t, hlk_unconfirmed, (const struct hlk *c), (c), c, HLK_OK)
LOCKED_VOID(hlk_on_result, (struct hlk *c, hlk_result_fn *fn, void *ctx), (c, fn, ctx), c)
LOCKED(int, hlk_await, (struct hlk *c, uint64_t task, int timeout_ms, hlk_result_fn *fn, void *ctx), (c, task,
		timeout_ms, fn, ctx), c, returned)
LOCKED(int, hlk_await_cancel, (struct hlk *c, uint64_t task, void *ctx), (c, task, ctx), c, returned)
LOCKED_VOID(hlk_on_update, (struct hlk *c, hlk_update_fn *fn, void *ctx), (c, fn, ctx), c)
LOCKED(int, hlk_await_updates, (struct hlk *c, uint64_t task, uint32_t from_yield, int timeout_ms, hlk_result_fn *fn,
		void *ctx), (c, task, from_yield, timeout_ms, fn, ctx), c, returned)
LOCKED(int, hlk_serve_wait, (struct hlk *c, int timeout_ms), (c, timeout_ms), c, returned)
LOCKED(int, hlk_serve_credit, (struct hlk *c, uint32_t entry, uint32_t credit), (c, entry, credit), c, returned)
LOCKED(int, hlk_serve_more, (struct hlk *c, uint32_t entry, uint32_t more), (c, entry, more), c, returned)
LOCKED(int, hlk_unserve, (struct hlk *c, uint32_t entry), (c, entry), c, returned)
LOCKED(int, hlk_unserve_service, (struct hlk *c, const char *service, const char *where, uint64_t *count_out), (c,
		service, where, count_out), c, returned)
LOCKED(uint64_t, hlk_task_proof, (const struct hlk_task *task), (task), task->client, HLK_OK)
LOCKED(int, hlk_start, (struct hlk_task *task), (task), task->client, returned)
LOCKED(int, hlk_extend, (struct hlk_task *task, uint32_t lease_ms), (task, lease_ms), task->client, returned)
LOCKED(int, hlk_progress, (struct hlk_task *task, double done, const char *text), (task, done, text), task->client,
		returned)
LOCKED(int, hlk_log, (struct hlk_task *task, int level, const char *text), (task, level, text), task->client, returned)
LOCKED(int, hlk_yield, (struct hlk_task *task, const void *data, size_t size), (task, data, size), task->client,
		returned)
LOCKED(int, hlk_yield_on, (struct hlk_task *task), (task), task->client, returned)
LOCKED(int, hlk_paused, (struct hlk_task *task), (task), task->client, returned)
LOCKED(int, hlk_resumed, (struct hlk_task *task), (task), task->client, returned)
LOCKED(int, hlk_release, (struct hlk_task *task, int64_t delay_ms), (task, delay_ms), task->client, returned)
LOCKED(int, hlk_reject, (struct hlk_task *task, const char *text), (task, text), task->client, returned)
LOCKED(int, hlk_confirm_cancel, (struct hlk_task *task), (task), task->client, returned)
LOCKED(int, hlk_pause_key, (struct hlk_task *task, int64_t pause_ms), (task, pause_ms), task->client, returned)
LOCKED(int, hlk_fail_batch, (struct hlk *c, struct hlk_task *const *tasks, size_t count, int class_code,
		uint32_t app_code, const char *text), (c, tasks, count, class_code, app_code, text), c, returned)
LOCKED_VOID(hlk_on_settled, (struct hlk *c, hlk_settled_fn *fn, void *ctx), (c, fn, ctx), c)
LOCKED_VOID(hlk_allow_late_acks, (struct hlk *c, bool allow), (c, allow), c)
LOCKED(bool, hlk_stop_asked, (const struct hlk *c), (c), c, HLK_OK)
LOCKED_VOID(hlk_topic_free, (struct hlk_topic *topic), (topic), topic ? topic->client : NULL)
LOCKED(int, hlk_topic_wanted, (const struct hlk_topic *topic), (topic), topic ? topic->client : NULL, returned)
LOCKED(int, hlk_topic_ask, (struct hlk_topic *topic), (topic), topic ? topic->client : NULL, returned)
LOCKED(int, hlk_publish, (struct hlk *c, struct hlk_topic *topic, const void *payload, size_t size, hlk_publish_fn *fn,
		void *ctx), (c, topic, payload, size, fn, ctx), c, returned)
LOCKED(int, hlk_publish_object, (struct hlk *c, struct hlk_topic *topic, const void *object, hlk_encode_fn *encode,
		hlk_publish_fn *fn, void *ctx), (c, topic, object, encode, fn, ctx), c, returned)
LOCKED(uint64_t, hlk_events_encoded, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(uint64_t, hlk_events_held_back, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(int, hlk_unsubscribe, (struct hlk *c, uint32_t subscription), (c, subscription), c, returned)
LOCKED(int, hlk_subscription_credit, (struct hlk *c, uint32_t subscription, uint32_t more), (c, subscription, more), c,
		returned)
LOCKED(int, hlk_directory_list, (struct hlk *c, const char *service, const char *where, hlk_entry_fn *each, void *ctx),
		(c, service, where, each, ctx), c, returned)
LOCKED(int, hlk_directory_watch, (struct hlk *c, const char *service, const char *where, hlk_change_fn *fn, void *ctx,
		uint32_t *watch_out), (c, service, where, fn, ctx, watch_out), c, returned)
LOCKED(int, hlk_directory_unwatch, (struct hlk *c, uint32_t watch), (c, watch), c, returned)
LOCKED(int, hlk_address, (const struct hlk *c, uint32_t entry, char out[HLK_ADDRESS_BYTES]), (c, entry, out), c,
		returned)
LOCKED(int, hlk_call_cancel, (struct hlk *c, uint64_t number), (c, number), c, returned)
LOCKED(uint64_t, hlk_late_answers, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(bool, hlk_call_wanted, (const struct hlk_call *call), (call), call->client, HLK_OK)
LOCKED(int, hlk_answer, (struct hlk_call *call, const void *data, size_t size), (call, data, size), call->client,
		returned)
LOCKED(int, hlk_answer_error, (struct hlk_call *call, int code, uint32_t app_code, const char *text), (call, code,
		app_code, text), call->client, returned)
LOCKED(int, hlk_answer_part, (struct hlk_call *call, const void *data, size_t size), (call, data, size), call->client,
		returned)
LOCKED(int, hlk_unbind, (struct hlk *c, uint32_t binding), (c, binding), c, returned)
LOCKED(int, hlk_mock_advance, (struct hlk *c, uint64_t ms), (c, ms), c, returned)
LOCKED(int, hlk_mock_cut, (struct hlk *c), (c), c, returned)
LOCKED_VOID(hlk_set_timeout, (struct hlk *c, int timeout_ms), (c, timeout_ms), c)
LOCKED(int, hlk_queue_list, (struct hlk *c, hlk_queue_fn *each, void *ctx), (c, each, ctx), c, returned)
LOCKED(int, hlk_queue_show, (struct hlk *c, const char *queue, hlk_queue_fn *each, void *ctx), (c, queue, each, ctx), c,
		returned)
LOCKED(int, hlk_queue_create, (struct hlk *c, const char *queue, const struct hlk_queue_settings *settings), (c, queue,
		settings), c, returned)
LOCKED(int, hlk_queue_set, (struct hlk *c, const char *queue, const struct hlk_queue_settings *settings), (c, queue,
		settings), c, returned)
LOCKED(int, hlk_queue_weigh, (struct hlk *c, const char *queue, const char *pattern, uint32_t weight), (c, queue,
		pattern, weight), c, returned)
LOCKED(int, hlk_queue_remove, (struct hlk *c, const char *queue), (c, queue), c, returned)
LOCKED(int, hlk_queue_pause, (struct hlk *c, const char *queue, bool paused), (c, queue, paused), c, returned)
LOCKED(int, hlk_queue_purge, (struct hlk *c, const char *queue, uint64_t *count_out), (c, queue, count_out), c,
		returned)
LOCKED(int, hlk_queue_peek, (struct hlk *c, const char *queue, uint32_t limit, hlk_task_row_fn *each, void *ctx), (c,
		queue, limit, each, ctx), c, returned)
LOCKED(int, hlk_task_show, (struct hlk *c, uint64_t task, hlk_task_row_fn *each, void *ctx), (c, task, each, ctx), c,
		returned)
LOCKED(int, hlk_task_why, (struct hlk *c, uint64_t task, hlk_why_fn *each, void *ctx), (c, task, each, ctx), c,
		returned)
LOCKED(int, hlk_task_list, (struct hlk *c, const char *queue, const char *state, uint32_t limit, uint64_t *cursor,
		hlk_task_row_fn *each, void *ctx), (c, queue, state, limit, cursor, each, ctx), c, returned)
LOCKED(int, hlk_task_cancel, (struct hlk *c, uint64_t task, const char *reason), (c, task, reason), c, returned)
LOCKED(int, hlk_task_cancel_tree, (struct hlk *c, uint64_t task, const char *reason, uint64_t *count_out), (c, task,
		reason, count_out), c, returned)
LOCKED(int, hlk_task_interrupt, (struct hlk *c, uint64_t task, const char *reason), (c, task, reason), c, returned)
LOCKED(int, hlk_task_pause, (struct hlk *c, uint64_t task), (c, task), c, returned)
LOCKED(int, hlk_task_resume, (struct hlk *c, uint64_t task), (c, task), c, returned)
LOCKED(int, hlk_task_step, (struct hlk *c, uint64_t task), (c, task), c, returned)
LOCKED(int, hlk_task_tree, (struct hlk *c, uint64_t task, uint32_t limit, hlk_task_row_fn *each, void *ctx), (c, task,
		limit, each, ctx), c, returned)
LOCKED(int, hlk_task_retry, (struct hlk *c, uint64_t task), (c, task), c, returned)
LOCKED(int, hlk_dlq_list, (struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
		void *ctx), (c, queue, limit, cursor, each, ctx), c, returned)
LOCKED(int, hlk_dlq_redrive, (struct hlk *c, const char *queue, uint32_t limit, uint64_t *count_out), (c, queue, limit,
		count_out), c, returned)
LOCKED(int, hlk_dlq_redrive_tasks, (struct hlk *c, const uint64_t *tasks, uint32_t count, uint64_t *count_out), (c,
		tasks, count, count_out), c, returned)
LOCKED(int, hlk_dlq_purge, (struct hlk *c, const char *queue, uint64_t *count_out), (c, queue, count_out), c, returned)
LOCKED(int, hlk_queue_bind, (struct hlk *c, const char *queue, const char *pattern), (c, queue, pattern), c, returned)
LOCKED(int, hlk_queue_unbind, (struct hlk *c, const char *queue, const char *pattern), (c, queue, pattern), c, returned)
LOCKED(int, hlk_subscription_add, (struct hlk *c, const char *queue, const char *pattern), (c, queue, pattern), c,
		returned)
LOCKED(int, hlk_subscription_remove, (struct hlk *c, const char *queue, const char *pattern), (c, queue, pattern), c,
		returned)
LOCKED(int, hlk_topic_list, (struct hlk *c, const char *queue, hlk_topic_fn *each, void *ctx), (c, queue, each, ctx), c,
		returned)
LOCKED(int, hlk_worker_list, (struct hlk *c, hlk_worker_fn *each, void *ctx), (c, each, ctx), c, returned)
LOCKED(int, hlk_worker_drain, (struct hlk *c, const char *worker, uint64_t *count_out), (c, worker, count_out), c,
		returned)
LOCKED(int, hlk_worker_kick, (struct hlk *c, const char *worker, const char *reason, uint64_t *count_out), (c, worker,
		reason, count_out), c, returned)
LOCKED(int, hlk_worker_stop, (struct hlk *c, const char *worker, uint64_t *count_out), (c, worker, count_out), c,
		returned)
LOCKED(int, hlk_worker_show, (struct hlk *c, const char *worker, hlk_worker_show_fn *each, void *ctx), (c, worker, each,
		ctx), c, returned)
LOCKED(int, hlk_worker_unblock, (struct hlk *c, const char *pattern), (c, pattern), c, returned)
LOCKED(int, hlk_worker_blocked, (struct hlk *c, hlk_block_fn *each, void *ctx), (c, each, ctx), c, returned)
LOCKED(int, hlk_stats, (struct hlk *c, hlk_stat_fn *each, void *ctx), (c, each, ctx), c, returned)
LOCKED(int, hlk_checkpoint, (struct hlk *c), (c), c, returned)
LOCKED(int, hlk_group_list, (struct hlk *c, hlk_group_fn *each, void *ctx), (c, each, ctx), c, returned)
LOCKED(int, hlk_group_show, (struct hlk *c, const char *name, hlk_group_fn *each, void *ctx), (c, name, each, ctx), c,
		returned)
LOCKED(int, hlk_group_members, (struct hlk *c, const char *name, uint32_t limit, uint64_t *cursor,
		hlk_task_row_fn *each, void *ctx), (c, name, limit, cursor, each, ctx), c, returned)
LOCKED(int, hlk_group_cancel, (struct hlk *c, const char *name, uint64_t *count_out), (c, name, count_out), c, returned)
LOCKED(int, hlk_schedule_list, (struct hlk *c, hlk_schedule_fn *each, void *ctx), (c, each, ctx), c, returned)
LOCKED(int, hlk_schedule_show, (struct hlk *c, const char *name, hlk_schedule_fn *each, void *ctx), (c, name, each,
		ctx), c, returned)
LOCKED(int, hlk_schedule_remove, (struct hlk *c, const char *name), (c, name), c, returned)
LOCKED(int, hlk_schedule_pause, (struct hlk *c, const char *name, bool paused), (c, name, paused), c, returned)
LOCKED(int, hlk_schedule_run, (struct hlk *c, const char *name), (c, name), c, returned)
LOCKED(int, hlk_queue_peek_from, (struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor,
		hlk_task_row_fn *each, void *ctx), (c, queue, limit, cursor, each, ctx), c, returned)
LOCKED(int, hlk_task_tree_from, (struct hlk *c, uint64_t task, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
		void *ctx), (c, task, limit, cursor, each, ctx), c, returned)
LOCKED(int, hlk_tasks_do, (struct hlk *c, enum hlk_deed deed, const uint64_t *tasks, size_t count, const char *reason,
		hlk_deed_fn *each, void *ctx), (c, deed, tasks, count, reason, each, ctx), c, returned)
LOCKED(int, hlk_tasks_move, (struct hlk *c, const uint64_t *tasks, size_t count, const char *queue, hlk_deed_fn *each,
		void *ctx), (c, tasks, count, queue, each, ctx), c, returned)
LOCKED(int, hlk_task_retry_from, (struct hlk *c, uint64_t task, const char *step, hlk_step_name_fn *each, void *ctx),
		(c, task, step, each, ctx), c, returned)
LOCKED(int, hlk_task_force_retry_from, (struct hlk *c, uint64_t task, const char *step, hlk_step_name_fn *each,
		void *ctx), (c, task, step, each, ctx), c, returned)
LOCKED(int, hlk_task_retry_past, (struct hlk *c, uint64_t task, const char *step, bool force), (c, task, step, force),
		c, returned)
LOCKED(int, hlk_dlq_held, (struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
		void *ctx), (c, queue, limit, cursor, each, ctx), c, returned)
LOCKED(int, hlk_task_unread, (struct hlk *c, uint64_t task, uint64_t *count_out), (c, task, count_out), c, returned)
LOCKED(int, hlk_compact, (struct hlk *c), (c), c, returned)
LOCKED(int, hlk_group_cancel_asked, (struct hlk *c, const char *name, uint64_t *count, uint64_t *asked), (c, name,
		count, asked), c, returned)
LOCKED(int, hlk_redrive_stop, (struct hlk *c, uint64_t number), (c, number), c, returned)
LOCKED(int, hlk_redrive_list, (struct hlk *c, hlk_redrive_fn *each, void *ctx), (c, each, ctx), c, returned)
LOCKED(int, hlk_node_reload, (struct hlk *c), (c), c, returned)
LOCKED(int, hlk_node_reload_text, (struct hlk *c, char *text, size_t size), (c, text, size), c, returned)
LOCKED(int, hlk_cluster_show, (struct hlk *c, uint32_t *may_lose, hlk_node_fn *each, void *ctx), (c, may_lose, each,
		ctx), c, returned)
LOCKED(int, hlk_cluster_add, (struct hlk *c, const char *name, const char *address), (c, name, address), c, returned)
LOCKED(int, hlk_cluster_remove, (struct hlk *c, const char *name), (c, name), c, returned)
LOCKED(int, hlk_cluster_transfer, (struct hlk *c, const char *name, char *text, size_t size), (c, name, text, size), c,
		returned)
LOCKED(int, hlk_cluster_cordon, (struct hlk *c, const char *name, char *text, size_t size), (c, name, text, size), c,
		returned)
LOCKED(int, hlk_cluster_uncordon, (struct hlk *c, const char *name, char *text, size_t size), (c, name, text, size), c,
		returned)
LOCKED(uint32_t, hlk_cluster_urls, (const struct hlk *c, char *urls, size_t size), (c, urls, size), c, HLK_OK)
LOCKED(int, hlk_principal_remove, (struct hlk *c, const char *name), (c, name), c, returned)
LOCKED(int, hlk_principal_list, (struct hlk *c, const char *name, hlk_access_fn *each, void *ctx), (c, name, each, ctx),
		c, returned)
LOCKED(int, hlk_token_add, (struct hlk *c, const char *principal, uint64_t lifetime_ms, hlk_access_fn *each, void *ctx),
		(c, principal, lifetime_ms, each, ctx), c, returned)
LOCKED(int, hlk_token_rotate, (struct hlk *c, uint64_t token, uint64_t lifetime_ms, uint64_t overlap_ms,
		hlk_access_fn *each, void *ctx), (c, token, lifetime_ms, overlap_ms, each, ctx), c, returned)
LOCKED(int, hlk_token_remove, (struct hlk *c, uint64_t token), (c, token), c, returned)
LOCKED(int, hlk_token_list, (struct hlk *c, const char *principal, hlk_access_fn *each, void *ctx), (c, principal, each,
		ctx), c, returned)
LOCKED(int, hlk_access_token, (struct hlk *c, uint64_t lifetime_ms, hlk_access_fn *each, void *ctx), (c, lifetime_ms,
		each, ctx), c, returned)
LOCKED(int, hlk_access_token_ask, (struct hlk *c, const char *certificate, hlk_access_token_fn *fn, void *ctx), (c,
		certificate, fn, ctx), c, returned)
LOCKED(const char *, hlk_principal, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(bool, hlk_broker_open, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(const char *, hlk_person, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(const char *, hlk_principals, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(int64_t, hlk_credentials_left_ms, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(uint32_t, hlk_retry_after_ms, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(const char *, hlk_broker, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(int, hlk_rule_list, (struct hlk *c, hlk_access_fn *each, void *ctx), (c, each, ctx), c, returned)
LOCKED(int, hlk_identity_list, (struct hlk *c, const char *principal, hlk_access_fn *each, void *ctx), (c, principal,
		each, ctx), c, returned)
LOCKED(int, hlk_identity_free, (struct hlk *c, const char *identity, const char *vnet), (c, identity, vnet), c,
		returned)
LOCKED(int, hlk_mock_principal, (struct hlk *c, const char *name), (c, name), c, returned)
LOCKED(int, hlk_blob_more, (struct hlk *c, uint32_t transfer, uint32_t bytes), (c, transfer, bytes), c, returned)
LOCKED(int, hlk_blob_cancel, (struct hlk *c, uint32_t transfer), (c, transfer), c, returned)
LOCKED(int, hlk_blob_url, (struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], int timeout_ms, char *out,
		size_t room), (c, digest, timeout_ms, out, room), c, returned)
LOCKED(int, hlk_blob_locate, (struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], hlk_blob_fn *fn, void *ctx,
		uint32_t *transfer_out), (c, digest, fn, ctx, transfer_out), c, returned)
LOCKED(int, hlk_blob_put_url, (struct hlk *c, const struct hlk_blob *blob, const char *media_type, int timeout_ms,
		char *out, size_t room, uint32_t *transfer_out), (c, blob, media_type, timeout_ms, out, room, transfer_out), c,
		returned)
LOCKED(int, hlk_blob_put_end, (struct hlk *c, uint32_t transfer, int timeout_ms), (c, transfer, timeout_ms), c,
		returned)
LOCKED(uint64_t, hlk_blob_above, (const struct hlk *c), (c), c, HLK_OK)
LOCKED(int, hlk_submit_object, (struct hlk *c, struct hlk_head *head, const void *object, hlk_submit_fn *fn, void *ctx),
		(c, head, object, fn, ctx), c, returned)
LOCKED(int, hlk_complete_object, (struct hlk_task *task, const void *object), (task, object), task->client, returned)
LOCKED(int, hlk_blob_list, (struct hlk *c, uint32_t limit, uint64_t *cursor, hlk_blob_row_fn *each, void *ctx), (c,
		limit, cursor, each, ctx), c, returned)
LOCKED(int, hlk_blob_show, (struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], hlk_blob_row_fn *each, void *ctx),
		(c, digest, each, ctx), c, returned)
LOCKED(int, hlk_blob_pin, (struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], const char *pin), (c, digest, pin), c,
		returned)
LOCKED(int, hlk_blob_unpin, (struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], const char *pin), (c, digest, pin),
		c, returned)
LOCKED(int, hlk_blob_remove, (struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES]), (c, digest), c, returned)
LOCKED(int, hlk_blob_collect, (struct hlk *c, uint64_t *count_out), (c, count_out), c, returned)
LOCKED(int, hlk_blob_scrub, (struct hlk *c, const uint8_t *digest, uint64_t *count_out), (c, digest, count_out), c,
		returned)
LOCKED(int, hlk_type_list, (struct hlk *c, hlk_type_fn *each, void *ctx), (c, each, ctx), c, returned)
LOCKED(int, hlk_type_show, (struct hlk *c, const char *name, hlk_type_fn *each, void *ctx), (c, name, each, ctx), c,
		returned)
LOCKED(int, hlk_type_check, (struct hlk *c, const char *name, const void *payload, size_t size), (c, name, payload,
		size), c, returned)
LOCKED(int, hlk_type_diff, (struct hlk *c, const char *name, const void *schema, size_t size, const char *root), (c,
		name, schema, size, root), c, returned)
LOCKED(int, hlk_type_remove, (struct hlk *c, const char *name), (c, name), c, returned)
LOCKED(int, hlk_queue_configure, (struct hlk *c, const char *queue, const struct hlk_setting *settings, size_t count),
		(c, queue, settings, count), c, returned)
LOCKED(int, hlk_queue_get, (struct hlk *c, const char *queue, struct hlk_setting *settings, size_t count), (c, queue,
		settings, count), c, returned)
LOCKED(int, hlk_queue_unlimit, (struct hlk *c, const char *queue, const char *pattern), (c, queue, pattern), c,
		returned)
LOCKED(int, hlk_queue_pause_key, (struct hlk *c, const char *queue, const char *flow_key, bool paused), (c, queue,
		flow_key, paused), c, returned)
LOCKED(int, hlk_queue_limits, (struct hlk *c, const char *queue, hlk_key_limit_fn *each, void *ctx), (c, queue, each,
		ctx), c, returned)
LOCKED(int, hlk_queue_keys, (struct hlk *c, const char *queue, const char *key, uint32_t limit, hlk_key_fn *each,
		void *ctx), (c, queue, key, limit, each, ctx), c, returned)
LOCKED(int, hlk_step_key, (const struct hlk_task *task, const char *name, char key[HLK_STEP_KEY_BYTES]), (task, name,
		key), task->client, returned)
LOCKED(int, hlk_step_compensate, (struct hlk_task *task, bool on), (task, on), task->client, returned)
LOCKED(int, hlk_step_uncancellable, (struct hlk_task *task, bool on), (task, on), task->client, returned)
LOCKED(int, hlk_step_version, (struct hlk_task *task, uint32_t *version_out), (task, version_out), task->client,
		returned)
LOCKED(int, hlk_step_strict, (struct hlk_task *task), (task), task->client, returned)
LOCKED(int, hlk_step_patched, (struct hlk_task *task, const char *name, bool *patched_out), (task, name, patched_out),
		task->client, returned)
LOCKED(int, hlk_step_sleep, (struct hlk_task *task, const char *name, int64_t duration_ms), (task, name, duration_ms),
		task->client, returned)
LOCKED(int, hlk_step_close_inbox, (struct hlk_task *task, const char *name, bool *closed_out), (task, name, closed_out),
		task->client, returned)
LOCKED(int, hlk_step_wait_any, (struct hlk_task *task, const char *name, const uint64_t *children, size_t count,
		uint64_t *first_out), (task, name, children, count, first_out), task->client, returned)
LOCKED(int, hlk_step_continue_as_new, (struct hlk_task *task, const void *data, size_t size), (task, data, size),
		task->client, returned)
