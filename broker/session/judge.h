/* broker/session/judge.h: rules are about things, not about the names that somebody types. In the flow: permit -> JUDGE -> rules.
 *
 * 1. An alias needs the verb on its type, too.
 * 2. A queue holds the types that are bound to it or feed it. A rule that names one of them keeps a principal from serving, seeing and
 *    controlling the queue, unless a rule names the queue and allows it.
 * 3. A rule names something where its target is more than `*`. So "nothing but these" needs no rules about what lies behind them. */
#pragma once

#include "session.h"

struct question {
	struct shard *s;
	const struct who *who;
	enum access_verb verb;
	struct span vnet;
	bool own; /* it is a member of that vnet */
};

/* Returns what the verdict is about: the name, or what it stands for. */
struct span judge_name(const struct question *q, struct span name, struct verdict *out);
/* Does a rule name this and deny it? */
bool judge_named(const struct question *q, struct span name, struct verdict *out);
/* The same for anything that matches a pattern which ends in `*`, by its name or an alias. */
bool judge_within(const struct question *q, struct span pattern, struct verdict *out);
/* The queue that is bound to this type; empty = none. */
struct span judge_bound(const struct question *q, struct span type);
