/* tools/bench/ceiling.h: the protocol between ceiling_server.c and ceiling_fleet.c. A task is its bare payload, and every other message is
 * one of these bytes. A client has one message in flight, so on loopback each read returns exactly one. */
#pragma once

#include "peer_fleet.h"

#define CEILING_JOIN "J"  /* from a new worker */
#define CEILING_DONE "D"  /* from a worker that has finished its task, and wants the next */
#define CEILING_OK   "\n" /* the answer to a task and to CEILING_JOIN */
