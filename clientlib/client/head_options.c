/* clientlib/client/head_options.c: see head_options.h. It is the inverse of encode_head in head.c, but leaves out the topic and the
 * message, so that a task that is submitted with these options does not send them again. */
#include "head_options.h"

/* Strings of a verified FlatBuffer end in a zero byte. */
static const char *text_or_null(struct span s)
{
	return s.len > 0 ? (const char *)s.data : NULL;
}

const struct hlk_submit_options *head_options_read(struct span bytes, struct head_options *room)
{
	struct task_head h;
	char why[128];
	if (bytes.len == 0 || task_head_receive(bytes, &h, why) != ERR_OK)
		return NULL;
	for (uint32_t i = 0; i < h.header_count; i++)
		room->headers[i] = (struct hlk_header){ text_or_null(h.headers[i].name),
							h.headers[i].value.len ? text_or_null(h.headers[i].value) : "" };
	if (h.after.len > 0)
		memcpy(room->after, h.after.data, h.after.len);
	if (h.after_back.len > 0)
		memcpy(room->after_back, h.after_back.data, h.after_back.len);
	const char *dedup_key = text_or_null(h.dedup_key);
	room->options = (struct hlk_submit_options){
		/* begin generated: task options (tools/generate.py) */
		.queue = text_or_null(h.queue), .key = text_or_null(h.key), .key_window_ms = h.key_window_ms,
		.order_key = text_or_null(h.order_key), .flow_key = text_or_null(h.flow_key), .cost = h.cost,
		.debounce_max_ms = h.debounce_max_ms, .delay_ms = h.delay_ms, .expires_ms = h.expires_ms, .execution_ms = h.execution_ms,
		.close_ms = h.close_ms, .heartbeat_ms = h.heartbeat_ms, .max_attempts = h.max_attempts, .retention_ms = h.retention_ms,
		.requirements = text_or_null(h.requirements), .hot = text_or_null(h.hot), .sticky = text_or_null(h.sticky),
		.fail_fast = h.fail_fast, .group = text_or_null(h.group), .after_group = text_or_null(h.after_group),
		.group_size = h.group_size, .parent = h.parent, .trace = text_or_null(h.trace), .correlation = text_or_null(h.correlation),
		/* end generated */
		.type = text_or_null(h.type), .priority = h.priority + 1, .fingerprint = h.fingerprint,
		.want_result = h.want_result, .want_updates = h.want_updates,
		.never_again = h.redelivery == REDELIVERY_NEVER, .again = h.redelivery == REDELIVERY_SAFE,
		.headers = room->headers, .header_count = h.header_count,
		.after = room->after, .after_count = h.after.len / sizeof *room->after,
		.after_back = room->after_back, .after_back_count = h.after_back.len / sizeof *room->after_back,
		.run_on_failure = h.on_failure == ON_FAILURE_RUN,
		.unique = h.dedup == DEDUP_UNIQUE ? dedup_key : NULL, .debounce = h.dedup == DEDUP_DEBOUNCE ? dedup_key : NULL,
		.latest = h.dedup == DEDUP_LATEST || h.dedup == DEDUP_LATEST_CANCEL ? dedup_key : NULL,
		.cancel_running = h.dedup == DEDUP_LATEST_CANCEL,
	};
	return &room->options;
}
