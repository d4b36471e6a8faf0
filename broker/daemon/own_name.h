/* broker/daemon/own_name.h: decides where to listen when the machine's own name resolves to loopback (docs/adr/0022).
 *
 * The installers of Debian and Ubuntu write "127.0.1.1 NAME" into /etc/hosts; others add the name to the line of 127.0.0.1. A listener
 * on that name cannot be reached from the other machines, which know the name by another address. */
#pragma once

#include "broker/links/address.h"
#include "broker/settings/config.h"

enum own_name_address {
	ADDRESS_LOOPBACK = 1,
	ADDRESS_INSTALLER = 2, /* 127.0.1.1; always together with ADDRESS_LOOPBACK */
	ADDRESS_EXTERNAL = 4,
};

enum own_name_choice {
	OWN_NAME_AS_GIVEN,   /* listen on the address of the name */
	OWN_NAME_WARN,       /* the same, but that is loopback and may not be what the operator wants */
	OWN_NAME_EVERYWHERE, /* listen on all addresses: the cluster spans machines */
};

/* `url` is that of a TCP listener. `kinds` looks a host up, and returns a set of enum own_name_address, or 0. A numeric address and
 * `localhost` are always used as given. */
enum own_name_choice own_name_choose(const struct config *c, const char *url, unsigned (*kinds)(const char *host));

/* Copies the host of a listener's URL. Returns true if that is a name to look up: no numeric address, `localhost` or unix socket. */
bool own_name_in(const char *url, char host[NODE_URL]);
