/* broker/work/batch.c: see batch.h. In the flow: outlet -> BATCH -> deliver.
 *
 * 1. A batch is open while it has fewer tasks than the worker's batch size, and the worker has not started the task it got last.
 * 2. Open batches are a cache of fixed size. An entry that is lost or stale makes a batch smaller, and never holds a task back.
 * 3. Workers run a redelivered task alone, so such a task joins no batch.
 * 4. The batch that got the last task is filled from that task's flow key before the next key has its turn. */
#include "batch.h"

#include "restricted.h"

enum { OPEN_BATCHES = 4096 };

struct open_batch {
	uint64_t hash, last_task;
	struct session_ref session;
	uint32_t entry, slot, room; /* room: how many more tasks it takes */
};

struct batches {
	struct open_batch *chosen; /* by the last batch_choose; NULL: its tasks join no batch */
	uint32_t queue, turn_left; /* of those tasks, and how many more may go before other keys */
	struct open_batch open[OPEN_BATCHES];
};

/* Tasks with the same hash belong in one batch. */
static uint64_t batch_hash(struct shard *s, const struct outlet *o, struct span bytes, uint32_t slot)
{
	struct task_head head;
	char text[128];
	enum queue_selection selection = tasks_queue_selection(s->tasks, o->queue);
	const uint64_t place[] = { o->queue, slot, selection == SELECT_STICKY ? o->sticky : selection == SELECT_HOT ? o->hot : 0 };
	uint64_t hash = bytes_hash(span_of(place, sizeof place), s->sessions.hash_seed);
	return task_head_decode(bytes, &head, text) == ERR_OK ? bytes_hash(head.flow_key, bytes_hash(head.type, hash)) : hash;
}

/* The worker that is collecting this batch, if it can take the run now. */
static struct consumer *collector(struct shard *s, const struct outlet *o, const struct open_batch *b, const struct ready_run *run)
{
	const struct session *session = b->room > 0 ? session_get(s, b->session) : NULL;
	struct consumer *x = session ? session->consumers : NULL;
	struct task_view last;
	while (x && x->entry != b->entry)
		x = x->session_next;
	if (!x || !x->link || x->queue != o->queue || !(outlet_fits(o, run->slot)[x->group->index / 64] >> x->group->index % 64 & 1))
		return NULL;
	if (restricted_applies(s, o) && !restricted_takes(s, o, x->group, run->first_task))
		return NULL;
	return tasks_show(s->tasks, b->last_task, &last) && last.state == TASK_LEASED && last.holder == session->holder ? x : NULL;
}

uint64_t batch_preferred(struct shard *s, const struct outlet *o)
{
	struct batches *all = s->work->batches;
	const struct open_batch *b = all && all->queue == o->queue && all->turn_left > 0 ? all->chosen : NULL;
	if (b && b->last_task && collector(s, o, b, &(struct ready_run){ .slot = b->slot, .first_task = b->last_task }))
		return b->last_task;
	if (all)
		all->turn_left = 0;
	return 0;
}

struct consumer *batch_choose(struct shard *s, struct outlet *o, struct span head, struct ready_run *run)
{
	if (!s->work->batches)
		s->work->batches = zalloc(sizeof *s->work->batches);
	struct batches *all = s->work->batches;
	all->chosen = NULL;
	if (run->attempt > 1)
		return deliver_choose(s, o, run);
	uint64_t hash = batch_hash(s, o, head, run->slot);
	struct open_batch *b = &all->open[hash % OPEN_BATCHES];
	struct consumer *x = b->hash == hash ? collector(s, o, b, run) : NULL;
	if (!x) {
		x = deliver_choose(s, o, run);
		if (x->batch == 0)
			return x;
		*b = (struct open_batch){ .hash = hash, .session = x->session->ref, .entry = x->entry, .slot = run->slot, .room = x->batch };
	}
	all->queue = o->queue;
	all->turn_left = all->turn_left ? all->turn_left : b->room;
	all->chosen = b;
	run->count = MIN_OF(run->count, b->room);
	return x;
}

void batch_sent(struct shard *s, uint64_t first_task, uint32_t count)
{
	struct open_batch *b = s->work->batches->chosen;
	if (!b)
		return;
	b->last_task = first_task + count - 1;
	b->room -= count;
	s->work->batches->turn_left -= MIN_OF(s->work->batches->turn_left, count);
}
