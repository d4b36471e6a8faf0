/* storage/io/pages.h: memory that a disk reads from. It is not in pictures of memory (io_image). */
#pragma once

#include "wire/base/span.h"

/* `bytes` is a multiple of DISK_BLOCK. Huge pages make a large write one piece for the disk, instead of one for each 4 KiB. But the first
 * touch of one can take milliseconds. */
uint8_t *pages_new(size_t bytes, bool huge);
void pages_free(uint8_t *data, size_t bytes);
/* Returns the whole pages within these bytes of any allocation to the system. Their content is lost. */
void pages_discard(struct span bytes);
