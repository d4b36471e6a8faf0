/* clientlib/client/shared.c: the lock of a loop that several threads use. See shared.h. */
#include <time.h>

#include "client.h"

struct per_thread *per_thread(void)
{
	static _Thread_local struct per_thread own;
	return &own;
}

void per_thread_free(void)
{
	buf_free(&per_thread()->reference);
	lent_free(per_thread()->lent);
}

void shared_condition_init(pthread_cond_t *condition)
{
	pthread_condattr_t monotonic;
	ENSURE(pthread_condattr_init(&monotonic) == 0 && pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC) == 0 &&
	       pthread_cond_init(condition, &monotonic) == 0);
	(void)pthread_condattr_destroy(&monotonic);
}

void shared_init(struct shared *s)
{
	ENSURE(pthread_mutex_init(&s->lock, NULL) == 0);
	shared_condition_init(&s->stepped);
}

void shared_free(struct shared *s)
{
	(void)pthread_cond_destroy(&s->stepped);
	(void)pthread_mutex_destroy(&s->lock);
}

uint32_t shared_release(struct shared *s)
{
	uint32_t depth = s->on ? s->depth : 0;
	for (uint32_t i = 0; i < depth; i++)
		shared_unlock(s);
	return depth;
}

void shared_retake(struct shared *s, uint32_t depth)
{
	for (uint32_t i = 0; i < depth; i++)
		shared_lock(s);
}

void shared_wait(struct shared *s, pthread_cond_t *condition, int timeout_ms)
{
	ENSURE(s->depth == 1);
	s->depth = 0;
	atomic_store_explicit(&s->holder, 0, memory_order_relaxed);
	if (timeout_ms < 0) {
		(void)pthread_cond_wait(condition, &s->lock);
	} else {
		int64_t until = client_clock_ms() + timeout_ms;
		(void)pthread_cond_timedwait(condition, &s->lock, &(struct timespec){ until / 1000, until % 1000 * 1000000 });
	}
	atomic_store_explicit(&s->holder, pthread_self(), memory_order_relaxed);
	s->depth = 1;
}

void shared_begin(struct hlk *c)
{
	struct shared *s = &c->loop->shared;
	s->client = c;
	s->owner = pthread_self();
	s->keeper.parked = !c->mock || c->loop->clients > 1; /* the first callback starts it; a mock alone has no session to keep */
	s->on = true;
	shared_lock(s);
	error_remember(c);
}

void shared_end(struct hlk *c)
{
	struct shared *s = &c->loop->shared;
	if (s->inherited)
		return;
	shared_unlock(s);
	keeper_end(c->loop);
	s->on = false;
}

struct hlk *shared_enter(const struct hlk *c)
{
	if (!c || !c->loop->shared.on)
		return NULL;
	shared_lock(&c->loop->shared);
	return (struct hlk *)(uintptr_t)c;
}

void shared_leave(const struct hlk *locked, int code)
{
	if (!locked)
		return;
	if (code != HLK_OK)
		error_remember(locked);
	if (locked->loop->shared.on)
		shared_unlock(&locked->loop->shared);
}
