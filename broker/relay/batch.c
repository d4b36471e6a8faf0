/* broker/relay/batch.c: see batch.h. */
#include "batch.h"

struct item_header { uint64_t stream; uint32_t credit, op_and_len; };
_Static_assert(sizeof(struct item_header) == 16 && sizeof(struct relay_range) == 8 && sizeof(struct relay_client) == 16, "wire layout");

static size_t argument_bytes(enum relay_op op)
{
	if (op == RELAY_OPEN)
		return sizeof(struct relay_client);
	return op == RELAY_STORE || op == RELAY_REPEAT ? sizeof(struct relay_range) : 0;
}

void relay_item_write(struct buf *batch, const struct relay_item *item)
{
	const uint64_t zeros = 0;
	const struct item_header header = { item->stream, item->credit, (uint32_t)item->bytes.len << 8 | (uint32_t)item->op };
	ENSURE(item->bytes.len <= RELAY_PIECE_BYTES);
	buf_append(batch, &header, sizeof header);
	buf_append(batch, &item->with, argument_bytes(item->op));
	buf_append(batch, item->bytes.data, item->bytes.len);
	buf_append(batch, &zeros, -item->bytes.len & 7);
}

static const char *check(const struct relay_item *item)
{
	const struct relay_range *range = &item->with.range;
	if ((item->stream == 0) != (item->op == RELAY_FORGET))
		return "an item has an invalid stream number";
	if (item->bytes.len > (item->op == RELAY_END || item->op == RELAY_FORGET || item->op == RELAY_CLOSE ? 0u : RELAY_PIECE_BYTES))
		return "an item is too long";
	if (item->op == RELAY_OPEN && item->with.client.peer_len > item->bytes.len)
		return "the client's address is longer than its item";
	if (item->op != RELAY_STORE && item->op != RELAY_REPEAT)
		return NULL;
	size_t most = item->op == RELAY_STORE ? item->bytes.len : RELAY_PIECE_BYTES;
	return range->len == 0 || range->len > most || range->offset > RELAY_CACHE_BYTES - range->len ? "an item has an invalid range" : NULL;
}

const char *relay_item_read(struct reader *batch, struct relay_item *out)
{
	struct item_header header;
	read_into(batch, &header, sizeof header);
	if ((header.op_and_len & 0xff) >= RELAY_OPS)
		return "an item has an unknown operation";
	*out = (struct relay_item){ .stream = header.stream, .credit = header.credit, .op = (enum relay_op)(header.op_and_len & 0xff) };
	if (argument_bytes(out->op) > 0)
		read_into(batch, &out->with, argument_bytes(out->op));
	out->bytes = read_bytes(batch, header.op_and_len >> 8);
	(void)read_bytes(batch, -out->bytes.len & 7);
	return batch->failed ? "an item is truncated" : check(out);
}
