/* broker/work/join.c: see join.h. In the flow: deliver -> JOIN -> socket.
 *
 * 1. Tasks are chosen and leased as if each had its own frame. Only the encoding differs.
 * 2. Only heads in the form of struct keyed_head are joined. Those are compared as bytes, without decoding. */
#include "join.h"

#include "wire/msg/submit_keys.h"
#include "broker/session/conn_checksum.h"

enum { JOINED_BYTES_MAX = 32 << 10 }; /* of payloads. They are copied once more, which pays only while they are small */
enum { RUN_TASKS_MAX = 16 };          /* more tasks of one key are worth a frame of their own */

struct joined {
	struct conn *conn;    /* NULL = no frame is held back */
	struct msg_deliver m; /* without its texts and lists */
	size_t key_at;        /* in `head` */
	bool several;         /* frames were joined */
	struct buf head, queue, principal, items, flow_keys, payload;
	struct buf checked;   /* the bytes before the flow key that has_keyed_form was last asked about, */
	bool keyed_form;      /* and its answer */
};

static bool has_keyed_form(struct joined *j, struct span head)
{
	const struct span before = span_sub(head, 0, j->key_at);
	if (span_eq(before, buf_span(&j->checked)))
		return j->keyed_form;
	j->checked.len = 0;
	buf_append(&j->checked, before.data, before.len);
	j->keyed_form = head_has_keyed_form(head, j->key_at, true);
	return j->keyed_form;
}

static bool can_follow(struct joined *j, const struct conn *c, const struct msg_deliver *m, size_t key_at, size_t bytes)
{
	const struct msg_deliver *first = &j->m;
	const bool has_same_terms = m->lease_ms == first->lease_ms && m->start_first == first->start_first &&
				    m->await_start == first->await_start && m->last_attempt == first->last_attempt &&
				    m->start_alone == first->start_alone && m->expires_ms == first->expires_ms;
	return j->conn == c && m->entry == first->entry && has_same_terms && first->count + m->count <= DELIVER_TASKS_MAX &&
	       j->payload.len + bytes <= JOINED_BYTES_MAX && span_eq(m->principal, buf_span(&j->principal)) && key_at == j->key_at &&
	       memcmp(m->head.data, j->head.data, key_at) == 0 && (j->several || has_keyed_form(j, m->head));
}

static void begin(struct joined *j, struct conn *c, const struct msg_deliver *m, size_t key_at)
{
	j->conn = c;
	j->m = (struct msg_deliver){ .entry = m->entry, .epoch = m->epoch, .lease_ms = m->lease_ms, .start_first = m->start_first,
				     .await_start = m->await_start, .start_alone = m->start_alone, .last_attempt = m->last_attempt,
				     .expires_ms = m->expires_ms };
	j->key_at = key_at;
	j->head.len = j->queue.len = j->principal.len = j->items.len = j->flow_keys.len = j->payload.len = 0;
	buf_append(&j->head, m->head.data, m->head.len);
	buf_append(&j->queue, m->queue.data, m->queue.len);
	buf_append(&j->principal, m->principal.data, m->principal.len);
}

void join_deliver(struct shard *s, struct conn *c, const struct msg_deliver *m, struct span payload)
{
	const struct span key = codec_head_flow_key(m->head);
	const size_t key_at = key.len > 0 ? (size_t)(key.data - m->head.data) - sizeof(uint32_t) : 0;
	const bool is_last = key_at > 0 && m->head.len - key_at == align_up(sizeof(uint32_t) + key.len + 1, 8);
	if (!is_last || key.len > LIMIT_KEY_BYTES || m->yield_count > 0 || m->count > RUN_TASKS_MAX || payload.len > JOINED_BYTES_MAX / 8) {
		join_flush(s);
		conn_put_deliver(c, m, payload);
		return;
	}
	if (!s->work->joined)
		s->work->joined = zalloc(sizeof *s->work->joined);
	struct joined *j = s->work->joined;
	const bool follows = can_follow(j, c, m, key_at, payload.len);
	if (!follows) {
		join_flush(s);
		begin(j, c, m, key_at);
	}
	j->several = follows;
	s->counters.deliver_frames_total -= follows; /* the caller counts one */
	j->m.count += m->count;
	buf_append(&j->items, m->items, m->count * sizeof *m->items);
	buf_append(&j->payload, payload.data, payload.len);
	for (uint32_t i = 0; i < m->count; i++)
		submit_keys_add(&j->flow_keys, key);
}

void join_flush(struct shard *s)
{
	struct joined *j = s->work->joined;
	if (!j || !j->conn)
		return;
	const struct span payload = buf_span(&j->payload);
	j->m.head = buf_span(&j->head);
	j->m.queue = buf_span(&j->queue);
	j->m.principal = buf_span(&j->principal);
	j->m.items = (const void *)j->items.data;
	j->m.flow_keys = j->several ? buf_span(&j->flow_keys) : span_of(NULL, 0);
	conn_put_deliver(j->conn, &j->m, payload);
	if (s->config.memory_cap > 0)
		conn_account(j->conn);
	j->conn = NULL;
}

void join_free(struct shard *s)
{
	struct joined *j = s->work->joined;
	if (!j)
		return;
	struct buf *const all[] = { &j->head, &j->queue, &j->principal, &j->items, &j->flow_keys, &j->payload, &j->checked };
	for (size_t i = 0; i < COUNT_OF(all); i++)
		buf_free(all[i]);
	free(j);
}
