/* tools/definitions/def.h: one definition, as a struct of wire values and as a JSON object, and sets of definitions.
 *
 *   file -> def_read -> def_check -> def_write -> canonical JSON <- def_write <- replies of the broker
 *
 * 1. Two definitions mean the same if their canonical JSON objects are equal: both come from def_write.
 * 2. One table for each kind (def.c) drives reading and writing, so a field that is exported can be applied. */
#pragma once

#include "text.h"
#include "tools/cmd/cli.h"
#include "wire/msg/msg.h"

/* In the order of the sections of a file. */
enum def_kind { DEF_TYPE, DEF_QUEUE, DEF_BINDING, DEF_SUBSCRIPTION, DEF_SCHEDULE, DEF_PRINCIPAL, DEF_RULE, DEF_BLOCK, DEF_KINDS };
const char *def_section(enum def_kind kind); /* "queues" */
const char *def_noun(enum def_kind kind);    /* "queue" */
static inline bool def_in_vnet(enum def_kind kind)
{
	return kind >= DEF_QUEUE && kind <= DEF_SCHEDULE;
}

enum { DEF_WEIGHTS = 64, DEF_WEIGHT_MAX = 1000, DEF_UNSET = 255 };
struct def_weight { struct span pattern; uint32_t weight; };

/* Each kind uses some of the members. Spans borrow from what was read, or from `memory`. */
struct def {
	enum def_kind kind;
	json_t *memory;
	struct span name, vnet, queue, pattern, reason, at;
	bool paused;
	struct queue_settings settings; /* -1: the broker's default */
	struct def_weight weights[DEF_WEIGHTS];
	uint32_t weight_count;
	json_t *key_limits;             /* canonical (key_limits.h), and owned by `memory`; NULL: none */
	struct schedule_info schedule;  /* misfire DEF_UNSET: the default */
	struct task_head task;
	struct span unique, debounce, latest; /* a file's form of task.dedup and task.dedup_key */
	bool cancel_running;
	struct type_info type;
	struct access_info access;
	struct span token_file;         /* only in a file: see plan_tokens.c */
};

void def_init(struct def *def, enum def_kind kind); /* with every default */
void def_free(struct def *def);
/* The task of a schedule, with the deduplication that the file gives it. */
struct task_head def_task(const struct def *def);
/* The reverse: sets unique, debounce, latest and cancel_running from def->task. */
void def_take_dedup(struct def *def);
/* Reads the fields of `object` into an initialized def. Reports unknown and missing fields and wrong types. */
bool def_read(struct def *def, const json_t *object, struct problems *problems) MUST_CHECK;
/* def_init and def_read of a canonical object. */
void def_load(struct def *def, enum def_kind kind, const json_t *object);
/* The canonical object: fields in a fixed order, defaults omitted. NULL if the definition has no form in a file. */
json_t *def_write(const struct def *def);

/* The vnet of a canonical object; NULL for the kinds that belong to the whole broker. */
const char *def_vnet(enum def_kind kind, const json_t *object);
/* What identifies a definition within its kind. Exports are sorted by it. */
struct def_key { char text[2048]; };
struct def_key def_key(enum def_kind kind, const json_t *object);
struct def_key def_name_key(const char *name); /* of a type or a principal */
struct def_key def_queue_key(const char *vnet, const char *name);
/* For messages: queue "mail" in vnet "shop". */
struct def_label { char text[512]; };
struct def_label def_label(enum def_kind kind, const json_t *object);
bool def_identifies(enum def_kind kind, const char *field);

/* A file, or what was read of a broker. */
struct defs {
	json_t *of[DEF_KINDS]; /* key -> canonical object; NULL: the section is absent, or was not read */
	const char *vnet;      /* if not NULL, the set covers only this vnet */
};
void defs_free(struct defs *defs);
/* The keys of a JSON object, sorted and followed by NULL. Free the array. */
const char **defs_sorted(json_t *map);
