/* broker/refusals/refuse.h: how a function that explains its errors in `text` refuses a request. */
#pragma once

#include "wire/base/err.h"
#include "wire/base/span.h"

#define LOG_BATCH_FULL "the current log batch is full; try again"

/* Writes the reason into `text`, and returns `code`. */
enum err refuse_with(char text[256], enum err code, const char *format, ...) PRINTF_LIKE(3, 4);

/* The same for a record that the log cannot take before its next flush. */
enum err refuse_batch_full(char text[256]);
