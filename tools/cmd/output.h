/* tools/cmd/output.h: one way out for every command: rows of JSON objects, printed as a table, as one JSON document or
 * as one JSON object per line.
 *
 * A command builds each row once (jansson) and names the columns a person wants to see. Text from the broker may hold
 * anything: tables show control characters as \xNN, JSON escapes them. Rows are printed as they come, so that a list may have any
 * number of them. */
#pragma once

#include <jansson.h>

#include "wire/base/base.h"
#include "tools/cmd/output/table.h"

/* With OUTPUT_RAW the command writes a payload itself, and no rows are printed. OUTPUT_ID prints only the "id" of a single object. */
enum output_format { OUTPUT_TABLE, OUTPUT_JSON, OUTPUT_JSONL, OUTPUT_RAW, OUTPUT_ID };

struct output {
	enum output_format format;
	bool open;            /* between output_begin and output_end */
	uint64_t rows;        /* since output_begin */
	struct table table;
	int error;            /* errno of the write that failed first; 0 = none */
};

void output_init(struct output *out, enum output_format format);

/* A list: begin, row by row, end. An empty table prints its titles; an empty JSON list is []. The columns are
 * borrowed until the end; rows are taken. Without the end a JSON list stays open: nobody takes a part for the whole. */
void output_begin(struct output *out, const struct column *columns, uint32_t count);
void output_row(struct output *out, json_t *row);
void output_end(struct output *out);
/* Rows that wait for others of their table are printed at once: somebody may be reading along. */
void output_flush(struct output *out);

/* A last line for people, behind a table. */
void output_note(struct output *out, const char *format, ...) PRINTF_LIKE(2, 3);

/* One thing: lines of "title  value", or one JSON object. Takes the object. */
void output_one(struct output *out, const struct column *columns, uint32_t count, json_t *object);

/* One JSON object on a line of its own, whatever -o says, at once: of streams. Takes the object. */
void output_line(struct output *out, json_t *object);

/* The bytes in base64, as a JSON string. */
json_t *output_base64(const uint8_t *data, size_t size);
/* Sets object[key] to the bytes as a string; where they are not UTF-8, in base64 with object[key "_base64"] = true. */
void output_set_bytes(json_t *object, const char *key, const void *data, size_t size);

/* Nobody gets what is written: a list need not go on. */
bool output_broken(const struct output *out);

/* False where something could not be written, with a message on stderr unless the reader has only left. Call before exit. */
bool output_finish(struct output *out) MUST_CHECK;
