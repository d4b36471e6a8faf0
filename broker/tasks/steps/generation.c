/* broker/tasks/steps/generation.c: a worker continues in a new round, which starts a new generation of the journal.
 *
 * A Continue copies no message. The new journal points at the unread ones where they are, so the record stays small for any inbox. */
#include "journal.h"

#include "broker/refusals/refuse.h"
#include "broker/state/blob_index.h"

enum { KEPT_BLOBS_MAX = 1024, MESSAGE_KEYS_KEPT = 1000 };

/* Follows the entry of a STEP_OP_CONTINUE. Then come the numbers of the unread messages (u32), and the references of the blobs. */
struct rec_round {
	uint64_t owner;   /* whose stored bytes the new journal counts as */
	uint32_t read;    /* entries from this number on are kept */
	uint32_t checked; /* the blobs are all that the kept entries below this number name; 0 = they are not known */
	uint32_t unread_count, blob_count;
};

static uint32_t number_at(struct span numbers, size_t i)
{
	uint32_t number;
	memcpy(&number, numbers.data + i * sizeof number, sizeof number);
	return number;
}

static bool are_ascending_below(struct span numbers, uint64_t end)
{
	const size_t count = numbers.len / sizeof(uint32_t);
	for (size_t i = 1; i < count; i++)
		if (number_at(numbers, i - 1) >= number_at(numbers, i))
			return false;
	return numbers.len % sizeof(uint32_t) == 0 && (count == 0 || number_at(numbers, count - 1) < end);
}

/* ---- proposing a round ---- */

/* Appends the references of the blobs that the kept entries name. Returns false if they cannot all be read from memory. */
static bool list_kept_blobs(struct tasks *t, struct log *log, uint64_t task, struct next_round round, struct buf *out)
{
	const uint32_t entries = journal_of(t, task)->n.entries;
	const size_t unread_count = round.unread.len / sizeof(uint32_t);
	struct buf page = { NULL, 0, 0 };
	size_t unread = 0;
	uint32_t number = 0;
	bool is_read = true;

	while (is_read) {
		number = unread < unread_count ? number_at(round.unread, unread) : MAX_OF(number, (uint32_t)round.read);
		if (number >= entries)
			break;

		uint32_t next = number;
		page.len = 0;
		is_read = steps_read(t, log, task, &next, 0, &page) == ERR_OK;
		struct span rest = buf_span(&page);
		for (struct step s; step_next(&rest, &s); number++) {
			const bool is_unread = unread < unread_count && number_at(round.unread, unread) == number;
			unread += is_unread;
			if ((is_unread || number >= round.read) && s.e.payload == PAYLOAD_BLOB)
				buf_append(out, s.value.data, s.value.len);
		}
	}

	buf_free(&page);
	return is_read && out->len <= (size_t)KEPT_BLOBS_MAX * BLOB_REF_BYTES;
}

static enum err check_round(const struct tasks *t, const struct hot *h, struct next_round round, char text[256])
{
	if (!h->has_steps)
		return refuse_with(text, ERR_WRONG_STATE, "a worker must read the journal before it adds to it");

	const struct journal *j = journal_of(t, h->task);
	if (round.entry.e.ref < j->generation)
		return ERR_EXISTS;
	if (j->closed)
		return refuse_with(text, ERR_WRONG_STATE, "a task that has closed its inbox cannot continue in a new round");

	const bool fits_journal = round.entry.e.ref == j->generation && round.read <= j->n.entries && j->generation < UINT32_MAX;
	const bool lists_messages = round.unread.len <= j->n.messages * sizeof(uint32_t) && are_ascending_below(round.unread, round.read);
	if (round.entry.e.state != TASK_DONE || !fits_journal || !lists_messages)
		return refuse_with(text, ERR_INVALID_INPUT, "the request for a new round does not match the task's journal");
	return step_check_value(t, h->class, &round.entry, text);
}

enum err steps_propose_continue(struct tasks *t, struct log *log, uint64_t task, struct next_round round, uint64_t now_ms, char text[256])
{
	enum err e = check_round(t, hot_find(t, task), round, text);
	if (e != ERR_OK)
		return e;

	struct journal *j = journal_of(t, task);
	struct buf blobs = { NULL, 0, 0 };
	const bool may_hold_blobs = blobs_owned(t->blobs)->tasks[BLOB_OF_YIELD] > 0;
	const bool knows_blobs = may_hold_blobs && list_kept_blobs(t, log, task, round, &blobs);
	const struct rec_round fixed = {
		.owner = owner_of(t, task), .read = (uint32_t)round.read, .checked = knows_blobs ? j->n.entries : 0,
		.unread_count = (uint32_t)(round.unread.len / sizeof(uint32_t)),
		.blob_count = knows_blobs ? (uint32_t)(blobs.len / BLOB_REF_BYTES) : 0,
	};

	round.entry.flags = 0;
	round.entry.e.time_ms = now_ms;
	round.entry.e.ref = j->generation + 1ull;
	struct buf *body = &t->steps.scratch;
	body->len = 0;
	step_append(body, round.entry);
	buf_append(body, &fixed, sizeof fixed);
	buf_append(body, round.unread.data, round.unread.len);
	buf_append(body, blobs.data, (size_t)fixed.blob_count * BLOB_REF_BYTES);
	buf_free(&blobs);

	const struct rec_step rec = {
		.version = round.code_version > 0 ? REC_STEP_4 : REC_STEP_2, .op = STEP_OP_CONTINUE, .needs_steps_2 = true, .count = 1,
		.task = task, .extra = round.code_version, .generation = j->generation,
	};
	e = step_propose(t, log, rec, buf_span(body), text);
	if (e == ERR_OK)
		j->unapplied++;
	return e;
}

/* ---- applying a round ---- */

/* What a round leaves to the next one. */
struct kept {
	struct buf parts; /* struct journal_part, whose `first` is the number of its entries */
	uint64_t entries, bytes;
};

/* Keeps the entries from `number` up to `end`. */
static void keep_range(struct kept *kept, const struct journal *j, uint32_t number, uint32_t end)
{
	while (number < end) {
		const uint32_t at = journal_position(j, number), whole = part_end(j, at) - j->parts[at].first;
		const uint32_t count = MIN_OF(end, part_end(j, at)) - number;
		struct journal_part part = j->parts[at];
		if (count < whole) {
			const uint64_t skipped = (part.what == PART_SLICE ? part.ref >> 32 : 0) + (number - part.first);
			part.ref = skipped << 32 | count;
			part.bytes = ((uint64_t)part.bytes * count / whole) & 0xfffff;
			part.what = PART_SLICE;
		}

		part.first = count;
		buf_append(&kept->parts, &part, sizeof part);
		kept->entries += count;
		kept->bytes += part.bytes;
		number += count;
	}
}

static struct kept kept_of(const struct journal *j, struct span unread, uint32_t read)
{
	struct kept kept = { .entries = 0 };
	const size_t count = unread.len / sizeof(uint32_t);
	for (size_t i = 0; i < count;) {
		const uint32_t first = number_at(unread, i);
		uint32_t end = first;
		for (; i < count && number_at(unread, i) == end; i++)
			end++;
		keep_range(&kept, j, first, end);
	}

	keep_range(&kept, j, read, j->n.entries);
	return kept;
}

static void append_kept(struct tasks *t, struct journal *j, const struct kept *kept)
{
	const struct journal_part *parts = (const void *)kept->parts.data;
	for (size_t i = 0; i < kept->parts.len / sizeof *parts; i++) {
		const uint32_t count = parts[i].first;
		journal_append(t, j, parts[i], count);
		j->n.arrivals += count;

		const bool has_messages = parts[i].what == PART_ENTRIES || parts[i].what == PART_SLICE || parts[i].what == PART_SUBMITTED;
		if (has_messages) {
			j->n.messages = (uint16_t)(j->n.messages + count);
			j->n.message_bytes += parts[i].bytes;
		} else {
			j->n.bytes += parts[i].bytes;
		}
	}
	j->n.unread = j->n.messages;
}

/* Empties the lists and counts of the round that ends. Returns a copy of its parts, which are still pinned. */
static struct journal end_round(struct tasks *t, struct journal *j)
{
	const size_t part_bytes = j->n.part_count * sizeof *j->parts;
	struct journal old = { .n = j->n, .parts = mem_resize(t, NULL, 0, part_bytes) };
	if (part_bytes > 0)
		memcpy(old.parts, j->parts, part_bytes);

	journal_forget_children(t, j);
	compensation_new_round(j);
	if (j->has_marks)
		journal_marks(j)->due_below = 0;

	/* The newest keys stay, because a sender may be repeating its request. */
	const uint16_t id_count = (uint16_t)MIN_OF(j->n.id_count, MESSAGE_KEYS_KEPT);
	journal_splice(t, j, LIST_IDS, 0, (size_t)(j->n.id_count - id_count) * sizeof(uint64_t), span_of(NULL, 0));
	j->n.id_count = id_count;

	journal_count_charges(t, j, -1);
	journal_splice(t, j, LIST_CHARGES, 0, j->charge_count * sizeof(struct journal_pair), span_of(NULL, 0));
	j->charge_count = 0;

	journal_splice(t, j, LIST_PARTS, 0, part_bytes, span_of(NULL, 0));
	j->n = (struct journal_counts){ .key = j->n.key, .id_count = id_count, .children = j->n.children, .waits_size = j->n.waits_size };
	return old;
}

/* If the list is not complete, the task holds all its blobs for another round. Its yields hold theirs in the same way. */
static void release_blobs(struct tasks *t, const struct hot *h, struct span kept, bool is_complete)
{
	if (!is_complete || (h->life && h->life->yields > 0))
		return;

	blobs_drop_task(t->blobs, BLOB_OF_YIELD, h->task, t->time_ms);
	for (size_t at = 0; at < kept.len; at += BLOB_REF_BYTES) {
		struct blob *b = task_blob(t, h->class, span_sub(kept, at, BLOB_REF_BYTES));
		if (b)
			blobs_hold_task(t->blobs, BLOB_OF_YIELD, h->task, b);
	}
}

enum err apply_continue(struct tasks *t, const struct rec_step *rec, struct span body, uint64_t addr, bool live)
{
	struct journal *j = journal_of(t, rec->task);
	uint32_t class;
	struct hot *h;
	if (j && live)
		j->unapplied--;
	if (!task_open(t, rec->task, &class, &h) || !h || !h->has_steps)
		return ERR_STALE_LEASE;
	if (rec->generation != j->generation)
		return ERR_OK;

	struct step entry;
	struct rec_round round;
	const bool has_entry = step_next(&body, &entry);
	struct reader r = { .rest = body };
	read_into(&r, &round, sizeof round);
	if (!has_entry || r.failed)
		return ERR_DAMAGED;
	const struct span unread = read_bytes(&r, round.unread_count * sizeof(uint32_t));
	const struct span blobs = read_bytes(&r, (size_t)round.blob_count * BLOB_REF_BYTES);
	if (r.failed || round.read > j->n.entries || !are_ascending_below(unread, round.read))
		return ERR_DAMAGED;

	struct blob *value = entry.e.payload == PAYLOAD_BLOB ? task_blob(t, class, entry.value) : NULL;
	if (entry.e.payload == PAYLOAD_BLOB && !value)
		return ERR_NOT_FOUND;
	if (j->closed)
		return ERR_WRONG_STATE;

	/* The broker cannot tell whether the worker has named only messages. */
	struct kept kept = kept_of(j, unread, round.read);
	if (kept.entries > LIMIT_STEP_ENTRIES || kept.bytes + step_size(&entry) > LIMIT_STEP_BYTES) {
		buf_free(&kept.parts);
		return ERR_TOO_BIG;
	}

	release_blobs(t, h, blobs, round.checked > 0 && round.checked == j->n.entries);
	if (value)
		blobs_hold_task(t->blobs, BLOB_OF_YIELD, h->task, value);

	const struct journal old = end_round(t, j);
	journal_append(t, j, (struct journal_part){ .addr = addr, .ref = 1, .bytes = step_size(&entry) & 0xfffff, .what = PART_SLICE }, 1);
	j->n.bytes = (uint32_t)step_size(&entry);
	append_kept(t, j, &kept);
	buf_free(&kept.parts);
	if (j->cancelled) /* its Cancel may have been among the entries that are gone */
		journal_arrive(t, j, (struct journal_part){ .ref = t->time_ms, .what = PART_CANCEL });

	journal_unpin(t, &old, 0, old.n.part_count);
	(void)mem_resize(t, old.parts, old.n.part_count * sizeof *old.parts, 0);

	journal_charge(t, j, round.owner, (uint64_t)j->n.bytes + j->n.message_bytes);
	journal_revise(t, j, true);
	if (rec->version == REC_STEP_4)
		journal_set_code_version(t, h, j, (uint32_t)rec->extra);
	j->generation++;
	start_note_drop(t, rec->task);
	steps_progress(t, h);
	return ERR_OK;
}
