/* clientlib/client/bridge_task.c: tasks that cross a bridge. In the flow: DELIVER above -> ERRAND -> SUBMIT below -> UPDATES, RESULTS ->
 * REPORT above.
 *
 * 1. The lease above is held until the task has ended below. The bridge stores nothing.
 * 2. A task has one errand, however often it is delivered.
 * 3. A lost lease cancels nothing: the task may come again. Its end above does.
 * 4. Where too much waits to go up we stop listening, and ask again from the next yield. */
#include "bridge_task.h"

enum { TICK_MS = 500, BEAT_MS = 50, WORD_BYTES = 1 << 20, TELL_MS = 10000 };

void errand_poke(struct errand *e)
{
	if (!e->due.in)
		chain_append(&e->bridge->errands.due, &e->due);
}

void word_drop(struct errand *e, struct word *w)
{
	chain_leave(&w->node);
	e->word_bytes -= sizeof *w + w->is.size;
	free(w);
}

static void forget(struct hlk *c, uint64_t task)
{
	if (!task || !map64_find(&c->results.expected, task))
		return;
	(void)ids_take(&c->results.expected, task);
	(void)ids_take(&c->results.watched, task);
	if (net_ready(c))
		session_send(c, &(struct msg){ .kind = FRAME_FORGET, .tasks = { .tasks = { &task, 1 } } }, 0);
}

static void unwatch(struct errand *e)
{
	forget(e->bridge->from, e->below);
	e->watching = false;
}

void errand_watch(struct errand *e)
{
	struct hlk *c = e->bridge->from;
	results_expect(c, e->below, !map64_find(&c->results.expected, e->below), true);
	map64_find(&c->results.watched, e->below)->value = e->next_yield;
	e->watching = true;
}

void errand_rewind(struct errand *e)
{
	unwatch(e);
	ferry_end(&e->ferry);
	for (struct chain_node *n = e->words.first, *next; n; n = next) {
		next = n->next;
		word_drop(e, CONTAINER_OF(n, struct word, node));
	}
	e->ended = false;
	if (e->task)
		e->next_yield = e->task->next_yield;
}

void errand_free(struct errand *e)
{
	struct errands *all = &e->bridge->errands;
	e->task = NULL;
	errand_rewind(e);
	errand_abandon(e);
	forget(e->bridge->to, e->above);
	(void)ids_take(&all->above, e->above);
	if (e->below)
		(void)ids_take(&all->below, e->below);
	chain_leave(&e->all);
	chain_leave(&e->due);
	chain_leave(&e->asking);
	free(e);
}

void errand_fail(struct errand *e, int class_code, const char *what, const char *why)
{
	char text[LIMIT_TEXT_BYTES];
	(void)snprintf(text, sizeof text, "bridge: %s%s%s", what, *why ? ": " : "", why);
	if (e->below && !e->ended)
		errand_ask(e, e->bridge->from, VERB_TASK_CANCEL);
	(void)hlk_fail(e->task, class_code, 0, text, -1);
	errand_free(e);
}

void errand_rest(struct errand *e, int code, const char *why)
{
	struct hlk_bridge *b = e->bridge;
	e->resting = true;
	if (code == HLK_AGAIN || b->to->now_ms < b->errands.tell_ms)
		return;
	b->errands.tell_ms = b->to->now_ms + TELL_MS;
	bridge_tell(b, &(struct hlk_bridge_note){ .kind = HLK_BRIDGE_REFUSED, .code = code, .text = why,
						  .service = e->task ? e->task->info.type : "" });
}

/* ---- from above ---- */

static bool is_sent(const struct errand *e)
{
	return e->below || e->submitting;
}

/* A task whose runs must be counted uses an attempt once it has been sent, because it goes on below. `why` is then its error. */
static void give_back(struct errand *e, const char *why)
{
	if (!is_sent(e))
		start_withdraw(e->task);
	(void)(e->task->start_answer == START_ANSWERED ? hlk_fail(e->task, HLK_TRANSIENT, 0, why, -1) : hlk_release(e->task, -1));
}

static void let_go(struct errand *e)
{
	give_back(e, "bridge: the worker's broker is unreachable; the task may have run");
	chain_leave(&e->asking);
	e->task = NULL;
	errand_rewind(e);
	results_expect(e->bridge->to, e->above, true, false);
}

void errand_begin(struct hlk *to, struct hlk_task *task, void *bridge)
{
	struct hlk_bridge *b = bridge;
	struct errand *e = ids_get(&b->errands.above, task->info.id);
	if (!e) {
		e = calloc(1, sizeof *e);
		ENSURE(e != NULL);
		*e = (struct errand){ .bridge = b, .above = task->info.id };
		ids_put(&b->errands.above, e->above, e);
		chain_append(&b->errands.all, &e->all);
	}
	if (e->task)
		let_go(e);
	forget(to, e->above);
	e->task = task;
	e->since_ms = to->now_ms;
	e->own = e->cancelled = e->begun = false;
	e->look = e->below != 0;
	e->order = 0;
	hlk_task_set_ctx(task, e);
	(void)hlk_yield_on(task);
	errand_rewind(e);
	errand_poke(e);
	b->counts.tasks_total++;
}

/* The broker below watches the worker's silence. */
static void beat(struct errand *e)
{
	if (!e->task || e->bridge->to->now_ms < e->beat_ms)
		return;
	e->beat_ms = e->bridge->to->now_ms + BEAT_MS;
	(void)hlk_extend(e->task, 0);
}

void errand_signal(struct hlk *to, struct hlk_task *task, const char *signal, void *bridge)
{
	static const struct { const char *name; uint16_t verb; bool ends; } orders[] = {
		{ "cancel", VERB_TASK_CANCEL, true }, { "interrupt", VERB_TASK_INTERRUPT, true }, { "pause", VERB_TASK_PAUSE, false },
		{ "resume", VERB_TASK_RESUME, false }, { "step", VERB_TASK_STEP, false },
	};
	struct errand *e = hlk_task_ctx(task);
	(void)to;
	(void)bridge;
	if (strcmp(signal, "deadline-soon") == 0)
		beat(e);
	for (size_t i = 0; i < COUNT_OF(orders); i++) {
		if (strcmp(signal, orders[i].name) == 0 && (orders[i].ends || !e->cancelled)) {
			e->order = orders[i].verb;
			e->cancelled = orders[i].ends;
		}
	}
	errand_poke(e);
}

static void ended_above(struct hlk *to, const struct hlk_result *r, void *errands)
{
	struct errand *e = ids_get(&((struct errands *)errands)->above, r->task);
	(void)to;
	if (!e || strcmp(r->state, "unknown") == 0)
		return;
	e->order = VERB_TASK_CANCEL;
	e->cancelled = true;
	errand_poke(e);
}

/* ---- from below ---- */

static void heard(struct hlk *from, const struct hlk_update *u, void *errands)
{
	struct errand *e = ids_get(&((struct errands *)errands)->below, u->task);
	(void)from;
	if (!e || !e->watching || e->ended)
		return;
	e->ended = !u->kind;
	e->next_yield += u->kind == HLK_YIELD;
	errand_poke(e);
	if (!e->task)
		return;
	struct word *w = calloc(1, sizeof *w + u->size + 1);
	ENSURE(w != NULL);
	w->is = *u;
	if (u->size > 0)
		memcpy(w->data, u->data, u->size);
	chain_append(&e->words, &w->node);
	e->word_bytes += sizeof *w + u->size;
}

static void ended_below(struct hlk *from, const struct hlk_result *r, void *errands)
{
	bool gone = r->gone && r->code == HLK_OK;
	/* NOLINTNEXTLINE(bugprone-invalid-enum-default-initialization): an update without a kind stands for the end */
	heard(from, &(struct hlk_update){ .task = r->task, .state = gone ? "unknown" : r->state, .code = gone ? HLK_NOT_FOUND : r->code,
					  .number = r->app_code, .data = r->data, .size = r->size, .item_kind = r->kind }, errands);
}

/* ---- steps ---- */

/* True while the broker above has not acknowledged a Start that it must know of. Gives back a task that may no longer start. */
static bool waits_for_start(struct errand *e)
{
	struct hlk_task *task = e->task;
	if (!task || !task->delivery->start.awaited || e->cancelled)
		return false;
	if (!task->started && (e->resting || !net_ready(e->bridge->from)))
		return true;
	if (start_ask(task)) {
		if (!e->asking.in) {
			chain_append(&e->bridge->errands.asking, &e->asking);
			errand_hold_limit(e);
		}
		return true;
	}
	if (start_is_barred(task))
		let_go(e);
	return false;
}

static void step(struct errand *e)
{
	struct hlk_bridge *b = e->bridge;
	if (e->task && e->task->lost)
		let_go(e);
	if (waits_for_start(e))
		return;
	if (e->submitting)
		return;
	if (e->task ? e->cancelled && !e->below : e->ended || !e->below) {
		if (e->task)
			(void)hlk_confirm_cancel(e->task);
		errand_free(e);
		return;
	}
	if (!e->below) {
		if (!e->resting && net_ready(b->from))
			errand_submit(e);
		return;
	}
	bool order = e->order && !e->ended && (e->cancelled || e->recalled || (e->task && e->begun));
	if (!e->resting && !e->watching && !e->ended && !e->words.first)
		errand_watch(e);
	if (!e->resting && !e->asked && (order || e->look))
		errand_ask(e, b->from, order ? e->order : VERB_TASK_SHOW);
	uint64_t above = e->above;
	errand_pass_up(e);
	if (ids_get(&b->errands.above, above) && e->word_bytes > WORD_BYTES)
		unwatch(e);
}

static void tick(struct errand *e)
{
	struct hlk_bridge *b = e->bridge;
	int64_t long_ago = b->to->now_ms - b->errands.patience_ms;
	bool sent = is_sent(e), late = e->since_ms <= long_ago || b->errands.draining;
	if (e->task && !e->ended && !(sent && e->task->info.never_again)) {
		if (b->errands.reached_ms <= long_ago || (late && !sent && e->resting))
			let_go(e);
		else if (late && e->below)
			e->look = true;
	}
	e->resting = false;
	beat(e);
	errand_hold_limit(e);
	errand_poke(e);
}

void errands_step(struct hlk_bridge *b)
{
	struct errands *all = &b->errands;
	uint32_t cuts = b->from->holder.connection + b->to->holder.connection;
	bool cut = cuts != all->cuts, due = b->to->now_ms >= b->to->guest.due_ms;
	if (all->type_count == 0)
		return;
	all->cuts = cuts;
	if (net_ready(b->from))
		all->reached_ms = b->to->now_ms;
	for (struct chain_node *n = all->all.first; n && (cut || due); n = n->next)
		(cut ? errand_cut : tick)(CONTAINER_OF(n, struct errand, all));
	while (all->asking.first) { /* the answers come in order */
		struct errand *e = CONTAINER_OF(all->asking.first, struct errand, asking);
		if (e->task->start_answer == START_ASKED)
			break;
		chain_leave(&e->asking);
		errand_poke(e);
	}
	while (all->due.first) {
		struct errand *e = CONTAINER_OF(all->due.first, struct errand, due);
		chain_leave(&e->due);
		ENSURE(all->due.first != &e->due);
		step(e);
	}
	if (due)
		b->to->guest.due_ms = all->all.first ? b->to->now_ms + TICK_MS : 0;
}

uint32_t errands_held(const struct hlk_bridge *b)
{
	uint32_t count = 0;
	for (struct chain_node *n = b->errands.all.first; n; n = n->next)
		count += CONTAINER_OF(n, struct errand, all)->task != NULL;
	return count;
}

static void listen_to(struct hlk_bridge *b, bool on)
{
	if (b->errands.type_count == 0)
		return;
	hlk_on_result(b->to, on ? ended_above : NULL, &b->errands);
	hlk_on_result(b->from, on ? ended_below : NULL, &b->errands);
	hlk_on_update(b->from, on ? heard : NULL, &b->errands);
	b->from->guest = b->to->guest = (struct guest){ .reply = on ? errands_reply : NULL, .ctx = b };
}

void errands_begin(struct hlk_bridge *b)
{
	listen_to(b, true);
}

void errands_end(struct hlk_bridge *b)
{
	for (struct chain_node *n = b->errands.all.first, *next; n; n = next) {
		struct errand *e = CONTAINER_OF(n, struct errand, all);
		next = n->next;
		if (e->task && e->task->info.never_again && is_sent(e))
			(void)hlk_fail(e->task, HLK_PERMANENT, 0, "bridge: stopped; the task may have run", -1);
		else if (e->task)
			give_back(e, "bridge: stopped; the task may have run");
		errand_free(e);
	}
	map64_free(&b->errands.above, NULL);
	map64_free(&b->errands.below, NULL);
	map64_free(&b->errands.questions, NULL);
	listen_to(b, false);
}
