/* tools/cmd/doctor/nodes.h: the checks of `hillock doctor` that concern each node of a cluster. */
#pragma once

#include "rows.h"

extern const char closed_at_once[];

bool was_closed_at_once(const struct hlk_error *error);
/* Both return false if there is nothing to report. */
bool describe_refusals(const struct doctor *d, char *text, size_t size);
bool describe_gap(const struct doctor *d, char *text, size_t size);

void look_cluster(struct doctor *d);
void look_without_leader(struct doctor *d);
