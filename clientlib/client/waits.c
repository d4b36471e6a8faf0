/* clientlib/client/waits.c: see waits.h. In the flow: a handler -> hlk_await_wait and the like -> WAITS -> a step under the handler. */
#include "client.h"

/* ---- what is lent ---- */

struct lent *lent_of(struct hlk *c, enum lent_kind kind)
{
	const bool in_pool = c->loop->shared.on && per_thread()->library;
	return in_pool ? &per_thread()->lent[kind] : &c->lent[kind];
}

void lent_free(struct lent all[LENT_KINDS])
{
	for (int kind = 0; kind < LENT_KINDS; kind++) {
		buf_free(&all[kind].bytes);
		free(all[kind].cause);
		free(all[kind].origin);
	}
}

/* ---- waiting ---- */

static bool is_worker_handler(struct hlk *c)
{
	const struct shared *s = &c->loop->shared;

	/* At a greater depth, the caller is a callback inside another function of the library. */
	return s->on && s->depth == 1 && (shared_is_owner(s) || per_thread()->library) && handler_may_block(c);
}

int wait_refused(struct hlk *c)
{
	if (is_worker_handler(c))
		return error_set(c, HLK_WRONG_STATE, "a handler cannot call this blocking function on the worker's client; "
				 "open a second client for it with hlk_connect");

	return error_set(c, HLK_WRONG_STATE, "a blocking function cannot be called from this callback; call it from a handler "
			 "of hlk_worker_run, use hlk_submit, hlk_await or hlk_call, or open a second client with hlk_connect");
}

int client_may_wait(struct hlk *c)
{
	if (client_inherited(c) || !is_worker_handler(c))
		return client_may_block(c);
	return interrupt_notice(c) ? interrupt_error(c) : HLK_OK;
}

/* A single hlk_stop lets handlers finish their waits. */
static bool worker_is_aborted(const struct hlk *c)
{
	const struct worker *w = &c->loop->shared.client->worker;
	return w->draining && atomic_load(&w->stop);
}

int wait_in_handler(struct hlk *c, int64_t deadline_ms)
{
	struct loop *l = c->loop;
	if (interrupt_notice(c) || worker_is_aborted(c))
		return interrupt_error(c);

	const int code = client_may_go_on(c, deadline_ms);
	if (code != HLK_OK)
		return code;

	hlk_pause_reading(c, false);
	(void)client_now(c);
	loop_flush(c);
	if (!shared_is_owner(&l->shared)) {
		shared_wait(&l->shared, &l->shared.stepped, INTERRUPT_CHECK_MS);
		return HLK_OK;
	}

	l->shared.owner_waits = true;
	loop_turn_under(l, c, client_next_due(c) <= c->now_ms ? 0 : INTERRUPT_CHECK_MS);
	l->shared.owner_waits = false;
	return HLK_OK;
}

int wait_for_probe(struct hlk *c, struct transit_timer *timer)
{
	int code = HLK_OK;
	while (code == HLK_OK && !probe_passed(c))
		code = transit_wait(c, timer);
	return code;
}

bool waits_take(struct hlk *c, const struct frame *frame, struct span bytes)
{
	struct handlers *h = &c->handlers;
	if (frame->kind == FRAME_REPLY)
		return admin_keep_reply(c, frame->correlation, bytes);
	if (frame->kind != FRAME_RESULTS && frame->kind != FRAME_ANSWER)
		return false;

	h->early = true;
	h->left_for_later = false;
	session_handled(c, frame);
	h->early = false;
	return !h->left_for_later;
}

/* ---- waits that could never end ---- */

int wait_check_task(struct hlk *c, uint64_t id)
{
	struct hlk_task *task = ids_get(&c->worker.tasks, id);
	if (!task || task->lost)
		return HLK_OK;

	if (task->handler_thread == pthread_self())
		return error_set(c, HLK_WRONG_STATE, "task %llu cannot wait for its own result", (unsigned long long)id);
	if (task->known || task->entry->threads || !shared_is_owner(&c->loop->shared) || offer_now(task))
		return HLK_OK;
	return error_set(c, HLK_WRONG_STATE, "task %llu was delivered to this worker, and cannot start while this handler waits for it; "
			 "serve %.120s in another worker, or use hlk_worker_run_pool or durable steps", (unsigned long long)id, task->info.type);
}

int wait_check_service(struct hlk *c, const char *service)
{
	if (!shared_is_owner(&c->loop->shared))
		return HLK_OK;

	for (uint32_t i = 0; i < c->worker.entry_count; i++) {
		const struct entry *e = c->worker.entries[i];
		if (e->call && !e->gone && strcmp(e->service, service) == 0)
			return error_set(c, HLK_WRONG_STATE, "this worker serves %.120s itself, and cannot answer while this handler waits; "
					 "serve it in another worker, or use hlk_call", service);
	}
	return HLK_OK;
}
