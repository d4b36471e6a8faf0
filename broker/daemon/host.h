/* broker/daemon/host.h: what the process asks of the operating system besides struct io: its directory, its limits, its
 * supervisor, its own cost. Only main.c uses it; nothing here runs in the path of a task. */
#pragma once

#include "wire/base/err.h"
#include "wire/base/limits.h"
#include "wire/base/span.h"

/* Opens what is closed of the standard streams, so that no other file gets their numbers and is written to as one of them. */
void host_standard_streams(void);

/* Makes `dir` with mode 0700 where it does not exist; its parent must. ERR_OK also where it is there already as a directory.
 * With text otherwise: ERR_DISK_FULL, or ERR_IO. */
enum err host_make_dir(const char *dir, char text[256]) MUST_CHECK;

/* A broker stamps the file "lock" of its directory with the creation time of that file, which no copy of the file shares. */
enum host_stamp {
	STAMP_OWN,
	STAMP_COPY, /* the stamp of another file, or a store without "lock", as `hillock backup` leaves it */
	STAMP_NONE, /* a new directory, or one that only versions before 0.3.0 have used */
};
/* Call it before the directory is locked. It gives a store without "lock" one that counts as STAMP_COPY from then on. */
enum host_stamp host_stamp_read(const char *dir);
/* If the stamp cannot be written, the next start finds STAMP_NONE. */
void host_stamp_write(const char *dir);

/* Is there nothing of this name, as opposed to something that cannot be looked at? */
bool host_is_missing(const char *path);

/* May the file's group, or all users, read it? False also where there is no such file. The group does not count if root owns the file
 * and we are another user: we then read it through that group. Kubernetes mounts Secrets this way. */
bool host_others_read(const char *path);

/* Can files be made and read in `dir`? 0, or why not: an errno. */
int host_look_dir(const char *dir);
/* Which directory this path names now. Zeros: none. False: the system cannot say. */
struct host_dir { uint64_t device, inode; };
bool host_which_dir(const char *dir, struct host_dir *out);
/* Size of the whole file system of `dir`; 0 = not known. */
uint64_t host_disk_bytes(const char *dir);
/* The physical memory of the machine, and the hard limit on open files. 0 = not known. */
uint64_t host_memory_bytes(void);
uint64_t host_files_max(void);

/* Appends the content of a regular file of at most `max` bytes to `out`. ERR_IO with text where it cannot be read. */
enum err host_read_file(const char *path, size_t max, struct buf *out, char text[256]) MUST_CHECK;

/* Raises the soft limit of open files to at least `files` where the hard limit allows it. Returns the limit now. */
uint64_t host_raise_files(uint64_t files);

/* Tells systemd (NOTIFY_SOCKET), where there is one: "READY=1", "STOPPING=1". Errors are nobody's concern. */
void host_notify(const char *state);

/* The home directory of who started it; NULL = not known. */
const char *host_home(void);

/* The value of an environment variable; NULL if it is unset or empty. */
const char *host_variable(const char *name);

enum { HOST_NAME_BYTES = 256 };
void host_name(char out[HOST_NAME_BYTES]); /* of this machine; "" = not known */

void host_sleep_ms(uint32_t ms); /* only at startup, before there is a loop */

/* Process 1 inherits the orphans of its container, such as those of a probe, and must collect them. Elsewhere this does nothing. */
void host_reap_orphans(void);

/* Is there a supervisor, which starts the process again? */
bool host_supervised(void);

/* Lets everybody connect to the unix socket `path`. False, errno says why: it stays as it is. */
bool host_share_socket(const char *path);

/* Writes all of `text` to standard error; gives up silently where that is gone. */
void host_say(const char *text, size_t len);

/* Milliseconds since 1970, for event lines. */
uint64_t host_wall_ms(void);

/* Opens what host_get_cost reads: done once, before the process gives up the file system. -1 = not to be had. */
int host_open_statm(void);

struct host_cost {
	double cpu_seconds;      /* user and system, this process */
	double thread_seconds;   /* the same, of the calling thread */
	uint64_t resident_bytes; /* 0 = not known */
};
void host_get_cost(int statm, struct host_cost *out); /* statm: from host_open_statm */
