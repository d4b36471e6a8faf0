/* tests/unit/storage/test_io_os_image.c: pictures of memory by a second process, and what comes when there is none. */
#include "tests/unit/io_os_world.h"

#include <sys/mman.h>
#include <sys/syscall.h>

enum { WORDS = 1 << 20 };
static const size_t piece = (size_t)16 * DISK_BLOCK;

static struct {
	uint64_t words[WORDS];
	pid_t *child;       /* both processes see it */
	unsigned done;
	struct io_image image;
} view;

/* These two replace the C library's. With large_page set, they behave as on a kernel with pages of that size. */
static size_t large_page;
long __sysconf(int name);

long sysconf(int name)
{
	return name == _SC_PAGESIZE && large_page ? (long)large_page : __sysconf(name);
}

int madvise(void *at, size_t len, int advice)
{
	return (int)syscall(SYS_madvise, at, large_page && advice == MADV_DONTNEED ? align_up(len, large_page) : len, advice);
}

static void make(void *ctx, struct buf *out)
{
	(void)ctx;
	*view.child = getpid();
	buf_append(out, view.words, sizeof view.words);
	memset(view.words, 0xff, sizeof view.words); /* nobody sees it */
}

static void done(void *ctx)
{
	assert_ptr_equal(ctx, &view);
	view.done++;
}

static void begin(struct server *s)
{
	for (uint64_t i = 0; i < WORDS; i++)
		view.words[i] = i * 7;
	view.done = 0;
	*view.child = 0;
	view.image = (struct io_image){ .make = make, .done = done, .ctx = &view };
	io_image(s->io, &view.image);
	assert_int_equal(view.done, 0);
}

static bool is_whole(void)
{
	const uint64_t *words = (const uint64_t *)(const void *)view.image.bytes.data;

	for (uint64_t i = 0; i < WORDS; i++)
		if (words[i] != i * 7)
			return false;
	return view.image.bytes.len == sizeof view.words;
}

static void test_it_is_of_the_instant_of_the_call(void **state)
{
	struct server *s = *state;

	begin(s);
	memset(view.words, 0, sizeof view.words);
	UNTIL(s, view.done == 1);
	assert_int_equal(view.image.res, 0);
	assert_int_equal(view.image.held, 0);
	assert_int_not_equal(*view.child, getpid());
	assert_int_equal(kill(*view.child, 0), -1); /* and it is buried */
	assert_true(is_whole());
	buf_free(&view.image.bytes);
}

static void test_a_child_that_is_killed_has_said_nothing(void **state)
{
	struct server *s = *state;

	begin(s);
	UNTIL(s, view.image.bytes.len > 0);
	assert_int_equal(view.done, 0);
	assert_int_equal(kill(*view.child, SIGKILL), 0);
	UNTIL(s, view.done == 1);
	assert_int_equal(view.image.res, -ECHILD);
	assert_null(view.image.bytes.data);
	begin(s); /* the next one is as good as any */
	UNTIL(s, view.done == 1);
	assert_int_equal(view.image.res, 0);
	buf_free(&view.image.bytes);
}

static void test_it_is_whole_with_pages_of_any_size(void **state)
{
	struct server *s = *state;

	for (large_page = 16 << 10; large_page <= 64 << 10; large_page *= 4) {
		begin(s);
		UNTIL(s, view.done == 1);
		assert_true(view.image.res == 0 && is_whole());
		buf_free(&view.image.bytes);
	}
	large_page = 0;
}

static void test_a_child_that_stands_still_can_be_cancelled(void **state)
{
	struct server *s = *state;

	begin(s);
	UNTIL(s, view.image.bytes.len > 0);
	assert_int_equal(kill(*view.child, SIGSTOP), 0);
	s->io->v->image_cancel(s->io, &view.image);
	UNTIL(s, view.done == 1);
	assert_int_equal(view.image.res, -ECHILD);
}

static void test_without_a_second_process_the_loop_makes_it(void **state)
{
	struct server *s = *state;
	struct rlimit files, few;

	assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
	few = (struct rlimit){ 3, files.rlim_max };
	assert_int_equal(setrlimit(RLIMIT_NOFILE, &few), 0);
	begin(s);
	assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
	assert_int_equal(view.image.held, -EMFILE);
	assert_int_equal(*view.child, getpid());
	UNTIL(s, view.done == 1);
	assert_int_equal(view.image.res, 0);
	assert_true(is_whole());
	buf_free(&view.image.bytes);
}

/* The kernel writes into our memory all the time: what it has been given must stay ours. */
static void test_connections_and_files_go_on_meanwhile(void **state)
{
	struct server *s = *state;
	uint8_t *block = aligned_alloc(DISK_BLOCK, piece);
	int file = s->io->v->open(s->io, "file", IO_CREATE | IO_DIRECT);

	assert_true(block != NULL && file >= 0);
	for (int round = 0; round < 20; round++) {
		begin(s);
		while (view.done == 0) {
			memset(block, round, piece);
			assert_int_equal(io_do(s->io, IO_WRITE, file, block, piece, 0), piece);
			memset(block, 0xff, piece);
			assert_int_equal(io_do(s->io, IO_READ, file, block, piece, 0), piece);
			for (size_t i = 0; i < piece; i += 512)
				assert_int_equal(block[i], round);
		}
		assert_true(view.image.res == 0 && is_whole());
		buf_free(&view.image.bytes);
	}
	s->io->v->close(s->io, file);
	free(block);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		DISK(test_it_is_of_the_instant_of_the_call),
		MEMORY(test_a_child_that_is_killed_has_said_nothing),
		MEMORY(test_it_is_whole_with_pages_of_any_size),
		MEMORY(test_a_child_that_stands_still_can_be_cancelled),
		DISK(test_without_a_second_process_the_loop_makes_it),
		DISK(test_connections_and_files_go_on_meanwhile),
	};

	view.child = mmap(NULL, sizeof *view.child, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	assert_true(view.child != MAP_FAILED);
	return RUN_ON_BOTH(tests);
}
