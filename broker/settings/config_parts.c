/* broker/settings/config_parts.c: see config_parts.h. */
#include "config_parts.h"

#include "broker/cluster/conflict.h"
#include "config_table.h"
#include "wire/base/crc32c.h"

struct shard_config shard_config_of(const struct config *c)
{
	const uint64_t kill_bytes = c->container.memory_kill_bytes;
	struct shard_config k = {
		.node = c->node,
		.broker = "hillockd " HILLOCK_VERSION,
		.listen = (const char *const *)c->listen,
		.listen_count = c->listen_count,
		.memory_base = config_memory_base(c) + config_io_threads_memory(c),
		.memory_limit = c->container.memory_bytes,
		.open_memory_max = c->memory_cap_bytes > kill_bytes ? 0 : kill_bytes - kill_bytes / 16,
		.heartbeat_ms = (uint32_t)config_client_heartbeat_ms(c),
		.patience_ms = 3 * (uint32_t)c->heartbeat_ms,
		.lease_ms = (uint32_t)MIN_OF(c->queue_lease_ms, UINT32_MAX),
		.frame_payload_max = (uint32_t)c->frame_payload_max_bytes,
		.cell = c->cell, .cell_owners = c->cell_owners,
		.admin_token = c->admin_token[0] ? c->admin_token : NULL,
		.tasks = {
			.memory_budget = c->container.memory_bytes || c->size_auto ? config_memory_budget(c) : 0,
			.defaults = QUEUE_SETTINGS_BASE,
			.groups_max_set = c->lines[CONFIG_KEY_groups_max] != 0,
			.automatic = {
				.keys_max = config_is_automatic(c, "keys_max"),
				.producers_max = config_is_automatic(c, "producers_max"),
				.retained_max = config_is_automatic(c, "retained_max"),
				.groups_max = config_is_automatic(c, "groups_max"),
				.key_window_ms = config_is_automatic(c, "key_window") ? CONFIG_AUTO_KEY_WINDOW_MS : 0,
			},
		},
	};
#define SHARD(name, field, type, min, max, initial, when, member, refuses, doc) k.member = (__typeof__(k.member))c->field;
#include "settings.def"
	return k;
}

struct tasks_config tasks_config_of(const struct config *c)
{
	return shard_config_of(c).tasks;
}

/* In lower case, and without a final slash or the default port. */
static void plain_endpoint(const char *endpoint, char out[LIMIT_TEXT_BYTES + 1])
{
	size_t len = 0;
	for (; endpoint[len] && len < LIMIT_TEXT_BYTES; len++)
		out[len] = endpoint[len] >= 'A' && endpoint[len] <= 'Z' ? (char)(endpoint[len] - 'A' + 'a') : endpoint[len];
	len -= len > 0 && out[len - 1] == '/';
	out[len] = '\0';
	char *port = strrchr(out, ':');
	if (port && strcmp(port, strncmp(out, "https:", 6) == 0 ? ":443" : ":80") == 0)
		*port = '\0';
}

/* The values are cut and the key is given as a checksum, because the location can fill most of NODE_SETTINGS. */
static void encryption_settings(const struct config *c, char out[NODE_SETTINGS])
{
	char encryption[sizeof "aws:kms:dsse"], key[sizeof "#12345678"] = "";
	(void)snprintf(encryption, sizeof encryption, "%.12s", c->blob_s3_encryption);
	if (c->blob_s3_kms_key[0])
		(void)snprintf(key, sizeof key, "#%08x", crc32c(0, span_str(c->blob_s3_kms_key)));

	conflict_setting(out, NODE_SETTINGS, CONFLICT_ADVISORY "blob_s3_encryption", encryption);
	conflict_setting(out, NODE_SETTINGS, CONFLICT_ADVISORY "blob_s3_kms_key", key);
}

/* Those that say where the data is. Of all others the leader's value applies, or each node's own. */
static void shared_settings(const struct config *c, char out[NODE_SETTINGS])
{
	char endpoint[LIMIT_TEXT_BYTES + 1];
	bool s3 = c->blob_backend == CONFIG_BLOBS_S3;
	conflict_setting(out, NODE_SETTINGS, "blob_backend", s3 ? "s3" : c->blob_backend == CONFIG_BLOBS_LOCAL ? "local" : "none");
	if (!s3)
		return;
	conflict_setting(out, NODE_SETTINGS, "blob_s3_bucket", c->blob_s3_bucket);
	conflict_setting(out, NODE_SETTINGS, "blob_s3_prefix", c->blob_s3_prefix);
	plain_endpoint(c->blob_s3_endpoint, endpoint);
	if (c->blob_s3_endpoint_compare)
		conflict_setting(out, NODE_SETTINGS, "blob_s3_endpoint", endpoint);
	encryption_settings(c, out);
}

struct node_config node_config_of(const struct config *c)
{
	struct node_config k = {
		.name = c->node,
		.release = HILLOCK_VERSION,
		.nodes = (const char *const *)c->cluster,
		.node_count = c->cluster_count,
		.link_listen = c->cluster_listen,
		.listen = (const char *const *)c->listen,
		.listen_count = c->listen_count,
		.advertise = c->cluster_advertise,
		.election_ms = (uint32_t)c->cluster_election_ms,
		.keep_bytes = c->cluster_keep_bytes,
		.plain = c->cluster_plain != 0,
		.redirects = c->cluster_relay == 0,
		.local_blobs = c->blob_backend == CONFIG_BLOBS_LOCAL,
	};
	shared_settings(c, k.settings);

	/* It comes last, because version 0.5.0 reads only 511 bytes. */
	char election[sizeof "4294967295ms"];
	(void)snprintf(election, sizeof election, "%ums", k.election_ms);
	conflict_setting(k.settings, NODE_SETTINGS, CONFLICT_ADVISORY "cluster_election", election);
	return k;
}
