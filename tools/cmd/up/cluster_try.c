/* tools/cmd/up/cluster_try.c: `hillock cluster try DIR`: three brokers on loopback, until Ctrl-C.
 *
 * DIR has for each node NAME.conf, NAME.log, NAME.pid and its data in NAME/; `url`, written last, says that it is set up. */
#include "local.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/random.h>
#include <unistd.h>

enum { NODES = 3, PORT_FIRST = 10000, PORT_TENS = 2000 /* below those that the system hands out */, START_LOOKS = 1200 };

struct trial {
	const char *dir;
	char url[128];
	struct local nodes[NODES];
	uint32_t missing;
	char leader;
	int stop;
};

static const char *const names[NODES] = { "a", "b", "c" };

/* The first of six in a row. Where none is free, the brokers say so. */
static unsigned free_ports(unsigned from)
{
	unsigned first = 0;
	for (unsigned ten = 0, good = 0; ten < PORT_TENS && good < 2 * NODES; ten++) {
		first = PORT_FIRST + (from + ten) % PORT_TENS * 10 + 1;
		for (good = 0; good < 2 * NODES && port_is_free(first + good);)
			good++;
	}
	return first;
}

static bool set_up(const struct trial *t)
{
	struct { uint8_t key[32]; uint16_t ports; } drawn;
	char key[2 * sizeof drawn.key + 1], real[PATH_MAX], quoted[2 * PATH_MAX], *to = quoted;
	ENSURE(getrandom(&drawn, sizeof drawn, 0) == sizeof drawn);
	hex_print(drawn.key, sizeof drawn.key, key);
	if (!realpath(t->dir, real))
		return copy_failed(t->dir, "look");
	for (const char *from = real; *from; *to++ = *from++)
		if (strchr("\"\\$", *from))
			*to++ = '\\';
	*to = '\0';
	unsigned port = free_ports(drawn.ports);
	bool good = path_write(path_of(t->dir, "key", ""), "%s\n", key);
	for (int i = 0; i < NODES && good; i++)
		good = path_write(path_of(t->dir, names[i], ".conf"),
				  "node = \"%c\"\ndata = \"%s/%c\"\nlisten = {\"tcp://127.0.0.1:%u\"}\ncluster_key = \"%s/key\"\n"
				  "cluster = {\"a=tcp://127.0.0.1:%u\", \"b=tcp://127.0.0.1:%u\", \"c=tcp://127.0.0.1:%u\"}\n",
				  'a' + i, quoted, 'a' + i, port + (unsigned)i, quoted, port + 3, port + 4, port + 5);
	return good && path_write(path_of(t->dir, "url", ""), "tcp://127.0.0.1:%u,tcp://127.0.0.1:%u,tcp://127.0.0.1:%u\n",
				  port, port + 1, port + 2);
}

static bool read_url(struct trial *t) { return path_read(path_of(t->dir, "url", ""), t->url); }

static bool is_unused(const struct trial *t)
{
	static const char *const ends[] = { "", ".conf", ".log", ".pid" };
	bool unused = access(path_of(t->dir, "key", "").text, F_OK) != 0;
	for (size_t i = 0; i < NODES * COUNT_OF(ends); i++)
		unused = unused && access(path_of(t->dir, names[i % NODES], ends[i / NODES]).text, F_OK) != 0;
	if (!unused)
		cli_say("%s contains unrelated files with names that the cluster needs; use a new directory", t->dir);
	return unused;
}

static bool start(struct trial *t, int node)
{
	struct path conf = path_of(t->dir, names[node], ".conf");
	t->nodes[node] = (struct local){ .dir = t->dir, .name = names[node] };
	return local_start(&t->nodes[node], (const char *const[]){ "hillockd", "--config", conf.text, NULL });
}

/* A node that has ended since the last call, or -1. */
static int ended(struct trial *t)
{
	for (int i = 0; i < NODES; i++)
		if (local_ended(&t->nodes[i]))
			return i;
	return -1;
}

static void count(const struct hlk_node_row *row, void *ctx)
{
	struct trial *t = ctx;
	t->missing += strcmp(row->state, "up") != 0;
	if (strcmp(row->role, "leader") == 0)
		t->leader = row->name[0];
}

/* A leader that asks for credentials serves, too. */
static bool is_ready(struct trial *t, bool whole)
{
	struct hlk *c;
	int code = hlk_connect(t->url, 4 * LOOK_MS, &c, NULL);
	t->missing = 0;
	if (code != HLK_OK)
		return code == HLK_PERMISSION;
	code = hlk_cluster_show(c, NULL, count, t);
	hlk_close(c, LOOK_MS);
	return code == HLK_OK && (t->missing == 0 || !whole);
}

static int run(struct trial *t)
{
	for (int looks = 0; !is_ready(t, looks < START_LOOKS / 20); looks++) {
		int node = ended(t);
		if (node >= 0 || looks == START_LOOKS) {
			cli_say("the cluster has not started: see %s", path_of(t->dir, names[MAX_OF(node, 0)], ".log").text);
			return CLI_UNAVAILABLE;
		}
		if (!goes_on(t->stop, LOOK_MS))
			return CLI_OK;
	}
	(void)printf("Three nodes are running, until Ctrl-C. In another terminal:\n\n  export HILLOCK_URL=%s\n  hillock cluster show\n"
		     "  hillock work demo.v1.Upper --exec 'tr a-z A-Z' &\n  kill -9 \"$(cat '%s/%c.pid')\"\n"
		     "  hillock submit demo.v1.Upper --payload hello --wait\n\n",
		     t->url, strchr(t->dir, '\'') ? "DIR" : t->dir, t->leader);
	(void)fflush(stdout);
	while (goes_on(t->stop, LOOK_MS)) {
		int node = ended(t);
		if (node >= 0)
			cli_say("node %c has exited; restart it with: hillockd --config %s", 'a' + node, path_of(t->dir, names[node], ".conf").text);
	}
	return CLI_OK;
}

static int try_run(struct cli *cli)
{
	struct trial t = { .dir = cli->args.plain[0], .leader = 'a', .stop = cli_stop_fd() };
	int dir = mkdir(t.dir, 0700) == 0 || errno == EEXIST ? open(t.dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
	if (dir < 0)
		return cli_usage(cli, "%s: %m", t.dir);
	bool good = flock(dir, LOCK_EX | LOCK_NB) == 0;
	if (!good)
		cli_say("a cluster is already running in %s", t.dir);
	good = good && (read_url(&t) || (is_unused(&t) && set_up(&t) && read_url(&t)));
	for (int i = 0; i < NODES && good; i++)
		good = start(&t, i);
	int code = good ? run(&t) : CLI_REFUSED;
	locals_stop(t.nodes, NODES);
	(void)close(dir);
	return code;
}

const struct command cluster_try_command = {
	"cluster", "try", "DIR", 1, 1, "Run a trial cluster of three nodes on this machine, until Ctrl-C",
	"The nodes are named a, b and c, and listen on loopback. DIR holds their data, and a NAME.conf, NAME.log and NAME.pid for each. "
	"DIR/url lists their URLs. A second run with the same DIR keeps the tasks of the first.",
	"hillock cluster try /tmp/trial\tStart the cluster, and print commands to try", NULL, try_run,
};
