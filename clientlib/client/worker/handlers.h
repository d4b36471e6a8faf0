/* clientlib/client/worker/handlers.h: when and where the program's callbacks run. Private; included by client.h.
 *
 * Handlers are the callbacks of tasks, signals, calls, events, results and answers. They never run under each other. The other callbacks
 * (confirms, acknowledgements, changes of state) may run under a handler, but only on the owner's thread: see shared.h. */
#pragma once

#include "clientlib/client/transit.h"
#include "wire/base/span.h"
#include "wire/base/chain.h"
#include "wire/msg/msg.h"

struct hlk;

struct handlers {
	uint32_t refused;                /* loop.handler_number of the last handler that this client answered with HLK_AGAIN */
	struct chain tasks, calls;       /* that wait for their handler */
	bool batch_is_next;              /* a single task had the last turn: see start_turn.h */
	struct chain signalled;          /* tasks with signals that the program has not received */
	struct buf notices;              /* callbacks that wait for the owner's thread */
	struct buf later;                /* frames and callbacks that wait for the running handler to return */
	size_t later_from;               /* in `later`: what is before it has run */
	struct buf read;                 /* link.in as it was before the first step under the handler */
	struct chain_node postponed;     /* in loop.postponed */
	uint32_t waits;                  /* handlers that wait for a result, an answer or a reply: see waits.h */
	bool early, left_for_later;      /* a frame is being run for those alone; it has something for others */
};

/* ---- handlers.c ---- */
void handlers_frame(struct hlk *c, const struct frame *frame, struct span bytes);
uint16_t handlers_frame_kind(struct span bytes); /* of a frame that is held, or waits in handlers.later */
bool handlers_waiting(const struct hlk *c);
void handlers_run(struct hlk *c);      /* those that wait */
void handlers_step_under(struct hlk *c); /* a step while a callback is running */
bool handlers_backlog(const struct hlk *c); /* so much waits that the keeper stops reading */
void handlers_close(struct hlk *c);    /* runs the callbacks of what has been received */
/* There is no room for what the program says. True: the client has taken a step; look again. False: return interrupt_error if
 * `interrupted` is set, or else HLK_AGAIN. */
struct handler_wait {
	bool must;      /* wait, also in an event loop */
	bool interrupted;
	bool is_ending; /* the worker is, so `timer` runs */
	uint32_t steps;
	struct transit_timer timer;
};
bool handler_wait(struct hlk *c, struct handler_wait *w);
bool handler_may_block(struct hlk *c); /* can handler_wait take steps here, with `must`? */

/* ---- notices.c ---- */
/* Appends a call of `fn` to handlers.notices or handlers.later. `args` and `data` are copied; `data` gets a zero byte behind it. */
typedef void notice_fn(struct hlk *c, const void *args, struct span data);
void notice_add(struct buf *queue, notice_fn *fn, const void *args, size_t size, struct span data);
void notices_run(struct hlk *c, struct buf *queue); /* those that are there now, in order; of `later`, until a frame is held */
notice_fn handlers_frame_later;                     /* handlers.c: the notice of a frame, whose bytes are its data */
/* Removes the notices that `takes` selects from handlers.later, and returns them as a queue. Not for use under a callback. */
struct buf notices_take_later(struct hlk *c, bool (*takes)(notice_fn *fn, struct span data, int arg), int arg);
/* Each calls its callback, or adds a notice where the loop is shared. */
void notify_state(struct hlk *c, bool connected, const char *detail);
void notify_confirmed(struct hlk *c, hlk_submit_fn *fn, void *ctx, const struct hlk_confirmed *answer);
void notify_published(struct hlk *c, hlk_publish_fn *fn, void *ctx, const struct hlk_published *answer);
void notify_settled(struct hlk *c, uint64_t task, uint32_t attempt, int code);
