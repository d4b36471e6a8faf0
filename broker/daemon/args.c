/* broker/daemon/args.c: the command line of hillockd, and the order in which settings apply: defaults, the file, the environment, options.
 *
 * In the flow: before it. A mistake is said in one line on standard error and ends the start with EXIT_USAGE. */
#include "args.h"
#include "backend.h"

#include "admin_token.h"
#include "broker/oidc/spec.h"
#include "broker/settings/config_override.h"
#include "broker/settings/config_variables.h"
#include "broker/settings/setting_files.h"
#include "early_log.h"
#include "host.h"
#include "storage/blob/blob_s3_built.h"
#include "transfer.h"

#include <unistd.h>

static const char usage_text[] =
	"hillockd, the broker of Hillock: stores tasks on disk and delivers them to connected workers.\n"
	"\n"
	"usage: hillockd [options]        run the broker in the foreground\n"
	"       hillockd fsck DIR         check a data directory without changing it\n"
	"       hillockd dump DIR         list the records in a data directory's log\n"
	"       hillockd recover DIR      continue from this directory alone, after its cluster has permanently lost its majority,\n"
	"                                 or prepare the first node of a new cell after 'hillock restore --only'\n"
	"       hillockd upload URL       store the output of 'hillock backup DIR -' as s3://BUCKET/KEY, if it is complete\n"
	"       hillockd download URL     write s3://BUCKET/KEY to standard output, for 'hillock restore - DIR'\n"
	"\n"
	"  --config FILE      settings file; default: HILLOCKD_CONFIG. -/PATH: read /PATH only if it exists\n"
	"  --data DIR         data directory; created if it does not exist\n"
	"  --listen URL       tcp://HOST:PORT, tls://HOST:PORT or unix://PATH for clients; http://HOST:PORT for metrics and health.\n"
	"                     Port 0 picks a free port. You can repeat this option\n"
	"  --node NAME        name of this node\n"
	"  --log-level LEVEL  error, warn, info or debug\n"
	"  --accept-loss      start even if confirmed tasks are damaged, and give up the unreadable data\n"
	"                     with recover: continue even if blobs are missing\n"
	"  --blobs            with fsck and recover: read every blob and verify its digest\n"
	"  --check-config     check the settings and exit\n"
	"  --print-config     print all settings as a config file, with their descriptions and where each was set\n"
	"  --print-metrics    describe the metrics of /metrics and 'hillock stats'\n"
	"  --version, --help\n"
	"\n"
	"example: hillockd --data ./data --listen tcp://127.0.0.1:4333\n"
	"exit:    0 stopped by a signal, 1 invalid usage or settings, 2 data directory refused, 3 storage or a transfer failed\n"
	"\n"
	"Every setting is an option and a variable: queue_lease is --queue-lease 2m, and HILLOCKD_QUEUE_LEASE=2m. An option overrides\n"
	"the variable, which overrides the file. Separate the items of a list with commas. --print-config explains the settings:\n";

static void print_usage(void)
{
	enum { WIDTH = 120 };
	int column = WIDTH;
	(void)fputs(usage_text, stdout);
	for (uint32_t i = 0; i < config_key_count; i++) {
		char name[CONFIG_NAME_BYTES];
		config_option_name(&config_keys[i], name);
		if (column + (int)strlen(name) >= WIDTH)
			column = printf("\n ");
		column += printf(" %s", name);
	}
	(void)puts("");
}

/* Words for a mistake on the command line; always EXIT_USAGE. They quote what was given, which may be anything. */
static int usage_error(char *what)
{
	for (char *c = what; *c; c++)
		if ((uint8_t)*c < 0x20 || *c == 0x7f)
			*c = '?';
	early_log(NOTE_ERROR, "refused", what);
	return EXIT_USAGE;
}

void args_free(struct args *args)
{
	config_free(&args->config);
}

/* ---- one option ---- */

enum option_id { OPT_SETTING, OPT_CONFIG, OPT_ACCEPT_LOSS, OPT_BLOBS, OPT_CHECK, OPT_PRINT, OPT_METRICS, OPT_VERSION, OPT_HELP };

/* These may be abbreviated, as in version 0.2.0. Other settings may not, so that a new setting never makes an abbreviation ambiguous. */
static const struct { const char *name; enum option_id id; } fixed_options[] = {
	{ "config", OPT_CONFIG }, { "data", OPT_SETTING }, { "listen", OPT_SETTING }, { "node", OPT_SETTING }, { "log_level", OPT_SETTING },
	{ "accept_loss", OPT_ACCEPT_LOSS }, { "blobs", OPT_BLOBS }, { "check_config", OPT_CHECK }, { "print_config", OPT_PRINT },
	{ "print_metrics", OPT_METRICS }, { "version", OPT_VERSION }, { "help", OPT_HELP },
};

struct option {
	enum option_id id;
	const struct config_key *key; /* of OPT_SETTING */
	const char *value;
};

static bool is_command(const char *word)
{
	return strcmp(word, "fsck") == 0 || strcmp(word, "dump") == 0 || strcmp(word, "recover") == 0 || transfer_is_command(word);
}

/* `word` is "--NAME" or "--NAME=VALUE". An error never quotes the value, which may be a secret. */
static enum err find_option(const char *word, struct option *out, char text[CONFIG_TEXT])
{
	char name[CONFIG_NAME_BYTES], hint[CONFIG_NAME_BYTES];
	int len = (int)strcspn(word, "="), matches = 0;
	(void)snprintf(name, sizeof name, "%.*s", word[1] == '-' ? len - 2 : 0, word + 2);
	for (char *at = name; (at = strchr(at, '-')) != NULL;)
		*at = '_';
	*out = (struct option){ .id = OPT_SETTING, .key = config_key_find(name) };
	if (out->key)
		return ERR_OK;
	for (size_t i = 0; i < COUNT_OF(fixed_options) && name[0]; i++) {
		if (strncmp(fixed_options[i].name, name, strlen(name)) != 0)
			continue;
		*out = (struct option){ .id = fixed_options[i].id, .key = config_key_find(fixed_options[i].name) };
		matches++;
	}
	if (matches == 1)
		return ERR_OK;
	const struct config_key *near = matches == 0 && name[0] ? config_key_nearest(name) : NULL;
	if (near)
		config_option_name(near, hint);
	(void)snprintf(text, CONFIG_TEXT, "%s option '%.*s'; %s%s%s", matches ? "ambiguous" : "unknown", MIN_OF(len, 100), word,
		       near ? "did you mean " : "see hillockd --help", near ? hint : "", near ? "?" : "");
	return ERR_INVALID_INPUT;
}

/* Reads the option at argv[*index], and its value. Leaves *index at the last word that it used. */
static enum err read_option(const struct args *args, int *index, struct option *out, char text[CONFIG_TEXT])
{
	const char *word = args->argv[*index], *sign = strchr(word, '='), *next = *index + 1 < args->argc ? args->argv[*index + 1] : NULL;
	if (find_option(strcmp(word, "-h") == 0 ? "--help" : word, out, text) != ERR_OK)
		return ERR_INVALID_INPUT;
	bool has_value = out->id == OPT_SETTING || out->id == OPT_CONFIG;
	if (sign)
		out->value = sign + 1;
	else if (out->key && out->key->type == CONFIG_BOOL && (!next || next[0] == '-' || is_command(next)))
		out->value = "true";
	else if (has_value && next)
		out->value = args->argv[++*index];
	if (has_value == (out->value != NULL))
		return ERR_OK;
	(void)snprintf(text, CONFIG_TEXT, "%.*s %s; see hillockd --help", (int)strcspn(word, "="), word,
		       has_value ? "needs a value" : "takes no value");
	return ERR_INVALID_INPUT;
}

/* ---- the command line ---- */

struct command_line {
	const char *file;
	struct buf settings; /* struct option, in the order given */
	int words;           /* that are not options */
	bool help, version;
};

static void note_option(struct args *args, struct command_line *line, const struct option *option)
{
	switch (option->id) {
	case OPT_SETTING: buf_append(&line->settings, option, sizeof *option); break;
	case OPT_CONFIG: line->file = option->value; break;
	case OPT_ACCEPT_LOSS: args->accept_loss = true; break;
	case OPT_BLOBS: args->blobs = true; break;
	case OPT_CHECK: args->check_config = true; break;
	case OPT_PRINT: args->print_config = true; break;
	case OPT_METRICS: args->print_metrics = true; break;
	case OPT_VERSION: line->version = true; break;
	case OPT_HELP: line->help = true; break;
	}
}

static enum err read_command_line(struct args *args, struct command_line *line, char text[CONFIG_TEXT])
{
	bool options_ended = false;
	for (int i = 1; i < args->argc && !line->help && !line->version; i++) {
		const char *word = args->argv[i];
		struct option option;
		if (options_ended || word[0] != '-' || !word[1])
			*(line->words++ == 0 ? &args->command : &args->dir) = word;
		else if (strcmp(word, "--") == 0)
			options_ended = true;
		else if (read_option(args, &i, &option, text) == ERR_OK)
			note_option(args, line, &option);
		else
			return ERR_INVALID_INPUT;
	}
	if (!args->command || line->help || line->version)
		return ERR_OK;
	if (!is_command(args->command))
		(void)snprintf(text, CONFIG_TEXT, "unknown command '%.100s'; see hillockd --help", args->command);
	else if (line->words != 2)
		(void)snprintf(text, CONFIG_TEXT, "%s takes one %s", args->command, transfer_is_command(args->command) ? "URL" : "data directory");
	else
		return ERR_OK;
	return ERR_INVALID_INPUT;
}

/* ---- the settings ---- */

static enum err read_config_file(const char *path, struct config *c, char text[CONFIG_TEXT])
{
	const char *variable = config_getenv(c, span_str("HILLOCKD_CONFIG"));
	bool from_variable = !path && variable && variable[0];
	path = from_variable ? variable : path;
	bool optional = path && strncmp(path, "-/", 2) == 0;
	path = optional ? path + 1 : path;
	if (!path || (optional && host_is_missing(path)))
		return ERR_OK;
	char why[256];
	struct buf content = { NULL, 0, 0 };
	enum err e = host_read_file(path, CONFIG_FILE_BYTES_MAX, &content, why);
	if (e == ERR_OK)
		e = config_read(c, path, buf_span(&content), text);
	else
		(void)snprintf(text, CONFIG_TEXT, "%s%s", from_variable ? "HILLOCKD_CONFIG: " : "--config ", why);
	buf_free(&content);
	return e;
}

/* A data directory that does not exist yet will be made in its parent. */
static uint64_t volume_bytes(const char *data)
{
	char parent[LIMIT_TEXT_BYTES];
	backend_dir_of(data, parent);
	return host_disk_bytes(host_is_missing(data) ? parent : data);
}

static enum err read_settings(const struct command_line *line, struct config *c, char text[CONFIG_TEXT])
{
	const struct option *options = (const struct option *)(const void *)line->settings.data;
	enum err e = read_config_file(line->file, c, text);
	if (e == ERR_OK)
		e = config_read_environment(c, text);
	for (size_t i = 0; i < line->settings.len / sizeof *options && e == ERR_OK; i++)
		e = config_set(c, options[i].key->name, options[i].value, *config_line(c, options[i].key) != CONFIG_LINE_COMMAND, text);
	if (e == ERR_OK)
		e = config_check_variables(c, text);
	c->volume_bytes = volume_bytes(c->data);
	return e;
}

/* An offline command may see only half of the broker's settings: in a container it inherits the variables, but not the options. It
 * neither listens nor joins a cluster, so settings that do not fit each other are no reason to refuse it. */
static enum err check_settings(struct args *args, char text[CONFIG_TEXT])
{
	enum err e = config_check(&args->config, text);
	if (e == ERR_OK || !args->command)
		return e;
	config_warn(&args->config, "%s (%s continues)", text, args->command);
	return ERR_OK;
}

static enum err take(struct args *args, int argc, char **argv, const struct container *container, struct command_line *line,
		     char text[CONFIG_TEXT])
{
	*args = (struct args){ .argc = argc, .argv = argv };
	*line = (struct command_line){ .file = NULL };
	config_init(&args->config);
	args->config.home = host_home();
	args->config.environment = environ;
	args->config.container = *container;
	args->config.machine_bytes = host_memory_bytes();
	args->config.files_max = host_files_max();
	enum err e = read_command_line(args, line, text);
	if (e == ERR_OK && !line->help && !line->version)
		e = read_settings(line, &args->config, text);
	if (e == ERR_OK && !line->help && !line->version)
		e = check_settings(args, text);
	buf_free(&line->settings);
	return e;
}

static void print_version(void)
{
	const struct { const char *name; bool is_built; } parts[] = {
		{ "TLS", tls_built() }, { "S3", blob_s3_built() }, { "single sign-on", oidc_built() },
	};
	bool is_reduced = false;

	(void)printf("hillockd " HILLOCK_VERSION);
	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		if (parts[i].is_built)
			continue;
		(void)printf("%s%s", is_reduced ? ", " : " (built without ", parts[i].name);
		is_reduced = true;
	}
	(void)puts(is_reduced ? ")" : "");
}

bool args_parse(struct args *args, int argc, char **argv, int *code)
{
	char text[CONFIG_TEXT];
	struct command_line line;
	struct container container;
	container_read("", &container);
	enum err e = take(args, argc, argv, &container, &line, text);
	const bool only_prints = line.help || line.version || args->print_config || args->print_metrics;
	const bool reads_files = !only_prints && !args->command;
	if (e == ERR_OK && reads_files)
		e = setting_files_check(&args->config, !args->check_config, text);
	if (e == ERR_OK && reads_files)
		e = admin_token_load(&args->config, text);
	early_log_set_format(args->config.log_json);
	if (e != ERR_OK)
		early_log_guess_format(argc, argv);
	/* A start and --check-config report the warnings themselves. Before an error they may explain it. */
	const struct buf *warnings = &args->config.warnings;
	if (warnings->len > 0 && (e != ERR_OK || args->command || args->print_config))
		early_log_warnings(buf_span(warnings));
	*code = e == ERR_OK ? EXIT_GOOD : usage_error(text);
	if (line.help)
		print_usage();
	if (line.version)
		print_version();
	return e == ERR_OK && !line.help && !line.version;
}

enum err args_again(const struct args *now, struct args *out, char text[CONFIG_TEXT])
{
	struct command_line line;
	return take(out, now->argc, now->argv, &now->config.container, &line, text); /* the sandbox hides the cgroup */
}
