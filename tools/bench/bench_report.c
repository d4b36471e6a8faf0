/* tools/bench/bench_report.c: see bench_report.h. */
#include "bench_report.h"

#include <math.h>

enum { FIELDS_MAX = 48, TEXT_BYTES = 64 };

/* The fields that describe a run's load. Two runs that differ in one of them have not measured the same thing. */
static const char *const settings[] = {
	"producers", "workers", "subscribers", "size", "file_payloads", "window", "prefetch", "rate", "retention_ms", "result_size",
	"keys", "blob_threshold", "lanes", "flow_keys", "entries", "durable", "acks",
};

/* How the key of a field, and its title, name a unit of time. */
static const struct time_unit {
	const char *in_key, *in_title, *new_title;
	double us;
} time_units[] = {
	{ "_us.", " us", "", 1 },
	{ "pause_ms", " ms", "", 1000 },
	{ "cpu_s_per_million", " s per million", " for each", 1 },
	{ "cpu_us_per_event", " us per event", " for each", 1 },
};

static const struct time_unit *time_unit_of(const char *key)
{
	for (size_t i = 0; i < COUNT_OF(time_units); i++)
		if (strstr(key, time_units[i].in_key))
			return &time_units[i];
	return NULL;
}

/* A key has at most one dot, as in "confirm_us.p50". */
static json_t *value_at(const json_t *object, const char *key)
{
	const char *dot = strchr(key, '.');
	return dot ? json_object_get(json_object_getn(object, key, (size_t)(dot - key)), dot + 1) : json_object_get(object, key);
}

/* ---- times for people ---- */

/* With three digits, as in 850 µs, 4.83 ms or 12.0 s. */
static json_t *time_text(double us)
{
	const char *unit = us < 999.5 ? "µs" : us < 999500 ? "ms" : "s";
	const double number = us < 999.5 ? us : us < 999500 ? us / 1e3 : us / 1e6;
	return json_sprintf("%.*f %s", number < 9.995 ? 2 : number < 99.95 ? 1 : 0, number, unit);
}

static void title_without_unit(const char *title, const struct time_unit *unit, char out[TEXT_BYTES])
{
	const size_t len = strlen(title), unit_len = strlen(unit->in_title);
	const bool names_unit = len >= unit_len && strcmp(title + len - unit_len, unit->in_title) == 0;
	(void)snprintf(out, TEXT_BYTES, "%.*s%s", (int)(names_unit ? len - unit_len : len), title, names_unit ? unit->new_title : "");
}

/* ---- comparing ---- */

int bench_saved_read(struct cli *cli, const char *count_key, json_t **saved)
{
	const char *file = args_text(&cli->args, "compare");
	json_error_t error;
	*saved = file ? json_load_file(file, 0, &error) : NULL;
	if (!file || json_is_integer(json_object_get(*saved, count_key)))
		return CLI_OK;

	char cause[sizeof error.text];
	if (*saved)
		(void)snprintf(cause, sizeof cause, "it has no field \"%s\"", count_key);
	else
		(void)snprintf(cause, sizeof cause, "%s", error.text);
	json_decref(*saved);
	*saved = NULL;
	return cli_usage(cli, "--compare %.200s: %s; save a run with hillock bench %s -o json > FILE", file, cause, cli->command->verb);
}

/* A rate or a time that both runs have measured. */
static bool is_comparable(const char *key, const json_t *result, const json_t *saved)
{
	const bool is_figure = time_unit_of(key) || strstr(key, "_per_s");
	return is_figure && json_is_number(value_at(result, key)) && json_number_value(value_at(saved, key)) > 0;
}

static double change_percent(const char *key, const json_t *result, const json_t *saved)
{
	const double before = json_number_value(value_at(saved, key));
	return round((json_number_value(value_at(result, key)) - before) / before * 1000) / 10;
}

static json_t *comparison(const struct column *fields, uint32_t count, const json_t *result, const json_t *saved)
{
	json_t *figures = json_object(), *differing = json_array();
	for (uint32_t i = 0; i < count; i++) {
		const char *key = fields[i].key;
		if (is_comparable(key, result, saved))
			cli_set(figures, key,
				json_pack("{sOso*}", "saved", value_at(saved, key), "change_percent", json_real(change_percent(key, result, saved))));
	}

	for (size_t i = 0; i < COUNT_OF(settings); i++) {
		const json_t *now = json_object_get(result, settings[i]), *before = json_object_get(saved, settings[i]);
		if ((now || before) && !json_equal(now, before))
			ENSURE(json_array_append_new(differing, json_string(settings[i])) == 0);
	}
	return json_pack("{soso}", "figures", figures, "different_settings", differing);
}

/* ---- printing ---- */

static json_t *figure_text(const json_t *value, const struct time_unit *unit)
{
	if (unit)
		return time_text(json_number_value(value) * unit->us);
	return json_sprintf(json_is_integer(value) ? "%.0f" : "%.2f", json_number_value(value));
}

/* `unit` NULL: the number is printed as it is. */
static json_t *cell_of(const char *key, const struct time_unit *unit, const json_t *result, const json_t *saved)
{
	json_t *value = value_at(result, key);
	if (!json_is_number(value))
		return json_incref(value);
	if (!is_comparable(key, result, saved))
		return unit ? figure_text(value, unit) : json_incref(value);

	json_t *now = figure_text(value, unit), *before = figure_text(value_at(saved, key), unit);
	const int padding = 10 + (strstr(json_string_value(now), "µ") != NULL); /* it takes two bytes */
	json_t *cell = json_sprintf("%-*s  %+7.1f%%  was %s", padding, json_string_value(now), change_percent(key, result, saved),
				    json_string_value(before));
	json_decref(now);
	json_decref(before);
	return cell;
}

/* Makes a flat object of cells, whose keys are the numbers of the fields. */
static void print_table(struct cli *cli, const struct column *fields, uint32_t count, const json_t *result, const json_t *saved)
{
	struct { char key[TEXT_BYTES], title[TEXT_BYTES]; } texts[FIELDS_MAX];
	struct column shown[FIELDS_MAX + 1];
	json_t *cells = json_object();
	ENSURE(count <= FIELDS_MAX);

	for (uint32_t i = 0; i < count; i++) {
		const struct time_unit *unit = cli->out.table.room > 0 ? time_unit_of(fields[i].key) : NULL;
		(void)snprintf(texts[i].key, TEXT_BYTES, "%u", i);
		if (unit)
			title_without_unit(fields[i].title, unit, texts[i].title);
		shown[i] = (struct column){ texts[i].key, unit ? texts[i].title : fields[i].title, fields[i].kind };

		json_t *cell = cell_of(fields[i].key, unit, result, saved);
		if (cell)
			cli_set(cells, texts[i].key, cell);
	}

	json_t *differing = value_at(result, "compared.different_settings");
	const bool differs = json_array_size(differing) > 0;
	if (differs)
		cli_set(cells, "differing", json_incref(differing));
	shown[count] = (struct column){ "differing", "the runs differ in", COLUMN_TEXT };
	output_one(&cli->out, shown, count + differs, cells);
}

void bench_report(struct cli *cli, const struct column *fields, uint32_t count, json_t *result, const json_t *saved)
{
	if (saved)
		cli_set(result, "compared", comparison(fields, count, result, saved));

	if (cli->out.format != OUTPUT_TABLE) {
		output_one(&cli->out, fields, count, result);
		return;
	}
	print_table(cli, fields, count, result, saved);
	json_decref(result);
}
