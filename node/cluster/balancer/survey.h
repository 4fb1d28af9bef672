/* A survey asks nodes for the sizes of their replicas (RPC_REQUEST_REPLICA_SIZES). A request and its response
 * name each replica of a node at most once, so CLUSTER_PARTITIONS_MAX limits their size. */
#ifndef CLUSTER_BALANCER_SURVEY_H
#define CLUSTER_BALANCER_SURVEY_H

#include "node/rpc/rpc.h"

struct cluster;
struct survey;

struct replica_size {
    uint64_t raft_group_id;
    uint64_t bytes;
    uint32_t node_id;
};

struct survey *survey_create(void);
/* Frees the survey, at any time. Its callback is then not called. */
void survey_destroy(struct survey *s);
/* Asks a node, which may be this one, about the named replicas, or about all if `count` is 0. */
void survey_ask(struct survey *s, struct cluster *c, uint32_t node_id, uint64_t *raft_group_ids, size_t count,
                uint64_t timeout_ms);
/* Calls `cb` once every request has ended, possibly before returning. */
void survey_await(struct survey *s, void (*cb)(void *data), void *data);

/* The remaining functions read the results. They may run on a worker thread, and survey_sort comes first. */
void survey_sort(struct survey *s);
bool survey_is_complete(const struct survey *s); /* Every node that was asked has responded. */
/* Returns the reported replicas of a Raft group. */
const struct replica_size *survey_find(const struct survey *s, uint64_t raft_group_id, size_t *count);

/* Handles RPC_REQUEST_REPLICA_SIZES. `data` is the cluster. */
void survey_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request);

#endif
