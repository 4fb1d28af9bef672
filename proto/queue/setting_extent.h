/* Whether a setting of a queue holds for all of its partitions together, or in each of them separately. Every
 * row of the table states that, and its help mentions the latter. */
#ifndef PROTO_QUEUE_SETTING_EXTENT_H
#define PROTO_QUEUE_SETTING_EXTENT_H

#include "proto/queue/settings.h"

enum setting_extent { EXTENT_WHOLE_QUEUE = 1, EXTENT_EACH_PARTITION };

/* `key` must come from queue_setting_key or queue_setting_find. */
enum setting_extent queue_setting_extent(const struct queue_setting_key *key);

#endif
