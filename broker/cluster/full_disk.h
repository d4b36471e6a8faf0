/* broker/cluster/full_disk.h: a leader whose disk fills up hands over to a node with more room, before it refuses work. */
#pragma once

#include "node_impl.h"

/* Of a leader. Begins the handover if its disk is filling up and a majority of the others have clearly more room. True while that is so:
 * the caller then lets new work wait. `look_now` asks the file system instead of using the log's sample, which can be a second old. */
bool full_disk_hands_over(struct node *n, bool look_now);
