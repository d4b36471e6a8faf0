/* tools/bench/rabbit_connect.h: the setup that both RabbitMQ drivers share. */
#pragma once

#include <amqp.h>
#include <amqp_tcp_socket.h>

#include "wire/base/base.h"

enum { RABBIT_CHANNEL = 1 };

static inline amqp_connection_state_t rabbit_connect(int port)
{
	amqp_connection_state_t c = amqp_new_connection();
	ENSURE(amqp_socket_open(amqp_tcp_socket_new(c), "127.0.0.1", port) == 0);
	ENSURE(amqp_login(c, "/", 0, 131072, 0, AMQP_SASL_METHOD_PLAIN, "guest", "guest").reply_type == AMQP_RESPONSE_NORMAL);
	ENSURE(amqp_channel_open(c, RABBIT_CHANNEL) != NULL);
	return c;
}

/* Replaces a queue that a failed run has left. Returns the delivery mode for its messages. */
static inline uint8_t rabbit_create_queue(amqp_connection_state_t c, amqp_bytes_t queue, const char *kind)
{
	amqp_table_entry_t type = { amqp_cstring_bytes("x-queue-type"), { AMQP_FIELD_KIND_UTF8, { .bytes = amqp_cstring_bytes(kind) } } };
	ENSURE(amqp_queue_delete(c, RABBIT_CHANNEL, queue, false, false));
	ENSURE(amqp_queue_declare(c, RABBIT_CHANNEL, queue, false, true, false, false, (amqp_table_t){ 1, &type }));
	return strcmp(kind, "quorum") == 0 ? AMQP_DELIVERY_PERSISTENT : AMQP_DELIVERY_NONPERSISTENT;
}

static inline void rabbit_consume(amqp_connection_state_t c, amqp_bytes_t queue, uint16_t prefetch)
{
	ENSURE(amqp_basic_qos(c, RABBIT_CHANNEL, 0, prefetch, false));
	ENSURE(amqp_basic_consume(c, RABBIT_CHANNEL, queue, amqp_empty_bytes, false, false, false, amqp_empty_table));
}
