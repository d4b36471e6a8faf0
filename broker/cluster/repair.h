/* broker/cluster/repair.h: repairs damaged batches of the log in place, with copies from other nodes. docs/adr/0023 has the reasons.
 *
 *   scan the segment -> a gap -> ask one node after the other -> prove the copy -> write, sync -> scan on
 *
 * It works with an open log and with one that does not open, and it needs no leader. */
#pragma once

#include "broker/links/link.h"
#include "storage/log/damage.h"

struct node;

enum { REPAIR_SOURCES_MAX = 32 };
enum repair_stage { REPAIR_IDLE, REPAIR_SCAN, REPAIR_CHOOSE, REPAIR_ASKED, REPAIR_WRITE, REPAIR_SYNC };

/* The node that is being asked. */
struct repair_source {
	struct node_link *link; /* NULL: the link has ended */
	uint64_t ticket, asked_ms;
	uint64_t committed;     /* what it had applied when it was chosen */
	uint64_t file_bytes;    /* of a node of 0.2.0: the size of the file that it keeps open for this ticket; 0: none */
	bool narrow;            /* one of its reads has failed: ask for no more than is needed */
};

/* What the nodes that were asked for the first batch of the gap have answered. */
struct repair_round {
	uint64_t asked[REPAIR_SOURCES_MAX];
	uint32_t asked_count;
	uint32_t refusals;  /* voters that certainly have no intact copy */
	uint64_t skip;      /* bytes from there to the next batch that one of them may have; 0: not known */
	bool has_header;    /* `skip` is from an intact header */
	struct buf damaged; /* an earlier node's damaged copy */
};

struct repair {
	struct log_damage found; /* the damage that made the last open fail; zeros if none */
	struct log_damage job;   /* the part of one segment that this attempt scans */
	enum repair_stage stage;
	struct log_scan scan;
	struct scan_gap gap;     /* the part of the current gap that is not repaired yet */
	struct repair_round round;
	struct repair_source source;
	struct buf copy;         /* the source's bytes from gap.from on */
	struct damage_proof proof; /* how much of `copy` is proven to belong there */
	uint8_t *blocks;         /* the proven bytes, aligned for the write */
	size_t written;          /* how many of them are written; at most proof.bytes */
	struct io_op op;
	int64_t result;
	int file;
	bool busy;               /* `op` is in flight */

	uint64_t batches, lost_bytes; /* of this attempt: repaired, and intact on no node */
	bool confirmed;          /* the scan found the damage that the open reported; otherwise that was a transient error */
	bool incomplete;         /* a gap is left that a later attempt may repair */
	bool wants_checkpoint;   /* it would help if the leader sealed the segment and wrote a checkpoint */
	uint64_t snapshot_from;  /* a node that lacks the batch, and whose checkpoint makes it unnecessary; 0: none */
	/* While the log does not open, attempts alternate with a sweep over its other files, so that a recovery loses as little as it can. */
	struct {
		bool due, running;
		uint32_t segment;  /* the last segment that it has scanned */
		uint32_t answered; /* how many nodes answered when it began; more make it begin again */
	} sweep;
	uint64_t began_ms, retry_ms, checkpoint_ms, warn_ms;
	uint64_t batches_total;
};

/* Starts an attempt if the log has a damaged segment or does not open. */
void repair_tick(struct node *n);
void repair_run(struct node *n);
void repair_data(struct node *n, const struct node_link *l, const struct node_msg *m);
void repair_link_ended(struct node *n, const struct node_link *l);
/* Ends the attempt and forgets the damage, because the store is closed. Waits for I/O in flight. */
void repair_cancel(struct node *n);
/* Asks the leader to seal its segment and write a checkpoint, at most once in a few election timeouts. */
void repair_ask_checkpoint(struct node *n);
