/* tools/cmd/task/task_save_journal.c: `hillock task journal`, which saves a task for the replay tests of the libraries. The file is
 * described under "Saved journals" in docs/protocol.md.
 *
 * Data flow: TaskShow, TaskPeek and pages of TaskJournal -> (blob downloads ->) entries in memory -> a file or standard output. */
#include <unistd.h>

#include "clientlib/client/admin/ask.h"
#include "task_payload.h"
#include "tools/cmd/commands.h"
#include "tools/cmd/input.h"
#include "wire/msg/steps.h"

struct saving {
	uint64_t task, next;
	uint32_t code_version;
	bool is_archived;
	struct buf type, headers, entries; /* the last two hold entries, whose values may still name blobs */
};

/* ---- reading ---- */

static void take_row(const struct hlk_task_row *row, void *ctx)
{
	struct saving *s = ctx;
	s->is_archived = row->archived;
	buf_append(&s->type, row->type, strlen(row->type));

	for (size_t i = 0; row->options && i < row->options->header_count; i++) {
		const struct hlk_header *header = &row->options->headers[i];
		step_append(&s->headers, (struct step){ .name = span_str(header->name), .value = span_str(header->value) });
	}
}

static void take_page(struct hlk *c, const struct msg_reply *reply, void *arg)
{
	struct saving *s = arg;
	const struct span page = reply->spec_count > 0 ? msg_reply_spec(reply, 0) : span_of(NULL, 0);
	(void)c;

	buf_append(&s->entries, page.data, page.len);
	s->code_version = reply->code_version;
	s->next = reply->next > s->next ? reply->next : 0;
}

static int read_entries(struct hlk *c, struct saving *s)
{
	int code = hlk_task_show(c, s->task, take_row, s);
	for (bool more = !s->is_archived; code == HLK_OK && more; more = s->next != 0) {
		const struct msg_request request = { .verb = VERB_TASK_JOURNAL, .tasks = { &s->task, 1 }, .cursor = s->next };
		code = admin_ask(c, &request, true, "task journal", take_page, s);
	}

	if (code == HLK_OK && s->entries.len == 0)
		return error_set(c, HLK_NOT_FOUND, "it has no journal; it has not taken a step, or it ended too long ago");
	return code;
}

/* ---- writing ---- */

/* A test has no broker, so the content of a blob takes its place. */
static int append_inline(struct hlk *c, struct buf *file, struct step entry)
{
	const struct hlk_blob_sink memory = { .path = NULL };
	struct hlk_payload payload;
	struct hlk_blob_done blob;

	if (entry.e.payload == PAYLOAD_BLOB) {
		int code = hlk_payload_of(c, HLK_BLOB, entry.value.data, entry.value.len, &payload);
		if (code == HLK_OK)
			code = hlk_blob_get_wait(c, payload.blob.digest, &memory, HLK_FOREVER, &blob);
		if (code != HLK_OK)
			return code;

		entry.e.payload = PAYLOAD_INLINE;
		entry.value = span_of(blob.data, blob.size);
	}

	step_append(file, entry);
	return HLK_OK;
}

static int write_entries(struct hlk *c, const struct saving *s, struct buf *file)
{
	struct task_payload payload = { .kind = HLK_INLINE };
	int code = task_payload_read(c, s->task, &payload);
	const struct step task = { .e = { .ref = s->task, .duration_ms = s->code_version, .payload = (uint8_t)payload.kind },
				   .name = buf_span(&s->type),
				   .value = buf_span(&payload.bytes) };
	if (code == HLK_OK)
		code = append_inline(c, file, task);
	buf_free(&payload.bytes);

	buf_append(file, s->headers.data, s->headers.len);
	struct span rest = buf_span(&s->entries);
	for (struct step entry; code == HLK_OK && step_next(&rest, &entry);)
		code = append_inline(c, file, entry);
	return code;
}

/* ---- the command ---- */

static int journal_run(struct cli *cli)
{
	struct saving s = { .task = 0 };
	int code = cli_task_id(cli, 0, &s.task);
	if (code == CLI_OK && (cli->out.format == OUTPUT_JSON || cli->out.format == OUTPUT_JSONL))
		code = cli_usage(cli, "task journal writes a binary file; for JSON, use hillock task show");
	if (code == CLI_OK && !args_given(&cli->args, "file") && isatty(STDOUT_FILENO))
		code = cli_usage(cli, "the journal is binary; save it with --file FILE, or list its steps with hillock task show");
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;

	struct buf file = { NULL, 0, 0 };
	code = read_entries(cli->client, &s);
	if (code == HLK_OK)
		code = write_entries(cli->client, &s, &file);
	code = code == HLK_OK ? input_save(cli, HLK_INLINE, file.data, file.len, args_text(&cli->args, "file"))
			      : cli_failed(cli, code, "task %llu", (unsigned long long)s.task);

	buf_free(&file);
	buf_free(&s.type);
	buf_free(&s.headers);
	buf_free(&s.entries);
	return code;
}

static const struct option options[] = {
	{ "file", OPTION_TEXT, 'f', "FILE", "-", 0, 0, "Write to this file. Use - for standard output" },
	{ 0 },
};

const struct command task_journal_command = {
	"task", "journal", "ID", 1, 1, "Save the journal of a task with steps, to replay it in a test",
	"The test kit of each library replays such a file against your new code before a deploy, without a broker and without running a "
	"step. The file has the task's payload and headers, the results of its steps and its messages, so protect it like that data.\n"
	"The command needs only the see permission. If the task has no journal, the exit code is 2 and FILE is left unchanged.",
	"hillock task journal 4711 --file tests/order-4711.journal\tSave one task",
	options, journal_run,
};
