/* tools/cmd/doctor/nodes.h: the checks of `hillock doctor` that concern each node of a cluster. */
#pragma once

#include "rows.h"

extern const char closed_at_once[];

bool was_closed_at_once(const struct hlk_error *error);
/* Both return false if there is nothing to report. */
bool describe_refusals(const struct doctor *d, char *text, size_t size);
bool describe_gap(const struct doctor *d, char *text, size_t size);

/* A session with whichever node of `url` answers first. It needs no leader. Returns NULL, with *error, if none answers soon. */
struct hlk *connect_to_node(const struct cli *cli, const char *url, struct hlk_error *error);

void look_sides(struct doctor *d); /* sides.c */
/* Adds a row if claim_wait is 0 in the figures of `node`. `name` is that of a follower, or "". */
void look_claim_wait(struct doctor *d, const struct doctor *node, const char *name);
void look_cluster(struct doctor *d);
void look_without_leader(struct doctor *d);
