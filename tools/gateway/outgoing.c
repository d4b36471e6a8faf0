/* tools/gateway/outgoing.c: see outgoing.h. */
#include "outgoing.h"

#include "guard.h"

static struct sources *all_of(const struct source *s) { return &s->g->guard->sources; }

static bool is_below(const struct source *s, uint64_t limit) { return s->outgoing < limit / 2 && all_of(s)->outgoing < limit; }

bool outgoing_has_room(const struct source *s) { return is_below(s, all_of(s)->bytes_max); }

bool outgoing_is_half_free(const struct source *s) { return is_below(s, all_of(s)->bytes_max / 2); }

static void count(struct outgoing *o, uint64_t bytes)
{
	chain_leave(&o->in_line);
	o->source->outgoing += bytes - o->bytes;
	all_of(o->source)->outgoing += bytes - o->bytes;
	o->bytes = bytes;
}

static void serve_line(struct sources *all)
{
	for (struct chain_node *n = all->outgoing_line.first, *next; n && all->outgoing < all->bytes_max; n = next) {
		struct outgoing *o = CONTAINER_OF(n, struct outgoing, in_line);
		next = n->next;
		if (!outgoing_has_room(o->source))
			continue;

		count(o, o->wanted);
		o->granted(o);
	}
}

static void hold_source(struct outgoing *o, struct source *s)
{
	s->holds += o->source == NULL;
	o->source = s;
}

void outgoing_set(struct outgoing *o, struct source *s, uint64_t bytes)
{
	if (!o->source && bytes == 0)
		return;

	const bool frees = bytes < o->bytes;
	hold_source(o, s);
	count(o, bytes);
	if (frees)
		serve_line(all_of(s));

	if (bytes == 0) {
		o->source = NULL;
		source_release(s, 0);
	}
}

void outgoing_await(struct outgoing *o, struct source *s, uint64_t bytes)
{
	hold_source(o, s);
	o->wanted = bytes;
	chain_append(&all_of(s)->outgoing_line, &o->in_line);
}
