/* tools/cmd/removal.c: see removal.h. */
#include "removal.h"

#include "served.h"

const struct option removal_options[] = { OPTION_IF_EXISTS, { 0 } };

bool removal_is_excused(const struct cli *cli, int code)
{
	return code == HLK_NOT_FOUND && args_number(&cli->args, "if-exists");
}

void removal_report(struct cli *cli, uint32_t removed)
{
	const bool prints_json = served || cli->out.format != OUTPUT_TABLE;
	if (prints_json && args_number(&cli->args, "if-exists"))
		output_one(&cli->out, NULL, 0, json_pack("{so}", "removed", cli_integer(removed)));
}

bool removal_succeeded(struct cli *cli, int code)
{
	if (code != HLK_OK && !removal_is_excused(cli, code))
		return false;

	removal_report(cli, code == HLK_OK);
	return true;
}
