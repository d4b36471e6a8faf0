/* broker/cluster/history_copy.c: copies the history from another node, if this one has a gap that the other lacks (broker/history/copy.h).
 *
 * It takes one file at a time, preferably from a follower, and rests for twice as long as each file took. */
#include "broker/history/copy.h"
#include "node_impl.h"

enum { RETRY_MS = 100, SILENT_MS = 5000, AFTER_FAILURE_MS = 10000, REST_FACTOR = 2, REST_MAX_MS = 2000 };

static struct history *history_of(const struct node *n) { return n->shard ? n->shard->history : NULL; }

void history_fill_state(struct node *n)
{
	const struct history *h = history_of(n);
	const struct log_segments at = n->log ? log_segments(n->log) : (struct log_segments){ 0, 1, 0 };
	n->state.history_gap_ms = h ? history_saved_gap_ms(h) : UINT64_MAX;
	n->state.purged_below = history_erasing(h) ? 0 : MIN_OF(at.oldest, at.unsealed - 1);
}

uint32_t nodes_unpurged(const struct shard *s, uint32_t below, char names[256])
{
	const struct node *n = node_of(s);
	uint32_t awaited = 0;
	size_t len = 0;

	names[0] = '\0';
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		const struct node_link *l = link_named(n, p->address.name);
		if (!roster_named(n, p->address.name) || p->last.purged_below >= below)
			continue;

		/* Every such member is named, but only one that reports its progress and still acknowledges entries is waited for. */
		const bool reports = l && l->state.flags & NODE_SERVES_HISTORY;
		awaited += reports && health_of(n, l->state.id) <= FOLLOWER_BEHIND;
		if (len < 256)
			len += (size_t)snprintf(names + len, 256 - len, "%s%s", len ? ", " : "", p->address.name);
	}
	return awaited;
}

/* ---- who has what ---- */

/* The state of a member that is connected and reports its history, or NULL. */
static const struct node_state *reported_by(const struct node *n, const struct peer *p)
{
	const struct node_link *l = link_named(n, p->address.name);
	if (!l || !roster_named(n, p->address.name))
		return NULL;
	return l->state.flags & NODE_SERVES_HISTORY ? &l->state : NULL;
}

/* A node that is down gives nothing, so nobody waits for it. */
uint32_t history_flags(const struct node *n)
{
	const struct history *h = history_of(n);
	if (h && history_is_at_limit(h))
		return NODE_HISTORY_AT_LIMIT;

	const uint64_t own_gap_ms = h && history_has_room_for_copy(h) ? history_saved_gap_ms(h) : 0;

	for (const struct peer *p = n->peers; p < n->peers + n->peer_count && own_gap_ms > 0; p++) {
		const struct node_state *other = reported_by(n, p);
		if (other && other->history_gap_ms < own_gap_ms)
			return NODE_LACKS_HISTORY;
	}
	return 0;
}

/* Of a member that is down, this is what it reported last. NULL if that is not known. */
static const struct node_state *last_report_of(const struct node *n, const char *name)
{
	if (strcmp(name, n->self.name) == 0)
		return &n->state;
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
		if (strcmp(p->address.name, name) == 0 && !peer_is_foreign(n, p) && p->last.flags & NODE_SERVES_HISTORY)
			return &p->last;
	return NULL;
}

bool history_is_only_on(const struct node *n, const char *name)
{
	const struct node_state *holder = last_report_of(n, name);
	if (!holder || lineage_is_stale(n))
		return false;

	bool has_others = false;
	for (uint32_t i = 0; i <= n->peer_count; i++) {
		const struct node_state *other = i < n->peer_count ? reported_by(n, &n->peers[i]) : &n->state;
		if (!other || other->id == holder->id)
			continue;

		/* At history_max, each node drops its oldest tasks at a moment of its own. That is no reason to keep one running. */
		if (other->history_gap_ms <= holder->history_gap_ms || other->flags & NODE_HISTORY_AT_LIMIT)
			return false;
		has_others = true;
	}
	return has_others;
}

/* ---- the giver ---- */

void history_list_asked(struct node *n, struct node_link *l, const struct node_file *m)
{
	struct buf list = { NULL, 0, 0 };
	struct node_msg answer = { .kind = NODE_DATA, .file = *m };

	const bool listed = history_of(n) && history_list(history_of(n), m->number, &list);
	answer.file.code = listed ? ERR_OK : ERR_AGAIN;
	answer.bytes = buf_span(&list);
	link_say(l, &answer);

	buf_free(&list);
	n->more = true;
}

/* ---- the receiver ---- */

void history_copy_forget(struct node *n)
{
	if (history_of(n))
		history_copy_end(history_of(n));
	n->history = (struct history_copy){ .stage = COPY_IDLE };
}

static void give_up(struct node *n)
{
	history_copy_forget(n);
	n->history.due_ms = n->now_ms + AFTER_FAILURE_MS;
	n->history.tidied = true;
}

static struct node_link *bulk_link(const struct node *n, uint64_t id)
{
	for (struct node_link *l = n->links.first; l; l = l->next)
		if (l->bulk && l->state.id == id && link_counts(n, l))
			return l;
	return NULL;
}

/* Of two nodes whose histories reach equally far back, a follower is preferred. */
static bool is_better_giver(const struct node_state *other, const struct node_state *best)
{
	if (other->history_gap_ms != best->history_gap_ms)
		return other->history_gap_ms < best->history_gap_ms;
	return best->flags & NODE_LEADS;
}

/* The member whose history reaches furthest back, if that is further than this node's. 0 = none. */
static uint64_t best_giver(const struct node *n)
{
	const struct node_state *best = NULL;
	for (const struct node_link *l = n->links.first; l; l = l->next) {
		const struct node_state *other = &l->state;
		const bool can_give = l->bulk && link_counts(n, l) && other->flags & NODE_SERVES_HISTORY;
		if (!can_give || other->history_gap_ms >= history_gap_ms(history_of(n)))
			continue;

		if (!best || is_better_giver(other, best))
			best = other;
	}
	return best ? best->id : 0;
}

void history_list_arrived(struct node *n, const struct node_link *l, const struct node_msg *m)
{
	struct history_copy *copy = &n->history;
	if (copy->stage != COPY_LISTING || m->file.ticket != copy->ticket)
		return;

	if (m->file.code != ERR_OK) {
		copy->due_ms = n->now_ms + RETRY_MS;
		return;
	}

	copy->due_ms = n->now_ms;
	if (!history_copy_begin(history_of(n), m->bytes, l->state.history_gap_ms)) {
		give_up(n);
		return;
	}

	node_note(n, SHARD_DEBUG, "history", "copying the history from node %s", l->peer.name);
	copy->stage = COPY_FILES;
}

static void fetched(struct node *n, const struct pull_order *order, enum err e)
{
	struct history_copy *copy = &n->history;
	history_copy_fetched(history_of(n), e);
	if (order->lacked_space) {
		history_copy_lacks_space(history_of(n));
		node_note(n, SHARD_WARN, "history",
			  "the other nodes' history does not fit on this disk; free some space, and this node copies it");
	}

	const uint64_t took_ms = n->now_ms - copy->asked_ms;
	const uint64_t rest_ms = MIN_OF(REST_FACTOR * took_ms, (uint64_t)REST_MAX_MS);
	copy->due_ms = n->now_ms + (e == ERR_OK ? rest_ms : RETRY_MS);
	if (e == ERR_IO)
		give_up(n);
}

static void fetch_next(struct node *n)
{
	struct history *h = history_of(n);
	struct history_copy *copy = &n->history;
	uint32_t number = history_copy_next(h);

	copy->asked_ms = n->now_ms;
	if (number == 0) {
		copy->stage = COPY_IDLE;
		copy->due_ms = n->now_ms + SILENT_MS;
		n->more = true;
		return;
	}

	const struct pull_order order = {
		.file = { .kind = FILE_HISTORY, .number = number, .size = history_erasure_index(h) },
		.from = copy->from,
	};
	pull_begin(&n->pulls[PULL_HISTORY], &order, fetched);
	n->more = true;
}

static void choose_giver(struct node *n)
{
	struct history_copy *copy = &n->history;
	copy->from = best_giver(n);
	if (copy->from == 0)
		return;

	copy->index = log_applied(n->log);
	copy->stage = COPY_LISTING;
	copy->sealed = false;
}

/* Without an answer, the request is repeated after SILENT_MS. */
static void ask_for_list(struct node *n, struct node_link *l)
{
	struct history_copy *copy = &n->history;
	copy->ticket = ++n->tickets;
	copy->due_ms = n->now_ms + SILENT_MS;

	const struct node_msg request = {
		.kind = NODE_GET,
		.file = { .ticket = copy->ticket, .kind = FILE_HISTORY_LIST, .number = copy->index },
	};
	link_say(l, &request);
	n->more = true;
}

void history_copy_run(struct node *n)
{
	struct history *h = history_of(n);
	struct history_copy *copy = &n->history;
	if (!h || n->now_ms < copy->due_ms || n->pulls[PULL_HISTORY].stage != PULL_IDLE)
		return;

	if (!copy->tidied) { /* what an earlier process has left may have been erased since */
		(void)n->io->v->unlink(n->io, HISTORY_INCOMING);
		(void)n->io->v->unlink(n->io, n->pulls[PULL_HISTORY].part);
		copy->tidied = true;
	}

	copy->due_ms = n->now_ms + RETRY_MS;
	if (copy->stage == COPY_IDLE && !n->snapshot.active && history_has_room_for_copy(h))
		choose_giver(n);
	if (copy->stage == COPY_IDLE)
		return;

	if (copy->stage == COPY_LISTING && !copy->sealed && history_copy_prepare(h, copy->index)) {
		copy->index = log_applied(n->log); /* the files that are replaced may have rows up to here */
		copy->sealed = true;
	}

	struct node_link *l = bulk_link(n, copy->from);
	if (!l) {
		give_up(n);
	} else if (copy->stage == COPY_LISTING && copy->sealed) {
		ask_for_list(n, l);
	} else if (copy->stage == COPY_FILES) {
		copy->due_ms = n->now_ms;
		if (history_copy_may_finish(h))
			fetch_next(n);
	}
}
