/* A member joins a consumer group and reads the partitions that the coordinator assigns to it. This header is
 * private to client/core/consumer.
 *
 * struct core_member holds the membership state and the target assignment. member.c implements the protocol
 * (join, heartbeat, leave), member_assignment.c applies assignments, and member_consumer.c connects the
 * member to its consumer. A member owns partitions only while its session lease is valid, and it releases a
 * revoked partition only after the application has released that partition's batches. */
#ifndef CLIENT_CORE_CONSUMER_MEMBER_H
#define CLIENT_CORE_CONSUMER_MEMBER_H

#include "client/core/consumer/consumer.h"

enum core_member_state {
    MEMBER_OUT,          /* The member has not joined, has left, or was rejected permanently. */
    MEMBER_JOINING,      /* JOIN_GROUP is due or in flight. Owned partitions continue to be read. */
    MEMBER_SUSPENDED,    /* Like MEMBER_JOINING, but grace.ms has passed, so no records are delivered. */
    MEMBER_IN,           /* The member has joined through `endpoint`. */
    MEMBER_POLL_EXPIRED, /* The member left because the application stopped polling. The next poll rejoins. */
};

struct core_member_target {
    uint8_t topic_id[CORE_TOPIC_ID_SIZE];
    uint32_t partition;
};

struct core_member {
    struct core_work work;
    struct core_timer timer;
    struct core_request join;
    struct core_request heartbeat;
    struct core_consumer *consumer;
    enum core_member_state state;
    char id[CORE_MEMBER_ID_SIZE];
    int64_t epoch; /* Epoch of the last handled assignment, or 0 without a membership. */
    bool has_lost; /* An earlier membership under this id was lost. */
    char **topics;
    size_t topic_count;
    char *pattern;
    bool queues_rebalances; /* Rebalance events are queued for the application. */

    /* The endpoint that received JOIN_GROUP. Assignments from other endpoints are ignored. */
    struct core_endpoint *endpoint;
    struct core_topic *coordinator; /* The offsets topic, or NULL if it is not known yet. */
    uint32_t coordinator_partition;
    uint64_t failing_since_ns;
    uint64_t retry_ns;
    unsigned rotation;
    int access_error;      /* The access error that was reported since the last successful join, or 0. */
    uint64_t interval_ns;  /* The heartbeat interval. */
    uint64_t heartbeat_ns; /* When the next heartbeat is due. */
    uint64_t requested_ns; /* When the last join or heartbeat was sent. */
    /* When the last successful join or heartbeat was sent. The session lease starts then. */
    uint64_t lease_start_ns;
    uint64_t detached_ns; /* When the member last left MEMBER_IN to join again. */
    uint64_t polled_ns;   /* When the application was last seen polling. */

    struct core_member_target *targets; /* The coordinator's latest assignment. */
    size_t target_count;
    bool is_stable;
    /* `targets` is not fully applied yet, for example because a topic id is unresolved. */
    bool targets_changed;
    bool must_report_owned; /* The next heartbeat must report the owned partitions. */
    bool is_committing;     /* The final commit of the HOLD_COMMITTING partitions is pending. */

    bool is_leaving;
    struct core_leave leave;
    uint64_t leave_deadline_ns;
};

void core_member_destroy(struct core_member *m);         /* Accepts NULL. */
void core_member_wake(struct core_member *m);            /* Queues the member's work. Accepts NULL. */
const char *core_member_id(const struct core_member *m); /* Returns "" for NULL. */
int64_t core_member_epoch(const struct core_member *m);  /* Returns 0 for NULL. */

/* ---- member.c ---- */
/* Initializes the member in state MEMBER_OUT. */
void core_member_init(struct core_member *m, struct core_consumer *consumer);
void core_member_begin(struct core_member *m); /* Starts to join with a new member id. */
/* Detaches the member from its coordinator connection, so it rejoins on the next one. */
void core_member_detach(struct core_member *m);
/* Completes a pending leave by calling its callback. Does nothing if the member is not leaving. */
void core_member_leave_end(struct core_member *m, int status, const char *message);

/* ---- member_assignment.c ---- */
void core_member_set_targets(struct core_member *m, Flotilla__GroupPartitions *const *assigned, size_t count);
/* Starts newly assigned partitions, revokes unassigned ones, and releases revoked partitions that are
 * drained. */
void core_member_reconcile(struct core_member *m);
bool core_member_owns_nothing(const struct core_member *m);
/* Drops all partitions without a commit and reports them as lost. */
void core_member_drop_partitions(struct core_member *m);
/* Returns the owned partitions, grouped by topic, in one block that the caller frees. */
Flotilla__GroupPartitions **core_member_owned(const struct core_member *m, size_t *count);

#endif
