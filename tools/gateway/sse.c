/* tools/gateway/sse.c: Server-Sent Events.
 *
 * 1. Data is JSON on one line, in ASCII: nothing that a user wrote can end a frame.
 * 2. While the reader lags, the broker is not read. So the broker decides what waits and what is dropped. */
#include "visit.h"

enum { BACKLOG_BYTES = 256 << 10, KEEP_ALIVE_MS = 15000 };

static void put(struct visit *v, const char *text)
{
	request_write(v->r, span_str(text));
	v->written_ms = v->r->g->now_ms;
}

static void on_drained(struct request *r)
{
	struct visit *v = r->ctx;
	if (v->stalled)
		hlk_pause_reading(v->hlk, false);
	v->stalled = false;
}

void sse_begin(struct visit *v)
{
	if (v->r->status)
		return;
	v->events = true;
	v->due_ms = 0;
	v->r->drained = on_drained;
	request_add_header(v->r, "Cache-Control", "no-store");
	request_add_header(v->r, "X-Accel-Buffering", "no");
	request_stream(v->r, 200, TYPE_EVENTS, SIZE_UNKNOWN);
	put(v, ": open\n\n");
}

void sse_send(struct visit *v, const char *name, int64_t id, json_t *data)
{
	char line[64], *text = json_dumps(data, JSON_COMPACT | JSON_ENSURE_ASCII | JSON_REAL_PRECISION(9));
	ENSURE(text != NULL && v->alone);
	sse_begin(v);
	if (name && snprintf(line, sizeof line, "event: %s\n", name) > 0)
		put(v, line);
	if (id >= 0 && snprintf(line, sizeof line, "id: %lld\n", (long long)id) > 0)
		put(v, line);
	put(v, "data: ");
	put(v, text);
	put(v, "\n\n");
	free(text);
	json_decref(data);
	if (!v->stalled && request_backlog(v->r) > BACKLOG_BYTES) {
		v->stalled = true;
		hlk_pause_reading(v->hlk, true);
	}
}

void sse_keep_alive(struct visit *v)
{
	if (v->r->g->now_ms - v->written_ms >= KEEP_ALIVE_MS)
		put(v, ":\n\n");
}
