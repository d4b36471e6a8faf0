/* broker/records/lease_note.h: what the log has of a lease, and the body of a REC_LEASE. Only lease_note.c knows how a note is stored. */
#pragma once

#include "broker/state/records.h"

enum lease_kind {
	LEASE_FIRST, /* an at-most-once lease that version 0.1.0 has written. It has only a token and a key */
	LEASE_ONCE,  /* the task is never delivered again */
	LEASE_SOFT,  /* it is, if its holder does not come back */
	LEASE_OVER,  /* that lease has ended, and no other record says so */
};

struct lease_note {
	uint64_t task;
	uint64_t key;                      /* stands for the session, its principal and its namespace */
	uint32_t attempt, epoch;
	uint64_t execution_ms, overrun_ms; /* how long the attempt may take, and when that is over. 0 = no limit, not started */
	uint64_t heartbeat_ms, silence_ms; /* as in struct lease_terms */
	uint64_t cancel_ms;                /* if the task is being cancelled: when a silent worker is overruled */
	uint8_t kind;                      /* enum lease_kind */

	/* Earlier versions leave those that they do not know false. */
	bool unstarted : 1;    /* the worker had not reported a start */
	bool awaits_start : 1; /* it does not run the task before the broker has answered its start. Always so if detached */
	bool unsure : 1;       /* an earlier run has used an attempt without a failure. With key 0, the task has no lease */
	bool detached : 1;     /* no session has the lease: tasks/lease/detached.h */
	union {
		uint32_t stopped_epoch; /* of a session's lease: the epoch that stopped, if the worker is sure to list all its leases */
		uint32_t principal;     /* of a detached one: see tasks_principal_tag */
	};
};

enum { LEASE_HEAD_BYTES = 16, LEASE_NOTE_BYTES = 72 };
enum { LEASE_LEAVES = 1 }; /* the record's only flag: holds_deliveries */

/* One note, as in a checkpoint. */
void lease_note_put(struct buf *out, const struct lease_note *note);
struct lease_note lease_note_get(struct reader *r);

/* `body` has LEASE_HEAD_BYTES + count * LEASE_NOTE_BYTES. `holds_deliveries`: the tasks are sent once the record is durable. */
void lease_record_write(uint8_t *body, const struct lease_note *notes, uint32_t count, bool holds_deliveries);

struct lease_record {
	uint32_t count;
	bool holds_deliveries;

	/* For lease_record_next. */
	struct reader rest;
	uint8_t version;
	uint64_t first_key;
};

/* Both are for a record that has passed its checksum, and whose version is known. Ask for `count` notes. */
struct lease_record lease_record_open(struct span body);
struct lease_note lease_record_next(struct lease_record *record);
