/* Restores one topic or queue from an archive into this cluster, under a new name. The job continues in the
 * background, and the metadata shows it. */
#ifndef SERVICE_BACKUP_COPY_H
#define SERVICE_BACKUP_COPY_H

#include "node/cluster/cluster_op.h"
#include "node/cluster/metadata/archive/copy_job.h"
#include "node/service/service.h"

struct copy_req;
/* `message` is valid during the call. */
typedef void (*copy_cb)(struct copy_req *req, int status, const char *message);

/* The caller owns the request, which starts out zeroed. It keeps the request, its strings and the session in
 * place until the callback, which runs exactly once, possibly from inside the submitting call. */
struct copy_req {
    void *data;
    uint64_t timeout_ms; /* Limit on the wait for the controller. */
    /* These are only for admin_start_copy. */
    const char *url;   /* "" selects the setting `archive`. */
    const char *vhost; /* NULL for a topic. */
    const char *source, *name;
    int64_t at_ms; /* INT64_MAX selects the newest moment. */

    struct service *service; /* private from here */
    copy_cb cb;
    bool is_planning;
    struct audited_change *change;
    struct cluster_op op;
};

/* Both need the right to alter the cluster. A cluster runs one job at a time. */
void admin_start_copy(const struct session *session, struct copy_req *req, copy_cb cb);
void admin_abort_copy(const struct session *session, struct copy_req *req, copy_cb cb);
/* Completes a request that is still reading the archive with ERR_CANCELED. Has no effect on any other. */
void admin_abandon_copy(struct copy_req *req);
/* Finds the most recent job, which is valid until the next loop iteration. Returns 0, ERR_NOT_FOUND, or the
 * denial of the right to describe the cluster. */
int admin_describe_copy(const struct session *session, const Flotilla__CopyJob **job);

#endif
