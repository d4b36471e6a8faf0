/* broker/work/block.c: blocks in the turn. In the flow: frame -> ROUTE -> (propose ->) REPLY; commit -> sessions lose what they served.
 *
 * 1. A blocked client serves nothing: what it had declared is gone with the record, and SERVE is refused. What it holds it may finish,
 *    unless the block is meant to hold at once.
 * 2. It is its work that is refused: it may still submit, publish and call.
 * 3. A block by session number covers no other worker that is connected when it is made. If there is no such block, it is refused.
 * 4. An HTTP worker is one worker, however many sessions poll for it. Only the pattern * covers one whose name was lost in a failover. */
#include "block.h"

#include "broker/directory/directory.h"
#include "broker/session/audit.h"
#include "broker/session/feature.h"
#include "broker/session/sysevent.h"

enum { BLOCKS_PER_REPLY = 512, BLOCKS_AUDITED = 16, ID_BYTES = sizeof "block-0123456789ab" };

static struct block_client client_of(const struct session *session)
{
	return (struct block_client){ span_str(session->client), span_str(session->identity), span_str(session->vnet), session_process(session) };
}

/* A name that is the same on every node, for as long as the block lasts. */
static struct span id_of(const struct block_info *info, char id[ID_BYTES])
{
	const struct hash_key key = { { info->process.pid, info->one_worker } };
	uint64_t hash = bytes_hash_keyed(info->pattern, &key, bytes_hash_keyed(info->vnet, &key, bytes_hash_keyed(info->process.host, &key, 0)));
	(void)snprintf(id, ID_BYTES, "block-%012llx", (unsigned long long)(hash >> 16));
	return span_str(id);
}

/* A client that has named its namespace sees only the blocks that apply there. */
static bool is_visible(const struct session *caller, const struct block_info *info)
{
	return !caller->confined || info->vnet.len == 0 || span_eq(info->vnet, span_str(caller->vnet));
}

/* ---- verbs ---- */

static enum err answer(struct conn *c, uint32_t correlation, enum err code, const char *text)
{
	admin_reply(c, correlation, code, text, 0);
	return ERR_OK;
}

static enum err list(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	const struct blocks *blocks = c->s->state.blocks;
	struct span specs[BLOCKS_PER_REPLY];
	size_t ends[BLOCKS_PER_REPLY + 1] = { 0 };
	struct buf bytes = { NULL, 0, 0 };
	uint32_t total = blocks_count(blocks), at = (uint32_t)MIN_OF(m->cursor, (uint64_t)total), count = 0;
	for (; at < total && count < BLOCKS_PER_REPLY; at++) {
		struct block_info info;
		char id[ID_BYTES];
		blocks_info(blocks, at, &info);
		if (!is_visible(c->session, &info))
			continue;
		info.id = id_of(&info, id);
		info.since_ms = shard_date(c->s, info.since_ms);
		info.until_ms = shard_date(c->s, info.until_ms);
		block_info_encode(&bytes, &info);
		ends[++count] = bytes.len;
	}
	for (uint32_t i = 0; i < count; i++)
		specs[i] = span_sub(buf_span(&bytes), ends[i], ends[i + 1] - ends[i]);
	c->s->answer.kind = FRAME_REPLY;
	c->s->answer.reply = (struct msg_reply){ .count = count, .next = at < total ? at : 0, .specs = specs, .spec_count = count };
	msg_encode(conn_out(c), &c->s->answer, correlation, NULL, 0);
	conn_touch(c);
	buf_free(&bytes);
	return ERR_OK;
}

/* A worker that an operator has selected by its number. One of the two pointers is set. */
struct numbered {
	const struct session *session;
	const struct http_worker *http;
	struct block_client who;
	uint64_t number;
};

/* Returns false if the name is not the number of a worker. */
static bool find_numbered(struct shard *s, struct span name, struct numbered *out)
{
	char *end = NULL, digits[20] = "";
	if (name.len == 0 || name.len >= sizeof digits)
		return false;
	memcpy(digits, name.data, name.len);
	const uint64_t number = strtoull(digits, &end, 16);
	if (*end != '\0')
		return false;

	EACH_HTTP_WORKER(w, s) {
		if (http_worker_has_number(w, number)) {
			*out = (struct numbered){ .http = w, .who = http_worker_client(w), .number = number };
			return true;
		}
	}

	const struct session *session = directory_session(s, number);
	if (session)
		*out = (struct numbered){ .session = session, .who = client_of(session), .number = number };
	return session != NULL;
}

/* A session without a connection does not count: it is usually that of the same worker before its restart. */
static bool covers_another(struct shard *s, const struct numbered *worker, const struct block_info *info)
{
	for (uint32_t i = 0; i < s->sessions.slot_count; i++) {
		const struct session *other = s->sessions.slots[i];
		if (!other || other == worker->session || !other->works || !other->conn || http_worker_of(other))
			continue;
		const struct block_client who = client_of(other);
		if (block_covers(info, &who))
			return true;
	}

	EACH_HTTP_WORKER(other, s) {
		const struct block_client who = http_worker_client(other);
		if (other != worker->http && block_covers(info, &who) && http_worker_exists(s, other))
			return true;
	}
	return false;
}

/* Makes it the widest block that covers only this worker, so that it outlasts a restart of the process where that is possible. */
static enum err limit_to_worker(const struct session *caller, const struct numbered *worker, struct block_info *info, char text[256])
{
	const struct block_client who = worker->who;
	*info = (struct block_info){ .pattern = who.identity.len > 0 ? who.identity : who.name, .reason = info->reason, .for_ms = info->for_ms,
				     .now = info->now, .vnet = who.vnet, .one_worker = true };
	if (!is_visible(caller, info)) {
		(void)snprintf(text, 256, "worker \"%llx\" not found in this namespace", (unsigned long long)worker->number);
		return ERR_NOT_FOUND;
	}
	if (worker->http && worker->http->is_restored) {
		(void)snprintf(text, 256, "cannot block worker %llx: its name was lost in a restart or failover; block it by its name",
			       (unsigned long long)worker->number);
		return ERR_WRONG_STATE;
	}
	if (who.identity.len == 0) {
		info->process.host = who.process.host;
		info->process.pid = covers_another(caller->shard, worker, info) ? who.process.pid : 0;
	}
	if (!covers_another(caller->shard, worker, info))
		return ERR_OK;
	(void)snprintf(text, 256, "cannot block only worker %llx: another worker has the same name, host and process id, as far as the broker "
		       "knows; give them different names, or block the name", (unsigned long long)worker->number);
	return ERR_WRONG_STATE;
}

static void audit_block(struct shard *s, const struct block_info *info)
{
	char id[ID_BYTES];
	audit_text(s, "block", id_of(info, id));
	audit_text(s, "namespace", info->vnet.len > 0 ? info->vnet : span_str("*"));
	audit_text(s, "worker", info->one_worker ? info->pattern : span_of(NULL, 0));
	audit_text(s, "host", info->process.host);
	if (info->process.pid != 0)
		audit_number(s, "pid", info->process.pid);
}

static enum err add(const struct session *caller, const struct block_info *asked, uint32_t *records, char text[256])
{
	struct shard *s = caller->shard;
	struct numbered worker;
	const bool by_number = asked->vnet.len == 0 && find_numbered(s, asked->pattern, &worker);
	struct block_info info = { .pattern = asked->pattern, .reason = asked->reason, .for_ms = asked->for_ms, .now = asked->now,
				   .vnet = span_str(caller->confined && asked->vnet.len == 0 ? caller->vnet : NULL) };
	enum err e = by_number ? limit_to_worker(caller, &worker, &info, text) : ERR_OK;
	if (e != ERR_OK)
		return e;
	audit_block(s, &info);
	if (info.vnet.len > 0 && !shard_may_write(s, FORMAT_BLOCK_SCOPES)) {
		(void)snprintf(text, 256, "a block of one %s needs version 0.4.0 on every node of the cluster; until then you can only block a name "
			       "in all namespaces", by_number ? "worker" : "namespace");
		return ERR_WRONG_STATE;
	}
	return blocks_propose_add(s->state.blocks, s->log, &info, s->clock.wall_ms, records, text);
}

/* `name` is an id, a pattern, or the number of a blocked session. `everywhere`: only a block of every namespace is meant. */
static enum err lift(const struct session *caller, struct span name, bool everywhere, uint32_t *records, char text[256])
{
	struct shard *s = caller->shard;
	struct numbered worker;
	const bool by_number = find_numbered(s, name, &worker);
	struct block_info *chosen = zalloc(sizeof *chosen * (blocks_count(s->state.blocks) + 1));
	char id[ID_BYTES], wider[ID_BYTES] = "", ids[BLOCKS_AUDITED][ID_BYTES];
	struct span audited[BLOCKS_AUDITED];
	uint32_t count = 0;
	for (uint32_t i = 0; i < blocks_count(s->state.blocks); i++) {
		struct block_info *info = &chosen[count];
		blocks_info(s->state.blocks, i, info);
		bool by_pattern = span_eq(name, info->pattern) && (!everywhere || info->vnet.len == 0);
		if (by_pattern && caller->confined && !everywhere && info->vnet.len == 0)
			(void)id_of(info, wider);
		else if (is_visible(caller, info))
			count += by_pattern || span_eq(name, id_of(info, id)) || (by_number && info->one_worker && block_covers(info, &worker.who));
	}
	for (uint32_t i = 0; i < MIN_OF(count, (uint32_t)BLOCKS_AUDITED); i++)
		audited[i] = id_of(&chosen[i], ids[i]);
	if (count > 0)
		audit_texts(s, "blocks", audited, MIN_OF(count, (uint32_t)BLOCKS_AUDITED));
	enum err e = wider[0] ? ERR_WRONG_STATE : ERR_NOT_FOUND;
	if (count > 0)
		e = blocks_propose_remove(s->state.blocks, s->log, chosen, count, records, text);
	if (e == ERR_WRONG_STATE)
		(void)snprintf(text, 256, "that block applies in every namespace; to remove it everywhere, name no namespace, or unblock %s", wider);
	else if (e == ERR_NOT_FOUND)
		(void)snprintf(text, 256, "worker block \"%.*s\" not found", (int)MIN_OF(name.len, 150u), name.len ? (const char *)name.data : "");
	free(chosen);
	return e;
}

enum err admin_block(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct block_info asked = { .now = false };
	char text[256] = "";
	uint32_t records = 0;
	if (m->verb == VERB_WORKER_BLOCKED)
		return list(c, m, correlation);
	enum err e = m->verb == VERB_WORKER_BLOCK || m->spec.len > 0 ? block_info_decode(m->spec, &asked, text) : ERR_OK;
	if (e != ERR_OK)
		return answer(c, correlation, e, text);
	const bool everywhere = span_eq(asked.vnet, span_str("*"));
	if (asked.one_worker || asked.process.host.len > 0 || asked.process.pid != 0 || (asked.vnet.len > 0 && !everywhere))
		return answer(c, correlation, ERR_INVALID_INPUT, "BlockInfo: only the broker sets one_worker, host, pid and a namespace");
	e = m->verb == VERB_WORKER_BLOCK ? add(c->session, &asked, &records, text) : lift(c->session, m->name, everywhere, &records, text);
	if (e != ERR_OK)
		return answer(c, correlation, e, text);
	admin_wait(c, correlation, records);
	return ERR_OK;
}

/* ---- what it means ---- */

static bool find(const struct session *session, struct block_info *out)
{
	const struct shard *s = session->shard;
	const struct block_client who = client_of(session);
	return blocks_find(s->state.blocks, &who, s->clock.wall_ms, out);
}

bool block_fits(const struct session *session)
{
	struct block_info info;
	return find(session, &info);
}

static bool find_for_http(const struct shard *s, const struct http_worker *w, struct block_info *out)
{
	const struct block_client who = http_worker_client(w);
	return blocks_find(s->state.blocks, &who, s->clock.wall_ms, out) && (!w->is_restored || span_eq(out->pattern, span_str("*")));
}

bool block_fits_http(const struct shard *s, const struct http_worker *w)
{
	struct block_info info;
	return find_for_http(s, w, &info);
}

static void describe(const struct block_info *info, char text[128])
{
	int shown = (int)MIN_OF(info->reason.len, 80u);
	(void)snprintf(text, 128, "%s%s%.*s", err_text(ERR_BLOCKED), shown ? ": " : "", shown, shown ? (const char *)info->reason.data : "");
}

bool block_refuses(struct session *session, char text[128])
{
	struct block_info info;
	if (!find(session, &info))
		return false;
	describe(&info, text);
	(void)directory_withdraw(session, span_of(NULL, 0), span_of(NULL, 0), "the worker is blocked by an operator");
	return true;
}

static uint64_t blocks_due_ms(const struct shard *s)
{
	uint64_t due = blocks_next_ms(s->state.blocks); /* wall clock */
	if (due == UINT64_MAX || s->stop.stage != STOP_NOT)
		return UINT64_MAX;
	return due <= s->clock.wall_ms ? s->clock.now_ms : s->clock.now_ms + (due - s->clock.wall_ms);
}

static void blocks_expire(struct shard *s)
{
	if (blocks_due_ms(s) <= s->clock.now_ms)
		blocks_tick(s->state.blocks, s->log, s->clock.wall_ms);
}

/* Told at once; sessions are looked at once in the turn. */
__attribute__((noinline)) static void block_changed(struct shard *s, const struct log_record *record)
{
	struct sys_text pattern, reason, vnet, host;
	struct block_change change;
	char id[ID_BYTES], scope[2 * sizeof vnet + 128];
	blocks_record(record, &change);
	const struct block_info *i = &change.info;
	(void)id_of(i, id);
	shard_note(s, SHARD_INFO, "session", change.set ? "blocked" : "unblocked", "pattern=%.*s id=%s", (int)i->pattern.len,
		   (const char *)i->pattern.data, id);
	(void)snprintf(scope, sizeof scope, "\"id\":\"%s\",\"namespace\":\"%s\",\"host\":\"%s\",\"pid\":%u", id, sys_quote(&vnet, i->vnet),
		       sys_quote(&host, i->process.host), i->process.pid);
	if (!change.set) {
		sys_event(s, "worker.unblocked", "\"pattern\":\"%s\",\"ran_out\":%s,%s", sys_quote(&pattern, i->pattern),
			  change.ran_out ? "true" : "false", scope);
		return;
	}
	sys_event(s, "worker.blocked", "\"pattern\":\"%s\",\"reason\":\"%s\",\"until_ms\":%llu,%s", sys_quote(&pattern, i->pattern),
		  sys_quote(&reason, i->reason), (unsigned long long)shard_date(s, i->until_ms), scope);
	s->work->blocks_changed = true;
}

static void block_applied(struct shard *s, const struct log_record *record, const struct applied *applied)
{
	if (record->kind == REC_BLOCK && applied->code == ERR_OK)
		block_changed(s, record);
}

/* Its leases are taken back with the session. It may come back, and is refused then. */
static void end_session(struct shard *s, struct session *session, const char *text)
{
	struct conn *c = session->conn;
	if (c && !c->closing) {
		confirm_encode(c);
		s->answer.kind = FRAME_GOODBYE;
		s->answer.goodbye = (struct msg_goodbye){ .code = ERR_BLOCKED, .text = span_str(text),
						       .retry_after_ms = s->config.stop_retry_ms };
		msg_encode(conn_out(c), &s->answer, 0, NULL, 0);
	}
	session_lost(session, "%s", text);
	session_end(s, session);
	if (c)
		conn_close(c);
}

/* Not inlined: its caller runs in every turn. */
__attribute__((noinline)) static void enforce_changes(struct shard *s)
{
	struct block_info info;
	char text[128];
	s->work->blocks_changed = false;
	for (uint32_t i = 0; i < s->sessions.slot_count; i++) {
		struct session *session = s->sessions.slots[i];
		bool leases = session && session->holder && tasks_holder_leases(session->holder) > 0;
		if (!session || (!session->entries && !leases) || !find(session, &info) || !block_refuses(session, text))
			continue;
		if (info.now)
			end_session(s, session, text);
		else if (session->conn && !session->conn->closing)
			conn_error(session->conn, ERR_BLOCKED, text, FRAME_SERVE, 0, false);
	}

	EACH_HTTP_WORKER(w, s) {
		if (!find_for_http(s, w, &info) || !info.now)
			continue;
		describe(&info, text);
		http_worker_end_leases(s, w, text);
	}
	blocks_enforced(s->state.blocks);
}

static bool blocks_enforce(struct shard *s)
{
	if (s->work->blocks_changed)
		enforce_changes(s);
	return false;
}

const struct feature blocks_feature = {
	.name = "blocks", .next_ms = blocks_due_ms, .due = blocks_expire, .applied = block_applied, .run = blocks_enforce,
};
