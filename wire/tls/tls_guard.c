/* wire/tls/tls_guard.c: what a stranger can send and older versions of wolfSSL do not bear is refused before they see it.
 *
 * 1. An encrypted record has a byte at least, which says what kind it is, and its tag (CVE-2024-0901). wolfSSL also decrypts a
 *    record whose header calls it an alert or a handshake message.
 * 2. The names in the ALPN list of a client's hello end where the list does (CVE-2026-3547).
 * 3. A client's hello has one key share for a group, and few (CVE-2025-11936).
 * 4. A client sends at most HANDSHAKE_MAX bytes in its handshake.
 * 5. A client that gets a HelloRetryRequest sends a second hello, which is checked like the first. */
#include "tls_impl.h"

enum { HANDSHAKE = 22, APPLICATION_DATA = 23, TAG_BYTES = 16, HELLO = 1, HELLO_MAX = 1 << 15, ALPN = 16, KEY_SHARE = 51, SHARES_MAX = 16 };
enum { ALERT = 21, ALERT_BYTES = 2, SUPPORTED_GROUPS = 10, HANDSHAKE_MAX = 64 << 10 };

/* These take from the front of `in`. Where it is too short, they leave it empty and *good false. */
static struct span bytes(struct span *in, size_t count, bool *good)
{
	struct span taken = span_sub(*in, 0, MIN_OF(count, in->len));
	*good = *good && taken.len == count;
	*in = span_sub(*in, taken.len, in->len - taken.len);
	return taken;
}

static size_t number(struct span *in, size_t width, bool *good)
{
	struct span digits = bytes(in, width, good);
	size_t value = 0;
	for (size_t i = 0; i < digits.len; i++)
		value = value << 8 | digits.data[i];
	return value;
}

static struct span vector(struct span *in, size_t width, bool *good) { return bytes(in, number(in, width, good), good); }

static bool offers_our_group(struct span extension)
{
	static const size_t ours[] = TLS_GROUPS;
	bool good = true;
	for (struct span list = vector(&extension, 2, &good); list.len > 0;) {
		const size_t group = number(&list, 2, &good);
		for (size_t i = 0; i < COUNT_OF(ours); i++)
			if (group == ours[i])
				return true;
	}
	return false;
}

static bool hello_good(struct tls *t, struct span in)
{
	size_t groups[SHARES_MAX], count = 0;
	bool good = true;
	(void)bytes(&in, 2 + 32, &good); /* version and random; then session, suites and compression */
	(void)vector(&in, 1, &good);
	(void)vector(&in, 2, &good);
	(void)vector(&in, 1, &good);
	for (struct span all = in.len > 0 ? vector(&in, 2, &good) : in; good && all.len > 0;) {
		size_t kind = number(&all, 2, &good);
		struct span body = vector(&all, 2, &good);
		if (kind == SUPPORTED_GROUPS)
			t->lacks_group = !offers_our_group(body);
		if (kind != ALPN && kind != KEY_SHARE)
			continue;
		struct span list = vector(&body, 2, &good);
		good = good && body.len == 0;
		while (good && kind == ALPN && list.len > 0)
			if (vector(&list, 1, &good).len == 0)
				return false;
		for (; good && list.len > 0; count++) {
			if (count == SHARES_MAX)
				return false;
			groups[count] = number(&list, 2, &good);
			(void)vector(&list, 2, &good);
			for (size_t i = 0; i < count; i++)
				good = good && groups[i] != groups[count];
		}
	}
	return good;
}

/* A message may come in many records. It is judged when its last byte is here, before wolfSSL has that. */
static bool messages_good(struct tls *t, struct span more)
{
	struct buf *kept = &t->client_hello;
	buf_append(kept, more.data, more.len);
	struct span in = buf_span(kept);
	bool whole = true;
	size_t kind = number(&in, 1, &whole);
	struct span body = vector(&in, 3, &whole);
	if (!whole)
		return kept->len <= HELLO_MAX;
	bool good = kind == HELLO && in.len == 0 && hello_good(t, body); /* a client says nothing else in the clear */
	buf_free(kept);
	return good;
}

/* Only two kinds of records can be short, because they are not encrypted: an alert in the handshake, and a piece of a hello. */
static bool is_empty_record(const struct tls *t, uint8_t type, size_t size)
{
	const bool is_clear_alert = t->phase == TLS_HANDSHAKE && size == ALERT_BYTES;
	const bool is_sealed = type == APPLICATION_DATA || (type == ALERT && !is_clear_alert) || (type == HANDSHAKE && t->hello_seen);
	return is_sealed && size <= TAG_BYTES;
}

int tls_guard(struct tls *t, struct span in)
{
	struct tls_records *r = &t->records;
	if (t->phase == TLS_HANDSHAKE && t->ctx->server)
		t->handshake_bytes += in.len;
	if (t->handshake_bytes > HANDSHAKE_MAX)
		return HANDSHAKE_SIZE_ERROR;
	while (in.len > 0) {
		size_t part = MIN_OF(in.len, r->left > 0 ? r->left : sizeof r->header - r->have);
		if (r->left > 0) {
			r->left -= part;
			r->last_byte = in.data[part - 1];
			if (r->header[0] == HANDSHAKE && t->ctx->server && !messages_good(t, span_of(in.data, part)))
				return SANITY_MSG_E;
		} else {
			memcpy(r->header + r->have, in.data, part);
			r->have += part;
		}
		in = span_sub(in, part, in.len - part);
		if (r->have < sizeof r->header)
			continue;
		r->have = 0;
		r->left = (size_t)r->header[3] << 8 | r->header[4];
		if (is_empty_record(t, r->header[0], r->left))
			return SANITY_CIPHER_E;
	}
	return 0;
}

/* OpenSSL refuses a certificate before it has its own keys, and so sends that alert in the clear. wolfSSL calls it a malformed record. */
int tls_clear_alert(const struct tls *t)
{
	const struct tls_records *r = &t->records;
	const bool is_alert = r->have == 0 && r->header[0] == ALERT && r->header[3] == 0 && r->header[4] == ALERT_BYTES;
	if (t->phase != TLS_HANDSHAKE || !is_alert || t->in.len < r->left)
		return -1;
	return r->left > 0 ? t->in.data[r->left - 1] : r->last_byte;
}
