/* tests/simbroker/sagas_worker.c: the worker of the workload "sagas". It holds one task at a time, and has one request under way. */
#include "sagas.h"

#include "steps.h"

enum action { READS, NOTES, SUBMITS, REFUNDS, UNLOCKS, REPORTS };
enum { ORDER_ENTRY = 1, CHILD_ENTRY };

struct sagas_worker {
	struct sagas *sagas;
	struct link link;
	uint64_t producer, seq;
	uint32_t correlation;
	bool ticks;

	struct task_ref ref; /* task 0: it holds none */
	uint32_t number;
	bool is_child, is_sent;
	enum action action;
	uint8_t verb;
	bool was_refunded, was_noted; /* when it decided on its action */
	struct { uint32_t entries, arrivals; bool has_refund, has_note, is_redriven; } read;
};

static struct saga *saga_of(const struct sagas_worker *w)
{
	return &w->sagas->all[w->number];
}

/* ---- acting ---- */

static void begin(struct sagas_worker *w, enum action action)
{
	w->action = action;
	w->is_sent = false;
	w->was_refunded = saga_of(w)->is_refunded;
	w->was_noted = saga_of(w)->is_noted;
	memset(&w->read, 0, sizeof w->read);
}

static void report(struct sagas_worker *w, enum report_verb verb)
{
	begin(w, REPORTS);
	w->verb = (uint8_t)verb;
}

static void send_report(struct sagas_worker *w, uint8_t verb)
{
	const struct report_item item = { .ref = w->ref, .verb = verb };
	const struct span nothing = { NULL, 0 };
	struct msg m = { .kind = FRAME_REPORT };
	m.report = (struct msg_report){ .items = &item, .count = 1 };
	link_send(&w->link, &m, &nothing, 1);
}

static void send_child(struct sagas_worker *w)
{
	char key[64];
	(void)snprintf(key, sizeof key, "%016d-%llu-ship", 0, (unsigned long long)w->ref.task);
	const struct task_head head = { .type = span_str(SAGA_CHILD), .priority = 4, .retention_ms = SAGA_RETENTION_MS, .max_attempts = 1000,
					.parent = w->ref.task, .key = span_str(key) };
	const uint32_t size = sizeof w->number;
	struct buf bytes = { 0 };
	task_head_encode(&bytes, &head);

	struct msg m = { .kind = FRAME_SUBMIT };
	w->seq++;
	m.submit = (struct msg_submit){
		.producer = w->producer, .first_seq = w->seq, .resolved_below = w->seq, .head = buf_span(&bytes), .sizes = { &size, 1 },
	};
	const struct span payload = span_of(&w->number, size);
	link_send(&w->link, &m, &payload, 1);
	buf_free(&bytes);
}

static void send_request(struct sagas_worker *w)
{
	struct buf entries = { 0 };
	struct step refund = { .e = { .kind = STEP_RUN, .state = TASK_SCHEDULED }, .name = span_str("refund"), .flags = STEP_FLAG_COMPENSATION };
	if (w->action == REFUNDS) {
		step_append(&entries, refund);
		refund.e = (struct step_entry){ .attempt = 1, .kind = STEP_RUN, .state = TASK_DONE };
		step_append(&entries, refund);
	}
	if (w->action == NOTES)
		step_append(&entries, (struct step){ .name = span_str("ship") });
	if (w->action == UNLOCKS)
		step_append(&entries, (struct step){ .e = { .attempt = 1, .kind = STEP_RUN, .state = TASK_DONE }, .name = span_str("unlock"),
						     .flags = STEP_FLAG_UNCANCELLABLE });

	struct msg m = { .kind = FRAME_REQUEST };
	m.request = (struct msg_request){
		.verb = w->action == READS ? VERB_TASK_JOURNAL : VERB_TASK_RECORD, .tasks = { &w->ref.task, 1 }, .attempt = w->ref.attempt,
		.epoch = w->ref.epoch, .cursor = w->read.entries, .spec = buf_span(&entries), .settings = QUEUE_SETTINGS_UNSET,
	};
	link_send_as(&w->link, &m, ++w->correlation, NULL, 0);
	buf_free(&entries);
}

static void tick(void *ctx)
{
	struct sagas_worker *w = ctx;
	struct sim *world = w->link.scene->world;
	if (w->ref.task && w->link.welcome && !w->is_sent) {
		w->is_sent = true;
		if (w->action == REPORTS)
			send_report(w, w->verb);
		else if (w->action == SUBMITS)
			send_child(w);
		else
			send_request(w);
	}

	w->ticks = w->ref.task != 0;
	if (w->ticks)
		sim_after(world, 100 * SIM_US + sim_rand_below(world, SIM_MS), tick, w);
}

/* ---- frames ---- */

static void serve(struct sagas_worker *w)
{
	const bool holds = w->ref.task != 0;
	struct msg m = { .kind = FRAME_SERVE };
	m.serve.held = &w->ref;
	m.serve.held_count = holds;
	m.serve.has_held = true;
	m.serve.entries[m.serve.count++] = (struct wire_entry){ .id = ORDER_ENTRY, .service = span_str(SAGA_ORDER), .credit = !holds, .pool = 1 };
	m.serve.entries[m.serve.count++] = (struct wire_entry){ .id = CHILD_ENTRY, .service = span_str(SAGA_CHILD), .credit = !holds, .pool = 1 };
	link_send(&w->link, &m, NULL, 0);
}

static void take_next(struct sagas_worker *w)
{
	struct msg m = { .kind = FRAME_CREDIT };
	m.credit = (struct msg_credit){ &(struct credit_item){ ORDER_ENTRY, 1 }, 1 };
	link_send(&w->link, &m, NULL, 0);
	w->ref.task = 0;
}

static void run_child(struct sagas_worker *w)
{
	struct saga *saga = saga_of(w);
	if (saga->held_after > 0 && w->ref.attempt > saga->held_after)
		scene_violate(w->link.scene, "G3: task %llu runs again after its parent's refund", (unsigned long long)w->ref.task);

	saga->child = w->ref.task;
	report(w, saga->child_has_tried ? REPORT_COMPLETE : REPORT_REJECT);
	saga->child_has_tried = true;
}

static void delivered(struct sagas_worker *w, const struct msg_deliver *deliver, struct span payload)
{
	ENSURE(payload.len >= sizeof w->number && w->ref.task == 0);
	memcpy(&w->number, payload.data, sizeof w->number);
	w->ref = (struct task_ref){ deliver->items[0].task, deliver->items[0].attempt, deliver->epoch };
	w->is_child = deliver->entry == CHILD_ENTRY;

	send_report(w, REPORT_START);
	if (w->is_child)
		run_child(w);
	else
		begin(w, READS);
	if (!w->ticks)
		tick(w);
}

static void read_entry(struct sagas_worker *w, const struct step *s)
{
	const unsigned long long task = w->ref.task;
	if (s->e.kind == STEP_NONE) {
		w->read.has_note = span_eq(s->name, span_str("ship"));
		return;
	}

	w->read.entries++;
	w->read.arrivals += s->e.kind >= STEP_MESSAGE;
	w->read.is_redriven |= s->e.kind == STEP_REDRIVE;

	const bool is_refund = span_eq(s->name, span_str("refund"));
	w->read.has_refund |= is_refund;
	if (s->e.kind == STEP_RUN && s->flags != (is_refund ? STEP_FLAG_COMPENSATION : STEP_FLAG_UNCANCELLABLE))
		scene_violate(w->link.scene, "G1: a step of task %llu has lost its mark", task);

	const bool is_forced = s->flags == STEP_FLAG_FORCED && saga_of(w)->was_forced;
	if (s->e.kind == STEP_REDRIVE && w->read.has_refund && !is_forced)
		scene_violate(w->link.scene, "G2: task %llu was redriven past its refund without force", task);
}

static void page_read(struct sagas_worker *w, const struct msg_reply *reply)
{
	struct span rest = reply->spec_count > 0 ? msg_reply_spec(reply, 0) : span_of(NULL, 0);
	for (struct step s; step_next(&rest, &s);)
		read_entry(w, &s);
	if (reply->next != 0 || reply->count != w->read.arrivals)
		return;

	if (w->was_refunded && !w->read.has_refund)
		scene_violate(w->link.scene, "G1: task %llu has lost its refund", (unsigned long long)w->ref.task);
	if (w->was_noted && !w->read.has_note)
		scene_violate(w->link.scene, "G1: task %llu has lost its start note", (unsigned long long)w->ref.task);
	if (w->read.is_redriven)
		report(w, REPORT_COMPLETE);
	else
		begin(w, NOTES);
}

static void finish_order(struct sagas_worker *w)
{
	if (saga_unlocks(w->number) && w->action != UNLOCKS)
		begin(w, UNLOCKS);
	else
		report(w, REPORT_REJECT);
}

static void replied(struct sagas_worker *w, const struct msg_reply *reply)
{
	w->is_sent = false;
	if (reply->code == ERR_OK && w->action == READS) {
		page_read(w, reply);
	} else if (reply->code == ERR_OK && w->action == NOTES) {
		saga_of(w)->is_noted = !saga_refunds(w->number) && !saga_unlocks(w->number);
		begin(w, SUBMITS);
	} else if (reply->code == ERR_OK) {
		saga_of(w)->is_refunded |= w->action == REFUNDS;
		finish_order(w);
	} else if (reply->code == ERR_STALE_LEASE) {
		take_next(w);
	} else if (!steps_is_temporary(reply->code)) {
		scene_violate(w->link.scene, "G1: the journal of task %llu is refused with %s", (unsigned long long)w->ref.task,
			      err_name((enum err)reply->code));
	}
}

/* After a refusal, the next read shows whether the lease has ended. */
static void confirmed(struct sagas_worker *w, const struct confirm_run *confirm)
{
	if (!w->ref.task || w->action != SUBMITS || w->seq - confirm->first_seq >= confirm->count)
		return;
	if (confirm->code != ERR_OK) {
		begin(w, READS);
		return;
	}

	saga_of(w)->child = confirm->first_task + w->seq - confirm->first_seq;
	if (saga_refunds(w->number))
		begin(w, REFUNDS);
	else
		finish_order(w);
}

static void reported(struct sagas_worker *w, const struct reported_item *item)
{
	if (w->action != REPORTS || item->verb != w->verb || memcmp(&item->ref, &w->ref, sizeof w->ref) != 0)
		return;

	w->is_sent = false;
	if (item->code == ERR_OK && w->is_child && w->verb == REPORT_REJECT && w->was_refunded)
		saga_of(w)->held_after = w->ref.attempt;
	if (!steps_is_temporary(item->code))
		take_next(w);
}

static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct sagas_worker *w = owner;
	const bool awaits_reply = w->ref.task && w->action != SUBMITS && w->action != REPORTS;
	if (m->kind == FRAME_REPLY && awaits_reply && f->correlation == w->correlation)
		replied(w, &m->reply);
	for (uint32_t i = 0; m->kind == FRAME_CONFIRMS && i < m->confirms.run_count; i++)
		confirmed(w, &m->confirms.runs[i]);
	for (uint32_t i = 0; m->kind == FRAME_REPORTED && i < m->reported.count; i++)
		reported(w, &m->reported.items[i]);
	if (m->kind == FRAME_DELIVER)
		delivered(w, &m->deliver, f->payload);
}

static void up(void *owner, bool resumed)
{
	struct sagas_worker *w = owner;
	(void)resumed;
	serve(w);
	w->is_sent = false;
	if (w->ref.task)
		send_report(w, REPORT_START);
}

static void down(void *owner)
{
	(void)owner;
}

void sagas_worker_start(struct sagas *sagas)
{
	struct sagas_worker *w = calloc(1, sizeof *w);
	ENSURE(w);
	w->sagas = sagas;
	w->producer = sim_rand(sagas->scene->world) | 1;
	w->link = (struct link){ .up = up, .down = down, .frame = frame, .features = FEATURE_KEEPS | SAGA_FEATURES };
	link_open(&w->link, sagas->scene, "sagas-worker", w);
}
