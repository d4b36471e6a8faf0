/* tests/simbroker/pauses.c: an operator pauses and resumes a namespace, while a client submits delayed tasks to it (guarantee 13a).
 *
 *  N1  a pause keeps its id until it is resumed, and a confirmed resume stays
 *  N2  nothing that was sent during a pause is confirmed before the resume
 *  N3  the queue has each confirmed task once, and every delay ends after the last resume */
#include "link.h"

static const char VNET[] = "pausing", QUEUE[] = "sim.v1.Paused";
enum { ACT_MS = 20, DELAY_MS_MAX = 300 };
enum pause_phase { SERVED, PAUSING, DRAINING, PAUSED, RESUMING };

struct pauser {
	struct link operator, client;
	enum pause_phase phase;
	char row[256];                 /* of the pause, as it was first listed */
	uint64_t restarts;             /* of the broker, at that time */
	uint64_t producer, seq, confirmed;
	uint32_t delay_ms;             /* of the submission `seq` */
	bool operator_asked, client_asked;
	bool counts, all_ready;        /* the client's next request is for the queue; its last one has found no delayed task */
	bool sent_in_pause;
	bool awaits_restart;           /* it does not resume before one. Otherwise few pauses would meet any */
	bool in_doubt;                 /* a connection has ended before the submission `seq` was answered */
};

static void operator_acts(struct pauser *p)
{
	struct scene *sc = p->operator.scene;
	struct msg m = { .kind = FRAME_REQUEST };
	if (p->phase == SERVED && !sc->stop_submitting && scene_one_in(sc, p->awaits_restart ? 2 : 8))
		p->phase = PAUSING;

	const bool has_checked_since_restart = sc->restarts == p->restarts;
	if (p->phase == PAUSED && has_checked_since_restart && (sc->stop_submitting || (scene_one_in(sc, 12) && !p->awaits_restart))) {
		p->phase = RESUMING;
		p->sent_in_pause = false;
	}
	m.request = (struct msg_request){
		.verb = p->phase == PAUSING || p->phase == RESUMING ? VERB_VNET_MOVE : VERB_VNET_MOVES, .name = span_str(VNET),
		.text = span_str(p->phase == PAUSING ? "pause" : "resume"), .target = span_str("b"), .settings = QUEUE_SETTINGS_UNSET,
	};
	p->operator_asked = true;
	link_send(&p->operator, &m, NULL, 0);
}

static void operator_frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct pauser *p = owner;
	struct scene *sc = p->operator.scene;
	char row[sizeof p->row] = "";
	(void)f;
	if (m->kind != FRAME_REPLY && m->kind != FRAME_ERROR)
		return;
	p->operator_asked = false;
	if (m->kind == FRAME_ERROR || m->reply.code != ERR_OK)
		return;
	if (m->reply.spec_count > 0) {
		const struct span line = msg_reply_spec(&m->reply, 0);
		(void)snprintf(row, sizeof row, "%.*s", (int)line.len, (const char *)line.data);
	}
	if (p->phase == PAUSING || p->phase == RESUMING) {
		p->phase = p->phase == PAUSING ? DRAINING : SERVED;
		p->row[0] = 0;
	} else if (p->phase == DRAINING && strstr(row, " paused ")) {
		p->phase = PAUSED;
		p->restarts = sc->restarts;
		memcpy(p->row, row, sizeof row);
	} else if (p->phase == DRAINING ? !strstr(row, " draining ") : strcmp(row, p->row) != 0) {
		scene_violate(sc, "N1: the move is listed as \"%.100s\", after \"%.100s\" in phase %d", row, p->row, (int)p->phase);
	} else if (p->phase == PAUSED && sc->restarts > p->restarts) {
		p->restarts = sc->restarts;
		p->awaits_restart = false;
		scene_mark(sc, MARK_PAUSE_OVER_RESTART);
	}
}

static void client_acts(struct pauser *p)
{
	static const uint32_t size = 1;
	const struct span payload = span_str("x");
	struct buf head = { NULL, 0, 0 };
	struct msg m = { .kind = p->counts ? FRAME_REQUEST : FRAME_SUBMIT };
	task_head_encode(&head, &(struct task_head){ .type = span_str(QUEUE), .delay_ms = p->delay_ms });
	if (p->counts)
		m.request = (struct msg_request){ .verb = VERB_QUEUE_SHOW, .name = span_str(QUEUE), .settings = QUEUE_SETTINGS_UNSET };
	else
		m.submit = (struct msg_submit){ .producer = p->producer, .first_seq = p->seq, .resolved_below = p->seq, .head = buf_span(&head),
						.sizes = { &size, 1 } };
	p->client_asked = true;
	p->sent_in_pause = p->phase == PAUSED;
	link_send(&p->client, &m, &payload, p->counts ? 0 : 1);
	buf_free(&head);
}

static void client_frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct pauser *p = owner;
	struct scene *sc = p->client.scene;
	struct queue_info info = { .ready = 0 };
	(void)f;
	if (m->kind == FRAME_CONFIRMS && !p->counts && m->confirms.runs[0].first_seq == p->seq) {
		if (p->sent_in_pause && m->confirms.runs[0].code == ERR_OK)
			scene_violate(sc, "N2: task %llu was confirmed in a paused namespace", (unsigned long long)m->confirms.runs[0].first_task);

		/* A full disk also refuses the repeat of a task that is stored, so only a confirm ends the doubt. */
		if (p->in_doubt && m->confirms.runs[0].code == ERR_DISK_FULL) {
			p->client_asked = false;
			return;
		}

		p->confirmed += m->confirms.runs[0].code == ERR_OK;
		p->in_doubt = false;
		p->seq++;
		p->delay_ms = (uint32_t)sim_rand_below(sc->world, DELAY_MS_MAX);
		p->counts = true;
		p->client_asked = p->all_ready = false;
	} else if (m->kind == FRAME_REPLY && p->counts) {
		if (m->reply.queue_count > 0)
			msg_reply_queue(&m->reply, 0, &info);
		const uint64_t waiting = info.ready + info.scheduled;
		if (waiting != p->confirmed)
			scene_violate(sc, "N3: %llu tasks were confirmed, but the queue has %llu", (unsigned long long)p->confirmed,
				      (unsigned long long)waiting);
		p->counts = sc->stop_submitting;
		p->all_ready = p->counts && info.scheduled == 0;
		p->client_asked = false;
	}
}

static bool pauser_idle(void *state)
{
	const struct pauser *p = state;
	return p->phase == SERVED && p->all_ready;
}

static void act(void *ctx)
{
	struct pauser *p = ctx;
	if (pauser_idle(p))
		return;
	sim_after(p->client.scene->world, ACT_MS * SIM_MS, act, p);
	if (p->operator.welcome && !p->operator_asked)
		operator_acts(p);
	if (p->client.welcome && !p->client_asked)
		client_acts(p);
}

static void operator_down(void *owner)
{
	((struct pauser *)owner)->operator_asked = false;
}

static void client_down(void *owner)
{
	struct pauser *p = owner;
	p->in_doubt = p->in_doubt || (p->client_asked && !p->counts);
	p->client_asked = false;
}

static void up(void *owner, bool resumed)
{
	(void)owner;
	(void)resumed;
}

static void *pauser_open(struct scene *scene)
{
	struct pauser *p = calloc(1, sizeof *p);
	ENSURE(p);
	*p = (struct pauser){ .operator = { .up = up, .down = operator_down, .frame = operator_frame }, .producer = sim_rand(scene->world) | 1,
			      .client = { .up = up, .down = client_down, .frame = client_frame, .vnet = VNET }, .seq = 1 };
	p->awaits_restart = p->producer & 2;
	link_open(&p->operator, scene, "pauser", p);
	link_open(&p->client, scene, "paused", p);
	act(p);
	return p;
}

static const char *pauser_waits(void *state)
{
	return ((const struct pauser *)state)->phase == SERVED ? "for its delayed tasks" : "for a pause or a resume";
}

const struct workload workload_pauses = { "pauses", pauser_open, pauser_idle, pauser_waits };
