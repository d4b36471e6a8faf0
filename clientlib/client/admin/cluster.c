/* clientlib/client/admin/cluster.c: nodes and clusters. In the flow: application -> REQUEST -> broker/cluster/ -> rows. */
#include "clientlib/client/client.h"
#include "wire/msg/old_wordings.h"

int hlk_node_reload(struct hlk *c)
{
	return admin_ask(c, &(struct msg_request){ .verb = VERB_NODE_RELOAD }, false, "node reload", NULL, NULL);
}

struct text_room { char *text; size_t size; };

static void take_text(struct hlk *c, const struct msg_reply *m, void *arg)
{
	const struct text_room *room = arg;
	(void)c;
	(void)snprintf(room->text, room->size, "%.*s", (int)m->text.len, (const char *)m->text.data);
}

int hlk_node_reload_text(struct hlk *c, char *text, size_t size)
{
	struct text_room room = { text, size };
	(void)snprintf(text, size, "%s", "");
	return admin_ask(c, &(struct msg_request){ .verb = VERB_NODE_RELOAD }, false, "node reload", take_text, &room);
}

struct node_rows { hlk_node_fn *each; void *ctx; uint32_t *may_lose; };

static void node_rows(struct hlk *c, const struct msg_reply *m, void *arg)
{
	const struct node_rows *rows = arg;
	(void)c;
	if (rows->may_lose)
		*rows->may_lose = (uint32_t)m->count;
	for (uint32_t i = 0; i < m->spec_count; i++) {
		struct member_info x;
		char text[128];
		if (member_info_decode(msg_reply_spec(m, i), &x, text) != ERR_OK)
			continue;
		const char *detail = x.detail.len ? (const char *)x.detail.data : "";
		const struct hlk_node_row row = {
			.name = (const char *)x.name.data, .role = (const char *)x.role.data, .state = (const char *)x.state.data,
			.url = (const char *)x.url.data, .address = (const char *)x.address.data, .release = (const char *)x.release.data,
			.lag = x.lag, .disk_free = x.disk_free, .clock_ms = x.clock_ms, .detail = detail,
			.certificate_expires_ms = x.certificate_expires_ms, .may_stop = x.may_stop, .cordoned = x.cordoned,
			.difference = x.difference.len ? (const char *)x.difference.data : old_setting_difference(detail),
		};
		rows->each(&row, rows->ctx);
	}
}

int hlk_cluster_show(struct hlk *c, uint32_t *may_lose, hlk_node_fn *each, void *ctx)
{
	struct node_rows rows = { each, ctx, may_lose };
	return admin_ask(c, &(struct msg_request){ .verb = VERB_CLUSTER_SHOW }, true, "cluster show", node_rows, &rows);
}

int hlk_cluster_add(struct hlk *c, const char *name, const char *address)
{
	const struct msg_request request = { .verb = VERB_CLUSTER_ADD, .name = span_str(name), .text = span_str(address) };
	return admin_ask(c, &request, true, "cluster add", NULL, NULL);
}

int hlk_cluster_remove(struct hlk *c, const char *name)
{
	return admin_ask(c, &(struct msg_request){ .verb = VERB_CLUSTER_REMOVE, .name = span_str(name) }, false, "cluster rm", NULL, NULL);
}

/* The reply names the next leader. */
static int ask_about_leader(struct hlk *c, enum verb verb, const char *what, const char *name, char *text, size_t size)
{
	const struct msg_request request = { .verb = (uint16_t)verb, .name = span_str(name) };
	const bool may_repeat = verb != VERB_CLUSTER_TRANSFER;
	struct text_room room = { text, size };
	(void)snprintf(text, size, "%s", "");
	return admin_ask(c, &request, may_repeat, what, take_text, &room);
}

int hlk_cluster_transfer(struct hlk *c, const char *name, char *text, size_t size)
{
	return ask_about_leader(c, VERB_CLUSTER_TRANSFER, "cluster transfer", name, text, size);
}

int hlk_cluster_cordon(struct hlk *c, const char *name, char *text, size_t size)
{
	return ask_about_leader(c, VERB_CLUSTER_CORDON, "cluster cordon", name, text, size);
}

int hlk_cluster_uncordon(struct hlk *c, const char *name, char *text, size_t size)
{
	return ask_about_leader(c, VERB_CLUSTER_UNCORDON, "cluster uncordon", name, text, size);
}
