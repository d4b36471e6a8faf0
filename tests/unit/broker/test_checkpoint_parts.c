/* tests/unit/broker/test_checkpoint_parts.c: a checkpoint with a part that this version does not know. */
#include "tests/unit/shard_world.h"

#include "broker/session/session.h"

enum { HEAD_BYTES = 16, COUNT_AT = 8, OPTIONAL = 1, TYPES = 2, UNKNOWN = 77 };

struct entry {
	uint32_t id, flags;
	uint64_t bytes;
};

/* Appends a part of five bytes. */
static struct buf with_part(struct span checkpoint, uint32_t id, uint32_t flags)
{
	struct buf out = { NULL, 0, 0 };
	uint32_t count;
	memcpy(&count, checkpoint.data + COUNT_AT, sizeof count);
	const size_t sections = HEAD_BYTES + count * sizeof(struct entry);

	buf_append(&out, checkpoint.data, sections);
	buf_append(&out, &(struct entry){ id, flags, 5 }, sizeof(struct entry));
	buf_append(&out, checkpoint.data + sections, checkpoint.len - sections);
	buf_append(&out, "later\0\0", 8);

	count++;
	memcpy(out.data + COUNT_AT, &count, sizeof count);
	return out;
}

static void only_an_optional_part_is_skipped(void **state)
{
	static const struct {
		uint32_t id, flags;
		enum err want;
	} cases[] = {
		{ UNKNOWN, OPTIONAL, ERR_OK }, { UNKNOWN, 0, ERR_FOREIGN }, { UNKNOWN, OPTIONAL | 2, ERR_FOREIGN }, { TYPES, 0, ERR_DAMAGED },
	};
	struct world w;
	struct buf plain = { NULL, 0, 0 };
	(void)state;
	world_init(&w);
	world_open(&w);
	parts_checkpoint(&w.shard->state, &plain);

	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf changed = with_part(buf_span(&plain), cases[i].id, cases[i].flags);
		const uint32_t sum = parts_checkpoint_sum(&w.shard->state, buf_span(&changed));
		assert_int_equal(sum == parts_checkpoint_sum(&w.shard->state, buf_span(&plain)), (cases[i].flags & OPTIONAL) != 0);

		struct state restored;
		char text[256];
		state_open(&restored, &w.config.tasks);
		assert_int_equal(parts_restore(&restored, buf_span(&changed), text), cases[i].want);
		state_free(&restored);
		buf_free(&changed);
	}

	buf_free(&plain);
	world_close(&w);
}

static void every_step_of_a_drop_belongs_to_a_part(void **state)
{
	(void)state;
	for (enum drop_step step = 0; step < DROP_STEPS; step++)
		assert_true(parts_need_drop_step(step));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_an_optional_part_is_skipped),
		cmocka_unit_test(every_step_of_a_drop_belongs_to_a_part),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
