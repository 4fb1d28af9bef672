/* Turns the operator's commands into changes of the metadata, on which the coordinator acts. */
#include "node/archive/backup/commands.h"
#include "node/archive/backup/internal.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/cluster.h"
#include "proto/error.h"
#include "proto/util/minmax.h"

/* Returns NULL, or why the state of the archive forbids the command. */
static const char *find_obstacle(const struct backup *b, enum backup_command command)
{
    const struct metadata *m = cluster_metadata(b->options.cluster);
    if (b->status->has_other_owner)
        return "the archive belongs to another cluster; give this one its own prefix";
    if (backup_is_ahead(b))
        return BACKUP_AHEAD;
    if (command == BACKUP_TAKE_OVER)
        return backup_has_conflict(b)
                   ? NULL
                   : "this cluster knows of no other owner of its archive; see `flotilla backup status`";
    if (backup_has_conflict(b))
        return BACKUP_OF_COPY;
    if (command == BACKUP_RESTART && b->status->awaits_accepted_loss && location_is_wanted(m))
        return BACKUP_LOST_RECORDS;
    return NULL;
}

void backup_submit(struct backup *b, struct cluster_op *op, enum backup_command command,
                   void (*cb)(struct cluster_op *op))
{
    struct cluster *cluster = b->options.cluster;
    struct archive_meta wanted = *metadata_archive(cluster_metadata(cluster));
    struct slice packed = slice_none();
    const char *obstacle = find_obstacle(b, command);
    if (obstacle != NULL) {
        cluster_op_resolve(op, b->options.env, ERR_CONFLICT, obstacle, cb);
        return;
    }
    if (command == BACKUP_RELEASE) {
        wanted.ownership.is_releasing = true;
    } else {
        wanted.restarted_ms = max_i64(cluster_time_ms(cluster),
                                      max_i64(wanted.restarted_ms, b->status->rival_restarted_ms) + 1);
        wanted.location = 0;
        wanted.ownership.is_taking_over = command == BACKUP_TAKE_OVER;
    }
    if (command == BACKUP_TAKE_OVER) {
        wanted.ownership.conflict = 0;
        wanted.ownership.must_skip |= wanted.ownership.is_with_copy;
    }
    if (command == BACKUP_RESTART_WITH_LOSS && wanted.remote.len > 0) {
        packed = location_write_off(&wanted);
        wanted.remote = (ProtobufCBinaryData){packed.size, (uint8_t *)(uintptr_t)packed.data};
    }
    cluster_set_archive(cluster, op, &wanted, cb);
    slice_unref(&packed);
}
