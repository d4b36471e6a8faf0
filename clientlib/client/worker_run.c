/* clientlib/client/worker_run.c: a whole worker from one function, and how it is told to finish. In the flow: hlk_worker_run -> worker.c ->
 * handler, until it is stopped: by its program, by its count, or by the operator. */
#include "client.h"

void hlk_stop(struct hlk *c)
{
	atomic_store(&c->worker.stop, true);
	hlk_wake(c);
}

bool hlk_stop_asked(const struct hlk *c)
{
	return c->worker.stop_asked;
}

static int final_error(struct hlk *c)
{
	if (c->session.refused_code)
		return error_set(c, c->session.refused_code, "%s", c->session.last_text);
	int code = c->worker.serve_code == HLK_BLOCKED ? HLK_BLOCKED : c->worker.running->refused;
	return code ? error_set(c, code, "serve: %s", c->worker.serve_text) : HLK_OK;
}

/* Has the program tasks of the entry that it has not settled? */
static bool in_work(const struct worker *w, const struct entry *e)
{
	const struct hlk_task *task = w->live;
	while (task && (task->entry != e || !task->known))
		task = task->next;
	return task != NULL;
}

/* No more tasks; what is in work is finished and acknowledged. The broker has the client's timeout for its part. A second hlk_stop
 * does not wait. */
static void drain(struct hlk *c, struct entry *e)
{
	int64_t deadline = INT64_MAX;
	atomic_store(&c->worker.stop, false);
	c->worker.draining = c->worker.serve_dirty = true;
	e->max = e->taken;
	if (e->credit->refs > 1) /* the others of its pool go on */
		(void)hlk_unserve(c, e->id);
	while (!atomic_load(&c->worker.stop) && (e->held > 0 || c->worker.spills || c->worker.undone > 0 || c->worker.item_count > 0)) {
		if (in_work(&c->worker, e))
			deadline = INT64_MAX;
		else if (deadline == INT64_MAX)
			deadline = client_deadline(c, c->timeout_ms);
		if (client_wait(c, deadline) != HLK_OK)
			break;
	}
	(void)hlk_unserve(c, e->id);
	client_flush(c);
	c->worker.draining = false;
	atomic_store(&c->worker.stop, false);
}

int hlk_worker_run(struct hlk *c, const struct hlk_serve_options *options, uint64_t count)
{
	uint32_t id;
	int code = client_may_block(c);
	if (code == HLK_OK)
		code = hlk_serve(c, options, &id);
	if (code != HLK_OK)
		return code;
	struct entry *e = c->worker.running = worker_entry(c, id);
	beat_begin(c);
	e->max = count ? count : UINT64_MAX;
	while (code == HLK_OK && !atomic_load(&c->worker.stop) && !c->worker.stop_asked && (e->taken < e->max || e->held > 0)) {
		code = client_wait(c, INT64_MAX);
		if (code == HLK_OK)
			code = final_error(c);
	}
	struct hlk_error why = c->error;
	drain(c, e);
	beat_end(c);
	c->worker.running = NULL;
	if (code != HLK_OK)
		c->error = why;
	return code;
}
