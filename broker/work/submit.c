/* broker/work/submit.c: SUBMIT becomes a record, and who waits for what. In the flow: route -> SUBMIT -> propose -> log append.
 *
 * 1. What is refused for one item is answered for that item; what is refused for the broker as a whole, for all of them.
 * 2. Every check comes before the record, and is made once for each frame where its items do not differ. */
#include "broker/lookup/task_lookup.h"
#include "broker/tasks/dedup/dedup.h"
#include "broker/tasks/edit/edit.h"
#include "broker/tasks/finished/finished.h"
#include "broker/blobs/blob_check.h"
#include "broker/directory/directory.h"
#include "broker/history/history.h"
#include "broker/session/audit.h"
#include "broker/permit/blob.h"
#include "broker/session/memory.h"
#include "broker/session/quota.h"
#include "parent.h"
#include "wire/msg/head_again.h"
#include "wire/msg/submit_keys.h"

const struct type *submit_resolve(const struct session *session, struct task_head *head)
{
	const struct type *type = types_find(session->shard->state.types, head->type);
	if (session->scope != 0) {
		head->scope = session->scope;
		head->principal = span_str(session->who.name);
		head->vnet = strcmp(session->vnet, "default") == 0 ? span_of(NULL, 0) : span_str(session->vnet);
	}
	if (type && head->queue.len == 0) /* the tasks of an alias are in the queue of its type */
		head->queue = type_name(type);
	return type;
}

static const struct task_head *head_of(struct conn *c, struct span bytes)
{
	if (!c->traffic->cache) {
		traffic_of(c)->cache = zalloc(sizeof *c->traffic->cache);
		c->traffic->cache->proposed_before = tasks_newest_proposed(c->s->tasks);
	}
	struct head_cache *cache = c->traffic->cache;
	if (cache->bytes.len > 0 && cache->types_generation == types_generation(c->s->state.types) &&
	    span_eq(buf_span(&cache->bytes), bytes))
		return &cache->head;
	cache->bytes.len = 0;
	buf_append(&cache->bytes, bytes.data, bytes.len);
	task_head_reread(buf_span(&cache->bytes), &cache->head); /* msg_decode has verified these bytes */
	cache->types_generation = types_generation(c->s->state.types);
	cache->type = submit_resolve(c->session, &cache->head);
	return &cache->head;
}

static const char payload_too_big[] = "the payload is larger than the broker's payload_max";

static bool exceeds_payload_max(const struct shard *s, const struct msg_submit *m)
{
	for (uint32_t i = 0; s->config.payload_max < LIMIT_PAYLOAD_BYTES && i < m->sizes.count; i++)
		if (m->sizes.at[i] > s->config.payload_max)
			return true;
	return false;
}

/* The input of a few paused producers can fill the small buffers of a capped broker. Accepting it frees them, and memory_gate still
 * protects the cap. */
static bool relieves_buffers(const struct conn *c)
{
	enum { BACKLOG_BYTES = 16 << 10 };
	return c->s->config.memory_cap > 0 && c->traffic->accounted_in > BACKLOG_BYTES;
}

/* What makes the broker as a whole unable to take tasks now. */
static enum err submit_refusal(struct conn *c, const struct msg_submit *m, struct cause *cause, const char **text)
{
	struct shard *s = c->s;
	const uint64_t until_ms = c->session->errands->submit_until_ms;
	if (until_ms > 0 && MAX_OF(s->clock.wall_ms, tasks_time_ms(s->tasks)) >= until_ms) {
		*text = "the submission has arrived after the deadline of its connection";
		return ERR_TIMEOUT;
	}
	if (m->producer == SCHEDULE_PRODUCER) {
		*text = "SUBMIT.producer: this id is reserved for schedules";
		return ERR_INVALID_INPUT;
	}
	if (s->stop.stage != STOP_NOT) {
		*text = "the broker is stopping";
		return ERR_UNAVAILABLE;
	}
	if (log_room(s->log) != LOG_ROOM_OK) {
		*text = "the broker's disk is nearly full: it accepts only results";
		limit_reached(s, SHARD_LIMIT_DISK, "disk", *text);
		return ERR_DISK_FULL;
	}
	if (s->conns.buffer_bytes > s->config.memory_max && c->tenant->held[STOCK_BUFFER_BYTES] > s->config.memory_max / 8 &&
	    !relieves_buffers(c)) {
		*text = "the broker's connection buffers are full (buffers_max); try again later";
		*cause = cause_of_limit(REFUSED_buffers_max);
		limit_reached(s, SHARD_LIMIT_BUFFERS, "memory", *text);
		return ERR_RESOURCE_EXHAUSTED;
	}
	limit_free(s, SHARD_LIMIT_DISK | SHARD_LIMIT_BUFFERS);
	if (submit_has_keys(m) || !exceeds_payload_max(s, m)) /* propose_keyed asks for each part */
		return ERR_OK;
	*text = payload_too_big;
	*cause = cause_of_limit(REFUSED_payload_max);
	return ERR_TOO_BIG;
}

/* confirm = ACCEPTED is answered before the sync: all sequences that have no answer yet. */
static void confirm_accepted(struct conn *c, const struct msg_submit *m, const struct submit_answer *answer)
{
	uint64_t next = m->first_seq, end = m->first_seq + m->sizes.count;
	for (uint32_t i = 0; i <= answer->run_count; i++) {
		uint64_t until = i < answer->run_count ? answer->runs[i].first_seq : end;
		if (until > next) {
			const struct confirm_run run = { .first_seq = next, .count = (uint32_t)(until - next),
							 .level = CONFIRM_ACCEPTED };
			confirm_runs(c, m->producer, &run, 1, no_cause(), "");
		}
		if (i < answer->run_count)
			next = answer->runs[i].first_seq + answer->runs[i].count;
	}
}

/* The record is in the log: its producer, and who waits for results, are told. */
static void submit_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	struct session *session = p->want_result ? session_get(s, p->session) : NULL;
	traffic_of(p->conn)->unanswered -= p->tasks;
	if (p->confirm == CONFIRM_DURABLE)
		hold_confirmed(p->conn, p->tasks);
	if (p->awaited > 0)
		tenant_give(p->conn->tenant, STOCK_RESULTS, p->awaited);
	p->tasks = p->awaited = 0;
	for (uint32_t i = 0; i < applied->run_count; i++) {
		const struct confirm_run *run = &applied->runs[i];
		bool ok = run->code == ERR_OK;
		if (ok && session && run->duplicate)
			results_again(session, run, p->want_updates);
		else if (ok && session)
			results_watch(session, run->first_task, run->count);
		if (ok && session && p->want_updates && !run->duplicate)
			streams_open(s, run->first_task, run->count, session, 0);
		if (!ok)
			s->counters.submits_refused_total += run->count;
		if (p->confirm == CONFIRM_DURABLE || !ok)
			confirm_runs(p->conn, p->producer, run, 1, no_cause(), "");
	}
}

static void answer_submit(struct conn *c, const struct msg_submit *m, bool want_result, bool want_updates)
{
	struct shard *s = c->s;
	const struct submit_answer *a = &s->work->answer;
	uint32_t proposed = m->sizes.count;
	for (uint32_t i = 0; i < a->run_count; i++) {
		const struct confirm_run *run = &a->runs[i];
		proposed -= run->count;
		if (run->code != ERR_OK)
			s->counters.submits_refused_total += run->count;
		else if (want_result)
			results_again(c->session, run, want_updates);

		const struct cause cause = run->code == a->code ? a->cause : no_cause();
		if (run->code != ERR_OK && a->wait_ms > 0)
			confirm_refused(c, m->producer, run, cause, a->text, a->wait_ms);
		else if (run->code != ERR_OK || m->confirm != CONFIRM_NONE)
			confirm_runs(c, m->producer, run, 1, cause, run->code != ERR_OK ? a->text : "");
	}
	if (a->records > 0 && m->confirm == CONFIRM_ACCEPTED)
		confirm_accepted(c, m, a);
	if (a->records > 0) {
		traffic_of(c)->unanswered += proposed;
		tenant_take(c->tenant, STOCK_RESULTS, want_result ? proposed : 0);
		confirm_push(s, &(struct pending){ .applied = submit_applied, .origin = APPLIED_SUBMIT, .confirm = m->confirm,
						   .want_result = want_result, .want_updates = want_updates,
						   .records = a->records, .conn = c, .tasks = proposed, .awaited = want_result ? proposed : 0,
						   .session = c->session->ref, .producer = m->producer });
	}
}

/* What the registry says about the payloads: NULL where it takes all of them. */
static const struct submit_check *check_payloads(struct shard *s, const struct head_cache *cache, const struct msg_submit *m,
						 struct span payload, struct submit_check *check, char text[256])
{
	uint32_t count = m->sizes.count;
	if (!cache->type)
		return NULL;
	check->code = type_admits(cache->type, cache->head.fingerprint, text);
	bool as_blob = blob_needs_check(cache->type, cache->head.payload); /* on_submit has checked it */
	if (check->code == ERR_OK && !as_blob)
		check->code = type_takes(cache->type, cache->head.payload, text);
	if (check->code == ERR_OK && (as_blob || !type_verifies(cache->type)))
		return NULL;
	memset(s->work->refused_bits, check->code == ERR_OK ? 0 : 0xff, (count + 63) / 64 * sizeof s->work->refused_bits[0]);
	check->refused = s->work->refused_bits;
	check->text = text;
	check->cause = no_cause();
	if (check->code != ERR_OK)
		return check;
	size_t at = 0;
	shard_looks(s, type_looks(cache->type, payload.len));
	for (uint32_t i = 0; i < count; i++) {
		char why[256];
		enum err e = type_verify(cache->type, span_sub(payload, at, m->sizes.at[i]), why);
		at += m->sizes.at[i];
		if (e == ERR_OK)
			continue;
		s->work->refused_bits[i / 64] |= (uint64_t)1 << i % 64;
		if (check->code == ERR_OK) { /* one code and text for all: the first one's */
			check->code = e;
			memcpy(text, why, sizeof why);
		}
	}
	return check->code == ERR_OK ? NULL : check;
}

/* Of another vnet are as those that are not known any more. */
static enum err may_come_after(struct conn *c, char text[256])
{
	struct span after = c->traffic->cache->head.after;
	for (size_t at = 0; at + sizeof(uint64_t) <= after.len; at += sizeof(uint64_t)) {
		struct found_task found;
		uint64_t task;
		memcpy(&task, after.data + at, sizeof task);

		const enum err e = task_lookup(c->session, NULL, task, ACCESS_SEE, &found, text);
		if (e == ERR_UNAVAILABLE)
			return e;

		/* The task machine answers for these: no namespace can be hidden behind them. */
		const bool is_plainly_unknown = !found.in_memory && (c->session->scope == 0 || task > tasks_newest(c->s->tasks));
		if (e == ERR_OK || is_plainly_unknown)
			continue;

		(void)snprintf(text, 256, "task %llu, which this task should wait for, has finished, and its outcome is no longer stored",
			       (unsigned long long)task);
		return ERR_NOT_FOUND;
	}
	return ERR_OK;
}

/* Numbers of producers are a principal's own, within a vnet, like keys. */
static uint64_t own_producer(const struct session *session, uint64_t producer)
{
	if (session->scope == 0 || producer == 0)
		return producer;
	uint64_t own = (producer ^ session->scope) * 0xff51afd7ed558ccdu;
	own ^= own >> 33;
	return own == 0 || own == SCHEDULE_PRODUCER ? own + 1 : own;
}

/* One that is not to wait in vain: is there an entry that could take it, free or not? */
static enum err may_fail_fast(struct conn *c, char text[256])
{
	const struct task_head *head = &c->traffic->cache->head;
	struct shard *s = c->s;
	struct span requires = span_of(NULL, 0), name;
	char room[LIMIT_NAME_BYTES + 2], why[128];
	if (head->requirements.len > 0 && directory_where(s, head->requirements, &requires, why) != ERR_OK)
		return ERR_OK; /* refused for that, with better words */
	uint32_t queue = tasks_submit_queue(s->tasks, head, &name, room);
	if (deliver_could(s, queue, name, requires, head->type) || http_workers_could(s, queue, name, requires, head->type))
		return ERR_OK;
	(void)snprintf(text, 256, "no connected worker of \"%.*s\" matches the task, and fail-fast is set", (int)MIN_OF(name.len, 180u),
		       (const char *)name.data);
	return ERR_NOT_DELIVERED;
}

/* A task whose result is wanted is refused where that could not be pushed. `refused`: what is refused already, or NULL. */
static const struct submit_check *check_results(struct conn *c, uint32_t count, const struct submit_check *refused,
						struct submit_check *check)
{
	const struct task_head *head = &c->traffic->cache->head;
	uint64_t room = head->want_result || head->want_updates ? results_room(c->session, head->want_updates) : count;
	uint64_t *bits = c->s->work->refused_bits;
	if (room >= count)
		return refused;
	if (!refused)
		memset(bits, 0, (count + 63) / 64 * sizeof *bits);
	for (uint64_t i = room; i < count; i++)
		bits[i / 64] |= (uint64_t)1 << i % 64;
	*check = (struct submit_check){ bits, ERR_RESOURCE_EXHAUSTED,
					"too many results are awaited: watches_max or this principal's share of it is reached",
					cause_of_limit(REFUSED_watches_max) };
	return check;
}

/* Its queue is being removed for being idle, or others are, to make room for it. */
static bool waits_for_queue(struct shard *s, const struct task_head *head)
{
	struct span name;
	char room[LIMIT_NAME_BYTES + 2];
	uint32_t queue = tasks_submit_queue(s->tasks, head, &name, room);
	return queue ? tasks_queue_leaving(s->tasks, queue) : idle_make_room(s, name);
}

static bool may_see_or_serve(const struct session *session, uint64_t task)
{
	return session_may(session, ACCESS_SEE, task) || session_may(session, ACCESS_SERVE, task);
}

/* A parent that the session may neither see nor serve gets the same answer as one that does not exist. */
static enum err check_parent(const struct session *session, const struct holder *holder, uint64_t parent, uint64_t *root, char text[256])
{
	const enum err e = tasks_parent(session->shard->tasks, parent, holder, root, text);
	const bool hidden = e != ERR_OK && !may_see_or_serve(session, parent);
	return hidden ? ERR_WRONG_STATE : e;
}

struct verdict_so_far { enum err code; struct cause cause; };

/* A parent is in the hands of the session when the task is made; one that was accepted before is answered all the same.
 * `so_far`: the result of the permission check and of blob_check, with its message in `text`. */
static const struct submit_check *check_submit(struct conn *c, const struct msg_submit *m, struct span payload,
					       const struct holder *holder, struct verdict_so_far so_far, struct submit_check *check,
					       uint64_t *root, char text[256])
{
	struct shard *s = c->s;
	uint64_t parent = head_parent(&c->traffic->cache->head);
	enum err e = so_far.code != ERR_OK ? so_far.code : may_come_after(c, text);
	if (e == ERR_OK && c->traffic->cache->head.payload == PAYLOAD_BLOB && !permit_blob_refs(c->session, payload, text))
		e = ERR_NOT_FOUND;
	if (e == ERR_OK && parent)
		e = check_parent(c->session, holder, parent, root, text);
	if (e == ERR_OK && c->traffic->cache->head.fail_fast)
		e = may_fail_fast(c, text);
	if (e == ERR_OK)
		return check_results(c, m->sizes.count, check_payloads(s, c->traffic->cache, m, payload, check, text), check);
	memset(s->work->refused_bits, 0xff, (m->sizes.count + 63) / 64 * sizeof s->work->refused_bits[0]);
	*check = (struct submit_check){ s->work->refused_bits, e, text, so_far.cause };
	return check;
}

/* A subject that the session may neither see nor serve is left out, like one that does not exist. */
static enum err check_subject(const struct session *session, uint64_t task, uint64_t *out, char text[256])
{
	struct task_view view;
	struct tasks *tasks = session->shard->tasks;
	bool known = tasks_show(tasks, task, &view);
	const bool is_at_home = known && span_eq(vnet_of(tasks_queue_name(tasks, view.queue)), span_str(session->vnet));
	if (known && !(is_at_home && may_see_or_serve(session, task)))
		return ERR_OK;

	if (!known)
		shard_looks(session->shard, MIN_OF(archive_erased_count(tasks), (uint64_t)ERASED_KEPT) / 64);
	*out = known ? task : 0;
	if (!tasks_is_erased(tasks, task, span_str(session->vnet)))
		return ERR_OK;
	(void)snprintf(text, 256, "the subject, task %llu, was erased", (unsigned long long)task);
	return ERR_CANCELLED;
}

static enum err refuse_all(struct conn *c, const struct msg_submit *m, enum err code, struct cause cause, const char *text)
{
	const struct confirm_run run = { .first_seq = m->first_seq, .count = m->sizes.count, .code = (uint16_t)code };
	c->s->counters.submits_refused_total += run.count;
	confirm_runs(c, m->producer, &run, 1, cause, text);
	return ERR_OK;
}

/* Counts and answers the tasks of `m`, for which the task machine has filled work->answer. */
static void answer_proposed(struct conn *c, const struct msg_submit *m, const struct task_head *head)
{
	struct shard *s = c->s;
	if (s->work->answer.replaced)
		confirm_push(s, &(struct pending){ .origin = APPLIED_ADMIN, .records = 1 });

	const enum refusal of_principal = usage_submitted(c->session, (enum owner_limit)s->work->answer.limit);
	if (of_principal != REFUSED_NOT_AT_A_LIMIT && s->work->answer.cause.reason.len == 0)
		s->work->answer.cause = s->work->answer.code == ERR_RESOURCE_EXHAUSTED ? cause_of_limit(of_principal) : no_cause();

	s->counters.submits_total += m->sizes.count;
	answer_submit(c, m, head->want_result || head->want_updates, head->want_updates);
}

/* Has a stored-bytes limit refused a payload that would have been a blob, had the session begun under that limit? */
static bool would_fit_as_blob(const struct shard *s, const struct submitter *from, const struct msg_submit *m, const struct task_head *head)
{
	const struct submit_answer *answer = &s->work->answer;
	const bool could_be_blob = s->blobs && m->sizes.count == 1 && head->payload == PAYLOAD_INLINE;
	if (from->limits.stored_bytes == 0 || !could_be_blob || answer->replaced)
		return false;

	const uint32_t size = m->sizes.at[0];
	const bool never_fits = answer->code == ERR_TOO_BIG && size + m->head.len > from->limits.stored_bytes;
	return size > s->config.blob_above && size <= s->config.task_blob_above && (never_fits || answer->limit == OWNER_LIMIT_STORED);
}

/* A client that gets SPILL may submit the task again under a new sequence. So that answer must wait for the copies from its earlier
 * connections, whose sequences are known only once they are applied. */
static bool could_spill_too_early(const struct conn *c, const struct submitter *from, const struct task_head *head, size_t bytes)
{
	const struct tasks *tasks = c->s->tasks;
	if (tasks_newest(tasks) >= c->traffic->cache->proposed_before)
		return false;

	struct span name;
	char room[LIMIT_NAME_BYTES + 2];
	const uint32_t queue = tasks_submit_queue(tasks, head, &name, room);
	const uint64_t inline_max = queue != 0 ? (uint64_t)tasks_queue_settings(tasks, queue)->inline_max : 0;
	return (inline_max > 0 && bytes > inline_max) || (from->limits.stored_bytes > 0 && bytes > c->s->config.blob_above);
}

static void propose(struct conn *c, const struct submitter *from, const struct msg_submit *m, const struct task_head *head,
		    struct span payload, const struct submit_check *refused)
{
	struct shard *s = c->s;
	struct msg_submit own; /* copied only where it differs */
	if (c->session->scope != 0) {
		own = *m;
		own.producer = own_producer(c->session, m->producer);
	}
	tasks_propose_checked(s->tasks, s->log, from, c->session->scope ? &own : m, head, payload, s->clock.wall_ms, refused,
			      &s->work->answer);
	if (would_fit_as_blob(s, from, m, head))
		(void)refuse_all(c, m, ERR_SPILL, no_cause(), "the payload does not fit the stored-bytes limit; send it as a blob");
	else
		answer_proposed(c, m, head);
}

/* Has the frame several tasks that differ only in their idempotency keys, and of which none can be too large? */
static bool suits_stretches(const struct shard *s, const struct submit_parts *parts)
{
	const struct msg_submit *m = &parts->rest;
	const bool any_key_fits = parts->head.key_at + LIMIT_KEY_BYTES + KEYED_HEAD_EXTRA <= LIMIT_HEAD_BYTES;
	return m->sizes.count > 1 && m->flow_keys.len == 0 && any_key_fits && !exceeds_payload_max(s, m);
}

/* Takes tasks from `parts`, several at a time, until one is refused or none is left. */
static void propose_stretches(struct conn *c, const struct submitter *from, struct submit_parts *parts, struct task_head *head)
{
	struct shard *s = c->s;
	parts->one.producer = own_producer(c->session, parts->rest.producer);
	do {
		struct msg_submit stretch = parts->rest;
		tasks_propose_keyed(s->tasks, s->log, from, parts, head, s->clock.wall_ms, &s->work->answer);
		stretch.sizes.count -= parts->rest.sizes.count;
		answer_proposed(c, &stretch, head);
	} while (parts->rest.sizes.count > 0 && s->work->answer.code == ERR_OK);
	parts->one.producer = parts->rest.producer;
}

/* Each part is proposed and answered as if it had come alone, with its keys in the head. So if check_submit has refused any task of the
 * frame, it is asked again for each part. `holder`, `so_far` and `text` are as for that function. */
static void propose_keyed(struct conn *c, struct submitter *from, const struct msg_submit *m, struct span payload, bool any_refused,
			  const struct holder *holder, struct verdict_so_far so_far, char text[256])
{
	struct task_head head = c->traffic->cache->head;
	struct submit_check check;
	struct submit_parts part = submit_parts_of(m, payload);
	if (!any_refused && suits_stretches(c->s, &part))
		propose_stretches(c, from, &part, &head);

	while (submit_parts_next(&part)) {
		head.key = m->keys.len > 0 ? part.key : head.key;
		head.flow_key = m->flow_keys.len > 0 ? part.flow_key : head.flow_key;
		if (part.one.head.len > LIMIT_HEAD_BYTES)
			(void)refuse_all(c, &part.one, ERR_TOO_BIG, no_cause(), "the task's options and headers are too large");
		else if (exceeds_payload_max(c->s, &part.one))
			(void)refuse_all(c, &part.one, ERR_TOO_BIG, cause_of_limit(REFUSED_payload_max), payload_too_big);
		else
			propose(c, from, &part.one, &head, part.payload,
				any_refused ? check_submit(c, &part.one, part.payload, holder, so_far, &check, &from->root, text) : NULL);
	}
}

static size_t log_bytes_needed(const struct msg_submit *m, struct span payload)
{
	if (submit_has_keys(m))
		return submit_keys_log_bytes(m->sizes.count, m->head.len, payload.len + 2 * (m->keys.len + m->flow_keys.len));
	return 4096 + payload.len + m->head.len + 4 * (size_t)m->sizes.count;
}

static enum err submit_child(const struct request *r);

/* `holder` must hold the parent, if the head names one. `m` is the request's own message unless submit_child has rewritten it. */
static enum err submit(const struct request *r, const struct msg_submit *m, const struct holder *holder)
{
	struct conn *c = r->c;
	struct shard *s = c->s;
	char why[256];
	const char *text = "";
	struct cause cause = no_cause();
	enum err e = submit_refusal(c, m, &cause, &text);
	if (e == ERR_OK && c->session->who.guest) { /* before a queue is looked for, or made */
		e = permit_guest_submit(c->session, head_of(c, m->head), why);
		text = why;
	}
	if (e == ERR_OK && (e = memory_gate(c, &text)) == ERR_RESOURCE_EXHAUSTED)
		cause = cause_of_limit(REFUSED_memory_cap);
	if (e == ERR_AGAIN)
		return e;
	if (e != ERR_OK)
		return refuse_all(c, m, e, cause, text);
	size_t need = log_bytes_needed(m, r->frame->payload);
	if (history_is_behind(s->history) || !log_has_room(s, need) || c->traffic->unanswered >= s->config.producer_window)
		return ERR_AGAIN;
	const struct task_head *head = head_of(c, m->head);
	if (head_parent(head) && m == &r->msg->submit) {
		if (parent_await(c->session, head) == ERR_AGAIN)
			return ERR_AGAIN;
		holder = parent_holder(c->session, head_parent(head));
	}
	if ((head->parent_proof | head->inherited_parent) && m == &r->msg->submit)
		return submit_child(r);
	bool names_others = head->after.len + head->after_group.len + head->key.len + m->keys.len > 0 || head->subject_task;
	if ((names_others || head->payload == PAYLOAD_BLOB) && permit_waits(c->session))
		return ERR_AGAIN; /* it may refer to an old task */
	struct msg_submit own; /* copied only where it differs */
	if (c->session->scope != 0) {
		own = *m;
		own.producer = own_producer(c->session, m->producer);
	}
	if (tasks_submit_early(s->tasks, c->session->scope ? &own : m, head) || (tasks_queues_short(s->tasks) && waits_for_queue(s, head)))
		return ERR_AGAIN;
	s->work->answer.run_count = s->work->answer.records = 0;
	s->work->answer.text[0] = '\0';
	struct submit_check check;
	struct submitter from = { .principal = session_principal(c->session) };
	if (c->traffic->cache->type)
		from.type = type_name(c->traffic->cache->type);
	errands_of(c->session)->producer = c->session->scope ? own.producer : m->producer;
	if (head->fail_fast && shard_is_fresh(s) && may_fail_fast(c, why) != ERR_OK)
		return ERR_AGAIN;
	const struct type *type = c->traffic->cache->type;
	if (!permit_submit(c->session, head, why) || !permit_groups_of(c->session, head, why))
		e = ERR_PERMISSION;
	else if (blob_needs_check(type, head->payload))
		e = blob_check(c, type, r->frame->payload, &cause, why);
	if (e == ERR_AGAIN)
		return e;
	usage_submits(c->session, &from);
	if (could_spill_too_early(c, &from, head, r->frame->payload.len))
		return ERR_AGAIN;
	if (head->subject_task && e == ERR_OK)
		e = check_subject(c->session, head->subject_task, &from.subject, why);
	const struct verdict_so_far so_far = { e, cause };
	const struct submit_check *refused = check_submit(c, m, r->frame->payload, holder, so_far, &check, &from.root, why);
	hold_submitted(c);
	if (submit_has_keys(m))
		propose_keyed(c, &from, m, r->frame->payload, refused != NULL, holder, so_far, why);
	else
		propose(c, &from, m, head, r->frame->payload, refused);
	return ERR_OK;
}

static enum err submit_child(const struct request *r)
{
	struct msg_submit m = r->msg->submit;
	struct buf head = { 0 };
	const struct holder *holder = parent_resolve(r->c->session, m.head, &head);
	m.head = buf_span(&head);
	/* Encoding it again can make it larger, for example if its fields shared their strings. */
	enum err e = head.len > LIMIT_HEAD_BYTES
			     ? refuse_all(r->c, &m, ERR_TOO_BIG, no_cause(), "the task's options and headers are too large")
			     : submit(r, &m, holder);
	buf_free(&head);
	return e;
}

enum err on_submit(const struct request *r)
{
	return submit(r, &r->msg->submit, r->c->session->holder);
}

enum err on_await(const struct request *r)
{
	return results_await(r->c, &r->msg->tasks, r->frame->correlation);
}

enum err on_forget(const struct request *r)
{
	const struct u64s *tasks = &r->msg->tasks.tasks;
	for (uint32_t i = 0; i < tasks->count; i++) {
		results_forget(r->c->session, tasks->at[i]);
		streams_close(r->c->s, tasks->at[i], r->c->session);
	}
	return ERR_OK;
}
