/* storage/io/io_os_impl.h: what the files io_os*.c share with each other and with the two back ends, io_uring*.c and io_epoll*.c.
 *
 * The io_os files hold the state of files, listeners and connections. A back end (struct os_driver) only starts requests and reports
 * their completions, each under the tag that it was started with. */
#pragma once

#include <pthread.h>
#include <sys/types.h>
#include <sys/un.h>

#include "io_os.h"
#include "io_post.h"
#include "spin.h"
#include "wire/base/chain.h"
#include "wire/base/map64.h"

struct os_worker;

struct os_file {
	int fd;             /* -1 = free */
	uint32_t in_flight;
	bool synced;        /* IO_DSYNC */
};

enum os_pour_step { POUR_FILL, POUR_DRAIN, POUR_WAIT };

/* A send from a file, through a pipe (io_os_splice.c). */
struct os_pour {
	struct os_pour *next;     /* in the list of those that are kept */
	int in, out;              /* of the pipe */
	unsigned room;
	const struct os *maker;   /* only this io frees it; an I/O thread borrows it */
	int file, fd;
	enum os_pour_step step;
	uint64_t offset, left;    /* what is not in the pipe yet */
	unsigned filled;
};

enum os_conn_flag {
	CONN_OPEN = 1,        /* the slot is in use */
	CONN_RECV = 2,        /* the back end has a receive */
	CONN_SEND = 4,        /* it has a send */
	CONN_NUDGE = 8,       /* it has a nudge */
	CONN_PAUSED = 16,
	CONN_CLOSING = 32,
	CONN_EOF = 64,        /* the peer's end of stream was seen */
	CONN_DRAINING = 128,
	CONN_ABORT = 256,
	CONN_CANCELLED = 512, /* the cancellation is on its way */
	CONN_LINK = 1024,
	CONN_WEB = 2048,
	CONN_REMOTE = 4096,   /* an I/O thread serves it */
	CONN_KEPT = 8192,     /* it is one of the few that stay with the owner of the I/O threads */
	CONN_COSTLY = 16384,  /* its input is rationed */
	CONN_WAITS = 32768,   /* io_os_costly.c has input of it */
};

struct os_conn {
	int fd;
	uint32_t generation;
	uint16_t flags;
	int16_t close_res;
	uint32_t next, prev;      /* free list, or the list of draining ones */
	uint32_t linger_ms;       /* when draining began; wraps, only differences count */
	uint32_t watched;         /* epoll only: the events that fd is registered for */
	union {
		uint32_t thread;  /* CONN_REMOTE: its index */
		bool had_turn;    /* otherwise: it is or was CONN_COSTLY, and some of that input has been handled */
	};
	void *ctx;
	union {
		const uint8_t *send_at;
		struct thread_conn *remote;
	};
	size_t send_left;
	struct os_pour *pour;     /* the send is one of a file */
};
_Static_assert(sizeof(struct os_conn) <= 64, "an idle connection must stay cheap");

enum os_owner { OS_NET, OS_LINKS, OS_WEB }; /* which callbacks of struct io a connection uses */

struct os_listener {
	struct os_listener *next;
	int fd;
	bool accepting, resting, stopping;
	bool watched;            /* epoll only: fd is registered */
	enum os_owner owner;
	enum io_peer kind;
	struct sockaddr_un path; /* local: to be removed at the stop */
	dev_t device;
	ino_t inode;
};

enum {
	OS_CHUNK_CONNS = 256,       /* slots are allocated in chunks, so that their addresses stay */
	OS_RESERVE = 16,
	OS_TRANSFER_MAX = 1 << 30,  /* the kernel takes a little less than 2 GiB at a time */
	OS_LINGER_NS = 1000 * 1000 * 1000,
	OS_LINGER_CHECK_NS = OS_LINGER_NS / 4,
	OS_ACCEPT_RETRY_NS = 100 * 1000 * 1000,
};
#define OS_NONE UINT32_MAX

/* A back end allocates a larger struct that begins with this one. */
struct os {
	struct io io; /* first: the vtable's `io` is cast back */
	const struct os_driver *driver;
	struct io_os_config config;

	/* reaping */
	bool limits_reads;        /* see io_vtable.limit_reads */
	uint32_t callbacks;       /* ran since the current reap began */
	uint32_t batch_average;   /* completions per reap, in eighths, moving */
	struct spin spin;
	uint64_t useful_ns;       /* when something last completed */
	struct spin write_spin;
	uint64_t write_spin_until_ns; /* the loop polls for a hurried write; 0 = it does not */
	struct io_posts posts;
	int wake_fd;

	/* files (io_os_file.c) */
	int dir_fd;
	struct os_file *files;
	uint32_t file_count;
	uint32_t ops_in_flight;
	int *locks;
	uint32_t lock_count;
	int reserve[OS_RESERVE];  /* given up for files when connections took every descriptor */
	uint32_t reserve_count;

	/* computation (io_os_work.c); NULL until the first io_work */
	struct os_worker *worker;

	/* files to sockets (io_os_splice.c): empty pipes */
	struct os_pour *pours;
	uint32_t pours_kept;

	/* connections (io_os_net.c) */
	uint32_t conns_max, conns_open, conns_made;
	uint32_t conn_free;       /* head of the list of free slots */
	struct os_conn **chunks;
	uint32_t linger_first, linger_last; /* connections that wait for the peer's end, oldest first */
	bool linger_armed;
	bool freeing;             /* no callbacks any more */

	/* input that waits for its turn (io_os_costly.c); ran: the last reap had some */
	struct { struct chain begun, fresh; struct map64 by_tag; bool takes_oldest, suspended, ran; } costly;

	/* I/O threads (io_os_threads.c) */
	struct os_threads *threads; /* NULL: there are none */

	/* listeners (io_os_listen.c) */
	struct os_listener *listeners;
	bool (*everywhere)(void *ctx, const char *url); /* see io_os.h; may be NULL */
	void *everywhere_ctx;
	int spare_fd;             /* given up for an instant to turn a caller away when descriptors run out */

	struct io_vtable vtable;
	char reason[256];         /* io.backend.reason */
};

/* The low three bits of a tag give the kind of request; the rest is a pointer or a connection. */
enum os_tag {
	OS_TAG_OP,        /* struct io_op * */
	OS_TAG_WAKE,
	OS_TAG_ACCEPT,    /* struct os_listener * */
	OS_TAG_RETRY,     /* struct os_listener *: the pause after EMFILE is over */
	OS_TAG_RECV,      /* slot and generation */
	OS_TAG_SEND,
	OS_TAG_NUDGE,     /* slot and generation: look at this connection again, from inside reap */
	OS_TAG_OTHER,     /* cancellations and wake-ups (0), and the linger timer (8) */
};
enum { OS_TAG_MASK = 7, OS_LINGER_TIMER = 8 | OS_TAG_OTHER };

/* No function here runs a callback, except reap. Every request completes exactly once, also if it is cancelled (-ECANCELED). A receive or
 * an accept reports any number of results before its last one. */
struct os_driver {
	const char *name;
	/* Sets *out to a zeroed struct os and returns 0, or returns -errno with the cause in `text` and leaves nothing behind. */
	int (*open)(const struct io_os_config *config, int wake_fd, struct os **out, char text[256]);
	void (*confined)(struct os *os);
	void (*close)(struct os *os); /* stops its threads; the caller frees `os` */

	uint32_t (*reap)(struct io *io, uint64_t deadline_ns);
	void (*submit)(struct io *io, struct io_op *op);
	void (*push)(struct io *io);

	void (*receive)(struct os *os, uint32_t slot, struct os_conn *c);        /* -> os_on_receive */
	void (*stop_receiving)(struct os *os, uint32_t slot, struct os_conn *c);
	void (*send)(struct os *os, uint32_t slot, struct os_conn *c);           /* send_at, send_left -> os_on_send */
	void (*pour)(struct os *os, uint32_t slot, struct os_conn *c);           /* the next step of c->pour -> os_on_send */
	void (*cancel)(struct os *os, uint32_t slot, struct os_conn *c);         /* the receive and the send */
	void (*nop)(struct os *os, uint64_t tag);                                /* completes with 0 in one of the next reaps */
	void (*timer)(struct os *os, uint64_t tag);                              /* OS_LINGER_TIMER or OS_TAG_RETRY */
	void (*accept)(struct os *os, struct os_listener *l);                    /* -> os_on_accept */
	void (*stop_accepting)(struct os *os, struct os_listener *l);            /* cancels the accept or the timer of `l` */
};

/* The two back ends. Each returns a constant table. */
const struct os_driver *uring_driver(void);
const struct os_driver *epoll_driver(void);

static inline struct os *os_of(struct io *io) { return (struct os *)(void *)io; }

static inline uint64_t os_tag(const void *pointer, enum os_tag kind)
{
	ENSURE(((uintptr_t)pointer & OS_TAG_MASK) == 0);
	return (uint64_t)(uintptr_t)pointer | kind;
}

static inline enum os_tag os_tag_kind(uint64_t tag) { return (enum os_tag)(tag & OS_TAG_MASK); }
static inline void *os_tag_pointer(uint64_t tag) { return (void *)(uintptr_t)(tag & ~(uint64_t)OS_TAG_MASK); }
static inline uint32_t os_tag_slot(uint64_t tag) { return (uint32_t)tag >> 3; }

static inline uint64_t os_conn_tag(uint32_t slot, const struct os_conn *c, enum os_tag kind)
{
	return (uint64_t)c->generation << 32 | (uint64_t)slot << 3 | kind;
}

static inline struct os_conn *os_slot_at(struct os *os, uint32_t slot)
{
	ENSURE(slot < os->conns_made);
	return &os->chunks[slot / OS_CHUNK_CONNS][slot % OS_CHUNK_CONNS];
}

/* The connection an owner's id names, or NULL where it is gone. */
static inline struct os_conn *os_conn_get(struct os *os, struct io_conn id)
{
	if (id.slot >= os->conns_made)
		return NULL;
	struct os_conn *c = os_slot_at(os, id.slot);
	return (c->flags & CONN_OPEN) && c->generation == id.generation ? c : NULL;
}

/* io_os.c */
uint64_t os_now(void);
int os_open_sockets(const struct io_os_config *config, struct io **out, char text[256]); /* io_os_open without files */

/* io_os_file.c */
struct os_file *os_file_get(struct os *os, int file);
int os_file_new(struct os *os, int fd);               /* its number; from then on it is closed by os_close */
/* openat() below the directory that does not fail for want of descriptors while the reserve lasts. -1 and errno. */
int os_open_below(struct os *os, const char *name, int how);
int os_open_dir(struct os *os, const char *name);     /* "" = the data directory; a descriptor or -errno */
int os_open(struct io *io, const char *name, unsigned flags);
void os_close(struct io *io, int file);
int64_t os_size(struct io *io, int file);
int os_allocate(struct io *io, int file, uint64_t bytes);
int os_truncate(struct io *io, int file, uint64_t bytes);
int os_rename(struct io *io, const char *from, const char *to);
int os_unlink(struct io *io, const char *name);
int os_sync_dir(struct io *io);
int os_mkdir(struct io *io, const char *name);
int64_t os_size_of(struct io *io, const char *name);
int os_list(struct io *io, const char *dir, void (*each)(void *ctx, const char *name), void *ctx);
int64_t os_free_bytes(struct io *io);
void os_reserve_fill(struct os *os);
void os_files_free(struct os *os);

/* io_os_lock.c */
int os_lock(struct io *io, const char *name);
bool os_pinned(struct io *io);
void os_mark_writer(int fd); /* the directory counts as locked for as long as a write to this file can land */

/* io_os_work.c */
int os_thread(pthread_t *thread, void *(*run)(void *), void *arg); /* one that takes no signals; 0 or -errno */
void os_work(struct io *io, struct io_work *work);
bool os_works_in_flight(const struct os *os);
struct os_worker *os_worker_new(struct os *os);                    /* one thread */
struct os_worker *os_disk_pool_new(struct os *os, uint32_t threads_max); /* small stacks: for system calls only */
void os_worker_give(struct os_worker *w, struct io_work *work);
void os_worker_stop_threads(struct os_worker *w); /* waits for the queued works; the next work starts a new thread. May be NULL */
void os_worker_free(struct os_worker *w);         /* may be NULL */

/* io_os_image.c */
void os_image(struct io *io, struct io_image *image);
void os_image_cancel(struct io *io, struct io_image *image);

/* io_os_splice.c */
void os_pour_prepare_socket(int fd);
int os_pour_new(struct os *os, int file, uint64_t offset, uint64_t len, struct os_pour **out); /* 0 or -errno */
/* Takes the result of the current step. 1 = start the next step; 0 = all is sent; else -errno. */
int os_pour_step(struct os_pour *p, int32_t res);
void os_pour_free(struct os *os, struct os_pour *p);
void os_pours_free(struct os *os);

/* io_os_net.c */
void os_net_init(struct os *os, uint32_t conns_max);
void os_net_free(struct os *os); /* drops what is still connected and waits until the back end has let go */
void os_conn_new(struct os *os, int fd, enum io_peer kind, enum os_owner owner);
bool os_conn_adopt(struct os *os, int fd, uint16_t flags, void *ctx, struct io_conn *out); /* false: no slot is free, and `fd` is closed */
void os_slot_give(struct os *os, uint32_t slot);
void os_conn_dialled(struct os *os, int fd, void *ctx); /* fd: or -errno */
/* `res` bytes at `bytes`, 0 for the end of the stream, or -errno. `more`: the receive goes on. */
void os_on_receive(struct os *os, uint64_t tag, const uint8_t *bytes, int32_t res, bool more);
void os_received(struct os *os, uint64_t tag, const uint8_t *bytes, int32_t res, bool more); /* the same, when it is its turn */
void os_on_send(struct os *os, uint64_t tag, int32_t res);
void os_on_nudge(struct os *os, uint64_t tag);
void os_on_linger(struct os *os);
void os_send(struct io *io, struct io_conn conn, struct span bytes);
int os_send_file(struct io *io, struct io_conn id, int file, uint64_t offset, uint64_t len);
void os_send_pour(struct os *os, struct io_conn id, struct os_pour *pour); /* the connection is open */
void os_pause(struct io *io, struct io_conn conn, bool paused);
void os_limit_reads(struct io *io, bool on);
void os_close_conn(struct io *io, struct io_conn conn, bool abort);
int64_t os_peer_uid(struct io *io, struct io_conn id);

/* io_os_costly.c. A tag is that of the connection's receive. */
void os_set_costly(struct io *io, struct io_conn id, bool costly);
void os_costly_receive(struct os *os, uint64_t tag, const uint8_t *bytes, int32_t res, bool more); /* keeps it for later */
void os_costly_release(struct os *os, uint64_t tag); /* passes on what was kept, which may free the slot */
void os_costly_run(struct os *os);                   /* at the end of a reap, if any input waits */

/* io_os_threads.c */
void os_threads_place(struct os *os, struct io_conn id, enum io_peer kind); /* before `accepted`: sets CONN_REMOTE or CONN_KEPT */
void os_threads_hand_over(struct os *os, struct os_conn *c);                /* after it: the thread gets the socket */
void os_threads_release(struct os *os, struct os_conn *c);                  /* its slot is being freed */
void os_threads_stop(struct os *os);                                        /* drops their connections, without callbacks */

/* io_os_dial.c */
void os_dial(struct io *io, const char *url, void *ctx);

/* io_os_listen.c */
struct addrinfo;
int os_resolve(const char *address, int flags, struct addrinfo **out); /* HOST:PORT or [V6]:PORT; 0 or -errno */
int os_listen_links(struct io *io, const char *url);
int os_listen(struct io *io, const char *url, uint16_t *port_out);
struct os_door { uint32_t address; uint16_t port; bool tls; }; /* address: in the order of the network */
size_t os_doors(const struct os *os, struct os_door *out, size_t max); /* where clients dial over IPv4; how many */
void os_stop_listening(struct io *io);
void os_on_accept(struct os *os, struct os_listener *l, int32_t res, bool more);
void os_on_retry(struct os *os, struct os_listener *l);
/* A printable name of the other end: "127.0.0.1:4711", "[::1]:4711" or "unix:pid=1,uid=0". */
void os_peer_name(int fd, bool local, char *out, size_t cap);
