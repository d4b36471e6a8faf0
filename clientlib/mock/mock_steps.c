/* clientlib/mock/mock_steps.c: journals, messages and suspensions in the broker in memory. See
 * mock_impl.h, and "Steps" in docs/protocol.md.
 *
 * Sleeps and retry delays are skipped: each journal has a clock of its own, which jumps to their
 * deadline. The task is delivered again all the same, so its handler really replays. The timeout of
 * a Receive passes only with the mock's clock. */
#include "mock_impl.h"

#include "wire/msg/steps.h"

struct usage {
	uint32_t entries, bytes;
};

struct mock_journal {
	struct buf entries, offsets; /* offsets: where each entry begins, size_t each */
	uint32_t arrivals, unread;
	struct usage written, messages;
	struct buf keys; /* of messages, each with a zero byte */
	bool begun, cancelled;
	uint64_t skipped_ms;
	struct buf waits;  /* the lines of the suspension, until the task wakes */
	uint32_t children; /* that must end before it does */
	uint32_t cost; /* of the task, which costs no token while it is suspended; 0: it is not */
};

struct answer {
	struct msg_reply reply;
	struct buf page;
	char why[128];
};

static enum err refuse(struct answer *a, enum err code, const char *text)
{
	a->reply.text = span_str(text);
	return code;
}

static uint64_t later(uint64_t ms, uint64_t by_ms)
{
	return by_ms > UINT64_MAX - ms ? UINT64_MAX : ms + by_ms;
}

static struct mock_journal *journal_of(struct mock_task *t)
{
	if (!t->journal)
		t->journal = calloc(1, sizeof *t->journal);
	ENSURE(t->journal != NULL);
	return t->journal;
}

static bool has_begun(const struct mock_task *t)
{
	return t && t->journal && t->journal->begun;
}

static void append(const struct mock *m, struct mock_journal *j, struct step s)
{
	s.e.time_ms = later(m->now_ms, j->skipped_ms);
	if (s.e.state == TASK_SCHEDULED)
		s.e.ref = later(s.e.time_ms, s.e.ref);
	buf_append(&j->offsets, &j->entries.len, sizeof j->entries.len);
	step_append(&j->entries, s);
	j->arrivals += s.e.kind >= STEP_MESSAGE;
}

static void wake(struct mock *m, struct mock_task *t)
{
	if (t->state == TASK_SCHEDULED)
		t->ready_ms = m->now_ms;
}

/* Counts one more entry, or refuses it. */
static enum err charge(struct answer *a, struct usage *u, const struct step *s, const char *what)
{
	if (u->entries >= LIMIT_STEP_ENTRIES || u->bytes + step_size(s) > LIMIT_STEP_BYTES) {
		(void)snprintf(a->why, sizeof a->why,
			       "a task can have at most %d %s, with %d bytes in all",
			       LIMIT_STEP_ENTRIES, what, LIMIT_STEP_BYTES);
		return refuse(a, ERR_TOO_BIG, a->why);
	}
	u->entries++;
	u->bytes += (uint32_t)step_size(s);
	return ERR_OK;
}

/* ---- workers ---- */

static enum err journal_read(struct mock *m, struct answer *a, struct mock_task *t, uint64_t cursor)
{
	struct mock_journal *j = journal_of(t);
	if (!j->begun && t->cancel_ms)
		return refuse(a, ERR_CANCELLED, "the task was cancelled before its first step");
	j->begun = true;
	t->expires_ms = 0;
	const uint64_t now_ms = later(m->now_ms, j->skipped_ms);
	size_t from = j->entries.len;
	if (cursor < j->offsets.len / sizeof from)
		memcpy(&from, j->offsets.data + cursor * sizeof from, sizeof from);
	struct span rest = span_sub(buf_span(&j->entries), from, j->entries.len - from);
	for (struct step s; a->reply.next == 0 && step_next(&rest, &s); cursor++) {
		if (s.e.state == TASK_SCHEDULED &&
		    (s.e.ref != STEP_NO_DEADLINE || now_ms == UINT64_MAX))
			s.e.ref -= MIN_OF(s.e.ref, now_ms);
		if (a->page.len + step_size(&s) > LIMIT_STEP_REQUEST)
			a->reply.next = cursor;
		else
			step_append(&a->page, s);
	}
	return ERR_OK;
}

static enum err journal_record(struct mock *m, struct answer *a, struct mock_task *t,
			       struct span entries)
{
	struct mock_journal *j = journal_of(t);
	for (struct step s; step_next(&entries, &s);) {
		if (charge(a, &j->written, &s, "entries in its journal") != ERR_OK)
			return ERR_TOO_BIG;
		append(m, j, s);
		j->unread -= s.e.kind == STEP_RECEIVE && s.e.state == TASK_DONE && j->unread > 0;
		if (s.e.kind != STEP_RUN || s.e.state != TASK_SCHEDULED)
			t->failed = 0;
	}
	return ERR_OK;
}

static enum err worker_request(struct mock *m, struct answer *a, const struct msg_request *r)
{
	struct mock_task *t = r->tasks.count == 1 ? mock_task_find(m, r->tasks.at[0]) : NULL;
	if (!t || !mock_leased(t->state) || t->attempt != r->attempt || m->epoch != r->epoch)
		return refuse(a, ERR_STALE_LEASE, "the lease of the task has ended");
	if (t->state == TASK_STARTED && t->heartbeat_ms)
		t->silent_at_ms = m->now_ms + t->heartbeat_ms;
	enum err code = r->verb == VERB_TASK_JOURNAL ? journal_read(m, a, t, r->cursor)
						     : journal_record(m, a, t, r->spec);
	a->reply.count = t->journal->arrivals;
	return code;
}

uint64_t mock_steps_suspend(struct mock *m, struct mock_task *t, struct span data)
{
	struct mock_journal *j = journal_of(t);
	struct reader r = { .rest = data };
	struct step_suspend suspend;
	read_into(&r, &suspend, sizeof suspend);
	ENSURE(!r.failed && r.rest.len > 0);
	j->cost = t->cost;
	t->cost = 0;
	if (suspend.arrivals != j->arrivals)
		return 0;
	if (r.rest.data[0] == '0' + STEP_RUN ||
	    r.rest.data[0] == '0' + STEP_SLEEP) { /* a Receive or a Wait is always the first line */
		j->skipped_ms = later(j->skipped_ms, suspend.delay_ms);
		return 0;
	}
	buf_append(&j->waits, r.rest.data, r.rest.len);
	j->children = suspend.children;
	return MIN_OF(suspend.delay_ms, UINT64_MAX - m->now_ms);
}

void mock_steps_delivered(struct mock_task *t)
{
	if (t->journal && t->journal->cost > 0) {
		t->cost = t->journal->cost;
		t->journal->waits.len = 0;
		t->journal->children = t->journal->cost = 0;
	}
}

/* ---- arrivals ---- */

static struct mock_task *addressee(struct mock *m, const struct msg_request *r)
{
	if (r->tasks.count > 0)
		return mock_task_find(m, r->tasks.at[0]);
	for (uint64_t i = m->task_count; i-- > 0;) {
		struct mock_task *t = m->tasks[i];
		if (span_eq(span_str(t->type), r->type) && span_eq(span_str(t->key), r->key) &&
		    (has_begun(t) || m->now_ms < t->key_until_ms) &&
		    span_eq(span_str(t->principal),
			    r->worker.len > 0 ? r->worker : span_str(m->principal)))
			return t;
	}
	return NULL;
}

static bool has_key(const struct mock_journal *j, struct span key)
{
	for (size_t at = 0; at < j->keys.len; at += strlen((const char *)j->keys.data + at) + 1)
		if (span_eq(span_str((const char *)j->keys.data + at), key))
			return true;
	return false;
}

static bool waits_for_topic(const struct mock_journal *j, struct span topic)
{
	const struct span w = buf_span(&j->waits);
	return w.len >= topic.len + 2 && w.data[0] == '0' + STEP_RECEIVE &&
	       span_eq(span_sub(w, 1, topic.len), topic) && w.data[topic.len + 1] == '\n';
}

static enum err message_request(struct mock *m, struct answer *a, const struct msg_request *r)
{
	const struct step message = {
		.e = { .kind = STEP_MESSAGE, .state = TASK_DONE, .payload = (uint8_t)r->code },
		r->name,
		r->payload
	};
	struct mock_task *t = addressee(m, r);
	if (!t)
		return refuse(a, ERR_NOT_FOUND, "task not found");
	struct mock_journal *j = journal_of(t);
	a->reply.count = t->id;
	if (has_key(j, r->text))
		return ERR_OK;
	if (mock_final(t->state))
		return refuse(a, ERR_WRONG_STATE, "the task has already finished");
	if (j->unread >= LIMIT_STEP_INBOX)
		return refuse(a, ERR_QUEUE_FULL, "a task can have at most 1000 unread messages");
	if (charge(a, &j->messages, &message, "messages") != ERR_OK)
		return ERR_TOO_BIG;
	j->unread++;
	buf_append(&j->keys, r->text.data, r->text.len);
	buf_append(&j->keys, "", 1);
	append(m, j, message);
	if (waits_for_topic(j, r->name))
		wake(m, t);
	return ERR_OK;
}

void mock_steps_request(struct mock *m, const struct msg_request *r, uint32_t correlation)
{
	struct answer a = { .why = "" };
	const enum err code =
	    r->verb == VERB_TASK_SEND ? message_request(m, &a, r) : worker_request(m, &a, r);
	const struct span page = buf_span(&a.page);
	struct msg msg __attribute__((uninitialized));
	msg.kind = FRAME_REPLY;
	msg.reply = a.reply;
	msg.reply.code = (uint16_t)code;
	msg.reply.specs = &page;
	msg.reply.spec_count = page.len > 0;
	mock_send(m, &msg, correlation);
	buf_free(&a.page);
}

void mock_steps_ended(struct mock *m, const struct mock_task *child)
{
	struct mock_task *t = child->inherited ? NULL : mock_task_find(m, child->parent);
	if (!has_begun(t))
		return;
	struct mock_journal *j = t->journal;
	struct step end = { .e = { .kind = STEP_CHILD_END,
				   .state = child->state,
				   .code = child->code,
				   .ref = child->id } };
	if (child->result.len <= LIMIT_STEP_VALUE &&
	    j->written.bytes + child->result.len <= LIMIT_STEP_BYTES) {
		end.e.payload = child->result_kind;
		end.value = buf_span(&child->result);
		j->written.bytes += (uint32_t)end.value.len;
	} else if (child->state == TASK_DONE) {
		end.e.code = ERR_TOO_BIG;
	}
	append(m, j, end);
	if (j->children > 0 && --j->children == 0)
		wake(m, t);
}

enum err mock_steps_cancel(struct mock *m, struct mock_task *t, struct span reason)
{
	if (!has_begun(t) || mock_final(t->state) || t->cancel_ms)
		return mock_task_cancel(m, t, reason);
	if (!t->journal->cancelled) {
		append(m, t->journal, (struct step){ .e.kind = STEP_CANCEL });
		wake(m, t);
	}
	t->journal->cancelled = true;
	return ERR_OK;
}

void mock_steps_redriven(struct mock *m, struct mock_task *t)
{
	if (has_begun(t)) {
		t->journal->cancelled = false;
		append(m, t->journal, (struct step){ .e.kind = STEP_REDRIVE });
	}
}

void mock_steps_free(struct mock_task *t)
{
	if (!t->journal)
		return;
	buf_free(&t->journal->entries);
	buf_free(&t->journal->offsets);
	buf_free(&t->journal->keys);
	buf_free(&t->journal->waits);
	free(t->journal);
}
