/* broker/history/copy.h: fills a gap in this node's history with the files of another node. broker/cluster/history_copy.c moves the bytes.
 *
 *   both nodes close their files at a log entry -> the other lists them -> each is copied whole -> they replace this node's older files
 *
 * 1. A copied file is searched at once, but the gap is reported until the last one has arrived. After a crash, the copy starts again.
 * 2. Tasks that finish meanwhile go to new files. A few are then in two files, which a search tolerates.
 * 3. A file is given only by a node that has done every erasure that the receiver knows of. After a later one, the receiver drops it. */
#pragma once

#include "history.h"

#define HISTORY_INCOMING "history/incoming"

/* The date before which the history lacks tasks of every kind, or has a hole that a copy could fill. 0 = it has no such gap. */
uint64_t history_gap_ms(const struct history *h);
/* The same, as a crash or a backup would leave it: copied files count once a manifest lists them. */
uint64_t history_saved_gap_ms(const struct history *h);
/* The last log entry that has asked for an erasure, as far as this process knows. */
uint64_t history_erasure_index(const struct history *h);

/* ---- the giver ---- */

/* Lists the files that have all tasks up to this log entry. False: ask again soon. */
bool history_list(struct history *h, uint64_t index, struct buf *out);
/* Returns a number that changes whenever rows are overwritten, or 0 unless all erasures up to this log entry are done. */
uint64_t history_clean_version(const struct history *h, uint64_t index);
void history_file_name(uint32_t number, char name[32]);

/* ---- the receiver ---- */

/* False if history_max has made this node delete files early, or if a full disk has and there is still no space for them. Also false while
 * there is no space for a copy that has failed for lack of it. */
bool history_has_room_for_copy(const struct history *h);
bool history_is_at_limit(const struct history *h); /* the first of those */
/* Closes the files that a copy as of this log entry will replace. False: call it again soon. */
bool history_copy_prepare(struct history *h, uint64_t index);
/* False if the list is invalid, or the copy could only be trimmed again. */
bool history_copy_begin(struct history *h, struct span list, uint64_t giver_gap_ms);
/* Is the writer between two operations? Call history_copy_next only then, because it may delete files. */
bool history_copy_may_finish(const struct history *h);
/* The number of the giver's file that is to be put at HISTORY_INCOMING next. 0: the copy is complete. */
uint32_t history_copy_next(struct history *h);
/* ERR_OK: that file has arrived. ERR_NOT_FOUND: the giver has deleted it. Anything else: it is asked for again. */
void history_copy_fetched(struct history *h, enum err e);
/* A file has not fitted on the disk. Call it before history_copy_end. */
void history_copy_lacks_space(struct history *h);
void history_copy_end(struct history *h); /* gives up, if it is not complete */
