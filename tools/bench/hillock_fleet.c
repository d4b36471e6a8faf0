/* tools/bench/hillock_fleet.c: peer_fleet.h on Hillock, without its client library. KIND is the retention of results in milliseconds.
 *
 * It sends the frames that the libraries send for a quick task: Start, Complete with a late acknowledgement, and a new credit. A task
 * counts as settled when its Complete is acknowledged. Like the other drivers, it trusts the server and reads only the fields it needs. */
#include "peer_fleet.h"

#include <err.h>
#include <sys/random.h>

#include "wire/msg/late_ack.h"
#include "wire/msg/later.h"

#define TYPE "fleet.v1.Task"
#define RESULT "a result of 16 B"

enum { ENTRY = 1, DEFAULT_PRIORITY = 4 };
enum field { CONFIRMS_RUNS = 1, DELIVER_EPOCH = 1, DELIVER_ITEMS = 5, REPORTED_ITEMS = 0 }; /* their positions in hillock.fbs */

static struct session {
	int fd;
	uint32_t unacknowledged;
	uint64_t producer, last_seq;
} *sessions; /* by client number */
static struct buf head, frames;
static struct msg message; /* large */
static uint64_t completed;

static void queue_frames(void)
{
	fleet_append(frames.data, frames.len);
	frames.len = 0;
}

static void send_message(int fd)
{
	msg_encode(&frames, &message, 1, NULL, 0);
	fleet_send(fd, frames.data, frames.len);
	frames.len = 0;
}

static void skip_reply(int fd, enum frame_kind expected)
{
	struct { uint32_t size; uint16_t kind, flags; uint32_t meta_size, correlation; } header;
	char body[FLEET_BUFFER_BYTES];

	fleet_receive(fd, &header, sizeof header);
	ENSURE(header.kind == expected && header.size <= sizeof body);
	fleet_receive(fd, body, header.size);
}

/* The broker creates the queue when it is first used. */
void peer_create_queue(void)
{
	const struct task_head fields = { .type = span_str(TYPE), .priority = DEFAULT_PRIORITY,
					  .retention_ms = strtoull(fleet.kind, NULL, 10) };

	task_head_encode(&head, &fields);
	sessions = calloc(fleet.producers + fleet.workers, sizeof *sessions);
	ENSURE(sessions != NULL);
}

int peer_connect(const struct client *client)
{
	struct session *s = &sessions[client->number];

	s->fd = fleet_connect();
	message.kind = FRAME_HELLO;
	message.hello = (struct msg_hello){ .versions = { 1 }, .version_count = 1, .client = span_str("fleet"),
					    .features = FEATURES | FEATURE_START_FIRST };
	ENSURE(getrandom(message.hello.session, sizeof message.hello.session, 0) > 0);
	ENSURE(getrandom(&s->producer, sizeof s->producer, 0) > 0);
	send_message(s->fd);
	skip_reply(s->fd, FRAME_WELCOME);
	if (!client->is_worker)
		return s->fd;

	memset(&message, 0, sizeof message);
	message.kind = FRAME_SERVE;
	message.serve.entries[0] = (struct wire_entry){ .id = ENTRY, .service = span_str(TYPE), .credit = 1 };
	message.serve.count = 1;
	send_message(s->fd);
	skip_reply(s->fd, FRAME_REPLY);
	return s->fd;
}

void peer_submit(const struct client *producer, const char *payload)
{
	struct session *s = &sessions[producer->number];
	const uint64_t seq = ++s->last_seq;
	const uint32_t size = FLEET_PAYLOAD_BYTES;
	const struct span bytes = span_of(payload, size);
	const struct msg_submit submit = { .producer = s->producer, .first_seq = seq, .resolved_below = seq, .confirm = CONFIRM_DURABLE,
					   .head = buf_span(&head), .sizes = { &size, 1 } };

	msg_encode_submit(&frames, &submit, &bytes, 1);
	queue_frames();
}

static uint32_t u32_at(const uint8_t *at)
{
	uint32_t value;

	memcpy(&value, at, sizeof value);
	return value;
}

static const uint8_t *field_of(const struct frame *frame, enum field field)
{
	const uint8_t *table = frame->meta.data + u32_at(frame->meta.data), *vtable = table - (int32_t)u32_at(table);
	uint16_t offset;

	memcpy(&offset, vtable + sizeof offset * (2 + field), sizeof offset); /* two sizes come first */
	ENSURE(offset != 0);
	return table + offset;
}

static const void *vector_of(const struct frame *frame, enum field field, uint32_t *count)
{
	const uint8_t *at = field_of(frame, field), *vector = at + u32_at(at);

	*count = u32_at(vector);
	return vector + sizeof *count;
}

static void take_confirm(const struct client *producer, const struct frame *frame)
{
	uint32_t count;
	const struct confirm_run *run = vector_of(frame, CONFIRMS_RUNS, &count);

	ENSURE(count == 1 && run->code == ERR_OK && run->level == CONFIRM_DURABLE);
	fleet_confirmed(producer);
}

/* No further task will carry them, and a PING ends their delay. */
static void request_acknowledgements(void)
{
	message.kind = FRAME_PING;
	for (uint32_t i = fleet.producers; i < fleet.producers + fleet.workers; i++)
		if (sessions[i].unacknowledged > 0)
			send_message(sessions[i].fd);
}

static void take_task(const struct client *worker, const struct frame *frame)
{
	uint32_t count;
	const struct deliver_item *item = vector_of(frame, DELIVER_ITEMS, &count);

	ENSURE(count == 1);
	fleet_delivered((const char *)frame->payload.data, item->size);
	const bool is_last = ++completed == fleet.count;
	if (is_last)
		request_acknowledgements();

	const struct task_ref ref = { item->task, item->attempt, u32_at(field_of(frame, DELIVER_EPOCH)) };
	const struct span result = span_str(RESULT);
	const struct report_item reports[] = {
		{ .ref = ref, .verb = REPORT_START },
		{ .ref = ref, .verb = REPORT_COMPLETE, .size = (uint32_t)result.len, .flags = is_last ? 0 : REPORT_FLAG_LATE_ACK },
	};
	msg_encode_report(&frames, &(struct msg_report){ .items = reports, .count = COUNT_OF(reports) }, &result, 1);
	msg_encode_credit(&frames, &(struct msg_credit){ &(struct credit_item){ ENTRY, 1 }, 1 });
	queue_frames();
	sessions[worker->number].unacknowledged++;
}

static void take_acknowledgements(const struct client *worker, const struct frame *frame)
{
	uint32_t count;
	const struct reported_item *items = vector_of(frame, REPORTED_ITEMS, &count);

	for (uint32_t i = 0; i < count; i++) {
		ENSURE(items[i].verb == REPORT_COMPLETE && items[i].code == ERR_OK);
		fleet_settled();
	}
	sessions[worker->number].unacknowledged -= count;
}

static void answer_ping(const struct frame *frame)
{
	char text[128];

	ENSURE(msg_decode(frame, &message, text) == ERR_OK);
	message.kind = FRAME_PONG;
	msg_encode(&frames, &message, frame->correlation, NULL, 0);
	queue_frames();
}

static void give_up(const struct frame *frame)
{
	char text[128];

	if (frame->kind == FRAME_GOODBYE && msg_decode(frame, &message, text) == ERR_OK)
		errx(1, "the broker has ended a session: %.*s", (int)message.goodbye.text.len, (const char *)message.goodbye.text.data);
	errx(1, "unexpected frame of kind %u", (unsigned)frame->kind);
}

size_t peer_receive(struct client *client, const char *in, size_t len)
{
	struct frame frame;
	size_t used, need;
	char text[128];

	const enum err e = frame_decode(span_of(in, len), LIMIT_FRAME_BYTES, &frame, &used, &need, text);
	if (e == ERR_AGAIN)
		return 0;
	ENSURE(e == ERR_OK);

	if (frame.kind == FRAME_CONFIRMS)
		take_confirm(client, &frame);
	else if (frame.kind == FRAME_DELIVER)
		take_task(client, &frame);
	else if (frame.kind == FRAME_REPORTED)
		take_acknowledgements(client, &frame);
	else if (frame.kind == FRAME_PING)
		answer_ping(&frame);
	else if (frame.kind != FRAME_PONG)
		give_up(&frame);
	return used;
}

/* The empty queue stays. Without a GOODBYE the sessions would stay too, into the next run. */
void peer_delete_queue(void)
{
	message.kind = FRAME_GOODBYE;
	message.goodbye = (struct msg_goodbye){ 0 };
	for (uint32_t i = 0; i < fleet.producers + fleet.workers; i++)
		send_message(sessions[i].fd);
}
