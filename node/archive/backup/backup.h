/* The continuous backup (docs/internals/archive.md).
 *
 * Once per interval the controller takes a cut: it holds all nodes' proposals for one round trip, learns
 * where each leader's log ends, has the leaders upload what the archive lacks, and writes the cut's object.
 * It also deletes the objects that no restore point in the window needs. The bucket holds all of the backup's
 * state, so a new controller continues from there.
 *
 * Invariants:
 * - The archive holds only committed entries.
 * - Clients wait for the bucket only when the cluster starts. An upload delays the trimming of a log by at
 *   most two minutes, and not at all while the disk is short of space.
 *
 * All functions run on the event loop. */
#ifndef ARCHIVE_BACKUP_BACKUP_H
#define ARCHIVE_BACKUP_BACKUP_H

#include "node/archive/backup/commands.h"
#include "node/bucket/bucket.h"
#include "proto/schema/archive.pb-c.h"

/* The failure that goes with Status.awaits_accepted_loss. */
#define BACKUP_LOST_RECORDS                                                                                  \
    "the archive has disappeared with the only copy of the remote records; `flotilla cluster losses` "       \
    "shows how to get them back, and what it costs to give them up"
/* These explain a conflict with a copy to its loser, to a loser with ROLE_OUTDATED, and to its winner. */
#define BACKUP_OF_COPY                                                                                       \
    "the archive belongs to another cluster, such as a copy or a later state of this one; if this one is "   \
    "production, run `flotilla backup take-over`"
#define BACKUP_AHEAD                                                                                         \
    "the archive has records that this cluster lacks; `flotilla cluster losses` shows how to restore them, " \
    "and what it costs to give them up"
#define BACKUP_CLAIMED                                                                                       \
    "a copy of this cluster, its original or a former primary may need the archive, so nothing in it is "    \
    "deleted; once none is left, run `flotilla backup release`"

struct backup;
struct broker;
struct cluster;
struct cluster_op;
struct consensus;
struct remote_store;
struct rpc;

struct backup_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct rpc *rpc;
    struct consensus *consensus;
    struct cluster *cluster;
    struct broker *broker;
    struct remote_store *remote;
    const char *data_dir; /* Must outlive the backup. */
    const struct archive_config *config;
    uint64_t offsets_retention_ms;
    struct bucket *bucket; /* That of the setting `archive`, or NULL. It must outlive the backup. */
    /* Must stop the node, which has started with settings that do not fit the cluster's remote objects. */
    void (*fatal)(void *data, const struct error *error);
    void *data;
};

/* Every node has a backup. One without a bucket reports to the controller that it lacks the setting. */
struct backup *backup_create(const struct backup_options *options);
/* Forbids uploads to remote storage, and calls `cb` once no file is being written, possibly immediately. */
void backup_drain(struct backup *b, void (*cb)(void *data), void *data);
/* Abandons the work in progress. Call it after backup_drain, and before the cluster closes. */
void backup_destroy(struct backup *b);

/* Ends ROLE_WAITING on all running nodes. They still stop if they find a promotion later. */
void backup_accept_writes(struct backup *b);
/* Returns true, and the cause, in ROLE_WAITING and ROLE_UNASSIGNED. */
bool backup_explain_role(const struct backup *b, char *text, size_t size);

/* Records the command, under the rules of the operations in cluster.h. backup_is_expected must hold. Fails
 * with ERR_CONFLICT and a message if the state of the archive forbids the command. */
void backup_submit(struct backup *b, struct cluster_op *op, enum backup_command command,
                   void (*cb)(struct cluster_op *op));

/* Returns the status that a controller has sent last, which is all zeros at first. It is valid until the next
 * loop iteration. */
const Flotilla__Archive__Status *backup_status(const struct backup *b);
/* Returns for how long, in ms, acknowledged writes may be missing from the archive, or -1 if that is unknown
 * or the newest restore point cannot be restored. */
int64_t backup_lag_ms(const struct backup *b);
/* Returns the same for the partitions that are not stale. */
int64_t backup_healthy_lag_ms(const struct backup *b);
/* Returns true if the cluster should have a backup, and several intervals have passed without a restore
 * point. */
bool backup_is_behind(const struct backup *b);
/* Returns true if there is a recent restore point. For a short time after a start, neither this nor the above
 * holds. */
bool backup_is_current(const struct backup *b);
/* Returns true if the cluster should have a backup, but the archive belongs to another cluster. */
bool backup_has_conflict(const struct backup *b);
/* Returns true if the archive is ahead of this cluster's disks, and no operator has accepted that loss. */
bool backup_is_ahead(const struct backup *b);
/* Returns true if the archive belongs to this cluster, but nothing is deleted because another may need it. */
bool backup_is_claimed(const struct backup *b);
/* Returns true if this node has a bucket, and the cluster's role is one that writes cuts. */
bool backup_is_expected(const struct backup *b);
/* Returns true, and the cause, if this node's settings do not fit the cluster's remote objects, or if topics
 * with remote storage have not been allowed to upload for several intervals. */
bool backup_find_remote_obstacle(const struct backup *b, struct error *error);
/* Returns true in the first of those cases, in which a failed read proves nothing about an object. */
bool backup_has_wrong_settings(const struct backup *b);

#endif
