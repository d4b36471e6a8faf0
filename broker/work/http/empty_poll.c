/* broker/work/http/empty_poll.c: see empty_poll.h. */
#include "empty_poll.h"

#include "broker/work/restricted.h"

enum {
	QUESTION_MS = 2000,   /* invariant 2 */
	QUESTIONS_MAX = 4096, /* the connection of a tenant that has no room in these is paused */
};

struct poll_question {
	struct session_ref session;
	struct io_conn conn;
	uint32_t correlation;
	uint64_t asked_ms;
	uint64_t tenant; /* as in portion.h, and never 0 */
};

enum err empty_poll_ask(const struct request *r)
{
	struct shard *s = r->c->s;
	const struct poll_question q = { r->c->session->ref, r->c->io, r->frame->correlation, s->clock.now_ms, r->c->tenant->key | 1 };
	if (!portion_fits(&s->work->poll_portions, q.tenant, 1, s->work->poll_questions.len / sizeof q, QUESTIONS_MAX))
		return ERR_AGAIN;

	portion_take(&s->work->poll_portions, q.tenant, 1, NULL);
	buf_append(&s->work->poll_questions, &q, sizeof q);
	return ERR_OK;
}

/* It has not finished its search for tasks, or is reading one from the disk. A queue that is held back for lack of memory, or by a record
 * that cannot be read, has nothing to give, like a paused one. */
static bool is_at_work(const struct outlet *o)
{
	const bool waits_for_next_turn = o->throttle.held.in && !o->throttle.allows_nothing;
	return o->listed || o->parked || waits_for_next_turn;
}

static bool may_get_task(const struct session *session)
{
	struct shard *s = session->shard;
	shard_looks(s, session->consumer_count);
	for (const struct consumer *x = session->consumers; x; x = x->session_next) {
		if (once_is_pending(s, x))
			return true;
		if (x->queue == 0 || x->credit == 0 || x->needs_slot || session->draining)
			continue;

		/* An entry that is not linked waits for the roster, for the types of tasks, or for its connection. */
		if (!x->link)
			return true;

		struct outlet *o = s->work->outlets[x->queue];
		const bool are_fits_unknown = o->asks;
		if (are_fits_unknown || (is_at_work(o) && restricted_may_find(s, o, x->group)))
			return true;
	}
	return false;
}

/* Returns false if the question has to wait. */
static bool answer(struct shard *s, const struct poll_question *q)
{
	const struct session *session = session_get(s, q->session);
	struct conn *c = session ? session->conn : NULL;
	if (!c || c->closing || memcmp(&c->io, &q->conn, sizeof q->conn) != 0)
		return true;

	const bool is_unknown = may_get_task(session);
	if (is_unknown && s->clock.now_ms < q->asked_ms + QUESTION_MS)
		return false;

	confirm_encode(c); /* a drained worker must learn that first */
	admin_reply(c, q->correlation, is_unknown ? ERR_AGAIN : ERR_OK, "", 0);
	return true;
}

void empty_polls_answer(struct shard *s)
{
	if (s->stop.stage != STOP_NOT) /* nothing is delivered any more, so the gateway has to ask the next leader */
		return;

	struct buf *waiting = &s->work->poll_questions;
	struct poll_question *questions = (void *)waiting->data;
	size_t kept = 0;
	for (size_t i = 0; i < waiting->len / sizeof *questions; i++)
		if (answer(s, &questions[i]))
			portion_give(&s->work->poll_portions, questions[i].tenant, 1);
		else
			questions[kept++] = questions[i];
	waiting->len = kept * sizeof *questions;
}

void empty_polls_free(struct shard *s)
{
	buf_free(&s->work->poll_questions);
	map64_free(&s->work->poll_portions, NULL);
}
