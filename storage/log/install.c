/* storage/log/install.c: see install.h. Copies are called NAME.new.
 *
 * 1. "identity.new" is written last and renamed last. While it is there, every start does all that is left of the exchange.
 * 2. A member keeps its vote over a snapshot. One with a new number has none.
 * 3. A snapshot replaces no sealed segment that this node has, and removes later segments only if they are of another history.
 * 4. A segment is deleted before the commit only if no replay needs it, and this node lacks an entry that is committed. Such a node cannot
 *    be elected, and the checkpoint at that entry proves that the cluster is done with the segment. */
#include "install.h"

#include <errno.h>

#include "member.h"
#include "storage/io/io_patient.h"

static const char identity_copy[] = "identity.new", checkpoint_copy[] = "checkpoint.new";

void install_name(enum install_kind kind, uint32_t number, bool copy, char out[INSTALL_NAME])
{
	char name[SEGMENT_NAME_MAX] = "checkpoint";
	if (kind != INSTALL_CHECKPOINT)
		segment_name(name, number, kind == INSTALL_SEGMENT ? "log" : "idx");
	(void)snprintf(out, INSTALL_NAME, "%s%s", name, copy ? ".new" : "");
}

/* ---- on their way ---- */

static bool check_batches(struct install_check *c)
{
	struct batch_head head;
	size_t at = 0;
	while (c->rest.len - at >= BATCH_HEADER) {
		struct span bytes = span_sub(buf_span(&c->rest), at, c->rest.len - at);
		if (!batch_head_decode(bytes, &head) || head.store != c->store || head.segment != c->file.number || head.offset != c->offset + at ||
		    (head.offset > 0 && head.prev != c->hash))
			return false;
		if (bytes.len < batch_disk_bytes(head.body_len))
			break;
		if (!batch_decode(bytes, &head))
			return false;
		c->hash = head.hash;
		at += batch_disk_bytes(head.body_len);
	}
	if (at > 0)
		buf_consume(&c->rest, at);
	c->offset += at;
	return true;
}

bool install_check(struct install_check *c, struct span bytes, bool last)
{
	struct checkpoint checkpoint = { 0 };
	struct span state;
	char text[256];
	if (c->file.lossy)
		return true;
	buf_append(&c->rest, bytes.data, bytes.len);
	if (c->file.kind == INSTALL_SEGMENT)
		return check_batches(c) && (!last || c->offset == c->file.bytes);
	if (!last)
		return true;
	enum err e = c->file.kind == INSTALL_INDEX ? index_decode(buf_span(&c->rest), c->store, c->file.number, &state, text)
						   : checkpoint_decode(buf_span(&c->rest), c->store, &checkpoint, text);
	checkpoint_free(&checkpoint);
	return e == ERR_OK;
}

enum err install_sealed(struct log *log, uint32_t number, uint64_t *bytes)
{
	struct segment *segment = segments_find(&log->segments, number);
	if (number >= log->applied_segment)
		return ERR_AGAIN;
	if (!segment || segment->ending > END_KEPT)
		return ERR_NOT_FOUND;
	segment->reusable = false; /* its reader may outlast it */
	*bytes = segment->bytes;
	return segment->hurt ? ERR_UNAVAILABLE : ERR_OK;
}

void install_distrust(struct log *log, enum install_kind kind, uint32_t number)
{
	struct segment *segment = segments_find(&log->segments, number);
	if (kind == INSTALL_CHECKPOINT && log->member->led)
		log_checkpoint_now(log);
	else if (kind == INSTALL_INDEX)
		log->member->over = true; /* a start makes it anew */
	else if (kind == INSTALL_SEGMENT && segment)
		(void)damage_suspect(log, segment);
}

/* An index proves that its segment was sealed here, so all of the segment is committed. Damage in it is repaired in place. */
static bool has_sealed(struct io *io, uint64_t store, const struct checkpoint_segment *named)
{
	struct buf bytes = { NULL, 0, 0 };
	struct span state;
	char text[256], name[INSTALL_NAME];
	install_name(INSTALL_INDEX, named->number, false, name);
	bool has = io_read_file(io, name, SIZE_MAX, &bytes) == 0 && index_decode(buf_span(&bytes), store, named->number, &state, text) == ERR_OK &&
		   index_segment_bytes(buf_span(&bytes)) == named->bytes;
	buf_free(&bytes);
	install_name(INSTALL_SEGMENT, named->number, false, name);
	return has && io->v->size_of(io, name) > 0;
}

void install_plan(struct io *io, struct log *log, const struct install_check *checkpoint, struct install_plan *out)
{
	struct checkpoint c;
	char text[256], name[INSTALL_NAME];
	ENSURE(checkpoint_decode(buf_span(&checkpoint->rest), checkpoint->store, &c, text) == ERR_OK);
	*out = (struct install_plan){ .index = c.index, .term = c.term };
	for (const struct checkpoint_segment *named = c.segments; named < c.segments + c.segment_count; named++) {
		const struct segment *own = log && named->number < log->member->replayed_from ? segments_find(&log->segments, named->number) : NULL;
		if (own ? own->ending == END_NOT : has_sealed(io, checkpoint->store, named)) {
			out->kept_bytes += named->bytes;
			continue;
		}
		for (enum install_kind kind = INSTALL_SEGMENT; kind <= INSTALL_INDEX; kind++) {
			const struct install_file file = { kind, named->number, named->bytes, kind == INSTALL_SEGMENT && named->lost_words > 0 };
			install_name(kind, named->number, true, name);
			if (io->v->size_of(io, name) < 0)
				buf_append(&out->files, &file, sizeof file);
		}
	}
	checkpoint_free(&c);
}

void install_make_room(struct log *log)
{
	if (log && log->member->stuck_ms != 0)
		reserve_give_all(log);
}

static uint64_t bytes_to_fetch(const struct install_plan *plan)
{
	const struct install_file *files = (const void *)plan->files.data;
	uint64_t bytes = 0;
	for (size_t i = 0; i < plan->files.len / sizeof *files; i++)
		bytes += files[i].kind == INSTALL_SEGMENT ? files[i].bytes : 0;
	return bytes;
}

/* Is there space for so many bytes and for a log that goes on, once all of the old segments are gone? */
static bool fits_in_place_of_log(const struct log *log, uint64_t bytes, uint64_t free_bytes)
{
	struct log_stats stats;
	log_get_stats(log, &stats);
	return bytes + log->config.segment_bytes + reserve_wanted(log) <= free_bytes + stats.segment_bytes_on_disk + log->reserve_bytes;
}

int install_fit(struct io *io, struct log *log, struct install_plan *plan)
{
	struct install_file *files = (struct install_file *)(void *)plan->files.data;
	size_t count = plan->files.len / sizeof *files, left = 0;
	const uint64_t needed = bytes_to_fetch(plan);
	int64_t free_bytes = log && needed > 0 ? io->v->free_bytes(io) : -1;
	if (free_bytes < 0 || needed + needed / 8 <= (uint64_t)free_bytes)
		return 0;
	if (!fits_in_place_of_log(log, plan->kept_bytes + needed, (uint64_t)free_bytes))
		return -ENOSPC;
	for (size_t i = 0; i < count; i++) {
		char name[INSTALL_NAME];
		if (files[i].kind != INSTALL_SEGMENT || files[i].lossy) {
			files[left++] = files[i];
			continue;
		}
		/* An empty copy, because our own file of this number may end in entries that were never committed. */
		install_name(INSTALL_SEGMENT, files[i].number, true, name);
		int res = io_replace_file(io, name, span_of(NULL, 0));
		if (res < 0)
			return res;
	}
	plan->files.len = left * sizeof *files;
	return 0;
}

static bool is_behind(const struct log *log, const struct install_plan *plan)
{
	return !log_standing(log).over && raft_node_lacks(log->raft, (struct raft_position){ plan->index, plan->term });
}

static bool is_worth_deleting_for(struct io *io, struct log *log, const struct install_check *checkpoint)
{
	struct install_plan plan;
	install_plan(io, log, checkpoint, &plan);
	const uint64_t bytes = checkpoint->rest.len + plan.kept_bytes + bytes_to_fetch(&plan);
	buf_free(&plan.files);

	const int64_t free_bytes = io->v->free_bytes(io);
	return is_behind(log, &plan) && free_bytes >= 0 && fits_in_place_of_log(log, bytes, (uint64_t)free_bytes);
}

/* The segment stays in the table, like one whose file a start finds missing. */
static bool delete_file_of(struct io *io, struct log *log, struct segment *segment)
{
	char name[INSTALL_NAME];
	install_name(INSTALL_SEGMENT, segment->number, false, name);
	if (segment->ending != END_NOT || segment->reads > 0 || io->v->unlink(io, name) < 0)
		return false;

	segments_close_reader(&log->segments, segment); /* an open file keeps its blocks */
	segment->file_bytes = 0;
	segment->reusable = false;
	return true;
}

uint32_t install_delete_obsolete(struct io *io, struct log *log, const struct install_check *checkpoint)
{
	struct checkpoint c;
	char text[256];
	if (io->v->pinned(io) || !is_worth_deleting_for(io, log, checkpoint))
		return 0;
	ENSURE(checkpoint_decode(buf_span(&checkpoint->rest), checkpoint->store, &c, text) == ERR_OK);

	/* Both lists are in ascending order. */
	struct segments *own = &log->segments;
	const uint32_t below = MIN_OF(log->member->replayed_from, c.next_segment);
	uint32_t deleted = 0;
	for (uint32_t i = 0, named = 0; i < own->count && own->at[i].number < below; i++) {
		while (named < c.segment_count && c.segments[named].number < own->at[i].number)
			named++;
		const bool is_named = named < c.segment_count && c.segments[named].number == own->at[i].number;
		if (!is_named)
			deleted += delete_file_of(io, log, &own->at[i]);
	}
	checkpoint_free(&c);

	(void)io->v->sync_dir(io); /* some file systems free the blocks only then */
	return deleted;
}

/* Segments behind the checkpoint may stay, so the format never goes down. If the checkpoint needs a later one, the owner of the log raises
 * it after the next start. */
static uint32_t format_to_keep(struct io *io, const struct log *log, uint64_t store)
{
	struct identity found;
	char text[256];
	if (log)
		return log->identity.format;
	bool same = identity_read(io, LOG_FORMAT_NEWEST, &found, text) == ERR_OK && found.store == store;
	return same ? MAX_OF(found.format, (uint32_t)LOG_FORMAT) : LOG_FORMAT;
}

int install_commit(struct io *io, struct log *log, const struct install_plan *plan, const struct log_origin *as, const char *name)
{
	struct identity identity = { .store = as->store, .format = format_to_keep(io, log, as->store), .member = as->member,
			.incarnation = as->incarnation, .ready = true };
	struct buf bytes = { NULL, 0, 0 };
	if (log && !is_behind(log, plan))
		return -EALREADY;
	if (io->v->pinned(io))
		return -EBUSY;
	if (log)
		log->member->over = true;
	(void)snprintf(identity.name, sizeof identity.name, "%s", name);
	identity_print(&identity, &bytes);
	int res = io->v->sync_dir(io);
	if (res == 0)
		res = io_replace_file(io, identity_copy, buf_span(&bytes));
	buf_free(&bytes);
	return res;
}

/* ---- in place ---- */

static void each_name(void *ctx, const char *name)
{
	if (strncmp(name, "seg-", 4) == 0 && strlen(name) < INSTALL_NAME)
		(void)snprintf((char *)buf_extend(ctx, INSTALL_NAME), INSTALL_NAME, "%s", name);
}

static int remove_file(struct io *io, const char *name)
{
	int res = io->v->unlink(io, name);
	return res == -ENOENT ? 0 : res;
}

/* Copies of segments below `next` take their places; all other copies go. If `stale`, so do the files behind that of `next`. */
static int exchange_segments(struct io *io, uint32_t next, bool stale)
{
	struct buf names = { NULL, 0, 0 };
	int res = io->v->list(io, "", each_name, &names);
	for (size_t at = 0; at < names.len && res >= 0; at += INSTALL_NAME) {
		const char *name = (const char *)names.data + at;
		char own[INSTALL_NAME];
		(void)snprintf(own, sizeof own, "%.16s", name);
		uint32_t number = segment_number(own, "log") + segment_number(own, "idx");
		bool copy = strcmp(name + strlen(own), ".new") == 0;
		if (number > 0 && number < next && copy)
			res = io->v->rename(io, name, own);
		else if (number > 0 && number >= next && (copy || (stale && segment_number(own, "log") != next)))
			res = remove_file(io, name);
	}
	buf_free(&names);
	return res < 0 ? res : io->v->sync_dir(io);
}

int install_clear(struct io *io)
{
	int res = remove_file(io, checkpoint_copy);
	return res < 0 ? res : exchange_segments(io, 0, false);
}

/* Does our segment behind this checkpoint begin with an entry of another history? A damaged header proves nothing. 1, 0 or -errno. */
static int is_stale(struct io *io, uint64_t store, const struct checkpoint *c, const char *name)
{
	uint8_t bytes[BATCH_HEADER];
	struct batch_head head;
	int file = io->v->open(io, name, IO_READONLY);
	if (file < 0)
		return file;
	int64_t got = io_read_patiently(io, file, bytes, sizeof bytes, 0);
	io->v->close(io, file);
	return got == BATCH_HEADER && batch_head_decode(span_of(bytes, sizeof bytes), &head) && head.store == store &&
	       head.segment == c->next_segment && head.prev != c->hash;
}

static int exchange_log(struct io *io, uint64_t store, const struct checkpoint *c)
{
	char name[INSTALL_NAME];
	install_name(INSTALL_SEGMENT, c->next_segment, false, name);
	int stale = is_stale(io, store, c, name);
	int res = stale < 0 && stale != -ENOENT ? stale : remove_file(io, "tail");
	res = res < 0 ? res : exchange_segments(io, c->next_segment, stale == 1);
	return res < 0 || stale == 0 ? res : io_replace_file(io, name, span_of(NULL, 0));
}

static int exchange(struct io *io, uint64_t store)
{
	struct buf bytes = { NULL, 0, 0 };
	struct checkpoint c = { 0 };
	char text[256];
	int res = io_read_file(io, checkpoint_copy, SIZE_MAX, &bytes);
	if (res == -ENOENT)
		return 0;
	if (res == 0 && checkpoint_decode(buf_span(&bytes), store, &c, text) == ERR_OK) /* else the start finds it damaged */
		res = exchange_log(io, store, &c);
	checkpoint_free(&c);
	buf_free(&bytes);
	res = res < 0 ? res : io->v->rename(io, checkpoint_copy, "checkpoint");
	return res < 0 ? res : io->v->sync_dir(io);
}

enum err install_finish(struct io *io, char text[256])
{
	struct identity then, now = { 0 };
	enum err e = identity_read_as(io, identity_copy, LOG_FORMAT_NEWEST, &then, text);
	if (e != ERR_OK)
		return e == ERR_NOT_FOUND ? ERR_OK : e;
	if (identity_read(io, LOG_FORMAT_NEWEST, &now, text) == ERR_IO)
		return ERR_IO;
	int res = exchange(io, then.store);
	if (res == 0 && now.member != then.member)
		res = remove_file(io, "reach");
	if (res == 0 && now.member != then.member)
		res = vote_write(io, then.store, &(struct vote){ 0 });
	res = res < 0 ? res : io->v->rename(io, identity_copy, "identity");
	res = res < 0 ? res : io->v->sync_dir(io);
	if (res == 0)
		return ERR_OK;
	(void)snprintf(text, 256, "cannot install the files copied from another member: %s", strerror(-res));
	return err_of_res(res);
}
