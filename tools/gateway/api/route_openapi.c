/* tools/gateway/api/route_openapi.c: the OpenAPI document, made of the tables of routes and those of openapi.h. */
#include <ctype.h>

#include "tools/cmd/queue/queue_list.h"
#include "tools/gateway/desk.h"
#include "openapi.h"
#include "tools/gateway/public_url.h"
#include "tools/gateway/visit.h"

enum { ROUTE_NAME_BYTES = 160 };

/* The errors that routes have in common. `always`: also of a route that does not need the broker. */
static const struct { int status; bool always; const char *name, *description, *headers; } errors[] = {
	{ 400, true, "BadRequest", "The request is invalid: INVALID_INPUT, SCHEMA_MISMATCH.", NULL },
	{ 401, true, "Unauthorized", "The token is missing, unknown, revoked or expired.", "WWW-Authenticate" },
	{ 403, true, "Forbidden", "The caller lacks the permission, or the request's host or origin is not allowed.", NULL },
	{ 404, false, "NotFound", "The object does not exist: NOT_FOUND.", NULL },
	{ 408, true, "RequestTimeout", "Reading the body timed out.", NULL },
	{ 409, false, "Conflict", "The object exists or is in the wrong state, or the lease has ended: EXISTS, WRONG_STATE, STALE_LEASE.", NULL },
	{ 413, true, "TooLarge", "The request or its answer is too large: TOO_BIG.", NULL },
	{ 415, true, "UnsupportedEncoding", "The body has a Content-Encoding.", NULL },
	{ 429, true, "TooManyRequests", "A queue is full or a limit is reached: QUEUE_FULL, RESOURCE_EXHAUSTED.", "Retry-After" },
	{ 501, false, "NotImplemented", "The gateway or the broker does not support this: UNSUPPORTED.", NULL },
	{ 502, false, "BadGateway", "Any other error, such as the failure of a called worker.", NULL },
	{ 503, true, "Unavailable", "The broker or a worker cannot be reached: UNAVAILABLE, NETWORK, NOT_DELIVERED.", "Retry-After" },
	{ 504, false, "Timeout", "No answer came in time: TIMEOUT. See in_doubt.", "Retry-After" },
	{ 507, false, "DiskFull", "The broker's disk is full: DISK_FULL.", NULL },
};

static json_t *words_of(const char *text) { return openapi_words(text, "|"); }
static const char *word_at(const json_t *words, size_t i) { return json_string_value(json_array_get(words, i)); }

/* The object under `key`, which is added if it is missing. */
static json_t *member_of(json_t *object, const char *key)
{
	if (!json_object_get(object, key))
		cli_set(object, key, json_object());
	return json_object_get(object, key);
}

static json_t *header_of(const char *name)
{
	const struct openapi_field *header = openapi_headers;
	while (header->name && strcmp(header->name, name) != 0)
		header++;
	ENSURE(header->name != NULL);
	return json_pack("{ssso}", "description", header->description, "schema", openapi_schema(header->type));
}

/* ---- requests ---- */

static json_t *schema_of(const struct option *o)
{
	switch (o->kind) {
	case OPTION_FLAG: return json_pack("{ss}", "type", "boolean");
	case OPTION_LIST: return json_pack("{sss{ss}}", "type", "array", "items", "type", "string");
	case OPTION_CHOICE: return json_pack("{sssoss*}", "type", "string", "enum", words_of(o->value), "default", o->standard);
	case OPTION_DURATION: return json_pack("{ssssss*}", "type", "string", "example", "30s", "default", o->standard);
	case OPTION_COUNT:
		return json_pack("{sssssoso*}", "type", "integer", "format", "int64", "minimum", cli_integer(o->min), "maximum",
				 o->max > 0 && o->max <= INT64_MAX ? cli_integer(o->max) : NULL);
	case OPTION_TEXT: case OPTION_ANY: case OPTION_SIZE: break;
	}
	return json_pack("{ssss*}", "type", "string", "default", o->standard);
}

static json_t *parameter_of(const struct option *o, const char *name)
{
	return json_pack("{ssssss*sbso}", "name", name, "in", "query", "description", o->help, "required", o->letter == ARGUMENT && o->min > 0,
			 "schema", schema_of(o));
}

/* If the option was released under another name, that goes to `released`. */
static void parameter_add(json_t *all, json_t *released, const struct option *o)
{
	(void)json_array_append_new(all, parameter_of(o, o->name));
	if (!option_alias(o->name))
		return;

	json_t *older = parameter_of(o, option_alias(o->name));
	cli_set(older, "description", json_sprintf("The earlier name of `%s`.", o->name));
	cli_set(older, "deprecated", json_true());
	(void)json_array_append_new(released, older);
}

static void named_parameters_add(json_t *all, const char *names, const char *where)
{
	json_t *words = words_of(names);
	for (size_t i = 0; i < json_array_size(words); i++) {
		json_t *one = json_pack("{ssss}", "name", word_at(words, i), "in", where);
		ENSURE(json_object_update_new(one, header_of(word_at(words, i))) == 0);
		(void)json_array_append_new(all, one);
	}
	json_decref(words);
}

/* Parameters that an operation has gained since version 0.5.0, oldest first. Add a new one at the end of its row. */
static const struct { const char *path, *names; } added_parameters[] = {
	{ "/v1/submit/{type}", "parent" },
	{ "/v1/tasks/send", "unique|queue" },
	{ "/v1/queues", QUEUE_LIST_FILTERS },
	{ "/v1/queues/{name}", "scratch|if-exists" },
	{ "/v1/tasks", "contains|preview|counts|cause" },
	{ "/v1/tasks/{id}/tree", "preview" },
	{ "/v1/tasks/{id}/retry", "pass|dependents" },
	{ "/v1/tasks/{id}/rerun", "force" },
	{ "/v1/dlq", "held|preview" },
	{ "/v1/groups/{name}", "preview" },
	{ "/v1/queues/{name}/unlimit", "if-exists" },
	{ "/v1/queues/{name}/unbind", "if-exists" },
	{ "/v1/workers/{name}/unblock", "if-exists" },
	{ "/v1/dlq/{id}", "if-exists" },
	{ "/v1/schedules/{name}", "if-exists" },
	{ "/v1/topics/{name}", "if-exists" },
	{ "/v1/types/{name}", "if-exists" },
	{ "/v1/blobs/{digest}", "if-exists" },
	{ "/v1/blobs/{digest}/unpin", "if-exists" },
	{ "/v1/principals/{name}", "if-exists" },
	{ "/v1/tokens/{token}", "if-exists" },
	{ "/v1/acl", "if-exists" },
	{ "/v1/identities/{name}/free", "if-exists" },
	{ "/v1/cluster/nodes/{name}", "if-exists" },
};

static void move_to_end(json_t *all, const char *name)
{
	for (size_t i = 0; i < json_array_size(all); i++) {
		json_t *one = json_array_get(all, i);
		if (strcmp(json_string_value(json_object_get(one, "name")), name) == 0) {
			ENSURE(json_array_append(all, one) == 0 && json_array_remove(all, i) == 0);
			return;
		}
	}
}

static void move_added_to_end(json_t *all, const char *path)
{
	for (size_t row = 0; row < COUNT_OF(added_parameters); row++) {
		if (strcmp(added_parameters[row].path, path) != 0)
			continue;

		json_t *names = words_of(added_parameters[row].names);
		for (size_t i = 0; i < json_array_size(names); i++)
			move_to_end(all, word_at(names, i));
		json_decref(names);
	}
}

static json_t *parameters_of(const struct route *route, const char *path, const struct openapi_request *request)
{
	json_t *all = json_array(), *released = json_array();
	for (const char *at = path; (at = strchr(at, '{')); at++)
		(void)json_array_append_new(all, json_pack("{ss%sssbs{ss}}", "name", at + 1, strcspn(at + 1, "}"), "in", "path", "required", true,
							   "schema", "type", "string"));
	for (const struct option *o = route->options; o && o->name; o++)
		parameter_add(all, released, o);
	for (const struct option *o = route->takes ? route->command->options : NULL; o && o->name; o++)
		if (route_takes(route, o) && !option_named(route->options, o->name))
			parameter_add(all, released, o);
	parameter_add(all, released,
		      &(struct option){ .name = "namespace", .kind = OPTION_TEXT, .help = "Namespace to use. Default: the caller's own" });
	named_parameters_add(all, request->query, "query");
	named_parameters_add(all, request->headers, "header");
	if (route->flags & ROUTE_CLIENT || route->command)
		named_parameters_add(all, "X-Hillock-Principal", "header");

	/* Earlier names and new parameters come last, because generated clients pass parameters by position. */
	ENSURE(json_array_extend(all, released) == 0);
	json_decref(released);
	move_added_to_end(all, path);
	return all;
}

/* `json_type`: NULL where JSON is the caller's own, as a payload is. */
static json_t *body_of(const char *media_types, const char *json_type)
{
	json_t *content = json_object(), *words = words_of(media_types);
	for (size_t i = 0; i < json_array_size(words); i++) {
		const char *media = word_at(words, i), *type = strcmp(media, "application/json") != 0 ? "binary" : json_type ? json_type : "any";
		cli_set(content, media, json_pack("{so}", "schema", openapi_schema(type)));
	}
	json_decref(words);
	return json_pack("{so}", "content", content);
}

/* ---- responses ---- */

static void headers_add(json_t *response, const char *names)
{
	json_t *words = words_of(names);
	for (size_t i = 0; i < json_array_size(words); i++)
		cli_set(member_of(response, "headers"), word_at(words, i), header_of(word_at(words, i)));
	json_decref(words);
}

/* OpenAPI 3.0 has no keyword for the items of a stream, so extensions name their schemas. */
static json_t *media_of(const char *media, const char *type)
{
	if (strcmp(media, TYPE_LINES) == 0)
		return json_pack("{soso}", "schema", openapi_schema("string"), "x-line", openapi_schema(type));
	if (strcmp(media, TYPE_EVENTS) != 0)
		return json_pack("{so}", "schema", openapi_schema(type));
	json_t *events = json_object(), *words = openapi_words(type, ": ");
	for (size_t i = 0; i < json_array_size(words); i += 2)
		cli_set(events, word_at(words, i), openapi_schema(word_at(words, i + 1)));
	json_decref(words);
	return json_pack("{soso}", "schema", openapi_schema("string"), "x-events", events);
}

static json_t *description_of(const struct openapi_response *row, const struct route *route)
{
	if (row->description)
		return json_string(row->description);
	if (row->type[0] == '[')
		return json_sprintf("A list of %s.%s", row->type + 2,
				    option_named(route->options, "fields") ? " With fields=, a row has only the fields that you name." : "");
	const struct openapi_field *head = openapi_fields;
	size_t size = strcspn(row->type, "|");
	while (head->name && (head->type || !span_eq(span_str(head->name), span_of(row->type, size))))
		head++;
	ENSURE(head->name != NULL);
	return json_sprintf("%s%s", head->description, strstr(row->type, "DryRun") ? " With dry-run, nothing is changed." : "");
}

static void response_add(json_t *responses, const struct openapi_response *row, const struct route *route)
{
	char status[12];
	const char *media = row->media ? row->media : "application/json";
	(void)snprintf(status, sizeof status, "%d", row->status ? row->status : 200);
	json_t *response = member_of(responses, status);
	if (!json_object_get(response, "description"))
		cli_set(response, "description", description_of(row, route));
	if (row->status == 101)
		cli_set(response, "x-message", openapi_schema(row->type));
	else if (row->type)
		cli_set(member_of(response, "content"), media, media_of(media, row->type));
	headers_add(response, row->headers);
	if (option_named(route->options, "cursor"))
		headers_add(response, "X-Next-Cursor");
	if (route->takes && strstr(route->takes, "newest"))
		headers_add(response, "X-History-From|X-History-Omits|X-Payload-Search");
	if (route->takes && strstr(route->takes, "queue") && strstr(route->takes, "flow-key"))
		headers_add(response, "X-Unreached-Namespaces");
	if (route->handle == desk_answer && row->type && strchr(row->type, '['))
		headers_add(response, "X-Total-Count");
	if (route->error)
		headers_add(response, "X-RXON-Version");
}

/* Adds the shared response FAMILY + NAME, whose body is the schema FAMILY + "Error", and returns a reference to it. */
static json_t *error_of(json_t *components, const char *family, const char *name, const char *description, const char *headers)
{
	char key[64], type[32];
	(void)snprintf(key, sizeof key, "%s%s", family, name);
	(void)snprintf(type, sizeof type, "%sError", family);
	json_t *response = member_of(member_of(components, "responses"), key);
	if (json_object_size(response) == 0) {
		cli_set(response, "description", json_string(description));
		cli_set(member_of(response, "content"), "application/json", media_of("application/json", type));
		headers_add(response, headers);
	}
	return json_pack("{ss+}", "$ref", "#/components/responses/", key);
}

static json_t *responses_of(json_t *components, const struct route *route, const char *name)
{
	json_t *responses = json_object();
	for (const struct openapi_response *row = openapi_responses; row->route; row++)
		if (strcmp(row->route, name) == 0)
			response_add(responses, row, route);
	const char *family = route->error ? "Rxon" : route->body && strstr(route->body, TYPE_LINES) ? "Submit" : "";
	bool local = choice_has("/healthz|/readyz|/v1/openapi.json", route->path);
	for (size_t i = 0; i < COUNT_OF(errors); i++) {
		char status[12];
		(void)snprintf(status, sizeof status, "%d", errors[i].status);
		if ((errors[i].always || !local) && !json_object_get(responses, status))
			cli_set(responses, status, error_of(components, family, errors[i].name, errors[i].description, errors[i].headers));
	}
	cli_set(responses, "default", error_of(components, family, family[0] ? "Refusal" : "refusal", "Any other error.", NULL));
	return responses;
}

/* ---- operations ---- */

static json_t *operation_id(const struct route *route)
{
	char id[ROUTE_NAME_BYTES], *to = id;
	(void)snprintf(id, sizeof id, "%s%s", route->method, route->path);
	for (const char *c = id; *c; c++)
		if (*c != '{' && *c != '}')
			*to++ = isalnum((uint8_t)*c) ? (char)tolower((uint8_t)*c) : '_';
	return json_stringn(id, (size_t)(to - id));
}

/* `path`: that of the route, as the document writes it. */
static json_t *operation_of(json_t *components, const struct route *route, const char *path)
{
	const struct command *command = route->command;
	const char *noun = route->path + (strncmp(route->path, "/v1/", 4) == 0 ? 4 : 1);
	char name[ROUTE_NAME_BYTES];
	(void)snprintf(name, sizeof name, "%s %s", route->method, route->path);
	const struct openapi_request *request = openapi_requests;
	while (request->route && strcmp(request->route, name) != 0)
		request++;
	json_t *one = json_pack("{sos[s%]ss*soso}", "operationId", operation_id(route), "tags", noun, strcspn(noun, "/"), "summary",
				route->summary || !command ? route->summary : command->summary, "parameters",
				parameters_of(route, path, request), "responses", responses_of(components, route, name));
	if (command)
		cli_set(one, "description", json_sprintf("As `hillock %s%s%s`.", command->noun, command->verb ? " " : "",
							 command->verb ? command->verb : ""));
	if (strcmp(path, route->path) != 0) {
		cli_set(one, "description", json_sprintf("The route %s. OpenAPI allows only one name for the parameter of this path.", name));
		cli_set(one, "x-route", json_string(route->path));
	}
	if (route->body)
		cli_set(one, "requestBody", body_of(route->body, request->body));
	if (route->token_header) {
		cli_set(member_of(components, "securitySchemes"), route->token_header,
			json_pack("{ssssss}", "type", "apiKey", "in", "header", "name", route->token_header));
		cli_set(one, "security", json_pack("[{s[]}{}]", route->token_header));
	}
	return one;
}

static void operation_add(json_t *paths, json_t *components, const struct route *route)
{
	/* Two paths must not differ only in the name of a parameter. */
	const char *path = strcmp(route->path, "/api/v1/jobs/{type}") == 0 ? "/api/v1/jobs/{id}" : route->path;
	char method[16] = "";
	for (size_t i = 0; route->method[i] && i < sizeof method - 1; i++)
		method[i] = (char)tolower((uint8_t)route->method[i]);
	if (!json_object_get(member_of(paths, path), method)) /* of two the first gets the requests */
		cli_set(member_of(paths, path), method, operation_of(components, route, path));
}

/* Takes the object. The caller frees the text. */
static char *members_text(json_t *object)
{
	char *text = json_dumps(object, JSON_COMPACT | JSON_EMBED);
	ENSURE(text != NULL);
	json_decref(object);
	return text;
}

static char *constant_members(void)
{
	json_t *paths = json_object();
	json_t *components = json_pack("{s{s{ssss}}so}", "securitySchemes", "token", "type", "http", "scheme", "bearer", "schemas",
				       openapi_components());
	for (const struct route *const *table = route_tables; *table; table++)
		for (const struct route *route = *table; route->method; route++)
			if (!(route->flags & ROUTE_HIDDEN))
				operation_add(paths, components, route);
	return members_text(json_pack("{s[{s[]}{}]soso}", "security", "token", "paths", paths, "components", components));
}

void route_openapi(struct request *r)
{
	char server[PUBLIC_URL_BYTES], *text;
	char *head = members_text(json_pack("{sss{ssss}s[{ss}]}", "openapi", "3.0.3", "info", "title", "Hillock", "version", hlk_version(),
					    "servers", "url", public_url_server(r, server)));
	if (!r->g->openapi)
		r->g->openapi = constant_members();
	ENSURE(asprintf(&text, "{%s,%s}\n", head, r->g->openapi) > 0);
	request_add_header(r, "Cache-Control", "no-store");
	request_answer(r, 200, "application/json", span_str(text));
	free(text);
	free(head);
}

static int openapi_open(struct gateway *g)
{
	g->openapi = NULL;
	return 0;
}

static void openapi_close(struct gateway *g)
{
	free(g->openapi);
}

const struct part openapi_part = { openapi_open, openapi_close };
