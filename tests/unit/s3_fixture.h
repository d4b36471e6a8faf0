/* tests/unit/s3_fixture.h: the server, credentials and backend that each test of test_blob_s3.c starts with. */
#pragma once

#include "s3_world.h"

enum { PART = 512 << 10, PARTS_IN_MEMORY = 3, HANG_MS = 300, PAUSE_MS = 1000 };
#define SECRET "secret+/of_the_test"
#define DIGITS(x) #x
#define TEXT_OF(x) DIGITS(x)

static struct s3_server server;
static char dir[64], keys_path[96], endpoint[64];

static void write_keys(const char *id, const char *secret, const char *token)
{
	FILE *f = fopen(keys_path, "w");
	assert_non_null(f);
	(void)fprintf(f, "[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", id, secret);
	if (token)
		(void)fprintf(f, "aws_session_token = %s\n", token);
	assert_int_equal(fclose(f), 0);
}

static struct blob_s3_config config_of(void)
{
	return (struct blob_s3_config){ .endpoint = endpoint, .region = "test-region-1", .bucket = "bucket", .prefix = "blobs & more/",
					.credentials = keys_path, .stall_ms = 60000, .tries = 2, .retry_ms = 20, .part_bytes = PART,
					.memory_bytes = PARTS_IN_MEMORY * PART };
}

static uint64_t store; /* whose blobs these are */

static void attach(struct blob_world *world, const struct blob_s3_config *config)
{
	char text[256] = "";
	if (blob_s3_open(world->io, config, &world->b, text) != 0 || blob_s3_start(world->b, store, text) != 0)
		fail_msg("%s", text);
}

static struct blob_world *world_of(const struct blob_s3_config *config)
{
	char text[256] = "";
	struct blob_world *world = calloc(1, sizeof *world);
	struct io_os_config io = { .dir = dir, .conns_max = 2, .recv_buffers = 16, .recv_buffer_bytes = 1024 };
	assert_non_null(world);
	assert_int_equal(io_os_open(&io, &world->io, text), 0);
	world->part = PART;
	world->number = 7ull << 32;
	if (config)
		attach(world, config);
	return world;
}

static void forget_world(struct blob_world *world)
{
	if (world->b)
		world->b->v->free(world->b);
	world->io->v->free(world->io);
	free(world);
}

static int setup(void **state)
{
	struct blob_s3_config config = config_of();
	write_keys("AKTEST", SECRET, NULL);
	store = 0xabcd;
	tell(&server, "reset", "");
	tell(&server, "keys", "{\"id\": \"AKTEST\", \"secret\": \"" SECRET "\", \"token\": \"\"}");
	*state = world_of(&config);
	return 0;
}

static int teardown(void **state)
{
	forget_world(*state);
	return 0;
}
