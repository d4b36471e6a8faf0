/* tests/steps/c_worker.c: serves spec.Run at HILLOCK_URL until SIGTERM. See README.md. */
#include <signal.h>

#include "c_interpreter.h"

enum { THREADS = 8, PATIENCE_MS = 30000 };

static struct hlk *worker;
static const char *url, *effects_path;

static FILE *effects_open(const char *mode)
{
	FILE *file = fopen(effects_path, mode);
	if (!file) {
		perror(effects_path);
		abort();
	}
	return file;
}

static void spec_record(uint64_t task, const char *effect)
{
	FILE *file = effects_open("ae");
	if (fprintf(file, "%llu %s\n", (unsigned long long)task, effect) < 0 || fclose(file) != 0)
		abort();
}

static bool spec_has_effect(uint64_t task, const char *effect)
{
	char wanted[2 * SPEC_TEXT_BYTES], line[2 * SPEC_TEXT_BYTES];
	(void)snprintf(wanted, sizeof wanted, "%llu %s\n", (unsigned long long)task, effect);

	FILE *file = effects_open("a+e");
	unsigned count = 0;
	if (fseek(file, 0, SEEK_SET) != 0)
		abort();
	while (fgets(line, sizeof line, file))
		count += is_word(line, wanted);
	(void)fclose(file);

	/* A rollback is recorded as a second deploy. */
	return is_word(effect, "deployed") ? count % 2 == 1 : count > 0;
}

/* A handler cannot wait for a request of its own client. */
static void spec_cancel(struct hlk *client, uint64_t task)
{
	struct hlk *other;
	(void)client;
	if (hlk_connect(url, PATIENCE_MS, &other, NULL) != HLK_OK ||
	    hlk_task_cancel(other, task, "") != HLK_OK)
		abort();
	hlk_close(other, PATIENCE_MS);
}

static void stop(int signal_number)
{
	(void)signal_number;
	hlk_stop(worker);
}

int main(void)
{
	struct hlk_error error;
	url = getenv("HILLOCK_URL");
	effects_path = getenv("SPEC_EFFECTS");
	if (!url || !effects_path) {
		(void)fprintf(stderr, "steps_c_worker: set HILLOCK_URL and SPEC_EFFECTS\n");
		return 1;
	}
	if (hlk_connect(url, PATIENCE_MS, &worker, &error) != HLK_OK) {
		(void)fprintf(stderr, "steps_c_worker: %s\n", error.text);
		return 1;
	}

	const struct hlk_serve_options options = { .type = "spec.Run", .task = spec_handle };
	(void)sigaction(SIGTERM, &(struct sigaction){ .sa_handler = stop }, NULL);
	const int code = hlk_worker_run_pool(worker, &options, THREADS, 0);
	(void)signal(SIGTERM, SIG_IGN);

	if (code != HLK_OK)
		(void)fprintf(stderr, "steps_c_worker: %s\n", hlk_last_error(worker)->text);
	hlk_close(worker, PATIENCE_MS);
	return code != HLK_OK;
}
