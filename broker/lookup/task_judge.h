/* broker/lookup/task_judge.h: the one rule for whether a principal may use a task. See docs/adr/0085.
 *
 * It reads the rules, the bindings and the cells. It changes nothing and needs no I/O, and it does not know where the task is stored. */
#pragma once

#include "broker/session/permit.h"
#include "broker/typeindex/type_index.h"

/* A session, or a principal that acts without one. */
struct asker {
	struct shard *shard;
	const struct who *who;
	struct span vnet;
	uint16_t always;  /* a bit for each verb that it has on everything in `vnet`. 0 is always safe */
	bool is_confined; /* it has named `vnet`, and so changes nothing elsewhere */
};

struct task_facts {
	struct span queue;     /* with its namespace. Empty if an old version has removed the queue and not kept its name */
	struct task_type type; /* its name is empty if it is unknown */
	bool is_askers;        /* the asker has submitted it. This matters only for a guest */
};

enum reach {
	REACH_ALLOWED,
	REACH_HIDDEN,   /* it must look like a task that never existed */
	REACH_UNSERVED, /* the asker may see it, but it is in another namespace that is paused or belongs to another cell */
	REACH_DENIED,   /* the asker may see it, but lacks the verb */
	REACH_OUTSIDE,  /* the rules allow the change, but the asker has confined itself to another namespace */
};

static inline struct asker asker_of(const struct session *session)
{
	return (struct asker){ session->shard, &session->who, span_str(session->vnet), session->always, session->confined };
}

/* The common case, which needs no facts but the queue. If this is true, task_judge would return REACH_ALLOWED. */
static inline bool asker_is_unrestricted(const struct asker *asker, enum access_verb verb, struct span queue)
{
	return (asker->always >> verb & 1) != 0 && queue.len > 0 && span_eq(vnet_of(queue), asker->vnet);
}

/* The answer for one verb. The verb `submit` asks whether the asker could have submitted such a task. */
enum reach task_judge(const struct asker *asker, enum access_verb verb, const struct task_facts *task);
/* For a task with REACH_DENIED: is it the task's type that a rule denies? `name` gets the denied type, queue or pattern. */
bool task_is_denied_by_type(const struct asker *asker, enum access_verb verb, const struct task_facts *task, struct span *name);
