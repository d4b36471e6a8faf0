/* broker/admin/admin_tree.c: a task and everything below it is cancelled or interrupted, however much that is: parents first, in pieces,
 * the answer behind the last. In the flow: frame -> ROUTE -> admin; turn -> trees_run -> log ... -> applied -> the next ones -> REPLY.
 *
 * 1. At most TREE_STEP tasks of one tree are under way; what they had made by then is found when it is their turn.
 * 2. A tree ends early with its session: nobody is left whose rules would say what it may touch. Who asks again goes on. */
#include "admin.h"
#include "broker/lookup/task_lookup.h"
#include "broker/refusals/refuse.h"
#include "broker/session/session.h"
#include "broker/tasks/steps/steps.h"

enum { TREES_MAX = 64, TREE_STEP = 1024 };

struct felling {
	struct felling *next;
	struct conn *conn;
	uint32_t correlation;
	bool interrupt, over;
	struct buf tasks;      /* u64 each: those that were dealt with, parents first */
	size_t at;             /* whose children are next, */
	uint64_t child;        /* behind this one */
	uint32_t under_way;    /* records */
	uint64_t affected, asked;
	enum err code;         /* the first refusal */
	char text[256];
	struct buf reason;
};

/* ERR_AGAIN: the log has no room for it now, or the types of old tasks are still being read. */
static enum err fell(struct shard *s, struct felling *x, uint64_t task, uint32_t *records)
{
	char text[256] = "";
	uint64_t now_ms = s->clock.wall_ms;
	struct found_task found;
	*records = 0;
	enum err e = task_lookup(x->conn->session, NULL, task, ACCESS_CONTROL, &found, text);
	if (e == ERR_OK) {
		const struct span reason = buf_span(&x->reason);
		e = x->interrupt ? tasks_propose_interrupt(s->tasks, s->log, task, reason, now_ms, records, text)
				 : tasks_propose_cancel(s->tasks, s->log, task, reason, now_ms, records, text);
	}
	if (e == ERR_RESOURCE_EXHAUSTED || e == ERR_AGAIN)
		return ERR_AGAIN;
	x->asked += e == ERR_OK && tasks_is_asked(s->tasks, task);
	x->affected += e == ERR_OK && *records == 0;
	x->under_way += *records;
	buf_append(&x->tasks, &task, sizeof task);
	if (e != ERR_OK && x->code == ERR_OK) {
		x->code = e;
		memcpy(x->text, text, sizeof text);
	}
	return ERR_OK;
}

static uint64_t next_task(struct shard *s, struct felling *x)
{
	for (; x->at < x->tasks.len / sizeof(uint64_t); x->at++, x->child = 0) {
		uint64_t parent;
		memcpy(&parent, x->tasks.data + x->at * sizeof parent, sizeof parent);
		uint64_t child = tasks_child(s->tasks, parent, x->child);
		while (child != 0 && !x->interrupt && steps_is_compensation(s->tasks, parent, child))
			child = tasks_child(s->tasks, parent, x->child = child);
		if (child != 0)
			return child;
	}
	return 0;
}

static void tree_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	struct felling *x = p->owner;
	(void)s;
	x->affected += applied->affected;
	x->under_way--;
}

static void step(struct shard *s, struct felling *x)
{
	bool gone = !x->conn->session || x->conn->gone || x->conn->closing;
	uint64_t task = gone ? 0 : next_task(s, x);
	uint32_t records;
	for (uint32_t i = 0; task != 0 && i < TREE_STEP; i++) {
		enum err before = x->code;
		if (fell(s, x, task, &records) != ERR_OK)
			break;
		if (x->code == ERR_WRONG_STATE && before == ERR_OK)
			x->code = ERR_OK; /* it has ended: in a tree that is no refusal */
		x->child = task;
		task = next_task(s, x);
	}
	x->over = task == 0;
	if (x->under_way > 0)
		confirm_push(s, &(struct pending){ .applied = tree_applied, .origin = APPLIED_ADMIN, .records = x->under_way, .conn = x->conn,
						   .owner = x });
}

static void tree_free(struct felling *x)
{
	buf_free(&x->tasks);
	buf_free(&x->reason);
	free(x);
}

static void finish(struct felling **at)
{
	struct felling *x = *at;
	*at = x->next;
	tenant_give(x->conn->tenant, STOCK_TREES, 1);
	admin_unchanged(x->conn, x->correlation, x->code, x->code ? x->text : "", x->affected, x->asked);
	conn_unref(x->conn);
	tree_free(x);
}

enum err admin_tree(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct shard *s = c->s;
	uint32_t records;
	if (tenant_room(c->tenant, STOCK_TREES, TREES_MAX) == 0) {
		admin_reply(c, correlation, ERR_RESOURCE_EXHAUSTED, "too many task trees are being cancelled; try again later", 0);
		return ERR_OK;
	}
	struct felling *x = zalloc(sizeof *x);
	*x = (struct felling){ .next = s->upkeep->trees, .conn = c, .correlation = correlation, .interrupt = m->verb == VERB_TASK_INTERRUPT };
	buf_append(&x->reason, m->text.data, m->text.len);
	s->upkeep->trees = x;
	tenant_take(c->tenant, STOCK_TREES, 1);
	c->refs++;
	if (fell(s, x, m->tasks.at[0], &records) != ERR_OK)
		x->code = refuse_batch_full(x->text);
	if (x->code == ERR_WRONG_STATE && next_task(s, x) != 0)
		x->code = ERR_OK;
	x->over = x->code != ERR_OK;
	if (x->under_way > 0)
		confirm_push(s, &(struct pending){ .applied = tree_applied, .origin = APPLIED_ADMIN, .records = x->under_way, .conn = c, .owner = x });
	return ERR_OK;
}

void trees_run(struct shard *s)
{
	for (struct felling **at = &s->upkeep->trees, *x; (x = *at) != NULL;) {
		if (x->under_way == 0 && !x->over && s->stop.stage == STOP_NOT)
			step(s, x);
		if (x->under_way == 0 && x->over)
			finish(at);
		else
			at = &x->next;
	}
}

void trees_free(struct shard *s)
{
	while (s->upkeep->trees) {
		struct felling *next = s->upkeep->trees->next;
		tree_free(s->upkeep->trees);
		s->upkeep->trees = next;
	}
}
