/* broker/schedule/schedule.c: the schedules: what they may be, the set of them, and what changes it. In the flow: verb -> SCHEDULE ->
 * propose -> log ... -> apply.
 *
 * Names are in order in the array. */
#include "schedule_impl.h"
#include "broker/refusals/refuse.h"
#include "broker/tasks/limits/limits.h"

#include "broker/state/blob_holders.h"

/* ---- the set ---- */

struct schedules *schedules_new(struct blobs *blobs)
{
	struct schedules *s = calloc(1, sizeof *s);
	ENSURE(s != NULL);
	s->blobs = blobs;
	return s;
}

void schedule_free(struct schedule *x)
{
	buf_free(&x->spec);
	free(x->name);
	free(x);
}

void schedules_free(struct schedules *s)
{
	for (uint32_t i = 0; i < s->count; i++)
		schedule_free(s->all[i]);
	free(s->all);
	free(s->due);
	map64_free(&s->portions, NULL);
	map64_free(&s->byte_portions, NULL);
	free(s);
}

static int compare(const struct schedule *x, struct span name)
{
	size_t len = strlen(x->name);
	int order = memcmp(x->name, name.data, MIN_OF(len, name.len));
	return order ? order : (len > name.len) - (len < name.len);
}

static uint32_t place(const struct schedules *s, struct span name)
{
	uint32_t low = 0, high = s->count;
	while (low < high) {
		uint32_t middle = (low + high) / 2;
		if (compare(s->all[middle], name) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

struct schedule *schedule_find(const struct schedules *s, struct span name)
{
	uint32_t at = name.len ? place(s, name) : s->count;
	return at < s->count && compare(s->all[at], name) == 0 ? s->all[at] : NULL;
}

void schedule_insert(struct schedules *s, struct schedule *x)
{
	uint32_t at = place(s, span_str(x->name));
	if (s->count == s->cap) {
		s->cap = s->cap ? s->cap * 2 : 16;
		s->all = realloc(s->all, s->cap * sizeof(struct schedule *));
		ENSURE(s->all != NULL);
	}
	memmove(&s->all[at + 1], &s->all[at], (s->count - at) * sizeof s->all[0]);
	s->all[at] = x;
	s->count++;
	s->bytes += x->spec.len;
	portion_take(&s->portions, portion_vnet(vnet_of(x->info.name)), 1, NULL);
	portion_take(&s->byte_portions, portion_vnet(vnet_of(x->info.name)), x->spec.len, NULL);
	if (x->blob) {
		blobs_hold(s->blobs, x->blob);
		blob_holder_add(s->blobs, x->blob, (struct blob_holder){ .kind = HOLDER_SCHEDULE, .name = span_str(x->name) });
	}
	schedule_settle(s, x);
}

/* ---- propose ---- */

bool schedule_append(struct log *log, struct rec_schedule rec, struct span name, struct span spec)
{
	uint64_t addr;
	rec.version = REC_SCHEDULE_VERSION;
	rec.name_size = (uint8_t)name.len;
	rec.spec_size = (uint32_t)spec.len;
	uint8_t *body = log_append(log, REC_SCHEDULE, sizeof rec + spec.len + name.len, &addr);
	if (!body)
		return false;
	memcpy(body, &rec, sizeof rec);
	if (spec.len > 0)
		memcpy(body + sizeof rec, spec.data, spec.len);
	memcpy(body + sizeof rec + spec.len, name.data, name.len);
	return true;
}

static bool head_ok(struct span bytes)
{
	struct task_head head;
	char why[128];
	return task_head_decode(bytes, &head, why) == ERR_OK && head.key.len == 0 && head.key_window_ms == 0;
}

/* Tied to other tasks: by then those are others, or gone. */
static bool is_tied(struct span bytes)
{
	struct task_head head;
	char why[128];
	return task_head_decode(bytes, &head, why) == ERR_OK &&
	       ((head.parent | head.inherited_parent | head.replaces | head.subject_task) != 0 ||
		head.after.len + head.after_back.len + head.group.len + head.after_group.len > 0);
}

enum err schedule_make(struct span name, struct span spec, uint8_t version, uint64_t now_ms, struct schedule **out, char text[256])
{
	struct schedule *x = calloc(1, sizeof *x);
	char why[128];
	ENSURE(x != NULL);
	buf_append(&x->spec, spec.data, spec.len);
	x->name = calloc(1, name.len + 1);
	ENSURE(x->name != NULL);
	if (name.len > 0)
		memcpy(x->name, name.data, name.len);
	enum err e = schedule_info_decode(buf_span(&x->spec), &x->info, why);
	const struct schedule_info *i = &x->info;
	if (e != ERR_OK)
		e = refuse_with(text, e, "%s", why);
	else if ((i->cron.len > 0) + (i->every_ms > 0) + (i->at_ms > 0) != 1)
		e = refuse_with(text, ERR_INVALID_INPUT, "a schedule needs exactly one of cron, every and at");
	else if (i->head.len == 0 || !head_ok(i->head))
		e = refuse_with(text, ERR_INVALID_INPUT,
				    "a schedule needs a task without an idempotency key or key window: with a key, every run would be a duplicate");
	else if (i->every_ms > (uint64_t)366 * 86400000 || i->at_ms > (uint64_t)1 << 48 || (i->every_ms && i->every_ms < 1000))
		e = refuse_with(text, ERR_INVALID_INPUT, "\"every\" must be from 1 s to 366 d, and \"at\" before the year 10000");
	else if (i->cron.len > 0)
		e = cron_parse(i->cron, &x->cron, why);
	x->version = version;
	if (version == 1)
		x->cron.both_days = x->cron.both_days_1;
	if (version == 1 || i->principal.len > PRINCIPAL_BYTES) /* no broker has written that */
		x->info.principal = span_of(NULL, 0);
	if (e == ERR_OK) {
		x->info.name = span_str(x->name);
		x->info.created_ms = now_ms;
		x->info.next_ms = schedule_after(x, version, now_ms);
		x->info.last_ms = x->info.last_task = x->info.fired_total = x->info.skipped_total = 0;
		x->info.last_code = 0;
		if (x->info.next_ms == NEVER)
			e = refuse_with(text, ERR_INVALID_INPUT, i->at_ms ? "the schedule's time is in the past" : "the schedule would never run");
	}
	if (e != ERR_OK) {
		schedule_free(x);
		return e;
	}
	*out = x;
	return ERR_OK;
}

/* What its payload names, in the vnet of its name. */
static enum err find_blob(const struct schedules *s, struct schedule *x, char text[256])
{
	struct task_head head;
	char why[128];
	const char *slash = strchr(x->name, '/');
	if (task_head_decode(x->info.head, &head, why) != ERR_OK || head.payload != PAYLOAD_BLOB)
		return ERR_OK;
	struct blob_ref ref = { .zero = 0 };
	if (x->info.payload.len == BLOB_REF_BYTES)
		blob_ref_read(x->info.payload, &ref);
	x->blob = blobs_find(s->blobs, span_of(x->name, slash ? (size_t)(slash - x->name) : 0), ref.digest);
	if (x->blob && x->blob->size == ref.size)
		return ERR_OK;
	char name[BLOB_NAME_BYTES];
	return refuse_with(text, ERR_NOT_FOUND, "blob %s, the schedule's payload, was not found", blob_name(ref.digest, name));
}

enum err schedule_judge(const struct schedules *s, const struct schedule *before, struct span name, struct span spec, uint8_t version,
			uint64_t now_ms, struct schedule **out, char text[256])
{
	size_t others = s->bytes - (before ? before->spec.len : 0);
	for (size_t i = 0; i < name.len; i++)
		if (name.data[i] <= ' ' || name.data[i] >= 127)
			return refuse_with(text, ERR_INVALID_INPUT, "invalid schedule name: use printable characters without spaces");
	if (name.len == 0 || name.len > LIMIT_NAME_BYTES)
		return refuse_with(text, ERR_INVALID_INPUT, "invalid schedule name: it must have 1 to %d bytes", LIMIT_NAME_BYTES);
	if (schedule_find(s, name) != before)
		return refuse_with(text, ERR_EXISTS, "schedule \"%.*s\" already exists", SHOWN(name));
	if ((!before && s->count == SCHEDULES_MAX) || others + spec.len > SCHEDULES_BYTES_MAX)
		return refuse_with(text, ERR_RESOURCE_EXHAUSTED, "the limit on schedules is reached: there are %u, with %zu bytes in total",
				       s->count, s->bytes);
	enum err e = schedule_make(name, spec, version, now_ms, out, text);
	if (e == ERR_OK && (e = find_blob(s, *out, text)) != ERR_OK)
		schedule_free(*out);
	return e;
}

enum err schedule_ask(const struct schedules *s, const struct schedule *before, struct span name, struct span spec, uint64_t now_ms,
		      char text[256])
{
	struct schedule *x;
	enum err e = schedule_judge(s, before, name, spec, REC_SCHEDULE_VERSION, now_ms, &x, text);
	if (e != ERR_OK)
		return e;
	bool tied = is_tied(x->info.head), ending = x->blob && x->blob->ending;
	schedule_free(x);
	if (ending)
		return refuse_with(text, ERR_NOT_FOUND, "the blob of the schedule's payload is being removed");
	if (tied)
		return refuse_with(text, ERR_INVALID_INPUT, "a schedule's tasks cannot have a parent, a group or dependencies");
	return ERR_OK;
}

enum err schedules_propose_add(struct schedules *s, struct log *log, struct span name, struct span spec, uint64_t now_ms,
			       uint32_t *records, char text[256])
{
	const struct schedule *x = schedule_find(s, name);
	*records = 0;
	if (s->clock_proposed) /* the clock may have jumped once more, and the next record would move it by that */
		return ERR_AGAIN;
	enum err e = x ? schedule_same(x, name, spec, text) : schedule_ask(s, NULL, name, spec, now_ms, text);
	if (x || e != ERR_OK)
		return e;
	if (!schedule_append(log, (struct rec_schedule){ .op = SCHEDULE_ADD, .at_ms = now_ms }, name, spec))
		return refuse_batch_full(text);
	*records = 1;
	return ERR_OK;
}

enum err schedules_propose(struct schedules *s, struct log *log, struct span name, enum schedule_op op, uint32_t *records,
			   char text[256])
{
	struct schedule *x = schedule_find(s, name);
	*records = 0;
	if (!x)
		return refuse_with(text, ERR_NOT_FOUND, "schedule \"%.*s\" not found", SHOWN(name));
	if (!schedule_append(log, (struct rec_schedule){ .op = (uint8_t)op }, name, span_of(NULL, 0)))
		return refuse_batch_full(text);
	x->changes++;
	schedule_settle(s, x);
	*records = 1;
	return ERR_OK;
}

/* ---- apply ---- */

static void apply_fire(struct schedule *x, const struct rec_schedule *rec, uint64_t newest)
{
	struct schedule_info *i = &x->info;
	x->proposed = false;
	if (rec->flags & FIRE_TASK) {
		i->last_task = newest;
		i->fired_total++;
	}
	i->last_ms = rec->at_ms;
	i->last_code = rec->code;
	i->skipped_total += rec->skipped;
	if (!(rec->flags & FIRE_KEEPS_TIME))
		i->next_ms = schedule_after(x, rec->version, rec->after_ms);
}

static void apply_remove(struct schedules *s, struct schedule *x, uint64_t time_ms)
{
	uint32_t at = place(s, span_str(x->name));
	(void)snprintf(s->removed, sizeof s->removed, "%s", x->name);
	s->removed_task = schedule_task(x);
	schedule_forget(s, x);
	s->bytes -= x->spec.len;
	portion_give(&s->portions, portion_vnet(vnet_of(x->info.name)), 1);
	portion_give(&s->byte_portions, portion_vnet(vnet_of(x->info.name)), x->spec.len);
	if (x->blob) {
		blob_holder_remove(s->blobs, x->blob, (struct blob_holder){ .kind = HOLDER_SCHEDULE, .name = span_str(x->name) });
		blobs_drop(s->blobs, x->blob, time_ms);
	}
	memmove(&s->all[at], &s->all[at + 1], (--s->count - at) * sizeof s->all[0]);
	schedule_free(x);
}

static enum err apply_op(struct schedules *s, const struct rec_schedule *rec, struct span name, struct span spec, uint64_t newest,
			 uint64_t time_ms)
{
	char text[256];
	struct schedule *x = schedule_find(s, name);
	if (rec->op == SCHEDULE_ADD) {
		if (x)
			return schedule_same(x, name, spec, text); /* two that were asked for at the same time */
		enum err e = schedule_judge(s, NULL, name, spec, rec->version, rec->at_ms, &x, text);
		if (e != ERR_OK)
			return e;
		if (strcmp(s->removed, x->name) == 0)
			x->task_before = s->removed_task;
		s->removed[0] = '\0';
		schedule_insert(s, x);
		return ERR_OK;
	}
	if (rec->op == SCHEDULE_FIRE && rec->flags & FIRE_TASK)
		s->sequence = rec->sequence;
	if (!x)
		return ERR_NOT_FOUND;
	x->changes -= rec->op != SCHEDULE_FIRE && x->changes > 0; /* 0 while the log is read again */
	switch ((enum schedule_op)rec->op) {
	case SCHEDULE_REMOVE: apply_remove(s, x, time_ms); return ERR_OK;
	case SCHEDULE_FIRE: apply_fire(x, rec, newest); break;
	case SCHEDULE_PAUSE: x->info.paused = true; break;
	case SCHEDULE_RESUME:
		x->info.next_ms = x->info.paused ? schedule_after(x, rec->version, dates_shown(&s->dates, time_ms)) : x->info.next_ms;
		x->info.paused = false;
		break;
	case SCHEDULE_ADD: break;
	}
	schedule_settle(s, x);
	return ERR_OK;
}

void schedules_apply(struct schedules *s, const struct tasks *t, const struct log_entry *entry, const struct log_record *record,
		     struct applied *out)
{
	struct reader r = { .rest = record->body };
	struct rec_schedule rec;
	read_into(&r, &rec, sizeof rec);
	struct span spec = read_bytes(&r, rec.spec_size), name = read_bytes(&r, rec.name_size);
	ENSURE(!r.failed && rec.version > 0 && rec.version <= REC_SCHEDULE_VERSION && rec.op >= SCHEDULE_ADD && rec.op <= SCHEDULE_FIRE);
	enum err e = apply_op(s, &rec, name, spec, tasks_newest(t), entry->time_ms);
	bool run = rec.op == SCHEDULE_FIRE && rec.flags & FIRE_KEEPS_TIME; /* somebody asked for it */
	out->origin = rec.op == SCHEDULE_FIRE && !run ? APPLIED_INTERNAL : APPLIED_ADMIN;
	out->code = e == ERR_OK && run ? rec.code : (uint16_t)e;
	out->affected = out->code == ERR_OK;
}

/* ---- looking ---- */

bool schedules_fit(const struct schedules *s, uint64_t whose, struct span name, size_t bytes)
{
	const struct schedule *old = schedule_find(s, name);
	return portion_fits(&s->portions, whose, !old, s->count, SCHEDULES_MAX) &&
	       portion_fits(&s->byte_portions, whose, bytes - MIN_OF(bytes, old ? old->spec.len : 0), s->bytes, SCHEDULES_BYTES_MAX);
}

uint64_t schedules_bytes(const struct schedules *s)
{
	return s->bytes;
}

uint32_t schedules_count(const struct schedules *s)
{
	return s->count;
}

void schedules_info(const struct schedules *s, uint32_t index, struct schedule_info *out)
{
	ENSURE(index < s->count);
	*out = s->all[index]->info;
	out->payload = span_of(NULL, 0);
	out->zone_count = 0;
}

bool schedules_show(const struct schedules *s, struct span name, struct schedule_info *out)
{
	const struct schedule *x = schedule_find(s, name);
	if (x)
		*out = x->info;
	return x != NULL;
}


void schedules_limit_uses(const struct schedules *s, const struct tasks *t, struct limit_uses *out)
{
	limit_note(out, USE_schedules, s->count, SCHEDULES_MAX, tenants_most(t, &s->portions));
	limit_note(out, USE_schedule_bytes, s->bytes, SCHEDULES_BYTES_MAX, tenants_most(t, &s->byte_portions));
}
