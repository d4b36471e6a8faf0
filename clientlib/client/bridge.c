/* clientlib/client/bridge.c: two clients that make one directory out of two brokers: their connections, beginning and end.
 *
 * 1. Everything happens in hlk_bridge_process, one end after the other: callbacks of either client only put aside what the other one is
 *    to send, which leaves at the end of the same call.
 * 2. It begins when both brokers are known, and anew where one of them is another than before: what was declared said where it came
 *    from and had been through.
 * 3. What a bridge declared stands only while both ends are connected. */
#include "bridge_impl.h"

#include "wire/base/crc32c.h"

#include <poll.h>

void bridge_tell(struct hlk_bridge *b, const struct hlk_bridge_note *note)
{
	struct hlk_bridge_note n = *note;
	n.service = n.service ? n.service : "";
	n.address = n.address ? n.address : "";
	n.other = n.other ? n.other : "";
	n.text = n.text ? n.text : "";
	if (b->note)
		b->note(b, &n, b->ctx);
}

size_t bridge_backlog(const struct hlk *c)
{
	return c->link.out.len - c->link.out_sent + c->holder.payload.len + c->holder.queued +
	       c->caller.unsent.len + c->caller.batch.payload.len;
}

/* ---- beginning ---- */

static void stop(struct hlk_bridge *b, const char *why)
{
	if (!b->begun)
		return;
	b->begun = false;
	mirrors_drop(b, why);
	mirrors_end(b);
	feeds_end(b);
	errands_end(b);
}

/* A moved namespace keeps its store id, so two cells can have the same. */
static bool is_one_broker(const struct hlk_bridge *b)
{
	return b->from->session.store == b->to->session.store && b->from->session.copy == b->to->session.copy;
}

/* Not by the copy's id, because the keys of tasks must stay the same when an end moves. */
static uint64_t id_with_namespace(const struct hlk *c)
{
	return c->session.store ^ crc32c(0, span_str(c->vnet ? c->vnet : ""));
}

static void begin(struct hlk_bridge *b)
{
	b->from_store = b->from->session.store;
	b->to_store = b->to->session.store;
	const bool same_store = b->from_store == b->to_store;
	b->from_id = same_store ? id_with_namespace(b->from) : b->from_store;
	b->to_id = same_store ? id_with_namespace(b->to) : b->to_store;
	b->one_broker = is_one_broker(b);
	b->code = HLK_OK;
	if (b->from_store == 0 || b->to_store == 0)
		b->code = error_set(b->from, HLK_UNSUPPORTED, "cannot bridge: a broker does not report its store id");
	else if (b->one_broker)
		b->code = error_set(b->from, HLK_INVALID_INPUT, "cannot bridge a broker to itself");
	else if (b->from_id == b->to_id)
		b->code = error_set(b->from, HLK_INVALID_INPUT, "cannot bridge two copies of one store unless each end names its own namespace");
	if (b->code != HLK_OK)
		return;
	b->begun = true;
	errands_begin(b);
	int code = mirrors_begin(b);
	if (code == HLK_OK)
		code = feeds_begin(b);
	if (code != HLK_OK)
		bridge_tell(b, &(struct hlk_bridge_note){ .kind = HLK_BRIDGE_REFUSED, .code = code, .text = b->from->error.text });
}

/* ---- connections ---- */

/* True: it has changed. One that cannot be made in the first place is told of once. */
static bool look(struct hlk_bridge *b, struct hlk *c, struct bridge_end *end, const char *which)
{
	bool now = net_ready(c), changed = now != end->up;
	bool tell = changed || (!now && !end->told && c->session.last_code != 0);
	end->up = now;
	if (!tell)
		return false;
	end->told = !now;
	bridge_tell(b, &(struct hlk_bridge_note){ .kind = now ? HLK_BRIDGE_UP : HLK_BRIDGE_DOWN, .address = which,
						  .text = now ? c->session.node : c->session.last_text });
	return changed;
}

/* Neither end lets in whom it has refused: it may, some day. */
static int refusal(struct hlk_bridge *b)
{
	const struct hlk *bad = b->from->session.refused_code ? b->from : b->to;
	if (!bad->session.refused_code)
		return b->code;
	char text[MAP_ERROR_TEXT];
	(void)snprintf(text, sizeof text, "bridge: %s: %.400s", bad == b->from ? "from" : "to", bad->session.last_text);
	return error_set(b->from, bad->session.refused_code, "%s", text);
}

static void look_at_serve(struct hlk_bridge *b)
{
	const struct worker *w = &b->to->worker;
	bool refused = b->to_end.up && w->serve_code != HLK_OK;
	if (refused && !b->refused)
		bridge_tell(b, &(struct hlk_bridge_note){ .kind = HLK_BRIDGE_REFUSED, .code = w->serve_code, .text = w->serve_text });
	b->refused = refused;
}

static void step(struct hlk_bridge *b)
{
	const bool other = (net_ready(b->from) && b->from->session.store != b->from_store) ||
			   (net_ready(b->to) && b->to->session.store != b->to_store) ||
			   (net_ready(b->from) && net_ready(b->to) && is_one_broker(b) != b->one_broker);
	if (look(b, b->from, &b->from_end, "from") && !b->from_end.up)
		mirrors_drop(b, "the connection to its broker is lost");
	(void)look(b, b->to, &b->to_end, "to");
	if (other)
		stop(b, "a different broker now answers at this address");
	if (!b->begun && b->from_end.up && b->to_end.up && (b->code == HLK_OK || other))
		begin(b);
	passing_step(b);
	feeds_step(b);
	errands_step(b);
	look_at_serve(b);
}

int hlk_bridge_process(struct hlk_bridge *b)
{
	int code = hlk_process(b->from);
	if (code == HLK_OK)
		code = hlk_process(b->to);
	if (code != HLK_OK)
		return code; /* from a callback */
	step(b);
	(void)hlk_flush(b->from);
	(void)hlk_flush(b->to);
	return refusal(b);
}

int hlk_bridge_run(struct hlk_bridge *b, int timeout_ms)
{
	struct pollfd fds[2] = { { hlk_fd(b->from), POLLIN, 0 }, { hlk_fd(b->to), POLLIN, 0 } };
	if (b->from->loop->in_step || b->to->loop->in_step)
		return hlk_bridge_process(b);
	if (!interrupt_pending(b->from) && !interrupt_pending(b->to))
		(void)poll(fds, 2, timeout_ms);
	const int below = interrupt_take(b->from), above = interrupt_take(b->to);
	return below != HLK_OK || above != HLK_OK ? HLK_INTERRUPTED : hlk_bridge_process(b);
}

void hlk_bridge_drain(struct hlk_bridge *b)
{
	b->errands.draining = true;
	b->to->guest.due_ms = 0;
	for (const struct mirror *m = b->mirrors; m; m = m->next)
		(void)hlk_serve_credit(b->to, m->entry, 0);
	hlk_wake(b->to);
}

void hlk_bridge_count(const struct hlk_bridge *b, struct hlk_bridge_counts *out)
{
	*out = b->counts;
	out->tasks = errands_held(b);
	for (const struct mirror *m = b->mirrors; m; m = m->next)
		out->entries++;
	for (const struct passing *p = b->passing; p; p = p->next)
		out->calls++;
	for (const struct feed *f = b->feeds; f; f = f->next)
		out->events_dropped_total += f->dropped;
}

/* ---- opening and closing ---- */

static char *copy(const char *text)
{
	char *out = strdup(text);
	ENSURE(out != NULL);
	return out;
}

static int options_check(const struct hlk_bridge_options *o, struct hlk_error *error)
{
	int code = HLK_OK;
	if (!o->from || !o->to || o->from == o->to)
		error_fill(error, code = HLK_INVALID_INPUT, "a bridge needs two clients");
	else if (o->service_count > BRIDGE_WATCHES || o->event_count > BRIDGE_WATCHES)
		error_fill(error, code = HLK_TOO_BIG, "a bridge can have at most %d services or event patterns", BRIDGE_WATCHES);
	else if (o->event_credit > LIMIT_ENTRY_CREDIT)
		error_fill(error, code = HLK_TOO_BIG, "the bridge's event credit %u exceeds the limit of %d", o->event_credit, LIMIT_ENTRY_CREDIT);
	else if (o->task_count > BRIDGE_WATCHES || o->task_credit > LIMIT_ENTRY_CREDIT)
		error_fill(error, code = HLK_TOO_BIG, "a bridge can have at most %d task patterns, and a credit of at most %d",
			   BRIDGE_WATCHES, LIMIT_ENTRY_CREDIT);
	else if ((unsigned)o->overflow > HLK_REJECT)
		error_fill(error, code = HLK_INVALID_INPUT, "unknown overflow policy %u", (unsigned)o->overflow);
	for (size_t i = 0; code == HLK_OK && i < o->task_count; i++)
		if (pattern_parse(span_str(o->tasks[i])).kind == PATTERN_BAD)
			error_fill(error, code = HLK_INVALID_INPUT, "invalid task pattern \"%.100s\": use TYPE, PREFIX.* or *", o->tasks[i]);
	for (size_t i = 0; code == HLK_OK && i < o->event_count; i++)
		if (strncmp(o->events[i], PARAMS_BROKER, strlen(PARAMS_BROKER)) == 0)
			error_fill(error, code = HLK_INVALID_INPUT, "cannot bridge \"%.100s\": a broker's system events are not forwarded", o->events[i]);
	return code;
}

int hlk_bridge_open(const struct hlk_bridge_options *o, struct hlk_bridge **out, struct hlk_error *error)
{
	*out = NULL;
	if (error)
		*error = (struct hlk_error){ 0 };
	int code = options_check(o, error);
	if (code != HLK_OK)
		return code;
	struct hlk_bridge *b = calloc(1, sizeof *b);
	ENSURE(b != NULL);
	*b = (struct hlk_bridge){ .from = o->from, .to = o->to, .note = o->note, .ctx = o->ctx, .overflow = o->overflow,
				  .where = o->where ? copy(o->where) : NULL };
	for (size_t i = 0; i < o->service_count; i++)
		b->services[b->service_count++] = copy(o->services[i]);
	for (size_t i = o->event_count; i > 0; i--)
		b->feeds = feed_new(b, o->events[i - 1], o->event_credit);
	for (size_t i = 0; i < o->task_count; i++)
		b->errands.types[b->errands.type_count++] = copy(o->tasks[i]);
	o->from->download_max = o->to->download_max = 0; /* it streams blobs from one broker to the other */
	b->errands.credit = o->task_credit ? o->task_credit : BRIDGE_TASKS;
	b->errands.patience_ms = o->patience_ms ? o->patience_ms : BRIDGE_PATIENCE_MS;
	*out = b;
	return HLK_OK;
}

void hlk_bridge_close(struct hlk_bridge *b)
{
	if (!b)
		return;
	ENSURE(!b->from->loop->in_step && !b->to->loop->in_step); /* not from a callback */
	b->note = NULL;
	passing_end(b);
	stop(b, "");
	feeds_free(b);
	(void)hlk_flush(b->from);
	(void)hlk_flush(b->to);
	for (uint32_t i = 0; i < b->service_count; i++)
		free(b->services[i]);
	for (uint32_t i = 0; i < b->errands.type_count; i++)
		free(b->errands.types[i]);
	free(b->where);
	free(b);
}
