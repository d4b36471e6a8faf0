/* broker/admin/admin_worker.c: what an operator sees of single sessions and does to them: no new work, a request to stop, the end. In the
 * flow: frame -> ROUTE -> REPLY.
 *
 * 1. A session is meant by the name of its client, or by its number in hexadecimal; the answer counts those it was done to.
 * 2. Nobody ends its own session so: the answer would go nowhere.
 * 3. An HTTP worker stands for the sessions that poll for it. In lists, HTTP workers follow the sessions. */
#include "admin.h"
#include "admin_permit.h"
#include "broker/lookup/task_lookup.h"
#include "broker/session/door/admission.h"
#include "broker/work/block.h"
#include "broker/calls/binding.h"
#include "broker/calls/call.h"

#include "wire/base/params.h"
#include "wire/msg/detached.h"

enum { LEASES_SHOWN = 256, ENTRIES_BYTES = 512 << 10, LIST_MAX = 1000, REPLY_BYTES = 768 << 10 };
enum { BLOCK_TESTS_MAX = 32 * BLOCKS_MAX }; /* for one page of the list, in which each worker is compared with each block */
#define HTTP_CURSOR (1ull << 32) /* a cursor below this is a session's slot. From here on it is the serial of an HTTP worker */

static void describe_kick(struct span reason, char why[128])
{
	(void)snprintf(why, 128, "disconnected by an operator%s%.*s", reason.len ? ": " : "", (int)MIN_OF(reason.len, 98u),
		       reason.len ? (const char *)reason.data : "");
}

static void kick(struct shard *s, struct session *session, struct span reason)
{
	char why[128];
	struct conn *c = session->conn;
	shard_note(s, SHARD_INFO, "session", "kicked", "client=%s why=%.*s", session->client, (int)MIN_OF(reason.len, 200u),
		   reason.len ? (const char *)reason.data : "");
	describe_kick(reason, why);
	session_lost(session, "%s", why);
	if (!c || c->closing) {
		session_end(s, session);
		return;
	}
	confirm_encode(c);
	session_end(s, session);
	s->answer.kind = FRAME_GOODBYE;
	s->answer.goodbye = (struct msg_goodbye){ .code = ERR_CANCELLED, .text = reason, .retry_after_ms = s->config.stop_retry_ms };
	msg_encode(conn_out(c), &s->answer, 0, NULL, 0);
	conn_close(c);
}

static struct session *session_of_http(const struct http_worker *w, const struct session *except)
{
	EACH_HTTP_POLLER(p, w)
		if (p->session && p->session != except)
			return p->session;
	return NULL;
}

/* The worker may be freed. Without a name of its own it stands for any number of processes, so those keep their leases. */
static void kick_http(const struct session *caller, struct http_worker *w, struct span reason)
{
	struct shard *s = caller->shard;
	const uint64_t key = w->key;
	char why[128];
	describe_kick(reason, why);
	if (!w->is_restored && strcmp(w->name, HTTP_WORKER_DEFAULT_NAME) != 0)
		http_worker_end_leases(s, w, why);

	for (struct session *session; w && (session = session_of_http(w, caller)); w = ids_get(&s->work->http.by_key, key))
		kick(s, session, reason);
	if (w)
		http_worker_forget(s, w);
}

static void drain_http(struct http_worker *w, enum signal_kind signal)
{
	http_worker_drain(w);
	EACH_HTTP_POLLER(p, w)
		if (p->session)
			serve_drain(p->session, signal);
}

/* Its first one from this cursor on, or NULL. */
static struct http_worker *http_worker_from(struct shard *s, uint64_t cursor)
{
	EACH_HTTP_WORKER(w, s) {
		shard_looks(s, 1);
		if (HTTP_CURSOR + w->serial >= cursor)
			return w;
	}
	return NULL;
}

/* The credit of a session's registrations is one pool, so each has a copy of it. */
static uint32_t open_polls(const struct http_poller *p)
{
	return p->session && p->session->consumers ? p->session->consumers->credit : 0;
}

/* ---- one of them, shown ---- */

struct shown {
	struct worker_entry_info entries[LIMIT_SESSION_ENTRIES];
	struct worker_lease_info leases[LEASES_SHOWN];
	uint64_t tasks[LEASES_SHOWN];
	uint32_t queues[LEASES_SHOWN];
	size_t ends[LIMIT_SESSION_ENTRIES + 1];
	struct buf params;
	uint32_t entry_count;
	size_t entry_bytes;
};

/* Those of the first `held` in x->tasks that the caller may see. */
static uint32_t fill_leases(const struct session *caller, uint32_t held, struct shown *x)
{
	uint32_t count = 0;
	for (uint32_t i = 0; i < held; i++) {
		struct found_task task;
		if (task_lookup(caller, NULL, x->tasks[i], ACCESS_SEE, &task, NULL) != ERR_OK)
			continue;
		x->queues[count] = task.view.queue;
		x->leases[count++] = (struct worker_lease_info){ task.id, task.view.acquired, vnet_short(task.queue), task.view.state == TASK_STARTED };
	}
	return count;
}

/* Returns NULL if no more fit. */
static struct worker_entry_info *add_entry(struct shown *x, const struct dir_line *line, uint32_t credit, uint32_t queue,
					   uint32_t lease_count)
{
	if (x->entry_count == COUNT_OF(x->entries) || x->entry_bytes >= ENTRIES_BYTES)
		return NULL;

	const uint32_t at = x->entry_count++;
	params_print(line->params, &x->params);
	x->ends[at + 1] = x->params.len;
	x->entry_bytes += line->bytes + (x->params.len - x->ends[at]);
	x->entries[at] = (struct worker_entry_info){
		.entry = { .id = line->id, .service = line->service, .by_queue = line->by_queue, .credit = credit, .capacity = line->capacity,
			   .cost = line->cost, .vnets = line->vnets, .hot = line_hot(line), .vnet_count = line->vnet_count,
			   .hot_count = line->hot_count } };
	for (uint32_t i = 0; i < lease_count; i++)
		x->entries[at].tasks += queue == x->queues[i];
	return &x->entries[at];
}

/* Only now, because x->params has moved while it grew. */
static void set_params(struct shown *x)
{
	for (uint32_t i = 0; i < x->entry_count; i++)
		x->entries[i].entry.params = span_sub(buf_span(&x->params), x->ends[i], x->ends[i + 1] - x->ends[i]);
}

/* As many as fit. */
static uint32_t fill_entries(const struct session *session, struct shown *x, uint32_t lease_count)
{
	for (const struct dir_entry *e = session->entries; e; e = e->session_next) {
		const struct consumer *of = session->consumers;
		while (of && of->entry != e->line->id)
			of = of->session_next;

		struct worker_entry_info *info = add_entry(x, e->line, of ? of->credit : 0, of ? of->queue : 0, lease_count);
		if (!info)
			break;
		info->calls = e->in_flight;
	}
	set_params(x);
	return x->entry_count;
}

static bool is_same_offer(const struct dir_line *a, const struct dir_line *b)
{
	return a->by_queue == b->by_queue && span_eq(a->service, b->service) && span_eq(a->params, b->params);
}

/* What it has asked for at several gateways is shown once. */
static void fill_http_entries(const struct session *caller, const struct http_worker *w, struct shown *x, uint32_t lease_count)
{
	struct shard *s = caller->shard;
	const struct dir_line *shown[LIMIT_SESSION_ENTRIES];
	EACH_HTTP_POLLER(p, w) {
		for (uint32_t i = 0; i < p->line_count; i++) {
			const struct dir_line *line = p->lines[i];
			uint32_t at = 0;
			while (at < x->entry_count && !is_same_offer(shown[at], line))
				at++;
			shard_looks(s, at + 1);

			struct vnet_name room;
			const uint32_t queue = tasks_queue_find(s->tasks, vnet_full(caller, types_resolve(s->state.types, line->service), &room));
			if (at == x->entry_count && !add_entry(x, line, 0, queue, lease_count))
				continue;
			shown[at] = line;
			x->entries[at].entry.id = at + 1;
			x->entries[at].entry.credit += open_polls(p);
		}
	}
	set_params(x);
}

static void put_http_worker(const struct session *caller, const struct http_worker *w, struct buf *out)
{
	struct shard *s = caller->shard;
	struct shown *x = zalloc(sizeof *x);
	struct buf tasks = { 0 };
	const uint32_t leased = http_worker_tasks(s, w, &tasks), listed = MIN_OF(leased, (uint32_t)LEASES_SHOWN);
	if (listed > 0)
		memcpy(x->tasks, tasks.data, listed * sizeof *x->tasks);

	const uint32_t leases = fill_leases(caller, listed, x);
	fill_http_entries(caller, w, x, leases);

	const struct worker_show show = {
		.name = span_str(w->name), .address = span_str(w->address), .release = span_str("HTTP"), .vnet = span_str(w->vnet),
		.process.host = span_str(w->host), .session = w->number, .connected_ms = shard_date(s, w->since_ms),
		.draining = http_worker_is_drained(w), .blocked = block_fits_http(s, w), .entries_total = x->entry_count, .leased = leased,
		.delivered_total = w->counts.delivered, .completed_total = w->counts.completed, .failed_total = w->counts.failed,
		.returned_total = w->counts.returned,
		.entries = x->entries, .entry_count = x->entry_count, .leases = x->leases, .lease_count = leases,
	};
	worker_show_encode(out, &show);
	buf_free(&tasks);
	buf_free(&x->params);
	free(x);
}

static void put_worker(const struct session *caller, const struct session *session, struct buf *out)
{
	struct shard *s = caller->shard;
	struct shown *x = zalloc(sizeof *x);
	const struct session_counts *counts = &session->counts;
	const uint32_t held = session->holder ? tasks_holder_list(session->holder, x->tasks, LEASES_SHOWN) : 0;
	uint32_t leases = fill_leases(caller, held, x), entries = fill_entries(session, x, leases);
	const struct worker_show show = {
		.name = span_str(session->client), .address = span_str(session->conn ? door_peer(session->conn) : ""),
		.identity = span_str(session->identity), .release = span_str(session_release(session)), .vnet = span_str(session->vnet),
		.process = session_process(session),
		.session = session->number, .connected_ms = shard_date(s, session->connected_wall_ms), .away = session->conn == NULL,
		.draining = session->draining, .stuck = session->stuck, .blocked = block_fits(session), .entries_total = session->entry_count,
		.leased = session->holder ? tasks_holder_leases(session->holder) : 0, .calls = calls_held(session),
		.calls_made = session->errands->call_count, .delivered_total = counts->delivered, .completed_total = counts->completed,
		.failed_total = counts->failed, .returned_total = counts->returned, .calls_total = counts->calls,
		.entries = x->entries, .entry_count = entries, .leases = x->leases, .lease_count = leases,
	};
	worker_show_encode(out, &show);
	buf_free(&x->params);
	free(x);
}

static bool is_shown(const struct conn *c, const struct session *worker, struct span name)
{
	return worker && worker_is_selected(c->session, worker, name) && permit_worker(c->session, ACCESS_MONITOR, worker);
}

/* The cursor of the first one that is meant from `cursor` on, or UINT64_MAX. */
static uint64_t next_shown(const struct conn *c, uint64_t cursor, struct span name)
{
	struct shard *s = c->s;
	for (; cursor < s->sessions.slot_count; cursor++)
		if (is_shown(c, s->sessions.slots[cursor], name))
			return cursor;

	for (const struct http_worker *w = http_worker_from(s, cursor); w; w = http_worker_at(w->node.next))
		if (http_worker_is_selected(c->session, w, name) && permit_http_worker(c->session, ACCESS_MONITOR, w))
			return HTTP_CURSOR + w->serial;
	return UINT64_MAX;
}

/* The next one that is meant: one fills a REPLY. */
static enum err show(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct shard *s = c->s;
	struct buf bytes = { NULL, 0, 0 };
	const uint64_t at = next_shown(c, m->cursor, m->name);
	if (at == UINT64_MAX) {
		if (m->cursor == 0)
			admin_not_found(c, correlation, "worker", m->name);
		else
			admin_reply(c, correlation, ERR_OK, "", 0);
		return ERR_OK;
	}

	if (at < HTTP_CURSOR)
		put_worker(c->session, s->sessions.slots[at], &bytes);
	else
		put_http_worker(c->session, http_worker_from(s, at), &bytes);

	const uint64_t next = next_shown(c, at + 1, m->name);
	const struct span spec = buf_span(&bytes);
	s->answer.kind = FRAME_REPLY;
	s->answer.reply = (struct msg_reply){ .count = 1, .next = next == UINT64_MAX ? 0 : next, .specs = &spec, .spec_count = 1 };
	msg_encode(conn_out(c), &s->answer, correlation, NULL, 0);
	conn_touch(c);
	buf_free(&bytes);
	return ERR_OK;
}

static void fill_worker(const struct session *session, struct worker_info *out)
{
	*out = (struct worker_info){
		.name = span_str(session->client),
		.address = span_str(session->conn ? door_peer(session->conn) : ""),
		.leased = session->holder ? tasks_holder_leases(session->holder) : 0,
		.connected_ms = shard_date(session->shard, session->connected_wall_ms),
		.session = session->number,
		.vnet = span_str(session->vnet),
		.calls = calls_held(session),
		.away = session->conn == NULL,
		.draining = session->draining,
		.stuck = session->stuck,
		.blocked = block_fits(session),
		.process = session_process(session),
	};
	for (const struct consumer *x = session->consumers; x; x = x->session_next) {
		out->credit += x->credit;
		if (out->entry_count < COUNT_OF(out->entries))
			out->entries[out->entry_count++] = x->line->service;
	}
}

static void fill_http_worker(struct shard *s, const struct http_worker *w, struct worker_info *out)
{
	*out = (struct worker_info){
		.name = span_str(w->name),
		.address = span_str(w->address),
		.leased = http_worker_tasks(s, w, NULL),
		.connected_ms = shard_date(s, w->since_ms),
		.session = w->number,
		.vnet = span_str(w->vnet),
		.draining = http_worker_is_drained(w),
		.blocked = block_fits_http(s, w),
		.process.host = span_str(w->host),
	};
	EACH_HTTP_POLLER(p, w) {
		out->credit += open_polls(p);
		for (uint32_t i = 0; i < p->line_count && out->entry_count < COUNT_OF(out->entries); i++) {
			uint32_t at = 0;
			while (at < out->entry_count && !span_eq(out->entries[at], p->lines[i]->service))
				at++;
			shard_looks(s, at + 1);
			if (at == out->entry_count)
				out->entries[out->entry_count++] = p->lines[i]->service;
		}
	}
}

static size_t bytes_of(const struct worker_info *info)
{
	size_t bytes = 256 + info->process.host.len + info->name.len + info->vnet.len;
	for (uint32_t i = 0; i < info->entry_count; i++)
		bytes += 16 + info->entries[i].len;
	return bytes;
}

/* The sessions of an HTTP worker are listed together, as one worker. */
static bool is_listed_for(const struct session *asker, const struct session *session)
{
	const bool is_worker = session && session->works && !http_worker_of(session);
	return is_worker && strcmp(session->vnet, asker->vnet) == 0 && permit_worker(asker, ACCESS_MONITOR, session);
}

static enum err list(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct shard *s = c->s;
	uint32_t limit = m->limit ? MIN_OF(m->limit, (uint32_t)LIST_MAX) : LIST_MAX, count = 0;
	uint32_t slot = (uint32_t)MIN_OF(m->cursor, (uint64_t)s->sessions.slot_count);
	const uint32_t examined_max = BLOCK_TESTS_MAX / (blocks_count(s->state.blocks) + 1);
	limit = MIN_OF(limit, examined_max);
	struct worker_info *infos = zalloc(sizeof *infos * limit);
	size_t bytes = 0;
	for (; slot < s->sessions.slot_count && count < limit && bytes < REPLY_BYTES; slot++) {
		const struct session *session = s->sessions.slots[slot];
		if (!is_listed_for(c->session, session))
			continue;
		fill_worker(session, &infos[count]);
		bytes += bytes_of(&infos[count++]);
	}

	/* An HTTP worker that is left out has also been compared with the blocks, so a page can end before it is full. */
	uint32_t examined = count;
	const struct http_worker *w = slot < s->sessions.slot_count ? NULL : http_worker_from(s, m->cursor);
	for (; w && count < limit && examined < examined_max && bytes < REPLY_BYTES; w = http_worker_at(w->node.next)) {
		shard_looks(s, 4);
		if (strcmp(w->vnet, c->session->vnet) != 0)
			continue;

		examined++;
		if (!http_worker_exists(s, w) || !permit_http_worker(c->session, ACCESS_MONITOR, w))
			continue;
		fill_http_worker(s, w, &infos[count]);
		bytes += bytes_of(&infos[count++]);
	}

	const uint64_t next = slot < s->sessions.slot_count ? slot : w ? HTTP_CURSOR + w->serial : 0;
	s->answer.kind = FRAME_REPLY;
	s->answer.reply = (struct msg_reply){ .count = count, .next = next, .workers = infos, .worker_count = count };
	msg_encode(conn_out(c), &s->answer, correlation, NULL, 0);
	conn_touch(c);
	free(infos);
	return ERR_OK;
}

enum err admin_worker(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct shard *s = c->s;
	uint64_t count = 0;
	if (m->verb == VERB_WORKER_LIST)
		return list(c, m, correlation);
	if (m->name.len == 0) {
		admin_not_found(c, correlation, "worker", m->name);
		return ERR_OK;
	}
	if (m->verb == VERB_WORKER_SHOW)
		return show(c, m, correlation);

	const enum signal_kind signal = m->verb == VERB_WORKER_STOP ? SIGNAL_STOP : SIGNAL_DRAIN;
	for (uint32_t i = 0; i < s->sessions.slot_count; i++) {
		struct session *session = s->sessions.slots[i];
		if (!session || session == c->session || !worker_is_selected(c->session, session, m->name))
			continue;
		count++;
		if (m->verb == VERB_WORKER_KICK)
			kick(s, session, m->text);
		else
			serve_drain(session, signal);
	}

	for (struct http_worker *w = http_worker_from(s, 0), *next; w; w = next) {
		next = http_worker_at(w->node.next);
		if (!http_worker_is_selected(c->session, w, m->name))
			continue;
		count++;
		if (m->verb == VERB_WORKER_KICK)
			kick_http(c->session, w, m->text);
		else
			drain_http(w, signal);
	}

	if (count == 0)
		admin_not_found(c, correlation, "worker", m->name);
	else
		admin_reply(c, correlation, ERR_OK, "", count);
	return ERR_OK;
}
