/* tools/gateway/rxon/rxon_socket.c: progress and events from workers, commands to them.
 *
 * A socket of b3 names no worker. It gets the commands for all workers of its token that have no socket of their own. */
#include "rxon.h"
#include "tools/gateway/ws.h"

void job_command(const struct job *j, const char *command)
{
	const struct rxon *x = j->worker->g->rxon;
	struct talk *own = ids_get(&x->sockets, j->worker->key);
	struct buf job = { 0 };
	char id[LEASE_TEXT];
	rxon_lease_write(j->lease, id);
	rxon_job_write(&job, hlk_task_info(j->task));
	json_t *message = json_pack("{ssssso}", "command", command, "task_id", id, "job_id", rxon_parse(buf_span(&job), NULL));
	for (struct talk *v = own ? own : talk_at(x->nameless.first); v; v = own ? NULL : talk_at(v->node.next))
		if (pass_fits(j->worker, v))
			ws_send(v->ws, json_incref(message));
	json_decref(message);
	buf_free(&job);
}

static void take_news(struct talk *v, const json_t *body, struct span text)
{
	const struct rxon *x = v->r->g->rxon;
	struct news news;
	if (!rxon_news_read(body, text, &news))
		return;
	struct job *j = ids_get(&x->jobs, news.lease.task);
	struct rxon_worker *w = v->key ? ids_get(&x->workers, v->key) : j ? j->worker : NULL;
	j = w && pass_fits(w, v) ? job_heard(w, news.lease) : NULL;
	if (!j || !j->task)
		return;
	w->heard_ms = w->g->now_ms;
	if (!deputy_full(w->client->hlk))
		(void)(news.progress < 0 ? hlk_log(j->task, 1, news.text) : hlk_progress(j->task, news.progress, news.text));
}

static void on_message(struct request *r, struct span text)
{
	json_t *body = rxon_parse(text, NULL);
	take_news(r->ctx, body, text);
	json_decref(body);
}

static void on_closed(struct talk *v, bool sent)
{
	struct map64 *sockets = &v->r->g->rxon->sockets;
	(void)sent;
	if (ids_get(sockets, v->key) == v)
		ids_drop(sockets, v->key);
}

void rxon_socket(struct request *r)
{
	struct rxon *x = r->g->rxon;
	struct talk *v = talk_begin(r);
	const char *id = r->names[0] ? r->names[0] : request_header(r, "X-Worker-ID");
	if (!v || (id && !talk_name(v, id)) || !(v->ws = ws_accept(r, on_message)))
		return;
	if (!id) {
		chain_append(&x->nameless, &v->node);
		return;
	}
	const struct talk *older = ids_get(&x->sockets, v->key);
	const struct rxon_worker *w = ids_get(&x->workers, v->key);
	if (older)
		ws_close(older->ws, 1008, "this worker has a newer socket");
	ids_put(&x->sockets, v->key, v);
	v->over = on_closed;
	for (struct job *j = w ? job_at(w->jobs.first) : NULL; j; j = job_at(j->node.next))
		if (j->cancelled && j->task)
			job_command(j, "cancel_task");
}

static void take_event(struct talk *v)
{
	take_news(v, v->body, buf_span(&v->r->body));
	talk_answer(v, 200, "{\"status\":\"event_accepted\"}");
}

void rxon_event(struct request *r)
{
	struct talk *v = talk_begin(r);
	if (v)
		worker_meet(v, cli_text(v->body, "worker_id"), take_event);
}
