/* broker/links/keys.h: the keys in the file that cluster_key names.
 *
 * The whole file is one key, whatever its bytes, unless KEYS_SEPARATOR divides it into several. A node proves the first key when it dials,
 * and accepts all of them. A byte order mark before a key, and blanks and line ends after it, are not part of it. */
#pragma once

#include "wire/base/span.h"

#define KEYS_SEPARATOR "--- also accept ---"
enum { KEYS_MAX = 8, KEY_BYTES_MIN = 16 };

struct keys {
	struct span at[KEYS_MAX]; /* borrowed from the file's bytes */
	uint32_t count;
};

/* False: there are more than KEYS_MAX. Their lengths are not checked. */
bool keys_read(struct span file, struct keys *out);
