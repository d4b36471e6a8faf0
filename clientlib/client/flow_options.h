/* clientlib/client/flow_options.h: the task options of flow control and deduplication, and their refusal for a broker that lacks them.
 *
 * A broker without FEATURE_FLOW skips the fields that it does not know, and would run the task without its limits. So the client refuses
 * such a submission or request before it is sent. */
#pragma once

#include "wire/msg/msg.h"

struct hlk;
struct hlk_error;
struct hlk_submit_options;

#define FLOW_TASK_REFUSAL "flow keys, costs, unique, debounce and latest need a broker of version 0.3.0 or later"

/* Returns false and fills *error if the options contradict each other or are too long. */
bool flow_options_good(const struct hlk_submit_options *options, struct hlk_error *error) MUST_CHECK;
/* Sets the mode, key and longest wait of deduplication. An empty key selects none. The head borrows from the options. */
void flow_options_dedup(const struct hlk_submit_options *options, struct task_head *head);

static inline bool flow_head_needs_feature(const struct task_head *head)
{
	return head->flow_key.len > 0 || head->cost > 1 || head->dedup != DEDUP_NONE;
}

/* False if the broker that the client last connected to lacks FEATURE_FLOW. */
bool flow_supported(const struct hlk *c);
/* Returns HLK_OK, or sets the client's error if its broker is too old for the verb or one of its options. */
int request_supported(struct hlk *c, const struct msg_request *request) MUST_CHECK;
