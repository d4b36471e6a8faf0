/* clientlib/client/bridge_task.h: a task that crosses a bridge. Private. Above is `to`, where it was submitted; below is `from`.
 *
 *   bridge_task.c         what both clients tell of it; it is only noted there
 *   bridge_task_down.c    the submission below, and requests about it
 *   bridge_task_up.c      updates and the outcome
 *   bridge_blob.c         a blob of one broker becomes one of the other */
#pragma once

#include "blob_impl.h"
#include "bridge_impl.h"

struct ferry {                            /* zeros: idle */
	struct hlk *at, *target;          /* at: whose transfer it is */
	uint32_t transfer;
	int fd;
	bool over;
	struct hlk_error error;
};

struct word {                             /* of the broker below */
	struct chain_node node;
	struct hlk_update is;             /* kind 0: the result, and number is its app_code */
	char data[];                      /* with a zero behind */
};

struct errand {
	struct chain_node all, due, asking;
	struct hlk_bridge *bridge;
	struct hlk_task *task;            /* NULL: not ours any more; we stay to cancel it below, should it end above */
	uint64_t above, below;            /* below 0: not confirmed there */
	uint32_t generation, cuts;        /* of its key; the connection in which it was submitted */
	bool submitting, watching, ended;
	bool begun;                       /* it has started below during this delivery */
	bool own;                         /* the run below is that of this attempt, not one that had ended before */
	bool spent;                       /* the broker below does not run that task again */
	bool cancelled, recalled, look;   /* above; by us, since nobody began it; its state below is to be asked for */
	bool resting;                     /* until the next tick */
	uint16_t order, asked;            /* verbs: to be sent below; under way */
	uint64_t question;
	uint32_t next_yield;
	int64_t since_ms, beat_ms;
	struct chain words;
	size_t word_bytes;
	struct ferry ferry;
};

/* bridge_task.c */
void errand_poke(struct errand *e);
void errand_free(struct errand *e);
void errand_fail(struct errand *e, int class_code, const char *what, const char *why); /* and frees it */
void errand_rest(struct errand *e, int code, const char *why);
void errand_watch(struct errand *e);
void errand_rewind(struct errand *e);     /* forgets what it has heard and not passed on */
void word_drop(struct errand *e, struct word *w);
/* bridge_task_down.c */
void errand_submit(struct errand *e);     /* may free it */
void errand_abandon(struct errand *e);    /* neither confirm nor reply will find it */
void errand_ask(struct errand *e, struct hlk *c, uint16_t verb);
void errand_cut(struct errand *e);        /* a connection was lost */
bool errands_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *m);
/* bridge_task_up.c */
bool errand_is_counted(const struct errand *e); /* its Start was reported before it was forwarded */
void errand_hold_limit(struct errand *e); /* keeps the attempt timeout above from passing while it waits below */
void errand_started(struct errand *e);
void errand_pass_up(struct errand *e);    /* may free it */
/* bridge_blob.c */
/* HLK_OK: *out is good at `target`. HLK_AGAIN: the errand is poked when it may ask again. Else see ferry.error. */
int ferry_carry(struct errand *e, struct hlk *target, enum hlk_payload_kind kind, struct span bytes, struct hlk_payload *out);
void ferry_end(struct ferry *f);
