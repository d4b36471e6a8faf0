/* wire/base/queue_settings.h: the table of queue settings. docs/recipes.md has the recipe for a new one.
 *
 * The codec, the log, the checkpoint, the range checks, the C mock, the command, `hillock apply` and the gateway are compiled from it.
 * tools/generate.py writes the schema's table, the Python defaults, the console's form, the OpenAPI fields and the reference.
 *
 * 1. Every value is an int64 of at least 0. In a request, -1 means unchanged, or the broker's default if the queue is created.
 * 2. A new row goes at the END. Settings are stored by position, and a record that has fewer leaves the rest at their defaults. */
#pragma once

#include "base.h"

/* X(name, default, kind, wire, min, max, option, key, title, values, help)
 *
 *   name    the field in C, in the schema and in JSON
 *   kind    COUNT, SIZE (bytes), DURATION (milliseconds), CHOICE, or RATE followed by a row of the kind PERIOD (milliseconds).
 *           The option and key of a RATE set both rows, in the form 100/s (rate.h). Those of its PERIOD are not used
 *   wire    its type in the schema: int or long
 *   min     the lowest value that the command and the gateway accept
 *   max     the highest value that the broker accepts
 *   option  its name in the command and in HTTP queries
 *   key     its name in the files of `hillock apply`
 *   title   its label in `hillock queue show` and in the console
 *   values  for a CHOICE, the words for 0, 1 and so on; otherwise what 0 means, or "" if it is an ordinary value
 *   help    one or two sentences, without the last full stop */
#define QUEUE_SETTINGS(X) \
	X(length_max, 0, COUNT, long, 0, INT64_MAX, "length-max", "length_max", "length max", "no limit", \
	  "Limit on unfinished tasks. Further submissions are refused with QUEUE_FULL") \
	X(max_attempts, 5, COUNT, int, 1, UINT16_MAX, "max-attempts", "max_attempts", "max attempts", "", \
	  "Failed attempts after which a task becomes a dead letter") \
	X(lease_ms, 60000, DURATION, long, 1, INT64_MAX, "lease", "lease", "lease", "", \
	  "How long a worker keeps a task without renewing its lease") \
	X(backoff_min_ms, 1000, DURATION, long, 0, INT64_MAX, "backoff-min", "backoff_min", "backoff min", "", \
	  "Delay before the first retry. It doubles with each failure") \
	X(backoff_max_ms, 300000, DURATION, long, 0, INT64_MAX, "backoff-max", "backoff_max", "backoff max", "", \
	  "Longest delay before a retry") \
	X(expires_ms, 0, DURATION, long, 0, INT64_MAX, "expires", "expires", "expires", "never", \
	  "A task expires if it has not started within this time") \
	X(retention_ms, 0, DURATION, long, 0, INT64_MAX, "retention", "retention", "retention", "only for a submitter that waits", \
	  "How long a result is stored, unless the task sets its own retention") \
	X(selection, 0, CHOICE, int, 0, SELECTIONS - 1, "selection", "selection", "selection", "credit|round-robin|cheapest|hot|sticky|recent", \
	  "Which of the matching workers gets a task") \
	X(fair, 0, CHOICE, int, 0, FAIR_KINDS - 1, "fair", "fair", "fair", "off|principal|key", \
	  "Which task is next: the oldest (off), or the submitting principals take turns, or also their flow keys (key)") \
	X(redelivery, 0, CHOICE, int, 0, QUEUE_REDELIVERIES - 1, "redelivery", "redelivery", "redelivery", "safe|never", \
	  "Whether a task is delivered again (safe) after its worker is lost") \
	X(heartbeat_ms, 0, DURATION, long, 0, INT64_MAX, "heartbeat", "heartbeat", "heartbeat", "no limit", \
	  "A running task must report within this time, or the attempt fails") \
	X(renew, 0, CHOICE, int, 0, RENEW_KINDS - 1, "renew", "renew", "leases renewed by", "session|task", \
	  "What renews a lease: the worker's connection (session), or only a report on the task") \
	X(inline_max, 0, SIZE, long, 0, INT64_MAX, "inline-max", "inline_max", "inline max", "no limit", \
	  "Larger payloads are accepted only as blobs") \
	X(concurrency, 0, COUNT, int, 0, INT32_MAX, "concurrency", "concurrency", "concurrency", "no limit", \
	  "Limit on the queue's tasks that all workers together hold at once") \
	X(key_concurrency, 0, COUNT, int, 0, INT32_MAX, "key-concurrency", "key_concurrency", "key concurrency", "no limit", \
	  "Limit on the tasks of one flow key that all workers together hold at once") \
	X(rate, 0, RATE, int, 0, INT32_MAX, "rate", "rate", "rate", "no limit", \
	  "Limit on the queue's deliveries per period, such as 100/s, 10/min or 5/10s") \
	X(rate_period_ms, 1000, PERIOD, int, 1000, 86400000, "rate-period", "rate_period", "rate period", "", \
	  "The period of the queue's rate limit") \
	X(rate_burst, 0, COUNT, int, 0, INT32_MAX, "rate-burst", "rate_burst", "rate burst", "one period's worth", \
	  "Deliveries that the queue's rate limit allows at once after an idle time") \
	X(key_rate, 0, RATE, int, 0, INT32_MAX, "key-rate", "key_rate", "key rate", "no limit", \
	  "Limit on the deliveries of one flow key per period, such as 10/min") \
	X(key_rate_period_ms, 1000, PERIOD, int, 1000, 86400000, "key-rate-period", "key_rate_period", "key rate period", "", \
	  "The period of the rate limit of each flow key") \
	X(key_rate_burst, 0, COUNT, int, 0, INT32_MAX, "key-rate-burst", "key_rate_burst", "key rate burst", "one period's worth", \
	  "Deliveries that a flow key's rate limit allows at once after an idle time") \
	X(dedup_window_ms, 0, DURATION, long, 0, INT64_MAX, "dedup-window", "dedup_window", "dedup window", "the broker's key_window", \
	  "How long an idempotency key is remembered") \
	X(history_ms, 0, DURATION, long, 0, INT64_MAX, "history", "history", "history", "the broker's default", \
	  "How long a successful task stays in the history") \
	X(failure_history_ms, 0, DURATION, long, 0, INT64_MAX, "failure-history", "failure_history", "failure history", "the broker's default", \
	  "How long a task that did not succeed stays in the history") \
	X(history_payload, 0, CHOICE, int, 0, 2, "history-payload", "history_payload", "history payload", "failures|all|none", \
	  "Which tasks keep their payload in the history") \
	X(scratch, 0, CHOICE, int, 0, 1, "scratch", "scratch", "scratch", "off|on", \
	  "Whether its finished tasks are left out of lists without a filter, and are the first to go when the history is full")

/* selection: who gets a task, of the entries that fit and have free credit. Equals go by free credit, then in turn. */
enum queue_selection {
	SELECT_CREDIT,      /* most free credit */
	SELECT_ROUND_ROBIN, /* who has waited longest */
	SELECT_CHEAPEST,    /* lowest cost */
	SELECT_HOT,         /* has in its hot set what the task names */
	SELECT_STICKY,      /* equal sticky keys go to the same one while it is free */
	SELECT_RECENT,      /* as SELECT_CREDIT, but first who has just completed its tasks quickly */
	SELECTIONS
};

/* fair: whose task is next, of one priority. */
enum queue_fair {
	FAIR_OFF,       /* the oldest of each lane; lanes take turns */
	FAIR_PRINCIPAL, /* those who submitted take turns, by their weights */
	FAIR_KEY,       /* the same, and within each principal the flow keys take turns, by weight and worker time */
	FAIR_KINDS
};

/* redelivery: of tasks that do not say themselves. */
enum queue_redelivery { QUEUE_AGAIN, QUEUE_NEVER_AGAIN, QUEUE_REDELIVERIES };

/* renew: what keeps a lease alive. */
enum queue_renew {
	RENEW_SESSION, /* any sign of life of the worker's connection */
	RENEW_TASK,    /* only a word about the task, within lease_ms */
	RENEW_KINDS
};

/* QUEUE_SETTING_OWN_##kind(...) gives its arguments if a row of that kind has an option of its own. */
#define QUEUE_SETTING_OWN_COUNT(...) __VA_ARGS__
#define QUEUE_SETTING_OWN_SIZE(...) __VA_ARGS__
#define QUEUE_SETTING_OWN_DURATION(...) __VA_ARGS__
#define QUEUE_SETTING_OWN_CHOICE(...) __VA_ARGS__
#define QUEUE_SETTING_OWN_RATE(...) __VA_ARGS__
#define QUEUE_SETTING_OWN_PERIOD(...)

#define QUEUE_SETTING_FIELD(name, ...) int64_t name;
#define QUEUE_SETTING_UNSET(name, ...) -1,
#define QUEUE_SETTING_BASE(name, initial, ...) initial,
#define QUEUE_SETTING_ONE(name, ...) +1
#define QUEUE_SETTING_DEFAULT(name, initial, ...) QUEUE_DEFAULT_##name = (initial),

enum { QUEUE_SETTINGS_COUNT = 0 QUEUE_SETTINGS(QUEUE_SETTING_ONE) };
enum { QUEUE_SETTINGS(QUEUE_SETTING_DEFAULT) }; /* QUEUE_DEFAULT_lease_ms and so on, for constant expressions */
struct queue_settings {
	QUEUE_SETTINGS(QUEUE_SETTING_FIELD)
};
#define QUEUE_SETTINGS_UNSET ((struct queue_settings){ QUEUE_SETTINGS(QUEUE_SETTING_UNSET) })
#define QUEUE_SETTINGS_BASE ((struct queue_settings){ QUEUE_SETTINGS(QUEUE_SETTING_BASE) })

_Static_assert(sizeof(struct queue_settings) == QUEUE_SETTINGS_COUNT * sizeof(int64_t), "an array of its fields");

enum { QUEUE_SETTINGS_FORMAT_2 = 13, QUEUE_SETTINGS_FORMAT_3 = 25 }; /* the rows that version 0.2.0 has, and versions 0.3.0 to 0.5.0 */

/* Does a row after the first `rows` differ from its default? */
static inline bool queue_settings_differ_after(const struct queue_settings *s, size_t rows)
{
	const struct queue_settings base = QUEUE_SETTINGS_BASE;
	const size_t old = rows * sizeof(int64_t);
	return memcmp((const char *)s + old, (const char *)&base + old, sizeof base - old) != 0;
}

/* Could version 0.2.0 not honor these settings? Then they need store format 3. */
static inline bool queue_settings_need_format_3(const struct queue_settings *s)
{
	return s->fair == FAIR_KEY || queue_settings_differ_after(s, QUEUE_SETTINGS_FORMAT_2);
}

/* The same for version 0.5.0 and format 6. */
static inline bool queue_settings_need_format_6(const struct queue_settings *s)
{
	return s->selection == SELECT_RECENT || queue_settings_differ_after(s, QUEUE_SETTINGS_FORMAT_3);
}

/* How many rows the log and the checkpoint have: those of the oldest release that honors these settings, which writes the same bytes. */
static inline uint32_t queue_settings_stored(const struct queue_settings *s)
{
	if (queue_settings_need_format_6(s))
		return QUEUE_SETTINGS_COUNT;
	return queue_settings_need_format_3(s) ? QUEUE_SETTINGS_FORMAT_3 : QUEUE_SETTINGS_FORMAT_2;
}

/* `over` where it is set, else `base`. */
static inline struct queue_settings queue_settings_over(struct queue_settings base, struct queue_settings over)
{
	int64_t values[QUEUE_SETTINGS_COUNT], more[QUEUE_SETTINGS_COUNT];
	memcpy(values, &base, sizeof base);
	memcpy(more, &over, sizeof over);
	for (uint32_t i = 0; i < QUEUE_SETTINGS_COUNT; i++)
		values[i] = more[i] < 0 ? values[i] : more[i];
	memcpy(&base, values, sizeof base);
	return base;
}
