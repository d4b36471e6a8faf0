/* storage/io/pages.c: see pages.h.
 *
 * A second process does not get these pages, because each of them would fault again after each fork. */
#include "pages.h"

#include <sys/mman.h>
#include <unistd.h>

#include "wire/base/limits.h"

enum { HUGE_BYTES = 2 << 20, MAPPED_FROM = 2 * HUGE_BYTES };

uint8_t *pages_new(size_t bytes, bool huge)
{
	uint8_t *data = bytes < MAPPED_FROM ? aligned_alloc(DISK_BLOCK, bytes)
					    : mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	ENSURE(data != NULL && data != MAP_FAILED);
	if (bytes >= MAPPED_FROM) {
		(void)madvise(data, bytes, MADV_DONTFORK);
		(void)madvise(data, bytes, huge ? MADV_HUGEPAGE : MADV_NOHUGEPAGE);
	}
	return data;
}

void pages_free(uint8_t *data, size_t bytes)
{
	if (bytes < MAPPED_FROM)
		free(data);
	else
		ENSURE(munmap(data, bytes) == 0);
}

void pages_discard(struct span bytes)
{
	const size_t page = (size_t)sysconf(_SC_PAGESIZE);
	const uintptr_t from = align_up((uintptr_t)bytes.data, page), to = ((uintptr_t)bytes.data + bytes.len) / page * page;

	if (from < to)
		(void)madvise((void *)from, to - from, MADV_DONTNEED);
}
