/* broker/blobs/blob_scrub.c: the broker reads blobs for itself, one at a time, and compares them with their digests.
 *
 *   BLOB_MORE.damaged, VERB_BLOB_SCRUB -> numbers -> backend -> helper thread -> blob.damaged
 *
 * 1. One chunk of memory, one chunk a turn: nobody waits for a scrub.
 * 2. A damaged blob is scrubbed again at growing intervals, until it is intact or has been read to its end with the wrong digest. */
#include "blob_service.h"
#include "wire/base/backoff.h"

enum { SCRUB_NUMBERS_MAX = BLOBS_MAX, RECHECK_MIN_MS = 2000, RECHECK_MAX_MS = 30000 };

static bool is_queued(const struct scrub *x, uint64_t number)
{
	const uint64_t *numbers = (const uint64_t *)(const void *)x->numbers.data;
	size_t count = x->numbers.len / sizeof number;
	for (size_t i = x->at; i < count && i < x->at + 64; i++)
		if (numbers[i] == number)
			return true;
	return x->number == number;
}

void scrub_add(struct blob_desk *d, uint64_t number)
{
	struct scrub *x = &d->scrub;
	if (is_queued(x, number) || x->numbers.len / sizeof number >= SCRUB_NUMBERS_MAX)
		return;
	buf_append(&x->numbers, &number, sizeof number);
	d->due = true;
}

void scrub_later(struct blob_desk *d, uint64_t number)
{
	struct scrub *x = &d->scrub;
	if (x->recheck.count == 0) {
		x->recheck_pause_ms = RECHECK_MIN_MS;
		x->recheck_ms = d->s->clock.now_ms + RECHECK_MIN_MS;
	}
	ids_put(&x->recheck, number, x);
}

static void recheck_no_more(struct scrub *x, uint64_t number)
{
	struct map64_slot *slot = map64_find(&x->recheck, number);
	if (slot)
		map64_remove(&x->recheck, slot);
}

/* Call while nothing is queued. */
static void recheck_all(struct blob_desk *d)
{
	struct scrub *x = &d->scrub;
	if (x->recheck.count == 0 || x->recheck_ms > d->s->clock.now_ms)
		return;
	struct map64 all = x->recheck;
	x->recheck = (struct map64){ NULL, 0, 0 };
	for (uint32_t i = 0; i < all.cap; i++) {
		const struct blob *b = blobs_by_number(tasks_blobs(d->s->tasks), all.slots[i].key);
		if (b && b->damaged) {
			ids_put(&x->recheck, b->number, x);
			buf_append(&x->numbers, &b->number, sizeof b->number);
		}
	}
	map64_free(&all, NULL);
	x->recheck_pause_ms = backoff_double(x->recheck_pause_ms, 1, RECHECK_MAX_MS);
	x->recheck_ms = d->s->clock.now_ms + x->recheck_pause_ms;
}

/* `good`: it is what it should be; else what is wrong, NULL = nobody knows. */
static void over(struct blob_desk *d, bool good, const char *damage)
{
	struct scrub *x = &d->scrub;
	struct blob *b = blobs_by_number(tasks_blobs(d->s->tasks), x->number);
	if (b)
		b->users--;
	if (damage)
		blob_is_damaged(d, x->number, damage);
	else if (b && good)
		b->damaged = false; /* what could not be read can be read again */
	d->totals.scrubbed++;
	if (x->reader)
		d->backend->v->close(x->reader);
	x->reader = NULL;
	x->number = 0;
	d->due = true;
}

static void failed(struct blob_desk *d, enum err code, const char *text)
{
	bool damaged = (code == ERR_DAMAGED || code == ERR_NOT_FOUND || code == ERR_IO) && location_proves_loss(d, d->scrub.number);
	uint64_t number = d->scrub.number;
	bool reading = d->scrub.reader != NULL;
	if (!damaged)
		shard_note(d->s, SHARD_WARN, "blobs", "unchecked", "code=%s text=%s", err_name(code), text);
	over(d, false, damaged ? text : NULL);
	if (code == ERR_DAMAGED && reading)
		recheck_no_more(&d->scrub, number);
}

static void opened(struct blob_job *job, enum err code)
{
	struct blob_desk *d = job->ctx;
	d->scrub.busy = false;
	d->due = true;
	if (code != ERR_OK)
		failed(d, location_open_result(d, job, code), job->text);
}

static void work_run(void *ctx)
{
	struct scrub *x = &((struct blob_desk *)ctx)->scrub;
	content_hash_add(&x->hash, span_of(x->room, x->filled));
}

static void work_done(void *ctx)
{
	struct blob_desk *d = ctx;
	struct scrub *x = &d->scrub;
	d->works--;
	x->busy = false;
	x->offset += x->filled;
	d->due = true;
}

static void was_read(struct blob_job *job, enum err code)
{
	struct blob_desk *d = job->ctx;
	struct scrub *x = &d->scrub;
	x->busy = false;
	d->due = true;
	if (code != ERR_OK || job->got == 0) {
		failed(d, code != ERR_OK ? code : ERR_DAMAGED, job->text[0] ? job->text : "the stored blob is too short");
		return;
	}
	x->filled = (uint32_t)job->got;
	x->busy = true;
	x->work = (struct io_work){ .run = work_run, .done = work_done, .ctx = d };
	d->works++;
	io_work(d->s->io, &x->work);
}

static void begin(struct blob_desk *d, struct blob *b)
{
	struct scrub *x = &d->scrub;
	x->number = x->key.number = b->number;
	memcpy(x->key.digest, b->digest, sizeof x->key.digest);
	x->size = b->size;
	x->offset = 0;
	b->users++;
	content_hash_begin(&x->hash);
	x->busy = true;
	x->job = (struct blob_job){ .done = opened, .ctx = d };
	d->backend->v->open(d->backend, &x->job, &x->key, x->size, &x->reader);
}

/* The next blob that is still there. */
static void next(struct blob_desk *d)
{
	struct scrub *x = &d->scrub;
	while (x->at * sizeof(uint64_t) < x->numbers.len) {
		struct blob *b = blobs_by_number(tasks_blobs(d->s->tasks), ((const uint64_t *)(const void *)x->numbers.data)[x->at++]);
		if (b) {
			begin(d, b);
			return;
		}
	}
	buf_free(&x->numbers);
	x->at = 0;
	free(x->room);
	x->room = NULL;
}

static void finish(struct blob_desk *d)
{
	struct scrub *x = &d->scrub;
	uint8_t digest[SHA256_BYTES];
	char is[BLOB_NAME_BYTES], text[160];
	content_hash_end(&x->hash, digest);
	(void)snprintf(text, sizeof text, "the stored bytes have digest %s", blob_name(digest, is));
	bool good = memcmp(digest, x->key.digest, sizeof digest) == 0;
	over(d, good, good ? NULL : text);
	recheck_no_more(x, x->key.number);
}

void scrub_run(struct blob_desk *d)
{
	struct scrub *x = &d->scrub;
	if (x->number == 0 && x->numbers.len == 0)
		recheck_all(d);
	if (x->busy || (x->number == 0 && x->numbers.len == 0))
		return;
	if (x->number == 0) {
		next(d);
		return;
	}
	if (x->offset >= x->size) {
		finish(d);
		return;
	}
	if (!x->room)
		x->room = zalloc(LIMIT_BLOB_CHUNK);
	x->busy = true;
	x->job = (struct blob_job){ .done = was_read, .ctx = d };
	d->backend->v->read(x->reader, &x->job, x->offset, x->room, LIMIT_BLOB_CHUNK);
}

void scrub_forget(struct blob_desk *d)
{
	buf_free(&d->scrub.numbers);
	map64_free(&d->scrub.recheck, NULL);
	free(d->scrub.room);
}
