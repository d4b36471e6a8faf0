/* tests/unit/broker/test_state_histories.c: whatever records can lead to, a start can open.
 *
 * Random steps over all verbs that leave something in the log, in any order and under way at the same time. After each of them the bytes
 * of a checkpoint are compared: of the running machine, of a replay of the whole log, and of what was read back from a checkpoint and
 * followed the log since (state_world.h). In the end the log is replayed with gaps (state_gaps.h). HISTORY_SEED=N repeats one seed. */
#include "broker/tasks/edit/forget.h"
#include "broker/tasks/lease/terms.h"
#include "tests/unit/schema_files.h"
#include "state_gaps.h"

enum { HOLDERS = 3, STEPS = 2000, SEEDS = 20, PRODUCERS = 10, CONTENTS = 5 };
static const char *const queues[] = { "mail", "jobs", "a/mail", "a/jobs", "b/mail", "x.one", "x.two", "b/x.one" };
static const char *const vnets[] = { "", "a", "b" };
static const char *const types[] = { "mail", "jobs", "x.one", "x.two", "x.three" };
static const char *const patterns[] = { "x.*", "x.one", "*", "mail" };
static const char *const wishes[] = { "gpu == 1", "cpu > 2 && disk < 5" };
static const char *const people[] = { "ann", "bob", "cyd" };
#define ANY(h, list) (list)[roll(h, COUNT_OF(list))]

struct run {
	struct history h;
	struct holder *holders[HOLDERS];
	uint64_t next_seq[PRODUCERS], resolved[PRODUCERS];
	uint64_t blob_numbers;
	struct buf schema;
};

static struct tasks *tasks_of(struct run *r) { return r->h.live.tasks; }
static struct log *log_of(struct run *r) { return LOG(r->h.w); }
static uint64_t now(const struct run *r) { return r->h.w->now_ms; }
static bool chance(struct run *r, uint64_t of) { return roll(&r->h, of) == 0; }
static struct span any_queue(struct run *r) { return span_str(ANY(&r->h, queues)); }

/* A task that may have been there, most likely a new one. */
static uint64_t any_task(struct run *r)
{
	uint64_t newest = MAX_OF(tasks_newest(tasks_of(r)), 1u), back = roll(&r->h, chance(r, 4) ? newest : MIN_OF(newest, 40));
	return newest - back;
}

static struct blob_ref content(struct run *r)
{
	uint32_t which = (uint32_t)roll(&r->h, CONTENTS);
	struct blob_ref ref = { .size = 100 + which };
	memset(ref.digest, (int)which + 1, sizeof ref.digest);
	return ref;
}

/* ---- tasks ---- */

static void say_what_it_waits_for(struct run *r, struct task_head *head, uint64_t after[3], uint32_t back[2])
{
	static const char *const groups[] = { "g1", "g2", "g3" };
	for (uint32_t i = 0; i < 3; i++)
		after[i] = any_task(r);
	back[0] = 1 + (uint32_t)roll(&r->h, 4);
	back[1] = back[0] + 1;
	head->on_failure = chance(r, 2) ? ON_FAILURE_RUN : ON_FAILURE_CANCEL;
	switch (roll(&r->h, 4)) {
	case 0: head->after = span_of(after, (1 + roll(&r->h, 3)) * sizeof after[0]); return;
	case 1: head->after_back = span_of(back, (1 + roll(&r->h, 2)) * sizeof back[0]); return;
	case 2: head->group = span_str(ANY(&r->h, groups)); return;
	default:
		head->after_group = span_str(ANY(&r->h, groups));
		head->group_size = roll(&r->h, 8);
	}
}

static void say_more(struct run *r, struct task_head *head)
{
	struct history *h = &r->h;
	head->delay_ms = chance(r, 6) ? 1 + roll(h, 2000) : 0;
	head->expires_ms = chance(r, 6) ? 1 + roll(h, 5000) : 0;
	head->retention_ms = chance(r, 3) ? 1 + roll(h, 90000) : 0;
	head->close_ms = chance(r, 12) ? 1 + roll(h, 9000) : 0;
	head->max_attempts = (uint16_t)(chance(r, 3) ? 1 + roll(h, 3) : 0);
	head->want_result = chance(r, 4);
	if (chance(r, 6))
		head->requirements = span_str(ANY(h, wishes));
	if (chance(r, 6))
		head->order_key = span_str(ANY(h, people));
	if (chance(r, 8)) {
		head->key = span_str(ANY(h, people));
		head->scope = roll(h, 3);
	}
}

static void verb_submit(struct run *r)
{
	struct history *h = &r->h;
	uint64_t after[3];
	uint32_t back[2], sizes[40], p = (uint32_t)roll(h, PRODUCERS), count = 1 + (uint32_t)roll(h, chance(r, 4) ? 40 : 3);
	uint8_t payload[40 * BLOB_REF_BYTES];
	char text[256];
	struct task_head head = { .type = span_str(ANY(h, types)), .priority = (uint8_t)roll(h, 3), .vnet = span_str(ANY(h, vnets)) };
	struct submitter from = { .principal = span_str(chance(r, 3) ? ANY(h, people) : "") };
	if (chance(r, 4)) {
		from.owner = span_str(ANY(h, people));
		from.limits = (struct owner_limits){ .queue_tasks = 60, .stored_bytes = 20000 };
	}
	if (chance(r, 2))
		head.queue = span_str(ANY(h, types));
	if (chance(r, 2))
		say_more(r, &head);
	if (chance(r, 4))
		say_what_it_waits_for(r, &head, after, back);
	count = head.key.len || head.after_group.len ? 1 : count;
	if (chance(r, 12)) {
		head.parent = any_task(r);
		if (tasks_parent(tasks_of(r), head.parent, r->holders[roll(h, HOLDERS)], &from.root, text) != ERR_OK)
			head.parent = 0;
	}
	head.payload = chance(r, 5) ? PAYLOAD_BLOB : PAYLOAD_INLINE;
	size_t size = head.payload == PAYLOAD_BLOB ? BLOB_REF_BYTES : 1 + roll(h, BLOB_REF_BYTES);
	for (uint32_t i = 0; i < count; i++) {
		const struct blob_ref ref = content(r);
		sizes[i] = (uint32_t)size;
		memcpy(payload + i * size, &ref, size);
	}
	struct buf bytes = { NULL, 0, 0 };
	struct task_head decoded;
	task_head_encode(&bytes, &head);
	if (task_head_decode(buf_span(&bytes), &decoded, text) != ERR_OK) { /* no session would hand it on */
		buf_free(&bytes);
		return;
	}
	uint64_t seq = r->next_seq[p] - (chance(r, 5) ? roll(h, MIN_OF(r->next_seq[p], 5)) : 0);
	const struct msg_submit m = { .producer = p + 1, .first_seq = seq, .resolved_below = r->resolved[p], .head = buf_span(&bytes),
				      .sizes = { sizes, count } };
	struct submit_answer answer;
	if (tasks_submit_early(tasks_of(r), &m, &head))
		history_apply(h);
	tasks_propose_submit(tasks_of(r), log_of(r), &from, &m, &head, span_of(payload, count * size), now(r), &answer);
	buf_free(&bytes);
	r->next_seq[p] = MAX_OF(r->next_seq[p], seq + count);
	if (chance(r, 3))
		r->resolved[p] += roll(h, r->next_seq[p] - r->resolved[p] + 1);
}

static void verb_lease(struct run *r)
{
	struct tasks *t = tasks_of(r);
	struct ready_run run;
	uint32_t queue = 1 + (uint32_t)roll(&r->h, MAX_OF(tasks_queue_count(t), 1u));
	struct holder *holder = r->holders[roll(&r->h, HOLDERS)];
	if (queue > tasks_queue_count(t) || !tasks_peek(t, queue, NULL, 0, UINT32_MAX, NULL, &run))
		return;
	uint32_t count = 1 + (uint32_t)roll(&r->h, run.count);
	struct lease_terms terms = { .execution_ms = chance(r, 4) ? 1 + roll(&r->h, 3000) : 0 };
	terms.heartbeat_ms = chance(r, 4) ? 1 + roll(&r->h, 3000) : 0;
	terms.at_most_once = chance(r, 4) && tasks_commit_room(log_of(r), count);
	tasks_lease(t, log_of(r), count, holder, &terms, now(r));
	if (!terms.at_most_once || chance(r, 2))
		return;
	history_apply(&r->h);
	for (uint32_t i = 0; i < count; i++)
		(void)tasks_commit_leave(t, run.first_task + i, run.attempt, holder);
}

static void verb_report(struct run *r)
{
	static const uint8_t verbs[] = { REPORT_START, REPORT_START, REPORT_COMPLETE, REPORT_COMPLETE, REPORT_COMPLETE, REPORT_FAIL, REPORT_FAIL,
					 REPORT_REJECT, REPORT_RELEASE, REPORT_YIELD, REPORT_YIELD, REPORT_CANCELLED, REPORT_EXTEND, REPORT_LOG };
	static const uint16_t classes[] = { ERR_TRANSIENT, ERR_INTERNAL, ERR_PERMANENT, ERR_INVALID_INPUT };
	struct history *h = &r->h;
	struct holder *holder = r->holders[roll(h, HOLDERS)];
	struct report_item items[4];
	struct reported_item refused[4];
	uint64_t held[4];
	uint8_t bytes[4 * BLOB_REF_BYTES];
	uint32_t count = tasks_holder_list(holder, held, COUNT_OF(held)), refused_count, used = 0;
	for (uint32_t i = 0; i < count; i++) {
		const struct blob_ref ref = content(r);
		struct report_item *x = &items[i];
		*x = world_item(h->w, held[i], ANY(h, verbs));
		x->ref.epoch -= chance(r, 8); /* it was held over a restart */
		x->class_code = ANY(h, classes);
		bool item = x->verb == REPORT_COMPLETE || x->verb == REPORT_YIELD, text = x->verb == REPORT_FAIL || x->verb == REPORT_REJECT;
		text = text || x->verb == REPORT_LOG;
		x->flags = item && chance(r, 5) ? REPORT_FLAG_BLOB : 0;
		x->size = x->flags ? BLOB_REF_BYTES : item || text ? (uint32_t)roll(h, BLOB_REF_BYTES) : 0;
		if (x->verb == REPORT_YIELD)
			x->app_code = tasks_yields_next(tasks_of(r), held[i]);
		if (x->verb == REPORT_RELEASE && chance(r, 2)) {
			x->flags = REPORT_FLAG_DELAY;
			x->delay_ms = (uint32_t)roll(h, 3000);
		}
		memcpy(bytes + used, &ref, x->size);
		used += x->size;
	}
	const struct msg_report m = { .items = items, .count = count };
	if (count > 0)
		(void)tasks_propose_report(tasks_of(r), log_of(r), holder, &m, span_of(bytes, used), now(r), refused, &refused_count);
}

static void new_holder(struct run *r, uint32_t i)
{
	r->holders[i] = tasks_holder_new(tasks_of(r), r);
	tasks_holder_known(r->holders[i], i + 1, i + 11, span_str(people[i]));
	tasks_holder_runs_in(r->holders[i], (struct process_info){ span_str(people[i]), i });
	if (i % 2 == 0)
		tasks_holder_keeps(r->holders[i]);
}

static void verb_lose(struct run *r)
{
	uint32_t i = (uint32_t)roll(&r->h, HOLDERS);
	if (chance(r, 2)) {
		tasks_holder_compare(tasks_of(r), log_of(r), r->holders[i], NULL, 0, now(r));
		return;
	}
	tasks_holder_lost(tasks_of(r), log_of(r), r->holders[i], now(r));
	new_holder(r, i);
}

static void purge(struct run *r, struct span queue, bool dead)
{
	struct purge_work work;
	char text[256];
	uint32_t records;
	enum err e = tasks_purge_begin(tasks_of(r), queue, dead, &work, text);
	while (e == ERR_OK && !work.over) {
		e = tasks_propose_purge(tasks_of(r), log_of(r), &work, &records, text);
		if (!work.over || chance(r, 2))
			history_apply(&r->h);
	}
}

static void verb_purge(struct run *r)
{
	purge(r, any_queue(r), chance(r, 2));
}

static void verb_operate(struct run *r)
{
	static const char *const groups[] = { "g1", "g2", "a/g1", "b/g3" };
	struct tasks *t = tasks_of(r);
	char text[256];
	uint32_t records;
	enum err e = ERR_OK;
	const struct span reason = span_str(chance(r, 2) ? "it was in the way" : NULL);
	switch (roll(&r->h, 10)) {
	case 0:
	case 1:
	case 2: e = tasks_propose_cancel(t, log_of(r), any_task(r), reason, now(r), &records, text); break;
	case 3: e = tasks_propose_interrupt(t, log_of(r), any_task(r), reason, now(r), &records, text); break;
	case 4:
	case 5: e = tasks_propose_retry(t, log_of(r), any_task(r), &records, text); break;
	case 6: e = tasks_propose_redrive(t, log_of(r), any_queue(r), 0, 1 + (uint32_t)roll(&r->h, 5), &records, text); break;
	case 7: e = tasks_propose_forget_keys(t, log_of(r), roll(&r->h, 3), &records); break;
	case 8: e = tasks_propose_forget_group(t, log_of(r), span_str(ANY(&r->h, groups)), &records); break;
	default: e = tasks_propose_group_cancel(t, log_of(r), span_str(ANY(&r->h, groups)), &records, text); break;
	}
	assert_int_not_equal(e, ERR_INTERNAL);
}

/* ---- queues and what leads to them ---- */

static void verb_queue(struct run *r)
{
	struct history *h = &r->h;
	struct tasks *t = tasks_of(r);
	struct queue_settings s = QUEUE_SETTINGS_UNSET;
	char text[256];
	uint32_t records;
	enum err e = ERR_OK;
	s.length_max = chance(r, 4) ? (int64_t)roll(h, 50) : -1;
	s.retention_ms = chance(r, 4) ? (int64_t)roll(h, 9000) : -1;
	s.expires_ms = chance(r, 8) ? (int64_t)roll(h, 9000) : -1;
	s.fair = chance(r, 3) ? FAIR_PRINCIPAL : -1;
	s.max_attempts = chance(r, 4) ? (int64_t)roll(h, 4) : -1;
	switch (roll(h, 8)) {
	case 0:
	case 1: e = tasks_propose_queue(t, log_of(r), any_queue(r), &s, true, &records, text); break;
	case 2: e = tasks_propose_queue(t, log_of(r), any_queue(r), &s, false, &records, text); break;
	case 3: e = tasks_propose_pause(t, log_of(r), any_queue(r), chance(r, 3), &records, text); break;
	case 4: e = tasks_propose_weight(t, log_of(r), any_queue(r), span_str(ANY(h, people)), (uint32_t)roll(h, 4), &records, text); break;
	default: e = tasks_propose_remove(t, log_of(r), any_queue(r), &records, text); break;
	}
	assert_int_not_equal(e, ERR_INTERNAL);
}

/* Emptied and removed; what is kept of its tasks stays. */
static void verb_retire(struct run *r)
{
	struct span queue = any_queue(r);
	char text[256];
	uint32_t records;
	purge(r, queue, false);
	purge(r, queue, true);
	enum err e = tasks_propose_remove(tasks_of(r), log_of(r), queue, &records, text);
	assert_int_not_equal(e, ERR_INTERNAL);
}

/* Now and then none, so that records of both versions are mixed. Chosen by the time, which leaves the random sequence as it is. */
static const struct object_owner *some_owner(const struct run *r)
{
	static const struct object_owner owners[] = { { 0, "" }, { 7, "ann" }, { 9, "bob" } };
	return now(r) % 5 < COUNT_OF(owners) ? &owners[now(r) % 5] : NULL;
}

static void verb_topic(struct run *r)
{
	struct history *h = &r->h;
	char text[256];
	uint32_t records;
	enum topic_kind kind = chance(r, 2) ? TOPIC_TASKS : TOPIC_EVENTS;
	struct span vnet = span_str(ANY(h, vnets)), pattern = span_str(ANY(h, patterns)), which = chance(r, 2) ? pattern : span_of(NULL, 0);
	enum err e = chance(r, 3) ? topics_propose_unbind(tasks_of(r), log_of(r), kind, any_queue(r), vnet, which, &records, text)
				  : topics_propose_bind(tasks_of(r), log_of(r), kind, any_queue(r), vnet, pattern, chance(r, 2), some_owner(r),
							&records, text);
	assert_int_not_equal(e, ERR_INTERNAL);
}

static void verb_publish(struct run *r)
{
	struct history *h = &r->h;
	const struct event_head head = { .type = span_str(ANY(h, types)), .key = span_str(chance(r, 2) ? ANY(h, people) : "") };
	struct span vnet = span_str(ANY(h, vnets));
	const struct blob_ref refs[2] = { content(r), content(r) };
	const uint32_t sizes[2] = { BLOB_REF_BYTES, BLOB_REF_BYTES };
	uint16_t feeds[TOPIC_FEEDS_MAX];
	uint32_t fed = topics_feeds(tasks_topics(tasks_of(r)), vnet, head.type, feeds, TOPIC_FEEDS_MAX), count = 1 + (uint32_t)roll(h, 2);
	bool blobs = chance(r, 4), added = !h->w->full;
	const struct task_head task = { .type = head.type, .payload = blobs ? PAYLOAD_BLOB : PAYLOAD_INLINE };
	struct buf bytes = { NULL, 0, 0 };
	task_head_encode(&bytes, &task);
	const struct topics_publish p = { .id = { 1, h->step }, .queues = feeds, .queue_count = fed, .head = buf_span(&bytes), .sizes = sizes,
					  .count = count, .payload = span_of(refs, count * sizeof refs[0]), .blobs = blobs };
	if (added && fed > 0)
		added = topics_propose_events(tasks_of(r), log_of(r), &p, now(r));
	if (added && chance(r, 2))
		(void)!topics_propose_retain(tasks_of(r), log_of(r), vnet, &head, chance(r, 4) ? span_of(NULL, 0) : span_of(refs, sizeof refs[0]),
					      blobs ? span_of(refs, sizeof refs[0]) : span_of(NULL, 0));
	buf_free(&bytes);
}

/* ---- blobs ---- */

static void verb_blob(struct run *r)
{
	struct history *h = &r->h;
	struct blobs *blobs = tasks_blobs(tasks_of(r));
	const struct blob_ref ref = content(r);
	char text[256];
	uint32_t records;
	bool added = true;
	enum err e = ERR_OK;
	struct span vnet = span_str(ANY(h, vnets));
	struct blob *b = blobs_find(blobs, vnet, ref.digest), *idle = blobs_idle(blobs, NULL, now(r) - MIN_OF(now(r), roll(h, 5000)));
	const struct blob_add add = { .number = (uint64_t)h->w->config.epoch << 32 | ++r->blob_numbers, .size = ref.size, .digest = ref.digest,
				      .vnet = vnet, .media = span_str("text/plain"), .principal = span_str(ANY(h, people)),
				      .instead = b && chance(r, 4) ? b->number : 0 };
	switch (roll(h, 8)) {
	case 0:
	case 1:
	case 2: added = blobs_propose_add(log_of(r), &add); break;
	case 3: added = blobs_propose_time(log_of(r)); break;
	case 4: added = !idle || idle->ending || blobs_propose_collect(log_of(r), idle); break;
	case 5: e = b ? blobs_propose_remove(log_of(r), b, text) : ERR_OK; break;
	default: e = b ? blobs_propose_pin(log_of(r), b, span_str(ANY(h, people)), chance(r, 2), &records, text) : ERR_OK; break;
	}
	assert_true((added || h->w->full) && e != ERR_INTERNAL);
}

/* ---- the rest of the state ---- */

static void verb_schedule(struct run *r)
{
	static const char *const names[] = { "s1", "s2", "a/s1" };
	struct history *h = &r->h;
	struct schedules *s = h->live.schedules;
	struct buf head = { NULL, 0, 0 }, spec = { NULL, 0, 0 };
	static struct schedule_info info;
	const struct blob_ref ref = content(r);
	char text[256];
	uint32_t records, task_records;
	struct span name = span_str(ANY(h, names));
	const struct task_head task = { .type = span_str(ANY(h, types)), .payload = chance(r, 3) ? PAYLOAD_BLOB : PAYLOAD_INLINE };
	const struct schedule_world world = { tasks_of(r), h->live.types, log_of(r), now(r) };
	task_head_encode(&head, &task);
	info = (struct schedule_info){ .head = buf_span(&head), .payload = span_of(&ref, sizeof ref), .overlap = (uint8_t)roll(h, 3),
				       .misfire = (uint8_t)roll(h, 3) };
	switch (roll(h, 3)) {
	case 0: info.every_ms = 1000 + roll(h, 60000); break;
	case 1: info.at_ms = now(r) + 1 + roll(h, 60000); break;
	default: info.cron = span_str("*/5 * * * *"); break;
	}
	schedule_info_encode(&spec, &info);
	enum err e = ERR_OK;
	switch (roll(h, 8)) {
	case 0:
	case 1:
	case 2: e = schedules_propose_add(s, log_of(r), name, buf_span(&spec), now(r), &records, text); break;
	case 3:
	case 4: e = schedules_propose_set(s, log_of(r), name, buf_span(&spec), now(r) % 2, now(r), &records, text); break;
	case 5: e = schedules_run(s, &world, name, now(r), &task_records, &records, text); break;
	default: e = schedules_propose(s, log_of(r), name, (enum schedule_op)(SCHEDULE_REMOVE + roll(h, 3)), &records, text); break;
	}
	assert_int_not_equal(e, ERR_INTERNAL);
	buf_free(&head);
	buf_free(&spec);
}

static void verb_type(struct run *r)
{
	struct history *h = &r->h;
	struct type_info spec = { .policy = (uint8_t)(chance(r, 2) ? TYPE_POLICY_UNSET : roll(h, TYPE_POLICIES)), .answers = (uint8_t)roll(h, 2) };
	char text[256];
	uint32_t records;
	if (chance(r, 3)) {
		spec.schema = buf_span(&r->schema);
		spec.root = span_str("job.Transcode");
	}
	if (chance(r, 3))
		spec.parent = span_str(ANY(h, types));
	if (chance(r, 3)) {
		spec.aliases[0] = span_str(ANY(h, people));
		spec.alias_count = 1;
	}
	struct span gone = span_str(chance(r, 2) ? ANY(h, types) : ANY(h, people));
	enum err e = chance(r, 4) ? types_propose_remove(h->live.types, log_of(r), gone, &records, text)
				  : types_propose_register(h->live.types, log_of(r), span_str(ANY(h, types)), &spec, &records, text);
	assert_int_not_equal(e, ERR_INTERNAL);
}

static void verb_access(struct run *r)
{
	static const uint8_t bytes[] = "thirty-two bytes that are secret";
	struct history *h = &r->h;
	struct access_info info = { .name = span_str(ANY(h, people)), .created_ms = now(r), .target = span_str(ANY(h, patterns)),
				    .vnet = span_str("a*"), .verbs = 1 + (uint32_t)roll(h, 7), .deny = chance(r, 2), .token = 1 + roll(h, 9),
				    .hash = span_of(bytes, 32), .salt = span_of(bytes, 16), .set = (uint32_t)roll(h, 16), .disabled = chance(r, 3) };
	char text[256];
	uint32_t records = 0;
	info.expires_ms = chance(r, 2) ? now(r) + roll(h, 9000) : 0;
	info.vnets[0] = span_str(chance(r, 2) ? "a" : "*");
	info.vnet_count = (uint32_t)roll(h, 2);
	info.limit_mask = 1;
	info.limits[0] = chance(r, 2) ? ACCESS_LIMIT_INHERIT : roll(h, 100);
	enum access_op op = (enum access_op)(ACCESS_OP_PRINCIPAL_ADD + roll(h, ACCESS_OP_KEY));
	enum err e = access_propose(h->live.access, log_of(r), op, &info, &records, text);
	assert_int_not_equal(e, ERR_INTERNAL);
}

static void verb_block(struct run *r)
{
	struct history *h = &r->h;
	struct blocks *b = h->live.blocks;
	struct block_info info = { .pattern = span_str(ANY(h, people)), .reason = span_str("too loud"), .for_ms = roll(h, 2) * 3000,
				   .now = chance(r, 2) };
	if (chance(r, 2)) {
		info.vnet = span_str("staging");
		info.one_worker = chance(r, 2);
		info.process = (struct process_info){ span_str(info.one_worker ? "pod-1" : ""), info.one_worker && chance(r, 2) };
	}
	char text[256];
	uint32_t records;
	enum err e = chance(r, 3) ? blocks_propose_remove(b, log_of(r), &info, 1, &records, text)
				  : blocks_propose_add(b, log_of(r), &info, now(r), &records, text);
	assert_int_not_equal(e, ERR_INTERNAL);
}

static void verb_redrives(struct run *r)
{
	struct history *h = &r->h;
	const struct redrive_info ask = { .queue = any_queue(r), .type = span_str(chance(r, 3) ? ANY(h, types) : ""),
					  .rate = 1 + (uint32_t)roll(h, 50), .limit = roll(h, 4) };
	char text[256];
	uint32_t records;
	enum err e = chance(r, 4) ? redrives_propose_stop(h->live.redrives, log_of(r), 1 + roll(h, 9), &records, text)
				  : redrives_propose_start(h->live.redrives, tasks_of(r), log_of(r), &ask, some_owner(r), &records, text);
	assert_int_not_equal(e, ERR_INTERNAL);
}

/* ---- time, restarts ---- */

static void verb_time(struct run *r)
{
	struct history *h = &r->h;
	const struct schedule_world world = { tasks_of(r), h->live.types, log_of(r), now(r) };
	uint32_t task_records;
	h->w->now_ms += roll(h, chance(r, 100) ? 90000000 : chance(r, 10) ? 900000 : chance(r, 4) ? 5000 : 300);
	for (uint32_t i = 0; i < 4; i++) {
		tasks_tick(tasks_of(r), log_of(r), now(r));
		(void)schedules_tick(h->live.schedules, &world, now(r), &task_records);
		redrives_run(h->live.redrives, tasks_of(r), log_of(r), now(r));
		blocks_tick(h->live.blocks, log_of(r), now(r));
		if (chance(r, 2))
			history_apply(h);
	}
}

static void verb_compact(struct run *r)
{
	(void)tasks_compact(tasks_of(r), log_of(r));
}

/* What its clients held they name again when they are back; only some of it they get. */
static void restart(struct run *r)
{
	struct history *h = &r->h;
	struct task_ref held[HOLDERS][8];
	uint32_t counts[HOLDERS];
	h->w->full = true;
	for (uint32_t i = 0; i < HOLDERS; i++) {
		uint64_t tasks[8];
		counts[i] = tasks_holder_list(r->holders[i], tasks, COUNT_OF(tasks));
		for (uint32_t k = 0; k < counts[i]; k++)
			held[i][k] = world_item(h->w, tasks[k], REPORT_START).ref;
		tasks_holder_lost(tasks_of(r), log_of(r), r->holders[i], now(r));
	}
	h->w->full = false;
	h->w->now_ms += chance(r, 3) ? roll(h, 3000000) : 0; /* for so long nobody was there */
	history_restart(h);
	for (uint32_t i = 0; i < HOLDERS; i++) {
		new_holder(r, i);
		tasks_holder_adopt(tasks_of(r), r->holders[i], held[i], counts[i], false, now(r));
	}
}

static const struct { void (*act)(struct run *r); uint32_t weight; } verbs[] = {
	{ verb_submit, 30 }, { verb_lease, 20 }, { verb_report, 25 }, { verb_lose, 2 }, { verb_purge, 1 }, { verb_retire, 3 },
	{ verb_operate, 12 }, { verb_queue, 12 }, { verb_topic, 4 }, { verb_publish, 4 }, { verb_blob, 8 }, { verb_schedule, 4 },
	{ verb_type, 3 }, { verb_access, 4 }, { verb_block, 2 }, { verb_redrives, 2 }, { verb_time, 10 }, { verb_compact, 3 }, { restart, 5 },
};

static void step(struct run *r)
{
	struct history *h = &r->h;
	uint32_t sum = 0, at = 0;
	for (size_t i = 0; i < COUNT_OF(verbs); i++)
		sum += verbs[i].weight;
	uint64_t pick = roll(h, sum);
	while (pick >= verbs[at].weight)
		pick -= verbs[at++].weight;
	h->w->full = chance(r, 30);
	verbs[at].act(r);
	h->w->full = false;
	if (h->w->count > h->w->applied)
		history_check(h, false); /* what is under way is in no checkpoint */
	if (!chance(r, 4))
		history_apply(h);
	history_check(h, chance(r, 3));
}

static void run_seed(uint64_t seed)
{
	struct run *r = calloc(1, sizeof *r);
	struct tasks_config config = world_config(NULL);
	assert_non_null(r);
	config.retained_max = 60;
	config.recent_max = 256;
	config.limbo_ms = 1000;
	config.queues_max = 5;
	config.automatic.groups_max = seed % 2 == 1; /* groups without a callback stay for an hour */
	history_open(&r->h, seed, &config);
	r->schema = schema_file("job_base.bfbs");
	for (uint32_t i = 0; i < PRODUCERS; i++)
		r->next_seq[i] = r->resolved[i] = 1;
	for (uint32_t i = 0; i < HOLDERS; i++)
		new_holder(r, i);
	if (seed % 2 == 0)
		assert_true(tasks_propose_secret(tasks_of(r), log_of(r), (const uint8_t *)"sixteen  random"));
	for (r->h.step = 0; r->h.step < STEPS; r->h.step++)
		step(r);
	for (uint32_t one_in = 3; one_in < 1000; one_in += one_in / 3)
		history_with_gaps(&r->h, one_in);
	r->h.w->full = true;
	for (uint32_t i = 0; i < HOLDERS; i++)
		tasks_holder_lost(tasks_of(r), log_of(r), r->holders[i], now(r));
	history_close(&r->h);
	buf_free(&r->schema);
	free(r);
}

static void test_whatever_records_lead_to_can_be_opened(void **state)
{
	const char *one = getenv("HISTORY_SEED");
	uint64_t first = one ? strtoull(one, NULL, 10) : 1, last = one ? first : SEEDS / SLOWER;
	(void)state;
	for (uint64_t seed = first; seed <= last; seed++)
		run_seed(seed);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_whatever_records_lead_to_can_be_opened) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
