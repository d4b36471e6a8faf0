/* tools/cmd/work/inherit.c: see inherit.h. The context is "ID:PROOF:PRIORITY:FLOW_KEY", and is opaque to programs. */
#include "inherit.h"

#include "clientlib/client/has_flow.h"
#include "tools/cmd/served.h"

struct context { uint64_t parent, proof, priority; const char *flow_key; };

const char *inherit_context(const struct hlk_task *task, bool parent, char out[CONTEXT_BYTES])
{
	const struct hlk_task_info *info = hlk_task_info(task);
	unsigned long long proof = parent ? hlk_task_proof(task) : 0, id = proof ? info->id : 0;
	(void)snprintf(out, CONTEXT_BYTES, "%llu:%llu:%d:%s", id, proof, info->priority, info->flow_key);
	return out;
}

static bool context_read(struct context *out)
{
	uint64_t *const numbers[] = { &out->parent, &out->proof, &out->priority };
	char *at = served ? NULL : getenv(CONTEXT_VARIABLE); /* the gateway's environment does not belong to its callers */
	for (size_t i = 0; at && i < COUNT_OF(numbers); i++) {
		*numbers[i] = strtoull(at, &at, 10);
		at = *at == ':' ? at + 1 : NULL;
	}
	out->flow_key = at;
	return at && out->priority <= LIMIT_PRIORITY + 1 && strlen(at) <= LIMIT_KEY_BYTES;
}

void inherit_apply(const struct cli *cli, struct hlk_submit_options *options)
{
	const struct args *args = &cli->args;
	struct context context;
	if (args_number(args, "no-inherit")) {
		options->trace = NULL;
		return;
	}
	if (!context_read(&context))
		return;
	if (args_number(args, "inherit-priority") && !args_given(args, "priority"))
		options->priority = (int)context.priority;
	if (!client_has_flow(cli->client))
		return; /* another broker than the task's, and an older one: it would refuse the submission */
	if (!options->flow_key && *context.flow_key)
		options->flow_key = context.flow_key;
	/* The broker keeps an object in memory for each child, so a large fan-out gets a parent only if it asks for one or may be
	 * waited for, here or through its group. */
	if (!args_given(args, "parent") && (!args_number(args, "lines") || args_number(args, "wait") || options->group))
		options->inherited_parent = context.parent;
	if (options->inherited_parent || options->parent == context.parent)
		options->parent_proof = context.proof;
}
