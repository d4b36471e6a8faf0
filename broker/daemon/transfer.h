/* broker/daemon/transfer.h: `hillockd upload` and `hillockd download` move the archive of `hillock backup` between a pipe and S3. They are
 * commands of hillockd because the `hillock` command does not link libcurl.
 *
 * 1. An upload becomes an object only if its input was a whole archive. So a backup that fails or is killed leaves no object.
 * 2. Neither command writes a file, and the memory that they use does not depend on the size of the archive. */
#pragma once

#include "broker/settings/config.h"

bool transfer_is_command(const char *word);
/* Runs such a command on s3://BUCKET/KEY, with the blob_s3_ settings other than bucket and prefix. Returns the exit code. */
int transfer_run(const struct config *c, const char *command, const char *url);
