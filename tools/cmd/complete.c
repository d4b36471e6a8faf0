/* tools/cmd/complete.c: `hillock completion words -- WORD...`: what the last word of a command line may become, for the shells' scripts.
 *
 * Data flow: words typed so far -> table of commands, or the names that `NOUN ls` prints -> one candidate a line.
 *
 * 1. It is silent, and quick: names that do not come within a moment are not offered. */
#include "find.h"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { NAMES_ARGS = 32 };
static char names_within[] = "500ms";

static void offer(const char *current, const char *dashes, const char *word)
{
	size_t skip = strlen(dashes);
	if (strncmp(current, dashes, MIN_OF(strlen(current), skip)) == 0 &&
	    (strlen(current) <= skip || strncmp(current + skip, word, strlen(current) - skip) == 0))
		(void)printf("%s%s\n", dashes, word);
}

static void offer_words(const char *current, const char *words)
{
	char word[64];
	for (; words; words = strchr(words, '|') ? strchr(words, '|') + 1 : NULL) {
		(void)snprintf(word, sizeof word, "%.*s", (int)strcspn(words, "|"), words);
		offer(current, "", word);
	}
}

/* The command itself lists them: with the broker, context and credentials of the line that is typed. */
static void offer_names(const char *current, char *noun, int argc, char **argv)
{
	char list[] = "ls", show[] = "show", output[] = "-ojsonl", timeout[] = "--timeout", self[] = "hillock";
	char *args[NAMES_ARGS + 8] = { self, noun, strcmp(noun, "cluster") == 0 ? show : list, output, timeout, names_within };
	int count = 6, ends[2];
	for (int i = 0; i + 1 < argc && count + 2 < NAMES_ARGS; i++) {
		bool passed = option_takes_value(cli_global_options, argv[i]);
		if (passed && strcmp(argv[i], "-o") != 0 && strcmp(argv[i], "--output") != 0 && strcmp(argv[i], timeout) != 0) {
			args[count++] = argv[i];
			args[count++] = argv[i + 1];
		}
		i += passed;
	}
	if (pipe2(ends, O_CLOEXEC) != 0)
		return;
	pid_t child = fork();
	if (child == 0) {
		int nowhere = open("/dev/null", O_RDWR | O_CLOEXEC);
		if (nowhere >= 0) {
			(void)dup2(nowhere, STDIN_FILENO);
			(void)dup2(nowhere, STDERR_FILENO);
		}
		(void)dup2(ends[1], STDOUT_FILENO);
		(void)execv("/proc/self/exe", args);
		_exit(CLI_REFUSED);
	}
	(void)close(ends[1]);
	FILE *rows = fdopen(ends[0], "r");
	char *line = NULL;
	size_t room = 0;
	while (rows && child > 0 && getline(&line, &room, rows) > 0) {
		json_t *row = json_loads(line, 0, NULL);
		const char *name = json_string_value(json_object_get(row, "name"));
		if (name && name[0] && !strpbrk(name, "\r\n"))
			offer(current, "", name);
		json_decref(row);
	}
	free(line);
	if (rows)
		(void)fclose(rows);
	if (child > 0)
		(void)waitpid(child, NULL, 0);
}

/* Whose names a value or an argument is, by what the help calls it; NULL: it is something else. */
static const char *named_by(const char *label, const char *noun)
{
	static const struct { const char *label, *noun; } kinds[] = {
		{ "QUEUE", "queue" }, { "TYPE", "queue" }, { "PRINCIPAL", "principal" }, { "SCHEDULE", "schedule" }, { "WORKER", "worker" },
		{ "NODE", "cluster" },
	};
	label += label[0] == '[';
	size_t len = strspn(label, "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
	for (size_t i = 0; i < COUNT_OF(kinds); i++)
		if (strlen(kinds[i].label) == len && strncmp(kinds[i].label, label, len) == 0)
			return strcmp(noun, "type") == 0 ? noun : kinds[i].noun;
	const struct command *list = len == 4 && strncmp(label, "NAME", len) == 0 ? command_find(noun, "ls") : NULL;
	return list && list->verb ? noun : NULL;
}

static void offer_options(const char *current, const struct option *option)
{
	for (; option && option->name; option++) {
		const char *alias = option_alias(option->name);
		size_t typed = strlen(current);
		offer(current, "--", option->name);
		if (alias && typed > 2 && strncmp(option->name, current + 2, typed - 2) != 0)
			offer(current, "--", alias); /* only once you start to type it */
	}
}

static void offer_commands(const char *current, const char *noun)
{
	const char *before = "";
	for (size_t i = 0; cli_commands[i]; i++) {
		const struct command *command = cli_commands[i];
		if (!noun && strcmp(before, command->noun) != 0)
			offer(current, "", command->noun);
		if (noun && strcmp(noun, command->noun) == 0)
			offer(current, "", command->verb);
		before = command->noun;
	}
}

static const struct option *option_of(const char *word, const struct option *option)
{
	for (; option && option->name; option++)
		if (option->kind != OPTION_FLAG && ((word[0] == '-' && word[1] == option->letter && !word[2]) ||
						    (strncmp(word, "--", 2) == 0 && option_is(option, word + 2))))
			return option;
	return NULL;
}

void complete_words(int argc, char **argv)
{
	char noun[32];
	const char *words[2] = { NULL, NULL }, *current = argc > 0 ? argv[argc - 1] : "", *before = argc > 1 ? argv[argc - 2] : "";
	char **rest = calloc((size_t)argc + 1, sizeof *rest);
	ENSURE(rest != NULL);
	for (int i = 0; i + 1 < argc; i++)
		rest[i] = argv[i];
	int left = MAX_OF(argc - 1, 0), plain = 0, count = words_take(&left, rest, words);
	const char *found = count > 0 ? noun_find(words[0]) : NULL;
	const struct command *command = found ? command_find(found, words[1]) : NULL;
	const struct option *option = option_of(before, cli_global_options);
	if (!option && command)
		option = option_of(before, command->options);
	for (int i = 0; i < left; i++) {
		bool value = option_takes_value(cli_global_options, rest[i]) || (command && option_takes_value(command->options, rest[i]));
		plain += rest[i][0] != '-';
		i += value;
	}
	const bool repeats_first = command && strstr(command->arguments, "...") && !strchr(command->arguments, ' ');
	const char *label = option ? option->value : command && (plain == 0 || repeats_first) ? command->arguments : "";
	const char *names = strcmp(option ? option->name : "", "context") == 0 ? "context" : label[0] ? named_by(label, found ? found : "") : NULL;
	(void)snprintf(noun, sizeof noun, "%s", names ? names : "");
	if (option && option->kind == OPTION_CHOICE)
		offer_words(current, option->value);
	else if (names && current[0] != '-')
		offer_names(current, noun, argc, argv);
	else if (!option && current[0] == '-')
		offer_options(current, cli_global_options);
	if (!option && current[0] == '-' && command)
		offer_options(current, command->options);
	if (!option && !command && current[0] != '-' && (count == 0 || found))
		offer_commands(current, found);
	free(rest);
}
