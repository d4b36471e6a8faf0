/* wire/base/crc32_ieee.h: the CRC-32 of zlib and Ethernet. Python and Node.js compute it in native code, which they cannot for CRC-32C. */
#pragma once

#include "span.h"

/* Continues `crc`, which is 0 at the start, over `bytes`. Thread-safe. */
uint32_t crc32_ieee(uint32_t crc, struct span bytes);
