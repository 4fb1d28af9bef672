/* Restores of a whole cluster, standbys and their promotion (docs/internals/archive.md).
 *
 * An empty cluster, the host, records a job in its metadata. Each node fills its replicas in <data>/restore,
 * seals them, and reports to all others. The controller then orders the switch, at which each node restarts
 * on the sealed data.
 *
 * Invariants:
 * - No node switches before all have sealed the same cut with the same version of the host's metadata.
 * - A node that has switched exchanges no frame with one that still has to.
 *
 * All functions and callbacks run on the event loop. */
#ifndef ARCHIVE_RESTORE_RESTORE_H
#define ARCHIVE_RESTORE_RESTORE_H

#include "node/archive/restore/restore_view.h"
#include "node/archive/restore/staging.h"

struct archive_config;
struct backup;
struct cluster;
struct data_dir;
struct disk_reserve;
struct flusher;
struct logger;
struct metrics;
struct restore;

struct restore_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct rpc *rpc;
    struct cluster *cluster;
    struct backup *backup;
    const struct archive_config *config;
    const struct data_dir *data_dir;
    struct flusher *flusher;
    struct disk_reserve *reserve;
    struct staging staging; /* The result of staging_open. */
    /* Is called once. The owner must stop the node, and pass `order` to staging_open when it starts again. */
    void (*switch_now)(void *data, struct rpc_restore order);
    void *data;
};

/* Must precede the first loop iteration of `rpc`. */
struct restore *restore_create(const struct restore_options *options);
/* Fails the pending requests, frees `r`, and calls `closed`, possibly before it returns. Call it before the
 * cluster closes. */
void restore_close(struct restore *r, void (*closed)(void *data), void *data);

/* Submits a change. After a success,
 * restore_status on this node shows the change. The job continues in the background. */
void restore_submit(struct restore *r, struct restore_req *req, restore_cb cb);

/* Describes the job as this node knows it. A node has no `struct restore` while it restarts for the switch.
 */
void restore_status(struct restore *r, struct restore_status *status);

#endif
