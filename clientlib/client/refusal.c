/* clientlib/client/refusal.c: see refusal.h. In the flow: net.c (a connection ends) -> REFUSAL -> client_wait, and the next attempt. */
#include <sys/stat.h>

#include "client.h"
#include "wire/base/backoff.h"

enum { LOOK_MS = 500, PAUSE_FACTOR_MAX = 64 };

/* Changes when the file is written, replaced or made readable. A pipe cannot be read again, so it has none. */
static uint64_t file_stamp(const char *path)
{
	struct stat s;
	if (!path || stat(path, &s) != 0 || !S_ISREG(s.st_mode))
		return 0;
	const uint64_t parts[] = { s.st_ino, (uint64_t)s.st_size, (uint64_t)s.st_ctim.tv_sec, (uint64_t)s.st_ctim.tv_nsec };
	return client_hash(span_of(parts, sizeof parts));
}

static uint64_t tls_stamp(const struct hlk *c)
{
	uint64_t stamp = 0;
	for (int i = 0; i < CLIENT_TLS_FILES; i++)
		stamp += file_stamp(c->tls_files[i]);
	return stamp;
}

void refusal_attempt(struct hlk *c)
{
	c->refusal.token_stamp = file_stamp(c->token_file);
	c->refusal.tls_stamp = tls_stamp(c);
}

/* A token file that was rewritten with the same token has not changed. */
static bool credentials_changed(struct hlk *c)
{
	struct refusal *r = &c->refusal;
	uint64_t token_stamp = r->token_stamp, tls = r->tls_stamp;
	refusal_attempt(c);
	return r->tls_stamp != tls || (r->token_stamp != token_stamp && token_read(c));
}

static void lift(struct hlk *c)
{
	c->session.refused_code = 0;
	c->refusal.look_ms = 0;
	if (!dial_is_open(c))
		c->dial.due_ms = MIN_OF(c->dial.due_ms, c->now_ms);
}

/* With the default backoff_max_ms: 5 to 10 s, 20 to 40 s, 80 to 160 s, and from then on 160 to 320 s. */
static int64_t pause_ms(struct hlk *c)
{
	uint64_t factor = backoff_double(2, 2 * (uint64_t)c->refusal.pauses, PAUSE_FACTOR_MAX);
	uint64_t half = factor * c->backoff_max_ms / 2;
	return (int64_t)(half + client_random(c) % half);
}

/* The broker has ended the session and taken its leases back. Handlers must not wait for a new session to learn that. */
static void lose_tasks(struct hlk *c)
{
	uint32_t count = 0;
	struct task_ref *held = worker_held(&c->worker, false, &count);
	c->worker.forgot = true;
	for (uint32_t i = 0; i < count; i++)
		worker_lost(c, &held[i]);
	free(held);
}

void refusal_down(struct hlk *c, bool was_ready)
{
	struct refusal *r = &c->refusal;
	struct link *l = &c->link;
	int *code = &c->session.refused_code;
	if (was_ready) {
		r->pauses = 0;
		r->evicted = l->fail_code == HLK_PERMISSION;
	} else if (r->evicted && l->fail_code == HLK_SECURITY) { /* a revoked certificate does not get as far as HELLO */
		*code = HLK_SECURITY;
	}
	if (*code == 0 || *code != l->fail_code)
		return;
	free(r->text);
	r->text = strdup(c->session.last_text);
	ENSURE(r->text != NULL);
	free(r->plain_text);
	r->plain_text = strdup(l->fail_text);
	ENSURE(r->plain_text != NULL);
	r->node = l->node;
	r->cause = *cause_held(c->session.last_cause);
	if (r->evicted || *code == HLK_DISPLACED || (*code == HLK_PERMISSION && !c->token_file))
		lose_tasks(c);
	if (*code == HLK_DISPLACED) /* it redials as usual, and gets its place back when the other client is gone */
		return;
	const bool has_next_token = was_ready && session_renewal_is_pending(c); /* read already, but too late for the session */
	if (credentials_changed(c) || has_next_token || (*code == HLK_PERMISSION && token_fall_back(c))) {
		dial_close_others(c); /* their refusals would look like those of the new credentials */
		lift(c);
		return;
	}
	r->look_ms = r->token_stamp || r->tls_stamp || c->token_file ? c->now_ms + LOOK_MS : 0;
	r->until_ms = c->now_ms + pause_ms(c);
	bool login = *code == HLK_PERMISSION || *code == ERR_VERSION || *code == HLK_BLOCKED || r->evicted;
	const bool round_is_over = !dial_is_open(c) && c->dial.due_ms > c->now_ms;
	if (login && (c->clustered || round_is_over)) { /* else the next URL may be another broker, which accepts it */
		r->pauses++;
		dial_close_others(c); /* they show the same credentials */
		c->dial.due_ms = c->dial.newest ? r->until_ms : MAX_OF(c->dial.due_ms, r->until_ms);
	}
}

void refusal_timers(struct hlk *c)
{
	struct refusal *r = &c->refusal;
	if (r->look_ms == 0 || c->now_ms < r->look_ms)
		return;
	r->look_ms = c->link.state == LINK_READY ? 0 : c->now_ms + LOOK_MS;
	if (!dial_is_open(c) && credentials_changed(c))
		lift(c);
}

void refusal_review(struct hlk *c)
{
	if (c->session.refused_code == 0 || c->session.refused_code == HLK_DISPLACED)
		return;
	if (client_now(c) >= c->refusal.until_ms || credentials_changed(c)) {
		lift(c);
		loop_plan(c);
	}
}

int hlk_refused(struct hlk *c)
{
	if (client_inherited(c))
		return fork_error(c);
	if (c->session.refused_code == 0)
		return HLK_OK;
	(void)error_set(c, c->session.refused_code, "%s", c->refusal.text ? c->refusal.text : c->session.last_text);
	return error_because(c, cause_kept(c->refusal.text ? &c->refusal.cause : cause_held(c->session.last_cause)));
}

const char *refusal_plain_text(const struct hlk *c)
{
	return c->refusal.plain_text ? c->refusal.plain_text : "";
}
