/* tools/gateway/api/api_task_send.c: a message to a task. A large body goes up as a blob, and then
 * a desk sends the message. */
#include "api_task.h"

#include "tools/cmd/task/task_send.h"
#include "tools/gateway/desk.h"
#include "wire/msg/steps.h"

struct sending {
	struct visit v;
	struct errand errand;
	struct task_message message; /* the desk's until send_done */
	struct buf kept; /* its inline payload and its key, which the request may free earlier */
};

static int send_work(struct errand *e, struct hlk *c)
{
	return task_send(c, &CONTAINER_OF(e, struct sending, errand)->message);
}

static void send_done(struct errand *e)
{
	struct sending *s = CONTAINER_OF(e, struct sending, errand);
	if (visit_open(&s->v) && e->served.code != HLK_OK)
		desk_refuse(e);
	else if (visit_open(&s->v))
		request_answer_json(s->v.r, 200, task_sent_json(&s->message));
	buf_free(&s->kept);
	visit_release(&s->v);
}

static void send_payload(struct visit *v, const struct hlk_payload *payload)
{
	struct sending *s = (struct sending *)v;
	const char *key = request_header(v->r, "Idempotency-Key");
	const size_t size = payload->kind == HLK_INLINE ? (size_t)payload->size : 0;
	buf_append(&s->kept, payload->data, size);
	buf_append(&s->kept, key, key ? strlen(key) + 1 : 0);
	s->message.payload = *payload;
	s->message.payload.data = s->kept.data;
	s->message.message_key = key ? (const char *)s->kept.data + size : NULL;
	s->errand = (struct errand){ .work = send_work, .done = send_done, .request = v->r };
	v->holds++;
	desk_ask(v->r->g, &s->errand, v->r->token, v->r->vnet);
}

void message_post(struct request *r)
{
	struct sending *s = visit_new(r, sizeof *s);
	if (!s)
		return;
	const struct args *args = &s->v.query.args;
	struct task_message *m = &s->message;
	const bool by_key = !r->names[0];
	m->topic = args_text(args, "topic");
	if (by_key) {
		m->type = args_text(args, "type");
		m->key = args_text(args, "key");
		m->unique = args_text(args, "unique");
		m->queue = args_text(args, "queue");
		m->principal = args_text(args, "principal");
	}
	if (!by_key && !task_id_read(r->names[0], &m->task))
		request_refuse(r, 0, HLK_INVALID_INPUT,
			       "invalid task id \"%.60s\": expected a number", r->names[0]);
	else if (!m->topic || (by_key && (!m->type || (!m->key && !m->unique))))
		request_refuse(r, 0, HLK_INVALID_INPUT, "missing query parameter %s",
			       !m->topic  ? "topic=TOPIC"
			       : !m->type ? "type=TYPE"
					  : "key=KEY or unique=KEY");
	s->v.inline_max = LIMIT_STEP_VALUE;
	payload_receive(&s->v, send_payload);
}
