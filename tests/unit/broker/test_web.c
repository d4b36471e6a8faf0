/* tests/unit/broker/test_web.c: requests to hillockd over HTTP, and its answers in the simulated world. */
#include "tests/unit/shard_world.h"

#include "broker/web/scrape.h"
#include "broker/web/web.h"
#include "broker/web/web_request.h"

#define OF_T "{vnet=\"default\",queue=\"t\"}"
#define AGE "hillock_queue_oldest_ready_age_seconds" OF_T
#define SCRAPE "GET /metrics HTTP/1.0\r\n\r\n"

static void requests_are_judged_at_their_last_byte(void **state)
{
	static const struct { const char *text, *status, *token; enum web_path path; } cases[] = {
		{ "GET /metrics HTTP/1.1\r\nHost: a:1\r\nAuthorization: Bearer abc\r\n\r\n", NULL, "abc", WEB_METRICS },
		{ "GET /metrics?x=y HTTP/1.1\r\nauthorization:\tbearer   abc \r\nEmpty:\r\n\r\n", NULL, "abc", WEB_METRICS },
		{ "GET /metrics HTTP/1.1\r\nAuthorization: Bearer\r\nX-Authorization: Bearer abc\r\n\r\n", NULL, "", WEB_METRICS },
		{ "GET /healthz HTTP/1.1\r\nAuthorization: Basic abc\r\n\r\n", NULL, "", WEB_HEALTH },
		{ "\r\nHEAD /readyz HTTP/1.0\n\n", NULL, "", WEB_READY },
		{ "GET /metrics/ HTTP/1.1\r\n", .status = "404" },
		{ "POST /metrics HTTP/1.1\r\n", .status = "405" },
		{ "GET /metrics\r\n", .status = "400" },
		{ "PRI * HTTP/2.0\r\n", .status = "400" },
		{ "\x16", .status = "400" },
		{ "GET /metrics HTTP/1.1\r\nword\r\n", .status = "400" },
		{ "GET /metrics HTTP/1.1\r\n Folded: a\r\n", .status = "400" },
		{ "GET /metrics HTTP/1.1\r\nAuthorization: Bearer a\r\nAuthorization: Bearer b\r\n", .status = "400" },
	};
	struct web_request r;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		for (size_t cut = 0; cut < strlen(cases[i].text); cut++)
			assert_false(web_request_read(span_of(cases[i].text, cut), &r));
		assert_true(web_request_read(span_str(cases[i].text), &r));
		if (cases[i].status)
			assert_true(r.refusal && strncmp(r.refusal, cases[i].status, 3) == 0);
		else
			assert_true(!r.refusal && r.path == cases[i].path && span_eq(r.token, span_str(cases[i].token)));
	}
}

static void a_label_stays_a_label(void **state)
{
	struct buf out = { NULL, 0, 0 };
	(void)state;
	scrape_label(&out, "vnet", span_str("a\"} 1\n\\\xff%"));
	assert_true(span_eq(buf_span(&out), span_str("vnet=\"a\\\"} 1%0A\\\\%FF%25\"")));
	buf_free(&out);
}

/* ---- with a broker ---- */

struct site { struct world w; struct web *web; struct client c; const char *unready; uint64_t seq; };

static void site_open(struct site *x)
{
	world_open(&x->w);
	x->web = web_new(x->w.io);
	client_open(&x->c, &x->w, 1);
}

static int setup(void **state)
{
	struct site *x = *state = zalloc(sizeof *x);
	world_init(&x->w);
	x->w.config.tasks.queues_max = 20000;
	x->w.config.metrics_queues = 1000;
	x->w.config.heartbeat_ms = 3600000;
	site_open(x);
	return 0;
}

static int teardown(void **state)
{
	struct site *x = *state;
	client_free(&x->c);
	world_close(&x->w);
	web_free(x->web);
	free(x);
	return 0;
}

static void run(struct site *x, uint64_t ns)
{
	for (uint64_t end = io_now_ns(x->w.io) + ns; io_now_ns(x->w.io) < end;) {
		uint64_t until = MIN_OF(end, web_next_ns(x->web));
		if (shard_stopped(x->w.shard))
			(void)io_reap(x->w.io, until);
		else
			shard_turn_until(x->w.shard, until);
		web_run(x->web, x->w.shard, x->unready);
	}
}

static struct sim_peer *ask(struct site *x, const char *request)
{
	struct sim_peer *p = sim_dial_web(x->w.sim, 0);
	sim_peer_send(p, span_str(request));
	return p;
}

static const char *answer(struct site *x, struct sim_peer *p)
{
	for (int i = 0; i < 10000 && !sim_peer_closed(p); i++)
		run(x, SIM_MS);
	assert_true(sim_peer_closed(p));
	buf_append(sim_peer_inbox(p), "", 1);
	return (const char *)sim_peer_inbox(p)->data;
}

static uint64_t value_of(struct site *x, const char *series)
{
	char line[200];
	(void)snprintf(line, sizeof line, "\n%s ", series);
	const char *at = strstr(answer(x, ask(x, SCRAPE)), line);
	return at ? strtoull(at + strlen(line), NULL, 10) : UINT64_MAX;
}

static void submit(struct site *x, const char *type, uint64_t delay_ms)
{
	client_submit(&x->c, (struct submit_args){ type, 1, ++x->seq, 1, .confirm = CONFIRM_DURABLE, .delay_ms = delay_ms });
}

static void make_queues(struct site *x, uint32_t count)
{
	char name[32];
	for (uint32_t i = 0; i < count; i++) {
		(void)snprintf(name, sizeof name, "q%u", i);
		submit(x, name, 0);
	}
	run(x, SIM_S);
	assert_int_equal(tasks_queue_count(shard_tasks(x->w.shard)), count);
}

static void ten_thousand_queues_go_in_pieces(void **state)
{
	struct site *x = *state;
	make_queues(x, 10000);
	assert_int_equal(value_of(x, "hillock_queues_unlisted"), 9000);
	assert_int_equal(value_of(x, "hillock_queue_tasks{vnet=\"default\",queue=\"q999\",state=\"ready\"}"), 1);
	assert_int_equal(value_of(x, "hillock_queue_tasks{vnet=\"default\",queue=\"q1000\",state=\"ready\"}"), UINT64_MAX);
	x->w.shard->config.metrics_queues = 10000;
	struct scrape *scrape = scrape_new(&(struct scrape_of){ .shard = x->w.shard });
	struct buf piece = { NULL, 0, 0 };
	uint32_t looks = 0, lines = 0;
	assert_int_equal(scrape_next(scrape, NULL, &piece), ERR_UNAVAILABLE);
	for (enum err e = ERR_AGAIN; e != ERR_OK; piece.len = 0) {
		e = scrape_next(scrape, x->w.shard, &piece);
		assert_in_range(piece.len, 0, SCRAPE_PIECE_BYTES + 1024);
		looks += piece.len == 0;
		for (size_t i = 0; i + 3 < piece.len; i++)
			lines += piece.data[i] == '{' && piece.data[i + 1] == 'v' && piece.data[i + 2] == 'n';
	}
	assert_int_equal(lines, 34 * 10000);
	assert_true(looks >= 10000 / SCRAPE_PIECE_QUEUES);
	scrape_free(scrape);
	buf_free(&piece);
}

static void slow_readers_and_senders_keep_nobody_out(void **state)
{
	static const char scrape[] = "GET /metrics HTTP/1.1\r\n\r\n", end[] = "\n\r\n0\r\n\r\n";
	struct site *x = *state;
	make_queues(x, 1000);
	struct sim_peer *slow = ask(x, scrape), *stuck = ask(x, scrape), *gone = ask(x, scrape), *idle[2 * WEB_CONNS];
	sim_peer_pause(slow, true);
	sim_peer_pause(stuck, true);
	sim_peer_pause(gone, true);
	for (size_t i = 0; i < COUNT_OF(idle); i++) {
		run(x, SIM_MS);
		idle[i] = ask(x, "GET /hea");
	}
	sim_peer_cut(gone);
	assert_int_equal(value_of(x, "hillock_tasks{state=\"ready\"}"), 1000);
	assert_string_equal(answer(x, idle[0]), "");
	assert_non_null(strstr(answer(x, idle[COUNT_OF(idle) - 1]), "408 Request Timeout"));
	sim_peer_pause(slow, false);
	assert_non_null(strstr(answer(x, slow), end));
	run(x, (WEB_ANSWER_MS + WEB_ASK_MS) * SIM_MS);
	assert_int_equal(web_next_ns(x->web), UINT64_MAX);
	sim_peer_pause(stuck, false);
	assert_null(strstr(answer(x, stuck), end));
}

static void a_stop_waits_for_no_scrape(void **state)
{
	struct site *x = *state;
	make_queues(x, 1000);
	sim_peer_pause(ask(x, SCRAPE), true);
	run(x, SIM_MS);
	shard_stop(x->w.shard);
	x->unready = "it stops";
	assert_non_null(strstr(answer(x, ask(x, "GET /readyz HTTP/1.1\r\n\r\n")), "503"));
	assert_non_null(strstr(answer(x, ask(x, "GET /healthz HTTP/1.1\r\n\r\n")), "200"));
	assert_int_equal(value_of(x, "hillock_ready"), 0);
	run(x, SIM_S);
	assert_true(shard_stopped(x->w.shard));
}

static struct task_ref delivered(struct site *x)
{
	do
		client_next(&x->c);
	while (x->c.msg.kind != FRAME_DELIVER);
	const struct msg_deliver *m = &x->c.msg.deliver;
	return (struct task_ref){ m->items[0].task, m->items[0].attempt, m->epoch };
}

static void report(struct site *x, struct task_ref ref, enum report_verb verb, uint64_t then_s)
{
	client_report(&x->c, ref, verb, "");
	run(x, then_s * SIM_S + 50 * SIM_MS);
}

static void a_task_is_timed_from_ready_to_its_end(void **state)
{
	struct site *x = *state;
	submit(x, "t", 100000);
	run(x, 110100 * SIM_MS);
	assert_int_equal(value_of(x, AGE), 10);
	client_serve(&x->c, "t", 1);
	report(x, delivered(x), REPORT_RELEASE, 5);
	assert_int_equal(value_of(x, AGE), 15);
	client_credit(&x->c, 1);
	report(x, delivered(x), REPORT_FAIL, 4);
	assert_in_range(value_of(x, AGE), 3, 4);
	client_credit(&x->c, 1);
	const struct task_ref ref = delivered(x);
	run(x, 2 * SIM_S);
	assert_int_equal(value_of(x, AGE), 0);
	report(x, ref, REPORT_START, 7);
	report(x, ref, REPORT_COMPLETE, 0);
	assert_int_equal(value_of(x, "hillock_queue_started_total" OF_T), 2);
	assert_int_equal(value_of(x, "hillock_queue_wait_seconds_total" OF_T), 15 + 4 + 2);
	assert_int_equal(value_of(x, "hillock_queue_run_seconds_total" OF_T), 7);
	assert_int_equal(value_of(x, "hillock_queue_attempts_total{vnet=\"default\",queue=\"t\",outcome=\"failed\"}"), 1);
	assert_int_equal(value_of(x, "hillock_task_wait_seconds_bucket{le=\"15\"}"), 1);
	assert_int_equal(value_of(x, "hillock_task_run_seconds_sum{outcome=\"done\"}"), 7);
	assert_int_equal(value_of(x, "hillock_task_run_seconds_count{outcome=\"failed\"}"), 1);
	struct task_view view;
	assert_true(tasks_show(shard_tasks(x->w.shard), ref.task, &view));
	assert_int_equal((view.started_ms - view.leased_ms) / 1000, 2);
	assert_int_equal((view.settled_ms - view.started_ms) / 1000, 7);
}

static void restart(struct site *x)
{
	sim_crash(x->w.sim, 0, SIM_CRASH_DROP_ALL);
	sim_bury(x->w.sim, 0);
	shard_close(x->w.shard);
	x->w.io->v->free(x->w.io);
	web_free(x->web);
	client_free(&x->c);
	x->w.io = sim_restart(x->w.sim, 0);
	site_open(x);
	run(x, 100 * SIM_MS);
}

static void an_age_outlives_thinning_and_restarts(void **state)
{
	struct site *x = *state;
	for (int i = 0; i < 3000; i++) {
		submit(x, i == 500 || i == 2000 ? "t" : "other", 0);
		run(x, SIM_S);
	}
	assert_in_range(value_of(x, AGE), 2499, 2500 + 2500 / 32);
	restart(x);
	assert_in_range(value_of(x, AGE), 2499, 2500 + 2500 / 32);
	log_checkpoint_now(shard_log(x->w.shard));
	run(x, SIM_S);
	restart(x);
	assert_in_range(value_of(x, AGE), 2500, 2505);
	run(x, 5 * SIM_S);
	client_serve(&x->c, "t", 1);
	run(x, 2 * SIM_S);
	assert_in_range(value_of(x, AGE), 1007, 1012);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(requests_are_judged_at_their_last_byte),
		cmocka_unit_test(a_label_stays_a_label),
		cmocka_unit_test_setup_teardown(ten_thousand_queues_go_in_pieces, setup, teardown),
		cmocka_unit_test_setup_teardown(slow_readers_and_senders_keep_nobody_out, setup, teardown),
		cmocka_unit_test_setup_teardown(a_stop_waits_for_no_scrape, setup, teardown),
		cmocka_unit_test_setup_teardown(a_task_is_timed_from_ready_to_its_end, setup, teardown),
		cmocka_unit_test_setup_teardown(an_age_outlives_thinning_and_restarts, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
