/* tools/gateway/api/lease.c: see lease.h. */
#include "lease.h"

#include <sys/random.h>

#include "wire/msg/detached.h"

enum { AGAIN_MS = 30 }; /* each repetition of a report renews its lease, so this is well below LEASE_MIN_MS */
enum { REPEATED_BYTES = 4096, RENEWALS_MAX = 32 }; /* a report that waits is replaced by one plain renewal for every so many of its bytes */

static const char too_old[] = "this broker is too old for HTTP workers; upgrade it to version 0.6.0 or later";

struct lease lease_new(struct task_ref ref)
{
	struct lease lease = { .ref = ref };
	while (lease.secret == 0)
		ENSURE(getrandom(&lease.secret, sizeof lease.secret, 0) == sizeof lease.secret);
	return lease;
}

void lease_write(struct lease lease, char out[LEASE_TEXT_BYTES])
{
	(void)snprintf(out, LEASE_TEXT_BYTES, "%llu-%u-%u-%016llx", (unsigned long long)lease.ref.task, lease.ref.attempt, lease.ref.epoch,
		       (unsigned long long)lease.secret);
}

/* Reads a number, and skips the character behind it. */
static uint64_t next_number(const char **at, int base)
{
	char *end;
	const uint64_t number = strtoull(*at, &end, base);
	*at = *end ? end + 1 : end;
	return number;
}

bool lease_read(struct request *r, const char *text, struct lease *out)
{
	const char *at = text;
	out->ref.task = next_number(&at, 10);
	out->ref.attempt = (uint32_t)next_number(&at, 10);
	out->ref.epoch = (uint32_t)next_number(&at, 10);
	out->secret = next_number(&at, 16);

	/* Writing it again finds every sign, wrong separator and overflow. */
	char written[LEASE_TEXT_BYTES];
	lease_write(*out, written);
	if (out->ref.task != 0 && out->secret != 0 && strcmp(written, text) == 0)
		return true;

	request_refuse(r, 0, HLK_INVALID_INPUT, "invalid lease \"%.64s\": expected the field `lease` of a task from /v1/take", text);
	return false;
}

bool lease_is_supported(struct request *r, const struct hlk *hlk)
{
	if (deputy_may_detach(hlk))
		return true;
	request_refuse(r, 0, HLK_UNSUPPORTED, "%s", too_old);
	return false;
}

static bool has_old_broker(const struct hlk *hlk)
{
	return hlk_connected(hlk) && !deputy_may_detach(hlk);
}

static void send_frame(struct question *q)
{
	struct lease_report *report = CONTAINER_OF(q, struct lease_report, question);
	if (has_old_broker(q->hlk)) { /* it has taken over. The refusal must not come from within a callback of the library */
		timer_set(report->g, &report->again, 0);
		return;
	}

	const bool only_renews = report->renewals_due > 0;
	const struct report_item renewal = { .ref = report->lease.ref, .verb = REPORT_EXTEND };
	const struct span bytes = span_of(report->bytes.data, only_renews ? LEASE_SECRET_BYTES : report->bytes.len);

	const uint8_t flags = REPORT_FLAG_DETACHED | (report->lease_ms && !only_renews ? REPORT_FLAG_DELAY : 0);
	const struct report_item items[] = {
		{ .ref = report->lease.ref, .verb = REPORT_START, .flags = flags, .size = LEASE_SECRET_BYTES, .delay_ms = report->lease_ms },
		only_renews ? renewal : report->item,
	};
	const struct msg_report m = { .items = items, .count = report->item.verb == REPORT_NONE ? 1 : 2 };
	question_await(report->g, q, q->hlk, deputy_report(q->hlk, &m, bytes, questions_take_reply, report->g));
}

static void on_again(struct gateway *g, struct timer *timer)
{
	struct lease_report *report = CONTAINER_OF(timer, struct lease_report, again);
	(void)g;
	if (!has_old_broker(report->question.hlk)) {
		send_frame(&report->question);
		return;
	}

	question_end(&report->question);
	report->replied(report, &(struct msg_reply){ .code = HLK_UNSUPPORTED, .text = span_str(too_old) });
}

static void on_replied(struct question *q, const struct msg_reply *m)
{
	struct lease_report *report = CONTAINER_OF(q, struct lease_report, question);
	const bool was_renewal = report->renewals_due > 0;
	if (!was_renewal && m->code != HLK_AGAIN) {
		report->replied(report, m);
		return;
	}

	/* If a renewal is refused, the report itself will learn why. */
	if (was_renewal)
		report->renewals_due = m->code == HLK_OK ? report->renewals_due - 1 : 0;
	else
		report->renewals_due = (uint32_t)MIN_OF(report->bytes.len / REPEATED_BYTES, (size_t)RENEWALS_MAX);
	timer_set(report->g, &report->again, AGAIN_MS);
}

void lease_report_send(struct lease_report *report, struct gateway *g, struct hlk *hlk, struct span data)
{
	report->g = g;
	report->renewals_due = 0;
	report->item.ref = report->lease.ref;
	report->item.size = (uint32_t)data.len;

	report->bytes.len = 0;
	buf_append(&report->bytes, &report->lease.secret, LEASE_SECRET_BYTES);
	buf_append(&report->bytes, data.data, data.len);

	report->question.hlk = hlk;
	report->question.replied = on_replied;
	report->question.repeat = send_frame;
	report->again.due = on_again;
	send_frame(&report->question);
}

void lease_report_end(struct lease_report *report)
{
	if (report->g)
		timer_stop(report->g, &report->again);
	question_end(&report->question);
	buf_free(&report->bytes);
}

bool lease_report_is_awaited(const struct gateway *g, const struct hlk *hlk)
{
	for (struct chain_node *n = g->questions.first; n; n = n->next) {
		const struct question *q = CONTAINER_OF(n, struct question, node);
		if (q->hlk == hlk && q->replied == on_replied)
			return true;
	}
	return false;
}
