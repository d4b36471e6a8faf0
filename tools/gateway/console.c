/* tools/gateway/console.c: serves the files of console/, which console.cmake has built in, and the console's identity provider. */
#include "public_url.h"
#include "route.h"
#include "tools/cmd/login/provider.h"
#include "wire/base/local_address.h"

#include <strings.h>

/* A file in one content encoding. Each encoding has its own ETag. */
struct console_body { const char *tag; size_t size; const uint8_t *data; };

static const struct console_file { const char *name, *type; struct console_body plain, gzip; } files[] = {
#include <console_files.inc>
};

/* True if Accept-Encoding lists gzip, and not with the weight 0, which refuses it. */
static bool accepts_gzip(struct request *r)
{
	for (const char *item = request_header(r, "Accept-Encoding"); item; item = strchr(item, ',')) {
		item += strspn(item, ", \t");
		size_t name_size = strcspn(item, ",; \t");
		if (name_size != 4 || strncasecmp(item, "gzip", 4) != 0)
			continue;

		const char *weight = item + name_size + strspn(item + name_size, "; \t");
		return strncasecmp(weight, "q=", 2) != 0 || strtod(weight + 2, NULL) > 0;
	}
	return false;
}

/* The page's relative links would miss the prefix when its URL has no trailing slash, and a proxy does not say whether it has one. */
static void serve_page(struct request *r, const struct console_file *file, const char *prefix)
{
	static const char link[] = "\"console/";
	struct buf page = { 0 };
	const uint8_t *at = file->plain.data, *end = at + file->plain.size;
	for (const uint8_t *quote; (quote = memmem(at, (size_t)(end - at), link, sizeof link - 1)); at = quote + 1) {
		buf_append(&page, at, (size_t)(quote + 1 - at));
		buf_append(&page, prefix, strlen(prefix));
		buf_append(&page, "/", 1);
	}
	buf_append(&page, at, (size_t)(end - at));
	request_answer(r, 200, file->type, buf_span(&page));
	buf_free(&page);
}

static void serve_file(struct request *r, const struct console_file *file)
{
	bool compressed = accepts_gzip(r);
	const struct console_body *body = compressed ? &file->gzip : &file->plain;
	const char *known = request_header(r, "If-None-Match");
	bool unchanged = known && strstr(known, body->tag);

	request_add_header(r, "Vary", "Accept-Encoding");
	request_add_header(r, "ETag", "\"%s\"", body->tag);
	if (compressed && !unchanged)
		request_add_header(r, "Content-Encoding", "gzip");
	request_answer(r, unchanged ? 304 : 200, file->type, span_of(body->data, body->size));
}

static void serve(struct request *r)
{
	const char *name = r->names[0] ? r->names[0] : "index.html";
	for (const struct console_file *file = files; file < files + COUNT_OF(files); file++) {
		if (strcmp(file->name, name) != 0)
			continue;
		request_add_header(r, "Content-Security-Policy",
				   "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'%s; base-uri 'none'; "
				   "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
				   r->g->provider_origins);
		request_add_header(r, "Cache-Control", "no-cache");
		char prefix[PUBLIC_URL_BYTES];
		if (!r->names[0] && public_url_prefix(r, prefix)[0]) {
			serve_page(r, file, prefix);
			return;
		}
		serve_file(r, file);
		return;
	}
	request_refuse(r, 0, HLK_NOT_FOUND, "console file \"%.200s\" not found", name);
}

static void serve_provider(struct request *r)
{
	const struct args *args = &r->g->cli->args;
	request_answer_json(r, 200, json_pack("{ss*ss*sssbsb}", "issuer", args_text(args, "oidc-issuer"), "client_id",
					      args_text(args, "oidc-client-id"), "scopes", args_text(args, "oidc-scopes"), "userinfo",
					      args_given(args, "oidc-userinfo"), "relay", r->g->token_relay != NULL));
}

/* Adds the origin of the option's URL to the Content-Security-Policy. False after a message. */
static bool allow_origin_of(struct gateway *g, const char *option)
{
	const char *text = args_text(&g->cli->args, option);
	struct public_url url;
	if (!text)
		return true;
	size_t size = url_is_https_or_loopback(text) ? 8 + strcspn(text + 8, "/") : 0, used = strlen(g->provider_origins);
	if (size == 0 || !public_url_parse(span_of(text, size), &url)) {
		(void)cli_usage(g->cli, "--%s %.200s: expected an https:// URL, or http:// to this machine", option, text);
		return false;
	}
	(void)snprintf(g->provider_origins + used, sizeof g->provider_origins - used, " %.*s", (int)size, text);
	return true;
}

static int console_open(struct gateway *g)
{
	const struct args *args = &g->cli->args;
	bool any = args_given(args, "oidc-issuer") || args_given(args, "oidc-client-id") || args_given(args, "oidc-scopes") ||
		   args_given(args, "oidc-token-origin") || args_given(args, "oidc-client-secret-file") || args_given(args, "oidc-userinfo");
	if (any && !(args_given(args, "oidc-issuer") && args_given(args, "oidc-client-id")))
		return cli_usage(g->cli, "a login through a provider needs both --oidc-issuer and --oidc-client-id");
	return allow_origin_of(g, "oidc-issuer") && allow_origin_of(g, "oidc-token-origin") ? CLI_OK : CLI_USAGE;
}

const struct part console_part = { console_open, NULL };

const struct route console_routes[] = {
	{ .method = "GET", .path = "/console/provider.json", .handle = serve_provider, .flags = ROUTE_HIDDEN },
	{ .method = "GET", .path = "/console/namespaces", .handle = namespaces_get, .flags = ROUTE_HIDDEN | ROUTE_CLIENT },
	{ .method = "POST", .path = "/console/token", .handle = token_relay_post, .flags = ROUTE_HIDDEN },
	{ .method = "GET", .path = "/", .handle = serve, .flags = ROUTE_HIDDEN },
	{ .method = "GET", .path = "/console/{file}", .handle = serve, .flags = ROUTE_HIDDEN },
	{ 0 },
};
