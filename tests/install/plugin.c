/* A plugin that uses the library, for test_unload.py. */
#include <hillock.h>
#include <stdlib.h>

int use(const char *url, bool keep);
bool look_up_hangs(void); /* in the host */

static struct hlk *kept;

static void complete(struct hlk *client, struct hlk_task *task, void *ctx)
{
	(void)client, (void)ctx;
	(void)hlk_complete(task, "", 0);
}

/* Runs a task in a pool, unless the look-up hangs. `keep` leaves the client open until the plugin is unloaded. */
int use(const char *url, bool keep)
{
	struct hlk *client;
	int code = hlk_open(&(struct hlk_options){ .url = url, .tls_ca = getenv("CA") }, &client, NULL);
	if (code != HLK_OK)
		return code;
	while (code == HLK_OK && !look_up_hangs() && !hlk_connected(client))
		code = hlk_refused(client) == HLK_OK ? hlk_run(client, 1) : hlk_refused(client);
	if (hlk_connected(client))
		code = hlk_submit_wait(client, &(struct hlk_submit_options){ .type = "t" }, "", 0, 60000, NULL, NULL);
	if (hlk_connected(client) && code == HLK_OK)
		code = hlk_worker_run_pool(client, &(struct hlk_serve_options){ .type = "t", .task = complete }, 2, 1);
	if (keep)
		kept = client;
	else
		hlk_close(client, 0);
	return code;
}

__attribute__((destructor)) static void unload(void)
{
	hlk_close(kept, 0);
}
