/* broker/blobs/blob_location.c: see blob_location.h. */
#include "blob_service.h"

#include <errno.h>

#include "storage/blob/blob_s3_sign.h"

static const char FILE_NAME[] = LOCATION_FILE;
enum { KEY_DIGITS = 16, URL_ROOM = 2 * LIMIT_URL_BYTES + 3 * S3_TOKEN }; /* each byte of the session token may be escaped */

/* The URL that all keys of this store begin with, and a newline. Returns the length, or 0 if the URL is too long. */
static size_t location_line(struct blob_desk *d, char out[URL_ROOM])
{
	enum err e = d->backend->v->presign(d->backend, &(struct blob_key){ .number = 0 }, false, 1, out, URL_ROOM);
	if (e != ERR_OK && e != ERR_UNAVAILABLE) /* without credentials, only the signature is wrong */
		return 0;
	size_t len = strcspn(out, "?") - KEY_DIGITS;
	explicit_bzero(out + len, URL_ROOM - len); /* the signature */
	out[len] = '\n';
	return len + 1;
}

static bool is_recorded(struct blob_desk *d)
{
	struct io *io = d->s->io;
	char want[URL_ROOM], have[URL_ROOM];
	size_t len = location_line(d, want);
	int file = io->v->open(io, FILE_NAME, IO_READONLY);
	if (file < 0)
		return false;
	bool same = len > 0 && io->v->size(io, file) == (int64_t)len && io_do(io, IO_READ, file, have, len, 0) == (int64_t)len &&
		    memcmp(want, have, len) == 0;
	io->v->close(io, file);
	return same;
}

/* The file is not synced: if it is lost, the next start confirms the location by a listing. */
static void confirm(struct blob_desk *d)
{
	struct io *io = d->s->io;
	char line[URL_ROOM];
	size_t len = location_line(d, line);
	d->location = LOCATION_CONFIRMED;
	d->due = true;
	int64_t res = io->v->unlink(io, FILE_NAME);
	int file = res == 0 || res == -ENOENT ? io->v->open(io, FILE_NAME, IO_CREATE) : (int)res;
	res = file < 0 ? file : io_do(io, IO_WRITE, file, line, len, 0);
	if (file >= 0)
		io->v->close(io, file);
	if (res < 0)
		shard_note(d->s, SHARD_WARN, "blobs", "location", "cannot write %s: %s", FILE_NAME, strerror((int)-res));
}

static bool is_older(const struct blob_desk *d, uint64_t number)
{
	return number >> 32 < d->s->epoch;
}

void location_open(struct blob_desk *d)
{
	d->location = !blob_backend_is_s3(d->backend) ? LOCATION_CONFIRMED : LOCATION_CHECKING;
}

void location_run(struct blob_desk *d)
{
	struct blob *oldest;
	uint64_t next;
	if (d->location == LOCATION_CONFIRMED)
		return;
	if (!d->location_read && is_recorded(d))
		d->location = LOCATION_CONFIRMED;
	else if (d->location_seen || blobs_list(tasks_blobs(d->s->tasks), 0, 1, &oldest, &next) == 0 || !is_older(d, oldest->number))
		confirm(d);
	d->location_read = true;
}

void location_has(struct blob_desk *d, uint64_t number)
{
	d->location_seen |= is_older(d, number);
	d->due = true;
}

void location_listed(struct blob_desk *d, enum err code)
{
	char line[URL_ROOM];
	location_run(d);
	if (d->location == LOCATION_CONFIRMED || d->location == LOCATION_WRONG)
		return;
	d->location = code == ERR_SECURITY ? LOCATION_UNKNOWN : LOCATION_WRONG; /* SeaweedFS would create a mistyped bucket upon a PUT */
	size_t len = d->location == LOCATION_WRONG ? location_line(d, line) : 0;
	if (len > 0)
		shard_note(d->s, SHARD_ERROR, "blobs", "location", "url=%.*s text=%s%s", (int)len - 1, line, LOCATION_WRONG_TEXT,
			   code == ERR_OK ? "" : ", unless s3_failing names another cause");
}

bool location_cannot_be_empty(const struct blob_desk *d)
{
	struct blobs_stats stats;
	blobs_get_stats(tasks_blobs(d->s->tasks), &stats);
	return blob_backend_is_s3(d->backend) && stats.blobs > 1;
}

enum err location_open_result(const struct blob_desk *d, const struct blob_job *job, enum err code)
{
	return code == ERR_NOT_FOUND && location_cannot_be_empty(d) && blob_s3_store_is_empty(job) ? ERR_UNAVAILABLE : code;
}

bool location_proves_loss(const struct blob_desk *d, uint64_t number)
{
	return d->location == LOCATION_CONFIRMED || !is_older(d, number);
}

const char *location_url_fault(enum err code)
{
	_Static_assert(LIMIT_URL_BYTES == 4096, "the text names it");
	if (code == ERR_TOO_BIG)
		return "the direct URL would be longer than 4096 bytes, because it contains the S3 session token; transfer the blob through the broker";
	return code == ERR_UNAVAILABLE ? "the broker has no valid S3 credentials" : "this broker's blob store does not support direct URLs";
}
