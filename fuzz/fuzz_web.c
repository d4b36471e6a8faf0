/* fuzz/fuzz_web.c: any bytes, as a request to hillockd and as the value of a label.
 *
 * Properties: what was said of a beginning holds for the whole; a token is part of one line; a label ends at its last quote. */
#include "broker/web/scrape.h"
#include "broker/web/web_request.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void as_label(struct span value)
{
	struct buf out = { NULL, 0, 0 };
	size_t at = strlen("x=\"");
	scrape_label(&out, "x", value);
	for (; at < out.len && out.data[at] != '"'; at += out.data[at] == '\\' ? 2 : 1)
		ENSURE(out.data[at] >= ' ' && out.data[at] <= '~');
	ENSURE(at == out.len - 1);
	buf_free(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct web_request whole, part;
	bool decided = web_request_read(span_of(data, size), &whole);
	ENSURE(decided || size < WEB_REQUEST_BYTES);
	ENSURE(whole.refusal ? whole.why != NULL : whole.path < WEB_PATHS);
	ENSURE(whole.token.len == 0 || !memchr(whole.token.data, '\n', whole.token.len));
	for (size_t cut = 0; cut < size; cut += 1 + size / 32)
		if (web_request_read(span_of(data, cut), &part))
			ENSURE(decided && part.why == whole.why && part.path == whole.path && span_eq(part.token, whole.token));
	as_label(span_of(data, size));
	return 0;
}
