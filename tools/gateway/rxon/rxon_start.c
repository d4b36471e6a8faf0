/* tools/gateway/rxon/rxon_start.c: see rxon_start.h. */
#include "rxon_start.h"

#include "clientlib/client/client.h"

enum clearance rxon_clearance(struct hlk_task *task)
{
	(void)start_ask(task);
	if (task->start_answer == START_ASKED)
		return CLEARANCE_PENDING;
	bool unanswered = task->delivery->start.awaited && task->start_answer != START_ANSWERED; /* also if its skill was withdrawn */
	return unanswered || start_is_barred(task) ? CLEARANCE_DENIED : CLEARANCE_GIVEN;
}

void rxon_release_unrun(struct hlk_task *task)
{
	if (task->start_answer == START_ANSWERED) /* the library would assume that the work has begun */
		task->start_answer = START_UNANSWERED;
	(void)hlk_release(task, -1);
}
