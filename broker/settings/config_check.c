/* broker/settings/config_check.c: what concerns more than one setting.
 *
 * 1. Settings that cannot both hold are an error that names both. A default is no opinion: it gives way to what was set.
 * 2. Settings that the broker could start with, but that would leave something without effect for ever, are changed to what comes nearest,
 *    and a warning says so (config_settle). What started once starts always. */
#include "broker/oidc/spec.h"
#include "broker/session/defaults.h"
#include "broker/session/feature.h"
#include "broker/ownership/cells.h"
#include "aws_endpoint.h"
#include "config_override.h"
#include "storage/blob/blob_s3_built.h"
#include "wire/msg/steps.h"
#include "storage/io/io.h"
#include "wire/base/beacon.h"
#include "wire/base/local_address.h"

#include <stdarg.h>


/* What a record of the log has beside its payload: the head of its tasks, their sizes, its own. */
enum { RECORD_BESIDE = 96 << 10 };

void config_warn(struct config *c, const char *format, ...)
{
	char line[CONFIG_TEXT + 1];
	va_list args;
	va_start(args, format);
	int len = vsnprintf(line, CONFIG_TEXT, format, args);
	va_end(args);

	len = MIN_OF(len, CONFIG_TEXT - 1);
	for (int i = 0; i < len; i++) /* a value must not begin a line of its own */
		line[i] = (uint8_t)line[i] < ' ' ? '?' : line[i];
	line[len] = '\n';
	buf_append(&c->warnings, line, (size_t)len + 1);
}

void config_place(const struct config *c, const struct config_key *k, const char *what, char text[CONFIG_TEXT])
{
	char origin[CONFIG_TEXT];
	if (config_origin(c, k, origin))
		(void)snprintf(text, CONFIG_TEXT, "%.300s: %s: %s", origin, k->name, what);
	else
		(void)snprintf(text, CONFIG_TEXT, "%s%s%s: %s", c->file ? c->file : "", c->file ? ": " : "", k->name, what);
}

/* ---- naming settings ---- */

struct said { char text[200]; };

/* "batch_size = 64KiB (h.conf:3)" */
static const char *said(struct config *c, const char *name, struct said *out)
{
	const struct config_key *k = config_key_find(name);
	char value[32], where[CONFIG_TEXT];
	ENSURE(k != NULL && config_is_number(k));
	config_value_format(k->type, *config_number(c, k), value);
	(void)config_origin(c, k, where);
	(void)snprintf(out->text, sizeof out->text, "%s = %s (%.120s)", name, value, where);
	return out->text;
}

static const char *as_size(uint64_t bytes, char out[32])
{
	config_value_format(CONFIG_SIZE, bytes, out);
	return out;
}

static bool is_default(struct config *c, const char *name)
{
	const struct config_key *k = config_key_find(name);
	ENSURE(k != NULL);
	return config_is_number(k) ? *config_number(c, k) == k->def : strcmp(*config_string(c, k), k->def_text) == 0;
}

/* ---- errors ---- */

/* A name goes into event lines and into a line of the file "identity". */
static bool node_ok(const char *name)
{
	if (name[0] == ' ')
		return false;
	for (; *name; name++)
		if ((uint8_t)*name < ' ' || *name == 0x7f)
			return false;
	return true;
}

static enum err relation(const struct config *c, const char *key, const char *what, char text[CONFIG_TEXT])
{
	const struct config_key *k = config_key_find(key);
	ENSURE(k != NULL);
	config_place(c, k, what, text);
	return ERR_INVALID_INPUT;
}

/* The two numbers conflict: "KEY: 10MiB must be at least twice batch_size = 8MiB (h.conf:1)". */
static enum err against(struct config *c, const char *key, const char *other, const char *what, char text[CONFIG_TEXT])
{
	const struct config_key *k = config_key_find(key);
	struct said second;
	char all[CONFIG_TEXT], value[32];
	config_value_format(k->type, *config_number(c, k), value);
	(void)snprintf(all, sizeof all, "%s %s %s", value, what, said(c, other, &second));
	return relation(c, key, all, text);
}

static void defaults_give_way(struct config *c)
{
	if (c->segment_bytes < 2 * c->batch_bytes && is_default(c, "batch_size"))
		c->batch_bytes = c->segment_bytes / 2 / DISK_BLOCK * DISK_BLOCK;
	else if (c->segment_bytes < 2 * c->batch_bytes && is_default(c, "segment_size"))
		c->segment_bytes = 2 * c->batch_bytes;

	if (c->conn_out_max_bytes < c->conn_out_soft_bytes && is_default(c, "conn_out_max"))
		c->conn_out_max_bytes = c->conn_out_soft_bytes;
	else if (c->conn_out_max_bytes < c->conn_out_soft_bytes && is_default(c, "conn_out_soft"))
		c->conn_out_soft_bytes = c->conn_out_max_bytes;

	if (c->sessions_max < c->conns_max && is_default(c, "sessions_max"))
		c->sessions_max = 2 * c->conns_max;
	else if (c->sessions_max < c->conns_max && is_default(c, "conns_max"))
		c->conns_max = c->sessions_max;

	if (c->queue_backoff_max_ms < c->queue_backoff_min_ms && is_default(c, "queue_backoff_max"))
		c->queue_backoff_max_ms = c->queue_backoff_min_ms;
	else if (c->queue_backoff_max_ms < c->queue_backoff_min_ms && is_default(c, "queue_backoff_min"))
		c->queue_backoff_min_ms = c->queue_backoff_max_ms;
}

static const char *host_of(const char *url) { return strchr(url, ':') + 3; }

/* The port of a TCP address, behind which any address of the machine may stand; NULL = not one, or any port. */
static const char *port_of(const char *url, bool *every)
{
	const char *host = host_of(url);
	const char *port = strrchr(url, ':') + 1;
	*every = host[0] == ':' || host[0] == '*' || strncmp(host, "0.0.0.0:", 8) == 0;
	return strncmp(url, "unix", 4) == 0 || strtoul(port, NULL, 10) == 0 ? NULL : port;
}

/* The second of the two could never be listened on. */
static bool same_address(const char *a, const char *b)
{
	bool every_a, every_b;
	const char *port_a = port_of(a, &every_a);
	const char *port_b = port_of(b, &every_b);
	if (!port_a || !port_b)
		return strncmp(a, "unix", 4) == 0 && strcmp(a, b) == 0;
	if (strcmp(port_a, port_b) != 0)
		return false;
	if (strcmp(host_of(a), host_of(b)) == 0)
		return true;

	/* A wildcard stands only for IPv4 addresses here. */
	const bool has_ipv6 = host_of(a)[0] == '[' || host_of(b)[0] == '[';
	return (every_a || every_b) && !has_ipv6;
}

static enum err check_listen(struct config *c, char text[CONFIG_TEXT])
{
	char what[CONFIG_TEXT];
	for (uint32_t i = 0; i < c->listen_count; i++) {
		if (strncmp(c->listen[i], "tls://", 6) == 0 && !c->tls_cert[0])
			return relation(c, "listen", tls_built() ? "a tls:// address needs tls_cert and tls_key" :
						     "this hillockd was built without TLS, so it cannot listen on tls://", text);
		if (strncmp(c->listen[i], "https://", 8) == 0 && !c->tls_cert[0])
			return relation(c, "listen", tls_built() ? "an https:// address needs tls_cert and tls_key" :
						     "this hillockd was built without TLS, so it cannot listen on https://", text);

		for (uint32_t k = 0; k < i; k++) {
			if (!same_address(c->listen[k], c->listen[i]))
				continue;
			(void)snprintf(what, sizeof what, "%.180s and %.180s are the same address; remove one",
				       c->listen[k], c->listen[i]);
			return relation(c, "listen", what, text);
		}
	}
	return ERR_OK;
}

static enum err check_oidc(const struct config *c, char text[CONFIG_TEXT])
{
	struct oidc_spec spec;
	char why[256];
	return oidc_spec_read(c->oidc, &spec, why) == ERR_OK ? ERR_OK : relation(c, "oidc", why, text);
}

/* Can find:// lead to an address in listen? `from_afar`: also a client on another machine. */
static bool can_be_found(const struct config *c, bool from_afar)
{
	for (uint32_t i = 0; i < c->listen_count; i++) {
		const char *url = c->listen[i];
		if (strncmp(url, "unix://", 7) == 0 || io_url_is_web(url))
			continue;
		if (strchr(url, '[')) /* IPv6 */
			continue;
		if (!from_afar || !url_is_local(url))
			return true;
	}
	return false;
}

static void replace_text(char **at, const char *text)
{
	free(*at);
	*at = strdup(text);
	ENSURE(*at != NULL);
}

static enum err apply_announce_open(struct config *c, char text[CONFIG_TEXT])
{
	char origin[CONFIG_TEXT];
	if (!c->open && config_origin(c, config_key_find("open"), origin))
		return relation(c, "open",
				"is false, but announce_open turns it on; remove this setting, or use announce", text);
	if (c->announce[0] && strcmp(c->announce, c->announce_open) != 0)
		return relation(c, "announce_open", "announce has another name; set only one of them", text);

	replace_text(&c->announce, c->announce_open);
	c->open = 1;
	for (uint32_t i = 0; i < c->listen_count; i++)
		if (strcmp(c->listen[i], config_key_find("listen")->def_text) == 0)
			replace_text(&c->listen[i], "tcp://0.0.0.0:4333");
	return ERR_OK;
}

static enum err check_announce(const struct config *c, char text[CONFIG_TEXT])
{
	const char *key = c->announce_open[0] ? "announce_open" : "announce";
	char why[256];
	uint64_t on;
	if (config_value_parse(CONFIG_BOOL, c->announce, &on, why) == ERR_OK)
		return relation(c, key,
				"expected a name such as \"lab\", not true or false; \"\" turns discovery off", text);
	if (!beacon_name_ok(c->announce))
		return relation(c, key, "a name has " BEACON_NAME_RULE, text);

	if (c->announce_open[0] && !can_be_found(c, true))
		return relation(c, key,
				"needs an IPv4 address in listen that other machines can reach, "
				"such as tcp://0.0.0.0:4333", text);
	return can_be_found(c, false) ? ERR_OK : relation(c, key, "needs an IPv4 address in listen", text);
}

static enum err check_tls(const struct config *c, char text[CONFIG_TEXT])
{
	if (c->tls_cert[0] && !tls_built())
		return relation(c, "tls_cert", "this hillockd was built without TLS", text);
	if (c->tls_cert[0] && !c->tls_key[0])
		return relation(c, "tls_key", "must be set, because tls_cert is set", text);
	if (c->tls_key[0] && !c->tls_cert[0])
		return relation(c, "tls_cert", "must be set, because tls_key is set", text);
	if (c->tls_verify != TLS_VERIFY_NONE && !c->tls_ca[0])
		return relation(c, "tls_verify", "needs tls_ca", text);
	return ERR_OK;
}

enum err config_check(struct config *c, char text[CONFIG_TEXT])
{
	defaults_give_way(c);
	config_fit(c);

	if (strlen(c->node) > LIMIT_NAME_BYTES)
		return relation(c, "node", "must be at most 255 bytes long", text);
	if (!node_ok(c->node))
		return relation(c, "node", "must not start with a space or contain a control character", text);

	char why[256];
	if (c->cell[0] && !cell_name_ok("cell", span_str(c->cell), why))
		return relation(c, "cell", why, text);
	if (!cell_owners_ok(c->cell, c->cell_owners, why))
		return relation(c, "cell_owners", why, text);

	enum err e = check_tls(c, text);
	if (e == ERR_OK && c->announce_open[0])
		e = apply_announce_open(c, text);
	if (e == ERR_OK)
		e = check_listen(c, text);
	if (e == ERR_OK && c->announce[0])
		e = check_announce(c, text);
	if (e == ERR_OK)
		e = check_oidc(c, text);
	if (e == ERR_OK && c->cluster_count > 0)
		e = config_check_cluster(c, text);
	if (e != ERR_OK)
		return e;

	if (c->blob_backend == CONFIG_BLOBS_S3 && !blob_s3_built())
		return relation(c, "blob_backend", "this hillockd was built without S3", text);
	if (c->blob_backend == CONFIG_BLOBS_S3 && !c->blob_s3_bucket[0])
		return relation(c, "blob_s3_bucket", "must be set, because blob_backend is s3", text);

	if (c->segment_bytes % DISK_BLOCK != 0)
		return relation(c, "segment_size", "must be a multiple of 4KiB", text);
	if (c->segment_bytes < 2 * c->batch_bytes)
		return against(c, "segment_size", "batch_size", "must be at least twice", text);
	if (c->batch_bytes % DISK_BLOCK != 0)
		return relation(c, "batch_size", "must be a multiple of 4KiB", text);

	if (c->conn_out_max_bytes < c->conn_out_soft_bytes)
		return against(c, "conn_out_max", "conn_out_soft", "must be at least", text);
	if (c->sessions_max < c->conns_max)
		return against(c, "sessions_max", "conns_max", "must be at least", text);
	if ((c->recv_buffers & (c->recv_buffers - 1)) != 0)
		return relation(c, "recv_buffers", "must be a power of two", text);

	if (c->memory_cap_bytes > 0 && c->memory_cap_bytes < 2 * config_memory_base(c)) {
		char what[200], least[32];
		(void)snprintf(what, sizeof what,
			       "must be at least %s, which is twice the memory for the code, recv_buffers and two batches",
			       as_size(2 * config_memory_base(c), least));
		return relation(c, "memory_cap", what, text);
	}
	if (c->memory_cap_bytes > 0 && config_io_threads_memory(c) > c->memory_cap_bytes / 4)
		return relation(c, "io_threads",
				"would use more than a quarter of memory_cap; "
				"lower it or recv_buffers, or set it to auto", text);
	if (c->tls_cert[0] && config_io_threads(c) > c->tls_memory_max_bytes / (4 * MIB))
		return relation(c, "io_threads",
				"needs 4MiB of tls_memory_max for each thread; raise that, or use fewer threads", text);

	if (c->queue_backoff_max_ms < c->queue_backoff_min_ms)
		return against(c, "queue_backoff_max", "queue_backoff_min", "must be at least", text);
	return ERR_OK;
}

/* ---- what would have no effect ---- */

/* A payload must fit into a batch of the log, or it could never be taken, however often it came. So the batch grows, as far as a segment
 * lets it; what does not fit then is too big from the beginning. */
static void settle_batch(struct config *c)
{
	struct said batch, payload, segment;
	char used[32];
	const uint64_t most = c->segment_bytes / 2 / DISK_BLOCK * DISK_BLOCK;
	const uint64_t want = (c->payload_max_bytes + LIMIT_META_BYTES + DISK_BLOCK - 1) / DISK_BLOCK * DISK_BLOCK;
	const bool warns = c->batch_bytes < c->payload_max_bytes + RECORD_BESIDE && most > c->batch_bytes;

	/* The warnings quote the values as they were before any change. */
	(void)said(c, "batch_size", &batch);
	(void)said(c, "payload_max", &payload);
	(void)said(c, "segment_size", &segment);

	c->batch_bytes = MAX_OF(c->batch_bytes, MIN_OF(want, most));
	if (warns)
		config_warn(c, "%s is too small for %s, so the broker uses %s; set that value, or lower the payload limit",
			    batch.text, payload.text, as_size(c->batch_bytes, used));

	const uint64_t room = c->batch_bytes - RECORD_BESIDE;
	c->frame_payload_max_bytes = MIN_OF((uint64_t)LIMIT_FRAME_PAYLOAD, room);
	if (c->payload_max_bytes <= room)
		return;

	c->payload_max_bytes = room;
	config_warn(c, "%s is too small for %s, so payloads above %s are sent as blobs, "
		    "or refused if blobs are disabled; use segments of at least 4MiB, or lower the payload limit",
		    segment.text, payload.text, as_size(room, used));
}

/* A blob_threshold that was set has always applied to everything. Without one, tasks of up to 1 MiB go through the log, unless the
 * operator has put large payloads on S3, or the broker lacks the memory to buffer many of them. */
static void default_thresholds(struct config *c)
{
	const uint64_t budget = config_memory_budget(c);
	const bool lacks_memory = budget > 0 && budget < 512 * MIB;

	if (config_is_set(c, "blob_threshold") && !config_is_set(c, "blob_message_threshold"))
		c->blob_message_threshold_bytes = c->blob_threshold_bytes;
	else if (!config_is_set(c, "blob_threshold") && (c->blob_backend == CONFIG_BLOBS_S3 || lacks_memory))
		c->blob_threshold_bytes = DEFAULT_BLOB_ABOVE;
}

/* Between what a message may carry and where blobs begin there must be no gap. */
static void settle_threshold(struct config *c, const char *name, uint64_t *threshold)
{
	struct said one, two;
	char used[32];
	const uint64_t from = c->blob_max_bytes < c->payload_max_bytes ? c->payload_max_bytes : MIN_OF(*threshold, c->payload_max_bytes);

	/* A file that was printed by any version has its defaults. */
	const bool was_chosen = config_is_set(c, name) && !is_default(c, name) && *threshold != DEFAULT_BLOB_ABOVE;
	if (from != *threshold && was_chosen)
		config_warn(c, "%s conflicts with %s and %s, so payloads above %s are sent as blobs",
			    said(c, name, &one), said(c, "payload_max", &two),
			    said(c, "blob_max", &(struct said){ "" }), as_size(from, used));
	*threshold = from;
}

/* Whether a result enters the journal of its parent is decided when its record is applied, and all versions must decide alike. */
static void warn_of_large_results(struct config *c)
{
	struct said one;
	char limit[32];
	const bool can_be_blobs = c->blob_max_bytes >= c->payload_max_bytes;
	if (c->blob_message_threshold_bytes <= LIMIT_STEP_VALUE || !can_be_blobs)
		return;

	const char *cause = config_is_set(c, "blob_message_threshold") ? "blob_message_threshold" : "blob_threshold";
	config_warn(c, "with %s, results above %s are sent inline, and a parent with steps fails on such a result of its child; "
		    "set blob_message_threshold to %s or less", said(c, cause, &one), as_size(LIMIT_STEP_VALUE, limit), limit);
}

static void settle_blobs(struct config *c)
{
	static const char *const all[] = { "blob_store_max", "blob_principal_max" };
	const uint64_t most[] = { c->blob_store_max_bytes, c->blob_principal_max_bytes };
	struct said one, two;
	if (c->blob_backend == CONFIG_BLOBS_NONE)
		return;

	for (size_t i = 0; i < COUNT_OF(all); i++) {
		if (most[i] == 0 || most[i] >= c->blob_max_bytes)
			continue;
		if (!is_default(c, "blob_max"))
			config_warn(c, "%s is above %s, so the lower limit applies",
				    said(c, "blob_max", &one), said(c, all[i], &two));
		c->blob_max_bytes = most[i];
	}

	default_thresholds(c);
	settle_threshold(c, "blob_threshold", &c->blob_threshold_bytes);
	settle_threshold(c, "blob_message_threshold", &c->blob_message_threshold_bytes);
	warn_of_large_results(c);
}

/* A connection with one message in it is no slow reader. */
static void settle_out(struct config *c)
{
	struct said one, two;
	char used[32];
	const uint64_t least = 2 * (c->payload_max_bytes + LIMIT_META_BYTES);
	if (c->conn_out_max_bytes >= least)
		return;

	config_warn(c, "%s is too small to deliver %s, so the broker uses %s",
		    said(c, "conn_out_max", &one), said(c, "payload_max", &two), as_size(least, used));
	c->conn_out_max_bytes = least;
}

/* An eighth of the cache stays when memory is short: where that alone is too much, the broker would never take work again. */
static void settle_cache(struct config *c)
{
	struct said one, two;
	char used[32];
	const uint64_t cap = c->memory_cap_bytes;
	const uint64_t base = config_memory_base(c);
	const uint64_t allowed = cap / 16 * 11;
	if (cap == 0 || base + c->cache_bytes / 8 <= allowed)
		return;

	const uint64_t spare_mib = (allowed - MIN_OF(allowed, base)) / MIB;
	const uint64_t fits = MAX_OF(spare_mib * 8 * MIB, MIB);
	if (fits >= c->cache_bytes)
		return;

	config_warn(c, "%s does not fit into %s, so the broker uses %s",
		    said(c, "cache_size", &one), said(c, "memory_cap", &two), as_size(fits, used));
	c->cache_bytes = fits;
}

static void no_effect(struct config *c, const char *name, const char *because)
{
	char text[CONFIG_TEXT], what[200];
	if (is_default(c, name))
		return;
	(void)snprintf(what, sizeof what, "has no effect: %s", because);
	(void)relation(c, name, what, text);
	config_warn(c, "%s", text);
}

static void no_effect_by_prefix(struct config *c, const char *prefix, const char *because)
{
	for (uint32_t i = 0; i < config_key_count; i++)
		if (strncmp(config_keys[i].name, prefix, strlen(prefix)) == 0)
			no_effect(c, config_keys[i].name, because);
}

static void tell_idle(struct config *c)
{
	const bool tls_links = c->cluster_count > 0 && strstr(c->cluster[0], "=tls://");
	bool uses_tls = tls_links;
	bool serves_clients = false;
	for (uint32_t i = 0; i < c->listen_count; i++) {
		const char *url = c->listen[i];
		uses_tls = uses_tls || strncmp(url, "tls://", 6) == 0 || strncmp(url, "https://", 8) == 0;
		serves_clients = serves_clients || !io_url_is_web(url);
	}

	if (!serves_clients && c->listen_count > 0)
		config_warn(c, "listen has only addresses for metrics: no client can connect; "
			       "add one such as tcp://127.0.0.1:4333");
	if (c->announce[0] && !can_be_found(c, true))
		config_warn(c, "announce is set, but listen has only local addresses: "
			       "other machines cannot find this broker; add an address to listen, "
			       "or use announce_open on a trusted network");

	if (!uses_tls)
		no_effect(c, "tls_cert", "there is no tls:// address in listen");
	if (!c->tls_cert[0]) {
		no_effect(c, "tls_ca", "tls_cert is not set");
		no_effect(c, "tls_crl", "tls_cert is not set");
		no_effect(c, "tls_ocsp", "tls_cert is not set");
	} else if (c->tls_verify == TLS_VERIFY_NONE && !tls_links) {
		no_effect(c, "tls_crl", "with tls_verify = none, clients are not asked for a certificate");
	}

	if (c->blob_backend != CONFIG_BLOBS_S3)
		no_effect_by_prefix(c, "blob_s3_", "blob_backend is not s3");
	if (c->cluster_count == 0)
		no_effect_by_prefix(c, "cluster_", "this broker is not in a cluster");
}

/* If the blob store obeyed the variable, a change of the environment would move it away from its blobs. */
static void warn_of_ignored_endpoint(struct config *c)
{
	const struct aws_endpoint named = aws_endpoint_find(c);
	if (c->blob_backend == CONFIG_BLOBS_S3 && named.url && strcmp(named.url, c->blob_s3_endpoint) != 0)
		config_warn(c, "%s is ignored for blobs, which are kept at %s; set blob_s3_endpoint to choose the service", named.variable,
			    c->blob_s3_endpoint[0] ? c->blob_s3_endpoint : "AWS");
	if (c->blob_backend == CONFIG_BLOBS_S3 && aws_sts_warning(c))
		config_warn(c, "%s", aws_sts_warning(c));
}

void config_settle(struct config *c)
{
	settle_batch(c);
	settle_blobs(c);
	settle_out(c);
	settle_cache(c);
	config_warn_unfit(c);
	tell_idle(c);
	warn_of_ignored_endpoint(c);
}
