/* The one way to delete, purge or expire a queue, a topic or a subscription (decision 35). Internal to the
 * service layer, whose calls check the names and the rights first. tests/style/test_entry_points.py rejects
 * code that avoids it. */
#ifndef SERVICE_REMOVAL_REMOVAL_H
#define SERVICE_REMOVAL_REMOVAL_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/metadata/queues/removals.h"
#include "node/service/removal/conditions.h"
#include "node/service/service.h"
#include "proto/queue/stats.h"

enum removal_kind {
    REMOVE_QUEUE,
    REMOVE_TOPIC,          /* With its queues. */
    REMOVE_SESSION_QUEUES, /* Submitted within the call, so it precedes this node's later changes. */
    REMOVE_WAITING,        /* Purges the messages that are not leased, moving or delayed by an exchange. */
    REMOVE_UNHELD,         /* Also purges those with a detached lease. */
    REMOVE_UNLEASED,       /* Works like REMOVE_WAITING, and also purges those that an exchange delays. */
    REMOVE_UNSETTLED,      /* Purges all messages, whatever their state. */
    REMOVE_SELECTED,       /* Discards the messages that a scan of one log selects. */
    REMOVE_SKIPPED,        /* Seeks in one log. */
    REMOVE_INDEXED,        /* STREAM_PURGE or STREAM_DELETE. Only async_cancel cancels it. */
    /* These three ask no leader, and are submitted within the call. */
    REMOVE_RECORDS,  /* Advances the log start offsets of a topic, which must exist. */
    REMOVE_EXCHANGE, /* It must exist. An SNS topic is an exchange, */
    REMOVE_BINDING,  /* and its subscriptions are bindings. */
};

struct removal_spec {
    enum removal_kind action;
    uint64_t id;         /* Of the queue, or of the session. */
    const char *topic;   /* Or the exchange, or the source of the binding. */
    unsigned conditions; /* Bits of enum deletion_condition. */
    enum removal_cause cause;
    const struct session *session; /* The client that asks, or NULL. */
    uint64_t cause_version;        /* As in cluster_clean_up_queue, unless the cause is a request. */
    uint64_t timeout_ms;           /* 0 selects 30 seconds. */
    uint64_t
        *count; /* Unless it is NULL, it receives the purged or the ready messages before the callback. */
    struct purge_details *details; /* Unless it is NULL, a purge fills it before the callback. */

    const char *vhost; /* Of the exchange. */
    const struct binding_meta *binding;
    const struct cluster_partition_start *starts; /* This field and the next two are for REMOVE_RECORDS. */
    size_t start_count;
    uint64_t offsets; /* The number that is removed, including markers and compacted records. */

    /* These two also receive results, and must stay valid until the callback. */
    struct log_selection *selection; /* For REMOVE_SELECTED and REMOVE_SKIPPED. */
    struct stream_removal *stream;   /* For REMOVE_INDEXED. */
};

/* Starts a removal, and copies the spec. `cb` runs exactly once, never from inside this call, with the status
 * and the message in `op`. The result is valid until then.
 *
 * A deletion without conditions needs no partition's leader: it waits two seconds for their counts, and
 * otherwise logs them as unknown. A condition that cannot be checked fails with ERR_TIMED_OUT. */
struct removal *removal_start(struct service *s, struct cluster_op *op, const struct removal_spec *spec,
                              void (*cb)(struct cluster_op *op));
/* Makes a purge or a conditional deletion fail with ERR_CANCELED, unless it is too late. The callback still
 * runs. */
void removal_cancel(struct removal *r);
/* Starts a deletion with IF_INACTIVE, unless one is pending for the queue. */
void removal_note_unused(struct service *s, uint64_t queue_id, uint64_t cause_version);

#endif
