/* tools/cmd/subjects.c: see subjects.h. */
#include "subjects.h"

const struct subject subjects[] = {
	{ "Tasks", "submit|work|task|queue|dlq|schedule|group|worker|outbox" },
	{ "Calls and events", "call|serve|directory|bind|publish|subscribe|subscription" },
	{ "Payloads", "type|blob" },
	{ "Running a broker", "up|gateway|cluster|namespace|node|bridge|export|apply" },
	{ "Monitoring", "doctor|top|stats|events|bench" },
	{ "Access", "login|logout|context|principal|token|acl|identity" },
	{ "Backup and repair", "backup|restore|checkpoint|compact|fsck" },
	{ "Other commands", NULL },
	{ NULL, NULL },
};

static const struct term nouns[] = {
	{ "task", "Inspect, wait for, cancel and retry tasks" },
	{ "queue", "Create, inspect, configure, pause and purge queues" },
	{ "dlq", "Inspect, redrive and purge dead letters" },
	{ "schedule", "Submit tasks by cron expression, at an interval or at a set time" },
	{ "group", "Inspect and cancel groups of tasks" },
	{ "worker", "Inspect, drain, stop and block connected workers" },
	{ "directory", "Find the workers that provide a service" },
	{ "subscription", "Manage durable subscriptions, which store events in a queue" },
	{ "type", "Register message types and their schemas" },
	{ "blob", "Upload, download and manage large payloads" },
	{ "cluster", "Show the cluster, add and remove nodes, and transfer leadership" },
	{ "namespace", "List namespaces (virtual hosts), and move one to a new cell" },
	{ "outbox", "Run and manage the relay of a PostgreSQL outbox" },
	{ "node", "Reload a broker's certificates and settings" },
	{ "bench", "Measure throughput and latency" },
	{ "context", "Save connection settings under a name" },
	{ "principal", "Manage users and service accounts" },
	{ "token", "Create, rotate and revoke tokens" },
	{ "acl", "Manage and test permission rules" },
	{ "identity", "List and release worker identities" },
	{ NULL, NULL },
};

const struct term exit_codes[] = {
	{ "0", "Success." },
	{ "1", "Usage: the command line is wrong, or you declined a confirmation." },
	{ "2", "Not found: the task, queue or other object does not exist, or no worker could take a call." },
	{ "3", "Partial: only a part of the work was done, a task that you waited for did not succeed, or a check failed." },
	{ "4", "Unavailable: the broker is unreachable or did not answer in time. A change may or may not have been made." },
	{ "5", "Refused: the broker refused the request." },
	{ NULL, NULL },
};

const struct term environment_variables[] = {
	{ "HILLOCK_URL", "The broker to connect to, unless you give --server." },
	{ "HILLOCK_TOKEN_FILE", "A file with your token, unless you give --token-file." },
	{ "HILLOCK_TOKEN", "Your token itself, if there is no token file." },
	{ "HILLOCK_PRINCIPAL", "The principal to act as, unless you give --as." },
	{ "HILLOCK_VNET", "The namespace, unless you give --namespace." },
	{ "HILLOCK_CONTEXT", "The context, unless you give --context." },
	{ "HILLOCK_CONFIG", "The file that stores contexts. Default: ~/.config/hillock/config." },
	{ "HILLOCK_TLS_CA, HILLOCK_TLS_CERT, HILLOCK_TLS_KEY, HILLOCK_TLS_CRL, HILLOCK_TLS_SERVER_NAME, HILLOCK_TLS_OCSP_REQUIRED",
	  "Defaults for the options of the same names." },
	{ "HILLOCK_HEALTH_LISTEN", "HOST:PORT or :PORT, on which work and serve answer the HTTP health probes /healthz and /readyz." },
	{ "TRACEPARENT", "The W3C trace context that submit, call and publish continue." },
	{ "TZ", "The time zone in which times are printed and read. Default: this machine's zone." },
	{ "COLUMNS", "The width of tables on a terminal. Default: the terminal's width." },
	{ "NO_COLOR", "If it is not empty, tables have no colours." },
	{ NULL, NULL },
};

const char notation_text[] =
	"Options can stand before, between or after the arguments. A lone -- ends the options.\n"
	"A duration (D) needs a unit: 250ms, 5s, 5 min, 1.5h, 2d or 1h30m. A size counts in multiples of 1024: 512, 4k, 64KiB or 1 MB. "
	"A count (N) counts in multiples of 1000: 100, 20k or 1M.\n"
	"Tables print each time with its zone. JSON output gives times in milliseconds since 1970.\n"
	"A table fits the width of its terminal. If it has to, it hides empty and minor columns, prints times as ages such as 5m02s ago, and "
	"shortens names so that they still differ. An ellipsis marks each cut. To see everything, pipe the table into less -S or cat, or use "
	"-o json.\n"
	"Common synonyms work too: list for ls, delete for rm, get for show, update for set, and plurals such as queues for queue.";

static const struct command *first_of_noun(const char *noun, size_t len)
{
	for (size_t i = 0; cli_commands[i]; i++)
		if (strncmp(cli_commands[i]->noun, noun, len) == 0 && cli_commands[i]->noun[len] == '\0')
			return cli_commands[i];
	return NULL;
}

static const struct command *unlisted_noun(size_t index)
{
	for (size_t i = 0; cli_commands[i]; i++) {
		const char *noun = cli_commands[i]->noun;
		const struct subject *subject = subjects;
		while (subject->nouns && !choice_has(subject->nouns, noun))
			subject++;
		if (!subject->nouns && first_of_noun(noun, strlen(noun)) == cli_commands[i] && index-- == 0)
			return cli_commands[i];
	}
	return NULL;
}

const struct command *subject_noun(const struct subject *subject, size_t index)
{
	const char *noun = subject->nouns;
	if (!noun)
		return unlisted_noun(index);
	for (; index > 0; index--) {
		noun = strchr(noun, '|');
		if (!noun)
			return NULL;
		noun++;
	}
	const struct command *command = first_of_noun(noun, strcspn(noun, "|"));
	ENSURE(command != NULL);
	return command;
}

const struct command *command_next_of_noun(const struct command *command)
{
	bool passed = false;
	for (size_t i = 0; cli_commands[i]; i++) {
		if (passed && strcmp(cli_commands[i]->noun, command->noun) == 0)
			return cli_commands[i];
		passed = passed || cli_commands[i] == command;
	}
	return NULL;
}

const char *noun_summary(const struct command *command)
{
	for (const struct term *noun = nouns; noun->name; noun++)
		if (strcmp(noun->name, command->noun) == 0)
			return noun->text;
	return command->summary;
}
