/* clientlib/client/resolve_find.c: the asking side of find://. In the flow: net.c -> resolve.c (a thread) -> FIND -> an address.
 *
 * 1. The first answer does not win: all get some rounds, and of different brokers none is taken.
 * 2. An answer has no say in how it is dialled, beyond what the asker allows, and leads only to the address that it came from. */
#include "resolve_find.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdarg.h>
#include <unistd.h>

#include "client.h"
#include "wire/base/networks.h"

enum { ROUND_US = 100 * 1000, ROUNDS_MIN = 3, ROUNDS_MAX = 7, HEARD_MAX = 8, READS_MAX = 4096 };

struct heard { struct beacon answer; char host[INET_ADDRSTRLEN]; };
struct search {
	struct find *find;
	struct beacon question;
	int fd, error;                 /* error: why no question got out; 0 = one did */
	struct heard first, other;     /* other: of another broker */
	struct heard ways[HEARD_MAX];  /* to the first, that may be taken */
	uint32_t way_count;
};

static void ask(struct search *s)
{
	const struct sockaddr_in group = { .sin_family = AF_INET, .sin_port = htons(BEACON_PORT), .sin_addr = { htonl(BEACON_GROUP) } };
	struct network networks[NETWORKS_MAX];
	for (size_t i = 0, count = networks_list(s->fd, networks); i < count; i++) {
		bool sent = setsockopt(s->fd, IPPROTO_IP, IP_MULTICAST_IF, &networks[i].own, sizeof networks[i].own) == 0 &&
			    sendto(s->fd, &s->question, sizeof s->question, 0, (const struct sockaddr *)&group, sizeof group) > 0;
		s->error = sent || !s->error ? 0 : errno;
	}
}

/* False: nothing waits. */
static bool hear(struct search *s)
{
	struct heard h;
	uint8_t bytes[sizeof h.answer];
	struct sockaddr_in from;
	ssize_t got = recvfrom(s->fd, bytes, sizeof bytes, 0, (struct sockaddr *)&from, &(socklen_t){ sizeof from });
	if (got < 0 || !beacon_read(span_of(bytes, (size_t)got), BEACON_ANSWER, &h.answer) || h.answer.echo != s->question.echo ||
	    !beacon_asks_for(&s->question, h.answer.name))
		return got >= 0;
	ENSURE(inet_ntop(AF_INET, &from.sin_addr, h.host, sizeof h.host) != NULL);
	if (!s->first.host[0])
		s->first = h;
	if (h.answer.broker != s->first.answer.broker)
		s->other = h;
	else if (s->way_count < HEARD_MAX && ((s->find->may_tcp && h.answer.tcp_port) || (s->find->may_tls && h.answer.tls_port)))
		s->ways[s->way_count++] = h;
	return true;
}

PRINTF_LIKE(3, 4) static void fail(struct find *f, int code, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	(void)vsnprintf(f->why, sizeof f->why, format, args);
	va_end(args);
	f->code = code;
}

static void choose(const struct search *s, struct find *f)
{
	if (s->error) {
		fail(f, HLK_NETWORK, "cannot search the local network: %s", strerror(s->error));
	} else if (!s->first.host[0]) {
		fail(f, HLK_NETWORK, "no broker%s%.100s answers on the local network; it needs announce_open, or announce and a listen address in "
		     "this network, and firewalls must allow UDP port %d",
		     f->name[0] ? " named " : "", f->name, BEACON_PORT);
	} else if (s->other.host[0]) {
		fail(f, HLK_INVALID_INPUT,
		     "several brokers answer, such as %.100s at %s and %.100s at %s; use find://NAME with a name that only one announces",
		     s->first.answer.name, s->first.host, s->other.answer.name, s->other.host);
	} else if (s->way_count == 0) {
		fail(f, HLK_SECURITY, "%.100s at %s offers %s", s->first.answer.name, s->first.host,
		     !f->may_tcp ? "no TLS, which a discovered broker needs when credentials or TLS settings are given" :
		     tls_built() ? "only TLS: " FIND_SAY_NAME : "only TLS, and this library was built without it");
	} else {
		const struct heard *h = &s->ways[f->turn % s->way_count];
		f->tls = !f->may_tcp || !h->answer.tcp_port;
		memcpy(f->name, h->answer.name, sizeof f->name);
		memcpy(f->host, h->host, sizeof f->host);
		(void)snprintf(f->port, sizeof f->port, "%u", f->tls ? h->answer.tls_port : h->answer.tcp_port);
	}
}

void find_run(struct find *f)
{
	struct search s = { .find = f, .question = { .kind = BEACON_QUESTION }, .error = ENETDOWN };
	memcpy(s.question.name, f->name, sizeof f->name);
	s.fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	bool ready = s.fd >= 0 && getentropy(&s.question.echo, sizeof s.question.echo) == 0;
	s.error = ready ? s.error : errno;
	for (int round = 0; ready && round < (s.first.host[0] ? ROUNDS_MIN : ROUNDS_MAX); round++) {
		ask(&s);
		(void)usleep(ROUND_US);
		for (int reads = 0; reads < READS_MAX && hear(&s);)
			reads++;
	}
	if (s.fd >= 0)
		(void)close(s.fd);
	choose(&s, f);
}
