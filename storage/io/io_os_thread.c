/* storage/io/io_os_thread.c: the loop of one I/O thread. It runs the owner's commands on an io of its own, and reports what happens.
 * io_os_threads_impl.h has the rules. */
#include "io_os_threads_impl.h"

#include <errno.h>
#include <sys/prctl.h>
#include <unistd.h>

/* ---- events ---- */

static void add_event(struct io_thread *t, struct event e)
{
	t->last_event = t->events.filling.len;
	buf_append(&t->events.filling, &e, sizeof e);
}

void thread_report(struct thread_conn *c, enum event_kind kind, int32_t value)
{
	add_event(c->thread, (struct event){ c->id, kind, value });
}

static struct event *last_event(const struct io_thread *t) { return (struct event *)(void *)(t->events.filling.data + t->last_event); }

/* Consecutive reads of a connection become one event, so that the owner has to assemble fewer frames. */
void thread_report_bytes(struct thread_conn *c, struct span bytes)
{
	struct io_thread *t = c->thread;
	struct buf *out = &t->events.filling;
	if (out->len + sizeof(struct event) + bytes.len > EVENTS_MAX)
		mailbox_publish(&t->events, EVENTS_MAX);
	if (out->len == 0 || last_event(t)->kind != EVENT_RECEIVED || memcmp(&last_event(t)->id, &c->id, sizeof c->id) != 0)
		thread_report(c, EVENT_RECEIVED, 0);
	out->len = t->last_event + sizeof(struct event) + (size_t)last_event(t)->value;
	last_event(t)->value += (int32_t)bytes.len;
	buf_append(out, bytes.data, bytes.len);
	(void)buf_extend(out, align_up(out->len, 8) - out->len);
}

static void report_end(struct thread_conn *c)
{
	if (c->tls)
		thread_tls_report_end(c);
	if (c->at_end)
		thread_report(c, EVENT_END, 0);
}

/* ---- sockets ---- */

static void conn_free(struct thread_conn *c)
{
	chain_leave(&c->listed);
	if (c->tls)
		thread_tls_free(c);
	free(c);
}

static void halt_if_ahead(struct thread_conn *c, size_t bytes)
{
	const struct io_thread *t = c->thread;
	c->unseen_bytes += bytes;
	if (c->unseen_bytes < t->config.recv_buffer_bytes)
		return;

	c->unseen_bytes = 0;
	os_pause(t->io, c->socket, true);
	thread_report(c, EVENT_HALTED, 0);
}

static void on_received(void *owner, void *ctx, struct span bytes)
{
	struct thread_conn *c = ctx;
	(void)owner;
	if (bytes.len == 0) {
		c->at_end = true;
		report_end(c);
	} else if (c->tls) {
		thread_tls_received(c, bytes);
	} else {
		thread_report_bytes(c, bytes);
	}

	if (os_of(c->thread->io)->limits_reads)
		halt_if_ahead(c, bytes.len);
}

/* After a failure the socket closes, and EVENT_CLOSED ends the owner's send. */
static void on_sent(void *owner, void *ctx, int res)
{
	struct thread_conn *c = ctx;
	(void)owner;
	c->busy = res != 0;
	if (c->tls)
		thread_tls_flush(c);
	else if (res == 0)
		thread_report(c, EVENT_SENT, 0);
}

static void on_closed(void *owner, void *ctx, int res)
{
	struct thread_conn *c = ctx;
	(void)owner;
	c->gone = true;
	if (c->forgotten)
		conn_free(c);
	else
		thread_report(c, EVENT_CLOSED, res);
}

void thread_send(struct thread_conn *c, struct span bytes)
{
	c->busy = true;
	os_send(c->thread->io, c->socket, bytes);
}

/* ---- commands ---- */

static void adopt(struct io_thread *t, struct thread_conn *c)
{
	chain_append(&t->all, &c->listed);
	if (!os_conn_adopt(os_of(t->io), c->fd, CONN_WEB, c, &c->socket))
		on_closed(t, c, -EMFILE);
	else if (c->tls)
		os_set_costly(t->io, c->socket, true);
}

static void run_command(struct io_thread *t, const struct command *m)
{
	struct thread_conn *c = m->conn;
	if (c->gone) {
		if (m->kind == COMMAND_FORGET)
			conn_free(c);
		return;
	}
	switch (m->kind) {
	case COMMAND_ADOPT:
		adopt(t, c);
		break;
	case COMMAND_SEND:
		if (c->tls) {
			c->tls->plain = m->bytes;
			c->tls->owes_sent = true;
			thread_tls_flush(c);
		} else {
			thread_send(c, m->bytes);
		}
		break;
	case COMMAND_SEND_FILE:
		c->busy = true;
		os_send_pour(os_of(t->io), c->socket, m->pour);
		break;
	case COMMAND_PAUSE:
		os_pause(t->io, c->socket, true);
		break;
	case COMMAND_RESUME:
		os_pause(t->io, c->socket, false);
		report_end(c);
		break;
	case COMMAND_CLOSE:
		if (c->tls) {
			c->tls->closing = true;
			thread_tls_flush(c);
		} else {
			os_close_conn(t->io, c->socket, false);
		}
		break;
	case COMMAND_ABORT:
		os_close_conn(t->io, c->socket, true);
		break;
	case COMMAND_FORGET: /* no timeout of the owner would end a send of TLS's own records */
		c->forgotten = true;
		os_close_conn(t->io, c->socket, c->busy);
		break;
	case COMMAND_POLL:
	case COMMAND_LIMIT_READS:
		break;
	}
}

/* One reap handles a limited number of sockets. Clients that never stop sending must not keep the owner waiting, though. */
static void poll_all(struct io_thread *t)
{
	enum { SOCKETS_PER_REAP = 16 }; /* the fewest receive buffers */
	const uint32_t most = 4 * os_of(t->io)->conns_open + SOCKETS_PER_REAP;
	os_of(t->io)->costly.suspended = true; /* or this would wait for every handshake */
	for (uint32_t total = 0, quiet = 0; total < most && quiet < 2;) {
		const uint32_t count = io_reap(t->io, 0);
		total += count;
		quiet = count == 0 ? quiet + 1 : 0;
	}
	os_of(t->io)->costly.suspended = false;
	add_event(t, (struct event){ .kind = EVENT_POLLED });
}

static size_t run_commands(struct io_thread *t)
{
	const struct span batch = mailbox_take(&t->commands);
	const struct command *all = (const void *)batch.data;
	const size_t count = batch.len / sizeof *all;
	for (size_t i = 0; i < count; i++) {
		if (all[i].kind == COMMAND_POLL)
			poll_all(t);
		else if (all[i].kind == COMMAND_LIMIT_READS)
			os_limit_reads(t->io, all[i].on);
		else
			run_command(t, &all[i]);
	}
	return count;
}

void *thread_run(void *thread)
{
	static const struct io_net_events events = { .received = on_received, .sent = on_sent, .closed = on_closed };
	struct io_thread *t = thread;
	(void)prctl(PR_SET_NAME, "hillock-io");
	t->error = os_open_sockets(&t->config, &t->io, t->error_text);
	ENSURE(sem_post(&t->started) == 0);
	if (t->error)
		return NULL;
	t->io->web = &events; /* such connections stay open when the peer ends its stream, so the owner decides when they close */
	while (!t->stopping) {
		const bool sleeps = run_commands(t) == 0 && mailbox_may_sleep(&t->commands, t->io);
		(void)io_reap(t->io, sleeps ? os_now() + 3600ull * 1000000000 : 0);
		mailbox_publish(&t->events, EVENTS_MAX);
	}
	while (sem_wait(&t->released) != 0)
		;
	(void)run_commands(t);
	t->io->v->free(t->io);
	for (struct chain_node *at = t->all.first, *next; at; at = next) {
		next = at->next;
		conn_free(CONTAINER_OF(at, struct thread_conn, listed));
	}
	tls_thread_end();
	return NULL;
}
