/* tests/simbroker/cluster_damage.c: flipped bits, bad sectors, zeroed blocks and transient read errors. See cluster_damage.h. */
#include "cluster_damage.h"

#include <errno.h>

#include "storage/log/member.h"

static uint64_t below(const struct cluster *x, uint64_t bound) { return sim_rand_below(x->scene->world, bound); }

/* The node on which this batch is never damaged. */
static const struct machine *keeper_of(const struct cluster *x, const struct batch_head *head)
{
	int sturdy = x->count - x->count / 2;
	return &x->machines[(x->frail + x->count / 2 + (int)(head->index % (uint64_t)sturdy)) % x->count];
}

static bool keeper_has(const struct cluster *x, const char *name, const struct batch_head *head)
{
	const struct machine *keeper = keeper_of(x, head);
	struct buf bytes = { NULL, 0, 0 };
	struct batch_head kept;
	bool has = sim_peek_platter(x->scene->world, keeper->number, name, &bytes) == 0 && bytes.len > head->offset &&
		   batch_decode(span_sub(buf_span(&bytes), head->offset, bytes.len - head->offset), &kept) && kept.hash == head->hash;
	buf_free(&bytes);
	return has;
}

static void spoil_batch(const struct machine *m, const char *name, struct span file, const struct batch_head *head)
{
	const struct cluster *x = m->cluster;
	struct sim *w = x->scene->world;
	uint64_t at = head->offset + below(x, below(x, 2) ? BATCH_HEADER : BATCH_HEADER + (uint64_t)head->body_len), how = below(x, 6);
	if (how == 0)
		(void)sim_spoil(w, m->number, name, at, 1);
	for (uint64_t i = head->offset; how == 1 && i < head->offset + 512; i++)
		(void)sim_flip(w, m->number, name, i, file.data[i]); /* zeros */
	if (how > 1)
		(void)sim_flip(w, m->number, name, at, 0x10);
}

/* Not in the last entries: a node cannot tell that from a write that was torn before it was acknowledged. */
static void rot_node(struct machine *m)
{
	struct cluster *x = m->cluster;
	struct log *log = m->shard ? m->shard->log : NULL;
	struct buf bytes = { NULL, 0, 0 };
	struct batch_head head;
	char name[SEGMENT_NAME_MAX];
	if (!log || log->apply_next < log->cache.first + 2)
		return;
	const struct batch_head *safe = &cache_at(log, log->apply_next - 2)->head;
	const struct segment *s = below(x, 2) ? segments_find(&log->segments, safe->segment) : &log->segments.at[below(x, log->segments.count)];
	uint64_t end = !s || s->number > safe->segment ? 0 : s->number == safe->segment ? safe->offset : s->bytes;
	if (end == 0)
		return;
	segment_name(name, s->number, "log");
	(void)sim_peek_platter(x->scene->world, m->number, name, &bytes);
	uint64_t left = below(x, 3) == 0 ? 4 : 1; /* neighbours */
	for (uint64_t at = below(x, end / DISK_BLOCK) * DISK_BLOCK; at < MIN_OF(end, bytes.len) && left > 0; at += DISK_BLOCK) {
		if (!batch_decode(span_sub(buf_span(&bytes), at, bytes.len - at), &head) || head.segment != s->number || head.offset != at)
			continue;
		left--;
		if (keeper_of(x, &head) == m || !keeper_has(x, name, &head))
			continue;
		spoil_batch(m, name, buf_span(&bytes), &head);
		m->rotted_ms = scene_now(x->scene) / SIM_MS + 1;
	}
	buf_free(&bytes);
}

void damage_rot(struct cluster *x)
{
	uint64_t nodes = below(x, 2) ? UINT64_MAX : sim_rand(x->scene->world), then = below(x, 4);
	bool resizes = x->grows || x->shrinks; /* then the keeper of a batch may be no member */
	for (int i = 0; i < x->count && x->formed && !resizes; i++) {
		if (!(nodes >> i & 1))
			continue;
		rot_node(&x->machines[i]);
		if (then == 0 || (then == 1 && below(x, 2)))
			cluster_crash(x, i, (enum sim_crash_pattern)below(x, SIM_CRASH_PATTERNS));
	}
	if (then == 2)
		damage_scrub_now(x);
}

/* The broker tries a read four times. Four failures in a row are an error that does not pass, and it may stop for that. */
static bool completes_four_in_a_row(const struct cluster *x, uint64_t read)
{
	uint64_t first = read, last = read;
	for (size_t i = 0; i < COUNT_OF(x->failing_reads); i++) {
		first = MIN_OF(first, x->failing_reads[i]);
		last = MAX_OF(last, x->failing_reads[i]);
	}
	return last - first == COUNT_OF(x->failing_reads);
}

void damage_fail_reads(struct cluster *x)
{
	for (uint64_t i = below(x, 2); i < 2; i++) {
		const uint64_t nth = below(x, 12), read = sim_calls_of(x->scene->world, SIM_READ) + nth;
		if (completes_four_in_a_row(x, read))
			continue;

		memmove(x->failing_reads, x->failing_reads + 1, sizeof x->failing_reads - sizeof read);
		x->failing_reads[COUNT_OF(x->failing_reads) - 1] = read;
		sim_fail_more(x->scene->world, SIM_READ, nth, EIO, false);
	}
}

void damage_scrub_now(struct cluster *x)
{
	for (struct machine *m = x->machines; m < x->machines + x->count; m++)
		if (m->shard && m->shard->log->scrub.began_ms < m->rotted_ms)
			m->shard->log->scrub.next_ms = 0;
}

bool damage_is_scrubbed(const struct machine *m)
{
	const struct log *log = m->shard->log;
	for (const struct segment *s = log->segments.at; s < log->segments.at + log->segments.count; s++)
		if (s->hurt && s->ending == END_NOT)
			return false;
	return m->rotted_ms == 0 || (log->scrub.segment == 0 && log->scrub.began_ms >= m->rotted_ms);
}
