/* tests/unit/broker/state_world.h: all durable state of a shard over a log in memory, three times: as a running broker has it, as a start
 * makes it from the first record on, and as a start makes it from a checkpoint and what follows.
 *
 * The three are to be equal, byte for byte, at every moment at which a checkpoint could be taken: also while proposals are under way,
 * which only the running one knows of. */
#pragma once

#include "tests/unit/tasks_world.h"

#include "broker/schedule/redrive.h"
#include "broker/schedule/schedule.h"
#include "broker/session/part.h"
#include "broker/state/access.h"
#include "broker/state/blocks.h"
#include "broker/state/types.h"
#include "broker/tasks/limits/queue_bytes.h"

struct history {
	struct world *w;         /* the log; its machine is that of `live` */
	struct state live;       /* begun: it takes proposals */
	struct state whole;      /* every record since the first */
	struct state restored;   /* a checkpoint, and every record since */
	struct buf now;          /* the checkpoint of this moment */
	uint64_t random, seed;
	uint32_t step;
};

static inline uint64_t roll(struct history *h, uint64_t below)
{
	h->random ^= h->random << 13;
	h->random ^= h->random >> 7;
	h->random ^= h->random << 17;
	return (h->random * 0x2545f4914f6cdd1du >> 16) % below;
}

/* Tables in memory are ordered by this seed, and nothing on disk may be. */
static inline struct tasks_config history_config(struct history *h)
{
	struct tasks_config config = h->w->config;
	config.seed = roll(h, UINT64_MAX);
	return config;
}

static inline void history_open(struct history *h, uint64_t seed, const struct tasks_config *config)
{
	*h = (struct history){ .seed = seed };
	h->random = seed * 0x9e3779b97f4a7c15u + 1;
	h->w = world_new_with(config);
	tasks_free(h->w->t);
	struct tasks_config own = history_config(h);
	state_open(&h->live, &own);
	h->w->t = h->live.tasks;
	own = history_config(h);
	state_open(&h->whole, &own);
	own = history_config(h);
	state_open(&h->restored, &own);
	tasks_begin(h->live.tasks, h->w->now_ms);
}

static inline void history_close(struct history *h)
{
	h->w->t = NULL;
	state_free(&h->live);
	state_free(&h->whole);
	state_free(&h->restored);
	buf_free(&h->now);
	world_free(h->w);
}

/* The log is full at the end of a segment: its index is the same, whoever makes it. */
static inline void history_seal(struct history *h)
{
	struct world *w = h->w;
	struct buf others[2] = { { NULL, 0, 0 }, { NULL, 0, 0 } };
	tasks_seal(h->live.tasks, w->segment, &w->indexes[w->segment]);
	tasks_seal(h->whole.tasks, w->segment, &others[0]);
	tasks_seal(h->restored.tasks, w->segment, &others[1]);
	for (size_t i = 0; i < COUNT_OF(others); i++) {
		if (!span_eq(buf_span(&others[i]), buf_span(&w->indexes[w->segment])))
			fail_msg("seed %llu, step %u: the index of segment %u is another one after a start", (unsigned long long)h->seed, h->step,
				 w->segment);
		buf_free(&others[i]);
	}
	w->index_there[w->segment++] = true;
	assert_true(w->segment < COUNT_OF(w->indexes));
	w->offset = 64;
}

/* Commits and applies everything appended. */
static inline void history_apply(struct history *h)
{
	struct world *w = h->w;
	static struct applied other;
	w->settled_count = w->signal_count = 0;
	for (; w->applied < w->count; w->applied++) {
		struct world_record *r = &w->records[w->applied];
		const struct log_record record = { .addr = r->addr, .kind = r->kind, .body = span_of(r->body, r->size) };
		char text[256] = "";
		r->entry = (struct log_entry){ w->applied + 1, 1, w->now_ms };
		if (record_known(NULL, &record, text) != ERR_OK)
			fail_msg("seed %llu, step %u: a start would refuse what was written: %s", (unsigned long long)h->seed, h->step, text);
		parts_apply(&h->live, &r->entry, &record, true, &w->last);
		parts_apply(&h->whole, &r->entry, &record, false, &other);
		parts_apply(&h->restored, &r->entry, &record, false, &other);
	}
	if (w->offset > w->segment_bytes)
		history_seal(h);
}

/* Which part of a checkpoint the byte belongs to. */
static inline uint32_t part_at(struct span state, size_t at)
{
	uint32_t count, id = 0;
	memcpy(&count, state.data + 8, sizeof count);
	for (size_t i = 0, end = 16 + (size_t)count * 16; i < count && end <= at; i++) {
		uint64_t bytes;
		memcpy(&id, state.data + 16 + i * 16, sizeof id);
		memcpy(&bytes, state.data + 24 + i * 16, sizeof bytes);
		end += align_up(bytes, 8);
	}
	return id;
}

static inline void history_compare(struct history *h, const struct state *other, const char *which)
{
	struct buf bytes = { NULL, 0, 0 };
	parts_checkpoint(other, &bytes);
	size_t at = 0, end = MIN_OF(bytes.len, h->now.len);
	if (!span_eq(buf_span(&bytes), buf_span(&h->now))) {
		while (at < end && bytes.data[at] == h->now.data[at])
			at++;
		fail_msg("seed %llu, step %u: %s differs at byte %zu, in part %u (%zu and %zu bytes)", (unsigned long long)h->seed, h->step, which, at,
			 part_at(buf_span(&h->now), at), h->now.len, bytes.len);
	}
	buf_free(&bytes);
}

/* A checkpoint of an early format lacks the bytes of queues, and a start estimates them. Here they must stay comparable. */
static inline void history_copy_queue_bytes(struct history *h)
{
	struct buf part = { NULL, 0, 0 };
	queue_bytes_put(h->live.tasks, &part);
	queue_bytes_get(h->restored.tasks, buf_span(&part));
	buf_free(&part);
}

/* A checkpoint of this moment is read back as a start would read it. */
static inline void history_restore(struct history *h)
{
	struct world *w = h->w;
	struct tasks_config config = history_config(h);
	char text[256] = "";
	state_free(&h->restored);
	state_open(&h->restored, &config);
	enum err e = parts_restore(&h->restored, buf_span(&h->now), text);
	for (uint32_t i = 0; e == ERR_OK && i < w->segment; i++)
		if (w->index_there[i] && tasks_segment_live(h->live.tasks, i))
			e = tasks_load_segment(h->restored.tasks, i, buf_span(&w->indexes[i]), text);
	if (e == ERR_OK)
		e = tasks_verify(h->restored.tasks, w->segment, text);
	if (e != ERR_OK)
		fail_msg("seed %llu, step %u: a start would refuse what a stop has written: %s", (unsigned long long)h->seed, h->step, text);
	if (h->live.format < FORMAT_OPTIONAL_PARTS)
		history_copy_queue_bytes(h);
}

/* What a checkpoint would be now is the same for all three, and can be opened. */
static inline void history_check(struct history *h, bool restore)
{
	h->now.len = 0;
	parts_checkpoint(&h->live, &h->now);
	history_compare(h, &h->whole, "a replay of the whole log");
	history_compare(h, &h->restored, "a replay from a checkpoint on");
	if (!restore)
		return;
	history_restore(h);
	history_compare(h, &h->restored, "what was read back");
}

/* A crash: what was not applied is lost, holders are gone, and the state from the last checkpoint on goes on. */
static inline void history_restart(struct history *h)
{
	struct world *w = h->w;
	while (w->count > w->applied)
		free(w->records[--w->count].body);
	state_free(&h->live);
	h->live = h->restored;
	w->t = h->live.tasks;
	struct tasks_config config = history_config(h);
	state_open(&h->restored, &config);
	tasks_set_epoch(w->t, ++w->config.epoch, 0);
	h->now.len = 0;
	parts_checkpoint(&h->live, &h->now);
	history_restore(h);
	tasks_begin(w->t, w->now_ms);
}
