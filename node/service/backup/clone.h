/* Restores one topic or queue from an archive into this cluster, under a new name. The job continues in the
 * background, and the metadata shows it. */
#ifndef SERVICE_BACKUP_CLONE_H
#define SERVICE_BACKUP_CLONE_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/env/async.h"
#include "node/service/service.h"

struct clone_req;
typedef void (*clone_cb)(struct clone_req *req, int status);

struct clone_req {
    /* `timeout_ms` limits the wait for the controller. Canceling ends only the reading of the archive. */
    ASYNC_HEADER;

    /* These are only for admin_start_clone. */
    const char *url;   /* "" selects the setting `archive`. */
    const char *vhost; /* NULL for a topic. */
    const char *source, *name;
    int64_t at_ms; /* INT64_MAX selects the newest restore point. */

    struct service *service; /* private from here */
    clone_cb cb;
    bool is_planning;
    struct audited_change *change;
    struct cluster_op op;
};

/* Both need the right to alter the cluster. A cluster runs one job at a time. */
void admin_start_clone(const struct session *session, struct clone_req *req, clone_cb cb);
void admin_abort_clone(const struct session *session, struct clone_req *req, clone_cb cb);
/* Finds the most recent job, which is valid until the next loop iteration. Returns 0, ERR_NOT_FOUND, or the
 * denial of the right to monitor the cluster. */
int admin_describe_clone(const struct session *session, const Flotilla__CloneJob **job);

#endif
