/* broker/daemon/offline_copy.c: the part of `hillockd recover` that makes a backup from `hillock restore --only` ready to be a new cell.
 *
 * The copy gets a random id. With S3, that id also gives it its own keys, to which the namespace's objects are copied. So no copy ever
 * deletes an object of the source or of another copy. */
#include "offline.h"

#include <errno.h>

#include "backend.h"
#include "broker/session/part.h"
#include "broker/state/blob_index.h"
#include "broker/state/cells.h"

enum { CHUNK_BYTES = 1 << 20, POLL_NS = 20000000 };

struct copier {
	struct blob_backend *from, *to;
	struct blob_job job;
	bool done;
	enum err code;
	struct buf chunk;
};

static void job_done(struct blob_job *job, enum err code)
{
	struct copier *c = job->ctx;
	c->done = true;
	c->code = code;
}

static bool job_succeeds(struct copier *c)
{
	while (!c->done)
		(void)io_reap(c->from->io, io_now_ns(c->from->io) + POLL_NS);
	c->done = false;
	return c->code == ERR_OK;
}

static bool copy_blob(struct copier *c, const struct blob *b)
{
	const struct blob_backend_v *v = c->from->v;
	struct blob_key key = { .number = b->number };
	struct blob_reader *reader = NULL;
	memcpy(key.digest, b->digest, sizeof key.digest);
	v->open(c->from, &c->job, &key, b->size, &reader);
	if (!job_succeeds(c))
		return false;
	struct blob_writer *writer = v->create(c->to, b->number, b->size, b->digest);
	for (uint64_t at = 0; at < b->size && c->code == ERR_OK;) {
		v->read(reader, &c->job, at, c->chunk.data, c->chunk.len);
		if (!job_succeeds(c))
			break;
		const struct span bytes = span_of(c->chunk.data, c->job.got);
		at += bytes.len ? bytes.len : b->size; /* finish refuses a blob that is too short */
		v->write(writer, &c->job, bytes);
		(void)job_succeeds(c);
	}
	v->close(reader);
	if (c->code == ERR_OK)
		v->finish(writer, &c->job, b->digest);
	if (c->code == ERR_OK && job_succeeds(c))
		return true;
	v->abandon(writer);
	return false;
}

static enum err open_both(struct copier *c, struct io *io, const struct config *config, uint64_t from, uint64_t to, char text[256])
{
	if (config->blob_backend != CONFIG_BLOBS_S3) {
		(void)snprintf(text, 256, "the namespace has blobs in S3; run recover with blob_backend = s3 and the S3 settings of the source");
		return ERR_INVALID_INPUT;
	}
	enum err e = backend_open(config, io, &c->from, text);
	e = e == ERR_OK ? backend_open(config, io, &c->to, text) : e;
	e = e == ERR_OK ? backend_start(config, c->from, from, text) : e;
	(void)buf_extend(&c->chunk, CHUNK_BYTES);
	return e == ERR_OK ? backend_start(config, c->to, to, text) : e;
}

/* The source may have collected a blob without references since the backup. */
static enum err copy_blobs(const struct copy_plan *plan, const struct copy_file *file, char text[256])
{
	struct copier c = { .job = { .done = job_done, .ctx = &c } };
	char name[BLOB_NAME_BYTES];
	enum err e = ERR_OK;
	uint64_t next = 0;
	struct blob *b;
	do {
		if (blobs_list(tasks_blobs(plan->state->tasks), next, 1, &b, &next) == 0 ||
		    !span_eq(b->vnet_size ? blob_vnet(b) : span_str("default"), span_str(file->vnet)))
			continue;
		e = c.from ? ERR_OK : open_both(&c, plan->io, plan->config, plan->store ^ plan->state->cells->copy, plan->store ^ file->id, text);
		if (e != ERR_OK || copy_blob(&c, b) || (c.code == ERR_NOT_FOUND && (plan->accept_loss || b->references + b->pin_count == 0)))
			continue;
		(void)snprintf(text, 256, "cannot copy blob %s: %.160s", blob_name(b->digest, name), c.job.text);
		e = c.code;
	} while (next != 0 && e == ERR_OK);
	if (c.from)
		c.from->v->free(c.from);
	if (c.to)
		c.to->v->free(c.to);
	buf_free(&c.chunk);
	return e;
}

enum err offline_prepare_copy(const struct copy_plan *plan, char text[256])
{
	struct io *io = plan->io;
	struct copy_file file;
	enum err e = copy_file_read(io, &file, text);
	if (e != ERR_OK || file.ready)
		return e == ERR_NOT_FOUND ? ERR_OK : e;
	const struct vnet_move *move = cells_find(plan->state->cells, span_str(file.vnet));
	if (!move || move->state != VNET_PAUSED) {
		(void)snprintf(text, 256, "namespace \"%s\" is not paused in this backup; run hillock namespace pause, and then back up the leader",
			       file.vnet);
		return ERR_WRONG_STATE;
	}
	if (file.id == 0) { /* it is stored first, so that a second run overwrites the objects of the first */
		io->v->random(io, &file.id, sizeof file.id);
		file.id |= 1;
		e = copy_file_write(io, &file, text);
	}
	if (e == ERR_OK && io->v->size_of(io, "blobs") != -EISDIR)
		e = copy_blobs(plan, &file, text);
	file.ready = true;
	return e == ERR_OK ? copy_file_write(io, &file, text) : e;
}
