/* clientlib/client/beat.c: signs of life of a worker whose handler blocks. In the flow: hlk_worker_run -> BEAT (a thread) -> net_beat.
 *
 * 1. A process has one such thread, while any hlk_worker_run runs. It only sends, calls no callback, and takes no signal.
 * 2. It touches a client under the lock of its loop. The program's thread has that lock, except while it is in a handler. */
#include "client.h"
#include "resolve.h"

static struct {
	pthread_once_t once;
	pthread_mutex_t comes_or_goes, lock;
	pthread_cond_t changed;
	pthread_t thread;
	struct chain clients;
} beats = { .once = PTHREAD_ONCE_INIT };

/* Also in the child of a fork, which has no thread. */
static void reset(void)
{
	pthread_condattr_t monotonic;
	while (beats.clients.first)
		chain_leave(beats.clients.first);
	ENSURE(pthread_condattr_init(&monotonic) == 0 && pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC) == 0 &&
	       pthread_cond_init(&beats.changed, &monotonic) == 0 && pthread_mutex_init(&beats.lock, NULL) == 0 &&
	       pthread_mutex_init(&beats.comes_or_goes, NULL) == 0);
}

static void lock(void) { (void)pthread_mutex_lock(&beats.lock); }
static void unlock(void) { (void)pthread_mutex_unlock(&beats.lock); }

static void init(void)
{
	reset();
	ENSURE(pthread_atfork(lock, unlock, reset) == 0);
}

static void *beat(void *unused)
{
	lock();
	while (beats.clients.first) {
		int64_t now = client_clock_ms(), next = INT64_MAX;
		for (struct chain_node *n = beats.clients.first; n; n = n->next) {
			struct hlk *c = CONTAINER_OF(n, struct hlk, beat.node);
			int64_t wait = c->beat.every_ms;
			if (pthread_mutex_trylock(&c->loop->lock) == 0) {
				wait = net_beat(c, now) ? wait : 10;
				(void)pthread_mutex_unlock(&c->loop->lock);
			}
			next = MIN_OF(next, now + wait);
		}
		(void)pthread_cond_timedwait(&beats.changed, &beats.lock, &(struct timespec){ next / 1000, next % 1000 * 1000000 });
	}
	unlock();
	return unused;
}

static void pace(struct hlk *c)
{
	c->beat.every_ms = c->session.heartbeat_ms ? c->session.heartbeat_ms / 4 + 1 : 1000;
	(void)pthread_cond_signal(&beats.changed);
}

void beat_up(struct hlk *c)
{
	if (!c->loop->beating)
		return;
	lock();
	pace(c);
	unlock();
}

void beat_begin(struct hlk *c)
{
	if (c->mock)
		return;
	ENSURE(pthread_once(&beats.once, init) == 0 && pthread_mutex_init(&c->loop->lock, NULL) == 0);
	c->loop->beating = true;
	beat_hold(c);
	(void)pthread_mutex_lock(&beats.comes_or_goes);
	lock();
	if (beats.clients.first || thread_start(&beats.thread, beat, NULL)) /* without one, short handlers still work */
		chain_append(&beats.clients, &c->beat.node);
	pace(c);
	unlock();
	(void)pthread_mutex_unlock(&beats.comes_or_goes);
}

void beat_end(struct hlk *c)
{
	if (!c->loop->beating)
		return;
	(void)pthread_mutex_lock(&beats.comes_or_goes);
	lock();
	bool last = beats.clients.first == &c->beat.node && !c->beat.node.next;
	chain_leave(&c->beat.node);
	(void)pthread_cond_signal(&beats.changed);
	unlock();
	if (last)
		(void)pthread_join(beats.thread, NULL);
	(void)pthread_mutex_unlock(&beats.comes_or_goes);
	beat_release(c);
	c->loop->beating = false;
	(void)pthread_mutex_destroy(&c->loop->lock);
}
