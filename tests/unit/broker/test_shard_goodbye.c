/* tests/unit/broker/test_shard_goodbye.c: a goodbye counts, also where the end of its connection overtakes it inside the broker. */
#include "tests/unit/shard_world.h"

#include "broker/session/session.h"

static void a_goodbye_that_has_to_wait_ends_its_session(void **state)
{
	struct world *w = calloc(1, sizeof *w);
	struct client c;
	struct buf frames = { 0 };
	(void)state;
	assert_non_null(w);
	world_init(w);
	world_open(w);
	client_open(&c, w, 1);
	sim_peer_stall(c.peer, SIM_TO_NODE, true); /* so that all of it arrives in one turn */
	for (int i = 0; i < 40000; i++) /* more than one tenant gets of two turns */
		msg_encode(&frames, &(struct msg){ .kind = FRAME_PONG }, 0, NULL, 0);
	sim_peer_send(c.peer, buf_span(&frames));
	buf_free(&frames);
	client_send(&c, &(struct msg){ .kind = FRAME_GOODBYE }, 0, span_of(NULL, 0));
	sim_peer_shutdown(c.peer);
	world_run(w, 10 * SIM_MS);
	sim_peer_stall(c.peer, SIM_TO_NODE, false);
	world_run(w, 10 * SIM_MS);
	assert_true(w->shard->counters.tenant_waits_total > 0);
	assert_int_equal(w->shard->counters.conns, 0);
	assert_int_equal(w->shard->counters.sessions, 0);
	client_free(&c);
	world_close(w);
	free(w);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(a_goodbye_that_has_to_wait_ends_its_session) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
