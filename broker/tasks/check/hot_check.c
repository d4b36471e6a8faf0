/* broker/tasks/check/hot_check.c: see hot_check.h.
 *
 *   state              place                    besides
 *   SCHEDULED          NONE, REJOINED           delayed or blocked
 *   READY              FRESH, RETURNED          in its lane, or among the fresh tasks of its ordering key
 *                      REJOINED                 waits for its ordering key
 *                      NONE                     settling or cancelling
 *   LEASED, STARTED    HELD                     has a holder, and may be settling
 *                      LIMBO                    the log has its lease, and its worker is not back
 *                      ORPHAN, then NONE        has lost its holder; then the record that says so is under way
 *   DEAD               DEAD
 *   any other end      NONE */
#include "hot_check.h"

#include "broker/tasks/lease/lease.h"
#include "broker/tasks/life.h"

#define REQUIRE(condition, rule)       \
	do {                           \
		if (!(condition))      \
			return (rule); \
	} while (0)

static const char *check_final(const struct hot *h)
{
	REQUIRE(h->state == h->final, "a final task shows its final state");
	REQUIRE(h->place == (h->final == TASK_DEAD ? PLACE_DEAD : PLACE_NONE), "of the final tasks, only dead letters are in a list");
	REQUIRE(!h->cancelling && !h->cancel_noted, "a final task is not being cancelled");
	REQUIRE(h->lease_mark == 0 && !(h->life && h->life->lease), "a final task has no lease");
	return NULL;
}

static const char *check_waiting(const struct hot *h)
{
	const bool in_line = h->place == PLACE_FRESH || h->place == PLACE_RETURNED;
	REQUIRE(in_line || h->place == PLACE_NONE || h->place == PLACE_REJOINED, "a waiting task is in no list of leases");
	REQUIRE(!in_line || (h->state == TASK_READY && !h->cancelling), "a task in a lane can be delivered");
	REQUIRE(h->state != TASK_READY || h->place != PLACE_NONE || h->settling || h->cancelling, "a ready task has a place, unless it is ending");
	REQUIRE(h->lease_mark == 0, "a waiting task counts against no limit");
	REQUIRE(!h->awaits_start && !(h->life && (h->life->never || h->life->orphan_action != LEASE_FAIL)), "the terms of a lease end with it");
	return NULL;
}

static const char *check_leased(const struct hot *h)
{
	const bool has_place = h->place == PLACE_HELD || h->place == PLACE_LIMBO || h->place == PLACE_ORPHAN;
	REQUIRE(has_place || (h->place == PLACE_NONE && h->settling), "a lease without a place is ending");
	REQUIRE(h->acquired > 0 && h->epoch > 0, "a lease has a token");
	REQUIRE(h->place != PLACE_LIMBO || (h->life && h->life->lease), "only a logged lease waits for its worker");
	REQUIRE(h->started_after == 0 || h->leased_ms != 0, "a start is timed from the beginning of its lease");
	REQUIRE(h->place != PLACE_ORPHAN || h->heap_index == 0, "an orphan has no timer");
	REQUIRE(!h->life || h->life->orphan_action == LEASE_FAIL || !h->holder, "a revoked lease has no holder");
	return NULL;
}

const char *hot_check(const struct hot *h)
{
	REQUIRE((h->holder != NULL) == (h->place == PLACE_HELD), "a task has a holder exactly while it is in a holder's list");
	if (h->final != TASK_UNKNOWN)
		return check_final(h);

	REQUIRE(!h->settling || h->place == PLACE_NONE || h->place == PLACE_HELD, "a settling task is in no list but its holder's");
	REQUIRE(!h->settling || h->heap_index == 0, "a settling task has no timer");
	REQUIRE(!h->cancel_noted || h->cancelling, "a logged cancellation is in force");
	REQUIRE(!h->blocked || h->state == TASK_SCHEDULED, "a blocked task is scheduled");

	if (h->state == TASK_SCHEDULED || h->state == TASK_READY)
		return check_waiting(h);
	REQUIRE(h->state == TASK_LEASED || h->state == TASK_STARTED, "an open task has no final state");
	return check_leased(h);
}

bool tasks_check_objects(const struct tasks *t, uint64_t *cursor, uint32_t most, char text[256])
{
	for (uint64_t task; t->begin.done && most > 0; most--) {
		const struct hot *h = hots_next(t, cursor, &task);
		if (!h) {
			*cursor = 0;
			break;
		}

		const char *rule = hot_check(h);
		if (rule) {
			(void)snprintf(text, 256, "task %llu (%s, place %u%s%s) breaks the rule that %s", (unsigned long long)task,
				       task_state_name(h->state), h->place, h->settling ? ", settling" : "", h->cancelling ? ", cancelling" : "", rule);
			return false;
		}
	}
	return true;
}
