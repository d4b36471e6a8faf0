/* tests/simbroker/steps.h: tasks with durable steps. A caller submits runs, sends them messages and
 * cancels some of them. Workers replay their journals as the libraries do. These invariants are
 * checked from what the clients are told:
 *
 *  S1  A step has one outcome, and each run ends with the value of its outcomes. A cancelled run
 * that has begun compensates. S2  Once the outcome of a step is confirmed under a lease, neither
 * that lease nor a later one runs the step. S3  A confirmed message is in each journal that is read
 * afterwards. It is there once, and one step takes it. S4  A run and each of its children exist
 * once, and a child ends once. S5  A suspended run wakes up. No wait for a message or child has a
 * timeout, so a missed wake-up leaves the run open.
 *
 *  S6  A run keeps the version of the code that has begun it, and no older worker reads it. */
#pragma once

#include "link.h"
#include "wire/msg/steps.h"

enum { RUNS_MAX = 32, PLAN_MAX = 14, STEPS_WORKERS = 2 };
#define STEPS_RUN_TYPE   "sim.steps.Run"
#define STEPS_CHILD_TYPE "sim.steps.Child"

/* The payload of a task or message, and the result of a child. A message has the number of the step
 * for which it is sent. */
struct step_id {
	uint32_t run, step;
};

struct planned_step {
	uint8_t kind;     /* enum step_kind. A Wait is for all children before it */
	uint32_t amount;  /* Run: the bytes of its value. Sleep: ms. Receive: which of two topics */
	uint64_t outcome; /* as first confirmed or read; 0 = not known */
	uint64_t stored_lease, ran_lease; /* the earliest lease whose outcome was confirmed, and the
					     latest that ran the step */
	uint64_t child;
};

/* Something that the caller repeats until it is confirmed. */
struct repeated {
	uint64_t due_ns;
	uint32_t sent_on; /* the link's generation; 0 = not under way */
	bool confirmed;
};

struct steps_run {
	uint32_t index, count;
	struct planned_step plan[PLAN_MAX + 1]; /* plan[count] is the compensation */
	bool cancels; /* its last step waits for a message that never comes */
	uint64_t id, seq, restarts;
	struct repeated submit, cancel, messages[PLAN_MAX];
	bool suspended, ended;
	bool has_begun;
	uint32_t code_version; /* as first read */
};

struct steps {
	struct scene *scene;
	struct steps_run runs[RUNS_MAX];
	uint32_t count;
};

struct steps_producer {
	uint64_t id, seq;
};

const char *steps_topic(const struct planned_step *step);
uint32_t steps_confirmed_messages(const struct steps_run *run); /* a bit for each */
static inline uint64_t steps_fold(uint64_t value, uint64_t outcome)
{
	return (value ^ outcome) * 0x9e3779b97f4a7c15u + 1;
}
/* The idempotency key of a run (step PLAN_MAX) or a message. */
struct span steps_key_of(struct step_id id, char room[32]);
/* Submits a run, or with `parent` a child. Each call has a new sequence number, so only the key
 * prevents a second task. Returns that number. */
uint64_t steps_submit(struct link *link, struct steps_producer *producer, struct step_id id,
		      uint64_t parent);
bool steps_is_temporary(uint16_t code);

/* Each of these records what a client was told, and checks it. */
void steps_saw_task(struct steps *s, uint64_t *known, uint64_t task);
void steps_saw_outcome(struct steps *s, struct steps_run *run, uint32_t step, uint64_t outcome);
void steps_saw_result(struct steps *s, struct steps_run *run, const struct result_item *result,
		      struct span value);

void steps_caller_start(struct steps *s);
void steps_worker_start(struct steps *s, uint32_t number);
