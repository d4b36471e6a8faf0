/* tests/unit/test_raft_nemesis.c: groups of 1 to 7 under everything at once, then in peace. raft_world.h says what must hold all the time.
 * RAFT_SEEDS=FROM..TO runs others. */
#include "raft_world.h"

enum { CHAOS_MS = 3000, PEACE_MS = 60 * ELECTION };
enum fault { CRASH, KILL, BLACKOUT, ISOLATE, SPLIT, ONE_WAY, FREEZE, SLOW_DISK, DAMAGE, SNAPSHOT, TRANSFER, MEMBERS, FAULTS };

static struct { uint64_t cuts, installs, changes, damages, terms, entries; } total;

static struct node *anyone(void) { return &w.nodes[1 + dice(w.count)]; }

static struct node *a_leader(void)
{
	struct node *x = anyone();
	for (uint32_t i = 0; i < w.count && !leads(x); i++)
		x = &w.nodes[1 + x->id % w.count];
	return x;
}

static uint32_t voters_of(const struct raft_members *members)
{
	uint32_t count = 0;
	for (uint32_t i = 0; i < members->count; i++)
		count += members->at[i].votes;
	return count;
}

static bool any_doubt(void)
{
	for (uint32_t id = 1; id <= w.count; id++)
		if (w.nodes[id].promise.doubt.index > 0)
			return true;
	return false;
}

static void change_members(struct node *x, uint32_t voters_least)
{
	const struct raft_members *members = raft_node_members(x->raft);
	const struct raft_member one = members->at[dice(members->count)];
	if (!one.votes)
		total.changes += change(x, dice(8) ? RAFT_PROMOTE : RAFT_REMOVE, one.id) == ERR_OK;
	else if (dice(3) == 0 && voters_of(members) > voters_least)
		total.changes += change(x, RAFT_REMOVE, one.id) == ERR_OK;
	else if (dice(3) == 0 && w.count < NODES && members->count < 7 && change(x, RAFT_ADD, w.count + 1) == ERR_OK)
		start(node_add());
}

static void strike(enum fault fault, uint32_t faults)
{
	struct node *x = dice(2) || fault >= TRANSFER ? a_leader() : anyone();
	uint32_t sides = dice(1u << (NODES + 1));
	if (fault == CRASH || fault == KILL || fault == DAMAGE)
		crash(x);
	if (fault == KILL)
		tell_gone(x);
	if (fault == DAMAGE && x->durable > x->base && !any_doubt()) {
		damage(x, x->durable - 1 - dice(MIN_OF(x->durable - x->base, 20u)));
		total.damages++;
	}
	if (fault == CRASH && dice(2))
		start(x);
	for (uint32_t id = 1; fault == BLACKOUT && sides % 4 == 0 && id <= w.count; id++)
		crash(&w.nodes[id]);
	if (fault == ISOLATE)
		isolate(x, true);
	for (uint32_t a = 1; fault == SPLIT && a <= NODES; a++)
		for (uint32_t b = 1; b <= NODES; b++)
			w.cut[a][b] = (sides >> a ^ sides >> b) & 1;
	if (fault == ONE_WAY)
		*(sides % 2 ? &w.cut[x->id][anyone()->id] : &w.cut[anyone()->id][x->id]) = true;
	if (fault == FREEZE)
		x->frozen_ms = w.now + dice(4ull * ELECTION);
	if (fault == SLOW_DISK)
		x->disk_ms = dice(40);
	if (fault == SNAPSHOT && x->raft && x->writes == 0) {
		x->base = MAX_OF(x->base, x->applied - MIN_OF(x->applied, sides % 10));
		raft_node_forget(x->raft, x->base);
	}
	if (fault == TRANSFER && leads(x))
		(void)!raft_node_transfer(x->raft, clock_of(x), dice(w.count + 1));
	if (fault == MEMBERS && leads(x))
		change_members(x, faults >> DAMAGE & 1 ? 3 : 1); /* damage is borne by a minority only */
}

static void mend(struct node *x)
{
	isolate(x, false);
	x->disk_ms = 1;
	if (!x->raft)
		start(x);
}

static void chaos(uint32_t faults)
{
	uint32_t pace = 10 + dice(100), load = 2 + dice(30);
	while (w.now < CHAOS_MS) {
		enum fault fault = dice(FAULTS);
		struct node *x = a_leader();
		if (faults >> fault & 1 && dice(fault == MEMBERS || fault == SNAPSHOT ? 2 : pace) == 0)
			strike(fault, faults);
		if (dice(pace) < 2)
			mend(anyone());
		if (dice(load) == 0 && leads(x) && x->writes < 8)
			(void)submit(x);
		if (dice(20) == 0 && x->raft)
			raft_node_resume(x->raft, clock_of(x), anyone()->id);
		step();
	}
}

/* Is a majority of each list of members that may count still there without this one? */
static bool dispensable(const struct node *x)
{
	for (uint32_t id = 1; id <= w.count; id++) {
		const struct raft_members *members = w.nodes[id].raft ? raft_node_members(w.nodes[id].raft) : NULL;
		uint32_t there = 0;
		for (uint32_t i = 0; members && i < members->count; i++)
			there += members->at[i].votes && members->at[i].id != x->id && w.nodes[members->at[i].id].raft;
		if (members && members->count > 0 && 2 * there <= voters_of(members))
			return false;
	}
	return !any_doubt();
}

/* With a damaged log as well there may be nobody whom a majority can elect: see docs/adr/0002. */
static bool any_change_undecided(void)
{
	for (const struct node *x = w.nodes + 1; x <= w.nodes + w.count; x++)
		for (uint64_t i = x->base + 1; i <= x->last; i++)
			if (x->log[i].type == RAFT_CHANGE && !same(x->log[i], w.truth[i]))
				return true;
	return false;
}

static void peace(void)
{
	w.loss = w.doubles = w.late = w.unread = 0;
	for (uint32_t id = 1; id <= w.count; id++)
		mend(&w.nodes[id]);
	for (uint32_t i = 0; i < 4; i++) { /* a bare majority must do */
		struct node *x = anyone();
		if (dispensable(x))
			crash(x);
	}
	run(LATE_MAX + ELECTION);
	struct node *x = leader_within(PEACE_MS);
	if (!x && any_doubt() && any_change_undecided()) {
		print_message("seed %llu: damage during a change of members has stopped the group\n", (unsigned long long)w.seed);
		return;
	}
	HOLDS(x != NULL && submit(x) == ERR_OK);
	const struct raft_members members = *raft_node_members(x->raft);
	uint64_t term = x->promise.term, until = w.now + PEACE_MS;
	for (uint32_t i = 0; i < members.count; i++) {
		const struct node *y = &w.nodes[members.at[i].id];
		while (y->raft && (y->applied < x->last || y->writes > 0 || y->promise.doubt.index > 0)) {
			HOLDS(w.now < until && leads(x) && w.latest_term == term);
			step();
		}
		HOLDS(!y->raft || raft_node_members(y->raft)->count == members.count);
	}
}

static void nothing_committed_is_lost_and_a_majority_goes_on(void **state)
{
	static const uint32_t sizes[] = { 1, 2, 3, 3, 3, 4, 5, 5, 7 };
	unsigned from = 1, to = 1000 / SLOWER;
	const char *seeds = getenv("RAFT_SEEDS");
	(void)state;
	assert_true(!seeds || sscanf(seeds, "%u..%u", &from, &to) == 2);
	for (uint32_t seed = from; seed <= to; seed++) {
		world_begin(seed, sizes[seed % COUNT_OF(sizes)], 1 + seed % 8);
		uint32_t *rates[] = { &w.loss, &w.doubles, &w.late, &w.unread }, faults = dice(1u << FAULTS);
		for (size_t i = 0; i < COUNT_OF(rates); i++)
			*rates[i] = dice(2) ? dice(30) : 0;
		for (uint32_t id = 1; id <= w.count; id++)
			w.nodes[id].speed = 92 + dice(17);
		faults |= dice(1u << FAULTS);
		chaos(w.count < 3 ? faults & ~(1u << DAMAGE) : faults);
		peace();
		total.cuts += w.cuts;
		total.installs += w.installs;
		total.terms += w.latest_term;
		total.entries += w.committed;
	}
	const uint64_t met[] = { total.entries, total.terms, total.cuts, total.installs, total.changes, total.damages };
	const char *const names[] = { "entries", "terms", "logs cut", "snapshots installed", "changes of members", "damaged logs" };
	for (size_t i = 0; i < COUNT_OF(met); i++) {
		print_message("%10llu %s\n", (unsigned long long)met[i], names[i]);
		assert_true(met[i] >= (to - from) / 10);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(nothing_committed_is_lost_and_a_majority_goes_on) };
	return cmocka_run_group_tests(tests, NULL, world_end);
}
