/* broker/daemon/data_watch.c: see data_watch.h. */
#include "data_watch.h"

#include "broker/session/session.h"
#include "storage/log/watch.h"

struct data_watch data_watch_of(const char *path)
{
	struct data_watch w = { .path = path };
	(void)host_which_dir(path, &w.dir);
	return w;
}

bool data_watch_lost(struct data_watch *w, struct io *io, struct shard *single, char text[256])
{
	struct host_dir now;
	char file[256];
	uint64_t now_ns = io_now_ns(io);
	if (now_ns < w->next_ns)
		return false;
	w->next_ns = now_ns + LOG_WATCH_MS * 1000000ull;
	if (host_which_dir(w->path, &now) && (now.device != w->dir.device || now.inode != w->dir.inode)) {
		(void)snprintf(text, 256, "the data directory %.120s was deleted, moved or replaced while the broker ran; %s", w->path,
			       single ? "put it back, or restore a backup" : "start this node again");
		return true;
	}
	if (!single || !log_files_lost(single->log, file))
		return false;
	(void)snprintf(text, 256, "%.120s; nothing more is confirmed. Check the data directory with hillockd fsck, or restore a backup", file);
	return true;
}
