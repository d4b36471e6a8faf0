/* tools/bench/rabbit_task.c: peer_task.h on RabbitMQ, by librabbitmq. KIND: quorum, or classic, with messages that are not persistent.
 * A task counts as settled when the worker has it: acknowledgements get no answer. */
#include "peer_task.h"
#include "rabbit_connect.h"

static amqp_connection_state_t producer, worker;
static amqp_bytes_t queue;
static amqp_basic_properties_t properties = { ._flags = AMQP_BASIC_DELIVERY_MODE_FLAG };
static uint64_t confirmed;

void peer_open(void)
{
	queue = amqp_cstring_bytes("tasks");
	producer = rabbit_connect(plan.port);
	worker = rabbit_connect(plan.port);
	properties.delivery_mode = rabbit_create_queue(producer, queue, plan.kind);
	ENSURE(amqp_confirm_select(producer, RABBIT_CHANNEL));
	ENSURE(amqp_basic_qos(worker, RABBIT_CHANNEL, 0, (uint16_t)plan.window, false));
	ENSURE(amqp_basic_consume(worker, RABBIT_CHANNEL, queue, amqp_empty_bytes, false, false, false, amqp_empty_table));
}

void peer_put(char *payload)
{
	ENSURE(amqp_basic_publish(producer, RABBIT_CHANNEL, amqp_empty_bytes, queue, false, false, &properties,
				  (amqp_bytes_t){ plan.size, payload }) == 0);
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
			ENSURE(amqp_basic_ack(worker, RABBIT_CHANNEL, task.delivery_tag, true) == 0);
		task_settled(task_delivered(task.message.body.bytes, task.message.body.len));
		amqp_destroy_envelope(&task);
	}
}

void peer_close(void)
{
	ENSURE(amqp_queue_delete(producer, RABBIT_CHANNEL, queue, false, false));
}
