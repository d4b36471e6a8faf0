/* tools/gateway/rxon/rxon_metadata.c: the `metadata` of a job, which travels in the headers of its task.
 *
 * Its JSON text is the header rxon-metadata. Text that is too long for one header continues in rxon-metadata-2 and rxon-metadata-3. */
#include "rxon_text.h"

static const char *const names[METADATA_HEADERS] = { "rxon-metadata", "rxon-metadata-2", "rxon-metadata-3" };

static bool continues_character(uint8_t byte) { return (byte & 0xc0) == 0x80; }

size_t rxon_metadata_split(struct span text, struct metadata_room *room, struct hlk_header *out)
{
	size_t count = 0;
	ENSURE(text.len <= METADATA_BYTES);

	for (size_t from = 0, to; from < text.len; from = to, count++) {
		/* Other libraries read each header as UTF-8, so no character is cut in two. */
		to = MIN_OF(from + LIMIT_TEXT_BYTES, text.len);
		while (to < text.len && continues_character(text.data[to]))
			to--;

		memcpy(room->values[count], text.data + from, to - from);
		room->values[count][to - from] = '\0';
		out[count] = (struct hlk_header){ names[count], room->values[count] };
	}
	return count;
}

bool rxon_is_metadata_header(const char *name)
{
	for (size_t i = 0; i < METADATA_HEADERS; i++)
		if (strcmp(name, names[i]) == 0)
			return true;
	return false;
}

static const char *header_value(const struct hlk_task_info *task, const char *name)
{
	for (size_t i = 0; i < task->header_count; i++)
		if (strcmp(task->headers[i].name, name) == 0)
			return task->headers[i].value;
	return "";
}

void rxon_metadata_join(struct buf *out, const struct hlk_task_info *task)
{
	for (size_t i = 0; i < METADATA_HEADERS; i++)
		rxon_put(out, header_value(task, names[i]));
}
