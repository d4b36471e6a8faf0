/* clientlib/client/deputy.c: see deputy.h. */
#include "client.h" /* first: it says how hillock.h is read */

#include "deputy.h"
#include "wire/msg/detached.h"

/* The first 16 digits of a token of this kind, or 0. broker/state/access/access_login.c has the forms. */
static uint64_t token_field(const char *token, const char *kind)
{
	char digits[17] = "";
	if (strncmp(token, kind, 5) == 0 && strlen(token) > 5 + 16)
		memcpy(digits, token + 5, 16);
	return strtoull(digits, NULL, 16);
}

/* Only its principal can resume a session. The token's number, which is random, keeps others from taking the id first. */
void deputy_seed(const struct hlk *c, const char *use, uint8_t out[SHA256_BYTES])
{
	uint64_t number = token_field(c->token, "hlk1_") | __builtin_bswap64(token_field(c->token, "hla1_"));
	char whose[3 * LIMIT_NAME_BYTES];
	(void)snprintf(whose, sizeof whose, "%s\n%llx\n%s\n%s", use, (unsigned long long)number, hlk_principal(c), c->vnet ? c->vnet : "");
	hmac_sha256(span_str(number ? "" : c->token), span_str(whose), out);
}

void deputy_force(struct hlk *c)
{
	c->force = true;
	c->session.known = false;
}

deputy_state_fn *deputy_listen(struct hlk *c, deputy_state_fn *fn)
{
	deputy_state_fn *before = c->state;
	c->state = fn;
	return before;
}

uint64_t deputy_store(const struct hlk *c) { return c->session.store; }
bool deputy_full(const struct hlk *c) { return c->link.out.len - c->link.out_sent > 1 << 20; }

void deputy_watch_frames(struct hlk *c, size_t above, void (*begins)(void *ctx), void *ctx)
{
	c->large_frames.above = above;
	c->large_frames.begins = begins;
	c->large_frames.ctx = ctx;
}

bool deputy_is_receiving(const struct hlk *c) { return c->link.in_from < c->link.in.len || fetch_any_pending(c); }

struct task_ref deputy_lease(const struct hlk_task *task)
{
	return (struct task_ref){ task->info.id, task->info.attempt, task->epoch };
}

static struct hlk_task *task_room(struct worker *w)
{
	struct hlk_task *task = w->free;
	if (task) {
		w->free = task->next;
		return task;
	}
	void **slabs = realloc(w->slabs, (w->slab_count + 1) * sizeof *slabs);
	task = malloc(sizeof *task);
	ENSURE(slabs && task);
	w->slabs = slabs;
	return w->slabs[w->slab_count++] = task;
}

struct hlk_task *deputy_adopt(struct hlk *c, struct task_ref lease, const struct hlk_serve_options *like)
{
	struct worker *w = &c->worker;
	struct entry *e = calloc(1, sizeof *e); /* gone from the start: it is never declared, and is freed with its task */
	struct credit *credit = calloc(1, sizeof *credit);
	struct delivery *d = calloc(1, sizeof *d);
	struct entry **entries = realloc(w->entries, (w->entry_count + 1) * sizeof(struct entry *));
	ENSURE(e && credit && d && entries);
	credit->refs = d->refs = 1;
	*e = (struct entry){ .id = ++w->last_entry, .credit = credit, .gone = true, .signal = like->signal, .ctx = like->ctx };
	w->entries = entries;
	w->entries[w->entry_count++] = e;
	w->any_gone = true;
	struct hlk_task *task = task_room(w), *last = w->live;
	while (last && last->next) /* of two leases of one task the broker keeps the one that is named first */
		last = last->next;
	*task = (struct hlk_task){ .client = c, .prev = last, .delivery = d, .entry = e, .epoch = lease.epoch, .known = true,
				   .info = { .id = lease.task, .attempt = lease.attempt, .type = "", .correlation = "" } };
	*(last ? &last->next : &w->live) = task;
	entry_hold(c, e, 1);
	if (!ids_get(&w->tasks, lease.task))
		ids_put(&w->tasks, lease.task, task);
	return task;
}

void deputy_forget(struct hlk_task *task) { task_free(task); }

void deputy_say_held(struct hlk *c)
{
	c->worker.held_due = c->worker.serve_dirty = true;
	entries_flush(c); /* before any report */
	client_touch(c);
}

void deputy_set_partial(struct hlk *c, bool partial)
{
	c->worker.partial = partial && c->session.features & FEATURE_ISOLATION;
}

bool deputy_is_partial(const struct hlk *c) { return c->worker.partial; }

int deputy_served(const struct hlk *c, const char **text)
{
	*text = c->worker.serve_text;
	return !net_ready(c) || c->worker.serve_dirty || c->worker.serve_correlation ? HLK_AGAIN : c->worker.serve_code;
}

bool deputy_is_drained(const struct hlk *c) { return c->session.drained; }

void deputy_leave(struct hlk *c)
{
	client_flush(c);
	net_close(c);
}

uint32_t deputy_ask(struct hlk *c, enum verb verb, uint64_t task, deputy_reply_fn *reply, void *ctx)
{
	struct msg m __attribute__((uninitialized));
	uint32_t correlation = client_correlation(c);
	m.kind = FRAME_REQUEST;
	m.request = (struct msg_request){ .verb = (uint16_t)verb, .tasks = { &task, task != 0 }, .limit = 1, .settings = QUEUE_SETTINGS_UNSET };
	c->guest = (struct guest){ .reply = reply, .ctx = ctx };
	if (net_ready(c))
		session_send(c, &m, correlation);
	client_touch(c);
	return correlation;
}

uint32_t deputy_report(struct hlk *c, const struct msg_report *m, struct span payload, deputy_reply_fn *reply, void *ctx)
{
	const uint32_t correlation = client_correlation(c);
	c->guest = (struct guest){ .reply = reply, .ctx = ctx };
	if (!net_ready(c))
		return correlation;

	struct buf bytes = { 0 };
	msg_encode_report(&bytes, m, &payload, 1);
	frame_set_correlation(&bytes, 0, correlation);
	net_queue(c, buf_span(&bytes));
	buf_free(&bytes);
	client_touch(c);
	return correlation;
}

bool deputy_may_detach(const struct hlk *c) { return c->session.features & FEATURE_DETACHED; }

void deputy_announce(struct hlk *c, uint64_t feature) { c->deputy_features |= feature; }
bool deputy_may_ask_for_tasks(const struct hlk *c) { return c->session.features & FEATURE_POLLS; }

uint32_t deputy_ask_for_tasks(struct hlk *c, uint32_t entry, deputy_reply_fn *reply, void *ctx)
{
	const uint32_t correlation = client_correlation(c);
	c->guest = (struct guest){ .reply = reply, .ctx = ctx };
	if (!net_ready(c))
		return correlation;

	struct buf bytes = { 0 };
	entries_flush(c);
	msg_encode_credit(&bytes, &(struct msg_credit){ .items = &(struct credit_item){ entry, 0 }, .count = 1 });
	frame_set_correlation(&bytes, 0, correlation);
	net_queue(c, buf_span(&bytes));
	buf_free(&bytes);
	client_touch(c);
	return correlation;
}

bool deputy_tasks_are_coming(struct hlk *c, uint32_t entry)
{
	const struct entry *e = worker_entry(c, entry);
	return e && e->credit->coming > 0;
}

void *deputy_ask_ctx(const struct hlk *c) { return c->guest.ctx; }
