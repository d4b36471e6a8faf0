/* broker/blobs/blob_frames.c: blobs as a feature: their frames and figures, and sessions that come and go. */
#include "blob_service.h"
#include "broker/session/feature.h"

static enum err on_blob_put(const struct request *r) { return blob_put(r->c, &r->msg->blob_put); }
static enum err on_blob_chunk(const struct request *r) { return blob_chunk(r->c, &r->msg->blob_chunk, r->frame->payload); }
static enum err on_blob_end(const struct request *r) { return blob_end(r->c, &r->msg->blob_end); }
static enum err on_blob_get(const struct request *r) { return blob_get(r->c, &r->msg->blob_get); }
static enum err on_blob_more(const struct request *r) { return blob_more(r->c, &r->msg->blob_more); }

static void put_blobs(struct figures *o, const struct shard *s)
{
	const struct blob_desk *d = s->blobs;
	struct blobs_stats b;
	blobs_get_stats(tasks_blobs(s->tasks), &b);
	if (!d)
		return;
	figure(o, "blobs", (double)b.blobs);
	figure(o, "blob_bytes", (double)b.bytes);
	figure(o, "blob_references", (double)b.references);
	figure(o, "blobs_unreferenced", (double)b.idle);
	figure(o, "blob_uploads", d->upload_count);
	figure(o, "blob_reads", d->read_count);
	figure(o, "blob_memory_bytes", (double)d->memory);
	figure(o, "blob_removals_waiting", d->removal_count);
	size_t scrubs = d->scrub.numbers.len / sizeof(uint64_t) - d->scrub.at + (d->scrub.number != 0);
	figure(o, "blob_scrubs_waiting", (double)scrubs);
	figure(o, "blobs_added_total", (double)b.added_total);
	figure(o, "blobs_collected_total", (double)b.collected_total);
	figure(o, "blob_uploads_total", (double)d->totals.uploads);
	figure(o, "blob_uploads_failed_total", (double)d->totals.upload_failures);
	figure(o, "blob_uploaded_bytes_total", (double)d->totals.uploaded_bytes);
	figure(o, "blob_reads_total", (double)d->totals.reads);
	figure(o, "blob_read_bytes_total", (double)d->totals.read_bytes);
	figure(o, "blobs_scrubbed_total", (double)d->totals.scrubbed);
	figure(o, "blobs_damaged_total", (double)d->totals.damaged);
	figure(o, "blobs_swept_total", (double)d->totals.swept);
	figure(o, "blob_removals_failed_total", (double)d->totals.removal_failures);
}

static void put_backend(struct shard *s, struct figures *o)
{
	struct blob_backend_stats b;
	if (!s->config.blobs || !s->config.blobs->v->stats)
		return;
	s->config.blobs->v->stats(s->config.blobs, &b);
	figure(o, "blob_s3_requests_total", (double)b.requests_total);
	figure(o, "blob_s3_retries_total", (double)b.retries_total);
	figure(o, "blob_s3_failed_total", (double)b.failed_total);
	figure(o, "blob_s3_sent_bytes_total", (double)b.sent_bytes_total);
	figure(o, "blob_s3_received_bytes_total", (double)b.received_bytes_total);
	figure(o, "blob_s3_memory_bytes", (double)b.memory_bytes);
}

static void blobs_figures(struct shard *s, struct figures *o)
{
	put_blobs(o, s);
	put_backend(s, o);
	blob_health_figures(s->blobs, o);
}

static void blobs_welcome(const struct shard *s, struct msg_welcome *m)
{
	if (!s->blobs)
		return;
	m->blob_above = s->config.blob_above;
	m->task_blob_above = s->config.task_blob_above;
	m->blob_max = s->config.blob_max;
	m->blob_chunk = LIMIT_BLOB_CHUNK;
	m->blob_crc32 = true;
}

static void blobs_sent(struct conn *c)
{
	if (c->session->errands->reads)
		blob_conn_room(c->session);
}

static bool blobs_judged(struct session *session)
{
	blob_reads_authorize(session);
	return true;
}

static void blobs_committed(struct shard *s, const struct log_record *record, const struct applied *applied)
{
	if (record->kind == REC_BLOB)
		blob_applied(s, record, applied);
}

static const struct frame_row frames[] = {
	{ FRAME_BLOB_PUT, on_blob_put }, { FRAME_BLOB_CHUNK, on_blob_chunk }, { FRAME_BLOB_END, on_blob_end },
	{ FRAME_BLOB_GET, on_blob_get }, { FRAME_BLOB_MORE, on_blob_more }, { 0, NULL },
};

const struct feature blobs_feature = {
	.name = "blobs", .frames = frames, .begin = desk_open, .close = desk_free, .welcome = blobs_welcome,
	.detached = blob_session_detached, .ended = blob_session_ended, .sent = blobs_sent, .run = blobs_run, .applied = blobs_committed,
	.judged = blobs_judged, .figures = blobs_figures,
};
