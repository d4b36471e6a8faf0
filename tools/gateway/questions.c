/* tools/gateway/questions.c: see questions.h. */
#include "questions.h"

static struct question *question_at(struct chain_node *n) { return n ? CONTAINER_OF(n, struct question, node) : NULL; }

/* Replies come nearly in the order of their questions, so the search is short. */
bool questions_take_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *m)
{
	const struct gateway *g = deputy_ask_ctx(c);
	struct question *q = question_at(g->questions.first);
	while (q && (q->hlk != c || q->correlation != correlation))
		q = question_at(q->node.next);
	if (!q)
		return false;

	question_end(q);
	q->replied(q, m);
	return true;
}

void question_await(struct gateway *g, struct question *q, struct hlk *hlk, uint32_t correlation)
{
	q->hlk = hlk;
	q->correlation = correlation;
	if (!q->node.in) /* a repeated one keeps its place */
		chain_append(&g->questions, &q->node);
}

void questions_repeat(struct gateway *g, const struct hlk *hlk)
{
	for (struct question *q = question_at(g->questions.first); q; q = question_at(q->node.next))
		if (q->hlk == hlk && q->repeat)
			q->repeat(q);
}
