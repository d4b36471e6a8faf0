/* tests/unit/client/test_client_live_relay.c: what a program needs that works for others: their rights, their pace, their questions. */
#include <poll.h>

#include "live_world.h"

static struct live real;

static void finish(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c;
	++*(int *)ctx;
	OK(hlk_complete(task, "", 0));
}

static void cut(struct hlk *c)
{
	UNTIL(c, c->worker.undone == 0);
	net_fail(c, HLK_NETWORK, "cut");
	live_sync(c);
}

static void manual_credit_is_one_task_each_for_a_pool_over_cuts_and_can_be_taken_back(void **state)
{
	struct hlk *c = live_client(*state);
	static int got;
	uint32_t entry, plain;
	got = 0;
	struct hlk_serve_options o = { .type = "left", .pool = 7, .manual_credit = true, .task = finish, .ctx = &got };
	OK(hlk_serve(c, &o, NULL));
	o.type = "right";
	OK(hlk_serve(c, &o, &entry));
	o.manual_credit = false;
	assert_int_equal(hlk_serve(c, &o, NULL), HLK_INVALID_INPUT);
	OK(hlk_serve(c, &((struct hlk_serve_options){ .type = "plain", .task = finish }), &plain));
	assert_int_equal(hlk_serve_more(c, plain, 1), HLK_WRONG_STATE);
	OK(hlk_serve_more(c, entry, 1));
	assert_int_equal(hlk_serve_more(c, entry, UINT32_MAX), HLK_TOO_BIG);
	live_sync(c);
	cut(c);
	for (int i = 0; i < 6; i++)
		(void)live_submit(c, i % 2 ? "left" : "right");
	UNTIL(c, got > 0);
	cut(c);
	assert_int_equal(got, 1);
	OK(hlk_serve_more(c, entry, 2));
	OK(hlk_flush(c));
	OK(hlk_serve_credit(c, entry, 0)); /* they are on their way */
	live_sync(c);
	assert_int_equal(got, 1);
	OK(hlk_serve_more(c, entry, 1));
	OK(hlk_serve_more(c, entry, 2));
	UNTIL(c, got >= 4);
	live_sync(c);
	assert_int_equal(got, 4);
	OK(hlk_serve_more(c, entry, 9));
	UNTIL(c, got == 6);
	hlk_close(c, PATIENCE_MS);
}

struct waiter { int told; struct waiter *ends; };

static void told(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	struct waiter *w = ctx;
	w->told++;
	if (w->ends)
		OK(hlk_await_cancel(c, result->task, w->ends));
}

static void a_cancelled_await_is_never_told_and_the_others_are(void **state)
{
	struct hlk *c = live_client(*state);
	struct waiter early = { 0 }, late = { 0 }, first = { .ends = &late };
	uint64_t task = live_submit(c, "awaited"), pushed;
	OK(hlk_await(c, task, 0, told, &early));
	OK(hlk_await_cancel(c, task, &early));
	assert_int_equal(hlk_await_cancel(c, task, &early), HLK_NOT_FOUND);
	OK(hlk_await(c, task, HLK_FOREVER, told, &first));
	OK(hlk_await(c, task, HLK_FOREVER, told, &late));
	hlk_on_result(c, told, &early);
	OK(hlk_submit_wait(c, &((struct hlk_submit_options){ .type = "awaited", .want_result = true }), "", 0, PATIENCE_MS, &pushed, NULL));
	OK(hlk_await_cancel(c, pushed, NULL));
	OK(hlk_task_cancel(c, pushed, ""));
	OK(hlk_task_cancel(c, task, ""));
	UNTIL(c, first.told);
	hlk_close(c, 0);
	assert_true(first.told == 1 && early.told + late.told == 0);
}

static void a_paused_client_is_told_nothing_and_wakes_nobody(void **state)
{
	struct hlk *c = live_client(*state);
	struct waiter w = { 0 };
	int woken = 0;
	hlk_pause_reading(c, true);
	OK(hlk_await(c, 1ull << 40, HLK_FOREVER, told, &w));
	OK(hlk_process(c));
	assert_true(c->mock || poll(&(struct pollfd){ c->link.fd, POLLIN, 0 }, 1, PATIENCE_MS) == 1);
	for (int i = 0; i < 100; i++) {
		OK(hlk_process(c));
		woken += poll(&(struct pollfd){ hlk_fd(c), POLLIN, 0 }, 1, 0);
	}
	assert_true(w.told == 0 && woken < 10);
	hlk_pause_reading(c, false);
	UNTIL(c, w.told);
	hlk_close(c, 0);
}

static void fail_it(struct hlk *c, struct hlk_task *task, void *ctx)
{
	bool rare = ++*(int *)ctx % 100 == 0;
	(void)c;
	OK(hlk_fail(task, rare ? HLK_INTERNAL : HLK_TRANSIENT, 0, rare ? "no disk here" : "no network", 0));
}

static void count_row(const struct hlk_task_row *row, void *ctx)
{
	(void)row;
	++*(int *)ctx;
}

static int found(struct hlk *c, struct hlk_task_filter filter)
{
	int all = 0;
	uint64_t cursor = 0;
	do {
		int page = 0;
		OK(hlk_task_find(c, &filter, 7, &cursor, count_row, &page));
		assert_in_range(page, 0, 7);
		all += page;
	} while (cursor != 0);
	return all;
}

static void print_dead(const struct hlk_dead_row *row, void *ctx)
{
	size_t at = strlen(ctx);
	assert_in_range(row->first_ms, 1, row->last_ms);
	(void)snprintf((char *)ctx + at, 200 - at, "%d %s %s %s;", (int)row->count, row->type, hlk_error_name(row->code), row->text);
}

static void dead_letters_are_found_and_counted_over_pages(void **state)
{
	struct hlk *c = live_client(*state);
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "doomed.A", .max_attempts = 1 }, NULL);
	const struct hlk_task_filter doomed = { .type = "doomed.*" };
	char text[200] = "";
	uint64_t cursor = 0;
	int got = 0;
	for (int i = 0; i < 1200; i++)
		OK(hlk_submit(c, head, "", 0, NULL, NULL));
	hlk_head_free(head);
	OK(hlk_submit_wait(c, &((struct hlk_submit_options){ .type = "doomed.B", .key = "k" }), "", 0, PATIENCE_MS, NULL, NULL));
	OK(hlk_serve(c, &((struct hlk_serve_options){ .type = "doomed.A", .credit = 600, .task = fail_it, .ctx = &got }), NULL));
	UNTIL(c, got == 1200 && c->worker.undone == 0);
	assert_int_equal(found(c, (struct hlk_task_filter){ .text = "disk" }), 12);
	assert_int_equal(found(c, (struct hlk_task_filter){ .code = HLK_INTERNAL, .state = "dead" }), 12);
	assert_int_equal(found(c, (struct hlk_task_filter){ .key = "k" }), 1);
	assert_int_equal(found(c, doomed), 1201);
	OK(hlk_dlq_count(c, &doomed, 0, &cursor, print_dead, text));
	assert_string_equal(text, "1188 doomed.A TRANSIENT no network;12 doomed.A INTERNAL no disk here;");
	text[0] = 0;
	OK(hlk_dlq_count(c, &doomed, 1, &cursor, print_dead, text));
	assert_true(cursor != 0 && strncmp(text, "990 ", 4) == 0);
	hlk_close(c, 0);
}

static void keep_task(const struct hlk_task_row *row, void *ctx) { *(struct hlk_task_row *)ctx = *row; }
static void keep_age(const struct hlk_queue_row *row, void *ctx) { *(uint64_t *)ctx = row->oldest_ready_ms; }

static void hold_it(struct hlk *c, struct hlk_task *task, void *ctx) { (void)c, (void)task, (void)ctx; }

static void rows_tell_the_age_of_a_backlog_and_the_times_of_an_attempt(void **state)
{
	struct hlk *c = live_client(*state);
	struct hlk_task_row row;
	uint64_t task = live_submit(c, "timed"), age = 0;
	(void)hlk_mock_advance(c, 50);
	UNTIL(c, hlk_queue_show(c, "timed", keep_age, &age) == HLK_OK && age > 0);
	OK(hlk_serve(c, &((struct hlk_serve_options){ .type = "timed", .manual_start = true, .task = hold_it }), NULL));
	UNTIL(c, c->worker.live);
	OK(hlk_task_show(c, task, keep_task, &row));
	assert_true(row.leased_ms >= row.submitted_ms && row.started_ms == 0);
	OK(hlk_start(c->worker.live));
	UNTIL(c, hlk_task_show(c, task, keep_task, &row) == HLK_OK && row.started_ms >= row.leased_ms);
	OK(hlk_queue_show(c, "timed", keep_age, &age));
	assert_int_equal(age, 0);
	hlk_close(c, 0);
}

static void a_manual_start_can_wait_for_the_broker(void **state)
{
	struct hlk *c = live_client(*state);
	struct hlk_serve_options serve = { .type = "awaited", .await_start = true, .task = hold_it };
	struct hlk_task_row row;
	uint64_t task;
	assert_int_equal(hlk_serve(c, &serve, NULL), HLK_INVALID_INPUT);
	serve.manual_start = true;
	OK(hlk_serve(c, &serve, NULL));
	OK(hlk_submit_wait(c, &((struct hlk_submit_options){ .type = "awaited", .max_attempts = 1 }), "x", 1, 5000, &task, NULL));
	UNTIL(c, c->worker.live);
	assert_int_equal(hlk_start(c->worker.live), c->mock ? HLK_OK : HLK_AGAIN);
	UNTIL(c, hlk_start(c->worker.live) == HLK_OK);
	OK(hlk_task_show(c, task, keep_task, &row));
	assert_true(row.started_ms > 0);
	hlk_close(c, 0);
}

struct granted { int calls, code; char secret[512]; };

static void grant(int code, const struct hlk_access_row *row, void *ctx)
{
	struct granted *g = ctx;
	g->calls++;
	g->code = code;
	(void)snprintf(g->secret, sizeof g->secret, "%s", row ? row->secret : "");
}

static void print_address(const struct hlk_worker_row *row, void *ctx) { (void)snprintf(ctx, 64, "%s", row->address); }

static struct hlk *speaker(struct hlk *beside, const char *peer, const char *token)
{
	struct hlk *c;
	OK(hlk_open(&((struct hlk_options){ .url = beside->nodes[0].url, .beside = beside, .peer = peer, .token = token }), &c, NULL));
	return c;
}

static void who_speaks_for_a_peer_has_the_rights_of_its_token_alone(void **state)
{
	struct live b;
	struct granted ann = { 0 }, nobody = { 0 }, broken = { 0 }, closed = { 0 };
	char address[64] = "";
	(void)state;
	live_start(&b, "address_conns_max = 2\n");
	struct hlk *admin = live_client(b.url), *c[4];
	assert_int_equal(hlk_open(&(struct hlk_options){ .url = b.url, .peer = "a\"b" }, c, NULL), HLK_INVALID_INPUT);
	for (int i = 0; i < 4; i++) {
		c[i] = speaker(admin, i ? "192.0.2.1:9" : "192.0.2.2:9", i ? NULL : "-");
		UNTIL(admin, i < 3 ? hlk_connected(c[i]) : c[i]->session.last_code == HLK_RESOURCE_EXHAUSTED);
	}
	assert_string_equal(hlk_principal(admin), "local");
	assert_true(hlk_broker_open(c[0]) && !*hlk_principal(c[0]));
	OK(hlk_serve(c[0], &((struct hlk_serve_options){ .type = "t", .task = finish }), NULL));
	OK(hlk_serve_wait(c[0], PATIENCE_MS));
	OK(hlk_worker_list(admin, print_address, address));
	assert_string_equal(address, "192.0.2.2:9");

	const struct hlk_principal_spec spec = { .certificates = (const char *[]){ "ann.*" }, .certificate_count = 1,
						 .uids = (uint32_t[]){ geteuid() }, .uid_count = 1 };
	OK(hlk_principal_add(admin, "ann", &spec, NULL, NULL));
	for (int i = 0; i < 4; i++) {
		UNTIL(admin, hlk_ready_wait(c[i], 0) == HLK_PERMISSION);
		hlk_close(c[i], 0);
	}
	OK(hlk_access_token_ask(admin, "ann.example", grant, &ann));
	OK(hlk_access_token_ask(admin, "", grant, &nobody));
	UNTIL(admin, ann.calls && nobody.calls);
	c[0] = speaker(admin, "192.0.2.3:9", ann.secret);
	OK(hlk_ready_wait(c[0], PATIENCE_MS));
	assert_true(!hlk_broker_open(c[0]) && strcmp(hlk_principal(c[0]), "ann") == 0);
	OK(hlk_access_token_ask(c[0], NULL, grant, &broken));
	cut(c[0]);
	OK(hlk_access_token_ask(c[0], NULL, grant, &closed));
	hlk_close(c[0], 0);
	hlk_close(admin, 0);
	assert_true(nobody.code == HLK_NOT_FOUND && broken.code == HLK_NETWORK && closed.code == HLK_CLOSED);
	assert_int_equal(ann.calls + nobody.calls + broken.calls + closed.calls, 4);
	live_kill(&b);
}

static void a_broker_that_knows_no_peer_is_left_at_once(void **state)
{
	struct broker *b = broker_unix();
	struct hlk *c;
	(void)state;
	OK(hlk_open(&((struct hlk_options){ .url = b->url, .peer = "192.0.2.1:9" }), &c, NULL));
	hear(b, c, FRAME_HELLO);
	const struct msg msg = { .kind = FRAME_WELCOME, .welcome = { .version = 1, .features = FEATURES } };
	say(b, &msg, 0, NULL);
	assert_int_equal(hlk_ready_wait(c, PATIENCE_MS), HLK_UNSUPPORTED);
	hlk_close(c, 0);
	broker_free(b);
}

static void count_up(struct hlk *c, bool connected, const char *detail, void *ctx)
{
	(void)c, (void)detail;
	*(int *)ctx += connected;
}

/* All at once they would push each other out of the broker's handshakes_max. */
static void clients_beside_each_other_dial_a_part_at_a_time(void **state)
{
	enum { MANY = DIALS_MAX + 40 };
	struct hlk *first = live_client("mock://"), *c[MANY];
	int up = 0, dialling = 0;
	for (int i = 0; i < MANY; i++)
		OK(hlk_open(&((struct hlk_options){ .url = *state, .beside = first, .state = count_up, .ctx = &up }), &c[i], NULL));
	OK(hlk_process(first));
	for (int i = 0; i < MANY; i++)
		dialling += c[i]->link.fd >= 0;
	assert_int_equal(dialling, DIALS_MAX);
	for (int i = 0; i < MANY; i += 8)
		hlk_close(c[i], 0);
	UNTIL(first, up == MANY - MANY / 8 && first->loop->dials == 0);
	for (int i = 0; i < MANY; i++)
		hlk_close(i % 8 ? c[i] : NULL, 0);
	assert_int_equal(first->loop->dials, 0);
	hlk_close(first, 0);
}

#define BOTH(test) cmocka_unit_test_prestate(test, real.url), { #test " (mock)", test, NULL, NULL, mock }

int main(void)
{
	static char mock[] = "mock://";
	const struct CMUnitTest tests[] = {
		BOTH(manual_credit_is_one_task_each_for_a_pool_over_cuts_and_can_be_taken_back),
		BOTH(a_cancelled_await_is_never_told_and_the_others_are),
		BOTH(a_paused_client_is_told_nothing_and_wakes_nobody),
		BOTH(dead_letters_are_found_and_counted_over_pages),
		BOTH(rows_tell_the_age_of_a_backlog_and_the_times_of_an_attempt),
		BOTH(a_manual_start_can_wait_for_the_broker),
		cmocka_unit_test_prestate(clients_beside_each_other_dial_a_part_at_a_time, real.url),
		cmocka_unit_test(a_broker_that_knows_no_peer_is_left_at_once),
		cmocka_unit_test(who_speaks_for_a_peer_has_the_rights_of_its_token_alone),
	};
	live_start(&real, "");
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&real);
	return failed;
}
