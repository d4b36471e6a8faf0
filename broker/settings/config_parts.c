/* broker/settings/config_parts.c: see config_parts.h. */
#include "config_parts.h"

#include "broker/cluster/conflict.h"

struct tasks_config tasks_config_of(const struct config *c)
{
	return (struct tasks_config){
		.queues_max = (uint32_t)c->queues_max,
		.producers_max = (uint32_t)c->producers_max,
		.keys_max = (uint32_t)c->keys_max,
		.recent_max = (uint32_t)c->recent_max,
		.retained_max = (uint32_t)c->retained_max,
		.producer_idle_ms = c->producer_idle_ms,
		.key_window_ms = c->key_window_ms,
		.cancel_grace_ms = c->cancel_grace_ms,
		.memory_budget = c->container.memory_bytes ? config_memory_budget(c) : 0,
		.auto_create = c->auto_create != 0,
		.defaults = {
			.length_max = (int64_t)c->queue_length_max,
			.max_attempts = (int64_t)c->queue_max_attempts,
			.lease_ms = (int64_t)c->queue_lease_ms,
			.backoff_min_ms = (int64_t)c->queue_backoff_min_ms,
			.backoff_max_ms = (int64_t)c->queue_backoff_max_ms,
			.expires_ms = (int64_t)c->queue_expires_ms,
			.retention_ms = (int64_t)c->queue_retention_ms,
		},
	};
}

struct shard_config shard_config_of(const struct config *c)
{
	const uint64_t kill_bytes = c->container.memory_kill_bytes;
	return (struct shard_config){
		.node = c->node,
		.broker = "hillockd " HILLOCK_VERSION,
		.listen = (const char *const *)c->listen,
		.listen_count = c->listen_count,
		.metrics_queues = (uint32_t)c->metrics_queues,
		.conns_max = (uint32_t)c->conns_max,
		.sessions_max = (uint32_t)c->sessions_max,
		.memory_max = c->buffers_max_bytes,
		.memory_cap = c->memory_cap_bytes,
		.memory_base = config_memory_base(c),
		.memory_limit = c->container.memory_bytes,
		.open_memory_max = c->memory_cap_bytes > kill_bytes ? 0 : kill_bytes - kill_bytes / 16,
		.out_buffer_soft = c->conn_out_soft_bytes,
		.out_buffer_max = c->conn_out_max_bytes,
		.principal_sessions_max = (uint32_t)c->principal_sessions_max,
		.principal_entries_max = (uint32_t)c->principal_entries_max,
		.principal_subscriptions_max = (uint32_t)c->principal_subscriptions_max,
		.principal_bytes_rate = c->principal_bytes_rate,
		.principal_frames_rate = c->principal_frames_rate,
		.principal_queue_tasks_max = c->principal_queue_tasks_max,
		.principal_queue_permille = c->principal_queue_permille,
		.principal_stored_bytes_max = c->principal_stored_bytes_max,
		.handshakes_max = (uint32_t)c->handshakes_max,
		.address_conns_max = (uint32_t)c->address_conns_max,
		.address_rate = (uint32_t)c->address_rate,
		.address_burst = (uint32_t)c->address_burst,
		.login_failures_max = (uint32_t)c->login_failures_max,
		.login_penalty_max_ms = (uint32_t)c->login_penalty_max_ms,
		.frame_ms = (uint32_t)c->frame_timeout_ms,
		.heartbeat_ms = (uint32_t)(c->cluster_count > 0 ? MIN_OF(c->heartbeat_ms, 2 * c->cluster_election_ms) : c->heartbeat_ms),
		.patience_ms = 3 * (uint32_t)c->heartbeat_ms,
		.grace_ms = (uint32_t)c->session_grace_ms,
		.lease_ms = (uint32_t)MIN_OF(c->queue_lease_ms, UINT32_MAX),
		.payload_max = (uint32_t)c->payload_max_bytes,
		.frame_payload_max = (uint32_t)c->frame_payload_max_bytes,
		.producer_window = (uint32_t)c->producer_window,
		.watches_max = (uint32_t)c->watches_max,
		.stop_ms = (uint32_t)c->stop_timeout_ms,
		.open = c->open != 0,
		.admin_token = c->admin_token[0] ? c->admin_token : NULL,
		.access_token_ms = c->access_token_ms,
		.segment_bytes = c->segment_bytes,
		.cache_bytes = c->cache_bytes,
		.scrub_rate = c->scrub_rate,
		.batch_bytes = (uint32_t)c->batch_bytes,
		.reserve_segments = (uint32_t)c->reserve_segments,
		.blob_above = (uint32_t)c->blob_threshold_bytes,
		.blob_max = c->blob_max_bytes,
		.blob_store_max = c->blob_store_max_bytes,
		.blob_principal_max = c->blob_principal_max_bytes,
		.blob_memory = c->blob_memory_bytes,
		.blob_grace_ms = c->blob_grace_ms,
		.blob_uploads = (uint32_t)c->blob_uploads,
		.blob_session_uploads = (uint32_t)c->blob_session_uploads,
		.tasks = tasks_config_of(c),
	};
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

/* Those that say where the data is. cluster_election is compared in HELLO. Of all others the leader's value applies, or each node's own. */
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
	return k;
}
