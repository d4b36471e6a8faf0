/* wire/base/beacon.c: reading what anybody may have sent. A name that passes is safe to print. */
#include "beacon.h"

#include <strings.h>

bool beacon_name_ok(const char *name)
{
	size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_");
	return len <= 253 && name[len] == '\0';
}

bool beacon_read(struct span bytes, enum beacon_kind kind, struct beacon *out)
{
	if (bytes.len < sizeof *out)
		return false;
	memcpy(out, bytes.data, sizeof *out);
	if (out->kind != kind || out->name[BEACON_NAME - 1] || !beacon_name_ok(out->name))
		return false;
	return kind == BEACON_QUESTION || (out->name[0] && (out->tcp_port || out->tls_port));
}

bool beacon_asks_for(const struct beacon *question, const char *name)
{
	return !question->name[0] || strcasecmp(question->name, name) == 0;
}
