/* tools/bench/rabbit_fleet.c: peer_fleet.h on RabbitMQ, with publisher confirms and a prefetch of 1. KIND is quorum, or classic with
 * messages that are not persistent. An acknowledgement gets no answer, so a task counts as settled when it is sent.
 *
 * librabbitmq creates the queue and encodes the methods. The framing is done here, because the library makes a system call for each frame,
 * and keeps its TLS sessions to itself. */
#include <arpa/inet.h>

#include "peer_fleet.h"
#include "rabbit_connect.h"

enum { FRAME_HEADER = 7, METHOD_ID = 4, CONTENT_HEADER = 12, ENCODED_MAX = 64 };

static amqp_connection_state_t control;
static amqp_bytes_t queue;
static amqp_pool_t pool;
static amqp_basic_properties_t properties = { ._flags = AMQP_BASIC_DELIVERY_MODE_FLAG };

static uint32_t read_u32(const char *in)
{
	uint32_t value;

	memcpy(&value, in, sizeof value);
	return ntohl(value);
}

static void append_frame(uint8_t type, uint8_t channel, const void *body, size_t len)
{
	const uint8_t header[FRAME_HEADER] = { type, 0, channel, 0, 0, (uint8_t)(len >> 8), (uint8_t)len }, end = AMQP_FRAME_END;

	fleet_append(header, sizeof header);
	fleet_append(body, len);
	fleet_append(&end, 1);
}

static void append_method(amqp_method_number_t id, void *arguments)
{
	struct { uint32_t id; char arguments[ENCODED_MAX]; } method = { .id = htonl(id) };
	const int len = amqp_encode_method(id, arguments, (amqp_bytes_t){ ENCODED_MAX, method.arguments });
	const bool is_of_connection = id >> 16 == AMQP_CONNECTION_CLASS;

	ENSURE(len >= 0);
	append_frame(AMQP_FRAME_METHOD, is_of_connection ? 0 : RABBIT_CHANNEL, &method, METHOD_ID + (size_t)len);
}

void peer_create_queue(void)
{
	init_amqp_pool(&pool, FLEET_BUFFER_BYTES);
	queue = amqp_cstring_bytes("fleet");
	control = rabbit_connect(fleet.port);
	properties.delivery_mode = rabbit_create_queue(control, queue, fleet.kind);
}

/* Sends the output, and reads the method that answers it. */
static void expect(int fd, amqp_method_number_t id)
{
	char header[FRAME_HEADER], body[FLEET_BUFFER_BYTES];

	fleet_flush(fd);
	fleet_receive(fd, header, sizeof header);
	const size_t size_with_end = (size_t)read_u32(header + 3) + 1;
	ENSURE(size_with_end > METHOD_ID && size_with_end <= sizeof body);
	fleet_receive(fd, body, size_with_end);
	ENSURE(read_u32(body) == id);
}

static void log_in(int fd)
{
	static char credentials[] = "\0guest\0guest";
	amqp_connection_start_ok_t start = { .mechanism = amqp_cstring_bytes("PLAIN"), .response = { sizeof credentials - 1, credentials },
					     .locale = amqp_cstring_bytes("en_US") };

	fleet_append("AMQP\0\0\x09\x01", 8);
	expect(fd, AMQP_CONNECTION_START_METHOD);
	append_method(AMQP_CONNECTION_START_OK_METHOD, &start);
	expect(fd, AMQP_CONNECTION_TUNE_METHOD);

	append_method(AMQP_CONNECTION_TUNE_OK_METHOD, &(amqp_connection_tune_ok_t){ RABBIT_CHANNEL, RABBIT_FRAME_MAX, 0 });
	append_method(AMQP_CONNECTION_OPEN_METHOD, &(amqp_connection_open_t){ .virtual_host = amqp_cstring_bytes("/") });
	expect(fd, AMQP_CONNECTION_OPEN_OK_METHOD);
	append_method(AMQP_CHANNEL_OPEN_METHOD, &(amqp_channel_open_t){ 0 });
	expect(fd, AMQP_CHANNEL_OPEN_OK_METHOD);
}

int peer_connect(const struct client *client)
{
	const int fd = fleet_connect();

	log_in(fd);
	if (client->is_worker) {
		append_method(AMQP_BASIC_QOS_METHOD, &(amqp_basic_qos_t){ .prefetch_count = 1 });
		expect(fd, AMQP_BASIC_QOS_OK_METHOD);
		append_method(AMQP_BASIC_CONSUME_METHOD, &(amqp_basic_consume_t){ .queue = queue });
		expect(fd, AMQP_BASIC_CONSUME_OK_METHOD);
	} else {
		append_method(AMQP_CONFIRM_SELECT_METHOD, &(amqp_confirm_select_t){ 0 });
		expect(fd, AMQP_CONFIRM_SELECT_OK_METHOD);
	}
	return fd;
}

void peer_submit(const struct client *producer, const char *payload)
{
	uint8_t header[CONTENT_HEADER + ENCODED_MAX] = { [1] = AMQP_BASIC_CLASS, [CONTENT_HEADER - 1] = FLEET_PAYLOAD_BYTES };
	const int len = amqp_encode_properties(AMQP_BASIC_CLASS, &properties, (amqp_bytes_t){ ENCODED_MAX, header + CONTENT_HEADER });

	(void)producer;
	ENSURE(len >= 0);
	append_method(AMQP_BASIC_PUBLISH_METHOD, &(amqp_basic_publish_t){ .routing_key = queue });
	append_frame(AMQP_FRAME_HEADER, RABBIT_CHANNEL, header, CONTENT_HEADER + (size_t)len);
	append_frame(AMQP_FRAME_BODY, RABBIT_CHANNEL, payload, FLEET_PAYLOAD_BYTES);
}

static void receive_method(struct client *client, const char *body, size_t size)
{
	const amqp_bytes_t arguments = { size - METHOD_ID, (void *)(uintptr_t)(body + METHOD_ID) }; /* the library only reads them */
	void *deliver;

	ENSURE(size >= METHOD_ID && read_u32(body) == (client->is_worker ? AMQP_BASIC_DELIVER_METHOD : AMQP_BASIC_ACK_METHOD));
	if (!client->is_worker) {
		fleet_confirmed(client);
		return;
	}
	ENSURE(amqp_decode_method(AMQP_BASIC_DELIVER_METHOD, &pool, arguments, &deliver) == 0);
	client->delivery_tag = ((const amqp_basic_deliver_t *)deliver)->delivery_tag;
	recycle_amqp_pool(&pool);
}

size_t peer_receive(struct client *client, const char *in, size_t len)
{
	const size_t size = len < FRAME_HEADER ? 0 : read_u32(in + 3);

	if (len < FRAME_HEADER + size + 1)
		return 0;
	if (in[0] == AMQP_FRAME_METHOD) {
		receive_method(client, in + FRAME_HEADER, size);
	} else if (in[0] == AMQP_FRAME_BODY) {
		fleet_delivered(in + FRAME_HEADER, size);
		append_method(AMQP_BASIC_ACK_METHOD, &(amqp_basic_ack_t){ .delivery_tag = client->delivery_tag });
		fleet_settled();
	}
	return FRAME_HEADER + size + 1;
}

void peer_delete_queue(void)
{
	ENSURE(amqp_queue_delete(control, RABBIT_CHANNEL, queue, false, false));
}
