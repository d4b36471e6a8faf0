/* clientlib/client/steps/journal.c: see journal.h. Names and topics are found by 64 bits of their
 * SHA-256. */
#include "journal.h"

#include "clientlib/client/client.h"

struct topic_messages {
	struct journal_message *first, *last;
}; /* `first` moves on as messages are taken */

static void *find_or_make(struct map64 *map, uint64_t key, size_t size)
{
	void *object = ids_get(map, key);
	if (object)
		return object;
	object = calloc(1, size);
	ENSURE(object != NULL);
	ids_put(map, key, object);
	return object;
}

/* NULL for a free slot. */
static void *object_at(const struct map64 *map, uint32_t slot)
{
	return map->slots[slot].key != 0 ? (void *)(uintptr_t)map->slots[slot].value : NULL;
}

static void value_set(struct journal_value *value, const struct step *entry)
{
	value->kind = entry->e.payload;
	buf_append(&value->bytes, entry->value.data, entry->value.len);
	if (entry->value.len > 0)
		journal_terminate(value);
}

/* ---- looking up ---- */

struct journal_step *journal_step(struct journal *j, struct span name)
{
	struct journal_step *step =
	    find_or_make(&j->names, client_hash(name), sizeof *step + name.len + 1);
	if (j->names.count > j->step_count) {
		if (name.len > 0)
			memcpy(step->name, name.data, name.len);
		j->steps = array_room(j->steps, &j->step_cap, j->step_count,
				      sizeof(struct journal_step *));
		j->steps[j->step_count++] = step;
	}
	return step;
}

uint64_t journal_key_generation(const struct journal *j, struct span name)
{
	const struct journal_step *step = ids_get(&j->names, client_hash(name));
	return step && step->has_generation ? step->generation : j->other_keys;
}

struct journal_message *journal_message(const struct journal *j, uint64_t number)
{
	return number < UINT32_MAX ? ids_get(&j->messages, number + 1) : NULL;
}

struct journal_end *journal_end(const struct journal *j, uint64_t number)
{
	return number < UINT32_MAX ? ids_get(&j->ends, number + 1) : NULL;
}

struct journal_child *journal_child(const struct journal *j, uint64_t id)
{
	return id != 0 ? ids_get(&j->children, id) : NULL;
}

struct journal_message *journal_unread(struct journal *j, struct span topic)
{
	struct topic_messages *t = ids_get(&j->topics, client_hash(topic));
	while (t && t->first && t->first->taken)
		t->first = t->first->next;
	return t ? t->first : NULL;
}

/* ---- entries of workers ---- */

static struct journal_child *child_of(struct journal *j, uint64_t id)
{
	return find_or_make(&j->children, id, sizeof(struct journal_child));
}

static void outcome_add(struct journal *j, struct step_history *h, const struct step *entry)
{
	const struct step_entry *e = &entry->e;
	const bool is_done = e->state == TASK_DONE;
	h->ref = e->ref;
	h->code = e->code;
	value_set(&h->value, entry);

	const bool takes_arrival = is_done && (e->kind == STEP_RECEIVE || e->kind == STEP_RACE);
	struct journal_message *message = takes_arrival ? journal_message(j, e->ref) : NULL;
	if (message && !message->taken) {
		message->taken = true;
		j->unread--;
	}

	if (e->kind == STEP_CHILD && is_done && e->ref != 0)
		child_of(j, e->ref)->submitted = true;
	if (e->kind == STEP_WAIT || (takes_arrival && !message))
		j->waited = j->arrivals;

	if (e->state == TASK_FAILED || e->state == TASK_CANCELLED)
		j->failed_at = j->written;
	if (e->state == TASK_CANCELLED && j->cancelled_at == 0)
		j->cancelled_at = j->written;
}

static bool is_failed_attempt(const struct step_entry *e)
{
	return e->kind == STEP_RUN && e->code != ERR_OK && (e->state == TASK_SCHEDULED || e->state == TASK_FAILED);
}

/* After any error but a permanent one, such as a timeout, the other side may have done the work. */
static bool leaves_effect_open(const struct step_entry *e)
{
	return is_failed_attempt(e) && e->code != ERR_PERMANENT;
}

void journal_add(struct journal *j, const struct step *entry, uint64_t now_ms)
{
	const struct step_entry *e = &entry->e;
	if (e->kind == STEP_CONTINUE) {
		j->generation = j->other_keys = e->ref;
		value_set(&j->carried, entry);
		return;
	}

	struct journal_step *step = journal_step(j, entry->name);
	struct step_history *h = &step->history;
	j->written++;
	if (step_has_outcome(step))
		return;

	/* An attempt that was put off has a code, but not a higher number. */
	const bool repeated =
	    h->state == TASK_SCHEDULED && e->attempt <= h->attempt && e->code == ERR_OK;
	if (h->kind == STEP_NONE) {
		*h = (struct step_history){ .kind = e->kind, .first = j->written };
		j->began_at = j->written;
		j->acted = j->waited;
	}

	if (entry->flags & STEP_FLAG_COMPENSATION) {
		step->is_marked = true;
		step->is_excused = false;
		step->marked_at = step_kind_has_effect(h->kind) ? h->first : 0;
	}

	if (is_failed_attempt(e))
		step->attempted_at = h->first;
	if (e->state == TASK_DONE) {
		step->uncertain_at = 0;
		step->is_dropped = false;
	} else if (leaves_effect_open(e)) {
		step->uncertain_at = h->first;
	}

	h->state = e->state;
	h->attempt = MAX_OF(h->attempt, e->attempt);
	h->last = j->written;
	if (step_has_outcome(step) && e->state != TASK_CANCELLED)
		step->ended_at = j->written;

	if (step_has_outcome(step))
		outcome_add(j, h, entry);
	else if (!repeated)
		h->ref = e->ref > STEP_NO_DEADLINE - now_ms ? STEP_NO_DEADLINE : now_ms + e->ref;
}

/* ---- repairs ---- */

static void history_remove(struct journal_step *step)
{
	buf_free(&step->history.value.bytes);
	step->history = (struct step_history){ .kind = STEP_NONE };
	step->is_marked = step->is_excused = false;
}

static void replace_failed_ends(struct journal *j)
{
	for (uint32_t i = 0; i < j->ends.cap; i++) {
		struct journal_end *end = object_at(&j->ends, i);
		if (end && end->state != TASK_DONE && end->arrivals > j->acted)
			end->replacement = journal_child(j, end->child)->latest;
	}
}

static void redrive(struct journal *j, bool is_forced)
{
	j->has_cancel = false;
	j->cancelled_at = j->failed_at = 0;
	replace_failed_ends(j);

	for (uint32_t i = 0; i < j->step_count; i++) {
		struct journal_step *step = j->steps[i];
		if (is_forced) {
			step->is_excused = step->is_marked;
			step->marked_at = step->uncertain_at = 0;
		}

		const struct step_history *h = &step->history;
		if ((h->state == TASK_FAILED || h->state == TASK_CANCELLED) &&
		    h->last >= j->began_at)
			history_remove(step);

		if (h->state == TASK_CANCELLED &&
		    (j->cancelled_at == 0 || h->last < j->cancelled_at))
			j->cancelled_at = h->last;
	}
}

static bool has_compensated_since(const struct journal *j, uint32_t from)
{
	for (uint32_t i = 0; i < j->step_count; i++) {
		const struct journal_step *step = j->steps[i];
		const bool has_had_effect = step->history.state == TASK_DONE && step_kind_has_effect(step->history.kind);
		if (has_had_effect && step->history.first >= from && step->is_marked)
			return true;
	}
	return false;
}

static void generation_set(struct journal_step *step, uint64_t generation)
{
	step->generation = generation;
	step->has_generation = true;
}

/* The steps that it removes still count as having begun. So the Redrive that follows keeps an
 * earlier failure for which they have compensated. */
static void reset(struct journal *j, const struct step *entry)
{
	const uint32_t first = journal_step(j, entry->name)->history.first;
	const uint32_t from = first > 0 ? first : UINT32_MAX;
	j->generation = entry->e.ref;

	/* A compensation may have voided the key of a step that has failed, or that has left no entry. */
	const bool renews_all_keys = has_compensated_since(j, from);

	for (uint32_t i = 0; i < j->step_count; i++) {
		struct journal_step *step = j->steps[i];
		const bool is_removed = step->history.first >= from || step->history.kind == STEP_CLOSE;
		const bool stays = !is_removed && step->history.kind != STEP_NONE;
		if (step->marked_at >= from)
			step->marked_at = 0;
		if (step->uncertain_at >= from)
			step->is_dropped = true;
		if (step->uncertain_at > from)
			step->uncertain_at = 0;
		if (is_removed && step->history.state == TASK_DONE)
			step->was_true = strcmp(journal_text(&step->history.value), "true") == 0;

		if (stays && !step->has_generation && renews_all_keys)
			generation_set(step, j->other_keys);
		else if (!stays && (renews_all_keys || step->history.state == TASK_DONE))
			generation_set(step, j->generation);

		if (is_removed)
			history_remove(step);
	}

	if (renews_all_keys)
		j->other_keys = j->generation;
}

/* ---- arrivals ---- */

static void message_add(struct journal *j, const struct step *entry, uint32_t number)
{
	struct topic_messages *t = find_or_make(&j->topics, client_hash(entry->name), sizeof *t);
	struct journal_message *message =
	    find_or_make(&j->messages, (uint64_t)number + 1, sizeof *message + entry->name.len + 1);
	message->number = number;
	if (entry->name.len > 0)
		memcpy(message->topic, entry->name.data, entry->name.len);
	value_set(&message->value, entry);

	*(t->first ? &t->last->next : &t->first) = message;
	t->last = message;
	j->unread++;
}

static void child_end_add(struct journal *j, const struct step *entry, uint32_t number)
{
	struct journal_child *child = child_of(j, entry->e.ref);
	struct journal_end *end = find_or_make(&j->ends, (uint64_t)number + 1, sizeof *end);
	*end = (struct journal_end){ .earlier = child->latest,
				     .child = entry->e.ref,
				     .number = number,
				     .arrivals = j->arrivals,
				     .state = entry->e.state,
				     .code = entry->e.code };
	value_set(&end->value, entry);

	if (!child->first)
		child->first = end;
	child->latest = end;
	child->is_retried = false;
}

void journal_arrive(struct journal *j, const struct step *entry, uint32_t number)
{
	j->arrivals++;
	if (entry->e.kind == STEP_MESSAGE)
		message_add(j, entry, number);
	else if (entry->e.kind == STEP_CHILD_END && entry->e.ref != 0)
		child_end_add(j, entry, number);
	else if (entry->e.kind == STEP_CHILD_RETRY && entry->e.ref != 0)
		child_of(j, entry->e.ref)->is_retried = true;
	else if (entry->e.kind == STEP_CANCEL)
		j->has_cancel = true;
	else if (entry->e.kind == STEP_RESET)
		reset(j, entry);
	else if (entry->e.kind == STEP_REDRIVE)
		redrive(j, entry->flags & STEP_FLAG_FORCED);
}

/* ---- freeing ---- */

static void objects_free(struct map64 *map)
{
	for (uint32_t i = 0; i < map->cap; i++)
		free(object_at(map, i));
	map64_free(map, NULL);
}

void journal_free(struct journal *j)
{
	for (uint32_t i = 0; i < j->step_count; i++)
		buf_free(&j->steps[i]->history.value.bytes);
	for (uint32_t i = 0; i < j->messages.cap; i++) {
		struct journal_message *message = object_at(&j->messages, i);
		if (message)
			buf_free(&message->value.bytes);
	}
	for (uint32_t i = 0; i < j->ends.cap; i++) {
		struct journal_end *end = object_at(&j->ends, i);
		if (end)
			buf_free(&end->value.bytes);
	}
	buf_free(&j->carried.bytes);

	free(j->steps);
	objects_free(&j->names);
	objects_free(&j->topics);
	objects_free(&j->messages);
	objects_free(&j->ends);
	objects_free(&j->children);
}
