/* broker/calls/call_transit.c: see call_transit.h. */
#include "call_transit.h"

#include "broker/blobs/blob_service.h"
#include "call_answer.h"
#include "wire/msg/receipt.h"

enum {
	LOOK_DIVISOR = 8,  /* of the timeout. Most calls have ended by then, and need no marker */
	POLL_MAX_MS = 250, /* between two looks whether the second marker has returned */
	VISIT_GAP_MS = 50, /* between two visits of a worker's calls, however many receipts it sends */
	CALLS_PER_LOOK = 16,
};

static void tell_caller_once(struct live_call *call)
{
	if (!call->transit.is_told)
		call_tell_in_transit(call);
	call->transit.is_told = true;
}

static uint64_t next_look_ms(const struct live_call *call)
{
	return MIN_OF(call->deadline_ms, call->caller->shard->clock.now_ms + call->transit.timeout_ms / LOOK_DIVISOR + 1);
}

void call_transit_begin(struct shard *s, struct live_call *call, uint32_t timeout_ms, uint8_t kind, struct span request)
{
	struct call_transit *t = &call->transit;
	t->since_ms = s->clock.now_ms;
	t->timeout_ms = timeout_ms;
	timer_set(s, &call->timer, next_look_ms(call));

	if (kind == PAYLOAD_BLOB && request.len >= sizeof t->blob) {
		memcpy(&t->blob, request.data, sizeof t->blob);
		tell_caller_once(call);
	}
}

void call_transit_announced(struct live_call *call)
{
	call->transit.announced_ms = call->caller->shard->clock.now_ms;
	tell_caller_once(call);
}

/* The worker of a call whose deadline can be extended, or NULL. */
static struct session *worker_of(const struct live_call *call)
{
	struct session *worker = call->holder ? call->holder->session : NULL;
	return call->transit.timeout_ms != 0 && worker && worker->conn ? worker : NULL;
}

/* A download that begins after this marker cannot be taken for the request. */
static void mark_request(struct call_transit *t, struct session *worker)
{
	if (t->request_marker_ms == 0 && worker->features & FEATURE_RECEIPTS)
		t->request_marker_ms = conn_send_marker(worker->conn);
}

uint64_t call_transit_look(struct live_call *call)
{
	struct session *worker = worker_of(call);
	if (worker)
		mark_request(&call->transit, worker);

	const bool awaits_worker = !worker && call->transit.timeout_ms != 0;
	return awaits_worker ? next_look_ms(call) : call->deadline_ms;
}

static void restart(struct call_transit *t, uint64_t at_ms)
{
	if (at_ms < t->since_ms)
		return;

	t->since_ms = at_ms;
	t->answer_marker_ms = 0;
}

/* Only a new furthest point counts, so that other calls with the same payload do not keep this one for ever. */
static void follow_read(struct call_transit *t, struct blob_progress read)
{
	if (read.offset <= t->furthest)
		return;

	t->furthest = read.offset;
	t->request_marker_ms = 0; /* the chunks are behind it */
	restart(t, read.at_ms);
}

static uint64_t last_movement_ms(const struct worker_link *link)
{
	return MAX_OF(link->moved_ms[LINK_UP], link->moved_ms[LINK_DOWN]);
}

static void follow_blobs(struct call_transit *t, const struct session *worker)
{
	const struct worker_link *link = &worker->errands->link;
	if (t->announced_ms != 0)
		restart(t, MAX_OF(t->announced_ms, MAX_OF(last_movement_ms(link), link->chunk_ms)));
	if (t->blob != 0)
		follow_read(t, blob_read_progress(worker, span_of(&t->blob, sizeof t->blob)));
}

static void follow_ended_read(struct shard *s, struct live_call *call, uint64_t offset)
{
	follow_read(&call->transit, (struct blob_progress){ offset, s->clock.now_ms });
	timer_sooner(s, &call->timer, next_look_ms(call)); /* for the marker, if no receipt comes */
}

void call_transit_blob_read(struct session *worker, const uint8_t *digest, uint64_t offset)
{
	shard_looks(worker->shard, worker->calls_in_work / CALLS_PER_LOOK);
	for (const struct dir_entry *e = worker->calls_in_work > 0 ? worker->entries : NULL; e; e = e->session_next)
		for (struct live_call *call = e->calls; call; call = call->next)
			if (call->transit.blob != 0 && memcmp(digest, &call->transit.blob, sizeof call->transit.blob) == 0)
				follow_ended_read(worker->shard, call, offset);
}

static void follow_movement(struct live_call *call, struct session *worker, enum link_direction direction)
{
	struct call_transit *t = &call->transit;
	if (direction == LINK_DOWN) {
		follow_blobs(t, worker);
		mark_request(t, worker);

		const bool has_arrived = worker->errands->link.echo_ms >= t->request_marker_ms;
		if (has_arrived)
			return;
		restart(t, worker->shard->clock.now_ms);
	}
	tell_caller_once(call);
}

void call_transit_moved(struct session *worker, enum link_direction direction)
{
	const uint64_t now_ms = worker->shard->clock.now_ms;
	if (worker->calls_in_work == 0)
		return;

	struct worker_link *link = &errands_of(worker)->link;
	if (now_ms < link->moved_ms[direction] + VISIT_GAP_MS)
		return;

	link->moved_ms[direction] = now_ms;
	for (const struct dir_entry *e = worker->entries; e; e = e->session_next)
		for (struct live_call *call = e->calls; call; call = call->next)
			if (worker_of(call))
				follow_movement(call, worker, direction);
}

uint64_t call_transit_left_ms(struct live_call *call)
{
	struct call_transit *t = &call->transit;
	struct session *worker = worker_of(call);
	if (!worker)
		return 0;

	follow_blobs(t, worker);

	const struct worker_link link = worker->errands->link;
	const uint64_t now_ms = worker->shard->clock.now_ms;
	const bool is_due = now_ms >= t->since_ms + t->timeout_ms;
	if (is_due && t->answer_marker_ms == 0 && link.moved_ms[LINK_UP] > t->since_ms)
		t->answer_marker_ms = conn_send_marker(worker->conn);

	if (t->answer_marker_ms != 0) {
		const bool has_returned = link.echo_ms >= t->answer_marker_ms;
		if (has_returned)
			return 0;
		t->since_ms = MAX_OF(t->since_ms, last_movement_ms(&link));
	}

	const uint64_t left_ms = MAX_OF(t->since_ms + t->timeout_ms, now_ms) - now_ms;
	return t->answer_marker_ms == 0 ? left_ms : MIN_OF(left_ms, (uint64_t)POLL_MAX_MS);
}
