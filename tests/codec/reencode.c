/* tests/codec/reencode.c: runs tables through the C codec for test_fields.py. The checks of msg_check*.c are left out.
 *
 * Each line of the input is "TABLE PAYLOAD_BYTES FIRST SECOND". TABLE is a name or the number of a frame kind, and FIRST and SECOND are
 * FlatBuffers in hexadecimal. The answer is "equal" or "different", by fuzz/msg_equal.h, and then FIRST as the codec encodes it again. */
#include "fuzz/msg_equal.h"
#include "wire/msg/codec.h"

enum { ITEMS_MAX = 8, PAYLOAD_MAX = 64, TABLE_NAME_MAX = 32 };

static char refusal[128];

static void require_ok(enum err code)
{
	if (code == ERR_OK)
		return;

	(void)fprintf(stderr, "the decoder refused a table: %s\n", refusal);
	exit(1);
}

/* A decoded REPLY has only the counts of its items, and the encoder needs arrays. They are valid until the next call. */
static void load_reply_items(struct msg_reply *reply)
{
#define LOAD(item, type)                                    \
	static struct type item##s[ITEMS_MAX];              \
	ENSURE(reply->item##_count <= ITEMS_MAX);           \
	for (uint32_t i = 0; i < reply->item##_count; i++)  \
		msg_reply_##item(reply, i, &item##s[i]);    \
	reply->item##s = item##s
	LOAD(task, task_info);
	LOAD(queue, queue_info);
	LOAD(worker, worker_info);
	LOAD(topic, topic_info);
	LOAD(stat, stat_item);
#undef LOAD

	static struct span specs[ITEMS_MAX];
	ENSURE(reply->spec_count <= ITEMS_MAX);
	for (uint32_t i = 0; i < reply->spec_count; i++)
		specs[i] = msg_reply_spec(reply, i);
	reply->specs = specs;
}

/* The same for a WorkerShow. */
static void encode_decoded_worker_show(struct buf *out, struct worker_show *show)
{
	static struct worker_entry_info entries[ITEMS_MAX];
	static struct worker_lease_info leases[ITEMS_MAX];
	static struct span texts[ITEMS_MAX][LIMIT_SERVE_TEXTS];
	ENSURE(show->entry_count <= ITEMS_MAX && show->lease_count <= ITEMS_MAX);

	for (uint32_t i = 0; i < show->entry_count; i++)
		worker_show_entry(show, i, &entries[i], texts[i]);
	for (uint32_t i = 0; i < show->lease_count; i++)
		worker_show_lease(show, i, &leases[i]);
	show->entries = entries;
	show->leases = leases;
	worker_show_encode(out, show);
}

static bool reencode_message(enum frame_kind kind, size_t payload_bytes, struct span first, struct span second, struct buf *out)
{
	static const uint8_t zeros[PAYLOAD_MAX];
	static struct msg a, b;
	ENSURE(payload_bytes <= sizeof zeros);

	require_ok(codec_read((uint16_t)kind, first, &a, refusal));
	require_ok(codec_read((uint16_t)kind, second, &b, refusal));
	a.kind = b.kind = kind;
	if (kind == FRAME_REPLY)
		load_reply_items(&a.reply);

	const struct span payload = span_of(zeros, payload_bytes);
	if (kind == FRAME_RESULTS && a.results.gone_count > 0)
		msg_encode_results_gone(out, &a.results, &payload, 1);
	else
		msg_encode(out, &a, 0, &payload, 1);

	/* The payload part stays behind the table, where it does no harm. */
	buf_consume(out, LIMIT_FRAME_HEADER);
	return msg_equal(&a, &b);
}

/* The tables that travel inside the bytes of a message. */
static bool reencode_nested(const char *table, struct span first, struct span second, struct buf *out)
{
#define TABLE(name, type, decode, encode, equal)         \
	if (strcmp(table, name) == 0) {                  \
		static struct type a, b;                 \
		require_ok(decode(first, &a, refusal));  \
		require_ok(decode(second, &b, refusal)); \
		encode(out, &a);                         \
		return equal(&a, &b);                    \
	}
#define USUAL(name, type) TABLE(name, type, type##_decode, type##_encode, type##_equal)
	TABLE("TaskHead", task_head, codec_head_read, task_head_encode, task_head_equal)
	TABLE("EventHead", event_head, codec_event_head_read, event_head_encode, event_head_equal)
	TABLE("Reference", payload_reference, payload_reference_decode, payload_reference_encode, reference_equal)
	TABLE("WorkerShow", worker_show, worker_show_decode, encode_decoded_worker_show, worker_show_equal)
	USUAL("BlobInfo", blob_info)
	USUAL("BlockInfo", block_info)
	USUAL("FlowLimit", flow_limit)
	USUAL("GroupInfo", group_info)
	USUAL("MemberInfo", member_info)
	USUAL("RedriveInfo", redrive_info)
	USUAL("ScheduleInfo", schedule_info)
	USUAL("TypeInfo", type_info)
	USUAL("WhyReason", why_reason)
#undef USUAL
#undef TABLE

	(void)fprintf(stderr, "add the table %s to reencode_nested in tests/codec/reencode.c\n", table);
	exit(1);
}

/* Reads one word of hexadecimal digits from the input. The buffer's memory is aligned as a frame's is. */
static void read_hex(struct buf *out)
{
	char digits[3] = "";
	out->len = 0;
	ENSURE(getchar() == ' ');

	while (scanf("%2[0-9a-f]", digits) == 1)
		*buf_extend(out, 1) = (uint8_t)strtoul(digits, NULL, 16);
}

int main(void)
{
	struct buf first = { 0 }, second = { 0 }, again = { 0 };
	char table[TABLE_NAME_MAX], payload_bytes[8];

	while (scanf("%31s %7s", table, payload_bytes) == 2) {
		read_hex(&first);
		read_hex(&second);

		again.len = 0;
		const enum frame_kind kind = (enum frame_kind)strtoul(table, NULL, 10);
		const bool equal = kind ? reencode_message(kind, strtoul(payload_bytes, NULL, 10), buf_span(&first), buf_span(&second), &again)
					: reencode_nested(table, buf_span(&first), buf_span(&second), &again);

		(void)printf("%s ", equal ? "equal" : "different");
		for (size_t i = 0; i < again.len; i++)
			(void)printf("%02x", again.data[i]);
		(void)printf("\n");
	}

	buf_free(&first);
	buf_free(&second);
	buf_free(&again);
	return 0;
}
