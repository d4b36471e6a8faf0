/* tools/outbox/upkeep.c: see upkeep.h. */
#include "upkeep.h"

#include <inttypes.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "binding.h"
#include "clock.h"
#include "tools/cmd/output/say.h"

enum {
	PERIOD_MS = 1000,
	TIMEOUT_MS = 60000,
	STALE_MS = 10000, /* a count that is overdue by this much is no longer shown */
	REST_FACTOR = 20, /* a slow statement is repeated so rarely that it takes a twentieth of the time */
};

static bool wait_or_stop(void *ctx, int fd, short events, int timeout_ms)
{
	const struct upkeep *u = ctx;
	struct pollfd fds[] = { { u->stop_fd, POLLIN, 0 }, { fd, events, 0 } };
	(void)poll(fds, COUNT_OF(fds), timeout_ms);
	return !fds[0].revents;
}

/* A task can end long after it was sent, so its receipt lasts for its delay, its retention, and another day. */
static bool prune(struct upkeep *u, bool *more)
{
	static const char sql[] =
		"WITH old AS (SELECT ctid AS tid, length(payload) AS size FROM outbox_sent WHERE sent_at < now() - $1::bigint * interval '1 ms'"
		"    ORDER BY sent_at LIMIT 10000 FOR UPDATE SKIP LOCKED),"
		" gone AS (DELETE FROM outbox_sent WHERE ctid = ANY (ARRAY(" /* at most 256 MiB, which fits into the timeout */
		"    SELECT tid FROM (SELECT tid, sum(size) OVER (ROWS UNBOUNDED PRECEDING) AS bytes FROM old) o WHERE bytes <= 1 << 28))"
		"    RETURNING id, task, sent_at, options),"
		" kept AS (INSERT INTO outbox_receipts SELECT id, task, sent_at + interval '1 day' + interval '1 ms' *"
		"    ((options -> 'retention_ms')::float8 + coalesce((options -> 'delay_ms')::float8, 0))"
		"    FROM gone WHERE options -> 'retention_ms' > '0' AND sent_at >= (SELECT moved_at FROM outbox_meta) ON CONFLICT DO NOTHING),"
		" expired AS (DELETE FROM outbox_receipts WHERE ctid = ANY (ARRAY("
		"    SELECT ctid FROM outbox_receipts WHERE keep_until < now() ORDER BY keep_until LIMIT 10000 FOR UPDATE SKIP LOCKED))"
		"    RETURNING id)"
		" SELECT greatest((SELECT greatest(count(*) / 10000, sum(size) >> 28) FROM old), (SELECT count(*) / 10000 FROM expired))";
	char keep[24];
	(void)snprintf(keep, sizeof keep, "%" PRId64, u->keep_sent_ms);
	PGresult *result = binding_check(&u->db, NULL) ? database_run(&u->db, sql, 1, (const char *const[]){ keep }) : NULL;
	*more = result && database_integer(result, 0, 0) > 0;
	PQclear(result);
	return result != NULL;
}

/* Returns when to count again. */
static int64_t count_rows(struct upkeep *u)
{
	static const char sql[] =
		"SELECT * FROM (SELECT count(*), greatest(extract(epoch FROM now() - min(created_at)) * 1000, 0)::bigint FROM outbox) w,"
		" (SELECT count(*) FILTER (WHERE state = 'failed'), count(*) FILTER (WHERE state = 'held') FROM outbox_failed) f";
	struct monitor *m = u->monitor;
	const int64_t begun = boot_ms();
	PGresult *result = database_run(&u->db, sql, 0, NULL);
	const int64_t took = result ? boot_ms() - begun : 0, next = boot_ms() + MIN_OF(REST_FACTOR * took, 30000);
	if (result) {
		m->waiting = database_integer(result, 0, 0);
		m->oldest_ms = database_integer(result, 0, 1);
		m->failed = database_integer(result, 0, 2);
		m->held = database_integer(result, 0, 3);
	}
	m->counted_until = result ? next + 2 * took + STALE_MS : 0;
	PQclear(result);
	return next;
}

static void *work(void *ctx)
{
	struct upkeep *u = ctx;
	bool more = false, complained = false;
	for (int64_t count_at = 0; wait_or_stop(u, -1, 0, more ? 0 : count_at ? PERIOD_MS : PERIOD_MS / 10);) {
		if (!u->monitor->database_up) {
			database_close(&u->db);
			more = false;
			continue;
		}
		if (boot_ms() >= count_at)
			count_at = u->monitor->server ? count_rows(u) : INT64_MAX;
		const bool pruned = prune(u, &more);
		if (!pruned && !complained && u->monitor->database_up && wait_or_stop(u, -1, 0, 0))
			say_at(SAY_WARN, "cannot delete old sent rows: %s; retrying", u->db.error);
		complained = !pruned;
	}
	database_close(&u->db);
	return NULL;
}

void upkeep_start(struct upkeep *u)
{
	u->db.wait = wait_or_stop;
	u->db.ctx = u;
	u->db.timeout_ms = TIMEOUT_MS;
	u->stop_fd = eventfd(0, EFD_CLOEXEC);
	ENSURE(u->stop_fd >= 0 && pthread_create(&u->thread, NULL, work, u) == 0);
}

void upkeep_stop(struct upkeep *u)
{
	ENSURE(eventfd_write(u->stop_fd, 1) == 0 && pthread_join(u->thread, NULL) == 0);
	(void)close(u->stop_fd);
}
