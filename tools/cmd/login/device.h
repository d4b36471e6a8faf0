/* tools/cmd/login/device.h: the device flow of RFC 8628, with PKCE (RFC 7636), which Keycloak can demand and other providers ignore. */
#pragma once

#include "provider.h"

/* Prints the link and the code, and waits until the user has confirmed them. The body of a success has the tokens. */
struct provider_answer device_flow(const struct cli *cli, json_t *login);
