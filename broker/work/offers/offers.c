/* broker/work/offers/offers.c: see offers.h. In the flow: REPORT -> OFFERS -> DELIVER to another worker, and REPORTED. */
#include "offers.h"

#include "broker/session/intake/intake.h"
#include "broker/tasks/lease/offer.h"
#include "broker/work/claim.h"
#include "broker/work/restricted.h"
#include "wire/base/params.h"

/* Bounds the work for one offer. A bucket begins with the registration that has waited longest, which is the likeliest to be idle. */
enum { CANDIDATES_MAX = 256 };
enum {
	AWAKE_MS = 1000,        /* for which an answered PING shows that a worker is not frozen */
	PINGS_MAX = 4,          /* of one search */
	SLOW_LINK_MS = 3600000, /* for which a slow download counts against a worker */
};

struct search { uint32_t looks_left, pings_left; uint64_t features; /* that the session must have */ };

/* Other input proves nothing, because it may be from before the task began to wait. If it answers, a later question finds it awake. */
static bool is_awake(struct session *session, struct search *search)
{
	const struct worker_link *link = &session->errands->link;
	const bool owes_answer = link->echo_ms < link->marker_ms;
	if (owes_answer)
		return false;
	if (link->marker_ms != 0 && session->shard->clock.now_ms < link->marker_ms + AWAKE_MS)
		return true;

	if (search->pings_left > 0) {
		search->pings_left--;
		(void)conn_send_marker(session->conn);
	}
	return false;
}

/* A task could take longer to get there than it has still to wait where it is. */
static bool has_slow_link(const struct session *session)
{
	const uint64_t reported_ms = session->errands->slow_download_ms;
	return reported_ms != 0 && session->shard->clock.now_ms < reported_ms + SLOW_LINK_MS;
}

static bool can_start_now(const struct consumer *x)
{
	const struct session *session = x->session;
	const bool is_idle = session->calls_in_work == 0 && (!session->holder || tasks_holder_is_idle(session->holder));
	return is_idle && x->batch == 0 && x->credit > x->automatic_prefetch && !conn_full(session->conn);
}

static struct consumer *idle_of_group(struct shard *s, const struct entry_kind *g, struct search *search)
{
	for (uint32_t bucket = CREDIT_BUCKETS; bucket-- > 0;) {
		for (struct consumer *x = g->buckets[bucket]; x && search->looks_left > 0; x = x->next, search->looks_left--) {
			shard_looks(s, 1);
			const bool has_features = (x->session->features & search->features) == search->features;
			if (has_features && can_start_now(x) && !has_slow_link(x->session) && is_awake(x->session, search))
				return x;
		}
	}
	return NULL;
}

/* A bridge that has no task may still have no free worker behind it. */
static bool is_bridged(const struct entry_kind *g)
{
	struct param_value via;
	return params_find(g->params, span_str(PARAMS_BRIDGE_VIA), &via);
}

/* Among the registrations to which an ordinary delivery could give the task. */
static struct consumer *find_idle(struct shard *s, const struct outlet *o, const struct offered *offered, uint64_t task)
{
	const uint64_t *fits = outlet_fits(o, offered->slot);

	/* The next leader would wait for the worker of a logged lease, also if that keeps no tasks. */
	struct search search = { CANDIDATES_MAX, PINGS_MAX, offered->is_logged ? FEATURE_KEEPS : 0 };
	shard_looks(s, o->group_count / 16);
	for (uint32_t i = 0; i < o->group_count && search.looks_left > 0; i++) {
		const struct entry_kind *g = o->groups[i];
		if (!(fits[i / 64] >> i % 64 & 1) || !g->filled)
			continue;

		search.looks_left--;
		const bool may_take = !is_bridged(g) && (!restricted_applies(s, o) || restricted_takes(s, o, g, task));
		struct consumer *x = may_take ? idle_of_group(s, g, &search) : NULL;
		if (x)
			return x;
	}
	return NULL;
}

/* Returns false if the task stays. If its payload has to be read first, a later offer finds it in the cache. */
static bool move_task(struct shard *s, struct consumer *x, uint64_t task, const struct offered *offered)
{
	const bool survives_takeover = offered->is_logged ? tasks_commit_room(s->log, 1) : x->enrolled || claim_enrol_for_unlogged(x);
	if (!survives_takeover)
		return false;

	struct log_record record;
	struct submit_record r;
	struct span payload;
	if (log_fetch(s->log, offered->addr, &record) != ERR_OK || submit_record_open(&record, &r) != ERR_OK ||
	    !submit_record_payload(&r, offered->item, &payload))
		return false;
	if (payload.len > LIMIT_SMALL_SUBMIT && !conn_takes_large_task(x->session->conn, (uint32_t)payload.len))
		return false;

	const uint32_t attempt = tasks_pass_lease(session_holder(s, x->session), s->log, task, s->clock.wall_ms);
	const struct deliver_item item = { task, attempt, (uint32_t)payload.len };
	if (offered->is_logged)
		once_hold_passed(s, x, &item);
	else
		deliver_passed(x->session, x->entry, &item, &r, payload);
	deliver_charge_passed(x);
	return true;
}

void offer_answer(struct conn *c, const struct report_item *item)
{
	struct shard *s = c->s;
	struct holder *holder = c->session->holder;
	struct offered offered;
	const bool may_move = s->stop.stage == STOP_NOT && holder && tasks_admit_offer(holder, &item->ref, s->clock.wall_ms, &offered);
	const struct outlet *o = may_move && offered.queue < s->work->outlet_cap ? s->work->outlets[offered.queue] : NULL;
	struct consumer *idle = o && offered.slot < o->slot_count ? find_idle(s, o, &offered, item->ref.task) : NULL;

	struct reported_item answer = { .ref = item->ref, .code = ERR_AGAIN, .verb = REPORT_RELEASE,
					.state = may_move ? TASK_LEASED : TASK_UNKNOWN };
	if (item->app_code == OFFER_QUESTION)
		answer.number = idle ? OFFER_WANTED : OFFER_UNWANTED;
	else if (idle && move_task(s, idle, item->ref.task, &offered))
		answer.code = ERR_OK;
	confirm_reported(c, &answer, 1);
}
