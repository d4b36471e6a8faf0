/* clientlib/client/login.h: logins that the broker stores for a gateway (docs/protocol.md, AccessToken). Private; the gateway uses it. */
#pragma once

#include "clientlib/hillock.h"

/* As hlk_access_token_ask. `operation` is "login", "resume", "renew" or "logout", and `cookie` may be NULL. A broker that stores no
 * login answers with a plain access token. */
int login_ask(struct hlk *c, const char *operation, const char *certificate, const char *cookie, hlk_access_token_fn *fn, void *ctx);
/* If the client's token is a stored login, tells the broker that the login is in use. */
void login_renew(struct hlk *c);

/* Gives one row whose `verbs` are those that the caller has on at least one name of its `vnet`. HLK_UNSUPPORTED before version 0.4.0. */
int login_verbs(struct hlk *c, hlk_access_fn *each, void *ctx);
uint64_t login_store(const struct hlk *c);   /* of the last connection */
const char *login_vnet(const struct hlk *c); /* the one that the client asks for, or "default" */
/* HLK_UNSUPPORTED if the connected broker would ignore a part of this request about principals, tokens or rules. */
struct msg_request;
int access_request_check(struct hlk *c, const struct msg_request *r);
