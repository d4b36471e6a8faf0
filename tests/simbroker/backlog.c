/* tests/simbroker/backlog.c: a producer that leaves a large backlog of delayed, expiring and plain tasks, which no worker serves.
 *
 * Millions of tasks would make a seed too slow. So each of these stands for SCALE: a node that does not serve yet is charged as much for
 * its work. Then a pass over the backlog in one turn takes longer than an election timeout, and no leader that does one lasts (C9). */
#include "link.h"

enum { FRAME = 1000, FRAMES = 32, SCALE = 300, DAY_MS = 24 * 3600000 };

struct backlog {
	struct link link;
	uint64_t producer, frames, stored; /* frames that were answered, and those that were accepted */
};

/* It goes on after healing until all is stored. */
static void submit(void *ctx)
{
	static const uint32_t sizes[FRAME];
	struct backlog *b = ctx;
	const uint64_t seq = 1 + b->frames * FRAME;
	struct buf head = { NULL, 0, 0 };
	struct msg m = { .kind = FRAME_SUBMIT };
	if (b->stored == FRAMES || !b->link.welcome)
		return;
	task_head_encode(&head, &(struct task_head){ .type = span_str("sim.v1.Backlog"), .delay_ms = b->stored == 0 ? DAY_MS : 0,
						     .expires_ms = b->stored == 1 ? DAY_MS : 0 });
	m.submit = (struct msg_submit){ .producer = b->producer, .first_seq = seq, .resolved_below = seq, .head = buf_span(&head),
					.sizes = { sizes, FRAME } };
	link_send(&b->link, &m, NULL, 0);
	buf_free(&head);
}

static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct backlog *b = owner;
	(void)f;
	if (m->kind != FRAME_CONFIRMS || m->confirms.runs[0].first_seq != 1 + b->frames * FRAME)
		return;
	bool stored = m->confirms.runs[0].code == ERR_OK;
	b->frames++;
	if (stored && ++b->stored == FRAMES)
		scene_mark(b->link.scene, MARK_BACKLOG);
	sim_after(b->link.scene->world, stored ? 0 : 50 * SIM_MS, submit, b);
}

static void up(void *owner, bool resumed)
{
	(void)resumed;
	submit(owner);
}

static void down(void *owner)
{
	(void)owner;
}

static void *backlog_open(struct scene *scene)
{
	struct backlog *b = calloc(1, sizeof *b);
	ENSURE(b);
	*b = (struct backlog){ .link = { .up = up, .down = down, .frame = frame }, .producer = sim_rand(scene->world) | 1 };
	scene->takeover_scale = SCALE;
	link_open(&b->link, scene, "backlog", b);
	return b;
}

static bool backlog_idle(void *state)
{
	return ((const struct backlog *)state)->stored == FRAMES;
}

static const char *backlog_waits(void *state)
{
	(void)state;
	return "for confirms";
}

const struct workload workload_backlog = { "backlog", backlog_open, backlog_idle, backlog_waits };
