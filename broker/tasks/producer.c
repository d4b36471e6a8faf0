/* broker/tasks/producer.c: which submissions of a producer are known: runs of sequence numbers and the tasks they became.
 *
 *   propose(submit), apply(REC_SUBMIT) -> PRODUCER -> new, duplicate or stale
 *
 * Most producers live for one task, so the first run is in the producer itself. Those whose client has said goodbye are forgotten by a
 * REC_PRODUCER: nothing of them comes again. All others are remembered for producer_idle: where there is no room for a new one, that one
 * is refused. Only records of SUBMIT of version 1, which knew no such refusal, push out the oldest.
 *
 * Invariants
 *  1. Runs ascend, do not overlap, and none lies below resolved_below; neighbours that continue each other are one run.
 *  2. Sequences that were refused are in no run, so they may come again. One that repeated an idempotency key stands for the task of that.
 *  3. The list by last use has every producer once; who goes is decided by record time and that order alone.
 *  4. portions has for each principal how many of them are his. */
#include "flow/hooks.h"

struct producer *producer_find(const struct tasks *t, uint64_t id)
{
	struct map64_slot *slot = map64_find(&t->producers, id);
	return slot ? (struct producer *)(uintptr_t)slot->value : NULL;
}

static void producer_unlink(struct tasks *t, struct producer *p)
{
	if (p->older)
		p->older->newer = p->newer;
	else
		t->producer_oldest = p->newer;
	if (p->newer)
		p->newer->older = p->older;
	else
		t->producer_newest = p->older;
	p->older = p->newer = NULL;
}

static void producer_link(struct tasks *t, struct producer *p)
{
	p->older = t->producer_newest;
	p->newer = NULL;
	if (t->producer_newest)
		t->producer_newest->newer = p;
	else
		t->producer_oldest = p;
	t->producer_newest = p;
}

static void producer_free(struct tasks *t, struct producer *p)
{
	map64_remove(&t->producers, map64_find(&t->producers, p->id));
	producer_unlink(t, p);
	portion_give(&t->producer_portions, p->whose, 1);
	if (p->runs != &p->only)
		(void)mem_resize(t, p->runs, p->run_cap * sizeof *p->runs, 0);
	(void)mem_resize(t, p, sizeof *p, 0);
}

static struct producer *producer_new(struct tasks *t, uint64_t id, uint64_t whose)
{
	struct producer *p = mem_resize(t, NULL, 0, sizeof *p);
	*p = (struct producer){ .id = id, .resolved_below = 1, .whose = whose, .runs = &p->only, .run_cap = 1 };
	portion_take(&t->producer_portions, whose, 1, &t->memory);
	map64_add(&t->producers, id, (uint64_t)(uintptr_t)p, &t->memory);
	producer_link(t, p);
	return p;
}

void producer_make_room(struct tasks *t, uint64_t id)
{
	if (!producer_find(t, id) && t->producers.count >= t->rules.producers_max)
		producer_free(t, t->producer_oldest);
}

uint64_t producers_wait(const struct tasks *t, uint64_t whose, uint64_t now_ms)
{
	if (portion_fits(&t->producer_portions, whose, 1, t->producers.count, t->rules.producers_max))
		return 0;
	uint64_t over_ms = t->producer_oldest ? ms_after(t->producer_oldest->last_ms, t->rules.producer_idle_ms) : NEVER;
	return over_ms > now_ms ? over_ms - now_ms : 0;
}

struct producer *producer_use(struct tasks *t, uint64_t id, uint64_t whose, uint64_t now_ms)
{
	struct producer *p = producer_find(t, id);
	if (!p) {
		p = producer_new(t, id, whose);
	} else if (p != t->producer_newest) {
		producer_unlink(t, p);
		producer_link(t, p);
	}
	p->last_ms = now_ms;
	return p;
}

void producers_expire(struct tasks *t)
{
	while (t->producer_oldest && t->time_ms - t->producer_oldest->last_ms >= t->rules.producer_idle_ms) {
		producer_free(t, t->producer_oldest);
		t->totals.expired_producers++;
	}
}

void producers_free(struct tasks *t)
{
	while (t->producer_oldest)
		producer_free(t, t->producer_oldest);
	map64_free(&t->producers, &t->memory);
	map64_free(&t->producer_portions, &t->memory);
}

void producer_resolve(struct tasks *t, struct producer *p, uint64_t below)
{
	(void)t;
	if (below <= p->resolved_below)
		return;
	p->resolved_below = below;
	uint32_t gone = 0;
	while (gone < p->run_count && p->runs[gone].first_seq + p->runs[gone].count <= below)
		gone++;
	p->run_count -= gone;
	if (gone > 0)
		memmove(p->runs, p->runs + gone, p->run_count * sizeof *p->runs);
	if (p->run_count > 0 && p->runs[0].first_seq < below) {
		uint64_t cut = below - p->runs[0].first_seq;
		p->runs[0].first_seq += cut;
		p->runs[0].first_task += cut;
		p->runs[0].count -= (uint32_t)cut;
	}
}

/* The first run that ends behind `seq`. */
static uint32_t run_position(const struct producer *p, uint64_t seq)
{
	uint32_t low = 0, high = p->run_count;
	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		if (p->runs[middle].first_seq + p->runs[middle].count > seq)
			high = middle;
		else
			low = middle + 1;
	}
	return low;
}

uint32_t producer_stretch(const struct producer *p, uint64_t seq, uint32_t count, bool *known, uint64_t *task)
{
	*known = false;
	*task = 0;
	uint32_t i = p ? run_position(p, seq) : 0;
	if (!p || i == p->run_count)
		return count;
	const struct producer_run *run = &p->runs[i];
	if (seq < run->first_seq)
		return (uint32_t)MIN_OF(count, run->first_seq - seq);
	*known = true;
	*task = run->first_task + (seq - run->first_seq);
	return (uint32_t)MIN_OF(count, run->first_seq + run->count - seq);
}

static void runs_grow(struct tasks *t, struct producer *p)
{
	uint32_t cap = MAX_OF(p->run_cap * 2, 4u);
	bool inside = p->runs == &p->only;
	struct producer_run *runs = mem_resize(t, inside ? NULL : p->runs, inside ? 0 : p->run_cap * sizeof *runs, cap * sizeof *runs);
	if (inside)
		runs[0] = p->only;
	p->runs = runs;
	p->run_cap = cap;
}

bool producer_add(struct tasks *t, struct producer *p, uint64_t seq, uint32_t count, uint64_t task, uint32_t runs_max)
{
	uint32_t i = run_position(p, seq);
	ENSURE(seq >= p->resolved_below && count > 0);
	ENSURE(i == p->run_count || seq + count <= p->runs[i].first_seq);
	struct producer_run *before = i > 0 ? &p->runs[i - 1] : NULL;
	if (before && before->first_seq + before->count == seq && before->first_task + before->count == task) {
		before->count += count;
		return true;
	}
	if (p->run_count >= runs_max)
		return false;
	if (p->run_count == p->run_cap)
		runs_grow(t, p);
	memmove(&p->runs[i + 1], &p->runs[i], (p->run_count - i) * sizeof *p->runs);
	p->runs[i] = (struct producer_run){ seq, task, count, 0 };
	p->run_count++;
	return true;
}

/* ---- records of producers ---- */

static bool producer_append(struct log *log, const struct rec_producer *rec, const uint64_t *ids)
{
	uint64_t addr;
	uint8_t *body = log_append(log, REC_PRODUCER, sizeof *rec + rec->count * sizeof *ids, &addr);
	if (!body)
		return false;
	memcpy(body, rec, sizeof *rec);
	if (ids)
		memcpy(body + sizeof *rec, ids, rec->count * sizeof *ids);
	return true;
}

bool producer_propose_same(struct log *log, struct rec_producer same, uint64_t parent)
{
	same.version = parent ? REC_PRODUCER_PARENT : REC_VERSION;
	same.op = PRODUCER_OP_SAME;
	same.count = parent != 0;
	return producer_append(log, &same, &parent);
}

bool tasks_propose_producers_over(struct log *log, const uint64_t *producers, uint32_t count)
{
	const struct rec_producer rec = { .version = REC_VERSION, .op = PRODUCER_OP_OVER, .count = count };
	return producer_append(log, &rec, producers);
}

bool tasks_producers_short(const struct tasks *t, uint32_t more)
{
	return t->producers.count + more >= t->rules.producers_max;
}

void producer_same(struct tasks *t, struct producer *p, uint64_t seq, uint64_t task)
{
	bool known;
	uint64_t original;
	(void)producer_stretch(p, seq, 1, &known, &original);
	if (!known && seq >= p->resolved_below)
		(void)producer_add(t, p, seq, 1, task, LIMIT_PRODUCER_WINDOW);
}

void apply_producer(struct tasks *t, const struct log_record *record, struct applied *out)
{
	struct reader r = { .rest = record->body };
	struct rec_producer rec;
	read_into(&r, &rec, sizeof rec);
	ENSURE(!r.failed && rec.version <= REC_PRODUCER_PARENT && rec.op <= PRODUCER_OP_OVER);
	if (rec.version == REC_PRODUCER_PARENT)
		flow_adopt(t, read_u64(&r), rec.task);
	for (uint32_t i = 0; rec.version == REC_VERSION && i < rec.count; i++) {
		struct producer *p = producer_find(t, read_u64(&r));
		if (p)
			producer_free(t, p);
	}
	if (rec.op != PRODUCER_OP_SAME)
		return;
	struct producer *p = producer_use(t, rec.producer, rec.whose, t->time_ms);
	producer_resolve(t, p, rec.resolved_below);
	producer_same(t, p, rec.seq, rec.task);
	t->duplicates_total++;
	out->origin = APPLIED_SUBMIT;
	out->runs[out->run_count++] = (struct confirm_run){ rec.seq, rec.task, 1, ERR_OK, CONFIRM_DURABLE,
							    rec.differs ? DUPLICATE_DIFFERS : DUPLICATE };
}

/* ---- checkpoint: u32 count, then oldest first {id, resolved_below, last_ms, u64 runs, run...} ---- */

void producers_put(const struct tasks *t, struct buf *out)
{
	uint64_t count = t->producers.count;
	buf_append(out, &count, sizeof count);
	for (const struct producer *p = t->producer_oldest; p; p = p->newer) {
		uint64_t head[4] = { p->id, p->resolved_below, p->last_ms, p->run_count };
		buf_append(out, head, sizeof head);
		buf_append(out, p->runs, p->run_count * sizeof *p->runs);
	}
}

bool producers_get(struct tasks *t, struct reader *r)
{
	uint64_t count = read_u64(r);
	for (uint64_t i = 0; i < count && !r->failed; i++) {
		uint64_t head[4];
		read_into(r, head, sizeof head);
		if (r->failed || head[0] == 0 || head[3] > LIMIT_PRODUCER_WINDOW || producer_find(t, head[0]))
			return false;
		struct producer *p = producer_new(t, head[0], 0);
		p->resolved_below = head[1];
		p->last_ms = head[2];
		for (uint64_t k = 0; k < head[3]; k++) {
			struct producer_run run;
			read_into(r, &run, sizeof run);
			uint64_t above = p->run_count ? p->runs[p->run_count - 1].first_seq + p->runs[p->run_count - 1].count
						      : p->resolved_below;
			if (r->failed || run.first_seq < above || run.count == 0 || run.first_seq + run.count < run.first_seq)
				return false;
			if (!producer_add(t, p, run.first_seq, run.count, run.first_task, LIMIT_PRODUCER_WINDOW))
				return false;
		}
	}
	return !r->failed;
}

/* Whose they are stands beside them: u64 count, then oldest first {id, whose}, of those that are somebody's. */
void producer_owners_put(const struct tasks *t, struct buf *out)
{
	uint64_t count = 0;
	size_t at = out->len;
	buf_append(out, &count, sizeof count);
	for (const struct producer *p = t->producer_oldest; p; p = p->newer) {
		const uint64_t pair[2] = { p->id, p->whose };
		if (p->whose == 0)
			continue;
		buf_append(out, pair, sizeof pair);
		count++;
	}
	memcpy(out->data + at, &count, sizeof count);
}

bool producer_owners_get(struct tasks *t, struct reader *r)
{
	uint64_t count = read_u64(r);
	for (uint64_t i = 0; i < count; i++) {
		uint64_t pair[2];
		read_into(r, pair, sizeof pair);
		struct producer *p = r->failed ? NULL : producer_find(t, pair[0]);
		if (!p || p->whose != 0 || pair[1] == 0)
			return false;
		p->whose = pair[1];
		portion_take(&t->producer_portions, p->whose, 1, &t->memory);
	}
	return !r->failed;
}
