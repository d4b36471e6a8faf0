/* broker/blobs/blob_upload.c: blobs on their way in. See blob_service.h.
 *
 *   BLOB_PUT -> credit -> BLOB_CHUNK ... -> helper thread (hash) and backend (write) -> BLOB_END -> finish -> REC_BLOB -> BLOB_STATE
 *
 * 1. Everything before `offset` has been taken, everything before `done` is hashed and written. What lies between credit and done has its
 *    place in memory: promised until it comes, in chunks from then on.
 * 2. An upload lives on without a connection as long as its session does, and may be taken over by another session of the same principal
 *    that names its number. It ends with its session, or with its first error.
 * 3. It is freed when the backend and the helper thread are done with it. */
#include "blob_upload.h"
#include "broker/permit/blob.h"
#include "broker/session/audit.h"
#include "broker/session/memory.h"
#include "wire/base/crc32_ieee.h"
#include "wire/msg/receipt.h"

#include <stdarg.h>

enum { CHUNK_MIN = 64 << 10, UPLOAD_PRESIGN_S = 3600 };

/* ---- answers ---- */

static void say(struct conn *c, const struct msg_blob_state *m)
{
	if (!c || c->closing || c->gone)
		return;
	const struct cause cause = refusal_noted(c, (enum err)m->code, m->cause, m->text);
	c->s->answer.kind = FRAME_BLOB_STATE;
	c->s->answer.blob_state = *m;
	c->s->answer.blob_state.cause = cause;
	msg_encode(conn_out(c), &c->s->answer, 0, NULL, 0);
	conn_touch(c);
}

static struct conn *conn_of(const struct upload *u)
{
	return u->session ? u->session->conn : NULL;
}

PRINTF_LIKE(3, 0) static void refuse_list(struct conn *c, struct msg_blob_state m, const char *format, va_list args)
{
	char text[512];
	(void)vsnprintf(text, sizeof text, format, args);
	m.text = span_str(text);

	c->s->blobs->totals.upload_failures++;
	outage_upload_failed(c->session, (enum err)m.code);
	say(c, &m);
}

PRINTF_LIKE(5, 6)
static void refuse(struct conn *c, uint32_t id, enum err code, uint32_t retry_ms, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	refuse_list(c, (struct msg_blob_state){ .upload = id, .code = (uint16_t)code, .retry_after_ms = retry_ms }, format, args);
	va_end(args);
}

PRINTF_LIKE(5, 6)
static void refuse_at(struct conn *c, uint32_t id, enum err code, enum refusal limit, const char *format, ...)
{
	const struct msg_blob_state m = { .upload = id, .code = (uint16_t)code, .cause = cause_of_limit(limit),
					  .retry_after_ms = code == ERR_RESOURCE_EXHAUSTED ? BLOB_RETRY_MS : 0 };
	va_list args;
	va_start(args, format);
	refuse_list(c, m, format, args);
	va_end(args);
}

static void say_stored(struct conn *c, uint32_t id, const struct blob *b)
{
	say(c, &(struct msg_blob_state){ .upload = id, .number = b->number, .offset = b->size, .credit = b->size, .stored = true,
					 .digest = span_of(b->digest, BLOB_DIGEST), .size = b->size });
}

static void say_state(struct upload *u)
{
	say(conn_of(u), &(struct msg_blob_state){ .upload = u->id, .number = u->number, .offset = u->offset, .credit = u->credit,
						  .url = span_str(u->url) });
}

/* ---- coming and going ---- */

static void session_leave(struct upload *u)
{
	if (!u->session)
		return;
	struct upload **at = &errands_of(u->session)->uploads;
	while (*at != u)
		at = &(*at)->session_next;
	*at = u->session_next;
	errands_of(u->session)->upload_count--;
	tenant_give(u->session->tenant, STOCK_UPLOADS, 1);
	u->session = NULL;
}

static void session_join(struct upload *u, struct session *session)
{
	u->session = session;
	u->session_next = session->errands->uploads;
	errands_of(session)->uploads = u;
	errands_of(session)->upload_count++;
	tenant_take(session->tenant, STOCK_UPLOADS, 1);
}

static void chunk_free(struct upload *u)
{
	struct upload_chunk *c = u->first;
	u->first = c->next;
	if (!u->first)
		u->last = &u->first;
	u->desk->memory -= c->room;
	free(c);
}

static void upload_free(struct upload *u)
{
	struct blob_desk *d = u->desk;
	ENSURE(u->over && !u->job_busy && !u->hashing);
	while (u->first)
		chunk_free(u);
	if (u->prev)
		u->prev->next = u->next;
	else
		d->uploads = u->next;
	if (u->next)
		u->next->prev = u->prev;
	if (d->next_grant == u)
		d->next_grant = u->next;
	d->upload_count--;
	/* The backend's own clean-up fails during an outage, and does not know what a client has put by URL. A removal is retried. */
	if (u->stage < UPLOAD_HERE && (u->offset > 0 || u->url[0]) && d->s->blobs && blob_backend_is_s3(d->backend))
		remove_later(d, &(struct blob_key){ .number = u->number });
	free(u);
}

static void promise(struct upload *u, uint64_t credit)
{
	u->desk->promised += credit - u->credit; /* also downwards */
	u->credit = credit;
}

/* No more of it. What is under way is waited for. */
static void end(struct upload *u)
{
	if (u->over)
		return;
	u->over = true;
	promise(u, u->offset);
	session_leave(u);
	if (u->writer)
		u->desk->backend->v->abandon(u->writer);
	u->writer = NULL;
	u->desk->due = true;
}

static void fail_because(struct upload *u, enum err code, struct cause cause, const char *text)
{
	if (u->over)
		return;
	bool later = code == ERR_UNAVAILABLE || code == ERR_DISK_FULL || code == ERR_TIMEOUT;
	u->desk->totals.upload_failures++;
	outage_upload_failed(u->session, code);
	say(conn_of(u), &(struct msg_blob_state){ .upload = u->id, .code = (uint16_t)code, .text = span_str(text), .number = u->number,
						  .retry_after_ms = later ? BLOB_RETRY_MS : 0, .cause = cause });
	end(u);
}

PRINTF_LIKE(3, 4)
static void fail(struct upload *u, enum err code, const char *format, ...)
{
	char text[512];
	va_list args;
	va_start(args, format);
	(void)vsnprintf(text, sizeof text, format, args);
	va_end(args);
	fail_because(u, code, no_cause(), text);
}

static void fail_at_blob_max(struct upload *u)
{
	char text[128];
	(void)snprintf(text, sizeof text, "the blob exceeds the limit of %llu bytes (blob_max)",
		       (unsigned long long)u->desk->s->config.blob_max);
	fail_because(u, ERR_TOO_BIG, cause_of_limit(REFUSED_blob_max), text);
}

/* What the backend calls a lack of room is a full disk. */
static void backend_failed(struct upload *u, enum err code)
{
	fail(u, code == ERR_RESOURCE_EXHAUSTED ? ERR_DISK_FULL : code, "upload %llu: %s", (unsigned long long)u->number, u->job.text);
}

/* For an upload that the broker refuses without asking S3: `text`, and the cause of the last failure if there is one. */
enum { EXPLAINED_TEXT = 512 };
static const char *with_cause(struct blob_desk *d, const char *text, char out[EXPLAINED_TEXT])
{
	char cause[BLOB_JOB_TEXT];
	if (!blob_health_cause(d, cause)[0])
		return text;

	(void)snprintf(out, EXPLAINED_TEXT, "%.120s (%s)", text, cause);
	return out;
}

/* ---- the bytes ---- */

static void work_run(void *ctx)
{
	struct upload *u = ctx;
	const struct span bytes = span_of(u->to_hash->data, u->to_hash->size);
	content_hash_add(&u->hash, bytes);
	u->crc32 = crc32_ieee(u->crc32, bytes);
}

static void work_done(void *ctx)
{
	struct upload *u = ctx;
	u->desk->works--;
	u->hashing = false;
	u->to_hash->hashed = true;
	u->to_hash = u->to_hash->next;
	u->desk->due = true;
}

/* A job of the writer is over. False: it failed, which is told. */
static bool job_done(struct upload *u, enum err code)
{
	u->job_busy = false;
	u->desk->due = true;
	if (code != ERR_OK && !u->over)
		backend_failed(u, code);
	return code == ERR_OK;
}

static void written(struct blob_job *job, enum err code)
{
	struct upload *u = job->ctx;
	if (!job_done(u, code))
		return;
	u->to_write->written = true;
	u->to_write = u->to_write->next;
}

/* The backend has it, durably, and nobody can find it yet. */
static void finished(struct blob_job *job, enum err code)
{
	struct upload *u = job->ctx;
	if (!job_done(u, code))
		return;
	u->writer = NULL;
	u->stage = shard_copies_blobs(u->desk->s) ? UPLOAD_HERE : UPLOAD_THERE;
}

static struct blob_job *job_of(struct upload *u, void (*done)(struct blob_job *job, enum err code))
{
	ENSURE(!u->job_busy);
	u->job = (struct blob_job){ .done = done, .ctx = u };
	u->job_busy = true;
	u->job_ms = u->desk->s->clock.now_ms;
	return &u->job;
}

/* All is in: is it what was said? */
static void compare(struct upload *u)
{
	struct blob_desk *d = u->desk;
	uint8_t digest[SHA256_BYTES];
	char is[BLOB_NAME_BYTES], said[BLOB_NAME_BYTES];
	if (u->said_size != u->offset) {
		fail(u, ERR_INTEGRITY_MISMATCH, "the upload has %llu bytes, but %llu were declared", (unsigned long long)u->offset,
		     (unsigned long long)u->said_size);
		return;
	}
	if (u->stage == UPLOAD_DIRECT) { /* only the store has seen the bytes */
		u->stage = UPLOAD_FINISHING;
		d->backend->v->check(d->backend, job_of(u, finished), &u->key, u->size);
		return;
	}
	content_hash_end(&u->hash, digest);
	if (u->has_said_crc32 && u->crc32 != u->said_crc32) {
		fail(u, ERR_INTEGRITY_MISMATCH, "the upload has the CRC-32 %08x, but %08x was declared", u->crc32, u->said_crc32);
		return;
	}
	if (u->has_said_digest && memcmp(digest, u->said, sizeof digest) != 0) {
		fail(u, ERR_INTEGRITY_MISMATCH, "the upload has digest %s, but %s was declared", blob_name(digest, is),
		     blob_name(u->said, said));
		return;
	}
	memcpy(u->key.digest, digest, sizeof digest);
	u->stage = UPLOAD_FINISHING;
	d->backend->v->finish(u->writer, job_of(u, finished), digest);
}

/* In the index, unless the same content has come to be there meanwhile. */
static void propose(struct upload *u)
{
	struct shard *s = u->desk->s;
	const struct blob *b = blobs_find(tasks_blobs(s->tasks), span_str(u->vnet), u->key.digest);
	if (log_append_room(s->log) < 4096) {
		u->desk->due = true;
		return;
	}
	const struct blob_add add = { .number = u->number, .size = u->offset, .digest = u->key.digest, .vnet = span_str(u->vnet),
				      .media = span_str(u->media), .principal = span_str(u->principal),
				      .instead = b && b->damaged ? b->number : 0 };
	if (!blobs_propose_add(s->log, &add)) {
		u->desk->due = true;
		return;
	}
	hold_urgent(s);
	u->stage = UPLOAD_ADDING;
}

static void step(struct upload *u)
{
	struct blob_desk *d = u->desk;
	if (!u->over && u->to_hash && !u->hashing) {
		u->hashing = true;
		u->work = (struct io_work){ .run = work_run, .done = work_done, .ctx = u };
		d->works++;
		io_work(d->s->io, &u->work);
	}
	if (!u->over && u->to_write && !u->job_busy)
		d->backend->v->write(u->writer, job_of(u, written), span_of(u->to_write->data, u->to_write->size));
	while (u->first && u->first->hashed && u->first->written) {
		u->done += u->first->size;
		chunk_free(u);
	}
	if (u->over) {
		if (u->stage == UPLOAD_HERE || u->stage == UPLOAD_THERE)
			remove_later(d, &u->key);
		if (!u->job_busy && !u->hashing && u->stage != UPLOAD_ADDING)
			upload_free(u);
		return;
	}
	if (u->ended && !u->first && !u->job_busy && u->stage < UPLOAD_FINISHING)
		compare(u);
	if (u->stage == UPLOAD_HERE && d->s->config.cluster->blob_spread(d->s, &u->key, u->offset))
		u->stage = UPLOAD_THERE;
	if (u->stage == UPLOAD_THERE && !u->over)
		propose(u);
}

/* ---- credit ---- */

static uint64_t window_of(const struct upload *u)
{
	const struct blob_desk *d = u->desk;
	uint64_t share = d->s->config.blob_memory / 2 / MAX_OF(d->upload_count, 1u);
	return MAX_OF(MIN_OF(MIN_OF(u->window, share), (uint64_t)BLOB_WINDOW_MAX), (uint64_t)LIMIT_BLOB_CHUNK);
}

/* As much as its window, the memory and the turn allow. False: it would have got more with more memory. */
static bool grant(struct upload *u)
{
	struct blob_desk *d = u->desk;
	if (u->over || u->stage != UPLOAD_OPEN || !conn_of(u) || u->ended)
		return true;
	if (d->location == LOCATION_WRONG)
		fail(u, ERR_UNAVAILABLE, "%s", with_cause(d, LOCATION_WRONG_TEXT, (char[EXPLAINED_TEXT]){ 0 }));
	if (u->over || d->location == LOCATION_CHECKING)
		return true;
	uint64_t want = u->done + window_of(u), size = u->size == BLOB_SIZE_UNKNOWN ? d->s->config.blob_max + 1 : u->size;
	want = MIN_OF(want, size);
	/* In steps that are worth a frame. */
	if (want <= u->credit || (want - u->credit < LIMIT_BLOB_CHUNK && want < size && u->credit > u->offset))
		return true;
	uint64_t more = want - u->credit;
	if (!desk_memory(d, more))
		more = MIN_OF(more, (uint64_t)LIMIT_BLOB_CHUNK);
	if (!desk_memory(d, more))
		return false;
	if (d->turn_bytes + more > BLOB_TURN_BYTES && d->turn_bytes > 0) {
		d->due = true;
		return true;
	}
	d->turn_bytes += more;
	promise(u, u->credit + more);
	u->active_ms = d->s->clock.now_ms;
	say_state(u);
	return true;
}

void uploads_run(struct blob_desk *d)
{
	for (struct upload *u = d->uploads, *next; u; u = next) {
		next = u->next;
		step(u);
	}
	struct upload *first = d->next_grant ? d->next_grant : d->uploads, *u = first;
	while (u) {
		bool enough = grant(u);
		d->next_grant = u; /* who found no memory is first when there is some */
		if (!enough)
			return;
		u = u->next ? u->next : d->uploads;
		d->next_grant = u;
		if (u == first)
			return;
	}
}

/* On a slow link, the next chunk may be the frame that is arriving, or wait behind it. That counts for BLOB_IDLE_MS at most, so that other
 * frames cannot keep an abandoned upload alive. The start of a frame costs its sender nothing, so only a whole step counts. */
static uint64_t last_active_ms(struct upload *u)
{
	const struct conn *c = conn_of(u);
	const bool may_be_arriving = c && u->desk->s->clock.now_ms < u->active_ms + BLOB_IDLE_MS;
	if (may_be_arriving && c->traffic->in.len >= FRAME_STEP_BYTES)
		u->step_ms = MAX_OF(u->step_ms, conn_frame_progress_ms(c));
	return may_be_arriving ? MAX_OF(u->active_ms, u->step_ms) : u->active_ms;
}

void uploads_tick(struct blob_desk *d)
{
	uint64_t now = d->s->clock.now_ms;
	bool short_of = !desk_memory(d, LIMIT_BLOB_CHUNK), s3 = blob_backend_is_s3(d->backend);
	bool parts_short = s3 && blob_s3_writers_wait(d->backend), failing = s3 && blob_s3_writes_fail(d->backend);
	for (struct upload *u = d->uploads; u; u = u->next) {
		bool stuck = u->job_busy && u->stage == UPLOAD_OPEN && now - u->job_ms >= BLOB_SLOW_MS;
		if (stuck && parts_short && failing && !session_holds_tasks(u->session)) /* behind uploads that wait out the outage */
			fail(u, ERR_UNAVAILABLE, "upload %llu: %s", (unsigned long long)u->number,
			     with_cause(d, "S3 does not accept uploads at present", (char[EXPLAINED_TEXT]){ 0 }));
		if (u->over || u->first || u->job_busy || u->hashing || u->stage > UPLOAD_DIRECT)
			continue;
		uint64_t idle = now - MIN_OF(now, last_active_ms(u));
		/* It holds memory that others wait for. */
		bool holds = (u->credit > u->offset && short_of) || (u->done > 0 && parts_short && !failing);
		if (idle >= (holds ? BLOB_SLOW_MS : u->stage == UPLOAD_DIRECT ? UPLOAD_PRESIGN_S * 1000 : BLOB_IDLE_MS))
			fail(u, ERR_TIMEOUT, "upload %llu timed out: no data for %llu s", (unsigned long long)u->number,
			     (unsigned long long)(idle / 1000));
	}
}

void uploads_copying(struct blob_desk *d)
{
	for (struct upload *u = d->uploads; u; u = u->next)
		if (!u->over && u->stage == UPLOAD_HERE)
			say_state(u);
}

void uploads_watch(struct blob_desk *d)
{
	bool failing = blob_backend_is_s3(d->backend) && blob_s3_writes_fail(d->backend);
	for (struct upload *u = d->uploads; u; u = u->next) {
		if (u->over || !(d->location == LOCATION_CHECKING || (failing && (u->job_busy || u->credit == u->offset))))
			continue;
		u->active_ms = d->s->clock.now_ms;
		outage_upload_waits(d, u->session);
	}
}

/* ---- BLOB_PUT ---- */

uint64_t upload_bytes_coming(const struct blob_desk *d)
{
	uint64_t sum = 0;
	for (const struct upload *u = d->uploads; u; u = u->next)
		sum += u->over ? 0 : u->size == BLOB_SIZE_UNKNOWN ? u->offset : u->size;
	return sum;
}

uint64_t upload_bytes_of(const struct blob_desk *d, const struct session *session)
{
	uint64_t sum = 0;
	for (const struct upload *u = d->uploads; u; u = u->next)
		if (!u->over && strcmp(u->principal, session->who.name) == 0)
			sum += u->size == BLOB_SIZE_UNKNOWN ? u->offset : u->size;
	return sum;
}

bool upload_may(const struct blob_desk *d, const struct session *session, uint64_t size, char text[256])
{
	const struct shard *s = d->s;
	uint64_t max = s->config.blob_principal_max;
	uint64_t has = blobs_bytes_of(tasks_blobs(s->tasks), span_str(session->who.name)) + upload_bytes_of(d, session);
	if (max == 0 || session->who.kind != WHO_PRINCIPAL || has + size <= max)
		return true;
	(void)snprintf(text, 256, "principal %s stores %llu bytes of blobs, and its limit is %llu (blob_principal_max)", session->who.name,
		       (unsigned long long)has, (unsigned long long)max);
	return false;
}

/* What keeps the broker from taking a new one. */
static bool put_refused(struct conn *c, const struct msg_blob_put *m)
{
	struct shard *s = c->s;
	struct blob_desk *d = s->blobs;
	const struct shard_config *k = &s->config;
	struct blobs_stats stats;
	uint64_t size = m->size == BLOB_SIZE_UNKNOWN ? 0 : m->size;
	char text[256];
	blobs_get_stats(tasks_blobs(s->tasks), &stats);
	uint64_t coming = upload_bytes_coming(d), room = d->backend->v->room(d->backend);
	bool may_be_result = c->session->holder && tasks_holder_leases(c->session->holder) > 0;
	const char *full = may_be_result ? NULL : memory_refusal(s);

	const bool lacks_disk = log_room(s->log) != LOG_ROOM_OK || room < coming || room - coming < size;
	const bool lacks_store = k->blob_store_max > 0 && stats.bytes + coming + size > k->blob_store_max;
	const bool lacks_count = c->session->who.kind == WHO_PRINCIPAL && !blobs_room_of(tasks_blobs(s->tasks), span_str(c->session->who.name));
	const bool lacks_quota = !upload_may(d, c->session, size, text);
	if (lacks_disk || lacks_store)
		collect_sooner(d, "", size);
	else if (lacks_count || lacks_quota)
		collect_sooner(d, c->session->who.name, size);

	if (s->stop.stage != STOP_NOT)
		refuse(c, m->upload, ERR_UNAVAILABLE, k->stop_retry_ms, "the broker is stopping");
	else if (full)
		refuse_at(c, m->upload, ERR_RESOURCE_EXHAUSTED, REFUSED_memory_cap, "%s", full);
	else if (d->location == LOCATION_WRONG)
		refuse(c, m->upload, ERR_UNAVAILABLE, BLOB_RETRY_MS, "%s", with_cause(d, LOCATION_WRONG_TEXT, (char[EXPLAINED_TEXT]){ 0 }));
	else if (size > k->blob_max)
		refuse_at(c, m->upload, ERR_TOO_BIG, REFUSED_blob_max, "the blob of %llu bytes exceeds the limit of %llu (blob_max)",
		       (unsigned long long)size, (unsigned long long)k->blob_max);
	else if (m->direct && c->session->who.guest) /* its digest would be taken on trust */
		refuse(c, m->upload, ERR_PERMISSION, 0, "a guest cannot upload by URL; send the blob through the broker");
	else if (m->direct && size > 5ull << 30)
		refuse(c, m->upload, ERR_TOO_BIG, 0, "S3 accepts at most 5 GiB per URL; send the blob through the broker");
	else if (c->session->errands->upload_count >= k->blob_session_uploads)
		refuse_at(c, m->upload, ERR_RESOURCE_EXHAUSTED, REFUSED_blob_session_uploads,
			  "this session already has the maximum of %u uploads (blob_session_uploads)", c->session->errands->upload_count);
	else if (d->upload_count >= k->blob_uploads || tenant_room(c->tenant, STOCK_UPLOADS, k->blob_uploads) == 0)
		refuse_at(c, m->upload, ERR_RESOURCE_EXHAUSTED, REFUSED_blob_uploads,
			  "the broker already has the maximum of %u uploads (blob_uploads)", d->upload_count);
	else if (lacks_disk)
		refuse(c, m->upload, ERR_DISK_FULL, BLOB_RETRY_MS, "the broker's disk is too full for another %llu bytes", (unsigned long long)size);
	else if (lacks_store)
		refuse_at(c, m->upload, ERR_RESOURCE_EXHAUSTED, REFUSED_blob_store_max,
			  "the blob store is full: its limit is %llu bytes (blob_store_max)", (unsigned long long)k->blob_store_max);
	else if (lacks_count)
		refuse(c, m->upload, ERR_RESOURCE_EXHAUSTED, BLOB_RETRY_MS, "this principal has reached its share of the %d blobs", (int)BLOBS_MAX);
	else if (lacks_quota)
		refuse_at(c, m->upload, ERR_RESOURCE_EXHAUSTED, REFUSED_blob_principal_max, "%s", text);
	else
		return false;
	return true;
}

static struct upload *find(const struct session *session, uint32_t id)
{
	struct upload *u = session->errands->uploads;
	while (u && u->id != id)
		u = u->session_next;
	return u;
}

static bool same_owner(const struct upload *u, const struct session *session)
{
	return u->who_kind == session->who.kind && strcmp(u->principal, session->who.name) == 0 && strcmp(u->vnet, session->vnet) == 0;
}

/* One that goes on: of this session, or of another of the same principal that is not there. */
static struct upload *resumed(struct conn *c, const struct msg_blob_put *m)
{
	struct upload *u = c->s->blobs->uploads;
	while (u && (u->number != m->number || u->over))
		u = u->next;
	if (!u || m->number == 0 || !same_owner(u, c->session) || (u->session != c->session && u->session && u->session->conn))
		return NULL;
	if (m->size != BLOB_SIZE_UNKNOWN && u->size != BLOB_SIZE_UNKNOWN && m->size != u->size)
		return NULL;
	session_leave(u);
	session_join(u, c->session);
	u->id = m->upload;
	u->active_ms = c->s->clock.now_ms;
	return u;
}

/* A digest from BLOB_PUT counts too, in case BLOB_END has only a CRC. */
static void note_digest(struct upload *u, struct span digest)
{
	if (digest.len == 0)
		return;

	memcpy(u->said, digest.data, sizeof u->said);
	u->has_said_digest = true;
}

static struct upload *begin(struct conn *c, const struct msg_blob_put *m)
{
	struct shard *s = c->s;
	struct blob_desk *d = s->blobs;
	struct upload *u = zalloc(sizeof *u);
	u->desk = d;
	u->id = m->upload;
	u->number = u->key.number = desk_number(d);
	u->size = m->size;
	u->window = LIMIT_BLOB_CHUNK;
	u->last = &u->first;
	u->active_ms = s->clock.now_ms;
	u->who_kind = (uint8_t)c->session->who.kind;
	(void)snprintf(u->principal, sizeof u->principal, "%s", c->session->who.name);
	(void)snprintf(u->vnet, sizeof u->vnet, "%s", c->session->vnet);
	(void)snprintf(u->media, sizeof u->media, "%.*s", (int)m->media_type.len, m->media_type.len ? (const char *)m->media_type.data : "");
	if (m->digest.len > 0)
		memcpy(u->key.digest, m->digest.data, BLOB_DIGEST);
	note_digest(u, m->digest);
	u->next = d->uploads;
	if (u->next)
		u->next->prev = u;
	d->uploads = u;
	d->upload_count++;
	d->totals.uploads++;
	session_join(u, c->session);
	outage_watch(d);
	if (m->direct) {
		enum err e = d->backend->v->presign(d->backend, &u->key, true, UPLOAD_PRESIGN_S, u->url, sizeof u->url);
		u->stage = UPLOAD_DIRECT;
		if (e != ERR_OK)
			fail(u, e, "%s", location_url_fault(e));
		return u;
	}
	content_hash_begin(&u->hash);
	u->writer = d->backend->v->create(d->backend, u->number, u->size, m->digest.len ? u->key.digest : NULL);
	if (blob_backend_is_s3(d->backend) && session_holds_tasks(c->session))
		blob_s3_keep_trying(u->writer);
	return u;
}

enum err blob_put(struct conn *c, const struct msg_blob_put *put)
{
	struct shard *s = c->s;
	struct blob_desk *d = s->blobs;
	struct msg_blob_put copy = *put;
	const struct msg_blob_put *m = &copy;
	uint8_t digest[BLOB_DIGEST]; /* the answers are encoded over the message */
	char media[LIMIT_NAME_BYTES + 1];
	if (!d) {
		say(c, &(struct msg_blob_state){ .upload = m->upload, .code = ERR_UNSUPPORTED, .text = span_str("blob storage is disabled on this "
			"broker") });
		return ERR_OK;
	}
	if (m->digest.len > 0)
		copy.digest = span_of(memcpy(digest, m->digest.data, sizeof digest), sizeof digest);
	if (m->media_type.len > 0)
		copy.media_type = span_of(memcpy(media, m->media_type.data, m->media_type.len), m->media_type.len);
	struct blob *b = m->digest.len ? blobs_find(tasks_blobs(s->tasks), span_str(c->session->vnet), digest) : NULL;
	bool hidden = b && !permit_blob_use(c->session, b);
	if (hidden && m->direct) {
		refuse(c, m->upload, ERR_PERMISSION, 0, "this principal cannot upload this blob by URL; send it through the broker");
		return ERR_OK;
	}
	if (b && !b->ending && !b->damaged && !hidden) {
		if (m->size != BLOB_SIZE_UNKNOWN && m->size != b->size) {
			refuse(c, m->upload, ERR_INTEGRITY_MISMATCH, 0, "the blob with this digest has %llu bytes, not %llu",
			       (unsigned long long)b->size, (unsigned long long)m->size);
			return ERR_OK;
		}
		b->promised_ms = b->touched_ms = s->clock.wall_ms;
		blob_grant(c->session, b);
		struct upload *old = find(c->session, m->upload), *begun = resumed(c, m);
		if (old)
			end(old);
		if (begun)
			end(begun); /* what has come of it is not needed */
		say_stored(c, m->upload, b);
		return ERR_OK;
	}
	struct upload *u = resumed(c, m), *old = find(c->session, m->upload);
	if (!u && old && !old->over) {
		fail(old, ERR_INVALID_INPUT, "BLOB_PUT.upload: %u is in use", m->upload);
		return ERR_OK;
	}
	if (!u && put_refused(c, m))
		return ERR_OK;
	if (!u)
		u = begin(c, m);
	d->due = true;
	if (u->over)
		return ERR_OK;
	say_state(u); /* how far it is; credit follows when there is memory */
	return ERR_OK;
}

/* ---- BLOB_CHUNK, BLOB_END ---- */

/* Small ones share a buffer while nobody has begun to look at it. */
static void keep(struct upload *u, struct span bytes)
{
	struct blob_desk *d = u->desk;
	struct upload_chunk *tail = u->tail;
	bool fits = u->first && !(u->hashing && u->to_hash == tail) && !(u->job_busy && u->to_write == tail) && !tail->hashed &&
		    !tail->written && tail->room - tail->size >= bytes.len;
	if (!fits) {
		uint32_t room = MAX_OF((uint32_t)bytes.len, (uint32_t)CHUNK_MIN);
		tail = malloc(sizeof *tail + room);
		ENSURE(tail != NULL);
		*tail = (struct upload_chunk){ .room = room };
		*u->last = tail;
		u->last = &tail->next;
		u->tail = tail;
		if (!u->to_hash) /* otherwise the helper thread may be reading it */
			u->to_hash = tail;
		u->to_write = u->to_write ? u->to_write : tail;
		d->memory += room;
	}
	memcpy(tail->data + tail->size, bytes.data, bytes.len);
	tail->size += (uint32_t)bytes.len;
}

enum err blob_chunk(struct conn *c, const struct msg_blob_chunk *m, struct span payload)
{
	struct upload *u = c->s->blobs ? find(c->session, m->upload) : NULL;
	if (!u || u->over || m->size == 0)
		return ERR_OK; /* it has ended while this was on its way */
	struct blob_desk *d = u->desk;
	uint64_t end_at = m->offset + m->size;
	uint64_t skip = m->offset < u->offset ? u->offset - m->offset : 0; /* that is there */
	if (skip >= m->size)
		return ERR_OK;
	if (m->offset > u->offset)
		fail(u, ERR_WRONG_STATE, "BLOB_CHUNK.offset: got %llu, expected %llu", (unsigned long long)m->offset,
		     (unsigned long long)u->offset);
	else if (u->ended || u->stage != UPLOAD_OPEN)
		fail(u, ERR_WRONG_STATE, "BLOB_CHUNK: upload %llu does not accept data", (unsigned long long)u->number);
	else if (end_at > u->size)
		fail(u, ERR_INTEGRITY_MISMATCH, "the upload was declared with %llu bytes, but has %llu", (unsigned long long)u->size,
		     (unsigned long long)end_at);
	else if (end_at > d->s->config.blob_max)
		fail_at_blob_max(u);
	else if (end_at > u->credit)
		fail(u, ERR_RESOURCE_EXHAUSTED, "BLOB_CHUNK: the chunk ends at %llu, beyond the credit of %llu", (unsigned long long)end_at,
		     (unsigned long long)u->credit);
	if (u->over)
		return ERR_OK;
	keep(u, span_sub(payload, skip, m->size - skip));
	u->offset = end_at;
	d->promised -= m->size - skip;
	d->totals.uploaded_bytes += m->size - skip;
	u->window = MIN_OF(u->window * 2, (uint64_t)BLOB_WINDOW_MAX);
	u->active_ms = d->s->clock.now_ms;
	if (c->session->calls_in_work > 0)
		errands_of(c->session)->link.chunk_ms = u->active_ms;
	d->due = true;
	return ERR_OK;
}

enum err blob_end(struct conn *c, const struct msg_blob_end *m)
{
	struct upload *u = c->s->blobs ? find(c->session, m->upload) : NULL;
	uint32_t id = m->upload;
	if (!u || u->over) {
		if (!m->abandon)
			say(c, &(struct msg_blob_state){ .upload = id, .code = ERR_NOT_FOUND, .text = span_str("BLOB_END.upload: upload not found") });
		return ERR_OK;
	}
	u->desk->due = true;
	if (m->abandon) {
		end(u);
		return ERR_OK;
	}
	if (u->ended)
		return ERR_OK; /* said twice; it is answered when it is done */
	u->ended = true;
	u->said_size = m->size;
	if (u->stage == UPLOAD_DIRECT)
		u->offset = u->size;
	promise(u, u->offset);
	note_digest(u, m->digest);
	u->has_said_crc32 = m->has_crc32;
	u->said_crc32 = m->crc32;
	return ERR_OK;
}

/* ---- what was applied ---- */

void upload_applied(struct blob_desk *d, const struct blob_view *v, const struct applied *applied)
{
	struct upload *u = d->uploads;
	while (u && (u->number != v->fixed.number || u->stage != UPLOAD_ADDING))
		u = u->next;
	struct blob_key key = { .number = v->fixed.number };
	memcpy(key.digest, v->fixed.digest, sizeof key.digest);
	if (applied->affected == 0)
		remove_later(d, &key); /* the same content was there before */
	else if (v->fixed.unreferenced_ms != 0) { /* it takes the place of damaged bytes */
		key.number = v->fixed.unreferenced_ms;
		if (!blobs_by_number(tasks_blobs(d->s->tasks), key.number))
			remove_later(d, &key);
	}
	d->due = true;
	if (!u)
		return;
	u->stage = UPLOAD_STORED;
	struct blob *b = blobs_find(tasks_blobs(d->s->tasks), v->vnet, v->fixed.digest);
	if (b && !u->url[0])
		blob_note_crc32(b, u->crc32);
	if (!u->over && u->session && !u->url[0]) /* the digest of a direct upload is only a claim */
		blob_grant(u->session, b);
	if (!u->over && b && conn_of(u))
		say_stored(conn_of(u), u->id, b);
	else if (!u->over && !b)
		fail(u, ERR_RESOURCE_EXHAUSTED, "the limit of %d blobs is reached", (int)BLOBS_MAX);
	end(u);
}

/* ---- sessions ---- */

void uploads_detached(struct session *session)
{
	for (struct upload *u = session->errands->uploads, *next; u; u = next) {
		next = u->session_next;
		promise(u, u->offset);
		if (u->offset == 0 && u->stage == UPLOAD_OPEN)
			end(u); /* its client may not even know its number, and loses nothing */
	}
}

void uploads_ended(struct session *session)
{
	while (session->errands->uploads)
		end(session->errands->uploads);
}

void uploads_forget(struct blob_desk *d)
{
	while (d->uploads) {
		struct upload *u = d->uploads;
		u->over = true;
		u->hashing = u->job_busy = false;
		session_leave(u);
		upload_free(u);
	}
}
