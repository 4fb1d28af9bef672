/* The fields behind view.h. In the node, only view.c and cluster.c, which fills them, include this header. */
#ifndef CLUSTER_COMMON_CONTEXT_H
#define CLUSTER_COMMON_CONTEXT_H

#include "node/cluster/common/parts.h"
#include "node/cluster/common/view.h"
#include "node/cluster/metadata/log/metadata_log.h"

struct cluster {
    struct cluster_options options; /* A copy, whose `self` points to the field below. */
    struct env *env;
    struct logger *logger;
    enum cluster_phase phase;
    bool is_opening;  /* The metadata log is being opened. */
    bool has_archive; /* This node has the setting `archive`. */
    /* What this node registers. It points into memory that cluster.c and secrets.c own. */
    Flotilla__NodeRecord self;
    char *id;

    struct metadata_log metadata_log;
    bool is_loaded;              /* The value that cluster_metadata_loaded returns. */
    uint64_t first_new_group_id; /* The lowest Raft group id that was unused when that became true. */
    uint64_t confirmed_until_ns; /* The last argument of cluster_confirm_metadata. */

    struct env_task step_task;
    void (*run_steps)(struct env_task *task); /* What cluster_wake schedules. */
    struct cluster_parts parts;
};

#endif
