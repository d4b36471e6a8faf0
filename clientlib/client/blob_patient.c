/* clientlib/client/blob_patient.c: see blob_patient.h. */
#include "blob_impl.h"
#include "blob_patient.h"

int blob_put_patiently(struct hlk *c, const struct hlk_blob_source *source, hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out)
{
	int code = hlk_blob_put(c, source, fn, ctx, transfer_out);
	if (code == HLK_OK)
		blob_find(c, *transfer_out)->patient = true;
	return code;
}
