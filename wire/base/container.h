/* wire/base/container.h: the memory limit and CPU quota of this process's cgroup, version 1 or 2. A container runtime and systemd both
 * set them there. The limit that counts is the smallest of the cgroup and its ancestors. */
#pragma once

#include "base.h"

struct container {
	uint64_t memory_bytes;      /* the process is killed or throttled above this (memory.max, memory.high); 0 = no limit */
	uint64_t memory_kill_bytes; /* it is killed above this; 0 = no limit */
	uint64_t cpu_permille;      /* 1000 = one processor; 0 = no quota */
	uint32_t cpus;              /* processors that the process may run on; 0 = not known */
	bool memory_unknown;        /* the memory cgroup is not visible in this file system, so there may be a limit all the same */
	char memory_stat[512];      /* path of memory.stat where socket buffers count against the limit (version 2), else "" */
};

/* `root` is put in front of every path: "" for the real system. */
void container_read(const char *root, struct container *out);

/* Measures what this process takes of the limit. Its files stay open, so it works inside a sandbox. */
struct container_meter { int statm, memory_stat; }; /* -1 = not available */
struct container_meter container_meter_open(const char *root, const struct container *container);
/* Bytes that the kernel cannot reclaim: anonymous pages of the process, and socket buffers of its cgroup where those count. With `trim`,
 * free pages of the heap are first returned to the kernel. */
uint64_t container_meter_read(const struct container_meter *meter, bool trim);
