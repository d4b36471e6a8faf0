/* clientlib/client/dial.c: see dial.h. In the flow: a lost connection -> DIAL -> net.c, which runs each attempt. */
#include <netdb.h>

#include "client.h"
#include "wire/base/backoff.h"
#include "wire/msg/series.h"

enum { QUICK_ATTEMPTS = 5, STAGGER_MAX_MS = 5000, TRIAL_MS = 250, KEPT_MS = 2000, SHORT_PAUSE_MS = 1000 };
enum { ALONE_MS = 60000 }; /* longer than any attempt lasts */
enum { HOLD_FACTOR = 3, HOLD_MAX_MS = 3000 };

/* ---- the open attempts ---- */

void dial_swap(struct hlk *c, struct link *other)
{
	const struct link current = c->link;
	c->link = *other;
	*other = current;
}

/* `node`: UINT32_MAX stands for any. */
bool dial_tries(const struct hlk *c, uint32_t node)
{
	for (int i = c->dial.others ? DIAL_OTHERS : 0; i >= 0; i--) {
		const struct link *l = i > 0 ? &c->dial.others[i - 1] : &c->link;
		if (l->state != LINK_WAITING && (node == UINT32_MAX || l->node == node))
			return true;
	}
	return false;
}

bool dial_is_open(const struct hlk *c)
{
	return dial_tries(c, UINT32_MAX);
}

static void close_other(struct hlk *c, struct link *other)
{
	dial_swap(c, other);
	net_link_free(c);
	dial_swap(c, other);
}

void dial_close_others(struct hlk *c)
{
	struct link *others = c->dial.others;
	for (int i = 0; others && i < DIAL_OTHERS; i++)
		close_other(c, &others[i]);

	c->dial.others = NULL;
	free(others);
}

static bool is_fallback(const struct hlk *c, uint32_t node)
{
	return c->indirect && node >= c->nodes_given;
}

/* The oldest attempt that is not the oldest of its kind. A slow link needs that one, at the balancer and behind it. */
static struct link *least_needed(struct hlk *c)
{
	struct link *oldest[2] = { NULL, NULL }, *found = NULL;
	for (int i = 0; i <= DIAL_OTHERS; i++) {
		struct link *l = i < DIAL_OTHERS ? &c->dial.others[i] : &c->link;
		struct link **of_kind = &oldest[is_fallback(c, l->node)], *younger = l;
		if (!*of_kind || l->number < (*of_kind)->number) {
			younger = *of_kind;
			*of_kind = l;
		}

		if (younger && (!found || younger->number < found->number))
			found = younger;
	}
	return found;
}

/* Leaves a free place in c->link. */
static void make_room(struct hlk *c)
{
	struct dial *d = &c->dial;
	if (c->link.state == LINK_WAITING)
		return;

	if (!d->others) {
		struct link *others = calloc(DIAL_OTHERS, sizeof *others);
		ENSURE(others != NULL);
		for (int i = 0; i < DIAL_OTHERS; i++)
			others[i].fd = -1;
		d->others = others;
	}

	for (struct link *l = d->others; l < d->others + DIAL_OTHERS; l++) {
		if (l->state == LINK_WAITING) {
			dial_swap(c, l);
			return;
		}
	}

	dial_swap(c, least_needed(c));
	net_link_free(c);
}

/* ---- the round ---- */

static void forget_addresses(struct dial *d)
{
	if (d->addresses)
		freeaddrinfo(d->addresses);
	d->addresses = d->address = NULL;
	d->address_number = 0;
}

/* Chooses the address of the next attempt. Returns true if that starts a new round. */
static bool move_on(struct hlk *c)
{
	struct dial *d = &c->dial;
	d->newest = 0;
	if (d->address && d->address->ai_next) {
		d->address = d->address->ai_next;
		d->address_number++;
		return false;
	}

	forget_addresses(d);
	d->node = d->sent_by ? d->sent_by - 1 : d->node;
	d->node = d->trial ? d->node : nodes_next(c);
	d->sent_by = 0;
	d->trial = false;
	if (d->node < c->node_count)
		return false;

	d->node = 0;
	d->round++;
	return true;
}

void dial_go_to(struct hlk *c, uint32_t node, uint32_t sent_by)
{
	struct dial *d = &c->dial;
	forget_addresses(d);
	d->node = node;
	d->sent_by = sent_by;
	d->newest = 0;
	d->trial = false;
}

/* If a call times out now, its error names the silent node, unless a failure says more. */
static void note_silence(struct hlk *c)
{
	struct session *s = &c->session;
	if (s->last_code != 0 || c->node_count == 1)
		return;

	s->last_code = HLK_NETWORK;
	(void)cause_hold(&s->last_cause, no_cause());
	(void)snprintf(s->last_text, sizeof s->last_text, "cannot connect to %.300s: no answer", c->nodes[c->dial.node].url);
}

/* The follower can relay, and a TLS session with it can be resumed. That takes less of a slow link than a handshake with the leader. */
static void close_slow_trial(struct hlk *c)
{
	for (int i = c->dial.others ? DIAL_OTHERS : 0; i >= 0; i--) {
		struct link *l = i > 0 ? &c->dial.others[i - 1] : &c->link;
		const bool is_unconnected_trial = l->trial && l->state == LINK_CONNECTING && l->number == c->dial.newest;
		if (is_unconnected_trial && c->nodes[l->node].kind == NODE_TLS)
			close_other(c, l);
	}
}

void dial_begin(struct hlk *c)
{
	struct dial *d = &c->dial;
	if (d->newest != 0) {
		close_slow_trial(c);
		note_silence(c);
		d->silent++;
		(void)move_on(c);
	}

	if (!dial_is_open(c)) {
		d->series++;
		refusal_attempt(c); /* any of the open attempts may be the one that is refused, so the oldest counts */
	}
	make_room(c);
	c->link.number = d->newest = ++d->begun;
	c->link.node = d->node;
	c->link.address_number = d->address_number;
	c->link.begun_ms = c->link.hold_ms = c->now_ms;
	c->link.trial = d->trial;
	d->due_ms = INT64_MAX;
}

void dial_stagger(struct hlk *c)
{
	struct dial *d = &c->dial;

	/* A standalone broker has no other node to reach, and one before 0.7.0 would take each attempt for a login of its own. */
	const bool knows_series = c->session.features & FEATURE_SERIES;
	if (c->node_count == 1 && !knows_series) {
		d->due_ms = c->now_ms + ALONE_MS;
		return;
	}

	if (is_fallback(c, d->node) && d->silent > 0) { /* this address may be unreachable, so it costs the balancer no turn */
		d->due_ms = c->now_ms;
		return;
	}

	/* A single node that stays silent may be starting, or busy with the handshakes of a whole fleet. */
	const bool backs_off = c->node_count == 1 && d->silent >= QUICK_ATTEMPTS;
	const uint64_t half = backoff_double(DIAL_STAGGER_MS, backs_off ? d->silent - QUICK_ATTEMPTS + 1 : 0, STAGGER_MAX_MS) / 2;
	const uint64_t wait_ms = half + (knows_series ? client_random(c) % half : half);
	d->due_ms = c->now_ms + (d->trial ? TRIAL_MS : (int64_t)wait_ms);
}

/* The round goes on at the first other node among them, so that each node still has its turn. It cannot go on in the middle of a host's
 * addresses, so the attempts at the other addresses of this host stay open. */
static void close_those_behind(struct hlk *c)
{
	struct dial *d = &c->dial;
	const struct link *l = &c->link;
	uint32_t first = UINT32_MAX, node = 0;
	for (int i = 0; d->others && i < DIAL_OTHERS; i++) {
		struct link *other = &d->others[i];
		const bool is_behind = other->state != LINK_WAITING && other->state <= l->state && other->number > l->number;
		const bool is_at_other_address = other->node == l->node && other->address_number != l->address_number;
		if (!is_behind || other->trial || is_at_other_address)
			continue;

		if (other->node != l->node && other->number < first) {
			first = other->number;
			node = other->node;
		}
		if (other->number == d->newest) /* the next attempt takes its place, also among the addresses of a host */
			d->newest = 0;
		close_other(c, other);
	}

	if (first != UINT32_MAX)
		dial_go_to(c, node, 0);
}

/* A node answers, so the link may only be slow. Further TLS handshakes would slow it down for all clients that share it. */
void dial_advanced(struct hlk *c)
{
	const struct dial *d = &c->dial;
	struct link *l = &c->link;

	/* A TCP connection shows less, because a frozen node accepts that too. Behind a balancer, it must not cost that a turn. */
	if (l->state == LINK_TLS)
		l->hold_ms = c->now_ms + MIN_OF(HOLD_FACTOR * (c->now_ms - l->begun_ms), (int64_t)HOLD_MAX_MS);
	else if (is_fallback(c, l->node))
		return;

	/* During the look-up of a host, no further attempt is planned yet. */
	const bool next_is_planned = d->due_ms != INT64_MAX, follows_redirect = d->sent_by != 0;
	if (next_is_planned && !follows_redirect)
		close_those_behind(c);
}

int64_t dial_due_ms(const struct hlk *c)
{
	int64_t due_ms = c->dial.due_ms;
	for (int i = c->dial.others ? DIAL_OTHERS : 0; i >= 0; i--) {
		const struct link *l = i > 0 ? &c->dial.others[i - 1] : &c->link;
		if (l->state != LINK_WAITING)
			due_ms = MAX_OF(due_ms, l->hold_ms);
	}
	return due_ms;
}

/* Its follower has just spoken, and holds the HELLO until there is a leader. */
void dial_again(struct hlk *c)
{
	struct dial *d = &c->dial;
	dial_go_to(c, c->link.node, 0);
	c->link.number = d->newest = ++d->begun;
	d->series++;
	d->stays = true;
	dial_stagger(c);
	d->due_ms += KEPT_MS;
}

static int64_t pause_ms(struct hlk *c)
{
	uint64_t bound = backoff_double(c->backoff_min_ms, c->dial.round - 1, c->backoff_max_ms);
	if (c->clustered || dial_is_open(c)) /* silent nodes may cost further seconds of claim_wait */
		bound = MIN_OF(bound, MAX_OF(c->backoff_min_ms, (uint64_t)SHORT_PAUSE_MS));
	return (int64_t)(1 + client_random(c) % bound);
}

void dial_failed(struct hlk *c)
{
	struct dial *d = &c->dial;
	const struct link *l = &c->link;
	if (c->now_ms < l->due_ms) /* it has not timed out */
		d->silent = 0;
	else
		loop_dial_end(c); /* the clients beside it get their turn */

	if (d->sent_to && !d->sent_by) { /* one hop: nodes that name each other make no loop */
		const bool trial = d->trial;
		dial_go_to(c, d->sent_to - 1, l->node + 1);
		d->trial = trial;
		d->due_ms = c->now_ms;
	} else if (l->number == d->newest) {
		d->due_ms = c->now_ms + (move_on(c) ? pause_ms(c) : 0);
	}
}

void dial_lost(struct hlk *c)
{
	struct dial *d = &c->dial;
	uint32_t node = c->link.node;
	if (c->indirect)
		node = node < c->nodes_given ? (node + 1) % c->nodes_given : 0;
	else if (c->clustered) /* another node knows whether this one still leads */
		node = d->sent_to ? d->sent_to - 1 : (node + 1) % c->node_count;

	dial_go_to(c, node, 0);
	d->due_ms = c->now_ms + (int64_t)(client_random(c) % c->backoff_min_ms);
}

void dial_welcomed(struct hlk *c)
{
	struct dial *d = &c->dial;
	dial_close_others(c);
	dial_go_to(c, c->link.node, 0);
	d->failures = d->round = d->silent = d->refused_by = d->sent_to = 0;
	d->stays = false;
	chain_leave(&c->to_dial);
}

void dial_free(struct hlk *c)
{
	dial_close_others(c);
	forget_addresses(&c->dial);
	free(c->dial.refusal);
}
