/* Reads back the remote objects of consecutive restore points, for verify.h. An object that an earlier
 * restore point had is not read again. All functions and callbacks run on the event loop. */
#ifndef ARCHIVE_REMOTE_CHECK_H
#define ARCHIVE_REMOTE_CHECK_H

#include "node/archive/catalog/catalog.h"

struct remote_check;

struct remote_check_options {
    struct env *env;
    struct bucket *bucket;
    /* Receives each object with 0, or with a status for which fetch_status_is_damage holds. Returns for how
     * long, in ms, the check pauses. */
    uint64_t (*checked)(void *data, uint64_t raft_group_id, Flotilla__Archive__Damage *object, int status);
    /* Ends remote_check_restore_point with NULL, or with the error that has prevented the check. It may
     * destroy it. */
    void (*done)(void *data, const struct error *error);
    void *data;
};

struct remote_check *remote_check_create(const struct remote_check_options *options);
void remote_check_destroy(struct remote_check *c); /* Accepts NULL. */

/* Makes the check fall back on the archives that the newest restore point has inherited. `options` are those
 * of the check's bucket, and what they point to must outlive the check. Call it before the first restore
 * point. */
void remote_check_follow_inheritance(struct remote_check *c, const struct bucket_options *options);

/* Makes the check omit the objects of its next restore point up to this offset of this Raft group, in the
 * catalog's order. With a group that the catalog lacks, it omits all. */
void remote_check_skip(struct remote_check *c, const struct catalog *catalog, uint64_t raft_group_id,
                       int64_t offset);

/* Starts to check a restore point, whose catalog must stay unchanged until `done`. Returns false, and does
 * not call `done`, if there is nothing to read. */
bool remote_check_restore_point(struct remote_check *c, const struct catalog *catalog);
/* Returns true if the restore point needs none of the damaged objects that have been found. */
bool remote_check_is_intact(const struct remote_check *c, const struct catalog *catalog);
/* Withdraws the damage of the last restore point, which has left the window. The next one that needs those
 * objects reads them again. */
void remote_check_withdraw(struct remote_check *c);

#endif
