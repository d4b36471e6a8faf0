/* broker/tasks/steps/checkpoint.c: the journals as part 30 of a checkpoint. docs/diskformat.md has the layout. */
#include "journal.h"

enum { SECTION_VERSION = 1, SECTION_REVISED = 2, SECTION_MARKS = 3, SECTION_STATED = 4 };
enum { FLAG_BEGUN = 1, FLAG_SUSPENDED = 2, FLAG_CANCELLED = 4, FLAG_REVISED = 8, FLAG_NEEDS_STEPS_2 = 16, FLAG_CLOSED = 32,
       FLAG_MARKS = 64, FLAG_CODE_VERSION = 128, FLAG_UNCANCELLABLE = 256 };

struct stored_journal { uint64_t task; uint32_t flags; uint16_t charge_count, child_key_count; struct journal_counts n; };

struct stored_revision { uint32_t generation, child_count; }; /* follows with FLAG_REVISED */
struct stored_marks { /* and then with FLAG_MARKS */
	uint8_t compensation, failure_stays, disowned, has_disowned;
	uint32_t newcomer_count;
};

static bool has_journal(const struct hot *h) { return h->has_journal; }

static uint32_t flags_of(const struct hot *h, const struct journal *j)
{
	uint32_t flags = h->has_steps ? FLAG_BEGUN : 0;
	flags |= h->suspended ? FLAG_SUSPENDED : 0;
	flags |= j->cancelled ? FLAG_CANCELLED : 0;
	flags |= j->revised ? FLAG_REVISED : 0;
	flags |= j->needs_steps_2 ? FLAG_NEEDS_STEPS_2 : 0;
	flags |= j->closed ? FLAG_CLOSED : 0;
	flags |= j->has_marks ? FLAG_MARKS : 0;
	flags |= j->has_code_version ? FLAG_CODE_VERSION : 0;
	flags |= j->has_uncancellable ? FLAG_UNCANCELLABLE : 0;
	return flags;
}

void steps_put(const struct tasks *t, struct buf *out)
{
	uint32_t count;
	struct hot **hots = hots_sorted(t, has_journal, &count);
	const size_t version_at = out->len;
	uint64_t version = SECTION_VERSION;
	buf_append(out, &version, sizeof version);

	for (uint32_t i = 0; i < count; i++) {
		const struct hot *h = hots[i];
		const struct journal *j = journal_of(t, h->task);
		const struct stored_journal stored = { h->task, flags_of(h, j), j->charge_count, j->child_key_count, j->n };
		buf_append(out, &stored, sizeof stored);
		if (j->revised) {
			version = MAX_OF(version, (uint64_t)SECTION_REVISED);
			buf_append(out, &(struct stored_revision){ j->generation, j->child_count }, sizeof(struct stored_revision));
		}
		if (j->has_marks) {
			const struct stored_marks marks = { j->compensation, j->failure_stays, j->disowned, j->has_disowned, j->newcomer_count };
			version = MAX_OF(version, (uint64_t)SECTION_MARKS);
			buf_append(out, &marks, sizeof marks);
		}
		if (j->has_code_version || j->has_uncancellable)
			version = SECTION_STATED;
		buf_append(out, j->parts, journal_offset(j, LIST_END));
	}

	memcpy(out->data + version_at, &version, sizeof version);
	free(hots);
}

static bool part_is_valid(const struct journal *j, uint32_t i)
{
	const struct journal_part *p = &j->parts[i];
	if ((i == 0 && p->first != 0) || p->first >= part_end(j, i) || p->bytes > LIMIT_STEP_REQUEST)
		return false;

	const uint32_t count = part_end(j, i) - p->first;
	switch (p->what) {
	case PART_ENTRIES: return p->addr != 0;
	case PART_SLICE: return p->addr != 0 && count == (uint32_t)p->ref;
	case PART_STAND_IN:
	case PART_SUBMITTED: return p->addr != 0 && count == 1;
	case PART_CANCEL:
	case PART_REDRIVE:
	case PART_CHILD_RETRY: return p->addr == 0 && count == 1;
	default: return part_is_child_end(p) && count == 1;
	}
}

static bool charges_are_valid(const struct journal *j, struct span lists)
{
	struct reader r = { .rest = span_sub(lists, journal_offset(j, LIST_CHARGES), j->charge_count * sizeof(struct journal_pair)) };
	while (r.rest.len > 0)
		if (read_u64(&r) == 0 || read_u64(&r) > 2ull * LIMIT_STEP_BYTES)
			return false;
	return true;
}

static bool get_marks(struct reader *r, struct journal *j)
{
	struct stored_marks marks;
	read_into(r, &marks, sizeof marks);
	if (r->failed || marks.compensation > COMPENSATION_FAILED || marks.disowned > DISOWNED_REPLACED)
		return false;

	j->has_disowned = marks.has_disowned;
	j->newcomer_count = marks.newcomer_count;

	j->has_marks = true;
	j->compensation = marks.compensation & 3u;
	j->failure_stays = marks.failure_stays;
	j->disowned = marks.disowned & 3u;
	return true;
}

static bool get_journal(struct tasks *t, struct reader *r)
{
	struct stored_journal stored;
	read_into(r, &stored, sizeof stored);
	struct stored_revision revision = { 0, 0 };
	if (!r->failed && stored.flags & FLAG_REVISED)
		read_into(r, &revision, sizeof revision);
	struct hot *h = r->failed || stored.task == 0 ? NULL : task_unpack(t, stored.task);
	if (!h || h->has_journal || revision.child_count > UINT16_MAX)
		return false;
	struct journal loaded = { .n = stored.n, .charge_count = stored.charge_count, .child_key_count = stored.child_key_count,
				  .generation = revision.generation, .child_count = (uint16_t)revision.child_count,
				  .cancelled = stored.flags & FLAG_CANCELLED, .closed = stored.flags & FLAG_CLOSED,
				  .has_code_version = stored.flags & FLAG_CODE_VERSION, .has_uncancellable = stored.flags & FLAG_UNCANCELLABLE };
	if (stored.flags & FLAG_MARKS && !get_marks(r, &loaded))
		return false;
	const struct span lists = read_bytes(r, journal_offset(&loaded, LIST_END));
	if (r->failed || (stored.n.waits_size > 0 && lists.data[lists.len - 1] != '\n') || (stored.n.entries > 0) != (stored.n.part_count > 0) ||
	    !charges_are_valid(&loaded, lists))
		return false;
	struct journal *j = journal_make(t, h);
	*j = loaded;
	j->parts = mem_resize(t, NULL, 0, lists.len);
	if (lists.len > 0)
		memcpy(j->parts, lists.data, lists.len);
	journal_count_charges(t, j, 1);
	h->has_steps = stored.flags & FLAG_BEGUN;
	h->suspended = stored.flags & FLAG_SUSPENDED;
	h->compensates = j->cancelled;
	journal_index(t, h->task, j->n.key);
	if (j->has_code_version)
		queue_note_code_version(t, h);
	if (stored.flags & FLAG_REVISED)
		journal_revise(t, j, stored.flags & FLAG_NEEDS_STEPS_2);
	watch_failing(t, h, j, h->final == TASK_UNKNOWN && h->suspended && journal_wait(j, STEP_RUN).data);

	bool valid = !j->has_marks || journal_marks(j)->due_below <= j->n.entries;
	const struct journal_pair *keys = journal_list(j, LIST_CHILD_KEYS);
	for (uint32_t i = 1; i < j->child_key_count; i++)
		valid = valid && keys[i - 1].key <= keys[i].key;
	for (uint32_t i = 0; i < j->n.part_count; i++) {
		valid = valid && part_is_valid(j, i);
		if (j->parts[i].addr)
			pin_add(t, j->parts[i].addr, PIN_BYTES + j->parts[i].bytes);
	}
	return valid;
}

uint32_t steps_format(struct span section)
{
	struct reader r = { .rest = section };
	const uint64_t version = read_u64(&r);
	if (version == SECTION_STATED)
		return FORMAT_STEPS_4;
	if (version == SECTION_MARKS)
		return FORMAT_STEPS_3;
	return version == SECTION_REVISED ? FORMAT_STEPS_2 : FORMAT_STEPS;
}

enum err steps_get(struct tasks *t, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	const uint64_t version = read_u64(&r);
	bool valid = version >= SECTION_VERSION && version <= SECTION_STATED;
	while (valid && r.rest.len > 0)
		valid = get_journal(t, &r);
	if (valid)
		return ERR_OK;
	(void)snprintf(text, 256, "the checkpoint's section of journals is invalid at byte %zu", section.len - r.rest.len);
	return ERR_DAMAGED;
}
