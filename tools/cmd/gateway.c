/* tools/cmd/gateway.c: `hillock gateway`. tools/gateway does the work, in a program of its own: the libraries of HTTP would slow down the
 * start of every other command. main.c goes there. */
#include "commands.h"

static const struct option options[] = {
	{ "listen", OPTION_LIST, 0, "URL", "http://127.0.0.1:4336", 0, 0,
	  "Address to listen on: http://HOST:PORT or https://HOST:PORT. Repeatable" },
	{ "host", OPTION_LIST, 0, "NAME", NULL, 0, 0,
	  "Host name to accept in requests, in addition to those of --listen. '*' accepts any name while authentication is on. Repeatable" },
	{ "allow-origin", OPTION_LIST, 0, "ORIGIN", NULL, 0, 0,
	  "Allow cross-origin requests from this site, such as https://app.example.com. Repeatable" },
	{ "trust-proxy", OPTION_LIST, 0, "ADDRESS[/BITS]", NULL, 0, 0,
	  "Trust the X-Forwarded-For, -Proto, -Host, -Port and -Prefix headers of this proxy. Repeatable" },
	{ "public-url", OPTION_TEXT, 0, "URL", NULL, 0, 0,
	  "URL at which clients reach the gateway, such as https://example.com/hillock. Default: taken from the headers of each request" },
	{ "open", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Let other machines use a broker whose authentication is off. They get all rights" },
	{ "oidc-issuer", OPTION_TEXT, 0, "URL", NULL, 0, 0, "Issuer URL of the identity provider through which people log in to the console" },
	{ "oidc-client-id", OPTION_TEXT, 0, "ID", NULL, 0, 0, "Client id of the console at that provider" },
	{ "oidc-scopes", OPTION_TEXT, 0, "A,B", "openid,email", 0, 0, "OAuth scopes that the console requests" },
	{ "oidc-token-origin", OPTION_TEXT, 0, "ORIGIN", NULL, 0, 0, "Origin of the provider's token endpoint, if it is not that of the issuer" },
	{ "oidc-client-secret-file", OPTION_TEXT, 0, "FILE", NULL, 0, 0,
	  "File with the client secret, if the provider needs one. The gateway then makes the token requests, and browsers never get it" },
	{ "oidc-userinfo", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Always let the broker add the claims of the provider's userinfo endpoint. Default: only if the ID token alone is refused" },
	{ "https-cert", OPTION_TEXT, 0, "FILE", NULL, 0, 0,
	  "PEM file with the certificate for https://. The HTTPS files are reloaded when they change" },
	{ "https-key", OPTION_TEXT, 0, "FILE", NULL, 0, 0, "PEM file with the private key for https://" },
	{ "https-client-ca", OPTION_TEXT, 0, "FILE", NULL, 0, 0, "PEM file with the CAs that issue client certificates" },
	{ "https-crl", OPTION_TEXT, 0, "FILE", NULL, 0, 0, "PEM file with revocation lists for client certificates" },
	{ "sockets-max", OPTION_COUNT, 0, "N", "131072", 32, 1u << 24, "Maximum number of sockets, to clients and to the broker together" },
	{ "body-max", OPTION_SIZE, 0, "SIZE", "16M", 1024, 1u << 30, "Largest request body that is held in memory. Payloads are streamed" },
	{ "bodies-max", OPTION_SIZE, 0, "SIZE", "512M", 1024, 0,
	  "Memory for all request bodies together, and as much again for large tasks and downloads. One client address may use half of it" },
	{ "read-timeout", OPTION_DURATION, 0, "D", "10s", 100, 3600000,
	  "Time that a client has to send the request headers, and each 16 KiB of the body" },
	{ "worker-silence", OPTION_DURATION, 0, "D", "2m", 100, 86400000,
	  "Drop an RXON worker that is silent for this long, and requeue its tasks" },
	{ "log-format", OPTION_CHOICE, 0, "text|json", NULL, 0, 0,
	  "Format of the log on standard error. json writes one object per line. Default: HILLOCK_LOG_FORMAT, else HILLOCKD_LOG_FORMAT, "
	  "else text" },
	{ 0 },
};

const struct command gateway_command = {
	"gateway", NULL, "", 0, 0, "Serve the HTTP API, the web console and RXON workers",
	"The gateway runs until you stop it. It has no permissions of its own. Each request is authorized by the token that it carries.",
	"hillock gateway --listen http://127.0.0.1:4336\tStart it, then open that address in a browser", options, NULL,
};
