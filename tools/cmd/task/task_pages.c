/* tools/cmd/task/task_pages.c: see task_pages.h. */
#include "task_pages.h"

#include "celery_body.h"
#include "clientlib/client/admin/ask.h"
#include "payload_match.h"
#include "task_payload.h"
#include "tools/cmd/input.h"
#include "tools/cmd/output/rows.h"
#include "tools/cmd/progress.h"
#include "tools/cmd/served.h"

enum { PREVIEW_BYTES = 200, PAGE_TASKS = 400, SMALL_PAGE_TASKS = 100 };
/* A TaskPeek has the start of each payload and result. A batch is planned to fit in one reply, but the broker may still cut it. */
enum { PEEK_BYTES = 64 << 10, BATCH_BYTES = 512 << 10, BATCH_TASKS = 200 };
/* The bound of one answer of the gateway. docs/reference/limits.md states it. */
enum { BOUND_TASKS = 10000, BOUND_BYTES = 32 << 20, BOUND_MS = 3000 };

enum finding {
	NOT_ASKED,
	MATCHES,
	DIFFERS,
	GOES_ON,    /* the text is not in the part that a TaskPeek has, and the payload is longer */
	IS_BLOB,    /* or a reference */
	NOT_KEPT,   /* or erased */
	UNREADABLE,
};

struct listed_task {
	uint64_t id;
	json_t *row;
	size_t reply_bytes; /* of its payload and result in a TaskPeek */
	bool had_type;      /* when it was listed, its submission was still stored */
	enum finding finding;
};

struct reading {
	struct cli *cli;
	struct span text; /* empty: every task is output */
	bool may_end_within_page;
	struct listed_task page[PAGE_TASKS];
	uint32_t count;
	uint32_t batch_from, batch_to; /* the places in `page` that the TaskPeek under way covers */
	struct payload_tally tally;
	uint64_t tasks_read, bytes_read, began_ms;
};

static void hold_row(const struct hlk_task_row *row, void *ctx)
{
	struct reading *r = ctx;
	if (r->count == PAGE_TASKS)
		return;

	/* With this and `size`, a caller that repeats the list can tell what its previews cost. */
	json_t *shown = cli_task_json(r->cli, row);
	if (row->result_total > 0)
		cli_set(shown, "result_bytes", cli_integer(row->result_total));

	r->page[r->count++] = (struct listed_task){
		.id = row->task,
		.row = shown,
		.reply_bytes = MIN_OF((size_t)row->size, (size_t)PEEK_BYTES) + MIN_OF((size_t)row->result_total, (size_t)PEEK_BYTES),
		.had_type = row->type[0] != '\0',
	};
}

/* ---- reading payloads ---- */

/* A table has no column that could mark base64. It shows the printable bytes instead, so that a text among them can be read. */
static void set_excerpt(const struct reading *r, json_t *row, const char *key, struct span bytes)
{
	char flag[32];
	(void)snprintf(flag, sizeof flag, "%s_base64", key);
	output_set_bytes(row, key, bytes.data, bytes.len);
	if (r->cli->out.format != OUTPUT_TABLE || !json_object_get(row, flag))
		return;

	static const char label[] = "(binary) ";
	struct buf text = { NULL, 0, 0 };
	buf_append(&text, label, strlen(label));
	for (size_t i = 0; i < bytes.len; i++) {
		const uint8_t shown = bytes.data[i] >= ' ' && bytes.data[i] <= '~' ? bytes.data[i] : '.';
		buf_append(&text, &shown, 1);
	}
	output_set_bytes(row, key, text.data, text.len);
	buf_free(&text);
}

/* Lists end up in logs, so they prefer the summary, as Celery's own logs do. A table has only one column for a payload, where the
 * arguments say more than the envelope. */
static void show_celery_arguments(const struct reading *r, json_t *row, const struct celery_body *body)
{
	const struct span shown = buf_span(body->has_summary ? &body->summary : &body->bytes);
	const struct span start = payload_start(shown, PREVIEW_BYTES);

	set_excerpt(r, row, r->cli->out.format == OUTPUT_TABLE ? "payload" : "celery_args", start);
	if (start.len < shown.len)
		cli_set(row, "celery_args_truncated", json_true());
}

static bool show_match(const struct reading *r, json_t *row, struct span payload, struct span celery_arguments)
{
	struct buf excerpt = { NULL, 0, 0 };
	const bool is_in_payload = payload_match(payload, r->text, &excerpt);
	const bool matches = is_in_payload || payload_match(celery_arguments, r->text, &excerpt);

	/* Beside a match that only the decoded arguments have, there may be one that the summary hides. */
	if (matches)
		set_excerpt(r, row, "payload_match", is_in_payload ? buf_span(&excerpt) : r->text);

	buf_free(&excerpt);
	return matches;
}

static enum finding search(const struct reading *r, struct listed_task *task, struct span payload)
{
	struct celery_body body = { .arguments = span_of(NULL, 0) };
	if (celery_body_read(payload, &body))
		show_celery_arguments(r, task->row, &body);

	const bool matches = r->text.len > 0 && show_match(r, task->row, payload, body.arguments);
	celery_body_free(&body);
	return matches ? MATCHES : DIFFERS;
}

/* The broker waits for the disk only so often for one request, and longest for its first task. So only that one's answer is final. */
static enum finding explain_absence(const struct listed_task *task, const struct task_info *info, bool is_first)
{
	const bool is_needed = (info->state < TASK_DONE || info->state == TASK_DEAD) && !info->archived;
	if (info->erased)
		return NOT_KEPT;
	if (info->size == 0 && info->type.len > 0)
		return DIFFERS; /* it is empty */
	if (!is_first && info->type.len == 0 && (is_needed || task->had_type))
		return NOT_ASKED;
	return is_needed ? UNREADABLE : NOT_KEPT;
}

static enum finding examine(struct reading *r, struct listed_task *task, const struct task_info *info)
{
	r->bytes_read += info->payload.len + info->result.len;
	if (info->payload.len == 0)
		return explain_absence(task, info, task == &r->page[r->batch_from]);

	if (info->payload_kind != PAYLOAD_INLINE) {
		input_describe(r->cli->client, task->row, "payload", (enum hlk_payload_kind)info->payload_kind, info->payload.data,
			       info->payload.len);
		return IS_BLOB;
	}

	const struct span start = payload_start(info->payload, PREVIEW_BYTES);
	set_excerpt(r, task->row, "payload", start);
	if (start.len < info->size)
		cli_set(task->row, "payload_truncated", json_true());

	/* The rest may complete a character that is split at the end of this part, so the excerpt must not reach there. */
	const bool is_cut = info->payload.len < info->size;
	const enum finding finding = search(r, task, is_cut ? payload_start(info->payload, info->payload.len - 1) : info->payload);
	return finding == DIFFERS && is_cut && r->text.len > 0 ? GOES_ON : finding;
}

/* The reply is in the order of the request. It leaves out tasks that have gone, and ends before `next` if it is full. */
static void take_batch(struct hlk *c, const struct msg_reply *reply, void *arg)
{
	struct reading *r = arg;
	uint32_t taken = 0;
	(void)c;

	for (uint32_t i = r->batch_from; i < r->batch_to; i++) {
		struct listed_task *task = &r->page[i];
		struct task_info info = { .task = 0 };
		if (task->id == reply->next && i > r->batch_from)
			break;
		if (task->finding != NOT_ASKED)
			continue;

		if (taken < reply->task_count)
			msg_reply_task(reply, taken, &info);
		const bool is_there = info.task == task->id;
		task->finding = is_there ? examine(r, task, &info) : NOT_KEPT;
		taken += is_there;
	}
}

/* Asks for the task at `from`, and for up to `most` - 1 after it. Afterwards at least the first has a finding. */
static int read_batch(struct reading *r, uint32_t from, uint32_t most)
{
	uint64_t ids[BATCH_TASKS];
	uint32_t count = 0;
	size_t bytes = 0;
	r->batch_from = from;
	for (r->batch_to = from; r->batch_to < r->count && count < most && bytes < BATCH_BYTES; r->batch_to++) {
		const struct listed_task *task = &r->page[r->batch_to];
		if (task->finding != NOT_ASKED)
			continue;
		ids[count++] = task->id;
		bytes += task->reply_bytes;
	}

	const struct msg_request request = { .verb = VERB_TASK_PEEK, .tasks = { ids, count } };
	const int code = admin_ask(r->cli->client, &request, true, "task payload", take_batch, r);

	/* Rows of the history also have their steps, whose size a list does not tell. */
	if (code == HLK_TOO_BIG && count > 1)
		return read_batch(r, from, count / 2);

	/* If none of the tasks is left, the reply is the refusal for the first. It stands for them all. */
	if (code != HLK_NOT_FOUND && code != HLK_PERMISSION && code != HLK_DAMAGED)
		return code;

	for (uint32_t i = from; i < r->batch_to; i++)
		if (r->page[i].finding == NOT_ASKED)
			r->page[i].finding = code == HLK_DAMAGED ? UNREADABLE : NOT_KEPT;
	return HLK_OK;
}

static int read_whole(struct reading *r, struct listed_task *task)
{
	struct task_payload whole = { .kind = HLK_INLINE };
	const int code = task_payload_read(r->cli->client, task->id, &whole);
	const bool has_gone = code == HLK_NOT_FOUND || code == HLK_PERMISSION;
	const bool is_unreadable = code == HLK_DAMAGED || code == HLK_UNAVAILABLE || code == HLK_UNSUPPORTED;

	if (code == HLK_OK)
		task->finding = search(r, task, buf_span(&whole.bytes));
	else
		task->finding = has_gone ? NOT_KEPT : UNREADABLE;

	r->bytes_read += whole.bytes.len;
	buf_free(&whole.bytes);
	return has_gone || is_unreadable ? HLK_OK : code;
}

/* ---- pages ---- */

static bool is_at_bound(const struct reading *r)
{
	if (!served)
		return false;

	const bool is_late = clock_ms() - r->began_ms >= BOUND_MS;
	return r->tasks_read >= BOUND_TASKS || r->bytes_read >= BOUND_BYTES || is_late;
}

static void count_and_output(struct reading *r, struct listed_task *task)
{
	r->tasks_read++;
	r->tally.searched += task->finding == MATCHES || task->finding == DIFFERS;
	r->tally.blobs += task->finding == IS_BLOB;
	r->tally.not_kept += task->finding == NOT_KEPT;
	r->tally.unreadable += task->finding == UNREADABLE;

	const bool is_wanted = r->text.len == 0 || task->finding == MATCHES;
	if (is_wanted && rows_take(r->cli))
		output_row(&r->cli->out, json_incref(task->row));
}

/* If the answer ends within the page, *cursor becomes the first task that is left. */
static int read_page(struct reading *r, uint64_t *cursor)
{
	for (uint32_t i = 0; i < r->count; i++) {
		struct listed_task *task = &r->page[i];
		const bool has_advanced = r->tasks_read > 0; /* every answer gets further, however slow the broker is */
		if (r->may_end_within_page && (rows_more(r->cli) == 0 || (has_advanced && is_at_bound(r)))) {
			*cursor = task->id;
			break;
		}

		int code = task->finding == NOT_ASKED ? read_batch(r, i, BATCH_TASKS) : HLK_OK;
		if (code == HLK_OK && task->finding == GOES_ON)
			code = read_whole(r, task);
		if (code != HLK_OK)
			return code;
		count_and_output(r, task);
	}
	return HLK_OK;
}

static void report_tally(const struct payload_tally *tally)
{
	if (served) {
		served->search = *tally;
		return;
	}

	if (tally->blobs > 0)
		cli_say("payloads that were not searched because they are blobs or references: %llu; hillock task payload ID prints a blob",
			(unsigned long long)tally->blobs);
	if (tally->not_kept > 0)
		cli_say("payloads that were not searched because they are erased or no longer stored: %llu; see the queue's history_payload",
			(unsigned long long)tally->not_kept);
	if (tally->unreadable > 0)
		cli_say("payloads that were not searched because the broker could not read them: %llu; try again",
			(unsigned long long)tally->unreadable);
}

static int output_with_payloads(struct cli *cli, const struct task_pages *pages)
{
	static const struct column of_previews[] = {
		{ "id", "ID", COLUMN_NUMBER }, { "state", "STATE", COLUMN_STATE }, { "type", "TYPE", COLUMN_TEXT },
		{ "submitted_ms", "SUBMITTED", COLUMN_TIME | COLUMN_SECONDARY }, { "payload", "PAYLOAD", COLUMN_LONG },
	};
	static const struct column of_matches[] = {
		{ "id", "ID", COLUMN_NUMBER }, { "state", "STATE", COLUMN_STATE }, { "type", "TYPE", COLUMN_TEXT },
		{ "submitted_ms", "SUBMITTED", COLUMN_TIME | COLUMN_SECONDARY }, { "payload_match", "MATCH", COLUMN_LONG },
	};
	struct reading r = { .cli = cli, .text = span_str(pages->contains), .may_end_within_page = pages->has_id_cursors,
			     .tally.is_made = true, .began_ms = clock_ms() };
	const uint32_t page_tasks = served && !pages->has_id_cursors ? SMALL_PAGE_TASKS : PAGE_TASKS;
	uint64_t cursor = pages->contains ? rows_begin(cli, of_matches, COUNT_OF(of_matches))
					  : rows_begin(cli, of_previews, COUNT_OF(of_previews));
	int code;

	do {
		const uint32_t limit = pages->contains ? page_tasks : MIN_OF(rows_more(cli), page_tasks);
		code = pages->next(cli->client, pages->list, limit, &cursor, hold_row, &r);
		if (code == HLK_OK)
			code = read_page(&r, &cursor);
		while (r.count > 0)
			json_decref(r.page[--r.count].row);
	} while (code == HLK_OK && rows_go_on(cli, cursor) && !is_at_bound(&r));
	if (code != HLK_OK)
		return code;

	rows_end(cli);
	if (pages->contains)
		report_tally(&r.tally);
	return HLK_OK;
}

int task_pages_output(struct cli *cli, const struct task_pages *pages)
{
	if (pages->previews || pages->contains)
		return output_with_payloads(cli, pages);

	uint64_t cursor = rows_begin(cli, cli_task_columns, cli_task_column_count);
	int code;
	do
		code = pages->next(cli->client, pages->list, rows_more(cli), &cursor, cli_task_row, cli);
	while (code == HLK_OK && rows_go_on(cli, cursor));

	if (code == HLK_OK)
		rows_end(cli);
	return code;
}
