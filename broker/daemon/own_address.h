/* broker/daemon/own_address.h: waits at startup until the node's own name resolves to an address of this machine.
 *
 * A pod often starts before the name service knows its name, or while the name still has the address of the previous pod. */
#pragma once

#include "broker/settings/config.h"
#include "log_lines.h"

/* Blocks without a time limit, and logs what it waits for. A cluster node waits for every name that it listens on. A single node waits
 * only for names that begin with its host name or node name, so that a mistyped name remains an immediate error. */
void own_address_wait(const struct config *c, struct note *note);
