/* wire/base/container.c on trees of files as different kernels and runtimes show them, and the defaults that config_fit.c derives. */
#include "broker/session/defaults.h"
#include "broker/settings/config.h"
#include "broker/settings/config_parts.h"

#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <unistd.h>
#include <cmocka.h>

#define V2_AT(top) "30 25 0:26 " top " /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
#define V1_AT(top) "31 25 0:27 " top " /sys/fs/cgroup/cpuset rw - cgroup cgroup rw,cpuset\n" \
		   "32 25 0:28 " top " /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n" \
		   "33 25 0:29 " top " /sys/fs/cgroup/memory rw master:9 shared:2 - cgroup cgroup rw,memory\n"
#define V1_NONE "9223372036854771712\n"
#define TOP "sys/fs/cgroup/"

struct tree {
	const char *name, *cgroup, *mounts;
	const char *files[12]; /* path, content, ... */
	uint64_t memory, kill, cpu;
	bool unknown;
};

static const struct tree trees[] = {
	{ "v2 in a namespace", "0::/\n", V2_AT("/"), { TOP "memory.max", "1000\n", TOP "memory.high", "max\n", TOP "cpu.max", "25000 100000\n" },
	  1000, 1000, 250, false },
	{ "v2 without limits", "0::/a\n", V2_AT("/"), { TOP "a/memory.max", "max\n", TOP "a/cpu.max", "max 100000\n" }, 0, 0, 0, false },
	{ "v2, limits of ancestors", "0::/a/b:c/d\n", V2_AT("/"),
	  { TOP "a/b:c/d/memory.max", "3000\n", TOP "a/b:c/memory.max", "max\n", TOP "a/memory.max", "2000\n", TOP "a/b:c/memory.high", "1500\n",
	    TOP "a/cpu.max", "200000 100000\n", TOP "other/memory.max", "1\n" }, 1500, 2000, 2000, false },
	{ "v2, only memory.high", "0::/a\n", V2_AT("/"), { TOP "a/memory.high", "700\n" }, 700, 0, 0, false },
	{ "v2, a subtree is mounted", "0::/pod/c/sub\n", V2_AT("/pod/c"), { TOP "memory.max", "900\n", TOP "sub/memory.max", "800\n" },
	  800, 800, 0, false },
	{ "v2, another subtree is mounted", "0::/pod/cc\n", V2_AT("/pod/c"), { TOP "memory.max", "900\n" }, 0, 0, 0, true },
	{ "v2, outside of its namespace", "0::/../b\n", V2_AT("/"), { TOP "memory.max", "900\n" }, 0, 0, 0, true },
	{ "v1 as Docker mounts it", "5:cpuset:/docker/x\n4:memory:/docker/x\n3:cpu,cpuacct:/docker/x\n", V1_AT("/docker/x"),
	  { TOP "memory/memory.limit_in_bytes", "4096\n", TOP "cpu,cpuacct/cpu.cfs_quota_us", "50000\n", TOP "cpu,cpuacct/cpu.cfs_period_us",
	    "100000\n" }, 4096, 4096, 500, false },
	{ "v1 without limits", "4:memory:/a\n3:cpu,cpuacct:/\n", V1_AT("/"),
	  { TOP "memory/a/memory.limit_in_bytes", V1_NONE, TOP "memory/a/memory.stat", "rss 5\nhierarchical_memory_limit " V1_NONE,
	    TOP "cpu,cpuacct/cpu.cfs_quota_us", "-1\n", TOP "cpu,cpuacct/cpu.cfs_period_us", "100000\n" }, 0, 0, 0, false },
	{ "v1, the limit of an ancestor that is not visible", "4:memory:/\n", V1_AT("/"),
	  { TOP "memory/memory.limit_in_bytes", V1_NONE, TOP "memory/memory.stat", "rss 5\nhierarchical_memory_limit 8192\n" },
	  8192, 8192, 0, false },
	{ "hybrid", "0::/u\n4:memory:/a/b\n", V1_AT("/") "40 25 0:30 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n",
	  { TOP "memory/a/memory.limit_in_bytes", "5000\n", TOP "unified/u/memory.max", "1\n", TOP "unified/u/cpu.max", "1000 10000\n" },
	  5000, 5000, 100, false },
	{ "a space in a path", "0::/my pod/a\n", "30 25 0:26 /my\\040pod /c\\040g rw - cgroup2 none rw\n", { "c g/a/memory.max", "600" },
	  600, 600, 0, false },
	{ "not mounted", "0::/\n", "1 0 8:1 / / rw - ext4 /dev/sda rw\n", { NULL }, 0, 0, 0, true },
	{ "nonsense", "\n::\nx\n4:memory\n", "\n1 2\n1 2 3 4 5 - \n1 2 3 / /x rw - cgroup2\n", { NULL }, 0, 0, 0, true },
};

static void put(const char *root, const char *name, const char *content)
{
	char path[512];
	(void)snprintf(path, sizeof path, "%s/%s", root, name);
	for (char *slash = path + strlen(root); (slash = strchr(slash + 1, '/')) != NULL; *slash = '/') {
		*slash = '\0';
		(void)mkdir(path, 0700);
	}
	FILE *file = fopen(path, "we");
	assert_non_null(file);
	assert_true(fputs(content, file) >= 0 && fclose(file) == 0);
}

static int remove_one(const char *path, const struct stat *st, int kind, struct FTW *walk)
{
	(void)st;
	(void)kind;
	(void)walk;
	return remove(path);
}

static void plant(const struct tree *tree, char *root, struct container *out)
{
	assert_non_null(mkdtemp(root));
	put(root, "proc/self/cgroup", tree->cgroup);
	put(root, "proc/self/mountinfo", tree->mounts);
	for (size_t i = 0; i < COUNT_OF(tree->files) && tree->files[i]; i += 2)
		put(root, tree->files[i], tree->files[i + 1]);
	container_read(root, out);
}

static void the_smallest_limit_is_found_in_each_layout(void **state)
{
	(void)state;
	for (const struct tree *t = trees; t < trees + COUNT_OF(trees); t++) {
		char root[] = "/tmp/hillock_cgroup_XXXXXX";
		struct container got;
		plant(t, root, &got);
		assert_int_equal(nftw(root, remove_one, 8, FTW_DEPTH | FTW_PHYS), 0);
		if (got.memory_bytes != t->memory || got.memory_kill_bytes != t->kill || got.cpu_permille != t->cpu || got.memory_unknown != t->unknown)
			fail_msg("%s: memory %zu, kill %zu, cpu %zu, unknown %d", t->name, (size_t)got.memory_bytes, (size_t)got.memory_kill_bytes,
				 (size_t)got.cpu_permille, got.memory_unknown);
	}
}

static void the_meter_counts_anonymous_pages_and_sockets(void **state)
{
	char root[] = "/tmp/hillock_cgroup_XXXXXX";
	struct container container;
	(void)state;
	plant(&trees[0], root, &container);
	put(root, "proc/self/statm", "9000 500 200 1 0 700 0\n");
	put(root, TOP "memory.stat", "anon 1\nfile 2\nsock 12345\nshmem 3\n");
	struct container_meter meter = container_meter_open(root, &container);
	assert_int_equal(container_meter_read(&meter, true), 300 * sysconf(_SC_PAGESIZE) + 12345);
	assert_int_equal(close(meter.statm) | close(meter.memory_stat) | nftw(root, remove_one, 8, FTW_DEPTH | FTW_PHYS), 0);
}

/* ---- derived defaults ---- */

/* Returns the warnings. */
static const char *fit(struct config *c, uint64_t limit, uint64_t volume, const char *settings)
{
	char text[CONFIG_TEXT] = "";
	config_init(c);
	c->container = (struct container){ .memory_bytes = limit, .memory_kill_bytes = limit };
	c->volume_bytes = volume;
	c->machine_bytes = 32 * GIB + 4096;
	c->files_max = 1 << 20;
	if (config_read(c, "h.conf", span_str(settings), text) != ERR_OK || config_check(c, text) != ERR_OK)
		fail_msg("limit %zu, volume %zu, %s: %s", (size_t)limit, (size_t)volume, strlen(settings) < 200 ? settings : "printed", text);
	config_settle(c);
	buf_append(&c->warnings, "", 1);
	return (const char *)c->warnings.data;
}

static void without_a_limit_nothing_is_derived(void **state)
{
	struct config c;
	(void)state;
	assert_string_equal(fit(&c, 0, 3 * GIB, ""), "");
	assert_memory_equal(c.fitted, (uint8_t[CONFIG_KEYS_MAX]){ FIT_NONE }, sizeof c.fitted);
	config_free(&c);
}

static void the_wait_for_workers_outlasts_their_patience_with_a_frozen_leader(void **state)
{
	static const struct { const char *settings; uint64_t claim_wait_ms; } cases[] = {
		{ "", 6000 },
		{ "cluster_election = 2s\n", 15000 },
		{ "cluster_election = 20s\n", 18000 },
		{ "cluster_election = 2s\nclaim_wait = 1s\n", 1000 },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct config c;
		char settings[200];
		(void)snprintf(settings, sizeof settings, "node = a\ncluster = \"a=tcp://127.0.0.1:1\"\ncluster_key = /key\n%s", cases[i].settings);
		const bool warns = strstr(fit(&c, 0, 3 * GIB, settings), "claim_wait ends before") != NULL;
		assert_int_equal(warns, cases[i].claim_wait_ms == 1000);
		assert_int_equal(shard_config_of(&c).tasks.claim_wait_ms, cases[i].claim_wait_ms);
		config_free(&c);
	}
}

static void a_small_cap_alone_starts_and_changes_no_count(void **state)
{
	struct config c;
	(void)state;
	assert_string_equal(fit(&c, 0, 0, "memory_cap = 64MiB\n"), "");
	assert_true(config_memory_base(&c) + c.cache_bytes < 32 * MIB);
	assert_true(c.payload_max_bytes == MIB && c.retained_max == 1000000 && c.keys_max == 1000000);
	config_free(&c);
}

static void what_is_derived_is_valid_and_can_be_read_back(void **state)
{
	static const char *const settings[] = { "", "segment_size = 256KiB\n", "batch_size = 16MiB\n", "recv_buffer_size = 1MiB\n",
						"conn_out_soft = 40MiB\n", "conns_max = 100000\n", "sessions_max = 10\n", "recv_buffers = 32768\n",
						"size = auto\nmemory_cap = 1024GiB\n", "size = auto\nmemory_cap = 1024GiB\nsessions_max = 20000\n" };
	(void)state;
	for (uint64_t limit = 3 * MIB; limit < 8192 * GIB; limit = limit * 4 + 4096) {
		for (size_t i = 0; i < COUNT_OF(settings); i++) {
			struct config c, again;
			char *printed;
			size_t len;
			(void)fit(&c, limit, limit * 5, settings[i]);
			assert_true(c.memory_cap_bytes >= MIN_OF(limit / 2 - MIB, 1024 * GIB));
			FILE *out = open_memstream(&printed, &len);
			config_print(&c, out);
			assert_int_equal(fclose(out), 0);
			(void)fit(&again, 0, 0, printed);
			assert_int_equal(again.memory_cap_bytes, c.memory_cap_bytes);
			free(printed);
			config_free(&c);
			config_free(&again);
		}
	}
}

static void a_container_and_a_volume_size_the_defaults(void **state)
{
	struct config c;
	char line[CONFIG_TEXT];
	(void)state;
	assert_string_equal(fit(&c, 128 * MIB, 974 * MIB, ""), "");
	assert_true(config_fit_summary(&c, FIT_VOLUME, line));
	assert_string_equal(line, "derived from the data volume of 974MiB: segment_size=16MiB");
	assert_true(config_fit_summary(&c, FIT_MEMORY, line) && strstr(line, " memory_cap=64MiB ") && strstr(line, " recv_buffers=128"));
	assert_true(c.retained_max == 65536 && c.payload_max_bytes == MIB && shard_config_of(&c).open_memory_max == 120 * MIB);
	assert_false(config_fit_summary(&c, FIT_CPU, line));
	c.container.cpu_permille = 500;
	assert_int_equal(config_check(&c, line), ERR_OK);
	assert_int_equal(c.spin_us, 0);
	config_free(&c);
}

static void what_is_set_is_kept_with_a_warning_if_it_cannot_fit(void **state)
{
	struct config c;
	(void)state;
	assert_non_null(strstr(fit(&c, 128 * MIB, 0, "memory_cap = 1GiB\n"), "1GiB does not fit the container's memory limit of 128MiB"));
	assert_true(c.memory_cap_bytes == GIB && shard_config_of(&c).open_memory_max == 0);
	config_free(&c);
	assert_non_null(strstr(fit(&c, 128 * MIB, 0, "memory_cap = 0\n"), "memory_cap = 0 turns the cap off"));
	assert_int_equal(c.memory_cap_bytes, 0);
	config_free(&c);
	assert_non_null(strstr(fit(&c, 128 * MIB, GIB, "buffers_max = 1GiB\nsegment_size = 64MiB\n"), "buffers_max = 1GiB does not fit"));
	assert_true(c.buffers_max_bytes == GIB && c.segment_bytes == 64 * MIB);
	config_free(&c);
}

static void an_automatic_size_follows_the_machine(void **state)
{
	struct config c;
	char line[CONFIG_TEXT];
	(void)state;
	assert_string_equal(fit(&c, 0, 1024 * GIB, "size = auto\n"), "");
	assert_true(config_fit_summary(&c, FIT_MACHINE, line));
	assert_string_equal(line, "derived from the machine's memory of 32GiB: conns_max=524288 sessions_max=1048576 "
			    "address_conns_max=524288 watches_max=33554432 memory_cap=16GiB producers_max=8388608 keys_max=67108864 "
			    "retained_max=16777216 groups_max=4194304");
	assert_int_equal(c.history_max, 256 * GIB);
	assert_true(tasks_config_of(&c).automatic.keys_max && tasks_config_of(&c).automatic.key_window_ms == HOUR);
	config_free(&c);
	(void)fit(&c, 0, 1024 * GIB, "size = auto\nkeys_max = 50000000\nkey_window = 1d\nhistory_max = 4GiB\n");
	assert_true(c.keys_max == 50000000 && c.history_max == 4 * GIB && c.retained_max == 16777216);
	assert_true(!tasks_config_of(&c).automatic.keys_max && tasks_config_of(&c).automatic.key_window_ms == 0);
	config_free(&c);
	(void)fit(&c, 0, 1024 * GIB, "memory_cap = 64GiB\n");
	assert_memory_equal(c.fitted, (uint8_t[CONFIG_KEYS_MAX]){ FIT_NONE }, sizeof c.fitted);
	config_free(&c);
}

static void an_automatic_size_is_the_same_for_a_container_and_for_half_its_limit_as_cap(void **state)
{
	struct config contained, capped;
	(void)state;
	(void)fit(&contained, 2 * GIB, 8 * GIB, "size = auto\n");
	(void)fit(&capped, 0, 0, "size = auto\nmemory_cap = 1GiB\n");
	assert_true(contained.keys_max == 4194304 && contained.groups_max == 262144 && contained.history_max == 4 * GIB);
#define NUMBER(name, field, ...) assert_int_equal(contained.field, capped.field);
#include "broker/settings/settings.def"
	config_free(&contained);
	config_free(&capped);
}

#define WITH_TLS "size = auto\ntls_cert = \"c\"\ntls_key = \"k\"\n"

static void the_automatic_limits_on_connections_agree(void **state)
{
	enum { LARGEST_SESSION = 65000 };
	struct config c;
	(void)state;
	for (uint64_t limit = 64 * MIB; limit < 1024 * GIB; limit = limit * 2 + 4096) {
		(void)fit(&c, limit, 0, WITH_TLS "listen = {\"tls://0.0.0.0:4334\", \"tcp://127.0.0.1:4333\"}\n");
		assert_true(c.conns_max * LARGEST_SESSION + 4 * MIB <= c.tls_memory_max_bytes / 8 * 7);
		assert_true(c.conns_max * LARGEST_SESSION + config_memory_base(&c) < c.memory_cap_bytes / 4 * 3);
		assert_true(c.sessions_max >= c.conns_max && c.address_conns_max >= c.conns_max && c.handshakes_max <= c.conns_max / 2);
		config_free(&c);
	}

	(void)fit(&c, 2 * GIB, 0, WITH_TLS "listen = {\"tls://0.0.0.0:4334\", \"tcp://0.0.0.0:4333\"}\n");
	assert_int_equal(c.conns_max, 32768);
	config_free(&c);

	(void)fit(&c, 2 * GIB, 0, WITH_TLS "listen = {\"tls://0.0.0.0:4334\"}\n");
	assert_int_equal(c.conns_max, 6314);
	config_free(&c);
}

static void a_printed_automatic_size_leaves_the_key_window_to_the_store(void **state)
{
	struct config c;
	char *printed;
	size_t len;
	FILE *out = open_memstream(&printed, &len);
	(void)state;
	(void)fit(&c, 0, 0, "size = auto\n");
	config_print(&c, out);
	assert_int_equal(fclose(out), 0);
	assert_true(strstr(printed, "\nkeys_max = ") && !strstr(printed, "\nkey_window = "));
	free(printed);
	config_free(&c);
}

static void io_threads_follow_the_cores_the_quota_and_the_memory(void **state)
{
	static const struct { uint32_t cpus, permille; uint64_t limit; const char *settings; uint32_t threads; } rows[] = {
		{ 0, 0, 0, "", 0 }, { 1, 0, 0, "", 0 }, { 2, 0, 0, "", 0 }, { 3, 0, 0, "", 2 }, { 4, 0, 0, "io_threads = auto\n", 3 },
		{ 96, 0, 0, "", 8 }, { 96, 500, 0, "", 0 }, { 96, 2900, 0, "", 0 }, { 96, 4000, 0, "", 3 }, { 2, 8000, 0, "", 0 },
		{ 96, 0, 128 * MIB, "", 0 }, { 96, 0, GIB, "", 4 }, { 96, 0, 0, "memory_cap = 256MiB\nrecv_buffers = 4096\n", 0 },
		{ 1, 500, 0, "io_threads = 5\n", 5 }, { 96, 0, 0, "io_threads = 0\n", 0 },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(rows); i++) {
		struct config c;
		(void)fit(&c, rows[i].limit, 0, rows[i].settings);
		c.container.cpus = rows[i].cpus;
		c.container.cpu_permille = rows[i].permille;
		assert_int_equal(config_io_threads(&c), rows[i].threads);
		config_free(&c);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_smallest_limit_is_found_in_each_layout),
		cmocka_unit_test(the_meter_counts_anonymous_pages_and_sockets),
		cmocka_unit_test(without_a_limit_nothing_is_derived),
		cmocka_unit_test(the_wait_for_workers_outlasts_their_patience_with_a_frozen_leader),
		cmocka_unit_test(a_small_cap_alone_starts_and_changes_no_count),
		cmocka_unit_test(what_is_derived_is_valid_and_can_be_read_back),
		cmocka_unit_test(a_container_and_a_volume_size_the_defaults),
		cmocka_unit_test(an_automatic_size_follows_the_machine),
		cmocka_unit_test(an_automatic_size_is_the_same_for_a_container_and_for_half_its_limit_as_cap),
		cmocka_unit_test(the_automatic_limits_on_connections_agree),
		cmocka_unit_test(a_printed_automatic_size_leaves_the_key_window_to_the_store),
		cmocka_unit_test(io_threads_follow_the_cores_the_quota_and_the_memory),
		cmocka_unit_test(what_is_set_is_kept_with_a_warning_if_it_cannot_fit),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
