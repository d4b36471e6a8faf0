/* broker/settings/config.h: everything an operator may set, in one struct, filled from defaults, then a file, the environment and the
 * command line. The table in settings.def describes every key.
 *
 * A mistake is a start error that names the file and the line; nothing is ever silently corrected. */
#pragma once

#include "wire/base/container.h"
#include "wire/base/err.h"
#include "wire/base/limits.h"
#include "wire/base/span.h"
#include "wire/tls/tls.h"

enum { CONFIG_LISTEN_MAX = 16, CONFIG_TEXT = 512, CONFIG_TOKEN_BYTES = 513 };

enum {
#define TEXT(name, ...) CONFIG_KEY_##name,
#define LIST(name, ...) CONFIG_KEY_##name,
#define NUMBER(name, ...) CONFIG_KEY_##name,
#include "settings.def"
	CONFIG_KEYS_MAX
};

#define CONFIG_LINE_COMMAND UINT32_MAX
#define CONFIG_LINE_ENVIRONMENT (UINT32_MAX - 1)

enum config_blobs { CONFIG_BLOBS_LOCAL, CONFIG_BLOBS_S3, CONFIG_BLOBS_NONE };

/* What a default was derived from: the container's memory limit, the machine's memory, memory_cap, the data volume, or the CPU quota. */
enum config_fit { FIT_NONE, FIT_MEMORY, FIT_MACHINE, FIT_CAP, FIT_VOLUME, FIT_CPU, FIT_ELECTION, FITS };

/* A key that settings files of earlier versions may have, and what to say of it: it is a warning and does nothing. */
struct config_retired { const char *name, *instead; };

/* Durations are milliseconds unless the name says otherwise, sizes are bytes, 0 is "no limit" only where the
 * manual (hillockd --print-config) says so. */
struct config {
	const struct config_retired *retired; /* up to one without a name */

	/* One field for each setting. The strings are owned by this struct. A choice is the index of its word (config_value.c). */
#define TEXT(name, ...) char *name;
#define LIST(name, ...) char *name[CONFIG_LISTEN_MAX]; uint32_t name##_count;
#define NUMBER(name, field, ...) uint64_t field;
#include "settings.def"

	char admin_token[CONFIG_TOKEN_BYTES]; /* no setting: the token in admin_token_file, once it was read; "" = none */
	uint64_t frame_payload_max_bytes;     /* no setting: what follows from the others, by config_settle */

	/* The line of the file where each key of the table was set; 0 = nowhere, or CONFIG_LINE_COMMAND, or CONFIG_LINE_ENVIRONMENT. */
	uint32_t lines[CONFIG_KEYS_MAX];
	uint8_t fitted[CONFIG_KEYS_MAX]; /* enum config_fit, of each key of the table */
	struct container container;      /* set these four before config_check; zeros leave all defaults as they are */
	uint64_t volume_bytes;           /* size of the file system of `data` */
	uint64_t machine_bytes;          /* physical memory */
	uint64_t files_max;              /* the hard limit on open files */
	struct buf warnings; /* lines of text, from config_read and config_settle: what is taken, but not as it was meant */
	const char *file; /* borrowed from config_read; NULL = none was read */
	const char *home; /* borrowed: what ~/ in a path stands for; NULL = unknown */
	char *const *environment; /* borrowed: that of the process, which libconfuse reads too; NULL = empty */
	struct buf variables;     /* each ${VAR} of the file: config_variables.c */
};

/* Fills *c with the defaults of the table. Free with config_free. */
void config_init(struct config *c);
void config_free(struct config *c);

enum { CONFIG_FILE_BYTES_MAX = 1 << 20 };

/* Reads the content of a file over what is there. ERR_INVALID_INPUT: unknown key, bad value or unit, out of range, set twice,
 * or bad syntax; text is "FILE:LINE: what". Keeps `file`, the name for these texts, borrowed in c->file. */
enum err config_read(struct config *c, const char *file, struct span content, char text[CONFIG_TEXT]) MUST_CHECK;

/* Sets one key from the command line. The value of a list may have several items; with `replace` they replace those that it has. */
enum err config_set(struct config *c, const char *key, const char *value, bool replace, char text[CONFIG_TEXT]) MUST_CHECK;

/* What defaults are sized by: the smaller of memory_cap and half of the container's limit. With size = auto and no memory_cap, half of
 * the machine's memory counts too. 0 = there is none of these. */
uint64_t config_memory_budget(const struct config *c);
/* Does size = auto choose this setting? */
bool config_is_automatic(const struct config *c, const char *name);
bool config_is_set(const struct config *c, const char *name); /* by the operator, even to its default */
enum { CONFIG_AUTO_KEY_WINDOW_MS = 3600 * 1000 }; /* the key_window that it gives a new store */
/* For io_os_config.socket_bytes: the kernel's buffers count against a container's limit, too. */
uint32_t config_socket_bytes(const struct config *c);
/* One line with all defaults that were changed for this reason. False: there are none. */
bool config_fit_summary(struct config *c, enum config_fit why, char out[CONFIG_TEXT]);
/* What the process takes before anybody has come: its buffers for receiving, batches under way, code. */
uint64_t config_memory_base(const struct config *c);
/* The number of I/O threads, with auto resolved, and the memory that they add to config_memory_base. */
uint32_t config_io_threads(const struct config *c);
uint64_t config_io_threads_memory(const struct config *c);

/* Checks what concerns more than one key; a default gives way to what was set. Call it after the last change. */
enum err config_check(struct config *c, char text[CONFIG_TEXT]) MUST_CHECK;

/* Makes the best of settings that contradict each other, and have no effect as they are: values are changed to those that will be used, and
 * c->warnings says so, with the names, values and places of both. Call it once, behind config_check. */
void config_settle(struct config *c);
/* Takes over into *now what a running broker can change; both are settled. Names in `waits` what differs and needs a restart ("" =
 * nothing), and returns how many were taken over. */
uint32_t config_change(struct config *now, struct config *next, char waits[CONFIG_TEXT]);
/* Adds a line to c->warnings. */
void config_warn(struct config *c, const char *format, ...) PRINTF_LIKE(2, 3);

/* Writes a complete, commented config file with the values of *c: the manual. */
void config_print(struct config *c, FILE *out);
