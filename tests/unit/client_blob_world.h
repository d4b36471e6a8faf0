/* tests/unit/client_blob_world.h: a scripted broker that has blobs, for the tests of the client library. */
#pragma once

#define HLK_PUBLIC_NAMES
#include "clientlib/hillock.h"

#include "client_world.h"
#include "wire/base/sha256.h"

enum { ABOVE = 1000, CHUNK = 64 << 10, BIG = 300000 };

struct told { uint32_t count; int code; char text[512]; struct hlk_blob blob; bool known; size_t size; uint8_t first; };

static inline void on_done(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct told *told = ctx;
	(void)c;
	told->count++;
	told->code = done->code;
	told->blob = done->blob;
	told->known = done->known;
	told->size = done->size;
	told->first = done->size ? *(const uint8_t *)done->data : 0;
	(void)snprintf(told->text, sizeof told->text, "%s", done->text);
}

static inline void welcome_blobs(struct broker *b, struct hlk *c, bool resumed)
{
	hear(b, c, FRAME_HELLO);
	const struct msg msg = { .kind = FRAME_WELCOME, .welcome = { .version = 1, .epoch = 1, .resumed = resumed, .heartbeat_ms = 60000,
		.payload_max = 100000, .frame_payload_max = 1 << 20, .window_max = 4096, .blob_above = ABOVE, .blob_chunk = CHUNK,
		.blob_max = 1 << 30 } };
	say(b, &msg, 0, NULL);
	UNTIL(c, hlk_connected(c));
}

static inline uint8_t *content(size_t size)
{
	uint8_t *out = malloc(size + 1);
	assert_non_null(out);
	for (size_t i = 0; i < size; i++)
		out[i] = (uint8_t)(i * 131 + (i >> 9));
	return out;
}

static inline struct hlk_blob name_of(const void *data, size_t size)
{
	struct hlk_blob blob;
	const struct hlk_blob_source source = { .data = data, .size = size };
	assert_int_equal(hlk_blob_name(&source, &blob, NULL), HLK_OK);
	return blob;
}
