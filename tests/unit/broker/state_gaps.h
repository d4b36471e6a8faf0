/* tests/unit/broker/state_gaps.h: the log of a history (state_world.h) is replayed without some of its records, as after accepted loss. */
#pragma once

#include "state_world.h"

#include "broker/tasks/loss.h"
#include "broker/records/topics_record.h"

static inline bool all_readable(void *ctx, uint64_t addr)
{
	(void)ctx;
	return addr != 0;
}

/* The tasks that a record has just made have the numbers that they had without any gap. */
static inline void gaps_look(struct history *h, struct state *x, const struct log_record *record)
{
	struct submit_view submit;
	struct event_view event;
	uint64_t end = 0;
	if (record->kind == REC_SUBMIT && rec_submit_read(record->body, &submit) == ERR_OK)
		end = submit.first_task + submit.fixed.count;
	if (record->kind == REC_EVENT && rec_event_read(record->body, &event) == ERR_OK)
		end = event.first_task + (uint64_t)event.fixed.count * event.fixed.queue_count;
	if (end != 0 && tasks_newest(x->tasks) + 1 != end)
		fail_msg("seed %llu: a record says that its numbers end at %llu, and they do not", (unsigned long long)h->seed, (unsigned long long)end);
}

/* What is left can be written, read back and served. one_in: so rare is a gap. */
static inline void history_with_gaps(struct history *h, uint32_t one_in)
{
	struct world *w = h->w;
	const struct tasks_config config = history_config(h);
	struct buf *indexes = calloc(w->segment + 1, sizeof *indexes), bytes = { NULL, 0, 0 };
	struct state x, again;
	struct applied applied;
	uint32_t sealed = 0;
	char text[256] = "";
	assert_non_null(indexes);
	state_open(&x, &config);
	for (uint32_t i = 0, end = (uint32_t)roll(h, w->applied); i < end; i++) {
		const struct world_record *r = &w->records[i];
		const struct log_record record = { .addr = r->addr, .kind = r->kind, .body = span_of(r->body, r->size) };
		for (; sealed < log_addr_segment(r->addr); sealed++)
			tasks_seal(x.tasks, sealed, &indexes[sealed]);
		if (roll(h, one_in) == 0) {
			tasks_lost(x.tasks, &(struct log_loss){ .entries = 1 });
			i += (uint32_t)roll(h, roll(h, 4) ? 1 : 60);
			continue;
		}
		parts_apply(&x, &r->entry, &record, false, &applied);
		gaps_look(h, &x, &record);
	}
	tasks_seal(x.tasks, sealed, &indexes[sealed]);
	tasks_lost(x.tasks, &(struct log_loss){ .end = true });
	(void)tasks_salvaged(x.tasks, all_readable, NULL, w->now_ms);
	parts_checkpoint(&x, &bytes);
	state_open(&again, &config);
	enum err e = parts_restore(&again, buf_span(&bytes), text);
	for (uint32_t i = 0; i <= sealed; i++) {
		if (e == ERR_OK && tasks_segment_live(x.tasks, i))
			e = tasks_load_segment(again.tasks, i, buf_span(&indexes[i]), text);
		buf_free(&indexes[i]);
	}
	if (e != ERR_OK || tasks_verify(again.tasks, sealed + 1, text) != ERR_OK)
		fail_msg("seed %llu: a start would refuse what accepted loss has left: %s", (unsigned long long)h->seed, text);
	tasks_begin(x.tasks, w->now_ms);
	tasks_begin(again.tasks, w->now_ms);
	state_free(&x);
	state_free(&again);
	buf_free(&bytes);
	free(indexes);
}
