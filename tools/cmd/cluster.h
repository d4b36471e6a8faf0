/* tools/cmd/cluster.h: what `hillock cluster show` shares with `hillock doctor`. */
#pragma once

struct hlk_node_row;

/* What to do about a node that a recovery has separated from others; NULL for any other node. */
const char *cluster_split_advice(const struct hlk_node_row *row);
