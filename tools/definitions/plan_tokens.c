/* tools/definitions/plan_tokens.c: plans the token that a principal's token_file declares.
 *
 * The broker keeps neither the path nor the text. A token's number follows from its text, so the list of tokens shows whether it is there.
 * Tokens that were not declared are never touched. */
#include "plan_impl.h"

#include <errno.h>

#include "wire/base/token.h"

enum { FILE_BYTES = 1024, OVERLAP_MS = 10 * 60000 }; /* the time in which a changed secret reaches its users */

struct declared { char text[FILE_BYTES + 1]; size_t size; uint64_t number; };

static bool read_declared(const char *path, struct declared *out, struct problems *problems)
{
	uint8_t secret[32];
	FILE *file = fopen(path, "re");
	out->size = file ? fread(out->text, 1, sizeof out->text, file) : 0;
	int error = !file || ferror(file) ? errno : 0;
	if (file)
		(void)fclose(file);
	if (error)
		return problem(problems, "token_file: cannot read %s: %s", text_quote_bytes(span_str(path)).text, strerror(error));
	size_t from = out->size >= 3 && memcmp(out->text, "\xef\xbb\xbf", 3) == 0 ? 3 : 0, size = 0;
	bool printable = out->size <= FILE_BYTES;
	for (; from < out->size; from++)
		if (!memchr(TOKEN_SPACE, out->text[from], sizeof TOKEN_SPACE - 1)) {
			printable = printable && out->text[from] > ' ' && out->text[from] < 127;
			out->text[size++] = out->text[from];
		}
	out->size = size;
	if (size > 0 && memmem(out->text + 1, size - 1, "hlk1_", 5)) /* a client would send only the token that is inside */
		return problem(problems, "token_file: %s must hold only the token", text_quote_bytes(span_str(path)).text);
	out->number = printable ? token_parse(span_of(out->text, size), secret) : 0;
	explicit_bzero(secret, sizeof secret);
	return out->number != 0 || problem(problems, "token_file: %s must hold %d to %d printable ASCII characters, such as the output of "
					   "'openssl rand -hex 32'", text_quote_bytes(span_str(path)).text, TOKEN_PLAIN_MIN, FILE_BYTES);
}

/* The number of the principal's declared token, or 0. */
static uint64_t declared_before(const struct plan *plan, struct span principal)
{
	const char *number;
	json_t *token;
	json_object_foreach(plan->snapshot->tokens, number, token)
		if (json_is_true(json_object_get(token, "declared")) && span_eq(span_str(cli_text(token, "name")), principal))
			return strtoull(number, NULL, 16);
	return 0;
}

void tokens_compare(struct plan *plan, struct change *change)
{
	const char *path = cli_text(change->after, "token_file"), *name = cli_text(change->after, "name");
	struct problems *problems = plan_about(plan, DEF_PRINCIPAL, change->after);
	struct declared token;
	char number[24];
	if (!path[0])
		return;
	bool good = read_declared(path, &token, problems);
	(void)snprintf(number, sizeof number, "%llx", good ? (unsigned long long)token.number : 0);
	explicit_bzero(&token, sizeof token);
	const char *owner = cli_text(json_object_get(plan->snapshot->tokens, number), "name");
	if (!owner[0])
		owner = cli_text(plan->new_tokens, number);
	if (good && owner[0] && strcmp(owner, name) != 0)
		good = problem(problems, "token_file: this is the token of principal \"%s\"; each principal needs its own", owner);
	if (good && !owner[0]) {
		cli_set(plan->new_tokens, number, json_string(name));
		return;
	}
	json_t *same = json_copy(change->after);
	(void)json_object_del(same, "token_file");
	json_decref(change->after);
	change->after = same;
}

struct span token_declared(struct plan *plan, const struct def *principal)
{
	struct declared token;
	const char *path = (const char *)text_keep(plan->memory, principal->token_file).data;
	struct span text = path[0] && read_declared(path, &token, plan->problems) ? text_keep(plan->memory, span_of(token.text, token.size))
										  : span_of(NULL, 0);
	explicit_bzero(&token, sizeof token);
	return text;
}

void token_steps(struct plan *plan, const struct def *after)
{
	const struct access_info spec = { .name = after->access.name, .secret = token_declared(plan, after),
					  .token = declared_before(plan, after->access.name), .overlap_ms = OVERLAP_MS };
	if (spec.secret.len > 0)
		add_access(plan, STEP_TOKEN, spec.token ? VERB_TOKEN_ROTATE : VERB_TOKEN_ADD, &spec);
}
