/* tools/outbox/sender.c: hands the rows of a claimed batch to the broker, and judges its answers.
 *
 * 1. A row of an ordered lane is submitted only after the row before it has a durable confirm. The batch thus goes in waves.
 * 2. The library would send a pending row again after any time, and to any store. So pending rows are withdrawn when the connection
 *    is lost or their time has passed. A later round decides again.
 * 3. A row is set aside only for a refusal that is about this row. Any other error makes it wait. */
#include <poll.h>

#include "clientlib/client/outcome.h"
#include "clientlib/client/transit.h"
#include "clock.h"
#include "relay.h"
#include "task_head.h"

enum {
	STOP_MS = 3000,    /* for confirms after a signal, and again for the database */
	WAVES_MS = 25,     /* after this, the other rows of ordered lanes wait for the next round */
	ANSWER_MS = 60000, /* for the confirms of a wave, plus a millisecond for each KiB, or from the last progress on a slow link */
};

bool sender_wait(void *relay, int fd, short events, int timeout_ms)
{
	struct relay *r = relay;
	struct pollfd fds[] = { { fd, events, 0 }, { hlk_fd(r->client), POLLIN, 0 }, { r->stop_at ? -1 : r->stop_fd, POLLIN, 0 } };
	(void)poll(fds, COUNT_OF(fds), timeout_ms);
	const int64_t now = boot_ms();
	if (fds[2].revents)
		r->stop_at = now + STOP_MS;
	if (hlk_unconfirmed(r->client) > 0 && transit_still_ms(r->client) < ANSWER_MS)
		r->send_until = MAX_OF(r->send_until, now - transit_still_ms(r->client) + ANSWER_MS);
	if (hlk_unconfirmed(r->client) > 0 && (now >= MIN_OF(r->send_until, r->lease.valid_until) || (r->stop_at && now >= r->stop_at)))
		producer_withdraw_all(r->client, "the broker did not confirm in time");
	if (fds[1].revents)
		(void)hlk_process(r->client);
	if (hlk_unconfirmed(r->client) > 0 && !r->identified)
		producer_withdraw_all(r->client, "the connection was lost");
	return !r->stop_at || now < r->stop_at + STOP_MS;
}

static bool is_about_the_row(int code)
{
	static const int codes[] = { HLK_MALFORMED, HLK_TOO_BIG, HLK_INVALID_INPUT, HLK_NOT_FOUND, HLK_PERMISSION, HLK_SCHEMA_MISMATCH,
				     HLK_AMBIGUOUS, HLK_INCOMPATIBLE, HLK_SPILL };
	for (size_t i = 0; i < COUNT_OF(codes); i++)
		if (code == codes[i])
			return true;
	return false;
}

static void refuse(struct row *row, int code, const char *text)
{
	row->code = code;
	row_fail(row, is_about_the_row(code) && !row->outcome_unknown ? ROW_FAILED : ROW_REFUSED, "%s (%s)", text, hlk_error_name(code));
}

static void on_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct row *row = ctx;
	(void)c;
	row->state = ROW_SENT;
	row->task = confirmed->task;
	row->outcome_unknown = confirmed->outcome_unknown;
	if (confirmed->code != HLK_OK)
		refuse(row, confirmed->code, confirmed->text);
}

static bool may_send(const struct relay *r)
{
	return r->identified && boot_ms() < MIN_OF(r->send_until, r->lease.valid_until);
}

static bool is_next(const struct row *row)
{
	return row->state == ROW_UNTRIED && (!row->before || row->before->state == ROW_SENT);
}

static void submit_wave(struct relay *r)
{
	struct row_head h = { 0 };
	struct hlk_error error;
	r->send_until = boot_ms() + ANSWER_MS + (int64_t)(r->batch->bytes >> 10);
	for (uint32_t i = 0; i < r->batch->ready_count; i++) {
		struct row *row = r->batch->in_order[i];
		if (!is_next(row))
			continue;
		if (!row_head_set(&h, row, row->window_ms ? row->window_ms : r->lease.window_ms, &error)) {
			refuse(row, error.code, error.text);
			continue;
		}
		if (!may_send(r))
			break;
		row->state = ROW_PENDING;
		const int code = hlk_submit_keyed(r->client, h.head, h.own_key ? h.own_key : row->id, row->payload.data, row->payload.len,
						  on_confirmed, row);
		if (code == HLK_AGAIN)
			row->state = ROW_UNTRIED;
		else if (code != HLK_OK)
			refuse(row, code, hlk_last_error(r->client)->text);
	}
	row_head_clear(&h);
	if (may_send(r))
		(void)hlk_flush(r->client);
}

static enum lease_answer await_wave(struct relay *r)
{
	enum lease_answer worst = LEASE_KEPT;
	while (hlk_unconfirmed(r->client) > 0) {
		(void)sender_wait(r, -1, 0, may_send(r) ? 100 : 0);
		if (hlk_unconfirmed(r->client) > 0 && may_send(r) && boot_ms() >= r->lease.renew_at) {
			const enum lease_answer answer = lease_renew(&r->lease, r->db);
			worst = MAX_OF(worst, answer);
		}
	}
	return worst;
}

/* PERMISSION is about the row only if the relay may still submit something else. */
static void review_denials(struct relay *r)
{
	struct binding now;
	bool asked = false;
	for (struct row *row = r->batch->rows; row < r->batch->rows + r->batch->count; row++) {
		if (row->state != ROW_FAILED || row->code != HLK_PERMISSION)
			continue;
		if (!asked && r->identified && (binding_of_client(r->client, &now) != HLK_OK || !now.may_submit))
			r->identified = false;
		asked = true;
		row->state = r->identified ? ROW_FAILED : ROW_REFUSED;
	}
}

static uint32_t wave_size(const struct batch *batch)
{
	uint32_t count = 0;
	for (uint32_t i = 0; i < batch->ready_count; i++)
		count += is_next(batch->in_order[i]);
	return count;
}

enum lease_answer sender_send(struct relay *r)
{
	enum lease_answer answer = LEASE_KEPT;
	const int64_t begun = boot_ms();
	const uint32_t first = wave_size(r->batch);
	uint32_t waves = 0, next = first;
	/* A wave takes a sync of the broker's disk however small it is. A few ordered lanes must not make a full batch wait for theirs. */
	while (next > 0 && answer == LEASE_KEPT && (waves == 0 || (may_send(r) && 16 * next >= first && boot_ms() < begun + WAVES_MS))) {
		submit_wave(r);
		answer = await_wave(r);
		next = wave_size(r->batch);
		waves++;
	}
	r->depth = MIN_OF(next > 0 ? waves : 2 * r->depth, (uint32_t)LANE_DEPTH);
	review_denials(r);
	return answer;
}
