/* clientlib/client/fetch.c: see fetch.h. In the flow: DELIVER, INVOKE -> FETCH -> handler. */
#include "blob_impl.h"
#include "holder_impl.h"
#include "warning.h"

/* A handler that streams calls hlk_payload_of at its start. The other threads of a pool wait this long for that, once. */
enum { TRIAL_MS = 500 };

enum fetch_state { FETCH_WAITING, FETCH_LOADING, FETCH_LOADED, FETCH_DESCRIPTOR /* the handler gets that */ };

struct fetch {
	struct chain_node node;
	struct hlk_task *task;           /* or */
	struct hlk_call *call;
	struct blob_origin origin;
	enum fetch_state state;
	uint32_t transfer;
	struct buf content;
	bool by_default;                 /* the program has set no limit for these blobs, so download_max applies */
	bool exceeds_total;              /* see rule 4 in fetch.h */
	bool kept;                       /* see fetch_kept */
	bool seen;                       /* the program has passed the descriptor to hlk_payload_of */
};

/* Why a reference is not taken, or NULL. */
static const char *refused(struct hlk *c, const struct entry *e, enum hlk_payload_kind kind, const void *payload, size_t size)
{
	struct hlk_payload p;
	if (kind != HLK_REFERENCE || !e->reference_type)
		return NULL;
	if (hlk_payload_of(c, HLK_REFERENCE, payload, size, &p) == HLK_OK && hlk_payload_expect(c, &p, e->reference_type) == HLK_OK)
		return NULL;
	return c->error.text;
}

static struct fetch *fetch_at(struct chain_node *n)
{
	return CONTAINER_OF(n, struct fetch, node);
}

static bool is_pending(const struct fetch *f)
{
	return f && (f->state == FETCH_WAITING || f->state == FETCH_LOADING);
}

static struct entry *entry_of(const struct fetch *f)
{
	return f->task ? f->task->entry : f->call->entry;
}

static bool handler_has_it(const struct fetch *f)
{
	return f->task ? f->task->known : f->call->known;
}

static bool takes_memory(const struct fetch *f)
{
	return f->by_default && (f->state == FETCH_LOADING || f->state == FETCH_LOADED);
}

static bool takes_room(const struct fetch *f)
{
	return takes_memory(f) && !f->exceeds_total;
}

static void fetch_review(struct hlk *c)
{
	if (!c->fetches.all.first && !c->fetches.line.first)
		return;

	c->fetches.due_ms = 1;
	c->due = true;
	client_touch(c);
}

/* `own_max`: the limit that the program has set, or 0. Returns NULL if the payload is not a blob. */
static struct fetch *fetch_new(struct hlk *c, enum hlk_payload_kind kind, struct span payload, size_t own_max)
{
	struct hlk_blob blob;
	if (kind != HLK_BLOB || !blob_of_descriptor(payload, &blob))
		return NULL;

	struct fetch *f = malloc(sizeof *f);
	ENSURE(f != NULL);
	const uint64_t max = own_max ? own_max : c->download_max;
	*f = (struct fetch){ .origin.blob = blob, .by_default = own_max == 0,
			     .state = max > 0 && blob.size <= max ? FETCH_WAITING : FETCH_DESCRIPTOR };
	chain_append(&c->fetches.all, &f->node);
	if (f->state == FETCH_WAITING)
		fetch_review(c);
	return f;
}

void fetch_free(struct hlk *c, struct fetch *f)
{
	if (f->state == FETCH_LOADING)
		blob_forget(c, f->transfer);
	if (takes_room(f))
		c->fetches.bytes -= f->origin.blob.size;
	if (f->task && f->task->known)
		f->task->entry->habits.trial_end_ms = 1; /* long ago */

	chain_leave(&f->node);
	buf_free(&f->content);
	free(f);
	fetch_review(c);
}

void fetch_handed(struct hlk *c, struct fetch *f)
{
	struct fetch_habits *habits = &entry_of(f)->habits;
	if (habits->trial_end_ms != 0)
		return;

	habits->trial_end_ms = client_now(c) + TRIAL_MS;
	fetch_review(c);
}

static void stay_within_total(struct hlk *c, const struct fetch *f)
{
	entry_of(f)->habits.stays_within_total = true;
	fetch_review(c);
}

void fetch_kept(struct hlk *c, struct fetch *f)
{
	f->kept = true;
	stay_within_total(c, f);
}

bool fetch_any_pending(const struct hlk *c)
{
	struct chain_node *n = c->fetches.all.first;
	while (n && !is_pending(fetch_at(n)))
		n = n->next;
	return n != NULL;
}

/* ---- downloads ---- */

/* A task in the line is queued when it is its turn. */
static void hand_over(struct hlk *c, const struct fetch *f)
{
	if (f->call)
		chain_append(&c->handlers.calls, &f->call->waiting);
	else if (!f->task->waiting.in)
		worker_queue(c, f->task);
}

static int class_of(int code)
{
	bool wrong = code == HLK_INTEGRITY_MISMATCH || code == HLK_DAMAGED;
	return wrong ? HLK_INTEGRITY_MISMATCH : code == HLK_NOT_FOUND || code == HLK_TOO_BIG ? HLK_PERMANENT : HLK_TRANSIENT;
}

static void download_failed(const struct fetch *f, const struct hlk_blob_done *done)
{
	char text[MAP_ERROR_TEXT];
	if (f->call) {
		(void)hlk_answer_error(f->call, done->code, 0, done->text);
		return;
	}

	(void)snprintf(text, sizeof text, "cannot download the payload: %.400s", done->text);
	report_start(f->task);
	(void)hlk_fail(f->task, class_of(done->code), 0, text, -1);
}

static void downloaded(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct fetch *f = ctx;
	f->transfer = 0;
	if (done->code == HLK_CLOSED || done->code == HLK_CANCELLED)
		return;
	if (done->code != HLK_OK) {
		download_failed(f, done);
		return;
	}

	f->state = FETCH_LOADED;
	f->content = blob_take(c);
	memcpy(f->origin.media_type, done->media_type, strlen(done->media_type) + 1);
	if (f->call) {
		f->call->info.payload = f->content.data;
		f->call->info.size = f->content.len;
		f->call->info.kind = HLK_INLINE;
	} else {
		f->task->info.payload = f->content.data;
		f->task->info.size = f->content.len;
		f->task->info.kind = HLK_INLINE;
	}
	hand_over(c, f);
	fetch_review(c);
}

static void start(struct hlk *c, struct fetch *f)
{
	f->state = FETCH_LOADING;
	f->transfer = blob_download(c, &f->origin.blob, downloaded, f);
	if (takes_room(f))
		c->fetches.bytes += f->origin.blob.size;
}

/* Does its handler run on the client's own thread, one at a time? A pool or a batch needs several payloads at once. */
static bool takes_turns(const struct fetch *f)
{
	return f->call || (!f->task->entry->threads && !f->task->entry->batcher);
}

static bool room_will_come(const struct hlk *c)
{
	for (struct chain_node *n = c->fetches.all.first; n; n = n->next) {
		const struct fetch *f = fetch_at(n);
		if (takes_memory(f) && takes_turns(f) && !f->kept)
			return true;
	}
	return false;
}

/* For a task of a pool or a batch. `taken`: the handlers that the blobs in front of it need. */
static bool handler_is_free(struct hlk *c, const struct entry *e, double taken)
{
	const int64_t trial_end_ms = e->habits.trial_end_ms;
	const bool is_on_trial = trial_end_ms == 0 || trial_end_ms > c->now_ms;
	if (trial_end_ms > c->now_ms && (c->fetches.due_ms == 0 || trial_end_ms < c->fetches.due_ms))
		c->fetches.due_ms = trial_end_ms;

	if (is_on_trial)
		return taken < 1 && !e->habits.one_exceeds;
	return taken < MIN_OF(pool_size(e->threads), batcher_concurrency(e->batcher));
}

static void start_downloads(struct hlk *c)
{
	for (struct chain_node *n = c->fetches.all.first; n; n = n->next) {
		struct fetch_habits *habits = &entry_of(fetch_at(n))->habits;
		habits->handlers_taken = 0;
		habits->one_exceeds = false;
	}

	bool earlier_one_waits = false;
	for (struct chain_node *n = c->fetches.all.first; n; n = n->next) {
		struct fetch *f = fetch_at(n);
		struct entry *e = entry_of(f);
		const double taken = e->habits.handlers_taken;
		if (f->task)
			e->habits.handlers_taken += batcher_share(e->batcher, f->origin.blob.size);
		e->habits.one_exceeds |= f->task && f->exceeds_total;
		if (f->state != FETCH_WAITING)
			continue;

		const bool is_behind = earlier_one_waits && takes_turns(f);
		const bool fits = !is_behind && c->fetches.bytes + f->origin.blob.size <= c->download_max;
		if (fits || !f->by_default) {
			start(c, f);
		} else if (is_behind || (takes_turns(f) && room_will_come(c))) {
			earlier_one_waits = true;
		} else if (!c->fetches.total_is_default || e->habits.stays_within_total) {
			f->state = FETCH_DESCRIPTOR;
			hand_over(c, f);
		} else if (takes_turns(f) || handler_is_free(c, e, taken)) {
			f->exceeds_total = true;
			e->habits.one_exceeds |= f->task != NULL;
			start(c, f);
		}
	}
}

static void advance_line(struct hlk *c)
{
	const uint32_t pass = ++c->fetches.pass;
	for (struct chain_node *n = c->fetches.line.first, *next; n; n = next) {
		struct hlk_task *task = CONTAINER_OF(n, struct hlk_task, waiting);
		next = n->next;
		if (is_pending(task->fetch))
			task->entry->held_in_pass = pass;
		if (task->entry->held_in_pass != pass)
			worker_queue(c, task);
	}
}

static bool waits_for_trial(const struct hlk *c, const struct entry *e)
{
	bool one_waits = false;
	for (struct chain_node *n = c->fetches.all.first; n; n = n->next) {
		const struct fetch *f = fetch_at(n);
		if (!f->task || f->task->entry != e)
			continue;
		if (f->state == FETCH_LOADING)
			return false;
		one_waits = one_waits || f->state == FETCH_WAITING;
	}
	return one_waits;
}

/* The trial begins with the first batch, which must not wait for the tasks that wait for the trial. */
static void begin_trials(struct hlk *c)
{
	for (uint32_t i = 0; i < c->worker.entry_count; i++) {
		const struct entry *e = c->worker.entries[i];
		if (e->batcher && e->habits.trial_end_ms == 0 && waits_for_trial(c, e))
			batcher_run_short(e->batcher);
	}
}

void fetch_advance(struct hlk *c)
{
	c->fetches.due_ms = 0;
	if (c->closing)
		return;

	start_downloads(c);
	advance_line(c);
	begin_trials(c);
}

/* ---- tasks ---- */

static bool is_in_line(const struct hlk *c, const struct entry *e)
{
	struct chain_node *n = c->fetches.line.last;
	while (n && CONTAINER_OF(n, struct hlk_task, waiting)->entry != e)
		n = n->prev;
	return n != NULL;
}

bool fetch_task(struct hlk *c, struct hlk_task *task)
{
	const struct hlk_task_info *i = &task->info;
	const struct entry *e = task->entry;
	const char *why = refused(c, e, i->kind, i->payload, i->size);
	if (why) {
		report_start(task);
		(void)hlk_fail(task, HLK_INVALID_INPUT, HLK_SCHEMA_MISMATCH, why, -1);
		return true;
	}
	if (e->gone || e->bridged)
		return false;

	task->fetch = fetch_new(c, i->kind, span_of(i->payload, i->size), MAX_OF(e->fetch, shape_max(shape_find(c, i->type, false))));
	if (task->fetch)
		task->fetch->task = task;

	const bool pending = is_pending(task->fetch);
	const bool keeps_order = pending && task->fetch->by_default && !e->threads;
	if (!keeps_order && !is_in_line(c, e))
		return pending;
	chain_append(&c->fetches.line, &task->waiting);
	return true;
}

void fetch_signal(struct hlk_task *task, const char *signal)
{
	if (strcmp(signal, "deadline-soon") == 0)
		(void)hlk_extend(task, 60000);
	else if (strcmp(signal, "lease-lost") == 0)
		task_free(task);
	else if (strcmp(signal, "cancel") == 0 || strcmp(signal, "interrupt") == 0)
		(void)hlk_confirm_cancel(task);
}

/* ---- calls ---- */

bool fetch_call(struct hlk *c, struct hlk_call *call)
{
	const struct hlk_call_info *i = &call->info;
	const char *why = refused(c, call->entry, i->kind, i->payload, i->size);
	if (why) {
		(void)hlk_answer_error(call, HLK_SCHEMA_MISMATCH, 0, why);
		return true;
	}

	call->fetch = fetch_new(c, i->kind, span_of(i->payload, i->size), call->entry->fetch);
	if (call->fetch)
		call->fetch->call = call;
	return is_pending(call->fetch);
}

/* ---- descriptors ---- */

void fetch_seen(struct hlk *c, const struct hlk_blob *blob)
{
	for (struct chain_node *n = c->fetches.all.first; n; n = n->next) {
		struct fetch *f = fetch_at(n);
		if (!blob_is_same(&f->origin.blob, blob))
			continue;

		f->seen = true;
		if (f->state == FETCH_DESCRIPTOR && handler_has_it(f))
			stay_within_total(c, f);
	}
}

const struct hlk_blob *fetch_seen_inline(struct hlk *c, const void *data)
{
	for (struct chain_node *n = c->fetches.all.first; n; n = n->next) {
		const struct fetch *f = fetch_at(n);
		if (f->by_default && f->state == FETCH_LOADED && f->content.data == data) {
			stay_within_total(c, f);
			return &f->origin.blob;
		}
	}
	return NULL;
}

const struct blob_origin *fetch_in_memory(const struct hlk *c, const struct hlk_blob *blob, struct span *bytes)
{
	for (struct chain_node *n = c->fetches.all.first; n; n = n->next) {
		const struct fetch *f = fetch_at(n);
		if (f->by_default && f->state == FETCH_LOADED && blob_is_same(&f->origin.blob, blob)) {
			*bytes = buf_span(&f->content);
			return &f->origin;
		}
	}
	return NULL;
}

void fetch_warn_unread(struct hlk *c, struct fetch *f)
{
	const bool is_unread = f->state == FETCH_DESCRIPTOR && !f->seen;
	if (!handler_has_it(f) || !is_unread || c->download_max == 0)
		return;

	char name[32] = "a call";
	if (f->task)
		(void)snprintf(name, sizeof name, "task %llu", (unsigned long long)f->task->info.id);
	f->seen = true;
	client_warnf(c, "the handler of %.120s has ended %s without reading its payload, a blob of %llu bytes that was not downloaded; "
		     "raise %s, or use hlk_payload_of and hlk_payload_get", f->task ? f->task->info.type : f->call->info.type, name,
		     (unsigned long long)f->origin.blob.size, f->by_default ? "hlk_options.download_max" : "hlk_serve_options.fetch");
}
