/* clientlib/client/worker/inherit.c: what a child task takes from the task whose handler submits it. */
#include "clientlib/client/client.h"

#include "clientlib/client/has_flow.h"
#include "wire/base/parent_proof.h"

void hlk_task_inherit(const struct hlk_task *task, struct hlk_submit_options *options, bool priority)
{
	const struct hlk_task_info *info = &task->info;
	if (options->inherited_parent == 0)
		options->inherited_parent = info->id;
	if (!options->trace && *info->trace)
		options->trace = info->trace;
	if (!options->flow_key && *info->flow_key)
		options->flow_key = info->flow_key;
	if (priority && options->priority == 0)
		options->priority = info->priority;
}

uint64_t hlk_task_proof(const struct hlk_task *task)
{
	return client_has_flow(task->client) ? parent_proof(task->client->session.id, task->info.id) : 0;
}

bool client_has_flow(const struct hlk *c)
{
	return c->session.features & FEATURE_FLOW;
}
