/* clientlib/client/admin/task_journal.c: see task_journal.h. It also has the public functions that
 * need a task's journal. */
#include "task_journal.h"

#include "clientlib/client/client.h"

enum { NAME_SHOWN_BYTES = 80 };

struct reading {
	struct step_fold *fold;
	uint64_t next;
};

static void take_page(struct hlk *c, const struct msg_reply *reply, void *arg)
{
	struct reading *r = arg;
	struct span rest = reply->spec_count > 0 ? msg_reply_spec(reply, 0) : span_of(NULL, 0);
	(void)c;
	for (struct step entry; step_next(&rest, &entry);)
		step_fold_add(r->fold, &entry);
	if (rest.len > 0)
		r->fold->code = ERR_MALFORMED;
	r->fold->code_version = reply->code_version;
	r->next = reply->next > r->next ? reply->next : 0;
}

int task_journal_read(struct hlk *c, uint64_t task, struct step_fold *fold)
{
	struct reading r = { fold, 0 };
	int code = c->session.known ? HLK_OK : hlk_ready_wait(c, c->timeout_ms);
	if (code != HLK_OK || !broker_has_steps(c))
		return code;

	do {
		const struct msg_request request = { .verb = VERB_TASK_JOURNAL,
						     .tasks = { &task, 1 },
						     .cursor = r.next,
						     .for_display = true,
						     .text = span_str(STEP_FOR_OPERATORS) };
		code = admin_ask(c, &request, true, "the steps of a task", take_page, &r);
	} while (code == HLK_OK && r.next != 0);
	step_fold_end(fold);

	if (code == HLK_OK && fold->code != ERR_OK)
		return error_set(
		    c, fold->code,
		    "a part of the journal could not be read, so later steps may be missing");
	return code;
}

int failing_steps_supported(struct hlk *c)
{
	if (c->session.features & FEATURE_STEPS_2)
		return HLK_OK;
	return error_set(c, HLK_UNSUPPORTED,
			 "a search for failing steps needs a broker of version 0.5.0 or later");
}

bool broker_has_facts(const struct hlk *c)
{
	return c->session.features & FEATURE_FACTS;
}

static void take_unread(struct hlk *c, const struct msg_reply *reply, void *count)
{
	struct task_info info = { .unread = 0 };
	(void)c;
	if (reply->task_count > 0)
		msg_reply_task(reply, 0, &info);
	*(uint64_t *)count = info.unread;
}

int hlk_task_unread(struct hlk *c, uint64_t task, uint64_t *count_out)
{
	*count_out = 0;
	const int ready = c->session.known ? HLK_OK : hlk_ready_wait(c, c->timeout_ms);
	if (ready != HLK_OK)
		return ready;

	const struct msg_request show = { .verb = VERB_TASK_SHOW, .tasks = { &task, 1 } };
	if (broker_has_facts(c))
		return admin_ask(c, &show, true, "task show", take_unread, count_out);

	/* An older broker has the number only in the journal. */
	struct step_fold fold = { .entries = 0 };
	const int code = task_journal_read(c, task, &fold);
	*count_out = code == HLK_OK ? step_unread_count(&fold) : 0;
	step_fold_free(&fold);
	return code;
}

/* ---- a retry from a step ---- */

static const struct step_summary *find_step(const struct step_fold *fold, const char *name)
{
	for (size_t i = 0; i < step_count(&fold->steps); i++)
		if (span_eq(step_text(fold, step_at(&fold->steps, i)->name), span_str(name)))
			return step_at(&fold->steps, i);
	return NULL;
}

static int refuse_unknown(struct hlk *c, uint64_t task, const char *step,
			  const struct step_fold *fold)
{
	const size_t count = step_count(&fold->steps);
	char names[320] = "", more[48] = "";
	size_t used = 0, listed = 0;
	if (count == 0)
		return error_set(c, HLK_INVALID_INPUT, "task %llu has no stored steps",
				 (unsigned long long)task);

	for (; listed < count; listed++) {
		const struct span name = step_text(fold, step_at(&fold->steps, listed)->name);
		if (used + name.len + sizeof ", \"\"" > sizeof names)
			break;
		used += (size_t)snprintf(names + used, sizeof names - used, "%s\"%.*s\"",
					 listed > 0 ? ", " : "", (int)name.len,
					 (const char *)name.data);
	}
	if (listed < count)
		(void)snprintf(more, sizeof more, " and %zu more", count - listed);
	return error_set(c, HLK_INVALID_INPUT, "task %llu has no step \"%.*s\"; its steps are %s%s",
			 (unsigned long long)task, NAME_SHOWN_BYTES, step, names, more);
}

/* A Redrive follows the Reset, and can remove the failure of a branch that began earlier. */
static void name_removed(const struct step_fold *fold, const struct step_summary *from,
			 hlk_step_name_fn *each, void *ctx)
{
	char text[LIMIT_NAME_BYTES + 1];
	for (size_t i = 0; i < step_count(&fold->steps); i++) {
		const struct step_summary *s = step_at(&fold->steps, i);
		const struct span name = step_text(fold, s->name);
		if (!step_reset_removes(from, s) && !step_redrive_removes(fold, s))
			continue;
		(void)snprintf(text, sizeof text, "%.*s", (int)name.len, (const char *)name.data);
		each(text, ctx);
	}
}

static int retry_from(struct hlk *c, uint64_t task, const char *step, bool force,
		      hlk_step_name_fn *each, void *ctx)
{
	const struct msg_request request = { .verb = VERB_TASK_RETRY,
					     .tasks = { &task, 1 },
					     .from_step = span_str(step),
					     .force = force };
	if (!step_name_ok(request.from_step))
		return error_set(c, HLK_INVALID_INPUT,
				 "a step's name must have 1 to %d bytes, and no control character",
				 LIMIT_NAME_BYTES);

	struct step_fold fold = { .entries = 0 };
	int code = task_journal_read(c, task, &fold);
	const struct step_summary *from = find_step(&fold, step);

	/* In these cases the broker's answer to the retry itself is the true one. */
	const bool is_hidden = code == HLK_PERMISSION || code == HLK_NOT_FOUND;
	const bool is_checked = code == HLK_OK && !fold.from_history && broker_has_steps(c);
	if (is_checked && !from)
		code = refuse_unknown(c, task, step, &fold);
	else if (code == HLK_OK || is_hidden)
		code = admin_ask(c, &request, false, "task retry", NULL, NULL);

	if (code == HLK_OK && from && each)
		name_removed(&fold, from, each, ctx);
	step_fold_free(&fold);
	return code;
}

int hlk_task_retry_from(struct hlk *c, uint64_t task, const char *step, hlk_step_name_fn *each,
			void *ctx)
{
	return retry_from(c, task, step, false, each, ctx);
}

int hlk_task_force_retry_from(struct hlk *c, uint64_t task, const char *step,
			      hlk_step_name_fn *each, void *ctx)
{
	return retry_from(c, task, step, true, each, ctx);
}

int hlk_task_retry_past(struct hlk *c, uint64_t task, const char *step, bool force)
{
	const struct msg_request request = { .verb = VERB_TASK_RETRY,
					     .tasks = { &task, 1 },
					     .pass_step = span_str(step),
					     .force = force };
	if (!step_name_ok(request.pass_step))
		return error_set(c, HLK_INVALID_INPUT,
				 "a step's name must have 1 to %d bytes, and no control character",
				 LIMIT_NAME_BYTES);
	return admin_ask(c, &request, false, "task retry", NULL, NULL);
}
