/* broker/settings/config_cluster.c: do the settings of a cluster fit each other? */
#include <stdarg.h>

#include "broker/links/address.h"
#include "broker/session/feature.h"
#include "config_table.h"
#include "wire/base/local_address.h"

PRINTF_LIKE(4, 5)
static enum err refuse(const struct config *c, const char *key, char text[CONFIG_TEXT], const char *format, ...)
{
	char what[CONFIG_TEXT];
	va_list args;
	va_start(args, format);
	(void)vsnprintf(what, sizeof what, format, args);
	va_end(args);
	config_place(c, config_key_find(key), what, text);
	return ERR_INVALID_INPUT;
}

static enum err check_link(const struct config *c, const char *key, const char *url, char text[CONFIG_TEXT])
{
	if (url_is_tls(url) && !tls_built())
		return refuse(c, key, text, "cannot use %.200s: this hillockd was built without TLS", url);
	if (url_is_tls(url) && (!c->tls_cert[0] || !c->tls_ca[0]))
		return refuse(c, key, text, "%.200s needs tls_cert, tls_key and tls_ca", url);
	if (!url_is_tls(url) && !url_is_local(url) && !c->cluster_plain)
		return refuse(c, key, text, "%.200s is unencrypted and not local; use tls://, or set cluster_plain", url);
	return ERR_OK;
}

static enum err check_nodes(const struct config *c, char text[CONFIG_TEXT])
{
	struct node_address all[NODES_MAX];
	bool named = false;
	if (c->cluster_count > NODES_MAX)
		return refuse(c, "cluster", text, "can have at most %d nodes", NODES_MAX);
	for (uint32_t i = 0; i < c->cluster_count; i++) {
		const char *fault = address_read(c->cluster[i], &all[i]);
		if (fault)
			return refuse(c, "cluster", text, "'%.200s': %s", c->cluster[i], fault);
		for (uint32_t k = 0; k < i; k++)
			if (strcmp(all[k].name, all[i].name) == 0 || strcmp(all[k].url + 3, all[i].url + 3) == 0)
				return refuse(c, "cluster", text, "'%.150s' and '%.150s' have the same name or address", c->cluster[k], c->cluster[i]);
		if (check_link(c, "cluster", all[i].url, text) != ERR_OK)
			return ERR_INVALID_INPUT;
		named = named || strcmp(all[i].name, c->node) == 0;
	}
	return named ? ERR_OK : refuse(c, "cluster", text, "this node, '%.100s', is not in the list; set node, or use --node NAME", c->node);
}

static enum err check_advertised(const struct config *c, char text[CONFIG_TEXT])
{
	if (strcmp(c->cluster_advertise, "none") == 0)
		return c->cluster_relay ? ERR_OK : refuse(c, "cluster_advertise", text, "none needs cluster_relay: a redirect has to name an address");
	for (const char *at = c->cluster_advertise; *at; at += *at == ',') {
		struct node_address address;
		char named[2 * NODE_URL];
		(void)snprintf(named, sizeof named, "x=%.*s", (int)strcspn(at, ","), at);
		const char *fault = address_read(named, &address);
		if (fault)
			return refuse(c, "cluster_advertise", text, "'%.200s': %s", named + 2, fault);
		at += strcspn(at, ",");
	}
	return ERR_OK;
}

enum err config_check_cluster(struct config *c, char text[CONFIG_TEXT])
{
	const char *listen = c->cluster_listen;
	if (check_nodes(c, text) != ERR_OK || check_advertised(c, text) != ERR_OK)
		return ERR_INVALID_INPUT;
	if (!c->cluster_key[0])
		return refuse(c, "cluster", text,
			      "needs cluster_key, a secret file that all nodes share; create it with head -c 32 /dev/urandom | base64 > FILE");
	if (listen[0] && (listen[0] != 't' || !config_url_ok(listen)))
		return refuse(c, "cluster_listen", text, "'%.200s' is not tls://HOST:PORT or tcp://HOST:PORT", listen);
	return listen[0] ? check_link(c, "cluster_listen", listen, text) : ERR_OK;
}
