/* clientlib/mock/mock_flow.c: see mock_flow.h. */
#include "mock_impl.h"

#include "wire/base/rate.h"

enum { PAUSE_MAX_MS = 86400000 };

struct limits { int64_t concurrency, rate, period_ms, burst; };

static struct limits queue_limits(const struct queue_settings *s)
{
	return (struct limits){ s->concurrency, s->rate, s->rate_period_ms, s->rate_burst ? s->rate_burst : s->rate };
}

static struct limits key_limits(const struct queue_settings *s)
{
	return (struct limits){ s->key_concurrency, s->key_rate, s->key_rate_period_ms, s->key_rate_burst ? s->key_rate_burst : s->key_rate };
}

struct mock_gate *mock_gate_of(struct mock_queue *q, struct span flow_key)
{
	struct mock_gate **at = &q->gate.next;
	if (flow_key.len == 0)
		return NULL;
	while (*at && !span_eq(span_str((*at)->key), flow_key))
		at = &(*at)->next;
	if (!*at) {
		*at = calloc(1, sizeof **at);
		ENSURE(*at != NULL);
		(*at)->key = mock_text(flow_key);
	}
	return *at;
}

void mock_gates_free(struct mock_queue *q)
{
	for (struct mock_gate *gate = q->gate.next, *next; gate; gate = next) {
		next = gate->next;
		free(gate->key);
		free(gate);
	}
}

static double spent_now(const struct mock *m, const struct mock_gate *gate, struct limits l)
{
	double refilled = (double)(m->now_ms - gate->spent_ms) * (double)l.rate / (double)l.period_ms;
	return l.rate > 0 && gate->spent > refilled ? gate->spent - refilled : 0;
}

static bool passes(const struct mock_task *t, const struct mock_gate *gate)
{
	return gate == &t->queue->gate || gate == t->gate;
}

/* Index 0 is the task's own parent, and its adopters follow. */
static size_t parent_count(const struct mock_task *t)
{
	return 1 + t->adopters.len / sizeof(uint64_t);
}

static uint64_t parent_at(const struct mock_task *t, size_t index)
{
	uint64_t parent = t->parent;
	if (index > 0)
		memcpy(&parent, t->adopters.data + (index - 1) * sizeof parent, sizeof parent);
	return parent;
}

static bool awaits_child(const struct mock *m, const struct mock_task *parent)
{
	for (uint64_t i = 0; mock_leased(parent->state) && i < m->task_count; i++) {
		const struct mock_task *t = m->tasks[i];
		bool child = false;
		for (size_t k = 0; k < parent_count(t); k++)
			child = child || parent_at(t, k) == parent->id;
		if (child && !mock_final(t->state) && (t->want_result || t->awaited))
			return true;
	}
	return false;
}

/* The places of parents that wait for a child. Only the children of such parents may use them. */
static int64_t lent_places(const struct mock *m, const struct mock_task *t, const struct mock_gate *gate)
{
	int64_t places = 0;
	bool borrows = false;
	for (size_t k = 0; k < parent_count(t); k++)
		borrows = borrows || (parent_at(t, k) && awaits_child(m, m->tasks[parent_at(t, k) - 1]));
	for (uint64_t i = 0; borrows && i < m->task_count; i++)
		places += passes(m->tasks[i], gate) && awaits_child(m, m->tasks[i]);
	return places;
}

/* A task that costs more than the burst starts when nothing is spent. */
static bool gate_allows(const struct mock *m, const struct mock_task *t, const struct mock_gate *gate, struct limits l)
{
	const double rounding = 1e-9;
	if (gate->paused_until_ms > m->now_ms)
		return false;
	if (l.concurrency > 0 && gate->running >= l.concurrency && gate->running - lent_places(m, t, gate) >= l.concurrency)
		return false;
	return l.rate == 0 || t->cost == 0 || spent_now(m, gate, l) + (double)MIN_OF((int64_t)t->cost, l.burst) <= (double)l.burst + rounding;
}

bool mock_flow_allows(const struct mock *m, const struct mock_task *t)
{
	const struct mock_queue *q = t->queue;
	return gate_allows(m, t, &q->gate, queue_limits(&q->settings)) && (!t->gate || gate_allows(m, t, t->gate, key_limits(&q->settings)));
}

static void spend(const struct mock *m, struct mock_gate *gate, struct limits l, uint32_t cost)
{
	gate->spent = l.rate > 0 ? spent_now(m, gate, l) + cost : 0;
	gate->spent_ms = m->now_ms;
}

void mock_flow_delivered(const struct mock *m, struct mock_task *t)
{
	spend(m, &t->queue->gate, queue_limits(&t->queue->settings), t->cost);
	if (t->gate)
		spend(m, t->gate, key_limits(&t->queue->settings), t->cost);
}

void mock_flow_pause(const struct mock *m, struct mock_task *t, uint64_t pause_ms)
{
	struct mock_gate *gate = t->gate ? t->gate : &t->queue->gate;
	uint64_t until_ms = m->now_ms + MIN_OF(pause_ms, (uint64_t)PAUSE_MAX_MS);
	gate->paused_until_ms = MAX_OF(gate->paused_until_ms, until_ms);
}

void mock_flow_resume(struct mock_queue *q)
{
	for (struct mock_gate *gate = &q->gate; gate; gate = gate->next)
		gate->paused_until_ms = 0;
}

/* The mock implements the rows up to dedup_window_ms. Any later row is refused unless it has its default. */
static const char *unsupported_setting(const struct queue_settings *s)
{
#define ROW(name, initial, ...) { #name, s->name, initial },
	const struct { const char *name; int64_t value, initial; } rows[] = { QUEUE_SETTINGS(ROW) };
#undef ROW
	for (size_t i = offsetof(struct queue_settings, dedup_window_ms) / sizeof(int64_t) + 1; i < COUNT_OF(rows); i++)
		if (rows[i].value != rows[i].initial)
			return rows[i].name;
	return s->fair == FAIR_KEY ? "fair = key" : NULL;
}

enum err mock_settings_change(struct queue_settings *settings, const struct queue_settings *change, char text[256])
{
	const struct queue_settings changed = queue_settings_over(*settings, rates_completed(*change));
	const char *unsupported = unsupported_setting(&changed);
	if (unsupported) {
		(void)snprintf(text, 256, "the mock does not support the queue setting %s", unsupported);
		return ERR_UNSUPPORTED;
	}
	if (!rates_ok(&changed, text))
		return ERR_INVALID_INPUT;
	*settings = changed;
	return ERR_OK;
}
