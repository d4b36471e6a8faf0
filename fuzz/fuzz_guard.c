/* fuzz/fuzz_guard.c: any text as a host, an origin, an address, X-Forwarded-For and a token.
 *
 * Properties: a host holds nothing that parts a URL; an address is printed as it is read; nothing that a caller writes in front of its
 * proxy's word changes who it is; the broker is never shown a token that is trimmed to nothing. */
#include <ctype.h>

#include "text.h"
#include "tools/gateway/guard_text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void as_forwarded(struct span bytes)
{
	struct net proxy, caller;
	struct buf list = { 0 };
	ENSURE(net_read("10.0.0.0/9", &proxy) && net_read("10.128.0.7", &caller));
	struct in6_addr ip = proxy.ip;
	ENSURE(forwarded_read(bytes, &proxy, 1, &ip) || nets_have(&proxy, 1, &ip));
	buf_append(&list, bytes.data, bytes.len);
	buf_append(&list, ", 10.128.0.7", 12);
	ip = proxy.ip;
	ENSURE(forwarded_read(buf_span(&list), &proxy, 1, &ip) && forwarded_read(bytes, &proxy, 1, &ip) && nets_have(&caller, 1, &ip));
	buf_free(&list);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct span bytes = span_of(data, size), host = host_of(bytes);
	struct in6_addr ip, again;
	struct net net;
	char from[FROM_BYTES], *text = text_copy(data, size);
	ENSURE(text != NULL);
	for (size_t i = 0; i < host.len; i++)
		ENSURE(host.data[i] > ' ' && !strchr("/@?#\\,", host.data[i]));
	if (ip_read(bytes, &ip)) {
		ip_print(&ip, 65535, from);
		ENSURE(ip_read(span_str(from), &again) && IN6_ARE_ADDR_EQUAL(&ip, &again));
	}
	ENSURE(!net_read(text, &net) || (net.bits <= 128 && nets_have(&net, 1, &net.ip)));
	ENSURE(!origin_host(text) || !strchr(origin_host(text), '/'));
	ENSURE(token_fault(bytes) || strlen(text) == size);
	const char *visible = token_shown(text);
	while (*visible && !isgraph((uint8_t)*visible))
		visible++;
	ENSURE(*visible && (token_end_ms(text) == UINT64_MAX || token_shown(text) == text));
	as_forwarded(bytes);
	free(text);
	return 0;
}
