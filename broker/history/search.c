/* broker/history/search.c: finds the first rows of a range of ids, a small step at a time.
 *
 *   wait for the writer -> collect the chunks whose summaries fit -> read them, best first, until no other can have an earlier row
 *
 * The rank of a row is its place in the order of the search: its id, or the complement of its id if the newest come first. */
#include <errno.h>

#include "broker/state/sort.h"
#include "history_impl.h"
#include "skim.h"
#include "wire/base/heap.h"
#include "wire/msg/filter.h"
#include "broker/records/stored_cause.h"
#include "wire/msg/steps.h"

enum { SUMMARIES_PER_STEP = 2048, READS_MAX = 512, FOUND_BYTES_MAX = 4 << 20, LOOKS_PER_ROW = 16 };

struct found { uint64_t rank, settled_ms; struct buf row; };

struct history_search {
	struct transfer transfer;
	struct history *h;
	struct selector selector;
	struct buf ids;
	struct buf in_head;      /* a text that the head of every wanted row contains; looking for it costs much less than decoding a head */
	bool descending, collected, abandoned;
	bool skips_scratch, may_skim;
	enum history_bodies bodies;
	uint32_t limit, next_file, reads;
	uint64_t ticket;         /* history.visible must reach this */
	uint64_t first, last;    /* ranks, inclusive. `last` comes closer as rows are found */
	bool cut;                /* and there may be rows beyond it */
	struct buf heap;         /* struct chunk_place, the lowest rank first */
	struct chunk_place at;   /* that is being read, or in `bytes` */
	struct buf bytes;
	bool skims;              /* that chunk */
	struct skim skim;
	int fd, res;
	uint64_t rewrites;       /* of the history when the read began */
	uint64_t copies;         /* that the history had finished when the chunks were collected */
	struct found *found;     /* ascending by rank */
	uint32_t count;
	size_t found_bytes;
	uint64_t unread_ms;
};

static uint64_t rank_of(const struct history_search *x, uint64_t task)
{
	return x->descending ? ~task : task;
}

struct history_search *history_search_new(struct history *h, const struct history_query *q)
{
	struct history_search *x = calloc(1, sizeof *x);
	ENSURE(x != NULL && q->limit > 0);
	*x = (struct history_search){ .transfer.h = h, .h = h, .descending = q->descending, .bodies = q->bodies, .limit = q->limit,
				      .ticket = h->added, .found = calloc((size_t)q->limit + 1, sizeof *x->found) };
	ENSURE(x->found != NULL);
	x->selector = (struct selector){ .seed = h->m.store, .low = q->low, .high = q->high, .now_ms = q->time_ms };
	x->first = rank_of(x, q->descending ? q->high : q->low);
	x->last = rank_of(x, q->descending ? q->low : q->high);
	x->skips_scratch = q->skips_scratch;
	x->may_skim = q->only_shows && q->bodies == BODIES_NONE;
	if (q->filter) {
		struct span name, text = q->filter->key.len ? q->filter->key : q->filter->flow_key;
		selector_filter(&x->selector, q->filter);
		if (text.len == 0)
			(void)header_filter_split(q->filter->header, &name, &text);
		buf_append(&x->in_head, text.data, text.len);
	}
	if (q->id_count > 0) {
		buf_append(&x->ids, q->ids, q->id_count * sizeof *q->ids);
		qsort(x->ids.data, q->id_count, sizeof *q->ids, by_u64);
		x->selector.ids = (const void *)x->ids.data;
		x->selector.id_count = q->id_count;
	}
	h->awaited = x->ticket;
	return x;
}

void history_search_free(struct history_search *x)
{
	if (!x)
		return;
	x->abandoned = true;
	if (x->transfer.busy)
		return;
	while (x->count > 0)
		buf_free(&x->found[--x->count].row);
	free(x->found);
	buf_free(&x->ids);
	buf_free(&x->in_head);
	buf_free(&x->heap);
	buf_free(&x->bytes);
	free(x);
}

/* ---- the chunks ---- */

static bool ranks_before(const void *a, const void *b)
{
	return ((const struct chunk_place *)a)->rank < ((const struct chunk_place *)b)->rank;
}

static const struct heap_kind by_rank = { .item_size = sizeof(struct chunk_place), .arity = 2, .before = ranks_before };

static struct chunk_place *heap_of(const struct history_search *x, size_t *count)
{
	*count = x->heap.len / sizeof(struct chunk_place);
	return (void *)x->heap.data;
}

/* Returns how many summaries it has looked at. */
static uint32_t collect_file(struct history_search *x, const struct history_file *f)
{
	if (x->skips_scratch && f->e.spare == SPARE_SCRATCH)
		return 1;
	return file_select(x->h, f, &x->selector, x->descending, &x->heap);
}

static void collect(struct history_search *x, uint64_t *looks)
{
	const struct history_file *f;
	size_t before, count;
	uint32_t seen = 0;
	(void)heap_of(x, &before);
	for (; seen < SUMMARIES_PER_STEP && (f = file_from(x->h, x->next_file)) != NULL; x->next_file = f->e.number + 1)
		seen += collect_file(x, f);
	x->collected = seen < SUMMARIES_PER_STEP;
	struct chunk_place *heap = heap_of(x, &count);
	for (size_t added = before; added < count; added++) {
		const struct chunk_place place = heap[added];
		heap_sift(&by_rank, heap, added + 1, added, &place);
	}
	*looks += 4 * (uint64_t)seen;
}

static void heap_pop(struct history_search *x)
{
	size_t count;
	struct chunk_place *heap = heap_of(x, &count);
	x->at = heap[0];
	heap_remove(&by_rank, heap, count, 0);
	x->heap.len -= sizeof *heap;
}

static void chunk_read(struct transfer *t, int res);

/* False: the chunk needs no more. */
static bool read_piece(struct history_search *x)
{
	size_t at;
	const size_t bytes = skim_next(&x->skim, &x->bytes, &at);
	if (bytes > 0)
		transfer_start(&x->transfer, IO_READ, x->fd, x->bytes.data + at, bytes, x->at.offset + at, chunk_read);
	return bytes > 0;
}

static void chunk_read(struct transfer *t, int res)
{
	struct history_search *x = CONTAINER_OF(t, struct history_search, transfer);
	if (x->skims && res == 0 && !x->abandoned && read_piece(x))
		return;

	x->h->config.io->v->close(x->h->config.io, x->fd);
	x->res = res;
	if (x->abandoned)
		history_search_free(x);
}

/* Where damage is known, every row is verified. Otherwise a list would go on showing a row that cannot even be erased. */
static bool is_suspect(const struct history *h, const struct chunk_place *at)
{
	const struct history_file *f = file_from(h, at->file);
	return !f || f->has_failed || (f->e.stream < STREAMS_PROMISED && h->m.complete_ms[f->e.stream] > at->settled_high);
}

static void read_chunk(struct history_search *x)
{
	struct history *h = x->h;
	char name[FILE_NAME_BYTES];
	rows_name(name, x->at.file);
	x->rewrites = h->rewrites;
	x->bytes.len = 0;
	(void)buf_extend(&x->bytes, x->at.bytes);
	x->reads++;
	h->stats.reads_total++;
	x->res = x->fd = h->config.io->v->open(h->config.io, name, IO_READONLY);
	x->skims = x->may_skim && skim_pays(x->at.bytes, x->at.rows) && !is_suspect(h, &x->at);
	x->skim = (struct skim){ 0 };
	if (x->fd >= 0 && x->skims)
		(void)read_piece(x);
	else if (x->fd >= 0)
		transfer_start(&x->transfer, IO_READ, x->fd, x->bytes.data, x->bytes.len, x->at.offset, chunk_read);
}

/* ---- the rows ---- */

/* The search ends before this rank. */
static void cut_at(struct history_search *x, uint64_t rank)
{
	x->last = rank - 1;
	x->cut = true;
	while (x->count > 0 && x->found[x->count - 1].rank > x->last) {
		x->found_bytes -= x->found[--x->count].row.len;
		buf_free(&x->found[x->count].row);
	}
}

static uint32_t found_position(const struct history_search *x, uint64_t rank)
{
	uint32_t low = 0, high = x->count;
	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		if (x->found[middle].rank < rank)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static void keep(struct history_search *x, struct history_row *row)
{
	size_t most = x->bodies == BODIES_WHOLE ? SIZE_MAX : x->bodies == BODIES_CUT ? HISTORY_CUT_BYTES : 0;
	struct found f = { .rank = rank_of(x, row->info.task), .settled_ms = row->info.settled_ms };
	uint32_t i = found_position(x, f.rank);
	bool twice = i < x->count && x->found[i].rank == f.rank; /* after a restore, a task can finish a second time */
	if (twice && x->found[i].settled_ms > f.settled_ms)
		return;
	row->info.payload.len = MIN_OF(row->info.payload.len, most);
	if (most == 0) { /* every row of a reply has the cause of its failure, and the summary of its steps */
		row->info.log = stored_log_without_lines(row->info.log);
		row->steps.len = MIN_OF(row->steps.len, sizeof(struct step_entry));
	}
	if (row->info.state == TASK_DONE)
		row->info.result.len = MIN_OF(row->info.result.len, most);
	row_put(&f.row, row);
	if (twice) {
		x->found_bytes -= x->found[i].row.len;
		buf_free(&x->found[i].row);
	} else {
		memmove(&x->found[i + 1], &x->found[i], (x->count++ - i) * sizeof f);
	}
	x->found[i] = f;
	x->found_bytes += f.row.len;
	while (x->count > x->limit || (x->count > 1 && x->found_bytes > FOUND_BYTES_MAX))
		cut_at(x, x->found[x->count - 1].rank);
}

/* A failed read may succeed next time. Wrong bytes stay wrong, so the history as a whole reports them. */
static void report_unread(struct history_search *x, struct history_file *f)
{
	struct history *h = x->h;
	char name[FILE_NAME_BYTES];
	f->has_failed = true;
	if (f->e.stream >= STREAMS_PROMISED)
		return;
	x->unread_ms = MAX_OF(x->unread_ms, x->at.settled_high + 1);
	if (x->res < 0 && x->res != -ENODATA && x->res != -ENOENT) {
		h->stats.io_errors_total++;
		return;
	}
	if (h->m.complete_ms[f->e.stream] > x->at.settled_high)
		return;
	rows_name(name, f->e.number);
	history_note(h, "damaged", "%s is damaged near offset %u; its unreadable tasks are missing from the history", name, x->at.offset);
	history_lose(h, f->e.stream, x->at.settled_high, f->e.task_high);
	h->stats.damaged_total++;
}

static void scan(struct history_search *x, history_accept *wants, void *ctx, uint64_t *looks)
{
	struct history_file *f = file_from(x->h, x->at.file);
	struct { struct span bytes; uint64_t task; } rows[CHUNK_ROWS];
	struct span rest = buf_span(&x->bytes);
	uint32_t count = 0;
	x->bytes.len = 0;
	if (!f || f->e.number != x->at.file) /* deleted meanwhile */
		return;
	while (x->res == 0 && count < CHUNK_ROWS && row_next(&rest, &rows[count].bytes, &rows[count].task))
		count++;
	bool intact = rest.len == 0;
	for (uint32_t k = 0; k < count; k++) { /* in the order of the search, so that later rows seldom replace earlier ones */
		uint32_t i = x->descending ? count - 1 - k : k;
		struct history_row row;
		struct task_head head;
		if (!(x->skims ? skim_row_read(&x->skim, rows[i].bytes, &row) : row_read(rows[i].bytes, &row))) {
			intact = false;
			continue;
		}
		if (!selector_has_id(&x->selector, row.info.task) || rank_of(x, row.info.task) > x->last || row.until_ms <= x->selector.now_ms)
			continue;
		if (x->in_head.len > 0 && (row.info.head.len == 0 || !memmem(row.info.head.data, row.info.head.len, x->in_head.data, x->in_head.len)))
			continue;
		(void)row_read_head(&row, &head);
		if (wants(ctx, &row))
			keep(x, &row);
	}
	*looks += (uint64_t)count * LOOKS_PER_ROW;
	if (!intact)
		report_unread(x, f);
}

enum history_step history_search_step(struct history_search *x, history_accept *wants, void *ctx, uint64_t *looks)
{
	struct history *h = x->h;
	size_t count;
	if (h->visible < x->ticket || x->transfer.busy || h->rewrites % 2 == 1)
		return SEARCH_WAITS;
	if (x->copies != h->copied.count) { /* other files have the rows now */
		x->copies = h->copied.count;
		x->heap.len = x->next_file = 0;
		x->collected = false;
	}
	if (!x->collected) {
		collect(x, looks);
		if (!x->collected)
			return SEARCH_MORE;
	}
	if (x->bytes.len > 0 && x->rewrites == h->rewrites)
		scan(x, wants, ctx, looks);
	if (x->bytes.len == 0) { /* else an erasure may have torn what was read, and it is read again */
		const struct chunk_place *heap = heap_of(x, &count);
		if (count == 0 || heap[0].rank > x->last)
			return SEARCH_DONE;
		if (!x->selector.ids && heap[0].rank > x->first &&
		    (x->reads >= READS_MAX || (x->count == x->limit && heap[0].rank > x->found[x->count - 1].rank))) {
			cut_at(x, heap[0].rank);
			return SEARCH_DONE;
		}
		heap_pop(x);
	}
	read_chunk(x);
	return x->transfer.busy ? SEARCH_WAITS : SEARCH_MORE;
}

/* ---- the result ---- */

struct history_found history_search_found(const struct history_search *x)
{
	return (struct history_found){ .count = x->count, .next = x->cut ? rank_of(x, x->last + 1) : 0, .unread_ms = x->unread_ms };
}

uint64_t history_search_id(const struct history_search *x, uint32_t i)
{
	return rank_of(x, x->found[i].rank);
}

bool history_search_row(const struct history_search *x, uint64_t task, struct history_row *out)
{
	uint32_t i = found_position(x, rank_of(x, task));
	struct task_head head;
	if (i == x->count || x->found[i].rank != rank_of(x, task) || !row_read(buf_span(&x->found[i].row), out))
		return false;
	(void)row_read_head(out, &head);
	return true;
}
