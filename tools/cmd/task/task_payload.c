/* tools/cmd/task/task_payload.c: `hillock task payload`; see task_payload.h.
 *
 * Data flow: TaskPeek with rising offsets -> the stored bytes -> (a blob download ->) a file or standard output. */
#include "task_payload.h"

#include <unistd.h>

#include "clientlib/client/admin/ask.h"
#include "tools/cmd/commands.h"
#include "tools/cmd/input.h"
#include "tools/cmd/output/shorten.h"

enum { SHOWN_BYTES = 64 << 10 };

struct reading {
	struct task_payload *out;
	size_t size;
	int code;
	char problem[160];
};

/* Why a reply has no bytes of the payload. */
static int explain_absence(const struct task_info *t, char *text, size_t size)
{
	const bool is_needed = t->state < TASK_DONE || t->state == TASK_DEAD;
	if (is_needed && !t->erased && !t->archived) {
		(void)snprintf(text, size, "cannot be read from the disk");
		return t->code == ERR_DAMAGED ? HLK_DAMAGED : HLK_UNAVAILABLE;
	}
	if (t->erased)
		(void)snprintf(text, size, "was erased");
	else if (t->replaced_by)
		(void)snprintf(text, size, "is no longer stored; task %llu has replaced it", (unsigned long long)t->replaced_by);
	else
		(void)snprintf(text, size, "was not kept; see the queue's history_payload");
	return HLK_NOT_FOUND;
}

static void take_part(struct hlk *c, const struct msg_reply *reply, void *arg)
{
	struct reading *r = arg;
	struct task_info t = { .state = TASK_UNKNOWN };
	(void)c;
	if (reply->task_count > 0)
		msg_reply_task(reply, 0, &t);
	const bool is_empty = t.size == 0 && t.type.len > 0 && !t.erased && r->out->bytes.len == 0;
	if (r->out->bytes.len > 0 && reply->next == 0) { /* the broker has ignored the offset */
		(void)snprintf(r->problem, sizeof r->problem, "has %zu bytes; to read more than 64 KiB, upgrade the broker to 0.4.0", r->size);
		r->code = HLK_UNSUPPORTED;
	} else if (t.payload.len == 0 && !is_empty) {
		r->code = explain_absence(&t, r->problem, sizeof r->problem);
	} else {
		r->size = t.size;
		r->out->kind = (enum hlk_payload_kind)t.payload_kind;
		(void)snprintf(r->out->vnet, sizeof r->out->vnet, "%.*s", (int)t.vnet.len, t.vnet.len ? (const char *)t.vnet.data : "");
		buf_append(&r->out->bytes, t.payload.data, t.payload.len);
	}
}

int task_payload_read(struct hlk *c, uint64_t task, struct task_payload *out)
{
	struct reading r = { .out = out };
	int code;
	do {
		const struct msg_request request = { .verb = VERB_TASK_PEEK, .tasks = { &task, 1 }, .cursor = out->bytes.len };
		code = admin_ask(c, &request, true, "task payload", take_part, &r);
	} while (code == HLK_OK && r.code == HLK_OK && out->bytes.len < r.size);
	return r.code == HLK_OK ? code : error_set(c, r.code, "the payload of task %llu %s", (unsigned long long)task, r.problem);
}

/* ---- copies of the shown part ---- */

/* jq and editors add a newline, and a shell removes it. */
static struct span without_last_newlines(struct span text)
{
	while (text.len > 0 && (text.data[text.len - 1] == '\n' || text.data[text.len - 1] == '\r'))
		text.len--;
	return text;
}

/* In place of a blob, its digest and size are shown. */
static bool describes_its_blob(struct hlk *c, uint64_t task, struct span candidate)
{
	struct task_payload stored = { .kind = HLK_INLINE };
	struct hlk_payload p;
	char digest[HLK_DIGEST_TEXT] = "";
	json_t *shown = json_loadb((const char *)candidate.data, candidate.len, 0, NULL);
	const char *named = json_string_value(json_object_get(shown, "blob"));
	if (named && task_payload_read(c, task, &stored) == HLK_OK && stored.kind == HLK_BLOB &&
	    hlk_payload_of(c, HLK_BLOB, stored.bytes.data, stored.bytes.len, &p) == HLK_OK)
		hlk_digest_print(p.blob.digest, digest);
	const bool same = digest[0] && strcmp(named, digest) == 0;
	json_decref(shown);
	buf_free(&stored.bytes);
	return same;
}

bool task_payload_is_cut_copy(struct hlk *c, uint64_t task, struct span candidate)
{
	enum { TAIL_BYTES = 64, SLACK_BYTES = 8 }; /* the shown part ends before a split character */
	struct task_payload stored = { .kind = HLK_INLINE };
	bool is_copy = false;
	candidate = without_last_newlines(candidate);
	if (candidate.len < SHOWN_BYTES / 2)
		return candidate.len > 0 && describes_its_blob(c, task, candidate);
	if (candidate.len > 2 * (size_t)SHOWN_BYTES)
		return false;
	const bool has_all = task_payload_read(c, task, &stored) == HLK_OK;
	const struct span whole = buf_span(&stored.bytes), trimmed = without_last_newlines(whole);
	const uint8_t *tail = candidate.data + candidate.len - TAIL_BYTES;
	const bool is_longer = has_all ? trimmed.len > SHOWN_BYTES : whole.len >= SHOWN_BYTES;
	for (size_t end = SHOWN_BYTES - SLACK_BYTES; is_longer && end <= SHOWN_BYTES && !is_copy; end++) {
		const uint8_t *at = whole.data + end - TAIL_BYTES;
		if (memcmp(at, tail, TAIL_BYTES) != 0)
			continue;
		/* Repetitive data has this tail in many places, so only the length tells. */
		const bool is_real_end = has_all && memcmp(trimmed.data + trimmed.len - TAIL_BYTES, tail, TAIL_BYTES) == 0;
		is_copy = candidate.len == end || (!is_real_end && memmem(whole.data, whole.len, tail, TAIL_BYTES) == at);
	}
	buf_free(&stored.bytes);
	return is_copy;
}

/* ---- the command ---- */

static bool suits_a_terminal(const struct task_payload *p)
{
	const char *text = p->bytes.len > 0 ? (const char *)p->bytes.data : "";
	json_t *utf8 = json_stringn(text, p->bytes.len);
	bool suits = p->kind == HLK_INLINE && utf8 != NULL;
	json_decref(utf8);
	for (size_t i = 0, bytes; suits && i < p->bytes.len; i += bytes) {
		const uint32_t c = char_read(text + i, p->bytes.len - i, &bytes);
		suits = !char_is_control(c) || c == '\n' || c == '\t';
	}
	return suits;
}

static int save(struct cli *cli, const struct task_payload *p)
{
	const char *file = args_text(&cli->args, "file");
	if (cli->out.format != OUTPUT_RAW && !args_given(&cli->args, "file") && isatty(STDOUT_FILENO) && !suits_a_terminal(p))
		return cli_usage(cli, "the payload is large or is not plain text; save it with --file FILE, or print it anyway with -o raw");
	if (p->kind == HLK_BLOB && p->vnet[0]) {
		hlk_close(cli->client, 1000);
		int code = cli_connect_vnet(cli, NULL, p->vnet);
		if (code != CLI_OK)
			return code;
	}
	return input_save(cli, p->kind, p->bytes.data, p->bytes.len, file);
}

static int payload_run(struct cli *cli)
{
	uint64_t task;
	struct task_payload payload = { .kind = HLK_INLINE };
	int code = cli_task_id(cli, 0, &task);
	if (code == CLI_OK && (cli->out.format == OUTPUT_JSON || cli->out.format == OUTPUT_JSONL))
		code = cli_usage(cli, "task payload writes only the bytes of the payload; for JSON, use hillock task show");
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = task_payload_read(cli->client, task, &payload);
	code = code == HLK_OK ? save(cli, &payload) : cli_failed(cli, code, "task %llu", (unsigned long long)task);
	buf_free(&payload.bytes);
	return code;
}

static const struct option options[] = {
	{ "file", OPTION_TEXT, 'f', "FILE", "-", 0, 0, "Write to this file once the payload is complete. Use - for standard output" },
	{ 0 },
};

const struct command task_payload_command = {
	"task", "payload", "ID", 1, 1, "Print or save the whole payload of a task",
	"The command writes the payload byte for byte, whatever its size, and downloads it if it is a blob. It works for waiting and running "
	"tasks, for dead letters, and for finished tasks whose payload is in the history. It needs only the see permission.\n"
	"If the payload is no longer stored, the exit code is 2 and FILE is left unchanged. A terminal gets a blob or binary data only "
	"with -o raw.",
	"hillock task payload 4711 --file order.json\tSave a payload, to correct it for hillock task rerun --file\n"
	"hillock task payload 4711 | jq .customer\tRead one field of a large JSON payload",
	options, payload_run,
};
