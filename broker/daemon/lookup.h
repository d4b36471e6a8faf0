/* broker/daemon/lookup.h: name lookup for a sandboxed broker (docs/adr/0022).
 *
 * A Landlock rule refers to an inode, so a sandboxed process cannot read /etc/hosts once another file has been renamed over it. A small
 * process that starts before the sandbox therefore looks names up for the broker.
 *
 * lookup.c is linked into hillockd only. It defines getaddrinfo and freeaddrinfo there, so libcurl uses the lookup process too.
 *
 * Invariants:
 *  1. The broker sends a name and gets addresses back. It gets no file contents and no descriptors.
 *  2. Each lookup runs in a new process, which may read only the files that LOOKUP_FILES names at that moment.
 *  3. The lookup process starts before keys or data are read, holds none of the broker's descriptors, and ends when the broker ends.
 *  4. Without an answer from it, the calling thread does the lookup itself, with the files that existed at the start. */
#pragma once

#include "wire/base/err.h"

/* The files that the C library reads to look up a name, and the directories of its NSS modules. */
#define LOOKUP_FILES \
	"/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf", "/etc/host.conf", "/etc/gai.conf", "/etc/services", "/etc/ld.so.cache", \
	"/usr/lib", "/usr/lib64", "/run/systemd/resolve"

/* Starts the lookup process. Call it at most once, while there is one thread. If the process is gone later, `lost` is called once, on the
 * thread that notices. Returns 0 or -errno. */
int lookup_start(void (*lost)(void)) MUST_CHECK;

/* Returns the kinds of address that `host` has, as a set of enum own_name_address; 0 if it does not resolve. Blocks. */
unsigned lookup_address_kinds(const char *host);
