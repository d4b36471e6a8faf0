/* clientlib/client/loop.c: waiting for what is due, for one client or for all that are beside each other. In the flow: around it.
 *
 *   hlk_process: each client that is due -> client_step -> when is it due again? -> arm the timer
 *
 * 1. One descriptor, an epoll set with sockets, timer and wake-up inside, stands for everything that can become due.
 * 2. The timer is armed for the earliest deadline; what is due without a deadline arms it for now. It is never moved to
 *    later: each frame puts a heartbeat off, and one needless turn costs less.
 * 3. A client that is not due costs nothing, and keeps no buffer to read into.
 * 4. A socket is read only if epoll has reported it, and the wake-up is written only if another poll or thread can be waiting. */
#include <errno.h>
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "client.h"

static bool watch(const struct loop *l, int fd, uint32_t events)
{
	struct epoll_event event = { .events = events };
	return fd >= 0 && epoll_ctl(l->epoll_fd, EPOLL_CTL_ADD, fd, &event) == 0;
}

static bool open_descriptors(struct loop *l)
{
	l->armed_ms = INT64_MAX;
	l->pid = getpid();
	l->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
	l->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
	l->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	return l->epoll_fd >= 0 && watch(l, l->timer_fd, EPOLLIN) && watch(l, l->wake_fd, EPOLLIN | EPOLLET);
}

bool loop_reopen(struct hlk *c)
{
	struct loop *l = c->loop;
	const int known = l->epoll_fd; /* to the program, by hlk_fd */
	if (l->pid == getpid())
		return known >= 0;
	(void)close(l->timer_fd);
	(void)close(l->wake_fd);
	bool opened = open_descriptors(l) && dup3(l->epoll_fd, known, O_CLOEXEC) == known;
	if (l->epoll_fd >= 0)
		(void)close(l->epoll_fd);
	l->epoll_fd = known;
	l->forked = true;
	hlk_wake(c);
	return opened;
}

int loop_join(struct hlk *c, struct hlk *beside, struct hlk_error *error)
{
	struct loop *l = c->loop = beside ? beside->loop : calloc(1, sizeof *l);
	ENSURE(l != NULL);
	if (l->clients++ > 0)
		return HLK_OK;
	shared_init(&l->shared);
	if (open_descriptors(l))
		return HLK_OK;
	error_fill(error, HLK_RESOURCE_EXHAUSTED, "cannot create the client's four file descriptors (one with options.beside): %s",
		   strerror(errno));
	return HLK_RESOURCE_EXHAUSTED;
}

bool loop_dial_begin(struct hlk *c)
{
	struct loop *l = c->loop;
	chain_leave(&c->to_dial);
	if (c->dials || c->mock || l->under) /* under a handler no other gets on */
		return true;
	c->dials = l->dials < DIALS_MAX;
	l->dials += c->dials;
	if (!c->dials) {
		chain_append(&l->to_dial, &c->to_dial);
		c->dial.due_ms = INT64_MAX;
	}
	return c->dials;
}

void loop_dial_end(struct hlk *c)
{
	struct loop *l = c->loop;
	l->dials -= c->dials;
	c->dials = false;
	if (!l->to_dial.first || l->dials == DIALS_MAX)
		return;
	struct hlk *next = CONTAINER_OF(l->to_dial.first, struct hlk, to_dial);
	(void)loop_dial_begin(next);
	next->dial.due_ms = 0;
	client_touch(next);
}

void loop_leave(struct hlk *c)
{
	struct loop *l = c->loop;
	const int fds[] = { l->epoll_fd, l->timer_fd, l->wake_fd };
	alarm_set(&l->due, &c->alarm, INT64_MAX);
	chain_leave(&c->to_dial);
	chain_leave(&c->handlers.postponed);
	loop_dial_end(c);
	if (--l->clients > 0)
		return;
	for (size_t i = 0; i < COUNT_OF(fds); i++)
		if (fds[i] >= 0)
			(void)close(fds[i]);
	buf_free(&l->spare_in);
	free(l->spare_tls);
	spares_free(&l->spares);
	tls_ctx_unref(l->tls_ctx);
	free(l->due.at);
	shared_free(&l->shared);
	free(l);
}

int hlk_fd(struct hlk *c)
{
	if (!c->loop->polled && (c->producer.unresolved > 0 || c->loop->woken))
		hlk_wake(c);
	c->loop->polled = true;
	return c->loop->epoll_fd;
}

void hlk_wake(struct hlk *c)
{
	const uint64_t one = 1;
	int saved = errno;
	ssize_t written = write(c->loop->wake_fd, &one, sizeof one); /* never read: each write is an edge, and 2^64 are far */
	(void)written;
	errno = saved;
}

void client_touch(struct hlk *c)
{
	struct loop *l = c->loop;
	bool keeper = l->shared.keeper.serving;
	c->touched = true;
	c->forked.unused = false;
	if (c->in_step && !keeper)
		return;
	alarm_set(&l->due, &c->alarm, 0);
	if ((l->in_step && !keeper) || l->woken)
		return;
	l->woken = true;
	if (l->polled || l->shared.on)
		hlk_wake(c);
}

static void arm(struct loop *l)
{
	int64_t due = alarms_next(&l->due);
	struct itimerspec spec = { .it_value = { 0 } };
	if (due == l->armed_ms || (l->armed_ms > 0 && due > l->armed_ms))
		return;
	l->armed_ms = due;
	if (due != INT64_MAX)
		spec.it_value = (struct timespec){ due / 1000, due % 1000 * 1000000 + 1 };
	(void)timerfd_settime(l->timer_fd, TFD_TIMER_ABSTIME, &spec, NULL);
}

void loop_plan(struct hlk *c)
{
	const int64_t due_ms = client_next_due(c);
	if (!c->alarm.place || c->alarm.at_ms != due_ms)
		alarm_set(&c->loop->due, &c->alarm, due_ms);
	if (!c->loop->in_step || c->loop->shared.keeper.serving)
		arm(c->loop);
}

void loop_flush(struct hlk *c)
{
	client_flush(c);
	loop_plan(c);
}

int hlk_flush(struct hlk *c)
{
	if (client_inherited(c))
		return fork_error(c);
	c->worker.timing.held_until_ms = 0;
	loop_flush(c);
	return HLK_OK;
}

/* Would epoll report it if this client had something to read? */
static bool input_is_watched(const struct hlk *c)
{
	const struct link *link = &c->link;
	return !c->due && !c->mock && !link->deaf && (!link->tls || (!link->tls_room && tls_phase(link->tls) == TLS_OPEN));
}

/* Waits for events, and puts the clients that are due into l->now. */
static void collect(struct loop *l, struct hlk *first, int timeout_ms)
{
	struct epoll_event events[1024] __attribute__((uninitialized));
	const bool woken = l->woken;
	uint32_t depth = timeout_ms != 0 ? shared_release(&l->shared) : 0;
	int count = epoll_wait(l->epoll_fd, events, COUNT_OF(events), woken ? 0 : timeout_ms);
	shared_retake(&l->shared, depth);
	int64_t begun_ms = client_now(first);
	bool all_seen = count >= 0 && count < (int)COUNT_OF(events);
	l->woken = false;
	if (l->armed_ms <= begun_ms)
		l->armed_ms = -1; /* has fired: whatever comes next is armed anew, which silences it */
	first->link.empty_ms = all_seen && input_is_watched(first) ? begun_ms : 0;
	chain_append(&l->now, &first->stepping);
	for (struct alarm *a; (a = alarms_take(&l->due, begun_ms));) {
		struct hlk *one = CONTAINER_OF(a, struct hlk, alarm);
		one->link.empty_ms = all_seen && input_is_watched(one) ? begun_ms : 0;
		chain_append(&l->now, &one->stepping);
	}
	for (int i = 0; i < count; i++) {
		struct hlk *one = events[i].data.ptr;
		if (one) {
			one->link.empty_ms = 0;
			chain_append(&l->now, &one->stepping);
		}
	}
}

static struct hlk *next_client(struct loop *l)
{
	struct hlk *one = l->now.first ? CONTAINER_OF(l->now.first, struct hlk, stepping) : NULL;
	if (one)
		chain_leave(&one->stepping);
	return one;
}

static void turn_end(struct loop *l)
{
	arm(l);
	if (l->shared.on)
		(void)pthread_cond_broadcast(&l->shared.stepped);
}

void loop_turn_under(struct loop *l, struct hlk *also, int timeout_ms)
{
	collect(l, l->current, timeout_ms);
	if (also)
		chain_append(&l->now, &also->stepping);
	for (struct hlk *one; (one = next_client(l));)
		if (!one->flushing)
			handlers_step_under(one);
	turn_end(l);
}

static int turn(struct hlk *c, int timeout_ms)
{
	struct loop *l = c->loop;
	if (l->forked)
		fork_first_turn(l);
	collect(l, c, timeout_ms);
	l->in_step = true;
	if (l->shared.on) {
		atomic_store(&l->shared.keeper.turn_ms, c->now_ms);
		atomic_fetch_add(&l->shared.keeper.phase, 1);
	}
	for (struct hlk *one; (one = l->current = next_client(l));) {
		one->in_step = true;
		client_step(one);
		one->in_step = false;
		one->link.empty_ms = 0;
		if (l->clients > 1 && one->link.out.len == 0 && one->link.out.cap <= SPARE_BYTES_MAX)
			spare_return(&l->spares.out, &one->link.out);
		loop_plan(one);
	}
	while (l->postponed.first) {
		struct hlk *one = CONTAINER_OF(l->postponed.first, struct hlk, handlers.postponed);
		chain_leave(&one->handlers.postponed);
		alarm_set(&l->due, &one->alarm, 0);
	}
	if (l->shared.on)
		atomic_fetch_add(&l->shared.keeper.phase, 1);
	l->in_step = false;
	turn_end(l);
	return HLK_OK;
}

int hlk_process(struct hlk *c)
{
	if (client_inherited(c))
		return fork_error(c);
	if (loop_in_callback(c->loop))
		return error_set(c, HLK_WRONG_STATE, "hlk_process cannot be called from a callback");
	int code = turn(c, 0);
	return c->loop->interrupt.noticed ? interrupt_take(c) : code;
}

int hlk_run(struct hlk *c, int timeout_ms)
{
	int code = loop_run(c, interrupt_pending(c) ? 0 : timeout_ms);
	return code == HLK_OK ? interrupt_take(c) : code;
}

int loop_run(struct hlk *c, int timeout_ms)
{
	if (client_inherited(c))
		return fork_error(c);
	if (loop_in_callback(c->loop))
		return error_set(c, HLK_WRONG_STATE, "hlk_run cannot be called from a callback");
	(void)client_now(c);
	loop_flush(c);
	return turn(c, timeout_ms);
}
