/* broker/admin/admin_compact.c: rewrites the log on request, so that the bytes of erased and forgotten tasks leave the disk.
 *
 *   mark -> seal -> copy what is still needed -> mark -> checkpoint -> the old segments are deleted -> the history has erased
 *        -> the other nodes have done the same, or are named in the REPLY
 *
 * 1. The first mark stops every member from reusing the segment files that it has at that moment.
 * 2. The segment after the last of those may be a reused file already, with old bytes beyond its end. The second mark makes sure that it
 *    is written to, so that the checkpoint seals it, which truncates it.
 * 3. One runs at a time. It goes on if its client leaves, and ends with this leader. */
#include "admin_edit.h"

#include "admin.h"
#include "broker/history/history.h"
#include "broker/session/feature.h"
#include "broker/session/memory.h"
#include "broker/tasks/edit/edit.h"

enum { LOOK_MS = 50, CHECKPOINT_AGAIN_MS = 5000, STALL_MS = 60000, NODES_MS = 30000 };

struct compact_job {
	struct conn *conn;
	uint32_t correlation;
	enum { STEP_MARK, STEP_SEAL, STEP_COPY, STEP_MARK_AGAIN, STEP_DELETE, STEP_HISTORY, STEP_NODES, STEP_DONE } step;
	bool marking;            /* a mark is not applied yet */
	uint32_t below;          /* the segments below this one are to go */
	uint64_t left;           /* what the step has yet to do, in its own unit */
	uint64_t progress_ms;    /* when that last became less */
	uint64_t checkpoint_ms;  /* when to ask for a checkpoint (again) */
	uint64_t chunks;         /* that the history has read for erasures; a checkpoint waits for those */
	char nodes[256];         /* that may still have the data */
	struct timer timer;
};

static void next_step(struct shard *s, struct compact_job *job)
{
	job->step++;
	job->left = UINT64_MAX;
	job->progress_ms = s->clock.now_ms;
	job->checkpoint_ms = 0;
}

static void mark_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	struct compact_job *job = p->owner;
	(void)applied;
	job->marking = false;
	if (job->step == STEP_MARK)
		job->below = log_segments(s->log).active + 1;
	next_step(s, job);
}

static void mark(struct shard *s, struct compact_job *job)
{
	job->marking = tasks_propose_erase_mark(s->log);
	if (!job->marking)
		return;
	hold_urgent(s);
	confirm_push(s, &(struct pending){ .applied = mark_applied, .origin = APPLIED_ADMIN, .records = 1, .conn = job->conn, .owner = job });
}

static void note_left(struct shard *s, struct compact_job *job, uint64_t left)
{
	if (left < job->left)
		job->progress_ms = s->clock.now_ms;
	job->left = left;
	if (left == 0)
		next_step(s, job);
}

static void checkpoint_until(struct shard *s, struct compact_job *job, uint64_t left)
{
	if (left > 0 && job->checkpoint_ms <= s->clock.now_ms) {
		log_checkpoint_now(s->log);
		job->checkpoint_ms = s->clock.now_ms + CHECKPOINT_AGAIN_MS;
	}
	note_left(s, job, left);
}

static void copy(struct shard *s, struct compact_job *job)
{
	uint64_t held = tasks_held_below(s->tasks, job->below);
	if (held > 0 && log_room(s->log) == LOG_ROOM_OK) {
		tasks_compact_below(s->tasks, job->below);
		s->compaction.again = true;
	}
	note_left(s, job, held);
}

static void await_nodes(struct shard *s, struct compact_job *job)
{
	uint32_t left = s->config.cluster ? s->config.cluster->unpurged(s, job->below, job->nodes) : 0;
	if (job->checkpoint_ms == 0) /* they have been asked for one already */
		job->checkpoint_ms = s->clock.now_ms + CHECKPOINT_AGAIN_MS;
	checkpoint_until(s, job, s->clock.now_ms < job->progress_ms + NODES_MS ? left : 0);
}

static void step(struct shard *s, struct compact_job *job)
{
	const struct log_segments at = log_segments(s->log);
	switch (job->step) {
	case STEP_MARK:
	case STEP_MARK_AGAIN: mark(s, job); break;
	case STEP_SEAL: checkpoint_until(s, job, at.unsealed < job->below); break;
	case STEP_COPY: copy(s, job); break;
	case STEP_DELETE: checkpoint_until(s, job, (at.unsealed <= job->below) + job->below - MIN_OF(at.oldest, job->below)); break;
	case STEP_HISTORY: note_left(s, job, history_erasing(s->history)); break;
	case STEP_NODES: await_nodes(s, job); break;
	case STEP_DONE: break;
	}
}

static void finish(struct shard *s, enum err code, const char *text)
{
	struct compact_job *job = s->upkeep->compact;
	admin_unchanged(job->conn, job->correlation, code, text, 0, 0);
	conn_unref(job->conn);
	admin_compact_free(s);
}

static void finish_stalled(struct shard *s, const struct compact_job *job)
{
	if (log_room(s->log) != LOG_ROOM_OK)
		finish(s, ERR_DISK_FULL, "the disk is too full to rewrite the log");
	else if (job->step == STEP_COPY)
		finish(s, ERR_DAMAGED, "some records that are still needed cannot be copied, so their log files stay: they are damaged "
				       "(see hillock doctor), or too large for the present batch_size");
	else if (job->step == STEP_HISTORY)
		finish(s, ERR_TIMEOUT, "the history has not overwritten the erased tasks yet; see the broker's log");
	else
		finish(s, ERR_TIMEOUT, "the old log files are not deleted yet: a backup is running, a node is copying a snapshot, or no "
				       "checkpoint can be written");
}

static void look(struct shard *s, struct timer *timer)
{
	struct compact_job *job = CONTAINER_OF(timer, struct compact_job, timer);
	if (!job->marking && s->stop.stage != STOP_NOT) {
		finish(s, ERR_UNAVAILABLE, "the broker is stopping");
		return;
	}
	if (job->chunks != history_chunks_erased(s->history)) {
		job->chunks = history_chunks_erased(s->history);
		job->progress_ms = s->clock.now_ms;
	}
	if (!job->marking && !s->idle)
		step(s, job);
	if (job->step == STEP_DONE)
		finish(s, ERR_OK, job->nodes);
	else if (!job->marking && s->clock.now_ms >= job->progress_ms + STALL_MS)
		finish_stalled(s, job);
	else
		timer_set(s, timer, s->clock.now_ms + LOOK_MS);
}

static bool lacks_memory(const struct shard *s, char text[256])
{
	const uint64_t more = tasks_compact_memory(s->tasks, span_of(NULL, 0));
	(void)snprintf(text, 256, "rewriting the log needs %llu MiB more memory for the tasks that have not finished, and the broker would then "
		       "refuse new ones; raise memory_cap or let tasks finish, and run hillock compact", (unsigned long long)(more >> 20) + 1);
	return !memory_holds_compaction(s, more);
}

enum err admin_compact(struct conn *c, uint32_t correlation)
{
	struct shard *s = c->s;
	char text[256];
	if (s->upkeep->compact) {
		admin_reply(c, correlation, ERR_WRONG_STATE, "the log is being rewritten already; try again when that has finished", 0);
	} else if (lacks_memory(s, text)) {
		admin_refuse(c, correlation, ERR_RESOURCE_EXHAUSTED, cause_of_limit(REFUSED_memory_cap), text);
	} else if (admin_may_edit(c, correlation)) {
		struct compact_job *job = s->upkeep->compact = zalloc(sizeof *job);
		*job = (struct compact_job){ .conn = c, .correlation = correlation, .progress_ms = s->clock.now_ms, .timer.fire = look };
		c->refs++;
		s->memory.compacting = true;
		timer_set(s, &job->timer, s->clock.now_ms);
	}
	return ERR_OK;
}

void admin_compact_free(struct shard *s)
{
	if (s->upkeep->compact)
		timer_clear(s, &s->upkeep->compact->timer);
	free(s->upkeep->compact);
	s->upkeep->compact = NULL;
	s->memory.compacting = false;
}
