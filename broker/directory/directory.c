/* broker/directory/directory.c: entries: declared with the session, replaced as a set, indexed by service. The contract and the
 * invariants stand in directory.h. */
#include "directory.h"
#include "broker/session/feature.h"
#include "broker/session/memory.h"
#include "broker/session/permit.h"
#include "broker/session/quota.h"
#include "broker/session/sysevent.h"

enum { ENTRIES_MAX = 65536, BYTES_MAX = 48 << 20 };

struct directory *directory_new(struct shard *s)
{
	struct directory *d = zalloc(sizeof *d);
	d->s = s;
	return d;
}

/* ---- lines ---- */

void directory_line_drop(struct directory *d, struct dir_line *line)
{
	if (!line || --line->refs > 0)
		return;
	ENSURE(d->bytes >= line->bytes);
	d->bytes -= line->bytes;
	free(line);
}

static size_t names_bytes(const struct span *names, uint32_t count)
{
	size_t bytes = count * sizeof(struct span);
	for (uint32_t i = 0; i < count; i++)
		bytes += names[i].len;
	return bytes;
}

static struct span put_bytes(uint8_t **at, struct span bytes)
{
	struct span out = span_of(*at, bytes.len);
	if (bytes.len > 0)
		memcpy(*at, bytes.data, bytes.len);
	*at += bytes.len;
	return out;
}

static struct dir_line *line_new(struct directory *d, const struct session *session, const struct wire_entry *e, struct span params)
{
	struct span client = span_str(session->client), own = span_str(session->vnet);
	const struct span *vnets = e->vnet_count ? e->vnets : &own;
	uint32_t vnet_count = e->vnet_count ? e->vnet_count : 1;
	size_t bytes = sizeof(struct dir_line) + e->service.len + client.len + params.len + e->types.len + names_bytes(vnets, vnet_count) +
		       names_bytes(e->hot, e->hot_count);
	struct dir_line *line = zalloc(bytes);
	*line = (struct dir_line){ .refs = 1, .id = e->id, .capacity = e->capacity ? e->capacity : ENTRY_CAPACITY, .cost = e->cost,
				   .vnet_count = vnet_count, .hot_count = e->hot_count, .session = session->number, .bytes = (uint32_t)bytes,
				   .by_queue = e->by_queue };
	uint8_t *at = (uint8_t *)(line->vnets + vnet_count + e->hot_count);
	for (uint32_t i = 0; i < vnet_count; i++)
		line->vnets[i] = put_bytes(&at, vnets[i]);
	for (uint32_t i = 0; i < e->hot_count; i++)
		line->vnets[vnet_count + i] = put_bytes(&at, e->hot[i]);
	line->service = put_bytes(&at, e->service);
	line->client = put_bytes(&at, client);
	line->params = put_bytes(&at, params);
	line->types = put_bytes(&at, e->types);
	d->bytes += bytes;
	return line;
}

static bool names_same(const struct span *a, const struct span *b, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		if (!span_eq(a[i], b[i]))
			return false;
	return true;
}

static bool line_same(const struct dir_line *a, const struct dir_line *b)
{
	return a->capacity == b->capacity && a->cost == b->cost && a->by_queue == b->by_queue && a->vnet_count == b->vnet_count &&
	       a->hot_count == b->hot_count && span_eq(a->service, b->service) && span_eq(a->client, b->client) &&
	       span_eq(a->params, b->params) && span_eq(a->types, b->types) && names_same(a->vnets, b->vnets, a->vnet_count) &&
	       names_same(line_hot(a), line_hot(b), a->hot_count);
}

bool directory_fits(struct shard *s, const struct dir_line *line, struct span vnet, struct span where)
{
	shard_looks(s, (where.len + 31) / 32 + where.len * line->params.len / 1024);
	for (uint32_t i = 0; i < line->vnet_count; i++)
		if (span_eq(line->vnets[i], vnet))
			return predicate_holds(where, line->params);
	return false;
}

enum err directory_where(struct shard *s, struct span text_form, struct span *out, char text[128])
{
	struct directory *d = s->directory;
	if (!span_eq(buf_span(&d->where_text), text_form)) {
		struct buf packed = { NULL, 0, 0 };
		shard_looks(s, text_form.len / 2);
		enum err e = predicate_parse(text_form, &packed, text);
		if (e != ERR_OK) {
			buf_free(&packed); /* empty, but it may have grown */
			return e;
		}
		buf_free(&d->where);
		d->where = packed;
		d->where_text.len = 0;
		buf_append(&d->where_text, text_form.data, text_form.len);
	}
	*out = buf_span(&d->where);
	return ERR_OK;
}

/* ---- services ---- */

static struct dir_service *service_find(const struct directory *d, uint64_t hash, struct span vnet, struct span name)
{
	for (struct hash_node *at = NULL; (at = hash_table_find(&d->services, hash, at)) != NULL;) {
		struct dir_service *service = CONTAINER_OF(at, struct dir_service, in_table);
		if (span_eq(service->name, name) && span_eq(service->vnet, vnet))
			return service;
	}
	return NULL;
}

struct dir_service *directory_service_get(struct shard *s, struct span vnet, struct span name)
{
	struct directory *d = s->directory;
	uint64_t hash = bytes_hash(name, bytes_hash(vnet, s->sessions.hash_seed));
	struct dir_service *service = service_find(d, hash, vnet, name);
	if (!service) {
		service = zalloc(sizeof *service + vnet.len + name.len);
		uint8_t *at = service->bytes;
		service->vnet = put_bytes(&at, vnet);
		service->name = put_bytes(&at, name);
		hash_table_add(&d->services, &service->in_table, hash);
	}
	service->refs++;
	return service;
}

void directory_service_drop(struct shard *s, struct dir_service *service)
{
	struct directory *d = s->directory;
	if (--service->refs > 0)
		return;
	hash_table_remove(&d->services, &service->in_table);
	free(service);
}

static void places_take(struct shard *s, struct dir_entry *e)
{
	e->seats = zalloc(sizeof *e->seats * e->line->vnet_count);
	for (uint32_t i = 0; i < e->line->vnet_count; i++) {
		struct dir_service *all = directory_service_get(s, e->line->vnets[i], span_of(NULL, 0));
		if (all->places.last && CONTAINER_OF(all->places.last, struct dir_place, all)->entry == e) {
			directory_service_drop(s, all); /* it has named this vnet twice */
			continue;
		}
		struct dir_place *places = e->seats[e->seat_count++].places;
		places[0] = (struct dir_place){ .entry = e, .service = directory_service_get(s, e->line->vnets[i], e->line->service) };
		places[1] = (struct dir_place){ .entry = e, .service = all };
		chain_append(&places[0].service->places, &places[0].all);
		chain_append(&all->places, &places[1].all);
	}
}

static void places_leave(struct shard *s, struct dir_entry *e)
{
	for (uint32_t i = 2 * e->seat_count; i-- > 0;) {
		struct dir_place *p = &e->seats[i / 2].places[i % 2];
		chain_leave(&p->all);
		chain_leave(&p->recent);
		chain_leave(&e->seats[i / 2].room);
		directory_service_drop(s, p->service);
	}
	e->seat_count = 0;
	free(e->seats);
}

void directory_room(struct dir_entry *e)
{
	for (struct dir_seat *seat = e->seats; seat < e->seats + e->seat_count; seat++) {
		struct dir_service *service = seat->places[0].service;
		if (e->in_flight >= e->line->capacity) {
			chain_leave(&seat->room);
			continue;
		}
		struct chain *list = e->tasks_only ? &service->last_resort : &service->room;
		if (seat->room.in != list)
			chain_append(list, &seat->room);
		service->stirs++;
		service->last_resort_stirs += e->tasks_only;
		chores_wake(&service->on_room);
	}
}

/* Before the change that it is about. */
static void stir(const struct directory *d, struct dir_entry *e)
{
	for (uint32_t i = 0; i < 2 * e->seat_count; i++) {
		struct dir_place *p = &e->seats[i / 2].places[i % 2];
		p->changed = ++p->service->changes;
		p->service->stirs++;
		chain_append(&p->service->recent, &p->recent);
		chores_wake(&p->service->on_change);
		chores_wake(&p->service->on_room);
		directory_watches_wake(p->service, d->revision);
	}
	directory_room(e);
}

void directory_stir(struct session *session)
{
	for (struct dir_entry *e = session->entries; e; e = e->session_next)
		stir(session->shard->directory, e);
}

/* ---- changes ---- */

/* Takes a reference to each of the two. */
static void change(struct directory *d, struct dir_line *before, struct dir_line *after, bool away)
{
	struct dir_change *c = &d->changes[++d->revision % CHANGES_KEPT];
	directory_line_drop(d, c->before);
	directory_line_drop(d, c->after);
	*c = (struct dir_change){ before, after, away };
	if (before)
		before->refs++;
	if (after)
		after->refs++;
}

/* Watches that have not seen all of it get a snapshot. */
static void changes_forget(struct directory *d)
{
	for (uint32_t i = 0; i < CHANGES_KEPT; i++) {
		directory_line_drop(d, d->changes[i].before);
		directory_line_drop(d, d->changes[i].after);
		d->changes[i] = (struct dir_change){ NULL, NULL, false };
	}
	d->forgotten = d->revision;
}

/* ---- entries ---- */

static struct dir_entry *entry_add(struct directory *d, struct session *session, struct dir_line *line)
{
	struct dir_entry *e = zalloc(sizeof *e);
	e->session = session;
	e->line = line;
	places_take(d->s, e);
	stir(d, e);
	tenant_take(session->tenant, STOCK_ENTRIES, 1);
	tenant_take(session->tenant, STOCK_ENTRY_BYTES, line->bytes);
	d->entry_count++;
	usage_entries(session, 1);
	change(d, NULL, line, session->conn == NULL);
	return e;
}

/* It is in no list of its session any more. */
static void entry_remove(struct directory *d, struct dir_entry *e, const char *why)
{
	stir(d, e);
	tenant_give(e->session->tenant, STOCK_ENTRIES, 1);
	tenant_give(e->session->tenant, STOCK_ENTRY_BYTES, e->line->bytes);
	d->entry_count--;
	usage_entries(e->session, -1);
	change(d, e->line, NULL, false);
	FEATURES_CALL(d->s, entry_lost, e, why);
	places_leave(d->s, e);
	directory_line_drop(d, e->line);
	free(e);
}

struct dir_entry *directory_entry(struct session *session, uint32_t id)
{
	struct dir_entry *e = session->entries;
	while (e && e->line->id != id)
		e = e->session_next;
	return e;
}

static struct dir_entry *entry_take(struct session *session, uint32_t id)
{
	struct dir_entry **at = &session->entries;
	while (*at && (*at)->line->id != id)
		at = &(*at)->session_next;
	struct dir_entry *e = *at;
	if (e)
		*at = e->session_next;
	return e;
}

/* The entry of the new set for this line: the old one where it is about the same, with the calls it has in work. */
static struct dir_entry *entry_declare(struct directory *d, struct session *session, struct dir_line *line)
{
	struct dir_entry *e = entry_take(session, line->id);
	if (e && line_same(e->line, line)) {
		directory_line_drop(d, line);
		return e;
	}
	if (e && span_eq(e->line->service, line->service)) {
		struct dir_line *old = e->line;
		e->line = line;
		if (old->vnet_count != line->vnet_count || !names_same(old->vnets, line->vnets, line->vnet_count)) {
			stir(d, e);
			places_leave(d->s, e);
			places_take(d->s, e);
		}
		stir(d, e);
		change(d, old, line, session->conn == NULL);
		tenant_take(session->tenant, STOCK_ENTRY_BYTES, line->bytes);
		tenant_give(session->tenant, STOCK_ENTRY_BYTES, old->bytes);
		directory_line_drop(d, old);
		return e;
	}
	if (e)
		entry_remove(d, e, "the worker has removed its registration");
	return entry_add(d, session, line);
}

/* Appends the packed form of an entry's parameters, with what the broker says of the session itself. */
static enum err directory_params(const struct session *session, struct span params, struct buf *out, char text[128])
{
	size_t begin = out->len;
	enum err e = params_parse(params, out, text);
	if (e != ERR_OK)
		return e;
	if (params_are_brokers(span_sub(buf_span(out), begin, out->len - begin))) {
		(void)snprintf(text, 128, "parameter names that start with " PARAMS_BROKER " are reserved for the broker");
		return ERR_INVALID_INPUT;
	}
	if (session->identity)
		params_insert(out, begin, span_str(PARAMS_IDENTITY), span_str(session->identity));
	return ERR_OK;
}

static enum err params_pack(struct directory *d, const struct session *session, const struct msg_serve *m, size_t *ends, size_t *bytes,
			    uint32_t *item, char text[128])
{
	d->packed.len = 0;
	*bytes = 0;
	for (uint32_t i = 0; i < m->count; i++) {
		const struct wire_entry *e = &m->entries[i];
		char why[128];
		enum err code = directory_params(session, e->params, &d->packed, why);
		if (code != ERR_OK) {
			(void)snprintf(text, 128, "SERVE.entries[%u].%.100s", i, why);
			*item = i + 1;
			return code;
		}
		ends[i] = d->packed.len;
		*bytes += sizeof(struct dir_line) + 2 * LIMIT_NAME_BYTES + e->service.len + names_bytes(e->vnets, e->vnet_count) +
			  names_bytes(e->hot, e->hot_count);
	}
	*bytes += d->packed.len;
	return ERR_OK;
}

enum err directory_serve(struct session *session, const struct msg_serve *m, uint32_t *item, struct cause *cause, char text[128])
{
	struct shard *s = session->conn->s;
	struct directory *d = s->directory;
	size_t ends[LIMIT_SESSION_ENTRIES], bytes;
	enum err code = params_pack(d, session, m, ends, &bytes, item, text);
	if (code != ERR_OK)
		return code;
	if (!usage_may_serve(session, m->count, text)) {
		*cause = cause_of_limit(REFUSED_principal_entries_max);
		return ERR_RESOURCE_EXHAUSTED;
	}
	uint64_t bytes_max = memory_bound(s, BYTES_MAX, 8); /* workers are admitted even when memory is full, so they have a fixed share */
	if (d->bytes + bytes > bytes_max)
		changes_forget(d); /* what was must not keep out what is */
	if (m->count > session->entry_count + tenant_room(session->tenant, STOCK_ENTRIES, memory_bound(s, ENTRIES_MAX, 4096)) ||
	    bytes > tenant_room(session->tenant, STOCK_ENTRY_BYTES, bytes_max)) {
		(void)snprintf(text, 128, "the directory is full (%u registrations, %zu bytes), or this principal has reached its share of it",
			       d->entry_count, d->bytes);
		return ERR_RESOURCE_EXHAUSTED;
	}
	bool first = session->entries == NULL && m->count > 0;
	struct dir_entry *declared = NULL, **tail = &declared;
	for (uint32_t i = 0; i < m->count; i++) {
		size_t from = i ? ends[i - 1] : 0;
		struct span params = span_sub(buf_span(&d->packed), from, ends[i] - from);
		*tail = entry_declare(d, session, line_new(d, session, &m->entries[i], params));
		(*tail)->pooled = m->entries[i].pool != 0;
		if ((*tail)->leaving != m->entries[i].leaving || (*tail)->tasks_only != m->entries[i].tasks_only) {
			(*tail)->leaving = m->entries[i].leaving;
			(*tail)->tasks_only = m->entries[i].tasks_only;
			stir(d, *tail);
		}
		tail = &(*tail)->session_next;
		*tail = NULL;
	}
	while (session->entries) {
		struct dir_entry *e = session->entries;
		session->entries = e->session_next;
		entry_remove(d, e, "the worker has removed its registration");
	}
	session->entries = declared;
	session->entry_count = (uint16_t)m->count;
	struct sys_text name;
	if (first)
		sys_event(s, "worker.joined", "\"worker\":\"%s\",\"entries\":%u", sys_quote(&name, span_str(session->client)), m->count);
	return ERR_OK;
}

uint32_t directory_withdraw(struct session *session, struct span service, struct span where, const char *why)
{
	struct dir_entry **at = &session->entries;
	uint32_t count = 0;
	while (*at) {
		struct dir_entry *e = *at;
		if ((service.len > 0 && !span_eq(e->line->service, service)) || !predicate_holds(where, e->line->params)) {
			at = &e->session_next;
			continue;
		}
		*at = e->session_next;
		FEATURES_CALL(session->shard, entry_withdrawn, session, e->line->id);
		entry_remove(session->shard->directory, e, why);
		session->entry_count--;
		count++;
	}
	return count;
}

/* ---- sessions ---- */

uint64_t directory_new_number(struct shard *s)
{
	const uint64_t count = ++s->directory->counter;
	ENSURE(count < UINT32_MAX); /* 136 years of a new session each second; a restart begins anew */
	return (uint64_t)s->epoch << 32 | count;
}

void directory_begin(struct session *session)
{
	struct shard *s = session->shard;
	struct directory *d = s->directory;
	session->number = directory_new_number(s);
	map64_add(&d->sessions, session->number, (uint64_t)(uintptr_t)session, &d->map_memory);
}

struct session *directory_session(struct shard *s, uint64_t number)
{
	const struct map64_slot *slot = number ? map64_find(&s->directory->sessions, number) : NULL;
	return slot ? (struct session *)(uintptr_t)slot->value : NULL;
}

void directory_away(struct session *session, bool away)
{
	struct shard *s = session->shard;
	if (!session->entries)
		return;
	for (struct dir_entry *e = session->entries; e; e = e->session_next) {
		stir(s->directory, e);
		change(s->directory, e->line, e->line, away);
		if (away)
			FEATURES_CALL(s, entry_lost, e, "the connection to the worker was lost; the call may have run");
	}
}

void directory_end(struct session *session)
{
	struct shard *s = session->shard;
	struct sys_text name;
	if (session->entries)
		sys_event(s, "worker.left", "\"worker\":\"%s\"", sys_quote(&name, span_str(session->client)));
	directory_unwatch_all(session);
	while (session->entries) {
		struct dir_entry *e = session->entries;
		session->entries = e->session_next;
		entry_remove(s->directory, e, "the worker has disconnected; the call may have run");
	}
	session->entry_count = 0;
	map64_remove(&s->directory->sessions, map64_find(&s->directory->sessions, session->number));
}

void directory_free(struct directory *d)
{
	changes_forget(d);
	ENSURE(d->entry_count == 0 && d->bytes == 0 && d->services.count == 0); /* no entry outlives its session */
	map64_free(&d->sessions, &d->map_memory);
	buf_free(&d->packed);
	buf_free(&d->where_text);
	buf_free(&d->where);
	hash_table_free(&d->services);
	free(d);
}

uint64_t directory_memory(const struct directory *d)
{
	return d->bytes + d->map_memory + d->entry_count * (sizeof(struct dir_entry) + sizeof(struct dir_seat)) +
	       d->services.count * sizeof(struct dir_service);
}
