/* clientlib/client/nodes.c: whom a client may dial: the URLs of its program, and those that the nodes of a cluster have named.
 *
 * 1. A broker names only TCP and TLS addresses, and what was heard over TLS leads only to TLS: credentials go no weaker way.
 * 2. What the program has given stays, in front. Others go when there are many and WELCOME lacks them: a leader may not know all.
 * 3. A broker that was found names nobody: the next leader is found the same way, and held to the same name.
 * 4. If the cluster does not name a given URL, its addresses may be of no use from here. The given URLs are then tried first, and again
 *    after each learned one. */
#include <sys/un.h>

#include "client.h"

enum { LEARNED_MAX = 32, URL_BYTES = 300 };

static struct node *node_add(struct hlk *c, struct span url)
{
	struct node *nodes = realloc(c->nodes, (c->node_count + 1) * sizeof *nodes);
	ENSURE(nodes != NULL);
	c->nodes = nodes;
	nodes[c->node_count] = (struct node){ .url = strndup((const char *)url.data, url.len) };
	ENSURE(nodes[c->node_count].url != NULL);
	return &nodes[c->node_count++];
}

/* The last one takes its place. */
static void node_remove(struct hlk *c, uint32_t place)
{
	struct node *node = &c->nodes[place];
	resolve_drop(node->job);
	tls_ticket_free(node->ticket);
	free(node->url);
	free(node->host);
	free(node->port);
	free(node->find);
	*node = c->nodes[--c->node_count];
	c->link.node = c->link.node == c->node_count ? place : c->link.node;
}

void nodes_free(struct hlk *c)
{
	while (c->node_count > 0)
		node_remove(c, c->node_count - 1);
	free(c->nodes);
}

/* ---- URLs ---- */

static bool parse_port(const char *text)
{
	uint32_t port = 0;
	if (!*text || strlen(text) > 5)
		return false;
	for (; *text; text++) {
		if (*text < '0' || *text > '9')
			return false;
		port = port * 10 + (uint32_t)(*text - '0');
	}
	return port >= 1 && port <= 65535;
}

/* HOST, HOST:PORT, [V6], [V6]:PORT; a trailing slash is forgiven. Cuts `rest` into pieces. */
static bool parse_tcp(struct node *node, enum node_kind kind, char *rest)
{
	char *port = NULL, *host = rest;
	size_t len = strlen(rest);
	if (len > 0 && rest[len - 1] == '/')
		rest[len - 1] = 0;
	if (*rest == '[') {
		char *end = strchr(rest, ']');
		if (!end || (end[1] && end[1] != ':'))
			return false;
		host = rest + 1;
		port = end[1] ? end + 2 : NULL;
		*end = 0;
	} else if ((port = strchr(rest, ':'))) {
		*port++ = 0;
	}
	if (!*host || strchr(host, '/') || (port && !parse_port(port)))
		return false;
	node->kind = kind;
	node->host = strdup(host);
	node->port = strdup(port ? port : kind == NODE_TLS ? "4334" : "4333");
	return node->host && node->port;
}

static bool parse_find(struct node *node, const char *name)
{
	size_t len = strlen(name);
	node->host = strndup(name, len - (len > 0 && name[len - 1] == '/'));
	node->port = strdup("");
	node->find = calloc(1, sizeof *node->find);
	return node->host && node->port && node->find && beacon_name_ok(node->host);
}

static bool parse_url(struct node *node, const char *url)
{
	static const char tcp[] = "tcp://", tls[] = "tls://", unix_[] = "unix://", mock[] = "mock://";
	bool secure = strncmp(url, tls, sizeof tls - 1) == 0;
	if (secure || strncmp(url, tcp, sizeof tcp - 1) == 0) {
		char *rest = strdup(url + sizeof tcp - 1);
		bool good = rest && parse_tcp(node, secure ? NODE_TLS : NODE_TCP, rest);
		free(rest);
		return good;
	}
	if (strncmp(url, unix_, sizeof unix_ - 1) == 0) {
		const char *path = url + sizeof unix_ - 1;
		node->kind = NODE_UNIX;
		node->host = strdup(path);
		return *path == '/' && strlen(path) < sizeof((struct sockaddr_un *)NULL)->sun_path && node->host;
	}
	node->kind = NODE_MOCK;
	return strncmp(url, mock, sizeof mock - 1) == 0;
}

static int bad_url(struct hlk_error *error, const char *url)
{
	const char *host = strrchr(url, '@'); /* a password can stand before it */
	error_fill(error, HLK_INVALID_INPUT,
		   "invalid URL \"%s%.100s\": use tcp://HOST[:PORT], tls://HOST[:PORT], unix:///PATH, mock:// or find://[NAME]%s", host ? "..." : "",
		   host ? host : url, host ? ", and log in with a token" : "");
	return HLK_INVALID_INPUT;
}

int net_parse_urls(struct hlk *c, const char *urls, struct hlk_error *error)
{
	if (!urls || !*urls)
		return bad_url(error, "");
	for (const char *at = urls; at; at = strchr(at, ',')) {
		at += *at == ',';
		struct node *node = node_add(c, span_of(at, strcspn(at, ",")));
		if (strncmp(node->url, "find://", 7) == 0 ? !parse_find(node, node->url + 7) : !parse_url(node, node->url))
			return bad_url(error, node->url);
		if (node->kind == NODE_TLS && !tls_built()) {
			error_fill(error, HLK_UNSUPPORTED, "cannot use URL \"%.200s\": this library was built without TLS", node->url);
			return HLK_UNSUPPORTED;
		}
		if (node->kind != NODE_MOCK)
			continue;

		if (c->node_count > 1 || strchr(at, ','))
			return bad_url(error, urls); /* a double stands alone */
		c->mock = mock_new();
		if (!c->mock) {
			error_fill(error, HLK_UNSUPPORTED, "cannot use URL \"mock://\": this library was built without the mock");
			return HLK_UNSUPPORTED;
		}
	}
	c->nodes_given = c->node_count;
	return HLK_OK;
}

/* ---- of a cluster ---- */

/* Its place, counted from 1; 0: it is not taken. */
static uint32_t learn(struct hlk *c, struct span url)
{
	struct node *node = node_add(c, url);
	uint32_t last = c->node_count - 1, same = 0;
	bool good = url.len < URL_BYTES && parse_url(node, node->url) &&
		    (node->kind == NODE_TLS ? tls_built() : node->kind == NODE_TCP && c->nodes[c->link.node].kind != NODE_TLS && !c->shuns_tcp);
	while (good && same < last &&
	       (c->nodes[same].kind != node->kind || strcmp(c->nodes[same].host, node->host) != 0 || strcmp(c->nodes[same].port, node->port) != 0))
		same++;
	good = good && same < c->nodes_given + LEARNED_MAX;
	if (!good || same < last)
		node_remove(c, last);
	return good ? same + 1 : 0;
}

void nodes_learn(struct hlk *c, struct span urls, bool welcome)
{
	uint64_t named = 0;
	bool names_given = false;
	c->clustered = urls.len > 0 || (c->clustered && !welcome);
	if (c->nodes[c->link.node].find)
		return;
	for (size_t at = 0, count = 0; at < urls.len && count < LEARNED_MAX && !c->this_node; count++) {
		const uint8_t *comma = memchr(urls.data + at, ',', urls.len - at);
		size_t end = comma ? (size_t)(comma - urls.data) : urls.len;
		uint32_t place = learn(c, span_sub(urls, at, end - at));
		if (count == 0 && !welcome && place != c->link.node + 1)
			c->dial.sent_to = place;
		named |= place > c->nodes_given ? 1ull << (place - 1 - c->nodes_given) : 0;
		names_given = names_given || (place > 0 && place <= c->nodes_given);
		c->indirect = !names_given;
		at = end + 1;
	}
	for (uint32_t i = c->node_count; welcome && c->node_count - c->nodes_given > LEARNED_MAX / 4 && i-- > c->nodes_given;)
		if (!(named >> (i - c->nodes_given) & 1) && i != c->link.node)
			node_remove(c, i);
}

void nodes_refused(struct hlk *c, const struct msg_error *m)
{
	struct dial *d = &c->dial;
	nodes_learn(c, m->nodes, false);
	if (m->nodes.len > 0 && c->link.node < c->nodes_given)
		c->nodes_store = m->store;
	if (m->store == 0 || d->sent_to == 0 || d->sent_by)
		return;
	d->trial = !d->stays && !c->indirect;
	d->stays = true;
	d->sent_to = c->indirect ? 0 : d->sent_to;
}

uint32_t nodes_next(const struct hlk *c)
{
	uint32_t next = c->dial.node + 1, learned = c->node_count - c->nodes_given;
	if (!c->indirect || next < c->nodes_given)
		return next;
	return next == c->nodes_given && c->dial.round > 0 && learned > 0 ? next + (c->dial.round - 1) % learned : c->node_count;
}

uint32_t hlk_cluster_urls(const struct hlk *c, char *urls, size_t size)
{
	uint32_t count = 0;
	size_t len = 0;
	(void)snprintf(urls, size, "%s", "");
	if (!c->clustered || c->nodes[c->link.node].find)
		return 0;
	uint32_t usable = c->indirect && c->link.node < c->nodes_given ? c->nodes_given : c->node_count;
	for (uint32_t i = 0; i < usable; i++) {
		const char *url = c->nodes[(c->link.node + i) % usable].url;
		if (len + strlen(url) + 2 <= size)
			len += (size_t)snprintf(urls + len, size - len, "%s%s", count++ ? "," : "", url);
	}
	return count;
}
