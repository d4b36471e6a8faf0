/* storage/blob/blob_s3_identity.h: temporary S3 credentials by cloud identity. It finds their source in the environment variables of the
 * AWS SDKs, and reads that source's responses. Nothing here uses the network or a clock; blob_s3_renew.c sends the requests.
 *
 * 1. No error text contains a token, a key, a URL or free text from a response. */
#pragma once

#include "blob_s3_sign.h"

enum s3_source_kind { S3_SOURCE_FIXED_KEYS, S3_SOURCE_WEB_IDENTITY, S3_SOURCE_CONTAINER };
enum { S3_SOURCE_URL = 2048, S3_SOURCE_TEXT = 256 };

/* The pointers are borrowed from the environment. */
struct s3_source {
	enum s3_source_kind kind;
	char url[S3_SOURCE_URL];
	const char *token_file;    /* NULL = none */
	const char *token;         /* used if there is no token_file; NULL = none */
	const char *role, *session; /* web identity only */
};

/* Chooses fixed keys if the environment has any, else web identity, else container credentials. Without any of them the kind is
 * S3_SOURCE_FIXED_KEYS. `lookup` is getenv, or a replacement. `region` is used for STS unless AWS_REGION is set. Returns false, with the
 * cause in `text`, if a variable is invalid. */
bool s3_source_find(char *(*lookup)(const char *name), const char *region, struct s3_source *out, char text[S3_SOURCE_TEXT]) MUST_CHECK;

/* The token file that the environment of this process selects, or NULL. The sandbox must leave it readable. */
const char *blob_s3_token_file(void);

struct s3_grant {
	struct s3_keys keys;
	int64_t expires_s; /* Unix time */
};

/* Returns false, with the cause in `text`, unless the response has complete credentials that are valid after `now_s`. */
bool s3_grant_parse(enum s3_source_kind kind, long status, struct span body, int64_t now_s, struct s3_grant *out,
		    char text[S3_SOURCE_TEXT]) MUST_CHECK;
