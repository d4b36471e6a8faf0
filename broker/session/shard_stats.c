/* broker/session/shard_stats.c: every figure of a shard by name, for VERB_STATS and for metrics: one list, so that they agree.
 * What each means is in broker/web/series.c. */
#include "broker/ownership/cells.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/loss.h"
#include "broker/tasks/steps/steps.h"
#include "feature.h"
#include "memory.h"
#include "storage/log/scrub.h"

void figure(struct figures *f, const char *name, double value)
{
	if (f->count < f->max)
		f->at[f->count++] = (struct shard_stat){ name, value };
}

#define PUT(prefix, from, field) figure(o, prefix #field, (double)(from).field)

static void put_security(struct figures *o, const struct shard *s)
{
	struct tls_heap_stats heap = { .used = 0 };
	if (s->tls.ctx) /* else TLS was not even started */
		tls_heap_get(&heap);
	figure(o, "tls_ocsp_stapling", s->tls.ctx && tls_ctx_stapling(s->tls.ctx) ? 1 : 0);
	figure(o, "tls_certificate_expires_seconds", s->tls.ctx ? (double)tls_ctx_expires(s->tls.ctx) : 0);
	figure(o, "tls_library_version", s->tls.ctx ? tls_library_version() : 0);
	figure(o, "tls_memory_bytes", (double)heap.used);
	figure(o, "tls_memory_refused_total", (double)heap.refused_total);
	struct providers *providers = s->config.providers; /* without a name, down_ms gives the longest outage */
	figure(o, "oidc_down_seconds", providers ? (double)providers->down_ms(providers, span_of(NULL, 0)) / 1000 : 0);
}

static void put_io(struct figures *o, const struct io_choice *backend)
{
	if (!backend->name) /* the simulator */
		return;
	figure(o, "io_backend_io_uring", strcmp(backend->name, "io_uring") == 0);
	figure(o, "io_backend_epoll", strcmp(backend->name, "epoll") == 0);
	figure(o, "io_backend_forced", backend->forced);
	figure(o, "io_threads", backend->threads);
	figure(o, "io_uring_errno", backend->fallback_errno);
}

static void put_shard(struct shard *s, struct figures *o)
{
	struct shard_counters c;
	shard_counters_get(s, &c);
	PUT("", c, conns);
	PUT("", c, conns_total);
	PUT("", c, conns_refused_total);
	figure(o, "conns_no_descriptor_total", (double)s->io->no_descriptor_total);
	PUT("", c, conns_slowed_total);
	PUT("", c, principal_limits_total);
	figure(o, "memory_used_bytes", (double)memory_used(s));
	figure(o, "memory_peak_bytes", (double)s->memory.peak);
	figure(o, "memory_cap_bytes", (double)s->config.memory_cap);
	figure(o, "memory_limit_bytes", (double)s->config.memory_limit);
	figure(o, "memory_level", s->memory.level);
	PUT("", c, memory_paused_total);
	PUT("", c, memory_refused_total);
	PUT("", c, door_crowded_total);
	PUT("", c, door_hasty_total);
	PUT("", c, door_evicted_total);
	PUT("", c, logins_failed_total);
	PUT("", c, logins_held_total);
	PUT("", c, sessions);
	PUT("", c, sessions_resumed_total);
	PUT("", c, sessions_lost_total);
	PUT("", c, frames_in_total);
	PUT("", c, bytes_in_total);
	PUT("", c, bytes_out_total);
	PUT("", c, frames_refused_total);
	PUT("", c, handshakes_failed_total);
	PUT("", c, tls_handshakes_total);
	PUT("", c, tls_resumed_total);
	PUT("", c, tls_failed_total);
	PUT("", c, tls_truncated_total);
	PUT("", c, tls_distrusted_total);
	put_security(o, s);
	PUT("", c, conns_slow_total);
	PUT("", c, conns_silent_total);
	PUT("", c, conns_garbage_total);
	PUT("", c, buffer_bytes);
	PUT("", c, submits_total);
	PUT("", c, submits_refused_total);
	PUT("", c, submits_paused_total);
	PUT("", c, delivered_total);
	PUT("", c, deliver_frames_total);
	PUT("", c, deliver_damaged_total);
	PUT("", c, reports_total);
	PUT("", c, results_total);
	PUT("", c, updates_total);
	PUT("", c, updates_dropped_total);
	PUT("", c, requests_total);
	PUT("", c, watches);
	PUT("", c, consumers);
	PUT("", c, turns_total);
	PUT("", c, entries);
	PUT("", c, calls_open);
	PUT("", c, calls_total);
	PUT("", c, invokes_total);
	PUT("", c, answers_total);
	PUT("", c, answers_late_total);
	PUT("", c, calls_timeout_total);
	PUT("", c, calls_not_delivered_total);
	figure(o, "epoch", s->epoch);
	figure(o, "time_seconds", (double)s->clock.date_ms / 1000);
}

static uint32_t count_failing_steps(const struct tasks *t)
{
	uint32_t count = 0;
	for (uint32_t queue = 1; steps_any(t) && queue <= tasks_queue_count(t); queue++)
		count += tasks_queue_failing_steps(t, queue);
	return count;
}

static void put_tasks(struct shard *s, struct figures *o)
{
	struct tasks_stats t;
	tasks_get_stats(s->tasks, &t);
	PUT("tasks_", t, waiting);
	PUT("tasks_", t, leased);
	PUT("tasks_", t, kept);
	PUT("tasks_", t, scheduled);
	PUT("tasks_", t, blocked);
	PUT("tasks_", t, groups);
	figure(o, "tasks_journals", steps_journal_count(s->tasks));
	figure(o, "tasks_failing_steps", count_failing_steps(s->tasks));
	PUT("tasks_", t, dead);
	PUT("tasks_", t, retained);
	PUT("tasks_", t, producers);
	PUT("tasks_", t, keys);
	PUT("tasks_", t, segments);
	PUT("tasks_", t, submitted_total);
	PUT("tasks_", t, done_total);
	PUT("tasks_", t, failed_total);
	PUT("tasks_", t, duplicates_total);
	PUT("tasks_", t, stale_total);
	figure(o, "takeover_claimed_leases_total", (double)tasks_takeover_count(s->tasks).claimed);
	figure(o, "takeover_missing_workers_total", tasks_takeover_count(s->tasks).missed);
	figure(o, "takeover_claim_wait_seconds", (double)s->config.tasks.claim_wait_ms / 1e3);
	PUT("tasks_", t, expired_total);
	PUT("tasks_", t, cancelled_total);
	PUT("tasks_", t, dead_total);
	PUT("tasks_", t, memory_bytes);
	figure(o, "queues", (double)tasks_queue_count(s->tasks));
}

static void put_losses(const struct shard *s, struct figures *o)
{
	const struct losses *l = tasks_losses(s->tasks);
	figure(o, "damage_entries_lost_total", (double)l->entries);
	figure(o, "damage_tasks_lost_total", (double)l->tasks);
	figure(o, "damage_tasks_set_aside_total", (double)l->set_aside);
	figure(o, "damage_queues_made_anew_total", (double)l->queues);
	figure(o, "damage_time_seconds", l->time_ms ? (double)shard_date(s, l->time_ms) / 1000 : 0);
}

static void put_log(struct shard *s, struct figures *o)
{
	struct log_stats l;
	log_get_stats(s->log, &l);
	PUT("log_", l, index);
	PUT("log_", l, term);
	figure(o, "log_origin", (uint32_t)(log_store(s->log) ^ s->state.cells->copy));
	figure(o, "log_batches_total", (double)l.batches);
	figure(o, "log_records_total", (double)l.records);
	figure(o, "log_bytes_appended_total", (double)l.bytes_appended);
	figure(o, "log_bytes_written_total", (double)l.bytes_written);
	figure(o, "log_syncs_total", (double)l.syncs);
	figure(o, "log_sync_seconds_total", (double)l.sync_ns_total / 1e9);
	figure(o, "log_sync_seconds_max", (double)l.sync_ns_max / 1e9);
	PUT("log_", l, segments);
	PUT("log_", l, segment_bytes_on_disk);
	PUT("log_", l, disk_free_bytes);
	figure(o, "log_segments_reused_total", (double)l.segments_reused);
	figure(o, "log_checkpoints_total", (double)l.checkpoints);
	PUT("log_", l, checkpoint_bytes);
	PUT("log_", l, cache_bytes);
	figure(o, "log_cache_hits_total", (double)l.cache_hits);
	figure(o, "log_cache_misses_total", (double)l.cache_misses);
	PUT("log_", l, recovered_entries);
	PUT("log_", l, recovered_ms);
	const struct log_scrub_stats scrub = log_scrub_stats(s->log);
	figure(o, "log_scrubbed_bytes_total", (double)scrub.bytes);
	figure(o, "log_scrub_passes_total", (double)scrub.passes);
	figure(o, "log_scrub_read_errors_total", (double)scrub.read_errors);
	PUT("log_", scrub, damaged_segments);
	figure(o, "log_segment_size_bytes", (double)s->config.segment_bytes);
	figure(o, "log_full", log_room(s->log) == LOG_ROOM_OK ? 0 : 1);
}

uint32_t shard_stats(struct shard *s, struct shard_stat *out, uint32_t max)
{
	struct figures o = { .at = out, .max = max };
	put_shard(s, &o);
	put_tasks(s, &o);
	put_log(s, &o);
	put_io(&o, &s->io->backend);
	figure(&o, "tenants", s->tenants.by_key.count);
	figure(&o, "tenant_looks_total", (double)s->counters.looks_total);
	figure(&o, "tenant_waits_total", (double)s->counters.tenant_waits_total);
	put_losses(s, &o);
	FEATURES_CALL(s, figures, s, &o);
	if (s->config.cluster)
		s->config.cluster->figures(s, &o);
	if (s->config.process_stats) {
		double cpu_seconds = 0, main_thread_seconds = 0, resident_bytes = 0;
		s->config.process_stats(s->config.ctx, &cpu_seconds, &main_thread_seconds, &resident_bytes);
		figure(&o, "main_thread_cpu_seconds_total", main_thread_seconds);
		figure(&o, "process_cpu_seconds_total", cpu_seconds);
		figure(&o, "process_resident_bytes", resident_bytes);
	}
	return o.count;
}
