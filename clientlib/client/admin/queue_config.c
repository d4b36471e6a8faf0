/* clientlib/client/admin/queue_config.c: sets and reads any queue setting by its name in wire/base/queue_settings.h. */
#include "admin_private.h"
#include "clientlib/client/client.h"

#include "wire/base/nearest.h"

#define NAME(name, ...) #name,
static const char *const names[] = { QUEUE_SETTINGS(NAME) };
#undef NAME

/* Returns the position in the table, or -1 after setting the client's error. */
static int setting_index(struct hlk *c, const char *name)
{
	struct nearest nearest = { .word = name ? name : "" };
	for (int i = 0; i < QUEUE_SETTINGS_COUNT; i++) {
		if (strcmp(names[i], nearest.word) == 0)
			return i;
		nearest_try(&nearest, names[i], names[i]);
	}
	(void)error_set(c, HLK_INVALID_INPUT, "unknown queue setting \"%.60s\"%s%s", nearest.word, nearest.best ? "; the nearest is " : "",
			nearest.best ? nearest.best : "");
	return -1;
}

int hlk_queue_configure(struct hlk *c, const char *queue, const struct hlk_setting *settings, size_t count)
{
	struct queue_settings changes = QUEUE_SETTINGS_UNSET;
	for (size_t i = 0; i < count; i++) {
		int index = setting_index(c, settings[i].name);
		if (index < 0)
			return HLK_INVALID_INPUT;
		if (settings[i].value < 0)
			return error_set(c, HLK_INVALID_INPUT, "the queue setting %s cannot be negative", names[index]);
		memcpy((char *)&changes + (size_t)index * sizeof(int64_t), &settings[i].value, sizeof(int64_t));
	}
	return admin_change(c, VERB_QUEUE_SET, queue, &changes, "queue set");
}

static void copy_values(const struct hlk_queue_row *row, void *values)
{
	memcpy(values, admin_row_settings(row), sizeof(struct queue_settings));
}

int hlk_queue_get(struct hlk *c, const char *queue, struct hlk_setting *settings, size_t count)
{
	int64_t values[QUEUE_SETTINGS_COUNT] = { QUEUE_SETTINGS(QUEUE_SETTING_UNSET) };
	int code = hlk_queue_show(c, queue, copy_values, values);
	for (size_t i = 0; i < count && code == HLK_OK; i++) {
		int index = setting_index(c, settings[i].name);
		if (index < 0)
			return HLK_INVALID_INPUT;
		if (values[index] < 0)
			return error_set(c, HLK_UNSUPPORTED, "this broker is too old to have the queue setting %s", names[index]);
		settings[i].value = values[index];
	}
	return code;
}
