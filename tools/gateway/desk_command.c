/* tools/gateway/desk_command.c: a route's command, from the query to the text of its document.
 *
 * A route with the option `sort` has a list that the broker gives whole: it is filtered, sorted and cut here, and its cursor counts rows.
 * One with `cursor` alone has a list of rows.h, and the cursor is the broker's. */
#include "desk.h"

enum { ROWS_MAX = 10000 };

struct row { json_t *key; size_t from, size; };

static int collect(const char *text, size_t size, void *ctx)
{
	buf_append(ctx, text, size);
	return 0;
}

static void dump(const json_t *value, struct buf *to)
{
	ENSURE(json_dump_callback(value, collect, to, JSON_COMPACT | JSON_REAL_PRECISION(13)) == 0);
}

static struct arg_value own(const struct order *o, const char *name)
{
	return option_named(o->query.route->options, name) ? *args_get(&o->query.args, name) : (struct arg_value){ 0 };
}

/* ---- lists ---- */

static bool text_has(const json_t *value, const char *text)
{
	for (size_t i = 0; i < json_array_size(value); i++)
		if (text_has(json_array_get(value, i), text))
			return true;
	return json_is_string(value) && strcasestr(json_string_value(value), text);
}

static bool row_has(json_t *row, const char *text)
{
	for (void *at = json_object_iter(row); at; at = json_object_iter_next(row, at))
		if (text_has(json_object_iter_value(at), text))
			return true;
	return false;
}

static json_t *row_part(json_t *row, const char *fields)
{
	json_t *part = fields ? json_object() : json_incref(row);
	for (size_t size; fields && *fields; fields += size + (fields[size] == ',')) {
		size = strcspn(fields, ",");
		(void)json_object_setn(part, fields, size, json_object_getn(row, fields, size));
	}
	return part;
}

static void on_row(struct served *s, json_t *row)
{
	struct order *o = CONTAINER_OF(s, struct order, errand.served);
	if (!o->match || row_has(row, o->match)) {
		json_t *part = row_part(row, o->fields);
		struct row kept = { o->sort ? json_incref(json_object_get(row, o->sort + (o->sort[0] == '-'))) : NULL, o->row_text.len, 0 };
		dump(part, &o->row_text);
		kept.size = o->row_text.len - kept.from;
		buf_append(&o->rows, &kept, sizeof kept);
		json_decref(part);
	}
	json_decref(row);
}

static double weight(const json_t *key) { return json_number_value(key) + json_is_true(key) + (double)json_array_size(key); }
static const char *words(const json_t *key) { return json_is_string(key) ? json_string_value(key) : ""; }

static int by_key(const void *one, const void *other, void *ctx)
{
	const struct row *a = one, *b = other;
	int order = (weight(a->key) > weight(b->key)) - (weight(a->key) < weight(b->key));
	order = order ? order : strcmp(words(a->key), words(b->key));
	if (order == 0)
		return (a->from > b->from) - (a->from < b->from);
	return ((const struct order *)ctx)->sort[0] == '-' ? -order : order;
}

static void list_end(struct order *o, const struct cli *cli)
{
	struct row *rows = (struct row *)(void *)o->rows.data;
	uint64_t count = o->rows.len / sizeof *rows, from = 0, to = count;
	if (o->sort && count > 0) {
		qsort_r(rows, count, sizeof *rows, by_key, o);
		if (!rows[0].key && !rows[count - 1].key)
			(void)cli_usage(cli, "cannot sort by \"%.60s\": the rows have no such field", o->sort);
	}
	if (served->pages > 0) {
		o->next = served->cursor;
	} else {
		from = MIN_OF(served->cursor, count);
		to = own(o, "limit").given ? from + MIN_OF(own(o, "limit").number, count - from) : count;
		o->next = to < count ? to : 0;
		o->total = count;
	}
	buf_append(&o->text, "[", 1);
	for (uint64_t i = from; i < to; i++) {
		buf_append(&o->text, ",", i > from);
		buf_append(&o->text, o->row_text.data + rows[i].from, rows[i].size);
	}
	buf_append(&o->text, "]", 1);
	for (uint64_t i = 0; i < count; i++)
		json_decref(rows[i].key);
}

/* ---- at the desk ---- */

/* Of the options of all commands it gets the vnet alone. */
static int command_run(const struct order *o, struct cli *cli)
{
	const struct route *route = o->query.route;
	struct args *args = &cli->args;
	char *plain[PATH_NAMES + ARGS_OPTIONS];
	*args = o->query.args;
	args->tables[0] = cli_global_options;
	memset(args->values[0], 0, sizeof args->values[0]);
	args->values[0][option_named(cli_global_options, "vnet") - cli_global_options].text = cli->connect.vnet;
	memcpy(plain, args->plain, args->plain_count * sizeof *plain);
	for (const struct option *option = route->options; option && option->name; option++) {
		const char *text = own(o, option->name).text;
		if (option->letter == ARGUMENT && text)
			plain[args->plain_count++] = (char *)(uintptr_t)text;
		else if (option->letter == ARGUMENT && option->min > 0)
			return cli_usage(cli, "missing query parameter %s=%s", option->name, option->value);
	}
	args->plain = plain;
	cli->command = route->command;
	int code = route->command->run(cli);
	args->plain = NULL;
	return code;
}

static void order_run(struct errand *e, struct cli *cli)
{
	struct order *o = CONTAINER_OF(e, struct order, errand);
	o->match = own(o, "match").text;
	o->sort = own(o, "sort").text;
	o->fields = own(o, "fields").text;
	served->cursor = own(o, "cursor").number;
	served->limit = MIN_OF(own(o, "limit").number, (uint64_t)ROWS_MAX);
	int code = command_run(o, cli);
	if (!served->code && (code == CLI_NOT_FOUND || (code != CLI_OK && !served->document))) {
		served->code = code == CLI_NOT_FOUND ? HLK_NOT_FOUND : HLK_INVALID_INPUT;
		cli_say("%s", hlk_error_text(served->code));
	}
	if (!served->document) {
		served->document = json_object();
		if (served->said[0])
			cli_set(served->document, "note", json_string(served->said));
	}
	if (json_is_array(served->document))
		list_end(o, cli);
	else
		dump(served->document, &o->text);
	buf_append(&o->text, "\n", 1);
	json_decref(served->document);
	buf_free(&o->rows);
	buf_free(&o->row_text);
}

/* ---- in the loop ---- */

struct order *order_new(struct request *r, void (*done)(struct errand *e))
{
	struct order *o = zeros_new(sizeof *o);
	o->errand = (struct errand){ .run = order_run, .done = done, .request = r, .served.row = on_row };
	o->total = SIZE_UNKNOWN;
	return o;
}

void order_ask(struct order *o, const char *vnet)
{
	struct request *r = o->errand.request;
	o->errand.of_nodes = choice_has("cluster|doctor", o->query.route->command->noun);
	desk_ask(r->g, &o->errand, r->token, vnet);
}

void order_free(struct order *o)
{
	query_free(&o->query);
	buf_free(&o->text);
	free(o);
}

/* A namespace's name can have bytes that a header cannot. */
static const char *header_safe(char *text)
{
	for (char *at = text; *at; at++)
		if ((uint8_t)*at < ' ' || (uint8_t)*at > '~')
			*at = '?';
	return text;
}

static void add_search_header(struct request *r, const struct payload_tally *tally)
{
	request_add_header(r, "X-Payload-Search", "searched=%llu, blobs=%llu, not_kept=%llu, unreadable=%llu",
			   (unsigned long long)tally->searched, (unsigned long long)tally->blobs, (unsigned long long)tally->not_kept,
			   (unsigned long long)tally->unreadable);
}

static void on_done(struct errand *e)
{
	struct order *o = CONTAINER_OF(e, struct order, errand);
	struct request *r = e->request;
	if (e->served.code) {
		desk_refuse(e);
	} else {
		if (o->next)
			request_add_header(r, "X-Next-Cursor", "%llu", (unsigned long long)o->next);
		if (e->served.history_from_ms)
			request_add_header(r, "X-History-From", "%llu", (unsigned long long)e->served.history_from_ms);
		if (e->served.history_omits)
			request_add_header(r, "X-History-Omits", "%s", e->served.history_omits);
		if (e->served.unreached[0])
			request_add_header(r, "X-Unreached-Namespaces", "%s", header_safe(e->served.unreached));
		if (e->served.search.is_made)
			add_search_header(r, &e->served.search);
		if (o->total != SIZE_UNKNOWN)
			request_add_header(r, "X-Total-Count", "%llu", (unsigned long long)o->total);
		request_add_header(r, "Cache-Control", "no-store");
		request_answer(r, 200, "application/json", buf_span(&o->text));
	}
	order_free(o);
}

void desk_answer(struct request *r)
{
	struct order *o = order_new(r, on_done);
	o->errand.served.body = buf_span(&r->body);
	/* A command may end its caller's credentials, and its answer may hold the only new ones. The desk's own session decides. */
	chain_leave(&r->of_client);
	chain_leave(&r->of_login);
	if (!r->route->body && r->body.len > 0 && !span_eq(buf_span(&r->body), span_str("{}")))
		request_refuse(r, 0, HLK_INVALID_INPUT, "%s takes no body; pass options in the query, as in ?name=value", r->route->path);
	if (r->peer && !r->status && query_of(r, &o->query))
		order_ask(o, r->vnet);
	else
		order_free(o);
}
