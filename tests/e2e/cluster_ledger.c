/* tests/e2e/cluster_ledger.c: steady load on a cluster, and the ledger of its clients; cluster_faults.py does the harm.
 *
 *	[HILLOCK_TOKEN_FILE=FILE] [HILLOCK_TLS_CA=FILE] cluster_ledger URL [TYPE]
 *
 * For each byte on standard input it waits for the confirm of a new task, and prints the longest pause between confirms since the last
 * time, in ms. At the end of the input it drains and judges: nothing confirmed is lost, doubled or refused, nothing is settled twice, and
 * work that has run for SAFE_MS of a healthy cluster does not run again. */
#include <poll.h>
#include <time.h>
#include <unistd.h>

#include "clientlib/hillock.h"
#include "wire/base/base.h"

enum {
	SERIALS_MAX = 1 << 26, WORDS = 16, TICK_MS = 10, EACH_TICK = 20, LONG_EVERY = 100, LONG_MS = 4000, SAFE_MS = 1500, STALL_MS = 100,
	CREDIT = 4096, DRAIN_MS = 30000,
};

struct fate { uint32_t task; uint8_t runs, answers, code; bool confirmed, settled, safe; };
struct held { struct hlk_task *task; uint64_t serial, since_ms; };

static struct {
	struct fate *fates;
	uint32_t *serial_of;
	struct held held[CREDIT];
	uint32_t held_count;
	uint64_t submitted, confirmed, settled, safe, violations;
	uint64_t confirm_ms, stalled_ms, pause_ms, asked;
} run;

static uint64_t now_ms(void)
{
	struct timespec t;
	ENSURE(clock_gettime(CLOCK_MONOTONIC, &t) == 0);
	return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

static void expect(bool good, const char *what, uint64_t serial)
{
	const struct fate *fate = &run.fates[serial];
	if (!good && run.violations++ < 10)
		(void)fprintf(stderr, "VIOLATION: %s (serial %llu, task %u: %u runs, %u answers, the last %s)\n", what, (unsigned long long)serial,
			      fate->task, fate->runs, fate->answers, hlk_error_name(fate->code));
}

static void payload_of(uint64_t serial, uint64_t out[WORDS])
{
	for (uint64_t i = 0; i < WORDS; i++)
		out[i] = serial * (1 + i * 0x9e3779b97f4a7c15u);
}

static void is_task(uint64_t serial, uint64_t task)
{
	ENSURE(task < SERIALS_MAX);
	expect(run.fates[serial].task == task || (run.fates[serial].task == 0 && run.serial_of[task] == 0), "not one task of its own", serial);
	run.fates[serial].task = (uint32_t)task;
	run.serial_of[task] = (uint32_t)serial;
}

static void on_confirm(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	uint64_t serial = (uint64_t)((struct fate *)ctx - run.fates), now = now_ms(), pause = run.confirm_ms ? now - run.confirm_ms : 0;
	(void)c;
	expect(confirmed->code == HLK_OK, hlk_error_name(confirmed->code), serial);
	is_task(serial, confirmed->task);
	run.fates[serial].confirmed = true;
	run.confirmed++;
	run.confirm_ms = now;
	run.stalled_ms = pause > STALL_MS ? now : run.stalled_ms;
	run.pause_ms = MAX_OF(run.pause_ms, pause);
	if (serial != run.asked)
		return;
	(void)printf("%llu\n", (unsigned long long)run.pause_ms);
	(void)fflush(stdout);
	run.pause_ms = 0;
}

static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	uint64_t serial, words[WORDS];
	(void)c, (void)ctx;
	ENSURE(info->size == sizeof words);
	memcpy(&serial, info->payload, sizeof serial);
	payload_of(serial, words);
	ENSURE(serial <= run.submitted && memcmp(words, info->payload, sizeof words) == 0);
	is_task(serial, info->id);
	expect(!run.fates[serial].settled, "handed out after it was settled", serial);
	expect(!run.fates[serial].safe, "long work runs again", serial);
	run.fates[serial].runs++;
	if (serial % LONG_EVERY == 0 && run.held_count < CREDIT)
		run.held[run.held_count++] = (struct held){ task, serial, now_ms() };
	else
		(void)hlk_complete(task, NULL, 0);
}

static void on_settled(struct hlk *c, uint64_t task, uint32_t attempt, int code, void *ctx)
{
	struct fate *fate = &run.fates[run.serial_of[task]];
	(void)c, (void)attempt, (void)ctx;
	fate->answers++;
	fate->code = (uint8_t)code;
	if (code != HLK_OK)
		return;
	expect(!fate->settled, "settled twice", run.serial_of[task]);
	fate->settled = true;
	run.settled++;
}

static void on_state(struct hlk *c, bool connected, const char *detail, void *ctx)
{
	(void)c, (void)connected, (void)detail, (void)ctx;
	run.stalled_ms = now_ms();
}

static void work(uint64_t now, bool hurry)
{
	for (uint32_t i = run.held_count; i-- > 0;) {
		struct held *h = &run.held[i];
		if (!run.fates[h->serial].safe && h->since_ms > run.stalled_ms && run.confirm_ms > h->since_ms + SAFE_MS) {
			run.fates[h->serial].safe = true;
			run.safe++;
		}
		if (hurry || now >= h->since_ms + LONG_MS) {
			(void)hlk_complete(h->task, NULL, 0);
			*h = run.held[--run.held_count];
		}
	}
}

static void produce(struct hlk *c, struct hlk_head *head)
{
	uint64_t words[WORDS];
	for (int i = 0; i < EACH_TICK && run.submitted + 1 < SERIALS_MAX; i++) {
		payload_of(run.submitted + 1, words);
		run.submitted += hlk_submit(c, head, words, sizeof words, on_confirm, &run.fates[run.submitted + 1]) == HLK_OK;
	}
}

int main(int argc, char **argv)
{
	struct hlk *producer, *worker;
	const char *type = argc == 3 ? argv[2] : "t.Ledger";
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = type }, NULL);
	run.fates = calloc(SERIALS_MAX, sizeof *run.fates);
	run.serial_of = calloc(SERIALS_MAX, sizeof *run.serial_of);
	ENSURE(argc >= 2 && head && run.fates && run.serial_of);
	const struct hlk_options first = { .url = argv[1], .token_file = getenv("HILLOCK_TOKEN_FILE"), .tls_ca = getenv("HILLOCK_TLS_CA") };
	ENSURE(hlk_open(&first, &producer, NULL) == HLK_OK);
	const struct hlk_options second = { .url = first.url, .token_file = first.token_file, .tls_ca = first.tls_ca, .state = on_state,
					    .beside = producer };
	const struct hlk_serve_options serve = { .type = type, .credit = CREDIT, .task = on_task };
	ENSURE(hlk_open(&second, &worker, NULL) == HLK_OK && hlk_serve(worker, &serve, NULL) == HLK_OK);
	hlk_on_settled(worker, on_settled, NULL);
	for (uint64_t tick = 0, end = 0; !end || (now_ms() < end && MIN_OF(run.settled, run.confirmed) < run.submitted);) {
		char byte;
		(void)hlk_run(producer, TICK_MS);
		if (now_ms() < tick)
			continue;
		tick = now_ms() + TICK_MS;
		if (!end && poll(&(struct pollfd){ .fd = STDIN_FILENO, .events = POLLIN }, 1, 0) == 1) {
			end = read(STDIN_FILENO, &byte, 1) == 1 ? 0 : tick + DRAIN_MS;
			run.asked = run.submitted + 1;
		}
		if (!end)
			produce(producer, head);
		work(now_ms(), end != 0);
	}
	for (uint64_t serial = 1; serial <= run.submitted; serial++)
		expect(run.fates[serial].confirmed && run.fates[serial].settled, run.fates[serial].confirmed ? "lost" : "never confirmed", serial);
	(void)printf("%llu tasks confirmed, %llu settled, %llu long ones that had to run once, %llu violations\n",
			(unsigned long long)run.confirmed,
		     (unsigned long long)run.settled, (unsigned long long)run.safe, (unsigned long long)run.violations);
	hlk_close(worker, 1000);
	hlk_close(producer, 1000);
	hlk_head_free(head);
	return run.violations > 0;
}
