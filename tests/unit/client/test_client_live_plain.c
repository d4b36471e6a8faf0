/* Programs that use the library in the plainest way: payloads of any size, handlers that wait, and workers with several types.
 * cmocka cannot fail from another thread, so handlers use ENSURE. */
#include "live_world.h"

/* The broker's threshold is 1 KiB, and the clients' download_max is ROOM. */
enum { LARGE = 3000, ROOM = 2 * LARGE + 100, TOO_LARGE = ROOM + 1, THREADS = 4 };

struct scene {
	const char *url;
	struct hlk *c;
	struct log log;
	char warning[512];
	_Atomic uint32_t runs, warnings;
};

static void warned(const char *text, void *ctx)
{
	struct scene *s = ctx;
	(void)snprintf(s->warning, sizeof s->warning, "%s", text);
	s->warnings++;
}

static void begin(struct scene *s, const char *url)
{
	*s = (struct scene){ .url = url };
	OK(hlk_open(&(struct hlk_options){ .url = url, .download_max = ROOM, .warn = warned, .ctx = s }, &s->c, NULL));
	OK(hlk_ready_wait(s->c, 3 * PATIENCE_MS));
}

static const char *letters(char *out, char letter, size_t size)
{
	return memset(out, letter, size);
}

static uint64_t submit(struct hlk *c, const char *type, char letter, size_t size)
{
	const struct hlk_submit_options o = { .type = type, .retention_ms = 60000 };
	char text[TOO_LARGE];
	uint64_t task = 0;
	ENSURE(hlk_submit_wait(c, &o, letters(text, letter, size), size, PATIENCE_MS, &task, NULL) == HLK_OK);
	return task;
}

static bool is_text(enum hlk_payload_kind kind, const void *data, size_t size, char letter, size_t want)
{
	const char set[] = { letter, 0 };
	return kind == HLK_INLINE && size == want && strspn(data, set) == size && strlen(data) == size;
}

/* Notes "a3000" for 3000 times the letter, "0" for nothing, and "blob" for a descriptor. */
static void note_payload(struct scene *s, enum hlk_payload_kind kind, const char *data, size_t size)
{
	char word[32] = "blob";
	ENSURE(kind == HLK_BLOB || (is_text(kind, data, size, data[0], size) && (uintptr_t)data % 8 == 0));
	if (kind != HLK_BLOB)
		(void)snprintf(word, sizeof word, "%.1s%zu", data, size);
	note(&s->log, word);
	s->runs++;
}

static void echo_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	(void)c, (void)ctx;
	ENSURE(hlk_complete(task, info->payload, info->size) == HLK_OK);
}

static void echo_call(struct hlk *c, struct hlk_call *call, void *ctx)
{
	const struct hlk_call_info *info = hlk_call_info(call);
	(void)c, (void)ctx;
	ENSURE(info->kind == HLK_INLINE && strlen(info->payload) == info->size);
	ENSURE(hlk_answer(call, info->payload, info->size) == HLK_OK);
}

/* ---- payloads ---- */

static void note_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	struct hlk *locked = shared_enter(c);
	ENSURE(c->fetches.bytes <= ROOM);
	shared_leave(locked, HLK_OK);

	note_payload(ctx, info->kind, info->payload, info->size);
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void tasks_arrive_whole_and_in_order_although_they_exceed_the_total(void **state)
{
	static const size_t sizes[] = { 2, 8, 0, LARGE, 1, LARGE, LARGE, ROOM, 3 };
	const char *const urls[] = { *state, "mock://" };
	for (size_t u = 0; u < COUNT_OF(urls); u++) {
		struct scene s;
		begin(&s, urls[u]);
		for (size_t i = 0; i < COUNT_OF(sizes); i++)
			(void)submit(s.c, "order", (char)('a' + i), sizes[i]);

		OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "order", .credit = 16, .task = note_task, .ctx = &s }, COUNT_OF(sizes)));
		assert_string_equal(s.log.text, "a2 b8 0 d3000 e1 f3000 g3000 h6100 i3 ");
		assert_int_equal(s.warnings, 0);
		hlk_close(s.c, PATIENCE_MS);
	}
}

static void the_payloads_of_one_frame_each_end_with_a_zero_byte(void **state)
{
	struct scene s;
	begin(&s, *state);
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "frame" }, NULL);
	for (size_t size = 9; size > 5; size--)
		OK(hlk_submit(s.c, head, "777777777", size, NULL, NULL));
	hlk_head_free(head);
	UNTIL(s.c, hlk_unconfirmed(s.c) == 0);

	OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "frame", .credit = 16, .task = note_task, .ctx = &s }, 4));
	assert_string_equal(s.log.text, "79 78 77 76 ");
	hlk_close(s.c, PATIENCE_MS);
}

static void read_descriptor(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	struct hlk_payload payload;
	const void *data;
	size_t size;
	ENSURE(hlk_payload_of(c, info->kind, info->payload, info->size, &payload) == HLK_OK && payload.blob.size == payload.size);
	ENSURE(hlk_payload_read_wait(c, &payload, 0, PATIENCE_MS, &data, &size) == HLK_OK);
	note_payload(ctx, HLK_INLINE, data, size);
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void a_blob_above_the_total_is_a_descriptor_and_only_ignoring_it_warns(void **state)
{
	struct scene s;
	begin(&s, *state);
	(void)submit(s.c, "above", 'a', TOO_LARGE);
	(void)submit(s.c, "above", 'b', LARGE);
	OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "above", .task = read_descriptor, .ctx = &s }, 2));
	assert_int_equal(s.warnings, 0);

	(void)submit(s.c, "above", 'c', TOO_LARGE);
	OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "above", .task = note_task, .ctx = &s }, 1));
	assert_string_equal(s.log.text, "a6101 b3000 blob ");
	assert_int_equal(s.warnings, 1);
	assert_non_null(strstr(s.warning, "download_max"));
	hlk_close(s.c, PATIENCE_MS);
}

static void keep_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	struct scene *s = ctx;
	(void)c;
	s->log.kept[s->log.tasks++] = task;
	note_payload(s, info->kind, info->payload, info->size);
}

static void a_program_that_keeps_its_tasks_gets_descriptors_instead_of_waiting_for_ever(void **state)
{
	struct scene s;
	begin(&s, *state);
	for (const char *letter = "abc"; *letter; letter++)
		(void)submit(s.c, "kept", *letter, LARGE);

	OK(hlk_serve(s.c, &(struct hlk_serve_options){ .type = "kept", .credit = 3, .task = keep_task, .ctx = &s }, NULL));
	UNTIL(s.c, s.runs == 3);
	assert_string_equal(s.log.text, "a3000 b3000 blob ");
	hlk_close(s.c, 0);
}

struct reading { uint64_t written; bool done; };

static int count_written(struct hlk *c, uint64_t offset, const void *data, size_t size, void *ctx)
{
	struct reading *r = ctx;
	(void)c, (void)data;
	r->written = offset + size;
	return HLK_OK;
}

static void reading_done(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct reading *r = ctx;
	(void)c;
	assert_int_equal(done->code, HLK_OK);
	assert_string_equal(done->media_type, "text/plain");
	assert_int_equal(done->blob.size, LARGE);
	assert_true(r->written == LARGE || is_text(HLK_INLINE, done->data, done->size, 'm', LARGE));
	r->done = true;
}

static void read_like_a_blob(struct hlk *c, const struct hlk_payload *payload)
{
	enum { WINDOW = 1000 };
	struct reading memory = { .done = false }, stream = { .done = false };
	const struct hlk_blob_sink sink = { .write = count_written, .write_ctx = &stream, .window = WINDOW, .manual_credit = true };
	uint32_t transfer;
	assert_int_equal(payload->kind, HLK_BLOB);
	OK(hlk_payload_get(c, payload, &(struct hlk_blob_sink){ 0 }, reading_done, &memory, NULL));
	OK(hlk_payload_get(c, payload, &sink, reading_done, &stream, &transfer));
	UNTIL(c, memory.done && stream.written >= WINDOW);
	assert_int_equal(stream.written, WINDOW);

	OK(hlk_blob_more(c, transfer, LARGE));
	UNTIL(c, stream.done);
}

static void a_downloaded_payload_or_result_is_still_read_like_a_blob(void **state)
{
	char text[LARGE];
	const struct hlk_blob_source source = { .data = letters(text, 'm', LARGE), .size = LARGE, .media_type = "text/plain" };
	struct hlk_payload blob = { .kind = HLK_BLOB, .size = LARGE }, payload;
	struct hlk_result result;
	struct scene s;
	uint64_t task;
	begin(&s, *state);
	OK(hlk_blob_put_wait(s.c, &source, PATIENCE_MS, &blob.blob, NULL));
	OK(hlk_submit_payload_wait(s.c, &(struct hlk_submit_options){ .type = "media", .retention_ms = 60000 }, &blob, PATIENCE_MS, &task, NULL));
	OK(hlk_serve(s.c, &(struct hlk_serve_options){ .type = "media", .task = keep_task, .ctx = &s }, NULL));
	UNTIL(s.c, s.runs == 1);

	const struct hlk_task_info *info = hlk_task_info(s.log.kept[0]);
	OK(hlk_payload_of(s.c, info->kind, info->payload, info->size, &payload));
	read_like_a_blob(s.c, &payload);
	OK(hlk_complete_payload(s.log.kept[0], &blob));
	read_like_a_blob(s.c, &payload); /* it outlives its task */

	OK(hlk_await_wait(s.c, task, PATIENCE_MS, &result));
	OK(hlk_payload_of(s.c, result.kind, result.data, result.size, &payload));
	assert_memory_equal(payload.blob.digest, blob.blob.digest, sizeof blob.blob.digest);
	read_like_a_blob(s.c, &payload);

	/* The next result takes the memory of this one. The payload is a value all the same, also for a submission. */
	uint64_t other;
	const struct hlk_submit_options media = { .type = "media", .retention_ms = 60000 };
	OK(hlk_submit_wait(s.c, &media, "", 0, PATIENCE_MS, &other, NULL));
	UNTIL(s.c, s.runs == 2);
	OK(hlk_complete(s.log.kept[1], letters(text, 'n', LARGE), LARGE));
	OK(hlk_await_wait(s.c, other, PATIENCE_MS, &result));
	read_like_a_blob(s.c, &payload);

	OK(hlk_submit_payload_wait(s.c, &media, &payload, PATIENCE_MS, NULL, NULL));
	UNTIL(s.c, s.runs == 3);
	assert_memory_equal(hlk_task_info(s.log.kept[2])->payload, letters(text, 'm', LARGE), LARGE);
	OK(hlk_complete(s.log.kept[2], "", 0));
	hlk_close(s.c, PATIENCE_MS);
}

static void note_event(struct hlk *c, const struct hlk_event *event, void *ctx)
{
	(void)c;
	note_payload(ctx, event->kind, event->payload, event->size);
}

static void events_arrive_whole_and_in_order(void **state)
{
	static const size_t sizes[] = { 8, 5, LARGE, 1, LARGE, TOO_LARGE, 2 };
	char text[TOO_LARGE];
	struct scene s;
	begin(&s, *state);
	OK(hlk_subscribe_wait(s.c, &(struct hlk_subscribe_options){ .pattern = "news", .event = note_event, .ctx = &s }, PATIENCE_MS, NULL));

	struct hlk *publisher = live_client(*state);
	struct hlk_topic *topic = hlk_topic_new(publisher, &(struct hlk_topic_options){ .type = "news" }, NULL);
	for (size_t i = 0; i < COUNT_OF(sizes); i++)
		OK(hlk_publish_wait(publisher, topic, letters(text, (char)('a' + i), sizes[i]), sizes[i], PATIENCE_MS, NULL));
	UNTIL(s.c, s.runs == COUNT_OF(sizes));
	assert_string_equal(s.log.text, "a8 b5 c3000 d1 e3000 blob g2 ");

	hlk_topic_free(topic);
	hlk_close(publisher, 0);
	hlk_close(s.c, 0);
	assert_int_equal(s.warnings, 1);
}

static void yield_three(struct hlk *c, struct hlk_task *task, void *ctx)
{
	char text[LARGE];
	(void)c, (void)ctx;
	ENSURE(hlk_yield(task, letters(text, 'x', LARGE), LARGE) == HLK_OK && hlk_yield(task, "y", 1) == HLK_OK);
	ENSURE(hlk_yield(task, letters(text, 'z', LARGE), LARGE) == HLK_OK);
	ENSURE(hlk_complete(task, letters(text, 'r', LARGE), LARGE) == HLK_OK);
}

static void note_update(struct hlk *c, const struct hlk_update *update, void *ctx)
{
	(void)c;
	if (update->kind == HLK_YIELD)
		note_payload(ctx, update->item_kind, update->data, update->size);
}

static void note_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	(void)c;
	note_payload(ctx, result->kind, result->data, result->size);
}

static void yields_and_results_of_one_frame_arrive_whole_and_in_order(void **state)
{
	struct scene s;
	struct hlk_result result;
	uint64_t tasks[4];
	begin(&s, *state);
	const uint64_t yielding = submit(s.c, "yields", 'a', 1);
	OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "yields", .task = yield_three }, 1));
	hlk_on_update(s.c, note_update, &s);
	OK(hlk_await_updates_wait(s.c, yielding, 0, PATIENCE_MS, &result));
	assert_true(is_text(result.kind, result.data, result.size, 'r', LARGE));

	for (size_t i = 0; i < COUNT_OF(tasks); i++)
		tasks[i] = submit(s.c, "results", (char)('a' + i), i == 1 ? 8 : ROOM);
	OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "results", .task = echo_task }, COUNT_OF(tasks)));
	for (size_t i = 0; i < COUNT_OF(tasks); i++)
		OK(hlk_await(s.c, tasks[i], PATIENCE_MS, note_result, &s));
	UNTIL(s.c, s.runs == 3 + COUNT_OF(tasks));
	assert_string_equal(s.log.text, "x3000 y1 z3000 a6100 b8 c6100 d6100 ");
	hlk_close(s.c, PATIENCE_MS);
}

/* ---- handlers that wait ---- */

static void *serve_echo(void *client)
{
	const struct hlk_serve_options o = { .type = "echo", .credit = THREADS, .task = echo_task, .call = echo_call };
	ENSURE(hlk_worker_run(client, &o, 0) == HLK_OK);
	return NULL;
}

static void queue_row(const struct hlk_queue_row *row, void *ctx)
{
	(void)row;
	*(pthread_t *)ctx = pthread_self();
}

static void use_echo(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	const uint32_t run = s->runs++;
	const char letter = (char)('a' + run);
	const size_t size = run % 2 ? LARGE : 8;
	const struct hlk_call_options call = { .service = "echo", .wait = true };
	char text[LARGE];
	struct hlk_result result;
	struct hlk_answer answer;
	pthread_t row_thread = 0;

	ENSURE(hlk_await_wait(c, submit(c, "echo", letter, size), PATIENCE_MS, &result) == HLK_OK);
	ENSURE(hlk_call_wait(c, &call, letters(text, letter, size), size, &answer) == HLK_OK && answer.address[0]);
	ENSURE(hlk_queue_show(c, "echo", queue_row, &row_thread) == HLK_OK && pthread_equal(row_thread, pthread_self()));
	ENSURE(is_text(result.kind, result.data, result.size, letter, size) && is_text(answer.kind, answer.data, answer.size, letter, size));

	struct hlk_payload of_result, of_answer;
	const enum hlk_payload_kind kind = size == LARGE ? HLK_BLOB : HLK_INLINE;
	ENSURE(hlk_payload_of(c, result.kind, result.data, result.size, &of_result) == HLK_OK && of_result.kind == kind);
	ENSURE(hlk_payload_of(c, answer.kind, answer.data, answer.size, &of_answer) == HLK_OK && of_answer.kind == kind);

	struct hlk_topic *topic = hlk_topic_new(c, &(struct hlk_topic_options){ .type = "done", .always = true }, NULL);
	ENSURE(hlk_publish_wait(c, topic, "", 0, PATIENCE_MS, NULL) == HLK_OK);
	hlk_topic_free(topic);

	ENSURE(hlk_queue_show(c, "missing", queue_row, &row_thread) == HLK_NOT_FOUND);
	ENSURE(hlk_await_wait(c, submit(c, "unserved", 'a', 1), 1, &result) == HLK_TIMEOUT);
	ENSURE(hlk_call_wait(c, &(struct hlk_call_options){ .service = "unserved" }, "", 0, &answer) == HLK_NOT_DELIVERED);
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void a_handler_can_submit_and_wait_call_and_show_a_queue(void **state)
{
	struct hlk *echo = live_client(*state);
	pthread_t thread;
	assert_int_equal(pthread_create(&thread, NULL, serve_echo, echo), 0);

	for (uint32_t threads = 0; threads <= THREADS; threads += THREADS) {
		struct scene s;
		const struct hlk_serve_options o = { .type = "user", .task = use_echo, .ctx = &s };
		const uint32_t count = 2 + threads;
		begin(&s, *state);
		for (uint32_t i = 0; i < count; i++)
			(void)live_submit(s.c, "user");
		OK(threads ? hlk_worker_run_pool(s.c, &o, threads, count) : hlk_worker_run(s.c, &o, count));
		assert_int_equal(s.runs, count);
		assert_int_equal(hlk_late_answers(s.c), 0);
		hlk_close(s.c, PATIENCE_MS);
	}

	hlk_stop(echo);
	assert_int_equal(pthread_join(thread, NULL), 0);
	hlk_close(echo, PATIENCE_MS);
}

static void a_call_to_a_worker_of_tasks_names_the_cause(void **state)
{
	struct hlk *c = live_client(*state);
	struct hlk_answer answer;
	OK(hlk_serve(c, &(struct hlk_serve_options){ .type = "tasks", .task = echo_task }, NULL));

	const struct hlk_call_options call = { .service = "tasks", .wait = true };
	assert_int_equal(hlk_call_wait(c, &call, "", 0, &answer), HLK_DOES_NOT_UNDERSTAND);
	assert_string_equal(hlk_last_error(c)->text, "the worker does not understand this call: tasks");
	hlk_close(c, PATIENCE_MS);
}

static bool is_refused_with(struct hlk *c, int code, const char *way_out)
{
	return code == HLK_WRONG_STATE && strstr(hlk_last_error(c)->text, way_out);
}

static void wait_for_own_worker(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct hlk_result result;
	struct hlk_answer answer;
	(void)ctx;
	ENSURE(is_refused_with(c, hlk_await_wait(c, submit(c, "own", 'a', 1), HLK_FOREVER, &result), "another worker"));
	ENSURE(is_refused_with(c, hlk_call_wait(c, &(struct hlk_call_options){ .service = "own" }, "", 0, &answer), "another worker"));
	ENSURE(hlk_await_wait(c, hlk_task_info(task)->id, HLK_FOREVER, &result) == HLK_WRONG_STATE);
	ENSURE(is_refused_with(c, hlk_directory_list(c, NULL, NULL, live_no_row, NULL), "hlk_connect"));
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void wait_in_event_loop(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	ENSURE(is_refused_with(c, hlk_queue_show(c, "loop", queue_row, NULL), "hlk_worker_run"));
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
	s->runs++;
}

static void a_wait_that_cannot_work_names_the_way_out(void **state)
{
	const char *const urls[] = { *state, "mock://" };
	for (size_t u = 0; u < COUNT_OF(urls); u++) {
		struct scene s;
		begin(&s, urls[u]);
		(void)live_submit(s.c, "waiter");
		OK(hlk_serve(s.c, &(struct hlk_serve_options){ .type = "own", .task = echo_task, .call = echo_call }, NULL));
		OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "waiter", .task = wait_for_own_worker }, 1));

		(void)live_submit(s.c, "loop");
		OK(hlk_serve(s.c, &(struct hlk_serve_options){ .type = "loop", .task = wait_in_event_loop, .ctx = &s }, NULL));
		UNTIL(s.c, s.runs == 1);
		hlk_close(s.c, PATIENCE_MS);
	}
}

static void answer_kind(struct hlk *c, struct hlk_call *call, void *ctx)
{
	const struct hlk_call_info *info = hlk_call_info(call);
	(void)c;
	note_payload(ctx, info->kind, info->payload, info->size);
	ENSURE(hlk_answer(call, "", 0) == HLK_OK);
}

/* The parent's payload takes all the room. It waits on a second client, so the worker's own does not know of that. */
static void wait_for_large_child(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	if (hlk_task_info(task)->size != ROOM) {
		read_descriptor(c, task, s);
		return;
	}

	const struct hlk_call_options call = { .service = "family", .wait = true };
	char text[LARGE];
	struct hlk *second;
	struct hlk_result result;
	struct hlk_answer answer;
	ENSURE(hlk_connect(s->url, PATIENCE_MS, &second, NULL) == HLK_OK);
	ENSURE(hlk_await_wait(second, submit(second, "family", 'c', LARGE), PATIENCE_MS, &result) == HLK_OK);
	ENSURE(hlk_call_wait(second, &call, letters(text, 'd', LARGE), LARGE, &answer) == HLK_OK);
	hlk_close(second, 0);
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void nothing_waits_for_the_room_that_a_handler_of_a_pool_holds(void **state)
{
	struct scene s;
	const struct hlk_serve_options o = { .type = "family", .task = wait_for_large_child, .call = answer_kind, .ctx = &s };
	begin(&s, *state);
	(void)submit(s.c, "family", 'p', ROOM);
	OK(hlk_worker_run_pool(s.c, &o, 2, 2));
	assert_string_equal(s.log.text, "c3000 blob ");
	assert_int_equal(s.warnings, 1);
	hlk_close(s.c, PATIENCE_MS);
}

static void note_batch(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	ENSURE(count == 4);
	for (size_t i = 0; i < count; i++)
		note_task(c, tasks[i], ctx);
}

static void a_batch_fills_beyond_the_total(void **state)
{
	struct scene s;
	const struct hlk_serve_options o = { .type = "batch", .batch = note_batch, .batch_size = 4, .batch_wait_ms = PATIENCE_MS, .ctx = &s };
	begin(&s, *state);
	for (const char *letter = "abcd"; *letter; letter++)
		(void)submit(s.c, "batch", *letter, LARGE);

	OK(hlk_worker_run(s.c, &o, 4));
	assert_string_equal(s.log.text, "a3000 b3000 blob blob ");
	hlk_close(s.c, PATIENCE_MS);
}

static void a_result_that_was_not_kept_causes_one_warning(void **state)
{
	struct scene s;
	struct hlk_result result;
	uint64_t task;
	begin(&s, *state);
	OK(hlk_submit_wait(s.c, &(struct hlk_submit_options){ .type = "unkept" }, "x", 1, PATIENCE_MS, &task, NULL));
	OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "unkept", .task = echo_task }, 1));

	for (int i = 0; i < 2; i++) {
		OK(hlk_await_wait(s.c, task, PATIENCE_MS, &result));
		assert_true(result.gone);
		assert_int_equal(s.warnings, 1);
	}
	assert_non_null(strstr(s.warning, "retention_ms"));
	hlk_close(s.c, PATIENCE_MS);
}

static void interrupt_own_wait(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct hlk_result result;
	const uint64_t child = submit(c, "unserved", 'a', 1);
	(void)ctx;
	hlk_stop(c);
	ENSURE(hlk_await_wait(c, child, 1, &result) == HLK_TIMEOUT);
	hlk_interrupt(c);
	ENSURE(hlk_await_wait(c, child, HLK_FOREVER, &result) == HLK_INTERRUPTED);
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void an_interrupt_ends_the_wait_of_a_handler_and_a_stop_does_not(void **state)
{
	struct scene s;
	begin(&s, *state);
	(void)live_submit(s.c, "interrupted");
	const struct hlk_serve_options o = { .type = "interrupted", .task = interrupt_own_wait };
	assert_int_equal(hlk_worker_run(s.c, &o, 0), HLK_INTERRUPTED);
	hlk_close(s.c, PATIENCE_MS);
}

/* ---- several types ---- */

/* It is slow: it returns once the library's thread has seen the stop. */
static void stop_slowly(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	if (s->runs++ == 0) {
		hlk_stop(c);
		for (bool rests = false; !rests; (void)poll(NULL, 0, 1)) {
			struct hlk *locked = shared_enter(c);
			rests = task->entry->resting;
			shared_leave(locked, HLK_OK);
		}
	}
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void a_stop_holds_for_all_types_until_the_worker_has_returned(void **state)
{
	struct scene s;
	begin(&s, *state);
	for (int i = 0; i < 6; i++)
		(void)live_submit(s.c, "first");

	OK(hlk_serve(s.c, &(struct hlk_serve_options){ .type = "first", .credit = 3, .task = stop_slowly, .ctx = &s }, NULL));
	OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "second", .task = echo_task }, 0));
	assert_int_equal(s.runs, 1);

	UNTIL(s.c, s.runs == 6);
	hlk_close(s.c, PATIENCE_MS);
}

static void stop_and_wait_for_child(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct hlk_result result;
	(void)ctx;
	hlk_stop(c);
	for (bool drains = false; !drains; (void)poll(NULL, 0, 1)) {
		struct hlk *locked = shared_enter(c);
		drains = c->worker.draining;
		shared_leave(locked, HLK_OK);
	}

	ENSURE(hlk_await_wait(c, submit(c, "child", 'c', 1), PATIENCE_MS, &result) == HLK_OK);
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void a_pool_that_stops_serves_the_other_types_while_its_handlers_run(void **state)
{
	struct scene s;
	begin(&s, *state);
	(void)live_submit(s.c, "parent");
	OK(hlk_serve(s.c, &(struct hlk_serve_options){ .type = "child", .task = note_task, .ctx = &s }, NULL));
	OK(hlk_worker_run_pool(s.c, &(struct hlk_serve_options){ .type = "parent", .task = stop_and_wait_for_child }, 2, 0));
	assert_int_equal(s.runs, 1);
	hlk_close(s.c, PATIENCE_MS);
}

/* ---- after a pause ---- */

static void the_first_call_after_a_restart_of_the_broker_is_sent_on_the_new_connection(void **state)
{
	struct hlk *c = live_client(((struct live *)*state)->url);
	struct hlk_answer answer;
	live_restart(*state);

	/* The kernel closes the sockets of an io_uring only some time after the process has ended. */
	struct pollfd old = { .fd = c->link.fd, .events = POLLRDHUP };
	assert_int_equal(poll(&old, 1, PATIENCE_MS), 1);
	(void)poll(NULL, 0, 10); /* the library trusts a connection from which it has just read */

	assert_int_equal(hlk_call_wait(c, &(struct hlk_call_options){ .service = "unserved" }, "", 0, &answer), HLK_NOT_DELIVERED);
	assert_int_equal(answer.outcome_unknown, 0);
	hlk_close(c, 0);
}

int main(void)
{
	struct live b;
	live_start(&b, "blob_threshold = 1KiB\n");
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_prestate(tasks_arrive_whole_and_in_order_although_they_exceed_the_total, b.url),
		cmocka_unit_test_prestate(the_payloads_of_one_frame_each_end_with_a_zero_byte, b.url),
		cmocka_unit_test_prestate(a_blob_above_the_total_is_a_descriptor_and_only_ignoring_it_warns, b.url),
		cmocka_unit_test_prestate(a_program_that_keeps_its_tasks_gets_descriptors_instead_of_waiting_for_ever, b.url),
		cmocka_unit_test_prestate(a_downloaded_payload_or_result_is_still_read_like_a_blob, b.url),
		cmocka_unit_test_prestate(events_arrive_whole_and_in_order, b.url),
		cmocka_unit_test_prestate(yields_and_results_of_one_frame_arrive_whole_and_in_order, b.url),
		cmocka_unit_test_prestate(a_handler_can_submit_and_wait_call_and_show_a_queue, b.url),
		cmocka_unit_test_prestate(a_call_to_a_worker_of_tasks_names_the_cause, b.url),
		cmocka_unit_test_prestate(a_wait_that_cannot_work_names_the_way_out, b.url),
		cmocka_unit_test_prestate(nothing_waits_for_the_room_that_a_handler_of_a_pool_holds, b.url),
		cmocka_unit_test_prestate(a_batch_fills_beyond_the_total, b.url),
		cmocka_unit_test_prestate(a_result_that_was_not_kept_causes_one_warning, b.url),
		cmocka_unit_test_prestate(an_interrupt_ends_the_wait_of_a_handler_and_a_stop_does_not, b.url),
		cmocka_unit_test_prestate(a_stop_holds_for_all_types_until_the_worker_has_returned, b.url),
		cmocka_unit_test_prestate(a_pool_that_stops_serves_the_other_types_while_its_handlers_run, b.url),
		cmocka_unit_test_prestate(the_first_call_after_a_restart_of_the_broker_is_sent_on_the_new_connection, &b),
	};
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&b);
	return failed;
}
