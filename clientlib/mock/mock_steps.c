/* clientlib/mock/mock_steps.c: journals and suspensions in the broker in memory. See mock_impl.h,
 * and "Steps" in docs/protocol.md.
 *
 * Sleeps and retry delays are skipped: each journal has a clock of its own, which jumps to their
 * deadline. The task is delivered again all the same, so its handler really replays. The timeout of
 * a Receive or a Race passes only with the mock's clock. */
#include "mock_journal.h"

#include "wire/msg/step_fold.h"

enum { MESSAGE_KEYS_KEPT = 1000 }; /* by a new round */

static uint64_t later(uint64_t ms, uint64_t by_ms)
{
	return by_ms > UINT64_MAX - ms ? UINT64_MAX : ms + by_ms;
}

struct mock_journal *mock_journal_of(struct mock_task *t)
{
	if (!t->journal)
		t->journal = calloc(1, sizeof *t->journal);
	ENSURE(t->journal != NULL);
	return t->journal;
}

bool mock_steps_begun(const struct mock_task *t)
{
	return t && t->journal && t->journal->begun;
}

uint32_t mock_steps_code_version(const struct mock_task *t)
{
	return t && t->journal ? t->journal->code_version : 0;
}

/* The delivery has stored every attempt, so it neither sets nor clears the cut-off for markers. */
static void delivery_is_orderly(struct mock_task *t)
{
	if (t->journal && t->journal->marker_reader == t->attempt)
		t->journal->marker_reader = 0;
}

static void entry_add(struct mock_journal *j, struct step s)
{
	buf_append(&j->offsets, &j->entries.len, sizeof j->entries.len);
	step_append(&j->entries, s);
	j->arrivals += s.e.kind >= STEP_MESSAGE;
}

void mock_journal_append(const struct mock *m, struct mock_journal *j, struct step s)
{
	s.e.time_ms = later(m->now_ms, j->skipped_ms);
	if (s.e.state == TASK_SCHEDULED)
		s.e.ref = later(s.e.time_ms, s.e.ref);
	entry_add(j, s);
}

enum err mock_journal_charge(struct steps_answer *a, struct journal_usage *u, const struct step *s,
			     const char *what)
{
	if (u->entries >= LIMIT_STEP_ENTRIES || u->bytes + step_size(s) > LIMIT_STEP_BYTES) {
		(void)snprintf(a->why, sizeof a->why,
			       "a task can have at most %d %s, with %d bytes in all",
			       LIMIT_STEP_ENTRIES, what, LIMIT_STEP_BYTES);
		return steps_refuse(a, ERR_TOO_BIG, a->why);
	}
	u->entries++;
	u->bytes += (uint32_t)step_size(s);
	return ERR_OK;
}

/* ---- reading ---- */

static void page_fill(const struct mock *m, struct steps_answer *a, const struct mock_journal *j,
		      const struct msg_request *r)
{
	const uint64_t now_ms = later(m->now_ms, j->skipped_ms);
	const bool for_display = r->for_display && r->attempt == 0;
	uint64_t cursor = r->cursor;
	size_t from = j->entries.len;
	if (cursor < j->offsets.len / sizeof from)
		memcpy(&from, j->offsets.data + cursor * sizeof from, sizeof from);

	struct span rest = span_sub(buf_span(&j->entries), from, j->entries.len - from);
	for (struct step s; a->reply.next == 0 && step_next(&rest, &s); cursor++) {
		const bool has_deadline = s.e.state == TASK_SCHEDULED &&
					  (s.e.ref != STEP_NO_DEADLINE || now_ms == UINT64_MAX);
		if (for_display)
			s.value.len = MIN_OF(s.value.len, (size_t)STEP_SHOWN_BYTES);
		else if (has_deadline)
			s.e.ref -= MIN_OF(s.e.ref, now_ms);

		if (a->page.len + step_size(&s) > LIMIT_STEP_REQUEST)
			a->reply.next = cursor;
		else
			step_append(&a->page, s);
	}

	if (a->reply.next == 0 && r->attempt > 0 && j->start_note.len > 0)
		step_append(&a->page, (struct step){ .name = buf_span(&j->start_note) });
}

static enum err journal_read(struct mock *m, struct steps_answer *a, struct mock_task *t,
			     const struct msg_request *r)
{
	struct mock_journal *j = mock_journal_of(t);
	if (!j->begun && t->cancel_ms)
		return steps_refuse(a, ERR_CANCELLED,
				    "the task was cancelled before its first step");
	if (!j->begun)
		j->code_version = r->code_version;
	j->begun = true;
	t->expires_ms = 0;
	page_fill(m, a, j, r);

	if (j->first_reader == 0)
		j->first_reader = t->attempt;
	if (j->marker_reader == 0)
		j->marker_reader = t->attempt;
	a->reply.cut_off =
	    j->first_reader != t->attempt && !j->cancelled_again && !mock_is_last_attempt(t);
	a->reply.cut_off_for_markers = j->marker_reader != t->attempt && !j->cancelled_again;
	if (j->pass_attempt == t->attempt)
		a->reply.pass_step = buf_span(&j->pass_step);
	return ERR_OK;
}

/* ---- rounds ---- */

static void old_keys_drop(struct buf *keys)
{
	size_t from = keys->len;
	for (uint32_t kept = 0; from > 0 && kept < MESSAGE_KEYS_KEPT; kept++)
		for (from--; from > 0 && keys->data[from - 1] != 0;)
			from--;

	if (from > 0)
		memmove(keys->data, keys->data + from, keys->len - from);
	keys->len -= from;
}

static void arrival_keep(struct mock_journal *j, struct step s)
{
	entry_add(j, s);
	if (s.e.kind != STEP_MESSAGE) {
		j->written.bytes += (uint32_t)s.value.len;
		return;
	}

	j->unread++;
	j->messages.entries++;
	j->messages.bytes += (uint32_t)step_size(&s);
}

static enum err round_begin(const struct mock *m, struct steps_answer *a, struct mock_journal *j,
			    struct step entry, const struct msg_request *r)
{
	if (entry.e.ref < j->generation) /* a repeated request */
		return ERR_OK;
	if (j->closed)
		return steps_refuse(
		    a, ERR_WRONG_STATE,
		    "a task that has closed its inbox cannot continue in a new round");

	struct buf old = j->entries;
	j->entries = (struct buf){ NULL, 0, 0 };
	j->offsets.len = 0;
	j->arrivals = j->unread = 0;
	j->messages = (struct journal_usage){ 0, 0 };
	j->written = (struct journal_usage){ 0, (uint32_t)step_size(&entry) };
	old_keys_drop(&j->keys);
	entry.e.ref = ++j->generation;
	j->code_version = r->code_version;
	mock_journal_append(m, j, entry);

	struct span rest = buf_span(&old), unread = r->payload;
	struct step s;
	for (uint32_t number = 0; step_next(&rest, &s); number++) {
		const bool is_unread =
		    unread.len >= sizeof number && memcmp(unread.data, &number, sizeof number) == 0;
		if (is_unread)
			unread = span_sub(unread, sizeof number, unread.len - sizeof number);
		if (is_unread || number >= r->cursor)
			arrival_keep(j, s);
	}
	buf_free(&old);
	return ERR_OK;
}

/* ---- writing ---- */

static enum err entry_record(const struct mock *m, struct steps_answer *a, struct mock_journal *j,
			     struct step s)
{
	const bool is_done = s.e.state == TASK_DONE, closes = is_done && s.e.kind == STEP_CLOSE;
	if (closes && j->arrivals > s.e.ref)
		return steps_refuse(a, ERR_WRONG_STATE, "the journal has new arrivals");

	const bool is_free = s.flags != 0 && step_is_listing(&s.e);
	if (!is_free && mock_journal_charge(a, &j->written, &s, "entries in its journal") != ERR_OK)
		return ERR_TOO_BIG;

	mock_journal_append(m, j, s);
	j->closed = j->closed || closes;

	const bool is_about_message =
	    s.e.kind == STEP_RECEIVE || (s.e.kind == STEP_RACE && s.value.len > 0);
	if (is_done && is_about_message && j->unread > 0)
		j->unread--;
	return ERR_OK;
}

static enum err journal_record(struct mock *m, struct steps_answer *a, struct mock_task *t,
			       const struct msg_request *r)
{
	struct mock_journal *j = mock_journal_of(t);
	struct span entries = r->spec;
	j->running.len = 0;

	for (struct step s; step_next(&entries, &s);) {
		if (s.e.kind == STEP_NONE || !step_keeps_start_note(&s))
			j->start_note.len = 0;
		if (s.e.kind == STEP_NONE) {
			buf_append(&j->start_note, s.name.data, s.name.len);
			continue;
		}

		const enum err code = s.e.kind == STEP_CONTINUE ? round_begin(m, a, j, s, r)
								: entry_record(m, a, j, s);
		if (code != ERR_OK)
			return code;
		if (s.e.kind != STEP_RUN || s.e.state != TASK_SCHEDULED)
			t->failed = 0;
	}
	return ERR_OK;
}

/* ---- requests ---- */

static enum err worker_request(struct mock *m, struct steps_answer *a, struct mock_task *t,
			       const struct msg_request *r)
{
	if (!t || !mock_leased(t->state) || t->attempt != r->attempt || m->epoch != r->epoch)
		return steps_refuse(a, ERR_STALE_LEASE, "the lease of the task has ended");

	if (r->unreached.len > 0 && r->spec.len == 0) /* the library has logged it */
		return ERR_OK;
	if (r->orderly && r->spec.len == 0) {
		delivery_is_orderly(t);
		return ERR_OK;
	}
	if (r->running.len > 0 && r->spec.len == 0) { /* it is no heartbeat */
		struct buf *running = &mock_journal_of(t)->running;
		running->len = 0;
		buf_append(running, r->running.data, r->running.len);
		return ERR_OK;
	}

	if (t->state == TASK_STARTED && t->heartbeat_ms)
		t->silent_at_ms = m->now_ms + t->heartbeat_ms;
	return r->verb == VERB_TASK_JOURNAL ? journal_read(m, a, t, r) : journal_record(m, a, t, r);
}

static enum err journal_request(struct mock *m, struct steps_answer *a, const struct msg_request *r)
{
	struct mock_task *t = r->tasks.count == 1 ? mock_task_find(m, r->tasks.at[0]) : NULL;
	const bool has_lease = r->verb == VERB_TASK_RECORD || r->attempt > 0;
	enum err code = ERR_OK;
	if (has_lease)
		code = worker_request(m, a, t, r);
	else if (!t)
		code = steps_refuse(a, ERR_NOT_FOUND, "task not found");
	else if (t->journal)
		page_fill(m, a, t->journal, r);

	a->reply.count = t && t->journal ? t->journal->arrivals : 0;
	a->reply.code_version = mock_steps_code_version(t);
	return code;
}

void mock_steps_request(struct mock *m, const struct msg_request *r, uint32_t correlation)
{
	struct steps_answer a = { .why = "" };
	const enum err code =
	    r->verb == VERB_TASK_SEND ? mock_message_request(m, &a, r) : journal_request(m, &a, r);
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

/* ---- suspensions ---- */

uint64_t mock_steps_suspend(struct mock *m, struct mock_task *t, struct span data)
{
	struct mock_journal *j = mock_journal_of(t);
	struct reader r = { .rest = data };
	struct step_suspend suspend;
	read_into(&r, &suspend, sizeof suspend);
	ENSURE(!r.failed);
	j->cost = t->cost;
	t->cost = 0;

	const bool is_handed_back = r.rest.len > 0 && r.rest.data[0] == '0' + STEP_NONE;
	if (is_handed_back)
		delivery_is_orderly(t);
	else
		j->marker_reader = 0;
	if (!is_handed_back || j->first_reader == t->attempt)
		j->first_reader = 0;

	const bool is_handed_over = r.rest.len == 0;
	if (is_handed_over || suspend.arrivals != j->arrivals)
		return 0;

	/* A wait for a message or a child is always the first line. */
	if (r.rest.data[0] == '0' + STEP_RUN || r.rest.data[0] == '0' + STEP_SLEEP) {
		j->skipped_ms = later(j->skipped_ms, suspend.delay_ms);
		return 0;
	}
	buf_append(&j->waits, r.rest.data, r.rest.len);
	j->children = suspend.children;
	return MIN_OF(suspend.delay_ms, UINT64_MAX - m->now_ms);
}

void mock_steps_delivered(struct mock_task *t)
{
	if (!t->journal)
		return;

	t->journal->running.len = 0;
	if (t->journal->cost > 0) {
		t->cost = t->journal->cost;
		t->journal->waits.len = 0;
		t->journal->children = t->journal->cost = 0;
	}
}

bool mock_next_wait(struct span *lines, enum step_kind kind, struct span *text)
{
	while (lines->len > 0) {
		const uint8_t *line = lines->data, *end = memchr(line, '\n', lines->len);
		ENSURE(end != NULL);
		const size_t size = (size_t)(end - line);
		*lines = span_sub(*lines, size + 1, lines->len - size - 1);

		if (line[0] == '0' + kind) {
			*text = span_of(line + 1, size - 1);
			return true;
		}
	}
	return false;
}

void mock_steps_describe(const struct mock_task *t, struct task_info *info)
{
	if (!t->journal)
		return;

	struct span waits = buf_span(&t->journal->waits);
	if (mock_leased(t->state))
		info->running_steps = buf_span(&t->journal->running);
	else if (!mock_final(t->state))
		(void)mock_next_wait(&waits, STEP_RUN, &info->failing_step);
}

void mock_steps_free(struct mock_task *t)
{
	if (!t->journal)
		return;
	buf_free(&t->journal->entries);
	buf_free(&t->journal->offsets);
	buf_free(&t->journal->keys);
	buf_free(&t->journal->running);
	buf_free(&t->journal->waits);
	buf_free(&t->journal->pass_step);
	buf_free(&t->journal->start_note);
	free(t->journal);
}
