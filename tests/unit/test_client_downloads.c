/* The client library's downloads of blobs against a broker that does as the test says: cuts in the middle, lies, stalls. */
#include <fcntl.h>
#include <sys/stat.h>

#include "client_blob_world.h"

#include "clientlib/client/blob_impl.h" /* a test lets a download stand still without waiting */

static void data(struct broker *b, uint32_t read, uint64_t offset, struct span bytes, uint64_t total, bool end)
{
	struct buf out = { 0 };
	const struct msg_blob_data m = { .read = read, .offset = offset, .size = (uint32_t)bytes.len, .total = total, .end = end };
	msg_encode_blob_data(&out, &m, &bytes, 1);
	send_bytes(b, buf_span(&out));
	buf_free(&out);
}

/* ---- downloads ---- */

static void test_a_download_that_was_cut_goes_on_and_is_checked_as_a_whole(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	uint8_t *bytes = content(BIG);
	const struct hlk_blob blob = name_of(bytes, BIG);
	const struct hlk_blob_sink sink = { .window = 100000 };
	struct told told = { 0 };
	(void)test;
	welcome_blobs(b, c, false);
	assert_int_equal(hlk_blob_get(c, blob.digest, &sink, on_done, &told, NULL), HLK_OK);
	hear(b, c, FRAME_BLOB_GET);
	assert_true(b->msg.blob_get.offset == 0 && b->msg.blob_get.credit == 100000);
	uint32_t read = b->msg.blob_get.read;
	data(b, read, 0, span_of(bytes, 60000), BIG, false);
	hear(b, c, FRAME_BLOB_MORE);
	assert_int_equal(b->msg.blob_more.credit, 160000);
	broker_cut(b);
	welcome_blobs(b, c, true);
	hear(b, c, FRAME_BLOB_GET);
	assert_true(b->msg.blob_get.offset == 60000 && b->msg.blob_get.credit == 160000);
	read = b->msg.blob_get.read;
	uint64_t credit = 160000;
	for (uint64_t at = 60000; at < BIG;) {
		uint64_t until = MIN_OF(MIN_OF(credit, at + CHUNK), (uint64_t)BIG);
		data(b, read, at, span_of(bytes + at, (size_t)(until - at)), BIG, until == BIG);
		at = until;
		while (at < BIG && credit - at < 50000) {
			hear(b, c, FRAME_BLOB_MORE);
			credit = b->msg.blob_more.credit;
		}
	}
	UNTIL(c, told.count == 1);
	assert_int_equal(told.code, HLK_OK);
	assert_int_equal(told.size, BIG);
	hlk_close(c, 0);
	broker_free(b);
	free(bytes);
}

static void test_what_does_not_have_the_digest_becomes_no_file_and_the_broker_is_told(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	char path[64], part[80];
	(void)snprintf(path, sizeof path, "/tmp/test_client_downloads.%d", (int)getpid());
	(void)snprintf(part, sizeof part, "%s.part", path);
	const struct hlk_blob blob = name_of("what was asked for", 18);
	const struct hlk_blob_sink sink = { .path = path };
	struct told told = { 0 };
	(void)test;
	welcome_blobs(b, c, false);
	assert_int_equal(hlk_blob_get(c, blob.digest, &sink, on_done, &told, NULL), HLK_OK);
	hear(b, c, FRAME_BLOB_GET);
	data(b, b->msg.blob_get.read, 0, span_of("what was not asked", 18), 18, true);
	hear(b, c, FRAME_BLOB_MORE);
	assert_true(b->msg.blob_more.damaged);
	UNTIL(c, told.count == 1);
	assert_int_equal(told.code, HLK_INTEGRITY_MISMATCH);
	assert_true(access(path, F_OK) != 0 && access(part, F_OK) != 0);
	hlk_close(c, 0);
	broker_free(b);
}

static void test_what_an_earlier_program_left_is_kept_and_where_it_was_wrong_fetched_anew(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	uint8_t *bytes = content(BIG);
	char path[64], part[80];
	(void)snprintf(path, sizeof path, "/tmp/test_client_downloads.%d", (int)getpid());
	(void)snprintf(part, sizeof part, "%s.part", path);
	const struct hlk_blob blob = name_of(bytes, BIG);
	const struct hlk_blob_sink sink = { .path = path, .resume = true };
	struct told told = { 0 };
	(void)test;
	int fd = open(part, O_WRONLY | O_CREAT | O_TRUNC, 0666);
	assert_true(fd >= 0 && write(fd, bytes + 1, 100000) == 100000); /* as if of another file */
	(void)close(fd);
	welcome_blobs(b, c, false);
	assert_int_equal(hlk_blob_get(c, blob.digest, &sink, on_done, &told, NULL), HLK_OK);
	hear(b, c, FRAME_BLOB_GET);
	assert_int_equal(b->msg.blob_get.offset, 100000);
	data(b, b->msg.blob_get.read, 100000, span_of(bytes + 100000, 200000), BIG, true);
	hear(b, c, FRAME_BLOB_GET);
	assert_int_equal(b->msg.blob_get.offset, 0);
	data(b, b->msg.blob_get.read, 0, span_of(bytes, 200000), BIG, false);
	data(b, b->msg.blob_get.read, 200000, span_of(bytes + 200000, 100000), BIG, true);
	UNTIL(c, told.count == 1);
	assert_int_equal(told.code, HLK_OK);
	struct stat st;
	assert_true(stat(path, &st) == 0 && st.st_size == BIG && access(part, F_OK) != 0);
	assert_int_equal(unlink(path), 0);
	hlk_close(c, 0);
	broker_free(b);
	free(bytes);
}

static void test_a_broker_that_sends_beyond_the_credit_loses_the_connection(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	uint8_t *bytes = content(BIG);
	const struct hlk_blob blob = name_of(bytes, BIG);
	const struct hlk_blob_sink sink = { .window = 1000, .manual_credit = true };
	struct told told = { 0 };
	uint32_t id = 0;
	(void)test;
	welcome_blobs(b, c, false);
	assert_int_equal(hlk_blob_get(c, blob.digest, &sink, on_done, &told, &id), HLK_OK);
	hear(b, c, FRAME_BLOB_GET);
	assert_int_equal(b->msg.blob_get.credit, 1000);
	assert_int_equal(hlk_blob_more(c, id, 500), HLK_OK);
	hear(b, c, FRAME_BLOB_MORE);
	assert_int_equal(b->msg.blob_more.credit, 1500);
	data(b, b->msg.blob_more.read, 0, span_of(bytes, 1501), BIG, false);
	UNTIL(c, !hlk_connected(c));
	broker_cut(b);
	welcome_blobs(b, c, true);
	hear(b, c, FRAME_BLOB_GET);
	const struct msg no = { .kind = FRAME_BLOB_DATA, .blob_data = { .read = b->msg.blob_get.read, .code = ERR_DAMAGED,
								       .text = span_str("sector 7 cannot be read") } };
	say(b, &no, 0, NULL);
	UNTIL(c, told.count == 1);
	assert_int_equal(told.code, HLK_DAMAGED);
	assert_string_equal(told.text, "sector 7 cannot be read");
	hlk_close(c, 0);
	broker_free(b);
	free(bytes);
}

/* ---- downloads for callbacks ---- */

static void say_with_descriptor(struct broker *b, const struct msg *msg, const char *text)
{
	const struct hlk_blob blob = name_of(text, strlen(text));
	struct blob_ref ref = { .size = blob.size };
	memcpy(ref.digest, blob.digest, sizeof ref.digest);

	struct buf out = { 0 };
	const struct span payload = span_of(&ref, sizeof ref);
	msg_encode(&out, msg, msg->kind == FRAME_EVENTS, &payload, 1); /* the correlation of EVENTS is the subscription */
	send_bytes(b, buf_span(&out));
	buf_free(&out);
}

static void note_answer(struct hlk *c, const struct hlk_answer *answer, void *ctx)
{
	(void)c;
	((struct log *)ctx)->results++;
	note(ctx, answer->code ? hlk_error_name(answer->code) : answer->data);
}

static void test_an_answer_that_has_arrived_outlasts_deadlines_and_a_cut_while_it_is_downloaded(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .results = 0 };
	uint64_t first;
	(void)test;
	welcome_blobs(b, c, false);
	assert_int_equal(hlk_call(c, &(struct hlk_call_options){ .service = "s" }, "", 0, note_answer, &log, &first), HLK_OK);
	assert_int_equal(hlk_call(c, &(struct hlk_call_options){ .service = "s" }, "", 0, note_answer, &log, NULL), HLK_OK);
	hear(b, c, FRAME_CALL);

	const struct answer_item item = { .call = first, .size = sizeof(struct blob_ref), .payload = PAYLOAD_BLOB };
	say_with_descriptor(b, &(struct msg){ .kind = FRAME_ANSWER, .answer = { .items = &item, .count = 1 } }, "content");
	hear(b, c, FRAME_BLOB_GET);
	assert_int_equal(hlk_await(c, 5, 0, on_result, &log), HLK_OK);
	broker_cut(b);
	welcome_blobs(b, c, true);
	hear(b, c, FRAME_BLOB_GET);
	assert_int_equal(log.results, 0);

	data(b, b->msg.blob_get.read, 0, span_str("content"), 7, true);
	UNTIL(c, log.results == 3);
	assert_string_equal(log.text, "content NETWORK unknown ");
	hlk_close(c, 0);
	broker_free(b);
}

static void say_blob_result(struct broker *b, uint64_t task)
{
	const uint8_t kind = PAYLOAD_BLOB;
	const struct result_item item = { .task = task, .size = sizeof(struct blob_ref), .state = TASK_DONE };
	say_with_descriptor(b, &(struct msg){ .kind = FRAME_RESULTS, .results = { .items = &item, .count = 1, .kinds = &kind, .kind_count = 1 } },
			    "content");
}

static void result_is_blob(struct broker *b, struct hlk *c, uint64_t task, struct log *log)
{
	assert_int_equal(hlk_await(c, task, HLK_FOREVER, on_result, log), HLK_OK);
	hear(b, c, FRAME_AWAIT);
	say_blob_result(b, task);
	hear(b, c, FRAME_BLOB_GET);
}

static void send_content(struct broker *b)
{
	data(b, b->msg.blob_get.read, 0, span_str("content"), 7, true);
}

struct streamed { char text[16]; uint32_t transfer; struct told told; };

static int append_text(struct hlk *c, uint64_t offset, const void *bytes, size_t size, void *ctx)
{
	struct streamed *s = ctx;
	(void)c;
	memcpy(s->text + offset, bytes, size);
	return HLK_OK;
}

static void stream_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	struct streamed *s = ctx;
	struct hlk_payload payload;
	const struct hlk_blob_sink sink = { .write = append_text, .write_ctx = s, .window = 3, .manual_credit = true };
	assert_int_equal(hlk_payload_of(c, result->kind, result->data, result->size, &payload), HLK_OK);
	assert_int_equal(hlk_payload_get(c, &payload, &sink, on_done, &s->told, &s->transfer), HLK_OK);
	assert_string_equal(s->text, "");
}

static void test_a_stream_of_a_downloaded_blob_keeps_its_window_and_asks_no_broker(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct streamed s = { .transfer = 0 };
	(void)test;
	welcome_blobs(b, c, false);
	assert_int_equal(hlk_await(c, 1, HLK_FOREVER, stream_result, &s), HLK_OK);
	hear(b, c, FRAME_AWAIT);
	say_blob_result(b, 1);
	hear(b, c, FRAME_BLOB_GET);
	send_content(b);

	UNTIL(c, s.text[0]);
	broker_cut(b);
	assert_int_equal(hlk_process(c), HLK_OK);
	assert_string_equal(s.text, "con");

	assert_int_equal(hlk_blob_more(c, s.transfer, 100), HLK_OK);
	UNTIL(c, s.told.count == 1);
	assert_int_equal(s.told.code, HLK_OK);
	assert_string_equal(s.text, "content");
	hlk_close(c, 0);
	broker_free(b);
}

static void test_a_result_whose_download_fails_stalls_or_is_closed_has_that_code(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .results = 0 };
	(void)test;
	welcome_blobs(b, c, false);

	result_is_blob(b, c, 1, &log);
	data(b, b->msg.blob_get.read, 0, span_str("CONTENT"), 7, true);
	UNTIL(c, log.results == 1);
	assert_int_equal(log.code, HLK_INTEGRITY_MISMATCH);

	result_is_blob(b, c, 2, &log);
	c->arrivals.progress_ms -= 5000;
	assert_int_equal(hlk_process(c), HLK_OK);
	assert_int_equal(log.results, 1); /* no deadline waits for it yet */
	struct await *own = ids_get(&c->results.awaits, 2);
	alarm_set(&c->results.deadlines, &own->deadline, c->now_ms);
	UNTIL(c, log.results == 2);
	assert_int_equal(log.code, HLK_TIMEOUT);

	result_is_blob(b, c, 3, &log);
	hlk_close(c, 0);
	assert_int_equal(log.code, HLK_CLOSED);
	assert_string_equal(log.text, "done done done ");
	broker_free(b);
}

static void test_other_slow_frames_keep_a_stalled_download_for_two_markers(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .results = 0 };
	(void)test;
	welcome_blobs(b, c, false);
	result_is_blob(b, c, 1, &log);
	c->arrivals.progress_ms -= 5000;
	struct await *own = ids_get(&c->results.awaits, 1);
	alarm_set(&c->results.deadlines, &own->deadline, c->now_ms);

	for (const int64_t end_ms = client_now(c) + 60000; log.results == 0 && client_now(c) < end_ms;) {
		transit_moved(c);
		transit_pong(c, UINT32_MAX);
		assert_int_equal(hlk_run(c, 20), HLK_OK);
	}

	assert_int_equal(log.results, 1);
	assert_int_equal(log.code, HLK_TIMEOUT);
	assert_int_equal(c->transit.sent, 2);
	hlk_close(c, 0);
	broker_free(b);
}

/* Notes "2:content", "2:blob" or "2:TIMEOUT" for task 2. */
static void note_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	char word[64];
	const char *what = result->code ? hlk_error_name(result->code) : result->kind == HLK_BLOB ? "blob" : result->data;
	(void)c;
	(void)snprintf(word, sizeof word, "%u:%s", (unsigned)result->task, what);
	((struct log *)ctx)->results++;
	note(ctx, word);
}

static void await_some(struct broker *b, struct hlk *c, uint64_t count, struct log *log)
{
	for (uint64_t task = 1; task <= count; task++)
		assert_int_equal(hlk_await(c, task, HLK_FOREVER, note_result, log), HLK_OK);
	hear(b, c, FRAME_AWAIT);
}

static void test_a_deadline_waits_only_for_the_blobs_that_arrived_before_it(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .results = 0 };
	(void)test;
	welcome_blobs(b, c, false);
	await_some(b, c, 6, &log);
	for (uint64_t task = 1; task <= 4; task++)
		say_blob_result(b, task);
	hear(b, c, FRAME_BLOB_GET);
	const uint32_t first_read = b->msg.blob_get.read;
	UNTIL(c, c->handlers.later.len > 0);

	assert_int_equal(hlk_await(c, 9, 0, note_result, &log), HLK_OK);
	hear(b, c, FRAME_AWAIT);
	say_blob_result(b, 5);
	say_blob_result(b, 6);
	data(b, first_read, 0, span_str("content"), 7, true);
	for (uint64_t task = 2; task <= 6; task++) {
		hear(b, c, FRAME_BLOB_GET);
		send_content(b);
	}

	UNTIL(c, log.results == 7);
	assert_string_equal(log.text, "1:content 2:content 3:content 4:content 9:TIMEOUT 5:content 6:content ");
	hlk_close(c, 0);
	broker_free(b);
}

static void test_a_stall_and_the_deadline_of_another_task_leave_descriptors(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .results = 0 };
	(void)test;
	welcome_blobs(b, c, false);
	await_some(b, c, 3, &log);
	say_blob_result(b, 1);
	say_blob_result(b, 2);
	hear(b, c, FRAME_BLOB_GET);
	UNTIL(c, c->handlers.later.len > 0);

	c->arrivals.progress_ms -= 5000;
	assert_int_equal(hlk_await(c, 9, 0, note_result, &log), HLK_OK);
	UNTIL(c, log.results == 3);
	assert_true(c->arrivals.warned);

	say_blob_result(b, 3);
	hear(b, c, FRAME_BLOB_GET);
	send_content(b);
	UNTIL(c, log.results == 4);
	assert_string_equal(log.text, "1:blob 2:blob 9:TIMEOUT 3:content ");
	hlk_close(c, 0);
	broker_free(b);
}

static void note_event(struct hlk *c, const struct hlk_event *event, void *ctx)
{
	(void)c;
	((struct log *)ctx)->results++;
	note(ctx, event->kind == HLK_BLOB ? "blob" : event->payload);
}

/* `text` is NULL for a blob. */
static void say_event(struct broker *b, const char *text)
{
	struct buf head = { 0 };
	event_head_encode(&head, &(struct event_head){ .type = span_str("clip"), .payload = text ? PAYLOAD_INLINE : PAYLOAD_BLOB });
	const uint32_t size = (uint32_t)(text ? strlen(text) : sizeof(struct blob_ref));
	const struct msg msg = { .kind = FRAME_EVENTS, .events = { .head = buf_span(&head), .sizes = { &size, 1 } } };
	if (text)
		say(b, &msg, 1, text);
	else
		say_with_descriptor(b, &msg, "content");
	buf_free(&head);
}

/* Two blobs and a small event arrive. Returns the read of the first blob. */
static uint32_t hold_events(struct broker *b, struct hlk *c, struct log *log)
{
	assert_int_equal(hlk_subscribe(c, &(struct hlk_subscribe_options){ .pattern = "clip", .event = note_event, .ctx = log }, NULL), HLK_OK);
	hear(b, c, FRAME_SUBSCRIBE);
	say_event(b, NULL);
	say_event(b, NULL);
	say_event(b, "small");
	hear(b, c, FRAME_BLOB_GET);
	return b->msg.blob_get.read;
}

/* Its answer is `text`, or a blob if that is "content". NULL: it gets none. Returns once the answer waits, and the deadline has passed. */
static void call_until_deadline(struct broker *b, struct hlk *c, const char *text, struct log *log)
{
	uint64_t call;
	const struct hlk_call_options options = { .service = "s", .deadline_ms = text ? 60000 : 1 };
	assert_int_equal(hlk_call(c, &options, "", 0, note_answer, log, &call), HLK_OK);
	if (!text)
		return;

	const bool is_blob = strcmp(text, "content") == 0;
	const struct answer_item item = { .call = call, .size = (uint32_t)(is_blob ? sizeof(struct blob_ref) : strlen(text)),
					  .payload = is_blob ? PAYLOAD_BLOB : PAYLOAD_INLINE };
	const struct msg msg = { .kind = FRAME_ANSWER, .answer = { .items = &item, .count = 1 } };
	hear(b, c, FRAME_CALL);
	const size_t waiting = c->handlers.later.len;
	if (is_blob)
		say_with_descriptor(b, &msg, text);
	else
		say(b, &msg, 0, text);
	UNTIL(c, c->handlers.later.len > waiting);

	struct alarm *deadline = alarms_take(&c->caller.deadlines, INT64_MAX);
	alarm_set(&c->caller.deadlines, deadline, c->now_ms);
}

static void test_a_large_event_holds_up_no_call_and_no_await_beyond_its_deadline(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .results = 0 };
	(void)test;
	welcome_blobs(b, c, false);
	const uint32_t event_read = hold_events(b, c, &log);

	call_until_deadline(b, c, "answer", &log);
	UNTIL(c, log.results == 1);
	call_until_deadline(b, c, NULL, &log);
	UNTIL(c, log.results == 2);
	assert_int_equal(hlk_await(c, 9, 0, note_result, &log), HLK_OK);
	UNTIL(c, log.results == 3);

	/* The event's download ends while it is set aside for that of an answer. */
	call_until_deadline(b, c, "content", &log);
	hear(b, c, FRAME_BLOB_GET);
	data(b, event_read, 0, span_str("content"), 7, true);
	UNTIL(c, !c->blobs.first->next);
	send_content(b);

	hear(b, c, FRAME_BLOB_GET);
	send_content(b);
	UNTIL(c, log.results == 7);
	assert_string_equal(log.text, "answer TIMEOUT 9:TIMEOUT content content content small ");
	assert_false(c->arrivals.warned);
	hlk_close(c, 0);
	broker_free(b);
}

static void note_warning(const char *text, void *log)
{
	note(log, text);
}

static void test_a_call_overtakes_a_large_result_that_has_overtaken_an_event(void **test)
{
	struct broker *b = broker_tcp();
	struct log log = { .results = 0 };
	struct hlk *c;
	(void)test;
	assert_int_equal(hlk_open(&(struct hlk_options){ .url = b->url, .warn = note_warning, .ctx = &log }, &c, NULL), HLK_OK);
	welcome_blobs(b, c, false);
	(void)hold_events(b, c, &log);
	await_some(b, c, 1, &log);
	const size_t waiting = c->handlers.later.len;
	say_blob_result(b, 1);
	UNTIL(c, c->handlers.later.len > waiting);

	assert_int_equal(hlk_await(c, 9, 0, note_result, &log), HLK_OK);
	hear(b, c, FRAME_BLOB_GET);
	const uint32_t result_read = b->msg.blob_get.read;
	call_until_deadline(b, c, "answer", &log);
	UNTIL(c, log.results == 1);
	data(b, result_read, 0, span_str("content"), 7, true);
	UNTIL(c, log.results == 3);

	/* A close ends the download of an answer, and that of the event which is set aside for it. That is no cause for a warning. */
	call_until_deadline(b, c, "content", &log);
	hear(b, c, FRAME_BLOB_GET);
	hlk_close(c, 0);
	assert_string_equal(log.text, "answer 1:content 9:TIMEOUT CLOSED small ");
	broker_free(b);
}

static void test_the_download_of_a_result_does_not_wait_for_those_of_the_program(void **test)
{
	enum { PROGRAM_READS = 8 };
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	const struct hlk_blob blob = name_of("stream", 6);
	struct log log = { .results = 0 };
	struct told told = { 0 };
	(void)test;
	welcome_blobs(b, c, false);
	for (int i = 0; i < PROGRAM_READS; i++) {
		assert_int_equal(hlk_blob_get(c, blob.digest, &(struct hlk_blob_sink){ 0 }, on_done, &told, NULL), HLK_OK);
		hear(b, c, FRAME_BLOB_GET);
	}

	result_is_blob(b, c, 1, &log);
	send_content(b);
	UNTIL(c, log.results == 1);
	assert_int_equal(log.code, HLK_OK);
	hlk_close(c, 0);
	broker_free(b);
}

/* In a pool the other callback releases the lock, and the handler could give up and free its await meanwhile. */
static void test_a_handler_that_waits_gets_a_result_before_other_callbacks(void **test)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .results = 0 };
	(void)test;
	welcome_blobs(b, c, false);
	assert_int_equal(hlk_await(c, 1, HLK_FOREVER, on_result, &log), HLK_OK);
	await_some(b, c, 1, &log);
	((struct await *)ids_get(&c->results.awaits, 1))->direct = true;

	const struct result_item item = { .task = 1, .size = 1, .state = TASK_DONE };
	say(b, &(struct msg){ .kind = FRAME_RESULTS, .results = { .items = &item, .count = 1 } }, 0, "x");
	UNTIL(c, log.results == 2);
	assert_string_equal(log.text, "1:x done ");
	hlk_close(c, 0);
	broker_free(b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_download_that_was_cut_goes_on_and_is_checked_as_a_whole),
		cmocka_unit_test(test_what_does_not_have_the_digest_becomes_no_file_and_the_broker_is_told),
		cmocka_unit_test(test_what_an_earlier_program_left_is_kept_and_where_it_was_wrong_fetched_anew),
		cmocka_unit_test(test_a_broker_that_sends_beyond_the_credit_loses_the_connection),
		cmocka_unit_test(test_an_answer_that_has_arrived_outlasts_deadlines_and_a_cut_while_it_is_downloaded),
		cmocka_unit_test(test_a_stream_of_a_downloaded_blob_keeps_its_window_and_asks_no_broker),
		cmocka_unit_test(test_a_result_whose_download_fails_stalls_or_is_closed_has_that_code),
		cmocka_unit_test(test_other_slow_frames_keep_a_stalled_download_for_two_markers),
		cmocka_unit_test(test_a_deadline_waits_only_for_the_blobs_that_arrived_before_it),
		cmocka_unit_test(test_a_stall_and_the_deadline_of_another_task_leave_descriptors),
		cmocka_unit_test(test_a_large_event_holds_up_no_call_and_no_await_beyond_its_deadline),
		cmocka_unit_test(test_a_call_overtakes_a_large_result_that_has_overtaken_an_event),
		cmocka_unit_test(test_the_download_of_a_result_does_not_wait_for_those_of_the_program),
		cmocka_unit_test(test_a_handler_that_waits_gets_a_result_before_other_callbacks),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
