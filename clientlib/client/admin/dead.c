/* clientlib/client/admin/dead.c: dead letters, counted by queue, type, class and text. In the flow: pages of hlk_task_find -> DEAD ->
 * rows. */
#include "clientlib/client/client.h"

struct tally {
	struct map64 places; /* hash of what a row counts -> its place */
	struct hlk_dead_row *rows;
	uint32_t count, cap;
};

/* Workers choose the texts, so it is a hash that they cannot steer. */
static uint64_t hash_of(const struct hlk_task_row *task)
{
	const char *const texts[] = { task->queue, task->type, task->reason };
	struct sha256 s;
	uint8_t digest[SHA256_BYTES];
	uint64_t hash;
	sha256_begin(&s);
	sha256_add(&s, span_of(&task->code, sizeof task->code));
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		sha256_add(&s, span_of(texts[i], strlen(texts[i]) + 1));
	sha256_end(&s, digest);
	memcpy(&hash, digest, sizeof hash);
	return hash | 1;
}

static void count_one(const struct hlk_task_row *task, void *ctx)
{
	struct tally *t = ctx;
	uint64_t hash = hash_of(task);
	const struct map64_slot *known = map64_find(&t->places, hash);
	t->rows = array_room(t->rows, &t->cap, t->count, sizeof *t->rows);
	struct hlk_dead_row *row = &t->rows[known ? known->value : t->count];
	if (!known) {
		*row = (struct hlk_dead_row){ .queue = strdup(task->queue), .type = strdup(task->type), .text = strdup(task->reason),
					      .code = task->code, .task = task->task, .first_ms = task->settled_ms };
		ENSURE(row->queue && row->type && row->text);
		map64_add(&t->places, hash, t->count++, NULL);
	}
	row->count++;
	row->first_ms = MIN_OF(row->first_ms, task->settled_ms);
	row->last_ms = MAX_OF(row->last_ms, task->settled_ms);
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
	struct tally t = { 0 };
	uint64_t at = cursor ? *cursor : 0;
	int code;
	dead.state = "dead";
	do
		code = hlk_task_find(c, &dead, 1000, &at, count_one, &t);
	while (code == HLK_OK && at != 0 && (pages == 0 || --pages > 0));
	if (code == HLK_OK && cursor)
		*cursor = at;
	if (t.count > 0)
		qsort(t.rows, t.count, sizeof *t.rows, most_first);
	for (uint32_t i = 0; i < t.count; i++) {
		if (code == HLK_OK)
			each(&t.rows[i], ctx);
		free((void *)(uintptr_t)t.rows[i].queue);
		free((void *)(uintptr_t)t.rows[i].type);
		free((void *)(uintptr_t)t.rows[i].text);
	}
	free(t.rows);
	map64_free(&t.places, NULL);
	return code;
}
