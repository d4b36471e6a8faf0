/* The C peer of flip_stages.py. */
#include <ctype.h>
#include <hillock.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BYTES_MAX = 4 << 20, PREFIX_BYTES = 6 };
static char input[BYTES_MAX], output[BYTES_MAX] = "RESULT";

static void on_task(struct hlk *c, struct hlk_task *task, void *seen_path)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	FILE *seen = fopen(seen_path, "a");
	(void)c;
	if (!seen || fwrite(info->payload, 1, info->size, seen) != info->size || fputc('\n', seen) < 0 || fclose(seen) != 0)
		abort();

	for (size_t i = 0; i < info->size; i++)
		output[PREFIX_BYTES + i] = (char)toupper(((const unsigned char *)info->payload)[i]);
	(void)hlk_complete(task, output, PREFIX_BYTES + info->size);
}

static int echo(struct hlk *c, const char *type, const char *path)
{
	FILE *file = fopen(path, "r");
	const size_t size = file ? fread(input, 1, sizeof input, file) : 0;
	if (!file || fclose(file) != 0)
		abort();

	uint64_t task = 0;
	struct hlk_result result;
	int code = hlk_submit_wait(c, &(struct hlk_submit_options){ .type = type, .retention_ms = 60000 }, input, size, 60000, &task, NULL);
	if (code == HLK_OK)
		code = hlk_await_wait(c, task, 60000, &result);
	if (code != HLK_OK) {
		(void)fprintf(stderr, "%s: %s\n", hlk_error_name(code), hlk_last_error(c)->text);
		return 1;
	}

	const bool succeeded = result.code == HLK_OK;
	return fwrite(result.data, 1, result.size, succeeded ? stdout : stderr) != result.size || !succeeded;
}

int main(int argc, char **argv)
{
	struct hlk *c;
	char seen_path[4096];
	if (argc != 5 || hlk_open(&(struct hlk_options){ .always_upload = strcmp(argv[4], "always") == 0 }, &c, NULL) != HLK_OK)
		return 2;

	(void)snprintf(seen_path, sizeof seen_path, "%s.seen", argv[3]);
	const struct hlk_serve_options worker = { .type = argv[2], .task = on_task, .ctx = seen_path };
	const int status = strcmp(argv[1], "work") == 0 ? hlk_worker_run(c, &worker, 0) : hlk_serve(c, &worker, NULL) || echo(c, argv[2], argv[3]);
	hlk_close(c, 0);
	return status;
}
