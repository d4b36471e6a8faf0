/* tools/gateway/api/openapi.h: the tables that describe responses in the OpenAPI document. route_openapi.c joins them with the routes.
 *
 * A type is written as text:
 *   string, boolean, number, integer, binary, any
 *   text      a string that is base64 if it is not UTF-8; its field gets the companion NAME_base64 (output_set_bytes)
 *   payload   text, a BlobReference or an ExternalReference (input_describe)
 *   code      the name of an error code, from ERR_LIST
 *   =a,b      a string with these known values; a later release may add values
 *   Name      a schema of openapi_fields
 *   []T, {}T  an array of T; an object with any keys and values of T
 *   ~T        T, which is no named schema, or null
 *   A|B       either; it binds weakest
 *
 * tests/e2e/openapi.py compares real responses with the document. It rejects a field, value or status that is missing here. */
#pragma once

#include <jansson.h>

/* A row without a type starts the schema `name`, and the rows below it are its fields. A name that ends with "?" is optional. The
 * name "+" copies the fields of the schema `type`. The name "*" allows other fields of that type. A row without a name ends the table. */
struct openapi_field { const char *name, *type, *description; };
extern const struct openapi_field openapi_fields[];

/* One media type of one status of a route, other than the common errors. */
struct openapi_response {
	const char *route; /* "GET /v1/queues"; NULL ends the table */
	const char *type;  /* of the body. JSON Lines: of a line. Events: "name:Type name:Type". Status 101: of a message. NULL: no body */
	const char *description; /* NULL: that of the schema */
	int status;              /* 0: 200 */
	const char *media;       /* NULL: application/json */
	const char *headers;     /* "A|B", of openapi_headers */
};
extern const struct openapi_response openapi_responses[];

/* What a route reads beside its path and the options of its table. */
struct openapi_request { const char *route, *body, *headers, *query; }; /* body: its type; headers and query: "a|b", of openapi_headers */
extern const struct openapi_request openapi_requests[];
extern const struct openapi_field openapi_headers[];

/* The caller owns the results. */
json_t *openapi_schema(const char *type);
json_t *openapi_components(void); /* all named schemas */
json_t *openapi_words(const char *text, const char *separators); /* an array of strings; empty for NULL */
