/* tools/cmd/login/browser.h: the authorization code flow with PKCE (RFC 7636) and a loopback redirect (RFC 8252). */
#pragma once

#include "provider.h"

/* Prints the link, opens it if there is a browser, and waits until the provider has sent that browser back. `document` is the discovery
 * document. The body of a success has the tokens. */
struct provider_answer browser_flow(const struct cli *cli, json_t *login, const json_t *document);
