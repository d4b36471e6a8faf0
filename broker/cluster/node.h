/* broker/cluster/node.h: one broker of a cluster. It owns the links to the other nodes, and one shard at a time. docs/adr/0017 has the
 * reasons.
 *
 *   empty -> creates a store, or pulls a snapshot -> its shard follows -> leads -> is closed -> a new shard follows -> ...
 *
 * The owner runs, stops and closes a node as it would a shard. The listeners, the links and the directory lock outlive the shards. */
#pragma once

#include "broker/links/address.h"
#include "broker/session/shard.h"
#include "wire/msg/node.h"

struct node;

/* Everything that this points to is borrowed until node_close. */
struct node_config {
	struct io *io;
	const char *name, *release;
	const char *const *nodes;     /* NAME=URL of the founding members, including this node. Later only addresses to connect to. */
	uint32_t node_count;
	const char *link_listen;      /* Where it listens for other nodes. "": its own URL in `nodes`. */
	const char *const *listen;    /* Where it listens for clients. */
	uint32_t listen_count;
	uint16_t *ports_out;          /* Receives the listen_count ports that were bound. */
	const char *advertise;        /* Comma-separated URLs for clients. "": those in `listen`. "none": no URL. */
	struct span key;              /* The content of the cluster_key file (keys.h). */
	char settings[NODE_SETTINGS]; /* The settings that must be equal on all nodes (conflict.h). */
	uint32_t election_ms;         /* The election timeout. Most other timers are multiples of it. Nodes may differ. */
	uint64_t keep_bytes;          /* How much log is kept only for members that lag behind. */
	bool plain;                   /* Links to other machines may run without TLS. */
	bool local_blobs;             /* Blobs are files that each node copies, rather than objects in S3. */
	bool redirects;               /* Clients are redirected to the leader, and never relayed. */

	void *ctx;
	/* These wrap shard_open, with `cluster` and `create` in its settings, and shard_close. */
	enum err (*open)(void *ctx, const struct shard_cluster *cluster, bool create, struct shard **out, char text[256]);
	void (*close)(void *ctx, struct shard *shard);
	void (*note)(void *ctx, enum shard_level level, const char *module, const char *event, const char *text);
	void (*fatal)(void *ctx, const char *what, int errno_value); /* must not return */
};

/* Returns the errors of shard_open. The node connects to no other node before its first turn. */
enum err node_open(const struct node_config *config, struct node **out, char text[256]) MUST_CHECK;
void node_set_tls(struct node *n, struct tls_ctx *accepts, struct tls_ctx *dials); /* For new links. Takes both references. */
uint32_t node_set_key(struct node *n, struct span key); /* borrowed. Returns how many links end because their key is withdrawn */
void node_turn_until(struct node *n, uint64_t until_ns);
static inline void node_turn(struct node *n) { node_turn_until(n, UINT64_MAX); }
/* Returns a static text that explains why this node is not ready for clients, or NULL if it is ready. */
const char *node_unready(const struct node *n);
void node_stop(struct node *n); /* A leader first transfers the leadership, and a follower drains its relayed clients. */
bool node_stopped(const struct node *n);
void node_close(struct node *n);
