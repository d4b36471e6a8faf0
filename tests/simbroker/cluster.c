/* tests/simbroker/cluster.c: the processes of a cluster: they start, end in order or crash, and are started again. */
#include "cluster.h"

static const char *const labels[MACHINES_MAX] = {
	"a=tcp://127.0.0.1:50", "b=tcp://127.0.0.1:51", "c=tcp://127.0.0.1:52", "d=tcp://127.0.0.1:53", "e=tcp://127.0.0.1:54",
};

const char *cluster_label(int node) { return labels[node]; }

static void on_note(void *ctx, enum shard_level level, const char *module, const char *event, const char *text)
{
	static const struct { const char *words; enum mark mark; } signs[] = {
		{ "installed a snapshot up to", MARK_SNAPSHOT }, { "bytes after entry", MARK_TRUNCATED },
		{ "asks the others for intact copies", MARK_DOUBT },
		{ "is intact again", MARK_SEGMENT_MENDED }, { "rejoins as a new member", MARK_REJOINED },
		{ "was removed", MARK_MEMBER_REMOVED }, { "leads no more", MARK_DEPOSED },
	};
	const struct machine *m = ctx;
	struct scene *sc = m->cluster->scene;
	for (size_t i = 0; i < COUNT_OF(signs); i++)
		sc->marks[signs[i].mark] += strstr(text, signs[i].words) != NULL;
	if (m->cluster->says && level < SHARD_DEBUG)
		(void)printf("%.3f %s %s.%s %s\n", (double)scene_now(sc) / 1e6 - 1e6, m->name, module, event, text);
}

/* For clients each end and each beginning of a leader is as a restart of the broker. */
static void serve(struct machine *m, bool serves)
{
	struct scene *sc = m->cluster->scene;
	if (m->serves == serves)
		return;
	m->serves = serves;
	m->serves_ns = scene_now(sc);
	sc->restarts += m->cluster->formed;
	if (serves)
		time_taken_over(m);
	sc->leader = serves ? m->number : sc->leader == m->number ? LEADER_NONE : sc->leader;
	sc->marks[MARK_TAKEOVER] += serves && m->cluster->formed;
	m->cluster->formed = true;
}

static void start(void *ctx);

static void ended(struct machine *m)
{
	struct scene *sc = m->cluster->scene;
	m->io = NULL;
	m->node = NULL;
	m->shard = NULL;
	m->stops = false;
	serve(m, false);
	sim_after(sc->world, SIM_MS * (1 + sim_rand_below(sc->world, scene_one_in(sc, 3) ? 1000 : 50)), start, m);
}

uint64_t cluster_unsynced(const struct machine *m) { return m->shard ? m->checked - m->kept : 0; }

void cluster_crash(struct cluster *x, int node, enum sim_crash_pattern pattern)
{
	struct machine *m = &x->machines[node];
	if (!m->io)
		return;
	on_note(m, SHARD_INFO, "sim", "crash", sim_crash_name(pattern));
	x->scene->marks[MARK_CRASH_AHEAD] += cluster_unsynced(m) > 0;
	sim_crash(x->scene->world, node, pattern);
	ended(m);
}

static void on_fatal(void *ctx, const char *what, int errno_value)
{
	struct machine *m = ctx;
	struct io *io = m->io;
	on_note(m, SHARD_ERROR, "sim", "fatal", what);
	if (!m->cluster->scene->disk_fails || strstr(what, "whose log differs") || strstr(what, "differs from that of"))
		scene_violate(m->cluster->scene, "C8: %s stops: %s: %s", m->name, what, strerror(errno_value));
	cluster_crash(m->cluster, m->number, SIM_KILL);
	(void)io_reap(io, 0);
}

static enum err open_shard(void *ctx, const struct shard_cluster *cluster, bool create, struct shard **out, char text[256])
{
	struct machine *m = ctx;
	struct shard_config config = m->cluster->settings(m->cluster->ctx, m->io);
	config.cluster = cluster;
	config.create = create;
	config.node = m->name;
	config.open = true;
	config.ctx = m;
	config.note = on_note;
	config.fatal = on_fatal;
	config.cache_bytes = scene_one_in(m->cluster->scene, 2) ? config.cache_bytes : 128 << 10;
	if (create && m->cluster->formed)
		scene_violate(m->cluster->scene, "K8: %s creates a second store", m->name);
	enum err e = shard_open(&config, &m->shard, text);
	if (e == ERR_DAMAGED && cluster->group->damage->segment == 0 && !is_frail(m->cluster, m->number))
		scene_violate(m->cluster->scene, "C8: %s has lost its store: %s", m->name, text);
	if (e == ERR_OK)
		check_start(m);
	*out = m->shard;
	return e;
}

static void close_shard(void *ctx, struct shard *shard)
{
	struct machine *m = ctx;
	check_turn(m);
	m->shard = NULL;
	serve(m, false);
	shard_close(shard);
}

/* A send to a relayed client passes no socket of this node, and gets the same checks and faults. */
static void send_relayed(struct io *io, struct io_conn conn, struct span bytes)
{
	struct machine *m = CONTAINER_OF((uintptr_t)io->v, struct machine, relay_calls);
	struct conn *c = m->shard->conns.first;
	while (c->io.slot != conn.slot || c->io.generation != conn.generation)
		c = c->next;
	scene_mark(m->cluster->scene, MARK_RELAYED);
	chaos_on_send(m, c);
	m->relay_send(io, conn, bytes);
}

static void watch_relay(struct machine *m)
{
	struct io *io = &m->node->relay.port.io;
	m->relay_calls = *io->v;
	m->relay_send = io->v->send;
	m->relay_calls.send = send_relayed;
	io->v = &m->relay_calls;
}

/* In a fifth of the seeds, a node can come back with another timeout. */
static uint32_t draw_election_ms(struct cluster *x)
{
	return x->seed % 5 == 3 && scene_one_in(x->scene, 2) ? ELECTION_MS / 2 : ELECTION_MS;
}

static void process(void *ctx)
{
	static const char *const urls[] = { "tcp://127.0.0.1:4333" };
	struct machine *m = ctx;
	const struct node_config config = {
		.io = m->io, .name = m->name, .release = "sim", .nodes = labels, .node_count = (uint32_t)m->listed, .link_listen = "",
		.listen = urls, .listen_count = 1, .ports_out = &m->port, .advertise = "", .key = span_str("sixteen bytes of key"),
		.election_ms = draw_election_ms(m->cluster), .keep_bytes = m->cluster->keep_bytes, .local_blobs = true,
		.ctx = m, .open = open_shard, .close = close_shard, .note = on_note, .fatal = on_fatal,
	};
	char text[256];
	chaos_before_start(m);
	time_started(m);
	if (node_open(&config, &m->node, text) != ERR_OK)
		on_fatal(m, text, 0);
	struct node *n = m->node;
	watch_relay(m);
	m->is_cordoned = n->cordon.is_set;
	while (!node_stopped(n)) {
		if (m->stops)
			node_stop(n);
		m->stops = false;
		uint64_t repeated = n->relay.repeated_bytes_total;
		node_turn(n);
		m->cluster->scene->marks[MARK_RELAY_REPEATED] += m->serves ? 0 : n->relay.repeated_bytes_total - repeated;
		uint64_t busy_ns = scene_turned(m->cluster->scene, m->number, m->shard, m->serves);
		if (busy_ns > 0)
			sim_freeze(m->cluster->scene->world, m->number, busy_ns);
		serve(m, m->shard && m->shard->leads);
		check_turn(m);
		check_cordon(m);
		members_turn(m);
		time_turned(m);
	}
	m->node = NULL;
	node_close(n);
	on_note(m, SHARD_INFO, "sim", "stopped", "");
	m->io->v->free(m->io);
	ended(m);
}

static void start(void *ctx)
{
	struct machine *m = ctx;
	struct sim *w = m->cluster->scene->world;
	on_note(m, SHARD_INFO, "sim", "start", m->wipes ? "wiped" : "");
	if (m->wipes) {
		sim_wipe(w, m->number);
		scene_mark(m->cluster->scene, MARK_WIPED);
	}
	m->wipes = false;
	m->io = sim_restart(w, m->number);
	sim_spawn(w, m->number, process, m);
}

void cluster_open(struct cluster *x)
{
	x->scene->nodes = x->count;
	x->scene->binds = true;
	x->scene->leader = LEADER_NONE;
	x->keep_bytes = scene_one_in(x->scene, 2) ? x->keep_bytes : 64 << 20; /* 0, unless the caller has set it */
	x->frail = x->seed % 16 == 1 ? 0 : (int)sim_rand_below(x->scene->world, (uint64_t)x->count); /* 0: the node that lists only itself */
	members_plan(x);
	for (int i = 0; i < x->count; i++) {
		x->machines[i] = (struct machine){ .cluster = x, .number = i, .name = { labels[i][0] }, .listed = members_listed(x, i) };
		sim_watch_sends(x->scene->world, i, chaos_on_send, &x->machines[i]);
		start(&x->machines[i]);
	}
	members_found(x);
}

int cluster_any(struct cluster *x)
{
	struct scene *sc = x->scene;
	return sc->leader != LEADER_NONE && scene_one_in(sc, 2) ? sc->leader : (int)sim_rand_below(sc->world, (uint64_t)x->count);
}
