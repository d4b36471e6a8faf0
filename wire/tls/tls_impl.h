/* wire/tls/tls_impl.h: what the files of tls share. Private to them. */
#pragma once

#include "tls.h"
#include "tls_der.h"

#include <pthread.h>
#include <stdatomic.h>
#include <wolfssl/options.h>
#include <wolfssl/ssl.h>
#include <wolfssl/error-ssl.h>
#include <wolfssl/openssl/ec.h>

enum { TLS_PEERS = 4096, TLS_PEER_KEPT_BYTES = 8192, TLS_TICKET_KEYS = 2, TLS_PEER_ID_BYTES = 32 };

/* The key exchange groups, the preferred one first. The values are those on the wire. */
#define TLS_GROUPS { WOLFSSL_ECC_X25519, WOLFSSL_ECC_SECP256R1, WOLFSSL_ECC_SECP384R1 }

/* A chain of certificates that a client has shown, as bytes: each with its size (u32) before it, the client's own first. */
struct tls_peer {
	_Atomic uint32_t refs;
	uint8_t id[TLS_PEER_ID_BYTES]; /* SHA-256 of the chain */
	uint8_t kind;                  /* enum tls_name_kind */
	char name[TLS_NAME_BYTES + 1];
	uint32_t size;
	uint8_t chain[];
};

struct tls_ticket_key {
	uint8_t name[WOLFSSL_TICKET_NAME_SZ], key[32];
	int64_t made_s; /* 0: there is none */
};

/* tls_anchors.c: tables (tls_der.h) of the trusted certificates that wolfSSL does not hold as CAs. */
struct tls_anchors {
	struct buf alone;   /* they vouch for themselves alone */
	struct buf dropped; /* they could not be loaded; kept to explain a refusal */
	const char *warning; /* for tls_ca_warning */
};

struct tls_ctx {
	_Atomic uint32_t refs;
	WOLFSSL_CTX *wolf;
	bool server;
	enum tls_verify verify;
	const char *alpn;
	struct buf ocsp;
	struct tls_anchors anchors;
	enum tls_key_kind own_key;
	uint64_t expires;        /* seconds since 1970 */
	/* Of servers. */
	pthread_mutex_t lock;    /* recursive; guards the members below, and all of a handshake that may staple */
	WOLFSSL_CTX *judge;      /* the same trust and revocations, for second looks; NULL: clients show no certificates */
	struct tls_peer **peers; /* TLS_PEERS by the first bytes of their id: those that tickets may name; none is larger
				  * than TLS_PEER_KEPT_BYTES */
	WOLFSSL_EC_KEY *no_key;  /* tls_trust.c: takes the place of keys that nobody needs any more */
	struct tls_ticket_key keys[TLS_TICKET_KEYS]; /* the newest first */
};

/* tls_crypto.c: what wolfSSL forgets while a server that staples reads a hello. `size` is that of the answer; 0: nothing is looked for. */
struct tls_forgotten {
	size_t size;
	uint32_t hello;  /* the first, or the one after another try */
	void *copies[2]; /* of the answer: one for each hello */
};

/* Where the peer's records begin and end: `left` bytes of one are still to come, or `have` of the header of the next are there. */
struct tls_records { uint8_t header[5], last_byte; size_t have, left; };

struct tls {
	WOLFSSL *wolf;
	struct tls_ctx *ctx;
	struct span in;      /* not yet taken */
	struct tls_records records;
	size_t handshake_bytes; /* server: received before the session was open */
	struct buf out;
	enum tls_phase phase;
	enum err failure;
	struct tls_forgotten forgotten;
	struct buf client_hello; /* tls_guard.c, server: the part of a ClientHello that has arrived */
	struct buf server_hello; /* tls_ticket.c: the server's first records, which we send or receive */
	struct buf refused_chain; /* a table of the peer's certificates, once wolfSSL has told our callback that it refuses one */
	size_t leaf_bytes;        /* the size of the peer's own certificate; 0: our callback has not run */
	struct tls_peer *peer, *ticket_peer; /* server: who the client is; who it is if its ticket holds */
	int verdict;         /* why our callback refused, as an error of wolfSSL; 0: it did not */
	int issuer_error;    /* why wolfSSL refused a CA certificate of the peer, as it told our callback; 0: it did not */
	bool explained;      /* the text is from tls_explain */
	bool lacks_group;    /* server: the client's hello lists key exchange groups, and none of ours */
	bool heard;          /* there was a first byte */
	bool ended;          /* our close_notify is out */
	bool hello_seen;     /* the server's last hello has passed, so all further handshake messages are encrypted */
	bool may_resume;     /* we are the server, or a client that offers a ticket */
	char name[TLS_NAME_BYTES + 1]; /* client: whom we expect */
	char text[240];
};

/* Once in the life of a process: wolfSSL itself, and who does AES-GCM. False: it cannot be had. */
bool tls_library(void);
int tls_device(void);        /* for wolfSSL_CTX_SetDevId; INVALID_DEVID without one */
/* From here to tls_heap_watch(NULL) the calling thread is at work for a hello that may make wolfSSL forget something. */
void tls_heap_watch(struct tls_forgotten *f);
void tls_heap_forgotten(struct tls_forgotten *f, struct span answer); /* the session is freed: that, too */
/* From here to tls_heap_leave the calling thread is at work for a handshake. */
void tls_heap_enter(void);
void tls_heap_leave(void);

/* tls_peer.c: the session is over, and why. */
void tls_fail(struct tls *t, int wolf_error);
bool tls_expect(struct tls *t, const char *name);
enum tls_name_kind tls_name_of(struct span der, char out[TLS_NAME_BYTES + 1]);
int tls_names_host(struct span der, const char *host); /* 0, or wolfSSL's error: of one that wolfSSL takes for that of `host` */
const char *tls_reason(int wolf_error); /* NULL: there is none in the table */

/* tls_trust.c */
enum err tls_trust_begin(struct tls_ctx *ctx, const struct tls_settings *k, char text[256]) MUST_CHECK;
void tls_trust_free(struct tls_ctx *ctx);
int tls_trust_verify(int good, WOLFSSL_X509_STORE_CTX *store); /* for wolfSSL */
struct tls_peer *tls_peer_find(const struct tls_ctx *ctx, const uint8_t id[TLS_PEER_ID_BYTES]); /* NULL: it has been forgotten */
void tls_peer_unref(struct tls_peer *peer);
/* 0: a handshake with these certificates would be taken now. Else wolfSSL's error. */
int tls_judge(const struct tls_ctx *ctx, const struct tls_peer *peer);

/* tls_ctx.c: these do nothing for a client. */
void tls_ctx_lock(const struct tls_ctx *ctx);
void tls_ctx_unlock(const struct tls_ctx *ctx);
enum err tls_blame(const struct tls_settings *k, enum tls_part part, enum err e) MUST_CHECK; /* returns `e`, which may be ERR_OK */
/* ERR_INVALID_INPUT with text; `code` is wolfSSL's, or 0. */
enum err tls_bad(char text[256], const char *what, int code) MUST_CHECK;

/* tls_anchors.c */
enum err tls_load_trust(WOLFSSL_CTX *wolf, const struct tls_settings *k, struct tls_anchors *anchors, char text[256]) MUST_CHECK;
void tls_anchors_free(struct tls_anchors *anchors);
int tls_trust_issuer(WOLFSSL_CTX *wolf, struct span der); /* 0, NOT_CA_ERROR: it is none, or another error of wolfSSL */
/* 0, or wolfSSL's error: whether it is trusted itself, or comes from one whom `store` knows. */
int tls_vouched(const struct tls_ctx *ctx, WOLFSSL_CERT_MANAGER *store, struct span der);
int tls_believe(const struct tls *t, struct span der); /* the same, of one that wolfSSL has found good in the handshake */
int tls_dates(const struct tls_cert *cert); /* 0, ASN_AFTER_DATE_E, ASN_BEFORE_DATE_E */

/* tls_causes.c */
bool tls_refuses_serial(const struct tls_cert *cert); /* its serial number is 0, and this version of wolfSSL refuses that */
/* Why wolfSSL cannot use it and what to do, as a sentence without its subject ("has ..."); static. NULL: no fault is known. */
const char *tls_cert_fault(const struct tls_cert *cert);
/* From our callback: keeps what tls_explain needs. */
void tls_note_chain(struct tls *t, const WOLFSSL_X509_STORE_CTX *store, bool is_refused);
/* True: the peer's certificates show the cause of this error of a handshake, and t->text has it. */
bool tls_explain(struct tls *t, int wolf_error, int alert); /* `alert`: the peer's, with FATAL_ERROR */

/* tls_staple.c: 0, or wolfSSL's error: the OCSP answer that a server has shown with its certificate, which lies in the message. */
int tls_staple_judge(struct span shown);

/* tls_ticket.c */
uint32_t tls_number(struct reader *r, size_t bytes); /* as TLS writes them: the highest byte first */
bool tls_tickets_begin(struct tls_ctx *ctx);
/* The server's side of the handshake, as it is on the wire. False: it would resume without new keys. */
bool tls_hello_look(struct tls *t, const void *bytes, size_t len);
void tls_ticket_settle(struct tls *t); /* the handshake is done */

/* tls_guard.c: the next bytes that came. 0, or the error of wolfSSL that they are refused with. */
int tls_guard(struct tls *t, struct span in);
/* The code of the alert, if the record that wolfSSL has stopped at is an unencrypted alert. Otherwise -1. */
int tls_clear_alert(const struct tls *t);
