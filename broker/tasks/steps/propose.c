/* broker/tasks/steps/propose.c: checks what workers and senders want to add to a journal, and appends the records. */
#include "journal.h"

#include "broker/refusals/refuse.h"
#include "broker/state/blob_index.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/dedup/keys.h"
#include "broker/tasks/lease/lease.h"
#include "broker/tasks/lease/start.h"

enum { DOMAIN_RUN_KEY = 0x73746570, DOMAIN_MESSAGE_KEY };

uint8_t *step_record_append(struct log *log, struct rec_step rec, struct span entries)
{
	uint64_t addr;
	uint8_t *body = log_append(log, REC_STEP, sizeof rec + entries.len, &addr);
	if (!body)
		return NULL;
	rec.version = rec.version ? rec.version : REC_VERSION;
	memcpy(body, &rec, sizeof rec);
	if (entries.len > 0)
		memcpy(body + sizeof rec, entries.data, entries.len);
	return body + sizeof rec;
}

enum err step_propose(struct tasks *t, struct log *log, struct rec_step rec, struct span entries, char text[256])
{
	if (!tasks_may_write(t, FORMAT_STEPS))
		return refuse_with(text, ERR_UNSUPPORTED, "steps and messages need version 0.4.0 on every node of the cluster, and one node is older or "
					       "has not been reached yet; upgrade or start that node");
	if (rec.version == REC_STEP_2 && !tasks_may_write(t, FORMAT_STEPS_2))
		return refuse_with(text, ERR_UNSUPPORTED, NEEDS_STEPS_2);
	if (rec.version == REC_STEP_4 && !tasks_may_write(t, FORMAT_STEPS_4))
		return refuse_with(text, ERR_UNSUPPORTED, "%s needs version 0.7.0 on every node of the cluster, and one node is older or has not been "
				   "reached yet; upgrade or start that node, and then retry the task",
				   rec.op == STEP_OP_PUT ? "an uncancellable step" : "a function with a version");
	if (!step_record_append(log, rec, entries))
		return refuse_batch_full(text);
	if (rec.op < STEP_OP_MERGE && rec.owner)
		owner_proposed(t, rec.owner, 0, 0, entries.len);
	return ERR_OK;
}

/* ---- of workers ---- */

enum err steps_holder(struct tasks *t, const struct task_ref *ref, struct holder **out, char text[256])
{
	const struct hot *h = ref->task ? hot_find(t, ref->task) : NULL;
	const bool current = h && !h->settling && has_token(h, ref);
	const bool may_be_claimed = ref->epoch < t->config.epoch && tasks_is_withheld(t, ref->task);
	if (tasks_end_is_pending(t, ref))
		return refuse_with(text, ERR_UNAVAILABLE, "the lease of the task is ending; try again");
	if (may_be_claimed || (current && h->place == PLACE_LIMBO))
		return refuse_with(text, ERR_UNAVAILABLE, "the worker has not claimed its lease since the broker restarted; try again");
	if (!current || !h->holder)
		return refuse_with(text, ERR_STALE_LEASE, "the lease of the task has ended");
	*out = h->holder;
	return ERR_OK;
}

void steps_heard(struct tasks *t, uint64_t task, uint64_t now_ms)
{
	lease_renew(t, hot_find(t, task), now_ms);
}

enum err steps_propose_begin(struct tasks *t, struct log *log, uint64_t task, uint64_t key, uint32_t code_version, char text[256])
{
	struct hot *h = hot_find(t, task);
	if (h->cancelling)
		return refuse_with(text, ERR_CANCELLED, "the task was cancelled before its first step");

	/* The worker of an earlier delivery has begun them, and its version counts. */
	if (h->begins_steps)
		return ERR_AGAIN;

	const struct rec_step rec = { .version = code_version > 0 ? REC_STEP_4 : REC_VERSION, .op = STEP_OP_BEGIN, .task = task, .extra = key };
	const enum err e = step_propose(t, log, rec, span_of(&code_version, code_version > 0 ? sizeof code_version : 0), text);
	h->begins_steps = e == ERR_OK;
	return e;
}

enum err step_check_value(const struct tasks *t, uint32_t class, const struct step *s, char text[256])
{
	struct blob *b;
	if (!step_name_ok(s->name))
		return refuse_with(text, ERR_INVALID_INPUT, "the name of a step or topic must have 1 to 255 bytes and no control character");
	if (s->value.len > LIMIT_STEP_VALUE) {
		(void)snprintf(text, 256, "the value has %zu bytes, and the limit is %d; store it as a blob", s->value.len, LIMIT_STEP_VALUE);
		return ERR_TOO_BIG;
	}
	if (s->e.payload >= PAYLOAD_KINDS)
		return refuse_with(text, ERR_INVALID_INPUT, "the payload kind of the value is unknown");
	enum err e = payload_check("the value", s->e.payload, s->value, text);
	if (e != ERR_OK || s->e.payload != PAYLOAD_BLOB)
		return e;
	return blobs_named(t->blobs, queue_vnet(queue_at(t, class_queue(class))), s->value, &b, text);
}

static bool is_step_state(uint8_t state)
{
	return state == TASK_SCHEDULED || (state >= TASK_DONE && state <= TASK_EXPIRED);
}

static enum err check_entry(const struct tasks *t, const struct hot *h, const struct step *s, bool is_alone, char text[256])
{
	if (s->e.kind == STEP_NONE || s->e.kind > STEP_CLOSE || !is_step_state(s->e.state))
		return refuse_with(text, ERR_INVALID_INPUT, "a journal entry has a kind or a state that a worker cannot write");
	if (s->flags != 0 && s->flags != STEP_FLAG_COMPENSATION && s->flags != STEP_FLAG_UNCANCELLABLE)
		return refuse_with(text, ERR_INVALID_INPUT, "a journal entry has a flag that a worker cannot set");
	if (s->e.kind == STEP_CLOSE && s->e.state == TASK_DONE && !is_alone)
		return refuse_with(text, ERR_INVALID_INPUT, "an entry that closes the inbox must be the only one of its request");
	return step_check_value(t, h->class, s, text);
}

/* Raises the record to version 2 if this entry of a worker with FEATURE_STEPS_2 needs that, or gains from it. During the upgrade of a
 * cluster, only those are refused that version 0.4.0 does not know. */
static void choose_version(const struct tasks *t, const struct journal *j, const struct step *s, struct rec_step *rec)
{
	const bool is_unknown = s->e.kind > STEP_WAIT || (s->e.kind == STEP_WAIT && s->value.len > 0);
	const bool may_compensate = j->cancelled && s->e.state != TASK_CANCELLED; /* an older worker might cancel it */
	const bool has_children = !j->revised && (s->e.kind == STEP_CHILD || s->e.kind == STEP_WAIT);

	if (is_unknown || ((may_compensate || has_children) && tasks_may_write(t, FORMAT_STEPS_2))) {
		rec->version = MAX_OF(rec->version, (uint8_t)REC_STEP_2);
		rec->needs_steps_2 |= is_unknown || may_compensate;
	}
}

/* The task's first marked step may be still to come. Its journal must have marks now, so that apply notes the end of the wait. */
static bool may_lead_to_compensation(struct tasks *t, uint64_t task, const struct step *s, uint64_t features)
{
	struct journal *j = journal_of(t, task);
	const bool could_mark = features & FEATURE_STEPS_3 && !j->has_marks && tasks_may_write(t, FORMAT_STEPS_3);
	return could_mark && step_ends_wait(&s->e) && journal_has_failed_child(t, j, task);
}

enum err steps_propose_put(struct tasks *t, struct log *log, uint64_t task, struct span entries, uint64_t features, uint64_t now_ms,
			   char text[256])
{
	const struct hot *h = hot_find(t, task);
	struct journal *j = journal_of(t, task);
	struct rec_step rec = { .op = STEP_OP_PUT, .task = task, .owner = owner_of(t, task) };
	bool gives_marks = false, has_uncancellable = false;
	enum err e = ERR_OK;
	if (!h->has_steps)
		return refuse_with(text, ERR_WRONG_STATE, "a worker must read the journal before it adds to it");
	if (entries.len > LIMIT_STEP_REQUEST)
		return refuse_with(text, ERR_TOO_BIG, "the entries of one request can have at most 768 KiB");
	t->steps.scratch.len = 0;
	for (struct step s; e == ERR_OK && step_next(&entries, &s); rec.count++) {
		e = check_entry(t, h, &s, rec.count == 0 && entries.len == 0, text);
		if (steps_offered(features) == STEPS_2 || s.e.kind > STEP_WAIT)
			choose_version(t, j, &s, &rec);

		/* During an upgrade, a refund without its mark is better than none. */
		if (s.flags == STEP_FLAG_COMPENSATION && !tasks_may_write(t, FORMAT_STEPS_3))
			s.flags = 0;
		gives_marks = gives_marks || s.flags == STEP_FLAG_COMPENSATION || may_lead_to_compensation(t, task, &s, features);
		has_uncancellable = has_uncancellable || s.flags == STEP_FLAG_UNCANCELLABLE;

		s.e.time_ms = now_ms;
		if (s.e.state == TASK_SCHEDULED && s.e.ref != STEP_NO_DEADLINE)
			s.e.ref = delay_end_ms(t, now_ms, s.e.ref);
		step_append(&t->steps.scratch, s);
	}

	if (has_uncancellable) {
		rec.version = REC_STEP_4;
		rec.extra = gives_marks;
	} else if (gives_marks) {
		rec.version = REC_STEP_3;
	}

	if (e == ERR_OK && (entries.len > 0 || rec.count == 0))
		e = refuse_with(text, ERR_INVALID_INPUT, "the request does not consist of whole journal entries");
	if (e == ERR_OK)
		e = journal_room(j, false, rec.count, t->steps.scratch.len, text);
	if (e == ERR_OK)
		e = step_propose(t, log, rec, buf_span(&t->steps.scratch), text);
	if (e == ERR_OK)
		j->unapplied++;
	return e;
}

bool steps_suspend(const struct tasks *t, const struct hot *h, struct span data, uint64_t now_ms, struct outcome *item)
{
	struct reader r = { .rest = data };
	struct step_suspend suspend;
	read_into(&r, &suspend, sizeof suspend);
	if (r.failed || !h->has_steps || r.rest.len > LIMIT_STEP_WAITS_BYTES || (r.rest.len > 0 && r.rest.data[r.rest.len - 1] != '\n'))
		return false;
	item->kind = OUTCOME_SUSPENDED;
	item->not_before_ms = delay_end_ms(t, now_ms, suspend.delay_ms);
	return true;
}

/* ---- of senders ---- */

enum err steps_propose_send(struct tasks *t, struct log *log, const struct submitter *from, uint64_t task, struct step message,
			    struct span key, uint64_t now_ms, char text[256])
{
	const struct journal *j = journal_of(t, task);
	const uint64_t id = key.len > 0 ? secret_hash(t, key, DOMAIN_MESSAGE_KEY, 0) | 1 : 0;
	uint32_t class;
	struct hot *h;
	if (journal_has_message(j, id))
		return ERR_EXISTS;
	if (!task_open(t, task, &class, &h)) {
		(void)snprintf(text, 256, "task %llu has already finished", (unsigned long long)task);
		return ERR_WRONG_STATE;
	}
	if (log_room(log) != LOG_ROOM_OK)
		return refuse_with(text, ERR_DISK_FULL, "the broker's disk is too full to accept messages");
	enum err e = step_check_value(t, class, &message, text);
	if (e == ERR_OK)
		e = journal_room(j, true, 1, step_size(&message), text);
	if (e != ERR_OK)
		return e;

	const uint64_t owner = owner_of_submitter(from);
	if (owner && owner_never_fits(from, step_size(&message), text))
		return ERR_TOO_BIG;
	if (owner && owner_bytes_fit(t, from, &(uint32_t){ (uint32_t)step_size(&message) }, 1, 0, text) == 0)
		return ERR_RESOURCE_EXHAUSTED;
	message.e = (struct step_entry){ .time_ms = now_ms, .kind = STEP_MESSAGE, .state = TASK_DONE, .payload = message.e.payload };
	t->steps.scratch.len = 0;
	step_append(&t->steps.scratch, message);
	const struct rec_step rec = { .op = STEP_OP_MESSAGE, .count = 1, .task = task, .extra = id, .owner = owner };
	return step_propose(t, log, rec, buf_span(&t->steps.scratch), text);
}

uint64_t steps_key(const struct tasks *t, struct span vnet, struct span principal, struct span type, struct span key)
{
	const struct span parts[] = { vnet, principal, type, key };
	uint64_t hashes[COUNT_OF(parts)];
	for (size_t i = 0; i < COUNT_OF(parts); i++)
		hashes[i] = secret_hash(t, parts[i], DOMAIN_RUN_KEY, 0);
	return secret_hash(t, span_of(hashes, sizeof hashes), DOMAIN_RUN_KEY, 0) | 1;
}

uint64_t steps_find(const struct tasks *t, uint64_t scope, struct span type, struct span key, uint64_t index_key, uint64_t now_ms)
{
	const uint64_t recent = key_find(t, key_name(t, scope, type, key), now_ms).task;
	const struct map64_slot *slot = map64_find(&t->steps.by_key, index_key);
	return recent || !slot ? recent : slot->value;
}
