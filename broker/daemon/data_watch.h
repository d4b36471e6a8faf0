/* broker/daemon/data_watch.h: checks once a second that the next start would find the store that this process writes to. */
#pragma once

#include "host.h"

struct io;
struct shard;

struct data_watch {
	const char *path;
	struct host_dir dir; /* what the path named at the start */
	uint64_t next_ns;
};

struct data_watch data_watch_of(const char *path);
/* True if the process has to stop; `text` says why. `single` is NULL in a cluster, where the node checks its own files (upkeep.h). */
bool data_watch_lost(struct data_watch *w, struct io *io, struct shard *single, char text[256]) MUST_CHECK;
