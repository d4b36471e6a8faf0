/* broker/cluster/node.h: one broker of a cluster: its links to the others, and one shard after another. docs/adr/0017 says why.
 *
 *   empty -> founds a store, or pulls a snapshot -> shard follows -> leads -> is closed -> a new one follows -> ...
 *
 * Its owner turns, stops and closes it as it would a shard. Listeners, links and the lock outlive the shards. */
#pragma once

#include "broker/links/address.h"
#include "broker/session/shard.h"
#include "wire/msg/node.h"

struct node;

/* All is borrowed until node_close. */
struct node_config {
	struct io *io;
	const char *name, *release;
	const char *const *nodes;     /* NAME=URL, this one among them. They found the cluster; later they only say where to dial */
	uint32_t node_count;
	const char *link_listen;      /* "": its own URL there */
	const char *const *listen;    /* for clients */
	uint32_t listen_count;
	uint16_t *ports_out;          /* room for listen_count */
	const char *advertise;        /* URLs for clients, with commas; "": those that it listens on; "none" */
	struct span key;              /* keys.h */
	char settings[NODE_SETTINGS]; /* conflict.h */
	uint32_t election_ms;
	uint64_t keep_bytes;
	bool plain;                   /* links without TLS may leave this machine */
	bool local_blobs;
	bool redirects;               /* it takes no part in relaying: clients are sent to the leader */

	void *ctx;
	/* shard_open with these two in its settings; and shard_close. */
	enum err (*open)(void *ctx, const struct shard_cluster *cluster, bool create, struct shard **out, char text[256]);
	void (*close)(void *ctx, struct shard *shard);
	void (*note)(void *ctx, enum shard_level level, const char *module, const char *event, const char *text);
	void (*fatal)(void *ctx, const char *what, int errno_value); /* must not return */
};

/* Errors as of shard_open. Nothing is dialled before the first turn. */
enum err node_open(const struct node_config *config, struct node **out, char text[256]) MUST_CHECK;
void node_set_tls(struct node *n, struct tls_ctx *accepts, struct tls_ctx *dials); /* for new links; takes both */
uint32_t node_set_key(struct node *n, struct span key); /* borrowed. Returns how many links end because their key is withdrawn */
void node_turn_until(struct node *n, uint64_t until_ns);
static inline void node_turn(struct node *n) { node_turn_until(n, UINT64_MAX); }
/* Why a client that comes here is neither served nor sent to a leader; static. NULL: it is. */
const char *node_unready(const struct node *n);
void node_stop(struct node *n); /* a leader hands over first */
bool node_stopped(const struct node *n);
void node_close(struct node *n);
