/* broker/tasks/steps/lists.c: the memory of a journal's lists, and its two lists of pairs. */
#include "journal.h"

size_t journal_offset(const struct journal *j, enum journal_list list)
{
	const size_t sizes[LIST_END] = { j->n.part_count * sizeof *j->parts,
					 j->charge_count * sizeof(struct journal_pair),
					 j->child_key_count * sizeof(struct journal_pair),
					 j->child_count * sizeof(struct journal_pair),
					 j->newcomer_count * sizeof(uint64_t),
					 j->has_marks ? sizeof(struct journal_marks) : 0,
					 j->has_code_version ? sizeof(uint64_t) : 0,
					 j->n.id_count * sizeof(uint64_t),
					 j->n.waits_size };
	size_t offset = 0;
	for (size_t i = 0; i < (size_t)list; i++)
		offset += sizes[i];
	return offset;
}

void *journal_list(const struct journal *j, enum journal_list list)
{
	return j->parts ? (uint8_t *)j->parts + journal_offset(j, list) : NULL;
}

struct journal_marks *journal_marks(const struct journal *j)
{
	ENSURE(j->has_marks);
	return journal_list(j, LIST_MARKS);
}

void journal_splice(struct tasks *t, struct journal *j, enum journal_list list, size_t at,
		    size_t removed, struct span added)
{
	const size_t from = journal_offset(j, list) + at, before = journal_offset(j, LIST_END),
		     after = before - removed + added.len;
	if (after > before)
		j->parts = mem_resize(t, j->parts, before, after);
	uint8_t *bytes = (uint8_t *)j->parts;
	if (from + removed < before)
		memmove(bytes + from + added.len, bytes + from + removed, before - from - removed);
	if (added.len > 0)
		memcpy(bytes + from, added.data, added.len);
	if (after > 0 && after < before / 2) {
		/* Shrinking in place would leave a gap beside each sleeping task. */
		j->parts = memcpy(mem_resize(t, NULL, 0, after), bytes, after);
		(void)mem_resize(t, bytes, before, 0);
	} else if (after < before) {
		j->parts = mem_resize(t, j->parts, before, after);
	}
}

/* ---- stored bytes ---- */

void journal_charge(struct tasks *t, struct journal *j, uint64_t owner, uint64_t bytes)
{
	struct journal_pair *charges = journal_list(j, LIST_CHARGES);
	if (owner == 0)
		return;
	owner_charge(t, owner, (int64_t)bytes);
	for (uint32_t i = 0; i < j->charge_count; i++) {
		if (charges[i].key == owner) {
			charges[i].value += bytes;
			return;
		}
	}
	journal_splice(t, j, LIST_CHARGES, 0, 0,
		       span_of(&(struct journal_pair){ owner, bytes }, sizeof *charges));
	j->charge_count++;
}

void journal_count_charges(struct tasks *t, const struct journal *j, int64_t sign)
{
	const struct journal_pair *charges = journal_list(j, LIST_CHARGES);
	for (uint32_t i = 0; i < j->charge_count; i++)
		owner_charge(t, charges[i].key, sign * (int64_t)charges[i].value);
}

/* ---- the keys of children ---- */

static bool is_child_key(uint64_t parent, struct span key, bool has_generations)
{
	enum { STORE_DIGITS = 16 };
	char id[24];
	if (parent == 0)
		return false;

	const size_t size = (size_t)snprintf(id, sizeof id, "-%llu", (unsigned long long)parent);
	if (key.len <= STORE_DIGITS + size + 1 || memcmp(key.data + STORE_DIGITS, id, size) != 0)
		return false;

	const uint8_t next = key.data[STORE_DIGITS + size];
	return next == '-' || (next == '.' && has_generations);
}

bool steps_is_child_key(const struct tasks *t, uint64_t parent, struct span key)
{
	const struct journal *j = journal_of(t, parent);
	return is_child_key(parent, key, j && j->generation > 0);
}

bool steps_has_key_of_child(const struct task_head *head)
{
	return is_child_key(head->parent, head->key, true);
}

/* Where this key is in the list, or belongs. */
static uint32_t child_key_position(const struct journal *j, uint64_t key)
{
	const struct journal_pair *keys = journal_list(j, LIST_CHILD_KEYS);
	uint32_t low = 0, high = j->child_key_count;
	while (low < high) {
		const uint32_t middle = low + (high - low) / 2;
		if (keys[middle].key < key)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

uint64_t steps_find_child(const struct tasks *t, uint64_t parent, struct key_name name)
{
	const struct journal *j = journal_of(t, parent);
	if (!j)
		return 0;
	const struct journal_pair *keys = journal_list(j, LIST_CHILD_KEYS);
	const uint32_t at = child_key_position(j, name.at[0]);
	return at < j->child_key_count && keys[at].key == name.at[0] ? keys[at].value : 0;
}

void steps_child_accepted(struct tasks *t, const struct submit_view *v, uint64_t child)
{
	struct journal *j = journal_of(t, v->life.parent);
	struct task_head head;
	char text[256];
	if (!j || j->child_key_count >= LIMIT_STEP_ENTRIES ||
	    task_head_decode(v->head, &head, text) != ERR_OK ||
	    !steps_is_child_key(t, head.parent, head.key))
		return;
	const struct journal_pair pair = { v->once.key.at[0], child };
	journal_splice(t, j, LIST_CHILD_KEYS, child_key_position(j, pair.key) * sizeof pair, 0,
		       span_of(&pair, sizeof pair));
	j->child_key_count++;
	journal_note_newcomer(t, j, child);
}
