/* tools/gateway/request.c: a request from its head to its handler.
 *
 * 1. Guard, route and client come before the body: a stranger's body is never kept, unless it is small.
 * 2. The time limit runs while the caller is waited for, not while it waits.
 * 3. libmicrohttpd drops a request when it reads the sender's end, and reads whenever it goes on where it was reading. So it is not
 *    suspended on the last bytes of a body, nor in the first call behind them. */
#include "clients.h"
#include "guard.h"
#include "meter.h"
#include "peer.h"
#include "route.h"
#include "tools/gateway/api/lease.h"
#include "tools/gateway/rxon/rxon.h"
#include "tools/cmd/progress.h"

enum { PROGRESS_BYTES = 16 << 10 /* so much of a body earns its sender new patience */, SMALL_BYTES = 64 << 10, FREE_BYTES = 4 << 10 };

void secret_free(struct buf *secret)
{
	if (secret->data)
		explicit_bzero(secret->data, secret->cap);
	buf_free(secret);
}

bool request_is_poll(const struct request *r)
{
	return r->route && strncmp(r->route->path, "/_worker", 8) == 0 && strcmp(r->route->method, "GET") == 0;
}

bool request_ends_with_input(const struct request *r)
{
	return request_is_poll(r) || (r->route && (r->route->handle == rxon_call || r->route->handle == take_post));
}

void request_hold(struct request *r) { r->holds++; }

void request_release(struct request *r)
{
	if (--r->holds > 0)
		return;
	if (r->client)
		client_release(r->client);
	for (int i = 0; i < PATH_NAMES; i++)
		free(r->names[i]);
	source_give_bytes(r->source, r->charged);
	source_release(r->source, 0);
	secret_free(&r->own_token);
	buf_free(&r->tail);
	buf_free(&r->body);
	buf_free(&r->headers);
	buf_free(&r->out);
	free(r);
}

void request_over(struct peer *p, bool sent)
{
	struct request *r = p->request;
	if (!r)
		return;
	chain_leave(&r->waiting);
	chain_leave(&r->of_client);
	if (r->borrows)
		source_return_socket(r->source);
	timer_stop(r->g, &r->deadline.timer);
	meter_request(r);
	p->request = NULL;
	r->peer = NULL;
	if (r->response)
		MHD_destroy_response(r->response);
	if (r->over)
		r->over(r, sent);
	if (r->of_login.in)
		r->token = "-";
	chain_leave(&r->of_login);
	request_release(r);
}

const char *request_header(const struct request *r, const char *name)
{
	return r->peer ? MHD_lookup_connection_value(r->peer->mhd, MHD_HEADER_KIND, name) : NULL;
}

struct pairs { bool (*each)(void *ctx, const char *name, const char *value); void *ctx; bool good; };

static enum MHD_Result each_pair(void *ctx, enum MHD_ValueKind kind, const char *raw_name, const char *raw_value)
{
	struct pairs *x = ctx;
	char *name = url_decode(span_str(raw_name)), *value = raw_value ? url_decode(span_str(raw_value)) : NULL;
	(void)kind;
	x->good = name && (value || !raw_value) && (!name[0] || x->each(x->ctx, name, value));
	free(name);
	free(value);
	return x->good ? MHD_YES : MHD_NO;
}

bool request_query(const struct request *r, bool (*each)(void *ctx, const char *name, const char *value), void *ctx)
{
	struct pairs x = { each, ctx, true };
	if (r->peer)
		(void)MHD_get_connection_values(r->peer->mhd, MHD_GET_ARGUMENT_KIND, each_pair, &x);
	return x.good;
}

json_t *request_json(struct request *r)
{
	json_error_t error;
	size_t mark = r->body.len >= 3 && memcmp(r->body.data, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
	json_t *body = json_loadb(r->body.len ? (const char *)r->body.data + mark : "", r->body.len - mark, JSON_ALLOW_NUL, &error);
	if (json_is_object(body))
		return body;
	if (body)
		request_refuse(r, 0, HLK_INVALID_INPUT, "the body is a list: expected a JSON object");
	else
		request_refuse(r, 0, HLK_INVALID_INPUT, "the body is not valid JSON: line %d, column %d: %s", error.line, error.column, error.text);
	json_decref(body);
	return NULL;
}

void request_read_on(struct request *r)
{
	if (!r->peer || r->read || r->status)
		return;
	r->full = false;
	peer_limit(r->peer, r->g->patience_ms);
	peer_resume(r->peer);
}

void request_go_on(struct request *r)
{
	chain_leave(&r->waiting);
	request_read_on(r);
}

static bool fits(struct request *r, uint64_t size)
{
	if (size > r->g->body_max && !(r->route->flags & ROUTE_PIECES))
		request_refuse(r, 0, HLK_TOO_BIG, "the body is larger than %llu bytes; see --body-max", (unsigned long long)r->g->body_max);
	else if (size > SMALL_BYTES && !(r->route->flags & ROUTE_CLIENT) && !r->route->token_header)
		request_refuse(r, 0, HLK_TOO_BIG, "%s takes a body of at most %d bytes", r->route->path, SMALL_BYTES);
	return r->status == 0;
}

/* Routes with clients of their own, too, where the broker may be open or the body large. */
static bool needs_client(const struct request *r)
{
	if ((!r->far || clients_know_closed(r->g)) && rxon_knows(r))
		return false;
	return (r->route->flags & ROUTE_CLIENT) || (r->route->token_header && (r->length > SMALL_BYTES || (r->far && !clients_know_closed(r->g))));
}

void request_has_credentials(struct request *r)
{
	chain_leave(&r->waiting);
	if (needs_client(r))
		client_for(r);
	if (!r->waiting.in)
		request_go_on(r);
	peer_idle(r->peer, !r->client || r->status);
}

void request_log_in_late(struct request *r)
{
	client_for(r);
	r->read = !r->waiting.in;
}

/* For what is in memory now, also of ROUTE_PIECES. */
static void charge(struct request *r)
{
	source_give_bytes(r->source, r->charged);
	r->charged = r->body.len > FREE_BYTES ? r->body.len : 0;
	if (!source_take_bytes(r->source, r->charged) && r->charged > 0 && !r->read)
		request_refuse(r, 0, HLK_RESOURCE_EXHAUSTED, "too many large bodies are being received at once; see --bodies-max");
}

static struct request *begin(struct peer *p, const char *method, const char *path)
{
	struct request *r = p->request = zeros_new(sizeof *r);
	*r = (struct request){ .g = p->g, .peer = p, .holds = 1, .token = "-", .begun_ns = clock_ns() };
	peer_limit(p, p->g->patience_ms);
	path = public_url_route(r, method, path);
	guard_request(r, method);
	if (peers_draining(r->g))
		request_refuse(r, 0, HLK_UNAVAILABLE, "the gateway is stopping");
	else if (!r->route)
		route_refuse(r, method, path);
	else if (fits(r, r->length == SIZE_UNKNOWN ? 0 : r->length) && !r->waiting.in && needs_client(r))
		client_for(r);
	deadline_start(r);
	peer_idle(p, !r->client || r->status);
	return r;
}

static size_t take(struct request *r, struct span bytes)
{
	size_t taken = r->piece ? r->piece(r, bytes) : bytes.len;
	if (!r->piece && fits(r, r->taken + taken))
		buf_append(&r->body, bytes.data, taken);
	charge(r);
	if (r->status && !r->piece) {
		buf_free(&r->body);
		charge(r);
	}
	if (r->status)
		return bytes.len;
	if ((r->taken + taken) / PROGRESS_BYTES > r->taken / PROGRESS_BYTES)
		peer_limit(r->peer, r->g->patience_ms);
	r->taken += taken;
	r->full = taken < bytes.len;
	return taken;
}

static enum MHD_Result rest(struct peer *p)
{
	if (p->ended || (p->half && request_ends_with_input(p->request)))
		return MHD_NO;
	peer_limit(p, 0);
	peer_suspend(p);
	return MHD_YES;
}

static enum MHD_Result rest_behind_body(struct request *r)
{
	if (r->rested || (r->route->token_header && !r->peer->half))
		return rest(r->peer);
	r->rested = true;
	peer_resume(r->peer);
	return MHD_YES;
}

static enum MHD_Result body_step(struct request *r, struct span bytes, size_t *left)
{
	*left = r->status ? 0 : r->waiting.in ? bytes.len : bytes.len - take(r, bytes);
	if (*left > 0 && r->taken + *left != r->length)
		return rest(r->peer);
	buf_append(&r->tail, bytes.data + bytes.len - *left, *left);
	*left = 0;
	return MHD_YES;
}

enum MHD_Result request_step(struct peer *p, const char *method, const char *path, struct span bytes, size_t *left)
{
	struct request *r = p->request;
	if (p->g->stopping)
		return MHD_NO;
	if (!r) { /* never suspended here: libmicrohttpd would repeat this call, or not, by its version */
		(void)begin(p, method, path);
		return MHD_YES;
	}
	if (!r->waiting.in && !r->status && !r->begun && (r->route->flags & ROUTE_PIECES)) {
		r->begun = true;
		r->route->handle(r);
	}
	if (bytes.len > 0)
		return body_step(r, bytes, left);
	if (r->lingers)
		return MHD_NO;
	if (r->tail.len > 0 && !r->status && !r->waiting.in && !r->full)
		buf_consume(&r->tail, take(r, buf_span(&r->tail)));
	if (!r->status && (r->waiting.in || r->tail.len > 0))
		return rest_behind_body(r);
	if (!r->read && !r->status) {
		r->read = true;
		peer_idle(p, false);
		if (r->piece)
			(void)r->piece(r, bytes);
		else if (!r->begun)
			r->route->handle(r);
		charge(r);
	}
	if (!r->response)
		return rest_behind_body(r);
	peer_limit(p, READER_MS);
	return MHD_queue_response(p->mhd, (unsigned)r->status, r->response);
}
