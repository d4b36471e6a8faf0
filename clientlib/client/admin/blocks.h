/* clientlib/client/admin/blocks.h: what the connected broker can do with worker blocks, for the command. Private. */
#pragma once

#include "clientlib/hillock.h"

/* False for a broker of version 0.3.0 or older, whose blocks apply in every namespace. */
bool blocks_know_namespaces(const struct hlk *c);
