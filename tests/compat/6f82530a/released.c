/* released.c: what programs that were compiled against a release have in them (made by released.py; 64-bit, little-endian). It is
 * compiled against the headers of later ones, and must compile.
 *
 * AT: a field stays where it is, and as long as it is. FIXED: such structs are within others or in rows of them: they never grow. SIZE:
 * they come from the program, or the library fills them in its memory, and an old program has the old size: they may only grow once
 * headers hand that size over, or old programs have entry points of their own. Headers of which that is true define HLK_STRUCTS_GROW.
 * VALUE: numbers of enums. Below them: functions, which keep their types. */
#include <hillock.h>

#define AT(type, field, at, size) \
	_Static_assert(offsetof(struct hlk_##type, field) == (at) && sizeof((struct hlk_##type *)0)->field == (size), #type "." #field);
#define FIXED(type, size) _Static_assert(sizeof(struct hlk_##type) == (size), #type " has another size");
#ifdef HLK_STRUCTS_GROW
#define SIZE(type, size) _Static_assert(sizeof(struct hlk_##type) >= (size), #type " is shorter");
#else
#define SIZE(type, size) FIXED(type, size)
#endif
#define VALUE(name, value) _Static_assert((int)(name) == (value), #name " has another number");

AT(error, kind, 0, 4) AT(error, code, 4, 4) AT(error, retryable, 8, 1) AT(error, text, 9, 512) AT(error, outcome_unknown, 528, 8)
AT(error, reason, 536, 32) AT(error, subject, 568, 256) SIZE(error, 824) AT(options, url, 0, 8) AT(options, name, 8, 8)
AT(options, token, 16, 8) AT(options, token_file, 24, 8) AT(options, vnet, 32, 8) AT(options, session, 40, 8) AT(options, window, 48, 4)
AT(options, backoff_min_ms, 52, 4) AT(options, backoff_max_ms, 56, 4) AT(options, tls_ca, 64, 8) AT(options, tls_cert, 72, 8)
AT(options, tls_key, 80, 8) AT(options, tls_crl, 88, 8) AT(options, tls_server_name, 96, 8) AT(options, tls_ocsp_required, 104, 1)
AT(options, identity, 112, 8) AT(options, force, 120, 1) AT(options, state, 128, 8) AT(options, ctx, 136, 8) AT(options, beside, 144, 8)
AT(options, this_node, 152, 1) AT(options, peer, 160, 8) AT(options, allow_clear_token, 168, 1) AT(options, principal, 176, 8)
AT(options, warn, 184, 8) AT(options, download_max, 192, 8) SIZE(options, 200) AT(header, name, 0, 8) AT(header, value, 8, 8)
FIXED(header, 16) AT(submit_options, type, 0, 8) AT(submit_options, queue, 8, 8) AT(submit_options, key, 16, 8)
AT(submit_options, priority, 24, 4) AT(submit_options, delay_ms, 32, 8) AT(submit_options, expires_ms, 40, 8)
AT(submit_options, execution_ms, 48, 8) AT(submit_options, retention_ms, 56, 8) AT(submit_options, max_attempts, 64, 4)
AT(submit_options, want_result, 68, 1) AT(submit_options, want_updates, 69, 1) AT(submit_options, never_again, 70, 1)
AT(submit_options, parent, 72, 8) AT(submit_options, heartbeat_ms, 80, 8) AT(submit_options, close_ms, 88, 8)
AT(submit_options, confirm, 96, 4) AT(submit_options, trace, 104, 8) AT(submit_options, correlation, 112, 8)
AT(submit_options, headers, 120, 8) AT(submit_options, header_count, 128, 8) AT(submit_options, fingerprint, 136, 8)
AT(submit_options, requirements, 144, 8) AT(submit_options, order_key, 152, 8) AT(submit_options, hot, 160, 8)
AT(submit_options, sticky, 168, 8) AT(submit_options, after, 176, 8) AT(submit_options, after_count, 184, 8)
AT(submit_options, after_back, 192, 8) AT(submit_options, after_back_count, 200, 8) AT(submit_options, run_on_failure, 208, 1)
AT(submit_options, group, 216, 8) AT(submit_options, after_group, 224, 8) AT(submit_options, group_size, 232, 8)
AT(submit_options, again, 240, 1) AT(submit_options, worker, 248, 8) AT(submit_options, fail_fast, 256, 1)
AT(submit_options, flow_key, 264, 8) AT(submit_options, unique, 272, 8) AT(submit_options, debounce, 280, 8)
AT(submit_options, latest, 288, 8) AT(submit_options, debounce_max_ms, 296, 8) AT(submit_options, cost, 304, 4)
AT(submit_options, cancel_running, 308, 1) AT(submit_options, parent_proof, 312, 8) AT(submit_options, inherited_parent, 320, 8)
AT(submit_options, key_window_ms, 328, 8) AT(submit_options, topic, 336, 8) AT(submit_options, message, 344, 8)
AT(submit_options, message_size, 352, 8) SIZE(submit_options, 360) AT(confirmed, code, 0, 4) AT(confirmed, task, 8, 8)
AT(confirmed, duplicate, 16, 1) AT(confirmed, level, 20, 4) AT(confirmed, text, 24, 8) AT(confirmed, payload_differs, 32, 1)
AT(confirmed, outcome_unknown, 40, 8) AT(confirmed, reason, 48, 8) AT(confirmed, subject, 56, 8) AT(result, task, 0, 8)
AT(result, state, 8, 8) AT(result, code, 16, 4) AT(result, app_code, 20, 4) AT(result, failed, 24, 4) AT(result, object, 32, 8)
AT(result, data, 40, 8) AT(result, size, 48, 8) AT(result, kind, 56, 4) AT(result, gone, 64, 8) AT(result, reason, 72, 8)
AT(result, subject, 80, 8) SIZE(result, 88) AT(update, task, 0, 8) AT(update, kind, 8, 4) AT(update, number, 12, 4)
AT(update, progress, 16, 8) AT(update, level, 24, 4) AT(update, state, 32, 8) AT(update, code, 40, 4) AT(update, data, 48, 8)
AT(update, size, 56, 8) AT(update, item_kind, 64, 4) AT(task_info, id, 0, 8) AT(task_info, attempt, 8, 4) AT(task_info, yielded, 12, 4)
AT(task_info, type, 16, 8) AT(task_info, queue, 24, 8) AT(task_info, key, 32, 8) AT(task_info, trace, 40, 8)
AT(task_info, correlation, 48, 8) AT(task_info, fingerprint, 56, 8) AT(task_info, execution_ms, 64, 8) AT(task_info, priority, 72, 4)
AT(task_info, never_again, 76, 1) AT(task_info, payload, 80, 8) AT(task_info, size, 88, 8) AT(task_info, kind, 96, 4)
AT(task_info, headers, 104, 8) AT(task_info, header_count, 112, 8) AT(task_info, parent, 120, 8) AT(task_info, group, 128, 8)
AT(task_info, after_group, 136, 8) AT(task_info, principal, 144, 8) AT(task_info, flow_key, 152, 8) AT(task_info, cost, 160, 4)
AT(task_info, last_attempt, 164, 1) AT(serve_options, type, 0, 8) AT(serve_options, queue, 8, 8) AT(serve_options, credit, 16, 4)
AT(serve_options, manual_start, 20, 1) AT(serve_options, task, 24, 8) AT(serve_options, signal, 32, 8) AT(serve_options, ctx, 40, 8)
AT(serve_options, params, 48, 8) AT(serve_options, vnets, 56, 8) AT(serve_options, vnet_count, 64, 8) AT(serve_options, capacity, 72, 4)
AT(serve_options, cost, 76, 4) AT(serve_options, hot, 80, 8) AT(serve_options, hot_count, 88, 8) AT(serve_options, call, 96, 8)
AT(serve_options, call_cancelled, 104, 8) AT(serve_options, call_types, 112, 8) AT(serve_options, call_type_count, 120, 8)
AT(serve_options, fetch, 128, 8) AT(serve_options, reference_type, 136, 8) AT(serve_options, pool, 144, 8)
AT(serve_options, manual_credit, 152, 1) AT(serve_options, batch, 160, 8) AT(serve_options, batch_size, 168, 4)
AT(serve_options, batch_wait_ms, 172, 4) AT(serve_options, batch_bytes, 176, 8) AT(serve_options, batch_concurrency, 184, 4)
AT(serve_options, stuck_abort_ms, 192, 8) AT(serve_options, await_start, 200, 1) SIZE(serve_options, 208) AT(topic_options, type, 0, 8)
AT(topic_options, key, 8, 8) AT(topic_options, retain, 16, 1) AT(topic_options, always, 17, 1) AT(topic_options, trace, 24, 8)
AT(topic_options, correlation, 32, 8) AT(topic_options, headers, 40, 8) AT(topic_options, header_count, 48, 8)
AT(topic_options, fingerprint, 56, 8) SIZE(topic_options, 64) AT(published, code, 0, 4) AT(published, status, 8, 8)
AT(published, receivers, 16, 4) AT(published, local, 20, 4) AT(published, rejected, 24, 4) AT(published, text, 32, 8)
AT(published, outcome_unknown, 40, 8) AT(published, reason, 48, 8) AT(published, subject, 56, 8) SIZE(published, 64) AT(event, type, 0, 8)
AT(event, key, 8, 8) AT(event, trace, 16, 8) AT(event, correlation, 24, 8) AT(event, fingerprint, 32, 8) AT(event, id_hi, 40, 8)
AT(event, id_lo, 48, 8) AT(event, origin, 56, 8) AT(event, payload, 64, 8) AT(event, size, 72, 8) AT(event, kind, 80, 4)
AT(event, object, 88, 8) AT(event, headers, 96, 8) AT(event, header_count, 104, 8) AT(event, subscription, 112, 4)
AT(event, retained, 116, 1) SIZE(event, 120) AT(subscription_counts, received, 0, 8) AT(subscription_counts, matched, 8, 8)
AT(subscription_counts, delivered, 16, 8) AT(subscription_counts, dropped, 24, 8) SIZE(subscription_counts, 32)
AT(subscribe_options, pattern, 0, 8) AT(subscribe_options, descendants, 8, 1) AT(subscribe_options, retained, 9, 1)
AT(subscribe_options, overflow, 12, 4) AT(subscribe_options, credit, 16, 4) AT(subscribe_options, manual_credit, 20, 1)
AT(subscribe_options, queue_max, 24, 4) AT(subscribe_options, queue_bytes, 28, 4) AT(subscribe_options, fingerprint, 32, 8)
AT(subscribe_options, event, 40, 8) AT(subscribe_options, state, 48, 8) AT(subscribe_options, ctx, 56, 8) SIZE(subscribe_options, 64)
AT(entry_row, service, 0, 8) AT(entry_row, params, 8, 8) AT(entry_row, client, 16, 8) AT(entry_row, address, 24, 8)
AT(entry_row, vnets, 32, 8) AT(entry_row, vnet_count, 40, 8) AT(entry_row, hot, 48, 8) AT(entry_row, hot_count, 56, 8)
AT(entry_row, capacity, 64, 4) AT(entry_row, cost, 68, 4) AT(entry_row, busy, 72, 4) AT(entry_row, by_queue, 76, 1)
AT(entry_row, away, 77, 1) AT(call_options, service, 0, 8) AT(call_options, where, 8, 8) AT(call_options, all, 16, 1)
AT(call_options, address, 24, 8) AT(call_options, binding, 32, 4) AT(call_options, type, 40, 8) AT(call_options, deadline_ms, 48, 4)
AT(call_options, stream, 52, 1) AT(call_options, trace, 56, 8) AT(call_options, correlation, 64, 8) AT(call_options, headers, 72, 8)
AT(call_options, header_count, 80, 8) AT(call_options, fingerprint, 88, 8) AT(call_options, wait, 96, 1) SIZE(call_options, 104)
AT(answer, call, 0, 8) AT(answer, code, 8, 4) AT(answer, app_code, 12, 4) AT(answer, data, 16, 8) AT(answer, size, 24, 8)
AT(answer, kind, 32, 4) AT(answer, more, 36, 1) AT(answer, address, 40, 8) AT(answer, outcome_unknown, 48, 8) AT(answer, reason, 56, 8)
AT(answer, subject, 64, 8) SIZE(answer, 72) AT(call_info, type, 0, 8) AT(call_info, client, 8, 8) AT(call_info, caller, 16, 8)
AT(call_info, trace, 24, 8) AT(call_info, correlation, 32, 8) AT(call_info, payload, 40, 8) AT(call_info, size, 48, 8)
AT(call_info, kind, 56, 4) AT(call_info, headers, 64, 8) AT(call_info, header_count, 72, 8) AT(call_info, fingerprint, 80, 8)
AT(call_info, entry, 88, 4) AT(call_info, deadline_ms, 92, 4) AT(call_info, stream, 96, 1) AT(call_info, principal, 104, 8)
AT(bind_options, service, 0, 8) AT(bind_options, where, 8, 8) AT(bind_options, min, 16, 4) AT(bind_options, desired, 20, 4)
AT(bind_options, waiting, 24, 4) AT(bind_options, state, 32, 8) AT(bind_options, ctx, 40, 8) SIZE(bind_options, 48)
AT(queue_settings, length_max, 0, 8) AT(queue_settings, max_attempts, 8, 8) AT(queue_settings, lease_ms, 16, 8)
AT(queue_settings, backoff_min_ms, 24, 8) AT(queue_settings, backoff_max_ms, 32, 8) AT(queue_settings, expires_ms, 40, 8)
AT(queue_settings, retention_ms, 48, 8) AT(queue_settings, selection, 56, 8) AT(queue_settings, fair, 64, 8)
AT(queue_settings, redelivery, 72, 8) AT(queue_settings, heartbeat_ms, 80, 8) AT(queue_settings, renew, 88, 8)
AT(queue_settings, inline_max, 96, 8) FIXED(queue_settings, 104) AT(queue_row, name, 0, 8) AT(queue_row, paused, 8, 1)
AT(queue_row, settings, 16, 104) AT(queue_row, ready, 120, 8) AT(queue_row, leased, 128, 8) AT(queue_row, scheduled, 136, 8)
AT(queue_row, dead, 144, 8) AT(queue_row, submitted_total, 152, 8) AT(queue_row, done_total, 160, 8) AT(queue_row, failed_total, 168, 8)
AT(queue_row, expired_total, 176, 8) AT(queue_row, cancelled_total, 184, 8) AT(queue_row, dead_total, 192, 8)
AT(queue_row, workers, 200, 4) AT(queue_row, blocked, 208, 8) AT(queue_row, weights, 216, 8) AT(queue_row, oldest_ready_ms, 224, 8)
AT(process_row, host, 0, 8) AT(process_row, pid, 8, 8) FIXED(process_row, 16) AT(attempt_row, attempt, 0, 4)
AT(attempt_row, time_ms, 8, 8) AT(attempt_row, code, 16, 4) AT(attempt_row, app_code, 20, 4) AT(attempt_row, worker, 24, 8)
AT(attempt_row, text, 32, 8) FIXED(attempt_row, 40) AT(task_row, task, 0, 8) AT(task_row, state, 8, 8) AT(task_row, type, 16, 8)
AT(task_row, queue, 24, 8) AT(task_row, reason, 32, 8) AT(task_row, worker, 40, 8) AT(task_row, key, 48, 8) AT(task_row, priority, 56, 4)
AT(task_row, submitted_ms, 64, 8) AT(task_row, ready_ms, 72, 8) AT(task_row, expires_ms, 80, 8) AT(task_row, settled_ms, 88, 8)
AT(task_row, acquired, 96, 4) AT(task_row, failed, 100, 4) AT(task_row, max_attempts, 104, 4) AT(task_row, app_code, 108, 4)
AT(task_row, code, 112, 4) AT(task_row, size, 116, 4) AT(task_row, result, 120, 8) AT(task_row, result_size, 128, 8)
AT(task_row, payload, 136, 8) AT(task_row, payload_size, 144, 8) AT(task_row, result_kind, 152, 4) AT(task_row, payload_kind, 156, 4)
AT(task_row, phase, 160, 8) AT(task_row, progress, 168, 8) AT(task_row, progress_text, 176, 8) AT(task_row, yields, 184, 4)
AT(task_row, parent, 192, 8) AT(task_row, root, 200, 8) AT(task_row, attempts, 208, 8) AT(task_row, attempt_count, 216, 8)
AT(task_row, waits, 224, 4) AT(task_row, waits_for, 232, 8) AT(task_row, group, 240, 8) AT(task_row, after_group, 248, 8)
AT(task_row, result_total, 256, 8) AT(task_row, gone, 264, 1) AT(task_row, principal, 272, 8) AT(task_row, leased_ms, 280, 8)
AT(task_row, started_ms, 288, 8) AT(task_row, options, 296, 8) AT(task_row, replaced_by, 304, 8) AT(task_row, erased, 312, 1)
AT(task_row, archived, 313, 1) AT(task_row, vnet, 320, 8) AT(task_row, host, 328, 8) AT(task_row, pid, 336, 8)
AT(task_row, attempt_processes, 344, 8) AT(task_row, log, 352, 8) AT(task_row, running_steps, 360, 8) AT(task_row, failing_step, 368, 8)
AT(task_row, error_reason, 376, 8) AT(task_row, error_subject, 384, 8) AT(task_row, has_steps, 392, 8) AT(task_row, unread, 400, 8)
AT(task_row, compensation, 408, 8) AT(task_row, hold_reason, 416, 8) AT(task_row, hold_text, 424, 8) AT(task_row, unreached_step, 432, 8)
AT(worker_row, name, 0, 8) AT(worker_row, address, 8, 8) AT(worker_row, entries, 16, 8) AT(worker_row, entry_count, 24, 8)
AT(worker_row, credit, 32, 8) AT(worker_row, leased, 40, 8) AT(worker_row, connected_ms, 48, 8) AT(worker_row, session, 56, 8)
AT(worker_row, away, 64, 1) AT(worker_row, draining, 65, 1) AT(worker_row, stuck, 72, 8) AT(worker_row, host, 80, 8)
AT(worker_row, pid, 88, 8) AT(worker_row, blocked, 96, 8) AT(why_row, reason, 0, 8) AT(why_row, worker, 8, 8)
AT(why_row, predicate, 16, 8) AT(why_row, value, 24, 8) AT(why_row, text, 32, 8) AT(why_row, entry, 40, 4) AT(why_row, task, 48, 8)
AT(why_row, at_ms, 56, 8) AT(why_row, code, 64, 4) AT(topic_row, kind, 0, 8) AT(topic_row, queue, 8, 8) AT(topic_row, pattern, 16, 8)
AT(topic_row, vnet, 24, 8) AT(topic_row, owner, 32, 8) AT(topic_row, suspended, 40, 8) AT(worker_entry_row, entry, 0, 4)
AT(worker_entry_row, service, 8, 8) AT(worker_entry_row, params, 16, 8) AT(worker_entry_row, by_queue, 24, 1)
AT(worker_entry_row, credit, 28, 4) AT(worker_entry_row, capacity, 32, 4) AT(worker_entry_row, cost, 36, 4)
AT(worker_entry_row, calls, 40, 4) AT(worker_entry_row, tasks, 44, 4) FIXED(worker_entry_row, 48) AT(worker_lease_row, task, 0, 8)
AT(worker_lease_row, attempt, 8, 4) AT(worker_lease_row, queue, 16, 8) AT(worker_lease_row, started, 24, 1) FIXED(worker_lease_row, 32)
AT(worker_show_row, name, 0, 8) AT(worker_show_row, address, 8, 8) AT(worker_show_row, identity, 16, 8)
AT(worker_show_row, release, 24, 8) AT(worker_show_row, vnet, 32, 8) AT(worker_show_row, session, 40, 8)
AT(worker_show_row, connected_ms, 48, 8) AT(worker_show_row, away, 56, 1) AT(worker_show_row, draining, 57, 1)
AT(worker_show_row, blocked, 58, 1) AT(worker_show_row, entries, 64, 8) AT(worker_show_row, entry_count, 72, 8)
AT(worker_show_row, leases, 80, 8) AT(worker_show_row, lease_count, 88, 8) AT(worker_show_row, entries_total, 96, 4)
AT(worker_show_row, leased, 100, 4) AT(worker_show_row, calls, 104, 4) AT(worker_show_row, calls_made, 108, 4)
AT(worker_show_row, delivered_total, 112, 8) AT(worker_show_row, completed_total, 120, 8) AT(worker_show_row, failed_total, 128, 8)
AT(worker_show_row, returned_total, 136, 8) AT(worker_show_row, calls_total, 144, 8) AT(worker_show_row, stuck, 152, 8)
AT(worker_show_row, host, 160, 8) AT(worker_show_row, pid, 168, 8) AT(block_options, pattern, 0, 8) AT(block_options, reason, 8, 8)
AT(block_options, for_ms, 16, 8) AT(block_options, now, 24, 1) SIZE(block_options, 32) AT(block_row, pattern, 0, 8)
AT(block_row, reason, 8, 8) AT(block_row, since_ms, 16, 8) AT(block_row, until_ms, 24, 8) AT(block_row, id, 32, 8)
AT(block_row, vnet, 40, 8) AT(block_row, host, 48, 8) AT(block_row, pid, 56, 8) AT(block_row, one_worker, 64, 8) AT(group_row, name, 0, 8)
AT(group_row, members, 8, 8) AT(group_row, size, 16, 8) AT(group_row, open, 24, 8) AT(group_row, done, 32, 8) AT(group_row, failed, 40, 8)
AT(group_row, cancelled, 48, 8) AT(group_row, expired, 56, 8) AT(group_row, lost, 64, 8) AT(group_row, dead, 72, 8)
AT(group_row, callback, 80, 8) AT(group_row, bad, 88, 8) AT(group_row, ended_ms, 96, 8) AT(group_row, cancelled_whole, 104, 1)
AT(schedule_spec, cron, 0, 8) AT(schedule_spec, every_ms, 8, 8) AT(schedule_spec, at_ms, 16, 8) AT(schedule_spec, zone, 24, 8)
AT(schedule_spec, overlap, 32, 8) AT(schedule_spec, misfire, 40, 8) AT(schedule_spec, task, 48, 8) AT(schedule_spec, payload, 56, 8)
AT(schedule_spec, payload_size, 64, 8) SIZE(schedule_spec, 72) AT(schedule_row, name, 0, 8) AT(schedule_row, cron, 8, 8)
AT(schedule_row, zone, 16, 8) AT(schedule_row, type, 24, 8) AT(schedule_row, queue, 32, 8) AT(schedule_row, overlap, 40, 8)
AT(schedule_row, misfire, 48, 8) AT(schedule_row, every_ms, 56, 8) AT(schedule_row, at_ms, 64, 8) AT(schedule_row, created_ms, 72, 8)
AT(schedule_row, next_ms, 80, 8) AT(schedule_row, last_ms, 88, 8) AT(schedule_row, last_task, 96, 8) AT(schedule_row, fired_total, 104, 8)
AT(schedule_row, skipped_total, 112, 8) AT(schedule_row, paused, 120, 1) AT(schedule_row, last_code, 124, 4)
AT(schedule_row, payload, 128, 8) AT(schedule_row, payload_size, 136, 8) AT(schedule_row, owner, 144, 8)
AT(schedule_row, suspended, 152, 8) AT(schedule_row, options, 160, 8) AT(schedule_row, payload_kind, 168, 4) AT(task_filter, queue, 0, 8)
AT(task_filter, state, 8, 8) AT(task_filter, type, 16, 8) AT(task_filter, key, 24, 8) AT(task_filter, group, 32, 8)
AT(task_filter, text, 40, 8) AT(task_filter, code, 48, 4) AT(task_filter, from_ms, 56, 8) AT(task_filter, to_ms, 64, 8)
AT(task_filter, header, 72, 8) AT(task_filter, worker, 80, 8) AT(task_filter, flow_key, 88, 8) AT(task_filter, newest_first, 96, 1)
AT(task_filter, history_from_ms, 104, 8) AT(task_filter, unreached, 112, 8) AT(task_filter, cause, 120, 8)
AT(task_filter, by_cause, 128, 8) AT(task_filter, skips_scratch, 136, 8) SIZE(task_filter, 144) AT(dead_row, queue, 0, 8)
AT(dead_row, type, 8, 8) AT(dead_row, text, 16, 8) AT(dead_row, code, 24, 4) AT(dead_row, count, 32, 8) AT(dead_row, task, 40, 8)
AT(dead_row, first_ms, 48, 8) AT(dead_row, last_ms, 56, 8) AT(dead_row, cause, 64, 8) AT(dead_row, pattern, 72, 8)
AT(dead_row, vnet, 80, 8) SIZE(dead_row, 88) AT(deed_row, task, 0, 8) AT(deed_row, code, 8, 4) AT(deed_row, text, 16, 8)
AT(deed_row, count, 24, 8) AT(deed_row, asked, 32, 8) AT(deed_row, new_task, 40, 8) AT(deed_row, reason, 48, 8)
AT(deed_row, subject, 56, 8) SIZE(deed_row, 64) AT(redrive_options, type, 0, 8) AT(redrive_options, code, 8, 4)
AT(redrive_options, rate, 12, 4) AT(redrive_options, limit, 16, 8) SIZE(redrive_options, 24) AT(redrive_row, queue, 0, 8)
AT(redrive_row, type, 8, 8) AT(redrive_row, state, 16, 8) AT(redrive_row, number, 24, 8) AT(redrive_row, limit, 32, 8)
AT(redrive_row, done, 40, 8) AT(redrive_row, started_ms, 48, 8) AT(redrive_row, ended_ms, 56, 8) AT(redrive_row, rate, 64, 4)
AT(redrive_row, code, 68, 4) AT(redrive_row, owner, 72, 8) AT(redrive_row, suspended, 80, 8) AT(node_row, name, 0, 8)
AT(node_row, role, 8, 8) AT(node_row, state, 16, 8) AT(node_row, url, 24, 8) AT(node_row, address, 32, 8) AT(node_row, release, 40, 8)
AT(node_row, lag, 48, 8) AT(node_row, disk_free, 56, 8) AT(node_row, clock_ms, 64, 8) AT(node_row, detail, 72, 8)
AT(node_row, certificate_expires_ms, 80, 8) AT(node_row, may_stop, 88, 8) AT(node_row, difference, 96, 8) SIZE(node_row, 104)
AT(limit, name, 0, 8) AT(limit, value, 8, 8) FIXED(limit, 16) AT(access_row, name, 0, 8) AT(access_row, certificates, 8, 8)
AT(access_row, certificate_count, 16, 8) AT(access_row, vnets, 24, 8) AT(access_row, vnet_count, 32, 8) AT(access_row, uids, 40, 8)
AT(access_row, uid_count, 48, 8) AT(access_row, disabled, 56, 1) AT(access_row, denies, 57, 1) AT(access_row, verbs, 64, 8)
AT(access_row, target, 72, 8) AT(access_row, vnet, 80, 8) AT(access_row, token, 88, 8) AT(access_row, created_ms, 96, 8)
AT(access_row, expires_ms, 104, 8) AT(access_row, secret, 112, 8) AT(access_row, why, 120, 8) AT(access_row, limits, 128, 8)
AT(access_row, limit_count, 136, 8) AT(access_row, used, 144, 8) AT(access_row, used_count, 152, 8) AT(access_row, claims, 160, 8)
AT(access_row, claim_count, 168, 8) AT(principal_spec, certificates, 0, 8) AT(principal_spec, certificate_count, 8, 8)
AT(principal_spec, vnets, 16, 8) AT(principal_spec, vnet_count, 24, 8) AT(principal_spec, uids, 32, 8)
AT(principal_spec, uid_count, 40, 8) AT(principal_spec, disabled, 48, 4) AT(principal_spec, with_token, 52, 1)
AT(principal_spec, admin, 53, 1) AT(principal_spec, limits, 56, 8) AT(principal_spec, limit_count, 64, 8)
AT(principal_spec, claims, 72, 8) AT(principal_spec, claim_count, 80, 8) SIZE(principal_spec, 88) AT(rule, principal, 0, 8)
AT(rule, verbs, 8, 8) AT(rule, target, 16, 8) AT(rule, vnet, 24, 8) AT(rule, denies, 32, 1) SIZE(rule, 40) AT(blob, digest, 0, 32)
AT(blob, size, 32, 8) FIXED(blob, 40) AT(reference, scheme, 0, 8) AT(reference, key, 8, 8) AT(reference, etag, 16, 8)
AT(reference, type, 24, 8) AT(reference, size, 32, 8) AT(reference, fingerprint, 40, 8) FIXED(reference, 48) AT(payload, kind, 0, 4)
AT(payload, size, 8, 8) AT(payload, data, 16, 8) AT(payload, blob, 24, 40) AT(payload, reference, 64, 48) SIZE(payload, 112)
AT(blob_source, data, 0, 8) AT(blob_source, size, 8, 8) AT(blob_source, path, 16, 8) AT(blob_source, use_fd, 24, 1)
AT(blob_source, fd, 28, 4) AT(blob_source, read, 32, 8) AT(blob_source, read_ctx, 40, 8) AT(blob_source, media_type, 48, 8)
AT(blob_source, progress, 56, 8) AT(blob_source, progress_ctx, 64, 8) SIZE(blob_source, 72) AT(blob_done, transfer, 0, 4)
AT(blob_done, code, 4, 4) AT(blob_done, text, 8, 8) AT(blob_done, blob, 16, 40) AT(blob_done, known, 56, 1)
AT(blob_done, media_type, 64, 8) AT(blob_done, data, 72, 8) AT(blob_done, size, 80, 8) AT(blob_done, url, 88, 8)
AT(blob_done, place, 96, 8) AT(blob_done, reason, 104, 8) AT(blob_done, subject, 112, 8) SIZE(blob_done, 120) AT(blob_sink, path, 0, 8)
AT(blob_sink, resume, 8, 1) AT(blob_sink, write, 16, 8) AT(blob_sink, write_ctx, 24, 8) AT(blob_sink, max, 32, 8)
AT(blob_sink, window, 40, 4) AT(blob_sink, manual_credit, 44, 1) AT(blob_sink, offset, 48, 8) AT(blob_sink, length, 56, 8)
AT(blob_sink, progress, 64, 8) AT(blob_sink, progress_ctx, 72, 8) SIZE(blob_sink, 80) AT(shape, type, 0, 8) AT(shape, results, 8, 1)
AT(shape, shrink, 16, 8) AT(shape, shrunk, 24, 8) AT(shape, expand, 32, 8) AT(shape, release, 40, 8) AT(shape, max, 48, 8)
AT(shape, ctx, 56, 8) SIZE(shape, 64) AT(blob_row, blob, 0, 40) AT(blob_row, media_type, 40, 8) AT(blob_row, vnet, 48, 8)
AT(blob_row, principal, 56, 8) AT(blob_row, number, 64, 8) AT(blob_row, created_ms, 72, 8) AT(blob_row, unreferenced_ms, 80, 8)
AT(blob_row, references, 88, 4) AT(blob_row, pins, 96, 8) AT(blob_row, pin_count, 104, 8) AT(blob_row, damaged, 112, 1)
AT(type_spec, schema, 0, 8) AT(type_spec, schema_size, 8, 8) AT(type_spec, root, 16, 8) AT(type_spec, policy, 24, 8)
AT(type_spec, alias, 32, 8) AT(type_spec, parent, 40, 8) AT(type_spec, answers, 48, 8) SIZE(type_spec, 56) AT(type_row, name, 0, 8)
AT(type_row, root, 8, 8) AT(type_row, parent, 16, 8) AT(type_row, policy, 24, 8) AT(type_row, aliases, 32, 8)
AT(type_row, alias_count, 40, 8) AT(type_row, fingerprints, 48, 8) AT(type_row, fingerprint_count, 56, 8) AT(type_row, schema, 64, 8)
AT(type_row, schema_size, 72, 8) AT(type_row, registered_ms, 80, 8) AT(type_row, changed_ms, 88, 8) AT(type_row, answers, 96, 8)
AT(bridge_note, kind, 0, 4) AT(bridge_note, code, 4, 4) AT(bridge_note, service, 8, 8) AT(bridge_note, address, 16, 8)
AT(bridge_note, other, 24, 8) AT(bridge_note, text, 32, 8) AT(bridge_options, from, 0, 8) AT(bridge_options, to, 8, 8)
AT(bridge_options, services, 16, 8) AT(bridge_options, service_count, 24, 8) AT(bridge_options, where, 32, 8)
AT(bridge_options, events, 40, 8) AT(bridge_options, event_count, 48, 8) AT(bridge_options, event_credit, 56, 4)
AT(bridge_options, overflow, 60, 4) AT(bridge_options, note, 64, 8) AT(bridge_options, ctx, 72, 8) AT(bridge_options, tasks, 80, 8)
AT(bridge_options, task_count, 88, 8) AT(bridge_options, task_credit, 96, 4) AT(bridge_options, patience_ms, 100, 4)
SIZE(bridge_options, 104) AT(bridge_counts, entries, 0, 4) AT(bridge_counts, calls, 4, 4) AT(bridge_counts, calls_total, 8, 8)
AT(bridge_counts, events_total, 16, 8) AT(bridge_counts, looped_total, 24, 8) AT(bridge_counts, events_refused_total, 32, 8)
AT(bridge_counts, events_dropped_total, 40, 8) AT(bridge_counts, tasks, 48, 8) AT(bridge_counts, tasks_total, 56, 8)
SIZE(bridge_counts, 64) AT(setting, name, 0, 8) AT(setting, value, 8, 8) FIXED(setting, 16) AT(key_limit, pattern, 0, 8)
AT(key_limit, concurrency, 8, 8) AT(key_limit, rate, 16, 8) AT(key_limit, rate_period_ms, 24, 8) AT(key_limit, burst, 32, 8)
AT(key_limit, weight, 40, 8) SIZE(key_limit, 48) AT(key_row, key, 0, 8) AT(key_row, held, 8, 8) AT(key_row, running, 16, 8)
AT(key_row, waiting, 24, 8) AT(key_row, paused_until_ms, 32, 8) AT(key_row, concurrency, 40, 8) AT(key_row, rate, 48, 8)
AT(key_row, rate_period_ms, 56, 8) AT(key_row, burst, 64, 8) AT(key_row, weight, 72, 8) SIZE(key_row, 80) AT(demand_query, queue, 0, 8)
AT(demand_query, requirements, 8, 8) AT(demand_query, worker_params, 16, 8) SIZE(demand_query, 24) AT(demand, demand, 0, 8)
AT(demand, startable, 8, 8) AT(demand, running, 16, 8) AT(demand, requirements, 24, 8) AT(demand, unlisted, 32, 8) SIZE(demand, 40)
AT(step, name, 0, 8) AT(step, data, 8, 8) AT(step, size, 16, 8) AT(step, kind, 24, 4) AT(step, code, 28, 4) AT(step, attempt, 32, 4)
AT(step, child, 40, 8) AT(step, topic, 48, 8) SIZE(step, 56) AT(step_failure, code, 0, 4) AT(step_failure, text, 8, 8)
AT(step_failure, max_attempts, 16, 4) AT(step_failure, backoff_min_ms, 24, 8) AT(step_failure, backoff_max_ms, 32, 8)
AT(step_failure, retry_after_ms, 40, 8) SIZE(step_failure, 48) AT(race, topics, 0, 8) AT(race, topic_count, 8, 8)
AT(race, children, 16, 8) AT(race, child_count, 24, 8) SIZE(race, 32) AT(message, task, 0, 8) AT(message, type, 8, 8)
AT(message, task_key, 16, 8) AT(message, submitter, 24, 8) AT(message, topic, 32, 8) AT(message, data, 40, 8) AT(message, size, 48, 8)
AT(message, key, 56, 8) AT(message, unique, 64, 8) AT(message, queue, 72, 8) SIZE(message, 80) VALUE(HLK_OK, 0) VALUE(HLK_AGAIN, 1)
VALUE(HLK_MALFORMED, 10) VALUE(HLK_TOO_BIG, 11) VALUE(HLK_INVALID_INPUT, 15) VALUE(HLK_INTEGRITY_MISMATCH, 16) VALUE(HLK_TIMEOUT, 17)
VALUE(HLK_NOT_FOUND, 30) VALUE(HLK_EXISTS, 31) VALUE(HLK_QUEUE_FULL, 32) VALUE(HLK_DISK_FULL, 33) VALUE(HLK_RESOURCE_EXHAUSTED, 34)
VALUE(HLK_STALE_LEASE, 35) VALUE(HLK_LATE_RESULT, 36) VALUE(HLK_WRONG_STATE, 37) VALUE(HLK_DUPLICATE_SESSION, 39)
VALUE(HLK_PERMISSION, 40) VALUE(HLK_UNAVAILABLE, 41) VALUE(HLK_CANCELLED, 42) VALUE(HLK_UNSUPPORTED, 43) VALUE(HLK_NOT_DELIVERED, 44)
VALUE(HLK_DOES_NOT_UNDERSTAND, 45) VALUE(HLK_SCHEMA_MISMATCH, 46) VALUE(HLK_AMBIGUOUS, 47) VALUE(HLK_INCOMPATIBLE, 48)
VALUE(HLK_BLOCKED, 49) VALUE(HLK_DISPLACED, 50) VALUE(HLK_SPILL, 51) VALUE(HLK_TRANSIENT, 60) VALUE(HLK_INTERNAL, 64)
VALUE(HLK_PERMANENT, 61) VALUE(HLK_DEPENDENCY, 62) VALUE(HLK_SECURITY, 63) VALUE(HLK_EXPIRED, 65) VALUE(HLK_LOST, 66)
VALUE(HLK_DAMAGED, 81) VALUE(HLK_FOREIGN, 82) VALUE(HLK_NETWORK, 90) VALUE(HLK_CLOSED, 91) VALUE(HLK_MEMORY, 92)
VALUE(HLK_INTERRUPTED, 200) VALUE(HLK_KIND_NONE, 0) VALUE(HLK_KIND_USAGE, 1) VALUE(HLK_KIND_NETWORK, 2) VALUE(HLK_KIND_AUTH, 3)
VALUE(HLK_KIND_PROTOCOL, 4) VALUE(HLK_KIND_REFUSED, 5) VALUE(HLK_KIND_TIMEOUT, 6) VALUE(HLK_CONFIRM_DURABLE, 0)
VALUE(HLK_CONFIRM_ACCEPTED, 1) VALUE(HLK_CONFIRM_NONE, 2) VALUE(HLK_INLINE, 0) VALUE(HLK_BLOB, 1) VALUE(HLK_REFERENCE, 2)
VALUE(HLK_PROGRESS, 1) VALUE(HLK_LOG, 2) VALUE(HLK_YIELD, 3) VALUE(HLK_STATE, 4) VALUE(HLK_DROP_OLDEST, 0) VALUE(HLK_DROP_NEWEST, 1)
VALUE(HLK_BLOCK, 2) VALUE(HLK_REJECT, 3) VALUE(HLK_CHANGE_RESET, 0) VALUE(HLK_CHANGE_JOINED, 1) VALUE(HLK_CHANGE_CHANGED, 2)
VALUE(HLK_CHANGE_LEFT, 3) VALUE(HLK_CHANGE_SYNCED, 4) VALUE(HLK_CHANGE_REFUSED, 5) VALUE(HLK_BINDING_NONE, 0)
VALUE(HLK_BINDING_WAITING, 1) VALUE(HLK_BINDING_ACTIVE, 2) VALUE(HLK_BINDING_DEGRADED, 3) VALUE(HLK_BINDING_ENDED, 4)
VALUE(HLK_SELECT_CREDIT, 0) VALUE(HLK_SELECT_ROUND_ROBIN, 1) VALUE(HLK_SELECT_CHEAPEST, 2) VALUE(HLK_SELECT_HOT, 3)
VALUE(HLK_SELECT_STICKY, 4) VALUE(HLK_SELECT_RECENT, 5) VALUE(HLK_FAIR_OFF, 0) VALUE(HLK_FAIR_PRINCIPAL, 1) VALUE(HLK_FAIR_KEY, 2)
VALUE(HLK_REDELIVERY_SAFE, 0) VALUE(HLK_REDELIVERY_NEVER, 1) VALUE(HLK_RENEW_SESSION, 0) VALUE(HLK_RENEW_TASK, 1)
VALUE(HLK_DEED_CANCEL, 0) VALUE(HLK_DEED_CANCEL_TREE, 1) VALUE(HLK_DEED_INTERRUPT, 2) VALUE(HLK_DEED_PAUSE, 3) VALUE(HLK_DEED_RESUME, 4)
VALUE(HLK_DEED_STEP, 5) VALUE(HLK_DEED_RETRY, 6) VALUE(HLK_DEED_RUN_NOW, 7) VALUE(HLK_DEED_RERUN, 8) VALUE(HLK_DEED_ERASE, 9)
VALUE(HLK_DEED_DLQ_REMOVE, 10) VALUE(HLK_DEED_FORCE_RETRY, 11) VALUE(HLK_DEED_FORCE_RERUN, 12) VALUE(HLK_BRIDGE_UP, 0)
VALUE(HLK_BRIDGE_DOWN, 1) VALUE(HLK_BRIDGE_JOINED, 2) VALUE(HLK_BRIDGE_LEFT, 3) VALUE(HLK_BRIDGE_SKIPPED, 4) VALUE(HLK_BRIDGE_REFUSED, 5)
VALUE(HLK_SUSPENDED, 201) VALUE(HLK_STEP_RUN, 202) VALUE(HLK_STEP_FAILED, 203)

int (hlk_connect)(const char *url, int timeout_ms, struct hlk **out, struct hlk_error *error);
void (hlk_close)(struct hlk *c, int timeout_ms);
const struct hlk_error *(hlk_last_error)(const struct hlk *c);
int (hlk_submit_wait)(struct hlk *c, const struct hlk_submit_options *options, const void *payload, size_t size, int timeout_ms,
	uint64_t *task_out, bool *duplicate_out);
int (hlk_await_wait)(struct hlk *c, uint64_t task, int timeout_ms, struct hlk_result *result);
int (hlk_serve)(struct hlk *c, const struct hlk_serve_options *options, uint32_t *entry_out);
int (hlk_worker_run)(struct hlk *c, const struct hlk_serve_options *options, uint64_t count);
const struct hlk_task_info *(hlk_task_info)(const struct hlk_task *task);
int (hlk_complete)(struct hlk_task *task, const void *result, size_t size);
int (hlk_fail)(struct hlk_task *task, int class_code, uint32_t app_code, const char *text, int64_t retry_after_ms);
bool (hlk_task_cancelled)(struct hlk_task *task);
void (hlk_stop)(struct hlk *c);
const char *(hlk_error_name)(int code);
const char *(hlk_error_text)(int code);
int (hlk_open)(const struct hlk_options *options, struct hlk **out, struct hlk_error *error);
int (hlk_ready_wait)(struct hlk *c, int timeout_ms);
int (hlk_fd)(struct hlk *c);
int (hlk_process)(struct hlk *c);
int (hlk_run)(struct hlk *c, int timeout_ms);
void (hlk_wake)(struct hlk *c);
void (hlk_interrupt)(struct hlk *c);
int (hlk_flush)(struct hlk *c);
bool (hlk_connected)(const struct hlk *c);
int (hlk_refused)(struct hlk *c);
void (hlk_pause_reading)(struct hlk *c, bool paused);
struct hlk_head *(hlk_head_new)(const struct hlk_submit_options *options, struct hlk_error *error);
void (hlk_head_free)(struct hlk_head *head);
int (hlk_submit)(struct hlk *c, struct hlk_head *head, const void *payload, size_t size, hlk_submit_fn *fn, void *ctx);
int (hlk_submit_keyed)(struct hlk *c, struct hlk_head *head, const char *key, const void *payload, size_t size, hlk_submit_fn *fn,
	void *ctx);
int (hlk_submit_repeat_wait)(struct hlk *c, int timeout_ms, uint64_t *task_out, bool *duplicate_out);
bool (hlk_payload_differs)(const struct hlk *c);
uint32_t (hlk_unconfirmed)(const struct hlk *c);
void (hlk_on_result)(struct hlk *c, hlk_result_fn *fn, void *ctx);
int (hlk_await)(struct hlk *c, uint64_t task, int timeout_ms, hlk_result_fn *fn, void *ctx);
int (hlk_await_cancel)(struct hlk *c, uint64_t task, void *ctx);
void (hlk_on_update)(struct hlk *c, hlk_update_fn *fn, void *ctx);
int (hlk_await_updates)(struct hlk *c, uint64_t task, uint32_t from_yield, int timeout_ms, hlk_result_fn *fn, void *ctx);
int (hlk_await_updates_wait)(struct hlk *c, uint64_t task, uint32_t from_yield, int timeout_ms, struct hlk_result *result);
int (hlk_serve_wait)(struct hlk *c, int timeout_ms);
int (hlk_serve_credit)(struct hlk *c, uint32_t entry, uint32_t credit);
int (hlk_serve_more)(struct hlk *c, uint32_t entry, uint32_t more);
int (hlk_serve_describe)(struct hlk *c, uint32_t entry, const struct hlk_serve_options *options);
int (hlk_unserve)(struct hlk *c, uint32_t entry);
int (hlk_unserve_service)(struct hlk *c, const char *service, const char *where, uint64_t *count_out);
size_t (hlk_task_after)(const struct hlk_task *task, uint64_t *out, size_t room);
void (hlk_task_inherit)(const struct hlk_task *task, struct hlk_submit_options *options, bool priority);
uint64_t (hlk_task_proof)(const struct hlk_task *task);
void (hlk_task_set_ctx)(struct hlk_task *task, void *ctx);
void *(hlk_task_ctx)(const struct hlk_task *task);
int (hlk_start)(struct hlk_task *task);
int (hlk_extend)(struct hlk_task *task, uint32_t lease_ms);
int (hlk_progress)(struct hlk_task *task, double done, const char *text);
int (hlk_log)(struct hlk_task *task, int level, const char *text);
int (hlk_yield)(struct hlk_task *task, const void *data, size_t size);
int (hlk_yield_on)(struct hlk_task *task);
int (hlk_paused)(struct hlk_task *task);
int (hlk_resumed)(struct hlk_task *task);
int (hlk_release)(struct hlk_task *task, int64_t delay_ms);
int (hlk_reject)(struct hlk_task *task, const char *text);
int (hlk_confirm_cancel)(struct hlk_task *task);
int (hlk_pause_key)(struct hlk_task *task, int64_t pause_ms);
int (hlk_fail_batch)(struct hlk *c, struct hlk_task *const *tasks, size_t count, int class_code, uint32_t app_code, const char
	*text);
void (hlk_on_settled)(struct hlk *c, hlk_settled_fn *fn, void *ctx);
void (hlk_allow_late_acks)(struct hlk *c, bool allow);
int (hlk_worker_run_pool)(struct hlk *c, const struct hlk_serve_options *options, uint32_t threads, uint64_t count);
bool (hlk_stop_asked)(const struct hlk *c);
struct hlk_topic *(hlk_topic_new)(struct hlk *c, const struct hlk_topic_options *options, struct hlk_error *error);
void (hlk_topic_free)(struct hlk_topic *topic);
int (hlk_topic_wanted)(const struct hlk_topic *topic);
int (hlk_topic_ask)(struct hlk_topic *topic);
int (hlk_publish)(struct hlk *c, struct hlk_topic *topic, const void *payload, size_t size, hlk_publish_fn *fn, void *ctx);
int (hlk_publish_object)(struct hlk *c, struct hlk_topic *topic, const void *object, hlk_encode_fn *encode, hlk_publish_fn *fn,
	void *ctx);
int (hlk_publish_wait)(struct hlk *c, struct hlk_topic *topic, const void *payload, size_t size, int timeout_ms, struct
	hlk_published *published);
uint64_t (hlk_events_encoded)(const struct hlk *c);
uint64_t (hlk_events_held_back)(const struct hlk *c);
int (hlk_relay)(struct hlk *c, const struct hlk_event *event, hlk_publish_fn *fn, void *ctx);
int (hlk_subscribe)(struct hlk *c, const struct hlk_subscribe_options *options, uint32_t *id_out);
int (hlk_subscribe_wait)(struct hlk *c, const struct hlk_subscribe_options *options, int timeout_ms, uint32_t *id_out);
int (hlk_unsubscribe)(struct hlk *c, uint32_t subscription);
int (hlk_subscription_credit)(struct hlk *c, uint32_t subscription, uint32_t more);
int (hlk_subscription_counts)(const struct hlk *c, uint32_t subscription, struct hlk_subscription_counts *out);
int (hlk_directory_list)(struct hlk *c, const char *service, const char *where, hlk_entry_fn *each, void *ctx);
int (hlk_directory_watch)(struct hlk *c, const char *service, const char *where, hlk_change_fn *fn, void *ctx, uint32_t
	*watch_out);
int (hlk_directory_unwatch)(struct hlk *c, uint32_t watch);
int (hlk_address)(const struct hlk *c, uint32_t entry, char out[HLK_ADDRESS_BYTES]);
int (hlk_call)(struct hlk *c, const struct hlk_call_options *options, const void *payload, size_t size, hlk_answer_fn *fn, void
	*ctx, uint64_t *number_out);
int (hlk_call_cancel)(struct hlk *c, uint64_t number);
int (hlk_call_wait)(struct hlk *c, const struct hlk_call_options *options, const void *payload, size_t size, struct hlk_answer
	*out);
uint64_t (hlk_late_answers)(const struct hlk *c);
const struct hlk_call_info *(hlk_call_info)(const struct hlk_call *call);
void (hlk_call_set_ctx)(struct hlk_call *call, void *ctx);
void *(hlk_call_ctx)(const struct hlk_call *call);
bool (hlk_call_wanted)(const struct hlk_call *call);
int (hlk_answer)(struct hlk_call *call, const void *data, size_t size);
int (hlk_answer_error)(struct hlk_call *call, int code, uint32_t app_code, const char *text);
int (hlk_answer_part)(struct hlk_call *call, const void *data, size_t size);
int (hlk_bind)(struct hlk *c, const struct hlk_bind_options *options, uint32_t *binding_out);
int (hlk_unbind)(struct hlk *c, uint32_t binding);
int (hlk_mock_advance)(struct hlk *c, uint64_t ms);
int (hlk_mock_cut)(struct hlk *c);
const char *(hlk_version)(void);
void (hlk_set_timeout)(struct hlk *c, int timeout_ms);
int (hlk_queue_list)(struct hlk *c, hlk_queue_fn *each, void *ctx);
int (hlk_queue_show)(struct hlk *c, const char *queue, hlk_queue_fn *each, void *ctx);
int (hlk_queue_create)(struct hlk *c, const char *queue, const struct hlk_queue_settings *settings);
int (hlk_queue_set)(struct hlk *c, const char *queue, const struct hlk_queue_settings *settings);
int (hlk_queue_weigh)(struct hlk *c, const char *queue, const char *pattern, uint32_t weight);
int (hlk_queue_remove)(struct hlk *c, const char *queue);
int (hlk_queue_pause)(struct hlk *c, const char *queue, bool paused);
int (hlk_queue_purge)(struct hlk *c, const char *queue, uint64_t *count_out);
int (hlk_queue_peek)(struct hlk *c, const char *queue, uint32_t limit, hlk_task_row_fn *each, void *ctx);
int (hlk_task_show)(struct hlk *c, uint64_t task, hlk_task_row_fn *each, void *ctx);
int (hlk_task_why)(struct hlk *c, uint64_t task, hlk_why_fn *each, void *ctx);
int (hlk_task_list)(struct hlk *c, const char *queue, const char *state, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
	void *ctx);
int (hlk_task_cancel)(struct hlk *c, uint64_t task, const char *reason);
int (hlk_task_cancel_tree)(struct hlk *c, uint64_t task, const char *reason, uint64_t *count_out);
int (hlk_task_interrupt)(struct hlk *c, uint64_t task, const char *reason);
int (hlk_task_pause)(struct hlk *c, uint64_t task);
int (hlk_task_resume)(struct hlk *c, uint64_t task);
int (hlk_task_step)(struct hlk *c, uint64_t task);
int (hlk_task_tree)(struct hlk *c, uint64_t task, uint32_t limit, hlk_task_row_fn *each, void *ctx);
int (hlk_task_retry)(struct hlk *c, uint64_t task);
int (hlk_dlq_list)(struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
int (hlk_dlq_redrive)(struct hlk *c, const char *queue, uint32_t limit, uint64_t *count_out);
int (hlk_dlq_redrive_tasks)(struct hlk *c, const uint64_t *tasks, uint32_t count, uint64_t *count_out);
int (hlk_dlq_purge)(struct hlk *c, const char *queue, uint64_t *count_out);
int (hlk_queue_bind)(struct hlk *c, const char *queue, const char *pattern);
int (hlk_queue_unbind)(struct hlk *c, const char *queue, const char *pattern);
int (hlk_subscription_add)(struct hlk *c, const char *queue, const char *pattern);
int (hlk_subscription_remove)(struct hlk *c, const char *queue, const char *pattern);
int (hlk_topic_list)(struct hlk *c, const char *queue, hlk_topic_fn *each, void *ctx);
int (hlk_worker_list)(struct hlk *c, hlk_worker_fn *each, void *ctx);
int (hlk_worker_drain)(struct hlk *c, const char *worker, uint64_t *count_out);
int (hlk_worker_kick)(struct hlk *c, const char *worker, const char *reason, uint64_t *count_out);
int (hlk_worker_stop)(struct hlk *c, const char *worker, uint64_t *count_out);
int (hlk_worker_show)(struct hlk *c, const char *worker, hlk_worker_show_fn *each, void *ctx);
int (hlk_worker_block)(struct hlk *c, const struct hlk_block_options *options);
int (hlk_worker_unblock)(struct hlk *c, const char *pattern);
int (hlk_worker_blocked)(struct hlk *c, hlk_block_fn *each, void *ctx);
int (hlk_stats)(struct hlk *c, hlk_stat_fn *each, void *ctx);
int (hlk_checkpoint)(struct hlk *c);
int (hlk_group_list)(struct hlk *c, hlk_group_fn *each, void *ctx);
int (hlk_group_show)(struct hlk *c, const char *name, hlk_group_fn *each, void *ctx);
int (hlk_group_members)(struct hlk *c, const char *name, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
int (hlk_group_cancel)(struct hlk *c, const char *name, uint64_t *count_out);
int (hlk_schedule_add)(struct hlk *c, const char *name, const struct hlk_schedule_spec *spec);
int (hlk_schedule_set)(struct hlk *c, const char *name, const struct hlk_schedule_spec *spec);
int (hlk_schedule_list)(struct hlk *c, hlk_schedule_fn *each, void *ctx);
int (hlk_schedule_show)(struct hlk *c, const char *name, hlk_schedule_fn *each, void *ctx);
int (hlk_schedule_remove)(struct hlk *c, const char *name);
int (hlk_schedule_pause)(struct hlk *c, const char *name, bool paused);
int (hlk_schedule_run)(struct hlk *c, const char *name);
int (hlk_queue_peek_from)(struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
int (hlk_task_tree_from)(struct hlk *c, uint64_t task, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
int (hlk_task_find)(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
	void *ctx);
int (hlk_dlq_count)(struct hlk *c, const struct hlk_task_filter *filter, uint32_t pages, uint64_t *cursor, hlk_dead_fn *each, void
	*ctx);
int (hlk_tasks_do)(struct hlk *c, enum hlk_deed deed, const uint64_t *tasks, size_t count, const char *reason, hlk_deed_fn *each,
	void *ctx);
int (hlk_tasks_move)(struct hlk *c, const uint64_t *tasks, size_t count, const char *queue, hlk_deed_fn *each, void *ctx);
int (hlk_task_rerun)(struct hlk *c, uint64_t task, const struct hlk_payload *payload, uint64_t *task_out);
int (hlk_task_retry_from)(struct hlk *c, uint64_t task, const char *step, hlk_step_name_fn *each, void *ctx);
int (hlk_task_force_rerun)(struct hlk *c, uint64_t task, const struct hlk_payload *payload, uint64_t *task_out);
int (hlk_task_force_retry_from)(struct hlk *c, uint64_t task, const char *step, hlk_step_name_fn *each, void *ctx);
int (hlk_dlq_held)(struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
int (hlk_task_unread)(struct hlk *c, uint64_t task, uint64_t *count_out);
int (hlk_compact)(struct hlk *c);
int (hlk_group_cancel_asked)(struct hlk *c, const char *name, uint64_t *count, uint64_t *asked);
int (hlk_redrive_start)(struct hlk *c, const char *queue, const struct hlk_redrive_options *options, uint64_t *number_out);
int (hlk_redrive_stop)(struct hlk *c, uint64_t number);
int (hlk_redrive_list)(struct hlk *c, hlk_redrive_fn *each, void *ctx);
int (hlk_node_reload)(struct hlk *c);
int (hlk_node_reload_text)(struct hlk *c, char *text, size_t size);
int (hlk_cluster_show)(struct hlk *c, uint32_t *may_lose, hlk_node_fn *each, void *ctx);
int (hlk_cluster_add)(struct hlk *c, const char *name, const char *address);
int (hlk_cluster_remove)(struct hlk *c, const char *name);
int (hlk_cluster_transfer)(struct hlk *c, const char *name, char *text, size_t size);
uint32_t (hlk_cluster_urls)(const struct hlk *c, char *urls, size_t size);
int (hlk_principal_add)(struct hlk *c, const char *name, const struct hlk_principal_spec *spec, hlk_access_fn *each, void *ctx);
int (hlk_principal_set)(struct hlk *c, const char *name, const struct hlk_principal_spec *spec);
int (hlk_principal_remove)(struct hlk *c, const char *name);
int (hlk_principal_list)(struct hlk *c, const char *name, hlk_access_fn *each, void *ctx);
int (hlk_token_add)(struct hlk *c, const char *principal, uint64_t lifetime_ms, hlk_access_fn *each, void *ctx);
int (hlk_token_rotate)(struct hlk *c, uint64_t token, uint64_t lifetime_ms, uint64_t overlap_ms, hlk_access_fn *each, void *ctx);
int (hlk_token_remove)(struct hlk *c, uint64_t token);
int (hlk_token_list)(struct hlk *c, const char *principal, hlk_access_fn *each, void *ctx);
int (hlk_access_token)(struct hlk *c, uint64_t lifetime_ms, hlk_access_fn *each, void *ctx);
int (hlk_access_token_ask)(struct hlk *c, const char *certificate, hlk_access_token_fn *fn, void *ctx);
const char *(hlk_principal)(const struct hlk *c);
bool (hlk_broker_open)(const struct hlk *c);
const char *(hlk_person)(const struct hlk *c);
const char *(hlk_principals)(const struct hlk *c);
int64_t (hlk_credentials_left_ms)(const struct hlk *c);
uint32_t (hlk_retry_after_ms)(const struct hlk *c);
const char *(hlk_broker)(const struct hlk *c);
int (hlk_rule_add)(struct hlk *c, const struct hlk_rule *rule);
int (hlk_rule_remove)(struct hlk *c, const struct hlk_rule *rule);
int (hlk_rule_list)(struct hlk *c, hlk_access_fn *each, void *ctx);
int (hlk_rule_test)(struct hlk *c, const struct hlk_rule *question, hlk_access_fn *each, void *ctx);
int (hlk_identity_list)(struct hlk *c, const char *principal, hlk_access_fn *each, void *ctx);
int (hlk_identity_free)(struct hlk *c, const char *identity, const char *vnet);
int (hlk_mock_principal)(struct hlk *c, const char *name);
int (hlk_payload_of)(struct hlk *c, enum hlk_payload_kind kind, const void *payload, size_t size, struct hlk_payload *out);
int (hlk_payload_expect)(struct hlk *c, const struct hlk_payload *payload, const char *type);
int (hlk_submit_payload)(struct hlk *c, struct hlk_head *head, const struct hlk_payload *payload, hlk_submit_fn *fn, void *ctx);
int (hlk_submit_payload_wait)(struct hlk *c, const struct hlk_submit_options *options, const struct hlk_payload *payload, int
	timeout_ms, uint64_t *task_out, bool *duplicate_out);
int (hlk_complete_payload)(struct hlk_task *task, const struct hlk_payload *payload);
int (hlk_yield_payload)(struct hlk_task *task, const struct hlk_payload *payload);
int (hlk_publish_payload)(struct hlk *c, struct hlk_topic *topic, const struct hlk_payload *payload, hlk_publish_fn *fn, void
	*ctx);
int (hlk_call_payload)(struct hlk *c, const struct hlk_call_options *options, const struct hlk_payload *payload, hlk_answer_fn
	*fn, void *ctx, uint64_t *number_out);
int (hlk_answer_payload)(struct hlk_call *call, const struct hlk_payload *payload);
int (hlk_blob_put)(struct hlk *c, const struct hlk_blob_source *source, hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out);
int (hlk_blob_put_wait)(struct hlk *c, const struct hlk_blob_source *source, int timeout_ms, struct hlk_blob *out, bool
	*known_out);
int (hlk_blob_get)(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], const struct hlk_blob_sink *sink, hlk_blob_fn *fn, void
	*ctx, uint32_t *transfer_out);
int (hlk_blob_get_wait)(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], const struct hlk_blob_sink *sink, int timeout_ms,
	struct hlk_blob_done *out);
int (hlk_blob_more)(struct hlk *c, uint32_t transfer, uint32_t bytes);
int (hlk_blob_cancel)(struct hlk *c, uint32_t transfer);
int (hlk_payload_get)(struct hlk *c, const struct hlk_payload *payload, const struct hlk_blob_sink *sink, hlk_blob_fn *fn, void
	*ctx, uint32_t *transfer_out);
int (hlk_payload_read_wait)(struct hlk *c, const struct hlk_payload *payload, size_t max, int timeout_ms, const void **data_out,
	size_t *size_out);
int (hlk_payload_file_wait)(struct hlk *c, const struct hlk_payload *payload, const char *path, int timeout_ms);
int (hlk_blob_url)(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], int timeout_ms, char *out, size_t room);
int (hlk_blob_locate)(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out);
int (hlk_blob_put_url)(struct hlk *c, const struct hlk_blob *blob, const char *media_type, int timeout_ms, char *out, size_t room,
	uint32_t *transfer_out);
int (hlk_blob_put_end)(struct hlk *c, uint32_t transfer, int timeout_ms);
uint64_t (hlk_blob_above)(const struct hlk *c);
void (hlk_digest_print)(const uint8_t digest[HLK_DIGEST_BYTES], char out[HLK_DIGEST_TEXT]);
int (hlk_digest_parse)(const char *text, uint8_t out[HLK_DIGEST_BYTES]);
int (hlk_blob_name)(const struct hlk_blob_source *source, struct hlk_blob *out, struct hlk_error *error);
int (hlk_shape)(struct hlk *c, const struct hlk_shape *shape);
void *(hlk_task_object)(const struct hlk_task *task);
int (hlk_submit_object)(struct hlk *c, struct hlk_head *head, const void *object, hlk_submit_fn *fn, void *ctx);
int (hlk_complete_object)(struct hlk_task *task, const void *object);
int (hlk_blob_list)(struct hlk *c, uint32_t limit, uint64_t *cursor, hlk_blob_row_fn *each, void *ctx);
int (hlk_blob_show)(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], hlk_blob_row_fn *each, void *ctx);
int (hlk_blob_pin)(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], const char *pin);
int (hlk_blob_unpin)(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES], const char *pin);
int (hlk_blob_remove)(struct hlk *c, const uint8_t digest[HLK_DIGEST_BYTES]);
int (hlk_blob_collect)(struct hlk *c, uint64_t *count_out);
int (hlk_blob_scrub)(struct hlk *c, const uint8_t *digest, uint64_t *count_out);
int (hlk_type_register)(struct hlk *c, const char *name, const struct hlk_type_spec *spec);
int (hlk_type_list)(struct hlk *c, hlk_type_fn *each, void *ctx);
int (hlk_type_show)(struct hlk *c, const char *name, hlk_type_fn *each, void *ctx);
int (hlk_type_check)(struct hlk *c, const char *name, const void *payload, size_t size);
int (hlk_type_diff)(struct hlk *c, const char *name, const void *schema, size_t size, const char *root);
int (hlk_type_remove)(struct hlk *c, const char *name);
int (hlk_fingerprint)(const char *name, const void *schema, size_t size, const char *root, uint64_t *out, struct hlk_error
	*error);
int (hlk_bridge_open)(const struct hlk_bridge_options *options, struct hlk_bridge **out, struct hlk_error *error);
int (hlk_bridge_process)(struct hlk_bridge *b);
int (hlk_bridge_run)(struct hlk_bridge *b, int timeout_ms);
void (hlk_bridge_count)(const struct hlk_bridge *b, struct hlk_bridge_counts *out);
void (hlk_bridge_drain)(struct hlk_bridge *b);
void (hlk_bridge_close)(struct hlk_bridge *b);
int (hlk_queue_configure)(struct hlk *c, const char *queue, const struct hlk_setting *settings, size_t count);
int (hlk_queue_get)(struct hlk *c, const char *queue, struct hlk_setting *settings, size_t count);
int (hlk_queue_limit)(struct hlk *c, const char *queue, const struct hlk_key_limit *limit);
int (hlk_queue_unlimit)(struct hlk *c, const char *queue, const char *pattern);
int (hlk_queue_pause_key)(struct hlk *c, const char *queue, const char *flow_key, bool paused);
int (hlk_queue_limits)(struct hlk *c, const char *queue, hlk_key_limit_fn *each, void *ctx);
int (hlk_queue_keys)(struct hlk *c, const char *queue, const char *key, uint32_t limit, hlk_key_fn *each, void *ctx);
int (hlk_queue_demand)(struct hlk *c, const struct hlk_demand_query *query, struct hlk_demand *total, hlk_demand_fn *each, void
	*ctx);
int (hlk_step_get)(struct hlk_task *task, const char *name, struct hlk_step *step);
int (hlk_step_put)(struct hlk_task *task, struct hlk_step *step, const void *data, size_t size);
int (hlk_step_fail)(struct hlk_task *task, struct hlk_step *step, const struct hlk_step_failure *failure);
int (hlk_step_key)(const struct hlk_task *task, const char *name, char key[HLK_STEP_KEY_BYTES]);
int (hlk_step_compensate)(struct hlk_task *task, bool on);
int (hlk_step_strict)(struct hlk_task *task);
int (hlk_step_patched)(struct hlk_task *task, const char *name, bool *patched_out);
int (hlk_step_replay)(const void *journal, size_t size, hlk_task_fn *handler, void *ctx, struct hlk_error *error);
int (hlk_step_sleep)(struct hlk_task *task, const char *name, int64_t duration_ms);
int (hlk_step_receive)(struct hlk_task *task, const char *name, const char *topic, int64_t timeout_ms, struct hlk_step *message);
int (hlk_step_close_inbox)(struct hlk_task *task, const char *name, bool *closed_out);
int (hlk_step_submit)(struct hlk_task *task, const char *name, const struct hlk_submit_options *options, const void *payload,
	size_t size, uint64_t *child_out);
int (hlk_step_wait)(struct hlk_task *task, const char *name, const uint64_t *children, size_t count, struct hlk_step *failed);
int (hlk_step_wait_any)(struct hlk_task *task, const char *name, const uint64_t *children, size_t count, uint64_t *first_out);
int (hlk_step_result)(struct hlk_task *task, uint64_t child, struct hlk_step *result);
int (hlk_step_race)(struct hlk_task *task, const char *name, const struct hlk_race *race, int64_t timeout_ms, struct hlk_step
	*winner);
int (hlk_step_carried)(struct hlk_task *task, struct hlk_step *value);
int (hlk_step_continue_as_new)(struct hlk_task *task, const void *data, size_t size);
int (hlk_task_send)(struct hlk *c, const struct hlk_message *message, uint64_t *task_out);
