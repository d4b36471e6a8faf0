/* broker/admin/admin_steps.c: see admin_steps.h. The lease of a task is all that its worker needs to use the journal. */
#include "admin_steps.h"

#include "broker/permit/blob.h"
#include "broker/refusals/refuse.h"
#include "broker/session/permit.h"
#include "broker/session/quota.h"
#include "broker/state/types.h"
#include "broker/tasks/dedup/dedup.h"
#include "broker/tasks/steps/steps.h"
#include "task_search.h"
#include "wire/msg/step_fold.h"

enum { PAGE_BYTES = LIMIT_STEP_REQUEST, READ_RETRIES = 256, RECORD_OVERHEAD = 4096, UNREACHED_LOG_MS = 10000 };

struct steps_request {
	struct conn *c;
	struct shard *s;
	const struct msg_request *m;
	uint32_t correlation;
	uint64_t task;
	struct steps_delivery delivery;  /* for the reply to a worker */
	struct steps_time_limits limits; /* the same */
	uint32_t due_below; /* as in struct steps_view */
	char text[256];
};

/* ERR_AGAIN holds the connection, so a disk that does not answer becomes an error. */
static enum err unreadable(struct steps_request *r, enum err e)
{
	if (e == ERR_AGAIN && r->c->traffic->retries < READ_RETRIES)
		return e;
	if (e == ERR_AGAIN || e == ERR_IO || e == ERR_RESOURCE_EXHAUSTED)
		return refuse_with(r->text, ERR_UNAVAILABLE, "the task cannot be read from the disk now; try again");
	return refuse_with(r->text, ERR_DAMAGED, "the journal of the task cannot be read: the log is damaged");
}

/* ERR_AGAIN: the next batch has room. With small segments, no batch may have room for a value that is within the protocol's limit. */
static enum err check_room(struct steps_request *r, size_t bytes)
{
	const size_t most = r->s->config.batch_bytes - RECORD_OVERHEAD;
	if (bytes <= most)
		return log_has_room(r->s, RECORD_OVERHEAD + bytes) ? ERR_OK : ERR_AGAIN;
	(void)snprintf(r->text, sizeof r->text, "the request has %zu bytes, and batch_size allows %zu; store large values as blobs", bytes, most);
	return ERR_TOO_BIG;
}

static void reply_applied(struct pending *p, const struct applied *applied, bool inbox)
{
	struct shard *s = p->conn->s;
	char text[256] = "";
	if (applied->code == ERR_WRONG_STATE)
		(void)snprintf(text, sizeof text, "%s", inbox ? "the task has just finished, or closed its inbox" : "the journal has new arrivals");
	else if (applied->code != ERR_OK)
		(void)snprintf(text, sizeof text, "%s", err_text(applied->code));
	else if (steps_warning(s->tasks, p->asked, inbox, text) && p->affected == 0) /* affected: it was over 80 % before */
		shard_note(s, SHARD_WARN, "steps", "limit", "%s", text);
	admin_reply(p->conn, p->correlation, (enum err)applied->code, text, inbox ? p->asked : applied->affected);
}

static void entries_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	(void)s;
	reply_applied(p, applied, false);
}

static void message_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	(void)s;
	reply_applied(p, applied, true);
}

static void begin_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	if (applied->code != ERR_OK || p->conn->gone || p->conn->closing) {
		reply_applied(p, applied, false);
		return;
	}

	const uint32_t code_version = steps_code_version(s->tasks, p->asked);
	const struct steps_time_limits limits = steps_time_limits(s->tasks, p->asked, s->clock.wall_ms);
	const bool has_more_to_tell = code_version > 0 || limits.fixed_left_ms > 0 || limits.silence_ms > 0;
	if (!has_more_to_tell) {
		reply_applied(p, applied, false);
		return;
	}

	s->answer.kind = FRAME_REPLY;
	s->answer.reply = (struct msg_reply){ .count = applied->affected, .code_version = code_version, .fixed_left_ms = limits.fixed_left_ms,
					      .silence_ms = limits.silence_ms, .extend_moves_lease = limits.extend_moves_lease };
	msg_encode(conn_out(p->conn), &s->answer, p->correlation, NULL, 0);
	conn_touch(p->conn);
}

static enum err reply_when_applied(struct steps_request *r, enum err e)
{
	const bool inbox = r->m->verb == VERB_TASK_SEND, begins = r->m->verb == VERB_TASK_JOURNAL;
	if (e == ERR_OK)
		confirm_push(r->s, &(struct pending){ .applied = inbox ? message_applied : begins ? begin_applied : entries_applied,
						      .origin = APPLIED_ADMIN, .records = 1,
						      .conn = r->c, .correlation = r->correlation, .asked = r->task,
						      .affected = steps_warning(r->s->tasks, r->task, inbox, r->text) });
	return e;
}

/* ---- workers ---- */

/* A handler in a child process has a session of its own, so the same principal counts as the holder. */
static enum err check_holder(struct steps_request *r)
{
	const struct task_ref ref = { r->task, r->m->attempt, r->m->epoch };
	struct holder *holder;
	enum err e = steps_holder(r->s->tasks, &ref, &holder, r->text);
	const struct session *worker = e == ERR_OK ? tasks_holder_ctx(holder) : NULL; /* a detached lease has none */
	if (e == ERR_OK && (!worker || worker->scope != r->c->session->scope))
		e = refuse_with(r->text, ERR_STALE_LEASE, "the lease of the task has ended");
	return e;
}

static enum err check_lease(struct steps_request *r)
{
	const enum err e = check_holder(r);
	if (e != ERR_OK)
		return e;

	steps_heard(r->s->tasks, r->task, r->s->clock.wall_ms);
	if (!r->m->asks_for_steps && !steps_admit_version(r->s->tasks, r->task, r->m->code_version, r->s->clock.wall_ms))
		return refuse_with(r->text, ERR_STALE_LEASE, "the lease of the task has ended, because a later version of the code has started it");
	return ERR_OK;
}

static enum err begin(struct steps_request *r)
{
	struct task_view view;
	struct log_record record;
	struct submit_record submitted;
	struct task_head head;
	enum err e = tasks_show(r->s->tasks, r->task, &view) ? log_fetch(r->s->log, view.addr, &record) : ERR_NOT_FOUND;
	if (e == ERR_OK)
		e = submit_record_open(&record, &submitted);
	if (e == ERR_OK)
		e = task_head_receive(submitted.head, &head, r->text);
	if (e != ERR_OK)
		return unreadable(r, e);
	const struct span vnet = vnet_of(tasks_queue_name(r->s->tasks, view.queue)), type = types_resolve(r->s->state.types, head.type);
	const uint64_t key = head.key.len > 0 ? steps_key(r->s->tasks, vnet, submitted.submitter, type, head.key) : 0;
	return reply_when_applied(r, steps_propose_begin(r->s->tasks, r->s->log, r->task, key, r->m->code_version, r->text));
}

static void reply_arrivals(struct steps_request *r)
{
	admin_reply(r->c, r->correlation, ERR_OK, "", steps_show(r->s->tasks, r->task).arrivals);
}

/* It is no heartbeat, because a library also sends it for a step that hangs. */
static enum err note_running(struct steps_request *r)
{
	const enum err e = check_holder(r);
	if (e == ERR_OK) {
		steps_set_running(r->s->tasks, r->task, r->m->running);
		reply_arrivals(r);
	}
	return e;
}

/* It is no heartbeat either, and nothing is written. */
static enum err note_unreached(struct steps_request *r)
{
	const struct span names = r->m->unreached;
	const uint8_t *end = memchr(names.data, '\n', names.len);
	const struct span finished = span_sub(names, 0, end ? (size_t)(end - names.data) : 0);
	const struct span started = span_sub(names, finished.len + 1, names.len - finished.len - 1);
	if (!step_name_ok(finished) || !step_name_ok(started))
		return refuse_with(r->text, ERR_INVALID_INPUT, "REQUEST.unreached must be the names of two steps, with a newline between them");

	const enum err e = check_holder(r);
	if (e != ERR_OK)
		return e;
	if (!steps_begun(r->s->tasks, r->task))
		return refuse_with(r->text, ERR_WRONG_STATE, "the task has not begun its steps");

	/* One deploy can affect every suspended task, so the log gets a sample. */
	struct task_view view;
	const bool is_known = tasks_show(r->s->tasks, r->task, &view);
	const uint64_t now_ms = r->s->clock.wall_ms, last_ms = is_known ? tasks_queue_unreached_steps(r->s->tasks, view.queue).last_ms : 0;
	if (steps_note_unreached(r->s->tasks, r->task, finished, now_ms) && now_ms / UNREACHED_LOG_MS != last_ms / UNREACHED_LOG_MS)
		shard_note(r->s, SHARD_WARN, "steps", "unreached", "task %llu starts the new step \"%.*s\", and has not reached its finished step "
			   "\"%.*s\"; if that was renamed, its effect happens twice", (unsigned long long)r->task,
			   (int)MIN_OF(started.len, 100u), (const char *)started.data, (int)MIN_OF(finished.len, 100u),
			   (const char *)finished.data);
	reply_arrivals(r);
	return ERR_OK;
}

static enum err note_orderly(struct steps_request *r)
{
	const enum err e = check_holder(r);
	if (e == ERR_OK) {
		steps_delivery_is_orderly(r->s->tasks, r->task);
		reply_arrivals(r);
	}
	return e;
}

static enum err next_round(struct steps_request *r, struct step entry)
{
	const struct next_round round = { entry, r->m->cursor, r->m->payload, r->m->code_version };
	const enum err e = steps_propose_continue(r->s->tasks, r->s->log, r->task, round, r->s->clock.wall_ms, r->text);
	if (e != ERR_EXISTS)
		return reply_when_applied(r, e);
	reply_arrivals(r);
	return ERR_OK;
}

static enum err record(struct steps_request *r)
{
	struct span rest = r->m->spec;
	if (r->m->unreached.len > 0 && rest.len == 0)
		return note_unreached(r);
	if (r->m->running.len > 0 && rest.len == 0)
		return note_running(r);
	if (r->m->orderly && rest.len == 0)
		return note_orderly(r);

	enum err e = check_lease(r);
	if (e == ERR_OK && r->m->asks_for_steps && rest.len == 0) {
		admin_reply(r->c, r->correlation, ERR_OK, "", steps_begun(r->s->tasks, r->task));
		return ERR_OK;
	}

	if (e == ERR_OK)
		e = check_room(r, rest.len + r->m->payload.len);
	for (struct step s; e == ERR_OK && !permit_all_blobs(r->c->session) && step_next(&rest, &s);)
		if (s.e.payload == PAYLOAD_BLOB && !permit_blob_refs(r->c->session, s.value, r->text))
			e = ERR_NOT_FOUND;
	if (e != ERR_OK)
		return e;

	struct step first;
	rest = r->m->spec;
	const bool is_alone = step_next(&rest, &first) && rest.len == 0;
	if (is_alone && first.e.kind == STEP_CONTINUE)
		return next_round(r, first);

	const uint64_t features = r->c->session->features;
	if (is_alone && first.e.kind == STEP_NONE && features & FEATURE_STEPS_4)
		return reply_when_applied(r, steps_propose_start_note(r->s->tasks, r->s->log, r->task, first.name, r->text));
	return reply_when_applied(r, steps_propose_put(r->s->tasks, r->s->log, r->task, r->m->spec, features, r->s->clock.wall_ms, r->text));
}

/* An older client would take the flags for a kind of payload. */
static uint8_t flags_for(const struct steps_request *r, const struct step *s)
{
	const uint64_t features = r->c->session->features;
	const bool is_displayed = r->m->attempt == 0 && r->m->for_display;
	const uint8_t known = features & FEATURE_STEPS_4 ? STEP_FLAGS : STEP_FLAG_FORCED | STEP_FLAG_COMPENSATION;
	return features & FEATURE_STEPS_3 || (is_displayed && features & FEATURE_REPAIRS) ? s->flags & known : 0;
}

/* The deadline of a Scheduled entry as a log time. The backoff of a step ends early if an operator has said so. */
static uint64_t deadline_of(const struct steps_request *r, const struct step_entry *e, uint64_t number)
{
	const bool is_due = e->kind == STEP_RUN && number < r->due_below;
	return is_due ? MIN_OF(e->ref, r->s->clock.wall_ms) : e->ref;
}

/* Times become dates, and deadlines the time that is left. */
static void prepare_for_client(const struct steps_request *r, struct buf *entries)
{
	const uint64_t now_ms = r->s->clock.wall_ms;
	struct span rest = buf_span(entries);
	uint8_t *at = entries->data;
	uint64_t number = r->m->cursor;
	for (struct step s; step_next(&rest, &s); at += step_size(&s), number++) {
		blob_grant_payload(r->c->session, s.e.payload, s.value);
		s.e.time_ms = shard_date(r->s, s.e.time_ms);
		if (s.e.state == TASK_SCHEDULED && s.e.ref != STEP_NO_DEADLINE)
			s.e.ref = MAX_OF(deadline_of(r, &s.e, number), now_ms) - now_ms;
		s.e.payload |= flags_for(r, &s);
		memcpy(at, &s.e, sizeof s.e);
	}
}

/* All times become dates, and values are cut. */
static void prepare_for_operator(const struct steps_request *r, struct buf *entries)
{
	struct buf shown = { NULL, 0, 0 };
	struct span rest = buf_span(entries);
	uint64_t number = r->m->cursor;
	for (struct step s; step_next(&rest, &s); number++) {
		s.e.time_ms = shard_date(r->s, s.e.time_ms);
		if (s.e.state == TASK_SCHEDULED && s.e.ref != STEP_NO_DEADLINE)
			s.e.ref = shard_date(r->s, deadline_of(r, &s.e, number));
		s.flags = flags_for(r, &s);
		s.value.len = MIN_OF(s.value.len, (size_t)STEP_SHOWN_BYTES);
		blob_grant_payload(r->c->session, s.e.payload, s.value);
		step_append(&shown, s);
	}
	buf_free(entries);
	*entries = shown;
}

static void append_start_note(const struct steps_request *r, struct buf *entries)
{
	const struct span name = steps_start_note(r->s->tasks, r->task);
	if (name.len > 0 && r->c->session->features & FEATURE_STEPS_4)
		step_append(entries, (struct step){ .name = name });
}

static void reply_page(struct steps_request *r, struct span page, uint32_t arrivals, uint32_t next)
{
	r->s->answer.kind = FRAME_REPLY;
	r->s->answer.reply = (struct msg_reply){ .count = arrivals, .next = next, .specs = &page, .spec_count = page.len > 0,
						 .code_version = steps_code_version(r->s->tasks, r->task), .cut_off = r->delivery.cut_off,
						 .cut_off_for_markers = r->delivery.cut_off_for_markers, .hand_backs = r->delivery.hand_backs,
						 .pass_step = r->delivery.pass_step, .fixed_left_ms = r->limits.fixed_left_ms,
						 .silence_ms = r->limits.silence_ms, .extend_moves_lease = r->limits.extend_moves_lease };
	msg_encode(conn_out(r->c), &r->s->answer, r->correlation, NULL, 0);
	conn_touch(r->c);
}

/* For a task that has no journal in memory. */
static enum err archived_journal(struct steps_request *r)
{
	struct task_search *search;
	struct found_task task;
	if (r->m->cursor > 0)
		return refuse_with(r->text, ERR_UNAVAILABLE, "the journal was removed while it was being read; try again");
	if (task_search_ids(r->c, &r->task, 1, ACCESS_SEE, BODIES_CUT, &search) == ERR_AGAIN)
		return ERR_AGAIN;

	const struct task_rows *rows = task_search_rows(search);
	const enum err e = task_lookup(r->c->session, rows, r->task, ACCESS_SEE, &task, r->text);
	const bool may_lack_steps = e == ERR_DAMAGED || (e == ERR_OK && !task.in_history && task_rows_are_damaged(rows));
	if (may_lack_steps)
		return refuse_with(r->text, ERR_DAMAGED, "a part of the history cannot be read");
	if (e != ERR_OK)
		return e;

	struct buf entries = { NULL, 0, 0 };
	struct span rest = task.in_history ? task.row.steps : span_of(NULL, 0);
	for (struct step s; step_next(&rest, &s);) {
		s.flags = flags_for(r, &s);
		step_append(&entries, s);
	}
	reply_page(r, buf_span(&entries), 0, 0);
	buf_free(&entries);
	return ERR_OK;
}

static enum err journal(struct steps_request *r)
{
	struct shard *s = r->s;
	struct found_task task;
	const bool by_worker = r->m->attempt > 0, by_operator = !by_worker && r->m->for_display;
	enum err e = by_worker ? check_lease(r) : task_lookup(r->c->session, NULL, r->task, ACCESS_SEE, &task, r->text);

	const bool is_not_in_memory = e == ERR_NOT_FOUND || (e == ERR_OK && steps_show(s->tasks, r->task).entries == 0);
	if (by_operator && is_not_in_memory)
		return archived_journal(r);
	if (e != ERR_OK)
		return e;

	if (by_worker && !steps_begun(s->tasks, r->task))
		return begin(r);
	if (by_worker && r->m->cursor == 0 && steps_unapplied(s->tasks, r->task)) /* an earlier attempt may have written it */
		return ERR_AGAIN;
	if (by_worker) {
		r->delivery = steps_delivery_reads(s->tasks, r->task, r->m->cursor);
		r->limits = steps_time_limits(s->tasks, r->task, s->clock.wall_ms);
	}

	struct buf entries = { NULL, 0, 0 };
	const struct steps_view view = steps_show(s->tasks, r->task);
	uint32_t next = (uint32_t)MIN_OF(r->m->cursor, (uint64_t)view.entries);
	r->due_below = view.due_below;
	e = steps_read(s->tasks, s->log, r->task, &next, PAGE_BYTES, &entries);
	if (e == ERR_OK) {
		(by_operator ? prepare_for_operator : prepare_for_client)(r, &entries);
		if (by_worker && next >= view.entries)
			append_start_note(r, &entries);
		reply_page(r, buf_span(&entries), view.arrivals, next < view.entries ? next : 0);
	}
	buf_free(&entries);
	return e == ERR_OK ? e : unreadable(r, e);
}

/* ---- senders ---- */

static enum err find_by_key(struct steps_request *r)
{
	const struct session *session = r->c->session;
	const struct span type = types_resolve(r->s->state.types, r->m->type);
	const struct span own = span_str(session->who.name), submitter = r->m->submitter.len > 0 ? r->m->submitter : own;
	const struct span vnet = span_str(session->vnet);
	const uint8_t kind = span_eq(submitter, span_str("local")) ? WHO_LOCAL : WHO_PRINCIPAL;
	if (r->m->type.len == 0 || (r->m->key.len == 0) == (r->m->unique_key.len == 0))
		return refuse_with(r->text, ERR_INVALID_INPUT,
				   "a message needs one task id, or the type of a task and either its idempotency key or its unique key");

	const uint64_t scope = span_eq(submitter, own) ? session->scope : permit_scope(kind, submitter, session->vnet);
	if (r->m->key.len > 0) {
		const uint64_t index_key = steps_key(r->s->tasks, vnet, submitter, type, r->m->key);
		r->task = steps_find(r->s->tasks, scope, type, r->m->key, index_key, r->s->clock.wall_ms);
		return ERR_OK;
	}

	struct vnet_name room;
	const struct span queue = vnet_full(session, r->m->target.len > 0 ? r->m->target : type, &room);
	const struct task_head head = { .type = type, .dedup = DEDUP_UNIQUE, .dedup_key = r->m->unique_key, .scope = scope,
					.principal = scope ? submitter : span_of(NULL, 0) };
	r->task = tasks_unique_holder(r->s->tasks, &head, queue);
	return ERR_OK;
}

/* A message needs the verb `submit` or `control`. */
static enum err permit_send(struct steps_request *r)
{
	struct found_task task;
	if (session_may(r->c->session, ACCESS_SUBMIT, r->task))
		return ERR_OK;

	/* The refusal is about `control`, unless only the session's own choice of a namespace is in the way. */
	const enum access_verb verb = session_may_unconfined(r->c->session, ACCESS_SUBMIT, r->task) ? ACCESS_SUBMIT : ACCESS_CONTROL;

	const enum err e = task_lookup(r->c->session, NULL, r->task, verb, &task, r->text);
	if (e == ERR_NOT_FOUND && r->m->tasks.count == 0 && r->m->unique_key.len > 0)
		return refuse_with(r->text, e, "no open task of this type has this unique key; keys belong to one queue, and to the "
					       "principal that submits");
	if (e == ERR_NOT_FOUND && r->m->tasks.count == 0)
		return refuse_with(r->text, e,
				   "no task of this type was submitted with this idempotency key; keys belong to the principal that submits");
	return e;
}

static enum err send_message(struct steps_request *r)
{
	const struct msg_request *m = r->m;
	const struct step message = { .e.payload = (uint8_t)MIN_OF(m->payload_kind, PAYLOAD_KINDS), .name = m->name, .value = m->payload };
	enum err e = m->tasks.count == 0 ? find_by_key(r) : ERR_OK;
	if (e == ERR_OK)
		e = permit_send(r);
	if (e == ERR_OK && m->payload_kind == PAYLOAD_BLOB && !permit_blob_refs(r->c->session, m->payload, r->text))
		e = ERR_NOT_FOUND;
	if (e == ERR_OK)
		e = check_room(r, m->payload.len);
	if (e != ERR_OK)
		return e;
	struct submitter from = { .guest = false };
	usage_submits(r->c->session, &from);
	e = steps_propose_send(r->s->tasks, r->s->log, &from, r->task, message, m->message_key, r->s->clock.wall_ms, r->text);
	if (e != ERR_EXISTS)
		return reply_when_applied(r, e);
	admin_reply(r->c, r->correlation, ERR_OK, "", r->task);
	return ERR_OK;
}

/* Clients of version 0.4.0 put these values into fields that have other names. */
static struct msg_request with_named_fields(struct msg_request m)
{
	if (m.payload_kind == PAYLOAD_INLINE)
		m.payload_kind = (uint8_t)MIN_OF(m.code, PAYLOAD_KINDS);
	if (m.message_key.len == 0)
		m.message_key = m.text;
	if (m.submitter.len == 0)
		m.submitter = m.worker;
	m.for_display = m.for_display || span_eq(m.text, span_str(STEP_FOR_OPERATORS));
	return m;
}

enum err admin_steps(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	const struct msg_request named = with_named_fields(*m);
	struct steps_request r = { .c = c, .s = c->s, .m = &named, .correlation = correlation, .task = m->tasks.count ? m->tasks.at[0] : 0 };

	enum err e;
	if (m->tasks.count > 1 || (m->tasks.count == 0 && m->verb != VERB_TASK_SEND))
		e = refuse_with(r.text, ERR_INVALID_INPUT, "exactly one task id is required");
	else if (m->verb == VERB_TASK_SEND)
		e = send_message(&r);
	else
		e = m->verb == VERB_TASK_RECORD ? record(&r) : journal(&r);

	if (e != ERR_OK && e != ERR_AGAIN)
		admin_reply(c, correlation, e, r.text, 0);
	return e == ERR_AGAIN ? e : ERR_OK;
}
