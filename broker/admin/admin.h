/* broker/admin/admin.h: verbs of REQUEST, by file: each answers with a REPLY, at once or when its record was applied. */
#pragma once

#include "broker/session/session.h"

enum err admin_request(struct conn *c, const struct msg_request *m, uint32_t correlation);
enum err admin_why(struct conn *c, const struct msg_request *m, uint32_t correlation);  /* VERB_TASK_WHY */
enum err admin_schedule(struct conn *c, const struct msg_request *m, uint32_t correlation); /* VERB_SCHEDULE_... */
enum err admin_purge(struct conn *c, const struct msg_request *m, uint32_t correlation); /* VERB_QUEUE_PURGE, VERB_DLQ_PURGE */
enum err admin_tree(struct conn *c, const struct msg_request *m, uint32_t correlation); /* VERB_TASK_INTERRUPT, ..._CANCEL */
enum err admin_redrive(struct conn *c, const struct msg_request *m, uint32_t correlation); /* VERB_REDRIVE_... */
enum err admin_topic(struct conn *c, const struct msg_request *m, uint32_t correlation); /* bindings, durable subscriptions */
enum err admin_type(struct conn *c, const struct msg_request *m, uint32_t correlation); /* VERB_TYPE_... */
enum err admin_worker(struct conn *c, const struct msg_request *m, uint32_t correlation); /* list, show, drain, stop, kick */
enum err admin_access(struct conn *c, const struct msg_request *m, uint32_t correlation); /* principals, tokens, rules */
enum err admin_vnet(struct conn *c, const struct msg_request *m, uint32_t correlation); /* VERB_VNET_... */
void admin_suspended(struct conn *c, uint32_t correlation);

/* Logs that a member of the cluster keeps this binding, subscription or redrive from having an owner. */
void admin_note_no_owner(struct conn *c, const char *what);

/* What was asked for and goes on by itself. */
struct upkeep {
	struct purging *purges;   /* under way, oldest first */
	bool purge_proposed;      /* a piece of one of them */
	struct felling *trees;    /* that are being cancelled */
	struct buf family;        /* u64: the tree of tasks that is being listed page by page, its root first */
	uint64_t family_until_ms; /* after this it is too old to be used */
	uint64_t schedules_retry_ms;
	struct timer stranded;    /* for tasks_cancel_stranded */
	struct group_sweep {
		struct timer timer;
		uint64_t cursor;
		uint64_t cancelled_seen; /* 1 + the cancelled tasks when the last pass began; 0: there was none */
		bool running;
	} sweep;
	uint32_t edits;           /* requests of admin_edit.c that wait for the log */
	struct folding *folding;  /* repair/repair.c: the journal that is being read for a repair; NULL = none */
	struct dependency_cache *dependencies; /* repair/retry_dependents.c: what has been read of dependents; NULL = nothing */
	struct map64 letter_types;             /* see repair/redrive_type.c */
	struct rates *rates;      /* broker/capacity/rates.h; NULL until it leads */
	struct compact_job *compact; /* admin_compact.c; NULL: none is running */
};
bool purge_run(struct shard *s); /* true = there is more */
void purges_free(struct shard *s);
void group_sweep_timer(struct shard *s, struct timer *timer);
void trees_run(struct shard *s);
void trees_free(struct shard *s);
uint64_t redrive_due_ms(const struct shard *s); /* monotonic */
void redrive_run(struct shard *s);
uint64_t schedule_due_ms(const struct shard *s); /* monotonic */
void schedule_fire(struct shard *s);

/* Replies that the `noun` called `name` does not exist, or ERR_INVALID_INPUT if the name is empty. */
void admin_not_found(struct conn *c, uint32_t correlation, const char *noun, struct span name);
