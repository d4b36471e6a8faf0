/* broker/blobs/blob_outage.h: what happens to the transfers of workers while the blob store fails. See docs/adr/0024-blob-outages.md.
 *
 * 1. A read of a task's payload is refused quickly, so that the worker can do other tasks. Its Fail is excused (tasks/lease/outage.h).
 * 2. Any other read of a session that holds tasks waits and is retried. So does the payload of a never-again task, and an upload to S3.
 * 3. Time that a task spends waiting for the store is added to its deadlines.
 * 4. A session that holds no task gets the error. */
#pragma once

#include "wire/base/map64.h"
#include "broker/session/session.h"

struct blob_outage {
	struct timer watch;        /* armed while there are transfers */
	uint64_t watched_ms;       /* when it last fired */
	uint64_t elapsed_ms;       /* between its last two firings */
	struct map64 extended;     /* holders whose deadlines were all extended in this firing */
	uint64_t refuse_until_ms;  /* S3 is slow to answer: until then, payload reads are refused at once */
	struct blob_job probe;     /* meanwhile, one request at a time finds out whether S3 is back */
	bool probing;
	uint64_t slowest_ms;       /* the longest that a successful read has taken lately */
	uint64_t aged_ms;          /* when failure marks were last aged */
};

/* True if the session has a lease. It may be NULL. */
bool session_holds_tasks(const struct session *session);

/* A transfer begins. */
void outage_watch(struct blob_desk *d);
void outage_tick(struct blob_desk *d);
/* True if this read is refused without waiting for the store. */
bool outage_refuses_read(struct blob_desk *d, const struct session *session, const struct blob *b);
void outage_read_succeeded(struct blob_desk *d, uint64_t took_ms);
/* The blob cannot be read now. Returns true if the read is to wait and be retried, false if it is to be refused. */
bool outage_read_failed(struct blob_desk *d, const struct session *session, uint64_t number, uint64_t took_ms);
/* From the watch timer: the read has waited this long for the store. Returns true if it is overdue and is to be refused. */
bool outage_read_waits(struct blob_desk *d, const struct session *session, uint64_t number, uint64_t waited_ms, bool has_data);
/* From the watch timer: an upload has waited for the store since the last firing. */
void outage_upload_waits(struct blob_desk *d, const struct session *session);
void outage_upload_failed(const struct session *session, enum err code);
/* The backend has reported `code` for this blob. Marks it damaged if that is proven, and returns the code for the reader. */
enum err outage_classify(struct blob_desk *d, uint64_t number, enum err code, const char *text);
