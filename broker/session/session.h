/* broker/session/session.h: connections, sessions and the turn, as all that serves them sees it.
 *
 * Who owns what: shard.c the turn and the stop, wheel.c coarse timers, conn.c bytes of a connection, session.c who is behind
 * it, route.c frames -> proposals, confirm.c proposals -> answers, deliver.c tasks -> workers, results.c results -> those who wait,
 * directory.c entries, call.c live requests, block.c who is kept out of work,
 * hold.c when the log is flushed, admin.c questions.
 *
 * 1. A connection is freed when io said `closed` and no proposal names it any more (refs).
 * 2. A session is named across turns by slot and generation; a stale name finds nothing.
 * 3. Proposals are answered in the order in which their records were appended: the log applies in that order. */
#pragma once

#include "wire/msg/later.h"
#include "wire/base/map64.h"
#include "wire/base/bucket.h"
#include "wire/base/memo.h"
#include "broker/refusals/refusals.h"
#include "broker/state/hash.h"
#include "shard.h"
#include "part.h"
#include "tenant.h"
#include "broker/schedule/redrive.h"
#include "broker/schedule/schedule.h"
#include "broker/state/types.h"
#include "broker/state/access.h"

/* ---- coarse timers ---- */

enum { WHEEL_SLOTS = 512, WHEEL_TICK_MS = 50 };

struct timer {
	struct timer *next, **link; /* link NULL = not armed */
	uint64_t tick;
	void (*fire)(struct shard *s, struct timer *t);
};
struct wheel {
	struct timer *slots[WHEEL_SLOTS];
	uint64_t used[WHEEL_SLOTS / 64];
	uint64_t tick; /* all before it have fired */
	uint32_t count;
};
/* Arms, or arms again. Fires in the first turn after `at_ms` (monotonic), at most a tick late, or earlier where it lies further
 * away than the wheel is round: fire() looks at the clock itself. */
void timer_set(struct shard *s, struct timer *t, uint64_t at_ms);
void timer_sooner(struct shard *s, struct timer *t, uint64_t at_ms); /* never later than it is armed for */
void timer_clear(struct shard *s, struct timer *t);
void wheel_run(struct shard *s);
uint64_t wheel_next_ms(const struct shard *s); /* UINT64_MAX = none */

/* ---- connections ---- */

struct head_cache {
	struct task_head head; /* borrows bytes, and names of types */
	struct buf bytes;
	const struct type *type;   /* NULL = a plain name */
	uint64_t types_generation; /* what is here is as of */
	uint64_t proposed_before;  /* the newest task that was proposed before this cache was made */
};

/* The place of a large frame in a pool of intake.h, or in its line. */
enum intake_kind { INTAKE_SLOW, INTAKE_OUTCOMES, INTAKE_WORK, INTAKE_KINDS };
struct intake_place {
	struct chain_node node;
	uint32_t bytes;          /* that it is charged with */
	uint32_t reviewed_bytes; /* that had arrived at the last review, if is_reviewed */
	uint8_t charged_to;      /* enum intake_kind */
	bool waits, is_reviewed;
};

/* What a connection has only while something is on its way. Idle ones share one, which is blank. */
struct traffic {
	struct conn *conn;
	struct chore again;      /* while paused: in conns.paused, or among the chores of its tenant */
	struct chain_node at_door; /* admission.c: among those without a session */
	uint64_t deadline_ms;    /* of the handshake, or of the close */
	uint64_t slow_until_ms;
	uint64_t reports_wait_ms; /* until when reports on detached leases may pause it: work/detached.c */
	uint64_t acks_due_ms;    /* when delayed acknowledgements in `reported` are sent at the latest; 0 = none are delayed */
	uint64_t receipt_due_ms; /* the earliest time for the next receipt */
	uint64_t confirm_producer;
	uint64_t returning_key;  /* the lease key for which its HELLO waits in tasks_may_welcome; 0 = it does not */
	size_t in_need;
	uint32_t handshake_bytes;
	uint32_t arrival_ms;     /* the balance of arrival_is_slow */
	/* It is needed while any byte from here on is not zero. */
	struct head_cache *cache;
	struct buf in;           /* the part of a frame that is there; several frames only while paused */
	struct buf out, sending;
	struct buf confirms;     /* struct confirm_run, of confirm_producer */
	struct buf reported;     /* struct reported_item */
	struct buf signals;      /* struct signal_item */
	struct conn_calls {      /* NULL: nothing to say about calls */
		struct buf answers, bytes; /* struct answer_item */
		struct buf cancels;        /* numbers of calls */
	} *calls;
	struct conn_file *file;  /* conn_file.h; NULL = all that goes out is in memory */
	struct chain until_room; /* chores that wait until it takes more */
	struct intake_place place;
	uint32_t accounted_in;   /* the part of `accounted` that is input */
	size_t accounted;        /* bytes counted in shard.buffer_bytes */
	uint64_t frame_ms;       /* when the partial frame was begun, or last grew by FRAME_STEP_BYTES; 0 = none */
	uint64_t held_ms;        /* since when its frame waits for memory, or its HELLO for a provider; 0 = it does not */
	uint32_t items_done;     /* of the frame that is held, where its handler does it in pieces */
	uint32_t unanswered;     /* submissions in the log that it waits for */
	uint32_t confirms_wait_ms; /* the refused ones: at least */
	uint16_t retries;        /* of the frame that is held */
	bool is_no_guess;        /* its HELLO was refused, but does not count towards login_failures_max */
	bool repeats_failure;    /* another attempt of its client has been counted for the same failed login */
	bool confirms_refused;   /* some of them */
	bool confirms_differ;    /* it is one, a duplicate with another payload */
};

struct conn {
	struct shard *s;
	struct io_conn io;
	struct session *session; /* NULL before WELCOME and once it is detached */
	struct conn *next, *prev; /* all connections */
	struct conn *dirty_next;
	struct tenant *tenant;   /* NULL before WELCOME */
	const struct traffic *traffic; /* to change it: traffic_of */
	struct timer timer;
	uint64_t in_ms, out_ms;  /* last traffic, monotonic */
	struct conn_tls *tls;    /* conn_tls.h; NULL = the bytes are plain */
	uint32_t refs;           /* proposals that name it */
	uint32_t source;         /* admission.c: where it comes from */
	uint32_t pinged_ms;      /* when its last PING arrived; wraps */
	uint32_t completed_ms;   /* when its last report with LateAck was applied; wraps */
	uint32_t asked;          /* hold.c: when it got a confirm or a task that it has not answered yet; wraps; 0 = it has */
	uint16_t gap;            /* how long that usually takes; 0 = not known */
	bool awaited : 1;        /* a write waits for that answer */
	uint8_t ahead : 4;       /* counts down from a submit that came before the one in front was confirmed */
	bool dirty : 1, closing : 1, gone : 1, send_busy : 1, paused : 1;
	bool close_started : 1, starved : 1, local : 1;
	bool encrypts : 1;       /* it has TLS, and no I/O thread runs it */
	bool bursts : 1;         /* its last read was long */
	bool slowed : 1;         /* not read until slow_until_ms, for its principal is over its rate */
	char peer[];             /* its address, for people */
};

#define BLANK_FROM(x, none, field) (memcmp(&(x)->field, &(none)->field, (size_t)((const char *)((x) + 1) - (const char *)&(x)->field)) == 0)

extern const struct traffic traffic_none;
void traffic_new(struct conn *c);
void traffic_rest(struct conn *c);   /* gives it back where nothing is on its way; not from under a frame of it */
void traffic_shrink(struct conn *c); /* frees the buffers that are empty, too */
void traffic_drop(struct conn *c);   /* frees all that is not being sent */
void traffic_drop_cache(struct conn *c);
void traffic_free(struct conn *c);
/* Good until the end of the turn. */
static inline struct traffic *traffic_of(struct conn *c)
{
	if (!c->traffic->conn)
		traffic_new(c);
	return (struct traffic *)(uintptr_t)c->traffic;
}
static inline struct buf *conn_out(struct conn *c) { return &traffic_of(c)->out; } /* frames that are to be sent */

void conns_prefetch(void *const *conns, uint32_t count); /* for io.net_prefetch */
void conn_init(struct shard *s);
/* Something was put into conn_out or an answer queue: it is sent at the end of the turn. */
void conn_touch(struct conn *c);
void conn_flush_dirty(struct shard *s);
void conn_flush_confirms(struct shard *s); /* of those, the ones with confirms; they stay dirty */
size_t conn_waiting(const struct conn *c); /* bytes that are not handed to the io yet */
size_t conn_queued(const struct conn *c);  /* those and what is being sent */
size_t conn_soft(struct conn *c);          /* with more than this it gets nothing that can wait */
static inline bool conn_behind(struct conn *c) { return conn_queued(c) > conn_soft(c); }
bool conn_full(struct conn *c);            /* it is not to get tasks */
bool conn_is_crowded(const struct conn *c); /* the buffers of its tenant, or of all, hold much */
void conn_account(struct conn *c);         /* its buffers may have other sizes now */
/* Says ERROR; with fatal the connection is closed behind it. */
void conn_refuse(struct conn *c, const struct msg_error *error, uint32_t correlation);
void conn_error(struct conn *c, enum err code, const char *text, uint16_t kind, uint32_t correlation, bool fatal);
/* Bytes of frames have come. */
void conn_plain(struct conn *c, struct span bytes);
/* The same without a copy: where the rest of the frame goes that is coming, NULL where there is none; then how much was put there. */
uint8_t *conn_room(struct conn *c, size_t *room);
void conn_room_used(struct conn *c, size_t bytes);
/* Its principal may have another rate now: if it was slowed it is read again, and judged anew by what comes. */
void conn_lift(struct conn *c);
/* For intake.h: stops reading, and reads again unless something else forbids that. The wait does not count against the client. */
void conn_suspend(struct conn *c);
void conn_resume(struct conn *c);
/* Orderly: what is queued is still sent. */
void conn_close(struct conn *c);
/* The same for a planned end: on a slow line, that may take as long as stop_ms. */
void conn_close_slowly(struct conn *c);
/* A connection that this node has relayed begins anew, with the HELLO that its leader has given back. */
void conn_greet_again(struct conn *c, struct span hello);
void conn_ping(struct conn *c);
/* Sends a PING, which all callers of one millisecond share, and returns its echo. worker_link.echo_ms shows when it has returned. */
uint64_t conn_send_marker(struct conn *c);
/* When the frame that is arriving last made progress; 0 = no frame is. */
static inline uint64_t conn_frame_progress_ms(const struct conn *c) { return c->paused ? 0 : c->traffic->frame_ms; }
/* At once; nothing more is sent. */
void conn_abort(struct conn *c, const char *why);
void conn_unref(struct conn *c);
/* The chore sleeps until the connection takes more. */
void conn_await_room(struct conn *c, struct chore *chore);
/* Gives paused connections another try. */
void conn_retry_paused(struct shard *s);
void conn_shed(struct shard *s); /* memory_max */
void conn_unblock(struct conn *c); /* it was starved, and takes more again */
/* Under a memory_cap there may be no room even for one frame to each connection. True: set c->starved and wait. */
bool conns_are_pressed(struct shard *s);
/* May a task with a large payload be delivered now? If not, ask again in a later turn. */
bool conns_take_large_output(struct shard *s);
void conns_relieve(struct shard *s); /* once a turn: ends that wait */
void conns_disown(struct io *io); /* nobody hears of them */
void conns_free(struct shard *s);

/* ---- sessions ---- */

enum { FRAME_KINDS = 128 };
struct session_ref { uint32_t slot, generation; };
struct consumer;
struct feature;
struct request;
typedef enum err frame_handler(const struct request *r);

/* What a session has beside being a worker that is there. Those without any of it share one, which is blank. */
struct errands {
	struct session *session;
	struct timer grace, expiry; /* expiry: of what it has logged in with */
	uint64_t grace_at_ms;
	/* It is needed while any byte from here on is not zero. */
	uint64_t producer; /* that it has submitted with last, as the log knows it; 0 = none */
	uint64_t fence, submit_until_ms; /* of its last VERB_FENCE: a hash of the name, and the deadline or 0 */
	uint64_t awaited;  /* results that it waits for, or has not been sent yet */
	struct chain_node fetching; /* among those whose results or yields are being read */
	uint64_t *results; /* settled tasks it waits for, not yet pushed: a ring */
	uint32_t results_head, results_count, results_cap;
	bool results_listed, streams_listed;
	struct session *results_next;
	struct stream *streams;    /* all of them; those with something to push are on the list, too */
	struct chain streams_due;
	struct session *streams_next;
	struct event_peer *events; /* event.h; NULL until it publishes or subscribes */
	struct upload *uploads;    /* blob_service.h */
	struct blob_read *reads;
	uint32_t last_read;
	uint16_t upload_count, read_count;
	struct last_read *last_reads; /* that were over last; NULL until there is one */
	struct http_poller *poller; /* work/http/workers.h; NULL unless it polls for an HTTP worker */
	struct chain_node spare;    /* door/spare.h */
	struct dir_watch *watches;
	struct binding *bindings;
	struct live_call *calls;   /* it waits for, newest first */
	uint32_t call_count;
	uint64_t call_last;        /* the highest number it has used */
	struct worker_link {       /* for calls/call_transit.h and work/offers; transfers are noted only while it has calls in work */
		uint64_t moved_ms[2];  /* when a slow transfer has last moved, for each enum link_direction */
		uint64_t chunk_ms;     /* when a chunk of a blob has last arrived */
		uint64_t marker_ms, echo_ms; /* the last marker, and the latest PING that it has answered since the first one */
	} link;
	uint64_t slow_download_ms; /* for work/offers: when its client has last reported one; 0: never */
	struct session_move {      /* broker/cluster/move.c */
		uint64_t told_ms, until_ms, echoed_ns;
		uint64_t call_last;    /* its calls up to this number are waited for */
		uint8_t told, echoed;  /* enum move_stage */
	} move;
};

enum link_direction { LINK_UP, LINK_DOWN }; /* as the client sees it */

struct session {
	uint8_t id[16];
	struct session_ref ref;
	struct shard *shard;
	struct session *hash_next;
	struct conn *conn; /* NULL = in grace */
	const struct errands *errands; /* to change them: errands_of */
	uint64_t features; /* as its client has said in HELLO: see wire/msg/later.h */
	struct holder *holder; /* NULL until it has to do with a lease */
	struct consumer *consumers;
	struct dir_entry *entries;
	struct tenant *tenant;
	uint64_t claim;    /* its identity is judged when so many claims were applied */
	uint64_t connected_wall_ms;
	uint64_t number;   /* its address */
	char *client;      /* behind it: see session_release and session_process */
	const char *vnet;
	char *identity;    /* NULL: any number of its kind may live */
	struct session_counts { uint64_t delivered, completed, failed, returned, calls; } counts;
	struct who who;
	char *person;      /* whom an identity provider has vouched for, or NULL */
	struct usage *usage; /* quota.h; never NULL once it has been welcomed */
	uint64_t scope;    /* of its producers and keys; 0: anybody's, in the vnet default */
	uint16_t always;   /* bits of verbs that need no look at the rules: permit.h */
	uint16_t consumer_count, entry_count;
	bool works : 1;    /* it has said what it serves, or reported */
	bool draining : 1; /* no new work for it */
	bool must_stop : 1; /* an operator has asked for Stop, not only for Drain */
	bool stuck : 1;    /* its last SERVE said that a handler hangs */
	bool moving : 1;   /* its client is about to connect to another node, and calls wait for it until move.until_ms */
	bool confined : 1; /* its client has named the namespace, which then limits its searches and changes */
	bool resumes : 1;  /* its client asked to resume a session when this one began */
	bool visitor : 1;  /* its namespace is not served here, so it may only administer the broker as a whole */
	bool leases_only : 1; /* it began with FEATURE_LEASES_ONLY */
	bool evicted : 1;  /* it has been disconnected for that reason, and cannot resume until the namespace is served */
	bool repeats : 1;  /* it has reconnected, and may repeat reports whose records are not applied yet */
	bool warm : 1;     /* it has completed all its tasks quickly, and has had none since */
	bool enrolling : 1, in_review : 1; /* it is in those lists of work/claim.c */
	bool goodbye : 1;  /* it ends because its client said so */
	bool has_called : 1; /* it has made a call */
	bool enrolled : 1; /* it is on the roster of workers, or that is proposed */
	uint32_t calls_in_work; /* the sum of its entries' in_flight */
	uint32_t series;   /* of its last HELLO, until the client uses that connection; then 0. See door/series.h */
};

struct errands *errands_of(struct session *session);
/* Of its library, as it says. */
static inline const char *session_release(const struct session *session) { return session->client + strlen(session->client) + 1; }
/* As its client says, or else from its address. The host is never empty, and has only printable ASCII. */
struct process_info session_process(const struct session *session);

struct session *session_get(struct shard *s, struct session_ref ref);
enum err session_hello(struct conn *c, const struct msg_hello *m, uint32_t correlation, struct kept_cause *cause, char text[256]);
/* The connection is gone; the session waits for its client. */
void session_detach(struct conn *c);
void session_end(struct shard *s, struct session *session);
/* Why it will be lost, for the attempts of its tasks; the first word about a connection counts. */
void session_lost(struct session *session, const char *format, ...) PRINTF_LIKE(2, 3);
uint64_t session_lease_key(const struct session *session); /* only this session of this principal has it, also after a restart */
struct holder *session_holder(struct shard *s, struct session *session);
void sessions_init(struct shard *s);
void sessions_free(struct shard *s);

/* ---- routing and answers ---- */

/* One frame that came, on its way to its handler. */
struct request {
	struct conn *c;
	const struct frame *frame;
	const struct msg *msg; /* shard.msg: good until the handler returns */
	char *text;            /* 256 bytes, for a refusal */
	struct kept_cause *cause; /* of that refusal */
};
enum err request_refuse(const struct request *r, enum err code, const char *text);
enum err request_refuse_at(const struct request *r, enum err code, enum refusal limit, const char *text);
/* Room for a record in this batch. A batch that waits for its flush is no reason to refuse anything; a record that is too large
 * for any batch is not kept for ever. */
bool log_has_room(struct shard *s, size_t need);
void route_open(struct shard *s);
bool route_knows(const struct shard *s, uint16_t kind); /* may a client send it? */
/* ERR_AGAIN: not now; keep the frame and try again. Else the frame is done with: ERR_OK, or a refusal (text). */
enum err route_frame(struct conn *c, const struct frame *frame, struct kept_cause *cause, char text[256]);
void route_last_words(struct conn *c); /* it has ended while frames were held back: of those a GOODBYE counts */

/* Who waits for records that were proposed. `applied` is called for each of them, in their order; `records` counts down. */
struct pending {
	void (*applied)(struct shard *s, struct pending *p, const struct applied *applied); /* NULL: nobody is told */
	uint8_t confirm, origin; /* origin: enum applied_origin that its records have */
	bool want_result, want_updates;
	uint16_t code;         /* of the first refusal */
	uint32_t records;      /* still to be applied */
	uint32_t correlation;
	uint32_t tasks, awaited; /* SUBMIT: how many, and for how many results there is room kept */
	struct conn *conn;
	void *owner;           /* of the feature that proposed them */
	struct session_ref session;
	union {
		uint64_t producer; /* SUBMIT */
		uint64_t asked;    /* ADMIN: workers that were asked to stop */
		uint64_t root;     /* TaskRetryDependents: the task that it has named */
	};
	uint64_t affected, proposed_ns;
	struct buf spec;       /* answered when all is well; owned, wiped */
};
void confirms_free(struct shard *s);
void confirm_push(struct shard *s, const struct pending *p);
void confirm_runs(struct conn *c, uint64_t producer, const struct confirm_run *runs, uint32_t count, struct cause cause, const char *text);
/* One that is refused at a limit: there is no room before `wait_ms` have passed. */
void confirm_refused(struct conn *c, uint64_t producer, const struct confirm_run *run, struct cause cause, const char *text,
		     uint64_t wait_ms);
void confirm_reported(struct conn *c, const struct reported_item *items, uint32_t count);
/* The same for a report whose client is not waiting: the items are sent with the next frame, or after at most LATE_ACK_MS. */
void confirm_reported_late(const struct pending *p, const struct reported_item *items, uint32_t count);
void confirm_applied(struct shard *s, const struct log_record *record, const struct applied *applied);
void confirm_encode(struct conn *c); /* answer queues -> frames */
/* REPLY, at once; and when the records of a change were applied. */
void admin_refuse(struct conn *c, uint32_t correlation, enum err code, struct cause cause, const char *text);
void admin_reply(struct conn *c, uint32_t correlation, enum err code, const char *text, uint64_t count);
void admin_reply_asked(struct conn *c, uint32_t correlation, enum err code, const char *text, uint64_t count, uint64_t asked);
/* Of a change that has no record to wait for. That may be so by the record of another, so OK comes behind all that are under way. */
void admin_unchanged(struct conn *c, uint32_t correlation, enum err code, const char *text, uint64_t count, uint64_t asked);
void admin_wait(struct conn *c, uint32_t correlation, uint32_t records); /* for records of a change, and then REPLY */
void admin_applied(struct shard *s, struct pending *p, const struct applied *applied);

/* ---- when to flush ---- */

struct hold {
	uint64_t began_ns;     /* the last turn with confirms */
	uint64_t longest_ns;   /* how long the next batch waits from then on, at most */
	uint64_t until_ns;     /* a batch is held until then; 0 = none is */
	uint64_t tasks;        /* confirmed in this turn */
	uint32_t producers;    /* connections that got those confirms, and had answered their last ones */
	uint32_t awaited;      /* connections whose answers it waits for */
	bool in_step;          /* among them is a producer that waits for each confirm */
	bool alone;            /* that turn has confirmed one task */
	bool urgent;           /* the pending batch holds more than submits and reports, or is full */
};

/* Settlements that nothing waits for. They are the first records of the pending batch. */
struct deferral {
	uint64_t steady_until_ns; /* until then, another submission is likely */
	uint64_t until_ns;        /* when they are written at the latest */
	uint32_t records, tasks;  /* 0 = none are deferred */
};
bool hold_may_defer(const struct shard *s, uint32_t tasks); /* the last record, which settles so many tasks */
void hold_defer(struct shard *s, uint32_t tasks);
void hold_end_deferral(struct shard *s); /* a client may now be waiting for one of them */

/* The large submissions of the pending batch, and of the last batch that had any. */
struct large_submits {
	size_t bytes;   /* of the payloads in the pending batch */
	uint64_t entry; /* of that last batch */
	bool in_flight; /* until that entry is applied, and what has gathered behind it is flushed */
	bool waiting;   /* one has been put off, and comes before new ones */
};
/* False: the frame is a large SUBMIT, and has to wait for a later batch. */
bool hold_admits(struct conn *c, const struct frame *frame);
void hold_admitted(struct shard *s, const struct frame *frame); /* its handler has taken it */

void hold_confirmed(struct conn *c, uint32_t tasks); /* a durable confirm is on its way to it */
void hold_delivered(struct conn *c);  /* tasks are */
void hold_submitted(struct conn *c);  /* its submit was proposed, and is not counted as unanswered yet */
void hold_answered(struct conn *c);   /* the end of the last task that it got was */
void hold_urgent(struct shard *s);    /* something else that must not be held was */
void hold_or_flush(struct shard *s);  /* log_flush, unless what is pending had better wait for company */
void hold_head_start(struct shard *s); /* before deliveries are made */

/* ---- the shard ---- */

enum memory_level { MEMORY_FINE, MEMORY_SHORT, MEMORY_TIGHT, MEMORY_FULL };
struct memory { /* memory.h */
	uint64_t used, peak, retry_ms;
	enum memory_level level;
	bool small; /* the cache of the log is */
	bool compacting; /* `hillock compact` is running */
	struct map64 by_vnet;
	uint64_t survey_ms; /* until when that is good */
	uint64_t tight_ms;  /* when the level last reached MEMORY_TIGHT */
	uint64_t untracked, sample_ms;       /* bytes that the system measured beyond our own sum; when to measure again */
	uint64_t trimmed_untracked, trim_ms; /* `untracked` after the heap was last trimmed; when to trim it again */
	uint64_t shrink_ms;                  /* when to look for unused memory again */
	int64_t least_excess;                /* the lowest difference of the system's measurement and our sum since that last gave some back */
	uint64_t state_checked;              /* while the store opens: size of the state at the last check against the limit */
};

enum { ERR_CODES_MAX = 128 };
enum stop_stage { STOP_NOT, STOP_DRAIN, STOP_CHECKPOINT, STOP_CLOSE, STOP_DONE };

/* Records that wait to be applied, in the order of the log: a ring, a power of two. */
struct pendings { struct pending *at; uint32_t head, count, cap; };

/* As of this turn. now_...: the running clock. wall_ms: the time of the log (broker/schedule/dates.h): since 1970, it neither goes back
 * nor jumps, and all that lasts is measured by it. date_ms: the wall clock itself, which may do both: for dates that people say or see. */
struct clock { uint64_t now_ns, now_ms, wall_ms, date_ms; bool stale; };

struct intake { /* intake.h */
	struct intake_pool {
		struct chain admitted, line;
		uint64_t bytes;
	} pools[INTAKE_KINDS];
	struct timer timer; /* armed while limits_reads is set */
	bool limits_reads;
};

struct conns {
	struct conn *first, *dirty;
	struct chain paused, gone; /* gone: closed, and something still refers to them */
	uint64_t buffer_bytes, input_bytes; /* of all buffers; of those for input alone */
	bool pressed;             /* conns_are_pressed has made something wait, */
	uint64_t pressed_ms;      /* first at this time */
	uint64_t large_held_ms;   /* since when conns_take_large_output has found no room; 0 = it has */
	struct intake intake;
	uint64_t no_descriptor_seen; /* how much of io.no_descriptor_total has been reported */
	struct timer login_poll;  /* armed while a HELLO waits for an identity provider */
	struct buf spare_in;      /* memory of the last frame that came in pieces (conn.c) */
};

struct sessions {
	struct session **slots;
	uint32_t slot_count, slot_cap, slot_free_count;
	uint32_t *slot_generations, *slot_free;
	struct session **hash;
	uint32_t hash_size;
	uint64_t hash_seed;
	struct map64 identities; /* hash of principal, vnet and identity -> the session that is it */
	struct series_entry *series; /* door/series.c; NULL until a HELLO has a series */
};

struct shard_tls {
	struct tls_ctx *ctx;      /* what new TLS connections get; NULL = there is no such listener */
	uint8_t *room;            /* one record, unwrapped */
	uint32_t reloads;         /* how often certificates were read again */
	uint64_t heap_refusals;   /* tls_heap_stats.refused_total when the last connection failed */
	struct conn *recheck;     /* from here on they are to be judged by them; NULL = all were */
};

struct shard {
	struct shard_config config;
	const struct feature *const *features; /* feature.h: in the order of a turn; the last one is NULL */
	uint32_t features_with[32];            /* for each member of struct feature, a bit for each feature that sets it */
	frame_handler *handlers[FRAME_KINDS];  /* of all features */
	struct io *io;
	struct log *log;
	struct state state;       /* all that is durable */
	struct tasks *tasks;      /* of it, as it is asked for everywhere */
	struct history *history;  /* broker/history/history.h; NULL = there is none */
	uint32_t epoch;
	bool live, more;          /* live: recovery is over; more: the next turn has work without waiting */
	bool leads;               /* its features have begun */
	bool idle;                /* it does not lead, or is not sure of that any more: it hands out nothing */
	uint64_t fresh_ms;        /* until then the clients of the last leader are on their way here */
	uint64_t subscriptions_due, subscriptions_due_ms; /* after a planned change of leader, events wait for so many, until then */
	struct clock clock;
	struct wheel wheel;
	struct { enum stop_stage stage; uint64_t at_ms; bool cut; } stop; /* cut: the time for it is over, connections were cut */
	struct { struct timer timer; uint64_t batches; bool again, dating, reclaim_due; } compaction;
	struct hold hold;
	struct deferral deferral;
	struct large_submits large;

	struct conns conns;
	struct shard_tls tls;
	struct door *door;        /* admission.h */
	struct sessions sessions;
	struct { struct usage **hash, *spare; } quota; /* quota.h */
	struct tenants tenants;
	bool permits_due;         /* rules have changed */
	uint64_t logins_ended;    /* permit.c: a bit for each login that was removed in this turn, by a hash of its number */
	struct audit *audit;
	struct memory memory;
	uint32_t limits_told;     /* audit.h */
	struct refusals refusals; /* audit.h */
	struct pendings pendings;
	struct shard_counters counters;
	struct { struct histogram confirm_times; uint64_t refused[ERR_CODES_MAX]; } submits; /* frames, by histogram_short_ns; tasks, by code */
	struct applied applied;
	struct msg msg, answer;   /* the frame that is being read; the one that is being written */
	struct memo known_heads;  /* for msg_decode_known */

	const struct system_events *system; /* sysevent.h: who hands them out */
	/* What the features own. */
	struct work *work;
	struct directory *directory;
	struct calls *calls;
	struct events *events;
	struct blob_desk *blobs;  /* NULL = there are no blobs */
	struct permit_cache *permit_cache; /* broker/permit/cache.h */
	struct upkeep *upkeep;
	struct cell_work *cell;
	struct task_searches *searches; /* broker/admin/task_search.h; NULL until the first */
};

/* Counts work that grows with what the broker holds: see tenant.h. */
static inline void shard_looks(struct shard *s, uint64_t count) { s->counters.looks_total += count; }
enum { SHARD_FRESH_MS = 2000 };
static inline bool shard_is_fresh(const struct shard *s) { return s->clock.now_ms < s->fresh_ms; }
/* Brings the clocks up to date, once after each wait. */
void shard_time(struct shard *s);
/* What the wall clock said, or will say, at a time of the log: for everything that people see. */
uint64_t shard_date(const struct shard *s, uint64_t time_ms);
/* One event for the operator; silent where the owner does not want any. */
void shard_note(struct shard *s, enum shard_level level, const char *module, const char *event, const char *format, ...)
	PRINTF_LIKE(5, 6);
/* Zeroed memory; running out of it ends the process. What peers can make grow is bounded before. */
void *zalloc(size_t size);
