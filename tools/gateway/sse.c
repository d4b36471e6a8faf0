/* tools/gateway/sse.c: Server-Sent Events.
 *
 * 1. Data is JSON on one line, in ASCII: nothing that a user wrote can end a frame.
 * 2. While the reader lags, the broker is not read. So the broker decides what waits and what is dropped.
 * 3. Only browsers get `retry:` and the events "heartbeat" and "gap". Other clients may take every event for data.
 * 4. A browser always has an event id, so that its Last-Event-ID shows that it has reconnected. */
#include "visit.h"

enum { BACKLOG_BYTES = 256 << 10, KEEP_ALIVE_MS = 15000, HEARTBEAT_MS = 10000, RETRY_MS = 1000 };

#define OPEN_ID "open"

static bool is_of_browser(const struct request *r)
{
	const char *agent = request_header(r, "User-Agent");
	bool stream = r->route && r->route->answers && strcmp(r->route->answers, TYPE_EVENTS) == 0;
	return stream && header_names(r, "Accept", TYPE_EVENTS) && agent && strncmp(agent, "Mozilla/", 8) == 0;
}

const char *sse_last_id(const struct request *r)
{
	const char *last = request_header(r, "Last-Event-ID");
	return last && strcmp(last, OPEN_ID) != 0 ? last : NULL;
}

bool sse_postpone(struct request *r, int status, const json_t *error)
{
	if (!status_is_temporary(status) || r->status || !is_of_browser(r))
		return false;
	char *data = json_dumps(error, JSON_COMPACT | JSON_ENSURE_ASCII), *text;
	ENSURE(data && asprintf(&text, "retry: %u\nevent: failure\ndata: %s\n\n", r->retry_ms + RETRY_MS, data) > 0);
	request_answer(r, 200, TYPE_EVENTS, span_str(text));
	free(text);
	free(data);
	return true;
}

static void put(struct visit *v, const char *text)
{
	request_write(v->r, span_str(text));
	if (!v->browser) /* a page gets its heartbeats also between other events */
		v->written_ms = v->r->g->now_ms;
}

static void send_gap(struct visit *v)
{
	const char *text = v->r->names[0] ? "progress, log lines and states may be missing; yields are complete" : "events may be missing";
	sse_send(v, "gap", -1, json_pack("{ss}", "text", text));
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
	v->expects = false;
	v->r->drained = on_drained;
	request_add_header(v->r, "Cache-Control", "no-store");
	request_add_header(v->r, "X-Accel-Buffering", "no");
	request_stream(v->r, 200, TYPE_EVENTS, SIZE_UNKNOWN);
	put(v, ": open\n\n");
	v->browser = is_of_browser(v->r);
	if (!v->browser)
		return;
	char head[64];
	bool again = request_header(v->r, "Last-Event-ID");
	(void)snprintf(head, sizeof head, "retry: %d\n%s\n", RETRY_MS, again ? "" : "id: " OPEN_ID "\n");
	put(v, head);
	v->sessions = v->r->client->sessions;
	if (again)
		send_gap(v);
}

void sse_send(struct visit *v, const char *name, int64_t id, json_t *data)
{
	char line[64], *text = json_dumps(data, JSON_COMPACT | JSON_ENSURE_ASCII | JSON_REAL_PRECISION(13));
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
	struct client *c = v->r->client;
	int64_t quiet_ms = v->r->g->now_ms - v->written_ms;
	if (!v->browser && quiet_ms >= KEEP_ALIVE_MS)
		put(v, ":\n\n");
	if (v->browser && v->sessions != c->sessions) {
		v->sessions = c->sessions;
		send_gap(v);
	}
	if (v->browser && quiet_ms >= HEARTBEAT_MS) {
		v->written_ms = v->r->g->now_ms;
		sse_send(v, "heartbeat", -1, json_pack("{sisb}", "every_ms", HEARTBEAT_MS, "broker", client_answers(c)));
	}
}
