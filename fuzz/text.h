/* fuzz/text.h: an input as a string. Not by strndup: ASan's strict checks want its source to end in a zero. */
#pragma once

#include "wire/base/base.h"

/* The caller's to free. */
static inline char *text_copy(const void *data, size_t size)
{
	char *text = calloc(size + 1, 1);
	ENSURE(text != NULL);
	return size ? memcpy(text, data, size) : text;
}
