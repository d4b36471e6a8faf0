/* Where a node listens when its own name resolves to loopback: broker/daemon/own_name.c, with a table in place of name lookup. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "broker/daemon/own_name.h"

static unsigned kinds(const char *host)
{
	static const struct { const char *start; unsigned kinds; } table[] = {
		{ "debian", ADDRESS_LOOPBACK | ADDRESS_INSTALLER }, { "127.0.1.1", ADDRESS_LOOPBACK | ADDRESS_INSTALLER },
		{ "both", ADDRESS_LOOPBACK | ADDRESS_EXTERNAL }, { "lo", ADDRESS_LOOPBACK }, { "127.", ADDRESS_LOOPBACK }, { "::1", ADDRESS_LOOPBACK },
		{ "far", ADDRESS_EXTERNAL }, { "192.", ADDRESS_EXTERNAL }, { "2001:", ADDRESS_EXTERNAL },
	};
	for (size_t i = 0; i < COUNT_OF(table); i++)
		if (strncmp(host, table[i].start, strlen(table[i].start)) == 0)
			return table[i].kinds;
	return 0;
}

/* The hosts of this node and of up to two others; NULL for fewer. */
static enum own_name_choice choose(const char *url, const char *own, const char *second, const char *third)
{
	const char *hosts[] = { own, second, third };
	char node[] = "a", members[3][80];
	struct config c = { .node = node };
	for (; c.cluster_count < COUNT_OF(hosts) && hosts[c.cluster_count]; c.cluster_count++) {
		uint32_t i = c.cluster_count;
		(void)snprintf(members[i], sizeof members[i], "%c=tls://%s:4335", "abc"[i], hosts[i]);
		c.cluster[i] = members[i];
	}
	return own_name_choose(&c, url, kinds);
}

static void test_a_node_with_peers_on_other_machines_listens_on_all_addresses(void **state)
{
	(void)state;
	assert_int_equal(choose("tls://debian:4335", "debian", "far1", "far2"), OWN_NAME_EVERYWHERE);
	assert_int_equal(choose("tls://lo:4335", "lo", "unknown", "192.0.2.3"), OWN_NAME_EVERYWHERE);
	assert_int_equal(choose("tls://both:4335", "both", "lo", "[2001:db8::3]"), OWN_NAME_EVERYWHERE);
	assert_int_equal(choose("https://debian:4337", "192.0.2.1", "far1", "far2"), OWN_NAME_EVERYWHERE);
}

static void test_a_cluster_on_loopback_stays_there(void **state)
{
	(void)state;
	assert_int_equal(choose("tls://debian:4335", "debian", "debian2", "debian3"), OWN_NAME_AS_GIVEN);
	assert_int_equal(choose("tls://debian:4335", "debian", "127.0.0.2", "unknown"), OWN_NAME_AS_GIVEN);
	assert_int_equal(choose("tls://lo1:4335", "lo1", "lo2", "[::1]"), OWN_NAME_AS_GIVEN);
	assert_int_equal(choose("tls://debian:4334", "127.0.0.1", NULL, NULL), OWN_NAME_AS_GIVEN);
}

static void test_an_address_that_the_operator_chose_is_kept(void **state)
{
	(void)state;
	assert_int_equal(choose("tls://127.0.1.1:4335", "127.0.1.1", "far1", "far2"), OWN_NAME_AS_GIVEN);
	assert_int_equal(choose("tls://localhost:4335", "localhost", "far1", "far2"), OWN_NAME_AS_GIVEN);
	assert_int_equal(choose("tcp://[::1]:4333", "debian", "far1", "far2"), OWN_NAME_AS_GIVEN);
	assert_int_equal(choose("tcp://lo-alias:4333", "debian", "far1", "far2"), OWN_NAME_AS_GIVEN);
	assert_int_equal(choose("tls://far0:4335", "far0", "far1", "far2"), OWN_NAME_AS_GIVEN);
}

static void test_without_known_peers_only_the_line_of_the_installer_widens(void **state)
{
	(void)state;
	assert_int_equal(choose("tls://debian:4335", "debian", "unknown1", "unknown2"), OWN_NAME_EVERYWHERE);
	assert_int_equal(choose("tls://debian:4335", "debian", NULL, NULL), OWN_NAME_EVERYWHERE);
	assert_int_equal(choose("tls://lo:4335", "lo", "unknown1", "unknown2"), OWN_NAME_WARN);
	assert_int_equal(choose("tls://debian:4334", NULL, NULL, NULL), OWN_NAME_WARN);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_node_with_peers_on_other_machines_listens_on_all_addresses),
		cmocka_unit_test(test_a_cluster_on_loopback_stays_there),
		cmocka_unit_test(test_an_address_that_the_operator_chose_is_kept),
		cmocka_unit_test(test_without_known_peers_only_the_line_of_the_installer_widens),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
