/* wire/msg/filter.c: what the filters of VERB_TASK_FIND mean, the same for the broker and for mock://. */
#include "filter.h"
#include "msg.h"

static bool is(struct span text, struct span wanted)
{
	return wanted.len == 0 || span_eq(text, wanted);
}

static bool has(struct span text, struct span part)
{
	return part.len == 0 || (text.len > 0 && memmem(text.data, text.len, part.data, part.len));
}

static bool worker_fits(const struct task_info *task, struct span worker)
{
	bool fits = is(task->worker, worker);
	for (uint32_t i = 0; !fits && i < task->attempt_count; i++)
		fits = span_eq(task->attempts[i].worker, worker);
	return fits;
}

static bool head_fits(struct span bytes, const struct msg_request *filter)
{
	struct task_head head;
	struct span name, value;
	char text[128];
	if (filter->header.len + filter->flow_key.len == 0)
		return true;
	if (bytes.len == 0 || task_head_decode(bytes, &head, text) != ERR_OK || !is(head.flow_key, filter->flow_key))
		return false;
	bool fits = !header_filter_split(filter->header, &name, &value);
	for (uint32_t i = 0; !fits && i < head.header_count; i++)
		fits = span_eq(head.headers[i].name, name) && span_eq(head.headers[i].value, value);
	return fits;
}

bool task_info_fits(const struct task_info *task, const struct msg_request *filter)
{
	return (filter->type.len == 0 || access_pattern_matches(filter->type, task->type)) && (filter->code == 0 || filter->code == task->code) &&
	       is(task->key, filter->key) && is(task->group, filter->group) && has(task->reason, filter->text) &&
	       task->submitted_ms >= filter->from_ms && (filter->to_ms == 0 || (task->submitted_ms > 0 && task->submitted_ms < filter->to_ms)) &&
	       worker_fits(task, filter->worker) && head_fits(task->head, filter);
}
