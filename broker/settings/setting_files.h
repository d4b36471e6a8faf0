/* broker/settings/setting_files.h: checks the files that the settings name, before a start and for --check-config.
 *
 * Some of them are read only much later, such as the CAs of S3. An empty one would otherwise pass for a setting that is not set. */
#pragma once

#include "config.h"

/* Refuses a file that is in use and is missing, a directory, or blank. `text` names the setting, the file and the cause.
 * With `starts`, it leaves out the files that may come later. */
enum err setting_files_check(struct config *c, bool starts, char text[CONFIG_TEXT]) MUST_CHECK;
