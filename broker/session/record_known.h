/* broker/session/record_known.h: which records this version can apply, and which format of a store each of them takes. */
#pragma once

#include "storage/log/log.h"

/* ERR_OK, or ERR_FOREIGN and a text: a later version has written it. For log_config; ctx is not used. */
enum err record_known(void *ctx, const struct log_record *record, char text[256]);
/* The first format of a store that may have such a record. For log_config. */
uint32_t record_format(void *ctx, const struct log_record *record);
