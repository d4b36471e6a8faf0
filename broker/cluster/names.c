/* broker/cluster/names.c: every name that a member of this cluster has ever had.
 *
 * Raft forgets a member once it is removed. But a removed machine must not be taken for a recovery under a new name (lineage.c).
 *
 * 1. The set only grows, so nodes merge their sets in any order. That is how a node with a new disk learns it.
 * 2. It is a Bloom filter, so that it fits into every NODE_STATE. A new name is taken for an old one in one of 700,000 cases after 9
 *    names, and in one of 100 after 100. The sides of such a recovery are then diverged.
 * 3. Each node keeps it in the file "names". If that is missing or damaged, the node starts with what the others know. */
#include "node_impl.h"
#include "wire/base/crc32c.h"

enum { BITS_PER_NAME = 4, RETRY_ELECTIONS = 10 };

static const char file_of_names[] = "names";

struct names_file {
	uint8_t filter[NODE_NAMES_BYTES];
	uint32_t crc;
};

static void filter_add(uint8_t filter[NODE_NAMES_BYTES], const char *name)
{
	struct sha256 hash;
	uint8_t digest[SHA256_BYTES];
	sha256_begin(&hash);
	sha256_add(&hash, span_str(name));
	sha256_end(&hash, digest);

	for (size_t i = 0; i < BITS_PER_NAME; i++) {
		const unsigned bit = (digest[2 * i] + 256u * digest[2 * i + 1]) % (8 * NODE_NAMES_BYTES);
		filter[bit / 8] |= (uint8_t)(1 << bit % 8);
	}
}

static bool has_all(const struct node *n, const uint8_t filter[NODE_NAMES_BYTES])
{
	for (size_t i = 0; i < NODE_NAMES_BYTES; i++)
		if (filter[i] & ~n->state.names[i])
			return false;
	return true;
}

static void merge(struct node *n, const uint8_t filter[NODE_NAMES_BYTES])
{
	n->names.unsaved = n->names.unsaved || !has_all(n, filter);
	for (size_t i = 0; i < NODE_NAMES_BYTES; i++)
		n->state.names[i] |= filter[i];
}

bool names_include(const struct node *n, const char *name)
{
	uint8_t filter[NODE_NAMES_BYTES] = { 0 };
	filter_add(filter, name);
	return has_all(n, filter);
}

void names_hear(struct node *n, const struct node_state *member)
{
	if (n->log && member->store == n->state.store)
		merge(n, member->names);
}

void names_load(struct node *n)
{
	struct names_file file;
	struct buf bytes = { NULL, 0, 0 };

	if (n->state.store != 0 && io_read_file(n->io, file_of_names, sizeof file, &bytes) == 0 && bytes.len == sizeof file) {
		memcpy(&file, bytes.data, sizeof file);
		if (file.crc == crc32c(0, span_of(file.filter, sizeof file.filter)))
			memcpy(n->state.names, file.filter, sizeof file.filter);
	}
	buf_free(&bytes);
}

static void save(struct node *n)
{
	struct names_file file;
	memcpy(file.filter, n->state.names, sizeof file.filter);
	file.crc = crc32c(0, span_of(file.filter, sizeof file.filter));

	n->names.unsaved = io_replace_file(n->io, file_of_names, span_of(&file, sizeof file)) != 0;
	n->names.retry_ms = n->names.unsaved ? n->now_ms + (uint64_t)RETRY_ELECTIONS * n->config.election_ms : 0;
}

void names_tick(struct node *n)
{
	if (!n->log)
		return;

	/* After an upgrade, a node that only the setting lists may be one that the earlier version has removed. */
	const bool is_first_look = !names_include(n, n->self.name);
	uint8_t members[NODE_NAMES_BYTES] = { 0 };
	if (roster_named(n, n->self.name))
		filter_add(members, n->self.name);
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
		if (is_first_look || roster_named(n, p->address.name))
			filter_add(members, p->address.name);
	merge(n, members);

	/* The write holds up the loop, and on a full disk the log needs the last blocks more. */
	const bool can_write = !health_disk_hangs(n) && log_own_room(n->log) == LOG_ROOM_OK && n->now_ms >= n->names.retry_ms;
	if (n->names.unsaved && can_write)
		save(n);
}
