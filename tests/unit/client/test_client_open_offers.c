/* What a busy worker says and does while the broker has not answered its offer. The worker has a thread, and the test plays the broker. */
#include <pthread.h>

#include "tests/unit/client_blob_world.h"

#include "clientlib/client/client.h" /* the tests wait until a cause has reached the task */
#include "wire/msg/offer.h"

enum { MAIL = 1, EXPORT = 2 };            /* the registrations */
enum { EXPORT_TASK = 7, MAIL_TASK = 8 };

static struct scene {
	struct broker *b;
	struct hlk *c;
	pthread_t thread;
	struct log said; /* about the mail */
	bool awaits_mail;
	_Atomic bool exporting, may_return, has_returned;
	_Atomic int await_code;
	_Atomic uint32_t mails;
} s;

static void mail(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c, (void)ctx;
	s.mails++;
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void mails(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	for (size_t i = 0; i < count; i++)
		mail(c, tasks[i], ctx);
}

static void export(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct hlk_result result;
	(void)ctx;
	s.exporting = true;
	if (s.awaits_mail)
		s.await_code = hlk_await_wait(c, MAIL_TASK, PATIENCE_MS / 2, &result);
	while (!s.may_return)
		(void)poll(NULL, 0, 1);
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void *work(void *unused)
{
	(void)hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "export", .task = export }, 0);
	s.has_returned = true;
	return unused;
}

/* Notes what a REPORT says about the mail, and acknowledges the outcomes. */
static void take_report(const struct msg_report *m)
{
	static const char *const verbs[REPORT_LAST + 1] = { [REPORT_START] = "start", [REPORT_COMPLETE] = "complete", [REPORT_FAIL] = "fail",
		[REPORT_RELEASE] = "release", [REPORT_CANCELLED] = "cancelled", [REPORT_EXTEND] = "extend" };
	for (uint32_t i = 0; i < m->count; i++) {
		const struct report_item *item = &m->items[i];
		const bool is_offer = item->verb == REPORT_RELEASE && item->flags & REPORT_FLAG_OFFER;
		if (item->ref.task == MAIL_TASK)
			note(&s.said, !is_offer ? verbs[item->verb] : item->app_code == OFFER_QUESTION ? "question" : "offer");
		if (!is_offer && item->verb != REPORT_START && item->verb != REPORT_EXTEND)
			reported(s.b, item->ref.task, item->verb, ERR_OK);
	}
}

/* Returns the kind of the next frame, or 0 if none has come. */
static uint16_t take_frame(void)
{
	if (!next_frame(s.b))
		return (uint16_t)poll(NULL, 0, 1);

	const struct msg *m = &s.b->msg;
	if (m->kind == FRAME_REPORT)
		take_report(&m->report);
	for (uint32_t i = 0; m->kind == FRAME_SERVE && i < m->serve.held_count; i++)
		if (m->serve.held[i].task == MAIL_TASK)
			note(&s.said, "held");
	return (uint16_t)m->kind;
}

#define LISTEN_UNTIL(condition)                                         \
	for (int64_t end_ = now_ms() + PATIENCE_MS; !(condition);) {    \
		assert_true(now_ms() < end_);                           \
		(void)take_frame();                                     \
	}

static void listen_for(enum frame_kind kind)
{
	for (const int64_t end_ms = now_ms() + PATIENCE_MS; take_frame() != kind;)
		assert_true(now_ms() < end_ms);
}

/* Twice, because a PONG can overtake the reports of its step. */
static void hear_all(void)
{
	for (int i = 0; i < 2; i++) {
		say(s.b, &(struct msg){ .kind = FRAME_PING }, 0, NULL);
		listen_for(FRAME_PONG);
	}
}

static void greet(void)
{
	const struct msg msg = { .kind = FRAME_WELCOME, .welcome = { .version = 1, .epoch = 1, .features = FEATURE_KEEPS | FEATURE_OFFERS,
		.heartbeat_ms = 60000, .payload_max = 100000, .frame_payload_max = 1 << 20, .window_max = 4096, .blob_above = ABOVE,
		.blob_chunk = CHUNK, .blob_max = 1 << 30 } };
	listen_for(FRAME_HELLO);
	say(s.b, &msg, 0, NULL);
	listen_for(FRAME_SERVE);
}

static void fail_over(void)
{
	broker_cut(s.b);
	greet();
	hear_all();
}

static void begin(const struct hlk_serve_options *mail_options, bool awaits_mail)
{
	s = (struct scene){ .b = broker_tcp(), .awaits_mail = awaits_mail };
	s.c = open_client(s.b->url);
	assert_int_equal(hlk_serve(s.c, mail_options, NULL), HLK_OK);
	assert_int_equal(pthread_create(&s.thread, NULL, work, NULL), 0);
	greet();
	deliver(s.b, EXPORT, EXPORT_TASK, "x");
	LISTEN_UNTIL(s.exporting);
}

static void finish(const char *said, uint32_t mail_runs)
{
	hlk_stop(s.c);
	s.may_return = true;
	LISTEN_UNTIL(s.has_returned);
	assert_int_equal(pthread_join(s.thread, NULL), 0);
	assert_string_equal(s.said.text, said);
	assert_int_equal(s.mails, mail_runs);
	hlk_close(s.c, 0);
	broker_free(s.b);
}

static const struct hlk_serve_options plain = { .type = "mail", .task = mail };

/* Returns once the worker has offered the mail, and forgets what it has said so far. */
static void let_it_offer(void)
{
	const struct reported_item yes = { .ref = { MAIL_TASK, 1, 1 }, .code = ERR_AGAIN, .verb = REPORT_RELEASE, .number = OFFER_WANTED };
	LISTEN_UNTIL(s.said.text[0]);
	if (strstr(s.said.text, "question"))
		say(s.b, &(struct msg){ .kind = FRAME_REPORTED, .reported = { .items = &yes, .count = 1 } }, 0, NULL);
	LISTEN_UNTIL(strstr(s.said.text, "offer"));
	s.said.text[0] = 0;
}

/* ---- causes for a report, each of which opens an offer first ---- */

static void offer_and_signal(uint8_t signal, uint16_t code)
{
	const struct signal_item item = { .ref = { MAIL_TASK, 1, 1 }, .signal = signal, .code = code };
	deliver(s.b, MAIL, MAIL_TASK, "x");
	let_it_offer();
	say(s.b, &(struct msg){ .kind = FRAME_SIGNALS, .signals = { .items = &item, .count = 1 } }, 0, NULL);
}

static void recall(void) { offer_and_signal(SIGNAL_CANCEL, ERR_EXPIRED); }
static void cancel(void) { offer_and_signal(SIGNAL_CANCEL, ERR_OK); }

static void warn_and_cancel(void)
{
	const struct signal_item item = { .ref = { MAIL_TASK, 1, 1 }, .signal = SIGNAL_CANCEL };
	offer_and_signal(SIGNAL_DEADLINE_SOON, ERR_OK);
	say(s.b, &(struct msg){ .kind = FRAME_SIGNALS, .signals = { .items = &item, .count = 1 } }, 0, NULL);
}

static bool mail_is_resting(void)
{
	struct hlk *locked = shared_enter(s.c);
	const bool is_resting = s.c->worker.entries[0]->resting;
	shared_leave(locked, HLK_OK);
	return is_resting;
}

static void stop(void)
{
	deliver(s.b, MAIL, MAIL_TASK, "x");
	let_it_offer();
	hlk_stop(s.c);
	s.may_return = true;
	LISTEN_UNTIL(mail_is_resting());
}

static void deliver_blob(uint64_t task, uint64_t size)
{
	const struct blob_ref ref = { .size = size, .digest = { 1 } };
	const struct span payload = span_of(&ref, sizeof ref);
	const struct deliver_item item = { task, 1, sizeof ref };
	struct buf head = { 0 }, out = { 0 };
	task_head_encode(&head, &(struct task_head){ .type = span_str("mail"), .priority = 4, .payload = PAYLOAD_BLOB });
	msg_encode(&out, &(struct msg){ .kind = FRAME_DELIVER, .deliver = { .entry = MAIL, .epoch = 1, .lease_ms = 1000,
		   .head = buf_span(&head), .items = &item, .count = 1 } }, 0, &payload, 1);
	send_bytes(s.b, buf_span(&out));
	buf_free(&head);
	buf_free(&out);
}

static void fail_download(void)
{
	deliver_blob(MAIL_TASK, 7);
	listen_for(FRAME_BLOB_GET);
	const struct msg damaged = { .kind = FRAME_BLOB_DATA, .blob_data = { .read = s.b->msg.blob_get.read, .code = ERR_DAMAGED } };
	let_it_offer();
	say(s.b, &damaged, 0, NULL);
}

static const struct cause_of_report { void (*happen)(void); const char *report; } causes[] = {
	{ recall, "release " }, { cancel, "cancelled " }, { warn_and_cancel, "cancelled " }, { fail_download, "start fail " },
	{ stop, "release " },
};

/* ---- tests ---- */

static void open_offer_with(const struct cause_of_report *cause)
{
	begin(&plain, false);
	cause->happen();
	hear_all();
	assert_string_equal(s.said.text, "");
}

static void a_report_waits_until_the_offer_is_declined(void **state)
{
	(void)state;
	for (size_t i = 0; i < COUNT_OF(causes); i++) {
		open_offer_with(&causes[i]);
		reported(s.b, MAIL_TASK, REPORT_RELEASE, ERR_AGAIN);
		LISTEN_UNTIL(s.said.text[0]);
		finish(causes[i].report, 0);
	}
}

static void a_task_that_has_moved_gets_no_report(void **state)
{
	(void)state;
	for (size_t i = 0; i < COUNT_OF(causes); i++) {
		open_offer_with(&causes[i]);
		reported(s.b, MAIL_TASK, REPORT_RELEASE, ERR_OK);
		finish("", 0);
	}
}

static void the_next_leader_hears_nothing_of_a_task_that_may_have_moved(void **state)
{
	(void)state;
	for (size_t i = 0; i < COUNT_OF(causes); i++) {
		open_offer_with(&causes[i]);
		broker_cut(s.b);
		if (causes[i].happen != stop) /* that worker has no reason to connect again */
			greet();
		finish("", 0);
	}
}

static void a_task_of_a_batch_is_not_offered_to_end_a_wait(void **state)
{
	(void)state;
	begin(&(struct hlk_serve_options){ .type = "mail", .batch = mails, .batch_size = 1 }, true);
	deliver(s.b, MAIL, MAIL_TASK, "x");
	LISTEN_UNTIL(s.await_code != HLK_OK);
	assert_int_equal(s.await_code, HLK_WRONG_STATE);

	s.may_return = true;
	LISTEN_UNTIL(s.mails == 1);
	finish("start complete ", 1);
}

static void a_lone_worker_runs_its_task_during_a_silent_outage(void **state)
{
	(void)state;
	begin(&plain, false);
	deliver(s.b, MAIL, MAIL_TASK, "x");
	LISTEN_UNTIL(s.said.text[0]);

	s.may_return = true;
	LISTEN_UNTIL(s.mails == 1);
	finish("question start complete ", 1);
}

static void a_lone_worker_lists_its_task_after_a_silent_outage(void **state)
{
	(void)state;
	begin(&plain, false);
	deliver(s.b, MAIL, MAIL_TASK, "x");
	LISTEN_UNTIL(s.said.text[0]);
	fail_over();
	assert_non_null(strstr(s.said.text, "held"));

	s.may_return = true;
	LISTEN_UNTIL(strstr(s.said.text, "complete"));
	s.said.text[0] = 0;
	finish("", 1);
}

/* 4,000 bytes stand for a second. A busy machine only lengthens the wait. */
static void a_large_task_waits_as_long_as_a_slow_link_would_need_for_it(void **state)
{
	static char text[4001];
	(void)state;
	memset(text, 'x', sizeof text - 1);

	for (int is_blob = 0; is_blob <= 1; is_blob++) {
		begin(&plain, false);
		const int64_t begun_ms = now_ms();
		if (is_blob)
			deliver_blob(MAIL_TASK, sizeof text - 1);
		else
			deliver(s.b, MAIL, MAIL_TASK, text);

		let_it_offer();
		assert_true(now_ms() - begun_ms >= 900);
		reported(s.b, MAIL_TASK, REPORT_RELEASE, ERR_OK);
		finish("", 0);
	}
}

static void a_large_task_does_not_keep_a_small_one_from_moving(void **state)
{
	(void)state;
	begin(&(struct hlk_serve_options){ .type = "mail", .task = mail, .credit = 2 }, false);
	deliver_blob(MAIL_TASK + 1, 50000000);
	deliver(s.b, MAIL, MAIL_TASK, "x");

	let_it_offer();
	reported(s.b, MAIL_TASK, REPORT_RELEASE, ERR_OK);
	finish("", 0);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_report_waits_until_the_offer_is_declined),
		cmocka_unit_test(a_task_that_has_moved_gets_no_report),
		cmocka_unit_test(the_next_leader_hears_nothing_of_a_task_that_may_have_moved),
		cmocka_unit_test(a_task_of_a_batch_is_not_offered_to_end_a_wait),
		cmocka_unit_test(a_lone_worker_runs_its_task_during_a_silent_outage),
		cmocka_unit_test(a_lone_worker_lists_its_task_after_a_silent_outage),
		cmocka_unit_test(a_large_task_waits_as_long_as_a_slow_link_would_need_for_it),
		cmocka_unit_test(a_large_task_does_not_keep_a_small_one_from_moving),
	};
	if (argc > 1)
		cmocka_set_test_filter(argv[1]); /* a test that fails leaves its worker running */
	return cmocka_run_group_tests(tests, NULL, NULL);
}
