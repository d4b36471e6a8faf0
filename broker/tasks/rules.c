/* broker/tasks/rules.c: the settings by which apply judges: how much is remembered, and for how long.
 *
 *   start -> RULES propose -> log ... commit -> apply -> keys, producers, what is kept of settled tasks
 *
 * They are a record, and a part of the checkpoint, so that replay judges as the first apply did, whatever the settings of the process
 * are by then.
 *
 * Invariants
 *  1. The durable half reads t->rules, never the configuration of the process.
 *  2. A log without such a record is of a release that judged by its own settings, which nobody knows any more. What it had taken stays
 *     taken: see key_repeated.
 *  3. size = auto never shortens a store's key window, and lowers a limit only while at most half of the new value is in use. So neither
 *     a smaller machine nor a smaller leader drops a result, or starts to refuse the load that the store has.
 *  4. Version 1 of the record has no groups_max, and means GROUPS_MAX. Version 2 needs store format 4, so it is written only if the
 *     operator has set groups_max, half of GROUPS_MAX is in use, or the store began with size = auto.
 *  5. The keys of bridges and of Celery's chords last at least a day, unless the operator has chosen their window.
 *  6. Only a store that began with size = auto gets IDLE_KEY_WINDOW. Until format 4 is allowed, version 1 notes that as IDLE_DAY_FOR_NOW,
 *     which earlier versions read as padding. No apply depends on it, and a store that loses it keeps the day. */
#include "limits/rules.h"

#include "dedup/keys.h"
#include "limits/limits.h"
#include "wire/base/units.h"
#include "wire/msg/lasting_keys.h"

struct rec_settings {
	uint8_t version, group_idle, pad[6];
	struct rules rules; /* stored without rules.group_idle */
};
enum { REC_SETTINGS_GROUPS = 2, REC_SETTINGS_FIRST_BYTES = 56, REC_SETTINGS_BYTES = 64 };
_Static_assert(offsetof(struct rec_settings, rules.groups_max) == REC_SETTINGS_FIRST_BYTES, "on disk");
_Static_assert(offsetof(struct rec_settings, rules.group_idle) == REC_SETTINGS_BYTES, "on disk");

static struct rules rules_of(const struct tasks_config *config)
{
	return (struct rules){
		.keys_max = config->keys_max,
		.key_window_ms = config->key_window_ms,
		.producers_max = MAX_OF(config->producers_max, 1),
		.producer_idle_ms = config->producer_idle_ms,
		.recent_max = config->recent_max,
		.retained_max = config->retained_max ? config->retained_max : 1000000,
		.groups_max = GROUPS_MAX,
	};
}

static uint64_t configured_groups(const struct tasks *t)
{
	enum { BUDGET_BYTES_PER_GROUP = 4096 };
	return t->config.groups_max ? t->config.groups_max : within_budget(t, GROUPS_MAX, BUDGET_BYTES_PER_GROUP);
}

/* Invariant 3. */
static uint64_t lowered_safely(const struct tasks *t, bool automatic, uint64_t configured, uint64_t logged, uint64_t used)
{
	if (!automatic || !t->rules_said)
		return configured;

	const bool is_unsafe = configured < logged && used > configured / 2;
	return is_unsafe ? logged : configured;
}

/* A logged GROUPS_MAX does not tell what the limit was: a smaller derived limit is not logged, but applied to proposals. */
static uint64_t allowed_groups(const struct tasks *t)
{
	const bool automatic = t->config.automatic.groups_max && t->rules.groups_max != GROUPS_MAX;
	return lowered_safely(t, automatic, configured_groups(t), t->rules.groups_max, t->groups.count);
}

static uint64_t wanted_groups(const struct tasks *t)
{
	const uint64_t logged = t->rules.groups_max;
	uint64_t wanted = allowed_groups(t);

	/* Any value but GROUPS_MAX needs version 2 of the record, which invariant 4 avoids. */
	const bool default_suffices = logged == GROUPS_MAX && t->groups.count < GROUPS_MAX / 2;
	if (!t->config.groups_max_set && (wanted < GROUPS_MAX || default_suffices))
		wanted = GROUPS_MAX;

	const bool may_log = wanted == logged || tasks_may_write(t, FORMAT_KEY_WINDOWS);
	return may_log ? wanted : logged;
}

uint32_t groups_limit(const struct tasks *t)
{
	const uint64_t limit = allowed_groups(t);
	const bool may_use = limit <= t->rules.groups_max || tasks_may_write(t, FORMAT_GROUP_LIMITS);
	return (uint32_t)(may_use ? limit : t->rules.groups_max);
}

struct rules rules_wanted(const struct tasks *t)
{
	const struct rules *logged = &t->rules;
	struct rules r = rules_of(&t->config);

	const uint64_t keys = key_table_count(t->keys->table);
	r.keys_max = lowered_safely(t, t->config.automatic.keys_max, r.keys_max, logged->keys_max, keys);
	r.producers_max = lowered_safely(t, t->config.automatic.producers_max, r.producers_max, logged->producers_max,
					 t->producers.count);

	/* retained_max also bounds the inputs of later tasks, and the links to them: see inputs.c. */
	const uint64_t results = MAX_OF(MAX_OF((uint64_t)t->retained.count, 2 * (uint64_t)t->inputs.count), t->reader_links);
	r.retained_max = lowered_safely(t, t->config.automatic.retained_max, r.retained_max, logged->retained_max, results);

	r.groups_max = wanted_groups(t);
	const bool may_follow_keys = logged->group_idle == IDLE_DAY_FOR_NOW && tasks_may_write(t, FORMAT_GROUP_LIMITS);
	r.group_idle = may_follow_keys ? IDLE_KEY_WINDOW : logged->group_idle;

	if (t->config.automatic.key_window_ms > 0)
		r.key_window_ms = MAX_OF(t->config.automatic.key_window_ms, logged->key_window_ms);
	return r;
}

static bool head_must_last(const struct task_head *head)
{
	bool found = key_must_last(head->key, span_of(NULL, 0));
	for (uint32_t i = 0; i < head->header_count && !found; i++)
		found = key_must_last(head->key, head->headers[i].name);
	return found;
}

static uint64_t queue_window_ms(const struct tasks *t, uint32_t queue)
{
	return queue ? (uint64_t)MAX_OF(t->queues[queue - 1]->settings.dedup_window_ms, 0) : 0;
}

uint64_t rules_own_key_window_ms(const struct tasks *t, const struct task_head *head, uint32_t queue)
{
	enum { LASTING_MS = 24 * 3600 * 1000 };
	if (head->key_window_ms > 0)
		return head->key_window_ms;

	const bool is_automatic = t->config.automatic.key_window_ms > 0 && queue_window_ms(t, queue) == 0;
	const bool is_too_short = is_automatic && t->rules.key_window_ms < LASTING_MS;
	if (!is_too_short || !head_must_last(head))
		return 0;
	return tasks_may_write(t, FORMAT_KEY_WINDOWS) ? LASTING_MS : 0;
}

uint64_t tasks_key_window_ms(const struct tasks *t, const struct task_head *head)
{
	char room[LIMIT_NAME_BYTES + 2];
	struct span name;
	const uint32_t queue = tasks_submit_queue(t, head, &name, room);

	const uint64_t own_ms = rules_own_key_window_ms(t, head, queue);
	if (own_ms)
		return own_ms;

	const uint64_t queue_ms = queue_window_ms(t, queue);
	return queue_ms ? queue_ms : t->rules.key_window_ms;
}

static size_t rec_size(uint8_t version)
{
	return version == REC_SETTINGS_GROUPS ? REC_SETTINGS_BYTES : REC_SETTINGS_FIRST_BYTES;
}

static struct rec_settings rec_of(struct rules rules)
{
	const bool is_old = rules.groups_max == GROUPS_MAX && rules.group_idle != IDLE_KEY_WINDOW;
	return (struct rec_settings){
		.version = is_old ? REC_VERSION : REC_SETTINGS_GROUPS,
		.group_idle = (uint8_t)rules.group_idle,
		.rules = rules,
	};
}

/* False: it is invalid. */
static bool rec_read(struct reader *r, struct rules *out)
{
	struct rec_settings rec = { .rules.groups_max = GROUPS_MAX };
	const uint8_t version = r->rest.len > 0 ? r->rest.data[0] : 0;
	read_into(r, &rec, rec_size(version));
	*out = rec.rules;
	out->group_idle = rec.group_idle;

	const bool is_known_version = rec.version == REC_VERSION || rec.version == REC_SETTINGS_GROUPS;
	if (r->failed || !is_known_version)
		return false;

	const bool has_limits = out->producers_max > 0 && out->retained_max > 0 && out->groups_max > 0;
	return has_limits && out->groups_max <= GROUPS_EVER_MAX && out->group_idle <= IDLE_KEY_WINDOW;
}

/* As many settled tasks are remembered as the table has places; of two for one place the later one stays. */
static void recent_resize(struct tasks *t, uint64_t max)
{
	enum { PLACES_MIN = 64, PLACES_MAX = 1 << 24 };
	const uint32_t before = t->recent ? t->recent_mask + 1 : 0;
	struct recent *old = t->recent;

	/* A power of two, because a task's place is its id under recent_mask. */
	uint32_t count = PLACES_MIN;
	while (count < max && count < PLACES_MAX)
		count *= 2;
	if (count == before)
		return;

	t->recent = mem_resize(t, NULL, 0, count * sizeof *t->recent);
	memset(t->recent, 0, count * sizeof *t->recent);
	t->recent_mask = count - 1;

	for (uint32_t i = 0; i < before; i++) {
		struct recent *place = &t->recent[old[i].task & t->recent_mask];
		if (place->task < old[i].task)
			*place = old[i];
	}
	(void)mem_resize(t, old, before * sizeof *old, 0);
}

static void rules_set(struct tasks *t, const struct rules *rules)
{
	t->rules = *rules;
	recent_resize(t, rules->recent_max);
}

void rules_begin(struct tasks *t)
{
	const struct rules rules = rules_of(&t->config);
	rules_set(t, &rules);
}

bool tasks_propose_rules(struct tasks *t, struct log *log)
{
	const bool is_new = !t->rules_said && t->next_task == 1 && t->queue_count == 0;
	if (is_new && t->config.automatic.key_window_ms > 0) /* at once, so that no client is told a longer window */
		t->rules.key_window_ms = t->config.automatic.key_window_ms;
	if (is_new && (t->config.automatic.key_window_ms > 0 || t->config.automatic.groups_max))
		t->rules.group_idle = IDLE_DAY_FOR_NOW;

	const struct rec_settings rec = rec_of(rules_wanted(t));
	uint64_t addr;
	if (t->rules_said && memcmp(&t->rules, &rec.rules, sizeof rec.rules) == 0)
		return true;

	uint8_t *body = log_append(log, REC_SETTINGS, (uint32_t)rec_size(rec.version), &addr);
	if (!body)
		return false;
	memcpy(body, &rec, rec_size(rec.version));
	t->rules_proposed = true;
	return true;
}

bool tasks_tend_rules(struct tasks *t, struct log *log)
{
	return !t->rules_proposed && tasks_propose_rules(t, log) && t->rules_proposed;
}

void tasks_explain_rules(const struct tasks *t, void (*line)(void *ctx, bool warning, const char *text), void *ctx)
{
	const struct rules own = rules_of(&t->config);
	const struct rules wanted = rules_wanted(t);
	const bool groups_automatic = t->config.automatic.groups_max && t->rules.groups_max != GROUPS_MAX;
	const struct { const char *name; bool automatic; uint64_t own, logged, wanted; } limits[] = {
		{ "keys_max", t->config.automatic.keys_max, own.keys_max, t->rules.keys_max, wanted.keys_max },
		{ "producers_max", t->config.automatic.producers_max, own.producers_max, t->rules.producers_max,
		  wanted.producers_max },
		{ "retained_max", t->config.automatic.retained_max, own.retained_max, t->rules.retained_max,
		  wanted.retained_max },
		{ "groups_max", groups_automatic, configured_groups(t), t->rules.groups_max, wanted.groups_max },
	};
	char text[256], window[32];

	for (size_t i = 0; t->rules_said && i < COUNT_OF(limits); i++) {
		const unsigned long long derived = limits[i].own;
		const unsigned long long logged = limits[i].logged;
		if (!limits[i].automatic || derived >= logged)
			continue;

		const bool stays = limits[i].wanted == logged;
		if (stays)
			(void)snprintf(text, sizeof text,
				       "this node's memory allows %s = %llu, but the store keeps %llu until at most %llu are in "
				       "use; give the node more memory, or set the limit",
				       limits[i].name, derived, logged, derived / 2);
		else
			(void)snprintf(text, sizeof text, "%s goes from %llu to %llu, to fit this node's memory",
				       limits[i].name, logged, derived);
		line(ctx, stays, text);
	}

	if (wanted.group_idle == IDLE_KEY_WINDOW) {
		units_format(UNIT_MS, group_idle_ms(&wanted), window);
		(void)snprintf(text, sizeof text,
			       "a group without a callback is forgotten %s after its last member has ended; that follows "
			       "key_window, from 1h to 1d", window);
		line(ctx, false, text);
	}

	if (t->config.automatic.key_window_ms == 0)
		return;
	units_format(UNIT_MS, wanted.key_window_ms, window);
	const bool keeps_longer = wanted.key_window_ms > t->config.automatic.key_window_ms;
	(void)snprintf(text, sizeof text, "idempotency keys are remembered for %s, %s; set key_window to change that",
		       window, keeps_longer ? "as this store did before" : "the default with size = auto");
	line(ctx, false, text);
}

void apply_rules(struct tasks *t, const struct log_record *record)
{
	struct reader r = { .rest = record->body };
	struct rules rules;
	ENSURE(rec_read(&r, &rules));
	rules_set(t, &rules);
	t->rules_said = true;
	t->rules_proposed = false;
}

/* ---- checkpoint: the body of the record ---- */

bool tasks_has_rules(const struct tasks *t)
{
	return t->rules_said;
}

void tasks_rules_put(const struct tasks *t, struct buf *out)
{
	const struct rec_settings rec = rec_of(t->rules);
	buf_append(out, &rec, rec_size(rec.version));
}

enum err tasks_rules_get(struct tasks *t, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	struct rules rules;
	if (!rec_read(&r, &rules) || r.rest.len > 0) {
		(void)snprintf(text, 256, "the checkpoint's settings section is invalid");
		return ERR_DAMAGED;
	}
	rules_set(t, &rules);
	t->rules_said = true;
	return ERR_OK;
}
