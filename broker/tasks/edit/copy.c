/* broker/tasks/edit/copy.c: moves tasks to another queue, corrects their payloads and runs them again. See edit.h.
 *
 * Invariants
 *  1. A waiting source is withheld from the proposal to the apply, so no worker gets both the source and its copy.
 *  2. The apply checks the sources again, on durable state alone, because other records may have come in between.
 *  3. Dependencies and groups know tasks by id. A task that is part of one is never replaced while it is open. */
#include "edit_apply.h"

#include "broker/tasks/lease/lease.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/dedup/exclusive.h"
#include "broker/tasks/flow/hooks.h"
#include "broker/tasks/steps/journal.h"

/* Why an open task cannot be replaced by a copy, or NULL. */
static const char *tie_of(const struct tasks *t, uint64_t task, const struct hot *h)
{
	const struct journal *j = h && h->has_journal ? journal_of(t, task) : NULL;
	if (j && (h->has_steps || j->n.entries > 0))
		return "has steps or messages";
	if (j || steps_parent(t, h)) /* an empty journal only notes that the parent has disowned it */
		return "is the child of a task with steps";
	if (h && h->blocked)
		return "waits for other tasks";
	if (map64_find(&t->before, task))
		return "has other tasks waiting for it";

	const bool is_counted = h && h->counted;
	if (map64_find(&t->callbacks, task) || (group_of(t, task) && !is_counted))
		return "is part of a group";
	if (h && (h->cancel_noted || h->superseded))
		return "is being cancelled";
	return NULL;
}

/* The same for a proposal, which also knows the leases. */
static const char *obstacle_of(struct tasks *t, uint64_t task, const struct hot *h)
{
	if (tasks_is_withheld(t, task))
		return "may be running in a worker that has not reconnected yet";
	if (h) {
		if (h->place == PLACE_HELD || h->place == PLACE_ORPHAN || h->place == PLACE_LIMBO)
			return "is running";
		if (h->settling || h->cancelling)
			return "is just finishing";
	}
	return tie_of(t, task, h);
}

/* ---- propose ---- */

struct deadlines { uint64_t ready_ms, expires_ms, close_ms; };

static struct deadlines deadlines_of(const struct hot *h)
{
	if (!h)
		return (struct deadlines){ 0 };
	return (struct deadlines){ h->ready_ms, task_expiry(h), h->life ? h->life->close_ms : 0 };
}

bool tasks_move_together(struct tasks *t, uint64_t first, uint64_t task)
{
	uint32_t class, first_class;
	struct hot *h, *first_h;
	if (!task_open(t, first, &first_class, &first_h) || !task_open(t, task, &class, &h))
		return false;
	if (class != first_class || obstacle_of(t, task, h))
		return false;

	uint64_t addr, first_addr;
	uint32_t item, first_item;
	if (!task_locate(t, first, &first_addr, &first_item) || !task_locate(t, task, &addr, &item))
		return false;

	/* The copies share one head, so they get the same deadlines. */
	const struct deadlines deadlines = deadlines_of(h);
	const struct deadlines first_deadlines = deadlines_of(first_h);
	const bool is_same_record = addr == first_addr && item - first_item == task - first;
	return is_same_record && memcmp(&deadlines, &first_deadlines, sizeof deadlines) == 0;
}

static enum copy_kind refuse_copy(const struct task_copy *copy, const char *obstacle, char text[256])
{
	(void)snprintf(text, 256, "task %llu %s, so it cannot be %s", (unsigned long long)copy->source, obstacle,
		       copy->move ? "moved" : "corrected");
	return 0;
}

static enum copy_kind kind_of_open(struct tasks *t, const struct task_copy *copy, const struct hot *h, char text[256])
{
	if (!copy->move && !copy->corrected) {
		(void)snprintf(text, 256, "task %llu has not finished yet", (unsigned long long)copy->source);
		return 0;
	}

	const char *obstacle = obstacle_of(t, copy->source, h);
	if (obstacle)
		return refuse_copy(copy, obstacle, text);
	if (copy->move)
		return COPY_MOVE;

	if (copy->head->order_key.len > 0) {
		(void)snprintf(text, 256,
			       "task %llu has an ordering key, and a corrected task would come after the later tasks of that key; "
			       "if that is acceptable, cancel it and then rerun it", (unsigned long long)copy->source);
		return 0;
	}
	return COPY_CORRECT;
}

/* How the copy relates to its source; 0: it is refused. */
static enum copy_kind kind_of(struct tasks *t, const struct task_copy *copy, char text[256])
{
	uint32_t class;
	struct hot *h;
	if (task_open(t, copy->source, &class, &h))
		return kind_of_open(t, copy, h, text);

	const bool is_dead = h && h->final == TASK_DEAD;
	if (!copy->move)
		return is_dead ? COPY_REVIVE : COPY_RERUN;
	if (!is_dead)
		return refuse_copy(copy, "has already finished", text);
	if (h->has_journal)
		return refuse_copy(copy, tie_of(t, copy->source, h), text);
	return COPY_MOVE_DEAD;
}

static bool replaces_open(enum copy_kind kind)
{
	return kind == COPY_MOVE || kind == COPY_CORRECT;
}

/* 0 means no deadline, so a deadline that has passed leaves 1 ms. */
static uint64_t time_left(uint64_t deadline_ms, uint64_t now_ms)
{
	return deadline_ms ? MAX_OF(ms_between(now_ms, deadline_ms), (uint64_t)1) : 0;
}

/* The copy of a waiting task keeps its deadlines. Any other copy has no delay, and its time limits start again. */
static void set_deadlines(struct task_head *head, enum copy_kind kind, const struct hot *source, uint64_t now_ms)
{
	const struct deadlines d = deadlines_of(source);
	head->delay_ms = replaces_open(kind) ? ms_between(now_ms, d.ready_ms) : 0;
	if (!replaces_open(kind))
		return;
	head->expires_ms = head->expires_ms ? time_left(d.expires_ms, now_ms) : 0; /* 0: the setting of the copy's queue */
	head->close_ms = time_left(d.close_ms, now_ms);
}

enum err tasks_propose_copy(struct tasks *t, struct log *log, const struct task_copy *copy, uint64_t now_ms, uint32_t *count,
			    uint64_t *first_copy, char text[256])
{
	const struct rec_copy rec = { .kind = (uint8_t)kind_of(t, copy, text) };
	if (rec.kind == 0)
		return ERR_WRONG_STATE;

	struct buf section = { NULL, 0, 0 };
	buf_append(&section, &rec, sizeof rec);
	buf_append(&section, copy->reason.data, rec.kind == COPY_MOVE_DEAD ? copy->reason.len : 0);

	set_deadlines(copy->head, rec.kind, hot_find(t, copy->source), now_ms);
	copy->head->key = span_of(NULL, 0);
	copy->head->dedup = DEDUP_NONE;

	struct task_copy own = *copy;
	if (copy->move) { /* it counts for the same owner as before, whose limits it has passed already */
		own.from.owner = copy->head->principal;
		own.from.guest = owner_of(t, copy->source) != 0;
	}

	*first_copy = tasks_next_number(t);
	struct submit_answer answer;
	uint64_t addr;
	*count = submit_propose_copy(t, log, &own, buf_span(&section), now_ms, &answer, &addr);
	buf_free(&section);
	if (*count == 0) {
		memcpy(text, answer.text, sizeof answer.text);
		if (copy->refusal)
			*copy->refusal = answer.cause;
		return (enum err)answer.runs[0].code;
	}

	if (rec.kind == COPY_MOVE_DEAD && copy->log.len > 0) { /* the copy's own record has no place for log lines */
		const struct outcome item = {
			.task = *first_copy, .size = (uint32_t)copy->reason.len, .kind = OUTCOME_DEAD,
		};
		(void)keep_append_result(log, addr, &item, PAYLOAD_INLINE, copy->reason, copy->log);
	}

	for (uint64_t task = copy->source; replaces_open(rec.kind) && task < copy->source + *count; task++) {
		uint32_t class;
		struct hot *h;
		if (task_open(t, task, &class, &h))
			task_withhold(t, h ? h : hot_new(t, task, class));
	}
	return ERR_OK;
}

/* ---- apply ---- */

static enum copy_kind kind_in(const struct submit_view *v)
{
	return (enum copy_kind)v->copy.data[0];
}

enum err copy_check_sources(struct tasks *t, const struct submit_view *v)
{
	if (kind_in(v) == COPY_RERUN)
		return ERR_OK;

	for (uint64_t task = v->fixed.first_seq; task < v->fixed.first_seq + v->fixed.count; task++) {
		uint32_t class;
		struct hot *h;
		const bool open = task_open(t, task, &class, &h);
		bool fits;
		if (replaces_open(kind_in(v)))
			fits = open && !tie_of(t, task, h);
		else
			fits = h && h->final == TASK_DEAD;
		if (!fits || task_in_doubt(t, task))
			return ERR_WRONG_STATE;
	}
	return ERR_OK;
}

/* The copy, which has just arrived, becomes a dead letter with the source's error and attempts. */
static void copy_dies(struct tasks *t, const struct submit_view *v, uint64_t copy, uint64_t addr)
{
	struct hot *source = hot_find(t, v->fixed.first_seq);
	const struct span reason = rec_copy_reason(v->copy);
	uint32_t class;
	struct hot *h;
	bool open = task_open(t, copy, &class, &h);
	ENSURE(open);
	h = h ? h : hot_new(t, copy, class);

	h->failed = source->failed;
	if (source->life && source->life->note_count > 0) {
		struct life *l = life_of(t, h);
		l->notes = source->life->notes;
		l->note_count = source->life->note_count;
		source->life->notes = NULL;
		source->life->note_count = 0;
	}

	const struct settlement s = {
		.time_ms = t->time_ms, .result_addr = addr, .text = reason, .origin = APPLIED_ADMIN,
		.outcome = { .task = copy, .kind = OUTCOME_DEAD, .code = source->code, .app_code = source->app_code,
			  .attempt = source->attempts, .size = (uint32_t)reason.len },
	};
	task_finish(t, copy, h, class, &s);
	lease_follow_attempts(h);
}

/* Waits for the source get the result of the copy. That costs memory, so in a large move only tasks with a retention are followed. */
static void forward_source(struct tasks *t, const struct submit_view *v, uint64_t source, uint64_t copy)
{
	if (v->options.retention_ms > 0 || dedup_of(t)->replaced < t->rules.retained_max / 8 || forward_to(t, source))
		forward_add(t, source, copy, v->fixed.queue);
}

/* A copy in the same queue takes over its unique, debounce or latest-wins key. Such a key belongs to one queue. */
static void source_ends(struct tasks *t, enum copy_kind kind, uint64_t source, uint64_t copy, bool live)
{
	const struct exclusive *held = t->dedup ? ids_get(&t->dedup->by_task, source) : NULL;
	struct exclusive key = held ? *held : (struct exclusive){ .first = 0 };
	const bool had_key = held != NULL;
	const bool moves = kind == COPY_MOVE || kind == COPY_MOVE_DEAD;

	uint32_t class;
	struct hot *h;
	flow_child_replaced(t, source, copy);
	t->archive.muted = moves;
	if (task_open(t, source, &class, &h)) {
		const struct settlement s = {
			.time_ms = t->time_ms, .live = live, .origin = APPLIED_ADMIN, .replaced_by = copy,
			.outcome = { .task = source, .kind = OUTCOME_CANCELLED, .code = ERR_CANCELLED },
		};
		task_finish(t, source, h, class, &s);
	} else {
		task_forget(t, h);
	}

	key.first = copy;
	key.parked = false;
	if (moves)
		task_wipe(t, source, WIPE_MOVED);
	else if (had_key && !exclusive_find(t, key.name))
		exclusive_add(t, &key);
	t->archive.muted = false;
}

/* A finished task that can still be retried has parked its key. Its rerun takes the key if that is free, as a retry would. */
static void rerun_takes_key(struct tasks *t, uint64_t source, uint64_t copy)
{
	const struct exclusive *held = t->dedup ? ids_get(&t->dedup->by_task, source) : NULL;
	if (!held || !held->parked || exclusive_find(t, held->name))
		return;

	struct exclusive key = *held;
	key.first = copy;
	key.parked = false;
	exclusive_add(t, &key);
}

/* The apply has refused the copy, so a source that the proposal has withheld waits again. */
static void source_stays(struct tasks *t, uint64_t source)
{
	struct hot *h = hot_find(t, source);
	if (!h || h->final != TASK_UNKNOWN || !h->settling)
		return;
	view_leave(t, h);
	view_enter(t, h, t->time_ms, true);
}

void copy_applied(struct tasks *t, const struct submit_view *v, uint64_t first, uint64_t addr, enum err code, bool live,
		  struct applied *out)
{
	const enum copy_kind kind = kind_in(v);
	out->origin = APPLIED_ADMIN;
	out->code = (uint16_t)code;

	if (code != ERR_OK) {
		const bool has_withheld = live && replaces_open(kind);
		for (uint32_t i = 0; has_withheld && t->begun && i < v->fixed.count; i++)
			source_stays(t, v->fixed.first_seq + i);
		return;
	}

	out->affected = v->fixed.count;
	/* The copies read the results of the tasks that their head names. */
	after_link_final(t, v, NULL, 0, first, v->fixed.count);
	if (kind == COPY_RERUN) {
		rerun_takes_key(t, v->fixed.first_seq, first);
		return;
	}

	for (uint32_t i = 0; i < v->fixed.count; i++) {
		forward_source(t, v, v->fixed.first_seq + i, first + i);
		if (kind == COPY_MOVE_DEAD)
			copy_dies(t, v, first, addr);
		source_ends(t, kind, v->fixed.first_seq + i, first + i, live);
	}
}
