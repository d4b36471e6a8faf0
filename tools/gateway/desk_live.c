/* tools/gateway/desk_live.c: /v1/live: views of the administration, asked again and again, and sent when they have changed.
 *
 * 1. A view has at most one order under way, and none while its reader is behind.
 * 2. A view whose order takes longer than --timeout gets a 504 in the meantime: old data must not pass for current.
 * 3. An order that still waits for a desk when its view ends is not run. */
#include "clients.h"
#include "desk.h"
#include "ws.h"

enum { VIEWS_MAX = 64, GET_MAX = 8192, EVERY_USUAL_MS = 2000, EVERY_MIN_MS = 100, EVERY_MAX_MS = 86400000, BEHIND_BYTES = 4 << 20 };

enum { HEARTBEAT_MAX_MS = 60000 };

struct tab {
	struct request *request;
	struct ws *ws;
	struct chain views;
	uint32_t count;
	struct client *usual; /* see client_rejoin */
	struct timer heartbeat;
	json_int_t heartbeat_ms;
};

struct view {
	struct request *request;
	struct chain_node node;
	struct timer again;
	struct order *order;
	json_int_t id, every_ms;
	int64_t asked_ms;
	uint8_t sent[SHA256_BYTES];
	char get[];
};

static void view_end(struct view *v)
{
	/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed has left its chain */
	if (v->order) {
		v->order->ctx = NULL;
		v->order->errand.abandoned = true;
	}
	((struct tab *)v->request->ctx)->count--;
	timer_stop(v->request->g, &v->again);
	chain_leave(&v->node);
	free(v);
}

/* Takes the id and the error. */
static void refuse_with(struct tab *tab, json_t *id, int status, json_t *error)
{
	ws_send(tab->ws, json_pack("{so?siso}", "id", id, "status", status, "body", error));
}

static void refuse(struct tab *tab, json_t *id, int status, int code, const char *text)
{
	refuse_with(tab, id, status, error_json(code, text));
}

static void tell(const struct view *v, const struct order *o)
{
	struct tab *tab = v->request->ctx;
	const struct served *s = &o->errand.served;
	if (s->code) {
		json_t *error = error_json(s->code, s->said);
		error_set_cause(json_object_get(error, "error"), cause_kept(&s->cause));
		refuse_with(tab, json_integer(v->id), s->shut_out ? 401 : status_of(s->code), error);
		return;
	}
	char next[32] = "", total[32] = "", reach[96] = "", search[160] = "", *text;
	if (s->search.is_made)
		(void)snprintf(search, sizeof search, "\"search\":{\"searched\":%llu,\"blobs\":%llu,\"not_kept\":%llu,\"unreadable\":%llu},",
			       (unsigned long long)s->search.searched, (unsigned long long)s->search.blobs,
			       (unsigned long long)s->search.not_kept, (unsigned long long)s->search.unreadable);
	if (s->history_from_ms)
		(void)snprintf(reach, sizeof reach, "\"history_from_ms\":%llu,", (unsigned long long)s->history_from_ms);
	if (s->history_omits)
		(void)snprintf(strchr(reach, 0), sizeof reach - strlen(reach), "\"history_omits\":\"%s\",", s->history_omits);
	if (o->next)
		(void)snprintf(next, sizeof next, "\"next\":%llu,", (unsigned long long)o->next);
	if (o->total != SIZE_UNKNOWN)
		(void)snprintf(total, sizeof total, "\"total\":%llu,", (unsigned long long)o->total);
	ENSURE(asprintf(&text, "{\"id\":%lld,\"status\":200,%s%s%s%s%s\"body\":%.*s}", v->id, next, total, reach, search,
			s->unreached[0] ? "\"incomplete\":true," : "", (int)o->text.len - 1, (const char *)o->text.data) > 0);
	ws_send_text(tab->ws, span_str(text));
	free(text);
}

static void on_done(struct errand *e)
{
	struct order *o = CONTAINER_OF(e, struct order, errand);
	struct view *v = o->ctx;
	struct gateway *g = e->request->g;
	if (v && ws_backlog(((struct tab *)e->request->ctx)->ws) > BEHIND_BYTES) { /* others came back before it */
		v->order = NULL;
		timer_set(g, &v->again, EVERY_MIN_MS);
	} else if (v) {
		const struct payload_tally *search = &e->served.search;
		const uint64_t beside[] = { (uint64_t)e->served.code, o->next, o->total, search->searched, search->blobs, search->not_kept,
					    search->unreadable };
		uint8_t digest[SHA256_BYTES];
		hmac_sha256(span_of(beside, sizeof beside), buf_span(&o->text), digest);
		if (memcmp(digest, v->sent, sizeof digest) != 0)
			tell(v, o);
		memcpy(v->sent, digest, sizeof digest);
		v->order = NULL;
		timer_set(g, &v->again, MAX_OF(v->every_ms, g->now_ms - v->asked_ms)); /* a slow one rests as long as it took */
		if (e->served.shut_out)
			view_end(v);
	}
	order_free(o);
}

static void on_heartbeat(struct gateway *g, struct timer *t)
{
	struct tab *tab = CONTAINER_OF(t, struct tab, heartbeat);
	client_rejoin(tab->request, &tab->usual);
	ws_send(tab->ws, json_pack("{sIsb}", "heartbeat", tab->heartbeat_ms, "broker", client_answers(tab->request->client)));
	timer_set(g, t, tab->heartbeat_ms);
}

static bool has_leader(struct tab *tab)
{
	client_rejoin(tab->request, &tab->usual);
	struct client *c = tab->request->client;
	return !c->any_node && hlk_connected(c->hlk) && client_silent_ms(c, c->g->cli->timeout_ms) < c->g->cli->timeout_ms;
}

static void on_again(struct gateway *g, struct timer *t)
{
	struct view *v = CONTAINER_OF(t, struct view, again);
	struct request *r = v->request;
	struct tab *tab = r->ctx;
	char *vnet = NULL;
	if (v->order) {
		refuse(tab, json_integer(v->id), status_of(HLK_TIMEOUT), HLK_TIMEOUT, "the broker did not reply in time");
		memset(v->sent, 0, sizeof v->sent);
		return;
	}
	if (ws_backlog(tab->ws) > BEHIND_BYTES) {
		timer_set(g, t, EVERY_MIN_MS);
		return;
	}
	struct order *o = order_new(r, on_done);
	if (query_of_text(admin_routes, v->get, &o->query, &vnet)) {
		o->ctx = v;
		v->order = o;
		v->asked_ms = g->now_ms;
		if (has_leader(tab) || !(o->query.route->flags & ROUTE_CLIENT)) {
			timer_set(g, t, g->cli->timeout_ms);
			order_ask(o, vnet ? vnet : r->vnet);
		} else {
			o->errand.served = (struct served){ .code = HLK_UNAVAILABLE, .said = "the broker is unreachable" };
			on_done(&o->errand);
		}
	} else {
		int code = o->query.route ? HLK_INVALID_INPUT : HLK_NOT_FOUND;
		refuse(tab, json_integer(v->id), status_of(code), code, o->query.args.error + strspn(o->query.args.error, "-"));
		order_free(o);
		view_end(v);
	}
	free(vnet);
}

/* What is wrong with it, or NULL. */
static const char *obey(struct request *r, json_t *message)
{
	struct tab *tab = r->ctx;
	json_int_t id, every_ms = EVERY_USUAL_MS;
	const char *get = NULL;
	int stop = 0;
	if (json_unpack(message, "{sI!}", "heartbeat", &every_ms) == 0) {
		if (every_ms < EVERY_MIN_MS || every_ms > HEARTBEAT_MAX_MS)
			return "heartbeat: expected 100 to 60000 milliseconds";
		tab->heartbeat_ms = every_ms;
		timer_set(r->g, &tab->heartbeat, 0);
		return NULL;
	}
	if (json_unpack(message, "{sIs?ss?Is?b!}", "id", &id, "get", &get, "every", &every_ms, "stop", &stop) != 0 || !get == !stop)
		return "expected {\"id\":1,\"get\":\"queues\",\"every\":2000} or {\"id\":1,\"stop\":true}";
	struct chain_node *n = tab->views.first;
	while (n && CONTAINER_OF(n, struct view, node)->id != id)
		n = n->next;
	if (n)
		view_end(CONTAINER_OF(n, struct view, node));
	if (!get)
		return NULL;
	if (tab->count == VIEWS_MAX || strlen(get) > GET_MAX)
		return "a socket can have at most 64 views, each of at most 8192 bytes";
	size_t room = strlen(get) + sizeof "/v1/";
	struct view *v = zeros_new(sizeof *v + room);
	*v = (struct view){ .request = r, .again.due = on_again, .id = id, .every_ms = MIN_OF(every_ms, EVERY_MAX_MS) };
	v->every_ms = MAX_OF(v->every_ms, EVERY_MIN_MS);
	(void)snprintf(v->get, room, "%s%s", get[0] == '/' ? "" : "/v1/", get);
	tab->count++;
	chain_append(&tab->views, &v->node);
	timer_set(r->g, &v->again, 0);
	return NULL;
}

static void on_message(struct request *r, struct span text)
{
	json_t *message = json_loadb((const char *)text.data, text.len, 0, NULL);
	const char *wrong = obey(r, message);
	if (wrong)
		refuse(r->ctx, json_incref(json_object_get(message, "id")), 400, HLK_INVALID_INPUT, wrong);
	json_decref(message);
}

static void on_over(struct request *r, bool sent)
{
	struct tab *tab = r->ctx;
	(void)sent;
	while (tab->views.first)
		/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed has left its chain */
		view_end(CONTAINER_OF(tab->views.first, struct view, node));
	timer_stop(r->g, &tab->heartbeat);
	if (tab->usual)
		client_release(tab->usual);
	free(tab);
}

void desk_live(struct request *r)
{
	struct tab *tab = r->ctx = zeros_new(sizeof *tab);
	*tab = (struct tab){ .request = r, .heartbeat.due = on_heartbeat };
	r->over = on_over;
	tab->ws = ws_accept(r, on_message);
}
