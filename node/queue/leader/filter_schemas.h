/* Finds the schemas that one filter needs, with the rights of its user.
 *
 * A producer may have registered a schema through another node, so the absence of one counts only once this
 * node has caught up with the metadata after the record's arrival. One catch-up covers the entire log. */
#ifndef QUEUE_LEADER_FILTER_SCHEMAS_H
#define QUEUE_LEADER_FILTER_SCHEMAS_H

#include "node/cluster/schemas/decoding.h"
#include "node/queue/leader/leader.h"

struct filter_schemas;

/* `user` is copied. NULL stands for the user who has attached the queue to its topic. */
struct filter_schemas *filter_schemas_create(struct leader *l, uint64_t queue_id,
                                             const Flotilla__FilterUser *user);
void filter_schemas_destroy(struct filter_schemas *s); /* Accepts NULL. */

/* Reads the metadata again if it has changed. Returns a number that increases whenever an earlier verdict may
 * have become wrong. The other functions rely on this call. */
uint64_t filter_schemas_refresh(struct filter_schemas *s);
struct content_promises filter_schemas_promises(const struct filter_schemas *s);
/* Works like schema_look_up. */
struct found_schema filter_schemas_find(struct filter_schemas *s, int32_t id);
/* Returns true if a fault of filter_schemas_find is final for the record at `offset`. Otherwise the leader is
 * woken when it may be. */
bool filter_schemas_are_current(struct filter_schemas *s, int64_t offset);

#endif
