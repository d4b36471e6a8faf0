/* broker/session/conn_file.c: see conn_file.h. In the flow: blob -> CONN_FILE -> socket. */
#include "conn_file.h"

struct conn_file {
	int file;
	uint32_t len;
	uint64_t offset;
	size_t at;       /* so much of c->traffic->out goes before it */
	bool sending, stuck;
	conn_file_done *done;
	void *ctx;
};

void conn_file_put(struct conn *c, int file, uint64_t offset, uint32_t len, conn_file_done *done, void *ctx)
{
	struct traffic *tr = traffic_of(c);
	ENSURE(conn_file_free(c) && len > 0);
	tr->file = zalloc(sizeof *tr->file);
	*tr->file = (struct conn_file){ .file = file, .len = len, .offset = offset, .at = tr->out.len, .done = done, .ctx = ctx };
	conn_touch(c);
}

static void over(struct conn *c, enum conn_file_how how)
{
	const struct conn_file f = *c->traffic->file;
	free(c->traffic->file);
	traffic_of(c)->file = NULL;
	f.done(f.ctx, how);
}

bool conn_file_next(struct conn *c)
{
	struct traffic *tr = traffic_of(c);
	struct conn_file *f = tr->file;
	struct shard *s = c->s;
	if (f->stuck || f->sending)
		return false;
	if (f->at > 0) {
		tr->sending.len = 0;
		buf_append(&tr->sending, tr->out.data, f->at);
		buf_consume(conn_out(c), f->at);
		f->at = 0;
		return true;
	}
	if (s->io->v->send_file(s->io, c->io, f->file, f->offset, f->len) != 0) {
		f->stuck = true;
		f->done(f->ctx, CONN_FILE_STUCK);
		return false;
	}
	f->sending = c->send_busy = true;
	c->out_ms = s->clock.now_ms;
	s->counters.bytes_out_total += f->len;
	return false;
}

void conn_file_sent(struct conn *c, int res)
{
	if (c->traffic->file && c->traffic->file->sending)
		over(c, res == 0 ? CONN_FILE_SENT : CONN_FILE_LOST);
}

void conn_file_lost(struct conn *c)
{
	if (c->traffic->file)
		over(c, CONN_FILE_LOST);
}

void conn_file_instead(struct conn *c, struct span bytes)
{
	struct traffic *tr = traffic_of(c);
	struct buf out = { NULL, 0, 0 };
	ENSURE(tr->file && tr->file->stuck && bytes.len == tr->file->len);
	buf_append(&out, bytes.data, bytes.len);
	buf_append(&out, tr->out.data, tr->out.len);
	buf_free(conn_out(c));
	tr->out = out;
	free(tr->file);
	tr->file = NULL;
	conn_touch(c);
}
