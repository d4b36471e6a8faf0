/* tools/cmd/task/task_retry.c: see task_retry.h. */
#include "task_retry.h"

#include "clientlib/client/admin/ask.h"
#include "clientlib/client/admin/many.h"
#include "clientlib/client/admin/task_journal.h"
#include "task_dependents.h"
#include "tools/cmd/served.h"
#include "wire/msg/failure_text.h"
#include "wire/msg/step_retry.h"

enum { TEXT_BYTES = 800, CAUSE_BYTES = 224, WARNING_BYTES = 176, NAME_SHOWN_BYTES = 60 };

static bool broker_is_gone(int code)
{
	return code == HLK_NETWORK || code == HLK_TIMEOUT || code == HLK_INTERRUPTED;
}

const char *repair_text(const char *text, const char *reason, bool takes_force, char room[REPAIR_TEXT_BYTES])
{
	static const enum reason overridable[] = { REASON_COMPENSATED, REASON_PARENT_COMPENSATED,
						   REASON_CHILD_REPLACED, REASON_REPEATS_STEP,
						   REASON_REPEATS_CHILD };
	for (size_t i = 0; i < COUNT_OF(overridable); i++) {
		if (!cause_is(cause_named(reason, NULL), overridable[i]))
			continue;
		(void)snprintf(room, REPAIR_TEXT_BYTES, "%s; if you intend that, %s %s", text, takes_force ? "add" : "retry it with",
			       served ? "force=true" : "--force");
		return room;
	}
	return text;
}

/* ---- from a step ---- */

struct step_names {
	json_t *list, *known;
};

static void add_name(const char *name, void *ctx)
{
	const struct step_names *names = ctx;
	json_t *text = json_string(name);
	if (!text)
		text = json_string("(a name that is not UTF-8)");

	if (!json_object_get(names->known, json_string_value(text))) {
		cli_set(names->known, json_string_value(text), json_true());
		(void)json_array_append(names->list, text);
	}
	json_decref(text);
}

static void tell_outcome(struct hlk *c, uint64_t task, int code, hlk_deed_fn *each, void *ctx)
{
	const struct hlk_error error =
	    code == HLK_OK ? (struct hlk_error){ .text = "" } : *hlk_last_error(c);
	const struct hlk_deed_row row = { .task = task,
					  .code = code,
					  .text = error.text,
					  .reason = error.reason,
					  .subject = error.subject };
	if (!broker_is_gone(code))
		each(&row, ctx);
}

static int retry_from(struct cli *cli, const uint64_t *tasks, size_t count, json_t *steps,
		      hlk_deed_fn *each, void *ctx)
{
	struct step_names names = { steps, json_object() };
	const char *step = args_text(&cli->args, "from");
	int code = HLK_OK;
	for (size_t i = 0; i < count && !broker_is_gone(code); i++) {
		code = args_number(&cli->args, "force")
			   ? hlk_task_force_retry_from(cli->client, tasks[i], step, add_name, &names)
			   : hlk_task_retry_from(cli->client, tasks[i], step, add_name, &names);
		tell_outcome(cli->client, tasks[i], code, each, ctx);
	}
	json_decref(names.known);
	return broker_is_gone(code) ? code : HLK_OK;
}

/* ---- past a step ---- */

static int retry_past(struct cli *cli, const uint64_t *tasks, size_t count, hlk_deed_fn *each,
		      void *ctx)
{
	int code = HLK_OK;
	for (size_t i = 0; i < count && !broker_is_gone(code); i++) {
		code = hlk_task_retry_past(cli->client, tasks[i], args_text(&cli->args, "pass"),
					   args_number(&cli->args, "force"));
		tell_outcome(cli->client, tasks[i], code, each, ctx);
	}
	return broker_is_gone(code) ? code : HLK_OK;
}

/* ---- a retry that cannot help ---- */

struct verdict {
	struct step_fold fold;
	char text[TEXT_BYTES]; /* why the retry cannot help, or empty */
	struct kept_cause cause;
	bool is_one_of_many;
};

static const char *short_name(const struct step_fold *fold, const struct step_summary *step,
			      char name[NAME_SHOWN_BYTES + 1])
{
	const struct span whole = step_text(fold, step->name);
	name[text_shorten(name, NAME_SHOWN_BYTES, whole)] = '\0';
	return name;
}

static void describe_cause(const struct step_fold *fold, struct retry_obstacle obstacle,
			   char cause[CAUSE_BYTES])
{
	const struct step_summary *step = obstacle.step;
	char name[NAME_SHOWN_BYTES + 1], later[NAME_SHOWN_BYTES + 40] = "";
	if (obstacle.later)
		(void)snprintf(later, sizeof later, ", and step \"%s\" began after that",
			       short_name(fold, obstacle.later, name));
	else if (step->state == TASK_FAILED || step->state == TASK_CANCELLED) /* it was removed */
		(void)snprintf(later, sizeof later, ", and another step began after that");

	const char *outcome = step->state == TASK_FAILED      ? "has failed"
			      : step->state == TASK_CANCELLED ? "was cancelled"
							      : "has timed out";
	if (obstacle.is_undecodable)
		(void)snprintf(cause, CAUSE_BYTES, "the message of step \"%s\" cannot be decoded",
			       short_name(fold, step, name));
	else if (step->state == TASK_DONE)
		(void)snprintf(cause, CAUSE_BYTES, "its child %llu (step \"%s\") did not succeed%s",
			       (unsigned long long)step->ref, short_name(fold, step, name), later);
	else
		(void)snprintf(cause, CAUSE_BYTES, "step \"%s\" %s%s", short_name(fold, step, name),
			       outcome, later);
}

/* A task no longer counts as compensated once an unmarked step follows, but --force passes every
 * marked step of its journal. */
static void warn_of_compensation(const struct step_fold *fold, const struct hlk_task_row *row,
				 char warning[WARNING_BYTES])
{
	char name[NAME_SHOWN_BYTES + 1];
	for (size_t i = 0; i < step_count(&fold->steps); i++) {
		const struct step_summary *step = step_at(&fold->steps, i);
		if (!step->is_compensation || !step_kind_has_effect(step->kind))
			continue;

		(void)snprintf(warning, WARNING_BYTES,
			       "; each of these can go forward past its compensation step \"%s\", "
			       "which %s",
			       short_name(fold, step, name),
			       step->state == TASK_DONE ? "is done" : "may have had its effect");
		return;
	}

	/* The fold lacks a failed compensation that an earlier retry has removed. */
	if (row->compensation[0])
		(void)snprintf(warning, WARNING_BYTES,
			       "; each of these can go forward past its compensation");
}

static void describe(struct verdict *v, const struct hlk_task_row *row,
		     struct retry_obstacle obstacle)
{
	char cause[CAUSE_BYTES], child_first[48] = "", warning[WARNING_BYTES] = "";
	warn_of_compensation(&v->fold, row, warning);
	describe_cause(&v->fold, obstacle, cause);
	cause_keep(&v->cause, (struct cause){ span_str(reason_name(REASON_RETRY_CANNOT_HELP)),
					      step_text(&v->fold, obstacle.step->name) });
	if (!obstacle.is_undecodable && obstacle.step->state == TASK_DONE && !obstacle.later)
		(void)snprintf(child_first, sizeof child_first, "retry task %llu first, ",
			       (unsigned long long)obstacle.step->ref);

	(void)snprintf(
	    v->text, sizeof v->text,
	    "task %llu would end in the same way: %s; %sgive the first step that must run "
	    "again with %s, start over with %s, or use %s if new code handles this%s%s",
	    (unsigned long long)row->task, cause, child_first, served ? "from=STEP" : "--from STEP",
	    served ? "rerun" : "hillock task rerun", served ? "force=true" : "--force", warning,
	    v->fold.cancelled_ms ? "; each also ends its cancellation" : "");
}

static void judge_row(const struct hlk_task_row *row, void *ctx)
{
	struct verdict *v = ctx;
	struct task_ending ending = { TASK_UNKNOWN, (uint16_t)row->code, span_str(row->reason),
				      cause_named(row->error_reason, row->error_subject) };
	while (ending.state < TASK_STATES && strcmp(task_state_name(ending.state), row->state) != 0)
		ending.state++;

	const struct retry_obstacle obstacle = step_retry_obstacle(&v->fold, ending);

	/* For these the broker has a refusal of its own, which --force would override unseen. */
	const struct cause hold = cause_named(row->hold_reason, NULL);
	const bool is_held = cause_is(hold, REASON_UNIQUE_KEY_TAKEN) ||
			     cause_is(hold, REASON_PARENT_COMPENSATED) ||
			     cause_is(hold, REASON_CHILD_REPLACED);
	if (obstacle.step && !row->replaced_by && !is_held)
		describe(v, row, obstacle);

	/* The broker accepts these retries, because it takes each for an operator's own decision. */
	const bool needs_decision = cause_is(hold, REASON_CANCELLED_AFTER_FAILURE) ||
				    cause_is(hold, REASON_CANCELLATION_UNPROVEN) ||
				    cause_is(hold, REASON_ERROR_UNREADABLE);
	if (needs_decision && v->is_one_of_many && !v->text[0])
		cli_say("warning: retrying task %llu, which hillock dlq redrive would leave alone: %s",
			(unsigned long long)row->task, row->hold_text);
}

/* Whatever cannot be read, for lack of a permission or otherwise, is no reason to refuse. */
static int judge(struct hlk *c, uint64_t task, struct verdict *v)
{
	int code = task_journal_read(c, task, &v->fold);
	if (code == HLK_OK && !v->fold.from_history)
		code = hlk_task_show(c, task, judge_row, v);
	step_fold_free(&v->fold);
	return broker_is_gone(code) ? code : HLK_OK;
}

struct journals {
	bool are_reported; /* the broker has TaskInfo.has_steps */
	bool *has_journal;
};

static void take_answer(uint32_t index, int code, const char *text, const struct msg_reply *reply,
			void *ctx)
{
	const struct journals *all = ctx;
	(void)text;
	all->has_journal[index] = code == HLK_OK;
	if (code != HLK_OK || !all->are_reported)
		return;

	/* A task in the history cannot be retried, whatever its steps say. */
	struct task_info info = { .has_steps = false };
	if (reply->task_count > 0)
		msg_reply_task(reply, 0, &info);
	all->has_journal[index] = info.has_steps && !info.archived;
}

/* For a broker before 0.6.0. A request for a page beyond the end reads nothing, and succeeds only
 * if the broker has the journal. */
static struct msg_request journal_probe(const uint64_t *task)
{
	return (struct msg_request){ .verb = VERB_TASK_JOURNAL,
				     .tasks = { task, 1 },
				     .cursor = UINT32_MAX,
				     .for_display = true,
				     .text = span_str(STEP_FOR_OPERATORS),
				     .settings = QUEUE_SETTINGS_UNSET };
}

static struct msg_request show_request(const uint64_t *task)
{
	return (struct msg_request){ .verb = VERB_TASK_SHOW,
				     .tasks = { task, 1 },
				     .settings = QUEUE_SETTINGS_UNSET };
}

/* Most tasks have no steps, and must not cost a round trip each. */
static int find_journals(struct hlk *c, const uint64_t *tasks, uint32_t count, bool *has_journal)
{
	struct journals all = { .are_reported = broker_has_facts(c) };
	all.has_journal = has_journal;

	struct msg_request *requests = calloc(count, sizeof *requests);
	ENSURE(requests != NULL);
	for (uint32_t i = 0; i < count; i++)
		requests[i] = (all.are_reported ? show_request : journal_probe)(&tasks[i]);

	const int code = many_ask(c, requests, count, take_answer, &all);
	free(requests);
	return code;
}

/* Tells `each` of the tasks that a retry cannot help, and leaves the others in `tasks`. */
static int refuse_hopeless(struct hlk *c, uint64_t *tasks, size_t *count, bool is_bulk,
			   hlk_deed_fn *each, void *ctx)
{
	bool has_journal[MANY_WINDOW];
	size_t kept = 0;
	int code = HLK_OK;
	for (size_t i = 0; i < *count && code == HLK_OK; i++) {
		struct verdict v = { .text = "", .is_one_of_many = is_bulk };
		if (i % MANY_WINDOW == 0)
			code = find_journals(c, tasks + i,
					     (uint32_t)MIN_OF(*count - i, (size_t)MANY_WINDOW),
					     has_journal);
		if (code == HLK_OK && has_journal[i % MANY_WINDOW])
			code = judge(c, tasks[i], &v);

		const struct hlk_deed_row refusal = { .task = tasks[i],
						      .code = HLK_WRONG_STATE,
						      .text = v.text,
						      .reason = v.cause.reason,
						      .subject = v.cause.subject };
		if (v.text[0])
			each(&refusal, ctx);
		else
			tasks[kept++] = tasks[i];
	}
	*count = kept;

	/* The library's own error could say that a change is in doubt. */
	return code == HLK_OK ? code
			      : error_set(c, code, "%s; no task was retried", hlk_error_text(code));
}

int tasks_retry(struct cli *cli, uint64_t *tasks, size_t count, bool is_bulk, json_t *steps,
		json_t *left, hlk_deed_fn *each, void *ctx)
{
	struct hlk *c = cli->client;
	if (args_given(&cli->args, "from"))
		return retry_from(cli, tasks, count, steps, each, ctx);
	if (args_given(&cli->args, "pass"))
		return retry_past(cli, tasks, count, each, ctx);

	const bool is_forced = args_number(&cli->args, "force");
	const int code = !is_forced && broker_has_steps(c)
			     ? refuse_hopeless(c, tasks, &count, is_bulk, each, ctx)
			     : HLK_OK;
	if (code != HLK_OK)
		return code;
	if (left)
		return tasks_retry_dependents(cli, tasks, count, left, each, ctx);
	return hlk_tasks_do(c, is_forced ? HLK_DEED_FORCE_RETRY : HLK_DEED_RETRY, tasks, count, NULL,
			    each, ctx);
}
