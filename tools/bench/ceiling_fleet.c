/* tools/bench/ceiling_fleet.c: peer_fleet.h on ceiling_server.c. A completion gets no answer, so a task is settled when that is sent. */
#include "ceiling.h"

void peer_create_queue(void) {}

int peer_connect(const struct client *client)
{
	const int fd = fleet_connect();

	if (client->is_worker) {
		fleet_append(CEILING_JOIN, 1);
		fleet_exchange(fd, CEILING_OK);
	}
	return fd;
}

void peer_submit(const struct client *producer, const char *payload)
{
	(void)producer;
	fleet_append(payload, FLEET_PAYLOAD_BYTES);
}

size_t peer_receive(struct client *client, const char *in, size_t len)
{
	if (!client->is_worker) {
		fleet_confirmed(client);
		return 1;
	}

	fleet_delivered(in, len);
	fleet_append(CEILING_DONE, 1);
	fleet_settled();
	return len;
}

void peer_delete_queue(void) {}
