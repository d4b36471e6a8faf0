/* The whole memory of the broker against its cap: new work waits, then is refused; what settles goes on; and it comes back. */
#include "shard_world.h"

#include <sys/wait.h>
#include <unistd.h>

#include "broker/session/feature.h"
#include "broker/session/memory.h"
#include "broker/session/part.h"

enum { CAP = 8 << 20, PER_FRAME = 500 };

static void open_capped(struct world *w)
{
	world_init(w);
	w->config.memory_cap = CAP;
	w->config.cache_bytes = 1 << 20;
	w->config.tasks.defaults.retention_ms = 0;
	w->config.heartbeat_ms = 600000; /* some of these say nothing for long */
	world_open(w);
}

/* Tasks that are delayed have objects: the memory of the machine grows with each. The code of the last one. */
static uint16_t fill(struct client *c, uint64_t *seq, uint32_t frames, uint32_t *retry_ms)
{
	uint16_t code = ERR_OK;
	for (uint32_t i = 0; i < frames && code == ERR_OK; i++, *seq += PER_FRAME) {
		client_submit(c, (struct submit_args){ .type = "q", .producer = 9, .first_seq = *seq, .count = PER_FRAME, .size = 8,
						       .delay_ms = 3600000 });
		const struct msg_confirms *m = &client_expect(c, FRAME_CONFIRMS)->confirms;
		code = m->runs[0].code;
		*retry_ms = m->retry_after_ms;
	}
	return code;
}

static void near_the_cap_new_work_is_slowed_then_refused_while_settling_goes_on(void **state)
{
	struct world w;
	struct client full, worker, operator;
	uint64_t seq = 1;
	uint32_t retry_ms = 0;
	(void)state;
	open_capped(&w);
	client_open(&worker, &w, 1);
	client_submit(&worker, (struct submit_args){ .type = "work", .producer = 5, .first_seq = 1, .count = 10, .size = 100 });
	(void)client_expect(&worker, FRAME_CONFIRMS);
	client_open(&full, &w, 2);
	uint64_t begun = io_now_ns(w.io);
	assert_int_equal(fill(&full, &seq, 400, &retry_ms), ERR_RESOURCE_EXHAUSTED);
	assert_true(retry_ms > 0);
	assert_true(io_now_ns(w.io) - begun >= SIM_S); /* it was made to wait before it was refused */
	assert_true(memory_used(w.shard) <= CAP && memory_used(w.shard) >= CAP / 8 * 7);
	client_serve(&worker, "work", 10);
	for (uint32_t done = 0; done < 10;) { /* settled by a session that is there, */
		const struct msg_deliver *d = &client_expect(&worker, FRAME_DELIVER)->deliver;
		uint32_t count = d->count, epoch = d->epoch;
		struct deliver_item items[10];
		memcpy(items, d->items, count * sizeof items[0]);
		for (uint32_t i = 0; i < count; i++, done++)
			client_report(&worker, (struct task_ref){ items[i].task, items[i].attempt, epoch }, REPORT_COMPLETE, "");
	}
	for (uint32_t done = 0; done < 10;)
		done += client_expect(&worker, FRAME_REPORTED)->reported.count;
	client_open(&operator, &w, 3); /* and by one that comes now */
	(void)client_ask(&operator, (struct msg_request){ .verb = VERB_QUEUE_PURGE, .name = span_str("q") });
	world_run(&w, SIM_S);
	assert_true(memory_used(w.shard) < CAP / 8 * 7);
	assert_int_equal(fill(&full, &seq, 1, &retry_ms), ERR_OK); /* the same client goes on */
	client_free(&full);
	client_free(&worker);
	client_free(&operator);
	world_close(&w);
}

static void a_client_that_settles_behind_its_own_new_work_waits_but_is_not_stuck(void **state)
{
	struct world w;
	struct client full, both;
	uint64_t seq = 1;
	uint32_t retry_ms = 0;
	(void)state;
	open_capped(&w);
	client_open(&both, &w, 1);
	client_submit(&both, (struct submit_args){ .type = "work", .producer = 5, .first_seq = 1, .count = 1, .size = 100 });
	(void)client_expect(&both, FRAME_CONFIRMS);
	client_serve(&both, "work", 1);
	const struct msg_deliver *d = &client_expect(&both, FRAME_DELIVER)->deliver;
	struct task_ref ref = { d->items[0].task, d->items[0].attempt, d->epoch };
	client_open(&full, &w, 2);
	while (w.shard->memory.level < MEMORY_TIGHT)
		assert_int_equal(fill(&full, &seq, 1, &retry_ms), ERR_OK);
	assert_int_equal(w.shard->memory.level, MEMORY_TIGHT);
	client_submit(&both, (struct submit_args){ .type = "other", .producer = 5, .first_seq = 2, .count = 1, .size = 100 });
	client_report(&both, ref, REPORT_COMPLETE, "");
	assert_int_equal(client_expect(&both, FRAME_CONFIRMS)->confirms.runs[0].code, ERR_OK);
	(void)client_expect(&both, FRAME_REPORTED);
	assert_true(w.shard->counters.memory_paused_total > 0);
	client_free(&full);
	client_free(&both);
	world_close(&w);
}

static void the_cache_gives_back_first(void **state)
{
	struct world w;
	struct client c;
	uint64_t seq = 1;
	uint32_t retry_ms = 0;
	(void)state;
	open_capped(&w);
	client_open(&c, &w, 1);
	while (w.shard->memory.level < MEMORY_SHORT)
		assert_int_equal(fill(&c, &seq, 1, &retry_ms), ERR_OK);
	assert_true(w.shard->memory.small);
	assert_int_equal(w.shard->counters.memory_paused_total, 0);
	(void)client_ask(&c, (struct msg_request){ .verb = VERB_QUEUE_PURGE, .name = span_str("q") });
	world_run(&w, SIM_S);
	assert_int_equal(w.shard->memory.level, MEMORY_FINE);
	client_free(&c);
	world_close(&w);
}

static uint16_t submit_one(struct client *c, uint64_t *seq)
{
	client_submit(c, (struct submit_args){ .type = "q", .producer = 9, .first_seq = (*seq)++, .count = 1 });
	return client_expect(c, FRAME_CONFIRMS)->confirms.runs[0].code;
}

static void tasks_on_their_way_to_the_log_count(void **state)
{
	enum { FRAMES = 40, EACH = 1500 };
	struct world w;
	struct client c;
	(void)state;
	open_capped(&w);
	client_open(&c, &w, 1);
	for (uint64_t i = 0; i < FRAMES; i++) /* more than twice the cap, in one batch */
		client_submit(&c, (struct submit_args){ .type = "q", .producer = 9, .first_seq = 1 + i * EACH, .count = EACH, .delay_ms = 3600000 });
	world_run(&w, 10 * SIM_S);
	assert_int_equal(w.shard->memory.level, MEMORY_FULL);
	assert_true(w.shard->memory.peak < CAP + CAP / 16);
	client_free(&c);
	world_close(&w);
}

static void small_frames_are_refused_when_slowing_them_has_not_helped(void **state)
{
	struct world w;
	struct client c;
	uint64_t seq = 1;
	uint32_t retry_ms = 0, slowed = 0;
	(void)state;
	open_capped(&w);
	client_open(&c, &w, 1);
	while (w.shard->memory.level < MEMORY_TIGHT)
		assert_int_equal(fill(&c, &seq, 1, &retry_ms), ERR_OK);
	while (submit_one(&c, &seq) == ERR_OK)
		assert_true(++slowed < 5);
	assert_int_equal(client_ask(&c, (struct msg_request){ .verb = VERB_QUEUE_CREATE, .name = span_str("new") })->code, ERR_RESOURCE_EXHAUSTED);
	client_free(&c);
	world_close(&w);
}

static void fill_plain(struct client *c, const char *type, uint32_t frames)
{
	for (uint64_t i = 0; i < frames; i++) {
		client_submit(c, (struct submit_args){ .type = type, .producer = 5, .first_seq = 1 + i * 10000, .count = 10000 });
		assert_int_equal(client_expect(c, FRAME_CONFIRMS)->confirms.runs[0].code, ERR_OK);
	}
}

/* Answers each delivery with `verb` for so many seconds. Returns how many tasks came. REPORT_NONE answers nothing. */
static uint32_t work_for(struct client *c, enum report_verb verb, uint32_t seconds)
{
	static struct report_item items[LIMIT_FRAME_ITEMS];
	uint32_t total = 0;
	for (uint64_t end = io_now_ns(c->w->io) + seconds * SIM_S; io_now_ns(c->w->io) < end;) {
		shard_turn_until(c->w->shard, MIN_OF(end, io_now_ns(c->w->io) + 10 * SIM_MS));
		while (client_poll(c)) {
			const struct msg_deliver *d = &c->msg.deliver;
			uint32_t count = c->msg.kind == FRAME_DELIVER ? d->count : 0;
			total += count;
			if (count == 0 || verb == REPORT_NONE)
				continue;
			for (uint32_t i = 0; i < count; i++)
				items[i] = (struct report_item){ .ref = { d->items[i].task, d->items[i].attempt, d->epoch }, .verb = (uint8_t)verb,
								 .class_code = verb == REPORT_FAIL ? ERR_PERMANENT : 0 };
			client_send(c, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = items, .count = count } }, 0, span_of(NULL, 0));
			client_credit(c, count);
		}
	}
	return total;
}

static void a_failing_worker_is_slowed_and_a_repaired_one_drains_the_backlog(void **state)
{
	struct world w;
	struct client c;
	(void)state;
	world_init(&w);
	w.config.memory_cap = CAP;
	w.config.cache_bytes = w.config.batch_bytes = 256 << 10; /* the cache keeps two batches, whatever its size */
	w.config.tasks.defaults.retention_ms = 0;
	w.config.heartbeat_ms = 600000;
	world_open(&w);
	client_open(&c, &w, 1);
	fill_plain(&c, "work", 4); /* as dead letters: 30 MB */
	client_serve(&c, "work", 40000);
	uint32_t failed = work_for(&c, REPORT_FAIL, 120);
	assert_in_range(w.shard->memory.peak, CAP, CAP + CAP / 4);
	assert_int_equal(work_for(&c, REPORT_COMPLETE, 60), 40000 - failed);
	client_free(&c);
	world_close(&w);
}

static void a_worker_cannot_prefetch_more_than_fits(void **state)
{
	struct world w;
	struct client c;
	(void)state;
	open_capped(&w);
	client_open(&c, &w, 1);
	fill_plain(&c, "work", 6);
	client_serve(&c, "work", 60000);
	assert_in_range(work_for(&c, REPORT_NONE, 1), 1000, 10000);
	assert_int_equal(w.shard->memory.level, MEMORY_FINE);
	client_free(&c);
	world_close(&w);
}

static void a_crowd_of_workers_waits_for_buffers_and_is_not_disconnected(void **state)
{
	enum { WORKERS = 40 };
	static struct client workers[WORKERS];
	struct world w;
	struct client producer;
	(void)state;
	world_init(&w);
	w.config.memory_cap = 64 << 20;
	w.config.memory_max = 1 << 20;
	w.config.heartbeat_ms = 600000;
	world_open(&w);
	client_open(&producer, &w, 1);
	assert_int_equal(client_ask(&producer, (struct msg_request){ .verb = VERB_QUEUE_CREATE, .name = span_str("work") })->code, ERR_OK);
	assert_int_equal(client_ask(&producer, (struct msg_request){ .verb = VERB_QUEUE_PAUSE, .name = span_str("work") })->code, ERR_OK);
	for (uint8_t i = 0; i < WORKERS; i++) {
		client_submit(&producer, (struct submit_args){ .type = "work", .producer = 5, .first_seq = 1u + i, .count = 1, .size = 100000 });
		(void)client_expect(&producer, FRAME_CONFIRMS);
		client_open(&workers[i], &w, (uint8_t)(2 + i));
		client_serve(&workers[i], "work", 1);
	}
	(void)client_ask(&producer, (struct msg_request){ .verb = VERB_QUEUE_RESUME, .name = span_str("work") });
	world_run(&w, SIM_S);
	assert_int_equal(w.shard->counters.delivered_total, WORKERS);
	assert_int_equal(w.shard->counters.conns_slow_total, 0);
	for (uint32_t i = 0; i < WORKERS; i++)
		client_free(&workers[i]);
	client_free(&producer);
	world_close(&w);
}

/* Connects workers that take a task of `size` bytes each and do not read it, until all output is above `bytes`. Returns the new count. */
static uint8_t add_stalled_workers(struct world *w, struct client *producer, struct client *workers, uint8_t count, uint32_t size,
				   uint64_t bytes)
{
	for (; w->shard->conns.buffer_bytes - w->shard->conns.input_bytes <= bytes; count++) {
		assert_in_range(count, 0, 31);
		client_open(&workers[count], w, (uint8_t)(3 + count));
		client_serve(&workers[count], "large", 1);
		sim_peer_pause(workers[count].peer, true);
		client_submit(producer, (struct submit_args){ .type = "large", .producer = 5, .first_seq = 1u + count, .count = 1, .size = size });
		(void)client_expect(producer, FRAME_CONFIRMS);

		/* A large task that would take output above half waits for frame_timeout first. */
		world_run(w, 10 * SIM_MS);
		if (w->shard->conns.large_held_ms != 0) {
			assert_true(bytes == w->config.memory_max / 2);
			world_run(w, w->shard->config.frame_ms * SIM_MS);
			world_run(w, 10 * SIM_MS);
		}
	}
	return count;
}

static void check_stalled_readers(uint32_t size)
{
	static struct client stalled[32];
	struct world w;
	struct client producer, worker;
	struct submit_args small = { .type = "small", .producer = 6, .first_seq = 1, .count = 1 };
	world_init(&w);
	w.config.memory_cap = 256 << 20;
	w.config.memory_max = 10 << 20;
	w.config.heartbeat_ms = 600000;
	world_open(&w);
	client_open(&producer, &w, 1);
	client_open(&worker, &w, 2);
	client_serve(&worker, "small", 10);

	uint8_t count = add_stalled_workers(&w, &producer, stalled, 0, size, w.config.memory_max / 3);
	for (; small.first_seq <= 2; small.first_seq++) {
		client_submit(&producer, small);
		(void)client_expect(&producer, FRAME_CONFIRMS);
		world_run(&w, 10 * SIM_MS);
		assert_int_equal(w.shard->counters.delivered_total, count + small.first_seq);
		world_run(&w, 5 * SIM_S);
		assert_int_equal(w.shard->counters.conns_slow_total, 0);
	}

	count = add_stalled_workers(&w, &producer, stalled, count, size, w.config.memory_max / 2);
	client_submit(&producer, small);
	world_run(&w, 1800 * SIM_MS);
	assert_int_equal(w.shard->counters.conns_slow_total, 0);
	world_run(&w, 2 * SIM_S);
	assert_int_equal(w.shard->counters.conns_slow_total, 1);
	assert_int_equal(w.shard->counters.delivered_total, count + small.first_seq);

	while (count > 0)
		client_free(&stalled[--count]);
	client_free(&worker);
	client_free(&producer);
	world_close(&w);
}

static void stalled_readers_are_closed_only_above_half_of_the_buffers(void **state)
{
	(void)state;
	check_stalled_readers(500000);
	check_stalled_readers(256 << 10);
}

static void what_arrives_after_a_pause_does_not_get_a_producer_refused(void **state)
{
	enum { FRAMES = 12, PIECE_BYTES = 16 << 10 };
	static const uint8_t zeros[50000];
	struct world w;
	struct client c;
	(void)state;
	world_init(&w);
	w.config.memory_cap = 64 << 20;
	w.config.memory_max = 1 << 20;
	w.config.producer_window = 1;
	world_open(&w);
	client_open(&c, &w, 1);

	struct buf head = { NULL, 0, 0 }, frames = { NULL, 0, 0 };
	const struct span payload = span_of(zeros, sizeof zeros);
	const uint32_t size = sizeof zeros;
	task_head_encode(&head, &(struct task_head){ .type = span_str("work"), .priority = 4 });
	for (uint64_t seq = 1; seq <= FRAMES; seq++) {
		struct msg m = { .kind = FRAME_SUBMIT };
		m.submit = (struct msg_submit){ .producer = 5, .first_seq = seq, .resolved_below = 1, .head = buf_span(&head),
						.sizes = { .at = &size, .count = 1 }, .confirm = CONFIRM_DURABLE };
		msg_encode(&frames, &m, 0, &payload, 1);
	}

	/* The simulated network stops at a pause. A real one delivers what it has already received. */
	struct conn *conn = w.shard->conns.first;
	for (size_t at = 0; at < frames.len; at += PIECE_BYTES)
		conn_plain(conn, span_sub(buf_span(&frames), at, MIN_OF(frames.len - at, (size_t)PIECE_BYTES)));
	assert_true(conn->paused);
	assert_true(w.shard->conns.buffer_bytes < w.config.memory_max);
	w.shard->config.memory_max = w.shard->conns.buffer_bytes / 16 * 15; /* as if output had taken the rest, and a little more */
	shard_work(w.shard);

	for (uint32_t i = 0; i < FRAMES; i++)
		assert_int_equal(client_expect(&c, FRAME_CONFIRMS)->confirms.runs[0].code, ERR_OK);

	buf_free(&head);
	buf_free(&frames);
	client_free(&c);
	world_close(&w);
}

static uint64_t measured_bytes, free_heap_bytes;

static uint64_t measure(void *ctx, bool trim)
{
	(void)ctx;
	free_heap_bytes = trim ? 0 : free_heap_bytes;
	return measured_bytes + free_heap_bytes;
}

static void what_the_system_measures_counts_but_free_heap_pages_do_not(void **state)
{
	struct world w;
	struct client c;
	uint64_t seq = 1;
	(void)state;
	open_capped(&w);
	w.shard->config.process_memory = measure;
	client_open(&c, &w, 1);
	free_heap_bytes = CAP;
	world_run(&w, 2 * SIM_S);
	assert_int_equal(submit_one(&c, &seq), ERR_OK);
	measured_bytes = CAP;
	world_run(&w, 2 * SIM_S);
	assert_int_equal(submit_one(&c, &seq), ERR_RESOURCE_EXHAUSTED);
	measured_bytes = 0;
	world_run(&w, 2 * SIM_S);
	assert_int_equal(submit_one(&c, &seq), ERR_OK);
	client_free(&c);
	world_close(&w);
}

static void free_heap_pages_do_not_raise_the_level_soon_after_a_trim(void **state)
{
	struct world w;
	struct client c;
	uint64_t seq = 1;
	(void)state;
	open_capped(&w);
	w.shard->config.process_memory = measure;
	client_open(&c, &w, 1);

	measured_bytes = CAP - CAP / 8 - CAP / 128;
	world_run(&w, SIM_S / 10);
	assert_int_equal(submit_one(&c, &seq), ERR_OK);
	assert_int_equal(w.shard->memory.level, MEMORY_SHORT);

	/* Too little to call for a trim by itself, but enough to reach the next level. */
	free_heap_bytes = CAP / 40;
	for (uint32_t i = 0; i < 8; i++) {
		world_run(&w, SIM_S / 2);
		assert_int_equal(submit_one(&c, &seq), ERR_OK);
		assert_int_equal(w.shard->memory.level, MEMORY_SHORT);
	}

	measured_bytes = 0;
	client_free(&c);
	world_close(&w);
}

static uint32_t releases;

static uint64_t release_buffers(struct shard *s)
{
	(void)s;
	releases++;
	return CAP / 8;
}

static void open_measured_node(struct world *w, uint64_t bytes)
{
	static struct shard_cluster cluster = { .release_buffers = release_buffers };
	open_capped(w);
	w->shard->config.process_memory = measure;
	w->shard->config.cluster = &cluster;
	measured_bytes = bytes;
}

static void close_measured_node(struct world *w)
{
	measured_bytes = 0;
	w->shard->config.cluster = NULL;
	world_close(w);
}

static void a_tight_node_releases_the_buffers_of_its_links_but_not_in_every_turn(void **state)
{
	struct world w;
	(void)state;
	open_measured_node(&w, CAP - CAP / 10);

	/* A busy link fills its buffers again between any two turns. */
	for (uint32_t ms = 0; ms < 1000; ms++, w.shard->clock.now_ms++)
		memory_look(w.shard);
	assert_int_equal(w.shard->memory.level, MEMORY_TIGHT);
	assert_in_range(releases, 5, 15);

	close_measured_node(&w);
}

static void a_node_slows_work_down_before_it_refuses_it_for_the_buffers_of_its_links(void **state)
{
	struct world w;
	(void)state;
	open_measured_node(&w, CAP);

	for (uint32_t ms = 0; ms < 3000; ms++, w.shard->clock.now_ms++) {
		memory_look(w.shard);
		assert_int_equal(w.shard->memory.level, MEMORY_TIGHT);
	}
	memory_look(w.shard);
	assert_non_null(memory_refusal(w.shard));

	close_measured_node(&w);
}

static void a_node_above_its_cap_refuses_uploads_and_definitions_at_once(void **state)
{
	struct world w;
	(void)state;
	open_measured_node(&w, CAP + 1);

	memory_look(w.shard);
	assert_non_null(memory_refusal(w.shard));

	close_measured_node(&w);
}

static void a_node_that_is_suddenly_full_lets_work_wait_for_a_second(void **state)
{
	struct world w;
	struct client c;
	const char *text;
	(void)state;
	open_capped(&w);
	client_open(&c, &w, 1);
	struct conn *conn = w.shard->conns.first;
	w.shard->config.process_memory = measure;
	w.shard->config.cluster = &(struct shard_cluster){ .release_buffers = release_buffers };
	measured_bytes = 2 * (uint64_t)CAP;

	/* It has waited long enough for a tight node, but a full one lets nothing in. */
	w.shard->clock.now_ms += 2000;
	traffic_of(conn)->held_ms = w.shard->clock.now_ms - 1000;
	for (uint32_t ms = 0; ms < 1000; ms++, w.shard->clock.now_ms++) {
		memory_look(w.shard);
		assert_int_equal(w.shard->memory.level, MEMORY_FULL);
		assert_int_equal(memory_gate(conn, &text), ERR_AGAIN);
	}

	/* In the last moment of that second: a tenant with a large share waits too, but not input that would get its connection closed. */
	w.shard->clock.now_ms--;
	struct tenant *tenant = conn->session->tenant, as_it_was = *tenant;
	tenant->key = 1;
	tenant->held[STOCK_BUFFER_BYTES] = CAP / 16;
	assert_int_equal(memory_gate(conn, &text), ERR_AGAIN);
	*tenant = as_it_was;
	w.shard->conns.buffer_bytes += CAP / 4;
	assert_int_equal(memory_gate(conn, &text), ERR_RESOURCE_EXHAUSTED);
	w.shard->conns.buffer_bytes -= CAP / 4;

	w.shard->clock.now_ms++;
	memory_look(w.shard);
	assert_int_equal(memory_gate(conn, &text), ERR_RESOURCE_EXHAUSTED);

	client_free(&c);
	close_measured_node(&w);
}

static void a_checkpoint_is_not_forked_if_copied_pages_might_not_fit(void **state)
{
	struct world w;
	(void)state;
	open_capped(&w);
	assert_true(memory_allows_fork(w.shard, CAP));
	w.shard->config.memory_limit = CAP;
	assert_true(memory_allows_fork(w.shard, CAP / 2));
	assert_false(memory_allows_fork(w.shard, CAP));
	world_close(&w);
}

static void exit_if_too_large(void *ctx, const char *what, int errno_value)
{
	(void)ctx;
	(void)errno_value;
	_exit(strstr(what, "needs more memory than the container's limit") ? 3 : 1);
}

/* In a process of its own, because a refusal does not return. */
static int open_within(struct world *w, uint64_t bytes)
{
	int status;
	pid_t child = fork();
	if (child == 0) {
		char text[256];
		w->config.open_memory_max = bytes;
		w->config.fatal = exit_if_too_large;
		w->config.listen_count = 0;
		w->config.io = sim_node_io(w->sim, 0);
		_exit(shard_open(&w->config, &w->shard, text) == ERR_OK ? 0 : 2);
	}
	assert_int_equal(waitpid(child, &status, 0), child);
	return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

static void a_store_that_cannot_fit_is_refused_with_the_reason(void **state)
{
	(void)state;
	for (int checkpointed = 0; checkpointed < 2; checkpointed++) {
		struct world w;
		struct client c;
		uint64_t seq = 1;
		uint32_t retry_ms = 0;
		open_capped(&w);
		client_open(&c, &w, 1);
		assert_int_equal(fill(&c, &seq, 30, &retry_ms), ERR_OK);
		if (checkpointed)
			assert_int_equal(client_ask(&c, (struct msg_request){ .verb = VERB_CHECKPOINT })->code, ERR_OK);
		client_free(&c);
		world_run(&w, 5 * SIM_S);
		shard_close(w.shard);
		w.io->v->free(w.io);
		assert_int_equal(open_within(&w, 3 << 20), 3);
		assert_int_equal(open_within(&w, CAP), 0);
		sim_free(w.sim);
	}
}

static void expect_bare(const struct session *session)
{
	assert_null(session->errands->session);
	assert_ptr_equal(session->conn->traffic, &traffic_none);
}

static void pong_for(struct client *c, uint32_t seconds)
{
	for (uint32_t i = 0; i < seconds; i++) {
		world_run(c->w, SIM_S);
		while (client_poll(c))
			if (c->msg.kind == FRAME_PING)
				client_send(c, &(struct msg){ .kind = FRAME_PONG }, 0, span_of(NULL, 0));
	}
	world_run(c->w, 10 * SIM_MS);
}

static void a_worker_that_waits_has_nothing_of_what_it_does_not_use(void **state)
{
	struct world w;
	struct client worker, producer;
	(void)state;
	world_init(&w);
	world_open(&w);
	client_open(&worker, &w, 1);
	client_serve(&worker, "work", 1);
	pong_for(&worker, 12);
	const struct session *session = w.shard->sessions.slots[0];
	expect_bare(session);
	assert_null(session->holder);

	client_open(&producer, &w, 2);
	client_submit(&producer, (struct submit_args){ .type = "work", .producer = 5, .first_seq = 1, .count = 1, .size = 100000 });
	const struct msg_deliver *d = &client_expect(&worker, FRAME_DELIVER)->deliver;
	client_report(&worker, (struct task_ref){ d->items[0].task, d->items[0].attempt, d->epoch }, REPORT_COMPLETE, "");
	client_free(&producer);
	pong_for(&worker, 12);
	expect_bare(session);

	client_free(&worker);
	world_run(&w, SIM_S);
	client_open(&worker, &w, 1);
	assert_true(worker.msg.welcome.resumed);
	world_run(&w, 10 * SIM_MS);
	expect_bare(session);
	client_free(&worker);
	world_close(&w);
}

static uint64_t checkpoint_size_with(uint32_t recent_max)
{
	struct world w;
	world_init(&w);
	w.config.tasks.recent_max = recent_max;
	world_open(&w);
	const uint64_t size = parts_checkpoint_size(&w.shard->state);
	world_close(&w);
	return size;
}

static void the_usual_recent_tasks_alone_need_no_second_process(void **state)
{
	(void)state;
	assert_true(checkpoint_size_with(100000) < LOG_IMAGE_ABOVE);
	assert_true(checkpoint_size_with(300000) > LOG_IMAGE_ABOVE);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(near_the_cap_new_work_is_slowed_then_refused_while_settling_goes_on),
		cmocka_unit_test(a_client_that_settles_behind_its_own_new_work_waits_but_is_not_stuck),
		cmocka_unit_test(the_cache_gives_back_first),
		cmocka_unit_test(tasks_on_their_way_to_the_log_count),
		cmocka_unit_test(small_frames_are_refused_when_slowing_them_has_not_helped),
		cmocka_unit_test(a_failing_worker_is_slowed_and_a_repaired_one_drains_the_backlog),
		cmocka_unit_test(a_worker_cannot_prefetch_more_than_fits),
		cmocka_unit_test(a_crowd_of_workers_waits_for_buffers_and_is_not_disconnected),
		cmocka_unit_test(stalled_readers_are_closed_only_above_half_of_the_buffers),
		cmocka_unit_test(what_arrives_after_a_pause_does_not_get_a_producer_refused),
		cmocka_unit_test(what_the_system_measures_counts_but_free_heap_pages_do_not),
		cmocka_unit_test(free_heap_pages_do_not_raise_the_level_soon_after_a_trim),
		cmocka_unit_test(a_tight_node_releases_the_buffers_of_its_links_but_not_in_every_turn),
		cmocka_unit_test(a_node_slows_work_down_before_it_refuses_it_for_the_buffers_of_its_links),
		cmocka_unit_test(a_node_above_its_cap_refuses_uploads_and_definitions_at_once),
		cmocka_unit_test(a_node_that_is_suddenly_full_lets_work_wait_for_a_second),
		cmocka_unit_test(a_checkpoint_is_not_forked_if_copied_pages_might_not_fit),
		cmocka_unit_test(a_store_that_cannot_fit_is_refused_with_the_reason),
		cmocka_unit_test(a_worker_that_waits_has_nothing_of_what_it_does_not_use),
		cmocka_unit_test(the_usual_recent_tasks_alone_need_no_second_process),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
