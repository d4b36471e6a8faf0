/* clientlib/client/session_renewal.c: see session_renewal.h. In the flow: timer -> token file -> REQUEST SessionRenew -> REPLY. */
#include <sys/stat.h>

#include "client.h"
#include "warning.h"

enum { LOOK_MIN_MS = 100, LOOK_MAX_MS = 30000, LOOK_AFTER_END_MS = 1000, RETRY_MIN_MS = 1000 };

/* UNAVAILABLE is routine while the broker asks the identity provider. It remembers a refusal from there only for a few seconds. */
enum { LOOKUP_TRIES = 5, LOOKUP_PAUSE_MS = 1000 };

bool session_renewal_is_pending(const struct hlk *c)
{
	return c->token_file_hash != 0 && c->token_file_hash != c->renewal.session_token;
}

static void plan_look(struct hlk *c)
{
	const int64_t end_ms = c->session.credentials_end_ms;
	int64_t pause_ms = LOOK_MAX_MS;
	if (end_ms > c->now_ms)
		pause_ms = MIN_OF(MAX_OF((end_ms - c->now_ms) / 4, (int64_t)LOOK_MIN_MS), pause_ms);
	else if (end_ms != 0)
		pause_ms = LOOK_AFTER_END_MS;

	c->renewal.look_ms = c->now_ms + pause_ms;
}

void session_renewal_welcome(struct hlk *c)
{
	c->renewal = (struct session_renewal){ .session_token = c->link.token_hash, .warned_token = c->renewal.warned_token };
	if (c->token_file && c->session.features & FEATURE_RENEW && c->session.principal[0])
		plan_look(c);
}

static void send_token(struct hlk *c)
{
	struct session_renewal *r = &c->renewal;
	r->sent_count = r->sent_token == c->token_file_hash ? r->sent_count + 1 : 1;
	r->sent_token = c->token_file_hash;
	r->sent_ms = c->now_ms;
	r->correlation = client_correlation(c);

	struct msg *m = calloc(1, sizeof *m); /* too large for the frame of every step */
	ENSURE(m != NULL);
	m->kind = FRAME_REQUEST;
	m->request.verb = VERB_SESSION_RENEW;
	m->request.settings = QUEUE_SETTINGS_UNSET;
	m->request.token = span_str(c->token);
	session_send(c, m, r->correlation);
	free(m);
}

/* A pipe cannot be read again, and would block the session while it has no writer. */
static bool can_be_read_again(const char *path)
{
	struct stat s;
	return stat(path, &s) == 0 && S_ISREG(s.st_mode);
}

void session_renewal_timers(struct hlk *c)
{
	const struct session_renewal *r = &c->renewal;
	if (r->look_ms == 0 || c->now_ms < r->look_ms)
		return;

	plan_look(c);
	if (can_be_read_again(c->token_file))
		(void)token_read(c);

	const bool was_sent = c->token_file_hash == r->sent_token;
	const bool must_wait = was_sent && (r->correlation != 0 || c->now_ms < r->retry_ms);
	if (session_renewal_is_pending(c) && !must_wait)
		send_token(c);
}

static void warn_of_refusal(struct hlk *c, const struct msg_reply *m)
{
	struct session_renewal *r = &c->renewal;
	if (r->warned_token == r->sent_token)
		return;

	const struct span cause = m->text.len ? m->text : span_str(err_text(m->code));
	char text[MAP_ERROR_TEXT];
	(void)snprintf(text, sizeof text, "the new token in %.150s was refused, so the session keeps its old one: %.*s (%s)", c->token_file,
		       (int)MIN_OF(cause.len, 255u), (const char *)cause.data, err_name(m->code));
	r->warned_token = r->sent_token;
	client_warn(c, text);
}

bool session_renewal_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *m)
{
	struct session_renewal *r = &c->renewal;
	if (r->correlation == 0 || correlation != r->correlation)
		return false;

	r->correlation = 0;
	if (m->code == ERR_UNAVAILABLE && r->sent_count <= LOOKUP_TRIES) {
		r->look_ms = MIN_OF(r->look_ms, c->now_ms + LOOKUP_PAUSE_MS);
		return true;
	}
	if (m->code != ERR_OK) {
		r->retry_ms = r->sent_ms + RETRY_MIN_MS;
		warn_of_refusal(c, m);
		return true;
	}

	/* The lifetime counts from the request, because the reply may have waited behind a pause. */
	r->session_token = r->sent_token;
	session_set_lifetime(c, r->sent_ms, m->count);
	plan_look(c);
	if (!session_renewal_is_pending(c))
		renew_up(c); /* the new token may be an access token, or the old one may have been */
	return true;
}
