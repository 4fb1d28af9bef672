/* The operator's commands for the backup; see backup_submit. */
#ifndef ARCHIVE_BACKUP_COMMANDS_H
#define ARCHIVE_BACKUP_COMMANDS_H

enum backup_command {
    BACKUP_RESTART,           /* Uploads everything again. The earlier restore points stay. */
    BACKUP_RESTART_WITH_LOSS, /* Does so even if the archive has disappeared with remote records. */
    BACKUP_TAKE_OVER,         /* Ends a conflict with a copy of this cluster, and restarts. */
    BACKUP_RELEASE,           /* Deletes the claim on the archive, so that objects expire again. */
};

#endif
