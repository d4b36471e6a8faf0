/* clientlib/client/fork.c: see fork.h. In the flow: fork -> FORK (in the child) -> every open client. */
#include <errno.h>
#include <signal.h>
#include <sys/random.h>
#include <unistd.h>

#include "client.h"

/* Fork handlers and signal handlers get no context. */
static struct {
	pthread_once_t once;
	pthread_mutex_t lock;
	struct hlk *_Atomic first;
	_Atomic uint32_t visitors; /* calls of fork_visit that are in progress */
	pid_t parent;
} opened = { .once = PTHREAD_ONCE_INIT, .lock = PTHREAD_MUTEX_INITIALIZER };

static void lock(void) { (void)pthread_mutex_lock(&opened.lock); }
static void unlock(void) { (void)pthread_mutex_unlock(&opened.lock); }

static void before_fork(void)
{
	lock();
	opened.parent = getpid();
}

static void close_copy(int *fd)
{
	if (*fd >= 0)
		(void)close(*fd);
	*fd = -1;
}

static void give_up(struct hlk *c)
{
	c->inherited = c->closing = c->loop->shared.inherited = true;
	c->loop->shared.on = false;
	close_copy(&c->loop->epoll_fd);
	close_copy(&c->loop->timer_fd);
	close_copy(&c->loop->wake_fd);
}

/* It allocates nothing: another thread may have been changing the client. */
static void carry_on(struct hlk *c)
{
	struct forked *f = &c->forked;
	f->session_of = f->session_of ? f->session_of : opened.parent;
	f->producer_of = f->producer_of ? f->producer_of : opened.parent;
	f->unused = true;
	for (uint32_t i = 0; i < c->node_count; i++)
		c->nodes[i].job = NULL; /* its thread is gone */
}

static void leave_to_parent(const struct hlk *c, struct link *l)
{
	close_copy(&l->fd);
	if (c->inherited || (l->state != LINK_WAITING && !c->mock)) {
		l->failed = true;
		l->fail_code = HLK_NETWORK;
		l->fail_text = "the connection stays with the parent process";
	}
}

static void in_child(void)
{
	int saved = errno;
	opened.visitors = 0; /* their threads are gone */
	for (struct hlk *c = opened.first; c; c = c->forked.next) {
		c->loop->interrupt.pending = c->loop->interrupt.noticed = false; /* it was meant for the parent */
		close_copy(&c->link.fd); /* first, so that loop_reopen finds free descriptors */
		if (c->loop->shared.inherited || c->loop->in_step || c->loop->shared.on || !loop_reopen(c))
			give_up(c);
		else
			carry_on(c);

		leave_to_parent(c, &c->link);
		for (int i = 0; c->dial.others && i < DIAL_OTHERS; i++)
			leave_to_parent(c, &c->dial.others[i]);
	}
	unlock();
	errno = saved;
}

static void install(void)
{
	ENSURE(pthread_atfork(before_fork, unlock, in_child) == 0);
}

void fork_watch(struct hlk *c)
{
	ENSURE(pthread_once(&opened.once, install) == 0);
	lock();
	struct hlk *next = opened.first;
	c->forked.next = next;
	if (next)
		next->forked.prev = c;
	opened.first = c;
	unlock();
}

void fork_unwatch(struct hlk *c)
{
	lock();
	struct hlk *prev = c->forked.prev, *next = c->forked.next;
	if (next)
		next->forked.prev = prev;
	atomic_store(prev ? &prev->forked.next : &opened.first, next);
	unlock();
	while (opened.visitors > 0) /* one that began earlier may have reached `c` */
		(void)usleep(1);
}

void fork_visit(const struct hlk *only, void (*fn)(struct hlk *c))
{
	int before;
	(void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &before); /* a visit that never ends would block every close */
	opened.visitors++;
	for (struct hlk *c = opened.first; c; c = c->forked.next)
		if (!only || c == only)
			fn(c);
	opened.visitors--;
	(void)pthread_setcancelstate(before, &before);
}

int fork_error(struct hlk *c)
{
	return error_set(c, HLK_CLOSED, "this client was running at the fork and belongs to the parent process; open a new one");
}

void fork_first_turn(struct loop *l)
{
	l->forked = false;
	lock();
	for (struct hlk *c = opened.first; c; c = c->forked.next) {
		if (c->loop == l) {
			c->forked.unused = false;
			alarm_set(&l->due, &c->alarm, 0);
		}
	}
	unlock();
}

static bool is_alive(pid_t pid)
{
	return kill(pid, 0) == 0 || errno != ESRCH;
}

static void randomize(void *out, size_t size)
{
	ENSURE(getrandom(out, size, 0) == (ssize_t)size); /* hlk_open has used it before */
}

void fork_session(struct hlk *c)
{
	pid_t owner = c->forked.session_of;
	c->forked.session_of = 0;
	if (owner != 0) /* the parent may have used later ones since the fork */
		randomize(&c->dial.series, sizeof c->dial.series);
	if (owner == 0 || c->mock || !is_alive(owner))
		return;
	randomize(c->session.id, sizeof c->session.id);
	randomize(&c->random, sizeof c->random);
	c->random |= 1;
	c->session.known = c->force = false;
	worker_moved(c); /* its tasks are the parent's */
}

/* Inherited submissions keep their id, so that the broker recognizes them when both processes send them. New ones need a new id
 * even if the parent is gone, because it may have had other children. */
bool fork_producer(struct hlk *c)
{
	c->forked.unused = false;
	if (!c->mock) {
		publish_flush(c);
		if (c->producer.unresolved > 0)
			return false;
		submit_wait_close(c);
		randomize(&c->producer.id, sizeof c->producer.id);
		c->producer.id |= 1;
	}
	c->forked.producer_of = 0;
	return true;
}
