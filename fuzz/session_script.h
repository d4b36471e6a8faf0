/* fuzz/session_script.h: the frames of a script, which is the second form of input of fuzz_session.c.
 *
 * Each frame starts out valid, and the input then lists the fields to change. So a short script gets far into a feature that needs many
 * frames in the right order, such as durable steps or the move of a namespace.
 *
 * The corpus refers to words, numbers and fields by their position. Add new ones at the end of their list. */
#pragma once

#include "session_frames.h"

#include "wire/msg/msg_flow.h"

enum { END_OF_FIELDS = 255, SMALL_NUMBERS = 224, KEYS_IN_FRAME_MAX = 4 };

/* Ids that the broker draws, so an input could not guess them. */
static uint64_t pause_id;

static struct span some_word(void)
{
	static const char *const words[] = {
		"", "a.x", "a.y", "b", "c", "a.*", "*", "default", "lab", "lab/a.x", "a.x\na.y", "n=1", "n == 1", "host", "3b\n", "2c\n3\n", "\x01",
		"pause", "resume", "check", "hand-over", "activate", "release", "show", "anywhere", "history", "suspended", "health", "hour",
		"idp:sub=b", "idp:sub=*", "eyJ.b", "eyJ.c", "a token that its owner has chosen, of some length", "0123456789abcdef-1-step",
	};
	static char session_number[sizeof "0123456789abcdef"];
	const uint32_t byte = pick(256), guest = 255 - byte;
	if (guest >= COUNT_OF(addresses))
		return span_str(byte < COUNT_OF(words) ? words[byte] : words[byte % 8]);

	(void)snprintf(session_number, sizeof session_number, "%llx", (unsigned long long)addresses[guest]);
	return span_str(session_number);
}

static uint64_t some_number(void)
{
	const uint64_t large[] = {
		pause_id, addresses[0], addresses[1], 1000, 60000, 86400000, UINT32_MAX, INT64_MAX, UINT64_MAX,
		FEATURE_START_FIRST, FEATURE_STEPS, FEATURE_KEYS, 1u << ACCESS_MONITOR,
	};
	const uint32_t byte = pick(256);
	return byte < SMALL_NUMBERS ? byte : large[(byte - SMALL_NUMBERS) % COUNT_OF(large)];
}

/* ---- fields ---- */

enum field_type { FIELD_TEXT, FIELD_FLAG, FIELD_NUMBER };
struct field { void *at; size_t size; enum field_type type; };
#define FIELD(x) { &(x), sizeof(x), _Generic((x), struct span: FIELD_TEXT, bool: FIELD_FLAG, default: FIELD_NUMBER) }

/* Reads pairs of a field's position and its value, up to END_OF_FIELDS or the end of the line. */
static void change_fields(const struct field *fields, size_t count)
{
	for (uint32_t position; input.len > 0 && (position = pick(256)) != END_OF_FIELDS;) {
		const struct field *field = &fields[position % count];
		if (field->type == FIELD_TEXT) {
			*(struct span *)field->at = some_word();
		} else if (field->type == FIELD_FLAG) {
			*(bool *)field->at = pick(2);
		} else {
			const uint64_t number = some_number();
			memcpy(field->at, &number, field->size);
		}
	}
}

#define CHANGE_FIELDS(...) \
	do { \
		const struct field fields[] = { __VA_ARGS__ }; \
		change_fields(fields, COUNT_OF(fields)); \
	} while (0)

/* The guest's newest lease, or an older one. */
static struct task_ref some_lease(const struct guest *g) { return g->refs[(g->ref_count - 1 - pick(KEPT)) % KEPT]; }

static void frame_append(struct buf *out, const struct msg *m, uint32_t correlation, struct span payload)
{
	msg_encode(out, m, correlation, &payload, 1);
}

/* ---- sessions ---- */

/* It announces every feature, including those that are added later, unless the input takes some away. */
static void script_hello(struct buf *out, uint8_t id, const char *token)
{
	static struct msg m = { .kind = FRAME_HELLO };
	struct msg_hello *h = &m.hello;
	uint64_t toggled_features = 0;
	*h = (struct msg_hello){ .versions = { 1 }, .version_count = 1, .session = { id }, .client = span_str("b"), .token = span_str(token),
				 .process = { span_str("host"), id } };
	CHANGE_FIELDS(FIELD(toggled_features), FIELD(h->session[1]), FIELD(h->resume), FIELD(h->client), FIELD(h->token), FIELD(h->vnet),
		      FIELD(h->identity), FIELD(h->force), FIELD(h->release), FIELD(h->peer), FIELD(h->process.host), FIELD(h->process.pid));

	h->features = ~(uint64_t)(FEATURE_THIS_NODE | FEATURE_DRAINED) ^ toggled_features;
	frame_append(out, &m, 0, span_str(""));
}

static const enum frame_kind control_kinds[] = { FRAME_GOODBYE, FRAME_PING, FRAME_PONG, FRAME_MOVE };

static void script_control(struct buf *out, const struct guest *g, uint64_t now_ms)
{
	static struct msg m;
	m.kind = control_kinds[pick(COUNT_OF(control_kinds))];
	const uint64_t number = some_number();

	if (m.kind == FRAME_GOODBYE)
		m.goodbye = (struct msg_goodbye){ .held = g->refs, .held_count = number % KEPT, .has_held = true };
	else if (m.kind == FRAME_MOVE)
		m.move.stage = (uint8_t)number;
	else
		m.ping.echo = now_ms - number;
	frame_append(out, &m, 0, span_str(""));
}

/* ---- tasks ---- */

static void script_head(struct buf *out)
{
	struct task_head h = { .type = span_str("a.x"), .priority = 4, .want_result = true };
	struct task_header *header = &h.headers[0];
	CHANGE_FIELDS(FIELD(h.type), FIELD(h.queue), FIELD(h.key), FIELD(h.key_window_ms), FIELD(h.delay_ms), FIELD(h.expires_ms),
		      FIELD(h.execution_ms), FIELD(h.retention_ms), FIELD(h.heartbeat_ms), FIELD(h.close_ms), FIELD(h.max_attempts),
		      FIELD(h.priority), FIELD(h.want_result), FIELD(h.want_updates), FIELD(h.parent), FIELD(h.inherited_parent),
		      FIELD(h.redelivery), FIELD(h.requirements), FIELD(h.order_key), FIELD(h.group), FIELD(h.after_group), FIELD(h.group_size),
		      FIELD(h.dedup), FIELD(h.dedup_key), FIELD(h.debounce_max_ms), FIELD(h.flow_key), FIELD(h.cost), FIELD(h.replaces),
		      FIELD(h.subject_task), FIELD(h.subject_type), FIELD(h.subject_queue), FIELD(header->name), FIELD(header->value));

	h.header_count = header->name.len > 0;
	task_head_encode(out, &h);
}

static void script_submit(struct buf *out, struct guest *g, uint8_t id)
{
	static const uint32_t sizes[KEYS_IN_FRAME_MAX] = { 8, 8, 8, 8 };
	static struct msg m = { .kind = FRAME_SUBMIT };
	struct buf head = { 0 };
	uint8_t more_tasks = 0;
	bool has_keys = false, has_flow_keys = false;
	script_head(&head);
	m.submit = (struct msg_submit){ .producer = id, .first_seq = g->seq + 1, .resolved_below = 1, .head = buf_span(&head) };
	CHANGE_FIELDS(FIELD(more_tasks), FIELD(has_keys), FIELD(has_flow_keys), FIELD(m.submit.producer), FIELD(m.submit.first_seq),
		      FIELD(m.submit.resolved_below), FIELD(m.submit.confirm));

	const size_t count = 1u + more_tasks % KEYS_IN_FRAME_MAX;
	m.submit.sizes = (struct u32s){ sizes, (uint32_t)count };
	m.submit.keys = span_of("\1b\1c\1b\1d", has_keys ? 2 * count : 0);
	m.submit.flow_keys = span_of("\1b\1b\1c\1d", has_flow_keys ? 2 * count : 0);
	g->seq += count;
	frame_append(out, &m, 0, span_of(zeros, sizes[0] * count));
	buf_free(&head);
}

static void script_serve(struct buf *out, const struct guest *g)
{
	static struct msg m = { .kind = FRAME_SERVE };
	struct msg_serve *serve = &m.serve;
	struct wire_entry *e = &serve->entries[0];
	uint8_t held = 0;
	serve->count = 1;
	serve->has_held = serve->complete = serve->partial = false;
	*e = (struct wire_entry){ .id = 1, .service = span_str("a.x"), .credit = 16 };
	CHANGE_FIELDS(FIELD(e->service), FIELD(e->by_queue), FIELD(e->credit), FIELD(e->capacity), FIELD(e->params), FIELD(e->batch),
		      FIELD(e->leaving), FIELD(e->stuck), FIELD(e->awaits_start), FIELD(e->types), FIELD(held), FIELD(serve->has_held),
		      FIELD(serve->complete), FIELD(e->automatic_prefetch), FIELD(serve->partial));

	serve->held = g->refs;
	serve->held_count = serve->has_held ? held % (KEPT + 1) : 0;
	frame_append(out, &m, 0, span_str(""));
}

static void script_report(struct buf *out, const struct guest *g)
{
	static struct msg m = { .kind = FRAME_REPORT };
	struct report_item item = { .ref = some_lease(g), .verb = REPORT_COMPLETE };
	struct step_suspend suspend = { .delay_ms = STEP_NO_DEADLINE };
	struct span text = span_str("");
	struct buf payload = { 0 };
	CHANGE_FIELDS(FIELD(item.verb), FIELD(item.flags), FIELD(item.class_code), FIELD(item.delay_ms), FIELD(text), FIELD(suspend.delay_ms),
		      FIELD(suspend.arrivals), FIELD(suspend.children));

	if (item.flags & REPORT_FLAG_SUSPEND)
		buf_append(&payload, &suspend, sizeof suspend);
	buf_append(&payload, text.data, text.len);
	item.size = (uint32_t)payload.len;
	m.report = (struct msg_report){ .items = &item, .count = 1 };
	frame_append(out, &m, 0, buf_span(&payload));
	buf_free(&payload);
}

/* ---- requests ---- */

static void script_step_entries(struct buf *out)
{
	do {
		struct step s = { .e = { .kind = STEP_RUN, .state = TASK_DONE }, .name = span_str("b") };
		CHANGE_FIELDS(FIELD(s.name), FIELD(s.value), FIELD(s.e.kind), FIELD(s.e.state), FIELD(s.e.ref), FIELD(s.e.attempt), FIELD(s.e.code),
			      FIELD(s.e.payload), FIELD(s.e.duration_ms));
		step_append(out, s);
	} while (input.len > 0);
}

static void script_access(struct buf *out)
{
	struct access_info a = { .vnets = { span_str("default") }, .vnet_count = 1, .with_token = true, .admin = true, .verbs = ACCESS_ALL,
				 .target = span_str("*"), .vnet = span_str("default") };
	CHANGE_FIELDS(FIELD(a.vnets[0]), FIELD(a.claims[0]), FIELD(a.set), FIELD(a.disabled), FIELD(a.deny), FIELD(a.verbs), FIELD(a.target),
		      FIELD(a.vnet), FIELD(a.lifetime_ms), FIELD(a.with_token), FIELD(a.admin), FIELD(a.secret));

	a.claim_count = a.claims[0].len > 0;
	access_info_encode(out, &a);
}

static void script_block(struct buf *out)
{
	struct block_info b = { .pattern = span_str("b") };
	CHANGE_FIELDS(FIELD(b.pattern), FIELD(b.for_ms), FIELD(b.now), FIELD(b.vnet), FIELD(b.one_worker), FIELD(b.process.host));
	block_info_encode(out, &b);
}

static void script_flow_limit(struct buf *out)
{
	struct flow_limit f = FLOW_LIMIT_UNSET;
	f.pattern = span_str("b");
	CHANGE_FIELDS(FIELD(f.pattern), FIELD(f.concurrency), FIELD(f.rate), FIELD(f.rate_period_ms), FIELD(f.rate_burst), FIELD(f.weight));
	flow_limit_encode(out, &f);
}

static void script_schedule(struct buf *out)
{
	struct buf head = { 0 };
	script_head(&head);
	schedule_info_encode(out, &(struct schedule_info){ .every_ms = 1000, .head = buf_span(&head) });
	buf_free(&head);
}

/* The encoder insists that a value fits the type that its setting has on the wire. */
static void script_settings(struct queue_settings *s)
{
#define SETTING_FIELD(name, ...) FIELD(s->name),
#define SETTING_CLAMP(name, initial, kind, wire, min, max, ...) s->name = s->name < 0 ? -1 : MIN_OF(s->name, (int64_t)(max));
	CHANGE_FIELDS(QUEUE_SETTINGS(SETTING_FIELD));
	QUEUE_SETTINGS(SETTING_CLAMP)
}

static void script_spec(struct buf *spec, struct msg_request *r)
{
	if (r->verb == VERB_TASK_RECORD)
		script_step_entries(spec);
	else if (r->verb >= VERB_PRINCIPAL_ADD && r->verb <= VERB_CERTIFICATE_TOKEN)
		script_access(spec);
	else if (r->verb == VERB_WORKER_BLOCK || r->verb == VERB_WORKER_UNBLOCK)
		script_block(spec);
	else if (r->verb == VERB_QUEUE_LIMIT)
		script_flow_limit(spec);
	else if (r->verb == VERB_SCHEDULE_ADD || r->verb == VERB_SCHEDULE_SET)
		script_schedule(spec);
	else if (r->verb == VERB_QUEUE_CREATE || r->verb == VERB_QUEUE_SET)
		script_settings(&r->settings);
}

/* The numbers of verbs have gaps. A byte in a gap stands for the next verb. */
static uint16_t some_verb(void)
{
	static const uint16_t verbs[] = {
#define VERB(name, number, ...) (number),
#include "wire/msg/verbs.def"
	};
	_Static_assert(VERB_LAST <= UINT8_MAX, "one byte of the input must be able to choose any verb");
	const uint32_t byte = pick(256);
	for (size_t i = 0; i < COUNT_OF(verbs); i++)
		if (verbs[i] >= byte)
			return verbs[i];
	return verbs[byte % COUNT_OF(verbs)];
}

static void script_request(struct buf *out, const struct guest *g)
{
	static struct msg m = { .kind = FRAME_REQUEST };
	struct msg_request *r = &m.request;
	struct buf spec = { 0 };
	const uint16_t verb = some_verb();
	const struct task_ref lease = some_lease(g);
	uint64_t tasks[2] = { lease.task };
	*r = (struct msg_request){ .verb = verb, .name = span_str("a.x"), .limit = 100, .settings = QUEUE_SETTINGS_UNSET,
				   .attempt = lease.attempt, .epoch = lease.epoch };
	CHANGE_FIELDS(FIELD(tasks[0]), FIELD(tasks[1]), FIELD(r->name), FIELD(r->state), FIELD(r->cursor), FIELD(r->limit), FIELD(r->rate),
		      FIELD(r->text), FIELD(r->type), FIELD(r->code), FIELD(r->tree), FIELD(r->session), FIELD(r->key), FIELD(r->group),
		      FIELD(r->from_ms), FIELD(r->to_ms), FIELD(r->header), FIELD(r->worker), FIELD(r->flow_key), FIELD(r->target),
		      FIELD(r->payload), FIELD(r->has_payload), FIELD(r->newest_first), FIELD(r->unmatchable), FIELD(r->partial),
		      FIELD(r->attempt), FIELD(r->epoch));
	script_spec(&spec, r);
	if (verb == VERB_SESSION_RENEW)
		r->token = r->text.len > 0 ? r->text : span_str("eyJ.long enough to renew a session of b");

	r->tasks = (struct u64s){ tasks, tasks[1] ? 2 : tasks[0] != 0 };
	r->spec = buf_span(&spec);
	frame_append(out, &m, verb, span_str(""));
	buf_free(&spec);
}
