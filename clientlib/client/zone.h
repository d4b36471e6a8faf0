/* clientlib/client/zone.h: time zones, for the library and the command. Private. */
#pragma once

#include "wire/msg/msg_schedule.h"

struct hlk_error;

/* Fills the zone of a schedule from the system's time zone database. */
int zone_load(const char *name, struct schedule_info *out, struct hlk_error *error);
