/* tools/gateway/answer.c: answers: whole, in pieces, and refusals.
 *
 * libmicrohttpd cannot answer in the middle of a body. Such an answer is written here, and the rest of the body is read and dropped for a
 * moment: a reset would take the answer from a sender that reads only when it has sent all. */
#include <stdarg.h>

#include "peer.h"
#include "route.h"
#include "tools/cmd/output/json_text.h"
#include "visit.h"
#include "wire/base/err.h"
#include "ws.h"

enum { LINGER_MS = 10000, PIECE_BYTES = 16 << 10 };

void request_add_header(struct request *r, const char *name, const char *format, ...)
{
	va_list list;
	char *value;
	va_start(list, format);
	int size = vasprintf(&value, format, list);
	va_end(list);
	ENSURE(size >= 0);
	for (int i = 0; i < size; i++)
		if ((uint8_t)value[i] < ' ' || value[i] == 127)
			value[i] = ' ';
	buf_append(&r->headers, name, strlen(name) + 1);
	buf_append(&r->headers, value, (size_t)size + 1);
	free(value);
}

static const char *next_word(const struct buf *words, size_t *at)
{
	const char *word = (const char *)words->data + *at;
	*at += strlen(word) + 1;
	return word;
}

static void last_words(int fd, int status, const struct buf *headers, struct span body)
{
	char *text = NULL;
	size_t size = 0;
	FILE *out = open_memstream(&text, &size);
	ENSURE(out != NULL);
	(void)fprintf(out, "HTTP/1.1 %d %s\r\nConnection: close\r\nContent-Length: %zu\r\n", status,
		      MHD_get_reason_phrase_for((unsigned)status), body.len);
	for (size_t at = 0, i = 0; at < headers->len; i++)
		(void)fprintf(out, "%s%s", next_word(headers, &at), i % 2 ? "\r\n" : ": ");
	(void)fprintf(out, "\r\n%.*s", (int)body.len, body.len ? (const char *)body.data : "");
	ENSURE(fclose(out) == 0);
	(void)send(fd, text, size, MSG_NOSIGNAL);
	(void)shutdown(fd, SHUT_WR);
	free(text);
}

void request_respond(struct request *r, int status, struct MHD_Response *response)
{
	ENSURE(response != NULL && r->peer && !r->status);
	for (size_t at = 0; at < r->headers.len;) {
		const char *name = next_word(&r->headers, &at);
		(void)MHD_add_response_header(response, name, next_word(&r->headers, &at));
	}
	if ((peers_draining(r->g) || (r->proxied && peer_has_little_room(r->peer))) && status != 101)
		(void)MHD_add_response_header(response, "Connection", "close");
	r->status = status;
	r->response = response;
	if (r->peer->suspended)
		peer_resume(r->peer);
}

static bool may_answer(struct request *r, const char *type)
{
	if (!r->peer || r->status)
		return false;
	chain_leave(&r->waiting);
	if (type) {
		request_add_header(r, "Content-Type", "%s", type);
		request_add_header(r, "X-Content-Type-Options", "nosniff");
	}
	return true;
}

void request_answer(struct request *r, int status, const char *type, struct span body)
{
	if (!may_answer(r, type))
		return;
	if (r->read || r->length == 0 || r->tail.len > 0) {
		request_respond(r, status, MHD_create_response_from_buffer(body.len, (void *)(uintptr_t)body.data, MHD_RESPMEM_MUST_COPY));
		return;
	}
	r->status = status;
	r->lingers = true;
	last_words(r->peer->watch.fd, status, &r->headers, body);
	peer_idle(r->peer, true);
	peer_limit(r->peer, LINGER_MS);
	peer_resume(r->peer);
}

void request_answer_json(struct request *r, int status, json_t *document)
{
	struct buf text = { 0 };
	json_text_append(document, &text);
	buf_append(&text, "\n", 1);
	request_add_header(r, "Cache-Control", "no-store");
	if (!sse_postpone(r, status, document))
		request_answer(r, status, "application/json", buf_span(&text));
	buf_free(&text);
	json_decref(document);
}

void request_answer_json_from(struct request *r, struct MHD_Response *text)
{
	request_add_header(r, "Cache-Control", "no-store");
	if (may_answer(r, "application/json"))
		request_respond(r, 200, text);
	else
		MHD_destroy_response(text);
}

/* ---- refusals ---- */

int status_of(int code)
{
	switch (code) {
	case HLK_OK: return 200;
	case HLK_INVALID_INPUT: case HLK_MALFORMED: case HLK_SCHEMA_MISMATCH: case HLK_INTEGRITY_MISMATCH: return 400;
	case HLK_PERMISSION: case HLK_BLOCKED: return 403;
	case HLK_NOT_FOUND: return 404;
	case HLK_EXISTS: case HLK_WRONG_STATE: case HLK_INCOMPATIBLE: case HLK_AMBIGUOUS: return 409;
	case HLK_TOO_BIG: return 413;
	case HLK_QUEUE_FULL: case HLK_RESOURCE_EXHAUSTED: case HLK_AGAIN: return 429;
	case HLK_UNSUPPORTED: case HLK_DOES_NOT_UNDERSTAND: return 501;
	case HLK_NOT_DELIVERED: case HLK_UNAVAILABLE: case HLK_NETWORK: case HLK_CLOSED: return 503;
	case HLK_TIMEOUT: return 504;
	case HLK_DISK_FULL: return 507;
	default: return 502;
	}
}

void request_because(struct request *r, struct cause cause)
{
	cause_keep(&r->cause, cause);
}

json_t *request_error(const struct request *r, int code, const char *text)
{
	char words[768];
	(void)snprintf(words, sizeof words, "%s%s%s", text, r->doubt && r->doubt[0] ? "; " : "", r->doubt ? r->doubt : "");
	json_t *error = (r->route && r->route->error ? r->route->error : error_json)(code, words), *inner = json_object_get(error, "error");
	if (r->doubt)
		cli_set(json_is_object(inner) ? inner : error, "in_doubt", json_true());
	if (!r->route || !r->route->error) /* RXON has its own form of errors */
		error_set_cause(inner, cause_kept(&r->cause));
	return error;
}

void request_refuse(struct request *r, int status, int code, const char *format, ...)
{
	char text[512];
	va_list list;
	if (!r->peer || r->status)
		return;
	va_start(list, format);
	(void)vsnprintf(text, sizeof text, format, list);
	va_end(list);
	status = status ? status : status_of(code);
	if ((status == 429 || status == 503) && r->route && strcmp(r->route->path, "/_worker/tasks/result") == 0)
		peer_cut(r->peer); /* an RXON worker says its result again after a broken connection, but after no status */
	if (status == 401)
		request_add_header(r, "WWW-Authenticate", "Bearer");
	if (status_is_temporary(status))
		request_add_header(r, "Retry-After", "%u", r->retry_ms / 1000 + 1);
	request_answer_json(r, status, request_error(r, code, text));
}

void request_abort(struct request *r, int status, int code, const char *text)
{
	if (r->peer && r->peer->ws && !r->ends) {
		r->ends = true;
		ws_close(r->peer->ws, code == HLK_PERMISSION ? 1008 : 1001, text);
	} else if (r->streams && !r->ends) {
		request_end(r, false);
	}
	request_refuse(r, status, code, "%s", text);
}

void refuse_on(int fd, int status, int code, const char *text)
{
	uint8_t type[] = "Content-Type\0application/json";
	char body[512];
	json_t *error = error_json(code, text);
	size_t size = json_dumpb(error, body, sizeof body, JSON_COMPACT);
	ENSURE(size <= sizeof body);
	last_words(fd, status, &(struct buf){ .data = type, .len = sizeof type }, span_of(body, size));
	json_decref(error);
}

void request_late(struct peer *p)
{
	if (p->request && !p->request->status && !p->request->read) {
		request_refuse(p->request, 408, HLK_TIMEOUT, "timed out reading the request body; see --read-timeout");
		return;
	}
	if (p->request && p->request->status && !p->request->lingers && !p->ws && peer_is_reading(p)) {
		peer_limit(p, READER_MS);
		return;
	}
	if (!p->request && p->mhd && !p->served)
		refuse_on(p->watch.fd, 408, HLK_TIMEOUT, "timed out reading the request headers; see --read-timeout");
	peer_cut(p);
}

/* ---- in pieces ---- */

static ssize_t on_room(void *ctx, uint64_t at, char *to, size_t room)
{
	struct request *r = ctx;
	(void)at;
	if (request_backlog(r) == 0 && !r->ends && r->drained)
		r->drained(r);
	size_t size = MIN_OF(room, request_backlog(r));
	if (r->peer->ended)
		return MHD_CONTENT_READER_END_WITH_ERROR;
	if (size == 0 && r->ends)
		return MHD_CONTENT_READER_END_OF_STREAM;
	peer_limit(r->peer, size ? READER_MS : 0);
	if (size == 0) {
		peer_suspend(r->peer);
		return 0;
	}
	memcpy(to, r->out.data + r->out_from, size);
	r->out_from += size;
	if (r->out_from >= r->out.len / 2) {
		buf_consume(&r->out, r->out_from);
		r->out_from = 0;
	}
	return (ssize_t)size;
}

void request_stream(struct request *r, int status, const char *type, uint64_t size)
{
	if (!may_answer(r, type))
		return;
	r->streams = true;
	r->endless = size == SIZE_UNKNOWN;
	request_respond(r, status, MHD_create_response_from_callback(size, PIECE_BYTES, on_room, r, NULL));
	if (r->endless && r->peer->head) /* libmicrohttpd 0.9.75 would send the last chunk of a body */
		(void)MHD_set_response_options(r->response, MHD_RF_HTTP_VERSION_1_0_ONLY, MHD_RO_END);
}

void request_write(struct request *r, struct span bytes)
{
	if (!r->peer || r->ends)
		return;
	buf_append(&r->out, bytes.data, bytes.len);
	peer_resume(r->peer);
}

void request_end(struct request *r, bool whole)
{
	r->ends = true;
	if (r->peer && (r->streams || !r->status))
		(whole ? peer_resume : peer_cut)(r->peer);
}
