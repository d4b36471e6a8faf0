/* clientlib/client/admin/edit.c: moves, reruns, erases and drops tasks. In the flow: call -> REQUEST with ids -> broker -> REPLY with a row
 * for each of the first of them -> the next REQUEST with the rest. */
#include "edit.h"
#include "erase_rest.h"

enum { PAGE_TASKS = 1000, INLINE_BYTES_MAX = LIMIT_META_BYTES - 4096 };

struct page { hlk_deed_fn *each; void *ctx; uint32_t asked, handled; };

static void page_rows(struct hlk *c, const struct msg_reply *m, void *arg)
{
	struct page *page = arg;
	(void)c;
	page->handled = MIN_OF(m->task_count, page->asked);
	for (uint32_t i = 0; i < page->handled; i++) {
		struct task_info t;
		struct kept_cause cause;
		msg_reply_task(m, i, &t);
		cause_keep(&cause, t.cause);
		const struct hlk_deed_row row = { .task = t.task, .code = t.code, .text = t.reason.data ? (const char *)t.reason.data : "",
						  .count = t.code == ERR_OK, .new_task = t.replaced_by,
						  .reason = cause.reason, .subject = cause.subject };
		page->each(&row, page->ctx);
	}
}

static const char *name_of(uint16_t verb)
{
	return verb == VERB_TASK_MOVE ? "task move" : verb == VERB_TASK_RERUN ? "task rerun" : verb == VERB_TASK_ERASE ? "task erase" : "dlq rm";
}

int edit_tasks(struct hlk *c, struct msg_request request, const uint64_t *tasks, size_t count, hlk_deed_fn *each, void *ctx)
{
	struct page page = { .each = each, .ctx = ctx };
	for (size_t done = 0; done < count; done += page.handled) {
		page.asked = (uint32_t)MIN_OF(count - done, (size_t)PAGE_TASKS);
		page.handled = 0;
		request.tasks = (struct u64s){ tasks + done, page.asked };
		int code = admin_ask(c, &request, false, name_of(request.verb), page_rows, &page);
		if (code != HLK_OK)
			return code;
		if (page.handled == 0)
			return error_set(c, HLK_MALFORMED, "the broker's reply to %s has no rows", name_of(request.verb));
	}
	return HLK_OK;
}

int hlk_tasks_move(struct hlk *c, const uint64_t *tasks, size_t count, const char *queue, hlk_deed_fn *each, void *ctx)
{
	const struct msg_request request = { .verb = VERB_TASK_MOVE, .target = span_str(queue) };
	if (request.target.len == 0 || request.target.len > LIMIT_NAME_BYTES)
		return error_set(c, HLK_INVALID_INPUT, "the name of the target queue must have 1 to %d bytes", LIMIT_NAME_BYTES);
	return edit_tasks(c, request, tasks, count, each, ctx);
}

struct rerun { int code; uint64_t task; char text[MAP_ERROR_TEXT]; struct kept_cause cause; };

static void rerun_row(const struct hlk_deed_row *row, void *ctx)
{
	struct rerun *rerun = ctx;
	rerun->code = row->code;
	rerun->task = row->new_task;
	cause_keep(&rerun->cause, cause_named(row->reason, row->subject));
	(void)snprintf(rerun->text, sizeof rerun->text, "%s", row->text);
}

/* Puts a corrected payload into the request. A blob is named in `spec`. */
static int set_payload(struct hlk *c, const struct hlk_payload *payload, struct msg_request *request, struct buf *spec)
{
	struct hlk_blob blob = payload->blob;
	request->has_payload = true;
	if (payload->kind == HLK_INLINE && payload->size <= INLINE_BYTES_MAX) {
		request->payload = span_of(payload->data, (size_t)payload->size);
		return HLK_OK;
	}
	if (payload->kind != HLK_INLINE && payload->kind != HLK_BLOB)
		return error_set(c, HLK_UNSUPPORTED, "a corrected payload must be inline or a blob");
	const struct hlk_blob_source source = { .data = payload->data, .size = payload->size };
	struct transit_timer timer = transit_timer_of_client(c);
	int code = payload->kind == HLK_INLINE ? blob_put_wait(c, &source, &timer, &blob, NULL) : HLK_OK;
	if (code != HLK_OK)
		return code;
	blob_info_encode(spec, &(struct blob_info){ .digest = span_of(blob.digest, sizeof blob.digest), .size = blob.size });
	request->spec = buf_span(spec);
	return HLK_OK;
}

static int task_rerun(struct hlk *c, uint64_t task, const struct hlk_payload *payload, bool force, uint64_t *task_out)
{
	struct msg_request request = { .verb = VERB_TASK_RERUN, .force = force };
	struct rerun rerun = { .code = HLK_OK };
	struct buf spec = { NULL, 0, 0 };
	int code = payload ? set_payload(c, payload, &request, &spec) : HLK_OK;
	if (code == HLK_OK)
		code = edit_tasks(c, request, &task, 1, rerun_row, &rerun);
	buf_free(&spec);
	if (task_out)
		*task_out = rerun.task;
	if (rerun.code == HLK_OK)
		return code;

	(void)error_set(c, rerun.code, "%s", rerun.text);
	return error_because(c, cause_kept(&rerun.cause));
}

int hlk_task_rerun(struct hlk *c, uint64_t task, const struct hlk_payload *payload, uint64_t *task_out)
{
	return task_rerun(c, task, payload, false, task_out);
}

int hlk_task_force_rerun(struct hlk *c, uint64_t task, const struct hlk_payload *payload, uint64_t *task_out)
{
	return task_rerun(c, task, payload, true, task_out);
}

bool erase_knows_namespaces(const struct hlk *c)
{
	return !broker_is_before_0_4(c);
}

struct namespaces { void (*each)(const char *name, void *ctx); void *ctx; uint64_t cursor; char *unreached; };

static void take_namespaces(struct hlk *c, const struct msg_reply *m, void *arg)
{
	struct namespaces *x = arg;
	char name[LIMIT_NAME_BYTES + 1];
	(void)c;
	x->cursor = m->next;
	if (x->unreached && m->text.len > 0)
		(void)snprintf(x->unreached, 256, "%.*s", (int)m->text.len, (const char *)m->text.data);
	for (uint32_t i = 0; i < m->stat_count; i++) {
		struct stat_item item;
		msg_reply_stat(m, i, &item);
		(void)snprintf(name, sizeof name, "%.*s", (int)item.name.len, item.name.len ? (const char *)item.name.data : "");
		x->each(name, x->ctx);
	}
}

int erase_each_namespace(struct hlk *c, const char *where, void (*each)(const char *name, void *ctx), void *ctx, char *unreached)
{
	struct namespaces x = { each, ctx, 0, unreached };
	int code;
	do {
		const struct msg_request request = { .verb = VERB_VNET_LIST, .text = span_str(where), .cursor = x.cursor, .partial = true };
		code = admin_ask(c, &request, true, "namespace list", take_namespaces, &x);
	} while (code == HLK_OK && x.cursor != 0);
	return code;
}

bool erase_was_turned_away(const struct hlk *c)
{
	return c->admin.done && c->admin.code == ERR_UNAVAILABLE;
}

static void take_nodes(struct hlk *c, const struct msg_reply *m, void *nodes)
{
	(void)c;
	(void)snprintf(nodes, 256, "%.*s", (int)m->text.len, m->text.len ? (const char *)m->text.data : "");
}

int erase_compact(struct hlk *c, char nodes[256])
{
	return admin_ask(c, &(struct msg_request){ .verb = VERB_COMPACT }, false, "compact", take_nodes, nodes);
}

int hlk_compact(struct hlk *c)
{
	return admin_ask(c, &(struct msg_request){ .verb = VERB_COMPACT }, false, "compact", NULL, NULL);
}
