/* broker/blobs/blob_read.c: blobs on their way out. See blob_service.h.
 *
 *   BLOB_GET -> index -> backend open -> (memory, helper thread: hash) or file to socket -> BLOB_DATA ... ; BLOB_MORE -> credit
 *
 * 1. A read belongs to a connection's session and ends with the connection: the client asks again, from where it is.
 * 2. A blob that is being read is not collected (blob.users).
 * 3. What goes through memory from its first byte to its last is compared with its digest before the end is said. What goes from file to
 *    socket is compared by the client, who says so (BLOB_MORE.damaged), and then the broker reads it itself.
 * 4. If this process knows the blob's CRC, that takes the place of the digest for the broker, and for clients that want it. */
#include "blob_service.h"
#include "broker/permit/blob.h"
#include "broker/session/audit.h"
#include "broker/session/conn_file.h"
#include "broker/state/blob_marks.h"
#include "wire/base/crc32_ieee.h"

#include <stdarg.h>

enum { READ_PRESIGN_S = 900 };

struct blob_read {
	struct chain_node node;
	struct blob_read *session_next;
	struct session *session;    /* NULL: over */
	struct blob_desk *desk;
	uint32_t id;
	struct blob_key key;
	uint64_t size, offset, end, credit;
	uint64_t sent_ms;           /* when `offset` has last grown */
	uint64_t wait_ms;           /* since when it waits for the store; 0 = it does not */
	uint64_t retry_ms;          /* the store has failed, and is asked again at this time; 0 = it has not */
	struct blob_reader *reader;
	struct blob_job job;
	struct io_work work;
	struct content_hash hash;   /* unused with has_crc32 */
	uint32_t crc32, read_crc32; /* of the blob if has_crc32, and of the bytes that were read */
	bool has_crc32;
	uint8_t *room;              /* a chunk; NULL between two */
	uint32_t filled;
	bool busy, hashed, whole, first, over, splicing;
	bool fetching;              /* this node is copying the blob from another; the backend has not been asked yet */
	char media[BLOB_MEDIA_BYTES + 1];
};

static struct blob_read *read_at(struct chain_node *node)
{
	return node ? CONTAINER_OF(node, struct blob_read, node) : NULL;
}

/* ---- answers ---- */

static struct conn *conn_of(const struct blob_read *r)
{
	return r->session ? r->session->conn : NULL;
}

static void say(struct conn *c, const struct msg_blob_data *m)
{
	if (!c || c->closing || c->gone)
		return;
	msg_encode_blob_data(conn_out(c), m, NULL, 0);
	conn_touch(c);
}

PRINTF_LIKE(4, 5)
static void refuse(struct conn *c, uint32_t id, enum err code, const char *format, ...)
{
	char text[512];
	va_list args;
	va_start(args, format);
	(void)vsnprintf(text, sizeof text, format, args);
	va_end(args);
	if (c)
		(void)refusal_noted(c, code, no_cause(), span_str(text));
	say(c, &(struct msg_blob_data){ .read = id, .code = (uint16_t)code, .text = span_str(text) });
}

static struct span media_of(struct blob_read *r)
{
	struct span media = r->first ? span_str(r->media) : span_of(NULL, 0);
	r->first = false;
	return media;
}

/* ---- coming and going ---- */

static void room_free(struct blob_read *r)
{
	if (r->room)
		r->desk->memory -= LIMIT_BLOB_CHUNK;
	free(r->room);
	r->room = NULL;
}

static void session_leave(struct blob_read *r)
{
	if (!r->session)
		return;
	struct blob_read **at = &errands_of(r->session)->reads;
	while (*at != r)
		at = &(*at)->session_next;
	*at = r->session_next;
	struct session *session = r->session;
	errands_of(session)->read_count--;
	tenant_give(session->tenant, STOCK_READS, 1);
	if (!session->errands->last_reads)
		errands_of(session)->last_reads = zalloc(BLOB_LAST_READS * sizeof *session->errands->last_reads);
	session->errands->last_reads[errands_of(session)->last_read++ % BLOB_LAST_READS] = (struct last_read){ r->id, r->key.number };
	FEATURES_CALL(session->shard, blob_read, session, r->key.digest, r->offset);
	r->session = NULL;
}

static void end(struct blob_read *r)
{
	r->over = true;
	session_leave(r);
	r->desk->due = true;
}

static void read_free(struct blob_read *r)
{
	struct blob_desk *d = r->desk;
	struct blob *b = blobs_by_number(tasks_blobs(d->s->tasks), r->key.number);
	if (b) {
		b->users -= b->users > 0;
		b->touched_ms = d->s->clock.wall_ms; /* its reader may be about to refer to it */
	}
	room_free(r);
	if (r->reader)
		d->backend->v->close(r->reader);
	chain_leave(&r->node);
	d->read_count--;
	d->fetching -= r->fetching;
	free(r);
}

static uint64_t waited(const struct blob_read *r)
{
	return r->wait_ms ? r->desk->s->clock.now_ms - r->wait_ms : 0;
}

static void wait_begin(struct blob_read *r)
{
	r->wait_ms = r->wait_ms ? r->wait_ms : MAX_OF(r->desk->s->clock.now_ms, 1u);
}

static void give_up(struct blob_read *r, enum err code, const char *text)
{
	refuse(conn_of(r), r->id, code, "blob at %llu: %s", (unsigned long long)r->offset, text);
	end(r);
}

/* The store cannot deliver now. No job may be under way. */
static void unavailable(struct blob_read *r, enum err code, const char *text)
{
	struct blob_desk *d = r->desk;
	if (!outage_read_failed(d, r->session, r->key.number, waited(r))) {
		give_up(r, session_holds_tasks(r->session) ? ERR_UNAVAILABLE : code, text);
		return;
	}
	room_free(r);
	if (r->reader)
		d->backend->v->close(r->reader);
	r->reader = NULL;
	r->retry_ms = d->s->clock.now_ms + BLOB_RETRY_MS;
	wait_begin(r);
}

static void failed(struct blob_read *r, enum err code, const char *text)
{
	if (r->over)
		return;
	code = outage_classify(r->desk, r->key.number, code, text);
	if (code != ERR_DAMAGED)
		unavailable(r, code, text);
	else if (!r->reader && shard_copies_blobs(r->desk->s) && session_holds_tasks(r->session))
		unavailable(r, code, text); /* another node's copy is being fetched */
	else
		give_up(r, code, text);
}

/* The others come first now. Otherwise a stream of new reads could keep one waiting until its client gives up. */
static void note_sent(struct blob_read *r, uint32_t bytes)
{
	struct blob_desk *d = r->desk;
	d->turn_bytes += bytes;
	d->totals.read_bytes += bytes;
	r->offset += bytes;
	r->sent_ms = d->s->clock.now_ms;
	chain_append(&d->reads, &r->node);
}

/* ---- through memory ---- */

static void job_succeeded(struct blob_read *r)
{
	outage_read_succeeded(r->desk, waited(r));
	location_has(r->desk, r->key.number);
	r->wait_ms = 0;
}

static void opened(struct blob_job *job, enum err code)
{
	struct blob_read *r = job->ctx;
	r->busy = false;
	r->desk->due = true;
	if (code != ERR_OK)
		failed(r, location_open_result(r->desk, job, code), job->text);
	else
		job_succeeded(r);
}

static void work_run(void *ctx)
{
	struct blob_read *r = ctx;
	const struct span bytes = span_of(r->room, r->filled);
	r->read_crc32 = crc32_ieee(r->read_crc32, bytes);
	if (!r->has_crc32)
		content_hash_add(&r->hash, bytes);
}

static void work_done(void *ctx)
{
	struct blob_read *r = ctx;
	r->desk->works--;
	r->busy = false;
	r->hashed = true;
	r->desk->due = true;
}

static void was_read(struct blob_job *job, enum err code)
{
	struct blob_read *r = job->ctx;
	struct blob_desk *d = r->desk;
	uint64_t want = MIN_OF(MIN_OF((uint64_t)LIMIT_BLOB_CHUNK, r->credit - r->offset), r->end - r->offset);
	r->busy = false;
	d->due = true;
	if (code == ERR_OK && job->got == 0 && want > 0)
		code = ERR_DAMAGED;
	if (code == ERR_OK)
		job_succeeded(r);
	if (code != ERR_OK || r->over) {
		failed(r, code, job->text[0] ? job->text : "the stored blob is too short");
		return;
	}
	r->filled = (uint32_t)job->got;
	if (!r->whole) {
		r->hashed = true;
		return;
	}
	r->busy = true;
	r->work = (struct io_work){ .run = work_run, .done = work_done, .ctx = r };
	d->works++;
	io_work(d->s->io, &r->work);
}

/* The whole blob has gone through memory. */
static bool is_intact(struct blob_read *r, char text[256])
{
	if (r->has_crc32) {
		(void)snprintf(text, 256, "the stored bytes do not match the digest: their CRC-32 is %08x instead of %08x", r->read_crc32, r->crc32);
		return r->read_crc32 == r->crc32;
	}

	char is[BLOB_NAME_BYTES], should[BLOB_NAME_BYTES];
	uint8_t digest[SHA256_BYTES];
	content_hash_end(&r->hash, digest);
	(void)snprintf(text, 256, "the stored bytes have digest %s instead of %s", blob_name(digest, is), blob_name(r->key.digest, should));
	return memcmp(digest, r->key.digest, sizeof digest) == 0;
}

/* The chunk that is there goes out; behind the last one the digest is known. */
static void emit(struct blob_read *r)
{
	struct conn *c = conn_of(r);
	bool last = r->offset + r->filled == r->end;
	char text[256];
	if (last && r->whole) {
		if (!is_intact(r, text)) {
			failed(r, ERR_DAMAGED, text);
			return;
		}
		struct blob *b = blobs_by_number(tasks_blobs(r->desk->s->tasks), r->key.number);
		if (b)
			blob_note_crc32(b, r->read_crc32);
		if (b && !shard_copies_blobs(r->desk->s)) /* in a cluster, the repair clears it */
			b->damaged = false;
	}
	const struct msg_blob_data m = { .read = r->id, .size = r->filled, .end = last, .offset = r->offset, .total = r->size,
					 .media_type = media_of(r), .crc32 = r->crc32, .has_crc32 = r->has_crc32 };
	const struct span bytes = span_of(r->room, r->filled);
	msg_encode_blob_data(conn_out(c), &m, &bytes, r->filled > 0);
	conn_touch(c);
	note_sent(r, r->filled);
	r->hashed = false;
	room_free(r);
	if (last)
		end(r);
}

/* ---- from file to socket ---- */

/* The head of its frame is out already: the bytes have to follow, from memory then. */
static void read_instead(struct blob_job *job, enum err code)
{
	struct blob_read *r = job->ctx;
	struct conn *c = conn_of(r);
	r->busy = false;
	r->desk->due = true;
	if (r->splicing && c && code == ERR_OK && job->got == LIMIT_BLOB_CHUNK) {
		r->splicing = false;
		conn_file_instead(c, span_of(r->room, LIMIT_BLOB_CHUNK));
	} else if (r->splicing && c) {
		conn_abort(c, "a blob became unreadable in the middle of a frame");
	}
	room_free(r);
	if (r->offset == r->end)
		end(r);
}

static void spliced(void *ctx, enum conn_file_how how)
{
	struct blob_read *r = ctx;
	struct blob_desk *d = r->desk;
	d->due = true;
	if (how != CONN_FILE_SENT) /* a read error here costs the connection, so the next reads go through memory */
		blob_mark_set(tasks_blobs(d->s->tasks), BLOB_MARK_SEND, r->key.number, d->s->clock.wall_ms);
	if (how == CONN_FILE_STUCK) {
		r->room = zalloc(LIMIT_BLOB_CHUNK);
		d->memory += LIMIT_BLOB_CHUNK;
		r->busy = true;
		r->job = (struct blob_job){ .done = read_instead, .ctx = r };
		d->backend->v->read(r->reader, &r->job, r->offset - LIMIT_BLOB_CHUNK, r->room, LIMIT_BLOB_CHUNK);
		return;
	}
	r->splicing = false;
	if (how == CONN_FILE_SENT && r->offset == r->end)
		end(r);
}

/* A whole chunk: it is a multiple of 8, so that nothing follows it. */
static void splice(struct blob_read *r, struct conn *c, int file)
{
	const struct msg_blob_data m = { .read = r->id, .size = LIMIT_BLOB_CHUNK, .end = r->offset + LIMIT_BLOB_CHUNK == r->end,
					 .offset = r->offset, .total = r->size, .media_type = media_of(r),
					 .crc32 = r->crc32, .has_crc32 = r->has_crc32 };
	msg_begin_blob_data(conn_out(c), &m);
	r->whole = false; /* whoever gets it compares */
	r->splicing = true;
	conn_file_put(c, file, r->offset, LIMIT_BLOB_CHUNK, spliced, r);
	note_sent(r, LIMIT_BLOB_CHUNK);
}

/* ---- from another node ---- */

static void open_reader(struct blob_read *r)
{
	r->busy = true;
	wait_begin(r);
	r->job = (struct blob_job){ .done = opened, .ctx = r };
	r->desk->backend->v->open(r->desk->backend, &r->job, &r->key, r->size, &r->reader);
}

static void await_copy(struct blob_read *r)
{
	struct shard *s = r->desk->s;
	const struct blob *b = blobs_by_number(tasks_blobs(s->tasks), r->key.number);
	enum err e = b ? s->config.cluster->blob_here(s, b) : ERR_NOT_FOUND;
	char name[BLOB_NAME_BYTES];
	if (e == ERR_AGAIN)
		return;
	r->fetching = false;
	r->desk->fetching--;
	if (e == ERR_OK) {
		open_reader(r);
		return;
	}
	if (b) {
		unavailable(r, e, "the nodes that store it are not responding");
		return;
	}
	refuse(conn_of(r), r->id, e, "blob %s has been removed", blob_name(r->key.digest, name));
	end(r);
}

void reads_copying(struct blob_desk *d)
{
	for (struct blob_read *r = read_at(d->reads.first); r && d->fetching > 0; r = read_at(r->node.next))
		if (r->fetching && !r->over)
			say(conn_of(r), &(struct msg_blob_data){ .read = r->id, .offset = r->offset, .total = r->size, .media_type = span_str(r->media) });
}

/* ---- the turn ---- */

static void step(struct blob_read *r)
{
	struct blob_desk *d = r->desk;
	struct conn *c = conn_of(r);
	if (r->over) {
		if (!r->busy && !r->splicing)
			read_free(r);
		return;
	}
	if (r->fetching) {
		await_copy(r);
		return;
	}
	if (r->busy || r->splicing || !r->reader || !c || c->closing || conn_queued(c) > BLOB_QUEUED_BYTES)
		return; /* looked at again when that changes */
	if (d->turn_bytes >= BLOB_TURN_BYTES) {
		d->due = true;
		return;
	}
	if (r->hashed || r->offset == r->end) { /* the latter: an empty one */
		r->filled = r->hashed ? r->filled : 0;
		emit(r);
		return;
	}
	uint64_t n = r->credit > r->offset ? MIN_OF(MIN_OF(r->credit, r->end) - r->offset, (uint64_t)LIMIT_BLOB_CHUNK) : 0;
	bool from_file = n == LIMIT_BLOB_CHUNK && conn_file_free(c) && !blob_mark_time(tasks_blobs(d->s->tasks), BLOB_MARK_SEND, r->key.number);
	int file = from_file ? d->backend->v->file(r->reader) : -1;
	if (file >= 0) {
		splice(r, c, file);
		return;
	}
	if (n == 0 || !desk_memory(d, LIMIT_BLOB_CHUNK))
		return;
	r->room = malloc(LIMIT_BLOB_CHUNK);
	ENSURE(r->room != NULL);
	d->memory += LIMIT_BLOB_CHUNK;
	r->busy = true;
	wait_begin(r);
	r->job = (struct blob_job){ .done = was_read, .ctx = r };
	d->backend->v->read(r->reader, &r->job, r->offset, r->room, (size_t)n);
}

void reads_run(struct blob_desk *d)
{
	uint32_t left = d->read_count; /* one that sends goes to the end */
	for (struct blob_read *r = read_at(d->reads.first), *next; r && left > 0; r = next, left--) {
		next = read_at(r->node.next);
		step(r);
	}
}

static void retry(struct blob_read *r)
{
	r->retry_ms = 0;
	r->fetching = shard_copies_blobs(r->desk->s);
	r->desk->fetching += r->fetching;
	if (!r->fetching)
		open_reader(r);
}

void reads_watch(struct blob_desk *d)
{
	for (struct blob_read *r = read_at(d->reads.first); r; r = read_at(r->node.next)) {
		if (r->over || r->wait_ms == 0)
			continue;
		if (outage_read_waits(d, r->session, r->key.number, waited(r), !r->first)) {
			(void)outage_read_failed(d, r->session, r->key.number, waited(r));
			give_up(r, ERR_UNAVAILABLE, "S3 did not respond in time");
		} else if (r->retry_ms != 0 && r->retry_ms <= d->s->clock.now_ms) {
			retry(r);
		}
	}
}

void blob_conn_room(struct session *session)
{
	struct blob_desk *d = session->shard->blobs;
	if (d && session->errands->reads)
		d->due = true;
}

/* ---- frames ---- */

static struct blob_read *find(const struct session *session, uint32_t id)
{
	struct blob_read *r = session->errands->reads;
	while (r && r->id != id)
		r = r->session_next;
	return r;
}

/* An URL instead of bytes. */
static void get_direct(struct conn *c, uint32_t id, const struct blob *b)
{
	struct blob_desk *d = c->s->blobs;
	char url[LIMIT_URL_BYTES], place[LIMIT_URL_BYTES] = "";
	struct blob_key key = { .number = b->number };
	memcpy(key.digest, b->digest, sizeof key.digest);
	enum err e = d->backend->v->presign(d->backend, &key, false, READ_PRESIGN_S, url, sizeof url);
	if (d->backend->v->place)
		d->backend->v->place(d->backend, &key, place, sizeof place);
	if (e != ERR_OK)
		refuse(c, id, e, "%s", location_url_fault(e));
	else
		say(c, &(struct msg_blob_data){ .read = id, .total = b->size, .end = true, .media_type = blob_media(b), .url = span_str(url),
						.place = span_str(place) });
}

static void begin(struct conn *c, const struct msg_blob_get *m, struct blob *b, bool fetching)
{
	struct blob_desk *d = c->s->blobs;
	struct blob_read *r = zalloc(sizeof *r);
	*r = (struct blob_read){ .session = c->session, .desk = d, .id = m->read, .size = b->size, .offset = m->offset, .credit = m->credit,
				 .first = true, .fetching = fetching, .crc32 = b->crc32, .has_crc32 = b->has_crc32 };
	r->end = m->length && m->length < b->size - m->offset ? m->offset + m->length : b->size;
	r->whole = r->offset == 0 && r->end == r->size;
	r->key.number = b->number;
	memcpy(r->key.digest, b->digest, sizeof r->key.digest);
	(void)snprintf(r->media, sizeof r->media, "%.*s", (int)b->media_size, (const char *)blob_media(b).data);
	b->users++;
	b->touched_ms = c->s->clock.wall_ms;
	content_hash_begin(&r->hash);
	chain_append(&d->reads, &r->node);
	d->read_count++;
	d->totals.reads++;
	r->session_next = c->session->errands->reads;
	errands_of(c->session)->reads = r;
	errands_of(c->session)->read_count++;
	tenant_take(c->tenant, STOCK_READS, 1);
	outage_watch(d);
	wait_begin(r);
	d->fetching += fetching;
	if (!fetching)
		open_reader(r);
}

enum err blob_get(struct conn *c, const struct msg_blob_get *get)
{
	struct shard *s = c->s;
	struct blob_desk *d = s->blobs;
	const struct msg_blob_get m = *get; /* the answer is encoded over the message */
	char name[BLOB_NAME_BYTES];
	uint8_t digest[BLOB_DIGEST];
	memcpy(digest, m.digest.data, sizeof digest);
	struct blob *b = d ? blobs_find(tasks_blobs(s->tasks), span_str(c->session->vnet), digest) : NULL;
	b = b && permit_blob_use(c->session, b) ? b : NULL;
	struct blob_read *old = find(c->session, m.read);
	enum err here = b && shard_copies_blobs(s) ? s->config.cluster->blob_here(s, b) : ERR_OK;
	if (old)
		end(old);
	if (here != ERR_OK && here != ERR_AGAIN && !outage_read_failed(d, c->session, b->number, 0))
		refuse(c, m.read, here, "blob %s is stored on nodes that are not responding", blob_name(digest, name));
	else if (!b || b->ending)
		refuse(c, m.read, d ? ERR_NOT_FOUND : ERR_UNSUPPORTED, "blob %s not found", blob_name(digest, name));
	else if (old)
		refuse(c, m.read, ERR_INVALID_INPUT, "BLOB_GET.read: %u is in use", m.read);
	else if (m.offset > b->size)
		refuse(c, m.read, ERR_INVALID_INPUT, "offset %llu is beyond the end of the blob, which has %llu bytes", (unsigned long long)m.offset,
		       (unsigned long long)b->size);
	else if (c->session->errands->read_count >= BLOB_SESSION_READS || d->read_count >= BLOB_READS_MAX ||
		 tenant_room(c->tenant, STOCK_READS, BLOB_READS_MAX) == 0)
		refuse(c, m.read, ERR_RESOURCE_EXHAUSTED, "too many blob downloads: this session has %u, and the broker has %u",
		       c->session->errands->read_count, d->read_count);
	else if (m.direct)
		get_direct(c, m.read, b);
	else if (outage_refuses_read(d, c->session, b))
		refuse(c, m.read, ERR_UNAVAILABLE, "blob %s is unavailable: S3 is not responding", blob_name(digest, name));
	else
		begin(c, &m, b, here != ERR_OK);
	return ERR_OK;
}

static uint64_t number_of_read(const struct session *session, uint32_t id)
{
	const struct blob_read *r = find(session, id);
	if (r)
		return r->key.number;
	for (uint32_t i = 0; session->errands->last_reads && i < BLOB_LAST_READS; i++)
		if (session->errands->last_reads[i].id == id)
			return session->errands->last_reads[i].number;
	return 0;
}

enum err blob_more(struct conn *c, const struct msg_blob_more *m)
{
	struct blob_desk *d = c->s->blobs;
	if (!d)
		return ERR_OK;
	uint64_t number = m->damaged ? number_of_read(c->session, m->read) : 0;
	const struct blob *b = blobs_by_number(tasks_blobs(d->s->tasks), number);
	if (b && !b->damaged) /* its task fails only once the scrub has confirmed the damage */
		blob_mark_set(tasks_blobs(d->s->tasks), BLOB_MARK_READ, number, d->s->clock.wall_ms);
	if (number)
		scrub_add(d, number);
	struct blob_read *r = find(c->session, m->read);
	d->due = true;
	if (!r)
		return ERR_OK;
	r->credit = MAX_OF(r->credit, m->credit);
	if (m->cancel || m->damaged)
		end(r);
	return ERR_OK;
}

/* ---- sessions ---- */

void blob_reads_authorize(struct session *session)
{
	for (struct blob_read *r = session->errands->reads, *next; r; r = next) {
		const struct blob *b = blobs_by_number(tasks_blobs(session->shard->tasks), r->key.number);
		next = r->session_next;
		if (b && !permit_blob_use(session, b))
			give_up(r, ERR_PERMISSION, "the permission to read the blob was revoked");
	}
}

struct blob_progress blob_read_progress(const struct session *session, struct span digest_start)
{
	struct blob_progress furthest = { 0, 0 };
	for (const struct blob_read *r = session->errands->reads; r; r = r->session_next)
		if (r->offset > furthest.offset && memcmp(r->key.digest, digest_start.data, digest_start.len) == 0)
			furthest = (struct blob_progress){ r->offset, r->sent_ms };
	return furthest;
}

void blob_reads_end(struct session *session)
{
	while (session->errands->reads)
		end(session->errands->reads);
}

void reads_forget(struct blob_desk *d)
{
	while (d->reads.first) {
		struct blob_read *r = read_at(d->reads.first);
		r->reader = NULL; /* gone with its backend */
		session_leave(r);
		read_free(r);
	}
}
