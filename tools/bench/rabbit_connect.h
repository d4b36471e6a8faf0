/* tools/bench/rabbit_connect.h: the setup that both RabbitMQ drivers share. */
#pragma once

#include <amqp.h>
#include <amqp_ssl_socket.h>
#include <amqp_tcp_socket.h>

#include "wire/base/base.h"

enum { RABBIT_CHANNEL = 1, RABBIT_FRAME_MAX = 131072 };

static inline amqp_connection_state_t rabbit_connect(int port)
{
	amqp_connection_state_t c = amqp_new_connection();
	const char *ca_file = getenv("BENCH_TLS_CA");
	amqp_socket_t *socket = ca_file ? amqp_ssl_socket_new(c) : amqp_tcp_socket_new(c);

	if (ca_file)
		ENSURE(amqp_ssl_socket_set_cacert(socket, ca_file) == 0);
	ENSURE(amqp_socket_open(socket, "127.0.0.1", port) == 0);
	ENSURE(amqp_login(c, "/", 0, RABBIT_FRAME_MAX, 0, AMQP_SASL_METHOD_PLAIN, "guest", "guest").reply_type == AMQP_RESPONSE_NORMAL);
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
