/* Checks that a bucket has every object of a restore point's remote logs. It reads only their Listings, and
 * so costs one small request per object. All functions and callbacks run on the event loop. */
#ifndef ARCHIVE_REMOTE_INVENTORY_H
#define ARCHIVE_REMOTE_INVENTORY_H

#include "node/archive/catalog/catalog.h"

struct inventory;

/* `status` is 0, or the error of bucket.h for the first object that could not be read. That object is `name`,
 * and belongs to the Raft group. The callback must destroy the inventory. */
typedef void (*inventory_cb)(void *data, int status, uint64_t raft_group_id, const char *name);

/* Copies the remote logs. `cb` runs once, unless the inventory is destroyed before, and never from inside
 * this call. */
struct inventory *inventory_start(struct env *env, struct bucket *bucket, const struct catalog *restore_point,
                                  inventory_cb cb, void *data);
void inventory_destroy(struct inventory *c); /* Accepts NULL. */

#endif
