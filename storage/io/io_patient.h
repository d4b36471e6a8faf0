/* storage/io/io_patient.h: a blocking read for starts and offline tools that outlasts a transient read error. */
#pragma once

#include "io.h"

/* As io_do with IO_READ. After EIO it tries three more times, over about 200 ms. */
int64_t io_read_patiently(struct io *io, int file, void *data, size_t len, uint64_t offset) MUST_CHECK;
