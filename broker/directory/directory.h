/* broker/directory/directory.h: who is responsible for what: entries, look-up, watches. Private to the shard.
 *
 * In the flow: SERVE -> DIRECTORY -> watches, calls, bindings.
 *
 * An entry is a line (what was declared; never changes) and what moves around it (calls in work). A change is a pair of lines, kept in
 * a ring of CHANGES_KEPT, from which watches are told; a watch that fell behind the ring gets a new snapshot. The ring is emptied where
 * its lines take the room that a SERVE needs.
 *
 * 1. The set of a session is replaced as a whole or not at all.
 * 2. No entry outlives its session. While the session has no connection its entries are away: seen, marked, not chosen.
 * 3. A number of a session is never used again: epoch in the upper half.
 * 4. Revisions grow by one with each change; a watch is told from where to where, so it can see a gap. */
#pragma once

#include "wire/base/hash_table.h"
#include "wire/base/map64.h"
#include "wire/base/predicate.h"
#include "broker/session/session.h"

enum { CHANGES_KEPT = 4096, ENTRY_CAPACITY = 64 };

struct dir_line {
	uint32_t refs, id, capacity, cost, vnet_count, hot_count;
	uint64_t session;
	uint32_t bytes;
	bool by_queue;
	struct span service, client, params; /* params packed */
	struct span types;                   /* as in the registration */
	struct span vnets[];                 /* and behind them the hot names */
};
static inline const struct span *line_hot(const struct dir_line *line) { return line->vnets + line->vnet_count; }

/* A service as one vnet sees it: nothing of other vnets is ever looked at. The one with the empty name has all entries of its vnet. */
struct dir_service {
	struct hash_node in_table;
	struct chain places;                 /* in the order in which they came */
	struct chain recent;                 /* the same; who has changed goes to the end */
	struct chain room;                   /* those below their capacity; who was chosen goes to the end */
	struct chain last_resort;            /* the same for those that take only tasks, which are not in `room` */
	struct chain watches, on_change, on_room; /* chores that sleep until an entry changes; on_room: or has room again */
	uint64_t changes, stirs;             /* how often the first has happened, and either */
	uint64_t last_resort_stirs;          /* the stirs that came from those in last_resort */
	uint32_t refs;
	struct call_line *line;              /* call_line.c: calls that wait for a holder; NULL = none */
	struct span vnet, name;
	uint8_t bytes[];
};

/* An entry in one of the services that have it. */
struct dir_place {
	struct dir_entry *entry;
	struct dir_service *service;
	struct chain_node all, recent;
	uint64_t changed;                    /* service.changes when it did */
};

/* An entry in one of its vnets. */
struct dir_seat {
	struct dir_place places[2];          /* under its name, and under the empty one */
	struct chain_node room;              /* under its name */
};

struct dir_entry {
	struct session *session;
	struct dir_entry *session_next;
	struct dir_seat *seats;
	struct dir_line *line;
	struct live_call *calls;             /* in work */
	uint32_t seat_count, in_flight;
	uint32_t last_chosen;                /* call.c: 1 + the last call of the frame in hand that goes to it */
	uint32_t reservations;               /* binding.c: the bindings of which it is a leg */
	uint32_t reserved_at;                /* binding.c: the directory's revision when the first of them took it */
	bool leaving;                        /* Entry.leaving */
	bool tasks_only;                     /* Entry.tasks_only */
	bool pooled;                         /* Entry.pool is set */
};

struct dir_change { struct dir_line *before, *after; bool away; };

struct directory {
	struct shard *s;
	struct hash_table services;
	uint32_t entry_count;
	size_t bytes;                        /* of all lines, those in the ring included */
	uint64_t counter, map_memory;
	struct map64 sessions;               /* number -> struct session */
	uint64_t revision, forgotten;        /* changes up to the second are not in the ring any more */
	struct dir_change changes[CHANGES_KEPT]; /* by revision */
	struct buf packed;                   /* of the set that is being declared */
	struct buf where_text, where;        /* the predicate that was asked for last, and its packed form */
};

struct directory *directory_new(struct shard *s);
void directory_free(struct directory *d);
uint64_t directory_memory(const struct directory *d); /* bytes that entries and watches of them take */

uint64_t directory_new_number(struct shard *s); /* that no session has or will have */
/* A session begins: it gets its number. Its vnet is set. */
void directory_begin(struct session *session);
/* Replaces what the session is responsible for. A refusal changes nothing; *item may say of which entry it is, from 1. */
enum err directory_serve(struct session *session, const struct msg_serve *m, uint32_t *item, struct cause *cause,
			 char text[128]) MUST_CHECK;
/* Takes out those of its entries that are of this service (empty: of any) and fit the packed predicate; returns how many. */
uint32_t directory_withdraw(struct session *session, struct span service, struct span where, const char *why);
/* Its connection is lost, or there again. */
void directory_away(struct session *session, bool away);
/* The session is over. */
void directory_end(struct session *session);

struct session *directory_session(struct shard *s, uint64_t number);
struct dir_entry *directory_entry(struct session *session, uint32_t id);
struct dir_service *directory_service_get(struct shard *s, struct span vnet, struct span name); /* a reference */
void directory_service_drop(struct shard *s, struct dir_service *service);
void directory_line_drop(struct directory *d, struct dir_line *line); /* a reference; may be NULL */
/* Seen from this vnet, and its parameters fit. */
bool directory_fits(struct shard *s, const struct dir_line *line, struct span vnet, struct span where);
/* Packs a predicate; borrowed until the next call of this. */
enum err directory_where(struct shard *s, struct span text_form, struct span *out, char text[128]) MUST_CHECK;
void directory_stir(struct session *session); /* whether its entries can be chosen has changed */
void directory_room(struct dir_entry *e); /* its calls in work have become more, or fewer; or its connection takes more */

/* directory_watch.c */
enum err directory_watch(struct conn *c, const struct msg_watch *m, char text[128]) MUST_CHECK;
void directory_unwatch(struct session *session, uint32_t watch);
void directory_unwatch_all(struct session *session);
void directory_watches_wake(struct dir_service *service, uint64_t revision); /* nothing up to that was for those that sleep */

static inline struct span session_principal(const struct session *session) /* where nobody authenticates: the name of the client */
{
	return span_str(session->who.kind == WHO_OPEN ? session->client : session->who.name);
}
