/* storage/io/io_os_mailbox.h: passes batches of bytes from the loop of one thread to the loop of another.
 *
 *   writer: `filling` -> publish -> `shared` -> take -> reader: `taken`
 *
 * 1. Each side takes the lock once for a batch, and buffers are swapped, not copied, unless the reader is behind.
 * 2. The reader is woken only if it has announced that it may sleep. */
#pragma once

#include <pthread.h>

#include "io.h"
#include "wire/base/prefetch.h"

struct mailbox {
	struct buf filling; /* the writer's */
	char apart_from_writer[CACHE_LINE];
	pthread_mutex_t lock;
	pthread_cond_t emptied;
	struct buf shared;
	struct io *sleeper; /* the reader, while it needs a wake-up */
	bool abandoned;     /* the reader takes nothing more */
	char apart_from_reader[CACHE_LINE];
	struct buf taken;   /* the reader's */
	char apart_from_next[CACHE_LINE];
};

/* `m` must be zeroed. */
void mailbox_open(struct mailbox *m);
/* Frees its buffers, once neither thread uses it. */
void mailbox_close(struct mailbox *m);

/* Writer: passes `filling` on. First blocks while the reader is behind and would have more than `limit` bytes to take. */
void mailbox_publish(struct mailbox *m, size_t limit);

/* Reader: returns false if there is something to take. Otherwise the next publish wakes `io`, unless a take comes first. */
bool mailbox_may_sleep(struct mailbox *m, struct io *io);
/* Reader: everything that was published, valid until the next call. */
struct span mailbox_take(struct mailbox *m);
/* Reader: from now on, publish never blocks. */
void mailbox_abandon(struct mailbox *m);
