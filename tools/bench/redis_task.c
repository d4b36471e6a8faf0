/* tools/bench/redis_task.c: peer_task.h on a stream of Redis, by hiredis. All that can be is pipelined: one XACK for all that one read has
 * brought, the trimming, and the next read. */
#include <hiredis/hiredis.h>

#include "peer_task.h"

#define READ "XREADGROUP GROUP workers one COUNT %d BLOCK 0 STREAMS tasks >"

static redisContext *producer, *worker;
static uint64_t confirmed;

static redisReply *reply_of(redisContext *c)
{
	void *reply = NULL;
	ENSURE(redisGetReply(c, &reply) == REDIS_OK && ((redisReply *)reply)->type != REDIS_REPLY_ERROR);
	return reply;
}

void peer_open(void)
{
	producer = redisConnect("127.0.0.1", plan.port);
	worker = redisConnect("127.0.0.1", plan.port);
	ENSURE(producer && worker && !producer->err && !worker->err);
	freeReplyObject(redisCommand(producer, "XGROUP CREATE tasks workers 0 MKSTREAM"));
}

void peer_put(char *payload)
{
	const char *words[] = { "XADD", "tasks", "*", "p", payload };
	ENSURE(redisAppendCommandArgv(producer, 5, words, (size_t[]){ 4, 5, 1, 1, plan.size }) == REDIS_OK);
}

void peer_flush(void)
{
	for (int done = 0; !done;)
		ENSURE(redisBufferWrite(producer, &done) == REDIS_OK);
}

uint64_t peer_confirmed(void)
{
	for (void *reply = reply_of(producer); reply; confirmed++) {
		ENSURE(((redisReply *)reply)->type == REDIS_REPLY_STRING);
		freeReplyObject(reply);
		ENSURE(redisGetReplyFromReader(producer, &reply) == REDIS_OK);
	}
	return confirmed;
}

void peer_work(void)
{
	const char **words = calloc(plan.window + 3, sizeof *words);
	uint64_t *numbers = calloc(plan.window, sizeof *numbers);
	ENSURE(words && numbers && redisAppendCommand(worker, READ, (int)plan.window) == REDIS_OK);
	memcpy(words, (const char *[]){ "XACK", "tasks", "workers" }, 3 * sizeof *words);
	for (uint64_t done = 0; done < plan.count;) {
		redisReply *all = reply_of(worker), *tasks = all->element[0]->element[1];
		for (size_t i = 0; i < tasks->elements; i++, done++) {
			const redisReply *payload = tasks->element[i]->element[1]->element[1];
			numbers[i] = task_delivered(payload->str, payload->len);
			words[3 + i] = tasks->element[i]->element[0]->str;
		}
		ENSURE(redisAppendCommandArgv(worker, 3 + (int)tasks->elements, words, NULL) == REDIS_OK);
		ENSURE(redisAppendCommand(worker, "XTRIM tasks MINID ~ %s", words[2 + tasks->elements]) == REDIS_OK);
		ENSURE(done == plan.count || redisAppendCommand(worker, READ, (int)plan.window) == REDIS_OK);
		freeReplyObject(reply_of(worker));
		freeReplyObject(reply_of(worker));
		for (size_t i = 0; i < tasks->elements; i++)
			task_settled(numbers[i]);
		freeReplyObject(all);
	}
	free(words);
	free(numbers);
}

void peer_close(void)
{
	freeReplyObject(redisCommand(producer, "DEL tasks"));
}
