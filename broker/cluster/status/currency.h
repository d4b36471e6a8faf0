/* broker/cluster/status/currency.h: up to which moment this node's disk has everything that the cluster has confirmed, for backups.
 *
 *   state with sent_ms -> the leader echoes that with its applied index, if it has its lease -> this disk has that entry -> file "probe"
 *
 * The echo shows that the leader named its index after that moment, so no clocks are compared and no delay can mislead. */
#pragma once

#include "broker/links/link.h"
#include "wire/base/currency.h"

struct node;

enum { CURRENCY_BACKUP_MS = 100 }; /* between two states, and between two notes, while a backup runs */

struct currency {
	uint64_t current_ms, current_date_ms;   /* As in struct currency_note. */
	struct { uint64_t ms, index; } goal;    /* The next such moment, and the entry that it needs. ms 0: there is none. */
	struct { uint64_t since_ms, last_ms; } old_leader; /* The first and the last of an unbroken series of states without an echo. */
	bool backs_up;                          /* Another process has pinned the data directory. */
};

void currency_load(struct node *n);
void currency_tick(struct node *n);
void currency_fill_state(const struct node *n, const struct node_link *l, struct node_state *state);
void currency_hear(struct node *n, const struct node_state *state); /* Of a node of this cluster. */
struct currency_note currency_note_of(const struct node *n);
