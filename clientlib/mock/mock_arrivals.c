/* clientlib/mock/mock_arrivals.c: what the broker in memory adds to journals: messages, news of
 * children, cancellations and repairs. See mock_impl.h, and "Steps" in docs/protocol.md. */
#include "mock_journal.h"

static void wake(struct mock *m, struct mock_task *t)
{
	if (t->state == TASK_SCHEDULED)
		t->ready_ms = m->now_ms;
}

/* ---- messages ---- */

static struct mock_task *addressee(struct mock *m, const struct msg_request *r)
{
	if (r->tasks.count > 0)
		return mock_task_find(m, r->tasks.at[0]);
	for (uint64_t i = m->task_count; i-- > 0;) {
		struct mock_task *t = m->tasks[i];
		if (span_eq(span_str(t->type), r->type) && span_eq(span_str(t->key), r->key) &&
		    (mock_steps_begun(t) || m->now_ms < t->key_until_ms) &&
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

/* A line without a topic stands for every topic. */
static bool waits_for_topic(const struct mock_journal *j, struct span topic)
{
	struct span lines = buf_span(&j->waits);
	for (struct span awaited; mock_next_wait(&lines, STEP_RECEIVE, &awaited);)
		if (awaited.len == 0 || span_eq(awaited, topic))
			return true;
	return false;
}

static enum err message_add(struct mock *m, struct steps_answer *a, struct mock_task *t,
			    struct step message)
{
	struct mock_journal *j = mock_journal_of(t);
	message.e.kind = STEP_MESSAGE;
	message.e.state = TASK_DONE;
	if (j->unread >= LIMIT_STEP_INBOX)
		return steps_refuse(a, ERR_QUEUE_FULL,
				    "a task can have at most 1000 unread messages");
	if (mock_journal_charge(a, &j->messages, &message, "messages") != ERR_OK)
		return ERR_TOO_BIG;

	j->unread++;
	mock_journal_append(m, j, message);
	if (waits_for_topic(j, message.name))
		wake(m, t);
	return ERR_OK;
}

enum err mock_message_request(struct mock *m, struct steps_answer *a, const struct msg_request *r)
{
	struct mock_task *t = addressee(m, r);
	if (!t)
		return steps_refuse(a, ERR_NOT_FOUND, "task not found");

	struct mock_journal *j = mock_journal_of(t);
	a->reply.count = t->id;
	if (has_key(j, r->text))
		return ERR_OK;
	if (mock_final(t->state))
		return steps_refuse(a, ERR_WRONG_STATE, "the task has already finished");
	if (j->closed)
		return steps_refuse(a, ERR_WRONG_STATE, "the task has closed its inbox");

	const struct step message = { .e.payload = (uint8_t)r->code,
				      .name = r->name,
				      .value = r->payload };
	const enum err code = message_add(m, a, t, message);
	if (code == ERR_OK) {
		buf_append(&j->keys, r->text.data, r->text.len);
		buf_append(&j->keys, "", 1);
	}
	return code;
}

bool mock_steps_is_ending(const struct mock_task *t)
{
	return t && (t->cancel_ms || (t->journal && (t->journal->closed || t->journal->cancelled)));
}

enum err mock_steps_send(struct mock *m, struct mock_task *t, const struct task_head *head)
{
	struct steps_answer unused = { .why = "" }; /* a confirm has no text */
	if (head->topic.len == 0)
		return ERR_OK;
	return message_add(m, &unused, t,
			   (struct step){ .name = head->topic, .value = head->message });
}

/* ---- children ---- */

/* NULL if the child has no parent with steps. */
static struct mock_task *parent_of(struct mock *m, const struct mock_task *child)
{
	struct mock_task *parent = child->inherited ? NULL : mock_task_find(m, child->parent);
	return mock_steps_begun(parent) ? parent : NULL;
}

void mock_steps_ended(struct mock *m, const struct mock_task *child)
{
	struct mock_task *t = parent_of(m, child);
	if (!t)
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

	mock_journal_append(m, j, end);
	if (j->children > 0 && --j->children == 0)
		wake(m, t);
}

/* ---- cancellation and repair ---- */

enum err mock_steps_cancel(struct mock *m, struct mock_task *t, struct span reason)
{
	if (!mock_steps_begun(t) || mock_final(t->state) || t->cancel_ms)
		return mock_task_cancel(m, t, reason);
	if (!t->journal->cancelled) {
		mock_journal_append(m, t->journal, (struct step){ .e.kind = STEP_CANCEL });
		wake(m, t);
	}
	t->journal->cancelled = true;
	return ERR_OK;
}

bool mock_steps_compensates(struct mock *m, const struct mock_task *t, const struct mock_task *root)
{
	for (; t != root; t = mock_task_find(m, t->parent))
		if (t->is_compensation)
			return true;
	return false;
}

void mock_steps_failed(struct mock_task *t, struct cause cause)
{
	t->journal->retry_ends_cancellation = cause_is(cause, REASON_CANCELLED_AFTER_FAILURE);
}

void mock_steps_redriven(struct mock *m, struct mock_task *t)
{
	if (!mock_final(t->state)) /* it only runs earlier */
		return;

	struct mock_task *parent = parent_of(m, t);
	if (parent)
		mock_journal_append(
		    m, parent->journal,
		    (struct step){ .e = { .kind = STEP_CHILD_RETRY, .ref = t->id } });

	if (!mock_steps_begun(t))
		return;

	struct mock_journal *j = t->journal;
	if (t->state == TASK_CANCELLED || j->redrive_flags & STEP_FLAG_FORCED || j->retry_ends_cancellation)
		j->cancelled = false;
	mock_journal_append(m, j, (struct step){ .e.kind = STEP_REDRIVE, .flags = j->redrive_flags });
	if (j->cancelled)
		mock_journal_append(m, j, (struct step){ .e.kind = STEP_CANCEL });
	j->cancelled_again = j->cancelled;
	if (j->redrive_flags & STEP_FLAG_FORCED) /* markers then see a cut-off, even after an orderly end */
		j->marker_reader = t->attempt;
	j->redrive_flags = 0;
	j->retry_ends_cancellation = false;
}

void mock_steps_reset(struct mock *m, struct mock_task *t, struct span step)
{
	struct mock_journal *j = t->journal;
	const struct step_entry reset = { .kind = STEP_RESET,
					  .state = TASK_DONE,
					  .ref = ++j->generation };
	j->retry_ends_cancellation = true;
	j->closed = false;
	j->start_note.len = 0;
	mock_journal_append(m, j, (struct step){ .e = reset, .name = step });
}
