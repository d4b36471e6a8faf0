/* wire/base/file_watch.c: see file_watch.h. */
#include "file_watch.h"

#include <sys/stat.h>

static uint64_t ns_of(struct timespec t)
{
	return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

/* A missing file has a stamp of zeros. */
static void take_stamps(const struct file_watch *w, struct file_stamp out[FILE_WATCH_FILES])
{
	for (size_t i = 0; i < FILE_WATCH_FILES; i++) {
		struct stat st;
		out[i] = (struct file_stamp){ 0 };
		if (w->paths[i] && w->paths[i][0] && stat(w->paths[i], &st) == 0)
			out[i] = (struct file_stamp){ st.st_dev, st.st_ino, (uint64_t)st.st_size, ns_of(st.st_mtim), ns_of(st.st_ctim) };
	}
}

void file_watch_loading(struct file_watch *w)
{
	take_stamps(w, w->loaded);
	memcpy(w->seen, w->loaded, sizeof w->seen);
	w->retry_in = 0;
}

void file_watch_failed(struct file_watch *w)
{
	w->retry_in = FILE_WATCH_RETRY_LOOKS;
}

enum file_news file_watch_look(struct file_watch *w)
{
	struct file_stamp now[FILE_WATCH_FILES];
	take_stamps(w, now);
	bool settled = memcmp(now, w->seen, sizeof now) == 0;
	memcpy(w->seen, now, sizeof now);
	if (!settled)
		return FILES_SAME;
	if (memcmp(now, w->loaded, sizeof now) != 0)
		return FILES_CHANGED;
	return w->retry_in > 0 && --w->retry_in == 0 ? FILES_RETRY : FILES_SAME;
}
