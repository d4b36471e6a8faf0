/* tests/e2e/steady_load.c: 500 keyed tasks a second by the clock of a broker that runs with stepped_clock.c. For long_size.py.
 *
 *   steady_load URL CLOCK_FILE SECONDS EVERY CALLBACKS
 *
 * Each round submits and completes the tasks of two seconds, and then moves the broker's clock to the end of those seconds. Every task has
 * a key, and a result that is kept for ten minutes. Every EVERY-th task is the one member of a group. CALLBACKS percent of the groups
 * get a callback, which is one more task. The first refusal ends the program with status 1. */
#include "clientlib/hillock.h"
#include "wire/base/base.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { PER_SECOND = 500, ROUND_SECONDS = 2, PAYLOAD_BYTES = 100, RETENTION_MS = 600000 };

struct counts { uint64_t submitted, confirmed, done, groups; };

static uint64_t real_ns(void)
{
	struct timespec now;
	ENSURE(clock_gettime(CLOCK_MONOTONIC, &now) == 0);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static void work(struct hlk *c, struct hlk_task *task, void *ctx)
{
	static const char result[] = "{\"paid\": true, \"receipt\": 123456}";
	(void)c;
	ENSURE(hlk_complete(task, result, sizeof result - 1) == HLK_OK);
	((struct counts *)ctx)->done++;
}

static void count_confirm(struct hlk *c, const struct hlk_confirmed *answer, void *ctx)
{
	struct counts *n = ctx;
	(void)c;
	if (answer->code == HLK_OK && !answer->duplicate) {
		n->confirmed++;
		return;
	}
	(void)fprintf(stderr, "after %llu tasks: %s\n", (unsigned long long)n->confirmed, answer->code ? answer->text : "a duplicate");
	exit(1);
}

static struct hlk_head *head_with(const char *group, const char *after_group)
{
	const struct hlk_submit_options options = { .type = "shop.Bill", .retention_ms = RETENTION_MS, .group = group,
						    .after_group = after_group, .group_size = after_group ? 1 : 0 };
	struct hlk_head *head = hlk_head_new(&options, NULL);
	ENSURE(head != NULL);
	return head;
}

static void submit_next(struct hlk *c, struct hlk_head *head, struct counts *n)
{
	static const char payload[PAYLOAD_BYTES];
	char key[32];
	(void)snprintf(key, sizeof key, "order-%llu", (unsigned long long)++n->submitted);
	ENSURE(hlk_submit_keyed(c, head, key, payload, sizeof payload, count_confirm, n) == HLK_OK);
}

static void submit_group(struct hlk *c, struct counts *n, uint64_t callbacks)
{
	char name[32];
	(void)snprintf(name, sizeof name, "group-%llu", (unsigned long long)n->submitted);
	struct hlk_head *heads[] = { head_with(name, NULL), head_with(NULL, name) };
	submit_next(c, heads[0], n);
	if (n->groups++ % 100 < callbacks)
		submit_next(c, heads[1], n);
	hlk_head_free(heads[0]);
	hlk_head_free(heads[1]);
}

int main(int argc, char **argv)
{
	struct hlk *c;
	struct counts n = { 0, 0, 0, 0 };
	ENSURE(argc == 6 && hlk_connect(argv[1], 10000, &c, NULL) == HLK_OK);
	const uint64_t seconds = strtoull(argv[3], NULL, 10), every = strtoull(argv[4], NULL, 10), began_ns = real_ns();
	const uint64_t callbacks = strtoull(argv[5], NULL, 10);
	_Atomic uint64_t *ahead_ns = mmap(NULL, sizeof *ahead_ns, PROT_READ | PROT_WRITE, MAP_SHARED, open(argv[2], O_RDWR | O_CLOEXEC), 0);
	const struct hlk_serve_options serve = { .queue = "shop.Bill", .credit = 4096, .task = work, .ctx = &n };
	ENSURE(every > 0 && ahead_ns != MAP_FAILED && hlk_serve(c, &serve, NULL) == HLK_OK);
	struct hlk_head *plain = head_with(NULL, NULL);
	for (uint64_t second = ROUND_SECONDS; second <= seconds; second += ROUND_SECONDS) {
		for (uint32_t i = 0; i < PER_SECOND * ROUND_SECONDS; i++)
			if (i % every == 0)
				submit_group(c, &n, callbacks);
			else
				submit_next(c, plain, &n);
		while (n.done < n.submitted || n.confirmed < n.submitted)
			ENSURE(hlk_run(c, 100) >= 0);
		/* After a round that took longer than it stands for, the next ones catch up. */
		const uint64_t due_ns = second * 1000000000, passed_ns = real_ns() - began_ns;
		if (due_ns > passed_ns + atomic_load(ahead_ns))
			atomic_store(ahead_ns, due_ns - passed_ns);
	}
	hlk_head_free(plain);
	hlk_close(c, 60000);
	return 0;
}
