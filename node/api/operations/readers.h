/* Adds the consumer groups and the queues that read a topic to its description. */
#ifndef API_OPERATIONS_READERS_H
#define API_OPERATIONS_READERS_H

#include "node/api/gather.h"
#include "node/service/metadata_view.h"

extern const struct field reader_fields[];

/* Returns a new object with `reader_fields`, which has the queues but no groups yet. */
json_t *readers_create(const struct api_call *call, const struct topic_meta *topic);
/* Asks the coordinators for the groups. `done` may run before this function returns, and must pass its rows
 * to readers_add_groups. */
void readers_gather_groups(struct api_call *call, const char *topic, rows_cb done);
void readers_add_groups(struct api_call *call, json_t *readers, const json_t *rows);

#endif
