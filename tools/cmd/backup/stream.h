/* tools/cmd/backup/stream.h: a backup as a tar archive in a pipe. It has the entries of a backup directory: data/..., and then manifest. */
#pragma once

#include "copy.h"

/* These write to standard output. `name` is relative to c->from. All functions return false after a message. */
bool stream_dir(struct copying *c, const char *name);
/* As copy_file. A segment that grows is first copied into memory. */
bool stream_file(struct copying *c, const char *name, bool grows, uint8_t digest[SHA256_BYTES], uint64_t *size);
bool stream_empty_file(const char *name, const struct stat *like);
bool stream_end(struct span manifest);

/* Unpacks standard input into c->to, and the manifest into c->manifest. The identity is called STREAM_IDENTITY until it is verified. */
#define STREAM_IDENTITY "identity.tmp"
bool stream_unpack(struct copying *c, uint64_t *files);
