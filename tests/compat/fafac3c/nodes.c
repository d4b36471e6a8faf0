/* An operator's program for a cluster of three nodes, a, b and c, that are all up: nodes URL PREFIX. It changes the leader. */
#include "../446c58b/old.h"

struct seen { int up; char leader[64], follower[64]; };

static void on_node(const struct hlk_node_row *row, void *ctx)
{
	struct seen *seen = ctx;
	if (!same(row->state, "up") || same(row->role, "standby"))
		return;
	CHECK(strstr(row->url, "://") && strstr(row->address, "://") && strlen(row->release) > 0 && row->disk_free > 0);
	CHECK(row->clock_ms > -60000 && row->clock_ms < 60000 && (same(row->role, "leader") || same(row->role, "follower")));
	(void)snprintf(same(row->role, "leader") ? seen->leader : seen->follower, sizeof seen->leader, "%s", row->name);
	seen->up += row->lag == 0;
}

static bool whole(struct seen *seen)
{
	uint32_t may_lose = 0;
	*seen = (struct seen){ 0 };
	return hlk_cluster_show(client, &may_lose, on_node, seen) == HLK_OK && seen->up == 3 && may_lose == 1 && seen->leader[0];
}

int main(int argc, char **argv)
{
	struct seen before, after;
	char text[64];
	begin(argc, argv);
	UNTIL(whole(&before));
	CHECK(hlk_broker_open(client));
	CHECK(hlk_cluster_remove(client, before.leader) == HLK_WRONG_STATE);
	OK(hlk_cluster_add(client, "e", "tcp://127.0.0.1:2"));
	OK(hlk_cluster_remove(client, "e"));
	UNTIL(whole(&before));
	OK(hlk_cluster_transfer(client, before.follower, text, sizeof text));
	CHECK(same(text, before.follower));
	UNTIL(whole(&after) && !same(after.leader, before.leader));
	OK(hlk_submit_wait(client, IN(hlk_submit_options, .type = name("Job")), "p", 1, 20000, NULL, NULL));
	return end();
}
