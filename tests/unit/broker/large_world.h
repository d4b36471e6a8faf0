/* tests/unit/broker/large_world.h: a shard whose cache holds only a few large tasks, and what it reads from its disk. */
#pragma once

#include "history_world.h"

enum { MIB_BYTES = 1 << 20 };

static inline struct realm *large_realm(void)
{
	struct realm *r = calloc(1, sizeof *r);
	assert_non_null(r);

	world_init(&r->w);
	r->w.config.cache_bytes = 8 << 20;
	r->w.config.history_max = 64 << 20;
	r->w.config.history_ms = HOUR_MS;
	r->w.config.tasks.recent_max = 4;
	r->w.config.tasks.defaults.retention_ms = 0;
	world_open(&r->w);
	client_open(&r->c, &r->w, ++r->sessions);
	return r;
}

static inline void send_task(struct client *c, const char *type, uint64_t producer, uint64_t seq, uint32_t size)
{
	client_submit(c, (struct submit_args){ .type = type, .producer = producer, .first_seq = seq, .count = 1, .size = size,
					       .confirm = CONFIRM_DURABLE });
}

static inline uint64_t confirmed_task(struct client *c)
{
	const struct confirm_run *run = client_expect(c, FRAME_CONFIRMS)->confirms.runs;
	assert_int_equal(run->code, ERR_OK);
	return run->first_task;
}

static inline void store_tasks(struct realm *r, const char *type, uint32_t count, uint32_t size)
{
	for (uint32_t i = 0; i < count; i++) {
		send_task(&r->c, type, 9, ++r->seq, size);
		(void)confirmed_task(&r->c);
	}
}

static inline struct log_stats log_stats_of(const struct realm *r)
{
	struct log_stats out;
	log_get_stats(r->w.shard->log, &out);
	return out;
}

static struct { struct io_vtable counting; const struct io_vtable *real; uint64_t bytes, reads; } disk;

static inline void submit_counted(struct io *io, struct io_op *op)
{
	disk.bytes += op->kind == IO_READ ? op->len : 0;
	disk.reads += op->kind == IO_READ;
	disk.real->submit(io, op);
}

/* From now on, `disk` counts the reads of the log and of the history. */
static inline void count_reads(struct realm *r)
{
	if (r->w.io->v != &disk.counting)
		disk.real = r->w.io->v;
	disk.counting = *disk.real;
	disk.counting.submit = submit_counted;
	disk.bytes = disk.reads = 0;
	r->w.io->v = &disk.counting;
}

/* A restart leaves nothing in the cache. */
static inline void start_cold(struct realm *r)
{
	checkpoint(r);
	world_stop_and_start(&r->w, false);
	connect_again(r);
	count_reads(r);
	world_run(&r->w, SIM_S);
}

/* A worker of its own takes so many tasks of the type, one at a time, and ends each with this verb and a text of `bytes` bytes. */
static inline void work_off(struct realm *r, const char *type, uint32_t count, enum report_verb verb, size_t bytes)
{
	struct client worker;
	char *text = calloc(bytes + 1, 1);
	assert_non_null(text);
	memset(text, 'r', bytes);

	client_open(&worker, &r->w, ++r->sessions);
	client_serve(&worker, type, 1);
	for (uint32_t i = 0; i < count; i++) {
		if (i > 0)
			client_credit(&worker, 1);
		const struct msg_deliver *d = &client_expect(&worker, FRAME_DELIVER)->deliver;
		client_report(&worker, (struct task_ref){ d->items[0].task, d->items[0].attempt, d->epoch }, verb, text);
		assert_int_equal(client_expect(&worker, FRAME_REPORTED)->reported.items[0].code, ERR_OK);
	}
	client_free(&worker);
	free(text);
}

static inline uint64_t address_of(struct realm *r, uint64_t task)
{
	struct task_view view;
	assert_true(tasks_show(r->w.shard->tasks, task, &view));
	return view.addr;
}

static inline struct task_info shown_task(struct realm *r, uint64_t task)
{
	struct task_info info;
	const struct msg_reply *reply = ask_about(r, VERB_TASK_SHOW, task);
	assert_int_equal(reply->code, ERR_OK);
	msg_reply_task(reply, 0, &info);
	return info;
}
