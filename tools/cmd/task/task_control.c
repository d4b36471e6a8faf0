/* tools/cmd/task/task_control.c: `hillock task cancel`, `interrupt`, `pause`, `resume`, `step`, `retry` and `run-now`. */
#include "tools/cmd/commands.h"

#include "task_edit.h"
#include "task_retry.h"
#include "task_steps.h"
#include "tools/cmd/served.h"

static const struct option interrupt_options[] = {
	{ "reason", OPTION_TEXT, 0, "TEXT", "interrupted by hand", 0, 0, "Reason to store with the task" },
	{ 0 },
};

static const struct option cancel_options[] = {
	{ "reason", OPTION_ANY, 0, "TEXT", "cancelled by hand", 0, 0, "Reason to store with the task" },
	{ "tree", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Also cancel all subtasks that named their parent. Those that only inherited it go on" },
	{ 0 },
};

/* What can be done to tasks: the verb, and how it is told. */
struct deed {
	enum hlk_deed deed;
	const char *key, *what; /* "cancelled", "cancel" */
	uint64_t done, asked, refused;
	int failed;
	uint64_t first_asked[8]; /* the rest of the array is 0 */
	json_t *steps;           /* of a retry: the names of those that will run again */
	json_t *left;            /* of a retry with --dependents: the ids of those that stay cancelled */
};

static void deed_row(const struct hlk_deed_row *row, void *ctx)
{
	struct deed *deed = ctx;
	if (row->code != HLK_OK) {
		deed->refused++;
		served_fails(row->code);
		deed->failed = cli_exit_of(row->code);
		char task[32];
		(void)snprintf(task, sizeof task, "task %llu", (unsigned long long)row->task);
		char room[REPAIR_TEXT_BYTES];
		const char *text = repair_text(row->text, row->reason, deed->deed != HLK_DEED_RUN_NOW, room);
		cli_report_because(task, text, row->code, cause_named(row->reason, row->subject));
		return;
	}
	deed->asked += row->asked;
	for (size_t i = 0; row->asked && i < COUNT_OF(deed->first_asked); i++)
		if (deed->first_asked[i] == 0) {
			deed->first_asked[i] = row->task;
			break;
		}
	const bool has_count = deed->deed == HLK_DEED_CANCEL || deed->deed == HLK_DEED_CANCEL_TREE || deed->left;
	deed->done += has_count ? row->count - row->asked : 1;
}

/* The first task with steps among those that a cancellation has only asked to stop, or 0. */
static uint64_t find_compensating(struct cli *cli, const struct deed *deed)
{
	const bool cancels = deed->deed == HLK_DEED_CANCEL || deed->deed == HLK_DEED_CANCEL_TREE;
	for (size_t i = 0; cancels && !served && i < COUNT_OF(deed->first_asked) && deed->first_asked[i]; i++)
		if (task_steps_cancelled(cli->client, deed->first_asked[i]))
			return deed->first_asked[i];
	return 0;
}

/* Does one deed for every id; says which ones failed and goes on. */
static int each_task(struct cli *cli, struct deed *deed, const char *reason)
{
	struct args *args = &cli->args;
	const bool is_bulk = !served && (args->plain_count != 1 || strcmp(args->plain[0], "-") == 0);
	int code = cli_spread(cli, "id", &args->plain, &args->plain_count);
	uint64_t *tasks = calloc((size_t)args->plain_count + 1, sizeof *tasks);
	ENSURE(tasks != NULL);
	for (uint32_t i = 0; i < args->plain_count && code == CLI_OK; i++)
		code = cli_task_id(cli, i, &tasks[i]);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code == CLI_OK) {
		code = deed->deed == HLK_DEED_RETRY ? tasks_retry(cli, tasks, args->plain_count, is_bulk, deed->steps, deed->left, deed_row, deed)
						    : hlk_tasks_do(cli->client, deed->deed, tasks, args->plain_count, reason, deed_row, deed);
		code = code == HLK_OK ? CLI_OK : cli_failed(cli, code, "%s", deed->what);
	}
	free(tasks);
	if (code != CLI_OK)
		return code;
	bool stops = reason != NULL;
	const unsigned long long compensating = find_compensating(cli, deed);
	const bool has_steps = json_array_size(deed->steps) > 0;
	const struct column steps = { "steps", "steps that run again", COLUMN_LONG };
	const struct column asked = { "asked", compensating ? "tasks asked to stop" : "workers asked to stop", COLUMN_NUMBER };
	const struct column left = { "left", "still cancelled", COLUMN_TEXT };
	const struct column fields[] = { { deed->key, deed->key, COLUMN_NUMBER }, { "refused", "refused", COLUMN_NUMBER },
					 deed->left ? left : has_steps ? steps : asked };
	json_t *object = json_object();
	cli_set(object, deed->key, cli_integer(deed->done));
	cli_set(object, "refused", cli_integer(deed->refused));
	if (stops)
		cli_set(object, "asked", cli_integer(deed->asked));
	if (has_steps)
		cli_set(object, "steps", json_incref(deed->steps));
	if (deed->left)
		cli_set(object, "left", json_incref(deed->left));
	output_one(&cli->out, fields, stops || has_steps || json_array_size(deed->left) > 0 ? 3 : 2, object);
	if (compensating)
		cli_say("task %llu has steps, so it runs again and may compensate before it ends; hillock task interrupt %llu ends it now",
			compensating, compensating);
	return deed->refused == 0 ? CLI_OK : deed->refused < args->plain_count ? CLI_PARTIAL : deed->failed;
}

static int task_cancel(struct cli *cli)
{
	enum hlk_deed which = args_number(&cli->args, "tree") ? HLK_DEED_CANCEL_TREE : HLK_DEED_CANCEL;
	return each_task(cli, &(struct deed){ .deed = which, .key = "cancelled", .what = "cancel" }, args_text(&cli->args, "reason"));
}

static int task_interrupt(struct cli *cli)
{
	return each_task(cli, &(struct deed){ .deed = HLK_DEED_INTERRUPT, .key = "interrupted", .what = "interrupt" },
			 args_text(&cli->args, "reason"));
}

#define DEED(name, upper, said)                                                                                      \
	static int task_##name(struct cli *cli)                                                                      \
	{                                                                                                            \
		return each_task(cli, &(struct deed){ .deed = HLK_DEED_##upper, .key = said, .what = #name }, NULL); \
	}
DEED(pause, PAUSE, "asked")
DEED(resume, RESUME, "asked")
DEED(step, STEP, "asked")

static const struct option retry_options[] = {
	{ "from", OPTION_TEXT, 0, "STEP", NULL, 0, 0, "For a task with steps, run this step and all later ones again" },
	{ "pass", OPTION_TEXT, 0, "STEP", NULL, 0, 0, "Let the next delivery go on although it does not reach this stored step" },
	{ "dependents", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Also resume the tasks of its chain or group that were cancelled because of it" },
	RERUN_OPTIONS,
	{ 0 },
};

static int task_retry(struct cli *cli)
{
	const struct args *args = &cli->args;
	const bool reruns = args_given(args, "payload") || args_given(args, "file"), resets = args_given(args, "from");
	if (reruns && resets)
		return cli_usage(cli, "--from and a new payload are different ways to retry; choose one");
	if (args_given(args, "pass") && (reruns || resets))
		return cli_usage(cli, "--pass cannot be combined with --from or a new payload");
	const bool resumes = args_number(args, "dependents");
	if (resumes && (reruns || resets || args_given(args, "pass")))
		return cli_usage(cli, "--dependents cannot be combined with --from, --pass or a new payload");
	if (reruns)
		return task_rerun(cli);

	struct deed deed = { .deed = HLK_DEED_RETRY, .key = "retried", .what = "retry", .steps = json_array(),
			     .left = resumes ? json_array() : NULL };
	const int code = each_task(cli, &deed, NULL);
	if (resets && deed.done > 0 && json_array_size(deed.steps) == 0)
		cli_say("you may not see the steps, so the name after --from was not checked");
	json_decref(deed.steps);
	json_decref(deed.left);
	return code;
}

static int task_run_now(struct cli *cli)
{
	return each_task(cli, &(struct deed){ .deed = HLK_DEED_RUN_NOW, .key = "ready", .what = "run-now" }, NULL);
}

const struct command task_run_now_command = {
	"task", "run-now", "ID...|-", 1, ARGS_PLAIN, "Run delayed tasks now, or tasks that wait for their next attempt",
	"The task becomes ready and keeps its id and its count of failed attempts. Its priority, its ordering key and the limits of its queue "
	"still apply. A task that waits for other tasks is refused, and so is a child whose parent has compensated or started over. "
	"A step that waits for its next attempt runs at once. "
	"A sleep, or a wait for a message or a child, is not shortened: the task wakes up and waits again.",
	"hillock task run-now 4711\tEnd its delay or backoff\n"
	"hillock task ls -q mail --state scheduled -o jsonl | hillock task run-now -\tDo that for a whole queue", NULL, task_run_now,
};

const struct command task_cancel_command = {
	"task", "cancel", "ID...|-", 1, ARGS_PLAIN, "Cancel tasks, and ask the workers of running tasks to stop",
	"A waiting task is cancelled immediately. The worker of a running task is asked to stop, and can still report an outcome during "
	"the broker's cancel_grace. The output counts these tasks separately, and hillock task wait ID shows how each one ends. hillock "
	"task show prints the reason for as long as the task is kept.\n"
	"A task with steps also counts as asked. It is woken, its next step ends as cancelled, and it may then run further steps "
	"to compensate, without a time limit. Use hillock task interrupt to end it without that.\n"
	"With -, the IDs are read from standard input, as numbers or as the JSON that a list command prints.",
	"hillock task cancel 4711 4712\tCancel two tasks. The exit code is 3 if only one could be cancelled\n"
	"hillock task cancel 4711 --tree\tCancel a task and its subtasks\n"
	"hillock task ls -q mail --state ready -o jsonl | hillock task cancel -\tCancel all waiting tasks of a queue\n"
	"hillock task ls -q mail --state ready -o jsonl | jq .id | xargs hillock task cancel\tDo the same with xargs",
	cancel_options, task_cancel,
};

const struct command task_interrupt_command = {
	"task", "interrupt", "ID...|-", 1, ARGS_PLAIN, "Stop tasks and their subtasks immediately",
	"A subtask is stopped only if its submitter named the parent, as with submit --parent. One that only inherited its parent goes on. "
	"A task with steps ends without compensating.",
	"hillock task interrupt 4711\tMake its workers stop without finishing", interrupt_options, task_interrupt,
};

const struct command task_pause_command = {
	"task", "pause", "ID...|-", 1, ARGS_PLAIN, "Ask the workers of running tasks to pause", NULL,
	"hillock task pause 4711\tPause it. In task show, its phase is pausing until the worker confirms, and then paused", NULL, task_pause,
};

const struct command task_resume_command = {
	"task", "resume", "ID...|-", 1, ARGS_PLAIN, "Ask the workers of paused tasks to continue", NULL,
	"hillock task resume 4711\tContinue where it paused", NULL, task_resume,
};

const struct command task_step_command = {
	"task", "step", "ID...|-", 1, ARGS_PLAIN, "Ask the workers of paused tasks to run to their next pause point", NULL,
	"hillock task step 4711\tRun one step, then pause again", NULL, task_step,
};

const struct command task_retry_command = {
	"task", "retry", "ID...|-", 1, ARGS_PLAIN, "Requeue failed, cancelled, lost or dead tasks",
	"You can retry a dead letter at any time, and a lost task for a week. You can retry a failed or cancelled task for as long as "
	"its result is kept, and for at least ten minutes.\n"
	"A task that is delayed or in backoff becomes ready, as with hillock task run-now.\n"
	"With --dependents, the tasks that were cancelled with the code DEPENDENCY because of this one wait for it again, and then run in "
	"their order. If the task itself was already retried, that works while it is open or its result is kept. After that, give the first "
	"cancelled task instead. Tasks that someone has cancelled stay cancelled, and so do "
	"those that also come after another failed task. It needs store format 7.\n"
	"A task with steps goes on at the step that has failed. If another step has started since, or a child has not been retried, the task "
	"would only end in the same way, so the command refuses it. --from then runs a step and all later ones again, and lists them. "
	"Those that had succeeded get new keys, so their effects happen again.\n"
	"A retry that could go forward past a refund, or repeat the effect of a step or a child, is refused with the reason. Add --force to "
	"do it anyway. With --from, that also cancels the open children of the steps that run again. A task is never retried while another "
	"open task has its unique key.\n"
	"--pass is for a task that has stopped with the reason step_unreached, or that waits for newer code. Give the step that its error or "
	"hillock task why names. The next delivery then only warns of the finished steps that it does not reach, so check first that none of "
	"them was renamed. Without --force, it neither passes a refund nor ends a cancellation. After a restart of the broker, give it again.\n"
	"A task with steps that has failed during its cancellation stays cancelled, and goes on to its refund. --force and --from end the "
	"cancellation. So does the retry after the reason cancelled_after_failure, which runs all remaining steps. So retry in bulk "
	"with hillock dlq redrive, which leaves such tasks alone. With several IDs or -, this command warns of each, and retries it.\n"
	"With --payload or --file, this is hillock task rerun: a new task with a new id takes the place of a dead letter. Use that command "
	"also for a task that is done, or is only in the history.",
	"hillock task retry 4711\tRequeue a task, and reset its attempts\n"
	"hillock task retry 4711 --dependents\tResume the chain or workflow that has stopped at this task\n"
	"hillock task retry 4711 --from charge --force\tCharge a refunded order again, and run all later steps\n"
	"hillock task retry 4711 --pass store-9\tGo on without a finished step that the function no longer reaches", retry_options, task_retry,
};
