/* The state and functions that the two group protocols of a model consumer share. */
#ifndef SIM_KAFKA_MEMBER_INTERNAL_H
#define SIM_KAFKA_MEMBER_INTERNAL_H

#include "tests/sim/kafka/assignment.h"
#include "tests/sim/kafka/fetcher.h"
#include "tests/sim/kafka/member.h"

enum {
    REBALANCE_TIMEOUT_MS = 1000,
    MAX_MEMBERS = 64, /* Limit for a JoinGroup response, which may also list dead members. */
    MEMBER_ID_SIZE = 128,
};

enum member_state { MEMBER_JOINING, MEMBER_SYNCING, MEMBER_STABLE, MEMBER_LEFT, MEMBER_FENCED };
enum coordinator_state { COORDINATOR_UNKNOWN, COORDINATOR_FOUND, COORDINATOR_CONTACTED };

struct member_partition {
    /* Number of this ownership period (group_history.h), or 0 if the partition is not owned. */
    unsigned tenure;
    int64_t processed;      /* Offset after the last record processed as the current owner, or 0. */
    int64_t committed;      /* Offset of the last commit acknowledged to the current owner. */
    int64_t committing;     /* Offset of the commit in flight, or 0. */
    unsigned known_commits; /* The group's commit count when OffsetFetch was sent. */
    bool was_superseded;    /* True if a later owner had committed when the commit in flight was sent. */
};

struct model_member {
    struct model_client client;
    struct model_fetcher fetcher;
    struct group_history *group;
    struct kafka_string instance_id; /* Null unless the member is static. */
    char id[MEMBER_ID_SIZE];         /* Empty until the coordinator assigns an id. */
    int32_t generation;              /* The member epoch if the member polls. */
    enum member_state state;
    enum coordinator_state coordinator;
    bool in_flight; /* True while FindCoordinator or a request to the coordinator is in flight. */
    bool is_leader;
    bool needs_rejoin;
    bool needs_offsets;
    bool final_commit_sent; /* True once the commit that precedes a revocation is sent. */
    bool keeps_membership;
    uint64_t leave_deadline_ms; /* 0 unless the member is leaving. */
    uint64_t retry_ms, heartbeat_ms, commit_ms, hangs_until_ms, assigned_ms;
    unsigned record_ms;     /* The time that the application needs for a record. */
    uint64_t busy_until_ms; /* When it has finished the records that it has received. */
    struct model_assignment assignment;
    unsigned assignee_count; /* Number of members to which the leader assigns partitions in SyncGroup. */
    char assignees[MAX_MEMBERS][MEMBER_ID_SIZE];
    struct member_partition partitions[GROUP_TOPICS][HISTORY_PARTITIONS];
    /* Offset of the first commit whose connection was lost, or 0. Such a commit may still reach the
     * coordinator and overwrite later commits of the same generation, because the protocol does not order
     * them. */
    int64_t stray_commits[GROUP_TOPICS][HISTORY_PARTITIONS];
    struct member_transaction *transaction; /* NULL unless the member commits in transactions. */

    /* The remaining fields belong to the protocol of KIP-848, in which `assignment` is the latest target. */
    bool polls;
    bool by_pattern;
    bool needs_report;     /* True if the member's partitions have changed since its last heartbeat. */
    bool has_contact;      /* True if the last heartbeat succeeded, so the next may omit unchanged fields. */
    bool has_lost_request; /* True once a connection has failed with a request in flight. */
    uint64_t contact_ms;   /* Time of this coordinator's last response to a heartbeat, or 0 if it failed. */
};

/* ---- member.c ---- */

void model_member_send(struct model_member *m, int16_t api_key, const void *request, uint64_t wait_ms,
                       model_response_cb cb);
/* Ends the request in flight and returns true if its connection was lost. */
bool model_member_end_if_lost(struct model_member *m, const void *response);
/* Ends the request in flight and reacts to its error code. Returns true if it has succeeded. */
bool model_member_end_request(struct model_member *m, int16_t api_key, int16_t error);
/* Requests the committed offsets of the partitions that the member owns and does not read yet. */
void model_member_fetch_offsets(struct model_member *m);
/* Commits the partitions that have advanced. Returns false if there are none. */
bool model_member_commit(struct model_member *m);
/* Records that the partition's `committing` offset is committed. */
void model_member_record_commit(struct model_member *m, struct kafka_string name, int32_t index);
void model_member_schedule_commit(struct model_member *m);
bool model_member_is_hanging(const struct model_member *m);

/* ---- member_transactions.c ---- */

/* Starts to commit the `committing` offsets. */
void member_transaction_begin(struct model_member *m);
/* Sends the next request that is due. Returns false if the producer is idle. */
bool member_transaction_step(struct model_member *m);

/* ---- member_polling.c ---- */

/* Sends the next request that is due. The connection to the coordinator must be ready and idle. */
void polling_member_step(struct model_member *m);
/* Returns true if the member owns exactly the partitions of its latest assignment. */
bool polling_member_is_reconciled(const struct model_member *m);

#endif
