/* broker/admin/repair/redrive_type.c: a DlqRedrive of a queue takes only the dead letters of one type.
 *
 * Only the leader selects, and the record lists the tasks as for any redrive. So every version applies it alike.
 * upkeep.letter_types says whether a letter matches, by a hash of its id and the wanted type. It outlasts a request that has to wait, so
 * a queue that is larger than the log's cache is still read to its end. Types never change, so requests share it. */
#include "repair.h"

#include "broker/admin/admin.h"
#include "broker/records/payloads.h"
#include "broker/state/vnet.h"
#include "broker/tasks/steps/repairs.h"

enum { READS_MAX = 64 };

static bool is_wanted_type(struct span wanted, struct span type)
{
	const size_t last = wanted.len - 1;
	if (wanted.data[last] != '*')
		return span_eq(wanted, type);
	return type.len >= last && span_eq(span_of(wanted.data, last), span_of(type.data, last));
}

static enum err read_type(struct shard *s, uint64_t addr, struct span wanted, uint64_t key)
{
	struct log_record record;
	struct submit_record submitted;
	struct task_head head;
	char why[128];
	enum err e = addr != 0 ? log_fetch(s->log, addr, &record) : ERR_NOT_FOUND;
	if (e == ERR_OK)
		e = submit_record_open(&record, &submitted);
	if (e == ERR_OK)
		e = task_head_decode(submitted.head, &head, why);
	if (e == ERR_OK)
		map64_add(&s->upkeep->letter_types, key, is_wanted_type(wanted, head.type), NULL);
	return e == ERR_RESOURCE_EXHAUSTED ? ERR_AGAIN : e;
}

/* ERR_OK if the request selects this letter. One whose type cannot be read is left alone. */
static enum err check_letter(const struct repair *r, uint32_t queue, uint64_t task)
{
	struct shard *s = r->c->s;
	struct task_view view;
	if (!tasks_show(s->tasks, task, &view) || (r->m->code != 0 && view.code != r->m->code))
		return ERR_NOT_FOUND;
	if (task < tasks_mixed_from(s->tasks, queue))
		return is_wanted_type(r->m->type, vnet_short(r->m->name)) ? ERR_OK : ERR_NOT_FOUND;

	const uint64_t key = bytes_hash(span_of(&task, sizeof task), bytes_hash(r->m->type, s->config.tasks.seed)) | 1;
	const enum err e = map64_find(&s->upkeep->letter_types, key) ? ERR_OK : read_type(s, view.addr, r->m->type, key);
	if (e != ERR_OK)
		return e;
	return map64_find(&s->upkeep->letter_types, key)->value ? ERR_OK : ERR_NOT_FOUND;
}

/* Letters with a hold do not count towards the limit. */
static enum err choose(const struct repair *r, uint32_t queue, struct spared denied, struct map64 *chosen)
{
	struct shard *s = r->c->s;
	struct repair_batch batch = { .needs_format_6 = false };
	const uint32_t limit = MIN_OF(r->m->limit, LIMIT_FRAME_ITEMS);
	uint32_t reading = 0;
	for (uint64_t task = 0; chosen->count < limit && reading < READS_MAX && (task = tasks_dead_next(s->tasks, queue, task)) != 0;) {
		enum err e = denied.spares && denied.spares(denied.ctx, task) ? ERR_PERMISSION : check_letter(r, queue, task);
		if (e == ERR_OK)
			e = repair_batch_add(s->tasks, s->log, &batch, task);
		if (e == ERR_OK)
			map64_add(chosen, task, 0, NULL);
		reading += e == ERR_AGAIN;
	}
	map64_free(&batch.keys, NULL);
	return reading > 0 ? ERR_AGAIN : ERR_OK;
}

static bool is_not_chosen(void *chosen, uint64_t task)
{
	return !map64_find(chosen, task);
}

enum err repair_redrive_type(const struct repair *r, struct spared denied, uint32_t *records)
{
	struct shard *s = r->c->s;
	struct map64 chosen = { .count = 0 };
	const uint32_t queue = tasks_queue_find(s->tasks, r->m->name);
	enum err e = queue != 0 ? choose(r, queue, denied, &chosen) : ERR_OK;
	if (e == ERR_OK)
		e = tasks_propose_redrive_except(s->tasks, s->log, r->m->name, 0, chosen.count, (struct spared){ is_not_chosen, &chosen },
						 records, r->text);

	map64_free(&chosen, NULL);
	if (e != ERR_AGAIN)
		map64_free(&s->upkeep->letter_types, NULL);
	return e;
}
