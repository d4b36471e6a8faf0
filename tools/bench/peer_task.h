/* tools/bench/peer_task.h: the work of `hillock bench task` on another broker. peer_task.c and one file for that broker make a program:
 *
 *	PROGRAM PORT KIND COUNT WINDOW SIZE RATE
 *
 * It prints tasks a second. With a RATE, two more lines have the microseconds of each task from due to delivered, and from due to settled.
 * The drivers for RabbitMQ and JetStream use TLS if the variable BENCH_TLS_CA names a CA file.
 * One producer with WINDOW tasks unconfirmed, one worker with as many under way, each in a thread. RATE 0: as fast as it goes. */
#pragma once

#include "wire/base/base.h"

struct plan { int port; const char *kind; uint64_t count, window, size, rate; };
extern struct plan plan;

uint64_t task_delivered(const void *payload, size_t size); /* returns its number */
void task_settled(uint64_t number); /* once for each */

/* Of each broker. */
void peer_open(void);
void peer_put(char *payload);
void peer_flush(void);
uint64_t peer_confirmed(void); /* waits for more confirms; how many there are by then */
void peer_work(void);          /* until all are settled */
void peer_close(void);
