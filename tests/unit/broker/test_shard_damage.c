/* tests/unit/broker/test_shard_damage.c: damage costs what is damaged, and says so.
 *
 * A seed is three rounds of: work; a crash or a stop; damage to one or two files; a start, with accepted loss where it is refused; all that
 * is left is worked off. The test knows in which bytes each task was submitted and settled. DAMAGE_SEEDS=FIRST..LAST runs others. */
#include "tests/unit/shard_world.h"

#include "broker/daemon/offline.h"
#include "broker/tasks/loss.h"
#include "storage/log/record.h"
#include "storage/log/segment.h"

enum { TASKS_MAX = 8192, SEEDS = 150 / SLOWER, ROUNDS = 3, HARMS_MAX = 2 };
static const char *const queues[] = { "one", "two" };

struct fate {
	uint64_t task, submitted, settled; /* addresses of its records; settled 0: it is open */
	uint64_t moved;                    /* where compaction has put its payload */
	bool hurt, again, came;            /* its submission, its end lie in damage; it was handed out since */
};
struct harm { uint32_t segment; uint64_t from, to; }; /* records that begin in there may be lost */
struct trial {
	struct world w;
	uint64_t seed, seq, highest;
	uint64_t spoiled; /* bits: segments that the test cannot read either */
	struct fate fates[TASKS_MAX];
	uint32_t count;
	uint8_t sessions;
};

#define CHECK(x, condition)                                                                                  \
	do {                                                                                                 \
		if (!(condition))                                                                            \
			fail_msg("seed %llu: %s\n%s", (unsigned long long)(x)->seed, #condition, (x)->w.notes); \
	} while (0)

static uint64_t roll(struct trial *x, uint64_t below) { return sim_rand_below(x->w.sim, below); }

static struct task_view view_of(struct trial *x, uint64_t task)
{
	struct task_view v;
	(void)tasks_show(shard_tasks(x->w.shard), task, &v);
	return v;
}

static void submit(struct trial *x, struct client *c)
{
	uint32_t frames = 1 + (uint32_t)roll(x, 3), count = 1 + (uint32_t)roll(x, 6);
	for (uint32_t i = 0; i < frames; i++, x->seq += count)
		client_submit(c, (struct submit_args){ .type = queues[roll(x, 2)], .producer = 1, .first_seq = x->seq, .count = count,
						       .size = 8 + (uint32_t)roll(x, 2000), .order_key = roll(x, 9) ? NULL : "k" });
	while (x->count + 1 < x->seq) {
		const struct msg_confirms *m = &client_expect(c, FRAME_CONFIRMS)->confirms;
		for (const struct confirm_run *run = m->runs; run < m->runs + m->run_count; run++) {
			CHECK(x, run->code == ERR_OK && run->first_task > x->highest);
			for (uint64_t task = run->first_task; task < run->first_task + run->count; task++)
				x->fates[x->count++] = (struct fate){ .task = x->highest = task, .submitted = view_of(x, task).addr };
		}
	}
}

static void take(struct trial *x, struct client *c)
{
	const struct msg_deliver *m = &c->msg.deliver;
	const uint8_t *payload = c->frame.payload.data;
	for (uint32_t i = 0; i < m->count; payload += m->items[i++].size) {
		struct fate *f = x->fates;
		while (f < x->fates + x->count && f->task != m->items[i].task)
			f++;
		uint8_t own = (uint8_t)(f - x->fates + 1);
		CHECK(x, f < x->fates + x->count && payload[0] == own && memcmp(payload, payload + 1, m->items[i].size - 1) == 0);
		CHECK(x, f->settled == 0 || f->again);
		f->came = true;
		client_report(c, (struct task_ref){ f->task, m->items[i].attempt, m->epoch }, REPORT_COMPLETE, "done");
	}
}

static void work(struct trial *x, const char *queue, uint32_t credit)
{
	struct client c;
	client_open(&c, &x->w, ++x->sessions);
	client_serve(&c, queue, credit);
	for (int quiet = 0; quiet < 3; quiet++) {
		world_run(&x->w, 30 * SIM_MS);
		for (; client_poll(&c); quiet = 0)
			if (c.msg.kind == FRAME_DELIVER)
				take(x, &c);
	}
	client_free(&c);
	world_run(&x->w, SIM_MS);
	for (struct fate *f = x->fates; f < x->fates + x->count; f++) {
		if (f->came)
			*f = (struct fate){ .task = f->task, .submitted = f->submitted, .settled = view_of(x, f->task).result_addr };
	}
}

static void new_process(struct trial *x)
{
	x->w.io->v->free(x->w.io);
	x->w.config.io = x->w.io = sim_restart(x->w.sim, 0);
}

static void end(struct trial *x, bool in_order)
{
	world_run(&x->w, 50 * SIM_MS);
	if (in_order)
		shard_stop(x->w.shard);
	while (in_order && !shard_stopped(x->w.shard))
		shard_turn(x->w.shard);
	for (struct fate *f = x->fates; f < x->fates + x->count; f++)
		f->moved = view_of(x, f->task).addr;
	sim_crash(x->w.sim, 0, SIM_KILL);
	sim_bury(x->w.sim, 0);
	shard_close(x->w.shard);
	new_process(x);
}

/* To whole batches. */
static struct harm widened(struct harm h, struct span file)
{
	struct batch_head head;
	struct harm out = h;
	for (uint64_t at = 0; at < file.len; at += DISK_BLOCK) {
		if (!batch_head_decode(span_sub(file, at, file.len - at), &head))
			continue;
		out.from = at <= h.from ? at : out.from;
		out.to = at < h.to ? MAX_OF(h.to, at + batch_disk_bytes(head.body_len)) : out.to;
	}
	return out;
}

static void unlink_file(struct trial *x, const char *name)
{
	(void)x->w.io->v->unlink(x->w.io, name);
}

/* At a record of some task, as often a new one as any. */
static struct harm do_harm(struct trial *x, bool *must_accept)
{
	const struct fate *f = &x->fates[x->count - 1 - roll(x, roll(x, 2) ? x->count : MIN_OF(x->count, 60u))];
	uint64_t addr = f->settled && roll(x, 2) ? f->settled : f->submitted, at = log_addr_offset(addr), block = at / DISK_BLOCK * DISK_BLOCK;
	struct harm h = { log_addr_segment(addr), 0, UINT64_MAX };
	struct buf file = { NULL, 0, 0 };
	char name[SEGMENT_NAME_MAX];
	segment_name(name, h.segment, "log");
	if (x->spoiled >> h.segment % 64 & 1 || sim_peek(x->w.sim, 0, name, &file) != 0 || file.len < block + 2 * (uint64_t)DISK_BLOCK) {
		buf_free(&file);
		return (struct harm){ 0 };
	}
	uint64_t kind = roll(x, 7);
	if (kind > 1)
		h = widened((struct harm){ h.segment, block, kind < 5 ? block + DISK_BLOCK : UINT64_MAX }, buf_span(&file));
	switch (kind) {
	case 0: unlink_file(x, name); break;
	case 1:
		file.data[at + LOG_RECORD_HEADER + roll(x, 48)] ^= 0x10;
		h = (struct harm){ h.segment, at, at + 1 };
		break;
	case 2: file.data[block + roll(x, 200)] ^= 0x01; break;
	case 3: memset(file.data + block, 0, DISK_BLOCK); break;
	case 4:
		CHECK(x, sim_spoil(x->w.sim, 0, name, block, 512) == 0);
		x->spoiled |= 1ull << h.segment % 64;
		*must_accept = true; /* a read that fails may succeed next time: a broker waits for that */
		break;
	case 5: memset(file.data + block, 0, file.len - block); break;
	default: file.len = roll(x, 2) ? at : block; break;
	}
	if (kind != 0 && kind != 4)
		sim_plant(x->w.sim, 0, name, buf_span(&file));
	buf_free(&file);
	segment_name(name, h.segment, "idx");
	if (roll(x, 4) == 0)
		unlink_file(x, name);
	return h;
}

static bool lies_in(const struct harm *h, uint64_t addr)
{
	return log_addr_segment(addr) == h->segment && log_addr_offset(addr) >= h->from && log_addr_offset(addr) < h->to;
}

static enum err fsck(struct trial *x)
{
	FILE *out = fmemopen(x->w.notes, sizeof x->w.notes - 1, "w");
	enum err e = offline_fsck(x->w.io, &x->w.config.tasks, true, out);
	(void)fclose(out);
	new_process(x);
	return e;
}

static void kill_it(void *ctx)
{
	struct trial *x = ctx;
	sim_crash(x->w.sim, 0, SIM_KILL);
}

/* A start that accepts the loss, and is killed on its way or soon after. */
static void start_in_vain(struct trial *x)
{
	char text[256];
	sim_after(x->w.sim, roll(x, 3 * SIM_MS), kill_it, x);
	enum err e = shard_open(&x->w.config, &x->w.shard, text);
	sim_run_for(x->w.sim, 3 * SIM_MS);
	sim_bury(x->w.sim, 0);
	if (e == ERR_OK)
		shard_close(x->w.shard);
	new_process(x);
}

static void start_over_damage(struct trial *x, bool must_accept)
{
	char text[256];
	enum err found = fsck(x);
	if (!must_accept && shard_open(&x->w.config, &x->w.shard, text) == ERR_OK)
		return;
	CHECK(x, must_accept || found == ERR_DAMAGED);
	new_process(x);
	x->w.config.accept_loss = true;
	if (roll(x, 3) == 0)
		start_in_vain(x);
	world_open(&x->w);
	x->w.config.accept_loss = false;
	end(x, false);
	CHECK(x, fsck(x) == ERR_OK);
	world_open(&x->w);
}

static void one_round(struct trial *x)
{
	struct client c;
	bool must_accept = false;
	for (int part = 0; part < 4; part++) {
		client_open(&c, &x->w, ++x->sessions);
		for (uint64_t n = 1 + roll(x, 25); n > 0; n--)
			submit(x, &c);
		client_free(&c);
		work(x, queues[roll(x, 2)], 1 + (uint32_t)roll(x, 30));
	}
	const struct losses before = *tasks_losses(shard_tasks(x->w.shard));
	end(x, roll(x, 3) == 0);
	for (uint64_t n = 1 + roll(x, HARMS_MAX); n > 0; n--) {
		const struct harm h = do_harm(x, &must_accept);
		for (struct fate *f = x->fates; f < x->fates + x->count; f++) {
			f->hurt = f->hurt || lies_in(&h, f->submitted) || lies_in(&h, f->moved);
			f->again = f->again || lies_in(&h, f->settled);
		}
	}
	start_over_damage(x, must_accept);
	for (size_t i = 0; i < COUNT_OF(queues); i++)
		work(x, queues[i], TASKS_MAX);
	uint64_t missed = 0;
	for (struct fate *f = x->fates; f < x->fates + x->count; f++) {
		enum task_state state = view_of(x, f->task).state;
		CHECK(x, f->settled || (f->hurt && (state == TASK_DEAD || state == TASK_UNKNOWN)));
		missed += f->settled == 0;
		f->settled = f->settled ? f->settled : f->submitted; /* it is accounted for */
	}
	const struct losses *now = tasks_losses(shard_tasks(x->w.shard));
	CHECK(x, missed <= now->tasks - before.tasks + now->set_aside - before.set_aside);
}

static void test_damage_costs_what_is_damaged_and_is_counted(void **state)
{
	const char *range = getenv("DAMAGE_SEEDS");
	char *rest = NULL;
	uint64_t first = range ? strtoull(range, &rest, 10) : 1, last = !range ? SEEDS : *rest ? strtoull(rest + 2, NULL, 10) : first;
	struct losses all = { 0 };
	(void)state;
	for (uint64_t seed = first; seed <= last; seed++) {
		struct trial *x = calloc(1, sizeof *x);
		assert_non_null(x);
		x->seed = seed;
		x->seq = 1;
		world_init_seeded(&x->w, seed);
		x->w.config.segment_bytes = 256 << 10;
		x->w.config.batch_bytes = 128 << 10;
		x->w.config.payload_max = 4096;
		world_open(&x->w);
		for (int round = 0; round < ROUNDS; round++)
			one_round(x);
		const struct losses *l = tasks_losses(shard_tasks(x->w.shard));
		all = (struct losses){ all.entries + l->entries, all.tasks + l->tasks, all.set_aside + l->set_aside, all.queues + l->queues, 0 };
		world_close(&x->w);
		free(x);
	}
	assert_true(range || (all.entries > 0 && all.tasks > 0 && all.set_aside > 0));
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_damage_costs_what_is_damaged_and_is_counted) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
