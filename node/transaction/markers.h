/* Delivers the markers of decided transactions to the leaders of their partitions. A node has one sender for
 * all of its coordinators, so the markers of one loop iteration share one request to each other node.
 *
 * A marker is sent until its partition has committed it or has been deleted: again after an error, and also
 * as soon as the partition has another leader. Partitions ignore copies
 * (node/partition/transactions.h). Private to node/transaction. */
#ifndef TRANSACTION_MARKERS_H
#define TRANSACTION_MARKERS_H

#include "node/partition/partition.h"
#include "proto/marker.h"

enum { MARKERS_PER_REQUEST = 1000 };

struct marker_job;

/* All fields are private, except as noted. */
struct marker_sender {
    struct env *env;
    struct rpc *rpc;
    struct broker *broker;
    struct cluster *cluster;
    struct list fresh; /* Jobs that have sent nothing yet. */
    struct list jobs;  /* The other unfinished jobs. */
    struct env_task task;
    struct env_timer retry;
    uint64_t retry_delay_ms;
    bool checks_all;  /* The next pass includes `jobs`. */
    size_t in_flight; /* Markers that await a response. */
    size_t pending;   /* Read-only: markers of unfinished jobs that are not known to be committed. */
    uint64_t resent;  /* Read-only: markers that were sent more than once. */
};

/* The sender must stay in place until the broker is destroyed and the RPC layer has closed. */
void marker_sender_init(struct marker_sender *s, struct env *env, struct rpc *rpc, struct broker *broker,
                        struct cluster *cluster);
/* Every job must have finished or been stopped. */
void marker_sender_stop(struct marker_sender *s);
void marker_sender_leader_changed(struct marker_sender *s);

/* Starts to write the marker to the partitions; both are copied. `done` runs once all have it, never from
 * inside this call. The job is valid until then, or until it is stopped. See marker_req for `creator`. */
struct marker_job *marker_job_start(struct marker_sender *s, const struct marker *marker, uint64_t creator,
                                    const uint64_t *partitions, size_t count, void (*done)(void *data),
                                    void *data);
/* Stops sending. `done` will not run. */
void marker_job_stop(struct marker_job *job);

/* Handles RPC_REQUEST_WRITE_MARKERS (marker_receiver.c). `data` is the broker. */
void markers_receive(void *data, struct rpc_call *call, const struct rpc_received *request);

#endif
