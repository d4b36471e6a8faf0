/* tools/cmd/input.h: payloads of any size in commands: from a text, a file or standard input to the broker, and from there into a file. */
#pragma once

#include "cli.h"

/* What a command sends. Small ones are read, larger ones become a blob. */
struct input {
	const char *file;            /* NULL: none */
	int fd;                      /* where the rest is */
	struct buf small;            /* the beginning of it; all of it, unless `more` */
	bool is_omitted;             /* the command line gives no payload: see unread_input.h */
	bool is_task;                /* the library decides about a payload that was read whole, as it knows the threshold for tasks */
	bool more, whole;            /* whole: a file, read from its beginning */
	uint64_t size;               /* UINT64_MAX: not known */
	uint64_t inline_max;         /* a limit below the broker's, above which it becomes a blob; 0 = none */
	struct hlk_payload payload;  /* after input_send */
};

/* Before connecting: reads the text, or the file (- is standard input), or nothing. CLI_OK, or CLI_USAGE after a message. */
int input_read(struct cli *cli, const char *text, const char *file, struct input *in) MUST_CHECK;
/* After connecting: uploads what does not fit in a frame, with a progress bar. CLI_OK, or the exit code after a message. */
int input_send(struct cli *cli, struct input *in) MUST_CHECK;
void input_free(struct input *in);
/* hlk_blob_read_fn of what cannot be read at any offset; ctx: struct input, whose `small` is what was read before. */
int64_t input_pipe(void *ctx, uint64_t offset, void *out, size_t room);
/* A file of this size, at its beginning: else the bytes of a descriptor are only those that come from it. */
bool input_is_file(int fd, uint64_t *size);

/* True for - and the other names of standard output. */
bool input_is_stdout(const char *file);
/* Sets where a download goes. A regular file is replaced once the download is complete. Standard output, a device or a pipe is written
 * as the bytes arrive. CLI_OK, or the exit code after a message. After CLI_OK, call input_sink_close. */
int input_sink_open(const char *file, struct hlk_blob_sink *sink) MUST_CHECK;
/* False, after a message that names the cause, if the bytes could not be written. */
bool input_sink_close(const char *file, const struct hlk_blob_sink *sink) MUST_CHECK;
/* Puts a payload that came into a file (- is standard output): its bytes, checked. An exit code, after a message where it fails. */
int input_save(struct cli *cli, enum hlk_payload_kind kind, const void *data, size_t size, const char *file) MUST_CHECK;
/* Sets object[key] to inline bytes, or says what it is: "blob" with digest and size, "reference" with scheme, key, type, size. */
void input_describe(struct hlk *c, json_t *object, const char *key, enum hlk_payload_kind kind, const void *data, size_t size);

/* A result that is a blob of no more than 1 MiB becomes its bytes, as they would be shown; valid until the next call. Not for callbacks. */
void input_fetch_small(struct cli *cli, struct hlk_result *result);

/* hlk_blob_progress_fn; ctx: struct progress. */
void input_progress(struct hlk *c, uint32_t transfer, uint64_t done, uint64_t total, void *ctx);
