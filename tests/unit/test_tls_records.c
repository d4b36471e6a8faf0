/* tests/unit/test_tls_records.c: records that nobody sends who means well, sealed with the right keys as a stranger can who has begun a
 * handshake, and cut in every way on their way here. */
#include "tls_world.h"

#include "wire/tls/tls_impl.h"

#include <wolfssl/wolfcrypt/aes.h>

enum { HEADER = 5, TAG = 16, ALERT = 21, HANDSHAKE = 22, APPLICATION = 23 };

/* The next record of an open session as its key would seal it, with `type` in its header and just `inner` inside. */
static struct buf sealed(struct tls *from, uint8_t type, struct span inner)
{
	WOLFSSL *wolf = from->wolf;
	bool server = from->ctx->server;
	uint8_t nonce[12], tag[TAG], text[64], header[HEADER] = { type, 3, 3, 0, (uint8_t)(inner.len + TAG) };
	word64 number;
	Aes aes;
	struct buf out = { 0 };
	(void)wolfSSL_GetSequenceNumber(wolf, &number); /* it says whether that is 0 */
	memcpy(nonce, server ? wolfSSL_GetServerWriteIV(wolf) : wolfSSL_GetClientWriteIV(wolf), sizeof nonce);
	for (int i = 0; i < 8; i++)
		nonce[11 - i] ^= (uint8_t)(number >> (8 * i));
	assert_int_equal(wc_AesInit(&aes, NULL, INVALID_DEVID), 0);
	assert_int_equal(wc_AesGcmSetKey(&aes, server ? wolfSSL_GetServerWriteKey(wolf) : wolfSSL_GetClientWriteKey(wolf), 16), 0);
	assert_int_equal(wc_AesGcmEncrypt(&aes, text, inner.data, (word32)inner.len, nonce, sizeof nonce, tag, TAG, header, HEADER), 0);
	wc_AesFree(&aes);
	buf_append(&out, header, HEADER);
	buf_append(&out, text, inner.len);
	buf_append(&out, tag, TAG);
	return out;
}

static void open_pair(struct pair *p, struct tls_ctx *a, struct tls_ctx *b)
{
	begin(p, a, b, "localhost");
	assert_int_equal(wolfSSL_set_cipher_list(p->client->wolf, "TLS13-AES128-GCM-SHA256"), WOLFSSL_SUCCESS);
	talk(p, SIZE_MAX);
	assert_int_equal(tls_phase(p->server), TLS_OPEN);
	assert_int_equal(tls_phase(p->client), TLS_OPEN);
}

/* In a copy of its own, so that reading behind it is seen. */
static void feed(struct tls *to, struct span bytes, struct buf *got)
{
	uint8_t room[256], *copy = malloc(bytes.len + 1);
	memcpy(copy, bytes.data, bytes.len);
	tls_feed(to, span_of(copy, bytes.len));
	for (size_t n; (n = tls_read(to, room, sizeof room)) > 0;)
		buf_append(got, room, n);
	free(copy);
}

static void assert_refused(const struct tls *t)
{
	if (tls_phase(t) != TLS_FAILED || strcmp(tls_failure_text(t), "it sent an empty record") != 0)
		fail_msg("%d: %s", (int)tls_phase(t), tls_failure_text(t));
	assert_int_equal(tls_failure(t), ERR_MALFORMED);
}

/* Behind a good one, in two parts cut anywhere, and in single bytes. */
static void send_only_a_tag(uint8_t type)
{
	struct tls_ctx *a = context(true, &plain_server), *b = context(false, &plain_client);
	for (int side = 0; side < 2; side++) {
		size_t total = SIZE_MAX;
		for (size_t cut = 0; cut <= total; cut++) {
			struct pair p;
			struct buf got = { 0 };
			open_pair(&p, a, b);
			struct tls *from = side ? p.server : p.client, *to = side ? p.client : p.server;
			assert_true(tls_write(from, span_str("12345678")));
			struct buf empty = sealed(from, type, span_of("", 0)), *out = tls_out(from);
			buf_append(out, empty.data, empty.len);
			total = out->len;
			feed(to, span_of(out->data, cut), &got);
			for (size_t at = cut; at < total && tls_phase(to) == TLS_OPEN; at += cut ? total - cut : 1)
				feed(to, span_of(out->data + at, cut ? total - cut : 1), &got);
			assert_refused(to);
			assert_int_equal(got.len, 8);
			buf_free(&got);
			buf_free(&empty);
			end(&p);
		}
	}
	tls_ctx_unref(a);
	tls_ctx_unref(b);
}

static void a_record_with_nothing_but_its_tag_is_refused_however_it_arrives(void **state)
{
	(void)state;
	send_only_a_tag(APPLICATION);
	send_only_a_tag(ALERT);
	send_only_a_tag(HANDSHAKE);
}

/* Of a handshake, where nobody knows yet who it is; whatever the tag is worth. */
static void in_a_handshake_too_records_need_something_in_them(void **state)
{
	(void)state;
	struct tls_ctx *a = context(true, &plain_server), *b = context(false, &plain_client);
	for (unsigned size = 0; size <= TAG + 1; size++) {
		struct pair p;
		uint8_t none[1], record[HEADER + TAG + 1] = { APPLICATION, 3, 3, 0, (uint8_t)size };
		begin(&p, a, b, "localhost");
		assert_int_equal(tls_read(p.client, none, 1), 0);
		move(p.client, p.server, &p.at_server, SIZE_MAX);
		assert_int_equal(tls_phase(p.server), TLS_HANDSHAKE);
		feed(p.server, span_of(record, HEADER + size), &p.at_server);
		if (size <= TAG)
			assert_refused(p.server);
		else
			assert_string_not_equal(tls_failure_text(p.server), "it sent an empty record");
		assert_int_equal(tls_phase(p.server), TLS_FAILED);
		end(&p);
	}
	tls_ctx_unref(a);
	tls_ctx_unref(b);
}

/* The server's hello comes in records of the size of a tag, which are fine. The next such record is not. */
static void short_records_are_refused_once_the_hellos_are_over(void **state)
{
	(void)state;
	struct tls_ctx *a = context(true, &plain_server), *b = context(false, &plain_client);
	for (unsigned type = ALERT; type <= APPLICATION; type++) {
		struct pair p;
		uint8_t none[1];
		begin(&p, a, b, "localhost");
		assert_int_equal(tls_read(p.client, none, 1), 0);
		move(p.client, p.server, &p.at_server, SIZE_MAX);

		const uint8_t *hello = tls_out(p.server)->data;
		for (size_t at = 0, total = (size_t)hello[3] << 8 | hello[4]; at < total; at += TAG) {
			const uint8_t header[HEADER] = { HANDSHAKE, 3, 3, 0, (uint8_t)MIN_OF((size_t)TAG, total - at) };
			feed(p.client, span_of(header, HEADER), &p.at_client);
			feed(p.client, span_of(hello + HEADER + at, header[4]), &p.at_client);
		}
		assert_string_equal(tls_failure_text(p.client), "");

		const uint8_t record[HEADER + TAG] = { (uint8_t)type, 3, 3, 0, TAG };
		feed(p.client, span_of(record, sizeof record), &p.at_client);
		feed(p.server, span_of(record, sizeof record), &p.at_server);
		assert_refused(p.client);
		assert_refused(p.server);
		end(&p);
	}
	tls_ctx_unref(a);
	tls_ctx_unref(b);
}

/* A hello without a key share, which the server answers with a HelloRetryRequest. */
static void provoke_retry(struct pair *p)
{
	enum { RANDOM_AT = HEADER + 4 + 2 };
	uint8_t none[1];
	assert_int_equal(wolfSSL_NoKeyShares(p->client->wolf), WOLFSSL_SUCCESS);
	assert_int_equal(tls_read(p->client, none, 1), 0);
	move(p->client, p->server, &p->at_server, SIZE_MAX);
	assert_true(tls_out(p->server)->len > RANDOM_AT + 4);
	assert_memory_equal(tls_out(p->server)->data + RANDOM_AT, "\xcf\x21\xad\x74", 4);
}

/* What a server says of a first or second hello with these extensions, in records of so many bytes. */
static bool is_malformed(struct span extensions, size_t record, bool second)
{
	uint8_t hello[128] = { 1, 0, 0, (uint8_t)(43 + extensions.len), 3, 3, [40] = 2, 0x13, 1, 1, 0, 0, (uint8_t)extensions.len };
	struct tls_ctx *a = context(true, &plain_server), *b = context(false, &plain_client);
	struct buf got = { 0 };
	struct pair p;
	memcpy(hello + 47, extensions.data, extensions.len);
	begin(&p, a, b, "localhost");
	if (second)
		provoke_retry(&p);
	for (size_t at = 0, total = 47 + extensions.len; at < total; at += record) {
		const uint8_t header[HEADER] = { 22, 3, 3, 0, (uint8_t)MIN_OF(record, total - at) };
		feed(p.server, span_of(header, HEADER), &got);
		feed(p.server, span_of(hello + at, header[4]), &got);
	}
	bool malformed = p.server->verdict == SANITY_MSG_E; /* by the guard, and not by wolfSSL */
	assert_true(!malformed || strcmp(tls_failure_text(p.server), "its handshake is malformed") == 0);
	end(&p);
	tls_ctx_unref(a);
	tls_ctx_unref(b);
	return malformed;
}

static void the_lists_of_a_hello_are_checked_however_it_is_cut(void **state)
{
	static const uint8_t names[] = { 0, 16, 0, 6, 0, 4, 1, 'a', 1, 'b' }, long_name[] = { 0, 16, 0, 6, 0, 4, 1, 'a', 9, 'h' },
			     shares[] = { 0, 51, 0, 12, 0, 10, 0, 29, 0, 1, 7, 0, 23, 0, 1, 7 },
			     share_twice[] = { 0, 51, 0, 12, 0, 10, 0, 29, 0, 1, 7, 0, 29, 0, 1, 7 };
	(void)state;
	for (int second = 0; second < 2; second++)
		for (size_t record = 7; record < 128; record *= 3) {
			assert_false(is_malformed(span_of(names, sizeof names), record, second));
			assert_true(is_malformed(span_of(long_name, sizeof long_name), record, second));
			assert_false(is_malformed(span_of(shares, sizeof shares), record, second));
			assert_true(is_malformed(span_of(share_twice, sizeof share_twice), record, second));
		}
}

static void a_session_carries_any_amount_after_a_second_hello(void **state)
{
	static const uint8_t bytes[70000];
	(void)state;
	struct tls_ctx *a = context(true, &plain_server), *b = context(false, &plain_client);
	struct tls_ticket *ticket = NULL;
	for (int resumes = 0; resumes < 2; resumes++) {
		struct pair p;
		begin(&p, a, b, "localhost");
		if (ticket)
			tls_ticket_use(p.client, ticket);
		provoke_retry(&p);
		talk(&p, 100);
		assert_int_equal(tls_phase(p.server), TLS_OPEN);
		assert_int_equal(tls_resumed(p.server), resumes);

		assert_true(tls_write(p.server, span_of(bytes, sizeof bytes)) && tls_write(p.client, span_of(bytes, sizeof bytes)));
		talk(&p, SIZE_MAX);
		assert_int_equal(p.at_client.len, sizeof bytes);
		assert_int_equal(p.at_server.len, sizeof bytes);
		ticket = ticket ? ticket : tls_ticket_take(p.client);
		end(&p);
	}
	tls_ticket_free(ticket);
	tls_ctx_unref(a);
	tls_ctx_unref(b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_record_with_nothing_but_its_tag_is_refused_however_it_arrives),
		cmocka_unit_test(the_lists_of_a_hello_are_checked_however_it_is_cut),
		cmocka_unit_test(a_session_carries_any_amount_after_a_second_hello),
		cmocka_unit_test(in_a_handshake_too_records_need_something_in_them),
		cmocka_unit_test(short_records_are_refused_once_the_hellos_are_over),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
