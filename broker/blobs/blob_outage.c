/* broker/blobs/blob_outage.c: see blob_outage.h. */
#include "blob_service.h"

#include "broker/state/blob_marks.h"
#include "broker/tasks/lease/outage.h"

enum {
	WATCH_MS = 200,
	OVERDUE_MS = 2000,    /* a payload read that S3 has not answered is refused after this, or after twice the slowest success */
	OVERDUE_FACTOR = 5,   /* the limit is this many times longer once the reader has data, which it would have to fetch again */
	REFUSE_MS = 8000,     /* after a slow failure, further payload reads are refused for this long */
	READ_ERROR_MS = 5000, /* two disk errors this far apart mark a blob damaged */
	MARKS_MS = 300000,    /* failures are remembered for one to two times this */
};

bool session_holds_tasks(const struct session *session)
{
	return session && session->holder && tasks_holder_leases(session->holder) > 0;
}

static enum payload_use use_of(const struct blob_desk *d, const struct session *session, uint64_t number)
{
	const struct blob *b = blobs_by_number(tasks_blobs(d->s->tasks), number);
	return b && session_holds_tasks(session) ? tasks_payload_use(session->holder, b) : PAYLOAD_OF_NO_TASK;
}

/* ---- timers ---- */

static void watch(struct shard *s, struct timer *t)
{
	struct blob_desk *d = s->blobs;
	struct blob_outage *o = &d->outage;
	o->elapsed_ms = s->clock.now_ms - o->watched_ms;
	o->watched_ms = s->clock.now_ms;
	reads_watch(d);
	uploads_watch(d);
	map64_free(&o->extended, NULL);
	if (d->reads.first || d->uploads)
		timer_set(s, t, s->clock.now_ms + WATCH_MS);
}

void outage_watch(struct blob_desk *d)
{
	struct blob_outage *o = &d->outage;
	if (o->watch.link)
		return;
	o->watch.fire = watch;
	o->watched_ms = d->s->clock.now_ms;
	timer_set(d->s, &o->watch, o->watched_ms + WATCH_MS);
}

void outage_tick(struct blob_desk *d)
{
	struct blob_outage *o = &d->outage;
	if (d->s->clock.now_ms - o->aged_ms < MARKS_MS)
		return;
	o->aged_ms = d->s->clock.now_ms;
	o->slowest_ms /= 4;
	blob_marks_age(tasks_blobs(d->s->tasks));
}

/* Gives all tasks of the session the time since the last watch, once. */
static void session_waits(struct blob_desk *d, const struct session *session, enum store_wait wait)
{
	struct blob_outage *o = &d->outage;
	if (!session_holds_tasks(session) || ids_get(&o->extended, (uintptr_t)session->holder))
		return;
	ids_put(&o->extended, (uintptr_t)session->holder, session->holder);
	tasks_extend_deadlines(session->holder, NULL, wait, o->elapsed_ms, d->s->clock.wall_ms);
}

/* ---- reads ---- */

static void probed(struct blob_job *job, enum err code)
{
	struct blob_outage *o = job->ctx;
	o->probing = false;
	if (code == ERR_OK || code == ERR_NOT_FOUND || code == ERR_DAMAGED)
		o->refuse_until_ms = 0;
}

bool outage_refuses_read(struct blob_desk *d, const struct session *session, const struct blob *b)
{
	struct blob_outage *o = &d->outage;
	if (d->s->clock.now_ms >= o->refuse_until_ms || use_of(d, session, b->number) != PAYLOAD_OF_TASK)
		return false;
	if (!o->probing) {
		o->probing = true;
		o->probe = (struct blob_job){ .done = probed, .ctx = o };
		d->backend->v->check(d->backend, &o->probe, &(struct blob_key){ .number = b->number }, b->size);
	}
	return !outage_read_failed(d, session, b->number, 0);
}

void outage_read_succeeded(struct blob_desk *d, uint64_t took_ms)
{
	d->outage.refuse_until_ms = 0;
	d->outage.slowest_ms = MAX_OF(d->outage.slowest_ms, took_ms);
}

bool outage_read_failed(struct blob_desk *d, const struct session *session, uint64_t number, uint64_t took_ms)
{
	enum payload_use use = use_of(d, session, number);
	blob_mark_set(tasks_blobs(d->s->tasks), BLOB_MARK_READ, number, d->s->clock.wall_ms);
	if (use == PAYLOAD_OF_TASK && took_ms >= WATCH_MS && blob_backend_is_s3(d->backend))
		d->outage.refuse_until_ms = d->s->clock.now_ms + REFUSE_MS;
	return session_holds_tasks(session) && use != PAYLOAD_OF_TASK;
}

bool outage_read_waits(struct blob_desk *d, const struct session *session, uint64_t number, uint64_t waited_ms, bool has_data)
{
	const struct blob_outage *o = &d->outage;
	if (waited_ms < WATCH_MS / 2)
		return false;
	enum payload_use use = use_of(d, session, number);
	if (use == PAYLOAD_OF_NO_TASK) { /* it is not known which task waits, so the ordinary latency of the store must not count */
		if (waited_ms >= BLOB_RETRY_MS / 2)
			session_waits(d, session, WAIT_FOR_READ);
		return false;
	}
	tasks_extend_deadlines(session->holder, blobs_by_number(tasks_blobs(d->s->tasks), number), WAIT_FOR_READ,
			       MIN_OF(waited_ms, o->elapsed_ms), d->s->clock.wall_ms);
	uint64_t limit = MAX_OF((uint64_t)OVERDUE_MS * (has_data ? OVERDUE_FACTOR : 1), 2 * o->slowest_ms);
	return use == PAYLOAD_OF_TASK && waited_ms >= limit && blob_backend_is_s3(d->backend);
}

enum err outage_classify(struct blob_desk *d, uint64_t number, enum err code, const char *text)
{
	struct blobs *x = tasks_blobs(d->s->tasks);
	const struct blob *b = blobs_by_number(x, number);
	uint64_t now_ms = d->s->clock.wall_ms, failed_ms = blob_mark_time(x, BLOB_MARK_READ, number);
	if (code == ERR_IO) { /* marking it lets another node's copy, or a new upload, replace a file on a bad sector */
		if (shard_copies_blobs(d->s) || (failed_ms != 0 && failed_ms + READ_ERROR_MS <= now_ms))
			blob_is_damaged(d, number, text);
		return ERR_UNAVAILABLE;
	}
	if (code != ERR_DAMAGED && code != ERR_NOT_FOUND)
		return code;
	if (!location_proves_loss(d, number))
		return ERR_UNAVAILABLE;
	if (b && !b->damaged) /* a task fails only when a second read finds the same */
		blob_mark_set(x, BLOB_MARK_READ, number, now_ms);
	blob_is_damaged(d, number, text);
	return ERR_DAMAGED;
}

/* ---- uploads ---- */

void outage_upload_waits(struct blob_desk *d, const struct session *session)
{
	session_waits(d, session, WAIT_FOR_UPLOAD);
}

void outage_upload_failed(const struct session *session, enum err code)
{
	bool of_store = code == ERR_UNAVAILABLE || code == ERR_DISK_FULL || code == ERR_SECURITY || code == ERR_INTERNAL;
	if (of_store && session_holds_tasks(session))
		tasks_upload_failed(session->holder, session->shard->clock.wall_ms);
}
