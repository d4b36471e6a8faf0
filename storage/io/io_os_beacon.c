/* storage/io/io_os_beacon.c: the answering side of find://. In the flow: beside the loop, which no datagram wakes.
 *
 * 1. A question gets at most one answer, which is no larger. Nothing is remembered of it.
 * 2. Only who is in a network that a listener serves gets one. The socket is bound to the group: nothing routed arrives there.
 * 3. The thread rests behind each datagram, so a flood overflows the socket and takes no core. */
#include "io_os_beacon.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

#include "io_os_impl.h"
#include "wire/base/beacon.h"
#include "wire/base/networks.h"

enum { DOORS_MAX = 16, REST_US = 200 };

struct io_beacon {
	int fd;
	pthread_t thread;
	_Atomic bool closing;
	_Atomic uint64_t broker;
	struct beacon answer; /* what all have in common */
	struct os_door doors[DOORS_MAX];
	size_t door_count;
};

static uint16_t port_at(const struct io_beacon *b, in_addr_t own, bool tls)
{
	for (const struct os_door *d = b->doors; d < b->doors + b->door_count; d++)
		if (d->tls == tls && (d->address == INADDR_ANY || d->address == own))
			return d->port;
	return 0;
}

/* Where we listen in the network of `asker`, with TLS if there is a choice; 0 = nowhere. */
static in_addr_t address_for(const struct io_beacon *b, in_addr_t asker)
{
	struct network networks[NETWORKS_MAX];
	in_addr_t best = 0;
	for (size_t i = networks_list(b->fd, networks); i-- > 0;) {
		for (size_t k = 0; k < b->door_count && network_has(networks[i], asker); k++) {
			in_addr_t own = b->doors[k].address == INADDR_ANY ? networks[i].own : b->doors[k].address;
			if (network_has(networks[i], own) && (!best || b->doors[k].tls))
				best = own;
		}
	}
	return best;
}

static void answer(struct io_beacon *b, struct sockaddr_in *asker, uint64_t echo)
{
	const struct in_pktinfo from = { .ipi_spec_dst = { address_for(b, asker->sin_addr.s_addr) } };
	struct beacon a = b->answer;
	a.echo = echo;
	a.broker = atomic_load(&b->broker);
	a.tcp_port = port_at(b, from.ipi_spec_dst.s_addr, false);
	a.tls_port = port_at(b, from.ipi_spec_dst.s_addr, true);
	if (!a.broker || !from.ipi_spec_dst.s_addr)
		return;
	_Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof from)] = { 0 };
	const struct cmsghdr head = { .cmsg_len = CMSG_LEN(sizeof from), .cmsg_level = IPPROTO_IP, .cmsg_type = IP_PKTINFO };
	memcpy(control, &head, sizeof head);
	memcpy(control + CMSG_LEN(0), &from, sizeof from);
	const struct msghdr message = { .msg_name = asker, .msg_namelen = sizeof *asker, .msg_iov = &(struct iovec){ &a, sizeof a },
					.msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control };
	(void)sendmsg(b->fd, &message, MSG_DONTWAIT); /* it asks again */
}

static void *serve(void *arg)
{
	struct io_beacon *b = arg;
	while (!atomic_load(&b->closing)) {
		struct beacon question;
		uint8_t bytes[sizeof question];
		struct sockaddr_in asker = { 0 };
		ssize_t got = recvfrom(b->fd, bytes, sizeof bytes, 0, (struct sockaddr *)&asker, &(socklen_t){ sizeof asker });
		if (got > 0 && beacon_read(span_of(bytes, (size_t)got), BEACON_QUESTION, &question) &&
		    beacon_asks_for(&question, b->answer.name))
			answer(b, &asker, question.echo);
		(void)usleep(REST_US);
	}
	return NULL;
}

static int start(struct io_beacon *b)
{
	const struct sockaddr_in group = { .sin_family = AF_INET, .sin_port = htons(BEACON_PORT), .sin_addr = { htonl(BEACON_GROUP) } };
	const int on = 1; /* all brokers of a machine hear each question */
	b->fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (b->fd < 0)
		return -errno;
	(void)setsockopt(b->fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
	int res = bind(b->fd, (const struct sockaddr *)&group, sizeof group) == 0 ? os_thread(&b->thread, serve, b) : -errno;
	if (res != 0)
		(void)close(b->fd);
	return res;
}

int io_beacon_open(struct io *io, const char *name, struct io_beacon **out)
{
	struct io_beacon *b = calloc(1, sizeof *b);
	ENSURE(b != NULL && beacon_name_ok(name));
	b->answer.kind = BEACON_ANSWER;
	(void)snprintf(b->answer.name, BEACON_NAME, "%s", name);
	b->door_count = os_doors(os_of(io), b->doors, DOORS_MAX);
	int res = b->door_count > 0 ? start(b) : -EAFNOSUPPORT;
	if (res == 0)
		*out = b;
	else
		free(b);
	return res;
}

void io_beacon_set(struct io_beacon *b, uint64_t broker)
{
	if (b)
		atomic_store_explicit(&b->broker, broker, memory_order_relaxed);
}

void io_beacon_close(struct io_beacon *b)
{
	if (!b)
		return;
	atomic_store(&b->closing, true);
	(void)shutdown(b->fd, SHUT_RD); /* says ENOTCONN, and ends recvfrom all the same */
	ENSURE(pthread_join(b->thread, NULL) == 0);
	(void)close(b->fd);
	free(b);
}
