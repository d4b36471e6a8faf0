/* The shared cases of tests/steps/cases.txt, against the mock. Each case is a test. */
#define HLK_PUBLIC_NAMES /* the functions that take the lock */
#include "clientlib/hillock.h"

#include "clientlib/client/admin/ask.h"
#include "clientlib/client/steps/replay.h" /* to write the journal of an earlier worker */
#include "tests/steps/c_interpreter.h"
#include "tests/unit/client_world.h"

#define OK(call) assert_int_equal((call), HLK_OK)

enum { CASES = 256, LINES = 32, EFFECTS = 128, CHILDREN = 16, FILE_BYTES = 1 << 16 };

/* C has no branches, and cannot stop a step. The mock cannot rerun a task. */
static const char *const impossible[] = { " all (", " pair (", " hang ", "then correct " };

struct step_case {
	const char *name;
	char *lines[LINES];
	size_t line_count;
};

struct child {
	char name[SPEC_TEXT_BYTES];
	uint64_t id;
	struct hlk_task *held;
};

static struct {
	const struct step_case *is;
	struct hlk *c;
	uint64_t id;
	uint32_t deliveries;
	bool has_journal, is_deployed;
	char warned[SPEC_TEXT_BYTES];
	char *effects[EFFECTS];
	size_t effect_count;
	struct child children[CHILDREN];
	size_t child_count;
} play;

/* What follows the keyword in this line, or NULL if the line has another. */
static const char *after(const char *line, const char *keyword)
{
	const size_t size = strlen(keyword);
	return strncmp(line, keyword, size) == 0 && line[size] == ' ' ? line + size + 1 : NULL;
}

static const char *given(const char *keyword, const char *otherwise)
{
	for (size_t i = 0; i < play.is->line_count; i++)
		if (after(play.is->lines[i], keyword))
			return after(play.is->lines[i], keyword);
	return otherwise;
}

static void for_each(const char *keyword, void (*fn)(char **words, void *ctx), void *ctx)
{
	for (size_t i = 0; i < play.is->line_count; i++) {
		char text[SPEC_TEXT_BYTES], *words[3] = { NULL };
		if (!after(play.is->lines[i], keyword))
			continue;

		(void)snprintf(text, sizeof text, "%s", after(play.is->lines[i], keyword));
		assert_true(spec_split(text, " ", words, COUNT_OF(words)) > 0);
		fn(words, ctx);
	}
}

/* ---- the parent ---- */

static void spec_record(uint64_t task, const char *effect)
{
	assert_true(task == play.id && play.effect_count < EFFECTS);
	if (!is_word(effect, "!"))
		play.effects[play.effect_count++] = strdup(effect);
}

static bool spec_has_effect(uint64_t task, const char *effect)
{
	(void)task;
	if (is_word(effect, "deployed"))
		return play.is_deployed;
	for (size_t i = 0; i < play.effect_count; i++)
		if (is_word(play.effects[i], effect))
			return true;
	return false;
}

/* No other client can reach this mock, and hlk_task_cancel cannot wait in a handler. */
static void spec_cancel(struct hlk *client, uint64_t task)
{
	const struct msg_request cancel = { .verb = VERB_TASK_CANCEL, .tasks = { &task, 1 } };
	struct exchange x = { .client = client, .timer.timeout_ms = HLK_FOREVER };
	struct exchange_reply reply = { .count = 0 };
	OK(exchange_request(&x, &cancel, &reply));
	buf_free(&reply.page);
}

static void write_entry(char **words, void *task)
{
	if (is_word(words[0], "cancel")) {
		spec_cancel(play.c, play.id);
		return;
	}

	struct step_entry entry = { .kind = STEP_RUN, .state = TASK_DONE };
	while (entry.kind < STEP_CONTINUE && strcasecmp(step_kind_name(entry.kind), words[0]) != 0)
		entry.kind++;
	entry.attempt = entry.kind == STEP_RUN;

	if (is_word(words[2], "Scheduled")) {
		entry.state = TASK_SCHEDULED;
		entry.ref = entry.kind == STEP_RUN ? 0 : STEP_NO_DEADLINE; /* such a Run is only listed */
		entry.attempt = 0;
	} else if (!is_word(words[2], "Done")) {
		entry.state = is_word(words[2], "Failed") ? TASK_FAILED : TASK_CANCELLED;
		entry.code = entry.state == TASK_FAILED ? ERR_PERMANENT : ERR_CANCELLED;
	}

	struct replay *r;
	OK(replay_enter(task, NULL, false, &r));
	OK(replay_store(r, journal_step(&r->journal, span_str(words[1])), entry,
			span_str(entry.kind == STEP_RECEIVE ? words[1] : "null")));
}

static void on_parent(struct hlk *c, struct hlk_task *task, void *ctx)
{
	play.deliveries++;
	if (play.has_journal || !given("journal", NULL)) {
		spec_handle(c, task, ctx);
		return;
	}

	for_each("journal", write_entry, task);
	play.has_journal = true;
	task->steps->unstored_attempts++; /* as in a worker that was cut off */
	OK(hlk_release(task, 0));
}

/* ---- children ---- */

static void child_end(struct child *child, bool succeeds)
{
	assert_non_null(child->held);
	const struct hlk_task_info *info = hlk_task_info(child->held);
	OK(succeeds ? hlk_complete(child->held, info->payload, info->size)
		    : hlk_reject(child->held, "broken"));
	child->held = NULL;
}

static void on_child(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	struct child *child = play.children;
	(void)c, (void)ctx;
	play.deliveries++;

	while (child->id != 0 && child->id != info->id)
		child++;
	play.child_count += child->id == 0;
	assert_true(play.child_count < CHILDREN);

	*child = (struct child){ .id = info->id, .held = task };
	spec_append_json(child->name, "", info->payload, info->size);
	hlk_task_set_ctx(task, child);
	if (is_word(child->name, "ok") || is_word(child->name, "bad"))
		child_end(child, is_word(child->name, "ok"));
}

static void on_child_signal(struct hlk *c, struct hlk_task *task, const char *signal, void *ctx)
{
	struct child *child = hlk_task_ctx(task);
	(void)c, (void)ctx;
	if (is_word(signal, "cancel")) {
		child->held = NULL;
		OK(hlk_confirm_cancel(task));
	}
}

static struct child *child_named(const char *name)
{
	size_t i = play.child_count;
	while (i > 0 && !is_word(play.children[i - 1].name, name))
		i--;
	assert_true(i > 0);
	return &play.children[i - 1];
}

/* ---- playing ---- */

struct shown {
	char state[SPEC_WORD_BYTES], result[SPEC_TEXT_BYTES];
};

static void show_row(const struct hlk_task_row *row, void *ctx)
{
	struct shown *shown = ctx;
	(void)snprintf(shown->state, sizeof shown->state, "%s", row->state);
	if (is_word(row->state, "done"))
		spec_append_json(shown->result, "", row->result, row->result_size);
}

/* The mock answers at once. So it is at rest when a few requests in a row bring no delivery. */
static struct shown come_to_rest(void)
{
	struct shown shown;
	for (int quiet = 0; quiet < 3;) {
		const uint32_t before = play.deliveries;
		shown = (struct shown){ .state = "" };
		OK(hlk_task_show(play.c, play.id, show_row, &shown));
		quiet = play.deliveries == before ? quiet + 1 : 0;
		assert_true(play.deliveries < 100);
	}
	return shown;
}

static int send_json(const char *topic, const char *text)
{
	char json[SPEC_WORD_BYTES];
	(void)snprintf(json, sizeof json, "\"%s\"", text);
	const struct hlk_message message = {
		.task = play.id, .topic = topic, .data = json, .size = strlen(json)
	};
	return hlk_task_send(play.c, &message, NULL);
}

static void retry(bool is_forced, const char *from)
{
	const struct msg_request request = { .verb = VERB_TASK_RETRY, .tasks = { &play.id, 1 }, .force = is_forced,
					     .from_step = span_str(from) };
	OK(admin_ask(play.c, &request, false, "task retry", NULL, NULL));
}

static void on_warning(const char *text, void *ctx)
{
	const char *finished = strstr(text, "the stored step \"");
	(void)ctx;
	assert_non_null(finished);
	assert_int_equal(sscanf(finished, "the stored step \"%63[^\"]", play.warned), 1);
}

static void act(char **words, void *ctx)
{
	const char *action = words[0];
	(void)ctx;
	if (is_word(action, "send"))
		OK(send_json(words[1], words[2]));
	else if (is_word(action, "refused-send"))
		assert_int_equal(send_json(words[1], words[2]), HLK_WRONG_STATE);
	else if (is_word(action, "cancel"))
		OK(hlk_task_cancel(play.c, play.id, ""));
	else if (is_word(action, "cancel-tree"))
		OK(hlk_task_cancel_tree(play.c, play.id, "", NULL));
	else if (is_word(action, "reset"))
		retry(true, words[1]);
	else if (is_word(action, "force") || is_word(action, "retry"))
		retry(is_word(action, "force"), NULL);
	else if (is_word(action, "pass"))
		OK(hlk_task_retry_past(play.c, play.id, words[1], false));
	else if (is_word(action, "deploy") || is_word(action, "rollback"))
		play.is_deployed = is_word(action, "deploy");
	else if (is_word(action, "finish") || is_word(action, "break"))
		child_end(child_named(words[1]), is_word(action, "finish"));
	else if (is_word(action, "revive"))
		OK(hlk_task_retry(play.c, child_named(words[1])->id));
	else
		fail_msg("there is no action %s", action);
	(void)come_to_rest();
}

static int by_text(const void *a, const void *b)
{
	return strcmp(*(char *const *)a, *(char *const *)b);
}

static void sorted_text(char **words, size_t count, char text[SPEC_TEXT_BYTES])
{
	qsort(words, count, sizeof *words, by_text);
	text[0] = 0;
	for (size_t i = 0; i < count; i++)
		spec_append(text, " ", words[i], strlen(words[i]));
}

static void judge(void)
{
	const struct shown shown = come_to_rest();
	char listed[SPEC_TEXT_BYTES], *words[EFFECTS], expected[SPEC_TEXT_BYTES],
	    ran[SPEC_TEXT_BYTES];
	(void)snprintf(listed, sizeof listed, "%s", given("ran", ""));
	sorted_text(words, spec_split(listed, " ", words, EFFECTS), expected);
	sorted_text(play.effects, play.effect_count, ran);
	assert_string_equal(ran, expected);

	assert_string_equal(shown.state, given("end", "done"));
	assert_string_equal(play.warned, given("warned", ""));
	if (given("result", NULL))
		assert_string_equal(shown.result, given("result", NULL));
	if (given("children", NULL))
		assert_int_equal(play.child_count, strtoul(given("children", NULL), NULL, 10));

	uint64_t unread;
	OK(hlk_task_unread(play.c, play.id, &unread));
	if (given("unread", NULL))
		assert_int_equal(unread, strtoul(given("unread", NULL), NULL, 10));
}

static void play_case(void **state)
{
	const struct hlk_serve_options parents = { .type = "spec.Run", .task = on_parent };
	const struct hlk_serve_options children = { .type = "spec.Child",
						    .task = on_child,
						    .signal = on_child_signal,
						    .credit = CHILDREN };
	char program[SPEC_TEXT_BYTES];
	play = (__typeof__(play)){ .is = *state, .c = open_client("mock://") };
	play.c->warn = on_warning;
	(void)snprintf(program, sizeof program, "\"%s\"", given("program", ""));
	OK(hlk_submit_wait(play.c, &((struct hlk_submit_options){ .type = "spec.Run" }), program,
			   strlen(program), PATIENCE_MS, &play.id, NULL));

	for_each("before", act, NULL);
	OK(hlk_serve(play.c, &parents, NULL));
	OK(hlk_serve(play.c, &children, NULL));
	(void)come_to_rest();
	for_each("then", act, NULL);
	judge();

	hlk_close(play.c, 0);
	for (size_t i = 0; i < play.effect_count; i++)
		free(play.effects[i]);
}

/* ---- the file ---- */

static size_t read_cases(struct step_case cases[CASES])
{
	static char text[FILE_BYTES];
	FILE *file = fopen(SOURCE_DIR "/tests/steps/cases.txt", "re");
	ENSURE(file && fread(text, 1, sizeof text - 1, file) > 0 && feof(file) &&
	       fclose(file) == 0);

	size_t count = 0;
	for (char *rest, *line = strtok_r(text, "\n", &rest); line;
	     line = strtok_r(NULL, "\n", &rest)) {
		if (after(line, "case")) {
			ENSURE(count < CASES);
			cases[count++].name = after(line, "case");
		} else if (line[0] != '#') {
			ENSURE(count > 0 && cases[count - 1].line_count < LINES);
			cases[count - 1].lines[cases[count - 1].line_count++] = line;
		}
	}
	return count;
}

static bool is_possible(const struct step_case *c)
{
	for (size_t line = 0; line < c->line_count; line++)
		for (size_t i = 0; i < COUNT_OF(impossible); i++)
			if (strstr(c->lines[line], impossible[i]))
				return false;
	return true;
}

int main(void)
{
	static struct step_case cases[CASES];
	static struct CMUnitTest tests[CASES];
	const size_t count = read_cases(cases);
	size_t possible = 0;
	for (size_t i = 0; i < count; i++)
		if (is_possible(&cases[i]))
			tests[possible++] = (struct CMUnitTest){ .name = cases[i].name,
								 .test_func = play_case,
								 .initial_state = &cases[i] };

	ENSURE(possible > count / 2);
	return _cmocka_run_group_tests("cases", tests, possible, NULL, NULL);
}
