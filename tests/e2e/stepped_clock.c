/* tests/e2e/stepped_clock.c: a library for LD_PRELOAD that lets another process move this one's clocks forward.
 *
 * STEPPED_CLOCK names a file of 8 bytes: the nanoseconds that are added to every clock but those of CPU time. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static int (*real_clock)(clockid_t id, struct timespec *out);
static _Atomic uint64_t *ahead_ns;

__attribute__((constructor)) static void map_file(void)
{
	const char *path = getenv("STEPPED_CLOCK");
	const int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	*(void **)&real_clock = dlsym(RTLD_NEXT, "clock_gettime");
	ahead_ns = mmap(NULL, sizeof *ahead_ns, PROT_READ, MAP_SHARED, file, 0);
	if (!real_clock || ahead_ns == MAP_FAILED || close(file) != 0)
		abort();
}

__attribute__((visibility("default"))) int clock_gettime(clockid_t id, struct timespec *out)
{
	if (!real_clock)
		map_file();
	const int result = real_clock(id, out);
	if (result != 0 || id < 0 || id == CLOCK_PROCESS_CPUTIME_ID || id == CLOCK_THREAD_CPUTIME_ID)
		return result;
	const uint64_t ns = (uint64_t)out->tv_nsec + atomic_load(ahead_ns);
	out->tv_sec += (time_t)(ns / 1000000000);
	out->tv_nsec = (long)(ns % 1000000000);
	return 0;
}
