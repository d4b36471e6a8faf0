/* tools/bench/peer_task.c: see peer_task.h. */
#include "peer_task.h"

#include <pthread.h>
#include <time.h>

#define SECOND 1000000000ull

struct plan plan;
static uint64_t *due_ns, *delivery_ns, *took_ns;

static uint64_t now_ns(void)
{
	struct timespec t;
	ENSURE(clock_gettime(CLOCK_MONOTONIC, &t) == 0);
	return (uint64_t)t.tv_sec * SECOND + (uint64_t)t.tv_nsec;
}

uint64_t task_delivered(const void *payload, size_t size)
{
	uint64_t number;
	ENSURE(size == plan.size);
	memcpy(&number, payload, sizeof number);
	ENSURE(number < plan.count);
	delivery_ns[number] = now_ns() - due_ns[number];
	return number;
}

void task_settled(uint64_t number)
{
	ENSURE(number < plan.count && took_ns[number] == 0);
	took_ns[number] = now_ns() - due_ns[number];
}

static void *work(void *nothing)
{
	peer_work();
	return nothing;
}

static void produce(uint64_t began_ns, char *payload)
{
	for (uint64_t sent = 0, confirmed = 0; confirmed < plan.count; confirmed = peer_confirmed()) {
		for (; sent < plan.count && sent - confirmed < plan.window; sent++) {
			uint64_t due = due_ns[sent] = plan.rate ? began_ns + sent * SECOND / plan.rate : now_ns();
			if (plan.rate && due > now_ns()) {
				peer_flush();
				(void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &(struct timespec){ (time_t)(due / SECOND), (long)(due % SECOND) }, NULL);
			}
			memcpy(payload, &sent, sizeof sent);
			peer_put(payload);
		}
		peer_flush();
	}
}

static void print_times(const uint64_t *times_ns)
{
	for (uint64_t i = 0; i < plan.count; i++)
		(void)printf("%.1f ", (double)times_ns[i] / 1000);
	(void)putchar('\n');
}

int main(int argc, char **argv)
{
	pthread_t worker;
	ENSURE(argc == 7);
	plan = (struct plan){ atoi(argv[1]), argv[2], strtoull(argv[3], NULL, 10), strtoull(argv[4], NULL, 10), strtoull(argv[5], NULL, 10),
			      strtoull(argv[6], NULL, 10) };
	char *payload = calloc(1, plan.size);
	due_ns = calloc(plan.count, sizeof *due_ns);
	delivery_ns = calloc(plan.count, sizeof *delivery_ns);
	took_ns = calloc(plan.count, sizeof *took_ns);
	ENSURE(payload && due_ns && delivery_ns && took_ns && plan.size >= sizeof(uint64_t));

	/* As in `hillock bench`. A disk or a broker might treat zeros more cheaply. */
	for (uint64_t i = 0; i < plan.size; i++)
		payload[i] = (char)random();

	peer_open();
	uint64_t began_ns = now_ns();
	ENSURE(pthread_create(&worker, NULL, work, NULL) == 0);
	produce(began_ns, payload);
	ENSURE(pthread_join(worker, NULL) == 0);
	double rate = (double)plan.count * SECOND / (double)(now_ns() - began_ns);
	peer_close();
	free(payload);

	(void)printf("%.1f\n", rate);
	if (plan.rate) {
		print_times(delivery_ns);
		print_times(took_ns);
	}
	return fflush(stdout) != 0;
}
