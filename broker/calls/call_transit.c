/* broker/calls/call_transit.c: see call_transit.h. */
#include "call_transit.h"

#include "broker/blobs/blob_service.h"

enum {
	MARKERS_MAX = 2,
	POLL_MAX_MS = 1000, /* between two looks whether a marker has returned */
};

void call_transit_begin(struct call_transit *t, uint64_t now_ms, uint32_t timeout_ms, uint8_t kind, struct span request)
{
	t->since_ms = now_ms;
	t->timeout_ms = timeout_ms;
	if (kind == PAYLOAD_BLOB && request.len >= sizeof t->blob)
		memcpy(&t->blob, request.data, sizeof t->blob);
}

static void restart(struct call_transit *t, uint64_t at_ms)
{
	if (at_ms < t->since_ms)
		return;

	t->since_ms = at_ms;
	t->marker_ms = t->markers = 0;
}

void call_transit_announced(struct call_transit *t, uint64_t now_ms)
{
	t->announced_ms = now_ms;
}

static void follow_blobs(struct call_transit *t, const struct session *worker)
{
	const struct worker_link *link = &worker->errands->link;
	if (t->announced_ms != 0)
		restart(t, MAX_OF(t->announced_ms, MAX_OF(link->moved_ms, link->chunk_ms)));
	if (t->blob == 0)
		return;

	const struct blob_progress read = blob_read_progress(worker, span_of(&t->blob, sizeof t->blob));
	if (read.offset > t->furthest) { /* so other calls with the same payload do not keep this one for ever */
		t->furthest = read.offset;
		restart(t, read.at_ms);
	}
}

/* The calls that are due together share one. Returns its echo. */
static uint64_t send_marker(struct session *worker)
{
	struct worker_link *link = &errands_of(worker)->link;
	if (link->marker_ms != worker->shard->clock.now_ms)
		conn_ping(worker->conn);
	return link->marker_ms = worker->shard->clock.now_ms;
}

uint64_t call_transit_left_ms(struct call_transit *t, struct session *worker)
{
	if (t->timeout_ms == 0 || !worker->conn)
		return 0;

	follow_blobs(t, worker);

	const struct worker_link link = worker->errands->link;
	const uint64_t now_ms = worker->shard->clock.now_ms;
	const bool is_due = now_ms >= t->since_ms + t->timeout_ms;
	if (is_due && t->marker_ms == 0 && link.moved_ms > t->since_ms) {
		t->markers++;
		t->marker_ms = send_marker(worker);
	}

	if (t->marker_ms != 0) {
		const bool has_returned = link.echo_ms >= t->marker_ms;
		if (has_returned && t->markers == MARKERS_MAX)
			return 0;
		t->since_ms = MAX_OF(t->since_ms, link.moved_ms);
		t->marker_ms = has_returned ? 0 : t->marker_ms;
	}

	const uint64_t left_ms = MAX_OF(t->since_ms + t->timeout_ms, now_ms) - now_ms;
	return t->marker_ms == 0 ? left_ms : MIN_OF(left_ms, MIN_OF((uint64_t)t->timeout_ms / 8 + 1, (uint64_t)POLL_MAX_MS));
}
