/* storage/blob/blob_s3_none.c: replaces the S3 backend in a build without it. No backend can be opened. */
#include "blob_s3_built.h"
#include "blob_s3_health.h"
#include "blob_s3_identity.h"
#include "blob_s3_object.h"
#include "blob_s3_outage.h"

#include <errno.h>

bool blob_s3_built(void) { return false; }

int blob_s3_open(struct io *io, const struct blob_s3_config *config, struct blob_backend **out, char text[256])
{
	(void)io, (void)config, (void)out;
	(void)snprintf(text, 256, "this hillockd was built without S3");
	return -ENOTSUP;
}

int blob_s3_start(struct blob_backend *b, uint64_t store, char text[256])
{
	(void)b, (void)store;
	(void)snprintf(text, 256, "this hillockd was built without S3");
	return -ENOTSUP;
}

const char *blob_s3_token_file(void)
{
	return NULL;
}

/* Never called: this build cannot open an S3 backend. */
int blob_s3_start_object(struct blob_backend *b, const char *key, char text[256])
{
	(void)key;
	return blob_s3_start(b, 0, text);
}

bool blob_s3_has_writers(struct blob_backend *b)
{
	(void)b;
	return false;
}

void blob_s3_keep_trying(struct blob_writer *w)
{
	(void)w;
}

bool blob_s3_writes_fail(struct blob_backend *b)
{
	(void)b;
	return false;
}

bool blob_s3_writers_wait(struct blob_backend *b)
{
	(void)b;
	return false;
}

void blob_s3_health(struct blob_backend *b, struct s3_health *out)
{
	(void)b;
	*out = (struct s3_health){ .successes = 0 };
}

void blob_s3_probe(struct blob_backend *b, struct blob_job *job)
{
	(void)b, (void)job;
}
