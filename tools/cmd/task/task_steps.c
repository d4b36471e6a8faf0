/* tools/cmd/task/task_steps.c: see task_steps.h.
 *
 * Data flow: pages of TaskJournal -> a fold -> fields of the task's JSON -> (tables). */
#include "task_steps.h"

#include "clientlib/client/admin/task_journal.h"
#include "tools/cmd/input.h"
#include "tools/cmd/moment.h"
#include "tools/cmd/served.h"
#include "wire/msg/failure_text.h"

enum { TABLE_ROWS = 50, TABLE_VALUE_BYTES = 40 };

/* ---- reading ---- */

/* A guest of another namespace may see its task, but not the steps. For it, the fold stays empty.
 */
static int read_journal(struct hlk *c, uint64_t task, struct step_fold *fold)
{
	const int code = task_journal_read(c, task, fold);
	return code == HLK_PERMISSION && fold->entries == 0 ? HLK_OK : code;
}

bool task_steps_cancelled(struct hlk *c, uint64_t task)
{
	struct step_fold fold = { .entries = 0 };
	const bool is_cancelled = read_journal(c, task, &fold) == HLK_OK && fold.cancelled_ms != 0;
	step_fold_free(&fold);
	return is_cancelled;
}

void task_steps_say_unread(struct hlk *c, uint64_t task)
{
	uint64_t count = 0;
	if (hlk_connected(c) && hlk_task_unread(c, task, &count) == HLK_OK && count > 0)
		cli_say(
		    "task %llu has ended with %llu unread message%s; see hillock task show %llu",
		    (unsigned long long)task, (unsigned long long)count, count == 1 ? "" : "s",
		    (unsigned long long)task);
}

/* ---- JSON ---- */

/* An array of the lines that are not empty. */
static json_t *lines_json(struct span text)
{
	json_t *lines = json_array();
	for (size_t from = 0, to = 0; from < text.len; from = ++to) {
		while (to < text.len && text.data[to] != '\n')
			to++;
		if (to == from)
			continue;
		json_t *line = json_stringn((const char *)text.data + from, to - from);
		(void)json_array_append_new(
		    lines, line ? line : json_string("(a name that is not UTF-8)"));
	}
	return lines;
}

void task_steps_set_current(json_t *task, const struct hlk_task_row *row)
{
	if (row->running_steps[0])
		cli_set(task, "running_steps", lines_json(span_str(row->running_steps)));
	if (row->failing_step[0])
		output_set_bytes(task, "failing_step", row->failing_step,
				 strlen(row->failing_step));

	if (row->unreached_step[0])
		output_set_bytes(task, "unreached_step", row->unreached_step,
				 strlen(row->unreached_step));
	if (row->compensation[0])
		cli_set(task, "compensation", json_string(row->compensation));
	if (row->hold_reason[0]) {
		cli_set(task, "hold_reason", json_string(row->hold_reason));
		cli_set(task, "hold_text", json_string(row->hold_text));
	}

	if (row->has_steps >= 0)
		cli_set(task, "has_steps", json_boolean(row->has_steps));
	if (row->unread > 0)
		cli_set(task, "unread_count", cli_integer(row->unread));
}

struct showing {
	struct cli *cli;
	struct step_fold fold;
	const json_t *running; /* the names in running_steps */
	bool has_ended;
};

static void set_text(const struct showing *x, json_t *object, const char *key,
		     struct step_text place)
{
	const struct span text = step_text(&x->fold, place);
	if (text.len > 0)
		output_set_bytes(object, key, text.data, text.len);
}

static void set_number(json_t *object, const char *key, uint64_t number)
{
	if (number != 0)
		cli_set(object, key, cli_integer(number));
}

static void set_value(const struct showing *x, json_t *object, const struct step_summary *s)
{
	const struct span value = step_text(&x->fold, s->value);
	if (value.len > 0)
		input_describe(x->cli->client, object, "value",
			       s->is_cut ? HLK_INLINE : (enum hlk_payload_kind)s->payload,
			       value.data, value.len);
	if (s->is_cut)
		cli_set(object, "value_truncated", json_true());
}

/* The journal does not say when the next attempt of a step has begun. */
static bool is_running(const struct showing *x, const struct step_summary *s)
{
	for (size_t i = 0; s->state == TASK_SCHEDULED && i < json_array_size(x->running); i++) {
		const char *name = json_string_value(json_array_get(x->running, i));
		if (span_eq(step_text(&x->fold, s->name), span_str(name)))
			return true;
	}
	return false;
}

static void set_topics(const struct showing *x, json_t *object, const struct step_summary *s)
{
	struct span topics = step_text(&x->fold, s->topic);
	if (s->kind != STEP_RACE || s->state == TASK_DONE) {
		set_text(x, object, "topic", s->topic);
		return;
	}

	while (topics.len > 0 && topics.data[topics.len - 1] != '\n') /* a long list was cut */
		topics.len--;
	if (topics.len > 0)
		cli_set(object, "topics", lines_json(topics));
}

static json_t *step_json(const struct showing *x, const struct step_summary *s)
{
	const uint64_t due_ms = x->has_ended || is_running(x, s) ? 0 : s->due_ms;
	const bool has_child =
	    s->kind == STEP_CHILD || s->kind == STEP_WAIT || s->kind == STEP_RACE;
	const char *attempting = due_ms ? "retrying" : "running";
	const char *open = x->has_ended          ? "unfinished"
			   : s->kind == STEP_RUN ? attempting
						 : "waiting";
	json_t *object = json_object();
	set_text(x, object, "name", s->name);
	cli_set(object, "kind", json_string(step_kind_name(s->kind)));
	cli_set(object, "state",
		json_string(s->state == TASK_SCHEDULED ? open : task_state_name(s->state)));
	cli_set(object, "started_ms", cli_integer(s->started_ms));
	cli_set(object, "ended_ms", cli_integer(s->ended_ms));
	set_number(object, "due_ms", due_ms);
	set_number(object, "attempts", s->kind == STEP_RUN ? s->attempts : 0);
	if (s->is_compensation)
		cli_set(object, "is_compensation", json_true());
	if (s->is_uncancellable)
		cli_set(object, "is_uncancellable", json_true());
	set_topics(x, object, s);
	set_number(object, "child", has_child ? s->ref : 0);
	if (s->child_state != TASK_UNKNOWN)
		cli_set(object, "child_state", json_string(task_state_name(s->child_state)));
	if (s->code != ERR_OK)
		cli_set(object, "code", json_string(hlk_error_name(s->code)));
	set_text(x, object, "error", s->error);
	set_value(x, object, s);
	return object;
}

static json_t *message_json(const struct showing *x, const struct step_summary *s)
{
	json_t *object = json_object();
	set_text(x, object, "topic", s->name);
	cli_set(object, "sent_ms", cli_integer(s->started_ms));
	set_value(x, object, s);
	return object;
}

/* Sets task[key] to the last `most` summaries, unless there are none. Returns how many it has left
 * out. */
static size_t set_list(const struct showing *x, json_t *task, const char *key,
		       const struct buf *list, uint64_t most)
{
	const size_t count = step_count(list),
		     first = count - (size_t)MIN_OF(most, (uint64_t)count);
	json_t *array = count > 0 ? json_array() : NULL;
	for (size_t i = first; i < count; i++)
		(void)json_array_append_new(
		    array,
		    (list == &x->fold.steps ? step_json : message_json)(x, step_at(list, i)));
	if (array)
		cli_set(task, key, array);
	return first;
}

/* ---- tables ---- */

static void PRINTF_LIKE(2, 3) add_detail(struct buf *detail, const char *format, ...)
{
	char text[512];
	va_list args;
	va_start(args, format);
	(void)vsnprintf(text, sizeof text, format, args);
	va_end(args);
	buf_append(detail, "; ", detail->len > 0 ? 2 : 0);
	buf_append(detail, text, strlen(text));
}

static void add_value(struct buf *detail, const json_t *row)
{
	const json_t *value = json_object_get(row, "value");
	const struct span whole = span_of(json_string_value(value), json_string_length(value));
	char text[TABLE_VALUE_BYTES];
	if (json_is_object(value))
		add_detail(detail, "(a %s of %lld bytes)",
			   json_object_get(value, "blob") ? "blob" : "reference",
			   (long long)json_integer_value(json_object_get(value, "size")));
	else if (json_object_get(row, "value_base64") || whole.len > strlen(cli_text(row, "value")))
		add_detail(detail, "(binary)");
	else if (value)
		add_detail(detail, "%.*s", (int)text_shorten(text, sizeof text, whole), text);
}

static void add_topics(struct buf *detail, const json_t *row)
{
	const char *topic = cli_text(row, "topic");
	const json_t *topics = json_object_get(row, "topics");
	const bool is_race = strcmp(cli_text(row, "kind"), "race") == 0;
	const bool differs =
	    json_object_get(row, "name") && strcmp(topic, cli_text(row, "name")) != 0;
	if (topic[0] && (is_race || differs))
		add_detail(detail, "topic %s", topic);
	for (size_t i = 0; i < json_array_size(topics); i++)
		add_detail(detail, "topic %s", json_string_value(json_array_get(topics, i)));
}

/* What a table has no column for. */
static void set_detail(json_t *row)
{
	const json_t *due = json_object_get(row, "due_ms"), *child = json_object_get(row, "child");
	const char *error =
	    json_object_get(row, "error_base64") ? "(binary)" : cli_text(row, "error");
	const char *child_state = cli_text(row, "child_state"), *code = cli_text(row, "code");
	const bool is_run = strcmp(cli_text(row, "kind"), "run") == 0;
	struct buf detail = { NULL, 0, 0 };
	char time[MOMENT_TEXT];
	if (json_object_get(row, "is_compensation"))
		add_detail(&detail, "marked as compensation");
	if (json_object_get(row, "is_uncancellable"))
		add_detail(&detail, "uncancellable");
	add_topics(&detail, row);
	if (strcmp(cli_text(row, "kind"), "close") == 0 &&
	    strcmp(cli_text(row, "state"), "expired") == 0)
		add_detail(&detail, "left open, because a message was unread");
	if (due)
		add_detail(&detail, "%s %.*s", is_run ? "next attempt at" : "until",
			   (int)moment_shorten(
			       time, (size_t)moment_format(time, json_integer_value(due), NULL)),
			   time);
	if (child)
		add_detail(&detail, "task %lld%s%s", (long long)json_integer_value(child),
			   child_state[0] ? " is " : "", child_state);
	add_value(&detail, row);
	if (error[0] || code[0])
		add_detail(&detail, "%s%s%s%s",
			   is_run && strcmp(cli_text(row, "state"), "done") == 0 ? "last error "
										 : "",
			   code, code[0] && error[0] ? ": " : "", error);
	if (detail.len > 0)
		output_set_bytes(row, "detail", detail.data, detail.len);
	buf_free(&detail);
}

static void print_list(struct cli *cli, const json_t *rows, const struct column *columns,
		       uint32_t count)
{
	if (!rows)
		return;
	output_note(&cli->out, "%s", "");
	output_begin(&cli->out, columns, count);
	for (size_t i = 0; i < json_array_size(rows); i++) {
		set_detail(json_array_get(rows, i));
		output_row(&cli->out, json_incref(json_array_get(rows, i)));
	}
	output_end(&cli->out);
}

static void print_tables(const struct showing *x, const json_t *task, uint64_t most)
{
	static const struct column steps[] = {
		{ "name", "STEP", COLUMN_TEXT },
		{ "kind", "KIND", COLUMN_TEXT },
		{ "state", "STATE", COLUMN_STATE },
		{ "started_ms", "STARTED", COLUMN_TIME },
		{ "ended_ms", "ENDED", COLUMN_TIME | COLUMN_MINOR },
		{ "attempts", "ATTEMPTS", COLUMN_NUMBER },
		{ "detail", "DETAIL", COLUMN_WRAPPED },
	};
	static const struct column messages[] = {
		{ "topic", "UNREAD MESSAGE", COLUMN_TEXT },
		{ "sent_ms", "SENT", COLUMN_TIME },
		{ "detail", "PAYLOAD", COLUMN_LONG },
	};
	const struct step_fold *f = &x->fold;
	const size_t longest = MAX_OF(step_count(&f->steps), step_count(&f->unread));
	struct output *out = &x->cli->out;
	char time[MOMENT_TEXT];
	print_list(x->cli, json_object_get(task, "steps"), steps, COUNT_OF(steps));
	if (step_count(&f->steps) > most)
		output_note(out, "the last %llu of %zu steps", (unsigned long long)most,
			    step_count(&f->steps));
	if (f->generation)
		output_note(
		    out,
		    "generation %llu: the task has continued as new, or was retried from a step",
		    (unsigned long long)f->generation);
	if (f->code_version)
		output_note(out, "version %u: workers with an earlier version of the code do not get it",
			    f->code_version);
	if (f->steps_omitted)
		output_note(out, "the history has not kept the first %llu steps",
			    (unsigned long long)f->steps_omitted);
	print_list(x->cli, json_object_get(task, "unread_messages"), messages, COUNT_OF(messages));
	if (step_count(&f->unread) > most)
		output_note(out, "the last %llu of %zu unread messages", (unsigned long long)most,
			    step_count(&f->unread));
	if (longest > most)
		output_note(out, "add --steps %zu to see all", longest);
	if (x->has_ended && step_unread_count(f) > 0)
		output_note(out, "messages that it never read: %zu", step_unread_count(f));
	if (f->cancelled_ms && moment_format(time, (int64_t)f->cancelled_ms, NULL) > 0)
		output_note(out, "\ncancellation requested at %s", time);
}

int task_steps_show(struct cli *cli, json_t *task)
{
	const bool is_table = cli->out.format == OUTPUT_TABLE && !served;
	const uint64_t id = (uint64_t)json_integer_value(json_object_get(task, "id"));
	const uint64_t most = args_given(&cli->args, "steps") ? args_number(&cli->args, "steps")
			      : is_table                      ? TABLE_ROWS
							      : UINT64_MAX;
	struct showing x = { .cli = cli,
			     .running = json_object_get(task, "running_steps"),
			     .has_ended = !choice_has("scheduled|ready|leased|started",
						      cli_text(task, "state")) };
	const int code =
	    json_object_get(task, "erased") ? HLK_OK : read_journal(cli->client, id, &x.fold);
	if (code != HLK_OK)
		output_set_bytes(task, "steps_error", hlk_last_error(cli->client)->text,
				 strlen(hlk_last_error(cli->client)->text));
	set_number(task, "steps_omitted",
		   set_list(&x, task, "steps", &x.fold.steps, most) + x.fold.steps_omitted);
	set_number(task, "unread_messages_omitted",
		   set_list(&x, task, "unread_messages", &x.fold.unread, most) +
		       x.fold.unread_omitted);
	set_number(task, "unread_count", step_unread_count(&x.fold));
	set_number(task, "generation", x.fold.generation);
	set_number(task, "code_version", x.fold.code_version);
	set_number(task, "cancel_requested_ms", x.fold.cancelled_ms);
	if (is_table)
		print_tables(&x, task, most);
	else
		output_one(&cli->out, NULL, 0, json_incref(task));
	if (code != HLK_OK)
		cli_say("cannot show all steps of task %llu: %s (%s)", (unsigned long long)id,
			cli_text(task, "steps_error"), hlk_error_name(code));
	step_fold_free(&x.fold);
	json_decref(task);
	return code == HLK_OK ? CLI_OK : CLI_PARTIAL;
}
