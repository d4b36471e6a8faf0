/* clientlib/client/loop.h: the descriptors and deadlines that clients beside each other share. Private; included by client.h. */
#pragma once

#include <sys/types.h>

#include "alarm.h"
#include "interrupt.h"
#include "shared.h"
#include "spares.h"
#include "wire/base/chain.h"
#include "wire/base/sha256.h"

/* What clients that are beside each other have in common. */
struct loop {
	int epoll_fd, timer_fd, wake_fd;
	pid_t pid;                       /* that opened these */
	bool forked;                     /* and has not taken a turn since fork */
	uint32_t clients, dials;
	struct chain to_dial;            /* wait for one of these to end */
	int64_t armed_ms;
	struct alarms due;
	bool in_step, woken, polled;     /* polled: the program has asked for the descriptor */
	struct interrupt interrupt;
	struct buf spare_in;             /* lent to whoever reads */
	uint8_t *spare_tls;
	struct spares spares;
	bool shares_tls;                 /* see link_share_tls */
	struct tls_ctx *tls_ctx;         /* the shared context; NULL: none yet */
	uint8_t tls_id[SHA256_BYTES];    /* the hash of the settings that it was made from */
	struct chain now;                /* clients that this turn has not stepped yet */
	struct hlk *current;             /* the one whose step the owner is in */
	bool running, under;             /* a handler is running; a step is taken under a callback */
	bool safe;                       /* the callback that comes next tolerates steps under it */
	uint32_t handler_number;         /* counts the handlers */
	struct chain postponed;          /* clients that took a step under a callback: the next turn runs their callbacks */
	struct shared shared;
};

/* ---- loop.c ---- */
int loop_join(struct hlk *c, struct hlk *beside, struct hlk_error *error);
bool loop_reopen(struct hlk *c);       /* in the child of a fork: descriptors of its own, with the same hlk_fd */
void loop_leave(struct hlk *c);
bool loop_dial_begin(struct hlk *c);   /* false: too many do; it is due again when it is its turn */
void loop_dial_end(struct hlk *c);
void loop_plan(struct hlk *c);         /* when it is due may have changed */
void loop_flush(struct hlk *c);        /* hlk_flush, except for reports that are held */
int loop_run(struct hlk *c, int timeout_ms); /* hlk_run, except that an interrupt stays pending */
void loop_turn_under(struct loop *l, struct hlk *also, int timeout_ms); /* steps those that are due, and `also`, under a callback */

static inline bool loop_in_callback(const struct loop *l) { return l->in_step || !shared_is_owner(&l->shared); }

/* Releases the lock for a callback, where that is safe. `any_thread`: a pool thread does so too. */
static inline bool loop_open(struct loop *l, bool any_thread)
{
	struct shared *s = &l->shared;
	if (!s->on || s->depth != 1 || l->under)
		return false;
	bool owner = shared_is_owner(s);
	if (!(owner ? l->safe : any_thread))
		return false;
	s->callbacks += owner;
	if (owner && s->keeper.parked)
		keeper_start(l);
	shared_unlock(s);
	return true;
}

static inline void loop_close(struct loop *l)
{
	struct shared *s = &l->shared;
	if (!s->on)
		return; /* the callback has forked, and returned in the child */
	shared_lock(s);
	s->callbacks -= shared_is_owner(s);
}
