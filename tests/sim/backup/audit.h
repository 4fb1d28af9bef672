/* Reads a copy of a bucket in a simulation of its own, which leaves the run unchanged, and verifies these
 * invariants:
 * - The cuts form one chain, which reaches back to the restore point or stale cut at the window's start.
 * - Every restore point in the window has all of its objects, also those of its remote logs, and each of its
 * groups can become a replica.
 * - Every archived entry is the one that the cluster has applied at its index.
 *
 * Memory is never freed. */
#ifndef SIM_BACKUP_AUDIT_H
#define SIM_BACKUP_AUDIT_H

#include "node/archive/catalog/catalog.h"
#include "tests/sim/checkers/checks.h"
#include "tests/sim/remote/objects.h"
#include <jansson.h>

/* The fields are read-only. */
struct archive_audit {
    struct history *history;
    struct sim *sim;
    struct bucket *bucket;
    const struct sim_bucket *copy;
    struct remote_objects remote;
    struct node_config config;
    json_t *objects; /* Has a member for each name in the bucket. */
    /* The cuts from the full one on which the window builds to the newest. Empty after a violation. */
    Flotilla__Archive__Cut **cuts;
    size_t count;
    size_t window_position; /* The restore points from this one on are in the window. */
};

/* Checks the first two invariants. */
struct archive_audit *archive_audit(const struct sim_bucket *bucket, int64_t window_start_ms,
                                    struct history *history);
/* Checks the third invariant, for the cuts of the newest owner. */
void archive_audit_entries(struct archive_audit *a, const struct checks *checks);

static inline bool archive_audit_is_restore_point(const struct archive_audit *a, size_t position)
{
    return a->cuts[position]->header->consistency == FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT;
}
static inline bool archive_audit_is_restorable(const struct archive_audit *a, size_t position)
{
    return a->cuts[position]->header->consistency != FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE;
}
/* Initializes `catalog` as that of the cut at this position of `cuts`. */
void archive_audit_catalog(const struct archive_audit *a, size_t position, struct catalog *catalog);
/* Returns an object with a member for each name that neither the newest cut nor a later one can need. */
json_t *archive_audit_garbage(struct archive_audit *a);

#endif
