/* broker/cluster/progress.h: notices that blobs are moving between nodes, and has the clients that wait for them told so.
 *
 * Only a copy that gets further than it has been counts. One that fails and starts again keeps no client waiting. */
#pragma once

#include "broker/links/link.h"

enum { PROGRESS_COPIES = 128 };

struct node;

struct progress {
	struct { uint64_t peer, number, offset; } copies[PROGRESS_COPIES]; /* the most recent first */
	uint64_t until_ms; /* clients are told until then */
	uint64_t next_ms;
};

void progress_note(struct node *n, const struct node_link *l, const struct node_msg *m); /* of each GET and DATA that arrives */
void progress_tick(struct node *n);
