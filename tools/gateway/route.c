/* tools/gateway/route.c: from method, path and query to a route and its options. */
#include "route.h"

#include <ctype.h>
#include <microhttpd.h>

const struct route *const route_tables[] = {
	rxon_routes, task_routes, worker_routes, live_routes, admin_routes, login_routes, meter_routes, console_routes, NULL,
};

char *url_decode(struct span text)
{
	char *plain = strndup(text.len ? (const char *)text.data : "", text.len);
	ENSURE(plain != NULL);
	size_t size = MHD_http_unescape(plain);
	if (size == strlen(plain))
		return plain;
	free(plain);
	return NULL;
}

/* How many names it has; -1: it does not fit. */
static int match(const char *pattern, const char *path, struct span names[PATH_NAMES])
{
	int count = 0;
	while (*pattern == '{' || (*pattern && *pattern == *path)) {
		size_t size = *pattern == '{' ? strcspn(path, "/") : 1;
		if (size == 0)
			return -1;
		if (*pattern == '{') {
			names[count++] = span_of(path, size);
			pattern = strchr(pattern, '}');
		}
		pattern++;
		path += size;
	}
	return *pattern || *path ? -1 : count;
}

static const struct route *route_among(const struct route *const *tables, const char *method, const char *path, char *names[PATH_NAMES])
{
	struct span raw[PATH_NAMES];
	for (const struct route *const *table = tables; *table; table++) {
		/* HEAD must take nothing, and a worker's GET takes a task. */
		const char *wanted = *table != rxon_routes && strcmp(method, "HEAD") == 0 ? "GET" : method;
		for (const struct route *route = *table; route->method; route++) {
			int count = strcmp(route->method, wanted) == 0 ? match(route->path, path, raw) : -1;
			for (int i = 0; i < count; i++)
				if (!(names[i] = url_decode(raw[i])))
					return NULL;
			if (count >= 0)
				return route;
		}
	}
	return NULL;
}

const struct route *route_find(const char *method, const char *path, char *names[PATH_NAMES])
{
	/* OPTIONS is the default method of HAProxy's health checks. */
	bool is_check = strcmp(method, "OPTIONS") == 0 && (strcmp(path, "/healthz") == 0 || strcmp(path, "/readyz") == 0);
	return route_among(route_tables, is_check ? "GET" : method, path, names);
}

void route_refuse(struct request *r, const char *method, const char *path)
{
	struct span raw[PATH_NAMES];
	char allowed[64] = "";
	for (const struct route *const *table = route_tables; *table; table++)
		for (const struct route *route = *table; route->method; route++)
			if (match(route->path, path, raw) >= 0 && !strstr(allowed, route->method))
				(void)snprintf(strchr(allowed, 0), sizeof allowed - strlen(allowed), ", %s", route->method);
	if (strstr(path, "%00")) {
		request_refuse(r, 0, HLK_INVALID_INPUT, "the path contains %%00");
	} else if (allowed[0]) {
		request_add_header(r, "Allow", "%s", allowed + 2);
		request_refuse(r, 405, HLK_UNSUPPORTED, "%.200s takes %s, not %.20s", path, allowed + 2, method);
	} else {
		request_refuse(r, 0, HLK_NOT_FOUND, "path %.200s not found; /v1/openapi.json lists all paths", path);
	}
}

/* ---- the query ---- */

const struct option *option_named(const struct option *table, const char *name)
{
	while (table && table->name && !option_is(table, name))
		table++;
	return table && table->name ? table : NULL;
}

bool route_takes(const struct route *route, const struct option *option)
{
	const char *alias = option_alias(option->name);
	return choice_has(route->takes, option->name) || (alias && choice_has(route->takes, alias));
}

bool query_is_namespace(const char *name)
{
	return option_is(&(struct option){ .name = "namespace" }, name);
}

bool query_add(void *query, const char *name, const char *value)
{
	struct query *q = query;
	char dashed[40];
	(void)snprintf(dashed, sizeof dashed, "%s", name);
	for (char *c = dashed; (c = strchr(c, '_'));)
		*c = '-';
	const struct option *option = option_named(q->route->options, dashed);
	const struct option *of_command = !option && q->route->takes ? option_named(q->route->command->options, dashed) : NULL;
	if (of_command && route_takes(q->route, of_command))
		option = of_command;
	if (!option) {
		(void)snprintf(q->args.error, sizeof q->args.error, "unknown option \"%.40s\" for %s", name, q->route->path);
		return query_is_namespace(name); /* of every route: guard.c */
	}
	bool flag = option->kind == OPTION_FLAG;
	char lower[8] = "";
	for (size_t i = 0; flag && value && value[i] && i < sizeof lower - 1; i++)
		lower[i] = (char)tolower((unsigned char)value[i]);
	if (lower[0] && choice_has("false|0|no|off", lower))
		return true;
	if (lower[0] && !choice_has("true|1|yes|on", lower)) {
		(void)snprintf(q->args.error, sizeof q->args.error, "%.40s=%.40s: expected true or false", name, value);
		return false;
	}
	buf_append(&q->words, "--", 2);
	buf_append(&q->words, dashed, strlen(dashed));
	if (!flag) {
		buf_append(&q->words, "=", 1);
		buf_append(&q->words, value, value ? strlen(value) : 0);
	}
	buf_append(&q->words, "", 1);
	return true;
}

bool query_parse(struct query *q, char *const names[PATH_NAMES])
{
	buf_append(&q->words, "--", 3);
	for (int i = 0; i < PATH_NAMES && names[i]; i++)
		buf_append(&q->words, names[i], strlen(names[i]) + 1);
	for (char *word = (char *)q->words.data; word < (char *)q->words.data + q->words.len; word += strlen(word) + 1)
		buf_append(&q->argv, &word, sizeof word);
	q->args.tables[0] = q->route->options;
	q->args.tables[1] = q->route->command ? q->route->command->options : NULL;
	return args_parse(&q->args, (int)(q->argv.len / sizeof(char *)), (char **)(void *)q->argv.data);
}

bool query_of(struct request *r, struct query *q)
{
	*q = (struct query){ .route = r->route, .args.error = "the query contains %00" };
	if (request_query(r, query_add, q) && query_parse(q, r->names))
		return true;
	request_refuse(r, 0, HLK_INVALID_INPUT, "%s", q->args.error + strspn(q->args.error, "-"));
	return false;
}

static bool pair_add(struct query *q, char *pair, char **vnet)
{
	for (char *c = pair; (c = strchr(c, '+'));)
		*c = ' ';
	char *name = url_decode(span_str(strsep(&pair, "="))), *value = pair ? url_decode(span_str(pair)) : NULL;
	(void)snprintf(q->args.error, sizeof q->args.error, "the query contains %%00");
	bool good = name && (value || !pair) && (!name[0] || query_add(q, name, value));
	if (good && !*vnet && query_is_namespace(name))
		*vnet = value;
	else
		free(value);
	free(name);
	return good;
}

bool query_of_text(const struct route *table, const char *target, struct query *q, char **vnet)
{
	char *names[PATH_NAMES] = { NULL }, *path = strdup(target), *rest = path;
	ENSURE(path != NULL);
	const struct route *route = route_among((const struct route *[]){ table, NULL }, "GET", strsep(&rest, "?"), names);
	bool good = route && route->command;
	*q = (struct query){ .route = good ? route : NULL };
	(void)snprintf(q->args.error, sizeof q->args.error, "view %.200s not found", path);
	while (good && rest)
		good = pair_add(q, strsep(&rest, "&"), vnet);
	good = good && query_parse(q, names);
	for (int i = 0; i < PATH_NAMES; i++)
		free(names[i]);
	free(path);
	return good;
}

void query_free(struct query *q)
{
	buf_free(&q->words);
	buf_free(&q->argv);
	free(q->args.list);
	free(q->args.list_of);
}
