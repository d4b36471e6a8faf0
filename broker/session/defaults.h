/* broker/session/defaults.h: what a shard does where nobody says otherwise. Settings of hillockd (broker/settings/settings.def) begin
 * with the same. */
#pragma once

#define SECOND 1000ull /* times are in ms */
#define MINUTE (60 * SECOND)
#define HOUR (60 * MINUTE)
#define KIB 1024ull
#define MIB (1024 * KIB)
#define GIB (1024 * MIB)

#define ADMIN_SPARE_CONNS 4 /* beyond conns_max and sessions_max, so that the local administrator can look at a full broker */

#define DEFAULT_CONNS_MAX 16384
#define DEFAULT_MEMORY_MAX GIB
#define DEFAULT_OUT_BUFFER_SOFT MIB
#define DEFAULT_OUT_BUFFER_MAX (64 * MIB)
#define DEFAULT_HANDSHAKES_MAX 8192
#define DEFAULT_ADDRESS_CONNS_MAX 16384
#define DEFAULT_ADDRESS_RATE 1000
#define DEFAULT_ADDRESS_BURST 20000
#define DEFAULT_LOGIN_FAILURES_MAX 10
#define DEFAULT_LOGIN_PENALTY_MAX_MS MINUTE
#define DEFAULT_FRAME_MS (30 * SECOND)
#define DEFAULT_HEARTBEAT_MS (5 * SECOND)
#define DEFAULT_GRACE_MS (30 * SECOND)
#define DEFAULT_WATCHES_MAX 4000000
#define DEFAULT_STOP_MS (5 * SECOND)
#define DEFAULT_ACCESS_TOKEN_MS HOUR
#define DEFAULT_SEGMENT_BYTES (64 * MIB)
#define DEFAULT_CACHE_BYTES (64 * MIB)
#define DEFAULT_RESERVE_SEGMENTS 2
#define DEFAULT_TASK_BLOB_ABOVE MIB
#define DEFAULT_BLOB_ABOVE (256 * KIB)
#define DEFAULT_BLOB_MAX (64 * GIB)
#define DEFAULT_BLOB_MEMORY (16 * MIB)
#define DEFAULT_BLOB_GRACE_MS (10 * MINUTE)
#define DEFAULT_BLOB_UPLOADS 256
#define DEFAULT_BLOB_SESSION_UPLOADS 16
