/* The state that the files of the backup's coordinator share. The rest of the backup uses internal.h.
 *
 * The coordinator runs on the controller. It writes *cuts*: numbered objects in the bucket that record where
 * each log ended at one instant. A cut that is complete for all logs is a restore point. To get that instant,
 * the conductor (conductor.c) makes each node's agent (agent.c) *hold*, that is, delay its Raft proposals.
 *
 * The coordinator runs one *round* at a time. A round that makes a restore point takes this path:
 *
 *     PAUSED -> CHECKING -> HOLDING -> COLLECTING -> SURVEYING -> UPLOADING
 *            -> [WRITING_SECTIONS] -> ANNOUNCING -> WRITING_CUT -> PAUSED
 *
 * If CHECKING finds that something else must happen first, the round does only that:
 *
 *     CHECKING -> RECORDING -> PAUSED                       the metadata is out of date
 *     CHECKING -> CHANGING_CLAIM -> [RECORDING] -> PAUSED   a conflict with another cluster begins or ends
 *     CHECKING -> COUNTING -> [RECORDING] -> PAUSED         the cluster has been rolled back
 *     CHECKING -> [WRITING_SECTIONS] -> ANNOUNCING -> ...   a cut without new entries is due
 *     CHECKING -> DISABLED -> CHECKING                      no backup is wanted at present
 *
 * SURVEYING leads to RECORDING if it finds a conflict. UPLOADING and WRITING_CUT do so if the completed round
 * requires a change of the metadata. A failure leads to PAUSED, and so does UPLOADING if nothing has changed
 * since the last cut.
 *
 * A state ends in the callback of its last operation. coordinator.c has the table of all transitions, and the
 * invariants. */
#ifndef ARCHIVE_BACKUP_COORDINATOR_H
#define ARCHIVE_BACKUP_COORDINATOR_H

#include "node/archive/backup/internal.h"
#include "node/archive/backup/plan.h"
#include "node/archive/catalog/sections.h"
#include "node/archive/catalog/timeline.h"
#include "node/base/state_machine.h"
#include "node/cluster/clock/timestamps.h"
#include "node/cluster/cluster.h"

enum {
    /* After this many rounds in which some groups had no leader, the others are archived without them. */
    LEADERLESS_ROUNDS = 3,
};

enum round_state {
    ROUND_PAUSED,           /* The timer begins the next round. */
    ROUND_DISABLED,         /* The cluster should have no backup at present. The timer checks that again. */
    ROUND_CHECKING,         /* The newest cut is being read, to check the archive and its owner. */
    ROUND_HOLDING,          /* The conductor holds and releases the nodes. */
    ROUND_COLLECTING,       /* The nodes report where their logs ended during the hold. */
    ROUND_SURVEYING,        /* The bucket is searched for signs that this cluster is a copy. */
    ROUND_UPLOADING,        /* The leaders upload the entries that the archive lacks. */
    ROUND_WRITING_SECTIONS, /* A full cut, which needs no earlier one, is being written in parts. */
    ROUND_ANNOUNCING,       /* The id of the cut is being committed to the metadata log. */
    ROUND_WRITING_CUT,      /* The object of the cut is being created. */
    ROUND_CHANGING_CLAIM,   /* The object that forbids deletions is being written or deleted. */
    ROUND_COUNTING,         /* Earlier cuts are being read, to count the records that a rollback has lost. */
    ROUND_RECORDING,        /* Any other change of the metadata is being committed. */
};

struct cut_participant {
    uint32_t node_id;
    Flotilla__Archive__Response *report, *uploaded;
};

/* A change of the metadata, which cannot be canceled. */
struct state_change {
    struct cluster_op op;
    struct backup_coordinator *coordinator; /* NULL after coordinator_destroy. */
    void (*then)(struct backup_coordinator *c);
};

/* The data of one round. It is zeroed in ROUND_PAUSED. */
struct backup_round {
    uint64_t id; /* Also that of its cut. */
    uint64_t began_ms;
    int64_t time_ms;          /* The cluster's time at the hold. */
    struct archive_meta meta; /* As of the round's start, without the job and the Location. */
    struct cut_participant participants[CLUSTER_NODES_MAX];
    unsigned count;
    unsigned pending;      /* The requests to nodes for which the state waits. */
    uint64_t collected_ms; /* The env_now_ms at which the reports were requested. */
    uint32_t first_peer;   /* The first node of another host that has responded to that. */
    bool has_prompt_peer, has_second_host;
    struct staleness stale;     /* Its count is 0 unless the round's cut is stale. */
    bool is_archived;           /* The archive has the round's instant, except for stale groups. */
    bool has_late_node;         /* A node has not confirmed its hold, or has not reported, in time. */
    bool is_read_only;          /* The cluster is demoted, and each node that has reported rejects writes. */
    struct cut_plan *plan;      /* NULL until this node's own hold ends. */
    uint64_t copy_id;           /* The running copy when the plan was made, or 0. */
    uint64_t settled_group_id;  /* A Raft group below this id that the cut lacks has been deleted. */
    struct error failure;       /* Why the round gives no restore point, or no final one. */
    bool has_other_owner;       /* The archive's cluster is not even a copy of this one. */
    bool awaits_accepted_loss;  /* The archive has disappeared with the only copy of some records. */
    int64_t rival_restarted_ms; /* In a conflict, the `restarted_ms` of the other cluster's cut. */
    struct slice content;       /* The packed cut, in ROUND_ANNOUNCING. */
    uint64_t announced_after;   /* The applied index of the metadata log before that. */
    uint64_t damaged_cut;       /* The newest cut, if it cannot be loaded. */
    uint64_t places[CLUSTER_NODES_MAX]; /* The backup_place of each host, for the cut. */
    struct clock_record clock;
    struct timeline timeline;
    size_t place_count;
    bool has_moved;             /* No host has reported the place that the newest cut has for it. */
    bool has_leaderless_upload; /* The survey has met an upload of a partition without a leader. */
    struct id_map images;       /* The reported ones by their group ids, for the survey. */
};

/* The search for the last cut that a rolled-back cluster shares with its archive (rollback_count.c). */
struct rollback_count {
    uint64_t loss_id; /* That of the last attempt, which is repeated only after a failure of the bucket. */
    uint64_t low_cut; /* The last cut that is known to be the cluster's own or missing, or 0. */
    uint64_t foreign_cut, probed_cut; /* The first one that is known to be neither, and the one being read. */
    struct catalog common;
};

struct backup_coordinator {
    struct backup *backup;
    struct env *env;
    uint64_t term;
    struct env_timer timer;
    struct catalog catalog;
    struct history_req history;
    struct bucket_req request;
    struct section_writer writer;
    struct state_change *change;  /* NULL except in ROUND_ANNOUNCING and ROUND_RECORDING. */
    struct state_machine machine; /* Has an enum round_state. */
    struct backup_round round;

    /* The newest cut of the last listing if it was this cluster's, and otherwise 0. A successful write proves
     * less, because another owner's sweep frees old numbers. */
    uint64_t listed_cut;
    bool has_surveyed;           /* No upload from before the start of the cluster remains to be checked. */
    uint64_t revoking_cut_id;    /* A demotion ends once this cut has been listed. */
    bool is_claimed;             /* Another cluster may need the archive, so nothing is deleted. */
    uint64_t protected_until_ms; /* After a release, the env_now_ms by which a running claimant has claimed
                                    again. */
    /* The entries of the metadata log after the first index, up to the second, only announce cuts. */
    uint64_t announcements_after, announcements_end;

    uint32_t conductor_id; /* The node that holds and releases the nodes. */
    Flotilla__Archive__Conduct conduct;
    uint32_t leaderless_groups; /* Those of the last round that went on to upload. */
    unsigned failed_rounds;     /* Since the last restore point. */
    unsigned leaderless_rounds, damaged_rounds;
    uint32_t stale_groups;
    int64_t confirmed_ms;
    uint64_t anchor_cut; /* The newest cut that is known to belong to this cluster, or 0. */
    uint64_t confirmed_round,
        confirmed_cut_id; /* The last round that gave a restore point, and that restore point. */
    uint64_t appended_bytes;
    struct rewrite_policy policy;
    struct sweeper sweeper;
    uint64_t next_period_ms;
    struct remote_sweep *remote_sweep; /* NULL unless one is running. */
    struct spare_keeper *spares;       /* NULL until it is needed. */
    uint64_t remote_boundary, next_remote_sweep_ms;
    struct archive_scrubber *scrubber;
    struct rollback_count rollback;
    uint64_t next_loss_check_ms; /* When to check next for remote records that the bucket has lost. */
};

static inline const struct backup_options *options(const struct backup_coordinator *c)
{
    return &c->backup->options;
}

static inline const struct metadata *metadata(const struct backup_coordinator *c)
{
    return cluster_metadata(options(c)->cluster);
}

/* A function whose comment begins with "Enters" takes over the round, so its caller must return. It may also
 * end the round immediately. One that begins with "May enter" returns true if it has taken over. */

/* ---- coordinator.c ---- */

/* While the bucket cannot be read, the figures stay those of the previous status. */
void coordinator_publish_status(struct backup_coordinator *c);
/* Keeps only the round's first failure. */
ERROR_FORMAT(3)
void coordinator_note_failure(struct backup_coordinator *c, int code, const char *format, ...);
/* Counts and logs a round that gave no restore point. An election is an everyday cause, so the first failures
 * log nothing. */
void coordinator_count_failure(struct backup_coordinator *c);
void coordinator_stop_remote_sweep(void *data);

/* Enters ROUND_PAUSED for `pause_ms`, and publishes the status. Every round ends here. */
void coordinator_end_round(struct backup_coordinator *c, uint64_t pause_ms);
/* Enters ROUND_PAUSED after counting a failure. The pause grows with each failure. `cause` is NULL if the
 * failure has been noted. */
void coordinator_fail_round(struct backup_coordinator *c, const struct error *cause);
/* Enters ROUND_HOLDING. The archive must belong to this cluster. */
void coordinator_hold_nodes(struct backup_coordinator *c);
/* Enters ROUND_UPLOADING. */
void coordinator_start_uploads(struct backup_coordinator *c);
/* Enters `state`, which is ROUND_ANNOUNCING or ROUND_RECORDING. Returns an operation that the caller must
 * submit with coordinator_on_changed. `then` leaves the state after a success, and a failure ends the round.
 */
struct cluster_op *coordinator_begin_change(struct backup_coordinator *c, enum round_state state,
                                            void (*then)(struct backup_coordinator *c));
void coordinator_on_changed(struct cluster_op *op);
/* Enters ROUND_RECORDING, to store the ownership, the role and the location of `round.meta`. */
void coordinator_store_meta(struct backup_coordinator *c);
/* Enters ROUND_RECORDING, to store the same fields and a packed Location. */
void coordinator_store_meta_with(struct backup_coordinator *c, ProtobufCBinaryData remote);
/* Enters ROUND_RECORDING, to store the same fields with another role. */
void coordinator_change_role(struct backup_coordinator *c, enum cluster_role role);

/* ---- coordinator_check.c ---- */

/* Continues ROUND_CHECKING after the probe of the bucket. */
void coordinator_on_probed(struct bucket_req *req, int status);

/* ---- rollback_count.c ---- */

/* May enter ROUND_COUNTING during a conflict, to add the number of records to an open LOSS_ROLLBACK. */
bool coordinator_count_rollback(struct backup_coordinator *c);

/* ---- ownership.c ---- */

/* Returns true if this cluster may write the cut after `h`, which the coordinator's `history` has just found.
 * Otherwise it has taken over the round, to fence the cluster or to handle the conflict. */
bool coordinator_check_owner(struct backup_coordinator *c, const Flotilla__Archive__Header *h);
/* Enters the state for the next step of a conflict about the cut `h`: first ROUND_RECORDING, in a later round
 * ROUND_CHANGING_CLAIM, and then ROUND_COUNTING. */
void coordinator_yield(struct backup_coordinator *c, const Flotilla__Archive__Header *h);
/* Enters ROUND_CHANGING_CLAIM, to delete the claims on the archive. */
void coordinator_release_claim(struct backup_coordinator *c);
/* May enter ROUND_RECORDING, if the cluster or some of its logs have to skip offsets. That needs no bucket.
 */
bool coordinator_skip_if_due(struct backup_coordinator *c);
/* Writes the claim on the archive, without changing the state. */
void coordinator_put_claim(struct backup_coordinator *c, bucket_cb cb);

/* ---- lost_tails.c ---- */

/* Keeps the logs that lack archived entries out of `round.plan`, and reports their losses. */
void coordinator_withhold_lost_tails(struct backup_coordinator *c);
/* May enter ROUND_RECORDING, if such logs have to skip offsets. */
bool coordinator_skip_lost_tails(struct backup_coordinator *c);

/* ---- survey.c ---- */

/* Enters ROUND_SURVEYING. */
void coordinator_survey(struct backup_coordinator *c);

/* ---- coordinator_cut.c ---- */

void coordinator_note_stale_groups(struct backup_coordinator *c, const char *cause);
/* Raises `round.meta.history` to the settings, and to the window of `newest`. Returns true if it has changed.
 */
bool coordinator_extend_history(struct backup_coordinator *c, const Flotilla__Archive__Header *newest);
/* Enters ROUND_WRITING_SECTIONS with a cut that has no group. The first such cut reserves the prefix before
 * any data is uploaded. */
void coordinator_start_over(struct backup_coordinator *c, const Flotilla__Archive__Header *previous);
/* Enters ROUND_ANNOUNCING with a cut that changes nothing, and so needs no partition's leader. The cut is not
 * final, so it ends a demotion. A full one passes through ROUND_WRITING_SECTIONS, and the later cuts then
 * need no earlier one. */
void coordinator_repeat_cut(struct backup_coordinator *c, bool is_full);
/* Enters the same states with the cut of `round.plan`, or completes the round if that cut has no news. */
void coordinator_finish_cut(struct backup_coordinator *c);

/* ---- coordinator_location.c ---- */

/* May enter ROUND_RECORDING, to add this node's URL or key to the Location. */
bool coordinator_extend_location(struct backup_coordinator *c);
/* May enter ROUND_RECORDING, to remove the Location. The catalog must be a current restore point, unless the
 * operator has given up the archive. A running copy may be writing remote objects. */
bool coordinator_remove_location(struct backup_coordinator *c);
/* May enter ROUND_RECORDING, to remove the inherited archives or the old keys from the Location. The catalog
 * must be a current restore point. */
bool coordinator_reduce_location(struct backup_coordinator *c);
bool coordinator_has_own_location(const struct backup_coordinator *c);
bool coordinator_can_read_location(struct backup_coordinator *c);
/* Returns true if a new archive would lack remote records that the operator has not given up. An acceptance
 * ends with the next restart, and once the new archive has a cut. */
bool coordinator_would_lose_records(const struct backup_coordinator *c);

#endif
