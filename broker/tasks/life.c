/* broker/tasks/life.c: yields, progress and phases of tasks, and the objects that keep them.
 *
 *   tasks_report -> LIFE propose -> log ... commit -> LIFE apply -> streams -> UPDATES
 *
 * Invariants
 *  1. Yields of a task are numbered from 0 without gap: apply takes the next number and no other, whoever proposed it.
 *  2. yields <= yields_next; they are equal when no record is under way. What lies between is not acknowledged to anybody.
 *  3. Every run pins its record until the task is forgotten; a task that has yields is kept after its end. */
#include "life.h"
#include "lease/claims.h"
#include "wire/msg/failure_text.h"
#include "finished/details.h"
#include "flow/hooks.h"

#include "lease/lease.h"

#include "broker/state/blob_index.h"

struct life *life_of(struct tasks *t, struct hot *h)
{
	if (h->life)
		return h->life;
	struct life *l = mem_resize(t, NULL, 0, sizeof *l);
	memset(l, 0, sizeof *l);
	l->task = h->task;
	return h->life = l;
}

bool life_is_durable(const struct life *l)
{
	return l && (l->yields > 0 || (l->lease && l->lease->note.kind == LEASE_FIRST) || l->parent || l->subject || l->close_ms ||
		     l->note_count > 0 || l->adopter_count > 0);
}

void life_set_running(struct tasks *t, struct life *l, struct span names)
{
	if (l->running)
		l->running = mem_resize(t, l->running, strlen(l->running) + 1, 0);
	if (names.len == 0)
		return;

	const size_t size = strnlen((const char *)names.data, names.len);
	l->running = memcpy(mem_resize(t, NULL, 0, size + 1), names.data, size);
	l->running[size] = 0;
}

void life_attempt_over(struct tasks *t, struct hot *h)
{
	struct life *l = h->life;
	life_set_running(t, l, span_of(NULL, 0));
	if (l->log)
		log_tail_free(t, l);
	l->phase = PHASE_NONE;
	if (!h->has_steps) /* its next delivery goes on from there */
		l->progress = l->progress_size = 0;
}

/* ---- families ---- */

static struct map64 *siblings_of(struct tasks *t, const struct life *l)
{
	return l->subject ? &t->subjects.holders : &t->children;
}

void life_family(struct tasks *t, struct life *l, uint64_t parent, uint64_t root)
{
	*(l->inherited && root == 0 ? &l->subject : &l->parent) = parent;
	l->root = root;
	if (!parent)
		return;
	struct map64_slot *slot = map64_find(siblings_of(t, l), parent);
	l->younger = slot ? (struct life *)(uintptr_t)slot->value : NULL;
	if (l->younger)
		l->younger->elder = l;
	if (slot)
		slot->value = (uintptr_t)l;
	else
		map64_add(siblings_of(t, l), parent, (uintptr_t)l, &t->memory);
}

static void family_leave(struct tasks *t, struct life *l)
{
	if (!l->parent && !l->subject)
		return;
	if (l->younger)
		l->younger->elder = l->elder;
	if (l->elder) {
		l->elder->younger = l->younger;
		return;
	}
	struct map64_slot *slot = map64_find(siblings_of(t, l), l->parent | l->subject);
	if (l->younger)
		slot->value = (uintptr_t)l->younger;
	else
		map64_remove(siblings_of(t, l), slot);
}

void life_free(struct tasks *t, struct hot *h)
{
	struct life *l = h->life;
	if (!l)
		return;
	h->life = NULL;
	if (l->log)
		log_tail_free(t, l);
	life_set_running(t, l, span_of(NULL, 0));
	lease_drop(t, l);
	family_leave(t, l);
	if (l->adopter_count > 0)
		flow_child_finished(t, l);
	for (uint32_t i = 0; i < l->run_count; i++)
		pin_drop(t, l->runs[i].addr);
	t->yields_kept -= l->yields;
	portion_give(&t->yield_portions, l->whose, l->yields);
	t->notes_kept -= l->note_count;
	if (l->yields > 0) /* a journal holds its blobs in the same way */
		blobs_drop_task(t->blobs, BLOB_OF_YIELD, l->task, t->time_ms);
	(void)mem_resize(t, l->runs, l->run_cap * sizeof *l->runs, 0);
	(void)mem_resize(t, l->notes, l->note_count * sizeof *l->notes, 0);
	(void)mem_resize(t, l, sizeof *l, 0);
}

void tasks_family(const struct tasks *t, uint64_t task, uint64_t enough, struct buf *out)
{
	size_t size = sizeof task;
	if (task != 0)
		buf_append(out, &task, size);
	for (size_t i = 0; i < out->len / size && out->len / size < enough; i++) {
		memcpy(&task, out->data + i * size, size);
		const struct map64_slot *slot = map64_find(&t->children, task);
		size_t from = out->len / size;
		for (const struct life *l = slot ? (const struct life *)(uintptr_t)slot->value : NULL; l; l = l->younger)
			buf_append(out, &l->task, size);
		uint64_t *all = (uint64_t *)(void *)out->data;
		for (size_t a = from, b = out->len / size; a + 1 < b; a++) { /* oldest first */
			uint64_t task_a = all[a];
			all[a] = all[--b];
			all[b] = task_a;
		}
	}
}

uint64_t tasks_child(const struct tasks *t, uint64_t parent, uint64_t after)
{
	const struct map64_slot *slot = map64_find(&t->children, parent);
	const struct life *l = slot ? (const struct life *)(uintptr_t)slot->value : NULL;
	const struct hot *h = after ? hot_find(t, after) : NULL;
	if (h && h->life && h->life->parent == parent)
		l = h->life->younger;
	while (l && (l->inherited || (after && l->task >= after)))
		l = l->younger;
	return l ? l->task : 0;
}

enum err tasks_parent(struct tasks *t, uint64_t parent, const struct holder *holder, uint64_t *root, char text[256])
{
	const struct hot *h = hot_find(t, parent);
	const bool is_held = h && h->holder && h->holder == holder && h->final == TASK_UNKNOWN && !h->settling;

	/* After a restart, a repeated submission can overtake the list of its session's leases. */
	if (is_held || (holder && tasks_may_be_held_by(t, parent, holder->key))) {
		*root = h && h->life && h->life->root ? h->life->root : parent;
		return ERR_OK;
	}
	(void)snprintf(text, 256, "parent task %llu is not leased to this session", (unsigned long long)parent);
	if (h && h->has_steps && (h->place == PLACE_LIMBO || tasks_is_withheld(t, parent)))
		return ERR_UNAVAILABLE;
	return h && h->final == TASK_UNKNOWN ? ERR_PERMISSION : ERR_WRONG_STATE;
}

/* ---- history ---- */

void history_add(struct tasks *t, struct hot *h, const struct settlement *s)
{
	struct life *l = life_of(t, h);
	t->queues[class_queue(h->class) - 1]->failures++;
	if (l->note_count < LIMIT_HISTORY) {
		l->notes = mem_resize(t, l->notes, l->note_count * sizeof *l->notes, (l->note_count + 1) * sizeof *l->notes);
		l->note_count++;
		t->notes_kept++;
	} else {
		memmove(l->notes, l->notes + 1, (LIMIT_HISTORY - 1) * sizeof *l->notes);
	}
	struct attempt_note *n = &l->notes[l->note_count - 1];
	memset(n, 0, sizeof *n);
	n->time_ms = s->time_ms;
	n->attempt = s->outcome.attempt;
	n->app_code = s->outcome.app_code;
	n->code = s->outcome.code;
	n->worker_size = (uint8_t)text_shorten(n->worker, sizeof n->worker, settlement_worker(s));
	note_set_process(n, settlement_process(s));
	n->text_size = (uint8_t)text_shorten(n->text, sizeof n->text, s->text);
}

uint32_t tasks_history(const struct tasks *t, uint64_t task, struct attempt_info out[LIMIT_HISTORY])
{
	const struct hot *h = hot_find(t, task);
	uint32_t count = h && h->life ? h->life->note_count : 0;
	for (uint32_t i = 0; i < count; i++) {
		const struct attempt_note *n = &h->life->notes[i];
		out[i] = (struct attempt_info){ n->time_ms, n->attempt, n->app_code, n->code, span_of(n->worker, n->worker_size),
						span_of(n->text, n->text_size), { span_of(n->host, n->host_size), n->pid } };
	}
	return count;
}

/* ---- what workers say ---- */

static void tell(const struct tasks *t, const struct hot *h, const struct update_item *item, struct span data)
{
	if (t->config.hooks.update)
		t->config.hooks.update(t->config.hooks.ctx, item, data, h->life ? h->life->yields_next : 0);
}

void progress_take(struct tasks *t, struct hot *h, const struct report_item *i, struct span text)
{
	bool progress = i->verb == REPORT_PROGRESS;
	if (progress) {
		struct life *l = life_of(t, h);
		l->progress = MIN_OF(i->app_code, 1000000u);
		l->progress_size = (uint8_t)MIN_OF(text.len, sizeof l->progress_text);
		if (l->progress_size > 0)
			memcpy(l->progress_text, text.data, l->progress_size);
	} else {
		log_tail_add(t, h, (uint8_t)MIN_OF(i->class_code, LOG_LEVELS - 1), text);
	}
	const struct update_item item = {
		.task = h->task, .number = progress ? MIN_OF(i->app_code, 1000000u) : 0, .size = (uint32_t)text.len,
		.kind = progress ? UPDATE_PROGRESS : UPDATE_LOG,
		.level = (uint8_t)(progress ? 0 : MIN_OF(i->class_code, LOG_LEVELS - 1)),
	};
	tell(t, h, &item, text);
}

void phase_say(struct tasks *t, struct hot *h, enum phase phase, uint16_t code, struct span why)
{
	const struct update_item item = { .task = h->task, .number = h->acquired, .size = (uint32_t)why.len, .kind = UPDATE_STATE,
					  .level = (uint8_t)phase, .code = code };
	if (phase != PHASE_STARTED && phase != PHASE_RETRY)
		life_of(t, h)->phase = (uint8_t)phase;
	tell(t, h, &item, why);
}

void phase_set(struct tasks *t, struct hot *h, enum phase phase, uint16_t code)
{
	phase_say(t, h, phase, code, (struct span){ NULL, 0 });
}

/* ---- proposing yields ---- */

static struct span vnet_of_task(const struct tasks *t, const struct hot *h)
{
	return vnet_of(tasks_queue_name(t, class_queue(h->class)));
}

static void yields_count(struct tasks *t, struct life *l, uint32_t more)
{
	if (!l->whose)
		l->whose = portion_vnet(vnet_of_task(t, hot_find(t, l->task)));
	portion_take(&t->yield_portions, l->whose, more, &t->memory);
	t->yields_kept += more;
}

struct yield_source { uint64_t offset; struct hot *hot; struct rec_yield_item item; uint8_t kind; };

enum err yield_take(struct tasks *t, struct hot *h, const struct report_item *i, uint64_t offset, bool *wait)
{
	struct life *l = life_of(t, h);
	uint32_t number = i->app_code;
	*wait = false;
	if (number < l->yields)
		return ERR_OK;
	if (number != l->yields_next)
		return ERR_AGAIN;
	if (number >= LIMIT_YIELDS)
		return ERR_TOO_BIG;
	if (!portion_fits(&t->yield_portions, tasks_tenant(t, vnet_of_task(t, h)), 1, t->yields_kept, within_budget(t, YIELDS_KEPT_MAX, 256)))
		return ERR_RESOURCE_EXHAUSTED;
	const struct yield_source source = { offset, h, { h->task, number, i->size, h->acquired, h->epoch },
					     report_payload_kind(i->flags) };
	buf_append(&t->scratch_yields, &source, sizeof source);
	l->yields_next++;
	*wait = true;
	return ERR_OK;
}

bool yields_append(struct tasks *t, struct log *log, struct span payload)
{
	const struct yield_source *sources = (const void *)t->scratch_yields.data;
	uint64_t bytes = 0, addr;
	uint32_t count = (uint32_t)(t->scratch_yields.len / sizeof *sources);
	bool kinds = false;
	for (uint32_t k = 0; k < count; k++) {
		bytes += sources[k].item.size;
		kinds = kinds || sources[k].kind != PAYLOAD_INLINE;
	}
	size_t kinds_size = kinds ? align_up(count, 8) : 0;
	struct rec_yield head = { .version = kinds ? REC_YIELD_KINDS : REC_VERSION, .count = count };
	uint8_t *body = log_append(log, REC_YIELD, sizeof head + count * sizeof sources->item + kinds_size + bytes, &addr);
	for (uint32_t k = count; !body && k-- > 0;)
		sources[k].hot->life->yields_next = sources[k].item.number;
	if (!body)
		return false;
	memcpy(body, &head, sizeof head);
	uint8_t *item = body + sizeof head, *kind = item + count * sizeof sources->item, *data = kind + kinds_size;
	memset(kind, 0, kinds_size);
	for (uint32_t k = 0; k < count; k++) {
		if (kinds)
			kind[k] = sources[k].kind;
		struct span s = span_sub(payload, sources[k].offset, sources[k].item.size);
		memcpy(item, &sources[k].item, sizeof sources->item);
		item += sizeof sources->item;
		if (s.len > 0)
			memcpy(data, s.data, s.len);
		data += s.len;
	}
	return true;
}

void yields_refuse(const struct tasks *t, struct reported_item *refused, uint32_t *refused_count)
{
	const struct yield_source *sources = (const void *)t->scratch_yields.data;
	for (uint32_t k = 0; k < t->scratch_yields.len / sizeof *sources; k++) {
		const struct rec_yield_item *i = &sources[k].item;
		refused[(*refused_count)++] = (struct reported_item){
			.ref = { i->task, i->attempt, i->epoch }, .code = ERR_RESOURCE_EXHAUSTED, .verb = REPORT_YIELD,
			.state = sources[k].hot->state, .number = i->number };
	}
}

/* ---- apply ---- */

static void run_add(struct tasks *t, struct life *l, uint64_t addr)
{
	if (l->run_count > 0 && l->runs[l->run_count - 1].addr == addr) {
		l->runs[l->run_count - 1].count++;
		return;
	}
	if (l->run_count == l->run_cap) {
		uint32_t cap = l->run_cap ? l->run_cap * 2 : 4;
		l->runs = mem_resize(t, l->runs, l->run_cap * sizeof *l->runs, cap * sizeof *l->runs);
		l->run_cap = cap;
	}
	l->runs[l->run_count++] = (struct yield_run){ addr, l->yields, 1 };
	pin_add(t, addr, 0);
}

static enum err yield_apply(struct tasks *t, const struct rec_yield_item *i, uint64_t addr, uint8_t kind, struct span bytes)
{
	uint32_t class;
	struct hot *h;
	if (!task_open(t, i->task, &class, &h))
		return ERR_LATE_RESULT;
	struct blob *blob = kind == PAYLOAD_BLOB ? task_blob(t, class, bytes) : NULL;
	if (kind == PAYLOAD_BLOB && !blob) {
		if (h && h->life)
			h->life->yields_next = h->life->yields;
		return ERR_NOT_FOUND;
	}
	if (!h)
		h = hot_new(t, i->task, class);
	struct life *l = life_of(t, h);
	if (i->number != l->yields)
		return i->number < l->yields ? ERR_OK : ERR_AGAIN;
	run_add(t, l, addr);
	pin_grow(t, addr, PIN_BYTES + bytes.len);
	if (blob)
		blobs_hold_task(t->blobs, BLOB_OF_YIELD, i->task, blob);
	l->yields++;
	l->yields_next = MAX_OF(l->yields_next, l->yields);
	yields_count(t, l, 1);
	return ERR_OK;
}

void apply_yield(struct tasks *t, const struct log_record *record, bool live, struct applied *out)
{
	struct yield_view v;
	enum err e = rec_yield_read(record->body, &v);
	ENSURE(e == ERR_OK);
	reported_reserve(t, v.fixed.count);
	size_t at = 0;
	for (uint32_t k = 0; k < v.fixed.count; k++) {
		const struct rec_yield_item *i = &v.items[k];
		enum err code = yield_apply(t, i, record->addr, v.kinds ? v.kinds[k] : PAYLOAD_INLINE, span_sub(v.data, at, i->size));
		at += i->size;
		t->reported[k] = (struct reported_item){
			.ref = { i->task, i->attempt, i->epoch }, .code = (uint16_t)code, .verb = REPORT_YIELD,
			.state = code == ERR_OK ? TASK_STARTED : TASK_UNKNOWN, .number = i->number };
		bool last = k + 1 == v.fixed.count || v.items[k + 1].task != i->task;
		if (live && code == ERR_OK && last && t->config.hooks.yielded)
			t->config.hooks.yielded(t->config.hooks.ctx, i->task);
	}
	out->origin = APPLIED_REPORT;
	out->reported = t->reported;
	out->reported_count = v.fixed.count;
}

/* ---- looking ---- */

uint32_t tasks_yields(const struct tasks *t, uint64_t task)
{
	const struct hot *h = hot_find(t, task);
	return h && h->life ? h->life->yields : 0;
}

uint32_t tasks_yields_next(const struct tasks *t, uint64_t task)
{
	const struct hot *h = hot_find(t, task);
	return h && h->life ? h->life->yields_next : 0;
}

bool tasks_yield_at(const struct tasks *t, uint64_t task, uint32_t number, uint64_t *addr)
{
	const struct hot *h = hot_find(t, task);
	if (!h || !h->life || number >= h->life->yields)
		return false;
	const struct yield_run *runs = h->life->runs;
	uint32_t low = 0, high = h->life->run_count;
	while (high - low > 1) {
		uint32_t middle = (low + high) / 2;
		if (runs[middle].first <= number)
			low = middle;
		else
			high = middle;
	}
	*addr = runs[low].addr;
	return true;
}

bool yield_record_next(const struct log_record *record, uint64_t task, uint32_t number, uint32_t *index, uint64_t *offset,
		       struct span *out, uint8_t *kind)
{
	struct yield_view v;
	const struct log_record opened = keep_opened(record);
	if (opened.kind != REC_YIELD || rec_yield_read(opened.body, &v) != ERR_OK)
		return false;
	for (; *index < v.fixed.count; ++*index) {
		const struct rec_yield_item *i = &v.items[*index];
		*out = span_sub(v.data, *offset, i->size);
		*offset += i->size;
		if (i->task != task || i->number != number)
			continue;
		*kind = v.kinds && v.kinds[*index] < PAYLOAD_KINDS ? v.kinds[*index] : PAYLOAD_INLINE;
		++*index;
		return true;
	}
	return false;
}

/* ---- checkpoint ---- */

struct checkpoint_life {
	uint64_t task, parent, root, close_ms, cancel_ms, lease_key;
	uint32_t lease_attempt, lease_epoch, runs;
	uint16_t notes;
	uint8_t adopters, inherited; /* both 0 before store format 3 */
};
_Static_assert(sizeof(struct checkpoint_life) == 64 && sizeof(struct yield_run) == 16, "on disk");

void lives_put(struct hot *const *hots, uint32_t count, struct buf *out)
{
	uint64_t lives = 0;
	for (uint32_t i = 0; i < count; i++)
		lives += life_is_durable(hots[i]->life);
	buf_append(out, &lives, sizeof lives);
	for (uint32_t i = 0; i < count; i++) {
		const struct life *l = hots[i]->life;
		if (!life_is_durable(l))
			continue;
		const struct lease_note none = { 0 }, *lease = l->lease && l->lease->note.kind == LEASE_FIRST ? &l->lease->note : &none;
		const struct checkpoint_life c = {
			.task = l->task, .parent = l->parent | l->subject, .root = l->root, .close_ms = l->close_ms, .cancel_ms = lease->cancel_ms,
			.lease_key = lease->key, .lease_attempt = lease->attempt, .lease_epoch = lease->epoch,
			.runs = l->run_count, .notes = (uint16_t)l->note_count, .adopters = l->adopter_count, .inherited = l->inherited,
		};
		buf_append(out, &c, sizeof c);
		if (l->run_count > 0)
			buf_append(out, l->runs, l->run_count * sizeof *l->runs);
		for (uint32_t k = 0; k < l->note_count; k++)
			buf_append(out, &l->notes[k], NOTE_STORED_BYTES);
		for (uint32_t k = 0; k < l->adopter_count; k++)
			buf_append(out, &l->adopters[k].task, sizeof(uint64_t));
	}
}

static bool get_runs(struct tasks *t, struct life *l, struct reader *r, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		struct yield_run run;
		read_into(r, &run, sizeof run);
		if (r->failed || run.first != l->yields || run.count == 0 || run.count > LIMIT_YIELDS - l->yields)
			return false;
		if (l->run_count > 0 && l->runs[l->run_count - 1].addr == run.addr)
			return false;
		run_add(t, l, run.addr);
		l->runs[l->run_count - 1].count = run.count;
		pin_grow(t, run.addr, PIN_GUESS);
		l->yields += run.count;
		yields_count(t, l, run.count);
	}
	l->yields_next = l->yields;
	return true;
}

static bool get_notes(struct tasks *t, struct life *l, struct reader *r, uint32_t count)
{
	if (count > LIMIT_HISTORY)
		return false;
	l->notes = mem_resize(t, NULL, 0, count * sizeof *l->notes);
	l->note_count = count;
	t->notes_kept += count;
	for (uint32_t i = 0; i < count; i++) {
		struct attempt_note *n = &l->notes[i];
		memset(n, 0, sizeof *n);
		read_into(r, n, NOTE_STORED_BYTES);
		if (r->failed || n->worker_size > sizeof n->worker || n->text_size > sizeof n->text)
			return false;
	}
	return true;
}

bool lives_get(struct tasks *t, struct reader *r)
{
	uint64_t lives = read_u64(r);
	for (uint64_t i = 0; i < lives && !r->failed; i++) {
		struct checkpoint_life c;
		read_into(r, &c, sizeof c);
		struct hot *h = r->failed ? NULL : task_unpack(t, c.task);
		if (!h || h->life)
			return false;
		struct life *l = life_of(t, h);
		l->close_ms = c.close_ms;
		const struct lease_note lease = { .task = c.task, .key = c.lease_key, .attempt = c.lease_attempt, .epoch = c.lease_epoch,
						      .cancel_ms = c.cancel_ms, .kind = LEASE_FIRST };
		if (c.lease_attempt > 0 && h->final == TASK_UNKNOWN)
			lease_store(t, h, &lease);
		l->inherited = c.inherited;
		life_family(t, l, c.parent, c.root);
		if (!get_runs(t, l, r, c.runs) || !get_notes(t, l, r, c.notes) || c.adopters > ADOPTERS_MAX)
			return false;
		for (uint32_t k = 0; k < c.adopters; k++)
			flow_adopter_add(t, l, read_u64(r));
	}
	return !r->failed;
}
