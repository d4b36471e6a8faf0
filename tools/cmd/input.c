/* tools/cmd/input.c: payloads of any size in commands. In the flow: file -> hlk_blob_put -> submit, publish,
 * call; result -> hlk_payload_get -> file.
 *
 * 1. A file is hashed before it is sent, so that a content the broker has is not sent again. A pipe is read once.
 * 2. A file that is written has its name when its digest has been checked, not before. */
#include "input.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include "clientlib/client/sink_file.h"
#include "wire/base/limits.h"
#include "progress.h"
#include "served.h"

struct saving { bool done; int code; char text[512]; };

void input_progress(struct hlk *c, uint32_t transfer, uint64_t done, uint64_t total, void *ctx)
{
	struct progress *p = ctx;
	(void)c;
	(void)transfer;
	p->total = total;
	progress_step(p, done);
}

bool input_is_file(int fd, uint64_t *size)
{
	struct stat st;
	bool file = fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && lseek(fd, 0, SEEK_CUR) == 0;
	*size = file ? (uint64_t)st.st_size : UINT64_MAX;
	return file;
}

int input_read(struct cli *cli, const char *text, const char *file, struct input *in)
{
	*in = (struct input){ .file = file, .is_omitted = !text && !file && !served };
	(void)cli;
	if (!file) {
		in->size = text ? strlen(text) : 0;
		buf_append(&in->small, text, (size_t)in->size);
		return CLI_OK;
	}
	bool standard = strcmp(file, "-") == 0;
	in->fd = standard ? STDIN_FILENO : open(file, O_RDONLY | O_CLOEXEC);
	if (in->fd < 0) {
		cli_say("%s: %m", file);
		return CLI_USAGE;
	}
	in->whole = input_is_file(in->fd, &in->size);
	if (isatty(in->fd))
		cli_say("type the payload, then press Ctrl-D at the start of a line");
	ssize_t got = 1;
	while ((got > 0 || (got < 0 && errno == EINTR)) && in->small.len <= LIMIT_PAYLOAD_BYTES) {
		buf_reserve(&in->small, 64 << 10);
		got = read(in->fd, in->small.data + in->small.len, in->small.cap - in->small.len);
		in->small.len += got > 0 ? (size_t)got : 0;
	}
	if (got < 0) {
		cli_say("%s: %m", standard ? "standard input" : file);
		return CLI_USAGE;
	}
	in->more = in->small.len > LIMIT_PAYLOAD_BYTES;
	if (!in->more)
		in->size = in->small.len;
	return CLI_OK;
}

/* What has been read already, and then the rest of the pipe. It cannot go back beyond the first part. */
int64_t input_pipe(void *ctx, uint64_t offset, void *out, size_t room)
{
	struct input *in = ctx;
	struct pollfd fd = { .fd = in->fd, .events = POLLIN };
	if (offset < in->small.len) {
		size_t size = MIN_OF(room, in->small.len - (size_t)offset);
		memcpy(out, in->small.data + offset, size);
		return (int64_t)size;
	}
	if (offset != in->size)
		return -1;
	if (poll(&fd, 1, 0) <= 0)
		return HLK_BLOB_LATER;
	ssize_t got = read(in->fd, out, room);
	in->size += got > 0 ? (uint64_t)got : 0;
	return got;
}

int input_send(struct cli *cli, struct input *in)
{
	uint64_t above = MIN_OF(hlk_blob_above(cli->client), in->inline_max ? in->inline_max : UINT64_MAX);
	in->payload = (struct hlk_payload){ .kind = HLK_INLINE, .data = in->small.data, .size = in->small.len };
	if (!in->more && (in->is_task || above == 0 || in->small.len <= above))
		return CLI_OK;
	if (above == 0)
		return cli_usage(cli, "%s is larger than %d bytes, the payload limit of a broker without blob storage", in->file, LIMIT_PAYLOAD_BYTES);
	struct progress progress;
	struct hlk_blob blob = { .size = 0 };
	struct hlk_blob_source source = { .progress = input_progress, .progress_ctx = &progress };
	if (in->more && in->whole) {
		source.use_fd = true;
		source.fd = in->fd;
	} else if (in->more) {
		in->size = in->small.len;
		source.read = input_pipe;
		source.read_ctx = in;
	} else {
		source.data = in->small.data;
		source.size = in->small.len;
	}
	progress_begin(&progress, "uploading", 0);
	int code = hlk_blob_put_wait(cli->client, &source, cli_left_ms(cli, HLK_FOREVER), &blob, NULL);
	progress_end(&progress);
	in->payload = (struct hlk_payload){ .kind = HLK_BLOB, .size = blob.size, .blob = blob };
	return code == HLK_OK ? CLI_OK : cli_failed_at(cli, code, "%s", in->file ? in->file : "the payload");
}

void input_free(struct input *in)
{
	if (in->fd > STDIN_FILENO)
		(void)close(in->fd);
	buf_free(&in->small);
	*in = (struct input){ .file = NULL };
}

/* ---- what came ---- */

/* A destination that is written in place. `error` is the errno of the write that failed. */
struct stream { int fd, error; };

static int write_out(struct hlk *c, uint64_t offset, const void *data, size_t size, void *ctx)
{
	struct stream *out = ctx;
	(void)c;
	(void)offset;
	for (size_t done = 0; done < size && !out->error;) {
		ssize_t put = write(out->fd, (const char *)data + done, size - done);
		if (put >= 0)
			done += (size_t)put;
		else if (errno == EAGAIN)
			(void)poll(&(struct pollfd){ .fd = out->fd, .events = POLLOUT }, 1, -1);
		else if (errno != EINTR)
			out->error = errno;
	}
	return out->error ? HLK_DISK_FULL : HLK_OK;
}

bool input_is_stdout(const char *file)
{
	struct stat named, out;
	if (strcmp(file, "-") == 0 || strcmp(file, "/dev/stdout") == 0 || strcmp(file, "/dev/fd/1") == 0)
		return true;
	/* Another name of it. A character device such as /dev/null can be opened twice without harm. */
	return stat(file, &named) == 0 && fstat(STDOUT_FILENO, &out) == 0 && !S_ISCHR(out.st_mode) && named.st_dev == out.st_dev &&
	       named.st_ino == out.st_ino;
}

int input_sink_open(const char *file, struct hlk_blob_sink *sink)
{
	char target[PATH_MAX];
	int fd = -1;
	if (input_is_stdout(file)) {
		(void)fflush(stdout);
		fd = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
	} else {
		struct stat st;
		enum sink_kind kind = sink_file_resolve(file, target);
		if (kind == SINK_FILE) {
			sink->path = file;
			return CLI_OK;
		}
		if (kind == SINK_STREAM && stat(file, &st) == 0) /* a regular file here is /dev/fd/N: keep what has been written to it */
			fd = open(file, O_WRONLY | O_CLOEXEC | O_NOCTTY | (S_ISREG(st.st_mode) ? O_APPEND : 0));
	}
	if (fd < 0) {
		cli_say("%s: %m", file);
		return CLI_REFUSED;
	}
	struct stream *out = sink->write_ctx = malloc(sizeof *out);
	ENSURE(out != NULL);
	*out = (struct stream){ .fd = fd };
	sink->write = write_out;
	return CLI_OK;
}

bool input_sink_close(const char *file, const struct hlk_blob_sink *sink)
{
	struct stream *out = sink->write_ctx;
	if (!out)
		return true;
	int error = close(out->fd) == 0 || out->error ? out->error : errno;
	free(out);
	if (error)
		cli_say("cannot write to %s: %s", strcmp(file, "-") == 0 ? "standard output" : file, strerror(error));
	return error == 0;
}

static void saved(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct saving *s = ctx;
	(void)c;
	s->done = true;
	s->code = done->code;
	(void)snprintf(s->text, sizeof s->text, "%s", done->text);
}

int input_save(struct cli *cli, enum hlk_payload_kind kind, const void *data, size_t size, const char *file)
{
	struct progress progress;
	struct hlk_payload p;
	struct saving s = { .done = false };
	uint32_t transfer = 0;
	bool late = false;
	struct hlk_blob_sink sink = { .progress = input_progress, .progress_ctx = &progress };
	int code = input_sink_open(file, &sink);
	if (code != CLI_OK)
		return code;
	progress_begin(&progress, "downloading", 0);
	code = hlk_payload_of(cli->client, kind, data, size, &p);
	if (code == HLK_OK)
		code = hlk_payload_get(cli->client, &p, &sink, saved, &s, &transfer);
	while (code == HLK_OK && !s.done) {
		if (hlk_refused(cli->client) != HLK_OK) {
			(void)hlk_blob_cancel(cli->client, transfer);
			while (!s.done) /* its callback needs `s` */
				(void)hlk_run(cli->client, 0);
			code = hlk_refused(cli->client);
			break;
		}
		int left_ms = cli_left_ms(cli, 60000);
		late = late || (left_ms == 1 && hlk_blob_cancel(cli->client, transfer) == HLK_OK);
		(void)hlk_run(cli->client, left_ms);
	}
	if (late)
		code = HLK_TIMEOUT;
	progress_end(&progress);
	if (!input_sink_close(file, &sink))
		return CLI_REFUSED;
	if (code == HLK_OK && s.code != HLK_OK)
		cli_report(strcmp(file, "-") == 0 ? "" : file, s.text, s.code);
	return code != HLK_OK ? cli_failed(cli, code, "%s", file) : cli_exit_of(s.code);
}

void input_fetch_small(struct cli *cli, struct hlk_result *r)
{
	struct hlk_payload p;
	const void *data;
	size_t size;
	if (r->kind != HLK_BLOB || hlk_payload_of(cli->client, r->kind, r->data, r->size, &p) != HLK_OK || p.size > LIMIT_PAYLOAD_BYTES ||
	    hlk_payload_read_wait(cli->client, &p, LIMIT_PAYLOAD_BYTES, cli->timeout_ms, &data, &size) != HLK_OK)
		return; /* it is shown as what it is */
	r->data = data;
	r->size = size;
	r->kind = HLK_INLINE;
}

void input_describe(struct hlk *c, json_t *object, const char *key, enum hlk_payload_kind kind, const void *data, size_t size)
{
	struct hlk_payload p;
	char digest[HLK_DIGEST_TEXT];
	if (kind == HLK_INLINE || hlk_payload_of(c, kind, data, size, &p) != HLK_OK) {
		output_set_bytes(object, key, data, size);
		return;
	}
	json_t *what = json_object();
	if (kind == HLK_BLOB) {
		hlk_digest_print(p.blob.digest, digest);
		cli_set(what, "blob", json_string(digest));
	} else {
		output_set_bytes(what, "scheme", p.reference.scheme, strlen(p.reference.scheme));
		output_set_bytes(what, "key", p.reference.key, strlen(p.reference.key));
		output_set_bytes(what, "type", p.reference.type, strlen(p.reference.type));
		output_set_bytes(what, "etag", p.reference.etag, strlen(p.reference.etag));
	}
	cli_set(what, "size", cli_integer(p.size));
	cli_set(object, key, what);
}
