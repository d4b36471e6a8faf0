/* broker/daemon/features.c: the table of features: what a broker does for its connections, in the order of a turn. */
#include "broker/session/feature.h"

extern const struct feature blocks_feature, work_feature, blobs_feature, admin_feature, events_feature, calls_feature, directory_feature;
extern const struct feature first_admin_feature, permit_feature, activity_feature, history_feature, move_feature, cell_feature;

static const struct feature *const features[] = {
	&cell_feature,      /* namespaces that are paused, or belong to another cell */
	&blocks_feature,    /* who is kept out of work */
	&work_feature,      /* tasks to workers, results to those who wait */
	&blobs_feature,     /* payloads that are too big for a frame */
	&admin_feature,     /* questions, schedules, redrives, purges */
	&history_feature,   /* searches in the history */
	&events_feature,    /* publish and subscribe */
	&calls_feature,     /* live requests and reservations */
	&directory_feature, /* who is responsible for what */
	&first_admin_feature, /* the first principal, from admin_token_file */
	&permit_feature,    /* what authorization keeps in memory */
	&activity_feature,  /* rates and waiting times of the last day */
	&move_feature,      /* clients of a node that hands over or stops */
	NULL,
};

enum err shard_open(const struct shard_config *config, struct shard **out, char text[256])
{
	return shard_open_with(config, features, out, text);
}
