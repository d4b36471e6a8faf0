/* storage/log/log_walk.c: every record of a segment that can be read, and the gaps between them.
 *
 * Data flow: window -> WALK -> fsck, an index that is made anew, a replay that goes on behind damage.
 *
 * 1. A record is looked for only where an intact head or record says that one begins. Clients choose the bytes of payloads, and can make
 *    them look like a record, checksum included.
 * 2. A damaged record costs itself alone where the heads of all records of its batch are intact; else the rest of the batch, too.
 * 3. A batch that is not whole is read only where it is known to have been: else payloads of an earlier segment may show through. */
#include <errno.h>

#include "recover.h"

int window_record(struct window *w, uint64_t addr, struct log_record *out)
{
	uint64_t offset = log_addr_offset(addr);
	size_t skip = offset % DISK_BLOCK, need = LOG_RECORD_HEADER;
	enum err e = ERR_AGAIN;

	while (e == ERR_AGAIN) {
		struct span bytes;
		int res = window_get(w, offset - skip, align_up(skip + need, DISK_BLOCK), &bytes);
		if (res < 0)
			return res == -ERANGE ? 0 : res;
		e = record_decode(span_sub(bytes, skip, bytes.len - skip), addr, &need, out);
	}
	return e == ERR_OK;
}

/* Nothing can be read from w->at to there. */
static void gap(struct recovery *r, struct walk *w, uint64_t to, struct log_loss loss)
{
	loss.segment = w->segment;
	loss.offset = w->at;
	loss.bytes = to - MIN_OF(to, w->at);
	if (w->unreadable == 0)
		w->first_gap = w->at;
	w->unreadable += MAX_OF(loss.bytes, 8u);
	w->at = to;
	if (w->gap)
		w->gap(r, &loss);
}

static enum err found(struct recovery *r, struct walk *w, const struct log_record *record)
{
	const struct log_config *config = &r->log->config;

	w->at = log_addr_offset(record->addr) + record_bytes(record->body.len);
	w->records++;
	if (record->kind == 0 || !w->record) /* 0: the members */
		return ERR_OK;
	enum err e = config->known ? config->known(config->ctx, record, r->text) : ERR_OK;
	if (e == ERR_OK)
		w->record(r, &(struct log_entry){ w->last.index, w->last.term, w->last.time_ms }, record);
	return e;
}

static bool is_head(const struct recovery *r, const struct walk *w, uint64_t offset, struct span block, struct batch_head *head)
{
	return batch_head_decode(block, head) && head->store == r->log->store && head->segment == w->segment && head->offset == offset &&
	       head->index >= w->last.index + (head->type != BATCH_MARK);
}

/* Was the batch of this index written, all of it, at this offset? 1, 0 where nothing proves it, or -errno. */
static int was_whole(struct recovery *r, const struct walk *w, uint64_t offset, uint64_t index)
{
	struct batch_head head;
	struct span block;

	for (uint64_t at = offset; !w->sealed; at += DISK_BLOCK) {
		int res = window_get(&r->window, at, DISK_BLOCK, &block);
		if (res < 0)
			return res == -ERANGE ? 0 : res;
		if (at > offset ? is_head(r, w, at, block, &head) : index <= recovery_confirmed(r) && batch_resembles(block.data, r->log->store))
			break;
	}
	return 1;
}

/* The records of the batch at `offset` in front of the first that cannot be read. */
static enum err walk_front(struct recovery *r, struct walk *w, uint64_t offset, uint64_t index, uint64_t to)
{
	struct log_record record;
	enum err e = ERR_OK;
	uint64_t from = offset + BATCH_HEADER;
	int res = was_whole(r, w, offset, index);

	while (res == 1 && e == ERR_OK && from < to && (res = window_record(&r->window, log_addr(w->segment, from), &record)) == 1) {
		e = found(r, w, &record);
		from = w->at;
	}
	return res < 0 ? recovery_cannot_read(r, w->segment, from, res) : e;
}

static enum err walk_batch(struct recovery *r, struct walk *w)
{
	const struct batch_head *head = &w->last;
	uint64_t end = head->offset + batch_disk_bytes(head->body_len);
	struct log_record record, checked;
	struct span bytes;
	enum err e = ERR_OK;

	w->batches++;
	w->at = head->offset + BATCH_HEADER;
	int res = window_get(&r->window, head->offset, batch_disk_bytes(head->body_len), &bytes);
	if (res < 0 && res != -ERANGE)
		return recovery_cannot_read(r, w->segment, head->offset, res);
	if (res < 0 || !batch_heads_intact(head, span_sub(bytes, BATCH_HEADER, head->body_len))) {
		e = walk_front(r, w, head->offset, head->index, w->at + head->body_len);
		gap(r, w, end, (struct log_loss){ .entries = 1 });
		return e;
	}
	struct span body = span_sub(bytes, BATCH_HEADER, head->body_len);
	uint64_t entries = 1;
	for (size_t pos = 0, was = 0, need; e == ERR_OK && batch_next_record(head, body, &pos, &record); was = pos) {
		if (record_decode(span_sub(body, was, pos - was), record.addr, &need, &checked) == ERR_OK) {
			e = found(r, w, &record);
			continue;
		}
		gap(r, w, w->at + (pos - was), (struct log_loss){ .entries = entries, .record = &record });
		entries = 0;
	}
	w->at = end;
	return e;
}

enum err recovery_walk(struct recovery *r, struct walk *w)
{
	int res = window_open(&r->window, r->io, w->segment);
	if (res < 0 && res != -ENOENT)
		return recovery_cannot_read(r, w->segment, 0, res);
	uint64_t end = res < 0 ? 0 : w->sealed ? MIN_OF(w->sealed_bytes, r->window.file_bytes) : r->window.file_bytes;
	enum err e = ERR_OK;

	for (uint64_t offset = w->at; e == ERR_OK && offset < end; offset = MAX_OF(offset + DISK_BLOCK, align_up(w->at, DISK_BLOCK))) {
		struct batch_head head;
		struct span bytes;
		res = window_get(&r->window, offset, DISK_BLOCK, &bytes);
		if (res < 0)
			return recovery_cannot_read(r, w->segment, offset, res);
		if (is_head(r, w, offset, bytes, &head)) {
			bool first = w->sealed && w->batches == 0; /* the batch before it is gone with its segment, perhaps */
			if (w->at < offset || (!first && head.prev != w->last.hash))
				gap(r, w, offset, (struct log_loss){ .entries = first ? 1 : head.index - w->last.index - (head.type != BATCH_MARK) });
			w->last = head;
			e = walk_batch(r, w);
		} else if (offset == w->at && (offset > 0 || w->sealed || w->follows)) { /* a batch began here */
			e = walk_front(r, w, offset, w->last.index + 1, end);
		}
	}
	if (e == ERR_OK && w->sealed && w->at < w->sealed_bytes)
		gap(r, w, w->sealed_bytes, (struct log_loss){ .entries = 1 });
	return e;
}
