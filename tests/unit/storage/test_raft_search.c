/* tests/unit/storage/test_raft_search.c: visits every state that a small group of real Raft nodes can reach, breadth first.
 *
 * A step is an event at one node, and then a chain of messages: of those that a node sends, any one arrives and the others are lost. Nodes
 * repeat their messages, so several steps reach several receivers. With DELAYS, one message at a time can also be kept back, and arrive
 * any number of times at any later moment. In every state:
 *
 * 1. A term has one leader.
 * 2. A committed entry is the same on every node, and every later leader has it.
 * 3. With time: no leader has a lease once a later one has been elected.
 * 4. Every connected majority, left alone, elects a leader and commits a new entry.
 *
 * RAFT_SEARCH=large uses the larger bounds. docs/testing.md lists both. */
#include "raft_model.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { TERMS = 8, LOG_MAX = 8, QUEUE = 256 };

/* Each includes those before it. */
enum network { LOSES_REQUESTS, LOSES_ANSWERS, DELAYS };

struct bounds {
	uint8_t voters, standbys, spares; /* spares: nodes that are not members at first */
	bool cold;                        /* no node leads at first; otherwise node 1 does, and all have its barrier */
	uint8_t elections, entries;       /* terms and log entries, beyond those of the first state */
	uint8_t patient;                  /* a set of nodes whose election timer fires only in the check of liveness */
	uint8_t damages;
	uint8_t election_ms;              /* 0: without time */
	bool slow_disks;                  /* a write is stored by an event of its own */
	enum network network;
	uint32_t events;                  /* which of RESTART, DISCONNECT, SUBMIT, TRANSFER, ADD, PROMOTE and REMOVE occur */
};
#define ON(kind) (1u << (kind))
enum { NODE_1 = 1, NODE_3 = 4, CHANGES = ON(ADD) | ON(PROMOTE) | ON(REMOVE) };

struct state {
	uint32_t nodes[NODES], late;
	uint8_t leaders[TERMS];           /* of each term so far */
	uint8_t committed[LOG_MAX];       /* the term of each committed entry; with its index that identifies it */
	uint8_t commit, commit_term;      /* the last of them, and the term in which it was committed */
	uint8_t damages, unused;
};
struct visit { struct state state; uint32_t parent, event, node; };

static struct {
	struct bounds bounds;
	uint32_t count, term_max, index_max;
	struct buf visits;
	struct map64 seen, live; /* by a hash of 63 bits */
	struct visit from;       /* the state that is being expanded, its place in `parent`, and the event that is being tried */
	uint64_t majorities;
} search;

/* ---- failures ---- */

static const struct visit *visit_at(uint32_t place) { return (const struct visit *)(const void *)search.visits.data + place; }

static void print_visit(const struct visit *v)
{
	static const char *const events[] = { "late message", "time", "timer", "disconnect", "stand", "repeat", "step down", "end pre-vote",
					      "stored", "restart", "damage", "resume", "submit", "transfer", "add", "promote", "remove" };
	print_message("node %u: %s %u\n", v->node + 1, events[v->event & 31], v->event >> 5);
	for (uint32_t i = 0; i < search.count; i++) {
		const struct view *x = view_of(v->state.nodes[i]);
		char log[ENTRIES + 1] = "";
		for (uint32_t k = 1; k <= x->last.index; k++)
			log[k - 1] = (char)('0' + x->log[k].term);
		print_message("    %u: %c%s term %u, log %s, commit %u, voters %x, lost up to %u\n", i + 1, "FPCL"[x->role],
			      model.timed && x->has_lease ? " (lease)" : "", x->term, log, x->commit, x->voters, (unsigned)x->lost_up_to.index);
	}
}

static void print_path(uint32_t place)
{
	if (place > 0)
		print_path(visit_at(place)->parent);
	if (place > 0)
		print_visit(visit_at(place));
}

static void require(bool holds, const struct state *s, const char *violation)
{
	if (holds)
		return;
	print_path(search.from.parent);
	print_visit(&(struct visit){ *s, 0, search.from.event, search.from.node });
	fail_msg("%s", violation);
}

/* ---- safety ---- */

static void check_node(struct state *s, uint32_t node)
{
	const struct view *x = view_of(s->nodes[node]);
	for (uint32_t i = 1; i <= x->commit; i++) {
		if (i > s->commit) {
			s->committed[++s->commit] = x->log[i].term;
			s->commit_term = x->term;
		}
		require(s->committed[i] == x->log[i].term, s, "two different entries are committed at one index");
	}
	if (x->role == ROLE_LEADER) {
		require(s->leaders[x->term] == 0 || s->leaders[x->term] == node + 1, s, "a term has two leaders");
		s->leaders[x->term] = (uint8_t)(node + 1);
	}
}

static void check_leaders(const struct state *s)
{
	for (uint32_t i = 0; i < search.count; i++) {
		const struct view *x = view_of(s->nodes[i]);
		if (x->role != ROLE_LEADER)
			continue;
		require(x->term < s->commit_term || x->log[s->commit].term == s->committed[s->commit], s, "a leader lacks a committed entry");
		for (uint32_t term = x->term + 1u; model.timed && x->has_lease && term < TERMS; term++)
			require(s->leaders[term] == 0, s, "a leader has a lease although a later one has been elected");
	}
}

/* ---- liveness: the nodes of `group` run without faults, the others are down ---- */

static uint32_t count_of(uint32_t set) { return (uint32_t)__builtin_popcount(set); }

/* Take the best undamaged log in the group. A majority of its voters is in the group, and has not lost an entry beyond its end. */
static bool is_majority(const struct state *s, uint32_t group)
{
	const struct view *best = NULL;
	uint32_t able = 0;
	for (uint32_t i = 0; i < search.count; i++) {
		const struct view *x = view_of(s->nodes[i]);
		if ((group & x->members) >> i & 1 && x->lost_up_to.index == 0 && (!best || position_before(best->last, x->last)))
			best = x;
	}
	for (uint32_t i = 0; best && i < search.count; i++)
		able |= (uint32_t)!position_before(best->last, view_of(s->nodes[i])->lost_up_to) << i;
	return best && 2 * count_of(best->voters & group & able) > count_of(best->voters);
}

/* The event, and all that follows from it. */
static void run(struct state *s, uint32_t group, uint32_t node, uint32_t event)
{
	uint32_t queue[QUEUE], head = 0, tail = 0;
	for (;;) {
		const struct outcome out = model_step(s->nodes[node], event);
		require(out.state != 0, s, "a node finds another history");
		s->nodes[node] = out.state;
		for (uint32_t i = 0; i < out.count; i++) {
			require(tail < QUEUE, s, "the messages do not end");
			if (group >> (envelope_of(out.sent[i])->to - 1) & 1)
				queue[tail++] = out.sent[i];
		}
		if (view_of(out.state)->writes > 0) {
			event = event_of(STORED, 0);
		} else if (head < tail) {
			node = envelope_of(queue[head])->to - 1;
			event = event_of(RECEIVE, queue[head++]);
		} else {
			return;
		}
	}
}

static bool commits(struct state *s, uint32_t group)
{
	for (uint32_t i = 0; i < search.count; i++) {
		const struct view *x = view_of(s->nodes[i]);
		uint64_t next = x->last.index + 1;
		if (!(group >> i & 1) || !x->accepts_entries || !x->has_lease || x->commit + 1u != next)
			continue;
		run(s, group, i, event_of(SUBMIT, 0));
		if (view_of(s->nodes[i])->commit == next)
			return true;
	}
	return false;
}

static void run_each(struct state *s, uint32_t group, enum event_kind kind)
{
	for (uint32_t i = 0; i < search.count; i++) {
		const struct view *x = view_of(s->nodes[i]);
		bool applies = kind == STORED ? x->writes > 0 : kind == REPEAT || kind == STEP_DOWN ? x->role == ROLE_LEADER : true;
		if (group >> i & 1 && applies)
			run(s, group, i, event_of(kind, 0));
	}
}

static bool goes_on(struct state *s, uint32_t group)
{
	run_each(s, group, STORED);
	for (uint32_t ms = 0; model.timed && ms < 10 * model.election_ms; ms++) {
		run_each(s, group, TIME);
		run_each(s, group, TIMER);
		if (commits(s, group))
			return true;
	}
	for (uint32_t turn = 0; !model.timed && turn <= 3 * search.count; turn++) {
		run_each(s, group, REPEAT);
		if (commits(s, group))
			return true;
		run_each(s, group, STEP_DOWN);
		if (group >> turn % search.count & 1)
			run(s, group, turn % search.count, event_of(STAND, 0));
	}
	return false;
}

static void check_majorities(const struct state *s)
{
	for (uint32_t group = 1; group < 1u << search.count; group++) {
		uint64_t hash = 1;
		if (!is_majority(s, group))
			continue;
		for (uint32_t i = 0; i < search.count; i++)
			hash = mix(hash, group >> i & 1 ? s->nodes[i] : 0);
		if (map64_find(&search.live, hash | 1))
			continue;
		struct state then = *s;
		bool live = goes_on(&then, group);
		if (!live)
			print_message("the nodes of set %x are connected\n", group);
		require(live, s, "a connected majority elects no leader");
		map64_add(&search.live, hash | 1, 0, NULL);
		search.majorities++;
	}
}

/* ---- the search ---- */

static void reach(const struct state *s)
{
	uint64_t words[sizeof *s / 8], hash = 1;
	_Static_assert(sizeof words == sizeof *s, "all bytes of a state are hashed");
	memcpy(words, s, sizeof words);
	for (size_t i = 0; i < COUNT_OF(words); i++)
		hash = mix(hash, words[i]);
	if ((search.seen.count > 0 && memcmp(s, &search.from.state, sizeof *s) == 0) || map64_find(&search.seen, hash | 1))
		return;
	map64_add(&search.seen, hash | 1, 0, NULL);
	check_majorities(s);
	buf_append(&search.visits, &(struct visit){ *s, search.from.parent, search.from.event, search.from.node }, sizeof(struct visit));
}

struct chain_link { struct state state; uint32_t event; const struct chain_link *before; };

/* The event, then every chain of messages that can follow from it, cut off at every length. */
static void follow(struct state s, uint32_t node, uint32_t event, const struct chain_link *before)
{
	const struct chain_link here = { s, event, before };
	for (; before; before = before->before)
		if (before->event == event && memcmp(&before->state, &s, sizeof s) == 0)
			return;
	const struct outcome out = model_step(s.nodes[node], event);
	require(out.state != 0, &s, "a node finds another history");
	if (view_of(out.state)->term > search.term_max || view_of(out.state)->last.index > search.index_max)
		return;
	s.nodes[node] = out.state;
	check_node(&s, node);
	check_leaders(&s);
	if (search.bounds.network >= LOSES_ANSWERS || out.count == 0 || !envelope_of(out.sent[0])->answer)
		reach(&s);
	for (uint32_t i = 0; i < out.count; i++) {
		follow(s, envelope_of(out.sent[i])->to - 1, event_of(RECEIVE, out.sent[i]), &here);
		if (search.bounds.network == DELAYS && s.late == 0) {
			struct state kept = s;
			kept.late = out.sent[i];
			reach(&kept);
		}
	}
}

static void try(uint32_t node, enum event_kind kind, uint32_t argument)
{
	struct state s = search.from.state;
	search.from.node = node;
	search.from.event = event_of(kind, argument);
	s.damages = (uint8_t)(s.damages + (kind == DAMAGE));
	for (uint32_t i = 0; i < search.count && !model.timed; i++) /* a pre-vote changes no other node: one at a time */
		if (i != node && view_of(s.nodes[i])->role == ROLE_PRE_CANDIDATE)
			s.nodes[i] = model_step(s.nodes[i], event_of(END_PRE_VOTE, 0)).state;
	follow(s, node, search.from.event, NULL);
}

static void try_if_on(uint32_t node, enum event_kind kind, uint32_t argument)
{
	if (search.bounds.events & ON(kind))
		try(node, kind, argument);
}

static void try_timers(uint32_t node, const struct view *x)
{
	if (x->role == ROLE_FOLLOWER && search.bounds.patient >> node & 1)
		return;
	if (model.timed && x->due)
		try(node, TIMER, 0);
	if (!model.timed && x->role != ROLE_FOLLOWER)
		try(node, REPEAT, 0);
	if (!model.timed)
		try(node, x->role == ROLE_LEADER ? STEP_DOWN : STAND, 0);
}

static void try_node(uint32_t node)
{
	const struct view x = *view_of(search.from.state.nodes[node]);
	try_timers(node, &x);
	try_if_on(node, RESTART, 0);
	if (x.writes > 0)
		try(node, STORED, 0);
	for (uint32_t keeps = 1; keeps < x.durable && search.from.state.damages < search.bounds.damages; keeps++)
		try(node, DAMAGE, keeps);
	if (x.accepts_entries)
		try_if_on(node, SUBMIT, 0);
	for (uint32_t id = 1; id <= search.count; id++) {
		if (id == node + 1)
			continue;
		try_if_on(node, DISCONNECT, id);
		if (model.timed && x.role == ROLE_LEADER) /* so that it can reach several members in one millisecond */
			try(node, RESUME, id);
		for (enum event_kind kind = TRANSFER; kind <= REMOVE && x.accepts_entries; kind++)
			try_if_on(node, kind, id);
	}
}

static void try_all(void)
{
	struct state s = search.from.state;
	for (uint32_t i = 0; i < search.count; i++)
		try_node(i);
	if (s.late != 0) {
		try(envelope_of(s.late)->to - 1, RECEIVE, s.late);
		s.late = 0;
		reach(&s);
	}
	if (!model.timed)
		return;
	s.late = search.from.state.late ? model_older_message(search.from.state.late) : 0;
	for (uint32_t i = 0; i < search.count; i++)
		s.nodes[i] = model_step(s.nodes[i], event_of(TIME, 0)).state;
	search.from.event = event_of(TIME, 0);
	reach(&s);
}

static struct state first_state(void)
{
	const struct bounds *b = &search.bounds;
	const uint32_t all = (1u << search.count) - 1;
	struct state s = { .commit = 0 };
	for (uint32_t i = 0; i < search.count; i++)
		s.nodes[i] = model_new_node(i + 1);
	for (uint32_t ms = 0; ms < b->election_ms; ms++)
		run_each(&s, all, TIME);
	if (!b->cold) {
		run(&s, all, 0, event_of(STAND, 0));
		run(&s, all, 0, event_of(REPEAT, 0));
		assert_true(view_of(s.nodes[0])->has_lease);
	}
	search.term_max = view_of(s.nodes[0])->term + b->elections;
	search.index_max = (uint32_t)view_of(s.nodes[0])->last.index + b->entries;
	assert_true(search.term_max < TERMS && search.index_max < LOG_MAX);
	for (uint32_t i = 0; i < search.count; i++)
		check_node(&s, i);
	return s;
}

static int search_end(void **state)
{
	(void)state;
	buf_free(&search.visits);
	map64_free(&search.seen, NULL);
	map64_free(&search.live, NULL);
	memset(&search, 0, sizeof search);
	model_end();
	return 0;
}

static void explore(struct bounds b)
{
	uint32_t place = 0, latest_commit_term = 0;
	search.bounds = b;
	search.count = (uint32_t)b.voters + b.standbys + b.spares;
	model_begin(b.voters, b.standbys, b.election_ms, b.slow_disks);
	const struct state first = first_state();
	for (reach(&first); place < search.visits.len / sizeof(struct visit); place++) {
		search.from = (struct visit){ .state = visit_at(place)->state, .parent = place };
		latest_commit_term = MAX_OF(latest_commit_term, (uint32_t)search.from.state.commit_term);
		try_all();
	}
	print_message("%10u states, %u states of a node, %llu connected majorities\n", place, table_count(&model.machines),
		      (unsigned long long)search.majorities);
	assert_int_equal(latest_commit_term, search.term_max); /* the bounds leave room for the last leader to commit */
	(void)search_end(NULL);
}

static bool is_large(void)
{
	const char *size = getenv("RAFT_SEARCH");
	assert_true(!size || strcmp(size, "large") == 0);
	return size != NULL;
}

static void elections_and_commits_are_safe_and_live(void **state)
{
	(void)state;
	explore((struct bounds){ .voters = 3, .cold = true, .elections = 1, .entries = 1, .network = LOSES_ANSWERS, .events = ON(RESTART) });
	explore((struct bounds){ .voters = 3, .elections = 1, .entries = 1, .patient = NODE_1 | NODE_3, .network = DELAYS, .events = ON(SUBMIT) });
	explore((struct bounds){ .voters = 3, .elections = 1, .entries = 1, .patient = NODE_3, .slow_disks = true, .network = LOSES_ANSWERS,
				 .events = ON(SUBMIT) | ON(RESTART) });
	if (!is_large())
		return;
	explore((struct bounds){ .voters = 3, .elections = 3, .entries = 2, .patient = NODE_3, .network = LOSES_ANSWERS, .events = ON(SUBMIT) });
	explore((struct bounds){ .voters = 3, .elections = 1, .entries = 1, .patient = NODE_1 | NODE_3, .slow_disks = true, .network = DELAYS,
				 .events = ON(SUBMIT) | ON(RESTART) });
}

static void standbys_and_changes_of_members_are_safe_and_live(void **state)
{
	(void)state;
	explore((struct bounds){ .voters = 3, .standbys = 1, .elections = 1, .entries = 1, .patient = NODE_1 | NODE_3, .events = ON(PROMOTE) });
	explore((struct bounds){ .voters = 2, .spares = 1, .elections = 1, .entries = 3, .events = CHANGES });
	if (!is_large())
		return;
	explore((struct bounds){ .voters = 3, .standbys = 1, .elections = 1, .entries = 1, .network = LOSES_ANSWERS, .events = CHANGES });
	explore((struct bounds){ .voters = 2, .spares = 1, .elections = 2, .entries = 3, .events = CHANGES });
}

static void damaged_logs_are_safe_and_live(void **state)
{
	(void)state;
	explore((struct bounds){ .voters = 3, .elections = 1, .entries = 1, .damages = 3 });
	if (!is_large())
		return;
	explore((struct bounds){ .voters = 3, .elections = 1, .entries = 2, .damages = 3, .events = ON(SUBMIT) });
	explore((struct bounds){ .voters = 2, .standbys = 1, .elections = 1, .entries = 2, .damages = 2, .events = ON(PROMOTE) | ON(REMOVE) });
}

static void leases_are_safe_and_live(void **state)
{
	const struct bounds three = { .voters = 3, .elections = 1, .entries = 1, .patient = NODE_1 | NODE_3, .election_ms = 2 };
	const uint32_t faults[] = { ON(DISCONNECT), ON(RESTART), ON(TRANSFER) };
	struct bounds b = three;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(faults); i++) {
		b.events = faults[i];
		explore(b);
	}
	if (!is_large())
		return;
	b.events = ON(DISCONNECT) | ON(RESTART) | ON(TRANSFER);
	explore(b);
	b.events = ON(DISCONNECT);
	b.election_ms = 5;
	explore(b);
	b = three;
	b.network = DELAYS;
	explore(b);
	explore((struct bounds){ .voters = 2, .standbys = 1, .elections = 1, .entries = 2, .election_ms = 2,
				 .events = ON(DISCONNECT) | ON(PROMOTE) | ON(REMOVE) });
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_teardown(elections_and_commits_are_safe_and_live, search_end),
		cmocka_unit_test_teardown(standbys_and_changes_of_members_are_safe_and_live, search_end),
		cmocka_unit_test_teardown(damaged_logs_are_safe_and_live, search_end),
		cmocka_unit_test_teardown(leases_are_safe_and_live, search_end),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
