/* broker/session/shard.c: a shard opens, turns and stops. Read shard_work first: it is the data flow.
 *
 * 1. Only io_reap waits. Everything between two reaps is one batch: one log entry, one sync, one send per connection
 *    (two where confirms go ahead: hold.c).
 * 2. The log is flushed right after a large batch was applied, so that the next one is on its way while we deliver, and again
 *    before we wait, so that nothing that was proposed waits for a turn that nothing would cause.
 * 3. State changes only in on_apply and in what the task machine calls volatile; there is nothing to undo after a crash. */
#include <errno.h>
#include <stdarg.h>

#include "broker/history/history.h"
#include "broker/tasks/lease/detached.h"
#include "broker/tasks/edit/edit.h"
#include "broker/state/blob_index.h"
#include "broker/state/blocks.h"
#include "broker/ownership/cells.h"
#include "broker/tasks/finished/finished.h"
#include "broker/tasks/limits/queue_bytes.h"
#include "broker/tasks/loss.h"
#include "broker/tasks/segment/sparse.h"
#include "broker/tasks/topics.h"
#include "storage/blob/blob_s3_built.h"
#include "storage/log/group.h"
#include "conn_tls.h"
#include "defaults.h"
#include "door/admission.h"
#include "feature.h"
#include "memory.h"
#include "sysevent.h"
#include "part.h"
#include "permit.h"
#include "audit.h"
#include "storage/log/scrub.h"

enum { COMPACT_MS = 1000 };

void shard_note(struct shard *s, enum shard_level level, const char *module, const char *event, const char *format, ...)
{
	char line[512];
	if (!s->config.note)
		return;
	va_list args;
	va_start(args, format);
	(void)vsnprintf(line, sizeof line, format, args);
	va_end(args);
	s->config.note(s->config.ctx, level, module, event, line);
}

/* The clock stands still during a turn, but not while reap waits: the first callback looks again. The time of the log goes on by the
 * running clock: whoever puts the wall clock right, no lease, delay or deadline ends because of that. */
void shard_time(struct shard *s)
{
	if (!s->clock.stale)
		return;
	s->clock.stale = false;
	s->clock.now_ns = io_now_ns(s->io);
	uint64_t now_ms = s->clock.now_ns / 1000000;
	s->clock.date_ms = io_wall_ms(s->io);
	s->clock.wall_ms += now_ms - s->clock.now_ms;
	s->clock.now_ms = now_ms;
	if (s->config.cluster)
		s->clock.date_ms = s->config.cluster->date(s, s->clock.date_ms);
	s->idle = s->config.cluster && !(s->leads && s->live && log_sure(s->log));
}

uint64_t shard_date(const struct shard *s, uint64_t time_ms)
{
	return dates_shown(schedules_dates(s->state.schedules), time_ms);
}

/* ---- callbacks of the log ---- */

static struct shard *shard_of(void *state)
{
	return (struct shard *)(void *)((char *)state - offsetof(struct shard, state));
}

/* What sessions and operators hear of at once. */
static void tell_changed(struct shard *s, const struct log_record *record)
{
	struct sys_text name;
	s->permits_due = s->permits_due || record->kind == REC_TYPE; /* a name may stand for another type now */
	bool rights_changed = record->kind == REC_ACCESS && permit_applied(s);
	if (rights_changed || record->kind == REC_TYPE)
		topics_rules_changed(tasks_topics(s->tasks));
	if (rights_changed)
		permit_changed(s, record);
	else if (record->kind == REC_TYPE)
		sys_event(s, "type.changed", "\"type\":\"%s\"", sys_quote(&name, types_record_name(record)));
}

static void followed(struct shard *s, const struct log_record *record)
{
	if (record->kind == REC_ACCESS)
		(void)permit_applied(s);
	if (record->kind == REC_BLOB && shard_copies_blobs(s))
		s->config.cluster->blob_followed(s, record);
}

static void on_apply(void *ctx, const struct log_entry *entry, const struct log_record *record, bool live)
{
	struct shard *s = shard_of(ctx);
	parts_apply(&s->state, entry, record, live, &s->applied);
	if (record->kind == REC_ERASE && s->live)
		log_stop_reuse(s->log);
	if (record->kind == REC_ERASE && s->live && tasks_is_erase_mark(record))
		log_keep_nothing_before(s->log, record->addr);
	if (!s->live)
		memory_check_opening(s);
	else if (!live)
		followed(s, record);
	if (!live || !s->live)
		return;
	if (s->applied.code == ERR_OK && (record->kind == REC_ACCESS || record->kind == REC_TYPE))
		tell_changed(s, record);
	FEATURES_CALL(s, applied, s, record, &s->applied);
	confirm_applied(s, record, &s->applied);
}

static void on_salvaged(void *ctx, log_readable *readable, void *readable_ctx)
{
	struct shard *s = shard_of(ctx);
	char text[256];
	const struct losses cost =
		tasks_salvaged(s->tasks, readable, readable_ctx, dates_resume(schedules_dates(s->state.schedules), 1, s->clock.date_ms));
	losses_print(&cost, text);
	if (s->history)
		history_lost_all(s->history);
	shard_note(s, SHARD_ERROR, "log", "loss",
		   "%s: the changes in the lost log entries are undone; tasks that were set aside are dead letters of class DAMAGED", text);
}

/* 0 has the log make the checkpoint in the loop, without a second process. */
static uint64_t on_checkpoint_size(void *ctx)
{
	uint64_t bytes = parts_checkpoint_size(ctx);
	return memory_allows_fork(shard_of(ctx), bytes) ? bytes : 0;
}

static void on_history_note(void *ctx, const char *event, const char *text)
{
	shard_note(ctx, SHARD_WARN, "history", event, "%s", text);
}

static void on_replaying(void *ctx, struct log *log)
{
	struct shard *s = shard_of(ctx);
	const struct history_config config = { .io = s->io, .tasks = s->tasks, .types = s->state.type_index,
					       .dates = schedules_dates(s->state.schedules), .size_max = s->config.history_max,
					       .success_ms = s->config.history_ms, .failure_ms = s->config.failure_history_ms,
					       .memory_cap = s->config.memory_cap, .disk_margin = s->config.segment_bytes,
					       .is_alone = !s->config.cluster, .ctx = s, .note = on_history_note };
	queue_bytes_complete(s->tasks, log);
	archive_set_defaults(s->tasks, s->config.history_ms, s->config.failure_history_ms);
	s->history = s->config.history_max > 0 ? history_load(&config, log) : NULL;
}

static bool on_checkpoint_ready(void *ctx, uint64_t index)
{
	struct shard *s = shard_of(ctx);
	if (!s->history)
		return true;
	if (!s->log) /* it is still opening, so there are no turns in which the history could run */
		history_catch_up(s->history, index);
	return history_covers(s->history, index);
}

static void on_fetched(void *ctx, uint64_t addr)
{
	struct shard *s = shard_of(ctx);
	if (s->log) /* until then only the history reads */
		FEATURES_CALL(s, fetched, s, addr);
}

static void on_fatal(void *ctx, const char *what, int errno_value)
{
	struct shard *s = shard_of(ctx);
	bool fatal_returned = true;
	if (s->config.fatal)
		s->config.fatal(s->config.ctx, what, errno_value);
	ENSURE(!fatal_returned); /* going on would confirm what is not stored */
}

static void on_log_note(void *ctx, const char *line)
{
	static const char routine[] = "checkpoint at"; /* an event has a budget of lines: these must not use up that of the rare ones */
	static const char scrub[] = "scrub: ";
	if (strncmp(line, scrub, sizeof scrub - 1) == 0)
		shard_note(shard_of(ctx), SHARD_ERROR, "log", "scrub", "%s", line + sizeof scrub - 1);
	else
		shard_note(shard_of(ctx), SHARD_INFO, "log", strncmp(line, routine, sizeof routine - 1) == 0 ? "routine" : "note", "%s", line);
}

/* ---- callbacks of the task machine ---- */

static void on_signal(void *ctx, struct holder *holder, const struct signal_item *item)
{
	struct session *session = tasks_holder_ctx(holder);
	struct conn *c = session ? session->conn : NULL;
	bool known = item->code == ERR_STALE_LEASE; /* its holder was away when it was lost */
	if (item->signal == SIGNAL_LEASE_LOST && !known && sys_event_wanted(ctx, "lease.lost")) {
		struct sys_text worker;
		sys_event(ctx, "lease.lost", "\"task\":%llu,\"attempt\":%u,\"worker\":\"%s\",\"code\":\"%s\"",
			  (unsigned long long)item->ref.task, item->ref.attempt,
			  sys_quote(&worker, session ? span_str(session->client) : tasks_holder_name(holder)), err_name(item->code));
	}
	if (!c || c->closing || (item->signal == SIGNAL_POSTPONED && !(session->features & FEATURE_LATER_VALUES)))
		return;
	buf_append(&traffic_of(c)->signals, item, sizeof *item);
	conn_touch(c);
}

/* ---- open ---- */

#define DEFAULT(field, value)              \
	do {                               \
		if (k->field == 0)         \
			k->field = (value); \
	} while (0)

static void fill_defaults(struct shard_config *k)
{
	if (!k->node)
		k->node = "hillock";
	if (!k->broker)
		k->broker = "hillockd " HILLOCK_VERSION;
	DEFAULT(conns_max, DEFAULT_CONNS_MAX);
	DEFAULT(sessions_max, k->conns_max * 2);
	DEFAULT(memory_max, DEFAULT_MEMORY_MAX);
	DEFAULT(out_buffer_soft, DEFAULT_OUT_BUFFER_SOFT);
	DEFAULT(out_buffer_max, DEFAULT_OUT_BUFFER_MAX);
	DEFAULT(handshake_ms, LIMIT_HANDSHAKE_MS);
	DEFAULT(handshakes_max, DEFAULT_HANDSHAKES_MAX);
	DEFAULT(address_conns_max, DEFAULT_ADDRESS_CONNS_MAX);
	DEFAULT(address_rate, DEFAULT_ADDRESS_RATE);
	DEFAULT(address_burst, DEFAULT_ADDRESS_BURST);
	DEFAULT(login_failures_max, DEFAULT_LOGIN_FAILURES_MAX);
	DEFAULT(login_penalty_max_ms, DEFAULT_LOGIN_PENALTY_MAX_MS);
	DEFAULT(frame_ms, DEFAULT_FRAME_MS);
	DEFAULT(heartbeat_ms, DEFAULT_HEARTBEAT_MS);
	DEFAULT(grace_ms, DEFAULT_GRACE_MS);
	if (k->lease_ms == 0 && k->tasks.defaults.lease_ms > 0)
		k->lease_ms = (uint32_t)MIN_OF(k->tasks.defaults.lease_ms, (int64_t)UINT32_MAX);
	DEFAULT(lease_ms, 30000);
	DEFAULT(payload_max, LIMIT_PAYLOAD_BYTES);
	DEFAULT(frame_payload_max, LIMIT_FRAME_PAYLOAD);
	DEFAULT(producer_window, LIMIT_PRODUCER_WINDOW);
	DEFAULT(watches_max, DEFAULT_WATCHES_MAX);
	DEFAULT(stop_retry_ms, 1000);
	DEFAULT(stop_ms, DEFAULT_STOP_MS);
	DEFAULT(access_token_ms, DEFAULT_ACCESS_TOKEN_MS);
	DEFAULT(segment_bytes, DEFAULT_SEGMENT_BYTES);
	DEFAULT(batch_bytes, LIMIT_BATCH_BYTES);
	DEFAULT(cache_bytes, DEFAULT_CACHE_BYTES);
	DEFAULT(reserve_segments, DEFAULT_RESERVE_SEGMENTS);
	DEFAULT(task_blob_above, k->blob_above ? k->blob_above : MIN_OF((uint32_t)DEFAULT_TASK_BLOB_ABOVE, k->payload_max));
	DEFAULT(blob_above, DEFAULT_BLOB_ABOVE);
	DEFAULT(blob_max, DEFAULT_BLOB_MAX);
	DEFAULT(blob_memory, DEFAULT_BLOB_MEMORY);
	DEFAULT(blob_grace_ms, DEFAULT_BLOB_GRACE_MS);
	DEFAULT(blob_uploads, DEFAULT_BLOB_UPLOADS);
	DEFAULT(blob_session_uploads, DEFAULT_BLOB_SESSION_UPLOADS);
	k->blob_memory = MAX_OF(k->blob_memory, 4 * (uint64_t)LIMIT_BLOB_CHUNK);
}

static enum err open_log(struct shard *s, char text[256])
{
	const struct shard_config *k = &s->config;
	struct log_config config = {
		.io = s->io,
		.segment_bytes = k->segment_bytes,
		.batch_bytes = k->batch_bytes,
		.cache_bytes = k->cache_bytes,
		.reserve_segments = k->reserve_segments,
		.node_name = k->node,
		.create = k->create,
		.accept_loss = k->accept_loss,
		.group = k->cluster ? k->cluster->group : NULL,
		.image_above = k->image_above,
		.apply = on_apply,
		.salvaged = on_salvaged,
		.replaying = on_replaying,
		.checkpoint_ready = on_checkpoint_ready,
		.fetched = on_fetched,
		.fatal = on_fatal,
		.note = on_log_note,
	};
	state_attach(&s->state, &config);
	config.checkpoint_size = on_checkpoint_size;
	memory_begin_opening(s);
	enum err e = log_open(&config, &s->log, text);
	if (e != ERR_OK)
		return e;
	log_scrub(s->log, k->scrub_rate);
	if (s->history)
		history_start(s->history);
	/* A checkpoint that was copied from another member may need a later format than the identity file has. */
	int res = s->state.format > LOG_FORMAT ? log_raise_format(s->log, s->state.format) : 0;
	if (res < 0)
		(void)snprintf(text, 256, "cannot write the file \"identity\": %s", strerror(-res));
	return res == 0 ? ERR_OK : res == -ENOSPC || res == -EDQUOT ? ERR_DISK_FULL : ERR_IO;
}

/* A directory from `hillock restore --only` must never serve as the store that it was copied from. */
static enum err open_cell(struct shard *s, char text[256])
{
	struct cells *cells = s->state.cells;
	cells->name = s->config.cell ? s->config.cell : "";
	cells->owners = s->config.cell_owners;
	enum err e = copy_file_read(s->io, &cells->file, text);
	if (e == ERR_NOT_FOUND)
		return open_log(s, text);
	if (e == ERR_OK && cells->file.ready)
		e = open_log(s, text);
	if (e != ERR_OK || (cells->file.ready && cells->copy == cells->file.id))
		return e;
	(void)snprintf(text, 256, "this directory was restored for namespace \"%s\" only; %s", cells->file.vnet,
		       cells->file.ready ? "its log is not that of the backup" : "run hillockd recover on it first");
	return ERR_FOREIGN;
}

static bool may_write(void *ctx, uint32_t format)
{
	return shard_may_write(ctx, format);
}

/* A turn reads the clock once, and may then handle requests that were sent later. That reading is also cut to a whole millisecond, and so
 * was the wall clock from which the log's time has started. */
static uint64_t lag_ms(void *ctx)
{
	enum { ROUNDING_MS = 2 };
	const struct shard *s = ctx;
	return io_now_ns(s->io) / 1000000 - s->clock.now_ms + ROUNDING_MS;
}

static void open_tasks(struct shard *s)
{
	struct tasks_config config = s->config.tasks;
	s->io->v->random(s->io, &config.seed, sizeof config.seed);
	config.hooks = (struct tasks_hooks){ .ctx = s, .signal = on_signal, .may_write = may_write, .lag_ms = lag_ms };
	FEATURES_CALL(s, hooks, &config.hooks);
	config.limbo_ms = s->config.grace_ms;
	config.frozen_leader_ms = s->config.cluster ? 3 * (uint64_t)s->config.heartbeat_ms : 0;
	state_open(&s->state, &config);
	access_use_providers(s->state.access, s->config.providers);
	s->tasks = s->state.tasks;
	s->audit = audit_new(s, s->io);
}

static void shard_free(struct shard *s)
{
	s->live = false;
	conns_free(s);
	sessions_free(s);
	if (s->audit)
		audit_free(s->audit);
	s->audit = NULL;
	if (s->log)
		log_close(s->log);
	s->log = NULL;
	FEATURES_CALL(s, close, s);
	history_free(s->history);
	tls_ctx_unref(s->tls.ctx);
	free(s->tls.room);
	buf_free(&s->conns.spare_in);
	if (s->tasks)
		state_free(&s->state);
	confirms_free(s);
	tenants_free(s);
	map64_free(&s->memory.by_vnet, NULL);
	door_free(s->door);
	free(s->quota.hash); /* empty: the sessions are gone */
	free(s);
}

void shard_set_tls(struct shard *s, struct tls_ctx *tls)
{
	tls_ctx_unref(s->tls.ctx);
	s->tls.ctx = tls_ctx_ref(tls);
	if (!s->tls.room)
		s->tls.room = zalloc(TLS_RECORD_BYTES);
	conn_tls_reloaded(s);
}

void shard_set_limits(struct shard *s, const struct shard_config *k)
{
	struct shard_config *c = &s->config;
	/* begin generated: reloaded settings (tools/generate.py) */
	c->metrics_queues = k->metrics_queues;
	c->audit_stderr = k->audit_stderr;
	c->access_token_ms = k->access_token_ms;
	c->principal_sessions_max = k->principal_sessions_max;
	c->principal_entries_max = k->principal_entries_max;
	c->principal_subscriptions_max = k->principal_subscriptions_max;
	c->principal_bytes_rate = k->principal_bytes_rate;
	c->principal_frames_rate = k->principal_frames_rate;
	c->principal_queue_tasks_max = k->principal_queue_tasks_max;
	c->principal_queue_permille = k->principal_queue_permille;
	c->principal_stored_bytes_max = k->principal_stored_bytes_max;
	c->handshakes_max = k->handshakes_max;
	c->address_conns_max = k->address_conns_max;
	c->address_rate = k->address_rate;
	c->address_burst = k->address_burst;
	c->login_failures_max = k->login_failures_max;
	c->login_penalty_max_ms = k->login_penalty_max_ms;
	c->frame_ms = k->frame_ms;
	c->out_buffer_soft = k->out_buffer_soft;
	c->out_buffer_max = k->out_buffer_max;
	c->memory_max = k->memory_max;
	c->history_ms = k->history_ms;
	c->failure_history_ms = k->failure_history_ms;
	c->history_max = k->history_max;
	c->blob_store_max = k->blob_store_max;
	c->blob_principal_max = k->blob_principal_max;
	c->blob_grace_ms = k->blob_grace_ms;
	c->blob_uploads = k->blob_uploads;
	c->blob_session_uploads = k->blob_session_uploads;
	c->stop_ms = k->stop_ms;
	/* end generated */
	tasks_set_defaults(s->tasks, &k->tasks);
	archive_set_defaults(s->tasks, c->history_ms, c->failure_history_ms);
	if (s->history) {
		history_set_size_max(s->history, c->history_max);
		history_set_spans(s->history, c->history_ms, c->failure_history_ms);
	}
	s->permits_due = true; /* sessions keep the limits of their principals */
}

/* Before a shard exists and after its end, the connections of the I/O layer have no owner. */
static void *dead_accepted(void *owner, struct io_conn io, const char *peer, enum io_peer kind)
{
	(void)owner;
	(void)io;
	(void)peer;
	(void)kind;
	return NULL;
}

static void dead_received(void *owner, void *ctx, struct span bytes)
{
	(void)owner;
	(void)ctx;
	(void)bytes;
}

static void dead_sent(void *owner, void *ctx, int res)
{
	(void)owner;
	(void)ctx;
	(void)res;
}

static const struct io_net_events dead_events = {
	.accepted = dead_accepted, .received = dead_received, .sent = dead_sent, .closed = dead_sent,
};

void conns_disown(struct io *io)
{
	io->net = &dead_events;
	io->net_owner = NULL;
	io->net_prefetch = NULL;
}

enum err shard_listen(struct io *io, const char *url, uint16_t *port, char text[256])
{
	if (!io->net)
		conns_disown(io);
	int res = port ? io->v->listen(io, url, port) : io->v->listen_links(io, url);
	if (res == 0)
		return ERR_OK;
	(void)snprintf(text, 256, "cannot listen on %.180s: %s", url, strerror(-res));
	return res == -EADDRINUSE || res == -EADDRNOTAVAIL ? ERR_UNAVAILABLE : res == -ENOSPC ? ERR_DISK_FULL : ERR_INVALID_INPUT;
}

static enum err listen_all(struct shard *s, char text[256])
{
	for (uint32_t i = 0; i < s->config.listen_count; i++) {
		uint16_t port = 0;
		if (io_url_is_web(s->config.listen[i]))
			continue;
		if (!s->tls.ctx && strncmp(s->config.listen[i], "tls://", 6) == 0) {
			(void)snprintf(text, 256, "cannot listen on %.180s without a certificate", s->config.listen[i]);
			return ERR_INVALID_INPUT;
		}
		enum err e = shard_listen(s->io, s->config.listen[i], &port, text);
		if (e != ERR_OK)
			return e;
		if (s->config.ports_out)
			s->config.ports_out[i] = port;
	}
	s->config.listen = NULL;
	return ERR_OK;
}

static void compact_timer(struct shard *s, struct timer *t)
{
	struct log_stats stats;
	log_get_stats(s->log, &stats);
	s->compaction.again = s->compaction.again || stats.batches != s->compaction.batches || sparse_waits(s->tasks);
	s->compaction.dating = true;
	s->compaction.batches = stats.batches;
	s->compaction.reclaim_due = true;
	timer_set(s, t, s->clock.now_ms + COMPACT_MS);
}

/* Without room for it the store goes on as it is: the next start tries again. */
static void propose_secret(struct shard *s)
{
	uint8_t random[16];
	s->io->v->random(s->io, random, sizeof random);
	if (!tasks_propose_secret(s->tasks, s->log, random))
		shard_note(s, SHARD_ERROR, "tasks", "secret", "the log has no space for the store's secret; the next start tries again");
	hold_urgent(s);
	memset(random, 0, sizeof random);
}

/* A store with local blobs has the directory "blobs", also in a backup. Opening the local backend creates it, so ask before that. */
static bool blobs_are_elsewhere(const struct shard *s)
{
	struct blobs_stats stats;
	blobs_get_stats(tasks_blobs(s->tasks), &stats);
	return stats.blobs > 0 && s->io->v->size_of(s->io, "blobs") == -ENOENT;
}

enum err shard_lead(struct shard *s, char text[256])
{
	if (s->config.blobs_open && !blob_s3_built() && blobs_are_elsewhere(s)) {
		(void)snprintf(text, 256, "the blobs of this store are not in its data directory, and this hillockd was built without S3; "
			       "use a build with S3, or create the directory \"blobs\" there if you need none of them");
		return ERR_INVALID_INPUT;
	}

	const uint64_t blob_store = log_store(s->log) ^ s->state.cells->copy; /* each cell has its own keys in S3 */
	enum err e = s->config.blobs_open ? s->config.blobs_open(s->config.ctx, blob_store, &s->config.blobs, text) : ERR_OK;
	if (e != ERR_OK)
		return e;
	struct log_stats stats;
	log_get_stats(s->log, &stats);
	s->epoch = (uint32_t)stats.term;
	s->clock.stale = true;
	shard_time(s);
	if (!s->config.cluster)
		s->clock.wall_ms = dates_resume(schedules_dates(s->state.schedules), stats.time_ms, s->clock.date_ms);
	tasks_set_epoch(s->tasks, s->epoch, (uint32_t)stats.previous_term);
	tasks_begin(s->tasks, s->clock.wall_ms);
	if (!tasks_propose_rules(s->tasks, s->log))
		shard_note(s, SHARD_ERROR, "tasks", "settings", "the log has no space for the settings; the stored ones apply until it has");
	propose_secret(s);
	for (const struct feature *const *f = s->features; *f && e == ERR_OK; f++)
		e = (*f)->begin ? (*f)->begin(s, text) : ERR_OK;
	s->compaction.timer.fire = compact_timer;
	timer_set(s, &s->compaction.timer, s->clock.now_ms + COMPACT_MS);
	s->leads = s->compaction.dating = true;
	return e;
}

enum err shard_open_with(const struct shard_config *config, const struct feature *const *features, struct shard **out, char text[256])
{
	struct shard *s = zalloc(sizeof *s);
	s->config = *config;
	s->features = features;
	s->io = config->io;
	ENSURE(s->io != NULL);
	fill_defaults(&s->config);
	s->clock.stale = true;
	shard_time(s);
	s->clock.wall_ms = s->clock.date_ms; /* until the log says */
	s->door = door_new(s);
	conn_init(s);
	sessions_init(s);
	route_open(s);
	FEATURES_CALL(s, open, s);
	open_tasks(s);
	enum err e = open_cell(s, text);
	s->live = e == ERR_OK;
	if (e == ERR_OK && config->tls)
		shard_set_tls(s, config->tls);
	if (e == ERR_OK && !config->cluster)
		e = shard_lead(s, text);
	tasks_on_growth(s->tasks, NULL, NULL);
	if (e == ERR_OK && !config->cluster)
		e = listen_all(s, text);
	if (e != ERR_OK) {
		shard_free(s);
		return e;
	}
	*out = s;
	return ERR_OK;
}

void shard_close(struct shard *s)
{
	shard_free(s);
}

/* ---- stop ---- */

void shard_stop(struct shard *s)
{
	if (s->stop.stage != STOP_NOT)
		return;
	shard_time(s);
	sys_event(s, "broker.stopping", "\"node\":\"%s\"", s->config.node);
	s->stop.stage = STOP_DRAIN;
	s->stop.at_ms = s->clock.now_ms + s->config.stop_ms;
	tasks_hand_over(s->tasks, s->log, s->clock.wall_ms);
	if (!s->config.cluster)
		s->io->v->stop_listening(s->io);
	for (struct conn *c = s->conns.first; c; c = c->next) {
		if (c->closing)
			continue;
		confirm_encode(c);
		s->answer.kind = FRAME_GOODBYE;
		s->answer.goodbye = (struct msg_goodbye){ .code = ERR_UNAVAILABLE, .text = span_str("the broker is stopping"),
						       .retry_after_ms = s->config.stop_retry_ms };
		if (s->config.cluster)
			s->answer.goodbye = (struct msg_goodbye){ .code = ERR_UNAVAILABLE, .text = span_str("another node is taking over as leader"),
								  .nodes = s->config.cluster->nodes(c) };
		msg_encode(conn_out(c), &s->answer, 0, NULL, 0);
		conn_touch(c);
	}
}

/* One stage after the other; each waits for what the one before began. Clients that do not mind the goodbye keep the log
 * busy: when the time is over they are cut off, and what they had proposed is finished. */
static void stop_step(struct shard *s)
{
	if (s->stop.stage != STOP_NOT && s->clock.now_ms >= s->stop.at_ms && !s->stop.cut) {
		s->stop.cut = true;
		for (struct conn *c = s->conns.first; c; c = c->next)
			conn_abort(c, "the broker is stopping");
	}
	/* A checkpoint only shortens the next start, so neither a late stop nor the next leader waits for it. */
	bool checkpoints = !s->config.cluster && !s->stop.cut;
	bool (*busy)(const struct log *log) = checkpoints ? log_busy : log_has_unapplied;
	switch (s->stop.stage) {
	case STOP_NOT:
	case STOP_DONE:
		return;
	case STOP_DRAIN:
		if (!log_has_unapplied(s->log))
			tasks_hand_over(s->tasks, s->log, s->clock.wall_ms); /* the leases that earlier batches had no room for */
		if (busy(s->log) || s->pendings.count > 0)
			return;
		if (checkpoints)
			log_checkpoint_now(s->log);
		s->stop.stage = STOP_CHECKPOINT;
		return;
	case STOP_CHECKPOINT:
		if (busy(s->log))
			return;
		for (struct conn *c = s->conns.first; c; c = c->next)
			conn_close(c);
		s->stop.stage = STOP_CLOSE;
		return;
	case STOP_CLOSE:
		if (!s->conns.first && !busy(s->log))
			s->stop.stage = STOP_DONE;
		return;
	}
}

bool shard_is_open(const struct shard *s)
{
	return access_is_open(s->state.access);
}

bool shard_stopped(const struct shard *s)
{
	return s->stop.stage == STOP_DONE;
}

/* ---- the turn ---- */

uint64_t shard_rest(struct shard *s, uint64_t until_ns)
{
	s->clock.stale = true;
	if (s->more || (s->stop.stage == STOP_DONE && !s->config.cluster))
		return 0;
	uint64_t ms = wheel_next_ms(s);
	if (s->stop.stage != STOP_NOT)
		ms = MIN_OF(ms, s->clock.now_ms + 20);
	uint64_t log_ms = log_next_ms(s->log);
	uint64_t history_ms = s->history ? history_next_ms(s->history) : UINT64_MAX;
	ms = MIN_OF(ms, MIN_OF(log_ms, history_ms));
	if (s->idle)
		return MIN_OF(ms * 1000000, until_ns);
	ms = MIN_OF(ms, memory_retry_ms(s));
	for (const struct feature *const *f = s->features; *f; f++)
		if ((*f)->next_ms)
			ms = MIN_OF(ms, (*f)->next_ms(s));
	uint64_t due = tasks_next_ms(s->tasks); /* wall clock */
	if (due != UINT64_MAX)
		ms = MIN_OF(ms, due <= s->clock.wall_ms ? s->clock.now_ms : s->clock.now_ms + (due - s->clock.wall_ms));
	if (ms <= s->clock.now_ms && log_room(s->log) != LOG_ROOM_OK)
		ms = s->clock.now_ms + 5; /* what is due may find no room in the log, turn after turn */
	if (ms <= s->clock.now_ms)
		return 0;
	uint64_t ns = ms >= UINT64_MAX / 1000000 ? UINT64_MAX : ms * 1000000;
	if (s->hold.until_ns != 0)
		ns = MIN_OF(ns, s->hold.until_ns);
	uint64_t chores_ns = tenants_next_ns(s);
	return MIN_OF(MIN_OF(ns, chores_ns), until_ns);
}

/* Only the leader's clock is sure to be the time of the log. */
static void run_history(struct shard *s)
{
	if (s->history && history_run(s->history, s->clock.now_ms, s->leads ? s->clock.wall_ms : log_time_ms(s->log)))
		s->more = true;
}

/* Sparse segments come first, because they cost least. */
static void run_compaction(struct shard *s)
{
	if (!s->compaction.again) {
		const struct log_copy_budget budget = log_copy_budget(s->log);
		const bool has_memory = s->memory.level < (budget.urgent ? MEMORY_FULL : MEMORY_SHORT); /* each copied payload takes some */

		s->compaction.reclaim_due = false;
		if (budget.bytes == 0 || !has_memory)
			return;
		tasks_reclaim(s->tasks, budget, s->config.segment_bytes / 8);
	}

	const enum compacting state = tasks_compact(s->tasks, s->log);
	if (state == COMPACT_FREED)
		log_checkpoint_now(s->log);
	s->compaction.again = state == COMPACT_WAITS || state == COMPACT_MORE;
	s->more = s->more || state == COMPACT_MORE || state == COMPACT_FREED;
}

/* The turn of one that is idle. */
static void follow(struct shard *s)
{
	log_drive(s->log);
	log_flush(s->log, s->clock.wall_ms, false);
	if (s->permits_due || s->logins_ended)
		permits_run(s);
	s->more = conn_tls_run(s);
	memory_look(s);
	if (!s->leads) {
		conn_retry_paused(s);
		tenants_run(s);
	}
	run_history(s);
	conn_flush_dirty(s);
	audit_run(s);
}

void shard_turn_until(struct shard *s, uint64_t until_ns)
{
	(void)io_reap(s->io, shard_rest(s, until_ns));
	shard_work(s);
}

void shard_work(struct shard *s)
{
	shard_time(s);
	s->counters.turns_total++;
	wheel_run(s);
	log_set_checkpoint_growth(s->log, tasks_checkpoint_growth(s->tasks));
	limit_count_open_files(s);
	if (s->idle) {
		follow(s);
		return;
	}
	if (tasks_next_ms(s->tasks) <= s->clock.wall_ms)
		tasks_tick(s->tasks, s->log, s->clock.wall_ms);
	FEATURES_CALL(s, due, s);

	log_drive(s->log);              /* what is durable is applied and answered */
	if (s->permits_due || s->logins_ended)
		permits_run(s);
	hold_head_start(s);
	s->more = conn_tls_run(s);
	memory_look(s);
	if (s->conns.paused.first && memory_may_retry(s))
		conn_retry_paused(s);
	if ((s->compaction.again || s->compaction.reclaim_due) && s->stop.stage == STOP_NOT)
		run_compaction(s);
	if (s->compaction.dating && s->stop.stage == STOP_NOT) {
		enum compacting state = tasks_date(s->tasks, s->log);
		s->compaction.dating = state != COMPACT_REST;
		s->more = s->more || state == COMPACT_MORE;
	}
	for (const struct feature *const *f = s->features; *f; f++)
		s->more = ((*f)->run && (*f)->run(s)) || s->more;
	tenants_run(s);
	run_history(s);
	stop_step(s);
	hold_or_flush(s);               /* in front of the sends */
	conn_flush_dirty(s);
	audit_run(s);
	if (s->conns.buffer_bytes > s->config.memory_max + s->config.memory_max / 8)
		conn_shed(s);
	hold_or_flush(s);
}

/* ---- looking ---- */

struct tasks *shard_tasks(struct shard *s) { return s->tasks; }
struct log *shard_log(struct shard *s) { return s->log; }

void shard_counters_get(const struct shard *s, struct shard_counters *out)
{
	*out = s->counters;
	out->buffer_bytes = s->conns.buffer_bytes;
	FEATURES_CALL(s, count, s, out);
}
