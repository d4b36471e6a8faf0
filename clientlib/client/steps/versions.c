/* clientlib/client/steps/versions.c: the public functions for code that changes while tasks are in flight. See call.h.
 *
 * hlk_step_replay serves one task of a mock, and gives that delivery the saved journal in place of its own. */
#include "call.h"

enum { MOCK_TIMEOUT_MS = 30000 };

int hlk_step_strict(struct hlk_task *task)
{
	const int code = replay_check_caller(task);
	if (code == HLK_OK)
		replay_of(task)->unreached.is_strict = true;
	return code;
}

int hlk_step_version(struct hlk_task *task, uint32_t *version_out)
{
	struct replay *r;
	const int code = replay_enter(task, NULL, false, &r);
	*version_out = code == HLK_OK ? r->code_version : 0;
	return code;
}

/* ---- version markers ---- */

enum { NOTED_MARKERS_MAX = 16 }; /* each start note costs a sync, which would slow down a loop with a marker for each item */

static bool is_old_run(const struct replay *r, const struct journal_step *marker)
{
	/* The new path could repeat a dropped Run under another key. If the run was on that path, it is the old one that could. */
	if (r->unreached.count[UNREACHED_DROPPED] > 0 && !marker->was_true)
		return true;

	/* Old code may also have been in the middle of the step that the marker replaces, which has left no entry. */
	return r->unreached.count[UNREACHED_ANY] > 0 || (r->cut_off_for_markers && !r->has_stored_step);
}

static int marker_store(struct replay *r, const struct journal_step *marker)
{
	const struct step entry = { .e = { .kind = STEP_RUN, .state = TASK_DONE, .attempt = 1 },
				    .name = span_str(marker->name),
				    .value = span_str(is_old_run(r, marker) ? "false" : "true") };
	if (!r->is_dry_run)
		return replay_store(r, marker, entry.e, entry.value);

	journal_add(&r->journal, &entry, 0);
	return HLK_OK;
}

int hlk_step_patched(struct hlk_task *task, const char *name, bool *patched_out)
{
	struct replay *r;
	*patched_out = false;
	int code = replay_enter(task, name, false, &r);
	if (code != HLK_OK)
		return code;
	if (call_check_name(task->client, name) != HLK_OK)
		return replay_stop(r, name);

	char stored_name[LIMIT_NAME_BYTES + 1];
	(void)snprintf(stored_name, sizeof stored_name, MARKER_PREFIX "%s", name);
	struct journal_step *marker = journal_step(&r->journal, span_str(stored_name));
	if (!step_has_outcome(marker))
		code = marker_store(r, marker);

	*patched_out = code == HLK_OK && step_is_true_marker(marker);
	if (*patched_out && !marker->is_asked)
		r->unreached.is_after_true |= ++r->unreached.true_markers <= NOTED_MARKERS_MAX;
	marker->is_asked = true;
	return code;
}

/* ---- replaying a saved journal ---- */

struct dry_run {
	hlk_task_fn *handler;
	void *ctx;

	uint64_t task;
	uint32_t code_version;
	struct span payload, entries;
	struct buf texts; /* the type, and the name and the value of each header, each with a zero byte */
	size_t header_count;

	struct hlk_error verdict;
};

static void text_add(struct buf *texts, struct span text)
{
	buf_append(texts, text.data, text.len);
	buf_append(texts, "", 1);
}

/* The file is described under "Saved journals" in docs/protocol.md. */
static bool saved_read(struct dry_run *run, struct span rest)
{
	struct step entry;
	if (!step_next(&rest, &entry) || entry.e.kind != STEP_NONE || entry.e.ref == 0 || !step_name_ok(entry.name))
		return false;

	run->task = entry.e.ref;
	run->code_version = entry.e.duration_ms;
	run->payload = entry.value;
	text_add(&run->texts, entry.name);

	for (run->entries = rest; step_next(&rest, &entry) && entry.e.kind == STEP_NONE; run->entries = rest) {
		text_add(&run->texts, entry.name);
		text_add(&run->texts, entry.value);
		run->header_count++;
	}

	for (rest = run->entries; step_next(&rest, &entry);)
		if (entry.e.kind == STEP_NONE)
			return false;
	return rest.len == 0 && run->header_count <= LIMIT_HEADERS;
}

static void dry_run_judge(struct dry_run *run, const struct replay *r)
{
	const struct journal_step *missed = unreached_first(r, UNREACHED_ANY);
	if (r->stopped && r->error.code != HLK_SUSPENDED)
		run->verdict = r->error;
	else if (missed)
		error_fill(&run->verdict, HLK_PERMANENT, "step \"%s\": the journal has it, but the function does not reach it", missed->name);
}

static void dry_run_handle(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct dry_run *run = ctx;
	struct replay *r = replay_begin_dry_run(task, run->task, run->entries);
	r->code_version = run->code_version;
	run->handler(c, task, run->ctx);

	replay_end_dry_run(r);
	dry_run_judge(run, r);
}

static const char *next_text(const char *text)
{
	return text + strlen(text) + 1;
}

static int dry_run_serve(struct hlk *c, struct dry_run *run)
{
	struct hlk_header headers[LIMIT_HEADERS];
	const char *type = (const char *)run->texts.data, *text = next_text(type);
	for (size_t i = 0; i < run->header_count; i++, text = next_text(next_text(text)))
		headers[i] = (struct hlk_header){ text, next_text(text) };

	const struct hlk_submit_options task = { .type = type, .headers = headers, .header_count = run->header_count };
	const struct hlk_serve_options worker = { .type = type, .task = dry_run_handle, .ctx = run };
	uint64_t id;

	struct hlk *locked = shared_enter(c);
	int code = hlk_submit_wait(c, &task, run->payload.data, run->payload.len, MOCK_TIMEOUT_MS, &id, NULL);
	if (code == HLK_OK)
		code = hlk_worker_run(c, &worker, 1);
	shared_leave(locked, code);
	return code;
}

int hlk_step_replay(const void *journal, size_t size, hlk_task_fn *handler, void *ctx, struct hlk_error *error)
{
	struct dry_run run = { .handler = handler, .ctx = ctx };
	struct hlk *c = NULL;

	if (!saved_read(&run, span_of(journal, size)))
		error_fill(&run.verdict, HLK_INVALID_INPUT, "this is not a whole file from hillock task journal");
	else if (hlk_connect("mock://", MOCK_TIMEOUT_MS, &c, &run.verdict) == HLK_OK && dry_run_serve(c, &run) != HLK_OK)
		run.verdict = c->error;

	if (c)
		hlk_close(c, 0);
	buf_free(&run.texts);
	if (error)
		*error = run.verdict;
	return run.verdict.code;
}
