/* tools/cmd/identity.c: `hillock identity`: whose the identities of workers are.
 *
 * Data flow: arguments -> hlk_identity_*; rows -> output. */
#include "commands.h"
#include "removal.h"

static void identity_row(const struct hlk_access_row *row, void *ctx)
{
	json_t *object = json_object();
	output_set_bytes(object, "identity", row->target, strlen(row->target));
	cli_set(object, "vnet", json_string(row->vnet));
	cli_set(object, "principal", json_string(row->name));
	cli_set(object, "since_ms", json_integer((json_int_t)row->created_ms));
	output_row(&((struct cli *)ctx)->out, object);
}

static int ls_run(struct cli *cli)
{
	static const struct column columns[] = {
		{ "identity", "IDENTITY", COLUMN_TEXT }, { "vnet", "NAMESPACE", COLUMN_TEXT },
		{ "principal", "PRINCIPAL", COLUMN_TEXT }, { "since_ms", "SINCE", COLUMN_TIME | COLUMN_MINOR },
	};
	int code = cli_connect_vnet(cli, NULL, "");
	if (code != CLI_OK)
		return code;
	output_begin(&cli->out, columns, COUNT_OF(columns));
	code = hlk_identity_list(cli->client, cli->args.plain_count > 0 ? cli->args.plain[0] : NULL, identity_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "identity ls");
	output_end(&cli->out);
	return CLI_OK;
}

static int free_run(struct cli *cli)
{
	int code = cli_connect_vnet(cli, NULL, "");
	if (code != CLI_OK)
		return code;
	code = hlk_identity_free(cli->client, cli->args.plain[0], cli->connect.vnet);
	return removal_succeeded(cli, code) ? CLI_OK : cli_failed_at(cli, code, "\"%s\"", cli->args.plain[0]);
}

const struct command identity_ls_command = {
	"identity", "ls", "[PRINCIPAL]", 0, 1, "List worker identities and the principals that own them",
	"An identity belongs to the first principal that registers a worker with it in a namespace. No other principal receives the "
	"tasks that are addressed to it.",
	"hillock identity ls render-farm\tList the identities of one principal", NULL, ls_run,
};
const struct command identity_free_command = {
	"identity", "free", "IDENTITY", 1, 1, "Release an identity, so that another principal can claim it",
	"IDENTITY may end in * to match a prefix. Tasks that are addressed to the identity go to its next owner.",
	"hillock identity free 'gpu-*' --namespace lab\tRelease the identities of machines that have a new owner",
	removal_options, free_run,
};
