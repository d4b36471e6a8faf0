/* storage/blob/blob_s3_write.c: blobs on their way to S3. In the flow: create, write, finish, abandon -> WRITE -> requests.
 *
 *   bytes -> part -> full, and more to come: sealed -> PUT of the part -> ETag
 *   finish: one PUT where no part was sealed, else the last part, then the list of all
 *
 * 1. A part counts against memory_bytes with the bytes that it has, so a paused writer holds only those. A writer may add bytes only while
 *    the rest of its part fits. The writer that added bytes last can therefore always fill its part: writers never deadlock.
 * 2. A write is done when its last byte is in a part. So a writer has at most one part that is not sealed.
 * 3. The first failure stays: it is the answer to every later job, until the writer is abandoned.
 * 4. A writer is freed here, but never before its owner has said, by S3_FORGET or S3_ABANDON, that it will not name it again.
 * 5. An abandoned writer is gone for its owner and stays here until what it began is taken back, as far as that can be done. */
#include "blob_s3_impl.h"

#include "xml.h"

struct part {
	struct part *next;
	struct blob_writer *w;
	uint8_t *data;
	size_t cap, len;
	uint32_t number; /* from 1 */
	struct content_hash sha;
	uint8_t hash[SHA256_BYTES];
	struct s3_req req;
};

struct etag { char text[S3_ETAG]; };

struct blob_writer {
	struct s3 *s3;
	struct s3_task *owners;        /* the job under way, as its owner sees it; the helper does not look */
	struct blob_writer *next;      /* in s3->writers */
	struct blob_writer *room_next; /* in the line for memory */
	bool in_line, finishing, abandoned, beginning, put_sent, completing;
	bool landing;                  /* the request that makes the blob is under way */
	bool begun_twice;              /* there may be an upload that we do not know the name of */
	_Atomic bool patient;          /* set by the owner: blob_s3_keep_trying */
	uint64_t number, size, written; /* size UINT64_MAX: not known */
	size_t part_bytes;
	bool has_digest;
	uint8_t digest[BLOB_DIGEST];
	struct s3_task *task;          /* the job under way */
	struct part *part;             /* that is being filled */
	struct part *sealed;           /* those that are not in S3 yet */
	uint32_t parts;
	struct etag *etags;            /* by part */
	uint32_t etags_cap;
	char upload[S3_UPLOAD_ID];     /* "" = none */
	struct s3_req req;             /* begin, put, complete, abort, remove */
	struct buf list;               /* body of the complete */
	enum err failed;
	char text[BLOB_JOB_TEXT];
};

static void go(struct blob_writer *w);

struct blob_writer *s3_writer_new(struct s3 *s3)
{
	struct blob_writer *w = calloc(1, sizeof *w);
	ENSURE(w != NULL);
	w->s3 = s3;
	atomic_fetch_add(&s3->writer_count, 1);
	return w;
}

struct s3 *s3_of_writer(struct blob_writer *w) { return w->s3; }
struct s3_task **s3_task_of_writer(struct blob_writer *w) { return &w->owners; }

void blob_s3_keep_trying(struct blob_writer *w) { atomic_store_explicit(&w->patient, true, memory_order_relaxed); }

/* ---- memory ---- */

static void serve_line(struct s3 *s3);

static size_t part_cap(const struct blob_writer *w)
{
	uint64_t left = w->size == UINT64_MAX ? UINT64_MAX : w->size - w->written;
	return (size_t)MIN_OF((uint64_t)w->part_bytes, left);
}

/* Bytes that the writer needs to fill its part, or its next one. */
static size_t part_rest(const struct blob_writer *w)
{
	return w->part ? w->part->cap - w->part->len : part_cap(w);
}

static bool part_fits(const struct blob_writer *w)
{
	return atomic_load_explicit(&w->s3->memory, memory_order_relaxed) + part_rest(w) <= w->s3->c.memory_bytes;
}

/* A new part may not overtake a waiting writer that gets its memory once the parts now being sent are gone. It may overtake one that
 * depends on other clients, because those may have paused. */
static bool may_add(const struct blob_writer *w)
{
	const struct s3 *s3 = w->s3;
	uint64_t filling = 0;
	if (w->part || !s3->room_first || !part_fits(w))
		return part_fits(w);
	for (const struct blob_writer *other = s3->writers; other; other = other->next)
		filling += other->part && !other->finishing ? other->part->len : 0;
	for (const struct blob_writer *ahead = s3->room_first; ahead && ahead != w; ahead = ahead->room_next)
		if (filling + part_rest(ahead) <= s3->c.memory_bytes)
			return false;
	return true;
}

static void part_new(struct blob_writer *w)
{
	size_t cap = part_cap(w);
	struct part *p = calloc(1, sizeof *p);
	ENSURE(p != NULL);
	p->data = malloc(cap);
	ENSURE(p->data != NULL);
	p->cap = cap;
	p->w = w;
	content_hash_begin(&p->sha);
	w->part = p;
}

static void part_free(struct part *p)
{
	struct s3 *s3 = p->w->s3;
	s3_req_cancel(&p->req);
	s3_req_free(&p->req);
	atomic_fetch_sub_explicit(&s3->memory, p->len, memory_order_relaxed);
	free(p->data);
	free(p);
}

static void join_line(struct blob_writer *w)
{
	struct s3 *s3 = w->s3;
	w->in_line = true;
	w->room_next = NULL;
	if (s3->room_last)
		s3->room_last->room_next = w;
	else
		s3->room_first = w;
	s3->room_last = w;
}

static void leave_line(struct blob_writer *w)
{
	struct s3 *s3 = w->s3;
	struct blob_writer **at = &s3->room_first, *before = NULL;
	if (!w->in_line)
		return;
	for (; *at != w; at = &(*at)->room_next)
		before = *at;
	*at = w->room_next;
	if (s3->room_last == w)
		s3->room_last = before;
	w->in_line = false;
}

static void serve_line(struct s3 *s3)
{
	for (struct blob_writer *w = s3->room_first; w;) {
		if (!may_add(w)) {
			w = w->room_next;
			continue;
		}
		leave_line(w);
		if (!w->part)
			part_new(w);
		go(w);
		w = s3->room_first; /* the line may have changed */
	}
}

/* ---- ends ---- */

static void answer(struct blob_writer *w, enum err code, const char *text)
{
	struct s3_task *t = w->task;
	w->task = NULL;
	if (t)
		s3_task_done(w->s3, t, code, text);
}

static void drop_parts(struct blob_writer *w)
{
	while (w->sealed) {
		struct part *p = w->sealed;
		w->sealed = p->next;
		part_free(p);
	}
	if (w->part)
		part_free(w->part);
	w->part = NULL;
	leave_line(w);
}

static void writer_free(struct blob_writer *w)
{
	struct blob_writer **at = &w->s3->writers;
	while (*at && *at != w)
		at = &(*at)->next;
	if (*at)
		*at = w->next;
	s3_req_cancel(&w->req);
	s3_req_free(&w->req);
	drop_parts(w);
	buf_free(&w->list);
	free(w->etags);
	atomic_fetch_sub(&w->s3->writer_count, 1);
	free(w);
}

static void fail(struct blob_writer *w, enum err code, const char *text)
{
	if (w->failed == ERR_OK) {
		w->failed = code == ERR_NOT_FOUND ? ERR_UNAVAILABLE : code; /* S3 has dropped the upload: it can be sent again */
		(void)snprintf(w->text, sizeof w->text, "%s", text);
	}
	drop_parts(w);
	answer(w, w->failed, w->text);
	serve_line(w->s3);
}

static void request(struct blob_writer *w, struct s3_req *r, const char *method, void (*done)(struct s3_req *, enum err))
{
	ENSURE(r->state == S3_IDLE);
	buf_free(&r->reply);
	*r = (struct s3_req){ .s3 = w->s3, .method = method, .number = w->number, .owner = w, .done = done,
			      .patient = w->abandoned ? NULL : &w->patient };
}

/* ---- taking back ---- */

static void taken_back(struct blob_writer *w)
{
	if (w->begun_twice)
		s3_tidy(w->s3, w->number);
	writer_free(w);
}

static void on_removed(struct s3_req *r, enum err code)
{
	(void)code; /* what could not be removed is found by a sweep */
	taken_back(r->owner);
}

static void on_aborted(struct s3_req *r, enum err code)
{
	struct blob_writer *w = r->owner;
	(void)code;
	w->upload[0] = '\0';
	if (w->s3->one_object || (!w->put_sent && !w->completing)) { /* the name of one object may be that of an older one */
		taken_back(w);
		return;
	}
	request(w, &w->req, "DELETE", on_removed);
	s3_req_start(&w->req);
}

static void take_back(struct blob_writer *w)
{
	if (w->beginning) /* what it begins, it will have to end */
		return;
	s3_req_cancel(&w->req);
	request(w, &w->req, "DELETE", on_aborted);
	if (!w->upload[0]) {
		on_aborted(&w->req, ERR_OK);
		return;
	}
	s3_query(&w->req, "uploadId", w->upload);
	s3_req_start(&w->req);
}

static void give_up(struct blob_writer *w)
{
	fail(w, ERR_CANCELLED, "the upload was abandoned");
	take_back(w);
}

/* No further try of what makes the blob, where nobody wants it any more. */
static bool still_wanted(struct s3_req *r)
{
	return !((struct blob_writer *)r->owner)->abandoned;
}

void s3_on_abandon(struct s3 *s3, struct s3_task *t)
{
	struct blob_writer *w = t->writer;
	(void)s3;
	free(t);
	w->abandoned = true;
	atomic_store_explicit(&w->patient, false, memory_order_relaxed);
	if (w->landing && w->req.state == S3_ACTIVE) /* what it makes is removed when it is there, for a removal might be faster */
		answer(w, ERR_CANCELLED, "the upload was abandoned");
	else
		give_up(w);
}

/* ---- multipart ---- */

static void try_complete(struct blob_writer *w);

static void on_part(struct s3_req *r, enum err code)
{
	struct part *p = r->owner, **at;
	struct blob_writer *w = p->w;
	if (code != ERR_OK) {
		char text[BLOB_JOB_TEXT];
		(void)snprintf(text, sizeof text, "%s", r->text);
		fail(w, code, text); /* frees the part */
		return;
	}
	memcpy(w->etags[p->number - 1].text, r->etag, sizeof r->etag);
	for (at = &w->sealed; *at != p; at = &(*at)->next)
		;
	*at = p->next;
	part_free(p);
	try_complete(w);
	serve_line(w->s3);
}

static void send_part(struct part *p)
{
	struct blob_writer *w = p->w;
	char number[12];
	request(w, &p->req, "PUT", on_part);
	p->req.owner = p;
	p->req.body = span_of(p->data, p->len);
	p->req.body_hash = p->hash;
	(void)snprintf(number, sizeof number, "%u", p->number);
	s3_query(&p->req, "partNumber", number);
	s3_query(&p->req, "uploadId", w->upload);
	s3_req_start(&p->req);
}

static bool id_closed(void *ctx, const char *name, uint32_t depth, const char *text)
{
	(void)depth;
	if (strcmp(name, "UploadId") != 0)
		return true;
	(void)snprintf(ctx, S3_UPLOAD_ID, "%s", text);
	return strlen(text) < S3_UPLOAD_ID;
}

static bool upload_id_of(struct s3_req *r, char out[S3_UPLOAD_ID])
{
	out[0] = '\0';
	return xml_read(buf_span(&r->reply), &(struct xml_reader){ NULL, id_closed, out }) && out[0];
}

static void on_begun(struct s3_req *r, enum err code)
{
	struct blob_writer *w = r->owner;
	w->beginning = false;
	w->begun_twice = r->uncertain;
	if (code == ERR_OK && !upload_id_of(r, w->upload)) {
		w->upload[0] = '\0';
		s3_req_text(r, "the response has no UploadId");
		code = ERR_INTERNAL;
		w->begun_twice = true;
	}
	if (w->abandoned) {
		take_back(w);
		return;
	}
	if (code != ERR_OK) {
		fail(w, code, r->text);
		return;
	}
	for (struct part *p = w->sealed; p && w->failed == ERR_OK; p = p->next)
		send_part(p);
}

static void begin_upload(struct blob_writer *w)
{
	w->beginning = true;
	request(w, &w->req, "POST", on_begun);
	if (w->has_digest)
		hex_print(w->digest, sizeof w->digest, w->req.meta);
	s3_query(&w->req, "uploads", "");
	w->req.alone = w->req.creates = true;
	w->req.root = "InitiateMultipartUploadResult";
	s3_req_start(&w->req);
}

static void seal(struct blob_writer *w)
{
	struct part *p = w->part, **at = &w->sealed;
	w->part = NULL;
	p->number = ++w->parts;
	content_hash_end(&p->sha, p->hash);
	if (w->parts > w->etags_cap) {
		w->etags_cap = MAX_OF(16u, w->etags_cap * 2);
		w->etags = realloc(w->etags, size_mul(w->etags_cap, sizeof *w->etags));
		ENSURE(w->etags != NULL);
	}
	while (*at)
		at = &(*at)->next;
	*at = p;
	if (w->parts == 1)
		begin_upload(w);
	else if (w->upload[0])
		send_part(p);
}

static void finished(struct blob_writer *w)
{
	struct s3 *s3 = w->s3;
	w->upload[0] = '\0';
	drop_parts(w);
	if (w->begun_twice)
		s3_tidy(s3, w->number);
	answer(w, ERR_OK, ""); /* the owner says then that the writer may go, or that all was in vain */
	serve_line(s3);
}

void s3_on_forget(struct s3 *s3, struct s3_task *t)
{
	(void)s3;
	writer_free(t->writer);
	free(t);
}

static void on_looked(struct s3_req *r, enum err code)
{
	struct blob_writer *w = r->owner;
	if (code == ERR_OK && r->length == (int64_t)w->written) {
		finished(w);
		return;
	}
	if (code == ERR_OK || code == ERR_NOT_FOUND)
		s3_req_text(r, "the upload of %u parts was lost after %s", w->parts, w->text);
	fail(w, code == ERR_OK || code == ERR_NOT_FOUND ? ERR_UNAVAILABLE : code, r->text);
}

static void on_complete(struct s3_req *r, enum err code)
{
	struct blob_writer *w = r->owner;
	bool joined = code == ERR_OK;
	w->landing = false;
	if (joined)
		w->upload[0] = '\0'; /* it is a blob now */
	if (w->abandoned) {
		give_up(w);
		return;
	}
	if (joined) {
		finished(w);
		return;
	}
	if (w->s3->one_object || /* a HEAD could find an older object of the same name and size */
	    (!r->uncertain && code != ERR_NOT_FOUND && code != ERR_UNAVAILABLE && code != ERR_TIMEOUT)) {
		fail(w, code, r->text);
		return;
	}
	/* It may have been joined all the same, by a try whose answer was lost. */
	memcpy(w->text, r->text, sizeof w->text); /* the cause, in case it was not */
	request(w, &w->req, "HEAD", on_looked);
	s3_req_start(&w->req);
}

static void try_complete(struct blob_writer *w)
{
	char line[S3_ETAG * 6 + 96];
	if (!w->finishing || w->sealed || w->completing || w->failed != ERR_OK)
		return;
	w->completing = true;
	s3_append(&w->list, "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
	for (uint32_t i = 0; i < w->parts; i++) {
		(void)snprintf(line, sizeof line, "<Part><PartNumber>%u</PartNumber><ETag>", i + 1);
		s3_append(&w->list, line);
		for (const char *c = w->etags[i].text; *c; c++) {
			(void)snprintf(line, sizeof line, strchr("<>&\"", *c) ? "&#%d;" : "%c", *c);
			s3_append(&w->list, line);
		}
		s3_append(&w->list, "</ETag></Part>");
	}
	s3_append(&w->list, "</CompleteMultipartUpload>");
	request(w, &w->req, "POST", on_complete);
	w->req.body = buf_span(&w->list);
	w->req.root = "CompleteMultipartUploadResult"; /* S3 sends the 200 long before it knows */
	w->req.again = still_wanted;
	s3_query(&w->req, "uploadId", w->upload);
	w->landing = true;
	s3_req_start(&w->req);
}

/* ---- the whole in one ---- */

static void on_put(struct s3_req *r, enum err code)
{
	struct blob_writer *w = r->owner;
	w->landing = false;
	if (w->abandoned)
		give_up(w);
	else if (code == ERR_OK)
		finished(w);
	else
		fail(w, code, r->text);
}

static void put_whole(struct blob_writer *w)
{
	struct content_hash nothing;
	struct part *p = w->part;
	uint8_t hash[SHA256_BYTES];
	content_hash_begin(&nothing);
	content_hash_end(p ? &p->sha : &nothing, p ? p->hash : hash);
	if (memcmp(p ? p->hash : hash, w->digest, BLOB_DIGEST) != 0) {
		fail(w, ERR_INTEGRITY_MISMATCH, "the written bytes do not match the digest");
		return;
	}
	w->put_sent = w->landing = true;
	request(w, &w->req, "PUT", on_put);
	w->req.creates = true;
	w->req.again = still_wanted;
	if (p)
		w->req.body = span_of(p->data, p->len);
	w->req.body_hash = w->digest;
	hex_print(w->digest, BLOB_DIGEST, w->req.meta);
	s3_req_start(&w->req);
}

/* ---- jobs ---- */

/* Takes bytes of the job as far as there is room for them. */
static void go(struct blob_writer *w)
{
	struct s3_task *t = w->task;
	while (t && t->verb == S3_WRITE && t->bytes.len > 0) {
		if (w->part && w->part->len == w->part->cap) {
			if (w->parts + 1 >= S3_PARTS_MAX) {
				fail(w, ERR_RESOURCE_EXHAUSTED, "a blob of unknown size needs more parts than S3 allows");
				return;
			}
			seal(w);
		}
		if (!may_add(w)) {
			join_line(w);
			return;
		}
		if (!w->part)
			part_new(w);
		struct part *p = w->part;
		size_t n = MIN_OF(t->bytes.len, p->cap - p->len);
		memcpy(p->data + p->len, t->bytes.data, n);
		content_hash_add(&p->sha, span_of(p->data + p->len, n));
		p->len += n;
		w->written += n;
		atomic_fetch_add_explicit(&w->s3->memory, n, memory_order_relaxed);
		t->bytes = span_sub(t->bytes, n, t->bytes.len - n);
	}
	if (t && t->verb == S3_WRITE)
		answer(w, ERR_OK, "");
}

void s3_on_create(struct s3 *s3, struct s3_task *t)
{
	struct blob_writer *w = t->writer;
	uint64_t least = t->size == UINT64_MAX ? 0 : t->size / (S3_PARTS_MAX - 1) + 1;
	w->next = s3->writers;
	s3->writers = w;
	w->number = t->key.number;
	w->size = t->size;
	w->has_digest = t->has_digest;
	memcpy(w->digest, t->key.digest, BLOB_DIGEST);
	w->part_bytes = (size_t)MAX_OF((uint64_t)s3->c.part_bytes, align_up((size_t)least, 4096));
	if (w->part_bytes > s3->c.memory_bytes)
		fail(w, ERR_RESOURCE_EXHAUSTED, "the blob is larger than 10000 parts of the size that fits into memory");
	free(t);
}

void s3_on_write(struct s3 *s3, struct s3_task *t)
{
	struct blob_writer *w = t->writer;
	ENSURE(!w->task && !w->finishing && !w->abandoned);
	w->task = t;
	if (w->failed == ERR_OK && w->size != UINT64_MAX && t->bytes.len > w->size - w->written)
		fail(w, ERR_INVALID_INPUT, "more bytes were written than declared");
	else if (w->failed != ERR_OK)
		answer(w, w->failed, w->text);
	else
		go(w);
	serve_line(s3); /* writers that were kept behind another one may overtake it now */
}

void s3_on_finish(struct s3 *s3, struct s3_task *t)
{
	struct blob_writer *w = t->writer;
	(void)s3;
	ENSURE(!w->task && !w->abandoned);
	w->task = t;
	if (w->failed == ERR_OK && w->size != UINT64_MAX && w->written != w->size)
		fail(w, ERR_INVALID_INPUT, "fewer bytes were written than declared");
	else if (w->failed == ERR_OK && w->has_digest && memcmp(w->digest, t->key.digest, BLOB_DIGEST) != 0)
		fail(w, ERR_INTEGRITY_MISMATCH, "the digest differs from the declared one");
	else if (w->failed != ERR_OK)
		answer(w, w->failed, w->text);
	if (w->failed != ERR_OK)
		return;
	memcpy(w->digest, t->key.digest, BLOB_DIGEST);
	w->finishing = true;
	if (w->parts == 0) {
		put_whole(w);
		return;
	}
	if (w->part)
		seal(w);
	try_complete(w);
}

void s3_writers_free(struct s3 *s3)
{
	while (s3->writers) {
		free(s3->writers->task);
		writer_free(s3->writers);
	}
}
