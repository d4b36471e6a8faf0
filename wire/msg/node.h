/* wire/msg/node.h: frames between the brokers of a cluster, as wire/schema/node.fbs explains them.
 *
 * A batch is larger than a frame may be. So bytes follow their frame, padded to 8, and the header's `correlation` counts them. */
#pragma once

#include "frame.h"
#include "wire/base/sha256.h"

enum { NODE_VERSION = 1, NODE_URLS = 1024, NODE_RELEASE = 64, NODE_TEXT = 200, NODE_SETTINGS = 576, NODE_NAMES_BYTES = 128 };
enum node_frame {
	NODE_HELLO = 160, NODE_PROOF, NODE_REFUSAL, NODE_STATE, NODE_RAFT, NODE_GET, NODE_DATA, NODE_TAKE, NODE_TAKEN, NODE_PIECE, NODE_ACK,
	NODE_RELAY, NODE_ACTIVITY,
};

/* Bits in HELLO. Use one only where the peer has announced it. */
enum node_feature {
	NODE_PACES = 1,      /* it understands PIECE and ACK */
	NODE_PROVES_ALL = 2, /* it takes PROOF on an open link */
	NODE_OWN_TIMEOUT = 4, /* it works with a peer that has another election timeout */
};

enum node_flag {
	NODE_HAS_LOG = 1,
	NODE_LEADS = 2,
	NODE_SERVES = 4,
	NODE_WHOLE = 8,         /* it has every blob and segment, and no doubt */
	NODE_PULLS = 16,        /* a snapshot */
	NODE_SHORT = 32,        /* of room on its disk */
	NODE_STUCK = 64,        /* no room for the next entry */
	NODE_NAMES_YOU = 128,   /* among its members is the receiver's name */
	NODE_COUNTS_YOU = 256,  /* and number */
	NODE_SERVES_RANGES = 1 << 16, /* it answers a GET for a range of any segment */
	NODE_TRACKS_BLOBS = 512, /* it sends blobs_index */
	NODE_STALLED = 1024,    /* writes to its disk hang or fail */
	NODE_NO_LEADER = 2048,  /* it has a log, and follows no leader */
	NODE_KNOWS_STORE = 4096, /* it is empty, and has seen a node with a store */
	NODE_LIST_SHORT = 8192, /* it is first in its setting `cluster`, which omits a voter */
	NODE_NEEDS_LEADER = 16384, /* without the leader it would hear no majority of the voters */
	NODE_RELAYS = 1 << 17,  /* it takes RELAY */
	NODE_TAKES_BACK = 1 << 18, /* it takes RELAY_AGAIN */
	NODE_SERVES_HISTORY = 1 << 19, /* it answers a GET for its history, and sends history_gap_ms and purged_below */
	NODE_KNOWS_COPY = 1 << 20,     /* it has opened its store, and sends `copy` */
	NODE_LACKS_HISTORY = 1 << 21,  /* it is copying the history from another node, or is about to */
	NODE_HISTORY_AT_LIMIT = 1 << 22, /* its history has lost tasks to history_max */
	NODE_DISOWNS_YOU = 1 << 23,      /* it has or had a member with the receiver's name, and no voter has that name now */
	NODE_BACKS_UP = 1 << 24,         /* a backup of it is running, so the leader answers each of its states at once */
	NODE_TAKES_CORDON = 1 << 25,     /* it obeys NODE_CORDONS_YOU and NODE_UNCORDONS_YOU */
	NODE_CORDONED = 1 << 26,         /* it should lead only if no other node can */
	NODE_CORDONS_YOU = 1 << 27,      /* these two are orders of the leader, each in one state */
	NODE_UNCORDONS_YOU = 1 << 28,
};

/* Texts are cut to size, and what is not printable in them is '?'. */
struct node_greeting {
	uint16_t version_min, version_max;
	bool bulk;
	uint32_t election_ms, features;
	uint8_t secret[SHA256_BYTES];
	char text[NODE_TEXT];
	uint64_t client_store;
};
/* A node's TLS certificate chain. expires_ms 0: it has none, or does not report it. `expired` is by that node's own clock. */
struct node_certificate { uint64_t expires_ms; bool expired; };
/* The leader's view of the members. */
enum { NODE_ROWS = 10 };
struct node_row {
	char name[64], role[12], state[16];
	bool counts; /* towards a majority, now */
	bool may_stop;
	uint64_t lag;
	struct node_certificate certificate;
};
struct node_report { uint32_t count /* 0: there is none */, voters, may_lose, short_lists; struct node_row rows[NODE_ROWS]; };

/* Why a leader was elected. The values are sent between nodes, and a later version may have more. */
enum election_cause {
	ELECTION_UNKNOWN, ELECTION_START, ELECTION_TRANSFER, ELECTION_DISK_FULL, ELECTION_DISK_SLOW, ELECTION_SILENT, ELECTION_DISCONNECTED,
	ELECTION_NO_MAJORITY,
};
enum { NODE_ELECTIONS = 32 /* are remembered */, NODE_ELECTIONS_ALARMING = 3 /* unplanned ones in an hour */ };
struct node_election { uint64_t term, age_ms, winner, previous; uint8_t cause; };

struct node_state {
	uint64_t id, store, incarnation, term, index, lag, disk_free, wall_ms, blobs_decided, checkpoint, time_ms, time_term, history_gap_ms;
	uint32_t flags, format, sum, subscriptions, purged_below;
	char release[NODE_RELEASE], urls[NODE_URLS], settings[NODE_SETTINGS];
	uint64_t blobs_index, copy;
	uint8_t names[NODE_NAMES_BYTES];
	struct node_certificate certificate;
	struct node_report report;
	uint64_t sent_ms, echo_ms, confirmed_index, memory_cap;
	uint32_t election_count;
	struct node_election elections[NODE_ELECTIONS];
};
struct node_raft { uint8_t kind; bool yes; uint64_t from, to, term, place_index, place_term, commit, round, sent_ms; uint8_t cause; };
struct node_file { uint64_t ticket, number, offset, size; uint8_t kind, digest[SHA256_BYTES]; uint16_t code; };
struct node_piece { uint8_t lane; bool restart; uint64_t total, flight, sent_us; };

struct node_msg {
	uint16_t kind; /* enum node_frame; a later version may have more */
	struct span bytes;
	union {
		struct node_greeting greeting;
		struct node_state state;
		struct node_raft raft;
		struct node_file file;
		struct node_piece piece;
	};
};

void node_encode(struct buf *out, const struct node_msg *m);
/* One message of at most `max` bytes from the start of `in`, which is 8-aligned. *size: what it takes; with ERR_AGAIN, at least. */
enum err node_decode(struct span in, size_t max, struct node_msg *out, size_t *size, char text[128]) MUST_CHECK;
