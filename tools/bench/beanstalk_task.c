/* tools/bench/beanstalk_task.c: peer_task.h on beanstalkd. Its clients wait for each answer, so this speaks its protocol, pipelined. */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <unistd.h>

#include "peer_task.h"

static struct end { FILE *in, *out; } producer, worker;
static uint64_t confirmed;

static struct end join(void)
{
	const struct sockaddr_in to = { .sin_family = AF_INET, .sin_port = htons((uint16_t)plan.port), .sin_addr = { htonl(INADDR_LOOPBACK) } };
	int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;
	ENSURE(fd >= 0);
	ENSURE(connect(fd, (const struct sockaddr *)&to, sizeof to) == 0 && setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0);

	const int for_writing = dup(fd);
	ENSURE(for_writing >= 0);
	return (struct end){ fdopen(fd, "r"), fdopen(for_writing, "w") };
}

/* Behind the word that it must begin with. */
static const char *line_of(struct end e, const char *word, char line[64])
{
	ENSURE(fgets(line, 64, e.in) && strncmp(line, word, strlen(word)) == 0);
	return line + strlen(word);
}

void peer_open(void)
{
	producer = join();
	worker = join();
}

void peer_put(char *payload)
{
	ENSURE(fprintf(producer.out, "put 0 0 600 %d\r\n", (int)plan.size) > 0 && fwrite(payload, plan.size, 1, producer.out) == 1 &&
	       fputs("\r\n", producer.out) >= 0);
}

void peer_flush(void)
{
	ENSURE(fflush(producer.out) == 0);
}

uint64_t peer_confirmed(void)
{
	char line[64];
	(void)line_of(producer, "INSERTED", line);
	return ++confirmed;
}

/* A reserve that waits holds up the deletes behind it: at a fixed rate there is one at a time. */
void peer_work(void)
{
	char line[64], *payload = malloc(plan.size + 2);
	uint64_t *numbers = calloc(plan.window, sizeof *numbers);
	ENSURE(payload && numbers);
	for (uint64_t done = 0, held = 0; done < plan.count;) {
		uint64_t next = MIN_OF(plan.rate ? 1 : plan.window, plan.count - done - held);
		for (uint64_t i = 0; i < next; i++)
			(void)fputs("reserve\r\n", worker.out);
		ENSURE(fflush(worker.out) == 0);
		for (uint64_t i = 0; i < held; i++, done++) {
			(void)line_of(worker, "DELETED", line);
			task_settled(numbers[i]);
		}
		for (held = 0; held < next; held++) {
			(void)fprintf(worker.out, "delete %lld\r\n", atoll(line_of(worker, "RESERVED", line)));
			ENSURE(fread(payload, plan.size + 2, 1, worker.in) == 1);
			numbers[held] = task_delivered(payload, plan.size);
		}
	}
	free(payload);
	free(numbers);
}

void peer_close(void)
{
	ENSURE(fclose(producer.out) == 0 && fclose(worker.out) == 0);
}
