/* tools/gateway/api/intake.c: see intake.h. */
#include "intake.h"

#include "lease.h"

enum { TURN_TASKS = 8 }; /* the library downloads so many blobs at once */

static uint64_t bytes_wanted(const struct intake *x)
{
	return (uint64_t)MIN_OF(MAX_OF(x->polls, 1u), (uint32_t)TURN_TASKS) * LIMIT_PAYLOAD_BYTES;
}

static void turn_begin(struct intake *x)
{
	x->has_turn = true;
	hlk_pause_reading(x->client->hlk, false);
	x->client->changed(x->client);
}

static void on_granted(struct outgoing *memory) { turn_begin(CONTAINER_OF(memory, struct intake, memory)); }

static bool awaits_reply(const struct intake *x) { return lease_report_is_awaited(x->client->g, x->client->hlk); }

static void on_large_frame(void *ctx)
{
	struct intake *x = ctx;
	struct source *source = x->client->source;
	if (x->has_turn || intake_is_paused(x))
		return;

	if (outgoing_has_room(source))
		outgoing_set(&x->memory, source, bytes_wanted(x));

	if (x->memory.bytes > 0 || awaits_reply(x)) {
		turn_begin(x);
	} else {
		outgoing_await(&x->memory, source, bytes_wanted(x));
		hlk_pause_reading(x->client->hlk, true);
	}
}

void intake_open(struct intake *x, struct client *client)
{
	*x = (struct intake){ .client = client, .memory.granted = on_granted };
	deputy_watch_frames(client->hlk, LARGE_TASK_BYTES, on_large_frame, x);
}

void intake_close(struct intake *x)
{
	deputy_watch_frames(x->client->hlk, 0, NULL, NULL);
	outgoing_end(&x->memory);
}

uint32_t intake_credit(struct intake *x, uint32_t polls)
{
	struct source *source = x->client->source;
	x->polls = polls;

	/* A small task in front of the large frame reaches its poll only after the pause has begun. */
	if (intake_is_paused(x) && awaits_reply(x)) {
		outgoing_end(&x->memory);
		turn_begin(x);
	}

	if (x->has_turn && !deputy_is_receiving(x->client->hlk) && !awaits_reply(x)) {
		x->has_turn = false;
		outgoing_end(&x->memory);
	}
	if (!x->has_turn)
		return polls;

	client_await_input(x->client);
	if (x->memory.bytes == 0 && polls > 0 && outgoing_has_room(source))
		outgoing_set(&x->memory, source, bytes_wanted(x));
	return x->memory.bytes > 0 ? polls : 0;
}

void intake_spend(struct intake *x, size_t bytes)
{
	if (x->memory.bytes > 0)
		outgoing_set(&x->memory, x->memory.source, x->memory.bytes - MIN_OF(x->memory.bytes, (uint64_t)bytes));
}
