/* broker/history/history.c: the list of files, transfers, and what the history says about itself. See history.h. */
#include <errno.h>
#include <stdarg.h>

#include "broker/schedule/dates.h"
#include "broker/tasks/finished/finished.h"
#include "history_impl.h"

void history_note(const struct history *h, const char *event, const char *format, ...)
{
	char text[256];
	va_list args;
	va_start(args, format);
	(void)vsnprintf(text, sizeof text, format, args);
	va_end(args);

	if (h->config.note)
		h->config.note(h->config.ctx, event, text);
}

/* ---- transfers ---- */

static void transferred(struct io_op *op, int64_t res)
{
	struct transfer *t = op->ctx;
	const bool moves_bytes = op->kind == IO_READ || op->kind == IO_WRITE;
	const bool interrupted = moves_bytes && (res == -EINTR || res == -EAGAIN);
	const bool partial = moves_bytes && res > 0 && (size_t)res < op->len;
	if (interrupted || partial) {
		size_t moved = interrupted ? 0 : (size_t)res;
		*op = (struct io_op){ .kind = op->kind, .file = op->file, .data = (uint8_t *)op->data + moved,
				      .len = op->len - moved, .offset = op->offset + moved,
				      .done = transferred, .ctx = t };
		io_submit(t->h->config.io, op);
		return;
	}

	int error = 0;
	if (res < 0)
		error = (int)res;
	else if (moves_bytes && res == 0)
		error = -ENODATA;

	t->busy = false;
	t->h->transfers--;
	t->done(t, error);
}

void transfer_start(struct transfer *t, enum io_op_kind kind, int fd, void *data, size_t len, uint64_t offset,
		    void (*done)(struct transfer *t, int res))
{
	ENSURE(!t->busy);
	t->op = (struct io_op){ .kind = kind, .file = fd, .data = data, .len = len, .offset = offset,
				.done = transferred, .ctx = t };
	t->done = done;
	t->busy = true;
	t->h->transfers++;
	io_submit(t->h->config.io, &t->op);
}

/* ---- files ---- */

void rows_name(char name[FILE_NAME_BYTES], uint32_t number)
{
	(void)snprintf(name, FILE_NAME_BYTES, HISTORY_DIR "/rows-%08x", number);
}

/* A backup copies names in descending order, so it has the manifests before the rows that they describe. */
void manifest_name(char name[FILE_NAME_BYTES], uint64_t sequence)
{
	(void)snprintf(name, FILE_NAME_BYTES, HISTORY_DIR "/state-%u", (unsigned)(sequence % 2));
}

struct history_file *file_add(struct history *h, const struct file_entry *e)
{
	struct history_file *f = calloc(1, sizeof *f);
	h->files = realloc(h->files, size_mul(h->file_count + 1, sizeof(struct history_file *)));
	ENSURE(f != NULL && h->files != NULL);

	f->e = *e;
	f->e.stream = entry_stream(e);

	/* A shift by 64 or more is undefined, so such a spread counts as unknown. */
	const bool knows_spread = e->closed && e->spread > 0 && e->spread < 64;
	f->until_low = knows_spread ? e->until_ms - MIN_OF(e->until_ms, 1ull << e->spread) : 0;
	return h->files[h->file_count++] = f;
}

static uint32_t file_position(const struct history *h, uint32_t number)
{
	uint32_t low = 0;
	uint32_t high = h->file_count;
	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		if (h->files[middle]->e.number < number)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

struct history_file *file_from(const struct history *h, uint32_t number)
{
	uint32_t i = file_position(h, number);
	return i < h->file_count ? h->files[i] : NULL;
}

void file_set_summaries(struct history *h, struct history_file *f)
{
	struct buf exact = { f->summaries.len ? malloc(f->summaries.len) : NULL, 0, f->summaries.len };
	ENSURE(exact.data != NULL || exact.cap == 0);
	buf_append(&exact, f->summaries.data, f->summaries.len);
	buf_free(&f->summaries);
	f->summaries = exact;

	f->e.closed = true;
	h->summary_memory += exact.cap;
}

void file_doom(struct history *h, struct history_file *f)
{
	uint32_t i = file_position(h, f->e.number);
	if (h->streams[f->e.stream].file == f)
		stream_reset(h, &h->streams[f->e.stream]);

	buf_append(&h->doomed, &f->e.number, sizeof f->e.number);
	memmove(&h->files[i], &h->files[i + 1], (--h->file_count - i) * sizeof(struct history_file *));
	h->summary_memory -= f->e.closed ? f->summaries.cap : 0;
	h->changed = true;

	buf_free(&f->summaries);
	free(f);
}

static void select_chunk(const struct history_file *f, const struct summary *s, const struct selector *x,
			 bool descending, struct buf *out)
{
	struct id_range wanted;
	if (s->offset >= f->e.bytes || !summary_selected(s, x, &wanted))
		return;

	const struct chunk_place place = {
		.rank = descending ? ~wanted.high : wanted.low,
		.settled_high = s->settled_high,
		.file = f->e.number,
		.offset = s->offset,
		.bytes = MIN_OF(s->bytes, f->e.bytes - s->offset),
		.rows = s->rows,
	};
	buf_append(out, &place, sizeof place);
}

uint32_t file_select(const struct history *h, const struct history_file *f, const struct selector *x, bool descending,
		     struct buf *out)
{
	const struct stream *stream = &h->streams[f->e.stream];
	uint32_t count = 1;
	if (f->e.task_high < x->low)
		return count;

	for (size_t at = 0; at < f->summaries.len; count++) {
		const struct summary *s = (const void *)(f->summaries.data + at);
		select_chunk(f, s, x, descending, out);
		at += summary_size(s);
	}

	/* The summary of the open chunk is not in f->summaries yet. */
	if (stream->file == f && stream->chunk.summary)
		select_chunk(f, stream->chunk.summary, x, descending, out);
	return count;
}

/* ---- how far back it reaches ---- */

void history_lose(struct history *h, uint8_t stream, uint64_t settled_ms, uint64_t task)
{
	if (stream < STREAMS_PROMISED) {
		h->m.complete_ms[stream] = MAX_OF(h->m.complete_ms[stream], settled_ms + 1);
		h->copy.complete_ms[stream] = MAX_OF(h->copy.complete_ms[stream], settled_ms + 1);
	}

	h->m.complete_task = MAX_OF(h->m.complete_task, task + 1);
	h->copy.complete_task = MAX_OF(h->copy.complete_task, task + 1);
	h->changed = true;
}

void history_lost_all(struct history *h)
{
	for (uint8_t stream = 0; stream < (uint8_t)STREAMS; stream++)
		history_lose(h, stream, dates_shown(h->config.dates, log_time_ms(h->log)), tasks_newest(h->config.tasks));
}

uint64_t history_complete_from(const struct history *h, enum task_state state)
{
	uint64_t successes = MAX_OF(h->m.complete_ms[STREAM_SUCCESSES], h->m.complete_ms[STREAM_LASTING]);
	uint64_t failures = h->m.complete_ms[STREAM_FAILURES];
	if (state == TASK_UNKNOWN)
		return MAX_OF(successes, failures);
	return state == TASK_DONE ? successes : failures;
}

uint64_t history_complete_from_task(const struct history *h)
{
	return h->m.complete_task;
}

/* ---- the whole ---- */

bool history_is_empty(const struct history *h)
{
	return h->file_count == 0 && h->added == h->taken;
}

bool history_erasing(const struct history *h)
{
	if (!h)
		return false;

	const bool overwrites_rows = h->m.erasures < h->erasures_added || h->scrubs > 0;
	const bool deletes_file = h->erased_whole || h->copy.stale;
	return overwrites_rows || deletes_file;
}

uint64_t history_chunks_erased(const struct history *h)
{
	return h ? h->chunks_erased : 0;
}

void history_free_memory(struct history *h, uint64_t bytes)
{
	uint64_t goal = h->summary_memory - MIN_OF(h->summary_memory, bytes);
	for (uint32_t i = 0; i < h->file_count && h->summary_memory > goal; i++) {
		struct history_file *f = h->files[i];
		if (!f->e.closed || f->bare)
			continue;

		h->summary_memory -= f->summaries.cap;
		summaries_drop_filters(&f->summaries);
		file_set_summaries(h, f);
		f->bare = true;
	}
}

void history_set_size_max(struct history *h, uint64_t bytes)
{
	h->config.size_max = bytes;
}

uint64_t history_memory(const struct history *h)
{
	const size_t bytes_per_file = sizeof(struct history_file) + sizeof(void *);
	uint64_t bytes = h->summary_memory + h->file_count * bytes_per_file + h->backlog.cap + h->delivered.memory;
	for (const struct stream *s = h->streams; s < h->streams + STREAMS; s++)
		bytes += s->out.cap + (s->file ? s->file->summaries.cap : 0);
	return bytes;
}

void history_get_stats(const struct history *h, struct history_stats *out)
{
	*out = h->stats;
	out->files = h->file_count;
	out->memory_bytes = history_memory(h);
	out->backlog = h->added - h->taken;
	out->size_max = h->config.size_max;

	for (uint32_t i = 0; i < h->file_count; i++) {
		out->tasks += h->files[i]->e.rows;
		out->bytes += (uint64_t)h->files[i]->e.bytes + h->files[i]->e.summary_bytes;
	}
}

void history_free(struct history *h)
{
	if (!h)
		return;

	struct io *io = h->config.io;
	while (h->transfers > 0)
		(void)io_reap(io, io_now_ns(io) + 1000000000ull);
	archive_attach(h->config.tasks, (struct archive_hooks){ .ctx = NULL });

	erasure_free(h);
	for (struct stream *s = h->streams; s < h->streams + STREAMS; s++)
		stream_reset(h, s);
	for (uint32_t i = 0; i < h->file_count; i++) {
		buf_free(&h->files[i]->summaries);
		free(h->files[i]);
	}
	free(h->files);

	buf_free(&h->doomed);
	buf_free(&h->raises);
	buf_free(&h->copy.list);
	buf_free(&h->backlog);
	delivered_free(&h->delivered);
	step_fold_free(&h->steps.fold);
	buf_free(&h->commit.bytes);
	free(h);
}
