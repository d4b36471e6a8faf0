/* broker/work/parent.c: see parent.h. In the flow: SUBMIT -> PARENT -> submit.c.
 *
 * An inherited parent that is not held refuses nothing, and the task is made without it. The program that inherited it may have outlived
 * its task, or may be submitting to another broker, and never asked for a parent. */
#include "parent.h"

#include "broker/lookup/task_lookup.h"
#include "broker/tasks/lease/claims.h"
#include "detached.h"
#include "wire/base/parent_proof.h"

static const struct holder *proven_holder(const struct session *session, uint64_t parent, uint64_t proof)
{
	struct task_view view;
	if (parent == 0 || proof == 0 || !tasks_show(session->shard->tasks, parent, &view) || !view.holder)
		return NULL;
	const struct session *worker = tasks_holder_ctx(view.holder);
	if (!worker)
		return detached_holder(session, parent, proof);

	bool same_user = strcmp(worker->vnet, session->vnet) == 0 && strcmp(worker->who.name, session->who.name) == 0;
	return same_user && parent_proof(worker->id, parent) == proof ? view.holder : NULL;
}

enum err parent_await(struct session *session, const struct task_head *head)
{
	struct shard *s = session->shard;
	if (!tasks_wait_for_holders(s->tasks) && tasks_takeover_count(s->tasks).awaited == 0)
		return ERR_OK;

	/* The worker's own submission cannot wait, because the list of its leases comes behind it. */
	if (tasks_may_be_held_by(s->tasks, head_parent(head), session_lease_key(session))) {
		(void)session_holder(s, session);
		return permit_waits(session) ? ERR_AGAIN : ERR_OK; /* parent_holder needs the parent's type */
	}
	return head->parent_proof != 0 && tasks_is_withheld(s->tasks, head_parent(head)) ? ERR_AGAIN : ERR_OK;
}

const struct holder *parent_holder(const struct session *session, uint64_t parent)
{
	struct tasks *tasks = session->shard->tasks;
	const bool is_unlisted = session->holder && tasks_may_be_held_by(tasks, parent, session_lease_key(session));
	return is_unlisted && !session_may(session, ACCESS_SERVE, parent) ? NULL : session->holder;
}

const struct holder *parent_resolve(const struct session *session, struct span head, struct buf *out)
{
	struct task_head fields;
	uint64_t root;
	char text[256];
	enum err e = task_head_decode(head, &fields, text);
	ENSURE(e == ERR_OK); /* msg_decode has verified these bytes */
	const struct holder *holder = proven_holder(session, head_parent(&fields), fields.parent_proof);
	holder = holder ? holder : parent_holder(session, head_parent(&fields));
	bool inherits = fields.parent == 0 && fields.inherited_parent != 0;
	if (!inherits || tasks_parent(session->shard->tasks, fields.inherited_parent, holder, &root, text) != ERR_OK)
		fields.inherited_parent = 0;
	fields.parent_proof = 0;
	task_head_encode(out, &fields);
	return holder;
}
