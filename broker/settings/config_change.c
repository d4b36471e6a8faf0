/* broker/settings/config_change.c: settings that were read again: what a running broker takes over, and what waits for its next start.
 *
 * 1. Only the rows of settings.def that are marked RELOAD change. All others keep their value, including the paths of certificates. */
#include "config_table.h"

static bool same_list(struct config *a, struct config *b, const struct config_key *k)
{
	bool same = *config_count(a, k) == *config_count(b, k);
	for (uint32_t i = 0; same && i < *config_count(a, k); i++)
		same = strcmp(config_string(a, k)[i], config_string(b, k)[i]) == 0;
	return same;
}

uint32_t config_change(struct config *now, struct config *next, char waits[CONFIG_TEXT])
{
	uint32_t taken = 0;
	size_t used = 0;
	waits[0] = '\0';
	for (uint32_t i = 0; i < config_key_count; i++) {
		const struct config_key *k = &config_keys[i];
		bool same = k->type == CONFIG_LIST  ? same_list(now, next, k) :
			    config_is_number(k) ? *config_number(now, k) == *config_number(next, k) :
						  strcmp(*config_string(now, k), *config_string(next, k)) == 0;
		/* An automatic key_window has the value of the default here, although the store may have another. */
		if (same && (i != CONFIG_KEY_key_window || config_is_automatic(now, k->name) == config_is_automatic(next, k->name)))
			continue;
		if (k->reloads) {
			*config_number(now, k) = *config_number(next, k);
			taken++;
		} else if (used + strlen(k->name) + sizeof ", ..." < CONFIG_TEXT / 2) {
			used += (size_t)snprintf(waits + used, CONFIG_TEXT - used, "%s%s", used > 0 ? ", " : "", k->name);
		} else if (waits[used - 1] != '.') {
			used += (size_t)snprintf(waits + used, CONFIG_TEXT - used, ", ...");
		}
	}
	return taken;
}
