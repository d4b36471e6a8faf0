/* clientlib/client/schedules.c: schedules. In the flow: call -> REQUEST with a ScheduleInfo inside -> broker -> REPLY -> rows to the
 * caller.
 *
 * 1. Rows borrow the frame, so they are handed out while it is read. */
#include "client.h"
#include "flow_options.h"
#include "head_options.h"

static const char *const overlaps[OVERLAPS] = { "allow", "skip", "replace" };
static const char *const misfires[MISFIRES] = { "skip", "run-once", "run-all" };

static const char *text_of(struct span s)
{
	return s.data ? (const char *)s.data : "";
}

struct schedule_rows { hlk_schedule_fn *each; void *ctx; uint64_t next; int bad; };

static void schedule_rows(struct hlk *c, const struct msg_reply *m, void *arg)
{
	struct schedule_rows *rows = arg;
	(void)c;
	rows->next = m->next;
	for (uint32_t i = 0; i < m->spec_count; i++) {
		struct schedule_info s;
		struct task_head head = { .priority = 0 };
		struct head_options sent;
		char text[128];
		if (schedule_info_decode(msg_reply_spec(m, i), &s, text) != ERR_OK ||
		    (s.head.len > 0 && task_head_decode(s.head, &head, text) != ERR_OK)) {
			rows->bad = HLK_MALFORMED;
			continue;
		}
		const struct hlk_schedule_row row = {
			.name = text_of(s.name), .cron = text_of(s.cron), .zone = text_of(s.zone_name), .type = text_of(head.type),
			.queue = text_of(head.queue), .every_ms = s.every_ms, .at_ms = s.at_ms, .overlap = overlaps[s.overlap],
			.misfire = misfires[s.misfire], .paused = s.paused, .created_ms = s.created_ms,
			.next_ms = s.next_ms == UINT64_MAX ? 0 : s.next_ms, .last_ms = s.last_ms, .last_task = s.last_task,
			.fired_total = s.fired_total, .skipped_total = s.skipped_total, .last_code = s.last_code,
			.payload = s.payload.data, .payload_size = s.payload.len, .owner = text_of(s.principal),
			.suspended = text_of(s.suspended), .options = head_options_read(s.head, &sent),
			.payload_kind = (enum hlk_payload_kind)head.payload,
		};
		rows->each(&row, rows->ctx);
	}
}

/* The place of `text` in `names`, 0 where it is not given, `count` where it is none of them. */
static uint8_t choice(const char *text, const char *const *names, uint8_t count)
{
	uint8_t i = 0;
	while (text && *text && i < count && strcmp(text, names[i]) != 0)
		i++;
	return i;
}

/* What `o` says goes into *info; `cron` keeps its text. */
static int say_times(struct hlk *c, const struct hlk_schedule_spec *o, struct schedule_info *info, char cron[CRON_TEXT], const char *what)
{
	struct hlk_error error = { 0 };
	char why[128];
	uint8_t overlap = choice(o->overlap, overlaps, OVERLAPS), misfire = choice(o->misfire, misfires, MISFIRES);
	if (overlap == OVERLAPS || misfire == MISFIRES)
		return error_set(c, HLK_INVALID_INPUT,
				 "invalid option for %s: overlap must be allow, skip or replace, and misfire must be skip, run-once or run-all", what);
	if (o->payload_size > SCHEDULE_BYTES_MAX)
		return error_set(c, HLK_TOO_BIG, "the payload for %s is larger than %d bytes", what, (int)SCHEDULE_BYTES_MAX);
	if (o->cron && cron_write(span_str(o->cron), cron, why) != ERR_OK)
		return error_set(c, HLK_INVALID_INPUT, "%s", why);
	if (o->zone && o->zone[0] && zone_load(o->zone, info, &error) != HLK_OK)
		return error_set(c, error.code, "%s", error.text);
	if (o->at_ms && !info->at_ms) /* the one time there is: it does not pass unseen */
		info->misfire = MISFIRE_RUN_ONCE;
	if (o->cron || o->every_ms || o->at_ms) {
		info->cron = o->cron ? span_str(cron) : span_of(NULL, 0);
		info->every_ms = o->every_ms;
		info->at_ms = o->at_ms;
		info->zone_name = o->cron ? info->zone_name : span_of(NULL, 0);
		info->zone_count = o->cron ? info->zone_count : 0;
	}
	if (o->zone) {
		info->zone_name = span_str(o->zone);
		info->zone_count = o->zone[0] ? info->zone_count : 0;
	}
	info->overlap = o->overlap ? overlap : info->overlap;
	info->misfire = o->misfire ? misfire : info->misfire;
	return HLK_OK;
}

static int ask_add(struct hlk *c, const char *name, const struct schedule_info *info)
{
	struct buf spec = { NULL, 0, 0 };
	schedule_info_encode(&spec, info);
	int code = admin_ask(c, &(struct msg_request){ .verb = VERB_SCHEDULE_ADD, .name = span_str(name), .spec = buf_span(&spec) }, false,
			     "schedule add", NULL, NULL);
	buf_free(&spec);
	return code;
}

static int check_no_message(struct hlk *c, const struct hlk_submit_options *task)
{
	const bool has_message = task && (task->topic || task->message_size > 0);
	return has_message ? error_set(c, HLK_INVALID_INPUT, "the tasks of a schedule cannot have a topic or a message") : HLK_OK;
}

int hlk_schedule_add(struct hlk *c, const char *name, const struct hlk_schedule_spec *o)
{
	struct schedule_info info = { .payload = span_of(o->payload, o->payload_size) };
	struct hlk_error error = { 0 };
	char cron[CRON_TEXT];
	int code = say_times(c, o, &info, cron, "schedule add");
	if (code == HLK_OK)
		code = check_no_message(c, o->task);
	if (code != HLK_OK)
		return code;
	struct hlk_head *head = hlk_head_new(o->task, &error);
	if (!head)
		return error_set(c, error.code, "%s", error.text);
	info.head = buf_span(&head->bytes);
	code = ask_add(c, name, &info);
	if (code == HLK_EXISTS && o->at_ms && !o->misfire) { /* an earlier version added it: then this was another default */
		info.misfire = MISFIRE_SKIP;
		code = ask_add(c, name, &info);
	}
	hlk_head_free(head);
	return code;
}

/* ---- changing one: what there is, with what is said in its place ---- */

struct changed { const struct hlk_schedule_spec *o; struct buf spec; int code; };

/* UINT64_MAX stands for 0, which itself stands for nothing said. */
static void say_number(uint64_t said, uint64_t *number)
{
	*number = said == UINT64_MAX ? 0 : said ? said : *number;
}

static void say_task(const struct hlk_submit_options *o, struct task_head *t)
{
	uint64_t attempts = t->max_attempts;
	if (o->type || o->fingerprint)
		t->fingerprint = o->fingerprint;
	t->type = o->type ? span_str(o->type) : t->type;
	t->queue = o->queue ? span_str(o->queue) : t->queue;
	t->priority = o->priority ? (uint8_t)(o->priority - 1) : t->priority;
	say_number(o->expires_ms, &t->expires_ms);
	say_number(o->execution_ms, &t->execution_ms);
	say_number(o->retention_ms, &t->retention_ms);
	say_number(o->max_attempts == UINT32_MAX ? UINT64_MAX : o->max_attempts, &attempts);
	t->max_attempts = (uint16_t)attempts;
	t->flow_key = o->flow_key ? span_str(o->flow_key) : t->flow_key;
	t->cost = o->cost == UINT32_MAX ? 0 : o->cost ? o->cost : t->cost;
	if (!o->unique && !o->debounce && !o->latest)
		return;
	if (t->dedup == DEDUP_DEBOUNCE) /* its delay goes with it */
		t->delay_ms = 0;
	flow_options_dedup(o, t);
	if (t->dedup == DEDUP_DEBOUNCE)
		t->delay_ms = o->delay_ms;
}

static void take_changed(struct hlk *c, const struct msg_reply *m, void *arg)
{
	struct changed *changed = arg;
	const struct hlk_schedule_spec *o = changed->o;
	struct schedule_info info;
	struct task_head task;
	struct buf head = { NULL, 0, 0 };
	char cron[CRON_TEXT], text[128] = "no schedule";
	if (m->spec_count != 1 || schedule_info_decode(msg_reply_spec(m, 0), &info, text) != ERR_OK ||
	    task_head_decode(info.head, &task, text) != ERR_OK) {
		changed->code = error_set(c, HLK_MALFORMED, "the broker's reply to schedule set is malformed: %s", text);
		return;
	}
	changed->code = say_times(c, o, &info, cron, "schedule set");
	if (changed->code != HLK_OK)
		return;
	if (o->task)
		say_task(o->task, &task);
	if (o->payload) {
		info.payload = span_of(o->payload, o->payload_size);
		task.payload = PAYLOAD_INLINE;
	}
	task_head_encode(&head, &task);
	info.head = buf_span(&head);
	schedule_info_encode(&changed->spec, &info);
	buf_free(&head);
}

int hlk_schedule_set(struct hlk *c, const char *name, const struct hlk_schedule_spec *o)
{
	struct changed changed = { .o = o };
	if (o->task && (o->task->priority < 0 || o->task->priority > LIMIT_PRIORITY + 1 ||
			(o->task->max_attempts > UINT16_MAX && o->task->max_attempts != UINT32_MAX)))
		return error_set(c, HLK_INVALID_INPUT, "a schedule's priority must be 1 to 32, and its max_attempts at most 65535");
	struct hlk_error error = { 0 };
	if (check_no_message(c, o->task) != HLK_OK)
		return HLK_INVALID_INPUT;
	if (o->task && !flow_options_good(o->task, &error))
		return error_set(c, error.code, "%s", error.text);
	int code = admin_ask(c, &(struct msg_request){ .verb = VERB_SCHEDULE_SHOW, .name = span_str(name) }, true, "schedule set",
			     take_changed, &changed);
	code = code == HLK_OK ? changed.code : code;
	if (code == HLK_OK)
		code = admin_ask(c, &(struct msg_request){ .verb = VERB_SCHEDULE_SET, .name = span_str(name), .spec = buf_span(&changed.spec) },
				 false, "schedule set", NULL, NULL);
	buf_free(&changed.spec);
	return code;
}

static int rows_of(struct hlk *c, enum verb verb, const char *name, const char *what, hlk_schedule_fn *each, void *ctx)
{
	struct schedule_rows rows = { each, ctx, 0, HLK_OK };
	do {
		struct msg_request r = { .verb = (uint16_t)verb, .name = span_str(name), .cursor = rows.next };
		rows.next = 0;
		int code = admin_ask(c, &r, true, what, schedule_rows, &rows);
		if (code != HLK_OK)
			return code;
	} while (rows.next != 0);
	return rows.bad ? error_set(c, rows.bad, "the broker's reply to %s is malformed", what) : HLK_OK;
}

int hlk_schedule_list(struct hlk *c, hlk_schedule_fn *each, void *ctx)
{
	return rows_of(c, VERB_SCHEDULE_LIST, NULL, "schedule ls", each, ctx);
}

int hlk_schedule_show(struct hlk *c, const char *name, hlk_schedule_fn *each, void *ctx)
{
	return rows_of(c, VERB_SCHEDULE_SHOW, name, "schedule show", each, ctx);
}

static int change(struct hlk *c, enum verb verb, const char *name, const char *what)
{
	return admin_ask(c, &(struct msg_request){ .verb = (uint16_t)verb, .name = span_str(name) }, false, what, NULL, NULL);
}

int hlk_schedule_remove(struct hlk *c, const char *name)
{
	return change(c, VERB_SCHEDULE_REMOVE, name, "schedule rm");
}

int hlk_schedule_pause(struct hlk *c, const char *name, bool paused)
{
	return change(c, paused ? VERB_SCHEDULE_PAUSE : VERB_SCHEDULE_RESUME, name, paused ? "schedule pause" : "schedule resume");
}

int hlk_schedule_run(struct hlk *c, const char *name)
{
	return change(c, VERB_SCHEDULE_RUN, name, "schedule run");
}
