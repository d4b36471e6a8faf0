/* broker/tasks/finished/finished.c: decides which finished tasks the history keeps, and describes them. See finished.h. */
#include "broker/state/hash.h"
#include "broker/tasks/steps/repairs.h"
#include "broker/tasks/steps/steps.h"
#include "details.h"

void archive_attach(struct tasks *t, struct archive_hooks hooks)
{
	t->archive.hooks = hooks;
}

void archive_set_defaults(struct tasks *t, uint64_t success_ms, uint64_t failure_ms)
{
	t->archive.success_ms = success_ms;
	t->archive.failure_ms = failure_ms;
}

static uint64_t setting_ms(const struct tasks *t, const struct queue *q, bool success)
{
	uint64_t ms = 0;
	if (q)
		ms = (uint64_t)(success ? q->settings.history_ms : q->settings.failure_history_ms);
	if (ms == 0)
		ms = success ? t->archive.success_ms : t->archive.failure_ms;
	return ms > 1 ? ms : 0; /* 1 ms is how a queue turns the history off */
}

uint64_t archive_span_ms(const struct tasks *t, uint32_t queue, enum task_state state)
{
	const struct queue *q = queue_at(t, queue);
	const uint64_t retention_ms = q ? (uint64_t)q->settings.retention_ms : 0;
	const uint64_t success = MAX_OF(setting_ms(t, q, true), retention_ms);
	const uint64_t failure = setting_ms(t, q, false);
	if (state != TASK_UNKNOWN)
		return state == TASK_DONE ? success : failure;

	/* For any state: the shorter of the two spans, not counting one that is 0. */
	return success && failure ? MIN_OF(success, failure) : success + failure;
}

struct archive_spans archive_spans_of(const struct tasks *t, uint32_t queue)
{
	return (struct archive_spans){ archive_span_ms(t, queue, TASK_DONE), archive_span_ms(t, queue, TASK_FAILED) };
}

void archive_settings_changed(struct tasks *t, uint32_t queue, struct archive_spans before)
{
	const struct archive_hooks *hooks = &t->archive.hooks;
	const struct archive_spans now = archive_spans_of(t, queue);
	if (hooks->raised && now.success_ms > before.success_ms)
		hooks->raised(hooks->ctx, tasks_queue_name(t, queue), true, before.success_ms);
	if (hooks->raised && now.failure_ms > before.failure_ms)
		hooks->raised(hooks->ctx, tasks_queue_name(t, queue), false, before.failure_ms);
}

bool tasks_has_payload(struct tasks *t, uint64_t task)
{
	uint32_t index;
	const struct task_segment *s = segment_of(t, task, &index);
	return s && segment_is_live(s, index);
}

/* The retention that the task or its queue has asked for. The default one, for a submitter that waits, does not count. */
static uint64_t retention_of(const struct tasks *t, uint32_t class, const struct hot *h)
{
	uint64_t ms = 0;
	if (h)
		ms = h->retention_ms;
	else if (class_options(class) < OPTIONS_MAX)
		ms = t->options[class_options(class)].retention_ms;
	if (!retention_may_be_default(ms))
		return ms;

	const bool queue_has_asked = t->queues[class_queue(class) - 1]->settings.retention_ms == RETENTION_DEFAULT_MS;
	return queue_has_asked ? ms : 0;
}

bool archive_wants_success(const struct tasks *t, uint32_t class, const struct hot *h)
{
	if (!t->archive.hooks.finished)
		return false;
	return setting_ms(t, t->queues[class_queue(class) - 1], true) > 0 || retention_of(t, class, h) > 0;
}

/* If the settlement names no worker, a task that has not succeeded is attributed to its last attempt. */
static void take_worker_from_last_attempt(struct finished_info *info)
{
	if (info->worker.len > 0 || info->attempt_count == 0)
		return;

	if (info->process.host.len == 0)
		info->process = info->attempts[info->attempt_count - 1].process;
	info->worker = info->attempts[info->attempt_count - 1].worker;
}

/* Adds what the queue's settings decide, and gives the task to the history. False: it has expired already. */
static bool hand_over(struct tasks *t, struct finished *f, uint32_t queue, uint64_t retention_ms)
{
	const struct queue *q = t->queues[queue - 1];
	const bool success = f->info.state == TASK_DONE;
	const bool keeps_all = q->settings.history_payload == HISTORY_PAYLOAD_ALL;
	const bool keeps_failures = q->settings.history_payload == HISTORY_PAYLOAD_FAILURES;
	t->archive.last.task = 0;
	f->until_ms = ms_after(f->info.settled_ms, MAX_OF(setting_ms(t, q, success), retention_ms));
	if (f->until_ms <= t->time_ms)
		return false;

	if (success && keeps_all)
		f->result_until_ms = f->until_ms;
	else if (success && retention_ms)
		f->result_until_ms = ms_after(f->info.settled_ms, retention_ms);
	else if (success)
		f->result_addr = 0;

	f->queue = tasks_queue_name(t, queue);
	f->scratch = tasks_queue_is_scratch(t, queue);
	f->keeps_payload = keeps_all || (!success && keeps_failures);
	t->archive.hooks.finished(t->archive.hooks.ctx, f);
	return true;
}

/* `v` describes the task as final. `s` is NULL for a task that has ended earlier. */
static void hand_over_view(struct tasks *t, uint64_t task, const struct task_view *v, uint64_t retention_ms, const struct settlement *s)
{
	const bool success = v->state == TASK_DONE;
	struct attempt_info attempts[LIMIT_HISTORY];
	struct finished f = {
		.info = {
			.task = task, .state = (uint8_t)v->state, .priority = v->priority, .reason = v->asked,
			.settled_ms = v->settled_ms, .leased_ms = v->leased_ms, .started_ms = v->started_ms,
			.acquired = v->acquired, .failed = v->failed, .max_attempts = v->max_attempts,
			.app_code = v->app_code, .code = v->code, .parent = v->parent, .root = v->root,
			.yields = v->yields, .result_size = success ? v->result_size : 0,
			.attempts = attempts, .attempt_count = tasks_history(t, task, attempts),
		},
		.addr = v->addr, .item = v->item, .result_addr = v->result_addr,
	};

	if (t->steps.journals.count > 0) {
		f.journal = steps_places(t, task);
		f.has_steps = f.journal.len > 0 || steps_begun(t, task);
		f.compensation = (uint8_t)steps_compensation(t, task);
	}
	if (s) {
		f.info.worker = settlement_worker(s);
		f.info.process = settlement_process(s);
		f.info.replaced_by = s->replaced_by;
		f.discarded = s->replaced_by != 0 || s->purged;
	}
	if (!success)
		take_worker_from_last_attempt(&f.info);

	(void)hand_over(t, &f, v->queue, retention_ms);
}

/* False if the task is no success, or has more to tell than these facts. */
static bool success_facts_of(const struct tasks *t, const struct hot *h, uint32_t class, const struct settlement *s,
			     struct success_facts *out)
{
	const struct outcome *item = &s->outcome;
	if (item->kind != OUTCOME_DONE || !s->record)
		return false;
	if (s->replaced_by || s->purged)
		return false;
	if (h && h->life)
		return false;
	const bool may_have_journal = t->steps.journals.count > 0 && (!h || h->has_journal);
	if (may_have_journal)
		return false;

	const struct process_info process = settlement_process(s);
	*out = (struct success_facts){
		.record = s->result_addr, .started_ms = item->started_ms, .retention_ms = retention_of(t, class, h),
		.host = process.host.data, .host_size = (uint32_t)process.host.len, .pid = process.pid,
		.queue = class_queue(class), .priority = class_priority(class),
		.acquired = item->attempt, .code = item->code, .app_code = item->app_code, .result_size = item->size,
	};
	if (!h) {
		out->max_attempts = class_options(class) < OPTIONS_MAX ? t->options[class_options(class)].max_attempts : 0;
		return true;
	}

	out->leased_ms = h->leased_ms;
	out->started_ms = h->started_after ? h->leased_ms + h->started_after - 1 : item->started_ms;
	out->acquired = MAX_OF(out->acquired, (uint32_t)MAX_OF(h->acquired, h->attempts));
	out->failed = h->failed;
	out->max_attempts = h->max_attempts;
	return true;
}

/* Hands over a task that has the facts of the last one. Finding a task's place in its record is a search, which its neighbour is spared. */
static bool hand_over_alike(struct tasks *t, uint64_t task)
{
	struct archive *a = &t->archive;
	uint32_t index;
	const struct task_segment *s = segment_of(t, task, &index);
	const bool is_neighbour = s && task == a->last.task + 1;
	const bool is_in_place = is_neighbour && !s->moved && segment_is_live(s, index);
	const bool shares_record = is_in_place && ((uint64_t)s->id << 32 | s->offsets[index]) == a->last.addr;
	if (shares_record)
		a->last.item++;
	else if (!task_locate(t, task, &a->last.addr, &a->last.item))
		return false;

	a->last.task = task;
	return a->hooks.alike(a->hooks.ctx, task, a->last.addr, a->last.item);
}

/* Describes a plain success from its facts, so that later tasks with the same ones need no description. False: it has no payload. */
static __attribute__((noinline)) bool hand_over_success(struct tasks *t, uint64_t task, const struct settlement *s,
							const struct success_facts *facts)
{
	struct archive *a = &t->archive;
	const struct queue *q = queue_at(t, facts->queue);
	if (!q || !task_locate(t, task, &a->last.addr, &a->last.item))
		return false;

	struct finished f = {
		.info = {
			.task = task, .state = TASK_DONE, .priority = (uint8_t)facts->priority,
			.settled_ms = s->time_ms, .leased_ms = facts->leased_ms, .started_ms = facts->started_ms,
			.acquired = facts->acquired, .failed = facts->failed,
			.max_attempts = facts->max_attempts ? facts->max_attempts : (uint32_t)q->settings.max_attempts,
			.app_code = facts->app_code, .code = (uint16_t)facts->code, .result_size = facts->result_size,
			.worker = settlement_worker(s), .process = { span_of(facts->host, facts->host_size), facts->pid },
		},
		.addr = a->last.addr, .item = a->last.item, .result_addr = facts->result_size ? facts->record : 0,
	};

	const bool shares_record = s->record->count > 1;
	if (hand_over(t, &f, facts->queue, facts->retention_ms) && shares_record) {
		a->last.facts = *facts;
		a->last.task = task;
	}
	return true;
}

/* Describes any task in full. */
static __attribute__((noinline)) void hand_over_settled(struct tasks *t, uint64_t task, const struct hot *h, uint32_t class,
							const struct settlement *s)
{
	const struct outcome *item = &s->outcome;
	struct task_view v;
	t->archive.last.task = 0;
	if (!tasks_show(t, task, &v))
		return;

	v.state = (uint8_t)outcome_state(item);
	v.settled_ms = s->time_ms;
	v.acquired = MAX_OF(v.acquired, item->attempt);
	v.code = item->code;
	v.app_code = item->app_code;
	v.result_size = item->size;
	v.result_addr = item->size ? s->result_addr : 0;
	if (item->kind == OUTCOME_DONE && v.started_ms == 0)
		v.started_ms = item->started_ms; /* only the leader has seen the start */

	hand_over_view(t, task, &v, retention_of(t, class, h), s);
}

void archive_finished(struct tasks *t, uint64_t task, const struct hot *h, uint32_t class, const struct settlement *s)
{
	const struct archive *a = &t->archive;
	if (!a->hooks.finished || a->muted)
		return;

	/* A dead letter, or a task that can still be retried, is handed over by archive_forgotten. */
	if (s->outcome.kind == OUTCOME_DEAD || s->keep_ms > 0)
		return;
	if (s->outcome.kind == OUTCOME_DONE && !archive_wants_success(t, class, h))
		return;

	struct success_facts facts __attribute__((uninitialized));
	const bool plain = a->hooks.alike && success_facts_of(t, h, class, s, &facts);
	const bool is_like_last = plain && a->last.task != 0 && memcmp(&facts, &a->last.facts, sizeof facts) == 0;
	if (is_like_last && hand_over_alike(t, task))
		return;
	if (!plain || !hand_over_success(t, task, s, &facts))
		hand_over_settled(t, task, h, class, s);
}

void archive_forgotten(struct tasks *t, const struct hot *h)
{
	/* A move can also make other tasks be forgotten, but no dead letters. */
	const bool moved = t->archive.muted && h->final == TASK_DEAD;
	if (!t->archive.hooks.finished || moved)
		return;

	struct task_view v;
	if (tasks_has_payload(t, h->task) && tasks_show(t, h->task, &v))
		hand_over_view(t, h->task, &v, retention_of(t, h->class, h), NULL);
}

/* ---- erasures ---- */

struct erased_slot { uint64_t task, vnet; };

uint64_t archive_vnet_hash(struct span vnet)
{
	return bytes_hash_keyed(vnet, &(struct hash_key){ { 0, 0 } }, 0) >> 8;
}

static struct erased_slot *slot_of(const struct archive *a, uint64_t number)
{
	return (struct erased_slot *)(void *)a->erased.data + number % ERASED_KEPT;
}

/* Merges the oldest erasure of the full list into the entry of its namespace, which moves to the end. */
static void merge_oldest(struct archive *a)
{
	const struct erased_slot *oldest = slot_of(a, a->erased_count);
	struct erased *older = (void *)a->erased_older.data;
	struct erased e = { ERASED_UP_TO | ERASED_ID(oldest->task), oldest->vnet, a->erased_count - ERASED_KEPT + 1 };

	const size_t count = a->erased_older.len / sizeof e;
	for (size_t i = count; i-- > 0;) {
		if (older[i].vnet != e.vnet)
			continue;
		e.task = MAX_OF(e.task, older[i].task);
		memmove(older + i, older + i + 1, (count - i - 1) * sizeof e);
		a->erased_older.len -= sizeof e;
		break;
	}
	buf_append(&a->erased_older, &e, sizeof e);
}

void archive_erase(struct tasks *t, uint64_t task, uint64_t vnet, struct span filter)
{
	struct archive *a = &t->archive;
	if (a->erased_count < ERASED_KEPT)
		(void)buf_extend(&a->erased, sizeof(struct erased_slot));
	else
		merge_oldest(a);
	*slot_of(a, a->erased_count++) = (struct erased_slot){ task, vnet };

	if (a->hooks.erased)
		a->hooks.erased(a->hooks.ctx, (struct erased){ task, vnet, a->erased_count }, filter);
}

bool archive_lists_erasure(const struct tasks *t, uint64_t task, uint64_t vnet)
{
	for (uint64_t i = 0; i < MIN_OF(t->archive.erased_count, (uint64_t)ERASED_KEPT); i++)
		if (slot_of(&t->archive, i)->task == task)
			return slot_of(&t->archive, i)->vnet == vnet;
	return false;
}

uint64_t archive_erased_count(const struct tasks *t)
{
	return t->archive.erased_count;
}

struct erased archive_erased_after(const struct tasks *t, uint64_t done)
{
	const struct archive *a = &t->archive;
	const struct erased *older = (const void *)a->erased_older.data;
	ENSURE(done < a->erased_count);
	if (a->erased_count - done <= ERASED_KEPT)
		return (struct erased){ slot_of(a, done)->task, slot_of(a, done)->vnet, done + 1 };

	while (older->count <= done) /* the last one ends where the list begins */
		older++;
	return *older;
}

void archive_put(const struct tasks *t, struct buf *out)
{
	const uint64_t head[2] = { REC_VERSION, t->archive.erased_count };
	buf_append(out, head, sizeof head);
	buf_append(out, t->archive.erased.data, t->archive.erased.len);
	buf_append(out, t->archive.erased_older.data, t->archive.erased_older.len);
}

enum err archive_get(struct tasks *t, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	const uint64_t version = read_u64(&r);
	const uint64_t count = read_u64(&r);
	const uint64_t kept = MIN_OF(count, (uint64_t)ERASED_KEPT);
	const size_t bytes = kept * sizeof(struct erased_slot);

	/* Merged entries follow the list. archive_erased_after needs the last one to end where the list begins. */
	struct erased last = { .count = 0 };
	bool whole = !r.failed && r.rest.len >= bytes && (r.rest.len - bytes) % sizeof last == 0;
	if (whole && r.rest.len > bytes)
		memcpy(&last, r.rest.data + r.rest.len - sizeof last, sizeof last);
	if (!whole || version != REC_VERSION || last.count != count - kept) {
		(void)snprintf(text, 256, "the checkpoint's list of erased tasks has an unknown format");
		return ERR_DAMAGED;
	}

	t->archive.erased_count = count;
	buf_append(&t->archive.erased, r.rest.data, bytes);
	buf_append(&t->archive.erased_older, r.rest.data + bytes, r.rest.len - bytes);
	return ERR_OK;
}
