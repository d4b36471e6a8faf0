/* broker/session/memory.c: the contract, and what happens at which level, stand in memory.h. */
#include "memory.h"

#include <errno.h>

#include "audit.h"
#include "broker/history/history.h"
#include "broker/ownership/cells.h"
#include "broker/tasks/edit/edit.h"
#include "feature.h"
#include "part.h"
#include "sysevent.h"

enum { PAUSE_MS = 1000, RETRY_MS = 50, SURVEY_MS = 100, CONN_BYTES = 1280, SESSION_BYTES = 1280, PENDING_BYTES = sizeof(struct pending) };
enum {
	TIGHT_MS = 3000,  /* if slowing down has not helped for so long, new work is refused */
	SAMPLE_MS = 20,   /* between two measurements by the system */
	TRIM_MS = 5000,   /* between two trims of the heap while memory is tight and nothing else calls for one */
	RELEASE_MS = 100, /* after a trim, until the buffers of links are released again */
	SHRINK_MS = 1000, /* between two looks for unused memory */
	TASK_BYTES = 400, /* the most that applying one new task usually adds: its object, timer and share of a checkpoint */
};

static uint64_t tracked(const struct shard *s)
{
	struct tls_heap_stats tls = { .used = 0 };
	if (s->tls.ctx)
		tls_heap_get(&tls);
	uint64_t used = s->config.memory_base + s->conns.buffer_bytes + s->conns.spare_in.cap + parts_memory(&s->state) +
			log_memory(s->log) + tls.used + (uint64_t)s->pendings.cap * PENDING_BYTES + s->counters.conns * (sizeof(struct conn) + CONN_BYTES) +
			s->counters.sessions * (sizeof(struct session) + SESSION_BYTES) + s->tenants.used[STOCK_CALL_BYTES];
	for (const struct feature *const *f = s->features; *f; f++)
		used += (*f)->memory ? (*f)->memory(s) : 0;
	return used;
}

uint64_t memory_used(const struct shard *s)
{
	return tracked(s) + s->memory.untracked;
}

static uint64_t measured_beyond(const struct shard *s, uint64_t sum, bool trim)
{
	uint64_t measured = s->config.process_memory(s->config.ctx, trim);
	return measured - MIN_OF(measured, sum);
}

static void trim_heap(struct shard *s, uint64_t sum)
{
	struct memory *m = &s->memory;
	m->trimmed_untracked = m->untracked = measured_beyond(s, sum, true);
	m->trim_ms = s->clock.now_ms + TRIM_MS;
}

/* Trimming walks the whole heap, so it is done only where free pages may be what keeps work out. */
static void sample(struct shard *s, uint64_t sum)
{
	struct memory *m = &s->memory;
	uint64_t cap = s->config.memory_cap, now_ms = s->clock.now_ms;
	if (!s->config.process_memory || now_ms < m->sample_ms)
		return;
	m->sample_ms = now_ms + SAMPLE_MS;
	m->untracked = measured_beyond(s, sum, false);
	m->trimmed_untracked = MIN_OF(m->trimmed_untracked, m->untracked);
	bool grown = m->untracked > m->trimmed_untracked + cap / 32, stuck = m->level >= MEMORY_TIGHT && now_ms >= m->trim_ms;
	if (m->untracked == 0 || sum + m->untracked < cap - cap / 4 || !(grown || stuck))
		return;
	trim_heap(s, sum);
}

static const char *const names[] = { "fine", "short", "tight", "full" };

static enum memory_level level_of(uint64_t used, uint64_t cap)
{
	return used >= cap - cap / 16 ? MEMORY_FULL : used >= cap - cap / 8 ? MEMORY_TIGHT : used >= cap - cap / 4 ? MEMORY_SHORT : MEMORY_FINE;
}

/* A new cell must compact its log, and must then accept what its source did. So only FULL counts the addresses of the copies there. */
static uint64_t without_copies(const struct shard *s, uint64_t used)
{
	return s->state.cells->copy != 0 ? used - MIN_OF(used, tasks_copied_memory(s->tasks)) : used;
}

static enum memory_level level_at(const struct shard *s, uint64_t used)
{
	const uint64_t cap = s->config.memory_cap;
	if (s->memory.compacting && s->state.cells->copy != 0) /* the copies fill the log's buffers, and refusing work would not free those */
		used -= MIN_OF(used, log_memory(s->log));
	const enum memory_level level = level_of(used, cap);

	/* Only the measurement sees the buffers of a cluster's links, and those drain while work waits. If not, TIGHT_MS leads to FULL. */
	const bool may_drain = s->config.cluster && used <= cap && level_of(used - MIN_OF(used, s->memory.untracked), cap) < MEMORY_FULL;
	if (level == MEMORY_FULL && may_drain)
		return MEMORY_TIGHT;
	return level == MEMORY_TIGHT && level_of(without_copies(s, used), cap) < MEMORY_TIGHT ? MEMORY_SHORT : level;
}

bool memory_holds_compaction(const struct shard *s, uint64_t more)
{
	const uint64_t cap = s->config.memory_cap, used = memory_used(s) - log_memory(s->log) + more; /* the log's cache gives way */
	if (cap == 0 || more <= cap / 256)
		return true;
	if (s->state.cells->copy != 0)
		return level_of(used + cap / 64, cap) < MEMORY_FULL;
	/* A tenant that has all the tasks is refused first, when its share is reached. */
	return level_of(used + (tasks_memory(s->tasks) + more) / PORTION_OF_REST, cap) < MEMORY_TIGHT;
}

static void enter(struct shard *s, enum memory_level level)
{
	enum memory_level was = s->memory.level;
	s->memory.level = level;
	if (was < MEMORY_TIGHT)
		s->memory.tight_ms = s->clock.now_ms;
	shard_note(s, level > was ? SHARD_WARN : SHARD_INFO, "memory", "level", "level=%s used=%llu cap=%llu", names[level],
		   (unsigned long long)s->memory.used, (unsigned long long)s->config.memory_cap);
	if (s->idle)
		return;
	sys_event(s, "limit.memory", "\"level\":\"%s\",\"used\":%llu,\"cap\":%llu", names[level], (unsigned long long)s->memory.used,
		  (unsigned long long)s->config.memory_cap);
	if (level == MEMORY_FULL)
		audit(s, ACTOR_BROKER, "limit", "reached", "memory_cap %llu", (unsigned long long)s->config.memory_cap);
}

/* The history's index gives way before anything else does. A small one is worth keeping until work would have to wait. */
static void shrink_history(struct shard *s, uint64_t used)
{
	uint64_t cap = s->config.memory_cap, calm = cap / 8 * 5, kept = level_of(used, cap) < MEMORY_TIGHT ? cap / 64 : 0;
	uint64_t held = s->history && used > calm ? history_memory(s->history) : 0;
	if (held > kept)
		history_free_memory(s->history, MIN_OF(held - kept, used - calm));
}

static void set_cache(struct shard *s, bool small)
{
	s->memory.small = small;
	log_set_cache(s->log, small ? s->config.cache_bytes / 8 : s->config.cache_bytes);
}

/* Frees what nothing needs, before work has to wait or is refused. */
static void give_way(struct shard *s)
{
	set_cache(s, true);
	if (!s->config.process_memory) /* only the system's measurement sees the rest */
		return;

	/* A busy link needs its buffers again at once, so they are not taken away in every turn. */
	const struct memory *m = &s->memory;
	uint64_t sum = tracked(s);
	enum memory_level measured = level_at(s, sum + m->untracked);
	bool level_would_rise = measured >= MEMORY_TIGHT && measured > m->level;
	bool has_just_trimmed = s->clock.now_ms + TRIM_MS < m->trim_ms + RELEASE_MS;
	if (has_just_trimmed && !level_would_rise)
		return;

	/* The last measurement still includes what was freed, and so does a new one until the heap is trimmed. */
	uint64_t freed = s->config.cluster ? s->config.cluster->release_buffers(s) : 0;
	bool level_may_fall = freed >= s->config.memory_cap / 64;
	if (level_would_rise || level_may_fall)
		trim_heap(s, sum);
}

/* Gives the system back what a purged or drained backlog has left unused. A load that comes and goes keeps its few megabytes. */
static void shrink(struct shard *s)
{
	enum { KEPT_BYTES = 8 << 20 };
	struct memory *m = &s->memory;
	if (tasks_shrink(s->tasks)) {
		s->more = true;
		return;
	}
	m->shrink_ms = s->clock.now_ms + SHRINK_MS;
	if (!s->config.process_memory)
		return;

	/* Freed memory leaves our sum, but not the system's measurement. The difference can be negative, because the sum includes reserves. */
	const int64_t sum = (int64_t)(tracked(s) - s->config.memory_base);
	const int64_t excess = (int64_t)s->config.process_memory(s->config.ctx, false) - sum;
	m->least_excess = MIN_OF(m->least_excess, excess);
	if (excess > m->least_excess + MAX_OF(sum / 4, (int64_t)KEPT_BYTES))
		m->least_excess = (int64_t)s->config.process_memory(s->config.ctx, true) - sum;
}

static bool must_close_connections(const struct shard *s)
{
	return s->memory.used > s->config.memory_cap && s->conns.buffer_bytes > s->config.memory_cap / 8;
}

void memory_look(struct shard *s)
{
	if (s->clock.now_ms >= s->memory.shrink_ms)
		shrink(s);

	uint64_t cap = s->config.memory_cap;
	if (cap == 0)
		return;
	shrink_history(s, s->memory.used);
	uint64_t used = tracked(s);
	sample(s, used);
	if (MAX_OF(s->memory.level, level_of(used + s->memory.untracked, cap)) >= MEMORY_TIGHT) {
		give_way(s);
		used = tracked(s);
	}
	s->memory.used = used += s->memory.untracked;
	s->memory.peak = MAX_OF(s->memory.peak, used);
	enum memory_level up = level_at(s, used), down = level_at(s, used + cap / 64); /* a level is left a little below it */
	if (down >= MEMORY_TIGHT && s->memory.level >= MEMORY_TIGHT && s->clock.now_ms - s->memory.tight_ms >= TIGHT_MS)
		up = down = MEMORY_FULL;
	if (up > s->memory.level || down < s->memory.level)
		enter(s, up > s->memory.level ? up : down);
	bool small = s->memory.level >= MEMORY_SHORT || (s->memory.small && used > cap / 2);
	if (small != s->memory.small)
		set_cache(s, small);
	if (must_close_connections(s))
		conn_shed(s);
	if (!s->idle)
		conns_relieve(s);
}

static uint64_t held_by(struct shard *s, const struct session *session)
{
	const uint64_t *held = session->tenant->held;
	if (s->clock.now_ms >= s->memory.survey_ms) {
		s->memory.survey_ms = s->clock.now_ms + SURVEY_MS;
		map64_free(&s->memory.by_vnet, NULL);
		tasks_memory_by_vnet(s->tasks, &s->memory.by_vnet);
	}
	return portion_of(&s->memory.by_vnet, portion_vnet(span_str(session->vnet))) + tasks_memory_of_scope(s->tasks, session->scope) +
	       held[STOCK_BUFFER_BYTES] + held[STOCK_ENTRY_BYTES] + held[STOCK_CALL_BYTES] + held[STOCK_UPDATE_BYTES] +
	       held[STOCK_EVENT_BYTES] + held[STOCK_PUBLISH_BYTES];
}

/* Of what lies below TIGHT: from there on everybody would wait. */
static bool has_its_portion(struct shard *s, const struct session *session)
{
	uint64_t cap = s->config.memory_cap, mine = session->tenant->key ? held_by(s, session) : 0;
	return mine >= cap / 64 && portion_room(session->tenant->key, mine, without_copies(s, s->memory.used), cap - cap / 8) == 0;
}

bool memory_holds_tasks(const struct shard *s, uint64_t count)
{
	return level_of(s->memory.used + count * TASK_BYTES, s->config.memory_cap) < MEMORY_FULL;
}

/* Tasks take their memory when they are applied, and one batch can hold hundreds of thousands. */
static bool may_be_full_soon(const struct shard *s)
{
	uint64_t coming = tasks_unapplied(s->tasks);
	return coming > 0 && !memory_holds_tasks(s, coming) && log_has_unapplied(s->log);
}

const char *memory_refusal(struct shard *s)
{
	if (s->memory.level < MEMORY_FULL)
		return NULL;
	s->counters.memory_refused_total++;
	return s->config.memory_limit ? "the broker is at its memory_cap: finish or purge tasks, or raise the memory limit of its container"
				      : "the broker is at its memory_cap: it accepts only requests that finish or remove tasks";
}

enum err memory_gate(struct conn *c, const char **text)
{
	struct shard *s = c->s;
	uint64_t held = c->traffic->held_ms;
	if (s->config.memory_cap > 0 && s->memory.level < MEMORY_FULL && may_be_full_soon(s))
		return ERR_AGAIN;
	traffic_of(c)->held_ms = 0;

	/* A backlog of replication can fill a node in one turn and be gone a few turns later, as in a follower that has just taken over.
	 * But input that waits keeps its buffer, and a refusal is better than a closed connection. */
	const bool is_full = s->memory.level == MEMORY_FULL;
	const bool may_wait = s->config.cluster && s->clock.now_ms - s->memory.tight_ms < PAUSE_MS && !must_close_connections(s);
	if (is_full && !may_wait) {
		*text = memory_refusal(s);
		return ERR_RESOURCE_EXHAUSTED;
	}
	if (!is_full && s->memory.level >= MEMORY_SHORT && has_its_portion(s, c->session)) {
		s->counters.memory_refused_total++;
		*text =
			"this principal or its namespace has reached its share of memory_cap: the broker accepts only requests that finish or remove tasks";
		return ERR_RESOURCE_EXHAUSTED;
	}

	const bool has_waited = held && s->clock.now_ms - held >= PAUSE_MS;
	if (s->memory.level < MEMORY_TIGHT || (!is_full && has_waited))
		return ERR_OK;
	s->counters.memory_paused_total += held == 0;
	traffic_of(c)->held_ms = held ? held : s->clock.now_ms;
	return ERR_AGAIN;
}

uint64_t memory_retry_ms(const struct shard *s)
{
	const uint64_t input_ms = s->conns.paused.first && s->memory.level >= MEMORY_TIGHT ? s->memory.retry_ms : UINT64_MAX;
	const uint64_t output_ms = s->conns.pressed ? s->clock.now_ms + WHEEL_TICK_MS : UINT64_MAX; /* a stalled reader causes no turn */
	return MIN_OF(input_ms, output_ms);
}

bool memory_may_retry(struct shard *s)
{
	if (s->memory.level < MEMORY_TIGHT)
		return true;
	if (s->clock.now_ms < s->memory.retry_ms)
		return false;
	s->memory.retry_ms = s->clock.now_ms + RETRY_MS;
	return true;
}

bool memory_allows_fork(const struct shard *s, uint64_t state_bytes)
{
	uint64_t limit = s->config.memory_limit;
	return limit == 0 || !s->log || memory_used(s) + state_bytes <= limit - limit / 8;
}

/* ---- opening a store ---- */

static void too_large(const struct shard *s)
{
	char text[300];
	(void)snprintf(text, sizeof text, "the store needs more memory than the container's limit of %llu MiB; nothing is lost. Raise the "
		       "limit, then finish or purge tasks before you lower it again. To try anyway, set memory_cap above the limit",
		       (unsigned long long)(s->config.memory_limit >> 20));
	s->config.fatal(s->config.ctx, text, ENOMEM);
}

void memory_check_opening(void *shard)
{
	enum { STEP_BYTES = 1 << 20 };
	struct shard *s = shard;
	uint64_t state = parts_memory(&s->state), needed = s->config.memory_base + state;
	if (s->config.open_memory_max == 0 || state < s->memory.state_checked + STEP_BYTES)
		return;
	if (s->config.process_memory) /* it sees the checkpoint that is being read, but not yet the latest growth */
		needed = MAX_OF(needed, s->config.process_memory(s->config.ctx, false) + state - s->memory.state_checked);
	s->memory.state_checked = state;
	if (needed > s->config.open_memory_max)
		too_large(s);
}

void memory_begin_opening(struct shard *s)
{
	if (s->config.open_memory_max == 0)
		return;
	if (s->config.process_memory) /* a node that opens its store again has just freed the previous state */
		(void)s->config.process_memory(s->config.ctx, true);
	int64_t checkpoint = s->io->v->size_of(s->io, "checkpoint");
	if (checkpoint > 0 && 2 * (uint64_t)checkpoint > s->config.open_memory_max) /* the file, and at least as much for its content */
		too_large(s);
	tasks_on_growth(s->tasks, memory_check_opening, s);
}
