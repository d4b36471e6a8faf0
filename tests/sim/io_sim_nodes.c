/* tests/sim/io_sim_nodes.c: several nodes in one world: a stack for each, and the links between them.
 *
 * A link is two peers, one at each node, that pass on what they get. */
#include "io_sim_impl.h"

#include <setjmp.h>
#include <ucontext.h>

/* ---- stacks ---- */

enum { STACK_BYTES = 4 << 20 };

/* AddressSanitizer's, where it is there. */
void fiber_leaving(void **kept, const void *bottom, size_t size) __asm__("__sanitizer_start_switch_fiber") __attribute__((weak));
void fiber_arrived(void *kept, const void **bottom, size_t *size) __asm__("__sanitizer_finish_switch_fiber") __attribute__((weak));

/* The fortified one refuses to change stacks. */
_Noreturn void fiber_jump(jmp_buf to, int value) __asm__("_longjmp");

struct place { ucontext_t context; jmp_buf left; bool was_left; const void *bottom; size_t size; };
struct sim_fiber {
	struct place own, driver;
	void (*main)(void *ctx);
	void *ctx;
	uint8_t stack[STACK_BYTES];
};

/* Not swapcontext: its system calls would take a third of all time. */
static void go(struct place *from, struct place *to)
{
	void *kept = NULL;
	from->was_left = true;
	if (_setjmp(from->left) == 0) {
		if (fiber_leaving)
			fiber_leaving(&kept, to->bottom, to->size);
		if (to->was_left)
			fiber_jump(to->left, 1);
		ENSURE(setcontext(&to->context) == 0);
	}
	if (fiber_arrived)
		fiber_arrived(kept, NULL, NULL);
}

static void fiber_main(unsigned high, unsigned low)
{
	struct sim_fiber *f = (void *)((uintptr_t)high << 32 | low);
	if (fiber_arrived)
		fiber_arrived(NULL, &f->driver.bottom, &f->driver.size);
	f->main(f->ctx);
	go(&f->own, &f->driver);
}

void sim_spawn(struct sim *w, int node, void (*main)(void *ctx), void *ctx)
{
	struct sim_node *n = &w->nodes[node];
	free(n->fiber);
	n->fiber = malloc(sizeof *n->fiber);
	ENSURE(n->fiber != NULL && getcontext(&n->fiber->own.context) == 0);
	struct sim_fiber *f = n->fiber;
	f->main = main;
	f->ctx = ctx;
	f->own.was_left = false;
	f->own.bottom = f->own.context.uc_stack.ss_sp = f->stack;
	f->own.size = f->own.context.uc_stack.ss_size = STACK_BYTES;
	f->own.context.uc_link = NULL;
	makecontext(&f->own.context, (void (*)(void))fiber_main, 2, (unsigned)((uintptr_t)f >> 32), (unsigned)(uintptr_t)f);
	n->frozen_ns = 0;
	w->stepped = true;
}

void sim_fiber_wait(struct sim_proc *p)
{
	struct sim_fiber *f = p->w->nodes[p->node].fiber;
	go(&f->own, &f->driver);
}

int sim_run_one(struct sim *w)
{
	for (int node = 0; node < SIM_NODES_MAX; node++) {
		struct sim_node *n = &w->nodes[node];
		if (n->fiber && w->now >= n->frozen_ns && sim_node_due(w, node)) {
			go(&n->fiber->driver, &n->fiber->own);
			return node;
		}
	}
	ENSURE(sim_step(w));
	return -1;
}

void sim_freeze(struct sim *w, int node, uint64_t ns)
{
	w->nodes[node].frozen_ns = w->now + ns;
	sim_after(w, ns, NULL, NULL);
}

bool sim_freeze_here(struct sim *w, int node, uint64_t ns)
{
	struct sim_proc *p = w->nodes[node].proc;
	if (p->reaping || p->dead)
		return false;
	sim_freeze(w, node, ns);
	p->deadline_ns = w->now;
	sim_fiber_wait(p);
	return true;
}

void sim_suspend(struct sim *w, int node, uint64_t ns)
{
	struct sim_proc *p = w->nodes[node].proc;
	sim_freeze(w, node, ns);
	if (p && p->deadline_ns > w->now && p->deadline_ns < UINT64_MAX - ns)
		p->deadline_ns += ns;
}

void sim_watch_sends(struct sim *w, int node, void (*fn)(void *ctx, void *conn), void *ctx)
{
	w->nodes[node].send_watch.fn = fn;
	w->nodes[node].send_watch.ctx = ctx;
}

void sim_wall_skew(struct sim *w, int node, int64_t ms) { w->nodes[node].skew_ms = ms; }

/* Operations of the dead process may still name the old one: it stays. */
void sim_wipe(struct sim *w, int node)
{
	ENSURE(!w->nodes[node].proc || sim_dead(w, node));
	w->nodes[node].disk = sim_disk_new();
}

/* ---- links ---- */

struct sim_bridge {
	struct io_post failure;
	struct sim_bridge *next;
	struct sim *w;
	struct sim_proc *dialler; /* NULL once it has its answer */
	void *ctx;
	int from, to, res;
	struct sim_peer *near, *far;
};

static void tell_failure(struct io_post *post)
{
	const struct sim_bridge *b = CONTAINER_OF(post, struct sim_bridge, failure);
	struct io *io = &b->w->nodes[b->from].proc->io;
	io->links->closed(io->links_owner, b->ctx, b->res);
}

static void fail(struct sim_bridge *b, int res)
{
	if (!b->dialler)
		return;
	b->res = res;
	if (!b->dialler->dead)
		b->dialler->io.v->post(&b->dialler->io, &b->failure);
	b->dialler = NULL;
	if (b->far)
		sim_peer_close(b->far, true);
}

static void time_out(void *ctx) { fail(ctx, -ETIMEDOUT); }

static void hold(const struct sim_bridge *b)
{
	if (!b->near)
		return;
	sim_peer_stall(b->far, SIM_TO_NODE, b->w->nodes[b->from].severed[b->to]);
	sim_peer_stall(b->near, SIM_TO_NODE, b->w->nodes[b->to].severed[b->from]);
}

static void on_received(void *ctx, struct sim_peer *peer, struct span bytes)
{
	const struct sim_bridge *b = ctx;
	sim_peer_send(peer == b->near ? b->far : b->near, bytes);
}

static void on_closed(void *ctx, struct sim_peer *peer, int res)
{
	struct sim_bridge *b = ctx;
	if (b->near)
		sim_peer_close(peer == b->near ? b->far : b->near, res != 0);
	else
		fail(b, res);
}

static void on_connected(void *ctx, struct sim_peer *peer)
{
	struct sim_bridge *b = ctx;
	if (b->dialler->dead) {
		sim_peer_close(peer, true);
		return;
	}
	b->near = sim_link_peer(b->w, b->from, b->ctx, &(struct sim_peer_events){ NULL, on_received, on_closed }, b);
	b->dialler = NULL;
	hold(b);
}

void sim_nodes_dial(struct io *io, const char *url, void *ctx)
{
	struct sim_proc *p = sim_proc_of(io);
	struct sim *w = p->w;
	struct sim_bridge *b = malloc(sizeof *b);
	ENSURE(b != NULL);
	*b = (struct sim_bridge){ { .fn = tell_failure }, w->bridges, w, p, ctx, .from = p->node, .to = url[strlen(url) - 1] - '0' };
	w->bridges = b;
	if (w->nodes[b->from].rejected[b->to])
		fail(b, -ECONNREFUSED);
	else if (!w->nodes[b->from].severed[b->to] && !w->nodes[b->to].severed[b->from])
		b->far = sim_link_peer(w, b->to, NULL, &(struct sim_peer_events){ on_connected, on_received, on_closed }, b);
	sim_after(w, SIM_S, time_out, b);
}

void sim_sever(struct sim *w, int from, int to, bool on)
{
	w->nodes[from].rejected[to] = w->nodes[from].rejected[to] && on;
	if (w->nodes[from].severed[to] == on)
		return;
	w->nodes[from].severed[to] = on;
	for (const struct sim_bridge *b = w->bridges; b; b = b->next)
		if (b->from + b->to == from + to)
			hold(b);
}

void sim_reject(struct sim *w, int node, int other)
{
	sim_sever(w, node, other, true);
	sim_sever(w, other, node, true);
	w->nodes[node].rejected[other] = true;
	for (const struct sim_bridge *b = w->bridges; b; b = b->next) {
		struct sim_peer *end = b->from == node && b->to == other ? b->near : b->from == other && b->to == node ? b->far : NULL;
		if (end && b->near && !sim_peer_closed(end))
			sim_peer_cut(end);
	}
}

void sim_reset_links(struct sim *w, int from, int to)
{
	for (const struct sim_bridge *b = w->bridges; b; b = b->next)
		if (b->from == from && b->to == to && b->near && !sim_peer_closed(b->far))
			sim_peer_cut(b->far);
}

void sim_nodes_free(struct sim *w)
{
	for (struct sim_bridge *b = w->bridges, *next; b; b = next) {
		next = b->next;
		free(b);
	}
	for (int node = 0; node < SIM_NODES_MAX; node++)
		free(w->nodes[node].fiber);
}
