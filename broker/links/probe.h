/* broker/links/probe.h: checks that the tcp:// URL in cluster_advertise does not lead to another service or another broker.
 *
 * A client of version 0.2.0 uses any broker that answers at an address that it has learned. TLS clients check the certificate instead.
 * The probe dials the URL as if it were a link, and the client port of a node answers such a HELLO with the number of its store.
 *
 * 1. The URL is withheld until the first probe has ended, and while something else answers there.
 * 2. A URL that does not connect is still named: clients may reach what this machine cannot, for example behind NAT. */
#pragma once

#include "link.h"

enum probe_result { PROBE_PENDING, PROBE_UNREACHABLE, PROBE_OWN, PROBE_OTHER };

struct probe {
	struct node_address target; /* an empty URL: there is nothing to check */
	enum probe_result result;
	uint64_t next_ms;           /* UINT64_MAX: a probe is under way, or no more is needed */
};

/* `advertised`: URLs with commas between them. */
void probe_open(struct probe *p, const char *advertised);
/* Dials if a probe is due. */
void probe_tick(struct probe *p, struct links *links, uint64_t now_ms);
static inline bool link_is_probe(const struct node_link *l) { return l->dialled && !l->peer.name[0]; }
/* Takes the result from a probe's link that has ended. Returns true if the result has changed. */
bool probe_ended(struct probe *p, const struct node_link *l, uint64_t store, uint64_t now_ms);
/* Copies the URLs of `advertised` that may be named to clients now. */
void probe_filter(const struct probe *p, const char *advertised, char out[NODE_URLS]);
/* Appends what the client port of a node with this store answers to the HELLO of a link. */
void probe_answer(struct buf *out, uint64_t store);
