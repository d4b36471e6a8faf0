/* tests/unit/broker/test_shard_blob_checks.c: blobs of a type with the policy verify are read and validated, in the simulated world. */
#include "tests/unit/access_world.h"
#include "tests/unit/blob_world.h"

#include <errno.h>

#include "broker/blobs/blob_check.h"

enum { CLIENTS = BLOB_CHECKS_AT_ONCE + 4 };

struct scene { struct world w; struct client c; uint32_t uploads; };

static int setup(void **state)
{
	struct scene *x = *state = calloc(1, sizeof *x);
	struct buf spec = { NULL, 0, 0 };
	assert_non_null(x);
	world_init(&x->w);
	world_open(&x->w);
	client_open(&x->c, &x->w, 1);
	type_info_encode(&spec, &(struct type_info){ .schema = span_str("{\"type\": \"object\"}"), .policy = TYPE_VERIFY });
	const struct msg_request r = { .verb = VERB_TYPE_REGISTER, .name = span_str("doc"), .spec = buf_span(&spec) };
	assert_int_equal(client_ask(&x->c, r)->code, ERR_OK);
	buf_free(&spec);
	return 0;
}

static int teardown(void **state)
{
	struct scene *x = *state;
	client_free(&x->c);
	world_close(&x->w);
	free(x);
	return 0;
}

/* Uploads `len` bytes: white space, and then `json`. */
static struct blob_ref upload(struct scene *x, size_t len, const char *json)
{
	struct content content = content_of(len, 0);
	struct sha256 hash;
	memset(content.bytes, ' ', len);
	memcpy(content.bytes + len - strlen(json), json, strlen(json));
	sha256_begin(&hash);
	sha256_add(&hash, span_of(content.bytes, len));
	sha256_end(&hash, content.digest);
	(void)store(&x->c, ++x->uploads, &content);
	free(content.bytes);
	return ref_of(&content);
}

static void send_refs(struct client *c, uint64_t producer, uint64_t seq, const struct blob_ref *refs, uint32_t count)
{
	static const uint32_t sizes[] = { sizeof *refs, sizeof *refs };
	struct buf head = { NULL, 0, 0 };
	struct msg m = { .kind = FRAME_SUBMIT };
	task_head_encode(&head, &(struct task_head){ .type = span_str("doc"), .priority = 4, .payload = PAYLOAD_BLOB });
	m.submit = (struct msg_submit){ .producer = producer, .first_seq = seq, .resolved_below = seq, .confirm = CONFIRM_DURABLE,
					.head = buf_span(&head), .sizes = { sizes, count } };
	client_send(c, &m, 0, span_of(refs, count * sizeof *refs));
	buf_free(&head);
}

static void expect(struct client *c, enum err code, const char *text)
{
	const struct msg_confirms *m = &client_expect(c, FRAME_CONFIRMS)->confirms;
	assert_int_equal(m->runs[0].code, code);
	assert_true(!text || memmem(m->text.data, m->text.len, text, strlen(text)));
}

static void a_blob_is_validated_to_its_last_byte_up_to_payload_max(void **state)
{
	struct scene *x = *state;
	const struct blob_ref refs[] = { upload(x, LIMIT_PAYLOAD_BYTES, "{}"), upload(x, LIMIT_PAYLOAD_BYTES, "[]"),
					 upload(x, LIMIT_PAYLOAD_BYTES + 1, "{}"), upload(x, 0, ""), { .size = 2 } };
	send_refs(&x->c, 1, 1, &refs[0], 1);
	expect(&x->c, ERR_OK, NULL);
	send_refs(&x->c, 1, 2, &refs[1], 1);
	expect(&x->c, ERR_SCHEMA_MISMATCH, "object");
	send_refs(&x->c, 1, 3, &refs[2], 1);
	expect(&x->c, ERR_TOO_BIG, "schema validation, which is limited to 1048576 bytes (payload_max)");
	send_refs(&x->c, 1, 4, &refs[3], 1);
	expect(&x->c, ERR_SCHEMA_MISMATCH, NULL);
	send_refs(&x->c, 1, 5, &refs[4], 1);
	expect(&x->c, ERR_NOT_FOUND, NULL);
	send_refs(&x->c, 1, 6, refs, 2); /* an invalid one behind a valid one */
	expect(&x->c, ERR_UNSUPPORTED, "a frame of its own");
}

static void a_blob_that_cannot_be_read_is_refused(void **state)
{
	struct scene *x = *state;
	const struct blob_ref ref = upload(x, CHUNK + 100, "{\"b\": 0}");
	sim_fail_kind(x->w.sim, SIM_READ, 1, EIO, true);
	send_refs(&x->c, 1, 1, &ref, 1);
	expect(&x->c, ERR_UNAVAILABLE, "cannot read the payload's blob");
	sim_fail_none(x->w.sim);
	send_refs(&x->c, 1, 2, &ref, 1);
	expect(&x->c, ERR_OK, NULL);
	assert_int_equal(sim_flip(x->w.sim, 0, files_of(&x->w).last, ref.size - 6, 1), 0); /* still valid, but not what was sent */
	send_refs(&x->c, 1, 3, &ref, 1);
	expect(&x->c, ERR_DAMAGED, "different digest");
}

static void more_checks_than_slots_take_turns_and_clients_may_leave(void **state)
{
	struct scene *x = *state;
	struct client *clients = calloc(CLIENTS, sizeof *clients);
	const struct blob_ref refs[] = { upload(x, CHUNK + 1, "{}"), upload(x, CHUNK + 1, "[]") };
	assert_non_null(clients);
	for (uint32_t round = 0; round < 2; round++) {
		const uint32_t first = 10 + round * CLIENTS;
		for (uint32_t i = 0; i < CLIENTS; i++)
			client_open(&clients[i], &x->w, (uint8_t)(first + i));
		for (uint32_t i = 0; i < CLIENTS; i++)
			send_refs(&clients[i], first + i, 1, &refs[i % 2], 1);
		for (uint32_t i = 0; i < CLIENTS && round == 1; i++) /* those of the first round leave without their answer */
			expect(&clients[i], i % 2 ? ERR_SCHEMA_MISMATCH : ERR_OK, NULL);
		for (uint32_t i = 0; i < CLIENTS; i++)
			client_free(&clients[i]);
	}
	free(clients);
}

static void a_blob_is_not_read_for_a_principal_that_is_refused(void **state)
{
	struct scene *x = *state;
	const struct blob_ref ref = upload(x, 100, "{}");
	const uint32_t size = sizeof ref;
	const struct access_info rule = { .verbs = 1u << ACCESS_SUBMIT | 1u << ACCESS_CALL, .target = span_str("*"), .vnet = span_str("*"),
					  .deny = true };
	struct client ops, denied;
	struct buf head = { NULL, 0, 0 };
	char token[TOKEN_TEXT];
	make(&x->c, "ops", "*", true, token);
	hello_with(&ops, &x->w, 2, token, "");
	(void)client_expect(&ops, FRAME_WELCOME);
	make(&ops, "denied", "default", false, token);
	assert_int_equal(access_ask(&ops, VERB_RULE_ADD, "denied", rule)->code, ERR_OK);
	hello_with(&denied, &x->w, 3, token, "");
	(void)client_expect(&denied, FRAME_WELCOME);
	sim_fail_kind(x->w.sim, SIM_READ, 0, EIO, true);
	send_refs(&denied, 1, 1, &ref, 1);
	expect(&denied, ERR_PERMISSION, NULL);
	assert_false(sim_fault_fired(x->w.sim));
	struct msg call = { .kind = FRAME_CALL }; /* to an address that names no service on which the right could be checked */
	event_head_encode(&head, &(struct event_head){ .type = span_str("doc"), .payload = PAYLOAD_BLOB });
	call.call = (struct msg_call){ .first = 1, .session = 999, .entry = 1, .deadline_ms = 1000, .head = buf_span(&head),
				       .sizes = { &size, 1 } };
	client_send(&ops, &call, 0, span_of(&ref, size));
	assert_int_equal(client_expect(&ops, FRAME_ANSWER)->answer.items[0].code, ERR_NOT_DELIVERED);
	assert_false(sim_fault_fired(x->w.sim));
	send_refs(&ops, 2, 1, &ref, 1); /* a read would have been noticed */
	expect(&ops, ERR_UNAVAILABLE, "cannot read the payload's blob");
	assert_true(sim_fault_fired(x->w.sim));
	sim_fail_none(x->w.sim);
	buf_free(&head);
	client_free(&denied);
	client_free(&ops);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_blob_is_validated_to_its_last_byte_up_to_payload_max, setup, teardown),
		cmocka_unit_test_setup_teardown(a_blob_that_cannot_be_read_is_refused, setup, teardown),
		cmocka_unit_test_setup_teardown(more_checks_than_slots_take_turns_and_clients_may_leave, setup, teardown),
		cmocka_unit_test_setup_teardown(a_blob_is_not_read_for_a_principal_that_is_refused, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
