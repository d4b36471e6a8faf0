/* plugin_host PLUGIN URL close|keep: uses plugin.c on a thread, unloads it, and then does all that could still run its code. Prints
 * whether the plugin is still loaded. For test_unload.py. */
#include <dirent.h>
#include <dlfcn.h>
#include <netdb.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

bool look_up_hangs(void);

static atomic_bool hangs, used, unloaded;
static int (*use)(const char *url, bool keep);

static void require(bool condition, const char *what)
{
	if (condition)
		return;
	(void)printf("failed: %s\n", what);
	exit(1);
}

static void wait_for(const atomic_bool *flag)
{
	while (!*flag)
		(void)usleep(1000);
}

bool look_up_hangs(void)
{
	return hangs;
}

/* Replaces the system's resolver. A name is 127.0.0.1, but the answer comes only after dlclose. */
int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out)
{
	int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
	*(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
	if (hints->ai_flags & AI_NUMERICHOST)
		return real(host, port, hints, out);
	hangs = true;
	wait_for(&unloaded);
	return real("127.0.0.1", port, hints, out);
}

/* It ends after dlclose, when the destructors of thread-local data would run. */
static void *user(void *arg)
{
	char **argv = arg;
	require(use(argv[2], strcmp(argv[3], "keep") == 0) == 0, "use");
	used = true;
	wait_for(&unloaded);
	return NULL;
}

static int count_threads(void)
{
	DIR *tasks = opendir("/proc/self/task");
	int count = 0;
	for (const struct dirent *entry; tasks && (entry = readdir(tasks));)
		count += entry->d_name[0] != '.';
	require(tasks && closedir(tasks) == 0, "/proc/self/task");
	return count;
}

int main(int argc, char **argv)
{
	pthread_t thread;
	int status = 1;
	void *plugin = argc == 4 ? dlopen(argv[1], RTLD_NOW) : NULL;
	require(plugin != NULL, "dlopen");
	*(void **)&use = dlsym(plugin, "use");
	require(pthread_create(&thread, NULL, user, argv) == 0, "pthread_create");
	wait_for(&used);
	require(dlclose(plugin) == 0, "dlclose");
	unloaded = true;
	require(pthread_join(thread, NULL) == 0, "pthread_join");
	while (count_threads() > 1)
		(void)usleep(1000);
	pid_t child = fork();
	if (child == 0)
		_exit(0);
	require(waitpid(child, &status, 0) == child && status == 0, "fork");
	(void)puts(dlopen(argv[1], RTLD_NOW | RTLD_NOLOAD) ? "loaded" : "unloaded");
	return 0;
}
