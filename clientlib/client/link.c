/* clientlib/client/link.c: see link.h. */
#include "link.h"

#include "client.h"

void link_urls(const struct hlk *c, char *urls, size_t size)
{
	size_t len = 0;
	bool ready = net_ready(c), refused = c->session.refused_code == HLK_PERMISSION && !c->indirect;
	uint32_t first = ready ? c->link.node : c->refusal.node;
	(void)snprintf(urls, size, "%s", "");
	if ((ready ? hlk_cluster_urls(c, urls, size) > 0 : !refused) || c->nodes_given < 2 || first >= c->nodes_given)
		return;
	for (uint32_t i = 0; i < c->nodes_given && len < size; i++)
		len += (size_t)snprintf(urls + len, size - len, "%s%s", i ? "," : "", c->nodes[(first + i) % c->nodes_given].url);
	if (len >= size)
		urls[0] = 0;
}

void link_follow(struct hlk *c, const char *urls)
{
	uint32_t node = 0;
	while (node < c->node_count && !span_eq(span_str(c->nodes[node].url), span_of(urls, strcspn(urls, ","))))
		node++;
	if (node == c->node_count || c->link.state >= LINK_READY || c->session.refused_code || dial_tries(c, node))
		return;

	const bool is_open = dial_is_open(c);
	if (!is_open && node == c->dial.node) /* it may be between two addresses of that node */
		return;

	dial_go_to(c, node, 0);
	if (!is_open)
		return;

	c->dial.due_ms = 0;
	client_touch(c);
}

int64_t link_heard_ms(const struct hlk *c) { return c->paused ? client_clock_ms() : c->link.last_heard_ms; }

void link_ping(struct hlk *c)
{
	session_echo(c, FRAME_PING, (uint64_t)c->now_ms);
	client_touch(c);
}

bool link_has_large_reports(const struct hlk *c)
{
	enum { LARGE_BYTES = 4 << 10 };
	return c->worker.spills || c->worker.kept_bytes + c->worker.payload.len + c->holder.queued > LARGE_BYTES;
}

uint32_t link_drops(const struct hlk *c) { return c->dial.drops; }
void link_stay(struct hlk *c) { c->dial.stays = true; }

void link_share_tls(struct hlk *c) { c->loop->shares_tls = true; }

bool link_redirected(const struct hlk *c) { return c->link.node >= c->nodes_given; }

int link_registered(struct hlk *c)
{
	const struct worker *w = &c->worker;
	if (hlk_refused(c) != HLK_OK)
		return c->error.code;
	if (w->serve_code)
		return entries_error(c, w->serve_code);
	bool unanswered = w->serve_correlation && (c->session.features & FEATURE_SERVED);
	return !net_ready(c) || w->serve_dirty || unanswered ? HLK_AGAIN : HLK_OK;
}

int link_before_poll(struct hlk *c)
{
	loop_flush(c);
	c->loop->woken = false; /* the timer is armed for whatever is still due */
	return c->loop->epoll_fd;
}
