/* hillock_cluster.h: the part of hillock.h about nodes and clusters. Programs include hillock.h, which includes this file. */
#include "hillock.h"
#ifndef HILLOCK_CLUSTER_H
#define HILLOCK_CLUSTER_H

#ifdef __cplusplus
extern "C" {
#endif

/* ---------------------------------------------------------------- nodes and clusters (blocking, as administration) */

/* Makes the broker reload its certificates and settings. If they are invalid, it keeps the current ones. `text` receives which changes
 * were applied and which need a restart. */
HLK_API int hlk_node_reload(struct hlk *c);
HLK_API int hlk_node_reload_text(struct hlk *c, char *text, size_t size);

/* You need none of the following to use a cluster: a client learns the other nodes from any node, and follows the leader. A single broker
 * returns HLK_WRONG_STATE. */
struct hlk_node_row {
	const char *name;
	const char *role;          /* leader, follower, standby (cannot vote yet), stale (from before a recovery) */
	const char *state;         /* up, joining, mending, stalled, full, down, incompatible, foreign, recovered, diverged, removed */
	const char *url, *address; /* url is for clients ("" = not known), address for other nodes */
	const char *release;
	uint64_t lag, disk_free;   /* lag in log entries, disk_free in bytes */
	int64_t clock_ms;          /* how far its clock is ahead of the node that answers */
	const char *detail;        /* the problem, such as a setting that differs; "" = none beyond state */
	uint64_t certificate_expires_ms; /* of its TLS certificate chain, since 1970; 0 = no certificate, or unknown */
	int64_t may_stop;          /* 1: you can stop this node now; 0: you cannot; -1: not reported (a broker of 0.2.0) */
	const char *difference;    /* the part of `detail` about a blob setting that differs between the nodes; "" = none */
	int64_t cordoned;          /* 1: it leads only if no other node can (hlk_cluster_cordon); otherwise 0 */
};
typedef void hlk_node_fn(const struct hlk_node_row *row, void *ctx); /* the row is valid until the callback returns */
/* Lists the nodes. *may_lose (may be NULL) is how many more node failures the cluster tolerates. It is 0 while the certificate of a voter
 * is expired. */
HLK_API int hlk_cluster_show(struct hlk *c, uint32_t *may_lose, hlk_node_fn *each, void *ctx);
/* Allows a node with this name to join. It becomes a voter once it has caught up. */
HLK_API int hlk_cluster_add(struct hlk *c, const char *name, const char *address);
/* Removes a node. Returns HLK_WRONG_STATE if it is the leader, or if the remaining nodes would have no majority that is up and has every
 * blob. */
HLK_API int hlk_cluster_remove(struct hlk *c, const char *name);
/* Starts a leadership transfer to this node, or to any suitable node (NULL). `text` receives the name of the target. */
HLK_API int hlk_cluster_transfer(struct hlk *c, const char *name, char *text, size_t size);
/* Keeps a running node from leading, unless no other node can lead. That lasts until hlk_cluster_uncordon, also over restarts. If the node
 * leads, a transfer starts. `text` receives the name of the node that leads afterwards. Returns HLK_WRONG_STATE if the node is down, and
 * HLK_UNSUPPORTED if it or the leader is older than 0.7.0. */
HLK_API int hlk_cluster_cordon(struct hlk *c, const char *name, char *text, size_t size);
/* Lets a cordoned node lead again. It must be running. `text` is as for hlk_cluster_cordon. */
HLK_API int hlk_cluster_uncordon(struct hlk *c, const char *name, char *text, size_t size);
/* Writes the URLs of a cluster that this client was given or has learned, with commas, the current one first. Pass them as the url of a
 * new client, so that it finds the cluster after the first nodes were replaced. Does not block. URLs that do not fit are left out.
 * While it is connected through a given URL that the cluster does not name, such as a load balancer, only the given URLs are written.
 * Returns how many were written: 0 for a single broker, before the first connection, and with find://. */
HLK_API uint32_t hlk_cluster_urls(const struct hlk *c, char *urls, size_t size);

#ifdef __cplusplus
}
#endif

#endif
