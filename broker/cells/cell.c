/* broker/cells/cell.c: pauses namespaces, and applies a change of ownership to queues, schedules and sessions. See cell.h. */
#include "cell.h"

#include "broker/history/history.h"
#include "broker/session/feature.h"
#include "broker/session/permit.h"
#include "broker/tasks/edit/freeze.h"

enum { LOOK_MS = 50, PIECE_BYTES = 256 << 10 /* of the log, for one piece of work */ };

static uint8_t freeze_of(void *ctx, struct span vnet)
{
	const enum vnet_service service = cells_service(ctx, vnet, NULL);
	return service == SERVICE_FULL ? FREEZE_NONE : service == SERVICE_DRAINING ? FREEZE_DRAINING : FREEZE_ALL;
}

static bool holds_schedule(void *ctx, struct span name)
{
	return cells_refuse(ctx, vnet_of(name), NULL);
}

static void update_session(struct shard *s, struct session *session)
{
	char text[CELL_TEXT];
	const enum vnet_service service = cells_service(s->state.cells, span_str(session->vnet), text);
	const bool was_evicted = session->evicted;
	if (session->features & FEATURE_THIS_NODE)
		return;
	if (service < SERVICE_PAUSED)
		session->visitor = session->evicted = false;
	else if (!session->visitor)
		permit_evict(session, text);
	if (!session->conn && (was_evicted || session->evicted)) {
		struct errands *er = errands_of(session);
		er->grace_at_ms = service == SERVICE_PAUSED && !session->visitor ? UINT64_MAX / 2 : s->clock.now_ms + s->config.grace_ms;
		timer_set(s, &er->grace, s->clock.now_ms + s->config.grace_ms);
	}
}

static void update(struct shard *s)
{
	tasks_freeze(s->tasks, freeze_of, s->state.cells, s->clock.wall_ms);
	schedules_hold(s->state.schedules, holds_schedule, s->state.cells);
	for (uint32_t i = 0; i < s->sessions.slot_count; i++)
		if (s->sessions.slots[i])
			update_session(s, s->sessions.slots[i]);
}

static bool is_drained(const struct shard *s, const struct vnet_move *m)
{
	/* Also after the time for draining: the pause must log every lease, and some are not known yet. */
	if (tasks_awaits_claims_in(s->tasks, span_str(m->vnet)))
		return false;
	return s->clock.wall_ms >= m->drain_until_ms || tasks_leased_in(s->tasks, span_str(m->vnet)) == 0;
}

/* One namespace is closed at a time. Returns false if none is draining. */
static bool pause_drained(struct shard *s)
{
	struct cells *cells = s->state.cells;
	bool draining = false;
	for (uint32_t i = 0; i < cells->count && !cells->closing[0]; i++) {
		const struct vnet_move *m = &cells->moves[i];
		draining = draining || m->state == VNET_DRAINING;
		if (m->state == VNET_DRAINING && is_drained(s, m)) {
			memcpy(cells->closing, m->vnet, sizeof cells->closing);
			update(s);
		}
	}
	if (!cells->closing[0] || !tasks_note_frozen(s->tasks, s->log, s->clock.wall_ms))
		return draining || cells->closing[0];
	struct vnet_move pause = *cells_find(cells, span_str(cells->closing));
	s->io->v->random(s->io, &pause.pause, sizeof pause.pause);
	pause.pause |= 1;
	s->cell->waits = cells_propose(s->log, CELL_OP_PAUSE, &pause);
	return true;
}

static void cell_due(struct shard *s)
{
	struct cell_work *w = s->cell;
	if (w->due_ms > s->clock.now_ms)
		return;
	w->due_ms = UINT64_MAX;
	if (s->state.cells->count == 0 || w->waits || w->requests > 0 || s->stop.stage != STOP_NOT)
		return;
	const struct vnet_move *dropping = cells_dropping(s->state.cells);
	const bool has_room = log_append_room(s->log) >= MIN_OF((size_t)PIECE_BYTES, s->config.batch_bytes / 2);
	const bool draining = has_room && pause_drained(s);
	uint64_t wait_ms = LOOK_MS;
	if (dropping && has_room && !w->waits && !history_is_behind(s->history) && !tasks_queue_leaving(s->tasks, 0)) {
		const struct vnet_move move = *dropping;
		const enum drop_result result = drop_next(s, &w->drop, &move);
		if (result == DROP_PROPOSED || result == DROP_DONE)
			w->waits = cells_propose(s->log, result == DROP_DONE ? CELL_OP_DROPPED : CELL_OP_MARK, &move);
		wait_ms = result == DROP_SEARCHING ? 1 : LOOK_MS;
	}
	if (w->waits)
		hold_urgent(s);
	else if (draining || dropping || !has_room)
		w->due_ms = s->clock.now_ms + wait_ms;
}

__attribute__((noinline)) static void cell_changed(struct shard *s, const struct log_record *record, const struct applied *applied)
{
	static const char *const events[CELL_OP_MARK + 1] = {
		[CELL_OP_DRAIN] = "draining", [CELL_OP_PAUSE] = "paused", [CELL_OP_RESUME] = "resumed", [CELL_OP_HAND_OVER] = "moved",
		[CELL_OP_ACTIVATE] = "arrived", [CELL_OP_RELEASE] = "dropping", [CELL_OP_DROPPED] = "dropped",
	};
	struct cells *cells = s->state.cells;
	struct rec_cell rec;
	memcpy(&rec, record->body.data, sizeof rec);
	s->cell->waits = s->cell->waits && applied->origin != APPLIED_INTERNAL;
	s->cell->requests -= s->cell->requests > 0 && applied->origin == APPLIED_ADMIN;
	s->cell->due_ms = 0;
	if (applied->affected == 0)
		return;
	if (strcmp(cells->closing, rec.move.vnet) == 0)
		cells->closing[0] = 0;
	if (rec.op == CELL_OP_DROPPED || rec.op == CELL_OP_RELEASE) /* another move may be the first to drop now */
		s->cell->drop = (struct drop){ .step = 0 };
	shard_note(s, SHARD_INFO, "cell", events[rec.op], "namespace=%s", rec.move.vnet);
	update(s);
}

static void cell_applied(struct shard *s, const struct log_record *record, const struct applied *applied)
{
	if (record->kind == REC_CELL)
		cell_changed(s, record, applied);
}

static uint64_t cell_next_ms(const struct shard *s)
{
	return s->cell->due_ms;
}

static void cell_open(struct shard *s)
{
	s->cell = zalloc(sizeof *s->cell);
}

static enum err cell_begin(struct shard *s, char text[256])
{
	text[0] = 0;
	update(s);
	return ERR_OK;
}

static void cell_close(struct shard *s)
{
	free(s->cell);
	s->cell = NULL;
}

/* The source is done once it has released the namespace. A copy serves its other namespaces only after its cleanup. */
static bool is_unfinished(const struct vnet_move *m)
{
	return m->state == VNET_MOVED ? m->cleanup == CLEANUP_KEPT : m->cleanup != CLEANUP_DROPPED;
}

static void cell_figures(struct shard *s, struct figures *out)
{
	const struct cells *cells = s->state.cells;
	uint32_t counts[VNET_ARRIVED + 1] = { 0 };
	for (uint32_t i = 0; i < cells->count; i++)
		counts[cells->moves[i].state] += is_unfinished(&cells->moves[i]);

	figure(out, "moves_draining", counts[VNET_DRAINING]);
	figure(out, "moves_paused", counts[VNET_PAUSED]);
	figure(out, "moves_moved", counts[VNET_MOVED]);
	figure(out, "moves_arriving", counts[VNET_ARRIVING]);
	figure(out, "moves_arrived", counts[VNET_ARRIVED]);
}

const struct feature cell_feature = {
	.name = "cell", .open = cell_open, .begin = cell_begin, .close = cell_close, .due = cell_due, .next_ms = cell_next_ms,
	.applied = cell_applied, .figures = cell_figures,
};
