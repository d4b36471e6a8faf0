/* tools/bench/peer_fleet.h: the load of `hillock bench fleet` from a thin client. peer_fleet.c and one file for a broker make a program:
 *
 *	PROGRAM PORT KIND COUNT PRODUCERS WORKERS BROKER-PID...     prints tasks per second, and the broker's CPU microseconds per task
 *
 * Each producer and each worker has its own connection, with one task in flight. One thread drives them all, with one read and at most one
 * write for each event. The clocks start when all workers are registered. Every task must be confirmed, and delivered exactly once.
 * If the variable BENCH_TLS_CA names a CA file, all connections use TLS. */
#pragma once

#include "wire/base/base.h"

enum { FLEET_PAYLOAD_BYTES = 128, FLEET_BUFFER_BYTES = 4096 };

struct fleet { int port; const char *kind; uint64_t count; uint32_t producers, workers; };
extern struct fleet fleet;

struct client {
	int fd;
	uint32_t number;
	bool is_worker;
	uint64_t delivery_tag; /* for a protocol that sends it in a frame before the payload */
	size_t received;
	_Alignas(8) char in[FLEET_BUFFER_BYTES];
};

int fleet_connect(void);
/* These two wait until all bytes have been sent or received. */
void fleet_send(int fd, const void *bytes, size_t len);
void fleet_receive(int fd, void *bytes, size_t len);
/* Output is collected until the current event has been handled, or until fleet_flush or fleet_exchange. */
void fleet_append(const void *bytes, size_t len);
void fleet_printf(const char *format, ...) __attribute__((format(printf, 1, 2)));
void fleet_flush(int fd);
/* For the setup in a text protocol: sends the output, and discards the input up to the end of a line that contains `reply`. */
void fleet_exchange(int fd, const char *reply);
/* The length of the first line with its line end, or 0 if it is incomplete. */
size_t fleet_line(const char *in, size_t len);

void fleet_confirmed(const struct client *producer);
void fleet_delivered(const char *payload, size_t len);
void fleet_settled(void);

/* Implemented for each broker. */
void peer_create_queue(void);
int peer_connect(const struct client *client); /* returns the socket; a worker is waiting for a task by then */
void peer_submit(const struct client *producer, const char *payload);
/* Handles the first message of the input, which a zero byte follows. Returns its length, or 0 if it is incomplete. */
size_t peer_receive(struct client *client, const char *in, size_t len);
void peer_delete_queue(void);
