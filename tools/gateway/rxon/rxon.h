/* tools/gateway/rxon/rxon.h: workers of RXON, each a session with the broker. docs/guides/rxon.md is the manual.
 *
 *   request -> talk -> its worker -> jobs
 *
 * 1. The id of a session follows from token and worker_id, and a task_id names its lease. So a gateway that starts anew needs nothing
 *    but what workers tell it.
 * 2. Callbacks of the library note what has happened and wake the worker. Workers end in the loop only. */
#pragma once

#include "clientlib/client/deputy.h"
#include "tools/gateway/clients.h"
#include "tools/gateway/questions.h"
#include "rxon_text.h"
#include "wire/base/map64.h"

enum { JOBS_MAX = 4096 /* of one worker */, BROKER_MS = 20000 /* for an answer of the broker, but to a result */ };

struct rxon {
	int64_t silence_ms;
	uint64_t fetched_bytes, fetched_max; /* of large JSON payloads that wait for a poll */
	struct map64 workers, sockets; /* by the key of a worker */
	struct map64 passes, jobs;     /* by digest; by task */
	struct map64 verdicts[2];      /* of results: the newer, the older */
	struct timer forget;
	struct chain all, nameless;    /* workers; sockets of b3 */
	uint8_t secret[SHA256_BYTES];       /* from the gateway's token or HTTPS key, so that it is the same after a restart */
	bool has_secret;
	int64_t metadata_quiet_ms; /* no warning about dropped metadata before then */
};

/* A token that the broker has taken. It is not shown again while a worker has it: the broker ends that one's session with it. */
struct pass { uint8_t digest[SHA256_BYTES], seed[SHA256_BYTES]; uint32_t holds; };

struct rxon_worker {
	struct gateway *g;
	struct client *client;
	deputy_state_fn *state; /* of the client */
	struct pass *pass;
	uint64_t key;
	struct offer offer;
	json_t *entries;        /* skill -> number of its entry */
	char *available, *warm; /* skills, as its last poll has named them */
	struct chain talks, polls, jobs;
	struct chain_node node;
	struct timer look, tick;
	int64_t heard_ms, linger_ms;
	int64_t heir_ms;        /* until then the session may have leases that are no job here; 0: it has none */
	int64_t listed_ms;      /* when it first said which tasks it has */
	uint32_t credit, job_count;
	bool welcomed, resumed, registered, draining, offline, has_bucket;
	char id[];
};

enum job_state {
	JOB_LOCATING, /* its blob */
	JOB_READY,    /* for a poll */
	JOB_SENT,     /* and not known to have arrived */
	JOB_RUNNING,
	JOB_LOST,     /* the worker is to stop; from here on it has no task */
	JOB_SETTLING,
};

struct job {
	struct rxon_worker *worker;
	struct hlk_task *task;
	struct task_ref lease;
	enum job_state state;
	struct chain_node node;
	struct talk *poll;   /* that is being answered with it */
	struct timer arrival;
	int socket;           /* of that answer, or -1 */
	uint64_t arrived_at;  /* bytes that the peer has acknowledged when it has all */
	int64_t missed_ms;    /* since when the worker seems not to have it; 0: it has */
	uint32_t transfer;
	char *place;
	struct buf fetched;   /* a large payload that may be a JSON object, until a poll takes it */
	uint64_t reserved;    /* its share of rxon.fetched_bytes */
	bool cancelled, reported;
	bool start_asked;     /* the broker must acknowledge its Start before a poll gets it */
	bool checking;        /* its failure waits until the broker has tried to read the payload */
};

/* A request, until it is over. */
struct talk {
	struct request *r;
	struct rxon_worker *worker;
	struct job *job;
	struct skill_call *call;
	struct ws *ws;
	json_t *body;
	struct pass pass;
	uint8_t session[SHA256_BYTES];
	uint64_t key; /* of its worker; 0: it names none */
	struct chain_node node;
	struct timer timer;
	void (*go)(struct talk *v); /* at each look of the worker, until it has its answer */
	void (*replied)(struct talk *v, const struct msg_reply *m);
	void (*over)(struct talk *v, bool sent);
	struct question question;
	struct task_ref lease;
	uint64_t too_large; /* the size of a result above --body-max, of which `body` is the outline; else 0 */
	bool b3;
};

static inline void ids_drop(struct map64 *m, uint64_t id)
{
	if (map64_find(m, id))
		map64_remove(m, map64_find(m, id));
}

/* rxon.c */
bool rxon_knows(const struct request *r); /* it is a worker's, and needs no client of the caller */
struct talk *talk_begin(struct request *r); /* NULL: it has its answer */
struct talk *talk_begin_result(struct request *r); /* the same, with rxon_parse_result */
bool talk_name(struct talk *v, const char *id); /* sets the key; false: it has its answer */
void talk_answer(struct talk *v, int status, const char *json);
void talk_ask(struct talk *v, struct hlk *c, enum verb verb, uint64_t task, void (*replied)(struct talk *v, const struct msg_reply *m));
bool talk_refused(struct talk *v, const struct msg_reply *m); /* answers where that is a refusal */
void rxon_cancel_task(struct gateway *g, struct hlk *c, uint64_t task); /* without waiting for the reply */
bool rxon_is_of_certificate(const char *token);
void pass_show(struct rxon_worker *w, const struct pass *pass); /* NULL: none any more */
static inline bool pass_fits(const struct rxon_worker *w, const struct talk *v)
{
	return bytes_same(w->pass->seed, v->pass.seed, SHA256_BYTES);
}

/* rxon_worker.c */
void worker_meet(struct talk *v, const char *id, void (*go)(struct talk *v));
void worker_wake(struct rxon_worker *w);
int worker_declare(struct rxon_worker *w);
void worker_claim(struct rxon_worker *w); /* after job_adopt, before any report */
void worker_end(struct rxon_worker *w);
void rxon_register(struct request *r);
void rxon_heartbeat(struct request *r);

/* rxon_job.c */
struct hlk_serve_options job_options(struct rxon_worker *w);
struct job *job_find(const struct rxon_worker *w, struct task_ref lease);
struct job *job_adopt(struct rxon_worker *w, struct task_ref lease);
struct job *job_heard(struct rxon_worker *w, struct task_ref lease); /* the worker has it; NULL: no such job */
void job_enter(struct job *j, enum job_state state);
void job_give_up(struct job *j); /* the worker does not have it */
void job_free(struct job *j);
static inline bool lease_same(struct task_ref a, struct task_ref b) { return memcmp(&a, &b, sizeof a) == 0; }
static inline struct job *job_at(struct chain_node *n) { return n ? CONTAINER_OF(n, struct job, node) : NULL; }
static inline struct talk *talk_at(struct chain_node *n) { return n ? CONTAINER_OF(n, struct talk, node) : NULL; }

/* rxon_poll.c */
void rxon_poll(struct request *r);
void polls_serve(struct rxon_worker *w);

/* rxon_result.c */
void rxon_result(struct request *r);
hlk_settled_fn rxon_settled;
const struct map64_slot *verdict_of(const struct rxon_worker *w, struct task_ref lease); /* its value is the code */
void verdicts_age(struct gateway *g, struct timer *t);

/* rxon_socket.c */
void rxon_socket(struct request *r);
void rxon_event(struct request *r);
void job_command(const struct job *j, const char *command);

/* rxon_token.c */
void rxon_token(struct request *r);
void rxon_refresh(struct request *r);

/* rxon_call.c */
void rxon_call(struct request *r);

/* rxon_orchestrator.c */
/* Adds the timeouts, the metadata and the trace of the request to `options`. False: the request has its answer, and `fn` is not called. */
bool rxon_submit_job(struct talk *v, struct hlk_submit_options options, struct span payload, hlk_submit_fn *fn, void *ctx);
/* Answers with request.body, the result as JSON, and a closing brace. It releases the request, which is `ctx`. */
hlk_result_fn rxon_answer_result;
void rxon_submit(struct request *r);
void rxon_show(struct request *r);
void rxon_cancel(struct request *r);
void rxon_lacking(struct request *r);
