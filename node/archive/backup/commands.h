/* The operator's commands for the backup. */
#ifndef ARCHIVE_BACKUP_COMMANDS_H
#define ARCHIVE_BACKUP_COMMANDS_H

struct backup;
struct cluster_op;

enum backup_command {
    BACKUP_RESTART,           /* Uploads everything again. The earlier restore points stay. */
    BACKUP_RESTART_WITH_LOSS, /* Does so even if the archive has disappeared with remote records. */
    BACKUP_TAKE_OVER,         /* Ends a conflict with a copy of this cluster, and restarts. */
    BACKUP_RELEASE,           /* Deletes the claim on the archive, so that objects expire again. */
};

/* Records the command, under the rules of the operations in cluster.h. backup_is_expected must hold. Fails
 * with ERR_CONFLICT and a message if the state of the archive forbids the command. */
void backup_submit(struct backup *b, struct cluster_op *op, enum backup_command command,
                   void (*cb)(struct cluster_op *op));

#endif
