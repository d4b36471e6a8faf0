/* tools/cmd/queue/queue_settings.h: the table of queue settings (wire/base/queue_settings.h) as options, columns and JSON of the
 * command. */
#pragma once

#include "tools/cmd/cli.h"
#include "wire/base/queue_settings.h"

/* For each kind of setting: the kind of its option, and what the help calls the value. */
#define SETTING_OPTION_COUNT(values) OPTION_COUNT, 0, "N"
#define SETTING_OPTION_SIZE(values) OPTION_COUNT, 0, "BYTES"
#define SETTING_OPTION_DURATION(values) OPTION_DURATION, 0, "D"
#define SETTING_OPTION_CHOICE(values) OPTION_TEXT, 0, values
#define SETTING_OPTION_RATE(values) OPTION_TEXT, 0, "N/PERIOD"
#define SETTING_COLUMN_RATE COLUMN_RATE
#define SETTING_COLUMN_PERIOD COLUMN_DURATION
#define SETTING_COLUMN_COUNT COLUMN_NUMBER
#define SETTING_COLUMN_SIZE COLUMN_NUMBER
#define SETTING_COLUMN_DURATION COLUMN_DURATION
#define SETTING_COLUMN_CHOICE COLUMN_TEXT

/* QUEUE_SETTINGS(SETTING_COLUMN) gives rows of struct column, and QUEUE_SETTINGS(SETTING_OPTION) rows of struct option. */
#define SETTING_COLUMN(name, initial, kind, wire, min, max, option, key, title, ...) \
	QUEUE_SETTING_OWN_##kind({ "settings." #name, title, SETTING_COLUMN_##kind },)
#define SETTING_IS_TEXT(kind) (SETTING_COLUMN_##kind == COLUMN_TEXT || SETTING_COLUMN_##kind == COLUMN_RATE)
#define SETTING_OPTION(name, initial, kind, wire, min, max, option, key, title, values, help) \
	QUEUE_SETTING_OWN_##kind({ option, SETTING_OPTION_##kind(values), NULL, min, (max) == INT64_MAX || SETTING_IS_TEXT(kind) ? 0 : (max), \
				   sizeof(values) == 1 || SETTING_COLUMN_##kind == COLUMN_TEXT ? (help) : help ". 0: " values },)

/* The "settings" object of a queue. */
json_t *queue_settings_json(const struct queue_settings *settings);
/* Reads the options. A setting that was not given is -1. Returns an exit code, after a message if it is not CLI_OK. */
int queue_settings_parse(struct cli *cli, struct queue_settings *out) MUST_CHECK;
/* The same for one option of the form N/PERIOD. */
int rate_option_parse(struct cli *cli, const char *option, int64_t *count, int64_t *period_ms) MUST_CHECK;
