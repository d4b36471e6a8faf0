/* broker/web/scrape.c: the contract stands in scrape.h. */
#include "scrape.h"

#include <inttypes.h>
#include <stdarg.h>

#include "broker/calls/call.h"
#include "broker/state/vnet.h"
#include "broker/tasks/steps/steps.h"
#include "broker/work/detached.h"
#include "broker/work/work.h"
#include "series.h"
#include "wire/base/predicate.h"

struct queue_row {
	uint64_t values[QUEUE_VALUES];
	size_t labels_at, labels_size;
};

struct requirement_row {
	uint64_t demand;
	size_t labels_at, labels_size;
};

struct scrape {
	struct scrape_of of;
	uint32_t epoch;
	uint32_t looked, listed, unlisted; /* queues; listed: also those that are not for this reader */
	bool printing;
	struct buf rows, requirement_rows, labels;
	const struct series *series;       /* is being printed, from `row` on */
	size_t row;
};

/* ---- text ---- */

void text_print(struct buf *out, const char *format, ...)
{
	char line[512];
	va_list args;
	va_start(args, format);
	int len = vsnprintf(line, sizeof line, format, args);
	va_end(args);
	ENSURE(len >= 0 && len < (int)sizeof line);
	buf_append(out, line, (size_t)len);
}

static void put(struct buf *out, const char *text) { buf_append(out, text, strlen(text)); }

/* Bytes that are not printable ASCII become %XX: one that is no UTF-8 would cost the whole scrape. */
void scrape_label(struct buf *out, const char *name, struct span value)
{
	put(out, name);
	put(out, "=\"");
	for (size_t i = 0; i < value.len; i++) {
		uint8_t byte = value.data[i];
		if (byte < ' ' || byte > '~' || byte == '%')
			text_print(out, "%%%02X", byte);
		else if (byte == '"' || byte == '\\')
			text_print(out, "\\%c", byte);
		else
			*buf_extend(out, 1) = byte;
	}
	put(out, "\"");
}

/* "} VALUE\n", without printf: most lines end here. */
static void put_value(struct buf *out, uint64_t value, bool thousandths)
{
	char room[32], *at = room + sizeof room;
	*--at = '\n';
	for (int place = thousandths && value > 0 ? -3 : 0; place <= 0 || value > 0; place++, value /= 10) {
		*--at = (char)('0' + value % 10);
		if (place == -1)
			*--at = '.';
	}
	*--at = ' ';
	*--at = '}';
	buf_append(out, at, (size_t)(room + sizeof room - at));
}

static void put_family(struct buf *out, const struct series *r)
{
	if (r->help)
		text_print(out, "# HELP %s %s\n# TYPE %s %s\n", r->name, r->help, r->name, series_type(r));
}

static void put_sample(struct buf *out, const struct series *r, const char *suffix, double value)
{
	if (r->label)
		text_print(out, "%s%s{%s} %.15g\n", r->name, suffix, r->label, value);
	else
		text_print(out, "%s%s %.15g\n", r->name, suffix, value);
}

static void put_histogram(struct buf *out, const struct series *r, const struct histogram *h, const struct histogram_scale *scale)
{
	uint64_t count = 0;
	for (size_t i = 0; i == 0 || scale->bounds[i - 1] != UINT64_MAX; i++) {
		char bound[32] = "+Inf";
		if (scale->bounds[i] != UINT64_MAX)
			(void)snprintf(bound, sizeof bound, "%g", (double)scale->bounds[i] / (double)scale->per_second);
		count += h->counts[i];
		text_print(out, "%s_bucket{%s%sle=\"%s\"} %" PRIu64 "\n", r->name, r->label ? r->label : "", r->label ? "," : "", bound, count);
	}
	put_sample(out, r, "_sum", (double)h->sum / (double)scale->per_second);
	put_sample(out, r, "_count", (double)count);
}

/* ---- the broker as a whole ---- */

/* The usual codes are there from the start, so that their first refusal shows as an increase. */
static void put_refusals(struct buf *out, const struct series *r, const struct shard *s)
{
	for (uint32_t code = ERR_OK + 1; code < ERR_CODES_MAX; code++)
		if (s->submits.refused[code] > 0 || code == ERR_QUEUE_FULL || code == ERR_DISK_FULL || code == ERR_RESOURCE_EXHAUSTED)
			text_print(out, "%s{code=\"%s\"} %" PRIu64 "\n", r->name, err_name(code), s->submits.refused[code]);
}

static void put_own(struct buf *out, const struct series *r, const struct scrape *x)
{
	const struct shard *s = x->of.shard;
	struct log_stats log;
	switch (r->source) {
	case SERIES_READY: put_sample(out, r, "", x->of.ready); break;
	case SERIES_STARTED: put_sample(out, r, "", (double)x->of.started_ms / 1000); break;
	case SERIES_BUILD: text_print(out, "%s{version=\"%s\"} 1\n", r->name, HILLOCK_VERSION); break;
	case SERIES_UNLISTED: put_sample(out, r, "", x->unlisted); break;
	case SERIES_REFUSED: put_refusals(out, r, s); break;
	case SERIES_CONFIRMS: put_histogram(out, r, &s->submits.confirm_times, &histogram_short_ns); break;
	case SERIES_WAITS: put_histogram(out, r, &tasks_times(s->tasks)->wait, &histogram_long_ms); break;
	case SERIES_RUNS: put_histogram(out, r, &tasks_times(s->tasks)->run[r->index], &histogram_long_ms); break;
	case SERIES_SYNCS:
		log_get_stats(s->log, &log);
		put_histogram(out, r, &log.sync_times, &histogram_short_ns);
		break;
	case SERIES_STAT:
	case SERIES_REQUIREMENT:
	case SERIES_QUEUE: break;
	}
}

/* It is seldom far behind the one before. */
static bool stat_find(const struct shard_stat *stats, uint32_t count, const char *name, uint32_t *at)
{
	for (uint32_t i = 0; i < count; i++, *at = *at + 1 == count ? 0 : *at + 1)
		if (strcmp(stats[*at].name, name) == 0)
			return true;
	return false;
}

static void put_broker(struct buf *out, struct scrape *x)
{
	struct shard *s = x->of.shard;
	struct shard_stat stats[SHARD_STATS_MAX];
	uint32_t count = s ? shard_stats(s, stats, SHARD_STATS_MAX) : 0, at = 0;
	enum series_needs has = !s ? NEEDS_NOTHING : s->leads ? NEEDS_LEAD : NEEDS_STORE;
	for (x->series = series_table; x->series->source != SERIES_QUEUE; x->series++) {
		const struct series *r = x->series;
		if (r->needs > has || (r->source == SERIES_STAT && !stat_find(stats, count, r->stat, &at)))
			continue;
		put_family(out, r);
		if (r->source == SERIES_STAT)
			put_sample(out, r, "", stats[at].value / (r->thousandths ? 1000 : 1));
		else
			put_own(out, r, x);
	}
}

/* ---- queues ---- */

bool scrape_sees(const struct shard *s, const struct who *who, struct span name)
{
	struct verdict verdict;
	bool own = access_has_vnet(s->state.access, who, vnet_of(name));
	access_decide(s->state.access, who, ACCESS_MONITOR, vnet_short(name), vnet_of(name), own, &verdict);
	return verdict.allowed;
}

/* A requirement belongs to a task, and a rule may hide tasks of other types than the queue's own from the reader. */
static bool sees_requirements(const struct scrape *x, struct shard *s, uint32_t id, struct span name)
{
	return tasks_mixed_from(s->tasks, id) == UINT64_MAX ||
	       (access_always(s->state.access, &x->of.who, vnet_of(name)) >> ACCESS_MONITOR & 1) != 0;
}

static void take_demand(struct scrape *x, struct shard *s, uint32_t id, struct span name, struct queue_row *queue)
{
	struct queue_demand demand;
	struct buf text = { NULL, 0, 0 };
	queue_demand_get(sees_requirements(x, s, id, name) ? x->of.demand_labels : NULL, s->tasks, id, s->clock.wall_ms, &demand);
	const struct call_counts calls = calls_of_type(s, name);
	demand.listed[0].demand += calls.waiting + calls.running;
	queue->values[VALUE_DEMAND] = demand.total + calls.waiting + calls.running;
	queue->values[VALUE_UNLISTED_DEMAND] = demand.unlisted;
	for (uint32_t i = 0; i < demand.count; i++) {
		struct requirement_row row = { .demand = demand.listed[i].demand, .labels_at = x->labels.len };
		text.len = 0;
		predicate_print(demand.listed[i].requirement, &text);
		scrape_label(&x->labels, "{vnet", vnet_of(name));
		scrape_label(&x->labels, ",queue", vnet_short(name));
		scrape_label(&x->labels, ",require", buf_span(&text));
		row.labels_size = x->labels.len - row.labels_at;
		buf_append(&x->requirement_rows, &row, sizeof row);
	}
	buf_free(&text);
}

static void take_queue(struct scrape *x, struct shard *s, uint32_t id, const struct queue_info *q)
{
	const struct queue_waits waits = tasks_queue_waits(s->tasks, id);
	struct queue_row row = { .labels_at = x->labels.len, .values = {
		[VALUE_READY] = q->ready, [VALUE_LEASED] = q->leased, [VALUE_SCHEDULED] = q->scheduled, [VALUE_DEAD] = q->dead,
		[VALUE_WORKERS] = workers_serving(s, id), [VALUE_PAUSED] = q->paused, [VALUE_CLOSED] = q->closed,
		[VALUE_AGE] = tasks_oldest_ready_ms(s->tasks, id, s->clock.wall_ms), [VALUE_SUBMITTED] = q->submitted_total,
		[VALUE_DONE] = q->done_total, [VALUE_FAILED] = q->failed_total + q->dead_total, [VALUE_EXPIRED] = q->expired_total,
		[VALUE_CANCELLED] = q->cancelled_total, [VALUE_DIED] = q->dead_total, [VALUE_STARTED] = waits.started, [VALUE_WAITED] = waits.wait_ms,
		[VALUE_RUNS_DONE] = waits.ended[RUN_DONE], [VALUE_RUNS_FAILED] = waits.ended[RUN_FAILED],
		[VALUE_RUNS_CANCELLED] = waits.ended[RUN_CANCELLED], [VALUE_RAN] = waits.run_ms,
		[VALUE_STEPS_DONE] = tasks_queue_steps_done(s->tasks, id), [VALUE_STEPS_FAILED] = tasks_queue_step_failures(s->tasks, id),
		[VALUE_FAILING_STEPS] = tasks_queue_failing_steps(s->tasks, id),
		[VALUE_UNREACHED_STEPS] = tasks_queue_unreached_steps(s->tasks, id).count, [VALUE_PAYLOAD_BYTES] = q->payload_bytes,
	} };
	flow_held_ms(s->tasks, id, s->clock.wall_ms, &row.values[VALUE_HELD]);
	scrape_label(&x->labels, "{vnet", vnet_of(q->name));
	scrape_label(&x->labels, ",queue", vnet_short(q->name));
	row.labels_size = x->labels.len - row.labels_at;
	take_demand(x, s, id, q->name, &row);
	buf_append(&x->rows, &row, sizeof row);
}

/* False: all were looked at before. */
static bool look_at_queues(struct scrape *x, struct shard *s)
{
	enum { LISTED_COST = 32 }; /* against one that is only counted, a rule or a lane */
	uint32_t cost = 0;
	for (; x->looked < tasks_queue_count(s->tasks) && cost < SCRAPE_PIECE_QUEUES * LISTED_COST; cost += 4) {
		struct queue_info q;
		tasks_queue_info(s->tasks, ++x->looked, &q);
		if (q.name.len == 0 || x->listed >= s->config.metrics_queues) {
			x->unlisted += q.name.len > 0;
			continue;
		}
		x->listed++;
		cost += LISTED_COST + access_counts(s->state.access).rules + tasks_slot_count(s->tasks, x->looked);
		if (scrape_sees(s, &x->of.who, q.name))
			take_queue(x, s, x->looked, &q);
	}
	return cost > 0;
}

/* Returns false if the piece is full before the last row. */
static bool put_requirements(struct buf *out, struct scrape *x)
{
	const struct requirement_row *rows = (const void *)x->requirement_rows.data;
	for (; x->row < x->requirement_rows.len / sizeof *rows; x->row++) {
		if (out->len >= SCRAPE_PIECE_BYTES)
			return false;
		if (x->row == 0)
			put_family(out, x->series);
		put(out, x->series->name);
		buf_append(out, x->labels.data + rows[x->row].labels_at, rows[x->row].labels_size);
		put_value(out, rows[x->row].demand, false);
	}
	return true;
}

static enum err put_queues(struct buf *out, struct scrape *x)
{
	const struct queue_row *rows = (const void *)x->rows.data;
	for (; x->rows.len > 0 && x->series->name; x->series++, x->row = 0) {
		const struct series *r = x->series;
		const struct span name = span_str(r->name), label = span_str(r->label);
		if (r->source == SERIES_REQUIREMENT && !put_requirements(out, x))
			return ERR_AGAIN;
		for (; r->source == SERIES_QUEUE && x->row < x->rows.len / sizeof *rows; x->row++) {
			if (out->len >= SCRAPE_PIECE_BYTES)
				return ERR_AGAIN;
			if (x->row == 0)
				put_family(out, r);
			buf_append(out, name.data, name.len);
			buf_append(out, x->labels.data + rows[x->row].labels_at, rows[x->row].labels_size);
			buf_append(out, ",", label.len > 0);
			buf_append(out, label.data, label.len);
			put_value(out, rows[x->row].values[r->index], r->thousandths);
		}
	}
	return ERR_OK;
}

struct scrape *scrape_new(const struct scrape_of *of)
{
	struct scrape *x = zalloc(sizeof *x);
	x->of = *of;
	x->epoch = of->shard ? of->shard->epoch : 0;
	return x;
}

enum err scrape_next(struct scrape *x, struct shard *s, struct buf *out)
{
	if (x->printing)
		return put_queues(out, x);
	if (x->of.shard && (s != x->of.shard || s->epoch != x->epoch))
		return ERR_UNAVAILABLE;
	x->printing = !(x->of.shard && s->leads && look_at_queues(x, s));
	if (x->printing)
		put_broker(out, x);
	return ERR_AGAIN;
}

void scrape_free(struct scrape *x)
{
	if (!x)
		return;
	buf_free(&x->rows);
	buf_free(&x->requirement_rows);
	buf_free(&x->labels);
	free(x);
}
