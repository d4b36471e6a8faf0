/* tests/unit/storage/test_raft_nemesis.c: groups of 1 to 7 under everything at once, then in peace. raft_world.h says what must hold all
 * the time. RAFT_SEEDS=FROM..TO runs others. */
#include "raft_world.h"

enum { CHAOS_MS = 3000, PEACE_MS = 60 * ELECTION };
enum fault { CRASH, KILL, BLACKOUT, ISOLATE, REJECT, SPLIT, ONE_WAY, FREEZE, SLOW_DISK, DAMAGE, SNAPSHOT, TRANSFER, MEMBERS, FAULTS };

static struct { uint64_t cuts, installs, changes, damages, terms, entries, rescues, stops; } total;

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

static bool is_damaged(const struct node *x) { return x->hard_state.lost_up_to.index > 0; }
static struct raft_position end_of(const struct node *x) { return (struct raft_position){ x->last, x->log[x->last].term }; }

static void change_members(struct node *x)
{
	const struct raft_members *members = raft_node_members(x->raft);
	const struct raft_member one = members->at[dice(members->count)];
	if (!one.votes)
		total.changes += change(x, dice(8) ? RAFT_PROMOTE : RAFT_REMOVE, one.id) == ERR_OK;
	else if (dice(3) == 0 && voters_of(members) > 1)
		total.changes += change(x, RAFT_REMOVE, one.id) == ERR_OK;
	else if (dice(3) == 0 && w.count < NODES && members->count < 7 && change(x, RAFT_ADD, w.count + 1) == ERR_OK)
		start(node_add());
}

static void strike(enum fault fault)
{
	struct node *x = dice(2) || fault >= TRANSFER ? a_leader() : anyone();
	uint32_t sides = dice(1u << (NODES + 1));
	if (fault == CRASH || fault == KILL || fault == DAMAGE)
		crash(x);
	if (fault == KILL || fault == REJECT)
		tell_gone(x);
	if (fault == DAMAGE && x->durable > x->base) {
		damage(x, x->durable - 1 - dice(MIN_OF(x->durable - x->base, 20u)));
		total.damages++;
	}
	if (fault == CRASH && dice(2))
		start(x);
	for (uint32_t id = 1; fault == BLACKOUT && sides % 4 == 0 && id <= w.count; id++)
		crash(&w.nodes[id]);
	if (fault == ISOLATE || fault == REJECT)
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
		change_members(x);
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
			strike(fault);
		if (dice(pace) < 2)
			mend(anyone());
		if (dice(load) == 0 && leads(x) && x->writes < 8)
			(void)submit(x);
		if (dice(20) == 0 && x->raft)
			raft_node_resume(x->raft, clock_of(x), anyone()->id);
		step();
	}
}

/* Must the running nodes elect a leader, without node `except`? Take the best undamaged log among them. They must if a majority of its
 * voters runs and has not lost an entry beyond its end. Otherwise a committed entry may be missing, and they have to wait. */
static bool must_elect(const struct node *except)
{
	const struct node *best = NULL;
	for (const struct node *x = w.nodes + 1; x <= w.nodes + w.count; x++)
		if (x->raft && x != except && !is_damaged(x) && (!best || position_before(end_of(best), end_of(x))))
			best = x;
	const struct raft_members members = best ? members_at(best->log, best->last) : (struct raft_members){ 0 };
	uint32_t there = 0;
	for (uint32_t i = 0; i < members.count; i++) {
		const struct node *x = &w.nodes[members.at[i].id];
		there += members.at[i].votes && x->raft && x != except && !position_before(end_of(best), x->hard_state.lost_up_to);
	}
	return 2 * there > voters_of(&members);
}

static void peace(void)
{
	uint32_t damaged = 0;
	w.loss = w.doubles = w.late = w.unread = 0;
	for (uint32_t id = 1; id <= w.count; id++) {
		mend(&w.nodes[id]);
		damaged += is_damaged(&w.nodes[id]);
	}
	HOLDS(damaged > 0 || must_elect(NULL));
	for (uint32_t i = 0; i < 4; i++) { /* a bare majority must do */
		struct node *x = anyone();
		if (must_elect(x))
			crash(x);
	}
	run(LATE_MAX + ELECTION);
	struct node *x = leader_within(PEACE_MS);
	if (!x && !must_elect(NULL)) { /* late messages may have made a stopped node necessary */
		for (uint32_t id = 1; id <= w.count; id++)
			mend(&w.nodes[id]);
		x = leader_within(PEACE_MS);
	}
	total.rescues += x && damaged > 1;
	if (!x && damaged > 0 && !must_elect(NULL)) {
		total.stops++;
		return;
	}
	HOLDS(x != NULL && submit(x) == ERR_OK);
	const struct raft_members members = *raft_node_members(x->raft);
	uint64_t term = x->hard_state.term, until = w.now + PEACE_MS;
	for (uint32_t i = 0; i < members.count; i++) {
		const struct node *y = &w.nodes[members.at[i].id];
		while (y->raft && (y->applied < x->last || y->writes > 0 || y->hard_state.lost_up_to.index > 0)) {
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
		chaos(faults);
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
	print_message("%10llu groups went on with several damaged logs\n%10llu stopped, since a committed entry may be lost\n",
		      (unsigned long long)total.rescues, (unsigned long long)total.stops);
	assert_true(total.rescues >= (to - from) / 200 && total.stops <= 1 + (to - from) / 2);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(nothing_committed_is_lost_and_a_majority_goes_on) };
	return cmocka_run_group_tests(tests, NULL, world_end);
}
