/* clientlib/client/producer_large.h: payloads of tasks that travel inline although they are above hlk_blob_above. Private. */
#pragma once

#include <stdint.h>

struct hlk;
struct submit_frame;

/* As hlk_blob_above, for the payloads of tasks. */
uint64_t producer_blob_above(const struct hlk *c);

/* The frame is over, or its large payload becomes a blob. Another one gets its turn with the next flush. */
void producer_large_ends(struct hlk *c, struct submit_frame *f);
