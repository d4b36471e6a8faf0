/* tests/unit/broker/test_shard_blob_outage.c: a blob store that fails for a while costs a task no attempt. In the simulated world, with
 * files that cannot be read and a disk that is full. The worker here behaves like a released client: it reports Fail for every error. */
#include "tests/unit/blob_world.h"

#include <errno.h>

#include "broker/session/session.h"
#include "broker/tasks/lease/lease.h"
#include "broker/tasks/lease/outage.h"

enum { EXECUTION_MS = 3000 };

struct stage {
	struct world w;
	struct client worker;
	struct content content;
	char file[BLOB_LOCAL_NAME];
	uint32_t transfers;
};

/* One task that has one attempt and EXECUTION_MS, with a blob of this size as its payload. */
static struct stage *stage_new(size_t size, enum redelivery redelivery)
{
	struct stage *x = calloc(1, sizeof *x);
	struct buf head = { NULL, 0, 0 };
	assert_non_null(x);
	world_init(&x->w);
	world_open(&x->w);
	client_open(&x->worker, &x->w, 1);
	x->content = content_of(size, 1);
	(void)store(&x->worker, ++x->transfers, &x->content);
	(void)snprintf(x->file, sizeof x->file, "%.*s", (int)sizeof x->file - 1, files_of(&x->w).last);
	struct blob_ref ref = ref_of(&x->content);
	uint32_t ref_size = sizeof ref;
	task_head_encode(&head, &(struct task_head){ .type = span_str("work"), .priority = 4, .payload = PAYLOAD_BLOB, .max_attempts = 1,
						     .execution_ms = EXECUTION_MS, .redelivery = (uint8_t)redelivery });
	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){ .producer = 1, .first_seq = 1, .resolved_below = 1, .confirm = CONFIRM_DURABLE,
					.head = buf_span(&head), .sizes = { &ref_size, 1 } };
	client_send(&x->worker, &m, 0, span_of(&ref, sizeof ref));
	assert_int_equal(client_expect(&x->worker, FRAME_CONFIRMS)->confirms.runs[0].code, ERR_OK);
	buf_free(&head);
	client_serve(&x->worker, "work", 1);
	return x;
}

static void stage_free(struct stage *x)
{
	free(x->content.bytes);
	client_free(&x->worker);
	world_close(&x->w);
	free(x);
}

static struct msg *skip_to(struct client *c, enum frame_kind kind)
{
	do
		client_next(c);
	while (c->msg.kind != kind);
	return &c->msg;
}

static struct task_ref take(struct stage *x)
{
	const struct msg_deliver *m = &skip_to(&x->worker, FRAME_DELIVER)->deliver;
	struct task_ref ref = { m->items[0].task, m->items[0].attempt, m->epoch };
	client_report(&x->worker, ref, REPORT_START, "");
	return ref;
}

static void settle(struct stage *x, struct task_ref ref, enum report_verb verb)
{
	client_report(&x->worker, ref, verb, "text");
	(void)skip_to(&x->worker, FRAME_REPORTED);
	client_credit(&x->worker, 1);
}

static struct task_view view_of(struct stage *x, struct task_ref ref)
{
	struct task_view view;
	assert_true(tasks_show(shard_tasks(x->w.shard), ref.task, &view));
	return view;
}

/* Lets time pass while the worker answers PINGs and expects nothing else. */
static void idle(struct stage *x, int seconds)
{
	for (int i = 0; i < seconds; i++) {
		world_run(&x->w, SIM_S);
		while (client_poll(&x->worker)) {
			assert_int_equal(x->worker.msg.kind, FRAME_PING);
			x->worker.msg.kind = FRAME_PONG;
			client_send(&x->worker, &x->worker.msg, 0, span_of(NULL, 0));
		}
	}
}

static void make_readable(struct stage *x)
{
	sim_plant(x->w.sim, 0, x->file, span_of(x->content.bytes, x->content.len));
}

static void an_hour_of_read_errors_uses_no_attempt_and_few_deliveries(void **unused)
{
	(void)unused;
	struct stage *x = stage_new(1000, REDELIVERY_SAFE);
	assert_int_equal(sim_spoil(x->w.sim, 0, x->file, 0, 1), 0);
	struct task_ref ref = take(x);
	for (; io_now_ns(x->w.io) < 3600 * SIM_S; ref = take(x)) {
		assert_int_equal(fetch(&x->worker, ++x->transfers, &x->content, 0), ERR_UNAVAILABLE);
		settle(x, ref, REPORT_FAIL);
	}
	assert_true(ref.attempt < 3600 / 10);
	assert_int_equal(view_of(x, ref).failed, 0);
	assert_true(blob_in(&x->w, &x->content)->damaged); /* so that an upload can replace it */
	make_readable(x);
	assert_int_equal(fetch(&x->worker, ++x->transfers, &x->content, 0), ERR_OK);
	assert_false(blob_in(&x->w, &x->content)->damaged);
	settle(x, ref, REPORT_FAIL); /* the task's own failure counts again */
	assert_int_equal(view_of(x, ref).state, TASK_DEAD);
	stage_free(x);
}

static void a_worker_that_retries_the_read_until_its_time_limit_uses_no_attempt(void **unused)
{
	(void)unused;
	struct stage *x = stage_new(1000, REDELIVERY_SAFE);
	assert_int_equal(sim_spoil(x->w.sim, 0, x->file, 0, 1), 0);
	(void)take(x);
	assert_int_equal(fetch(&x->worker, 9, &x->content, 0), ERR_UNAVAILABLE);
	client_credit(&x->worker, 1);
	assert_int_equal(view_of(x, take(x)).failed, 0);
	stage_free(x);
}

/* A chunk that goes from file to socket cannot be refused once its frame has begun. */
static void a_read_error_in_a_large_blob_costs_one_connection_only(void **unused)
{
	(void)unused;
	struct stage *x = stage_new(2 * (size_t)CHUNK, REDELIVERY_SAFE);
	struct client other;
	assert_int_equal(sim_spoil(x->w.sim, 0, x->file, 0, 1), 0);
	struct task_ref ref = take(x);
	client_open(&other, &x->w, 2);
	send_get(&other, 1, &x->content, 0, 0, UINT64_MAX);
	idle(x, 1);
	assert_int_equal(fetch(&x->worker, 9, &x->content, 0), ERR_UNAVAILABLE);
	settle(x, ref, REPORT_FAIL);
	assert_int_equal(view_of(x, take(x)).failed, 0);
	client_free(&other);
	stage_free(x);
}

static void a_never_again_task_waits_for_its_payload_beyond_its_time_limit(void **unused)
{
	(void)unused;
	struct stage *x = stage_new(1000, REDELIVERY_NEVER);
	assert_int_equal(sim_spoil(x->w.sim, 0, x->file, 0, 1), 0);
	struct task_ref ref = take(x);
	send_get(&x->worker, 9, &x->content, 0, 0, UINT64_MAX);
	idle(x, 120);
	make_readable(x);
	const struct msg_blob_data *data = &client_expect(&x->worker, FRAME_BLOB_DATA)->blob_data;
	assert_true(data->code == ERR_OK && data->end && data->size == 1000);
	settle(x, ref, REPORT_COMPLETE);
	assert_int_equal(view_of(x, ref).state, TASK_DONE);
	stage_free(x);
}

static void a_lost_payload_fails_its_task_at_the_second_read_and_recovers_when_it_is_back(void **unused)
{
	(void)unused;
	struct stage *x = stage_new(1000, REDELIVERY_SAFE);
	struct task_ref ref;
	world_run(&x->w, SIM_S / 10);
	assert_int_equal(x->w.io->v->unlink(x->w.io, x->file), 0);
	for (int i = 0; i < 2; i++) {
		ref = take(x);
		assert_int_equal(fetch(&x->worker, ++x->transfers, &x->content, 0), ERR_DAMAGED);
		settle(x, ref, REPORT_FAIL);
	}
	assert_int_equal(view_of(x, ref).state, TASK_DEAD);
	idle(x, 100);
	assert_true(blob_in(&x->w, &x->content)->damaged);
	make_readable(x);
	idle(x, 35);
	assert_false(blob_in(&x->w, &x->content)->damaged);
	stage_free(x);
}

static void a_result_that_the_disk_refuses_uses_no_attempt(void **unused)
{
	(void)unused;
	struct stage *x = stage_new(1000, REDELIVERY_SAFE);
	struct content result = content_of(2000, 2);
	struct task_ref ref = take(x);
	sim_fail_kind(x->w.sim, SIM_RENAME, 0, ENOSPC, false);
	send_put(&x->worker, (struct msg_blob_put){ .upload = 9, .size = result.len });
	while (state_of(&x->worker)->credit == 0)
		;
	send_chunk(&x->worker, 9, 0, span_of(result.bytes, result.len));
	send_end(&x->worker, 9, result.len, result.digest);
	assert_int_equal(upload_outcome(&x->worker)->code, ERR_DISK_FULL);
	settle(x, ref, REPORT_FAIL);
	ref = take(x);
	assert_int_equal(view_of(x, ref).failed, 0);
	free(result.bytes);
	stage_free(x);
}

static void a_failure_that_finds_no_room_in_the_log_is_excused_when_it_is_repeated(void **unused)
{
	(void)unused;
	struct stage *x = stage_new(1000, REDELIVERY_SAFE);
	struct shard *s = x->w.shard;
	assert_int_equal(sim_spoil(x->w.sim, 0, x->file, 0, 1), 0);
	struct report_item fail = { .ref = take(x), .verb = REPORT_FAIL };
	assert_int_equal(fetch(&x->worker, 9, &x->content, 0), ERR_UNAVAILABLE);
	const struct outcome none = { 0 };
	while (settle_propose_texts(s->log, APPLIED_INTERNAL, &none, 0, span_of(NULL, 0), ""))
		;
	const struct hot *h = hot_find(shard_tasks(s), fail.ref.task);
	tasks_excuse_failures(h->holder, s->log, &(struct msg_report){ .items = &fail, .count = 1 }, s->clock.wall_ms);
	assert_false(h->settling);
	settle(x, fail.ref, REPORT_FAIL);
	assert_int_equal(view_of(x, take(x)).failed, 0);
	stage_free(x);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(an_hour_of_read_errors_uses_no_attempt_and_few_deliveries),
		cmocka_unit_test(a_worker_that_retries_the_read_until_its_time_limit_uses_no_attempt),
		cmocka_unit_test(a_read_error_in_a_large_blob_costs_one_connection_only),
		cmocka_unit_test(a_never_again_task_waits_for_its_payload_beyond_its_time_limit),
		cmocka_unit_test(a_lost_payload_fails_its_task_at_the_second_read_and_recovers_when_it_is_back),
		cmocka_unit_test(a_result_that_the_disk_refuses_uses_no_attempt),
		cmocka_unit_test(a_failure_that_finds_no_room_in_the_log_is_excused_when_it_is_repeated),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
