/* tools/cmd/backup/moves.h: a cell's moves of namespaces, for `hillock namespace` and `hillock doctor`. */
#pragma once

#include "tools/cmd/cli.h"

enum { MOVE_WORD = 65 };

/* `origin` is the id of the copy that the cell began as. Unlike `copy`, it outlasts the next move of the namespace. */
struct move_row { char vnet[MOVE_WORD], state[MOVE_WORD], cleanup[MOVE_WORD], cell[MOVE_WORD]; uint64_t pause, copy, origin; };

typedef void move_fn(const struct move_row *row, void *ctx);
/* Returns a code of the library. */
int moves_list(struct hlk *client, move_fn *each, void *ctx);
