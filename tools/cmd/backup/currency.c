/* tools/cmd/backup/currency.c: see currency.h. */
#include "currency.h"

#include <time.h>
#include <unistd.h>

#include "tools/cmd/moment.h"
#include "wire/base/currency.h"

enum { PATIENCE_MS = 10000, LOOK_US = 10000, CONTENT_TEXT = 160 };

/* Reads the beginning of a small file, and returns its length. 0 if it cannot be read. */
static size_t read_file(const char *dir, const char *name, void *out, size_t size)
{
	char path[PATH_MAX];
	FILE *file = copy_join(path, dir, name) ? fopen(path, "re") : NULL;
	if (!file)
		return 0;

	const size_t len = fread(out, 1, size, file);
	(void)fclose(file);
	return len;
}

bool currency_is_of_member(const char *dir)
{
	char identity[1024] = "";
	return read_file(dir, "identity", identity, sizeof identity - 1) == 0 || strstr(identity, "\nmember ");
}

static struct currency_note read_note(const char *dir)
{
	uint8_t bytes[sizeof(struct currency_note)];
	return currency_decode(span_of(bytes, read_file(dir, CURRENCY_FILE, bytes, sizeof bytes)));
}

static const char *describe_content(uint64_t date_ms, char text[CONTENT_TEXT])
{
	char moment[MOMENT_TEXT];
	if (date_ms == 0)
		return "it is not known how old its data is";

	(void)moment_format(moment, (int64_t)date_ms, NULL);
	(void)snprintf(text, CONTENT_TEXT, "its data is complete up to %s", moment);
	return text;
}

/* Returns NULL once the node is current, and otherwise why it is not. *last is the latest note.
 *
 * The node's clock cannot be compared with this one. But it writes one note at a time, so the second new note that appears here was begun
 * after this command had started. The node has to be current as of that note. */
static const char *await_current(const struct copying *c, uint64_t patience_ms, struct currency_note *last)
{
	const uint64_t until_ms = clock_ms() + patience_ms;
	uint64_t started_ms = 0;
	uint32_t new_notes = 0;
	bool has_log = false;

	*last = read_note(c->from);
	while (clock_ms() < until_ms) {
		(void)usleep(LOOK_US);
		const struct currency_note note = read_note(c->from);
		if (note.written_ms == 0 || note.written_ms == last->written_ms)
			continue;

		*last = note;
		if (++new_notes == 2)
			started_ms = note.written_ms;

		/* A copy in a directory is checked for blobs and damage afterwards, but an archive is not. */
		has_log = started_ms != 0 && note.current_ms >= started_ms;
		if (has_log && !(c->streams && note.flags & CURRENCY_LACKS_DATA))
			return NULL;
	}

	if (has_log)
		return "it lacks blobs, or has damage that it has not repaired yet";
	if (new_notes >= 2 && last->flags & CURRENCY_OLD_LEADER)
		return "its leader runs a version before 0.6.0, so that takes a --timeout of about ten times cluster_election";
	if (new_notes >= 2)
		return "it is cut off from the leader, it is behind, or the cluster has no leader";
	if (last->written_ms == 0)
		return "it runs a version before 0.6.0, or has not opened its store";
	return "its process or its disk hangs, or it has not opened its store";
}

static uint64_t date_now_ms(void)
{
	struct timespec now;
	ENSURE(clock_gettime(CLOCK_REALTIME, &now) == 0);
	return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

bool currency_find(struct cli *cli, const struct copying *c, struct backup_currency *out)
{
	char content[CONTENT_TEXT];
	*out = (struct backup_currency){ true, date_now_ms() };
	if (!currency_is_of_member(c->from))
		return true;

	if (!c->live) {
		*out = (struct backup_currency){ false, read_note(c->from).current_date_ms };
		cli_say("warning: this cluster node is stopped, so the backup lacks what the other nodes have confirmed without it; %s",
			describe_content(out->date_ms, content));
		return true;
	}

	struct currency_note note;
	const uint64_t patience_ms = args_given(&cli->args, "timeout") ? (uint64_t)cli->timeout_ms : PATIENCE_MS;
	const char *obstacle = await_current(c, patience_ms, &note);
	*out = (struct backup_currency){ obstacle == NULL, note.current_date_ms };
	if (!obstacle)
		return true;

	if (args_number(&cli->args, "accept-behind")) {
		cli_say("warning: this cluster node cannot confirm that it is current: %s; %s", obstacle, describe_content(out->date_ms, content));
		return true;
	}
	cli_say("no backup was made, because this cluster node cannot confirm that it is current: %s; %s. Back up another node, or add "
		"--accept-behind", obstacle, describe_content(out->date_ms, content));
	return false;
}

void currency_say_restored(const char *dir)
{
	char content[CONTENT_TEXT];
	if (currency_is_of_member(dir))
		cli_say("this is the backup of a cluster node, and %s. If that cluster's nodes run or return with their data, they can serve "
			"beside this copy: see hillockd recover", describe_content(read_note(dir).current_date_ms, content));
}
