/* tools/cmd/doctor.c: `hillock doctor`: what an operator would look at, one row each, with what is wrong in words.
 *
 * Data flow: connection, questions of administration -> rows {check, state, detail} -> output. A check that could not be made is never
 * "ok": its row says "not checked", and why.
 *
 * 1. It changes nothing.
 * 2. Exit 0: nothing failed; 3: something did; 4: nobody answered. */
#include "commands.h"
#include "rights.h"

#include <inttypes.h>
#include <math.h>
#include <time.h>

#include "clientlib/client/admin/ask.h"
#include "tools/cmd/backup/moves.h"
#include "tools/cmd/doctor/nodes.h"
#include "served.h"
#include "tools/cmd/work/suspended.h"
#include "wire/base/local_address.h"
#include "wire/msg/steps.h"

enum { DAMAGE_DAYS = 30 };

static void take_principal(const struct hlk_access_row *p, void *ctx)
{
	struct doctor *d = ctx;
	for (size_t i = 0; i < p->limit_count; i++)
		for (size_t k = 0; k < p->used_count; k++)
			if (strcmp(p->limits[i].name, p->used[k].name) == 0 && p->limits[i].value > 0 &&
			    p->used[k].value >= p->limits[i].value - p->limits[i].value / 10) {
				d->near++;
				(void)snprintf(d->near_name, sizeof d->near_name, "%s: %s %" PRIu64 " of %" PRIu64, p->name,
					       p->limits[i].name, p->used[k].value, p->limits[i].value);
			}
}

static void take_token(const struct hlk_access_row *t, void *ctx)
{
	struct doctor *d = ctx;
	(void)snprintf(d->principal, sizeof d->principal, "%s", t->name);
}

/* Its only time has passed without a task. */
static void take_schedule(const struct hlk_schedule_row *s, void *ctx)
{
	struct doctor *d = ctx;
	d->schedules++;
	if (s->at_ms && s->next_ms == 0 && s->fired_total == 0 && (s->skipped_total > 0 || s->last_code != HLK_OK)) {
		d->missed++;
		(void)snprintf(d->missed_name, sizeof d->missed_name, "%s", s->name);
	}
}

/* ---- the checks ---- */

static bool finds(const struct cli *cli)
{
	return strncmp(cli->url, "find://", 7) == 0;
}

static bool demands_tls(const struct cli *cli)
{
	const struct hlk_options *o = &cli->connect;
	if (finds(cli))
		return (o->token && o->token[0]) || o->token_file || o->tls_ca || o->tls_cert || o->tls_crl || o->tls_server_name ||
		       o->tls_ocsp_required;
	return strncmp(cli->url, "tls://", 6) == 0;
}

/* CLI_OK, or what the exit code is to be when nothing more can be asked. */
static int look_reachable(struct doctor *d)
{
	struct hlk_error error = { .code = HLK_OK };
	struct cli *cli = d->cli;
	int code = served ? HLK_OK : hlk_open(&cli->connect, &cli->client, &error);
	if (code == HLK_OK && (code = cli_ready(cli)) != HLK_OK)
		error = *hlk_last_error(cli->client);
	bool tls = demands_tls(cli) || finds(cli);
	if (code == HLK_OK) {
		hlk_set_timeout(cli->client, cli->timeout_ms);
		row(d, "reachable", "ok", "%s answers: %s", cli->url, hlk_broker(cli->client));
		return CLI_OK;
	}
	bool answered = code == HLK_PERMISSION || code == HLK_SECURITY || code == HLK_RESOURCE_EXHAUSTED || code == HLK_BLOCKED;
	row(d, "reachable", answered ? "ok" : "fail", "%s: %s", cli->url, answered ? "a server answers" : error.text);
	if (code == HLK_SECURITY && tls)
		row(d, "tls", "fail", "%s", error.text);
	else if (answered)
		row(d, code == HLK_RESOURCE_EXHAUSTED ? "refusals" : "credentials", "fail", "%s", error.text);
	else if (was_closed_at_once(&error))
		row(d, "refusals", "warn", "%s", closed_at_once);

	/* Of several nodes, the error is that of the last one that was tried. */
	if (!answered && !served && (code == HLK_UNAVAILABLE || strchr(cli->url, ',')))
		look_without_leader(d);
	return answered ? CLI_PARTIAL : CLI_UNAVAILABLE;
}

static void look_version(struct doctor *d)
{
	const char *broker = hlk_broker(d->cli->client), *version = strrchr(broker, ' ');
	bool same = version && strcmp(version + 1, hlk_version()) == 0;
	row(d, "version", same ? "ok" : "warn", "the broker is %s, this is libhillock %s", broker, hlk_version());
}

static void look_credentials(struct doctor *d)
{
	int code = hlk_access_token(d->cli->client, 10000, take_token, d);
	if (code == HLK_OK)
		row(d, "credentials", "ok", "authenticated as principal %s", d->principal);
	else if (code == HLK_WRONG_STATE && !hlk_broker_open(d->cli->client) && strcmp(hlk_principal(d->cli->client), "local") == 0)
		row(d, "credentials", "ok", "you are the local administrator, on the broker's unix socket");
	else if (code == HLK_WRONG_STATE)
		row(d, "credentials", "warn", "not authenticated: authentication is off, or you are on the broker's machine");
	else
		row(d, "credentials", "fail", "%s", hlk_error_text(code));
}

static void look_tls(struct doctor *d)
{
	const double *until = figure(d, "tls_certificate_expires_seconds");
	const double days = until && *until > 0 ? days_until(*until) : (double)INFINITY;
	if (days < (double)EXPIRY_DAYS && !demands_tls(d->cli)) {
		char when[48] = "has expired";
		if (days > 0)
			(void)snprintf(when, sizeof when, "expires in %.1f days", days);
		row(d, "tls", expiry_state(days), "not used by this connection, but the broker's certificate %s: renew it and reload", when);
		return;
	}
	if (finds(d->cli) && !demands_tls(d->cli)) {
		row(d, "tls", "warn", "not required: any host on the local network can impersonate the broker");
		return;
	}
	if (!demands_tls(d->cli)) {
		bool local = clear_text_stays_local(d->cli->url);
		row(d, "tls", local ? "ok" : "warn", local ? "not used, and not needed on this machine" :
			"not used: the traffic can be read on the network; connect with tls://");
		return;
	}
	if (!until || *until <= 0) {
		row(d, "tls", "ok", "the certificate chain is valid");
		lacks_figures(d, "tls expiry");
		return;
	}
	row(d, "tls", expiry_state(days), "the certificate chain is valid; the certificate expires in %.1f days", days);
}

/* docs/threat-model.md has the list. What a distribution has mended in an old version cannot be seen from here. */
static void look_tls_library(struct doctor *d)
{
	enum { NO_KNOWN_HOLES = 5009002 };
	const double *told = figure(d, "tls_library_version");
	if (!told || *told < 1 || *told > UINT32_MAX)
		return;
	unsigned v = (unsigned)*told;
	row(d, "tls library", v < NO_KNOWN_HOLES ? "warn" : "ok", "wolfSSL %u.%u.%u%s", v / 1000000, v / 1000 % 1000, v % 1000,
	    v < NO_KNOWN_HOLES ?
		    " has known vulnerabilities: install your distribution's updates; docs/threat-model.md lists those that remain" : "");
}

static void look_clock(struct doctor *d)
{
	const double *seconds = figure(d, "time_seconds");
	if (!seconds) {
		lacks_figures(d, "clock");
		return;
	}
	double skew = *seconds - (double)time(NULL);
	row(d, "clock", fabs(skew) * 1000 > (double)SKEW_MS ? "warn" : "ok", "the broker's clock is %+.0f s from this machine's", skew);
}

static void look_disk(struct doctor *d)
{
	const double *left = figure(d, "log_disk_free_bytes"), *full = figure(d, "log_full"), *used = figure(d, "log_segment_bytes_on_disk");
	if (!left || !full || !used) {
		lacks_figures(d, "disk");
		return;
	}
	const double *segment = figure(d, "log_segment_size_bytes"); /* smaller on a small volume */
	bool few = *left < fmin(1 << 30, segment ? 16 * *segment : INFINITY) || *left < *used / 10;
	row(d, "disk", *full > 0 ? "fail" : few ? "warn" : "ok", "%.1f GB are free, the log takes %.1f GB%s", *left / 1e9, *used / 1e9,
	    *full <= 0			 ? ""
	    : figure(d, "cluster_nodes") ? ": new tasks are refused, because the nodes that the row cluster names are full; free disk space "
					   "there, or finish or purge tasks"
					 : ": new tasks are refused; free disk space, or finish or purge tasks");
}

/* Seconds since this kind of request to S3 started failing; negative if it is not failing. */
static double s3_failing_for(const struct doctor *d, const char *kind, double now)
{
	char name[64];
	(void)snprintf(name, sizeof name, "blob_s3_%s_failing_since_seconds", kind);
	const double *since = figure(d, name);
	return since && *since > 0 ? fmax(0, now - *since) : -1;
}

enum { S3_CAUSE_BYTES = 512 };

static void take_s3_cause(struct hlk *c, const struct msg_reply *reply, void *cause)
{
	(void)c;
	if (reply->text.len > 0)
		(void)snprintf(cause, S3_CAUSE_BYTES, "%.*s", (int)reply->text.len, (const char *)reply->text.data);
}

/* The reply to Stats has the cause in its text, unless the broker is older than 0.5.0. */
static const char *s3_cause(const struct doctor *d, char out[S3_CAUSE_BYTES])
{
	(void)snprintf(out, S3_CAUSE_BYTES, "s3_failing in the broker's log has the cause");
	(void)admin_ask(d->cli->client, &(struct msg_request){ .verb = VERB_STATS }, true, "stats", take_s3_cause, out);
	return out;
}

/* Only a broker with a cloud identity has this row. */
static void look_s3_credentials(struct doctor *d, double now)
{
	const double *expiry = figure(d, "blob_s3_credentials_expiry_seconds"), failing = s3_failing_for(d, "credentials", now);
	const double left = expiry ? *expiry - now : 0;
	char cause[S3_CAUSE_BYTES];
	const char *hint = failing >= 0 ? s3_cause(d, cause) : "";
	if (failing >= 0 && left > 0)
		row(d, "S3 identity", "warn", "renewing the credentials has failed for %.0f s, and they expire in %.0f s; %s", failing, left, hint);
	else if (failing >= 0)
		row(d, "S3 identity", "fail", "no valid credentials: STS or the container endpoint has given none for %.0f s; %s", failing, hint);
	else if (left > 0)
		row(d, "S3 identity", "ok", "the credentials are valid for %.0f s, and are renewed automatically", left);
}

/* It has a row only if something is wrong. */
static void look_inline_results(struct doctor *d)
{
	const uint64_t inline_max = hlk_blob_above(d->cli->client);
	if (inline_max > LIMIT_STEP_VALUE)
		row(d, "results", "warn", "results of up to %" PRIu64 " KiB are sent inline, and a parent with steps fails on a child's inline result "
		    "above %d KiB; set blob_message_threshold to %dKiB or less", inline_max >> 10, LIMIT_STEP_VALUE >> 10, LIMIT_STEP_VALUE >> 10);
}

static void look_blob_store(struct doctor *d)
{
	enum { SILENT_WARN_S = 45, SILENT_FAIL_S = 90 }; /* the broker probes every 30 s */
	static const char *const kinds[] = { "writes", "reads", "listings", "deletes" };
	const double *now = figure(d, "time_seconds"), *success = figure(d, "blob_s3_last_success_seconds");
	const double *missing = figure(d, "blob_s3_objects_missing");
	if (d->stats_code == HLK_OK && !figure(d, "blob_s3_requests_total"))
		return;
	if (!now || !success || !missing) {
		lacks_figures(d, "blob store");
		return;
	}
	look_s3_credentials(d, *now);
	char failing[256] = "";
	bool serious = *missing > 0; /* failing deletes only waste space */
	for (size_t i = 0; i < COUNT_OF(kinds); i++) {
		const double seconds = s3_failing_for(d, kinds[i], *now);
		const size_t used = strlen(failing);
		if (seconds < 0)
			continue;
		(void)snprintf(failing + used, sizeof failing - used, "%s%s for %.0f s", used ? ", " : "", kinds[i], seconds);
		serious = serious || strcmp(kinds[i], "deletes") != 0;
	}
	const double silent = fmax(0, *now - *success);
	char cause[S3_CAUSE_BYTES];
	if (failing[0])
		row(d, "blob store", serious ? "fail" : "warn", "S3 requests are failing: %s; %s", failing, s3_cause(d, cause));
	else if (*missing > 0)
		row(d, "blob store", "fail", "the existing blobs were not found in S3; check blob_s3_endpoint, blob_s3_bucket and blob_s3_prefix");
	else if (*success <= 0)
		row(d, "blob store", "warn", "S3 has not answered yet");
	else
		row(d, "blob store", silent > SILENT_FAIL_S ? "fail" : silent > SILENT_WARN_S ? "warn" : "ok", "S3 last answered %.0f s ago", silent);
}

static void look_io(struct doctor *d)
{
	const double *epoll = figure(d, "io_backend_epoll"), *forced = figure(d, "io_backend_forced"), *error = figure(d, "io_uring_errno");
	if (!epoll || !forced || !error)
		lacks_figures(d, "io");
	else if (*error >= 1 && *error < 4096)
		row(d, "io", "ok", "epoll, because io_uring is not available: %s (the broker's log has details)", strerror((int)*error));
	else
		row(d, "io", "ok", "%s%s", *epoll > 0 ? "epoll" : "io_uring", *forced > 0 ? ", set by io_backend" : "");
}

static void look_damage(struct doctor *d)
{
	const double *when = figure(d, "damage_time_seconds"), *now = figure(d, "time_seconds");
	const double *entries = figure(d, "damage_entries_lost_total"), *tasks = figure(d, "damage_tasks_lost_total");
	const double *aside = figure(d, "damage_tasks_set_aside_total");
	if (!when || !now || !entries || !tasks || !aside) {
		lacks_figures(d, "damage");
	} else if (*when <= 0) {
		row(d, "damage", "ok", "no damage was ever found");
	} else {
		double days = fmax(0, floor((*now - *when) / 86400));
		row(d, "damage", days < DAMAGE_DAYS ? "warn" : "ok", "%.0f tasks and %.0f entries of the log were lost, %.0f tasks set aside as dead "
		    "letters; last %.0f days ago", *tasks, *entries, *aside, days);
	}
}

static void look_history(struct doctor *d)
{
	const double *tasks = figure(d, "history_tasks"), *bytes = figure(d, "history_bytes"), *max = figure(d, "history_max_bytes");
	const double *dropped = figure(d, "history_dropped_total"), *damaged = figure(d, "history_damaged_total");
	const double *errors = figure(d, "history_io_errors_total"), *trimmed = figure(d, "history_trimmed_files_total");
	const double *from = figure(d, "history_complete_from_seconds");
	char gap[128];
	if (d->stats_code != HLK_OK)
		lacks_figures(d, "history");
	if (!tasks || !bytes || !max || !dropped || !damaged || !errors || !trimmed || !from)
		return; /* an older broker has no history */

	const bool may_have_unreported_gap = *from > 0 && !figure(d, "history_gap_seconds");
	if (*dropped + *damaged + *errors > 0)
		row(d, "history", "warn", "it has gaps: since the start, %.0f tasks were not written, damage was found %.0f times, and %.0f reads "
		    "or writes failed; check the broker's log and the disk", *dropped, *damaged, *errors);
	else if (*trimmed > 0)
		row(d, "history", "warn", "its oldest tasks were deleted before their time; it has %.0f MB of a history_max of %.0f MB. Raise "
		    "history_max, free disk space, or keep tasks for less time", *bytes / 1e6, *max / 1e6);
	else if (describe_gap(d, gap, sizeof gap))
		row(d, "history", "warn", "it has a gap: %s. A node of a cluster copies them if another node has them. Otherwise the warning ends "
		    "when they would have expired", gap);
	else if (may_have_unreported_gap)
		row(d, "history", "skip", "not checked: it may lack older tasks, and this broker does not report whether they have expired");
	else
		row(d, "history", "ok", "%.0f tasks take %.0f MB of a history_max of %.0f MB", *tasks, *bytes / 1e6, *max / 1e6);
}

static void look_memory(struct doctor *d)
{
	static const char *const states[] = { "ok", "warn", "warn", "fail" };
	const double *level = figure(d, "memory_level"), *cap = figure(d, "memory_cap_bytes"), *used = figure(d, "memory_used_bytes");
	const double *limit = figure(d, "memory_limit_bytes");
	if (!level || !cap || !used)
		lacks_figures(d, "memory");
	else if (limit && *limit > 0 && (*cap <= 0 || *cap > *limit * 3 / 4))
		row(d, "memory", *level >= 3 ? "fail" : "warn", "%.0f MB are in use; memory_cap is off or too large for the container's limit of "
		    "%.0f MB, so the broker can be killed", *used / 1e6, *limit / 1e6);
	else if (limit && *limit > 0)
		row(d, "memory", states[MIN_OF((uint32_t)*level, 3u)], "%.0f MB of a memory_cap of %.0f MB are in use; the container's limit is "
		    "%.0f MB", *used / 1e6, *cap / 1e6, *limit / 1e6);
	else if (*cap <= 0)
		row(d, "memory", "ok", "%.0f MB are in use; memory_cap is not set", *used / 1e6);
	else
		row(d, "memory", states[MIN_OF((uint32_t)*level, 3u)], "%.0f MB of a memory_cap of %.0f MB are in use", *used / 1e6, *cap / 1e6);
}

/* One row for the problems from `first` to `last`. Returns false, without a row, if no queue has any of them. */
static bool queues_row(struct doctor *d, const char *check, enum queue_problem first, enum queue_problem last, const char *lead)
{
	struct buf text = { NULL, 0, 0 };
	json_t *findings = json_array();
	uint64_t count = 0;
	char part[1024];
	for (enum queue_problem problem = first; problem <= last; problem++) {
		count += d->queues.counts[problem];
		(void)json_array_extend(findings, d->queues.worst[problem]);
	}
	if (count == 0) {
		json_decref(findings);
		return false;
	}
	buf_append(&text, lead, strlen(lead));
	for (size_t i = 0; i < json_array_size(findings); i++) {
		const char *queue = "", *vnet = "default", *what = "";
		(void)json_unpack(json_array_get(findings, i), "{s?ss?ss?s}", "queue", &queue, "vnet", &vnet, "text", &what);
		bool named = strcmp(vnet, "default") != 0;
		(void)snprintf(part, sizeof part, "%s%s%s%s: %s", i ? ". " : "", queue, named ? " in namespace " : "", named ? vnet : "", what);
		buf_append(&text, part, strlen(part));
	}
	(void)snprintf(part, sizeof part, ". And %" PRIu64 " more queues", count - json_array_size(findings));
	buf_append(&text, part, count > json_array_size(findings) ? strlen(part) : 0);
	buf_append(&text, "", 1);
	put_row(d, check, "warn", (const char *)text.data, findings, count);
	buf_free(&text);
	return true;
}

static void look_limits(struct doctor *d)
{
	int code = d->no_admin ? HLK_PERMISSION : hlk_principal_list(d->cli->client, NULL, take_principal, d);
	if (d->near > 0)
		row(d, "limits", "warn", "%u limits of principals are nearly reached: %s%s", d->near, d->near_name, d->near > 1 ? ", and others" : "");
	else if (queues_row(d, "limits", PROBLEM_FULL, PROBLEM_FULL, "near their length_max: "))
		return;
	else if (code != HLK_OK)
		not_checked(d, "limits", code);
	else if (d->queues.code != HLK_OK)
		not_checked_because(d, "limits", d->queues.code, cause_kept(&d->queues.cause), d->queues.reason);
	else
		row(d, "limits", "ok", "no limit of a principal or queue is nearly reached");
}

static void look_refusals(struct doctor *d)
{
	char causes[1000];
	if (!figure(d, "refusing_disk"))
		lacks_figures(d, "refusals");
	else if (describe_refusals(d, causes, sizeof causes))
		row(d, "refusals", "warn", "clients were refused in the last minute: %s; \"limit refused\" in the broker's log has details", causes);
	else
		row(d, "refusals", "ok", "no client was refused at a limit in the last minute");
}

/* What a move in this state means for clients, and what ends it. NULL: it keeps no client waiting. */
static const char *move_trouble(const struct move_row *move)
{
	static const struct { const char *state, *cleanup, *text; } troubles[] = {
		{ "draining", "kept",
		  "its workers get no tasks. Finish the move with hillock namespace move, or cancel it with hillock namespace resume" },
		{ "paused", "kept", "its clients are refused. Finish the move with hillock namespace move, or cancel it with hillock namespace resume" },
		{ "moved", "kept", "the new cell may not serve it yet. Run the same hillock namespace move again" },
		{ "arriving", "kept",
		  "its clients are refused. Run hillock namespace move in the source, or delete this cell if the move was cancelled" },
		{ "arrived", "dropping", "this cell serves no other namespace until it has dropped their old data, which needs no command" },
	};
	for (size_t i = 0; i < COUNT_OF(troubles); i++)
		if (strcmp(move->state, troubles[i].state) == 0 && strcmp(move->cleanup, troubles[i].cleanup) == 0)
			return troubles[i].text;
	return NULL;
}

static void take_move(const struct move_row *move, void *ctx)
{
	struct doctor *d = ctx;
	const char *trouble = move_trouble(move);
	if (!trouble)
		return;

	d->unfinished_moves++;
	char text[640];
	(void)snprintf(text, sizeof text, "namespace \"%s\" is %s in a move to cell \"%s\": %s", move->vnet, move->state, move->cell,
		       trouble);
	put_row_with(d, "moves", "warn", text, json_pack("{ss*}", "namespace", move->vnet));
}

static void look_moves(struct doctor *d)
{
	const int code = d->no_admin ? HLK_PERMISSION : moves_list(d->cli->client, take_move, d);
	if (code == HLK_UNSUPPORTED)
		return; /* an older broker has no moves */

	if (code != HLK_OK)
		not_checked(d, "moves", code);
	else if (d->unfinished_moves == 0)
		row(d, "moves", "ok", "no namespace is paused, and no move is unfinished");
}

/* The limits that all clients share. The broker reports limit_NAME_used and limit_NAME_max for each. */
static void look_capacity(struct doctor *d)
{
	const double warn_from = 0.8;
	const double *keys_max = figure(d, "limit_keys_max"), *projected = figure(d, "keys_projected"), *rate = figure(d, "keys_per_second");
	char near[800] = "", forecast[256] = "";
	if (!keys_max || !projected || !rate) {
		lacks_figures(d, "capacity");
		return;
	}
	for (const struct figure *used = d->figures; used < d->figures + d->figure_count; used++) {
		const int length = (int)strlen(used->name) - (int)strlen("limit__used");
		const char *name = used->name + strlen("limit_");
		char other[80];
		if (length <= 0 || strncmp(used->name, "limit_", strlen("limit_")) != 0 || strcmp(name + length, "_used") != 0)
			continue;
		(void)snprintf(other, sizeof other, "limit_%.*s_max", length, name);
		const double *max = figure(d, other);
		const size_t at = strlen(near);
		if (max && *max > 0 && used->value >= *max * warn_from)
			(void)snprintf(near + at, sizeof near - at, "%s%.*s %.0f of %.0f", at ? ", " : "", length, name, used->value, *max);
	}
	if (*projected >= *keys_max * warn_from)
		(void)snprintf(forecast, sizeof forecast, "at the current rate of %.3g per second, idempotency keys will grow to %.0f, and new ones "
			       "are refused from %.0f: raise keys_max, or shorten key_window, the queue's dedup window or the tasks' key window",
			       *rate, *projected, *keys_max);
	if (near[0])
		row(d, "capacity", "warn", "nearly used up: %s (see docs/operate/sizing.md)%s%s", near, forecast[0] ? "; " : "", forecast);
	else
		row(d, "capacity", forecast[0] ? "warn" : "ok", "%s", forecast[0] ? forecast : "every shared limit is used to less than 80 %");
}

/* A limit whose entries stay for a time. `name` is the broker's, in the figures rate_NAME_seen and so on. */
struct rate_check { const char *check, *name, *when_full, *remedy; };

static const double *rate_figure(const struct doctor *d, const struct rate_check *c, const char *what)
{
	char name[64];
	(void)snprintf(name, sizeof name, "rate_%s_%s", c->name, what);
	return figure(d, name);
}

static int decimals(double rate)
{
	return rate >= 100 || rate == 0 ? 0 : rate >= 1 ? 1 : rate >= 0.01 ? 3 : 5;
}

static void look_rate(struct doctor *d, const struct rate_check *c)
{
	const double *measured = figure(d, "rate_measured_seconds"), *seen = rate_figure(d, c, "seen"), *most = rate_figure(d, c, "sustainable");
	const double *stay = rate_figure(d, c, "stay_seconds"), *full = rate_figure(d, c, "full_seconds");
	char rates[128], time[32], when[48] = "if that lasts";
	if (!measured || !seen || !most || !stay || !full) {
		lacks_figures(d, c->check);
		return;
	}
	const bool early = *measured < 60;
	(void)snprintf(rates, sizeof rates, "sees %s%.*f/s, can sustain %.*f/s (each stays %s)", early ? "at least " : "",
		       decimals(*seen), *seen, decimals(*most), *most, about(*stay, time));
	if (*full == 0)
		(void)snprintf(when, sizeof when, "now");
	else if (*full > 0)
		(void)snprintf(when, sizeof when, "in about %s", about(*full, time));
	if (*seen > *most || (*full >= 0 && *full <= 3600))
		row(d, c->check, "warn", "%s; %s %s: %s", rates, c->when_full, when, c->remedy);
	else if (early)
		row(d, c->check, "skip", "not checked: the rate is known after a minute; so far it %s", rates);
	else
		row(d, c->check, "ok", "%s", rates);
}

static void look_rates(struct doctor *d)
{
	static const struct rate_check checks[] = {
		{ "key rate", "keys", "for the tenant that has the most, new idempotency keys can be refused",
		  "raise keys_max or the memory, or shorten the key window" },
		{ "group rate", "groups", "new groups can be refused",
		  "raise groups_max or the memory, and give groups a callback (without one they stay longer)" },
		{ "result rate", "results", "results are dropped before their retention ends",
		  "raise retained_max or the memory, or shorten the retention" },
		{ "producer rate", "producers", "new producers can be refused",
		  "close clients before they exit, raise producers_max, or shorten producer_idle" },
		{ "history rate", "history", "the history loses its oldest tasks", "raise history_max or the volume's size, or shorten history" },
	};
	for (size_t i = 0; i < COUNT_OF(checks); i++)
		look_rate(d, &checks[i]);
}

/* Which queues the other rows are about. */
static void look_scope(struct doctor *d)
{
	const struct queue_findings *f = &d->queues;
	if (f->code != HLK_OK)
		not_checked_because(d, "queues", f->code, cause_kept(&f->cause), f->reason);
	else if (f->old_broker)
		row(d, "queues", "skip", "not checked: other namespaces; that needs a broker of version 0.3.0");
	else if (!f->all_vnets)
		row(d, "queues", "skip", "not checked: other namespaces, and queues that you may not see; run doctor as an administrator");
	else if (f->hidden > 0)
		row(d, "queues", "skip", "not checked: %" PRIu64 " queues that a rule hides from you, or whose namespace has such a rule", f->hidden);
	else
		row(d, "queues", "ok", "%" PRIu64 " checked, in all namespaces", f->checked);
}

static void look_queues(struct doctor *d)
{
	static const struct { const char *check, *fine, *unknown; enum queue_problem first, last; } checks[] = {
		{ "workers", "every ready task has a worker that can take it", "whether the workers can take the ready tasks", PROBLEM_NO_WORKER,
		  PROBLEM_UNREADABLE },
		{ "failures", "no queue has a large share of failures", "the share of tasks that fail", PROBLEM_FAILING, PROBLEM_CHANGED_CODE },
		{ "dead letters", "none", NULL, PROBLEM_DEAD, PROBLEM_DEAD },
		{ "backlog", "no queue is late, or paused with ready tasks", NULL, PROBLEM_PAUSED, PROBLEM_LATE },
	};
	struct queue_findings *f = &d->queues;
	queue_findings_get(f, d->cli->client);
	look_scope(d);
	for (size_t i = 0; i < COUNT_OF(checks); i++) {
		char lead[64] = "";
		if (checks[i].first == PROBLEM_DEAD)
			(void)snprintf(lead, sizeof lead, "%" PRIu64 " in %" PRIu64 " queues: ", f->dead, f->counts[PROBLEM_DEAD]);
		if (queues_row(d, checks[i].check, checks[i].first, checks[i].last, lead))
			continue;
		if (f->code != HLK_OK)
			not_checked_because(d, checks[i].check, f->code, cause_kept(&f->cause), f->reason);
		else if (f->old_broker && checks[i].unknown)
			row(d, checks[i].check, "skip", "not checked: %s; that needs a broker of version 0.3.0", checks[i].unknown);
		else if (f->fit_unknown > 0 && checks[i].first == PROBLEM_NO_WORKER)
			row(d, checks[i].check, "skip", "not checked: %" PRIu64 " queues have too many kinds of requirements and workers", f->fit_unknown);
		else
			row(d, checks[i].check, "ok", "%s", checks[i].fine);
	}
	(void)queues_row(d, "closed queues", PROBLEM_CLOSED, PROBLEM_CLOSED, "");
}

static void look_schedules(struct doctor *d)
{
	int code = rights_lack(d->cli->client, "see", NULL) ? HLK_PERMISSION : hlk_schedule_list(d->cli->client, take_schedule, d);
	if (code != HLK_OK)
		not_checked(d, "schedules", code);
	else if (d->missed > 0)
		row(d, "schedules", "warn", "%u missed (one-time schedules that submitted no task): %s%s; run one now with hillock schedule run NAME",
			d->missed,
		    d->missed_name, d->missed > 1 ? ", and others" : "");
	else
		row(d, "schedules", "ok", "%u schedule%s, none missed", d->schedules, d->schedules == 1 ? "" : "s");
}

static void take_suspended(const char *line, void *ctx)
{
	struct doctor *d = ctx;
	d->suspended++;
	row(d, "suspended", "warn", "%s", line);
}

static void look_suspended(struct doctor *d)
{
	int code = suspended_list(d->cli->client, take_suspended, d);
	if (code != HLK_OK)
		not_checked(d, "suspended", code);
	else if (d->suspended == 0)
		row(d, "suspended", "ok", "no binding, subscription, schedule or redrive is suspended");
}

/* This row appears only during an outage. */
static void look_providers(struct doctor *d)
{
	const double *down = figure(d, "oidc_down_seconds");
	if (down && *down > 0)
		row(d, "single sign-on", "warn", "an identity provider has not answered with usable keys for %.0f s; the broker's log has the cause",
		    *down);
}

static void look_broker(struct doctor *d)
{
	look_version(d);
	look_tls(d);
	look_tls_library(d);
	look_credentials(d);
	look_providers(d);
	look_clock(d);
	look_disk(d);
	look_blob_store(d);
	look_inline_results(d);
	look_io(d);
	look_claim_wait(d, d, "");
	look_cluster(d);
	if (!served && !d->no_admin)
		look_sides(d);
	look_damage(d);
	look_history(d);
	look_memory(d);
}

static int doctor_run(struct cli *cli)
{
	static const struct column columns[] = { { "check", "CHECK", COLUMN_TEXT }, { "state", "STATE", COLUMN_TEXT },
						 { "detail", "DETAIL", COLUMN_WRAPPED } };
	if (served && cli_connect(cli) != CLI_OK)
		return CLI_UNAVAILABLE;
	struct doctor *d = calloc(1, sizeof *d);
	ENSURE(d != NULL);
	d->cli = cli;
	output_begin(&cli->out, columns, COUNT_OF(columns));
	int code = look_reachable(d);
	if (code == CLI_OK) {
		d->no_admin = rights_lack(cli->client, "admin", "*");
		d->stats_code = d->no_admin ? HLK_PERMISSION : hlk_stats(cli->client, take_figure, d);
		const struct hlk_error *error = hlk_last_error(cli->client);
		(void)snprintf(d->stats_reason, sizeof d->stats_reason, "%.255s", error->text);
		cause_keep(&d->stats_cause, error->code == d->stats_code ? cause_named(error->reason, error->subject) : no_cause());
		if (!args_given(&cli->args, "queues"))
			look_broker(d);
		look_queues(d);
		look_moves(d);
		look_suspended(d);
		look_limits(d);
		look_schedules(d); /* the last request: a broker that refuses it for a moving namespace also closes the connection */
		look_refusals(d);
		look_capacity(d);
		if (!args_given(&cli->args, "queues"))
			look_rates(d);
		queue_findings_free(&d->queues);
		code = d->failed ? CLI_PARTIAL : CLI_OK;
	}
	output_end(&cli->out);
	free(d);
	return code;
}

static const struct option doctor_options[] = {
	{ "queues", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Check only queues, moves, schedules, suspended objects and limits" },
	{ 0 },
};

const struct command doctor_command = {
	"doctor", NULL, "", 0, 0, "Check the broker for common problems, and suggest what to do",
	"The command checks the connection, TLS and certificate expiry, credentials, clocks, versions, disk, cluster, elections, cordoned "
	"nodes, claim_wait, damage, history and memory. With several URLs, it checks that they do not lead to two copies of one store. "
	"It also looks for ready tasks that no worker can take, queues whose tasks fail, dead letters, paused, closed and late queues, one-time "
	"schedules that never ran, suspended objects, paused namespaces, and limits that refuse clients or are nearly reached. For keys, "
	"groups, results, producers and the history, it shows the current rate beside the rate that the limit can sustain. It changes "
	"nothing. A check that cannot be made is reported as \"not checked\".\n"
	"The exit code is 0 if nothing failed, 3 if a check or its request failed, and 4 if the broker did not answer.",
	"hillock doctor\tCheck the current broker\n"
	"hillock doctor --context prod -o json\tCheck another broker, with JSON output", doctor_options, doctor_run,
};
