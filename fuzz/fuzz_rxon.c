/* fuzz/fuzz_rxon.c: any bytes as each body of RXON, and as a task's payload. What is made of them must be readable, and say the same. */
#include "text.h"
#include "tools/gateway/rxon/rxon_text.h"
#include "wire/base/params.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void expect(struct span text, const json_t *want)
{
	json_t *got = rxon_parse(text.len ? text : span_str("null"), NULL);
	ENSURE(got && (!want || json_equal(got, want)));
	json_decref(got);
}

static void as_body(json_t *body, struct span text)
{
	struct offer offer = { 0 };
	struct buf out = { 0 };
	struct news news;
	char why[256];
	for (void *i = json_object_iter(body); i; i = json_object_iter_next(body, i))
		expect(rxon_member(text, json_object_iter_key(i)), json_object_iter_value(i));
	struct outline outline = { 0 };
	outline_add(&outline, span_sub(text, 0, text.len / 2));
	outline_add(&outline, span_sub(text, text.len / 2, text.len - text.len / 2));
	ENSURE(!outline.extra && outline.depth == 0);
	expect(buf_span(&outline.text), NULL);
	buf_free(&outline.text);
	if (rxon_offer_read(&offer, body, true, why) >= 0) {
		ENSURE(params_parse(span_str(offer.params), &out, why) == ERR_OK && !params_are_brokers(buf_span(&out)));
		ENSURE(rxon_offer_read(&offer, body, false, why) == 0);
	}
	out.len = 0;
	if (rxon_outcome_read(body, text, &out) == HLK_OK)
		expect(buf_span(&out), NULL);
	if (rxon_news_read(body, text, &news))
		ENSURE(news.progress <= 1 && strlen(news.text) < sizeof news.text);
	rxon_offer_free(&offer);
	buf_free(&out);
}

static void as_payload(const json_t *body, struct span text)
{
	char *word = text_copy(text.data, text.len);
	const struct hlk_header metadata = { "rxon-metadata", word };
	const struct hlk_task_info task = {
		.type = word, .trace = word, .correlation = word, .payload = text.data, .size = text.len, .headers = &metadata, .header_count = 1,
	};
	const struct hlk_reference file = { .key = word, .etag = word, .size = text.len % 3 };
	for (int form = 0; form < 4; form++) {
		struct buf out = { 0 };
		rxon_task_write(&out, &task, (struct task_ref){ 1, 2, 3 }, form < 2 ? NULL : &file, form % 2);
		expect(buf_span(&out), NULL);
		expect(rxon_member(buf_span(&out), "params"), json_is_object(body) ? body : NULL);
		buf_free(&out);
	}
	free(word);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct span text = size ? span_of(data, MIN_OF(size, 4000u)) : span_str(""); /* so it nests less deep than jansson reads */
	json_t *body = rxon_parse(text, NULL);
	if (json_is_object(body))
		as_body(body, text);
	as_payload(body, text);
	json_decref(body);
	return 0;
}
