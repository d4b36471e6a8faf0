/* broker/permit/own_task.c: tells a submitter from other principals that may not see a task. Only the task's record names the submitter. */
#include "own_task.h"

#include "broker/lookup/task_lookup.h"
#include "broker/records/heads.h"

enum err own_task_refusal(const struct session *session, uint64_t task)
{
	const bool is_member = session->who.kind == WHO_PRINCIPAL && !session->who.guest;
	if (!is_member || !session_may_unconfined(session, ACCESS_SUBMIT, task))
		return ERR_NOT_FOUND;

	struct task_view view;
	if (!tasks_show(session->shard->tasks, task, &view) || view.addr == 0)
		return ERR_NOT_FOUND;

	/* The record is verified, or a damaged name could reveal that another principal's task exists. */
	struct log_record record;
	struct submit_record submitted;
	const enum err e = lone_record_fetch(session->shard->log, view.addr, &record);
	if (e == ERR_AGAIN)
		return e;
	if (e != ERR_OK || submit_record_open(&record, &submitted) != ERR_OK)
		return ERR_NOT_FOUND;

	return span_eq(submitted.submitter, span_str(session->who.name)) ? ERR_PERMISSION : ERR_NOT_FOUND;
}
