/* tests/simbroker/steps_worker.c: works on runs and their children, with one action under way for
 * each task. It repeats that action after a reconnect, reads on after each record, and sometimes
 * dies between any two actions. */
#include "steps_replay.h"

#include "wire/msg/later.h"

enum { HOLDS_MAX = 512, CREDIT = 8 };

struct hold {
	struct task_ref ref;
	struct replay replay; /* without a run for a child */
	struct action action;
	uint64_t sent; /* the correlation or sequence number of the action; 0 = it is to be sent */
	uint32_t messages; /* that were confirmed when it was sent */
	bool done;         /* the action is over, and the next one is not chosen yet */
};

struct steps_worker {
	struct link link;
	struct steps *steps;
	struct steps_producer producer;
	struct hold held[HOLDS_MAX];
	uint32_t count, correlation, code_version;
	bool ticks;
	char name[32];
};

static void action_reset(struct hold *h)
{
	buf_free(&h->action.bytes);
	h->action = (struct action){ .what = ACTION_READ };
	h->sent = 0;
}

static void drop(struct steps_worker *w, struct hold *h)
{
	action_reset(h);
	*h = w->held[--w->count];
}

static void send_report(struct steps_worker *w, const struct hold *h, uint8_t verb, uint8_t flags,
			struct span bytes)
{
	const struct report_item item = {
		.ref = h->ref, .size = (uint32_t)bytes.len, .verb = verb, .flags = flags
	};
	struct msg m = { .kind = FRAME_REPORT };
	m.report = (struct msg_report){ .items = &item, .count = 1 };
	link_send(&w->link, &m, &bytes, 1);
}

static void send_action(struct steps_worker *w, struct hold *h)
{
	const struct action *a = &h->action;
	struct msg m = { .kind = FRAME_REQUEST };
	if (a->what == ACTION_SUBMIT) {
		h->sent =
		    steps_submit(&w->link, &w->producer,
				 (struct step_id){ h->replay.run->index, a->step }, h->ref.task);
		return;
	}
	h->sent = ++w->correlation;
	if (a->what == ACTION_REPORT) {
		send_report(w, h, a->verb, a->flags, buf_span(&a->bytes));
		return;
	}
	h->messages = steps_confirmed_messages(h->replay.run);
	m.request = (struct msg_request){ .verb = a->what == ACTION_READ ? VERB_TASK_JOURNAL
									 : VERB_TASK_RECORD,
					  .tasks = { &h->ref.task, 1 },
					  .attempt = h->ref.attempt,
					  .epoch = h->ref.epoch,
					  .cursor = h->replay.entries,
					  .code_version = w->code_version,
					  .spec = buf_span(&a->bytes),
					  .settings = QUEUE_SETTINGS_UNSET };
	link_send_as(&w->link, &m, w->correlation, NULL, 0);
}

/* Another process takes its place. */
static void die(struct steps_worker *w)
{
	while (w->count > 0)
		drop(w, w->held);
	if (scene_one_in(w->link.scene, 2)) {
		link_leave(&w->link);
		return;
	}
	link_new_session(&w->link);
	link_cut(&w->link);
}

static void tick(void *ctx)
{
	struct steps_worker *w = ctx;
	struct scene *sc = w->link.scene;
	for (struct hold *h = w->held; w->link.welcome && h < w->held + w->count; h++) {
		if (h->sent || scene_one_in(sc, 3))
			continue;
		if (h->done)
			replay_next(&h->replay, &h->action);
		h->done = false;
		send_action(w, h);
		if (!sc->mood.calm && scene_one_in(sc, 150))
			die(w);
	}
	w->ticks = w->count > 0;
	if (w->ticks)
		sim_after(sc->world, 100 * SIM_US + sim_rand_below(sc->world, 3 * SIM_MS), tick, w);
}

static void delivered(struct steps_worker *w, struct task_ref ref, struct span payload)
{
	struct step_id id;
	ENSURE(payload.len == sizeof id && w->count < HOLDS_MAX);
	memcpy(&id, payload.data, sizeof id);
	ENSURE(id.run < w->steps->count && id.step <= PLAN_MAX);
	struct steps_run *run = &w->steps->runs[id.run];
	struct hold *h = &w->held[w->count++];
	const bool child = id.step < PLAN_MAX;
	*h = (struct hold){ .ref = ref,
			    .replay = { w->steps, child ? NULL : run,
					.lease = (uint64_t)ref.epoch << 32 | ref.attempt } };
	steps_saw_task(w->steps, child ? &run->plan[id.step].child : &run->id, ref.task);
	if (child) {
		h->action = (struct action){ .what = ACTION_REPORT, .verb = REPORT_COMPLETE };
		buf_append(&h->action.bytes, &id, sizeof id);
	} else {
		run->suspended = false;
	}
	struct msg m = { .kind = FRAME_CREDIT };
	m.credit = (struct msg_credit){ &(struct credit_item){ 1u + child, 1 }, 1 };
	link_send(&w->link, &m, NULL, 0);
	send_report(w, h, REPORT_START, 0, span_of(NULL, 0));
}

static void check_version(const struct steps_worker *w, const struct hold *h, uint32_t version)
{
	struct steps_run *run = h->replay.run;
	if (version > w->code_version || (run->has_begun && version != run->code_version))
		scene_violate(w->link.scene,
			      "S6: task %llu has version %u, had %u, and is read by version %u",
			      (unsigned long long)h->ref.task, version, run->code_version,
			      w->code_version);
	run->has_begun = true;
	run->code_version = version;
}

static void journal_read(struct hold *h, const struct msg_reply *reply)
{
	if (reply->spec_count > 0)
		replay_read(&h->replay, msg_reply_spec(reply, 0));
	h->done = reply->next == 0 && reply->count == h->replay.arrivals;
	if (h->done)
		replay_check_messages(&h->replay, h->messages);
}

static void replied(struct steps_worker *w, struct hold *h, const struct msg_reply *reply)
{
	h->sent = 0;
	if (reply->code == ERR_OK && h->action.what == ACTION_READ) {
		check_version(w, h, reply->code_version);
		journal_read(h, reply);
	} else if (reply->code == ERR_OK) {
		replay_stored(&h->replay, &h->action);
		action_reset(h);
	} else if (reply->code == ERR_STALE_LEASE) {
		drop(w, h);
	} else if (reply->code == ERR_CANCELLED && h->replay.run->cancels) {
		h->action = (struct action){ .what = ACTION_REPORT, .verb = REPORT_CANCELLED };
	} else if (!steps_is_temporary(reply->code)) {
		scene_violate(w->link.scene,
			      "S1: the journal of task %llu is refused with %s: %.*s",
			      (unsigned long long)h->ref.task, err_name((enum err)reply->code),
			      (int)reply->text.len, (const char *)reply->text.data);
	}
}

/* After a refusal, the next read shows whether the lease has ended. */
static void confirmed(struct steps_worker *w, struct hold *h, const struct confirm_run *confirm)
{
	if (confirm->code == ERR_OK && confirm->duplicate)
		scene_mark(w->link.scene, MARK_CHILD_AGAIN);
	if (confirm->code == ERR_OK)
		replay_child_submitted(
		    &h->replay, confirm->first_task + h->sent - confirm->first_seq, &h->action);
	else
		action_reset(h);
	h->sent = 0;
}

static void reported(struct steps_worker *w, struct hold *h, const struct reported_item *item)
{
	if (steps_is_temporary(item->code)) {
		h->sent = 0;
		return;
	}
	if (item->code == ERR_OK && item->verb == REPORT_RELEASE)
		h->replay.run->suspended = true;
	drop(w, h);
}

/* Passes the frame to this task, if it has the answer to its action. */
static void offer(struct steps_worker *w, struct hold *h, const struct msg *m, uint32_t correlation)
{
	if (m->kind == FRAME_REPLY && h->action.what <= ACTION_RECORD && h->sent == correlation)
		replied(w, h, &m->reply);
	for (uint32_t i = 0; m->kind == FRAME_CONFIRMS && h->action.what == ACTION_SUBMIT &&
			     i < m->confirms.run_count;
	     i++)
		if (h->sent - m->confirms.runs[i].first_seq < m->confirms.runs[i].count)
			confirmed(w, h, &m->confirms.runs[i]);
	for (uint32_t i = 0;
	     m->kind == FRAME_REPORTED && h->action.what == ACTION_REPORT && i < m->reported.count;
	     i++)
		if (memcmp(&m->reported.items[i].ref, &h->ref, sizeof h->ref) == 0 &&
		    m->reported.items[i].verb == h->action.verb) {
			reported(w, h, &m->reported.items[i]);
			return;
		}
}

/* It ignores the signal of a lost lease, so the broker has to fence it off. */
static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct steps_worker *w = owner;
	size_t at = 0;
	for (uint32_t i = w->count; i-- > 0;)
		if (w->held[i].sent)
			offer(w, &w->held[i], m, f->correlation);
	for (uint32_t i = 0; m->kind == FRAME_DELIVER && i < m->deliver.count; i++) {
		const struct deliver_item *d = &m->deliver.items[i];
		delivered(w, (struct task_ref){ d->task, d->attempt, m->deliver.epoch },
			  span_sub(f->payload, at, d->size));
		at += d->size;
	}
	if (w->count > 0 && !w->ticks) {
		w->ticks = true;
		sim_after(w->link.scene->world, 100 * SIM_US, tick, w);
	}
}

static void up(void *owner, bool resumed)
{
	static const char *const services[] = { STEPS_RUN_TYPE, STEPS_CHILD_TYPE };
	struct steps_worker *w = owner;
	struct task_ref refs[HOLDS_MAX];
	struct msg m = { .kind = FRAME_SERVE };
	(void)resumed;
	for (uint32_t i = 0; i < w->count; i++) {
		refs[i] = w->held[i].ref;
		w->held[i].sent = 0;
	}
	m.serve.held = refs;
	m.serve.held_count = w->count;
	m.serve.has_held = true;
	for (uint32_t i = 0; i < COUNT_OF(services); i++)
		m.serve.entries[m.serve.count++] =
		    (struct wire_entry){ .id = i + 1,
					 .service = span_str(services[i]),
					 .credit = CREDIT,
					 .code_version = w->code_version };
	link_send(&w->link, &m, NULL, 0);
	for (uint32_t i = 0; i < w->count; i++)
		send_report(w, &w->held[i], REPORT_START, 0, span_of(NULL, 0));
}

static void down(void *owner)
{
	(void)owner;
}

void steps_worker_start(struct steps *s, uint32_t number)
{
	struct steps_worker *w = calloc(1, sizeof *w);
	ENSURE(w);
	w->link = (struct link){
		.up = up, .down = down, .frame = frame, .features = FEATURE_KEEPS | FEATURE_STEPS
	};
	if (number == 0) /* the other worker has the library of version 0.4.0 */
		w->link.features |= FEATURE_STEPS_2;
	w->steps = s;
	w->producer.id = sim_rand(s->scene->world) | 1;
	if (number == 0 && w->producer.id & 2) {
		w->link.features |= FEATURE_STEPS_3 | FEATURE_STEPS_4;
		w->code_version = 2;
	}
	(void)snprintf(w->name, sizeof w->name, "steps-worker-%u", number);
	link_open(&w->link, s->scene, w->name, w);
}
