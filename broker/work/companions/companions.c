/* broker/work/companions/companions.c: see companions.h. In the flow: deliver -> COMPANIONS -> socket. */
#include "companions.h"

#include "broker/records/tasks_record.h"
#include "broker/tasks/peek/behind.h"
#include "wire/msg/head_again.h"
#include "broker/session/conn_checksum.h"

/* Nobody asks whether the connection is full between their frames, so together they must stay small. */
enum { RECORD_BYTES_MAX = 2048 };

static bool read_small_keyed(const struct log_record *record, struct submit_view *out)
{
	if (record->kind != REC_SUBMIT || record->body.len > RECORD_BYTES_MAX || rec_submit_read(record->body, out) != ERR_OK)
		return false;

	const bool has_key = out->once.key.at[0] != 0; /* then it has one task */
	return has_key && out->sizes[0] == out->payload.len;
}

/* A record does not name its frame. One producer and one moment come close, and give the tasks the same waiting time. */
static bool arrived_together(const struct submit_view *a, const struct submit_view *b)
{
	return a->fixed.producer == b->fixed.producer && a->fixed.submitted_ms == b->fixed.submitted_ms && span_eq(a->submitter, b->submitter);
}

static bool has_terms(struct span head, const struct head_terms *terms)
{
	const struct head_terms own = task_head_terms(head);
	return own.execution_ms == terms->execution_ms && own.heartbeat_ms == terms->heartbeat_ms && own.redelivery == terms->redelivery &&
	       span_eq(own.hot, terms->hot) && span_eq(own.sticky, terms->sticky);
}

void companions_find(struct shard *s, const struct log_record *first, uint32_t most, struct companions *out)
{
	struct submit_view chosen __attribute__((uninitialized)), next __attribute__((uninitialized));
	uint64_t addrs[COMPANIONS_MAX] __attribute__((uninitialized));
	out->count = 0;
	out->bytes = 0;
	if (!read_small_keyed(first, &chosen))
		return;

	const uint32_t candidates = tasks_peek_behind(s->tasks, MIN_OF(most, (uint32_t)COMPANIONS_MAX), addrs);
	if (candidates == 0)
		return;

	/* A record that cannot be read now ends the search. Delivery deals with it when its turn comes. */
	const struct head_terms terms = task_head_terms(chosen.head);
	for (struct log_record record; out->count < candidates && log_fetch(s->log, addrs[out->count], &record) == ERR_OK;) {
		if (!read_small_keyed(&record, &next) || !arrived_together(&chosen, &next) || !has_terms(next.head, &terms))
			break;
		out->at[out->count++] = (struct companion){ next.head, next.payload };
		out->bytes += next.payload.len;
	}
	tasks_peek_extend(s->tasks, out->count);
}

void companions_send(struct conn *c, const struct companions *all, const struct msg_deliver *first, bool is_last)
{
	struct deliver_item item = first->items[0];
	struct msg_deliver m = *first;
	m.items = &item;
	m.crc_known = false;

	for (const struct companion *one = all->at; one < all->at + all->count; one++) {
		item.task++;
		item.size = (uint32_t)one->payload.len;
		m.head = one->head;
		m.last_attempt = is_last && !task_head_sender_retries(one->head);
		conn_put_deliver(c, &m, one->payload);
	}
}
