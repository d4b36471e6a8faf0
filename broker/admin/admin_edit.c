/* broker/admin/admin_edit.c: moves, reruns, erases and drops the tasks that a request names. The client resolves filters to ids.
 *
 *   frame -> admin -> ADMIN_EDIT: authorize, read the source, propose -> log ... applied -> REPLY with one row for each task
 *
 * 1. A request handles a prefix of its ids: at most EDIT_TASKS_MAX, and only as far as their records are in memory and the log's batch
 *    has room. It waits only if it cannot handle the first. So its cost is bounded, and the client sends the rest again.
 * 2. A refused task does not stop the others.
 * 3. At most EDITS_MAX requests wait for the log. */
#include "admin_edit.h"

#include "admin.h"
#include "repair/repair.h"
#include "broker/blobs/blob_check.h"
#include "broker/permit/blob.h"
#include "broker/refusals/refuse.h"
#include "broker/session/audit.h"
#include "broker/session/quota.h"
#include "broker/state/blob_index.h"
#include "broker/tasks/edit/edit.h"
#include "broker/tasks/finished/finished.h"
#include "broker/tasks/steps/repairs.h"
#include "task_search.h"
#include "wire/base/name.h"

/* A queue with a retention keeps replaced records, so a subject can have one task for each of its progress updates. */
enum { ABOUT_MAX = 8192, ABOUT_DENIED_MAX = 32, ERASURE_BYTES = 64 /* in the log, without the removal of blobs */ };
enum { EDIT_TASKS_MAX = 1000, EDITS_MAX = 16, RECORD_EXTRA_BYTES = 8192 /* of a record, besides head, payloads and error text */ };

struct outcome {
	uint64_t task, copy;
	uint32_t records; /* that are not applied yet. The first one decides the outcome of this task and of `together` more */
	uint32_t together;
	uint16_t code;
	bool decided;
	char text[256];
	struct cause cause; /* has only static texts */
	struct kept_cause repair_cause; /* in its place, if a rerun needs force */
};

struct edit {
	struct conn *c;
	struct shard *s;
	const struct msg_request *m;
	struct outcome *all; /* one for each id */
	uint32_t count, done;
	struct map64 released; /* see tasks_propose_erase */
	uint64_t *about;       /* for an erasure: the tasks whose subject is the current one */
	uint32_t about_count;  /* up to one more than ABOUT_MAX, to notice that there are more */
	struct task_search *history; /* the rows of the finished tasks among the ids; may be NULL */
	bool history_cut;            /* only the first of those fitted */
};

/* What a task was submitted with. It borrows the log's cache, or the search in the history. */
struct source {
	struct task_view view; /* if only the history knows the task, its state, root and `erased` */
	struct span queue;     /* with its namespace */
	struct span head_bytes, submitter, payload; /* head_bytes is empty if the submission is no longer stored */
	bool has_payload;
	struct submit_record record; /* if it is in the log */
	struct task_head head;
};

/* ---- the source ---- */

/* ERR_AGAIN while the record is being read. */
static enum err fetch(struct edit *x, uint64_t addr, struct log_record *out)
{
	enum err e = addr ? log_fetch(x->s->log, addr, out) : ERR_NOT_FOUND;
	return e == ERR_RESOURCE_EXHAUSTED ? ERR_AGAIN : e;
}

/* A task without a row may have one that did not fit into this request's search. Then it is left to the next request. */
static bool may_be_cut_off(const struct edit *x)
{
	return x->history_cut && x->done > 0;
}

static enum err look_up(const struct edit *x, uint64_t task, enum access_verb verb, struct found_task *out, char text[256])
{
	const enum err e = task_lookup(x->c->session, task_search_rows(x->history), task, verb, out, text);
	return e == ERR_NOT_FOUND && may_be_cut_off(x) ? ERR_AGAIN : e;
}

static enum err source_find(struct edit *x, struct outcome *o, struct source *out)
{
	struct found_task task;
	const enum err e = look_up(x, o->task, ACCESS_CONTROL, &task, o->text);
	if (e != ERR_OK)
		return e;

	out->queue = task.queue;
	if (!task.in_memory) {
		const struct task_info *info = &task.row.info;
		out->view = (struct task_view){ .state = (enum task_state)info->state, .root = info->root,
						.erased = info->erased };
		return ERR_OK;
	}

	out->view = task.view;
	if (out->view.moved)
		return refuse_with(o->text, ERR_WRONG_STATE, "task %llu was moved, and has a new id; see task show",
			      (unsigned long long)o->task);
	return ERR_OK;
}

static enum err source_read_row(struct edit *x, uint64_t id, struct source *src)
{
	struct found_task task;
	char why[128];

	/* An erasure needs only `control`. It reads the payload to find a blob, and shows nothing. */
	const enum access_verb verb = x->m->verb == VERB_TASK_ERASE ? ACCESS_CONTROL : ACCESS_SEE;
	if (look_up(x, id, verb, &task, NULL) != ERR_OK || !task.in_history)
		return may_be_cut_off(x) ? ERR_AGAIN : ERR_OK;

	const struct history_row *row = &task.row;
	if (row->info.erased || task_head_decode(row->info.head, &src->head, why) != ERR_OK)
		return ERR_OK;

	src->head_bytes = row->info.head;
	src->submitter = row->info.principal;
	src->payload = row->info.payload;
	src->has_payload = row->has_payload;
	return ERR_OK;
}

/* Only ERR_AGAIN is an error: a submission that cannot be read is one that is not stored. */
static enum err source_read(struct edit *x, uint64_t task, struct source *src)
{
	struct log_record record;
	char why[128];
	enum err e = fetch(x, src->view.addr, &record);
	src->head_bytes = span_of(NULL, 0);
	src->has_payload = false;
	if (e == ERR_AGAIN)
		return e;

	const bool in_log = e == ERR_OK && submit_record_open(&record, &src->record) == ERR_OK &&
			    task_head_decode(src->record.head, &src->head, why) == ERR_OK;
	if (!in_log)
		return source_read_row(x, task, src);

	src->head_bytes = src->record.head;
	src->submitter = src->record.submitter;
	src->has_payload = submit_record_payload(&src->record, src->view.item, &src->payload);
	return ERR_OK;
}

/* Reads the source of a copy, and directs its head to `queue`. A copy discloses its source, so the caller must be able to see that. */
static enum err source_for_copy(struct edit *x, struct outcome *o, struct source *src, struct span queue)
{
	const struct session *session = x->c->session;
	const unsigned long long task = o->task;
	struct found_task visible;
	enum err e = look_up(x, o->task, ACCESS_SEE, &visible, o->text);
	if (e != ERR_OK)
		return e;
	if (!span_eq(vnet_of(src->queue), span_str(session->vnet)))
		return refuse_with(o->text, ERR_PERMISSION, "task %llu is in another namespace", task);
	if (src->view.erased)
		return refuse_with(o->text, ERR_WRONG_STATE, "task %llu was erased", task);

	e = source_read(x, o->task, src);
	if (e != ERR_OK)
		return e;
	if (src->head_bytes.len == 0)
		return refuse_with(o->text, ERR_WRONG_STATE,
			      "what task %llu was submitted with is no longer stored, or cannot be read", task);
	if (src->head.subject_type.len > 0)
		return refuse_with(o->text, ERR_WRONG_STATE,
			      "task %llu only holds data of another task, so it cannot be moved or run", task);

	src->head.queue = queue;
	src->head.vnet = strcmp(session->vnet, "default") == 0 ? span_of(NULL, 0) : span_str(session->vnet);
	src->head.principal = src->submitter;
	return permit_submit(session, &src->head, o->text) ? ERR_OK : ERR_PERMISSION;
}

/* ---- move and rerun ---- */

static enum err propose_copy(struct edit *x, struct outcome *o, const struct task_copy *copy)
{
	uint32_t count;
	uint64_t first;
	enum err e = tasks_propose_copy(x->s->tasks, x->s->log, copy, x->s->clock.wall_ms, &count, &first, o->text);
	if (e != ERR_OK)
		return e;

	o->records = 1;
	o->together = count - 1;
	for (uint32_t i = 0; i < count; i++)
		o[i].copy = first + i;
	return ERR_OK;
}

/* Adds the following ids to the copy, as long as they are its neighbors in one record and the batch has room. */
static void move_more(struct edit *x, const struct outcome *o, const struct source *src, struct task_copy *copy, size_t room)
{
	const uint32_t item = submit_record_item(&src->record, src->view.item);
	copy->sizes.at = src->record.sizes + item;

	uint32_t n = 1;
	for (; x->done + n < x->count && item + n < src->record.count; n++) {
		const bool is_neighbor = o[n].task == o->task + n;
		const bool fits = copy->payload.len + copy->sizes.at[n] <= room;
		if (!is_neighbor || !fits || !tasks_move_together(x->s->tasks, o->task, o[n].task))
			break;
		copy->payload.len += copy->sizes.at[n];
	}
	copy->sizes.count = n;
}

static enum err move(struct edit *x, struct outcome *o, struct source *src)
{
	const unsigned long long task = o->task;
	const bool finished = src->view.state >= TASK_DONE && src->view.state != TASK_DEAD;
	if (!tasks_has_payload(x->s->tasks, o->task) || finished)
		return refuse_with(o->text, ERR_WRONG_STATE, "task %llu has already finished, so it cannot be moved", task);
	if (span_eq(vnet_short(src->queue), x->m->target))
		return refuse_with(o->text, ERR_WRONG_STATE, "task %llu is in that queue already", task);

	enum err e = source_for_copy(x, o, src, x->m->target);
	if (e != ERR_OK)
		return e;
	struct task_copy copy = {
		.refusal = &o->cause,
		.source = o->task, .move = true, .from = { .principal = src->submitter, .root = src->view.root },
		.head = &src->head, .head_bytes = src->head_bytes, .payload = src->payload,
	};

	/* A dead letter takes its error text and its log along. */
	struct log_record record;
	e = src->view.state == TASK_DEAD ? fetch(x, src->view.result_addr, &record) : ERR_NOT_FOUND;
	if (e == ERR_OK) {
		copy.reason = settle_record_result(&record, o->task, NULL);
		copy.log = settle_record_detail(&record, o->task).log;
	}

	size_t fixed = RECORD_EXTRA_BYTES + copy.head_bytes.len + copy.reason.len;
	if (copy.log.len > 0) /* a second record has the log */
		fixed += RECORD_EXTRA_BYTES + copy.reason.len + copy.log.len;
	if (e == ERR_AGAIN || !log_has_room(x->s, fixed + copy.payload.len))
		return ERR_AGAIN;

	size_t room = log_append_room(x->s->log);
	move_more(x, o, src, &copy, MIN_OF(room - MIN_OF(room, fixed), (size_t)LIMIT_FRAME_PAYLOAD));
	return propose_copy(x, o, &copy);
}

/* Puts the payload of the request in the place of the source's. */
static enum err correct(struct edit *x, struct outcome *o, struct source *src, struct blob_ref *ref)
{
	const struct session *session = x->c->session;
	struct blob_info info;
	src->head.payload = x->m->spec.len > 0 ? PAYLOAD_BLOB : PAYLOAD_INLINE;
	src->payload = x->m->payload;
	if (x->m->payload.len > x->s->config.payload_max) {
		o->cause = cause_of_limit(REFUSED_payload_max);
		return refuse_with(o->text, ERR_TOO_BIG, "the payload is larger than the broker's payload_max");
	}
	if (x->m->spec.len == 0)
		return ERR_OK;

	if (blob_info_decode(x->m->spec, &info, o->text) != ERR_OK || info.digest.len != BLOB_DIGEST)
		return refuse_with(o->text, ERR_INVALID_INPUT, "REQUEST.spec does not name a blob");
	*ref = (struct blob_ref){ .size = info.size };
	memcpy(ref->digest, info.digest.data, BLOB_DIGEST);
	src->payload = span_of(ref, sizeof *ref);
	return permit_blob_refs(session, src->payload, o->text) ? ERR_OK : ERR_NOT_FOUND;
}

/* The type may have a schema by now, or another one. Call this last: a blob is read again for each call. */
static enum err check_schema(struct edit *x, struct outcome *o, const struct source *src)
{
	const struct type *type = types_find(x->s->state.types, src->head.type);
	if (!blob_needs_check(type, src->head.payload)) {
		const bool verifies = type && type_verifies(type);
		shard_looks(x->s, verifies ? type_looks(type, src->payload.len) : 0);
		return types_check(x->s->state.types, src->head.type, src->head.fingerprint, src->head.payload,
				   src->payload, o->text);
	}

	enum err e = x->done > 0 ? ERR_AGAIN : type_admits(type, src->head.fingerprint, o->text);
	return e == ERR_OK ? blob_check(x->c, type, src->payload, &o->cause, o->text) : e;
}

/* The source's head for a rerun with a payload of this kind. It loses the message that was sent with the source. With a corrected payload,
 * it also loses the header in which the Python package describes the old one. */
static struct span rerun_head(struct span bytes, uint8_t kind, bool is_corrected, struct buf *room)
{
	struct task_head head;
	char why[128];
	uint32_t kept = 0;
	enum err e = task_head_decode(bytes, &head, why);
	ENSURE(e == ERR_OK);

	for (uint32_t i = 0; i < head.header_count; i++)
		if (!is_corrected || !span_eq(head.headers[i].name, span_str("hillock-types")))
			head.headers[kept++] = head.headers[i];
	if (kept == head.header_count && head.payload == kind && head.topic.len == 0)
		return bytes;

	head.header_count = kept;
	head.payload = kind;
	head.topic = head.message = span_of(NULL, 0);
	task_head_encode(room, &head);
	return buf_span(room);
}

/* `reserved` bytes of the batch must stay free. */
static enum err submit_again(struct edit *x, struct outcome *o, struct source *src, size_t reserved)
{
	struct blob_ref ref;
	enum err e = ERR_OK;
	src->head.principal = span_str(x->c->session->scope != 0 ? x->c->session->who.name : "");

	if (x->m->has_payload)
		e = correct(x, o, src, &ref);
	else if (!src->has_payload)
		e = refuse_with(o->text, ERR_WRONG_STATE,
			   "the payload of task %llu was not kept; give a payload, or see the queue's history_payload",
			   (unsigned long long)o->task);
	if (e != ERR_OK)
		return e;

	if (!log_has_room(x->s, RECORD_EXTRA_BYTES + src->head_bytes.len + src->payload.len + reserved))
		return ERR_AGAIN;
	e = check_schema(x, o, src);
	if (e != ERR_OK)
		return e;

	struct buf head = { NULL, 0, 0 };
	const uint32_t size = (uint32_t)src->payload.len;
	struct task_copy copy = {
		.refusal = &o->cause,
		.source = o->task, .corrected = x->m->has_payload, .succeeded = src->view.state == TASK_DONE,
		.from = { .principal = src->head.principal, .root = src->view.root },
		.head = &src->head, .head_bytes = src->head_bytes, .sizes = { &size, 1 }, .payload = src->payload,
	};
	if (copy.corrected || src->head.topic.len > 0)
		copy.head_bytes = rerun_head(src->head_bytes, src->head.payload, copy.corrected, &head);
	src->head.topic = src->head.message = span_of(NULL, 0);
	usage_submits(x->c->session, &copy.from);

	if (copy.head_bytes.len > LIMIT_HEAD_BYTES)
		e = refuse_with(o->text, ERR_TOO_BIG, "the task's options and headers leave no room to name a blob");
	else
		e = propose_copy(x, o, &copy);
	buf_free(&head);
	return e;
}

static enum err rerun(struct edit *x, struct outcome *o, struct source *src)
{
	struct found_task task;
	enum err e = source_for_copy(x, o, src, vnet_short(src->queue));
	if (e == ERR_OK)
		e = look_up(x, o->task, ACCESS_SEE, &task, o->text);
	if (e != ERR_OK)
		return e;

	const struct repair repair = { x->c, x->m, o->task, &o->repair_cause, o->text };
	struct rerun_source source = { &src->head, src->view.state, src->view.acquired, src->view.code, { NULL, 0 } };
	if (task.in_history) {
		source.deliveries = task.row.info.acquired;
		source.code = task.row.info.code;
		source.archived_steps = task.row.steps;
	}

	struct buf ids = { NULL, 0, 0 };
	e = repair_check_rerun(&repair, source, &ids);
	if (e == ERR_OK)
		e = submit_again(x, o, src, ids.len);

	const struct u64s children = { (const uint64_t *)(const void *)ids.data, (uint32_t)(ids.len / sizeof(uint64_t)) };
	if (e == ERR_OK) /* its room is reserved, and the rerun is on its way in any case */
		(void)!steps_propose_disown(x->s->tasks, x->s->log, o->task, children, o->text);
	buf_free(&ids);
	return e;
}

/* ---- erase and drop ---- */

static enum err erase(struct edit *x, struct outcome *o, struct source *src)
{
	struct blobs *blobs = tasks_blobs(x->s->tasks);
	struct blobs_stats stats;
	struct blob *named = NULL;
	char why[256];

	blobs_get_stats(blobs, &stats);
	if (stats.idle > 0) { /* one of them may be its payload */
		if (source_read(x, o->task, src) == ERR_AGAIN)
			return ERR_AGAIN;
		const bool has_blob = src->has_payload && src->head.payload == PAYLOAD_BLOB;
		if (has_blob && blobs_named(blobs, vnet_of(src->queue), src->payload, &named, why) != ERR_OK)
			named = NULL;
	}

	struct span vnet = src->queue.len > 0 ? vnet_of(src->queue) : span_str(x->c->session->vnet);
	return tasks_propose_erase(x->s->tasks, x->s->log, o->task, vnet, named, &x->released, &o->records, o->text);
}

/* Other nodes may have rows up to this id that the leader's history lacks; 0 = none. */
static uint64_t others_know_up_to(const struct shard *s)
{
	uint64_t complete_from = s->history ? history_lately_complete_from_task(s->history) : UINT64_MAX;
	return s->config.cluster && complete_from > 0 ? MIN_OF(complete_from - 1, tasks_newest(s->tasks)) : 0;
}

/* The other nodes know nothing of the session. So they get only its namespace, in which no rule may restrict it. */
static bool may_erase_unseen(const struct session *session)
{
	const uint16_t verbs = 1u << ACCESS_SEE | 1u << ACCESS_CONTROL;
	return !session->who.guest && (session->always & verbs) == verbs;
}

static enum err propose_erase_rows(const struct session *session, struct row_filter *filter, char text[256])
{
	struct buf bytes = { NULL, 0, 0 };
	enum err e = ERR_TOO_BIG;
	filter->vnet = span_str(session->vnet);
	row_filter_put(&bytes, filter);

	(void)snprintf(text, 256, "the filters are too long");
	if (bytes.len <= ERASE_FILTER_BYTES_MAX)
		e = tasks_propose_erase_rows(session->shard->log, filter->vnet, filter->low, filter->high,
					     buf_span(&bytes), text);
	buf_free(&bytes);
	return e;
}

/* For an id that the leader does not know. `e` is the refusal that it has got. */
static enum err erase_unknown(struct edit *x, struct outcome *o, enum err e)
{
	if (o->task == 0 || o->task > others_know_up_to(x->s))
		return e;
	if (!may_erase_unseen(x->c->session))
		return refuse_with(o->text, e,
			      "task %llu not found; to erase it on the other nodes, "
			      "you need \"see\" and \"control\" on the whole namespace",
			      (unsigned long long)o->task);

	e = propose_erase_rows(x->c->session, &(struct row_filter){ .low = o->task, .high = o->task }, o->text);
	o->records = e == ERR_OK;
	return e;
}

/* A TaskErase without ids. It concerns only the tasks that a search on the leader cannot find. */
static enum err erase_by_filter(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct vnet_name room;
	struct row_filter filter = { .low = 1, .high = others_know_up_to(c->s), .match = *m };
	char text[256] = "other nodes may have older tasks that match; to erase them, "
			 "you need \"see\" and \"control\" on the whole namespace";
	filter.match.name = m->name.len ? vnet_full(c->session, m->name, &room) : m->name;

	const bool name_unresolved = m->name.len > 0 && filter.match.name.len == 0;
	if (filter.high == 0 || name_unresolved) {
		admin_wait(c, correlation, 0);
		return ERR_OK;
	}

	enum err e = may_erase_unseen(c->session) ? propose_erase_rows(c->session, &filter, text) : ERR_PERMISSION;
	if (e == ERR_OK)
		admin_wait(c, correlation, 1);
	else
		admin_reply(c, correlation, e, text, 0);
	return ERR_OK;
}

static void find_about(struct edit *x, uint64_t subject, uint32_t most)
{
	x->about_count = tasks_about(x->s->tasks, subject, x->about, most + 1);
}

/* Also erases the tasks that find_about has found. `e` is the outcome so far. If the subject is no longer known, `vnet` is
 * empty, and the caller needs the permission on each of them. */
static enum err erase_about(struct edit *x, struct outcome *o, enum err e, struct span vnet, bool known)
{
	if (e != ERR_OK && e != ERR_NOT_FOUND)
		return e;

	const uint64_t *tasks = x->about;
	char why[256];
	uint32_t denied = 0; /* they take no room in the log, so nothing else bounds their cost */
	for (uint32_t i = 0; i < x->about_count && denied <= ABOUT_DENIED_MAX; i++) {
		struct found_task about;
		struct task_view view;
		uint32_t records = 0;
		if (!known && task_lookup(x->c->session, NULL, tasks[i], ACCESS_CONTROL, &about, why) != ERR_OK) {
			denied++;
			continue;
		}

		/* Until now, the caller may have had no right to any of them, so only the first few were listed. */
		const bool is_first_permitted = !known && i == denied;
		if (is_first_permitted)
			find_about(x, o->task, ABOUT_MAX);

		/* A task that cannot be shown is only proposed, and in its subject's namespace. */
		if (tasks_show(x->s->tasks, tasks[i], &view))
			vnet = vnet_of(tasks_queue_name(x->s->tasks, view.queue));

		const bool proposed = i != ABOUT_MAX && tasks_propose_erase(x->s->tasks, x->s->log, tasks[i], vnet, NULL,
									    &x->released, &records, why) == ERR_OK;
		if (!proposed)
			return refuse_with(o->text, ERR_RESOURCE_EXHAUSTED, "more tasks hold data of task %llu; erase it again",
				      (unsigned long long)o->task);
		o->records += records;
		e = ERR_OK;
	}
	return e;
}

static enum err erase_known(struct edit *x, struct outcome *o, struct source *src)
{
	find_about(x, o->task, ABOUT_MAX);
	const size_t about_bytes = MIN_OF((size_t)x->about_count * ERASURE_BYTES, (size_t)x->s->config.batch_bytes / 2);
	if (!log_has_room(x->s, RECORD_EXTRA_BYTES + about_bytes))
		return ERR_AGAIN;

	return erase_about(x, o, erase(x, o, src), vnet_of(src->queue), true);
}

/* The task may only be hidden from the caller. So this waits for no room, which would show in the length of the reply. */
static enum err erase_not_found(struct edit *x, struct outcome *o)
{
	find_about(x, o->task, ABOUT_DENIED_MAX);
	return erase_about(x, o, erase_unknown(x, o, ERR_NOT_FOUND), span_of(NULL, 0), false);
}

static enum err drop(struct edit *x, struct outcome *o)
{
	enum err e = tasks_propose_drop(x->s->tasks, x->s->log, o->task, o->text);
	o->records = e == ERR_OK;
	return e;
}

/* ---- the request ---- */

static enum err edit_one(struct edit *x, struct outcome *o)
{
	struct source src;
	enum err e = log_has_room(x->s, RECORD_EXTRA_BYTES) ? source_find(x, o, &src) : ERR_AGAIN;
	if (e == ERR_NOT_FOUND && x->m->verb == VERB_TASK_ERASE)
		return erase_not_found(x, o);
	if (e != ERR_OK)
		return e;

	switch (x->m->verb) {
	case VERB_TASK_MOVE: return move(x, o, &src);
	case VERB_TASK_RERUN: return rerun(x, o, &src);
	case VERB_TASK_ERASE: return erase_known(x, o, &src);
	default: return drop(x, o);
	}
}

static void reply(struct conn *c, uint32_t correlation, const struct outcome *all, uint32_t count)
{
	struct task_info *rows = zalloc(size_mul(count, sizeof *rows));
	struct audit_reply audited = { ERR_OK, "", 0, 0 };
	for (uint32_t i = 0; i < count; i++) {
		const struct outcome *o = &all[i];
		const struct cause cause = o->repair_cause.reason[0] ? cause_kept(&o->repair_cause) : o->cause;
		const bool has_own_cause = o->code != ERR_OK && cause.reason.len > 0;
		const char *principal = c->session ? c->session->who.name : NULL;
		rows[i] = (struct task_info){ .task = o->task, .code = o->code,
					      .cause = has_own_cause ? cause : cause_of_code((enum err)o->code, principal),
					      .reason = span_str(o->code ? o->text : ""),
					      .replaced_by = o->code ? 0 : o->copy };
		audited.count += o->code == ERR_OK;
		if (audited.code == ERR_OK) /* the audit gets the first error */
			audited.code = (enum err)o->code;
	}

	audit_finished(c, correlation, &audited);
	if (!c->gone && !c->closing) {
		c->s->answer.kind = FRAME_REPLY;
		c->s->answer.reply = (struct msg_reply){ .count = audited.count, .tasks = rows, .task_count = count };
		msg_encode(conn_out(c), &c->s->answer, correlation, NULL, 0);
		conn_touch(c);
	}
	free(rows);
}

/* The outcomes are in p->spec, and p->affected is the one whose records come next. */
static void edit_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	struct outcome *all = (struct outcome *)(void *)p->spec.data;
	while (all[p->affected].records == 0)
		p->affected++;

	struct outcome *o = &all[p->affected];
	if (!o->decided && applied->affected == 0) {
		const enum err code = applied->code ? (enum err)applied->code : ERR_WRONG_STATE;
		for (uint32_t i = 0; i <= o->together; i++)
			o[i].code = (uint16_t)refuse_with(o[i].text, code,
						     "task %llu or its queue changed at the same moment; try again",
						     (unsigned long long)o[i].task);
	}
	o->decided = true;
	o->records--;

	if (p->records > 1)
		return;
	s->upkeep->edits--;
	reply(p->conn, p->correlation, all, (uint32_t)(p->spec.len / sizeof *all));
}

bool admin_may_edit(struct conn *c, uint32_t correlation)
{
	if (tasks_may_write(c->s->tasks, FORMAT_EDITS))
		return true;
	admin_reply(c, correlation, ERR_UNSUPPORTED, "this request needs version 0.3.0 on every node of the cluster", 0);
	return false;
}

static bool erases_by_filter(const struct msg_request *m)
{
	if (m->verb != VERB_TASK_ERASE || m->tasks.count > 0)
		return false;

	const size_t text_bytes = m->name.len + m->type.len + m->key.len + m->group.len + m->text.len + m->header.len +
				  m->worker.len + m->flow_key.len;
	const bool by_outcome = m->state != TASK_UNKNOWN || m->code;
	const bool by_time = m->from_ms || m->to_ms;
	return text_bytes > 0 || by_outcome || by_time;
}

/* Why the fields of the request do not fit its verb, or NULL. */
static const char *request_problem(const struct msg_request *m)
{
	if (m->tasks.count == 0 && !erases_by_filter(m))
		return "a task id is required";
	if ((m->verb == VERB_TASK_MOVE) != (m->target.len > 0))
		return "a move needs a target queue, and no other request takes one";
	if (m->has_payload && (m->verb != VERB_TASK_RERUN || m->tasks.count > 1))
		return "a corrected payload is for the rerun of one task";
	return NULL;
}

static enum err check_request(const struct session *session, const struct msg_request *m, char text[256])
{
	const char *wrong = request_problem(m);
	(void)snprintf(text, 256, "%s", wrong ? wrong : "");
	if (wrong)
		return ERR_INVALID_INPUT;

	if (m->target.len == 0)
		return ERR_OK;
	if (!name_ok("queue name", m->target, text))
		return ERR_INVALID_INPUT;
	return permit(session, ACCESS_CONTROL, m->target, text) ? ERR_OK : ERR_PERMISSION;
}

/* A search that is too large keeps the lowest ids. So the request ends before a finished task that is out of order. */
static enum err search_history(struct edit *x)
{
	const uint64_t *tasks = x->m->tasks.at;
	uint64_t last = 0;
	for (uint32_t i = 0; i < x->count; i++) {
		if (tasks_has_payload(x->s->tasks, tasks[i]))
			continue;
		if (tasks[i] < last)
			x->count = i;
		last = tasks[i];
	}

	enum history_bodies bodies = BODIES_NONE;
	if (x->m->verb == VERB_TASK_RERUN)
		bodies = BODIES_WHOLE;
	else if (x->m->verb == VERB_TASK_ERASE)
		bodies = BODIES_CUT;

	enum err e = task_search_ids(x->c, tasks, x->count, ACCESS_CONTROL, bodies, &x->history);
	x->history_cut = e == ERR_TOO_BIG;
	return x->history_cut ? ERR_OK : e;
}

enum err admin_edit(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	char text[256];
	enum err e = check_request(c->session, m, text);
	if (e != ERR_OK) {
		admin_reply(c, correlation, e, text, 0);
		return ERR_OK;
	}
	if (m->verb != VERB_DLQ_REMOVE && !admin_may_edit(c, correlation))
		return ERR_OK;
	if (erases_by_filter(m))
		return erase_by_filter(c, m, correlation);
	if (c->s->upkeep->edits == EDITS_MAX)
		return ERR_AGAIN;

	struct edit x = { .c = c, .s = c->s, .m = m, .count = MIN_OF(m->tasks.count, (uint32_t)EDIT_TASKS_MAX) };
	if (search_history(&x) == ERR_AGAIN)
		return ERR_AGAIN;

	struct buf outcomes = { NULL, 0, 0 };
	x.all = (struct outcome *)(void *)buf_extend(&outcomes, x.count * sizeof *x.all);
	for (uint32_t i = 0; i < x.count; i++)
		x.all[i] = (struct outcome){ .task = m->tasks.at[i] };

	struct buf about = { NULL, 0, 0 };
	if (m->verb == VERB_TASK_ERASE)
		x.about = (uint64_t *)(void *)buf_extend(&about, (ABOUT_MAX + 1) * sizeof *x.about);

	uint32_t records = 0;
	while (x.done < x.count) {
		struct outcome *o = &x.all[x.done];
		e = edit_one(&x, o);
		if (e == ERR_AGAIN)
			break;
		o->code = (uint16_t)e;
		records += o->records;
		x.done += 1 + o->together;
	}

	buf_free(&about);
	map64_free(&x.released, NULL);
	shard_looks(c->s, 16 * (uint64_t)MAX_OF(x.done, records));
	audit_number(c->s, "handled", x.done);
	outcomes.len = x.done * sizeof *x.all;

	if (records > 0) {
		c->s->upkeep->edits++;
		confirm_push(c->s, &(struct pending){ .applied = edit_applied, .origin = APPLIED_ADMIN,
						      .records = records, .conn = c, .correlation = correlation,
						      .spec = outcomes });
		return ERR_OK;
	}

	if (x.done > 0)
		reply(c, correlation, x.all, x.done);
	buf_free(&outcomes);
	return x.done > 0 ? ERR_OK : ERR_AGAIN;
}
