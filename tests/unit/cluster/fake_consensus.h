/* An in-memory replacement for node/consensus, node/rpc, the journal and the data directory of all nodes,
 * with a simulated clock. It lets a test drive the cluster module step by step. The test decides which nodes
 * lead, which are up, and which messages are lost. The nodes share one metadata log, which commits
 * immediately unless `hold_commits` is set. */
#ifndef UNIT_CLUSTER_FAKE_CONSENSUS_H
#define UNIT_CLUSTER_FAKE_CONSENSUS_H

#include "node/cluster/cluster.h"
#include "node/env/env_ops.h"
#include "node/storage/journal/journal.h"

enum { FAKE_NODES_MAX = 7, FAKE_GROUPS_MAX = 2600, FAKE_LOG_MAX = 4096, FAKE_DISK_MAX = 64 };

struct fake_env {
    struct env env;
    uint64_t now_ns;
    uint64_t random_state;
};

/* One replica of a Raft group on one node. */
struct raft_group {
    struct fake_world *world;
    uint32_t node_id;
    uint64_t id;
    uint32_t replicas[PARTITION_REPLICAS_MAX];
    unsigned replica_count;
    unsigned learner_count; /* The learners come last in `replicas`. */
    unsigned member_changes;
    uint64_t applied; /* Number of applied entries; used only for the metadata log. */
    const struct raft_group_callbacks *callbacks;
    void *data;
    struct env_task task;
    void (*opened)(void *data, struct raft_group *group, const struct error *error);
    void (*closed)(void *data);
    void *closed_data;
    struct env_task transfer_task;
    uint32_t transfer_target;
    void (*transferred)(void *data, int status);
    void *transfer_data;
    struct list reads; /* The pending calls of raft_group_read_index. */
};

struct fake_leader {
    uint64_t raft_group_id;
    uint32_t node_id;
    uint64_t term;
};

struct fake_entry {
    struct slice batch;
    uint64_t term;
    struct proposal *proposal;
};

struct rpc {
    struct list observers;
    rpc_request_handler handlers[RPC_REQUEST_TYPE_END];
    void *handler_data[RPC_REQUEST_TYPE_END];
    uint64_t restarts; /* A test increases it to give the node a new rpc_session. */
};

struct consensus {
    struct rpc rpc;
    struct fake_world *world;
    uint32_t node_id;
    bool is_up;
    struct cluster *cluster;
    struct raft_group *metadata_log;
    uint64_t disk[FAKE_DISK_MAX]; /* The Raft groups that have a directory on this node. */
    unsigned disk_count;
    uint64_t wiped[FAKE_DISK_MAX]; /* The Raft groups that are marked as wiped in the journal. */
    unsigned wiped_count;
    struct journal_group journal_state; /* What the journal returns for every Raft group. */
    uint64_t evicted;                   /* The last deleted Raft group whose leader entry was evicted. */
};

struct fake_forward {
    struct list node;
    struct fake_world *world;
    struct rpc_request *req;
    enum rpc_request_type type;
    uint32_t from;
    uint32_t to;
    uint64_t ticket;
    struct bytes bytes;
    bool has_response;
    int status;
    struct env_task task;
    struct env_timer timer;
};

struct fake_world {
    struct fake_env env;
    struct consensus nodes[FAKE_NODES_MAX]; /* Node i has id i + 1. */
    unsigned node_count;
    struct fake_leader leaders[FAKE_GROUPS_MAX];
    unsigned leader_count;
    struct fake_entry log[FAKE_LOG_MAX]; /* The shared metadata log. */
    uint64_t last;
    uint64_t committed;
    bool hold_commits;
    uint32_t held_node;      /* Id of a node that does not apply committed entries. */
    unsigned lose_responses; /* Number of upcoming controller responses to drop. */
    unsigned lose_requests;
    unsigned transfers_in_flight; /* Number of leadership transfers currently in flight. */
    unsigned transfers_peak;
    unsigned transfers;
    unsigned placements;       /* Number of calls of raft_group_expect_replicas for partitions. */
    uint32_t lagging_node;     /* Id of a node whose replicas are all out of sync. */
    uint32_t full_node;        /* Id of a node whose disk is full. */
    uint32_t electing_node;    /* Id of a node whose replicas do not know their leaders. */
    uint32_t catching_up_node; /* Id of a node whose replicas are receiving segment files. */
    uint32_t wiped_node;       /* Id of a node that has a replaced disk and has not rejoined yet. */
    unsigned fail_opens;       /* Number of upcoming attempts to open the metadata log that fail. */
    struct env_task commit_task;
    struct list forwards;
    uint64_t next_ticket;
};

void fake_world_init(struct fake_world *w, unsigned nodes);
void fake_world_close(struct fake_world *w);
struct consensus *fake_node(struct fake_world *w, uint32_t node_id);

/* Runs the deferred tasks. If there are none, advances the clock to the next timer and fires it. */
void fake_world_step(struct fake_world *w);
/* Runs the loop for `ms` milliseconds of simulated time. */
void fake_world_run(struct fake_world *w, uint64_t ms);

/* Makes `node_id` the leader in a new term; 0 leaves the group without a leader. An election in the metadata
 * log discards its uncommitted entries. */
void fake_world_elect(struct fake_world *w, uint64_t raft_group_id, uint32_t node_id);
uint32_t fake_world_leader(const struct fake_world *w, uint64_t raft_group_id);
/* Marks a node as up or down. A node that is down loses its leaderships and is unreachable, but keeps its
 * state. */
void fake_world_set_up(struct fake_world *w, uint32_t node_id, bool up);
void fake_world_commit(struct fake_world *w);
/* Restores the node's metadata replica from an empty snapshot, so that it replays the whole log. */
void fake_world_reload(struct fake_world *w, uint32_t node_id);
/* Reports to `wiped_node` that it has rejoined the metadata log. */
void fake_world_join(struct fake_world *w);
/* Fails the node's metadata replica with `status`. */
void fake_world_fail(struct fake_world *w, uint32_t node_id, int status);

struct raft_group *fake_group_create(struct fake_world *w, uint32_t node_id,
                                     const struct partition_meta *partition);
void fake_group_destroy(struct raft_group *g);

/* ---- private: fake_rpc.c provides these to fake_consensus.c ---- */

/* Completes every request in flight with ERR_CANCELED. */
void fake_rpc_cancel_all(struct fake_world *w);
/* Completes the requests from and to the node with ERR_CONNECTION_LOST. */
void fake_rpc_disconnect(struct fake_world *w, uint32_t node_id);
/* Reports the state of the node's connections to the observers at both ends. */
void fake_rpc_notify_observers(struct fake_world *w, uint32_t node_id);

#endif
