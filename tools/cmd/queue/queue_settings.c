/* tools/cmd/queue/queue_settings.c: see queue_settings.h. */
#include "queue_settings.h"

#include "wire/base/rate.h"

static const struct setting {
	const char *name, *option;
	const char *words; /* "a|b|c"; NULL for a number */
	bool rate;         /* its option also sets the next row, which is its period */
} table[] = {
#define ROW(name, initial, kind, wire, min, max, option, key, title, values, help) \
	{ #name, option, SETTING_COLUMN_##kind == COLUMN_TEXT ? (values) : NULL, SETTING_COLUMN_##kind == COLUMN_RATE },
	QUEUE_SETTINGS(ROW)
#undef ROW
};

/* Returns an empty span if there is no such word. */
static struct span word_at(const char *words, int64_t index)
{
	for (; index > 0 && strchr(words, '|'); index--)
		words = strchr(words, '|') + 1;
	return span_of(words, index == 0 ? strcspn(words, "|") : 0);
}

/* An older broker does not have the later settings, and they are left out. */
static bool reported(const int64_t *values, size_t i)
{
	return values[i] >= 0 || i < QUEUE_SETTINGS_FORMAT_2;
}

json_t *queue_settings_json(const struct queue_settings *settings)
{
	int64_t values[QUEUE_SETTINGS_COUNT];
	json_t *object = json_object();
	memcpy(values, settings, sizeof values);
	for (size_t i = 0; i < COUNT_OF(table); i++)
		if (!table[i].words && reported(values, i))
			cli_set(object, table[i].name, json_integer(values[i]));
	for (size_t i = 0; i < COUNT_OF(table); i++) {
		if (!table[i].words || !reported(values, i))
			continue;
		struct span word = word_at(table[i].words, values[i]);
		cli_set(object, table[i].name, word.len ? json_stringn((const char *)word.data, word.len) : json_string("unknown"));
	}
	return object;
}

static int parse_word(struct cli *cli, const struct setting *setting, int64_t *out)
{
	const char *given = args_text(&cli->args, setting->option);
	char expected[256] = "";
	struct span word;
	for (int64_t i = 0; (word = word_at(setting->words, i)).len > 0; i++) {
		if (span_eq(word, span_str(given))) {
			*out = i;
			return CLI_OK;
		}
		const char *separator = i == 0 ? "" : word_at(setting->words, i + 1).len ? ", " : " or ";
		size_t used = strlen(expected);
		(void)snprintf(expected + used, sizeof expected - used, "%s%.*s", separator, (int)word.len, (const char *)word.data);
	}
	return cli_usage(cli, "--%s %.60s: expected %s", setting->option, given, expected);
}

int rate_option_parse(struct cli *cli, const char *option, int64_t *count, int64_t *period_ms)
{
	const char *given = args_text(&cli->args, option);
	char why[UNITS_WHY];
	*count = *period_ms = -1;
	return !given || rate_parse(given, count, period_ms, why) ? CLI_OK : cli_usage(cli, "--%s %.60s: %s", option, given, why);
}

int queue_settings_parse(struct cli *cli, struct queue_settings *out)
{
	int64_t values[QUEUE_SETTINGS_COUNT];
	for (size_t i = 0; i < COUNT_OF(table); i += table[i].rate ? 2 : 1) {
		int code = CLI_OK;
		if (table[i].rate)
			code = rate_option_parse(cli, table[i].option, &values[i], &values[i + 1]);
		else if (!args_given(&cli->args, table[i].option))
			values[i] = -1;
		else if (table[i].words)
			code = parse_word(cli, &table[i], &values[i]);
		else
			values[i] = (int64_t)MIN_OF(args_number(&cli->args, table[i].option), (uint64_t)INT64_MAX);
		if (code != CLI_OK)
			return code;
	}
	memcpy(out, values, sizeof values);
	return CLI_OK;
}
