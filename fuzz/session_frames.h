/* fuzz/session_frames.h: the frames of fuzz_session.c, made from the bytes of its input. */
#pragma once

#include "wire/base/sha256.h"
#include "wire/msg/later.h"
#include "wire/msg/steps.h"

enum { KEPT = 4, PAYLOAD_MAX = 16 << 10, BLOBS_FROM = 55 };

struct guest {
	struct sim_peer *peer;
	struct task_ref refs[KEPT];
	uint64_t asked[KEPT], seq, number;
	uint32_t ref_count, asked_count;
};

/* A frame, and what it points to. */
struct draft {
	struct msg m;
	struct buf nested;
	size_t payload;
	uint32_t sizes[4], correlation;
	uint64_t numbers[2];
	uint8_t digest[SHA256_BYTES];
	union { struct credit_item credit; struct report_item report; struct answer_item answer; };
};

static struct span input;
static uint64_t addresses[4];
static const uint8_t zeros[4 * PAYLOAD_MAX];

static uint32_t pick(uint32_t below)
{
	if (input.len == 0)
		return 0;
	input.len--;
	return *input.data++ % below;
}

static bool seldom(void) { return pick(8) == 1; }
static uint32_t some_ms(void) { return seldom() ? 4 * pick(256) : 0; }
static uint32_t some_size(void) { return seldom() ? PAYLOAD_MAX >> pick(8) : 8; }

static struct span some_name(void)
{
	static const char *const names[] = { "a.x", "a.x", "a.x", "a.x", "a.x", "a.y", "a.y", "b", "c", "d", "e", "f", "g", "a.*", "*", "" };
	static char longest[LIMIT_NAME_BYTES];
	uint32_t byte = pick(256);
	return byte >= 252 ? span_of(memset(longest, 'n', sizeof longest), byte) : span_str(names[byte % COUNT_OF(names)]);
}

static struct span rare_name(void) { return seldom() ? some_name() : span_str(""); }
static struct span some_vnet(void) { return span_str(seldom() ? "lab" : "default"); }
static struct span some_where(void) { return span_str(!seldom() ? "" : pick(2) ? "n == 1" : "hillock.identity == b"); }

static struct u32s some_sizes(struct draft *d)
{
	uint32_t count = pick(2) ? 1 : 1 + pick(4);
	for (uint32_t i = 0; i < count; i++)
		d->payload += d->sizes[i] = some_size();
	return (struct u32s){ d->sizes, count };
}

static struct u64s some_tasks(struct draft *d)
{
	d->numbers[0] = 1 + pick(12);
	d->numbers[1] = 1 + pick(32);
	return (struct u64s){ d->numbers, 1u + seldom() };
}

static struct span task_head_of(struct buf *out)
{
	static const uint32_t back = 1;
	struct task_head h = { .type = some_name(), .priority = 4, .want_result = pick(2), .want_updates = seldom() };
	uint64_t other = 1 + pick(12);
	struct span *texts[] = { &h.queue, &h.key, &h.order_key, &h.hot, &h.sticky, &h.group, &h.after_group };
	uint64_t *times[] = { &h.delay_ms, &h.expires_ms, &h.execution_ms, &h.retention_ms, &h.heartbeat_ms, &h.close_ms };
	for (uint32_t what; (what = pick(40)) > 20;) {
		if (what < 28)
			*texts[what - 21] = some_name();
		else if (what < 34)
			*times[what - 28] = pick(256);
		h.parent = what == 34 ? other : h.parent;
		h.after = what == 35 ? span_of(&other, sizeof other) : h.after;
		h.after_back = what == 36 ? span_of(&back, sizeof back) : h.after_back;
		h.redelivery |= what == 37;
		h.group_size += what == 38;
		h.fail_fast = h.fail_fast || what == 39;
	}
	h.requirements = some_where();
	h.key_window_ms = h.retention_ms % 2 ? h.retention_ms : 0;
	task_head_encode(out, &h);
	return buf_span(out);
}

static struct span event_head_of(struct buf *out)
{
	event_head_encode(out, &(struct event_head){ .type = some_name(), .key = rare_name() });
	return buf_span(out);
}

static void serve_draft(struct msg_serve *m, struct guest *g)
{
	m->count = pick(4);
	m->held = g->refs;
	m->has_held = seldom();
	m->held_count = m->has_held ? pick(KEPT) : 0;
	for (uint32_t i = 0; i < m->count; i++) {
		m->texts[i] = some_vnet();
		m->entries[i] = (struct wire_entry){ .id = i + 1, .service = some_name(), .by_queue = seldom(), .credit = pick(5), .capacity = pick(3),
						     .params = span_str(pick(2) ? "n=1" : ""), .vnets = &m->texts[i], .vnet_count = pick(2),
						     .pool = pick(2), .next = seldom() ? pick(8) : 0 };
	}
}

/* A request under the guest's lease, or a message to its task. Each can write a REC_STEP. */
static void steps_draft(struct draft *d, const struct guest *g)
{
	struct msg_request *r = &d->m.request;
	const struct task_ref *ref = &g->refs[pick(KEPT)];
	r->tasks = (struct u64s){ &ref->task, 1 };
	r->attempt = ref->attempt;
	r->epoch = ref->epoch;
	r->cursor = pick(3);
	struct step entry = { .e.kind = (uint8_t)pick(STEP_WAIT + 2) };
	entry.e.state = (uint8_t)pick(TASK_STATES);
	entry.name = some_name();
	step_append(&d->nested, entry);
}

static void request_draft(struct draft *d, const struct guest *g)
{
	struct buf head = { 0 };
	uint16_t verb = (uint16_t)(pick(2) ? pick(VERB_WORKER_DRAIN) : pick(VERB_LAST + 2));
	struct msg_request *r = &d->m.request;
	*r = (struct msg_request){ .verb = verb, .name = some_name(), .text = some_name(), .limit = pick(4), .tree = seldom(),
				   .settings = QUEUE_SETTINGS_UNSET };
	int64_t *settings[] = { &r->settings.length_max, &r->settings.selection, &r->settings.fair, &r->settings.renew };
	if (pick(2))
		r->tasks = some_tasks(d);
	if (verb == VERB_QUEUE_SET || verb == VERB_QUEUE_CREATE)
		*settings[pick(4)] = pick(5);
	if (verb >= VERB_PRINCIPAL_ADD && verb <= VERB_CERTIFICATE_TOKEN)
		access_info_encode(&d->nested, &(struct access_info){ .vnets = { some_vnet() }, .vnet_count = 1, .with_token = true,
			.admin = pick(2), .verbs = pick(256), .target = some_name(), .vnet = some_vnet(), .deny = pick(2) });
	else if (verb == VERB_TYPE_REGISTER)
		type_info_encode(&d->nested, &(struct type_info){ .parent = rare_name(), .aliases = { some_name() }, .alias_count = pick(2) });
	else if (verb == VERB_SCHEDULE_ADD || verb == VERB_SCHEDULE_SET)
		schedule_info_encode(&d->nested, &(struct schedule_info){ .every_ms = 1000, .overlap = (uint8_t)pick(3), .head = task_head_of(&head) });
	else if (verb == VERB_WORKER_BLOCK)
		block_info_encode(&d->nested, &(struct block_info){ .pattern = some_name(), .for_ms = some_ms(), .now = pick(2) });
	else if (verb == VERB_REDRIVE_START || verb == VERB_REDRIVE_STOP)
		redrive_info_encode(&d->nested, &(struct redrive_info){ .number = pick(3), .queue = some_name(), .rate = 10 });
	else if (verb == VERB_TASK_SEND || verb == VERB_TASK_JOURNAL || verb == VERB_TASK_RECORD)
		steps_draft(d, g);
	r->spec = buf_span(&d->nested);
	d->correlation = verb;
	buf_free(&head);
}

static void work_draft(struct draft *d, struct guest *g, uint32_t kind)
{
	struct msg *m = &d->m;
	if (kind == FRAME_SUBMIT) {
		uint64_t first = seldom() ? pick(32) : g->seq + 1;
		m->submit = (struct msg_submit){ .producer = 1 + pick(3), .first_seq = first, .resolved_below = seldom() ? first : 1,
						 .confirm = (uint8_t)pick(3), .head = task_head_of(&d->nested), .sizes = some_sizes(d) };
		if (m->submit.producer == 3) /* this one gives each task a key */
			m->submit.keys = span_of("\1a\1b\1a\1c", 2 * (size_t)m->submit.sizes.count);
		if (m->submit.producer > 1 && first % 2 == 0)
			m->submit.flow_keys = span_of("\1a\1b\1b\1c", 2 * (size_t)m->submit.sizes.count);
		g->seq += m->submit.sizes.count;
	} else if (kind == FRAME_AWAIT || kind == FRAME_FORGET) {
		m->tasks = (struct msg_tasks){ .tasks = some_tasks(d), .want_updates = pick(2) };
	} else if (kind == FRAME_SERVE) {
		serve_draft(&m->serve, g);
	} else if (kind == FRAME_CREDIT || kind == FRAME_EVENT_CREDIT) {
		d->credit = (struct credit_item){ 1 + pick(3), pick(8) };
		m->credit = (struct msg_credit){ &d->credit, 1 };
	} else if (kind == FRAME_REPORT) {
		d->report = (struct report_item){ .ref = g->refs[pick(KEPT)], .size = pick(2) ? some_size() : 0, .app_code = pick(3),
						  .delay_ms = some_ms(), .verb = (uint8_t)pick(13), .flags = seldom() };
		d->report.class_code = d->report.verb != REPORT_FAIL ? 0 : pick(2) ? ERR_TRANSIENT : ERR_PERMANENT;
		d->payload = d->report.size;
		m->report = (struct msg_report){ .items = &d->report, .count = 1 };
	} else if (kind == FRAME_REQUEST) {
		request_draft(d, g);
	} else if (kind == FRAME_GOODBYE) {
		m->goodbye = (struct msg_goodbye){ .code = ERR_OK };
	}
}

static void event_draft(struct draft *d, struct guest *g, uint32_t kind)
{
	struct msg *m = &d->m;
	if (kind == FRAME_SUBSCRIBE)
		m->subscribe = (struct msg_subscribe){ .subscription = 1 + pick(3), .credit = pick(3), .queue_max = pick(4), .pattern = some_name(),
			.overflow = (uint8_t)pick(4), .descendants = seldom(), .unlimited = seldom(), .retained = pick(2) };
	else if (kind == FRAME_UNSUBSCRIBE)
		m->unsubscribe.subscription = 1 + pick(3);
	else if (kind == FRAME_PUBLISH)
		m->publish = (struct msg_publish){ .number = ++g->number, .id = { 1, pick(256) }, .retain = seldom(), .confirm = pick(2),
			.elsewhere = seldom(), .interest = seldom(), .confined = seldom(), .head = event_head_of(&d->nested), .sizes = some_sizes(d) };
	else if (kind == FRAME_INTEREST)
		m->interest = (struct msg_interest){ .type = some_name(), .wanted = pick(2), .query = pick(2), .number = pick(8) };
	else if (kind == FRAME_WATCH)
		m->watch = (struct msg_watch){ .watch = 1 + pick(3), .service = some_name(), .where = some_where(), .once = seldom() };
	else if (kind == FRAME_UNWATCH)
		m->unwatch.watch = 1 + pick(3);
}

static void call_draft(struct draft *d, struct guest *g, uint32_t kind)
{
	struct msg *m = &d->m;
	if (kind == FRAME_CALL) {
		uint32_t whom = pick(6);
		m->call = (struct msg_call){ .first = g->number + 1, .session = whom == 0 ? addresses[pick(4)] : 0, .entry = whom == 0,
			.binding = whom == 1, .deadline_ms = 1 + 4 * pick(256), .all = whom == 2, .wait = whom == 3, .stream = pick(2),
			.service = whom > 1 ? some_name() : span_str(""), .where = some_where(), .head = event_head_of(&d->nested), .sizes = some_sizes(d) };
		g->number += m->call.sizes.count;
	} else if (kind == FRAME_ANSWER) {
		d->answer = (struct answer_item){ .call = g->asked[pick(KEPT)], .size = some_size(), .more = seldom() };
		d->payload = d->answer.size;
		m->answer = (struct msg_answer){ .items = &d->answer, .count = 1 };
	} else if (kind == FRAME_CALL_CANCEL) {
		m->call_cancel.calls = some_tasks(d);
	} else if (kind == FRAME_BIND) {
		m->bind = (struct msg_bind){ 1 + pick(2), pick(3), pick(4), pick(4), some_name(), some_where() };
	} else if (kind == FRAME_UNBIND) {
		m->unbind.binding = 1 + pick(2);
	}
}

static const enum frame_kind blob_kinds[] = { FRAME_BLOB_PUT, FRAME_BLOB_CHUNK, FRAME_BLOB_END, FRAME_BLOB_GET, FRAME_BLOB_MORE };

/* A blob is zeros, so its size says which one it is. */
static void blob_draft(struct draft *d)
{
	struct msg *m = &d->m;
	struct sha256 sha;
	uint32_t id = 1 + seldom(), size = some_size(), offset = seldom() ? some_size() : 0;
	const struct span digest = span_of(d->digest, sizeof d->digest);
	sha256_begin(&sha);
	sha256_add(&sha, span_of(zeros, size));
	sha256_end(&sha, d->digest);
	m->kind = blob_kinds[pick(COUNT_OF(blob_kinds))];
	if (m->kind == FRAME_BLOB_PUT)
		m->blob_put = (struct msg_blob_put){ id, size, seldom() ? pick(4) : 0, pick(2) ? digest : span_str(""), rare_name(), seldom() };
	else if (m->kind == FRAME_BLOB_CHUNK)
		m->blob_chunk = (struct msg_blob_chunk){ id, size, offset };
	else if (m->kind == FRAME_BLOB_END)
		m->blob_end = (struct msg_blob_end){ id, size, id % 2 ? digest : span_str(""), seldom(), id % 2 == 0, 0 };
	else if (m->kind == FRAME_BLOB_GET)
		m->blob_get = (struct msg_blob_get){ id, offset, seldom() ? some_size() : 0, pick(2) ? size : 1, digest, seldom() };
	else
		m->blob_more = (struct msg_blob_more){ id, size, seldom(), seldom() };
	d->payload = m->kind == FRAME_BLOB_CHUNK ? size : 0;
}

static const enum frame_kind drafted_kinds[] = {
	FRAME_SUBMIT, FRAME_SUBMIT, FRAME_SUBMIT, FRAME_AWAIT, FRAME_FORGET, FRAME_SERVE, FRAME_SERVE, FRAME_CREDIT, FRAME_REPORT,
	FRAME_REPORT, FRAME_REPORT, FRAME_REQUEST, FRAME_REQUEST, FRAME_REQUEST, FRAME_REQUEST, FRAME_SUBSCRIBE, FRAME_UNSUBSCRIBE,
	FRAME_PUBLISH, FRAME_PUBLISH, FRAME_EVENT_CREDIT, FRAME_INTEREST, FRAME_WATCH, FRAME_UNWATCH, FRAME_CALL, FRAME_CALL, FRAME_ANSWER,
	FRAME_CALL_CANCEL, FRAME_BIND, FRAME_UNBIND, FRAME_GOODBYE,
};

static void frame_write(struct buf *out, struct guest *g, uint32_t what)
{
	static struct draft d;
	d.m.kind = drafted_kinds[what % COUNT_OF(drafted_kinds)];
	d.payload = d.correlation = 0;
	if (what >= BLOBS_FROM)
		blob_draft(&d);
	work_draft(&d, g, d.m.kind);
	event_draft(&d, g, d.m.kind);
	call_draft(&d, g, d.m.kind);
	msg_encode(out, &d.m, d.correlation, &(struct span){ zeros, d.payload }, 1);
	buf_free(&d.nested);
}

static void hello_write(struct buf *out, uint8_t id, const char *token)
{
	static struct msg m = { .kind = FRAME_HELLO };
	m.hello = (struct msg_hello){ .versions = { 1 }, .version_count = 1, .features = pick(16), .session = { id, seldom() }, .resume = pick(2),
				      .client = some_name(), .token = span_str(token), .vnet = some_vnet(), .identity = rare_name(), .force = pick(2) };
	m.hello.features |= id % 2 ? FEATURE_KEYS : 0; /* so that deliveries are joined */
	msg_encode(out, &m, 0, NULL, 0);
}
