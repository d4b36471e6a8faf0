/* tools/cmd/login/proof.h: the random values that tie a provider's answer to one attempt to log in. */
#pragma once

enum { PROOF_CHARS = 43 }; /* 32 bytes in base64, without padding */

/* Of PKCE (RFC 7636), with the method S256. */
struct proof { char verifier[PROOF_CHARS + 1], challenge[PROOF_CHARS + 1]; };

/* The text needs no escapes in a URL. */
void proof_random(char out[PROOF_CHARS + 1]);
struct proof proof_make(void);
