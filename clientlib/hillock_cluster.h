/* hillock_cluster.h: the part of hillock.h about nodes and clusters. Included by it; programs include hillock.h. */
#include "hillock.h"
#ifndef HILLOCK_CLUSTER_H
#define HILLOCK_CLUSTER_H

#ifdef __cplusplus
extern "C" {
#endif

/* ---------------------------------------------------------------- nodes and clusters (blocking, as administration) */

/* The broker reads certificates and settings again; no good: it keeps what it has. text: what was taken over, what waits for a restart. */
HLK_API int hlk_node_reload(struct hlk *c);
HLK_API int hlk_node_reload_text(struct hlk *c, char *text, size_t size);

/* A client needs none of the following to use a cluster: from the URL of any node it learns the others, and follows the leader.
 * A broker that is alone answers HLK_WRONG_STATE. */
struct hlk_node_row {
	const char *name;
	const char *role;          /* leader, follower, standby (it has no vote yet), stale (from before a recovery) */
	const char *state;         /* up, joining, mending, stalled, full, down, incompatible, foreign, recovered, diverged, removed */
	const char *url, *address; /* for clients ("" = not known); for other nodes */
	const char *release;
	uint64_t lag, disk_free;   /* entries of the log; bytes */
	int64_t clock_ms;          /* how far it is ahead of the node that answers */
	const char *detail;        /* what is wrong with it, such as the setting that differs; "" = nothing to add to state */
	uint64_t certificate_expires_ms; /* of its TLS certificate chain, since 1970; 0 = it has none, or that is not known */
	int64_t may_stop;          /* 1: you can stop this node now; 0: you cannot; -1: not reported (a broker of 0.2.0) */
};
typedef void hlk_node_fn(const struct hlk_node_row *row, void *ctx); /* borrowed until return */
/* *may_lose (may be NULL): so many more nodes may fail before the cluster stops. 0 while a voter's certificate is expired. */
HLK_API int hlk_cluster_show(struct hlk *c, uint32_t *may_lose, hlk_node_fn *each, void *ctx);
/* A node of this name may join from now on. It gets its vote once it has copied everything. */
HLK_API int hlk_cluster_add(struct hlk *c, const char *name, const char *address);
/* HLK_WRONG_STATE: it leads, or the remaining nodes would have no majority that is up and has every blob. */
HLK_API int hlk_cluster_remove(struct hlk *c, const char *name);
/* The leader begins to hand over to this node (NULL: to any), whose name is in text then. */
HLK_API int hlk_cluster_transfer(struct hlk *c, const char *name, char *text, size_t size);
/* Writes the URLs of a cluster that this client was given or has learned, with commas, the current one first. Pass them as the url of a
 * new client, so that it finds the cluster after the first nodes were replaced. Does not block. URLs that do not fit are left out.
 * While it is connected through a given URL that the cluster does not name, such as a load balancer, only the given URLs are written.
 * Returns how many were written: 0 for a single broker, before the first connection, and with find://. */
HLK_API uint32_t hlk_cluster_urls(const struct hlk *c, char *urls, size_t size);

#ifdef __cplusplus
}
#endif

#endif
