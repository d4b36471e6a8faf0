/* broker/daemon/lookup.h: name lookup, and renewed certificates, for a sandboxed broker (docs/adr/0022, 0034).
 *
 * A Landlock rule refers to an inode, so a sandboxed process cannot read /etc/hosts once another file has been renamed over it. A small
 * process that starts before the sandbox therefore looks names up for the broker.
 *
 * lookup.c is linked into hillockd only. It defines getaddrinfo and freeaddrinfo there, so libcurl uses the lookup process too.
 *
 * Invariants:
 *  1. The broker sends a name and gets addresses back. It gets no descriptors, and the content of no file but those that
 *     lookup_start was given.
 *  2. Each lookup runs in a new process, which may read only the files that LOOKUP_FILES names at that moment.
 *  3. The lookup process starts before keys or data are read, holds none of the broker's descriptors, and ends when the broker ends.
 *  4. Without an answer from it, the calling thread does the lookup itself, with the files that existed at the start. */
#pragma once

#include "wire/base/err.h"
#include "wire/base/span.h"

enum { LOOKUP_KEY_FILES = 6, LOOKUP_FILE_BYTES_MAX = 16 << 20, LOOKUP_ADDRESS_BYTES = 64 };

/* The files that the C library reads to look up a name, and the directories of its NSS modules. */
#define LOOKUP_FILES \
	"/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf", "/etc/host.conf", "/etc/gai.conf", "/etc/services", "/etc/ld.so.cache", \
	"/usr/lib", "/usr/lib64", "/run/systemd/resolve"

/* Starts the lookup process. Call it at most once, while there is one thread. If the process is gone later, `lost` is called once, on the
 * thread that notices. `key_files` are the paths for lookup_read_file; the strings are borrowed. Returns 0 or -errno. */
int lookup_start(const char *const key_files[LOOKUP_KEY_FILES], void (*lost)(void)) MUST_CHECK;

/* As host_read_file, into an empty `out`. If that fails for one of the key files, the lookup process reads it: the path may now lead to
 * a directory that the sandbox does not know. Blocks, and gives up when that process is silent for a second. */
enum err lookup_read_file(const char *path, size_t max, struct buf *out, char text[256]) MUST_CHECK;

/* Returns true if `host` resolves to an address of this machine. Listeners on that name then use this address without another lookup,
 * because name servers may disagree for a while. `found` is an address that the name has, or "". Blocks. Call it while there is one
 * thread, and only for the names of listeners. */
bool lookup_pin_local(const char *host, char found[LOOKUP_ADDRESS_BYTES]);

/* Returns the kinds of address that `host` has, as a set of enum own_name_address; 0 if it does not resolve. Blocks. */
unsigned lookup_address_kinds(const char *host);
