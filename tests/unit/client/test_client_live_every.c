/* tests/unit/client/test_client_live_every.c: every function of the headers, with empty, usual and far too large arguments: plainly, from a
 * handler, after a cut, and from the last callback of a close. Against a real broker and mock://. every_call.py writes the calls.
 *
 * It must hold: the answer is a code of the header, the client works on, and the sanitizers find nothing. EVERY_ROUNDS=N draws more. */
#include "live_world.h"

#include "clientlib/hillock_bridge.h"

enum place { PLAINLY, IN_A_HANDLER, AFTER_A_CUT, IN_THE_CLOSE, PLACES };
enum { LARGE = (1 << 20) + 8 };
struct function { const char *name; int (*call)(void); const char *arguments; };

static struct {
	const struct function *function;
	const char *url;
	struct hlk *c, *other, *opened;
	struct hlk_task *task;
	struct hlk_call *call;
	struct hlk_head *head;
	struct hlk_topic *topic;
	struct hlk_bridge *bridge, *bridged;
	enum place place;
	uint64_t dice;
	uint32_t tried;
} x;
static uint64_t zeros[LARGE / 8], room[LARGE];
static char long_text[LARGE + 1];

static uint32_t draw(uint32_t below)
{
	x.dice = x.dice * 6364136223846793005u + 1442695040888963407u;
	return (uint32_t)(x.dice >> 33) % below;
}

static bool seldom(void) { return draw(6) == 0; }
static size_t some_size(void) { return (const size_t[]){ 0, 1, 1, 1, 255, 256, 4097, LARGE }[draw(8)]; }
static const char *some_text(void) { return long_text + LARGE - some_size(); }
static uint64_t some_number(void) { return (const uint64_t[]){ 0, 1, 1, 2, 65537, INT32_MAX, INT64_MAX, UINT64_MAX }[draw(8)]; }

#include "every_call.inc"

static void try_at(enum place place)
{
	if (place != x.place || x.tried++ > 0)
		return;
	room[0] = 0;
	hlk_set_timeout(x.c, 200);
	hlk_stop(x.c); /* a worker returns at once */
	int code = x.function->call();
	if (strcmp(hlk_error_name(code), hlk_error_name(9999)) == 0)
		fail_msg("%s answers %d", x.function->name, code);
	hlk_set_timeout(x.c, PATIENCE_MS);
}

static void got_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c, (void)ctx;
	x.task = task;
}

static void got_call(struct hlk *c, struct hlk_call *call, void *ctx)
{
	(void)c, (void)ctx;
	x.call = call;
	try_at(IN_A_HANDLER);
}

static void got_answer(struct hlk *c, const struct hlk_answer *answer, void *ctx)
{
	(void)c, (void)ctx;
	if (answer->code == HLK_CLOSED)
		try_at(IN_THE_CLOSE);
}

static void one_round(const char *url, const struct function *function, enum place place, uint64_t seed)
{
	char type[32];
	bool bridge = strstr(function->name, "bridge") != NULL;
	if ((bridge || strstr(function->arguments, "x.topic")) && place == IN_THE_CLOSE)
		return; /* these end before their clients */
	x = (__typeof__(x)){ .function = function, .url = url, .c = live_client(url), .place = place, .dice = seed };
	(void)snprintf(type, sizeof type, "own%llu", (unsigned long long)seed);
	x.head = hlk_head_new(&(struct hlk_submit_options){ .type = "t" }, NULL);
	x.topic = hlk_topic_new(x.c, &(struct hlk_topic_options){ .type = "t" }, NULL);
	x.other = bridge ? live_client("mock://") : NULL;
	const struct hlk_bridge_options over = { .from = x.c, .to = x.other, .events = (const char *[]){ "t" }, .event_count = 1 };
	if (bridge)
		OK(hlk_bridge_open(&over, &x.bridge, NULL));
	OK(hlk_serve(x.c, &((struct hlk_serve_options){ .type = type, .task = got_task, .call = got_call }), NULL));
	if (strstr(function->arguments, "x.task") && live_submit(x.c, type))
		UNTIL(x.c, x.task);
	OK(hlk_call(x.c, &((struct hlk_call_options){ .service = type, .stream = true, .wait = true }), "", 0, got_answer, NULL, NULL));
	UNTIL(x.c, x.call);
	try_at(PLAINLY);
	if (place == AFTER_A_CUT)
		net_fail(x.c, HLK_NETWORK, "cut");
	try_at(AFTER_A_CUT);
	if (hlk_directory_list(x.c, "-", NULL, live_no_row, NULL) != HLK_OK)
		fail_msg("after %s at place %d: %s", function->name, (int)place, hlk_last_error(x.c)->text);
	hlk_bridge_close(x.bridged);
	hlk_bridge_close(x.bridge);
	hlk_topic_free(x.topic);
	hlk_close(x.c, 0);
	assert_true(x.tried > 0);
	hlk_close(x.other, 0);
	hlk_close(x.opened, 0);
	hlk_head_free(x.head);
}

static void every_function_bears_every_place_and_its_limits(void **state)
{
	const char *asked = getenv("EVERY_ROUNDS");
	uint64_t rounds = asked ? strtoull(asked, NULL, 10) : 2;
	assert_true(COUNT_OF(functions) > 200);
	for (uint64_t i = 0; i < rounds * PLACES * COUNT_OF(functions); i++)
		one_round(*state, &functions[i / PLACES % COUNT_OF(functions)], (enum place)(i % PLACES), i);
}

int main(void)
{
	static char mock[] = "mock://";
	static struct live real;
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_prestate(every_function_bears_every_place_and_its_limits, mock),
		cmocka_unit_test_prestate(every_function_bears_every_place_and_its_limits, real.url),
	};
	memset(long_text, 't', LARGE);
	live_start(&real, "");
	ENSURE(chdir(real.dir) == 0); /* texts are paths, too */
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&real);
	return failed;
}
