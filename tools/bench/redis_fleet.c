/* tools/bench/redis_fleet.c: peer_fleet.h on a list of Valkey or Redis. Producers call LPUSH. A worker takes a task into a list of its own
 * with BLMOVE, and settles it with a DEL in the same packet as its next BLMOVE. A task counts as settled when the DEL is answered. */
#include "peer_fleet.h"

static int control;

static void take_next(const struct client *worker)
{
	fleet_printf("*6\r\n$6\r\nBLMOVE\r\n$5\r\nfleet\r\n$6\r\n%06u\r\n$5\r\nRIGHT\r\n$4\r\nLEFT\r\n$1\r\n0\r\n", worker->number);
}

void peer_create_queue(void)
{
	control = fleet_connect();
	fleet_printf("DEL fleet\r\n");
	fleet_exchange(control, ":");
}

int peer_connect(const struct client *client)
{
	const int fd = fleet_connect();

	fleet_printf("PING\r\n"); /* the server runs all commands of a packet before it replies */
	if (client->is_worker)
		take_next(client);
	fleet_exchange(fd, "+PONG");
	return fd;
}

void peer_submit(const struct client *producer, const char *payload)
{
	(void)producer;
	fleet_printf("*3\r\n$5\r\nLPUSH\r\n$5\r\nfleet\r\n$%d\r\n", FLEET_PAYLOAD_BYTES);
	fleet_append(payload, FLEET_PAYLOAD_BYTES);
	fleet_append("\r\n", 2);
}

size_t peer_receive(struct client *client, const char *in, size_t len)
{
	const size_t line = fleet_line(in, len);

	if (line == 0)
		return 0;
	if (in[0] == ':') {
		if (client->is_worker)
			fleet_settled();
		else
			fleet_confirmed(client);
		return line;
	}
	ENSURE(in[0] == '$');
	const size_t size = strtoul(in + 1, NULL, 10);
	if (len < line + size + 2)
		return 0;
	fleet_delivered(in + line, size);
	fleet_printf("*2\r\n$3\r\nDEL\r\n$6\r\n%06u\r\n", client->number);
	take_next(client);
	return line + size + 2;
}

/* The server deletes an empty list by itself. */
void peer_delete_queue(void)
{
	fleet_printf("EXISTS fleet\r\n");
	fleet_exchange(control, ":0");
}
