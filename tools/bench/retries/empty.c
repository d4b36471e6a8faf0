/* tools/bench/retries/empty.c: the C worker of ../retries.py. Usage: retries_worker loop|pool TYPE */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "clientlib/hillock.h"
#include "clientlib/hillock_steps.h"

static void on_task(struct hlk *client, struct hlk_task *task, void *ctx)
{
	const bool waits = strcmp(hlk_task_info(task)->type, "bench.waits") == 0;
	(void)client;
	(void)ctx;
	if (!waits || hlk_step_receive(task, "go", NULL, HLK_FOREVER, NULL) == HLK_OK)
		(void)hlk_complete(task, NULL, 0);
}

int main(int argc, char **argv)
{
	const char *concurrency = getenv("CONCURRENCY");
	struct hlk *client;
	if (argc != 3 || !concurrency || hlk_connect(NULL, HLK_FOREVER, &client, NULL) != HLK_OK) {
		(void)fputs("usage: CONCURRENCY=N HILLOCK_URL=URL retries_worker loop|pool TYPE\n", stderr);
		return 1;
	}

	const struct hlk_serve_options serve = { .type = argv[2], .task = on_task, .credit = (uint32_t)strtoul(concurrency, NULL, 10) };
	const int code = strcmp(argv[1], "pool") == 0 ? hlk_worker_run_pool(client, &serve, serve.credit, 0) : hlk_worker_run(client, &serve, 0);
	hlk_close(client, 0);
	return code != HLK_OK;
}
