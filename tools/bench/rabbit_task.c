/* tools/bench/rabbit_task.c: peer_task.h on RabbitMQ, by librabbitmq. KIND: quorum, or classic, with messages that are not persistent.
 * A task counts as settled when the worker has it: acknowledgements get no answer. */
#include <amqp.h>
#include <amqp_tcp_socket.h>

#include "peer_task.h"

static amqp_connection_state_t producer, worker;
static amqp_bytes_t queue;
static amqp_basic_properties_t properties = { ._flags = AMQP_BASIC_DELIVERY_MODE_FLAG };
static uint64_t confirmed;

static amqp_connection_state_t join(void)
{
	amqp_connection_state_t c = amqp_new_connection();
	ENSURE(amqp_socket_open(amqp_tcp_socket_new(c), "127.0.0.1", plan.port) == 0);
	ENSURE(amqp_login(c, "/", 0, 131072, 0, AMQP_SASL_METHOD_PLAIN, "guest", "guest").reply_type == AMQP_RESPONSE_NORMAL);
	ENSURE(amqp_channel_open(c, 1) != NULL);
	return c;
}

void peer_open(void)
{
	amqp_table_entry_t kind = { amqp_cstring_bytes("x-queue-type"), { AMQP_FIELD_KIND_UTF8, { .bytes = amqp_cstring_bytes(plan.kind) } } };
	properties.delivery_mode = strcmp(plan.kind, "quorum") == 0 ? AMQP_DELIVERY_PERSISTENT : AMQP_DELIVERY_NONPERSISTENT;
	queue = amqp_cstring_bytes("tasks");
	producer = join();
	worker = join();
	ENSURE(amqp_queue_declare(producer, 1, queue, false, true, false, false, (amqp_table_t){ 1, &kind }) && amqp_confirm_select(producer, 1));
	ENSURE(amqp_basic_qos(worker, 1, 0, (uint16_t)plan.window, false));
	ENSURE(amqp_basic_consume(worker, 1, queue, amqp_empty_bytes, false, false, false, amqp_empty_table));
}

void peer_put(char *payload)
{
	ENSURE(amqp_basic_publish(producer, 1, amqp_empty_bytes, queue, false, false, &properties, (amqp_bytes_t){ plan.size, payload }) == 0);
}

void peer_flush(void) {}

uint64_t peer_confirmed(void)
{
	amqp_frame_t frame;
	amqp_maybe_release_buffers(producer);
	ENSURE(amqp_simple_wait_frame(producer, &frame) == 0 && frame.payload.method.id == AMQP_BASIC_ACK_METHOD);
	confirmed = MAX_OF(confirmed, ((const amqp_basic_ack_t *)frame.payload.method.decoded)->delivery_tag);
	return confirmed;
}

void peer_work(void)
{
	for (uint64_t done = 1; done <= plan.count; done++) {
		amqp_envelope_t task;
		amqp_maybe_release_buffers(worker);
		ENSURE(amqp_consume_message(worker, &task, NULL, 0).reply_type == AMQP_RESPONSE_NORMAL);
		if (done % (plan.window / 8 + 1) == 0 || done == plan.count) /* many at once, which it is best at */
			ENSURE(amqp_basic_ack(worker, 1, task.delivery_tag, true) == 0);
		task_settled(task_number(task.message.body.bytes, task.message.body.len));
		amqp_destroy_envelope(&task);
	}
}

void peer_close(void)
{
	ENSURE(amqp_queue_delete(producer, 1, queue, false, false));
}
