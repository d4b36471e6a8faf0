/* clientlib/client/worker/notices.c: callbacks that cannot run where their cause is found, and wait in order. See handlers.h.
 *
 * In a shared loop the cause may be found by another thread than the owner, or in the middle of a step. The callback then runs at the
 * owner's next safe point, with the lock released. */
#include "clientlib/client/client.h"

struct notice { notice_fn *fn; uint32_t size, data_size; };

static size_t padded(size_t size)
{
	return (size + 7) & ~(size_t)7; /* frames are decoded in place */
}

void notice_add(struct buf *queue, notice_fn *fn, const void *args, size_t size, struct span data)
{
	static const uint8_t zeros[8];
	const struct notice head = { fn, (uint32_t)padded(size), (uint32_t)data.len };
	buf_append(queue, &head, sizeof head);
	buf_append(queue, args, size);
	buf_append(queue, zeros, head.size - size);
	buf_append(queue, data.data, data.len);
	buf_append(queue, zeros, padded(data.len + 1) - data.len);
}

/* Puts what is left of `taken`, from `at` on, in front of what was added meanwhile. That rest is moved only when it has become the smaller
 * part, so that a backlog of blobs costs linear time. */
static void put_back(struct handlers *h, struct buf *taken, size_t at)
{
	if (at > taken->len / 2) {
		buf_consume(taken, at);
		at = 0;
	}

	buf_append(taken, h->later.data, h->later.len);
	buf_free(&h->later);
	h->later = spare_take(taken);
	h->later_from = at;
}

void notices_run(struct hlk *c, struct buf *queue)
{
	struct handlers *h = &c->handlers;
	struct buf taken = *queue;
	size_t at = 0;
	bool was_safe = c->loop->safe;
	*queue = (struct buf){ NULL, 0, 0 };
	if (queue == &h->later) {
		at = h->later_from;
		h->later_from = 0;
	}

	while (at < taken.len) {
		if (queue == &h->later && arrivals_held(&c->arrivals)) {
			put_back(h, &taken, at);
			break;
		}

		struct notice head;
		memcpy(&head, taken.data + at, sizeof head);
		const uint8_t *args = taken.data + at + sizeof head;
		at += sizeof head + head.size + padded((size_t)head.data_size + 1);
		c->loop->safe = true;
		head.fn(c, args, span_of(args + head.size, head.data_size));
	}
	c->loop->safe = was_safe;
	buf_free(&taken);
}

struct buf notices_take_later(struct hlk *c, bool (*takes)(notice_fn *fn, struct span data, int arg), int arg)
{
	struct handlers *h = &c->handlers;
	struct buf all = spare_take(&h->later), taken = { NULL, 0, 0 };
	for (size_t at = h->later_from, size; at < all.len; at += size) {
		struct notice head;
		memcpy(&head, all.data + at, sizeof head);
		size = sizeof head + head.size + padded((size_t)head.data_size + 1);

		const struct span data = span_of(all.data + at + sizeof head + head.size, head.data_size);
		buf_append(takes(head.fn, data, arg) ? &taken : &h->later, all.data + at, size);
	}

	h->later_from = 0;
	buf_free(&all);
	return taken;
}

static void notify(struct hlk *c, notice_fn *fn, const void *args, size_t size, const char *text)
{
	if (c->loop->shared.on)
		notice_add(&c->handlers.notices, fn, args, size, span_str(text));
	else
		fn(c, args, span_of(text, 0)); /* these read their text up to its zero byte */
}

static void run_state(struct hlk *c, const void *args, struct span text)
{
	bool opened = callback_enter(c);
	c->state(c, *(const bool *)args, (const char *)text.data, c->state_ctx);
	callback_leave(c, opened);
}

void notify_state(struct hlk *c, bool connected, const char *detail)
{
	if (c->state)
		notify(c, run_state, &connected, sizeof connected, detail);
}

struct confirmed { hlk_submit_fn *fn; void *ctx; struct hlk_confirmed answer; };

static void run_confirmed(struct hlk *c, const void *args, struct span text)
{
	struct confirmed n = *(const struct confirmed *)args;
	bool opened = callback_enter(c);
	n.answer.text = (const char *)text.data;
	n.fn(c, &n.answer, n.ctx);
	callback_leave(c, opened);
}

/* Only the notice of a refusal pays for a copy of its cause. */
struct confirmed_because { struct confirmed confirmed; struct kept_cause cause; };

static void run_confirmed_because(struct hlk *c, const void *args, struct span text)
{
	struct confirmed_because n = *(const struct confirmed_because *)args;
	n.confirmed.answer.reason = n.cause.reason;
	n.confirmed.answer.subject = n.cause.subject;
	run_confirmed(c, &n.confirmed, text);
}

void notify_confirmed(struct hlk *c, hlk_submit_fn *fn, void *ctx, const struct hlk_confirmed *answer)
{
	if (!c->loop->shared.on || fn == submit_wait_confirmed) {
		fn(c, answer, ctx);
	} else if (answer->code == HLK_OK) {
		notify(c, run_confirmed, &(struct confirmed){ fn, ctx, *answer }, sizeof(struct confirmed), answer->text);
	} else {
		struct confirmed_because n = { .confirmed = { fn, ctx, *answer } };
		cause_keep(&n.cause, cause_named(answer->reason, answer->subject));
		notify(c, run_confirmed_because, &n, sizeof n, answer->text);
	}
}

struct published { hlk_publish_fn *fn; void *ctx; struct hlk_published answer; };

static void run_published(struct hlk *c, const void *args, struct span text)
{
	struct published n = *(const struct published *)args;
	bool opened = callback_enter(c);
	n.answer.text = (const char *)text.data;
	n.fn(c, &n.answer, n.ctx);
	callback_leave(c, opened);
}

struct published_because { struct published published; struct kept_cause cause; };

static void run_published_because(struct hlk *c, const void *args, struct span text)
{
	struct published_because n = *(const struct published_because *)args;
	n.published.answer.reason = n.cause.reason;
	n.published.answer.subject = n.cause.subject;
	run_published(c, &n.published, text);
}

void notify_published(struct hlk *c, hlk_publish_fn *fn, void *ctx, const struct hlk_published *answer)
{
	struct published plain = { fn, ctx, *answer };
	if (answer->code == HLK_OK)
		plain.answer.reason = plain.answer.subject = "";
	if (fn == publish_wait_done) {
		fn(c, &plain.answer, ctx);
		return;
	}
	if (answer->code == HLK_OK) {
		notify(c, run_published, &plain, sizeof plain, answer->text);
		return;
	}

	struct published_because n = { .published = plain };
	cause_keep(&n.cause, cause_named(answer->reason, answer->subject));
	notify(c, run_published_because, &n, sizeof n, answer->text);
}

struct settled { uint64_t task; uint32_t attempt; int code; };

static void run_settled(struct hlk *c, const void *args, struct span text)
{
	const struct settled *n = args;
	hlk_settled_fn *fn = c->worker.settled;
	void *ctx = c->worker.settled_ctx;
	(void)text;
	if (!fn)
		return;
	bool opened = callback_enter(c);
	fn(c, n->task, n->attempt, n->code, ctx);
	callback_leave(c, opened);
}

void notify_settled(struct hlk *c, uint64_t task, uint32_t attempt, int code)
{
	notify(c, run_settled, &(struct settled){ task, attempt, code }, sizeof(struct settled), "");
}
