/* wire/msg/late_ack.h: lets the broker send REPORTED together with its next frame. See (7.10) in docs/protocol.md. */
#pragma once

enum {
	REPORT_FLAG_LATE_ACK = 16, /* in ReportItem.flags of a Complete: the client is not waiting for the acknowledgement */
	LATE_ACK_MS = 500,         /* the longest delay */
	LATE_ACKS_MAX = 16,        /* the most items that are delayed */
};
