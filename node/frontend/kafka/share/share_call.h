/* Fetches and acknowledges records for the members of Kafka share groups (KIP-932).
 *
 * A share session belongs to one user, group and member on this node. It has an epoch, the partitions that
 * the member fetches from here, and a receiver of the group's queue (share_queues.h) for each. A call changes
 * the session, acknowledges, and fetches. Its acknowledgements and its new leases commit concurrently.
 *
 * Invariants: an acknowledgement is confirmed only after its commit. The rights to read the group and the
 * topic are checked when a call starts, and again before it returns records. */
#ifndef FRONTEND_KAFKA_SHARE_SHARE_CALL_H
#define FRONTEND_KAFKA_SHARE_SHARE_CALL_H

#include "node/service/partition_call.h"
#include "node/service/queues/consume/receiver.h"

enum {
    SHARE_EPOCH_OPEN = 0,
    SHARE_EPOCH_CLOSE = -1,
};

struct share_sessions *share_sessions_create(struct service *s);
void share_sessions_destroy(struct share_sessions *all); /* All sessions must have ended. */
/* Ends the sessions of a connection. Their records return to the queues with a failure each. */
void share_sessions_end(struct list *owner);

struct share_ack {
    int64_t first, end;
    enum message_outcome outcome;
};

/* A partition that a call names. Its acknowledgements must be in ascending order and must not overlap. */
struct share_entry {
    struct partition_id id;
    const struct share_ack *acks;
    size_t ack_count;
    bool is_malformed; /* The acknowledgements could not be decoded. */
};

struct share_result {
    struct partition_id id;
    struct route route;
    int status; /* 0, an error of partition_call.h, or the error that ended the receiver. */
    /* The same, or ERR_INVALID_ARGUMENT, or ERR_LEASE_LOST if the member does not hold one of the records, or
     * ERR_OUTCOME_UNKNOWN if the commit is still pending. */
    int ack_status;
    struct delivered_run *runs; /* In offset order. */
    size_t run_count;
};

/* The caller keeps this, and all that it points to, valid until the callback or share_call_stop. */
struct share_call {
    /* Set by the caller, who zeroes the other fields. */
    void *data;
    struct list *owner; /* The connection's list of sessions. */
    const char *group, *member;
    int32_t epoch;
    bool is_fetch; /* Only a fetch can open a session, and adds its entries to the fetched partitions. */
    const struct share_entry *entries;
    size_t entry_count;
    const struct partition_id *forgotten;
    size_t forgotten_count;
    uint32_t max_records;        /* 0 fetches nothing. */
    size_t min_bytes, max_bytes; /* The last record of a partition may exceed `max_bytes`. */
    uint32_t max_wait_ms;

    /* Results, which are valid during the callback: the entries, and the fetched partitions that have records
     * or an error, sorted by topic. */
    struct share_result *results;
    size_t result_count;
    int64_t lease_ms; /* The shortest lease of the session's queues, or 0 if none is known. */
    uint32_t throttle_ms;
    const char *message; /* Explains the call's error. May be NULL. */

    /* Private. */
    const struct session *client;
    struct share_session *session; /* NULL once the results are complete. */
    void (*cb)(struct share_call *call, int status);
    int status;
    struct access_decision group_access;
    struct env_task task;
    struct env_timer check;
    uint64_t wait_until_ns, check_at_ns;
};

/* Starts a call, and ends an earlier one of the session without records. `cb` runs once, never from inside a
 * function of this header. Errors: ERR_GROUP_DENIED, ERR_INVALID_ARGUMENT, ERR_NOT_FOUND without a session,
 * ERR_FENCED_EPOCH for an unexpected epoch, and ERR_OVERLOADED at one of the limits above. */
void share_call_start(struct share_sessions *all, const struct session *client, struct share_call *call,
                      void (*cb)(struct share_call *call, int status));
/* Ends the wait for records. */
void share_call_expire(struct share_call *call);
/* Ends the call without a callback. Its acknowledgements may still take effect. */
void share_call_stop(struct share_call *call);

#endif
