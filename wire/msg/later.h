/* wire/msg/later.h: values of enums that one side does not know, for the other is of a later version. In the flow: broker -> LATER ->
 * client.
 *
 * 1. A new value is told only to clients that say FEATURE_LATER_VALUES in HELLO; to others in a value they know. Those of version 0.1.0 cut
 *    the connection at one that they do not know, and do so again after each reconnect.
 * 2. What does not come to a value (an update, a signal) is left out. */
#pragma once

#include "msg.h"

enum {
	FEATURE_LATER_VALUES = 1,
	FEATURE_KEEPS = 2,       /* the broker keeps leases over a restart, and the client its work: SERVE.held says what */
	FEATURE_SERVED = 4,      /* a SERVE that is taken gets a REPLY; the broker knows Entry.pool and Entry.next */
	FEATURE_CALL_CREDIT = 8, /* parts of a streamed answer wait for CALL_CREDIT */
	FEATURE_THIS_NODE = 16,  /* a session for questions about the node that was dialled, whether it leads or not */
	FEATURE_PEER = 32,       /* of WELCOME: the broker has read HELLO.peer */
	FEATURE_NODES = 64,      /* of HELLO: the client takes a repeated WELCOME, of which only `nodes` counts */
	FEATURE_RESERVED = 128,  /* BINDING with binding 0 tells a worker whether one of its entries is reserved */
	FEATURE_DETAILS = 256,   /* of HELLO: results and answers keep the details of a failure (failure_text.h) */
	FEATURE_FLOW = 512,      /* flow control, deduplication modes, batches and history */
	FEATURE_START_FIRST = 1024, /* of HELLO: the client obeys DELIVER.start_first */
	FEATURE_MOVES = 2048,    /* of HELLO: the client answers MOVE, obeys GOODBYE.stay, and sets FEATURE_DRAINED */
	FEATURE_DRAINED = 4096,  /* of HELLO: an operator has drained this session */
	FEATURE_RECORDS = 8192,  /* TaskUnique, and the fields `replaces` and `subject_...` of TaskHead */
	FEATURE_STEPS = 16384,   /* journals and messages. Only a client with this bit gets a task that has begun its steps */
	FEATURE_KEYS = 32768,    /* SUBMIT.keys, `flow_keys` of SUBMIT and DELIVER, and TaskHead.key_window_ms */
	FEATURE_REASONS = 65536, /* of HELLO: an item of RESULTS with the state Unknown may have a text */
	FEATURE_STEPS_2 = 131072, /* the rules for steps of version 0.5.0. Only a client with this bit gets a journal that needs them */
	FEATURE_RENEW = 262144,   /* the broker knows SessionRenew */
	FEATURE_FACTS = 524288,   /* the broker fills TaskInfo.has_steps and `unread` */
	FEATURE_SCRATCH = 1048576, /* the broker knows the queue setting `scratch` */
	FEATURE_ISOLATION = 1 << 22, /* the broker sets DELIVER.start_alone, and knows Entry.automatic_prefetch and Serve.partial */
	FEATURE_STEPS_3 = 1 << 24, /* journal entries have flags. A client without this bit gets its entries without them */
	FEATURE_REPAIRS = 1 << 25, /* Request.force. The broker asks for it only from a client with this bit */
	FEATURE_STEPS_4 = 1 << 27, /* versions of code, uncancellable steps, orderly ends, hand-backs and Request.pass_step */
	FEATURES = FEATURE_LATER_VALUES | FEATURE_KEEPS | FEATURE_SERVED | FEATURE_CALL_CREDIT | FEATURE_FLOW,
};
enum { TASK_STATES_FIRST = TASK_DEAD + 1 }; /* how many version 0.1.0 knew */

/* The state of a task that is over, to somebody who knows so many. */
static inline uint8_t state_within(uint32_t states, uint8_t state, uint32_t code)
{
	return state < states ? state : code == ERR_OK ? TASK_DONE : TASK_FAILED;
}

/* The same, to a client that has said these features. */
static inline uint8_t state_told(uint64_t features, uint8_t state, uint32_t code)
{
	return features & FEATURE_LATER_VALUES ? state : state_within(TASK_STATES_FIRST, state, code);
}
