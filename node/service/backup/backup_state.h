/* Describes the continuous backup (node/archive/backup/backup.h) to clients, and finds its problems. Times
 * are in ms since the epoch, and 0 if they are unknown. */
#ifndef SERVICE_BACKUP_BACKUP_STATE_H
#define SERVICE_BACKUP_BACKUP_STATE_H

#include "node/archive/catalog/staleness.h"
#include "node/archive/catalog/timeline.h"
#include "node/cluster/common/problems.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/config/config.h"
#include "node/service/service.h"
#include "proto/schema/archive.pb-c.h"

enum backup_state {
    BACKUP_OFF,      /* This node lacks the setting `archive`. */
    BACKUP_INACTIVE, /* A cluster in this role writes no archive. */
    BACKUP_STARTING, /* This node knows of no restore point, but has not waited long. */
    BACKUP_CURRENT,
    BACKUP_DAMAGED, /* The newest restore point needs a damaged object. */
    BACKUP_BEHIND,
    BACKUP_CONFLICT, /* The archive belongs to another cluster. */
};

/* The pointers are valid until the next loop iteration. */
struct backup_report {
    enum backup_state state;
    const struct archive_config *config;
    int64_t now_ms;                                /* The cluster's time. */
    const Flotilla__Archive__Status *status;       /* NULL unless the cluster writes the archive. */
    const Flotilla__Archive__Integrity *integrity; /* Likewise. */
    int64_t lag_ms;                                /* -1 if it is unknown. */
    int64_t healthy_lag_ms; /* With `status`: that of the partitions that are not stale. */
    int64_t oldest_ms; /* The start of the window, which excludes known damage; 0 if there is no window. */
    bool is_ahead;     /* The archive is ahead of the disks, and no operator has accepted that loss. */
};

/* Needs `describe` on the cluster. Returns 0, the denial, or ERR_LEADER_NOT_AVAILABLE while the node starts.
 */
int backup_describe(const struct session *session, struct backup_report *report);

/* Returns the durations that apply, which are at least this node's settings. The metadata must be loaded. */
struct kept_history backup_kept_history(const struct service *s);

/* What the remote records still need besides the cluster's own archive and its current key. */
struct remote_copy_report {
    char sources[4][CONFIG_PATH_SIZE]; /* The URLs of the inherited archives. */
    size_t source_count;
    bool has_old_keys;
    uint64_t done_bytes, total_bytes;
    const char *obstacle; /* May be "". It is valid until the next loop iteration. */
};
/* Returns false if they need nothing else. The caller checks `describe` on the cluster. */
bool backup_describe_remote_copy(const struct service *s, struct remote_copy_report *report);

void backup_add_problems(const struct service *s, struct problem_list *list);
/* Returns the name of the cluster's role, "paused" for a paused primary, or NULL for any other primary. Every
 * client may know it, because it explains why its requests are rejected. */
const char *backup_cluster_mode(const struct service *s);

#endif
