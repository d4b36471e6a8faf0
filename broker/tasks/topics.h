/* broker/tasks/topics.h: which queue a type goes to, which queues are fed by published events, and the last values of topics: durable state
 * beside the tasks, changed by records alone.
 *
 *   admin verb -> PROPOSE -> log ... commit -> APPLY;  submit without a queue -> topics_queue;  publish -> topics_feeds, retained
 *
 * A part of the task machine: kept in its checkpoint, replayed with it. */
#pragma once

#include "broker/records/topics_record.h"
#include "broker/state/event_match.h"
#include "broker/state/prefix_index.h"
#include "tasks.h"
#include "wire/base/hash_table.h"

enum { TOPICS_MAX = 65536, TOPIC_TASKS_MAX = 1 << 20, RETAINED_VALUES_MAX = 65536, RETAINED_BYTES_MAX = 64 << 20 };

/* For which types of its pattern the owner of a topic may use it. */
enum topic_verdict { TOPIC_FOR_ALL, TOPIC_FOR_SOME, TOPIC_FOR_NONE };

struct topic {
	struct match_item match;
	struct topic *next, **link; /* all of them, in the order of making */
	struct topic *queue_next, *queue_prev; /* the older and the newer one of its queue */
	struct prefix_link *prefixes;
	uint64_t number;           /* ascends in that order, from 1; valid until a restart */
	struct object_owner *owner; /* NULL = none */
	uint64_t judged;           /* (v) the revision of the rules for which `verdict` holds */
	uint32_t queue;
	uint8_t verdict;           /* (v) enum topic_verdict */
	uint8_t kind, vnet_size, pattern_size;
	uint8_t text[];            /* vnet, pattern */
};

/* The last value of (vnet, type, key), as the EVENTS frame that a subscriber gets. */
struct retained {
	struct retained *next, **link;
	struct prefix_link *prefixes;
	struct hash_node in_table;
	uint64_t fingerprint;
	uint8_t vnet_size, type_size, key_size;
	uint32_t frame_size;
	struct blob *blob;         /* that it names and holds; NULL = none */
	_Alignas(8) uint8_t bytes[]; /* frame, vnet, type, key */
};

struct topics;
struct topics *tasks_topics(struct tasks *t); /* those of this machine */

/* ---- changes ---- */

/* Binds a queue to a pattern of types. With create a queue that does not exist is made. ERR_AMBIGUOUS where another queue has the same
 * pattern (TOPIC_TASKS), ERR_INVALID_INPUT, ERR_NOT_FOUND, ERR_RESOURCE_EXHAUSTED; text says why. *records 0: it was so before.
 * `owner` needs FORMAT_OWNERS, and replaces the owner of a topic that exists. With NULL a new topic has none, and an old one keeps its. */
enum err topics_propose_bind(struct tasks *t, struct log *log, enum topic_kind kind, struct span queue, struct span vnet,
			     struct span pattern, bool create, const struct object_owner *owner, uint32_t *records, char text[256]) MUST_CHECK;
/* Takes a binding back; an empty pattern: all of the queue's of that kind. */
enum err topics_propose_unbind(struct tasks *t, struct log *log, enum topic_kind kind, struct span queue, struct span vnet,
			       struct span pattern, uint32_t *records, char text[256]) MUST_CHECK;

/* One event record for several queues. */
struct topics_publish {
	struct event_id id;
	const uint16_t *queues;
	uint32_t queue_count;
	struct span head;          /* TaskHead bytes */
	const uint32_t *sizes;
	uint32_t count;
	struct span payload;
	bool blobs;                /* each payload names one */
};
/* False: no room in this batch of the log. */
bool topics_propose_events(struct tasks *t, struct log *log, const struct topics_publish *p, uint64_t now_ms) MUST_CHECK;
/* `frame`: the EVENTS frame of one event, with `retained` set; an empty span ends the value. `blob`: the payload, where it names one.
 * False: no room in this batch. */
bool topics_propose_retain(struct tasks *t, struct log *log, struct span vnet, const struct event_head *head, struct span frame,
			   struct span blob) MUST_CHECK;
/* Goes with the two: these ids are taken. False: no room in this batch. */
bool topics_propose_taken(struct log *log, struct span vnet, struct event_id id, uint32_t count) MUST_CHECK;
/* Bytes of the log that the three take at most. */
size_t topics_publish_bytes(size_t head, uint32_t count, size_t payload);

/* ---- owners ---- */

/* Says whether a topic that has an owner may act. Only a leader has one, and applying a record never asks it. */
struct topic_guard {
	void *ctx;
	enum topic_verdict (*judge)(void *ctx, const struct topic *x);      /* remembered until topics_rules_changed */
	bool (*allows)(void *ctx, const struct topic *x, struct span type); /* asked after TOPIC_FOR_SOME */
};
void topics_set_guard(struct topics *p, const struct topic_guard *guard);
void topics_rules_changed(struct topics *p);

/* ---- looking ---- */

const struct topic *topics_find(const struct topics *p, enum topic_kind kind, uint32_t queue, struct span vnet, struct span pattern);
/* The queue for tasks of a type that name none; 0 = none is bound: the queue of the type's name. Skips suspended bindings. */
uint32_t topics_queue(const struct topics *p, struct span vnet, struct span type); /* vnet: empty = default */
/* The queues that an event feeds, each once; at most `max`. Skips suspended subscriptions. */
uint32_t topics_feeds(const struct topics *p, struct span vnet, struct span type, uint16_t *queues, uint32_t max);
/* Does a durable subscription match the type, suspended or not? Then a publisher must not hold it back: it may resume at any time. */
bool topics_subscribed(const struct topics *p, struct span vnet, struct span type);
/* How the ids from this one on look: returns how many of the `count` are alike, and whether their events are in the log. */
uint32_t topics_taken(const struct tasks *t, struct span vnet, struct event_id id, uint32_t count, bool *taken);
/* Grows with each change: what was looked up before may be different now. */
uint64_t topics_generation(const struct topics *p);
const struct topic *topics_first(const struct topics *p);
/* About how many topics a change of this pattern has to look at. */
uint32_t topics_search_cost(const struct topics *p, struct span vnet, struct span pattern);
/* For lists: the oldest topic whose number is at least `number`, of this queue or, with 0, of any. Go on by queue_prev or by next. */
const struct topic *topics_from(const struct topics *p, uint32_t queue, uint64_t number);
const struct topic *topics_of_queue(const struct topics *p, uint32_t queue); /* the others follow by queue_next; NULL = none */
/* All last values, in the order in which their topics were first used; those of one, with an empty key too. */
const struct retained *topics_retained_first(const struct topics *p);
/* In the same order, a superset of those whose type is `name` or lies below it. Each link's item is a struct retained. */
const struct prefix_link *topics_retained_below(const struct topics *p, struct span vnet, struct span name);
struct topics_stats { uint32_t bindings, subscriptions, retained; uint64_t retained_bytes, owner_bytes; };
void topics_get_stats(const struct topics *p, struct topics_stats *out);
/* Is there room for a value of this size, in place of the one that it replaces? */
bool topics_retained_room(const struct tasks *t, struct span vnet, const struct event_head *head, size_t bytes);
static inline struct span retained_type(const struct retained *r)
{
	return span_of(r->bytes + r->frame_size + r->vnet_size, r->type_size);
}
static inline struct span retained_vnet(const struct retained *r) { return span_of(r->bytes + r->frame_size, r->vnet_size); }

/* ---- of the task machine ---- */

struct topics *topics_new(uint64_t seed);
void topics_free(struct topics *p);
void topics_queue_removed(struct topics *p, uint32_t queue);
/* The section of a checkpoint. Reading trusts no number: ERR_DAMAGED where something does not fit; the queues must be there. */
void topics_put(const struct topics *p, struct buf *out);
enum err topics_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;
/* The owners are a section of their own, which is read after that one. */
void topics_owners_put(const struct topics *p, struct buf *out);
enum err topics_owners_get(struct topics *p, struct span section, char text[256]) MUST_CHECK;
/* Another section, of the ids that are taken: only where there are any. */
bool topics_taken_any(const struct tasks *t);
void topics_taken_put(const struct tasks *t, struct buf *out);
enum err topics_taken_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;
