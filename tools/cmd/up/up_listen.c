/* tools/cmd/up/up_listen.c: see up_listen.h. */
#include "up_listen.h"

#include "wire/base/local_address.h"

static const char *host_of(const char *url) { return strstr(url, "://") + 3; }
static unsigned port_of(const char *url) { return (unsigned)strtoul(strrchr(url, ':') + 1, NULL, 10); }
static bool is_for_metrics(const char *url) { return starts(url, "http"); }

/* A host name counts as an address on the network, as it does for the broker. */
static bool is_on_network(const char *url)
{
	return !starts(url, "unix://") && !listen_address_is_local(host_of(url));
}

void up_listen_read(struct up_listen *l, const char *settings)
{
	const bool is_chosen = setting_is_chosen(settings, "listen");
	const char *at = setting_text(settings, "listen");
	struct path url;

	/* announce_open moves the default address to the network. */
	while (setting_next_string(&at, &url))
		if (is_chosen || is_on_network(url.text))
			up_words_add(&l->urls, "%s", url.text);
	l->open = starts(setting_text(settings, "open"), "true");
}

bool up_listen_find_local(const struct up_listen *l, const char *scheme, const unsigned *port, uint32_t *index)
{
	for (*index = 0; *index < l->urls.count; ++*index) {
		const char *url = l->urls.at[*index];
		const bool serves_loopback = starts(host_of(url), "0.0.0.0:") || !is_on_network(url);
		if (starts(url, scheme) && serves_loopback && (!port || port_of(url) == *port))
			return true;
	}
	return false;
}

bool up_listen_takes_port(const struct up_listen *l, unsigned port)
{
	for (uint32_t i = 0; i < l->urls.count; i++)
		if (url_covers_loopback(l->urls.at[i], port))
			return true;
	return false;
}

uint32_t up_listen_add(struct up_listen *l, const char *url)
{
	for (uint32_t i = 0; i < l->urls.count; i++)
		if (starts(url, "unix://") && strcmp(l->urls.at[i], url) == 0)
			return i;

	up_words_add(&l->urls, "%s", url);
	return l->urls.count - 1;
}

void up_listen_set_bound(struct up_listen *l, uint32_t index, const char *url)
{
	free(l->urls.at[index]);
	l->urls.at[index] = strdup(url);
	ENSURE(l->urls.at[index] != NULL);
}

struct path up_listen_local_url(const struct up_listen *l, uint32_t index)
{
	const char *url = l->urls.at[index], *host = host_of(url);
	struct path local;
	if (starts(host, "0.0.0.0:"))
		(void)snprintf(local.text, sizeof local.text, "%.*s127.0.0.1:%u", (int)(host - url), url, port_of(url));
	else
		(void)snprintf(local.text, sizeof local.text, "%s", url);
	return local;
}

bool up_listen_is_on_network(const struct up_listen *l)
{
	for (uint32_t i = 0; i < l->urls.count; i++)
		if (is_on_network(l->urls.at[i]) && !is_for_metrics(l->urls.at[i]))
			return true;
	return false;
}

/* The rules are those of the broker: see broker/admin/first_admin.c and broker/web/web.c. */
static void print_network_access(const struct up_listen *l, const char *url, enum up_authentication authentication)
{
	const bool is_plain = starts(url, "tcp://") || starts(url, "http://");
	const bool is_open = l->open || (is_for_metrics(url) && !up_listen_is_on_network(l));

	if (authentication == UP_AUTHENTICATION_UNKNOWN)
		(void)printf("Other machines can reach %s.\n", url);
	else if (authentication == UP_AUTHENTICATION_ON)
		(void)printf("Other machines can use %s with a token.%s\n", url,
			     is_plain ? " It is not encrypted, so tokens cross the network in plain text." : "");
	else if (is_open)
		(void)printf("Every machine that can reach %s %s, without a token.\n", url,
			     is_for_metrics(url) ? "can read the metrics" : "has full access");
	else
		(void)printf("Other machines can reach %s, but are refused until you create a principal.\n", url);
}

void up_listen_print_access(const struct up_listen *l, enum up_authentication authentication)
{
	bool is_local = true;
	for (uint32_t i = 0; i < l->urls.count; i++)
		is_local = is_local && !is_on_network(l->urls.at[i]);

	if (authentication == UP_AUTHENTICATION_UNKNOWN)
		(void)puts("The broker has not answered yet, so it is not known whether it asks for a token.");
	else if (authentication == UP_AUTHENTICATION_ON)
		(void)puts("It asks for a token.");
	else
		(void)puts(is_local ? "It is open to all users of this machine."
				    : "Authentication is off: all local users have full access.");

	for (uint32_t i = 0; i < l->urls.count; i++)
		if (is_on_network(l->urls.at[i]))
			print_network_access(l, l->urls.at[i], authentication);
	if (!is_local)
		(void)puts("The console listens only on loopback.");
}
