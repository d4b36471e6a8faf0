/* tests/simbroker/cluster_damage.h: damage on the disks of any number of nodes, and read errors that pass. */
#pragma once

#include "cluster.h"

/* Damages batches on one, some or all nodes. Each batch keeps an intact copy on a node whose disk is never lost. */
void damage_rot(struct cluster *x);
/* A few reads fail once each, on whichever nodes make them. */
void damage_fail_reads(struct cluster *x);
/* Every node checks its segments now, instead of at its next pass. */
void damage_scrub_now(struct cluster *x);
/* Has this node completed a scrub that began after the last damage to its disk, and repaired what that has found? */
bool damage_is_scrubbed(const struct machine *m);
