/* broker/calls/call_line.c: calls that wait for a holder, and go to whoever is there first.
 *
 * In the flow: CALL with nobody free -> a line -> INVOKE at the end of a turn in which something has changed for its service.
 *
 * 1. While a line sleeps, no call in it fits a holder that has room. So a new call need not queue behind it.
 * 2. A call for which there is no holder is compared only with entries that have changed since.
 * 3. A pass over a line is made in pieces, each at the cost of the tenant whose call it begins with. */
#include "call_line.h"

#include "broker/state/vnet.h"
#include "call_answer.h"
#include "call_choose.h"
#include "broker/permit/blob.h"
#include "broker/session/conn_checksum.h"

enum { LINE_CALLS = 4096, LINE_BYTES = 64 << 20, KEPT_BYTES = 256 << 20 };

void call_invoke(struct shard *s, const struct dir_entry *e, const struct session *caller, struct span head, bool stream,
		 const struct invoke_item *items, const struct span *pieces, uint32_t count)
{
	struct conn *c = e->session->conn;
	const struct msg_invoke m = { .entry = e->line->id, .stream = stream, .caller = caller->number, .principal = span_str(caller->who.name),
				      .client = span_str(caller->client), .head = head, .items = items, .count = count,
				      .default_deadline = call_at(s->calls, items[0].call)->transit.timeout_ms != 0 };
	if (!permit_all_blobs(e->session) && strcmp(caller->vnet, e->session->vnet) == 0) /* another vnet has other blobs */
		blob_grant_payloads(e->session, head, pieces, count);
	const size_t begin = conn_out(c)->len;
	msg_encode_invoke(conn_out(c), &m, pieces, count);
	conn_adapt_checksum(c, begin);
	conn_touch(c);
	s->counters.invokes_total += count;
	e->session->counts.calls += count;
}

static uint32_t left_ms(const struct shard *s, const struct live_call *call)
{
	return call->deadline_ms > s->clock.now_ms ? (uint32_t)(call->deadline_ms - s->clock.now_ms) : 1;
}

static void serve_line(struct shard *s, struct chore *chore);

static struct call_line *line_new(struct session *caller, struct dir_service *service, struct binding *binding)
{
	struct call_line *line = zalloc(sizeof *line);
	*line = (struct call_line){ .service = service, .binding = binding, .tail = &line->first, .judged = service->changes,
				    .last_resort_tried = service->last_resort_stirs };
	service->refs++;
	chore_begin(&line->chore, caller->tenant, serve_line);
	return line;
}

static void line_free(struct shard *s, struct call_line *line)
{
	*(line->binding ? &line->binding->line : &line->service->line) = NULL;
	chore_end(&line->chore);
	directory_service_drop(s, line->service);
	map64_free(&line->counts, NULL);
	map64_free(&line->bytes, NULL);
	free(line);
}

static void line_sleep(struct call_line *line)
{
	chore_sleep(&line->chore, line->busy > 0 ? &line->service->on_room : &line->service->on_change);
}

static uint64_t whose(const struct live_call *call)
{
	return call->caller->tenant->key | 1;
}

bool call_wait(struct live_call *call, struct dir_service *service, struct binding *binding, const struct asked *asked)
{
	struct call_line **at = binding ? &binding->line : &service->line, *line = *at;
	struct span where = asked->where, head = asked->head, payload = asked->payload;
	size_t bytes = where.len + head.len + payload.len;
	if (bytes > tenant_room(call->caller->tenant, STOCK_CALL_BYTES, KEPT_BYTES) ||
	    (line && (portion_of(&line->counts, whose(call)) >= (binding ? binding->waiting : LINE_CALLS) ||
		      portion_of(&line->bytes, whose(call)) + bytes > LINE_BYTES)))
		return false;
	if (!line)
		*at = line = line_new(call->caller, service, binding);
	buf_append(&call->kept, head.data, head.len);
	buf_append(&call->kept, where.data, where.len);
	buf_append(&call->kept, payload.data, payload.len);
	call->head_len = head.len;
	call->where_len = where.len;
	call->line = line;
	call->next = NULL;
	call->link = line->tail;
	*line->tail = call;
	line->tail = &call->next;
	call->judged = service->changes;
	line->count++;
	line->busy += !call->nobody;
	portion_take(&line->counts, whose(call), 1, NULL);
	portion_take(&line->bytes, whose(call), bytes, NULL);
	tenant_take(call->caller->tenant, STOCK_CALL_BYTES, bytes);
	if (!chore_awake(&line->chore))
		line_sleep(line);
	return true;
}

struct call_counts calls_of_type(struct shard *s, struct span queue)
{
	struct call_counts counts = { 0, 0 };
	if (calls_open(s->calls) == 0)
		return counts;
	struct dir_service *service = directory_service_get(s, vnet_of(queue), vnet_short(queue));
	counts.waiting = service->line ? service->line->count : 0;
	for (struct chain_node *n = service->places.first; n; n = n->next)
		counts.running += CONTAINER_OF(n, struct dir_place, all)->entry->in_flight;
	directory_service_drop(s, service);
	return counts;
}

void call_line_left(struct shard *s, struct live_call *call)
{
	struct call_line *line = call->line;
	if (line->tail == &call->next)
		line->tail = call->link;
	if (line->cursor == call)
		line->cursor = call->next;
	line->busy -= !call->nobody;
	line->count--;
	portion_give(&line->counts, whose(call), 1);
	portion_give(&line->bytes, whose(call), call->kept.len);
	tenant_give(call->caller->tenant, STOCK_CALL_BYTES, call->kept.len);
	if (!line->first && !line->serving)
		line_free(s, line);
}

static void leave_line(struct shard *s, struct live_call *call, struct dir_entry *e)
{
	struct buf kept = call->kept;
	size_t from = call->head_len + call->where_len;
	struct span payload = span_sub(buf_span(&kept), from, kept.len - from);
	call_hand_to(s, call, e); /* counts what is kept out of the line */
	call->kept = (struct buf){ NULL, 0, 0 };
	const struct invoke_item item = { call->id, (uint32_t)payload.len, left_ms(s, call) };
	call_invoke(s, e, call->caller, span_sub(buf_span(&kept), 0, call->head_len), call->stream, &item, &payload, 1);
	buf_free(&kept);
}

static struct span where_of(const struct live_call *call)
{
	return span_sub(buf_span(&call->kept), call->head_len, call->where_len);
}

/* `before`: a call of this piece that has found nobody free, or NULL. Nor will one that asks the same. */
static struct choice choose(struct shard *s, const struct live_call *call, const struct live_call *before)
{
	struct dir_service *service = call->line->service;
	struct span where = where_of(call);
	if (call->line->binding)
		return call_choose_leg(s, call->line->binding);
	if (call->target_session)
		return call_choose_address(s, call->target_session, call->target_entry, service->vnet);
	if (before && span_eq(where, where_of(before)))
		return (struct choice){ NULL, !before->nobody };
	if (call->nobody && !call_has_holder(s, service, where, call->judged))
		return (struct choice){ NULL, 0 };
	if (call->nobody || call->judged == service->changes)
		return (struct choice){ call_choose_free(s, service, where), 1 };
	return call_choose(s, service, where);
}

/* Workers that take only tasks nearly always have room. By invariant 1, that matters only if they have got more since the last pass. */
static bool has_nothing_to_offer(const struct call_line *line)
{
	const struct dir_service *service = line->service;
	const bool has_new_last_resort = service->last_resort.first && line->last_resort_tried != service->last_resort_stirs;
	return !service->room.first && !has_new_last_resort && line->judged == service->changes;
}

static void serve_some(struct shard *s, struct call_line *line)
{
	const struct live_call *before = NULL;
	for (uint64_t end = s->counters.looks_total + LOOKS_AT_ONCE; line->cursor && s->counters.looks_total < end; shard_looks(s, 1)) {
		struct live_call *call = line->cursor;
		struct choice c = choose(s, call, before);
		line->cursor = call->next;
		if (c.entry) {
			leave_line(s, call, c.entry);
		} else if (c.holders == 0 && !call->wait) {
			call_end(s, call, ERR_NOT_DELIVERED, "the workers that the call waited for have disconnected");
		} else {
			line->busy += (uint32_t)call->nobody - (c.holders == 0);
			call->nobody = c.holders == 0;
			call->judged = line->service->changes;
			before = call->target_session ? before : call;
			if (line->binding || has_nothing_to_offer(line))
				line->cursor = NULL; /* there is nothing for the rest, either */
		}
	}
}

static void serve_line(struct shard *s, struct chore *chore)
{
	struct call_line *line = CONTAINER_OF(chore, struct call_line, chore);
	if (!line->cursor) {
		line->cursor = line->first;
		line->stirs = line->service->stirs;
		line->changes = line->service->changes;
		line->last_resort_stirs = line->service->last_resort_stirs;
	}
	line->serving = true;
	serve_some(s, line);
	line->serving = false;
	if (!line->first) {
		line_free(s, line);
		return;
	}
	chore_end(chore);
	chore_begin(chore, (line->cursor ? line->cursor : line->first)->caller->tenant, serve_line);
	if (!line->cursor) {
		line->judged = line->changes;
		line->last_resort_tried = line->last_resort_stirs;
	}
	if (line->cursor || line->stirs != line->service->stirs)
		chore_wake(chore);
	else
		line_sleep(line);
}

void calls_rebound(struct binding *b)
{
	if (b->line)
		chore_wake(&b->line->chore);
}

void calls_unbound(struct shard *s, struct binding *b)
{
	while (b->line)
		call_end(s, b->line->first, ERR_NOT_DELIVERED, "the reservation that the call waited for has ended");
}
