/* storage/log/damage.c: proves copies of damaged batches, and keeps track of the damage of an open log. See damage.h.
 *
 * Another member may have a different, uncommitted batch at the same place. So a copy counts only if it continues the hash chain, and
 *   - its hash is the one that our own header of it, or of the batch behind it, names; or
 *   - a later entry of ours has the same term: one leader wrote both, and it wrote each index once; or
 *   - it is committed, so no other entry can ever be committed in its place; or
 *   - the chain leads from it to a copy that counts. */
#include "damage.h"

#include "member.h"

enum { READ_PATIENCE_MS = 10000, MEMBER_PATIENCE_MS = 1000, READ_RETRY_MS = 200 };

struct lost_range { uint64_t from, to; }; /* addresses */

/* ---- proof ---- */

static bool leads_to(const struct batch_head *head, const struct batch_head *own)
{
	return own->index > 0 && (own->prev == head->hash || (own->term == head->term && own->index > head->index));
}

static bool is_proven(const struct log_damage *damage, const struct scan_gap *gap, const struct batch_head *head, uint64_t committed)
{
	if (gap->hash != 0)
		return head->hash == gap->hash;
	return head->index <= committed || leads_to(head, &gap->next) || leads_to(head, &damage->later) ||
	       (head->term == damage->last.term && head->index <= damage->last.index);
}

/* A repair restores what the log had. It does not make it longer. */
static bool belongs(const struct log_damage *damage, const struct batch_head *head)
{
	if (damage->end > 0)
		return head->offset + batch_disk_bytes(head->body_len) <= damage->end;
	return head->index <= MAX_OF(damage->last.index, damage->index);
}

struct damage_proof damage_prove(const struct log_damage *damage, const struct scan_gap *gap, uint64_t store, struct buf *copy,
				 uint64_t committed)
{
	struct damage_proof proof = { 0 };
	struct batch_head head = { .hash = gap->prev };
	for (uint32_t batches = 1; gap->from + proof.intact < gap->to; batches++) {
		const struct span rest = span_sub(buf_span(copy), proof.intact, copy->len - proof.intact);
		uint64_t prev = head.hash;
		if (rest.len < DISK_BLOCK) {
			proof.need = proof.intact + DISK_BLOCK;
			break;
		}
		if (!batch_head_decode(rest, &head) || head.store != store || head.segment != damage->segment ||
		    head.offset != gap->from + proof.intact || (prev != 0 && head.prev != prev) || !belongs(damage, &head))
			break;
		size_t used = BATCH_HEADER + (size_t)head.body_len, len = batch_disk_bytes(head.body_len);
		proof.first_bytes = batches == 1 ? len : proof.first_bytes;
		proof.need = rest.len < len ? proof.intact + len : 0;
		if (proof.need > 0 || !batch_decode(rest, &head))
			break;
		memset(copy->data + proof.intact + used, 0, len - used);
		proof.intact += len;
		if (is_proven(damage, gap, &head, committed)) {
			proof.bytes = proof.intact;
			proof.hash = head.hash;
			proof.batches = batches;
		}
	}
	return proof;
}

/* ---- what is damaged ---- */

uint64_t damage_applied_bytes(struct log *log, const struct segment *segment)
{
	const struct batch_head *next = log->apply_next < log->cache.next ? &cache_at(log, log->apply_next)->head : NULL;
	if (next && segment->number >= next->segment)
		return segment->number == next->segment ? MIN_OF(next->offset, segment->bytes) : 0; /* a leader's disk can be behind */
	return segment->bytes;
}

bool damage_is_lost(const struct log *log, uint64_t from, uint64_t to)
{
	const struct lost_range *all = (const void *)log->lost.data;
	for (size_t i = 0; i < log->lost.len / sizeof *all; i++)
		if (from < all[i].to && all[i].from < to)
			return true;
	return false;
}

void damage_lost(struct log *log, uint32_t number, uint64_t from, uint64_t to)
{
	const struct lost_range range = { log_addr(number, from), log_addr(number, 0) + to / 8 };
	struct segment *segment = segments_find(&log->segments, number);
	if (!segment || (damage_is_lost(log, range.from, range.from + 1) && damage_is_lost(log, range.to - 1, range.to)))
		return;
	buf_append(&log->lost, &range, sizeof range);
	segment->has_lost = true;
	/* A replay would stop at this place. Once a checkpoint covers it, the damage costs only the payloads in it. */
	if (!log->member || log->member->led)
		log_checkpoint_now(log);
}

bool damage_suspect(struct log *log, struct segment *segment)
{
	if (!log->member || segment->lost_words > 0)
		return false;
	if (!segment->hurt)
		log_note(log, "segment %08x cannot be read in full: it is checked, and damaged batches are fetched from other nodes", segment->number);
	segment->hurt = true;
	segment->reusable = false;
	log->member->tidy_ms = 0;
	return true;
}

bool damage_begin(struct log *log, uint32_t number, struct log_damage *out)
{
	const struct segment *segment = segments_find(&log->segments, number);
	if (!segment || segment->ending > END_KEPT || !segment->hurt)
		return false;
	*out = (struct log_damage){ .segment = number, .end = damage_applied_bytes(log, segment) };
	if (out->end == 0)
		damage_end(log, number, true);
	return out->end > 0;
}

void damage_end(struct log *log, uint32_t number, bool finished)
{
	struct segment *segment = segments_find(&log->segments, number);
	if (segment) {
		segment->hurt = !finished;
		segment->rewritten = true;
		segment->file_bytes = finished ? MAX_OF(segment->file_bytes, segment->bytes) : segment->file_bytes;
	}
	log->member->repaired = number;
	damage_tidy(log);
}

enum err damage_readable(struct log *log, uint32_t number, uint64_t *bytes)
{
	const struct segment *segment = segments_find(&log->segments, number);
	if (!segment || segment->ending > END_KEPT)
		return ERR_NOT_FOUND;
	*bytes = segment->bytes;
	return ERR_OK;
}

void damage_tidy(struct log *log)
{
	struct member *m = log->member;
	m->hurt = 0;
	for (struct segment *s = log->segments.at; s < log->segments.at + log->segments.count; s++) {
		if (s->rewritten && s->reads == 0) {
			segments_close_reader(&log->segments, s);
			cache_forget(log, s->number);
			heads_forget(log, s->number);
			s->rewritten = s->wary = false;
		}
		/* They take turns, so that one which cannot be repaired yet holds up no other. */
		if (s->hurt && s->ending <= END_KEPT && (m->hurt == 0 || (m->hurt <= m->repaired && s->number > m->repaired)))
			m->hurt = s->number;
	}
}

/* ---- reads that fail ---- */

/* True until reads of this segment have kept failing for a while. */
static bool may_be_transient(struct log *log, struct segment *segment)
{
	uint64_t now_ms = log_now_ms(log);
	if (segment->failed_ms == 0 || now_ms > segment->failed_ms + READ_PATIENCE_MS)
		segment->failing_since_ms = now_ms;
	segment->failed_ms = now_ms;
	return now_ms < segment->failing_since_ms + (log->member ? MEMBER_PATIENCE_MS : READ_PATIENCE_MS);
}

enum err damage_of_fetch(struct log *log, struct segment *segment, uint64_t addr, enum err e)
{
	bool waits = e == ERR_AGAIN || (e == ERR_IO && may_be_transient(log, segment));
	if (!waits && e == ERR_IO && segment->lost_words > 0)
		return ERR_DAMAGED; /* the operator has accepted the loss of what cannot be read in it */
	if (!waits && (damage_is_lost(log, addr, addr + 1) || !damage_suspect(log, segment)))
		return e;
	log->refetch_ms = MIN_OF(log->refetch_ms, log_now_ms(log) + READ_RETRY_MS);
	return ERR_RESOURCE_EXHAUSTED;
}

void damage_refetch(struct log *log)
{
	if (log_now_ms(log) < log->refetch_ms)
		return;
	log->refetch_ms = UINT64_MAX;
	log->config.fetched(log->config.ctx, 0);
}
