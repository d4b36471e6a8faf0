/* clientlib/client/deputy.h: what a client needs beyond the library's calls where the work is done by another program, which
 * outlives it. Private: the gateway is such a deputy for each worker that uses HTTP. */
#pragma once

#include "clientlib/hillock.h"
#include "wire/base/sha256.h"
#include "wire/msg/msg.h"

/* A secret that is the same in every gateway, for a token and for all access tokens made from it. Of a connected client. */
void deputy_seed(const struct hlk *c, const char *use, uint8_t out[SHA256_BYTES]);
void deputy_force(struct hlk *c);        /* its next HELLO displaces whoever else has its identity */
typedef void deputy_state_fn(struct hlk *c, bool connected, const char *detail, void *ctx);
deputy_state_fn *deputy_listen(struct hlk *c, deputy_state_fn *fn); /* in the place of options.state, which it returns */
uint64_t deputy_store(const struct hlk *c);
bool deputy_full(const struct hlk *c);   /* the broker does not keep up with reading */

/* Calls `begins` before each further read of a frame of more than `above` bytes. It may call hlk_pause_reading, and the client then holds
 * at most that many bytes. NULL ends it. */
void deputy_watch_frames(struct hlk *c, size_t above, void (*begins)(void *ctx), void *ctx);
bool deputy_is_receiving(const struct hlk *c); /* it has a part of a frame, or a task that waits for its blob */

struct task_ref deputy_lease(const struct hlk_task *task);
/* A task without payload for a lease that the session may have. The broker says whether it has. */
struct hlk_task *deputy_adopt(struct hlk *c, struct task_ref lease, const struct hlk_serve_options *like);
void deputy_forget(struct hlk_task *task); /* frees it without a word */
void deputy_say_held(struct hlk *c);       /* the broker takes back all leases that are no task here */
/* While this is on, the broker takes back no lease, and a new leader goes on waiting for the list. It ends by itself if the broker
 * waits for nothing, and stays off with a broker before 0.6.0. */
void deputy_set_partial(struct hlk *c, bool partial);
bool deputy_is_partial(const struct hlk *c);
/* What the broker has said to the entries: HLK_OK, HLK_AGAIN (nothing yet), or a refusal with *text. */
int deputy_served(const struct hlk *c, const char **text);
bool deputy_is_drained(const struct hlk *c); /* an operator has drained or stopped its session */
void deputy_leave(struct hlk *c); /* without goodbye: the session stays for the next gateway */

/* A request that does not block; its correlation. `reply` is the same for all of one client, and says whether it was its own. */
typedef bool deputy_reply_fn(struct hlk *c, uint32_t correlation, const struct msg_reply *m);
uint32_t deputy_ask(struct hlk *c, enum verb verb, uint64_t task, deputy_reply_fn *reply, void *ctx);
/* The same for a REPORT about a detached lease (wire/msg/detached.h). It is never repeated, and is lost without a connection. */
uint32_t deputy_report(struct hlk *c, const struct msg_report *m, struct span payload, deputy_reply_fn *reply, void *ctx);
bool deputy_may_detach(const struct hlk *c); /* the broker of its latest connection knows such leases */
/* Adds FEATURE_POLLS or FEATURE_LEASES_ONLY (wire/msg/detached.h) to its HELLO. Call it right after hlk_open. */
void deputy_announce(struct hlk *c, uint64_t feature);
bool deputy_may_ask_for_tasks(const struct hlk *c); /* the broker of its latest connection knows FEATURE_POLLS */
/* Sends the credit that is due. The reply follows every task that the broker can deliver for it now. It is lost without a connection. */
uint32_t deputy_ask_for_tasks(struct hlk *c, uint32_t entry, deputy_reply_fn *reply, void *ctx);
bool deputy_tasks_are_coming(struct hlk *c, uint32_t entry); /* they are delivered, and wait for their payloads */
void *deputy_ask_ctx(const struct hlk *c);
