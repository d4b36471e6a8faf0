/* tools/cmd/up/up_login.c: the first token of a container, and the message that says how to log in. See up_container.h.
 *
 * The token is never printed, because more people can read a container's log than can run commands in it. */
#include "up_container.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/random.h>
#include <unistd.h>

bool up_token_create(const char *dir, const char *file)
{
	if (access(file, F_OK) == 0)
		return true;
	struct path fresh = path_of(dir, "admin.token", ".new");
	unsigned long long random[5];
	ENSURE(getrandom(random, sizeof random, 0) == sizeof random);
	(void)unlink(fresh.text);
	int fd = open(fresh.text, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0)
		return copy_failed(fresh.text, "create");
	/* Durable before the broker reads it: a crash must not leave a closed broker whose token is lost. */
	bool good = (dprintf(fd, "hlk1_%016llx_%016llx%016llx%016llx%016llx\n", random[0] | 1, random[1], random[2], random[3], random[4]) > 0 &&
		     fsync(fd) == 0 && rename(fresh.text, file) == 0) || copy_failed(fresh.text, "write");
	explicit_bzero(random, sizeof random);
	(void)close(fd);
	return good && copy_sync_dir(dir);
}

/* "docker exec ID". By default the host name of a container is the start of its id. */
static void exec_command(char out[64])
{
	char host[HOST_NAME_MAX + 1] = "";
	bool is_id = gethostname(host, sizeof host - 1) == 0 && strlen(host) == 12 && strspn(host, "0123456789abcdef") == 12;
	(void)snprintf(out, 64, "%s exec %.12s", access("/run/.containerenv", F_OK) == 0 ? "podman" : "docker", is_id ? host : "CONTAINER");
}

/* The address as seen from the host, if the port is published under the same number. */
static struct path from_host(const char *url)
{
	struct path out;
	const char *any = strstr(url, "://0.0.0.0:");
	if (any)
		(void)snprintf(out.text, sizeof out.text, "%.*s://127.0.0.1%s", (int)(any - url), url, strrchr(url, ':'));
	else
		(void)snprintf(out.text, sizeof out.text, "%s", url);
	return out;
}

static void print_quoted(FILE *out, const char *word)
{
	bool plain = !word[strspn(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-")];
	(void)fputs(plain ? "" : "'", out);
	for (; *word; word++)
		(void)(*word == '\'' ? fputs("'\\''", out) : fputc(*word, out));
	(void)fputs(plain ? "" : "'", out);
}

static void print_login(FILE *out, const char *token_file, enum up_access access)
{
	char exec[64];
	exec_command(exec);
	if (access == UP_OPEN) {
		(void)fputs("Authentication is off: every client that reaches these ports has all rights.\n", out);
	} else if (access == UP_TOKEN_WORKS) {
		(void)fputs("Paste the administrator's token into the console, or set HILLOCK_TOKEN to it for the hillock command\n"
			    "and the client libraries. This prints it, now or later:\n\n", out);
		(void)fprintf(out, "  %s cat ", exec);
		print_quoted(out, token_file);
		(void)fputc('\n', out);
	} else {
		if (token_file[0])
			(void)fprintf(out, "The token in %s is not valid: it was revoked, or the store already had principals.\n", token_file);
		(void)fprintf(out, "You need a token to log in. This creates an administrator and prints its token:\n\n"
			      "  %s hillock principal add NAME --admin --with-token\n", exec);
	}
	(void)fprintf(out, "\nCommands inside the container need no token:\n\n  %s hillock stats\n", exec);
}

void up_greet(struct cli *cli, const struct up_plan *plan, const char *console_url, enum up_access access)
{
	struct path console = from_host(console_url), broker = from_host(plan->broker_url);
	if (cli->out.format != OUTPUT_TABLE) {
		output_line(&cli->out, json_pack("{ss ss sb ss?}", "console", console.text, "broker", broker.text, "open", access == UP_OPEN,
						 "token_file", access == UP_TOKEN_WORKS ? plan->token_file.text : NULL));
		return;
	}
	char *text = NULL;
	size_t len = 0;
	FILE *out = open_memstream(&text, &len);
	ENSURE(out != NULL);
	(void)fprintf(out, "Hillock is running. If you published its ports under the same numbers:\n\n  console  %s\n  broker   %s\n\n",
		      console.text, broker.text[0] ? broker.text : "(no network address)");
	print_login(out, plan->token_file.text, access);
	ENSURE(fclose(out) == 0);
	if (say_is_json())
		say_at(SAY_INFO, "%s", text);
	else
		(void)printf("\n%s\n", text);
	(void)fflush(stdout);
	free(text);
}
