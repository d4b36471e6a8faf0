/* tools/bench/bench_blob.c: `hillock bench blob`: how fast contents go up and come down, each way alone or both at once.
 *
 * Every content is new: made while it is read, so that no disk of ours is in the way, and hashed like any other. Downloads are compared
 * with their digest by the library and dropped. Two threads with a client each, so that neither way waits for the other's hashing. */
#include "tools/cmd/commands.h"

#include <pthread.h>
#include <poll.h>
#include <stdatomic.h>

#include "bench_measure.h"
#include "tools/cmd/progress.h"

enum { BLOBS_MAX = 100000 };

static const struct option options[] = {
	{ "size", OPTION_SIZE, 0, "BYTES", "64M", 0, 0, "Size of each blob" },
	{ "count", OPTION_COUNT, 'n', "N", "4", 1, BLOBS_MAX, "Number of blobs in each direction" },
	{ "up", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Measure only uploads" },
	{ "down", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Measure only downloads" },
	OPTIONS_WATCH,
	{ 0 },
};

/* One way: the blobs of `count`, with their names. */
struct way {
	struct bench_watch *watch;
	struct hlk *client;
	bool up;
	uint64_t size, seed, bytes;
	uint32_t count;
	_Atomic uint32_t done;
	struct hlk_blob *blobs;
	double seconds;
	struct bench_pause pause;
	_Atomic uint64_t steps; /* for the main thread, which watches for a stall */
	_Atomic bool stop, ended;
	int code;
	char text[512];
};

static void way_moved(struct way *w)
{
	bench_pause_note(&w->pause, w->watch->start_ns, clock_ns());
	atomic_fetch_add(&w->steps, 1);
}

static uint64_t mix(uint64_t x)
{
	x ^= x >> 31;
	x *= 0x9e3779b97f4a7c15u;
	return x ^ (x >> 29);
}

/* The same bytes at the same offset, whenever asked. */
static int64_t make(void *ctx, uint64_t offset, void *out, size_t room)
{
	struct way *w = ctx;
	uint64_t end = MIN_OF(w->size, offset + room);
	uint8_t *to = out;
	for (uint64_t at = offset, seed = w->seed + ((uint64_t)w->done << 40); at < end;) {
		uint64_t word = mix(seed + at / 8);
		size_t skip = (size_t)(at % 8), size = (size_t)MIN_OF((uint64_t)(8 - skip), end - at);
		if (size == sizeof word) /* one store, and no call */
			memcpy(to, &word, sizeof word);
		else
			memcpy(to, (const uint8_t *)&word + skip, size);
		to += size;
		at += size;
	}
	way_moved(w);
	return (int64_t)(end - MIN_OF(end, offset));
}

static int drop(struct hlk *c, uint64_t offset, const void *data, size_t size, void *ctx)
{
	struct way *w = ctx;
	(void)c;
	(void)offset;
	(void)data;
	(void)size;
	way_moved(w);
	return HLK_OK;
}

static void transferred(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct way *w = ctx;
	(void)c;
	w->code = done->code;
	if (done->code != HLK_OK) {
		(void)snprintf(w->text, sizeof w->text, "%s", done->text);
		return;
	}
	w->blobs[w->done++] = done->blob;
	w->bytes += w->size;
	way_moved(w);
}

static void *run(void *way)
{
	struct way *w = way;
	const struct hlk_blob_source source = { .read = make, .read_ctx = w, .media_type = w->watch->scope->media_type };
	const struct hlk_blob_sink sink = { .write = drop, .write_ctx = w };
	uint64_t begun = clock_ns();
	while (w->done < w->count && w->code == HLK_OK && !w->stop) {
		uint32_t current = w->done;
		w->code = w->up ? hlk_blob_put(w->client, &source, transferred, w, NULL)
				: hlk_blob_get(w->client, w->blobs[current].digest, &sink, transferred, w, NULL);
		if (w->code != HLK_OK)
			(void)snprintf(w->text, sizeof w->text, "%s", hlk_last_error(w->client)->text);
		while (w->done == current && w->code == HLK_OK && !w->stop)
			(void)hlk_run(w->client, HLK_FOREVER);
		if (w->done > current)
			w->seconds = (double)(clock_ns() - begun) / 1e9;
	}
	w->ended = true;
	return NULL;
}

static struct bench_progress progress_of(const struct way *ways, uint32_t count)
{
	struct bench_progress progress = { .unit = "blobs" };
	for (uint32_t i = 0; i < count; i++) {
		progress.done += ways[i].done;
		progress.total += ways[i].count;
	}
	return progress;
}

/* Runs the ways at the same time. Returns an exit code, after a message. */
static int run_ways(struct bench_watch *watch, struct way *ways, uint32_t count)
{
	pthread_t threads[2];
	int code = CLI_OK;
	for (uint32_t i = 0; i < count && code == CLI_OK; i++)
		code = ways[i].client ? CLI_OK : bench_client_open(watch, &ways[i].client);
	if (code != CLI_OK)
		return code;
	bench_watch_start(watch);
	for (uint32_t i = 0; i < count; i++) {
		ways[i].done = 0;
		ways[i].bytes = 0;
		ways[i].seconds = 0;
		ways[i].stop = ways[i].ended = false;
		ENSURE(pthread_create(&threads[i], NULL, run, &ways[i]) == 0);
	}
	const struct way *last = &ways[count - 1];
	while (!(ways[0].ended && last->ended) && bench_goes_on(watch, ways[0].steps + last->steps, progress_of(ways, count)))
		(void)poll(NULL, 0, 20);
	for (uint32_t i = 0; i < count; i++) {
		ways[i].stop = true;
		hlk_wake(ways[i].client);
		(void)pthread_join(threads[i], NULL);
		if (ways[i].code == HLK_OK)
			continue;
		cli_say("%s: %s (%s)", ways[i].up ? "uploads" : "downloads", ways[i].text, hlk_error_name(ways[i].code));
		code = cli_exit_of(ways[i].code);
	}
	bench_watch_stop(watch);
	return code;
}

static void report(struct cli *cli, const struct way *ways, uint32_t count, const json_t *saved)
{
	static const struct column fields[] = {
		{ "blobs", "blobs in each direction", COLUMN_NUMBER }, { "size", "bytes of each", COLUMN_NUMBER },
		{ "seconds", "seconds", COLUMN_DECIMAL },      { "up_mb_per_s", "up MB/s", COLUMN_DECIMAL },
		{ "down_mb_per_s", "down MB/s", COLUMN_DECIMAL }, { "mb_per_s", "together MB/s", COLUMN_DECIMAL },
		BENCH_FAILOVER_COLUMNS,
	};
	const struct way *last = &ways[count - 1];
	double seconds = MAX_OF(ways[0].seconds, last->seconds), megabytes = 0;
	json_t *object = json_object();
	cli_set(object, "blobs", json_integer(MIN_OF(ways[0].done, last->done)));
	cli_set(object, "size", cli_integer(last->size));
	if (seconds > 0)
		cli_set(object, "seconds", json_real(seconds));
	for (const struct way *w = ways; w <= last; w++) {
		megabytes += (double)w->bytes / 1e6;
		if (w->bytes > 0)
			cli_set(object, w->up ? "up_mb_per_s" : "down_mb_per_s", json_real((double)w->bytes / 1e6 / w->seconds));
	}
	if (megabytes > 0)
		cli_set(object, "mb_per_s", json_real(megabytes / seconds));
	bench_set_failover(object, last->watch, MAX_OF(ways[0].pause.longest_ns, last->pause.longest_ns));
	bench_report(cli, fields, COUNT_OF(fields), object, saved);
}

static int blob_run(struct cli *cli, const json_t *saved)
{
	const struct args *args = &cli->args;
	bool up = args_number(args, "up") || !args_number(args, "down"), down = args_number(args, "down") || !args_number(args, "up");
	uint32_t count = (uint32_t)up + (uint32_t)down;
	struct way ways[2], *last = &ways[count - 1];
	struct bench_watch watch;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	struct bench_scope *scope = bench_begin(cli);
	scope->uploads = true;
	bench_watch_init(&watch, scope);
	for (uint32_t i = 0; i < count; i++) {
		ways[i] = (struct way){ .watch = &watch,
					.up = true,
					.size = args_number(args, "size"),
					.count = (uint32_t)args_number(args, "count"),
					.seed = mix(clock_ns() + i) };
		ways[i].blobs = calloc(ways[i].count, sizeof *ways[i].blobs);
		ENSURE(ways[i].blobs != NULL);
	}
	if (down) { /* what is to come down goes up before the clock runs */
		code = run_ways(&watch, last, 1);
		last->up = false;
	}
	if (code == CLI_OK && !watch.interrupted && !watch.stalled) {
		code = run_ways(&watch, ways, count);
		if (code == CLI_OK)
			report(cli, ways, count, saved);
	}
	if (code == CLI_OK && bench_report_cut(&watch))
		code = CLI_PARTIAL;
	for (uint32_t i = 0; i < count; i++) {
		hlk_close(ways[i].client, 0);
		free(ways[i].blobs);
	}
	bench_watch_free(&watch);
	return bench_end(scope, code);
}

static int bench_blob(struct cli *cli)
{
	json_t *saved;
	int code = bench_saved_read(cli, "blobs", &saved);
	if (code == CLI_OK)
		code = blob_run(cli, saved);
	json_decref(saved);
	return code;
}

const struct command bench_blob_command = {
	"bench", "blob", "", 0, 0, "Measure blob uploads and downloads, by default both at once",
	"Each run uses new contents, and removes them afterwards. Rates count content bytes without protocol overhead, and include the "
	"time for hashing. Transfers continue after a failover, and the command reports the longest pause.",
	"hillock bench blob --size 1G --count 4\tTransfer large blobs in both directions\n"
	"hillock bench blob --up --size 256k --count 1000\tUpload small blobs", options, bench_blob,
};
