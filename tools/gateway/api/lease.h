/* tools/gateway/api/lease.h: the lease of an HTTP worker. docs/guides/http-workers.md is the manual, and ADR 103 has the design.
 *
 * 1. The broker holds the lease, detached from every session. Its text has all that a gateway needs to report on it.
 * 2. A report can be repeated at any time, because the broker accepts one outcome and recognizes it again. */
#pragma once

#include "tools/gateway/questions.h"
#include "tools/gateway/request.h"

enum { LEASE_TEXT_BYTES = 64, LEASE_MIN_MS = 100, LEASE_MAX_MS = 86400000 };
#define OPTION_LEASE(help) { "lease", OPTION_DURATION, 0, "D", NULL, LEASE_MIN_MS, LEASE_MAX_MS, help }

struct lease {
	struct task_ref ref;
	uint64_t secret; /* never 0 */
};

struct lease lease_new(struct task_ref ref);
void lease_write(struct lease lease, char out[LEASE_TEXT_BYTES]);
bool lease_read(struct request *r, const char *text, struct lease *out); /* false: the request has its answer */
bool lease_is_supported(struct request *r, const struct hlk *hlk);       /* by the broker. False: the request has its answer */

/* Begin with zeros, and set `replied`. In a REPLY with OK, `count` is how long the worker may be silent, in milliseconds, and
 * `asked` is 1 if the task is being cancelled. */
struct lease_report {
	void (*replied)(struct lease_report *report, const struct msg_reply *m);
	struct question question;
	struct timer again;
	struct gateway *g;
	struct lease lease;
	uint32_t lease_ms;       /* 0: as long as before */
	struct report_item item; /* without a verb, the report only detaches or renews the lease */
	struct buf bytes;
	uint32_t renewals_due;   /* before a large report is sent again; while it is not 0, the frame under way is such a renewal */
};

/* Copies the item's data, and sends the report again after each reconnect, and while the broker is too busy for it. */
void lease_report_send(struct lease_report *report, struct gateway *g, struct hlk *hlk, struct span data);
void lease_report_end(struct lease_report *report); /* also before its reply, and if it was never sent */
bool lease_report_is_awaited(const struct gateway *g, const struct hlk *hlk); /* does any report of this client lack its reply? */
/* A Release that is logged, and puts the task back in its old place. */
static inline struct report_item release_at_once(void)
{
	return (struct report_item){ .verb = REPORT_RELEASE, .flags = REPORT_FLAG_DELAY, .class_code = ERR_CANCELLED };
}

void take_post(struct request *r); /* api_take.c */
