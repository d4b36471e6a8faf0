/* storage/io/io_os_mailbox.c: see io_os_mailbox.h. */
#include "io_os_mailbox.h"

static void lock(struct mailbox *m) { ENSURE(pthread_mutex_lock(&m->lock) == 0); }
static void unlock(struct mailbox *m) { ENSURE(pthread_mutex_unlock(&m->lock) == 0); }

static void swap(struct buf *a, struct buf *b)
{
	const struct buf was = *a;
	*a = *b;
	*b = was;
}

void mailbox_open(struct mailbox *m)
{
	ENSURE(pthread_mutex_init(&m->lock, NULL) == 0 && pthread_cond_init(&m->emptied, NULL) == 0);
}

void mailbox_close(struct mailbox *m)
{
	ENSURE(pthread_mutex_destroy(&m->lock) == 0 && pthread_cond_destroy(&m->emptied) == 0);
	buf_free(&m->filling);
	buf_free(&m->shared);
	buf_free(&m->taken);
}

void mailbox_publish(struct mailbox *m, size_t limit)
{
	if (m->filling.len == 0)
		return;
	lock(m);
	while (m->shared.len > 0 && m->shared.len + m->filling.len > limit && !m->abandoned)
		ENSURE(pthread_cond_wait(&m->emptied, &m->lock) == 0);
	if (m->shared.len == 0)
		swap(&m->shared, &m->filling);
	else if (!m->abandoned)
		buf_append(&m->shared, m->filling.data, m->filling.len);
	m->filling.len = 0;
	struct io *sleeper = m->sleeper;
	m->sleeper = NULL;
	unlock(m);
	if (sleeper)
		sleeper->v->wake(sleeper);
}

bool mailbox_may_sleep(struct mailbox *m, struct io *io)
{
	lock(m);
	const bool empty = m->shared.len == 0;
	m->sleeper = empty ? io : NULL;
	unlock(m);
	return empty;
}

struct span mailbox_take(struct mailbox *m)
{
	m->taken.len = 0;
	lock(m);
	m->sleeper = NULL;
	swap(&m->shared, &m->taken);
	unlock(m);
	if (m->taken.len > 0)
		ENSURE(pthread_cond_signal(&m->emptied) == 0);
	return buf_span(&m->taken);
}

void mailbox_abandon(struct mailbox *m)
{
	lock(m);
	m->abandoned = true;
	unlock(m);
	ENSURE(pthread_cond_signal(&m->emptied) == 0);
}
