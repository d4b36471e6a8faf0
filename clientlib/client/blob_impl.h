/* clientlib/client/blob_impl.h: transfers of blobs, as the files of the client library see them. Private.
 *
 *   source -> blob_put.c -> BLOB_CHUNK -> link.out          BLOB_DATA -> blob_get.c -> sink
 *
 * blob.c owns the list of transfers and tells their ends; spill.c makes uploads of payloads that are too big for a frame.
 *
 * 1. A transfer is told its end in blob_step alone, once; whoever finds that it is over only marks it (blob_over).
 * 2. `wire` is its number in this connection, 0 while it has not been asked for there. What it needs to go on is in the struct.
 * 3. At most BLOB_UPLOADS uploads and BLOB_READS downloads are under way; the others wait in order. The library's own downloads have
 *    BLOB_READS places of their own, because the program's streams may be waiting for them. */
#pragma once

#include "wire/base/sha256.h"
#include "client.h"

enum {
	BLOB_UPLOADS = 4, BLOB_READS = 8,
	BLOB_HASH_STEP = 2 << 20,        /* hashed in one hlk_process, by each of at most two transfers */
	BLOB_QUEUED_MAX = 512 << 10,     /* no more chunks while so much waits for the socket: other frames go first */
	BLOB_CHUNKS_STEP = 16,           /* chunks of one hlk_process */
	BLOB_WINDOW = 4 << 20,
	BLOB_MEMORY = 64 << 20,          /* of a download to memory, where nobody says more */
	BLOB_LATER_MS = 20,              /* a stream that has nothing yet is asked again after this */
	BLOB_AGAIN_MS = 1000,            /* a patient upload that met a full broker is asked for again after this */
	BLOB_PATH_BYTES = 4096,
};

enum transfer_state { TRANSFER_HASHING, TRANSFER_LOCAL, TRANSFER_WAITING, TRANSFER_ASKED, TRANSFER_MOVING, TRANSFER_ENDING };

struct transfer {
	struct transfer *next;
	uint32_t id, wire, correlation;
	enum transfer_state state;
	bool up, over, digest_known, sent_any, direct, patient;
	bool spilled;                    /* the library uploads it in place of a payload that is too large for a frame */
	bool fetches;                    /* the library downloads it for a handler, or a handler waits for it: `fn` is direct (waits.h) */
	hlk_blob_fn *fn;
	void *ctx;
	hlk_blob_progress_fn *progress;
	void *progress_ctx;
	uint64_t notices;                /* how often the broker has said that blobs are moving between nodes */
	uint64_t told;                   /* of progress */
	uint64_t offset, credit, total;  /* offset: next byte to send or to come; total BLOB_SIZE_UNKNOWN: not known yet */
	uint64_t furthest;               /* the highest offset that transit_follow_blob has seen, */
	int64_t advanced_ms;             /* and when */
	struct transit_timer stall;      /* arrival.c: since the download of a held frame has last advanced; timeout_ms 0: not started */
	struct hlk_blob blob;
	struct sha256 sha;
	uint64_t hashed;                 /* bytes of the source that were read for the checksum */
	bool uses_crc32;                 /* the checksum is `crc32` instead of `sha` */
	uint32_t crc32;
	char media_type[LIMIT_NAME_BYTES + 1];
	char url[LIMIT_URL_BYTES + 1], place[LIMIT_URL_BYTES + 1];
	int code;                        /* with over */
	char text[MAP_ERROR_TEXT];
	struct kept_cause cause;
	/* up */
	uint64_t number;                 /* the broker's, to go on in the same session */
	const uint8_t *data;             /* memory; else `fd`, else `read` */
	int fd;
	bool own_fd;
	hlk_blob_read_fn *read;
	void *read_ctx;
	int64_t again_ms;
	uint32_t retry_after_ms;
	uint64_t summed;                 /* bytes in the checksum: `hashed`, unless the upload has had to change to another checksum */
	/* down */
	bool whole, manual, restarted, check_part; /* check_part: what an earlier program left is hashed first */
	bool accepts_crc32;              /* the digest comes from a message of the broker, so the broker's CRC may stand for it */
	uint32_t expected_crc32;
	uint64_t end, base;              /* end: where a part ends, 0 = with the blob; base: where it began */
	uint32_t window;
	char *path, *part;               /* part: the file beside it */
	struct buf memory;
	struct buf copy;                 /* TRANSFER_LOCAL: the whole blob, which the stream gets without the broker */
	size_t max;
	hlk_blob_write_fn *write;
	void *write_ctx;
};

/* The blob that inline bytes were downloaded from. */
struct blob_origin {
	struct hlk_blob blob;
	char media_type[LIMIT_NAME_BYTES + 1];
};

static inline bool blob_is_same(const struct hlk_blob *a, const struct hlk_blob *b)
{
	return memcmp(a->digest, b->digest, sizeof a->digest) == 0;
}

/* ---- blob.c ---- */
struct transfer *blob_new(struct hlk *c, bool up, hlk_blob_fn *fn, void *ctx);
void blob_over(struct hlk *c, struct transfer *t, int code, const char *format, ...) PRINTF_LIKE(4, 5);
struct transfer *blob_find(const struct hlk *c, uint32_t id);
/* Nobody waits for it any more: it ends without a word to its owner. */
void blob_forget(struct hlk *c, uint32_t id);
void blob_send(struct hlk *c, struct transfer *t, const struct msg *msg);
struct buf blob_take(struct hlk *c); /* in a callback: what was downloaded to memory, now the caller's */
bool blob_can_send(const struct hlk *c); /* is there room in front of the socket? */
struct blob_waited { bool done; struct lent *lent; struct hlk_blob_done result; char text[MAP_ERROR_TEXT], url[LIMIT_URL_BYTES + 1]; };
void blob_wait_done(struct hlk *c, const struct hlk_blob_done *done, void *ctx); /* hlk_blob_fn; ctx: struct blob_waited */
/* Runs until it is done; what is not done in time is forgotten. */
int blob_wait(struct hlk *c, uint32_t transfer, struct blob_waited *w, struct transit_timer *timer, const char *what);

/* ---- blob_put.c ---- */
void put_ask(struct hlk *c, struct transfer *t);
void put_hash(struct hlk *c, struct transfer *t);
/* Sends one chunk, or the end. False: nothing can be sent now. */
bool put_move(struct hlk *c, struct transfer *t);
void put_state(struct hlk *c, struct transfer *t, const struct msg_blob_state *m);
/* An upload of bytes that stay where they are until it is over. Patient: a full broker is asked again. */
uint32_t put_memory(struct hlk *c, struct span data, bool patient, hlk_blob_fn *fn, void *ctx);

/* ---- blob_get.c ---- */
void get_ask(struct hlk *c, struct transfer *t);
void get_hash(struct hlk *c, struct transfer *t);
void get_data(struct hlk *c, struct transfer *t, const struct msg_blob_data *m, struct span payload);
/* hlk_blob_get for the payload of a message. */
int blob_get_payload(struct hlk *c, const struct hlk_blob *blob, const struct hlk_blob_sink *sink, hlk_blob_fn *fn, void *ctx,
		     uint32_t *transfer_out);
/* To memory, for a handler; `fn` can blob_take it. Returns the transfer, or 0 if the client is closing. */
uint32_t blob_download(struct hlk *c, const struct hlk_blob *blob, hlk_blob_fn *fn, void *ctx);
/* Serves a stream that was just made from a copy of `bytes`, window by window as the broker would. */
void get_from_copy(struct hlk *c, struct transfer *t, struct span bytes, const char *media_type);
void get_closed(struct transfer *t); /* the file, where there is one, is closed and gone unless it is whole */

/* ---- payload.c ---- */
bool blob_of_descriptor(struct span bytes, struct hlk_blob *out); /* false: it is malformed */

/* ---- spill.c: what goes up before its message does ---- */
struct span spill_ref(const struct hlk_blob *blob, struct blob_ref *out); /* the payload bytes of a blob */
/* Does a payload of so many bytes have to travel as a blob? `above`: what else is known of where it goes; 0 = nothing. */
bool spill_needed(const struct hlk *c, size_t size, uint32_t above);
/* The payload bytes of what is not inline; false: HLK_INVALID_INPUT, text set. `out` keeps them. */
bool spill_encode(struct hlk *c, const struct hlk_payload *p, const char *what, struct buf *out);
/* The same head, with another kind of payload. */
void spill_task_head(struct span head, uint8_t kind, struct buf *out);
void spill_event_head(struct span head, uint8_t kind, struct buf *out);
