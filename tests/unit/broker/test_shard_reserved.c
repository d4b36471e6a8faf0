/* tests/unit/broker/test_shard_reserved.c: the notices that tell a worker whether its entry is reserved. Rule 12.9 of docs/protocol.md. */
#include "tests/unit/shard_world.h"

#include "wire/msg/later.h"

struct scene {
	struct world w;
	struct client worker, first, second;
};

static void worker_connect(struct scene *s, uint64_t features, bool resume)
{
	struct msg m = { .kind = FRAME_HELLO,
			 .hello = { .versions = { 1 }, .version_count = 1, .features = features, .resume = resume, .session = { 1 } } };
	client_dial(&s->worker, &s->w);
	client_send(&s->worker, &m, 1, span_of(NULL, 0));
	assert_int_equal(client_expect(&s->worker, FRAME_WELCOME)->welcome.features, features);
}

static struct scene *scene_new(uint64_t features)
{
	struct scene *s = calloc(1, sizeof *s);
	assert_non_null(s);
	world_init(&s->w);
	world_open(&s->w);
	worker_connect(s, features, false);
	client_serve_as(&s->worker, (struct serve_args){ .service = "s", .params = "n=1" });
	client_open(&s->first, &s->w, 2);
	client_open(&s->second, &s->w, 3);
	return s;
}

static void scene_free(struct scene *s)
{
	client_free(&s->worker);
	client_free(&s->first);
	client_free(&s->second);
	world_close(&s->w);
	free(s);
}

static void reserve(struct client *c)
{
	const struct msg m = { .kind = FRAME_BIND,
			       .bind = { .binding = 1, .min = 1, .desired = 1, .service = span_str("s"), .where = span_str("n == 1") } };
	client_send(c, &m, 0, span_of(NULL, 0));
	assert_int_equal(client_expect(c, FRAME_BINDING)->binding.state, BINDING_ACTIVE);
}

static void release(struct client *c)
{
	client_send(c, &(struct msg){ .kind = FRAME_UNBIND, .unbind = { 1 } }, 0, span_of(NULL, 0));
}

/* Compares the frame with tests/golden/BINDING.reserved.hex. */
static void expect_golden_bytes(const struct client *c)
{
	char ours[3], golden[3];
	FILE *file = fopen(SOURCE_DIR "/tests/golden/BINDING.reserved.hex", "re");
	assert_non_null(file);
	for (size_t i = 0; i < c->frame_bytes.len; i++) {
		(void)snprintf(ours, sizeof ours, "%02x", c->frame_bytes.data[i]);
		assert_int_equal(fscanf(file, "%2s", golden), 1);
		assert_string_equal(ours, golden);
	}
	assert_int_equal(fscanf(file, "%2s", golden), EOF);
	(void)fclose(file);
}

static void expect_notice(struct scene *s, enum binding_state state)
{
	const struct msg_binding *notice = &client_expect(&s->worker, FRAME_BINDING)->binding;
	assert_int_equal(notice->binding, 0);
	assert_int_equal(notice->state, state);
	assert_int_equal(notice->leg_count, 1);
	assert_int_equal(notice->legs[0].entry, 5);
}

static void expect_nothing(struct scene *s)
{
	world_run(&s->w, 50 * SIM_MS);
	assert_false(client_poll(&s->worker));
}

static void only_the_first_and_the_last_reservation_are_announced(void **state)
{
	struct scene *s = scene_new(FEATURE_RESERVED);
	(void)state;
	reserve(&s->first);
	expect_notice(s, BINDING_ACTIVE);
	expect_golden_bytes(&s->worker);
	reserve(&s->second);
	release(&s->first);
	expect_nothing(s);
	client_free(&s->second);
	client_open(&s->second, &s->w, 4);
	expect_notice(s, BINDING_ENDED);
	scene_free(s);
}

static void a_worker_that_does_not_ask_gets_no_notice(void **state)
{
	struct scene *s = scene_new(0);
	(void)state;
	reserve(&s->first);
	release(&s->first);
	expect_nothing(s);
	scene_free(s);
}

static void an_entry_that_no_longer_fits_is_released(void **state)
{
	struct scene *s = scene_new(FEATURE_RESERVED);
	(void)state;
	reserve(&s->first);
	expect_notice(s, BINDING_ACTIVE);
	client_serve_as(&s->worker, (struct serve_args){ .service = "s", .params = "n=2" });
	expect_notice(s, BINDING_ENDED);
	scene_free(s);
}

static void a_new_entry_at_the_same_address_is_reserved_again(void **state)
{
	struct scene *s = scene_new(FEATURE_RESERVED);
	(void)state;
	reserve(&s->first);
	reserve(&s->second);
	expect_notice(s, BINDING_ACTIVE);
	client_serve(&s->worker, "other", 0);
	client_serve_as(&s->worker, (struct serve_args){ .service = "s", .params = "n=1" });
	expect_notice(s, BINDING_ACTIVE);
	release(&s->first);
	expect_nothing(s);
	release(&s->second);
	expect_notice(s, BINDING_ENDED);
	scene_free(s);
}

static void a_worker_that_resumes_is_told_again(void **state)
{
	struct scene *s = scene_new(FEATURE_RESERVED);
	(void)state;
	reserve(&s->first);
	expect_notice(s, BINDING_ACTIVE);
	client_free(&s->worker);
	world_run(&s->w, 50 * SIM_MS);
	worker_connect(s, FEATURE_RESERVED, true);
	expect_notice(s, BINDING_ACTIVE);
	expect_nothing(s);
	scene_free(s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_the_first_and_the_last_reservation_are_announced),
		cmocka_unit_test(a_worker_that_does_not_ask_gets_no_notice),
		cmocka_unit_test(an_entry_that_no_longer_fits_is_released),
		cmocka_unit_test(a_new_entry_at_the_same_address_is_reserved_again),
		cmocka_unit_test(a_worker_that_resumes_is_told_again),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
