/* tools/cmd/up/up_container.h: `hillock up --container`, the default command of the container image.
 *
 * up_container.c supervises the broker and the gateway, up_settings.c makes their command lines, and up_login.c creates the first token
 * and prints how to log in. docs/adr/0036-the-image-runs-hillock-up.md has the reasons. */
#pragma once

#include "broker_settings.h"
#include "tools/cmd/output/say.h"

struct up_plan {
	struct up_words broker, gateway;
	struct path socket_url;
	struct path token_file;        /* "": the broker is open on request, or a cluster node without admin_token_file */
	bool own_token;                /* token_file is DIR/admin.token, which the first start generates */
	bool open;                     /* the setting open */
	bool gateway_has_tls;          /* it reloads certificates on SIGHUP; any other gateway would exit */
	char broker_url[UP_URL_BYTES]; /* the first address for network clients; "": none */
};

/* What the broker answered to the token of the plan. */
enum up_access { UP_TOKEN_WORKS, UP_NO_TOKEN, UP_OPEN };

/* Runs until a signal arrives or a server exits. `dir` exists and is locked. Returns the exit code. */
int up_container_run(struct cli *cli, const char *dir);

/* Checks access(2) rights, and explains how to fix a mount that lacks them. A missing file is fine: the start creates it. */
bool up_can_use(const char *path, int mode);
/* Returns false after a message. Call up_plan_free in either case. */
bool up_plan_make(struct up_plan *plan, const struct args *args, const char *dir);
void up_plan_free(struct up_plan *plan);

/* Creates the file with a new token, unless it exists. Returns false after a message. */
bool up_token_create(const char *dir, const char *file);
void up_greet(struct cli *cli, const struct up_plan *plan, const char *console_url, enum up_access access);
