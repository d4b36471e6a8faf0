/* wire/base/local_address.c: see local_address.h. */
#include "local_address.h"

#include <arpa/inet.h>
#include <strings.h>

enum { BEGINS_WITH_127 = LOOPBACK_IPV4 | LOOPBACK_IPV4_LEGACY | LOOPBACK_LOOKALIKE };
enum { NUMERIC_HOST_MAX = 63 };

/* The text behind `prefix`, or NULL if the text begins otherwise. */
static const char *after_prefix(const char *text, const char *prefix)
{
	const size_t length = strlen(prefix);
	return strncmp(text, prefix, length) == 0 ? text + length : NULL;
}

/* The host at the start of HOST[:PORT][/PATH]. `ends` has the characters that end it, unless it is in brackets. */
static struct span leading_host(const char *address, const char *ends)
{
	ENSURE(address != NULL);

	const char *bracket = address[0] == '[' ? strchr(address, ']') : NULL;
	return span_of(address, bracket ? (size_t)(bracket + 1 - address) : strcspn(address, ends));
}

static bool host_has_form(struct span host, unsigned forms)
{
	return (loopback_form_of(host) & forms) != 0;
}

/* `host` begins with "127.". */
static enum loopback_form ipv4_form_of(struct span host)
{
	char text[NUMERIC_HOST_MAX + 1] = "";
	struct in_addr address;
	if (host.len > NUMERIC_HOST_MAX)
		return LOOPBACK_LOOKALIKE;

	/* Both library functions stop at a zero byte, and inet_aton also at a space. Neither may hide the rest of a name. */
	memcpy(text, host.data, host.len);
	if (strspn(text, "0123456789abcdefABCDEFxX.") != host.len)
		return LOOPBACK_LOOKALIKE;

	if (strcmp(text, "127.0.0.1") == 0)
		return LOOPBACK_IPV4_USUAL;
	if (inet_pton(AF_INET, text, &address) == 1)
		return LOOPBACK_IPV4_OTHER;
	return inet_aton(text, &address) ? LOOPBACK_IPV4_LEGACY : LOOPBACK_LOOKALIKE;
}

enum loopback_form loopback_form_of(struct span host)
{
	const struct span name = span_str("localhost"), network = span_str("127.");

	if (span_eq(host, span_str("[::1]")))
		return LOOPBACK_IPV6;
	if (span_eq(host, name))
		return LOOPBACK_NAME;
	if (host.len == name.len && strncasecmp((const char *)host.data, (const char *)name.data, name.len) == 0)
		return LOOPBACK_NAME_UPPER;

	const bool begins_with_127 = host.len >= network.len && span_eq(span_sub(host, 0, network.len), network);
	return begins_with_127 ? ipv4_form_of(host) : LOOPBACK_NONE;
}

bool peer_is_loopback(const char *peer)
{
	return host_has_form(leading_host(peer, ":/"), LOOPBACK_IPV4 | LOOPBACK_IPV6);
}

bool listen_address_is_local(const char *address)
{
	const struct span host = leading_host(address, ":/");
	const bool has_port = address[host.len] == ':';

	/* Released brokers accept a lookalike such as 127.0.0.1.nip.io, so a working configuration may depend on it. */
	return host_has_form(host, BEGINS_WITH_127) || (has_port && host_has_form(host, LOOPBACK_NAME | LOOPBACK_IPV6));
}

bool url_is_local(const char *url)
{
	const char *address = after_prefix(url, "tcp://");
	if (!address)
		address = after_prefix(url, "tls://");

	return address ? listen_address_is_local(address) : after_prefix(url, "unix://") != NULL;
}

/* Judges the first URL of a list. */
static bool first_url_exposes_clear_text(const char *urls)
{
	const char *address = after_prefix(urls, "tcp://");
	if (!address)
		return !after_prefix(urls, "tls://") && !after_prefix(urls, "unix://");

	const enum loopback_form form = loopback_form_of(leading_host(address, ":/,"));
	return form == LOOPBACK_NONE || form == LOOPBACK_LOOKALIKE;
}

bool clear_text_stays_local(const char *urls)
{
	for (const char *at = urls; !first_url_exposes_clear_text(at); at++) {
		at = strchr(at, ',');
		if (!at)
			return true;
	}
	return false;
}

bool url_is_https_or_loopback(const char *url)
{
	const char *address = after_prefix(url, "https://");
	if (address)
		return address[0] != '\0';

	address = after_prefix(url, "http://");
	if (!address)
		return false;

	/* Only a port may follow the host: in "http://localhost:80@example.com", the host is example.com. */
	const struct span host = leading_host(address, ":/");
	const char *rest = address + host.len;
	if (rest[0] == ':')
		rest += 1 + strspn(rest + 1, "0123456789");
	return (rest[0] == '\0' || rest[0] == '/') && host_has_form(host, LOOPBACK_IPV4_USUAL | LOOPBACK_IPV6 | LOOPBACK_NAME);
}
