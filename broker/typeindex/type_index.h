/* broker/typeindex/type_index.h: the type of every task that the broker knows, in memory, so that permissions can go by it (ADR 50).
 *
 *   apply of a submission or event -> TYPE_INDEX <- judge.c, delivery, purges;    start without it -> type_index_learn reads the log
 *
 * Most tasks wait in the queue that is named like their type, and cost nothing here. Once a queue has had a task of another type it is
 * mixed (tasks_mixed_from), and the index has 16 bytes for each stretch of its tasks that have one type.
 *
 * 1. The log is the source, and the index only a copy. It decides nothing in apply, and may differ between the nodes of a cluster.
 * 2. A task's entry never changes. It has the name as submitted, and the type which that name was an alias of at the time.
 * 3. A task without an entry has an unknown type. Callers must not take that for any particular type. */
#pragma once

#include "broker/tasks/tasks.h"

struct access;
struct types;
struct type_index;

/* `resolved` equals `name` unless that was an alias. For a task with a subject, they are the subject's queue and type. */
struct task_type { struct span name, resolved; };

bool head_has_subject(struct span head); /* of an encoded TaskHead */

/* Registers itself with `tasks`. Borrows the three parts. `seed` keys its hash table. */
struct type_index *type_index_new(struct tasks *tasks, const struct types *types, const struct access *access, uint64_t seed);
void type_index_free(struct type_index *x);
uint64_t type_index_memory(const struct type_index *x);

/* The type of a task of a mixed queue, borrowed until the next apply. NULL: unknown. */
const struct task_type *type_index_find(struct type_index *x, uint64_t task);
/* The number after the stretch of tasks that have this task's entry; task + 1 if it has none. */
uint64_t type_index_stretch_end(struct type_index *x, uint64_t task);
/* Does `test` hold for the type of every task of every mixed queue? It is asked about NULL if a type may be unknown. Returns false
 * without asking if there are more than `most` types. */
bool type_index_all(struct type_index *x, uint32_t most, bool (*test)(void *ctx, const struct task_type *type), void *ctx);

/* ---- type_class.c: which types the rules can tell apart ---- */

/* Types of one class get the same verdict, for every principal. `type` is from type_index_find, and may be NULL. Never 0. */
uint64_t type_class(struct type_index *x, const struct task_type *type);
/* Changes whenever rules or aliases do, and with them the classes and their verdicts. Never 0. */
uint64_t type_classes_version(struct type_index *x);
/* Is there a rule that denies see, serve or control on something narrower than `*`? Without one, types do not matter. */
bool type_rules_exist(struct type_index *x);

/* ---- type_store.c: over a restart ---- */

/* The tasks were restored from a checkpoint. Their types are unknown until type_index_get or type_index_learn. */
void type_index_restored(struct type_index *x);
/* A worker has named types. From then on the index is needed, as it is while type_rules_exist. */
void type_index_want(struct type_index *x);
bool type_index_is_needed(struct type_index *x);
/* True while types are needed that type_index_learn has yet to read. */
bool type_index_pending(struct type_index *x);
/* Reads the next types from the log (uses log_fetch). Bounded work per call. */
enum compacting type_index_learn(struct type_index *x, struct log *log);

/* Checkpoints have the index from a REC_TYPE_INDEX on, which needs format 3. */
bool type_index_is_stored(const struct type_index *x);
bool type_index_wants_storing(struct type_index *x);          /* types are needed, and that record is not proposed yet */
void type_index_propose(struct type_index *x, struct log *log); /* does nothing if the log has no room */
void type_index_apply(struct type_index *x);
void type_index_put(const struct type_index *x, struct buf *out);
enum err type_index_get(struct type_index *x, struct span section, char text[256]) MUST_CHECK;
