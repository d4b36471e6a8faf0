/* tools/gateway/rxon/rxon_poll.c: a poll, from its credit to the arrival of its task.
 *
 * 1. Each poll is one credit. That of one that has run out stays for a moment, as the next is on its way.
 * 2. A task has begun when the worker's machine has acknowledged all of it. Where the connection ends before, nothing has happened.
 *    One that must never run twice has begun as soon as it has left.
 * 3. If the broker wants to acknowledge a Start first, the Start is reported when a poll is there to take the task, and the task leaves
 *    after the answer. If the poll is gone by then, the task is released at once, which costs no attempt. */
#include <fcntl.h>
#include <linux/tcp.h>
#include <poll.h>

#include "tools/gateway/peer.h"
#include "tools/gateway/public_url.h"
#include "rxon.h"
#include "clientlib/client/worker/start.h"

enum { HOLD_MIN_MS = 50, HOLD_MS = 25000, LINGER_MS = 2000, ARRIVAL_MS = 50 /* an acknowledgement is delayed by up to 40 */ };

static uint64_t acknowledged(int fd)
{
	struct tcp_info info = { 0 };
	(void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){ sizeof info });
	return info.tcpi_bytes_acked;
}

static void on_arrival(struct gateway *g, struct timer *t)
{
	struct job *j = CONTAINER_OF(t, struct job, arrival);
	bool ended = poll(&(struct pollfd){ .fd = j->socket }, 1, 0) > 0;
	if (acknowledged(j->socket) >= j->arrived_at)
		job_enter(j, JOB_RUNNING);
	else if (ended)
		job_give_up(j);
	else
		timer_set(g, t, ARRIVAL_MS);
}

static void on_answered(struct talk *v, bool sent)
{
	struct job *j = v->job;
	if (!j)
		return;
	j->poll = NULL;
	if (!sent)
		job_give_up(j);
	else if (j->socket < 0 || hlk_task_info(j->task)->never_again)
		job_enter(j, JOB_RUNNING);
	else
		timer_set(v->r->g, &j->arrival, ARRIVAL_MS);
}

/* The caller's to free. */
static char *uri_of(const struct request *r, const struct hlk_payload *p)
{
	char *uri, digest[HLK_DIGEST_TEXT], base[PUBLIC_URL_BYTES];
	bool whole = p->kind == HLK_REFERENCE && strstr(p->reference.key, "://");
	hlk_digest_print(p->blob.digest, digest);
	if (p->kind == HLK_REFERENCE)
		ENSURE(asprintf(&uri, "%s%s%s", whole ? "" : p->reference.scheme, whole ? "" : "://", p->reference.key) >= 0);
	else
		ENSURE(asprintf(&uri, "%s/v1/blobs/%s/get", public_url_base(r, base), digest) >= 0);
	return uri;
}

static void hand_over(struct job *j, struct talk *v)
{
	const struct hlk_task_info *i = hlk_task_info(j->task);
	struct hlk_payload p = { 0 };
	struct buf text = { 0 };
	bool elsewhere = i->kind != HLK_INLINE && hlk_payload_of(j->worker->client->hlk, i->kind, i->payload, i->size, &p) == HLK_OK;
	char *uri = elsewhere ? uri_of(v->r, &p) : NULL;
	const struct hlk_reference file = { .key = j->place ? j->place : uri, .size = p.size, .etag = p.reference.etag };
	struct hlk_task_info task = *i;
	if (elsewhere) {
		task.payload = j->fetched.data;
		task.size = j->fetched.len;
	}
	rxon_task_write(&text, &task, j->lease, elsewhere ? &file : NULL, v->b3);
	buf_free(&j->fetched);
	j->state = JOB_SENT;
	j->poll = v;
	j->socket = fcntl(peer_socket(v->r->peer), F_DUPFD_CLOEXEC, 0); /* ours also when the connection is closed */
	j->arrived_at = acknowledged(j->socket) + text.len;             /* in doubt, by the size of a head, it has arrived */
	j->arrival.due = on_arrival;
	j->worker->linger_ms = 0;
	v->job = j;
	v->over = on_answered;
	chain_leave(&v->node);
	peers_hasten(v->r->g);
	request_answer(v->r, 200, "application/json", buf_span(&text));
	buf_free(&text);
	free(uri);
}

/* Returns true if the poll is to wait for this job. */
static bool offer_to(struct job *j, struct talk *v)
{
	int clearance = start_clearance(j->task);
	if (clearance == HLK_OK) {
		hand_over(j, v);
	} else if (clearance != HLK_AGAIN) {
		job_give_up(j);
	} else {
		j->start_asked = true;
		client_await_input(j->worker->client);
	}
	return clearance == HLK_AGAIN;
}

void polls_serve(struct rxon_worker *w)
{
	uint32_t want = 0, have = 0;
	struct talk *v = talk_at(w->polls.last); /* an older one may be dead */
	for (struct job *j = job_at(w->jobs.first); j; j = job_at(j->node.next)) {
		if (j->state > JOB_READY)
			continue;
		bool has_poll = v && !v->r->status;
		if (w->draining || (!w->polls.first && w->linger_ms <= w->g->now_ms) || (j->start_asked && !has_poll)) {
			job_give_up(j);
		} else if (j->state == JOB_READY && has_poll) {
			struct talk *older = talk_at(v->node.prev);
			have += offer_to(j, v);
			v = j->state == JOB_SETTLING ? v : older;
		} else {
			have++;
		}
	}
	for (const struct chain_node *n = w->polls.first; n && want < 256; n = n->next)
		want++;
	want = w->draining || w->job_count >= JOBS_MAX ? 0 : want ? want : w->linger_ms > w->g->now_ms;
	want -= MIN_OF(want, have);
	if (want != w->credit && json_object_size(w->entries) > 0)
		(void)hlk_serve_credit(w->client->hlk, (uint32_t)json_integer_value(json_object_iter_value(json_object_iter(w->entries))), want);
	w->credit = want;
}

static void on_run_out(struct gateway *g, struct timer *t)
{
	struct talk *v = CONTAINER_OF(t, struct talk, timer);
	if (v->r->status)
		return;
	v->worker->heard_ms = g->now_ms;
	v->worker->linger_ms = g->now_ms + LINGER_MS;
	worker_wake(v->worker);
	v->worker = NULL;
	chain_leave(&v->node);
	talk_answer(v, 204, NULL);
}

static void on_hurry(struct request *r) { on_run_out(r->g, &((struct talk *)r->ctx)->timer); }

static void on_hung_up(struct talk *v, bool sent)
{
	(void)sent;
	if (!v->worker)
		return;
	v->worker->linger_ms = 0;
	worker_wake(v->worker);
}

struct wish { double seconds; char *available, *warm; };

static bool wish_add(void *ctx, const char *name, const char *value)
{
	struct wish *wish = ctx;
	char **list = strcmp(name, "available_skills") == 0 ? &wish->available : strcmp(name, "hot_skills") == 0 ? &wish->warm : NULL, *end;
	if (list && !*list)
		*list = strdup(value ? value : "");
	if (!value || strcmp(name, "timeout") != 0)
		return true;
	wish->seconds = strtod(value, &end);
	return end != value && !*end && wish->seconds >= 0;
}

static bool take_list(char **at, char *list)
{
	bool changed = *at && list ? strcmp(*at, list) != 0 : *at != list;
	free(*at);
	*at = list;
	return changed;
}

static void hold(struct talk *v)
{
	struct rxon_worker *w = v->worker;
	struct wish wish = { .seconds = HOLD_MS };
	if (!w->offer.skills) {
		request_refuse(v->r, 0, HLK_NOT_FOUND, "Worker not found");
		return;
	}
	bool good = request_query(v->r, wish_add, &wish), others = take_list(&w->available, wish.available);
	if (take_list(&w->warm, wish.warm) || others)
		(void)worker_declare(w);
	for (struct job *j = job_at(w->jobs.first); j && others; j = job_at(j->node.next))
		if (j->state <= JOB_READY)
			job_give_up(j);
	if (!good) {
		request_refuse(v->r, 0, HLK_INVALID_INPUT, "invalid query: timeout must be a number of seconds, and no value may contain %%00");
		return;
	}
	v->over = on_hung_up;
	v->r->hurry = on_hurry;
	v->timer.due = on_run_out;
	timer_set(w->g, &v->timer, (int64_t)MAX_OF(MIN_OF(wish.seconds * 1000, HOLD_MS), HOLD_MIN_MS));
	chain_append(&w->polls, &v->node);
}

void rxon_poll(struct request *r)
{
	struct talk *v = talk_begin(r);
	if (v)
		worker_meet(v, r->names[0], hold);
}
