/* tests/simbroker/rewind.c: the brokers of a seed with rewinds, and their operator. See rewind.h.
 *
 * A round: work, perhaps a backup, more work, then every disk is lost, or all but that of a follower which has fallen behind. The operator
 * restores or recovers with a clock that may be wrong, and the power may fail during the first starts. */
#include "rewind.h"

#include "broker/cluster/node.h"
#include "broker/daemon/offline.h"
#include "cluster.h"
#include "storage/log/rewind.h"
#include "wire/base/pin.h"

enum { ROUNDS = 4, FILES_MAX = 64, PATIENCE_S = 30 };
#define YEAR_MS (365ll * 24 * 3600 * 1000)

struct backup {
	struct { char name[32]; struct buf bytes; } files[FILES_MAX];
	uint32_t count, restores;
	uint64_t newest; /* a task that is in it */
};

struct host {
	struct site *site;
	int number;
	char name[2];
	uint16_t port;
	struct io *io;         /* NULL: no process */
	struct shard *shard;
	bool copied, recovers; /* before the broker's next start: the directory is a copy; `hillockd recover` runs */
};

struct site {
	struct scene scene;
	struct host hosts[MACHINES_MAX];
	const char *labels[MACHINES_MAX];
	int count;
	bool says;
	struct backup backups[ROUNDS];
	uint32_t backup_count;
	uint64_t rewound_ms; /* the wall clock at the last rewind */
	struct rewind_facts facts;
	struct rewind_clients *clients;
};

static const struct tasks_config tasks_config = {
	.queues_max = 10, .producers_max = 10, .keys_max = 10, .recent_max = 10000, .producer_idle_ms = 3600000,
	.key_window_ms = 3600000, .cancel_grace_ms = 500, .auto_create = true,
	.defaults = { .max_attempts = 100, .lease_ms = 2000, .backoff_min_ms = 5, .backoff_max_ms = 50, .retention_ms = 3600000 },
};

/* ---- processes ---- */

static void on_note(void *ctx, enum shard_level level, const char *module, const char *event, const char *text)
{
	const struct host *h = ctx;
	if (h->site->says && level < SHARD_DEBUG)
		(void)printf("rewinds: %.3f %s %s.%s %s\n", (double)scene_now(&h->site->scene) / 1e6 - 1e6, h->name, module, event, text);
}

static void halt(struct host *h, enum sim_crash_pattern pattern)
{
	struct scene *sc = &h->site->scene;
	if (h->io)
		sim_crash(sc->world, h->number, pattern);
	h->io = NULL;
	h->shard = NULL;
	if (sc->nodes > 0 && sc->leader == h->number)
		sc->leader = LEADER_NONE;
}

static void on_fatal(void *ctx, const char *what, int errno_value)
{
	struct host *h = ctx;
	struct io *io = h->io;
	scene_violate(&h->site->scene, "C8: after %llu rewinds %s stops: %s (%d)", (unsigned long long)h->site->facts.rewinds, h->name, what,
		      errno_value);
	halt(h, SIM_KILL);
	(void)io_reap(io, 0);
}

static enum err open_shard(void *ctx, const struct shard_cluster *cluster, bool create, struct shard **out, char text[256])
{
	static const char *const urls[] = { "tcp://127.0.0.1:4333" };
	struct host *h = ctx;
	const struct shard_config config = {
		.io = h->io, .node = h->name, .listen = urls, .listen_count = 1, .cluster = cluster, .create = create, .open = true,
		.conns_max = 100, .heartbeat_ms = 500, .grace_ms = 500, .segment_bytes = 256 << 10, .batch_bytes = 64 << 10,
		.cache_bytes = 512 << 10, .reserve_segments = 1, .ctx = h, .note = on_note, .fatal = on_fatal,
		.tasks = tasks_config,
	};
	enum err e = shard_open(&config, out, text);
	h->shard = e == ERR_OK ? *out : NULL;
	return e;
}

static void close_shard(void *ctx, struct shard *shard)
{
	((struct host *)ctx)->shard = NULL;
	shard_close(shard);
}

static void run_node(struct host *h)
{
	static const char *const urls[] = { "tcp://127.0.0.1:4333" };
	struct scene *sc = &h->site->scene;
	const struct node_config config = {
		.io = h->io, .name = h->name, .release = "sim", .nodes = h->site->labels, .node_count = (uint32_t)h->site->count, .link_listen = "",
		.listen = urls, .listen_count = 1, .ports_out = &h->port, .advertise = "", .key = span_str("sixteen bytes of key"),
		.election_ms = ELECTION_MS, .local_blobs = true,
		.ctx = h, .open = open_shard, .close = close_shard, .note = on_note, .fatal = on_fatal,
	};
	struct node *node;
	char text[256];
	if (node_open(&config, &node, text) != ERR_OK)
		on_fatal(h, text, 0);
	for (;;) {
		node_turn(node);
		if (h->shard && h->shard->leads)
			sc->leader = h->number;
		else if (sc->leader == h->number)
			sc->leader = LEADER_NONE;
	}
}

static void start(void *ctx);

static void run_recover(struct host *h)
{
	char said[1024] = "";
	FILE *out = fmemopen(said, sizeof said - 1, "w");
	enum err e = offline_recover(h->io, &tasks_config, NULL, false, false, out);
	(void)fclose(out);
	if (e != ERR_OK)
		on_fatal(h, said, 0);
	h->recovers = false;
	h->io->v->free(h->io);
	h->io = NULL;
	sim_after(h->site->scene.world, SIM_US, start, h);
}

static void process(void *ctx)
{
	struct host *h = ctx;
	struct shard *shard;
	char text[256];
	if (h->recovers) {
		run_recover(h);
		return;
	}
	if (h->copied && rewind_mark_copy(h->io, true, text) != ERR_OK)
		on_fatal(h, text, 0);
	h->copied = false;
	if (h->site->count > 1)
		run_node(h);
	if (open_shard(h, NULL, true, &shard, text) != ERR_OK)
		on_fatal(h, text, 0);
	for (;;)
		shard_turn(shard);
}

static void start(void *ctx)
{
	struct host *h = ctx;
	if (h->io)
		return;
	h->io = sim_restart(h->site->scene.world, h->number);
	sim_spawn(h->site->scene.world, h->number, process, h);
}

/* ---- time passes ---- */

static uint64_t roll(struct site *x, uint64_t below) { return sim_rand_below(x->scene.world, below); }

static void run_for(struct site *x, uint64_t ns)
{
	for (uint64_t until_ns = scene_now(&x->scene) + ns; scene_now(&x->scene) < until_ns && !x->scene.violation[0];)
		(void)sim_run_one(x->scene.world);
}

static bool all_vote(const struct site *x)
{
	const struct shard *leader = x->scene.leader == LEADER_NONE ? NULL : x->hosts[x->scene.leader].shard;
	for (int i = 0; leader && x->count > 1 && i < x->count; i++)
		if (!x->hosts[i].shard || !members_is_voter(log_members(leader->log), log_standing(x->hosts[i].shard->log).id))
			return false;
	return leader != NULL;
}

/* Until some tasks were confirmed, and with `whole` until every node votes. */
static void work(struct site *x, bool whole)
{
	uint64_t enough = rewind_clients_confirmed(x->clients) + 5 + roll(x, 30);
	for (int ms = 0; !x->scene.violation[0] && (rewind_clients_confirmed(x->clients) < enough || (whole && !all_vote(x))); ms++) {
		run_for(x, SIM_MS);
		if (ms == PATIENCE_S * 1000)
			scene_violate(&x->scene, "R4: after %llu rewinds the brokers do not come back", (unsigned long long)x->facts.rewinds);
	}
}

/* ---- the operator ---- */

static void list_file(void *ctx, const char *name)
{
	struct backup *b = ctx;
	if (strcmp(name, "lock") == 0 || strcmp(name, "reserve") == 0 || strcmp(name, "blobs") == 0)
		return;
	ENSURE(b->count < FILES_MAX - 1);
	(void)snprintf(b->files[b->count++].name, sizeof b->files[0].name, "%s", name);
}

/* As `hillock backup` of 0.2.0 does, which marks only the copy of a member. */
static void back_up(struct site *x)
{
	struct backup *b = &x->backups[x->backup_count++];
	struct io *io = x->hosts[x->scene.leader].io;
	ENSURE(io->v->list(io, "", list_file, b) >= 0);
	for (uint32_t i = 0; i < b->count; i++)
		ENSURE(sim_peek(x->scene.world, x->scene.leader, b->files[i].name, &b->files[i].bytes) == 0);
	if (x->count > 1)
		list_file(b, BACKUP_MARK);
	b->newest = rewind_clients_newest(x->clients);
}

static void restore(struct site *x, struct host *h)
{
	struct backup *b = &x->backups[roll(x, x->backup_count)];
	sim_wipe(x->scene.world, h->number);
	for (uint32_t i = 0; i < b->count; i++)
		sim_plant(x->scene.world, h->number, b->files[i].name, buf_span(&b->files[i].bytes));
	h->copied = true;
	x->facts.floor = b->newest;
	scene_mark(&x->scene, b->restores++ ? MARK_RESTORED_AGAIN : MARK_RESTORED);
}

static void set_clock(struct site *x, uint64_t wall_ms)
{
	const int64_t jumps_ms[] = { 0, 0, 0, -YEAR_MS * 10, YEAR_MS * 100, x->rewound_ms ? (int64_t)(x->rewound_ms - wall_ms) : 0 };
	int64_t jump_ms = jumps_ms[roll(x, COUNT_OF(jumps_ms))];
	sim_wall_jump(x->scene.world, jump_ms);
	x->rewound_ms = wall_ms + (uint64_t)jump_ms;
}

static void lose_and_rewind(struct site *x)
{
	int leader = x->scene.leader;
	struct host *left = &x->hosts[x->count > 1 ? (leader + 1 + (int)roll(x, (uint64_t)x->count - 1)) % x->count : 0];
	bool restores = x->count == 1 || scene_one_in(&x->scene, 2);
	uint64_t wall_ms = io_wall_ms(left->io);
	if (!restores) {
		x->facts.floor = tasks_newest(left->shard->tasks);
		halt(left, SIM_CRASH_SEEDED);
	}
	work(x, false);
	for (struct host *h = x->hosts; h < x->hosts + x->count; h++) {
		halt(h, SIM_KILL);
		if (h != left)
			sim_wipe(x->scene.world, h->number);
	}
	for (struct link *l = x->scene.links; l; l = l->next)
		link_cut(l);
	x->facts.rewinds++;
	if (restores)
		restore(x, left);
	else
		scene_mark(&x->scene, MARK_RECOVERED);
	left->recovers = x->count > 1;
	set_clock(x, wall_ms);
	for (uint64_t cuts = roll(x, 3); cuts > 0; cuts--) {
		start(left);
		run_for(x, roll(x, 2500) * SIM_US);
		x->scene.marks[MARK_REWIND_INTERRUPTED] += !left->shard;
		halt(left, (enum sim_crash_pattern)roll(x, SIM_CRASH_PATTERNS));
	}
	for (int i = 0; i < x->count; i++)
		start(&x->hosts[i]);
}

void sim_rewind_seed(const struct sim_options *options, struct sim_result *result)
{
	struct site *x = calloc(1, sizeof *x); /* a seed has a process of its own, and its memory goes with that */
	ENSURE(x != NULL);
	x->count = options->nodes;
	x->says = options->says;
	x->scene = (struct scene){ .world = sim_new(options->seed), .nodes = x->count > 1 ? x->count : 0,
				   .leader = x->count > 1 ? LEADER_NONE : 0 };
	sim_trace_to(x->scene.world, options->trace ? stdout : NULL);
	for (int i = 0; i < x->count; i++) {
		x->labels[i] = cluster_label(i);
		x->hosts[i] = (struct host){ .site = x, .number = i, .name = { x->labels[i][0] } };
		start(&x->hosts[i]);
	}
	x->clients = rewind_clients_new(&x->scene, &x->facts);
	work(x, true);
	for (int round = 0; round < ROUNDS && !x->scene.violation[0]; round++) {
		if (round == 0 || scene_one_in(&x->scene, 2))
			back_up(x);
		lose_and_rewind(x);
		work(x, true);
	}
	x->scene.stop_submitting = true;
	for (int step = 0; step < PATIENCE_S * 10 && !rewind_clients_idle(x->clients); step++)
		run_for(x, 100 * SIM_MS);
	if (!rewind_clients_idle(x->clients))
		scene_violate(&x->scene, "R4: %d s after the last rewind a client still waits for a task", PATIENCE_S);
	for (int i = 0; i < MARK_COUNT; i++)
		result->marks[i] += x->scene.marks[i];
	result->trace_hash ^= sim_trace_hash(x->scene.world);
	(void)snprintf(result->violation, sizeof result->violation, "%s", x->scene.violation);
	(void)fflush(stdout);
}
