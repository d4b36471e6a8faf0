/* broker/tasks/lease/terms.h: the terms of a lease, which follow from the task's head and from its queue's settings. */
#pragma once

#include "wire/base/queue_settings.h"
#include "wire/msg/head_again.h"

/* A duration of 0 means no limit. */
struct lease_terms {
	uint64_t execution_ms; /* how long the attempt may take, from its start */
	uint64_t heartbeat_ms; /* once it has started, how long its worker may say nothing about the task */
	uint64_t silence_ms;   /* the same from the delivery on. Set if only reports renew the lease, and not the session's heartbeats */
	uint32_t lease_ms;     /* the duration that DELIVER states */
	bool at_most_once;     /* the lease must be in the log before the task is sent */
};

static inline bool is_delivered_once(const struct queue_settings *queue, uint8_t redelivery_of_task)
{
	return redelivery_of_task == REDELIVERY_DEFAULT ? queue->redelivery == QUEUE_NEVER_AGAIN : redelivery_of_task == REDELIVERY_NEVER;
}

/* DELIVER has 32 bits for it. */
static inline uint32_t lease_duration_ms(const struct queue_settings *queue, uint32_t default_lease_ms)
{
	return queue->lease_ms > 0 ? (uint32_t)MIN_OF(queue->lease_ms, (int64_t)UINT32_MAX) : default_lease_ms;
}

/* What the task states overrides its queue's setting. Inline, because every delivery asks. */
static inline struct lease_terms lease_terms_of(const struct queue_settings *queue, const struct head_terms *head,
						uint32_t default_lease_ms)
{
	const uint32_t lease_ms = lease_duration_ms(queue, default_lease_ms);
	return (struct lease_terms){
		.execution_ms = head->execution_ms,
		.heartbeat_ms = head->heartbeat_ms ? head->heartbeat_ms : (uint64_t)queue->heartbeat_ms,
		.silence_ms = queue->renew == RENEW_TASK ? lease_ms : 0,
		.lease_ms = lease_ms,
		.at_most_once = is_delivered_once(queue, head->redelivery),
	};
}
