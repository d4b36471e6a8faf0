/* tools/cmd/work/until_empty.h: decides when `hillock work --until-empty` has nothing left to do.
 * docs/adr/0102-until-empty.md has the rule, which the libraries share. */
#pragma once

#include "crew.h"

struct until_empty {
	uint64_t events;     /* of the client, when the quiet time began */
	uint32_t quiet_ms;   /* on one connection, without a task */
	uint64_t unreachable_ms;
	bool was_idle;       /* at the last tick */
};

/* Call it in each turn. `running`: a program is at work. It may block for a request, and sets crew->due_ns.
 * True: the worker is to stop. If that is because of a failure, *exit_code is set, after a message. */
bool until_empty_ends(struct until_empty *watch, struct crew *crew, struct cli *cli, bool running, int *exit_code) MUST_CHECK;
