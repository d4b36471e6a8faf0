/* tools/outbox/outbox.h: the entry of hillock-outbox. docs/adr/0079-the-outbox-relay-claims-before-it-sends.md explains the design. */
#pragma once

#include "tools/cmd/cli.h"

/* Runs one of the commands of tools/cmd/outbox.h. Returns an exit code. */
int outbox_run(struct cli *cli);
