/* clientlib/client/fork.h: clients that a child of fork has inherited. Nothing that the child does affects the parent's session.
 *
 * 1. The child's copies of a client's descriptors are replaced or closed before fork returns there. The broker sees the connection end
 *    when the parent dies.
 * 2. A child that uses the client connects by itself. It resumes the session if the process that had it is gone, as after daemon().
 *    Otherwise it takes a new session. It always takes a new producer id, once the inherited submissions are answered.
 * 3. A client that was in a callback or a worker function cannot be continued. It is marked (client_inherited) and takes nothing new.
 * 4. A descriptor is taken out of its client before it is closed, because another thread may fork in between. */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

struct hlk;
struct loop;

struct forked {
	struct hlk *_Atomic next;        /* in the list of open clients, which fork_visit reads without a lock */
	struct hlk *prev;
	pid_t session_of, producer_of;   /* the ancestor whose session and producer id these still are; 0: this process */
	bool unused;                     /* the child has neither run it nor given it anything to send */
};

void fork_watch(struct hlk *c);   /* the client has its loop */
void fork_unwatch(struct hlk *c); /* before its descriptors are closed for good */
/* Calls `fn` for `only` if that client is open, or for all open clients if it is NULL. None is freed meanwhile. Async-signal-safe. */
void fork_visit(const struct hlk *only, void (*fn)(struct hlk *c));
int fork_error(struct hlk *c);    /* sets and returns the error for a call on an inherited client */
void fork_first_turn(struct loop *l); /* in the child: all its clients are due */
void fork_session(struct hlk *c); /* before HELLO */
bool fork_producer(struct hlk *c); /* with producer_of, before a task or event is numbered. False: not yet */
