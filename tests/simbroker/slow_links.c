/* tests/simbroker/slow_links.c: see slow_links.h. */
#include "slow_links.h"

#include "broker/state/blob_index.h"
#include "cluster.h"

enum load { LOAD_BURST, LOAD_CATCH_UP, LOAD_SNAPSHOT, LOAD_BLOB, LOADS };
enum { MIB = 1 << 20, SILENCE_MS = 1000, SOCKET_BYTES = 2 * MIB };

struct client {
	struct link link;
	struct slow *run;
	uint64_t id, submitted, confirmed;
	uint64_t heard_ns; /* since when it waits for an answer; 0: it does not */
	uint64_t offset;   /* of the blob */
	bool ended;
};

struct slow {
	struct scene scene;
	struct cluster cluster;
	struct client ticker, bulk[2];
	uint64_t rate;        /* bytes a second that a node can send */
	uint64_t confirm_ms;  /* limit for a small task */
	uint32_t task_bytes;
	bool stored;          /* the blob is */
	bool relayed;         /* the bulk clients reach a follower only */
	struct buf content;
	uint8_t digest[SHA256_BYTES];
	struct machine *leader; /* NULL: not watched yet */
	uint64_t term;
	uint64_t index;         /* that all nodes are to reach */
};

static struct shard_config settings(void *ctx, struct io *io)
{
	static const char *const urls[] = { "tcp://127.0.0.1:4333" };
	(void)ctx;
	return (struct shard_config){
		.io = io, .listen = urls, .listen_count = 1, .conns_max = 100, .heartbeat_ms = 2 * ELECTION_MS, .patience_ms = 15000,
		.segment_bytes = 2ull * LIMIT_BATCH_BYTES, .batch_bytes = LIMIT_BATCH_BYTES, .cache_bytes = 4ull * LIMIT_BATCH_BYTES,
		.reserve_segments = 1, .blob_grace_ms = 3600000,
		.tasks = { .queues_max = 10, .producers_max = 10, .keys_max = 10, .recent_max = 10, .producer_idle_ms = 3600000,
			   .key_window_ms = 3600000, .auto_create = true, .defaults = { .max_attempts = 4, .lease_ms = 30000 } },
	};
}

/* ---- clients ---- */

static void submit(struct client *c, uint32_t size)
{
	struct buf head = { NULL, 0, 0 };
	const struct span payload = span_sub(buf_span(&c->run->content), 0, size);
	task_head_encode(&head, &(struct task_head){ .type = span_str("slow.Task") });
	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){ .producer = c->id, .first_seq = ++c->submitted, .resolved_below = c->confirmed + 1,
					.head = buf_span(&head), .sizes = { &size, 1 } };
	link_send(&c->link, &m, &payload, 1);
	buf_free(&head);
}

static void upload_more(struct client *c, uint64_t credit)
{
	const struct buf *content = &c->run->content;
	struct msg m = { .kind = FRAME_BLOB_CHUNK };
	for (uint32_t size; (size = (uint32_t)MIN_OF(credit - c->offset, (uint64_t)LIMIT_BLOB_CHUNK)) > 0; c->offset += size) {
		const struct span piece = span_sub(buf_span(content), c->offset, size);
		m.blob_chunk = (struct msg_blob_chunk){ 1, size, c->offset };
		link_send(&c->link, &m, &piece, 1);
	}
	if (c->offset < content->len || c->ended)
		return;
	c->ended = true;
	m.kind = FRAME_BLOB_END;
	m.blob_end = (struct msg_blob_end){ .upload = 1, .size = content->len, .digest = span_of(c->run->digest, SHA256_BYTES) };
	link_send(&c->link, &m, NULL, 0);
}

static void on_frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct client *c = owner;
	struct scene *sc = &c->run->scene;
	uint16_t code = ERR_OK;
	if (m->kind == FRAME_CONFIRMS) {
		for (const struct confirm_run *r = m->confirms.runs; r < m->confirms.runs + m->confirms.run_count; r++) {
			c->confirmed += r->count;
			code = MAX_OF(code, r->code);
		}
		c->heard_ns = c->confirmed < c->submitted ? scene_now(sc) : 0;
	} else if (m->kind == FRAME_BLOB_STATE) {
		code = m->blob_state.code;
		c->heard_ns = m->blob_state.stored ? 0 : scene_now(sc);
		if (code == ERR_OK)
			upload_more(c, m->blob_state.credit);
	} else if (m->kind == FRAME_BLOB_DATA) {
		const struct msg_blob_data *d = &m->blob_data;
		code = d->code;
		c->heard_ns = d->end ? 0 : scene_now(sc);
		if (d->size > 0 && memcmp(f->payload.data, c->run->content.data + d->offset, d->size) != 0)
			scene_violate(sc, "B2: the blob is not what was uploaded");
	} else if (m->kind == FRAME_ERROR) {
		code = m->error.code;
	}
	if (code != ERR_OK)
		scene_violate(sc, "L4: %s was refused: %s", c->link.name, err_name(code));
}

static void on_up(void *owner, bool resumed) { (void)owner, (void)resumed; }

static void on_down(void *owner)
{
	struct client *c = owner;
	scene_violate(&c->run->scene, "L4: %s has lost its connection", c->link.name);
}

static void client_open(struct slow *x, struct client *c, const char *name, uint64_t id, int home)
{
	*c = (struct client){ .link = { .up = on_up, .down = on_down, .frame = on_frame }, .run = x, .id = id };
	link_open_at(&c->link, &x->scene, name, c, home);
}

static void tick(void *ctx)
{
	struct client *c = ctx;
	if (c->heard_ns == 0) {
		c->heard_ns = scene_now(&c->run->scene);
		submit(c, 20);
	}
	sim_after(c->run->scene.world, 50 * SIM_MS, tick, c);
}

/* ---- time ---- */

static uint64_t waited_ms(const struct client *c) { return c->heard_ns ? (scene_now(&c->run->scene) - c->heard_ns) / SIM_MS : 0; }

static void watch(struct slow *x, int turned)
{
	const struct shard *s = x->leader->shard;
	if (turned == x->leader->number && (!s || s->idle || x->leader->term != x->term))
		scene_violate(&x->scene, "L1: %s has lost its %s, and nothing has failed", x->leader->name, s && s->leads ? "lease" : "lead");
	if (waited_ms(&x->ticker) > x->confirm_ms)
		scene_violate(&x->scene, "L2: a small task has waited for its confirm for %llu ms", (unsigned long long)waited_ms(&x->ticker));
	uint64_t sending_ms = x->relayed && !x->stored ? x->content.len * 1000 / x->rate : 0; /* its own upload takes the slow link, too */
	if (x->bulk[0].submitted == 0 && waited_ms(&x->bulk[0]) > SILENCE_MS + sending_ms)
		scene_violate(&x->scene, "L3: a client has heard nothing of its blob for %d ms", SILENCE_MS);
	for (const struct client *c = x->bulk; c < x->bulk + COUNT_OF(x->bulk); c++)
		if (waited_ms(c) > 2 * x->confirm_ms)
			scene_violate(&x->scene, "L4: %s has had no confirm for %llu ms", c->link.name, (unsigned long long)waited_ms(c));
}

/* Runs until the condition holds, for at most the time that a node needs to send so many bytes, half of it again, and 3 s. */
static void await(struct slow *x, bool (*done)(const struct slow *x), uint64_t bytes, const char *what)
{
	uint64_t limit_ns = 3 * SIM_S + bytes * SIM_S / x->rate * 3 / 2, until_ns = scene_now(&x->scene) + limit_ns;
	while (!x->scene.violation[0] && !done(x)) {
		int turned = sim_run_one(x->scene.world);
		if (x->leader)
			watch(x, turned);
		if (scene_now(&x->scene) > until_ns)
			scene_violate(&x->scene, "L4: %s has taken more than %llu ms", what, (unsigned long long)(limit_ns / SIM_MS));
	}
}

static bool is_whole(const struct slow *x)
{
	for (int i = 0; i < x->cluster.count; i++)
		if (x->cluster.machines[i].checked < x->index)
			return false;
	return check_whole(&x->cluster);
}

static bool is_welcome(const struct slow *x) { return x->ticker.link.welcome && x->bulk[0].link.welcome && x->bulk[1].link.welcome; }
static bool is_answered(const struct slow *x) { return x->bulk[0].heard_ns == 0 && x->bulk[1].heard_ns == 0; }

static bool all_but_one_have_it(const struct slow *x)
{
	int behind = 0;
	for (const struct machine *m = x->cluster.machines; m < x->cluster.machines + x->cluster.count; m++)
		behind += m->checked < x->index || !m->node || m->node->copies.by_number.count > 0;
	return behind <= 1;
}

/* Not during a transfer: one window, sized for an unlimited rate, would outlast the lease. */
static void slow_down(struct slow *x)
{
	for (int i = 0; i < x->cluster.count; i++)
		sim_node_rate(x->scene.world, i, x->rate);
}

/* ---- loads ---- */

static void burst(struct slow *x, uint64_t bytes)
{
	for (uint64_t i = 0; i < bytes / x->task_bytes; i++) {
		x->bulk[i % 2].heard_ns = scene_now(&x->scene);
		submit(&x->bulk[i % 2], x->task_bytes);
	}
	await(x, is_answered, bytes * (uint64_t)(x->cluster.count - 1), "the burst");
	x->index = x->leader->checked;
}

static void upload(struct slow *x)
{
	struct msg m = { .kind = FRAME_BLOB_PUT };
	m.blob_put = (struct msg_blob_put){ .upload = 1, .size = x->content.len };
	x->bulk[0].heard_ns = scene_now(&x->scene);
	link_send(&x->bulk[0].link, &m, NULL, 0);
	await(x, is_answered, x->content.len * (uint64_t)(x->cluster.count - 1) + (x->relayed ? x->content.len : 0), "the upload");
	x->stored = true;
}

static void read_from_another_node(struct slow *x)
{
	struct blob *b;
	char name[BLOB_LOCAL_NAME];
	uint64_t next;
	if (x->scene.violation[0])
		return;
	ENSURE(blobs_list(tasks_blobs(x->leader->shard->tasks), 0, 1, &b, &next) == 1);
	struct blob_key key = { .number = b->number };
	memcpy(key.digest, b->digest, sizeof key.digest);
	blob_local_name(&key, name);
	ENSURE(x->leader->io->v->unlink(x->leader->io, name) == 0);
	struct msg m = { .kind = FRAME_BLOB_GET };
	m.blob_get = (struct msg_blob_get){ .read = 1, .length = x->relayed ? x->content.len : 1000, .credit = UINT64_MAX,
					    .digest = span_of(x->digest, SHA256_BYTES) };
	for (int i = 0; i < (x->relayed ? 2 : 1); i++) { /* unpaced, the credit of two readers would outlast the lease */
		x->bulk[i].heard_ns = scene_now(&x->scene);
		link_send(&x->bulk[i].link, &m, NULL, 0);
	}
	await(x, is_answered, x->content.len * (x->relayed ? 3 : 1), "the read");
}

static void set_apart(struct slow *x, int node, bool on)
{
	for (int i = 0; i < x->cluster.count; i++) {
		sim_sever(x->scene.world, i, node, on && i != node);
		sim_sever(x->scene.world, node, i, on && i != node);
	}
}

/* A follower misses all of it while the links are still fast. */
static void catch_up(struct slow *x, uint64_t bytes, bool wiped)
{
	int away = (x->leader->number + 1) % x->cluster.count;
	set_apart(x, away, true);
	upload(x);
	burst(x, bytes);
	await(x, all_but_one_have_it, 0, "copying at full speed");
	x->cluster.machines[away].wipes = wiped;
	cluster_crash(&x->cluster, away, SIM_KILL);
	slow_down(x);
	set_apart(x, away, false);
	await(x, is_whole, bytes + x->content.len + x->rate, "catching up"); /* its restart may take a second */
}

static void load(struct slow *x, enum load kind)
{
	uint64_t bytes = 4 * x->rate / (uint64_t)(kind == LOAD_BURST ? x->cluster.count - 1 : 2);
	if (kind == LOAD_CATCH_UP || kind == LOAD_SNAPSHOT) {
		catch_up(x, bytes, kind == LOAD_SNAPSHOT);
		return;
	}
	slow_down(x);
	if (kind == LOAD_BURST)
		burst(x, 2 * bytes);
	else
		upload(x);
	await(x, is_whole, kind == LOAD_BURST ? bytes : x->content.len, "copying the rest");
	if (kind == LOAD_BLOB)
		read_from_another_node(x);
}

static void draw(struct slow *x, uint64_t seed, enum load kind, struct sim_result *result)
{
	static const char *const names[LOADS] = { "burst", "catch-up", "snapshot", "blob" };
	static const uint32_t sizes[] = { 100000, 10000, 100000, 1000000 };
	struct sim *w = x->scene.world;
	struct sha256 hash;
	uint64_t delay_us = seed % 3 == 0 ? 1000 + sim_rand_below(w, 4000) : 20;
	x->rate = (sim_rand_below(w, 4) == 0 ? 30 + sim_rand_below(w, 71) : 30) * 1000000 / 8;
	x->relayed = sim_rand_below(w, 2) == 0;
	x->task_bytes = sizes[sim_rand_below(w, COUNT_OF(sizes))];
	/* What is ahead of it: the backlog that a leader always allows, one task, and as much again. */
	x->confirm_ms = 500 + 2 * (uint64_t)(MIB + x->task_bytes) * (uint64_t)(x->cluster.count - 1) * 1000 / x->rate;
	sim_link_default(w, (struct sim_link){ delay_us * SIM_US, (delay_us + 40) * SIM_US, 0, SOCKET_BYTES, NULL });
	for (uint64_t word; x->content.len < (kind == LOAD_BLOB ? 3 * x->rate / 2 : x->rate);) {
		word = sim_rand(w);
		buf_append(&x->content, &word, sizeof word);
	}
	sha256_begin(&hash);
	sha256_add(&hash, buf_span(&x->content));
	sha256_end(&hash, x->digest);
	(void)snprintf(result->options, sizeof result->options, "with --slow-links: %s, %llu Mbit/s, delay %llu us, tasks of %u bytes%s",
		       names[kind], (unsigned long long)x->rate * 8 / 1000000, (unsigned long long)delay_us, x->task_bytes,
		       x->relayed ? ", relayed" : "");
}

void slow_links_run(const struct sim_options *options, struct sim_result *result)
{
	struct slow *x = zalloc(sizeof *x); /* one seed a process */
	enum load kind = (enum load)(options->seed % LOADS);
	x->scene = (struct scene){ .world = sim_new(options->seed) };
	x->cluster = (struct cluster){ .scene = &x->scene, .count = options->nodes, .settings = settings, .says = options->says };
	uint64_t start_ns = x->scene.healed_ns = scene_now(&x->scene);
	draw(x, options->seed, kind, result);
	if (options->trace)
		sim_trace_to(x->scene.world, stdout);
	if (x->relayed) /* with cluster_keep = 0 a follower that lags needs a snapshot, and installing that disconnects its clients */
		x->cluster.keep_bytes = 64 << 20;
	cluster_open(&x->cluster);
	await(x, is_whole, 0, "forming");
	client_open(x, &x->ticker, "ticker", 1, -1);
	int home = x->relayed ? (x->scene.leader + 2) % x->cluster.count : -1; /* not the node that catches up */
	client_open(x, &x->bulk[0], "first bulk client", 2, home);
	client_open(x, &x->bulk[1], "second bulk client", 3, home);
	await(x, is_welcome, 0, "connecting");
	if (!x->scene.violation[0]) {
		x->leader = &x->cluster.machines[x->scene.leader];
		x->term = x->leader->term;
		tick(&x->ticker);
		load(x, kind);
	}
	if (!x->scene.violation[0])
		check_disks(&x->cluster);
	(void)snprintf(result->violation, sizeof result->violation, "%s", x->scene.violation);
	result->confirmed += x->ticker.confirmed + x->bulk[0].confirmed + x->bulk[1].confirmed;
	result->trace_hash ^= sim_trace_hash(x->scene.world);
	result->simulated_ms += (scene_now(&x->scene) - start_ns) / SIM_MS;
	(void)fflush(stdout);
}
