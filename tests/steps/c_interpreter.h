/* tests/steps/c_interpreter.h: runs the programs of cases.txt with the C library. README.md has the
 * notation. c_worker.c runs it against a broker, and test_client_mock_step_cases.c against the
 * mock.
 *
 * A C handler has no branches, and cannot stop a step, so `all`, `pair` and `hang` are missing. The
 * texts of the cases need no escapes in JSON. */
#pragma once

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "clientlib/hillock.h"

enum {
	SPEC_TEXT_BYTES = 1024,
	SPEC_WORD_BYTES = 64,
	SPEC_WORDS = 256,
	SPEC_LIST = 8,
	SPEC_PAUSE_MS = 1100,
	SPEC_HOUR_MS = 3600000,
	SPEC_BUG = -1, /* in place of a code */
};

/* The program that includes this file defines these. */
static void spec_record(uint64_t task, const char *effect);
static bool spec_has_effect(uint64_t task, const char *effect);
static void spec_cancel(struct hlk *client, uint64_t task);

/* One delivery. */
struct spec_run {
	struct hlk *client;
	struct hlk_task *task;
	char *words[SPEC_WORDS];
	size_t word_count;
	bool compensating;
	int caught; /* the code that `throw` returns */
	struct hlk_error failure;
	char observed[SPEC_TEXT_BYTES], last[SPEC_TEXT_BYTES];
	const char *child_names[SPEC_LIST];
	uint64_t children[SPEC_LIST];
	size_t child_count;
};

static inline bool is_word(const char *word, const char *expected)
{
	return strcmp(word, expected) == 0;
}

/* Splits `text` in place, and returns the number of parts. */
static inline size_t spec_split(char *text, const char *separators, char **parts, size_t most)
{
	size_t count = 0;
	for (char *rest, *part = strtok_r(text, separators, &rest); part;
	     part = strtok_r(NULL, separators, &rest)) {
		if (count == most)
			abort();
		parts[count++] = part;
	}
	return count;
}

static inline void spec_append(char text[SPEC_TEXT_BYTES], const char *separator, const char *part,
			       size_t size)
{
	const size_t used = strlen(text);
	if (used + strlen(separator) + size >= SPEC_TEXT_BYTES)
		abort();
	(void)snprintf(text + used, SPEC_TEXT_BYTES - used, "%s%.*s", used > 0 ? separator : "",
		       (int)size, part);
}

/* Appends a JSON string without its quotes. */
static inline void spec_append_json(char text[SPEC_TEXT_BYTES], const char *separator,
				    const void *json, size_t size)
{
	if (size < 2)
		abort();
	spec_append(text, separator, (const char *)json + 1, size - 2);
}

static void observe(struct spec_run *run, const char *text)
{
	(void)snprintf(run->last, sizeof run->last, "%s", text);
	spec_append(run->observed, " ", text, strlen(text));
}

/* ---- steps that run ---- */

static void effect_of(const struct spec_run *run, const char *verb, const char *name,
		      char effect[SPEC_TEXT_BYTES])
{
	char key[HLK_STEP_KEY_BYTES];
	if (hlk_step_key(run->task, name, key) != HLK_OK)
		abort();

	const char *id = strchr(key, '-') + 1, *generation = id + strspn(id, "0123456789");
	effect[0] = 0;
	spec_append(effect, "", name, strlen(name));
	spec_append(effect, "", generation, strcspn(generation, "-"));
	if (is_word(verb, "note"))
		spec_append(effect, "=", run->last, strlen(run->last));
}

static int attempt(const struct spec_run *run, const char *verb, bool cancels,
		   struct hlk_step *step)
{
	const uint64_t id = hlk_task_info(run->task)->id;
	char effect[SPEC_TEXT_BYTES];
	effect_of(run, verb, step->name, effect);
	const bool is_first = !spec_has_effect(id, effect);
	spec_record(id, effect);

	if (cancels && is_first) { /* there is no other branch to wait for */
		spec_cancel(run->client, id);
		spec_record(id, "!");
	}

	const struct hlk_step_failure broken = { .code = HLK_PERMANENT, .text = "broken" };
	const struct hlk_step_failure busy = { .code = HLK_TRANSIENT,
					       .text = "busy",
					       .retry_after_ms = SPEC_PAUSE_MS };
	if (is_word(verb, "fail") || (is_word(verb, "once") && is_first))
		return hlk_step_fail(run->task, step, &broken);
	if (is_word(verb, "flaky") && is_first)
		return hlk_step_fail(run->task, step, &busy);
	return hlk_step_put(run->task, step, "null", strlen("null"));
}

static int do_run(struct spec_run *run, char **words)
{
	const bool cancels = strchr(words[1], '!') != NULL;
	struct hlk_step step;
	words[1][strcspn(words[1], "!~")] = 0;

	int code = hlk_step_get(run->task, words[1], &step);
	while (code == HLK_STEP_RUN)
		code = attempt(run, words[0], cancels, &step);
	return code;
}

/* ---- time and messages ---- */

static int do_sleep(struct spec_run *run, char **words)
{
	return hlk_step_sleep(run->task, words[1], SPEC_HOUR_MS);
}

static long long date_ms(void)
{
	struct timespec now;
	(void)clock_gettime(CLOCK_REALTIME, &now);
	return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static int do_until(struct spec_run *run, char **words)
{
	char name[SPEC_WORD_BYTES], deadline[SPEC_WORD_BYTES];
	struct hlk_step step;
	(void)snprintf(name, sizeof name, "%s-time", words[1]);
	(void)snprintf(deadline, sizeof deadline, "%lld", date_ms() + SPEC_PAUSE_MS);

	int code = hlk_step_get(run->task, name, &step);
	if (code == HLK_STEP_RUN)
		code = hlk_step_put(run->task, &step, deadline, strlen(deadline));
	if (code != HLK_OK)
		return code;
	return hlk_step_sleep(run->task, words[1], strtoll(step.data, NULL, 10) - date_ms());
}

static int do_receive(struct spec_run *run, char **words)
{
	char topic[SPEC_WORD_BYTES], text[SPEC_TEXT_BYTES] = "";
	struct hlk_step message;
	(void)snprintf(topic, sizeof topic, "%.*s", (int)strcspn(words[1], "#"), words[1]);

	const int64_t timeout_ms = is_word(words[0], "poll") ? 0 : HLK_FOREVER;
	const int code = hlk_step_receive(run->task, words[1], topic, timeout_ms, &message);
	if (code != HLK_OK && code != HLK_TIMEOUT)
		return code;

	if (code == HLK_OK)
		spec_append_json(text, "", message.data, message.size);
	observe(run, code == HLK_OK ? text : "none");
	return HLK_OK;
}

static int do_close(struct spec_run *run, char **words)
{
	bool closed;
	const int code = hlk_step_close_inbox(run->task, words[1], &closed);
	if (code == HLK_OK)
		observe(run, closed ? "closed" : "open");
	return code;
}

/* ---- children and races ---- */

static int do_submit(struct spec_run *run, char **words)
{
	const struct hlk_submit_options options = { .type = "spec.Child" };
	char input[SPEC_WORD_BYTES];
	uint64_t child;
	(void)snprintf(input, sizeof input, "\"%s\"", words[1]);

	const int code =
	    hlk_step_submit(run->task, words[1], &options, input, strlen(input), &child);
	if (code != HLK_OK)
		return code;
	if (run->child_count == SPEC_LIST)
		abort();

	run->child_names[run->child_count] = words[1];
	run->children[run->child_count++] = child;
	return HLK_OK;
}

static size_t list_of(char *word, char *items[SPEC_LIST])
{
	return is_word(word, "-") ? 0 : spec_split(word, ",", items, SPEC_LIST);
}

static size_t children_of(const struct spec_run *run, char *word, uint64_t ids[SPEC_LIST])
{
	char *names[SPEC_LIST];
	const size_t count = list_of(word, names);
	for (size_t i = 0; i < count; i++) {
		ids[i] = 0;
		for (size_t known = 0; known < run->child_count; known++)
			if (is_word(run->child_names[known], names[i]))
				ids[i] = run->children[known];
	}
	return count;
}

static const char *name_of(const struct spec_run *run, uint64_t child)
{
	for (size_t i = 0; i < run->child_count; i++)
		if (run->children[i] == child)
			return run->child_names[i];
	return "unknown";
}

static int do_wait(struct spec_run *run, char **words)
{
	char results[SPEC_TEXT_BYTES] = "";
	uint64_t ids[SPEC_LIST];
	const size_t count = children_of(run, words[2], ids);

	int code = hlk_step_wait(run->task, words[1], ids, count, NULL);
	for (size_t i = 0; code == HLK_OK && i < count; i++) {
		struct hlk_step result;
		code = hlk_step_result(run->task, ids[i], &result);
		if (code == HLK_OK)
			spec_append_json(results, ",", result.data, result.size);
	}

	if (code == HLK_OK)
		observe(run, results);
	return code;
}

static int do_any(struct spec_run *run, char **words)
{
	uint64_t ids[SPEC_LIST], first;
	const size_t count = children_of(run, words[2], ids);
	const int code = hlk_step_wait_any(run->task, words[1], ids, count, &first);
	if (code == HLK_OK)
		observe(run, name_of(run, first));
	return code;
}

static int do_race(struct spec_run *run, char **words)
{
	char *topics[SPEC_LIST], text[SPEC_TEXT_BYTES] = "timeout";
	uint64_t ids[SPEC_LIST];
	struct hlk_race race = { .topics = (const char *const *)topics, .children = ids };
	race.topic_count = list_of(words[2], topics);
	race.child_count = children_of(run, words[3], ids);

	struct hlk_step winner;
	const int64_t timeout_ms = is_word(words[4], "forever") ? HLK_FOREVER : 0;
	const int code = hlk_step_race(run->task, words[1], &race, timeout_ms, &winner);
	if (code != HLK_OK && code != HLK_TIMEOUT)
		return code;

	if (winner.topic) {
		(void)snprintf(text, sizeof text, "%s", winner.topic);
		spec_append_json(text, ":", winner.data, winner.size);
	} else if (code == HLK_OK) {
		(void)snprintf(text, sizeof text, "child:%s", name_of(run, winner.child));
	}
	observe(run, text);
	return HLK_OK;
}

/* ---- control ---- */

static int run_block(struct spec_run *run, char **words);

/* Returns the word after the group whose "(" is at `words`. */
static char **after_group(char **words)
{
	int depth = 0;
	do {
		depth += is_word(*words, "(") - is_word(*words, ")");
		words++;
	} while (depth > 0);
	return words;
}

/* The latest HLK_STEP_FAILED. The steps of a `catch` replace the client's last error, so it is kept here. */
static const char *keep_failure(struct spec_run *run)
{
	const struct hlk_error *last = hlk_last_error(run->client);
	if (last->code == HLK_STEP_FAILED)
		run->failure = *last;
	return run->failure.text;
}

static int do_try(struct spec_run *run, char **words)
{
	int code = run_block(run, words + 2);
	if (code != HLK_STEP_FAILED && code != HLK_CANCELLED && code != SPEC_BUG)
		return code;

	const int outer = run->caught;
	run->caught = code;
	(void)keep_failure(run);
	observe(run, "caught");
	code = run_block(run, after_group(words + 1) + 2);
	run->caught = outer;
	return code;
}

static int do_throw(struct spec_run *run, char **words)
{
	(void)words;
	return run->caught;
}

static int do_mark(struct spec_run *run, char **words)
{
	(void)words;
	return hlk_step_compensate(run->task, run->compensating);
}

static int do_undo(struct spec_run *run, char **words)
{
	const bool outer = run->compensating;
	run->compensating = true;
	int code = do_mark(run, words);
	if (code == HLK_OK)
		code = run_block(run, words + 2);

	run->compensating = outer;
	(void)do_mark(run, words);
	return code;
}

static int do_finish(struct spec_run *run, char **words)
{
	int code = hlk_step_uncancellable(run->task, true);
	if (code == HLK_OK)
		code = run_block(run, words + 2);

	(void)hlk_step_uncancellable(run->task, false);
	return code;
}

static int do_strict(struct spec_run *run, char **words)
{
	(void)words;
	return hlk_step_strict(run->task);
}

static int do_bug(struct spec_run *run, char **words)
{
	(void)run, (void)words;
	return SPEC_BUG;
}

static int do_release(struct spec_run *run, char **words)
{
	const bool is_deployed = spec_has_effect(hlk_task_info(run->task)->id, "deployed");
	return is_deployed == is_word(words[0], "new") ? run_block(run, words + 2) : HLK_OK;
}

static int do_patched(struct spec_run *run, char **words)
{
	bool is_patched;
	const int code = hlk_step_patched(run->task, words[1], &is_patched);
	char **block = words + 3;
	if (code != HLK_OK || is_patched)
		return code == HLK_OK ? run_block(run, block) : code;

	while (!is_word(*block, "|"))
		block = is_word(*block, "(") ? after_group(block) : block + 1;
	return run_block(run, block + 1);
}

static int do_rounds(struct spec_run *run, char **words)
{
	struct hlk_step carried;
	int code = hlk_step_carried(run->task, &carried);
	if (code == HLK_OK)
		code = run_block(run, words + 3);

	const long done = strtol(carried.data, NULL, 10) + 1;
	if (code != HLK_OK || done == strtol(words[1], NULL, 10))
		return code;

	char counter[SPEC_WORD_BYTES];
	(void)snprintf(counter, sizeof counter, "%ld", done);
	return hlk_step_continue_as_new(run->task, counter, strlen(counter));
}

static const struct spec_statement {
	const char *verb;
	int (*run)(struct spec_run *run, char **words);
	int arguments, groups;
} spec_statements[] = {
	{ "run", do_run, 1, 0 },         { "fail", do_run, 1, 0 },      { "once", do_run, 1, 0 },
	{ "flaky", do_run, 1, 0 },       { "note", do_run, 1, 0 },      { "sleep", do_sleep, 1, 0 },
	{ "until", do_until, 1, 0 },     { "poll", do_receive, 1, 0 },  { "close", do_close, 1, 0 },
	{ "receive", do_receive, 1, 0 }, { "submit", do_submit, 1, 0 }, { "wait", do_wait, 2, 0 },
	{ "any", do_any, 2, 0 },         { "race", do_race, 4, 0 },     { "try", do_try, 0, 2 },
	{ "throw", do_throw, 0, 0 },     { "mark", do_mark, 0, 0 },     { "undo", do_undo, 0, 1 },
	{ "rounds", do_rounds, 1, 1 },   { "bug", do_bug, 0, 0 },       { "old", do_release, 0, 1 },
	{ "strict", do_strict, 0, 0 },   { "new", do_release, 0, 1 },   { "patched", do_patched, 1, 1 },
	{ "finish", do_finish, 0, 1 },
};

static const struct spec_statement *statement_of(const char *verb)
{
	for (size_t i = 0; i < sizeof spec_statements / sizeof spec_statements[0]; i++)
		if (is_word(spec_statements[i].verb, verb))
			return &spec_statements[i];

	(void)fprintf(stderr, "the C interpreter has no word \"%s\"\n", verb);
	abort();
}

/* Runs statements up to the ")" or "|" of their group, or the end of the program. */
static int run_block(struct spec_run *run, char **words)
{
	int code = HLK_OK;
	while (code == HLK_OK && words < run->words + run->word_count && !is_word(*words, ")") && !is_word(*words, "|")) {
		const struct spec_statement *statement = statement_of(*words);
		code = statement->run(run, words);

		words += 1 + statement->arguments;
		for (int group = 0; group < statement->groups; group++)
			words = after_group(words + is_word(*words, "catch"));
	}
	return code;
}

/* The handler of spec.Run. */
static void spec_handle(struct hlk *client, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	struct spec_run run = { .client = client, .task = task };
	char program[SPEC_TEXT_BYTES] = "", result[SPEC_TEXT_BYTES + 2];
	(void)ctx;
	spec_append_json(program, "", info->payload, info->size);
	run.word_count = spec_split(program, " ", run.words, SPEC_WORDS);

	const int code = run_block(&run, run.words);
	(void)snprintf(result, sizeof result, "\"%s\"", run.observed);
	if (code == HLK_OK)
		(void)hlk_complete(task, result, strlen(result));
	else if (code == HLK_CANCELLED)
		(void)hlk_confirm_cancel(task);
	else if (code == HLK_STEP_FAILED)
		(void)hlk_fail(task, HLK_PERMANENT, 0, keep_failure(&run), -1);
	else if (code == SPEC_BUG)
		(void)hlk_fail(task, HLK_PERMANENT, 0, "a bug", -1);
}
