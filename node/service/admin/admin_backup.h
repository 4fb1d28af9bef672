/* The administrative calls for the backup. They follow the rules of admin.h, and only the API uses them. */
#ifndef SERVICE_ADMIN_ADMIN_BACKUP_H
#define SERVICE_ADMIN_ADMIN_BACKUP_H

#include "node/archive/backup/commands.h"
#include "node/service/admin/admin.h"

/* Runs backup_submit. Fails with ERR_INVALID_CONFIG if the cluster writes no archive. */
void admin_command_backup(const struct session *session, struct admin_req *req, enum backup_command command,
                          admin_cb cb);

#endif
