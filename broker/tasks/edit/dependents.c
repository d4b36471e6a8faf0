/* broker/tasks/edit/dependents.c: see dependents.h. */
#include "dependents.h"

#include "broker/tasks/after.h"
#include "broker/tasks/dedup/exclusive.h"
#include "reopen_group.h"

/* The cancellation of a whole group is also meant for those of its tasks that had ended by then. */
static bool is_of_cancelled_group(const struct tasks *t, uint64_t task)
{
	return group_recalled(t, task, COUNTED_NOT) == COUNTED_RECALLED;
}

/* The state is asked first: a task that was retried may have no object, while its recent outcome is still the cancellation. */
static bool is_dependent(const struct tasks *t, uint64_t task)
{
	if (after_outcome(t, task) != TASK_CANCELLED)
		return false;

	const struct hot *h = hot_find(t, task);
	const uint16_t code = h ? h->code : t->recent[task & t->recent_mask].code;
	return code == ERR_DEPENDENCY && !is_of_cancelled_group(t, task);
}

/* ---- finding ---- */

struct search {
	struct tasks *t;
	struct dependents found;
	uint64_t visits_max;
	struct map64 seen;
	struct buf pending; /* u64: tasks whose readers are still to be visited */
};

static void visit(struct search *s, uint64_t task, uint64_t earlier)
{
	s->found.is_cut_short = s->found.visited == s->visits_max;
	if (s->found.is_cut_short)
		return;

	const struct wait *w = wait_find(s->t, task);
	const bool is_open = after_outcome(s->t, task) == TASK_READY;
	s->found.visited++;
	s->found.is_cascading |= w && w->doom == ERR_DEPENDENCY;
	if (!is_open && !is_dependent(s->t, task))
		return;

	if (!is_open)
		buf_append(&s->found.links, &(struct dependent_link){ task, earlier }, sizeof(struct dependent_link));
	if (!map64_find(&s->seen, task)) {
		map64_add(&s->seen, task, 0, NULL);
		buf_append(&s->pending, &task, sizeof task);
	}
}

static int by_task_and_earlier(const void *a, const void *b)
{
	const struct dependent_link *x = a, *y = b;
	if (x->task != y->task)
		return x->task < y->task ? -1 : 1;
	return x->earlier < y->earlier ? -1 : x->earlier > y->earlier;
}

/* A task that has failed twice has each of its readers twice. */
static void sort_links(struct buf *links)
{
	struct dependent_link *all = (void *)links->data;
	const size_t count = links->len / sizeof *all;
	if (count == 0)
		return;

	size_t kept = 1;
	qsort(all, count, sizeof *all, by_task_and_earlier);
	for (size_t i = 1; i < count; i++)
		if (by_task_and_earlier(&all[i], &all[kept - 1]) != 0)
			all[kept++] = all[i];
	links->len = kept * sizeof *all;
}

struct dependents dependents_find(struct tasks *t, uint64_t root, uint64_t visits_max)
{
	struct search s = { .t = t, .visits_max = visits_max };
	buf_append(&s.pending, &root, sizeof root);
	while (s.pending.len > 0 && !s.found.is_cut_short) {
		uint64_t task;
		s.pending.len -= sizeof task;
		memcpy(&task, s.pending.data + s.pending.len, sizeof task);

		const struct u64s readers = inputs_readers(t, task);
		for (uint32_t i = 0; i < readers.count && !s.found.is_cut_short; i++)
			visit(&s, readers.at[i], task);

		const struct group *g = group_of(t, task);
		if (g && g->callback)
			visit(&s, g->callback, 0);
	}

	map64_free(&s.seen, NULL);
	buf_free(&s.pending);
	sort_links(&s.found.links);
	return s.found;
}

/* ---- proposing ---- */

static bool is_among(struct u64s tasks, uint64_t task)
{
	for (uint32_t i = 0; i < tasks.count; i++)
		if (tasks.at[i] == task)
			return true;
	return false;
}

static bool is_by_sequence(const struct dependent_link *link, const struct dependent_head *head)
{
	return head->back_count > 0 && link->earlier != 0 && !is_among(head->after, link->earlier);
}

bool dependent_is_traced(const struct dependent_link *links, size_t link_count, const struct dependent_head *head)
{
	uint32_t backs_found = 0;
	for (size_t i = 0; i < link_count; i++)
		backs_found += is_by_sequence(&links[i], head);
	return backs_found >= head->back_count;
}

bool dependent_has_lost_group(const struct tasks *t, uint64_t task, const struct dependent_head *head)
{
	return (head->is_member && !group_of(t, task)) || (head->is_callback && !group_of_callback(t, task));
}

/* One that is done is left out, because apply may no longer know its outcome. */
static void add_earlier(const struct tasks *t, struct buf *body, struct rec_dependent *item, uint64_t earlier)
{
	if (after_outcome(t, earlier) == TASK_DONE)
		return;

	buf_append(body, &earlier, sizeof earlier);
	item->earlier_count++;
}

void dependents_add(const struct tasks *t, struct buf *body, const struct dependent_link *links, size_t link_count,
		    const struct dependent_head *head)
{
	const uint64_t ready_ms = head->delay_ms ? ms_after(head->submitted_ms, head->delay_ms) : 0;
	struct rec_dependent item = { .task = links[0].task, .ready_ms = ready_ms, .is_callback = head->is_callback };
	const size_t start = body->len;
	(void)buf_extend(body, sizeof item);
	for (uint32_t i = 0; i < head->after.count; i++)
		add_earlier(t, body, &item, head->after.at[i]);
	for (size_t i = 0; i < link_count; i++)
		if (is_by_sequence(&links[i], head))
			add_earlier(t, body, &item, links[i].earlier);

	memcpy(body->data + start, &item, sizeof item);
}

bool dependents_propose(const struct tasks *t, struct log *log, uint64_t root, struct span body)
{
	const struct hot *h = hot_find(t, root);
	const struct rec_dependents rec = { .version = REC_VERSION, .root_end = h && !h->counted ? h->final : TASK_UNKNOWN, .root = root };
	uint64_t addr;
	uint8_t *record = log_append(log, REC_DEPENDENTS, sizeof rec + body.len, &addr);
	if (!record)
		return false;

	memcpy(record, &rec, sizeof rec);
	memcpy(record + sizeof rec, body.data, body.len);
	return true;
}

/* ---- applying ---- */

/* So that a cancelled callback can wait for this member again, even if it was submitted behind the callback. */
static void count_next_end(struct tasks *t, struct hot *h, uint8_t first_end)
{
	struct group *g = group_of(t, h->task);
	const bool has_cancelled_callback = g && g->callback && is_dependent(t, g->callback);
	if (has_cancelled_callback && h->counted == COUNTED && group_uncount(t, g, first_end))
		h->counted = COUNTED_NOT;
}

/* Fills t->found with the open ones. False if one of them is neither open nor done. */
static bool find_open(struct tasks *t, uint64_t task, struct span earlier)
{
	t->found.len = 0;
	for (struct reader r = { .rest = earlier }; r.rest.len > 0;) {
		const uint64_t before = read_u64(&r);
		const enum task_state state = before >= task || task_in_doubt(t, before) ? TASK_UNKNOWN : after_outcome(t, before);
		if (state == TASK_READY)
			buf_append(&t->found, &before, sizeof before);
		else if (state != TASK_DONE)
			return false;
	}
	return true;
}

static bool resume(struct tasks *t, const struct rec_dependent *item, struct span earlier, uint64_t now_ms)
{
	const bool can_run = task_can_redrive(t, item->task) && !tasks_unique_rival(t, item->task);
	if (!can_run || !is_dependent(t, item->task) || !find_open(t, item->task, earlier))
		return false;

	struct group *g = item->is_callback ? group_of_callback(t, item->task) : NULL;
	if (item->is_callback && !(g && group_can_reopen(t, g, &t->found)))
		return false;
	if (!after_room(t, (const void *)t->found.data, (uint32_t)(t->found.len / sizeof(uint64_t))))
		return false;

	struct hot *h = hot_find(t, item->task);
	const bool has_ended_once = h->counted == COUNTED_NOT;
	task_reopen(t, h, now_ms);
	if (has_ended_once)
		count_next_end(t, h, TASK_CANCELLED);
	if (g)
		group_reopen(g);

	const struct dependency d = { .found = &t->found, .callback_of = g && !group_over(g) ? g : NULL, .policy = ON_FAILURE_CANCEL };
	h->ready_ms = item->ready_ms > now_ms ? item->ready_ms : 0;
	if (after_blocks(&d))
		after_attach(t, h, &d);
	if (t->begun)
		view_enter(t, h, now_ms, false);
	return true;
}

void apply_dependents(struct tasks *t, const struct log_entry *entry, const struct log_record *record, struct applied *out)
{
	struct reader r = { .rest = record->body };
	struct rec_dependents rec;
	read_into(&r, &rec, sizeof rec);
	ENSURE(!r.failed && rec.version == REC_VERSION && rec.root_end < TASK_STATES);
	out->origin = APPLIED_ADMIN;

	struct hot *root = hot_find(t, rec.root);
	if (root && root->final == TASK_UNKNOWN && rec.root_end > TASK_DONE)
		count_next_end(t, root, rec.root_end);

	while (r.rest.len > 0) {
		struct rec_dependent item;
		read_into(&r, &item, sizeof item);
		const struct span earlier = read_bytes(&r, item.earlier_count * sizeof(uint64_t));
		ENSURE(!r.failed);
		out->affected += resume(t, &item, earlier, entry->time_ms);
	}
}
