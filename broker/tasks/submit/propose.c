/* broker/tasks/submit/propose.c: from a frame of equal tasks to REC_SUBMIT records. apply.c applies them.
 *
 *   route -> TASKS_SUBMIT propose -> log ... commit -> TASKS_SUBMIT apply -> confirm, lanes
 *
 * Propose only spares records that apply would refuse; apply decides alone, since what was proposed in between is not known
 * to propose.
 *
 * Invariants
 *  1. A record of n items takes n numbers, whatever becomes of the items.
 *  2. The runs of an answer cover its sequences without gap, in order.
 *  3. An item is accepted at most once per (producer, sequence) within the window, and at most once per key. One that repeats a key gets a
 *     record that lets its sequence stand for the task of that key, so that others can come after it. */
#include "broker/refusals/refusals.h"
#include "broker/refusals/refuse.h"
#include "broker/state/blob_index.h"
#include "broker/tasks/after.h"
#include "broker/tasks/dedup/exclusive.h"
#include "broker/tasks/dedup/keys.h"
#include "broker/tasks/edit/edit_apply.h"
#include "broker/tasks/flow/hooks.h"
#include "broker/tasks/life.h"
#include "broker/tasks/limits/rules.h"
#include "broker/tasks/steps/journal.h"
#include "broker/tasks/topics.h"
#include "wire/msg/submit_keys.h"

static const struct submitter nobody;

struct submission {
	const struct submitter *from;
	const struct msg_submit *m;
	struct submit_view record;  /* of one stretch at a time */
	struct submit_view base;    /* the same as it came, where tasks come after others */
	const struct producer *producer;
	enum err after_code;        /* why new ones are refused */
	char after_text[256];
	uint32_t queue;
	struct span payload, vnet;
	uint64_t now_ms, resolved_below;
	uint64_t addr;              /* of its last record */
	uint64_t payload_offset;    /* of item `done` */
	uint8_t kind;               /* what the payloads are */
	bool is_stored;             /* they are those of tasks that are moved or rerun */
	uint32_t done;              /* items answered or in records */
	struct rec_once once;
	const struct key_name *name; /* of its key, in the scope of its head; NULL = not computed yet */
	uint64_t replaces;          /* the task that is purged if this one is proposed */
	uint64_t held_parent;       /* the running task that submits these; 0 = none */
};

static void answer(struct submit_answer *out, struct submission *s, uint32_t count, enum err code, uint64_t original, uint8_t duplicate)
{
	struct confirm_run run = { s->m->first_seq + s->done, original, count, (uint16_t)code, CONFIRM_DURABLE, duplicate };
	/* A frame that falls into more pieces than an answer holds: the last piece speaks for all the rest. */
	if (out->run_count + out->records >= APPLIED_RUNS_MAX - 1) {
		run.count = s->m->sizes.count - s->done;
		run.code = ERR_RESOURCE_EXHAUSTED;
		run.first_task = 0;
		run.duplicate = 0;
	}
	bool added = submit_run_add(out->runs, &out->run_count, run);
	ENSURE(added);
	for (uint32_t i = 0; i < run.count; i++)
		s->payload_offset += s->m->sizes.at[s->done + i];
	s->done += run.count;
}

/* Call it before `refuse`. Like the text, only the cause of the first refusal is kept. */
static void blame(struct submit_answer *out, struct cause cause)
{
	if (out->text[0] == 0)
		out->cause = cause;
}

PRINTF_LIKE(5, 6)
static void refuse(struct submit_answer *out, struct submission *s, uint32_t count, enum err code, const char *format, ...)
{
	if (out->text[0] == 0) {
		out->code = code;
		__builtin_va_list args;
		__builtin_va_start(args, format);
		(void)vsnprintf(out->text, sizeof out->text, format, args);
		__builtin_va_end(args);
	}
	answer(out, s, count, code, 0, 0);
}

/* The task that has this key within its window. What was submitted before keys had a type had a principal's own, and was kept with whose it
 * was in front. */
static struct key_entry submission_same(const struct tasks *t, const struct submission *s, const struct task_head *head)
{
	uint8_t old[LIMIT_STORED_KEY_BYTES] = { 0 };
	const struct key_entry same = once_find(t, s->once.key, head->parent, s->now_ms);
	if (same.task || head->scope == 0)
		return same.task ? same : key_find_old(t, head->key, s->now_ms);
	memcpy(old + 1, &head->scope, sizeof head->scope);
	memcpy(old + 9, head->key.data, head->key.len);
	return key_find_old(t, span_of(old, 9 + head->key.len), s->now_ms);
}

/* The parent for a record of store format 3, or 0. A root shows that the parent was checked. An explicit parent needs that format only to
 * lend its place to a duplicate, so it takes it only in a queue with flow control. */
static uint64_t parent_in_format_3(const struct tasks *t, const struct submission *s, const struct task_head *head)
{
	if (s->from->subject)
		return tasks_may_write(t, FORMAT_PARENTS) ? s->from->subject : 0;
	if (s->from->root == 0 || (head->parent && !t->queues[s->queue - 1]->flow) || !tasks_may_write(t, FORMAT_PARENTS))
		return 0;
	return head->parent ? head->parent : head->inherited_parent;
}

/* Fills s->record, which is still blank, with what all records of the frame share. The head's times count from `start_ms`. */
static void record_template(const struct tasks *t, struct submission *s, const struct task_head *head, uint64_t start_ms)
{
	const struct queue *q = t->queues[s->queue - 1];
	struct submit_view *v = &s->record;
	v->head = s->m->head;
	v->once = s->once;
	v->submitter = head->principal;

	uint64_t expires = head->expires_ms ? head->expires_ms : (uint64_t)q->settings.expires_ms;
	uint64_t retention = head->retention_ms ? retention_chosen(head->retention_ms) : (uint64_t)q->settings.retention_ms;
	if (retention == 0 && (head->want_result || head->want_updates))
		retention = RETENTION_DEFAULT_MS;
	v->fixed = (struct rec_submit){ .version = REC_SUBMIT_NUMBERED, .priority = head->priority, .queue = (uint16_t)s->queue,
					.head_size = (uint16_t)s->m->head.len, .producer = s->m->producer,
					.submitted_ms = s->now_ms };
	v->options.ready_ms = head->delay_ms ? ms_after(start_ms, head->delay_ms) : 0;
	v->options.expires_ms = expires ? ms_after(start_ms, expires) : 0;
	v->options.retention_ms = retention;
	v->options.max_attempts = head->max_attempts;
	if (head->parent | head->inherited_parent | head->subject_task | head->close_ms) {
		uint64_t linked = parent_in_format_3(t, s, head), parent = head->parent ? head->parent : linked;
		v->fixed.version = linked ? REC_SUBMIT_FLOW : REC_SUBMIT_NUMBERED;
		v->fixed.flags = (parent || head->close_ms ? SUBMIT_LIFE : 0) | (parent != head->parent ? SUBMIT_INHERITED : 0);
		v->life = (struct rec_life){ parent, parent ? s->from->root : 0, head->close_ms ? ms_after(start_ms, head->close_ms) : 0 };
	}
	if (v->options.ready_ms || v->options.expires_ms || retention || head->max_attempts)
		v->fixed.flags |= SUBMIT_OPTIONS;
	if (head->payload == PAYLOAD_BLOB)
		v->fixed.flags |= SUBMIT_BLOB;
	if (head->key.len > 0 || (!s->producer && s->from != &nobody))
		v->fixed.flags |= SUBMIT_ONCE;
	if (v->submitter.len > 0)
		v->fixed.flags |= SUBMIT_BY;
	submit_lane(t, v, head, s->from->principal);
	if (head->flow_key.len > 0 || head->cost > 1)
		flow_describe(v, head);
	v->owner = owner_of_submitter(s->from);
	if (v->owner)
		v->fixed.flags |= SUBMIT_OWNER;
}

/* One record for the next `count` items. False: no room in this batch. */
static bool submit_append(struct tasks *t, struct log *log, struct submission *s, uint32_t count, struct submit_answer *out)
{
	if (s->replaces && !(out->replaced = purge_propose_task(t, log, s->replaces)))
		return false;
	struct submit_view *v = &s->record;
	v->fixed.count = count;
	v->fixed.first_seq = s->m->first_seq + s->done;
	v->fixed.resolved_back = (uint32_t)(v->fixed.first_seq - s->resolved_below);
	v->first_task = tasks_next_number(t);
	v->sizes = s->m->sizes.at + s->done;
	uint64_t bytes = 0;
	for (uint32_t i = 0; i < count; i++)
		bytes += v->sizes[i];
	v->payload = span_sub(s->payload, s->payload_offset, bytes);
	/* A frame that becomes one record: the sum over its payload part was checked when it came. */
	bool whole = s->m->crc_known && count == s->m->sizes.count && bytes >= LOG_SUMMED_MIN;
	uint8_t *body = log_append_summed(log, REC_SUBMIT, rec_submit_size(v), whole ? (uint32_t)bytes : 0, s->m->crc, &s->addr);
	if (!body)
		return false;
	rec_submit_write(v, body);
	t->proposed_task = v->first_task + count;
	if (s->from->subject)
		subject_proposed(t, s->from->subject, v->first_task, count);
	t->edges_proposed += submit_edges(v, count);
	t->queues[s->queue - 1]->proposed += count;
	if (v->principal.len > 0)
		fair_proposed(t, t->queues[s->queue - 1], v->principal);
	if (v->owner)
		owner_proposed(t, v->owner, s->queue, count, bytes + v->head.len);
	s->payload_offset += bytes;
	s->done += count;
	return true;
}

/* May the queue have this payload? The blob that it names is there, and it is not larger than what the queue wants inline. */
static enum err payload_refusal(const struct tasks *t, const struct submission *s, struct span payload, char text[256])
{
	const struct queue *q = t->queues[s->queue - 1];
	struct blob *b;
	if (s->kind == PAYLOAD_BLOB)
		return blobs_named(t->blobs, queue_vnet(q), payload, &b, text);
	uint64_t max = (uint64_t)q->settings.inline_max;
	/* The broker cannot make a blob of a stored payload. With a lower blob_threshold, this one would be a blob already. */
	const bool stands_for_blob = s->is_stored && payload.len > LIMIT_SMALL_SUBMIT;
	if (s->kind != PAYLOAD_INLINE || max == 0 || payload.len <= max || stands_for_blob)
		return ERR_OK;
	(void)snprintf(text, 256, "the payload of %zu bytes is too large for queue \"%.*s\" (inline_max is %llu); send it as a blob", payload.len,
		       (int)q->name_size, (const char *)q->name, (unsigned long long)max);
	return ERR_SPILL;
}

/* How many of the next items are judged alike; *code: why they are refused. */
static uint32_t submit_payloads(const struct tasks *t, const struct submission *s, uint32_t count, enum err *code, char text[256])
{
	uint64_t at = s->payload_offset;
	*code = ERR_OK;
	for (uint32_t i = 0; i < count; i++) {
		char why[256];
		uint32_t size = s->m->sizes.at[s->done + i];
		enum err e = payload_refusal(t, s, span_sub(s->payload, at, size), i == 0 ? text : why);
		at += size;
		if (i == 0)
			*code = e;
		else if (e != ERR_OK || *code != ERR_OK)
			return i;
	}
	return count;
}

/* The rules are in limits/closed.h. */
static bool passes_closed_queue(struct tasks *t, const struct submission *s)
{
	const bool is_of_schedule = s->from == &nobody;
	const bool is_duplicate = s->record.fixed.flags & SUBMIT_DEDUP && !s->replaces && exclusive_holder(t, &s->record);
	if (is_of_schedule || is_duplicate)
		return true;

	const struct hot *parent = s->held_parent ? hot_find(t, s->held_parent) : NULL;
	return parent && queue_is_closing(t->queues[class_queue(parent->class) - 1]);
}

/* A stretch of sequences nobody knows. */
static void submit_new(struct tasks *t, struct log *log, struct submission *s, uint32_t count, struct submit_answer *out)
{
	const struct queue *q = t->queues[s->queue - 1];
	struct span name = span_of(q->name, q->name_size);
	if (queue_is_closing(q) && !passes_closed_queue(t, s)) {
		blame(out, cause_of(REASON_QUEUE_CLOSED, NULL));
		refuse(out, s, count, ERR_QUEUE_FULL, "queue \"%.*s\" is closed to new tasks; try again after hillock queue open", (int)name.len,
		       name.data);
		return;
	}
	if (s->kind == PAYLOAD_BLOB || q->settings.inline_max > 0) {
		enum err code;
		char text[256];
		count = submit_payloads(t, s, count, &code, text);
		if (code != ERR_OK) {
			refuse(out, s, count, code, "%s", text);
			return;
		}
	}
	uint64_t seq = s->m->first_seq + s->done;
	uint64_t window_end = s->resolved_below + LIMIT_PRODUCER_WINDOW;
	uint32_t fits = seq >= window_end ? 0 : (uint32_t)MIN_OF(count, window_end - seq);
	if (fits == 0) {
		refuse(out, s, count, ERR_RESOURCE_EXHAUSTED, "this producer has more than %d unconfirmed submissions",
		       LIMIT_PRODUCER_WINDOW);
		return;
	}
	char text[256];
	if (s->record.owner) {
		uint8_t limit;
		if (owner_never_fits(s->from, s->m->sizes.at[s->done] + s->m->head.len, text)) {
			refuse(out, s, 1, ERR_TOO_BIG, "%s", text);
			return;
		}
		fits = owner_fits(t, s->from, s->queue, s->m->sizes.at + s->done, fits, s->m->head.len, &limit, text);
		if (fits == 0) {
			out->limit = limit;
			refuse(out, s, count, ERR_RESOURCE_EXHAUSTED, "%s", text);
			return;
		}
	}
	uint64_t length = q->ready + q->scheduled + q->leased + q->proposed, max = (uint64_t)q->settings.length_max;
	if (max > 0 && s->record.fixed.flags & SUBMIT_DEDUP && exclusive_replaces(t, &s->record))
		max = 0;
	if (max > 0)
		fits = length >= max ? 0 : (uint32_t)MIN_OF(fits, max - length);
	if (fits == 0) {
		blame(out, cause_of_limit(REFUSED_queue_length_max));
		refuse(out, s, count, ERR_QUEUE_FULL, "queue \"%.*s\" is full: its limit is %llu tasks", (int)name.len, name.data,
		       (unsigned long long)max);
		return;
	}
	if (log_room(log) != LOG_ROOM_OK)
		refuse(out, s, count, ERR_DISK_FULL, "the broker's disk is too full to accept new tasks");
	else if (out->run_count + out->records >= APPLIED_RUNS_MAX - 2 || !submit_append(t, log, s, fits, out))
		refuse(out, s, count, ERR_RESOURCE_EXHAUSTED, LOG_BATCH_FULL);
	else
		out->records++;
}

void tasks_propose_submit(struct tasks *t, struct log *log, const struct submitter *from, const struct msg_submit *m,
			  const struct task_head *head, struct span payload, uint64_t now_ms, struct submit_answer *out)
{
	tasks_propose_checked(t, log, from, m, head, payload, now_ms, NULL, out);
}

/* New items of tasks that come after others, or are members of a group: each in a record that says what has become of those. */
static void submit_dependent(struct tasks *t, struct log *log, struct submission *s, uint32_t count, struct submit_answer *out)
{
	char text[256] = "";
	enum err code;
	struct cause cause = no_cause();
	uint32_t n = after_shape(t, s->producer, s->m->first_seq + s->done, count, &s->base, &s->record, &code, text);
	const struct submit_view *v = &s->record;
	bool tied = v->after.count + v->after.back_count > 0 || v->after_group.len > 0 || v->lane.order;
	if (code == ERR_OK)
		code = group_admits(t, v, tied, &n, &cause, text);
	if (code == ERR_OK)
		code = group_portion(t, v, &cause, text);
	const uint64_t *before = (const uint64_t *)(const void *)v->after_tasks.data;
	uint64_t whose = tasks_tenant(t, s->vnet), edges = submit_edges(v, n);
	bool its = !whose || !edges || portion_fits(&t->edge_portions, whose, edges + t->edges_proposed, t->edge_count, EDGES_MAX);
	if (code == ERR_OK && (!its || !after_room(t, before, v->after.count))) {
		code = ERR_RESOURCE_EXHAUSTED;
		(void)snprintf(text, sizeof text,
			       "too many dependencies: at most %u tasks can wait for one task, and the total of waiting tasks is limited too",
			       DEPENDENTS_MAX);
	}
	if (code != ERR_OK) {
		blame(out, cause);
		refuse(out, s, n, code, "%s", text);
	} else {
		submit_new(t, log, s, n, out);
	}
}

static void submit_items(struct tasks *t, struct log *log, struct submission *s, uint32_t count, struct submit_answer *out)
{
	uint32_t end = s->done + count;
	if (s->after_code != ERR_OK)
		refuse(out, s, count, s->after_code, "%s", s->after_text);
	else if (!(s->record.fixed.flags & SUBMIT_AFTER))
		submit_new(t, log, s, count, out);
	else
		while (s->done < end)
			submit_dependent(t, log, s, end - s->done, out);
}

/* New items, split where the check refuses some. */
static void submit_some(struct tasks *t, struct log *log, struct submission *s, uint32_t count, const struct submit_check *check,
			struct submit_answer *out)
{
	if (!check) {
		submit_items(t, log, s, count, out);
		return;
	}
	for (uint32_t end = s->done + count; s->done < end;) {
		uint32_t first = s->done, next = first;
		bool refused = check->refused[first / 64] >> (first % 64) & 1;
		while (next < end && (check->refused[next / 64] >> (next % 64) & 1) == refused)
			next++;
		if (refused) {
			blame(out, check->cause);
			refuse(out, s, next - first, check->code, "%s", check->text);
		} else {
			submit_items(t, log, s, next - first, out);
		}
	}
}

/* It repeats a key. The record makes its sequence stand for that task; where there is no room for one, its sequence stands for nothing, as
 * that of a refused one. */
static void submit_same(const struct tasks *t, struct log *log, struct submission *s, const struct task_head *head,
			const struct key_entry *same, struct submit_answer *out)
{
	bool differs = payload_differs(same, s->once.payload), room = s->producer || producers_wait(t, s->once.whose, s->now_ms) == 0;
	const struct rec_producer rec = { .differs = differs, .producer = s->m->producer, .seq = s->m->first_seq, .task = same->task,
					  .resolved_below = s->resolved_below, .whose = s->once.whose };
	if (rec.seq >= s->resolved_below && room && producer_propose_same(log, rec, s->from->subject ? 0 : parent_in_format_3(t, s, head)))
		out->records++;
	else
		answer(out, s, 1, ERR_OK, same->task, differs ? DUPLICATE_DIFFERS : DUPLICATE);
}

/* An alias shares the keys of its type. */
static struct span type_for_keys(const struct submitter *from, const struct task_head *head)
{
	return from->type.len ? from->type : head->type;
}

/* True: it is answered. */
static bool submit_key(const struct tasks *t, struct log *log, struct submission *s, const struct task_head *head,
		       struct submit_answer *out)
{
	bool known = false;
	uint64_t task;
	if (s->m->first_seq >= s->resolved_below)
		(void)producer_stretch(s->producer, s->m->first_seq, 1, &known, &task);
	if (known)
		return false;
	const uint64_t whose = steps_is_child_key(t, head->parent, head->key) ? ~head->parent : head->scope;
	const bool is_named = s->name && whose == head->scope;
	s->once.key = is_named ? *s->name : key_name(t, whose, type_for_keys(s->from, head), head->key);
	s->once.payload = payload_sum(head->payload, s->payload);
	struct key_entry same = submission_same(t, s, head);
	if (same.task) {
		submit_same(t, log, s, head, &same, out);
		return true;
	}
	out->wait_ms = keys_wait(t, head->scope, s->now_ms);
	if (out->wait_ms == 0)
		return false;
	blame(out, cause_of_limit(REFUSED_keys_max));
	refuse(out, s, 1, ERR_RESOURCE_EXHAUSTED, "too many idempotency keys: %llu are stored, and keys_max or this principal's share of it "
	       "is reached; retry in %llu s at the earliest", (unsigned long long)key_table_count(t->keys->table),
	       (unsigned long long)out->wait_ms / 1000 + 1);
	return true;
}

/* A unique, debounced or latest-wins task. Returns true if it is a duplicate that needs no REC_SUBMIT. */
static bool submit_exclusive(struct tasks *t, struct log *log, struct submission *s, const struct task_head *head, bool refused,
			     struct submit_answer *out)
{
	bool known;
	uint64_t task;
	if (!tasks_may_write(t, FORMAT_DEDUP)) {
		s->after_code = ERR_UNSUPPORTED;
		(void)snprintf(s->after_text, sizeof s->after_text, "unique, debounce and latest need version 0.3.0 on every node of the cluster");
	}
	exclusive_prepare(t, head, type_for_keys(s->from, head), s->payload, &s->record);
	const struct exclusive *same = exclusive_holder(t, &s->record);
	(void)producer_stretch(s->producer, s->m->first_seq, 1, &known, &task);
	if (same && head->replaces == same->first && s->from != &nobody && exclusive_is_waiting(t, same)) {
		s->replaces = same->first;
		return false;
	}
	if (!same || known || refused || head->topic.len > 0 || s->from == &nobody || s->m->first_seq < s->resolved_below ||
	    !exclusive_needs_no_record(t, same->first, &s->record))
		return false;
	s->once.payload = s->record.dedup.payload;
	submit_same(t, log, s, head, &(struct key_entry){ .task = same->first, .payload = same->payload }, out);
	return true;
}

/* Call it after the options that set lower versions of the record. */
static void submit_window(const struct tasks *t, struct submission *s, uint64_t window_ms)
{
	if (window_ms == 0)
		return;
	s->record.fixed.version = REC_SUBMIT_WINDOW;
	s->record.key_window_ms = window_ms;
	if (tasks_may_write(t, FORMAT_KEY_WINDOWS))
		return;
	s->after_code = ERR_UNSUPPORTED;
	(void)snprintf(s->after_text, sizeof s->after_text, "a task's key window needs version 0.4.0 on every node of the cluster");
}

/* Call it last. While a cluster is upgraded, a compensation is accepted as an ordinary child, which is better than none. */
static void submit_steps(const struct tasks *t, struct submission *s, uint64_t flags)
{
	if (tasks_may_write(t, FORMAT_STEPS_2)) {
		s->record.fixed.version = REC_SUBMIT_STEPS;
		s->record.steps = flags;
	} else if (flags & SUBMIT_SENDS) {
		s->after_code = ERR_UNSUPPORTED;
		(void)snprintf(s->after_text, sizeof s->after_text, NEEDS_STEPS_2);
	}

	const struct exclusive *same = flags & SUBMIT_SENDS ? exclusive_holder(t, &s->record) : NULL;
	if (s->after_code == ERR_OK && same && !steps_is_ending(t, same->first))
		s->after_code = submitted_room(t, &s->record, same->first, s->after_text);
}

static void answer_clear(struct submit_answer *out)
{
	out->run_count = out->records = 0;
	out->wait_ms = 0;
	out->replaced = false;
	out->limit = OWNER_LIMIT_NONE;
	out->text[0] = 0;
	out->code = ERR_OK;
	out->cause = no_cause();
}

/* Adds to `out`. `name` is as in struct submission. */
static void submit_frame(struct tasks *t, struct log *log, const struct submitter *from, const struct msg_submit *m,
			 const struct task_head *head, const struct key_name *name, struct span payload, uint64_t now_ms,
			 const struct submit_check *check, struct submit_answer *out)
{
	struct submission s = { .from = from ? from : &nobody, .m = m, .payload = payload, .now_ms = now_ms, .kind = head->payload,
				.vnet = head->vnet, .name = name };
	if (s.from->root != 0) /* the parent was checked */
		s.held_parent = head->parent ? head->parent : head->inherited_parent;
	char text[256] = "";
	enum err code = ERR_INVALID_INPUT;
	uint32_t count = m->sizes.count;
	if (count == 0)
		return;
	if (!submit_head_ok(m, head, text) || (s.queue = submit_queue(t, log, head, check, &code, &out->cause, text)) == 0) {
		refuse(out, &s, count, code, "%s", text);
		return;
	}
	const struct producer *p = producer_find(t, m->producer);
	s.resolved_below = MAX_OF(MAX_OF(m->resolved_below, 1), p ? p->resolved_below : 1);
	s.producer = p;
	s.once.whose = head->scope;
	if (head->key.len > 0 && submit_key(t, log, &s, head, out))
		return;
	if (!p && from && (out->wait_ms = producers_wait(t, head->scope, now_ms)) > 0) {
		blame(out, cause_of_limit(REFUSED_producers_max));
		refuse(out, &s, count, ERR_RESOURCE_EXHAUSTED,
		       "too many producers: %u are stored, and producers_max or this principal's share of it is reached; retry in %llu s at the earliest",
		       t->producers.count,
		       (unsigned long long)out->wait_ms / 1000 + 1);
		return;
	}
	record_template(t, &s, head, delay_start_ms(t, now_ms, head->delay_ms));
	s.after_code = after_prepare(t, head, &s.record, s.after_text);
	if (s.record.fixed.flags & SUBMIT_FLOW && s.after_code == ERR_OK)
		s.after_code = flow_admit(t, &s.record, s.after_text);
	if (head->dedup && submit_exclusive(t, log, &s, head, check != NULL, out))
		return;
	if (head->key.len > 0)
		submit_window(t, &s, rules_own_key_window_ms(t, head, s.queue));
	if (head->topic.len | head->compensation)
		submit_steps(t, &s, (head->topic.len > 0 ? SUBMIT_SENDS : 0) | (head->compensation ? SUBMIT_COMPENSATES : 0));
	if (s.record.fixed.flags & SUBMIT_AFTER)
		s.base = s.record;
	const bool is_in_plain_lane = s.record.requires.len + s.record.principal.len == 0;
	if (!is_in_plain_lane && lane_class_find(t, s.queue, s.record.requires, s.record.principal) == LANE_CLASS_NONE &&
	    (code = lane_class_check(t, s.queue, s.record.requires, s.record.principal, text)) != ERR_OK) {
		refuse(out, &s, count, code, "%s", text);
		return;
	}
	while (s.done < count) {
		uint64_t seq = m->first_seq + s.done;
		bool known;
		if (seq < s.resolved_below) {
			uint32_t stale = (uint32_t)MIN_OF(count - s.done, s.resolved_below - seq);
			refuse(out, &s, stale, ERR_STALE_SUBMIT, "submission %llu is older than the last one that the producer acknowledged (%llu)",
			       (unsigned long long)seq, (unsigned long long)s.resolved_below);
			continue;
		}
		uint64_t original;
		uint32_t stretch = producer_stretch(p, seq, count - s.done, &known, &original);
		if (known)
			answer(out, &s, stretch, ERR_OK, original, DUPLICATE);
		else
			submit_some(t, log, &s, stretch, check, out);
	}
	if (head->dedup && out->records > 0)
		exclusive_proposed(t, &s.record);
}

void tasks_propose_checked(struct tasks *t, struct log *log, const struct submitter *from, const struct msg_submit *m,
			   const struct task_head *head, struct span payload, uint64_t now_ms, const struct submit_check *check, struct submit_answer *out)
{
	answer_clear(out);
	submit_frame(t, log, from, m, head, NULL, payload, now_ms, check, out);
}

void tasks_propose_keyed(struct tasks *t, struct log *log, const struct submitter *from, struct submit_parts *parts, struct task_head *head,
			 uint64_t now_ms, struct submit_answer *out)
{
	enum { STRETCH_MAX = 32 };
	_Static_assert((int)STRETCH_MAX < APPLIED_RUNS_MAX - 2, "an answer holds a run or a record for each task");
	struct key_name names[STRETCH_MAX];
	const uint32_t count = MIN_OF(parts->rest.sizes.count, (uint32_t)STRETCH_MAX);
	struct span keys = parts->rest.keys;
	for (uint32_t i = 0; i < count; i++) {
		names[i] = key_name(t, head->scope, type_for_keys(from, head), submit_keys_next(&keys));
		key_table_prefetch(t->keys->table, names[i]);
	}

	answer_clear(out);
	for (uint32_t i = 0; i < count && out->code == ERR_OK; i++) {
		const bool has_part = submit_parts_next(parts);
		ENSURE(has_part);
		head->key = parts->key;
		submit_frame(t, log, from, &parts->one, head, &names[i], parts->payload, now_ms, NULL, out);
	}
}

uint32_t submit_propose_copy(struct tasks *t, struct log *log, const struct task_copy *copy, struct span section, uint64_t now_ms,
			     struct submit_answer *out, uint64_t *addr)
{
	const struct msg_submit m = { .first_seq = copy->source, .head = copy->head_bytes, .sizes = copy->sizes };
	struct submission s = { .from = &copy->from, .m = &m, .payload = copy->payload, .now_ms = now_ms, .kind = copy->head->payload,
				.resolved_below = copy->source, .is_stored = !copy->corrected };
	enum err code = ERR_OK;
	char text[256] = "";
	*out = (struct submit_answer){ .records = 0 };
	if ((s.queue = submit_queue(t, log, copy->head, NULL, &code, &out->cause, text)) != 0) {
		record_template(t, &s, copy->head, now_ms); /* its times are what is left of its source's at now_ms */
		s.record.fixed.version = REC_SUBMIT_FLOW;
		s.record.fixed.flags = (uint16_t)((s.record.fixed.flags | SUBMIT_COPY) & ~SUBMIT_ONCE);
		s.record.copy = section;
		if (!copy->succeeded && m.sizes.count == 1 && steps_begun(t, copy->head->parent))
			submit_steps(t, &s, SUBMIT_STANDS_IN | (copy->head->compensation ? SUBMIT_COMPENSATES : 0));
		bool has_lane = lane_class_find(t, s.queue, s.record.requires, s.record.principal) != LANE_CLASS_NONE;
		code = has_lane ? ERR_OK : lane_class_check(t, s.queue, s.record.requires, s.record.principal, text);
		if (code == ERR_OK && s.record.fixed.flags & SUBMIT_FLOW)
			code = flow_admit(t, &s.record, text);
	}
	if (code == ERR_OK)
		submit_new(t, log, &s, m.sizes.count, out);
	else
		refuse(out, &s, m.sizes.count, code, "%s", text);
	*addr = s.addr;
	return out->records > 0 ? s.done : 0;
}
