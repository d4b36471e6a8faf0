/* storage/log/member_start.c: what a start does for a member, and how a store becomes one or goes on alone.
 *
 * 1. Only what an intact head calls committed is applied. The rest waits in the cache for a leader.
 * 2. Only entries that a leader has replaced are cut, and `vote` says so first. Damage is repaired (damage.h).
 * 3. Members change without their consent only by a checkpoint, and the store is alone meanwhile. It gets a new incarnation behind that. */
#include <errno.h>

#include "incarnation.h"
#include "install.h"
#include "recover.h"
#include "rewind.h"
#include "wire/base/pin.h"

static enum err failed(struct recovery *r, const char *what, int res)
{
	if (res == 0)
		return ERR_OK;
	(void)snprintf(r->text, 256, "cannot %s: %s", what, strerror(-res));
	return err_of_res(res);
}

enum err recovery_belongs(struct recovery *r)
{
	struct log *log = r->log;
	if (!log->identity.member)
		return ERR_OK;
	int64_t mark = r->io->v->size_of(r->io, BACKUP_MARK);
	if (mark < 0 && mark != -ENOENT)
		return failed(r, "look for the file \"" BACKUP_MARK "\"", (int)mark);
	if (mark >= 0) { /* it has forgotten what the member has promised since */
		(void)snprintf(r->text, 256, "this is a backup of a cluster member: move it aside if the cluster is running, otherwise see "
			       "hillockd recover");
		log->identity.member = 0;
		return log->config.group ? ERR_FOREIGN : log_make_alone(r->io, r->text);
	}
	log->config.accept_loss = false; /* the others have it */
	r->window.tolerant = true;
	if (!log->config.group)
		(void)snprintf(r->text, 256,
			       "this store is a member of a cluster: set cluster; if the other nodes are permanently lost, see hillockd recover");
	else if (strcmp(log->identity.name, log->config.node_name) != 0)
		(void)snprintf(r->text, 256, "this is the directory of member %.64s, not of %.64s: a new member must start with an empty directory",
			       log->identity.name, log->config.node_name);
	else
		return ERR_OK;
	return ERR_FOREIGN;
}

enum err recovery_join(struct recovery *r)
{
	if (member_new(r->log, &r->vote))
		return ERR_OK;
	(void)snprintf(r->text, 256, "the file \"checkpoint\" is missing or damaged");
	return ERR_DAMAGED;
}

enum err recovery_recall(struct recovery *r, const struct batch_head *head, const uint8_t *batch)
{
	struct log *log = r->log;
	if (!member_recall(log, head, batch)) {
		(void)snprintf(r->text, 256, "entry %llu was not written by a cluster member", (unsigned long long)head->index);
		return ERR_DAMAGED;
	}
	while (log->applied_index < raft_node_commit(log->raft)) {
		const struct cached *next = cache_at(log, log->apply_next++);
		enum err e = next->head.segment == log->applied_segment ? ERR_OK : recovery_seal(r, recovery_find(r, log->applied_segment));
		if (e != ERR_OK)
			return e;
		log_apply_batch(log, &next->head, span_of(next->data + BATCH_HEADER, next->head.body_len), false);
	}
	return ERR_OK;
}

enum err recovery_cut_done(struct recovery *r)
{
	if (r->vote.cut == 0)
		return ERR_OK;
	r->vote.cut = 0;
	return failed(r, "write the file \"vote\"", vote_keep(r->log, &r->vote));
}

/* A checkpoint with these members, at an entry that is in no segment. `rewound`: ids skip ahead in it (rewind.h). */
static enum err regroup(struct recovery *r, const struct raft_members *members, bool rewound)
{
	struct log *log = r->log;
	struct segments *s = &log->segments;
	log->identity.format = MAX_OF(log->identity.format, (uint32_t)LOG_FORMAT);
	enum err e = identity_write(r->io, &log->identity, r->text);
	if (e == ERR_OK && s->end > 0) {
		e = failed(r, "start a segment", segments_rotate(s));
		e = e != ERR_OK ? e : failed(r, "seal a segment", segments_seal(s, s->active - 1));
		e = e != ERR_OK ? e : recovery_seal(r, recovery_find(r, s->active - 1));
	}
	if (e != ERR_OK)
		return e;
	log->members.len = 0;
	members_encode(members, &log->members);
	log->applied_hash = log->hash = log->members_index = log->applied_index = ++log->index;
	uint64_t term = MAX_OF(log->term, r->vote.term);
	log->applied_term = log->term = rewound ? rewind_state(log, term) : term;
	r->vote = (struct vote){ .term = log->term };
	e = failed(r, "write a checkpoint", checkpoint_write(log));
	if (e != ERR_OK)
		return e;
	discard_begin(log);
	return failed(r, "write the file \"vote\"", vote_keep(log, &r->vote));
}

enum err recovery_regroup(struct recovery *r)
{
	struct log *log = r->log;
	struct raft_members was = { 0 };
	bool had_members = members_decode(buf_span(&log->members), &was) && (was.count > 1 || was.at[0].id != LOG_NODE_ID);
	int64_t mark = r->io->v->size_of(r->io, BACKUP_MARK);
	if (mark < 0 && mark != -ENOENT)
		return failed(r, "look for the file \"" BACKUP_MARK "\"", (int)mark);
	bool rewound = mark >= 0 || (had_members && log->identity.incarnation != 0); /* `recover` of 0.2.0 leaves no mark */
	if (!log->config.group && !had_members && !rewound)
		return ERR_OK;
	const struct raft_members alone = { 1, { { .id = LOG_NODE_ID, .votes = true } } };
	enum err e = regroup(r, log->config.group ? &log->config.group->founders : &alone, rewound);
	if (e != ERR_OK)
		return e;
	int res = r->io->v->unlink(r->io, BACKUP_MARK);
	if (res != -ENOENT && (res < 0 || (res = r->io->v->sync_dir(r->io)) < 0))
		return failed(r, "remove the file \"" BACKUP_MARK "\"", res);
	if (!log->config.group)
		return ERR_OK;
	log->identity.member = LOG_FOUNDER;
	uint64_t random;
	r->io->v->random(r->io, &random, sizeof random);
	log->identity.incarnation = incarnation_next(log->identity.incarnation, random);
	(void)snprintf(log->identity.name, sizeof log->identity.name, "%s", log->config.node_name);
	e = identity_write(r->io, &log->identity, r->text);
	if (e != ERR_OK)
		return e;
	log_note(log, "this store is now the first member of a cluster");
	return recovery_join(r);
}

enum err recovery_follow(struct recovery *r)
{
	struct log *log = r->log;
	log->stats.recovered_entries = log->index - r->start_index;
	if (r->vote.term < log->term) /* of a snapshot */
		r->vote = (struct vote){ .term = log->term, .doubt = r->vote.doubt };
	log->member->vote = r->vote;
	raft_node_start(log->raft, log_now_ms(log), &(struct raft_hard_state){ r->vote.term, r->vote.voted_for, r->vote.doubt });
	return failed(r, log->failed_what, log->failed);
}

enum err log_origin(struct io *io, struct log_origin *out, char text[256])
{
	struct identity identity;
	char why[256];
	enum err e = identity_read(io, LOG_FORMAT_NEWEST, &identity, why);
	*out = e == ERR_OK ? (struct log_origin){ identity.store, identity.incarnation, identity.member } : (struct log_origin){ 0 };
	if (e != ERR_IO)
		return ERR_OK;
	(void)snprintf(text, 256, "%s", why);
	return e;
}

enum err log_make_alone(struct io *io, char text[256])
{
	struct identity identity;
	enum err e = install_finish(io, text);
	e = e != ERR_OK ? e : identity_read(io, LOG_FORMAT_NEWEST, &identity, text);
	e = e != ERR_OK ? e : rewind_mark(io, text);
	if (e != ERR_OK || identity.member == 0)
		return e;
	identity.member = 0;
	return identity_write(io, &identity, text);
}
