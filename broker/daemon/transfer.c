/* broker/daemon/transfer.c: see transfer.h. */
#include "transfer.h"

#include "args.h"
#include "backend.h"
#include "broker/settings/aws_endpoint.h"
#include "early_log.h"
#include "storage/blob/blob_s3_object.h"
#include "storage/io/io_os.h"

#define MS_NS 1000000ull

/* S3 allows 10,000 parts, so an archive can have 312 GiB. Ten tries span about 20 s. */
enum { PART_BYTES = 32 << 20, PARTS_IN_MEMORY = 2, TRIES = 10, CHUNK_BYTES = 1 << 20, ABORT_WAIT_MS = 10000, POLL_MS = 20 };
enum { TAR_BLOCK = 512, TAR_SIZE_AT = 124, TAR_SIZE_BYTES = 12, TAR_MAGIC_AT = 257, TAR_BINARY = 0x80 };

struct transfer {
	struct blob_backend *backend;
	struct blob_job job;
	bool done;
	enum err code;
	uint8_t *chunk;
	uint64_t bytes;
	char failure[CONFIG_TEXT];
};

/* Follows the headers of a tar archive. `hillock backup` writes the manifest and the end marker only after all else has succeeded. */
struct archive {
	uint64_t next_header; /* offset */
	bool manifest_last, ended;
};

static uint64_t entry_size(const uint8_t *header)
{
	const uint8_t *field = header + TAR_SIZE_AT;
	const bool binary = field[0] == TAR_BINARY;
	uint64_t size = 0;
	for (size_t i = binary; i < TAR_SIZE_BYTES && (binary || field[i] >= '0'); i++)
		size = binary ? size << 8U | field[i] : size << 3U | (field[i] & 7U);
	return size;
}

/* `offset` is that of the chunk, and a multiple of TAR_BLOCK. Returns false if the input is not a tar archive. */
static bool archive_follow(struct archive *a, uint64_t offset, struct span chunk)
{
	static const uint8_t zeros[TAR_BLOCK];
	while (!a->ended && a->next_header + TAR_BLOCK <= offset + chunk.len) {
		const uint8_t *header = chunk.data + (a->next_header - offset);
		const uint64_t size = entry_size(header);
		a->ended = memcmp(header, zeros, TAR_BLOCK) == 0;
		if (a->ended)
			break;
		if (memcmp(header + TAR_MAGIC_AT, "ustar", strlen("ustar")) != 0 || size > INT64_MAX)
			return false;
		a->manifest_last = memcmp(header, "manifest", sizeof "manifest") == 0;
		a->next_header += TAR_BLOCK + align_up(size, TAR_BLOCK);
	}
	return true;
}

static void job_done(struct blob_job *job, enum err code)
{
	struct transfer *t = job->ctx;
	t->done = true;
	t->code = code;
}

static void reap(const struct transfer *t)
{
	(void)io_reap(t->backend->io, io_now_ns(t->backend->io) + POLL_MS * MS_NS);
}

static bool job_succeeds(struct transfer *t)
{
	while (!t->done)
		reap(t);
	t->done = false;
	return t->code == ERR_OK;
}

/* The next three return NULL, or the cause of their failure. */
static const char *write_archive(struct transfer *t, struct blob_writer *writer)
{
	struct archive archive = { .next_header = 0 };
	struct content_hash sha;
	uint8_t digest[SHA256_BYTES];
	content_hash_begin(&sha);
	while (!feof(stdin) && !ferror(stdin)) {
		const struct span chunk = span_of(t->chunk, fread(t->chunk, 1, CHUNK_BYTES, stdin));
		if (!archive_follow(&archive, t->bytes, chunk))
			return "standard input is not the uncompressed archive of hillock backup";
		content_hash_add(&sha, chunk);
		t->bytes += chunk.len;
		t->backend->v->write(writer, &t->job, chunk);
		if (!job_succeeds(t))
			return t->job.text;
	}
	if (!archive.ended || !archive.manifest_last)
		return "the backup on standard input is incomplete, so it was not stored";
	content_hash_end(&sha, digest);
	t->backend->v->finish(writer, &t->job, digest);
	return job_succeeds(t) ? NULL : t->job.text;
}

static const char *upload(struct transfer *t)
{
	struct blob_backend *b = t->backend;
	struct blob_writer *writer = b->v->create(b, 0, UINT64_MAX, NULL);
	const char *failure = write_archive(t, writer);
	if (failure)
		b->v->abandon(writer);
	const uint64_t until_ns = io_now_ns(b->io) + ABORT_WAIT_MS * MS_NS;
	while (blob_s3_has_writers(b) && io_now_ns(b->io) < until_ns)
		reap(t);
	return failure;
}

static const char *download(struct transfer *t)
{
	const struct blob_backend_v *v = t->backend->v;
	struct blob_reader *reader = NULL;
	v->open(t->backend, &t->job, &(struct blob_key){ .number = 0 }, 0, &reader);
	if (!job_succeeds(t)) {
		const char *summary = t->code == ERR_NOT_FOUND ? "the object or its bucket does not exist: " : "";
		(void)snprintf(t->failure, sizeof t->failure, "%s%s", summary, t->job.text);
		return t->failure;
	}
	do {
		v->read(reader, &t->job, t->bytes, t->chunk, CHUNK_BYTES);
		if (!job_succeeds(t))
			return t->job.text;
		if (fwrite(t->chunk, 1, t->job.got, stdout) != t->job.got || fflush(stdout) != 0)
			return "cannot write to standard output";
		t->bytes += t->job.got;
	} while (t->job.got > 0);
	return NULL;
}

/* Returns the key of s3://BUCKET/KEY, or NULL. */
static const char *split_url(const char *url, char bucket[LIMIT_TEXT_BYTES])
{
	const char *name = strncmp(url, "s3://", strlen("s3://")) == 0 ? url + strlen("s3://") : "", *slash = strchr(name, '/');
	if (!slash || url[strlen(url) - 1] == '/' || strlen(slash + 1) > S3_OBJECT_KEY_MAX)
		return NULL;
	(void)snprintf(bucket, LIMIT_TEXT_BYTES, "%.*s", (int)(slash - name), name);
	return slash + 1;
}

static int report(const char *url, int code, const char *text)
{
	char line[2 * CONFIG_TEXT];
	(void)snprintf(line, sizeof line, "%.200s: %.512s", url, text);
	early_log(code == EXIT_GOOD ? NOTE_INFO : NOTE_ERROR, code == EXIT_GOOD ? "transferred" : "transfer_failed", line);
	return code;
}

static int run(struct blob_backend *backend, const char *command, const char *url)
{
	struct transfer t = { .backend = backend, .job = { .done = job_done, .ctx = &t }, .chunk = malloc(CHUNK_BYTES) };
	char summary[64];
	ENSURE(t.chunk != NULL);
	const char *failure = strcmp(command, "upload") == 0 ? upload(&t) : download(&t);
	free(t.chunk);
	(void)snprintf(summary, sizeof summary, "%sed %llu bytes", command, (unsigned long long)t.bytes);
	return report(url, failure ? EXIT_STORAGE : EXIT_GOOD, failure ? failure : summary);
}

bool transfer_is_command(const char *word)
{
	return strcmp(word, "upload") == 0 || strcmp(word, "download") == 0;
}

int transfer_run(const struct config *c, const char *command, const char *url)
{
	const struct io_os_config no_files = { .dir = "/", .backend = (enum io_backend)c->io_backend, .conns_max = 1, .recv_buffers = 16,
					       .recv_buffer_bytes = 1024 };
	char bucket[LIMIT_TEXT_BYTES], text[256];
	const char *key = split_url(url, bucket);
	struct blob_s3_config s3 = backend_s3_config(c);
	struct blob_backend *backend = NULL;
	struct io *io = NULL;
	if (!key)
		return report(url, EXIT_USAGE, "expected s3://BUCKET/KEY, where KEY has at most 1024 bytes and does not end with a slash");

	const struct aws_endpoint named = aws_endpoint_find(c);
	if (!s3.endpoint && named.url) {
		s3.endpoint = named.url;
		(void)snprintf(text, sizeof text, "using the endpoint in %s", named.variable);
		early_log(NOTE_INFO, "endpoint", text);
	}
	if (aws_sts_warning(c))
		early_log(NOTE_WARN, "endpoint", aws_sts_warning(c));

	s3.bucket = bucket;
	s3.prefix = "";
	s3.tries = TRIES;
	s3.part_bytes = PART_BYTES;
	s3.memory_bytes = PARTS_IN_MEMORY * PART_BYTES;
	if (!c->core_dumps)
		sandbox_no_dumps();
	if (io_os_open(&no_files, &io, text) != 0)
		return report(url, EXIT_STORAGE, text);
	const bool ready = blob_s3_open(io, &s3, &backend, text) == 0 && blob_s3_start_object(backend, key, text) == 0;
	const int code = ready ? run(backend, command, url) : report(url, EXIT_USAGE, text);
	if (backend)
		backend->v->free(backend);
	io->v->free(io);
	return code;
}
