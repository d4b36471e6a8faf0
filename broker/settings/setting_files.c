/* broker/settings/setting_files.c: see setting_files.h. */
#include "setting_files.h"

#include "broker/oidc/spec.h"
#include "config_table.h"
#include "wire/base/file_fault.h"

/* The start warns about a setting that has no effect. admin_token_file has a check of its own, which keeps a token secret. */
static bool needs_check(const struct config *c, const struct config_key *k)
{
	const bool names_a_file = (k->flags & CONFIG_PATH) && !(k->flags & CONFIG_LOCATION);
	if (!names_a_file || strcmp(k->name, "admin_token_file") == 0)
		return false;

	if (strncmp(k->name, "tls_", 4) == 0)
		return c->tls_cert[0] != '\0';
	if (strncmp(k->name, "cluster_", 8) == 0)
		return c->cluster_count > 0;
	return strncmp(k->name, "blob_s3_", 8) != 0 || c->blob_backend == CONFIG_BLOBS_S3;
}

/* `option` is the part of the setting that names the file, such as "ca=", or "". */
static enum err check_file(const struct config *c, const struct config_key *k, const char *option, const char *path, char text[CONFIG_TEXT])
{
	const char *fault = path && path[0] ? file_fault(path, FILE_NEEDS_CONTENT) : NULL;
	if (!fault)
		return ERR_OK;

	char why[CONFIG_TEXT];
	(void)snprintf(why, sizeof why, "%s%.300s: %s", option, path, fault);
	config_place(c, k, why, text);
	return ERR_INVALID_INPUT;
}

static enum err check_providers(const struct config *c, char text[CONFIG_TEXT])
{
	const struct config_key *k = config_key_find("oidc");
	struct oidc_spec spec;
	enum err e = oidc_spec_read(c->oidc, &spec, text);

	for (uint32_t i = 0; e == ERR_OK && i < spec.count; i++) {
		const struct provider_spec *p = &spec.at[i];
		const bool keys_in_file = p->keys && p->keys[0] == '/';
		e = check_file(c, k, "ca=", p->ca, text);
		if (e == ERR_OK)
			e = check_file(c, k, "token_file=", p->token_file, text);
		if (e == ERR_OK && keys_in_file)
			e = check_file(c, k, "keys=", p->keys, text);
	}
	return e;
}

/* Another program may write this file after the start, and the broker serves without it meanwhile. The same holds for those of `oidc`. */
static bool may_come_later(const struct config_key *k)
{
	return strcmp(k->name, "tls_ocsp") == 0 || strcmp(k->name, "blob_s3_ca") == 0;
}

enum err setting_files_check(struct config *c, bool starts, char text[CONFIG_TEXT])
{
	for (const struct config_key *k = config_keys; k < config_keys + config_key_count; k++) {
		const bool is_checked = needs_check(c, k) && !(starts && may_come_later(k));
		if (is_checked && check_file(c, k, "", *config_string(c, k), text) != ERR_OK)
			return ERR_INVALID_INPUT;
	}
	return starts ? ERR_OK : check_providers(c, text);
}
