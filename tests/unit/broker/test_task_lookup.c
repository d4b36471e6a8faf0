/* tests/unit/broker/test_task_lookup.c: who may reach a task by its id. The answer is the same wherever the task is.
 *
 * Ann is a member of the namespace "default". The task has the type mail.Send, and is in the queue "mixed". */
#include "task_types_world.h"

#include "broker/ownership/cells.h"

enum asking {
	MEMBER,   /* ann, without naming a namespace */
	CONFINED, /* ann, who has named "default" */
	GUEST,    /* ann, who has named "lab" */
};
enum home { OWN, OTHER, UNSERVED }; /* the task is in "default", in "lab", or in "lab" while that belongs to another cell */
enum place { OPEN, KEPT, HISTORY, PLACES };
enum { RECENT_MAX = 64 };
enum { SEE = 1 << ACCESS_SEE, CONTROL = 1 << ACCESS_CONTROL, SUBMIT = 1 << ACCESS_SUBMIT, USE = 1 << ACCESS_USE };
enum { ALL = SEE | CONTROL | SUBMIT };

struct rule_row {
	bool deny;
	uint32_t verbs;
	const char *target, *vnet;
};

struct row {
	const char *name;
	enum asking asker;
	enum home home;
	enum err see, control, submit;
	struct rule_row rules[3];
	bool is_anns; /* she has submitted it, through a binding of mail.* to the queue */
	bool is_unbound; /* and that binding is gone */
};

#define ALLOW(verbs, target, vnet) { false, verbs, target, vnet }
#define DENY(verbs, target, vnet) { true, verbs, target, vnet }
#define YES ERR_OK
#define HIDDEN ERR_NOT_FOUND
#define DENIED ERR_PERMISSION
#define LATER ERR_UNAVAILABLE

static const struct row rows[] = {
	{ "a member", MEMBER, OWN, YES, YES, YES, .rules = { { 0 } } },
	{ "a confined member", CONFINED, OWN, YES, YES, YES, .rules = { { 0 } } },
	{ "the queue is denied", MEMBER, OWN, HIDDEN, HIDDEN, HIDDEN, .rules = { DENY(ALL, "mixed", "*") } },
	{ "the type is denied", MEMBER, OWN, HIDDEN, HIDDEN, HIDDEN, .rules = { DENY(ALL, "mail.*", "*") } },
	{ "another type is denied", MEMBER, OWN, YES, YES, YES, .rules = { DENY(ALL, "hr.*", "*") } },
	{ "the queue is allowed by name", MEMBER, OWN, YES, YES, YES, .rules = { DENY(ALL, "mail.*", "*"), ALLOW(ALL, "mixed", "*") } },
	{ "only see on the queue", MEMBER, OWN, YES, DENIED, DENIED, .rules = { DENY(CONTROL | SUBMIT, "mixed", "*") } },
	{ "only see on the type", MEMBER, OWN, YES, DENIED, DENIED, .rules = { DENY(CONTROL | SUBMIT, "mail.*", "*") } },
	{ "control without see", MEMBER, OWN, HIDDEN, YES, HIDDEN, .rules = { DENY(SEE | SUBMIT, "mixed", "*") } },
	{ "submit through a binding", MEMBER, OWN, DENIED, HIDDEN, YES, .is_anns = true,
	  .rules = { DENY(ALL, "*", "*"), ALLOW(SUBMIT, "mail.*", "*") } },

	{ "another namespace", MEMBER, OTHER, HIDDEN, HIDDEN, HIDDEN, .rules = { { 0 } } },
	{ "a rule for its type in her own namespace", MEMBER, OTHER, HIDDEN, HIDDEN, HIDDEN,
	  .rules = { DENY(ALL, "*", "*"), ALLOW(SUBMIT, "mail.*", "default") } },
	{ "a rule opens the other namespace", MEMBER, OTHER, YES, YES, YES, .rules = { ALLOW(ALL, "*", "lab") } },
	{ "but only to see", MEMBER, OTHER, YES, DENIED, DENIED, .rules = { ALLOW(SEE, "*", "lab") } },
	{ "but not its type", MEMBER, OTHER, HIDDEN, HIDDEN, HIDDEN, .rules = { ALLOW(ALL, "*", "lab"), DENY(ALL, "mail.*", "lab") } },
	{ "but she is confined", CONFINED, OTHER, YES, DENIED, DENIED, .rules = { ALLOW(ALL, "*", "lab") } },
	{ "a confined submitter's own task", CONFINED, OTHER, DENIED, HIDDEN, DENIED, .is_anns = true,
	  .rules = { ALLOW(SUBMIT, "*", "lab") } },

	{ "an unserved namespace", MEMBER, UNSERVED, HIDDEN, HIDDEN, HIDDEN, .rules = { { 0 } } },
	{ "an unserved namespace that is open to her", MEMBER, UNSERVED, LATER, LATER, LATER, .rules = { ALLOW(ALL, "*", "lab") } },
	{ "an unserved namespace that she may see", CONFINED, UNSERVED, LATER, LATER, LATER, .rules = { ALLOW(SEE, "*", "lab") } },
	{ "an unserved namespace that she may not see", MEMBER, UNSERVED, HIDDEN, HIDDEN, HIDDEN, .rules = { ALLOW(CONTROL, "*", "lab") } },

	{ "a guest and another's task", GUEST, OTHER, HIDDEN, HIDDEN, HIDDEN, .rules = { ALLOW(USE, "*", "lab") } },
	{ "a guest and a task at home", GUEST, OWN, HIDDEN, HIDDEN, HIDDEN, .rules = { ALLOW(USE, "*", "lab") } },
	{ "a guest's own task", GUEST, OTHER, YES, YES, YES, .is_anns = true, .rules = { ALLOW(USE, "mail.Send", "lab") } },
	{ "a guest's own task without its binding", GUEST, OTHER, YES, YES, YES, .is_anns = true, .is_unbound = true,
	  .rules = { ALLOW(USE, "mail.Send", "lab") } },
	{ "a guest's own task, and a rule for its neighbours", GUEST, OTHER, YES, YES, YES, .is_anns = true,
	  .rules = { ALLOW(USE, "mail.Print", "lab") } },
	{ "a guest's own task, and a rule for another queue", GUEST, OTHER, HIDDEN, HIDDEN, HIDDEN, .is_anns = true,
	  .rules = { ALLOW(USE, "hr.*", "lab") } },
	{ "a guest who may not control", GUEST, OTHER, YES, DENIED, YES, .is_anns = true,
	  .rules = { ALLOW(USE, "mail.*", "lab"), DENY(CONTROL, "mail.Send", "lab") } },
};

/* ---- the scene of a row ---- */

static void enter_vnet(struct client *c, struct realm *r, const char *token, const char *vnet)
{
	hello_with(c, &r->w, ++r->sessions, token, vnet);
	(void)client_expect(c, FRAME_WELCOME);
}

static void change_rule(struct realm *r, enum verb verb, struct rule_row rule)
{
	const struct access_info info = { .verbs = rule.verbs, .target = span_str(rule.target), .vnet = span_str(rule.vnet), .deny = rule.deny };
	assert_int_equal(access_ask(&r->ops, verb, "ann", info)->code, ERR_OK);
}

static void open_realm(struct realm *r)
{
	struct client first;
	memset(r, 0, sizeof *r);
	world_init(&r->w);
	r->w.config.history_max = 64 << 20;
	r->w.config.history_ms = 3600000;
	r->w.config.tasks.recent_max = RECENT_MAX;
	r->w.config.tasks.defaults.retention_ms = 0;
	world_open(&r->w);

	client_open(&first, &r->w, ++r->sessions);
	make(&first, "ops", "*", true, r->ops_token);
	client_expect_closed(&first);
	client_free(&first);

	enter(&r->ops, r, r->ops_token);
	make(&r->ops, "ann", "default", false, r->ann_token);
}

static void complete(struct client *worker, uint64_t first, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		client_credit(worker, 1);
		report(worker, expect_task(worker, first + i), REPORT_COMPLETE);
	}
}

/* Returns the id of the row's task. */
static uint64_t place_task(struct realm *r, const struct row *row, enum place place)
{
	const char *vnet = row->home == OWN ? "default" : "lab";
	const struct rule_row invitation = ALLOW(USE, "*", "*");
	struct msg_request binding = { .verb = VERB_QUEUE_BIND, .name = span_str("mixed"), .text = span_str("mail.*") };
	struct task_head head = mixed("mail.Send");
	struct client operator;
	enter_vnet(&operator, r, r->ops_token, vnet);
	head.retention_ms = place == KEPT ? 3600000 : 0;

	uint64_t task;
	if (row->is_anns) {
		(void)ask_queue(&operator, VERB_QUEUE_CREATE);
		(void)ask(&operator, binding);
		change_rule(r, VERB_RULE_ADD, invitation);
		enter_vnet(&r->ann, r, r->ann_token, vnet);
		head.queue = span_of(NULL, 0);
		task = submit_as(r, &r->ann, head, 1, 8).first_task;
		client_free(&r->ann);
		change_rule(r, VERB_RULE_REMOVE, invitation);
	} else {
		task = submit_as(r, &operator, head, 1, 8).first_task;
	}
	assert_int_not_equal(task, 0);

	binding.verb = VERB_QUEUE_UNBIND;
	if (row->is_unbound)
		(void)ask(&operator, binding);

	if (place != OPEN) {
		enum { LATER_TASKS = RECENT_MAX }; /* they push it out of the recent outcomes */
		(void)submit_as(r, &operator, mixed("mail.Send"), LATER_TASKS, 8);
		client_serve(&operator, "mixed", 0);
		complete(&operator, task, 1 + LATER_TASKS);
	}
	assert_int_equal(state_of(r, task), place == OPEN ? TASK_READY : place == KEPT ? TASK_DONE : TASK_UNKNOWN);
	client_free(&operator);
	return task;
}

static void set_up_asker(struct realm *r, const struct row *row)
{
	static const char *const vnets[] = { [MEMBER] = "", [CONFINED] = "default", [GUEST] = "lab" };
	client_free(&r->ops); /* it has missed its heartbeats */
	enter(&r->ops, r, r->ops_token);
	for (size_t i = 0; i < COUNT_OF(row->rules) && row->rules[i].target; i++)
		change_rule(r, VERB_RULE_ADD, row->rules[i]);

	if (row->home == UNSERVED) {
		r->w.shard->state.cells->name = "here";
		r->w.shard->state.cells->owners = "default=here,lab=there";
	}
	enter_vnet(&r->ann, r, r->ann_token, vnets[row->asker]);
}

static void close_realm(struct realm *r)
{
	client_free(&r->ops);
	client_free(&r->ann);
	world_close(&r->w);
}

/* ---- requests ---- */

static uint32_t wrong_answers;

static void expect_answer(const struct row *row, enum place place, const char *question, enum err got, enum err want)
{
	static const char *const places[] = { "open", "kept", "history" };

	/* A task can be in the wrong state for a request that is allowed. */
	if (got == want || (got == ERR_WRONG_STATE && want == YES))
		return;
	print_error("%s, %s, %s: got %s, want %s\n", row->name, places[place], question, err_name(got), err_name(want));
	wrong_answers++;
}

static enum err erase(struct client *c, uint64_t task)
{
	const struct msg_reply *reply = client_ask(c, (struct msg_request){ .verb = VERB_TASK_ERASE, .tasks = { &task, 1 } });
	struct task_info info;
	assert_int_equal(reply->task_count, 1);
	msg_reply_task(reply, 0, &info);
	return (enum err)info.code;
}

static void check_requests(struct client *ann, const struct row *row, enum place place, uint64_t task)
{
	/* Only a task's record in the log can tell its submitter that it exists. */
	const enum err see_quietly = row->see == DENIED ? HIDDEN : row->see;
	const enum err see = place == HISTORY ? see_quietly : row->see;
	expect_answer(row, place, "show", ask_task(ann, VERB_TASK_SHOW, task), see);
	if (place != OPEN)
		expect_answer(row, place, "await", await(ann, task), see);

	/* These two do not search the history. A message needs submit or control. */
	const struct msg_request message = { .verb = VERB_TASK_SEND, .tasks = { &task, 1 }, .name = span_str("topic") };
	if (place != HISTORY && row->asker != GUEST)
		expect_answer(row, place, "send", (enum err)client_ask(ann, message)->code, row->control == YES ? YES : row->submit);
	if (place != HISTORY)
		expect_answer(row, place, "cancel", ask_task(ann, VERB_TASK_CANCEL, task), row->control);

	if (row->asker != GUEST) {
		expect_answer(row, place, "why", ask_task(ann, VERB_TASK_WHY, task), see_quietly);
		expect_answer(row, place, "erase", erase(ann, task), row->control);
	}
}

static void every_request_gives_the_answer_of_the_table(void **state)
{
	(void)state;
	for (const struct row *row = rows; row < rows + COUNT_OF(rows); row++) {
		for (enum place place = OPEN; place < PLACES; place++) {
			struct realm r;
			open_realm(&r);
			const uint64_t task = place_task(&r, row, place);
			set_up_asker(&r, row);
			check_requests(&r.ann, row, place, task);
			close_realm(&r);
		}
	}
	assert_int_equal(wrong_answers, 0);
}

/* ---- the judge alone ---- */

static enum err answer_of(enum reach reach)
{
	static const enum err answers[] = {
		[REACH_ALLOWED] = YES, [REACH_HIDDEN] = HIDDEN, [REACH_UNSERVED] = LATER, [REACH_DENIED] = DENIED, [REACH_OUTSIDE] = DENIED,
	};
	return answers[reach];
}

static void check_judge(struct shard *s, const struct row *row)
{
	const struct who ann = { .kind = WHO_PRINCIPAL, .name = "ann", .guest = row->asker == GUEST };
	struct asker asker = { s, &ann, span_str(ann.guest ? "lab" : "default"), 0, row->asker != MEMBER };
	const struct task_facts task = {
		.queue = span_str(row->home == OWN ? "mixed" : "lab/mixed"),
		.type = { span_str("mail.Send"), span_str("mail.Send") },
		.is_askers = row->is_anns,
	};
	const struct span submitter = span_str(row->is_anns ? "ann" : "ops");
	const struct history_row stored = { .queue = task.queue, .info = { .type = task.type.name, .principal = submitter } };
	const struct { enum access_verb verb; enum err want; } questions[] = {
		{ ACCESS_SEE, row->see == DENIED ? HIDDEN : row->see }, { ACCESS_CONTROL, row->control }, { ACCESS_SUBMIT, row->submit },
	};

	/* The second round has the shortcut that a session has, which must change no answer. */
	for (int round = 0; round < 2; round++) {
		for (size_t i = 0; i < COUNT_OF(questions); i++) {
			const enum access_verb verb = questions[i].verb;
			struct task_facts of_row;
			expect_answer(row, OPEN, access_verb_name(verb), answer_of(task_judge(&asker, verb, &task)), questions[i].want);
			expect_answer(row, HISTORY, access_verb_name(verb), answer_of(row_judge(&asker, verb, &stored, &of_row)), questions[i].want);
		}
		asker.always = (uint16_t)access_always(s->state.access, &ann, asker.vnet);
	}
}

static void the_judge_gives_the_answer_of_the_table(void **state)
{
	(void)state;
	for (const struct row *row = rows; row < rows + COUNT_OF(rows); row++) {
		struct realm r;
		open_realm(&r);
		(void)place_task(&r, row, OPEN); /* for its queue and its binding */
		set_up_asker(&r, row);
		check_judge(r.w.shard, row);
		close_realm(&r);
	}
	assert_int_equal(wrong_answers, 0);
}

static void tasks_with_missing_facts_and_askers_without_a_principal(void **state)
{
	static const struct {
		enum who_kind kind;
		const char *queue, *type;
		enum reach want;
	} cases[] = {
		{ WHO_PRINCIPAL, "mixed", "mail.Send", REACH_ALLOWED },
		{ WHO_PRINCIPAL, "mixed", "", REACH_HIDDEN }, /* it could be of the denied type */
		{ WHO_PRINCIPAL, "", "mail.Send", REACH_HIDDEN },
		{ WHO_LOCAL, "", "", REACH_ALLOWED },
		{ WHO_LOCAL, "mixed", "hr.Dismiss", REACH_ALLOWED },
		{ WHO_LOCAL, "lab/mixed", "mail.Send", REACH_HIDDEN },
		{ WHO_OPEN, "lab/mixed", "mail.Send", REACH_HIDDEN },
	};
	struct realm r;
	(void)state;
	open_realm(&r);
	set_up_asker(&r, &(struct row){ .rules = { DENY(ALL, "hr.*", "*") } });

	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct who who = { .kind = (uint8_t)cases[i].kind, .name = "ann" };
		const struct span vnet = span_str("default"), type = span_str(cases[i].type);
		const struct asker asker = { r.w.shard, &who, vnet, (uint16_t)access_always(r.w.shard->state.access, &who, vnet), false };
		const struct task_facts task = { .queue = span_str(cases[i].queue), .type = { type, type } };
		assert_int_equal(task_judge(&asker, ACCESS_SEE, &task), cases[i].want);
	}
	close_realm(&r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_judge_gives_the_answer_of_the_table),
		cmocka_unit_test(tasks_with_missing_facts_and_askers_without_a_principal),
		cmocka_unit_test(every_request_gives_the_answer_of_the_table),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
