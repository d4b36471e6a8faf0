/* tools/gateway/rxon/rxon_text.h: the bodies of RXON, read and written, in both dialects.
 *
 * Payloads and results pass as the text that they are: no number is rounded, no key moves. */
#pragma once

#include <jansson.h>

#include "clientlib/hillock.h"
#include "tools/cmd/cli.h"
#include "wire/msg/msg.h"

enum { LEASE_TEXT = 48, WORKER_ID_MAX = 128, PARAMS_WARNING = 1024 };

/* ---- rxon_read.c ---- */

json_t *rxon_parse(struct span text, json_error_t *error); /* any value; all numbers are reals */
/* The text of a member of an object that rxon_parse has taken; empty: there is none, or it is null. */
struct span rxon_member(struct span object, const char *key);
bool rxon_lease_read(const char *text, struct task_ref *out);
bool rxon_is_b3(const char *version);

/* What a worker offers. Begin with zeros. */
struct offer {
	json_t *skills, *hot; /* lists of names */
	json_t *costs, *hash; /* millionths by skill; of its skills, in its own words */
	json_t *warning;      /* names the resources that did not become parameters; NULL if all did */
	char *params;
};
/* From a registration, or from a heartbeat, which changes only what it says. -1: refused, nothing has changed; else whether it has. */
int rxon_offer_read(struct offer *o, const json_t *body, bool registration, char why[256]);
bool rxon_offer_stale(const struct offer *o, const json_t *heartbeat); /* it has other skills than it has told */
void rxon_offer_free(struct offer *o);

/* The object with `status`, `data` and `error`: the body itself, or its member `result`, which the first Avtomatika SDK sends. */
const json_t *rxon_outcome_object(const json_t *body);
/* HLK_OK and the result; else HLK_CANCELLED or a class, and a text with its zero. */
int rxon_outcome_read(const json_t *body, struct span text, struct buf *out);

struct news { struct task_ref lease; double progress; /* below 0: a line for the log */ char text[LIMIT_TEXT_BYTES]; };
bool rxon_news_read(const json_t *body, struct span text, struct news *out); /* false: it is of no task */

/* ---- rxon_python.c ---- */

/* As rxon_parse, but NaN and Infinity become null, also in `text`. Escapes that jansson refuses are U+FFFD in the value only. */
json_t *rxon_parse_result(struct buf *text, json_error_t *error);

/* ---- rxon_params.c ---- */

/* Returns the parameters in their text form, which you free. `warning` is empty unless a resource was left out. */
char *rxon_params_read(const json_t *registration, char warning[PARAMS_WARNING]);

/* ---- rxon_outline.c ---- */

/* The outline of a JSON object is its top level, with nested values and long strings emptied. It needs little memory, whatever the size
 * of the object. Start with zeros, add the bytes in pieces, and free `text`. */
struct outline {
	struct buf text;
	size_t depth, string_at;
	bool quoted, escaped;
	bool extra; /* there are bytes before or after the object */
};
void outline_add(struct outline *o, struct span bytes);

/* ---- rxon_metadata.c ---- */

enum { METADATA_HEADERS = 3, METADATA_BYTES = 12000 };
_Static_assert(METADATA_BYTES <= METADATA_HEADERS * (LIMIT_TEXT_BYTES - 3), "a header may end three bytes early, before a character");
struct metadata_room { char values[METADATA_HEADERS][LIMIT_TEXT_BYTES + 1]; };

/* `text` is valid JSON of at most METADATA_BYTES. Returns the number of headers, whose values are in `room`. */
size_t rxon_metadata_split(struct span text, struct metadata_room *room, struct hlk_header *out);
bool rxon_is_metadata_header(const char *name);
/* Appends the text, which any producer may have written. */
void rxon_metadata_join(struct buf *out, const struct hlk_task_info *task);

/* ---- rxon_write.c ---- */

struct span rxon_without_bom(struct span text);
void rxon_put(struct buf *out, const char *text);
void rxon_put_string(struct buf *out, struct span text); /* in quotes */
void rxon_lease_write(struct task_ref lease, char out[LEASE_TEXT]);
void rxon_job_write(struct buf *out, const struct hlk_task_info *task);
void rxon_params_write(struct buf *out, struct span payload); /* always an object */
/* file: where a large payload is; its key is the whole URI. The worker gets it unless the task's payload is a JSON object. */
void rxon_task_write(struct buf *out, const struct hlk_task_info *task, struct task_ref lease, const struct hlk_reference *file, bool b3);
