/* fuzz/fuzz_session.c: sequences of frames of four clients against a live shard in the simulated world, with cuts, time and crashes.
 *
 * The input chooses among few names and numbers, so that frames meet what earlier ones made; limits are small, so that they are reached.
 * It must hold: the broker sends good frames only, opens its store again, and holds nothing for anybody when all have gone. */
#include "session_frames.h"

#include "broker/session/session.h"
#include "tests/sim/io_sim.h"

enum { GUESTS = 4, STEPS_MAX = 300 };

static struct {
	struct sim *sim;
	struct io *io;
	struct shard *shard;
	struct guest guests[GUESTS];
	char tokens[GUESTS][TOKEN_TEXT];
	uint32_t token_count;
} world;

static void note(void *ctx, enum shard_level level, const char *module, const char *event, const char *text)
{
	(void)ctx, (void)level, (void)module, (void)event, (void)text;
}

__attribute__((noreturn)) static void fatal(void *ctx, const char *what, int errno_value)
{
	(void)ctx;
	(void)fprintf(stderr, "%s (%d)\n", what, errno_value);
	abort();
}

static void start(void)
{
	static const char *const urls[] = { "tcp://127.0.0.1:7000" };
	const struct shard_config config = {
		.io = world.io, .listen = urls, .listen_count = 1, .create = true, .note = note, .fatal = fatal, .conns_max = 32,
		.sessions_max = 32, .watches_max = 16, .producer_window = 16, .grace_ms = 300, .payload_max = PAYLOAD_MAX,
		.frame_payload_max = 4 * PAYLOAD_MAX, .segment_bytes = 1 << 20, .batch_bytes = 256 << 10, .cache_bytes = 256 << 10,
		.blob_grace_ms = 1000, .blob_uploads = 4, .blob_store_max = 2ull * PAYLOAD_MAX,
		.tasks = { .queues_max = 8, .producers_max = 16, .keys_max = 16, .recent_max = 16, .producer_idle_ms = 5000, .key_window_ms = 5000,
			   .cancel_grace_ms = 200, .retained_max = 6, .auto_create = true,
			   .defaults = { .max_attempts = 2, .lease_ms = 1000, .backoff_min_ms = 1, .backoff_max_ms = 50, .retention_ms = 500 } },
	};
	char text[256];
	if (shard_open(&config, &world.shard, text) != ERR_OK)
		fatal(NULL, text, 0);
}

static void remember(struct guest *g, const struct msg *m, uint32_t correlation)
{
	struct access_info info;
	char text[128];
	if (m->kind == FRAME_WELCOME)
		addresses[g - world.guests] = m->welcome.address;
	for (uint32_t i = 0; m->kind == FRAME_DELIVER && i < m->deliver.count; i++)
		g->refs[g->ref_count++ % KEPT] = (struct task_ref){ m->deliver.items[i].task, m->deliver.items[i].attempt, m->deliver.epoch };
	for (uint32_t i = 0; m->kind == FRAME_INVOKE && i < m->invoke.count; i++)
		g->asked[g->asked_count++ % KEPT] = m->invoke.items[i].call;
	if (m->kind == FRAME_REPLY && correlation == VERB_PRINCIPAL_ADD && m->reply.spec_count > 0 &&
	    access_info_decode(msg_reply_spec(&m->reply, 0), &info, text) == ERR_OK)
		(void)snprintf(world.tokens[world.token_count++ % GUESTS], TOKEN_TEXT, "%.*s", (int)info.secret.len, (const char *)info.secret.data);
}

static void run(uint64_t ms)
{
	static struct msg m;
	for (uint64_t end = io_now_ns(world.io) + ms * SIM_MS; io_now_ns(world.io) < end;)
		shard_turn_until(world.shard, end);
	for (struct guest *g = world.guests; g < world.guests + GUESTS; g++) {
		struct frame frame;
		size_t used, need;
		char text[128];
		while (g->peer && frame_decode(buf_span(sim_peer_inbox(g->peer)), LIMIT_FRAME_BYTES, &frame, &used, &need, text) == ERR_OK) {
			if (msg_decode(&frame, &m, text) != ERR_OK)
				fatal(NULL, text, frame.kind);
			remember(g, &m, frame.correlation);
			buf_consume(sim_peer_inbox(g->peer), used);
		}
	}
}

static void cut(struct guest *g)
{
	if (g->peer)
		sim_peer_free(g->peer);
	g->peer = NULL;
}

static void restart(void)
{
	for (uint32_t i = 0; i < GUESTS; i++)
		cut(&world.guests[i]);
	sim_crash(world.sim, 0, SIM_CRASH_SEEDED);
	sim_bury(world.sim, 0);
	shard_close(world.shard);
	world.io->v->free(world.io);
	world.io = sim_restart(world.sim, 0);
	start();
}

static void speak(struct guest *g, uint32_t what)
{
	static const struct sim_peer_events events;
	struct buf out = { 0 };
	uint32_t index = (uint32_t)(g - world.guests);
	if (!g->peer || sim_peer_closed(g->peer)) {
		cut(g);
		g->peer = sim_dial(world.sim, 0, &events, g);
		hello_write(&out, (uint8_t)(index + 1), world.tokens[index % MAX_OF(world.token_count, 1u)]);
	}
	frame_write(&out, g, what);
	if (pick(64) == 63)
		out.data[pick(256) % out.len] ^= (uint8_t)pick(256);
	sim_peer_send(g->peer, buf_span(&out));
	buf_free(&out);
}

static void step(void)
{
	uint32_t byte = pick(256), what = byte / GUESTS;
	struct guest *g = &world.guests[byte % GUESTS];
	if (what == 63 && pick(8) == 1)
		restart();
	else if (what == 62)
		cut(g);
	else if (what == 61 && g->peer)
		sim_peer_pause(g->peer, pick(2));
	else if (what >= 59)
		run(8ull * pick(256));
	else
		speak(g, what);
	run(2ull * pick(4));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	memset(&world, 0, sizeof world);
	memset(addresses, 0, sizeof addresses);
	input = span_of(data, size);
	world.sim = sim_new(1);
	world.io = sim_node_io(world.sim, 0);
	start();
	for (uint32_t i = 0; i < STEPS_MAX && input.len > 0; i++)
		step();
	run(10);
	for (uint32_t i = 0; i < GUESTS; i++)
		cut(&world.guests[i]);
	for (uint32_t i = 0; i < 60 && world.shard->tenants.by_key.count > 0; i++)
		run(500);
	for (int i = 0; i < STOCKS; i++)
		if (world.shard->tenants.used[i] != 0)
			fatal(NULL, "a stock is held for nobody", i);
	restart();
	shard_close(world.shard);
	world.io->v->free(world.io);
	sim_free(world.sim);
	return 0;
}
