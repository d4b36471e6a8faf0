/* tools/cmd/login/saved.c: see saved.h. */
#include "saved.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "tools/cmd/jwt_claims.h"
#include "wire/base/sha256.h"
#include "wire/base/token.h"

/* A token is renewed this long before its expiry, or after half of a shorter life. That leaves time for retries, and for the library to
 * find the new token and to renew its open connection. */
enum { EARLY_S = 300 };
enum { LOOK_S = 1, RETRY_S = 5, SPARE_S = 1, PAUSE_MIN_MS = 100, LOCK_POLL_MS = 10 };

static _Thread_local sigset_t signals_before;

bool saved_locate(struct saved *s, const char *config, const char *url)
{
	uint8_t hash[SHA256_BYTES];
	hmac_sha256(span_str("hillock login"), span_str(url), hash);
	int size = snprintf(s->base, sizeof s->base, "%s.logins/", config);
	for (int i = 0; i < 16; i++)
		size += snprintf(s->base + size, 3, "%02x", hash[i]);
	(void)snprintf(s->token_file, sizeof s->token_file, "%s.token", s->base);
	return config[0] != '\0';
}

int saved_lock(const struct saved *s, int wait_ms)
{
	char path[sizeof s->token_file];
	sigset_t all;
	(void)snprintf(path, sizeof path, "%s.lock", s->base);
	contexts_make_folders(path);
	int lock = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (lock < 0) {
		cli_say("%s: %s", path, strerror(errno));
		return -CLI_REFUSED;
	}
	for (int left_ms = wait_ms; flock(lock, LOCK_EX | LOCK_NB) != 0; left_ms -= LOCK_POLL_MS) {
		bool held = errno == EWOULDBLOCK;
		if (!held || left_ms <= 0) {
			if (!held || wait_ms > 0)
				cli_say("%s: %s", path, held ? "another command is still waiting for the identity provider" : strerror(errno));
			(void)close(lock);
			return held ? -CLI_UNAVAILABLE : -CLI_REFUSED;
		}
		(void)usleep(LOCK_POLL_MS * 1000);
	}
	(void)sigfillset(&all);
	(void)pthread_sigmask(SIG_BLOCK, &all, &signals_before);
	return lock;
}

void saved_unlock(int lock)
{
	(void)flock(lock, LOCK_UN); /* a forked child may share the descriptor */
	(void)close(lock);
	(void)pthread_sigmask(SIG_SETMASK, &signals_before, NULL);
}

json_t *saved_read(const struct saved *s)
{
	char path[sizeof s->token_file];
	(void)snprintf(path, sizeof path, "%s.json", s->base);
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	json_t *login = fd >= 0 ? json_loadfd(fd, 0, NULL) : NULL;
	if (fd >= 0)
		(void)close(fd);
	if (json_is_object(login))
		return login;
	json_decref(login);
	return json_object();
}

static bool replace_file(const struct saved *s, const char *suffix, const char *text)
{
	char part[sizeof s->token_file], path[sizeof s->token_file];
	(void)snprintf(part, sizeof part, "%s.new", s->base);
	(void)snprintf(path, sizeof path, "%s.%s", s->base, suffix);
	int fd = open(part, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	bool good = fd >= 0 && dprintf(fd, "%s\n", text) > 0 && fsync(fd) == 0 && rename(part, path) == 0;
	if (!good)
		cli_say("%s: %s", path, strerror(errno));
	if (fd >= 0)
		(void)close(fd);
	return good;
}

static double seconds_at(const json_t *object, const char *key) { return json_number_value(json_object_get(object, key)); }

static double wall_seconds(void)
{
	struct timespec now;
	(void)clock_gettime(CLOCK_REALTIME, &now);
	return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* If this machine's clock disagrees with the provider's, the token's lifetime counts from now. */
static void set_times(json_t *login, const char *jwt, const json_t *tokens)
{
	json_t *claims = jwt_claims(jwt);
	double now = wall_seconds(), left = seconds_at(claims, "exp") - now, life = seconds_at(claims, "exp") - seconds_at(claims, "iat");
	left = left > 0 ? MIN_OF(left, life) : life;

	/* A pair cannot open a connection once its access token has ended, which can be long before the ID token. */
	const double access_s = seconds_at(tokens, "expires_in");
	if (json_is_true(json_object_get(login, "pair")) && access_s > 0)
		left = MIN_OF(left, access_s);

	cli_set(login, "expires", json_real(now + left));
	cli_set(login, "renew", json_real(now + left - MIN_OF(left / 2, (double)EARLY_S)));
	json_decref(claims);
}

char *saved_token_of(const json_t *tokens, bool pair, char why[WHY_BYTES])
{
	const char *id_token = cli_text(tokens, "id_token");
	const char *access_token = pair ? cli_text(tokens, "access_token") : "";
	if (!id_token[0] || (pair && !access_token[0])) {
		(void)snprintf(why, WHY_BYTES, "the provider's answer has no %s",
			       id_token[0] ? "access token" : "ID token; --scopes must include openid");
		return NULL;
	}

	char *token = NULL;
	const int size = asprintf(&token, "%s%s%s", id_token, pair ? TOKEN_USERINFO : "", access_token);
	ENSURE(size > 0);
	if (size <= TOKEN_MAX)
		return token;

	(void)snprintf(why, WHY_BYTES, "the %s %d bytes, and the limit is %d; let the provider send fewer groups",
		       pair ? "ID token and the access token have" : "ID token has", size, TOKEN_MAX);
	free(token);
	return NULL;
}

bool saved_write(const struct saved *s, json_t *login, const json_t *tokens, const char *token)
{
	if (!tokens) {
		(void)json_object_del(login, "refresh_token");
		if (unlink(s->token_file) != 0 && errno != ENOENT) {
			cli_say("%s: %s", s->token_file, strerror(errno));
			return false;
		}
	}
	if (cli_text(tokens, "refresh_token")[0])
		cli_set(login, "refresh_token", json_string(cli_text(tokens, "refresh_token")));
	bool good = !token || replace_file(s, "token", token); /* first, because other commands trust the times without the lock */
	if (token && good)
		set_times(login, token, tokens);
	char *text = json_dumps(login, JSON_INDENT(2));
	ENSURE(text != NULL);
	good = replace_file(s, "json", text) && good;
	free(text);
	return good;
}

/* ---- renewal ---- */

static struct {
	struct saved saved;
	pthread_mutex_t busy;   /* the process does not exit between a refresh and saving its answer */
	pid_t owner;            /* 0: the command does not use a saved login */
	atomic_bool is_refused; /* the provider has refused the last renewal */
} current = { .busy = PTHREAD_MUTEX_INITIALIZER };

static double saved_number(const char *key)
{
	json_t *login = saved_read(&current.saved);
	double number = seconds_at(login, key);
	json_decref(login);
	return number;
}

static int refresh(json_t *login, char why[WHY_BYTES])
{
	if (!cli_text(login, "refresh_token")[0])
		return CLI_REFUSED;

	json_t *form = json_pack("{ssss}", "grant_type", "refresh_token", "refresh_token", cli_text(login, "refresh_token"));
	struct provider_answer a = provider_post(login, "token_endpoint", form);
	if (!a.body) {
		(void)snprintf(why, WHY_BYTES, "%s", a.why);
		return a.error[0] && !a.passing ? CLI_REFUSED : CLI_UNAVAILABLE;
	}

	/* The next refresh token is saved even if the rest of the answer is useless, because the provider may have ended the last one. */
	char *token = saved_token_of(a.body, json_is_true(json_object_get(login, "pair")), why);
	if (!cli_text(a.body, "id_token")[0]) /* OpenID Connect allows that, whatever the scopes */
		(void)snprintf(why, WHY_BYTES, "the provider gives no ID token for a refresh token");

	const bool is_saved = saved_write(&current.saved, login, a.body, token);
	if (!is_saved)
		(void)snprintf(why, WHY_BYTES, "the new tokens cannot be saved");

	const int code = is_saved && token ? CLI_OK : CLI_REFUSED;
	free(token);
	json_decref(a.body);
	return code;
}

/* Returns an exit code, and prints the reason of a failure. With `wait_ms` 0 the token is still valid: then an outage is not reported, and
 * the renewal is left to a command that has already begun it. */
static int renew(int wait_ms)
{
	char why[WHY_BYTES] = "there is no refresh token";
	int lock = saved_lock(&current.saved, wait_ms);
	if (lock < 0)
		return lock == -CLI_UNAVAILABLE && wait_ms == 0 ? CLI_OK : -lock;
	json_t *login = saved_read(&current.saved);
	int code = seconds_at(login, "renew") > wall_seconds() + SPARE_S ? CLI_OK : refresh(login, why); /* another command may have */
	saved_unlock(lock);
	if (code == CLI_REFUSED)
		cli_say("your login cannot be renewed (%s); run hillock login", why);
	else if (code != CLI_OK && wait_ms > 0)
		cli_say("your login has expired, and the identity provider is unavailable: %s", why);
	json_decref(login);
	return code;
}

/* A token that is about to expire shortens the pause. */
static void pause_at_most(double longest_s)
{
	const double left_s = saved_number("expires") - wall_seconds();
	const double pause_s = left_s > 0 ? MIN_OF(left_s / 4, longest_s) : longest_s;
	(void)usleep((useconds_t)MAX_OF(pause_s * 1000, (double)PAUSE_MIN_MS) * 1000);
}

/* It looks at the clock often, because a sleep does not count the time for which the machine is suspended. */
static void *keep_renewing(void *unused)
{
	double refused_due = 0; /* a refused login is left alone until `hillock login` replaces it */
	for (int code = CLI_OK, before = CLI_OK;; before = code) {
		pause_at_most(code == CLI_OK ? LOOK_S : RETRY_S);
		(void)pthread_mutex_lock(&current.busy);
		double due = saved_number("renew");
		code = due > wall_seconds() || due <= refused_due ? CLI_OK : renew(0);
		(void)pthread_mutex_unlock(&current.busy);
		if (code == CLI_REFUSED)
			refused_due = due;
		atomic_store(&current.is_refused, due <= refused_due);
		if (code == CLI_UNAVAILABLE && before == CLI_OK)
			cli_say("cannot renew your login, because the identity provider is unavailable; retrying");
	}
	return unused;
}

static bool has_expired(void)
{
	return saved_number("expires") <= wall_seconds() + SPARE_S;
}

bool saved_awaits_provider(void)
{
	return current.owner != 0 && !atomic_load(&current.is_refused) && has_expired();
}

static void finish_renewal(void)
{
	if (getpid() == current.owner)
		(void)pthread_mutex_lock(&current.busy);
}

/* These commands do not connect to --server as the user. `bridge` connects to other URLs, which must not get the token. */
static bool needs_no_login(const struct command *c)
{
	return choice_has("login|logout|context|up|gateway|bridge|fsck|backup|restore", c->noun) ||
	       (c->verb && choice_has("cluster|bench", c->noun) && choice_has("try|disk|schema", c->verb)) ||
	       (strcmp(c->noun, "outbox") == 0 && !choice_has("run|rebind", c->verb));
}

/* These commands also wait for their broker without a limit. */
static bool runs_until_stopped(const struct command *c)
{
	return !c->verb && choice_has("work|serve|subscribe|bind", c->noun);
}

/* --as, HILLOCK_PRINCIPAL and a context take precedence. */
static void apply_principal(struct hlk_options *o)
{
	static json_t *login; /* the options borrow from it */
	login = saved_read(&current.saved);
	if (!o->principal && cli_text(login, "as")[0])
		o->principal = cli_text(login, "as");
}

int saved_apply(struct cli *cli, const char *config)
{
	struct hlk_options *o = &cli->connect;
	if ((o->token && o->token[0]) || o->token_file || needs_no_login(cli->command) || !saved_locate(&current.saved, config, cli->url) ||
	    access(current.saved.token_file, F_OK) != 0)
		return CLI_OK;
	if (o->tls_cert && saved_number("certificates") < 1) /* the caller names another identity */
		return CLI_OK;
	int wait_ms = args_given(&cli->args, "timeout") ? (int)args_number(&cli->args, "timeout") : SAVED_WAIT_MS;
	int code = has_expired() ? renew(MAX_OF(wait_ms, 1)) : CLI_OK;
	const bool keeps_trying = code == CLI_UNAVAILABLE && runs_until_stopped(cli->command);
	if (code != CLI_OK && !keeps_trying)
		return code;
	o->token = NULL;
	o->token_file = current.saved.token_file;
	apply_principal(o);
	current.owner = getpid();
	sigset_t all, before;
	pthread_t thread;
	(void)sigfillset(&all);
	(void)pthread_sigmask(SIG_BLOCK, &all, &before);
	if (atexit(finish_renewal) == 0 && pthread_create(&thread, NULL, keep_renewing, NULL) == 0)
		(void)pthread_detach(thread);
	(void)pthread_sigmask(SIG_SETMASK, &before, NULL);
	return CLI_OK;
}
