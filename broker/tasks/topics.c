/* broker/tasks/topics.c: see topics.h. In the flow: apply(REC_TOPIC, REC_RETAIN) -> TOPICS <- submit, publish.
 *
 * Invariants
 *  1. Two queues never have an equal pattern of TOPIC_TASKS, decided in apply.
 *  2. A topic names a queue that exists: removing the queue removes its topics.
 *  3. Lists are in the order of making, which a checkpoint keeps. */
#include "broker/refusals/refuse.h"
#include "broker/state/blob_holders.h"
#include "limits/limits.h"
#include "tasks_impl.h"
#include "topics.h"
#include "broker/records/topics_record.h"

struct topics {
	struct match tasks, events;
	struct topic *first, **last;
	uint32_t counts[3];
	uint32_t owned;
	uint64_t generation, numbers;
	struct topic_guard guard; /* (v) */
	uint64_t rules_revision;  /* (v) from 1 */
	struct map64 by_number;
	struct prefix_index patterns, value_types;
	struct retained *retained, **retained_last;
	struct hash_table values;
	uint64_t retained_bytes;
	struct map64 of_queue; /* -> its newest struct topic */
	struct map64 topic_portions, value_portions, byte_portions;
};

struct topics *tasks_topics(struct tasks *t)
{
	return t->topics;
}

struct topics *topics_new(uint64_t seed)
{
	struct topics *p = calloc(1, sizeof *p);
	ENSURE(p != NULL);
	p->tasks.seed = p->events.seed = p->patterns.seed = p->value_types.seed = seed;
	p->last = &p->first;
	p->retained_last = &p->retained;
	p->generation = p->rules_revision = 1;
	return p;
}

/* ---- topics ---- */

static struct span topic_vnet(const struct topic *x) { return span_of(x->text, x->vnet_size); }
static struct span topic_pattern(const struct topic *x) { return span_of(x->text + x->vnet_size, x->pattern_size); }

static struct match *match_of(struct topics *p, enum topic_kind kind)
{
	return kind == TOPIC_TASKS ? &p->tasks : &p->events;
}

/* NULL or an empty name: it has none from now on. */
static void set_owner(struct topics *p, struct topic *x, const struct object_owner *owner)
{
	p->owned -= x->owner != NULL;
	free(x->owner);
	x->owner = NULL;
	x->judged = 0;
	p->generation++;
	if (!owner || !owner->name[0])
		return;
	x->owner = malloc(sizeof *owner);
	ENSURE(x->owner != NULL);
	*x->owner = *owner;
	p->owned++;
}

static struct topic *topic_add(struct topics *p, enum topic_kind kind, uint32_t queue, struct span vnet, struct span pattern)
{
	struct topic *x = calloc(1, sizeof *x + vnet.len + pattern.len);
	ENSURE(x != NULL);
	x->queue = queue;
	x->kind = (uint8_t)kind;
	x->vnet_size = (uint8_t)vnet.len;
	x->pattern_size = (uint8_t)pattern.len;
	if (vnet.len > 0)
		memcpy(x->text, vnet.data, vnet.len);
	memcpy(x->text + vnet.len, pattern.data, pattern.len);
	bool added = match_add(match_of(p, kind), &x->match, vnet, pattern, false);
	ENSURE(added); /* looked at before it was proposed, and when it was read back */
	x->prefixes = prefix_add(&p->patterns, vnet, pattern, x);
	x->number = ++p->numbers;
	ids_put(&p->by_number, x->number, x);
	x->link = p->last;
	*p->last = x;
	p->last = &x->next;
	x->queue_next = ids_get(&p->of_queue, queue);
	if (x->queue_next)
		x->queue_next->queue_prev = x;
	ids_put(&p->of_queue, queue, x);
	portion_take(&p->topic_portions, portion_vnet(vnet), 1, NULL);
	p->counts[kind]++;
	p->generation++;
	return x;
}

static void topic_drop(struct topics *p, struct topic *x)
{
	*x->link = x->next;
	*(x->next ? &x->next->link : &p->last) = x->link;
	prefix_remove(&p->patterns, x->prefixes);
	map64_remove(&p->by_number, map64_find(&p->by_number, x->number));
	match_remove(match_of(p, (enum topic_kind)x->kind), &x->match);
	if (x->queue_next)
		x->queue_next->queue_prev = x->queue_prev;
	if (x->queue_prev)
		x->queue_prev->queue_next = x->queue_next;
	else if (x->queue_next)
		ids_put(&p->of_queue, x->queue, x->queue_next);
	else
		map64_remove(&p->of_queue, map64_find(&p->of_queue, x->queue));
	portion_give(&p->topic_portions, portion_vnet(topic_vnet(x)), 1);
	p->counts[x->kind]--;
	set_owner(p, x, NULL);
	free(x);
}

static bool topic_is(const struct topic *x, enum topic_kind kind, uint32_t queue, struct span vnet, struct span pattern)
{
	return x->kind == kind && (queue == 0 || x->queue == queue) && span_eq(topic_vnet(x), vnet) &&
	       (pattern.len == 0 || span_eq(topic_pattern(x), pattern));
}

/* Either the queue may be 0, for any queue, or the pattern may be empty, for any pattern. */
static struct topic *topic_find(const struct topics *p, enum topic_kind kind, uint32_t queue, struct span vnet, struct span pattern)
{
	for (struct topic *x = pattern.len == 0 && queue != 0 ? ids_get(&p->of_queue, queue) : NULL; x; x = x->queue_next)
		if (topic_is(x, kind, queue, vnet, pattern))
			return x;
	for (const struct prefix_link *at = pattern.len > 0 ? prefix_first(&p->patterns, vnet, pattern) : NULL; at; at = prefix_next(at))
		if (topic_is(at->item, kind, queue, vnet, pattern))
			return at->item;
	return NULL;
}

const struct topic *topics_find(const struct topics *p, enum topic_kind kind, uint32_t queue, struct span vnet, struct span pattern)
{
	return queue != 0 && pattern.len > 0 ? topic_find(p, kind, queue, vnet, pattern) : NULL;
}

uint32_t topics_search_cost(const struct topics *p, struct span vnet, struct span pattern)
{
	const struct pattern parsed = pattern_parse(pattern);
	uint32_t count = 0;
	if (parsed.kind == PATTERN_BAD || parsed.kind == PATTERN_ALL)
		return p->counts[TOPIC_TASKS] + p->counts[TOPIC_EVENTS];
	for (const struct prefix_link *at = prefix_first(&p->patterns, vnet, parsed.name); at; at = prefix_next(at))
		count++;
	return count;
}

const struct topic *topics_from(const struct topics *p, uint32_t queue, uint64_t number)
{
	const struct topic *x = number ? ids_get(&p->by_number, number) : NULL;
	if (x && (queue == 0 || x->queue == queue))
		return x;
	if (queue == 0) {
		for (x = p->first; x && x->number < number;)
			x = x->next;
		return x;
	}
	x = NULL;
	for (const struct topic *older = topics_of_queue(p, queue); older && older->number >= number; older = older->queue_next)
		x = older;
	return x;
}

const struct topic *topics_of_queue(const struct topics *p, uint32_t queue)
{
	return queue ? ids_get(&p->of_queue, queue) : NULL;
}

void topics_queue_removed(struct topics *p, uint32_t queue)
{
	for (struct topic *x; (x = ids_get(&p->of_queue, queue)) != NULL;)
		topic_drop(p, x);
}

void topics_set_guard(struct topics *p, const struct topic_guard *guard)
{
	p->guard = *guard;
	topics_rules_changed(p);
}

void topics_rules_changed(struct topics *p)
{
	p->rules_revision++;
	p->generation += p->owned > 0;
}

/* Is it not suspended for this type? */
static bool acts(const struct topics *p, struct topic *x, struct span type)
{
	if (!x->owner || !p->guard.judge)
		return true;
	if (x->judged != p->rules_revision)
		x->verdict = (uint8_t)p->guard.judge(p->guard.ctx, x);
	x->judged = p->rules_revision;
	return x->verdict == TOPIC_FOR_ALL || (x->verdict == TOPIC_FOR_SOME && p->guard.allows(p->guard.ctx, x, type));
}

struct bound { const struct topics *topics; struct span type; uint32_t queue; };
static bool first_match(void *ctx, struct match_item *item)
{
	struct bound *b = ctx;
	struct topic *x = CONTAINER_OF(item, struct topic, match);
	b->queue = acts(b->topics, x, b->type) ? x->queue : 0;
	return b->queue == 0;
}

uint32_t topics_queue(const struct topics *p, struct span vnet, struct span type)
{
	if (p->counts[TOPIC_TASKS] == 0)
		return 0;
	struct bound b = { p, type, 0 };
	match_each(&p->tasks, vnet, type, first_match, &b);
	return b.queue;
}

/* The topics of one pattern have different queues, so a queue is compared only with the `earlier` ones, of other patterns. */
struct feeds {
	uint16_t *queues;
	uint32_t count, max, earlier;
	const struct match_node *node;
	const struct topics *guarded; /* NULL: suspended topics count, too */
	struct span type;
};
static bool each_feed(void *ctx, struct match_item *item)
{
	struct feeds *f = ctx;
	struct topic *x = CONTAINER_OF(item, struct topic, match);
	uint16_t queue = (uint16_t)x->queue;
	if (f->guarded && !acts(f->guarded, x, f->type))
		return true;
	if (item->node != f->node)
		f->earlier = f->count;
	f->node = item->node;
	for (uint32_t i = 0; i < f->earlier; i++)
		if (f->queues[i] == queue)
			return true; /* two of its patterns match */
	if (f->count < f->max)
		f->queues[f->count++] = queue;
	return f->count < f->max;
}

static uint32_t find_feeds(const struct topics *p, struct span vnet, struct feeds f)
{
	if (p->counts[TOPIC_EVENTS] > 0)
		match_each(&p->events, vnet, f.type, each_feed, &f);
	return f.count;
}

uint32_t topics_feeds(const struct topics *p, struct span vnet, struct span type, uint16_t *queues, uint32_t max)
{
	return find_feeds(p, vnet, (struct feeds){ .queues = queues, .max = max, .guarded = p, .type = type });
}

bool topics_subscribed(const struct topics *p, struct span vnet, struct span type)
{
	uint16_t queue;
	return find_feeds(p, vnet, (struct feeds){ .queues = &queue, .max = 1, .type = type }) > 0;
}

uint64_t topics_generation(const struct topics *p) { return p->generation; }
const struct topic *topics_first(const struct topics *p) { return p->first; }
const struct retained *topics_retained_first(const struct topics *p) { return p->retained; }

const struct prefix_link *topics_retained_below(const struct topics *p, struct span vnet, struct span name)
{
	return prefix_first(&p->value_types, vnet, name);
}

void topics_get_stats(const struct topics *p, struct topics_stats *out)
{
	*out = (struct topics_stats){ p->counts[TOPIC_TASKS], p->counts[TOPIC_EVENTS], p->values.count, p->retained_bytes,
				      p->owned * sizeof(struct object_owner) };
}

/* ---- proposals ---- */

static bool propose(struct log *log, enum rec_topic_op op, enum topic_kind kind, uint32_t queue, struct span vnet,
		    struct span pattern, const struct object_owner *owner)
{
	const struct rec_topic rec = { .version = owner ? REC_TOPIC_OWNED : REC_VERSION, .op = (uint8_t)op, .kind = (uint8_t)kind,
				       .vnet_size = (uint8_t)vnet.len, .pattern_size = (uint8_t)pattern.len, .queue = queue };
	uint64_t addr;
	uint8_t *body = log_append(log, REC_TOPIC, sizeof rec + vnet.len + pattern.len + (owner ? sizeof *owner : 0), &addr);
	if (!body)
		return false;
	memcpy(body, &rec, sizeof rec);
	if (vnet.len > 0)
		memcpy(body + sizeof rec, vnet.data, vnet.len);
	if (pattern.len > 0)
		memcpy(body + sizeof rec + vnet.len, pattern.data, pattern.len);
	if (owner)
		memcpy(body + sizeof rec + vnet.len + pattern.len, owner, sizeof *owner);
	return true;
}

/* A type that a pattern matches, and no other pattern names: what is fed by the pattern is fed by its events. */
static struct span any_type_of(struct span pattern, char text[LIMIT_NAME_BYTES + 1])
{
	memcpy(text, pattern.data, pattern.len);
	if (pattern.len > 0 && text[pattern.len - 1] == '*')
		text[pattern.len - 1] = '~';
	return span_of(text, pattern.len);
}

/* Do the events of a type of this pattern already go to TOPIC_FEEDS_MAX other queues? */
static bool type_is_full(const struct topics *p, uint32_t queue, struct span vnet, struct span pattern, const struct pattern *within)
{
	uint16_t queues[TOPIC_FEEDS_MAX];
	char text[LIMIT_NAME_BYTES + 1];
	struct span type = any_type_of(pattern, text);
	if ((within && !pattern_matches(within, type)) || match_count(&p->events, vnet, type) < TOPIC_FEEDS_MAX)
		return false;
	uint32_t count = find_feeds(p, vnet, (struct feeds){ .queues = queues, .max = TOPIC_FEEDS_MAX, .type = type });
	for (uint32_t i = 0; i < count; i++)
		if (queues[i] == queue)
			return false;
	return count == TOPIC_FEEDS_MAX;
}

static bool fills(const struct topics *p, const struct topic *x, uint32_t queue, struct span vnet, const struct pattern *wide)
{
	return topic_is(x, TOPIC_EVENTS, 0, vnet, span_of(NULL, 0)) && type_is_full(p, queue, vnet, topic_pattern(x), wide);
}

/* Would the events of some type go to more than TOPIC_FEEDS_MAX queues, if this one were fed by the pattern as well? Those of the types
 * that the patterns below it name are looked at, too. */
static bool feeds_full(const struct topics *p, uint32_t queue, struct span vnet, struct span pattern)
{
	if (p->counts[TOPIC_EVENTS] < TOPIC_FEEDS_MAX)
		return false;
	const struct pattern wide = pattern_parse(pattern);
	for (const struct topic *x = wide.kind == PATTERN_ALL ? p->first : NULL; x; x = x->next)
		if (fills(p, x, queue, vnet, &wide))
			return true;
	for (const struct prefix_link *at = wide.kind == PATTERN_NAMESPACE ? prefix_first(&p->patterns, vnet, wide.name) : NULL; at;
	     at = prefix_next(at))
		if (fills(p, at->item, queue, vnet, &wide))
			return true;
	return type_is_full(p, queue, vnet, pattern, NULL);
}

static enum err bind_check(struct tasks *t, enum topic_kind kind, uint32_t id, struct span vnet, struct span pattern,
			   char text[256])
{
	struct topics *p = t->topics;
	if (pattern_parse(pattern).kind == PATTERN_BAD || pattern.len > LIMIT_NAME_BYTES || vnet.len > LIMIT_NAME_BYTES) {
		(void)snprintf(text, 256, "invalid pattern: use a type, PREFIX.* or *");
		return ERR_INVALID_INPUT;
	}
	const struct topic *other = kind == TOPIC_TASKS ? topic_find(p, kind, 0, vnet, pattern) : NULL;
	if (other && other->queue != id) {
		const struct queue *q = t->queues[other->queue - 1];
		(void)snprintf(text, 256, "queue \"%.*s\" is already bound to the same pattern", q->name_size, (const char *)q->name);
		return ERR_AMBIGUOUS;
	}
	if (!portion_fits(&p->topic_portions, tasks_tenant(t, vnet), 1, p->counts[TOPIC_TASKS] + p->counts[TOPIC_EVENTS], TOPICS_MAX)) {
		(void)snprintf(text, 256, "the limit of %d bindings and durable subscriptions, or this namespace's share of it, is reached", TOPICS_MAX);
		return ERR_RESOURCE_EXHAUSTED;
	}
	if (kind == TOPIC_EVENTS && feeds_full(p, id, vnet, pattern)) {
		(void)snprintf(text, 256, "the limit of %d durable subscriptions to the same events is reached", TOPIC_FEEDS_MAX);
		return ERR_RESOURCE_EXHAUSTED;
	}
	return ERR_OK;
}

enum err topics_propose_bind(struct tasks *t, struct log *log, enum topic_kind kind, struct span queue, struct span vnet,
			     struct span pattern, bool create, const struct object_owner *owner, uint32_t *records, char text[256])
{
	const struct queue_settings unset = QUEUE_SETTINGS_UNSET;
	uint32_t id = queue_lookup(t, queue);
	*records = 0;
	bool exists = topics_find(t->topics, kind, id, vnet, pattern) != NULL;
	enum err e = exists ? ERR_OK : bind_check(t, kind, id, vnet, pattern, text);
	if (e != ERR_OK)
		return e;
	if (!id && create) {
		e = tasks_propose_queue(t, log, queue, &unset, true, records, text);
		if (e != ERR_OK)
			return e;
		id = queue_lookup(t, queue);
	}
	if (!id) {
		(void)snprintf(text, 256, "queue \"%.*s\" not found", (int)MIN_OF(queue.len, 200), queue.len ? (const char *)queue.data : "");
		return ERR_NOT_FOUND;
	}
	if (exists && !owner)
		return ERR_OK;
	if (!propose(log, TOPIC_OP_ADD, kind, id, vnet, pattern, owner)) {
		(void)snprintf(text, 256, LOG_BATCH_FULL);
		return *records ? ERR_OK : ERR_RESOURCE_EXHAUSTED; /* a queue that was made stays made */
	}
	++*records;
	return ERR_OK;
}

enum err topics_propose_unbind(struct tasks *t, struct log *log, enum topic_kind kind, struct span queue, struct span vnet,
			       struct span pattern, uint32_t *records, char text[256])
{
	uint32_t id = queue_lookup(t, queue);
	*records = 0;
	if (!id || !topic_find(t->topics, kind, id, vnet, pattern)) {
		(void)snprintf(text, 256, "queue \"%.*s\" %s", (int)MIN_OF(queue.len, 200), queue.len ? (const char *)queue.data : "",
			       id ? "has no such pattern" : "not found");
		return ERR_NOT_FOUND;
	}
	if (!propose(log, TOPIC_OP_REMOVE, kind, id, vnet, pattern, NULL))
		return refuse_batch_full(text);
	*records = 1;
	return ERR_OK;
}

void apply_topic(struct tasks *t, const struct log_record *record, struct applied *out)
{
	struct topics *p = t->topics;
	struct topic_view v;
	enum err e = rec_topic_read(record->body, &v);
	ENSURE(e == ERR_OK);
	enum topic_kind kind = (enum topic_kind)v.fixed.kind;
	uint32_t queue = v.fixed.queue;
	out->origin = APPLIED_ADMIN;
	if (!queue_applied(t, queue))
		return; /* removed in the meantime */
	struct topic *x = topic_find(p, kind, v.fixed.op == TOPIC_OP_ADD && kind == TOPIC_TASKS ? 0 : queue, v.vnet, v.pattern);
	if (v.fixed.op == TOPIC_OP_ADD) {
		const struct object_owner *owner = v.fixed.version == REC_TOPIC_OWNED ? &v.owner : NULL;
		if (x && x->queue == queue && owner) {
			set_owner(p, x, owner);
			out->affected = 1;
		}
		if (x)
			return; /* it is taken over, or another proposal was first */
		if (kind == TOPIC_EVENTS && feeds_full(p, queue, v.vnet, v.pattern)) {
			out->code = ERR_RESOURCE_EXHAUSTED; /* others were: none of what it asked for may be left out in silence */
			return;
		}
		set_owner(p, topic_add(p, kind, queue, v.vnet, v.pattern), owner);
		out->affected = 1;
		return;
	}
	for (struct topic *older; x; x = older) {
		older = v.pattern.len == 0 ? x->queue_next : NULL;
		if (!topic_is(x, kind, queue, v.vnet, v.pattern))
			continue;
		topic_drop(p, x);
		out->affected++;
	}
}

/* ---- last values ---- */

static uint64_t value_hash(const struct topics *p, struct span vnet, struct span type, struct span key)
{
	return bytes_hash(key, bytes_hash(type, bytes_hash(vnet, p->tasks.seed)));
}

static struct retained *value_find(const struct topics *p, uint64_t hash, struct span vnet, struct span type, struct span key)
{
	for (struct hash_node *at = NULL; (at = hash_table_find(&p->values, hash, at)) != NULL;) {
		struct retained *r = CONTAINER_OF(at, struct retained, in_table);
		if (span_eq(retained_vnet(r), vnet) && span_eq(retained_type(r), type) &&
		    span_eq(span_of(r->bytes + r->frame_size + r->vnet_size + r->type_size, r->key_size), key))
			return r;
	}
	return NULL;
}

static size_t value_bytes(const struct retained *r)
{
	return sizeof *r + r->frame_size + r->vnet_size + r->type_size + r->key_size;
}

static void value_drop(struct topics *p, struct retained *r)
{
	hash_table_remove(&p->values, &r->in_table);
	*r->link = r->next;
	if (r->next)
		r->next->link = r->link;
	else
		p->retained_last = r->link;
	portion_give(&p->value_portions, portion_vnet(retained_vnet(r)), 1);
	portion_give(&p->byte_portions, portion_vnet(retained_vnet(r)), value_bytes(r));
	prefix_remove(&p->value_types, r->prefixes);
	p->retained_bytes -= value_bytes(r);
	free(r);
}

/* `blob`: what it names, NULL = nothing. */
static void value_set(struct tasks *t, const struct retain_view *v, struct blob *blob)
{
	struct topics *p = t->topics;
	uint64_t hash = value_hash(p, v->vnet, v->type, v->key);
	struct retained *old = value_find(p, hash, v->vnet, v->type, v->key);
	const struct blob_holder holder = { .kind = HOLDER_LAST_VALUE, .name = v->type };
	if (blob) {
		blobs_hold(t->blobs, blob); /* before the old one lets go of it: it may be the same */
		blob_holder_add(t->blobs, blob, holder);
	}
	if (old && old->blob) {
		blob_holder_remove(t->blobs, old->blob, holder);
		blobs_drop(t->blobs, old->blob, t->time_ms);
	}
	if (old)
		value_drop(p, old);
	if (v->frame.len == 0)
		return;
	struct retained *r = calloc(1, sizeof *r + v->frame.len + v->vnet.len + v->type.len + v->key.len);
	ENSURE(r != NULL);
	*r = (struct retained){ .fingerprint = v->fixed.fingerprint, .vnet_size = (uint8_t)v->vnet.len,
				.type_size = (uint8_t)v->type.len, .key_size = (uint8_t)v->key.len,
				.frame_size = (uint32_t)v->frame.len, .blob = blob };
	uint8_t *at = r->bytes;
	const struct span parts[] = { v->frame, v->vnet, v->type, v->key };
	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		if (parts[i].len > 0)
			memcpy(at, parts[i].data, parts[i].len);
		at += parts[i].len;
	}
	r->prefixes = prefix_add(&p->value_types, v->vnet, v->type, r);
	r->link = p->retained_last;
	*p->retained_last = r;
	p->retained_last = &r->next;
	hash_table_add(&p->values, &r->in_table, hash);
	portion_take(&p->value_portions, portion_vnet(v->vnet), 1, NULL);
	portion_take(&p->byte_portions, portion_vnet(v->vnet), value_bytes(r), NULL);
	p->retained_bytes += value_bytes(r);
}

bool topics_retained_room(const struct tasks *t, struct span vnet, const struct event_head *head, size_t bytes)
{
	const struct topics *p = t->topics;
	const struct retained *old = value_find(p, value_hash(p, vnet, head->type, head->key), vnet, head->type, head->key);
	uint64_t whose = tasks_tenant(t, vnet), more = bytes - MIN_OF(bytes, old ? value_bytes(old) : 0);
	return portion_fits(&p->value_portions, whose, !old, p->values.count, RETAINED_VALUES_MAX) &&
	       portion_fits(&p->byte_portions, whose, more, p->retained_bytes, within_budget(t, RETAINED_BYTES_MAX, 16));
}

bool topics_propose_retain(struct tasks *t, struct log *log, struct span vnet, const struct event_head *head, struct span frame,
			   struct span blob)
{
	const struct retain_view v = {
		.fixed = { .version = blob.len ? REC_RETAIN_BLOB : REC_VERSION, .vnet_size = (uint8_t)vnet.len, .type_size = (uint8_t)head->type.len,
			   .key_size = (uint8_t)head->key.len, .frame_size = (uint32_t)frame.len,
			   .fingerprint = head->fingerprint },
		.blob = blob, .vnet = vnet, .type = head->type, .key = head->key, .frame = frame,
	};
	uint64_t addr;
	(void)t;
	uint8_t *body = log_append(log, REC_RETAIN, rec_retain_size(&v), &addr);
	if (body)
		rec_retain_write(&v, body);
	return body != NULL;
}

static struct blob *value_blob(const struct tasks *t, const struct retain_view *v)
{
	struct blob_ref ref;
	blob_ref_read(v->blob, &ref);
	struct blob *b = blobs_find(t->blobs, v->vnet, ref.digest);
	return b && b->size == ref.size ? b : NULL;
}

void apply_retain(struct tasks *t, const struct log_record *record, struct applied *out)
{
	struct retain_view v;
	enum err e = rec_retain_read(record->body, &v);
	ENSURE(e == ERR_OK);
	out->origin = APPLIED_PUBLISH;
	struct blob *blob = v.blob.len && v.frame.len ? value_blob(t, &v) : NULL;
	if (v.blob.len == 0 || v.frame.len == 0 || blob) /* what it names has gone: the value before it stays */
		value_set(t, &v, blob);
}

/* ---- checkpoint ---- */

struct checkpoint_topic { uint32_t queue; uint8_t kind, vnet_size, pattern_size, pad; };
_Static_assert(sizeof(struct checkpoint_topic) == 8, "on disk");

static void put_padded(struct buf *out, struct span bytes)
{
	static const uint8_t zeros[8];
	buf_append(out, bytes.data, bytes.len);
	buf_append(out, zeros, align_up(bytes.len, 8) - bytes.len);
}

static struct span get_padded(struct reader *r, size_t len)
{
	struct span bytes = read_bytes(r, len);
	(void)read_bytes(r, align_up(len, 8) - len);
	return bytes;
}

void topics_put(const struct topics *p, struct buf *out)
{
	const uint32_t counts[2] = { p->counts[TOPIC_TASKS] + p->counts[TOPIC_EVENTS], p->values.count };
	buf_append(out, counts, sizeof counts);
	for (const struct topic *x = p->first; x; x = x->next) {
		const struct checkpoint_topic c = { x->queue, x->kind, x->vnet_size, x->pattern_size, 0 };
		buf_append(out, &c, sizeof c);
		put_padded(out, span_of(x->text, (size_t)x->vnet_size + x->pattern_size));
	}
	for (const struct retained *r = p->retained; r; r = r->next) {
		const struct rec_retain c = { .version = r->blob ? REC_RETAIN_BLOB : REC_VERSION, .vnet_size = r->vnet_size, .type_size = r->type_size,
					      .key_size = r->key_size, .frame_size = r->frame_size,
					      .fingerprint = r->fingerprint };
		buf_append(out, &c, sizeof c);
		if (r->blob) {
			struct blob_ref ref = { .size = r->blob->size };
			memcpy(ref.digest, r->blob->digest, sizeof ref.digest);
			buf_append(out, &ref, sizeof ref);
		}
		put_padded(out, span_of(r->bytes, value_bytes(r) - sizeof *r));
	}
}

static bool get_topic(struct tasks *t, struct topics *p, struct reader *r)
{
	struct checkpoint_topic c;
	read_into(r, &c, sizeof c);
	struct span text = get_padded(r, (size_t)c.vnet_size + c.pattern_size);
	if (r->failed || (c.kind != TOPIC_TASKS && c.kind != TOPIC_EVENTS) || !queue_at(t, c.queue))
		return false;
	struct span vnet = span_sub(text, 0, c.vnet_size), pattern = span_sub(text, c.vnet_size, c.pattern_size);
	if (pattern_parse(pattern).kind == PATTERN_BAD)
		return false;
	topic_add(p, (enum topic_kind)c.kind, c.queue, vnet, pattern);
	return true;
}

static bool get_value(struct tasks *t, struct reader *r)
{
	struct retain_view v;
	read_into(r, &v.fixed, sizeof v.fixed);
	v.blob = read_bytes(r, v.fixed.version == REC_RETAIN_BLOB ? BLOB_REF_BYTES : 0);
	size_t frame = v.fixed.frame_size, vnet = v.fixed.vnet_size, type = v.fixed.type_size, key = v.fixed.key_size;
	struct span bytes = get_padded(r, frame + vnet + type + key);
	if (r->failed || frame < LIMIT_FRAME_HEADER || frame > LIMIT_FRAME_BYTES || type == 0)
		return false;
	v.frame = span_sub(bytes, 0, frame);
	v.vnet = span_sub(bytes, frame, vnet);
	v.type = span_sub(bytes, frame + vnet, type);
	v.key = span_sub(bytes, frame + vnet + type, key);
	struct blob *blob = v.blob.len ? value_blob(t, &v) : NULL;
	if (v.blob.len > 0 && !blob)
		return false;
	value_set(t, &v, blob);
	return true;
}

enum err topics_get(struct tasks *t, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	uint32_t counts[2];
	bool good = true;
	read_into(&r, counts, sizeof counts);
	for (uint32_t i = 0; good && i < counts[0]; i++)
		good = get_topic(t, t->topics, &r);
	for (uint32_t i = 0; good && i < counts[1]; i++)
		good = get_value(t, &r);
	if (good && !r.failed && r.rest.len == 0)
		return ERR_OK;
	(void)snprintf(text, 256, "the checkpoint's binding section is invalid at byte %zu", section.len - r.rest.len);
	return ERR_DAMAGED;
}

/* For each topic that has an owner: its position in the section of the topics, and the owner. */
void topics_owners_put(const struct topics *p, struct buf *out)
{
	uint64_t position = 0, count = p->owned;
	buf_append(out, &count, sizeof count);
	for (const struct topic *x = p->first; x; x = x->next, position++) {
		if (!x->owner)
			continue;
		buf_append(out, &position, sizeof position);
		buf_append(out, x->owner, sizeof *x->owner);
	}
}

enum err topics_owners_get(struct topics *p, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	struct topic *x = p->first;
	for (uint64_t left = read_u64(&r), at = 0; left > 0 && !r.failed; left--) {
		struct object_owner owner;
		uint64_t position = read_u64(&r);
		if (r.failed)
			break;
		object_owner_read(&r, &owner);
		for (; x && at < position; at++)
			x = x->next;
		r.failed = r.failed || !x || at != position || x->owner || !owner.name[0];
		if (!r.failed)
			set_owner(p, x, &owner);
	}
	if (!r.failed && r.rest.len == 0)
		return ERR_OK;
	(void)snprintf(text, 256, "the checkpoint's section of binding owners is invalid at byte %zu", section.len - r.rest.len);
	return ERR_DAMAGED;
}

void topics_free(struct topics *p)
{
	while (p->first)
		topic_drop(p, p->first);
	while (p->retained)
		value_drop(p, p->retained);
	prefix_index_free(&p->patterns);
	prefix_index_free(&p->value_types);
	map64_free(&p->by_number, NULL);
	map64_free(&p->of_queue, NULL);
	map64_free(&p->topic_portions, NULL);
	map64_free(&p->value_portions, NULL);
	map64_free(&p->byte_portions, NULL);
	match_free(&p->tasks);
	match_free(&p->events);
	hash_table_free(&p->values);
	free(p);
}

void topics_limit_uses(const struct tasks *t, struct limit_uses *out)
{
	const struct topics *p = t->topics;
	limit_note(out, USE_topics, p->counts[TOPIC_TASKS] + p->counts[TOPIC_EVENTS], TOPICS_MAX, tenants_most(t, &p->topic_portions));
	limit_note(out, USE_last_values, p->values.count, RETAINED_VALUES_MAX, tenants_most(t, &p->value_portions));
	limit_note(out, USE_last_value_bytes, p->retained_bytes, within_budget(t, RETAINED_BYTES_MAX, 16), tenants_most(t, &p->byte_portions));
}
