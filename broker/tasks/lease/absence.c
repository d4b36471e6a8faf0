/* broker/tasks/lease/absence.c: adds up for how long successive leaders have waited for a worker, so that a dead one costs one claim_wait.
 *
 * 1. A leader counts only once it has served for longer than `frozen_leader_ms`. Until then a living worker may still be connected to the
 *    previous one. For the same reason, no leader gives up a worker earlier than that.
 * 2. A worker is welcomed only after its count is 0 in the log. If that leader freezes next, its successor waits in full.
 * 3. A count is valid only for the very next leader, which writes it again. A leader of version 0.6.0 neither resets it nor passes it on.
 * 4. No checkpoint has the counts. A leader that lacks one waits longer, which is safe. */
#include "roster.h"

enum { UNIT_MS = 100, NOTES_PER_FROZEN_LEADER = 3 };

static uint64_t full_wait_ms(const struct tasks *t) { return MIN_OF(t->config.claim_wait_ms, t->config.limbo_ms); }

/* From how long after the takeover this leader counts. */
static uint64_t counts_from_ms(const struct tasks *t)
{
	return t->config.frozen_leader_ms > 0 ? t->config.frozen_leader_ms + 1 : NEVER;
}

static void propose(struct tasks *t, uint64_t key, uint64_t absent_ms)
{
	const uint16_t units = (uint16_t)MIN_OF(absent_ms / UNIT_MS, (uint64_t)UINT16_MAX);
	const struct rec_roster_item item = { .key = key, .op = ROSTER_GROW, .absence = units };
	buf_append(&t->leases.roster->changes, &item, sizeof item);
}

void absence_apply(struct tasks *t, const struct rec_roster_item *item, uint32_t epoch)
{
	struct member *m = ids_get(&t->leases.roster->members, item->key);
	if (!m)
		return;

	m->absence.logged_ms = (uint32_t)item->absence * UNIT_MS;
	m->absence.epoch = epoch;
	if (m->absence.has_connected && item->absence == 0)
		m->absence.is_counted = false;
}

void absence_begin(struct tasks *t, uint64_t key, struct member *m)
{
	struct absence *a = &m->absence;
	if (t->config.frozen_leader_ms == 0 || a->logged_ms == 0 || a->epoch != t->config.previous_epoch)
		return;

	a->earlier_ms = a->logged_ms;
	a->is_counted = true;
	propose(t, key, a->earlier_ms);
}

uint64_t absence_first_look_ms(const struct tasks *t)
{
	return MIN_OF(full_wait_ms(t), counts_from_ms(t));
}

/* The time for which the broker has held a HELLO is not the worker's fault. It still has to get its WELCOME, and to list its leases. */
static uint64_t wait_ms_of(const struct tasks *t, struct absence *a, uint64_t served_ms)
{
	if (a->was_held) {
		a->held_until_ms = (uint32_t)served_ms;
		a->was_held = a->is_counted;
	}

	const uint64_t after_hold_ms = a->held_until_ms ? a->held_until_ms + t->config.frozen_leader_ms / NOTES_PER_FROZEN_LEADER : 0;
	return MAX_OF(full_wait_ms(t), after_hold_ms);
}

uint64_t absence_look(struct tasks *t, uint64_t key, struct member *m, uint64_t served_ms)
{
	struct absence *a = &m->absence;
	const uint64_t full_ms = wait_ms_of(t, a, served_ms);

	/* A leader that is stopping lets no worker in. */
	const bool counts = served_ms >= counts_from_ms(t) && !a->has_connected && !t->leases.hands_over;
	const uint64_t absent_ms = served_ms + (counts ? a->earlier_ms : 0);
	if (absent_ms >= full_ms)
		return 0;
	if (!counts)
		return full_ms - served_ms;

	if (absent_ms >= UNIT_MS) { /* less would look like a reset */
		a->is_counted = true;
		propose(t, key, absent_ms);
	}
	return MIN_OF(full_ms - absent_ms, MAX_OF(t->config.frozen_leader_ms / NOTES_PER_FROZEN_LEADER, (uint64_t)UNIT_MS));
}

bool tasks_may_welcome(struct tasks *t, uint64_t key)
{
	struct member *m = roster_member(t, key);
	if (!m || !m->awaited)
		return true;

	if (m->absence.is_counted && !m->absence.has_connected) {
		propose(t, key, 0);
		m->absence.was_held = true;
	}
	m->absence.has_connected = true;
	return !m->absence.is_counted;
}
