/* tools/gateway/rxon/rxon_token.c: access tokens for workers. An RXON client replaces its own token with the one that it gets here.
 *
 * 1. A refresh token is the worker's own token, which its client would otherwise forget. So the gateway stores nothing, and the refresh
 *    token ends with that token.
 * 2. A worker gets back only a token that it has sent itself, never one that the gateway or a proxy has supplied. */
#include "rxon.h"

#include "tools/gateway/guard.h"

enum {
	/* A client renews once in each `expires_in`. One without a refresh token can therefore miss two renewals. */
	RENEWALS_PER_LIFETIME = 3,
	OPEN_LIFETIME_MS = 3600000,
};

static bool can_refresh(const struct talk *v)
{
	const char *token = v->r->token;
	const char *header = request_header(v->r, "X-Worker-Token");
	const bool is_own = strcmp(token, cli_text(v->body, "refresh_token")) == 0 || (header && strcmp(token, header) == 0);

	/* A client that has a refresh token uses nothing else, so one that expires soon would lock it out. */
	const bool is_access_token = token_end_ms(token) != UINT64_MAX;
	return is_own && !is_access_token;
}

static json_t *token_json(const struct talk *v, struct span token, uint64_t renew_ms)
{
	json_t *body = json_pack("{sI}", "expires_in", (json_int_t)(renew_ms / 1000));
	const char *id = request_header(v->r, "X-Worker-ID");
	struct span who = span_str(id ? id : hlk_principal(v->r->client->hlk));
	output_set_bytes(body, "access_token", token.data, token.len);
	output_set_bytes(body, "worker_id", who.data, who.len);
	return body;
}

static void on_token(struct talk *v, const struct msg_reply *m)
{
	struct access_info a;
	char text[128];
	if (talk_refused(v, m))
		return;
	if (m->spec_count != 1 || access_info_decode(msg_reply_spec(m, 0), &a, text) != ERR_OK) {
		request_refuse(v->r, 502, HLK_MALFORMED, "the broker's reply has no token");
		return;
	}

	struct buf token = { 0 };
	buf_append(&token, a.secret.data, a.secret.len);
	if (rxon_is_of_certificate(v->r->token))
		buf_append(&token, CERTIFICATE_MARK, strlen(CERTIFICATE_MARK));
	json_t *body = token_json(v, buf_span(&token), a.lifetime_ms / RENEWALS_PER_LIFETIME);
	secret_free(&token);

	if (can_refresh(v))
		cli_set(body, "refresh_token", json_string(v->r->token));
	request_answer_json(v->r, 200, body);
}

void rxon_token(struct request *r)
{
	struct talk *v = talk_begin(r);
	if (v && hlk_broker_open(r->client->hlk)) /* it makes none, and takes any */
		request_answer_json(r, 200, token_json(v, span_str(r->token), OPEN_LIFETIME_MS));
	else if (v)
		talk_ask(v, r->client->hlk, VERB_ACCESS_TOKEN, 0, on_token);
}

static void log_in_with_refresh_token(struct request *r)
{
	json_t *body = request_json(r);
	if (!body)
		return;

	const json_t *token = json_object_get(body, "refresh_token");
	if (!json_is_string(token))
		request_refuse(r, 0, HLK_INVALID_INPUT, "refresh_token: expected the text from the response of auth/token");
	else if (guard_take_token(r, span_of(json_string_value(token), json_string_length(token))))
		request_log_in_late(r);
	json_decref(body);
}

/* The token in the header has usually expired, so only the one in the body counts. */
void rxon_refresh(struct request *r)
{
	if (!r->client)
		log_in_with_refresh_token(r);
	if (r->read && !r->status)
		rxon_token(r);
}
