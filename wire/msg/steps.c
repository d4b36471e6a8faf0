/* wire/msg/steps.c: see steps.h. */
#include "steps.h"

bool step_next(struct span *rest, struct step *out)
{
	struct reader r = { .rest = *rest };
	read_into(&r, &out->e, sizeof out->e);
	if (r.failed)
		return false;
	out->flags = out->e.payload & STEP_FLAGS;
	out->e.payload ^= out->flags;
	out->name = read_bytes(&r, out->e.name_size);
	out->value = read_bytes(&r, out->e.size);
	if (!r.failed)
		*rest = r.rest;
	return !r.failed;
}

void step_append(struct buf *out, struct step s)
{
	s.e.name_size = (uint8_t)s.name.len;
	s.e.size = (uint32_t)s.value.len;
	s.e.payload |= s.flags;
	buf_append(out, &s.e, sizeof s.e);
	buf_append(out, s.name.data, s.name.len);
	buf_append(out, s.value.data, s.value.len);
}

bool step_name_is_marker(struct span name)
{
	const struct span prefix = span_str("patched:");
	return name.len > prefix.len && memcmp(name.data, prefix.data, prefix.len) == 0;
}

bool step_keeps_start_note(const struct step *s)
{
	const bool ends_wait = !step_kind_has_effect(s->e.kind) && s->e.kind != STEP_CONTINUE && s->e.state != TASK_SCHEDULED;
	return ends_wait || step_name_is_marker(s->name);
}

bool step_name_ok(struct span name)
{
	for (size_t i = 0; i < name.len; i++)
		if (name.data[i] < ' ' || name.data[i] == 0x7f)
			return false;
	return name.len > 0 && name.len <= LIMIT_NAME_BYTES;
}

const char *step_kind_name(uint32_t kind)
{
	static const char *const names[] = {
		[STEP_RUN] = "run", [STEP_SLEEP] = "sleep", [STEP_RECEIVE] = "receive", [STEP_CHILD] = "child", [STEP_WAIT] = "wait",
		[STEP_RACE] = "race", [STEP_CLOSE] = "close", [STEP_CONTINUE] = "continue",
		[STEP_MESSAGE] = "message", [STEP_CHILD_END] = "child_end", [STEP_CANCEL] = "cancel", [STEP_REDRIVE] = "redrive",
		[STEP_CHILD_RETRY] = "child_retry", [STEP_RESET] = "reset",
	};
	return kind < COUNT_OF(names) && names[kind] ? names[kind] : "unknown";
}

const char *compensation_name(uint32_t compensation)
{
	static const char *const names[] = {
		[COMPENSATION_NONE] = "", [COMPENSATION_UNFINISHED] = "unfinished", [COMPENSATION_DONE] = "done", [COMPENSATION_FAILED] = "failed",
	};
	return compensation < COUNT_OF(names) ? names[compensation] : "";
}
