/* clientlib/client/results.c: who waits for which task. In the flow: RESULTS -> RESULTS -> callback.
 *
 * 1. A result goes to those who await its task by id, else, if this client submitted it with want_result and has not had it
 *    yet, to the hlk_on_result callback; else it is a repeat and is dropped.
 * 2. After every reconnect all that is outstanding is asked for again; a repeat that this causes falls under 1.
 * 3. An await is unlinked before its callback runs.
 * 4. Every await is answered: by its result, by its deadline, by the refusal of the frame that asked, or when the client closes. */
#include "client.h"
#include "warning.h"

enum { ASK_MAX = 4096 }; /* ids in one AWAIT */

static void list_add(struct u64_list *list, uint64_t value)
{
	list->at = array_room(list->at, &list->cap, list->count, sizeof *list->at);
	list->at[list->count++] = value;
}

/* So that an ERROR that answers the frame finds those who wait. */
static void asked(struct results *r, const struct u64s *tasks, uint32_t correlation)
{
	for (uint32_t i = 0; i < tasks->count; i++) {
		struct map64_slot *expected = map64_find(&r->expected, tasks->at[i]);
		for (struct await *a = ids_get(&r->awaits, tasks->at[i]); a; a = a->next)
			a->correlation = correlation;
		if (expected)
			expected->value = correlation;
	}
}

/* The next run of tasks that are alike, watched or not; *msg says which, and from which yield on. */
static uint32_t fill_list(const struct results *r, const struct u64_list *list, uint32_t from, struct msg *msg, uint32_t *yields)
{
	uint32_t count = 0;
	for (; from + count < list->count && count < ASK_MAX; count++) {
		const struct map64_slot *watch = map64_find(&r->watched, list->at[from + count]);
		bool watched = msg->kind == FRAME_AWAIT && watch;
		if (count > 0 && watched != msg->tasks.want_updates)
			break;
		msg->tasks.want_updates = watched;
		yields[count] = watched ? (uint32_t)watch->value : 0;
	}
	msg->tasks.tasks = (struct u64s){ list->at + from, count };
	msg->tasks.from_yield = (struct u32s){ yields, msg->tasks.want_updates ? count : 0 };
	return count;
}

static void send_list(struct hlk *c, enum frame_kind kind, struct u64_list *list)
{
	uint32_t yields[ASK_MAX], count;
	for (uint32_t from = 0; from < list->count; from += count) {
		uint32_t correlation = client_correlation(c);
		struct msg msg = { .kind = kind };
		count = fill_list(&c->results, list, from, &msg, yields);
		if (kind == FRAME_AWAIT)
			asked(&c->results, &msg.tasks.tasks, correlation);
		session_send(c, &msg, correlation);
	}
	list->count = 0;
}

static bool is_wanted(const struct results *r, uint64_t task)
{
	return ids_get(&r->awaits, task) || map64_find(&r->expected, task);
}

/* What was given up before it was asked for. */
static void drop_unwanted(struct results *r)
{
	uint32_t kept = 0;
	for (uint32_t i = 0; i < r->ask.count; i++)
		if (is_wanted(r, r->ask.at[i]))
			r->ask.at[kept++] = r->ask.at[i];
	r->ask.count = kept;
}

void results_flush(struct hlk *c)
{
	if (!net_ready(c))
		return;
	if (c->results.forget.count > 0)
		drop_unwanted(&c->results);
	if (c->results.forget.count > 0)
		send_list(c, FRAME_FORGET, &c->results.forget); /* first: a callback may have asked again for what it gave up */
	if (c->results.ask.count > 0)
		send_list(c, FRAME_AWAIT, &c->results.ask);
}

void results_up(struct hlk *c)
{
	struct results *r = &c->results;
	const struct map64 *const maps[] = { &r->awaits, &r->expected };
	r->ask.count = r->forget.count = 0;
	for (size_t m = 0; m < COUNT_OF(maps); m++)
		for (uint32_t i = 0; i < maps[m]->cap; i++)
			if (maps[m]->slots[i].key)
				list_add(&r->ask, maps[m]->slots[i].key);
}

void results_expect(struct hlk *c, uint64_t task, bool ask, bool updates)
{
	if (updates && !map64_find(&c->results.watched, task))
		map64_add(&c->results.watched, task, 0, NULL);
	if (!map64_find(&c->results.expected, task))
		map64_add(&c->results.expected, task, 0, NULL);
	if (ask) /* accepted before, perhaps from another session: make sure that it comes here */
		list_add(&c->results.ask, task);
}

static void tell(struct hlk *c, struct await *chain, const struct hlk_result *result)
{
	struct await *outer = c->results.telling;
	while (chain) {
		struct await *a = chain;
		c->results.telling = chain = a->next;
		hlk_result_fn *fn = a->fn;
		void *ctx = a->ctx;
		const bool direct = a->direct;
		alarm_set(&c->results.deadlines, &a->deadline, INT64_MAX);
		free(a);
		bool opened = !direct && callback_enter(c);
		if (fn)
			fn(c, result, ctx);
		callback_leave(c, opened);
	}
	c->results.telling = outer;
}

/* Oldest await first. */
static struct await *reversed(struct await *chain)
{
	struct await *out = NULL;
	while (chain) {
		struct await *next = chain->next;
		chain->next = out;
		out = chain;
		chain = next;
	}
	return out;
}

static void unwatch(struct results *r, uint64_t task)
{
	struct map64_slot *watch = map64_find(&r->watched, task);
	if (watch)
		map64_remove(&r->watched, watch);
}

/* Takes the awaits of a task. Returns those of waiting handlers, and gives the rest in `others`, newest first. */
static struct await *take_direct(struct results *r, uint64_t task, struct await **others)
{
	struct await *direct = NULL;
	*others = NULL;
	for (struct await *a = reversed(ids_take(&r->awaits, task)), *next; a; a = next) {
		struct await **list = a->direct ? &direct : others;
		next = a->next;
		a->next = *list;
		a->prev = NULL;
		if (*list)
			(*list)->prev = a;
		*list = a;
	}
	return direct;
}

/* See waits.h. The other awaits of the task stay. */
static void give_early(struct hlk *c, const struct hlk_result *result)
{
	struct results *r = &c->results;
	struct await *others, *direct = take_direct(r, result->task, &others);
	if (others)
		ids_put(&r->awaits, result->task, others);
	if (others || !direct || map64_find(&r->watched, result->task)) {
		c->handlers.left_for_later = true;
	} else {
		(void)ids_take(&r->expected, result->task);
		(void)ids_take(&r->shaped, result->task);
	}
	tell(c, direct, result);
}

void results_give(struct hlk *c, const struct hlk_result *result)
{
	struct results *r = &c->results;
	if (c->handlers.early) {
		give_early(c, result);
		return;
	}

	unwatch(r, result->task);
	struct await *others, *direct = take_direct(r, result->task, &others);
	struct map64_slot *expected = map64_find(&r->expected, result->task);
	if (expected)
		map64_remove(&r->expected, expected);
	if (direct || others) {
		tell(c, direct, result); /* first: the others release the lock, and a handler could then free its await */
		tell(c, reversed(others), result);
	} else if ((expected || r->blind) && r->fn) {
		hlk_result_fn *fn = r->fn;
		void *ctx = r->ctx;
		bool opened = callback_enter(c);
		fn(c, result, ctx);
		callback_leave(c, opened);
	}
}

/* Will a callback get its payload? A shape downloads its own. */
static bool has_reader(const struct results *r, uint64_t task)
{
	const bool reaches_callback = ids_get(&r->awaits, task) || (r->fn && (r->blind || map64_find(&r->expected, task)));
	return reaches_callback && !map64_find(&r->shaped, task);
}

/* Is the task awaited, and only with deadlines that have passed? */
static bool is_overdue(const struct hlk *c, uint64_t task)
{
	const struct await *first = ids_get(&c->results.awaits, task), *a = first;
	while (a && a->deadline.place && a->deadline.at_ms <= c->now_ms)
		a = a->next;
	return first && !a;
}

void results_frame(struct hlk *c, const struct msg_results *m, struct span payload)
{
	struct results *r = &c->results;
	size_t at = 0;
	for (uint32_t i = 0, first = arrival_first(c); i < m->count; at += m->items[i++].size) {
		const struct result_item *item = &m->items[i];
		if (i < first)
			continue;

		const struct map64_slot *watch = map64_find(&r->watched, item->task);
		if (watch && watch->value < item->yields && !c->handlers.early) {
			list_add(&r->ask, item->task); /* the cut swallowed some: they come again, and then this result */
			client_touch(c);
			continue;
		}

		bool unseen = item->code == ERR_PERMISSION && item->state == TASK_UNKNOWN && item->size == 0;
		struct span data = unseen ? span_str("the task exists, but you need the permission \"see\" for its state and result")
					  : span_sub(payload, at, item->size);
		struct arrival arrival = { .kind = i < m->kind_count ? m->kinds[i] : HLK_INLINE, .data = data.data, .size = data.len };
		const bool stays_descriptor = arrival.kind == HLK_BLOB && !has_reader(r, item->task);
		if (!stays_descriptor && !arrival_open(c, i, arrival.kind, data, &arrival))
			return;
		if (arrival.stalled && is_overdue(c, item->task))
			arrival_time_out(c, &arrival);

		const struct cause cause = item->code == ERR_OK ? no_cause() : item_cause_find(&m->causes, i);
		const struct hlk_result result = {
			.task = item->task, .state = task_state_name(state_within(TASK_STATES, item->state, item->code)),
			.code = arrival.code ? arrival.code : item->code, .app_code = item->app_code, .failed = item->failed,
			.kind = arrival.kind, .data = arrival.data, .size = arrival.size, .gone = i < m->gone_count && m->gone[i],
			.reason = decoded_text(cause.reason), .subject = decoded_text(cause.subject),
		};
		r->undownloaded = arrival.code ? item->task : 0;
		if (r->shaped.count == 0 || c->handlers.early || !shape_result(c, &result))
			results_give(c, &result);
		r->undownloaded = 0;
		arrival_close(c, &arrival);
	}
}

/* ---- updates ---- */

static void one_update(struct hlk *c, const struct update_item *item, const struct arrival *arrival)
{
	struct results *r = &c->results;
	const struct hlk_update update = {
		.task = item->task, .kind = (enum hlk_update_kind)item->kind, .number = item->number,
		.progress = item->kind == UPDATE_PROGRESS ? item->number / 1e6 : 0,
		.level = item->kind == UPDATE_LOG ? item->level : 0,
		.state = item->kind == UPDATE_STATE ? phase_name(item->level) : "", .code = arrival->code ? arrival->code : item->code,
		.item_kind = arrival->kind, .data = arrival->data, .size = arrival->size,
	};
	hlk_update_fn *fn = r->update;
	void *ctx = r->update_ctx;
	bool opened = callback_enter(c);
	if (fn)
		fn(c, &update, ctx);
	callback_leave(c, opened);
}

/* Of yields only the one that comes next is told. One further on means that some were lost on the way: they are asked for. */
void results_updates(struct hlk *c, const struct msg_updates *m, struct span payload)
{
	struct results *r = &c->results;
	size_t at = 0;
	uint64_t asked_for = 0;
	for (uint32_t i = 0, first = arrival_first(c); i < m->count; i++) {
		const struct update_item *item = &m->items[i];
		struct span data = span_sub(payload, at, item->size);
		at += item->size;
		if (i < first)
			continue;
		if (item->kind == UPDATE_NONE || item->kind > UPDATE_LAST)
			continue; /* of a later version */
		struct map64_slot *watch = map64_find(&r->watched, item->task);
		if (!watch && item->kind == UPDATE_YIELD)
			continue;
		if (item->kind == UPDATE_YIELD && item->number != watch->value) {
			if (item->number > watch->value && asked_for != item->task) {
				asked_for = item->task;
				list_add(&r->ask, item->task);
				client_touch(c);
			}
			continue;
		}
		struct arrival arrival = { .kind = HLK_INLINE };
		if (r->update && !arrival_open(c, i, item->payload, data, &arrival))
			return;
		if (item->kind == UPDATE_YIELD)
			watch->value++;
		one_update(c, item, &arrival);
		arrival_close(c, &arrival);
	}
}

void hlk_on_update(struct hlk *c, hlk_update_fn *fn, void *ctx)
{
	c->results.update = fn;
	c->results.update_ctx = ctx;
}

int hlk_await_updates(struct hlk *c, uint64_t task, uint32_t from_yield, int timeout_ms, hlk_result_fn *fn, void *ctx)
{
	struct results *r = &c->results;
	int code = hlk_await(c, task, timeout_ms, fn, ctx);
	if (code != HLK_OK)
		return code;
	if (map64_find(&r->watched, task))
		return HLK_OK; /* they come already, from where they are */
	map64_add(&r->watched, task, from_yield, NULL);
	list_add(&r->ask, task);
	return HLK_OK;
}

static void collect_asked(const struct map64 *map, bool awaits, uint32_t correlation, struct u64_list *out)
{
	for (uint32_t i = 0; i < map->cap; i++) {
		const struct map64_slot *slot = &map->slots[i];
		const struct await *a = awaits && slot->key ? (const struct await *)(uintptr_t)slot->value : NULL;
		if (slot->key && (a ? a->correlation : slot->value) == correlation)
			list_add(out, slot->key);
	}
}

/* Nothing more comes for these tasks. The broker may have taken a part of them: it is told to forget them. */
bool results_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text)
{
	struct results *r = &c->results;
	struct u64_list tasks = { NULL, 0, 0 };
	struct kept_cause kept;
	cause_keep(&kept, cause);
	collect_asked(&r->awaits, true, correlation, &tasks);
	collect_asked(&r->expected, false, correlation, &tasks);
	for (uint32_t i = 0; i < tasks.count; i++) {
		const struct hlk_result result = { .task = tasks.at[i], .state = "unknown", .code = code,
						   .data = text.data, .size = text.len, .reason = kept.reason, .subject = kept.subject };
		list_add(&r->forget, result.task);
		if (is_wanted(r, result.task))
			results_give(c, &result);
	}
	free(tasks.at);
	return tasks.count > 0;
}

void hlk_on_result(struct hlk *c, hlk_result_fn *fn, void *ctx)
{
	c->results.fn = fn;
	c->results.ctx = ctx;
}

int hlk_await(struct hlk *c, uint64_t task, int timeout_ms, hlk_result_fn *fn, void *ctx)
{
	struct results *r = &c->results;
	if (task == 0 || !fn)
		return error_set(c, HLK_INVALID_INPUT, "hlk_await needs a task and a callback");
	if (c->closing)
		return error_set(c, HLK_CLOSED, "the client is closing");
	struct await *a = malloc(sizeof *a);
	ENSURE(a != NULL);
	*a = (struct await){ .next = ids_get(&r->awaits, task), .task = task, .fn = fn, .ctx = ctx };
	if (a->next)
		a->next->prev = a;
	if (!a->next || c->worker.live) /* a handler that waits for a duplicate lends its place only after an AWAIT of its own */
		list_add(&r->ask, task);
	a->correlation = a->next ? a->next->correlation : 0;
	ids_put(&r->awaits, task, a);
	alarm_set(&r->deadlines, &a->deadline, client_deadline(c, timeout_ms));
	client_touch(c);
	return HLK_OK;
}

static void forget_unwanted(struct results *r, uint64_t task)
{
	if (is_wanted(r, task))
		return;
	list_add(&r->forget, task);
	unwatch(r, task);
}

void results_decline(struct hlk *c, uint64_t task)
{
	forget_unwanted(&c->results, task);
	client_touch(c);
}

static void await_unlink(struct results *r, struct await *a)
{
	if (a->next)
		a->next->prev = a->prev;
	if (a->prev)
		a->prev->next = a->next;
	else if (a->next)
		ids_put(&r->awaits, a->task, a->next);
	else
		(void)ids_take(&r->awaits, a->task);
	a->next = NULL;
	forget_unwanted(r, a->task);
}

int hlk_await_cancel(struct hlk *c, uint64_t task, void *ctx)
{
	struct results *r = &c->results;
	bool found = task && !ctx && map64_find(&r->expected, task);
	if (found) {
		(void)ids_take(&r->expected, task);
		forget_unwanted(r, task);
		if (!is_wanted(r, task))
			(void)ids_take(&r->shaped, task);
		client_touch(c);
	}
	for (struct await *a = r->telling; a; a = a->next) {
		if (a->task == task && a->ctx == ctx && a->fn) {
			a->fn = NULL;
			found = true;
		}
	}
	for (struct await *a = task ? ids_get(&r->awaits, task) : NULL, *next; a; a = next) {
		next = a->next;
		if (a->ctx != ctx)
			continue;
		await_unlink(r, a);
		alarm_set(&r->deadlines, &a->deadline, INT64_MAX);
		free(a);
		client_touch(c);
		found = true;
	}
	return found ? HLK_OK : error_set(c, HLK_NOT_FOUND, "task %llu is not awaited with this context", (unsigned long long)task);
}

static void time_out(struct hlk *c, struct await *a)
{
	const struct hlk_result result = { .task = a->task, .state = "unknown", .code = HLK_TIMEOUT, .data = "", .reason = "", .subject = "" };
	await_unlink(&c->results, a);
	client_touch(c);
	tell(c, a, &result);
}

void results_timers(struct hlk *c, int64_t now_ms)
{
	for (struct alarm *due; (due = alarms_take(&c->results.deadlines, now_ms));)
		time_out(c, CONTAINER_OF(due, struct await, deadline));
}

static void end_all(struct hlk *c, const struct map64 *map, int code, const char *text)
{
	struct u64_list tasks = { NULL, 0, 0 };
	for (uint32_t i = 0; i < map->cap; i++)
		if (map->slots[i].key)
			list_add(&tasks, map->slots[i].key);
	for (uint32_t i = 0; i < tasks.count; i++)
		results_give(c, &(struct hlk_result){ .task = tasks.at[i], .state = "unknown", .code = code, .data = text,
						      .size = strlen(text), .reason = "", .subject = "" });
	free(tasks.at);
}

void results_moved(struct hlk *c, const char *why)
{
	end_all(c, &c->results.awaits, HLK_FOREIGN, why);
	end_all(c, &c->results.expected, HLK_FOREIGN, why);
	map64_free(&c->results.shaped, NULL);
}

void results_close(struct hlk *c, bool tell_all)
{
	struct results *r = &c->results;
	end_all(c, &r->awaits, HLK_CLOSED, "");
	if (tell_all)
		return;
	map64_free(&r->awaits, NULL);
	map64_free(&r->expected, NULL);
	map64_free(&r->watched, NULL);
	map64_free(&r->shaped, NULL);
	free(r->deadlines.at);
	free(r->ask.at);
	free(r->forget.at);
}

/* ---- the blocking form ---- */

struct waited { bool done, undownloaded; struct lent *lent; struct hlk_result result; };

static void waited_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	struct waited *w = ctx;
	struct buf *kept = &w->lent->bytes;
	w->done = true;
	w->undownloaded = result->code != HLK_OK && c->results.undownloaded == result->task;
	w->result = *result;
	kept->len = 0;
	buf_append(kept, result->data, result->size);
	buf_append(kept, "", 1); /* so that text can be printed */
	w->result.data = kept->data;
	arrival_lend(c, w->lent, result->data);

	const struct kept_cause *cause = cause_hold(&w->lent->cause, cause_named(result->reason, result->subject));
	w->result.reason = cause->reason;
	w->result.subject = cause->subject;
}

/* Under a handler no timer ends an await, and no frame is held for a blob. */
static int result_wait_in_handler(struct hlk *c, uint64_t task, struct waited *w)
{
	struct await *own = ids_get(&c->results.awaits, task); /* the newest is first */
	const int64_t deadline_ms = own->deadline.place ? own->deadline.at_ms : INT64_MAX;
	int code = HLK_OK;
	own->direct = true;
	c->handlers.waits++;
	for (bool has_looked = false; !w->done && code == HLK_OK; has_looked = true) {
		code = wait_check_task(c, task);
		if (code == HLK_OK && has_looked && client_now(c) >= deadline_ms)
			time_out(c, own);
		else if (code == HLK_OK)
			code = client_wait(c, INT64_MAX);
	}
	c->handlers.waits--;

	if (w->done && w->result.code == HLK_OK) {
		w->result.code = arrival_download_wait(c, &w->result.kind, w->lent, &w->result.size, deadline_ms);
		w->result.data = w->lent->bytes.data;
		w->undownloaded = w->result.code != HLK_OK;
	}
	return code;
}

/* A program that reads only `data` would take the missing result for an empty one. */
static void warn_of_gone(struct hlk *c, const struct hlk_result *result)
{
	struct results *r = &c->results;
	if (!result->gone || result->code != HLK_OK || !r->submitted_unkept || r->warned_of_gone)
		return;

	r->warned_of_gone = true;
	client_warnf(c, "task %llu was done before the wait began, and the broker has not kept its result; "
		     "set hlk_submit_options.retention_ms", (unsigned long long)result->task);
}

static int await_wait(struct hlk *c, uint64_t task, bool updates, uint32_t from, int timeout_ms, struct hlk_result *result)
{
	struct waited w = { .lent = lent_of(c, LENT_RESULT) };
	const bool in_handler = loop_in_callback(c->loop);
	int code = updates ? client_may_block(c) : client_may_wait(c); /* the callback of updates waits for handlers */
	if (code == HLK_OK)
		code = updates ? hlk_await_updates(c, task, from, timeout_ms, waited_result, &w)
			       : hlk_await(c, task, timeout_ms, waited_result, &w);
	if (code != HLK_OK)
		return code;
	(void)client_now(c);
	if (!c->link.probe.was_sending)
		probe_expect(c);
	if (in_handler)
		code = result_wait_in_handler(c, task, &w);
	while (!w.done && code == HLK_OK)
		code = client_wait(c, INT64_MAX); /* the await has the deadline */
	if (!w.done) {
		(void)hlk_await_cancel(c, task, &w);
		*result = (struct hlk_result){ .task = task, .state = "unknown", .code = code, .data = "", .reason = "", .subject = "" };
		return code;
	}
	*result = w.result;
	if (!updates)
		warn_of_gone(c, result);
	if (w.undownloaded)
		return error_set(c, w.result.code, "the result of task %llu: %.400s", (unsigned long long)task, (const char *)w.result.data);
	if (w.result.code == HLK_NOT_FOUND)
		return error_set(c, HLK_NOT_FOUND, "task %llu not found: it never existed, is no longer stored, or was lost in a restore",
				 (unsigned long long)task);
	if (w.result.code == HLK_TIMEOUT && strcmp(w.result.state, "unknown") == 0 && in_handler && net_ready(c))
		return error_set(c, HLK_TIMEOUT, "task %llu has not finished yet; a handler that waits keeps its thread and its credit, so "
				 "the task may need another worker", (unsigned long long)task);
	if (w.result.code == HLK_TIMEOUT && strcmp(w.result.state, "unknown") == 0)
		return error_set(c, HLK_TIMEOUT, "task %llu has not finished yet%s%s", (unsigned long long)task,
				 net_ready(c) ? "" : "; ", net_ready(c) ? "" : c->session.last_text);
	if (strcmp(w.result.state, "unknown") != 0)
		return HLK_OK;

	(void)error_set(c, w.result.code, "cannot wait for task %llu: %.400s", (unsigned long long)task, (const char *)w.result.data);
	return error_because(c, cause_named(w.result.reason, w.result.subject));
}

int hlk_await_wait(struct hlk *c, uint64_t task, int timeout_ms, struct hlk_result *result)
{
	return await_wait(c, task, false, 0, timeout_ms, result);
}

int hlk_await_updates_wait(struct hlk *c, uint64_t task, uint32_t from_yield, int timeout_ms, struct hlk_result *result)
{
	return await_wait(c, task, true, from_yield, timeout_ms, result);
}
