/* tools/definitions/remote.h: the connection to the broker. A session belongs to one vnet, so it is reopened for each vnet. */
#pragma once

#include "clientlib/client/admin/many.h"
#include "tools/cmd/cli.h"

/* Requests that are sent together. The broker syncs its log once for all of them. */
enum { REMOTE_WINDOW = 256 };

struct remote {
	struct cli *cli;            /* its client is the session */
	const char *home;           /* the vnet for requests about the whole broker; "": the caller's default */
	char vnet[VNET_BYTES + 1];  /* of the session */
	char caller[PRINCIPAL_BYTES + 1]; /* "local" over the admin socket; "" without credentials */
	bool open;                  /* the broker has no principal */
};

/* Opens the first session. An exit code, after a message. */
int remote_open(struct remote *remote, struct cli *cli, const char *vnet) MUST_CHECK;
/* Makes sure that the session is in `vnet` (NULL: home). An exit code, after a message. */
int remote_enter(struct remote *remote, const char *vnet) MUST_CHECK;
/* Later sessions log in with this token, which is borrowed. */
void remote_use_token(struct remote *remote, const char *token);
/* many_ask within what is left of --timeout. */
int remote_ask(struct remote *remote, const struct msg_request *requests, uint32_t count, many_reply_fn *each, void *ctx) MUST_CHECK;
static inline bool remote_is_principal(const struct remote *remote)
{
	return remote->caller[0] && strcmp(remote->caller, "local") != 0;
}
