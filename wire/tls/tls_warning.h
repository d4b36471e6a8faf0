/* wire/tls/tls_warning.h: what a program with a log should report about a context that it has made. */
#pragma once

struct tls_ctx;

/* Why none of the trusted CAs can be used, and what to do; static. NULL: one can be used, none was given, or `ctx` is NULL. */
const char *tls_ca_warning(const struct tls_ctx *ctx);
