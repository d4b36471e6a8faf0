/* tools/outbox/operator.h: the commands that show and change an outbox. They need no running relay. Each returns an exit code. */
#pragma once

#include "database.h"

int operator_status(struct cli *cli, struct database *db);
int operator_list(struct cli *cli, struct database *db);
int operator_retry(struct cli *cli, struct database *db);
int operator_erase(struct cli *cli, struct database *db);
int operator_replay(struct cli *cli, struct database *db);
int operator_rebind(struct cli *cli, struct database *db);
