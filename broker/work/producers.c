/* broker/work/producers.c: whose client has said goodbye: nothing of its producer comes again. In the flow: GOODBYE -> session ended ->
 * PRODUCERS -> log.
 *
 * 1. An orderly end alone counts. Who vanishes may come back and repeat what it has no answer for.
 * 2. They are collected, and one record forgets many. Those that a stop or a crash leaves here are forgotten by time (producer_idle). */
#include "broker/session/feature.h"
#include "work.h"

void producers_ended(const struct session *session)
{
	struct work *w = session->shard->work;
	if (session->goodbye && session->errands->producer != 0 && w->producers_over_count < PRODUCERS_OVER_MAX)
		w->producers_over[w->producers_over_count++] = session->errands->producer;
}

/* A program may have several sessions and number its tasks across them. */
static void leave_out_living(struct shard *s)
{
	struct work *w = s->work;
	struct map64 living = { NULL, 0, 0 };
	uint32_t kept = 0;
	for (uint32_t i = 0; i < s->sessions.slot_count; i++) {
		const struct session *session = s->sessions.slots[i];
		if (session && session->errands->producer != 0 && !map64_find(&living, session->errands->producer))
			map64_add(&living, session->errands->producer, 1, NULL);
	}
	for (uint32_t i = 0; i < w->producers_over_count; i++)
		if (!map64_find(&living, w->producers_over[i]))
			w->producers_over[kept++] = w->producers_over[i];
	w->producers_over_count = kept;
	map64_free(&living, NULL);
}

void producers_due(struct shard *s)
{
	struct work *w = s->work;
	if (w->producers_over_count == 0 || s->stop.stage != STOP_NOT ||
	    (w->producers_over_count < PRODUCERS_OVER_MAX && !tasks_producers_short(s->tasks, PRODUCERS_OVER_MAX)))
		return;
	leave_out_living(s);
	if (w->producers_over_count == 0 || tasks_propose_producers_over(s->log, w->producers_over, w->producers_over_count))
		w->producers_over_count = 0;
}
