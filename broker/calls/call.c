/* broker/calls/call.c: calls come in, are answered and end: the contract and the invariants stand in call.h.
 *
 * Their objects are in call_pool.c, whom they go to in call_choose.c, those that wait in call_line.c, answers in call_answer.c. */
#include "broker/blobs/blob_check.h"
#include "broker/session/permit.h"
#include "call.h"

#include "broker/permit/blob.h"
#include "broker/state/blob_index.h"
#include "call_answer.h"
#include "call_choose.h"
#include "call_line.h"
#include "broker/state/types.h"

/* ---- CALL ---- */

struct asking {
	struct conn *c;
	struct shard *s;
	const struct msg_call *m;
	struct dir_service *service; /* what is called, however it is named; NULL: there is no such address or binding */
	struct binding *binding;
	struct span where, vnet;
	uint64_t deadline_ms;
	struct choice nobody;        /* where `full`: whom the call before would have been for */
	bool full;
	const struct type *type;     /* of what is asked; NULL: anything goes */
	enum err admits;             /* what its head is worth */
	uint8_t kind;                /* what the payloads are */
	char text[256];
	struct cause cause; /* goes with `text` */
};

/* An address that the caller may not call gets the same text as one that does not exist. */
static const char no_address[] = "no worker is at this address", no_binding[] = "reservation not found";

static void refuse_unserved(const struct asking *a, uint64_t number)
{
	const struct msg_call *m = a->m;
	char text[256];
	if (!m->session && !m->binding)
		(void)snprintf(text, sizeof text, "no %sworker serves \"%.*s\"; see hillock directory ls", m->where.len ? "matching " : "",
			       (int)MIN_OF(m->service.len, 180u), (const char *)m->service.data);
	call_refuse(a->c, number, ERR_NOT_DELIVERED, no_cause(), m->session ? no_address : m->binding ? no_binding : text);
}

static struct live_call *call_begin(const struct asking *a, uint64_t number, struct span payload)
{
	struct live_call *call = call_new(a->s, a->c->session, number, a->deadline_ms);
	call->stream = a->m->stream;
	if (a->m->default_deadline && !a->m->stream) /* a stream may have no end, so its deadline is what ends it */
		call_transit_begin(a->s, call, a->m->deadline_ms, a->kind, payload);
	return call;
}

static void place(struct asking *a, uint32_t index, struct span payload)
{
	struct shard *s = a->s;
	struct calls *calls = s->calls;
	const struct msg_call *m = a->m;
	uint64_t number = m->first + index;
	struct choice choice = a->nobody;
	if (a->full)
		; /* nobody becomes free within a frame */
	else if (m->session)
		choice = call_choose_address(s, m->session, m->entry, a->vnet);
	else if (a->binding)
		choice = call_choose_leg(s, a->binding);
	else if (a->service)
		choice = call_choose(s, a->service, a->where);
	const struct call_line *ahead = a->binding ? a->binding->line : a->service ? a->service->line : NULL;
	if (ahead && chore_awake(&ahead->chore)) { /* they come first, at the end of this turn */
		if (choice.entry && choice.entry->tasks_only)
			ahead->service->last_resort_stirs++; /* so that the pass gets as far as this call */
		choice.entry = NULL;
	}
	a->full = choice.entry == NULL;
	a->nobody = choice;
	if (choice.holders == 0 && !m->wait) {
		refuse_unserved(a, number);
		return;
	}
	if (a->c->session->errands->call_count >= SESSION_CALLS || tenant_room(a->c->tenant, STOCK_CALLS, CALLS_MAX) == 0) {
		call_refuse(a->c, number, ERR_RESOURCE_EXHAUSTED, no_cause(), "too many calls are in progress; try again later");
		return;
	}
	struct live_call *call = call_begin(a, number, payload);
	call->wait = m->wait;
	if (choice.entry) {
		call_hand_to(s, call, choice.entry);
		if (choice.entry->last_chosen)
			calls->same[choice.entry->last_chosen - 1] = index;
		else
			calls->chosen[index] = choice.entry;
		choice.entry->last_chosen = index + 1;
		calls->same[index] = 0;
		calls->items[index] = (struct invoke_item){ call->id, (uint32_t)payload.len, m->deadline_ms };
		return;
	}
	call->nobody = choice.holders == 0;
	call->target_session = m->session;
	call->target_entry = m->entry;
	shard_looks(s, 8);
	if (!call_wait(call, a->service, a->binding, &(struct asked){ a->where, m->head, payload }))
		call_end(s, call, ERR_RESOURCE_EXHAUSTED,
			 choice.holders ? "all workers are busy, and too many calls are waiting" :
			 "no matching worker serves this service, and too many calls are waiting");
}

/* One INVOKE for each holder that was chosen, with all of its calls. */
static void hand_out(struct asking *a, uint32_t from, uint32_t to)
{
	struct calls *calls = a->s->calls;
	struct span pieces[64];
	struct invoke_item items[64];
	for (uint32_t i = from; i < to; i++) {
		struct dir_entry *e = calls->chosen[i];
		for (uint32_t j = i, n = 0; e && e->last_chosen; j = calls->same[j]) {
			pieces[n] = calls->pieces[j];
			items[n++] = calls->items[j];
			e->last_chosen = calls->same[j];
			if (n < COUNT_OF(items) && e->last_chosen)
				continue;
			call_invoke(a->s, e, a->c->session, a->m->head, a->m->stream, items, pieces, n);
			n = 0;
		}
	}
}

static struct dir_entry *holder_at(const struct asking *a, struct chain_node *place)
{
	struct dir_entry *e = CONTAINER_OF(place, struct dir_place, all)->entry;
	shard_looks(a->s, 4);
	return calls_holder(e) && directory_fits(a->s, e->line, a->vnet, a->where) ? e : NULL;
}

/* Are there holders, and is there room for a call to each of them? */
static bool all_have_room(const struct asking *a, uint64_t number)
{
	uint64_t holders = 0, room = MIN_OF(tenant_room(a->c->tenant, STOCK_CALLS, CALLS_MAX), SESSION_CALLS - a->c->session->errands->call_count);
	for (struct chain_node *n = a->service->places.first; n; n = n->next)
		holders += holder_at(a, n) != NULL;
	if (holders == 0)
		refuse_unserved(a, number);
	else if (holders > room)
		call_refuse(a->c, number, ERR_RESOURCE_EXHAUSTED, no_cause(),
			    "too many calls are in progress to call all workers; try again later");
	return holders > 0 && holders <= room;
}

/* To every holder at once; for those that are full the answer is made here. */
static void ask_all(struct asking *a, uint64_t number, struct span payload)
{
	struct shard *s = a->s;
	struct session *caller = a->c->session;
	if (!all_have_room(a, number))
		return;
	struct call_group *group = zalloc(sizeof *group);
	bool busy = false;
	group->left = 1; /* ours, until all are made */
	for (struct chain_node *n = a->service->places.first; n; n = n->next) {
		struct dir_entry *e = holder_at(a, n);
		if (!e)
			continue;
		struct live_call *call = call_begin(a, number, payload);
		call->group = group;
		call->refused = !call_can_take(e);
		busy = busy || call->refused;
		group->left++;
		call_hand_to(s, call, e);
		const struct invoke_item item = { call->id, (uint32_t)payload.len, a->m->deadline_ms };
		if (!call->refused)
			call_invoke(s, e, caller, a->m->head, a->m->stream, &item, &payload, 1);
	}
	for (struct live_call *call = busy ? caller->errands->calls : NULL, *next; call && call->number == number; call = next) {
		next = call->caller_next;
		bool last = call->refused && group->left == 2;
		if (last)
			group->left--;
		if (call->refused)
			call_end(s, call, ERR_RESOURCE_EXHAUSTED, "the worker is busy");
		if (last)
			return;
	}
	if (--group->left == 0)
		free(group);
}

/* What the head says of the type, once for the frame. */
static void judge_head(struct asking *a)
{
	struct event_head head;
	struct blobs_stats stats;
	bool ruled = !permit_unrestricted(a->c->session, ACCESS_CALL) || !permit_all_blobs(a->c->session);
	if (a->service && !permit(a->c->session, ACCESS_CALL, a->service->name, a->text)) {
		a->admits = a->m->session ? ERR_NOT_DELIVERED : ERR_PERMISSION;
		if (a->m->session) /* an address that may not be called is nobody's */
			(void)snprintf(a->text, sizeof a->text, "%s", no_address);
		return;
	}
	blobs_get_stats(tasks_blobs(a->s->tasks), &stats);
	if (types_generation(a->s->state.types) == 0 && stats.blobs == 0 && !ruled)
		return; /* nothing depends on its head */
	a->admits = event_head_decode(a->m->head, &head, a->text);
	if (a->admits == ERR_OK && !permit_behind(a->c->session, ACCESS_CALL, head.type, a->text))
		a->admits = ERR_PERMISSION;
	if (a->admits != ERR_OK)
		return;
	a->kind = head.payload;
	a->type = types_find(a->s->state.types, head.type);
	a->admits = type_admits(a->type, head.fingerprint, a->text);
	if (a->admits == ERR_OK)
		a->admits = type_answers(a->type, a->m->stream, a->text);
	if (a->admits == ERR_OK && !blob_needs_check(a->type, a->kind))
		a->admits = type_takes(a->type, head.payload, a->text);
}

static enum err judge_payload(struct asking *a, struct span payload)
{
	if (a->admits != ERR_OK)
		return a->admits;

	a->cause = no_cause();
	if (payload.len > a->s->config.payload_max) {
		a->cause = cause_of_limit(REFUSED_payload_max);
		(void)snprintf(a->text, sizeof a->text, "the payload of %zu bytes is larger than the broker's payload_max", payload.len);
		return ERR_TOO_BIG;
	}
	if (a->kind == PAYLOAD_BLOB && !permit_blob_refs(a->c->session, payload, a->text))
		return ERR_NOT_FOUND;
	if (a->kind == PAYLOAD_BLOB)
		blobs_touch(tasks_blobs(a->s->tasks), a->vnet, payload, a->s->clock.wall_ms);
	if (a->kind == PAYLOAD_BLOB || !type_verifies(a->type)) /* call_frame has checked a blob */
		return ERR_OK;
	shard_looks(a->s, type_looks(a->type, payload.len));
	return type_verify(a->type, payload, a->text);
}

static struct dir_service *service_called(const struct asking *a)
{
	struct session *holder = directory_session(a->s, a->m->session);
	const struct dir_entry *e = holder ? directory_entry(holder, a->m->entry) : NULL;
	bool seen = e && directory_fits(a->s, e->line, a->vnet, span_of(NULL, 0));
	struct span name = seen ? e->line->service : a->binding ? a->binding->service->name : a->m->service;
	return name.len ? directory_service_get(a->s, a->vnet, name) : NULL;
}

/* Behind a change of leader they are on their way here. A call waits half its time for them at most. One to all workers
 * cannot know when they are complete. */
static bool awaits_holders(const struct asking *a)
{
	struct shard *s = a->s;
	if (!shard_is_fresh(s) || !a->service || a->m->wait || s->clock.now_ms + SHARD_FRESH_MS >= s->fresh_ms + a->m->deadline_ms / 2)
		return false;
	return a->m->all || !call_has_answerer(s, a->service, a->where);
}

/* The right to call is a right on a service. Without one, judge_head has authorized nothing, so the blob is not read. */
static enum err check_blob(struct asking *a, struct span payload)
{
	if (a->service)
		return blob_check(a->c, a->type, payload, &a->cause, a->text);
	(void)snprintf(a->text, sizeof a->text, "%s", a->m->session ? no_address : no_binding);
	return ERR_NOT_DELIVERED;
}

enum err call_frame(struct conn *c, const struct msg_call *m, struct span payload, char text[128])
{
	struct shard *s = c->s;
	struct asking a = { .c = c, .s = s, .m = m, .vnet = span_str(c->session->vnet), .deadline_ms = s->clock.now_ms + m->deadline_ms };
	char why[128];
	enum err e = directory_where(s, m->where, &a.where, why);
	if (e != ERR_OK) {
		(void)snprintf(text, 128, "%.110s", why);
		return e;
	}
	if (m->first <= c->session->errands->call_last) {
		(void)snprintf(text, 128, "CALL.first: call numbers must increase; %llu was already used",
			       (unsigned long long)c->session->errands->call_last);
		return ERR_INVALID_INPUT;
	}
	a.binding = m->binding ? binding_find(c->session, m->binding) : NULL;
	a.service = service_called(&a);
	size_t at = 0;
	uint32_t i = 0;
	judge_head(&a);
	if (a.admits == ERR_OK && awaits_holders(&a))
		a.admits = ERR_AGAIN;
	if (a.admits == ERR_OK && blob_needs_check(a.type, a.kind))
		a.admits = check_blob(&a, payload);
	if (a.admits == ERR_AGAIN) {
		if (a.service)
			directory_service_drop(s, a.service);
		return ERR_AGAIN;
	}
	while (i < c->traffic->items_done)
		at += m->sizes.at[i++];
	for (uint64_t end = s->counters.looks_total + LOOKS_AT_ONCE; i < m->sizes.count && s->counters.looks_total < end; i++) {
		s->calls->chosen[i] = NULL;
		struct span piece = span_sub(payload, at, m->sizes.at[i]);
		at += piece.len;
		s->calls->pieces[i] = piece;
		enum err code = judge_payload(&a, piece);
		if (code != ERR_OK)
			call_refuse(c, m->first + i, code, a.cause, a.text);
		else if (m->all)
			ask_all(&a, m->first + i, piece);
		else
			place(&a, i, piece);
	}
	hand_out(&a, c->traffic->items_done, i);
	if (a.service)
		directory_service_drop(s, a.service);
	traffic_of(c)->items_done = i % m->sizes.count;
	if (c->traffic->items_done > 0) {
		s->more = true;
		return ERR_AGAIN;
	}
	errands_of(c->session)->call_last = m->first + m->sizes.count - 1;
	s->counters.calls_total += m->sizes.count;
	return ERR_OK;
}

/* ---- ANSWER, CALL_CANCEL ---- */

void call_answers(struct conn *c, const struct msg_answer *m, struct span payload)
{
	struct shard *s = c->s;
	size_t at = 0;
	for (uint32_t i = 0; i < m->count; i++) {
		const struct answer_item *item = &m->items[i];
		struct span bytes = span_sub(payload, at, item->size);
		at += item->size;
		struct live_call *call = call_at(s->calls, item->call);
		if (!call || !call->holder || call->holder->session != c->session) {
			s->counters.answers_late_total += item->more != ANSWER_IN_TRANSIT;
			continue;
		}
		if (item->more == ANSWER_IN_TRANSIT && call->transit.timeout_ms != 0) {
			call_transit_announced(call);
			continue;
		}
		char why[256];
		if (item->payload == PAYLOAD_BLOB && !permit_blob_refs(c->session, bytes, why)) { /* it would grant the blob to the caller */
			call_tell_holder(call);
			call_end(s, call, ERR_NOT_FOUND, why);
			continue;
		}
		const struct answer_item answer = { .size = item->size, .app_code = item->app_code, .code = item->code,
						    .payload = item->payload };
		if (item->payload == PAYLOAD_BLOB)
			blobs_touch(tasks_blobs(s->tasks), span_str(c->session->vnet), bytes, s->clock.wall_ms);
		if (item->payload == PAYLOAD_BLOB && strcmp(call->caller->vnet, c->session->vnet) == 0) /* another vnet has other blobs */
			blob_grant_refs(call->caller, bytes);
		s->counters.answers_total++;
		call_pass_on(s, call, answer, bytes, !item->more || !call->stream);
	}
}

static void drop(struct shard *s, struct live_call *call)
{
	call_tell_holder(call);
	call_free(s, call);
}

static int newest_first(const void *a, const void *b)
{
	uint64_t x, y;
	memcpy(&x, a, sizeof x);
	memcpy(&y, b, sizeof y);
	return (x < y) - (x > y);
}

/* The list of the caller is newest first, too: numbers grow. */
void call_cancel(struct conn *c, const struct msg_call_cancel *m)
{
	uint64_t *numbers = c->s->calls->cancels;
	if (m->calls.count == 0)
		return;
	memcpy(numbers, m->calls.at, m->calls.count * sizeof *numbers);
	qsort(numbers, m->calls.count, sizeof *numbers, newest_first);
	uint32_t i = 0;
	for (struct live_call *call = c->session->errands->calls, *next; call; call = next) {
		next = call->caller_next;
		shard_looks(c->s, 1);
		while (i < m->calls.count && numbers[i] > call->number)
			i++;
		if (i == m->calls.count)
			return;
		if (numbers[i] == call->number)
			drop(c->s, call);
	}
}

/* ---- ends ---- */

void calls_drop(struct shard *s, struct session *caller)
{
	while (caller->errands->calls)
		drop(s, caller->errands->calls);
}

void calls_end_refused(struct shard *s, struct session *caller)
{
	for (struct live_call *call = caller->errands->calls, *next; call; call = next) {
		next = call->caller_next;
		shard_looks(s, 4);
		if (permit_quiet(caller, ACCESS_CALL, call->holder ? call->holder->line->service : call->line->service->name))
			continue;
		call_tell_holder(call);
		call_end(s, call, ERR_PERMISSION, "this session no longer has permission to call the service");
	}
}

void calls_return_waiting(struct session *caller)
{
	for (struct live_call *call = caller->errands->calls, *next; call; call = next) {
		next = call->caller_next;
		shard_looks(caller->shard, 4);
		if (!call->holder)
			call_end(caller->shard, call, ERR_UNAVAILABLE, "no worker has got the call, and the connection is moving to another node");
	}
}

void calls_lost(struct shard *s, struct dir_entry *e, const char *why)
{
	while (e->calls)
		call_end(s, e->calls, ERR_NOT_DELIVERED, why);
}

bool calls_running(const struct session *caller, uint64_t last)
{
	const struct live_call *call = caller->errands->calls;
	while (call && (call->number > last || (!call->holder && call->nobody)))
		call = call->caller_next;
	return call != NULL;
}

uint32_t calls_held(const struct session *session)
{
	uint32_t held = 0;
	for (const struct dir_entry *e = session->entries; e; e = e->session_next)
		held += e->in_flight;
	return held;
}
