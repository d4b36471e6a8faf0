/* tools/gateway/route.h: the tables of routes. Requests are sent by them, and the OpenAPI document is made of them. */
#pragma once

#include "request.h"

enum route_flags {
	ROUTE_CLIENT = 1, /* the handler is called when the broker has let the caller in: request.client */
	ROUTE_PIECES = 2, /* and before the body, which may have any size: it sets request.piece, or answers */
	ROUTE_HIDDEN = 4, /* no part of the OpenAPI document */
	ROUTE_CERTIFICATE = 8, /* a client certificate can take the place of a token */
	ROUTE_LEASE = 16, /* a worker needs it, so its client neither waits behind paused submits nor counts against the limit on sessions */
};

struct route {
	const char *method, *path; /* "/v1/tasks/{id}/why"; a method of NULL ends a table */
	void (*handle)(struct request *r);
	unsigned flags;
	const char *summary;           /* one line, no full stop */
	const struct command *command; /* that does the same */
	const char *takes;             /* "a|b": those of its options that the query may have */
	const struct option *options;  /* more of them, the route's own */
	const char *body, *answers;    /* media types, "a|b"; NULL: no body, and JSON */
	const char *token_header;      /* where the token is; NULL: Authorization */
	json_t *(*error)(int code, const char *text); /* the body of a refusal; NULL: error_json */
};

extern const struct route rxon_routes[], task_routes[], live_routes[], admin_routes[], login_routes[], meter_routes[], console_routes[];
extern const struct route worker_routes[];
extern const struct route *const route_tables[]; /* all of them, and NULL */

/* The first that fits, or NULL. The names are the caller's to free. */
const struct route *route_find(const char *method, const char *path, char *names[PATH_NAMES]);
void route_refuse(struct request *r, const char *method, const char *path);
/* The caller's to free. NULL: it holds %00. */
char *url_decode(struct span text);

void route_openapi(struct request *r);    /* the handler of /v1/openapi.json */
void namespaces_get(struct request *r);   /* of /console/namespaces */
void token_relay_post(struct request *r); /* of /console/token */

/* As the letter of a route's own option: its value is the command's next argument. With a min of 1 it must be given. */
enum { ARGUMENT = '+' };
const struct option *option_named(const struct option *table, const char *name); /* or NULL */

/* The query as the options of its route, and the names of the path as plain arguments. Begin with zeros. */
struct query { struct args args; const struct route *route; struct buf words, argv; };
bool query_add(void *query, const char *name, const char *value); /* to one with a route; false: args.error */
bool query_parse(struct query *q, char *const names[PATH_NAMES]);
bool query_of(struct request *r, struct query *q); /* both; false: the request has its answer */
void query_free(struct query *q);                  /* also after false */
/* Of "PATH?QUERY", for a GET of the table that has a command. False: args.error. *vnet, if it names one, is the caller's to free. */
bool query_of_text(const struct route *table, const char *target, struct query *q, char **vnet);
/* True if `takes` of the route lists this option of its command, under either of the option's names. */
bool route_takes(const struct route *route, const struct option *option);
/* True for the names of the parameter that every route has: namespace and vnet. */
bool query_is_namespace(const char *name);
