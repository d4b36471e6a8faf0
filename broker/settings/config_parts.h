/* broker/settings/config_parts.h: the settings as each part of the broker takes them. */
#pragma once

#include "broker/cluster/node.h"
#include "config.h"

/* They borrow; io and callbacks are the caller's to fill in. */
struct tasks_config tasks_config_of(const struct config *c);
struct shard_config shard_config_of(const struct config *c);
struct node_config node_config_of(const struct config *c);
