/* storage/blob/blob_s3_health.c: turns the outcomes of requests into the state that blob_s3_health.h describes. */
#include "blob_s3_impl.h"

enum { HTTP_PRECONDITION_FAILED = 412, HTTP_TOO_LARGE = 413, HTTP_BAD_RANGE = 416 };

static bool method_is(const struct s3_req *r, const char *method)
{
	return strcmp(r->method, method) == 0;
}

/* S3_KINDS for a listing of unfinished uploads, which a correct policy may deny. */
static enum s3_kind kind_of(const struct s3_req *r)
{
	if (r->of_bucket)
		return r->root && strcmp(r->root, "ListBucketResult") == 0 ? S3_KIND_LIST : S3_KINDS;
	if (method_is(r, "DELETE"))
		return S3_KIND_DELETE;
	return method_is(r, "PUT") || method_is(r, "POST") ? S3_KIND_WRITE : S3_KIND_READ;
}

static bool moves_data(const struct s3_req *r)
{
	return r->stream || method_is(r, "PUT");
}

static bool is_being_retried(const struct s3 *s3, enum s3_kind kind)
{
	const struct s3_req *const lists[] = { s3->waiting, s3->active };
	for (size_t i = 0; i < COUNT_OF(lists); i++)
		for (const struct s3_req *r = lists[i]; r; r = r->next)
			if (r->tries > 1 && kind_of(r) == kind)
				return true;
	return false;
}

static void record_failure(const struct s3_req *r, enum s3_kind kind)
{
	struct s3_kind_health *health = &r->s3->health.kinds[kind];
	struct s3_failure *failure = &r->s3->failures[kind];
	if (!health->failing)
		*failure = (struct s3_failure){ .listed_since = false };
	failure->moved_data |= moves_data(r);
	if (r->status == HTTP_TOO_LARGE)
		failure->refused_bytes = r->body.len;
	health->failing = true;
	health->failures++;
	health->bytes = r->body.len;
	memcpy(health->cause, r->text, sizeof health->cause);
}

static void record_success(const struct s3_req *r, enum s3_kind kind)
{
	struct s3 *s3 = r->s3;
	struct s3_kind_health *kinds = s3->health.kinds;
	const bool outage_ends = kind == S3_KIND_LIST && kinds[kind].failing;
	s3->health.successes++;
	for (enum s3_kind k = 0; k < S3_KIND_CREDENTIALS; k++) {
		struct s3_failure *failure = &s3->failures[k];
		const bool comparable = k == kind && (moves_data(r) || !failure->moved_data) && r->body.len >= failure->refused_bytes;
		if (kinds[k].failing && (comparable || (outage_ends && !failure->listed_since)))
			kinds[k].failing = is_being_retried(s3, k);
		failure->listed_since |= kind == S3_KIND_LIST && !outage_ends;
	}
}

void s3_health_record(const struct s3_req *r, enum err code, bool retried)
{
	const enum s3_kind kind = kind_of(r);
	const bool of_one_object = code == ERR_NOT_FOUND || code == ERR_DAMAGED ||
				   (r->stream && (r->status == HTTP_PRECONDITION_FAILED || r->status == HTTP_BAD_RANGE));
	if (kind == S3_KINDS || of_one_object || (retried && r->tries == 0 && code != ERR_TIMEOUT))
		return;
	if (code == ERR_OK)
		record_success(r, kind);
	else
		record_failure(r, kind);
}
