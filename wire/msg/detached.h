/* wire/msg/detached.h: leases that belong to a secret instead of a session. See (7.14) in docs/protocol.md. */
#pragma once

enum {
	FEATURE_DETACHED = 1 << 26, /* the broker knows detached leases */
	REPORT_FLAG_DETACHED = 128, /* in ReportItem.flags of a Start that is the first item of its frame: its bytes are the lease's secret */
	LEASE_SECRET_BYTES = 8,
	HTTP_WORKER_LINGER_MS = 60000, /* an HTTP worker exists for so long after its last poll or outcome */
};

#define FEATURE_POLLS (1ull << 32)       /* the session's credit stands for the open polls of one HTTP worker (7.15) */
#define FEATURE_LEASES_ONLY (1ull << 33) /* of HELLO: the session only reports on detached leases and transfers blobs (7.16) */
#define HTTP_WORKER_DEFAULT_NAME "http"  /* all HTTP workers without a name have this one */
