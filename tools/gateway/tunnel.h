/* tools/gateway/tunnel.h: https. TLS ends here; the plain bytes go to a connection of peer.h over a socket pair. */
#pragma once

#include "peer.h"
#include "wire/base/bucket.h"
#include "wire/base/file_watch.h"
#include "wire/tls/tls.h"

enum { TUNNELS_WHY = 512 };

struct tunnels {
	struct tls_ctx *ctx;
	struct chain all;
	struct file_watch files;
	struct bucket failure_lines; /* the failures that may still be logged */
	uint64_t unlogged;           /* failures since the last line */
};

/* Reads the files, also anew: connections with a certificate that is trusted no more end. False, with the reason: all is as before. */
bool tunnels_load(struct gateway *g, struct tunnels *x, char why[TUNNELS_WHY]);
bool tunnels_owe(const struct tunnels *x); /* bytes that the kernel does not have yet */
void tunnels_close(struct tunnels *x);

void tunnel_adopt(struct gateway *g, struct tunnels *x, int fd, const union ip *from); /* takes the descriptor */
void tunnel_left(struct tunnel *t); /* by its connection: it sends what is left, and ends */
int tunnel_socket(const struct tunnel *t);
bool tunnel_name(const struct tunnel *t, char out[TLS_NAME_BYTES + 1]); /* in the caller's certificate; t may be NULL */
