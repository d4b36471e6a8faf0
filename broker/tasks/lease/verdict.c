/* broker/tasks/lease/verdict.c: see verdict.h. */
#include "verdict.h"

#include "wire/base/base.h"

static struct lease_verdict verdict(enum lease_action action)
{
	return (struct lease_verdict){ .action = action };
}

/* No failure of an at-most-once task is retried. So its record says LOST if a worker may have it. */
static struct lease_verdict by_record(const struct lease_facts *facts, enum lease_action action)
{
	if (facts->at_most_once)
		return verdict(facts->was_sent ? LEASE_LOSE : LEASE_LOG_REQUEUE);
	return verdict(action);
}

/* The worker does not know that its lease has ended. It could claim the task from the next leader while another worker runs it, so the end
 * must be in the log before the task is delivered again. */
static struct lease_verdict taken_away(const struct lease_facts *facts)
{
	return facts->workers_claim ? by_record(facts, LEASE_LOG_REQUEUE) : verdict(LEASE_REQUEUE);
}

/* The worker has dropped the task, and will not claim it. But a logged start also needs a logged end: the next leader would keep the task
 * for this worker, and refuse the claim of the one that has it by then. */
static struct lease_verdict given_up(const struct lease_facts *facts)
{
	return facts->start_is_logged ? taken_away(facts) : verdict(LEASE_REQUEUE);
}

/* The task may be what kills its workers, so such runs must be limited. The first one is no failure, because the task may be innocent. */
static struct lease_verdict possibly_run(const struct lease_facts *facts)
{
	if (facts->had_unsure_run || facts->is_last_attempt)
		return by_record(facts, LEASE_FAIL);

	struct lease_verdict result = taken_away(facts);
	result.uses_attempt = true;
	return result;
}

static struct lease_verdict released(const struct lease_facts *facts)
{
	const bool ends_expiry = facts->has_started && facts->can_expire; /* a task that has run no longer expires, even after a restart */
	const bool needs_record = ends_expiry || facts->at_most_once || (facts->workers_claim && facts->start_is_logged);

	/* Even an at-most-once task goes back, because its worker has asked for that. */
	return verdict(needs_record ? LEASE_LOG_REQUEUE : LEASE_REQUEUE);
}

static struct lease_verdict worker_was_away(const struct lease_facts *facts, bool is_lost)
{
	if (facts->is_ending)
		return verdict(LEASE_LEAVE);
	if (facts->has_started || facts->is_cancelled || facts->at_most_once)
		return by_record(facts, LEASE_FAIL);
	if (is_lost && facts->may_have_started)
		return possibly_run(facts);

	const bool may_claim_later = is_lost && !facts->said_goodbye;
	return may_claim_later ? taken_away(facts) : given_up(facts);
}

static struct lease_verdict restored_at_most_once(enum lease_event event, const struct lease_facts *facts)
{
	if (event != LEASE_WORKER_NOT_BACK && facts->never_arrived)
		return (struct lease_verdict){ .action = LEASE_LOG_REQUEUE, .not_started = true };
	return verdict(LEASE_LOSE);
}

static struct lease_verdict restored(enum lease_event event, const struct lease_facts *facts)
{
	/* The worker had released the task, which may have run elsewhere since. Nothing counts against it. */
	if (event == LEASE_BACK_WITHOUT_TASK)
		return given_up(facts);

	/* Only a failure in the log stops the task from expiring, or from getting one attempt too many. */
	if (facts->has_started && (facts->can_expire || facts->is_last_attempt))
		return verdict(LEASE_FAIL);
	if (event == LEASE_BACK_WITH_PART_LIST)
		return given_up(facts);
	return facts->awaits_start ? taken_away(facts) : possibly_run(facts);
}

struct lease_verdict lease_verdict_of(enum lease_event event, const struct lease_facts *facts)
{
	switch (event) {
	case LEASE_RELEASED:
		return released(facts);

	case LEASE_START_TOO_LATE:
	case LEASE_CLAIMED_BY_OTHER:
		return given_up(facts);

	case LEASE_START_OVERDUE:
	case LEASE_CODE_TOO_OLD:
		return facts->at_most_once ? by_record(facts, LEASE_LOG_REQUEUE) : taken_away(facts);

	case LEASE_NOT_SENT:
		ENSURE(!facts->was_sent);
		return (struct lease_verdict){ .action = LEASE_LOG_REQUEUE, .not_started = true };

	case LEASE_NOT_LISTED:
	case LEASE_WORKER_LOST:
		return worker_was_away(facts, event == LEASE_WORKER_LOST);

	case LEASE_BACK_WITHOUT_TASK:
	case LEASE_BACK_WITH_PART_LIST:
	case LEASE_WORKER_NOT_BACK: {
		if (facts->at_most_once)
			return restored_at_most_once(event, facts);

		/* While it waits for its worker, every restored lease counts as started. */
		struct lease_verdict result = restored(event, facts);
		result.not_started = !facts->has_started;
		return result;
	}

	case LEASE_EVENTS:
		break;
	}
	ensure_failed("the end of a lease has a known cause", __FILE__, __LINE__);
}
