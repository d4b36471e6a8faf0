/* hillock.h: the client library of Hillock, a durable task broker.
 *
 * Most programs need only the twelve functions that are declared first. Functions return 0 (HLK_OK) or an error code, and times are in
 * milliseconds. Compile with: cc program.c $(pkg-config --cflags --libs hillock)
 *
 * A complete producer:
 *
 *     #include <hillock.h>
 *     #include <stdio.h>
 *     #include <string.h>
 *
 *     int main(int argc, char **argv)
 *     {
 *         struct hlk *client;
 *         struct hlk_error error;
 *         struct hlk_result result;
 *         uint64_t id;
 *         const char *text = argc > 1 ? argv[1] : "";
 *         // Results are not stored by default. Keep this one for an hour.
 *         const struct hlk_submit_options options = { .type = "demo.v1.Upper", .retention_ms = 3600000 };
 *
 *         int code = hlk_connect(NULL, 30000, &client, &error);
 *         if (code == HLK_OK)
 *             code = hlk_submit_wait(client, &options, text, strlen(text), 30000, &id, NULL);
 *         if (code == HLK_OK)
 *             code = hlk_await_wait(client, id, 30000, &result);
 *         if (code == HLK_OK) // The task has ended. result.state shows how.
 *             printf("%s: %.*s\n", result.state, (int)result.size, (const char *)result.data);
 *         else
 *             fprintf(stderr, "%s\n", client ? hlk_last_error(client)->text : error.text);
 *         hlk_close(client, 1000);
 *         return code != HLK_OK;
 *     }
 *
 * A complete worker:
 *
 *     #include <ctype.h>
 *     #include <hillock.h>
 *     #include <stdio.h>
 *
 *     static void upper(struct hlk *client, struct hlk_task *task, void *ctx)
 *     {
 *         const struct hlk_task_info *info = hlk_task_info(task);
 *         char result[16];
 *         if (info->size > sizeof result) { // HLK_INVALID_INPUT is not retried. HLK_TRANSIENT would be.
 *             hlk_fail(task, HLK_INVALID_INPUT, 0, "the text is too long", -1);
 *             return;
 *         }
 *         for (size_t i = 0; i < info->size; i++)
 *             result[i] = toupper(((const unsigned char *)info->payload)[i]);
 *         hlk_complete(task, result, info->size);
 *     }
 *
 *     int main(void)
 *     {
 *         struct hlk *client;
 *         struct hlk_error error;
 *         const struct hlk_serve_options options = { .type = "demo.v1.Upper", .credit = 16, .task = upper };
 *         int code = hlk_connect(NULL, HLK_FOREVER, &client, &error);
 *         if (code == HLK_OK)
 *             code = hlk_worker_run(client, &options, 0);
 *         if (code != HLK_OK)
 *             fprintf(stderr, "%s\n", client ? hlk_last_error(client)->text : error.text);
 *         hlk_close(client, 1000);
 *         return code != HLK_OK;
 *     }
 */
#ifndef HILLOCK_H
#define HILLOCK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#if defined(__GNUC__)
#define HLK_API __attribute__((visibility("default")))
#else
#define HLK_API
#endif

/* Structs of this header get more fields at their ends in later versions. A program goes on with those it was compiled with: functions that
 * take or fill one are told how long it is there; HLK_FIT marks them. In C and C++ there is nothing to do: hillock_sized.h hands the sizes
 * over. Other languages call the functions of that header, NAME_sized. A program that puts functions of its own in the place of these,
 * as a test does, defines HLK_PLAIN before it includes this: they are functions of the library then, as all others, and do not see fields
 * that are newer than version 0.1.0. */
#define HLK_STRUCTS_GROW 1
#ifdef HLK_PLAIN
#define HLK_FIT HLK_API
#else
#define HLK_FIT static __inline__
#endif

struct hlk;       /* a client */
struct hlk_head;  /* what equal submissions share, encoded once */
struct hlk_task;  /* a task this client works on */
struct hlk_call;  /* a call this client answers */
/* These are defined below, each in its section. */
struct hlk_error; struct hlk_submit_options; struct hlk_result; struct hlk_serve_options; struct hlk_task_info;

#define HLK_FOREVER (-1)

/* ---------------------------------------------------------------- the twelve functions that most programs need */

/* Connects, and waits until the session is up. With a NULL url, the address and credentials come from the HILLOCK_* variables: see
 * hlk_options. On failure *out is NULL and *error says why (`error` may be NULL). */
HLK_FIT int hlk_connect(const char *url, int timeout_ms, struct hlk **out, struct hlk_error *error);
/* Takes no more tasks, sends what is queued (waits at most timeout_ms for confirms and acknowledgements), says goodbye, and
 * frees everything. Outstanding callbacks are called with HLK_CLOSED first; hlk_submit and hlk_await answer HLK_CLOSED from the
 * beginning of the call on. Tasks, calls and topics of this client are valid in those callbacks, and a task that is settled there is still
 * reported. After the call they are invalid, also in the callbacks of a client beside this one. The functions given to hlk_on_result and
 * hlk_on_settled are not called for what is left. */
HLK_API void hlk_close(struct hlk *c, int timeout_ms);
/* The error of the last call on this client that returned non-zero; empty before. Valid until the next call. */
HLK_API const struct hlk_error *hlk_last_error(const struct hlk *c);

/* Submits one task and waits for the confirm. On any error, HLK_TIMEOUT included, the submission is withdrawn and is not sent later; for
 * after_back it counts as refused, unless it did arrive. If hlk_last_error(c)->outcome_unknown is 0, there is no task and you can submit
 * again. If it is 1, the task may exist: call hlk_submit_repeat_wait, or submit again with the same options->key (from any process). */
HLK_FIT int hlk_submit_wait(struct hlk *c, const struct hlk_submit_options *options, const void *payload, size_t size,
			    int timeout_ms, uint64_t *task_out, bool *duplicate_out);
/* Waits for the result. *result borrows memory valid until the next call on this client. Returns HLK_OK when the task is final, whatever
 * its outcome (look at result->code), HLK_TIMEOUT, HLK_NOT_FOUND. */
HLK_FIT int hlk_await_wait(struct hlk *c, uint64_t task, int timeout_ms, struct hlk_result *result);

/* Registers a handler for one more type, which hlk_worker_run then serves too. It is kept over reconnects. *entry_out may be NULL.
 * If HILLOCK_HEALTH_LISTEN is set, the process answers health probes on that address from now on. A bad address is HLK_INVALID_INPUT. */
HLK_FIT int hlk_serve(struct hlk *c, const struct hlk_serve_options *options, uint32_t *entry_out);
/* A whole worker from one function: serves options->type or queue until hlk_stop, `count` tasks (0 = no limit) or a final error, and
 * finishes the running task before it returns. Tasks that wait behind a slow handler are returned to the queue after hlk_stop.
 * It then waits up to the client's timeout for the broker to acknowledge the results. A result that is not acknowledged does not change
 * the return value, and its task may run again. Use hlk_on_settled to learn which results the broker has stored. */
HLK_FIT int hlk_worker_run(struct hlk *c, const struct hlk_serve_options *options, uint64_t count);
/* The task's id, payload and other properties. Valid until you settle the task. A zero byte follows the payload. Beyond 64 MiB for all
 * held payloads, it can be only the descriptor of a blob: see hlk_options.download_max. */
HLK_API const struct hlk_task_info *hlk_task_info(const struct hlk_task *task);
/* Settles a task as done, and frees it with its payload. The result is sent again until the broker acknowledges it: see hlk_on_settled.
 * After an error, such as HLK_TOO_BIG for a result over the broker's limit, nothing was settled and the task is still yours. */
HLK_API int hlk_complete(struct hlk_task *task, const void *result, size_t size);
/* Settles a task as failed, in the same way. class_code is a failure class such as HLK_TRANSIENT; any other is HLK_INVALID_INPUT.
 * retry_after_ms < 0: the queue's backoff. */
HLK_API int hlk_fail(struct hlk_task *task, int class_code, uint32_t app_code, const char *text, int64_t retry_after_ms);
/* Should the work on this task stop? True after the signals "cancel" and "interrupt", and once its lease is lost, for example to its time
 * limit. Then settle it with hlk_confirm_cancel. It does not wait, and is cheap enough to call many times a second. */
HLK_API bool hlk_task_cancelled(struct hlk_task *task);

/* Makes hlk_worker_run finish its running tasks, of all types, and return. It ends no other call. For callbacks, signal handlers and other
 * threads. */
HLK_API void hlk_stop(struct hlk *c);

/* ---------------------------------------------------------------- conventions */

/* A client is one session with a broker: it submits tasks, awaits results, and serves tasks that the broker pushes down
 * the same connection. It always dials; nothing ever dials it. It reconnects by itself, resumes its session, sends
 * unconfirmed submissions again under the same sequence and keeps results of finished tasks until the broker has them.
 *
 * Threads. A struct hlk is used by one thread at a time; different ones have nothing in common. Only hlk_interrupt, hlk_stop and
 * hlk_wake may be called from any thread, and from a signal handler. Callbacks run on the thread that called the library. The one exception
 * to both rules is the task handler of hlk_worker_run_pool. The library starts a thread to look up a host name, one for health probes,
 * and one for each running hlk_worker_run or hlk_worker_run_pool; these call no callback and take no signal.
 *
 * dlclose is safe, also for a plugin that links libhillock.a. Such a plugin stays loaded once it has used TLS, a host name or find://.
 *
 * Two ways to use it, freely mixed:
 *  - blocking calls, each with a deadline (the names that end in _wait, and everything under "administration");
 *  - an event loop: poll hlk_fd for reading; when it is readable call hlk_process, which calls your callbacks.
 * Callbacks run only inside hlk_process and inside blocking calls. They may call anything but hlk_close and the blocking
 * calls. The handlers of hlk_worker_run and hlk_worker_run_pool may also block: in hlk_submit_wait, hlk_await_wait, hlk_call_wait,
 * hlk_publish_wait, the transfers of blobs, and administrative calls such as hlk_queue_show. Where that cannot work, the call returns
 * HLK_WRONG_STATE, and the text names an alternative.
 *
 * Payloads. A zero byte, which `size` does not count, follows each payload, result, yield, answer and event that comes from the broker.
 *
 * Final refusals. When the broker refuses the client itself (a revoked or expired token, a disabled principal, an unsupported version,
 * HLK_DISPLACED), every blocking call ends with that error, whatever its timeout. An event loop asks hlk_refused; its outstanding callbacks
 * keep waiting. After a refused login the client redials slowly: after 5 to 10 s, and in the end every 160 to 320 s (1 to 64 times
 * backoff_max_ms). It redials at once when token_file or a TLS file changes.
 *
 * fork. Nothing that a child does with an inherited client affects the parent's session, and hlk_close does nothing if the child has not
 * used it. A child that uses it connects by itself, with the same entries, subscriptions and hlk_fd. If the parent has exited by then, as
 * after daemon(), the child continues its session. Otherwise it gets a new one, and the tasks that were held stay with the parent.
 * Submissions that were unconfirmed at the fork make one task each. A client that was in a callback or a worker function at the fork
 * cannot be used in the child: its calls return HLK_CLOSED. Such a child must call exec or _exit, and not return from the callback.
 *
 * HLK_AGAIN means that too much is under way. In the handler of a task, call, event, result or answer, try again: the client then works
 * under the call, and may call callbacks of confirms, but no handler and no signal. Under hlk_worker_run and hlk_worker_run_pool the call
 * waits for room itself, unless the worker is ending: after hlk_stop or a final refusal it waits for the client's timeout (10 s) at most,
 * and then returns HLK_AGAIN with nothing sent. All this holds for a client that is `beside` the handler's client too.
 *
 * Results. Functions return 0 (HLK_OK) or an error code; hlk_last_error tells kind and text. Times are milliseconds.
 * A deadline of HLK_FOREVER never passes. Strings are UTF-8, borrowed during the call unless said otherwise. */

/* ---------------------------------------------------------------- errors */

/* The codes callers act on; hlk_error_name knows all of them (docs/protocol.md has the whole table). */
enum {
	HLK_OK = 0, HLK_AGAIN = 1, HLK_MALFORMED = 10, HLK_TOO_BIG = 11, HLK_INVALID_INPUT = 15, HLK_INTEGRITY_MISMATCH = 16,
	HLK_TIMEOUT = 17, HLK_NOT_FOUND = 30, HLK_EXISTS = 31, HLK_QUEUE_FULL = 32, HLK_DISK_FULL = 33,
	HLK_RESOURCE_EXHAUSTED = 34, HLK_STALE_LEASE = 35, HLK_LATE_RESULT = 36, HLK_WRONG_STATE = 37,
	HLK_DUPLICATE_SESSION = 39, HLK_PERMISSION = 40, HLK_UNAVAILABLE = 41, HLK_CANCELLED = 42, HLK_UNSUPPORTED = 43,
	HLK_NOT_DELIVERED = 44, HLK_DOES_NOT_UNDERSTAND = 45, HLK_SCHEMA_MISMATCH = 46, HLK_AMBIGUOUS = 47, HLK_INCOMPATIBLE = 48,
	HLK_BLOCKED = 49, HLK_DISPLACED = 50, HLK_SPILL = 51,
	/* Failure classes for hlk_fail. Some of them are defined above.
	 * Retried: TRANSIENT, INTERNAL, TIMEOUT, RESOURCE_EXHAUSTED. The task becomes a dead letter after max_attempts failures.
	 * Dead-lettered at once: PERMANENT, DEPENDENCY, SECURITY.
	 * Failed at once: INVALID_INPUT, INTEGRITY_MISMATCH. */
	HLK_TRANSIENT = 60, HLK_INTERNAL = 64, HLK_PERMANENT = 61, HLK_DEPENDENCY = 62, HLK_SECURITY = 63,
	HLK_EXPIRED = 65, HLK_LOST = 66, HLK_DAMAGED = 81, HLK_FOREIGN = 82, HLK_NETWORK = 90, HLK_CLOSED = 91, HLK_MEMORY = 92,
	HLK_INTERRUPTED = 200, /* by hlk_interrupt; only this library has it */
};

enum hlk_error_kind { HLK_KIND_NONE, HLK_KIND_USAGE, HLK_KIND_NETWORK, HLK_KIND_AUTH, HLK_KIND_PROTOCOL,
		      HLK_KIND_REFUSED, HLK_KIND_TIMEOUT };

struct hlk_error {
	enum hlk_error_kind kind;
	int code;
	bool retryable;   /* may the same call succeed later? */
	char text[512];   /* names what was wrong and where */
	uint64_t outcome_unknown; /* 1 or 0: see below */
	/* The cause as data, such as "limit" and "queue_length_max". Both are "" if the code says all that is known. The manual's page about
	 * errors lists the reasons. Later versions add more, so expect some that you do not know. */
	char reason[32], subject[256];
};

/* When a submission, an event, a call or an administrative change fails, `outcome_unknown` (here, and in hlk_confirmed, hlk_published and
 * hlk_answer) tells you what may have happened:
 *  0  There is no doubt. Either the broker or a worker answered with this error, or the request was "not submitted", as the text then says.
 *     A failed submission has made no task and never will.
 *  1  "Outcome unknown": the request was sent and its answer did not arrive. It may have taken effect, or still may if the broker reads it
 *     late. This can come with any code: a refusal after a reconnect says nothing about the copy that was sent before.
 * In both cases the library does not send the request again. `retryable` does not say that a repeat is safe: see hlk_submit_repeat_wait. */

/* The name and the meaning of a code. */
HLK_API const char *hlk_error_name(int code);   /* "QUEUE_FULL"; static */
HLK_API const char *hlk_error_text(int code);   /* a sentence; static */

/* ---------------------------------------------------------------- connecting */

struct hlk_options {
	/* tcp://HOST[:4333], tcp://[V6]:PORT, tls://HOST[:4334], unix:///PATH, mock:// ; several, comma separated, are tried in turn.
	 * find://[NAME] asks the local network; with a token or a tls_ option it dials only TLS, verified for tls_server_name, else NAME.
	 * NULL: HILLOCK_URL, or else tcp://127.0.0.1:4333. Only then do the options that you leave unset come from HILLOCK_TOKEN_FILE,
	 * HILLOCK_TOKEN, HILLOCK_VNET, HILLOCK_PRINCIPAL, and HILLOCK_TLS_CA, _CERT, _KEY, _CRL, _SERVER_NAME and _OCSP_REQUIRED. */
	const char *url;
	const char *name;       /* of this program, for people; default: the process name */
	const char *token;      /* shows who it is: a token or an access token; an access token is renewed before it ends */
	const char *token_file; /* or a file with it; a new token in that file renews the open session. Never on a command line */
	const char *vnet;       /* the named scope whose entries it joins and sees; default: "default" */
	const uint8_t *session; /* 16 secret bytes to resume as; default: random */
	uint32_t window;        /* unconfirmed submissions allowed; default 8192, at most 65536 */
	uint32_t backoff_min_ms, backoff_max_ms; /* of reconnects, with full jitter; default 50 and 5000 */
	/* For tls:// . Names of PEM files, read when the first of these connections is made and again at each reconnect. */
	const char *tls_ca;     /* who may vouch for the broker; default: whom this system trusts */
	const char *tls_cert, *tls_key; /* who we are, where the broker wants to know: a certificate (those above it behind it), its key */
	const char *tls_crl;    /* revoked certificates: one list for each CA, whose certificate must be in tls_ca; NULL: none are */
	const char *tls_server_name; /* what the broker's certificate must be for; default: the host of the url */
	bool tls_ocsp_required; /* a broker that staples no OCSP answer is refused; without it only one whose certificate demands one */
	const char *identity;   /* what this worker is, where only one may live at a time; NULL: it does not matter */
	bool force;             /* a live client of the same identity is displaced; else this one waits */
	void (*state)(struct hlk *c, bool connected, const char *detail, void *ctx); /* told of every change; may be NULL */
	void *ctx;
	/* Another client of this thread. The new one takes one descriptor instead of four, and shares its buffers. All that are beside each other
	 * have one hlk_fd; processing one processes all, and a callback of one is a callback of all. They are closed in any order. */
	struct hlk *beside;
	bool this_node;         /* of a cluster: stays with the node that answers, for hlk_cluster_show, hlk_stats and hlk_node_reload alone */
	/* Of a gateway: the address of whom this client speaks for, "192.0.2.7:4711" or "[2001:db8::7]:4711". Its rights are those of its
	 * token alone, none come from the socket, the user or the certificate. A broker that cannot promise that is HLK_UNSUPPORTED. */
	const char *peer;
	/* With a tls_ option and a token, hlk_open refuses a tcp:// URL, which would send the token in clear text. This allows it. */
	bool allow_clear_token;
	/* Which principal to be, if the token of an identity provider matches several. NULL or "": the best match. If the broker takes the
	 * client for another principal, the login fails with HLK_PERMISSION. */
	const char *principal;
	/* Gets each warning, such as for a new token that was refused, and `ctx`. It must not call the library. NULL: standard error. */
	void (*warn)(const char *text, void *ctx);
	/* The library downloads blobs of up to this many bytes before you get them, so they arrive as HLK_INLINE. It is also the total for
	 * the payloads of all tasks and calls that the client holds. Beyond it they arrive as descriptors, unless they only wait for
	 * their turn on one thread. 0: HILLOCK_DOWNLOAD_MAX, or else 64 MiB, which the payloads of running handlers may exceed. Or
	 * HLK_NO_DOWNLOADS. */
	int64_t download_max;
	/* For large payloads that never repeat. The library uploads a blob without hashing it first, which takes much less CPU time. It
	 * then also sends content that the broker already has. The broker still stores equal content once. */
	bool always_upload;
};
#define HLK_NO_DOWNLOADS (-1)

/* Makes a client and starts to connect; does not wait. 0, or HLK_INVALID_INPUT (text in *error) with *out NULL. */
HLK_FIT int hlk_open(const struct hlk_options *options, struct hlk **out, struct hlk_error *error);
/* Waits until connected. */
HLK_API int hlk_ready_wait(struct hlk *c, int timeout_ms);

HLK_API int hlk_fd(struct hlk *c);          /* one descriptor for the life of the client: poll it for reading */
HLK_API int hlk_process(struct hlk *c);     /* does what is due; never blocks */
HLK_API int hlk_run(struct hlk *c, int timeout_ms); /* waits for something to be due (or the timeout), then processes once */
HLK_API void hlk_wake(struct hlk *c);       /* makes hlk_run return */
/* Ends the blocking call or hlk_run that is in progress, or else the next one, with HLK_INTERRUPTED. As after a timeout, the request is
 * withdrawn and the client stays usable. A worker ends as after two hlk_stop. hlk_close stops waiting, but ignores an earlier interrupt.
 * It covers the clients beside `c`. NULL means all clients of the process, which includes one inside hlk_connect. You may call it from a
 * signal handler or any thread, even while the client is being closed. */
HLK_API void hlk_interrupt(struct hlk *c);
HLK_API int hlk_flush(struct hlk *c);       /* sends what is batched now, instead of at the end of hlk_process */
HLK_API bool hlk_connected(const struct hlk *c);
/* HLK_OK, or the final refusal that stands now, with its cause in hlk_last_error. Never blocks; callbacks may call it. */
HLK_API int hlk_refused(struct hlk *c);
/* While paused nothing more is read from the broker, which holds back what it has. What was read already is still told, heartbeats go
 * on, deadlines pass, and no confirm or answer comes. A blocking call that has to wait ends the pause. */
HLK_API void hlk_pause_reading(struct hlk *c, bool paused);

/* ---------------------------------------------------------------- submitting */

enum hlk_confirm { HLK_CONFIRM_DURABLE, HLK_CONFIRM_ACCEPTED, HLK_CONFIRM_NONE };

struct hlk_header { const char *name, *value; };

/* Everything but `type` may be left zero. */
struct hlk_submit_options {
	const char *type;         /* what the task is: "media.v1.Transcode" */
	const char *queue;        /* default: the queue named like the type */
	const char *key;          /* idempotency key: the same type and key within the key window give the same task */
	int priority;             /* 1..32: 32 is served first; 0 = default (as 5). The wire's 0..31 plus one */
	uint64_t delay_ms, expires_ms, execution_ms, retention_ms;
	uint32_t max_attempts;
	bool want_result;         /* push the result to this client: see hlk_on_result */
	bool want_updates;        /* and what becomes known before: see hlk_on_update; includes want_result */
	bool never_again;         /* the task is handed out once: when its worker is lost it ends as "lost" */
	uint64_t parent;          /* a task this client holds, of which this one is a part; 0 = none */
	uint64_t heartbeat_ms;    /* once started, the worker must be heard of the task this often; 0 = the queue's setting */
	uint64_t close_ms;        /* final this long after its submission, whatever happens; 0 = no limit */
	enum hlk_confirm confirm;
	const char *trace, *correlation;
	const struct hlk_header *headers; size_t header_count;
	uint64_t fingerprint;
	const char *requirements; /* a predicate over the parameters of entries: gpu == "A100" && vram_gb >= 40; only workers for
	                           * which it holds get the task, and until one is there the task stands in nobody's way */
	const char *order_key;    /* tasks of one key of a queue start in the order of their confirms, one at a time */
	const char *hot;          /* what it likes to find warm; for queues whose selection is HLK_SELECT_HOT */
	const char *sticky;       /* equal keys go to the same worker while it is free; for HLK_SELECT_STICKY */
	/* What it comes after: it starts when all of these are final. At most 1024 of each kind. */
	const uint64_t *after; size_t after_count;           /* tasks by id; HLK_NOT_FOUND where the outcome of one is not known (any more) */
	const uint32_t *after_back; size_t after_back_count; /* earlier submissions of this client, confirmed or not: 1 = the one right
	                                                      * before, at most 256. Where that was refused this one is, too */
	bool run_on_failure;      /* start it however those end; else a bad end cancels it, with HLK_DEPENDENCY */
	const char *group;        /* it is a member of this group, which comes to be with its first member or its callback */
	const char *after_group;  /* it is the callback: starts when the last member is final; one for each group */
	uint64_t group_size;      /* with after_group: how many members there will be; 0 = those confirmed so far, and no more */
	bool again;               /* the task is handed out again when its worker is lost, though its queue says never */
	const char *worker;       /* only for the worker of this identity (hlk_options); requirements hold besides */
	bool fail_fast;           /* HLK_NOT_DELIVERED at once where no live entry, free or not, could take it; else it waits for one */
	const char *flow_key;     /* such as a customer id: the queue's limits and fair shares for each key apply to it */
	/* Deduplication keys. Set at most one. */
	const char *unique;       /* while a task with this key has not ended, the submission returns that task */
	const char *debounce;     /* replaces the waiting task with this key, and starts after delay_ms without another submission */
	const char *latest;       /* replaces the waiting task with this key, and starts after the running one */
	uint64_t debounce_max_ms; /* with debounce: how long repeats can postpone the start; 0 = 10 times delay_ms, at least a minute */
	uint32_t cost;            /* units that each delivery takes from the rate limits; 0 = 1 */
	bool cancel_running;      /* with latest: also cancel the running task */
	uint64_t parent_proof;    /* from hlk_task_proof, if another client holds `parent` or `inherited_parent` */
	uint64_t inherited_parent; /* a parent whose cancellation does not reach this task; left out, never refused, if it is not held */
	uint64_t key_window_ms;   /* how long the idempotency key is kept, at most 365 days; 0 = the queue's or the broker's setting */
	const char *topic;        /* with unique: sends `message` to the task that has the key, which may be the new one; see hlk_task_send */
	const void *message; size_t message_size; /* it shares 16 KiB with the other options and the headers */
};

/* Encodes what equal tasks share, once. Belongs to the caller until hlk_head_free; may be used with any client. NULL and
 * *error when something is out of range. */
HLK_FIT struct hlk_head *hlk_head_new(const struct hlk_submit_options *options, struct hlk_error *error);
HLK_API void hlk_head_free(struct hlk_head *head); /* submissions under way keep what they need */

/* The answer to a submission: code HLK_OK and the task's id (0 below the level durable), or why it was refused. */
struct hlk_confirmed {
	int code; uint64_t task; bool duplicate; enum hlk_confirm level; const char *text;
	bool payload_differs;     /* a duplicate by its key: the task has another payload, and keeps it */
	uint64_t outcome_unknown; /* 1: despite the error, such as HLK_CLOSED, the task may exist; see hlk_error */
	const char *reason, *subject; /* as in hlk_error; borrowed until return */
};
typedef void hlk_submit_fn(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx);

/* Queues one task; the payload is copied. `fn` (may be NULL) is called exactly once. HLK_AGAIN when the window is full: process and try
 * again. Tasks with the same head that are submitted one after the other travel together; they leave at the next hlk_flush, at the end of
 * hlk_process, or when a frame is full. Works while disconnected. They leave before the end of a task that is said later, unless they have
 * no parent and wait for an upload. Only the confirm says that the broker took them. */
HLK_API int hlk_submit(struct hlk *c, struct hlk_head *head, const void *payload, size_t size, hlk_submit_fn *fn, void *ctx);
HLK_API int hlk_submit_keyed(struct hlk *c, struct hlk_head *head, const char *key, const void *payload, size_t size, hlk_submit_fn *fn,
			     void *ctx); /* the same, with an idempotency key for this task, which is copied; the head must have none */
/* Repeats the last hlk_submit_wait or hlk_submit_payload_wait, whose outcome was unknown, under the same sequence number. That makes no
 * second task, with or without a key, within the broker's producer_idle (default: 1 day). If the first attempt arrived, you get its task.
 * After an error the outcome is still unknown, and you can repeat again. HLK_WRONG_STATE: there is nothing to
 * repeat, or this client has submitted something else since. */
HLK_API int hlk_submit_repeat_wait(struct hlk *c, int timeout_ms, uint64_t *task_out, bool *duplicate_out);
/* Was the last one that was waited for a duplicate, by its key, of a task with another payload? That stays as it is. */
HLK_API bool hlk_payload_differs(const struct hlk *c);
HLK_API uint32_t hlk_unconfirmed(const struct hlk *c);

/* What payload and size of a task, result, yield, event, call or answer are: see hlk_options.download_max and hlk_payload_of. */
enum hlk_payload_kind { HLK_INLINE, HLK_BLOB, HLK_REFERENCE };

/* ---------------------------------------------------------------- results */

struct hlk_result {
	uint64_t task;
	const char *state;       /* "done", "failed", "dead", "cancelled", "expired", "lost" */
	int code;                /* HLK_OK when done, else the class; HLK_NOT_FOUND; HLK_TIMEOUT; HLK_CLOSED; HLK_FOREIGN: another store */
	uint32_t app_code, failed; void *object; /* object: see hlk_shape */
	const void *data; size_t size; enum hlk_payload_kind kind; /* result, or error text; borrowed until return */
	uint64_t gone;           /* 1: it may have had a result or an error text, and the broker has not kept it: data says nothing */
	const char *reason, *subject; /* of the failure, as in hlk_error; borrowed like data */
};
typedef void hlk_result_fn(struct hlk *c, const struct hlk_result *result, void *ctx);

/* Results of tasks submitted by this client with want_result, that nobody awaits by id. */
HLK_API void hlk_on_result(struct hlk *c, hlk_result_fn *fn, void *ctx);
/* Calls `fn` once when the task is final (from any client, also long after its submission), at the latest at the deadline.
 * A broker that cannot take the question answers it: state "unknown", its code, and its text as data. */
HLK_API int hlk_await(struct hlk *c, uint64_t task, int timeout_ms, hlk_result_fn *fn, void *ctx);
/* Ends the awaits of this task that have this ctx: their callbacks are not called. ctx NULL also ends what want_result has asked
 * for. The task goes on. HLK_NOT_FOUND: there is none. */
HLK_API int hlk_await_cancel(struct hlk *c, uint64_t task, void *ctx);

/* ---------------------------------------------------------------- what becomes known before the result */

enum hlk_update_kind { HLK_PROGRESS = 1, HLK_LOG, HLK_YIELD, HLK_STATE };
struct hlk_update {
	uint64_t task;
	enum hlk_update_kind kind;
	uint32_t number;         /* HLK_YIELD: 0, 1 ... none left out, none twice, in order; HLK_STATE: the attempt */
	double progress;         /* HLK_PROGRESS: 0..1 */
	int level;               /* HLK_LOG: 0 debug, 1 info, 2 notice, 3 warning, 4 error */
	const char *state;       /* HLK_STATE: "started", "cancelling", "paused", "retry" ...; else "" */
	int code;                /* HLK_STATE "retry": the class of the failure; HLK_YIELD: HLK_OK, or HLK_DAMAGED: the broker cannot read it */
	const void *data; size_t size; enum hlk_payload_kind item_kind; /* the text, or the item of a yield; borrowed until return */
};
typedef void hlk_update_fn(struct hlk *c, const struct hlk_update *update, void *ctx);

/* Told of every update of tasks submitted with want_updates or awaited with hlk_await_updates. Yields are complete whatever connections
 * do; progress, log lines and states may be left out where they come too fast. The result comes after the last yield. */
HLK_API void hlk_on_update(struct hlk *c, hlk_update_fn *fn, void *ctx);
/* As hlk_await, with updates: yields from number `from_yield` on. Any process may do this, also after the end of the task, for as long as
 * its result is kept: a caller that was cut off goes on with the number after the last one it has. */
HLK_API int hlk_await_updates(struct hlk *c, uint64_t task, uint32_t from_yield, int timeout_ms, hlk_result_fn *fn, void *ctx);
/* As hlk_await_wait, with updates; they are told during the call. */
HLK_FIT int hlk_await_updates_wait(struct hlk *c, uint64_t task, uint32_t from_yield, int timeout_ms, struct hlk_result *result);

/* ---------------------------------------------------------------- working */

struct hlk_task_info {
	uint64_t id; uint32_t attempt;
	uint32_t yielded;         /* yields of earlier attempts that are safe: see hlk_yield */
	const char *type, *queue, *key, *trace, *correlation; /* "" when absent */
	uint64_t fingerprint, execution_ms; int priority;
	bool never_again;         /* it will not be handed out again */
	const void *payload; size_t size; enum hlk_payload_kind kind;
	const struct hlk_header *headers; size_t header_count;
	uint64_t parent;          /* 0 = none */
	const char *group, *after_group; /* it is a member of; it is the callback of: see hlk_group_show, hlk_group_members */
	const char *principal;    /* who submitted it: the broker says so, no client can. "" = nobody in particular */
	const char *flow_key;     /* "" when absent */
	uint32_t cost;            /* units that this delivery took from the queue's rate limits; at least 1 */
	bool last_attempt;        /* a failure now ends the task. `attempt` cannot show that: it also counts deliveries that were returned */
};
/* A task arrived. Settle it with hlk_complete or one of its sisters, now or later; it stays valid until then. The start has been reported
 * already unless the entry says manual_start. Under hlk_worker_run a handler may block as long as it likes. In an event loop one that
 * takes long should hand the task to a thread or process of its own, and settle it from the client's thread when that is done.
 * Under hlk_worker_run, a task that stays unsettled while the client waits for nothing causes a warning. */
typedef void hlk_task_fn(struct hlk *c, struct hlk_task *task, void *ctx);
/* The broker says something of a task: signal is "cancel" (settle it soon; hlk_confirm_cancel or complete), "interrupt" (the same,
 * at once), "pause", "resume", "step" (see hlk_paused), "lease-lost" or "deadline-soon". After "lease-lost" settling is a no-op that
 * the broker would refuse. A restart of the broker ends no task that was begun over a second ago: it is yours until you hear otherwise. */
typedef void hlk_signal_fn(struct hlk *c, struct hlk_task *task, const char *signal, void *ctx);

/* A batch arrived: 1 to batch_size tasks of one type and one flow key, in the order of their delivery. Settle each of them as in
 * hlk_task_fn, now or later. The array is valid until the handler returns. A task that was delivered before (attempt > 1) comes alone. */
typedef void hlk_batch_fn(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx);

typedef void hlk_call_fn(struct hlk *c, struct hlk_call *call, void *ctx);

struct hlk_serve_options {
	const char *type;      /* serve tasks of the queue named like this type ... */
	const char *queue;     /* ... or of this queue. With both: only the tasks of that type in that queue, and no calls */
	uint32_t credit;       /* tasks in work or on their way; default 1 */
	bool manual_start;     /* you call hlk_start */
	hlk_task_fn *task;     /* NULL: no tasks, calls only */
	hlk_signal_fn *signal; /* may be NULL */
	void *ctx;
	/* What the directory says of it. Strings are copied. */
	const char *params;    /* typed parameters: "gpu=\"A100\", vram_gb=80, models=[\"llama\"]"; names of hillock.* are the broker's */
	const char *const *vnets; size_t vnet_count; /* where it is seen; none: where the session is */
	uint32_t capacity;     /* calls at the same time; 0 = 64 */
	uint32_t cost;         /* less is better */
	const char *const *hot; size_t hot_count;    /* what it has at hand: loaded models, warm caches */
	/* Calls, see below. */
	hlk_call_fn *call;           /* NULL: every call is answered with HLK_DOES_NOT_UNDERSTAND */
	hlk_call_fn *call_cancelled; /* the caller does not want the answer any more; may be NULL */
	const char *const *call_types; size_t call_type_count; /* the types `call` understands; none: all */
	size_t fetch;                /* each blob of up to so many bytes is downloaded for the handler; 0: hlk_options.download_max */
	const char *reference_type;  /* references are taken only to something of this type; NULL: whatever they refer to */
	uint64_t pool;               /* entries with the same number have one credit: "one task, of any of these"; 0: its own */
	/* Each task that the handler gets uses up one credit, and settling gives none back: only hlk_serve_more does. `credit` is what there
	 * is at first, default 0. What is left is kept over reconnects. All entries of a pool say the same. */
	bool manual_credit;
	/* Batches: set `batch` instead of `task`. A batch starts when it is full, when its first task has waited batch_wait_ms, or when the
	 * credit is used up. Attempt timeouts run from then. `credit` must be at least batch_size; the default is one batch for each handler. */
	hlk_batch_fn *batch;
	uint32_t batch_size;        /* the most tasks in a batch; required */
	uint32_t batch_wait_ms;     /* default 0: the handler gets the tasks that have arrived */
	uint64_t batch_bytes;       /* the most payload bytes in a batch; a larger task comes alone. 0: no limit */
	uint32_t batch_concurrency; /* the most batches that have unsettled tasks, for handlers that settle later. 0: no limit */
	uint64_t stuck_abort_ms;    /* abort the process once a handler has been stuck for this long. 0: never */
	bool await_start;           /* with manual_start: you begin a task's work only when hlk_start has returned HLK_OK */
	uint64_t version;           /* of a handler with steps, up to 2^32 - 1: see hlk_step_version. 0: none. It needs a broker of 0.7.0 */
};
/* Waits until the broker has taken what was declared; else why it did not. What it refuses is left out, or stays as it was before. */
HLK_API int hlk_serve_wait(struct hlk *c, int timeout_ms);
HLK_API int hlk_serve_credit(struct hlk *c, uint32_t entry, uint32_t credit); /* 0 drains; what comes beyond it is given back */
/* With manual_credit: so many more tasks may come, for the entry or its pool. hlk_serve_credit sets what is left; 0 takes all back. */
HLK_API int hlk_serve_more(struct hlk *c, uint32_t entry, uint32_t more);
/* Says anew what the directory says of an entry: params, vnets, capacity, cost and hot of `options`; all else in it is not looked at. Its
 * tasks and calls go on, its address stays, watches see a change. Of several changes at once the last one is told. */
HLK_FIT int hlk_serve_describe(struct hlk *c, uint32_t entry, const struct hlk_serve_options *options);
HLK_API int hlk_unserve(struct hlk *c, uint32_t entry);
/* Takes back those entries of a service whose parameters fit `where` (NULL: all of them), and waits for the broker's word:
 * *count_out (may be NULL) is how many it has taken out. They do not come back with a reconnect. Only this client's own entries are
 * meant. On failure they stand as before. */
HLK_API int hlk_unserve_service(struct hlk *c, const char *service, const char *where, uint64_t *count_out);

/* The tasks that it came after, by id: up to `room` go to `out`. Returns how many there are. Their results can be awaited for as long as
 * they are kept. Never fails. */
HLK_API size_t hlk_task_after(const struct hlk_task *task, uint64_t *out, size_t room);
/* Makes `options` describe a child of `task`: sets inherited_parent, trace and flow_key where they are 0 or NULL, and likewise
 * priority if `priority` is true. The strings are borrowed from the task. Submit the child before you settle the task. */
HLK_FIT void hlk_task_inherit(const struct hlk_task *task, struct hlk_submit_options *options, bool priority);
/* The value for hlk_submit_options.parent_proof, with which another client of the same principal can submit children of `task`.
 * It is 0 if the broker is too old for that. */
HLK_API uint64_t hlk_task_proof(const struct hlk_task *task);
/* A pointer of your own that travels with the task. */
HLK_API void hlk_task_set_ctx(struct hlk_task *task, void *ctx);
HLK_API void *hlk_task_ctx(const struct hlk_task *task);

HLK_API int hlk_start(struct hlk_task *task);
/* Moves the task's execution limit to lease_ms from now, and also its lease in a queue with `--renew task`. 0: only a sign of life.
 * The limit also runs without a connection: you get "deadline-soon", and "lease-lost" one second after the limit. */
HLK_API int hlk_extend(struct hlk_task *task, uint32_t lease_ms);
/* How far it is, 0..1, and a word about it (may be NULL). Forgotten when the attempt ends. */
HLK_API int hlk_progress(struct hlk_task *task, double done, const char *text);
/* A line for those who watch. level: 0 debug, 1 info, 2 notice, 3 warning, 4 error. */
HLK_API int hlk_log(struct hlk_task *task, int level, const char *text);
/* One more item of a stream of results; the data is copied, kept and sent again until the broker has it. The library numbers
 * them: a task that is begun anew yields from the start, and what info.yielded says is there already is left out. HLK_AGAIN while
 * too much is not acknowledged: process and try again. */
HLK_API int hlk_yield(struct hlk_task *task, const void *data, size_t size);
/* "I go on where the attempt before was": the next hlk_yield is number info.yielded. Before the first one. */
HLK_API int hlk_yield_on(struct hlk_task *task);
/* The answers to the signals "pause", and "resume" or "step". */
HLK_API int hlk_paused(struct hlk_task *task);
HLK_API int hlk_resumed(struct hlk_task *task);
/* Other ways to settle a task. The rules of hlk_complete apply. */
HLK_API int hlk_release(struct hlk_task *task, int64_t delay_ms);   /* give back; counts as nothing */
HLK_API int hlk_reject(struct hlk_task *task, const char *text);    /* never again: to the dead letters */
HLK_API int hlk_confirm_cancel(struct hlk_task *task);
/* Returns the task without counting an attempt, and pauses its flow key: for pause_ms, no task of that key in this queue is delivered to
 * any worker. A task without a key pauses the whole queue. pause_ms is 1 to 86400000. Use it when an API answers 429. HLK_UNSUPPORTED: the
 * broker has no flow control, and the task is still yours. */
HLK_API int hlk_pause_key(struct hlk_task *task, int64_t pause_ms);
/* Settles the tasks of a batch that failed as a whole. If count is 1, this is hlk_fail. Otherwise the tasks are returned without counting
 * an attempt, and each is retried alone. An at-most-once task cannot run again, so it fails. */
HLK_API int hlk_fail_batch(struct hlk *c, struct hlk_task *const *tasks, size_t count, int class_code, uint32_t app_code, const char *text);

/* Told when a settling report is durable at the broker (code HLK_OK) or was refused (HLK_STALE_LEASE, HLK_LATE_RESULT ...). */
typedef void hlk_settled_fn(struct hlk *c, uint64_t task, uint32_t attempt, int code, void *ctx);
HLK_API void hlk_on_settled(struct hlk *c, hlk_settled_fn *fn, void *ctx);
/* Lets the broker send the acknowledgement of hlk_complete together with the next task, which saves a packet. The hlk_on_settled callback
 * then comes up to about 500 ms later. The result is durable and visible just as soon, and refusals are not delayed. Passing false requests
 * the outstanding acknowledgements at once. Default: false. A client without that callback always allows the delay. */
HLK_API void hlk_allow_late_acks(struct hlk *c, bool allow);

/* Handlers that block under hlk_worker_run. After 5 to 10 ms a library thread takes over the session of this client and of the clients
 * beside it: it reconnects, renews the token, sends results, progress and submissions, and receives signals. Callbacks wait until the
 * handler returns, with two exceptions. The signal callback for the handler's own task runs inside hlk_task_cancelled, hlk_progress,
 * hlk_extend and hlk_log; if it settles the task, the task stays valid until the handler returns, and settling it again does nothing.
 * Confirms and changes of state may be reported inside a call that waits for room. The read and write callbacks of a blob transfer
 * wait too, so such a transfer pauses, and they must not block themselves. While over 64 MiB wait for callbacks, nothing more is read. */

/* As hlk_worker_run, but the handler runs on `threads` threads (1 to 4096) that share this client's one connection. The default credit
 * fills each thread; more than that prefetches tasks, which is faster for short ones. A handler may call what it may under
 * hlk_worker_run. Errors and borrowed results are separate for each thread. The functions of a shape, and callbacks that a function calls
 * before it returns (a local subscription in hlk_publish), run in the handler's thread. All other callbacks, the signal callback too, run
 * on the calling thread, at the same time as handlers. It returns only when all handlers have returned: a second hlk_stop makes
 * hlk_task_cancelled true for them, and hlk_confirm_cancel then returns the task to its queue, or makes an at-most-once task a dead
 * letter. */
HLK_FIT int hlk_worker_run_pool(struct hlk *c, const struct hlk_serve_options *options, uint32_t threads, uint64_t count);
/* Has the operator asked this program to end (hillock worker stop)? The state callback was told; hlk_worker_run finishes what it has and
 * returns HLK_OK, then and from then on at once. No more work will come. */
HLK_API bool hlk_stop_asked(const struct hlk *c);

/* ---------------------------------------------------------------- events */

/* An event goes to everybody who subscribes to its type at that moment. A pattern is a type ("media.v1.Done"), a namespace with
 * everything below it ("media.*"), or "*". */

struct hlk_topic;         /* what equal events share, encoded once; of one client */

struct hlk_topic_options {
	const char *type;
	const char *key;          /* of what it tells; the last value is kept for each (type, key) */
	bool retain;              /* keep the last one for those who subscribe later; an empty payload ends it */
	bool always;              /* send even what the broker has said nobody wants */
	const char *trace, *correlation;
	const struct hlk_header *headers; size_t header_count;
	uint64_t fingerprint;     /* of the encoding: subscribers may ask for one */
};
/* NULL and *error (may be NULL) when something is out of range. Free it before the client; events under way keep what they need. */
HLK_FIT struct hlk_topic *hlk_topic_new(struct hlk *c, const struct hlk_topic_options *options, struct hlk_error *error);
HLK_API void hlk_topic_free(struct hlk_topic *topic);
/* Does anybody else want it? 1: send; 0: nobody, so nothing is sent until somebody subscribes; -1: not known, so it is sent. */
HLK_API int hlk_topic_wanted(const struct hlk_topic *topic);
/* Asks the broker, without publishing anything; the answer shows in hlk_topic_wanted. */
HLK_API int hlk_topic_ask(struct hlk_topic *topic);

/* What became of an event: taken by `receivers` subscriptions elsewhere and `local` ones of this client. Nobody at all is no error:
 * code HLK_OK with status "no-subscriber". */
struct hlk_published {
	int code;
	const char *status;       /* "accepted", "no-subscriber", "duplicate" (it had been taken before a cut), "refused" */
	uint32_t receivers, local;
	uint32_t rejected;        /* full subscriptions that said they would rather not have it */
	const char *text;
	uint64_t outcome_unknown; /* 1: despite the error the event may have gone out; see hlk_error */
	const char *reason, *subject; /* as in hlk_error; borrowed like text */
};
typedef void hlk_publish_fn(struct hlk *c, const struct hlk_published *published, void *ctx);

/* Publishes one event; the payload is copied. Subscriptions of this very client get it now, inside this call, with the same pointer, and
 * not again from the broker. `fn` is called once, when the broker has handed it out (a full subscription with HLK_BLOCK delays
 * that); without fn nobody is told. HLK_AGAIN when too much is unanswered: process and try again. Works while disconnected. */
HLK_API int hlk_publish(struct hlk *c, struct hlk_topic *topic, const void *payload, size_t size, hlk_publish_fn *fn, void *ctx);
/* Writes the object's payload into out, at most `room` bytes, and returns its size; called again with more room where it did not fit. */
typedef size_t hlk_encode_fn(const void *object, void *out, size_t room);
/* The same for an object of the program's own: subscriptions of this client get the object itself, and it is encoded only where somebody
 * else may want it. */
HLK_API int hlk_publish_object(struct hlk *c, struct hlk_topic *topic, const void *object, hlk_encode_fn *encode,
			       hlk_publish_fn *fn, void *ctx);
/* Publishes and waits for the answer, which stays valid until the next call. On an error the event is withdrawn and is not sent later
 * (subscriptions of this client have it already). If hlk_last_error(c)->outcome_unknown is 1, a repeat may deliver it twice. */
HLK_FIT int hlk_publish_wait(struct hlk *c, struct hlk_topic *topic, const void *payload, size_t size, int timeout_ms,
			     struct hlk_published *published);
/* How many objects have been encoded, and how many events were held back because nobody wants them. */
HLK_API uint64_t hlk_events_encoded(const struct hlk *c);
HLK_API uint64_t hlk_events_held_back(const struct hlk *c);

struct hlk_event {
	const char *type, *key, *trace, *correlation; /* "" when absent */
	uint64_t fingerprint, id_hi, id_lo, origin;
	const void *payload; size_t size; enum hlk_payload_kind kind;
	const void *object;       /* of hlk_publish_object in this client: then there is no payload */
	const struct hlk_header *headers; size_t header_count;
	uint32_t subscription; bool retained; /* it is the last value as of the subscription */
};
typedef void hlk_event_fn(struct hlk *c, const struct hlk_event *event, void *ctx); /* everything is borrowed until return */
/* Publishes an event of another broker (or client) at this one, as a bridge does: id and origin stay, so that where it has been already
 * it is a duplicate, and rings of bridges end. Copied; `fn` as for hlk_publish. Subscriptions of this client get it from the broker. */
HLK_FIT int hlk_relay(struct hlk *c, const struct hlk_event *event, hlk_publish_fn *fn, void *ctx);

/* What happens at the broker to events for a subscription whose queue is full. */
enum hlk_overflow {
	HLK_DROP_OLDEST, HLK_DROP_NEWEST,
	HLK_BLOCK,                /* the publisher's confirm waits, and what it publishes behind it */
	HLK_REJECT,               /* it is dropped, and the publisher is told */
};
struct hlk_subscription_counts {
	uint64_t received;        /* by this client */
	uint64_t matched, delivered, dropped; /* as of the broker's last word; told when something was dropped, and at the end */
};
struct hlk_subscribe_options {
	const char *pattern;
	bool descendants;         /* the pattern is a type: also those that descend from it */
	bool retained;            /* first the last values */
	enum hlk_overflow overflow;
	uint32_t credit;          /* events on their way to this client; default 4096 */
	bool manual_credit;       /* only hlk_subscription_credit gives more */
	uint32_t queue_max, queue_bytes; /* what waits at the broker; 0 = its default */
	uint64_t fingerprint;     /* only events of this encoding; 0 = any */
	hlk_event_fn *event;
	/* Told when the subscription stands (HLK_OK; again after each reconnect), is refused, or has lost events. May be NULL. */
	void (*state)(struct hlk *c, uint32_t subscription, int code, const struct hlk_subscription_counts *counts, void *ctx);
	void *ctx;
};
/* Subscribes; kept over reconnects. Nothing published after the state callback said HLK_OK is missed. *id_out may be NULL. */
HLK_FIT int hlk_subscribe(struct hlk *c, const struct hlk_subscribe_options *options, uint32_t *id_out);
/* Subscribes and waits until it stands. */
HLK_FIT int hlk_subscribe_wait(struct hlk *c, const struct hlk_subscribe_options *options, int timeout_ms, uint32_t *id_out);
HLK_API int hlk_unsubscribe(struct hlk *c, uint32_t subscription);
HLK_API int hlk_subscription_credit(struct hlk *c, uint32_t subscription, uint32_t more);
HLK_FIT int hlk_subscription_counts(const struct hlk *c, uint32_t subscription, struct hlk_subscription_counts *out);

/* ---------------------------------------------------------------- directory */

#define HLK_ADDRESS_BYTES 320 /* room for an address as text, NODE/SESSION/ENTRY */

struct hlk_entry_row {
	const char *service, *params, *client, *address;
	const char *const *vnets; size_t vnet_count;
	const char *const *hot; size_t hot_count;
	uint32_t capacity, cost, busy; /* busy: calls in work when it was asked */
	bool by_queue, away;           /* away: its connection is lost, the session may come back */
};
typedef void hlk_entry_fn(const struct hlk_entry_row *row, void *ctx);

/* Waits for the entries of a service (NULL: of all) in this client's vnet whose parameters fit `where` (NULL: any), as they are now:
 * "gpu == \"A100\" && vram_gb >= 40". docs/protocol.md, section 10, has the whole form. */
HLK_API int hlk_directory_list(struct hlk *c, const char *service, const char *where, hlk_entry_fn *each, void *ctx);

/* RESET: forget all, a snapshot follows as JOINED. SYNCED: that was it. Then every change. LEFT has service and address only.
 * REFUSED: there is no such watch, hlk_last_error says why. `row` is NULL for RESET, SYNCED, REFUSED. */
enum hlk_change { HLK_CHANGE_RESET, HLK_CHANGE_JOINED, HLK_CHANGE_CHANGED, HLK_CHANGE_LEFT, HLK_CHANGE_SYNCED, HLK_CHANGE_REFUSED };
typedef void hlk_change_fn(struct hlk *c, uint32_t watch, enum hlk_change kind, const struct hlk_entry_row *row, void *ctx);
/* Kept over reconnects; after each it begins with RESET. No change is missed in between. */
HLK_API int hlk_directory_watch(struct hlk *c, const char *service, const char *where, hlk_change_fn *fn, void *ctx,
				uint32_t *watch_out);
HLK_API int hlk_directory_unwatch(struct hlk *c, uint32_t watch);
/* The address of this session's entry. HLK_NOT_FOUND before the first connection. It changes when the session is lost. */
HLK_API int hlk_address(const struct hlk *c, uint32_t entry, char out[HLK_ADDRESS_BYTES]);

/* ---------------------------------------------------------------- calls */

/* One of service, address and binding; everything else may be left zero. */
struct hlk_call_options {
	const char *service;   /* to a holder of this service ... */
	const char *where;     /* ... whose parameters fit */
	bool all;              /* to each of them: one answer from each, the last without `more` */
	const char *address;   /* to the entry at this address */
	uint32_t binding;      /* to a leg of this binding */
	const char *type;      /* what is asked; default: the service. "hillock.Ping" is answered by every holder's library */
	uint32_t deadline_ms;  /* default 10000 */
	bool stream;           /* the answer may come in parts */
	const char *trace, *correlation;
	const struct hlk_header *headers; size_t header_count;
	uint64_t fingerprint;
	bool wait;             /* where no holder of the service fits, wait for one until the deadline; not with `all` */
};
struct hlk_answer {
	uint64_t call; int code; /* HLK_OK; HLK_NOT_DELIVERED, HLK_TIMEOUT, HLK_DOES_NOT_UNDERSTAND, HLK_NETWORK ...; or the holder's */
	uint32_t app_code;     /* the holder's own */
	const void *data; size_t size; enum hlk_payload_kind kind; /* the answer, of this kind, or the error text; borrowed until return */
	bool more;             /* not the last of this call */
	const char *address;   /* who answered; "" where nobody did */
	uint64_t outcome_unknown; /* 1: there is no answer, and a worker may have carried out the call; see hlk_error */
	const char *reason, *subject; /* as in hlk_error; borrowed like data */
};
typedef void hlk_answer_fn(struct hlk *c, const struct hlk_answer *answer, void *ctx);

/* Asks. `fn` is called until one answer has no `more`, which is certain to come: at the latest at the deadline. Never stored, never asked
 * twice. The payload is copied. Calls with equal options made one after the other travel together. */
HLK_FIT int hlk_call(struct hlk *c, const struct hlk_call_options *options, const void *payload, size_t size, hlk_answer_fn *fn,
		     void *ctx, uint64_t *number_out);
/* No answer is wanted any more: `fn` is called with HLK_CANCELLED, the holder is told. */
HLK_API int hlk_call_cancel(struct hlk *c, uint64_t number);
/* Asks and waits for the last answer; 0 or its code. *out is valid until the next call of this. */
HLK_FIT int hlk_call_wait(struct hlk *c, const struct hlk_call_options *options, const void *payload, size_t size,
			  struct hlk_answer *out);
HLK_API uint64_t hlk_late_answers(const struct hlk *c); /* came when nobody waited any more; dropped */

struct hlk_call_info {
	const char *type, *client, *caller; /* caller: its address, for calls back (with its entry for 0) */
	const char *trace, *correlation;
	const void *payload; size_t size; enum hlk_payload_kind kind;
	const struct hlk_header *headers; size_t header_count;
	uint64_t fingerprint; uint32_t entry, deadline_ms; /* how long the caller waits, from when the broker handed it out */
	bool stream; const char *principal; /* who calls, as in hlk_task_info */
};
/* Borrowed for as long as the call is not answered. Never fail. */
HLK_API const struct hlk_call_info *hlk_call_info(const struct hlk_call *call);
HLK_API void hlk_call_set_ctx(struct hlk_call *call, void *ctx);
HLK_API void *hlk_call_ctx(const struct hlk_call *call);
HLK_API bool hlk_call_wanted(const struct hlk_call *call); /* false: cancelled, or its connection is lost */
/* Each ends the call and frees it (but for HLK_TOO_BIG and HLK_INVALID_INPUT). HLK_NOT_DELIVERED: the connection was lost meanwhile. */
HLK_API int hlk_answer(struct hlk_call *call, const void *data, size_t size);
HLK_API int hlk_answer_error(struct hlk_call *call, int code, uint32_t app_code, const char *text);
/* One part of a streamed answer; hlk_answer ends it. Parts leave as the caller reads. Where too many wait, a handler waits here;
 * anybody else gets HLK_AGAIN. */
HLK_API int hlk_answer_part(struct hlk_call *call, const void *data, size_t size);

/* ---------------------------------------------------------------- reservations */

/* A standing contract for holders of a service: the broker keeps `desired` of them for this client where it can, replaces those that leave,
 * and tells of every change. Calls with .binding go to them, and wait in a line of their own while there are fewer than `min`. */
enum hlk_binding_state { HLK_BINDING_NONE, HLK_BINDING_WAITING, HLK_BINDING_ACTIVE, HLK_BINDING_DEGRADED, HLK_BINDING_ENDED };
typedef void hlk_binding_fn(struct hlk *c, uint32_t binding, enum hlk_binding_state state, uint32_t legs, void *ctx);
struct hlk_bind_options {
	const char *service, *where;
	uint32_t min, desired; /* default 1; at most 64. Fewer than min: WAITING; fewer than desired: DEGRADED */
	uint32_t waiting;      /* calls that may wait; default 1000 */
	hlk_binding_fn *state; /* ENDED: refused, hlk_last_error says why. May be NULL */
	void *ctx;
};
/* Kept over reconnects; WAITING in between. */
HLK_FIT int hlk_bind(struct hlk *c, const struct hlk_bind_options *options, uint32_t *binding_out);
HLK_API int hlk_unbind(struct hlk *c, uint32_t binding); /* the callback is not called any more */

/* ---------------------------------------------------------------- testing without a broker */

/* With the URL mock:// the client is its own broker, in memory: what it submits it can serve, settle, await, list and cancel, with the same
 * callbacks in the same order, retries and dead letters included; so can it call, reserve and watch its own entries, and subscribe to
 * what it publishes. Tasks that come after others, groups, types, schedules, bindings of queues to types, durable subscriptions and
 * hlk_task_why answer HLK_UNSUPPORTED. So do debounce, latest, HLK_FAIR_KEY, the history settings, hlk_queue_limit, hlk_queue_keys and
 * hlk_queue_demand. Its time (delays, backoff, expiry, limits, deadlines at the broker) stands still until it is moved
 * on; the client's own deadlines stay real.
 * Queues of mock:// have a broker's default settings, with one exception: their retention is one hour, and a broker's is 0. By default a
 * broker keeps a result only if the task was submitted with want_result or retention_ms. Set one of them if you read results later. */
HLK_API int hlk_mock_advance(struct hlk *c, uint64_t ms);
/* Makes the next connection event happen: a cut. In-flight leases are lost and addresses change, as with a real broker after its grace. */
HLK_API int hlk_mock_cut(struct hlk *c);

HLK_API const char *hlk_version(void); /* "0.1.0" */

#ifdef __cplusplus
}
#endif
#include "hillock_admin.h"
#include "hillock_flow.h"
#include "hillock_schedules.h"
#include "hillock_tasks.h"
#include "hillock_cluster.h"
#include "hillock_access.h"
#include "hillock_blob.h"
#include "hillock_types.h"
#include "hillock_bridge.h"
#include "hillock_steps.h"
#include "hillock_sized.h"

#endif
