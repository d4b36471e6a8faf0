/* tests/unit/broker/lease_cases.h: the combinations of an event and facts that can occur at the end of a lease, and their names. */
#pragma once

#include "broker/tasks/lease/verdict.h"

#define LEASE_FACTS(X) \
	X(is_ending) X(is_cancelled) X(has_started) X(start_is_logged) X(may_have_started) X(said_goodbye) X(awaits_start) X(at_most_once) \
	X(was_sent) X(never_arrived) X(can_expire) X(is_last_attempt) X(had_unsure_run) X(workers_claim)

#define FACT_NAME(name) #name,
static const char *const fact_names[] = { LEASE_FACTS(FACT_NAME) };
enum { FACTS = sizeof fact_names / sizeof fact_names[0] };
_Static_assert(sizeof(struct lease_facts) == FACTS * sizeof(bool), "a new fact needs a place in LEASE_FACTS");

static const char *const event_names[LEASE_EVENTS] = {
	[LEASE_RELEASED] = "RELEASED",
	[LEASE_START_TOO_LATE] = "START_TOO_LATE",
	[LEASE_START_OVERDUE] = "START_OVERDUE",
	[LEASE_NOT_SENT] = "NOT_SENT",
	[LEASE_CLAIMED_BY_OTHER] = "CLAIMED_BY_OTHER",
	[LEASE_CODE_TOO_OLD] = "CODE_TOO_OLD",
	[LEASE_NOT_LISTED] = "NOT_LISTED",
	[LEASE_WORKER_LOST] = "WORKER_LOST",
	[LEASE_BACK_WITHOUT_TASK] = "BACK_WITHOUT_TASK",
	[LEASE_BACK_WITH_PART_LIST] = "BACK_WITH_PART_LIST",
	[LEASE_WORKER_NOT_BACK] = "WORKER_NOT_BACK",
};

static const char *const action_names[] = {
	[LEASE_FAIL] = "FAIL", [LEASE_LOSE] = "LOSE", [LEASE_LOG_REQUEUE] = "LOG_REQUEUE", [LEASE_REQUEUE] = "REQUEUE", [LEASE_LEAVE] = "LEAVE",
};

/* Bit i stands for fact_names[i]. */
static struct lease_facts facts_of(unsigned bits)
{
	struct lease_facts facts;
	unsigned i = 0;
#define FACT_SET(name) facts.name = bits >> i++ & 1;
	LEASE_FACTS(FACT_SET)
	return facts;
}

static bool is_restored(enum lease_event event)
{
	return event == LEASE_BACK_WITHOUT_TASK || event == LEASE_BACK_WITH_PART_LIST || event == LEASE_WORKER_NOT_BACK;
}

static bool can_occur(enum lease_event event, struct lease_facts f)
{
	if ((f.was_sent && !f.at_most_once) || (f.is_ending && event != LEASE_WORKER_LOST))
		return false;

	if (is_restored(event)) {
		const bool has_facts_of_session = f.may_have_started || f.said_goodbye;
		const bool is_as_logged = f.start_is_logged == f.has_started && f.was_sent == f.at_most_once;
		return !has_facts_of_session && is_as_logged && (f.at_most_once || !f.never_arrived);
	}

	const bool has_facts_of_note = (f.awaits_start && event != LEASE_CLAIMED_BY_OTHER) || f.never_arrived;
	if (has_facts_of_note || (f.may_have_started && f.said_goodbye))
		return false;

	if (event == LEASE_RELEASED)
		return !f.is_cancelled; /* a release confirms the cancellation */
	if (event == LEASE_START_TOO_LATE)
		return !f.has_started && f.can_expire;
	if (event == LEASE_START_OVERDUE)
		return !f.has_started;
	if (event == LEASE_NOT_SENT)
		return !f.was_sent;
	if (event == LEASE_CLAIMED_BY_OTHER)
		return f.workers_claim && !f.at_most_once && !f.start_is_logged;
	return true;
}
