/* clientlib/client/client.h: what the files of the client library share. Private.
 *
 *   hlk_submit -> producer -> link.out -> socket          socket -> link.in -> session -> producer | results
 *   hlk_complete -> worker -> link.out                                              | worker | admin -> callbacks
 *
 * dial.c chooses nodes; net.c moves bytes and knows sockets and timers; session.c knows frames and the handshake; producer.c,
 * results.c, worker.c with report.c, and admin.c each own one conversation and keep what must be said again after a reconnect.
 *
 * 1. Nothing here blocks but loop.c, handlers.c and waits.c. The resolver, which does, has a thread of its own (resolve.c). For the
 *    threads of a worker see shared.h.
 * 2. Callbacks run from session_frame and from client_step only. A callback may do anything but close and block, so after
 *    each one every pointer into a growing array must be looked up again.
 * 3. A connection that fails while frames are being read or written is only marked (link_fail); net_step takes it down.
 * 4. What was promised to the caller lives in these structs, never in the connection: losing it loses nothing. */
#pragma once

#include <stdatomic.h>

#include "clientlib/client/zone.h"
#include "clientlib/mock/mock.h"
#include "wire/base/map64.h"
#include "wire/base/address.h"
#include "wire/msg/later.h"
#include "wire/base/sha256.h"
#include "wire/tls/tls.h"
#include "sized_impl.h"
#define HLK_PLAIN
#include "admin/ask.h"
#include "alarm.h"
#include "caller.h"
#include "wire/base/chain.h"
#include "clientlib/hillock.h"
#include "clientlib/client/worker/batch.h"
#include "arrival.h"
#include "dial.h"
#include "fetch.h"
#include "outcome.h"
#include "fork.h"
#include "interrupt.h"
#include "refusal.h"
#include "transit.h"
#include "session_renewal.h"
#include "clientlib/client/worker/handlers.h"
#include "clientlib/client/worker/health.h"
#include "clientlib/client/worker/offers.h"
#include "loop.h"
#include "probe.h"
#include "clientlib/client/worker/report_timing.h"
#include "resolve.h"
#include "clientlib/client/worker/start.h"
#include "clientlib/client/worker/start_turn.h"
#include "clientlib/client/worker/stuck.h"
#include "clientlib/client/worker/time_limit.h"
#include "clientlib/client/worker/unsettled.h"

enum {
	CONNECT_TIMEOUT_MS = 5000,
	DIALS_MAX = 256,              /* of clients beside each other, at a time: well below the handshakes_max of a broker */
	READ_BYTES = 256 << 10,
	READ_ROUNDS = 8,              /* reads of one hlk_process: then the caller gets its turn */
	OUT_EAGER_BYTES = 64 << 10,   /* this much is written at once instead of at the end of the round */
	BATCH_TASKS = 1024,
	BATCH_BYTES = 256 << 10,
	FAST_HANDLER_US = 200,
	SERVE_AGAIN_MS = 2000,        /* a blocked client declares its entries again after this */
	REPORT_AGAIN_MS = 200,        /* a settling report that met a full broker is made again after this */
	YIELDS_UNDONE_MAX = 65536,    /* not acknowledged; then hlk_yield says HLK_AGAIN */
	YIELD_BYTES_MAX = 64 << 20,
	SPILL_BYTES_MAX = 64 << 20,   /* copies of payloads that go up; then hlk_submit says HLK_AGAIN */
	DOWNLOAD_BYTES = 64 << 20,    /* the default of hlk_options.download_max */
	MAP_ERROR_TEXT = 512,
};

/* Room for item `count` of an array that grows as it is needed. */
static inline void *array_room(void *at, uint32_t *cap, uint32_t count, size_t size)
{
	if (count < *cap)
		return at;
	*cap = MAX_OF(2 * *cap, 4u);
	at = realloc(at, size_mul(*cap, size));
	ENSURE(at != NULL);
	return at;
}

/* What was there, or NULL. */
static inline void *ids_take(struct map64 *m, uint64_t id)
{
	struct map64_slot *slot = map64_find(m, id);
	void *value = slot ? (void *)(uintptr_t)slot->value : NULL;
	if (slot)
		map64_remove(m, slot);
	return value;
}

enum client_tls_file { CLIENT_TLS_CA, CLIENT_TLS_CERT, CLIENT_TLS_KEY, CLIENT_TLS_CRL, CLIENT_TLS_FILES };

enum node_kind { NODE_TCP, NODE_TLS, NODE_UNIX, NODE_MOCK };
struct node {
	enum node_kind kind;
	char *url, *host, *port;         /* unix: host is the path */
	struct find *find;               /* of find://, else NULL: host is its NAME, kind that of the last attempt */
	struct resolve_job *job;         /* the look-up of the host that is under way; one that hangs is not begun again */
	struct tls_ticket *ticket;       /* net_tls.c: back to its last session; NULL: there is none */
	uint8_t ticket_of[SHA256_BYTES]; /* the settings with which it was got */
};

enum link_state { LINK_WAITING, LINK_CONNECTING, LINK_TLS, LINK_HELLO, LINK_READY, LINK_CLOSED };

struct link {
	enum link_state state;
	int fd;
	bool want_write, failed, deaf;   /* deaf: the socket is not watched for input */
	int fail_code;
	struct tls *tls;                 /* net_tls.c; NULL: plain bytes */
	size_t tls_sent;                 /* of its records; the rest waits */
	uint8_t *tls_room;               /* what was received and is not unwrapped yet; READ_BYTES */
	const char *fail_text;           /* fail_copy, or a constant; NULL until the first failure */
	char *fail_copy;                 /* owned, so that a client without a failure pays nothing for the text */
	struct kept_cause *fail_cause;   /* see cause_hold */
	struct buf out;
	size_t out_sent;                 /* of out.len; the rest waits */
	uint64_t queued_total, sent_total; /* bytes of this connection */
	struct buf in;                   /* always parsed from an 8-aligned place */
	size_t in_from;
	int64_t begun_ms, hold_ms;       /* of its attempt: see dial_advanced */
	int64_t due_ms;                  /* CONNECTING, TLS, HELLO: give up */
	int64_t last_sent_ms, last_heard_ms;
	struct probe probe;
	int64_t empty_ms;                /* epoll had nothing of the socket then: the step of that turn need not read it; else 0 */
	uint32_t goodbye_ms;             /* the broker asked us to wait this long (plus one) before we come back */
	uint32_t node, number;           /* number: see dial.begun */
	uint64_t token_hash;             /* token_file_hash at its HELLO */
	bool welcomed, kept;             /* its socket has had a WELCOME; the broker's GOODBYE has kept that socket open */
	bool took_nothing;               /* the broker's GOODBYE has said that it accepted no task or event of this connection */
	bool trial;                      /* it follows a redirect of a node that would relay it otherwise */
	uint8_t address_number;          /* see dial.address_number */
};

struct session {
	bool lacks_flow;                 /* the last WELCOME had no FEATURE_FLOW */
	uint8_t id[16];
	bool known;                      /* a broker has welcomed it: ask to resume */
	int refused_code;                /* a final refusal, until the next WELCOME or until refusal.c lifts it */
	int last_code;                   /* why there is no connection */
	char last_text[MAP_ERROR_TEXT];
	struct kept_cause *last_cause;   /* see cause_hold */
	uint32_t heartbeat_ms, payload_max, frame_payload_max;
	bool blob_crc32;                 /* an upload may end with a CRC in place of its digest */
	bool open, drained; uint8_t move; /* drained: by an operator. move: see move.h */
	uint32_t task_blob_above;        /* as blob_above, for the payloads of tasks */
	uint32_t blob_above, blob_chunk; /* above 0: the broker keeps blobs; 0 before the first connection, too */
	uint64_t blob_max;
	char *node, *broker, *principal, *person, *principals;
	int64_t credentials_end_ms;      /* by client_clock_ms; 0: no end is known */
	char **retired;                  /* earlier values of those texts, which a running handler may have borrowed */
	uint32_t retired_count, retired_cap;
	uint64_t address, store, copy, features;
};

struct hlk_head {
	_Atomic uint32_t refs, above;    /* above: payloads of more bytes are known to be refused inline; 0 = nothing is known */
	struct buf bytes;
	enum hlk_confirm confirm;
	bool alone;                      /* one task per frame */
	bool key, key_window;            /* it has these; a key window needs a broker with FEATURE_KEYS */
	bool child;                      /* has a parent, which this client holds */
	bool numbers;                    /* names tasks by their numbers */
	bool flow;                       /* needs a broker with FEATURE_FLOW */
	bool message;                    /* has a topic, and so needs a broker with FEATURE_STEPS_2 */
	bool want_result, want_updates;
	uint32_t reach;                  /* how far back it refers */
	uint32_t flow_at;                /* where its flow key begins, as keyed_head.key_at; 0 = it shares no frame with other heads */
};

/* Submissions that travel together; kept until every one has its answer. */
struct submit_frame {
	struct submit_frame *prev, *next;
	uint64_t first_seq, end;         /* end: link.queued_total when it had been queued */
	uint32_t count, unresolved, correlation;
	enum hlk_confirm confirm;
	bool want_result, want_updates, queued, any_failed;
	bool keyed;                      /* it has SUBMIT.keys or flow_keys */
	bool sent_before;                /* a copy may have reached the broker, and its answer will not come: see outcome.h */
	struct hlk_head *head;
	struct spilled_task *spilled;    /* its payload goes up first, or went; NULL: it is in the frame */
	bool held;                       /* not ready to be sent, and nor is what is behind it */
	uint32_t large_bytes;            /* of its payload if that is large and inline; otherwise 0 */
	struct buf bytes;
};
struct slot { hlk_submit_fn *fn; void *ctx; };
struct producer {
	uint64_t id, next_seq, resolved_below;
	uint32_t window, window_now, mask, unresolved, none_frames, frame_count, spare_count, held_count;
	uint32_t large_held, large_sent; /* frames with large_bytes that wait for their turn, and that have it */
	uint64_t spilled_bytes;          /* of the payloads that are uploaded, or large */
	struct slot *slots;              /* by sequence & mask */
	uint8_t *resolved;
	struct submit_frame *first, *last, *cursor, *spare;
	struct submit_frame *unsent;     /* it and those behind it wait for room in the connection; NULL = none does, or there is none */
	struct hlk_head *head;           /* of the batch that is being collected; NULL = none */
	uint64_t batch_seq;
	uint64_t told_below;             /* the highest resolved_below in a frame */
	bool children;                   /* there were frames with parents */
	bool batch_sent_before;          /* the batch is a repeat */
	uint32_t reach;                  /* of all heads so far: what they refer to is not given up as resolved */
	uint64_t failed_seq;             /* during the callback of a failed submission: its number, and the error text without the outcome */
	const char *failed_cause;
	struct map64 withdrawn;          /* by sequence: the CONFIRMS still to come for given-up submissions with want_result */
	struct repeatable *repeatable;   /* submit_wait.c; NULL = none */
	uint32_t batch_count, sizes_cap;
	uint32_t *sizes;
	struct buf payload, keys, flow_keys; /* the keys: empty, or one for each task of the batch */
};

struct await {
	struct await *next, *prev;       /* of the same task */
	uint64_t task;
	struct alarm deadline;
	uint32_t correlation;            /* of the AWAIT that asked for it last; 0 = none */
	bool direct;                     /* a handler waits for it: see waits.h */
	hlk_result_fn *fn;
	void *ctx;
};
struct u64_list { uint64_t *at; uint32_t count, cap; };
struct results {
	hlk_result_fn *fn;
	void *ctx;
	struct map64 awaits;             /* task -> struct await */
	struct map64 expected;           /* confirmed with want_result, not here yet -> correlation of its AWAIT, or 0 */
	struct map64 watched;            /* updates are wanted -> the yield that comes next */
	struct map64 shaped;             /* its result becomes an object -> struct shape */
	hlk_update_fn *update;
	void *update_ctx;
	bool blind;                      /* want_result without a confirm was asked for: ids are not known */
	bool submitted_unkept;           /* hlk_submit_wait has submitted a task without retention_ms */
	bool warned_of_gone;             /* see warn_of_gone */
	struct u64_list ask, forget;     /* not sent yet */
	struct await *telling;           /* have their result, and are called next */
	struct alarms deadlines;
	uint64_t undownloaded;           /* the task whose result is being told, if the download of that has failed; else 0 */
};

/* Of one entry, or of all of a pool. */
struct credit {
	uint64_t pool;
	uint32_t refs, limit, granted;   /* granted: what the broker may still send */
	uint32_t held, coming;           /* coming: of those, not yet known to a handler */
	bool manual;                     /* limit is what is left, and goes down with each task that a handler gets */
};
/* What the directory says of an entry. */
struct description { char *params, **vnets, **hot; uint32_t vnet_count, hot_count, capacity, cost; size_t bytes; };
struct entry {
	uint32_t id, held, calls;        /* tasks and calls that name it */
	uint32_t code_version;           /* hlk_serve_options.version */
	struct credit *credit;
	uint64_t taken, max;             /* delivered so far, and how many may be */
	uint64_t received;               /* in this connection */
	struct description *is, *was;    /* was: to go back to, until the broker has taken the other; or NULL */
	uint32_t item, since;            /* its place in the last SERVE, from 1; the first SERVE that said it so, 0 = none yet */
	int refused;                     /* why it is left out of SERVE; 0 = it is not */
	bool stands;                     /* the broker has taken it */
	uint8_t untimed;                 /* handlers that may still run before the clock is read again */
	bool bridged;                    /* it stands for one elsewhere: see bridge.c */
	char *service, *only_type;       /* only_type: of a queue's tasks; NULL = all */
	bool by_queue, manual_start, gone, fast, leaving; /* leaving: it takes no new calls */
	bool awaits_start;               /* whoever starts its tasks calls start_ask first */
	bool stuck, halted;              /* see stuck.h */
	bool resting;                    /* it takes no tasks while the hlk_worker_run of another entry stops */
	bool warned_of_unsettled;        /* see unsettled.h */
	int16_t offer_pause_ms;          /* between two offers */
	uint32_t held_in_pass;           /* the last fetches.pass in which one of its tasks waited for a blob */
	struct fetch_habits habits;
	int64_t offer_due_ms;            /* see offers.h; 0: no task has waited since its handler's last turn */
	uint64_t stuck_abort_ms;
	struct pool *threads;            /* that run `task`; NULL: the owner does */
	hlk_task_fn *task;
	struct batcher *batcher;         /* in place of `task`; NULL: there is no batch handler */
	hlk_signal_fn *signal;
	hlk_call_fn *call, *call_cancelled;
	void *ctx;
	char **call_types;
	uint32_t call_type_count;
	uint32_t above;                  /* results of more bytes are known to be refused inline; 0 = nothing is known */
	size_t fetch;                    /* blobs up to this size come before the handler is called; 0: see fetch.h */
	char *reference_type;
};

/* A DELIVER frame, kept while one of its tasks lives. */
struct delivery {
	uint32_t refs;
	size_t capacity;                 /* of `bytes` */
	struct start_rules start;
	struct span head;
	struct span after;               /* u64 each */
	struct hlk_header headers[LIMIT_HEADERS];
	struct hlk_task_info info; /* what its tasks have in common; their flow keys may differ */
	char *flow_keys;           /* owned: the texts of DELIVER.flow_keys, or NULL */
	_Alignas(8) uint8_t bytes[];
};
struct hlk_task {
	struct hlk *client;
	struct hlk_task *prev, *next;
	struct delivery *delivery;
	struct entry *entry;
	struct batch *batch;             /* NULL: it is in none */
	void *ctx;
	uint32_t epoch;
	bool started, lost, paused, known; /* known: to its handler */
	bool cancelled, aborted;         /* by the broker; by a second hlk_stop */
	bool recalled;                   /* `cancelled` only because the broker wants it back unstarted */
	bool taken;                      /* lost before its handler settled it: see stuck.c */
	bool in_signal, ended;           /* ended: settled, and freed when its last user returns */
	bool offer_declined;             /* see offers.h */
	uint8_t start_answer;            /* enum start_answer */
	uint8_t users;                   /* callbacks that are running with it, in a shared loop */
	uint32_t offer;                  /* the correlation of its open offer; 0: there is none */
	uint64_t signals;                /* that the program has not received: see signals.c */
	struct chain_node waiting;       /* for its handler; a known one: for its signals */
	uint32_t progress;               /* millionths, as last said */
	uint32_t next_yield;
	struct time_limit limit;
	struct fetch *fetch;             /* NULL: its payload is not a blob */
	int64_t forgotten_ms;            /* see unsettled.c */
	pthread_t handler_thread;        /* that is in its task handler now; 0: none */
	struct replay *steps;            /* NULL: that handler has used no step */
	void *object;                    /* what its shape made of the payload */
	struct hlk_task_info info;
	struct deferred_report *deferred; /* owned: what is reported if its offer is declined, or NULL */
	int64_t arrived_ms;              /* see offers.c */
	uint32_t question;               /* the correlation of the open question that precedes an offer, or 0 */
};

struct report_key { struct task_ref ref; uint32_t number; uint8_t verb; bool done, blob, ours; }; /* number: of a yield */
/* A REPORT frame with settling verbs, kept until each is acknowledged. */
struct report_frame {
	struct report_frame *next;
	uint32_t count, undone, correlation;
	bool resent, late;               /* late: it has REPORT_FLAG_LATE_ACK */
	int64_t again_ms;                /* 0, or when to say it again */
	struct buf bytes;
	struct report_key keys[];
};
struct dropped { uint64_t task; uint32_t attempt; };
struct worker {
	struct key_pause *pauses;        /* see key_pause.c */
	struct entry **entries;          /* by id */
	uint32_t entry_count, last_entry;
	bool serve_dirty, credit_dirty, held_due; /* held_due: the next SERVE says what we hold */
	bool returning, unclaimed;                /* reports wait for that, and for report_up; a new session has not had its answer yet */
	bool partial, rest_asked;                 /* see deputy_set_partial; the broker has asked for the rest of that list */
	bool listed;                              /* this connection has carried the list of its leases */
	bool any_gone, draining, gave_up, forgot; /* gave_up: on acknowledgements. forgot: leases that the broker may still know */
	struct chain batchers;           /* of the entries that have one */
	struct chain step_requests;      /* that wait for their reply: see steps/exchange.c */
	struct entry *running;           /* that of hlk_worker_run */
	uint32_t serve_correlation;      /* of the last one, until it is answered */
	int serve_code;
	char serve_text[256];
	struct kept_cause *serve_cause; /* see cause_hold */
	struct buf failure_causes;       /* see report_cause.h */
	int64_t serve_again_ms;          /* 0, or when a blocked client asks again */
	bool stop_asked;                 /* by the operator */
	bool stops_all;                  /* hlk_worker_run is draining because it was told to, so the other entries rest */
	uint32_t spill_count;
	struct map64 tasks;              /* id -> struct hlk_task */
	struct hlk_task *live, *free;
	void **slabs;
	struct report_item *items;       /* of the batch that is being collected */
	uint32_t item_count, item_kept, item_cap;
	uint32_t slab_count;
	struct buf payload;
	struct report_frame *first, *last, *cursor;
	struct spilled_report *spills;   /* in the order in which they were made */
	uint64_t spilled_bytes;
	uint32_t cursor_key, undone;     /* undone: yields included */
	uint64_t kept_bytes;             /* of the frames that are kept */
	int64_t again_ms;
	int64_t limits_due_ms;           /* when time_limit.c scans the tasks next; 0: never */
	int64_t stuck_due_ms;            /* the same for stuck.c */
	int64_t running_due_ms;          /* the same for steps/running.c */
	int64_t unsettled_due_ms;        /* the same for unsettled.c */
	struct dropped *dropped;         /* settled although lost: told at the next step */
	uint32_t dropped_count, dropped_cap;
	struct report_timing timing;
	hlk_settled_fn *settled;
	void *settled_ctx;
	_Atomic bool stop;
};

struct hlk_topic {
	struct hlk *client;
	struct hlk_topic *next;          /* of the client */
	uint32_t refs;                   /* the caller's, and that of the batch that is being collected */
	int64_t unwanted_until_ms;       /* nobody wants it, as far as that holds */
	bool wanted, retain, always;     /* wanted: the broker said so */
	struct buf bytes;
	struct hlk_event event;          /* what equal events share, for subscriptions of this client; borrows bytes */
	struct hlk_header headers[];
};
struct published_slot { hlk_publish_fn *fn; void *ctx; uint32_t local; };
/* Events that travel together; kept until they are written, or answered where that was asked for. */
struct publish_frame {
	struct publish_frame *next;
	uint64_t number, end;            /* end and sent_before: as of a submit_frame */
	uint32_t count, correlation;
	bool sent_before;
	bool confirm, sent, held;        /* held: its payload goes up first, and what is behind it waits */
	uint32_t transfer;
	struct hlk *client;
	struct hlk_topic *topic;         /* of one that is held */
	uint64_t id;
	size_t counted;                  /* in unanswered_bytes */
	struct buf bytes, data;          /* data: what goes up */
	struct published_slot slots[];
};
struct subscription {
	struct subscription *next;
	uint32_t id, correlation, window, consumed; /* consumed: received and not given back as credit */
	bool dirty, stands, gone;
	bool said, ending;               /* the broker may have it; it is gone, and the broker has not answered to that */
	int code;
	struct hlk_subscribe_options options;
	struct hlk_subscription_counts counts;
	char pattern[LIMIT_NAME_BYTES + 1];
};
struct events {
	struct hlk_topic *topics;
	struct hlk_topic *topic;         /* of the batch that is being collected; NULL = none */
	struct published_slot *slots;
	uint32_t *sizes;
	uint32_t count, slots_cap, sizes_cap;
	bool confirm;
	struct buf payload;
	struct publish_frame *first, **last;
	uint32_t unanswered;             /* events that somebody waits for, or that are not sent */
	size_t unanswered_bytes;
	uint64_t next_id, numbers, encoded, held_back;
	struct subscription *subscriptions;
	uint32_t next_subscription, depth; /* depth: of handlers that publish to each other */
	bool subscribe_dirty, credit_dirty;
	const struct hlk_event *relayed; /* whose id and origin the frame in the making has; NULL = our own */
	struct buf object;
};

struct admin {
	uint32_t correlation;            /* of the request under way; 0 = none */
	bool sent, done;
	bool in_handler;                 /* a handler waits for it, and those of other threads wait for their turn */
	struct buf reply;                /* the REPLY, until that handler's thread gives out its rows */
	int code;
	char *text;                      /* of a failure; else NULL */
	struct kept_cause *cause; /* see cause_hold */
	reply_fn *fn;
	void *arg;
};

struct pending_call;
struct holder {
	struct hlk_call *live, *free;
	struct map64 numbers;            /* of this connection -> struct hlk_call */
	struct buf items, payload;       /* answers of this step */
	uint64_t queued;                 /* bytes of answers that wait for credit or an upload */
	uint32_t connection;             /* grows with each that is lost */
};
struct watch;
struct directory { struct watch *watches, *telling; uint32_t last; };
struct client_binding;
struct bindings { struct client_binding *first; uint32_t last; };

struct transfer;
struct blob_waited;
struct shape;
struct blobs {
	struct transfer *first;          /* in the order in which they were asked for */
	uint32_t last_id, last_wire;
	int64_t due_ms;
	struct buf room, frame;          /* what is read from a source; the chunk made of it */
	struct buf reference;            /* what hlk_payload_of gave out */
	struct transfer *telling;        /* whose end is being told */
	struct blob_waited *direct;      /* of hlk_blob_put_url */
	struct shape *shapes;
};

/* A bridge sends requests without waiting, and has a clock. */
struct guest {
	bool (*reply)(struct hlk *c, uint32_t correlation, const struct msg_reply *m); /* true: it was its own */
	void *ctx;
	int64_t due_ms;                  /* 0: never */
};

struct mock;
struct hlk {
	struct hlk_error error;
	char *name, *token, *token_file, *vnet, *identity, *peer;
	char *principal;                 /* the one that the program has chosen; NULL: none */
	uint64_t deputy_features;        /* for HELLO: see deputy_announce */
	bool shuns_tcp;                  /* it has a token and TLS options */
	bool force, paused;              /* paused: see hlk_pause_reading */
	bool inherited;
	int token_errno;                 /* why token_file could not be read the last time; 0: it could */
	uint64_t token_file_hash;        /* of the token that was last taken from token_file; 0: none */
	struct refusal refusal;
	struct forked forked;
	struct { int64_t due_ms; uint32_t correlation; } renew; /* of an access token; due 0: never */
	struct session_renewal renewal;
	struct chain token_asks;
	char *tls_files[CLIENT_TLS_FILES], *tls_server_name;
	bool tls_ocsp_required;
	bool payload_differs;            /* of the last submission that was waited for */
	bool always_upload;
	bool dials;                      /* it counts in loop.dials */
	uint32_t tls_bad_files;          /* how often in a row they could not be used */
	struct node *nodes;
	uint32_t node_count, nodes_given, backoff_min_ms, backoff_max_ms;
	bool this_node, clustered;
	bool closing;                    /* takes nothing new any more */
	bool indirect;                   /* the cluster names none of the given URLs: they may be a load balancer or a forwarded port */
	uint64_t nodes_store;            /* the store that learned URLs must lead to; 0: unknown */
	void (*state)(struct hlk *c, bool connected, const char *detail, void *ctx);
	void (*warn)(const char *text, void *ctx);
	void *state_ctx;
	struct loop *loop;
	struct alarm alarm;
	struct chain_node stepping, to_dial;
	struct handlers handlers;
	int64_t now_ms;
	int64_t looked_ms;               /* what had come by then is read: silence is judged by this, not by how long handlers took */
	int timeout_ms;
	uint32_t retry_after_ms;         /* said in the last refusal that said one */
	uint64_t random;
	uint32_t correlation;
	bool in_step, due;               /* due: there is work that no descriptor shows */
	bool touched, flushing;          /* touched: something was put aside since the last flush */
	struct link link;
	struct dial dial;
	struct transit transit;
	struct session session;
	struct producer producer;
	struct results results;
	struct worker worker;
	struct events events;
	struct caller caller;
	struct holder holder;
	struct directory directory;
	struct bindings bindings;
	struct admin admin;
	struct guest guest;
	struct { size_t above; void (*begins)(void *ctx); void *ctx; } large_frames; /* see deputy_watch_frames */
	struct many *many;               /* of many.c, during a call */
	struct blobs blobs;
	uint64_t download_max;           /* 0: no blob is downloaded by default */
	struct fetches fetches;
	struct arrivals arrivals;
	struct lent lent[LENT_KINDS];
	struct mock *mock;
	struct health health;
};

/* True in a child of fork for the clients that it cannot use. */
static inline bool client_inherited(const struct hlk *c) { return c->inherited; }

/* ---- error.c ---- */
/* Adds a cause to the error that was just set, and returns its code. */
int error_because(struct hlk *c, struct cause cause);
int error_payload_max(struct hlk *c, const char *what, size_t size); /* the library refuses what the broker would */
void error_keep_cause(struct hlk_error *error, struct cause cause);
/* Most clients never meet most kinds of errors, so *slot is NULL until it gets a cause. Returns cause_held(*slot). */
const struct kept_cause *cause_hold(struct kept_cause **slot, struct cause cause);
const struct kept_cause *cause_held(const struct kept_cause *slot); /* never NULL */
static inline struct cause error_cause(const struct hlk_error *error) { return cause_named(error->reason, error->subject); }
/* A string of a decoded frame ends with a zero byte. */
static inline const char *decoded_text(struct span text) { return text.len > 0 ? (const char *)text.data : ""; }
/* The cause of a refusal. If the broker has sent none, that may be because it is older than 0.6.0. */
struct cause cause_of_refusal(int code, struct cause sent, struct span text);
void error_remember(const struct hlk *c); /* for hlk_last_error in this thread */
void error_fill(struct hlk_error *error, int code, const char *format, ...) PRINTF_LIKE(3, 4);

/* ---- client.c ---- */
int64_t client_clock_ms(void);
int64_t client_now(struct hlk *c);     /* reads the clock and remembers it */
bool random_fill(void *out, size_t size); /* from the system */
uint64_t client_hash(struct span bytes); /* never 0 */
uint32_t client_correlation(struct hlk *c);
int64_t client_deadline(struct hlk *c, int timeout_ms);
int client_may_go_on(struct hlk *c, int64_t deadline_ms); /* a blocking call: fails at the deadline, or on a final refusal */
int client_turn(struct hlk *c, int64_t deadline_ms); /* client_may_go_on, and then one turn */
int client_wait(struct hlk *c, int64_t deadline_ms); /* client_turn, or HLK_INTERRUPTED */
/* Something was put aside to be sent, outside of a callback: hlk_fd becomes readable, so that a poll loop comes to send it. */
void client_touch(struct hlk *c);
int client_may_block(struct hlk *c);
void client_flush(struct hlk *c);      /* everything collected goes to link.out and on to the socket */
void client_step(struct hlk *c);
int64_t client_next_due(struct hlk *c);

/* ---- around callbacks: see handlers.h ---- */
static inline void handler_enter(struct hlk *c)
{
	c->loop->running = c->loop->safe = true;
	c->loop->handler_number++;
}

static inline void handler_leave(struct hlk *c) { c->loop->running = c->loop->safe = false; }
/* Around a call into the program: in a shared loop the lock is released, where that is safe. */
static inline bool callback_enter(struct hlk *c) { return loop_open(c->loop, false); }

static inline void callback_leave(struct hlk *c, bool opened)
{
	if (opened)
		loop_close(c->loop);
}

/* Must the callback that would be called now wait in handlers.later? */
static inline bool callback_postponed(const struct hlk *c) { return c->loop->shared.on && c->loop->under; }

/* ---- net.c ---- */
void nodes_learn(struct hlk *c, struct span urls, bool welcome); /* nodes.c, as the next four */
void nodes_refused(struct hlk *c, const struct msg_error *m); /* learns from a fatal ERROR, and decides whether to follow it */
uint32_t nodes_next(const struct hlk *c); /* the node to try after the current one; node_count: the round is over */
void nodes_free(struct hlk *c);
int net_parse_urls(struct hlk *c, const char *urls, struct hlk_error *error);
void net_free(struct hlk *c);
void net_link_free(struct hlk *c);     /* closes c->link without a word, and leaves a free place */
void net_step(struct hlk *c);          /* connects, takes down what failed, reads */
void net_write(struct hlk *c);
void net_timers(struct hlk *c);
int64_t net_next_due(struct hlk *c);
void net_fail_because(struct hlk *c, struct cause cause); /* call it before net_fail */
void net_fail_closed(struct hlk *c, const char *prefix, int number); /* the errno of a read or write, or 0 at the end of the stream */
void net_fail(struct hlk *c, int code, const char *format, ...) PRINTF_LIKE(3, 4); /* marks the connection as failed */
void net_close(struct hlk *c);
static inline bool net_ready(const struct hlk *c) { return c->link.state == LINK_READY && !c->link.failed; }
uint64_t net_queue(struct hlk *c, struct span bytes); /* whole frames; returns link.queued_total */
bool net_full(const struct hlk *c);   /* the socket takes nothing more for now */

/* ---- net_tls.c: between net.c and the socket, where the url says tls:// ---- */
bool net_tls_demanded(const struct hlk *c); /* of a broker that was found */
int net_tls_options(struct hlk *c, const struct hlk_options *o, struct hlk_error *error);
void net_tls_free(struct hlk *c);
void net_tls_begin(struct hlk *c);     /* the socket is connected */
bool net_tls_handshake(struct hlk *c); /* true: it is done */
ssize_t net_tls_send(struct hlk *c, struct span bytes);         /* like send */
ssize_t net_tls_receive(struct hlk *c, void *room, size_t size); /* like recv; a failure of TLS has been marked */
bool net_tls_unsent(const struct hlk *c);
void net_tls_drop(struct hlk *c, bool tell); /* tell: close_notify is sent, if that can be done at once */

/* ---- session.c ---- */
void session_set_lifetime(struct hlk *c, int64_t from_ms, uint64_t lifetime_ms); /* of its credentials; 0: no end */
void session_say_hello(struct hlk *c);
void session_frame(struct hlk *c, const struct frame *frame);
void session_handled(struct hlk *c, const struct frame *frame); /* one that came after WELCOME, whatever the connection is now */
void session_down(struct hlk *c);      /* the connection is gone */
void session_echo(struct hlk *c, enum frame_kind kind, uint64_t echo); /* PING or PONG */
void session_heartbeat(struct hlk *c);
int64_t session_next_due(const struct hlk *c);
void session_send(struct hlk *c, const struct msg *msg, uint32_t correlation);

/* ---- producer.c ---- */
void producer_flush(struct hlk *c);
void producer_release_large(struct hlk *c); /* lets large frames go whose turn has come */
void producer_up(struct hlk *c);       /* a connection: nothing of it has been sent there; producer_more follows */
void producer_ahead(struct hlk *c); /* before a report: queues what was submitted, room or not */
struct hlk_head *head_with_key(const struct hlk_head *head, struct span key); /* a copy; free it with hlk_head_free */
struct hlk_head *head_with_bytes(const struct hlk_head *head, struct span bytes); /* the same, for other keys or flow keys */
void producer_abandon(struct hlk *c, void *ctx); /* producer_withdraw without the callback */
void producer_sent_before(struct hlk *c); /* the last submission, which is alone in its frame, repeats one of unknown outcome */
void submit_wait_close(struct hlk *c);    /* submit_wait.c: drops the copy that is kept for a repeat */
hlk_submit_fn submit_wait_confirmed;      /* submit_wait.c: a direct callback, see waits.h */
void producer_down(struct hlk *c);
bool producer_more(struct hlk *c);     /* queues frames until the connection is full; false: there were none */
void producer_confirms(struct hlk *c, const struct msg_confirms *m);
void producer_moved(struct hlk *c, const char *why); /* to another store: numbers of tasks mean others now */
int producer_check(struct hlk *c, const struct hlk_head *head, size_t size); /* is there room for one more? */
bool producer_spill_again(struct hlk *c, struct submit_frame *f, uint64_t seq, const struct confirm_run *run);
void producer_spill_free(struct hlk *c, struct submit_frame *f);
struct submit_frame *producer_frame(struct hlk *c, struct hlk_head *head, hlk_submit_fn *fn, void *ctx); /* one task, held */
void producer_ready(struct hlk *c, struct submit_frame *f, struct span head, struct span payload); /* and what waits behind it */
void producer_answer(struct hlk *c, struct submit_frame *f, uint64_t seq, const struct hlk_confirmed *answer);
int producer_spill(struct hlk *c, struct hlk_head *head, const void *payload, size_t size, hlk_submit_fn *fn, void *ctx);
bool producer_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text);
void producer_written(struct hlk *c);  /* after a write: submissions without a confirm are resolved by it */
void producer_refuse_unsupported(struct hlk *c); /* fails the pending submissions that need a feature which the broker lacks */
void producer_close(struct hlk *c, bool tell);

/* ---- results.c ---- */
void results_flush(struct hlk *c);
void results_up(struct hlk *c);
void results_expect(struct hlk *c, uint64_t task, bool ask, bool updates);
void results_decline(struct hlk *c, uint64_t task); /* the broker may forget it, unless it is awaited or expected */
void results_updates(struct hlk *c, const struct msg_updates *m, struct span payload);
void results_frame(struct hlk *c, const struct msg_results *m, struct span payload);
bool results_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text);
void results_give(struct hlk *c, const struct hlk_result *result); /* to those who wait for it */
void results_moved(struct hlk *c, const char *why);
void results_timers(struct hlk *c, int64_t now_ms);
void results_close(struct hlk *c, bool tell);

/* ---- entry.c ---- */
struct entry *worker_entry(struct hlk *c, uint32_t id); /* NULL: there is none */
int entry_add(struct hlk *c, const struct hlk_serve_options *options, uint32_t *entry_out); /* hlk_serve without health probes */
bool entries_remain(const struct hlk *c); /* is there one that is not gone? */
uint32_t entry_room(const struct entry *e); /* for how many more tasks */
void entry_hold(struct hlk *c, struct entry *e, int more); /* tasks that count against its credit */
void entries_flush(struct hlk *c);
void entries_up(struct hlk *c, bool resumed);
bool entries_taken(struct hlk *c, uint32_t correlation, const struct msg_reply *m); /* is this REPLY that to a SERVE? */
int entries_error(struct hlk *c, int code); /* sets the error of the last refused SERVE */
void entries_refused(struct hlk *c, uint32_t correlation, uint32_t item, int code, struct cause cause, struct span text);
void entries_retire(struct hlk *c);    /* no more tasks: what is on its way is given back */
void entries_sweep(struct hlk *c);     /* frees those that are gone; not under a callback */

/* ---- worker.c ---- */
void worker_up(struct hlk *c, bool resumed, bool keeps); /* keeps: the broker, restarted, knows who held what */
void worker_moved(struct hlk *c);
struct task_ref *worker_held(const struct worker *w, bool begun_only, uint32_t *count); /* their tokens; the caller frees it */
void worker_deliver(struct hlk *c, const struct frame *frame);
void worker_run_handlers(struct hlk *c);
void worker_queue(struct hlk *c, struct hlk_task *task); /* for its handler */
int64_t worker_clock_us(void);
int64_t worker_hand_over(struct hlk *c, struct hlk_task *task, int64_t before_us); /* runs its handler; returns the time after it */
void worker_wind_down(struct hlk *c);  /* worker_run.c: after a stop, takes no more tasks and returns those that have not started */
bool worker_can_hand_over(const struct hlk *c); /* the next task for the loop's thread does not wait for its Start */
void worker_close(struct hlk *c);
void task_free(struct hlk_task *task);
struct delivery *delivery_new(struct hlk *c, size_t size); /* with a single reference, and room for `size` bytes */
/* Copies a payload to *to, with a zero byte behind it, and moves *to to the next aligned place. */
static inline const uint8_t *delivery_place(uint8_t **to, struct span payload)
{
	uint8_t *at = *to;
	if (payload.len > 0)
		memcpy(at, payload.data, payload.len);
	at[payload.len] = 0;
	*to = at + (payload.len | 7) + 1;
	return at;
}
/* A delivery with a copy of the frame's message, to which *frame then points. *payloads is room for delivery_place. */
struct delivery *delivery_of(struct hlk *c, struct frame *frame, uint8_t **payloads);
void delivery_drop(struct hlk *c, struct delivery *d);
/* Of a task whose handler has just returned. If it was freed, its slab is still there, and may hold one that no handler has got. */
static inline bool task_is_unsettled(const struct hlk_task *task) { return task->client && task->known && !task->ended; }
bool task_use(struct hlk_task *task);  /* true: it stays valid, even if it is settled, until task_unuse */
void task_unuse(struct hlk_task *task);

/* ---- signals.c ---- */
void worker_signals(struct hlk *c, const struct msg_signals *m);
void worker_start_answered(struct hlk *c, const struct task_ref *ref);
void worker_lost(struct hlk *c, const struct task_ref *ref); /* a start or extension was refused */
void worker_deadline_soon(struct hlk *c, struct hlk_task *task);
void signals_run(struct hlk *c);       /* those that wait */
void signals_run_own(struct hlk_task *task); /* those of this task, if its handler is what calls */

/* ---- holder.c ---- */
void holder_flush(struct hlk *c);
void holder_invoke(struct hlk *c, const struct frame *frame);
void holder_cancelled(struct hlk *c, const struct msg_call_cancel *m);
/* hlk_answer and its sisters in one, with the number of the holder's own whatever the code. */
int holder_answer(struct hlk_call *call, const struct hlk_answer *answer);
void holder_tell_in_transit(struct hlk_call *call); /* keeps the broker from ending it at a default deadline */
void holder_credit(struct hlk *c, const struct msg_call_credit *m);
void holder_run_handlers(struct hlk *c);
void holder_down(struct hlk *c);
void holder_close(struct hlk *c);

/* ---- binding.c ---- */
void binding_flush(struct hlk *c);
void binding_down(struct hlk *c);
void binding_changed(struct hlk *c, const struct msg_binding *m);
bool binding_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text);
void binding_close(struct hlk *c);

/* ---- directory.c ---- */
void directory_flush(struct hlk *c);
void directory_down(struct hlk *c);
void directory_changes(struct hlk *c, const struct msg_changes *m);
bool directory_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text);
void directory_close(struct hlk *c);

/* ---- report.c ---- */
/* Adds one report to the batch. Copies `data`. */
int report_settle(struct hlk_task *task, const struct report_item *item, struct span data); /* frees the task */
void report_add(struct hlk_task *task, const struct report_item *item, struct span data);
void report_fail_own(struct hlk *c, const struct task_ref *ref, uint16_t class_code, const char *text); /* no settled callback */
int report_check_class(struct hlk *c, int class_code); /* HLK_INVALID_INPUT unless it is a failure class */
void report_flush(struct hlk *c);
void report_moved(struct hlk *c);
void report_up(struct hlk *c);
void report_reported(struct hlk *c, const struct msg_reported *m);
bool report_refused(struct hlk *c, uint32_t correlation, int code);
bool report_pending(const struct worker *w, const struct task_ref *ref); /* is a settling report of it not acknowledged? */
void report_drop(struct hlk *c, uint64_t task, uint32_t attempt);
void report_timers(struct hlk *c);
void report_close(struct hlk *c);

/* The same, for a task that its handler is done with. */
void report_put(struct hlk *c, const struct task_ref *ref, const struct report_item *item, struct span data);

/* ---- report_spill.c ---- */
/* Is something of this task going up? Then what is said of it waits behind. */
bool report_waits(const struct worker *w, const struct task_ref *ref);
/* The bytes go up, and then the report is made. `entry` (may be NULL) counts the task as held until then. */
void report_spill(struct hlk *c, const struct task_ref *ref, struct entry *entry, const struct report_item *item, struct span data);
void report_behind(struct hlk *c, const struct task_ref *ref, struct entry *entry, const struct report_item *item, struct span data);
void report_spill_drain(struct hlk *c); /* makes the reports that nothing is in front of any more */
/* Parts of tasks go up, or wait behind what does: what would end a task waits, too. */
static inline bool report_parts_wait(const struct hlk *c) { return c->producer.held_count > 0 && c->producer.children; }
/* A report was refused because of what its bytes are. True: it is made again in another form. */
bool report_spill_again(struct hlk *c, const struct report_frame *f, const struct report_key *key, int code);
uint32_t report_spill_refs(const struct worker *w, struct task_ref *out); /* of settled tasks; at most spill_count */
void report_spill_close(struct hlk *c, bool tell);

/* ---- shape.c ---- */
struct shape *shape_find(const struct hlk *c, const char *type, bool results);
size_t shape_max(const struct shape *s);
bool shape_expand_task(struct hlk *c, struct hlk_task *task); /* false: it was failed */
void shape_release_task(struct hlk_task *task);
void shape_expect(struct hlk *c, const struct hlk_head *head, uint64_t task); /* its result becomes an object, if there is a shape */
bool shape_result(struct hlk *c, const struct hlk_result *result);            /* false: it is none of those */
void shape_close(struct hlk *c);

/* ---- publish.c ---- */
/* hlk_relay; `always`: the caller bounds what is under way. */
int publish_relay(struct hlk *c, const struct hlk_event *event, bool always, hlk_publish_fn *fn, void *ctx);
hlk_publish_fn publish_wait_done;      /* a direct callback, see waits.h */
void publish_flush(struct hlk *c);
void publish_up(struct hlk *c);
void publish_down(struct hlk *c);
void publish_published(struct hlk *c, const struct msg_published *m);
void publish_interest(struct hlk *c, const struct msg_interest *m);
bool publish_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text);
void publish_close(struct hlk *c, bool tell_only);

/* ---- subscribe.c ---- */
void subscribe_flush(struct hlk *c);
void subscribe_up(struct hlk *c);
void subscribe_subscribed(struct hlk *c, const struct msg_subscribed *m);
void subscribe_events(struct hlk *c, uint32_t id, const struct msg_events *m, struct span payload);
bool subscribe_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text);
uint32_t subscribe_local_count(const struct hlk *c, const struct hlk_event *event); /* how many of our own want it */
void subscribe_local(struct hlk *c, const struct hlk_event *event);                 /* hands it to them */
void subscribe_close(struct hlk *c);

/* ---- zone.c ---- */
/* The same from the bytes of its file, as of that time; false: they are none. */
bool zone_read(struct span bytes, int64_t now_s, struct schedule_info *out);
/* Adds the next change; one up to now says how it is now. */
void zone_add(struct schedule_info *out, int64_t from_s, int64_t offset_s, int64_t now_s);
/* Adds those that the last line of such a file means, behind after_s (INT64_MIN: there is no other). False: no such line. */
bool zone_rule_changes(struct span text, int64_t after_s, int64_t now_s, struct schedule_info *out);

/* ---- blob.c ---- */
void blob_flush(struct hlk *c);
/* transit_wait, but even a deadline starts again whenever the broker reports that this transfer is being copied between nodes.
 * Transfer 0: the upload of any payload that was too large for a frame. */
int blob_wait_step(struct hlk *c, uint32_t transfer, struct transit_timer *timer);
int blob_put_wait(struct hlk *c, const struct hlk_blob_source *source, struct transit_timer *timer, struct hlk_blob *out, bool *known_out);
void blob_step(struct hlk *c);
void blob_up(struct hlk *c, bool resumed);
void blob_down(struct hlk *c);
void blob_state(struct hlk *c, const struct msg_blob_state *m);
void blob_data(struct hlk *c, const struct msg_blob_data *from, struct span payload);
bool blob_data_calls_program(struct hlk *c, const struct frame *frame);
bool blob_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text);
void blob_close(struct hlk *c, bool tell);

/* ---- access.c ---- */
bool token_ask_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *m); /* true: it was for hlk_access_token_ask */
bool token_ask_waits(const struct hlk *c, uint32_t correlation);
void token_asks_end(struct hlk *c, uint16_t code);

/* ---- many.c ---- */
/* Is this the answer to one of those that travel together? m: NULL where the frame was refused. */
bool many_take(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text, const struct msg_reply *m);
void many_down(struct hlk *c);

/* ---- admin.c ---- */
void admin_down(struct hlk *c);
bool admin_keep_reply(struct hlk *c, uint32_t correlation, struct span frame); /* true: a handler waits for this REPLY */
void admin_take_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *m);
/* ---- renew.c ---- */
void token_set(struct hlk *c, const char *text, size_t len); /* NULL: none */
void token_take(struct hlk *c, const char *text); /* the token in it */
bool token_read(struct hlk *c); /* from token_file, where there is one; true: it holds another token than before */
bool token_fall_back(struct hlk *c); /* true: a renewed token was dropped for the one in token_file */
/* The broker takes us for nobody, and tells strangers no more than that: what we have shown, and what is wrong with it. */
void credentials_explain(const struct hlk *c, char *out, size_t size);
void renew_up(struct hlk *c);   /* WELCOME */
bool renew_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *m); /* true: it was ours */
void renew_due(struct hlk *c);
bool admin_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text);
