/* clientlib/client/steps/journal.c: see journal.h. Names and topics are found by 64 bits of their
 * SHA-256. */
#include "journal.h"

#include "clientlib/client/client.h"

struct topic_messages {
	struct journal_item *first, *last;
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

static void value_set(struct journal_value *value, const struct step *entry)
{
	value->kind = entry->e.payload;
	buf_append(&value->bytes, entry->value.data, entry->value.len);
	if (entry->value.len > 0)
		journal_terminate(value);
}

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

struct journal_item *journal_message(const struct journal *j, uint64_t number)
{
	return number < UINT32_MAX ? ids_get(&j->messages, number + 1) : NULL;
}

struct journal_item *journal_child(const struct journal *j, uint64_t id)
{
	return id != 0 ? ids_get(&j->children, id) : NULL;
}

struct journal_item *journal_unread(struct journal *j, struct span topic)
{
	struct topic_messages *t = ids_get(&j->topics, client_hash(topic));
	while (t && t->first && t->first->taken)
		t->first = t->first->next;
	return t ? t->first : NULL;
}

bool journal_cancels(const struct journal *j, const struct journal_step *step)
{
	return j->cancelling ||
	       (step->history.state == TASK_SCHEDULED && step->history.first < j->cancelled_at);
}

static void outcome_add(struct journal *j, struct step_history *h, const struct step *entry)
{
	const struct step_entry *e = &entry->e;
	struct journal_item *message =
	    e->kind == STEP_RECEIVE && e->state == TASK_DONE ? journal_message(j, e->ref) : NULL;
	h->ref = e->ref;
	h->code = e->code;
	value_set(&h->value, entry);
	if (message)
		message->taken = true;
	if (e->kind == STEP_CHILD && e->state == TASK_DONE && e->ref != 0)
		((struct journal_item *)find_or_make(&j->children, e->ref,
						     sizeof(struct journal_item)))
		    ->submitted = true;
	if (e->state == TASK_FAILED || e->state == TASK_CANCELLED)
		j->failed_at = j->written;
	if (e->kind == STEP_WAIT)
		j->waited = j->arrivals;
	if (e->state == TASK_CANCELLED && j->cancelling) {
		j->cancelling = false;
		j->cancelled_at = j->written;
	}
}

void journal_add(struct journal *j, const struct step *entry, uint64_t now_ms)
{
	const struct step_entry *e = &entry->e;
	struct journal_step *step = journal_step(j, entry->name);
	struct step_history *h = &step->history;
	j->written++;
	if (step_has_outcome(step))
		return;
	const bool repeated = h->state == TASK_SCHEDULED && e->attempt <= h->attempt;
	if (h->kind == STEP_NONE) {
		*h = (struct step_history){ .kind = e->kind, .first = j->written };
		j->began_at = j->written;
		j->acted = j->waited;
	}
	h->state = e->state;
	h->attempt = MAX_OF(h->attempt, e->attempt);
	h->last = j->written;
	if (step_has_outcome(step))
		outcome_add(j, h, entry);
	else if (!repeated)
		h->ref = e->ref > STEP_NO_DEADLINE - now_ms ? STEP_NO_DEADLINE : now_ms + e->ref;
}

static void drop_later_end(struct journal_item *child)
{
	if (child->next)
		buf_free(&child->next->value.bytes);
	free(child->next);
	child->next = NULL;
}

static void take_later_end(struct journal_item *child)
{
	const struct journal_value old = child->value;
	child->state = child->next->state;
	child->code = child->next->code;
	child->value = child->next->value;
	child->next->value = old;
	drop_later_end(child);
}

static struct journal_item *child_at(const struct journal *j, uint32_t slot)
{
	const struct map64_slot *s = &j->children.slots[slot];
	return s->key != 0 ? (struct journal_item *)(uintptr_t)s->value : NULL;
}

static void redrive(struct journal *j)
{
	j->cancelling = false;
	j->cancelled_at = j->failed_at = 0;
	for (uint32_t i = 0; i < j->children.cap; i++) {
		struct journal_item *child = child_at(j, i);
		if (child && child->next && child->arrivals > j->acted)
			take_later_end(child);
	}
	for (uint32_t i = 0; i < j->step_count; i++) {
		struct step_history *h = &j->steps[i]->history;
		if ((h->state == TASK_FAILED || h->state == TASK_CANCELLED) &&
		    h->last >= j->began_at) {
			buf_free(&h->value.bytes);
			*h = (struct step_history){ .kind = STEP_NONE };
		}
	}
}

static void message_add(struct journal *j, const struct step *entry, uint32_t number)
{
	struct topic_messages *t = find_or_make(&j->topics, client_hash(entry->name), sizeof *t);
	struct journal_item *message =
	    find_or_make(&j->messages, (uint64_t)number + 1, sizeof *message);
	message->number = number;
	value_set(&message->value, entry);
	*(t->first ? &t->last->next : &t->first) = message;
	t->last = message;
}

static void child_end_add(struct journal *j, const struct step *entry, uint32_t number)
{
	struct journal_item *child = find_or_make(&j->children, entry->e.ref, sizeof *child);
	if (child->state == TASK_DONE)
		return;
	if (child->state != TASK_UNKNOWN) {
		drop_later_end(child);
		child->next = calloc(1, sizeof *child);
		ENSURE(child->next != NULL);
		child = child->next;
	}
	child->number = number;
	child->arrivals = j->arrivals;
	child->state = entry->e.state;
	child->code = entry->e.code;
	value_set(&child->value, entry);
}

void journal_arrive(struct journal *j, const struct step *entry, uint32_t number)
{
	j->arrivals++;
	if (entry->e.kind == STEP_MESSAGE)
		message_add(j, entry, number);
	else if (entry->e.kind == STEP_CHILD_END && entry->e.ref != 0)
		child_end_add(j, entry, number);
	else if (entry->e.kind == STEP_CANCEL)
		j->cancelling = true;
	else if (entry->e.kind == STEP_REDRIVE)
		redrive(j);
}

static void objects_free(struct map64 *map, bool are_items)
{
	for (uint32_t i = 0; i < map->cap; i++) {
		void *object =
		    map->slots[i].key != 0 ? (void *)(uintptr_t)map->slots[i].value : NULL;
		if (object && are_items)
			buf_free(&((struct journal_item *)object)->value.bytes);
		free(object);
	}
	map64_free(map, NULL);
}

void journal_free(struct journal *j)
{
	for (uint32_t i = 0; i < j->step_count; i++)
		buf_free(&j->steps[i]->history.value.bytes);
	free(j->steps);
	objects_free(&j->names, false);
	objects_free(&j->topics, false);
	objects_free(&j->messages, true);
	for (uint32_t i = 0; i < j->children.cap; i++)
		if (child_at(j, i))
			drop_later_end(child_at(j, i));
	objects_free(&j->children, true);
}
