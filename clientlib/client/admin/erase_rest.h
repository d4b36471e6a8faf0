/* clientlib/client/admin/erase_rest.h: what an erasure cannot reach by a search on the leader, for the command. Private. */
#pragma once

#include "clientlib/hillock.h"
#include "wire/base/base.h"

/* Is the client connected to a cluster? Its other nodes may have finished tasks that the leader's history lacks. */
bool erase_has_rest(const struct hlk *c);
/* Has each node erase those of these tasks that match. Their number is not known. */
int erase_rest(struct hlk *c, const struct hlk_task_filter *filter) MUST_CHECK;
/* One page of the finished tasks whose results a search can miss: matches, and those without a submission, which have no type. */
int erase_find_unmatchable(struct hlk *c, const struct hlk_task_filter *filter, uint64_t *cursor, hlk_task_row_fn *each,
			   void *ctx) MUST_CHECK;
/* False for a broker of version 0.3.0 or older, whose searches reach into other namespaces without saying so. */
bool erase_knows_namespaces(const struct hlk *c);
/* The served namespaces that have a queue or a schedule, or with `where` = "history" a finished task. A name can come more than once.
 * If the broker names namespaces that it does not serve, they are copied to the 256 bytes of `unreached`, which may be NULL. */
int erase_each_namespace(struct hlk *c, const char *where, void (*each)(const char *name, void *ctx), void *ctx,
			 char *unreached) MUST_CHECK;
/* Call it after a partial search has failed. True: the broker answered, but does not serve the client's own namespace. */
bool erase_was_turned_away(const struct hlk *c);
/* As hlk_compact. `nodes` receives the names of the nodes that may still have the old files, separated by commas. */
int erase_compact(struct hlk *c, char nodes[256]) MUST_CHECK;
