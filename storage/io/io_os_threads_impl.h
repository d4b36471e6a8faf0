/* storage/io/io_os_threads_impl.h: what the owner of an io and its I/O threads exchange. docs/adr/0071 has the reasons.
 *
 *   owner (io_os_threads.c) -> commands -> I/O thread (io_os_thread.c, io_os_thread_tls.c) -> socket
 *                           <-  events  <-
 *
 * 1. A connection stays on one thread, so its commands and its events keep their order.
 * 2. COMMAND_FORGET is the last command of a connection. The thread frees it after that, once its socket is closed.
 * 3. The owner drops the events of a connection that it has forgotten: their id is stale.
 * 4. The thread reads the bytes of a send where the owner has them, until it reports EVENT_SENT or EVENT_CLOSED.
 * 5. A thread stops reading while the owner is EVENTS_MAX bytes behind, so TCP slows the clients down as it does without threads.
 * 6. While reads are limited, a thread also stops reading a connection until the owner has seen its last receive buffer. */
#pragma once

#include <semaphore.h>

#include "io_os_impl.h"
#include "io_os_mailbox.h"
#include "wire/base/chain.h"
#include "wire/tls/tls.h"

enum { EVENTS_MAX = 256 << 10 };

enum command_kind {
	COMMAND_ADOPT,
	COMMAND_SEND,
	COMMAND_SEND_FILE,
	COMMAND_PAUSE,
	COMMAND_RESUME,
	COMMAND_CLOSE,
	COMMAND_ABORT,
	COMMAND_FORGET,
	COMMAND_POLL, /* without a connection: read the sockets, then report EVENT_POLLED */
	COMMAND_LIMIT_READS, /* without a connection */
};

struct command {
	enum command_kind kind;
	struct thread_conn *conn;
	union {
		struct span bytes;
		struct os_pour *pour;
		bool on;
	};
};

enum event_kind {
	EVENT_RECEIVED, /* `value` bytes follow, padded to a multiple of 8 */
	EVENT_SENT,     /* only of a send that succeeded */
	EVENT_TLS,      /* `value` is an enum io_tls_event */
	EVENT_END,      /* the peer has ended its stream. Repeated after COMMAND_RESUME, because a paused connection ignores it */
	EVENT_CLOSED,   /* `value` is the result */
	EVENT_POLLED,
	EVENT_HALTED,   /* the thread has paused the connection, and waits for COMMAND_RESUME */
};

struct event {
	struct io_conn id; /* the owner's */
	enum event_kind kind;
	int32_t value;
};
_Static_assert(sizeof(struct event) % 8 == 0, "received bytes are 8-aligned, so that frames can be read in place");

struct thread_conn {
	/* Set by the owner before COMMAND_ADOPT. */
	struct io_thread *thread;
	struct io_conn id;
	struct tls_ctx *tls_ctx; /* NULL: the bytes are plain */
	int fd;
	int64_t uid;

	/* The thread's. */
	struct io_conn socket;   /* in the thread's io */
	size_t unseen_bytes;     /* read since the last EVENT_HALTED, while reads are limited */
	bool busy;               /* the socket has a send */
	bool at_end;             /* the peer has ended its stream */
	bool gone, forgotten;
	struct chain_node listed;
	struct thread_tls {
		struct io_tls_info info; /* the owner reads a member after the event that it belongs to */
		struct tls *session;     /* NULL until the first bytes arrive */
		struct span plain;       /* the part of the owner's send that is not encrypted yet */
		struct buf sending;
		bool open, broken, owes_sent, closing;
	} *tls;
};

struct io_thread {
	/* The owner's. */
	pthread_t id;
	uint32_t conns;
	bool polling;    /* COMMAND_POLL is not answered yet */

	struct mailbox commands, events;
	sem_t started, released; /* `io` or `error` is set; the owner no longer uses `io` */
	_Atomic bool stopping;
	struct io_os_config config;
	int error;
	char error_text[256];

	/* The thread's. */
	struct io *io;
	struct chain all;
	size_t last_event; /* its offset in events.filling, unless that is empty */
	uint8_t record[TLS_RECORD_BYTES];
};

/* io_os_thread.c */
void *thread_run(void *thread);
void thread_report(struct thread_conn *c, enum event_kind kind, int32_t value);
void thread_report_bytes(struct thread_conn *c, struct span bytes);
void thread_send(struct thread_conn *c, struct span bytes);

/* io_os_thread_tls.c */
void thread_tls_received(struct thread_conn *c, struct span bytes);
void thread_tls_report_end(struct thread_conn *c);
void thread_tls_flush(struct thread_conn *c); /* starts the next send or the close, if the socket is free */
void thread_tls_free(struct thread_conn *c);
