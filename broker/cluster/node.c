/* broker/cluster/node.c: opens a node, runs its turns, starts and ends its leadership, and reopens its store. Read node_turn_until first.
 *
 * 1. Links are read before Raft's timers run. So a node that was paused receives its leader's heartbeats before its election timeout.
 * 2. A node whose log does not open takes a new member id, and so has no hard state to honour. It keeps its id only if the log can be
 *    repaired, lacks only space, or has saved its hard state in "vote" (upkeep.h).
 * 3. A shard is closed only after all its connections have left the I/O layer. */
#include <errno.h>
#include <stdarg.h>

#include "node_impl.h"
#include "storage/log/watch.h"
#include "wire/base/local_address.h"

enum { HELLOS_MS = 1000 }; /* a transfer waits this long for the clients whose connections stay */

void node_note(const struct node *n, enum shard_level level, const char *event, const char *format, ...)
{
	char line[768];
	va_list args;
	va_start(args, format);
	(void)vsnprintf(line, sizeof line, format, args);
	va_end(args);
	n->config.note(n->config.ctx, level, "cluster", event, line);
}

static void refresh(struct node *n)
{
	n->now_ms = io_now_ns(n->io) / 1000000;
	if (n->log)
		n->standing = log_standing(n->log);
	else
		n->standing = (struct log_standing){ .index = n->repair.found.index }; /* the leader keeps the rest */
}

static void must(struct node *n, enum err e, const char *text)
{
	if (e != ERR_OK)
		n->config.fatal(n->config.ctx, text, e == ERR_DISK_FULL ? ENOSPC : EIO);
}

/* ---- the store ---- */

static enum err claim(const struct node_config *k, char text[256])
{
	int res = k->io->v->lock(k->io, "lock");
	if (res < 0) {
		const bool in_use = res == -EWOULDBLOCK;
		(void)snprintf(text, 256, "cannot lock the data directory: %s",
			       in_use ? "another process uses it; stop that process, or use another directory" : strerror(-res));
		if (in_use)
			return ERR_LOCKED;
		return res == -ENOSPC ? ERR_DISK_FULL : ERR_IO;
	}

	struct log_origin origin;
	if (log_origin(k->io, &origin, text) != ERR_OK)
		return ERR_IO;

	const bool ran_alone = origin.store != 0 && origin.incarnation == 0;
	if (!ran_alone || label_is_of(k->nodes[0], k->name))
		return ERR_OK;

	(void)snprintf(text, 256,
		       "node %s has an existing store, which only the first node in the \"cluster\" setting may have; "
		       "name it first on all nodes, or move its data directory aside and keep it", k->name);
	return ERR_FOREIGN;
}

static enum err open_store(struct node *n, bool create, char text[256])
{
	uint64_t began_ms = io_now_ns(n->io) / 1000000;
	ENSURE(!create || label_is_of(n->config.nodes[0], n->self.name));

	n->group.damage = &n->repair.found;
	enum err e = n->config.open(n->config.ctx, &n->cluster, create, &n->shard, text);
	n->shard = e == ERR_OK ? n->shard : NULL;
	n->log = n->shard ? n->shard->log : NULL;
	if (n->shard)
		takeover_opened(n->shard);
	refresh(n);
	timeout_save(n);

	struct log_origin origin = { n->log ? log_store(n->log) : 0, n->standing.incarnation, n->standing.id };
	if (!n->log && log_origin(n->io, &origin, text) != ERR_OK)
		return ERR_IO;

	const bool full = e == ERR_DISK_FULL && !create;
	n->upkeep.refills = n->upkeep.hard_state_saved && e == ERR_DAMAGED && origin.member == n->state.id;
	n->upkeep.hard_state_saved = n->upkeep.hard_state_saved && full;
	n->upkeep.logged_full = n->upkeep.logged_full && full;
	n->upkeep.retry_ms = 0;

	/* The cases in which a node without a log keeps its id: see point 2 at the top of this file. */
	if (n->upkeep.refills || (full && n->state.id != 0))
		origin = (struct log_origin){ n->state.store, n->state.incarnation, n->state.id };
	const bool lacks_only_space = full && origin.member != 0;
	const bool repairs = n->repair.found.segment != 0 || n->upkeep.refills || lacks_only_space;

	if (full)
		upkeep_wait_for_space(n, text, n->now_ms - began_ms);
	else if (repairs)
		node_note(n, SHARD_WARN, "damaged", "%s; this node asks the others for intact copies", text);
	else if (e == ERR_DAMAGED && origin.member != 0)
		node_note(n, SHARD_ERROR, "damaged",
			  "%s; this node rejoins as a new member and copies the data from the others. "
			  "If they are lost, see hillockd recover", text);
	else if (e != ERR_OK && e != ERR_NOT_FOUND)
		return e;

	/* The bit keeps a new id from being 0 or LOG_FOUNDER. */
	if (!n->log && !repairs) {
		n->io->v->random(n->io, &origin.member, sizeof origin.member);
		origin.member |= LOG_FOUNDER << 1;
	}
	n->state.id = origin.member;
	n->state.store = origin.store;
	n->state.incarnation = origin.incarnation;
	n->tick_ms = n->state_ms = 0;
	return ERR_OK;
}

/* Returns once every connection has left the I/O layer. One that is already closing gets a heartbeat interval to finish. */
static void end_connections(struct node *n, struct shard *s)
{
	while (s->conns.first) {
		const uint64_t grace_until_ms = n->now_ms + n->config.election_ms / LOG_BEATS;

		s->stop.stage = STOP_DONE;
		for (struct conn *c = s->conns.first; c; c = c->next)
			if (!c->close_started || grace_until_ms <= io_now_ns(n->io) / 1000000)
				conn_abort(c, "this node has stopped serving");
		(void)io_reap(n->io, io_now_ns(n->io) + 1000000);
	}
}

static void close_store(struct node *n)
{
	struct shard *s = n->shard;

	pulls_cancel(n);
	snapshot_forget(n);
	repair_cancel(n);
	relay_end_all(&n->relay);
	links_write(&n->links); /* loading the store again may take seconds */
	if (s)
		end_connections(n, s);

	history_copy_forget(n);
	if (s)
		n->config.close(n->config.ctx, s);
	n->shard = NULL;
	n->log = NULL;

	copies_forget(n);
	spreads_forget(n, UINT64_MAX);
	spread_plan_end(n);
	n->reopen = false;
	memset(&n->transfer, 0, sizeof n->transfer);
	n->moves.look_ms = n->state.subscriptions = 0;
}

static void reopen(struct node *n)
{
	char text[256];
	if (n->shard && n->shard->leads)
		node_note(n, n->transfer.stage != TRANSFER_NONE ? SHARD_INFO : SHARD_WARN, "deposed",
			  "this node leads no more, and continues as a follower");

	const bool full = n->log && log_ended_full(n->log);
	upkeep_check(n);
	close_store(n);

	if (n->upkeep.hard_state_saved && n->io->v->size_of(n->io, "lock") == -ENOENT)
		must(n, claim(&n->config, text), text);
	refresh(n);
	if (full)
		upkeep_wait_for_space(n, "the disk has no space for the file \"vote\"", 0);
	else
		must(n, open_store(n, false, text), text);
}

/* ---- leading ---- */

static void take_over(struct node *n)
{
	struct shard *s = n->shard;
	char text[256];
	bool served = tasks_has_rules(s->tasks);
	ENSURE(n->standing.leads && !lineage_is_stale(n) && !n->founding.claimed_by[0]);
	if (!takeover_step(n))
		return;

	must(n, shard_lead(s, text), text);
	n->serves_since_ms = n->now_ms;
	announce_tick(n);
	s->fresh_ms = served ? s->clock.now_ms + SHARD_FRESH_MS : 0;
	moves_await(n);
}

static bool has_drained(const struct node *n)
{
	if (n->now_ms >= n->transfer.until_ms)
		return true;

	/* Draining began stop_ms before its deadline, and HELLOS_MS counts from then. */
	const bool early = n->now_ms + n->shard->config.stop_ms < n->transfer.until_ms + HELLOS_MS;
	const bool waits_for_hellos = n->relay.staying > 0 && early;
	return n->shard->stop.stage > STOP_DRAIN && !waits_for_hellos;
}

static void run_transfer(struct node *n)
{
	if (n->transfer.stage == TRANSFER_MOVED) {
		n->transfer.stage = TRANSFER_DRAINING;
		n->transfer.until_ms = n->now_ms + n->shard->config.stop_ms;
		moves_end(n);
		shard_stop(n->shard);
		n->more = true;
	} else if (n->transfer.stage == TRANSFER_DRAINING && has_drained(n)) {
		n->transfer.stage = TRANSFER_STARTED;
		const bool accepted = log_transfer(n->log, n->transfer.target) == ERR_OK;
		n->transfer.until_ms = n->now_ms + (accepted ? n->config.election_ms : 0);
	}

	/* The shard has stopped, so the store is reopened even if no other node has taken over. */
	if (n->transfer.stage == TRANSFER_STARTED && n->now_ms >= n->transfer.until_ms)
		n->reopen = true;
}

void node_stop(struct node *n)
{
	if (!n->stopping && n->relay.conns_out > 0) {
		n->drain_until_ms = io_now_ns(n->io) / 1000000 + n->shard->config.stop_ms;
		n->io->v->stop_listening(n->io);
		relay_drain(&n->relay);
	}

	n->stopping = n->more = true;
	if (n->shard && n->shard->leads && n->transfer.stage == TRANSFER_NONE) {
		n->transfer.stage = TRANSFER_WANTED;
		n->transfer.target = roster_successor(n);
	}
}

static bool is_draining(const struct node *n)
{
	if (n->now_ms >= n->drain_until_ms || !n->shard)
		return false;
	if (n->relay.conns_out > 0)
		return true;

	for (const struct conn *c = n->shard->conns.first; c; c = c->next)
		if (c->closing && !c->gone)
			return true;
	return false;
}

bool node_stopped(const struct node *n) { return n->stopped; }

/* ---- the turn ---- */

static void tick(struct node *n)
{
	char text[256];
	currency_tick(n);
	n->shortest_ms = links_shortest_election_ms(&n->links);
	n->tick_ms = n->now_ms + n->shortest_ms / LOG_BEATS;
	if (n->currency.backs_up) {
		n->tick_ms = MIN_OF(n->tick_ms, n->now_ms + CURRENCY_BACKUP_MS);
		n->state_ms = MIN_OF(n->state_ms, n->now_ms + CURRENCY_BACKUP_MS);
	}

	peers_tick(n);
	if (n->shard)
		probe_tick(&n->probe, &n->links, n->now_ms);

	founding_tick(n);
	names_tick(n);
	timeout_save(n);
	lineage_tick(n);
	if (n->state.store == 0 && n->upkeep.retry_ms == 0 && founding_allowed(n))
		must(n, open_store(n, true, text), text);

	snapshot_tick(n);
	repair_tick(n);
	health_tick(n);
	slow_disk_tick(n);
	spread_tick(n);
	if (n->standing.leads && !lineage_is_stale(n))
		roster_tick(n);

	announce_tick(n);
	certificate_tick(n);
	view_tick(n);
	upkeep_tick(n);
}

/* Until when this turn may wait for I/O. 0: not at all. */
static uint64_t wake_ns(struct node *n, uint64_t until_ns)
{
	const bool has_work = n->more || n->links.more;
	until_ns = has_work ? 0 : MIN_OF(until_ns, n->tick_ms * 1000000);
	until_ns = MIN_OF(until_ns, n->relay.due_ns);
	if (n->moves.look_ms != 0)
		until_ns = MIN_OF(until_ns, n->moves.look_ms * 1000000);
	return n->shard ? shard_rest(n->shard, until_ns) : until_ns;
}

void node_turn_until(struct node *n, uint64_t until_ns)
{
	(void)io_reap(n->io, wake_ns(n, until_ns));
	cordon_store(n);
	n->more = false;

	refresh(n);
	links_read(&n->links);
	front_turn(n);
	if (n->shard) {
		n->shard->clock.stale = true;
		shard_work(n->shard);
	}

	refresh(n);
	elections_run(n);
	const bool elected = n->standing.leads && !n->shard->leads;
	if (elected && !n->stopping && roster_may_serve(n))
		take_over(n);
	else if (n->shard && !n->shard->leads)
		takeover_prepare(n);

	if (n->now_ms >= n->tick_ms)
		tick(n);
	moves_run(n);
	history_copy_run(n);
	if (n->transfer.stage != TRANSFER_NONE)
		run_transfer(n);
	if (n->shard && n->config.local_blobs)
		copies_run(n);

	peers_send_state(n);
	pulls_run(n);
	repair_run(n);
	gives_run(n);
	if (relay_run(&n->relay))
		n->more = true;
	links_write(&n->links);

	const bool shard_ends = n->reopen || n->standing.over;
	if (n->stopping)
		n->stopped = (n->transfer.stage == TRANSFER_NONE && !is_draining(n)) || shard_ends;
	else if (shard_ends)
		reopen(n);

	ENSURE(n->log == (n->shard ? n->shard->log : NULL));
	ENSURE(n->transfer.stage == TRANSFER_NONE || n->shard);
}

/* ---- open ---- */

static void read_nodes(struct node *n)
{
	struct raft_members *founders = &n->group.founders;
	for (founders->count = 0; founders->count < n->config.node_count; founders->count++) {
		struct raft_member *m = &founders->at[founders->count];
		struct node_address address;
		ENSURE(!address_read(n->config.nodes[founders->count], &address));
		address_label(&address, m->label);

		/* The id of another node is a placeholder until that node connects. */
		m->votes = strcmp(address.name, n->config.name) == 0;
		m->id = m->votes ? LOG_FOUNDER : LOG_FOUNDER + 1 + founders->count;
		if (m->votes)
			n->self = address;
	}
	ENSURE(n->self.name[0]);
}

static void advertise(struct node *n, const char *url, uint16_t port)
{
	char *urls = n->state.urls;
	size_t len = strlen(urls);
	struct span host = url_host(url_is_everywhere(url) ? n->self.url : url);
	if (n->config.advertise[0] || port == 0)
		return;

	/* A local address is of no use to clients if the cluster spans several machines. */
	if (url_is_local(url) && !url_is_local(n->self.url))
		return;

	/* 16 bytes cover the comma, the 6 of "tcp://" or "tls://", the colon, the port and the NUL. */
	if (len + host.len + 16 > NODE_URLS)
		return;
	(void)snprintf(urls + len, NODE_URLS - len, "%s%.6s%.*s:%u", len ? "," : "", url, (int)host.len,
		       (const char *)host.data, port);
}

static enum err listen_all(struct node *n, char text[256])
{
	const struct node_config *k = &n->config;
	enum err e = shard_listen(n->io, k->link_listen[0] ? k->link_listen : n->self.url, NULL, text);

	probe_open(&n->probe, k->redirects ? "" : k->advertise);
	probe_filter(&n->probe, strcmp(k->advertise, "none") == 0 ? "" : k->advertise, n->state.urls);

	for (uint32_t i = 0; i < k->listen_count && e == ERR_OK; i++) {
		if (io_url_is_web(k->listen[i]))
			continue;
		e = shard_listen(n->io, k->listen[i], &k->ports_out[i], text);
		advertise(n, k->listen[i], k->ports_out[i]);
	}

	if (e == ERR_OK && !n->state.urls[0] && !k->advertise[0])
		node_note(n, SHARD_WARN, "no_url",
			  "this node advertises no URL, so clients on other machines cannot be redirected to it; "
			  "set listen or cluster_advertise");
	return e;
}

static enum err admit(const struct request *r)
{
	enum err e = front_admit(r);
	return e == ERR_OK ? dispatch_admit(node_of(r->c->s), r) : e;
}

static uint64_t release_buffers(struct shard *s)
{
	return links_release_buffers(&node_of(s)->links);
}

static bool links_are_full(struct shard *s)
{
	return dispatch_is_full(node_of(s));
}

enum err node_open(const struct node_config *config, struct node **out, char text[256])
{
	enum err e = claim(config, text);
	if (e != ERR_OK)
		return e;

	struct node *n = zalloc(sizeof *n);
	n->config = *config;
	n->io = config->io;
	n->cluster = (struct shard_cluster){
		&n->group, admit, front_nodes, roster_request, view_metrics,
		copies_followed, config->local_blobs ? spread_done : NULL, copies_here, copies_damaged,
		takeover_date, &n->relay.port, peers_format, nodes_unpurged, move_alone, release_buffers, links_are_full,
	};
	n->shortest_ms = config->election_ms;
	n->time.fresh_ms = 4 * config->election_ms;
	n->state.format = LOG_FORMAT_NEWEST;
	(void)snprintf(n->state.release, sizeof n->state.release, "%s", config->release);

	peers_open(n);
	relay_open(&n->relay, &n->links);
	read_nodes(n);
	pulls_open(n);
	elections_open(n);
	timeout_load(n);
	cordon_load(n);

	e = open_store(n, false, text);
	if (e == ERR_OK) {
		names_load(n);
		currency_load(n);
		e = listen_all(n, text);
	}

	if (e == ERR_OK)
		*out = n;
	else
		node_close(n);
	return e;
}

void node_set_tls(struct node *n, struct tls_ctx *accepts, struct tls_ctx *dials)
{
	tls_ctx_unref(n->links.accepts);
	tls_ctx_unref(n->links.dials);
	n->links.accepts = accepts;
	n->links.dials = dials;
}

uint32_t node_set_key(struct node *n, struct span key) { return links_set_key(&n->links, key); }

void node_close(struct node *n)
{
	n->io->v->stop_listening(n->io);
	upkeep_check(n);
	close_store(n);
	health_close(n);
	gives_close(n);
	links_close(&n->links);
	relay_close(&n->relay);
	buf_free(&n->urls);
	free(n);
}
