/* clientlib/client/arrival.c: see arrival.h. In the flow: RESULTS, UPDATES, ANSWER, EVENTS -> ARRIVAL -> callback. */
#include "blob_impl.h"
#include "warning.h"

/* A download may stand still for this long while a deadline that has passed waits for it. */
enum { STALL_MS = 5000 };

static void terminate(struct buf *b)
{
	buf_reserve(b, 1);
	b->data[b->len] = 0;
}

static void note_origin(struct blob_origin **origin, const struct hlk_blob *blob, const char *media_type)
{
	if (!*origin)
		*origin = malloc(sizeof **origin);
	ENSURE(*origin != NULL);
	(*origin)->blob = *blob;
	memcpy((*origin)->media_type, media_type, strlen(media_type) + 1);
}

/* ---- the download of a held frame ---- */

static void download_fails(struct arrivals *a, int code, const char *why)
{
	static const char prefix[] = "cannot download the blob: ";
	a->state = HELD_OVER;
	a->code = code;
	buf_append(&a->content, prefix, sizeof prefix - 1);
	buf_append(&a->content, why, strlen(why));
}

static void downloaded(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct arrivals *a = ctx ? ctx : &c->arrivals; /* see set_aside */
	if (done->code != HLK_OK) {
		download_fails(a, done->code, done->text);
		return;
	}

	a->state = HELD_OVER;
	a->code = HLK_OK;
	a->content = blob_take(c);

	a->last_bytes = span_of(NULL, 0);
	note_origin(&a->last, &done->blob, done->media_type);
}

void arrivals_give_up(struct hlk *c, int code, const char *why)
{
	struct arrivals *a = &c->arrivals;
	if (a->state != HELD_LOADING)
		return;

	blob_forget(c, a->transfer);
	download_fails(a, code, why);
}

static int64_t next_deadline_ms(const struct hlk *c)
{
	return MIN_OF(alarms_next(&c->results.deadlines), alarms_next(&c->caller.deadlines));
}

int64_t arrivals_due_ms(const struct hlk *c)
{
	const struct arrivals *a = &c->arrivals;
	if (a->waiting_rank == 0)
		return next_deadline_ms(c);

	const int64_t stall_ms = MAX_OF(next_deadline_ms(c), a->progress_ms + STALL_MS);
	return a->waiting_rank == RANK_ANSWERS ? stall_ms : MIN_OF(stall_ms, alarms_next(&c->caller.deadlines));
}

/* A cluster that copies the blob between its nodes sends notices instead of bytes. */
static uint64_t progress_of(const struct hlk *c, uint32_t transfer)
{
	const struct transfer *t = blob_find(c, transfer);
	return t ? t->offset + t->notices : UINT64_MAX;
}

/* On a slow link, one chunk takes longer than STALL_MS. The timer's markers tell that from a connection that only other frames move. */
static struct transit_timer stall_timer(int64_t since_ms)
{
	return (struct transit_timer){ .timeout_ms = STALL_MS, .since_ms = since_ms };
}

static void note_progress(struct hlk *c, uint64_t progress)
{
	struct arrivals *a = &c->arrivals;
	struct transfer *t = blob_find(c, a->transfer);
	a->progress = progress;
	a->progress_ms = client_now(c);
	if (t)
		t->stall.timeout_ms = 0;
}

/* Postpones the stall while the next chunk may be on its way. */
static void allow_for_slow_link(struct hlk *c)
{
	struct arrivals *a = &c->arrivals;
	struct transfer *t = blob_find(c, a->transfer);
	if (!t)
		return;
	if (t->stall.timeout_ms == 0)
		t->stall = stall_timer(a->progress_ms);

	const int64_t left_ms = transit_left_ms(c, &t->stall);
	if (left_ms > 0)
		a->progress_ms = c->now_ms + left_ms - STALL_MS;
}

/* ---- deadlines that pass while a frame is held ---- */

struct deadlines { int64_t looked_ms; enum arrival_rank rank; };

static void run_deadlines(struct hlk *c, const void *args, struct span unused)
{
	const struct deadlines *due = args;
	(void)unused;
	c->arrivals.waiting_rank = 0;
	c->arrivals.stalled = false;
	if (due->rank == RANK_RESULTS)
		results_timers(c, due->looked_ms);
	else
		caller_timers(c, due->looked_ms);
}

/* Also for a transfer that is over, and has not reported that yet. */
static void redirect_download(struct hlk *c, uint32_t transfer, struct arrivals *to)
{
	for (struct transfer *t = c->blobs.first; t; t = t->next)
		if (t->id == transfer)
			t->ctx = to;
}

/* Moves the held frame and its download out of the way, until hold_again. */
static struct arrivals *set_aside(struct hlk *c)
{
	struct arrivals *a = &c->arrivals, *aside = malloc(sizeof *aside);
	ENSURE(aside != NULL);
	*aside = *a;
	*a = (struct arrivals){ .warned = aside->warned, .unread_size = aside->unread_size };
	redirect_download(c, aside->transfer, aside);
	return aside;
}

static void hold_again(struct hlk *c, const void *args, struct span unused)
{
	struct arrivals *a = &c->arrivals, *aside = *(struct arrivals *const *)args;
	(void)unused;
	aside->warned = a->warned;
	aside->unread_size = a->unread_size;
	free(a->last);
	*a = *aside;
	free(aside);
	redirect_download(c, a->transfer, NULL);
}

/* Other callbacks are never overtaken. Among them is the end of calls that a lost connection has cut. */
static enum arrival_rank rank_of(struct span bytes)
{
	const uint16_t kind = handlers_frame_kind(bytes);
	return kind == FRAME_EVENTS ? RANK_EVENTS : kind == FRAME_RESULTS || kind == FRAME_UPDATES ? RANK_RESULTS : RANK_ANSWERS;
}

/* Earlier deadlines and a frame that is set aside stay with the frames that they have overtaken. */
static bool is_overtaken(notice_fn *fn, struct span data, int rank)
{
	return fn == run_deadlines || fn == hold_again || (fn == handlers_frame_later && (int)rank_of(data) < rank);
}

static void queue_deadlines(struct hlk *c, enum arrival_rank rank)
{
	struct buf *later = &c->handlers.later;
	const struct deadlines due = { c->looked_ms, rank };
	struct buf overtaken = notices_take_later(c, is_overtaken, (int)rank);
	notice_add(later, run_deadlines, &due, sizeof due, span_of(NULL, 0));

	if (rank_of(buf_span(&c->arrivals.frame)) < rank) {
		struct arrivals *aside = set_aside(c);
		notice_add(later, hold_again, &aside, sizeof(struct arrivals *), span_of(NULL, 0));
	}

	buf_append(later, overtaken.data, overtaken.len);
	buf_free(&overtaken);
	c->arrivals.waiting_rank = (uint8_t)rank;
}

void arrivals_timers(struct hlk *c)
{
	struct arrivals *a = &c->arrivals;
	const uint64_t progress = progress_of(c, a->transfer);
	if (progress != a->progress)
		note_progress(c, progress);
	if (a->waiting_rank != 0)
		allow_for_slow_link(c);

	if (arrivals_due_ms(c) > c->looked_ms)
		return;

	const enum arrival_rank rank = alarms_next(&c->caller.deadlines) <= c->looked_ms ? RANK_ANSWERS : RANK_RESULTS;
	if (rank > a->waiting_rank) {
		queue_deadlines(c, rank);
	} else if (a->state == HELD_LOADING) {
		blob_forget(c, a->transfer);
		a->state = HELD_OVER;
		a->stalled = true;
	}
}

/* ---- what a callback gets ---- */

static bool wants_blob(const struct hlk *c, struct span descriptor, struct hlk_blob *blob)
{
	return c->download_max > 0 && blob_of_descriptor(descriptor, blob);
}

static void leave_to_program(struct hlk *c, const struct hlk_blob *blob)
{
	arrivals_warn_unread(c);
	c->arrivals.unread_size = blob->size;
}

void arrivals_warn_unread(struct hlk *c)
{
	struct arrivals *a = &c->arrivals;
	if (a->unread_size != 0 && !a->warned) {
		a->warned = true;
		client_warnf(c, "the program has got only the descriptor of a result, answer or event of %llu bytes, which exceeds "
			     "hlk_options.download_max or whose download has stalled; use hlk_payload_of and hlk_payload_get",
			     (unsigned long long)a->unread_size);
	}
	a->unread_size = 0;
}

static bool open_blob(struct hlk *c, uint32_t item, const struct hlk_blob *blob, struct arrival *out)
{
	struct arrivals *a = &c->arrivals;
	if (a->state != HELD_OVER || a->item != item) {
		buf_free(&a->content); /* of an earlier item, which nothing was waiting for any more */
		a->item = item;
		a->transfer = blob_download(c, blob, downloaded, NULL);
		note_progress(c, 0);
		a->state = HELD_LOADING;
		if (a->transfer != 0)
			return false;
		download_fails(a, HLK_CLOSED, "the client is closing");
	}

	a->state = HELD_NONE;
	*out = (struct arrival){ .kind = HLK_INLINE, .code = a->code, .room = spare_take(&a->content) };
	return true;
}

bool arrival_open(struct hlk *c, uint32_t item, enum hlk_payload_kind kind, struct span bytes, struct arrival *out)
{
	struct hlk_blob blob;
	struct arrivals *a = &c->arrivals;
	const bool is_wanted = kind == HLK_BLOB && !c->handlers.early && wants_blob(c, bytes, &blob);
	const bool fits = is_wanted && blob.size <= c->download_max;
	if (fits && !a->stalled) {
		if (!open_blob(c, item, &blob, out))
			return false;
	} else {
		/* In its frame, the next payload or the next frame follows at once. */
		*out = (struct arrival){ .kind = kind, .stalled = fits, .room = spare_take(&c->loop->spares.payload) };
		buf_append(&out->room, bytes.data, bytes.len);
		if (is_wanted)
			leave_to_program(c, &blob);
	}

	terminate(&out->room);
	out->data = out->room.data;
	out->size = out->room.len;
	if (kind == HLK_BLOB && out->kind == HLK_INLINE && out->code == HLK_OK)
		a->last_bytes = buf_span(&out->room);
	return true;
}

void arrival_time_out(struct hlk *c, struct arrival *a)
{
	static const char text[] = "cannot download the blob: the download has stalled";
	if (!a->stalled)
		return;

	*a = (struct arrival){ .kind = HLK_INLINE, .data = text, .size = sizeof text - 1, .code = HLK_TIMEOUT, .room = a->room };
	c->arrivals.unread_size = 0;
}

void arrival_close(struct hlk *c, struct arrival *a)
{
	if (a->data == c->arrivals.last_bytes.data)
		c->arrivals.last_bytes = span_of(NULL, 0);
	spare_return(&c->loop->spares.payload, &a->room);
}

uint32_t arrival_first(const struct hlk *c)
{
	return c->handlers.early ? 0 : c->arrivals.first_item;
}

/* ---- for hlk_payload_of and hlk_payload_get ---- */

void arrival_lend(struct hlk *c, struct lent *lent, const void *data)
{
	const struct arrivals *a = &c->arrivals;
	if (data && data == a->last_bytes.data) {
		note_origin(&lent->origin, &a->last->blob, a->last->media_type);
		return;
	}

	free(lent->origin);
	lent->origin = NULL;
}

struct download { const struct blob_origin *origin; const void *data; };
enum { DOWNLOADS = 3 };

static void list_downloads(struct hlk *c, struct download out[DOWNLOADS])
{
	const struct arrivals *a = &c->arrivals;
	const struct lent *result = lent_of(c, LENT_RESULT), *answer = lent_of(c, LENT_ANSWER);
	out[0] = (struct download){ a->last_bytes.data ? a->last : NULL, a->last_bytes.data };
	out[1] = (struct download){ result->origin, result->bytes.data };
	out[2] = (struct download){ answer->origin, answer->bytes.data };
}

const struct hlk_blob *arrivals_blob_of(struct hlk *c, const void *data)
{
	struct download all[DOWNLOADS];
	list_downloads(c, all);
	for (size_t i = 0; i < DOWNLOADS; i++)
		if (all[i].origin && all[i].data == data)
			return &all[i].origin->blob;
	return NULL;
}

const struct blob_origin *arrivals_in_memory(struct hlk *c, const struct hlk_blob *blob, struct span *bytes)
{
	struct download all[DOWNLOADS];
	list_downloads(c, all);
	for (size_t i = 0; i < DOWNLOADS; i++) {
		if (all[i].origin && blob_is_same(&all[i].origin->blob, blob)) {
			*bytes = span_of(all[i].data, (size_t)all[i].origin->blob.size);
			return all[i].origin;
		}
	}
	return NULL;
}

/* ---- for a handler that waits ---- */

struct waited_blob {
	bool done;
	struct arrivals outcome;
};

static void downloaded_for_handler(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct waited_blob *w = ctx;
	w->done = true;
	if (done->code != HLK_OK) {
		download_fails(&w->outcome, done->code, done->text);
		return;
	}

	w->outcome.content = blob_take(c);
	note_origin(&w->outcome.last, &done->blob, done->media_type);
}

int arrival_download_wait(struct hlk *c, enum hlk_payload_kind *kind, struct lent *lent, size_t *size, int64_t deadline_ms)
{
	struct buf *bytes = &lent->bytes;
	struct hlk_blob blob;
	if (*kind != HLK_BLOB || !wants_blob(c, span_of(bytes->data, *size), &blob))
		return HLK_OK;
	if (blob.size > c->download_max) {
		leave_to_program(c, &blob);
		return HLK_OK;
	}

	struct waited_blob w = { .done = false };
	const uint32_t transfer = blob_download(c, &blob, downloaded_for_handler, &w);
	uint64_t progress = UINT64_MAX;
	struct transit_timer stall = stall_timer(client_now(c));
	int code = HLK_OK;
	while (!w.done && code == HLK_OK) {
		if (progress != progress_of(c, transfer))
			stall = stall_timer(client_now(c));
		progress = progress_of(c, transfer);
		code = client_wait(c, transit_left_ms(c, &stall) > 0 ? INT64_MAX : deadline_ms); /* in a handler, it takes one short step */
	}
	if (!w.done) {
		blob_forget(c, transfer);
		download_fails(&w.outcome, code, c->error.text);
	}

	buf_free(bytes);
	*bytes = w.outcome.content;
	terminate(bytes);
	free(lent->origin);
	lent->origin = w.outcome.last;
	*kind = HLK_INLINE;
	*size = bytes->len;
	return w.outcome.code;
}
