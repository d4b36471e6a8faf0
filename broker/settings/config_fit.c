/* broker/settings/config_fit.c: derives defaults from the memory, the container's CPU quota, memory_cap, the data volume and
 * the election timeout.
 *
 * 1. A value that the operator has set is never changed here. If it cannot fit, there is a warning.
 * 2. Defaults stay within the bounds and relations of their settings. So what config_print writes can be read back.
 * 3. Nothing that is derived here is compared between the nodes of a cluster.
 * 4. Sizes grow only with size = auto. What a smaller size means for an existing store is decided in broker/tasks/rules.c.
 *
 * memory_cap is half of the limit. The other half is for pages that are copied while a checkpoint is forked, for the kernel, for other
 * processes in the container, and for tasks that grow after they were accepted. */
#include "broker/links/address.h"
#include "broker/session/defaults.h"
#include "broker/session/feature.h"
#include "config_table.h"
#include "storage/io/io_os.h"
#include "wire/base/local_address.h"

#define BATCH_LEAST ((uint64_t)LIMIT_PAYLOAD_BYTES + LIMIT_META_BYTES) /* holds the largest payload */

/* Each default is at most the budget divided by `divisor`. */
struct share { const char *name; uint64_t divisor; };

static const struct share buffers[] = {
	{ "cache_size", 8 }, { "buffers_max", 3 }, { "tls_memory_max", 4 }, { "blob_memory", 16 },
};
/* What stays for hours after its task is done must not be able to fill the cap alone. With its part of a checkpoint, a result takes
 * 320 bytes, a key 80, a producer 200 and a recent task 80. A connection takes 3 KiB here, and more than that in the kernel. */
static const struct share counts[] = {
	{ "retained_max", 1024 }, { "keys_max", 512 }, { "producers_max", 2048 }, { "recent_max", 4096 }, { "watches_max", 512 },
	{ "conns_max", 32 * KIB }, { "groups_max", 4096 },
};
/* With size = auto these replace the rows above, and also raise the default. recent_max does not grow: its table is allocated in advance,
 * and some requests read all of it in one turn. */
static const struct share automatic_counts[] = {
	{ "retained_max", 1024 }, { "keys_max", 256 }, { "producers_max", 2048 }, { "watches_max", 512 }, { "groups_max", 4096 },
};

bool config_is_set(const struct config *c, const char *name)
{
	return c->lines[config_key_find(name) - config_keys] != 0;
}

bool config_is_automatic(const struct config *c, const char *name)
{
	return c->size_auto && !config_is_set(c, name);
}

static void derive(struct config *c, const char *name, uint64_t value, enum config_fit why)
{
	const struct config_key *k = config_key_find(name);
	*config_number(c, k) = value;
	c->fitted[k - config_keys] = (uint8_t)why;
}

static void shrink(struct config *c, const char *name, uint64_t most, enum config_fit why)
{
	const struct config_key *k = config_key_find(name);
	most = MAX_OF(k->type == CONFIG_SIZE ? most / MIB * MIB : most, k->min);
	if (!config_is_set(c, name) && most < *config_number(c, k))
		derive(c, name, most, why);
}

static void grow(struct config *c, const char *name, uint64_t least, enum config_fit why)
{
	const struct config_key *k = config_key_find(name);
	least = MIN_OF(k->type == CONFIG_SIZE ? least / MIB * MIB : least, k->max);
	if (config_is_automatic(c, name) && least > *config_number(c, k))
		derive(c, name, least, why);
}

/* The memory that the defaults follow; 0 = none. The machine's is rounded, because it differs a little between equal machines. */
static uint64_t memory_limit(const struct config *c)
{
	const uint64_t container = c->container.memory_bytes, machine = c->machine_bytes / (64 * MIB) * (64 * MIB);
	const bool has_cap = config_is_set(c, "memory_cap") && c->memory_cap_bytes > 0;
	return c->size_auto && !has_cap && machine > 0 && (container == 0 || machine < container) ? machine : container;
}

static uint64_t power_of_two_below(uint64_t value)
{
	return value ? 1ull << (63 - __builtin_clzll(value)) : 0;
}

static const char *size_text(uint64_t bytes, char out[32])
{
	config_value_format(CONFIG_SIZE, bytes, out);
	return out;
}

uint64_t config_memory_budget(const struct config *c)
{
	uint64_t half = memory_limit(c) ? MAX_OF(memory_limit(c) / 2 / MIB, 1u) * MIB : 0;
	return half && c->memory_cap_bytes ? MIN_OF(half, c->memory_cap_bytes) : MAX_OF(half, c->memory_cap_bytes);
}

uint64_t config_memory_base(const struct config *c)
{
	uint64_t code = c->memory_cap_bytes ? MIN_OF(MAX_OF(c->memory_cap_bytes / 8, 6 * MIB), 16 * MIB) : 16 * MIB;
	return c->recv_buffers * c->recv_buffer_bytes + 2 * c->batch_bytes + code;
}

uint32_t config_io_threads(const struct config *c)
{
	enum { AUTO_MAX = 8 };
	const uint64_t quota = c->container.cpu_permille, budget = config_memory_budget(c);
	const uint64_t cores = quota ? MIN_OF(quota / 1000, (uint64_t)c->container.cpus) : c->container.cpus;
	if (c->io_threads != CONFIG_AUTO)
		return (uint32_t)c->io_threads;
	uint64_t count = cores > 2 ? MIN_OF(cores - 1, (uint64_t)AUTO_MAX) : 0;
	if (budget > 0)
		count = c->recv_buffers * c->recv_buffer_bytes > budget / 8 ? 0 : MIN_OF(count, budget / (128 * MIB));
	if (c->tls_cert[0]) /* wolfSSL keeps tables of elliptic curves for each thread */
		count = MIN_OF(count, c->tls_memory_max_bytes / (32 * MIB));
	return (uint32_t)count;
}

uint64_t config_io_threads_memory(const struct config *c)
{
	const uint64_t count = config_io_threads(c);
	return count > 0 ? c->recv_buffers * c->recv_buffer_bytes + count * IO_THREAD_BYTES : 0;
}

/* Left to itself the kernel buffers megabytes for each slow reader. Above this limit that is less harm than a small window. */
uint32_t config_socket_bytes(const struct config *c)
{
	return c->container.memory_bytes < GIB ? (uint32_t)(c->container.memory_bytes / 1024) : 0;
}

/* A listener without TLS on the network has clients too, and they must not be held to the number that TLS allows. */
static bool clients_use_tls(const struct config *c)
{
	bool has_tls = false, has_plain = false;
	for (uint32_t i = 0; i < c->listen_count; i++) {
		has_tls = has_tls || url_is_tls(c->listen[i]);
		has_plain = has_plain || (strncmp(c->listen[i], "tcp://", 6) == 0 && !url_is_local(c->listen[i]));
	}
	return has_tls && !has_plain;
}

/* How many sessions tls_memory_max admits. One takes 55 KB, or 65 KB with RSA keys and a client certificate. */
static uint64_t tls_sessions(const struct config *c)
{
	const uint64_t session_bytes = 72 * KIB, thread_bytes = 4 * MIB; /* for tables of elliptic curves */
	const uint64_t for_handshakes = c->tls_memory_max_bytes - c->tls_memory_max_bytes / 8;
	const uint64_t tables = (config_io_threads(c) + 1) * thread_bytes;
	return (for_handshakes - MIN_OF(for_handshakes, tables)) / session_bytes;
}

/* The other limits on connections follow conns_max, in the proportions of their defaults. */
static void fit_connections(struct config *c, uint64_t budget, enum config_fit why)
{
	/* Half of the descriptors are left for files and other listeners. */
	const uint64_t sessions = config_is_set(c, "sessions_max") ? c->sessions_max : UINT64_MAX;
	grow(c, "conns_max", MIN_OF(MIN_OF(budget / (32 * KIB), c->files_max / 2), sessions), why);
	if (c->tls_cert[0])
		grow(c, "tls_memory_max", budget / 2, why);
	if (clients_use_tls(c)) /* a client of a follower counts at the leader too, but takes no TLS memory there */
		shrink(c, "conns_max", tls_sessions(c) * MAX_OF(c->cluster_count, 1u), why);

	grow(c, "sessions_max", 2 * c->conns_max, why);
	shrink(c, "sessions_max", 2 * c->conns_max, why);
	grow(c, "address_conns_max", c->conns_max, why);    /* a load balancer gives all clients one address */
	shrink(c, "handshakes_max", c->conns_max / 2, why); /* or stalled handshakes could take every connection */
}

static void fit_automatic(struct config *c, uint64_t budget, enum config_fit why)
{
	for (const struct share *s = automatic_counts; s < automatic_counts + COUNT_OF(automatic_counts); s++) {
		shrink(c, s->name, budget / s->divisor, why);
		grow(c, s->name, budget / s->divisor, why);
	}
	fit_connections(c, budget, why);
}

static void fit_memory(struct config *c)
{
	const uint64_t budget = config_memory_budget(c);
	const enum config_fit source = memory_limit(c) == c->container.memory_bytes ? FIT_MEMORY : FIT_MACHINE;
	const enum config_fit why = budget == c->memory_cap_bytes ? FIT_CAP : source;
	if (budget == 0)
		return;
	for (size_t i = 0; i < COUNT_OF(buffers); i++)
		shrink(c, buffers[i].name, budget / buffers[i].divisor, why);
	shrink(c, "batch_size", MAX_OF(budget / 32, BATCH_LEAST), why);
	shrink(c, "recv_buffers", power_of_two_below(budget / 32 / c->recv_buffer_bytes), why);
	shrink(c, "conn_out_max", MAX_OF(MAX_OF(budget / 8, 2 * BATCH_LEAST), align_up(c->conn_out_soft_bytes, MIB)), why);
	if (budget < 64 * MIB) /* its usual table takes 5 MiB */
		shrink(c, "recent_max", budget / 4096, why);
	if (c->container.memory_bytes == 0 && !c->size_auto) {
		shrink(c, "keys_max", MAX_OF(budget / 512, 1000000u), why); /* never below the default of version 0.2.0 */
		return;
	}
	for (size_t i = 0; i < COUNT_OF(counts); i++)
		shrink(c, counts[i].name, budget / counts[i].divisor, why);
	shrink(c, "sessions_max", 2 * c->conns_max, why);
	if (c->size_auto)
		fit_automatic(c, budget, why);
	if (config_is_set(c, "memory_cap"))
		return;
	derive(c, "memory_cap", MIN_OF(budget, 1024 * GIB), source);
	while (c->memory_cap_bytes < 2 * config_memory_base(c)) /* a tiny limit, or large buffers that were set: config_warn_unfit */
		c->memory_cap_bytes = align_up(2 * config_memory_base(c), MIB);
}

/* The log keeps up to five segments free or allocated ahead: a tenth of the volume at most. */
static void fit_volume(struct config *c)
{
	if (c->volume_bytes == 0)
		return;
	uint64_t least = config_is_set(c, "batch_size") ? align_up(2 * c->batch_bytes, MIB) : 2 * BATCH_LEAST;
	shrink(c, "segment_size", MAX_OF(power_of_two_below(c->volume_bytes / 48), least), FIT_VOLUME);
	if (!config_is_set(c, "segment_size"))
		shrink(c, "batch_size", c->segment_bytes / 2, FIT_VOLUME);
	if (c->cluster_count > 0)
		shrink(c, "cluster_keep", c->volume_bytes / 4, FIT_VOLUME);
	if (c->cluster_count > 0)
		grow(c, "cluster_keep", c->volume_bytes / 16, FIT_VOLUME);
	/* The part of the history's index that cannot be freed takes a byte for each 2 KiB, so at most a sixteenth of the budget. */
	const uint64_t budget = config_memory_budget(c);
	grow(c, "history_max", MIN_OF(c->volume_bytes / 4, budget ? 128 * budget : UINT64_MAX), FIT_VOLUME);
}

uint64_t config_client_heartbeat_ms(const struct config *c)
{
	return c->cluster_count > 0 ? MIN_OF(c->heartbeat_ms, 2 * c->cluster_election_ms) : c->heartbeat_ms;
}

/* Workers leave a frozen leader only after three heartbeats, and the next leader must still be waiting for them when they arrive. */
static uint64_t frozen_leader_ms(const struct config *c)
{
	return c->cluster_count > 0 ? 3 * config_client_heartbeat_ms(c) : 0;
}

static void fit_claim_wait(struct config *c)
{
	enum { RECONNECT_MS = 3000 };
	const uint64_t needed_ms = MIN_OF(frozen_leader_ms(c) + RECONNECT_MS, config_key_find("claim_wait")->max);
	if (!config_is_set(c, "claim_wait") && needed_ms > c->claim_wait_ms)
		derive(c, "claim_wait", needed_ms, FIT_ELECTION);
}

void config_fit(struct config *c)
{
	fit_volume(c);
	fit_memory(c);
	fit_claim_wait(c);
	if (c->container.cpu_permille > 0 && c->container.cpu_permille < 1000) /* polling would use up the quota */
		shrink(c, "spin", 0, FIT_CPU);
}

static void warn_of_claim_wait(struct config *c)
{
	if (c->claim_wait_ms > 0 && c->claim_wait_ms <= frozen_leader_ms(c))
		config_warn(c, "claim_wait ends before workers leave a frozen leader, which takes them %llu ms, so their tasks can run twice; "
			    "remove the setting to derive it from cluster_election", (unsigned long long)frozen_leader_ms(c));
}

void config_warn_unfit(struct config *c)
{
	warn_of_claim_wait(c);

	char limit_text[32], text[32];
	const uint64_t limit = c->container.memory_bytes, cap = c->memory_cap_bytes;
	if (limit == 0)
		return;
	(void)size_text(limit, limit_text);
	if (cap == 0)
		config_warn(c, "memory_cap = 0 turns the cap off, so the broker can be killed at the container's memory limit of %s; remove the "
			    "setting to derive a cap from the limit", limit_text);
	else if (cap > limit - limit / 4)
		config_warn(c, "memory_cap = %s does not fit the container's memory limit of %s, so the broker can be killed; %s",
			    size_text(cap, text), limit_text,
			    config_is_set(c, "memory_cap") ? "half of the limit is safe" : "raise the limit, or lower batch_size and recv_buffers");
	for (size_t i = 0; i < COUNT_OF(buffers); i++) {
		uint64_t bytes = *config_number(c, config_key_find(buffers[i].name));
		if (config_is_set(c, buffers[i].name) && bytes > limit / 2)
			config_warn(c, "%s = %s does not fit the container's memory limit of %s; remove the setting to derive it from the limit",
				    buffers[i].name, size_text(bytes, text), limit_text);
	}
}

void config_fit_reason(const struct config *c, enum config_fit why, char out[CONFIG_FIT_TEXT])
{
	char size[32];
	if (why == FIT_CPU)
		(void)snprintf(out, CONFIG_FIT_TEXT, "the container's CPU quota of %g", (double)c->container.cpu_permille / 1000);
	else if (why == FIT_ELECTION)
		(void)snprintf(out, CONFIG_FIT_TEXT, "cluster_election and heartbeat");
	else if (why == FIT_VOLUME)
		(void)snprintf(out, CONFIG_FIT_TEXT, "the data volume of %s", size_text(c->volume_bytes / MIB * MIB, size));
	else if (why == FIT_MACHINE)
		(void)snprintf(out, CONFIG_FIT_TEXT, "the machine's memory of %s", size_text(memory_limit(c), size));
	else if (why == FIT_CAP)
		(void)snprintf(out, CONFIG_FIT_TEXT, "memory_cap = %s", size_text(c->memory_cap_bytes, size));
	else
		(void)snprintf(out, CONFIG_FIT_TEXT, "the container's memory limit of %s", size_text(c->container.memory_bytes, size));
}

bool config_fit_summary(struct config *c, enum config_fit why, char out[CONFIG_TEXT])
{
	char reason[CONFIG_FIT_TEXT], value[32];
	config_fit_reason(c, why, reason);
	const int head = snprintf(out, CONFIG_TEXT, "derived from %s:", reason);
	int len = head;
	for (uint32_t i = 0; i < config_key_count && len < CONFIG_TEXT; i++) {
		if (c->fitted[i] != why)
			continue;
		config_value_format(config_keys[i].type, *config_number(c, &config_keys[i]), value);
		len += snprintf(out + len, (size_t)(CONFIG_TEXT - len), " %s=%s", config_keys[i].name, value);
	}
	return len > head;
}
