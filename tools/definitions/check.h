/* tools/definitions/check.h: the checks of one definition that need no broker, and its normal form. */
#pragma once

#include "def.h"

/* Refuses what the broker would refuse. Also fills in the time and the zone of a schedule, and calls def_normalize. */
bool def_check(struct def *def, struct problems *problems) MUST_CHECK;
/* Chooses one spelling where a definition has several: the order of aliases, the text of a cron line or a time. */
void def_normalize(struct def *def);
/* Replaces each setting that equals both defaults with "not set". */
void def_omit_settings(struct def *def, const struct queue_settings *defaults, const struct queue_settings *other_defaults);
bool def_vnet_ok(struct span vnet);

/* The schema of a type, in either language. */
struct compiled { struct schema *flat; struct json_schema *json; };
bool compiled_init(struct compiled *out, const struct type_info *type, char why[256]) MUST_CHECK;
void compiled_free(struct compiled *compiled);
