/* clientlib/client/worker/keeper.c: the thread that runs the sessions of a loop while its owner is in a callback that takes long. See
 * shared.h.
 *
 * 1. It takes the same steps as an event loop: it connects, resumes, sends, receives and renews the token. It calls no callback of the
 *    program; those wait in notices.c.
 * 2. Quick callbacks cost it nothing: it looks at two counters each tick, without the lock, and steps in only when the owner has not polled
 *    for a whole tick. While the owner is idle it sleeps without ticks.
 * 3. It takes no signals. */
#include <errno.h>
#include <poll.h>
#include <time.h>

#include "clientlib/client/client.h"

enum {
	TICK_MS = 5,
	IDLE_TICKS = 4,  /* then it parks */
	PACE_MS = 1,     /* between two of its turns, so that a handler that submits in a loop still fills its batches */
};

static void nap(long ms)
{
	(void)nanosleep(&(struct timespec){ 0, ms * 1000000 }, NULL);
}

/* Until the owner's turn is over. */
static void serve(struct loop *l, uint32_t phase)
{
	struct shared *s = &l->shared;
	struct keeper *k = &s->keeper;
	shared_lock(s);
	while (s->callbacks > 0 && atomic_load(&k->phase) == phase) {
		worker_wind_down(s->client);
		loop_turn_under(l, NULL, 0);
		if (s->owner_waits)
			hlk_wake(s->client);
		k->serving = true;
		shared_unlock(s);
		nap(PACE_MS);
		(void)poll(&(struct pollfd){ l->epoll_fd, POLLIN, 0 }, 1, -1);
		shared_lock(s);
		k->serving = false;
	}
	shared_unlock(s);
}

static void park(struct shared *s)
{
	shared_lock(s);
	bool parked = s->keeper.parked = s->callbacks == 0;
	shared_unlock(s);
	while (parked && sem_wait(&s->keeper.unpark) != 0 && errno == EINTR)
		;
}

static void *keep(void *arg)
{
	struct loop *l = arg;
	struct keeper *k = &l->shared.keeper;
	per_thread()->library = true;
	while (!atomic_load(&k->ending)) {
		uint32_t phase = atomic_load(&k->phase);
		int64_t age_ms = client_clock_ms() - atomic_load(&k->turn_ms);
		bool in_turn = phase % 2 == 1;
		if (in_turn && age_ms > TICK_MS) {
			serve(l, phase);
			nap(PACE_MS);
		} else if (age_ms > (int64_t)IDLE_TICKS * TICK_MS) {
			park(&l->shared);
		} else {
			nap(in_turn ? TICK_MS + 1 - age_ms : TICK_MS);
		}
	}
	per_thread_free();
	tls_thread_end();
	return NULL;
}

void keeper_start(struct loop *l)
{
	struct keeper *k = &l->shared.keeper;
	if (k->started) {
		(void)sem_post(&k->unpark);
	} else {
		ENSURE(sem_init(&k->unpark, 0, 0) == 0);
		k->started = thread_start(&k->thread, keep, l);
	}
	k->parked = !k->started; /* where no thread can be started now, the next callback tries again */
}

void keeper_end(struct loop *l)
{
	struct keeper *k = &l->shared.keeper;
	if (!k->started)
		return;
	atomic_store(&k->ending, true);
	(void)sem_post(&k->unpark);
	hlk_wake(l->shared.client);
	(void)pthread_join(k->thread, NULL);
	(void)sem_destroy(&k->unpark);
	atomic_store(&k->ending, false);
	k->started = false;
}
