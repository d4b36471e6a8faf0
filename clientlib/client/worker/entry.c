/* clientlib/client/worker/entry.c: what this session is responsible for, and its credit. In the flow: hlk_serve -> ENTRY -> SERVE, CREDIT.
 *
 * 1. `granted` is what the broker may still send, `held` what is in work; granted + held is kept at the limit by CREDIT frames, one per
 *    step for all entries.
 * 2. SERVE says the room of this moment and how many tasks have come, so the broker knows what is on its way.
 * 3. A refusal costs what is refused. That entry goes back to its description of before, or is left out; the set is said again.
 * 4. An entry that is gone is freed once no task or call names it. */
#include "clientlib/client/client.h"

#include "clientlib/client/warning.h"
#include "stopping.h"
#include "wire/base/predicate.h"

static struct entry *entry_find(struct worker *w, uint32_t id)
{
	uint32_t low = 0, high = w->entry_count;
	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		if (w->entries[middle]->id < id)
			low = middle + 1;
		else
			high = middle;
	}
	return low < w->entry_count && w->entries[low]->id == id ? w->entries[low] : NULL;
}

struct entry *worker_entry(struct hlk *c, uint32_t id)
{
	return entry_find(&c->worker, id);
}

uint32_t entry_room(const struct entry *e)
{
	uint64_t left = e->gone || e->halted || e->resting ? 0 : e->max - MIN_OF(e->max, e->taken);
	uint32_t used = e->credit->manual ? e->credit->coming : e->credit->held;
	return (uint32_t)MIN_OF((uint64_t)(e->credit->limit - MIN_OF(e->credit->limit, used)), left);
}

void entry_hold(struct hlk *c, struct entry *e, int more)
{
	e->held += (uint32_t)more;
	e->credit->held += (uint32_t)more;
	c->worker.credit_dirty = true;
}

static char *copy_name(const char *name)
{
	char *out = strdup(name);
	ENSURE(out != NULL);
	return out;
}

static char **copy_names(const char *const *names, size_t count)
{
	char **out = count ? calloc(count, sizeof *out) : NULL;
	ENSURE(count == 0 || out);
	for (size_t i = 0; i < count; i++)
		out[i] = copy_name(names[i]);
	return out;
}

static void free_names(char **names, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		free(names[i]);
	free(names);
}

/* What it takes of a SERVE, at most. */
static size_t bytes_of(const struct hlk_serve_options *o)
{
	size_t bytes = LIMIT_NAME_BYTES + 128 + span_str(o->params).len;
	for (size_t i = 0; i < o->vnet_count + o->hot_count; i++)
		bytes += 12 + strlen(i < o->vnet_count ? o->vnets[i] : o->hot[i - o->vnet_count]);
	return bytes;
}

static struct description *description_new(const struct hlk_serve_options *o)
{
	struct description *d = malloc(sizeof *d);
	ENSURE(d != NULL);
	*d = (struct description){ o->params ? copy_name(o->params) : NULL, copy_names(o->vnets, o->vnet_count), copy_names(o->hot, o->hot_count),
				   (uint32_t)o->vnet_count, (uint32_t)o->hot_count, o->capacity, o->cost, bytes_of(o) };
	return d;
}

static void description_free(struct description **d)
{
	if (!*d)
		return;
	free_names((*d)->vnets, (*d)->vnet_count);
	free_names((*d)->hot, (*d)->hot_count);
	free((*d)->params);
	free(*d);
	*d = NULL;
}

static void entry_free(struct entry *e)
{
	batcher_free(e->batcher);
	description_free(&e->is);
	description_free(&e->was);
	if (--e->credit->refs == 0)
		free(e->credit);
	free_names(e->call_types, e->call_type_count);
	free(e->reference_type);
	free(e->service);
	free(e->only_type);
	free(e);
}

void entries_sweep(struct hlk *c)
{
	struct worker *w = &c->worker;
	uint32_t kept = 0;
	if (!w->any_gone)
		return;
	w->any_gone = false;
	for (uint32_t i = 0; i < w->entry_count; i++) {
		struct entry *e = w->entries[i];
		if (e->gone && e->held == 0 && e->calls == 0 && e != w->running) {
			entry_free(e);
			continue;
		}
		w->any_gone = w->any_gone || e->gone;
		w->entries[kept++] = e;
	}
	w->entry_count = kept;
}

static void entry_end(struct worker *w, struct entry *e)
{
	w->serve_dirty = w->serve_dirty || !e->gone;
	w->any_gone = e->gone = true;
}

bool entries_remain(const struct hlk *c)
{
	for (uint32_t i = 0; i < c->worker.entry_count; i++)
		if (!c->worker.entries[i]->gone)
			return true;
	return false;
}

void entries_retire(struct hlk *c)
{
	for (uint32_t i = 0; i < c->worker.entry_count; i++)
		entry_end(&c->worker, c->worker.entries[i]);
}

/* ---- saying it ---- */

/* The names as spans, in what is left of the message's own room (serve_check has counted). */
static const struct span *spans_of(char *const *names, uint32_t count, struct span *texts, uint32_t *used)
{
	struct span *at = texts + *used;
	ENSURE(*used + count <= LIMIT_SERVE_TEXTS);
	for (uint32_t i = 0; i < count; i++)
		at[i] = span_str(names[i]);
	*used += count;
	return at;
}

static bool broker_answers(const struct hlk *c)
{
	return c->session.features & FEATURE_SERVED;
}

static void send_serve(struct hlk *c)
{
	struct worker *w = &c->worker;
	struct msg *msg = calloc(1, sizeof *msg);
	ENSURE(msg != NULL);
	msg->kind = FRAME_SERVE;
	uint32_t used = 0;
	size_t bytes = 0;
	w->serve_correlation = client_correlation(c);
	for (uint32_t i = 0; i < w->entry_count; i++) {
		struct entry *e = w->entries[i];
		const struct description *d = e->is;
		if (e->credit->pool && !e->gone && !broker_answers(c)) {
			w->serve_code = e->refused = HLK_UNSUPPORTED;
			(void)cause_hold(&w->serve_cause, no_cause());
			(void)snprintf(w->serve_text, sizeof w->serve_text, "this broker does not support credit pools");
		}
		if (e->only_type && !e->gone && broker_is_before_0_4(c)) {
			w->serve_code = e->refused = HLK_UNSUPPORTED;
			(void)cause_hold(&w->serve_cause, no_cause());
			(void)snprintf(w->serve_text, sizeof w->serve_text, "this broker cannot deliver only one type from a queue");
		}
		if (e->code_version > 0 && !e->gone && !(c->session.features & FEATURE_STEPS_4)) {
			w->serve_code = e->refused = HLK_UNSUPPORTED;
			(void)cause_hold(&w->serve_cause, no_cause());
			(void)snprintf(w->serve_text, sizeof w->serve_text, "a handler with a version needs a broker of version 0.7.0 or later");
		}
		uint32_t item = e->gone || e->refused ? 0 : ++msg->serve.count;
		e->stands = e->stands || (e->since && !broker_answers(c));
		e->since = e->since && e->item == item ? e->since : w->serve_correlation;
		e->item = item;
		bytes += item > 0 ? d->bytes : 0;
		if (item > 0)
			msg->serve.entries[item - 1] = (struct wire_entry){
				.id = e->id, .service = span_str(e->service), .by_queue = e->by_queue, .credit = entry_room(e),
				.params = span_str(d->params), .capacity = d->capacity, .cost = d->cost, .pool = e->credit->pool,
				.batch = batcher_size(e->batcher), .leaving = e->leaving, .stuck = e->stuck, .types = span_str(e->only_type),
				.awaits_start = e->awaits_start, .code_version = e->code_version, .tasks_only = !e->call,
				.next = e->received + 1, .vnets = spans_of(d->vnets, d->vnet_count, msg->serve.texts, &used),
				.vnet_count = d->vnet_count, .hot = spans_of(d->hot, d->hot_count, msg->serve.texts, &used), .hot_count = d->hot_count };
	}
	for (uint32_t i = w->entry_count; i-- > 0;) /* of a pool the first one counts */
		if (w->entries[i]->item > 0)
			w->entries[i]->credit->granted = entry_room(w->entries[i]);
	struct task_ref *held = NULL;
	msg->serve.partial = w->partial;
	if (w->held_due) {
		report_flush(c); /* what is collected is a report that we hold, too */
		held = worker_held(w, false, &msg->serve.held_count);
		msg->serve.held = held;
		msg->serve.has_held = msg->serve.held_count <= LIMIT_SERVE_HELD && bytes + msg->serve.held_count * sizeof *held <= LIMIT_META_BYTES;
		msg->serve.complete = !w->forgot;
		w->listed = msg->serve.has_held && !w->partial;
		if (!msg->serve.has_held)
			msg->serve.held_count = 0; /* leases that were lost on the way then end with this session */
	}
	session_send(c, msg, w->serve_correlation);
	free(held);
	free(msg);
	w->held_due = w->serve_dirty = false;
}

static void send_credit(struct hlk *c)
{
	struct worker *w = &c->worker;
	struct credit_item items[LIMIT_SESSION_ENTRIES] __attribute__((uninitialized));
	struct msg_credit m = { .items = items, .count = 0 };
	w->credit_dirty = false;
	for (uint32_t i = 0; i < w->entry_count && m.count < COUNT_OF(items); i++) {
		struct entry *e = w->entries[i];
		uint32_t room = entry_room(e);
		if (e->item == 0 || room <= e->credit->granted)
			continue;
		items[m.count++] = (struct credit_item){ e->id, room - e->credit->granted };
		e->credit->granted = room;
	}
	if (m.count == 0)
		return;
	struct buf bytes = spare_take(&c->loop->spares.credit);
	msg_encode_credit(&bytes, &m);
	net_queue(c, buf_span(&bytes));
	spare_return(&c->loop->spares.credit, &bytes);
}

/* What was refused and may be taken now is said again. */
static void try_again(struct worker *w, bool forbidden)
{
	for (uint32_t i = 0; i < w->entry_count; i++) {
		struct entry *e = w->entries[i];
		if (err_retryable((uint32_t)e->refused) || (forbidden && (e->refused == HLK_PERMISSION || e->refused == HLK_UNSUPPORTED)))
			e->refused = w->serve_code = 0;
	}
	if (w->serve_again_ms)
		w->serve_code = 0;
	w->serve_again_ms = 0;
	w->serve_dirty = true;
}

void entries_flush(struct hlk *c)
{
	struct worker *w = &c->worker;
	if (!net_ready(c))
		return;
	if (w->serve_again_ms && w->serve_again_ms <= c->now_ms)
		try_again(w, false);
	if (w->serve_dirty)
		send_serve(c);
	if (w->credit_dirty)
		send_credit(c);
}

void entries_up(struct hlk *c, bool resumed)
{
	struct worker *w = &c->worker;
	w->listed = false;
	w->partial = w->partial && c->session.features & FEATURE_ISOLATION;
	for (uint32_t i = 0; i < w->entry_count; i++) {
		w->entries[i]->received = 0;
		w->entries[i]->stands = w->entries[i]->stands && resumed;
	}
	if (w->entry_count > 0)
		try_again(w, true);
	if (w->held_due)
		send_serve(c); /* before the reports: they end leases that are named in it */
}

/* ---- what the broker says ---- */

bool entries_taken(struct hlk *c, uint32_t correlation, const struct msg_reply *m)
{
	struct worker *w = &c->worker;
	if (correlation == 0 || correlation != w->serve_correlation)
		return false;
	w->serve_correlation = 0;
	w->unclaimed = false;
	w->rest_asked = w->rest_asked || m->asked > 0;
	w->partial = w->partial && w->rest_asked;
	w->forgot = w->forgot && !w->listed; /* the broker has taken back what the list left out */
	for (uint32_t i = 0; i < w->entry_count; i++) {
		struct entry *e = w->entries[i];
		e->stands = e->item > 0;
		if (e->stands && e->since)
			description_free(&e->was);
	}
	return true;
}

/* `where`: a packed predicate. */
static bool params_fit(const struct entry *e, struct span where)
{
	struct buf params = { NULL, 0, 0 };
	char text[128];
	bool fits = params_parse(span_str(e->is->params), &params, text) == ERR_OK && predicate_holds(where, buf_span(&params));
	buf_free(&params);
	return fits;
}

/* Whom a refusal costs: the first of these that is anybody. */
enum blame { BLAME_NAMED, BLAME_UNREADABLE, BLAME_NEW, BLAME_ALL };

static bool take_back(struct worker *w, enum blame blame, uint32_t correlation, uint32_t item, int code)
{
	bool any = false;
	for (uint32_t i = 0; i < w->entry_count; i++) {
		struct entry *e = w->entries[i];
		bool meant = blame == BLAME_NAMED ? e->item == item : blame == BLAME_UNREADABLE ? !params_fit(e, span_of(NULL, 0))
										    : blame == BLAME_ALL || !e->stands || e->was;
		if (!meant || e->item == 0 || e->since == 0 || (int32_t)(correlation - e->since) < 0)
			continue;
		any = true;
		e->since = 0;
		if (!e->was) {
			e->refused = code;
			continue;
		}
		description_free(&e->is);
		e->is = e->was;
		e->was = NULL;
	}
	return any;
}

int entries_error(struct hlk *c, int code)
{
	(void)error_set(c, code, "%s", c->worker.serve_text);
	return error_because(c, cause_kept(cause_held(c->worker.serve_cause)));
}

void entries_refused(struct hlk *c, uint32_t correlation, uint32_t item, int code, struct cause cause, struct span text)
{
	struct worker *w = &c->worker;
	bool last = correlation == w->serve_correlation && !w->serve_dirty, blocked = code == ERR_BLOCKED, any = false;
	for (int blame = BLAME_NAMED; !blocked && !any && blame <= (last && !item ? BLAME_ALL : BLAME_NAMED); blame++)
		any = take_back(w, (enum blame)blame, correlation, item, code);
	if (!any && !last && !blocked)
		return; /* a later SERVE says it better, or is refused as well */
	w->serve_correlation = last ? 0 : w->serve_correlation;
	w->unclaimed = false;
	w->serve_dirty = w->serve_dirty || any;
	w->serve_code = code;
	(void)snprintf(w->serve_text, sizeof w->serve_text, "%.*s", (int)MIN_OF(text.len, 250u), (const char *)text.data);
	(void)cause_hold(&w->serve_cause, cause);
	(void)entries_error(c, code);
	if (blocked || err_retryable((uint32_t)code))
		w->serve_again_ms = c->now_ms + SERVE_AGAIN_MS + (int64_t)(client_random(c) % SERVE_AGAIN_MS);
	notify_state(c, true, c->error.text);

	/* hlk_worker_run fails only for its own entry, so the program would not learn of this. */
	if (w->running && !w->running->refused && !c->state && !blocked && !err_retryable((uint32_t)code))
		client_warnf(c, "the broker has refused a registration of this worker: %s", w->serve_text);
}

/* ---- the calls ---- */

static uint32_t names_of(const struct description *d)
{
	return d ? d->vnet_count + d->hot_count : 0;
}

/* What the directory says of an entry: within the limits? `but`: this one's own names are about to go; NULL = it is a new one. */
static int describe_check(struct hlk *c, const struct hlk_serve_options *o, const struct entry *but)
{
	size_t texts = o->vnet_count + o->hot_count, bytes = 0;
	for (uint32_t i = 0; i < c->worker.entry_count; i++) {
		const struct entry *e = c->worker.entries[i];
		texts += e->gone || e == but ? 0 : MAX_OF(names_of(e->is), names_of(e->was));
		bytes += e->gone || e == but ? 0 : MAX_OF(e->is->bytes, e->was ? e->was->bytes : 0);
	}
	if (o->vnet_count > LIMIT_ENTRY_TEXTS || o->hot_count > LIMIT_ENTRY_TEXTS || texts > LIMIT_SERVE_TEXTS)
		return error_set(c, HLK_TOO_BIG, "too many namespaces or hot names: the limit is %d per registration and %d in total", LIMIT_ENTRY_TEXTS,
				 LIMIT_SERVE_TEXTS);
	if (o->params && strlen(o->params) > LIMIT_PARAMS_BYTES)
		return error_set(c, HLK_TOO_BIG, "the worker parameters are longer than %d bytes", LIMIT_PARAMS_BYTES);
	if (bytes + bytes_of(o) > LIMIT_META_BYTES)
		return error_set(c, HLK_TOO_BIG, "the registrations of this client exceed %d bytes in total", LIMIT_META_BYTES);
	if (o->capacity > LIMIT_ENTRY_CREDIT)
		return error_set(c, HLK_TOO_BIG, "capacity %u exceeds the limit of %d", o->capacity, LIMIT_ENTRY_CREDIT);
	return HLK_OK;
}

static bool takes_tasks(const struct hlk_serve_options *o)
{
	return o->task || o->batch;
}

static int serve_check(struct hlk *c, const struct hlk_serve_options *o)
{
	bool type = o->type && *o->type, queue = o->queue && *o->queue;
	uint32_t live = 0;
	if (c->closing)
		return error_set(c, HLK_CLOSED, "the client is closing");
	for (uint32_t i = 0; i < c->worker.entry_count; i++) {
		const struct entry *e = c->worker.entries[i];
		live += !e->gone;
		if (!e->gone && takes_tasks(o) && o->pool && e->credit->pool == o->pool && e->credit->manual != o->manual_credit)
			return error_set(c, HLK_INVALID_INPUT, "manual_credit must be set for all registrations of a pool, or for none");
	}
	if (!(type || queue) || !(takes_tasks(o) || o->call))
		return error_set(c, HLK_INVALID_INPUT, "a registration needs a handler, and a type or a queue");
	if ((type && strlen(o->type) > LIMIT_NAME_BYTES) || (queue && strlen(o->queue) > LIMIT_NAME_BYTES))
		return error_set(c, HLK_TOO_BIG, "the type or queue name is longer than %d bytes", LIMIT_NAME_BYTES);
	if (o->await_start && !o->manual_start)
		return error_set(c, HLK_INVALID_INPUT, "await_start needs manual_start; without that, the library awaits the start itself");
	if (o->version > UINT32_MAX)
		return error_set(c, HLK_INVALID_INPUT, "version exceeds the limit of %u", UINT32_MAX);
	if (o->version > 0 && !o->task)
		return error_set(c, HLK_INVALID_INPUT, "version needs the handler `task`, because only that can have steps");
	if (o->credit > LIMIT_ENTRY_CREDIT)
		return error_set(c, HLK_TOO_BIG, "credit %u exceeds the limit of %d", o->credit, LIMIT_ENTRY_CREDIT);
	if (live >= LIMIT_SESSION_ENTRIES)
		return error_set(c, HLK_TOO_BIG, "a client can have at most %d registrations", LIMIT_SESSION_ENTRIES);
	int code = batch_check(c, o);
	return code != HLK_OK ? code : describe_check(c, o, NULL);
}

static struct credit *credit_get(const struct worker *w, const struct hlk_serve_options *o)
{
	struct credit *credit = NULL;
	for (uint32_t i = 0; takes_tasks(o) && o->pool && i < w->entry_count; i++)
		credit = w->entries[i]->credit->pool == o->pool && w->entries[i]->credit->manual == o->manual_credit ? w->entries[i]->credit : credit;
	if (!credit) {
		credit = calloc(1, sizeof *credit);
		ENSURE(credit != NULL);
	}
	credit->refs++;
	uint32_t least = o->batch ? batch_credit(o, 0) : o->manual_credit ? 0 : 1;
	credit->pool = takes_tasks(o) ? o->pool : 0;
	credit->limit = !takes_tasks(o) ? 0 : o->credit ? o->credit : MAX_OF(credit->limit, least);
	credit->manual = o->manual_credit;
	return credit;
}

static void entry_new(struct hlk *c, const struct hlk_serve_options *options, uint32_t *entry_out)
{
	struct worker *w = &c->worker;
	struct entry **entries = realloc(w->entries, (w->entry_count + 1) * sizeof(struct entry *));
	struct entry *e = calloc(1, sizeof *e);
	bool by_queue = options->queue && *options->queue;
	char *service = strdup(by_queue ? options->queue : options->type);
	ENSURE(entries && e && service);
	w->entries = entries;
	*e = (struct entry){ .id = ++w->last_entry, .service = service, .by_queue = by_queue,
			     .credit = credit_get(w, options), .is = description_new(options), .max = UINT64_MAX,
			     .awaits_start = !options->manual_start || options->await_start,
			     .manual_start = options->manual_start, .task = options->task, .stuck_abort_ms = options->stuck_abort_ms,
			     .signal = options->signal, .call = options->call, .call_cancelled = options->call_cancelled,
			     .ctx = options->ctx, .call_type_count = (uint32_t)options->call_type_count };
	w->entries[w->entry_count++] = e;
	if (options->batch)
		batcher_new(c, e, options);
	e->fetch = options->fetch;
	e->code_version = (uint32_t)options->version;
	e->only_type = by_queue && options->type && *options->type ? copy_name(options->type) : NULL;
	e->reference_type = options->reference_type ? copy_name(options->reference_type) : NULL;
	e->call_types = copy_names(options->call_types, options->call_type_count);
	w->serve_dirty = true;
	w->serve_code = 0;
	client_touch(c);
	if (entry_out)
		*entry_out = e->id;
}

int entry_add(struct hlk *c, const struct hlk_serve_options *options, uint32_t *entry_out)
{
	int code = serve_check(c, options);
	if (code == HLK_OK)
		entry_new(c, options, entry_out);
	return code;
}

int hlk_serve(struct hlk *c, const struct hlk_serve_options *options, uint32_t *entry_out)
{
	int code = serve_check(c, options);
	if (code == HLK_OK)
		code = health_watch_client(c);
	if (code == HLK_OK)
		entry_new(c, options, entry_out);
	return code;
}

static void ignore_entry(const struct hlk_entry_row *row, void *ctx)
{
	(void)row;
	(void)ctx;
}

int hlk_serve_wait(struct hlk *c, int timeout_ms)
{
	int64_t deadline = client_deadline(c, timeout_ms);
	int code = hlk_ready_wait(c, timeout_ms), before = c->timeout_ms;
	while (code == HLK_OK && broker_answers(c) && (!net_ready(c) || c->worker.serve_dirty || c->worker.serve_correlation))
		code = client_wait(c, deadline);
	if (code == HLK_OK && !broker_answers(c)) { /* frames are handled in order, so any question behind the SERVE will do */
		c->timeout_ms = timeout_ms < 0 ? timeout_ms : (int)MAX_OF(deadline - c->now_ms, 0);
		code = hlk_directory_list(c, "-", NULL, ignore_entry, NULL);
		c->timeout_ms = before;
	}
	if (code != HLK_OK || !c->worker.serve_code)
		return code;
	return entries_error(c, c->worker.serve_code);
}

int hlk_serve_credit(struct hlk *c, uint32_t entry, uint32_t credit)
{
	struct entry *e = entry_find(&c->worker, entry);
	if (!e || e->gone)
		return error_set(c, HLK_NOT_FOUND, "registration %u not found", entry);
	if (credit > LIMIT_ENTRY_CREDIT)
		return error_set(c, HLK_TOO_BIG, "credit %u exceeds the limit of %d", credit, LIMIT_ENTRY_CREDIT);
	c->worker.credit_dirty = true;
	c->worker.serve_dirty = c->worker.serve_dirty || credit < e->credit->limit; /* only SERVE takes credit back */
	e->credit->limit = e->task || e->batcher ? credit : 0;
	client_touch(c);
	return HLK_OK;
}

int hlk_serve_more(struct hlk *c, uint32_t entry, uint32_t more)
{
	const struct entry *e = entry_find(&c->worker, entry);
	if (e && !e->gone && !e->credit->manual)
		return error_set(c, HLK_WRONG_STATE, "registration %u does not use manual_credit", entry);
	return hlk_serve_credit(c, entry, e ? (uint32_t)MIN_OF((uint64_t)e->credit->limit + more, (uint64_t)UINT32_MAX) : 0);
}

int hlk_serve_describe(struct hlk *c, uint32_t entry, const struct hlk_serve_options *options)
{
	struct entry *e = entry_find(&c->worker, entry);
	if (!e || e->gone)
		return error_set(c, HLK_NOT_FOUND, "registration %u not found", entry);
	int code = describe_check(c, options, e);
	if (code != HLK_OK)
		return code;
	if (!e->refused && (!e->was || !broker_answers(c))) {
		description_free(&e->was);
		e->was = e->is;
	} else {
		description_free(&e->is);
	}
	e->is = description_new(options);
	e->since = 0;
	e->refused = 0;
	c->worker.serve_dirty = true;
	c->worker.serve_code = 0;
	client_touch(c);
	return HLK_OK;
}

int hlk_unserve(struct hlk *c, uint32_t entry)
{
	struct entry *e = entry_find(&c->worker, entry);
	if (!e || e->gone)
		return error_set(c, HLK_NOT_FOUND, "registration %u not found", entry);
	entry_end(&c->worker, e);
	client_touch(c);
	return HLK_OK;
}

bool entry_leave(struct hlk *c, uint32_t entry)
{
	struct worker *w = &c->worker;
	struct entry *e = entry_find(w, entry);
	if (!e || e->gone || !e->call)
		return true;
	if (!e->leaving) {
		e->leaving = w->serve_dirty = true;
		client_touch(c);
	}
	return !net_ready(c) || !broker_answers(c) || (!w->serve_dirty && !w->serve_correlation);
}

static void take_count(struct hlk *c, const struct msg_reply *m, void *arg)
{
	(void)c;
	*(uint64_t *)arg = m->count;
}

/* What is declared is at the broker before the question is; and what it has taken out is not declared again. */
int hlk_unserve_service(struct hlk *c, const char *service, const char *where, uint64_t *count_out)
{
	struct buf packed = { NULL, 0, 0 };
	uint64_t count = 0;
	char text[128];
	if (predicate_parse(span_str(where), &packed, text) != ERR_OK) {
		buf_free(&packed);
		return error_set(c, HLK_INVALID_INPUT, "%s", text);
	}
	client_flush(c);
	int code = admin_ask(c, &(struct msg_request){ .verb = VERB_ENTRY_REMOVE, .name = span_str(service), .text = span_str(where) },
			     false, "unserve", take_count, &count);
	for (uint32_t i = 0; code == HLK_OK && i < c->worker.entry_count; i++) {
		struct entry *e = c->worker.entries[i];
		if (service && strcmp(e->service, service) == 0 && params_fit(e, buf_span(&packed)))
			entry_end(&c->worker, e);
	}
	if (code == HLK_OK)
		client_touch(c);
	buf_free(&packed);
	if (count_out)
		*count_out = count;
	return code;
}
