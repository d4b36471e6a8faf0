/* tools/gateway/rxon/rxon_job.c: the leases of a worker, and what the broker says of them. */
#include <unistd.h>

#include "rxon.h"
#include "clientlib/client/worker/start.h"

enum { PROBE_BYTES = 64 << 10, FETCH_AGAIN_MS = 500 };

static struct job *job_new(struct rxon_worker *w, struct hlk_task *task, enum job_state state)
{
	struct job *j = zeros_new(sizeof *j);
	*j = (struct job){ .worker = w, .task = task, .lease = deputy_lease(task), .state = state, .socket = -1 };
	hlk_task_set_ctx(task, j);
	chain_append(&w->jobs, &j->node);
	w->job_count++;
	if (state == JOB_READY || !ids_get(&w->g->rxon->jobs, j->lease.task)) /* a worker's word displaces nobody */
		ids_put(&w->g->rxon->jobs, j->lease.task, j);
	return j;
}

void job_enter(struct job *j, enum job_state state)
{
	if (j->socket >= 0)
		(void)close(j->socket);
	if (j->poll)
		j->poll->job = NULL;
	timer_stop(j->worker->g, &j->arrival);
	if (j->reserved > 0 && j->state == JOB_LOCATING)
		(void)hlk_blob_cancel(j->worker->client->hlk, j->transfer);
	j->worker->g->rxon->fetched_bytes -= j->reserved;
	j->reserved = 0;
	buf_free(&j->fetched);
	j->socket = -1;
	j->poll = NULL;
	j->state = state;
	j->missed_ms = 0;
	if (state == JOB_RUNNING)
		report_start(j->task);
	if (state >= JOB_LOST)
		j->task = NULL;
}

void job_free(struct job *j)
{
	struct map64 *jobs = &j->worker->g->rxon->jobs;
	job_enter(j, JOB_LOST);
	if (ids_get(jobs, j->lease.task) == j)
		ids_drop(jobs, j->lease.task);
	chain_leave(&j->node);
	j->worker->job_count--;
	free(j->place);
	free(j);
}

static void release_unrun(struct hlk_task *task)
{
	start_withdraw(task);
	(void)hlk_release(task, -1);
}

void job_give_up(struct job *j)
{
	if (j->state == JOB_LOST) {
		job_free(j);
		return;
	}
	if (j->cancelled)
		(void)hlk_confirm_cancel(j->task);
	else if (j->state == JOB_RUNNING && hlk_task_info(j->task)->never_again)
		(void)hlk_reject(j->task, "its worker no longer has it");
	else if (j->state == JOB_RUNNING)
		(void)hlk_fail(j->task, HLK_INTERNAL, 0, "its worker no longer has it", -1);
	else
		release_unrun(j->task);
	job_enter(j, JOB_SETTLING);
}

struct job *job_find(const struct rxon_worker *w, struct task_ref lease)
{
	struct job *j = ids_get(&w->g->rxon->jobs, lease.task);
	if (!j || j->worker != w || !lease_same(j->lease, lease))
		j = job_at(w->jobs.first);
	while (j && !lease_same(j->lease, lease))
		j = job_at(j->node.next);
	return j;
}

struct job *job_adopt(struct rxon_worker *w, struct task_ref lease)
{
	const struct hlk_serve_options like = job_options(w);
	return job_new(w, deputy_adopt(w->client->hlk, lease, &like), JOB_RUNNING);
}

struct job *job_heard(struct rxon_worker *w, struct task_ref lease)
{
	struct job *j = job_find(w, lease);
	if (!j && w->heir_ms && w->job_count < JOBS_MAX && !verdict_of(w, lease))
		j = job_adopt(w, lease);
	if (j)
		job_enter(j, j->task ? JOB_RUNNING : j->state);
	return j;
}

static struct job *job_of_transfer(const struct client *client, uint32_t transfer)
{
	const struct rxon_worker *w = client->ctx;
	struct job *j = w ? job_at(w->jobs.first) : NULL;
	while (j && (j->state != JOB_LOCATING || j->transfer != transfer))
		j = job_at(j->node.next);
	return j;
}

static void on_located(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct job *j = job_of_transfer(ctx, done->transfer);
	(void)c;
	if (!j)
		return;
	j->place = done->code == HLK_OK && done->place && done->place[0] ? strdup(done->place) : NULL;
	j->state = JOB_READY;
	worker_wake(j->worker);
}

static void job_fail(struct job *j, int class, const char *text)
{
	(void)hlk_fail(j->task, class, 0, text, -1);
	job_enter(j, JOB_SETTLING);
	worker_wake(j->worker);
}

static void locate(struct job *j, const struct hlk_blob_done *done)
{
	struct client *client = j->worker->client;
	if (!j->worker->has_bucket || hlk_blob_locate(client->hlk, done->blob.digest, on_located, client, &j->transfer) != HLK_OK)
		on_located(client->hlk, done, client);
}

static void on_fetched(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct job *j = job_of_transfer(ctx, done->transfer);
	char text[512];
	(void)c;
	if (!j || done->code == HLK_CANCELLED || done->code == HLK_CLOSED)
		return;
	if (done->code != HLK_OK) {
		bool damaged = done->code == HLK_INTEGRITY_MISMATCH || done->code == HLK_DAMAGED;
		(void)snprintf(text, sizeof text, "the gateway could not read the payload: %.400s", done->text);
		report_start(j->task);
		job_fail(j, damaged ? HLK_INTEGRITY_MISMATCH : HLK_TRANSIENT, text);
		return;
	}
	buf_append(&j->fetched, done->data, done->size);
	locate(j, done); /* in case it is not valid JSON after all */
}

/* A JSON object becomes the task's `params`, so the gateway reads all of it. */
static void fetch_object(struct job *j, const struct hlk_blob *blob)
{
	struct gateway *g = j->worker->g;
	struct client *client = j->worker->client;
	char text[256];
	if (blob->size > g->body_max) {
		(void)snprintf(text, sizeof text, "the JSON payload has %llu bytes, and the gateway passes at most %llu to an RXON worker: "
			       "raise its --body-max", (unsigned long long)blob->size, (unsigned long long)g->body_max);
		report_start(j->task);
		job_fail(j, HLK_PERMANENT, text);
	} else if ((g->rxon->fetched_bytes > 0 && g->rxon->fetched_bytes + blob->size > g->rxon->fetched_max) ||
		   hlk_blob_get(client->hlk, blob->digest, &(struct hlk_blob_sink){ .max = blob->size }, on_fetched, client, &j->transfer)) {
		(void)hlk_release(j->task, FETCH_AGAIN_MS);
		job_enter(j, JOB_SETTLING);
		worker_wake(j->worker);
	} else {
		j->reserved = blob->size;
		g->rxon->fetched_bytes += j->reserved;
	}
}

/* JSON Lines begin like an object too, but their first object is followed by more. */
static bool begins_one_object(struct span bytes)
{
	struct outline o = { 0 };
	outline_add(&o, rxon_without_bom(bytes));
	bool one = !o.extra && o.text.len >= 2 && memcmp(o.text.data, "{\"", 2) == 0;
	buf_free(&o.text);
	return one;
}

/* The worker fetches any other large payload itself, so it gets the task only if the first bytes can be read. The broker counts this
 * Fail as a release and chooses the delay. */
static void on_probed(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct job *j = job_of_transfer(ctx, done->transfer);
	(void)c;
	if (!j)
		return;
	if (done->code == HLK_UNAVAILABLE)
		job_fail(j, HLK_TRANSIENT, done->text);
	else if (done->code == HLK_OK && begins_one_object(span_of(done->data, done->size)))
		fetch_object(j, &done->blob);
	else
		locate(j, done);
}

static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct rxon_worker *w = ((struct client *)ctx)->ctx;
	const struct hlk_task_info *i = hlk_task_info(task);
	struct hlk_payload p;
	if (!w)
		return;
	struct job *j = job_new(w, task, JOB_READY);
	if (i->kind == HLK_BLOB && hlk_payload_of(c, i->kind, i->payload, i->size, &p) == HLK_OK &&
	    hlk_blob_get(c, p.blob.digest, &(struct hlk_blob_sink){ .length = MIN_OF(p.size, (uint64_t)PROBE_BYTES) }, on_probed, ctx,
			 &j->transfer) == HLK_OK)
		j->state = JOB_LOCATING;
	w->credit -= w->credit > 0;
	worker_wake(w);
}

static void on_signal(struct hlk *c, struct hlk_task *task, const char *signal, void *ctx)
{
	struct rxon_worker *w = ((struct client *)ctx)->ctx;
	struct job *j = hlk_task_ctx(task);
	bool lost = strcmp(signal, "lease-lost") == 0, stop = lost || strcmp(signal, "cancel") == 0 || strcmp(signal, "interrupt") == 0;
	(void)c;
	if (!w || strcmp(signal, "deadline-soon") == 0)
		return;
	bool told = j->state >= JOB_SENT;
	j->cancelled |= stop;
	if (told)
		job_command(j, stop ? "cancel_task" : signal);
	if (lost) {
		deputy_forget(task);
		job_enter(j, JOB_LOST);
		j->missed_ms = w->g->now_ms;
	}
	if (stop && !told)
		job_give_up(j);
	worker_wake(w);
}

struct hlk_serve_options job_options(struct rxon_worker *w)
{
	return (struct hlk_serve_options){ .task = on_task, .signal = on_signal, .ctx = w->client, .pool = 1, .fetch = 1 << 20,
					   .manual_start = true, .await_start = true, .manual_credit = true };
}
