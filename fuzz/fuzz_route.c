/* fuzz/fuzz_route.c: "METHOD PATH?QUERY" through the gateway's routes. No option gets to a command that its route does not name. */
#include "text.h"
#include "tools/gateway/route.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(const struct query *q)
{
	const struct route *route = q->route;
	const struct option *options = q->args.tables[1];
	uint32_t names = 0;
	for (const char *c = route->path; *c; c++)
		names += *c == '{';
	ENSURE(q->args.plain_count == names);
	for (size_t i = 0; options && options[i].name; i++)
		ENSURE(!q->args.values[1][i].given || choice_has(route->takes, options[i].name));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char *line = text_copy(data, size), *rest = line, *vnet = NULL, *names[PATH_NAMES] = { NULL };
	const char *method = strsep(&rest, " ");
	struct query view = { 0 }, q = { 0 };
	if (rest && query_of_text(admin_routes, rest, &view, &vnet)) {
		ENSURE(strcmp(view.route->method, "GET") == 0);
		check(&view);
	}
	q.route = rest ? route_find(method, strsep(&rest, "?"), names) : NULL;
	bool good = q.route != NULL;
	while (good && rest) {
		char *value = strsep(&rest, "&");
		const char *name = strsep(&value, "=");
		good = query_add(&q, name, value);
	}
	if (good && query_parse(&q, names))
		check(&q);
	for (int i = 0; i < PATH_NAMES; i++)
		free(names[i]);
	query_free(&view);
	query_free(&q);
	free(vnet);
	free(line);
	return 0;
}
