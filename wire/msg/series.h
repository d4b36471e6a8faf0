/* wire/msg/series.h: HELLO.series, which tells a late attempt to connect from a new one. See (3.8) in docs/protocol.md, and ADR 118. */
#pragma once

#define FEATURE_SERIES (1ull << 34) /* of WELCOME: the broker has read HELLO.series, and is a node of a cluster */
