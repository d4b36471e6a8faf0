/* tests/simbroker/cluster_time.c: sets clocks wrong, and checks the time and the date of each leader. See cluster_time.h. */
#include "cluster.h"

enum { SKEW_MS = 8000, LATE_MS = 6000 /* stalls and pauses hold a message up for less */, HOUR_MS = 3600000 };

static void set_skew(struct cluster *x, int node, int64_t ms)
{
	x->time.skew_ms[node] = ms;
	sim_wall_skew(x->scene->world, node, ms);
	scene_mark(x->scene, MARK_WALL_JUMPED);
}

void time_skew(struct cluster *x)
{
	struct sim *w = x->scene->world;
	int node = (int)sim_rand_below(w, (uint64_t)x->count);
	x->time.skewed = true;
	set_skew(x, node, (int64_t)sim_rand_below(w, 2 * (uint64_t)SKEW_MS) - SKEW_MS);
}

int time_wrong(struct cluster *x)
{
	struct sim *w = x->scene->world;
	int node = (x->frail + (int)sim_rand_below(w, (uint64_t)x->count / 2)) % x->count;
	int64_t hours = 1 + (int64_t)sim_rand_below(w, scene_one_in(x->scene, 2) ? 5 : 24 * 30);
	if (x->grows || x->shrinks) /* among one or two members the right clocks are no majority */
		return node;
	x->time.wrong = true;
	set_skew(x, node, hours * (scene_one_in(x->scene, 2) ? HOUR_MS : -HOUR_MS));
	return node;
}

void time_started(struct machine *m)
{
	m->cluster->time.told_ns[m->number] = 0;
	m->cluster->time.started_ns[m->number] = scene_now(m->cluster->scene);
}

/* How far the majority's clocks may have misled a node. */
static int64_t doubt_ms(const struct cluster_time *t)
{
	return (int64_t)t->jumps_ms + (t->skewed ? 2 * SKEW_MS : 0) + (t->jumps_ms || t->skewed || t->wrong ? LATE_MS : 0);
}

/* It has heard a leader, or each node that can have voted for it had. The only voter leads without hearing anybody, like a single node. */
static bool could_know(const struct machine *m)
{
	const struct cluster_time *t = &m->cluster->time;
	const struct raft_members *members = log_members(m->shard->log);
	bool others = false;
	for (uint32_t i = 0; i < members->count; i++)
		others = others || (members->at[i].votes && members->at[i].id != m->node->state.id);
	for (int i = 0; i < m->cluster->count; i++)
		others = others && (i == m->number || (t->told_ns[i] && t->told_ns[i] < t->started_ns[m->number]));
	return t->told_ns[m->number] || others;
}

static int64_t date_error_ms(const struct machine *m)
{
	return (int64_t)(m->shard->clock.date_ms - io_wall_ms(m->io)) + m->cluster->time.skew_ms[m->number];
}

void time_taken_over(struct machine *m)
{
	struct cluster_time *t = &m->cluster->time;
	struct scene *sc = m->cluster->scene;
	int64_t offset = (int64_t)(m->shard->clock.wall_ms - m->shard->clock.now_ms), doubt = could_know(m) ? 0 : doubt_ms(t);
	if (!t->served)
		t->last = t->lowest = t->highest = offset;
	if (offset > t->highest + doubt || offset < t->lowest - doubt - LATE_MS)
		scene_violate(sc, "W1: %s takes over, and moves the log's time by %lld ms", m->name, (long long)(offset - t->last));
	sc->jumped_ms += (uint64_t)MAX_OF(offset - t->last, 0);
	sc->marks[MARK_WRONG_CLOCK_LEADS] += llabs(t->skew_ms[m->number]) >= HOUR_MS;
	t->served = true;
	t->last = offset;
	t->lowest = MIN_OF(t->lowest, offset);
	t->highest = MAX_OF(t->highest, offset);
}

void time_turned(struct machine *m)
{
	struct cluster_time *t = &m->cluster->time;
	if (!t->told_ns[m->number] && m->shard && (m->serves || link_with(m->node, NODE_SERVES)))
		t->told_ns[m->number] = scene_now(m->cluster->scene);
	if (m->serves && !m->shard->idle && llabs(date_error_ms(m)) > doubt_ms(t) + LATE_MS)
		scene_violate(m->cluster->scene, "W2: the date of %s is off by %lld ms", m->name, (long long)date_error_ms(m));
}
