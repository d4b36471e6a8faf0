/* broker/state/blocks.c: the blocks, in the order of their patterns and scopes. In the flow: propose -> log ... -> apply.
 *
 * 1. Apply judges by what is in the record and in the table, never by a clock: a block ends with a record, whoever asked for that.
 * 2. The record of one that ran out names the end that was meant: where it has got another one in between, nothing happens. */
#include "blocks.h"

#include "wire/base/predicate.h"

#include "broker/refusals/refuse.h"

enum { VERSION_PLAIN = 1, VERSION_SCOPED = 2 }; /* of records, and of the checkpoint's section */
enum { BLOCK_ADD = 1, BLOCK_REMOVE = 2, BLOCK_EXPIRE = 3, BLOCK_NOW = 1 };

struct block {
	struct block_info info;   /* borrows `bytes`. now: (v) who has leases loses them; until it is enforced */
	bool proposed;            /* (v) its end is on its way to the log */
	uint8_t bytes[];
};
_Static_assert(LIMIT_REASON_BYTES <= UINT8_MAX && LIMIT_NAME_BYTES <= UINT8_MAX && LIMIT_HOST_BYTES <= UINT8_MAX, "sizes in one byte each");

struct blocks {
	struct block *all[BLOCKS_MAX];
	uint32_t count;
};

/* This, the pattern, the reason, and in version 2 a scope. */
struct rec_block {
	uint8_t version, op, flags, pattern_size, reason_size, pad[3];
	uint64_t since_ms, until_ms; /* EXPIRE: until_ms of the block that is meant */
};
/* This, the namespace, the host. */
struct rec_scope { uint32_t pid; uint8_t one_worker, vnet_size, host_size, pad; };
_Static_assert(sizeof(struct rec_block) == 24 && sizeof(struct rec_scope) == 8, "on disk");

struct blocks *blocks_new(void)
{
	struct blocks *b = calloc(1, sizeof *b);
	ENSURE(b != NULL);
	return b;
}

void blocks_free(struct blocks *b)
{
	for (uint32_t i = 0; i < b->count; i++)
		free(b->all[i]);
	free(b);
}

/* ---- the table ---- */

/* Two blocks with the same pattern and scope are the same block. */
static int order(const struct block_info *x, const struct block_info *y)
{
	int by = span_order(x->pattern, y->pattern);
	by = by ? by : span_order(x->vnet, y->vnet);
	by = by ? by : span_order(x->process.host, y->process.host);
	by = by ? by : (x->process.pid > y->process.pid) - (x->process.pid < y->process.pid);
	return by ? by : x->one_worker - y->one_worker;
}

static uint32_t place(const struct blocks *b, const struct block_info *info)
{
	uint32_t low = 0, high = b->count;
	while (low < high) {
		uint32_t middle = (low + high) / 2;
		if (order(&b->all[middle]->info, info) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static struct block *find(const struct blocks *b, const struct block_info *info)
{
	uint32_t at = place(b, info);
	return at < b->count && order(&b->all[at]->info, info) == 0 ? b->all[at] : NULL;
}

static enum err judge_add(const struct blocks *b, const struct block_info *info)
{
	if (info->pattern.len == 0 || info->pattern.len > LIMIT_NAME_BYTES || info->reason.len > LIMIT_REASON_BYTES)
		return ERR_INVALID_INPUT;
	return b->count < BLOCKS_MAX || find(b, info) ? ERR_OK : ERR_RESOURCE_EXHAUSTED;
}

static void set(struct blocks *b, const struct block_info *info)
{
	struct block *x = calloc(1, sizeof *x + info->pattern.len + info->reason.len + info->vnet.len + info->process.host.len);
	struct block *old = find(b, info);
	const uint32_t at = place(b, info);
	ENSURE(x != NULL && (old || b->count < BLOCKS_MAX));
	x->info = *info;
	struct span *const texts[] = { &x->info.pattern, &x->info.reason, &x->info.vnet, &x->info.process.host };
	for (size_t i = 0, used = 0; i < COUNT_OF(texts); used += texts[i++]->len) {
		if (texts[i]->len > 0)
			memcpy(x->bytes + used, texts[i]->data, texts[i]->len);
		texts[i]->data = x->bytes + used;
	}
	if (old) {
		x->info.since_ms = old->info.since_ms;
		x->proposed = old->proposed;
		free(old);
	} else {
		memmove(&b->all[at + 1], &b->all[at], (b->count++ - at) * sizeof b->all[0]);
	}
	b->all[at] = x;
}

static void take_out(struct blocks *b, const struct block_info *info)
{
	uint32_t at = place(b, info);
	free(b->all[at]);
	memmove(&b->all[at], &b->all[at + 1], (--b->count - at) * sizeof b->all[0]);
}

/* ---- the texts and the scope, which are the same in records and checkpoints ---- */

static void put_texts(struct buf *out, const struct block_info *info, uint32_t version)
{
	const struct rec_scope scope = { .pid = info->process.pid, .one_worker = info->one_worker, .vnet_size = (uint8_t)info->vnet.len,
					 .host_size = (uint8_t)info->process.host.len };
	buf_append(out, info->pattern.data, info->pattern.len);
	buf_append(out, info->reason.data, info->reason.len);
	if (version == VERSION_PLAIN)
		return;
	buf_append(out, &scope, sizeof scope);
	buf_append(out, info->vnet.data, info->vnet.len);
	buf_append(out, info->process.host.data, info->process.host.len);
}

static struct block_info get_texts(struct reader *r, size_t pattern_size, size_t reason_size, uint32_t version)
{
	struct block_info info = { .pattern = read_bytes(r, pattern_size) };
	struct rec_scope scope;
	info.reason = read_bytes(r, reason_size);
	if (version == VERSION_PLAIN)
		return info;
	read_into(r, &scope, sizeof scope);
	info.vnet = read_bytes(r, scope.vnet_size);
	info.process = (struct process_info){ read_bytes(r, scope.host_size), scope.pid };
	info.one_worker = scope.one_worker;
	return info;
}

/* ---- propose ---- */

static bool rec_append(struct log *log, struct rec_block rec, struct block_info info)
{
	struct buf bytes = { NULL, 0, 0 };
	uint64_t addr;
	info.reason.len = rec.op == BLOCK_ADD ? info.reason.len : 0;
	rec.version = info.vnet.len > 0 ? VERSION_SCOPED : VERSION_PLAIN;
	rec.pattern_size = (uint8_t)info.pattern.len;
	rec.reason_size = (uint8_t)info.reason.len;
	buf_append(&bytes, &rec, sizeof rec);
	put_texts(&bytes, &info, rec.version);
	uint8_t *body = log_append(log, REC_BLOCK, bytes.len, &addr);
	if (body)
		memcpy(body, bytes.data, bytes.len);
	buf_free(&bytes);
	return body != NULL;
}

enum err blocks_propose_add(struct blocks *b, struct log *log, const struct block_info *info, uint64_t now_ms, uint32_t *records,
			    char text[256])
{
	enum err e = judge_add(b, info);
	*records = 0;
	if (e == ERR_INVALID_INPUT)
		(void)snprintf(text, 256, "the pattern of a block must have 1 to %d bytes, and its reason at most %d", LIMIT_NAME_BYTES,
			       LIMIT_REASON_BYTES);
	else if (e != ERR_OK)
		(void)snprintf(text, 256, "the limit of %d worker blocks is reached", BLOCKS_MAX);
	if (e == ERR_OK && info->for_ms > UINT64_MAX / 2) {
		(void)snprintf(text, 256, "the duration of the block is too long");
		e = ERR_INVALID_INPUT;
	}
	if (e != ERR_OK)
		return e;
	const struct rec_block rec = { .op = BLOCK_ADD, .flags = info->now ? BLOCK_NOW : 0, .since_ms = now_ms,
				       .until_ms = info->for_ms ? now_ms + info->for_ms : 0 };
	if (!rec_append(log, rec, *info))
		return refuse_batch_full(text);
	*records = 1;
	return ERR_OK;
}

enum err blocks_propose_remove(struct blocks *b, struct log *log, const struct block_info *infos, uint32_t count, uint32_t *records,
			       char text[256])
{
	size_t need = 0;
	*records = 0;
	for (const struct block_info *info = infos; info < infos + count; info++) {
		if (!find(b, info))
			return ERR_NOT_FOUND;
		need += (info > infos ? LOG_RECORD_HEADER : 0) + align_up(sizeof(struct rec_block) + sizeof(struct rec_scope) + info->pattern.len +
									  info->vnet.len + info->process.host.len, 8);
	}
	if (need > log_append_room(log))
		return refuse_batch_full(text);
	while (*records < count && rec_append(log, (struct rec_block){ .op = BLOCK_REMOVE }, infos[*records]))
		++*records;
	return *records > 0 ? ERR_OK : refuse_batch_full(text);
}

uint64_t blocks_next_ms(const struct blocks *b)
{
	uint64_t next = UINT64_MAX;
	for (uint32_t i = 0; i < b->count; i++)
		if (b->all[i]->info.until_ms && !b->all[i]->proposed)
			next = MIN_OF(next, b->all[i]->info.until_ms);
	return next;
}

void blocks_tick(struct blocks *b, struct log *log, uint64_t now_ms)
{
	for (uint32_t i = 0; i < b->count; i++) {
		struct block *x = b->all[i];
		if (x->info.until_ms == 0 || x->info.until_ms > now_ms || x->proposed)
			continue;
		if (!rec_append(log, (struct rec_block){ .op = BLOCK_EXPIRE, .until_ms = x->info.until_ms }, x->info))
			return;
		x->proposed = true;
	}
}

/* ---- apply ---- */

static enum err apply_change(struct blocks *b, const struct block_change *change)
{
	struct block *x = find(b, &change->info);
	if (change->set) {
		enum err e = judge_add(b, &change->info);
		if (e == ERR_OK)
			set(b, &change->info);
		return e;
	}
	if (x && change->ran_out)
		x->proposed = false;
	if (!x || (change->ran_out && x->info.until_ms != change->info.until_ms))
		return ERR_NOT_FOUND;
	take_out(b, &change->info);
	return ERR_OK;
}

void blocks_record(const struct log_record *record, struct block_change *out)
{
	struct reader r = { .rest = record->body };
	struct rec_block rec;
	read_into(&r, &rec, sizeof rec);
	*out = (struct block_change){ get_texts(&r, rec.pattern_size, rec.reason_size, rec.version), rec.op == BLOCK_ADD, rec.op == BLOCK_EXPIRE };
	ENSURE(!r.failed && rec.version >= VERSION_PLAIN && rec.version <= VERSION_SCOPED && rec.op >= BLOCK_ADD && rec.op <= BLOCK_EXPIRE);
	out->info.since_ms = rec.since_ms;
	out->info.until_ms = rec.until_ms;
	out->info.now = rec.flags & BLOCK_NOW;
}

void blocks_apply(struct blocks *b, const struct log_record *record, struct applied *out)
{
	struct block_change change;
	blocks_record(record, &change);
	out->origin = change.ran_out ? APPLIED_INTERNAL : APPLIED_ADMIN;
	out->code = (uint16_t)apply_change(b, &change);
	out->affected = out->code == ERR_OK;
}

/* ---- checkpoint ---- */

struct section_head { uint32_t version, count; };
struct section_item { uint64_t since_ms, until_ms; uint8_t pattern_size, reason_size, pad[6]; };
_Static_assert(sizeof(struct section_head) == 8 && sizeof(struct section_item) == 24, "on disk");

bool blocks_have_scopes(const struct blocks *b)
{
	bool any = false;
	for (uint32_t i = 0; i < b->count; i++)
		any = any || b->all[i]->info.vnet.len > 0;
	return any;
}

void blocks_checkpoint(const struct blocks *b, struct buf *out)
{
	const struct section_head head = { blocks_have_scopes(b) ? VERSION_SCOPED : VERSION_PLAIN, b->count };
	buf_append(out, &head, sizeof head);
	for (uint32_t i = 0; i < b->count; i++) {
		const struct block_info *info = &b->all[i]->info;
		const struct section_item item = { .since_ms = info->since_ms, .until_ms = info->until_ms,
						   .pattern_size = (uint8_t)info->pattern.len, .reason_size = (uint8_t)info->reason.len };
		buf_append(out, &item, sizeof item);
		put_texts(out, info, head.version);
	}
}

enum err blocks_restore(struct blocks *b, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	struct section_head head;
	read_into(&r, &head, sizeof head);
	bool good = !r.failed && head.version >= VERSION_PLAIN && head.version <= VERSION_SCOPED && head.count <= BLOCKS_MAX;
	ENSURE(b->count == 0);
	for (uint32_t i = 0; good && i < head.count; i++) {
		struct section_item item;
		read_into(&r, &item, sizeof item);
		struct block_info info = get_texts(&r, item.pattern_size, item.reason_size, head.version);
		info.since_ms = item.since_ms;
		info.until_ms = item.until_ms;
		bool narrows = info.one_worker || info.process.host.len > 0 || info.process.pid != 0;
		good = !r.failed && judge_add(b, &info) == ERR_OK && !find(b, &info) && (info.vnet.len > 0 || !narrows);
		if (good)
			set(b, &info);
	}
	if (good && r.rest.len == 0)
		return ERR_OK;
	(void)snprintf(text, 256, "the checkpoint's section of worker blocks is invalid at byte %zu", section.len - r.rest.len);
	return ERR_DAMAGED;
}

/* ---- looking ---- */

uint32_t blocks_count(const struct blocks *b)
{
	return b->count;
}

void blocks_info(const struct blocks *b, uint32_t index, struct block_info *out)
{
	ENSURE(index < b->count);
	*out = b->all[index]->info;
}

void blocks_enforced(struct blocks *b)
{
	for (uint32_t i = 0; i < b->count; i++)
		b->all[i]->info.now = false;
}

bool block_covers(const struct block_info *info, const struct block_client *who)
{
	if (info->vnet.len > 0 && !span_eq(info->vnet, who->vnet))
		return false;
	if (!info->one_worker)
		return (who->name.len > 0 && glob_matches(info->pattern, who->name)) ||
		       (who->identity.len > 0 && glob_matches(info->pattern, who->identity));
	if (info->process.host.len == 0)
		return span_eq(info->pattern, who->identity);
	return who->identity.len == 0 && span_eq(info->pattern, who->name) && span_eq(info->process.host, who->process.host) &&
	       (info->process.pid == 0 || info->process.pid == who->process.pid);
}

bool blocks_find(const struct blocks *b, const struct block_client *who, uint64_t now_ms, struct block_info *out)
{
	bool found = false;
	for (uint32_t i = 0; i < b->count; i++) {
		const struct block_info *info = &b->all[i]->info;
		if (!block_covers(info, who) || (info->until_ms && info->until_ms <= now_ms) || (found && !info->now))
			continue;
		*out = *info;
		found = true;
	}
	return found;
}
