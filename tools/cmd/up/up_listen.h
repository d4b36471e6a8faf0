/* tools/cmd/up/up_listen.h: the addresses of the broker of `hillock up`, and who can reach them.
 *
 * The broker listens on the addresses of the setting listen, and on those that the command needs itself: a unix socket, and on loopback
 * one for clients and one for the metrics. */
#pragma once

#include "broker_settings.h"

enum up_authentication { UP_AUTHENTICATION_OFF, UP_AUTHENTICATION_ON, UP_AUTHENTICATION_UNKNOWN };

struct up_listen {
	struct up_words urls;
	uint32_t clients, metrics; /* the indexes of the tcp:// and the http:// address that this machine uses */
	bool open;                 /* the setting open: without a principal, other machines have full access too */
};

/* Takes the addresses that the user has set. */
void up_listen_read(struct up_listen *l, const char *settings);
/* Finds an address with this scheme ("tcp://") that serves loopback, on `port` unless that is NULL. */
bool up_listen_find_local(const struct up_listen *l, const char *scheme, const unsigned *port, uint32_t *index);
/* Does one of the addresses take this port on loopback? */
bool up_listen_takes_port(const struct up_listen *l, unsigned port);
/* Returns its index. A unix socket that is there already is not added again. */
uint32_t up_listen_add(struct up_listen *l, const char *url);
/* Replaces an address by one that names the port that was picked for it. */
void up_listen_set_bound(struct up_listen *l, uint32_t index, const char *url);
/* The URL with which this machine connects to an address. */
struct path up_listen_local_url(const struct up_listen *l, uint32_t index);

/* Can other machines reach one of the addresses for clients? */
bool up_listen_is_on_network(const struct up_listen *l);
/* Prints who has access, in whole lines. */
void up_listen_print_access(const struct up_listen *l, enum up_authentication authentication);
