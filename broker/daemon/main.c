/* broker/daemon/main.c: hillockd: from the command line to a running shard and back.
 *
 *   arguments -> configuration -> data directory -> user -> shard -> listen -> sandbox -> turns -> drain -> checkpoint -> exit
 *
 * Beside lookup.c, the only file of broker/ with state outside a struct: what a signal handler must reach.
 *
 * Exit codes are an interface that the manual lists: see enum exit_code in args.h. After "ready:" the only ways out are a signal (0) and
 * storage that failed (3). */
#include "args.h"
#include "backend.h"
#include "broker/activity/activity.h"
#include "broker/blobs/old_blobs.h"
#include "broker/links/keys.h"
#include "certs.h"
#include "config_look.h"
#include "broker/settings/config_parts.h"
#include "early_log.h"
#include "host.h"
#include "io_setup.h"
#include "log_lines.h"
#include "lookup.h"
#include "offline.h"
#include "own_address.h"
#include "own_name.h"
#include "providers.h"
#include "sandbox.h"
#include "transfer.h"
#include "broker/session/session.h"
#include "broker/web/series.h"
#include "broker/web/web.h"
#include "storage/io/io_os_beacon.h"
#include "storage/log/group.h"
#include "storage/log/rewind.h"
#include "wire/base/pin.h"
#include "storage/log/watch.h"
#include "storage/io/io_os.h"
#include "wire/base/file_watch.h"

#include <errno.h>
#include <signal.h>
#include <unistd.h>

/* Files beside the connections: the log, the ring, listeners, standard streams. */
enum { FILES_BESIDE_CONNS = 256 };

/* A directory in use gets so long to become free: who stops a broker and starts the next one at once meets the first on its way out. */
enum { LOCK_WAIT_MS = 5000, LOCK_LOOK_MS = 100 };

/* A signal handler has no context argument. Set once before the handlers are installed; written by them afterwards. */
static struct {
	struct io *io;
	volatile sig_atomic_t stop, hangups;
	volatile sig_atomic_t stop_seconds; /* written by the loop: when a stop ends at the latest */
} signals;

/* For a broker that has opened nothing yet. */
static void on_early_stop(int number)
{
	(void)number;
	_exit(EXIT_GOOD);
}

static void on_fatal_signal(int number) { _exit(128 + number); }

/* The kernel drops a signal for process 1 unless it has a handler. */
static void signals_end_at_once(void)
{
	(void)signal(SIGTERM, getpid() == 1 ? on_fatal_signal : SIG_DFL);
	(void)signal(SIGINT, getpid() == 1 ? on_fatal_signal : SIG_DFL);
}

/* The loop has not finished the stop in time: it is making a checkpoint itself, or its disk hangs. Everything confirmed is durable. */
static void on_stop_overdue(int number)
{
	(void)number;
	early_log(NOTE_WARN, "stop_overdue", "stop_timeout has passed; exiting without waiting for the disk");
	_exit(EXIT_GOOD);
}

/* After stop_timeout the loop still closes connections, or hands leadership over within an election timeout. */
static void signals_bound_stop(const struct config *c)
{
	signals.stop_seconds = (sig_atomic_t)((c->stop_timeout_ms + (c->cluster_count ? c->cluster_election_ms : 0) + 999) / 1000 + 2);
}

static void on_stop(int number)
{
	(void)number;
	int saved = errno;
	signals_end_at_once(); /* the next one does not wait */
	(void)signal(SIGALRM, on_stop_overdue);
	(void)alarm((unsigned)signals.stop_seconds);
	signals.stop = 1;
	signals.io->v->wake(signals.io);
	errno = saved;
}

static void on_hangup(int number)
{
	(void)number;
	int saved = errno;
	signals.hangups = signals.hangups + 1;
	signals.io->v->wake(signals.io);
	errno = saved;
}

static void signals_install(struct io *io)
{
	signals.io = io;
	struct sigaction action = { .sa_handler = on_stop, .sa_flags = SA_RESTART };
	ENSURE(sigaction(SIGTERM, &action, NULL) == 0 && sigaction(SIGINT, &action, NULL) == 0);
	action.sa_handler = on_hangup;
	ENSURE(sigaction(SIGHUP, &action, NULL) == 0);
	action.sa_handler = SIG_IGN;
	ENSURE(sigaction(SIGPIPE, &action, NULL) == 0);
}

/* ---- the commands that need no broker ---- */

static int run_offline(const struct args *args)
{
	char text[256];
	struct io_os_config config = { .dir = args->dir, .backend = (enum io_backend)args->config.io_backend, .conns_max = 1,
				       .recv_buffers = 16, .recv_buffer_bytes = 1024 };
	struct io *io;
	char owner[256];
	bool recovers = strcmp(args->command, "recover") == 0, foreign = recovers && sandbox_is_root() && sandbox_owner(args->dir, owner);
	if (io_os_open(&config, &io, text) != 0 || (foreign && sandbox_become_user(owner, args->dir, text) != ERR_OK)) {
		early_log(NOTE_ERROR, "refused", text);
		return EXIT_DATA;
	}
	if (io->backend.fallback_errno)
		(void)fprintf(stderr, "hillockd: using %s: %s\n", io->backend.name, io->backend.reason);
	(void)host_stamp_read(args->dir); /* a backup must still count as one when it has the file "lock" */
	const struct tasks_config tasks = tasks_config_of(&args->config);
	enum err e = recovers ? offline_recover(io, &tasks, &args->config, args->blobs, args->accept_loss, stdout) :
		     strcmp(args->command, "fsck") == 0 ? offline_fsck(io, &tasks, args->blobs, stdout) : offline_dump(io, stdout);
	io->v->free(io);
	return e == ERR_OK ? EXIT_GOOD : EXIT_DATA;
}

/* ---- the broker ---- */

struct process {
	struct note note;
	int statm;        /* from host_open_statm */
	struct container_meter meter;
	struct args *args;
	struct config *config;
	struct shard *shard; /* NULL until it is open; in a cluster also in between */
	struct node *node;   /* NULL = it is alone */
	struct web *web;
	struct activity *activity;
	uint32_t gateway_uid;
	struct tls_ctx *tls;
	struct file_watch tls_files;
	struct buf key;      /* of the cluster */
	uint16_t ports[CONFIG_LISTEN_MAX];
	struct io *io;
	struct blob_backend *blobs; /* NULL = none */
	struct backend_check s3_check;
	struct old_blobs old_blobs;
	struct oidc *oidc;   /* NULL = no identity provider */
	uint64_t store;      /* number of the store */
	struct io_beacon *beacon; /* NULL = it does not announce itself */
	uint64_t found_as;   /* what the beacon answers with; 0 while it does not lead */
	bool shared;         /* everybody may connect to the unix sockets */
};

static void note_from_shard(void *ctx, enum shard_level level, const char *module, const char *event, const char *text)
{
	_Static_assert((int)SHARD_ERROR == (int)NOTE_ERROR && (int)SHARD_DEBUG == (int)NOTE_DEBUG, "same levels");
	note_line(&((struct process *)ctx)->note, (enum note_level)level, module, event, text);
}

static void audit_copy(struct span lines)
{
	host_say((const char *)lines.data, lines.len);
}

__attribute__((noreturn)) static void shard_fatal(void *ctx, const char *what, int errno_value)
{
	NOTE(&((struct process *)ctx)->note, NOTE_ERROR, "storage", "failed", NOTE_STR("what", what),
	     NOTE_STR("error", strerror(errno_value < 0 ? -errno_value : errno_value)));
	/* No clean-up: whatever runs from here on could only make a lie of what is on disk. */
	_exit(EXIT_STORAGE);
}

static enum err load_link_tls(struct process *p, char text[256])
{
	struct tls_ctx *accepts, *dials;
	enum err e = certs_load_links(p->config, &accepts, &dials, text);
	if (e == ERR_OK)
		node_set_tls(p->node, accepts, dials);
	return e == ERR_OK ? e : ERR_INVALID_INPUT;
}

static bool listens_on(const struct config *c, const char *scheme)
{
	for (uint32_t i = 0; i < c->listen_count; i++)
		if (strncmp(c->listen[i], scheme, strlen(scheme)) == 0)
			return true;
	return false;
}

static uint32_t web_conns(const struct config *c) { return listens_on(c, "http") ? WEB_CONNS + 1 : 0; } /* one that makes room */

static enum err load_web_tls(struct process *p, char text[256])
{
	struct tls_ctx *tls = NULL;
	if (listens_on(p->config, "https") && certs_load_for(p->config, "http/1.1", &tls, text) != ERR_OK)
		return ERR_INVALID_INPUT;
	web_set_tls(p->web, tls);
	return ERR_OK;
}

static enum err open_web(struct process *p, char text[256])
{
	enum err e = load_web_tls(p, text);
	for (uint32_t i = 0; i < p->config->listen_count && e == ERR_OK; i++)
		if (io_url_is_web(p->config->listen[i]))
			e = shard_listen(p->io, p->config->listen[i], &p->ports[i], text);
	return e;
}

/* Each is a line, as it is: it has names and values of settings in it, and may be long. */
static void note_warnings(struct note *note, struct config *c)
{
	if (c->warnings.len == 0)
		return;
	char *at = (char *)c->warnings.data, *end = at + c->warnings.len;
	for (char *next; at < end; at = next) {
		next = (char *)memchr(at, '\n', (size_t)(end - at)) + 1;
		next[-1] = '\0';
		note_line(note, NOTE_WARN, "main", "settings", at);
	}
	c->warnings.len = 0;
}

/* Certificates and whom to trust. What is no good changes nothing. `quiet`: a failure has been logged already. */
static enum err reload_tls(struct process *p, bool quiet, char text[256])
{
	struct tls_ctx *tls;
	file_watch_loading(&p->tls_files);
	(void)snprintf(text, 256, "no certificate is configured: there is nothing to reload");
	enum err e = certs_load(p->config, &tls, text);
	if (tls && p->node)
		e = load_link_tls(p, text);
	if (tls && e == ERR_OK)
		e = load_web_tls(p, text);
	if (tls && e == ERR_OK) {
		tls_ctx_unref(p->tls);
		p->tls = tls_ctx_ref(tls);
		if (p->shard)
			shard_set_tls(p->shard, tls);
		certs_warn(p->config, tls);
		note_warnings(&p->note, p->config);
		(void)snprintf(text, 256, "certificates reloaded; connections stay open unless their certificate is no longer trusted");
	}
	tls_ctx_unref(tls);
	if (e != ERR_OK)
		file_watch_failed(&p->tls_files);
	if (e == ERR_OK)
		NOTE(&p->note, NOTE_INFO, "tls", "reloaded", NOTE_STR("text", text));
	else if (!quiet)
		NOTE(&p->note, NOTE_ERROR, "tls", "kept", NOTE_STR("why", text), NOTE_STR("text", "the previous certificates stay in use"));
	return e;
}

static void note_limits(struct note *note, struct config *c)
{
	char line[CONFIG_TEXT];
	if (c->container.memory_unknown && (c->memory_cap_bytes == 0 || config_is_automatic(c, "memory_cap")))
		NOTE(note, NOTE_INFO, "main", "limits", NOTE_STR("text", "the memory cgroup is not visible; if it has a limit, set memory_cap to half"));
	for (int why = FIT_NONE + 1; why < FITS; why++)
		if (config_fit_summary(c, (enum config_fit)why, line))
			note_line(note, NOTE_INFO, "main", "limits", line);
}

/* Would another start take the settings, and the certificates that they name? ERR_OK with text "": just as this one. */
static enum err reload_settings(struct process *p, char text[CONFIG_TEXT])
{
	struct args next;
	struct tls_ctx *tls = NULL;
	char why[CONFIG_TEXT] = "", waits[CONFIG_TEXT];
	enum err e = args_again(p->args, &next, why);
	text[0] = '\0';
	if (e == ERR_OK)
		e = certs_load(&next.config, &tls, why);
	tls_ctx_unref(tls);
	if (e != ERR_OK) {
		/* What root can read, who then becomes this user, says nothing about the next start. */
		bool hidden = p->config->user[0] && strstr(why, strerror(EACCES)) != NULL;
		(void)snprintf(text, CONFIG_TEXT, hidden ? "the settings were not reloaded: %.470s"
							 : "the next start will refuse the settings: %.470s", why);
		note_line(&p->note, hidden ? NOTE_WARN : NOTE_ERROR, "main", "settings", text);
		args_free(&next);
		return hidden ? ERR_OK : ERR_INVALID_INPUT;
	}
	config_settle(&next.config);
	note_warnings(&p->note, &next.config);
	uint32_t taken = config_change(p->config, &next.config, waits);
	args_free(&next);
	if (taken > 0) {
		struct shard_config limits = shard_config_of(p->config);
		if (p->shard)
			shard_set_limits(p->shard, &limits);
		signals_bound_stop(p->config);
		p->note.config.level = (enum note_level)p->config->log_level;
	}
	if (taken > 0 || waits[0]) {
		(void)snprintf(text, CONFIG_TEXT, "settings applied: %u%s%.400s", taken, waits[0] ? "; these need a restart: " : "", waits);
		note_line(&p->note, NOTE_INFO, "main", "settings", text);
	}
	return ERR_OK;
}

/* A file that cannot be used changes nothing. */
static enum err reload_key(struct process *p, char text[256])
{
	struct buf key = { NULL, 0, 0 };
	struct keys keys;
	enum err e = certs_load_key(p->config, &key, text);
	note_warnings(&p->note, p->config);
	if (e != ERR_OK) {
		NOTE(&p->note, NOTE_ERROR, "cluster", "keys_kept", NOTE_STR("why", text), NOTE_STR("text", "the previous keys stay in use"));
		certs_free_key(&key);
		return e;
	}
	(void)keys_read(buf_span(&key), &keys);
	uint32_t ended = node_set_key(p->node, buf_span(&key));
	NOTE(&p->note, NOTE_INFO, "cluster", "keys_reloaded", NOTE_U64("keys", keys.count), NOTE_U64("links_ended", ended));
	certs_free_key(&p->key);
	p->key = key;
	return ERR_OK;
}

static enum err reload(void *ctx, char text[SHARD_RELOAD_TEXT])
{
	struct process *p = ctx;
	char tls[256], key[256], settings[CONFIG_TEXT];
	enum err e = reload_tls(p, false, tls), k = p->node ? reload_key(p, key) : ERR_OK, s = reload_settings(p, settings);
	const char *failure = e != ERR_OK ? tls : key;
	e = e != ERR_OK ? e : k;
	if (e == ERR_OK)
		(void)snprintf(text, SHARD_RELOAD_TEXT, "%.399s", settings);
	else
		(void)snprintf(text, SHARD_RELOAD_TEXT, "%.255s%s%.140s", failure, settings[0] ? "; " : "", settings);
	return e == ERR_OK ? s : e;
}

static enum err open_blobs(void *ctx, uint64_t store, struct blob_backend **out, char text[256])
{
	struct process *p = ctx;
	enum err e = backend_open_store(p->config, p->io, &p->blobs, text);
	if (e == ERR_OK && p->node) /* it takes over: the sandbox is there */
		e = backend_start(p->config, p->blobs, store, text);
	p->store = p->found_as = store;
	*out = p->blobs;
	return e;
}

static void close_blobs(struct process *p)
{
	if (p->blobs)
		p->blobs->v->free(p->blobs);
	p->blobs = NULL;
}

static void shard_cost(void *ctx, double *cpu_seconds, double *main_thread_seconds, double *resident_bytes)
{
	struct host_cost cost;
	host_get_cost(((const struct process *)ctx)->statm, &cost);
	*cpu_seconds = cost.cpu_seconds;
	*main_thread_seconds = cost.thread_seconds;
	*resident_bytes = (double)cost.resident_bytes;
}

static uint64_t shard_memory(void *ctx, bool trim)
{
	return container_meter_read(&((const struct process *)ctx)->meter, trim);
}

static enum err open_shard(void *ctx, const struct shard_cluster *cluster, bool create, struct shard **out, char text[256])
{
	struct process *p = ctx;
	struct shard_config k = shard_config_of(p->config);
	k.io = p->io;
	k.tls = p->tls;
	k.activity = p->activity;
	k.providers = oidc_providers(p->oidc);
	k.cluster = cluster;
	k.ports_out = p->ports;
	k.admin_uid = p->config->local_admin ? (int64_t)geteuid() : -1;
	k.gateway_uid = p->gateway_uid;
	k.create = create;
	k.accept_loss = p->args->accept_loss;
	k.ctx = p;
	k.note = note_from_shard;
	k.fatal = shard_fatal;
	k.process_stats = shard_cost;
	k.audit_copy = audit_copy;
	k.process_memory = shard_memory;
	k.reload = reload;
	k.blobs_open = open_blobs;
	enum err e = shard_open(&k, &p->shard, text);
	*out = p->shard;
	return e;
}

static void close_shard(void *ctx, struct shard *shard)
{
	struct process *p = ctx;
	if (shard)
		shard_close(shard);
	p->shard = NULL;
	p->found_as = 0;
	io_beacon_set(p->beacon, 0); /* now: opening the store again may take long */
	close_blobs(p);
}

static enum err open_node(struct process *p, char text[256])
{
	struct node_config k = node_config_of(p->config);
	p->key.len = 0;
	enum err e = certs_load_key(p->config, &p->key, text);
	note_warnings(&p->note, p->config);
	k.io = p->io;
	k.ports_out = p->ports;
	k.key = buf_span(&p->key);
	k.ctx = p;
	k.open = open_shard;
	k.close = close_shard;
	k.note = note_from_shard;
	k.fatal = shard_fatal;
	e = e != ERR_OK ? e : node_open(&k, &p->node, text);
	e = e != ERR_OK ? e : backend_open_store(p->config, p->io, &p->blobs, text); /* its faults show now, not at a takeover */
	close_blobs(p);
	return e != ERR_OK ? e : load_link_tls(p, text);
}

static void close_all(struct process *p)
{
	if (p->node)
		node_close(p->node);
	close_shard(p, p->shard);
	backend_check_free(&p->s3_check, true);
	old_blobs_free(&p->old_blobs);
	oidc_close(p->oidc);
	io_beacon_close(p->beacon);
	tls_ctx_unref(p->tls);
	certs_free_key(&p->key);
	/* The handlers must not find a freed io. */
	(void)signal(SIGTERM, SIG_IGN);
	(void)signal(SIGINT, SIG_IGN);
	(void)signal(SIGHUP, SIG_IGN);
	p->io->v->free(p->io);
	web_free(p->web);
	activity_free(p->activity);
}

/* "ready: listening on URL", one line each, with the port that was given: scripts wait for it. */
static void say_ready(const struct config *c, const uint16_t *ports)
{
	for (uint32_t i = 0; i < c->listen_count; i++)
		early_log_ready(c->listen[i], ports[i]);
	host_notify("READY=1");
}

/* With a principal everybody has to say who it is, as on any other address; before, whoever connects may do everything. */
static void share_sockets(struct process *p)
{
	const struct config *c = p->config;
	if (p->shared || !p->shard || shard_is_open(p->shard))
		return;
	p->shared = true;
	for (uint32_t i = 0; i < c->listen_count; i++)
		if (strncmp(c->listen[i], "unix://", 7) == 0 && !host_share_socket(c->listen[i] + 7))
			NOTE(&p->note, NOTE_WARN, "main", "socket_mode", NOTE_STR("path", c->listen[i] + 7), NOTE_STR("error", strerror(errno)));
}

static void stop(struct process *p)
{
	if (p->node)
		node_stop(p->node);
	else
		shard_stop(p->shard);
}

/* Ends the process if the next start would not find the store that it writes to. A cluster node checks its own files (upkeep.h). */
static void check_data(struct process *p, struct host_dir at_start)
{
	struct host_dir now;
	char text[400], file[256];
	if (host_which_dir(p->config->data, &now) && (now.device != at_start.device || now.inode != at_start.inode))
		(void)snprintf(text, sizeof text, "the data directory %.120s was deleted, moved or replaced while the broker ran; %s",
			       p->config->data, p->node ? "start this node again" : "put it back, or restore a backup");
	else if (!p->node && log_files_lost(p->shard->log, file))
		(void)snprintf(text, sizeof text, "%s; nothing more is confirmed. Run hillockd fsck, or restore a backup", file);
	else
		return;
	shard_fatal(p, text, ENOENT);
}

static void run_turns(struct process *p)
{
	struct note *note = &p->note;
	char text[SHARD_RELOAD_TEXT];
	bool stopping = false;
	sig_atomic_t hangups = 0;
	struct host_dir dir;
	uint64_t check_ns = 0;
	(void)host_which_dir(p->config->data, &dir);
	while (p->node ? !node_stopped(p->node) : !shard_stopped(p->shard)) {
		if (signals.stop && !stopping) {
			stopping = true;
			NOTE(note, NOTE_INFO, "main", "stopping", NOTE_STR("why", "signal"));
			host_notify("STOPPING=1");
			stop(p);
		}
		if (signals.hangups != hangups) {
			hangups = signals.hangups;
			(void)reload(p, text); /* has been told */
		}
		if (io_now_ns(p->io) >= check_ns) {
			check_data(p, dir);
			activity_autosave(p->activity, p->io);
			host_reap_orphans();
			backend_check_free(&p->s3_check, false);
			if (p->shard && p->config->blob_backend == CONFIG_BLOBS_S3)
				old_blobs_sweep(&p->old_blobs, p->shard);
			enum file_news news = p->tls ? file_watch_look(&p->tls_files) : FILES_SAME;
			if (news != FILES_SAME)
				(void)reload_tls(p, news == FILES_RETRY, text);
			check_ns = io_now_ns(p->io) + LOG_WATCH_MS * 1000000ull;
		}
		share_sockets(p);
		io_beacon_set(p->beacon, stopping ? 0 : p->found_as);
		if (p->node)
			node_turn_until(p->node, MIN_OF(web_next_ns(p->web), check_ns));
		else
			shard_turn_until(p->shard, MIN_OF(web_next_ns(p->web), check_ns));
		web_run(p->web, p->shard, stopping ? "the broker is stopping" : p->node ? node_unready(p->node) : NULL);
	}
}

/* What a start that failed ends with. What can pass by itself must not end in a status after which a supervisor gives up: another process
 * has the address or the directory, the address is not there yet, memory or files of the system are used up, the disk is full. */
static int exit_of(enum err e)
{
	if (e == ERR_DISK_FULL || (host_supervised() && (e == ERR_LOCKED || e == ERR_UNAVAILABLE || e == ERR_MEMORY)))
		return EXIT_STORAGE;
	return e == ERR_UNAVAILABLE || e == ERR_INVALID_INPUT ? EXIT_USAGE : EXIT_DATA;
}

/* Runs on the thread of a lookup, so it cannot use the note of the process. */
static void note_lookup_lost(void)
{
	struct note note;
	early_log_open_note(&note, NOTE_WARN);
	NOTE(&note, NOTE_WARN, "main", "no_lookup",
	     NOTE_STR("text", "the process hillock-lookup is not running; restart the broker after you replace /etc/hosts, /etc/resolv.conf "
				      "or the directory of a certificate"));
}

static bool listens_everywhere(void *ctx, const char *url)
{
	struct process *p = ctx;
	enum own_name_choice choice = own_name_choose(p->config, url, lookup_address_kinds);
	if (choice == OWN_NAME_EVERYWHERE)
		NOTE(&p->note, NOTE_WARN, "main", "loopback_name", NOTE_STR("url", url),
		     NOTE_STR("text", "this name resolves to loopback here, so the node listens on all addresses; to choose one, correct "
				      "/etc/hosts, or put the address in cluster_listen and listen"));
	else if (choice == OWN_NAME_WARN)
		NOTE(&p->note, NOTE_WARN, "main", "loopback_name", NOTE_STR("url", url),
		     NOTE_STR("text", "this name resolves to loopback here, so other machines cannot connect; if they must, correct /etc/hosts, "
				      "or put an address in listen (in a cluster: also in cluster_listen)"));
	return choice == OWN_NAME_EVERYWHERE;
}

/* Who we are and what others may see of us, before anything is read. EXIT_GOOD, or the exit code and a line that says why. */
static int prepare(const struct config *c, struct process *p)
{
	char text[256];
	enum err e = host_make_dir(c->data, text);
	if (e != ERR_OK) {
		NOTE(&p->note, NOTE_ERROR, "main", "refused", NOTE_STR("text", text));
		return exit_of(e);
	}
	const uint64_t wanted = c->conns_max + web_conns(c) + FILES_BESIDE_CONNS + (uint64_t)config_io_threads(c) * IO_THREAD_FILES;
	const uint64_t files = host_raise_files(wanted);
	if (files < wanted)
		NOTE(&p->note, NOTE_WARN, "main", "few_files", NOTE_U64("limit", files), NOTE_U64("conns_max", c->conns_max));
	if (!sandbox_uid(c->gateway_user[0] ? c->gateway_user : "hillock-gateway", &p->gateway_uid) && c->gateway_user[0])
		NOTE(&p->note, NOTE_WARN, "main", "settings", NOTE_STR("gateway_user", c->gateway_user), NOTE_STR("text", "user not found"));
	p->statm = host_open_statm();
	p->meter = container_meter_open("", &c->container);
	if (c->user[0] && sandbox_become_user(c->user, c->data, text) != ERR_OK) {
		NOTE(&p->note, NOTE_ERROR, "main", "refused", NOTE_STR("text", text));
		return EXIT_USAGE;
	}
	if (sandbox_is_root())
		NOTE(&p->note, NOTE_WARN, "main", "root", NOTE_STR("text", "running as root; set user, or start the broker as a dedicated user"));
	if (!c->core_dumps) /* behind the change of user, which undoes it */
		sandbox_no_dumps();
	const char *const key_files[LOOKUP_KEY_FILES] = { c->tls_cert, c->tls_key, c->tls_ca, c->tls_crl, c->tls_ocsp, c->cluster_key };
	bool looks_up = c->cluster_count > 0 || c->blob_backend == CONFIG_BLOBS_S3 || c->tls_cert[0] || c->oidc[0];
	if (c->sandbox && looks_up && lookup_start(key_files, note_lookup_lost) != 0)
		note_lookup_lost();
	own_address_wait(c, &p->note);
	memcpy(p->tls_files.paths, key_files, sizeof p->tls_files.paths); /* all but the cluster key */
	file_watch_loading(&p->tls_files);
	return EXIT_GOOD;
}

/* Gives up what is not needed once everything is open. False: that failed, and the line that says why was written. */
static bool confine(const struct config *c, const struct oidc *oidc, struct note *note)
{
	const char *const files[] = { c->tls_cert, c->tls_key, c->tls_ca, c->tls_crl, c->tls_ocsp, c->file ? c->file : "",
				      c->cluster_count > 0 ? c->cluster_key : "" };
	struct sandbox_path paths[4 + COUNT_OF(files) + CONFIG_LISTEN_MAX + BACKEND_PATHS + PROVIDER_PATHS] = {
		{ c->data, SANDBOX_WRITE }, { "/dev/null", SANDBOX_READ } };
	char dirs[CONFIG_LISTEN_MAX][LIMIT_TEXT_BYTES], text[256];
	uint32_t count = 2;
	if (!c->sandbox) {
		NOTE(note, NOTE_WARN, "main", "no_sandbox", NOTE_STR("text", "disabled in the configuration"));
		return true;
	}
#ifdef HILLOCK_SANITIZED /* the sanitizers look for leaks through it */
	paths[count++] = (struct sandbox_path){ "/proc", SANDBOX_READ };
#endif
	for (uint32_t i = 0; i < COUNT_OF(files); i++)
		if (files[i][0])
			paths[count++] = (struct sandbox_path){ files[i], SANDBOX_REPLACEABLE };
	if (c->tls_cert[0]) /* wolfSSL reads random bytes there */
		paths[count++] = (struct sandbox_path){ "/dev/urandom", SANDBOX_READ };
	for (uint32_t i = 0; i < c->listen_count; i++) {
		if (strncmp(c->listen[i], "unix://", 7) != 0)
			continue;
		backend_dir_of(c->listen[i] + strlen("unix://"), dirs[i]);
		paths[count++] = (struct sandbox_path){ dirs[i], SANDBOX_SOCKETS };
	}
	count += backend_paths(c, paths + count);
	count += providers_paths(oidc, paths + count);
	enum err e = sandbox_confine(paths, count, c->blob_backend == CONFIG_BLOBS_S3 || c->cluster_count > 0 || oidc, text);
	if (e == ERR_OK)
		return true;
	NOTE(note, e == ERR_UNSUPPORTED ? NOTE_WARN : NOTE_ERROR, "main", "no_sandbox", NOTE_STR("text", text));
	return e == ERR_UNSUPPORTED;
}

static bool start_blobs(struct process *p)
{
	char text[256];
	enum err e = backend_start(p->config, p->blobs, p->store, text);
	if (e != ERR_OK)
		NOTE(&p->note, NOTE_ERROR, "blobs", "refused", NOTE_STR("text", text));
	else
		NOTE(&p->note, NOTE_INFO, "blobs", "ready", NOTE_STR("backend", p->blobs ? p->blobs->v->name : "none"));
	return e == ERR_OK;
}

static enum err start_beacon(struct process *p)
{
	const char *name = p->config->announce;
	if (!name[0])
		return ERR_OK;
	if (!p->node) /* two copies of a store are two brokers */
		p->io->v->random(p->io, &p->found_as, sizeof p->found_as);
	int res = io_beacon_open(p->io, name, &p->beacon);
	if (res == 0) {
		NOTE(&p->note, NOTE_INFO, "announce", "ready", NOTE_STR("name", name));
		return ERR_OK;
	}
	NOTE(&p->note, NOTE_ERROR, "announce", "refused", NOTE_STR("text", "needs UDP port 4333, and an IPv4 address in listen"),
	     NOTE_STR("error", strerror(-res)));
	return res == -EAFNOSUPPORT ? ERR_INVALID_INPUT : ERR_UNAVAILABLE;
}

static enum err open_once(struct process *p, char text[256])
{
	p->activity = activity_load(p->io, p->activity);
	return p->config->cluster_count > 0 ? open_node(p, text) : open_shard(p, NULL, true, &p->shard, text);
}

/* The original of a copied directory may have issued further ids. */
static enum err notice_copy(struct process *p, char text[256])
{
	enum host_stamp stamp = host_stamp_read(p->config->data);
	enum err e = stamp == STAMP_OWN ? ERR_OK : rewind_mark_copy(p->io, stamp == STAMP_COPY, text);
	if (e == ERR_OK && stamp != STAMP_OWN)
		host_stamp_write(p->config->data);
	struct log_origin origin;
	if (e == ERR_OK && stamp == STAMP_COPY && log_origin(p->io, &origin, text) == ERR_OK && origin.member != 0)
		NOTE(&p->note, NOTE_WARN, "main", "copy", NOTE_STR("text", "this directory is a copy of a cluster member's. If the member has run "
		     "since the copy was made, stop this node and move the directory aside, or see hillockd recover"));
	return e;
}

/* At the first start after a recovery or a restore. Without its port for nodes, this broker cannot make the old ones stop. */
static void notice_left_cluster(struct process *p)
{
	struct log_origin origin;
	char ignored[256];
	if (p->args->config.cluster_count > 0 || p->io->v->size_of(p->io, BACKUP_MARK) < 0)
		return;

	if (log_origin(p->io, &origin, ignored) == ERR_OK && origin.incarnation != 0)
		NOTE(&p->note, NOTE_WARN, "main", "left_cluster", NOTE_STR("text", "this store comes from a cluster, and now starts without the "
		     "setting cluster. If that cluster's nodes run or return with their data, they serve beside this broker. Move their data "
		     "directories aside, or run hillockd recover and start this node with cluster"));
}

static enum err open_all(struct process *p, char text[256])
{
	const uint64_t until_ns = io_now_ns(p->io) + LOCK_WAIT_MS * 1000000ull;
	p->web = web_new(p->io);
	enum err e = notice_copy(p, text);
	notice_left_cluster(p);
	e = e != ERR_OK ? e : open_once(p, text);
	if (e == ERR_LOCKED)
		NOTE(&p->note, NOTE_WARN, "main", "waiting", NOTE_STR("text", text), NOTE_U64("wait_ms", LOCK_WAIT_MS));
	while (e == ERR_LOCKED && !signals.stop && io_now_ns(p->io) < until_ns) {
		(void)io_reap(p->io, io_now_ns(p->io) + LOCK_LOOK_MS * 1000000ull);
		e = open_once(p, text);
	}
	return e == ERR_OK ? open_web(p, text) : e;
}

static int run_broker(struct args *args)
{
	struct config *c = &args->config;
	char text[256];
	struct process process = { .statm = -1, .args = args, .config = c };
	struct io *io;
	struct note *note = &process.note;
	(void)signal(SIGTERM, on_early_stop);
	(void)signal(SIGINT, on_early_stop);
	(void)signal(SIGHUP, SIG_IGN);
	early_log_open_note(note, (enum note_level)c->log_level);
	config_settle(c);
	config_look_disk(c);
	note_limits(note, c);
	note_warnings(note, c);
	int code = prepare(c, &process);
	if (code != EXIT_GOOD)
		return code;
	int res = io_setup_open(c, web_conns(c), &io, text);
	if (res != 0) {
		NOTE(note, NOTE_ERROR, "main", "refused", NOTE_STR("text", text));
		return exit_of(res == -ENOMEM || res == -ENFILE ? ERR_MEMORY : ERR_IO);
	}
	NOTE(note, NOTE_INFO, "io", "backend", NOTE_STR("name", io->backend.name), NOTE_STR("reason", io->backend.reason));
	process.io = io;
	io_os_widen_listeners(io, listens_everywhere, &process);
	tls_heap_limit(c->tls_memory_max_bytes);
	if (certs_load(c, &process.tls, text) != ERR_OK) {
		NOTE(note, NOTE_ERROR, "tls", "refused", NOTE_STR("text", text));
		io->v->free(io);
		return EXIT_USAGE;
	}
	if (process.tls)
		NOTE(note, NOTE_INFO, "tls", "ready", NOTE_STR("engine", tls_engine()));
	certs_warn(c, process.tls);
	note_warnings(note, c);
	/* Before recovery, so that a stop during a long one is not lost; it takes effect behind it. */
	signals_bound_stop(c);
	signals_install(io);
	process.oidc = providers_open(c);
	enum err e = open_all(&process, text);
	if (e != ERR_OK) {
		NOTE(note, NOTE_ERROR, "main", "refused", NOTE_STR("code", err_name(e)), NOTE_STR("text", text));
		close_all(&process);
		return e == ERR_LOCKED && signals.stop ? EXIT_GOOD : exit_of(e);
	}
	const bool confined = confine(c, process.oidc, note);
	io_os_confined(io);
	e = confined && (process.node || start_blobs(&process)) ? start_beacon(&process) : ERR_INVALID_INPUT;
	e = e != ERR_OK ? e : io_setup_threads(c, io, note);
	if (e == ERR_OK) {
		oidc_start(process.oidc);
		share_sockets(&process);
		say_ready(c, process.ports);
		backend_check_start(&process.s3_check, c, io, note);
	} else {
		code = exit_of(e);
		stop(&process);
	}
	run_turns(&process);
	activity_save(process.activity, io);
	close_all(&process);
	NOTE(note, NOTE_INFO, "main", "stopped", NOTE_STR("data", c->data));
	return code;
}

int main(int argc, char **argv)
{
	struct args args;
	int code = EXIT_GOOD;
	host_standard_streams();
	if (getpid() == 1)
		signals_end_at_once();
	if (!args_parse(&args, argc, argv, &code)) {
		args_free(&args);
		return code;
	}
	if (args.command)
		code = transfer_is_command(args.command) ? transfer_run(&args.config, args.command, args.dir) : run_offline(&args);
	else if (args.print_config)
		config_print(&args.config, stdout);
	else if (args.print_metrics)
		series_print(stdout);
	else if (args.check_config)
		code = config_look_report(&args.config);
	else
		code = run_broker(&args);
	args_free(&args);
	return code;
}
