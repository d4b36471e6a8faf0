/* broker/cluster/upkeep.h: keeps a node running when its data directory fails it: files are deleted, or the disk has no room to open
 * the store. */
#pragma once

#include "broker/links/link.h"

struct node;

struct upkeep {
	uint64_t check_ms; /* of the next look at the files */
	uint64_t retry_ms; /* the store is closed for lack of space, and is opened again then; 0: it is not */
	bool told_full;
	bool promised;     /* files were lost, "vote" and "identity" were written again, and the store has not been opened since */
	bool refills;      /* after that the log did not open: the member keeps its number, and takes a snapshot from any node */
};

void upkeep_check(struct node *n); /* looks at the files now. If some are lost, the store has to be reopened */
void upkeep_tick(struct node *n);
void upkeep_wait_for_space(struct node *n, const char *why, uint64_t tried_ms); /* tried_ms: how long the failed attempt took */
