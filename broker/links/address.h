/* broker/links/address.h: "NAME=URL": a node and where the others dial it, in the settings and among the members in the log. */
#pragma once

#include "storage/raft/members.h"

enum { NODE_NAME = 64, NODE_URL = 270, NODES_MAX = 9 };
_Static_assert(NODE_NAME + NODE_URL <= RAFT_LABEL && (int)NODES_MAX < (int)RAFT_MEMBERS_MAX, "a node fits, and so does its successor");

struct node_address { char name[NODE_NAME], url[NODE_URL]; };

/* NULL, or what is wrong, static. A URL without a port gets 4335. */
const char *address_read(const char *text, struct node_address *out);
void address_label(const struct node_address *a, char out[RAFT_LABEL]);
bool label_is_of(const char *label, const char *name);

/* Of tcp://HOST:PORT and tls://HOST:PORT. */
struct span url_host(const char *url); /* with its brackets */
static inline bool url_is_tls(const char *url) { return strncmp(url, "tls://", 6) == 0; }
bool url_is_everywhere(const char *url);
