/* broker/ownership/cells.h: which namespaces this cell serves, and the moves of namespaces between cells. See docs/adr/0081.
 *
 *   source:  DRAINING -> PAUSED -> MOVED, kept -> MOVED, dropping -> MOVED, dropped        resume: before MOVED
 *                          | backup, restore --only
 *   copy:               ARRIVING -> ARRIVED, dropping -> ARRIVED, dropped
 *
 * 1. A pause gets its id when it is complete, so a copy that has the id has everything that was confirmed in the namespace.
 * 2. MOVED names one copy of one pause. It is the record that decides, and only that copy can be activated.
 * 3. A copy serves no other namespace until it has dropped their data, and after that only those that cell_owners gives it.
 * 4. A logged move overrides cell_owners. Settings alone never delete data. */
#pragma once

#include "broker/state/records.h"

enum { CELL_NAME_BYTES = 64, CELL_MOVES_MAX = 1024, CELL_TEXT = 128 };
enum move_state { VNET_DRAINING = 1, VNET_PAUSED, VNET_MOVED, VNET_ARRIVING, VNET_ARRIVED };
enum move_cleanup { CLEANUP_KEPT, CLEANUP_DROPPING, CLEANUP_DROPPED }; /* of the data that this side does not own */

/* As on disk. */
struct vnet_move {
	uint64_t pause, copy;          /* random ids; 0 until they are known */
	union {
		uint64_t drain_until_ms; /* log time */
		uint64_t replaced;     /* only in a CELL_OP_HAND_OVER: the lost copy that this one replaces, or 0 */
	};
	uint8_t state, cleanup;
	uint8_t arrived;               /* 1: the namespace came here by an earlier move */
	uint8_t pad[5];
	char vnet[VNET_BYTES + 8], cell[CELL_NAME_BYTES + 8]; /* padded with zeros. `cell` is the destination */
};

/* CELL_OP_MARK changes nothing: it tells the leader that the records before it are applied. */
enum cell_op { CELL_OP_DRAIN = 1, CELL_OP_PAUSE, CELL_OP_RESUME, CELL_OP_HAND_OVER, CELL_OP_ACTIVATE, CELL_OP_RELEASE, CELL_OP_DROPPED,
	       CELL_OP_MARK };
struct rec_cell { uint8_t version, op, pad[6]; struct vnet_move move; };
_Static_assert(sizeof(struct rec_cell) == 184, "on disk");

/* The file that `hillock restore --only` leaves in a data directory. `hillockd recover` adds the id, and then sets `ready`. */
#define COPY_FILE "only_namespace"
struct copy_file { char vnet[VNET_BYTES + 1]; uint64_t id; bool ready; };

struct cells {
	struct vnet_move *moves;
	uint32_t count;
	uint64_t copy;                 /* the id of the copy that this store began as; 0 if it is an original */
	uint64_t skip_from, skip_to;   /* how its task ids skipped then */
	/* Not durable. */
	const char *name, *owners;     /* the settings; NULL = empty */
	struct copy_file file;         /* for cells_rewound */
	char closing[VNET_BYTES + 1];  /* the leader has disconnected this namespace, and its pause is not applied yet */
};

struct cells *cells_new(void);
void cells_free(struct cells *x);
/* The move of this namespace, or NULL. */
const struct vnet_move *cells_find(const struct cells *x, struct span vnet);

enum vnet_service { SERVICE_FULL, SERVICE_DRAINING, SERVICE_PAUSED, SERVICE_NONE };
/* From SERVICE_PAUSED on, clients are refused, and `text` has the reason unless it is NULL. */
enum vnet_service cells_service(const struct cells *x, struct span vnet, char text[CELL_TEXT]);
static inline bool cells_refuse(const struct cells *x, struct span vnet, char text[CELL_TEXT])
{
	return cells_service(x, vnet, text) >= SERVICE_PAUSED;
}
/* The move that has data to drop now, or NULL. */
const struct vnet_move *cells_dropping(const struct cells *x);
static inline bool move_drops(const struct vnet_move *m, struct span vnet)
{
	return span_eq(vnet, span_str(m->vnet)) == (m->state == VNET_MOVED);
}

/* `name` is the setting "cell". */
bool cell_owners_ok(const char *name, const char *owners, char text[256]);
bool cell_name_ok(const char *what, struct span name, char text[256]);

/* Would the record apply now? ERR_EXISTS: it has been applied before. Otherwise `text` explains a refusal. */
enum err cells_check(const struct cells *x, const struct rec_cell *rec, char text[256]) MUST_CHECK;
/* False: no room in this batch. PAUSE, DROPPED and MARK have the origin APPLIED_INTERNAL, and the others APPLIED_ADMIN. */
bool cells_propose(struct log *log, enum cell_op op, const struct vnet_move *move) MUST_CHECK;
void cells_apply(struct cells *x, const struct log_record *record, struct applied *out);

/* ERR_NOT_FOUND if there is no such file. */
enum err copy_file_read(struct io *io, struct copy_file *out, char text[256]) MUST_CHECK;
enum err copy_file_write(struct io *io, const struct copy_file *file, char text[256]) MUST_CHECK;
/* As log_config.rewound: makes this store the copy that x->file describes, unless it is that copy already. */
void cells_rewound(struct cells *x, uint64_t skip_from, uint64_t skip_to);

static inline bool cells_are_stored(const struct cells *x) { return x->count > 0 || x->copy != 0; }
/* False: every namespace is served. */
static inline bool cells_may_refuse(const struct cells *x) { return cells_are_stored(x) || span_str(x->owners).len > 0; }
/* The section of a checkpoint. It is restored into empty cells, and ERR_DAMAGED names the place. */
void cells_checkpoint(const struct cells *x, struct buf *out);
enum err cells_restore(struct cells *x, struct span section, char text[256]) MUST_CHECK;
