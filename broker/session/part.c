/* broker/session/part.c: see part.h. In the flow: log -> PART -> tasks, types, ...
 *
 * 1. A record kind has one owner; kinds that nobody owns never reach the log.
 * 2. A part without a section starts empty. A section of an unknown part is a refusal, because leaving it out would lose what was
 *    confirmed, unless its writer has marked it as optional. */
#include "part.h"

#include "broker/schedule/redrive.h"
#include "broker/schedule/schedule.h"
#include "broker/state/access.h"
#include "broker/state/blob_index.h"
#include "broker/state/blocks.h"
#include "broker/ownership/cells.h"
#include "broker/state/types.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/dedup/dedup.h"
#include "broker/tasks/lease/detached.h"
#include "broker/tasks/finished/finished.h"
#include "broker/tasks/flow/flow.h"
#include "broker/tasks/limits/closed.h"
#include "broker/tasks/limits/queue_bytes.h"
#include "broker/tasks/loss.h"
#include "broker/tasks/steps/steps.h"
#include "broker/records/tasks_record.h"
#include "broker/tasks/topics.h"
#include "broker/typeindex/type_index.h"
#include "storage/io/pages.h"
#include "storage/log/gap.h"
#include "wire/base/crc32c.h"

enum { PARTS_MAGIC = 0x504b4c48, PARTS_VERSION = 1 }; /* "HLKP" */
enum { PART_TASKS = 1, PART_ONCE = 15, PART_TASK_TYPES = 23 };

struct parts_head { uint32_t magic, version, count, pad; };
struct parts_entry { uint32_t id, flags; uint64_t bytes; };
_Static_assert(sizeof(struct parts_head) == 16 && sizeof(struct parts_entry) == 16, "on disk");

/* The flags of an entry. A broker that does not know an OPTIONAL part skips it. No node has it in the sum, since some may lack it. */
enum { REQUIRED = 0, OPTIONAL = 1 };

struct part {
	uint32_t id, flags; /* on disk */
	const char *name;
	bool (*there)(const struct state *x);
	void (*checkpoint)(const struct state *x, struct buf *out);
	enum err (*restore)(struct state *x, struct span section, char text[256]);
	uint64_t (*bytes)(const struct state *x); /* that it takes in memory, and about as many in a checkpoint. Constant time */
	uint32_t drop_steps;                      /* a bit for each enum drop_step that deletes a namespace from it */
};

static bool rules_there(const struct state *x) { return tasks_has_rules(x->tasks); }
static void rules_put(const struct state *x, struct buf *out) { tasks_rules_put(x->tasks, out); }
static enum err rules_get(struct state *x, struct span section, char text[256]) { return tasks_rules_get(x->tasks, section, text); }
static void tasks_put(const struct state *x, struct buf *out) { tasks_checkpoint(x->tasks, out); }
static enum err tasks_get(struct state *x, struct span section, char text[256])
{
	enum err e = tasks_restore(x->tasks, section, text);
	type_index_restored(x->type_index);
	if (e == ERR_OK && tasks_queues_need_format_6(x->tasks))
		x->format = MAX_OF(x->format, (uint32_t)FORMAT_QUEUES);
	return e;
}

static bool task_types_there(const struct state *x) { return type_index_is_stored(x->type_index); }
static void task_types_put(const struct state *x, struct buf *out) { type_index_put(x->type_index, out); }
static enum err task_types_get(struct state *x, struct span section, char text[256])
{
	return type_index_get(x->type_index, section, text);
}

static void once_put(const struct state *x, struct buf *out) { tasks_once_put(x->tasks, out); }
static enum err once_get(struct state *x, struct span section, char text[256]) { return tasks_once_get(x->tasks, section, text); }
static bool dedup_there(const struct state *x) { return tasks_has_dedup(x->tasks); }
static void dedup_put(const struct state *x, struct buf *out) { tasks_dedup_put(x->tasks, out); }
static enum err dedup_get(struct state *x, struct span section, char text[256]) { return tasks_dedup_get(x->tasks, section, text); }
static void types_put(const struct state *x, struct buf *out) { types_checkpoint(x->types, out); }
static enum err types_get(struct state *x, struct span section, char text[256]) { return types_restore(x->types, section, text); }
static void schedules_put(const struct state *x, struct buf *out) { schedules_checkpoint(x->schedules, out); }
static enum err schedules_get(struct state *x, struct span section, char text[256])
{
	return schedules_restore(x->schedules, section, text);
}

static bool dates_there(const struct state *x) { return schedules_dates(x->schedules)->count > 0; }
static void dates_section(const struct state *x, struct buf *out) { dates_put(schedules_dates(x->schedules), out); }
static enum err dates_read(struct state *x, struct span section, char text[256])
{
	return schedules_restore_dates(x->schedules, section, text);
}

static void redrives_put(const struct state *x, struct buf *out) { redrives_checkpoint(x->redrives, out); }
static enum err redrives_get(struct state *x, struct span section, char text[256])
{
	return redrives_restore(x->redrives, section, text);
}

static void blocks_put(const struct state *x, struct buf *out) { blocks_checkpoint(x->blocks, out); }
static enum err blocks_get(struct state *x, struct span section, char text[256])
{
	enum err e = blocks_restore(x->blocks, section, text);
	if (blocks_have_scopes(x->blocks))
		x->format = MAX_OF(x->format, (uint32_t)FORMAT_BLOCK_SCOPES);
	return e;
}

static void topics_section(const struct state *x, struct buf *out) { topics_put(tasks_topics(x->tasks), out); }
static enum err topics_read(struct state *x, struct span section, char text[256]) { return topics_get(x->tasks, section, text); }

static bool taken_there(const struct state *x) { return topics_taken_any(x->tasks); }
static void taken_put(const struct state *x, struct buf *out) { topics_taken_put(x->tasks, out); }
static enum err taken_get(struct state *x, struct span section, char text[256]) { return topics_taken_get(x->tasks, section, text); }

static bool leases_there(const struct state *x) { return tasks_has_leases(x->tasks); }
static void leases_put(const struct state *x, struct buf *out) { leases_checkpoint(x->tasks, out); }

static enum err leases_get(struct state *x, struct span section, char text[256])
{
	const enum err e = leases_restore(x->tasks, section, text);
	if (e == ERR_OK && tasks_notes_any_detached(x->tasks))
		x->format = MAX_OF(x->format, (uint32_t)FORMAT_DETACHED);
	return e;
}

static bool roster_there(const struct state *x) { return tasks_has_roster(x->tasks); }
static void roster_put(const struct state *x, struct buf *out) { roster_checkpoint(x->tasks, out); }
static uint64_t roster_bytes(const struct state *x) { return roster_checkpoint_size(x->tasks); }
static enum err roster_get(struct state *x, struct span section, char text[256])
{
	x->format = MAX_OF(x->format, (uint32_t)FORMAT_ROSTER);
	return roster_restore(x->tasks, section, text);
}

static bool closed_there(const struct state *x) { return closed_queues_exist(x->tasks); }
static void closed_put(const struct state *x, struct buf *out) { closed_queues_put(x->tasks, out); }
static enum err closed_get(struct state *x, struct span section, char text[256])
{
	x->format = MAX_OF(x->format, (uint32_t)FORMAT_CLOSED);
	return closed_queues_get(x->tasks, section, text);
}

static bool exceptions_there(const struct state *x) { return flow_has_exceptions(x->tasks); }
static void exceptions_put(const struct state *x, struct buf *out) { flow_exceptions_put(x->tasks, out); }
static enum err exceptions_get(struct state *x, struct span section, char text[256])
{
	return flow_exceptions_get(x->tasks, section, text);
}

static bool levels_there(const struct state *x) { return flow_has_levels(x->tasks); }
static void levels_put(const struct state *x, struct buf *out) { flow_levels_put(x->tasks, out); }
static enum err levels_get(struct state *x, struct span section, char text[256]) { return flow_levels_get(x->tasks, section, text); }

static void access_put(const struct state *x, struct buf *out) { access_checkpoint(x->access, out); }
static enum err access_get(struct state *x, struct span section, char text[256])
{
	enum err e = access_restore(x->access, section, text);
	x->format = MAX_OF(x->format, access_format(x->access));
	return e;
}

static void blobs_put(const struct state *x, struct buf *out) { blobs_checkpoint(tasks_blobs(x->tasks), out); }
static enum err blobs_get(struct state *x, struct span section, char text[256])
{
	return blobs_restore(tasks_blobs(x->tasks), section, text);
}

static bool pace_there(const struct state *x) { return tasks_is_paced(x->tasks); }
static void pace_put(const struct state *x, struct buf *out) { tasks_put_pace(x->tasks, out); }
static enum err pace_get(struct state *x, struct span section, char text[256]) { return tasks_get_pace(x->tasks, section, text); }

static bool erased_there(const struct state *x) { return archive_erased_count(x->tasks) > 0; }
static void erased_put(const struct state *x, struct buf *out) { archive_put(x->tasks, out); }
static enum err erased_get(struct state *x, struct span section, char text[256]) { return archive_get(x->tasks, section, text); }

static bool journals_there(const struct state *x) { return steps_any(x->tasks); }
static void journals_put(const struct state *x, struct buf *out) { steps_put(x->tasks, out); }
static enum err journals_get(struct state *x, struct span section, char text[256])
{
	x->format = MAX_OF(x->format, steps_format(section));
	return steps_get(x->tasks, section, text);
}

static void share_skip(struct state *x) { tasks_set_harmless_skip(x->tasks, (struct id_skip){ x->cells->skip_from, x->cells->skip_to }); }
static bool cells_there(const struct state *x) { return cells_are_stored(x->cells); }
static void cells_put(const struct state *x, struct buf *out) { cells_checkpoint(x->cells, out); }
static enum err cells_get(struct state *x, struct span section, char text[256])
{
	x->format = MAX_OF(x->format, (uint32_t)FORMAT_CELLS);
	enum err e = cells_restore(x->cells, section, text);
	share_skip(x);
	return e;
}

static bool losses_there(const struct state *x) { return tasks_losses(x->tasks)->time_ms != 0; }
static void losses_section(const struct state *x, struct buf *out) { losses_put(x->tasks, out); }
static enum err losses_read(struct state *x, struct span section, char text[256]) { return losses_get(x->tasks, section, text); }

static bool identities_there(const struct state *x) { return identities_count(x->identities) > 0; }
static void identities_put(const struct state *x, struct buf *out) { identities_checkpoint(x->identities, out); }
static enum err identities_get(struct state *x, struct span section, char text[256])
{
	return identities_restore(x->identities, section, text);
}

/* This part stays when the last owner is gone: it tells a node that copies the checkpoint that the store has format 3. */
static bool owners_there(const struct state *x) { return x->format >= FORMAT_OWNERS; }
static void owners_put(const struct state *x, struct buf *out) { topics_owners_put(tasks_topics(x->tasks), out); }
static enum err owners_get(struct state *x, struct span section, char text[256])
{
	x->format = MAX_OF(x->format, (uint32_t)FORMAT_OWNERS);
	return topics_owners_get(tasks_topics(x->tasks), section, text);
}

static void redrive_owners_put(const struct state *x, struct buf *out) { redrives_owners_put(x->redrives, out); }
static enum err redrive_owners_get(struct state *x, struct span section, char text[256])
{
	return redrives_owners_get(x->redrives, section, text);
}

/* A store that 0.4.0 may still open does without this part. */
static bool queue_bytes_there(const struct state *x) { return x->format >= FORMAT_OPTIONAL_PARTS; }
static void queue_bytes_section(const struct state *x, struct buf *out) { queue_bytes_put(x->tasks, out); }
static enum err queue_bytes_read(struct state *x, struct span section, char text[256])
{
	(void)text;
	x->format = MAX_OF(x->format, (uint32_t)FORMAT_OPTIONAL_PARTS);
	queue_bytes_get(x->tasks, section);
	return ERR_OK;
}

static bool start_notes_there(const struct state *x) { return x->format >= FORMAT_OPTIONAL_PARTS && steps_any_start_note(x->tasks); }
static void start_notes_put(const struct state *x, struct buf *out) { steps_start_notes_put(x->tasks, out); }
static enum err start_notes_get(struct state *x, struct span section, char text[256])
{
	(void)text;
	steps_start_notes_get(x->tasks, section);
	return ERR_OK;
}

static uint64_t blobs_bytes(const struct state *x)
{
	struct blobs_stats stats;
	blobs_get_stats(tasks_blobs(x->tasks), &stats);
	return stats.memory;
}

/* With their owners. */
static uint64_t topics_bytes(const struct state *x)
{
	struct topics_stats stats;
	topics_get_stats(tasks_topics(x->tasks), &stats);
	return stats.retained_bytes + stats.owner_bytes;
}

static uint64_t types_bytes(const struct state *x) { return types_schema_bytes(x->types); }
static uint64_t schedule_bytes(const struct state *x) { return schedules_bytes(x->schedules); }
static uint64_t identity_bytes(const struct state *x) { return identities_bytes(x->identities); }
static uint64_t task_types_bytes(const struct state *x) { return type_index_memory(x->type_index); }

/* A row must have every column. These words say why a part has no function or no step there. */
#define PART(id, flags, name, there, put, get, bytes, drop_steps) { id, flags, name, there, put, get, bytes, drop_steps }
#define ALWAYS NULL
#define IN_TASKS NULL /* tasks_memory and tasks_checkpoint_size count it */
#define SMALL NULL    /* it has a low limit of its own, or another row counts it */
#define BY(step) (1u << DROP_##step)
#define SHARED 0      /* it belongs to the whole broker, or to its administrators */
#define EXPIRES 0     /* it has no content of a namespace, and time removes it */

/* By the settings tasks are read. Topics name queues, and keys name tasks: they come behind the tasks. Topics and schedules hold blobs:
 * those are in front. */
static const struct part parts[] = {
	PART(12, REQUIRED, "settings", rules_there, rules_put, rules_get, SMALL, SHARED),
	PART(11, REQUIRED, "blobs", ALWAYS, blobs_put, blobs_get, blobs_bytes, BY(BLOBS)),
	PART(PART_TASKS, REQUIRED, "tasks", ALWAYS, tasks_put, tasks_get, IN_TASKS, BY(GROUPS) | BY(WAITING) | BY(OBJECTS) | BY(QUEUES)),
	PART(PART_ONCE, REQUIRED, "once", ALWAYS, once_put, once_get, IN_TASKS, BY(KEYS)),
	PART(20, REQUIRED, "leases", leases_there, leases_put, leases_get, IN_TASKS, BY(OBJECTS)),
	PART(31, REQUIRED, "roster", roster_there, roster_put, roster_get, roster_bytes, EXPIRES),
	PART(33, REQUIRED, "closed queues", closed_there, closed_put, closed_get, SMALL, BY(QUEUES)),
	PART(25, REQUIRED, "flow key exceptions", exceptions_there, exceptions_put, exceptions_get, IN_TASKS, BY(QUEUES)),
	PART(26, REQUIRED, "rate limit levels", levels_there, levels_put, levels_get, IN_TASKS, BY(QUEUES)),
	PART(27, REQUIRED, "unique and replaced tasks", dedup_there, dedup_put, dedup_get, IN_TASKS, BY(WAITING) | BY(OBJECTS)),
	PART(30, REQUIRED, "journals", journals_there, journals_put, journals_get, IN_TASKS, BY(OBJECTS)),
	PART(2, REQUIRED, "types", ALWAYS, types_put, types_get, types_bytes, SHARED),
	PART(3, REQUIRED, "topics", ALWAYS, topics_section, topics_read, topics_bytes, BY(VALUES) | BY(QUEUES)),
	PART(16, REQUIRED, "taken", taken_there, taken_put, taken_get, IN_TASKS, EXPIRES),
	PART(4, REQUIRED, "schedules", ALWAYS, schedules_put, schedules_get, schedule_bytes, BY(SCHEDULES)),
	PART(18, REQUIRED, "dates", dates_there, dates_section, dates_read, SMALL, SHARED),
	PART(8, REQUIRED, "blocks", ALWAYS, blocks_put, blocks_get, SMALL, SHARED),
	PART(10, REQUIRED, "redrives", ALWAYS, redrives_put, redrives_get, SMALL, BY(SCHEDULES)),
	PART(9, REQUIRED, "access", ALWAYS, access_put, access_get, SMALL, SHARED),
	PART(19, REQUIRED, "pace", pace_there, pace_put, pace_get, SMALL, SHARED),
	PART(29, REQUIRED, "erased tasks", erased_there, erased_put, erased_get, IN_TASKS, BY(HISTORY)),
	PART(28, REQUIRED, "cells", cells_there, cells_put, cells_get, SMALL, SHARED),
	PART(17, REQUIRED, "losses", losses_there, losses_section, losses_read, SMALL, SHARED),
	PART(21, REQUIRED, "identities", identities_there, identities_put, identities_get, identity_bytes, SHARED),
	PART(22, REQUIRED, "owners of topics", owners_there, owners_put, owners_get, SMALL, BY(QUEUES)),
	PART(24, REQUIRED, "owners of redrives", owners_there, redrive_owners_put, redrive_owners_get, SMALL, BY(SCHEDULES)),
	PART(PART_TASK_TYPES, REQUIRED, "task types", task_types_there, task_types_put, task_types_get, task_types_bytes, BY(OBJECTS)),
	PART(32, OPTIONAL, "bytes of queues", queue_bytes_there, queue_bytes_section, queue_bytes_read, IN_TASKS, BY(WAITING) | BY(OBJECTS)),
	PART(34, OPTIONAL, "start notes", start_notes_there, start_notes_put, start_notes_get, IN_TASKS, BY(OBJECTS)),
};

bool parts_need_drop_step(enum drop_step step)
{
	for (size_t i = 0; i < COUNT_OF(parts); i++)
		if (parts[i].drop_steps >> step & 1)
			return true;
	return false;
}

void state_open(struct state *x, const struct tasks_config *config)
{
	x->tasks = tasks_new(config);
	x->types = types_new();
	x->access = access_new();
	x->schedules = schedules_new(tasks_blobs(x->tasks));
	x->redrives = redrives_new();
	x->blocks = blocks_new();
	x->identities = identities_new();
	x->cells = cells_new();
	x->type_index = type_index_new(x->tasks, x->types, x->access, config->seed);
	x->format = LOG_FORMAT;
}

void state_free(struct state *x)
{
	tasks_free(x->tasks);
	types_free(x->types);
	access_free(x->access);
	schedules_free(x->schedules);
	redrives_free(x->redrives);
	blocks_free(x->blocks);
	identities_free(x->identities);
	cells_free(x->cells);
	type_index_free(x->type_index);
}

/* Looked at before it is applied: which queue had this number until now? */
static void queue_changes(struct state *x, const struct log_record *record)
{
	struct queue_view v;
	if (rec_queue_read(record->body, &v) == ERR_OK && v.fixed.op == QUEUE_OP_CREATE &&
	    !span_eq(tasks_queue_name(x->tasks, v.fixed.queue), v.name))
		redrives_forget(x->redrives, v.fixed.queue);
}

/* The state's format decides which parts its checkpoint has, so it must be the same on all nodes. Releases up to 0.4.0 do not raise it
 * for these kinds. The log raises the format of the store for them all the same. */
static bool raises_format(uint16_t kind)
{
	return kind != REC_GROUP && kind != REC_ACCESS && kind != REC_SETTINGS;
}

static void apply_type_index(struct state *x, struct applied *out)
{
	out->origin = APPLIED_INTERNAL;
	type_index_apply(x->type_index);
}

void parts_apply(struct state *x, const struct log_entry *entry, const struct log_record *record, bool live, struct applied *out)
{
	const uint32_t format = record_format(NULL, record);
	if (format > x->format && raises_format(record->kind))
		x->format = format;

	switch (record->kind) {
#define LATER(...)
#define APPLY(name, number, title, formats, operation, apply) \
	case REC_##name: \
		*out = (struct applied){ .origin = APPLIED_ADMIN }; \
		apply; \
		return;
	RECORD_KINDS(LATER, APPLY)
#undef LATER
#undef APPLY
	default: break;
	}

	if (record->kind == REC_QUEUE)
		queue_changes(x, record);
	if (live || tasks_behind_gap(x->tasks, record, !access_is_open(x->access)))
		tasks_apply(x->tasks, entry, record, live, out);
}

/* `gap` has the idempotency keys, or is NULL. */
static void put_parts(const struct state *x, struct buf *out, struct gap *gap)
{
	struct parts_head head = { PARTS_MAGIC, PARTS_VERSION, 0, 0 };
	struct parts_entry entries[COUNT_OF(parts)];
	size_t start = out->len;
	for (uint32_t i = 0; i < COUNT_OF(parts); i++)
		head.count += !parts[i].there || parts[i].there(x);
	buf_append(out, &head, sizeof head);
	(void)memset(buf_extend(out, head.count * sizeof *entries), 0, head.count * sizeof *entries);
	for (uint32_t i = 0, n = 0; i < COUNT_OF(parts); i++) {
		if (parts[i].there && !parts[i].there(x))
			continue;
		const size_t from = out->len;
		const bool has_gap = gap && parts[i].id == PART_ONCE;
		if (has_gap)
			tasks_once_put_around(x->tasks, out, gap);
		else
			parts[i].checkpoint(x, out);
		const size_t bytes = out->len - from + (has_gap ? gap->bytes : 0), pad = align_up(bytes, 8) - bytes;
		entries[n++] = (struct parts_entry){ parts[i].id, parts[i].flags, bytes };
		(void)memset(buf_extend(out, pad), 0, pad);
	}
	memcpy(out->data + start + sizeof head, entries, head.count * sizeof *entries);
}

void parts_checkpoint(const struct state *x, struct buf *out)
{
	put_parts(x, out, NULL);
}

/* Of what put_parts has made from `start` on. */
static uint32_t sum_parts(const struct state *x, struct span made, size_t start, const struct gap *gap)
{
	struct reader entries = { .rest = span_sub(made, start, made.len - start) };
	struct parts_head head;
	uint32_t sum = 0;
	read_into(&entries, &head, sizeof head);
	size_t at = start + sizeof head + head.count * sizeof(struct parts_entry);
	for (uint32_t i = 0; i < head.count; i++) {
		struct parts_entry entry;
		read_into(&entries, &entry, sizeof entry);
		const struct gap *inside = entry.id == PART_ONCE ? gap : NULL;
		const size_t absent = inside ? inside->bytes : 0;
		const size_t from = at;
		at += align_up(entry.bytes, 8) - absent;
		if (entry.flags & OPTIONAL)
			continue;

		sum = crc32c(sum, span_of(&entry.id, sizeof entry.id));
		if (entry.id == PART_TASKS)
			sum = tasks_checkpoint_sum(x->tasks, sum, span_sub(made, from, entry.bytes));
		else if (entry.id != PART_TASK_TYPES)
			sum = gap_crc(sum, made, from, from + entry.bytes - absent, inside);
	}
	return sum;
}

uint32_t parts_checkpoint_sum(const struct state *x, struct span checkpoint)
{
	return sum_parts(x, checkpoint, 0, NULL);
}

static uint64_t other_parts_bytes(const struct state *x)
{
	uint64_t bytes = 0;
	for (size_t i = 0; i < COUNT_OF(parts); i++)
		bytes += parts[i].bytes ? parts[i].bytes(x) : 0;
	return bytes;
}

uint64_t parts_checkpoint_size(const struct state *x)
{
	enum { OTHERS = 1 << 18 }; /* the SMALL parts, and the names of types */
	return tasks_checkpoint_size(x->tasks) + other_parts_bytes(x) + OTHERS;
}

uint64_t parts_memory(const struct state *x)
{
	return tasks_memory(x->tasks) + 2 * other_parts_bytes(x);
}

static enum err damaged(char text[256], const char *what)
{
	(void)snprintf(text, 256, "the checkpoint's list of parts: %s", what);
	return ERR_DAMAGED;
}

static enum err newer(char text[256], const char *what)
{
	(void)snprintf(text, 256,
		       "the checkpoint's list of parts: %s unknown: a newer version of hillockd wrote it; use that version to open the store", what);
	return ERR_FOREIGN;
}

static const struct part *part_of(uint32_t id)
{
	for (uint32_t i = 0; i < COUNT_OF(parts); i++)
		if (parts[i].id == id)
			return &parts[i];
	return NULL;
}

enum err parts_restore(struct state *x, struct span checkpoint, char text[256])
{
	struct reader r = { .rest = checkpoint };
	struct parts_head head;
	bool seen[COUNT_OF(parts)] = { false };
	read_into(&r, &head, sizeof head);
	if (r.failed || head.magic != PARTS_MAGIC)
		return tasks_get(x, checkpoint, text);
	if (head.version != PARTS_VERSION)
		return newer(text, "its version is");
	struct reader entries = r;
	(void)read_bytes(&r, (size_t)head.count * sizeof(struct parts_entry));
	for (uint32_t i = 0; i < head.count; i++) {
		struct parts_entry entry;
		read_into(&entries, &entry, sizeof entry);
		const struct part *part = part_of(entry.id);
		struct span section = r.failed || entry.bytes > r.rest.len ? span_of(NULL, 0) : read_bytes(&r, entry.bytes);
		(void)read_bytes(&r, (8 - entry.bytes % 8) % 8);
		if (r.failed || section.len != entry.bytes)
			return damaged(text, "a section runs past the end");
		if (entry.flags > OPTIONAL || (!part && entry.flags == REQUIRED))
			return newer(text, "a part is");
		if (!part)
			continue;

		if (seen[part - parts])
			return damaged(text, "a part appears twice");
		seen[part - parts] = true;
		enum err e = part->restore(x, section, text);
		if (e != ERR_OK)
			return e;
	}
	return r.rest.len == 0 ? ERR_OK : damaged(text, "unexpected trailing bytes");
}

/* ---- as the log sees it ---- */

static struct tasks *tasks_of(void *ctx) { return ((struct state *)ctx)->tasks; }
static enum err on_loaded(void *ctx, uint32_t segment, char text[256]) { return tasks_verify(tasks_of(ctx), segment, text); }
static void on_seal(void *ctx, uint32_t segment, struct buf *out) { tasks_seal(tasks_of(ctx), segment, out); }
static void on_checkpoint(void *ctx, struct buf *out) { parts_checkpoint(ctx, out); }
static uint32_t on_state_sum(void *ctx, struct span state) { return parts_checkpoint_sum(ctx, state); }
static struct gap *on_gap_open(void *ctx) { return tasks_keys_gap(tasks_of(ctx)); }
static uint64_t on_checkpoint_size(void *ctx) { return parts_checkpoint_size(ctx); }
static bool on_segment_live(void *ctx, uint32_t segment) { return tasks_segment_live(tasks_of(ctx), segment); }
static struct log_stretch on_stretch(void *ctx, uint64_t addr, uint64_t limit) { return tasks_stretch(tasks_of(ctx), addr, limit); }
static void on_lost(void *ctx, const struct log_loss *loss) { tasks_lost(tasks_of(ctx), loss); }
static uint64_t on_numbered(void *ctx) { return tasks_newest(tasks_of(ctx)); }

/* The log does not look at the state again, so the keys are never in memory twice. */
static enum err on_restore(void *ctx, struct span checkpoint, char text[256])
{
	tasks_keys_on_read(tasks_of(ctx), pages_discard);
	return parts_restore(ctx, checkpoint, text);
}

static uint32_t on_checkpoint_around(void *ctx, struct buf *out, struct gap *gap)
{
	const size_t start = out->len;
	put_parts(ctx, out, gap);
	return sum_parts(ctx, buf_span(out), start, gap);
}

/* Every durable counter whose values clients see belongs here. ADR 25 lists the ids that need nothing. */
static void on_rewound(void *ctx, uint64_t position)
{
	struct state *x = ctx;
	const uint64_t next = tasks_newest(x->tasks) + 1;
	tasks_rewound(x->tasks, position);
	redrives_rewound(x->redrives, position);
	cells_rewound(x->cells, next, tasks_newest(x->tasks) + 1);
	share_skip(x);
}

static enum err on_load_segment(void *ctx, uint32_t segment, struct span index, char text[256])
{
	return tasks_load_segment(tasks_of(ctx), segment, index, text);
}

static void on_reindex(void *ctx, uint32_t segment, const struct log_record *record, struct buf *out)
{
	tasks_reindex(tasks_of(ctx), segment, record, out);
}

void state_attach(struct state *x, struct log_config *config)
{
	config->ctx = x;
	config->format = LOG_FORMAT_NEWEST;
	config->record_format = record_format;
	config->known = record_known;
	config->restore = on_restore;
	config->load_segment = on_load_segment;
	config->loaded = on_loaded;
	config->reindex = on_reindex;
	config->seal = on_seal;
	config->checkpoint = on_checkpoint;
	config->state_sum = on_state_sum;
	config->gap_open = on_gap_open;
	config->checkpoint_around = on_checkpoint_around;
	config->checkpoint_size = on_checkpoint_size;
	config->segment_live = on_segment_live;
	config->stretch = on_stretch;
	config->lost = on_lost;
	config->numbered = on_numbered;
	config->rewound = on_rewound;
}
