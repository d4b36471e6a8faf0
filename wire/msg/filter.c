/* wire/msg/filter.c: what the filters of VERB_TASK_FIND mean, the same for the broker and for mock://. */
#include "msg.h"

static bool is(struct span text, struct span wanted)
{
	return wanted.len == 0 || span_eq(text, wanted);
}

static bool has(struct span text, struct span part)
{
	return part.len == 0 || (text.len > 0 && memmem(text.data, text.len, part.data, part.len));
}

bool task_info_fits(const struct task_info *task, const struct msg_request *filter)
{
	return (filter->type.len == 0 || access_pattern_matches(filter->type, task->type)) && (filter->code == 0 || filter->code == task->code) &&
	       is(task->key, filter->key) && is(task->group, filter->group) && has(task->reason, filter->text) &&
	       task->submitted_ms >= filter->from_ms && (filter->to_ms == 0 || (task->submitted_ms > 0 && task->submitted_ms < filter->to_ms));
}
