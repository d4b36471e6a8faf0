/* tools/cmd/find.c: the words of a command line and the table of commands: synonyms, plurals, and what was mistyped.
 *
 * What the table has always goes first, so that a synonym can never hide a command. */
#include "find.h"

#include "wire/base/nearest.h"

/* Verbs that say the same, wherever a noun has only one of them. */
static const char *const synonyms[][6] = {
	{ "ls", "list" }, { "rm", "remove", "delete" }, { "add", "create", "register", "put", "declare" }, { "show", "get", "info" },
	{ "set", "update", "edit" },
};

/* What the commands of NATS and RabbitMQ call a noun. These are refused, and the error suggests ours. */
static const struct { const char *theirs, *ours; } foreign[] = {
	{ "stream", "queue" }, { "consumer", "worker" }, { "connection", "worker" }, { "close", "worker kick" }, { "request", "call" },
	{ "reply", "serve" }, { "sub", "subscribe" }, { "user", "principal" }, { "permission", "acl" }, { "vhost", "namespace" },
	{ "definitions", "export" }, { "import", "apply" }, { "health", "doctor" }, { "health_check", "doctor" },
};

static bool is_plural(const char *one, const char *many)
{
	size_t len = strlen(one);
	return strncmp(one, many, len) == 0 && strcmp(many + len, "s") == 0;
}

const char *noun_find(const char *word)
{
	const char *near = NULL;
	for (size_t i = 0; cli_commands[i]; i++) {
		const char *noun = cli_commands[i]->noun;
		if (strcmp(noun, word) == 0)
			return noun;
		if (is_plural(noun, word) || is_plural(word, noun))
			near = noun;
	}
	return near;
}

static const struct command *exact(const char *noun, const char *verb)
{
	for (size_t i = 0; cli_commands[i]; i++) {
		const struct command *command = cli_commands[i];
		if (strcmp(command->noun, noun) == 0 && (!command->verb || (verb && strcmp(command->verb, verb) == 0)))
			return command;
	}
	return NULL;
}

static const char *const *synonyms_of(const char *verb)
{
	for (size_t group = 0; group < COUNT_OF(synonyms); group++)
		for (size_t i = 0; synonyms[group][i]; i++)
			if (strcmp(synonyms[group][i], verb) == 0)
				return synonyms[group];
	return NULL;
}

const struct command *command_find(const char *noun, const char *verb)
{
	const struct command *command = exact(noun, verb);
	const char *const *same = verb && !command ? synonyms_of(verb) : NULL;
	for (; same && *same && !command; same++)
		command = exact(noun, *same);
	return command;
}

static int unknown_verb(const char *noun, const char *verb)
{
	struct nearest near = { .word = verb };
	struct buf all = { NULL, 0, 0 };
	for (size_t i = 0; cli_commands[i]; i++) {
		const char *known = cli_commands[i]->verb;
		if (strcmp(cli_commands[i]->noun, noun) != 0)
			continue;
		buf_append(&all, all.len ? ", " : "", all.len ? 2 : 0);
		buf_append(&all, known, strlen(known));
		nearest_try(&near, known, known);
		for (const char *const *same = synonyms_of(known); same && *same; same++)
			nearest_try(&near, *same, known);
	}
	buf_append(&all, "", 1);
	if (near.best)
		cli_say("%s %.60s: no such command; do you mean hillock %s %s?", noun, verb, noun, near.best);
	else
		cli_say("%s %.60s: no such command; %s has %s", noun, verb, noun, (const char *)all.data);
	buf_free(&all);
	return CLI_USAGE;
}

int command_unknown(const char *noun, const char *verb, const char *next)
{
	struct nearest near = { .word = noun };
	const char *known = noun_find(noun), *behind = next ? noun_find(next) : NULL;
	const struct command *turned = behind ? command_find(behind, noun) : NULL;
	if (known)
		return unknown_verb(known, verb);
	for (size_t i = 0; cli_commands[i]; i++)
		nearest_try(&near, cli_commands[i]->noun, cli_commands[i]->noun);
	for (size_t i = 0; i < COUNT_OF(foreign); i++)
		if (strcmp(foreign[i].theirs, noun) == 0 || is_plural(foreign[i].theirs, noun))
			near.best = foreign[i].ours;
	if (turned && turned->verb)
		cli_say("%.60s: no such command; do you mean hillock %s %s?", noun, behind, turned->verb);
	else if (near.best)
		cli_say("%.60s: no such command; do you mean hillock %s?", noun, near.best);
	else
		cli_say("%.60s: no such command; hillock --help lists them", noun);
	return CLI_USAGE;
}

bool option_takes_value(const struct option *options, const char *word)
{
	for (const struct option *option = options; option && option->name; option++)
		if (option->kind != OPTION_FLAG &&
		    ((word[1] == option->letter && word[2] == 0) ||
		     (word[1] == '-' && option_is(option, word + 2))))
			return true;
	return false;
}

/* Whether argv[i] is the value of an option that stands before the command, as "abc" is in `--token abc stats`. */
static bool is_early_value(int argc, char *const *argv, int i, const char *before)
{
	if (!before || before[0] != '-' || strchr(before, '=') || noun_find(argv[i]))
		return false;
	for (const struct option *option = cli_global_options; option->name; option++)
		if ((before[1] == option->letter && before[2] == 0) || (before[1] == '-' && option_is(option, before + 2)))
			return false;
	while (++i < argc)
		if (noun_find(argv[i]))
			return true;
	return false;
}

int words_take(int *argc, char **argv, const char *words[2])
{
	int count = 0, kept = 0;
	for (int i = 0; i < *argc; i++) {
		const char *noun = count == 1 ? noun_find(words[0]) : NULL;
		bool value = count == 0 && is_early_value(*argc, argv, i, kept ? argv[kept - 1] : NULL);
		if (argv[i][0] != '-' && !value && (count == 0 || (noun && !command_find(noun, NULL)))) {
			words[count++] = argv[i];
			continue;
		}
		argv[kept++] = argv[i];
		if (count < 2 && option_takes_value(cli_global_options, argv[i]) && i + 1 < *argc)
			argv[kept++] = argv[++i];
	}
	*argc = kept;
	return count;
}
