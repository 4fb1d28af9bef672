/* The request and results of an administrative operation (cluster.h). It has a separate header, so that the
 * service layer can embed it without exposing the cluster functions to the frontends. */
#ifndef CLUSTER_COMMON_CLUSTER_OP_H
#define CLUSTER_COMMON_CLUSTER_OP_H

#include "node/cluster/metadata/metadata.h"
#include "node/env/async.h"
#include "proto/management.h"

/* Node ids as a client sent them, with the preferred leader first. The controller validates them. */
struct replica_list {
    const uint32_t *ids;
    size_t count;
    bool names_cores; /* Otherwise they name hosts, whose cores the controller chooses. */
};

struct cluster_op {
    /* A `timeout_ms` of 0 selects the default. Catch-ups, producer ids and batched changes have fixed
     * timeouts instead. A canceled operation runs to its end. */
    ASYNC_HEADER;

    /* For create, alter, upgrade and access changes: validate the request and fill in the results, but change
     * nothing. */
    bool only_check;
    bool if_unused; /* For the deletion of a topic: fail with ERR_IN_USE if a queue is attached. */
    /* For the deletion of topics and queues (metadata/queues/removals.h). It is copied, and may be NULL. */
    Flotilla__Removal *removal;
    /* For create and alter: the nodes of each new partition, which is then pinned to them. Without any, the
     * controller chooses. The lists are copied when the operation starts. */
    const struct replica_list *assignment;
    size_t assignment_count;
    /* The user who asks, if shares apply to it (docs/reference/shares.md), or NULL. It is copied too. */
    const char *requester;
    /* For a change of a definition without a requester: it need not fit into the share of the definition's
     * own account either (metadata/queues/holdings.h). creators_charge sets both fields. */
    bool is_unlimited;
    const char *owner; /* For create: see struct topic_meta. It is copied too. */
    /* For creating a topic, and for altering a topic, a queue or an exchange. It is copied too. */
    struct management management;
    uint64_t chosen; /* For altering a queue: see proto/queue/dependencies.h. */
    /* For topics, queues, exchanges, bindings and policies: the client that sets them up, or NULL. It is
     * copied too. */
    Flotilla__Author *author;
    uint32_t authored; /* For a queue: the parts that get `author`, as bits of enum authored_part. */

    /* Results. */
    uint8_t topic_id[TOPIC_ID_SIZE];
    uint32_t partitions;
    uint32_t replicas;
    int64_t producer_id;
    uint64_t queue_id;
    int32_t schema_id;
    int32_t schema_version;
    uint32_t still_leads;
    uint32_t previous_feature_level;
    uint32_t feature_level;

    /* Private. */
    void (*cb)(struct cluster_op *op);
    void *private_;
};

/* Works like async_begin, for the functions that submit an operation. */
void cluster_op_begin(struct cluster_op *op, struct env *env, void (*cb)(struct cluster_op *op));
/* Submits an operation whose outcome is known without the controller. Copies `message`. */
void cluster_op_resolve(struct cluster_op *op, struct env *env, int status, const char *message,
                        void (*cb)(struct cluster_op *op));

#endif
