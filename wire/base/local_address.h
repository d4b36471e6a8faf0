/* wire/base/local_address.h: decides from its text whether an address is on this machine. Nothing is looked up.
 *
 * One parser names the form of a host, and each question below accepts some of the forms. Most of them guard access or allow clear text,
 * so accepting another form is a change of security. tests/unit/test_local_address.c lists the answers. */
#pragma once

#include "span.h"

/* Bits, so that a caller can accept several. A host has at most one form. */
enum loopback_form {
	LOOPBACK_NONE = 0,
	LOOPBACK_IPV4_USUAL = 1,  /* 127.0.0.1 */
	LOOPBACK_IPV4_OTHER = 2,  /* any other four decimal numbers in 127.0.0.0/8 */
	LOOPBACK_IPV4_LEGACY = 4, /* a spelling that only inet_aton reads, such as 127.1 */
	LOOPBACK_IPV6 = 8,        /* [::1] */
	LOOPBACK_NAME = 16,       /* localhost */
	LOOPBACK_NAME_UPPER = 32, /* the same with upper-case letters */
	LOOPBACK_LOOKALIKE = 64,  /* a name that begins with "127.", which may resolve to any address */

	LOOPBACK_IPV4 = LOOPBACK_IPV4_USUAL | LOOPBACK_IPV4_OTHER,
};

/* `host` has no port. An IPv6 address is in brackets. */
enum loopback_form loopback_form_of(struct span host);

/* Is the other end of a TCP connection on this machine? `peer` is as the I/O layer prints it, such as "127.0.0.1:4711". */
bool peer_is_loopback(const char *peer);

/* Does a listener on this HOST:PORT serve only this machine? */
bool listen_address_is_local(const char *address);
/* The same for the unix://, tcp:// or tls:// URL of a listener or of a cluster's node. It is false for other schemes. */
bool url_is_local(const char *url);

/* Is each of a client's comma-separated URLs either on this machine or a tls:// URL? */
bool clear_text_stays_local(const char *urls);

/* May a secret go to this URL? True for https://, and for http:// to 127.0.0.1, [::1] or localhost. */
bool url_is_https_or_loopback(const char *url);
