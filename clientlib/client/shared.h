/* clientlib/client/shared.h: a loop that several threads use while hlk_worker_run or hlk_worker_run_pool runs. Private; see ADR 0038.
 *
 * The owner is the thread that called the function, and it runs the callbacks. The keeper (keeper.c) runs the sessions while a callback
 * takes long. Pool threads (pool.c) run task handlers. One lock protects the loop and all its clients.
 *
 * 1. Every public function takes the lock (locked.c, sized.c). The owner holds it except while it polls or runs a callback.
 * 2. The lock is released for a callback only where a whole step may happen under that callback: see loop.safe. */
#pragma once

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "clientlib/hillock.h"
#include "waits.h"
#include "wire/base/span.h"

struct loop;
struct entry;
struct pool;

struct keeper {
	pthread_t thread;
	sem_t unpark;
	bool started, parked;
	bool serving;                    /* it polls the loop's descriptor: work that is put aside must wake it */
	_Atomic bool ending;
	_Atomic uint32_t phase;          /* counts the owner's turns twice: odd during a turn, even while it polls */
	_Atomic int64_t turn_ms;         /* when the owner's last turn began */
};

struct shared {
	bool on;                         /* changes only while the owner is the only thread */
	struct hlk *client;              /* the one that was passed to hlk_worker_run */
	pthread_t owner;
	pthread_mutex_t lock;
	_Atomic pthread_t holder;        /* of the lock; 0: none */
	uint32_t depth;                  /* how often it has taken the lock */
	bool inherited;                  /* by the child of a fork, where it is off: the other threads are gone, and may have had the lock */
	uint32_t callbacks;              /* that the owner is in, with the lock released */
	bool owner_waits;                /* it polls in a blocking call of its handler, and the keeper may read its answer first */
	pthread_cond_t stepped;          /* pool threads wait here for room to send */
	struct keeper keeper;
};

/* What a function returns by pointer must not be overwritten by a call in another thread. */
struct per_thread {
	const struct hlk *client;        /* that `error` belongs to */
	struct hlk_error error;
	bool library;                    /* the library started this thread, and calls per_thread_free when it ends */
	struct buf reference;            /* of hlk_payload_of */
	struct lent lent[LENT_KINDS];
};

/* ---- shared.c ---- */
struct per_thread *per_thread(void);
void per_thread_free(void);
void shared_init(struct shared *s);
void shared_free(struct shared *s);
void shared_begin(struct hlk *c);      /* the calling thread becomes the owner and takes the lock */
void shared_end(struct hlk *c);
uint32_t shared_release(struct shared *s); /* at any depth, which it returns for shared_retake */
void shared_retake(struct shared *s, uint32_t depth);
void shared_wait(struct shared *s, pthread_cond_t *condition, int timeout_ms); /* at depth 1; timeout_ms < 0: no limit */
void shared_condition_init(pthread_cond_t *condition);
/* Around a public function. shared_enter returns NULL where it took no lock. `code` is the function's result, or HLK_OK. */
struct hlk *shared_enter(const struct hlk *c);
void shared_leave(const struct hlk *locked, int code);

static inline bool shared_is_owner(const struct shared *s)
{
	return !s->on || s->owner == pthread_self();
}

/* Recursive, and half the cost of a recursive mutex. Only the holder can read its own id in `holder`. */
static inline void shared_lock(struct shared *s)
{
	pthread_t self = pthread_self();
	if (atomic_load_explicit(&s->holder, memory_order_relaxed) != self) {
		(void)pthread_mutex_lock(&s->lock);
		atomic_store_explicit(&s->holder, self, memory_order_relaxed);
	}
	s->depth++;
}

static inline void shared_unlock(struct shared *s)
{
	if (--s->depth > 0)
		return;
	atomic_store_explicit(&s->holder, 0, memory_order_relaxed);
	(void)pthread_mutex_unlock(&s->lock);
}

/* ---- keeper.c ---- */
void keeper_start(struct loop *l);     /* or wakes it from its park */
void keeper_end(struct loop *l);

/* ---- pool.c ---- */
int pool_start(struct hlk *c, struct entry *e, uint32_t threads);
void pool_add(struct pool *p, struct hlk_task *task);
void pool_wake(struct pool *p);        /* a batch may be due */
bool pool_busy(const struct pool *p);  /* is a handler running? false for NULL */
uint32_t pool_size(const struct pool *p); /* its threads; 1 for NULL, where the owner runs the handlers */
bool pool_full(const struct pool *p);  /* is every thread in a handler? */
void pool_end(struct pool *p);         /* cancels the handlers that still run, and runs the loop until they have returned */
