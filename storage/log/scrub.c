/* storage/log/scrub.c: the background check of segments. See scrub.h.
 *
 * 1. One read is in flight at most, and the loop never waits for it.
 * 2. Only applied batches are checked: they never change.
 * 3. After a pass it rests nine times as long as the pass took, so on average it reads a tenth of its rate. A pass that had to
 *    leave something out (began_ms is then 0) is repeated after REST_MIN_MS. */
#include "scrub.h"

#include <errno.h>

#include "member.h"

enum { FIRST_PASS_MS = 2000, REST_MIN_MS = 10000, REST_FACTOR = 9, RETRY_MS = 50 };

void log_scrub(struct log *log, uint64_t rate)
{
	log->scrub.rate = rate;
	log->scrub.next_ms = log_now_ms(log) + FIRST_PASS_MS;
}

struct log_scrub_stats log_scrub_stats(const struct log *log)
{
	const struct log_scrubber *x = &log->scrub;
	struct log_scrub_stats stats = { x->bytes + x->scan.bytes_read, x->passes, x->read_errors + x->scan.read_errors, 0 };
	for (const struct segment *s = log->segments.at; s < log->segments.at + log->segments.count; s++)
		stats.damaged_segments += s->ending == END_NOT && (s->hurt || s->has_lost);
	return stats;
}

uint64_t scrub_next_ms(const struct log *log)
{
	const struct log_scrubber *x = &log->scrub;
	return x->rate == 0 ? UINT64_MAX : x->scanning ? scan_next_ms(&x->scan) : x->next_ms;
}

void scrub_close(struct log *log)
{
	struct log_scrubber *x = &log->scrub;
	if (!x->scanning)
		return;
	x->bytes += x->scan.bytes_read;
	x->read_errors += x->scan.read_errors;
	x->next_ms = x->scan.not_before_ms;
	x->scanning = false;
	scan_close(&x->scan);
}

/* A segment in which loss was accepted has known gaps. */
static bool is_due(const struct segment *s) { return s->ending == END_NOT && s->lost_words == 0 && !s->hurt; }

static void next_segment(struct log *log, uint64_t now_ms)
{
	struct log_scrubber *x = &log->scrub;
	const struct segment *s = log->segments.at, *end = s + log->segments.count;
	if (x->segment == 0) {
		x->began_ms = now_ms;
		x->last = log->segments.active;
	}
	for (; s < end && (s->number <= x->segment || !is_due(s)); s++)
		if (s->number > x->segment && s->ending == END_NOT && s->hurt)
			x->began_ms = 0; /* its repair may have begun before newer damage */
	if (s == end || s->number > x->last) {
		x->segment = 0;
		x->passes++;
		x->next_ms = now_ms + MAX_OF((uint64_t)REST_MIN_MS, x->began_ms ? REST_FACTOR * (now_ms - x->began_ms) : 0);
		return;
	}
	x->segment = s->number;
	x->scan = (struct log_scan){ .io = log->config.io, .store = log->store, .segment = s->number, .end = damage_applied_bytes(log, s),
				 .rate = x->rate, .retry_ms = RETRY_MS };
	int res = scan_open(&x->scan);
	x->scanning = res == 0;
	x->read_errors += res < 0;
	if (res < 0) {
		log_note(log, "scrub: cannot open segment %08x: %s", s->number, strerror(-res));
		x->began_ms = 0;
	}
	if (res == -ENOENT)
		(void)damage_suspect(log, segments_find(&log->segments, s->number));
}

static void found(struct log *log, struct segment *segment, const struct scan_gap *gap)
{
	uint64_t addr = log_addr(segment->number, gap->from);
	if (damage_is_lost(log, addr, addr + 1) || damage_suspect(log, segment))
		return;
	if (gap->unreadable) {
		log_note(log, "scrub: cannot read segment %08x at offset %llu; the next pass tries again", segment->number,
			 (unsigned long long)gap->from);
		log->scrub.began_ms = 0;
		return;
	}
	log_note(log, "scrub: segment %08x is damaged at offset %llu (%llu bytes); restore it from a backup, or tasks stored there become "
		 "dead letters", segment->number, (unsigned long long)gap->from, (unsigned long long)(gap->to - gap->from));
	damage_lost(log, segment->number, gap->from, gap->to);
}

void scrub_drive(struct log *log)
{
	struct log_scrubber *x = &log->scrub;
	uint64_t now_ms = log_now_ms(log);
	if (now_ms < scrub_next_ms(log))
		return;
	if (!x->scanning)
		next_segment(log, now_ms);
	while (x->scanning) {
		struct segment *segment = segments_find(&log->segments, x->segment); /* its file may have been reused meanwhile */
		enum scan_step step = segment && is_due(segment) ? scan_step(&x->scan, now_ms) : SCAN_END;
		if (step == SCAN_WAITS)
			return;
		if (step == SCAN_GAP)
			found(log, segment, &x->scan.gap);
		else
			scrub_close(log);
	}
}
