/* The directory <data>/restore, in which a node prepares restored replicas, and the switch to them
 * (docs/reference/disk-format.md). All functions block, and may run on a worker. */
#ifndef ARCHIVE_RESTORE_STAGING_H
#define ARCHIVE_RESTORE_STAGING_H

#include "node/env/env.h"
#include "node/rpc/restored_peers.h"
#include "proto/error.h"

#define STAGING_GROUPS  "restore/groups"
#define STAGING_JOURNAL "restore/journal"

enum staging_step {
    STAGING_ABSENT,
    STAGING_FILLING,
    STAGING_SEALED,     /* Other nodes may have switched, so the content must not change. */
    STAGING_SWITCHING,  /* This step and the next occur only inside staging_open. */
    STAGING_DISCARDING, /* The node lacks the sealed data, and starts as if its disk had been replaced. */
    STAGING_STEPS
};

struct staging_state {
    enum staging_step step;
    /* The job, and a version of the host's metadata that has it. For a seal, that is the version sealed. */
    struct rpc_restore job;
};

struct staging {
    struct staging_state state;
    struct rpc_restore completed; /* The last switch that the node has made. */
    bool has_just_switched;       /* staging_open has made it. */
};

/* Makes the switch `order` unless it is zeroed, or completes one that was interrupted, and reads the state.
 * The data directory must be locked, and its journal closed.  */
int staging_open(struct env *env, const char *data_dir, struct rpc_restore order, struct staging *staging,
                 struct error *error);
/* Durably replaces the state `from` with `to`. The content is deleted if `to` is absent or of another job. */
int staging_change(struct env *env, const char *data_dir, struct staging_state from, struct staging_state to);

#endif
