/* broker/daemon/config_look.c: looks at the files and directories that settings name, by what a start does with them. The contract
 * stands in config_look.h. */
#include "config_look.h"

#include "args.h"
#include "backend.h"
#include "certs.h"
#include "broker/settings/config_table.h"
#include "early_log.h"
#include "host.h"
#include "sandbox.h"

#include "storage/io/io_os.h"

#include <errno.h>

enum { DAY_S = 24 * 3600, SOON_DAYS = 14 };

static enum err refuse(const struct config *c, const char *key, const char *why, char text[CONFIG_TEXT])
{
	config_place(c, config_key_find(key), why, text);
	return ERR_INVALID_INPUT;
}

static enum err become_user(struct config *c, bool *root, char text[CONFIG_TEXT])
{
	char owner[256], why[256];
	*root = sandbox_is_root();
	if (!*root && c->user[0])
		config_warn(c, "user: only root can check file access as %s; the files were checked with your own permissions", c->user);
	if (!*root)
		return ERR_OK;
	const char *user = c->user[0] ? c->user : sandbox_owner(c->data, owner) ? owner : NULL;
	if (user && sandbox_become_user(user, "", why) != ERR_OK)
		return refuse(c, "user", why, text);
	return ERR_OK;
}

/* With a list that has expired every certificate of a client is refused, and so is a start. */
static void look_lists(struct config *c, uint64_t now_s)
{
	struct buf file = { NULL, 0, 0 };
	char why[256];
	if (!c->tls_cert[0] || !c->tls_crl[0] || host_read_file(c->tls_crl, 16 << 20, &file, why) != ERR_OK)
		return; /* told already */
	const uint64_t ends = tls_lists_expire(buf_span(&file));
	buf_free(&file);
	if (ends > now_s && ends - now_s < DAY_S)
		config_warn(c, "tls_crl: a revocation list in %s expires within a day", c->tls_crl);
}

/* Those of TLS are checked as a start does it: readable, belonging together, in date. */
static enum err look_tls(struct config *c, char text[CONFIG_TEXT])
{
	static const char *const keys[] = { [TLS_PART_NONE] = "tls_cert", [TLS_PART_CHAIN] = "tls_cert", [TLS_PART_KEY] = "tls_key",
					    [TLS_PART_CA] = "tls_ca", [TLS_PART_CRL] = "tls_crl", [TLS_PART_OCSP] = "tls_ocsp" };
	char why[256];
	struct tls_ctx *tls;
	enum tls_part faulty = TLS_PART_NONE;
	tls_heap_limit(c->tls_memory_max_bytes);
	if (certs_check(c, &tls, &faulty, why) != ERR_OK)
		return refuse(c, keys[faulty], why, text);
	const uint64_t now = host_wall_ms() / 1000, ends = tls ? tls_ctx_expires(tls) : 0;
	if (ends > now && ends - now < (uint64_t)SOON_DAYS * DAY_S)
		config_warn(c, "tls_cert: %s expires in %llu days", c->tls_cert, (unsigned long long)((ends - now) / DAY_S));
	certs_warn(c, tls);
	tls_ctx_unref(tls);
	look_lists(c, now);
	return ERR_OK;
}

static enum err look_s3(struct config *c, char text[CONFIG_TEXT])
{
	const struct io_os_config nothing = { .dir = "/", .conns_max = 1, .recv_buffers = 16, .recv_buffer_bytes = 1024 };
	struct buf file = { NULL, 0, 0 };
	struct blob_backend *backend;
	struct io *io;
	char why[256];
	if (c->blob_backend != CONFIG_BLOBS_S3)
		return ERR_OK;
	if (c->blob_s3_ca[0] && host_read_file(c->blob_s3_ca, 16 << 20, &file, why) != ERR_OK)
		return refuse(c, "blob_s3_ca", why, text);
	buf_free(&file);
	if (io_os_open(&nothing, &io, why) != 0)
		return refuse(c, "blob_backend", why, text);
	enum err e = backend_open(c, io, &backend, why);
	if (e == ERR_OK)
		backend->v->free(backend);
	io->v->free(io);
	const char *what = strncmp(why, "blob_backend: ", 14) == 0 ? why + 14 : why, *path = c->blob_s3_credentials;
	bool keys = path[0] && strncmp(what, path, strlen(path)) == 0;
	return e == ERR_OK ? ERR_OK : refuse(c, keys ? "blob_s3_credentials" : "blob_backend", what, text);
}

/* Who is not root cannot know what the broker will find, and /run is filled when it starts. */
static enum err look_dir(struct config *c, const char *key, const char *dir, bool root, char text[CONFIG_TEXT])
{
	char why[CONFIG_TEXT];
	int err = host_look_dir(dir);
	if (err == 0)
		return ERR_OK;
	(void)snprintf(why, sizeof why, "directory %.300s: %s", dir, strerror(err));
	(void)refuse(c, key, why, text);
	if (root && strncmp(dir, "/run/", 5) != 0)
		return ERR_INVALID_INPUT;
	config_warn(c, "%s", text);
	return ERR_OK;
}

enum err config_look(struct config *c, char text[CONFIG_TEXT])
{
	char dir[LIMIT_TEXT_BYTES];
	bool root;
	enum err e = become_user(c, &root, text);
	if (e == ERR_OK)
		e = look_tls(c, text);
	if (e == ERR_OK)
		e = look_s3(c, text);
	struct buf key = { NULL, 0, 0 };
	if (e == ERR_OK && c->cluster_count > 0)
		e = certs_load_key(c, &key, text);
	certs_free_key(&key);
	backend_dir_of(c->data, dir);
	if (e == ERR_OK)
		e = look_dir(c, "data", host_is_missing(c->data) ? dir : c->data, root, text);
	for (uint32_t i = 0; i < c->listen_count && e == ERR_OK; i++) {
		if (strncmp(c->listen[i], "unix://", 7) != 0)
			continue;
		backend_dir_of(c->listen[i] + 7, dir);
		e = look_dir(c, "listen", dir, root, text);
	}
	config_look_disk(c);
	return e;
}

void config_look_disk(struct config *c)
{
	char has[32], needs[32], dir[LIMIT_TEXT_BYTES];
	const uint64_t segments = c->reserve_segments + 2; /* the one in use, and the next one */
	backend_dir_of(c->data, dir);
	const uint64_t all = host_disk_bytes(host_is_missing(c->data) ? dir : c->data);
	if (all == 0 || all >= segments * c->segment_bytes)
		return;
	config_value_format(CONFIG_SIZE, all >> 20 << 20, has);
	config_value_format(CONFIG_SIZE, segments * c->segment_bytes, needs);
	config_warn(c, "data: the file system of %s has a total of %s, but the broker needs %s to accept tasks; set a smaller segment_size "
		    "(and batch_size), or fewer reserve_segments", c->data, has, needs);
}

int config_look_report(struct config *c)
{
	char text[CONFIG_TEXT];
	config_settle(c);
	enum err e = config_look(c, text);
	early_log_warnings(buf_span(&c->warnings));
	if (e != ERR_OK)
		early_log(NOTE_ERROR, "refused", text);
	else
		(void)puts("the settings are valid");
	return e == ERR_OK ? EXIT_GOOD : EXIT_USAGE;
}
