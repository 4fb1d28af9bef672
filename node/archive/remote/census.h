/* Checks that a bucket has every object of a restore point's remote logs. It reads only their Listings, and so costs
 * one small request per object. All functions and callbacks run on the event loop. */
#ifndef ARCHIVE_REMOTE_CENSUS_H
#define ARCHIVE_REMOTE_CENSUS_H

#include "node/archive/catalog/catalog.h"

struct census;

/* `status` is 0, or the error of bucket.h for the first object that could not be read. That object is `name`,
 * and belongs to the Raft group. The callback must destroy the census. */
typedef void (*census_cb)(void *data, int status, uint64_t raft_group_id, const char *name);

/* Copies the remote logs. `cb` runs once, unless the census is destroyed before, and never from inside this
 * call. */
struct census *census_start(struct env *env, struct bucket *bucket, const struct catalog *restore_point,
                            census_cb cb, void *data);
void census_destroy(struct census *c); /* Accepts NULL. */

#endif
