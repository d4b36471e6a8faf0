/* clientlib/client/blob.c: the list of transfers: their turns, their ends, and those who wait for them. In the flow: hlk_process -> BLOB ->
 * blob_put.c, blob_get.c -> link.out. See blob_impl.h.
 *
 * 1. Transfers are freed in blob_step alone, so that a pointer to one is good for the rest of a frame.
 * 2. A transfer that is forgotten has no callback; it still tells the broker that nothing more is wanted. */
#include <stdarg.h>
#include <unistd.h>

#include "blob_impl.h"
#include "blob_patient.h"

struct transfer *blob_new(struct hlk *c, bool up, hlk_blob_fn *fn, void *ctx)
{
	struct transfer *t = calloc(1, sizeof *t), **at = &c->blobs.first;
	ENSURE(t != NULL);
	if (++c->blobs.last_id == 0)
		c->blobs.last_id = 1;
	t->id = c->blobs.last_id;
	t->up = up;
	t->fd = -1;
	t->fn = fn;
	t->ctx = ctx;
	t->total = BLOB_SIZE_UNKNOWN;
	t->told = UINT64_MAX;
	sha256_begin(&t->sha);
	while (*at)
		at = &(*at)->next;
	*at = t;
	c->due = true;
	client_touch(c);
	return t;
}

struct transfer *blob_find(const struct hlk *c, uint32_t id)
{
	struct transfer *t = c->blobs.first;
	while (t && (t->id != id || t->over))
		t = t->next;
	return t;
}

/* What is under way at the broker ends there, too. */
static void end_at_broker(struct hlk *c, struct transfer *t, int code)
{
	bool ended = t->up ? t->code == HLK_OK : t->state == TRANSFER_ENDING;
	if (!t->wire || !net_ready(c) || ended)
		return;
	struct msg msg = { .kind = FRAME_BLOB_END, .blob_end = { .upload = t->wire, .abandon = true } };
	if (!t->up)
		msg = (struct msg){ .kind = FRAME_BLOB_MORE,
				    .blob_more = { .read = t->wire, .cancel = true, .damaged = code == HLK_INTEGRITY_MISMATCH } };
	session_send(c, &msg, t->correlation);
}

void blob_over(struct hlk *c, struct transfer *t, int code, const char *format, ...)
{
	va_list args;
	if (t->over)
		return; /* the first reason is the one to tell */
	va_start(args, format);
	(void)vsnprintf(t->text, sizeof t->text, format, args);
	va_end(args);
	t->over = true;
	t->code = code;
	end_at_broker(c, t, code);
	t->wire = 0;
	c->due = true;
	client_touch(c);
}

void blob_forget(struct hlk *c, uint32_t id)
{
	struct transfer *t = c->blobs.first;
	while (t && t->id != id) /* also one that is over, and has not told it yet */
		t = t->next;
	if (!t)
		return;
	t->fn = NULL;
	t->progress = NULL;
	if (!t->over)
		blob_over(c, t, HLK_CANCELLED, "cancelled");
}

int hlk_blob_cancel(struct hlk *c, uint32_t transfer)
{
	struct transfer *t = blob_find(c, transfer);
	if (!t)
		return error_set(c, HLK_NOT_FOUND, "blob transfer %u not found", transfer);
	blob_over(c, t, HLK_CANCELLED, "cancelled");
	return HLK_OK;
}

void blob_send(struct hlk *c, struct transfer *t, const struct msg *msg)
{
	t->correlation = client_correlation(c);
	session_send(c, msg, t->correlation);
}

bool blob_can_send(const struct hlk *c)
{
	return net_ready(c) && !net_full(c) && c->link.out.len - c->link.out_sent < BLOB_QUEUED_MAX;
}

/* ---- turns ---- */

static bool is_active(const struct transfer *t)
{
	return !t->over && t->state >= TRANSFER_ASKED;
}

enum lane { LANE_UPLOADS, LANE_READS, LANE_FETCHES, LANES };

static enum lane lane_of(const struct transfer *t)
{
	return t->up ? LANE_UPLOADS : t->fetches ? LANE_FETCHES : LANE_READS;
}

/* Those that wait are asked for while there is room. */
static void ask_waiting(struct hlk *c)
{
	uint32_t active[LANES] = { 0 };
	for (const struct transfer *t = c->blobs.first; t; t = t->next)
		active[lane_of(t)] += is_active(t);
	for (struct transfer *t = c->blobs.first; t; t = t->next) {
		const bool has_room = active[lane_of(t)] < (t->up ? BLOB_UPLOADS : BLOB_READS);
		if (t->over || t->state != TRANSFER_WAITING || t->again_ms > c->now_ms || !has_room)
			continue;
		if (c->session.blob_above == 0) {
			blob_over(c, t, HLK_UNSUPPORTED, "blob storage is disabled on this broker");
			continue;
		}
		if (++c->blobs.last_wire == 0)
			c->blobs.last_wire = 1;
		t->wire = c->blobs.last_wire;
		t->state = TRANSFER_ASKED;
		t->again_ms = 0;
		active[lane_of(t)]++;
		(t->up ? put_ask : get_ask)(c, t);
	}
}

/* A stream is read by a callback of the program. */
static bool may_read(const struct hlk *c, const struct transfer *t)
{
	return !t->read || shared_is_owner(&c->loop->shared);
}

/* Uploads take turns, a chunk each. */
static void send_chunks(struct hlk *c)
{
	bool any = true;
	uint32_t count = 0;
	while (any && count < BLOB_CHUNKS_STEP) {
		any = false;
		for (struct transfer *t = c->blobs.first; t && blob_can_send(c); t = t->next)
			if (!t->over && t->up && t->state == TRANSFER_MOVING && may_read(c, t) && put_move(c, t)) {
				any = true;
				count++;
			}
	}
	c->due = c->due || any;
}

void blob_flush(struct hlk *c)
{
	if (!c->blobs.first || !net_ready(c))
		return;
	ask_waiting(c);
	net_write(c);
	send_chunks(c);
}

static void transfer_free(struct transfer *t)
{
	if (t->own_fd && t->fd >= 0)
		(void)close(t->fd);
	buf_free(&t->memory);
	buf_free(&t->copy);
	free(t->path);
	free(t->part);
	free(t);
}

static void tell_end(struct hlk *c, struct transfer *t)
{
	if (!t->up)
		get_closed(t);
	if (!t->up && !t->path && !t->write && !t->direct) {
		buf_reserve(&t->memory, 1);
		t->memory.data[t->memory.len] = 0;
	}
	const struct hlk_blob_done done = { .transfer = t->id, .code = t->code, .text = t->text, .blob = t->blob,
					    .known = t->up && t->code == HLK_OK && !t->sent_any,
					    .media_type = t->media_type, .data = t->memory.data, .size = t->memory.len,
					    .url = t->url, .place = t->place, .reason = t->cause.reason, .subject = t->cause.subject };
	c->blobs.telling = t;
	bool opened = !t->spilled && !t->fetches && callback_enter(c);
	if (t->fn)
		t->fn(c, &done, t->ctx);
	callback_leave(c, opened);
	c->blobs.telling = NULL;
}

struct buf blob_take(struct hlk *c)
{
	struct buf out = c->blobs.telling->memory;
	c->blobs.telling->memory = (struct buf){ 0 };
	return out;
}

static void tell_progress(struct hlk *c, struct transfer *t)
{
	if (!t->progress || t->told == t->offset || t->state == TRANSFER_HASHING || !shared_is_owner(&c->loop->shared))
		return;
	t->told = t->offset;
	t->progress(c, t->id, t->offset, t->total == BLOB_SIZE_UNKNOWN ? 0 : t->total, t->progress_ctx);
}

static void end_later(struct hlk *c, const void *args, struct span unused)
{
	struct transfer *t = *(struct transfer *const *)args;
	(void)unused;
	tell_progress(c, t);
	tell_end(c, t);
	transfer_free(t);
}

/* The oldest transfer is hashed to its end, so that it travels while the next one is hashed. The one with the least left also gets a
 * step, because a large file must not hold up the payloads behind it. */
static void hash_some(struct hlk *c)
{
	struct transfer *oldest = NULL, *shortest = NULL;
	for (struct transfer *t = c->blobs.first; t; t = t->next) {
		if (t->over || t->state != TRANSFER_HASHING)
			continue;
		if (!oldest)
			oldest = shortest = t;
		else if (t->total - t->hashed < shortest->total - shortest->hashed)
			shortest = t;
	}

	if (oldest)
		(oldest->up ? put_hash : get_hash)(c, oldest);
	if (shortest != oldest)
		(shortest->up ? put_hash : get_hash)(c, shortest);
}

/* Hashes a little, and tells what has happened. Callbacks may begin and cancel transfers. */
void blob_step(struct hlk *c)
{
	struct transfer **at = &c->blobs.first;
	int64_t due = INT64_MAX;
	hash_some(c);
	while (*at) {
		struct transfer *t = *at;
		tell_progress(c, t);
		if (!t->over) {
			if (t->again_ms && may_read(c, t))
				due = MIN_OF(due, t->again_ms);
			c->due = c->due || t->state == TRANSFER_HASHING;
			at = &t->next;
			continue;
		}
		*at = t->next;
		if (c->loop->shared.on && t->fn && !t->spilled && !t->fetches) {
			notice_add(&c->handlers.later, end_later, &t, sizeof(struct transfer *), span_of(NULL, 0));
			continue;
		}
		tell_end(c, t);
		transfer_free(t);
	}
	c->blobs.due_ms = due;
}

void blob_up(struct hlk *c, bool resumed)
{
	for (struct transfer *t = c->blobs.first; t; t = t->next)
		if (!resumed)
			t->number = 0; /* uploads end with their session */
}

void blob_down(struct hlk *c)
{
	for (struct transfer *t = c->blobs.first; t; t = t->next) {
		t->wire = 0;
		if (t->direct && is_active(t))
			blob_over(c, t, HLK_NETWORK, "the connection was lost");
		else if (is_active(t))
			t->state = TRANSFER_WAITING;
	}
}

/* ---- what the broker says ---- */

static struct transfer *by_wire(struct hlk *c, bool up, uint32_t wire)
{
	struct transfer *t = c->blobs.first;
	while (t && (t->over || t->up != up || t->wire != wire))
		t = t->next;
	return wire ? t : NULL;
}

void blob_state(struct hlk *c, const struct msg_blob_state *m)
{
	struct transfer *t = by_wire(c, true, m->upload);
	if (t)
		put_state(c, t, m);
}

void blob_data(struct hlk *c, const struct msg_blob_data *from, struct span payload)
{
	const struct msg_blob_data m = *from; /* the receiver of the bytes may lead to the next message being read */
	struct transfer *t = by_wire(c, false, m.read);
	if (t)
		get_data(c, t, &m, payload);
}

bool blob_data_calls_program(struct hlk *c, const struct frame *frame)
{
	struct msg m __attribute__((uninitialized));
	char text[128];
	const struct transfer *t = c->blobs.first;
	while (t && !t->write)
		t = t->next;
	t = t && msg_decode(frame, &m, text) == ERR_OK ? by_wire(c, false, m.blob_data.read) : NULL;
	return t && t->write;
}

bool blob_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text)
{
	struct transfer *t = c->blobs.first;
	while (t && (t->over || !t->wire || t->correlation != correlation))
		t = t->next;
	if (!t)
		return false;
	t->wire = 0;
	cause_keep(&t->cause, cause);
	blob_over(c, t, code, "%.*s", (int)MIN_OF(text.len, 400u), text.len ? (const char *)text.data : "");
	return true;
}

void blob_close(struct hlk *c, bool tell)
{
	for (struct transfer *t = c->blobs.first; t; t = t->next)
		blob_over(c, t, HLK_CLOSED, "the client was closed");
	while (c->blobs.first) {
		struct transfer *t = c->blobs.first;
		c->blobs.first = t->next;
		blob_over(c, t, HLK_CLOSED, "the client was closed");
		if (tell)
			tell_end(c, t);
		transfer_free(t);
	}
	if (tell)
		return;
	buf_free(&c->blobs.room);
	buf_free(&c->blobs.frame);
	buf_free(&c->blobs.reference);
	free(c->blobs.direct);
}

/* ---- waiting ---- */

void blob_wait_done(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct blob_waited *w = ctx;
	struct lent *lent = w->lent ? w->lent : &c->lent[LENT_BLOB];
	struct buf *kept = &lent->bytes;
	w->done = true;
	w->result = *done;
	kept->len = 0;
	buf_append(kept, done->data, done->size);
	buf_append(kept, "", 1);
	size_t at = kept->len;
	buf_append(kept, done->media_type, strlen(done->media_type) + 1);
	w->result.data = kept->data;
	w->result.media_type = (const char *)kept->data + at;
	(void)snprintf(w->text, sizeof w->text, "%s", done->text);
	(void)snprintf(w->url, sizeof w->url, "%s", done->url);
	w->result.url = w->result.place = "";
	w->result.text = w->text;
	const struct kept_cause *cause = cause_hold(&lent->cause, cause_named(done->reason, done->subject));
	w->result.reason = cause->reason;
	w->result.subject = cause->subject;
}

static uint64_t notices_of(const struct hlk *c, uint32_t transfer)
{
	uint64_t sum = 0;
	for (const struct transfer *t = c->blobs.first; t; t = t->next)
		sum += (transfer ? t->id == transfer : t->spilled && !t->patient) ? t->notices : 0;
	return sum;
}

uint64_t blob_spill_notices(const struct hlk *c) { return notices_of(c, 0); }

int blob_wait_step(struct hlk *c, uint32_t transfer, struct transit_timer *timer)
{
	uint64_t before = notices_of(c, transfer);
	int code = transit_wait(c, timer);
	transit_follow_blob(c, timer, transfer);
	if (notices_of(c, transfer) != before)
		transit_restart(timer, client_now(c));
	return code;
}

int blob_wait(struct hlk *c, uint32_t transfer, struct blob_waited *w, struct transit_timer *timer, const char *what)
{
	int code = HLK_OK;
	w->lent = lent_of(c, LENT_BLOB);
	for (struct transfer *t = c->blobs.first; t && loop_in_callback(c->loop); t = t->next) /* also one that is over */
		t->fetches = t->fetches || t->id == transfer;

	while (!w->done && code == HLK_OK)
		code = blob_wait_step(c, transfer, timer);
	if (!w->done) {
		blob_forget(c, transfer);
		return code;
	}
	if (w->result.code == HLK_OK)
		return HLK_OK;

	if (strcmp(w->text, hlk_error_text(w->result.code)) == 0) /* a general text names no object */
		(void)error_set(c, w->result.code, "%s failed: %.450s", what, w->text);
	else
		(void)error_set(c, w->result.code, "%.450s", w->text);
	return error_because(c, cause_named(w->result.reason, w->result.subject));
}
