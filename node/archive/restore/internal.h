/* The parts of struct restore. restore.h has the overview. Three state machines work together:
 *
 * - The *job* is the restore or the standby of the whole cluster. It is in the metadata, and changes.c moves
 *   it through the phases of restore_view.h.
 * - Each node's follower (follower.c) downloads what the job needs. It is unrelated to a Raft follower. In a
 *   promotion, the controller's follower also *claims* the archive: it writes a cut that fences the primary.
 * - Each node's struct restore (restore.c) watches the job, until the node *switches*: it restarts on the
 *   restored data.
 *
 * A *cut* is an object in the archive that records where each log ended at one instant. To *seal* the
 * downloaded logs is to turn them into replicas, which must not change until the switch. */
#ifndef ARCHIVE_RESTORE_INTERNAL_H
#define ARCHIVE_RESTORE_INTERNAL_H

#include "node/archive/catalog/history.h"
#include "node/archive/catalog/sections.h"
#include "node/archive/restore/filler.h"
#include "node/archive/restore/restore.h"
#include "node/base/state_machine.h"
#include "proto/schema/restore.pb-c.h"

typedef Flotilla__Restore__ClusterJob cluster_job;
typedef Flotilla__Restore__Report node_report;

struct restore {
    struct restore_options options;
    struct state_machine machine;
    Flotilla__Restore__Job *job; /* Never NULL. Read it with restore_job. */
    uint64_t revision;           /* That of the struct archive_meta from which `job` comes. */
    struct archive_follower *follower;
    struct enrollment *enrollment;
    struct id_map reports; /* The last node_report of each node, including this one. */
    struct slice sent;     /* This node's last report, packed. */
    uint64_t sent_ms;
    struct list changes;      /* Of struct restore_change. */
    uint64_t next_change_ms;  /* The controller starts no change of its own before this time. */
    uint64_t obstacle_ms;     /* The env_now_ms since which the job has had an obstacle, or 0. */
    struct rpc_restore order; /* The switch that this node must make, once it knows of it. */
    uint64_t switch_ms;       /* The env_now_ms before which it does not make that switch. */
    struct error start_failure;

    struct env_timer timer;
    struct metric metrics[4];
    void (*closed)(void *data);
    void *closed_data;
};

/* ---- restore.c ---- */

const struct metadata *restore_metadata(const struct restore *r);
/* Returns the job in this node's metadata. It is valid until the metadata changes. */
const Flotilla__Restore__Job *restore_job(struct restore *r);
/* Returns the job for which this cluster is the host, or NULL. */
const cluster_job *restore_active_job(struct restore *r);
enum restore_phase job_phase(const cluster_job *job); /* Accepts NULL. */
/* Returns true if the cut belongs to the archive that the job began with. The logs of another one may have
 * the same ids, indexes and terms, so they must not continue the downloads. */
bool job_has_archive(const cluster_job *job, const Flotilla__Archive__Header *h);
bool job_leaves_out(const cluster_job *job, uint64_t raft_group_id);
/* Returns false, and an error that names the node, if a node's program is known to lack this feature level
 * of an archive. A node that is down counts with the program that it ran last. */
bool restore_supports_level(const struct restore *r, uint32_t level, struct error *error);
/* Returns the archive's feature level as far as an ended search has seen it, even a failed one, or 0. */
uint32_t restore_archive_level(const struct history_req *history);
/* Makes the next loop iteration check the job. */
void restore_wake(struct restore *r);
/* Opens a bucket with this node's keys and credentials, under the rules of bucket_open. */
int restore_open_bucket(const struct restore *r, const char *url, struct bucket **bucket,
                        struct error *error);

/* ---- reports.c ---- */

/* These two add and remove the handler of the peers' reports, and the metrics. */
void reports_start(struct restore *r);
void reports_stop(struct restore *r);
/* Sends this node's report if it has changed or is due, and notes whether the job has an obstacle. */
void reports_publish(struct restore *r, const node_report *report);
/* Returns the node's last report if it concerns the job's current step, and otherwise NULL. */
const node_report *reports_current(const struct restore *r, const cluster_job *job, uint32_t node_id);
/* Returns true if each node is up, and has sealed this version or, with version 0, has caught up. */
bool reports_are_complete(const struct restore *r, const cluster_job *job, uint64_t version);
/* Returns true if a node has found a damaged group that the job does not leave out yet. */
bool reports_have_damage(const struct restore *r, const cluster_job *job);

/* ---- changes.c: changes of the job, on request or by the controller ---- */

/* Returns true if this node is the controller, and may start one of the next two changes. */
bool changes_may_advance(const struct restore *r);
/* Stores `next` as the job's next step, unless the job has changed since `next` was copied from it. */
void changes_advance(struct restore *r, const cluster_job *next);
/* Makes a standby discard its downloads, because the logs of another branch may have other entries with the
 * same indexes and terms. Does nothing unless changes_may_advance holds. */
void changes_follow_branch(struct restore *r, uint64_t branch);
/* Stores the phase RESTORE_FAILED, with the newest restore point that cannot need the node's bad object. */
void changes_fail(struct restore *r, const node_report *report);
/* Tries STANDBY_START without a request. It stores the cause of a failure in `start_failure`. */
void changes_start_standby(struct restore *r);
/* Ends a promotion that has not taken over the archive, under the rule of changes_advance. */
void changes_give_up(struct restore *r, cluster_job job, const char *reason);
/* Returns the error for a job that has not chosen between the states of this stale cut. */
int changes_explain_choice(const Flotilla__Archive__Header *h, struct error *error);
void changes_close(struct restore *r);

/* ---- plan.c: what this node must hold for a cut ---- */

struct fill_plan {
    uint64_t version; /* That of the host's metadata, from which the rest derives. */
    struct fill_target *targets;
    size_t count;
    struct fill_target metadata; /* This field and the next are set only for a seal. */
    struct bytes snapshot;
};

/* Replaces the plan, which starts out zeroed. In RESTORE_FILLING, it prepares the seal too. The plan points
 * into the catalog.  */
int fill_plan_make(struct fill_plan *plan, const struct restore *r, const struct catalog *catalog,
                   struct metadata *archived, const cluster_job *job, struct error *error);
void fill_plan_clear(struct fill_plan *plan);
enum { PARTITION_LABEL_SIZE = 600 };
/* Returns the name of the Raft group's partition for display, which may be in `name`. */
const char *fill_plan_name(const struct metadata *archived, uint64_t raft_group_id,
                           char name[PARTITION_LABEL_SIZE]);

/* ---- claim.c: the controller's attempt to take over the archive ---- */

/* It starts out zeroed. The caller sets the first fields, which must stay valid until `cb`. */
struct claim {
    struct restore *restore;
    struct bucket *bucket;
    const cluster_job *job;
    const struct catalog *catalog; /* At the newest cut that the job may use. */
    const Flotilla__Archive__Header *newest;
    bool is_contested; /* See history_is_contested. */
    /* Receives NULL if the job is changing, or if the attempt should be repeated immediately. */
    void (*cb)(struct claim *claim, const struct error *error);
    struct bucket_req request;    /* private from here */
    struct section_writer writer; /* The claim owns its header. */
    struct history_req history;
};

/* Returns true if the cut is the promotion of this job. */
bool claim_has_succeeded(const cluster_job *job, const Flotilla__Archive__Header *newest);
/* Returns ERR_CONFLICT if the promotion must give up, and otherwise 0. */
int claim_check(const cluster_job *job, const struct history_req *history, struct error *error);
/* Needs a job that passes claim_check. May call `cb` before it returns. */
void claim_start(struct claim *c);
void claim_stop(struct claim *c);

/* ---- enrollment.c ---- */

struct enrollment *enrollment_create(struct restore *r);
/* Starts the standby that the setting start-as asks for, and registers any standby in its bucket. */
void enrollment_review(struct enrollment *e);
/* Sets the registration, or the obstacle to the start. */
void enrollment_describe(const struct enrollment *e, struct restore_status *status);
void enrollment_destroy(struct enrollment *e);

/* ---- follower.c ---- */

struct archive_follower *follower_create(struct restore *r);
/* Starts or abandons work, as the job requires. */
void follower_review(struct archive_follower *f);
/* Returns a report that is valid until the next loop iteration. Its job_id is 0 if there is nothing to
 * report.
 */
node_report follower_report(const struct archive_follower *f);
struct staging_state follower_staging(const struct archive_follower *f);
/* Describes the cut that the follower has loaded, or returns NULL unless that is stale. */
const Flotilla__Archive__Staleness *follower_staleness(const struct archive_follower *f);
/* Returns the timeline of the same cut, or NULL. */
const Flotilla__Archive__Timeline *follower_timeline(const struct archive_follower *f);
/* Returns the owner of the newest cut that the follower has seen, or 0. */
uint64_t follower_seen_owner(const struct archive_follower *f);
/* Returns the feature level that the follower has last seen in the job's archive, or 0. */
uint32_t follower_seen_level(const struct archive_follower *f, const cluster_job *job);
/* May call `closed` before it returns. */
void follower_close(struct archive_follower *f, void (*closed)(void *data), void *data);

#endif
