/* clientlib/client/resolve.c: names to addresses without waiting. In the flow: net.c -> RESOLVE (a thread) -> wake_fd -> net.c.
 *
 * A look-up by the system's resolver cannot be interrupted, so it runs in a thread that shares nothing with the client but one
 * job. Whoever of the two lets go of the job last frees it: a client can be closed while a look-up hangs.
 *
 * 1. The client reads the outcome only after it has seen `done`, which the thread sets last.
 * 2. The thread takes no signals; they are the program's. */
#include "resolve.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <unistd.h>

#include "module.h"
#include "wire/base/base.h"

struct resolve_job {
	_Atomic uint32_t refs;
	_Atomic bool done;
	int wake_fd; /* of its own: outlives the client's */
	int result;
	struct addrinfo *addresses;
	char *host, *port;
	bool finds;
	struct find find;
};

void resolve_drop(struct resolve_job *job)
{
	if (!job || atomic_fetch_sub(&job->refs, 1) > 1)
		return;
	if (job->addresses)
		freeaddrinfo(job->addresses);
	if (job->wake_fd >= 0)
		(void)close(job->wake_fd);
	free(job->host);
	free(job->port);
	free(job);
}

static void *look_up(void *arg)
{
	struct resolve_job *job = arg;
	const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV };
	const uint64_t one = 1;
	struct find *f = &job->find;
	if (job->finds) {
		find_run(f);
		job->result = f->code ? EAI_FAIL : getaddrinfo(f->host, f->port, &hints, &job->addresses);
	} else {
		job->result = getaddrinfo(job->host, job->port, &hints, &job->addresses);
	}
	if (job->result != 0)
		job->addresses = NULL;
	atomic_store(&job->done, true);
	ssize_t written = write(job->wake_fd, &one, sizeof one);
	(void)written;
	resolve_drop(job);
	return NULL;
}

bool thread_start(pthread_t *thread, void *(*run)(void *), void *arg)
{
	sigset_t all, before;
	(void)sigfillset(&all);
	(void)pthread_sigmask(SIG_SETMASK, &all, &before);
	bool started = pthread_create(thread, NULL, run, arg) == 0;
	(void)pthread_sigmask(SIG_SETMASK, &before, NULL);
	return started;
}

struct resolve_job *resolve_start(const char *host, const char *port, const struct find *find, int wake_fd)
{
	struct resolve_job *job = calloc(1, sizeof *job);
	ENSURE(job != NULL);
	job->host = strdup(host);
	job->port = strdup(port);
	ENSURE(job->host && job->port);
	job->finds = find != NULL;
	if (find)
		job->find = *find;
	job->wake_fd = fcntl(wake_fd, F_DUPFD_CLOEXEC, 0);
	job->refs = 2;
	pthread_t thread;
	module_pin();
	if (job->wake_fd >= 0 && thread_start(&thread, look_up, job)) {
		(void)pthread_detach(thread);
		return job;
	}
	job->refs = 1;
	resolve_drop(job);
	return NULL;
}

bool resolve_done(struct resolve_job *job, int *result, struct addrinfo **addresses, struct find *find)
{
	if (!atomic_load(&job->done))
		return false;
	if (find)
		*find = job->find;
	*result = job->result;
	*addresses = job->addresses;
	job->addresses = NULL; /* the caller's */
	return true;
}
