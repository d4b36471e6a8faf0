/* tests/simbroker/scene.c: see scene.h. */
#include "scene.h"

#include "broker/session/session.h"
#include "broker/tasks/check/hot_check.h"

#include <stdarg.h>

const char *mark_text(enum mark mark)
{
#define MARK_TEXT(name, text) [MARK_##name] = text,
	static const char *const texts[MARK_COUNT] = { MARKS(MARK_TEXT) };
	return texts[mark];
}

void scene_violate(struct scene *sc, const char *fmt, ...)
{
	if (sc->violation[0])
		return;
	va_list args;
	va_start(args, fmt);
	(void)vsnprintf(sc->violation, sizeof sc->violation, fmt, args);
	va_end(args);
}

static uint64_t charge(struct scene *sc, int node, uint64_t looks, bool served)
{
	enum { LOOK_NS = 30, PAID_FROM_NS = 200000 }; /* smaller amounts add up, so that most turns need no event */
	uint64_t done = looks >= sc->looks[node] ? looks - sc->looks[node] : looks; /* else it is another shard */
	uint64_t ns = sc->owed_ns[node] + done * LOOK_NS * (served ? 1 : MAX_OF(sc->takeover_scale, 1u));
	sc->looks[node] = looks;
	sc->owed_ns[node] = ns < PAID_FROM_NS ? ns : 0;
	return ns - sc->owed_ns[node];
}

/* A few objects in each turn, round and round: all of them would take most of the simulator's time. */
static void check_objects(struct scene *sc, int node, struct shard *shard)
{
	enum { OBJECTS_PER_TURN = 48 };
	char text[256];
	if (!tasks_check_objects(shard_tasks(shard), &sc->checked[node], OBJECTS_PER_TURN, text))
		scene_violate(sc, "H1: %s", text);
}

uint64_t scene_turned(struct scene *sc, int node, struct shard *shard, bool served)
{
	struct log_stats stats = { .segments_reused = 0 };
	if (shard) {
		log_get_stats(shard_log(shard), &stats);
		check_objects(sc, node, shard);
	}
	sc->marks[MARK_FILE_REUSED] += stats.segments_reused > sc->reused[node];
	sc->reused[node] = stats.segments_reused;
	return charge(sc, node, shard ? shard->counters.looks_total : 0, served);
}
