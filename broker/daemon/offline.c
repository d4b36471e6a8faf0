/* broker/daemon/offline.c: fsck, dump and recover: a data directory while no broker runs on it.
 *
 * In the flow: none. Everything is read through struct io and only recover writes.
 *
 * The words of fsck are for an operator in trouble: what is wrong, where, and what would be lost. */
#include "offline.h"

#include <errno.h>

#include "backend.h"
#include "log_lines.h"
#include "broker/history/history.h"
#include "broker/ownership/cells.h"
#include "broker/session/part.h"
#include "broker/settings/config.h"
#include "broker/tasks/loss.h"
#include "storage/log/group.h"

static const char no_store[] = "NOT_FOUND: there is no store in this directory\n";

struct rehearsal {
	struct state state; /* first: the log calls back with it */
	FILE *out;
};

static void on_note(void *ctx, const char *text)
{
	(void)fprintf(((struct rehearsal *)ctx)->out, "%s\n", text);
}

static void on_apply(void *ctx, const struct log_entry *entry, const struct log_record *record, bool live)
{
	struct applied applied;
	parts_apply(ctx, entry, record, live, &applied);
}

static void on_salvaged(void *ctx, log_readable *readable, void *readable_ctx)
{
	struct rehearsal *x = ctx;
	char text[256];
	const struct losses cost = tasks_salvaged(x->state.tasks, readable, readable_ctx, 1);
	losses_print(&cost, text);
	(void)fprintf(x->out, "a start with --accept-loss would lose: %s\n", text);
}

static enum err rehearse(struct rehearsal *x, struct io *io, struct log_check *check)
{
	struct log_config machine = { .io = io, .apply = on_apply, .salvaged = on_salvaged, .note = on_note };
	char text[256];
	state_attach(&x->state, &machine);
	enum err e = log_check_with(&machine, check);
	if (check->replayed && tasks_verify(x->state.tasks, UINT32_MAX, text) != ERR_OK) {
		on_note(x, text);
		return ERR_DAMAGED;
	}
	losses_print(tasks_losses(x->state.tasks), text);
	if (e == ERR_OK && tasks_losses(x->state.tasks)->time_ms != 0)
		(void)fprintf(x->out, "lost to earlier damage: %s\n", text);
	return e;
}

static void say_last(const struct log_check *check, FILE *out)
{
	(void)fprintf(out, "last entry: term=%llu index=%llu time_ms=%llu\n", (unsigned long long)check->last.term,
		      (unsigned long long)check->last.index, (unsigned long long)check->last.time_ms);
}

/* A store with S3 can still have a directory "blobs" from a start with other settings. */
static bool uses_s3(const struct config *settings)
{
	return settings && settings->blob_backend == CONFIG_BLOBS_S3;
}

/* The files from before a switch to S3 belong to any tenant, and the copy has its own in S3 now. */
static enum err drop_old_files(const struct copy_plan *plan, char text[256])
{
	uint64_t files = 0;
	const int res = uses_s3(plan->config) ? backend_delete_files(plan->io, &files) : 0;
	if (res < 0)
		(void)snprintf(text, 256, "cannot delete the files in \"blobs\": %s; run recover again", strerror(-res));
	else if (files > 0)
		(void)fprintf(plan->out, "deleted %llu files from before the switch to S3\n", (unsigned long long)files);
	return res < 0 ? ERR_IO : ERR_OK;
}

/* Does nothing unless the directory is from `hillock restore --only`, and is not a cell yet. Then it sets *is_copy. */
static enum err prepare_copy(const struct copy_plan *plan, bool *is_copy, char text[256])
{
	struct io *io = plan->io;
	struct copy_file file;
	enum err e = copy_file_read(io, &file, text);
	if (e != ERR_OK)
		return e == ERR_NOT_FOUND ? ERR_OK : e;
	*is_copy = !file.ready || plan->state->cells->copy != file.id;
	if (file.ready) /* without that list, the earlier run may have relied on the files */
		return *is_copy && io->v->size_of(io, BLOBS_BEFORE_S3) >= 0 ? drop_old_files(plan, text) : ERR_OK;
	const struct vnet_move *move = cells_find(plan->state->cells, span_str(file.vnet));
	if (!move || move->state != VNET_PAUSED) {
		(void)snprintf(text, 256, "namespace \"%s\" is not paused in this backup; run hillock namespace pause, and then back up the leader",
			       file.vnet);
		return ERR_WRONG_STATE;
	}
	if (file.id == 0) { /* it is stored first, so that a second run overwrites the objects of the first */
		io->v->random(io, &file.id, sizeof file.id);
		file.id |= 1;
		e = copy_file_write(io, &file, text);
	}
	if (e == ERR_OK && (uses_s3(plan->config) || io->v->size_of(io, "blobs") != -EISDIR || io->v->size_of(io, BLOBS_BEFORE_S3) >= 0))
		e = offline_copy_blobs(plan, &file, text);
	file.ready = true;
	e = e == ERR_OK ? copy_file_write(io, &file, text) : e;
	return e == ERR_OK ? drop_old_files(plan, text) : e;
}

static enum err make_alone(const struct copy_plan *plan, const struct log_check *check)
{
	FILE *out = plan->out;
	char text[256];
	bool is_copy = false;
	enum err e = log_make_alone(plan->io, text);
	if (e == ERR_OK && plan->config)
		e = prepare_copy(plan, &is_copy, text);
	(void)fprintf(out, "%s\n", e != ERR_OK ? text :
		      is_copy ? "this directory is now the first node of a new cell. Start it, and start the cell's other nodes empty" :
		      "this directory is now a single-node cluster: data that only other nodes had is lost. Move their directories aside, "
		      "and start them empty");
	if (e == ERR_OK && !is_copy && check->members > 1)
		(void)fputs("warning: if the other nodes start with their old directories, they can serve beside this node, and both sides confirm "
			    "tasks. They stop only if they reach this node at its cluster address. So keep the settings cluster and cluster_key "
			    "here, even to run a single node, until those directories are gone\n", out);
	if (e == ERR_OK && check->would_lose_confirmed)
		(void)fputs("it is damaged: its first start needs --accept-loss. Check first whether another node's directory is intact\n", out);
	return e;
}

enum err offline_recover(struct io *io, const struct tasks_config *config, const struct config *settings, bool read_blobs, bool accept_loss,
			 FILE *out)
{
	struct rehearsal x = { .out = out };
	struct log_check check;
	state_open(&x.state, config);
	enum err e = rehearse(&x, io, &check);
	enum err blobs = check.replayed && !uses_s3(settings) ? offline_blobs(io, tasks_blobs(x.state.tasks), read_blobs, out) : ERR_OK;
	if (check.replayed)
		say_last(&check, out);
	if (!check.replayed) {
		e = e == ERR_OK ? ERR_NOT_FOUND : e;
	} else if (blobs != ERR_OK && !accept_loss) {
		(void)fputs("DAMAGED: this directory lacks the blobs listed above, and was not recovered. Blob files are the same on all nodes: copy "
			    "them from the other nodes' directories to the same paths here, and run recover again. If no node has them, add "
			    "--accept-loss: tasks that need them will fail\n", out);
		e = blobs;
	} else {
		e = make_alone(&(struct copy_plan){ io, settings, &x.state, accept_loss, out }, &check);
	}
	state_free(&x.state);
	return e;
}

enum err offline_fsck(struct io *io, const struct tasks_config *config, bool read_blobs, FILE *out)
{
	struct rehearsal x = { .out = out };
	struct log_check check;
	state_open(&x.state, config);
	enum err e = rehearse(&x, io, &check);
	enum err blobs = check.replayed ? offline_blobs(io, tasks_blobs(x.state.tasks), read_blobs, out) : ERR_OK;
	state_free(&x.state);
	struct history_check history; /* damage there loses no task and stops no start, so it does not change the verdict */
	if (check.replayed && history_check(io, &history, on_note, &x))
		(void)fprintf(out, "history_files=%llu history_tasks=%llu history_bytes=%llu history_files_damaged=%llu\n",
			      (unsigned long long)history.files, (unsigned long long)history.tasks, (unsigned long long)history.bytes,
			      (unsigned long long)history.damaged);
	struct log_origin origin;
	char ignored[256];
	if (check.replayed && log_origin(io, &origin, ignored) == ERR_OK && origin.member != 0)
		say_last(&check, out);
	if (e == ERR_OK || e == ERR_DAMAGED)
		(void)fprintf(out, "segments=%llu batches=%llu records=%llu bytes=%llu damaged_batches=%llu torn_bytes=%llu "
				   "missing_files=%llu\n",
			      (unsigned long long)check.segments, (unsigned long long)check.batches,
			      (unsigned long long)check.records, (unsigned long long)check.bytes,
			      (unsigned long long)check.damaged_batches, (unsigned long long)check.torn_bytes,
			      (unsigned long long)check.missing_files);
	if (e == ERR_OK && blobs != ERR_OK)
		(void)fprintf(out, "%s: blobs that the log refers to are missing or damaged; tasks and all other data are intact\n", err_name(blobs));
	else if (e == ERR_OK && check.torn_bytes > 0)
		(void)fprintf(out, "ok: the incomplete last write was never confirmed; the next start truncates it\n");
	else if (e == ERR_OK)
		(void)fprintf(out, "ok\n");
	else if (e == ERR_NOT_FOUND)
		(void)fputs(no_store, out);
	else
		(void)fprintf(out, "%s: %s%s\n", err_name(e), err_text(e),
			      check.would_lose_confirmed ? "; confirmed tasks would be lost" : "");
	return e == ERR_OK ? blobs : e;
}

static const char *kind_name(uint16_t kind)
{
	switch ((enum record_kind)kind) {
#define TITLE(name, number, title, ...) case REC_##name: return title;
	RECORD_KINDS(TITLE, TITLE)
#undef TITLE
	}
	return "unknown";
}

static void dump_record(void *ctx, const struct log_entry *entry, const struct log_record *record)
{
	FILE *out = ctx;
	(void)fprintf(out, "index=%llu term=%llu time_ms=%llu segment=%u offset=%llu kind=%s bytes=%zu",
		      (unsigned long long)entry->index, (unsigned long long)entry->term,
		      (unsigned long long)entry->time_ms, log_addr_segment(record->addr),
		      (unsigned long long)log_addr_offset(record->addr), kind_name(record->kind), record->body.len);
	struct submit_record submit;
	struct task_head head;
	char why[128];
	if ((record->kind == REC_SUBMIT || record->kind == REC_MOVE || record->kind == REC_EVENT) &&
	    submit_record_open(record, &submit) == ERR_OK && task_head_decode(submit.head, &head, why) == ERR_OK) {
		char type[2 * NOTE_TEXT_BYTES];
		(void)note_escape(head.type, type, sizeof type);
		(void)fprintf(out, " tasks=%u type=%s payload_bytes=%zu", submit.count, type, submit.payload.len);
	}
	(void)fputc('\n', out);
}

enum err offline_dump(struct io *io, FILE *out)
{
	enum err e = log_walk_dir(io, dump_record, out);
	if (e == ERR_NOT_FOUND)
		(void)fputs(no_store, out);
	else if (e != ERR_OK)
		(void)fprintf(out, "%s: %s\n", err_name(e), err_text(e));
	return e;
}
