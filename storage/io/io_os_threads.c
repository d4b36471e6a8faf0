/* storage/io/io_os_threads.c: the owner's side of the I/O threads. It turns calls of struct io into commands, and events into callbacks.
 * io_os_threads_impl.h has the rules.
 *
 * A connection on a thread keeps its slot here, with CONN_REMOTE. CONN_RECV then means that the thread has been given the socket.
 * The functions of this file enter the vtable when the threads start, so an io without threads never runs them. */
#include "io_os_threads_impl.h"

#include <errno.h>

enum { STALL_NS = 200 * 1000 * 1000, RECV_BUFFERS_MIN = 16, GROUP_EVENTS = 16 };

struct os_threads {
	uint32_t count;
	uint32_t local, local_max; /* plain client connections that the owner serves itself */
	uint64_t reaped_ns;        /* when the sockets were last looked at */
	io_tls_fn *on_tls;
	struct io_thread *all[];
};

/* ---- commands ---- */

static void add_command(struct io_thread *t, struct command m) { buf_append(&t->commands.filling, &m, sizeof m); }

void os_threads_hand_over(struct os *os, struct os_conn *c)
{
	if (!(c->flags & CONN_RECV))
		add_command(os->threads->all[c->thread], (struct command){ .kind = COMMAND_ADOPT, .conn = c->remote });
	c->flags |= CONN_RECV;
}

static void command(struct os *os, struct os_conn *c, struct command m)
{
	os_threads_hand_over(os, c); /* the call may come from inside `accepted` */
	m.conn = c->remote;
	add_command(os->threads->all[c->thread], m);
}

static void publish(struct os_threads *p)
{
	for (uint32_t i = 0; i < p->count; i++)
		mailbox_publish(&p->all[i]->commands, SIZE_MAX);
}

static struct os_conn *remote(struct io *io, struct io_conn id)
{
	struct os_conn *c = os_conn_get(os_of(io), id);
	return c && c->flags & CONN_REMOTE ? c : NULL;
}

/* Returns false if nothing can be sent any more. EVENT_CLOSED then fails the send. */
static bool begin_send(struct os_conn *c)
{
	ENSURE(!(c->flags & CONN_SEND));
	c->flags |= CONN_SEND;
	return !(c->flags & CONN_CLOSING);
}

static void send_bytes(struct io *io, struct io_conn id, struct span bytes)
{
	struct os_conn *c = remote(io, id);
	if (!c)
		os_send(io, id, bytes);
	else if (begin_send(c))
		command(os_of(io), c, (struct command){ .kind = COMMAND_SEND, .bytes = bytes });
}

static int send_file(struct io *io, struct io_conn id, int file, uint64_t offset, uint64_t len)
{
	struct os_conn *c = remote(io, id);
	if (!c)
		return os_send_file(io, id, file, offset, len);
	ENSURE(!c->remote->tls_ctx && !c->pour);
	const int err = os_pour_new(os_of(io), file, offset, len, &c->pour);
	if (err == 0 && begin_send(c))
		command(os_of(io), c, (struct command){ .kind = COMMAND_SEND_FILE, .pour = c->pour });
	return err;
}

static void set_paused(struct io *io, struct io_conn id, bool paused)
{
	struct os_conn *c = remote(io, id);
	if (!c) {
		os_pause(io, id, paused);
	} else if (paused != ((c->flags & CONN_PAUSED) != 0)) {
		c->flags ^= CONN_PAUSED;
		command(os_of(io), c, (struct command){ .kind = paused ? COMMAND_PAUSE : COMMAND_RESUME });
	}
}

static void limit_reads(struct io *io, bool on)
{
	struct os_threads *p = os_of(io)->threads;
	os_limit_reads(io, on);
	for (uint32_t i = 0; p && i < p->count; i++)
		add_command(p->all[i], (struct command){ .kind = COMMAND_LIMIT_READS, .on = on });
}

static void close_conn(struct io *io, struct io_conn id, bool abort)
{
	struct os_conn *c = remote(io, id);
	if (!c) {
		os_close_conn(io, id, abort);
		return;
	}
	c->flags |= CONN_CLOSING | (abort ? CONN_ABORT : 0);
	command(os_of(io), c, (struct command){ .kind = abort ? COMMAND_ABORT : COMMAND_CLOSE });
}

/* The thread may have closed the descriptor, and its number may belong to another client by now. */
static int64_t peer_uid(struct io *io, struct io_conn id)
{
	const struct os_conn *c = remote(io, id);
	return c ? c->remote->uid : os_peer_uid(io, id);
}

static bool offload_tls(struct io *io, struct io_conn id, struct tls_ctx *ctx, io_tls_fn *on_tls)
{
	struct os_conn *c = remote(io, id);
	if (!c)
		return false;
	ENSURE(!(c->flags & CONN_RECV));
	os_of(io)->threads->on_tls = on_tls;
	c->remote->tls_ctx = tls_ctx_ref(ctx);
	c->remote->tls = calloc(1, sizeof *c->remote->tls);
	ENSURE(c->remote->tls != NULL);
	return true;
}

/* ---- the life of a connection ---- */

void os_threads_place(struct os *os, struct io_conn id, enum io_peer kind)
{
	struct os_threads *p = os->threads;
	struct os_conn *c = os_slot_at(os, id.slot);
	if (kind != IO_PEER_TLS && p->local < p->local_max) {
		p->local++;
		c->flags |= CONN_KEPT;
		return;
	}
	for (uint32_t i = 1; i < p->count; i++)
		c->thread = p->all[i]->conns < p->all[c->thread]->conns ? i : c->thread;
	p->all[c->thread]->conns++;
	c->flags |= CONN_REMOTE;
	c->remote = malloc(sizeof *c->remote);
	ENSURE(c->remote != NULL);
	*c->remote = (struct thread_conn){ .thread = p->all[c->thread], .id = id, .fd = c->fd,
					   .uid = kind == IO_PEER_LOCAL ? os_peer_uid(&os->io, id) : -1 };
}

void os_threads_release(struct os *os, struct os_conn *c)
{
	if (c->flags & CONN_KEPT) {
		os->threads->local--;
		return;
	}
	os->threads->all[c->thread]->conns--;
	if (c->flags & CONN_RECV)
		command(os, c, (struct command){ .kind = COMMAND_FORGET });
	else /* the owner has refused it */
		free(c->remote);
}

static void end_send(struct os *os, struct os_conn *c, int res)
{
	c->flags = (uint16_t)(c->flags & ~CONN_SEND);
	if (c->pour)
		os_pour_free(os, c->pour);
	c->pour = NULL;
	os->io.net->sent(os->io.net_owner, c->ctx, res);
}

static void finish(struct os *os, uint32_t slot, struct os_conn *c, int res)
{
	void *ctx = c->ctx;
	c->flags |= CONN_CLOSING;
	while (c->flags & CONN_SEND)
		end_send(os, c, res != 0 ? res : c->flags & CONN_ABORT ? -ECANCELED : -EPIPE);
	os_slot_give(os, slot);
	os->io.net->closed(os->io.net_owner, ctx, res);
}

/* ---- events ---- */

/* As with a socket of its own, the owner learns of the end of a paused connection only when it reads again. */
static void dispatch(struct os *os, const struct event *e, struct os_conn *c)
{
	const bool open = !(c->flags & CONN_CLOSING), reading = open && !(c->flags & CONN_PAUSED);
	switch (e->kind) {
	case EVENT_RECEIVED:
		if (open)
			os->io.net->received(os->io.net_owner, c->ctx, span_of(e + 1, (size_t)e->value));
		break;
	case EVENT_SENT:
		end_send(os, c, 0);
		break;
	case EVENT_TLS:
		if (e->value == IO_TLS_OPENED || e->value == IO_TLS_FAILED ? open : reading)
			os->threads->on_tls(c->ctx, (enum io_tls_event)e->value, &c->remote->tls->info);
		break;
	case EVENT_END: /* does not wait for the thread if it need not: the client may already be resuming its session */
		if (reading && c->flags & CONN_SEND)
			close_conn(&os->io, e->id, false);
		else if (reading)
			finish(os, e->id.slot, c, 0);
		break;
	case EVENT_CLOSED:
		finish(os, e->id.slot, c, e->value);
		break;
	case EVENT_HALTED:
		if (reading)
			command(os, c, (struct command){ .kind = COMMAND_RESUME });
		break;
	case EVENT_POLLED:
		break;
	}
}

static void dispatch_group(struct os *os, const struct event *const *events, uint32_t count)
{
	void *contexts[GROUP_EVENTS];
	uint32_t open = 0;
	for (uint32_t i = 0; i < count; i++) {
		const struct os_conn *c = os_conn_get(os, events[i]->id);
		if (c)
			contexts[open++] = c->ctx;
	}
	if (os->io.net_prefetch)
		os->io.net_prefetch(contexts, open);
	for (uint32_t i = 0; i < count; i++) {
		struct os_conn *c = os_conn_get(os, events[i]->id);
		if (c)
			dispatch(os, events[i], c);
	}
}

static uint32_t take_events(struct os *os, struct io_thread *t)
{
	const struct span batch = mailbox_take(&t->events);
	const struct event *group[GROUP_EVENTS];
	uint32_t total = 0;
	for (size_t at = 0; at < batch.len;) {
		uint32_t count = 0;
		while (at < batch.len && count < GROUP_EVENTS) {
			const struct event *e = (const void *)(batch.data + at);
			at += sizeof *e + (e->kind == EVENT_RECEIVED ? align_up((size_t)e->value, 8) : 0);
			if (e->kind == EVENT_POLLED)
				t->polling = false;
			else
				group[count++] = e;
		}
		dispatch_group(os, group, count);
		total += count;
	}
	os->batch_average += total;
	return total;
}

static uint32_t exchange(struct os *os, uint64_t deadline_ns)
{
	struct os_threads *p = os->threads;
	publish(p);
	for (uint32_t i = 0; i < p->count && deadline_ns != 0; i++)
		deadline_ns = mailbox_may_sleep(&p->all[i]->events, &os->io) ? deadline_ns : 0;
	uint32_t count = os->driver->reap(&os->io, deadline_ns);
	for (uint32_t i = 0; i < p->count; i++)
		count += take_events(os, p->all[i]);
	publish(p); /* a pause, a close or a new socket does not wait for the end of the turn */
	return count;
}

/* After the process was frozen, the heartbeats of its clients are still in their sockets. The owner must see them before its timeouts. */
static uint32_t catch_up(struct os *os)
{
	struct os_threads *p = os->threads;
	const uint64_t deadline_ns = os_now() + STALL_NS;
	uint32_t count = 0;
	for (uint32_t i = 0; i < p->count; i++) {
		if (!p->all[i]->polling)
			add_command(p->all[i], (struct command){ .kind = COMMAND_POLL });
		p->all[i]->polling = true;
	}
	for (uint32_t i = 0; i < p->count; i++)
		while (p->all[i]->polling && os_now() < deadline_ns)
			count += exchange(os, deadline_ns);
	p->reaped_ns = os_now();
	return count;
}

static uint32_t reap(struct io *io, uint64_t deadline_ns)
{
	struct os *os = os_of(io);
	struct os_threads *p = os->threads;
	const uint64_t expected_ns = MAX_OF(p->reaped_ns, deadline_ns);
	const uint32_t count = exchange(os, deadline_ns);
	p->reaped_ns = os_now();
	return count + (p->reaped_ns - MIN_OF(p->reaped_ns, expected_ns) > STALL_NS ? catch_up(os) : 0);
}

static void push(struct io *io)
{
	publish(os_of(io)->threads);
	os_of(io)->driver->push(io);
}

/* ---- starting and stopping ---- */

static void thread_free(struct io_thread *t)
{
	mailbox_close(&t->commands);
	mailbox_close(&t->events);
	ENSURE(sem_destroy(&t->started) == 0 && sem_destroy(&t->released) == 0);
	free(t);
}

static struct io_thread *thread_start(const struct io_os_config *config, char text[256])
{
	struct io_thread *t = calloc(1, sizeof *t);
	ENSURE(t != NULL && sem_init(&t->started, 0, 0) == 0 && sem_init(&t->released, 0, 0) == 0);
	t->config = *config;
	mailbox_open(&t->commands);
	mailbox_open(&t->events);
	const int err = os_thread(&t->id, thread_run, t);
	while (err == 0 && sem_wait(&t->started) != 0)
		;
	if (err == 0 && t->error == 0)
		return t;
	if (err == 0) {
		ENSURE(pthread_join(t->id, NULL) == 0);
		(void)snprintf(text, 256, "%s", t->error == -EMFILE ? "too many open files; raise ulimit -n, or lower io_threads" : t->error_text);
	} else {
		(void)snprintf(text, 256, "cannot create a thread: %s; check the limit on processes", strerror(-err));
	}
	thread_free(t);
	return NULL;
}

uint32_t io_os_start_threads(struct io *io, uint32_t count, uint32_t local_max, char text[256])
{
	struct os *os = os_of(io);
	struct io_os_config config = os->config;
	struct os_threads *p = calloc(1, sizeof *p + count * sizeof(struct io_thread *));
	ENSURE(p != NULL && !os->threads);
	config.dir = NULL;
	config.backend = os->driver == epoll_driver() ? IO_BACKEND_EPOLL : IO_BACKEND_URING;
	config.conns_max = 2 * os->conns_max; /* a socket may close later than its slot here is reused */
	while (config.recv_buffers > RECV_BUFFERS_MIN && config.recv_buffers * count > os->config.recv_buffers)
		config.recv_buffers /= 2;
	while (p->count < count && (p->all[p->count] = thread_start(&config, text)) != NULL)
		p->count++;
	if (p->count == 0) {
		free(p);
		return 0;
	}
	p->local_max = local_max;
	p->reaped_ns = os_now();
	os->threads = p;
	os->vtable.reap = reap;
	os->vtable.push = push;
	os->vtable.send = send_bytes;
	os->vtable.send_file = send_file;
	os->vtable.pause = set_paused;
	os->vtable.limit_reads = limit_reads;
	os->vtable.close_conn = close_conn;
	os->vtable.peer_uid = peer_uid;
	os->vtable.offload_tls = offload_tls;
	io->backend.threads = p->count;
	return p->count;
}

void os_threads_stop(struct os *os)
{
	struct os_threads *p = os->threads;
	if (!p)
		return;
	publish(p);
	for (uint32_t i = 0; i < p->count; i++) {
		struct io_thread *t = p->all[i];
		t->stopping = true;
		mailbox_abandon(&t->events);
		t->io->v->wake(t->io);
		ENSURE(sem_post(&t->released) == 0 && pthread_join(t->id, NULL) == 0);
		thread_free(t);
	}
	free(p);
	os->threads = NULL;
	os->vtable.reap = os->driver->reap;
	for (uint32_t slot = 0; slot < os->conns_made; slot++) {
		struct os_conn *c = os_slot_at(os, slot);
		if (!(c->flags & CONN_REMOTE))
			continue;
		if (c->pour)
			os_pour_free(os, c->pour);
		os_slot_give(os, slot);
	}
}
