/* tests/unit/broker/test_cells.c: the records and the checkpoint section of moves, on a simulated disk that crashes and fails. */
#include "tests/unit/shard_world.h"

#include <errno.h>

#include "broker/session/session.h"
#include "broker/ownership/cells.h"
#include "broker/tasks/loss.h"
#include "storage/log/rewind.h"

enum { SECOND_NS = 1000000000, COPY = 0x1235 };

static void crash(struct world *w)
{
	sim_crash(w->sim, 0, SIM_CRASH_SEEDED);
	sim_bury(w->sim, 0);
	if (w->shard)
		shard_close(w->shard);
	w->shard = NULL;
	w->io->v->free(w->io);
	w->config.io = w->io = sim_restart(w->sim, 0);
}

static const struct vnet_move *move_of(const struct world *w)
{
	return cells_find(w->shard->state.cells, span_str("default"));
}

static enum err step(struct world *w, const char *word, struct msg_request request)
{
	static uint8_t sessions;
	struct client c;
	client_open(&c, w, 100 + sessions++ % 100);
	request.verb = VERB_VNET_MOVE;
	request.name = span_str("default");
	request.text = span_str(word);
	request.target = span_str("b");
	const enum err e = client_ask(&c, request)->code;
	client_free(&c);
	return e;
}

/* Three tasks wait in the namespace "default". Returns the id of its pause. */
static uint64_t open_paused(struct world *w, uint64_t seed)
{
	struct client c;
	world_init_seeded(w, seed);
	w->config.segment_bytes = 256 << 10;
	w->config.batch_bytes = 128 << 10;
	w->config.payload_max = 4096;
	world_open(w);
	client_open(&c, w, 1);
	client_submit(&c, (struct submit_args){ .type = "t", .producer = 1, .first_seq = 1, .count = 3, .size = 8 });
	(void)client_expect(&c, FRAME_CONFIRMS);
	assert_int_equal(step(w, "pause", (struct msg_request){ .to_ms = 0 }), ERR_OK);
	assert_int_equal(client_expect(&c, FRAME_GOODBYE)->goodbye.code, ERR_UNAVAILABLE);
	client_free(&c);
	world_run(w, SECOND_NS);
	assert_int_equal(move_of(w)->state, VNET_PAUSED);
	return move_of(w)->pause;
}

static void make_copy(struct world *w)
{
	char text[256];
	crash(w);
	assert_int_equal(copy_file_write(w->io, &(struct copy_file){ "default", COPY, true }, text), ERR_OK);
	assert_int_equal(rewind_mark_copy(w->io, true, text), ERR_OK);
}

static bool has_task(struct world *w)
{
	struct task_view view;
	return tasks_show(shard_tasks(w->shard), 1, &view) && view.state == TASK_READY;
}

static void test_only_the_chosen_copy_of_the_current_pause_is_activated(void **state)
{
	struct world w;
	(void)state;
	const uint64_t cancelled = open_paused(&w, 1);
	assert_int_equal(step(&w, "resume", (struct msg_request){ 0 }), ERR_OK);
	assert_int_equal(step(&w, "hand-over", (struct msg_request){ .cursor = cancelled, .session = COPY }), ERR_WRONG_STATE);
	assert_int_equal(step(&w, "pause", (struct msg_request){ 0 }), ERR_OK);
	world_run(&w, SECOND_NS);
	const uint64_t pause = move_of(&w)->pause;
	assert_int_equal(step(&w, "hand-over", (struct msg_request){ .cursor = cancelled, .session = COPY }), ERR_WRONG_STATE);
	assert_int_equal(step(&w, "release", (struct msg_request){ .cursor = pause }), ERR_WRONG_STATE);
	assert_int_equal(step(&w, "hand-over", (struct msg_request){ .cursor = pause, .session = COPY }), ERR_OK);
	assert_int_equal(step(&w, "activate", (struct msg_request){ .cursor = pause, .session = COPY }), ERR_WRONG_STATE);
	assert_int_equal(step(&w, "resume", (struct msg_request){ 0 }), ERR_WRONG_STATE);
	assert_int_equal(step(&w, "hand-over", (struct msg_request){ .cursor = pause, .session = 7 }), ERR_WRONG_STATE);
	assert_int_equal(step(&w, "hand-over", (struct msg_request){ .cursor = pause, .session = 7, .from_ms = COPY }), ERR_OK);
	assert_true(has_task(&w));
	assert_int_equal(step(&w, "release", (struct msg_request){ .cursor = pause, .session = 7 }), ERR_OK);
	assert_int_equal(step(&w, "hand-over", (struct msg_request){ .cursor = pause, .session = COPY, .from_ms = 7 }), ERR_WRONG_STATE);
	world_close(&w);
}

static void test_whichever_call_of_the_first_start_fails_a_copy_never_serves(void **state)
{
	char text[256];
	bool fired = true;
	(void)state;
	for (uint64_t call = 0; fired; call++) {
		struct world w;
		const uint64_t pause = open_paused(&w, call);
		make_copy(&w);
		sim_fail_kind(w.sim, SIM_ANY_CALL, call, EIO, true);
		const enum err e = shard_open(&w.config, &w.shard, text);
		fired = sim_fault_fired(w.sim);
		assert_true(e == ERR_OK ? move_of(&w)->state == VNET_ARRIVING : fired);
		sim_fail_none(w.sim);
		crash(&w);
		world_open(&w);
		assert_true(cells_refuse(w.shard->state.cells, span_str("default"), NULL) && cells_refuse(w.shard->state.cells, span_str("x"), NULL));
		assert_int_equal(step(&w, "activate", (struct msg_request){ .cursor = pause, .session = COPY + 2 }), ERR_WRONG_STATE);
		assert_int_equal(step(&w, "activate", (struct msg_request){ .cursor = pause, .session = COPY }), ERR_OK);
		make_copy(&w); /* a later restore of this cell's own backup */
		world_open(&w);
		assert_true(move_of(&w)->state == VNET_ARRIVED && has_task(&w));
		world_close(&w);
	}
}

static void test_the_source_finishes_dropping_after_any_crash(void **state)
{
	(void)state;
	for (uint64_t seed = 0; seed < 40; seed++) {
		struct world w;
		const struct msg_request ids = { .cursor = open_paused(&w, seed), .session = COPY };
		assert_int_equal(step(&w, "hand-over", ids), ERR_OK);
		if (seed % 2)
			log_checkpoint_now(shard_log(w.shard));
		assert_int_equal(step(&w, "release", ids), ERR_OK);
		world_run(&w, seed * seed * 100000);
		crash(&w);
		world_open(&w);
		world_run(&w, 5ull * SECOND_NS);
		assert_true(move_of(&w)->state == VNET_MOVED && move_of(&w)->cleanup == CLEANUP_DROPPED);
		assert_true(!has_task(&w) && tasks_queue_find(shard_tasks(w.shard), span_str("t")) == 0);
		world_close(&w);
	}
}

static void test_a_move_is_not_mistaken_for_a_loss(void **state)
{
	struct buf head = { NULL, 0, 0 };
	struct task_view view;
	struct world w;
	struct client c;
	(void)state;
	(void)open_paused(&w, 1);
	assert_int_equal(step(&w, "resume", (struct msg_request){ 0 }), ERR_OK);
	client_open(&c, &w, 2);
	task_head_encode(&head, &(struct task_head){ .type = span_str("t"), .after_group = span_str("slow"), .group_size = 1 });
	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){ .producer = 2, .first_seq = 1, .resolved_below = 1, .head = buf_span(&head),
					.sizes = { &(uint32_t){ 1 }, 1 } };
	client_send(&c, &m, 0, span_str("x"));
	const uint64_t callback = client_expect(&c, FRAME_CONFIRMS)->confirms.runs[0].first_task;
	client_free(&c);
	buf_free(&head);
	assert_int_equal(step(&w, "pause", (struct msg_request){ 0 }), ERR_OK);
	world_run(&w, SECOND_NS);
	const struct msg_request ids = { .cursor = move_of(&w)->pause, .session = COPY };
	make_copy(&w);
	world_open(&w);
	assert_int_equal(step(&w, "activate", ids), ERR_OK);
	crash(&w);
	world_open(&w);
	world_run(&w, 3ull * STRANDED_MS * 1000000);
	assert_true(tasks_show(shard_tasks(w.shard), callback, &view) && view.state < TASK_DONE);
	assert_false(tasks_issued(shard_tasks(w.shard), callback + 1)); /* the source goes on with that id */
	make_copy(&w); /* a restore can lose members */
	world_open(&w);
	world_run(&w, 3ull * STRANDED_MS * 1000000);
	assert_false(tasks_show(shard_tasks(w.shard), callback, &view) && view.state < TASK_DONE);
	world_close(&w);
}

static enum err restore(struct span section, struct buf *again)
{
	char text[256];
	struct cells *x = cells_new();
	const enum err e = cells_restore(x, section, text);
	again->len = 0;
	cells_checkpoint(x, again);
	cells_free(x);
	return e;
}

static void test_a_section_is_restored_exactly_or_refused(void **state)
{
	struct buf section = { NULL, 0, 0 }, again = { NULL, 0, 0 };
	struct world w;
	(void)state;
	(void)open_paused(&w, 1);
	cells_checkpoint(w.shard->state.cells, &section);
	world_close(&w);
	assert_int_equal(restore(buf_span(&section), &again), ERR_OK);
	for (size_t at = 0; at < section.len; at++) {
		assert_int_equal(restore(span_of(section.data, at), &again), ERR_DAMAGED);
		section.data[at] ^= 0x80;
		assert_true(restore(buf_span(&section), &again) == ERR_DAMAGED || span_eq(buf_span(&section), buf_span(&again)));
		section.data[at] ^= 0x80;
	}
	buf_free(&section);
	buf_free(&again);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_only_the_chosen_copy_of_the_current_pause_is_activated),
		cmocka_unit_test(test_whichever_call_of_the_first_start_fails_a_copy_never_serves),
		cmocka_unit_test(test_the_source_finishes_dropping_after_any_crash),
		cmocka_unit_test(test_a_move_is_not_mistaken_for_a_loss),
		cmocka_unit_test(test_a_section_is_restored_exactly_or_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
