/* tools/bench/jetstream_fleet.c: peer_fleet.h on a JetStream work queue with KIND replicas. All workers share one pull consumer. A worker
 * acknowledges a task and asks for the next with one message, +NXT. That gets no answer, so a task counts as settled when it is sent. */
#include "peer_fleet.h"

static int control;

static int connect_with_inbox(uint32_t inbox)
{
	const int fd = fleet_connect();

	fleet_exchange(fd, "INFO");
	fleet_printf("CONNECT {\"verbose\":false,\"pedantic\":false}\r\nSUB inbox.%u 1\r\n", inbox);
	return fd;
}

static void request(const char *api, const char *json, const char *reply)
{
	fleet_printf("PUB $JS.API.%s inbox.%u %zu\r\n%s\r\n", api, UINT32_MAX, strlen(json), json);
	fleet_exchange(control, reply);
}

void peer_create_queue(void)
{
	char json[256];

	control = connect_with_inbox(UINT32_MAX);
	request("STREAM.DELETE.fleet", "", "stream_delete_response"); /* left by a run that failed */
	(void)snprintf(json, sizeof json, "{\"name\":\"fleet\",\"retention\":\"workqueue\",\"storage\":\"file\",\"num_replicas\":%s}",
		       fleet.kind);
	request("STREAM.CREATE.fleet", json, "\"created\"");
	(void)snprintf(json, sizeof json, "{\"stream_name\":\"fleet\",\"config\":{\"durable_name\":\"workers\",\"ack_policy\":\"explicit\","
		       "\"ack_wait\":600000000000,\"max_ack_pending\":-1,\"max_waiting\":%u}}", 2 * fleet.workers);
	request("CONSUMER.DURABLE.CREATE.fleet.workers", json, "\"created\"");
}

int peer_connect(const struct client *client)
{
	const int fd = connect_with_inbox(client->number);

	if (client->is_worker)
		fleet_printf("PUB $JS.API.CONSUMER.MSG.NEXT.fleet.workers inbox.%u 1\r\n1\r\n", client->number);
	fleet_printf("PING\r\n");
	fleet_exchange(fd, "PONG");
	return fd;
}

void peer_submit(const struct client *producer, const char *payload)
{
	fleet_printf("PUB fleet inbox.%u %d\r\n", producer->number, FLEET_PAYLOAD_BYTES);
	fleet_append(payload, FLEET_PAYLOAD_BYTES);
	fleet_append("\r\n", 2);
}

/* A message is the line "MSG SUBJECT SID [REPLY-TO] SIZE" and a line with the payload. */
size_t peer_receive(struct client *client, const char *in, size_t len)
{
	const size_t line = fleet_line(in, len);

	if (line == 0 || strncmp(in, "INFO", 4) == 0)
		return line;
	if (strncmp(in, "PING", 4) == 0) {
		fleet_printf("PONG\r\n");
		return line;
	}
	ENSURE(strncmp(in, "MSG ", 4) == 0);
	const char *last_space = memrchr(in, ' ', line);
	const size_t size = strtoul(last_space, NULL, 10);
	if (len < line + size + 2)
		return 0;
	if (client->is_worker) {
		const char *reply_to = memchr(in, '$', line);
		ENSURE(reply_to != NULL);
		fleet_delivered(in + line, size);
		fleet_printf("PUB %.*s inbox.%u 4\r\n+NXT\r\n", (int)(last_space - reply_to), reply_to, client->number);
		fleet_settled();
	} else {
		ENSURE(size > 0 && !strstr(in + line, "\"error\""));
		fleet_confirmed(client);
	}
	return line + size + 2;
}

void peer_delete_queue(void)
{
	request("STREAM.DELETE.fleet", "", "\"success\":true");
}
