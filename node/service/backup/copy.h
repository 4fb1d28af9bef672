/* Restores one topic or queue from an archive into this cluster, under a new name. The job continues in the
 * background, and the metadata shows it. */
#ifndef SERVICE_BACKUP_COPY_H
#define SERVICE_BACKUP_COPY_H

#include "node/cluster/cluster_op.h"
#include "node/cluster/metadata/archive/copy_job.h"
#include "node/env/async.h"
#include "node/service/service.h"

struct copy_req;
typedef void (*copy_cb)(struct copy_req *req, int status);

struct copy_req {
    /* `timeout_ms` limits the wait for the controller. Canceling ends only the reading of the archive. */
    ASYNC_HEADER;

    /* These are only for admin_start_copy. */
    const char *url;   /* "" selects the setting `archive`. */
    const char *vhost; /* NULL for a topic. */
    const char *source, *name;
    int64_t at_ms; /* INT64_MAX selects the newest restore point. */

    struct service *service; /* private from here */
    copy_cb cb;
    bool is_planning;
    struct audited_change *change;
    struct cluster_op op;
    char text[700]; /* The storage of `message`. */
};

/* Both need the right to alter the cluster. A cluster runs one job at a time. */
void admin_start_copy(const struct session *session, struct copy_req *req, copy_cb cb);
void admin_abort_copy(const struct session *session, struct copy_req *req, copy_cb cb);
/* Finds the most recent job, which is valid until the next loop iteration. Returns 0, ERR_NOT_FOUND, or the
 * denial of the right to describe the cluster. */
int admin_describe_copy(const struct session *session, const Flotilla__CopyJob **job);

#endif
