/* storage/io/io_os_work.c: helper threads of the real io: for computation, for dials, and for the disk.
 *
 * Place in the data flow: beside the loop. A work waits in a list, runs on a thread, and is posted back to the loop.
 *
 * Invariants:
 *  1. The list is touched only with the lock held, and a work runs without it.
 *  2. The threads see nothing of the loop; they take no signals.
 *  3. A thread is started only when a work would otherwise have to wait. With one thread, works run in order. */
#include "io_os_impl.h"

#include <pthread.h>
#include <signal.h>

enum { THREADS_MAX = 4, SMALL_STACK_BYTES = 256 << 10 };

struct list {
	struct io_work *first, *last;
};

struct os_worker {
	struct io *io;
	pthread_t threads[THREADS_MAX];
	uint32_t running, threads_max;
	size_t stack_bytes;       /* 0 = the default */
	pthread_mutex_t lock;
	pthread_cond_t more;
	struct list waiting;
	bool stop;
	uint32_t in_flight;       /* the loop's own: not done yet */
};

static void list_add(struct list *list, struct io_work *work)
{
	work->next = NULL;
	if (list->first)
		list->last->next = work;
	else
		list->first = work;
	list->last = work;
}

static struct io_work *list_take(struct list *list)
{
	struct io_work *work = list->first;
	if (work)
		list->first = work->next;
	return work;
}

/* In the loop again. */
static void done(struct io_post *post)
{
	struct io_work *work = (struct io_work *)(void *)((char *)post - offsetof(struct io_work, post));
	struct os_worker *w = work->impl;
	ENSURE(w->in_flight > 0);
	w->in_flight--;
	work->done(work->ctx);
}

static void *helper(void *arg)
{
	struct os_worker *w = arg;
	ENSURE(pthread_mutex_lock(&w->lock) == 0);
	for (;;) {
		struct io_work *work = list_take(&w->waiting);
		if (!work && w->stop)
			break;
		if (!work) {
			ENSURE(pthread_cond_wait(&w->more, &w->lock) == 0);
			continue;
		}
		ENSURE(pthread_mutex_unlock(&w->lock) == 0);
		work->run(work->ctx);
		w->io->v->post(w->io, &work->post);
		ENSURE(pthread_mutex_lock(&w->lock) == 0);
	}
	ENSURE(pthread_mutex_unlock(&w->lock) == 0);
	return NULL;
}

struct os_worker *os_worker_new(struct os *os)
{
	struct os_worker *w = calloc(1, sizeof *w);
	ENSURE(w != NULL);
	w->io = &os->io;
	w->threads_max = 1;
	ENSURE(pthread_mutex_init(&w->lock, NULL) == 0);
	ENSURE(pthread_cond_init(&w->more, NULL) == 0);
	return w;
}

struct os_worker *os_disk_pool_new(struct os *os, uint32_t threads_max)
{
	struct os_worker *w = os_worker_new(os);
	ENSURE(threads_max <= THREADS_MAX);
	w->threads_max = threads_max;
	w->stack_bytes = SMALL_STACK_BYTES;
	return w;
}

static int thread_new(pthread_t *thread, size_t stack_bytes, void *(*run)(void *), void *arg)
{
	sigset_t all, before;
	pthread_attr_t attr;
	ENSURE(pthread_attr_init(&attr) == 0);
	if (stack_bytes > 0)
		(void)pthread_attr_setstacksize(&attr, stack_bytes);
	(void)sigfillset(&all);
	ENSURE(pthread_sigmask(SIG_SETMASK, &all, &before) == 0);
	int error = pthread_create(thread, &attr, run, arg);
	ENSURE(pthread_sigmask(SIG_SETMASK, &before, NULL) == 0);
	(void)pthread_attr_destroy(&attr);
	return -error;
}

int os_thread(pthread_t *thread, void *(*run)(void *), void *arg) { return thread_new(thread, 0, run, arg); }

void os_work(struct io *io, struct io_work *work)
{
	struct os *os = os_of(io);
	if (!os->worker)
		os->worker = os_worker_new(os);
	os_worker_give(os->worker, work);
}

void os_worker_give(struct os_worker *w, struct io_work *work)
{
	if (w->in_flight >= w->running && w->running < w->threads_max && thread_new(&w->threads[w->running], w->stack_bytes, helper, w) == 0)
		w->running++;
	work->post.fn = done;
	work->impl = w;
	w->in_flight++;
	if (!w->running) { /* no thread is to be had: slower, but it goes on */
		work->run(work->ctx);
		w->io->v->post(w->io, &work->post);
		return;
	}
	ENSURE(pthread_mutex_lock(&w->lock) == 0);
	list_add(&w->waiting, work);
	ENSURE(pthread_mutex_unlock(&w->lock) == 0);
	ENSURE(pthread_cond_signal(&w->more) == 0);
}

bool os_works_in_flight(const struct os *os)
{
	return os->worker && os->worker->in_flight > 0;
}

void os_worker_stop_threads(struct os_worker *w)
{
	if (!w)
		return;
	ENSURE(pthread_mutex_lock(&w->lock) == 0);
	w->stop = true;
	ENSURE(pthread_cond_broadcast(&w->more) == 0);
	ENSURE(pthread_mutex_unlock(&w->lock) == 0);
	while (w->running > 0)
		ENSURE(pthread_join(w->threads[--w->running], NULL) == 0);
	w->stop = false;
}

void os_worker_free(struct os_worker *w)
{
	if (!w)
		return;
	ENSURE(w->in_flight == 0);
	os_worker_stop_threads(w);
	ENSURE(pthread_mutex_destroy(&w->lock) == 0);
	ENSURE(pthread_cond_destroy(&w->more) == 0);
	free(w);
}
