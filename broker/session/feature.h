/* broker/session/feature.h: what serves connections, as the loop sees it.
 *
 * A feature is one row of the table in broker/daemon/features.c, and the folder behind it. The loop calls the features in the order of
 * that table and knows none of them by name. Any function may be NULL.
 *
 *   open -> log is read -> begin -> turns: due -> log -> run -> connections are written -> ... -> close
 *
 * 1. What a session or a connection has of a feature is gone when `ended` returns: nothing may name it any more.
 * 2. The work of a turn is bounded: `run` says that there is more, and is called again in the next turn.
 * 3. A frame kind has one handler. */
#pragma once

#include "session.h"

struct dir_entry;

struct frame_row { uint16_t kind; frame_handler *handle; };
/* Figures by name, for stats and metrics. */
struct figures { struct shard_stat *at; uint32_t count, max; };
void figure(struct figures *f, const char *name, double value); /* name: a literal */

struct feature {
	const char *name;
	const struct frame_row *frames; /* ends with kind 0 */

	/* The shard. */
	void (*open)(struct shard *s);                      /* its state, before the log is read */
	enum err (*begin)(struct shard *s, char text[256]); /* the log was read; connections come after this */
	void (*close)(struct shard *s);                     /* connections, sessions and the log are gone */
	void (*hooks)(struct tasks_hooks *hooks);           /* what it wants to hear from the task machine; ctx is the shard */

	/* A session. */
	void (*began)(struct session *session);
	void (*welcome)(const struct shard *s, struct msg_welcome *m);
	void (*attached)(struct session *session);          /* behind WELCOME, each time */
	void (*detached)(struct session *session);          /* its connection is going; it may come back */
	void (*ended)(struct session *session);
	bool (*judged)(struct session *session);            /* rules have changed: what is not allowed any more ends. False: the session has */
	void (*moved)(struct session *session, enum link_direction direction); /* a slow transfer of it has got further */
	void (*blob_read)(struct session *session, const uint8_t *digest, uint64_t offset); /* a read of it has ended there */
	bool (*is_busy)(const struct session *session);     /* something would be lost if it ended as a spare one (door/spare.h) */

	/* A connection. */
	void (*sent)(struct conn *c);                       /* something of what was queued has left */
	void (*room)(struct conn *c);                       /* it was full, and takes more again */
	void (*flush)(struct conn *c);                      /* what was put aside for it becomes frames */

	/* The turn. */
	void (*due)(struct shard *s);                       /* proposes what it is time for */
	uint64_t (*next_ms)(const struct shard *s);         /* when there will be something to do by itself (monotonic); UINT64_MAX: never */
	bool (*run)(struct shard *s);                       /* true = there is more */
	void (*applied)(struct shard *s, const struct log_record *record, const struct applied *applied); /* live, of any kind */
	void (*fetched)(struct shard *s, uint64_t addr);    /* a record was read from disk */

	/* Entries of the directory. */
	void (*entry_lost)(struct dir_entry *entry, const char *why); /* gone, or its holder is away */
	void (*entry_withdrawn)(struct session *session, uint32_t entry); /* alone: its session stays, and says nothing anew */

	/* Looking. */
	uint64_t (*memory)(const struct shard *s);          /* what it holds, within a turn or two */
	void (*count)(const struct shard *s, struct shard_counters *out);
	void (*figures)(struct shard *s, struct figures *out);
};

/* Calls one of them of each feature that has it. */
#define FEATURES_CALL(s, function, ...)                                                                                   \
	do {                                                                                                              \
		for (uint32_t f_ = (s)->features_with[offsetof(struct feature, function) / sizeof(void *)]; f_; f_ &= f_ - 1) \
			(s)->features[__builtin_ctz(f_)]->function(__VA_ARGS__);                                          \
	} while (0)

/* shard_open with these features; the table is theirs who call it. */
enum err shard_open_with(const struct shard_config *config, const struct feature *const *features, struct shard **out,
			 char text[256]) MUST_CHECK;

/* ---- in a cluster ----
 *
 * The shard opens as a follower: it applies, and no feature has begun. It leads once; after that its node closes it. */
struct blob;
/* All that a shard knows of the relay (broker/relay/relay.h). */
struct relay_port {
	/* Of connections that are relayed to this node. */
	struct io io;                                  /* send, pause and close_conn only */
	struct origin (*origin)(const struct conn *c); /* admission.h */
	/* Of connections that this node relays to the leader. They never have a session here. */
	bool (*carries)(const struct conn *c);         /* `c` is one of them */
	void (*moved)(struct conn *c);                 /* bytes were added to traffic.in, or have left traffic.sending */
	void (*ended)(struct conn *c, bool closed);    /* nothing more will be read; the relay may take traffic.in. closed: by the client */
	void (*distrusted)(struct conn *c, const char *why); /* its certificate is no longer accepted */
};
struct shard_cluster {
	const struct log_group *group;
	frame_handler *admit;                        /* sees each frame first; `msg` only of HELLO and REQUEST. ERR_OK: it is handled */
	struct span (*nodes)(const struct conn *c);  /* for WELCOME, ERROR and GOODBYE; good until the next call */
	enum err (*request)(struct conn *c, const struct msg_request *m, uint32_t correlation); /* VERB_CLUSTER_...; permitted already */
	void (*figures)(struct shard *s, struct figures *out);
	/* Of blobs in the data directory; else NULL. */
	void (*blob_followed)(struct shard *s, const struct log_record *record);
	bool (*blob_spread)(struct shard *s, const struct blob_key *key, uint64_t size); /* a majority has it; else ask again */
	enum err (*blob_here)(struct shard *s, const struct blob *b); /* ERR_AGAIN: it is coming; ERR_UNAVAILABLE: not now */
	void (*blob_hurt)(struct shard *s, const struct blob *b);
	uint64_t (*date)(struct shard *s, uint64_t wall_ms); /* the date by the majority of the clocks; wall_ms is this node's */
	struct relay_port *relay;
	uint32_t (*format)(const struct shard *s);           /* the newest format of a store that every member has announced; 0: not known */
	/* Lists the other members that may still have segments below this one, or erased rows. Returns how many of them are worth waiting for. */
	uint32_t (*unpurged)(const struct shard *s, uint32_t below, char names[256]);
	void (*move)(struct conn *c);                        /* the follower that relays `c` is stopping: close it soon, at a good moment */
	uint64_t (*release_buffers)(struct shard *s);        /* frees what the buffers of the links do not use, and returns how many bytes */
	bool (*links_are_full)(struct shard *s);             /* of a leader: a new entry would wait for the links behind earlier ones */
};
/* A connection that a follower relays to this node has no socket. Its io.slot has this bit. */
#define CONN_SLOT_RELAYED 0x80000000u
static inline bool conn_relayed_in(const struct conn *c) { return (c->io.slot & CONN_SLOT_RELAYED) != 0; }
static inline bool conn_relayed_out(const struct conn *c)
{
	return !c->session && c->s->config.cluster && c->s->config.cluster->relay->carries(c);
}

static inline bool shard_copies_blobs(const struct shard *s) { return s->config.cluster && s->config.cluster->blob_spread; }

/* May the leader propose a record that needs this format of a store? If not, a member may be of a release that would stop at it. */
static inline bool shard_may_write(const struct shard *s, uint32_t format)
{
	return !s->config.cluster || format <= s->state.format || format <= s->config.cluster->format(s);
}

/* In a cluster, the node has set clock.wall_ms before. */
enum err shard_lead(struct shard *s, char text[256]) MUST_CHECK;
/* A turn in two halves, around a reap of the caller's. */
uint64_t shard_rest(struct shard *s, uint64_t until_ns);
void shard_work(struct shard *s);
