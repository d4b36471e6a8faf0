/* broker/admin/first_admin.c: a store without principals: creates the first one from admin_token_file, or logs how to create one.
 *
 * 1. With shard_config.admin_token no anonymous session ever exists: logins wait until the principal is committed (session.c).
 * 2. The token is added only to a store without principals. The last principal cannot be removed, so that happens once, and a revoked
 *    token stays revoked.
 * 3. The principal, its rule and its token are in one log entry, so a crash leaves all of them or none. */
#include "broker/session/audit.h"
#include "broker/session/feature.h"
#include "wire/base/local_address.h"

enum { RECORDS_BYTES = 4096 /* more than the four records take */, RETRY_MS = 100 };

static const char admin_name[] = "admin";

static void first_admin_open(struct shard *s)
{
	struct shard_config *k = &s->config;
	for (uint32_t i = 0; i < k->listen_count; i++)
		k->exposed = k->exposed || (!io_url_is_web(k->listen[i]) && !url_is_local(k->listen[i]));
}

static enum err first_admin_begin(struct shard *s, char text[256])
{
	text[0] = '\0';
	if (!shard_is_open(s) || s->config.admin_token)
		return ERR_OK;
	if (s->config.exposed && !s->config.open)
		shard_note(s, SHARD_WARN, "access", "no_principal", "there is no principal yet, so clients on other machines are refused. To create "
			   "one, start with admin_token_file (HILLOCKD_ADMIN_TOKEN_FILE), or run on this machine: hillock principal add NAME --admin "
			   "--with-token. Until then, clients and proxies on this machine have full access");
	else
		shard_note(s, SHARD_WARN, "access", "open",
			   "authentication is off: every client that can connect has full access. To turn it on, run 'hillock principal add NAME --admin'");
	return ERR_OK;
}

/* ---- the principal ---- */

static void propose(struct shard *s, enum access_op op, const struct access_info *info, uint32_t *records)
{
	char text[256];
	enum err e = access_propose_behind(s->log, op, info, records, text);
	ENSURE(e == ERR_OK); /* can_propose has checked the room */
}

static void propose_admin(struct shard *s)
{
	const struct span name = span_str(admin_name), all = span_str("*");
	const uint64_t now = s->clock.wall_ms;
	uint8_t key[32], salt[16], hash[32];
	uint64_t number;
	uint32_t records = 0;
	s->io->v->random(s->io, key, sizeof key);
	s->io->v->random(s->io, salt, sizeof salt);
	bool valid = access_token_import(span_str(s->config.admin_token), salt, &number, hash);
	ENSURE(valid);
	if (!access_has_key(s->state.access))
		propose(s, ACCESS_OP_KEY, &(struct access_info){ .hash = span_of(key, sizeof key) }, &records);
	explicit_bzero(key, sizeof key);
	propose(s, ACCESS_OP_PRINCIPAL_ADD, &(struct access_info){ .name = name, .vnets = { all }, .vnet_count = 1, .created_ms = now }, &records);
	propose(s, ACCESS_OP_RULE_ADD, &(struct access_info){ .name = name, .verbs = ACCESS_ALL, .target = all, .vnet = all, .created_ms = now },
		&records);
	propose(s, ACCESS_OP_TOKEN_ADD, &(struct access_info){ .name = name, .token = number, .salt = span_of(salt, sizeof salt),
							       .hash = span_of(hash, sizeof hash), .created_ms = now }, &records);
	confirm_push(s, &(struct pending){ .origin = APPLIED_ADMIN, .records = records });
	hold_urgent(s);
	audit(s, ACTOR_BROKER, "principal add", "ok", "%s from admin_token_file", admin_name);
	shard_note(s, SHARD_INFO, "access", "first_admin", "creating the principal %s with the token in admin_token_file", admin_name);
}

/* While a proposal is pending it may be this one, or a principal that the local administrator adds. */
static bool can_propose(const struct shard *s)
{
	return s->pendings.count == 0 && s->stop.stage == STOP_NOT && log_append_room(s->log) >= RECORDS_BYTES;
}

static void warn_if_unused(struct shard *s)
{
	const struct credentials with = { .token = span_str(s->config.admin_token), .uid = -1 };
	struct who who;
	if (access_login(s->state.access, &with, s->clock.wall_ms, &who) != ERR_OK)
		shard_note(s, SHARD_WARN, "access", "admin_token_unused", "the token in admin_token_file is not valid for this store: it was "
			   "revoked, or the store had principals before the file had this token. The file is used only for a store without "
			   "principals. To get a token, run 'hillock token add PRINCIPAL' as an administrator, or over the broker's unix socket");
}

static void first_admin_due(struct shard *s)
{
	if (!s->config.admin_token)
		return;
	if (!shard_is_open(s)) {
		warn_if_unused(s);
		s->config.admin_token = NULL;
	} else if (can_propose(s)) {
		propose_admin(s);
	}
}

static uint64_t first_admin_next_ms(const struct shard *s)
{
	if (!s->config.admin_token)
		return UINT64_MAX;
	return s->clock.now_ms + (!shard_is_open(s) || can_propose(s) ? 0 : RETRY_MS);
}

const struct feature first_admin_feature = {
	.name = "first_admin", .open = first_admin_open, .begin = first_admin_begin, .due = first_admin_due, .next_ms = first_admin_next_ms,
};
