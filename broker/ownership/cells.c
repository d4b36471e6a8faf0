/* broker/ownership/cells.c: see cells.h. */
#include "cells.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>

#include "storage/io/io.h"
#include "wire/base/name.h"

enum { CELLS_VERSION = 1, COPY_FILE_BYTES = 128 };

struct cells *cells_new(void)
{
	struct cells *x = calloc(1, sizeof *x);
	ENSURE(x != NULL);
	return x;
}

void cells_free(struct cells *x)
{
	free(x->moves);
	free(x);
}

static struct vnet_move *find(const struct cells *x, struct span vnet)
{
	for (uint32_t i = 0; i < x->count; i++)
		if (span_eq(span_str(x->moves[i].vnet), vnet))
			return &x->moves[i];
	return NULL;
}

const struct vnet_move *cells_find(const struct cells *x, struct span vnet)
{
	return find(x, vnet);
}

static struct vnet_move *add(struct cells *x)
{
	x->moves = realloc(x->moves, (x->count + 1) * sizeof *x->moves);
	ENSURE(x->moves != NULL);
	x->moves[x->count] = (struct vnet_move){ .state = 0 };
	return &x->moves[x->count++];
}

const struct vnet_move *cells_dropping(const struct cells *x)
{
	for (uint32_t i = 0; i < x->count; i++)
		if (x->moves[i].cleanup == CLEANUP_DROPPING)
			return &x->moves[i];
	return NULL;
}

/* ---- the settings ---- */

struct owner_entry { struct span vnet, cell; };

/* Takes the next NAMESPACE=CELL off the list. Without the equals sign, `cell` is empty. */
static bool next_owner(const char **list, struct owner_entry *out)
{
	const char *at = *list ? *list + strspn(*list, ", ") : "";
	const size_t len = strcspn(at, ", ");
	const size_t vnet_len = strcspn(at, "=, ");
	const size_t cell_start = MIN_OF(vnet_len + 1, len);

	*out = (struct owner_entry){ span_of(at, vnet_len), span_of(at + cell_start, len - cell_start) };
	*list = at + len;
	return len > 0;
}

static struct span owner_of(const char *list, struct span vnet)
{
	struct span other = span_of(NULL, 0);
	for (struct owner_entry entry; next_owner(&list, &entry);) {
		if (span_eq(entry.vnet, vnet))
			return entry.cell;
		if (span_eq(entry.vnet, span_str("*")))
			other = entry.cell;
	}
	return other;
}

bool cell_name_ok(const char *what, struct span name, char text[256])
{
	_Static_assert((int)CELL_NAME_BYTES == (int)VNET_BYTES, "one limit for both");
	if (name.len <= CELL_NAME_BYTES)
		return name_ok(what, name, text);
	(void)snprintf(text, 256, "the name of a %s can have at most %d bytes", what, CELL_NAME_BYTES);
	return false;
}

bool cell_owners_ok(const char *name, const char *owners, char text[256])
{
	for (struct owner_entry entry; next_owner(&owners, &entry);) {
		const char *rest = owners;
		const char *trouble = NULL;
		for (struct owner_entry later; next_owner(&rest, &later);)
			if (span_eq(later.vnet, entry.vnet))
				trouble = "is listed twice";
		if (entry.cell.len == 0)
			trouble = "has no cell; write NAMESPACE=CELL";
		if (!name[0])
			trouble = "has an owner, but the setting \"cell\" does not name this cell";
		if (trouble) {
			(void)snprintf(text, 256, "namespace \"%.*s\" %s",
				       (int)MIN_OF(entry.vnet.len, 64u), entry.vnet.data, trouble);
			return false;
		}

		const bool is_wildcard = span_eq(entry.vnet, span_str("*"));
		if (!is_wildcard && !cell_name_ok("namespace", entry.vnet, text))
			return false;
		if (!cell_name_ok("cell", entry.cell, text))
			return false;
	}
	return true;
}

/* ---- who is served ---- */

static enum vnet_service refuse(enum vnet_service service, struct span vnet, const char *why, struct span cell,
				char text[CELL_TEXT])
{
	const char *quote = cell.len ? "\"" : "";
	const char *cell_name = cell.len ? (const char *)cell.data : "";
	if (text)
		(void)snprintf(text, CELL_TEXT, "namespace \"%.*s\" %s%s%.*s%s", (int)MIN_OF(vnet.len, 40u), vnet.data,
			       why, quote, (int)cell.len, cell_name, quote);
	return service;
}

static bool has_foreign_data(const struct cells *x)
{
	for (uint32_t i = 0; i < x->count; i++)
		if (x->moves[i].state >= VNET_ARRIVING && x->moves[i].cleanup != CLEANUP_DROPPED)
			return true;
	return false;
}

static enum vnet_service service_by_move(const struct cells *x, const struct vnet_move *m, struct span vnet,
					 char text[CELL_TEXT])
{
	if (m->state == VNET_MOVED)
		return refuse(SERVICE_NONE, vnet, "belongs to cell ", span_str(m->cell), text);

	const bool paused = m->state == VNET_PAUSED || m->state == VNET_ARRIVING;
	if (paused || span_eq(vnet, span_str(x->closing)))
		return refuse(SERVICE_PAUSED, vnet, "is paused for a move to cell ", span_str(m->cell), text);
	return m->state == VNET_DRAINING ? SERVICE_DRAINING : SERVICE_FULL;
}

enum vnet_service cells_service(const struct cells *x, struct span vnet, char text[CELL_TEXT])
{
	/* A logged move overrides cell_owners. */
	const struct vnet_move *m = find(x, vnet);
	if (m)
		return service_by_move(x, m, vnet, text);

	const bool mapped = x->owners && x->owners[0];
	if (!mapped && x->copy == 0)
		return SERVICE_FULL;

	const struct span owner = owner_of(x->owners, vnet);
	const struct span none = span_of(NULL, 0);
	if (owner.len == 0 && mapped)
		return refuse(SERVICE_NONE, vnet, "has no owner in cell_owners", none, text);
	if (owner.len == 0)
		return refuse(SERVICE_NONE, vnet, "has stayed in the cell that this one was copied from", none, text);
	if (!span_eq(owner, span_str(x->name)))
		return refuse(SERVICE_NONE, vnet, "belongs to cell ", owner, text);
	if (has_foreign_data(x))
		return refuse(SERVICE_NONE, vnet, "is not served until the move to this cell has ended", none, text);
	return SERVICE_FULL;
}

/* ---- records ---- */

static enum err wrong(const struct vnet_move *m, char text[256], const char *format, ...) PRINTF_LIKE(3, 4);
static enum err wrong(const struct vnet_move *m, char text[256], const char *format, ...)
{
	va_list list;
	const int len = snprintf(text, 256, "namespace \"%s\" ", m->vnet);
	va_start(list, format);
	(void)vsnprintf(text + len, 256 - (size_t)len, format, list);
	va_end(list);
	return ERR_WRONG_STATE;
}

static enum err check_drain(const struct cells *x, const struct vnet_move *m, const struct vnet_move *asked,
			    char text[256])
{
	if (has_foreign_data(x))
		return wrong(asked, text, "cannot be paused before the move to this cell has ended");
	if (!m && x->count >= CELL_MOVES_MAX)
		return wrong(asked, text, "cannot move: a cell remembers at most %d moves", CELL_MOVES_MAX);
	if (!m)
		return ERR_OK;

	/* A namespace that has arrived here can move on to another cell. */
	const bool same_destination = strcmp(m->cell, asked->cell) == 0;
	if (m->state == VNET_ARRIVED) {
		if (same_destination)
			return wrong(m, text, "has moved here, to cell \"%s\"; use the address of the source", m->cell);
		return ERR_OK;
	}

	if (same_destination)
		return ERR_EXISTS;
	const char *why = m->state == VNET_MOVED ? "has moved to" : "is already paused for a move to";
	return wrong(m, text, "%s cell \"%s\"", why, m->cell);
}

/* While the source has kept its data, another copy of the same pause can take the place of one that was lost. */
static enum err check_hand_over(const struct vnet_move *m, const struct vnet_move *asked, char text[256])
{
	const bool has_paused = m && (m->state == VNET_PAUSED || m->state == VNET_MOVED);
	if (!has_paused || m->pause != asked->pause)
		return wrong(asked, text, "is not in the pause that the copy was made from");

	if (m->state == VNET_MOVED) {
		if (m->copy == asked->copy)
			return ERR_EXISTS;
		const bool replaces_lost_copy = m->cleanup == CLEANUP_KEPT && m->copy == asked->replaced;
		if (!replaces_lost_copy)
			return wrong(m, text, "has been handed over to another copy");
	}

	return asked->copy ? ERR_OK : wrong(m, text, "cannot be handed over without the id of a copy");
}

enum err cells_check(const struct cells *x, const struct rec_cell *rec, char text[256])
{
	const struct vnet_move *asked = &rec->move;
	const struct vnet_move *m = find(x, span_str(asked->vnet));
	const uint8_t state = m ? m->state : 0;
	const bool same_copy = m && m->pause == asked->pause && m->copy == asked->copy;

	switch ((enum cell_op)rec->op) {
	case CELL_OP_DRAIN: return check_drain(x, m, asked, text);
	case CELL_OP_PAUSE: return state == VNET_DRAINING ? ERR_OK : wrong(asked, text, "is not draining");
	case CELL_OP_RESUME:
		if (state == VNET_MOVED)
			return wrong(m, text, "has moved to cell \"%s\", which cannot be undone; "
				     "run the move again to finish it", m->cell);
		if (state == VNET_ARRIVING)
			return wrong(m, text, "is only a copy here; "
				     "finish the move, or resume it in the source and delete this cell");
		return state == VNET_DRAINING || state == VNET_PAUSED ? ERR_OK : ERR_EXISTS;
	case CELL_OP_HAND_OVER: return check_hand_over(m, asked, text);
	case CELL_OP_ACTIVATE:
		if (!same_copy || state < VNET_ARRIVING)
			return wrong(asked, text, "was not handed over to this copy");
		return state == VNET_ARRIVING ? ERR_OK : ERR_EXISTS;
	case CELL_OP_RELEASE:
		if (!same_copy || state != VNET_MOVED)
			return wrong(asked, text, "was not handed over to that copy");
		return m->cleanup == CLEANUP_KEPT ? ERR_OK : ERR_EXISTS;
	case CELL_OP_DROPPED: return m && m->cleanup == CLEANUP_DROPPING ? ERR_OK : ERR_EXISTS;
	case CELL_OP_MARK: break;
	}
	return ERR_EXISTS;
}

bool cells_propose(struct log *log, enum cell_op op, const struct vnet_move *move)
{
	const struct rec_cell rec = { .version = CELLS_VERSION, .op = (uint8_t)op, .move = *move };
	uint64_t addr;
	uint8_t *body = log_append(log, REC_CELL, sizeof rec, &addr);
	if (body)
		memcpy(body, &rec, sizeof rec);
	return body != NULL;
}

static bool names_end(const struct vnet_move *m)
{
	return m->vnet[VNET_BYTES] == 0 && m->cell[CELL_NAME_BYTES] == 0;
}

static void change(struct cells *x, enum cell_op op, const struct vnet_move *asked)
{
	struct vnet_move *m = find(x, span_str(asked->vnet));
	const bool arrived = m && m->arrived;
	if (!m)
		m = add(x);

	switch (op) {
	case CELL_OP_DRAIN:
		*m = (struct vnet_move){ .state = VNET_DRAINING, .drain_until_ms = asked->drain_until_ms,
					 .arrived = arrived };
		memcpy(m->cell, asked->cell, sizeof m->cell);
		break;
	case CELL_OP_PAUSE:
		m->state = VNET_PAUSED;
		m->pause = asked->pause;
		break;
	case CELL_OP_RESUME:
		if (!arrived) {
			*m = x->moves[--x->count];
			return;
		}
		/* The entry of the earlier move is what makes this cell serve the namespace, so it is restored. */
		*m = (struct vnet_move){ .copy = x->copy, .state = VNET_ARRIVED, .cleanup = CLEANUP_DROPPED,
					 .arrived = true };
		break;
	case CELL_OP_HAND_OVER:
		m->state = VNET_MOVED;
		m->copy = asked->copy;
		break;
	case CELL_OP_ACTIVATE:
		m->state = VNET_ARRIVED;
		m->arrived = true;
		m->cleanup = CLEANUP_DROPPING;
		break;
	case CELL_OP_RELEASE: m->cleanup = CLEANUP_DROPPING; break;
	case CELL_OP_DROPPED: m->cleanup = CLEANUP_DROPPED; break;
	case CELL_OP_MARK: break;
	}

	memcpy(m->vnet, asked->vnet, sizeof m->vnet);
}

void cells_apply(struct cells *x, const struct log_record *record, struct applied *out)
{
	struct reader r = { .rest = record->body };
	struct rec_cell rec;
	char text[256];
	read_into(&r, &rec, sizeof rec);
	ENSURE(!r.failed && names_end(&rec.move));

	const enum err e = cells_check(x, &rec, text);
	const bool internal = rec.op == CELL_OP_PAUSE || rec.op >= CELL_OP_DROPPED;
	*out = (struct applied){ .origin = internal ? APPLIED_INTERNAL : APPLIED_ADMIN };
	out->code = e == ERR_EXISTS ? ERR_OK : (uint16_t)e;
	out->affected = e == ERR_OK;
	if (e == ERR_OK)
		change(x, (enum cell_op)rec.op, &rec.move);
}

/* ---- becoming a copy ---- */

enum err copy_file_read(struct io *io, struct copy_file *out, char text[256])
{
	struct buf bytes = { NULL, 0, 0 };
	char ready[8] = "";
	*out = (struct copy_file){ .id = 0 };

	const bool missing = io->v->size_of(io, COPY_FILE) == -ENOENT;
	const int res = missing ? -ENOENT : io_read_file(io, COPY_FILE, COPY_FILE_BYTES, &bytes);
	buf_append(&bytes, "", 1);

	/* The widths are VNET_BYTES, the hex digits of an id, and the size of `ready` without its terminator. */
	int words = 0;
	if (res >= 0)
		words = sscanf((const char *)bytes.data, "%64s %16" SCNx64 " %7s", out->vnet, &out->id, ready);
	buf_free(&bytes);
	out->ready = out->id != 0 && strcmp(ready, "ready") == 0;

	if (words > 0)
		return ERR_OK;
	if (res == -ENOENT)
		return ERR_NOT_FOUND;
	const char *why = res < 0 ? strerror(-res) : "it names no namespace";
	(void)snprintf(text, 256, "cannot read the file \"" COPY_FILE "\": %s", why);
	return ERR_DAMAGED;
}

enum err copy_file_write(struct io *io, const struct copy_file *file, char text[256])
{
	char line[COPY_FILE_BYTES];
	(void)snprintf(line, sizeof line, "%s %016" PRIx64 "%s\n", file->vnet, file->id, file->ready ? " ready" : "");

	const int res = io_replace_file(io, COPY_FILE, span_str(line));
	if (res < 0)
		(void)snprintf(text, 256, "cannot write the file \"" COPY_FILE "\": %s", strerror(-res));
	return res < 0 ? ERR_IO : ERR_OK;
}

void cells_rewound(struct cells *x, uint64_t skip_from, uint64_t skip_to)
{
	const struct vnet_move *paused = find(x, span_str(x->file.vnet));
	if (!x->file.ready || x->copy == x->file.id)
		return;
	if (!paused || paused->state != VNET_PAUSED)
		return;

	struct vnet_move own = *paused;
	own.state = VNET_ARRIVING;
	own.copy = x->copy = x->file.id;
	x->skip_from = skip_from;
	x->skip_to = skip_to;

	/* The moves of other namespaces are those of the source. */
	x->count = 0;
	*add(x) = own;
}

/* ---- the checkpoint: u32 version, u32 count, u64 each for the copy and its skip, and the moves ---- */

void cells_checkpoint(const struct cells *x, struct buf *out)
{
	const uint32_t head[2] = { CELLS_VERSION, x->count };
	const uint64_t copy[3] = { x->copy, x->skip_from, x->skip_to };
	buf_append(out, head, sizeof head);
	buf_append(out, copy, sizeof copy);
	buf_append(out, x->moves, x->count * sizeof *x->moves);
}

static bool may_restore(const struct cells *x, const struct vnet_move *m)
{
	if (!names_end(m) || !m->vnet[0] || find(x, span_str(m->vnet)))
		return false;

	const bool known_state = m->state >= VNET_DRAINING && m->state <= VNET_ARRIVED;
	return known_state && m->cleanup <= CLEANUP_DROPPED && m->arrived <= 1;
}

enum err cells_restore(struct cells *x, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	uint32_t head[2];
	read_into(&r, head, sizeof head);
	x->copy = read_u64(&r);
	x->skip_from = read_u64(&r);
	x->skip_to = read_u64(&r);

	const bool known_version = !r.failed && head[0] == CELLS_VERSION;
	bool good = known_version && head[1] <= CELL_MOVES_MAX && r.rest.len == head[1] * sizeof *x->moves;
	while (good && r.rest.len > 0) {
		struct vnet_move m;
		read_into(&r, &m, sizeof m);
		good = may_restore(x, &m);
		if (good)
			*add(x) = m;
	}
	if (good)
		return ERR_OK;

	(void)snprintf(text, 256, "the checkpoint's section of cells is invalid at byte %zu", section.len - r.rest.len);
	return ERR_DAMAGED;
}
