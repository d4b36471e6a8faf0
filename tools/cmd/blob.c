/* tools/cmd/blob.c: `hillock blob`: contents of any size at the broker: there and back, who refers to them, what is kept and what goes. */
#include "commands.h"

#include <fcntl.h>
#include <unistd.h>

#include "input.h"
#include "progress.h"
#include "tools/cmd/output/rows.h"
#include "served.h"
#include "removal.h"

static int digest_read(const struct cli *cli, uint32_t index, uint8_t out[HLK_DIGEST_BYTES])
{
	if (hlk_digest_parse(cli->args.plain[index], out) == HLK_OK)
		return CLI_OK;
	return cli_usage(cli, "invalid digest \"%.80s\": expected the 64 hexadecimal digits that hillock blob put printed",
		cli->args.plain[index]);
}

static json_t *text_of_digest(const uint8_t digest[HLK_DIGEST_BYTES])
{
	char text[HLK_DIGEST_TEXT];
	hlk_digest_print(digest, text);
	return json_string(text);
}

/* ---- put and get ---- */

static const struct option put_options[] = {
	{ "media-type", OPTION_TEXT, 'm', "TYPE", NULL, 0, 0, "Media type to store with the blob, such as image/png" },
	{ "pin", OPTION_TEXT, 'p', "NAME", NULL, 0, 0, "Pin the blob under this name, so that it is kept without references" },
	{ "always-upload", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Send the file without hashing it first. That is faster for new content" },
	{ 0 },
};

/* What is no file is read as it comes: a pipe, also one that has a name. */
static int put_source(struct cli *cli, struct hlk_blob_source *source, struct input *in)
{
	const char *file = cli->args.plain[0];
	*in = (struct input){ .file = file, .fd = strcmp(file, "-") == 0 ? STDIN_FILENO : open(file, O_RDONLY | O_CLOEXEC) };
	if (in->fd < 0) {
		cli_say("%s: %m", file);
		return CLI_USAGE;
	}
	source->use_fd = input_is_file(in->fd, &in->size);
	source->fd = in->fd;
	if (!source->use_fd) {
		in->size = 0;
		source->read = input_pipe;
		source->read_ctx = in;
	}
	return CLI_OK;
}

static int blob_put(struct cli *cli)
{
	static const struct column fields[] = {
		{ "digest", "digest", COLUMN_TEXT }, { "size", "bytes", COLUMN_NUMBER }, { "known", "already stored", COLUMN_TEXT },
		{ "pin", "pin", COLUMN_TEXT },
	};
	const char *pin = args_text(&cli->args, "pin");
	struct progress progress;
	struct hlk_blob_source source = { .media_type = args_text(&cli->args, "media-type"), .progress = input_progress,
					  .progress_ctx = &progress };
	struct hlk_blob blob;
	struct input in;
	bool known = false;
	cli->connect.always_upload = args_given(&cli->args, "always-upload");
	int code = put_source(cli, &source, &in);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK) {
		input_free(&in);
		return code;
	}
	progress_begin(&progress, "uploading", 0);
	code = hlk_blob_put_wait(cli->client, &source, cli_left_ms(cli, HLK_FOREVER), &blob, &known);
	progress_end(&progress);
	input_free(&in);
	if (code == HLK_OK && pin)
		code = hlk_blob_pin(cli->client, blob.digest, pin);
	if (code != HLK_OK)
		return cli_failed(cli, code, "%s", cli->args.plain[0]);
	json_t *object = json_object();
	cli_set(object, "digest", text_of_digest(blob.digest));
	cli_set(object, "size", cli_integer(blob.size));
	cli_set(object, "known", json_boolean(known));
	if (pin)
		cli_set(object, "pin", json_string(pin));
	output_one(&cli->out, fields, COUNT_OF(fields), object);
	return CLI_OK;
}

const struct command blob_put_command = {
	"blob", "put", "FILE|-", 1, 1, "Upload a file or standard input, and print its digest",
	"A file is hashed first, and is not sent if the broker already has its content. The upload of a file resumes after a lost "
	"connection. A blob without references is deleted after the broker's blob_grace, so submit a task that uses it, or pin it.",
	"hillock blob put model.bin --pin current\tKeep the blob until you unpin it\n"
	"tar c photos | hillock blob put -\tUpload from a pipe, which cannot resume after a lost connection\n"
	"hillock blob put scan.tif -m image/tiff -o json | jq -r .digest\tPrint only the digest", put_options, blob_put,
};

static const struct option get_options[] = {
	{ "file", OPTION_TEXT, 'f', "FILE", "-", 0, 0, "Write to this file once the digest is verified. Use - for standard output" },
	{ "no-resume", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Start from the beginning, and leave an existing FILE.part alone" },
	{ 0 },
};

static int blob_get(struct cli *cli)
{
	const char *file = args_text(&cli->args, "file");
	uint8_t digest[HLK_DIGEST_BYTES];
	struct progress progress;
	struct hlk_blob_sink sink = { .resume = !args_number(&cli->args, "no-resume"), .progress = input_progress, .progress_ctx = &progress };
	int code = digest_read(cli, 0, digest);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code == CLI_OK)
		code = input_sink_open(file, &sink);
	if (code != CLI_OK)
		return code;
	progress_begin(&progress, "downloading", 0);
	code = hlk_blob_get_wait(cli->client, digest, &sink, cli_left_ms(cli, HLK_FOREVER), NULL);
	progress_end(&progress);
	if (!input_sink_close(file, &sink))
		return CLI_REFUSED;
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "blob %.12s", cli->args.plain[0]);
}

const struct command blob_get_command = {
	"blob", "get", "DIGEST", 1, 1, "Download a blob and verify its digest",
	"The download goes to FILE.part, which is renamed to FILE once the digest matches. If FILE.part exists, the download resumes "
	"from it. An existing FILE keeps its permissions, and symbolic links are followed.\n"
	"Standard output gets the bytes as they arrive. Exit code 5 then means that they did not match the digest.",
	"hillock blob get 2c26b46b... -f model.bin\tDownload to a file\n"
	"hillock blob get $(hillock task wait 4711 -o json | jq -r .result.blob) | tar t\tRead the large result of a task",
	get_options, blob_get,
};

/* ---- looking ---- */

static json_t *row_json(const struct hlk_blob_row *row)
{
	json_t *object = json_object(), *pins = json_array();
	for (size_t i = 0; i < row->pin_count; i++)
		(void)json_array_append_new(pins, json_string(row->pins[i]));
	cli_set(object, "digest", text_of_digest(row->blob.digest));
	cli_set(object, "size", cli_integer(row->blob.size));
	cli_set(object, "media_type", json_string(row->media_type));
	cli_set(object, "vnet", json_string(row->vnet));
	cli_set(object, "principal", json_string(row->principal));
	cli_set(object, "references", cli_integer(row->references));
	cli_set(object, "pins", pins);
	cli_set(object, "pinned", cli_integer(row->pin_count));
	cli_set(object, "created_ms", cli_integer(row->created_ms));
	cli_set(object, "unreferenced_ms", cli_integer(row->unreferenced_ms));
	cli_set(object, "damaged", json_boolean(row->damaged));
	return object;
}

static void row_out(const struct hlk_blob_row *row, void *ctx)
{
	struct cli *cli = ctx;
	if ((row->damaged || !args_number(&cli->args, "damaged")) && rows_take(cli))
		output_row(&cli->out, row_json(row));
}

static const struct column list_columns[] = {
	{ "digest", "DIGEST", COLUMN_ID }, { "size", "BYTES", COLUMN_NUMBER },
	{ "references", "REFERENCES", COLUMN_NUMBER | COLUMN_SECONDARY }, { "pinned", "PINS", COLUMN_NUMBER | COLUMN_SECONDARY },
	{ "created_ms", "CREATED", COLUMN_TIME | COLUMN_MINOR }, { "unreferenced_ms", "UNUSED SINCE", COLUMN_TIME | COLUMN_MINOR },
	{ "media_type", "MEDIA TYPE", COLUMN_TEXT | COLUMN_MINOR }, { "principal", "FROM", COLUMN_TEXT | COLUMN_MINOR },
};

static const struct option ls_options[] = {
	ROWS_OPTIONS,
	{ "damaged", OPTION_FLAG, 0, NULL, NULL, 0, 0, "List only blobs that are corrupt or missing, and exit with 3 if there are any" },
	{ 0 },
};

static int blob_ls(struct cli *cli)
{
	bool damaged = args_number(&cli->args, "damaged"); /* few are: pages are as long as they can be */
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	uint64_t cursor = rows_begin(cli, list_columns, COUNT_OF(list_columns));
	do
		code = hlk_blob_list(cli->client, damaged && !served ? 0 : rows_more(cli), &cursor, row_out, cli);
	while (code == HLK_OK && rows_go_on(cli, cursor));
	if (code != HLK_OK)
		return cli_failed(cli, code, "blobs");
	rows_end(cli);
	return damaged && cli->rows.count > 0 ? CLI_PARTIAL : CLI_OK;
}

const struct command blob_ls_command = {
	"blob", "ls", "", 0, 0, "List the blobs of the namespace", NULL,
	"hillock blob ls --all -o jsonl | jq 'select(.references == 0 and .pinned == 0) | .size' | paste -sd+ | bc\t"
	"Add up the bytes that blob gc would free",
	ls_options, blob_ls,
};

static void one_out(const struct hlk_blob_row *row, void *ctx)
{
	static const struct column fields[] = {
		{ "digest", "digest", COLUMN_TEXT },	     { "size", "bytes", COLUMN_NUMBER },
		{ "media_type", "media type", COLUMN_TEXT }, { "references", "references", COLUMN_NUMBER },
		{ "pins", "pins", COLUMN_TEXT },	     { "vnet", "namespace", COLUMN_TEXT },
		{ "principal", "uploaded by", COLUMN_TEXT }, { "created_ms", "created", COLUMN_TIME },
		{ "unreferenced_ms", "unused since", COLUMN_TIME }, { "damaged", "damaged", COLUMN_TEXT },
	};
	struct cli *cli = ctx;
	output_one(&cli->out, fields, COUNT_OF(fields), row_json(row));
}

static int blob_show(struct cli *cli)
{
	uint8_t digest[HLK_DIGEST_BYTES];
	int code = digest_read(cli, 0, digest);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_blob_show(cli->client, digest, one_out, cli);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "blob %.12s", cli->args.plain[0]);
}

const struct command blob_show_command = {
	"blob", "show", "DIGEST", 1, 1, "Show a blob's size, references and pins", NULL,
	"hillock blob show 2c26b46b...\tSee why a blob is kept", NULL, blob_show,
};

/* ---- keeping and letting go ---- */

static int done_out(struct cli *cli, const char *key, uint64_t count)
{
	const struct column field = { key, key, COLUMN_NUMBER };
	json_t *object = json_object();
	cli_set(object, key, cli_integer(count));
	output_one(&cli->out, &field, 1, object);
	return CLI_OK;
}

static int pin_run(struct cli *cli, int (*set)(struct hlk *, const uint8_t *, const char *), const char *key)
{
	uint8_t digest[HLK_DIGEST_BYTES];
	int code = digest_read(cli, 0, digest);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = set(cli->client, digest, cli->args.plain[1]);
	if (cli->command == &blob_unpin_command && removal_is_excused(cli, code))
		return done_out(cli, key, 0);
	return code == HLK_OK ? done_out(cli, key, 1) : cli_failed(cli, code, "blob %.12s", cli->args.plain[0]);
}

static int blob_pin(struct cli *cli) { return pin_run(cli, hlk_blob_pin, "pinned"); }
static int blob_unpin(struct cli *cli) { return pin_run(cli, hlk_blob_unpin, "unpinned"); }

const struct command blob_pin_command = {
	"blob", "pin", "DIGEST NAME", 2, 2, "Keep a blob under a name, even without references", NULL,
	"hillock blob pin 2c26b46b... model-7\tKeep the blob until this pin is removed", NULL, blob_pin,
};

const struct command blob_unpin_command = {
	"blob", "unpin", "DIGEST NAME", 2, 2, "Remove a pin from a blob", NULL,
	"hillock blob unpin 2c26b46b... model-7\tLet the blob be deleted once it has no references", removal_options, blob_unpin,
};

static int blob_rm(struct cli *cli)
{
	uint8_t digest[HLK_DIGEST_BYTES];
	uint32_t removed = 0, absent = 0;
	int code = cli_spread(cli, "digest", &cli->args.plain, &cli->args.plain_count), failed = CLI_OK;
	const uint32_t count = cli->args.plain_count;
	for (uint32_t i = 0; i < count && code == CLI_OK; i++)
		code = digest_read(cli, i, digest);
	if (code == CLI_OK)
		code = cli_sure(cli, "Removing %u blob%s", count, count == 1 ? "" : "s");
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	for (uint32_t i = 0; i < count && digest_read(cli, i, digest) == CLI_OK; i++) {
		code = hlk_blob_remove(cli->client, digest);
		removed += code == HLK_OK;
		if (removal_is_excused(cli, code))
			absent++;
		else if (code != HLK_OK)
			failed = cli_failed_at(cli, code, "%.12s", cli->args.plain[i]);
	}
	(void)done_out(cli, "removed", removed);
	return removed + absent == count ? CLI_OK : removed > 0 ? CLI_PARTIAL : failed;
}

static const struct option sure_options[] = {
	{ "yes", OPTION_FLAG, 'y', NULL, NULL, 0, 0, "Do not ask for confirmation" },
	OPTION_IF_EXISTS,
	{ 0 },
};

const struct command blob_rm_command = {
	"blob", "rm", "DIGEST...|-", 1, ARGS_PLAIN, "Remove blobs that have no references",
	"With -, the digests are read from standard input, as plain words or as the JSON that hillock blob ls prints. A blob cannot be "
	"removed while a task, a result or a pin refers to it.",
	"hillock blob rm 2c26b46b... --yes\tRemove one blob without a prompt", sure_options, blob_rm,
};

static int blob_gc(struct cli *cli)
{
	uint64_t count = 0;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_blob_collect(cli->client, &count);
	return code == HLK_OK ? done_out(cli, "collected", count) : cli_failed(cli, code, "blob gc");
}

const struct command blob_gc_command = {
	"blob", "gc", "", 0, 0, "Delete unreferenced blobs now",
	"The broker does this by itself once a blob has had no references for blob_grace. This command also deletes a blob whose task "
	"has not been submitted yet. That submission is then refused, and the client library uploads the blob again.",
	"hillock blob gc\tDelete them, and print how many there were", NULL, blob_gc,
};

static int blob_scrub(struct cli *cli)
{
	uint64_t count = 0;
	uint8_t digest[HLK_DIGEST_BYTES];
	bool one = cli->args.plain_count > 0;
	int code = one ? digest_read(cli, 0, digest) : CLI_OK;
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_blob_scrub(cli->client, one ? digest : NULL, &count);
	return code == HLK_OK ? done_out(cli, "reading", count) : cli_failed(cli, code, "blob scrub");
}

const struct command blob_scrub_command = {
	"blob", "scrub", "[DIGEST]", 0, 1, "Verify one blob, or all blobs, against their digests",
	"The command returns immediately, and the broker verifies in the background. See the findings with hillock blob ls --damaged. "
	"Downloads of a damaged blob are refused. To repair it, upload the same content again.",
	"hillock blob scrub\tStart, and print how many blobs will be read", NULL, blob_scrub,
};
