/* tests/unit/storage/raft_model.h: the real raft_node as a function from (state, event) to (state, messages), for test_raft_search.c.
 *
 * States and messages are numbered by their bytes, so a field that is added to raft_node is part of the state without a change here.
 * Each (state, event) runs the real code once; after that the result comes from a table. To keep the number of states finite:
 *
 * 1. The clock always reads NOW. When time passes, every stored time moves back instead, and times that no longer matter become equal.
 * 2. Without `timed` there is no time at all: any timer may fire at any moment, and no vote waits for a lease.
 * 3. The random part of a timeout is 0. The search may fire any timer late, which covers the other values.
 * 4. `round` is always 0, so a leader believes every refusal, also an outdated one. */
#pragma once

#include "storage/raft/raft_impl.h"
#include "wire/base/map64.h"

enum { NODES = 4, ENTRIES = 16, WRITES = 8, SENDS = 16, NOW = 1000 };

/* ---- numbers for values ---- */

struct word { uint64_t at, value; };
struct table {
	struct buf words;  /* struct word: the words of each value that are not 0 */
	struct buf starts; /* size_t: where each value ends in `words`; number 0 is no value */
	struct map64 numbers;
};

static uint64_t mix(uint64_t hash, uint64_t value)
{
	hash = (hash ^ value) * 0x9e3779b97f4a7c15u;
	hash = (hash ^ hash >> 32) * 0xd6e8feb86659fd93u;
	return hash ^ hash >> 29;
}

static struct span table_words(const struct table *t, uint32_t number)
{
	const size_t *ends = (const void *)t->starts.data;
	size_t from = number > 1 ? ends[number - 2] : 0;
	return span_sub(buf_span(&t->words), from, ends[number - 1] - from);
}

static uint32_t table_count(const struct table *t) { return (uint32_t)(t->starts.len / sizeof(size_t)); }

/* Equal bytes get equal numbers, from 1. `size` is a multiple of 8. */
static uint32_t table_number(struct table *t, const void *value, size_t size)
{
	size_t from = t->words.len;
	uint64_t hash = 1;
	for (struct word w = { 0, 0 }; w.at < size; w.at += sizeof w.value) {
		memcpy(&w.value, (const uint8_t *)value + w.at, sizeof w.value);
		if (w.value != 0) {
			buf_append(&t->words, &w, sizeof w);
			hash = mix(mix(hash, w.at), w.value);
		}
	}
	const struct map64_slot *known = map64_find(&t->numbers, hash | 1);
	if (known) {
		ENSURE(span_eq(table_words(t, (uint32_t)known->value), span_sub(buf_span(&t->words), from, t->words.len - from)));
		t->words.len = from;
		return (uint32_t)known->value;
	}
	buf_append(&t->starts, &t->words.len, sizeof t->words.len);
	map64_add(&t->numbers, hash | 1, table_count(t), NULL);
	return table_count(t);
}

static void table_value(const struct table *t, uint32_t number, void *out, size_t size)
{
	const struct span words = table_words(t, number);
	memset(out, 0, size);
	for (const struct word *w = (const void *)words.data; (const uint8_t *)w < words.data + words.len; w++)
		memcpy((uint8_t *)out + w->at, &w->value, sizeof w->value);
}

static void table_free(struct table *t)
{
	buf_free(&t->words);
	buf_free(&t->starts);
	map64_free(&t->numbers, NULL);
}

/* ---- one node ---- */

struct item { uint8_t type, term, members; }; /* members: of a change, its place in model.lists */

struct machine {
	struct raft_node raft;
	struct raft_position terms[ENTRIES]; /* the memory of raft.terms */
	struct raft_hard_state hard_state;
	uint8_t durable, writes;
	struct item log[ENTRIES], disk[ENTRIES];
	struct { uint8_t index; struct item item; } queue[WRITES];
};

/* What the search needs to know of a machine. Sets of nodes have bit 0 for node 1. */
struct view {
	enum raft_role role;
	struct raft_position last, lost_up_to;
	uint8_t term, commit, durable, writes, members, voters;
	bool has_lease, accepts_entries, due;
	struct item log[ENTRIES];
};

enum event_kind {
	RECEIVE,                                    /* the message with this number */
	TIME, TIMER, DISCONNECT,                    /* with time: a millisecond passes; a timer that is due fires; raft_node_disconnected */
	STAND, REPEAT, STEP_DOWN, END_PRE_VOTE,         /* without time: each timer by itself; the answers to a pre-vote are lost */
	STORED, RESTART, DAMAGE,                    /* DAMAGE: a restart with a log that ends at this index */
	RESUME, SUBMIT, TRANSFER, ADD, PROMOTE, REMOVE,
};
static uint32_t event_of(enum event_kind kind, uint32_t argument) { return argument << 5 | kind; }

struct outcome { uint32_t state, count, sent[SENDS]; }; /* state 0: the node has found another history */
struct envelope { uint32_t to, older; bool answer; };   /* older: the same message a millisecond later; 0 = not known yet */

static struct {
	bool timed, slow_disks;
	uint32_t election_ms, seed;
	struct raft_members founders;
	struct buf lists[64];
	uint8_t list_count;
	struct table machines, messages;
	struct buf views, envelopes, outcomes; /* by number; outcomes are packed */
	struct map64 steps;                    /* state and event -> place in `outcomes` */
	struct machine now;                    /* the one that runs */
	struct outcome outcome;
} model;

static const struct view *view_of(uint32_t state) { return (const struct view *)(const void *)model.views.data + (state - 1); }
static struct envelope *envelope_of(uint32_t message) { return (struct envelope *)(void *)model.envelopes.data + (message - 1); }

static struct raft_entry entry_of(struct item i)
{
	return (struct raft_entry){ (enum raft_type)i.type, i.term, buf_span(&model.lists[i.members]) };
}

static uint32_t message_number(const struct raft_message *m)
{
	struct raft_message plain;
	memcpy(&plain, m, sizeof plain);
	memset(&plain, 0, offsetof(struct raft_message, from)); /* padding */
	memset(&plain.entry, 0, offsetof(struct raft_entry, term));
	plain.kind = m->kind;
	plain.yes = m->yes;
	plain.entry.type = m->entry.type;
	plain.round = 0;
	uint32_t number = table_number(&model.messages, &plain, sizeof plain);
	bool answer = m->kind == RAFT_APPEND_REPLY || m->kind == RAFT_PRE_VOTE_REPLY || m->kind == RAFT_VOTE_REPLY;
	if (number > model.envelopes.len / sizeof(struct envelope))
		buf_append(&model.envelopes, &(struct envelope){ (uint32_t)m->to, 0, answer }, sizeof(struct envelope));
	return number;
}

static void on_hard_state(void *ctx, const struct raft_hard_state *hard_state) { ((struct machine *)ctx)->hard_state = *hard_state; }

static void on_write(void *ctx, uint64_t index, const struct raft_entry *entry)
{
	struct machine *x = ctx;
	struct item item = { (uint8_t)entry->type, (uint8_t)entry->term, 0 };
	while (item.members < model.list_count && !span_eq(buf_span(&model.lists[item.members]), entry->bytes))
		item.members++;
	ENSURE(index < ENTRIES && x->writes < WRITES && item.members < COUNT_OF(model.lists));
	if (item.members == model.list_count)
		buf_append(&model.lists[model.list_count++], entry->bytes.data, entry->bytes.len);
	x->log[index] = item;
	x->queue[x->writes].index = (uint8_t)index;
	x->queue[x->writes++].item = item;
}

static bool on_read(void *ctx, uint64_t to, uint64_t index, struct raft_entry *out)
{
	(void)to;
	*out = entry_of(((const struct machine *)ctx)->log[index]);
	return true;
}

static void on_send(void *ctx, const struct raft_message *m)
{
	(void)ctx;
	ENSURE(model.outcome.count < SENDS);
	model.outcome.sent[model.outcome.count++] = message_number(m);
}

/* Every log begins behind entry 1, which names the founders. No entry is ever forgotten, so no snapshot is needed. */
static struct raft_node_config config_of(uint64_t id)
{
	return (struct raft_node_config){ .id = id, .election_ms = model.election_ms, .heartbeat_ms = 1, .window = 2, .seed = model.seed,
					  .base = { 1, 1 }, .members = model.founders,
					  .hooks = { &model.now, on_hard_state, on_write, on_read, on_send, NULL } };
}

static void attach_terms(struct machine *x)
{
	x->raft.terms = (struct buf){ (uint8_t *)x->terms, x->raft.terms.len, sizeof x->terms };
}

static void restart(struct machine *x, uint64_t id)
{
	const struct raft_node_config config = config_of(id);
	const struct raft_hard_state hard_state = x->hard_state;
	struct raft_node *fresh = raft_node_new(&config);
	x->raft = *fresh;
	memcpy(x->terms, fresh->terms.data, fresh->terms.len);
	raft_node_free(fresh);
	attach_terms(x);
	x->writes = 0;
	memcpy(x->log, x->disk, sizeof x->log);
	for (uint32_t i = 2; i <= x->durable; i++) {
		const struct raft_entry entry = entry_of(x->log[i]);
		bool fits = raft_node_restore(&x->raft, &entry);
		ENSURE(fits);
	}
	raft_node_start(&x->raft, NOW, &hard_state);
}

static void store(struct machine *x)
{
	x->durable = x->queue[0].index;
	x->disk[x->durable] = x->queue[0].item;
	x->writes--;
	memmove(x->queue, x->queue + 1, x->writes * sizeof *x->queue);
	raft_node_stored(&x->raft);
}

static uint64_t earlier_deadline(uint64_t ms, uint32_t by) { return ms == 0 || ms == UINT64_MAX ? ms : MAX_OF(ms - by, (uint64_t)NOW); }
static uint64_t earlier_event(uint64_t ms, uint32_t by) { return ms + model.election_ms > NOW + by ? ms - by : 0; }

static void pass_time(struct raft_node *n, uint32_t ms)
{
	n->election_due_ms = earlier_deadline(n->election_due_ms, ms);
	n->heartbeat_due_ms = earlier_deadline(n->heartbeat_due_ms, ms);
	n->no_vote_until_ms = earlier_deadline(n->no_vote_until_ms, ms);
	n->lead.transfer_until_ms = earlier_deadline(n->lead.transfer_until_ms, ms);
	n->lead.since_ms = earlier_event(n->lead.since_ms, ms);
	n->follow.sent_ms = earlier_event(n->follow.sent_ms, ms);
	for (uint32_t i = 0; i < NODES; i++)
		n->peers[i].acked_sent_ms = earlier_event(n->peers[i].acked_sent_ms, ms);
}

static void hear_all(struct raft_node *n, uint64_t ms)
{
	n->lead.since_ms = ms;
	for (uint32_t i = 0; i < n->members.count; i++)
		n->peers[i].acked_sent_ms = ms;
}

/* False: another history. */
static bool apply(struct machine *x, enum event_kind kind, uint32_t argument)
{
	struct raft_node *n = &x->raft;
	const struct raft_position end = { x->durable, x->disk[x->durable].term };
	struct raft_message m;
	switch (kind) {
	case RECEIVE:
		table_value(&model.messages, argument, &m, sizeof m);
		return raft_node_receive(n, NOW, &m);
	case TIME: pass_time(n, 1); break;
	case STAND: n->election_due_ms = NOW; break;
	case STEP_DOWN: hear_all(n, 0); n->heartbeat_due_ms = NOW; break;
	case REPEAT: n->heartbeat_due_ms = NOW; break;
	case TIMER: break;
	case END_PRE_VOTE: raft_set_role(n, ROLE_FOLLOWER); break;
	case DISCONNECT: raft_node_disconnected(n, NOW, argument); break;
	case STORED: store(x); break;
	case DAMAGE:
		x->hard_state.lost_up_to = position_before(end, x->hard_state.lost_up_to) ? x->hard_state.lost_up_to : end;
		x->durable = (uint8_t)argument;
		restart(x, n->config.id);
		break;
	case RESTART: restart(x, n->config.id); break;
	case RESUME: raft_node_resume(n, NOW, argument); break;
	case SUBMIT: (void)!raft_node_submit(n, NOW, RAFT_COMMAND, span_of(NULL, 0)); break;
	case TRANSFER: (void)!raft_node_transfer(n, NOW, argument); break;
	case ADD: (void)!raft_node_change(n, NOW, RAFT_ADD, argument, ""); break;
	case PROMOTE: (void)!raft_node_change(n, NOW, RAFT_PROMOTE, argument, ""); break;
	case REMOVE: (void)!raft_node_change(n, NOW, RAFT_REMOVE, argument, ""); break;
	}
	if (kind == TIMER || kind == STAND || kind == STEP_DOWN || kind == REPEAT)
		raft_node_tick(n, NOW);
	return true;
}

static void clear_from(void *array, size_t used, size_t size) { memset((uint8_t *)array + used, 0, size - used); }

/* Clears what no later event reads before writing it, so that equal states have equal bytes. */
static void normalize(struct machine *x)
{
	struct raft_node *n = &x->raft;
	n->random = model.seed;
	n->by_transfer = n->by_transfer && n->role == ROLE_CANDIDATE;
	n->follow.round = 0;
	n->follow.sent_ms = x->writes > 0 ? n->follow.sent_ms : 0;
	for (uint32_t i = 0; i < NODES; i++)
		n->peers[i].round = 0;
	if (!model.timed) {
		n->no_vote_until_ms = 0;
		n->election_due_ms = n->heartbeat_due_ms = NOW + 1;
	}
	if (!model.timed && n->role == ROLE_LEADER)
		hear_all(n, NOW);
	n->heartbeat_due_ms = n->role == ROLE_FOLLOWER ? 0 : n->heartbeat_due_ms;
	n->election_due_ms = n->role == ROLE_LEADER ? 0 : n->election_due_ms;
	if (n->members_index == 0)
		n->members_before.count = 0;
	clear_from(n->members.at, n->members.count * sizeof *n->members.at, sizeof n->members.at);
	clear_from(n->members_before.at, n->members_before.count * sizeof *n->members.at, sizeof n->members.at);
	clear_from(n->peers, n->members.count * sizeof *n->peers, sizeof n->peers);
	clear_from(x->terms, n->terms.len, sizeof x->terms);
	clear_from(x->log, (n->last.index + 1) * sizeof *x->log, sizeof x->log);
	clear_from(x->disk, (x->durable + 1u) * sizeof *x->disk, sizeof x->disk);
	clear_from(x->queue, x->writes * sizeof *x->queue, sizeof x->queue);
}

static uint32_t machine_number(struct machine *x)
{
	const struct raft_node *n = &x->raft;
	while (!model.slow_disks && x->writes > 0)
		store(x);
	normalize(x);
	uint32_t number = table_number(&model.machines, x, sizeof *x);
	if (number <= model.views.len / sizeof(struct view))
		return number;
	struct view v = { .role = n->role, .last = n->last, .lost_up_to = x->hard_state.lost_up_to, .term = (uint8_t)n->hard_state.term,
			  .commit = (uint8_t)raft_node_commit(n), .durable = x->durable, .writes = x->writes, .has_lease = raft_node_has_lease(n, NOW),
			  .accepts_entries = raft_node_accepts_entries(n), .due = raft_node_next_ms(n) <= NOW };
	struct raft_members members = model.founders; /* from the log, and not from what the node believes */
	for (uint32_t i = 2; i <= n->last.index; i++) {
		bool good = x->log[i].type != RAFT_CHANGE || members_decode(entry_of(x->log[i]).bytes, &members);
		ENSURE(good);
	}
	for (uint32_t i = 0; i < members.count; i++) {
		v.members |= (uint8_t)(1u << (members.at[i].id - 1));
		v.voters |= (uint8_t)((unsigned)members.at[i].votes << (members.at[i].id - 1));
	}
	memcpy(v.log, x->log, sizeof v.log);
	buf_append(&model.views, &v, sizeof v);
	return number;
}

/* ---- the interface ---- */

static struct outcome model_step(uint32_t state, uint32_t event)
{
	const uint64_t key = (uint64_t)event << 32 | state;
	const struct map64_slot *known = map64_find(&model.steps, key);
	struct outcome *out = &model.outcome;
	if (known) {
		const uint32_t *packed = (const void *)(model.outcomes.data + known->value);
		out->state = packed[0];
		for (out->count = 0; out->count < packed[1]; out->count++)
			out->sent[out->count] = packed[2 + out->count];
		return *out;
	}
	out->count = 0;
	table_value(&model.machines, state, &model.now, sizeof model.now);
	out->state = apply(&model.now, (enum event_kind)(event & 31), event >> 5) ? machine_number(&model.now) : 0;
	map64_add(&model.steps, key, model.outcomes.len, NULL);
	buf_append(&model.outcomes, out, (2 + out->count) * sizeof(uint32_t));
	return *out;
}

static uint32_t model_older_message(uint32_t message)
{
	struct raft_message m;
	if (envelope_of(message)->older == 0) {
		table_value(&model.messages, message, &m, sizeof m);
		m.sent_ms = earlier_event(m.sent_ms, 1);
		uint32_t older = message_number(&m);
		envelope_of(message)->older = older;
	}
	return envelope_of(message)->older;
}

static uint32_t model_new_node(uint64_t id)
{
	memset(&model.now, 0, sizeof model.now);
	model.now.durable = 1;
	model.now.disk[1].term = 1;
	restart(&model.now, id);
	return machine_number(&model.now);
}

static void model_end(void)
{
	for (size_t i = 0; i < COUNT_OF(model.lists); i++)
		buf_free(&model.lists[i]);
	table_free(&model.machines);
	table_free(&model.messages);
	buf_free(&model.views);
	buf_free(&model.envelopes);
	buf_free(&model.outcomes);
	map64_free(&model.steps, NULL);
	memset(&model, 0, sizeof model);
}

/* An `election_ms` of 0: without time. */
static void model_begin(uint32_t voters, uint32_t standbys, uint32_t election_ms, bool slow_disks)
{
	model.timed = election_ms > 0;
	model.election_ms = model.timed ? election_ms : 2;
	model.slow_disks = slow_disks;
	model.list_count = 1; /* the empty one */
	for (uint32_t id = 1; id <= voters + standbys; id++)
		model.founders.at[model.founders.count++] = (struct raft_member){ .id = id, .votes = id <= voters };
	for (uint32_t zeros = 0; zeros < 5;) { /* a seed that draws 0 for as many timeouts as one event sets */
		model.now.raft.random = ++model.seed;
		for (zeros = 0; zeros < 5 && raft_random(&model.now.raft, model.election_ms) == 0;)
			zeros++;
	}
}
