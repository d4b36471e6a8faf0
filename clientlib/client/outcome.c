/* clientlib/client/outcome.c: see outcome.h. */
#include "client.h"

void outcome_text(char *out, size_t size, const char *cause, const char *unknown)
{
	const char *outcome = unknown ? unknown : OUTCOME_NOT_SUBMITTED;
	size_t len = strlen(cause), keep = MIN_OF(len, size - strlen(outcome) - sizeof "; ");
	while (keep > 0 && keep < len && ((uint8_t)cause[keep] & 0xc0) == 0x80)
		keep--; /* not inside a UTF-8 character */
	(void)snprintf(out, size, "%.*s; %s", (int)keep, cause, outcome);
}

int outcome_error(struct hlk *c, const char *unknown)
{
	const struct hlk_error cause = c->error;
	outcome_text(c->error.text, sizeof c->error.text, cause.text, unknown);
	c->error.outcome_unknown = unknown != NULL;
	return cause.code;
}

bool outcome_unqueue(struct hlk *c, uint64_t end, size_t size)
{
	struct link *l = &c->link;
	bool unwritten = net_ready(c) && end - size >= l->sent_total; /* after a failed write, sent_total may be too low */
	if (unwritten) {
		size_t behind = (size_t)(l->queued_total - end);
		memmove(l->out.data + l->out.len - behind - size, l->out.data + l->out.len - behind, behind);
		l->out.len -= size;
		l->queued_total -= size;
		for (struct submit_frame *f = c->producer.first; f; f = f->next)
			f->end -= f->end > end ? size : 0;
		for (struct publish_frame *f = c->events.first; f; f = f->next)
			f->end -= f->end > end ? size : 0;
	}
	return unwritten;
}

void producer_withdraw_all(struct hlk *c, const char *cause)
{
	if (net_ready(c))
		net_fail(c, HLK_TIMEOUT, "%s", cause);
	producer_close(c, true);
	client_touch(c);
}
