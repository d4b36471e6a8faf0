/* wire/msg/step_fold.c: see step_fold.h. */
#include "step_fold.h"

#include "failure_text.h"
#include "wire/base/sha256.h"

static struct step_text keep_text(struct step_fold *f, struct span text)
{
	const struct step_text kept = { (uint32_t)f->texts.len, (uint32_t)text.len };
	buf_append(&f->texts, text.data, text.len);
	return kept;
}

static void keep_value(struct step_fold *f, struct step_summary *s, const struct step *entry)
{
	size_t size = entry->value.len;
	s->payload = entry->e.payload;
	s->is_cut = size > STEP_TEXT_BYTES;
	if (s->is_cut) /* between two characters, if it is UTF-8 */
		for (size = STEP_TEXT_BYTES;
		     size > STEP_TEXT_BYTES - 3 && (entry->value.data[size] & 0xc0) == 0x80;)
			size--;
	s->value = keep_text(f, span_of(entry->value.data, size));
}

static void keep_error(struct step_fold *f, struct step_summary *s, const struct step *entry)
{
	char text[STEP_TEXT_BYTES];
	const size_t size = entry->e.payload == PAYLOAD_INLINE
				? MIN_OF(entry->value.len, (size_t)STEP_SHOWN_BYTES)
				: 0;
	s->code = entry->e.code;
	s->error = keep_text(
	    f, span_of(text, text_shorten(text, sizeof text,
					  failure_message(span_of(entry->value.data, size)))));
}

static struct step_summary *summary_new(struct step_fold *f, struct buf *list,
					const struct step *entry)
{
	const struct step_summary s = {
		.started_ms = entry->e.time_ms - MIN_OF(entry->e.time_ms, entry->e.duration_ms),
		.first = f->entries,
		.name = keep_text(f, entry->name),
		.kind = entry->e.kind,
		.state = TASK_SCHEDULED
	};
	buf_append(list, &s, sizeof s);
	return step_at(list, step_count(list) - 1);
}

/* ---- steps ---- */

/* Names are told apart by their digests, because a worker chooses them. */
static uint64_t name_key(struct span name)
{
	struct sha256 hash;
	uint8_t digest[SHA256_BYTES];
	uint64_t key;
	sha256_begin(&hash);
	sha256_add(&hash, name);
	sha256_end(&hash, digest);
	memcpy(&key, digest, sizeof key);
	return key | 1;
}

static struct step_summary *step_named(struct step_fold *f, const struct step *entry)
{
	const uint64_t key = name_key(entry->name);
	struct map64_slot *slot = map64_find(&f->by_name, key);
	if (slot && !step_at(&f->steps, slot->value)->is_gone)
		return step_at(&f->steps, slot->value);
	if (slot)
		slot->value = step_count(&f->steps);
	else
		map64_add(&f->by_name, key, step_count(&f->steps), NULL);
	f->began_at = f->entries;
	return summary_new(f, &f->steps, entry);
}

/* The arrival in this list whose entry has the number, or NULL. */
static struct step_summary *arrival_numbered(const struct buf *list, uint64_t number)
{
	size_t low = 0;
	for (size_t high = step_count(list); low < high;) {
		const size_t middle = low + (high - low) / 2;
		if (step_at(list, middle)->first < number)
			low = middle + 1;
		else
			high = middle;
	}
	const bool found = low < step_count(list) && step_at(list, low)->first == number;
	return found ? step_at(list, low) : NULL;
}

static void take_message(struct step_fold *f, struct step_summary *step)
{
	struct step_summary *message = arrival_numbered(&f->unread, step->ref);
	if (!message)
		return;
	message->is_gone = true;
	step->value = message->value;
	step->payload = message->payload;
	step->is_cut = message->is_cut;
}

static void keep_topic(struct step_fold *f, struct step_summary *s, const struct step *entry)
{
	const size_t most = s->kind == STEP_RACE ? STEP_SHOWN_BYTES : LIMIT_NAME_BYTES;
	s->topic = keep_text(f, span_of(entry->value.data, MIN_OF(entry->value.len, most)));
}

/* The history has no numbers of entries, so its `ref` is already the child. */
static void take_winner(struct step_fold *f, struct step_summary *race, const struct step *entry)
{
	keep_topic(f, race, entry);
	if (f->from_history)
		return;

	take_message(f, race);
	const struct step_summary *end = arrival_numbered(&f->child_ends, race->ref);
	race->ref = end ? end->ref : 0;
}

static void add_step(struct step_fold *f, const struct step *entry)
{
	const struct step_entry *e = &entry->e;
	struct step_summary *s = step_named(f, entry);
	if (s->state != TASK_SCHEDULED)
		return;
	s->is_compensation = s->is_compensation || entry->flags & STEP_FLAG_COMPENSATION;
	s->is_uncancellable = s->is_uncancellable || entry->flags & STEP_FLAG_UNCANCELLABLE;
	if (step_is_listing(e))
		return;
	s->started_ms = MIN_OF(s->started_ms, e->time_ms - MIN_OF(e->time_ms, e->duration_ms));
	const bool is_new =
	    s->first == f->entries || (e->kind == STEP_RUN && e->attempt > s->attempts);
	s->attempts = MAX_OF(s->attempts, e->attempt);
	if ((e->kind == STEP_RECEIVE || e->kind == STEP_RACE) && s->topic.size == 0)
		keep_topic(f, s, entry);
	if (e->state == TASK_FAILED || (e->kind == STEP_RUN && e->state == TASK_SCHEDULED))
		keep_error(f, s, entry);
	if (e->state == TASK_SCHEDULED) {
		if (is_new)
			s->due_ms = e->kind == STEP_WAIT || e->ref == STEP_NO_DEADLINE ? 0 : e->ref;
		return;
	}
	s->state = e->state;
	s->ended_ms = e->time_ms;
	s->due_ms = 0;
	s->last = f->entries;
	s->ref = e->state == TASK_DONE ? e->ref : 0;
	if (e->state == TASK_DONE && e->kind == STEP_RUN)
		keep_value(f, s, entry);
	if (e->state == TASK_DONE && e->kind == STEP_RECEIVE)
		take_message(f, s);
	if (e->state == TASK_DONE && e->kind == STEP_RACE)
		take_winner(f, s, entry);
}

/* ---- arrivals ---- */

static void redrive(struct step_fold *f)
{
	f->cancelled_ms = 0;
	for (size_t i = 0; i < step_count(&f->steps); i++) {
		struct step_summary *s = step_at(&f->steps, i);
		s->is_gone = s->is_gone || step_redrive_removes(f, s);
	}
}

static void reset(struct step_fold *f, const struct step *entry)
{
	const struct map64_slot *slot = map64_find(&f->by_name, name_key(entry->name));
	const struct step_summary no_step = { .first = UINT32_MAX };
	const bool is_known = slot && !step_at(&f->steps, slot->value)->is_gone;
	const struct step_summary *from = is_known ? step_at(&f->steps, slot->value) : &no_step;

	f->generation = entry->e.ref;
	for (size_t i = 0; i < step_count(&f->steps); i++) {
		struct step_summary *s = step_at(&f->steps, i);
		s->is_gone = s->is_gone || step_reset_removes(from, s);
	}
}

/* For a ChildEnd or a ChildRetry. */
static void add_child_end(struct step_fold *f, const struct step *entry)
{
	struct map64_slot *known = entry->e.ref ? map64_find(&f->by_child, entry->e.ref) : NULL;
	if (entry->e.ref == 0)
		return;
	if (known) /* operators see how the child has ended last */
		known->value = step_count(&f->child_ends);
	else
		map64_add(&f->by_child, entry->e.ref, step_count(&f->child_ends), NULL);
	struct step_summary *end = summary_new(f, &f->child_ends, entry);
	end->ref = entry->e.ref;
	end->state = TASK_UNKNOWN;
	if (entry->e.kind == STEP_CHILD_RETRY)
		return;

	end->state = entry->e.state;
	end->code = entry->e.code;
	(end->state == TASK_DONE ? keep_value : keep_error)(f, end, entry);
}

void step_fold_add(struct step_fold *f, const struct step *entry)
{
	switch (entry->e.kind) {
	case STEP_NONE:
		f->from_history = true;
		f->steps_omitted = entry->e.ref;
		f->unread_omitted = entry->e.attempt;
		f->generation = entry->e.duration_ms;
		f->code = entry->e.code;
		break;
	case STEP_CONTINUE:
		f->generation = entry->e.ref;
		break;
	case STEP_MESSAGE:
		keep_value(f, summary_new(f, &f->unread, entry), entry);
		break;
	case STEP_CHILD_END:
	case STEP_CHILD_RETRY:
		add_child_end(f, entry);
		break;
	case STEP_CANCEL:
		f->cancelled_ms = entry->e.time_ms;
		break;
	case STEP_REDRIVE:
		redrive(f);
		break;
	case STEP_RESET:
		reset(f, entry);
		break;
	default:
		if (entry->e.kind < STEP_MESSAGE)
			add_step(f, entry);
	}
	f->entries++;
}

/* ---- the result ---- */

static void drop_gone(struct buf *list)
{
	size_t kept = 0;
	for (size_t i = 0; i < step_count(list); i++)
		if (!step_at(list, i)->is_gone)
			*step_at(list, kept++) = *step_at(list, i);
	list->len = kept * sizeof(struct step_summary);
}

/* A child can end before its Child entry is stored, so the two are joined only here. */
void step_fold_end(struct step_fold *f)
{
	drop_gone(&f->steps);
	drop_gone(&f->unread);
	for (size_t i = 0; i < step_count(&f->steps); i++) {
		struct step_summary *s = step_at(&f->steps, i);
		const struct map64_slot *slot =
		    s->kind == STEP_CHILD && s->ref ? map64_find(&f->by_child, s->ref) : NULL;
		if (!slot)
			continue;
		const struct step_summary *end = step_at(&f->child_ends, slot->value);
		s->child_state = end->state;
		s->code = end->code;
		s->error = end->error;
		s->value = end->value;
		s->payload = end->payload;
		s->is_cut = end->is_cut;
	}
}

/* Up to three entries: the start with the last error, the outcome, and the end of the child. */
static void put_step(const struct step_fold *f, const struct step_summary *s, struct buf *out)
{
	const struct span name = step_text(f, s->name), topic = step_text(f, s->topic),
			  error = step_text(f, s->error);
	const uint64_t took_ms = s->ended_ms - MIN_OF(s->ended_ms, s->started_ms);
	const bool was_retried =
	    s->kind == STEP_RUN && s->state != TASK_FAILED && (s->code != ERR_OK || error.len > 0);
	struct step_entry e = { .time_ms = s->started_ms,
				.ref = STEP_NO_DEADLINE,
				.attempt = s->attempts,
				.code = s->code,
				.kind = s->kind,
				.state = TASK_SCHEDULED };
	const uint8_t flags = (s->is_compensation ? STEP_FLAG_COMPENSATION : 0) |
			      (s->is_uncancellable ? STEP_FLAG_UNCANCELLABLE : 0);
	if (s->state == TASK_SCHEDULED || was_retried || took_ms > UINT32_MAX)
		step_append(out,
			    (struct step){ e, name, s->kind == STEP_RUN ? error : topic, flags });
	e.time_ms = s->ended_ms;
	e.duration_ms = (uint32_t)MIN_OF(took_ms, (uint64_t)UINT32_MAX);
	e.ref = s->ref;
	e.state = s->state;
	if (s->state != TASK_SCHEDULED)
		step_append(out, (struct step){ e, name,
						s->state == TASK_FAILED && s->kind != STEP_RECEIVE
						    ? error
						    : topic,
						flags });
	if (s->child_state != TASK_UNKNOWN)
		step_append(out, (struct step){ .e = { .ref = s->ref,
						       .code = s->code,
						       .kind = STEP_CHILD_END,
						       .state = s->child_state },
						.value = error });
}

void step_fold_put(const struct step_fold *f, size_t bytes_max, struct buf *out)
{
	const size_t start = out->len;
	size_t first = step_count(&f->steps);
	for (; first > 0; first--) { /* only to measure */
		put_step(f, step_at(&f->steps, first - 1), out);
		if (out->len - start + 2 * sizeof(struct step_entry) > bytes_max)
			break;
	}
	out->len = start;

	/* The generation has no entry of its own, because version 0.4.0 would show a Continue as a
	 * step. */
	const uint32_t generation = (uint32_t)MIN_OF(f->generation, (uint64_t)UINT32_MAX);
	step_append(out, (struct step){ .e = { .ref = first,
					       .duration_ms = generation,
					       .attempt = (uint16_t)step_count(&f->unread),
					       .code = f->code,
					       .state = f->compensation } });
	if (f->cancelled_ms)
		step_append(out, (struct step){ .e = { .time_ms = f->cancelled_ms,
						       .kind = STEP_CANCEL,
						       .state = TASK_DONE } });
	for (size_t i = first; i < step_count(&f->steps); i++)
		put_step(f, step_at(&f->steps, i), out);
}

uint32_t step_fold_unread_in(struct span entries)
{
	struct step summary;
	return step_next(&entries, &summary) ? summary.e.attempt : 0;
}

enum compensation step_fold_compensation_in(struct span entries)
{
	struct step summary;
	return step_next(&entries, &summary) ? (enum compensation)summary.e.state : COMPENSATION_NONE;
}

void step_fold_free(struct step_fold *f)
{
	buf_free(&f->steps);
	buf_free(&f->unread);
	buf_free(&f->child_ends);
	buf_free(&f->texts);
	map64_free(&f->by_name, NULL);
	map64_free(&f->by_child, NULL);
	*f = (struct step_fold){ .entries = 0 };
}
