/* tools/cmd/task/ids.c: arguments from standard input: "-" stands for what is there.
 *
 * Numbers and words, one after the other, and JSON as `-o jsonl` and `-o json` print it: what a list shows can be handed on as it is. */
#include "tools/cmd/cli.h"

#include <ctype.h>

#include "tools/cmd/served.h"

static void add(char ***words, uint32_t *count, char *word)
{
	if ((*count & (*count - 1)) == 0) { /* a power of two: full */
		*words = realloc(*words, size_mul(*count ? 2 * (size_t)*count : 1, sizeof **words));
		ENSURE(*words != NULL);
	}
	(*words)[(*count)++] = word;
}

/* A number, a word, an object with `key`, or a list of them. */
static bool take(const json_t *value, const char *key, char ***words, uint32_t *count)
{
	char *word = NULL;
	if (json_is_array(value)) {
		for (size_t i = 0; i < json_array_size(value); i++)
			if (!take(json_array_get(value, i), key, words, count))
				return false;
		return true;
	}
	if (json_is_object(value))
		value = json_object_get(value, key);
	if (json_is_integer(value))
		ENSURE(asprintf(&word, "%lld", (long long)json_integer_value(value)) > 0);
	else if (json_is_string(value))
		word = strdup(json_string_value(value));
	if (word)
		add(words, count, word);
	return word != NULL;
}

/* The next of them; false: no more, or *error says what is wrong. */
static bool read_one(const char *key, char ***words, uint32_t *count, char error[256])
{
	json_error_t why;
	int c;
	while ((c = getc(stdin)) != EOF && isspace(c))
		;
	if (c == EOF)
		return false;
	(void)ungetc(c, stdin);
	if (c != '{' && c != '[' && c != '"') {
		char word[128];
		if (scanf("%127s", word) == 1)
			add(words, count, strdup(word));
		return true;
	}
	json_t *value = json_loadf(stdin, JSON_DISABLE_EOF_CHECK | JSON_DECODE_ANY, &why);
	bool good = value && take(value, key, words, count);
	if (!value)
		(void)snprintf(error, 256, "%s", why.text);
	else if (!good)
		(void)snprintf(error, 256, "the field \"%s\" is missing", key);
	json_decref(value);
	return good;
}

int cli_spread(const struct cli *cli, const char *key, char ***words, uint32_t *count)
{
	char **out = NULL, error[256] = "";
	uint32_t n = 0;
	bool given = false;
	for (uint32_t i = 0; i < *count; i++) {
		char *word = (*words)[i];
		if (served || strcmp(word, "-") != 0) {
			add(&out, &n, word);
			continue;
		}
		given = true;
		while (read_one(key, &out, &n, error))
			;
		if (error[0]) {
			free(out);
			return cli_usage(cli, "standard input, after %u values: %s", n, error);
		}
	}
	if (given) {
		*words = out;
		*count = n;
	} else {
		free(out);
	}
	return CLI_OK;
}
