/* wire/msg/detached.h: leases that belong to a secret instead of a session. See (7.14) in docs/protocol.md. */
#pragma once

enum {
	FEATURE_DETACHED = 1 << 26, /* the broker knows detached leases */
	REPORT_FLAG_DETACHED = 128, /* in ReportItem.flags of a Start that is the first item of its frame: its bytes are the lease's secret */
	LEASE_SECRET_BYTES = 8,
};
