/* tools/gateway/api/api_admin.c: the routes of the administration. docs/reference/http-admin.md is their manual.
 *
 * A command that is named here must keep to tools/cmd/served.h, and `takes` names no option that is a file. */
#include "tools/gateway/desk.h"
#include "tools/cmd/commands.h"
#include "tools/cmd/queue/queue_list.h"
#include "tools/cmd/rights.h"
#include "tools/cmd/task/filter.h"
#include "wire/base/queue_settings.h"

#define OWN(...) .options = (const struct option[]){ __VA_ARGS__, { 0 } }
#define MAY(name, value, help) { name, OPTION_TEXT, ARGUMENT, value, NULL, 0, 0, help }
#define MUST(name, value, help) { name, OPTION_TEXT, ARGUMENT, value, NULL, 1, 0, help }
#define PAGES                                                                                 \
	{ "limit", OPTION_COUNT, 0, "N", NULL, 1, 0, "the maximum number of rows" },          \
	{ "cursor", OPTION_COUNT, 0, "N", NULL, 0, 0, "the X-Next-Cursor of the previous page" }, \
	{ "fields", OPTION_TEXT, 0, "A,B", NULL, 0, 0, "only these fields of each row" }
#define SORTED                                                                                            \
	PAGES, { "sort", OPTION_TEXT, 0, "[-]FIELD", NULL, 0, 0, "sort by this field; with a leading -, in descending order" }, \
	{ "match", OPTION_ANY, 0, "TEXT", NULL, 0, 0, "only rows that contain this text in a field, ignoring case" }

/* DIRECT: the command does not log in as the loop's client would: it needs no leader, or its vnet is not the one that is named. */
#define DIRECT(verb, where, name) .method = #verb, .path = "/v1/" where, .handle = desk_answer, .command = &name##_command
#define AS(verb, where, name) DIRECT(verb, where, name), .flags = ROUTE_CLIENT

#define BYTES "application/octet-stream|application/json"
#define SETTING(name, initial, kind, wire, min, max, option, ...) QUEUE_SETTING_OWN_##kind(option "|")
#define QUEUE QUEUE_SETTINGS(SETTING) "weight|dry-run"
#define SCHEDULE "type|cron|every|at|timezone|overlap|misfire|" SCHEDULE_TASK_OPTIONS "payload"
/* begin generated: task options (tools/generate.py) */
#define SCHEDULE_TASK_OPTIONS \
	"queue|priority|flow-key|cost|unique|debounce|debounce-max|latest|cancel-running|delay|expires|max-attempts|retention|"
/* end generated */
#define PATTERN MUST("pattern", "PATTERN", "a type, PREFIX.* or *")
#define KEY_PATTERN MUST("pattern", "PATTERN", "a flow key, or a prefix followed by *")
#define FLOW_KEY MUST("flow-key", "KEY", "a flow key")
#define RULE(verbs)                                                                                                     \
	MUST("principal", "NAME", "who"), MUST(verbs, "VERB", "submit, serve, publish, subscribe, call, monitor, see, control, admin, use"), \
	MUST("target", "NAME", "a type or a queue")

const struct route admin_routes[] = {
#define COMMAND(name, noun, word, argument, where, ...) { AS(POST, where, noun##_##word) },
#include "wire/msg/verbs.def"

	{ AS(GET, "queues", queue_ls), .takes = QUEUE_LIST_FILTERS, OWN(SORTED) },
	{ AS(GET, "queues/{name}", queue_show) },
	{ AS(POST, "queues/{name}", queue_create), .takes = QUEUE },
	{ AS(PATCH, "queues/{name}", queue_set), .takes = QUEUE },
	{ AS(DELETE, "queues/{name}", queue_rm), .takes = "yes|dry-run|if-exists" },
	{ AS(GET, "queues/{name}/peek", queue_peek), OWN(PAGES) },
	{ AS(POST, "queues/{name}/purge", queue_purge), .takes = "yes|dry-run" },
	{ AS(POST, "queues/{name}/limit", queue_limit), .takes = "concurrency|rate|burst|weight", OWN(KEY_PATTERN) },
	{ AS(POST, "queues/{name}/unlimit", queue_unlimit), .takes = "if-exists", OWN(KEY_PATTERN) },
	{ AS(POST, "queues/{name}/pause-key", queue_pause_key), OWN(FLOW_KEY) },
	{ AS(POST, "queues/{name}/resume-key", queue_resume_key), OWN(FLOW_KEY) },
	{ AS(GET, "queues/{name}/keys", queue_keys), .takes = "flow-key|limit" },
	{ AS(GET, "queues/{name}/demand", queue_demand), .takes = "require|worker-params" },
	{ AS(POST, "queues/{name}/bind", queue_bind), OWN(PATTERN) },
	{ AS(POST, "queues/{name}/unbind", queue_unbind), .takes = "if-exists", OWN(PATTERN) },
	{ AS(GET, "activity", queue_activity), .takes = "last", OWN(MAY("queue", "NAME", "only this queue; default: the sum of all")) },

	{ AS(GET, "tasks", task_ls), .takes = "queue|state|newest|failing|cause|contains|preview|counts|" FILTER_NAMES, OWN(PAGES) },
	{ AS(GET, "tasks/{id}", task_show), .takes = "steps" }, /* for /v1/live; requests go to the one that can wait */
	{ AS(GET, "tasks/{id}/why", task_why), OWN(SORTED) },
	{ AS(GET, "tasks/{id}/tree", task_tree), .takes = "preview", OWN(PAGES) },
	{ AS(GET, "tasks/{id}/graph", task_graph) },
	{ AS(POST, "tasks/{id}/cancel", task_cancel), .takes = "reason|tree" },
	{ AS(POST, "tasks/{id}/interrupt", task_interrupt), .takes = "reason" },
	{ AS(POST, "tasks/{id}/retry", task_retry), .takes = "from|force|pass|dependents" },
	{ AS(POST, "tasks/{id}/run-now", task_run_now) },
	{ AS(POST, "tasks/{id}/rerun", task_rerun), .takes = "payload|allow-truncated|force", .body = BYTES },
	{ AS(POST, "tasks/{id}/move", task_move), .takes = "target" },
	{ AS(POST, "tasks/{id}/erase", task_erase), .takes = "yes" },
	{ AS(POST, "tasks/move", task_move), .takes = "target|queue|state|yes|dry-run|" FILTER_NAMES },
	{ AS(POST, "tasks/erase", task_erase), .takes = "queue|state|yes|dry-run|all-namespaces|unmatched|" FILTER_NAMES },
	{ AS(POST, "tasks/{id}/pause", task_pause) },
	{ AS(POST, "tasks/{id}/resume", task_resume) },
	{ AS(POST, "tasks/{id}/step", task_step) },

	{ AS(GET, "workers", worker_ls), .takes = "blocked", OWN(SORTED) },
	{ AS(GET, "workers/{name}", worker_show), OWN(SORTED) },
	{ AS(POST, "workers/{name}/drain", worker_drain) },
	{ AS(POST, "workers/{name}/stop", worker_stop) },
	{ AS(POST, "workers/{name}/kick", worker_kick), .takes = "reason" },
	{ AS(POST, "workers/{name}/block", worker_block), .takes = "for|reason|now" },
	{ AS(POST, "workers/{name}/unblock", worker_unblock), .takes = "if-exists" },
	{ AS(GET, "directory", directory_ls), .takes = "params", OWN(SORTED, MAY("service", "NAME", "only registrations of this service")) },
	{ AS(GET, "directory/{service}/resolve", directory_resolve), .takes = "params", OWN(SORTED) },

	{ AS(GET, "dlq", dlq_ls), .takes = "counts|causes|cause|held|preview|" FILTER_NAMES,
	  OWN(PAGES, MAY("queue", "NAME", "only those of this queue")) },
	{ AS(GET, "dlq/{id}", dlq_show), .takes = "steps" },
	{ AS(POST, "dlq/{queue}/redrive", dlq_redrive), .takes = "limit|id|rate|detach|dry-run|cause|" FILTER_NAMES },
	{ AS(POST, "dlq/{queue}/purge", dlq_purge), .takes = "yes|dry-run|cause|" FILTER_NAMES },
	{ AS(DELETE, "dlq/{id}", dlq_rm), .takes = "yes|if-exists" },
	{ AS(GET, "redrives", dlq_jobs), OWN(SORTED) },
	{ AS(POST, "redrives/{number}/stop", dlq_stop) },

	{ AS(GET, "schedules", schedule_ls), OWN(SORTED) },
	{ AS(GET, "schedules/{name}", schedule_show) },
	{ AS(POST, "schedules/{name}", schedule_add), .takes = SCHEDULE, .body = BYTES },
	{ AS(PATCH, "schedules/{name}", schedule_set), .takes = SCHEDULE, .body = BYTES },
	{ AS(DELETE, "schedules/{name}", schedule_rm), .takes = "if-exists" },
	{ AS(POST, "schedules/{name}/pause", schedule_pause) },
	{ AS(POST, "schedules/{name}/resume", schedule_resume) },
	{ AS(POST, "schedules/{name}/run", schedule_run) },

	{ AS(GET, "groups", group_ls), OWN(SORTED) },
	{ AS(GET, "groups/{name}", group_show), .takes = "members|preview", OWN(PAGES) },
	{ AS(POST, "groups/{name}/cancel", group_cancel) },

	{ AS(GET, "topics", subscription_ls), OWN(SORTED) },
	{ AS(GET, "topics/{name}", subscription_ls), OWN(SORTED) },
	{ AS(POST, "topics/{name}", subscription_add), OWN(PATTERN) },
	{ AS(DELETE, "topics/{name}", subscription_rm), .takes = "if-exists", OWN(MAY("pattern", "PATTERN", "only this one")) },

	{ AS(GET, "types", type_ls), OWN(SORTED) },
	{ AS(GET, "types/{name}", type_show) },
	{ AS(POST, "types/{name}", type_register), .takes = "root|policy|answers|alias|parent", .body = BYTES },
	{ AS(PATCH, "types/{name}", type_register), .takes = "root|policy|answers|alias|parent", .body = BYTES },
	{ AS(DELETE, "types/{name}", type_rm), .takes = "if-exists" },
	{ AS(POST, "types/{name}/check", type_check), .body = BYTES },
	{ AS(POST, "types/{name}/diff", type_diff), .takes = "root", .body = BYTES },

	{ AS(GET, "blobs", blob_ls), .takes = "damaged", OWN(PAGES) },
	{ AS(POST, "blobs/gc", blob_gc) },
	{ AS(POST, "blobs/scrub", blob_scrub), OWN(MAY("digest", "DIGEST", "only this one")) },
	{ AS(GET, "blobs/{digest}", blob_show) },
	{ AS(DELETE, "blobs/{digest}", blob_rm), .takes = "yes|if-exists" },
	{ AS(POST, "blobs/{digest}/pin", blob_pin), OWN(MUST("name", "NAME", "of the pin")) },
	{ AS(POST, "blobs/{digest}/unpin", blob_unpin), .takes = "if-exists", OWN(MUST("name", "NAME", "of the pin")) },

	{ AS(GET, "principals", principal_ls), OWN(SORTED) },
	{ AS(GET, "principals/{name}", principal_show) },
	{ AS(POST, "principals/{name}", principal_add), .takes = "vnets|certificates|claim|uids|with-token|admin|limit" },
	{ AS(PATCH, "principals/{name}", principal_set), .takes = "vnets|certificates|claim|uids|disable|enable|limit" },
	{ AS(DELETE, "principals/{name}", principal_rm), .takes = "yes|if-exists" },
	{ AS(GET, "tokens", token_ls), OWN(SORTED, MAY("principal", "NAME", "only those of this principal")) },
	{ AS(POST, "tokens", token_add), .takes = "lifetime", OWN(MUST("principal", "NAME", "whose it is")) },
	{ AS(POST, "tokens/access", token_access), .takes = "lifetime|certificate" },
	{ AS(POST, "tokens/{token}/rotate", token_rotate), .takes = "lifetime|overlap" },
	{ AS(DELETE, "tokens/{token}", token_rm), .takes = "if-exists" },
	{ DIRECT(GET, "acl", acl_ls), OWN(SORTED) },
	{ DIRECT(POST, "acl", acl_add), OWN(MUST("effect", "allow|deny", "allow or deny"), RULE("verbs")) },
	{ DIRECT(DELETE, "acl", acl_rm), .takes = "if-exists", OWN(RULE("verbs")) },
	{ DIRECT(GET, "acl/test", acl_test), OWN(RULE("verb")) },
	{ AS(GET, "acl/mine", acl_mine), .takes = "test" },
	{ DIRECT(GET, "identities", identity_ls), OWN(SORTED, MAY("principal", "NAME", "only those of this principal")) },
	{ DIRECT(POST, "identities/{name}/free", identity_free), .takes = "if-exists" },

	{ AS(GET, "stats", stats), OWN(MAY("prefix", "TEXT", "only metrics whose names start with this prefix")) },
	{ AS(GET, "doctor", doctor), .takes = "queues" },
	{ AS(POST, "checkpoint", checkpoint) },
	{ AS(POST, "compact", compact) },
	{ DIRECT(GET, "cluster", cluster_show), OWN(SORTED) },
	{ AS(POST, "cluster/transfer", cluster_transfer), OWN(MAY("to", "NAME", "default: any voter that is up to date")) },
	{ AS(POST, "cluster/nodes/{name}", cluster_add), OWN(MUST("url", "URL", "the address at which other nodes connect to it")) },
	{ AS(DELETE, "cluster/nodes/{name}", cluster_rm), .takes = "if-exists" },
	{ AS(POST, "cluster/nodes/{name}/cordon", cluster_cordon) },
	{ AS(POST, "cluster/nodes/{name}/uncordon", cluster_uncordon) },

	{ "GET", "/v1/live", desk_live, ROUTE_CLIENT, .summary = "opens a WebSocket that sends admin API responses whenever they change" },
	{ "GET", "/v1/openapi.json", route_openapi, .summary = "this document" },
	{ 0 },
};
