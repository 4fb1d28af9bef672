/* The controller validates and proposes all changes of the metadata. It acts only on the leader of the
 * metadata log. */
#ifndef CLUSTER_CONTROLLER_CONTROLLER_H
#define CLUSTER_CONTROLLER_CONTROLLER_H

#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/commands.h"

struct controller_request;

struct controller {
    /* Requests that wait to place partitions. They are served one at a time, so that each placement takes the
     * previous one into account. */
    struct list placing;
    unsigned placing_count;
    bool is_placing;     /* A placement request is proposed but not yet applied. */
    uint64_t since_ns;   /* Time at which this node became the controller, or 0 if it is not. */
    bool is_registering; /* A command that registers a founder is in flight. */
    bool is_raising_level;
    bool is_creating_offsets;
    bool is_activating; /* A command that makes a joining node active is in flight. */
    uint64_t joins_total;
    struct replica_counts *replica_counts;
    void (*describe_balance)(struct controller_request *r); /* Serves that request; the balancer sets it. */
};

static inline struct controller *controller_state_of(const struct cluster *c)
{
    return cluster_parts(c)->controller_state;
}

/* Serves a packed ControllerRequest and calls `cb` exactly once, possibly before returning. With status 0,
 * `cb` receives a response that is valid only during the call. Otherwise the response is NULL: ERR_NOT_LEADER
 * and ERR_OVERLOADED mean that nothing was changed, and ERR_OUTCOME_UNKNOWN means that the change may have
 * been committed. */
void controller_serve(struct cluster *c, const void *request, size_t size, controller_response_cb cb,
                      void *data);
/* Handles RPC_REQUEST_CONTROLLER. `data` is the cluster. */
void controller_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request);
/* Returns true if the request may place partitions or choose a node id. The controller queues such requests
 * and commits them one at a time. */
bool controller_needs_placement(const Flotilla__ControllerRequest *request);
/* Serves the next queued placement request, unless another placement is in flight. */
void controller_place_next(struct cluster *c);
/* Fails all queued placement requests with ERR_NOT_LEADER. Requests that are already proposed complete when
 * the metadata log closes. */
void controller_close(struct cluster *c);

/* ---- background_tasks.c ---- */

void controller_step(struct cluster *c);
/* Proposes a command that no request waits for. `*in_flight` is true from a successful proposal until its
 * outcome, and the module is then woken. The caller detects a failure by finding the metadata unchanged. */
void controller_propose_task(struct cluster *c, const Flotilla__MetadataCommand *command, bool *in_flight);
/* Returns true if every founder is in the metadata. */
bool controller_knows_all_nodes(const struct cluster *c);
/* Returns true if every node's metadata replica is in sync. */
bool controller_all_in_sync(const struct cluster *c);

/* ---- retire.c ---- */

struct departures {
    bool is_proposing;
    uint64_t not_before_ns; /* Earliest time for the next visit of all partitions. */
};

static inline struct departures *departures_of(const struct cluster *c)
{
    return cluster_parts(c)->departures;
}

/* Lowers replication factors for the nodes that may shrink the cluster, and retires the vacated nodes. */
void departures_step(struct cluster *c);

#endif
