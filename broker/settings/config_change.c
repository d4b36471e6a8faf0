/* broker/settings/config_change.c: settings that were read again: what a running broker takes over, and what waits for its next start.
 *
 * 1. Taken over is what shard_set_limits knows, and log_level; everything else is as of the start, also certificates' paths. */
#include "config_table.h"

static const char *const live[] = {
	"log_level", "access_token", "principal_sessions_max", "principal_entries_max", "principal_subscriptions_max", "principal_bytes_rate",
	"principal_frames_rate", "principal_queue_tasks_max", "principal_queue_permille", "principal_stored_bytes_max", "handshakes_max",
	"address_conns_max", "address_rate", "address_burst", "login_failures_max", "login_penalty_max", "frame_timeout", "conn_out_soft",
	"conn_out_max", "buffers_max", "auto_create", "queue_length_max", "queue_max_attempts", "queue_lease", "queue_backoff_min",
	"queue_backoff_max", "queue_expires", "queue_retention", "blob_store_max", "blob_principal_max", "blob_grace", "blob_uploads",
	"blob_session_uploads", "stop_timeout", "metrics_queues",
};

static bool same_list(struct config *a, struct config *b, const struct config_key *k)
{
	bool same = *config_count(a, k) == *config_count(b, k);
	for (uint32_t i = 0; same && i < *config_count(a, k); i++)
		same = strcmp(config_string(a, k)[i], config_string(b, k)[i]) == 0;
	return same;
}

static bool is_live(const struct config_key *k)
{
	for (size_t i = 0; i < COUNT_OF(live); i++)
		if (strcmp(live[i], k->name) == 0)
			return true;
	return false;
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
		if (same)
			continue;
		if (is_live(k)) {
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
