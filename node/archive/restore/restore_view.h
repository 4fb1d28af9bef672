/* The requests and the status of restores and standbys (restore.h). These are value types, which the service
 * layer passes on to the API. Times are wall times, in ms since the epoch. */
#ifndef ARCHIVE_RESTORE_RESTORE_VIEW_H
#define ARCHIVE_RESTORE_RESTORE_VIEW_H

#include "node/archive/catalog/staleness.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/env/async.h"
#include "proto/error.h"
#include "proto/security/acl.h"

enum {
    RESTORE_TEXT_SIZE = 800, /* The limit on a failure in a node's report, in the job and in the status. */
    RESTORE_URL_SIZE = 1024,
};

/* Every action succeeds without a change if it has been done already, so a client may repeat it. */
enum restore_action {
    RESTORE_START,   /* Restores a point into this cluster, which must be empty. */
    RESTORE_CANCEL,  /* Ends a restore or a standby, and deletes what it has downloaded. */
    RESTORE_FINISH,  /* Ends the pause of a restored cluster. */
    STANDBY_START,   /* Makes this cluster, which must be empty, follow an archive. */
    STANDBY_PROMOTE, /* Makes the standby the primary. */
    STANDBY_DEMOTE,  /* Makes the primary reject writes, so that its next restore point is final. */
    STANDBY_RESUME,  /* Cancels STANDBY_DEMOTE. */
    ACCEPT_WRITES,   /* Makes a waiting or unassigned cluster the primary. */
};

/* The states between which a restore or a promotion can choose. */
struct restore_preview {
    bool is_known;            /* False if the action has been done already. */
    int64_t restore_point_ms; /* 0 if the archive has only the later state. */
    bool is_final;
    bool is_contested;      /* The states may be those of a copy of the primary. */
    struct staleness later; /* Its count is 0 if there is no later state. */
};

struct restore_req {
    ASYNC_HEADER;

    enum restore_action action;
    bool skips_damaged; /* For RESTORE_START and STANDBY_PROMOTE: leave out damaged partitions. */
    bool accepts_loss;  /* Do that even if a standby has records of them. */
    bool ignores_claim; /* For STANDBY_PROMOTE: take a state that may be that of a copy of the primary. */
    char kept_user[USER_NAME_MAX + 1]; /* For RESTORE_START; see restored_snapshot. */
    const char *url; /* For both starts; copied. NULL or "" selects the setting `archive`. */
    int64_t at_ms;   /* For RESTORE_START. INT64_MAX selects the newest restore point. */
    /* If a stale cut is later than the restore point, RESTORE_START and STANDBY_PROMOTE need one of these.
     * The first selects that cut, and the second the restore point. */
    bool allows_stale, discards_later;
    /* If set, those two actions change nothing, and fill this in. It starts out zeroed. */
    struct restore_preview *preview;
    bool is_planned;               /* For STANDBY_PROMOTE: do it only from a final restore point. */
    struct restore_change *change; /* private from here */
    void (*cb)(struct restore_req *req, int status);
};
typedef void (*restore_cb)(struct restore_req *req, int status);

/* The phases of the job. The values are stored in the metadata log. changes.c has the table of transitions.
 *
 *   restore:     NONE -----------------------------> FILLING -> SWITCHING -> DONE
 *                                                     ^   |
 *   standby:     NONE -> FOLLOWING <-> CLAIMING ------+   +---> FAILED
 *
 * A cancellation returns to NONE. A new job may follow DONE and FAILED, or turn a standby into a restore. */
enum restore_phase {
    RESTORE_NONE = 0,
    RESTORE_FOLLOWING = 1, /* A standby downloads each new restore point. */
    RESTORE_CLAIMING = 2,  /* A promotion catches up, and then takes over the archive. */
    RESTORE_FILLING = 3,   /* The nodes download one cut, and seal it. */
    RESTORE_SWITCHING = 4, /* The nodes restart on the sealed data. This cannot be canceled. */
    RESTORE_DONE = 5,      /* This cluster is the result of a restore or a promotion. */
    RESTORE_FAILED = 6,    /* The restore has stopped. Another one reuses what it has downloaded. */
};

/* Whether the primary has recorded that it has a standby. */
enum registration {
    REGISTRATION_PENDING,
    REGISTRATION_UNCONFIRMED, /* A running primary would have confirmed it by now. */
    REGISTRATION_CONFIRMED,
};

struct restore_status {
    enum cluster_role role;
    bool is_paused;
    size_t left_out_count; /* The partitions that are left out as damaged. */
    /* In RESTORE_DONE: the first of them, as topic/partition. They are valid until the next loop iteration.
     */
    char *const *left_out_names;
    size_t left_out_name_count;
    enum restore_phase phase;
    enum registration registration; /* Only in RESTORE_FOLLOWING. */
    bool is_standby;                /* The phase is that of a standby or its promotion. */
    char url[RESTORE_URL_SIZE];
    /* The restore point that is restored. For a standby, the oldest one that a node has last completed, or 0.
     */
    int64_t restore_point_ms;
    /* The primary acknowledged nothing after the restore point. On a demoted cluster: its backup has such a
     * restore point.
     */
    bool is_final;
    bool raises_level;     /* A promotion would raise the archive's feature level to the standby's. */
    bool is_contested;     /* The standby may be following a copy of the primary. */
    uint32_t stale_groups; /* Partitions that are restored to an earlier instant. */
    const Flotilla__Archive__Staleness *stale;   /* Names them, or NULL. Valid in this loop iteration. */
    const Flotilla__Archive__Timeline *timeline; /* Converts the times in `stale`. Valid as long. */
    int64_t stale_ms;                 /* The time of a later state that only `allows_stale` restores, or 0. */
    uint64_t done_bytes, total_bytes; /* Sums over the nodes. */
    /* For a standby: how long ago every node had all that the archive had; -1 if that is unknown. */
    int64_t lag_ms;
    int64_t whole_ms; /* In RESTORE_FAILED: the newest restore point that cannot need the bad object, or 0. */
    bool is_stuck;    /* The obstacle has lasted, so an operator must act. */
    char obstacle[RESTORE_TEXT_SIZE];          /* What delays or has stopped the job, or "". */
    char promotion_failure[RESTORE_TEXT_SIZE]; /* Why the last promotion did not happen, or "". */
};

#endif
