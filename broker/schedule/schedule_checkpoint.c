/* broker/schedule/schedule_checkpoint.c: the schedules' section of the checkpoint. In the flow: log -> CHECKPOINT; start -> RESTORE.
 *
 * Restore trusts no number in the bytes: each schedule is judged as one that is added. */
#include "schedule_impl.h"

#include "broker/refusals/refuse.h"

/* Version 2: what the records of version 2 have added is there, too. */
enum { SECTION_VERSION = 2, ITEM_PAUSED = 1, ITEM_SINCE_2 = 2 };

struct section_head { uint32_t version, count; uint64_t sequence; };
struct section_item {
	uint64_t created_ms, next_ms, last_ms, last_task, fired_total, skipped_total;
	uint32_t spec_size;
	uint16_t last_code;
	uint8_t name_size, flags;
};
_Static_assert(sizeof(struct section_head) == 16 && sizeof(struct section_item) == 56, "on disk");

void schedules_checkpoint(const struct schedules *s, struct buf *out)
{
	struct section_head head = { 1, s->count, s->sequence };
	for (uint32_t i = 0; i < s->count; i++)
		head.version = MAX_OF(head.version, (uint32_t)s->all[i]->version);
	buf_append(out, &head, sizeof head);
	for (uint32_t i = 0; i < s->count; i++) {
		const struct schedule *x = s->all[i];
		const struct section_item item = { x->info.created_ms, x->info.next_ms, x->info.last_ms, x->info.last_task,
						   x->info.fired_total, x->info.skipped_total, (uint32_t)x->spec.len,
						   x->info.last_code, (uint8_t)strlen(x->name),
						   (x->info.paused ? ITEM_PAUSED : 0) | (x->version > 1 ? ITEM_SINCE_2 : 0) };
		buf_append(out, &item, sizeof item);
		buf_append(out, x->spec.data, x->spec.len);
		buf_append(out, x->name, item.name_size);
	}
}

enum err schedules_restore_dates(struct schedules *s, struct span section, char text[256])
{
	return dates_get(&s->dates, section, text);
}

static bool get_item(struct schedules *s, struct reader *r, uint32_t version)
{
	struct section_item item;
	struct schedule *x;
	char text[256];
	read_into(r, &item, sizeof item);
	struct span spec = read_bytes(r, item.spec_size), name = read_bytes(r, item.name_size);
	/* One that fires once and has fired was due after it was created, and is never due again. */
	if (r->failed || item.flags > (version > 1 ? ITEM_PAUSED | ITEM_SINCE_2 : ITEM_PAUSED) ||
	    schedule_judge(s, NULL, name, spec, item.flags & ITEM_SINCE_2 ? 2 : 1, item.created_ms, &x, text) != ERR_OK)
		return false;
	x->info.next_ms = item.next_ms;
	x->info.last_ms = item.last_ms;
	x->info.last_task = item.last_task;
	x->info.fired_total = item.fired_total;
	x->info.skipped_total = item.skipped_total;
	x->info.last_code = item.last_code;
	x->info.paused = item.flags & ITEM_PAUSED;
	schedule_insert(s, x);
	return true;
}

enum err schedules_restore(struct schedules *s, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	struct section_head head;
	read_into(&r, &head, sizeof head);
	bool good = !r.failed && head.version > 0 && head.version <= SECTION_VERSION && head.count <= SCHEDULES_MAX;
	ENSURE(s->count == 0);
	for (uint32_t i = 0; good && i < head.count; i++)
		good = get_item(s, &r, head.version);
	s->sequence = head.sequence;
	if (good && r.rest.len == 0)
		return ERR_OK;
	return refuse_with(text, ERR_DAMAGED, "the checkpoint's schedule section is invalid at byte %zu", section.len - r.rest.len);
}
