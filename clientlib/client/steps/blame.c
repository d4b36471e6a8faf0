/* clientlib/client/steps/blame.c: see blame.h. */
#include "blame.h"

#include "clientlib/client/worker/report_cause.h"
#include "replay.h"

/* A handler that has gone on after so many more failures does not end with an earlier one. */
enum { GIVEN_MAX = 32 };

struct given_error {
	struct hlk_error error;
	uint64_t stored_hash;
};

static uint64_t hash_of(const char *text)
{
	return client_hash(span_str(text));
}

void blame_note(struct replay *r, struct cause cause, const char *stored)
{
	struct hlk *c = r->task->client;
	(void)error_because(c, cause);

	struct buf *list = &r->given_errors;
	const struct given_error given = { c->error, hash_of(stored) };
	if (list->len == GIVEN_MAX * sizeof given) {
		list->len -= sizeof given;
		memmove(list->data, list->data + sizeof given, list->len);
	}
	buf_append(list, &given, sizeof given);
}

void blame_report(struct replay *r, const char *text)
{
	if (r->stopped || !text || !text[0])
		return;

	const struct hlk_task *task = r->task;
	const struct task_ref ref = { task->info.id, task->info.attempt, task->epoch };
	const struct given_error *all = (const void *)r->given_errors.data;
	const uint64_t hash = hash_of(text);

	for (size_t i = r->given_errors.len / sizeof *all; i-- > 0;) {
		if (all[i].stored_hash == hash || strstr(text, all[i].error.text)) {
			replay_check_doubt(r);
			if (!r->stopped)
				report_cause_add(task->client, ref, error_cause(&all[i].error));
			return;
		}
	}
}
