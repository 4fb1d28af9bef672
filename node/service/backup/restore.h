/* Restores of the whole cluster, standbys and switchovers (node/archive/restore/restore.h). A change needs
 * the right to alter the cluster, and is audited. */
#ifndef SERVICE_BACKUP_RESTORE_H
#define SERVICE_BACKUP_RESTORE_H

#include "node/archive/restore/restore_view.h"
#include "node/cluster/common/problems.h"
#include "node/service/service.h"

struct audited_change;

struct admin_restore_req {
    struct restore_req req;        /* Set by the caller. */
    struct audited_change *change; /* private from here */
    restore_cb cb;
};

/* Submits `req->req` and returns 0, or returns an error. */
int admin_restore(const struct session *session, struct admin_restore_req *req, restore_cb cb);

/* Needs the right to monitor the cluster. Returns 0 or an error. */
int admin_restore_status(const struct session *session, struct restore_status *status);
/* Adds the problem of a job that is stuck. */
void restore_add_problems(const struct service *s, struct problem_list *list);

#endif
