/* broker/tasks/limits/queue_bytes.c: see queue_bytes.h. docs/diskformat.md has the bytes of the part. */
#include "queue_bytes.h"

#include "broker/state/blob_marks.h"
#include "broker/state/sort.h"
#include "broker/tasks/tasks_impl.h"

enum { PART_VERSION = 1, MIXED_BYTES = 64 << 10 /* the most in a lot whose tasks differ in size */, ALIKE_DIVISOR = 8, LOTS_MIN = 2 };

struct lot { uint64_t first_task, count, bytes; }; /* as on disk */

struct queue_lots {
	struct lot *at;
	uint32_t count, cap, empty;
	uint32_t hint; /* the lot of the last task that went */
	uint64_t bytes;
};

/* ---- the lots of one queue ---- */

static struct queue_lots *lots_of(struct tasks *t, uint32_t queue)
{
	if (queue > t->lots.queue_cap) {
		const uint32_t old = t->lots.queue_cap, cap = MAX_OF(queue, 2 * old);
		t->lots.of_queue = mem_resize(t, t->lots.of_queue, old * sizeof(struct queue_lots), cap * sizeof(struct queue_lots));
		memset(t->lots.of_queue + old, 0, (cap - old) * sizeof(struct queue_lots));
		t->lots.queue_cap = cap;
	}
	return &t->lots.of_queue[queue - 1];
}

static void resize(struct tasks *t, struct queue_lots *lots, uint32_t cap)
{
	lots->at = mem_resize(t, lots->at, lots->cap * sizeof *lots->at, cap * sizeof *lots->at);
	lots->cap = cap;
}

static void append(struct tasks *t, struct queue_lots *lots, struct lot lot)
{
	if (lots->count == lots->cap)
		resize(t, lots, MAX_OF((uint32_t)LOTS_MIN, lots->cap + lots->cap / 2));
	lots->at[lots->count++] = lot;
	lots->bytes += lot.bytes;
	t->lots.tasks += lot.count;
}

static bool may_join(const struct lot *lot, const struct lot *more)
{
	if (lot->bytes + more->bytes <= MIXED_BYTES)
		return true;

	const uint64_t mean = lot->bytes / lot->count, other = more->bytes / more->count;
	return MAX_OF(mean, other) - MIN_OF(mean, other) <= mean / ALIKE_DIVISOR;
}

static void add(struct tasks *t, struct queue_lots *lots, struct lot more)
{
	struct lot *last = lots->count > 0 ? &lots->at[lots->count - 1] : NULL;
	if (!last || !may_join(last, &more)) {
		append(t, lots, more);
		return;
	}

	last->count += more.count;
	last->bytes += more.bytes;
	lots->bytes += more.bytes;
	t->lots.tasks += more.count;
}

/* The last lot that does not begin behind the task. There is at least one lot. */
static struct lot *find(struct queue_lots *lots, uint64_t task)
{
	const uint32_t hint = lots->hint;
	if (hint < lots->count && lots->at[hint].first_task <= task && (hint + 1 == lots->count || task < lots->at[hint + 1].first_task))
		return &lots->at[hint];

	uint32_t low = 0, high = lots->count;
	while (high - low > 1) {
		const uint32_t middle = low + (high - low) / 2;
		*(lots->at[middle].first_task <= task ? &low : &high) = middle;
	}
	lots->hint = low;
	return &lots->at[low];
}

/* The empty lots in between go once they are the majority, so that each costs constant time. */
static void remove_empty(struct tasks *t, struct queue_lots *lots)
{
	for (; lots->count > 0 && lots->at[lots->count - 1].count == 0; lots->count--)
		lots->empty--;

	if (lots->empty > lots->count / 2) {
		uint32_t kept = 0;
		for (uint32_t i = 0; i < lots->count; i++)
			if (lots->at[i].count > 0)
				lots->at[kept++] = lots->at[i];
		lots->count = kept;
		lots->empty = 0;
	}
	if (lots->cap > LOTS_MIN && lots->count < lots->cap / 4)
		resize(t, lots, MAX_OF((uint32_t)LOTS_MIN, 2 * lots->count));
}

/* ---- tasks come and go ---- */

static uint64_t blob_bytes(const struct tasks *t, uint64_t task)
{
	const struct blob *blob = blob_of_payload(t->blobs, task);
	return blob ? blob->size : 0;
}

void queue_bytes_add(struct tasks *t, uint32_t queue, uint64_t first_task, const uint32_t *sizes, uint32_t count, bool are_blobs)
{
	struct queue_lots *lots = lots_of(t, queue);
	struct lot lot = { .first_task = first_task };

	for (uint32_t i = 0; i < count; i++) {
		const uint64_t size = are_blobs ? blob_bytes(t, first_task + i) : sizes[i];
		if (lot.count > 0 && lot.bytes + size > MIXED_BYTES) {
			add(t, lots, lot);
			lot = (struct lot){ .first_task = first_task + i };
		}
		lot.count++;
		lot.bytes += size;
	}
	if (lot.count > 0)
		add(t, lots, lot);
}

void queue_bytes_drop(struct tasks *t, uint32_t queue, uint64_t task)
{
	struct queue_lots *lots = queue > 0 && queue <= t->lots.queue_cap ? &t->lots.of_queue[queue - 1] : NULL;
	struct lot *lot = lots && lots->count > 0 ? find(lots, task) : NULL;
	if (!lot || lot->count == 0) /* a start that has not come to queue_bytes_complete yet */
		return;

	const uint64_t bytes = lot->bytes / lot->count;
	lot->bytes -= bytes;
	lots->bytes -= bytes;
	t->lots.tasks--;
	if (--lot->count == 0) {
		lots->empty++;
		remove_empty(t, lots);
	}
}

uint64_t queue_bytes_of(const struct tasks *t, uint32_t queue)
{
	return queue <= t->lots.queue_cap ? t->lots.of_queue[queue - 1].bytes : 0;
}

void queue_bytes_free(struct tasks *t)
{
	for (uint32_t i = 0; i < t->lots.queue_cap; i++)
		if (t->lots.of_queue[i].cap > 0)
			resize(t, &t->lots.of_queue[i], 0);
	t->lots.of_queue = mem_resize(t, t->lots.of_queue, t->lots.queue_cap * sizeof(struct queue_lots), 0);
	t->lots.queue_cap = 0;
	t->lots.tasks = 0;
}

/* ---- without the part ---- */

struct estimate {
	struct tasks *t;
	const struct task_segment *s;
	uint64_t segment_bytes;
	const uint64_t *blob_task; /* the next one whose payload is a blob; the list ends with NEVER */
};

static bool collect_blob_task(void *list, enum blob_owner owner, uint64_t task)
{
	if (owner == BLOB_OF_PAYLOAD)
		buf_append(list, &task, sizeof task);
	return true;
}

/* Where the lot that begins with `first` ends, at the latest at `end`. A large record gets a lot of its own. */
static uint32_t lot_end(const struct task_segment *s, uint32_t first, uint32_t end)
{
	const uint32_t far = s->offsets ? s->offsets[first] + MIXED_BYTES / 8 : 0;
	if (!s->offsets || (end < s->count && s->offsets[end] < far))
		return end;

	const uint32_t beyond = segment_first_from(s, first, far);
	const uint32_t last_near = segment_first_from(s, first, s->offsets[beyond - 1]);
	return MIN_OF(last_near > first ? last_near : beyond, end);
}

/* The space in the log for each of these tasks. It includes padding, and other records up to the next submission. */
static uint64_t space_each(const struct estimate *x, uint32_t first, uint32_t end)
{
	const struct task_segment *s = x->s;
	if (!s->offsets)
		return PIN_GUESS; /* compaction has moved them all */

	if (first > 0 && s->offsets[first - 1] == s->offsets[first])
		first = segment_first_from(s, 0, s->offsets[first]);
	if (end < s->count && s->offsets[end] == s->offsets[end - 1])
		end = segment_first_from(s, end, s->offsets[end] + 1);

	const uint64_t from = s->offsets[first] * 8ull, to = end < s->count ? s->offsets[end] * 8ull : MAX_OF(x->segment_bytes, from);
	return MIN_OF((to - from) / (end - first), (uint64_t)LIMIT_PAYLOAD_BYTES);
}

/* Adds the live tasks of one queue from `first` to before `end`. */
static void estimate_run(struct estimate *x, uint32_t queue, uint32_t first, uint32_t end)
{
	const struct task_segment *s = x->s;

	for (uint32_t to; first < end; first = to) {
		const uint64_t task = s->base + first;
		while (*x->blob_task < task)
			x->blob_task++;

		const bool is_blob = *x->blob_task == task;
		to = is_blob ? first + 1 : lot_end(s, first, (uint32_t)MIN_OF((uint64_t)end, *x->blob_task - s->base));
		const uint32_t live = segment_count_live(s, first, to - first);
		if (live > 0)
			add(x->t, lots_of(x->t, queue), (struct lot){ task, live, is_blob ? blob_bytes(x->t, task) : live * space_each(x, first, to) });
	}
}

void queue_bytes_complete(struct tasks *t, struct log *log)
{
	uint64_t live = 0;
	for (uint32_t i = 0; i < t->segment_count; i++)
		live += t->segments[i]->live_count;
	if (live == t->lots.tasks)
		return;

	struct buf blob_tasks = { NULL, 0, 0 };
	buf_append(&blob_tasks, &(uint64_t){ NEVER }, sizeof(uint64_t));
	(void)blobs_each_task(t->blobs, collect_blob_task, &blob_tasks);
	qsort(blob_tasks.data, blob_tasks.len / sizeof(uint64_t), sizeof(uint64_t), by_u64);

	queue_bytes_free(t);
	struct estimate x = { .t = t, .blob_task = (const void *)blob_tasks.data };
	for (uint32_t i = 0; i < t->segment_count; i++) {
		const struct task_segment *s = x.s = t->segments[i];
		x.segment_bytes = log_sealed_bytes(log, s->id);
		for (uint32_t k = 0; k < s->run_count; k++)
			if (class_queue(s->runs[k].class) != 0)
				estimate_run(&x, class_queue(s->runs[k].class), s->runs[k].first, k + 1 < s->run_count ? s->runs[k + 1].first : s->count);
	}
	buf_free(&blob_tasks);
}

/* ---- the checkpoint ---- */

struct stored_queue { uint32_t queue, lots; };

void queue_bytes_put(const struct tasks *t, struct buf *out)
{
	buf_append(out, &(uint64_t){ PART_VERSION }, sizeof(uint64_t));
	for (uint32_t id = 1; id <= t->lots.queue_cap; id++) {
		const struct queue_lots *lots = &t->lots.of_queue[id - 1];
		if (lots->count == 0)
			continue;

		buf_append(out, &(struct stored_queue){ id, lots->count - lots->empty }, sizeof(struct stored_queue));
		for (uint32_t i = 0; i < lots->count; i++)
			if (lots->at[i].count > 0)
				buf_append(out, &lots->at[i], sizeof *lots->at);
	}
}

static bool get_queue(struct tasks *t, struct reader *r)
{
	struct stored_queue head;
	read_into(r, &head, sizeof head);
	if (r->failed || head.queue == 0 || head.queue > t->queue_count || head.lots == 0 || head.lots > r->rest.len / sizeof(struct lot))
		return false;

	struct queue_lots *lots = lots_of(t, head.queue);
	if (lots->count > 0)
		return false;

	resize(t, lots, head.lots);
	for (uint64_t from = 1; lots->count < head.lots;) {
		struct lot lot;
		read_into(r, &lot, sizeof lot);
		if (lot.first_task < from || lot.first_task >= t->next_task || lot.count == 0 || lot.count > t->next_task)
			return false;
		append(t, lots, lot);
		from = lot.first_task + 1;
	}
	return true;
}

void queue_bytes_get(struct tasks *t, struct span section)
{
	struct reader r = { .rest = section };
	bool is_valid = read_u64(&r) == PART_VERSION;
	while (is_valid && r.rest.len > 0)
		is_valid = get_queue(t, &r);
	if (!is_valid)
		queue_bytes_free(t);
}
