/* tools/gateway/api/api_lease.c: the routes of an HTTP worker. A request about a lease is one report, and gets the broker's reply. */
#include "lease.h"
#include "tools/gateway/clients.h"
#include "tools/gateway/visit.h"
#include "wire/msg/detached.h"
#include "wire/msg/failure_text.h"

struct reporting {
	struct visit v;
	struct lease_report report;

	/* The worker cannot renew while it sends its result, and the upload of a blob may have to wait for the log. */
	struct client *renewer; /* held while the gateway renews the lease in its place */
	struct lease_report renewal;
	struct timer renew;
	bool is_checking;    /* a large result waits for the reply to a renewal */
	bool has_discarded;  /* that was refused */
	size_t result_bytes; /* of an inline result, which counts as a body until the broker has replied */
};

static void on_renew(struct gateway *g, struct timer *timer)
{
	struct reporting *x = CONTAINER_OF(timer, struct reporting, renew);
	lease_report_send(&x->renewal, g, x->renewer->hlk, span_of(NULL, 0));
}

/* After a refusal, the report of the result gets the same one. */
static void on_renewed(struct lease_report *renewal, const struct msg_reply *m)
{
	struct reporting *x = CONTAINER_OF(renewal, struct reporting, renewal);
	if (m->code == HLK_OK)
		timer_set(renewal->g, &x->renew, MAX_OF((int64_t)(m->count / 3), (int64_t)LEASE_MIN_MS / 3));
	if (!x->is_checking || !visit_open(&x->v))
		return;

	x->is_checking = false;
	x->has_discarded = m->code == HLK_STALE_LEASE || m->code == HLK_PERMISSION;
	(x->has_discarded ? payload_discard : payload_upload)(&x->v);
}

/* A blob takes space in the store, and perhaps in the principal's limit, whether or not the broker then accepts it as a result. */
static void check_lease(struct visit *v)
{
	struct reporting *x = (struct reporting *)v;
	x->is_checking = true;
	timer_set(v->r->g, &x->renew, 0);
}

static void renewals_begin(struct reporting *x)
{
	x->renewer = x->v.r->client;
	client_hold(x->renewer);
	x->renewal = (struct lease_report){ .replied = on_renewed, .lease = x->report.lease, .item.verb = REPORT_EXTEND };
	x->renew.due = on_renew;
	timer_set(x->v.r->g, &x->renew, LEASE_MIN_MS / 3);
}

static void renewals_end(struct reporting *x)
{
	if (!x->renewer)
		return;

	timer_stop(x->v.r->g, &x->renew);
	lease_report_end(&x->renewal);
	client_release(x->renewer);
	x->renewer = NULL;
}

static void on_reply(struct lease_report *report, const struct msg_reply *m)
{
	struct reporting *x = CONTAINER_OF(report, struct reporting, report);
	struct request *r = x->v.r;
	const bool lease_goes_on = x->report.item.verb == REPORT_EXTEND || x->report.item.verb == REPORT_PROGRESS;
	r->doubt = NULL;

	if (x->has_discarded && m->code == HLK_NOT_FOUND) {
		visit_refuse(&x->v, HLK_UNAVAILABLE, "the result was not stored, because its lease seemed to have ended; send it again");
	} else if (m->code != HLK_OK) {
		request_because(r, m->cause);
		visit_refuse_with(&x->v, m->code == HLK_STALE_LEASE ? 409 : 0, m->code, visit_error(&x->v, m->code, m->text));
	} else if (lease_goes_on) {
		request_answer_json(r, 200, json_pack("{sosb}", "lease_ms", cli_integer(m->count), "cancelled", m->asked > 0));
	} else {
		request_answer_json(r, 200, json_object());
	}
}

static void on_leave(struct visit *v)
{
	struct reporting *x = (struct reporting *)v;
	renewals_end(x);
	lease_report_end(&x->report);
	source_give_bytes(v->r->source, x->result_bytes);
}

/* For the lease in the path. NULL: the request has its answer. */
static struct reporting *reporting_new(struct request *r)
{
	struct reporting *x = visit_new(r, sizeof *x);
	if (!x || !lease_read(r, r->names[0], &x->report.lease) || !lease_is_supported(r, x->v.hlk))
		return NULL;

	x->v.leave = on_leave;
	x->report.replied = on_reply;
	return x;
}

static void report(struct reporting *x, struct report_item item, struct span data)
{
	x->report.item = item;
	x->v.r->doubt = "the request is safe to repeat";
	visit_expect(&x->v);
	lease_report_send(&x->report, x->v.r->g, x->v.hlk, data);
}

/* The body is the item's text. A long one is cut, as the libraries do. */
static void report_text(struct reporting *x, struct report_item item)
{
	char text[LIMIT_TEXT_BYTES];
	report(x, item, span_of(text, text_shorten(text, sizeof text, buf_span(&x->v.r->body))));
}

/* An item whose delay is this option, if it is given. */
static struct report_item delayed_by(const struct reporting *x, enum report_verb verb, const char *option)
{
	const struct args *args = &x->v.query.args;
	return (struct report_item){ .verb = (uint8_t)verb, .flags = args_given(args, option) ? REPORT_FLAG_DELAY : 0,
				     .delay_ms = (uint32_t)args_number(args, option) };
}

static void extend(struct request *r)
{
	struct reporting *x = reporting_new(r);
	if (!x)
		return;

	x->report.lease_ms = (uint32_t)args_number(&x->v.query.args, "lease");
	report(x, delayed_by(x, REPORT_EXTEND, "attempt-timeout"), span_of(NULL, 0));
}

static void progress(struct request *r)
{
	struct reporting *x = reporting_new(r);
	if (!x)
		return;

	const char *text = args_text(&x->v.query.args, "done");
	char *end = NULL;
	const double done = text ? strtod(text, &end) : -1;
	if (done >= 0 && done <= 1 && !*end)
		report_text(x, (struct report_item){ .verb = REPORT_PROGRESS, .app_code = (uint32_t)(done * 1e6 + 0.5) });
	else
		request_refuse(r, 0, HLK_INVALID_INPUT, "done=%.40s: expected a number from 0 to 1", text ? text : "");
}

static void send_result(struct visit *v, const struct hlk_payload *result)
{
	struct reporting *x = (struct reporting *)v;
	renewals_end(x);
	if (result && result->kind == HLK_INLINE) {
		x->result_bytes = (size_t)result->size;
		(void)source_take_bytes(v->r->source, x->result_bytes);
		report(x, (struct report_item){ .verb = REPORT_COMPLETE }, span_of(result->data, (size_t)result->size));
		return;
	}

	/* A discarded result may repeat one that was accepted, and only its report shows that. It names a blob that cannot exist, so that it
	 * ends no task if a new leader has restored the lease meanwhile. */
	struct blob_ref blob = { .size = result ? result->blob.size : 1 };
	if (result)
		memcpy(blob.digest, result->blob.digest, sizeof blob.digest);
	report(x, (struct report_item){ .verb = REPORT_COMPLETE, .flags = REPORT_FLAG_BLOB }, span_of(&blob, sizeof blob));
}

static void complete(struct request *r)
{
	struct reporting *x = reporting_new(r);
	if (!x)
		return;

	x->v.inline_max = (uint32_t)MIN_OF(hlk_blob_above(x->v.hlk), (uint64_t)LIMIT_PAYLOAD_BYTES);
	x->v.before_upload = check_lease;
	renewals_begin(x);
	payload_receive(&x->v, send_result);
}

static void fail(struct request *r)
{
	struct reporting *x = reporting_new(r);
	if (!x)
		return;

	struct report_item item = delayed_by(x, REPORT_FAIL, "retry-after");
	item.app_code = (uint32_t)args_number(&x->v.query.args, "app-code");

	/* The option's choices are names of codes, so the search ends. */
	const char *name = args_text(&x->v.query.args, "code");
	while (strcmp(err_name(item.class_code), name) != 0)
		item.class_code++;
	report_text(x, item);
}

static void release(struct request *r)
{
	struct reporting *x = reporting_new(r);
	if (!x)
		return;

	const struct report_item delayed = delayed_by(x, REPORT_RELEASE, "delay");
	report(x, delayed.delay_ms > 0 ? delayed : release_at_once(), span_of(NULL, 0));
}

#define FAILURE_CLASSES "TRANSIENT|TIMEOUT|RESOURCE_EXHAUSTED|INTERNAL|INVALID_INPUT|INTEGRITY_MISMATCH|PERMANENT|SECURITY|DEPENDENCY"

static const struct option take_options[] = {
	{ "type", OPTION_LIST, 0, "TYPE", NULL, 0, 0, "a type of task that the worker serves. Repeatable" },
	{ "queue", OPTION_LIST, 0, "QUEUE", NULL, 0, 0, "take the tasks of this queue. With type, only those of these types. Repeatable" },
	{ "wait", OPTION_DURATION, 0, "D", "20s", 0, 3600000, "how long to wait for a task, but at least 100 ms" },
	OPTION_LEASE("how long the worker keeps the task without a request about it. Default: the queue's setting lease"),
	{ "name", OPTION_TEXT, 0, "NAME", HTTP_WORKER_DEFAULT_NAME, 0, 0, "the worker's name, for lists, failed attempts and blocks" },
	{ "param", OPTION_LIST, 0, "K=V", NULL, 0, 0, "a parameter of the worker, which tasks can match with require. Repeatable" },
	{ 0 },
};
static const struct option extend_options[] = {
	OPTION_LEASE("the lease's duration from now on. Default: as before"),
	{ "attempt-timeout", OPTION_DURATION, 0, "D", NULL, 1, UINT32_MAX, "if the task has an attempt timeout, it ends this long from now" },
	{ 0 },
};
static const struct option progress_options[] = {
	{ "done", OPTION_TEXT, ARGUMENT, "FRACTION", NULL, 1, 0, "how much of the work is done, from 0 to 1" },
	{ 0 },
};
static const struct option fail_options[] = {
	{ "code", OPTION_CHOICE, 0, FAILURE_CLASSES, "TRANSIENT", 0, 0, "the class of the failure, which decides whether the task is retried" },
	{ "retry-after", OPTION_DURATION, 0, "D", NULL, 0, UINT32_MAX, "if the task is retried, wait this long instead of the queue's backoff" },
	{ "app-code", OPTION_COUNT, 0, "N", NULL, 0, UINT32_MAX, "the application's own code" },
	{ 0 },
};
static const struct option release_options[] = {
	{ "delay", OPTION_DURATION, 0, "D", NULL, 0, UINT32_MAX, "do not deliver the task again before this has passed" },
	{ 0 },
};

enum { OF_LEASE = ROUTE_CLIENT | ROUTE_LEASE };

const struct route worker_routes[] = {
	{ "POST", "/v1/take", take_post, OF_LEASE, "waits for a task, and leases it to the caller", .options = take_options },
	{ "POST", "/v1/leases/{lease}/extend", extend, OF_LEASE, "renews a lease, and tells whether its task is being cancelled",
	  .options = extend_options },
	{ "POST", "/v1/leases/{lease}/progress", progress, OF_LEASE, "reports progress, with the body as its text, and renews the lease",
	  .options = progress_options, .body = "text/plain" },
	{ "POST", "/v1/leases/{lease}/complete", complete, OF_LEASE | ROUTE_PIECES, "ends the task as done, with the body as its result",
	  .options = (const struct option[]){ { "blob", OPTION_TEXT, 0, "DIGEST", NULL, 0, 0, "use this blob as the result, instead of a body" },
					      { 0 } },
	  .body = TYPE_BYTES },
	{ "POST", "/v1/leases/{lease}/fail", fail, OF_LEASE, "fails the attempt, with the body as its error message",
	  .options = fail_options, .body = "text/plain" },
	{ "POST", "/v1/leases/{lease}/release", release, OF_LEASE, "returns the task without using an attempt, or confirms its cancellation",
	  .options = release_options },
	{ 0 },
};
