/* tools/gateway/visit.c: see visit.h. */
#include "visit.h"

#include <ctype.h>

#include "clientlib/client/blob_patient.h"
#include "guard.h"
#include "wire/base/limits.h"

enum { TICK_MS = 1000, FREE_BYTES = 4 << 10 };

void visit_release(struct visit *v)
{
	if (--v->holds > 0)
		return;
	query_free(&v->query);
	request_release(v->r);
	free(v);
}

bool visit_keep(struct visit *v, struct span bytes)
{
	struct request *r = v->r;
	uint64_t size = r->body.len + bytes.len, more = size - MIN_OF(size, r->charged + FREE_BYTES);
	r->charged += more; /* the source counts them even if they are too many, until the request ends */
	if (!source_take_bytes(r->source, more) && more > 0) {
		v->fail(v, HLK_RESOURCE_EXHAUSTED, "too many large bodies are being received at once");
		return false;
	}
	buf_append(&r->body, bytes.data, bytes.len);
	return true;
}

void visit_drop_body(struct visit *v)
{
	source_give_bytes(v->r->source, v->r->charged);
	v->r->charged = 0;
	buf_free(&v->r->body);
}

static void on_over(struct request *r, bool sent)
{
	struct visit *v = r->ctx;
	(void)sent;
	r->status = r->status ? r->status : -1; /* what `leave` cancels finds it closed */
	r->ends = true;
	if (v->withdraw)
		v->withdraw(v->hlk, v, HLK_CANCELLED, "the request has ended");
	if (v->leave)
		v->leave(v);
	v->hlk = NULL;
	timer_stop(r->g, &v->tick);
	client_release(r->client);
	r->client = NULL;
	visit_drop_body(v);
	outgoing_end(&v->window);
	visit_release(v);
}

static void give_up(struct request *r, int code, const char *text)
{
	struct visit *v = r->ctx;
	if (v->withdraw)
		v->withdraw(v->hlk, v, code, text); /* its callback answers */
	else
		v->fail(v, code, text);
}

static void on_tick(struct gateway *g, struct timer *t)
{
	struct visit *v = CONTAINER_OF(t, struct visit, tick);
	if (!visit_open(v))
		return;
	timer_set(g, t, MIN_OF(TICK_MS, g->cli->timeout_ms));
	uint64_t notices = blob_spill_notices(v->hlk);
	if (v->expects && notices != v->notices) /* its payload, or one ahead of it, is being copied between nodes */
		visit_expect(v);
	v->notices = notices;
	const bool is_timed = v->expects && (!v->at_desk || v->r->deadline.queued);
	const int64_t left_ms = is_timed ? transit_left_ms(v->hlk, &v->answer_timer) : INT64_MAX;
	const bool late = left_ms == 0;
	if (!late && left_ms < MIN_OF(TICK_MS, g->cli->timeout_ms))
		timer_set(g, t, left_ms);
	if (late && !hlk_connected(v->hlk))
		deadline_expire(v->r, HLK_UNAVAILABLE, "the broker is unreachable");
	else if (late)
		deadline_expire(v->r, HLK_TIMEOUT, "the broker did not reply in time");
	else if (v->events)
		sse_keep_alive(v);
}

void *visit_new(struct request *r, size_t size)
{
	struct visit *v = r->ctx = zeros_new(size);
	*v = (struct visit){ .r = r, .hlk = r->client->hlk, .holds = 1, .fail = visit_refuse, .tick.due = on_tick };
	request_hold(r);
	r->over = on_over;
	r->deadline.expire = give_up;
	r->deadline.lifted = true;
	timer_set(r->g, &v->tick, MIN_OF(TICK_MS, r->g->cli->timeout_ms));
	const char *encoding = request_header(r, "Content-Encoding");
	if (encoding && strcasecmp(encoding, "identity") != 0)
		request_refuse(r, 415, HLK_UNSUPPORTED, "Content-Encoding %.40s is not supported: the body becomes the payload unchanged", encoding);
	return !r->status && query_of(r, &v->query) ? v : NULL;
}

bool visit_began(struct visit *v, int code)
{
	if (code == HLK_OK) {
		v->holds++;
		return true;
	}

	const struct hlk_error *error = hlk_last_error(v->hlk);
	request_because(v->r, cause_named(error->reason, error->subject));
	v->fail(v, code, error->text);
	return false;
}

void visit_expect(struct visit *v)
{
	if (!v->hlk)
		return;

	v->expects = true;
	v->answer_timer = transit_timer_new(v->hlk, v->r->g->cli->timeout_ms);
}

bool visit_alone(struct visit *v)
{
	struct request *r = v->r;
	struct hlk_error error;
	if (v->alone || !guard_may_log_in(r))
		return v->alone;
	struct client *own = client_own(r->g, client_options_for(r), &error);
	if (!own) {
		v->fail(v, error.code, error.text);
		return false;
	}
	client_release(r->client);
	r->client = own;
	own->far = r->far;
	client_fit_route(own, r);
	chain_append(&own->requests, &r->of_client);
	v->hlk = own->hlk;
	if (v->expects) /* a timer belongs to one client */
		visit_expect(v);
	return v->alone = true;
}

bool header_names(const struct request *r, const char *header, const char *type)
{
	const char *value = request_header(r, header);
	return value && strcasestr(value, type);
}

json_t *visit_error(const struct visit *v, int code, struct span text)
{
	char words[512];
	text = text.len ? text : span_str(hlk_error_text(code));
	size_t size = MIN_OF(text.len, (size_t)400);
	while (size > 0 && size < text.len && (text.data[size] & 0xc0) == 0x80)
		size--;
	(void)snprintf(words, sizeof words, "%.*s", (int)size, (const char *)text.data);
	return request_error(v->r, code, words);
}

void visit_refuse_with(struct visit *v, int status, int code, json_t *error)
{
	status = status ? status : status_of(code);
	if (visit_open(v) && v->r->status) {
		if (v->events)
			sse_send(v, "failure", -1, json_incref(error));
		request_end(v->r, v->events);
	}
	if (status_is_temporary(status))
		request_add_header(v->r, "Retry-After", "1");
	request_answer_json(v->r, status, error);
}

void visit_refuse(struct visit *v, int code, const char *text) { visit_refuse_with(v, 0, code, visit_error(v, code, span_str(text))); }

void visit_refuse_as(struct visit *v, int code, const struct hlk_error *error)
{
	request_because(v->r, cause_named(error->reason, error->subject));
	visit_refuse(v, code, error->text);
}

void visit_bad_option(struct visit *v) { visit_refuse(v, HLK_INVALID_INPUT, v->query.args.error + strspn(v->query.args.error, "-")); }

void visit_locate(struct visit *v, const char *nouns, const char *name)
{
	char vnet[3 * LIMIT_NAME_BYTES + 1] = "", *to = vnet;
	for (const char *c = v->r->vnet; c && *c && to + 3 < vnet + sizeof vnet; c++)
		to += snprintf(to, 4, isalnum((uint8_t)*c) ? "%c" : "%%%02X", (uint8_t)*c);
	char prefix[PUBLIC_URL_BYTES];
	request_add_header(v->r, "Location", "%s/v1/%s/%s%s%s", public_url_prefix(v->r, prefix), nouns, name, vnet[0] ? "?vnet=" : "", vnet);
}
