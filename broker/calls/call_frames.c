/* broker/calls/call_frames.c: calls and reservations as a feature: their frames, and sessions that come and go. */
#include "binding.h"
#include "broker/session/feature.h"
#include "broker/session/memory.h"
#include "broker/session/permit.h"
#include "call.h"
#include "call_transit.h"

static enum err on_bind(const struct request *r)
{
	char why[256];
	if (!permit(r->c->session, ACCESS_CALL, r->msg->bind.service, why))
		return request_refuse(r, ERR_PERMISSION, why);
	const char *full = memory_refusal(r->c->s);
	if (full)
		return request_refuse_at(r, ERR_RESOURCE_EXHAUSTED, REFUSED_memory_cap, full);
	return binding_bind(r->c, &r->msg->bind, r->text);
}

static enum err on_unbind(const struct request *r)
{
	binding_unbind(r->c->session, r->msg->unbind.binding);
	return ERR_OK;
}

static enum err on_call(const struct request *r)
{
	const char *text;
	r->c->session->has_called = true;

	enum err e = r->c->traffic->items_done ? ERR_OK : memory_gate(r->c, &text);
	if (e != ERR_OK)
		return e == ERR_AGAIN ? e : request_refuse_at(r, e, REFUSED_memory_cap, text);
	return call_frame(r->c, &r->msg->call, r->frame->payload, r->text);
}

static enum err on_answer(const struct request *r)
{
	const struct msg_answer *m = &r->msg->answer;
	for (uint32_t i = 0; i < m->count; i++)
		if (m->items[i].payload >= PAYLOAD_KINDS) /* callers take it from us, whatever it is */
			return request_refuse(r, ERR_INVALID_INPUT, "ANSWER.items.payload: not one of its values");
	call_answers(r->c, &r->msg->answer, r->frame->payload);
	return ERR_OK;
}

static enum err on_call_cancel(const struct request *r)
{
	call_cancel(r->c, &r->msg->call_cancel);
	return ERR_OK;
}

static void calls_open_all(struct shard *s)
{
	s->calls = calls_new(s);
}

static void calls_close(struct shard *s)
{
	calls_free(s->calls);
	s->calls = NULL;
}

static void calls_end(struct session *session)
{
	calls_drop(session->shard, session);
	bindings_end(session);
	if (session->errands->session)
		errands_of(session)->link = (struct worker_link){ 0 };
}

static bool calls_judged(struct session *session)
{
	if ((session->always >> ACCESS_CALL & 1) != 0)
		return true;
	bindings_end_refused(session);
	calls_end_refused(session->shard, session);
	return true;
}

static void calls_room(struct conn *c)
{
	for (struct dir_entry *e = c->session ? c->session->entries : NULL; e; e = e->session_next)
		directory_room(e);
}

static void calls_entry_lost(struct dir_entry *entry, const char *why)
{
	calls_lost(entry->session->shard, entry, why);
}

static void calls_count(const struct shard *s, struct shard_counters *out)
{
	out->calls_open = calls_open(s->calls);
}

static const struct frame_row frames[] = {
	{ FRAME_CALL, on_call }, { FRAME_ANSWER, on_answer }, { FRAME_CALL_CANCEL, on_call_cancel },
	{ FRAME_BIND, on_bind }, { FRAME_UNBIND, on_unbind }, { 0, NULL },
};

const struct feature calls_feature = {
	.name = "calls", .frames = frames, .open = calls_open_all, .close = calls_close, .detached = calls_end, .ended = calls_end,
	.attached = bindings_notify_worker, .moved = call_transit_moved, .blob_read = call_transit_blob_read,
	.judged = calls_judged, .room = calls_room, .flush = call_encode, .entry_lost = calls_entry_lost, .count = calls_count,
};
