/* tests/simbroker/cluster_check.c: what must hold inside a cluster, looked at behind every turn of every node. K5 is the ledger's.
 *
 * K1 an entry is the same wherever it is applied   K2 one leader a term; terms and votes never go back   K3 equal index, equal state
 * K4 what a leader applies is durable on a majority, and every blob stays so
 * K6 in the end all have all   K7 no two nodes hand out tasks   K10 a follower holds little for a relayed client
 * K11 the file "identity" has the format that the state needs
 * K12 what a leader's own disk lacks takes little memory, and no file on that disk covers it
 * K13 a node that calls itself current as of some time has synced every entry that a serving leader had applied by then
 * K14 a node takes on a cordon, or its end, only once a power cut would not undo that */
#include "broker/history/history_impl.h"
#include "broker/state/blob_index.h"
#include "cluster_damage.h"
#include "storage/log/member.h"
#include "tests/sim/io_sim_disk.h"
#include "wire/base/crc32c.h"

enum { STATE_EVERY = 64, BLOBS_SEEN = 256, RELAYED_BYTES = 512 << 10, TURNS_WITHOUT_LEASE_MAX = 4 };

/* Remembers the first value of each key. */
static bool is_same(struct map64 *seen, uint64_t key, uint64_t value)
{
	const struct map64_slot *slot = map64_find(seen, key);
	if (!slot)
		map64_add(seen, key, value, NULL);
	return !slot || slot->value == value;
}

static void check_promises(struct machine *m, const struct log *log)
{
	struct cluster *x = m->cluster;
	const struct vote *vote = &log->member->vote;
	if (m->id == log->identity.member && (vote->term < m->term || (vote->term == m->term && m->voted_for && vote->voted_for != m->voted_for)))
		scene_violate(x->scene, "K2: %s has forgotten what it promised in term %llu", m->name, (unsigned long long)m->term);
	m->id = log->identity.member;
	m->term = vote->term;
	m->voted_for = vote->voted_for;
	if (log->member->led && !is_same(&x->leaders, log->member->led, (uint64_t)m->number))
		scene_violate(x->scene, "K2: term %llu has two leaders", (unsigned long long)log->member->led);
	if (m->shard->leads && log->applied_term < m->shard->epoch)
		scene_violate(x->scene, "K4: %s has taken over before it has applied what earlier leaders have committed", m->name);
	/* A lease can end during a turn, but the next turn must notice. */
	m->turns_without_lease = !m->shard->idle && !log_sure(log) ? m->turns_without_lease + 1 : 0;
	if (m->turns_without_lease == TURNS_WITHOUT_LEASE_MAX)
		scene_violate(x->scene, "K7: %s goes on serving without a lease from a majority", m->name);
	for (const struct machine *other = x->machines; other < x->machines + x->count && !m->shard->idle; other++)
		if (other != m && other->serves && other->shard->epoch > m->shard->epoch && m->shard->clock.now_ns > other->serves_ns)
			scene_violate(x->scene, "K7: %s serves, and %s has taken over", m->name, other->name);
}

/* K7 as clients see it: by the world's time, and whatever the node believes. */
void check_send(const struct machine *m, const struct conn *c)
{
	const struct cluster *x = m->cluster;
	if (!m->serves || m->shard->stop.stage != STOP_NOT || !c->session || c->session->features & FEATURE_THIS_NODE)
		return;
	for (const struct machine *other = x->machines; other < x->machines + x->count; other++)
		if (other->serves && other->shard->epoch > m->shard->epoch)
			scene_violate(x->scene, "K7: %s sends to a client, and %s has taken over", m->name, other->name);
}

static void check_state(struct machine *m, const struct log *log)
{
	struct buf bytes = { NULL, 0, 0 };
	parts_checkpoint(&m->shard->state, &bytes);
	uint32_t sum = parts_checkpoint_sum(&m->shard->state, buf_span(&bytes));
	if (!is_same(&m->cluster->states, log->applied_index << 24 | log->applied_segment, sum))
		scene_violate(m->cluster->scene, "K3: %s has another state at entry %llu", m->name, (unsigned long long)log->applied_index);
	buf_free(&bytes);
}

/* A disk that was replaced since counts with what it had then. */
static bool member_has_blob(const struct cluster *x, uint64_t id, const struct blob *b)
{
	struct sim_disk *disk = ids_get(&x->disks, id);
	struct blob_key key = { .number = b->number };
	char name[BLOB_LOCAL_NAME];
	memcpy(key.digest, b->digest, sizeof key.digest);
	blob_local_name(&key, name);
	const struct name *found = disk ? sim_name_find(&disk->durable, name) : NULL;
	return found && found->inode->platter_size == b->size;
}

static bool entry_on_majority(const struct cluster *x, const struct raft_members *members, uint64_t index)
{
	uint64_t durable[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < members->count; i++) {
		const struct map64_slot *slot = map64_find(&x->synced, members->at[i].id);
		durable[i] = slot ? slot->value : 0;
	}
	return members_quorum(members, durable) >= index;
}

static bool blob_on_majority(const struct cluster *x, const struct raft_members *members, const struct blob *b)
{
	uint64_t has[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < members->count; i++)
		has[i] = member_has_blob(x, members->at[i].id, b);
	return members_quorum(members, has) > 0;
}

static uint32_t blobs_of(const struct machine *m, struct blob *out[BLOBS_SEEN])
{
	uint64_t next;
	return blobs_list(tasks_blobs(m->shard->tasks), 0, BLOBS_SEEN, out, &next);
}

/* While a change is under way, an entry was committed by the old or by the new voters. A blob must survive either outcome. */
static void check_majority(struct machine *m, const struct log *log)
{
	struct cluster *x = m->cluster;
	struct blob *blobs[BLOBS_SEEN];
	struct raft_members applied;
	const struct raft_members *latest = log_members(log);
	ENSURE(members_decode(buf_span(&log->members), &applied));
	if (!entry_on_majority(x, &applied, log->applied_index) && !entry_on_majority(x, latest, log->applied_index))
		scene_violate(x->scene, "K4: %s has applied entry %llu, which no majority has synced", m->name, (unsigned long long)log->applied_index);
	if (log->applied_index < x->applied) /* a later leader may have removed blobs */
		return;
	for (uint32_t i = blobs_of(m, blobs); i-- > 0;)
		if (!blob_on_majority(x, &applied, blobs[i]) || !blob_on_majority(x, latest, blobs[i]))
			scene_violate(x->scene, "K4: blob %llx is stored, and no majority of the voters has it", (unsigned long long)blobs[i]->number);
}

static uint64_t synced_index(const struct log *log) { return log->index - (log->cache.next - log->write_next); }

static void check_unsynced(struct machine *m, struct log *log)
{
	struct scene *sc = m->cluster->scene;
	const uint64_t synced = synced_index(log);
	m->kept = MIN_OF(log->applied_index, synced);
	if (log->write_next < log->cache.first) {
		scene_violate(sc, "K12: %s has dropped a batch from memory that it has yet to write", m->name);
		return;
	}
	if (!log->member->led)
		return;

	/* A barrier or a change of members does not wait, and the cache may have shrunk since. */
	uint64_t bytes = 0;
	for (uint64_t i = log->write_next; i < log->cache.next; i++)
		bytes += batch_disk_bytes(cache_at(log, i)->head.body_len);
	if (bytes > MAX_OF(log->config.cache_bytes, m->shard->config.cache_bytes) / 2 + 3 * log->batch_max)
		scene_violate(sc, "K12: %s holds %llu bytes that its disk lacks", m->name, (unsigned long long)bytes);

	const struct history *history = m->shard->history;
	const bool history_is_ahead = history && history->exists && history->m.through > synced;
	if (log->reach.note.index > synced || log->taken_index > synced || history_is_ahead)
		scene_violate(sc, "K12: a file of %s covers entries after %llu, which it has not synced", m->name, (unsigned long long)synced);
}

static void check_currency(struct machine *m, const struct log *log)
{
	struct cluster *x = m->cluster;
	if (!m->node)
		return;

	/* One moment at a time is watched: one at which this node lacked an entry that a leader had applied, and so may have confirmed. */
	const uint64_t now_ms = io_now_ns(m->io) / 1000000;
	if (m->owed.ms != 0 && m->node->currency.current_ms > m->owed.ms) {
		if (synced_index(log) < m->owed.index)
			scene_violate(x->scene, "K13: %s calls itself current, and lacks entry %llu", m->name, (unsigned long long)m->owed.index);
		m->owed.ms = 0;
	}
	if (m->serves)
		x->confirmed = MAX_OF(x->confirmed, log->applied_index);
	if (m->owed.ms == 0 && x->confirmed > synced_index(log)) {
		m->owed.ms = now_ms;
		m->owed.index = x->confirmed;
	}
}

/* Remembers, by member id, the disk and the last entry that has been durable on it. */
static void note_disk(struct machine *m, const struct log *log)
{
	struct cluster *x = m->cluster;
	if (!ids_get(&x->disks, m->id)) {
		ids_put(&x->disks, m->id, x->scene->world->nodes[m->number].disk);
		map64_add(&x->synced, m->id, 0, NULL);
	}
	struct map64_slot *synced = map64_find(&x->synced, m->id);
	synced->value = MAX_OF(synced->value, synced_index(log));
	x->applied = MAX_OF(x->applied, log->applied_index);
}

void check_start(struct machine *m)
{
	const struct log *log = m->shard->log;
	struct scene *sc = m->cluster->scene;
	struct buf bytes = { NULL, 0, 0 };
	struct batch_head head;
	char name[SEGMENT_NAME_MAX];
	if (m->id == log->identity.member && MAX_OF(log->index, log->member->vote.doubt.index) < m->kept)
		scene_violate(sc, "K4: %s has lost entry %llu, and has no doubt", m->name, (unsigned long long)m->kept);
	segment_name(name, log->segments.active, "log");
	if (sim_peek_platter(sc->world, m->number, name, &bytes) == 0 && bytes.len > log->segments.end &&
	    batch_decode(span_sub(buf_span(&bytes), log->segments.end, bytes.len - log->segments.end), &head) && !sc->disk_fails &&
	    head.segment == log->segments.active) /* else an earlier segment has left it in a file that is reused */
		scene_violate(sc, "K1: %s has dropped entry %llu, and the next start would find it", m->name, (unsigned long long)head.index);
	buf_free(&bytes);
	m->unsealed = log->applied_segment;
	m->owed.ms = 0;
}

static void check_seal(struct machine *m, struct log *log)
{
	const struct batch_head *next = log->apply_next < log->cache.next ? &cache_at(log, log->apply_next)->head : NULL;
	if (m->unsealed != log->applied_segment && next && next->segment == log->applied_segment && next->offset == 0 &&
	    next->index > raft_node_commit(log->raft))
		scene_violate(m->cluster->scene, "K1: %s has sealed segment %u, in which another leader may go on", m->name, m->unsealed);
	if (!is_same(&m->cluster->states, log->members_index << 24, crc32c(0, buf_span(&log->members))))
		scene_violate(m->cluster->scene, "K3: %s has other members as of entry %llu", m->name, (unsigned long long)log->members_index);
	m->unsealed = log->applied_segment;
}

static void check_relayed(const struct machine *m)
{
	for (const struct conn *c = m->shard->conns.first; c; c = c->next)
		if (conn_relayed_out(c) && conn_queued(c) > RELAYED_BYTES)
			scene_violate(m->cluster->scene, "K10: %s holds %zu bytes for a relayed client", m->name, conn_queued(c));
}

void check_cordon(struct machine *m)
{
	struct scene *sc = m->cluster->scene;
	if (m->is_cordoned == m->node->cordon.is_set)
		return;

	m->is_cordoned = m->node->cordon.is_set;
	sc->marks[MARK_CORDONED] += m->is_cordoned;

	struct buf bytes = { NULL, 0, 0 };
	const bool is_on_disk = sim_peek_platter(sc->world, m->number, "cordon", &bytes) == 0;
	buf_free(&bytes);
	if (is_on_disk != m->is_cordoned)
		scene_violate(sc, "K14: %s would %s its cordon after a power cut", m->name, is_on_disk ? "still have" : "lose");
}

void check_turn(struct machine *m)
{
	struct log *log = m->shard ? m->shard->log : NULL;
	if (!log)
		return;
	check_promises(m, log);
	check_seal(m, log);
	check_relayed(m);
	check_unsynced(m, log);
	check_currency(m, log);
	note_disk(m, log);
	if (log->identity.format < m->shard->state.format)
		scene_violate(m->cluster->scene, "K11: %s has a state of format %u in a store of format %u", m->name, m->shard->state.format,
			      log->identity.format);
	if (m->checked == log->applied_index)
		return;
	m->checked = log->applied_index;
	for (uint64_t i = log->apply_next; i > log->cache.first && i + 16 > log->apply_next; i--) { /* a hash stands for all before it */
		const struct batch_head *head = &cache_at(log, i - 1)->head;
		if (!is_same(&m->cluster->hashes, head->index, head->hash))
			scene_violate(m->cluster->scene, "K1: %s has applied another entry %llu", m->name, (unsigned long long)head->index);
	}
	if (log->applied_index % STATE_EVERY == 0 && !m->cluster->healed && tasks_has_rules(m->shard->tasks))
		check_state(m, log);
	if (m->serves && !log_standing(log).over)
		check_majority(m, log);
}

bool check_whole(const struct cluster *x)
{
	const struct machine *leader = x->scene->leader == LEADER_NONE ? NULL : &x->machines[x->scene->leader];
	if (!leader || !leader->shard || !leader->node || leader->node->standing.changing || leader->node->transfer.stage != TRANSFER_NONE)
		return false;
	for (const struct machine *m = x->machines; m < x->machines + x->count; m++)
		if (!m->shard || !m->node || m->stops || m->node->stopping || !(m->node->state.flags & NODE_WHOLE) || m->term != leader->term ||
		    m->node->copies.by_number.count > 0 || m->checked + 8 < leader->checked || !members_is_voter(log_members(leader->shard->log), m->id))
			return false;
	for (const struct machine *m = x->machines; m < x->machines + x->count && x->healed; m++)
		if (!damage_is_scrubbed(m))
			return false;
	return (int)log_members(leader->shard->log)->count == x->count;
}

/* Each live segment, and all that is applied of those that are not sealed. */
static void check_segments(const struct machine *m, struct map64 *sums)
{
	struct log *log = m->shard->log;
	for (const struct segment *s = log->segments.at; s < log->segments.at + log->segments.count; s++) {
		struct buf bytes = { NULL, 0, 0 };
		char name[SEGMENT_NAME_MAX];
		segment_name(name, s->number, "log");
		bool sealed = s->number < log->applied_segment;
		struct install_check check = { .file = { INSTALL_SEGMENT, s->number, damage_applied_bytes(log, s), false }, .store = log->store };
		if (check.file.bytes > 0 && (!sealed || tasks_segment_live(m->shard->tasks, s->number)) &&
		    (sim_peek_platter(m->cluster->scene->world, m->number, name, &bytes) != 0 || bytes.len < check.file.bytes ||
		     !install_check(&check, span_of(bytes.data, check.file.bytes), true) || (sealed && !is_same(sums, s->number, check.hash))))
			scene_violate(m->cluster->scene, "K6: %s lacks %s, or has other bytes in it", m->name, name);
		buf_free(&check.rest);
		buf_free(&bytes);
	}
}

void check_disks(struct cluster *x)
{
	struct map64 sums = { 0 };
	struct blob *blobs[BLOBS_SEEN];
	for (struct machine *m = x->machines; m < x->machines + x->count; m++) {
		check_state(m, m->shard->log);
		check_segments(m, &sums);
		for (uint32_t i = blobs_of(m, blobs); i-- > 0;)
			if (!member_has_blob(x, m->id, blobs[i]))
				scene_violate(x->scene, "K6: %s lacks blob %llx", m->name, (unsigned long long)blobs[i]->number);
	}
	map64_free(&sums, NULL);
}
