/* tests/unit/broker/task_types_world.h: a broker with an administrator, the principal ann, and the queue "mixed". */
#pragma once

#include "tests/unit/access_world.h"

#include "broker/lookup/task_lookup.h"

enum { TASK_VERBS = 1 << ACCESS_SEE | 1 << ACCESS_SERVE | 1 << ACCESS_CONTROL };

struct realm {
	struct world w;
	char ops_token[TOKEN_TEXT], ann_token[TOKEN_TEXT];
	struct client ops, ann;
	uint64_t seq;
	uint8_t sessions;
};

static inline void enter(struct client *c, struct realm *r, const char *token)
{
	hello_with(c, &r->w, ++r->sessions, token, "");
	(void)client_expect(c, FRAME_WELCOME);
}

/* Her connection has been idle for longer than the broker waits for a heartbeat. */
static inline void reconnect_ann(struct realm *r)
{
	client_free(&r->ann);
	enter(&r->ann, r, r->ann_token);
}

static inline int setup(void **state)
{
	struct realm *r = calloc(1, sizeof *r);
	struct client first;
	assert_non_null(r);
	world_init(&r->w);
	r->w.config.segment_bytes = 1 << 20;
	r->w.config.batch_bytes = 256 << 10;
	r->w.config.tasks.defaults.retention_ms = 3600000;
	world_open(&r->w);
	client_open(&first, &r->w, ++r->sessions);
	make(&first, "ops", "*", true, r->ops_token);
	client_expect_closed(&first);
	client_free(&first);
	enter(&r->ops, r, r->ops_token);
	make(&r->ops, "ann", "default", false, r->ann_token);
	enter(&r->ann, r, r->ann_token);
	*state = r;
	return 0;
}

static inline int teardown(void **state)
{
	struct realm *r = *state;
	client_free(&r->ops);
	client_free(&r->ann);
	world_close(&r->w);
	free(r);
	return 0;
}

static inline uint64_t ask(struct client *c, struct msg_request request)
{
	const struct msg_reply *reply = client_ask(c, request);
	if (reply->code != ERR_OK)
		fail_msg("verb %u: %.*s", request.verb, (int)reply->text.len, (const char *)reply->text.data);
	return reply->count;
}

static inline uint64_t ask_queue(struct client *c, enum verb verb)
{
	return ask(c, (struct msg_request){ .verb = (uint16_t)verb, .name = span_str("mixed"), .limit = 1000 });
}

static inline enum err ask_task(struct client *c, enum verb verb, uint64_t task)
{
	return (enum err)client_ask(c, (struct msg_request){ .verb = (uint16_t)verb, .tasks = { &task, 1 } })->code;
}

static inline void restart(struct realm *r)
{
	(void)ask(&r->ops, (struct msg_request){ .verb = VERB_CHECKPOINT });
	while (log_busy(r->w.shard->log))
		world_run(&r->w, 10 * SIM_MS);
	client_free(&r->ops);
	client_free(&r->ann);
	sim_crash(r->w.sim, 0, SIM_CRASH_DROP_ALL);
	sim_bury(r->w.sim, 0);
	shard_close(r->w.shard);
	r->w.io->v->free(r->w.io);
	r->w.io = sim_restart(r->w.sim, 0);
	world_open(&r->w);
	enter(&r->ops, r, r->ops_token);
	enter(&r->ann, r, r->ann_token);
}

static inline void rule(struct realm *r, enum verb verb, bool deny, uint32_t verbs, const char *target)
{
	const struct access_info info = { .verbs = verbs, .target = span_str(target), .vnet = span_str("*"), .deny = deny };
	assert_int_equal(access_ask(&r->ops, verb, "ann", info)->code, ERR_OK);
}

static inline void deny(struct realm *r, const char *target)
{
	rule(r, VERB_RULE_ADD, true, TASK_VERBS, target);
}

static inline void send_tasks(struct realm *r, struct client *c, struct task_head head, uint32_t count, uint32_t size)
{
	struct buf bytes = { NULL, 0, 0 };
	uint32_t *sizes = calloc(count, sizeof *sizes);
	uint8_t *payload = calloc(count, size);
	for (uint32_t i = 0; i < count; i++)
		sizes[i] = size;
	task_head_encode(&bytes, &head);
	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){ .producer = 9, .first_seq = r->seq + 1, .resolved_below = r->seq + 1, .head = buf_span(&bytes),
					.sizes = { sizes, count } };
	r->seq += count;
	client_send(c, &m, 0, span_of(payload, (size_t)count * size));
	free(sizes);
	free(payload);
	buf_free(&bytes);
}

static inline struct confirm_run submit_as(struct realm *r, struct client *c, struct task_head head, uint32_t count, uint32_t size)
{
	send_tasks(r, c, head, count, size);
	return client_expect(c, FRAME_CONFIRMS)->confirms.runs[0];
}

static inline struct task_head mixed(const char *type)
{
	return (struct task_head){ .type = span_str(type), .queue = span_str("mixed"), .priority = 4 };
}

static inline uint64_t submit_head(struct realm *r, struct task_head head, uint32_t count)
{
	const struct confirm_run run = submit_as(r, &r->ops, head, count, 8);
	assert_int_equal(run.code, ERR_OK);
	return run.first_task;
}

static inline uint64_t submit(struct realm *r, const char *type)
{
	return submit_head(r, mixed(type), 1);
}

static inline void start_worker(struct client *c, struct realm *r, const char *token, uint32_t credit)
{
	enter(c, r, token);
	client_serve(c, "mixed", credit);
}

static inline struct task_ref expect_task(struct client *c, uint64_t task)
{
	const struct msg_deliver *m = &client_expect(c, FRAME_DELIVER)->deliver;
	assert_int_equal(m->count, 1);
	assert_int_equal(m->items[0].task, task);
	return (struct task_ref){ task, m->items[0].attempt, m->epoch };
}

/* No frame comes, and the broker sleeps. */
static inline void expect_rest(struct client *c)
{
	world_run(c->w, 20 * SIM_MS);
	uint64_t turns = c->w->shard->counters.turns_total;
	world_run(c->w, 200 * SIM_MS);
	assert_true(c->w->shard->counters.turns_total - turns < 20);
	while (client_poll(c))
		assert_int_equal(c->msg.kind, FRAME_PING);
}

static inline void report(struct client *c, struct task_ref ref, enum report_verb verb)
{
	client_report(c, ref, verb, verb == REPORT_RELEASE ? "" : "words");
	(void)client_expect(c, FRAME_REPORTED);
}

/* An unrestricted worker of the queue ends these tasks, which are the next ones. */
static inline void finish(struct realm *r, const char *queue, uint64_t first, uint32_t count, enum report_verb verb)
{
	struct client worker;
	enter(&worker, r, r->ops_token);
	client_serve(&worker, queue, 0);
	for (uint32_t i = 0; i < count; i++) {
		client_credit(&worker, 1);
		report(&worker, expect_task(&worker, first + i), verb);
	}
	client_free(&worker);
	world_run(&r->w, SIM_MS);
}

static inline enum task_state state_of(struct realm *r, uint64_t task)
{
	struct task_view view;
	return tasks_show(r->w.shard->tasks, task, &view) ? view.state : TASK_UNKNOWN;
}

static inline enum err await(struct client *c, uint64_t task)
{
	struct msg m = { .kind = FRAME_AWAIT };
	m.tasks = (struct msg_tasks){ .tasks = { &task, 1 } };
	client_send(c, &m, 0, span_of(NULL, 0));
	return (enum err)client_expect(c, FRAME_RESULTS)->results.items[0].code;
}
