/* The C peer of slow_draws.py. Its mode `message` sends a line to task 1, which takes the client's timeout.
 * `behind` does that after it has submitted all lines. `leave` submits them, and closes at once. */
#include <hillock.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LINES_MAX = 64 };
static char *lines[LINES_MAX];
static int line_count, answered, failure;
static uint64_t tasks[LINES_MAX];

static void on_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *task)
{
	(void)c;
	*(uint64_t *)task = confirmed->task;
	failure = failure ? failure : confirmed->code;
	answered++;
}

static void submit_all(struct hlk *c, const char *type)
{
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = type }, NULL);
	for (int i = 0; i < line_count && !failure; i++)
		failure = hlk_submit(c, head, lines[i], strlen(lines[i]), on_confirmed, &tasks[i]);
	hlk_head_free(head);
}

static int print_tasks(struct hlk *c)
{
	while (answered < line_count && !failure)
		(void)hlk_run(c, 1000);
	for (int i = 0; i < line_count; i++)
		printf("%llu\n", (unsigned long long)tasks[i]);
	return failure;
}

static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct hlk_step step;
	(void)c, (void)ctx;
	if (hlk_step_get(task, "value", &step) == HLK_STEP_RUN && hlk_step_put(task, &step, lines[0], strlen(lines[0])) == HLK_OK)
		(void)hlk_complete(task, lines[line_count - 1], strlen(lines[line_count - 1]));
}

static void echo(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	(void)c, (void)ctx;
	(void)hlk_complete(task, info->payload, info->size);
}

static void on_call(struct hlk *c, struct hlk_call *call, void *ctx)
{
	(void)c, (void)ctx;
	(void)hlk_answer(call, lines[0], strlen(lines[0]));
}

static int call(struct hlk *c, const char *service)
{
	struct hlk_answer answer;
	const int code = hlk_call_wait(c, &(struct hlk_call_options){ .service = service }, lines[0], strlen(lines[0]), &answer);
	if (code == HLK_OK)
		(void)fwrite(answer.data, 1, answer.size, stdout);
	return code;
}

static int run(struct hlk *c, const char *mode, const char *type, int timeout_ms)
{
	const struct hlk_submit_options options = { .type = type };
	if (strcmp(mode, "submit") == 0 || strcmp(mode, "behind") == 0 || strcmp(mode, "leave") == 0)
		submit_all(c, type);

	if (strcmp(mode, "leave") == 0)
		return failure;
	if (strcmp(mode, "submit") == 0)
		return print_tasks(c);
	if (strcmp(mode, "call") == 0)
		return call(c, type);
	if (strcmp(mode, "serve") == 0)
		return hlk_worker_run(c, &(struct hlk_serve_options){ .type = type, .call = on_call }, 0);
	if (strcmp(mode, "echo") == 0)
		return hlk_worker_run(c, &(struct hlk_serve_options){ .type = type, .task = echo }, 1);
	if (strcmp(mode, "deadline") == 0)
		return hlk_submit_wait(c, &options, lines[0], strlen(lines[0]), timeout_ms, NULL, NULL);
	if (strcmp(mode, "work") == 0)
		return hlk_worker_run(c, &(struct hlk_serve_options){ .type = type, .task = on_task }, 1);
	return hlk_task_send(c, &(struct hlk_message){ .task = 1, .topic = "t", .data = lines[0], .size = strlen(lines[0]) }, NULL);
}

int main(int argc, char **argv)
{
	struct hlk *c;
	FILE *file = argc == 5 ? fopen(argv[3], "r") : NULL;
	for (size_t room = 0; file && line_count < LINES_MAX && getline(&lines[line_count], &room, file) > 0; room = 0) {
		char *line = lines[line_count++];
		line[strcspn(line, "\n")] = 0;
	}
	if (!file || fclose(file) != 0 || hlk_connect(NULL, 60000, &c, NULL) != HLK_OK)
		return 2;

	const int timeout_ms = (int)strtol(argv[4], NULL, 10);
	hlk_set_timeout(c, timeout_ms);
	const int code = run(c, argv[1], argv[2], timeout_ms);
	if (code != HLK_OK)
		(void)fprintf(stderr, "%s: %s\n", hlk_error_name(code), hlk_last_error(c)->text);
	hlk_close(c, 0);
	return code != HLK_OK;
}
