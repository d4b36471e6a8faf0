/* clientlib/client/admin/dead.c: dead letters, counted and selected by their cause. In the flow: pages of hlk_task_find -> DEAD -> rows. */
#include "dead.h"
#include "find.h"

#include "cause.h"

enum { PAGE_TASKS = 1000 };

struct tally {
	struct map64 places; /* hash of what a row counts -> its place */
	struct hlk_dead_row *rows;
	uint32_t count, cap;
	struct buf pattern; /* of the current task */
	bool by_cause;
};

static const char *copy_of(const char *text)
{
	const char *copy = strdup(text);
	ENSURE(copy != NULL);
	return copy;
}

static void free_copy(const char *copy)
{
	free((void *)(uintptr_t)copy);
}

/* Workers choose the texts, so it is a hash that they cannot steer. */
static uint64_t hash_of(const char *const texts[], size_t count)
{
	struct sha256 s;
	uint8_t digest[SHA256_BYTES];
	uint64_t hash;
	sha256_begin(&s);
	for (size_t i = 0; i < count; i++)
		sha256_add(&s, span_of(texts[i], strlen(texts[i]) + 1));
	sha256_end(&s, digest);
	memcpy(&hash, digest, sizeof hash);
	return hash | 1;
}

static void count_one(const struct hlk_task_row *task, void *ctx)
{
	struct tally *t = ctx;
	char cause[CAUSE_ID_DIGITS + 1] = "";
	if (t->by_cause)
		cause_id(task, &t->pattern, cause);

	/* The id of a cause leaves out the namespace, whose name a client sees only from another namespace. */
	const char *vnet = t->by_cause ? task->vnet : "";
	const char *const key[] = { task->queue, task->type, hlk_error_name(task->code), t->by_cause ? cause : task->reason, vnet };
	uint64_t hash = hash_of(key, COUNT_OF(key));
	const struct map64_slot *known = map64_find(&t->places, hash);
	t->rows = array_room(t->rows, &t->cap, t->count, sizeof *t->rows);
	struct hlk_dead_row *row = &t->rows[known ? known->value : t->count];
	if (!known) {
		*row = (struct hlk_dead_row){
			.queue = copy_of(task->queue), .type = copy_of(task->type), .text = copy_of(task->reason), .code = task->code,
			.task = task->task, .first_ms = task->settled_ms, .cause = copy_of(cause), .vnet = copy_of(vnet),
		};
		row->pattern = row->text;
		map64_add(&t->places, hash, t->count++, NULL);
	}

	const bool is_first_to_differ = t->by_cause && row->pattern == row->text && strcmp(row->text, task->reason) != 0;
	if (is_first_to_differ)
		row->pattern = copy_of((const char *)t->pattern.data);

	row->count++;
	row->first_ms = MIN_OF(row->first_ms, task->settled_ms);
	row->last_ms = MAX_OF(row->last_ms, task->settled_ms);
}

static void row_free(const struct hlk_dead_row *row)
{
	if (row->pattern != row->text)
		free_copy(row->pattern);

	const char *const texts[] = { row->queue, row->type, row->text, row->cause, row->vnet };
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		free_copy(texts[i]);
}

static int most_first(const void *left, const void *right)
{
	const struct hlk_dead_row *a = left, *b = right;
	if (a->count != b->count)
		return a->count > b->count ? -1 : 1;
	return (a->task > b->task) - (a->task < b->task);
}

int hlk_dlq_count(struct hlk *c, const struct hlk_task_filter *filter, uint32_t pages, uint64_t *cursor, hlk_dead_fn *each, void *ctx)
{
	struct hlk_task_filter dead = *filter;
	struct tally t = { .by_cause = filter->by_cause != 0 };
	uint64_t at = cursor ? *cursor : 0;
	int code;
	dead.state = "dead";
	do
		code = hlk_task_find(c, &dead, PAGE_TASKS, &at, count_one, &t);
	while (code == HLK_OK && at != 0 && (pages == 0 || --pages > 0));
	if (code == HLK_OK && cursor)
		*cursor = at;
	if (t.count > 0)
		qsort(t.rows, t.count, sizeof *t.rows, most_first);
	for (uint32_t i = 0; i < t.count; i++) {
		if (code == HLK_OK)
			each(&t.rows[i], ctx);
		row_free(&t.rows[i]);
	}
	free(t.rows);
	buf_free(&t.pattern);
	map64_free(&t.places, NULL);
	return code;
}

struct selection {
	const char *cause;
	uint32_t room;           /* for more rows on this page */
	uint64_t first_left_out; /* the first match that did not fit, or 0 */
	struct buf pattern;
	hlk_task_row_fn *each;
	void *ctx;
};

static void select_one(const struct hlk_task_row *task, void *ctx)
{
	struct selection *s = ctx;
	if (s->first_left_out != 0)
		return;

	char cause[CAUSE_ID_DIGITS + 1];
	cause_id(task, &s->pattern, cause);
	if (strcmp(cause, s->cause) != 0)
		return;

	if (s->room == 0) {
		s->first_left_out = task->task;
		return;
	}
	s->room--;
	s->each(task, s->ctx);
}

/* The broker has no such filter, so its pages are as large as they can be. A cursor is the id of the first task of its page. */
int find_by_cause(struct hlk *c, const struct hlk_task_filter *filter, bool for_change, uint32_t limit, uint64_t *cursor,
		  hlk_task_row_fn *each, void *ctx)
{
	if (!cause_id_is_valid(filter->cause))
		return error_set(c, HLK_INVALID_INPUT, "invalid cause \"%.40s\": expected %d hex digits", filter->cause, CAUSE_ID_DIGITS);
	if (!filter->state || strcmp(filter->state, "dead") != 0)
		return error_set(c, HLK_INVALID_INPUT, "only dead letters have a cause, so the filter needs the state \"dead\"");

	struct hlk_task_filter others = *filter;
	struct selection s = { .cause = filter->cause, .room = limit, .each = each, .ctx = ctx };
	others.cause = NULL;
	const int code = for_change ? find_for_change(c, &others, PAGE_TASKS, cursor, select_one, &s)
				    : hlk_task_find(c, &others, PAGE_TASKS, cursor, select_one, &s);
	if (code == HLK_OK && cursor && s.first_left_out != 0)
		*cursor = s.first_left_out;

	buf_free(&s.pattern);
	return code;
}
