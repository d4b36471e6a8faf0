/* broker/blobs/blob_check.c: reads a blob into memory and validates it against the schema of its type. See blob_check.h. */
#include "blob_service.h"
#include "broker/permit/blob.h"

struct blob_check {
	struct blob_desk *desk;
	const struct session *session; /* NULL: abandoned; it is freed once no job is under way */
	struct blob_key key;
	struct blob_reader *reader;
	struct blob_job job;
	uint64_t size, filled, begun_ms;
	enum err code;                 /* of the last job */
	bool busy;
	uint8_t *bytes;
};

/* ---- reading ---- */

static void job_done(struct blob_job *job, enum err code)
{
	struct blob_check *k = job->ctx;
	k->busy = false;
	k->code = code;
}

static void opened(struct blob_job *job, enum err code)
{
	const struct blob_check *k = job->ctx;
	job_done(job, code == ERR_OK ? code : location_open_result(k->desk, job, code));
}

static void was_read(struct blob_job *job, enum err code)
{
	struct blob_check *k = job->ctx;
	if (code == ERR_OK && job->got == 0) {
		(void)snprintf(job->text, sizeof job->text, "the stored blob is too short");
		code = ERR_DAMAGED;
	}
	k->filled += code == ERR_OK ? job->got : 0;
	job_done(job, code);
}

/* The slot of this session's read; with NULL, a free slot. NULL if there is none. */
static struct blob_check **slot_of(struct blob_desk *d, const struct session *session)
{
	for (struct blob_check **at = d->checks.reading; at < d->checks.reading + BLOB_CHECKS_AT_ONCE; at++)
		if (session ? *at && (*at)->session == session : !*at)
			return at;
	return NULL;
}

static void begin(struct blob_desk *d, struct blob_check **slot, const struct session *session, const struct blob *b)
{
	struct blob_check *k = *slot = zalloc(sizeof *k);
	*k = (struct blob_check){ .desk = d, .session = session, .key.number = b->number, .size = b->size, .begun_ms = d->s->clock.now_ms,
				  .job = { .done = opened, .ctx = k }, .busy = true, .bytes = zalloc((size_t)b->size + 1) };
	memcpy(k->key.digest, b->digest, sizeof k->key.digest);
	d->backend->v->open(d->backend, &k->job, &k->key, k->size, &k->reader);
}

static void abandon(struct blob_check **slot)
{
	struct blob_check *k = *slot;
	k->session = NULL;
	if (k->busy)
		return;
	if (k->reader)
		k->desk->backend->v->close(k->reader);
	k->desk->due = true;
	k->desk->s->more = true; /* another frame may be waiting for the slot */
	free(k->bytes);
	free(k);
	*slot = NULL;
}

static bool has_its_digest(const struct blob_check *k)
{
	struct content_hash hash;
	uint8_t digest[SHA256_BYTES];
	content_hash_begin(&hash);
	content_hash_add(&hash, span_of(k->bytes, (size_t)k->size));
	content_hash_end(&hash, digest);
	return memcmp(digest, k->key.digest, sizeof digest) == 0;
}

static enum err unreadable(enum err code, const char *why, char text[256])
{
	(void)snprintf(text, 256, "cannot read the payload's blob to validate it against its schema: %.160s", why);
	return code == ERR_DAMAGED ? code : ERR_UNAVAILABLE;
}

/* ERR_OK: all bytes are in memory and have their digest. */
static enum err advance(struct blob_check *k, char text[256])
{
	struct blob_desk *d = k->desk;
	if (k->busy)
		return ERR_AGAIN;
	if (k->code == ERR_OK && k->filled < k->size) {
		k->busy = true;
		k->job = (struct blob_job){ .done = was_read, .ctx = k };
		d->backend->v->read(k->reader, &k->job, k->filled, k->bytes + k->filled,
				    (size_t)MIN_OF(k->size - k->filled, (uint64_t)LIMIT_BLOB_CHUNK));
		return ERR_AGAIN;
	}
	if (k->code == ERR_OK && has_its_digest(k))
		return ERR_OK;
	const char *why = k->code == ERR_OK ? "the stored bytes have a different digest" : k->job.text;
	return unreadable(outage_classify(d, k->key.number, k->code == ERR_OK ? ERR_DAMAGED : k->code, why), why, text);
}

/* ---- frames ---- */

static enum err find_blob(const struct conn *c, const struct type *type, struct span payload, struct blob **out, struct cause *cause,
			  char text[256])
{
	const struct shard *s = c->s;
	const struct span name = type_name(type);
	const int shown = (int)MIN_OF(name.len, 100u);
	if (payload.len != BLOB_REF_BYTES) {
		(void)snprintf(text, 256, "type %.*s requires schema validation; send each of its blobs in a frame of its own", shown,
			       (const char *)name.data);
		return ERR_UNSUPPORTED;
	}
	if (!permit_blob_refs(c->session, payload, text))
		return ERR_NOT_FOUND;
	enum err e = blobs_named(tasks_blobs(s->tasks), span_str(c->session->vnet), payload, out, text);
	if (e != ERR_OK)
		return e;
	if ((*out)->size > s->config.payload_max) {
		(void)snprintf(text, 256, "type %.*s requires schema validation, which is limited to %u bytes (payload_max); the payload has %llu",
			       shown, (const char *)name.data, s->config.payload_max, (unsigned long long)(*out)->size);
		*cause = cause_of_limit(REFUSED_payload_max);
		return ERR_TOO_BIG;
	}
	(*out)->touched_ms = s->clock.wall_ms;
	return ERR_OK;
}

static enum err step(struct conn *c, const struct type *type, struct span payload, struct cause *cause, char text[256])
{
	struct shard *s = c->s;
	struct blob_desk *d = s->blobs;
	struct blob *b = NULL;
	enum err e = find_blob(c, type, payload, &b, cause, text);
	if (e != ERR_OK)
		return e;
	struct blob_check **slot = slot_of(d, c->session);
	if (slot && (*slot)->key.number == b->number) {
		e = advance(*slot, text);
		if (e != ERR_OK)
			return e;
		shard_looks(s, type_looks(type, (size_t)b->size));
		return type_verify(type, span_of((*slot)->bytes, (size_t)b->size), text);
	}
	if (slot) /* left by an earlier frame that was refused for another reason */
		abandon(slot);
	e = shard_copies_blobs(s) ? s->config.cluster->blob_here(s, b) : ERR_OK;
	if (e != ERR_OK)
		return e == ERR_AGAIN ? e : unreadable(e, "the nodes that store it are not responding", text);
	slot = slot_of(d, NULL);
	if (slot)
		begin(d, slot, c->session, b);
	return ERR_AGAIN;
}

enum err blob_check(struct conn *c, const struct type *type, struct span payload, struct cause *cause, char text[256])
{
	struct blob_desk *d = c->s->blobs;
	if (!d)
		return unreadable(ERR_UNAVAILABLE, "blob storage is disabled on this broker", text);
	enum err e = step(c, type, payload, cause, text);
	struct map64_slot *since = map64_find(&d->checks.waiting, c->session->number);
	const uint64_t now_ms = c->s->clock.now_ms;
	if (e == ERR_AGAIN && !since)
		map64_add(&d->checks.waiting, c->session->number, now_ms, &d->checks.map_memory);
	else if (e == ERR_AGAIN && c->traffic->retries == 0) /* the entry is that of an earlier frame */
		since->value = now_ms;
	else if (e == ERR_AGAIN && now_ms - since->value >= BLOB_CHECK_TIMEOUT_MS)
		e = unreadable(ERR_UNAVAILABLE, "the blob store did not answer in time", text);
	if (e != ERR_AGAIN)
		checks_session_gone(c->session);
	return e;
}

/* ---- cleaning up ---- */

void checks_session_gone(const struct session *session)
{
	struct blob_desk *d = session->shard->blobs;
	if (!d || d->checks.waiting.count == 0)
		return;
	struct map64_slot *since = map64_find(&d->checks.waiting, session->number);
	struct blob_check **slot = slot_of(d, session);
	if (since)
		map64_remove(&d->checks.waiting, since);
	if (slot)
		abandon(slot);
}

void checks_tick(struct blob_desk *d)
{
	for (struct blob_check **at = d->checks.reading; at < d->checks.reading + BLOB_CHECKS_AT_ONCE; at++)
		if (*at && (!(*at)->session || d->s->clock.now_ms - (*at)->begun_ms > BLOB_CHECK_TIMEOUT_MS))
			abandon(at);
}

void checks_forget(struct blob_desk *d)
{
	for (struct blob_check **at = d->checks.reading; at < d->checks.reading + BLOB_CHECKS_AT_ONCE; at++) {
		if (!*at)
			continue;
		(*at)->reader = NULL; /* gone with its backend, like its job */
		(*at)->busy = false;
		abandon(at);
	}
	map64_free(&d->checks.waiting, &d->checks.map_memory);
}
