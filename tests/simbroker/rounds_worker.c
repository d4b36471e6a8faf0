/* tests/simbroker/rounds_worker.c: works on one run at a time. It reads the whole journal before each action, which it chooses at random,
 * and repeats an action after a reconnect. */
#include "rounds.h"

#include "steps.h"
#include "wire/msg/later.h"

/* What the entries that were read so far say. */
struct reading {
	uint32_t entries, arrivals, next_message;
	uint64_t generation;
	uint8_t received[ROUND_MESSAGES];
	uint32_t unread[ROUND_MESSAGES], unread_message[ROUND_MESSAGES], unread_count; /* the numbers of their entries, and their own */
	bool is_closed;
};

enum round_action { READS, RECORDS, REPORTS };

struct rounds_worker {
	struct link link;
	struct rounds *rounds;
	struct task_ref ref; /* task 0: it holds none */
	struct round_run *run;
	struct reading read;
	enum round_action action;
	struct buf bytes; /* the entry, or those of the report */
	uint8_t verb;     /* of the report */
	uint32_t correlation;
	bool is_sent, ticks;
};

/* ---- reading ---- */

static void violate(const struct rounds_worker *w, const char *what)
{
	scene_violate(w->link.scene, "R2: entry %u of task %llu %s", w->read.entries, (unsigned long long)w->ref.task, what);
}

static void read_message(struct rounds_worker *w, struct span value)
{
	struct reading *r = &w->read;
	uint32_t number = UINT32_MAX;
	if (value.len == sizeof number)
		memcpy(&number, value.data, sizeof number);

	const bool is_next = number >= r->next_message && number < ROUND_MESSAGES && number % ROUND_KEYS == w->run->key;
	if (!is_next || r->received[number] || r->is_closed) {
		violate(w, "is a message that does not belong there");
		return;
	}
	r->next_message = number + 1;
	r->unread[r->unread_count] = r->entries;
	r->unread_message[r->unread_count++] = number;
}

/* A repeated request has stored its Receive twice, so the message may be taken already. */
static void take_message(struct reading *r, uint64_t entry)
{
	uint32_t kept = 0;
	for (uint32_t i = 0; i < r->unread_count; i++) {
		if (r->unread[i] == entry) {
			r->received[r->unread_message[i]] = 1;
			continue;
		}
		r->unread[kept] = r->unread[i];
		r->unread_message[kept++] = r->unread_message[i];
	}
	r->unread_count = kept;
}

static void read_entry(struct rounds_worker *w, const struct step *s)
{
	struct reading *r = &w->read;
	r->arrivals += s->e.kind >= STEP_MESSAGE;
	if (s->e.kind == STEP_MESSAGE) {
		read_message(w, s->value);
	} else if (s->e.kind == STEP_RECEIVE) {
		take_message(r, s->e.ref);
	} else if (s->e.kind == STEP_CLOSE) {
		r->is_closed = true;
		if (r->unread_count > 0)
			violate(w, "closes an inbox that has unread messages");
	} else if (s->e.kind == STEP_CONTINUE && r->entries == 0 && s->value.len == sizeof r->received) {
		memcpy(r->received, s->value.data, sizeof r->received);
		r->generation = s->e.ref;
	} else if (s->e.kind == STEP_RESET && s->e.ref == r->generation + 1) {
		scene_mark(w->link.scene, MARK_RUN_RESET);
		r->generation++;
		r->is_closed = false;
	} else if (s->e.kind != STEP_REDRIVE) {
		violate(w, "is not what was written");
	}
}

/* ---- acting ---- */

static void start_reading(struct rounds_worker *w)
{
	w->action = READS;
	w->bytes.len = 0;
	w->read = (struct reading){ .entries = 0 };
}

static void record(struct rounds_worker *w, enum step_kind kind, uint64_t ref, struct span value)
{
	w->action = RECORDS;
	const struct step_entry entry = { .ref = ref, .kind = (uint8_t)kind, .state = TASK_DONE };
	step_append(&w->bytes, (struct step){ entry, span_str(step_kind_name(kind)), value, 0 });
}

static void report(struct rounds_worker *w, enum report_verb verb, const void *bytes, size_t size)
{
	w->action = REPORTS;
	w->verb = (uint8_t)verb;
	buf_append(&w->bytes, bytes, size);
	w->run->has_reported = w->run->has_reported || verb != REPORT_RELEASE;
	w->run->was_rejected = w->run->was_rejected || verb == REPORT_REJECT;
}

static void choose(struct rounds_worker *w)
{
	struct scene *sc = w->link.scene;
	const struct reading *r = &w->read;
	const bool dawdles = !sc->mood.calm;

	if (dawdles && scene_one_in(sc, 60)) {
		report(w, REPORT_REJECT, NULL, 0);
	} else if (r->is_closed && (!dawdles || scene_one_in(sc, 2))) {
		report(w, REPORT_COMPLETE, r->received, sizeof r->received);
	} else if (r->is_closed || (dawdles && scene_one_in(sc, 4))) {
		report(w, REPORT_RELEASE, &(struct step_suspend){ sim_rand_below(sc->world, 30), r->arrivals, 0 }, sizeof(struct step_suspend));
	} else if (dawdles && scene_one_in(sc, 4)) {
		record(w, STEP_CONTINUE, r->generation, span_of(r->received, sizeof r->received));
	} else if (r->unread_count > 0) {
		/* Any of them, so that the unread ones have gaps. */
		record(w, STEP_RECEIVE, r->unread[sim_rand_below(sc->world, r->unread_count)], span_str("m"));
	} else {
		record(w, STEP_CLOSE, r->arrivals, span_of(NULL, 0));
	}
}

static void send_report(struct rounds_worker *w, uint8_t verb, struct span bytes)
{
	const struct report_item item = {
		.ref = w->ref, .size = (uint32_t)bytes.len, .verb = verb, .flags = verb == REPORT_RELEASE ? REPORT_FLAG_SUSPEND : 0,
	};
	struct msg m = { .kind = FRAME_REPORT };
	m.report = (struct msg_report){ .items = &item, .count = 1 };
	link_send(&w->link, &m, &bytes, 1);
}

static void send_action(struct rounds_worker *w)
{
	w->is_sent = true;
	if (w->action == REPORTS) {
		send_report(w, w->verb, buf_span(&w->bytes));
		return;
	}

	struct msg m = { .kind = FRAME_REQUEST };
	m.request = (struct msg_request){
		.verb = w->action == READS ? VERB_TASK_JOURNAL : VERB_TASK_RECORD, .tasks = { &w->ref.task, 1 },
		.attempt = w->ref.attempt, .epoch = w->ref.epoch, .cursor = w->read.entries, .spec = buf_span(&w->bytes),
		.payload = span_of(w->read.unread, w->read.unread_count * sizeof *w->read.unread), .settings = QUEUE_SETTINGS_UNSET,
	};
	link_send_as(&w->link, &m, ++w->correlation, NULL, 0);
}

static void tick(void *ctx)
{
	struct rounds_worker *w = ctx;
	struct sim *world = w->link.scene->world;
	if (w->ref.task && w->link.welcome && !w->is_sent)
		send_action(w);

	w->ticks = w->ref.task != 0;
	if (w->ticks)
		sim_after(world, 100 * SIM_US + sim_rand_below(world, SIM_MS), tick, w);
}

/* ---- frames ---- */

static void take_next(struct rounds_worker *w)
{
	struct msg m = { .kind = FRAME_CREDIT };
	m.credit = (struct msg_credit){ &(struct credit_item){ 1, 1 }, 1 };
	link_send(&w->link, &m, NULL, 0);
	w->ref.task = 0;
}

static void delivered(struct rounds_worker *w, struct task_ref ref, struct span payload)
{
	uint32_t key;
	ENSURE(payload.len == sizeof key);
	ENSURE(w->ref.task == 0);
	memcpy(&key, payload.data, sizeof key);
	w->ref = ref;
	w->run = rounds_run(w->rounds, ref.task, key);
	for (const struct round_run *other = w->rounds->runs; other < w->rounds->runs + w->rounds->run_count; other++)
		if (other->key == key && other->id < ref.task && !other->has_reported)
			scene_violate(w->link.scene, "R3: task %llu starts beside task %llu", (unsigned long long)ref.task,
				      (unsigned long long)other->id);

	send_report(w, REPORT_START, span_of(NULL, 0));
	start_reading(w);
	w->is_sent = false;
	if (!w->ticks)
		tick(w);
}

static void page_read(struct rounds_worker *w, const struct msg_reply *reply)
{
	struct span rest = reply->spec_count > 0 ? msg_reply_spec(reply, 0) : span_of(NULL, 0);
	for (struct step s; step_next(&rest, &s); w->read.entries++)
		read_entry(w, &s);

	if (reply->next == 0 && reply->count == w->read.arrivals)
		choose(w);
}

static void replied(struct rounds_worker *w, const struct msg_reply *reply)
{
	struct span bytes = buf_span(&w->bytes);
	struct step written = { .e.kind = STEP_NONE };
	(void)step_next(&bytes, &written);
	const bool is_too_late = reply->code == ERR_WRONG_STATE && written.e.kind == STEP_CLOSE;

	w->is_sent = false;
	if (reply->code == ERR_OK && w->action == READS) {
		page_read(w, reply);
	} else if (reply->code == ERR_OK || is_too_late) {
		if (is_too_late)
			scene_mark(w->link.scene, MARK_CLOSE_OVERTAKEN);
		if (written.e.kind == STEP_CONTINUE && w->read.unread_count > 0)
			scene_mark(w->link.scene, MARK_ROUND_WITH_MESSAGES);
		start_reading(w);
	} else if (reply->code == ERR_STALE_LEASE) {
		take_next(w);
	} else if (!steps_is_temporary(reply->code)) {
		scene_violate(w->link.scene, "R2: the journal of task %llu is refused with %s: %.*s", (unsigned long long)w->ref.task,
			      err_name((enum err)reply->code), (int)reply->text.len, (const char *)reply->text.data);
	}
}

static void reported(struct rounds_worker *w, const struct reported_item *item)
{
	if (w->action != REPORTS || item->verb != w->verb || memcmp(&item->ref, &w->ref, sizeof w->ref) != 0)
		return;

	w->is_sent = false;
	if (!steps_is_temporary(item->code))
		take_next(w);
}

static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct rounds_worker *w = owner;
	if (m->kind == FRAME_REPLY && w->ref.task && w->action != REPORTS && f->correlation == w->correlation)
		replied(w, &m->reply);
	for (uint32_t i = 0; m->kind == FRAME_REPORTED && i < m->reported.count; i++)
		reported(w, &m->reported.items[i]);
	if (m->kind == FRAME_DELIVER)
		delivered(w, (struct task_ref){ m->deliver.items[0].task, m->deliver.items[0].attempt, m->deliver.epoch },
			  span_sub(f->payload, 0, m->deliver.items[0].size));
}

static void up(void *owner, bool resumed)
{
	struct rounds_worker *w = owner;
	const bool holds = w->ref.task != 0;
	struct msg m = { .kind = FRAME_SERVE };
	(void)resumed;
	m.serve.held = &w->ref;
	m.serve.held_count = holds;
	m.serve.has_held = true;
	m.serve.entries[m.serve.count++] = (struct wire_entry){ .id = 1, .service = span_str(ROUNDS_TYPE), .credit = !holds };
	link_send(&w->link, &m, NULL, 0);

	w->is_sent = false;
	if (holds)
		send_report(w, REPORT_START, span_of(NULL, 0));
}

static void down(void *owner)
{
	(void)owner;
}

void rounds_worker_start(struct rounds *r)
{
	struct rounds_worker *w = calloc(1, sizeof *w);
	ENSURE(w);
	w->rounds = r;
	w->link = (struct link){ .up = up, .down = down, .frame = frame, .features = FEATURE_KEEPS | FEATURE_STEPS | FEATURE_STEPS_2 };
	link_open(&w->link, r->scene, "rounds-worker", w);
}
