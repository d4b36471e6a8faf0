/* broker/settings/config_value.c: the text forms of config values.
 *
 * Numbers are written as everywhere: wire/base/units.h.
 *
 * Invariants: parse(format(v)) == v for every v; a value that does not fit in 64 bits is refused, never wrapped. */
#include "config_value.h"

#include "wire/base/units.h"
#include "log_level.h"

#include <strings.h>

const char *const note_level_names[NOTE_LEVELS + 1] = { "error", "warn", "info", "debug", NULL };

static const char *const truths[] = { "false", "true", NULL };
static const char *const other_truths[] = { "no", "yes", "off", "on", "0", "1" };
static const char *const verify_names[] = { "none", "optional", "required", NULL }; /* enum tls_verify */
static const char *const blobs_names[] = { "local", "s3", "none", NULL };           /* enum config_blobs */
static const char *const io_names[] = { "auto", "io_uring", "epoll", NULL };        /* enum io_backend */
static const char *const log_format_names[] = { "text", "json", NULL };
static const char *const sizing_names[] = { "fixed", "auto", NULL };
static const char *const style_names[] = { "path", "host", NULL };

static enum unit_kind unit_of(enum config_type type)
{
	return type == CONFIG_SIZE ? UNIT_SIZE : type == CONFIG_MS ? UNIT_MS : type == CONFIG_US ? UNIT_US : UNIT_COUNT;
}

/* Those of a type that is one of a few words; NULL: it is a number. */
static const char *const *words_of(enum config_type type)
{
	switch (type) {
	case CONFIG_BOOL: return truths;
	case CONFIG_LEVEL: return note_level_names;
	case CONFIG_LOG_FORMAT: return log_format_names;
	case CONFIG_SIZING: return sizing_names;
	case CONFIG_VERIFY: return verify_names;
	case CONFIG_BLOBS: return blobs_names;
	case CONFIG_IO: return io_names;
	case CONFIG_STYLE: return style_names;
	case CONFIG_INT:
	case CONFIG_INT_OR_AUTO:
	case CONFIG_SIZE:
	case CONFIG_MS:
	case CONFIG_US:
	case CONFIG_STRING:
	case CONFIG_LIST: break;
	}
	return NULL;
}

enum err config_value_parse(enum config_type type, const char *from, uint64_t *out, char text[256])
{
	const char *const *words = words_of(type);
	char why[UNITS_WHY];
	if (type == CONFIG_INT_OR_AUTO) {
		*out = CONFIG_AUTO;
		if (strcasecmp(from, "auto") == 0 || (units_parse(UNIT_COUNT, from, out, why) && *out != CONFIG_AUTO))
			return ERR_OK;
		(void)snprintf(text, 256, "'%.80s' is not a whole number or auto", from);
		return ERR_INVALID_INPUT;
	}
	if (!words) {
		bool good = units_parse(unit_of(type), from, out, why);
		if (!good)
			(void)snprintf(text, 256, "'%.80s': %s", from, why);
		return good ? ERR_OK : ERR_INVALID_INPUT;
	}
	for (size_t i = 0; type == CONFIG_BOOL && i < COUNT_OF(other_truths); i++)
		from = strcasecmp(from, other_truths[i]) == 0 ? truths[i % 2] : from;
	int used = snprintf(text, 256, "'%.100s' is not ", from);
	for (uint64_t index = 0; words[index]; index++) {
		if (strcasecmp(from, words[index]) == 0) {
			*out = index;
			return ERR_OK;
		}
		used += snprintf(text + used, 256 - (size_t)used, "%s%s", !index ? "" : words[index + 1] ? ", " : " or ", words[index]);
	}
	return ERR_INVALID_INPUT;
}

void config_value_format(enum config_type type, uint64_t value, char out[32])
{
	const char *const *words = words_of(type);
	if (words) {
		for (uint64_t i = 0; i <= value; i++)
			ENSURE(words[i] != NULL);
		(void)snprintf(out, 32, "%s", words[value]);
		return;
	}
	if (type == CONFIG_INT_OR_AUTO && value == CONFIG_AUTO)
		(void)snprintf(out, 32, "auto");
	else
		units_format(unit_of(type), value, out);
}
