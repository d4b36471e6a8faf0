/* broker/session/part.h: all durable state of a shard, and which part of it a record and a section of the checkpoint belong to.
 *
 *   log commit -> PART apply -> tasks | types | ...        checkpoint = one section for each part
 *
 * RECORD_KINDS (records.h) says who applies each kind of record. The table in part.c has a row for each part of a checkpoint.
 * The state in a checkpoint is a head, one entry for each part {id, bytes}, and the sections, each padded to 8. What an older
 * broker wrote (the tasks alone, without a head) is read. It knows no session: what a live broker does about a change is shard.c's. */
#pragma once

#include "broker/state/identities.h"
#include "broker/tasks/tasks.h"

struct state {
	struct tasks *tasks;
	struct types *types;
	struct access *access;
	struct schedules *schedules;
	struct redrives *redrives;
	struct blocks *blocks;
	struct identities *identities;
	struct type_index *type_index;
	struct cells *cells;
	uint32_t format; /* of a store, that the records applied so far need; at least LOG_FORMAT. It never goes down */
};

/* Empty, as before the first record. */
void state_open(struct state *x, const struct tasks_config *config);
void state_free(struct state *x);
/* Sets those callbacks of a log that need nothing but the state; it is the context of the others, too. */
void state_attach(struct state *x, struct log_config *config);
/* Gives a committed record to its part. *out says who waits for it, as for tasks_apply. */
void parts_apply(struct state *x, const struct log_entry *entry, const struct log_record *record, bool live, struct applied *out);
void parts_checkpoint(const struct state *x, struct buf *out);
/* A checksum of what parts_checkpoint has just made, which is the same on all nodes: it leaves out what is known of task types. */
uint32_t parts_checkpoint_sum(const struct state *x, struct span checkpoint);
/* How large a checkpoint would be now, rather more than less. */
uint64_t parts_checkpoint_size(const struct state *x);
/* Memory that the state takes, plus what a checkpoint of it would take. Constant time. */
uint64_t parts_memory(const struct state *x);
enum err parts_restore(struct state *x, struct span checkpoint, char text[256]) MUST_CHECK;

/* The steps by which broker/cells/drop.c deletes a namespace, in their order. */
enum drop_step { DROP_SCHEDULES, DROP_GROUPS, DROP_WAITING, DROP_OBJECTS, DROP_VALUES, DROP_KEYS, DROP_QUEUES, DROP_BLOBS, DROP_HISTORY,
		 DROP_STEPS };
/* Does the row of any part name this step? */
bool parts_need_drop_step(enum drop_step step);

/* record_known.c, for log_config. ERR_OK, or ERR_FOREIGN and a text: a later version has written it. ctx is not used. */
enum err record_known(void *ctx, const struct log_record *record, char text[256]);
/* The first format of a store that may have such a record. */
uint32_t record_format(void *ctx, const struct log_record *record);
