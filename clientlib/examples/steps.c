/* steps URL TYPE: a worker with durable steps. It charges an order, waits up to three days for a
 * message with the topic "approval", and refunds the charge if there is none or the task is
 * cancelled. Kill it at any moment: the next worker goes on where it stopped. */
#include <stdio.h>

#include "../hillock.h"

enum { THREE_DAYS_MS = 3 * 86400 * 1000 };

/* Stands for a call to a payment service, which uses the key to recognize a repeat. */
static bool call_bank(const char *action, const char *key)
{
	return printf("%s %s\n", action, key) > 0 && fflush(stdout) == 0;
}

static int bank_step(struct hlk_task *task, const char *name)
{
	char key[HLK_STEP_KEY_BYTES];
	struct hlk_step step;
	int code = hlk_step_get(task, name, &step);
	(void)hlk_step_key(task, name, key);
	while (code == HLK_STEP_RUN) {
		if (call_bank(name, key))
			code = hlk_step_put(task, &step, "ok", 2);
		else
			code = hlk_step_fail(
			    task, &step,
			    &(struct hlk_step_failure){ .code = HLK_TRANSIENT,
							.text = "the bank does not answer" });
	}
	return code;
}

/* Whenever this returns without settling, the library suspends, cancels or fails the task. */
static void fulfil(struct hlk *client, struct hlk_task *task, void *ctx)
{
	struct hlk_step approval;
	(void)client;
	(void)ctx;

	/* From here on, a cancellation ends every step that is not marked as compensation. */
	(void)hlk_step_compensate(task, false);
	if (bank_step(task, "charge") != HLK_OK)
		return;
	int code = hlk_step_receive(task, "approval", NULL, THREE_DAYS_MS, &approval);
	if (code == HLK_TIMEOUT || code == HLK_CANCELLED) {
		(void)hlk_step_compensate(task, true);
		(void)bank_step(task, "refund");
	} else if (code == HLK_OK) {
		(void)hlk_complete(task, approval.data, approval.size);
	}
}

int main(int argc, char **argv)
{
	struct hlk *client;
	struct hlk_error error;
	if (argc != 3) {
		(void)fprintf(stderr, "usage: steps URL TYPE\n");
		return 1;
	}
	if (hlk_connect(argv[1], HLK_FOREVER, &client, &error) != HLK_OK) {
		(void)fprintf(stderr, "steps: %s\n", error.text);
		return 4;
	}

	/* When you change the steps, raise the version, and keep the old steps for the tasks whose
	 * hlk_step_version is lower. */
	const struct hlk_serve_options options = { .type = argv[2], .task = fulfil, .version = 1 };
	int code = hlk_worker_run_pool(client, &options, 4, 0);
	if (code != HLK_OK)
		(void)fprintf(stderr, "steps: %s\n", hlk_last_error(client)->text);
	hlk_close(client, 1000);
	return code == HLK_OK ? 0 : 5;
}
