/* tools/bench/jetstream_task.c: the work of `hillock bench task` on a JetStream work queue with three replicas, by libnats.
 *
 *	jetstream_task URL COUNT WINDOW        prints tasks a second, from the first publish until the stream is empty */
#include <nats/nats.h>
#include <pthread.h>

#include "wire/base/base.h"

static const char *url;
static int count, window;

static jsCtx *join(void)
{
	natsConnection *connection = NULL;
	jsCtx *js = NULL;
	jsOptions options;
	ENSURE(jsOptions_Init(&options) == NATS_OK && natsConnection_ConnectTo(&connection, url) == NATS_OK);
	options.PublishAsync.MaxPending = window;
	options.PublishAsync.StallWait = 60000;
	ENSURE(natsConnection_JetStream(&js, connection, &options) == NATS_OK);
	return js;
}

static void *work(void *subscription)
{
	for (int done = 0; done < count;) {
		natsMsgList list = { 0 };
		ENSURE(natsSubscription_Fetch(&list, subscription, MIN_OF(window, count - done), 60000, NULL) == NATS_OK);
		for (int i = 0; i < list.Count; i++, done++)
			ENSURE(natsMsg_Ack(list.Msgs[i], NULL) == NATS_OK);
		natsMsgList_Destroy(&list);
	}
	return NULL;
}

static bool is_empty(jsCtx *js)
{
	jsStreamInfo *info = NULL;
	bool empty = js_GetStreamInfo(&info, js, "tasks", NULL, NULL) == NATS_OK && info->State.Msgs == 0;
	jsStreamInfo_Destroy(info);
	return empty;
}

int main(int argc, char **argv)
{
	static const char payload[128];
	natsSubscription *subscription = NULL;
	jsStreamConfig stream;
	jsSubOptions options;
	pthread_t worker;
	ENSURE(argc == 4 && jsStreamConfig_Init(&stream) == NATS_OK && jsSubOptions_Init(&options) == NATS_OK);
	url = argv[1];
	count = (int)strtol(argv[2], NULL, 10);
	window = (int)strtol(argv[3], NULL, 10);
	stream.Name = "tasks";
	stream.Retention = js_WorkQueuePolicy;
	stream.Replicas = 3;
	options.Config.MaxAckPending = window;
	jsCtx *js = join();
	for (int tries = 0; js_AddStream(NULL, js, &stream, NULL, NULL) != NATS_OK; nats_Sleep(500))
		ENSURE(++tries < 20);
	ENSURE(js_PullSubscribe(&subscription, join(), "tasks", "worker", NULL, &options, NULL) == NATS_OK);
	int64_t began_ms = nats_Now();
	ENSURE(pthread_create(&worker, NULL, work, subscription) == 0);
	for (int i = 0; i < count; i++)
		ENSURE(js_PublishAsync(js, "tasks", payload, sizeof payload, NULL) == NATS_OK);
	ENSURE(js_PublishAsyncComplete(js, NULL) == NATS_OK && pthread_join(worker, NULL) == 0);
	while (!is_empty(js))
		nats_Sleep(5);
	(void)printf("%.0f\n", count * 1e3 / (double)(nats_Now() - began_ms));
	return js_DeleteStream(js, "tasks", NULL, NULL) != NATS_OK;
}
