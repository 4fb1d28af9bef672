/* The cluster's relation to an archive (docs/internals/archive.md). */
#ifndef CLUSTER_METADATA_ARCHIVE_METADATA_ARCHIVE_H
#define CLUSTER_METADATA_ARCHIVE_METADATA_ARCHIVE_H

#include "node/cluster/metadata/metadata.h"

/* The values are stored in the metadata log. Only a primary accepts writes. */
enum cluster_role {
    ROLE_PRIMARY = 0,
    ROLE_DEMOTED = 1,    /* It awaits a switchover, and its cuts are final. */
    ROLE_RESUMING = 2,   /* The switchover was canceled. It becomes the primary with its next cut. */
    ROLE_SUPERSEDED = 3, /* A standby has been promoted. */
    ROLE_RESTORING = 4,  /* It downloads one restore point, which then replaces its data. */
    ROLE_STANDBY = 5,    /* It downloads each new restore point. */
    /* A node that starts can find these two roles in place of ROLE_PRIMARY. They are never stored. */
    ROLE_WAITING = 6,    /* It cannot read whether its standby has been promoted. */
    ROLE_UNASSIGNED = 7, /* It is empty, and is probably meant for a restore or a standby. */
    ROLE_OUTDATED = 8,   /* Its archive is ahead of it. This follows from the table of losses. */
    CLUSTER_ROLES
};

enum { ARCHIVE_JOB_MAX_BYTES = 1 << 20 };

enum { ARCHIVE_OWN_CUTS = 32 };

/* Distinguishes the cluster from the copies of its disks, which have the same `owner`. */
struct archive_ownership {
    /* The ids of the last cuts that the cluster has announced, newest first, followed by zeros. Only
     * cluster_announce_cut changes them, and it keeps the revision. */
    uint64_t own_cuts[ARCHIVE_OWN_CUTS];
    uint64_t conflict;   /* Identifies the URL at which the cluster has found another one's cut, or 0. */
    bool is_with_copy; /* That cut had the same `owner`, so the two clusters may have had the same clients. */
    bool is_taking_over; /* The next cut may follow one of a copy, if that has an earlier `restarted_ms`. */
    bool is_releasing;   /* The operator has asked to delete the claim on the archive. */
    bool must_skip;      /* The cluster has yet to skip the offsets and ids that a copy may have assigned. */
};

bool archive_is_own_cut(const struct archive_ownership *o, uint64_t id);
/* Makes `id` the first of the own cuts, which may drop the last. */
void archive_add_own_cut(struct archive_ownership *o, uint64_t id);

/* How long a cluster with a backup keeps its history. A longer setting raises a duration, and only a command
 * lowers it. A restore preserves them. */
struct kept_history {
    uint64_t window_ms, offsets_ms; /* The longest archive-window and offsets-retention, or 0. */
    uint64_t shortenings;           /* Counts those commands. */
};

struct archive_meta {
    uint64_t revision; /* A random number that changes with any other field but the integrity. */
    /* A random number that names this cluster in its cuts, or 0 before the first. The cluster id will not
     * do, because it can derive from `peers`, and so repeat. */
    uint64_t owner;
    struct archive_ownership ownership;
    enum cluster_role role;
    bool has_standby;     /* The cluster has ever had a standby, or was one. */
    bool is_assigned;     /* A restore, a promotion or the operator has ruled out ROLE_UNASSIGNED. */
    bool is_paused;       /* The cluster was restored, and runs no retention, expiry or webhooks yet. */
    int64_t paused_ms;    /* With is_paused, the time of the restore point. */
    bool is_frozen;       /* The nodes switch to restored data, so the metadata accepts no further command. */
    int64_t restarted_ms; /* When the operator last asked to upload everything again, or 0. */
    /* Identifies the URL at which the cluster has seen a cut of its own since then, or 0. If that URL has no
     * cuts, they were lost, and the archive is not merely new. */
    uint64_t location;
    struct kept_history history;
    /* The packed description of a restore in progress, which only node/archive/restore interprets. */
    ProtobufCBinaryData job;
    ProtobufCBinaryData integrity; /* A packed flotilla.archive.Integrity, for node/archive/backup. */
    uint64_t integrity_revision;   /* It changes often during an incident, which must fail no command. */
    /* A packed flotilla.remote.Location, which only node/archive interprets. It is empty while no partition
     * can have records in a bucket. */
    ProtobufCBinaryData remote;
};

/* The result is valid until the next apply or restore. */
const struct archive_meta *metadata_archive(const struct metadata *m);
/* Returns the first producer id that was assigned after the last loss or promotion, or 0 if there was
 * none. It differs between two restores of one point, so it also identifies the cluster's history. */
int64_t metadata_restored_producer_id(const struct metadata *m);

/* The definitions that a restore into this cluster would destroy. Groups have no offsets without topics. */
struct cluster_contents {
    size_t topics, queues;
    size_t others; /* Exchanges, bindings, schemas and settings of groups. */
};
struct cluster_contents metadata_contents(const struct metadata *m);
bool metadata_has_contents(const struct metadata *m);

/* Returns true if retention, expiry and webhooks may run. */
static inline bool archive_is_active(const struct archive_meta *a)
{
    return a->role == ROLE_PRIMARY && !a->is_paused;
}

static inline bool role_writes_cuts(enum cluster_role role)
{
    return role == ROLE_PRIMARY || role == ROLE_DEMOTED || role == ROLE_RESUMING;
}

const char *role_name(enum cluster_role role);
/* Returns the static message of ERR_NOT_PRIMARY, which names the role and the next step, or NULL for
 * ROLE_PRIMARY. It is shorter than 160 bytes. */
const char *role_rejection(enum cluster_role role);

#endif
