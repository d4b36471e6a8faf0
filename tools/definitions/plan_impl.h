/* tools/definitions/plan_impl.h: what the files of the planner share.
 *
 * Each *_check adjusts plan->final and reports problems. Each *_steps adds the steps of the newest change; `before` or `after` is NULL
 * where the definition is created or removed. */
#pragma once

#include "check.h"
#include "plan.h"

/* Adds a step to the newest change. `name` is copied; the result is valid until the next step is added. */
struct step *plan_add(struct plan *plan, uint32_t phase, enum verb verb, struct span name);
/* Keeps the bytes for the life of the plan, and frees the buffer. */
struct span plan_keep(struct plan *plan, struct buf *bytes);
void plan_note(struct plan *plan, const char *format, ...) PRINTF_LIKE(2, 3);
/* Names the definition that the next problems are about. */
struct problems *plan_about(struct plan *plan, enum def_kind kind, const json_t *object);
bool plan_field_differs(const json_t *a, const json_t *b, const char *field);

/* plan_types.c */
void types_check_final(struct plan *plan);
void type_steps(struct plan *plan, const struct def *before, const struct def *after);

/* plan_vnet.c */
void vnets_check_final(struct plan *plan);
void queue_steps(struct plan *plan, const struct def *before, const struct def *after);
void route_steps(struct plan *plan, const struct def *before, const struct def *after);
void schedule_steps(struct plan *plan, const struct def *before, const struct def *after);

/* plan_access.c */
void access_check_final(struct plan *plan);
void principal_steps(struct plan *plan, const struct def *before, const struct def *after);
void rule_steps(struct plan *plan, const struct def *before, const struct def *after);
void block_steps(struct plan *plan, const struct def *before, const struct def *after);
void add_access(struct plan *plan, uint32_t phase, enum verb verb, const struct access_info *spec);

/* plan_tokens.c */
void tokens_compare(struct plan *plan, struct change *change); /* removes the field token_file if the broker has that token */
struct span token_declared(struct plan *plan, const struct def *principal); /* its text, or an empty span */
void token_steps(struct plan *plan, const struct def *after);
