/* tests/simbroker/cluster_chaos.c: partitions, power cuts everywhere, damage anywhere, loss on a minority, clocks, and an operator. */
#include "cluster_damage.h"
#include "storage/log/member.h"

static uint64_t below(const struct cluster *x, uint64_t bound) { return sim_rand_below(x->scene->world, bound); }
static int any_node(const struct cluster *x) { return (int)below(x, (uint64_t)x->count); }
static struct machine *a_frail(struct cluster *x) { return &x->machines[(x->frail + (int)below(x, (uint64_t)x->count / 2)) % x->count]; }
static enum sim_crash_pattern a_pattern(const struct cluster *x) { return (enum sim_crash_pattern)below(x, SIM_CRASH_PATTERNS); }

/* ---- the network ---- */

static void join_all(void *ctx)
{
	const struct cluster *x = ctx;
	for (int i = 0; i < x->count * x->count; i++)
		sim_sever(x->scene->world, i / x->count, i % x->count, false);
}

/* One or two nodes from the rest: both ways or one, from all or from some. */
static void part(struct cluster *x)
{
	unsigned apart = 1u << cluster_any(x);
	apart |= below(x, 3) == 0 ? 1u << any_node(x) : 0;
	uint64_t way = below(x, 4), some = below(x, 3) == 0;
	for (int i = 0; i < x->count * x->count; i++) {
		int in = i / x->count, out = i % x->count;
		if (!(apart >> in & 1) || apart >> out & 1 || (some && below(x, 2) == 0))
			continue;
		sim_sever(x->scene->world, in, out, way != 0);
		sim_sever(x->scene->world, out, in, way != 1);
	}
	scene_mark(x->scene, MARK_PARTITION);
	sim_after(x->scene->world, SIM_MS * below(x, 1500), join_all, x);
}

/* A firewall around one node begins to reject. Mostly that node is told nothing. */
static void reject(struct cluster *x, int node)
{
	bool told = below(x, 4) == 0;
	for (int other = 0; other < x->count; other++) {
		if (other != node)
			sim_reject(x->scene->world, other, node);
		if (other != node && told)
			sim_reject(x->scene->world, node, other);
	}
	scene_mark(x->scene, MARK_PARTITION);
	sim_after(x->scene->world, SIM_MS * below(x, 1500), join_all, x);
}

static void reset(struct cluster *x)
{
	int from = cluster_any(x);
	sim_reset_links(x->scene->world, from, any_node(x));
}

/* Slow enough that faults meet entries and files of which only some pieces have arrived. */
static void narrow(struct cluster *x)
{
	int node = cluster_any(x);
	sim_node_rate(x->scene->world, node, below(x, 3) == 0 ? 0 : (1u << 20) + below(x, 4 << 20));
}

/* ---- machines ---- */

static void black_out(struct cluster *x)
{
	for (int i = 0; i < x->count; i++)
		cluster_crash(x, i, a_pattern(x));
	scene_mark(x->scene, MARK_BLACKOUT);
}

static void stop(struct cluster *x) { x->machines[cluster_any(x)].stops = true; }

static uint64_t a_long_pause_ms(const struct cluster *x) { return ELECTION_MS / 2 + below(x, 4 * (uint64_t)ELECTION_MS); }

/* When the machine wakes up, its clients reach it before the other nodes do. */
static void suspend(struct cluster *x, int node)
{
	uint64_t ms = a_long_pause_ms(x);
	sim_suspend(x->scene->world, node, SIM_MS * ms);
	for (int other = 0; other < x->count; other++) {
		sim_sever(x->scene->world, node, other, other != node);
		sim_sever(x->scene->world, other, node, other != node);
	}
	sim_after(x->scene->world, SIM_MS * (ms + below(x, ELECTION_MS)), join_all, x);
}

static void freeze_in_turn(struct cluster *x, int node) { x->machines[node].freeze_ms = a_long_pause_ms(x); }

/* The send that has begun cannot be stopped. The process freezes here if others are to follow in this turn. */
void chaos_on_send(void *machine, void *conn)
{
	struct machine *m = machine;
	check_send(m, conn);
	if (m->freeze_ms > 0 && m->serves && !m->cluster->healed && m->shard->conns.dirty)
		m->freeze_ms = sim_freeze_here(m->cluster->scene->world, m->number, SIM_MS * m->freeze_ms) ? 0 : m->freeze_ms;
}

static void disk_speed(const struct cluster *x, int node, uint64_t most_ns)
{
	const struct sim_latency quick = { 20 * SIM_US, 60 * SIM_US }, slow = { 20 * SIM_US, most_ns };
	sim_disk_speed(x->scene->world, node, (struct sim_disk_speed){ quick, slow, quick });
}

/* The new leader must have what the old one has confirmed, and the old one must come back without it. */
static void crash_if_ahead(void *machine)
{
	const struct machine *m = machine;
	if (!m->cluster->healed && cluster_unsynced(m) > 0)
		cluster_crash(m->cluster, m->number, a_pattern(m->cluster));
}

static void slow_down(struct cluster *x)
{
	int node = cluster_any(x);
	sim_after(x->scene->world, SIM_MS * below(x, 2 * (uint64_t)ELECTION_MS), crash_if_ahead, &x->machines[node]);
	for (int i = 0; i < x->count; i++)
		disk_speed(x, i, i != node ? 60 * SIM_US : below(x, 4) == 0 ? 2 * SIM_MS * ELECTION_MS : 10 * SIM_MS);
}

/* ---- disks ---- */

/* The second of five suffers only where all are well: a cluster that is replacing the first has four voters. */
static bool may_suffer(const struct cluster *x, const struct machine *m)
{
	if (x->grows || x->shrinks) /* one or two voters survive no loss */
		return !x->shrinks && check_whole(x);
	return x->formed && (m->number == x->frail || check_whole(x));
}

static void lose(struct cluster *x, bool all)
{
	struct machine *m = a_frail(x);
	if (!may_suffer(x, m))
		return;
	*(all ? &m->wipes : &m->loses_file) = true;
	cluster_crash(x, m->number, a_pattern(x));
}

static void wipe(struct cluster *x) { lose(x, true); }
static void lose_file(struct cluster *x) { lose(x, false); }

static void each_index(void *ctx, const char *name)
{
	uint32_t *lowest = ctx, number = segment_number(name, "idx");
	*lowest = number ? MIN_OF(*lowest, number) : *lowest;
}

void chaos_before_start(struct machine *m)
{
	char name[SEGMENT_NAME_MAX];
	uint32_t sealed = UINT32_MAX;
	if (!m->loses_file)
		return;
	m->loses_file = false;
	uint64_t which = below(m->cluster, 5);
	(void)m->io->v->list(m->io, "", each_index, &sealed);
	segment_name(name, sealed, which == 2 ? "idx" : "log");
	(void)m->io->v->unlink(m->io, which == 0 ? "vote" : which == 1 ? "checkpoint" : name);
}

/* ---- the operator ---- */

static void ask(struct cluster *x, enum verb verb, int node)
{
	const struct msg m = { .kind = FRAME_REQUEST, .request = { .verb = (uint16_t)verb, .name = span_of(cluster_label(node), 1),
			       .text = span_str(cluster_label(node) + 2), .settings = QUEUE_SETTINGS_UNSET } };
	if (x->operator.welcome)
		link_send_as(&x->operator, &m, 1, NULL, 0);
}

static void transfer(struct cluster *x) { ask(x, VERB_CLUSTER_TRANSFER, any_node(x)); }
/* A node with a wrong clock seldom stands for election by itself. */
static void wrong_clock(struct cluster *x) { ask(x, VERB_CLUSTER_TRANSFER, time_wrong(x)); }
static void checkpoint(struct cluster *x) { ask(x, VERB_CHECKPOINT, 0); }
static void shuffle(struct cluster *x)
{
	int node = a_frail(x)->number;
	if (!x->grows)
		ask(x, below(x, 2) ? VERB_CLUSTER_ADD : VERB_CLUSTER_REMOVE, node);
}

static void resize(void *ctx)
{
	struct cluster *x = ctx;
	bool resizes = !x->healed && (x->grows || x->shrinks), due = resizes && scene_now(x->scene) >= x->resize_ns;
	int missing = members_missing(x);
	if (resizes)
		members_slow_copies(x);
	if (due && x->shrinks && below(x, 3) > 0)
		ask(x, VERB_CLUSTER_REMOVE, any_node(x));
	else if ((due || x->healed) && missing >= 0)
		ask(x, VERB_CLUSTER_ADD, missing);
	sim_after(x->scene->world, SIM_MS * (1 + below(x, 2 * (uint64_t)ELECTION_MS)), resize, x);
}

/* Cordons stay after the healing, also those of all nodes. The cluster must finish its work all the same. */
static void cordon(void *ctx)
{
	struct cluster *x = ctx;
	if (x->healed)
		return;

	const enum verb verb = below(x, 3) > 0 ? VERB_CLUSTER_CORDON : VERB_CLUSTER_UNCORDON;
	ask(x, verb, cluster_any(x));
	sim_after(x->scene->world, SIM_MS * (1 + below(x, ELECTION_MS)), cordon, x);
}

static void operator_up(void *owner, bool resumed) { (void)owner, (void)resumed; }
static void operator_down(void *owner) { (void)owner; }
static void operator_frame(void *owner, const struct msg *m, const struct frame *f) { (void)owner, (void)m, (void)f; }

/* ---- all of it ---- */

static void (*const harms[])(struct cluster *x) = {
	part, part, reset, black_out, stop, time_skew, wrong_clock, slow_down, wipe, lose_file, damage_rot, damage_fail_reads,
	transfer, checkpoint, shuffle, narrow,
};

static void harm(void *ctx)
{
	struct cluster *x = ctx;
	uint64_t which = below(x, COUNT_OF(harms));
	if (!x->healed && x->harms >> which & 1)
		harms[which](x);
	if (x->healed)
		damage_scrub_now(x);
	else if (x->harms >> 30 == 3) /* in a quarter of the seeds, all disks are bad */
		damage_rot(x);
	sim_after(x->scene->world, SIM_MS * (1 + below(x, 2 * (uint64_t)x->harm_every_ms)), harm, x);
}

/* These faults can break a lease only where the rest of the cluster is well enough to elect another leader. */
static void strain_lease(void *ctx)
{
	static void (*const strains[])(struct cluster *x, int node) = { reject, suspend, freeze_in_turn };
	struct cluster *x = ctx;
	bool ready = x->scene->leader != LEADER_NONE;
	if (x->healed)
		return;
	for (int i = 0; i < x->count; i++)
		ready = ready && x->machines[i].shard;
	if (ready) {
		int node = below(x, 8) == 0 ? any_node(x) : x->scene->leader;
		strains[below(x, COUNT_OF(strains))](x, node);
	}
	sim_after(x->scene->world, SIM_MS * (ready ? 600 + below(x, 1000) : 1 + below(x, 100)), strain_lease, x);
}

void chaos_begin(struct cluster *x)
{
	x->harms = (uint32_t)sim_rand(x->scene->world);
	x->harm_every_ms = 30 + (uint32_t)below(x, 300);
	x->operator = (struct link){ .up = operator_up, .down = operator_down, .frame = operator_frame };
	link_open_at(&x->operator, x->scene, "cluster-operator", x, -1); /* it must be able to add any node again */
	sim_after(x->scene->world, SIM_MS * below(x, 100), harm, x);
	sim_after(x->scene->world, 0, resize, x);
	if (below(x, 2) == 0)
		sim_after(x->scene->world, SIM_MS * below(x, 500), strain_lease, x);
	if (x->seed % 4 == 2)
		sim_after(x->scene->world, 0, cordon, x);
}

void chaos_heal(struct cluster *x)
{
	x->healed = true;
	join_all(x);
	for (int i = 0; i < x->count; i++) {
		disk_speed(x, i, 60 * SIM_US);
		sim_freeze(x->scene->world, i, 0);
		sim_node_rate(x->scene->world, i, 0);
	}
}
