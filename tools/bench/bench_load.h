/* tools/bench/bench_load.h: the options with which a user describes a load of their own: its payloads and how long it lasts. */
#pragma once

#include "bench_payload.h"
#include "bench_scope.h"

#define OPTIONS_OWN_LOAD                                                                                                     \
	{ "file", OPTION_TEXT, 'f', "FILE", NULL, 0, 0, "Use this file as the payload, instead of --size. Use - for standard input" }, \
	{ "lines", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Use each line of --file as a payload, in turn" },                      \
	{ "duration", OPTION_DURATION, 0, "D", NULL, 100, 86400000,                                                          \
	  "Send for this long, or until --count is reached if you give that too, and then finish what is under way" }

typedef int bench_run_fn(struct cli *cli, const struct bench_content *content, const json_t *saved);
/* Reads the payloads, and the saved run as bench_saved_read does, and then calls `run`. Returns an exit code, after a message. */
int bench_with_inputs(struct cli *cli, bool is_bare, const char *count_key, bench_run_fn *run) MUST_CHECK;
/* Enters the sizes of these payloads in the scope. */
void bench_content_mark(const struct bench_content *content, struct bench_scope *scope);

/* The most messages that the run sends: --count, or `no_limit` if only --duration ends it. */
uint64_t bench_load_count(const struct args *args, const struct bench_content *content, uint64_t no_limit);
/* Sets `duration_ms` and `file_payloads`, each if the run has used that option. */
void bench_set_load(json_t *object, const struct bench_content *content, uint64_t duration_ms);
