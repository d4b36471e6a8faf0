/* tools/bench/bench_load.c: see bench_load.h. */
#include "bench_load.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include "bench_measure.h"
#include "tools/cmd/lines.h"
#include "wire/base/file_fault.h"

enum {
	OWN_SIZE_MAX = BENCH_SIZE_MAX - sizeof(struct bench_stamp),
	OWN_BYTES_MAX = 256 << 20, /* all lines are in memory before the clock starts */
	READ_BYTES = 64 << 10,
};

static void end_payload(struct bench_content *content)
{
	buf_append(&content->ends, &content->own.len, sizeof content->own.len);
	content->own_count++;

	const uint32_t size = bench_payload_size(content, content->own_count - 1);
	content->largest = MAX_OF(content->largest, size);
}

static int read_whole(struct cli *cli, const char *file, struct bench_content *content)
{
	const bool is_stdin = strcmp(file, "-") == 0;
	const int fd = is_stdin ? STDIN_FILENO : open(file, O_RDONLY | O_CLOEXEC);
	ssize_t got = fd < 0 ? -1 : 1;
	while (got > 0 && content->own.len <= OWN_SIZE_MAX) {
		buf_reserve(&content->own, READ_BYTES);
		got = read(fd, content->own.data + content->own.len, READ_BYTES);
		content->own.len += got > 0 ? (size_t)got : 0;
	}

	const int error = errno;
	if (fd >= 0 && !is_stdin)
		(void)close(fd);
	if (got < 0)
		return cli_usage(cli, "--file %.200s: %s", file, strerror(error));
	if (content->own.len > OWN_SIZE_MAX)
		return cli_usage(cli, "--file %.200s: a payload must be below 64 MiB; for one payload on each line, add --lines", file);

	if (content->own.len > 0)
		end_payload(content);
	return CLI_OK;
}

static int read_lines(struct cli *cli, const char *file, struct bench_content *content)
{
	struct lines lines;
	struct span line;
	enum lines_got got = lines_open(&lines, file, cli_say) ? LINES_MORE : LINES_BAD;
	while ((got == LINES_ONE || got == LINES_MORE) && content->own.len + content->ends.len <= OWN_BYTES_MAX) {
		got = lines_next(&lines, &line);
		if (got == LINES_ONE) {
			buf_append(&content->own, line.data, line.len);
			end_payload(content);
		} else if (got == LINES_MORE) {
			(void)poll(&(struct pollfd){ .fd = lines.fd, .events = POLLIN }, 1, -1);
			lines_fill(&lines);
		}
	}

	int code = CLI_OK;
	if (got == LINES_BAD)
		code = cli_usage(cli, "%s", lines.error);
	else if (got != LINES_END)
		code = cli_usage(cli, "--file %.200s: its lines take more than 256 MiB; use a sample of them", file);
	lines_close(&lines);
	return code;
}

/* A file of zeros or other filler is a usual payload for a benchmark. */
static bool is_blank_text(struct span bytes)
{
	const bool is_binary = bytes.len > 0 && (memchr(bytes.data, 0, bytes.len) || memchr(bytes.data, 0xff, bytes.len));
	return !is_binary && content_is_blank(bytes);
}

static int read_content(struct cli *cli, bool is_bare, struct bench_content *content)
{
	const struct args *args = &cli->args;
	const char *file = args_text(args, "file");
	*content = (struct bench_content){ .is_bare = is_bare && file };
	if (!file) {
		content->size = content->largest = (uint32_t)args_number(args, "size");
		return args_number(args, "lines") ? cli_usage(cli, "--lines needs --file") : CLI_OK;
	}
	if (args_given(args, "size"))
		return cli_usage(cli, "--size and --file both give the payloads; choose one");

	const int code = args_number(args, "lines") ? read_lines(cli, file, content) : read_whole(cli, file, content);
	if (code != CLI_OK)
		return code;
	if (is_blank_text(buf_span(&content->own)))
		return cli_usage(cli, "--file %.200s: it is empty; for empty payloads, use --size 0", file);

	content->size = (uint32_t)(content->own.len / content->own_count + (is_bare ? 0 : sizeof(struct bench_stamp)));
	return CLI_OK;
}

int bench_with_inputs(struct cli *cli, bool is_bare, const char *count_key, bench_run_fn *run)
{
	struct bench_content content;
	json_t *saved = NULL;
	int code = read_content(cli, is_bare, &content);
	if (code == CLI_OK)
		code = bench_saved_read(cli, count_key, &saved);
	if (code == CLI_OK)
		code = run(cli, &content, saved);

	json_decref(saved);
	buf_free(&content.own);
	buf_free(&content.ends);
	return code;
}

/* A blob without a stamp may also be the user's, so it is left to the broker. */
void bench_content_mark(const struct bench_content *content, struct bench_scope *scope)
{
	for (uint64_t i = 0; i < MAX_OF(content->own_count, (uint64_t)1) && !content->is_bare; i++)
		bench_mark(scope, scope->id, bench_payload_size(content, i));
}

uint64_t bench_load_count(const struct args *args, const struct bench_content *content, uint64_t no_limit)
{
	if (args_given(args, "duration") && !args_given(args, "count"))
		return no_limit;
	return bench_scaled(args, "count", content->size, BENCH_RUN_BYTES);
}

void bench_set_load(json_t *object, const struct bench_content *content, uint64_t duration_ms)
{
	if (duration_ms > 0)
		cli_set(object, "duration_ms", cli_integer(duration_ms));
	if (content->own_count > 0)
		cli_set(object, "file_payloads", cli_integer(content->own_count));
}
