/* broker/daemon/own_address.c: see own_address.h. */
#include "own_address.h"

#include <strings.h>

#include "broker/links/address.h"
#include "host.h"
#include "lookup.h"
#include "own_name.h"

enum { LOOK_MS = 500, LOOKS_PER_LINE = 60 };

static bool same_first_label(const char *a, const char *b)
{
	size_t len = strcspn(a, ".");
	return len == strcspn(b, ".") && strncasecmp(a, b, len) == 0;
}

static void log_wait(const struct config *c, struct note *note, const char *host, const char *found)
{
	char text[NOTE_TEXT_BYTES];
	(void)snprintf(text, sizeof text, "waiting until this name resolves to an address of this machine; if it never will, put an address in %s",
		       c->cluster_count > 0 ? "cluster_listen and listen" : "listen");
	NOTE(note, NOTE_WARN, "main", "own_name", NOTE_STR("name", host), NOTE_STR("resolves_to", found[0] ? found : "nothing"),
	     NOTE_STR("text", text));
}

static void wait_for(const struct config *c, struct note *note, const char *url)
{
	char host[NODE_URL], machine[HOST_NAME_BYTES], found[LOOKUP_ADDRESS_BYTES], logged[LOOKUP_ADDRESS_BYTES] = "";
	if (!own_name_in(url, host))
		return;
	host_name(machine);
	if (c->cluster_count == 0 && !same_first_label(host, machine) && !same_first_label(host, c->node))
		return;
	uint32_t looks = 0;
	for (; !lookup_pin_local(host, found); looks++) {
		if (looks % LOOKS_PER_LINE == 0 || strcmp(found, logged) != 0)
			log_wait(c, note, host, found);
		memcpy(logged, found, sizeof logged);
		host_sleep_ms(LOOK_MS);
	}
	if (looks > 0)
		NOTE(note, NOTE_INFO, "main", "own_name_found", NOTE_STR("name", host), NOTE_STR("resolves_to", found));
}

void own_address_wait(const struct config *c, struct note *note)
{
	for (uint32_t i = 0; i < c->cluster_count; i++) {
		struct node_address member;
		ENSURE(!address_read(c->cluster[i], &member));
		if (strcmp(member.name, c->node) == 0)
			wait_for(c, note, c->cluster_listen[0] ? c->cluster_listen : member.url);
	}
	for (uint32_t i = 0; i < c->listen_count; i++)
		wait_for(c, note, c->listen[i]);
}
