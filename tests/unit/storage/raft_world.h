/* tests/unit/storage/raft_world.h: Raft nodes with disks and a network in memory, a millisecond at a time. After every event it must hold:
 *
 *  K1 an entry that is committed anywhere is the same everywhere, for ever
 *  K2 a term has one leader; the hard state never goes back, and is durable before any message depends on it
 *  K4 what a node acknowledges is on its disk; what is committed is on a majority of disks and with every later leader
 *  K7 a leader that has a lease is the latest, and is a voter */
#pragma once

#include "storage/raft/raft_node.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { NODES = 12, ENTRIES = 4096, TERMS = 1024, WRITES = 256, LATE_MAX = 512, ELECTION = 50, BEAT = 5 };

struct item { enum raft_type type; uint32_t term, value; }; /* value: its bytes in `values` */
struct node {
	uint32_t election_ms, longest_ms; /* of its next start, and of all earlier ones */
	uint64_t id;
	struct raft_node *raft;        /* NULL: down */
	struct raft_hard_state hard_state;
	uint64_t base, durable, last;  /* of its snapshot, its disk, its memory */
	uint64_t applied, pull_ms;
	uint64_t lost;                 /* the highest entry that damage has taken */
	uint32_t speed, disk_ms;       /* of its clock, in percent; what a write takes at most, 0 = it hangs */
	uint64_t frozen_ms;
	uint32_t writes;
	struct write { uint64_t index; struct item item; } queue[WRITES];
	struct item disk[ENTRIES], log[ENTRIES];
};

static struct {
	uint64_t seed, dice, now;
	struct node nodes[NODES + 1];  /* by id */
	uint32_t count, window;
	uint32_t loss, doubles, late, unread; /* percent */
	bool cut[NODES + 1][NODES + 1];
	struct buf post[LATE_MAX];     /* messages by the time they arrive */
	struct buf values[4 * ENTRIES];
	uint32_t value_count;
	struct item truth[ENTRIES];
	uint64_t truth_term[ENTRIES];  /* in which each was committed */
	uint64_t committed, leaders[TERMS], latest_term;
	uint64_t cuts, installs, entries_sent;
} w;

#define HOLDS(what) ((what) ? (void)0 : broken(#what, __LINE__))
static void broken(const char *what, int line)
{
	fail_msg("seed %llu at %llu ms, line %d: %s", (unsigned long long)w.seed, (unsigned long long)w.now, line, what);
}

static uint32_t dice(uint64_t below)
{
	w.dice = w.dice * 6364136223846793005u + 1442695040888963407u;
	return (uint32_t)((w.dice >> 33) % below);
}

static uint64_t clock_of(const struct node *x) { return x->id * 100000 + w.now * x->speed / 100; }
static bool leads(const struct node *x) { return x->raft && raft_node_leader(x->raft) == x->id; }
static bool same(struct item a, struct item b) { return a.value == b.value && a.term == b.term; }
static struct raft_entry entry_of(struct item i) { return (struct raft_entry){ i.type, i.term, buf_span(&w.values[i.value]) }; }

/* The bytes of each entry end with their number. */
static struct item item_new(const struct raft_entry *e)
{
	uint32_t value = ++w.value_count;
	HOLDS(value < COUNT_OF(w.values));
	buf_append(&w.values[value], e->bytes.data, e->bytes.len);
	buf_append(&w.values[value], &value, sizeof value);
	return (struct item){ e->type, (uint32_t)e->term, value };
}

static struct raft_members members_at(const struct item *log, uint64_t index)
{
	struct raft_members members = { 0 };
	while (index > 0 && log[index].type != RAFT_CHANGE)
		index--;
	HOLDS(index == 0 || members_decode(entry_of(log[index]).bytes, &members));
	return members;
}

/* ---- hooks ---- */

static void on_hard_state(void *ctx, const struct raft_hard_state *p)
{
	struct node *x = ctx;
	HOLDS(p->term >= x->hard_state.term && p->term < TERMS);
	HOLDS(p->term > x->hard_state.term || x->hard_state.voted_for == 0 || p->voted_for == x->hard_state.voted_for);
	x->hard_state = *p;
}

static void on_write(void *ctx, uint64_t index, const struct raft_entry *e)
{
	struct node *x = ctx;
	struct item item = { e->type, (uint32_t)e->term, 0 };
	HOLDS(index > x->applied && index <= x->last + 1 && index < ENTRIES && x->writes < WRITES);
	if (leads(x))
		item = item_new(e);
	else
		memcpy(&item.value, e->bytes.data + e->bytes.len - sizeof item.value, sizeof item.value);
	w.cuts += index <= x->last;
	x->log[x->last = index] = item;
	x->queue[x->writes++] = (struct write){ index, item };
}

static bool on_read(void *ctx, uint64_t to, uint64_t index, struct raft_entry *out)
{
	const struct node *x = ctx;
	HOLDS(index > x->base && index <= x->last && out->term == x->log[index].term && members_find(raft_node_members(x->raft), to) >= 0);
	*out = entry_of(x->log[index]);
	return dice(100) >= w.unread;
}

static void post(const struct raft_message *m, uint64_t ms)
{
	buf_append(&w.post[(w.now + ms) % LATE_MAX], m, sizeof *m);
}

static void on_send(void *ctx, const struct raft_message *m)
{
	const struct node *x = ctx;
	if (m->kind == RAFT_VOTE || (m->kind == RAFT_VOTE_REPLY && m->yes))
		HOLDS(x->hard_state.term == m->term && x->hard_state.voted_for == (m->kind == RAFT_VOTE ? m->from : m->to));
	if (m->kind == RAFT_APPEND_REPLY && m->yes) {
		HOLDS(m->position.index <= x->durable);
		for (uint32_t i = 0; i < x->writes; i++)
			HOLDS(x->queue[i].index > m->position.index);
	}
	w.entries_sent += m->entry.type != RAFT_NO_ENTRY;
	if (w.cut[m->from][m->to] || dice(100) < w.loss)
		return;
	struct raft_message sent = *m;
	sent.election_ms = x->election_ms;
	do
		post(&sent, dice(100) < w.late ? 1 + dice(dice(4) ? 10 : LATE_MAX - 1) : 1);
	while (dice(100) < w.doubles);
}

static void on_snapshot_needed(void *ctx, uint64_t from)
{
	struct node *x = ctx;
	HOLDS(w.nodes[from].base > x->applied);
	x->pull_ms = x->pull_ms ? x->pull_ms : w.now + 1 + dice(2ull * ELECTION);
}

/* ---- what must hold ---- */

static void check_majority(const struct node *x, uint64_t index)
{
	const struct raft_members members = members_at(x->log, x->last);
	int lead = 0;
	for (uint32_t i = 0; i < members.count; i++) {
		const struct node *y = &w.nodes[members.at[i].id];
		if (members.at[i].votes)
			lead += y->lost >= index || (y->durable >= index && same(y->disk[index], x->log[index])) ? 1 : -1;
	}
	HOLDS(lead > 0);
}

static void check(struct node *x)
{
	uint64_t commit = raft_node_commit(x->raft), term = x->hard_state.term;
	HOLDS(commit >= x->applied && commit <= x->last);
	if (commit > w.committed) {
		HOLDS(w.leaders[term] == x->id && x->log[commit].term == term);
		check_majority(x, commit);
	}
	for (; x->applied < commit; x->applied++) {
		if (x->applied == w.committed) {
			w.truth[++w.committed] = x->log[x->applied + 1];
			w.truth_term[w.committed] = term;
		}
		HOLDS(same(w.truth[x->applied + 1], x->log[x->applied + 1]));
	}
	if (!leads(x))
		return;
	HOLDS(w.leaders[term] == 0 || w.leaders[term] == x->id);
	HOLDS(term < w.truth_term[w.committed] || (x->last >= w.committed && same(x->log[w.committed], w.truth[w.committed])));
	w.leaders[term] = x->id;
	w.latest_term = MAX_OF(w.latest_term, term);
	HOLDS((term == w.latest_term && members_is_voter(raft_node_members(x->raft), x->id)) || !raft_node_has_lease(x->raft, clock_of(x)));
}

/* ---- nodes ---- */

static void start(struct node *x)
{
	const uint64_t no_vote_until_ms = x->longest_ms > x->election_ms ? clock_of(x) + x->longest_ms : 0;
	x->longest_ms = MAX_OF(x->longest_ms, x->election_ms);
	x->raft = raft_node_new(&(struct raft_node_config){
		.id = x->id, .election_ms = x->election_ms, .no_vote_until_ms = no_vote_until_ms, .heartbeat_ms = BEAT,
		.window = w.window, .seed = dice(1u << 30),
		.base = { x->base, x->disk[x->base].term }, .members = members_at(x->disk, x->base),
		.hooks = { x, on_hard_state, on_write, on_read, on_send, on_snapshot_needed } });
	x->applied = x->base;
	x->last = x->durable;
	memcpy(x->log, x->disk, (x->last + 1) * sizeof *x->log);
	for (uint64_t i = x->base + 1; i <= x->last; i++) {
		const struct raft_entry e = entry_of(x->log[i]);
		HOLDS(raft_node_restore(x->raft, &e));
	}
	raft_node_start(x->raft, clock_of(x), &x->hard_state);
	check(x);
}

static void land(struct node *x)
{
	x->disk[x->durable = x->queue[0].index] = x->queue[0].item;
	memmove(x->queue, x->queue + 1, --x->writes * sizeof *x->queue);
}

/* The write under way may be whole, or have cut the log and no more. */
static void crash(struct node *x)
{
	if (x->writes > 0 && x->disk_ms > 0 && dice(2)) {
		land(x);
		x->durable -= dice(2);
	}
	raft_node_free(x->raft);
	x->raft = NULL;
	x->writes = 0;
	x->pull_ms = x->frozen_ms = 0;
}

static inline void damage(struct node *x, uint64_t keeps)
{
	const struct raft_position end = { x->durable, x->disk[x->durable].term };
	x->hard_state.lost_up_to = position_before(end, x->hard_state.lost_up_to) ? x->hard_state.lost_up_to : end;
	x->lost = MAX_OF(x->lost, x->durable);
	x->durable = keeps;
}

static void install(struct node *x)
{
	uint64_t index = 0;
	x->pull_ms = 0;
	for (uint32_t id = 1; id <= w.count; id++)
		index = MAX_OF(index, w.nodes[id].base);
	if (!raft_node_lacks(x->raft, (struct raft_position){ index, w.truth[index].term }))
		return;
	crash(x);
	memcpy(x->disk, w.truth, (index + 1) * sizeof *x->disk);
	x->base = x->durable = index;
	w.installs++;
	start(x);
}

static struct node *node_add(void)
{
	struct node *x = &w.nodes[++w.count];
	x->id = w.count;
	x->speed = 100;
	x->election_ms = ELECTION;
	x->disk_ms = 1;
	return x;
}

/* ---- the world ---- */

static int world_end(void **state)
{
	(void)state;
	for (uint32_t id = 1; id <= w.count; id++)
		raft_node_free(w.nodes[id].raft);
	for (uint32_t i = 0; i <= w.value_count; i++)
		buf_free(&w.values[i]);
	for (uint32_t i = 0; i < LATE_MAX; i++)
		buf_free(&w.post[i]);
	memset(&w, 0, sizeof w);
	return 0;
}

static void world_begin(uint64_t seed, uint32_t voters, uint32_t window)
{
	struct raft_members members = { .count = voters };
	struct buf bytes = { 0 };
	(void)world_end(NULL);
	w.seed = seed;
	w.dice = seed * 0x9e3779b97f4a7c15u;
	w.window = window;
	for (uint32_t i = 0; i < voters; i++)
		members.at[i] = (struct raft_member){ i + 1, true, "" };
	members_encode(&members, &bytes);
	w.truth[++w.committed] = item_new(&(struct raft_entry){ RAFT_CHANGE, 1, buf_span(&bytes) });
	buf_free(&bytes);
	while (w.count < voters) {
		struct node *x = node_add();
		x->disk[++x->durable] = w.truth[1];
		start(x);
	}
}

static void step(void)
{
	struct buf *due = &w.post[++w.now % LATE_MAX];
	for (size_t at = 0; at < due->len; at += sizeof(struct raft_message)) {
		const struct raft_message *m = (const void *)(due->data + at);
		struct node *x = &w.nodes[m->to];
		if (w.now < x->frozen_ms) {
			post(m, x->frozen_ms - w.now);
		} else if (x->raft) {
			HOLDS(raft_node_receive(x->raft, clock_of(x), m));
			check(x);
		}
	}
	due->len = 0;
	for (struct node *x = w.nodes + 1; x <= w.nodes + w.count; x++) {
		if (!x->raft || w.now < x->frozen_ms)
			continue;
		check(x);
		if (x->writes > 0 && x->disk_ms > 0 && dice(x->disk_ms) == 0) {
			land(x);
			raft_node_stored(x->raft);
			check(x);
		}
		if (x->pull_ms && w.now >= x->pull_ms)
			install(x);
		raft_node_tick(x->raft, clock_of(x));
		HOLDS(raft_node_next_ms(x->raft) > clock_of(x));
	}
}

static void run(uint32_t ms)
{
	while (ms-- > 0)
		step();
}

/* NULL: none has a lease within that time. */
static struct node *leader_within(uint32_t ms)
{
	for (; ms > 0; ms--, step())
		for (struct node *x = w.nodes + 1; x <= w.nodes + w.count; x++)
			if (x->raft && raft_node_has_lease(x->raft, clock_of(x)))
				return x;
	return NULL;
}

static enum err submit(struct node *x) { return raft_node_submit(x->raft, clock_of(x), RAFT_COMMAND, span_str("x")); }
static enum err change(struct node *x, enum raft_change what, uint64_t id)
{
	return raft_node_change(x->raft, clock_of(x), what, id, "");
}

static void isolate(const struct node *x, bool cut)
{
	for (uint32_t id = 1; id <= NODES; id++)
		w.cut[id][x->id] = w.cut[x->id][id] = cut;
}

/* The others lose their connections to this node. It may be dead, or alive behind a firewall that rejects. */
static void tell_gone(const struct node *x)
{
	for (struct node *y = w.nodes + 1; y <= w.nodes + w.count; y++)
		if (y->raft && y != x)
			raft_node_disconnected(y->raft, clock_of(y), x->id);
}
