/* broker/tasks/steps/journal.c: the durable state of journals, which only apply changes.
 *
 * Invariants
 *  1. Entries are numbered from 0 and never change. The parts cover them without a gap.
 *  2. A suspended task has read every arrival from before its suspension. A later one that it waits for makes it ready. */
#include "journal.h"

#include "broker/refusals/refuse.h"
#include "broker/state/blob_index.h"
#include "broker/tasks/lease/lease.h"

struct journal *journal_make(struct tasks *t, struct hot *h)
{
	if (h->has_journal)
		return journal_of(t, h->task);
	struct journal *j = mem_resize(t, NULL, 0, sizeof *j);
	*j = (struct journal){ .parts = NULL };
	map64_add(&t->steps.journals, h->task, (uintptr_t)j, &t->memory);
	h->has_journal = true;
	return j;
}

/* After its window, a key can be used for a second task. The newer one has it. */
void journal_index(struct tasks *t, uint64_t task, uint64_t key)
{
	struct map64_slot *slot = key ? map64_find(&t->steps.by_key, key) : NULL;
	if (slot)
		slot->value = MAX_OF(slot->value, task);
	else if (key)
		map64_add(&t->steps.by_key, key, task, &t->memory);
}

static void set_waits(struct tasks *t, struct journal *j, struct span lines)
{
	journal_splice(t, j, LIST_WAITS, 0, j->n.waits_size, lines);
	j->n.waits_size = (uint16_t)lines.len;
}

/* Replaces the parts from `from` to before `end` by this one. */
static void parts_replace(struct tasks *t, struct journal *j, uint32_t from, uint32_t end, struct journal_part part)
{
	journal_splice(t, j, LIST_PARTS, from * sizeof part, (end - from) * sizeof part, span_of(&part, sizeof part));
	j->n.part_count = j->n.part_count + 1 - (end - from);
	if (part.addr)
		pin_add(t, part.addr, PIN_BYTES + part.bytes);
}

void journal_unpin(struct tasks *t, const struct journal *j, uint32_t from, uint32_t end)
{
	for (uint32_t i = from; i < end; i++)
		if (j->parts[i].addr)
			pin_drop(t, j->parts[i].addr);
}

void journal_append(struct tasks *t, struct journal *j, struct journal_part part, uint32_t count)
{
	part.first = j->n.entries;
	parts_replace(t, j, j->n.part_count, j->n.part_count, part);
	j->n.entries += count;
}

void journal_revise(struct tasks *t, struct journal *j, bool needs_steps_2)
{
	j->revised = true;
	if (needs_steps_2 && !j->needs_steps_2) {
		j->needs_steps_2 = true;
		t->steps.need_steps_2++;
	}
}

void journal_mark(struct tasks *t, struct journal *j)
{
	if (j->has_marks)
		return;

	const struct journal_marks none = { 0 };
	journal_revise(t, j, false);
	journal_splice(t, j, LIST_MARKS, 0, 0, span_of(&none, sizeof none));
	j->has_marks = true;
}

uint32_t journal_position(const struct journal *j, uint32_t entry)
{
	uint32_t low = 0;
	for (uint32_t high = j->n.part_count; high - low > 1;) {
		uint32_t middle = low + (high - low) / 2;
		*(j->parts[middle].first <= entry ? &low : &high) = middle;
	}
	return low;
}

void step_names_drop(struct tasks *t, struct map64 *names, uint64_t task)
{
	struct map64_slot *slot = map64_find(names, task);
	if (!slot)
		return;

	char *name = (char *)(uintptr_t)slot->value;
	map64_remove(names, slot);
	(void)mem_resize(t, name, strlen(name) + 1, 0);
}

void step_names_set(struct tasks *t, struct map64 *names, uint64_t task, struct span name)
{
	char *copy = mem_resize(t, NULL, 0, name.len + 1);
	memcpy(copy, name.data, name.len);
	copy[name.len] = '\0';

	step_names_drop(t, names, task);
	map64_add(names, task, (uintptr_t)copy, &t->memory);
}

void journal_free(struct tasks *t, struct hot *h)
{
	struct map64_slot *slot = map64_find(&t->steps.journals, h->task);
	struct journal *j = (struct journal *)(uintptr_t)slot->value;
	map64_remove(&t->steps.journals, slot);
	slot = j->n.key ? map64_find(&t->steps.by_key, j->n.key) : NULL;
	if (slot && slot->value == h->task)
		map64_remove(&t->steps.by_key, slot);
	t->steps.need_steps_2 -= j->needs_steps_2;
	watch_failing(t, h, j, false);
	step_names_drop(t, &t->steps.unreached, h->task);
	steps_set_pass(t, h->task, span_of(NULL, 0));
	start_note_drop(t, h->task);
	waits_forget(t, h->task);
	journal_unpin(t, j, 0, j->n.part_count);
	journal_count_charges(t, j, -1);
	blobs_drop_task(t->blobs, BLOB_OF_YIELD, h->task, t->time_ms);
	(void)mem_resize(t, j->parts, journal_offset(j, LIST_END), 0);
	(void)mem_resize(t, j, sizeof *j, 0);
	h->has_journal = h->has_steps = h->suspended = false;
}

void steps_free(struct tasks *t)
{
	uint64_t at = 0, task;
	for (struct hot *h; t->steps.journals.count > 0 && (h = hots_next(t, &at, &task)) != NULL;)
		if (h->has_journal)
			journal_free(t, h);
	map64_free(&t->steps.journals, &t->memory);
	map64_free(&t->steps.by_key, &t->memory);
	map64_free(&t->steps.unreached, &t->memory);
	map64_free(&t->steps.started, &t->memory);
	map64_free(&t->steps.passes, &t->memory);
	map64_free(&t->steps.waits, &t->memory);
	buf_free(&t->steps.scratch);
}

/* ---- limits ---- */

struct usage_of_limit { uint64_t used, limit; const char *what; };

/* Finds a limit of which more than `percent` would be used after `count` more entries. */
static bool limit_passed(const struct journal *j, bool message, uint32_t count, size_t bytes, uint32_t percent, struct usage_of_limit *out)
{
	const struct journal_counts n = j ? j->n : (struct journal_counts){ 0 };
	const struct usage_of_limit all[] = {
		{ n.written + count, LIMIT_STEP_ENTRIES, "entries in its journal" },
		{ n.bytes + bytes, LIMIT_STEP_BYTES, "bytes in its journal" },
		{ n.messages + count, LIMIT_STEP_ENTRIES, "messages in all" },
		{ n.message_bytes + bytes, LIMIT_STEP_BYTES, "bytes of messages in all" },
		{ n.unread + count, LIMIT_STEP_INBOX, "unread messages" },
	};
	for (size_t i = message ? 2 : 0; i < (message ? 5 : 2); i++) {
		*out = all[i];
		if (out->used * 100 > out->limit * percent)
			return true;
	}
	return false;
}

enum err journal_room(const struct journal *j, bool message, uint32_t count, size_t bytes, char text[256])
{
	struct usage_of_limit u;
	if (message && j && j->closed)
		return refuse_with(text, ERR_WRONG_STATE, "the task has closed its inbox");
	if (!limit_passed(j, message, count, bytes, 100, &u))
		return ERR_OK;
	(void)snprintf(text, 256, "a task can have at most %llu %s", (unsigned long long)u.limit, u.what);
	return u.limit == LIMIT_STEP_INBOX ? ERR_QUEUE_FULL : ERR_TOO_BIG;
}

bool steps_warning(const struct tasks *t, uint64_t task, bool inbox, char text[256])
{
	struct usage_of_limit u;
	if (!limit_passed(journal_of(t, task), inbox, 0, 0, 80, &u))
		return false;
	(void)snprintf(text, 256, "task %llu has %llu of at most %llu %s", (unsigned long long)task, (unsigned long long)u.used,
		       (unsigned long long)u.limit, u.what);
	return true;
}

bool journal_has_message(const struct journal *j, uint64_t id)
{
	const uint64_t *ids = j && id ? journal_list(j, LIST_IDS) : NULL;
	for (uint32_t i = 0; ids && i < j->n.id_count; i++)
		if (ids[i] == id)
			return true;
	return false;
}

/* ---- suspending and waking ---- */

static void wake(struct tasks *t, struct hot *h)
{
	if (h->final != TASK_UNKNOWN || h->blocked)
		return;
	h->ready_ms = 0;
	if (!t->begun) {
		task_unprepare(t, h);
	} else if (h->state == TASK_SCHEDULED && !h->settling) {
		view_leave(t, h);
		view_enter(t, h, t->time_ms, false);
	}
}

/* A line without a topic stands for every topic. */
static bool waits_for_topic(const struct journal *j, struct span topic)
{
	struct span awaited;
	for (size_t at = 0; journal_next_wait(j, STEP_RECEIVE, &at, &awaited);)
		if (awaited.len == 0 || span_eq(awaited, topic))
			return true;
	return false;
}

/* Takes arrivals that came while the worker was suspending the task for the ends of children, which is the worst case unless the task
 * waits for a message. Returns true if they cannot have ended a wait. */
static bool sleeps_through(struct journal *j, uint32_t missed)
{
	if (!j->revised || j->cancelled || journal_wait(j, STEP_RECEIVE).data)
		return false;
	if (j->n.children == 0)
		return true;
	if (missed >= j->n.children)
		return false;

	j->n.children = (uint16_t)(j->n.children - missed);
	return true;
}

void steps_again(struct tasks *t, struct hot *h, const struct settlement *s)
{
	struct journal *j = journal_of(t, h->task);
	struct reader r = { .rest = s->text };
	struct step_suspend suspend;
	read_into(&r, &suspend, sizeof suspend);
	h->suspended = s->outcome.kind == OUTCOME_SUSPENDED && !r.failed;
	j->n.children = h->suspended ? (uint16_t)MIN_OF(suspend.children, (uint32_t)UINT16_MAX) : 0;
	set_waits(t, j, h->suspended ? r.rest : span_of(NULL, 0));
	delivery_ended(t, h, j);
	watch_failing(t, h, j, h->suspended && suspend.delay_ms > 0 && journal_wait(j, STEP_RUN).data);
	if (!h->suspended)
		return;
	h->result_addr = h->result_size = 0;
	if (suspend.arrivals != j->n.arrivals && !sleeps_through(j, j->n.arrivals - suspend.arrivals))
		h->ready_ms = 0;

	const bool shows_progress = h->life && (h->life->progress > 0 || h->life->progress_size > 0);
	if (h->life && !life_is_durable(h->life) && !shows_progress)
		life_free(t, h);
}

void journal_arrive(struct tasks *t, struct journal *j, struct journal_part part)
{
	journal_append(t, j, part, 1);
	j->n.arrivals++;
}

void steps_cancel(struct tasks *t, struct hot *h)
{
	struct journal *j = journal_of(t, h->task);
	if (j->cancelled)
		return;
	j->cancelled = h->compensates = true;
	journal_arrive(t, j, (struct journal_part){ .ref = t->time_ms, .what = PART_CANCEL });
	wake(t, h);
}

void steps_redriven(struct tasks *t, struct hot *h)
{
	struct journal *j = journal_of(t, h->task);
	j->cancelled = h->compensates = h->suspended = false;
	if (j->has_marks)
		journal_marks(j)->cancelled_again = 0;
	journal_arrive(t, j, (struct journal_part){ .ref = t->time_ms, .what = PART_REDRIVE });
	compensation_redriven(j, false);
}

void steps_ended(struct tasks *t, struct hot *h, const struct settlement *s)
{
	struct journal *j = journal_of(t, h->task);
	watch_failing(t, h, j, false);
	compensation_ended(j, s);
	steps_set_pass(t, h->task, span_of(NULL, 0));
	j->stop = STOP_UNREAD;
}

struct hot *steps_parent(const struct tasks *t, const struct hot *child)
{
	const struct life *l = child ? child->life : NULL;
	struct hot *h = l && l->parent && !l->inherited ? hot_find(t, l->parent) : NULL;
	return h && h->has_steps ? h : NULL;
}

/* A part has room for one id, and the record knows the result under another one. */
static struct journal_part stand_in_part(struct journal_part part, const struct settlement *s)
{
	part.what = PART_STAND_IN;
	part.bytes = settle_index_of(s->record, s->outcome.task) & 0xfffff;
	return part;
}

void steps_child_ended(struct tasks *t, const struct hot *child, const struct settlement *s)
{
	struct hot *h = steps_parent(t, child);
	if (!h || h->final == TASK_DONE)
		return;
	struct journal *j = journal_of(t, h->task);
	struct blob *blob = s->kind == PAYLOAD_BLOB ? task_blob(t, h->class, s->text) : NULL;
	struct journal_part part = { .ref = journal_child_of(j, child->task), .what = outcome_state(&s->outcome) & 15u,
				     .code = (uint8_t)s->outcome.code };
	bool fits = s->text.len <= LIMIT_STEP_VALUE && j->n.bytes + s->text.len <= LIMIT_STEP_BYTES && (blob || s->kind != PAYLOAD_BLOB);
	if (s->record && s->text.len > 0 && fits) {
		part.addr = s->result_addr;
		part.bytes = s->text.len & 0xfffff;
		j->n.bytes += part.bytes;
		if (blob)
			blobs_hold_task(t->blobs, BLOB_OF_YIELD, h->task, blob);
		if (part.ref != child->task)
			part = stand_in_part(part, s);
	} else if (s->outcome.kind == OUTCOME_DONE && s->text.len > 0) {
		part.code = ERR_TOO_BIG;
	}
	journal_arrive(t, j, part);
	if (s->outcome.kind != OUTCOME_DONE)
		j->has_no_failed_child = false;
	if (s->outcome.kind == OUTCOME_DONE && j->has_marks)
		journal_child_succeeded(j, part.ref);
	if (h->suspended && j->n.children > 0 && --j->n.children == 0)
		wake(t, h);
}

/* ---- REC_STEP ---- */

static bool blobs_exist(const struct tasks *t, uint32_t class, struct span entries)
{
	for (struct step s; step_next(&entries, &s);)
		if (s.e.payload == PAYLOAD_BLOB && !task_blob(t, class, s.value))
			return false;
	return true;
}

void journal_count_message(struct tasks *t, struct hot *h, struct journal *j, const struct step *message)
{
	j->n.message_bytes += (uint32_t)step_size(message);
	j->n.messages++;
	j->n.unread++;
	j->n.arrivals++;
	if (h->suspended && waits_for_topic(j, message->name))
		wake(t, h);
}

void steps_progress(struct tasks *t, struct hot *h)
{
	h->failed = 0;
	h->lost_worker = false;
	lease_note_progress(t, h);
}

static bool closes_inbox(const struct step *s)
{
	return s->e.kind == STEP_CLOSE && s->e.state == TASK_DONE;
}

/* A message may have come since the worker found the inbox empty. A Close is the only entry of its record. */
static bool closes_too_late(const struct journal *j, struct span entries)
{
	struct step s;
	return step_next(&entries, &s) && closes_inbox(&s) && !j->closed && s.e.ref != j->n.arrivals;
}

/* A step with a flag is listed before it runs. That must not halve the number of steps that fit, so it has a limit of its own. */
static bool is_free_listing(const struct journal *j, const struct step *s)
{
	const uint32_t uncounted = j->n.entries - j->n.arrivals - j->n.written;
	return s->flags & (STEP_FLAG_COMPENSATION | STEP_FLAG_UNCANCELLABLE) && step_is_listing(&s->e) && uncounted <= LIMIT_STEP_ENTRIES;
}

static void count_entry(struct tasks *t, struct hot *h, struct journal *j, const struct step *s, bool live)
{
	if (s->e.payload == PAYLOAD_BLOB)
		blobs_hold_task(t->blobs, BLOB_OF_YIELD, h->task, task_blob(t, h->class, s->value));
	if (s->e.kind == STEP_MESSAGE) {
		journal_count_message(t, h, j, s);
		return;
	}

	j->n.bytes += (uint32_t)step_size(s);
	if (!is_free_listing(j, s))
		j->n.written++;
	if (steps_any_start_note(t) && !step_keeps_start_note(s))
		start_note_drop(t, h->task);
	watch_entry(t, h, j, &s->e, live);

	const bool takes_message = s->e.kind == STEP_RECEIVE || (s->e.kind == STEP_RACE && s->value.len > 0);
	if (takes_message && s->e.state == TASK_DONE && j->n.unread > 0)
		j->n.unread--;
	if (closes_inbox(s)) {
		j->closed = true;
		j->n.unread = 0;
	}
	if (s->e.kind != STEP_RUN || s->e.state != TASK_SCHEDULED)
		steps_progress(t, h);
}

static enum err apply_entries(struct tasks *t, const struct rec_step *rec, struct span entries, uint64_t addr, bool live)
{
	struct journal *j = journal_of(t, rec->task);
	const bool message = rec->op == STEP_OP_MESSAGE;
	uint32_t class;
	struct hot *h;
	char text[256];
	if (j && live && !message)
		j->unapplied--;
	if (live && rec->owner)
		owner_arrived(t, rec->owner, 0, 0, entries.len);
	if (message && journal_has_message(j, rec->extra))
		return ERR_OK;
	if (!task_open(t, rec->task, &class, &h) || (!message && !(h && h->has_steps)))
		return message ? ERR_WRONG_STATE : ERR_STALE_LEASE;
	if (rec->version >= REC_STEP_2 && j && closes_too_late(j, entries))
		return ERR_WRONG_STATE;
	enum err e = blobs_exist(t, class, entries) ? journal_room(j, message, rec->count, entries.len, text) : ERR_NOT_FOUND;
	if (e != ERR_OK)
		return e;
	h = task_object(t, rec->task);
	j = journal_make(t, h);
	if (rec->version >= REC_STEP_2)
		journal_revise(t, j, rec->needs_steps_2);
	if (rec->version == REC_STEP_3 || (rec->version == REC_STEP_4 && rec->extra))
		journal_mark(t, j);
	if (rec->version == REC_STEP_4)
		j->has_uncancellable = true;
	if (j->has_marks && !message)
		compensation_count(t, j, rec->task, entries);
	journal_append(t, j, (struct journal_part){ .addr = addr, .bytes = entries.len & 0xfffff }, rec->count);
	journal_charge(t, j, rec->owner, entries.len);
	if (message && rec->extra) {
		journal_splice(t, j, LIST_IDS, j->n.id_count * sizeof rec->extra, 0, span_of(&rec->extra, sizeof rec->extra));
		j->n.id_count++;
	}
	for (struct step s; step_next(&entries, &s);)
		count_entry(t, h, j, &s, live);
	return ERR_OK;
}

static enum err apply_begin(struct tasks *t, const struct rec_step *rec, struct span body)
{
	uint32_t class;
	struct hot *h = hot_find(t, rec->task);
	if (h)
		h->begins_steps = false;
	if (!task_open(t, rec->task, &class, &h))
		return ERR_STALE_LEASE;
	h = task_object(t, rec->task);
	struct journal *j = journal_make(t, h);
	if (!h->has_steps && rec->version == REC_STEP_4) {
		uint32_t code_version = 0;
		read_into(&(struct reader){ .rest = body }, &code_version, sizeof code_version);
		journal_set_code_version(t, h, j, code_version);
	}
	if (!h->has_steps && t->begun) {
		j->rests = j->rests_for_markers = true;
		j->first_reader = h->acquired;
	}
	j->n.key = rec->extra;
	journal_index(t, rec->task, rec->extra);
	h->has_steps = true;
	h->expires_ms = 0; /* it has started, even if no record says so */
	if (t->begun)
		view_timer(t, h);
	return ERR_OK;
}

/* The record is a BEGIN, and earlier releases apply it as one. So it must have the same effects here. */
static enum err apply_start_note(struct tasks *t, const struct rec_step *rec, struct span name, bool live)
{
	struct journal *j = journal_of(t, rec->task);
	if (j && live)
		j->unapplied--;

	const enum err e = apply_begin(t, rec, span_of(NULL, 0));
	if (e == ERR_OK)
		start_note_set(t, rec->task, name);
	return e;
}

/* Another merge may have changed the parts since the proposal. This one counts only if it still replaces whole parts. */
static void apply_merge(struct tasks *t, const struct rec_step *rec, struct span entries, uint64_t addr)
{
	struct journal *j = journal_of(t, rec->task);
	if (!j || rec->generation != j->generation || rec->count == 0 || rec->extra + rec->count > j->n.entries)
		return;
	const uint32_t first = (uint32_t)rec->extra, from = journal_position(j, first), last = journal_position(j, first + rec->count - 1);
	if (j->parts[from].first != first || part_end(j, last) != first + rec->count)
		return;
	journal_unpin(t, j, from, last + 1);
	parts_replace(t, j, from, last + 1, (struct journal_part){ .addr = addr, .first = first, .bytes = entries.len & 0xfffff });
}

void apply_step(struct tasks *t, const struct log_record *record, bool live, struct applied *out)
{
	struct reader r = { .rest = record->body };
	struct rec_step rec;
	read_into(&r, &rec, sizeof rec);
	ENSURE(!r.failed);
	if (rec.op == STEP_OP_MERGE) {
		if (live && rec.compacts)
			compaction_applied(t, record->body.len);
		apply_merge(t, &rec, r.rest, record->addr);
		return;
	}
	if (rec.op == STEP_OP_DISOWN) {
		apply_disown(t, r.rest);
		return;
	}

	out->origin = APPLIED_ADMIN;
	if (rec.op >= STEP_OP_RESET) {
		out->code = (uint16_t)apply_repair(t, &rec, r.rest, record->addr);
		out->affected = out->code == ERR_OK;
		return;
	}

	if (rec.op == STEP_OP_BEGIN && rec.version == REC_VERSION && r.rest.len > 0)
		out->code = (uint16_t)apply_start_note(t, &rec, r.rest, live);
	else if (rec.op == STEP_OP_BEGIN)
		out->code = (uint16_t)apply_begin(t, &rec, r.rest);
	else if (rec.op == STEP_OP_CONTINUE)
		out->code = (uint16_t)apply_continue(t, &rec, r.rest, record->addr, live);
	else
		out->code = (uint16_t)apply_entries(t, &rec, r.rest, record->addr, live);
	out->affected = steps_show(t, rec.task).arrivals;
}
