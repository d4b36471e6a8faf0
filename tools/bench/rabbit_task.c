/* tools/bench/rabbit_task.c: the work of `hillock bench task` on a quorum queue of RabbitMQ on loopback, by librabbitmq.
 *
 *	rabbit_task PORT COUNT WINDOW        prints tasks a second, from the first publish until the last is confirmed and acknowledged */
#include <amqp.h>
#include <amqp_tcp_socket.h>
#include <pthread.h>
#include <time.h>

#include "wire/base/base.h"

static uint64_t count, window;

static amqp_connection_state_t join(int port)
{
	amqp_connection_state_t c = amqp_new_connection();
	ENSURE(amqp_socket_open(amqp_tcp_socket_new(c), "127.0.0.1", port) == 0);
	ENSURE(amqp_login(c, "/", 0, 131072, 0, AMQP_SASL_METHOD_PLAIN, "guest", "guest").reply_type == AMQP_RESPONSE_NORMAL);
	ENSURE(amqp_channel_open(c, 1) != NULL);
	return c;
}

static void *work(void *c)
{
	for (uint64_t done = 1; done <= count; done++) {
		amqp_envelope_t task;
		amqp_maybe_release_buffers(c);
		ENSURE(amqp_consume_message(c, &task, NULL, 0).reply_type == AMQP_RESPONSE_NORMAL);
		if (done % (window / 8 + 1) == 0 || done == count) /* many at once, which it is best at */
			ENSURE(amqp_basic_ack(c, 1, task.delivery_tag, true) == 0);
		amqp_destroy_envelope(&task);
	}
	return NULL;
}

static void produce(amqp_connection_state_t c, amqp_bytes_t queue)
{
	static char payload[128];
	const amqp_basic_properties_t durable = { ._flags = AMQP_BASIC_DELIVERY_MODE_FLAG, .delivery_mode = AMQP_DELIVERY_PERSISTENT };
	for (uint64_t sent = 0, confirmed = 0; confirmed < count;) {
		amqp_frame_t frame;
		for (; sent < count && sent - confirmed < window; sent++)
			ENSURE(amqp_basic_publish(c, 1, amqp_empty_bytes, queue, false, false, &durable, (amqp_bytes_t){ sizeof payload, payload }) == 0);
		amqp_maybe_release_buffers(c);
		ENSURE(amqp_simple_wait_frame(c, &frame) == 0 && frame.payload.method.id == AMQP_BASIC_ACK_METHOD);
		confirmed = MAX_OF(confirmed, ((const amqp_basic_ack_t *)frame.payload.method.decoded)->delivery_tag);
	}
}

static double seconds(void)
{
	struct timespec t;
	ENSURE(clock_gettime(CLOCK_MONOTONIC, &t) == 0);
	return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

int main(int argc, char **argv)
{
	const amqp_bytes_t queue = amqp_cstring_bytes("tasks");
	amqp_table_entry_t quorum = { amqp_cstring_bytes("x-queue-type"), { AMQP_FIELD_KIND_UTF8, { .bytes = amqp_cstring_bytes("quorum") } } };
	pthread_t thread;
	ENSURE(argc == 4);
	int port = (int)strtol(argv[1], NULL, 10);
	count = strtoull(argv[2], NULL, 10);
	window = strtoull(argv[3], NULL, 10);
	amqp_connection_state_t producer = join(port), worker = join(port);
	ENSURE(amqp_queue_declare(producer, 1, queue, false, true, false, false, (amqp_table_t){ 1, &quorum }) &&
			amqp_confirm_select(producer, 1));
	ENSURE(amqp_basic_qos(worker, 1, 0, (uint16_t)window, false));
	ENSURE(amqp_basic_consume(worker, 1, queue, amqp_empty_bytes, false, false, false, amqp_empty_table));
	double began = seconds();
	ENSURE(pthread_create(&thread, NULL, work, worker) == 0);
	produce(producer, queue);
	ENSURE(pthread_join(thread, NULL) == 0);
	(void)printf("%.0f\n", (double)count / (seconds() - began));
	return !amqp_queue_delete(producer, 1, queue, false, false);
}
