/* broker/settings/log_level.h: the values of the setting log_level. */
#pragma once

enum note_level { NOTE_ERROR, NOTE_WARN, NOTE_INFO, NOTE_DEBUG, NOTE_LEVELS };
/* "error", "warn", "info", "debug", NULL. */
extern const char *const note_level_names[NOTE_LEVELS + 1];
