/* broker/session/door/spare.c: see spare.h. */
#include "spare.h"

#include "broker/session/feature.h"

enum { SEARCH_MAX = 256 }; /* a fleet that is refused keeps asking */

void spare_offer(struct session *session)
{
	chain_append(&session->tenant->spares[session->leases_only ? SPARE_LEASES : SPARE_POLLS], &errands_of(session)->spare);
}

static bool is_busy(const struct session *session)
{
	const struct errands *errands = session->errands;
	const bool has_leases = session->holder && tasks_holder_leases(session->holder) > 0;
	const bool awaits_records = session->conn && session->conn->refs > 0;
	if (has_leases || awaits_records || errands->upload_count > 0 || errands->read_count > 0)
		return true;

	for (const struct feature *const *f = session->shard->features; *f; f++)
		if ((*f)->is_busy && (*f)->is_busy(session))
			return true;
	return false;
}

struct session *spare_find(struct shard *s, const struct tenant *tenant, enum spare_kind kind)
{
	struct chain_node *n = tenant->spares[kind].first, *const last = tenant->spares[kind].last;
	for (uint32_t looked = 0; n && looked < SEARCH_MAX; looked++) {
		struct session *session = CONTAINER_OF(n, struct errands, spare)->session;
		shard_looks(s, 4);
		if (!session->identity && !is_busy(session)) /* the new session may be about to displace one with an identity */
			return session;

		n = n == last ? NULL : n->next;
		spare_offer(session); /* to the end, so that the next search sees others */
	}
	return NULL;
}

void spare_end(struct session *session)
{
	struct shard *s = session->shard;
	struct conn *c = session->conn;
	if (c && !c->closing) {
		confirm_encode(c);
		s->answer.kind = FRAME_GOODBYE;
		s->answer.goodbye = (struct msg_goodbye){ .code = ERR_RESOURCE_EXHAUSTED, .text = span_str("another session needed its place") };
		msg_encode(conn_out(c), &s->answer, 0, NULL, 0);
	}

	session_end(s, session);
	if (c)
		conn_close(c);
}

bool spare_refuses(uint16_t frame_kind)
{
	switch (frame_kind) {
	case FRAME_SUBMIT: case FRAME_AWAIT: case FRAME_SERVE: case FRAME_WATCH:
	case FRAME_SUBSCRIBE: case FRAME_PUBLISH: case FRAME_CALL: case FRAME_BIND:
		return true;
	default:
		return false;
	}
}
