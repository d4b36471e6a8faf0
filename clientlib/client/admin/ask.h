/* clientlib/client/admin/ask.h: requests that have no public function. The command uses them too. */
#pragma once

#include "wire/msg/msg.h"

struct hlk;
typedef void reply_fn(struct hlk *c, const struct msg_reply *reply, void *arg);

/* Sends one request and waits for its answer. `fn` gets a reply that says OK. A question may be
 * asked again after a reconnect. */
int admin_ask(struct hlk *c, const struct msg_request *request, bool question, const char *what,
	      reply_fn *fn, void *arg);
/* The same for a change that is safe to repeat. Without an answer, the error says that the outcome
 * is unknown. */
int admin_ask_change(struct hlk *c, const struct msg_request *request, const char *what,
		     reply_fn *fn, void *arg);
bool broker_is_before_0_4(const struct hlk *c);
bool broker_has_steps(const struct hlk *c);
uint64_t client_random(struct hlk *c);
/* Sets the client's last error, and returns `code`. */
int error_set(struct hlk *c, int code, const char *format, ...) PRINTF_LIKE(3, 4);
