/* tools/gateway/api/api_live.c: what is not stored: events and calls. */
#include "tools/gateway/visit.h"
#include "clientlib/client/link.h"
#include "tools/cmd/commands.h"
#include "tools/cmd/message.h"
#include "tools/gateway/tracestate.h"

/* ---- publish ---- */

static void on_published(struct hlk *c, const struct hlk_published *p, void *ctx)
{
	struct visit *v = ctx;
	(void)c;
	v->withdraw = NULL;
	v->r->doubt = p->outcome_unknown ? "" : NULL;
	request_because(v->r, cause_named(p->reason, p->subject));
	if (p->code != HLK_OK)
		visit_refuse(v, p->code, p->text);
	else
		request_answer_json(v->r, 200, json_pack("{sssosisisi}", "status", p->status, "receivers", cli_integer(p->receivers),
							 "events", 1, "nobody", p->receivers == 0, "refused", 0));
	visit_release(v);
}

static void publish_send(struct visit *v, const struct hlk_payload *payload)
{
	struct args *args = &v->query.args;
	struct message_headers headers;
	struct hlk_error error;
	if (!message_headers_read(args, &headers)) {
		visit_bad_option(v);
		return;
	}
	const struct hlk_topic_options options = {
		.type = args->plain[0], .key = args_text(args, "key"), .retain = args_number(args, "retain"), .always = true,
		.headers = headers.at, .header_count = tracestate_append(v->r, headers.at, args->list_count),
		.fingerprint = args_number(args, "fingerprint"), .trace = request_header(v->r, "traceparent"),
	};
	struct hlk_topic *topic = hlk_topic_new(v->hlk, &options, &error);
	if (!topic) {
		visit_refuse(v, HLK_INVALID_INPUT, error.text);
	} else if (visit_began(v, hlk_publish_payload(v->hlk, topic, payload, on_published, v))) {
		v->r->doubt = OUTCOME_UNKNOWN_EVENT;
		v->withdraw = publish_withdraw;
	}
	visit_expect(v);
	hlk_topic_free(topic);
}

static void publish(struct request *r)
{
	struct visit *v = visit_new(r, sizeof *v);
	if (v)
		payload_receive(v, publish_send);
}

/* ---- events ---- */

struct listening { struct visit v; uint64_t left, dropped; uint32_t subscription, drops; };

static void on_event(struct hlk *c, const struct hlk_event *event, void *ctx)
{
	struct listening *l = ctx;
	if (!visit_open(&l->v))
		return;
	sse_send(&l->v, NULL, -1, message_event_json(c, event));
	if (l->left > 0 && --l->left == 0)
		request_end(l->v.r, true);
}

static void on_subscription(struct hlk *c, uint32_t id, int code, const struct hlk_subscription_counts *counts, void *ctx)
{
	struct listening *l = ctx;
	(void)id;
	if (!l->v.events)
		l->drops = link_drops(c);
	if (code != HLK_OK)
		visit_refuse_as(&l->v, code, hlk_last_error(c));
	else if (counts->dropped > l->dropped)
		sse_send(&l->v, "dropped", -1, json_pack("{so}", "dropped", cli_integer(counts->dropped - l->dropped)));
	else
		sse_begin(&l->v);
	l->dropped = counts->dropped;
}

/* What is published without a connection is lost uncounted. So the stream ends, and its reader knows. */
static void on_connection(struct client *c)
{
	struct visit *v = c->ctx;
	if (v->events && (c->refused || link_drops(c->hlk) != ((struct listening *)v)->drops))
		visit_refuse(v, c->refused ? c->refused : HLK_NETWORK, "the connection to the broker was lost: events may be missing");
}

static void events_leave(struct visit *v) { (void)hlk_unsubscribe(v->hlk, ((struct listening *)v)->subscription); }

static void events(struct request *r)
{
	struct listening *l = visit_new(r, sizeof *l);
	if (!l || !visit_alone(&l->v))
		return;
	const struct args *args = &l->v.query.args;
	const struct hlk_subscribe_options options = {
		.pattern = args_text(args, "type"), .retained = args_number(args, "retained"), .overflow = message_overflow(args),
		.descendants = args_number(args, "descendants"), .fingerprint = args_number(args, "fingerprint"),
		.queue_max = (uint32_t)args_number(args, "queue"), .event = on_event, .state = on_subscription, .ctx = l,
	};
	l->left = args_number(args, "count");
	l->v.leave = events_leave;
	r->client->ctx = l;
	r->client->changed = on_connection;
	visit_expect(&l->v);
	if (hlk_subscribe(l->v.hlk, &options, &l->subscription) != HLK_OK)
		request_refuse(r, 0, HLK_INVALID_INPUT, "invalid type \"%.80s\": expected a type, or PREFIX.* or * without descendants", options.pattern);
}

/* ---- call ---- */

struct asking { struct visit v; uint64_t number, bytes; json_t *all; bool parts; };

static void answer_give(struct asking *a, const struct hlk_answer *answer)
{
	struct visit *v = &a->v;
	bool one_of_all = a->all && (answer->address[0] || answer->more || a->bytes > 0);
	a->bytes += answer->size + 1;
	if (answer->code != HLK_OK && !one_of_all) {
		v->r->doubt = answer->outcome_unknown ? OUTCOME_UNKNOWN_CALL : NULL;
		request_because(v->r, cause_named(answer->reason, answer->subject));
		json_t *error = visit_error(v, answer->code, span_of(answer->data, answer->size));
		cli_set(json_object_get(error, "error"), "app_code", json_integer(answer->app_code));
		visit_refuse_with(v, 0, answer->code, error);
	} else if (a->parts) {
		sse_send(v, answer->more ? "part" : "answer", -1, message_answer_json(v->hlk, answer));
		if (!answer->more)
			request_end(v->r, true);
	} else if (!a->all) {
		payload_answer(v, answer->kind, span_of(answer->data, answer->size));
	} else if (a->bytes > v->r->g->body_max) {
		visit_refuse(v, HLK_TOO_BIG, "the replies together exceed --body-max; request them with Accept: " TYPE_EVENTS);
	} else {
		ENSURE(json_array_append_new(a->all, message_answer_json(v->hlk, answer)) == 0);
		if (!answer->more)
			request_answer_json(v->r, 200, json_incref(a->all));
	}
}

static void on_answer(struct hlk *c, const struct hlk_answer *answer, void *ctx)
{
	struct asking *a = ctx;
	(void)c;
	if (visit_open(&a->v))
		answer_give(a, answer);
	if (answer->more)
		return;
	a->number = 0;
	visit_release(&a->v);
}

static void call_leave(struct visit *v)
{
	struct asking *a = (struct asking *)v;
	json_decref(a->all);
	if (a->number)
		(void)hlk_call_cancel(v->hlk, a->number);
}

static void call_send(struct visit *v, const struct hlk_payload *payload)
{
	struct asking *a = (struct asking *)v;
	const struct args *args = &v->query.args;
	const char *address = args_text(args, "address"), *type = args_text(args, "type");
	a->parts = header_names(v->r, "Accept", TYPE_EVENTS);
	a->all = args_number(args, "all") ? json_array() : NULL;
	struct hlk_header state;
	const struct hlk_call_options options = {
		.service = address ? NULL : args->plain[0], .address = address, .type = type ? type : args->plain[0],
		.where = args_text(args, args_given(args, "where") ? "where" : "params"), .all = a->all != NULL,
		.stream = a->parts && !a->all, .wait = args_number(args, "wait"),
		.deadline_ms = args_given(args, "deadline") ? (uint32_t)args_number(args, "deadline") : 0, /* 0 allows for a slow transfer */
		.trace = request_header(v->r, "traceparent"), .headers = &state, .header_count = tracestate_append(v->r, &state, 0),
	};
	v->leave = call_leave;
	if (!a->parts || visit_alone(v))
		(void)visit_began(v, hlk_call_payload(v->hlk, &options, payload, on_answer, a, &a->number));
}

static void call(struct request *r)
{
	struct visit *v = visit_new(r, sizeof(struct asking));
	if (v)
		payload_receive(v, call_send);
}

static const struct option publish_options[] = { OPTION_BLOB, { 0 } };
static const struct option events_options[] = {
	{ "type", OPTION_TEXT, 0, "PATTERN", "*", 0, 0, "a type, PREFIX.* for all types with that prefix, or *" },
	{ 0 },
};
static const struct option call_options[] = {
	{ "where", OPTION_TEXT, 0, "PREDICATE", NULL, 0, 0, "only workers whose parameters match; the same as params" },
	OPTION_BLOB,
	{ 0 },
};

const struct route live_routes[] = {
	{ "POST", "/v1/publish/{type}", publish, ROUTE_CLIENT | ROUTE_PIECES, "publishes the body as an event", &publish_command,
	  "key|retain|header|fingerprint", publish_options, .body = TYPE_BYTES },
	{ "GET", "/v1/events", events, ROUTE_CLIENT, "streams events as they are published", &subscribe_command,
	  "retained|descendants|fingerprint|count|policy|queue", events_options, .answers = TYPE_EVENTS },
	{ "POST", "/v1/call/{service}", call, ROUTE_CLIENT | ROUTE_PIECES, "calls a worker of the service and returns its reply", &call_command,
	  "params|all|address|type|deadline|wait", call_options, .body = TYPE_BYTES, .answers = TYPE_BYTES "|application/json|" TYPE_EVENTS },
	{ 0 },
};
