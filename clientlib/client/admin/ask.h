/* clientlib/client/admin/ask.h: requests that have no public function. The command uses them too.
 */
#pragma once

#include "wire/msg/msg.h"

struct hlk;
typedef void reply_fn(struct hlk *c, const struct msg_reply *reply, void *arg);

/* Sends one request and waits for its answer. `fn` gets a reply that says OK. A question may be
 * asked again after a reconnect. */
int admin_ask(struct hlk *c, const struct msg_request *request, bool question, const char *what,
	      reply_fn *fn, void *arg);
/* hlk_task_send, which returns the broker's warning. With `blob`, that is the message. */
struct hlk_blob;
struct hlk_message;
int message_send(struct hlk *c, const struct hlk_message *message, const struct hlk_blob *blob,
		 uint64_t *task_out, char warning[256]);
bool broker_is_before_0_4(const struct hlk *c);
bool broker_has_steps(const struct hlk *c);
uint64_t client_random(struct hlk *c);
/* Sets the client's last error, and returns `code`. */
int error_set(struct hlk *c, int code, const char *format, ...) PRINTF_LIKE(3, 4);
