/* fuzz/fuzz_xml.c: answers of S3 servers and of the services that grant temporary credentials, with any bytes.
 *
 * Properties: opens and closes pair, in order; a text fits its room; what was read as a whole has closed every element.
 * Granted keys can go into a header as they are. A refusal is printable, and leaves no key behind. */
#include "storage/blob/blob_s3_identity.h"
#include "storage/blob/xml.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct seen { uint32_t depth; char names[XML_DEPTH][64]; };

static bool opened(void *ctx, const char *name, uint32_t depth)
{
	struct seen *s = ctx;
	ENSURE(depth == s->depth && depth < XML_DEPTH);
	(void)snprintf(s->names[s->depth++], sizeof s->names[0], "%s", name);
	return true;
}

static bool closed(void *ctx, const char *name, uint32_t depth, const char *text)
{
	struct seen *s = ctx;
	ENSURE(s->depth > 0 && depth == --s->depth && strncmp(s->names[depth], name, sizeof s->names[0] - 1) == 0);
	ENSURE(strlen(text) <= XML_TEXT);
	return true;
}

static bool is_printable(const char *text, char lowest)
{
	while (*text >= lowest && *text <= '~')
		text++;
	return *text == '\0';
}

static void as_grant(enum s3_source_kind kind, long status, struct span body)
{
	enum { NOW_S = 1700000000 };
	static struct s3_grant grant;
	const char *const keys[] = { grant.keys.id, grant.keys.secret, grant.keys.token };
	char text[S3_SOURCE_TEXT] = "";
	const bool granted = s3_grant_parse(kind, status, body, NOW_S, &grant, text);

	ENSURE(granted ? status == 200 && grant.expires_s > NOW_S : text[0] != '\0' && is_printable(text, ' '));
	for (size_t i = 0; i < COUNT_OF(keys); i++)
		ENSURE((keys[i][0] != '\0') == granted && is_printable(keys[i], '!'));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct seen s = { .depth = 0 };
	if (xml_read(span_of(data, size), &(struct xml_reader){ opened, closed, &s }))
		ENSURE(s.depth == 0);

	const enum s3_source_kind kind = size > 0 && data[0] == '{' ? S3_SOURCE_CONTAINER : S3_SOURCE_WEB_IDENTITY;
	as_grant(kind, 200, span_of(data, size));
	as_grant(kind, size % 2 ? 307 : 403, span_of(data, size));
	return 0;
}
