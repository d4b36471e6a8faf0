/* broker/daemon/own_name.c: see own_name.h. */
#include "own_name.h"

#include <strings.h>

/* Without the brackets of an IPv6 address. */
static void host_of(const char *url, char out[NODE_URL])
{
	const char *host = strstr(url, "://") + 3;
	bool bracket = host[0] == '[';
	(void)snprintf(out, NODE_URL, "%.*s", (int)strcspn(host + bracket, bracket ? "]" : ":"), host + bracket);
}

static bool is_machine_name(const char *host)
{
	const char *dot = strrchr(host, '.');
	bool numeric = strchr(host, ':') || host[strspn(host, "0123456789.*")] == '\0';
	return !numeric && strcasecmp(dot ? dot + 1 : host, "localhost") != 0 && strncasecmp(host, "localhost.", strlen("localhost.")) != 0;
}

bool own_name_in(const char *url, char host[NODE_URL])
{
	if (!strstr(url, "://") || strncmp(url, "unix://", strlen("unix://")) == 0)
		return false;
	host_of(url, host);
	return is_machine_name(host);
}

/* Fills `out` with the host of member `i`. Returns true if that member is this node. */
static bool member_host(const struct config *c, uint32_t i, char out[NODE_URL])
{
	struct node_address address;
	ENSURE(!address_read(c->cluster[i], &address));
	host_of(address.url, out);
	return strcmp(address.name, c->node) == 0;
}

enum own_name_choice own_name_choose(const struct config *c, const char *url, unsigned (*kinds)(const char *host))
{
	char host[NODE_URL], member[NODE_URL], own[NODE_URL] = "";
	host_of(url, host);
	unsigned found = is_machine_name(host) ? kinds(host) : 0;
	for (uint32_t i = 0; i < c->cluster_count; i++)
		if (member_host(c, i, member))
			memcpy(own, member, sizeof own);
	/* Any other name for loopback is an alias that the operator has chosen. */
	if (!(found & ADDRESS_INSTALLER) && !((found & ADDRESS_LOOPBACK) && strcasecmp(host, own) == 0))
		return OWN_NAME_AS_GIVEN;
	if (c->cluster_count == 0)
		return OWN_NAME_WARN;
	unsigned others = 0;
	for (uint32_t i = 0; i < c->cluster_count && !(others & ADDRESS_EXTERNAL); i++)
		if (!member_host(c, i, member))
			others |= kinds(member);
	if (others & ADDRESS_EXTERNAL)
		return OWN_NAME_EVERYWHERE;
	if (others != 0 || !is_machine_name(own)) /* a cluster on one machine, as for a test */
		return OWN_NAME_AS_GIVEN;
	/* The others do not resolve yet, or are still to be added. */
	return found & ADDRESS_INSTALLER ? OWN_NAME_EVERYWHERE : OWN_NAME_WARN;
}
