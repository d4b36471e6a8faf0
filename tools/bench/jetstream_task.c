/* tools/bench/jetstream_task.c: peer_task.h on a JetStream work queue with KIND replicas, by libnats. That keeps the window by itself.
 * A task counts as settled when the worker has it; the run ends when the stream is empty. */
#include <nats/nats.h>

#include "peer_task.h"

static jsCtx *producer, *worker;
static natsSubscription *subscription;
static uint64_t sent;

static jsCtx *join(void)
{
	natsConnection *connection = NULL;
	natsOptions *how = NULL;
	jsCtx *js = NULL;
	jsOptions options;
	char url[32];
	const char *ca_file = getenv("BENCH_TLS_CA");
	(void)snprintf(url, sizeof url, "nats://127.0.0.1:%d", plan.port);
	ENSURE(natsOptions_Create(&how) == NATS_OK && natsOptions_SetURL(how, url) == NATS_OK);
	ENSURE(natsOptions_SetSendAsap(how, plan.rate || plan.window == 1) == NATS_OK);
	if (ca_file) {
		ENSURE(natsOptions_SetSecure(how, true) == NATS_OK && natsOptions_LoadCATrustedCertificates(how, ca_file) == NATS_OK);
		ENSURE(natsOptions_SetExpectedHostname(how, "localhost") == NATS_OK);
	}
	ENSURE(jsOptions_Init(&options) == NATS_OK && natsConnection_Connect(&connection, how) == NATS_OK);
	options.PublishAsync.MaxPending = (int64_t)plan.window;
	options.PublishAsync.StallWait = 60000;
	ENSURE(natsConnection_JetStream(&js, connection, &options) == NATS_OK);
	return js;
}

void peer_open(void)
{
	jsStreamConfig stream;
	jsSubOptions options;
	ENSURE(jsStreamConfig_Init(&stream) == NATS_OK && jsSubOptions_Init(&options) == NATS_OK);
	stream.Name = "tasks";
	stream.Retention = js_WorkQueuePolicy;
	stream.Replicas = atoi(plan.kind);
	options.Config.MaxAckPending = (int64_t)plan.window;
	options.ManualAck = true;
	producer = join();
	worker = join();
	for (int tries = 0; js_AddStream(NULL, producer, &stream, NULL, NULL) != NATS_OK; nats_Sleep(500))
		ENSURE(++tries < 20);
	ENSURE(js_PullSubscribe(&subscription, worker, "tasks", "worker", NULL, &options, NULL) == NATS_OK);
}

void peer_put(char *payload)
{
	ENSURE(js_PublishAsync(producer, "tasks", payload, (int)plan.size, NULL) == NATS_OK);
	sent++;
}

void peer_flush(void) {}

uint64_t peer_confirmed(void)
{
	ENSURE((sent < plan.count && plan.window > 1) || js_PublishAsyncComplete(producer, NULL) == NATS_OK);
	return sent;
}

static bool is_empty(void)
{
	jsStreamInfo *info = NULL;
	bool empty = js_GetStreamInfo(&info, worker, "tasks", NULL, NULL) == NATS_OK && info->State.Msgs == 0;
	jsStreamInfo_Destroy(info);
	return empty;
}

/* A fetch waits until it is full: at a fixed rate it is of one. */
void peer_work(void)
{
	for (uint64_t done = 0; done < plan.count;) {
		natsMsgList list = { 0 };
		ENSURE(natsSubscription_Fetch(&list, subscription, plan.rate ? 1 : (int)MIN_OF(plan.window, plan.count - done), 60000, NULL) == NATS_OK);
		for (int i = 0; i < list.Count; i++, done++) {
			task_settled(task_delivered(natsMsg_GetData(list.Msgs[i]), (size_t)natsMsg_GetDataLength(list.Msgs[i])));
			ENSURE(natsMsg_Ack(list.Msgs[i], NULL) == NATS_OK);
		}
		natsMsgList_Destroy(&list);
	}
	while (!is_empty())
		nats_Sleep(1);
}

void peer_close(void)
{
	ENSURE(js_DeleteStream(producer, "tasks", NULL, NULL) == NATS_OK);
}
